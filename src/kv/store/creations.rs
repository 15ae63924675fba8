//! The keys that the newest entries have created. The store keeps nothing of a removed key, so only this
//! can tell whether a key that was missing at `WATCH`, and is missing at `EXEC`, has existed in between.
//!
//! It is a ring of hashes, oldest first, with 16 bytes for each creation. Overwriting or removing a key
//! adds nothing. It errs only towards a conflict: if two hashes collide, if the ring has dropped a
//! creation after the `WATCH`, or if databases have exchanged their tables since.
//!
//! From [`SAVED_CREATIONS`] on the ring is a part of the state, so each creation decides where it ends.
//! A key counts as created when it enters a table, even if it replaces a key of the other table. Below
//! that level a node knows only the entries that it has applied itself, and no entry may depend on it.
//!
//! ```text
//! index 8 after which all creations are listed; for each: index 8 of its entry, hash 4
//! ```

use super::{Note, Store};
use crate::redis::Db;
use crate::rules::SAVED_CREATIONS;
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_sized, put_u32, put_u64};
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The length of the ring. It decides the results of entries.
const CREATIONS_MAX: usize = 64 * 1024;
/// A lookup follows one of so many chains through the ring.
const CHAINS: usize = 1024;
const ENCODED_CREATION_BYTES: usize = size_of::<Index>() + size_of::<u32>();
/// In a watched version: the other bits are a log index after which the key did not exist.
const ABSENT: Index = 1 << 63;

/// The version to watch for a key that did not exist after the entry with this log index.
pub fn version_of_absent_key(index: Index) -> Index {
    ABSENT | index
}

/// The index in such a version. No key has ever matched the highest version, and that stays so.
pub fn absent_since(version: Index) -> Option<Index> {
    version.checked_sub(ABSENT).filter(|_| version != Index::MAX)
}

struct Creation {
    /// The log index of its entry.
    index: Index,
    hash: u32,
    /// How many places earlier the previous creation of its chain is.
    distance: u32,
}

/// All databases share it.
#[derive(Default)]
pub(crate) struct Creations {
    ring: VecDeque<Creation>,
    /// The ring has all creations of later entries.
    complete_after: Index,
    /// How many creations the ring has ever had, and that number at the newest one of each chain.
    count: u64,
    chain_ends: Vec<u64>,
    /// Those of the entry that is being applied. If it is as long as the ring, it may lack some.
    present: Vec<u32>,
}

fn hash_of(db: Db, key: &[u8]) -> u32 {
    xxh3_64_with_seed(key, db.into()) as u32
}

impl Creations {
    pub fn unknown_upto(index: Index) -> Self {
        Creations { complete_after: index, ..Creations::default() }
    }

    fn push(&mut self, index: Index, hash: u32) {
        if self.ring.len() == CREATIONS_MAX
            && let Some(oldest) = self.ring.pop_front()
        {
            self.complete_after = oldest.index;
        }
        if self.chain_ends.is_empty() {
            self.chain_ends = vec![0; CHAINS];
        }
        self.count += 1;
        let previous = std::mem::replace(&mut self.chain_ends[hash as usize % CHAINS], self.count);
        let distance = u32::try_from(self.count - previous).unwrap_or(u32::MAX);
        self.ring.push_back(Creation { index, hash, distance });
    }

    /// A recording may name a key more often than the execution of its entry, so each counts once.
    #[inline(never)]
    fn end_entry(&mut self, index: Index) {
        if self.present.len() == CREATIONS_MAX {
            *self = Creations::unknown_upto(index);
            return;
        }
        if self.present.len() > 1 {
            self.present.sort_unstable();
            self.present.dedup();
        }
        while let Some(hash) = self.present.pop() {
            self.push(index, hash);
        }
    }

    fn may_have(&self, hash: u32, after: Index) -> bool {
        if after < self.complete_after {
            return true;
        }
        let chain_end = self.chain_ends.get(hash as usize % CHAINS).copied().unwrap_or(0);
        let mut age = self.count - chain_end;
        while let Some(place) = (self.ring.len() as u64).checked_sub(age + 1)
            && let creation = &self.ring[place as usize]
            && creation.index > after
        {
            if creation.hash == hash {
                return true;
            }
            age += u64::from(creation.distance);
        }
        false
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        put_sized(out, |out| {
            put_u64(out, self.complete_after);
            for creation in &self.ring {
                put_u64(out, creation.index);
                put_u32(out, creation.hash);
            }
        });
    }

