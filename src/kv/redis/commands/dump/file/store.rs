//! A store outside any node, on which `cltraft import` replays an append-only file. It runs the state
//! machine's own code, without bounds. No key expires in it.

use crate::bulk_load::Loads;
use crate::collections::{Collection, Type};
use crate::entry::op::{Op, Ops, Step};
use crate::machine::functions::{Functions, Library};
use crate::redis::{Bounds, Db, Run, Writable};
use crate::{
    Data, Definitions, EntryMoment, Found, FreeBudget, Machine, NEWEST_LEVEL, SavedKey, Sessions,
    Stay, StepOutcome, Store, Stored, Users, WriteOp,
};
use raftkv_raft::{Index, Membership};
use raftkv_search::{Definition, KeyType};
use std::rc::Rc;

pub struct DetachedStore {
    store: Store,
    index: Index,
}

impl Default for DetachedStore {
    fn default() -> Self {
        let mut store = Store::scratch();
        store.set_agreed_level(NEWEST_LEVEL);
        store.count_versions_since(Some(0));
        DetachedStore { store, index: 1 }
    }
}

impl DetachedStore {
    /// The key's database must exist in raftkv.
    pub fn insert(&mut self, saved: SavedKey) {
        if !matches!(&saved.data, Data::Collection(collection) if collection.is_empty()) {
            let stored = Stored { data: saved.data, stay: Stay::until(saved.expires_at) };
            self.store.database_mut(saved.db as Db).place_stored(&saved.key, stored, self.index);
        }
    }

    pub fn execute(&mut self, op: &WriteOp<'_>, now_ms: u64) -> StepOutcome {
        self.index += 1;
        let index = self.index;
        let outcome = match op.ops() {
            Ops::One(Step { db, op: Op::Command(invocation), .. }) => {
                let keyspace = &mut Writable(&mut self.store, index);
                let mut run = Run::new((db, &invocation), (now_ms, index), keyspace, Bounds::NONE);
                let reply = run.resume(keyspace, u64::MAX).expect("nothing pauses without a limit");
                StepOutcome::Found(Found::reply(reply))
            }
            ops => self.store.apply_ops(&ops, EntryMoment { index, now_ms }).into_step(),
        };
        self.store.free_some(FreeBudget::of(usize::MAX, usize::MAX));
        outcome
    }

    /// The key's value, if it is a collection or a document.
    pub fn collection(&self, db: Db, key: &[u8]) -> Option<Collection> {
        Some(self.store.database(db)?.collection(key)?.collection)
    }

    /// Whether database 0 has a key of the type and with a prefix of this index.
    pub fn has_keys_of(&self, index: &Definition) -> bool {
        let wanted = if index.key_type == KeyType::Json { Type::Json } else { Type::Hash };
        let Some(store) = self.store.database(0) else { return false };
        index.prefixes.iter().any(|prefix| {
            let mut keys = store.keys_of_all_types(prefix, None);
            keys.any(|(key, key_type)| key_type == wanted && key.starts_with(prefix))
        })
    }

    /// Whether a command has flushed database 0 since the last call, which ends its indexes.
    pub fn take_is_flushed(&mut self) -> bool {
        std::mem::take(&mut self.store.is_flushed)
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    pub fn bytes(&self) -> usize {
        self.store.stored_bytes()
    }

    /// A state without members, which has these libraries and indexes, and the keys that live at
    /// `now_ms`.
    pub fn into_machine(
        self,
        libraries: Vec<Rc<Library>>,
        definitions: Definitions,
        now_ms: u64,
    ) -> Result<Machine, String> {
        let DetachedStore { mut store, index } = self;
        store.remove_all_due(None, EntryMoment { index, now_ms }, u64::MAX, &mut 0);
        let membership = Rc::new(Membership { level: NEWEST_LEVEL, ..Membership::default() });
        let (sessions, users) = (Sessions::default(), Users::default());
        let mut machine =
            Machine::restored(store, sessions, users, index, now_ms, membership, Loads::default());
        machine.functions = Functions::of(libraries)?;
        machine.indexes.define(definitions);
        Ok(machine)
    }

    pub fn keys(&self) -> impl Iterator<Item = SavedKey> {
        self.store.databases().flat_map(|(db, store)| {
            store.keys_of_all_types(b"", None).map(move |(key, _)| {
                let Stored { data, stay } = store.stored(key).expect("the key was just listed");
                SavedKey::new(db.into(), key.into(), data, stay.expires_at())
            })
        })
    }
}
