//! Every state that a replica was ever in, by number, and what each input does to it.
//!
//! Nodes only meet through messages. So each pair of a state and an input runs the real `Replica`
//! once, whatever the other nodes are doing. The search then only combines numbers. A replica cannot
//! be copied: to run a state again, it starts from its disk and repeats its inputs.

use super::drive::{Said, heard, take_in};
use super::fingerprint::{VOTE, fingerprint};
use super::mail::{Content, Letter, Mail, MessageId, SetId};
use super::rules::{View, check_promises};
use crate::disk::SimDisk;
use crate::support::mem_disk::{Files, MemDisk};
use raftkv_kv::{Command, Limits, NEWEST_LEVEL, WriteOp};
use raftkv_node::{NodeConfig, NodeMessage, Peer, Standing};
use raftkv_protocol::binary::hello::VERSION_MAX;
use raftkv_raft::{
    Entry, FOUNDING_TERM, HardState, Index, Member, Membership, Message, NodeId, PROMISE_MAX,
    Payload, RaftConfig, Role, Term, node_id, number,
};
use raftkv_replica::Replica;
use raftkv_wal::{Recovered, Wal, WalConfig};
use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

pub type StateId = u32;

/// The shortest timeouts that there can be, in ticks.
pub const ELECTION_TICKS: u32 = 2;
const WAL: WalConfig = WalConfig { segment_bytes: 8192, salt_seed: 1 };

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Input {
    /// One tick: a leader's heartbeat.
    Tick,
    /// Time passes until a leader steps down, or a follower no longer follows.
    Timeout,
    /// Time passes until the node begins a new term.
    Campaign,
    /// All that this node did lately is over.
    Rest,
    /// The votes of its term are over, and this node leads.
    Lead,
    Message(MessageId),
    /// Like `Message`, but the disk completes nothing. A sync stays in flight, or begins to.
    Stalled(MessageId),
    /// The sync in flight completes. The next one may begin.
    Synced,
    /// A client's write, by its number.
    Write(u8),
    /// A client reads when writes up to this index are acknowledged.
    Read(Index),
    Add(NodeId),
    Promote(NodeId),
    Remove(NodeId),
    /// The process ends between two turns, and starts again.
    Restart,
    /// The disk is lost, and an empty one takes its place.
    Wipe,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Heard {
    Written { number: u8, index: Index },
    NotDone { number: u8 },
    Read { asked_after: Index, index: Index },
}

/// What followers may do by themselves.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Notices {
    #[default]
    None,
    Commits,
    /// The last voter also asks for a read lease. Its clock stands still, so there is only one leader.
    CommitsAndLease,
    /// All have `appendfsync everysec`. A write opens a stretch, and a tick of the leader may close it.
    Stretches,
}

/// Places for nodes. The first has number 1.
pub const NODES_MAX: usize = 4;

pub fn place(id: NodeId) -> usize {
    number(id) as usize - 1
}

/// The node that starts with an empty disk when this one has lost its own.
pub fn next_life(id: NodeId) -> NodeId {
    node_id(number(id), id + 1)
}

/// Messages to each node.
pub type Messages = [SetId; NODES_MAX];

#[derive(Debug, Default, PartialEq)]
pub struct Step {
    pub after: StateId,
    pub sent: Messages,
    /// What left before anything was synced.
    pub early: Messages,
    /// Messages that keep the order of their connection, and end with it.
    pub in_order: Vec<MessageId>,
    pub heard: Vec<Heard>,
}

enum Origin {
    Start(NodeId, Rc<Files>),
    After(StateId, Input),
}

/// A sync is in flight between two events.
#[derive(Debug, Clone, Copy)]
struct Stall {
    /// What has begun the sync. It stands for the messages that wait in the `Replica`.
    #[expect(dead_code, reason = "only the fingerprint reads it")]
    cause: (StateId, Input),
    /// Messages that have changed the node since its disk was last idle, apart from the first.
    overlaps: u8,
}

struct State {
    origin: Origin,
    stall: Option<Stall>,
    on_disk: Rc<OnDisk>,
    view: Rc<View>,
    /// The first state that differs from this one in its vote at most.
    without_vote: StateId,
}

/// What a start would find if the machine lost its power now.
struct OnDisk {
    /// Operations that the disk had seen.
    operations: u64,
    files: Files,
    recovered: Recovered,
}

