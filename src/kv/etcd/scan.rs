//! Walks through keys that can stop after any key and continue in a later turn.

use super::request::KeyBounds;
use super::{EtcdError, KeyValue};
use crate::history::Hold;
use crate::store::View;
use crate::{Key, KeyRecord, Store};
use raftkv_raft::Index;
use raftkv_util::codec::Malformed;
use std::ops::Bound;
use std::rc::Rc;

/// The work of passing a key, and of also looking at its item; see `work.rs`. In a large store, both
/// miss the cache.
const PASSED_WORK: u64 = 32;
pub(super) const ITEM_WORK: u64 = 32;
/// The work of finding the first key.
const SEEK_WORK: u64 = 256;
/// What it takes on top to find a revision within a page of the history.
const PAST_SEEK_WORK: u64 = 4096;
/// What a key takes on top if it is looked up among old items or in the history.
const CHANGED_WORK: u64 = 64;

/// The share of a turn that a request gets. Work is charged after it is done, so each slice makes
/// progress, however small it is.
#[derive(Debug)]
pub struct Slice {
    spent: u64,
    work_max: u64,
    /// The memory that is free for the batches of sorted reads.
    pub sort_bytes_free: usize,
    /// Each batch costs a pass through the range, so a read that wants more than this many bytes pauses
    /// rather than take less.
    pub sort_bytes_min: usize,
    /// It has paused for that reason.
    pub lacks_memory: bool,
}

impl Slice {
    pub fn of(work_max: u64) -> Self {
        Slice { spent: 0, work_max, sort_bytes_free: 0, sort_bytes_min: 0, lacks_memory: false }
    }

    #[inline]
    pub fn spend(&mut self, work: u64) {
        self.spent += work;
    }

    pub fn spent(&self) -> u64 {
        self.spent
    }

    #[inline]
    pub fn check(&self) -> Result<(), Halt> {
        if self.spent < self.work_max { Ok(()) } else { Err(Halt::Paused) }
    }
}

/// Why work has stopped before its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Halt {
    /// The slice is used up. The same call continues in the next one.
    Paused,
    /// The store can no longer show the state that was being read.
    Lost,
    Refused(EtcdError),
}

impl From<EtcdError> for Halt {
    fn from(error: EtcdError) -> Self {
        Halt::Refused(error)
    }
}

impl From<Malformed> for Halt {
    fn from(malformed: Malformed) -> Self {
        Halt::Refused(malformed.into())
    }
}

/// The state that is read.
#[derive(Clone)]
pub(super) enum Source {
    /// Only for the entry that is being applied, because nothing else changes keys meanwhile.
    Present,
    View(View),
    Past {
        revision: Index,
        _hold: Rc<Hold>,
    },
}

impl Source {
    pub fn past(store: &Store, revision: Index) -> Self {
        Source::Past { revision, _hold: Rc::new(store.hold(revision)) }
    }
}

/// A key that a walk passes.
#[derive(Clone, Copy)]
pub(super) enum Passed<'a> {
    /// With the entry since which versions are counted.
    Stored(&'a Store, KeyRecord<'a>, Option<Index>),
    Remembered(&'a KeyValue<'a>),
}

impl<'a> Passed<'a> {
    #[inline]
    pub fn pair(self) -> KeyValue<'a> {
        match self {
            Passed::Stored(store, item, counted_since) => KeyValue::of(store, item, counted_since),
            Passed::Remembered(pair) => *pair,
        }
    }
}

/// How far a walk has come.
#[derive(Default, Clone)]
pub(super) struct Cursor {
    after: Option<Key>,
    is_descending: bool,
}

impl Cursor {
    pub fn new(is_descending: bool) -> Self {
        Cursor { after: None, is_descending }
    }

    /// Shows the remaining keys to `visit`, until it returns false. A later call continues after the
    /// last key that was shown.
    pub fn walk(
        &mut self,
        (store, source): (&Store, &Source),
        (mut from, mut to): KeyBounds<'_>,
        slice: &mut Slice,
        mut visit: impl FnMut(Passed<'_>, &mut Slice) -> bool,
    ) -> Result<(), Halt> {
        slice.spend(SEEK_WORK);
        if let Source::Past { revision, .. } = source {
            // A node that has dropped its state has neither the keys nor their history.
            if *revision > store.revision() {
                return Err(Halt::Lost);
            }
            let Some(work) = store.search_work(*revision) else {
                slice.spend(slice.work_max);
                return Err(Halt::Paused);
            };
            slice.spend(PAST_SEEK_WORK + work);
        }
        let after = self.after.take();
        if let Some(after) = &after {
            *(if self.is_descending { &mut to } else { &mut from }) = Bound::Excluded(after);
        }
        let bounds = (from, to);
        match source {
            Source::Present => {
                let items = store.items(bounds).map(|record| (record.key, Some(record)));
                self.walk_items(store, items, store.counted_since(), slice, visit)
            }
            Source::View(View { pin, counted_since }) => {
                let items = store.table_of(pin).ok_or(Halt::Lost)?.pinned_range(
                    pin,
                    bounds,
                    self.is_descending,
                );
                self.walk_items(store, items, *counted_since, slice, visit)
            }
            Source::Past { revision, .. } => {
                let keys = store.keys_at(*revision, bounds, self.is_descending);
                for (key, pair) in keys.map_err(|_| EtcdError::Compacted)? {
                    slice.spend(CHANGED_WORK);
                    let goes_on = pair.is_none_or(|pair| visit(Passed::Remembered(&pair), slice));
                    slice.spend(copy_work(store));
                    if !goes_on || slice.check().is_err() {
                        return self.stop_after(key.into(), goes_on);
                    }
                }
                Ok(())
            }
        }
    }

    #[inline]
    fn walk_items<'a>(
        &mut self,
        store: &'a Store,
        items: impl Iterator<Item = (&'a [u8], Option<KeyRecord<'a>>)>,
        counted_since: Option<Index>,
        slice: &mut Slice,
        mut visit: impl FnMut(Passed<'_>, &mut Slice) -> bool,
    ) -> Result<(), Halt> {
        for (key, item) in items {
            slice.spend(if item.is_some() { PASSED_WORK } else { CHANGED_WORK });
            let goes_on =
                item.is_none_or(|item| visit(Passed::Stored(store, item, counted_since), slice));
            slice.spend(copy_work(store));
            if !goes_on || slice.check().is_err() {
                return self.stop_after(key.into(), goes_on);
            }
        }
        Ok(())
    }

    fn stop_after(&mut self, key: Key, is_paused: bool) -> Result<(), Halt> {
        self.after = Some(key);
        if is_paused { Err(Halt::Paused) } else { Ok(()) }
    }
}

/// What the last key has taken to be read as one slice, if its value is a rope.
#[inline]
fn copy_work(store: &Store) -> u64 {
    store.strings().take_copied_bytes() as u64
}
