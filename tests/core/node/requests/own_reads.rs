//! Reads at a node that does not lead.

use super::answers::values;
use super::*;

fn ask_for_key(node: &mut Node, ticket: Ticket) {
    let routing = Routing::Forward { client: ticket, after: 0 };
    node.request(ticket, get(), routing);
}

/// The ids of questions to this node in what leaves.
fn questions(outgoing: &TurnOutput, to: u64) -> Vec<u64> {
    let mut ids = Vec::new();
    for (node, message) in &outgoing.messages {
        if let Some((id, request)) = forward_in(message) {
            assert_eq!(request, Request::Read(ReadOp::Versions(Vec::new())));
            assert_eq!(*node, node_of(to));
            ids.push(id);
        }
    }
    ids
}

fn tell_index(node: &mut Node, from: u64, id: u64, index: u64) {
    let answer = Answer::Found { found: Found::Versions(Vec::new()), index, leader: from };
    let reply = NodeMessage::ForwardReply { id, answer };
    node.receive(node_of(from), reply).expect("a reply");
}

#[test]
fn a_follower_reads_its_own_state_and_asks_its_leader_one_question_at_a_time() {
    let mut node = follower_with_state();
    (1..=3).for_each(|ticket| ask_for_key(&mut node, ticket));
    let asked = questions(&turn(&mut node), 2);
    assert_eq!(asked.len(), 1, "for all three");
    ask_for_key(&mut node, 4);
    assert_eq!(questions(&turn(&mut node), 2), [0_u64; 0], "it waits for the answer to the first");
    tell_index(&mut node, 2, asked[0], 2);
    let outgoing = turn(&mut node);
    let (later, answers) = (questions(&outgoing, 2), outgoing.answers);
    let value = || Answer::Value { value: Some(b"1"[..].into()), index: 2, leader: 1 };
    assert_eq!(answers, [(1, value()), (2, value()), (3, value())]);
    // The leader has committed more than this node has.
    tell_index(&mut node, 2, later[0], 3);
    let outgoing = turn(&mut node);
    assert_eq!((questions(&outgoing, 2), outgoing.answers), (vec![], vec![]));
    let noop = Entry { term: 1, index: 3, payload: Payload::Noop };
    hear(&mut node, node_of(2), append(1, (2, 1), 3, vec![noop]));
    let answers = turn(&mut node).answers;
    assert!(matches!(answers[..], [(4, Answer::Value { index: 3, .. })]), "{answers:?}");
    assert_eq!(node.requests_pending(), 0);
    assert!(!node.has_work(Waits::default()));
}

#[test]
fn only_the_leader_that_was_asked_can_say_how_far_a_read_must_see() {
    let mut node = follower_with_state();
    ask_for_key(&mut node, 1);
    let asked = questions(&turn(&mut node), 2);
    tell_index(&mut node, 3, asked[0], 0);
    assert_eq!(turn(&mut node).answers, [], "node 3 was not asked");
    tell_index(&mut node, 2, asked[0], 2);
    assert_eq!(turn(&mut node).answers.len(), 1);
}

/// Between question and answer, this node may have helped another leader, which has committed more.
/// Promise: No earlier round or term confirms a read.
#[test]
fn an_answer_counts_only_in_the_term_of_its_question() {
    let mut node = follower_with_state();
    ask_for_key(&mut node, 1);
    let asked = questions(&turn(&mut node), 2);
    hear(&mut node, node_of(3), append(2, (2, 1), 2, Vec::new()));
    tell_index(&mut node, 2, asked[0], 2);
    let outgoing = turn(&mut node);
    assert_eq!(outgoing.answers, []);
    tell_index(&mut node, 3, questions(&outgoing, 3)[0], 2);
    assert_eq!(turn(&mut node).answers.len(), 1);
}

/// A node without a state passes the same question on for a client.
/// Promise: No earlier round or term confirms a read.
#[test]
fn the_same_question_of_a_client_needs_the_same_proof() {
    for term in [1, 2] {
        let mut node = follower();
        let question = Request::Read(ReadOp::Versions(Vec::new()));
        node.request(1, question, Routing::Forward { client: 1, after: 0 });
        let asked = questions(&turn(&mut node), 2);
        hear(
            &mut node,
            node_of(if term == 1 { 2 } else { 3 }),
            append(term, (0, 0), 0, Vec::new()),
        );
        tell_index(&mut node, 2, asked[0], 0);
        let answers = turn(&mut node).answers;
        let is_found = matches!(answers[..], [(1, Answer::Found { .. })]);
        assert!(is_found == (term == 1) && answers.len() == usize::from(is_found), "{answers:?}");
        assert_eq!(node.requests_pending(), usize::from(!is_found), "it is asked again");
    }
}

