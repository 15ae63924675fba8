//! What a leaf adds to the totals of its collection and to the order of its list. With these sums, a
//! trim drops whole leaves without decoding their elements.
//!
//! The sums follow each change at an end of the leaf, which is where queues and streams change. A split,
//! a merge or a change in the middle of a list makes them stale, and a trim then reads that leaf.

use super::order::OrderHash;
use super::totals::{Footprint, Totals};

#[derive(Clone, Copy, Default)]
pub(super) struct LeafSums {
    digest: u64,
    order: u64,
    bytes: u16,
    allocated_bytes: u16,
    wide: u8,
    is_stale: bool,
}

impl LeafSums {
    pub fn stale() -> Self {
        LeafSums { is_stale: true, ..LeafSums::default() }
    }

    /// The totals of a leaf with `len` elements, and the hash of their order if they are of a list.
    #[inline]
    pub fn get(self, len: usize) -> Option<(Totals, u64)> {
        let totals = Totals {
            digest: self.digest,
            len,
            bytes: self.bytes.into(),
            allocated_bytes: self.allocated_bytes.into(),
            wide: self.wide.into(),
        };
        (!self.is_stale).then_some((totals, self.order))
    }

    /// The sums after a change in a leaf that has had `len` elements. Only a list gives the `rank`.
    #[inline]
    pub fn after(
        self,
        len: usize,
        rank: Option<usize>,
        old: Option<Footprint>,
        new: Option<Footprint>,
    ) -> Option<Self> {
        let (mut totals, mut order) = self.get(len)?;
        totals.exchange(old, new);
        if let Some(rank) = rank {
            let hash = |footprint: Footprint| footprint.hash;
            order = OrderHash::after_change(order, len, rank, old.map(hash), new.map(hash))?;
        }
        Some(LeafSums {
            digest: totals.digest,
            order,
            bytes: totals.bytes.try_into().ok()?,
            allocated_bytes: totals.allocated_bytes.try_into().ok()?,
            wide: totals.wide.try_into().ok()?,
            is_stale: false,
        })
    }
}
