//! `SWAPDB` of large databases, which exchange their tables in constant time.
//!
//! No key is written, so whoever follows changes has to start over, as after a flush. A snapshot goes
//! on, because its pins move with the tables.

use super::{EventClass, Store};
use crate::redis::Db;
use crate::rules::EXCHANGED_TABLES;
use raftkv_raft::Index;
use std::mem::swap;

/// Two databases with no more keys together move them one by one. Part of the log's format.
const MOVED_KEYS_MAX: usize = 1024;

impl Store {
    pub(crate) fn may_exchange_tables(&self) -> bool {
        self.total_keys() > MOVED_KEYS_MAX
    }

    /// Returns false, and does nothing, if the keys have to move one by one. The databases must differ.
    #[cold]
    pub(crate) fn exchange_tables(&mut self, mut dbs: [Db; 2], at: Index) -> bool {
        dbs.sort_unstable();
        let both = || dbs.iter().filter_map(|db| self.database(*db));
        if self.agreed_level < EXCHANGED_TABLES
            || self.can_undo()
            || both().map(Store::key_count).sum::<usize>() <= MOVED_KEYS_MAX
            || both().any(|store| store.strings.has_leases())
        {
            return false;
        }
        let mut upper = std::mem::take(self.database_mut(dbs[1]));
        let lower = self.database_mut(dbs[0]);
        swap(&mut lower.strings, &mut upper.strings);
        swap(&mut lower.collections, &mut upper.collections);
        upper.strings.revoke_pins(usize::MAX);
        *self.database_mut(dbs[1]) = upper;
        if dbs[0] == 0 {
            self.note_change(at);
            // A snapshot has no versions for the keys of other databases, so they all begin anew.
            self.counted_since = self.counted_since.map(|_| at + 1);
            self.history.start_after(at);
            self.history.lack_collections_upto(at);
        } else {
            self.count_changes(1);
        }
        for db in dbs {
            self.database_mut(db).note_event(EventClass::Flushed, "swapdb", b"");
        }
        self.note_creation_of_all();
        self.set_exchanged_at(at);
        true
    }

    /// The last entry that has exchanged tables; 0 if none has.
    pub fn exchanged_at(&self) -> Index {
        self.exchanged_at
    }

    pub(crate) fn set_exchanged_at(&mut self, at: Index) {
        self.exchanged_at = at;
        for other in &mut self.others.0 {
            other.exchanged_at = at;
        }
    }

    /// What `WATCH` compares. One entry may have written a key of this name in both databases, so an
    /// exchange counts as a change of every key.
    pub(crate) fn watched_version(&self, key: &[u8]) -> Index {
        self.record(key).map_or(0, |record| record.modified().max(self.exchanged_at))
    }
}
