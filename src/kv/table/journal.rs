//! Old versions of a table's records, for readers that take several turns.
//!
//! A reader has a [`Pin`] on a range, and taking one copies nothing. Before a key in a pinned range
//! changes, the journal keeps its record. All pins share these records, and a key that changes often is
//! kept once per pin at most. So readers do not depend on the history of changes, or on its limits.

use super::record::{KeyRecord, OwnedRecord};
use super::{Data, Garbage, KeyBounds, Table};
use crate::store::evacuation::Evacuation;
use crate::{FreeBudget, Key};
use raftkv_raft::Index;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeBounds};
use std::rc::{Rc, Weak};

/// A write compares its key with the ranges of this many pins. If there are more, it keeps the old
/// record without asking them, so that many readers do not slow it down.
const ASKED_PINS: usize = 16;
/// The memory of an old version besides its key and value.
const VERSION_BYTES: usize = 256;

/// Counts the pins. An old record has the number of the newest pin at the time of its change. So a pin
/// sees the first old record of a key whose number is not below its own.
type Epoch = u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PinKind {
    /// The pin of a client that may read slowly. It is lost in a flush, or if it keeps too much.
    Revocable,
    /// This pin is never lost. No key that it sees is newer than the revision, so new keys cost nothing.
    Firm(Index),
}

/// The range stays pinned until the last clone is dropped.
#[derive(Debug, Clone)]
pub(crate) struct Pin(Rc<Pinned>);

#[derive(Debug)]
struct Pinned {
    epoch: Epoch,
    kind: PinKind,
    bounds: RefCell<(Bound<Key>, Bound<Key>)>,
}

#[derive(Default)]
pub(super) struct Journal {
    /// Oldest first.
    pins: Vec<(Epoch, Weak<Pinned>)>,
    epoch: Epoch,
    /// Oldest first for each key. `None`: the key did not exist.
    old: BTreeMap<Key, VecDeque<(Epoch, Option<OwnedRecord>)>>,
    by_age: VecDeque<(Epoch, Key)>,
    bytes: usize,
}

fn borrowed((from, to): &(Bound<Key>, Bound<Key>)) -> KeyBounds<'_> {
    (from.as_ref().map(|key| &**key), to.as_ref().map(|key| &**key))
}

impl Pin {
    /// The reader no longer needs this key and those before it.
    pub fn advance_past(&self, key: &[u8]) {
        self.0.bounds.borrow_mut().0 = Bound::Excluded(key.into());
    }
}

impl PinKind {
    fn sees(self, record: &KeyRecord<'_>) -> bool {
        !matches!(self, PinKind::Firm(newest) if record.modified() > newest)
    }
}

impl Pinned {
    fn covers(&self, key: &[u8]) -> bool {
        RangeBounds::<[u8]>::contains(&borrowed(&self.bounds.borrow()), key)
    }
}

fn kept_bytes(key: &[u8], record: Option<KeyRecord<'_>>) -> usize {
    VERSION_BYTES + key.len() + record.map_or(0, |record| record.value_bytes())
}

impl Journal {
    #[inline]
    pub fn has_pins(&self) -> bool {
        !self.pins.is_empty()
    }

    #[inline]
    pub fn is_idle(&self) -> bool {
        self.pins.is_empty() && self.by_age.is_empty()
    }

    fn forget_closed_newest(&mut self) {
        while self.pins.pop_if(|(_, pin)| pin.strong_count() == 0).is_some() {}
    }

    /// Keeps the old record of a key if a pin needs it. Imports and consumer groups write records with
    /// old revisions, so the new record matters too.
    pub fn keep(&mut self, key: &[u8], old: Option<KeyRecord<'_>>, new: Option<&KeyRecord<'_>>) {
        self.forget_closed_newest();
        let needs =
            |pin: Rc<Pinned>| old.iter().chain(new).any(|it| pin.kind.sees(it)) && pin.covers(key);
        let mut newest_first = self.pins.iter().rev().enumerate();
        let needing = newest_first
            .find(|(asked, (_, pin))| *asked >= ASKED_PINS || pin.upgrade().is_some_and(needs));
        let Some((_, &(needing, _))) = needing else { return };
        let key = Key::from(key);
        let versions = self.old.entry(key.clone()).or_insert_with(|| VecDeque::with_capacity(1));
        if versions.back().is_none_or(|(epoch, _)| *epoch < needing) {
            self.bytes += kept_bytes(&key, old);
            versions.push_back((self.epoch, old.map(KeyRecord::owned)));
            self.by_age.push_back((self.epoch, key));
        }
    }

    /// Frees old records that no pin needs. Returns whether none of those is left.
    pub fn free_some(&mut self, budget: &mut FreeBudget, garbage: &mut Garbage) -> bool {
        self.pins.retain(|(_, pin)| pin.strong_count() > 0);
        let oldest = self.pins.first().map_or(Epoch::MAX, |(epoch, _)| *epoch);
        let only = if let [(_, only)] = &self.pins[..] { only.upgrade() } else { None };
        while budget.has_some() {
            let (epoch, key) = if self.by_age.front().is_some_and(|(epoch, _)| *epoch < oldest) {
                self.by_age.pop_front().expect("it was just seen")
            } else if let Some((pin, key)) = only.as_ref().zip(self.old.keys().next())
                && !pin.covers(key)
            {
                (Epoch::MAX, key.clone())
            } else {
                if self.by_age.is_empty() {
                    self.by_age = VecDeque::new();
                }
                return true;
            };
            budget.take(self.drop_oldest(&key, epoch, garbage));
        }
        false
    }

