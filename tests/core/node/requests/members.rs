//! How a leader admits nodes, and changes members when an operator asks for it.

use super::*;
use crate::support::common::core::{ELECTION_TICKS_MAX, HEARTBEAT_TICKS};
use raftkv_node::Applicant;

/// Ticks of the longest election timeout, and between two heartbeats.
const ELECTION: u64 = ELECTION_TICKS_MAX as u64;
const HEARTBEAT: u64 = HEARTBEAT_TICKS as u64;

/// A node with an empty disk.
fn newcomer(id: NodeId) -> Peer {
    let name = format!("node-{}", number(id));
    let address = format!("{name}:6000");
    Peer { id, name, address, standing: Standing::Empty, version: NEWEST_LEVEL, ..peer(0) }
}

fn has_member(node: &Node, id: NodeId) -> bool {
    node.raft().membership().contains(id)
}

fn says(node: &mut Node, from: NodeId, stays_learner: bool) {
    let status = NodeMessage::NodeStatus { disk: DiskSpace::Ok, http_port: 0, stays_learner };
    node.receive(from, status).expect("a status is never wrong");
}

fn applies(node: &mut Node, id: NodeId, name: &str) {
    let (name, address) = (name.to_string(), String::new());
    node.receive(node_of(2), NodeMessage::Applies(Applicant { id, name, address }))
        .expect("anybody may apply");
}

/// A port scanner becomes no member.
#[test]
fn a_node_joins_as_a_learner_once_it_was_connected_for_an_election_timeout() {
    let mut node = leader();
    let id = node_of(9);
    node.peer_connected(newcomer(id));
    let waited = ticks_until(&mut node, &[node_of(2)], |node| has_member(node, id));
    assert!((ELECTION..=ELECTION + HEARTBEAT).contains(&waited), "{waited} ticks");
    let member = &node.raft().membership().members[&id];
    assert_eq!((&*member.name, &*member.address), ("node-9", "node-9:6000"));
    assert!(!member.is_voter);
    assert_eq!(node.raft().membership().members.len(), 4, "nobody has gone");
    tick(&mut node, &[node_of(2)]);
    assert_eq!(node.applicants().count(), 0, "it has what it wanted");
}

#[test]
fn a_learner_becomes_a_voter_once_it_has_the_log_and_says_that_it_wants_to() {
    let id = node_of(9);
    let becomes_voter = |stays_learner: Option<bool>, accepts: bool| {
        let mut node = leader();
        node.peer_connected(newcomer(id));
        ticks_until(&mut node, &[node_of(2)], |node| has_member(node, id));
        if let Some(stays_learner) = stays_learner {
            says(&mut node, id, stays_learner);
        }
        let accepting = if accepts { vec![node_of(2), id] } else { vec![node_of(2)] };
        (0..3 * ELECTION).for_each(|_| drop(tick(&mut node, &accepting)));
        node.raft().membership().is_voter(id)
    };
    for (stays_learner, accepts, expected) in [
        (Some(false), true, true),
        (Some(false), false, false),
        (Some(true), true, false),
        (None, true, false),
    ] {
        assert_eq!(becomes_voter(stays_learner, accepts), expected, "{stays_learner:?}, {accepts}");
    }
}

#[test]
fn a_learner_without_a_connection_does_not_become_a_voter() {
    let mut node = leader();
    let id = node_of(9);
    node.peer_connected(newcomer(id));
    ticks_until(&mut node, &[node_of(2)], |node| has_member(node, id));
    ticks_until(&mut node, &[node_of(2), id], |node| node.raft().has_caught_up(id));
    node.peer_unreachable(id);
    (0..3).for_each(|_| drop(tick(&mut node, &[node_of(2)])));
    assert!(!node.raft().membership().is_voter(id));
}

/// The new node votes in its place, so the old one must be gone for good.
#[test]
fn a_member_that_lost_its_disk_is_replaced_once_its_old_self_is_silent_for_long() {
    let (old, new) = (node_of(3), node_id(3, 8));
    let mut node = leader();
    node.peer_connected(peer(3));
    node.peer_connected(newcomer(new));
    (0..5 * ELECTION).for_each(|_| drop(tick(&mut node, &[node_of(2)])));
    assert!(!has_member(&node, new), "the old one is connected");
    (0..ELECTION).for_each(|_| drop(tick(&mut node, &[node_of(2), old])));
    node.peer_unreachable(old);
    let silent = ticks_until(&mut node, &[node_of(2)], |node| has_member(node, new));
    assert!((2 * ELECTION..=2 * ELECTION + HEARTBEAT).contains(&silent), "{silent} ticks");
    let membership = node.raft().membership();
    assert!(membership.was_removed(old) && !membership.is_voter(new));
    assert_eq!(membership.members.len(), 3);
}

