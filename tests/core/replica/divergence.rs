//! If a replica's state differs from that of the majority, the replica stops serving, drops the state,
//! and fetches it again.

use super::*;
use crate::support::common::core::{accepted, accepted_in_round, entries};
use raftkv_protocol::binary::forward::of_fields;
use raftkv_raft::{AppendOutcome, Entry, Index, Payload};

/// The first index at which replicas compare their states.
const POINT: Index = 512;

/// Puts with different values for one key.
fn log(upto: Index) -> Vec<Entry> {
    let command = |index: Index| {
        let value = index.to_string();
        let op = WriteOp::Put { key: b"k", value: value.as_bytes() };
        Command::Write { request: None, op }.to_bytes()
    };
    let mut log = entries(1, &vec![1; upto as usize]);
    for entry in &mut log {
        entry.payload = Payload::Command(command(entry.index).into());
    }
    log
}

/// Promise: A diverged replica says so, stops serving, and fetches the state again.
#[test]
fn a_follower_that_differs_drops_its_state_and_is_whole_once_it_has_it_again() {
    let disk = MemDisk::default();
    let mut replica = follower(&disk);
    hear(&mut replica, append(1, (0, 0), POINT, log(POINT)));
    let messages = turn(&mut replica).messages;
    let reported = messages.iter().find_map(|(_, message)| match message {
        NodeMessage::DigestReport { index, digest } => Some((*index, *digest)),
        _ => None,
    });
    let digest = replica.node().machine().store().digest();
    assert_eq!(reported, Some((POINT, digest)));

    // The replica ignores a node that does not lead, and an equal digest.
    let told = |digest| NodeMessage::Diverged { index: POINT, digest };
    replica.inputs().receive(3, told(digest ^ 1)).expect("no contradiction");
    replica.inputs().receive(2, told(digest)).expect("no contradiction");
    turn(&mut replica);
    assert!(!replica.node().raft().is_damaged());

    replica.inputs().request(
        7,
        Request::Get { key: b"k"[..].into() },
        Routing::Forward { client: 1, after: 0 },
    );
    turn(&mut replica);
    replica.inputs().receive(2, told(digest ^ 1)).expect("no contradiction");
    let answers = turn(&mut replica).answers;
    let [(7, Answer::Failed(failure))] = &answers[..] else { panic!("{answers:?}") };
    assert_eq!(failure.code, FailureCode::NoLeader, "a read was not done: {failure:?}");
    assert!(replica.node().raft().is_damaged(), "it does not vote");
    assert_eq!((replica.node().machine().applied(), replica.wal().snapshots().len()), (0, 0));
    assert!(replica.wal().damaged().is_some_and(|what| what.contains("index 512")));
    turn(&mut replica);

    // A crash in between changes nothing.
    drop(replica);
    let mut replica = open(disk, 3);
    assert!(replica.node().raft().is_damaged());
    let mut entries = log(POINT + 1);
    entries[POINT as usize].term = replica.node().raft().term() + 1;
    let term = entries[POINT as usize].term;
    hear(&mut replica, append(term, (0, 0), POINT + 1, entries));
    turn(&mut replica);
    turn(&mut replica);
    assert_eq!(replica.node().machine().applied(), POINT + 1);
    assert!(!replica.node().raft().is_damaged(), "the leader's own term is committed here");
    assert_eq!(replica.wal().damaged(), None);
}

