//! Nodes compare their states and logs, and drop what differs. `replica/divergence.rs` has the disk.

use super::forwards::follow_another;
use super::*;
use raftkv_kv::BackupRequest;
use raftkv_node::Divergence;

/// Indexes between two points at which nodes compare their states, and how many points they remember.
const POINT: u64 = 512;
const POINTS: u64 = 64;

fn noops(first: u64, last: u64) -> Vec<Entry> {
    (first..=last).map(|index| Entry { term: 1, index, payload: Payload::Noop }).collect()
}

/// Applies everything. Returns the digests that it reports.
fn finish(node: &mut Node) -> Vec<(u64, u64)> {
    let mut reports = Vec::new();
    while node.has_work(Waits::default()) {
        reports.extend(turn(node).messages.into_iter().filter_map(|(_, message)| match message {
            NodeMessage::DigestReport { index, digest } => Some((index, digest)),
            _ => None,
        }));
    }
    reports
}

#[test]
fn a_follower_knows_its_state_at_64_points() {
    for (point, expected) in [(0, None), (1, Some(POINT)), (POINTS, Some(POINTS * POINT))] {
        let mut node = follower();
        // It has forgotten the first point.
        let last = (POINTS + 1) * POINT;
        hear(&mut node, node_of(2), append(1, (0, 0), last, noops(1, last)));
        let reports = finish(&mut node);
        assert_eq!(reports.len() as u64, POINTS + 1);
        let (index, digest) = reports[point as usize];
        let told = NodeMessage::Diverged { index, digest: digest ^ 1 };
        node.receive(node_of(2), told).expect("its leader");
        let expected = expected.map(|before| Divergence::State { index: before + POINT });
        assert_eq!(node.divergence(), expected, "point {point}");
    }
}

/// A leader of term 2 that has applied so many points.
fn leader_at(points: u64) -> (Node, u64) {
    let restored = Restored {
        hard_state: HardState { term: 1, voted_for: None },
        entries: noops(1, points * POINT),
        ..Restored::default()
    };
    let mut node = Node::new(node().config().clone(), restored, Machine::default());
    win(&mut node, 2);
    hear(&mut node, node_of(2), accepted(2, points * POINT + 1));
    finish(&mut node);
    let digest = node.machine().store().digest();
    (node, digest)
}

fn report(node: &mut Node, from: u64, index: u64, digest: u64) {
    let message = NodeMessage::DigestReport { index, digest };
    node.receive(node_of(from), message).expect("a report");
}

#[test]
fn a_follower_that_is_64_points_behind_is_still_compared() {
    let (mut node, digest) = leader_at(POINTS);
    (1..=POINTS).for_each(|point| report(&mut node, 2, point * POINT, digest));
    assert_eq!(node.digests_compared(), 0, "node 3 has reported nothing");
    for point in 1..=2 {
        report(&mut node, 3, point * POINT, digest);
        assert_eq!(node.digests_compared(), point);
    }
}

#[test]
fn only_voters_count_when_states_are_compared() {
    let (mut node, digest) = leader_at(1);
    report(&mut node, 3, POINT, digest ^ 1);
    report(&mut node, 9, POINT, digest ^ 1);
    assert_eq!(node.divergence(), None, "the last one is no member");
    report(&mut node, 2, POINT, digest ^ 1);
    assert_eq!(node.divergence(), Some(Divergence::State { index: POINT }));
}

/// An older copy of its data folder would lack the end of its log.
#[test]
fn a_node_drops_its_log_if_it_lacks_what_it_has_acknowledged_in_this_term() {
    let lost = |index| Some(Divergence::Log { index });
    for (from, leader_term, (index, term), expected) in [
        (2, 1, (3, 1), None),
        (2, 1, (3, 0), None),
        (2, 1, (3, 2), lost(3)),
        (2, 1, (4, 1), lost(4)),
        (2, 1, (4, 0), lost(4)),
        // What is committed is never dropped.
        (2, 1, (2, 9), None),
        // Another term, and another node than the leader.
        (2, 2, (4, 1), None),
        (3, 1, (4, 1), None),
    ] {
        let mut node = follower_with_state();
        hear(&mut node, node_of(2), append(1, (2, 1), 2, noops(3, 3)));
        turn(&mut node);
        let message = NodeMessage::Acknowledged { leader_term, index, term };
        node.receive(node_of(from), message).expect("no contradiction");
        let case = (from, leader_term, index, term);
        assert_eq!(node.divergence(), expected, "{case:?}");
    }
}

