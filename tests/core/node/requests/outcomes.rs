//! A node finds the outcome of its clients' writes in its own log.

use super::*;
use raftkv_raft::Membership;

fn connect(node: &mut Node, number: u64) {
    node.peer_connected(Peer { version: NEWEST_LEVEL, ..peer(number) });
}

/// A follower of node 2 in term 1, which has applied the members at index 1.
fn tracing() -> Node {
    let mut config = node().config().clone();
    config.forward_timeout_ticks = 500;
    let mut node = Node::new(config, Restored::default(), Machine::default());
    [2, 3].into_iter().for_each(|number| connect(&mut node, number));
    let members = Membership { level: NEWEST_LEVEL, ..Membership::of_voters((1..=3).map(node_of)) };
    commits(&mut node, (2, 1), vec![Payload::Members(members.into())]);
    node
}

/// The leader with this number and term appends and commits these entries.
fn commits(node: &mut Node, (leader, term): (u64, u64), payloads: Vec<Payload>) -> TurnOutput {
    let last = node.raft().log().last();
    let entries =
        (last.index + 1..).zip(payloads).map(|(index, payload)| Entry { term, index, payload });
    let entries: Vec<_> = entries.collect();
    let commit = last.index + entries.len() as u64;
    hear(node, node_of(leader), append(term, (last.index, last.term), commit, entries));
    turn(node)
}

/// The forwarded requests as their leader would append them.
fn envelopes(outgoing: &TurnOutput) -> Vec<Payload> {
    let envelope = |(_, message): &(NodeId, NodeMessage)| {
        let (id, request) = forward_in(message)?;
        let command = if let Request::Write { command } = &request { &command[..] } else { &[] };
        let parts = [&[29][..], &node_of(1).to_be_bytes(), &id.to_be_bytes(), &[0; 4], command];
        Some(Payload::Command(parts.concat().into()))
    };
    outgoing.messages.iter().filter_map(envelope).collect()
}

fn written(outgoing: &TurnOutput) -> Vec<Ticket> {
    let ticket = |(ticket, answer): &(Ticket, Answer)| {
        assert!(matches!(answer, Answer::Written { outcome: Outcome::Put, .. }), "{answer:?}");
        *ticket
    };
    outgoing.answers.iter().map(ticket).collect()
}

fn requests(outgoing: TurnOutput) -> Vec<(u64, Request)> {
    let request = |(to, message)| Some((number(to), forward_in(&message)?.1));
    outgoing.messages.into_iter().filter_map(request).collect()
}

#[test]
fn what_the_next_leader_has_is_answered_and_the_rest_goes_to_it_in_order() {
    let mut node = tracing();
    [(1, b"a"), (2, b"b")]
        .into_iter()
        .for_each(|(ticket, value)| ask(&mut node, ticket, put(value)));
    let first = envelopes(&turn(&mut node)).remove(0);
    node.peer_unreachable(node_of(2));
    ask(&mut node, 3, put(b"c"));
    let entry = Entry { term: 1, index: 2, payload: first };
    hear(&mut node, node_of(3), append(2, (1, 1), 1, vec![entry]));
    let undecided = turn(&mut node);
    assert_eq!((written(&undecided), requests(undecided)), (vec![], vec![]));
    let decided = commits(&mut node, (3, 2), vec![Payload::Noop]);
    assert_eq!(
        (written(&decided), requests(decided)),
        (vec![1], vec![(3, put(b"b")), (3, put(b"c"))])
    );
}

#[test]
fn after_a_lost_connection_a_fence_tells_what_has_arrived() {
    let mut node = tracing();
    [(1, b"a"), (2, b"b")]
        .into_iter()
        .for_each(|(ticket, value)| ask(&mut node, ticket, put(value)));
    let first = envelopes(&turn(&mut node)).remove(0);
    node.peer_unreachable(node_of(2));
    connect(&mut node, 2);
    ask(&mut node, 3, put(b"c"));
    let [fence] = envelopes(&turn(&mut node)).try_into().expect("only the fence leaves");
    let decided = commits(&mut node, (2, 1), vec![first, fence]);
    assert_eq!(
        (written(&decided), requests(decided)),
        (vec![1], vec![(2, put(b"b")), (2, put(b"c"))])
    );
}

#[test]
fn a_write_that_a_later_one_has_overtaken_is_not_repeated() {
    let mut node = tracing();
    [(1, b"a"), (2, b"b")]
        .into_iter()
        .for_each(|(ticket, value)| ask(&mut node, ticket, put(value)));
    let second = envelopes(&turn(&mut node)).remove(1);
    assert_eq!(written(&commits(&mut node, (2, 1), vec![second])), [2]);
    let decided = commits(&mut node, (3, 2), vec![Payload::Noop]);
    assert_eq!((failures(&decided), requests(decided)), (vec![(1, FailureCode::NoLeader)], vec![]));
}

fn leading() -> Node {
    let mut node = tracing();
    win(&mut node, 2);
    hear(&mut node, node_of(2), accepted(2, 2));
    turn(&mut node);
    node
}

#[test]
fn a_leader_appends_a_write_only_in_its_term_and_before_its_fence() {
    let mut node = leading();
    let mut appends = |id, request, term: u64| {
        let (before, users) = (node.raft().log().last().index, (term + 1) << 52);
        node.receive(node_of(2), NodeMessage::Forward(of_fields(id, users, request))).unwrap();
        node.raft().log().last().index > before
    };
    let fence = Request::Read(ReadOp::Versions(Vec::new()));
    let appended = [appends(5, put(b"a"), 1), appends(6, put(b"b"), 2), appends(8, fence, 2)];
    assert_eq!(appended, [false, true, true]);
    assert_eq!([appends(7, put(b"c"), 2), appends(9, put(b"d"), 2)], [false, true]);
}

#[test]
fn a_deposed_leader_answers_its_own_clients_from_the_log() {
    let mut node = leading();
    ask(&mut node, 1, get());
    [(2, b"a"), (3, b"b")]
        .into_iter()
        .for_each(|(ticket, value)| ask(&mut node, ticket, put(value)));
    turn(&mut node);
    let noop = Entry { term: 3, index: 4, payload: Payload::Noop };
    hear(&mut node, node_of(3), append(3, (3, 2), 4, vec![noop]));
    let mut outgoing = turn(&mut node);
    // The read came before the write that has committed, so it must not see it.
    assert!(matches!(outgoing.answers.remove(0), (1, Answer::Value { value: None, .. })));
    assert_eq!((written(&outgoing), requests(outgoing)), (vec![2], vec![(3, put(b"b"))]));
}
