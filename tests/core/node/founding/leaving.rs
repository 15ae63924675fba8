//! Nodes leave the cluster for good, and the others go on.

use super::*;
use raftkv_raft::Term;

/// A cluster of so many nodes that this one leads.
fn led_by(leader: u64, count: u64) -> Room {
    let mut room = Room::new();
    (0..3).for_each(|number| room.start(number, 1));
    room.run_until("a cluster of three", Room::is_at_full_strength);
    (3..count).for_each(|number| room.start(number, 1));
    room.run_until("full strength", Room::is_at_full_strength);
    let successor = room.nodes[&leader].raft().id();
    room.nodes.values_mut().filter(|node| node.raft().id() != successor).for_each(|node| {
        node.hand_over(Some(successor)).ok();
    });
    room.run_until("the leader", |room| room.nodes[&leader].raft().is_leader());
    // Its first entry is committed, and it has heard from everybody.
    (0..10).for_each(|_| room.tick());
    room
}

/// The members as node 0 knows them, and the term of the entry that says so.
fn members(room: &Room) -> (Vec<u64>, Option<Term>) {
    let raft = room.nodes[&0].raft();
    let members = raft.membership().members.keys().map(|id| number(*id)).collect();
    (members, raft.log().term_at(raft.membership_index()))
}

impl Room {
    fn leaves(&mut self, number: u64) {
        self.node(number).leave_for_good();
    }

    fn has_left(&self, number: u64) -> bool {
        self.nodes[&number].has_left()
    }

    /// Nothing reaches this node, and nothing comes from it.
    fn cut_off(&mut self, number: u64) {
        self.connected.retain(|(a, b)| *a != number && *b != number);
    }
}

#[test]
fn a_follower_that_leaves_is_removed() {
    let mut room = led_by(0, 3);
    assert!(!room.has_left(2));
    room.leaves(2);
    room.run_until("its removal", |room| room.has_left(2));
    assert_eq!(members(&room).0, [0, 1]);
}

/// StatefulSets remove the nodes with the highest numbers. So leadership ends at one that stays.
#[test]
fn a_leader_that_leaves_hands_over_to_a_lower_number_that_answers() {
    for is_lowest_there in [true, false] {
        let mut room = led_by(4, 5);
        let term = room.nodes[&4].raft().term();
        if !is_lowest_there {
            room.cut_off(0);
            (0..20).for_each(|_| room.tick());
        }
        room.leaves(4);
        room.run_until("its removal", |room| room.has_left(4));
        let raft = room.nodes[&1].raft();
        let removed_in = raft.log().term_at(raft.membership_index());
        assert_eq!(removed_in, Some(term + 1), "its successor has removed it");
    }
}

#[test]
fn a_leader_without_a_lower_number_removes_itself() {
    let mut room = led_by(0, 3);
    let term = room.nodes[&0].raft().term();
    room.leaves(0);
    room.run_until("its removal", |room| room.has_left(0));
    assert_eq!(members(&room), (vec![1, 2], Some(term)));
    room.run_until("another leader", |room| (1..3).any(|at| room.nodes[&at].raft().is_leader()));
}

#[test]
fn several_nodes_can_leave_at_the_same_time() {
    let mut room = led_by(4, 5);
    (2..5).for_each(|number| room.leaves(number));
    room.run_until("their removal", |room| (2..5).all(|number| room.has_left(number)));
    assert_eq!(members(&room).0, [0, 1]);
    assert!((0..2).any(|number| room.nodes[&number].raft().is_leader()));
}

#[test]
fn a_leader_stays_while_the_others_cannot_go_on_without_it() {
    let mut room = led_by(0, 3);
    room.cut_off(2);
    (0..20).for_each(|_| room.tick());
    room.leaves(0);
    room.run();
    assert!(!room.has_left(0));
    let why = room.nodes[&0].why_not_removed();
    assert!(why.contains("too few of the voters"), "{why}");
}

#[test]
fn the_last_voter_stays_and_says_so() {
    let mut room = led_by(0, 3);
    assert!(!room.nodes[&0].is_last_voter());
    for number in [2, 1] {
        room.leaves(number);
        room.run_until("its removal", |room| room.has_left(number));
    }
    room.leaves(0);
    room.run();
    let last = &room.nodes[&0];
    assert!(last.is_last_voter() && !last.has_left() && last.raft().is_leader());
    assert_eq!(last.why_not_removed(), "it is the last voter");
}