    pub fn encoded_bytes(&self) -> usize {
        size_of::<u32>() + size_of::<Index>() + self.ring.len() * ENCODED_CREATION_BYTES
    }

    /// Reads what [`Creations::encode`] has written after the length.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        const WHAT: &str = "snapshot: created keys";
        let mut reader = Reader::new(bytes);
        let mut creations = Creations::unknown_upto(reader.u64(WHAT)?);
        while !reader.is_empty() && creations.ring.len() < CREATIONS_MAX {
            creations.push(reader.u64(WHAT)?, reader.u32(WHAT)?);
        }
        reader.finish(WHAT).map(|()| creations)
    }
}

/// Shows no contents, because equal states may have different ones below [`SAVED_CREATIONS`].
impl fmt::Debug for Creations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Creations")
    }
}

impl Store {
    /// Whether a transaction that watches this version of a key may go on. Call it on database 0.
    pub fn is_unchanged(&self, db: Db, key: &[u8], version: Index) -> bool {
        let found = self.database(db).map_or(0, |it| it.watched_version(key));
        found == version
            || (found == 0
                && self.agreed_level >= SAVED_CREATIONS
                && absent_since(version).is_some_and(|it| !self.may_have_created(db, key, it)))
    }

    /// Whether an entry after this log index may have created the key.
    pub fn may_have_created(&self, db: Db, key: &[u8], after: Index) -> bool {
        self.creations.borrow().may_have(hash_of(db, key), after)
    }

    #[inline]
    pub(super) fn note_creation(&self, key: &[u8]) {
        if self.is_recording() {
            return self.add_note_with(key, &[], Note::Created);
        }
        let present = &mut self.creations.borrow_mut().present;
        if present.len() < CREATIONS_MAX {
            present.push(hash_of(self.events.db, key));
        }
    }

    pub(super) fn note_creation_of_all(&self) {
        self.creations.borrow_mut().present.resize(CREATIONS_MAX, 0);
    }

    /// A transaction begins. Returns the place to which [`Store::take_back_creations`] goes back.
    pub(super) fn mark_creations(&self) -> usize {
        self.creations.borrow().present.len()
    }

    /// Nodes give up a transaction at different steps, so nothing of it may stay.
    pub(super) fn take_back_creations(&self, mark: usize) {
        self.creations.borrow_mut().present.truncate(mark);
    }

    /// The hashes of the keys that the present entry has created so far.
    pub(crate) fn present_creations(&self) -> BTreeSet<u32> {
        self.creations.borrow().present.iter().copied().collect()
    }

    /// The entry with this log index has ended.
    #[inline]
    pub(crate) fn settle_creations(&self, index: Index) {
        let mut creations = self.creations.borrow_mut();
        if !creations.present.is_empty() {
            creations.end_entry(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ring_is_exact_until_it_has_dropped_a_later_creation_and_so_is_its_copy() {
        let (mut creations, mut rng) = (Creations::default(), fastrand::Rng::with_seed(1));
        let hashes: Vec<u32> = (0..CREATIONS_MAX + 1000).map(|_| rng.u32(..100_000)).collect();
        (1..).zip(&hashes).for_each(|(index, hash)| creations.push(index, *hash));
        let mut bytes = Vec::new();
        creations.encode(&mut bytes);
        assert_eq!(bytes.len(), creations.encoded_bytes());
        let copy = Creations::decode(&bytes[4..]).unwrap();
        for after in [999, 1000, 40_000, hashes.len() - 1, hashes.len()] {
            let later = BTreeSet::from_iter(&hashes[after..]);
            for hash in (0..2000).chain(hashes[after - 1..].iter().take(2).copied()) {
                let found = [&creations, &copy].map(|it| it.may_have(hash, after as Index));
                assert_eq!(found, [after < 1000 || later.contains(&hash); 2], "{hash}, {after}");
            }
        }
        assert!(Creations::decode(&bytes[4..bytes.len() - 1]).is_err());
        assert!(Creations::decode(&[&bytes[4..], &[0; ENCODED_CREATION_BYTES]].concat()).is_err());
    }
}
