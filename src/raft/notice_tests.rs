//! One test for each rule of `follower_commit.rs` and `granted_leases.rs`. Node 0 leads.

use super::*;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

enum Sent {
    Raft(Message),
    Notice(Term, Notice),
}

pub(super) struct Cluster {
    pub nodes: Vec<Raft>,
    /// The sender, the receiver, and what has not arrived yet.
    links: Vec<(usize, usize, Sent)>,
    now: Duration,
}

impl Cluster {
    pub fn new(size: u64) -> Self {
        let node = |id| Raft::restore(RaftConfig::new(id, 0..size, id), Restored::default());
        let mut it = Cluster { nodes: (0..size).map(node).collect(), links: Vec::new(), now: MS };
        it.pass(0);
        for node in &mut it.nodes {
            node.enable_lease_reads(PROMISE_MAX);
            node.share_read_leases(true);
        }
        it.nodes[0].campaign(false);
        it.settle(&Vec::from_iter(0..size as usize));
        assert_eq!(it.nodes[0].commit_index(), 1);
        it
    }

    fn with_holder() -> Self {
        let mut it = Cluster::new(3);
        assert!(it.renew(2));
        it
    }

    fn pass(&mut self, ms: u32) {
        self.now += ms * MS;
        self.nodes.iter_mut().for_each(|node| node.set_clock(self.now));
    }

    pub fn flush(&mut self, from: usize, syncs: bool) {
        let node = &mut self.nodes[from];
        let ready = node.take_ready(Waits { sending: false, own_disk: !syncs });
        node.persisted();
        for (to, message) in ready.early.into_iter().chain(ready.messages) {
            self.links.push((from, to as usize, Sent::Raft(message)));
        }
        for (to, term, notice) in node.take_notices() {
            self.links.push((from, to as usize, Sent::Notice(term, notice)));
        }
    }

    fn deliver(&mut self, from: usize, to: usize) {
        for (.., sent) in self.links.extract_if(.., |it| (it.0, it.1) == (from, to)) {
            match sent {
                Sent::Raft(message) => self.nodes[to].step(from as NodeId, message).unwrap(),
                Sent::Notice(term, notice) => {
                    self.nodes[to].step_notice(from as NodeId, term, notice)
                }
            }
        }
    }

    pub fn send(&mut self, from: usize, to: usize) {
        self.flush(from, true);
        self.deliver(from, to);
    }

    pub fn settle(&mut self, among: &[usize]) {
        for from in among.repeat(5) {
            among.iter().for_each(|to| self.send(from, *to));
        }
    }

    fn propose(&mut self) -> Index {
        self.nodes[0].propose(Payload::Noop).unwrap().index
    }

    /// The leader proposes and announces an entry, and the follower receives both.
    fn announce_to(&mut self, follower: usize, syncs: bool) -> Index {
        let index = self.propose();
        self.flush(0, syncs);
        self.nodes[0].announce(index);
        self.flush(0, syncs);
        self.deliver(0, follower);
        index
    }

    fn commit_after_sync(&mut self, node: usize) -> Index {
        self.flush(node, true);
        self.nodes[node].commit_index()
    }

    fn ask(&mut self, follower: usize) {
        self.nodes[follower].request_lease();
        self.send(follower, 0);
        self.flush(0, true);
    }

    fn renew(&mut self, follower: usize) -> bool {
        self.ask(follower);
        self.deliver(0, follower);
        self.nodes[follower].has_read_lease()
    }
}

#[test]
fn a_follower_commits_what_both_disks_have() {
    let mut it = Cluster::new(3);
    let index = it.announce_to(1, true);
    assert_eq!(it.nodes[1].commit_index(), index - 1, "its own disk lacks the entry");
    assert_eq!((it.commit_after_sync(1), it.nodes[0].commit_index()), (index, index - 1));
    it.announce_to(1, false);
    assert_eq!(it.commit_after_sync(1), index, "the leader's disk lacks the next one");
}

