//! Requests that a node passes on to its leader, also while the leader changes.

use super::*;

/// A forwarded write may be carried out whatever happens next. A read without an answer was not.
#[test]
fn a_forwarded_write_without_an_answer_is_unknown_and_a_read_not_done() {
    let mut node = follower();
    ask(&mut node, 7, put(b"a"));
    ask(&mut node, 8, get());
    let ids = forwarded(&turn(&mut node));
    let [(to, first), (to_as_well, second)] = ids[..] else { panic!("{ids:?}") };
    assert_eq!((to, to_as_well), (node_of(2), node_of(2)));
    assert_ne!(first, second);
    (0..FORWARD_TIMEOUT_TICKS).for_each(|_| node.tick());
    let outgoing = turn(&mut node);
    let expected = [(7, FailureCode::OutcomeUnknown), (8, FailureCode::NoLeader)];
    assert_eq!(failures(&outgoing), expected);
    assert_eq!((forwarded(&outgoing), node.requests_pending()), (Vec::new(), 0));
}

/// Elections are short, and clients need not notice them. If no leader got a write, it was certainly not
/// done.
#[test]
fn a_request_waits_a_moment_for_the_next_leader() {
    let lost = || {
        let mut node = follower();
        node.peer_unreachable(node_of(2));
        ask(&mut node, 7, put(b"a"));
        assert_eq!(turn(&mut node).answers, []);
        node
    };
    let mut node = lost();
    follow_another(&mut node);
    assert_eq!(passed_on(&turn(&mut node)).0, [(node_of(3), put(b"a"))]);
    let mut node = lost();
    node.peer_connected(peer(2));
    assert_eq!(passed_on(&turn(&mut node)).0, [(node_of(2), put(b"a"))], "it still leads");
    let mut node = lost();
    (1..2 * node.config().raft.election_ticks_max).for_each(|_| node.tick());
    assert_eq!(turn(&mut node).answers, []);
    node.tick();
    let outgoing = turn(&mut node);
    assert_eq!(failures(&outgoing), [(7, FailureCode::NoLeader)]);
    assert_eq!(forwarded(&outgoing), []);
    ask(&mut node, 8, put(b"b"));
    assert_eq!(turn(&mut node).answers, [], "a later one waits out its timeout");
    (0..FORWARD_TIMEOUT_TICKS).for_each(|_| node.tick());
    assert_eq!(failures(&turn(&mut node)), [(8, FailureCode::NoLeader)]);
}

/// Promise: A forwarded command executes once, and never loops.
#[test]
fn only_the_asked_leader_answers_and_once() {
    let mut node = follower();
    ask(&mut node, 7, put(b"a"));
    let (_, id) = forwarded(&turn(&mut node))[0];
    let answer = Answer::Written { outcome: Outcome::Put, index: 2, leader: 2 };
    let reply = NodeMessage::ForwardReply { id, answer: answer.clone() };
    node.receive(node_of(3), reply.clone()).unwrap();
    assert_eq!(turn(&mut node).answers, []);
    node.receive(node_of(2), reply.clone()).unwrap();
    assert_eq!(turn(&mut node).answers, [(7, answer)]);
    node.receive(node_of(2), reply).unwrap();
    assert_eq!(turn(&mut node).answers, []);
}

/// The leader answers to the node. Another process of that node may have asked.
#[test]
fn an_answer_to_an_earlier_process_of_the_node_is_ignored() {
    let [(earlier_id, _), (id, mut node)] = [1, 2].map(|seed| {
        let mut node = following(node_with_seed(seed));
        ask(&mut node, 7, put(b"a"));
        (forwarded(&turn(&mut node))[0].1, node)
    });
    let answer = |index| Answer::Written { outcome: Outcome::Put, index, leader: 2 };
    for (id, index) in [(earlier_id, 2), (id, 3)] {
        let reply = NodeMessage::ForwardReply { id, answer: answer(index) };
        node.receive(node_of(2), reply).unwrap();
    }
    assert_eq!(turn(&mut node).answers, [(7, answer(3))]);
}

/// The requests that leave for each node, and their ids.
fn passed_on(outgoing: &TurnOutput) -> (Vec<(NodeId, Request)>, Vec<u64>) {
    let passed_on = outgoing
        .messages
        .iter()
        .filter_map(|(to, message)| forward_in(message).map(|(id, request)| ((*to, request), id)));
    passed_on.unzip()
}

fn answer(node: &mut Node, from: u64, id: u64, answer: Answer) {
    node.receive(node_of(from), NodeMessage::ForwardReply { id, answer }).unwrap();
}

fn not_leader() -> Answer {
    let (code, message) = (FailureCode::NotLeader, "ask another".to_string());
    Answer::Failed(Failure { code, message, leader: None })
}

/// From now on, node 3 leads term 2 and is connected.
pub fn follow_another(node: &mut Node) {
    node.peer_connected(peer(3));
    hear(node, node_of(3), append(2, (0, 0), 0, Vec::new()));
}

