//! The keys and values: tables of records, and what each change means for history and events.
//!
//! Unless a method says otherwise, it sees only the strings of its own database. `typed.rs` adds the
//! collections, and `databases.rs` the other databases.

mod changes;
mod creations;
pub(super) mod databases;
mod due;
pub(super) mod evacuation;
mod events;
mod exchange;
mod memory;
pub(super) mod ordered;
mod recording;
mod reserve;
mod rewrites;
mod saving;
mod scan;
pub(super) mod scan_hash;
mod scratch;
mod typed;
mod undo;
mod views;

pub(super) use super::table::Data;
pub(super) use creations::Creations;
pub use creations::{absent_since, version_of_absent_key};
#[cfg(feature = "server")]
pub use events::Flush;
pub use events::{EventClass, KeyEvent, LoggedMessage};
pub(crate) use recording::Recording;
pub use recording::WrittenKey;
pub(crate) use reserve::{Certainty, Reserve};
pub(crate) use scan::Scanned;
pub use scratch::Held;
pub(crate) use typed::ShortEdit;
pub use typed::{CollectionSize, Stored};
pub(super) use views::View;

use super::bulk_load::Intake;
use super::costs::units::{BYTES_PER_WORK, OP_WORK};
use super::history::{CollectionEffect, Effect, KeptChange, KeptItem, KeptValue};
use super::table::{Garbage, Item, KeyBounds, KeyRecord, Meta, Table};
use super::{FeatureLevel, History, Key, KeyStat, LeaseId, Leases, Stay, Value};
use crate::rules::{LEASES_OF_ANY_SIZE, ORDERED_DIGEST};
use changes::ChangeCount;
use databases::Others;
use events::Events;
use memory::Reclaimed;
use raftkv_raft::Index;
use raftkv_util::sorting::head_of;
use recording::Note;
use saving::Saving;
use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use undo::Undo;
use views::ViewLimits;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Debug, Default)]
pub struct Store {
    pub(super) strings: Table,
    pub(super) collections: Table,
    /// The entry from which on the versions of keys are counted, if they are.
    counted_since: Option<Index>,
    exchanged_at: Index,
    others: Others,
    pub(super) intake: Intake,
    events: Events,
    pub(super) creations: Rc<RefCell<Creations>>,
    saving: Option<Saving>,
    views: ViewLimits,
    garbage: Garbage,
    reclaimed: Reclaimed,
    reserve_certainty: Certainty,
    undo: Option<Undo>,
    /// Of etcd's clients. They are kept while the versions of keys are counted.
    revisions: Revisions,
    history: History,
    pub(super) leases: Leases,
    agreed_level: FeatureLevel,
    meter: Meter,
    changes: ChangeCount,
    /// The present entry has flushed database 0, which ends its search indexes.
    pub(super) is_flushed: bool,
    /// While a slice of a long entry is applied: its bytes, which its commands share.
    pub(super) long_entry: Option<raftkv_raft::Bytes>,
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
pub(crate) struct Revisions {
    /// The newest entry that has changed a key.
    pub newest: Index,
    /// The oldest revision that clients have not given up.
    pub oldest: Index,
}

/// One of the two tables of a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TableKind {
    Strings,
    Collections,
}

/// How a new value has come about.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Written {
    Replaced,
    Appended,
}

impl Store {
    #[inline]
    pub fn strings(&self) -> &Table {
        &self.strings
    }

