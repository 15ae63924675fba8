//! The items of the store, and everything that must follow each change: the keys in order, the times at
//! which they expire, their total size, and a digest.

use super::Value;
use super::hints::{Hints, ItemPlace};
use super::order::Order;
use super::pages::Pages;
use crate::kv::scan_hash::{ScanHash, scan_hash};
use crate::kv::value::BufferId;
use crate::kv::{FreeBudget, KeyStat, LeaseId, Stay};
use crate::raft::Index;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hint::black_box;
use std::mem;
use std::ops::Bound;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

pub(super) use crate::kv::Key;

/// The most keys per [`crate::kv::Machine::look_ahead`]. What it reads must still be in the cache
/// when the last of these keys is written.
pub const LOOK_AHEAD_KEYS: usize = 32;

/// The length of a cache line in bytes, and how many lines of each value are prefetched.
const LINE_BYTES: usize = 64;
const LOOK_AHEAD_LINES: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    pub value: Value,
    /// The last entry that changed the value, or the key's lifetime.
    pub modified: Index,
    /// The entry that made the key.
    created: Index,
    /// How many entries have changed the key since, that one included.
    version: u64,
    pub stay: Stay,
    /// The hash of key and value. With it, a change of the item need not read the old value again, which
    /// is usually not in the cache.
    hash: u64,
}

impl Item {
    pub fn new(key: &[u8], value: Value, modified: Index, stay: Stay) -> Self {
        let hash = value.hash(hash_of(key));
        Item { value, modified, created: modified, version: 1, stay, hash }
    }

    /// The same item, if it was made at `created`, and changed so often.
    pub fn counted(self, created: Index, version: u64) -> Self {
        Item { created, version, ..self }
    }

    /// When the key was made, and its version. Nobody counted before `since`, so a key that has not
    /// changed again counts as made at its last change.
    pub fn counts(&self, since: Option<Index>) -> (Index, u64) {
        match since {
            Some(since) if self.modified >= since => (self.created, self.version),
            _ => (self.modified, 1),
        }
    }

    /// What is known of it besides its value.
    pub fn stat(&self, since: Option<Index>) -> KeyStat {
        let (create_revision, version) = self.counts(since);
        let value_bytes = u32::try_from(self.value.len()).expect("a value is shorter than 4 GiB");
        let (mod_revision, stay) = (self.modified, self.stay);
        KeyStat { create_revision, mod_revision, version, stay, value_bytes }
    }

    fn changed(&mut self, at: Index, since: Option<Index>) {
        let (created, version) = self.counts(since);
        // Several steps of one transaction are one change.
        let version = version + u64::from(at > self.modified);
        (self.created, self.version) = if since.is_some() { (created, version) } else { (at, 1) };
        self.modified = at;
    }

    /// When the key expires, in milliseconds of Unix time; 0: it has no such time.
    pub fn expires_at(&self) -> u64 {
        self.stay.expires_at()
    }

    /// Covers only what clients can see, so not the index of the last change.
    #[inline]
    pub(in crate::kv) fn digest(&self) -> u64 {
        match self.stay.number() {
            0 => self.hash,
            stay => xxh3_64_with_seed(&stay.to_be_bytes(), self.hash),
        }
    }
}

/// The result of an append.
pub(super) struct Appended<'a> {
    pub value: &'a Value,
    pub before: KeyStat,
    /// Bytes that were copied or hashed.
    pub moved: usize,
}

struct Slot {
    key: Key,
    item: Item,
}

