//! Views: the keys of a range as they were at one moment, for reads that take several turns.
//!
//! Opening a view copies nothing. Before a key in the range of an open view changes, the store keeps its
//! old item. All views share these items, and a key that changes often is kept once per view at most.
//! So views do not depend on the history of changes, or on its limits.

use super::contents::{Contents, Item, Key};
use super::{Store, Value};
use crate::kv::{FreeBudget, ITEM_BYTES};
use crate::raft::Index;
use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::rc::{Rc, Weak};

/// Bytes of old items that views may keep beyond the size of the store. Past that, the older half of the
/// views is lost.
const VIEW_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A write compares its key with the ranges of this many views. If there are more, it keeps the old item
/// without asking them, so that many readers do not slow it down.
const ASKED_VIEWS: usize = 16;

type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// Counts the views that were opened. An old item has the number of the newest view at the time of its
/// change. So a view sees the first old item of a key whose number is not below its own.
type Epoch = u64;

/// The view is open until its last clone is dropped.
#[derive(Debug, Clone)]
pub(in crate::kv) struct View(Rc<Pin>);

#[derive(Debug)]
struct Pin {
    epoch: Epoch,
    bounds: (Bound<Key>, Bound<Key>),
    counted_since: Option<Index>,
    is_lost: Cell<bool>,
}

#[derive(Default)]
pub(super) struct Views {
    /// Oldest first.
    pins: Vec<(Epoch, Weak<Pin>)>,
    epoch: Epoch,
    /// Oldest first for each key. `None`: the key did not exist.
    old: BTreeMap<Key, VecDeque<(Epoch, Option<Item>)>>,
    by_age: VecDeque<(Epoch, Key)>,
    bytes: usize,
    /// The largest size of the store at which one of the present views was opened.
    stored_bytes: usize,
    /// Replaces [`VIEW_BYTES_MAX`] at a node with little memory.
    bytes_max: Option<usize>,
}

impl View {
    /// Whether the store can no longer show it: all keys were replaced at once, or too much has changed.
    pub fn is_lost(&self) -> bool {
        self.0.is_lost.get()
    }

    pub fn counted_since(&self) -> Option<Index> {
        self.0.counted_since
    }
}

impl Pin {
    fn covers(&self, key: &[u8]) -> bool {
        let (from, to) = &self.bounds;
        let bounds: Bounds<'_> = (from.as_ref().map(|key| &**key), to.as_ref().map(|key| &**key));
        RangeBounds::<[u8]>::contains(&bounds, key)
    }
}

fn kept_bytes(key: &[u8], item: Option<&Item>) -> usize {
    ITEM_BYTES + key.len() + item.map_or(0, |item| item.value.len())
}

impl Views {
    fn bytes_max(&self) -> usize {
        self.bytes_max.unwrap_or(VIEW_BYTES_MAX)
    }

    fn forget_closed_newest(&mut self) {
        while self.pins.pop_if(|(_, pin)| pin.strong_count() == 0).is_some() {}
    }

    /// Keeps the item of a key before it changes, if a view needs it.
    #[inline]
    pub fn keep_old(&mut self, key: &[u8], contents: &Contents) {
        if self.pins.is_empty() {
            return;
        }
        self.forget_closed_newest();
        let mut newest_first = self.pins.iter().rev().enumerate();
        let needing = newest_first.find(|(asked, (_, pin))| {
            *asked >= ASKED_VIEWS || pin.upgrade().is_some_and(|pin| pin.covers(key))
        });
        let Some((_, &(needing, _))) = needing else { return };
        let key = Key::from(key);
        let versions = self.old.entry(key.clone()).or_insert_with(|| VecDeque::with_capacity(1));
        if versions.back().is_none_or(|(epoch, _)| *epoch < needing) {
            let item = contents.get(&key);
            self.bytes += kept_bytes(&key, item);
            versions.push_back((self.epoch, item.cloned()));
            self.by_age.push_back((self.epoch, key));
        }
    }

