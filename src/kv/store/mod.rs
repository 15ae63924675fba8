//! The keys and values: an ordered map, and a digest that follows every change.
//!
//! Unless a method says otherwise, it sees only the strings of its own database. `typed.rs` adds the
//! collections, and `databases.rs` the other databases.

mod contents;
mod creations;
pub(super) mod databases;
mod due;
mod events;
mod frozen;
mod garbage;
mod hints;
mod names;
mod order;
mod pages;
mod rewrites;
mod scratch;
mod typed;
mod views;

pub use contents::{Item, LOOK_AHEAD_KEYS};
pub(crate) use creations::CreationWatch;
pub(crate) use events::{EventClass, KeyEvent};
pub(super) use names::Names;
pub(crate) use scratch::Held;
pub(crate) use typed::{Data, Stored};
pub(super) use views::View;

use super::collections::{CollectionSaver, Collections};
use super::history::{CollectionEffect, Effect, KeptChange, KeptItem, KeptValue, SharedAt};
use super::load::Intake;
use super::tree::head_of;
use super::units::{BYTES_PER_WORK, OP_WORK};
use super::{
    FeatureLevel, FreeBudget, History, Key, KeyStat, LARGE_LEVEL, LeaseId, Leases, Stay, Value,
};
use crate::raft::Index;
use crate::util::codec::Malformed;
use contents::Contents;
use databases::Others;
use events::Events;
use frozen::Frozen;
use garbage::Garbage;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use views::Views;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Debug, Default)]
pub struct Store {
    contents: Contents,
    pub(super) collections: Collections,
    others: Others,
    pub(super) intake: Intake,
    events: Events,
    frozen: Option<Frozen>,
    frozen_collections: Option<CollectionSaver>,
    views: Views,
    garbage: Garbage,
    undo: Option<Undo>,
    /// Of etcd's clients. They are kept while the versions of keys are counted.
    revisions: Revisions,
    history: History,
    pub(super) leases: Leases,
    agreed_level: FeatureLevel,
    meter: Meter,
}

/// The work of all entries so far. It is not part of the state, because a node may have got that from a
/// snapshot.
#[derive(Default)]
struct Meter(u64);

impl fmt::Debug for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Meter")
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::kv) struct Revisions {
    /// The newest entry that has changed a key.
    pub newest: Index,
    /// The oldest revision that clients have not given up.
    pub oldest: Index,
}

/// What the current transaction has changed.
#[derive(Debug)]
struct Undo {
    /// The newest is the last.
    stages: Vec<Stage>,
    revisions: Revisions,
    collections: Collections,
    /// How many events were kept before it.
    events: usize,
}

/// What a transaction has changed up to its next flush, or up to its end.
#[derive(Debug, Default)]
struct Stage {
    /// Each key as it was before its first change. Even many changes of one long value keep only one
    /// copy.
    before: BTreeMap<Key, Option<Item>>,
    /// See `rewrites.rs`.
    rewritable: BTreeMap<Key, Option<SharedAt>>,
    /// The store was emptied.
    flush: Option<Flush>,
}

#[derive(Debug)]
struct Flush {
    /// The old contents. `None`: the snapshot that is being taken has them.
    contents: Option<Contents>,
}

impl Store {
    pub fn get(&self, key: &[u8]) -> Option<Value> {
        self.contents.get(key).map(|item| item.value.clone())
    }

    /// The value of a key, its last change and its lifetime.
    pub fn item(&self, key: &[u8]) -> Option<&Item> {
        self.contents.get(key)
    }

    /// The length of the value, in bytes.
    pub fn value_bytes(&self, key: &[u8]) -> Option<usize> {
        self.contents.get(key).map(|item| item.value.len())
    }

    /// The index of the last entry that changed a key of any type; 0 if the key does not exist.
    pub fn modified(&self, key: &[u8]) -> Index {
        let of_collection = || self.collection(key).map_or(0, |slot| slot.modified);
        self.contents.get(key).map_or_else(of_collection, |item| item.modified)
    }

