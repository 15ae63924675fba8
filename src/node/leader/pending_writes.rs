//! Writes in this leader's log that have no answer yet, and their estimated cost when they are applied.

use super::fences::Retry;
use super::queue::RequestSource;
use crate::Origin;
use crate::in_order::InOrder;
use crate::memory::indexes::IndexDebt;
use raftkv_raft::{Index, Term};
use std::collections::BTreeMap;

/// The most work ([`raftkv_kv::Needs`]) of all pending writes, about a second. At the limit, further
/// writes wait (`gate.rs`). Otherwise the log in memory would grow, and every write would wait for it.
pub const PENDING_WORK_MAX: u64 = 1_000_000_000;

#[derive(Debug)]
pub(crate) struct PendingWrite {
    pub term: Term,
    pub origin: Origin,
    /// Its estimated cost.
    pub work: u64,
    /// The most bytes that it can add to the store.
    pub growth_bytes: usize,
    pub retry: Option<Retry>,
}

/// By index.
#[derive(Debug, Default)]
pub(crate) struct PendingWrites {
    writes: InOrder<Index, PendingWrite>,
    /// Sums over all of them.
    work: u64,
    growth_bytes: usize,
    /// The newest write of each source that may make space in a full store. Some have their answers.
    removals: BTreeMap<RequestSource, Index>,
    /// It lasts beyond their answers.
    pub index_debt: IndexDebt,
}

impl PendingWrites {
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    pub fn contains(&self, index: Index) -> bool {
        self.writes.get(&index).is_some()
    }

    pub fn work(&self) -> u64 {
        self.work
    }

    /// The most that they add to the store, with its indexes.
    pub fn growth_bytes(&self) -> usize {
        self.growth_bytes + self.index_debt.bytes()
    }

    pub fn data_growth_bytes(&self) -> usize {
        self.growth_bytes
    }

    pub fn insert(&mut self, index: Index, write: PendingWrite) {
        self.work += write.work;
        self.growth_bytes += write.growth_bytes;
        self.writes.insert(index, write);
    }

    pub fn note_removal(&mut self, source: RequestSource, index: Index) {
        if self.removals.len() > 2 * self.writes.len() {
            self.removals.retain(|_, index| self.writes.get(index).is_some());
        }
        self.removals.insert(source, index);
    }

    pub fn has_removal_of(&self, source: RequestSource) -> bool {
        self.removals.get(&source).is_some_and(|index| self.contains(*index))
    }

    pub fn remove(&mut self, index: Index) -> Option<PendingWrite> {
        let write = self.writes.remove(&index)?;
        self.count_out(&write);
        Some(write)
    }

    /// Removes the wanted writes and returns them, in order.
    pub fn extract(
        &mut self,
        is_wanted: impl FnMut(&Index, &PendingWrite) -> bool,
    ) -> Vec<(Index, PendingWrite)> {
        let writes: Vec<_> = self.writes.extract(is_wanted);
        writes.iter().for_each(|(_, write)| self.count_out(write));
        writes
    }

    fn count_out(&mut self, write: &PendingWrite) {
        self.work -= write.work;
        self.growth_bytes -= write.growth_bytes;
    }

    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        self.writes.values().map(|write| write.origin)
    }
}