    #[inline(always)]
    pub fn string(&self, key: &[u8]) -> Option<KeyRecord<'_>> {
        self.strings.get(key)
    }

    /// The value of a string as one slice. For a rope, that takes a copy until the next turn has ended.
    #[inline(always)]
    pub fn bytes_of<'a>(&'a self, record: KeyRecord<'a>) -> &'a [u8] {
        record.shared_value().map_or_else(|bytes| bytes, |value| self.strings.bytes_of(value))
    }

    pub fn get(&self, key: &[u8]) -> Option<Value> {
        self.string(key).map(|record| record.value())
    }

    /// A copy of the value of a key, with its last change and its lifetime.
    pub fn item(&self, key: &[u8]) -> Option<Item> {
        self.string(key).map(|record| record.item())
    }

    /// The length of the value, in bytes.
    pub fn value_bytes(&self, key: &[u8]) -> Option<usize> {
        self.string(key).map(|record| record.value_bytes())
    }

    /// The index of the last entry that changed a key of any type; 0 if the key does not exist.
    pub fn modified(&self, key: &[u8]) -> Index {
        self.record(key).map_or(0, |record| record.modified())
    }

    /// When a key was made and changed, its lifetime, and the length of its value.
    pub fn stat(&self, key: &[u8]) -> Option<KeyStat> {
        self.string(key).map(|record| record.stat(self.counted_since))
    }

    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// How many keys a lease has.
    pub fn leased_keys(&self, id: LeaseId) -> usize {
        self.strings.keys_of_lease(id).map_or(0, |keys| keys.len())
    }

    /// The keys of a lease, without a copy. `None`: it has none.
    pub fn leased(&self, id: LeaseId) -> Option<&std::collections::BTreeSet<Key>> {
        self.strings.keys_of_lease(id)
    }

    pub fn lease_of(&self, key: &[u8]) -> Option<LeaseId> {
        self.string(key)?.stay().lease()
    }

    /// The keys of a lease, in order.
    pub fn keys_of_lease(&self, id: LeaseId) -> Vec<Key> {
        self.strings.keys_of_lease(id).into_iter().flatten().cloned().collect()
    }

    /// How many keys have a time at which they expire.
    pub fn expiring(&self) -> usize {
        self.strings.totals().expiring
    }

    /// The mean of these times, in milliseconds of Unix time.
    pub fn mean_expiry(&self) -> Option<u64> {
        u64::try_from(self.strings.totals().expiry_sum.checked_div(self.expiring() as u128)?).ok()
    }

    pub fn is_worth_prefetching(&self) -> bool {
        self.strings.is_worth_prefetching() || self.collections.is_worth_prefetching()
    }

    /// See [`super::Machine::look_ahead`].
    pub(super) fn look_ahead(&self, keys: &mut dyn Iterator<Item = &[u8]>) -> usize {
        Table::look_ahead([&self.strings, &self.collections], keys)
    }

    /// Copies of the keys with their values, from `start` on and before `end`.
    pub fn range(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (Key, Value)> {
        self.strings.between(start, end).map(|record| (record.key.into(), record.value()))
    }

    /// Picks a key by a random number with one lookup: the first key after a random place between the
    /// first and the last. So a key after a gap is more likely than others.
    pub fn random_key(&self, number: u64) -> Option<Key> {
        let (first, last) = (self.strings.at(0)?.key, self.strings.last()?.key);
        let common = first.iter().zip(last.iter()).take_while(|(one, other)| one == other).count();
        let (low, high) = (head_of(&first[common..]), head_of(&last[common..]));
        let place = match (high - low).checked_add(1) {
            Some(width) => low + xxh3_64(&number.to_be_bytes()) % width,
            None => xxh3_64(&number.to_be_bytes()),
        };
        let place = [&first[..common], &place.to_be_bytes()].concat();
        Some(self.strings.between(&place, None).next().map_or(last, |record| record.key).into())
    }

    pub fn len(&self) -> usize {
        self.strings.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Keys and values, in bytes, without what the map itself needs.
    pub fn bytes(&self) -> usize {
        self.strings.totals().bytes
    }

    /// A digest that is equal for equal contents, whatever their history: the sum of the hashes of all
    /// keys, in all databases. Each hash covers the key, its value and the time at which it expires.
    /// From feature level 9 on, it also covers the order of a list.
    pub fn digest(&self) -> u64 {
        if self.agreed_level >= ORDERED_DIGEST {
            self.sum_digests(|table| table.totals().digests).new
        } else {
            self.digests().old
        }
    }

    /// The newest changes.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// A value from the history, which is no beginning of another one.
    pub(super) fn kept_bytes<'a>(&'a self, value: KeptValue<'a>) -> &'a [u8] {
        match value {
            KeptValue::Copied(value) => value,
            KeptValue::Shared { value, length } => &self.strings.bytes_of(value)[..length],
            KeptValue::Beginning => b"",
        }
    }

    #[inline]
    pub(super) fn history_mut(&mut self) -> &mut History {
        &mut self.history
    }

    /// The feature level on which the members have agreed.
    #[inline]
    pub fn agreed_level(&self) -> FeatureLevel {
        self.agreed_level
    }

    pub(super) fn set_agreed_level(&mut self, level: FeatureLevel) {
        self.agreed_level = level;
    }

    /// Whether a lease may have any number of keys.
    pub(super) fn has_large_leases(&self) -> bool {
        self.agreed_level >= LEASES_OF_ANY_SIZE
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
        self.counted_since = index;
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
        self.counted_since
    }

    /// The entry at this index has changed a key.
    fn note_change(&mut self, at: Index) {
        self.count_changes(1);
        if self.counts_versions() {
            self.revisions.newest = at;
        }
    }

    /// The strings within these bounds, in order.
    pub(super) fn items<'a>(
        &'a self,
        bounds: KeyBounds<'_>,
    ) -> impl DoubleEndedIterator<Item = KeyRecord<'a>> + use<'a> {
        self.strings.range(bounds)
    }

    pub(super) fn counts_versions(&self) -> bool {
        self.counted_since.is_some()
    }

    /// Adds a key that does not exist, with the revisions that it had in another cluster.
    pub(super) fn add_backdated(&mut self, key: &[u8], value: &[u8], meta: Meta) {
        self.note_creation(key);
        self.count_work(key.len() + value.len());
        self.count_changes(1);
        self.strings.put_string(key, value, meta);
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

    pub(super) fn put(&mut self, key: &[u8], value: &[u8], stay: Stay, at: Index) {
        if self.put_bytes(key, value, stay, at) {
            self.note_event(EventClass::New, "new", key);
        }
    }

    /// Returns whether the key is new.
    #[inline]
    fn put_bytes(&mut self, key: &[u8], value: &[u8], stay: Stay, at: Index) -> bool {
        // The history shares a long value.
        let shared = (value.len() >= self.history.shared_bytes_min()).then(|| Value::from(value));
        let kept = shared.as_ref().map_or(KeptValue::Copied(value), KeptValue::of);
        self.put_kept(key, kept, stay, at, Written::Replaced)
    }

    fn put_value(&mut self, key: &[u8], value: &Value, stay: Stay, at: Index, written: Written) {
        let kept = KeptValue::of(value).copying_below(self.history.shared_bytes_min());
        self.put_kept(key, kept, stay, at, written);
    }

    /// Returns whether the key is new.
    #[inline(always)]
    fn put_kept(
        &mut self,
        key: &[u8],
        value: KeptValue<'_>,
        stay: Stay,
        at: Index,
        written: Written,
    ) -> bool {
        if self.is_recording() {
            self.record_put(key, value, stay, written);
        }
        self.forbid_rewrite(key);
        self.note_change(at);
        let lookup = self.strings.look_up(key);
        let mut before = self.strings.found(lookup).map(|it| KeptItem::of(it, self.counted_since));
        let meta = Meta::after(before.map(|before| before.stat), at, stay, self.counts_versions());
        if let Some(before) = before.as_mut().filter(|_| written == Written::Appended) {
            before.value = KeptValue::Beginning;
        }
        self.history.record(KeptChange { key, before, effect: Effect::Set { stay, value } });
        let mut is_new = false;
        if before.is_none() {
            self.note_creation(key);
            is_new = !self.drop_collection(key);
        }
        let put = |record: KeyRecord<'_>| self.strings.put_at(lookup, &record);
        let (replaced, hashed_bytes) = match value {
            KeptValue::Copied(value) => (KeyRecord::of_short(key, value, meta, put), value.len()),
            KeptValue::Shared { value, .. } => {
                let item = Item::with_meta(key, value.clone(), meta);
                (KeyRecord::of_item(key, item, put), whole_bytes(value))
            }
            KeptValue::Beginning => unreachable!("only an old value is the beginning of another"),
        };
        self.garbage.add(replaced);
        self.count_work(key.len() + hashed_bytes);
        is_new
    }

    /// Appends to the value of an existing key.
    pub(super) fn append_to(&mut self, key: &[u8], end: &[u8], at: Index) {
        let record = self.string(key).expect("the key exists");
        let (old, stay) = (record.value(), record.stay());
        let mut value = old.clone();
        value.write(old.len(), end);
        if value.is_rope() {
            self.add_work((whole_bytes(&old) + end.len()) as u64 / BYTES_PER_WORK);
            self.history.lengthen(&old, &value);
        }
        self.put_value(key, &value, stay, at, Written::Appended);
    }

    /// Bytes that an append to this key would read now, besides its own.
    pub(super) fn append_reads(&self, key: &[u8]) -> usize {
        self.string(key).and_then(|record| record.shared_value().ok()).map_or(0, whole_bytes)
    }

    /// Changes only the lifetime of an existing key.
    pub(super) fn reschedule(&mut self, key: &[u8], stay: Stay, at: Index) {
        self.add_note(key, Note::Rescheduled(stay));
        self.forbid_rewrite(key);
        self.note_change(at);
        let lookup = self.strings.look_up(key);
        let before = self.strings.found(lookup).map(|it| KeptItem::of(it, self.counted_since));
        let meta = Meta::after(before.map(|before| before.stat), at, stay, self.counts_versions());
        self.history.record(KeptChange { key, before, effect: Effect::Rescheduled { stay } });
        self.strings.set_meta(lookup, meta);
        self.count_work(key.len());
    }

    pub(super) fn delete(&mut self, key: &[u8], at: Index) -> bool {
        self.count_work(key.len());
        let lookup = self.strings.share_for_undo(self.strings.look_up(key), key);
        let Some(record) = self.strings.found(lookup) else { return false };
        let before = Some(KeptItem::of(record, self.counted_since));
        self.history.record(KeptChange { key, before, effect: Effect::Deleted });
        self.garbage.add(self.strings.remove_at(lookup, key));
        self.add_note(key, Note::Deleted);
        self.forbid_rewrite(key);
        self.note_change(at);
        true
    }

    /// Removes all keys at once. [`Store::free_some`] frees their memory when no reader needs them.
    pub(super) fn flush(&mut self, at: Index) {
        if !self.collections.is_empty() {
            if self.is_empty() {
                self.history.record_collection(CollectionEffect::Flushed, b"");
            }
            self.count_changes(self.collections.len());
            self.replace_table(TableKind::Collections, Table::default());
        }
        self.flush_strings(at);
    }

    pub(super) fn flush_strings(&mut self, at: Index) {
        self.note_event(EventClass::Flushed, "flushdb", b"");
        if self.is_empty() {
            return;
        }
        self.note_change(at);
        self.count_changes(self.len() - 1);
        self.history.flush_ropes(self.strings.totals().rope_bytes);
        self.history.record(KeptChange { key: b"", before: None, effect: Effect::Flushed });
        self.replace_table(TableKind::Strings, Table::default());
    }
}

/// What it takes to hash a value by blocks. A rope knows that hash.
fn whole_bytes(value: &Value) -> usize {
    if value.is_rope() { 0 } else { value.len() }
}