/// All items are in one unordered list. `order` and `hints` say where each is.
#[derive(Default)]
pub(super) struct Contents {
    slots: Pages<Slot>,
    order: Order,
    hints: Hints,
    /// The order of `SCAN`.
    by_hash: BTreeSet<(ScanHash, ItemPlace)>,
    /// Keys that expire, earliest first.
    expiring: BTreeSet<(u64, Key)>,
    /// The sum of their times.
    expiry_sum: u128,
    /// The keys of each lease.
    leased: BTreeMap<LeaseId, BTreeSet<Key>>,
    pub digest: u64,
    /// Bytes of all keys and values.
    pub bytes: usize,
    /// Keys whose values are buffers.
    buffers: BTreeSet<Key>,
    /// The name of the newest buffer.
    buffer_id: BufferId,
    /// The entry from which on the versions of keys are counted, if they are.
    pub counted_since: Option<Index>,
}

impl Contents {
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    pub fn get(&self, key: &[u8]) -> Option<&Item> {
        self.place(key, hash_of(key)).map(|place| &self.slots[place as usize].item)
    }

    fn place(&self, key: &[u8], hash: u64) -> Option<ItemPlace> {
        let is_there = |place: &ItemPlace| {
            self.slots.get(*place as usize).is_some_and(|slot| *slot.key == *key)
        };
        let hinted = self.hints.places(hash).find(is_there);
        if hinted.is_some() || self.hints.is_complete(hash, self.slots.len()) {
            debug_assert!(hinted.is_some() || self.order.get(key).is_none(), "a hint is missing");
            return hinted;
        }
        self.order.get(key)
    }

    /// Prefetches these keys and their values into the cache. It reads all of them at the same time.
    /// Looked up one by one, each would wait for memory half a dozen times. Returns how many keys it has
    /// taken.
    pub fn look_ahead(&self, keys: &mut dyn Iterator<Item = &[u8]>) -> usize {
        let mut hashes = [0; LOOK_AHEAD_KEYS];
        let count = hashes.iter_mut().zip(keys).map(|(hash, key)| *hash = hash_of(key)).count();
        let hashes = &hashes[..count];
        // A step needs only results of the step before, so the reads within a step overlap.
        let mut read = hashes.iter().fold(0, |read, hash| read ^ self.hints.touch(*hash));
        let mut slots = [None; LOOK_AHEAD_KEYS];
        for (slot, hash) in slots.iter_mut().zip(hashes) {
            *slot = self.hints.places(*hash).find_map(|place| self.slots.get(place as usize));
            read ^= slot.map_or(0, |slot| {
                slot.key.first().map_or(0, |byte| u64::from(*byte)) ^ slot.item.hash
            });
        }
        for slot in slots.iter().flatten() {
            let value = &slot.item.value;
            read ^= value.touch();
            let lines =
                value.iter().skip(LINE_BYTES - 1).step_by(LINE_BYTES).take(LOOK_AHEAD_LINES);
            read ^= lines.fold(0, |read, byte| read ^ u64::from(*byte));
        }
        black_box(read);
        count
    }

    /// As [`Contents::insert`], but overwrites a value of the same length if nobody else shares it.
    /// `shared` is the same value if somebody will. Shows the old item to `replacing` before it changes.
    /// Returns the old value unless it was overwritten.
    pub fn write(
        &mut self,
        key: &[u8],
        (value, shared): (&[u8], Option<&Value>),
        (modified, stay): (Index, Stay),
        replacing: impl FnOnce(Option<&Item>),
    ) -> Option<Value> {
        let hash = hash_of(key);
        let new = || shared.cloned().unwrap_or_else(|| value.into());
        let Some(place) = self.place(key, hash) else {
            replacing(None);
            self.add(key, hash, Item::new(key, new(), modified, stay));
            return None;
        };
        let item = &mut self.slots[place as usize].item;
        replacing(Some(item));
        let (digest, before) = (item.digest(), item.stay);
        self.bytes = self.bytes - item.value.len() + value.len();
        let replaced = match shared.is_none() && item.value.overwrite(value) {
            true => None,
            false => Some(mem::replace(&mut item.value, new())),
        };
        item.changed(modified, self.counted_since);
        item.stay = stay;
        item.hash = xxh3_64_with_seed(value, hash);
        self.digest = self.digest.wrapping_sub(digest).wrapping_add(item.digest());
        if let Some(replaced) = &replaced {
            self.note_buffer(key, replaced.is_buffer(), false);
        }
        self.reschedule(key, before, stay);
        self.fit_hints();
        replaced
    }