/// The old leader may hang for long. So only clients that have asked it wait.
/// Promise: A connection's requests execute in order across leader changes, and block no other
/// connection.
#[test]
fn a_request_waits_for_earlier_ones_at_a_former_leader() {
    let mut node = follower();
    ask_as(&mut node, 1, 1, put(b"a"));
    ask_as(&mut node, 1, 2, put(b"b"));
    let (asked, ids) = passed_on(&turn(&mut node));
    assert_eq!(asked, [(node_of(2), put(b"a")), (node_of(2), put(b"b"))]);
    follow_another(&mut node);
    ask_as(&mut node, 1, 3, put(b"c"));
    ask_as(&mut node, 2, 4, put(b"d"));
    assert_eq!(passed_on(&turn(&mut node)).0, [(node_of(3), put(b"d"))]);
    assert_eq!(node.requests_pending(), 4);
    answer(&mut node, 2, ids[0], not_leader());
    assert_eq!(passed_on(&turn(&mut node)).0, [], "the second one may have been done");
    answer(&mut node, 2, ids[1], not_leader());
    let all = [b"a", b"b", b"c"].map(|value| (node_of(3), put(value)));
    assert_eq!((passed_on(&turn(&mut node)).0, node.requests_pending()), (all.to_vec(), 4));
    ask_as(&mut node, 1, 5, put(b"e"));
    assert_eq!(
        passed_on(&turn(&mut node)).0,
        [(node_of(3), put(b"e"))],
        "there is nothing to wait for"
    );
}

/// The node was elected again between the two requests. It is too late for the first one.
/// Promise: A connection's requests execute in order across leader changes, and block no other
/// connection.
#[test]
fn a_request_is_not_done_if_a_later_one_of_its_client_was_done_before_it() {
    let mut node = follower();
    (1..=3).for_each(|ticket| ask(&mut node, ticket, put(&[ticket as u8])));
    let (_, ids) = passed_on(&turn(&mut node));
    follow_another(&mut node);
    answer(&mut node, 2, ids[0], not_leader());
    let written = Answer::Written { outcome: Outcome::Put, index: 7, leader: 2 };
    answer(&mut node, 2, ids[1], written.clone());
    let mut answers = turn(&mut node).answers;
    assert_eq!(answers.remove(0), (2, written));
    let outgoing = TurnOutput { answers, messages: Vec::new() };
    assert_eq!(failures(&outgoing), [(1, FailureCode::NoLeader)]);
    assert_eq!(node.requests_pending(), 1);
    answer(&mut node, 2, ids[2], not_leader());
    assert_eq!(passed_on(&turn(&mut node)).0, [(node_of(3), put(&[3]))]);
}

/// The later request gets its answer, whatever happens to the earlier one.
/// Promise: A connection's requests execute in order across leader changes, and block no other
/// connection.
#[test]
fn a_request_that_waits_for_a_failed_one_continues() {
    let by_time = |node: &mut Node, _| (0..FORWARD_TIMEOUT_TICKS).for_each(|_| node.tick());
    let not_sent = |node: &mut Node, id| node.forward_not_sent(id);
    for end in [&by_time as &dyn Fn(&mut Node, u64), &not_sent] {
        let mut node = follower();
        ask(&mut node, 1, put(b"a"));
        let (_, ids) = passed_on(&turn(&mut node));
        follow_another(&mut node);
        ask(&mut node, 2, put(b"b"));
        assert_eq!(passed_on(&turn(&mut node)).0, []);
        end(&mut node, ids[0]);
        let outgoing = turn(&mut node);
        assert_eq!(passed_on(&outgoing).0, [(node_of(3), put(b"b"))]);
        assert_eq!((failures(&outgoing).len(), node.requests_pending()), (1, 1));
    }
}

/// Promise: A forwarded command executes once, and never loops.
#[test]
fn a_forwarded_request_is_not_forwarded_again() {
    let mut node = follower();
    node.receive(node_of(3), NodeMessage::Forward(of_fields(9, 0, put(b"a")))).unwrap();
    let outgoing = turn(&mut node);
    assert_eq!(forwarded(&outgoing), []);
    let is_refused = |message: &(NodeId, NodeMessage)| {
        matches!(message, (to, NodeMessage::ForwardReply { id: 9, answer: Answer::Failed(failure) })
            if *to == node_of(3) && failure.code == FailureCode::NotLeader)
    };
    assert!(outgoing.messages.iter().any(is_refused), "{outgoing:?}");
}

