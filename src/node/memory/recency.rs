//! When and how often keys were read, so that eviction keeps them. Reads are not in the log, so this
//! table is no part of the state. Losing it, or confusing two keys, only makes the leader choose worse.
//!
//! ```text
//! hash of a key:  tag 16 bits | ... | number of the bucket
//! bucket:         8 tags of 2 bytes, 8 times of 4 bytes, 8 frequencies of 1 byte
//! ```
//!
//! A time is the low half of a revision, so it compares with the last change of a key. A frequency is
//! Redis's logarithmic counter, and stays 0 unless the policy needs it. A full bucket forgets the key
//! with the lowest frequency and the oldest read. The table has about one slot for each key, which is
//! 5 to 11 bytes.

use raftkv_kv::redis::Db;
use raftkv_raft::Index;
use std::cmp::Reverse;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const BUCKET_SLOTS: usize = 8;
/// With more keys than this, the table has the reads of the most recently read ones.
const RECENT_KEYS_MAX: usize = 8 * 1024 * 1024;
const RECENT_KEYS_MIN: usize = 4 * 1024;

/// Redis's `lfu-log-factor` and `lfu-decay-time`.
#[derive(Debug, Clone, Copy)]
pub struct LfuSettings {
    /// Each step of a frequency takes so many more reads than the last.
    pub log_factor: u64,
    /// The frequency of each key falls by one in this time. 0: never.
    pub decay_minutes: u64,
}

impl Default for LfuSettings {
    fn default() -> Self {
        LfuSettings { log_factor: 10, decay_minutes: 1 }
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Bucket {
    /// A free slot has the tag 0.
    tags: [u16; BUCKET_SLOTS],
    times: [u32; BUCKET_SLOTS],
    frequencies: [u8; BUCKET_SLOTS],
}

#[derive(Debug)]
pub(crate) struct Recency {
    /// Their number is a power of two.
    buckets: Vec<Bucket>,
    pub counts_reads: bool,
    pub lfu: LfuSettings,
    /// Seeds the chance of each counted read, because many may have the same time.
    reads: u64,
}

/// Part of the peer protocol: nodes report their reads by this hash.
pub(crate) fn key_hash(db: Db, key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, db.into())
}

fn tag_of(hash: u64) -> u16 {
    ((hash >> 48) as u16).max(1)
}

impl Bucket {
    fn find(&self, tag: u16) -> Option<usize> {
        self.tags.iter().position(|it| *it == tag)
    }

    fn age(&self, slot: usize, now: Index) -> u32 {
        (now as u32).wrapping_sub(self.times[slot])
    }
}

impl Recency {
    pub fn new() -> Self {
        let buckets = vec![Bucket::default(); RECENT_KEYS_MIN / BUCKET_SLOTS];
        Recency { buckets, counts_reads: false, lfu: LfuSettings::default(), reads: 0 }
    }

    /// Resizes the table by one step towards the size for so many keys.
    pub fn fit(&mut self, keys: usize) {
        let wanted = (keys / 4 * 3).clamp(RECENT_KEYS_MIN, RECENT_KEYS_MAX) / BUCKET_SLOTS;
        let buckets = self.buckets.len();
        if buckets < wanted {
            // Each read is then in both buckets that its hash may lead to, and ages out of one.
            self.buckets.extend_from_within(..);
        } else if buckets >= 8 * wanted {
            // Most keys are gone, so memory matters more than the reads that this forgets.
            self.buckets.truncate(buckets / 2);
            self.buckets.shrink_to_fit();
        }
    }

    fn place(&self, hash: u64) -> usize {
        hash as usize & (self.buckets.len() - 1)
    }

    /// Lowers the frequencies in one of so many parts of the table, so that keys do not stay for the
    /// reads of long ago.
    pub fn decay(&mut self, part: u64, parts: u64) {
        let start_of = |part: u64| (self.buckets.len() as u64 * part / parts) as usize;
        let range = start_of(part)..start_of(part + 1);
        for frequency in self.buckets[range].iter_mut().flat_map(|it| &mut it.frequencies) {
            *frequency = frequency.saturating_sub(1);
        }
    }

    /// Returns false if the read has changed nothing.
    pub fn note(&mut self, hash: u64, now: Index) -> bool {
        let (place, tag) = (self.place(hash), tag_of(hash));
        let bucket = &mut self.buckets[place];
        let worth = |slot: &usize| (bucket.frequencies[*slot], Reverse(bucket.age(*slot, now)));
        let coldest = || (0..BUCKET_SLOTS).min_by_key(worth).unwrap_or(0);
        let slot = bucket.find(tag).or_else(|| bucket.find(0)).unwrap_or_else(coldest);
        if std::mem::replace(&mut bucket.tags[slot], tag) != tag {
            bucket.frequencies[slot] = 0;
        } else if bucket.age(slot, now) == 0 && !self.counts_reads {
            return false;
        }
        bucket.times[slot] = now as u32;
        let frequency = &mut bucket.frequencies[slot];
        let odds = self.lfu.log_factor.saturating_mul((*frequency).into());
        self.reads += 1;
        if self.counts_reads && fastrand::Rng::with_seed(hash ^ self.reads).u64(..=odds) == 0 {
            *frequency = frequency.saturating_add(1);
        }
        true
    }

    /// The time of the key's last read; 0 if none is known.
    pub fn last_read(&self, hash: u64, now: Index) -> Index {
        let bucket = &self.buckets[self.place(hash)];
        bucket.find(tag_of(hash)).map_or(0, |slot| now.saturating_sub(bucket.age(slot, now).into()))
    }

    pub fn frequency(&self, hash: u64) -> u8 {
        let bucket = &self.buckets[self.place(hash)];
        bucket.find(tag_of(hash)).map_or(0, |slot| bucket.frequencies[slot])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_reads_outlast_older_ones_growth_and_the_wrap_of_the_time() {
        let (mut recency, now) = (Recency::new(), (1 << 32) + 100);
        let hash = |at: Index| key_hash(0, &at.to_be_bytes());
        (now - 20_000..=now).for_each(|at| assert!(recency.note(hash(at), at)));
        assert!(!recency.note(hash(now), now));
        (0..9).for_each(|_| recency.fit(100_000));
        assert_eq!(size_of_val(&recency.buckets[..]), 7 << 17);
        (now - 200..=now).for_each(|at| assert_eq!(recency.last_read(hash(at), now), at));
        assert_eq!(recency.last_read(hash(now - 20_000), now), 0);
        (0..9).for_each(|_| recency.fit(0));
        assert_eq!(size_of_val(&recency.buckets[..]), 7 << 14);
    }

    #[test]
    fn a_frequency_outlasts_single_reads_of_other_keys_and_decays() {
        let mut recency = Recency { counts_reads: true, ..Recency::new() };
        let hash = |key: Index| key_hash(0, &key.to_be_bytes());
        (1..=1000).for_each(|_| assert!(recency.note(hash(0), 1000)));
        (1001..100_000).for_each(|now| assert!(recency.note(hash(now), now)));
        let frequency = recency.frequency(hash(0));
        assert!((8..25).contains(&frequency), "{frequency}");
        (0..7).for_each(|part| recency.decay(part, 7));
        assert_eq!(recency.frequency(hash(0)), frequency - 1);
    }
}
