//! Tells whether a key that a client watches has been created, even if it is gone again. The store keeps
//! nothing of a removed key, so its version cannot tell. This is no part of the state.

use super::{Note, Store};
use crate::kv::redis::Db;
use crate::raft::Index;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The watched keys of all databases, by their hashes. A collision only makes a transaction conflict.
#[derive(Debug, Clone, Default)]
pub(super) struct Creations(Rc<RefCell<BTreeMap<u64, WatchedKey>>>);

#[derive(Debug, Default)]
struct WatchedKey {
    watches: usize,
    /// The revision that has last created it; 0 if none has since it is watched.
    created: Index,
}

/// The store notes the creations of a key until this is dropped.
#[derive(Debug)]
pub(crate) struct CreationWatch {
    creations: Creations,
    hash: u64,
}

fn hash_of(db: Db, key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, db.into())
}

impl CreationWatch {
    /// Also true if that is unknown, because a snapshot has replaced the store.
    pub fn was_created_after(&self, revision: Index, store: &Store) -> bool {
        !Rc::ptr_eq(&self.creations.0, &store.events.creations.0)
            || self.creations.0.borrow()[&self.hash].created > revision
    }
}

impl Drop for CreationWatch {
    fn drop(&mut self) {
        if let Entry::Occupied(mut key) = self.creations.0.borrow_mut().entry(self.hash) {
            key.get_mut().watches -= 1;
            if key.get().watches == 0 {
                key.remove();
            }
        }
    }
}

impl Store {
    pub(crate) fn watch_creation(&self, db: Db, key: &[u8]) -> CreationWatch {
        let (creations, hash) = (self.events.creations.clone(), hash_of(db, key));
        creations.0.borrow_mut().entry(hash).or_default().watches += 1;
        CreationWatch { creations, hash }
    }

    pub(super) fn note_creation_of_all(&self, at: Index) {
        for key in self.events.creations.0.borrow_mut().values_mut() {
            key.created = at;
        }
    }

    #[inline]
    pub(super) fn note_creation(&self, key: &[u8], at: Index) {
        self.add_note(key, Note::Created);
        let mut watched = self.events.creations.0.borrow_mut();
        if !watched.is_empty() {
            watched.entry(hash_of(self.events.db, key)).and_modify(|key| key.created = at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::Stay;

    #[test]
    fn a_watch_sees_later_creations_in_its_database_until_the_store_is_replaced() {
        let mut store = Store::default();
        let watches = [store.watch_creation(0, b"a"), store.watch_creation(2, b"a")];
        drop(store.watch_creation(2, b"a"));
        store.database_mut(2).put(b"a", b"1", Stay::FOREVER, 5);
        store.flush_all(6);
        let created =
            |after, store| watches.each_ref().map(|it| it.was_created_after(after, store));
        assert_eq!((created(4, &store), created(5, &store)), ([false, true], [false, false]));
        assert_eq!(created(5, &Store::default()), [true, true]);
        drop(watches);
        assert!(store.events.creations.0.borrow().is_empty());
    }
}