    /// When a key was made and changed, its lifetime, and the length of its value.
    pub fn stat(&self, key: &[u8]) -> Option<KeyStat> {
        self.contents.get(key).map(|item| item.stat(self.contents.counted_since))
    }

    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// How many keys a lease has.
    pub fn leased_keys(&self, id: LeaseId) -> usize {
        self.contents.keys_of_lease(id).map_or(0, |keys| keys.len())
    }

    /// The keys of a lease, without a copy. `None`: it has none.
    pub(crate) fn leased(&self, id: LeaseId) -> Option<&std::collections::BTreeSet<Key>> {
        self.contents.keys_of_lease(id)
    }

    pub(crate) fn lease_of(&self, key: &[u8]) -> Option<LeaseId> {
        self.item(key)?.stay.lease()
    }

    /// The keys of a lease, in order.
    pub fn keys_of_lease(&self, id: LeaseId) -> Vec<Key> {
        self.contents.keys_of_lease(id).into_iter().flatten().cloned().collect()
    }

    /// How many keys have a time at which they expire.
    pub fn expiring(&self) -> usize {
        self.contents.expiring()
    }

    /// The mean of these times, in milliseconds of Unix time.
    pub fn mean_expiry(&self) -> Option<u64> {
        self.contents.mean_expiry()
    }

    /// See [`super::Machine::look_ahead`].
    pub(super) fn look_ahead(&self, keys: &mut dyn Iterator<Item = &[u8]>) -> usize {
        self.contents.look_ahead(keys)
    }

    /// Keys with their values, from `start` on and before `end`.
    pub fn range(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (&Key, &Value)> {
        let end = match end {
            // A map panics at a range that ends before its start.
            Some(end) => Bound::Excluded(end.max(start)),
            None => Bound::Unbounded,
        };
        let items = self.contents.range(Bound::Included(start), end);
        items.map(|(key, item)| (key, &item.value))
    }

    /// The key of the string with this rank.
    pub(crate) fn key_at(&self, rank: usize) -> Option<&Key> {
        self.contents.key_at(rank)
    }

    /// Picks a key by a random number with one lookup: the first key after a random place between the
    /// first and the last. So a key after a gap is more likely than others.
    pub fn random_key(&self, number: u64) -> Option<Key> {
        let (first, last) = (self.key_at(0)?, self.contents.last_key()?);
        let common = first.iter().zip(last.iter()).take_while(|(one, other)| one == other).count();
        let (low, high) = (head_of(&first[common..]), head_of(&last[common..]));
        let place = match (high - low).checked_add(1) {
            Some(width) => low + xxh3_64(&number.to_be_bytes()) % width,
            None => xxh3_64(&number.to_be_bytes()),
        };
        let place = [&first[..common], &place.to_be_bytes()].concat();
        let key = self.range(&place, None).next().map_or(last, |(key, _)| key);
        Some(key.clone())
    }

    pub fn len(&self) -> usize {
        self.contents.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Keys and values, in bytes, without what the map itself needs.
    pub fn bytes(&self) -> usize {
        self.contents.bytes
    }

    /// A digest that is equal for equal contents, whatever their history: the sum of the hashes of all
    /// keys, in all databases. Each hash covers the key, its value and the time at which it expires.
    /// From feature level 9 on, it also covers the order of a list.
    pub fn digest(&self) -> u64 {
        self.digests().at(self.agreed_level())
    }

    /// The newest changes.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// A value of this key from the history, which must still have it. It is no beginning of another
    /// one.
    pub(super) fn kept_bytes<'a>(&'a self, key: &[u8], value: KeptValue<'a>) -> &'a [u8] {
        let (id, length) = match value {
            KeptValue::Copied(value) => return value,
            KeptValue::Shared { value, length } => return &value[..length],
            KeptValue::Beginning => return b"",
            KeptValue::Buffer { id, length } => (id, length),
        };
        let live = self.contents.get(key).map(|item| &item.value);
        let live = live.filter(|value| value.buffer() == Some(id));
        let value = live.or_else(|| self.history.kept_buffer(id));
        &value.expect("a buffer is kept as long as the history names it")[..length]
    }

    #[inline]
    pub(super) fn history_mut(&mut self) -> &mut History {
        &mut self.history
    }

    /// The feature level on which the members have agreed.
    #[inline]
    pub(crate) fn agreed_level(&self) -> FeatureLevel {
        self.agreed_level
    }

    pub(super) fn set_agreed_level(&mut self, level: FeatureLevel) {
        self.agreed_level = level;
    }

    /// Whether a lease may have any number of keys.
    pub(super) fn has_large_leases(&self) -> bool {
        self.agreed_level >= LARGE_LEVEL
    }

    #[inline]
    pub(super) fn revisions(&self) -> Revisions {
        self.revisions
    }

    /// For a snapshot that is loaded, a compaction, and an entry that hides its revision between turns.
    pub(super) fn set_revisions(&mut self, revisions: Revisions) {
        self.revisions = revisions;
    }

    /// From this entry on, the versions of keys are counted, unless it is `None`. Nodes may know
    /// different revisions from before, so they all begin here.
    pub(super) fn count_versions_since(&mut self, index: Option<Index>) {
        self.contents.counted_since = index;
        let first = index.unwrap_or(0);
        self.revisions = Revisions { newest: first, oldest: first };
    }

    /// Another log begins. Clients who know later revisions of the one before have to read anew.
    pub(super) fn begin_revisions(&mut self, at: Index) {
        if self.counts_versions() {
            self.revisions = Revisions { newest: at, oldest: at };
        }
    }

    pub(super) fn counted_since(&self) -> Option<Index> {
        self.contents.counted_since
    }

    /// The entry at this index has changed a key.
    fn note_change(&mut self, at: Index) {
        if self.counts_versions() {
            self.revisions.newest = at;
        }
    }

    /// Items with their keys, which rise.
    pub(super) fn items<'a>(
        &'a self,
        (from, to): (Bound<&[u8]>, Bound<&[u8]>),
    ) -> impl DoubleEndedIterator<Item = (&'a Key, &'a Item)> + use<'a> {
        self.contents.range(from, to)
    }

