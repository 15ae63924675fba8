//! A hash of the order of a list, which follows each change without reading the whole list.
//!
//! The hash is the polynomial `h(0) + h(1) * BASE + h(2) * BASE^2 + ...` modulo 2^64, where `h(rank)` is
//! the hash of an element. An insertion multiplies the terms after it by `BASE`, and a removal divides
//! them. So a change needs the sum of the terms before its rank. That sum is known at both ends of the
//! list, and at a cursor that stays where the last change was.

use std::ops::Range;

/// Part of the replicated digest: a change needs a feature level. The number is 5 modulo 8, so its
/// powers repeat only after 2^62 ranks.
const BASE: u64 = 0x9e37_79b9_7f4a_7c15;
const INVERSE_OF_BASE: u64 = 0xf1de_83e1_9937_733d;
const _: () = assert!(BASE.wrapping_mul(INVERSE_OF_BASE) == 1);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct OrderHash {
    pub value: u64,
    cursor: usize,
    /// The sum of the terms before the cursor.
    before_cursor: u64,
}

fn weight(rank: usize) -> u64 {
    BASE.wrapping_pow(u32::try_from(rank).expect("no memory holds 2^32 elements"))
}

impl OrderHash {
    pub fn of(value: u64) -> Self {
        OrderHash { value, ..OrderHash::default() }
    }

    /// The hash of `len` elements after a change, unless that depends on the other elements.
    #[inline]
    pub fn after_change(
        value: u64,
        len: usize,
        rank: usize,
        old: Option<u64>,
        new: Option<u64>,
    ) -> Option<u64> {
        Some(match (old, new) {
            (None, Some(new)) if rank == 0 => value.wrapping_mul(BASE).wrapping_add(new),
            (Some(old), None) if rank == 0 => value.wrapping_sub(old).wrapping_mul(INVERSE_OF_BASE),
            (None, Some(new)) if rank == len => OrderHash::joined(value, rank, new),
            (Some(old), None) if rank + 1 == len => {
                OrderHash::joined(value, rank, old.wrapping_neg())
            }
            (Some(old), Some(new)) => OrderHash::joined(value, rank, new.wrapping_sub(old)),
            _ => return None,
        })
    }

    /// The hash of two lists one after the other.
    #[inline]
    pub fn joined(front: u64, front_len: usize, back: u64) -> u64 {
        front.wrapping_add(back.wrapping_mul(weight(front_len)))
    }

    /// The elements with these ranks, which are at an end of the list and have the hash `part`, are
    /// gone.
    pub fn cut(&mut self, ranks: Range<usize>, part: u64) {
        let rest = OrderHash::joined(self.value, ranks.start, part.wrapping_neg());
        let shift = if ranks.start == 0 { ranks.end as u32 } else { 0 };
        *self = OrderHash::of(rest.wrapping_mul(INVERSE_OF_BASE.wrapping_pow(shift)));
    }

    /// Moves the cursor in a list of `len` elements. `hashes` is asked for the elements between `rank`
    /// and the cursor or an end, whichever is nearest.
    pub fn seek<I>(&mut self, rank: usize, len: usize, hashes: impl FnOnce(Range<usize>) -> I)
    where
        I: Iterator<Item = u64>,
    {
        for (end, before_end) in [(0, 0), (len, self.value)] {
            if rank.abs_diff(end) < rank.abs_diff(self.cursor) {
                self.cursor = end;
                self.before_cursor = before_end;
            }
        }
        if rank == self.cursor {
            return;
        }
        let ranks = rank.min(self.cursor)..rank.max(self.cursor);
        let mut weight = weight(ranks.start);
        if rank < self.cursor {
            weight = weight.wrapping_neg();
        }
        for hash in hashes(ranks) {
            self.before_cursor = self.before_cursor.wrapping_add(hash.wrapping_mul(weight));
            weight = weight.wrapping_mul(BASE);
        }
        self.cursor = rank;
    }

    /// The element with the hash `old` has left this rank, and the one with the hash `new` has come.
    /// Unless one replaces the other, the cursor must be at this rank.
    pub fn splice(&mut self, rank: usize, old: Option<u64>, new: Option<u64>) {
        let weight = weight(rank);
        if let (Some(old), Some(new)) = (old, new) {
            let difference = new.wrapping_sub(old).wrapping_mul(weight);
            *self = OrderHash::of(self.value.wrapping_add(difference));
            return;
        }
        debug_assert_eq!(rank, self.cursor);
        let mut after = self.value.wrapping_sub(self.before_cursor);
        if let Some(old) = old {
            after = after.wrapping_sub(old.wrapping_mul(weight)).wrapping_mul(INVERSE_OF_BASE);
        }
        if let Some(new) = new {
            after = after.wrapping_mul(BASE).wrapping_add(new.wrapping_mul(weight));
        }
        self.value = self.before_cursor.wrapping_add(after);
    }
}

#[cfg(test)]
mod tests {
    use crate::collections::{Collection, Layout};
    use proptest::prelude::*;
    use std::collections::BTreeSet;
    use std::ops::Deref;

    fn list_of(values: impl Iterator<Item: Deref<Target = [u8]>>) -> Collection {
        let mut list = Collection::new(Layout::List);
        values.for_each(|value| list.push(&[], &value));
        list
    }

    #[test]
    fn every_order_of_repeated_elements_has_its_own_hash() {
        let hash_of = |bits: u32| list_of(format!("{bits:012b}").as_bytes().chunks(1)).order_hash();
        assert_eq!((0..4096).map(hash_of).collect::<BTreeSet<_>>().len(), 4096);
    }

    proptest! {
        #[test]
        fn the_hash_does_not_depend_on_how_the_list_came_about(
            steps in prop::collection::vec((0..60_u8, any::<usize>(), 0..320_usize), 1..150),
        ) {
            let mut list = Collection::new(Layout::List);
            for (byte, place, length) in steps {
                let value = vec![byte; if byte < 3 { length } else { length % 20 }];
                match (byte % 5, place.checked_rem(list.len())) {
                    (2, Some(rank)) => list.remove_at(rank),
                    (3, Some(rank)) => list.replace_at(rank, &[], &value),
                    _ => list.insert_at(place % (list.len() + 1), &[], &value),
                }
                let copy = list_of(list.iter(0..list.len()).map(|(_, value)| value));
                prop_assert_eq!(copy.order_hash(), list.order_hash());
                prop_assert_eq!(copy.loaded_bytes(), list.loaded_bytes());
            }
        }
    }
}
