//! The rules of `stretch.rs` that random runs rarely meet. Node 0 leads.

use super::notice_tests::Cluster;
use super::*;

const ALL: [usize; 3] = [0, 1, 2];

fn command(text: &str) -> Payload {
    Payload::Command(text.as_bytes().to_vec().into())
}

fn rules() -> StretchRules {
    let needs_disk = |payload: &Payload| *payload != command("data");
    StretchRules { marker: command("marker"), needs_disk, after_loss: command("loss") }
}

fn in_stretch() -> Cluster {
    let mut it = Cluster::new(3);
    it.nodes.iter_mut().for_each(|node| node.set_stretch_rules(rules()));
    it.nodes[0].open_stretch();
    it.settle(&ALL);
    assert!(it.nodes.iter().all(Raft::is_in_stretch));
    it
}

fn write(it: &mut Cluster) -> Index {
    it.nodes[0].propose(command("data")).unwrap().index
}

/// A power cut takes the entries after `kept` from this node.
fn cut_power(it: &mut Cluster, node: usize, kept: Index) {
    let before = &it.nodes[node];
    let entries = before.log().iter_from(1).take(kept as usize).cloned().collect();
    let restored = Restored { hard_state: before.hard_state(), entries, ..Restored::default() };
    it.nodes[node] = Raft::restore(before.config().clone(), restored);
    it.nodes[node].set_stretch_rules(rules());
    it.nodes[node].become_unsure();
}

#[test]
fn unsynced_entries_commit_with_all_voters_or_with_a_barrier() {
    let mut it = in_stretch();
    let first = write(&mut it);
    it.settle(&[0, 1]);
    assert_eq!(it.nodes[0].commit_index(), first - 1);
    it.settle(&ALL);
    assert_eq!(it.nodes[0].commit_index(), first);

    let second = write(&mut it);
    it.nodes[0].want_barrier();
    write(&mut it);
    it.settle(&[0, 1]);
    assert_eq!(it.nodes[0].commit_index(), second + 1);
}

#[test]
fn nothing_commits_from_memory_while_members_change() {
    let mut it = in_stretch();
    let index = write(&mut it);
    it.send(0, 1);
    it.nodes[0].propose_change(&MembershipChange::Remove { id: 2 }).unwrap();
    it.flush(0, true);
    it.send(1, 0);
    assert_eq!(it.nodes[0].commit_index(), index - 1, "node 2 is sure, and lacks the entry");
    it.settle(&[0, 1]);
    assert_eq!(it.nodes[0].commit_index(), index + 1);
}

#[test]
fn a_restarted_node_is_sure_only_once_it_has_synced_a_new_barrier() {
    let mut it = in_stretch();
    let index = write(&mut it);
    it.settle(&ALL);
    cut_power(&mut it, 1, index - 1);
    write(&mut it);
    it.settle(&ALL);
    it.nodes[0].tick();
    it.settle(&ALL);
    assert_eq!(it.nodes[1].log().last().index, index + 1);
    assert!(!it.nodes[1].is_sure() && it.nodes[0].take_forgetful().is_empty());

    it.nodes[0].want_barrier();
    it.send(0, 1);
    assert!(!it.nodes[1].is_sure());
    it.flush(1, true);
    assert!(it.nodes[1].is_sure());
}

#[test]
fn only_a_leader_without_a_sure_voter_tells_of_a_loss() {
    for (is_one_sure, first) in [(true, Payload::Noop), (false, command("loss"))] {
        let mut it = in_stretch();
        let index = write(&mut it);
        it.settle(&ALL);
        cut_power(&mut it, 0, index - 1);
        cut_power(&mut it, 1, index);
        if !is_one_sure {
            cut_power(&mut it, 2, index - 1);
        }
        it.nodes[1].campaign(true);
        it.settle(&[1, 2]);
        assert_eq!(it.nodes[1].is_leader(), is_one_sure);
        it.settle(&ALL);
        assert_eq!(it.nodes[1].log().get(index + 1).unwrap().payload, first);
        assert!(it.nodes.iter().all(Raft::is_sure));
    }
}

/// All voters lose power. Node 0 keeps the last write, and node 1 loses it. Returns its index.
fn crashed() -> (Cluster, Index) {
    let mut it = in_stretch();
    let index = write(&mut it);
    it.settle(&ALL);
    for (node, kept) in [(0, index), (1, index - 1), (2, index)] {
        cut_power(&mut it, node, kept);
    }
    (it, index)
}

