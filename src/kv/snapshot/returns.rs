//! Puts the jobs that the cluster holds for workers back into a copy of the state. A copy has no
//! connections, so nobody could confirm them. Only the keys that this changes are kept in memory.

use super::keys::SavedKey;
use crate::redis::Db;
use crate::{
    Data, EntryMoment, FeatureLevel, Holder, Key, PARKED_PREFIX, Queues, Stay, Store, Stored,
};
use std::collections::BTreeSet;

pub(super) struct Returns {
    queues: Queues,
    /// The keys that a return may change.
    keys: BTreeSet<(Db, Key)>,
    store: Store,
    at: EntryMoment,
}

impl Returns {
    pub fn new(queues: &Queues, level: FeatureLevel, at: EntryMoment) -> Self {
        let mut keys = BTreeSet::new();
        for hold in queues.holds() {
            let parked = [PARKED_PREFIX, &hold.key].concat();
            let names = [&hold.key[..], &parked].into_iter().chain(hold.moved_to.as_deref());
            keys.extend(names.map(|name| (hold.db, Key::from(name))));
        }
        keys.extend(queues.deliveries().keys().map(|(db, key)| (db, Key::from(key))));
        let mut store = Store::scratch();
        store.set_agreed_level(level);
        Returns { queues: queues.clone(), keys, store, at }
    }

    pub fn keys(&self) -> &BTreeSet<(Db, Key)> {
        &self.keys
    }

    /// Takes note of a key. Returns true if [`Returns::finish`] decides what it holds.
    pub fn withholds(&mut self, saved: &SavedKey) -> bool {
        let db = saved.db as Db;
        if self.keys.is_empty() || !self.keys.contains(&(db, saved.key.clone())) {
            return false;
        }
        let is_collection = matches!(saved.data, Data::Collection(_));
        // Of a string, only the type matters.
        let data = if is_collection { saved.data.clone() } else { Data::String([].into()) };
        let stored = Stored { data, stay: Stay::until(saved.expires_at) };
        self.store.database_mut(db).place_stored(&saved.key, stored, self.at.index);
        is_collection
    }

    /// The withheld collections with their jobs, and the queues that had become empty.
    pub fn finish(mut self) -> Vec<SavedKey> {
        let deliveries = self.queues.deliveries();
        let change = deliveries.settlement_in_doubt(deliveries.open().map(|(index, _)| index));
        self.queues.apply(change, &mut self.store, self.at);
        let holders: Vec<Holder> = self.queues.holds().map(|hold| hold.holder).collect();
        self.queues.give_back(&holders, &mut self.store, self.at);
        let of_database = |(db, store): (Db, &Store)| {
            let slots = store.collections().iter(0..usize::MAX);
            slots.map(|record| SavedKey::of_slot(db.into(), &record.slot())).collect::<Vec<_>>()
        };
        self.store.databases().flat_map(of_database).collect()
    }
}
