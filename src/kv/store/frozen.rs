//! The contents at one moment, written to a snapshot while the store keeps changing.

use super::contents::{Contents, Item, Key};
use crate::kv::{FreeBudget, Stay};
use crate::raft::Index;
use crate::util::codec::{put_blob, put_u64};
use std::collections::BTreeMap;
use std::ops::Bound;

/// What it costs to pass a key, expressed in bytes of a piece. Even a key that adds nothing to the piece
/// takes time.
const PASSED_KEY_BYTES: usize = 32;

#[derive(Debug)]
pub(super) struct Frozen {
    /// The newest entry that had been applied. What is newer is not part of the frozen contents.
    applied: Index,
    /// See [`Contents`]. If it is not set, the snapshot has no versions.
    counted_since: Option<Index>,
    /// Everything up to this key is written.
    cursor: Option<Key>,
    /// The old items of keys ahead of the cursor that have changed since. Each is dropped when the
    /// cursor passes it, so there are never more than the store held.
    old: BTreeMap<Key, Item>,
    /// What the store held when it was emptied meanwhile. Nothing in it changes any more.
    pub emptied: Option<Contents>,
}

impl Frozen {
    pub fn new(applied: Index, counted_since: Option<Index>) -> Self {
        Frozen { applied, counted_since, cursor: None, old: BTreeMap::new(), emptied: None }
    }

    /// Keeps the old item of a key before it changes, unless the cursor has passed the key.
    pub fn keep_old(&mut self, key: &[u8], contents: &Contents) {
        let is_out = self.cursor.as_ref().is_some_and(|cursor| key <= &**cursor);
        if self.emptied.is_none()
            && !is_out
            && let Some(item) = contents.get(key)
            && item.modified <= self.applied
        {
            self.old.entry(key.into()).or_insert_with(|| item.clone());
        }
    }

    /// A key is added whose revision would make it a part of the frozen contents.
    pub fn keep_absent(&mut self, key: &[u8]) {
        if self.emptied.is_none() && self.cursor.as_ref().is_none_or(|cursor| key > &**cursor) {
            let too_new = || Item::new(key, [].into(), Index::MAX, Stay::FOREVER);
            self.old.entry(key.into()).or_insert_with(too_new);
        }
    }

    /// Appends the next keys with their items, until `out` has at least `bytes_max` bytes. Also stops
    /// after very many keys that are newer than the frozen contents. Returns whether that was all.
    pub fn take(&mut self, contents: &Contents, out: &mut Vec<u8>, bytes_max: usize) -> bool {
        let Frozen { applied, counted_since, cursor, old, emptied } = self;
        let contents = emptied.as_ref().unwrap_or(contents);
        let after = cursor.clone();
        let after = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut current = contents.range(after, Bound::Unbounded).peekable();
        let mut passed = 0;
        while out.len() < bytes_max && passed * PASSED_KEY_BYTES < bytes_max {
            let old_key = old.first_key_value().map(|(key, _)| key);
            let next = match (current.peek(), old_key) {
                (None, None) => return true,
                (Some((key, _)), Some(old)) if *key < old => (*key).clone(),
                (Some((key, _)), None) => (*key).clone(),
                (_, Some(old)) => old.clone(),
            };
            let is_current = current.peek().is_some_and(|(key, _)| **key == next);
            let now = if is_current { current.next().map(|(_, item)| item) } else { None };
            // If the key has changed, the present item is too new.
            let item = old.remove(&next).or_else(|| now.cloned());
            if let Some(item) = item.filter(|item| item.modified <= *applied) {
                put_blob(out, &next);
                put_u64(out, item.modified);
                item.stay.encode(out);
                if counted_since.is_some() {
                    let (created, version) = item.counts(*counted_since);
                    put_u64(out, created);
                    put_u64(out, version);
                }
                put_blob(out, &item.value);
            }
            *cursor = Some(next);
            passed += 1;
        }
        false
    }

    /// Frees old items, within `budget`.
    pub fn drop_some(&mut self, budget: &mut FreeBudget) {
        while budget.has_some()
            && let Some((_, item)) = self.old.pop_first()
        {
            budget.take(item.value.len());
        }
    }

    /// How many old items are kept.
    pub fn old_items(&self) -> usize {
        self.old.len()
    }
}
