//! A table that says where an item probably is. It finds the place of a key with one access to memory.
//! The ordered map takes half a dozen, and each must wait for the one before.
//!
//! A hint may be missing or wrong. So the caller compares the key, and asks the map if no hint leads to
//! it, unless the bucket is known to be complete. That keeps the table simple:
//! - a full bucket leaves a key out, and counts it;
//! - a table that has become too small is replaced by an empty one, which fills up again step by step;
//! - colliding keys cannot be used as an attack, because a lookup is never slower than the map.

use std::hint::black_box;

/// Hints in a bucket: as many as fit in a cache line.
const BUCKET_HINTS: usize = 8;
/// The most keys per bucket, on average, before the table grows. At this load, one key in 60 is left
/// out. Growing halves the load.
const BUCKET_KEYS_MAX: usize = 5;
/// With more buckets per key than this, a smaller table replaces this one.
const BUCKETS_PER_KEY_MAX: usize = 2;
/// After the table has grown, each write enters this many more of the existing keys.
const REFILLED_PER_WRITE: usize = 8;

/// A table with more buckets is cleared in steps before it is used, so many for each write. Otherwise
/// the first writes would meet all its pages, and the page faults would take one long turn.
const CLEARED_AT_ONCE_MAX: usize = 16 * 1024;
const CLEARED_PER_WRITE: usize = 16;

/// The number of an item, below 2^32. Each item takes more than a hundred bytes, and no node has 400 GB.
pub(super) type ItemPlace = u32;

/// The upper half of a hash, and a place plus one; 0: nothing.
type Hint = u64;

#[derive(Default)]
pub(super) struct Hints {
    /// Their number is 0 or a power of two.
    buckets: Vec<[Hint; BUCKET_HINTS]>,
    /// For each bucket, at least the number of items that it has left out. A count of 255 stays.
    left_out: Vec<u8>,
    /// Items up to this place have been entered since the table grew, unless their bucket was full.
    filled: usize,
    /// The part of the next table that is cleared.
    next: Vec<[Hint; BUCKET_HINTS]>,
}

fn hint(hash: u64, place: ItemPlace) -> Hint {
    (hash >> 32) << 32 | (u64::from(place) + 1)
}

impl Hints {
    /// The bucket of a hash. While there are no buckets, it does not exist.
    fn bucket(&self, hash: u64) -> usize {
        hash as usize & self.buckets.len().wrapping_sub(1)
    }

    /// Where the key with this hash may be.
    pub fn places(&self, hash: u64) -> impl Iterator<Item = ItemPlace> {
        let is_like = move |hint: &&Hint| **hint >> 32 == hash >> 32;
        let hints = self.buckets.get(self.bucket(hash)).into_iter().flatten();
        hints.filter(is_like).filter_map(|hint| (*hint as u32).checked_sub(1))
    }

    /// The memory that [`Hints::places`] looks at.
    pub fn touch(&self, hash: u64) -> u64 {
        // A bucket may lie in two lines.
        let bucket = self.buckets.get(self.bucket(hash));
        bucket.map_or(0, |bucket| bucket[0] ^ bucket[BUCKET_HINTS - 1])
    }

    /// Whether every one of these `keys` that belongs to the bucket of this hash has a hint.
    pub fn is_complete(&self, hash: u64, keys: usize) -> bool {
        self.filled >= keys && self.left_out.get(self.bucket(hash)) == Some(&0)
    }

    /// Items from this place on may lack their hints.
    pub fn lack_from(&mut self, place: usize) {
        self.filled = self.filled.min(place);
    }

    pub fn add(&mut self, hash: u64, place: ItemPlace) {
        if let Some(count) = self.replace(hash, 0, hint(hash, place)) {
            *count = count.saturating_add(1);
        }
    }

    pub fn remove(&mut self, hash: u64, place: ItemPlace) {
        // An item that is not entered yet may not have been counted.
        let is_counted = (place as usize) < self.filled;
        if let Some(count) = self.replace(hash, hint(hash, place), 0)
            && is_counted
            && *count < u8::MAX
        {
            *count -= 1;
        }
    }

    /// Replaces a hint. If it is not there, returns how many items its bucket has left out.
    fn replace(&mut self, hash: u64, old: Hint, new: Hint) -> Option<&mut u8> {
        let at = self.bucket(hash);
        let Some(hint) = self.buckets.get_mut(at)?.iter_mut().find(|hint| **hint == old) else {
            return Some(&mut self.left_out[at]);
        };
        *hint = new;
        None
    }