    /// Shows one old record to the evacuation, by its age and from this rank on. Returns the next age
    /// and rank. Old values lie scattered among freed ones, and each would keep a whole page resident.
    pub fn evacuate(
        &mut self,
        (age, rank): (usize, usize),
        evacuation: &mut Evacuation,
    ) -> Option<(usize, usize)> {
        let (epoch, key) = self.by_age.get(age)?;
        let version = self.old.get_mut(key).and_then(|versions| {
            let at = versions.binary_search_by_key(epoch, |(older, _)| *older).ok()?;
            versions[at].1.as_mut()
        });
        evacuation.pass();
        let next = version.and_then(|record| record.shared_mut()?.evacuate(rank, evacuation));
        Some(next.map_or((age + 1, 0), |rank| (age, rank)))
    }

    /// Drops the oldest record of a key, unless it is newer than `epoch`. Returns its size.
    fn drop_oldest(&mut self, key: &Key, epoch: Epoch, garbage: &mut Garbage) -> usize {
        let Some(versions) = self.old.get_mut(key).filter(|it| it[0].0 <= epoch) else { return 0 };
        let record = versions.pop_front().and_then(|(_, record)| record);
        if versions.is_empty() {
            self.old.remove(key);
        }
        let bytes = kept_bytes(key, record.as_ref().map(OwnedRecord::view));
        self.bytes -= bytes;
        // The budget has paid for a string.
        garbage.add(
            record
                .and_then(OwnedRecord::into_shared)
                .filter(|data| matches!(data, Data::Collection(_))),
        );
        bytes
    }
}

impl Table {
    /// Pins the present keys within these bounds.
    pub(crate) fn pin(&mut self, (from, to): KeyBounds<'_>, kind: PinKind) -> Pin {
        let journal = &mut self.journal;
        journal.forget_closed_newest();
        journal.epoch += 1;
        let bounds = RefCell::new((from.map(Key::from), to.map(Key::from)));
        let pin = Rc::new(Pinned { epoch: journal.epoch, kind, bounds });
        journal.pins.push((journal.epoch, Rc::downgrade(&pin)));
        Pin(pin)
    }

    pub(crate) fn has_pin(&self, pin: &Pin) -> bool {
        let pins = &self.journal.pins;
        let found = pins.binary_search_by_key(&pin.0.epoch, |(epoch, _)| *epoch);
        found.is_ok_and(|at| pins[at].1.as_ptr() == Rc::as_ptr(&pin.0))
    }

    pub(crate) fn pin_count(&self) -> usize {
        self.journal.pins.len()
    }

    /// How many old records wait to be freed, because their pins have ended.
    pub(crate) fn unpinned_records(&self) -> usize {
        let Journal { pins, by_age, .. } = &self.journal;
        let oldest =
            pins.iter().find(|(_, pin)| pin.strong_count() > 0).map_or(Epoch::MAX, |it| it.0);
        by_age.partition_point(|(epoch, _)| *epoch < oldest)
    }

    /// The memory of the old records, in bytes.
    pub(crate) fn journal_bytes(&self) -> usize {
        self.journal.bytes
    }

    /// So many of the revocable pins are lost, the oldest first.
    pub(crate) fn revoke_pins(&mut self, mut count: usize) {
        self.journal.pins.retain(|(_, pin)| {
            let Some(pin) = pin.upgrade() else { return false };
            let is_lost = count > 0 && pin.kind == PinKind::Revocable;
            count -= usize::from(is_lost);
            !is_lost
        });
    }

    /// The keys that a pin of this table sees within these bounds. A key that exists only at other
    /// times comes without a record, so that each step of the iterator is short.
    pub(crate) fn pinned_range<'a>(
        &'a self,
        pin: &Pin,
        bounds: KeyBounds<'_>,
        is_descending: bool,
    ) -> impl Iterator<Item = (&'a [u8], Option<KeyRecord<'a>>)> + use<'a> {
        let Pinned { epoch, kind, .. } = *pin.0;
        let mut present = directed(self.range(bounds), is_descending).peekable();
        let mut changed =
            directed(self.journal.old.range::<[u8], _>(bounds), is_descending).peekable();
        std::iter::from_fn(move || {
            let is_first =
                |key: &[u8], other: &[u8]| if is_descending { key >= other } else { key <= other };
            let next =
                changed.next_if(|(key, _)| present.peek().is_none_or(|it| is_first(key, it.key)));
            let Some((key, versions)) = next else {
                return present.next().map(|it| (it.key, Some(it)));
            };
            let now = present.next_if(|record| *record.key == **key);
            let then = versions.get(versions.partition_point(|(older, _)| *older < epoch));
            Some((key, then.map_or(now, |(_, record)| record.as_ref().map(OwnedRecord::view))))
        })
        .map(move |(key, record)| (key, record.filter(|record| kind.sees(record))))
    }

    /// Like `pinned_range`, for all keys that the pin has not advanced past.
    pub(crate) fn pinned<'a>(
        &'a self,
        pin: &Pin,
    ) -> impl Iterator<Item = (&'a [u8], Option<KeyRecord<'a>>)> + use<'a> {
        self.pinned_range(pin, borrowed(&pin.0.bounds.borrow()), false)
    }
}

fn directed<I: DoubleEndedIterator>(
    mut items: I,
    is_descending: bool,
) -> impl Iterator<Item = I::Item> {
    std::iter::from_fn(move || if is_descending { items.next_back() } else { items.next() })
}
