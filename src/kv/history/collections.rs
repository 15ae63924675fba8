//! Which collections of database 0 have changed, without their contents.
//!
//! Only the change streams of Redis's clients show that. So it is kept apart from the changes of
//! strings: etcd's readers never pass over it, a busy queue does not shorten their history, and no
//! snapshot has it.

use crate::Key;
use raftkv_raft::Index;
use std::collections::VecDeque;

/// The most memory of these changes, unless the short history has less.
const COLLECTION_CHANGES_BYTES_MAX: usize = 4 * 1024 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CollectionEffect {
    Changed,
    Deleted,
    /// All keys were removed, and none of them was a string.
    Flushed,
}

#[derive(Debug)]
pub struct CollectionChange {
    pub index: Index,
    /// How many changes of strings come before it in its entry.
    pub after: u32,
    pub effect: CollectionEffect,
    pub key: Key,
}

impl CollectionChange {
    /// Its memory, which is more than its length in an answer.
    pub fn cost_bytes(&self) -> usize {
        size_of::<CollectionChange>() + self.key.len()
    }

    /// Whether it changes a key with this prefix. The removal of all keys does.
    pub fn concerns(&self, prefix: &[u8]) -> bool {
        self.effect == CollectionEffect::Flushed || self.key.starts_with(prefix)
    }
}

#[derive(Default)]
pub(super) struct CollectionChanges {
    changes: VecDeque<CollectionChange>,
    bytes: usize,
    /// They are complete from this index on.
    pub first: Index,
}

impl CollectionChanges {
    /// Those of this index and later ones.
    pub fn since(&self, from: Index) -> impl Iterator<Item = &CollectionChange> + Clone {
        self.changes.range(self.changes.partition_point(|change| change.index < from)..)
    }

    pub fn record(&mut self, change: CollectionChange, short_bytes_max: usize) {
        let is_repeated = self.changes.back().is_some_and(|last| {
            (last.index, last.after, last.effect) == (change.index, change.after, change.effect)
                && *last.key == *change.key
        });
        if is_repeated {
            return;
        }
        self.bytes += change.cost_bytes();
        self.changes.push_back(change);
        while self.bytes > COLLECTION_CHANGES_BYTES_MAX.min(short_bytes_max)
            && let Some(oldest) = self.changes.pop_front()
        {
            self.bytes -= oldest.cost_bytes();
            self.first = self.first.max(oldest.index + 1);
        }
    }

    /// The entry at this index is undone.
    pub fn take_back(&mut self, index: Index) {
        while self.changes.back().is_some_and(|last| last.index == index) {
            self.bytes -= self.changes.pop_back().map_or(0, |last| last.cost_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_changes_are_forgotten_and_that_is_known() {
        let mut kept = CollectionChanges::default();
        let effect = CollectionEffect::Changed;
        let change = |index| CollectionChange { index, after: 0, effect, key: b"k"[..].into() };
        for index in [1, 2, 3, 3, 4, 5] {
            kept.record(change(index), 3 * change(0).cost_bytes());
        }
        kept.take_back(5);
        let indexes: Vec<_> = kept.since(0).map(|change| change.index).collect();
        assert_eq!((indexes, kept.first, kept.since(4).count()), (vec![3, 4], 3, 1));
    }
}
