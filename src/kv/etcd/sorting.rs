//! Puts the keys of a range in another order than their own, in bounded memory.
//!
//! One pass through the range collects the first keys of that order, as many as fit into a batch. If
//! more are wanted, the next pass collects those that follow.

use super::KeyValue;
use super::request::SortTarget;
use super::scan::{Cursor, Halt, Passed, Slice};
use crate::costs::units::BYTES_PER_WORK;
use crate::{Key, Value};
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Bound;

/// The memory of a key in a batch, besides copies of its bytes.
const RANKED_BYTES: usize = 192;
/// The work of adding a key to a batch.
const RANKED_WORK: u64 = 512;
/// A batch may take this much memory even if other reads have used up theirs.
const BATCH_BYTES_MIN: usize = 16 * 1024;

/// What to sort by, and whether the largest comes first. Equal ones stay in the order of their keys.
pub(super) type Order = (SortTarget, bool);

/// A key with its item, which may outlive the turn.
#[derive(Clone)]
pub(super) struct Ranked {
    order: Order,
    key: Key,
    pub value: Value,
    numbers: KeyValue<'static>,
    bytes: usize,
}

pub(super) struct Sorter {
    order: Order,
    batch: BTreeSet<Ranked>,
    /// The memory of the batch, and how much it may take.
    bytes: usize,
    bytes_max: usize,
    keys_max: usize,
    /// The memory that the largest key of the range takes in a batch.
    key_bytes_max: usize,
    /// Keys were left out of the batch, so it takes none that come after its last one.
    is_cut: bool,
    is_first_batch: bool,
    /// The pass that fills the batch, until it has ended.
    pub pass: Option<Cursor>,
    /// The last key that was taken out.
    taken: Option<Ranked>,
}

fn compare((target, is_descending): Order, a: &KeyValue<'_>, b: &KeyValue<'_>) -> Ordering {
    let order = match target {
        SortTarget::Key => a.key.cmp(b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Created => a.create_revision.cmp(&b.create_revision),
        SortTarget::Modified => a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => a.value.cmp(b.value),
    };
    if is_descending { order.reverse() } else { order }.then_with(|| a.key.cmp(b.key))
}

/// The memory of a key in a batch. Only a long value of the store is not copied.
fn ranked_bytes(passed: Passed<'_>) -> usize {
    match passed {
        Passed::Stored(_, record, _) => {
            let is_shared = record.shared_value().is_ok_and(|value| !value.is_rope());
            RANKED_BYTES + record.key.len() + if is_shared { 0 } else { record.value_bytes() }
        }
        Passed::Remembered(pair) => RANKED_BYTES + pair.key.len() + pair.value.len(),
    }
}

impl Ranked {
    fn of(passed: Passed<'_>, order: Order) -> Self {
        let pair = passed.pair();
        let (key, value) = match passed {
            Passed::Stored(_, record, _) => (record.key.into(), record.value()),
            Passed::Remembered(_) => (pair.key.into(), pair.value.into()),
        };
        let KeyValue { create_revision, mod_revision, version, lease, .. } = pair;
        let numbers =
            KeyValue { key: b"", value: b"", create_revision, mod_revision, version, lease };
        Ranked { order, key, value, numbers, bytes: ranked_bytes(passed) }
    }

    pub fn pair(&self) -> KeyValue<'_> {
        KeyValue { key: &self.key, value: &self.value, ..self.numbers }
    }
}

impl Ord for Ranked {
    fn cmp(&self, other: &Self) -> Ordering {
        compare(self.order, &self.pair(), &other.pair())
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ranked {}

impl Sorter {
    pub fn new(order: Order) -> Self {
        Sorter {
            order,
            batch: BTreeSet::new(),
            bytes: 0,
            bytes_max: 0,
            keys_max: 0,
            key_bytes_max: RANKED_BYTES,
            is_cut: false,
            is_first_batch: false,
            pass: None,
            taken: None,
        }
    }

    /// The memory that it takes, or will take by the end of its pass.
    pub fn bytes(&self) -> usize {
        self.bytes.max(self.bytes_max)
    }

    /// Call it for each key of the range before the first pass.
    pub fn expect(&mut self, passed: Passed<'_>) {
        self.key_bytes_max = self.key_bytes_max.max(ranked_bytes(passed));
    }

    /// Frees the batch. The next key needs another pass.
    pub fn drop_batch(&mut self) {
        let (taken, key_bytes_max) = (self.taken.take(), self.key_bytes_max);
        *self = Sorter { taken, key_bytes_max, ..Sorter::new(self.order) };
    }

    /// Begins a pass for up to `keys_max` keys after the last one that was taken. Its batch takes half
    /// of the free memory at most.
    pub fn begin_pass(&mut self, keys_max: usize, slice: &mut Slice) -> Result<(), Halt> {
        self.drop_batch();
        let wanted = keys_max.saturating_mul(self.key_bytes_max);
        let granted = wanted.min((slice.sort_bytes_free / 2).max(BATCH_BYTES_MIN));
        if granted < wanted.min(slice.sort_bytes_min) {
            slice.lacks_memory = true;
            return Err(Halt::Paused);
        }
        slice.sort_bytes_free = slice.sort_bytes_free.saturating_sub(granted);
        (self.bytes_max, self.keys_max) = (granted, keys_max);
        self.is_first_batch = self.taken.is_none();
        // Keys and their revisions often rise together. Then the first ones that a pass meets stay.
        self.pass = Some(Cursor::new(self.order.1));
        Ok(())
    }

    /// The pass has come to this key.
    pub fn offer(&mut self, passed: Passed<'_>, slice: &mut Slice) {
        let pair = passed.pair();
        let compared = if self.order.0 == SortTarget::Value { pair.value.len() } else { 0 };
        let compare_work = compared as u64 / BYTES_PER_WORK;
        slice.spend(compare_work);
        let is_after = |other: &Ranked| compare(self.order, &pair, &other.pair()).is_gt();
        if !self.taken.as_ref().is_none_or(is_after)
            || self.is_cut && self.batch.last().is_some_and(is_after)
        {
            return;
        }
        let ranked = Ranked::of(passed, self.order);
        slice.spend(RANKED_WORK + ranked.bytes as u64 / BYTES_PER_WORK + compare_work);
        self.bytes += ranked.bytes;
        self.batch.insert(ranked);
        while self.batch.len() > self.keys_max
            || self.bytes > self.bytes_max && self.batch.len() > 1
        {
            self.bytes -= self.batch.pop_last().map_or(0, |last| last.bytes);
            self.is_cut = true;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.batch.is_empty()
    }

    /// The next key of the batch. `None`: another pass is needed.
    pub fn take(&mut self, slice: &mut Slice) -> Option<&Ranked> {
        let after = self.taken.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.batch.range((after, Bound::Unbounded)).next()?.clone();
        let compared = if self.order.0 == SortTarget::Value { next.value.len() } else { 0 };
        slice.spend(RANKED_WORK + compared as u64 / BYTES_PER_WORK);
        Some(self.taken.insert(next))
    }

    /// The next key is the first one again.
    pub fn rewind(&mut self) {
        self.taken = None;
        if !self.is_first_batch {
            self.drop_batch();
        }
    }
}