/// This holds even if the node held a request back, and its own vote was the last one that it needed.
/// Promise: A connection's requests execute in order across leader changes, and block no other
/// connection.
#[test]
fn requests_that_were_held_back_continue_in_the_turn_of_the_election() {
    let mut node = elected_with_a_write_held_back();
    assert_eq!(turn(&mut node).answers, []);
    // The log has the no-op and the write.
    assert_eq!((node.raft().role().name(), node.raft().log().last().index), ("leader", 2));
    assert!(node.has_work(Waits::default()));
    // No later request overtakes it.
    ask(&mut node, 8, put(b"b"));
    turn(&mut node);
    assert_eq!((node.raft().log().last().index, node.requests_pending()), (3, 2));
    let log = node.raft().log();
    let logged = |index| log.get(index).map(|entry| entry.payload.clone());
    let commands = [put(b"a"), put(b"b")].map(|request| match request {
        Request::Write { command } => Some(Payload::Command(command)),
        other => panic!("{other:?}"),
    });
    assert_eq!([logged(2), logged(3)], commands);
}

/// The node was a follower when it accepted the request, and did not check the leader's limits then.
/// Promise: A full leader refuses growth, but serves reads and deletes.
#[test]
fn a_new_leader_checks_the_requests_that_it_held_back() {
    let mut node = elected_with_a_write_held_back();
    node.refuse_growth(true);
    let answers = turn(&mut node).answers;
    let [(7, Answer::Failed(failure))] = &answers[..] else { panic!("{answers:?}") };
    assert_eq!(failure.code, FailureCode::Overloaded);
    assert_eq!((node.raft().log().last().index, node.requests_pending()), (1, 0));
}

/// The next turn makes this node a leader.
fn elected_with_a_write_held_back() -> Node {
    let mut node = follower();
    ask(&mut node, 7, put(b"a"));
    let [(_, id)] = forwarded(&turn(&mut node))[..] else { panic!("it is not passed on") };
    let (code, message) = (FailureCode::NotLeader, "it has handed over".to_string());
    let answer = Answer::Failed(Failure { code, message, leader: None });
    let reply = NodeMessage::ForwardReply { id, answer };
    node.receive(node_of(2), reply).expect("one leader a term");
    while node.raft().role().name() != "pre-candidate" {
        node.tick();
    }
    turn(&mut node);
    hear(&mut node, node_of(2), pre_vote(2, true));
    hear(&mut node, node_of(2), vote(2, true));
    assert_eq!(node.raft().role().name(), "candidate");
    node
}

/// The request waited until it could go to the leader, and never could.
/// Promise: Clients cannot cost a follower its connection to the leader.
#[test]
fn a_request_that_never_left_for_the_leader_is_not_done() {
    let mut node = follower();
    ask(&mut node, 7, put(b"a"));
    ask(&mut node, 8, put(b"b"));
    let sent = forwarded(&turn(&mut node));
    node.forward_not_sent(sent[0].1);
    assert_eq!(failures(&turn(&mut node)), [(7, FailureCode::NoLeader)]);
    node.peer_unreachable(node_of(2));
    node.forward_not_sent(sent[1].1);
    assert_eq!(turn(&mut node).answers, []);
    follow_another(&mut node);
    assert_eq!(passed_on(&turn(&mut node)).0, [(node_of(3), put(b"b"))], "it can be repeated");
}

/// Promise: Clients cannot cost a follower its connection to the leader.
#[test]
fn requests_of_a_peer_count_with_their_answers_until_they_are_answered() {
    let mut node = leader();
    let value = vec![b'v'; 10_000];
    node.receive(node_of(2), NodeMessage::Forward(of_fields(1, 0, put(&value)))).unwrap();
    node.receive(node_of(3), NodeMessage::Forward(of_fields(1, 0, get()))).unwrap();
    assert!((10_000..11_000).contains(&node.forwarded_bytes(node_of(2))));
    assert!((1..1000).contains(&node.forwarded_bytes(node_of(3))), "there is no value");
    let sum = node.forwarded_bytes(node_of(2)) + node.forwarded_bytes(node_of(3));
    assert_eq!(node.forwarded_bytes_of_all(), sum);
    turn(&mut node);
    hear(&mut node, node_of(2), accepted_in_round(1, 2, 1));
    turn(&mut node);
    assert_eq!(node.forwarded_bytes_of_all(), 0);
    node.receive(node_of(3), NodeMessage::Forward(of_fields(2, 0, get()))).unwrap();
    assert!((10_000..11_000).contains(&node.forwarded_bytes(node_of(3))), "of the answer");
}

/// Its handover may have failed.
#[test]
fn a_leader_that_said_it_has_left_is_asked_again_after_two_election_timeouts() {
    let mut node = follower();
    ask(&mut node, 7, put(b"a"));
    let (_, ids) = passed_on(&turn(&mut node));
    answer(&mut node, 2, ids[0], not_leader());
    let ticks = 2 * node.config().raft.election_ticks_max;
    for tick in 1..=ticks {
        hear(&mut node, node_of(2), append(1, (0, 0), 0, Vec::new()));
        node.tick();
        let outgoing = turn(&mut node);
        assert_eq!(
            (forwarded(&outgoing).len(), outgoing.answers),
            (usize::from(tick == ticks), vec![])
        );
    }
}
