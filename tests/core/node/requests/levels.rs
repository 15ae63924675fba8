//! The feature level: what the members have agreed on, and which nodes can join.

use super::*;
use crate::support::common::core::ELECTION_TICKS_MAX;

/// A leader whose followers speak these versions.
fn leader_of(versions: [u16; 2]) -> Node {
    let mut node = leader();
    for (number, version) in (2..).zip(versions) {
        node.peer_connected(Peer { version, ..peer(number) });
    }
    tick(&mut node, &[node_of(2)]);
    node
}

#[test]
fn members_with_an_older_version_are_named_with_the_level_that_they_allow() {
    const NEWEST: u16 = NEWEST_LEVEL;
    let (two, three) = ("node-2", "node-3");
    for (versions, highest, names) in [
        ([NEWEST, NEWEST], NEWEST, vec![]),
        ([NEWEST, 7], 7, vec![three]),
        ([NEWEST, 5], 4, vec![three]),
        ([NEWEST, 3], 3, vec![three]),
        ([3, FIRST_LEVEL], FIRST_LEVEL, vec![two, three]),
    ] {
        let mut node = leader_of(versions);
        node.peer_connected(Peer { version: FIRST_LEVEL, ..peer(9) });
        assert_eq!(node.level_held_back(), (highest, names), "{versions:?}");
    }
}

/// Membership 0 is that of version 0.1.0, which has no such number.
#[test]
fn an_operator_sets_the_level_and_the_first_one_is_written_as_none() {
    let mut node = leader_of([NEWEST_LEVEL; 2]);
    for (level, written) in [(8, 8), (7, 7), (6, 6), (4, 4), (3, 3), (2, 0)] {
        ask(&mut node, 7, Request::Member(MemberRequest::Level { level }));
        let last = node.raft().log().last().index;
        tick(&mut node, &[node_of(2)]);
        let answers = turn(&mut node).answers;
        assert_eq!(answers, [(7, Answer::Member { index: last, leader: 1 })]);
        assert_eq!(node.raft().membership().level, written);
    }
}

/// It would stop at the first entry that it cannot apply.
#[test]
fn an_older_node_joins_only_if_it_can_apply_all_that_the_log_has() {
    let joins = |node: &mut Node, version, accepting: &[NodeId]| {
        node.peer_connected(Peer { version, standing: Standing::Empty, ..peer(9) });
        (0..2 * ELECTION_TICKS_MAX).for_each(|_| drop(tick(node, accepting)));
        node.raft().membership().contains(node_of(9))
    };
    let two = [node_of(2)];
    assert!(joins(&mut leader_of([NEWEST_LEVEL; 2]), FIRST_LEVEL, &two), "nothing is newer");

    // A change of users is newer, whether it is applied or not.
    let change = UsersChange::Set { name: "default", rules: b"off" };
    let change = || Request::Write { command: Command::Users(change).to_bytes().into() };
    for (version, expected) in [(FIRST_LEVEL, false), (3, false), (5, true), (NEWEST_LEVEL, true)] {
        let mut node = leader_of([NEWEST_LEVEL; 2]);
        ask(&mut node, 1, change());
        assert_eq!(joins(&mut node, version, &two), expected, "version {version}");
    }
}

/// Only heartbeats are confirmed, so the entry stays uncommitted.
#[test]
fn an_older_node_waits_for_a_newer_entry_that_is_under_way_and_for_no_other() {
    let change = UsersChange::Set { name: "default", rules: b"off" };
    let change = Request::Write { command: Command::Users(change).to_bytes().into() };
    for (request, expected) in [(change, false), (put(b"v"), true)] {
        let mut node = leader_of([NEWEST_LEVEL; 2]);
        node.peer_connected(Peer { version: FIRST_LEVEL, standing: Standing::Empty, ..peer(9) });
        ask(&mut node, 1, request);
        for _ in 0..2 * ELECTION_TICKS_MAX {
            node.tick();
            let round =
                turn(&mut node).messages.into_iter().find_map(|(_, message)| match message {
                    NodeMessage::Raft(Message::AppendEntries { round, .. }) => Some(round),
                    _ => None,
                });
            if let Some(round) = round {
                hear(&mut node, node_of(2), accepted_in_round(1, 1, round));
            }
        }
        assert_eq!(node.machine().applied(), 1);
        assert_eq!(node.raft().membership().contains(node_of(9)), expected);
    }
}

/// A leader that takes leases and transactions of etcd's clients.
pub fn leader_at_newest_level() -> Node {
    let mut node = leader_of([NEWEST_LEVEL; 2]);
    ask(&mut node, 7, Request::Member(MemberRequest::Level { level: NEWEST_LEVEL }));
    assert_eq!(commit(&mut node).len(), 1);
    node
}

/// Its state may lack entries that have raised the level, so it cannot tell whether the member matters.
#[test]
fn a_new_leader_that_misses_a_member_does_not_refuse_newer_entries_for_good() {
    let change = UsersChange::Set { name: "default", rules: b"off" };
    let change = || Request::Write { command: Command::Users(change).to_bytes().into() };
    let code = |node: &mut Node| refusal(node, change()).map(|failure| failure.code);
    let mut node = node();
    win(&mut node, 1);
    node.peer_connected(Peer { version: NEWEST_LEVEL, ..peer(2) });
    assert_eq!(code(&mut node), Some(FailureCode::Overloaded));
    commit(&mut node);
    assert_eq!(code(&mut node), Some(FailureCode::NotPossible));
}

/// The way back from level 6, in a cluster that keeps using what level 4 has.
#[test]
fn entries_of_a_lower_level_do_not_bring_a_higher_one_back() {
    let mut node = leader_at_newest_level();
    ask(&mut node, 7, Request::Member(MemberRequest::Level { level: USERS_LEVEL }));
    commit(&mut node);
    assert_eq!((node.level(), node.wants_snapshot()), (NEWEST_LEVEL, true));
    let position = node.begin_snapshot();
    while !node.snapshot_piece(1 << 10).1 {}
    node.snapshot_saved(position);
    ask(
        &mut node,
        8,
        Request::Write { command: Command::Compact { revision: 1 }.to_bytes().into() },
    );
    assert_eq!(commit(&mut node).len(), 1);
    assert_eq!((node.level(), node.wants_snapshot()), (USERS_LEVEL, false));
}