    /// Returns the value that was there before.
    pub fn insert(&mut self, key: &[u8], item: Item) -> Option<Value> {
        let hash = hash_of(key);
        let is_buffer = item.value.is_buffer();
        let Some(place) = self.place(key, hash) else {
            self.note_buffer(key, false, is_buffer);
            self.add(key, hash, item);
            return None;
        };
        let slot = &mut self.slots[place as usize].item;
        let (before, stay) = (slot.stay, item.stay);
        self.digest = self.digest.wrapping_sub(slot.digest()).wrapping_add(item.digest());
        self.bytes = self.bytes - slot.value.len() + item.value.len();
        let replaced = mem::replace(slot, item).value;
        self.note_buffer(key, replaced.is_buffer(), is_buffer);
        self.reschedule(key, before, stay);
        self.fit_hints();
        Some(replaced)
    }

    /// Changes only the key's lifetime. The key must exist.
    pub fn set_stay(&mut self, key: &[u8], stay: Stay, modified: Index) {
        let place = self.place(key, hash_of(key)).expect("the key exists");
        let item = &mut self.slots[place as usize].item;
        let (digest, before) = (item.digest(), item.stay);
        item.changed(modified, self.counted_since);
        item.stay = stay;
        self.digest = self.digest.wrapping_sub(digest).wrapping_add(item.digest());
        self.reschedule(key, before, stay);
    }

