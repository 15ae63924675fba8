//! Finds the place of a key among those that a script has used. A script that deletes by a pattern uses
//! very many, so this holds only their places, in an open table that is at most half full.

use raftkv_kv::redis::Db;
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Place 0 is never stored, and marks a free slot.
#[derive(Default)]
pub(super) struct Places(Vec<u32>);

impl Places {
    pub fn with_capacity(keys: usize) -> Self {
        Places(vec![0; 2 * keys.next_power_of_two()])
    }

    pub fn capacity(&self) -> usize {
        self.0.len() / 2
    }

    /// The first slot for this key that is free, or whose place `matches`.
    fn slot(&self, db: Db, key: &[u8], matches: impl Fn(usize) -> bool) -> usize {
        // Clients do not know the seed, so they cannot choose keys that collide.
        static SEED: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(()));
        let mask = self.0.len() - 1;
        let mut slot = xxh3_64_with_seed(key, *SEED ^ u64::from(db)) as usize & mask;
        while self.0[slot] != 0 && !matches(self.0[slot] as usize) {
            slot = (slot + 1) & mask;
        }
        slot
    }

    pub fn find(&self, db: Db, key: &[u8], matches: impl Fn(usize) -> bool) -> Option<usize> {
        let place = if self.0.is_empty() { 0 } else { self.0[self.slot(db, key, matches)] };
        (place != 0).then_some(place as usize)
    }

    /// The place must be below the capacity.
    pub fn insert(&mut self, db: Db, key: &[u8], place: usize) {
        let slot = self.slot(db, key, |_| false);
        self.0[slot] = u32::try_from(place).expect("no memory holds 2^32 keys of a script");
    }

    /// Only the newest key can leave, because no other has passed its slot.
    pub fn remove_newest(&mut self, db: Db, key: &[u8], place: usize) {
        let slot = self.slot(db, key, |other| other == place);
        self.0[slot] = 0;
    }
}
