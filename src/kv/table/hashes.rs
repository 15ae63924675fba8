//! The places of a table's keys by their hashes, for lookups and for `SCAN`.
//!
//! This is linear hashing on the highest bits of the hash, so each bucket has one range of hashes, and
//! buckets split and merge one at a time. A bucket is a sorted array without gaps, in which a lookup
//! begins where the hash should be if all were evenly spread. A key takes about 9 bytes.

use super::segments::Place;
use crate::FreeBudget;
use crate::store::evacuation::Evacuation;
use crate::store::scan_hash::ScanHash;

/// The mean number of keys in a bucket stays between a third of this and this.
const BUCKET_KEYS: usize = 48;
/// Only keys that were chosen to collide make a longer bucket, and their hashes are not evenly spread.
const INTERPOLATED_KEYS_MAX: usize = 8 * BUCKET_KEYS;
const GROWTH_KEYS: usize = 8;

#[derive(Default)]
pub(super) struct Hashes {
    /// By the reversed bits that their hashes begin with. An entry is a hash and then a place.
    buckets: Vec<Vec<u64>>,
    /// The most bits that choose a bucket.
    depth: u32,
    len: usize,
}

fn entry(hash: ScanHash, place: Place) -> u64 {
    u64::from(hash) << 32 | u64::from(place)
}

impl Hashes {
    /// The bucket of a hash, and how many bits all hashes in it have in common.
    #[inline(always)]
    fn bucket_of(&self, hash: ScanHash) -> (usize, u32) {
        let (all, half) = (1 << self.depth, 1 << self.depth >> 1);
        let number = hash.reverse_bits() as usize & (all - 1);
        if number | half < self.buckets.len() {
            (number, self.depth)
        } else {
            (number & !half, self.depth - 1)
        }
    }

    /// The bucket of an entry, and about where the entry is in it.
    #[inline(always)]
    fn guess(&self, hash: ScanHash) -> (usize, usize) {
        let (number, depth) = self.bucket_of(hash);
        (number, ((u64::from(hash << depth) * self.buckets[number].len() as u64) >> 32) as usize)
    }

    /// The bucket of an entry, and how many entries of that bucket are lower.
    #[inline(always)]
    fn locate(&self, hash: ScanHash, place: Place) -> (usize, usize) {
        let ((number, mut at), wanted) = (self.guess(hash), entry(hash, place));
        let bucket = &self.buckets[number];
        if bucket.len() > INTERPOLATED_KEYS_MAX {
            return (number, bucket.partition_point(|other| *other < wanted));
        }
        while bucket.get(at).is_some_and(|other| *other < wanted) {
            at += 1;
        }
        while bucket.get(at.wrapping_sub(1)).is_some_and(|other| *other >= wanted) {
            at -= 1;
        }
        (number, at)
    }

    /// The places of the keys with this hash. The index must not be empty.
    #[inline(always)]
    pub fn places(&self, hash: ScanHash) -> impl Iterator<Item = Place> {
        let (number, at) = self.locate(hash, 0);
        let alike =
            self.buckets[number][at..].iter().take_while(move |it| (**it >> 32) as u32 == hash);
        alike.map(|entry| *entry as Place)
    }

    /// Reads the memory that a lookup needs first. The index must not be empty.
    #[inline]
    pub fn touch(&self, hash: ScanHash) -> u64 {
        let (number, at) = self.guess(hash);
        self.buckets[number].get(at).copied().unwrap_or(0)
    }

    /// Like `touch`, but also reads the end of the bucket, up to which an insertion moves entries.
    #[inline]
    pub fn touch_to_add(&self, hash: ScanHash) -> u64 {
        let (number, at) = self.guess(hash);
        let read = |at: usize| self.buckets[number].get(at).copied().unwrap_or(0);
        let last = self.buckets[number].len().saturating_sub(1);
        read(at) ^ read(at.midpoint(last)) ^ read(last)
    }

    pub fn add(&mut self, hash: ScanHash, place: Place) {
        if self.len >= self.buckets.len() * BUCKET_KEYS {
            self.split();
        }
        let (number, at) = self.locate(hash, place);
        let bucket = &mut self.buckets[number];
        if bucket.len() == bucket.capacity() {
            bucket.reserve_exact(GROWTH_KEYS.max(bucket.len() / 8));
        }
        bucket.insert(at, entry(hash, place));
        self.len += 1;
    }

    pub fn remove(&mut self, hash: ScanHash, place: Place) {
        let (number, at) = self.locate(hash, place);
        let bucket = &mut self.buckets[number];
        let removed = bucket.remove(at);
        debug_assert_eq!(removed, entry(hash, place));
        if bucket.capacity() > bucket.len() + bucket.len() / 4 + GROWTH_KEYS {
            *bucket = bucket.to_vec();
        }
        self.len -= 1;
        if self.buckets.len() > 1 && self.len < self.buckets.len() * BUCKET_KEYS / 3 {
            self.merge();
        }
    }

    pub fn replace(&mut self, hash: ScanHash, old: Place, new: Place) {
        let (number, at) = self.locate(hash, old);
        let bucket = &mut self.buckets[number];
        bucket[at] = entry(hash, new);
        if !bucket[at.saturating_sub(1)..bucket.len().min(at + 2)].is_sorted() {
            bucket.sort();
        }
    }

    fn split(&mut self) {
        let number = self.buckets.len();
        let Some(bit) = number.checked_ilog2() else { return self.buckets.push(Vec::new()) };
        let both = std::mem::take(&mut self.buckets[number - (1 << bit)]);
        let (lower, upper) = both.split_at(both.partition_point(|entry| entry << bit >> 63 == 0));
        self.buckets[number - (1 << bit)] = lower.to_vec();
        self.buckets.push(upper.to_vec());
        self.depth = bit + 1;
    }

    fn merge(&mut self) {
        let upper = self.buckets.pop().expect("there are several buckets");
        let number = self.buckets.len();
        let lower = &mut self.buckets[number - (1 << number.ilog2())];
        *lower = [&lower[..], &upper].concat();
        self.depth = number.next_power_of_two().ilog2();
        if number < self.buckets.capacity() / 4 {
            self.buckets.shrink_to_fit();
        }
    }

    /// All keys from this hash on, by their hashes.
    pub fn from(&self, hash: ScanHash) -> impl Iterator<Item = (ScanHash, Place)> {
        let starts = std::iter::successors((self.len > 0).then_some(hash), |hash| {
            (hash | ScanHash::MAX >> self.bucket_of(*hash).1).checked_add(1)
        });
        let entries =
            starts.map(|hash| self.locate(hash, 0)).flat_map(|(n, at)| &self.buckets[n][at..]);
        entries.map(|entry| ((entry >> 32) as ScanHash, *entry as Place))
    }

    /// Returns the bucket to go on from, unless it has passed all.
    pub fn evacuate(&mut self, from: usize, evacuation: &mut Evacuation) -> Option<usize> {
        (from..self.buckets.len())
            .find(|number| {
                evacuation.vec(&mut self.buckets[*number]);
                evacuation.is_paused()
            })
            .map(|number| number + 1)
    }

    /// Frees keys of one bucket of a table that is no longer used, and returns their number.
    pub fn free_some(&mut self, budget: &mut FreeBudget) -> Option<usize> {
        let bucket = self.buckets.last_mut()?;
        let keys = budget.take_up_to(bucket.len());
        bucket.truncate(bucket.len() - keys);
        self.buckets.pop_if(|bucket| bucket.is_empty());
        Some(keys)
    }
}
