//! The names of a database's keys, for `SCAN` and `KEYS`.
//!
//! A cursor of `SCAN` has 64 bits, which cannot name a place in the order of the keys: many keys begin
//! alike, and ranks move with every write. So the store also orders its keys by a hash, which is the
//! same at every node, and the cursor is such a hash.

use super::order::Order;
use super::{Key, Store};
use crate::kv::Range;
use crate::kv::collections::{Collections, Scanned, Type};
use crate::kv::scan_hash::{ScanHash, scan_hash};
use crate::kv::tree::merged;
use std::fmt;

/// So many keys of a range are hashed and sorted for each page, even for a short one. The alternative
/// is to pass over the keys of other ranges.
const FEW_KEYS: usize = 256;
/// No page hashes and sorts more keys than this, however long it is.
const SORTED_KEYS_MAX: usize = 16 * 1024;

/// The keys of one moment. It shares the store's trees, so making it copies nothing.
#[derive(Default)]
pub(crate) struct Names {
    strings: Order,
    collections: Collections,
}

impl Names {
    /// The keys from `start` on and before `end`, in order.
    pub fn range(&self, start: &[u8], end: Option<&[u8]>) -> impl Iterator<Item = &Key> {
        let slots = self.collections.iter(self.collections.ranks(start, end));
        let strings = self.strings.keys(self.strings.ranks(start, end));
        merged(strings, slots.map(|slot| &slot.key), |one, other| one < other)
    }
}

impl fmt::Debug for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Names")
    }
}

impl Store {
    pub(crate) fn names(&self) -> Names {
        Names { strings: self.contents.order().clone(), collections: self.collections.clone() }
    }

    /// Makes the order of `SCAN` for the strings of all databases, in one step.
    pub(in crate::kv) fn sort_by_hash(&mut self) {
        self.contents.sort_by_hash();
        self.others.0.iter_mut().for_each(Store::sort_by_hash);
    }

    /// The ranks of the strings from `start` on and before `end`.
    pub(crate) fn string_ranks(&self, start: &[u8], end: Option<&[u8]>) -> std::ops::Range<usize> {
        self.contents.order().ranks(start, end)
    }

    /// It may hold the last references to large collections, which are freed over the next turns.
    pub(in crate::kv) fn discard_names(&mut self, names: Names) {
        self.garbage.collections.add_all(names.collections);
    }

    /// The keys from the cursor on, by their hashes: all of the range, and possibly others.
    pub(crate) fn scan<'a>(
        &'a self,
        cursor: u64,
        Range { start, end, keys_max, .. }: &Range,
    ) -> Box<dyn Iterator<Item = Scanned<'a>> + 'a> {
        let Ok(from) = ScanHash::try_from(cursor) else { return Box::new(std::iter::empty()) };
        let end = end.as_deref();
        let count = self.contents.order().ranks(start, end).len()
            + self.collections.ranks(start, end).len();
        if count <= (*keys_max as usize).clamp(FEW_KEYS, SORTED_KEYS_MAX) {
            let keys =
                self.keys_of_all_types(start, end).map(|(key, of)| (scan_hash(key), key, of));
            let mut keys: Vec<_> = keys.filter(|(hash, ..)| *hash >= from).collect();
            keys.sort_unstable_by_key(|(hash, ..)| *hash);
            return Box::new(keys.into_iter());
        }
        let strings = self.contents.by_hash(from).map(|(hash, key)| (hash, key, Type::String));
        Box::new(merged(strings, self.collections.by_hash(from), |one, other| one.0 < other.0))
    }
}