/// Promise: A diverged replica says so, stops serving, and fetches the state again.
#[test]
fn a_leader_that_differs_from_its_followers_steps_down_and_drops_its_state() {
    let mut replica = leader(&MemDisk::default(), 32 << 10);
    for ticket in 0..POINT {
        replica.inputs().request(ticket, put("k", b"v"), Routing::Redirect);
    }
    turn(&mut replica);
    hear(&mut replica, accepted(1, POINT));
    turn(&mut replica);
    assert_eq!(replica.node().machine().applied(), POINT);
    let digest = replica.node().machine().store().digest();
    let report = |digest| NodeMessage::DigestReport { index: POINT, digest };

    // If two replicas differ, nobody knows which one is right.
    replica.inputs().receive(2, report(digest ^ 1)).expect("no contradiction");
    turn(&mut replica);
    assert!(replica.node().raft().is_leader());
    // A read and a write would get their answers in the same turn in which the leader finds out.
    replica.inputs().request(POINT, Request::Get { key: b"k"[..].into() }, Routing::Redirect);
    replica.inputs().request(POINT + 1, put("k", b"v"), Routing::Redirect);
    let (id, users) = (5, 0);
    let forward = NodeMessage::Forward(of_fields(id, users, put("k", b"v")));
    replica.inputs().receive(2, forward).expect("a client of node 2");
    turn(&mut replica);
    let accepted_in_first_round = accepted_in_round(1, POINT + 3, 1);
    hear(&mut replica, accepted_in_first_round);
    replica.inputs().receive(3, report(digest ^ 1)).expect("no contradiction");
    let TurnOutput { messages, answers } = turn(&mut replica);
    let is_told = |message: &(NodeId, NodeMessage)| {
        matches!(message, (2, NodeMessage::ForwardReply { id: 5, answer: Answer::Failed(failure) })
            if failure.code == FailureCode::OutcomeUnknown)
    };
    assert!(messages.iter().any(is_told), "{messages:?}");
    let code = |ticket| {
        let is_it = |(of, _): &&(u64, Answer)| *of == ticket;
        match answers.iter().find(is_it).map(|(_, answer)| answer) {
            Some(Answer::Failed(failure)) => failure.code,
            other => panic!("{ticket} is answered {other:?}"),
        }
    };
    assert_eq!(code(POINT), FailureCode::ShuttingDown, "no value of a state that is wrong");
    assert_eq!(code(POINT + 1), FailureCode::OutcomeUnknown);
    assert!(!replica.node().raft().is_leader());
    assert!(replica.node().raft().is_damaged());
    replica.inputs().request(POINT, Request::Get { key: b"k"[..].into() }, Routing::Redirect);
    (0..replica.node().config().forward_timeout_ticks).for_each(|_| replica.inputs().tick());
    let answers = turn(&mut replica).answers;
    assert!(matches!(answers[..], [(POINT, Answer::Failed(_))]), "it serves nothing: {answers:?}");
}

/// A leader that has applied everything up to a point, and its digest there.
fn leader_at_a_point() -> (Replica<MemDisk>, u64) {
    let mut replica = leader(&MemDisk::default(), 32 << 10);
    for ticket in 0..POINT {
        replica.inputs().request(ticket, put("k", b"v"), Routing::Redirect);
    }
    turn(&mut replica);
    hear(&mut replica, accepted(1, POINT));
    turn(&mut replica);
    let digest = replica.node().machine().store().digest();
    (replica, digest)
}

#[test]
fn a_leader_tells_the_one_that_differs() {
    let (mut replica, digest) = leader_at_a_point();
    for (node, digest) in [(2, digest), (3, digest ^ 1)] {
        let report = NodeMessage::DigestReport { index: POINT, digest };
        replica.inputs().receive(node, report).expect("no contradiction");
    }
    let messages = turn(&mut replica).messages;
    assert!(
        messages.contains(&(3, NodeMessage::Diverged { index: POINT, digest })),
        "{messages:?}"
    );
    assert!(!messages.iter().any(|(to, m)| *to == 2 && matches!(m, NodeMessage::Diverged { .. })));
}