/// This node and the one that asks are a majority of three.
#[test]
fn a_leader_of_three_tells_a_follower_at_once_how_far_its_reads_must_see() {
    let mut node = leader();
    let request = Request::Read(ReadOp::Versions(Vec::new()));
    let question = NodeMessage::Forward(of_fields(5, 0, request));
    node.receive(node_of(2), question).expect("a question");
    let answer = Answer::Found { found: Found::Versions(Vec::new()), index: 1, leader: 1 };
    let reply = NodeMessage::ForwardReply { id: 5, answer };
    let messages = turn(&mut node).messages;
    let (answered, news) = messages.split_first().expect("an answer");
    assert_eq!(*answered, (node_of(2), reply));
    // It may not know yet that so much is committed.
    let [(to, NodeMessage::Raft(Message::AppendEntries { leader_commit: 1, .. }))] = news else {
        panic!("{news:?}");
    };
    assert_eq!(*to, node_of(2));
}

#[test]
fn the_next_leader_is_asked_for_reads_that_the_last_one_has_not_answered() {
    for has_said_so in [true, false] {
        let mut node = follower_with_state();
        ask_for_key(&mut node, 1);
        let asked = questions(&turn(&mut node), 2);
        if has_said_so {
            let message = String::new();
            let failure = Failure { code: FailureCode::NotLeader, message, leader: None };
            let reply = NodeMessage::ForwardReply { id: asked[0], answer: Answer::Failed(failure) };
            node.receive(node_of(2), reply).expect("a reply");
        } else {
            node.peer_unreachable(node_of(2));
        }
        assert_eq!((questions(&turn(&mut node), 2), node.requests_pending()), (vec![], 1));
        hear(&mut node, node_of(3), append(2, (2, 1), 2, Vec::new()));
        let asked = questions(&turn(&mut node), 3);
        tell_index(&mut node, 3, asked[0], 2);
        assert_eq!(turn(&mut node).answers.len(), 1);
    }
}

/// A follower that must wait for an entry, so it passes on the read with this ticket. Returns also the
/// id of the forwarded read.
fn follower_behind(ticket: Ticket, wanted_index: u64) -> (Node, u64) {
    let mut node = follower_with_state();
    ask_for_key(&mut node, ticket);
    let asked = questions(&turn(&mut node), 2);
    tell_index(&mut node, 2, asked[0], wanted_index);
    for _ in 0..100 {
        node.tick();
        hear(&mut node, node_of(2), append(1, (2, 1), 2, Vec::new()));
        let outgoing = turn(&mut node);
        assert_eq!(outgoing.answers, []);
        if let [id] = forwarded_reads(&outgoing)[..] {
            return (node, id);
        }
    }
    panic!("it waits for ever");
}

/// The ids of reads of the key that node 2 is to carry out.
fn forwarded_reads(outgoing: &TurnOutput) -> Vec<u64> {
    let id = |(to, message): &(NodeId, NodeMessage)| match forward_in(message) {
        Some((id, request)) if request == get() && *to == node_of(2) => Some(id),
        _ => None,
    };
    outgoing.messages.iter().filter_map(id).collect()
}

/// It would otherwise keep its clients waiting until it has fetched everything.
#[test]
fn a_follower_that_is_far_behind_lets_its_leader_read() {
    let (mut node, _) = follower_behind(1, 1000);
    ask_for_key(&mut node, 2);
    assert_eq!(forwarded_reads(&turn(&mut node)).len(), 1, "it knows that now");
}