pub struct Replicas {
    states: Vec<State>,
    by_fingerprint: HashMap<u128, StateId>,
    /// The same without the votes.
    by_fingerprint_without_vote: HashMap<u128, StateId>,
    steps: HashMap<(StateId, Input), Rc<Step>>,
    awake: Option<Awake>,
    /// The numbers of the initial members.
    initial: RangeInclusive<u64>,
    notices: Notices,
    /// The numbers up to this one are back with empty disks.
    lost: u64,
    pub has_queue: bool,
    pub mail: Mail,
}

/// A replica that runs. If an input has not changed it, the next one need not start it again.
struct Awake {
    state: StateId,
    replica: Replica<SimDisk>,
    disk: SimDisk,
    /// The whole node as text, to see at once that nothing has changed.
    text: String,
}

pub fn name(id: NodeId) -> String {
    format!("raft-{}", number(id))
}

fn peer(id: NodeId, standing: Standing) -> Peer {
    Peer {
        id,
        name: name(id),
        address: String::new(),
        standing,
        limits: None,
        version: VERSION_MAX,
    }
}

fn config(id: NodeId, initial: RangeInclusive<u64>) -> NodeConfig {
    let raft = RaftConfig {
        heartbeat_ticks: 1,
        election_ticks_min: ELECTION_TICKS,
        election_ticks_max: ELECTION_TICKS,
        inflight_messages_max: 1,
        ..RaftConfig::new(id, [], id)
    };
    NodeConfig {
        raft,
        name: name(id),
        address: String::new(),
        initial: initial.map(|at| (at, format!("raft-{at}"))).collect(),
        auto_members: false,
        limits: Limits::default(),
        forward_timeout_ticks: 50,
        tick: Duration::from_millis(10),
        snapshot_log_bytes: 1 << 20,
        snapshot_piece_bytes: 1 << 10,
    }
}

/// The disk of a voter in this term. Its log has the founding, and then empty entries of these terms.
fn disk_with(voters: &[NodeId], term: Term, log: &[Term]) -> Files {
    let member =
        |id: NodeId| (id, Member { name: name(id), address: String::new(), is_voter: true });
    let members = voters.iter().copied().map(member).collect();
    let membership = Rc::new(Membership {
        cluster_id: 7,
        members,
        level: NEWEST_LEVEL,
        ..Membership::default()
    });
    let payload = Payload::Members(membership);
    let disk = MemDisk::default();
    let (mut wal, _) = Wal::open(disk.clone(), WAL).expect("an empty disk");
    wal.append_hard_state(HardState { term, voted_for: None });
    wal.append_entries(&[Entry { term: FOUNDING_TERM, index: 1, payload }]);
    let empty =
        |(index, term): (Index, &Term)| Entry { term: *term, index, payload: Payload::Noop };
    wal.append_entries(&(2..).zip(log).map(empty).collect::<Vec<Entry>>());
    wal.sync().expect("a disk that works");
    disk.files()
}

impl OnDisk {
    fn of(disk: &SimDisk) -> OnDisk {
        let files = disk.durable_image().files();
        let opened = Wal::open(MemDisk::holding(&files), WAL);
        let recovered = opened.expect("what is synced can be read").1;
        OnDisk { operations: disk.operations(), files, recovered }
    }
}

pub fn write_of(number: u8) -> Vec<u8> {
    Command::Write { request: None, op: WriteOp::Put { key: b"k", value: &[number] } }.to_bytes()
}

impl Replicas {
    pub fn new(initial: RangeInclusive<u64>, notices: Notices, lost: u64) -> Replicas {
        Replicas {
            states: Vec::new(),
            by_fingerprint: HashMap::new(),
            by_fingerprint_without_vote: HashMap::new(),
            steps: HashMap::new(),
            awake: None,
            initial,
            notices,
            lost,
            has_queue: false,
            mail: Mail::new(notices == Notices::Stretches),
        }
    }

    fn open(&self, id: NodeId, files: &Files) -> (Replica<SimDisk>, SimDisk) {
        let (mut disk, config) = (SimDisk::new(0), config(id, self.initial.clone()));
        disk.replace(files);
        disk.set_queue(self.has_queue);
        disk.device().latency = (1, 1);
        let (mut replica, _) = Replica::open(config, disk.clone(), WAL).expect("a disk that works");
        let node = replica.inputs();
        // Only connected peers get notices.
        if self.notices != Notices::None {
            for other in self.initial.clone().filter(|other| *other != number(id)) {
                let id = node_id(other, 1);
                node.peer_connected(if other <= self.lost {
                    peer(next_life(id), Standing::Contacted)
                } else {
                    peer(id, node.standing())
                });
            }
        }
        if self.notices == Notices::Stretches {
            node.simulate_appendfsync(true);
        }
        if self.notices == Notices::CommitsAndLease
            && [1, *self.initial.end()].contains(&number(id))
        {
            node.set_clock(Duration::ZERO);
            node.set_clock(PROMISE_MAX);
            node.enable_lease_reads(PROMISE_MAX);
            node.enable_follower_leases();
        }
        (replica, disk)
    }

