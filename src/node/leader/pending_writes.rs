//! Writes in this leader's log that have no answer yet, and their estimated cost when they are applied.

use super::fences::Retry;
use crate::node::Origin;
use crate::node::in_order::InOrder;
use crate::raft::{Index, Term};

/// The most work ([`crate::kv::Needs`]) of all pending writes, about a second. At the limit, writes are
/// refused as not done. Otherwise the last of them would be answered too late, and the log in memory
/// would grow.
pub const PENDING_WORK_MAX: u64 = 1_000_000_000;

/// A result can take twice the size of its sources, as a sorted set that is made of a set does. The
/// pending results must also leave half of the memory, which is the allowance of the next one.
const RESULT_FACTOR: usize = 4;

/// What writes may add to the store, as it was at their check.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::node) struct Growth {
    pub bytes: usize,
    /// The part of that which is only a bound, such as the sources of an intersection.
    pub doubtful_bytes: usize,
    /// What they give another name. That adds nothing, but a builder may find it among its sources.
    pub moved_bytes: usize,
    /// How many of their steps make a value out of whole keys.
    pub builders: usize,
}

impl Growth {
    #[inline]
    fn combine(&mut self, other: Growth, operation: impl Fn(usize, usize) -> usize) {
        self.bytes = operation(self.bytes, other.bytes);
        self.doubtful_bytes = operation(self.doubtful_bytes, other.doubtful_bytes);
        self.moved_bytes = operation(self.moved_bytes, other.moved_bytes);
        self.builders = operation(self.builders, other.builders);
    }

    /// What a builder may read because of these writes.
    fn source_bytes(&self) -> usize {
        self.bytes + self.moved_bytes
    }
}

#[derive(Debug)]
pub(in crate::node) struct PendingWrite {
    pub term: Term,
    pub origin: Origin,
    /// Its estimated cost.
    pub work: u64,
    pub growth: Growth,
    pub retry: Option<Retry>,
}

/// By index.
#[derive(Debug, Default)]
pub(in crate::node) struct PendingWrites {
    writes: InOrder<Index, PendingWrite>,
    /// Sums over all of them.
    work: u64,
    growth: Growth,
    /// [`Growth::source_bytes`] of those that were applied since no builder was pending.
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
        self.growth.bytes - self.growth.doubtful_bytes
    }

    /// What they may add besides: each builder may copy all that they touch. `for_builder`: one more of
    /// those is to follow them.
    #[inline]
    pub fn doubtful_bytes(&self, for_builder: bool) -> usize {
        let copies = self.growth.builders * if for_builder { RESULT_FACTOR } else { 1 };
        let copied_bytes = (self.growth.source_bytes() + self.applied_bytes).saturating_mul(copies);
        copied_bytes.max(self.growth.doubtful_bytes)
    }

    pub fn insert(&mut self, index: Index, write: PendingWrite) {
        self.work += write.work;
        self.growth.combine(write.growth, |sum, part| sum + part);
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
        self.work -= write.work;
        self.growth.combine(write.growth, |sum, part| sum - part);
        self.applied_bytes = match self.growth.builders {
            0 => 0,
            _ => self.applied_bytes + write.growth.source_bytes(),
        };
    }

    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        self.writes.values().map(|write| write.origin)
    }
}
