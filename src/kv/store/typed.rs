//! The keys of one database whatever their type: each is a string or a collection, never both.

use super::{Data, EventClass, KeyRecord, Meta, Note, Store, Table, Written};
use crate::collections::{Collection, Slot, Type};
use crate::history::CollectionEffect;
use crate::redis::Db;
use crate::rules::REAL_COLLECTION_SIZES;
use crate::store::ordered::merged;
use crate::{FeatureLevel, Found, Stay};
use raftkv_raft::Index;
use std::rc::Rc;

/// What a key holds. A clone costs nothing.
#[derive(Debug, Clone)]
pub struct Stored {
    pub data: Data,
    /// Only a string can have a lease.
    pub stay: Stay,
}

/// What `MEMORY USAGE` reports of a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CollectionSize {
    /// Its memory at this node, which may differ a little at another.
    Real,
    /// A higher figure that is the same at every node, so that the state may contain it.
    Replicated,
}

impl CollectionSize {
    pub fn at(level: FeatureLevel) -> Self {
        if level >= REAL_COLLECTION_SIZES {
            CollectionSize::Real
        } else {
            CollectionSize::Replicated
        }
    }
}

/// What [`Store::edit_collection`] has done.
pub(crate) struct ShortEdit {
    /// How many members are added, replaced or removed. With none, the key stays as it was.
    pub members: usize,
    pub event: &'static str,
}

impl Stored {
    fn of(record: KeyRecord<'_>) -> Self {
        Stored { data: record.data(), stay: record.stay() }
    }
}

impl Store {
    #[inline]
    pub fn collections(&self) -> &Table {
        &self.collections
    }

    /// Whether any database has a JSON document, or is receiving one.
    pub(crate) fn has_documents(&self) -> bool {
        let arriving = self.intake.unfinished.as_ref();
        self.databases().any(|(_, it)| it.collections.totals().documents > 0)
            || arriving.is_some_and(|slot| slot.collection.key_type() == Type::Json)
    }