#[test]
fn a_leader_that_steps_down_commits_nothing_by_its_own_announcement() {
    let mut it = Cluster::new(3);
    let index = it.announce_to(1, true);
    it.nodes[0].become_follower(1, None);
    assert_eq!(it.commit_after_sync(0), index - 1);
}

#[test]
fn two_of_four_voters_commit_nothing() {
    let mut it = Cluster::new(4);
    let index = it.announce_to(1, true);
    assert_eq!((it.commit_after_sync(1), it.nodes[0].read_index()), (index - 1, Some(index - 1)));
}

#[test]
fn the_announcement_and_the_entry_must_be_of_the_present_term() {
    let mut it = Cluster::new(3);
    let old = it.propose();
    it.send(0, 1);
    let append = |entries| Message::AppendEntries {
        term: 2,
        prev_log_index: 1,
        prev_log_term: 1,
        leader_commit: 1,
        round: 0,
        entries,
    };
    it.nodes[1].step(0, append(Vec::new())).unwrap();
    it.nodes[1].step_notice(0, 2, Notice::Synced { index: old, holders: Vec::new() });
    assert_eq!(it.commit_after_sync(1), 1);
    let new = Entry { term: 2, index: old, payload: Payload::Noop };
    it.nodes[2].step(0, append(vec![new])).unwrap();
    it.nodes[2].step_notice(0, 1, Notice::Synced { index: old, holders: Vec::new() });
    assert_eq!(it.commit_after_sync(2), 1);
}

#[test]
fn every_read_index_covers_what_was_announced() {
    let mut it = Cluster::new(3);
    let index = it.announce_to(1, true);
    assert_eq!([it.nodes[0].read_index(), it.nodes[0].read_index_for(2)], [Some(index); 2]);
    it.nodes[0].read(7);
    it.settle(&[0, 2]);
    assert_eq!(it.nodes[0].take_reads(), [ConfirmedRead { id: 7, index }]);
}

#[test]
fn the_leader_commits_nothing_without_a_holder_until_its_lease_ends() {
    let mut it = Cluster::with_holder();
    let index = it.propose();
    it.settle(&[0, 1]);
    it.pass(249);
    assert_eq!(it.commit_after_sync(0), index - 1);
    it.pass(1);
    assert_eq!(it.commit_after_sync(0), index);
}

#[test]
fn a_follower_commits_once_the_other_holder_has_the_entry() {
    let mut it = Cluster::with_holder();
    let index = it.announce_to(1, true);
    assert_eq!(it.commit_after_sync(1), index - 1);
    it.deliver(0, 2);
    it.send(2, 1);
    assert_eq!(it.nodes[1].commit_index(), index);
}

#[test]
fn a_lease_counts_from_its_request_less_the_margin() {
    let mut it = Cluster::new(3);
    it.ask(2);
    it.pass(227);
    it.deliver(0, 2);
    assert!(it.nodes[2].has_read_lease());
    it.pass(1);
    assert!(!it.nodes[2].has_read_lease());
}

#[test]
fn a_grant_counts_only_with_all_that_may_be_committed() {
    let mut it = Cluster::new(3);
    it.announce_to(1, true);
    it.links.clear();
    assert!(!it.renew(2));
}

#[test]
fn a_returned_lease_delays_no_write_and_a_late_grant_does_not_revive_it() {
    let mut it = Cluster::with_holder();
    it.pass(50);
    it.ask(2);
    it.nodes[2].return_lease();
    it.send(2, 0);
    it.deliver(0, 2);
    assert!(!it.nodes[2].has_read_lease());
    let index = it.propose();
    it.settle(&[0, 1]);
    assert_eq!(it.nodes[0].commit_index(), index);
}

#[test]
fn a_late_return_does_not_end_a_newer_grant() {
    let mut it = Cluster::with_holder();
    it.nodes[0].step_notice(2, 1, Notice::ReturnLease { at: it.now - MS });
    assert_eq!(Vec::from_iter(it.nodes[0].lease_holders()), [2]);
}