#[test]
fn reports_about_later_points_do_not_make_a_leader_forget_the_present_one() {
    let (mut replica, digest) = leader_at_a_point();
    let report = |index, digest| NodeMessage::DigestReport { index, digest };
    for later in 2..100 {
        replica.inputs().receive(2, report(later * POINT, 0)).expect("no contradiction");
    }
    replica.inputs().receive(2, report(POINT, digest)).expect("no contradiction");
    replica.inputs().receive(3, report(POINT, digest ^ 1)).expect("no contradiction");
    let told = (3, NodeMessage::Diverged { index: POINT, digest });
    assert!(turn(&mut replica).messages.contains(&told));
}

/// Somebody has replaced a follower's folder by an older copy. So the last entries that it acknowledged
/// are gone.
/// Promise: A follower restored from an old copy is detected and reloaded.
#[test]
fn a_follower_whose_folder_is_an_older_copy_drops_its_vote_and_its_state() {
    let disk = MemDisk::default();
    let mut replica = follower(&disk);
    hear(&mut replica, append(1, (0, 0), 2, log(2)));
    turn(&mut replica);
    let older = disk.copy();
    hear(&mut replica, append(1, (2, 1), 52, log(52).split_off(2)));
    turn(&mut replica);
    let told = |leader_term| NodeMessage::Acknowledged { leader_term, index: 52, term: 1 };
    replica.inputs().receive(2, told(1)).expect("no contradiction");
    turn(&mut replica);
    assert!(!replica.node().raft().is_damaged(), "it has what it acknowledged");
    drop(replica);

    let mut replica = follower(&older);
    let answer = turn_of(&mut replica, append(1, (52, 1), 52, Vec::new()));
    assert!(matches!(answer, AppendOutcome::Rejected { hint_index: 2, .. }), "{answer:?}");
    replica.inputs().receive(2, told(7)).expect("no contradiction");
    replica.inputs().receive(3, told(1)).expect("no contradiction");
    turn(&mut replica);
    assert!(!replica.node().raft().is_damaged(), "neither of them leads this term");
    replica.inputs().receive(2, told(1)).expect("no contradiction");
    turn(&mut replica);
    assert!(replica.node().raft().is_damaged(), "it does not vote");
    assert!(replica.wal().damaged().is_some_and(|what| what.contains("older copy")));
}

fn turn_of(replica: &mut Replica<MemDisk>, message: Message) -> AppendOutcome {
    hear(replica, message);
    let messages = turn(replica).messages;
    let outcome = messages.iter().find_map(|(_, message)| match message {
        NodeMessage::Raft(Message::AppendReply { outcome, .. }) => Some(*outcome),
        _ => None,
    });
    outcome.expect("every append is answered")
}

/// Promise: A follower restored from an old copy is detected and reloaded.
#[test]
fn a_leader_tells_a_follower_what_it_has_forgotten_and_sends_it_again() {
    let mut replica = leader(&MemDisk::default(), 32 << 10);
    for ticket in 0..51 {
        replica.inputs().request(ticket, put("k", b"v"), Routing::Redirect);
    }
    turn(&mut replica);
    hear(&mut replica, accepted(1, 52));
    turn(&mut replica);
    assert_eq!(replica.node().raft().commit_index(), 52);
    replica.inputs().peer_unreachable(2);
    meet(&mut replica, 2);
    turn(&mut replica);
    let (hint_index, hint_term) = (2, 1);
    let outcome =
        AppendOutcome::Rejected { prev_log_index: 52, hint_index, hint_term, lost_entries: false };
    hear(&mut replica, Message::AppendReply { term: 1, round: 0, outcome });
    let messages = turn(&mut replica).messages;
    let told = NodeMessage::Acknowledged { leader_term: 1, index: 52, term: 1 };
    assert!(messages.contains(&(2, told)), "{messages:?}");
    let sent_again = messages.iter().any(|(to, message)| {
        matches!(message, NodeMessage::Raft(Message::AppendEntries { prev_log_index: 2, entries, .. })
            if *to == 2 && !entries.is_empty())
    });
    assert!(sent_again, "{messages:?}");
}