    pub(super) fn counts_versions(&self) -> bool {
        self.contents.counted_since.is_some()
    }

    /// Freezes the present contents for `take_frozen`. `applied` is the newest entry in them.
    pub(super) fn freeze(&mut self, applied: Index) {
        self.thaw();
        self.frozen = Some(Frozen::new(applied, self.contents.counted_since));
        self.frozen_collections = Some(CollectionSaver::new(self.collections.clone()));
        self.intake.frozen = Some(CollectionSaver::new(self.intake.unfinished.clone()));
        self.others.0.iter_mut().for_each(|other| other.freeze(applied));
    }

    pub(super) fn is_frozen(&self) -> bool {
        self.frozen.is_some()
    }

    pub(super) fn thaw(&mut self) {
        if let Some(mut frozen) = self.frozen.take() {
            // A snapshot can end between two slices of a transaction that may yet undo its flush.
            let stages = self.undo.iter_mut().flat_map(|undo| &mut undo.stages);
            let mut flushes = stages.filter_map(|stage| stage.flush.as_mut());
            if let Some(flush) = flushes.find(|flush| flush.contents.is_none()) {
                flush.contents = frozen.emptied.take();
            }
            self.garbage.add_frozen(frozen);
        }
        self.thaw_collections();
        self.others.0.iter_mut().for_each(Store::thaw);
    }

    fn thaw_collections(&mut self) {
        for saver in
            [self.intake.frozen.take(), self.frozen_collections.take()].into_iter().flatten()
        {
            self.garbage.collections.add_all(saver.collections);
        }
    }

