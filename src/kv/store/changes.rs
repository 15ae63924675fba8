//! Counts changes as Redis does for its save points: one for each key or element that a command writes
//! or removes. The count is no part of the state, and starts anew with each process.

use super::Store;
use raftkv_raft::Index;
use std::fmt;

#[derive(Default, Clone, Copy)]
pub(super) struct ChangeCount {
    pub count: u64,
    pub expired_digest: u64,
}

/// Shows no contents, so equal states look alike.
impl fmt::Debug for ChangeCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ChangeCount")
    }
}

impl Store {
    /// Of all databases.
    pub fn changes(&self) -> u64 {
        self.databases().map(|(_, store)| store.changes.count).sum()
    }

    /// What expiry has taken from [`Store::digest`]. The wrapping sum of the two stays the same while
    /// keys and fields only expire.
    pub fn expired_digest(&self) -> u64 {
        self.changes.expired_digest
    }

    #[inline]
    pub(crate) fn count_changes(&mut self, count: usize) {
        self.changes.count += count as u64;
    }

    /// Like [`Store::remove_key`], for a key that expires or is evicted. Redis counts neither.
    pub(crate) fn remove_uncounted(&mut self, key: &[u8], at: Index) -> bool {
        self.uncounted(|store| store.remove_key(key, at))
    }

    pub(crate) fn uncounted<T>(&mut self, write: impl FnOnce(&mut Store) -> T) -> T {
        let changes = self.changes;
        let result = write(self);
        self.changes = changes;
        result
    }
}