    pub fn lose_all(&mut self) {
        self.lose_oldest(self.pins.len());
    }

    fn lose_oldest(&mut self, count: usize) {
        let lost = self.pins.drain(..count).filter_map(|(_, pin)| pin.upgrade());
        lost.for_each(|pin| pin.is_lost.set(true));
    }

    /// Continues with the old items of a store that was replaced, so that they are freed slowly.
    pub fn take_over(&mut self, mut other: Views) {
        other.lose_all();
        *self = other;
    }

    /// Frees old items that no view needs, and enforces [`VIEW_BYTES_MAX`].
    pub fn free_some(&mut self, mut budget: FreeBudget) {
        self.pins.retain(|(_, pin)| pin.strong_count() > 0);
        let oldest = self.pins.first().map_or(Epoch::MAX, |(epoch, _)| *epoch);
        while self.by_age.front().is_some_and(|(epoch, _)| *epoch < oldest) {
            if !budget.has_some() {
                return;
            }
            budget.take(self.drop_oldest().map_or(0, |value| value.len()));
        }
        if self.pins.is_empty() {
            (self.by_age, self.stored_bytes) = (VecDeque::new(), 0);
        } else if self.bytes > self.stored_bytes + self.bytes_max() {
            self.lose_oldest(self.pins.len().div_ceil(2));
        }
    }

    fn drop_oldest(&mut self) -> Option<Value> {
        let (_, key) = self.by_age.pop_front()?;
        let versions = self.old.get_mut(&key).expect("both lists have the same items");
        let (_, item) = versions.pop_front().expect("no key is there without an item");
        if versions.is_empty() {
            self.old.remove(&key);
        }
        self.bytes -= kept_bytes(&key, item.as_ref());
        item.map(|item| item.value)
    }
}

impl Store {
    /// Opens a view of the present keys within these bounds.
    pub(in crate::kv) fn open_view(&mut self, (from, to): Bounds<'_>) -> View {
        let (stored_bytes, counted_since) = (self.stored_bytes(), self.counted_since());
        let views = &mut self.views;
        views.forget_closed_newest();
        views.epoch += 1;
        views.stored_bytes = views.stored_bytes.max(stored_bytes);
        let bounds = (from.map(Key::from), to.map(Key::from));
        let pin = Rc::new(Pin { epoch: views.epoch, bounds, counted_since, is_lost: false.into() });
        views.pins.push((views.epoch, Rc::downgrade(&pin)));
        View(pin)
    }

    /// The keys within these bounds that may have changed since the view was opened, with what it sees
    /// of them. Of all other keys it sees the present item.
    pub(in crate::kv) fn changed_under<'a>(
        &'a self,
        view: &View,
        bounds: Bounds<'_>,
    ) -> impl DoubleEndedIterator<Item = (&'a Key, Option<&'a Item>)> + use<'a> {
        let epoch = view.0.epoch;
        self.views.old.range::<[u8], _>(bounds).map(move |(key, versions)| {
            match versions.get(versions.partition_point(|(older, _)| *older < epoch)) {
                Some((_, item)) => (key, item.as_ref()),
                None => (key, self.contents.get(key)),
            }
        })
    }

    /// Lowers [`VIEW_BYTES_MAX`].
    pub(in crate::kv) fn limit_views(&mut self, bytes_max: usize) {
        self.views.bytes_max = Some(bytes_max.min(VIEW_BYTES_MAX));
    }

    /// Whether views keep more than they could of an empty store.
    pub(crate) fn views_keep_much(&self) -> bool {
        self.views.bytes > self.views.bytes_max()
    }

    /// The memory of the old items that views keep, in bytes.
    #[cfg(test)]
    pub(crate) fn view_bytes(&self) -> usize {
        self.views.bytes
    }
}

/// Shows no contents: views are not part of the state.
impl fmt::Debug for Views {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Views").finish_non_exhaustive()
    }
}
