//! The keys of one moment, one by one, while the store keeps changing. Nothing is copied at first: the
//! collections share their trees with the store, and a view keeps the old strings.

use super::keys::SavedKey;
use super::returns::Returns;
use crate::kv::collections::{Collection, Collections};
use crate::kv::redis::Db;
use crate::kv::store::View;
use crate::kv::{Data, EntryMoment, Key, Machine, Store};
use std::collections::BTreeSet;
use std::ops::Bound;

/// All keys of a database were replaced at once, or too many old strings had to be kept.
#[derive(Debug)]
pub(crate) struct MomentIsLost;

#[derive(Default)]
pub(crate) struct KeysOfMoment {
    /// From database 0 on.
    databases: Vec<(Collections, View)>,
    /// The collections to which held jobs have returned. They replace those of the same names.
    returned: Vec<SavedKey>,
    replaced: BTreeSet<(Db, Key)>,
    db: usize,
    /// In that database: the next collection, and the last string.
    rank: usize,
    last: Option<Key>,
}

impl KeysOfMoment {
    pub fn of(machine: &mut Machine) -> Self {
        assert!(!machine.is_applying(), "no reader sees a part of an entry");
        let at = EntryMoment { index: machine.applied_revision(), now_ms: machine.clock_ms() };
        let mut returns = Returns::new(machine.queues(), machine.membership().level, at);
        let (replaced, store) = (returns.keys().clone(), machine.store_to_read());
        for (db, key) in &replaced {
            if let Some(stored) = store.database(*db).and_then(|it| it.stored(key)) {
                let expires_at = stored.stay.expires_at();
                returns.withholds(&SavedKey::new(
                    (*db).into(),
                    key.clone(),
                    stored.data,
                    expires_at,
                ));
            }
        }
        let count = store.saved_databases().count();
        let freeze = |db| {
            let store = store.database_mut(db as Db);
            (store.collections().clone(), store.open_view((Bound::Unbounded, Bound::Unbounded)))
        };
        let databases = (0..count).map(freeze).collect();
        KeysOfMoment { databases, returned: returns.finish(), replaced, ..Self::default() }
    }

    /// The collections of all databases, without the first so many.
    pub fn collections_from(&self, mut skipped: usize) -> impl Iterator<Item = &Collection> {
        self.databases.iter().flat_map(move |(collections, _)| {
            let first = skipped.min(collections.len());
            skipped -= first;
            collections.iter(first..usize::MAX).map(|slot| &slot.collection)
        })
    }

    pub fn is_at_end(&self) -> bool {
        self.db == self.databases.len() && self.returned.is_empty()
    }

    /// Takes one short step. `None`: that step has found no key of the moment.
    pub fn next(&mut self, store: &Store) -> Result<Option<SavedKey>, MomentIsLost> {
        let Some((collections, view)) = self.databases.get(self.db) else {
            return Ok(self.returned.pop());
        };
        // Only the view of database 0 learns that a snapshot has replaced the whole store.
        if view.is_lost() || self.databases[0].1.is_lost() {
            return Err(MomentIsLost);
        }
        if let Some(slot) = collections.iter(self.rank..usize::MAX).next() {
            self.rank += 1;
            let is_replaced = self.replaced.contains(&(self.db as Db, slot.key.clone()));
            return Ok((!is_replaced).then(|| SavedKey::of_slot(self.db, slot)));
        }
        let store = store.database(self.db as Db).ok_or(MomentIsLost)?;
        let after = self.last.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let changed = store.changed_under(view, (after, Bound::Unbounded)).next();
        let present =
            store.items((after, Bound::Unbounded)).next().map(|(key, it)| (key, Some(it)));
        // Of two equal keys, this is the first.
        let Some((key, item)) = changed.into_iter().chain(present).min_by_key(|(key, _)| *key)
        else {
            (self.db, self.rank, self.last) = (self.db + 1, 0, None);
            return Ok(None);
        };
        self.last = Some(key.clone());
        // A lease that has ended since then has no time left.
        let ttl_of = |id| store.leases().get(id).map_or(0, |lease| lease.ttl_ms);
        Ok(item.map(|item| SavedKey {
            lease_ms: item.stay.lease().map(ttl_of),
            ..SavedKey::new(
                self.db,
                key.clone(),
                Data::String(item.value.clone()),
                item.expires_at(),
            )
        }))
    }

    pub fn end(self, machine: &mut Machine) {
        drop(self.returned);
        for (collections, _) in self.databases {
            machine.store_to_read().discard_collections(collections);
        }
    }
}
