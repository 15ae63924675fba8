//! The feature level: how it rises, what waits for it, and which nodes can join.

use super::*;
use crate::support::common::core::ELECTION_TICKS_MAX;
use raftkv_raft::Membership;

const NEW: u16 = NEWEST_LEVEL;
const OLD: u16 = FLOOR_LEVEL;

/// Node 1 of a cluster that was founded at this level.
fn member_at(level: u16) -> Node {
    let members =
        Membership { cluster_id: 7, level, ..Membership::of_voters((1..=3).map(node_of)) };
    let restored = Restored {
        hard_state: HardState { term: 1, voted_for: None },
        entries: vec![Entry { term: 1, index: 1, payload: Payload::Members(members.into()) }],
        ..Restored::default()
    };
    let mut config = node().config().clone();
    config.forward_timeout_ticks = 500;
    Node::new(config, restored, Machine::default())
}

fn connect(node: &mut Node, number: u64, version: u16) {
    let standing = Standing::Member { cluster_id: 7 };
    node.peer_connected(Peer { version, standing, ..peer(number) });
}

/// Node 2 accepts all that the leader sends. Returns the answers.
fn settle(node: &mut Node) -> Vec<(Ticket, Answer)> {
    (0..2 * ELECTION_TICKS_MAX).flat_map(|_| tick(node, &[node_of(2)]).answers).collect()
}

/// The leader of such a cluster. Its connected followers speak these versions.
fn leader_at(level: u16, versions: &[u16]) -> Node {
    let mut node = member_at(level);
    (2..).zip(versions).for_each(|(number, version)| connect(&mut node, number, *version));
    win(&mut node, 2);
    node
}

pub fn settled_at(level: u16, versions: &[u16]) -> Node {
    let mut node = leader_at(level, versions);
    settle(&mut node);
    node
}

fn agreed(node: &Node) -> u16 {
    node.machine().membership().level
}

/// Returns the refusal, if any.
fn choose(node: &mut Node, level: u16) -> Option<String> {
    ask(node, 7, Request::Member(MemberRequest::Level { level }));
    match settle(node).pop() {
        Some((7, Answer::Member { .. })) => None,
        Some((7, Answer::Failed(failure))) => Some(failure.message),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_floor_needs_a_majority_and_the_newest_level_all_members() {
    for first in [0, 6, OLD - 1, OLD] {
        for (versions, level) in
            [(&[NEW][..], OLD), (&[OLD], OLD), (&[NEW, OLD], OLD), (&[NEW, NEW], NEW)]
        {
            assert_eq!(agreed(&settled_at(first, versions)), level, "from {first}, {versions:?}");
        }
    }
}

#[test]
fn a_write_waits_for_the_entry_of_the_floor() {
    let mut node = leader_at(6, &[NEW]);
    ask(&mut node, 1, put(b"v"));
    assert_eq!((turn(&mut node).answers, node.raft().log().last().index), (vec![], 2));
    let answers = settle(&mut node);
    assert!(matches!(answers[..], [(1, Answer::Written { index: 4, .. })]), "{answers:?}");
}

#[test]
fn a_follower_below_the_floor_forwards_nothing_and_names_the_step() {
    let mut node = member_at(OLD - 1);
    connect(&mut node, 2, OLD);
    ask(&mut node, 1, put(b"v"));
    let mut answers = Vec::new();
    while answers.is_empty() {
        assert!(node.now_ticks() < 1000, "it never answers");
        hear(&mut node, node_of(2), append(1, (1, 1), 1, Vec::new()));
        let outgoing = tick(&mut node, &[]);
        assert_eq!(forwarded(&outgoing), []);
        answers = outgoing.answers;
    }
    let [(1, Answer::Failed(failure))] = &answers[..] else { panic!("{answers:?}") };
    assert!(
        failure.message.ends_with("`cltraft member level 13`; nothing was done"),
        "{failure:?}"
    );
}

#[test]
fn members_with_an_older_version_are_named_with_the_level_that_they_allow() {
    for (versions, highest, names) in [([NEW, NEW], NEW, vec![]), ([NEW, OLD], OLD, vec!["node-3"])]
    {
        let mut node = leader_at(OLD, &versions);
        connect(&mut node, 9, OLD);
        assert_eq!(node.level_held_back(), (highest, names));
    }
}

#[test]
fn an_operator_holds_the_level_until_the_newest_is_chosen() {
    let mut node = settled_at(OLD, &[NEW, OLD]);
    assert!(choose(&mut node, NEW).is_some_and(|why| why.contains("has an older version")));
    node.peer_unreachable(node_of(3));
    assert!(choose(&mut node, NEW).is_some_and(|why| why.contains("is not connected")));
    for level in [0, OLD - 1, NEW + 1] {
        assert!(choose(&mut node, level).is_some_and(|why| why.contains("levels 13 and 14")));
    }
    assert_eq!(choose(&mut node, OLD), None);
    connect(&mut node, 3, NEW);
    settle(&mut node);
    assert_eq!(agreed(&node), OLD);
    assert_eq!((choose(&mut node, NEW), agreed(&node)), (None, NEW));
    assert!(!node.raft().membership().is_level_held());
}

/// It would stop at the first entry that it cannot apply.
#[test]
fn a_node_of_the_previous_release_joins_once_a_snapshot_has_replaced_the_newer_log() {
    let mut node = settled_at(NEW, &[NEW, NEW]);
    node.peer_connected(Peer { version: OLD, standing: Standing::Empty, ..peer(9) });
    let has_joined = |node: &mut Node| {
        settle(node);
        node.raft().membership().contains(node_of(9))
    };
    assert!(!has_joined(&mut node));
    assert_eq!(choose(&mut node, OLD), None);
    assert_eq!((has_joined(&mut node), node.level(), node.wants_snapshot()), (false, NEW, true));
    let position = node.begin_snapshot();
    while !node.snapshot_piece(1 << 10).1 {}
    node.snapshot_saved(position);
    assert_eq!((has_joined(&mut node), node.level(), node.wants_snapshot()), (true, OLD, false));
    assert!(node.raft().membership().is_level_held(), "a change of the members keeps the hold");
}