/// Two processes may run under the leader's name.
#[test]
fn a_leader_does_not_replace_itself() {
    let mut node = leader();
    node.peer_connected(newcomer(node_id(1, 8)));
    (0..5 * ELECTION).for_each(|_| drop(tick(&mut node, &[node_of(2)])));
    assert!(node.raft().is_leader() && !has_member(&node, node_id(1, 8)));
}

#[test]
fn a_node_that_was_removed_does_not_join_again() {
    let mut node = leader();
    node.peer_connected(Peer {
        standing: Standing::Member { cluster_id: 0 },
        ..newcomer(node_of(3))
    });
    ask(&mut node, 1, Request::Member(MemberRequest::Remove { name: node_of(3).to_string() }));
    (0..5 * ELECTION).for_each(|_| drop(tick(&mut node, &[node_of(2)])));
    assert!(!has_member(&node, node_of(3)));
    assert_eq!(node.applicants().count(), 0);
}

#[test]
fn only_nodes_without_another_cluster_or_lost_data_apply() {
    for (standing, expected) in [
        (Standing::Empty, 1),
        (Standing::Contacted, 1),
        (Standing::Member { cluster_id: 0 }, 1),
        (Standing::Member { cluster_id: 99 }, 0),
        (Standing::Lost, 0),
    ] {
        let mut node = leader();
        node.peer_connected(Peer { standing, ..newcomer(node_of(9)) });
        (0..HEARTBEAT).for_each(|_| drop(tick(&mut node, &[node_of(2)])));
        assert_eq!(node.applicants().count(), expected, "{standing:?}");
    }
}

#[test]
fn a_follower_passes_applications_on_to_its_leader_with_each_heartbeat() {
    let mut node = follower();
    node.peer_connected(newcomer(node_of(9)));
    let mut passed_on = Vec::new();
    for _ in 0..3 * HEARTBEAT {
        for (to, message) in tick(&mut node, &[]).messages {
            if let NodeMessage::Applies(applicant) = message {
                passed_on.push((to, applicant.name));
            }
        }
    }
    assert_eq!(passed_on, vec![(node_of(2), "node-9".to_string()); 3]);
    assert_eq!(node.applicants().count(), 0, "only a leader has them");
}

/// Operators name members, so no two may have one name.
#[test]
fn a_leader_knows_32_applicants_and_none_with_the_name_of_another_member() {
    let mut node = leader();
    let count = |node: &Node| node.applicants().count();
    applies(&mut node, node_of(9), &node_of(2).to_string());
    assert_eq!(count(&node), 0, "node 2 has that name");
    applies(&mut node, node_id(2, 8), &node_of(2).to_string());
    assert_eq!(count(&node), 1, "it is node 2, with another disk");
    (10..50).for_each(|at| applies(&mut node, node_of(at), &format!("node-{at}")));
    assert_eq!(count(&node), 32);

    // The last one applies again, and the others are forgotten.
    let last = node.applicants().last().expect("there are some").clone();
    (0..ELECTION - 5).for_each(|_| drop(tick(&mut node, &[node_of(2)])));
    applies(&mut node, last.id, &last.name);
    (0..ELECTION + 5).for_each(|_| drop(tick(&mut node, &[node_of(2)])));
    assert!(node.applicants().eq([&last]), "{:?}", node.applicants().collect::<Vec<_>>());
}

#[test]
fn applicants_are_remembered_for_two_election_timeouts() {
    let mut node = leader();
    ticks_until(&mut node, &[node_of(2)], |node| node.now_ticks() > 3 * ELECTION);
    applies(&mut node, node_of(9), "node-9");
    let ticks = ticks_until(&mut node, &[node_of(2)], |node| node.applicants().count() == 0);
    assert_eq!(ticks, 2 * ELECTION);
}

#[test]
fn a_node_knows_who_waits_at_an_address() {
    let mut node = leader();
    node.peer_connected(newcomer(node_of(9)));
    node.peer_connected(Peer { address: "node-2:6000".to_string(), ..peer(2) });
    let waiting = |address: &str| node.waiting_at(address).map(|peer| peer.id);
    assert_eq!(waiting("node-9:6000"), Some(node_of(9)));
    assert_eq!(waiting("node-8:6000"), None);
    assert_eq!(waiting("node-2:6000"), None, "it is a member");
}

