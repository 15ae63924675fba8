//! An operator hands leadership over, or stops the process.

use super::*;
use crate::support::common::core::ELECTION_TICKS_MAX;

fn transfer(to: Option<u64>) -> Request {
    let to = to.map(|number| node_of(number).to_string());
    Request::Member(MemberRequest::Transfer { to })
}

/// A leader that has heard from node 2, and has this transfer to do.
fn transferring(to: Option<u64>) -> Node {
    let mut node = leader();
    tick(&mut node, &[node_of(2)]);
    ask(&mut node, 7, transfer(to));
    let messages = turn(&mut node).messages;
    let is_told = |(to, message): &(NodeId, NodeMessage)| {
        *to == node_of(2) && matches!(message, NodeMessage::Raft(Message::TimeoutNow { .. }))
    };
    assert!(messages.iter().any(is_told), "{messages:?}");
    node
}

#[test]
fn a_transfer_is_answered_once_the_successor_leads() {
    for to in [Some(2), None] {
        let mut node = transferring(to);
        assert_eq!(tick(&mut node, &[]).answers, []);
        hear(&mut node, node_of(2), append(2, (1, 1), 1, Vec::new()));
        let expected = [(7, Answer::Member { index: 1, leader: 2 })];
        assert_eq!(tick(&mut node, &[]).answers, expected);
        assert_eq!(tick(&mut node, &[]).answers, [], "once");
    }
}

#[test]
fn a_transfer_to_the_leader_itself_is_done_already() {
    let mut node = leader();
    ask(&mut node, 7, transfer(Some(1)));
    assert_eq!(turn(&mut node).answers, [(7, Answer::Member { index: 1, leader: 1 })]);
    assert!(!node.raft().is_handing_over());
}

#[test]
fn a_transfer_to_a_voter_that_is_silent_is_not_possible() {
    let mut node = leader();
    tick(&mut node, &[node_of(2)]);
    let failure = refusal(&mut node, transfer(Some(3))).expect("a refusal");
    assert_eq!(failure.code, FailureCode::NotPossible);
    assert!(failure.message.contains("was heard from lately"), "{}", failure.message);
}

/// The ticks until the transfer is answered, and the answer.
fn fails_after(node: &mut Node, accepting: &[NodeId]) -> (u32, Failure) {
    for ticks in 1..1000 {
        match tick(node, accepting).answers.pop() {
            Some((7, Answer::Failed(failure))) => return (ticks, failure),
            None => {}
            other => panic!("{other:?}"),
        }
    }
    panic!("no answer");
}

#[test]
fn a_transfer_fails_if_the_successor_does_not_take_over_in_time() {
    let mut node = transferring(Some(2));
    let (ticks, failure) = fails_after(&mut node, &[node_of(3)]);
    assert_eq!((ticks, failure.code), (ELECTION_TICKS_MAX, FailureCode::NotPossible));
    assert!(failure.message.contains("nothing has changed"), "{}", failure.message);
}

/// The node hears of a new term, and so it no longer leads.
fn depose(node: &mut Node) {
    let by_leader = true;
    let message = Message::RequestVote { term: 2, last_log_index: 0, last_log_term: 0, by_leader };
    hear(node, node_of(3), message);
    assert!(!node.raft().is_leader());
    turn(node);
}

/// Another node may lead, or nobody.
#[test]
fn the_outcome_of_a_transfer_is_unknown_if_no_leader_is_heard_for_long() {
    let mut node = transferring(Some(2));
    depose(&mut node);
    let (ticks, failure) = fails_after(&mut node, &[]);
    assert_eq!((ticks, failure.code), (2 * ELECTION_TICKS_MAX, FailureCode::OutcomeUnknown));
}

#[test]
fn a_transfer_has_failed_if_the_same_node_leads_the_next_term() {
    let mut node = transferring(Some(2));
    depose(&mut node);
    win(&mut node, 3);
    assert!(node.raft().is_leader());
    assert_eq!(fails_after(&mut node, &[]).1.code, FailureCode::NotPossible);
}

#[test]
fn a_node_that_is_about_to_end_hands_over_and_still_forwards() {
    let mut node = leader();
    tick(&mut node, &[node_of(2)]);
    assert!(node.leave());
    assert!(node.raft().is_handing_over());
    let mut node = follower();
    assert!(!node.leave(), "it has nothing to hand over");
    node.request(7, put(b"a"), Routing::Redirect);
    ask(&mut node, 8, put(b"b"));
    let outgoing = turn(&mut node);
    assert_eq!(failures(&outgoing), [(7, FailureCode::ShuttingDown)]);
    assert_eq!(forwarded(&outgoing).len(), 1);
}

#[test]
fn a_node_that_is_about_to_end_does_not_take_over() {
    for (is_stopping, role) in [(false, "candidate"), (true, "follower")] {
        let mut node = follower();
        if is_stopping {
            node.leave();
        }
        let term = node.raft().term();
        hear(&mut node, node_of(2), Message::TimeoutNow { term });
        assert_eq!(node.raft().role().name(), role);
    }
}

#[test]
fn a_follower_asks_for_votes_soon_if_the_leaders_process_has_ended() {
    let mut node = follower();
    node.peer_unreachable(node_of(2));
    node.peer_process_ended(node_of(2));
    let ticks = ticks_until(&mut node, &[], |node| node.raft().role().name() == "pre-candidate");
    assert!(ticks < u64::from(ELECTION_TICKS_MAX) / 4, "{ticks} ticks");
}

#[test]
fn a_node_that_is_about_to_end_tells_clients_who_leads() {
    let mut node = follower();
    node.leave();
    let refused = refusal(&mut node, get()).expect("it takes no request");
    assert_eq!(refused.code, FailureCode::ShuttingDown);
    assert!(refused.leader.is_some());
    assert_eq!(refused.leader, refusal(&mut follower(), get()).expect("it does not lead").leader);
}