    /// Appends the next items of the frozen contents ([`Frozen::take`]). Returns whether that was all of
    /// them. The collections and the other databases come first.
    pub(super) fn take_frozen(&mut self, out: &mut Vec<u8>, bytes_max: usize) -> bool {
        let mut savers = self.intake.frozen.iter_mut().chain(&mut self.frozen_collections);
        if !savers.all(|saver| saver.take(out, bytes_max)) {
            return false;
        }
        self.thaw_collections();
        if !self.others.0.iter_mut().all(|other| other.take_frozen(out, bytes_max)) {
            return false;
        }
        let Some(frozen) = &mut self.frozen else { return true };
        let is_all = frozen.take(&self.contents, out, bytes_max);
        if is_all {
            self.thaw();
        }
        is_all
    }

    /// Adds an item of a snapshot. Keys must rise. Unless it `is_scanned`, [`Store::sort_by_hash`] must
    /// follow.
    pub(super) fn load(
        &mut self,
        key: &[u8],
        item: Item,
        is_scanned: bool,
    ) -> Result<(), Malformed> {
        if self.contents.last_key().is_some_and(|last| **last >= *key) {
            return Err(Malformed("snapshot: order of keys"));
        }
        self.contents.load(key, item, is_scanned);
        Ok(())
    }

    /// Adds a key that does not exist, with the revisions that it had in another cluster.
    pub(super) fn add_backdated(&mut self, key: &[u8], item: Item, at: Index) {
        self.keep(key);
        if let Some(frozen) = &mut self.frozen {
            frozen.keep_absent(key);
        }
        self.note_creation(key, at);
        self.count_work(key.len() + item.value.len());
        self.contents.insert(key, item);
    }

    /// Keeps the old item of a key before it changes, for views, for the present snapshot and to undo
    /// the change.
    fn keep(&mut self, key: &[u8]) {
        self.keep_for_readers(key);
        let Some(stage) = self.undo.as_mut().and_then(|undo| undo.stages.last_mut()) else {
            return;
        };
        stage.rewritable.remove(key);
        if !stage.before.contains_key(key) {
            stage.before.insert(key.into(), self.contents.get(key).cloned());
        }
    }

    #[inline]
    fn keep_for_readers(&mut self, key: &[u8]) {
        self.views.keep_old(key, &self.contents);
        if let Some(frozen) = &mut self.frozen {
            frozen.keep_old(key, &self.contents);
        }
    }

    /// A value was removed from the store.
    fn discard(&mut self, value: Option<Value>) {
        let Some(value) = value else { return };
        if value.buffer().is_some() {
            self.history.keep_buffer(&value);
            self.history.forget_oldest();
        }
        self.garbage.add_value(value);
    }

    fn count_work(&mut self, bytes: usize) {
        self.meter.0 += OP_WORK + bytes as u64 / BYTES_PER_WORK;
    }

    /// Adds work that an entry has caused elsewhere.
    pub(super) fn add_work(&mut self, work: u64) {
        self.meter.0 += work;
    }

    /// The work of all entries so far; see `work.rs`.
    pub fn work(&self) -> u64 {
        self.meter.0 + self.others.0.iter().map(|other| other.meter.0).sum::<u64>()
    }

    // The five ways in which anything ever changes.

    pub(super) fn put(&mut self, key: &[u8], value: &[u8], stay: Stay, modified: Index) {
        if self.put_shared(key, (value, None), stay, modified) {
            self.note_event(EventClass::New, "new", key);
        }
    }

    /// `existing` has the same bytes as the value. Returns whether the key is new.
    fn put_shared(
        &mut self,
        key: &[u8],
        (value, existing): (&[u8], Option<&Value>),
        stay: Stay,
        modified: Index,
    ) -> bool {
        self.keep(key);
        self.note_change(modified);
        // The history shares a long value.
        let is_long = value.len() >= self.history.shared_bytes_min();
        let shared = is_long.then(|| existing.cloned().unwrap_or_else(|| value.into()));
        let kept = shared.as_ref().map_or(KeptValue::Copied(value), KeptValue::of);
        let effect = Effect::Set { stay, value: kept };
        let (since, history) = (self.contents.counted_since, &mut self.history);
        let value_and_shared = (value, shared.as_ref());
        let mut is_new = false;
        let replaced = self.contents.write(key, value_and_shared, (modified, stay), |item| {
            is_new = item.is_none();
            let before = item.map(|item| KeptItem::of(item, since));
            history.record(KeptChange { key, before, effect });
        });
        let is_new = is_new && !self.drop_collection(key);
        if is_new {
            self.note_creation(key, modified);
        }
        self.discard(replaced);
        self.count_work(key.len() + value.len());
        is_new
    }