#[test]
fn a_lease_ends_with_its_term() {
    let mut it = Cluster::with_holder();
    it.nodes[2].become_follower(2, None);
    assert!(!it.nodes[2].has_read_lease());
}

#[test]
fn a_deposed_leader_votes_only_after_its_grants() {
    let mut it = Cluster::with_holder();
    it.nodes[0].become_follower(1, None);
    for (passed, wins) in [(249, false), (1, true)] {
        it.pass(passed);
        it.nodes[1].campaign(false);
        it.settle(&[0, 1]);
        assert_eq!(it.nodes[1].is_leader(), wins);
    }
}

#[test]
fn among_five_voters_a_lease_needs_the_promise_of_a_third() {
    let mut it = Cluster::new(5);
    assert!(!it.renew(2));
    it.nodes[0].handle_promise(3, 1, it.now, 110 * MS).unwrap();
    it.pass(50);
    assert!(it.renew(2));
    it.pass(50);
    assert!(!it.nodes[2].has_read_lease());
}

#[test]
fn a_change_of_members_suspends_leases_until_it_is_committed() {
    let mut it = Cluster::with_holder();
    it.nodes[0].propose_change(&MembershipChange::Remove { id: 1 }).unwrap();
    it.send(0, 2);
    assert!(!it.nodes[2].has_read_lease());
    it.settle(&[0, 2]);
    it.pass(50);
    assert!(it.renew(2));
}

#[test]
fn a_transfer_recalls_the_leases_and_waits_for_them() {
    let mut it = Cluster::with_holder();
    it.nodes[0].hand_over(Some(1)).unwrap();
    it.settle(&[0, 1]);
    assert_eq!(it.nodes[1].term(), 1);
    it.settle(&[0, 2]);
    it.pass(50);
    assert!(!it.renew(2));
    it.settle(&[0, 1]);
    assert!(it.nodes[1].is_leader());
}

#[test]
fn a_holder_that_lags_again_and_again_is_barred_for_ever_longer() {
    let mut it = Cluster::with_holder();
    for bar_ms in [1000, 2000, 4000] {
        it.propose();
        it.settle(&[0, 1]);
        for _ in 0..2 {
            it.pass(50);
            it.nodes[0].take_promise_requests();
        }
        it.settle(&[0, 2]);
        assert!(!it.nodes[2].has_read_lease(), "it is recalled");
        it.pass(bar_ms - 50);
        assert!(!it.renew(2));
        it.pass(50);
        assert!(it.renew(2));
    }
}

#[test]
fn leases_return_after_a_failed_transfer() {
    let mut it = Cluster::new(3);
    it.nodes[0].hand_over(Some(1)).unwrap();
    it.flush(0, true);
    it.nodes[0].peer_unreachable(1);
    assert!(!it.renew(2), "TimeoutNow may still arrive");
    it.nodes[0].tick();
    it.settle(&[0, 2]);
    assert!(it.renew(2));
    it.settle(&[0, 1, 2]);
    assert_eq!((it.nodes[1].leader(), it.nodes[1].term()), (Some(0), 2));
}

#[test]
fn a_leader_avoids_a_successor_that_either_end_of_a_link_reports_as_cut_off() {
    for (reporter, unreached) in [(1, 2), (2, 1)] {
        let mut it = Cluster::new(4);
        it.nodes[0].note_priority(1, 2);
        it.nodes[0].note_priority(3, 0);
        it.nodes[0].note_unreached(reporter, &[unreached]);
        assert_eq!(it.nodes[0].hand_over(None), Ok(3));
    }
}

#[test]
fn a_leader_chooses_its_successor_by_priority() {
    for (shunned, successor) in [(1, 2), (2, 1)] {
        let mut it = Cluster::new(3);
        it.nodes[0].note_priority(shunned, 0);
        assert_eq!(it.nodes[0].hand_over(None), Ok(successor));
    }
}
