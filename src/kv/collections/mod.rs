//! Lists, hashes, sets, sorted sets and streams, and the map of the keys that hold them.
//!
//! They are apart from the strings of their database, so that etcd's ranges, revisions and watches never
//! meet them. [`super::Store`] makes sure that no key is in both. The map and each collection in it are
//! copy-on-write (`kv/tree.rs`), so a snapshot or a transaction keeps the old state by cloning the map.
//!
//! A restore brings elements from outside. So no code here relies on their form: wrong elements give
//! wrong replies, but no panic.

mod block;
mod block_tree;
mod bytes;
mod collection;
mod element;
mod entry_words;
mod fields;
mod leaf;
#[cfg(test)]
mod model_tests;
mod order;
mod packed;
mod record;
mod remains;
mod saved;
mod sorted_set;
mod stream;
mod totals;

pub(crate) use bytes::Bytes;
pub(crate) use collection::{Collection, Layout, Pair, Type};
pub(crate) use fields::SMALL_FIELDS_MAX;
pub(super) use remains::CollectionRemains;
pub(super) use saved::{CollectionLoader, CollectionSaver};
pub(crate) use sorted_set::{Scored, ordered, scored};
pub(crate) use stream::{Consumer, EntryId, Group, Pending, PendingList, Top};

use super::scan_hash::{ScanHash, scan_hash};
use super::tree::{Keyed, Tree};
use super::{FeatureLevel, Key, LEVEL_9};
use crate::raft::Index;
use element::Element;
use std::fmt;
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The memory of a key besides its bytes and its collection: its place in the map, and an allocation.
pub(crate) const SLOT_BYTES: usize = 96;

/// A key as a scan meets it.
pub(crate) type Scanned<'a> = (ScanHash, &'a Key, Type);

/// A key with its collection.
#[derive(Debug, Clone)]
pub(crate) struct Slot {
    pub key: Key,
    pub collection: Collection,
    /// The last entry that changed it.
    pub modified: Index,
    /// In milliseconds of Unix time; 0: never.
    pub expires_at: u64,
}

/// The two parts of the digest of some keys. Each is a sum over those keys.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Digests {
    pub unordered: u64,
    pub of_order: u64,
}

impl Digests {
    pub fn add(&mut self, other: Digests) {
        self.unordered = self.unordered.wrapping_add(other.unordered);
        self.of_order = self.of_order.wrapping_add(other.of_order);
    }

    fn remove(&mut self, other: Digests) {
        self.unordered = self.unordered.wrapping_sub(other.unordered);
        self.of_order = self.of_order.wrapping_sub(other.of_order);
    }

    /// The digest among members that have agreed on this level.
    #[inline]
    pub fn at(self, level: FeatureLevel) -> u64 {
        self.unordered.wrapping_add(if level >= LEVEL_9 { self.of_order } else { 0 })
    }
}

impl Keyed for Slot {
    fn key(&self) -> &[u8] {
        &self.key
    }
}

impl Slot {
    fn digest(&self) -> u64 {
        let of_elements = self.collection.digest().wrapping_add(self.collection.layout() as u64);
        let of_key = xxh3_64_with_seed(&self.key, of_elements);
        xxh3_64_with_seed(&self.expires_at.to_be_bytes(), of_key)
    }

    /// [`Slot::digest`], and what the order of a list adds from feature level 9 on.
    pub(super) fn digests(&self) -> Digests {
        let unordered = self.digest();
        Digests { unordered, of_order: self.collection.order_hash().wrapping_mul(unordered | 1) }
    }

    pub fn memory_bytes(&self) -> usize {
        SLOT_BYTES + self.key.len() + self.collection.memory_bytes()
    }

    /// When the key or one of its fields expires next.
    fn due_at(&self) -> Option<u64> {
        let of_field = self.collection.first_due().map(|(at_ms, _)| at_ms);
        of_field.into_iter().chain((self.expires_at > 0).then_some(self.expires_at)).min()
    }

    /// Whether the time of the key or of one of its fields has come.
    pub fn is_due(&self, now_ms: u64) -> bool {
        self.due_at().is_some_and(|at_ms| at_ms <= now_ms)
    }
}

#[derive(Clone, Default)]
pub(crate) struct Collections {
    slots: Tree<Slot>,
    /// For each key with [`Slot::due_at`], that time and the key.
    due: Tree<Element>,
    /// The order of `SCAN`: each key after its hash.
    by_hash: Tree<Element>,
    digests: Digests,
    memory_bytes: usize,
    /// How many keys expire, and the sum of their times.
    expiring: (usize, u128),
}

impl Collections {
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn digests(&self) -> Digests {
        self.digests
    }

    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// How many keys expire, and the sum of their times.
    pub fn expiring(&self) -> (usize, u128) {
        self.expiring
    }

    #[inline]
    pub fn get(&self, key: &[u8]) -> Option<&Slot> {
        if self.is_empty() { None } else { self.slots.search(key).ok().map(|(_, slot)| slot) }
    }