    /// Appends to the value of an existing key. Returns the new length.
    pub(super) fn append_to(&mut self, key: &[u8], end: &[u8], modified: Index) -> usize {
        self.keep(key);
        self.note_change(modified);
        let appended = self.contents.append(key, end, modified);
        let (length, moved) = (appended.value.len(), appended.moved);
        let before = KeptItem { stat: appended.before, value: KeptValue::Beginning };
        let (stay, value) = (before.stat.stay, KeptValue::of(appended.value));
        let effect = Effect::Set { stay, value };
        self.history.record(KeptChange { key, before: Some(before), effect });
        self.count_work(key.len() + moved);
        length
    }

    /// Bytes that an append to this key would copy now, besides its own.
    pub(super) fn append_copies(&self, key: &[u8]) -> usize {
        let Some(item) = self.contents.get(key) else { return 0 };
        // The snapshot that is being taken may share the value by then.
        if self.frozen.is_some() { item.value.len() } else { item.value.append_copies() }
    }

    /// Changes only the lifetime of an existing key.
    pub(super) fn reschedule(&mut self, key: &[u8], stay: Stay, at: Index) {
        self.keep(key);
        self.note_change(at);
        let since = self.contents.counted_since;
        let before = self.contents.get(key).map(|item| KeptItem::of(item, since));
        self.history.record(KeptChange { key, before, effect: Effect::Rescheduled { stay } });
        self.contents.set_stay(key, stay, at);
        self.count_work(key.len());
    }

    pub(super) fn delete(&mut self, key: &[u8], at: Index) -> bool {
        self.count_work(key.len());
        // Most keys that queue libraries delete are collections or missing, and need no undo here.
        if self.contents.get(key).is_none() {
            return false;
        }
        self.keep(key);
        let Some(item) = self.contents.remove(key) else { return false };
        self.note_change(at);
        let before = Some(KeptItem::of(&item, self.contents.counted_since));
        self.history.record(KeptChange { key, before, effect: Effect::Deleted });
        self.discard(Some(item.value));
        true
    }

    /// Removes all keys at once. [`Store::free_some`] frees their memory. A snapshot that is being taken
    /// keeps them.
    pub(super) fn flush(&mut self, at: Index) {
        self.note_event(EventClass::Flushed, "flushdb", b"");
        if self.is_empty() && !self.collections.is_empty() {
            self.history.record_collection(CollectionEffect::Flushed, b"");
        }
        self.garbage.collections.add_all(std::mem::take(&mut self.collections));
        if self.is_empty() {
            return;
        }
        self.note_change(at);
        self.views.lose_all();
        self.contents.buffers().for_each(|value| self.history.keep_buffer(value));
        self.history.record(KeptChange { key: b"", before: None, effect: Effect::Flushed });
        let mut emptied = Contents::default();
        emptied.go_on_from(&self.contents);
        let contents = std::mem::replace(&mut self.contents, emptied);
        let contents = match &mut self.frozen {
            Some(frozen) if frozen.emptied.is_none() => frozen.emptied.replace(contents),
            _ => Some(contents),
        };
        if let Some(Undo { stages, .. }) = &mut self.undo {
            stages.last_mut().expect("a stage is open").flush = Some(Flush { contents });
            stages.push(Stage::default());
        } else if let Some(contents) = contents {
            self.garbage.add_contents(contents);
        }
    }

    /// Begins a transaction, which [`Store::roll_back`] can undo.
    pub(super) fn begin(&mut self) {
        let (stages, revisions) = (vec![Stage::default()], self.revisions);
        let (collections, events) = (self.collections.clone(), self.events.mark());
        self.undo = Some(Undo { stages, revisions, collections, events });
    }

