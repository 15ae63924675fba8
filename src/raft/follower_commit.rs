//! A follower commits by itself. The leader and one follower of three voters are a majority, so a write
//! at that follower needs one round trip instead of two. No clock is involved.
//!
//! 1. The leader *announces* how much of its log is on its own disk.
//! 2. Only the voters that are a majority with it get the announcement, and none while members change,
//!    or while entries may be unsynced (`stretch.rs`).
//! 3. Such a follower commits the announced entries that are on its own disk too, if the last of them is
//!    of the present term. This is the leader's rule (section 5.4.2), evaluated one message earlier.
//! 4. The follower also waits for the other holders of read leases, as the leader does.
//! 5. A write may now be acknowledged before the leader knows of its commit. So every read index covers
//!    all that was announced ([`Raft::read_index`]).

use super::{Index, NodeId, Notice, Raft};
use std::collections::BTreeMap;

/// The newest announcement of the present term, which this node has sent or received.
#[derive(Debug, Default)]
pub(super) struct Announced {
    pub index: Index,
    holders: Vec<NodeId>,
    /// What each holder has reported of its disk. This node may be one of them.
    synced: BTreeMap<NodeId, Index>,
}

impl Raft {
    pub fn is_majority_with(&self, other: NodeId) -> bool {
        self.is_majority(|id| id == self.config.id || id == other)
    }

    #[inline]
    pub fn announced_index(&self) -> Index {
        self.announced.index
    }

    /// At the leader: lets followers commit the entries up to this one, as far as its own disk has them.
    pub fn announce(&mut self, upto: Index) {
        let index = upto.min(self.log.durable_index());
        if self.read_index().is_none_or(|covered| index <= covered)
            || !self.membership_is_committed()
            || self.stretches.has_runs()
        {
            return;
        }
        let holders: Vec<NodeId> = self.lease_holders().collect();
        for voter in self.other_voters().collect::<Vec<_>>() {
            if self.is_majority_with(voter) {
                self.announced.index = index;
                self.notify(voter, Notice::Synced { index, holders: holders.clone() });
            }
        }
    }

    pub(super) fn handle_synced(&mut self, index: Index, holders: Vec<NodeId>) {
        if index > self.announced.index {
            self.announced.index = index;
            self.announced.holders = holders;
            self.commit_announced();
        }
    }

    pub(super) fn handle_holder_synced(&mut self, holder: NodeId, index: Index) {
        let synced = self.announced.synced.entry(holder).or_default();
        *synced = index.max(*synced);
        self.commit_announced();
    }

    /// An announcement, this node's disk or a holder's disk has advanced.
    #[inline]
    pub(super) fn commit_announced(&mut self) {
        let on_both_disks = self.announced.index.min(self.log.durable_index());
        if on_both_disks <= self.commit_index || self.is_leader() {
            return;
        }
        self.report_as_holder(on_both_disks);
        let Announced { holders, synced, .. } = &self.announced;
        let of_holders = holders.iter().map(|id| synced.get(id).copied().unwrap_or(0));
        let index = of_holders.fold(on_both_disks, Index::min);
        if self.is_of_present_term(index) {
            self.heard_commit = self.heard_commit.max(index);
            self.commit_to(index);
        }
    }

    fn report_as_holder(&mut self, index: Index) {
        let (own, leader) = (self.config.id, self.leader());
        if self.announced.holders.contains(&own)
            && self.is_of_present_term(index)
            && self.announced.synced.insert(own, index) != Some(index)
        {
            for voter in self.other_voters().filter(|id| Some(*id) != leader).collect::<Vec<_>>() {
                self.notify(voter, Notice::HolderSynced { index });
            }
        }
    }

    /// Such an entry proves that this log equals the leader's up to there (section 5.3).
    pub(super) fn is_of_present_term(&self, index: Index) -> bool {
        self.log.term_at(index) == Some(self.hard_state.term)
    }
}