    /// The ranks of the keys from `start` on and before `end`.
    pub fn ranks(&self, start: &[u8], end: Option<&[u8]>) -> Range<usize> {
        self.slots.rank(start)..end.map_or(self.len(), |end| self.slots.rank(end))
    }

    pub fn iter(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = &Slot> {
        self.slots.iter(ranks)
    }

    /// The keys from this hash on.
    pub fn by_hash(&self, from: ScanHash) -> impl Iterator<Item = Scanned<'_>> {
        let ranks = self.by_hash.rank(&from.to_be_bytes())..self.by_hash.len();
        self.by_hash.iter(ranks).filter_map(|element| {
            let (hash, key) = element.key().split_first_chunk()?;
            let slot = self.get(key)?;
            Some((ScanHash::from_be_bytes(*hash), &slot.key, slot.collection.key_type()))
        })
    }

    /// The key that expires next, or that has the field that does, and when.
    #[inline]
    pub fn first_due(&self) -> Option<(u64, &[u8])> {
        let key = self.due.get(0)?.key();
        Some((number_at(key, 0), &key[8..]))
    }

    /// The keys for which [`Slot::is_due`] holds.
    pub fn due_slots(&self, now_ms: u64) -> impl Iterator<Item = &Slot> {
        let keys = self.due.iter(0..self.due.len()).map(Keyed::key);
        keys.take_while(move |key| number_at(key, 0) <= now_ms)
            .filter_map(|key| self.get(&key[8..]))
    }

    /// Returns what the key held before.
    pub(super) fn put(&mut self, slot: Slot) -> Option<Collection> {
        self.count(&slot, true);
        let (key, due_at) = (slot.key.clone(), slot.due_at());
        let old = match self.slots.search(&key) {
            Ok((rank, _)) => Some(std::mem::replace(self.slots.get_mut(rank), slot)),
            Err(rank) => {
                self.slots.insert(rank, slot);
                let hashed = after_hash(&key);
                self.by_hash.insert(self.by_hash.rank(&hashed), Element::new(&hashed, &[]));
                None
            }
        };
        old.iter().for_each(|old| self.count(old, false));
        self.reschedule(&key, old.as_ref().and_then(Slot::due_at), due_at);
        old.map(|old| old.collection)
    }

    /// Returns the collection of a key, and its expiry time. If `takes` says so, an empty collection
    /// stands in for it.
    pub(super) fn lend(
        &mut self,
        key: &[u8],
        takes: impl FnOnce(&Collection) -> bool,
    ) -> Option<(Collection, u64)> {
        let (rank, slot) = self.slots.search(key).ok()?;
        if !takes(&slot.collection) {
            return Some((slot.collection.clone(), slot.expires_at));
        }
        let slot = self.slots.get_mut(rank);
        let due_at = slot.due_at();
        self.digests.remove(slot.digests());
        let empty = Collection::new(slot.collection.layout());
        let lent = std::mem::replace(&mut slot.collection, empty);
        self.digests.add(slot.digests());
        self.memory_bytes =
            self.memory_bytes - lent.memory_bytes() + slot.collection.memory_bytes();
        let (expires_at, now_due_at) = (slot.expires_at, slot.due_at());
        self.reschedule(key, due_at, now_due_at);
        Some((lent, expires_at))
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Collection> {
        let (rank, _) = self.slots.search(key).ok()?;
        let old = self.slots.remove(rank);
        self.by_hash.remove(self.by_hash.rank(&after_hash(key)));
        self.count(&old, false);
        self.reschedule(key, old.due_at(), None);
        Some(old.collection)
    }

    fn count(&mut self, slot: &Slot, is_added: bool) {
        let (keys, sum) = self.expiring;
        let (expires, at) = (usize::from(slot.expires_at > 0), u128::from(slot.expires_at));
        if is_added {
            self.digests.add(slot.digests());
            self.memory_bytes += slot.memory_bytes();
            self.expiring = (keys + expires, sum + at);
        } else {
            self.digests.remove(slot.digests());
            self.memory_bytes -= slot.memory_bytes();
            self.expiring = (keys - expires, sum - at);
        }
    }

    fn reschedule(&mut self, key: &[u8], before: Option<u64>, now: Option<u64>) {
        if before == now {
            return;
        }
        let due_key = |at_ms: u64| [&at_ms.to_be_bytes(), key].concat();
        if let Some(before) = before {
            self.due.remove(self.due.rank(&due_key(before)));
        }
        if let Some(key) = now.map(due_key) {
            self.due.insert(self.due.rank(&key), Element::new(&key, &[]));
        }
    }
}

/// Shows the keys in order, so equal states look alike.
impl fmt::Debug for Collections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter(0..self.len())).finish()
    }
}

fn after_hash(key: &[u8]) -> Vec<u8> {
    [&scan_hash(key).to_be_bytes(), key].concat()
}

/// The big-endian number at this place; 0 if the bytes end before it does.
fn number_at(bytes: &[u8], at: usize) -> u64 {
    bytes.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u64::from_be_bytes(*bytes))
}
