//! The keys of one moment, one by one, while the store keeps changing. Nothing is copied at first,
//! because each table has a pin. A table that is flushed or exchanged keeps its pins.

use super::keys::SavedKey;
use super::returns::Returns;
use crate::collections::{Collection, Type};
use crate::redis::Db;
use crate::table::{ALL_KEYS, Pin, PinKind};
use crate::{EntryMoment, Key, Machine, Store};
use std::collections::{BTreeSet, VecDeque};

const PIN_IS_FIRM: &str = "a firm pin keeps its table";

#[derive(Default)]
pub(crate) struct KeysOfMoment {
    /// The tables that are not read yet, with their databases.
    tables: VecDeque<(Db, Pin)>,
    /// Further pins of the collections, for a pass before that.
    surveyed: Vec<Pin>,
    /// The collections to which held jobs have returned. They replace those of the same names.
    returned: Vec<SavedKey>,
    replaced: BTreeSet<(Db, Key)>,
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
        let mut keys = KeysOfMoment { returned: returns.finish(), replaced, ..Self::default() };
        for db in 0..store.saved_databases().count() as Db {
            let store = store.database_mut(db);
            if db > 0 && store.key_count() == 0 {
                continue;
            }
            keys.surveyed.push(store.collections.pin(ALL_KEYS, PinKind::Firm(at.index)));
            keys.tables.push_back((db, store.collections.pin(ALL_KEYS, PinKind::Firm(at.index))));
            keys.tables.push_back((db, store.strings.pin(ALL_KEYS, PinKind::Firm(at.index))));
        }
        keys
    }

    /// Shows up to `count` further collections to `visit`. Returns whether it had shown all before.
    pub fn survey(
        &mut self,
        store: &Store,
        count: usize,
        mut visit: impl FnMut(&Collection),
    ) -> bool {
        let Some(pin) = self.surveyed.last() else { return true };
        let mut last = None;
        for (key, record) in store.table_of(pin).expect(PIN_IS_FIRM).pinned(pin).take(count) {
            if let Some(record) = record {
                visit(&record.collection());
            }
            last = Some(key);
        }
        match last {
            Some(key) => pin.advance_past(key),
            None => drop(self.surveyed.pop()),
        }
        false
    }

    pub fn is_at_end(&self) -> bool {
        self.tables.is_empty() && self.returned.is_empty()
    }

    /// Takes one short step. `None`: that step has found no key of the moment.
    pub fn next(&mut self, store: &Store) -> Option<SavedKey> {
        let Some(&(db, ref pin)) = self.tables.front() else { return self.returned.pop() };
        let table = store.table_from(db, pin).expect(PIN_IS_FIRM);
        let Some((key, record)) = table.pinned(pin).next() else {
            self.tables.pop_front();
            return None;
        };
        pin.advance_past(key);
        let is_replaced =
            |of: Type| of != Type::String && self.replaced.contains(&(db, key.into()));
        // A lease that has ended since then has no time left.
        let ttl_of = |id| store.leases().get(id).map_or(0, |lease| lease.ttl_ms);
        record.filter(|record| !is_replaced(record.key_type())).map(|record| SavedKey {
            lease_ms: record.stay().lease().map(ttl_of),
            ..SavedKey::new(db.into(), key.into(), record.data(), record.stay().expires_at())
        })
    }
}