/// If that leader steps down, its successor gets them later.
#[test]
fn a_read_waits_for_those_of_its_client_that_the_leader_still_has() {
    const CLIENT: u64 = 1;
    let (mut node, forwarded) = follower_behind(CLIENT, 3);
    let noop = Entry { term: 1, index: 3, payload: Payload::Noop };
    hear(&mut node, node_of(2), append(1, (2, 1), 3, vec![noop]));
    turn(&mut node);
    node.request(2, get(), Routing::Forward { client: CLIENT, after: 0 });
    ask_for_key(&mut node, 3);
    let asked = questions(&turn(&mut node), 2);
    tell_index(&mut node, 2, asked[0], 3);
    let tickets = |node: &mut Node| -> Vec<Ticket> {
        turn(node).answers.into_iter().map(|(ticket, _)| ticket).collect()
    };
    assert_eq!(tickets(&mut node), [3], "another client need not wait");

    let has_left = Failure { code: FailureCode::NotLeader, message: String::new(), leader: None };
    let reply = NodeMessage::ForwardReply { id: forwarded, answer: Answer::Failed(has_left) };
    node.receive(node_of(2), reply).expect("a reply");
    hear(&mut node, node_of(3), append(2, (3, 1), 3, Vec::new()));
    let asked = questions(&turn(&mut node), 3);
    tell_index(&mut node, 3, asked[0], 3);
    assert_eq!(tickets(&mut node), [1, 2]);
}

#[test]
fn a_follower_that_becomes_the_leader_reads_for_the_clients_that_wait() {
    let mut node = follower_with_state();
    ask_for_key(&mut node, 1);
    turn(&mut node);
    hear(&mut node, node_of(2), Message::TimeoutNow { term: 1 });
    turn(&mut node);
    hear(&mut node, node_of(3), vote(2, true));
    assert!(node.raft().is_leader());
    let mut answers = Vec::new();
    for _ in 0..10 {
        answers.extend(tick(&mut node, &[node_of(3)]).answers);
    }
    let value = Answer::Value { value: Some(b"1"[..].into()), index: 3, leader: 1 };
    assert_eq!(answers, [(1, value)]);
}

#[test]
fn reads_fail_with_the_question_that_they_wait_for_and_later_ones_do_not() {
    let failed =
        |code| Some(Answer::Failed(Failure { code, message: "because".to_string(), leader: None }));
    for (answer, expected) in [
        (failed(FailureCode::Overloaded), FailureCode::Overloaded),
        (Some(Answer::Member { index: 2, leader: 2 }), FailureCode::NoLeader),
        // The question never left.
        (None, FailureCode::NoLeader),
    ] {
        let mut node = follower_with_state();
        (1..=2).for_each(|ticket| ask_for_key(&mut node, ticket));
        let asked = questions(&turn(&mut node), 2);
        ask_for_key(&mut node, 3);
        match answer {
            Some(answer) => node
                .receive(node_of(2), NodeMessage::ForwardReply { id: asked[0], answer })
                .expect("a reply"),
            None => node.forward_not_sent(asked[0]),
        }
        let outgoing = turn(&mut node);
        assert_eq!(failures(&outgoing), [(1, expected), (2, expected)]);
        assert_eq!((questions(&outgoing, 2).len(), node.requests_pending()), (1, 1));
    }
}

#[test]
fn reads_fail_when_each_has_waited_long_enough_for_a_leader() {
    let mut node = follower_with_state();
    for (ticket, ticks) in [(1, 2), (2, 0), (3, 1), (4, 0)] {
        ask_for_key(&mut node, ticket);
        (0..ticks).for_each(|_| drop(tick(&mut node, &[])));
    }
    node.peer_unreachable(node_of(2));
    let mut failed = Vec::new();
    for ticks in 4..=FORWARD_TIMEOUT_TICKS + 3 {
        failed.extend(
            failures(&tick(&mut node, &[])).into_iter().map(|(of, code)| (ticks, of, code)),
        );
    }
    let code = FailureCode::NoLeader;
    assert_eq!(failed, [(5, 1, code), (7, 2, code), (7, 3, code), (8, 4, code)]);
}

/// Its question or the answer may be lost, or the leader may have too much to do.
#[test]
fn a_leader_that_answers_no_question_is_given_the_reads_themselves() {
    let mut node = follower_with_state();
    ask_for_key(&mut node, 1);
    assert_eq!(questions(&turn(&mut node), 2).len(), 1);
    for ticks in 1..=FORWARD_TIMEOUT_TICKS {
        hear(&mut node, node_of(2), append(1, (2, 1), 2, Vec::new()));
        let reads = forwarded_reads(&tick(&mut node, &[])).len();
        assert_eq!(reads, usize::from(ticks == FORWARD_TIMEOUT_TICKS), "after {ticks} ticks");
    }
}