#[test]
fn a_divergence_is_told_in_words() {
    let [state, log] = [Divergence::State { index: 512 }, Divergence::Log { index: 7 }];
    assert!(state.to_string().contains("the state at index 512 differs"), "{state}");
    assert!(log.to_string().contains("up to index 7, and has lost the end"), "{log}");
}

/// The codes of what a node answers when it drops its state, by ticket.
fn given_up(mut node: Node) -> Vec<(Ticket, FailureCode)> {
    node.set_time(77);
    let TurnOutput { messages, mut answers } = node.discard_state();
    assert_eq!(messages, []);
    answers.sort_by_key(|(ticket, _)| *ticket);
    assert_eq!((node.requests_pending(), node.machine().applied()), (0, 0));
    assert!(node.raft().is_damaged() && node.is_connected(node_of(2)));
    assert_eq!(node.wall_ms(), 77);
    failures(&TurnOutput { answers, messages: Vec::new() })
}

/// Or its clients would wait until they lose patience.
#[test]
fn a_node_that_drops_its_state_also_answers_other_nodes() {
    let mut node = leader();
    let forward = NodeMessage::Forward(of_fields(9, 0, put(b"v")));
    node.receive(node_of(2), forward).expect("a request");
    turn(&mut node);
    let TurnOutput { messages, answers } = node.discard_state();
    let [(to, NodeMessage::ForwardReply { id: 9, answer: Answer::Failed(failure) })] =
        &messages[..]
    else {
        panic!("{messages:?}");
    };
    assert_eq!((*to, failure.code, answers), (node_of(2), FailureCode::OutcomeUnknown, vec![]));
}

#[test]
fn a_node_that_drops_its_state_answers_every_request_that_waits() {
    let piece = || Request::Backup(BackupRequest::Piece { index: 1, term: 1, offset: 0 });
    let mut node = leader();
    node.peer_connected(peer(2));
    tick(&mut node, &[node_of(2)]);
    for (ticket, request) in (1..).zip([put(b"v"), get(), piece()]) {
        ask(&mut node, ticket, request);
    }
    ask(&mut node, 4, Request::Member(MemberRequest::Transfer { to: None }));
    ask(&mut node, 5, get());
    let expected = [
        (1, FailureCode::OutcomeUnknown),
        (2, FailureCode::ShuttingDown),
        (3, FailureCode::NotPossible),
        (4, FailureCode::OutcomeUnknown),
        // It waits for the next leader.
        (5, FailureCode::ShuttingDown),
    ];
    assert_eq!(given_up(node), expected);

    let mut node = follower_with_state();
    ask_as(&mut node, 1, 1, put(b"v"));
    ask_as(&mut node, 2, 2, get());
    let expected = [(1, FailureCode::OutcomeUnknown), (2, FailureCode::NoLeader)];
    assert_eq!(given_up(node), expected);
}

/// In an earlier term it could vote again, and follow a leader that was replaced.
#[test]
fn a_node_that_drops_its_state_does_not_go_back_to_an_earlier_term() {
    let mut node = follower();
    hear(&mut node, node_of(2), append(5, (0, 0), 0, Vec::new()));
    node.discard_state();
    assert_eq!(node.raft().hard_state(), HardState { term: 6, voted_for: None });
}

#[test]
fn a_node_that_drops_its_state_answers_requests_that_wait_for_earlier_ones() {
    let mut node = follower();
    ask(&mut node, 1, put(b"a"));
    follow_another(&mut node);
    ask(&mut node, 2, put(b"b"));
    assert_eq!(given_up(node), [(1, FailureCode::OutcomeUnknown), (2, FailureCode::ShuttingDown)]);
}
