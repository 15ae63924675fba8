//! The hook of search indexes: a table notes which keys under some prefixes were written.
//!
//! The table holds its watch weakly. So a table that a flush, a swap or a snapshot has replaced needs no
//! notice: its follower sees that the present table has another watch, or none.

use super::{KeyRecord, Table};
use crate::Key;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Indexing a short key takes about as long as so many further bytes would.
const KEY_BACKLOG_BYTES: usize = 1024;

#[derive(Default)]
pub(crate) struct Watch {
    /// The numbers of those who follow each prefix.
    followers: BTreeMap<Vec<u8>, Vec<usize>>,
    /// The lengths that prefixes have had. There are few, even if there are many prefixes.
    lengths: BTreeSet<usize>,
    /// The keys that were written, and that the followers have not read again.
    stale: BTreeSet<Key>,
    /// The bytes that the followers have to read of the keys that have become stale since no key was.
    backlog_bytes: usize,
}

impl Watch {
    pub fn stale_keys(&self) -> usize {
        self.stale.len()
    }

    pub fn backlog_bytes(&self) -> usize {
        self.backlog_bytes
    }

    pub fn take_stale(&mut self) -> Option<Key> {
        let key = self.stale.pop_first();
        if self.stale.is_empty() {
            self.backlog_bytes = 0;
        }
        key
    }

    pub fn remove_prefix(&mut self, prefix: &[u8], follower: usize) {
        let Some(followers) = self.followers.get_mut(prefix) else { return };
        followers.retain(|other| *other != follower);
        if followers.is_empty() {
            self.followers.remove(prefix);
        }
    }

    pub fn add_prefix(&mut self, prefix: &[u8], follower: usize) {
        self.followers.entry(prefix.to_vec()).or_default().push(follower);
        self.lengths.insert(prefix.len());
    }

    /// Those that somebody may follow.
    pub fn prefixes_of<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.lengths.iter().map_while(|length| key.get(..*length))
    }

    pub fn followers_of<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = usize> {
        self.prefixes_of(key).filter_map(|prefix| self.followers.get(prefix)).flatten().copied()
    }
}

impl Table {
    pub(crate) fn set_watch(&mut self, watch: &Rc<RefCell<Watch>>) {
        self.watch = Some(Rc::downgrade(watch));
    }

    pub(crate) fn has_watch(&self, watch: &Rc<RefCell<Watch>>) -> bool {
        self.watch.as_ref().is_some_and(|own| own.as_ptr() == Rc::as_ptr(watch))
    }

    #[inline(never)]
    pub(super) fn note_stale(&mut self, key: &[u8], new: Option<&KeyRecord<'_>>) {
        let Some(watch) = self.watch.as_ref().and_then(|watch| watch.upgrade()) else {
            self.watch = None;
            return;
        };
        let mut watch = watch.borrow_mut();
        let followers = watch.followers_of(key).count();
        if followers > 0 && watch.stale.insert(key.into()) {
            let bytes = KEY_BACKLOG_BYTES + new.map_or(0, KeyRecord::value_bytes);
            watch.backlog_bytes += followers * bytes;
        }
    }
}
