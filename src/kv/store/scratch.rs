//! A small state to try out operations on, for scripts.

use super::{Item, Note, Store};
use crate::collections::Slot;
use crate::{BUFFER_BYTES_MIN, Lease};
use raftkv_raft::Index;

/// The memory of a scratch that has had more keys is freed.
const SCRATCH_KEYS_KEPT: usize = 64;
/// Replaced values of more bytes are freed while the script runs.
const SCRATCH_GARBAGE_BYTES: usize = 1024 * 1024;

/// What a key holds, with the index of its last change. A clone shares the value or the collection.
#[derive(Debug, Clone)]
pub enum Held {
    /// A string, or nothing.
    Item(Option<Item>),
    Slot(Slot),
}

impl Held {
    pub const NOTHING: Held = Held::Item(None);

    /// What a scratch cannot share of it, because it lies in the key's record.
    pub fn copied_bytes(&self) -> usize {
        match self {
            Held::Item(Some(item)) if item.value.len() < BUFFER_BYTES_MIN => item.value.len(),
            Held::Slot(slot) if !slot.collection.is_tree() => slot.collection.heap_bytes(),
            _ => 0,
        }
    }

    /// Whether the time of the key itself has come, and not only that of a field.
    pub fn has_expired(&self, now_ms: u64) -> bool {
        match self {
            Held::Item(item) => item.as_ref().is_some_and(|item| item.stay.is_over(now_ms)),
            Held::Slot(slot) => (1..=now_ms).contains(&slot.expires_at),
        }
    }

    /// As [`Store::modified`].
    pub fn modified(&self) -> Index {
        match self {
            Held::Item(item) => item.as_ref().map_or(0, |item| item.modified),
            Held::Slot(slot) => slot.modified,
        }
    }
}

impl Store {
    pub fn held(&self, key: &[u8]) -> Held {
        match self.collection(key) {
            Some(slot) => Held::Slot(slot),
            None => Held::Item(self.string(key).map(|record| record.item())),
        }
    }

    /// As [`Store::adopt`], for a key that this scratch does not have.
    pub fn adopt_held(&mut self, key: &[u8], held: Held) {
        match held {
            Held::Item(None) => {}
            Held::Item(Some(item)) => self.adopt(key, item),
            Held::Slot(slot) => self.put_slot(slot),
        }
        if self.is_recording() {
            self.add_note(key, Note::Found(self.fingerprint(key)));
        }
    }

    /// Takes a key out of a scratch.
    pub fn take_held(&mut self, key: &[u8]) -> Held {
        let lookup = self.collections.look_up(key);
        if let Some(slot) = self.collections.found(lookup).map(|record| record.slot()) {
            self.collections.remove_at(lookup, key);
            return Held::Slot(slot);
        }
        let lookup = self.strings.look_up(key);
        let item = self.strings.found(lookup).map(|record| record.item());
        self.strings.remove_at(lookup, key);
        Held::Item(item)
    }

    /// Frees the values that commands have replaced in a scratch, once they add up.
    pub fn drop_garbage(&mut self) {
        self.strings.drop_copies();
        self.reclaimed.tables.clear();
        if self.garbage.bytes() > SCRATCH_GARBAGE_BYTES || self.garbage.items() > SCRATCH_KEYS_KEPT
        {
            self.garbage = Default::default();
        }
    }

    /// Frees what is left in a scratch after all its keys, so many, were taken out.
    pub fn tidy_scratch(&mut self, keys: usize) {
        self.others.0.iter_mut().for_each(|other| other.tidy_scratch(keys));
        self.forget_replaced();
        if keys > SCRATCH_KEYS_KEPT {
            self.strings = Default::default();
            self.collections = Default::default();
        }
    }

    fn forget_replaced(&mut self) {
        (self.garbage, self.leases) = Default::default();
        self.reclaimed.tables.clear();
        self.strings.drop_copies();
    }

    /// A small state to try out operations. It has no history.
    pub fn scratch() -> Self {
        let mut store = Store::default();
        store.history.start_after(Index::MAX - 1);
        store
    }

    /// Empties a scratch that has these keys. What a few of them have needed stays for the next time.
    pub fn empty_scratch<'k>(&mut self, keys: impl Iterator<Item = &'k [u8]>) {
        keys.take(SCRATCH_KEYS_KEPT).for_each(|key| drop(self.strings.remove(key)));
        self.forget_replaced();
        if self.total_keys() > 0 {
            *self = Store::scratch();
        }
    }

    /// Takes an item of another state as it is. This state is no longer what a log says.
    pub fn adopt(&mut self, key: &[u8], item: Item) {
        if let Some(id) = item.stay.lease()
            && self.leases.get(id).is_none()
        {
            self.leases.insert(id, Lease { ttl_ms: 1, granted_at: item.modified });
        }
        if item.value.len() < BUFFER_BYTES_MIN {
            self.strings.put_string(key, &item.value, item.meta());
        } else {
            self.strings.put_item(key, item);
        }
    }
}