    /// Adds to the end of a value. The key must exist.
    pub fn append(&mut self, key: &[u8], end: &[u8], modified: Index) -> Appended<'_> {
        let hash = hash_of(key);
        let place = self.place(key, hash).expect("the key exists");
        let item = &mut self.slots[place as usize].item;
        let (digest, before) = (item.digest(), item.stat(self.counted_since));
        let was_buffer = item.value.is_buffer();
        let moved = item.value.append(end, hash, &mut self.buffer_id);
        item.changed(modified, self.counted_since);
        item.hash = item.value.hash(hash);
        self.digest = self.digest.wrapping_sub(digest).wrapping_add(item.digest());
        self.bytes += end.len();
        let is_buffer = item.value.is_buffer();
        self.note_buffer(key, was_buffer, is_buffer);
        Appended { value: &self.slots[place as usize].item.value, before, moved }
    }

    /// Notes whether the value of a key was a buffer before a change, and whether it is one now.
    fn note_buffer(&mut self, key: &[u8], was_buffer: bool, is_buffer: bool) {
        match (was_buffer, is_buffer) {
            (false, true) => drop(self.buffers.insert(key.into())),
            (true, false) => drop(self.buffers.remove(key)),
            _ => {}
        }
    }

    /// The values that are buffers.
    pub fn buffers(&self) -> impl Iterator<Item = &Value> {
        self.buffers.iter().filter_map(|key| self.get(key)).map(|item| &item.value)
    }

    /// New buffers get other names than those of `before`, and versions are counted as there.
    pub fn go_on_from(&mut self, before: &Contents) {
        (self.buffer_id, self.counted_since) = (before.buffer_id, before.counted_since);
    }

    /// Adds an item under a new key.
    fn add(&mut self, key: &[u8], hash: u64, item: Item) {
        self.hints.add(hash, self.slots.len() as ItemPlace);
        self.by_hash.insert((scan_hash(key), self.slots.len() as ItemPlace));
        self.push(key, item);
        self.fit_hints();
    }

    /// Like `add`, but without the table of hints, which gets it later, so that a start need not wait.
    /// Unless it `is_scanned`, [`Contents::sort_by_hash`] must follow.
    pub fn load(&mut self, key: &[u8], item: Item, is_scanned: bool) {
        self.hints.lack_from(self.slots.len());
        if is_scanned {
            self.by_hash.insert((scan_hash(key), self.slots.len() as ItemPlace));
        }
        self.push(key, item);
    }

    /// Makes the order of `SCAN` at once. Entering the keys one by one misses the cache for each.
    pub fn sort_by_hash(&mut self) {
        let entry = |place: usize| (scan_hash(&self.slots[place].key), place as ItemPlace);
        let mut entries: Vec<_> = (0..self.slots.len()).map(entry).collect();
        entries.sort_unstable();
        self.by_hash = entries.into_iter().collect();
    }

    fn push(&mut self, key: &[u8], item: Item) {
        let stay = item.stay;
        self.digest = self.digest.wrapping_add(item.digest());
        self.bytes += key.len() + item.value.len();
        let slot = Slot { key: key.into(), item };
        self.order.add(slot.key.clone(), self.slots.len() as ItemPlace);
        self.slots.push(slot);
        self.reschedule(key, Stay::FOREVER, stay);
    }

    fn fit_hints(&mut self) {
        self.hints.fit(self.slots.len(), |place| hash_of(&self.slots[place].key));
    }

    fn reschedule(&mut self, key: &[u8], before: Stay, now: Stay) {
        if before == now {
            return;
        }
        let key = Key::from(key);
        if let Some(id) = before.lease()
            && let Some(keys) = self.leased.get_mut(&id)
        {
            keys.remove(&key);
            if keys.is_empty() {
                self.leased.remove(&id);
            }
        }
        if let Some(id) = now.lease() {
            self.leased.entry(id).or_default().insert(key.clone());
        }
        let (before, now) = (before.expires_at(), now.expires_at());
        self.expiry_sum = self.expiry_sum - u128::from(before) + u128::from(now);
        if before != 0 {
            self.expiring.remove(&(before, key.clone()));
        }
        if now != 0 {
            self.expiring.insert((now, key));
        }
    }

    pub fn keys_of_lease(&self, id: LeaseId) -> Option<&BTreeSet<Key>> {
        self.leased.get(&id)
    }

    pub fn remove(&mut self, key: &[u8]) -> Option<Item> {
        let place = self.order.remove(key)?;
        let Slot { item, .. } = self.slots.swap_remove(place as usize);
        self.hints.remove(hash_of(key), place);
        self.by_hash.remove(&(scan_hash(key), place));
        // The last one has taken its place.
        if let Some(moved) = self.slots.get(place as usize) {
            let (hash, last) = (hash_of(&moved.key), self.slots.len() as ItemPlace);
            self.order.move_to(&moved.key, place);
            self.hints.remove(hash, last);
            self.hints.add(hash, place);
            let hash = scan_hash(&moved.key);
            self.by_hash.remove(&(hash, last));
            self.by_hash.insert((hash, place));
        }
        self.fit_hints();
        self.digest = self.digest.wrapping_sub(item.digest());
        self.bytes -= key.len() + item.value.len();
        self.note_buffer(key, item.value.is_buffer(), false);
        self.reschedule(key, item.stay, Stay::FOREVER);
        Some(item)
    }

    /// Items with their keys, which rise.
    pub fn range<'a>(
        &'a self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a Key, &'a Item)> + use<'a> {
        let (one, many) = match (from, to) {
            // The hints find it sooner than the map.
            (Bound::Included(key), Bound::Included(last)) if key == last => {
                (self.place(key, hash_of(key)), None)
            }
            _ => (None, Some(self.order.range(from, to))),
        };
        let places = many.into_iter().flatten();
        let slots = one.into_iter().chain(places).map(|place| &self.slots[place as usize]);
        slots.map(|slot| (&slot.key, &slot.item))
    }

    pub fn order(&self) -> &Order {
        &self.order
    }

    /// The keys from this hash on.
    pub fn by_hash(&self, from: ScanHash) -> impl Iterator<Item = (ScanHash, &Key)> {
        self.by_hash
            .range((from, 0)..)
            .map(|(hash, place)| (*hash, &self.slots[*place as usize].key))
    }

    pub fn key_at(&self, rank: usize) -> Option<&Key> {
        self.order.at(rank)
    }

    pub fn last_key(&self) -> Option<&Key> {
        self.order.last()
    }

    /// The keys that have an expiry time, the earliest first.
    #[inline]
    pub fn expiring_keys(&self) -> impl Iterator<Item = &(u64, Key)> {
        self.expiring.iter()
    }

    /// How many keys have a time at which they expire.
    pub fn expiring(&self) -> usize {
        self.expiring.len()
    }

    /// The mean of the times at which keys expire, if any do.
    pub fn mean_expiry(&self) -> Option<u64> {
        let mean = self.expiry_sum.checked_div(self.expiring.len() as u128)?;
        u64::try_from(mean).ok()
    }

    /// Frees the memory of some keys, within `budget`. The contents are not consistent any more.
    pub fn drop_some(&mut self, budget: &mut FreeBudget) {
        while budget.has_some() && self.expiring.pop_first().is_some() {
            budget.take(0);
        }
        while budget.has_some()
            && let Some(mut keys) = self.leased.first_entry()
        {
            if keys.get_mut().pop_first().is_none() {
                keys.remove();
            }
            budget.take(0);
        }
        while budget.has_some()
            && let Some(slot) = self.slots.pop()
        {
            self.order.drop_last();
            self.by_hash.pop_last();
            self.buffers.pop_first();
            budget.take(slot.item.value.len());
        }
    }

    pub fn is_dropped(&self) -> bool {
        self.slots.is_empty() && self.expiring.is_empty() && self.leased.is_empty()
    }
}