    pub fn len(&self) -> usize {
        self.states.len()
    }

    pub fn view(&self, id: StateId) -> &Rc<View> {
        &self.states[id as usize].view
    }

    /// How many messages have overlapped the node's syncs, if one is in flight.
    pub fn overlaps(&self, id: StateId) -> Option<u8> {
        self.states[id as usize].stall.map(|stall| stall.overlaps)
    }

    fn stall_after(&self, origin: &Origin) -> Stall {
        let Origin::After(state, input) = *origin else { unreachable!("a start takes no turn") };
        match (self.states[state as usize].stall, input) {
            (Some(stall), Input::Stalled(_)) => Stall { overlaps: stall.overlaps + 1, ..stall },
            _ => Stall { cause: (state, input), overlaps: self.overlaps(state).unwrap_or(0) },
        }
    }

    /// A voter with this log, see `disk_with`.
    pub fn start_voter(
        &mut self,
        id: NodeId,
        voters: &[NodeId],
        term: Term,
        log: &[Term],
    ) -> StateId {
        self.start(id, disk_with(voters, term, log))
    }

    /// The same voter after a crash under `appendfsync everysec`.
    pub fn crash(&mut self, state: StateId, is_damaged: bool) -> StateId {
        let disk = MemDisk::holding(&self.states[state as usize].on_disk.files);
        if is_damaged {
            let (mut wal, _) = Wal::open(disk.clone(), WAL).expect("a disk that works");
            wal.mark_damaged("a bit has flipped").expect("a disk that works");
        }
        let mut files = disk.files();
        files.insert("wal-tail".into(), Default::default());
        self.start(self.view(state).id, files)
    }

    pub fn start_empty(&mut self, id: NodeId) -> StateId {
        self.start(id, Files::new())
    }

    fn start(&mut self, id: NodeId, files: Files) -> StateId {
        let files = Rc::new(files);
        let (replica, disk) = self.open(id, &files);
        self.note(Origin::Start(id, files), &replica, Rc::new(OnDisk::of(&disk)))
    }

    /// The number of this state, which may be an old one.
    fn note(&mut self, origin: Origin, replica: &Replica<SimDisk>, on_disk: Rc<OnDisk>) -> StateId {
        let next = self.states.len() as StateId;
        let has_tail = crate::disk::has_tail_in_use(&on_disk.files);
        let stall = replica.is_persisting().then(|| self.stall_after(&origin));
        let text = format!("{:?} {has_tail} {stall:?}", replica.node());
        let whole = fingerprint(&text, &on_disk.recovered, &[]);
        let id = *self.by_fingerprint.entry(whole).or_insert(next);
        if id == next {
            let view = Rc::new(View::of(replica.node(), &on_disk.recovered, has_tail));
            let without = fingerprint(&text, &on_disk.recovered, &VOTE);
            let without_vote = *self.by_fingerprint_without_vote.entry(without).or_insert(id);
            self.states.push(State { origin, stall, on_disk, view, without_vote });
        }
        id
    }

    fn run_again(&self, state: StateId) -> Awake {
        let (mut inputs, mut at) = (Vec::new(), state);
        let (mut replica, disk) = loop {
            match &self.states[at as usize].origin {
                Origin::After(before, input) => {
                    inputs.push(*input);
                    at = *before;
                }
                Origin::Start(node, files) => break self.open(*node, files),
            }
        };
        for input in inputs.into_iter().rev() {
            take_in(&mut replica, &disk, input, &self.mail, self.notices);
        }
        let text = format!("{:?}", replica.node());
        Awake { state, replica, disk, text }
    }

    /// What a node says when it is connected to another one.
    pub fn hello(&mut self, state: StateId, to: StateId) -> MessageId {
        let View { id, standing, .. } = **self.view(state);
        let to = self.view(to).id;
        self.mail.id_of(Letter { from: id, to, content: Content::Hello(peer(id, standing)) })
    }

    pub fn step(&mut self, state: StateId, input: Input) -> Rc<Step> {
        if let Some(known) = self.steps.get(&(state, input)) {
            return Rc::clone(known);
        }
        let step = Rc::new(match input {
            Input::Restart => {
                let files = self.states[state as usize].on_disk.files.clone();
                let after = self.start(self.view(state).id, files);
                Step { after, ..Step::default() }
            }
            Input::Wipe => {
                let after = self.start(next_life(self.view(state).id), Files::new());
                Step { after, ..Step::default() }
            }
            Input::Rest => self.rest(state),
            Input::Lead => {
                let letters = everything_to_say(self.view(state));
                let sent = self.post(letters.into_iter());
                Step { after: state, sent, ..Step::default() }
            }
            _ => self.run(state, input),
        });
        self.steps.insert((state, input), Rc::clone(&step));
        step
    }

