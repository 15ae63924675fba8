//! The keys of one database whatever their type: each is a string or a collection, never both.

use super::{EventClass, Key, Store, Value};
use crate::kv::Stay;
use crate::kv::collections::{Collection, Collections, Slot, Type};
use crate::kv::history::CollectionEffect;
use crate::kv::tree::merged;
use crate::raft::Index;

/// What a key holds. A clone costs nothing.
#[derive(Debug, Clone)]
pub(crate) struct Stored {
    pub data: Data,
    /// Only a string can have a lease.
    pub stay: Stay,
}

#[derive(Debug, Clone)]
pub(crate) enum Data {
    String(Value),
    Collection(Collection),
}

impl Data {
    /// What a copy of it takes once nothing is shared. It is the same at every node.
    pub fn bytes(&self) -> usize {
        match self {
            Data::String(value) => value.len(),
            Data::Collection(collection) => collection.tree_bytes(),
        }
    }

    pub fn key_type(&self) -> Type {
        match self {
            Data::String(_) => Type::String,
            Data::Collection(collection) => collection.key_type(),
        }
    }
}

impl Store {
    pub(crate) fn collections(&self) -> &Collections {
        &self.collections
    }

    #[inline]
    pub(crate) fn collection(&self, key: &[u8]) -> Option<&Slot> {
        self.collections.get(key)
    }

    #[inline]
    pub(crate) fn is_collection(&self, key: &[u8]) -> bool {
        !self.collections.is_empty() && self.item(key).is_none() && self.collection(key).is_some()
    }

    pub(crate) fn stored(&self, key: &[u8]) -> Option<Stored> {
        if let Some(Slot { collection, expires_at, .. }) = self.collection(key) {
            let data = Data::Collection(collection.clone());
            return Some(Stored { data, stay: Stay::until(*expires_at) });
        }
        self.stored_string(key)
    }

    fn stored_string(&self, key: &[u8]) -> Option<Stored> {
        self.item(key)
            .map(|item| Stored { data: Data::String(item.value.clone()), stay: item.stay })
    }

    /// How long a key stays, if it exists.
    pub(crate) fn stay_of(&self, key: &[u8]) -> Option<Stay> {
        let of_collection = || self.collection(key).map(|slot| Stay::until(slot.expires_at));
        self.item(key).map(|item| item.stay).or_else(of_collection)
    }

    /// The keys from `start` on and before `end`, in order.
    pub(crate) fn keys_of_all_types<'a>(
        &'a self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl Iterator<Item = (&'a Key, Type)> {
        let strings = self.range(start, end).map(|(key, _)| (key, Type::String));
        let slots = self.collections.iter(self.collections.ranks(start, end));
        let others = slots.map(|slot| (&slot.key, slot.collection.key_type()));
        merged(strings, others, |one, other| one.0 < other.0)
    }

    /// As [`Store::stored`], but a large collection of this type leaves the store, so that nobody shares
    /// it while a command changes it. [`Store::set_stored`] or [`Store::take_back`] must follow in the
    /// same entry, or the key must be removed.
    pub(in crate::kv) fn lend(&mut self, key: &[u8], key_type: Type) -> Option<Stored> {
        let takes = |it: &Collection| it.is_tree() && it.key_type() == key_type;
        let Some((collection, expires_at)) = self.collections.lend(key, takes) else {
            return self.stored_string(key);
        };
        Some(Stored { data: Data::Collection(collection), stay: Stay::until(expires_at) })
    }

    /// Exchanges the collection of a key. That does not count as a change.
    pub(in crate::kv) fn take_back(&mut self, key: &[u8], collection: Collection) {
        if let Some(slot) = self.collection(key) {
            self.collections.put(Slot { collection, ..slot.clone() });
        }
    }

    /// Replaces whatever the key holds.
    pub(in crate::kv) fn set_stored(&mut self, key: &[u8], stored: Stored, at: Index) {
        if self.keeps_events() && self.stay_of(key).is_none() {
            self.note_event(EventClass::New, "new", key);
        }
        self.place_stored(key, stored, at);
    }

    /// As [`Store::set_stored`], for callers that decide themselves about the event `new`.
    pub(in crate::kv) fn place_stored(
        &mut self,
        key: &[u8],
        Stored { data, stay }: Stored,
        at: Index,
    ) {
        let collection = match data {
            Data::String(value) => {
                // A buffer belongs to its key. Another long value moves without a copy.
                let shared = Some(&value).filter(|it| it.buffer().is_none());
                self.put_shared(key, (&value, shared), stay, at);
                return self.allow_rewrite(key, &value);
            }
            Data::Collection(collection) => collection,
        };
        self.count_work(key.len());
        let slot =
            Slot { key: key.into(), collection, modified: at, expires_at: stay.expires_at() };
        match self.collections.put(slot) {
            Some(old) => self.discard_collection(old),
            None if self.item(key).is_some() => drop(self.delete(key, at)),
            None => self.note_creation(key, at),
        }
        self.history.record_collection(CollectionEffect::Changed, key);
        self.note_event(EventClass::Unnamed, "changed", key);
    }

    /// Removes a key of any type. Returns whether it existed.
    pub(in crate::kv) fn remove_key(&mut self, key: &[u8], at: Index) -> bool {
        self.delete(key, at) || self.remove_collection(key)
    }

    #[inline]
    pub(super) fn remove_collection(&mut self, key: &[u8]) -> bool {
        let existed = self.drop_collection(key);
        if existed {
            self.history.record_collection(CollectionEffect::Deleted, key);
            self.note_event(EventClass::Unnamed, "changed", key);
        }
        existed
    }

    /// Like `remove_collection`, but for a key that becomes a string, which is the change that streams
    /// show.
    #[inline]
    pub(super) fn drop_collection(&mut self, key: &[u8]) -> bool {
        if self.collections.is_empty() {
            return false;
        }
        self.collections.remove(key).map(|old| self.discard_collection(old)).is_some()
    }

    /// Changes only how long an existing key stays.
    pub(in crate::kv) fn set_stay(&mut self, key: &[u8], stay: Stay, at: Index) {
        match self.collection(key) {
            Some(slot) => {
                let data = Data::Collection(slot.collection.clone());
                self.set_stored(key, Stored { data, stay }, at);
            }
            None => self.reschedule(key, stay, at),
        }
    }

    /// Frees it over the next turns, unless somebody shares it.
    pub(crate) fn discard_collection(&mut self, collection: Collection) {
        self.garbage.collections.add(collection);
    }

    /// Like `discard_collection`, but for an old version of all collections of a database.
    #[cfg(feature = "server")]
    pub(in crate::kv) fn discard_collections(&mut self, collections: Collections) {
        self.garbage.collections.add_all(collections);
    }
}