/// Shows the items in order, so equal states look alike.
impl fmt::Debug for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Contents { expiring, digest, bytes, .. } = self;
        f.debug_map().entries(self.range(Bound::Unbounded, Bound::Unbounded)).finish()?;
        f.debug_list().entry(expiring).entry(digest).entry(bytes).finish()
    }
}

/// The hash of a key.
fn hash_of(key: &[u8]) -> u64 {
    xxh3_64(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Without hints all answers are the same, but every lookup walks through the map.
    #[test]
    fn new_keys_get_hints() {
        let mut contents = Contents::default();
        let keys: Vec<[u8; 4]> = (0..1000).map(u32::to_be_bytes).collect();
        for key in &keys {
            contents.insert(key, Item::new(key, Value::from([]), 1, Stay::FOREVER));
        }
        let has_hint = |key: &&[u8; 4]| contents.hints.places(hash_of(*key)).next().is_some();
        assert!(keys.iter().filter(has_hint).count() > 950);
    }

    #[test]
    fn a_key_is_found_if_and_only_if_it_exists_while_the_hints_grow_overflow_and_shrink() {
        let (mut contents, mut model) = (Contents::default(), BTreeSet::new());
        let mut rng = fastrand::Rng::with_seed(1);
        // These keys all have one bucket while the table is small.
        let keys = (0..u32::MAX).map(u32::to_be_bytes);
        let colliding = keys.clone().filter(|key| hash_of(key).is_multiple_of(64)).take(600);
        let keys: Vec<_> = colliding.chain(keys.take(1400)).collect();
        for step in 0..200_000 {
            let key = &keys[rng.usize(..keys.len())];
            assert_eq!(contents.get(key).is_some(), model.contains(key), "step {step}");
            let item = Item::new(key, Value::from([]), 1, Stay::FOREVER);
            if rng.u32(..100) >= [90, 2, 50, 0][step / 10_000 % 4] {
                assert_eq!(contents.remove(key).is_some(), model.remove(key));
            } else if model.insert(*key) && step % 50 == 0 {
                contents.load(key, item, true);
            } else {
                contents.insert(key, item);
            }
        }
    }
}