    /// The record of a key of any type.
    pub fn record(&self, key: &[u8]) -> Option<KeyRecord<'_>> {
        self.string(key).or_else(|| self.collections.get(key))
    }

    /// A small collection is copied, which [`Store::record`] avoids.
    pub fn collection(&self, key: &[u8]) -> Option<Slot> {
        self.collections.get(key).map(|record| record.slot())
    }

    #[inline]
    pub fn is_collection(&self, key: &[u8]) -> bool {
        self.collections.get(key).is_some()
    }

    pub fn stored(&self, key: &[u8]) -> Option<Stored> {
        self.collections.get(key).or_else(|| self.string(key)).map(Stored::of)
    }

    /// The result of [`crate::ReadOp::Lengths`] for keys of all types.
    pub fn lengths(&self, db: Db, keys: &[Rc<[u8]>], size: CollectionSize) -> Found {
        let length = |key: &Rc<[u8]>| {
            let record = self.database(db)?.record(key)?;
            let is_real = size == CollectionSize::Real && record.key_type() != Type::String;
            let bytes = if is_real { record.heap_bytes() } else { record.loaded_bytes() };
            Some(u32::try_from(bytes).unwrap_or(u32::MAX))
        };
        Found::Lengths(keys.iter().map(length).collect())
    }

    /// How long a key stays, if it exists.
    pub fn stay_of(&self, key: &[u8]) -> Option<Stay> {
        self.record(key).map(|record| record.stay())
    }

    /// The keys from `start` on and before `end`, in order.
    pub fn keys_of_all_types<'a>(
        &'a self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl Iterator<Item = (&'a [u8], Type)> {
        let [strings, others] =
            [&self.strings, &self.collections].map(|table| table.between(start, end));
        merged(strings, others, |one, other| one.key < other.key).map(|it| (it.key, it.key_type()))
    }

    pub(super) fn put_slot(&mut self, slot: Slot) {
        self.garbage.add(self.collections.put_slot(slot));
    }

    /// As [`Store::stored`], but a large collection of this type leaves the store, so that nobody shares
    /// it while a command changes it. [`Store::set_stored`] or [`Store::take_back`] must follow in the
    /// same entry, or the key must be removed.
    pub(crate) fn lend(&mut self, key: &[u8], key_type: Type) -> Option<Stored> {
        let lookup = self.collections.look_up(key);
        let Some(record) = self.collections.found(lookup) else {
            return self.string(key).map(Stored::of);
        };
        let Some(tree) = record.shared_collection().filter(|it| it.key_type() == key_type) else {
            let (stored, has_type) = (Stored::of(record), record.key_type() == key_type);
            if has_type {
                self.collections.keep_for_undo(lookup, key);
            }
            return Some(stored);
        };
        let (empty, stay) = (Collection::new(tree.layout()), record.stay());
        Some(Stored { data: self.collections.exchange(lookup, key, empty)?, stay })
    }

    /// Changes the collection of a key at once. A key that does not exist has the `empty` one, and one
    /// that becomes empty is deleted. An `edit` that returns `None` has changed nothing. Returns false
    /// if the key has another type.
    #[inline]
    pub(crate) fn edit_collection(
        &mut self,
        key: &[u8],
        key_type: Type,
        empty: fn(Type) -> Collection,
        at: Index,
        mut edit: impl FnMut(&mut Collection) -> Option<ShortEdit>,
    ) -> bool {
        let lookup = self.collections.look_up(key);
        let record = self.collections.found(lookup).or_else(|| self.string(key));
        if record.is_some_and(|it| it.key_type() != key_type) {
            return false;
        }
        let (is_new, stay) = (record.is_none(), record.map_or(Stay::FOREVER, |it| it.stay()));
        let mut changed = None;
        let mut changes = |collection: &mut Collection| {
            // Malformed elements may change although the command finds no member.
            let digest = collection.digest();
            changed = edit(collection).filter(|it| it.members > 0 || collection.digest() != digest);
            changed.is_some()
        };
        let unplaced = if record.is_some_and(|it| it.shared_collection().is_some()) {
            self.collections.edit_tree(lookup, key, at, &mut changes)
        } else {
            let mut collection = record.map_or_else(|| empty(key_type), |it| it.collection());
            if !is_new {
                self.collections.keep_for_undo(lookup, key);
            }
            changes(&mut collection).then_some(collection)
        };
        let Some(ShortEdit { members, event }) = changed else { return true };
        if members > 0 {
            if is_new {
                self.note_event(EventClass::New, "new", key);
            }
            self.note_event(EventClass::Of(key_type), event, key);
            // The key itself counts as one.
            self.count_changes(members - 1);
        }
        match unplaced {
            None => self.note_changed_collection(key),
            Some(collection) => self.place_edited(key, collection, stay, at),
        }
        true
    }

    fn place_edited(&mut self, key: &[u8], collection: Collection, stay: Stay, at: Index) {
        if collection.is_empty() {
            self.remove_key(key, at);
            self.note_event(EventClass::Generic, "del", key);
        } else {
            self.place_stored(key, Stored { data: Data::Collection(collection), stay }, at);
        }
    }

    /// Puts a lent tree in the place of its placeholder, or the other way round. Returns what was there.
    pub(crate) fn exchange_lent(&mut self, key: &[u8], new: Collection) -> Collection {
        let lookup = self.collections.look_up(key);
        match self.collections.exchange(lookup, key, new) {
            Some(Data::Collection(old)) => old,
            _ => unreachable!("nothing else changes the store while a command pauses"),
        }
    }

    /// Exchanges the collection of a key. That does not count as a change.
    pub(crate) fn take_back(&mut self, key: &[u8], collection: Collection) {
        if let Some(slot) = self.collection(key) {
            self.put_slot(Slot { collection, ..slot });
        }
    }

    /// Replaces whatever the key holds.
    pub(crate) fn set_stored(&mut self, key: &[u8], stored: Stored, at: Index) {
        if self.keeps_events() && self.stay_of(key).is_none() {
            self.note_event(EventClass::New, "new", key);
        }
        self.place_stored(key, stored, at);
    }

    /// As [`Store::set_stored`], for callers that decide themselves about the event `new`.
    pub(crate) fn place_stored(&mut self, key: &[u8], Stored { data, stay }: Stored, at: Index) {
        let collection = match data {
            Data::String(value) => {
                self.put_value(key, &value, stay, at, Written::Replaced);
                return self.allow_rewrite(key, &value);
            }
            Data::Collection(collection) => collection,
        };
        let lookup = self.collections.look_up(key);
        if self.collections.found(lookup).is_none() {
            self.note_creation(key);
            if self.string(key).is_some() {
                self.delete(key, at);
            }
        }
        let meta = Meta::new(at, Stay::from_number(stay.expires_at()));
        let is_document = collection.key_type() == Type::Json;
        let put = |record: KeyRecord<'_>| self.collections.put_at(lookup, &record);
        let old = KeyRecord::of_collection(key, collection, meta, put);
        // Each write copies a whole document, so old versions would pile up within one turn.
        self.garbage.add(old.filter(|it| !is_document || it.key_type() != Type::Json));
        if is_document && let Some(undo) = &mut self.undo {
            undo.documents.remove(key);
        }
        self.note_changed_collection(key);
    }

    fn note_changed_collection(&mut self, key: &[u8]) {
        self.count_work(key.len());
        self.note_collection(CollectionEffect::Changed, key);
    }

    fn note_collection(&mut self, effect: CollectionEffect, key: &[u8]) {
        self.count_changes(1);
        self.history.record_collection(effect, key);
        self.add_note(key, Note::Collection(effect));
        self.note_event(EventClass::Unnamed, "changed", key);
    }

    /// Removes a key of any type. Returns whether it existed.
    pub(crate) fn remove_key(&mut self, key: &[u8], at: Index) -> bool {
        self.delete(key, at) || self.remove_collection(key)
    }

    #[inline]
    pub(super) fn remove_collection(&mut self, key: &[u8]) -> bool {
        let existed = self.drop_collection(key);
        if existed {
            self.note_collection(CollectionEffect::Deleted, key);
        }
        existed
    }

    /// Like `remove_collection`, but for a key that becomes a string, which is the change that streams
    /// show.
    #[inline]
    pub(super) fn drop_collection(&mut self, key: &[u8]) -> bool {
        let existed = self.is_collection(key);
        if existed {
            self.garbage.add(self.collections.remove(key));
        }
        existed
    }

    /// Changes only how long an existing key stays.
    pub(crate) fn set_stay(&mut self, key: &[u8], stay: Stay, at: Index) {
        let lookup = self.collections.look_up(key);
        if self.collections.found(lookup).is_none() {
            return self.reschedule(key, stay, at);
        }
        self.collections.set_meta(lookup, Meta::new(at, Stay::until(stay.expires_at())));
        self.note_changed_collection(key);
    }

    /// Frees it over the next turns, unless somebody shares it.
    pub fn discard_collection(&mut self, collection: Collection) {
        self.garbage.add(Some(Data::Collection(collection)));
    }
}