    pub(super) fn commit(&mut self) {
        if let Some(undo) = self.undo.take() {
            self.garbage.collections.add_all(undo.collections);
            for Stage { before, flush, .. } in undo.stages {
                self.garbage.add_old_items(before);
                flush
                    .and_then(|it| it.contents)
                    .into_iter()
                    .for_each(|it| self.garbage.add_contents(it));
            }
            self.others.0.iter_mut().for_each(Store::commit);
        }
    }

    /// Undoes all changes since `begin`.
    pub(super) fn roll_back(&mut self) {
        self.roll_back_some(&mut { u64::MAX });
    }

    /// Like `roll_back`, but for about as much work as is `left`, which it reduces. Returns whether all
    /// is undone. Until then nothing else may change the store.
    pub(super) fn roll_back_some(&mut self, left: &mut u64) -> bool {
        let mut others = self.others.0.iter_mut().filter(|other| other.undo.is_some());
        if !others.all(|other| other.roll_back_some(left)) {
            return false;
        }
        while *left > 0 {
            let work_before = self.meter.0;
            if !self.undo_next() {
                self.history.take_back();
                if let Some(Undo { revisions, collections, events, .. }) = self.undo.take() {
                    let undone = std::mem::replace(&mut self.collections, collections);
                    self.garbage.collections.add_all(undone);
                    self.events.take_back(events);
                    self.revisions = revisions;
                }
                return true;
            }
            *left = left.saturating_sub(self.meter.0 - work_before);
        }
        false
    }

    /// Undoes one flush, one key, or one page of the history. Returns whether there was any.
    fn undo_next(&mut self) -> bool {
        let Some(Undo { stages, .. }) = &mut self.undo else { return false };
        let Some(stage) = stages.last_mut() else {
            let changes = self.history.take_back_page();
            self.add_work(OP_WORK * changes.unwrap_or(0) as u64);
            return changes.is_some();
        };
        if let Some(flush) = stage.flush.take() {
            self.take_flush_back(flush);
        } else if let Some((key, before)) = stage.before.pop_first() {
            self.keep_for_readers(&key);
            self.count_work(key.len());
            let replaced = match before {
                Some(item) => self.contents.insert(&key, item),
                None => self.contents.remove(&key).map(|item| item.value),
            };
            replaced.into_iter().for_each(|value| self.garbage.add_value(value));
        } else {
            stages.pop();
        }
        true
    }

    /// Undoes the newest flush. Later changes are already undone.
    fn take_flush_back(&mut self, flush: Flush) {
        let newest = flush.contents.or_else(|| self.frozen.as_mut()?.emptied.take());
        let mut contents = newest.expect("what was flushed in this entry is not freed yet");
        contents.go_on_from(&self.contents);
        self.contents = contents;
    }

    /// Frees another store little by little, like flushed items.
    pub(super) fn free_slowly(&mut self, mut other: Store) {
        self.history.succeed(std::mem::take(&mut other.history));
        self.views.take_over(std::mem::take(&mut other.views));
        other.commit();
        other.thaw();
        for database in std::mem::take(&mut other.others.0).into_iter().chain([other]) {
            self.garbage.append(database.garbage);
            self.garbage.add_contents(database.contents);
            self.garbage.collections.add_all(database.collections);
            self.garbage.collections.add_all(database.intake.unfinished);
        }
    }

    /// Frees some of the memory that the store no longer uses.
    pub(super) fn free_some(&mut self, budget: FreeBudget) {
        for other in &mut self.others.0 {
            self.garbage.append(std::mem::take(&mut other.garbage));
            other.views.free_some(budget);
        }
        self.garbage.free_some(budget);
        self.history.maintain(self.revisions.oldest, self.stored_bytes());
        self.views.free_some(budget);
    }

    /// Items that the store no longer uses, but has not freed yet.
    pub fn garbage_items(&self) -> usize {
        self.garbage.items()
    }

    /// The approximate bytes of their values.
    pub fn garbage_bytes(&self) -> usize {
        self.garbage.bytes()
    }
}