#[test]
fn a_node_knows_the_http_ports_that_others_have() {
    let mut node = follower();
    let mut port_after = |http_port| {
        let status =
            NodeMessage::NodeStatus { disk: DiskSpace::Ok, http_port, stays_learner: false };
        node.receive(node_of(2), status).expect("a status is never wrong");
        node.http_port_of(node_of(2))
    };
    assert_eq!([port_after(8080), port_after(1), port_after(0)], [Some(8080), Some(1), None]);
    assert_eq!(node.http_port_of(node_of(3)), None);
}

#[test]
fn voters_that_came_back_with_an_empty_disk_are_named() {
    for (standing, is_named) in [
        (Standing::Empty, true),
        (Standing::Contacted, true),
        (Standing::Lost, false),
        (Standing::Member { cluster_id: 0 }, false),
    ] {
        let mut node = leader();
        // The same node, with the disk that it had.
        node.peer_connected(Peer { standing, ..peer(2) });
        assert!(node.voters_with_empty_disks().is_empty(), "{standing:?}");
        node.peer_connected(Peer { standing, ..newcomer(node_id(3, 8)) });
        let name = node_of(3).to_string();
        let expected = if is_named { vec![name.as_str()] } else { Vec::new() };
        assert_eq!(node.voters_with_empty_disks(), expected, "{standing:?}");
    }
}

#[test]
fn an_operator_hears_which_change_of_the_members_is_not_possible_and_why() {
    let mut node = leader();
    (2..=3).for_each(|number| node.peer_connected(Peer { version: NEWEST_LEVEL, ..peer(number) }));
    tick(&mut node, &[node_of(2)]);
    let member = node_of(3).to_string();
    let named = |name: &str| name.to_string();
    for (request, name, why) in [
        (MemberRequest::Add { name: member.clone() }, &*member, "is a member already"),
        (MemberRequest::Add { name: named("new") }, "new", "does not wait to join"),
        (MemberRequest::Promote { name: named("new") }, "new", "is not a member"),
        (MemberRequest::Promote { name: member.clone() }, &member, "is a voter already"),
        (MemberRequest::Remove { name: named("new") }, "new", "is not a member"),
        (MemberRequest::Transfer { to: Some(named("new")) }, "new", "is not a member"),
        (MemberRequest::Level { level: FLOOR_LEVEL - 1 }, "this release", "levels 13 and 14"),
    ] {
        let failure = refusal(&mut node, Request::Member(request.clone())).expect("a refusal");
        assert_eq!(failure.code, FailureCode::NotPossible, "{request:?}");
        let message = &failure.message;
        assert!(message.starts_with(name) && message.contains(why), "{request:?}: {message}");
        assert!(message.ends_with("nothing was done"), "{message}");
    }
    assert_eq!(node.raft().log().last().index, 1);
    // A second change has to wait for the first.
    let remove = Request::Member(MemberRequest::Remove { name: member });
    assert_eq!(refusal(&mut node, remove), None);
    let level = Request::Member(MemberRequest::Level { level: NEWEST_LEVEL });
    let failure = refusal(&mut node, level).expect("a refusal");
    assert!(failure.message.starts_with("the level: another change"), "{}", failure.message);
}

#[test]
fn an_operator_adds_a_node_that_waits_and_hears_when_it_is_a_member() {
    let mut node = leader();
    node.peer_connected(newcomer(node_of(8)));
    node.peer_connected(newcomer(node_of(9)));
    (0..HEARTBEAT).for_each(|_| drop(tick(&mut node, &[node_of(2)])));
    let request = Request::Member(MemberRequest::Add { name: "node-9".to_string() });
    ask(&mut node, 7, request);
    tick(&mut node, &[node_of(2)]);
    let answers = turn(&mut node).answers;
    assert_eq!(answers, [(7, Answer::Member { index: 2, leader: 1 })]);
    assert!(has_member(&node, node_of(9)) && !has_member(&node, node_of(8)));
}

#[test]
fn a_follower_changes_no_members() {
    let mut node = follower();
    let request = Request::Member(MemberRequest::Remove { name: node_of(3).to_string() });
    let failure = refusal(&mut node, request).expect("a refusal");
    assert_eq!(failure.code, FailureCode::NotLeader);
}