#[test]
fn the_best_log_wins_without_a_timeout_once_a_worse_one_campaigns() {
    let mut it = in_stretch();
    let index = [write(&mut it), write(&mut it)][1];
    it.settle(&ALL);
    for (node, kept) in [(0, index - 1), (1, index - 2), (2, index)] {
        cut_power(&mut it, node, kept);
    }
    it.nodes[2].avoid_leadership(true);
    it.nodes[0].campaign(false);
    it.settle(&ALL);
    it.settle(&ALL);
    assert_eq!(Vec::from_iter(it.nodes.iter().map(Raft::leader)), [Some(2); 3]);
    assert_eq!(it.nodes[2].commit_index(), index + 1);
}

/// The node is left with a snapshot at most.
fn damage(it: &mut Cluster, node: usize, snapshot: Option<Position>) {
    let before = &it.nodes[node];
    let restored = Restored {
        hard_state: before.hard_state(),
        lost_in_term: before.term(),
        base: snapshot.unwrap_or_default(),
        snapshot,
        ..Restored::default()
    };
    it.nodes[node] = Raft::restore(before.config().clone(), restored);
    it.nodes[node].set_stretch_rules(rules());
}

/// A damaged node has begun a term of its own, so the first campaign may only find that out.
fn wins(it: &mut Cluster, node: usize, among: &[usize]) -> bool {
    (0..2).any(|_| {
        it.nodes[node].campaign(true);
        it.settle(among);
        it.nodes[node].is_leader()
    })
}

#[test]
fn a_voter_without_data_is_not_awaited_and_is_no_part_of_a_majority() {
    let damaged = || {
        let (mut it, index) = crashed();
        damage(&mut it, 2, None);
        (it, index)
    };
    assert!(!wins(&mut damaged().0, 0, &[0, 1]), "node 2 may have more");
    assert!(!wins(&mut damaged().0, 0, &[0, 2]), "only one whole voter");
    let (mut it, index) = damaged();
    wins(&mut it, 1, &ALL);
    it.settle(&ALL);
    let kept = it.nodes[1].log().get(index).map(|entry| &entry.payload);
    assert_eq!(kept, Some(&command("data")), "node 0 has more, so it leads first");
    let (mut it, index) = damaged();
    assert!(wins(&mut it, 0, &ALL));
    assert_eq!(it.nodes[0].log().get(index + 1).unwrap().payload, command("loss"));
    assert_eq!(it.nodes[2].log().get(index).unwrap().payload, command("data"));
}

#[test]
fn a_damaged_voter_is_awaited_if_only_its_snapshot_has_a_committed_entry() {
    let (mut it, index) = crashed();
    let last = it.nodes[2].log().last();
    cut_power(&mut it, 0, index - 1);
    damage(&mut it, 2, Some(last));
    assert!(!wins(&mut it, 0, &ALL));
    assert!(it.nodes[0].is_damaged_and_ahead(2) && it.nodes[0].is_known_as_damaged(2));
}

#[test]
fn all_survivors_name_the_same_one() {
    for (leaves, best) in [(0, 2), (1, 0), (2, 0)] {
        let (mut it, _) = crashed();
        let survivors: Vec<usize> = ALL.into_iter().filter(|node| *node != leaves).collect();
        let named_by = |it: &Cluster, node: usize| {
            let others = survivors.iter().filter(|other| **other != node);
            it.nodes[node].best_survivor(others.map(|other| *other as NodeId))
        };
        assert_eq!(named_by(&it, survivors[0]), None, "the other one has not reported");
        assert!(!wins(&mut it, survivors[1], &survivors));
        assert!(survivors.iter().all(|node| named_by(&it, *node) == Some(best)));
    }
}

#[test]
fn a_sure_vote_leaves_only_after_its_sync() {
    let mut it = in_stretch();
    it.nodes[1].campaign(true);
    it.nodes[2].take_ready(Waits::default());
    it.send(1, 2);
    let voter = &mut it.nodes[2];
    voter.persisted();
    assert!(voter.take_notices().is_empty(), "that turn began before the vote");
    voter.take_ready(Waits::default());
    assert!(voter.take_notices().is_empty());
    voter.persisted();
    assert!(voter.take_notices().contains(&(1, voter.term(), Notice::SureVote)));
}
