//! Nodes that are no members.

use super::*;
use raftkv_raft::Membership;

/// Promise: Few non-members may connect, and they leave nothing behind.
#[test]
fn nothing_is_done_for_a_node_that_is_no_member() {
    let mut node = leader();
    let request = put(b"a");
    node.receive(node_of(9), NodeMessage::Forward(of_fields(5, 0, request))).unwrap();
    let outgoing = turn(&mut node);
    let is_refused = |message: &(NodeId, NodeMessage)| {
        matches!(message, (to, NodeMessage::ForwardReply { id: 5, answer: Answer::Failed(failure) })
            if *to == node_of(9) && failure.code == FailureCode::ShuttingDown)
    };
    assert!(outgoing.messages.iter().any(is_refused), "{outgoing:?}");
    assert_eq!((node.raft().log().last().index, node.forwarded_bytes_of_all()), (1, 0));
}

/// A stranger asks for votes, as a leader's successor may. Members may do so, and nodes of the same
/// cluster that this one does not know yet.
/// Promise: Nodes from outside the cluster take no part in consensus.
/// Promise: No second cluster bootstraps beside existing data.
#[test]
fn a_node_that_is_no_member_takes_no_part_in_consensus() {
    let ask_for_votes = |term| {
        let by_leader = true;
        let message = Message::RequestVote { term, last_log_index: 9, last_log_term: 9, by_leader };
        NodeMessage::Raft(message)
    };
    let mut node = follower();
    let own_cluster = node.raft().membership().cluster_id;
    for (standing, distrust) in [
        (Standing::Empty, Distrust::Stranger),
        (Standing::Lost, Distrust::Stranger),
        (Standing::Member { cluster_id: 99 }, Distrust::OtherCluster),
    ] {
        node.peer_connected(Peer { standing, ..peer(9) });
        let heard = node.receive(node_of(9), ask_for_votes(5));
        assert_eq!(heard, Err(distrust), "{standing:?}");
        assert_eq!((node.raft().term(), node.raft().leader()), (1, Some(node_of(2))));
    }
    let standing = Standing::Member { cluster_id: own_cluster };
    node.peer_connected(Peer { standing, ..peer(9) });
    node.receive(node_of(9), ask_for_votes(5)).expect("it may know more than this node");
    assert_eq!(node.raft().term(), 5);
    node.receive(node_of(3), ask_for_votes(6)).expect("a member, connected or not");
    assert_eq!(node.raft().term(), 6);
}

/// Its last answers arrive after the entry that removes it. Version 0.1.0 does not say that it has
/// joined.
#[test]
fn a_node_that_was_just_removed_is_no_stranger() {
    let mut node = leader();
    node.peer_connected(Peer { standing: Standing::Empty, ..peer(3) });
    ask(&mut node, 1, Request::Member(MemberRequest::Remove { name: node_of(3).to_string() }));
    turn(&mut node);
    hear(&mut node, node_of(2), accepted(1, 2));
    turn(&mut node);
    hear(&mut node, node_of(2), accepted(1, 2));
    assert!(!node.raft().knows_member(node_of(3)));
    hear(&mut node, node_of(3), accepted(1, 2));
}

/// It would stop there, and again after each restart.
#[test]
fn an_entry_that_a_node_could_not_apply_does_not_get_into_its_log() {
    let members = |voters: &[u64], cluster_id, level| {
        let of_voters = Membership::of_voters(voters.iter().map(|number| node_of(*number)));
        Payload::Members(Membership { cluster_id, level, ..of_voters }.into())
    };
    let refused = Err(Distrust::Members { index: 2 });
    for (payload, expected) in [
        (Payload::Noop, Ok(())),
        (Payload::Command(Command::OpenSession.to_bytes().into()), Ok(())),
        (members(&[1, 2], 0, NEWEST_LEVEL), Ok(())),
        (members(&[1, 2], 0, NEWEST_LEVEL + 1), refused),
        (members(&[1, 2], 9, 0), refused),
        (members(&[], 0, 0), refused),
    ] {
        let mut node = follower();
        let entries = [Payload::Noop, payload.clone()];
        let entries = (1..).zip(entries).map(|(index, payload)| Entry { term: 1, index, payload });
        let message = NodeMessage::Raft(append(1, (0, 0), 0, entries.collect()));
        assert_eq!(node.receive(node_of(2), message), expected, "{payload:?}");
        let last = if expected.is_ok() { 2 } else { 0 };
        assert_eq!(node.raft().log().last().index, last, "{payload:?}");
    }
    let mut node = follower();
    let entry = Entry { term: 1, index: 1, payload: Payload::Command([255; 9][..].into()) };
    let message = NodeMessage::Raft(append(1, (0, 0), 0, vec![entry]));
    let heard = node.receive(node_of(2), message);
    assert!(matches!(heard, Err(Distrust::Unreadable { index: 1, .. })), "{heard:?}");
}