    /// The node neither leads nor follows any more, and its vote does not matter. A node with a sync in
    /// flight stays as it is, so that the sync can meet the next term.
    fn rest(&mut self, state: StateId) -> Step {
        if self.overlaps(state).is_some() {
            return Step { after: state, ..Step::default() };
        }
        let (term, mut after, mut heard) = (self.view(state).term, state, Vec::new());
        while self.view(after).role != Role::PreCandidate {
            let step = self.step(after, Input::Timeout);
            if step.after == after || self.view(step.after).term > term {
                break;
            }
            heard.extend(&step.heard);
            after = step.after;
        }
        Step { after: self.without_vote(after), heard, ..Step::default() }
    }

    pub fn without_vote(&self, state: StateId) -> StateId {
        self.states[state as usize].without_vote
    }

    fn run(&mut self, state: StateId, input: Input) -> Step {
        let is_awake = |awake: &mut Awake| awake.state == state;
        let awake = self.awake.take_if(is_awake).unwrap_or_else(|| self.run_again(state));
        let Awake { mut replica, disk, text, .. } = awake;
        let Said { early, later, answers } =
            take_in(&mut replica, &disk, input, &self.mail, self.notices);
        let from = self.view(state).id;
        let on_disk = &self.states[state as usize].on_disk;
        let has_written = disk.operations() > on_disk.operations;
        let after = if !has_written && text == format!("{:?}", replica.node()) {
            self.awake = Some(Awake { state, replica, disk, text });
            state
        } else {
            let on_disk = if has_written { Rc::new(OnDisk::of(&disk)) } else { Rc::clone(on_disk) };
            self.note(Origin::After(state, input), &replica, on_disk)
        };
        // What leaves early must be true even if the sync never happens.
        early.iter().for_each(|(to, message)| check_promises(self.view(state), *to, message));
        later.iter().for_each(|(to, message)| check_promises(self.view(after), *to, message));
        let letter = |(to, message)| Letter { from, to, content: Content::Message(message) };
        let is_raft = |(_, message): &(NodeId, NodeMessage)| crate::network::is_of_raft(message);
        let (early, others): (Vec<_>, Vec<_>) = early.into_iter().partition(is_raft);
        let (later, more): (Vec<_>, Vec<_>) = later.into_iter().partition(is_raft);
        let in_order = others.into_iter().chain(more);
        let in_order = in_order.map(|said| self.mail.id_of(letter(said))).collect();
        let early = self.post(early.into_iter().map(letter));
        let new = if after == state { Vec::new() } else { everything_to_say(self.view(after)) };
        let later = self.post(later.into_iter().map(letter).chain(new));
        let mut sent = early;
        sent.iter_mut().zip(later).for_each(|(sent, more)| *sent = self.mail.union(*sent, more));
        Step { after, sent, early, in_order, heard: answers.iter().filter_map(heard).collect() }
    }

    fn post(&mut self, letters: impl Iterator<Item = Letter>) -> Messages {
        let mut sent: [Vec<MessageId>; NODES_MAX] = Default::default();
        for letter in letters {
            sent[place(letter.to)].push(self.mail.id_of(letter));
        }
        sent.map(|ids| self.mail.set_of(ids.into_iter()))
    }
}

/// Every AppendEntries that a leader may send: any part of its log, with any commit index so far. The
/// real leader sends a few of them, and which ones depends on what it has heard lately.
fn everything_to_say(leader: &View) -> Vec<Letter> {
    let (mut letters, entries) = (Vec::new(), &leader.entries);
    let others = leader.membership.members.keys().filter(|id| **id != leader.id && leader.leads);
    for &to in others {
        for first in 1..=entries.len() {
            for last in first..=entries.len() {
                for leader_commit in 0..=leader.commit {
                    let message = NodeMessage::Raft(Message::AppendEntries {
                        term: leader.term,
                        prev_log_index: entries[first - 1].index,
                        prev_log_term: entries[first - 1].term,
                        leader_commit,
                        round: 0,
                        entries: entries[first..last].to_vec(),
                    });
                    let content = Content::Message(message);
                    letters.push(Letter { from: leader.id, to, content });
                }
            }
        }
    }
    letters
}
