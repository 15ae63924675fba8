//! A follower leaves its cluster for good: it asks its leader to remove it.

use super::*;
use crate::support::common::core::{ELECTION_TICKS_MAX, HEARTBEAT_TICKS};

/// Ticks, and hears its leader. Returns the ids of what it asks this node.
fn asked(node: &mut Node, leader: u64, term: u64) -> Vec<u64> {
    let outgoing = tick(node, &[]);
    hear(node, node_of(leader), append(term, (0, 0), 0, Vec::new()));
    let remove = Request::Member(MemberRequest::Remove { name: "node-1".to_string() });
    let mut ids = Vec::new();
    for (to, message) in outgoing.messages {
        if let Some((id, request)) = forward_in(&message) {
            assert_eq!((to, request), (node_of(leader), remove.clone()));
            ids.push(id);
        }
    }
    ids
}

/// The ticks after which it asks, and the id of its question.
fn asks_after(node: &mut Node, leader: u64, term: u64) -> (u32, u64) {
    for ticks in 1..1000 {
        if let [id] = asked(node, leader, term)[..] {
            return (ticks, id);
        }
    }
    panic!("it does not ask");
}

#[test]
fn a_follower_asks_to_be_removed_until_its_leader_says_that_it_was() {
    let mut node = follower();
    (0..2 * HEARTBEAT_TICKS).for_each(|_| assert_eq!(asked(&mut node, 2, 1), [0_u64; 0]));
    node.leave_for_good();
    assert!(!node.has_left());
    assert_eq!(node.why_not_removed(), "no leader has answered");
    let (ticks, _) = asks_after(&mut node, 2, 1);
    assert_eq!(ticks, HEARTBEAT_TICKS);
    let (ticks, id) = asks_after(&mut node, 2, 1);
    assert_eq!(ticks, 2 * ELECTION_TICKS_MAX, "the first question or its answer was lost");

    let message = "another change is under way".to_string();
    let failure = Failure { code: FailureCode::NotPossible, message, leader: None };
    let reply = |id, answer| NodeMessage::ForwardReply { id, answer };
    node.receive(node_of(2), reply(id + 1, Answer::Member { index: 2, leader: 2 })).unwrap();
    assert!(!node.has_left(), "that is another answer");
    node.receive(node_of(2), reply(id, Answer::Failed(failure))).unwrap();
    assert_eq!(node.why_not_removed(), "another change is under way");
    let (ticks, id) = asks_after(&mut node, 2, 1);
    assert_eq!(ticks, HEARTBEAT_TICKS, "at once");

    node.receive(node_of(2), reply(id, Answer::Member { index: 2, leader: 2 })).unwrap();
    assert!(node.has_left());
    (0..3 * ELECTION_TICKS_MAX).for_each(|_| assert_eq!(asked(&mut node, 2, 1), [0_u64; 0]));
}

#[test]
fn a_node_that_leaves_asks_the_next_leader_at_once_if_it_is_connected() {
    let mut node = follower();
    node.leave_for_good();
    asks_after(&mut node, 2, 1);
    hear(&mut node, node_of(3), append(2, (0, 0), 0, Vec::new()));
    (0..2 * HEARTBEAT_TICKS).for_each(|_| assert_eq!(asked(&mut node, 3, 2), [0_u64; 0]));
    node.peer_connected(peer(3));
    assert_eq!(asks_after(&mut node, 3, 2).0, HEARTBEAT_TICKS);
}

#[test]
fn a_node_that_leaves_for_good_sends_away_the_clients_that_follow_redirects() {
    let mut node = follower();
    node.leave_for_good();
    node.request(7, put(b"a"), Routing::Redirect);
    assert_eq!(failures(&turn(&mut node)), [(7, FailureCode::ShuttingDown)]);
}
