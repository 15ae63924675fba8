//! Memory that the store no longer uses and has not freed yet. Freeing a gigabyte in one turn would take
//! so long that a leader loses its leadership.

use super::contents::Contents;
use super::frozen::Frozen;
use super::{Item, Key, Value};
use crate::kv::FreeBudget;
use crate::kv::collections::CollectionRemains;
use std::collections::BTreeMap;

/// A value shorter than this many bytes is freed at once, which costs no more than writing it did.
const KEPT_BYTES_MIN: usize = 4 * 1024;

/// The old items of a transaction are freed at once if they are fewer than this.
const KEPT_ITEMS_MIN: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Garbage {
    contents: Vec<Contents>,
    frozen: Vec<Frozen>,
    /// What committed transactions had kept to be undone.
    old_items: Vec<BTreeMap<Key, Option<Item>>>,
    values: Vec<Value>,
    /// How many bytes the values have.
    value_bytes: usize,
    pub collections: CollectionRemains,
}

impl Garbage {
    pub fn add_value(&mut self, value: Value) {
        if value.len() >= KEPT_BYTES_MIN {
            self.value_bytes += value.len();
            self.values.push(value);
        }
    }

    pub fn add_contents(&mut self, contents: Contents) {
        self.contents.push(contents);
    }

    pub fn add_old_items(&mut self, items: BTreeMap<Key, Option<Item>>) {
        if items.len() >= KEPT_ITEMS_MIN {
            self.old_items.push(items);
        }
    }

    pub fn add_frozen(&mut self, mut frozen: Frozen) {
        self.contents.extend(frozen.emptied.take());
        if frozen.old_items() > 0 {
            self.frozen.push(frozen);
        }
    }

    pub fn append(&mut self, mut other: Garbage) {
        self.contents.append(&mut other.contents);
        self.frozen.append(&mut other.frozen);
        self.old_items.append(&mut other.old_items);
        self.values.append(&mut other.values);
        self.value_bytes += other.value_bytes;
        self.collections.append(other.collections);
    }

    pub fn free_some(&mut self, mut budget: FreeBudget) {
        while budget.has_some()
            && let Some(value) = self.values.pop()
        {
            self.value_bytes -= value.len();
            budget.take(value.len());
        }
        while budget.has_some()
            && let Some(items) = self.old_items.last_mut()
        {
            match items.pop_first() {
                Some((_, item)) => budget.take(item.map_or(0, |item| item.value.len())),
                None => drop(self.old_items.pop()),
            }
        }
        self.collections.free_some(&mut budget);
        while let Some(contents) = self.contents.last_mut() {
            contents.drop_some(&mut budget);
            if !contents.is_dropped() {
                return;
            }
            self.contents.pop();
        }
        while let Some(frozen) = self.frozen.last_mut() {
            frozen.drop_some(&mut budget);
            if frozen.old_items() > 0 {
                return;
            }
            self.frozen.pop();
        }
    }

    /// How many items are not freed yet.
    pub fn items(&self) -> usize {
        let contents = self.contents.iter().map(|contents| contents.len() + contents.expiring());
        let frozen = self.frozen.iter().map(Frozen::old_items);
        let old = self.old_items.iter().map(BTreeMap::len);
        contents.chain(frozen).chain(old).sum::<usize>()
            + self.values.len()
            + self.collections.len()
    }

    /// Bytes of values and flushed contents that are not freed yet.
    pub fn bytes(&self) -> usize {
        self.contents.iter().map(|contents| contents.bytes).sum::<usize>() + self.value_bytes
    }
}
