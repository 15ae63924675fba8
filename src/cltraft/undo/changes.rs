//! Applies an entry, and shows what it has asked of some keys, and what they held before and after.

use super::elements::collection_of;
use crate::backup::history::apply;
use raftkv_kv::collections::{Collection, Type};
use raftkv_kv::intents::{Intent, IntentKind, visit_intents};
use raftkv_kv::redis::Db;
use raftkv_kv::redis::level_of_db;
use raftkv_kv::{Cause, Envelope, Key, Machine, Outcome, Store, Stored};
use raftkv_raft::{Entry, Index};
use std::collections::BTreeMap;

pub(crate) type DbKey = (Db, Key);

#[derive(Debug)]
pub(crate) struct KeyIntent {
    pub kind: IntentKind,
    pub element: Option<Vec<u8>>,
    pub command: &'static str,
}

impl KeyIntent {
    /// Whether a command that names an element is one for keys of this type.
    pub fn is_for(&self, key_type: Type) -> bool {
        let letters = ["i", "l", "h", "s", "zg", "x", "j"][key_type as usize];
        self.command.starts_with(|letter| letters.contains(letter))
    }
}

#[derive(Debug)]
pub(crate) struct KeyChange {
    pub intents: Vec<KeyIntent>,
    pub before: Option<Stored>,
    pub after: Option<Stored>,
    /// The revision of its last change before the entry; 0 if it was missing.
    pub modified_before: Index,
    pub is_changed: bool,
}

impl KeyChange {
    /// Whether this intent has set or removed values in a document that stays. Unlike `SET`, that keeps
    /// the lifetime, and the rest of the document.
    pub fn is_edited_by(&self, intent: &KeyIntent) -> bool {
        let stays = self.before.is_some() && self.after.is_some();
        stays && intent.kind == IntentKind::Replace && intent.is_for(Type::Json)
    }

    pub fn before_entry(store: &Store, key: &DbKey) -> Self {
        let (before, modified_before) = (stored(store, key), modified(store, key));
        KeyChange { intents: Vec::new(), before, after: None, modified_before, is_changed: false }
    }

    pub fn end_entry(&mut self, store: &Store, key: &DbKey) {
        self.after = stored(store, key);
        // A change of a stream's groups keeps its version.
        let digest = |it: &Option<Stored>| {
            collection_of(it.as_ref().map(|it| &it.data)).map(Collection::digest)
        };
        self.is_changed = self.modified_before != modified(store, key)
            || digest(&self.before) != digest(&self.after);
    }
}

pub(crate) fn stored(store: &Store, (db, key): &DbKey) -> Option<Stored> {
    store.database(*db)?.stored(key)
}

fn modified(store: &Store, (db, key): &DbKey) -> Index {
    store.database(*db).map_or(0, |it| it.modified(key))
}

pub(crate) fn keys_in(store: &Store, db: Db) -> impl Iterator<Item = &[u8]> {
    store.database(db).into_iter().flat_map(|it| it.keys_of_all_types(b"", None)).map(|it| it.0)
}

/// What an entry names.
#[derive(Debug, Default)]
pub(crate) struct EntryChange {
    pub keys: BTreeMap<DbKey, KeyChange>,
    /// The databases that it empties or exchanges, and the command that does so.
    pub flushed: BTreeMap<Db, &'static str>,
}

impl EntryChange {
    /// Looks at the keys of those intents for which `is_wanted` holds.
    pub fn before(entry: &Entry, store: &Store, is_wanted: &dyn Fn(&Intent<'_>) -> bool) -> Self {
        let mut change = EntryChange::default();
        visit_intents(Envelope::command_in(&entry.payload), &mut |intent| match intent.kind {
            // A flush of all names every database that there could be.
            IntentKind::Flush
                if level_of_db(intent.db) > 0
                    && store.database(intent.db).is_none()
                    && intent.command != "swapdb" => {}
            IntentKind::Flush => drop(change.flushed.insert(intent.db, intent.command)),
            IntentKind::RemoveRange => {
                let end = intent.element.filter(|end| *end != [0]);
                if end.is_some_and(|end| end <= intent.key) {
                    return;
                }
                for record in store.strings().between(intent.key, end) {
                    let intent = Intent { key: record.key, element: None, ..intent };
                    change.add(&intent, store, is_wanted);
                }
            }
            _ => change.add(&intent, store, is_wanted),
        });
        change
    }

    fn add(&mut self, intent: &Intent<'_>, store: &Store, is_wanted: &dyn Fn(&Intent<'_>) -> bool) {
        if is_wanted(intent) {
            let place = self.keys.entry((intent.db, intent.key.into()));
            let change = place.or_insert_with_key(|key| KeyChange::before_entry(store, key));
            let (Intent { kind, command, .. }, element) =
                (*intent, intent.element.map(<[u8]>::to_vec));
            change.intents.push(KeyIntent { kind, element, command });
        }
    }

    /// Returns false, and forgets everything, if the state machine has refused the whole entry.
    pub fn apply(&mut self, entry: &Entry, machine: &mut Machine) -> Result<bool, String> {
        let outcome = apply(machine, entry)?;
        let is_refused = matches!(
            outcome,
            Some(Outcome::Refused(_) | Outcome::Transaction(None) | Outcome::Swapped(false))
        ) || outcome
            .as_ref()
            .and_then(Outcome::as_reply)
            .is_some_and(|it| Cause::of_reply(it) == Some(Cause::ReadOnly));
        for (key, change) in &mut self.keys {
            change.end_entry(machine.store(), key);
        }
        // A long answer of etcd's, or of a session, looks like a refusal.
        if is_refused && !self.keys.values().any(|it| it.is_changed) {
            *self = EntryChange::default();
            return Ok(false);
        }
        Ok(true)
    }
}