/// The clients that were just answered may ask again at once. Then one question is enough for all.
#[test]
fn a_node_says_whether_more_reads_are_to_be_expected_and_waits_for_them() {
    for (reads, later, expects_more) in [(7, 0, false), (8, 0, true), (8, 7, true), (8, 8, false)] {
        let mut node = follower_with_state();
        assert_eq!(node.read_rounds(), (0, false));
        (0..reads).for_each(|ticket| ask_for_key(&mut node, ticket));
        let asked = questions(&turn(&mut node), 2);
        tell_index(&mut node, 2, asked[0], 2);
        assert_eq!(turn(&mut node).answers.len() as u64, reads);
        node.gather_reads(true);
        (0..later).for_each(|ticket| ask_for_key(&mut node, ticket));
        assert_eq!(node.read_rounds(), (1, expects_more), "{later} after {reads}");
        assert!(!node.has_work(Waits::default()));
        assert_eq!(questions(&turn(&mut node), 2), [0_u64; 0]);
        node.gather_reads(false);
        assert_eq!(questions(&turn(&mut node), 2).len(), usize::from(later > 0));
    }
}

/// They are where they belong, so nothing has to wait for them.
#[test]
fn writes_at_the_present_leader_delay_no_later_ones_when_reads_change_their_place() {
    const CLIENT: u64 = 9;
    let (mut node, _) = follower_behind(1, 3);
    let is_passed_on = |node: &mut Node, ticket| {
        ask_as(node, CLIENT, ticket, put(b"v"));
        forwarded(&turn(node)).len() == 1
    };
    assert!(is_passed_on(&mut node, 10));
    let noop = Entry { term: 1, index: 3, payload: Payload::Noop };
    hear(&mut node, node_of(2), append(1, (2, 1), 3, vec![noop]));
    turn(&mut node);
    assert!(is_passed_on(&mut node, 11), "this node reads again");
}

/// The leader may have committed more before the later read came.
#[test]
fn an_answer_does_not_count_for_reads_that_came_after_its_question() {
    let mut node = follower_with_state();
    ask_for_key(&mut node, 1);
    let asked = questions(&turn(&mut node), 2);
    tell_index(&mut node, 2, asked[0], 3);
    ask_for_key(&mut node, 2);
    let asked = questions(&turn(&mut node), 2);
    let noop = Entry { term: 1, index: 3, payload: Payload::Noop };
    hear(&mut node, node_of(2), append(1, (2, 1), 3, vec![noop]));
    assert_eq!(values(&turn(&mut node)), [(1, b"1".to_vec())]);
    ask_for_key(&mut node, 3);
    tell_index(&mut node, 2, asked[0], 3);
    assert_eq!(values(&turn(&mut node)), [(2, b"1".to_vec())]);
}

/// Three reads, each with a question of its own. Returns the ids of those.
fn follower_with_overlapping_questions() -> (Node, Vec<u64>) {
    let mut node = follower_with_state();
    node.overlap_read_rounds(true);
    let mut asked = Vec::new();
    for ticket in 1..=3 {
        ask_for_key(&mut node, ticket);
        asked.extend(questions(&turn(&mut node), 2));
    }
    assert_eq!(asked.len(), 3);
    (node, asked)
}

#[test]
fn of_overlapping_questions_an_answer_counts_for_its_own_and_the_earlier_ones() {
    let (mut node, asked) = follower_with_overlapping_questions();
    tell_index(&mut node, 2, asked[1], 2);
    assert_eq!(values(&turn(&mut node)), [(1, b"1".to_vec()), (2, b"1".to_vec())]);
    tell_index(&mut node, 2, asked[2], 2);
    assert_eq!(values(&turn(&mut node)), [(3, b"1".to_vec())]);
    node.overlap_read_rounds(false);
    ask_for_key(&mut node, 4);
    assert_eq!(questions(&turn(&mut node), 2).len(), 1, "the lost answer holds nothing back");
    tell_index(&mut node, 2, asked[0], 2);
    assert_eq!(turn(&mut node).answers, [], "and counts for nothing if it still comes");
}

/// Promise: No earlier round or term confirms a read.
#[test]
fn overlapping_questions_are_asked_again_in_a_new_term() {
    let (mut node, asked) = follower_with_overlapping_questions();
    hear(&mut node, node_of(3), append(2, (2, 1), 2, Vec::new()));
    asked.into_iter().for_each(|id| tell_index(&mut node, 2, id, 2));
    let outgoing = turn(&mut node);
    assert_eq!(outgoing.answers, []);
    tell_index(&mut node, 3, questions(&outgoing, 3)[0], 2);
    assert_eq!(turn(&mut node).answers.len(), 3);
}
