//! Redis's databases. The store of the state machine is database 0, which alone has leases, revisions
//! and a history. It owns a further store for each of the others, up to the highest one that was used.

use super::{Store, Table};
use crate::collections::{Digests, SLOT_BYTES, Slot};
use crate::redis::Db;
use raftkv_raft::Index;
use std::fmt;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Databases 1 and up.
#[derive(Default)]
pub(super) struct Others(pub Vec<Store>);

impl Store {
    /// `None`: it was never used.
    #[inline]
    pub fn database(&self, db: Db) -> Option<&Store> {
        match usize::from(db).checked_sub(1) {
            None => Some(self),
            Some(at) => self.others.0.get(at),
        }
    }

    /// If a transaction is open, it includes this database from now on.
    #[inline]
    pub fn database_mut(&mut self, db: Db) -> &mut Store {
        let Some(at) = usize::from(db).checked_sub(1) else { return self };
        while self.others.0.len() <= at {
            let mut other = Store::scratch();
            other.events = self.events.of_database(self.others.0.len() as Db + 1);
            other.creations = self.creations.clone();
            other.exchanged_at = self.exchanged_at;
            self.others.0.push(other);
        }
        let other = &mut self.others.0[at];
        if self.undo.is_some() && other.undo.is_none() {
            other.begin();
        }
        other
    }

    /// Each database that was used, with its number.
    pub fn databases(&self) -> impl Iterator<Item = (Db, &Store)> {
        (0..).zip(std::iter::once(self).chain(&self.others.0))
    }

    /// The databases up to the highest one that has keys. Unlike [`Store::databases`], these are the
    /// same at every node: one that has loaded a snapshot does not know which others were used before.
    pub fn saved_databases(&self) -> impl Iterator<Item = &Store> {
        let highest = self.others.0.iter().rposition(|other| other.key_count() > 0);
        std::iter::once(self).chain(&self.others.0[..highest.map_or(0, |at| at + 1)])
    }

    /// The keys of all types in this database.
    pub fn key_count(&self) -> usize {
        self.len() + self.collections.len()
    }

    /// The key with this rank below [`Store::key_count`]. Collections come before strings.
    pub fn key_at(&self, rank: usize) -> Option<&[u8]> {
        let of_string = || self.strings.at(rank - self.collections.len());
        self.collections.at(rank).or_else(of_string).map(|record| record.key)
    }

    /// The keys of all types in all databases.
    pub fn total_keys(&self) -> usize {
        self.databases().map(|(_, store)| store.key_count()).sum()
    }

    /// How many keys of this database expire, and the mean of their times in milliseconds of Unix time.
    pub fn expiry_figures(&self) -> (usize, Option<u64>) {
        let (strings, collections) = (self.strings.totals(), self.collections.totals());
        let keys = strings.expiring + collections.expiring;
        (
            keys,
            (strings.expiry_sum + collections.expiry_sum)
                .checked_div(keys as u128)
                .map(|mean| mean as u64),
        )
    }

    /// How many keys of all types in all databases expire.
    pub fn total_expiring(&self) -> usize {
        self.databases().map(|(_, store)| store.expiry_figures().0).sum()
    }

    /// The bytes of their names and values. A collection counts with its length in a snapshot.
    pub fn total_bytes(&self) -> usize {
        let own = |it: &Store| {
            it.bytes() + it.collections.totals().bytes + it.collections.len() * SLOT_BYTES
        };
        own(self)
            + self.others.0.iter().map(own).sum::<usize>()
            + self.intake.unfinished.as_ref().map_or(0, Slot::snapshot_bytes)
    }

    /// Whether there is anything besides the strings of database 0, which is all that nodes below
    /// feature level 7 know.
    pub(crate) fn has_redis_data(&self) -> bool {
        !self.collections.is_empty()
            || self.intake.id != 0
            || self.others.0.iter().any(|other| other.key_count() > 0)
    }

    /// Memory of all keys, values, held jobs and search indexes, in bytes. It does not include sessions,
    /// the history of changes, and old records that a snapshot still needs.
    #[inline]
    pub fn stored_bytes(&self) -> usize {
        let own =
            |it: &Store| it.strings.totals().stored_bytes + it.collections.totals().stored_bytes;
        let unfinished =
            self.intake.unfinished.as_ref().map_or(0, |slot| slot.collection.heap_bytes());
        let bytes = own(self) + self.others.0.iter().map(own).sum::<usize>() + unfinished;
        (bytes + self.reclaimed.index_bytes + self.reclaimed.held_bytes)
            .max(self.reclaimed.stored_bytes_min)
    }

    pub(crate) fn digests(&self) -> Digests {
        self.sum_digests(Table::complete_digests)
    }

    /// An empty database adds nothing, so nodes agree however many they have in memory.
    #[inline]
    pub(super) fn sum_digests(&self, of_strings: impl Fn(&Table) -> Digests) -> Digests {
        let own = |store: &Store| {
            let mut digests = of_strings(&store.strings);
            digests.add(store.collections.totals().digests);
            digests
        };
        let mut digests = own(self);
        for (db, store) in (1..).zip(&self.others.0).filter(|(_, store)| store.key_count() > 0) {
            digests.add(digests_of_database(db, own(store)));
        }
        digests
    }

    /// See [`Table::settle_hashes`].
    pub(crate) fn settle_hashes(&mut self) {
        self.strings.settle_hashes();
        self.others.0.iter_mut().for_each(Store::settle_hashes);
    }

    pub(crate) fn flush_all(&mut self, at: Index) {
        (0..=self.others.0.len()).for_each(|db| self.database_mut(db as Db).flush(at));
    }
}

/// What a database with keys, other than database 0, adds to the digest of the store.
pub(crate) fn digests_of_database(db: Db, of_keys: Digests) -> Digests {
    let bytes = db.to_be_bytes();
    let name = bytes.strip_prefix(&[0]).unwrap_or(&bytes);
    Digests { old: xxh3_64_with_seed(name, of_keys.old), new: xxh3_64_with_seed(name, of_keys.new) }
}

/// Shows only keys, so equal states look alike.
impl fmt::Debug for Others {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let filled = (1..).zip(&self.0).filter(|(_, store): &(Db, _)| store.key_count() > 0);
        f.debug_map().entries(filled.map(|(db, it)| (db, (&it.strings, &it.collections)))).finish()
    }
}