    /// Replaces the table if it is too small or much too large for `keys` keys, and enters some more of
    /// them. `hash_of` returns the hash of the item at a place below `keys`.
    pub fn fit(&mut self, keys: usize, hash_of: impl Fn(usize) -> u64) {
        let is_small = keys > self.buckets.len() * BUCKET_KEYS_MAX;
        if is_small || self.buckets.len() > BUCKETS_PER_KEY_MAX * (keys + 1) {
            let count = (keys / BUCKET_KEYS_MAX + 1).next_power_of_two();
            self.prepare(count);
        }
        if self.filled < keys {
            self.refill(keys, hash_of);
        }
    }

    /// Clears more of the next table, and takes it once it has `count` buckets.
    fn prepare(&mut self, count: usize) {
        if self.next.capacity() != count {
            self.next = Vec::with_capacity(count);
        }
        let more = if count <= CLEARED_AT_ONCE_MAX { count } else { CLEARED_PER_WRITE };
        self.next.resize(count.min(self.next.len() + more), [0; BUCKET_HINTS]);
        if self.next.len() == count {
            (self.buckets, self.filled) = (std::mem::take(&mut self.next), 0);
            self.left_out = vec![0; count];
        }
    }

    fn refill(&mut self, keys: usize, hash_of: impl Fn(usize) -> u64) {
        let places = self.filled..keys.min(self.filled + REFILLED_PER_WRITE);
        let mut hashes = [0; REFILLED_PER_WRITE];
        hashes.iter_mut().zip(places.clone()).for_each(|(hash, place)| *hash = hash_of(place));
        // Reads all buckets at the same time, so that they wait for memory only once.
        black_box(hashes.iter().fold(0, |read, hash| read ^ self.touch(*hash)));
        for (place, hash) in places.zip(hashes) {
            let place = place as ItemPlace;
            if !self.places(hash).any(|other| other == place) {
                self.add(hash, place);
            }
            self.filled += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(key: usize) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&key.to_be_bytes())
    }

    fn filled(keys: usize) -> Hints {
        let mut hints = Hints::default();
        for key in 0..keys {
            hints.add(hash(key), key as ItemPlace);
            hints.fit(key + 1, hash);
        }
        hints
    }

    fn found(hints: &Hints, keys: usize) -> usize {
        let is_found = |key: &usize| hints.places(hash(*key)).any(|place| place as usize == *key);
        (0..keys).filter(is_found).count()
    }

    #[test]
    fn nearly_all_keys_are_found_also_soon_after_it_has_grown() {
        for keys in [1, 5, 6, 1000, 40_960, 46_090, 100_000] {
            let hints = filled(keys);
            let found = found(&hints, keys);
            assert!(found * 100 >= keys * 97, "{found} of {keys}");
        }
    }

    #[test]
    fn just_after_it_has_grown_it_knows_some_and_nothing_that_is_wrong() {
        let hints = filled(5 * 8192 + 1);
        assert_eq!(found(&hints, 5 * 8192 + 1), REFILLED_PER_WRITE);
    }

    #[test]
    fn a_large_table_is_cleared_in_steps_while_the_old_one_serves() {
        let full = BUCKET_KEYS_MAX * CLEARED_AT_ONCE_MAX;
        let steps = 2 * CLEARED_AT_ONCE_MAX / CLEARED_PER_WRITE;
        let hints = filled(full + steps - 1);
        assert_eq!(hints.buckets.len(), CLEARED_AT_ONCE_MAX);
        assert!(found(&hints, full) * 100 >= full * 97);
        assert_eq!(filled(full + steps).buckets.len(), 2 * CLEARED_AT_ONCE_MAX);
    }

    #[test]
    fn a_bucket_that_is_full_leaves_keys_out_and_has_room_again() {
        let mut hints = filled(1);
        let same = |key: u64| key << 32;
        (1..100).for_each(|key| hints.add(same(key), key as ItemPlace));
        let known =
            |hints: &Hints| (1..100).filter(|key| hints.places(same(*key)).count() == 1).count();
        assert_eq!(known(&hints), BUCKET_HINTS - 1);
        hints.remove(same(1), 1);
        hints.add(same(99), 99);
        assert_eq!((known(&hints), hints.places(same(99)).next()), (BUCKET_HINTS - 1, Some(99)));
    }

    #[test]
    fn it_becomes_small_when_most_keys_are_gone() {
        let mut hints = filled(100_000);
        (0..99_000).for_each(|key| hints.remove(hash(key), key as ItemPlace));
        let large = hints.buckets.len();
        hints.fit(1000, hash);
        assert!(hints.buckets.len() <= large / 16);
    }

    #[test]
    fn a_table_stays_until_it_has_more_than_two_buckets_for_each_key_and_one_more() {
        let mut hints = filled(80);
        for (keys, buckets) in [(7, 16), (6, 2)] {
            hints.fit(keys, hash);
            assert_eq!(hints.buckets.len(), buckets, "{keys} keys");
        }
    }
}
