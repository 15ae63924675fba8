//! What each input does to a replica that runs, and what the replica then says.

use super::mail::{Content, Letter, Mail};
use super::replicas::{ELECTION_TICKS, Heard, Input, Notices, name, write_of};
use crate::disk::SimDisk;
use raftkv_kv::{Answer, MemberRequest, Request};
use raftkv_node::{Applicant, DiskSpace, NodeMessage, Peer, Routing, Ticket};
use raftkv_raft::{Distrust, Message, NodeId, Role, Term, Waits, node_id, number};
use raftkv_replica::{Replica, SendPoint};

/// More ticks than these pass before a node gives up.
const PATIENCE_TICKS: u32 = 3 * ELECTION_TICKS;
/// Tickets: writes have their number.
const CHANGE: u64 = 1000;
const READS: u64 = 2000;

/// What leaves a node.
#[derive(Default)]
pub struct Said {
    pub early: Vec<(NodeId, NodeMessage)>,
    pub later: Vec<(NodeId, NodeMessage)>,
    pub answers: Vec<(Ticket, Answer)>,
}
pub fn take_in(
    replica: &mut Replica<SimDisk>,
    disk: &SimDisk,
    input: Input,
    mail: &Mail,
    notices: Notices,
) -> Said {
    let ask = |replica: &mut Replica<SimDisk>, ticket, request| {
        replica.inputs().request(ticket, request, Routing::Redirect);
    };
    let member = |request| Request::Member(request);
    match input {
        Input::Tick => replica.inputs().tick(),
        Input::Timeout => return give_up(replica, disk),
        Input::Campaign => return campaign(replica, disk),
        Input::Message(id) => deliver(replica, mail.letter(id)),
        Input::Stalled(id) => {
            deliver(replica, mail.letter(id));
            return turn_until_sync(replica, disk, Said::default());
        }
        Input::Synced => return end_sync(replica, disk),
        Input::Write(number) => {
            let mut said = Said::default();
            if notices == Notices::Stretches {
                replica.inputs().simulate_steady_members();
                said = turn(replica, disk);
            }
            let command = write_of(number).into();
            ask(replica, number.into(), Request::Write { command });
            if notices == Notices::Stretches {
                said.add(turn(replica, disk));
                return said;
            }
            if notices != Notices::None {
                replica.inputs().announce_all();
            }
        }
        Input::Read(after) => ask(replica, READS + after, Request::Get { key: b"k"[..].into() }),
        Input::Add(id) => {
            let applicant = Applicant { id, name: name(id), address: String::new() };
            let applies = NodeMessage::Applies(applicant);
            replica.inputs().receive(id, applies).expect("anybody may apply");
            ask(replica, CHANGE, member(MemberRequest::Add { name: name(id) }));
        }
        Input::Promote(id) => {
            ask(replica, CHANGE, member(MemberRequest::Promote { name: name(id) }));
        }
        Input::Remove(id) => {
            ask(replica, CHANGE, member(MemberRequest::Remove { name: name(id) }));
        }
        Input::Restart | Input::Wipe | Input::Rest | Input::Lead => {
            unreachable!("no input of a process")
        }
    }
    turn(replica, disk)
}

pub fn heard((ticket, answer): &(u64, Answer)) -> Option<Heard> {
    match answer {
        Answer::Written { index, .. } => {
            Some(Heard::Written { number: *ticket as u8, index: *index })
        }
        Answer::Value { index, .. } => {
            Some(Heard::Read { asked_after: ticket - READS, index: *index })
        }
        Answer::Failed(failure) if *ticket < CHANGE && !failure.code.outcome_is_unknown() => {
            Some(Heard::NotDone { number: *ticket as u8 })
        }
        _ => None,
    }
}

impl Said {
    /// What was said later, after everything before was synced.
    fn add(&mut self, said: Said) {
        self.later.extend(said.early.into_iter().chain(said.later));
        self.answers.extend(said.answers);
    }
}

/// A new connection takes the place of the last one with a node of this number.
fn connect(replica: &mut Replica<SimDisk>, peer: Peer) {
    let before = [node_id(number(peer.id), 1), node_id(number(peer.id), 2)];
    for id in before.into_iter().filter(|id| replica.node().is_connected(*id)).collect::<Vec<_>>() {
        replica.inputs().peer_unreachable(id);
    }
    let (from, disk) = (peer.id, DiskSpace::Ok);
    let status = NodeMessage::NodeStatus { disk, http_port: 0, stays_learner: false };
    replica.inputs().peer_connected(peer);
    replica.inputs().receive(from, status).expect("a status is never wrong");
}

fn deliver(replica: &mut Replica<SimDisk>, letter: &Letter) {
    match letter.content.clone() {
        Content::Message(message) => hear(replica, letter.from, message),
        Content::Hello(peer) => connect(replica, peer),
    }
}

