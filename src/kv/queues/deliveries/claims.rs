//! From level 13 on, the reply to a pop is written only once the log says that its node has *claimed*
//! the delivery. Nobody but that node returns a claimed one, so no acknowledged pop is undone.
//!
//! A node that proposes a pop for its own client has claimed it with the same entry. The leader also
//! pops for followers, which may have failed. It *revokes* what a silent one has not claimed, and the
//! order of the two entries decides.

use super::{Deliveries, Delivery};
use crate::redis::Invocation;
use crate::rules::CLAIMED_DELIVERIES;
use crate::{EntryMoment, Store};
use raftkv_raft::Index;
use std::collections::BTreeSet;

/// The numbers are part of the formats of digests and snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Claim {
    /// Below level 13, the reply leaves without one.
    NotNeeded = 0,
    Awaited = 1,
    Made = 2,
}

impl Claim {
    pub(super) fn of(pop: &Invocation<'_>) -> Claim {
        match pop.awaits_claim {
            true => Claim::Awaited,
            false if pop.level >= CLAIMED_DELIVERIES => Claim::Made,
            false => Claim::NotNeeded,
        }
    }
}

impl Deliveries {
    pub fn awaits_claim(&self, index: Index) -> bool {
        self.parts_of(index).any(|id| self.all[&id].claim == Claim::Awaited)
    }

    pub fn is_claimed(&self, index: Index) -> bool {
        self.parts_of(index).any(|id| self.all[&id].claim == Claim::Made)
    }

    /// Returns the pops whose replies may be sent. A claim may be repeated.
    ///
    /// A pop also lacks a delivery if its key was deleted since, or a protected queue has its hold.
    /// Its reply is due all the same, unless it is so old that it may have been revoked.
    pub(in crate::queues) fn claim(&mut self, pops: &[Index]) -> BTreeSet<Index> {
        let mut granted = BTreeSet::new();
        for &index in pops {
            for id in self.parts_of(index).collect::<Vec<_>>() {
                let delivery = self.remove(id).expect("it was just listed");
                self.insert(id, Box::new(Delivery { claim: Claim::Made, ..*delivery }));
            }
            if self.is_open(index) || index > self.newest_revoked {
                granted.insert(index);
            }
        }
        granted
    }

    /// Ends those of these pops that await their claim. Returns those whose elements have come back.
    pub(in crate::queues) fn revoke(
        &mut self,
        pops: &[Index],
        store: &mut Store,
        at: EntryMoment,
    ) -> BTreeSet<Index> {
        let mut unclaimed = pops.to_vec();
        unclaimed.retain(|index| self.awaits_claim(*index));
        self.newest_revoked = unclaimed.iter().copied().fold(self.newest_revoked, Index::max);
        self.settle(&[], &unclaimed, store, at)
    }

    /// Nodes below level 13 cannot read claims.
    pub(crate) fn forget_claims(&mut self) {
        self.newest_revoked = 0;
        for id in self.all.keys().copied().collect::<Vec<_>>() {
            let delivery = self.remove(id).expect("it was just listed");
            self.insert(id, Box::new(Delivery { claim: Claim::NotNeeded, ..*delivery }));
        }
    }
}
