//! Keys as they were at an earlier revision.
//!
//! An earlier state is the present one, except for keys that have changed since. What such a key was is
//! with its first change after that revision. The index finds that change.

use super::page::{Address, ChangeId};
use super::{Compacted, Hold};
use crate::etcd::KeyValue;
use crate::{EtcdError, Store};
use raftkv_raft::Index;
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

/// A reader that has to search more changes than this asks for an index.
const SEARCHED_CHANGES_MAX: usize = 1024;

/// The work of reading one change in such a search; see `work.rs`.
const SEARCHED_WORK: u64 = 64;

/// The most keys of a range that are looked up to find its next change.
const PROBED_KEYS_MAX: usize = 64;

type KeyBounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);
type Sorted<'a, T> = Box<dyn Iterator<Item = (&'a [u8], T)> + 'a>;

impl Store {
    /// Whether a read at this revision may begin.
    pub fn check_revision(&self, revision: Index) -> Result<(), EtcdError> {
        if revision > self.revision() {
            return Err(EtcdError::FutureRevision);
        }
        let is_gone =
            revision < self.revisions().oldest || revision + 1 < self.history().first_named();
        if is_gone && revision != self.revision() { Err(EtcdError::Compacted) } else { Ok(()) }
    }

    /// Protects the changes after `revision`, and so the keys as they were then.
    pub fn hold(&self, revision: Index) -> Hold {
        self.history().hold(revision + 1)
    }

    /// No key within `bounds` has changed from `from` on before the result. `None`: the index cannot
    /// tell that quickly.
    pub fn next_change(&self, from: Index, bounds: KeyBounds<'_>) -> Option<Index> {
        let history = self.history();
        let mut next = self.revision() + 1;
        let Some(from) = history.since(from).next().map(|kept| kept.address) else {
            return Some(next);
        };
        if history.indexed < history.end() {
            return None;
        }
        let mut keys = history.index.range(bounds);
        if let Some(first) =
            keys.by_ref().take(PROBED_KEYS_MAX).filter_map(|(_, all)| all.first_from(from)).min()
        {
            next = next.min(history.change_at(first).0);
        }
        keys.next().is_none().then_some(next)
    }

    /// The work that [`Store::keys_at`] spends on changes that the index lacks. `None`: they are too
    /// many for a turn, so the reader has to wait. The index grows at the end of each turn.
    pub fn search_work(&self, revision: Index) -> Option<u64> {
        let history = self.history();
        let Some(first) = history.since(revision + 1).next() else { return Some(0) };
        let unindexed =
            history.changes_from(first.address.max(history.indexed), ChangeId::default());
        let count = unindexed.take(SEARCHED_CHANGES_MAX + 1).count();
        if count > SEARCHED_CHANGES_MAX {
            history.index_is_wanted.set(true);
            return None;
        }
        Some(count as u64 * SEARCHED_WORK)
    }

    /// The keys at `revision`, in order. A key that exists only before or after it comes without a
    /// value, so that each step of the iterator is short.
    pub fn keys_at<'a>(
        &'a self,
        revision: Index,
        bounds: KeyBounds<'_>,
        is_descending: bool,
    ) -> Result<impl Iterator<Item = (&'a [u8], Option<KeyValue<'a>>)> + use<'a>, Compacted> {
        if revision + 1 < self.history().first_named() {
            return Err(Compacted { first: self.compact_revision() });
        }
        // A map panics at a range that ends before its start.
        let bounds = match is_empty(bounds) {
            true => (Bound::Included(&b""[..]), Bound::Excluded(&b""[..])),
            false => bounds,
        };
        let present = sorted(self.items(bounds).map(|record| (record.key, record)), is_descending);
        let changed = self.first_changes(revision + 1, bounds, is_descending);
        let since = self.counted_since();
        Ok(merge(present, changed, is_descending).map(move |(key, item, change)| {
            match change.flatten() {
                Some(address) => (key, self.key_before(&self.history().change_at(address).1)),
                None => (key, item.map(|item| KeyValue::of(self, item, since))),
            }
        }))
    }

    /// Keys that the history knows, each with its first change at `from` or later, if it has one.
    fn first_changes<'a>(
        &'a self,
        from: Index,
        bounds: KeyBounds<'_>,
        is_descending: bool,
    ) -> Sorted<'a, Option<Address>> {
        let history = self.history();
        let Some(from) = history.since(from).next().map(|kept| kept.address) else {
            return Box::new(std::iter::empty());
        };
        let mut unindexed = BTreeMap::new();
        let searched = history.changes_from(from.max(history.indexed), ChangeId::default());
        for (count, kept) in searched.enumerate() {
            if count == SEARCHED_CHANGES_MAX {
                history.index_is_wanted.set(true);
            }
            if RangeBounds::<[u8]>::contains(&bounds, kept.change.key) {
                unindexed.entry(kept.change.key).or_insert(kept.address);
            }
        }
        let indexed =
            history.index.range(bounds).map(move |(key, all)| (&**key, all.first_from(from)));
        let (indexed, unindexed) =
            (sorted(indexed, is_descending), sorted(unindexed.into_iter(), is_descending));
        let both = merge(indexed, unindexed, is_descending);
        Box::new(both.map(|(key, indexed, unindexed)| (key, indexed.flatten().or(unindexed))))
    }
}

fn is_empty(bounds: KeyBounds<'_>) -> bool {
    match bounds {
        (Bound::Included(start), Bound::Included(end)) => start > end,
        (
            Bound::Included(start) | Bound::Excluded(start),
            Bound::Included(end) | Bound::Excluded(end),
        ) => start >= end,
        _ => false,
    }
}

fn sorted<'a, T>(
    rising: impl DoubleEndedIterator<Item = (&'a [u8], T)> + 'a,
    is_descending: bool,
) -> Sorted<'a, T> {
    if is_descending { Box::new(rising.rev()) } else { Box::new(rising) }
}

/// Each key of two sorted lists, with what either has for it.
fn merge<'a, A, B>(
    one: Sorted<'a, A>,
    other: Sorted<'a, B>,
    is_descending: bool,
) -> impl Iterator<Item = (&'a [u8], Option<A>, Option<B>)> {
    let (mut one, mut other) = (one.peekable(), other.peekable());
    std::iter::from_fn(move || {
        let order = match (one.peek(), other.peek()) {
            (Some((a, _)), Some((b, _))) if is_descending => b.cmp(a),
            (Some((a, _)), Some((b, _))) => a.cmp(b),
            (a, b) => b.is_some().cmp(&a.is_some()),
        };
        let (a, b) = (one.next_if(|_| order.is_le()), other.next_if(|_| order.is_ge()));
        let key = a.as_ref().map(|(key, _)| *key).or(b.as_ref().map(|(key, _)| *key))?;
        Some((key, a.map(|(_, a)| a), b.map(|(_, b)| b)))
    })
}
