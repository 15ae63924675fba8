//! Writes in this leader's log that have no answer yet, and their estimated cost when they are applied.

use super::fences::Retry;
use crate::node::Origin;
use crate::node::in_order::InOrder;
use crate::raft::{Index, Term};

/// The most work ([`crate::kv::Needs`]) of all pending writes, about a second. At the limit, writes are
/// refused as not done. Otherwise the last of them would be answered too late, and the log in memory
/// would grow.
pub const PENDING_WORK_MAX: u64 = 1_000_000_000;

#[derive(Debug)]
pub(in crate::node) struct PendingWrite {
    pub term: Term,
    pub origin: Origin,
    /// Its estimated cost.
    pub work: u64,
    /// The most bytes that it can add to the store.
    pub growth_bytes: usize,
    /// The part of that which is only a bound, such as the sources of an intersection.
    pub doubtful_bytes: usize,
    /// How many of its steps make a value out of whole keys.
    pub builders: usize,
    pub retry: Option<Retry>,
}

/// By index.
#[derive(Debug, Default)]
pub(in crate::node) struct PendingWrites {
    writes: InOrder<Index, PendingWrite>,
    /// Sums over all of them.
    work: u64,
    growth_bytes: usize,
    doubtful_bytes: usize,
    builders: usize,
    /// The growth of the writes that have a builder.
    built_bytes: usize,
    /// The growth of those that were applied since no builder was pending. A later one may copy it.
    applied_bytes: usize,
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

    /// What they will add to the store, without [`PendingWrites::doubtful_bytes`].
    pub fn growth_bytes(&self) -> usize {
        self.growth_bytes - self.doubtful_bytes
    }

    /// The growth of a builder follows from its sources as they were at its check. When it is applied,
    /// they may also hold all that the other writes add.
    pub fn doubtful_bytes(&self) -> usize {
        let added_bytes = self.growth_bytes + self.applied_bytes;
        let of_others = self.builders.saturating_mul(added_bytes) - self.built_bytes;
        self.doubtful_bytes.saturating_add(of_others)
    }

    pub fn insert(&mut self, index: Index, write: PendingWrite) {
        self.builders += write.builders;
        self.built_bytes += write.builders.min(1) * write.growth_bytes;
        self.work += write.work;
        self.growth_bytes += write.growth_bytes;
        self.doubtful_bytes += write.doubtful_bytes;
        self.writes.insert(index, write);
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
        self.builders -= write.builders;
        self.applied_bytes = self.builders.min(1) * (self.applied_bytes + write.growth_bytes);
        self.built_bytes -= write.builders.min(1) * write.growth_bytes;
        self.work -= write.work;
        self.growth_bytes -= write.growth_bytes;
        self.doubtful_bytes -= write.doubtful_bytes;
    }

    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        self.writes.values().map(|write| write.origin)
    }
}