fn hear(replica: &mut Replica<SimDisk>, from: NodeId, message: NodeMessage) {
    match replica.inputs().receive(from, message) {
        // As after any change of members: not everybody knows it yet.
        Ok(()) | Err(Distrust::Stranger) => {}
        Err(distrust) => panic!("it distrusts node {}: {distrust}", number(from)),
    }
}

/// One flush. Returns whether it has ended the wait for a sync.
fn flush(replica: &mut Replica<SimDisk>, said: &mut Said) -> bool {
    let mut is_synced = false;
    let speak = |point, messages: Vec<_>| {
        is_synced |= point == SendPoint::AfterSync;
        said.later.extend(messages);
    };
    replica.inputs().release_queue_untried();
    let outgoing = replica.flush_turn(Waits::default(), speak).expect("a disk that works");
    said.later.extend(outgoing.messages);
    said.answers.extend(outgoing.answers);
    is_synced
}

/// Flushes until only a sync could bring more work. Nothing counts as early: the next event may be a
/// restart, and the disk as it is now must keep every promise.
fn turn_until_sync(replica: &mut Replica<SimDisk>, disk: &SimDisk, mut said: Said) -> Said {
    while replica.has_work() {
        flush(replica, &mut said);
    }
    if !replica.is_persisting() {
        said.add(turn(replica, disk));
    }
    said
}

fn end_sync(replica: &mut Replica<SimDisk>, disk: &SimDisk) -> Said {
    let mut said = Said::default();
    while !flush(replica, &mut said) {
        let at = disk.device().wakes_at().expect("a sync is in flight");
        disk.device().advance(at);
    }
    turn_until_sync(replica, disk, said)
}

/// Flushes until nothing is left to do. Only what leaves before the end of the first sync counts as
/// early.
fn turn(replica: &mut Replica<SimDisk>, disk: &SimDisk) -> Said {
    let mut said = Said::default();
    let mut is_first = true;
    loop {
        let speak = |point, messages: Vec<_>| match point {
            SendPoint::BeforeSync if is_first => said.early.extend(messages),
            SendPoint::BeforeSync | SendPoint::AfterSync => said.later.extend(messages),
        };
        replica.inputs().release_queue_untried();
        let outgoing = replica.flush_turn(Waits::default(), speak).expect("a disk that works");
        said.later.extend(outgoing.messages);
        said.answers.extend(outgoing.answers);
        if is_first && disk.device().is_busy() {
            said.early.append(&mut said.later);
        }
        let completion = disk.device().wakes_at();
        match completion {
            Some(at) => drop(disk.device().advance(at)),
            None if replica.has_work() => {}
            None => return said,
        }
        is_first = false;
    }
}

fn standing(replica: &Replica<SimDisk>) -> (Role, Term) {
    let raft = replica.node().raft();
    (raft.role(), raft.term())
}

/// Time passes until the node begins a new term, if it may. Everybody has said yes to its pre-vote: they
/// may have changed since. And everybody has heard from no leader for long enough to vote.
fn campaign(replica: &mut Replica<SimDisk>, disk: &SimDisk) -> Said {
    let (_, term) = standing(replica);
    let mut all = Said::default();
    // A leader steps down first.
    for _ in 0..2 {
        if standing(replica) != (Role::PreCandidate, term) && standing(replica).1 == term {
            all.add(give_up(replica, disk));
        }
    }
    if standing(replica) == (Role::PreCandidate, term) {
        let raft = replica.node().raft();
        let others: Vec<NodeId> =
            raft.membership().voters().filter(|id| *id != raft.id()).collect();
        for voter in others {
            let yes = Message::PreVoteReply { term: term + 1, granted: true };
            let heard = replica.inputs().receive(voter, NodeMessage::Raft(yes));
            heard.expect("an answer of a member");
        }
        let Said { early, later, answers } = turn(replica, disk);
        all.add(Said { early: Vec::new(), later, answers });
        all.early = early;
    }
    all.later.retain_mut(|(_, message)| match message {
        NodeMessage::Raft(Message::RequestVote { by_leader, .. }) => {
            *by_leader = true;
            true
        }
        message => !matches!(message, NodeMessage::Raft(Message::RequestPreVote { .. })),
    });
    all
}

/// Ticks until a follower asks for pre-votes, or a leader steps down.
fn give_up(replica: &mut Replica<SimDisk>, disk: &SimDisk) -> Said {
    let (before, mut all) = (standing(replica), Said::default());
    for _ in 0..PATIENCE_TICKS {
        replica.inputs().tick();
        let said = turn(replica, disk);
        let asks = |(_, message): &(NodeId, NodeMessage)| {
            matches!(message, NodeMessage::Raft(Message::RequestPreVote { .. }))
        };
        let has_asked = said.later.iter().any(asks);
        all.add(said);
        if has_asked || standing(replica) != before {
            break;
        }
    }
    all
}
