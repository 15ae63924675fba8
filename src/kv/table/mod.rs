//! A table: packed records, the indexes that find them, and their old versions. A database has one table
//! for its strings and one for its collections, because etcd's API sees only the strings, and snapshots,
//! expiry and `RANDOMKEY` order the two kinds separately.
//!
//! ```text
//! hashes: hash and place  9 bytes --+
//! order:  place           6 bytes --+--> segments: 7 to 15 bytes, key, value --> long value or tree
//! due:    place           6 bytes --+
//! ```
//!
//! Each record is in `hashes` and in `order`, and in `due` if it expires. After loading, all writes pass
//! [`Table::before_write`], which keeps the old record for readers and for a rollback, and tells search
//! indexes.

mod copies;
mod garbage;
mod hashes;
mod item;
mod journal;
mod loading;
mod order;
mod record;
mod segments;
#[cfg(test)]
mod tests;
mod watch;

pub(super) use garbage::Garbage;
pub use item::Data;
pub use item::Item;
pub(super) use item::Meta;
pub(super) use journal::{Pin, PinKind};
pub(super) use loading::TableLoader;
pub use record::KeyRecord;
pub(super) use watch::Watch;

use super::collections::{Collection, Digests, Slot};
use super::store::evacuation::Evacuation;
use super::store::scan_hash::{ScanHash, scan_hash};
use super::{BUFFER_BYTES_MIN, Key, LeaseId, Stay};
use copies::Copies;
use hashes::Hashes;
use journal::Journal;
use order::{Order, SortKey};
use raftkv_raft::Index;
use raftkv_util::cpu::warm_bytes;
use raftkv_util::sorting::head_of;
use record::OwnedRecord;
use segments::{Place, Segments};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hint::black_box;
use std::ops::{Bound, Range};
use std::rc::Weak;
use xxhash_rust::xxh3::xxh3_64;

/// The most keys per [`crate::Machine::look_ahead`]. What it reads must still be in the cache
/// when the last of these keys is written.
pub const LOOK_AHEAD_KEYS: usize = 32;

/// How much of each record is prefetched.
const LOOK_AHEAD_BYTES: usize = 512;
/// A smaller table stays in the cache anyway.
const PREFETCHED_BYTES_MIN: usize = 512 * 1024;

/// The hash has no seed, so a client can choose keys that collide. After so many, a lookup uses `order`.
const COLLISIONS_MAX: usize = 8;

/// A second copy of a shorter value takes no more than sharing it.
const SHARED_FOR_UNDO_BYTES_MIN: usize = 128;

/// What an old record counts besides its key, and at most for its value, because a longer one is shared.
/// Both are part of the log's format from level 10 on.
const UNDO_KEY_BYTES: usize = 128;
pub(super) const UNDO_VALUE_BYTES_MAX: usize = 4096;

pub(super) type KeyBounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);
pub(super) const ALL_KEYS: KeyBounds<'static> = (Bound::Unbounded, Bound::Unbounded);

/// Each key as it was before its first change in a transaction.
type UndoRecords = BTreeMap<Key, Option<OwnedRecord>>;

#[derive(Default)]
pub struct Table {
    segments: Segments,
    hashes: Hashes,
    order: Order,
    /// By [`KeyRecord::due_at`], and then by key.
    due: Order,
    leased: BTreeMap<LeaseId, BTreeSet<Key>>,
    /// The strings that the old digest of `totals` lacks; see [`Item::hash`].
    deferred: BTreeSet<Key>,
    len: usize,
    totals: Totals,
    journal: Journal,
    undo: Option<UndoRecords>,
    /// What `undo` has grown by since somebody took this figure. Every node counts the same.
    pub(super) undo_bytes: usize,
    copies: Copies,
    watch: Option<Weak<RefCell<Watch>>>,
}

/// Sums over all records, except those whose trees a command has borrowed.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Totals {
    pub digests: Digests,
    /// The keys, and their [`KeyRecord::value_bytes`].
    pub bytes: usize,
    pub stored_bytes: usize,
    pub rope_bytes: usize,
    pub documents: usize,
    /// How many keys expire, and the sum of their times.
    pub expiring: usize,
    pub expiry_sum: u128,
}

impl Totals {
    #[inline(always)]
    fn count<const IS_ADDED: bool>(&mut self, record: &KeyRecord<'_>, key_hash: u64) {
        if record.is_lent() {
            return;
        }
        let change =
            |sum: &mut usize, part| *sum = if IS_ADDED { *sum + part } else { *sum - part };
        let digests = record.digests(key_hash);
        if IS_ADDED {
            self.digests.add(digests)
        } else {
            self.digests.remove(digests)
        }
        change(&mut self.bytes, record.key.len() + record.value_bytes());
        change(&mut self.stored_bytes, record.stored_bytes());
        if record.is_document() {
            change(&mut self.documents, 1);
        }
        if record.is_rope() {
            change(&mut self.rope_bytes, record.value_bytes());
        }
        if let at_ms @ 1.. = u128::from(record.stay().expires_at()) {
            change(&mut self.expiring, 1);
            self.expiry_sum =
                if IS_ADDED { self.expiry_sum + at_ms } else { self.expiry_sum - at_ms };
        }
    }
}

/// Where a key is, until the next write.
#[derive(Clone, Copy)]
pub(super) struct Lookup {
    key_hash: u64,
    place: Option<Place>,
}

impl Lookup {
    #[inline]
    fn scan_hash(self) -> ScanHash {
        (self.key_hash >> 32) as ScanHash
    }
}

/// What decides whether a record is in `due`, `leased` and `deferred`.
#[derive(Clone, Copy, Default, PartialEq)]
struct Listed {
    due_at: Option<u64>,
    stay: Stay,
    is_deferred: bool,
}

impl Listed {
    #[inline(always)]
    fn of(record: &KeyRecord<'_>) -> Self {
        Listed {
            due_at: record.due_at(),
            stay: record.stay(),
            is_deferred: record.is_hash_deferred(),
        }
    }
}

/// How far an evacuation has come in a table.
#[derive(Debug, Clone, Copy)]
pub(super) enum TablePart {
    /// With the rank within a collection.
    Shared(Place, usize),
    Journal((usize, usize)),
    Segments(usize),
    Hashes(usize),
    Order(usize),
    Due(usize),
}

impl Default for TablePart {
    fn default() -> Self {
        TablePart::Shared(0, 0)
    }
}

#[inline(always)]
fn by_name(key: &[u8]) -> SortKey<'_> {
    (head_of(key), key)
}

// Reading.

impl Table {
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn has_leases(&self) -> bool {
        !self.leased.is_empty()
    }

    #[inline]
    pub(super) fn totals(&self) -> &Totals {
        &self.totals
    }

    #[inline(always)]
    pub(super) fn look_up(&self, key: &[u8]) -> Lookup {
        let mut lookup = Lookup { key_hash: xxh3_64(key), place: None };
        if !self.is_empty() {
            lookup.place = self.place_of(key, lookup.scan_hash());
        }
        lookup
    }

    fn place_of(&self, key: &[u8], hash: ScanHash) -> Option<Place> {
        for (count, place) in self.hashes.places(hash).enumerate() {
            if self.segments.key(place) == key {
                return Some(place);
            } else if count == COLLISIONS_MAX {
                return self.place_by_order(key);
            }
        }
        None
    }

    #[cold]
    fn place_by_order(&self, key: &[u8]) -> Option<Place> {
        self.order.iter(self.search(key).ok()?..self.len).next()
    }

    #[inline(always)]
    pub(super) fn found(&self, lookup: Lookup) -> Option<KeyRecord<'_>> {
        Some(self.segments.get(lookup.place?))
    }

    #[inline(always)]
    pub fn get(&self, key: &[u8]) -> Option<KeyRecord<'_>> {
        if self.is_empty() {
            return None;
        }
        Some(self.segments.get(self.place_of(key, scan_hash(key))?))
    }

    #[inline]
    pub(super) fn is_worth_prefetching(&self) -> bool {
        self.totals.stored_bytes >= PREFETCHED_BYTES_MIN && self.len > LOOK_AHEAD_KEYS
    }

    /// Reads the records of these keys into the cache. A step needs only results of the step before, so
    /// the reads within a step overlap. Returns how many keys it has taken.
    pub(super) fn look_ahead(tables: [&Table; 2], keys: &mut dyn Iterator<Item = &[u8]>) -> usize {
        let is_large = |table: &&Table| table.is_worth_prefetching();
        if !tables.iter().any(is_large) {
            return keys.take(LOOK_AHEAD_KEYS).count();
        }
        let mut hashes = [0; LOOK_AHEAD_KEYS];
        let count = hashes.iter_mut().zip(keys).map(|(hash, key)| *hash = scan_hash(key)).count();
        for table in tables.into_iter().filter(is_large) {
            black_box(
                hashes[..count].iter().fold(0, |read, hash| read ^ table.hashes.touch(*hash)),
            );
            let mut places = [None; LOOK_AHEAD_KEYS];
            for (place, hash) in places.iter_mut().zip(&hashes[..count]) {
                *place = table.hashes.places(*hash).next();
            }
            for slot in places[..count].iter().flatten().map(|place| table.segments.slot(*place)) {
                warm_bytes(&slot[..slot.len().min(LOOK_AHEAD_BYTES)]);
            }
        }
        count
    }

    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        self.order.search(by_name(key), |place| by_name(self.segments.key(place)))
    }

    fn rank(&self, key: &[u8], is_passed: bool) -> usize {
        self.search(key).map_or_else(|rank| rank, |rank| rank + usize::from(is_passed))
    }

    /// The ranks of the keys from `start` on and before `end`.
    pub fn ranks(&self, start: &[u8], end: Option<&[u8]>) -> Range<usize> {
        self.rank(start, false)..end.map_or(self.len, |end| self.rank(end, false))
    }

    /// Ranks beyond the end are left out.
    pub fn iter(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = KeyRecord<'_>> {
        self.order.iter(ranks).map(|place| self.segments.get(place))
    }

    pub fn at(&self, rank: usize) -> Option<KeyRecord<'_>> {
        self.iter(rank..self.len).next()
    }

    pub fn last(&self) -> Option<KeyRecord<'_>> {
        self.order.last().map(|place| self.segments.get(place))
    }

    /// The records from `start` on and before `end`.
    pub fn between<'a>(
        &'a self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = KeyRecord<'a>> + use<'a> {
        self.iter(self.ranks(start, end))
    }

    pub(super) fn range<'a>(
        &'a self,
        bounds: KeyBounds<'_>,
    ) -> impl DoubleEndedIterator<Item = KeyRecord<'a>> + use<'a> {
        let rank_of = |bound, is_end: bool| match bound {
            Bound::Included(key) => self.rank(key, is_end),
            Bound::Excluded(key) => self.rank(key, !is_end),
            Bound::Unbounded => usize::from(is_end) * self.len,
        };
        let (one, ranks) = match bounds {
            (Bound::Included(key), Bound::Included(last)) if key == last => {
                (self.look_up(key).place, 0..0)
            }
            (from, to) => (None, rank_of(from, false)..rank_of(to, true)),
        };
        one.into_iter().chain(self.order.iter(ranks)).map(|place| self.segments.get(place))
    }

    /// The records from this hash on.
    pub(super) fn by_hash(
        &self,
        from: ScanHash,
    ) -> impl Iterator<Item = (ScanHash, KeyRecord<'_>)> {
        self.hashes.from(from).map(|(hash, place)| (hash, self.segments.get(place)))
    }

    pub(super) fn due_len(&self) -> usize {
        self.due.len()
    }

    /// The records that expire or have fields that do, from this rank on, the earliest first.
    #[inline]
    pub(super) fn by_due_time(&self, from: usize) -> impl Iterator<Item = KeyRecord<'_>> {
        self.due.iter(from..self.due.len()).map(|place| self.segments.get(place))
    }

    /// The records for which [`KeyRecord::is_due`] holds, the earliest first.
    pub(super) fn due(&self, now_ms: u64) -> impl Iterator<Item = KeyRecord<'_>> {
        self.by_due_time(0).take_while(move |record| record.is_due(now_ms))
    }

    #[inline]
    pub(super) fn next_due_at(&self) -> Option<u64> {
        if self.due.len() == 0 { None } else { self.by_due_time(0).next()?.due_at() }
    }

    /// [`Table::look_ahead`] for the keys that expire next. Only their records have their names.
    pub(super) fn look_ahead_at_due(&self) {
        if self.is_worth_prefetching() {
            let places = || self.due.iter(0..LOOK_AHEAD_KEYS);
            black_box(places().fold(0, |read, place| read ^ self.segments.slot(place)[0]));
            let hashes = places().map(|place| scan_hash(self.segments.key(place)));
            black_box(hashes.fold(0, |read, hash| read ^ self.hashes.touch(hash)));
        }
    }

    pub(super) fn keys_of_lease(&self, id: LeaseId) -> Option<&BTreeSet<Key>> {
        self.leased.get(&id)
    }

    fn hashed_item(&self, key: &[u8]) -> Item {
        let mut item = self.get(key).expect("only existing keys are listed").item();
        item.hash = Some(item.value.compute_hash(xxh3_64(key)));
        item
    }

    /// What a key adds to the digest from feature level 9 on.
    pub fn digest_of(&self, key: &[u8]) -> Option<u64> {
        self.get(key).map(|record| record.digest())
    }

    /// The digests with all deferred hashes.
    #[inline]
    pub(super) fn complete_digests(&self) -> Digests {
        let mut digests = self.totals.digests;
        for key in &self.deferred {
            digests.old = digests.old.wrapping_add(self.hashed_item(key).digests().old);
        }
        digests
    }
}

// Writing. A write returns what the old record has shared, which may take long to free.

impl Table {
    #[inline(always)]
    fn before_write(&mut self, lookup: Lookup, key: &[u8], new: Option<&KeyRecord<'_>>) -> Listed {
        if self.journal.has_pins() || self.undo.is_some() {
            self.keep_old(lookup, key, new);
        }
        if self.watch.is_some() {
            self.note_stale(key, new);
        }
        let Some(place) = lookup.place else { return Listed::default() };
        let old = self.segments.get(place);
        self.totals.count::<false>(&old, lookup.key_hash);
        Listed::of(&old)
    }

    fn keep_old(&mut self, lookup: Lookup, key: &[u8], new: Option<&KeyRecord<'_>>) {
        let old = lookup.place.map(|place| self.segments.get(place));
        self.journal.keep(key, old, new);
        if let Some(undo) = &mut self.undo {
            undo.entry(key.into()).or_insert_with(|| {
                let copied_bytes = old.map_or(0, |it| it.value_bytes().min(UNDO_VALUE_BYTES_MAX));
                self.undo_bytes += UNDO_KEY_BYTES + key.len() + copied_bytes;
                old.map(KeyRecord::owned)
            });
        }
    }

    /// A command is about to edit this key. Whether it lends a tree or copies a packed collection
    /// differs between nodes, so a transaction keeps the record in both cases.
    #[inline]
    pub(super) fn keep_for_undo(&mut self, lookup: Lookup, key: &[u8]) {
        if self.undo.is_some() {
            self.keep_old(lookup, key, None);
        }
    }

    pub(super) fn put_at(&mut self, lookup: Lookup, record: &KeyRecord<'_>) -> Option<Data> {
        let (before, now) =
            (self.before_write(lookup, record.key, Some(record)), Listed::of(record));
        self.totals.count::<true>(record, lookup.key_hash);
        let (place, shared) = match lookup.place {
            Some(place) if self.segments.fits(place, record) => {
                (place, self.segments.overwrite(place, record))
            }
            Some(old) => {
                let place = self.segments.add(record);
                self.note_move(old, place, before.due_at);
                (place, self.free(old))
            }
            None => {
                let place = self.segments.add(record);
                self.hashes.add(lookup.scan_hash(), place);
                self.order.add(place, |place| by_name(self.segments.key(place)));
                self.len += 1;
                (place, None)
            }
        };
        if before != now {
            self.relist(record.key, place, before, now);
        }
        shared
    }

    /// Exchanges a tree and its placeholder. The record keeps its place in every index.
    pub(super) fn exchange(
        &mut self,
        lookup: Lookup,
        key: &[u8],
        collection: Collection,
    ) -> Option<Data> {
        let place = lookup.place?;
        self.before_write(lookup, key, None);
        let is_tree = collection.is_tree();
        let old = std::mem::replace(self.segments.shared_mut(place), Data::Collection(collection));
        if is_tree {
            self.totals.count::<true>(&self.segments.get(place), lookup.key_hash);
        }
        Some(old)
    }

    /// Changes the tree of an existing key in its place, as the entry `at`. `edit` returns whether it
    /// has changed anything. If the record no longer fits the tree, this returns the tree as lent.
    pub(super) fn edit_tree(
        &mut self,
        lookup: Lookup,
        key: &[u8],
        at: Index,
        edit: &mut dyn FnMut(&mut Collection) -> bool,
    ) -> Option<Collection> {
        let place = lookup.place.expect("the key exists");
        self.before_write(lookup, key, None);
        let (record, Data::Collection(tree)) = self.segments.slot_and_shared_mut(place) else {
            unreachable!("the key has a tree")
        };
        if edit(tree) {
            let fits = tree.is_tree() && !tree.is_empty() && tree.first_due().is_none();
            if !(fits && record::set_modified(record, at)) {
                return Some(std::mem::replace(tree, Collection::new(tree.layout())));
            }
        }
        debug_assert!(tree.is_tree(), "an edit that changes nothing leaves a tree");
        self.totals.count::<true>(&self.segments.get(place), lookup.key_hash);
        None
    }

    pub(super) fn remove_at(&mut self, lookup: Lookup, key: &[u8]) -> Option<Data> {
        let place = lookup.place?;
        let before = self.before_write(lookup, key, None);
        self.relist(key, place, before, Listed::default());
        self.hashes.remove(lookup.scan_hash(), place);
        self.order.remove(by_name(key), place);
        self.len -= 1;
        self.free(place)
    }

    pub(super) fn put(&mut self, record: KeyRecord<'_>) -> Option<Data> {
        self.put_at(self.look_up(record.key), &record)
    }

    pub(super) fn put_string(&mut self, key: &[u8], value: &[u8], meta: Meta) -> Option<Data> {
        if value.len() < BUFFER_BYTES_MIN {
            KeyRecord::of_short(key, value, meta, |record| self.put(record))
        } else {
            self.put_item(key, Item::with_meta(key, value.into(), meta))
        }
    }

    /// The table shares the value, however short it is.
    pub(super) fn put_item(&mut self, key: &[u8], item: Item) -> Option<Data> {
        KeyRecord::of_item(key, item, |record| self.put(record))
    }

    pub(super) fn put_slot(&mut self, slot: Slot) -> Option<Data> {
        let meta = Meta::new(slot.modified, Stay::from_number(slot.expires_at));
        KeyRecord::of_collection(&slot.key, slot.collection, meta, |record| self.put(record))
    }

    /// Moves a value out of its record before a transaction deletes the key, so that the old record and
    /// the history can share one copy. Returns where the key is now.
    #[inline]
    pub(super) fn share_for_undo(&mut self, lookup: Lookup, key: &[u8]) -> Lookup {
        let is_worth_it = |it: &KeyRecord<'_>| {
            it.shared_value().is_err_and(|it| it.len() >= SHARED_FOR_UNDO_BYTES_MIN)
        };
        let Some(record) = self.undo.as_ref().and_then(|_| self.found(lookup)).filter(is_worth_it)
        else {
            return lookup;
        };
        let (item, undo) = (record.item(), self.undo.take());
        self.put_item(key, item);
        self.undo = undo;
        self.look_up(key)
    }

    /// Changes only the revisions and the lifetime of an existing key.
    pub(super) fn set_meta(&mut self, lookup: Lookup, meta: Meta) {
        let old = self.found(lookup).expect("the key exists").owned();
        old.view().with_meta(meta, |record| self.put_at(lookup, &record));
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Data> {
        self.remove_at(self.look_up(key), key)
    }

    fn free(&mut self, place: Place) -> Option<Data> {
        let (shared, moved_from) = self.segments.remove(place);
        if let Some(from) = moved_from {
            self.note_move(from, place, self.segments.get(place).due_at());
        }
        shared
    }

    /// `due_at` is the time under which the record is listed.
    fn note_move(&mut self, from: Place, to: Place, due_at: Option<u64>) {
        let key = self.segments.key(to);
        self.hashes.replace(scan_hash(key), from, to);
        self.order.replace(by_name(key), from, to);
        if let Some(at_ms) = due_at {
            self.due.replace((at_ms, key), from, to);
        }
    }

    fn relist(&mut self, key: &[u8], place: Place, before: Listed, now: Listed) {
        if let Some(at_ms) = before.due_at {
            self.due.remove((at_ms, key), place);
        }
        if now.due_at.is_some() {
            self.due.add(place, |place| {
                let record = self.segments.get(place);
                (record.due_at().unwrap_or(0), record.key)
            });
        }
        if let Some(id) = before.stay.lease()
            && let Some(keys) = self.leased.get_mut(&id)
        {
            keys.remove(key);
            if keys.is_empty() {
                self.leased.remove(&id);
            }
        }
        if let Some(id) = now.stay.lease() {
            self.leased.entry(id).or_default().insert(key.into());
        }
        if now.is_deferred {
            self.deferred.insert(key.into());
        } else if before.is_deferred {
            self.deferred.remove(key);
        }
    }

    /// Computes the deferred hashes, so that [`Table::complete_digests`] costs nothing.
    #[inline]
    pub(super) fn settle_hashes(&mut self) {
        while let Some(key) = self.deferred.pop_first() {
            self.put_item(&key, self.hashed_item(&key));
        }
    }

    pub(super) fn begin(&mut self) {
        self.undo = Some(UndoRecords::new());
        self.undo_bytes = 0;
    }

    pub(super) fn commit(&mut self, garbage: &mut Garbage) {
        if let Some(records) = self.undo.take().filter(|records| !records.is_empty()) {
            garbage.add_undo(records);
        }
    }

    /// The record of a key as the present transaction has found it.
    pub(super) fn get_before_transaction(&self, key: &[u8]) -> Option<KeyRecord<'_>> {
        match self.undo.as_ref().and_then(|undo| undo.get(key)) {
            Some(old) => old.as_ref().map(OwnedRecord::view),
            None => self.get(key),
        }
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.undo.is_some()
    }

    /// Restores one key of the transaction, and returns it. `None`: the transaction has ended.
    pub(super) fn undo_next(&mut self, garbage: &mut Garbage) -> Option<Key> {
        let mut undo = self.undo.take()?;
        let (key, before) = undo.pop_first()?;
        garbage.add(match before {
            Some(record) => self.put(record.view()),
            None => self.remove(&key),
        });
        self.undo = Some(undo);
        Some(key)
    }

    /// Shows some of the table's allocations to the evacuation. Returns where to go on, if anywhere.
    pub(super) fn evacuate(
        &mut self,
        from: TablePart,
        evacuation: &mut Evacuation,
    ) -> Option<TablePart> {
        use TablePart::{Due, Hashes, Journal, Order, Segments, Shared};
        Some(match from {
            Shared(place, rank) => match self.segments.shared_from(place) {
                Some((place, data)) => {
                    let next = data.evacuate(rank, evacuation);
                    next.map_or(Shared(place + 1, 0), |rank| Shared(place, rank))
                }
                None => Journal((0, 0)),
            },
            Journal(from) => self.journal.evacuate(from, evacuation).map_or(Segments(0), Journal),
            Segments(number) => {
                self.segments.evacuate(number, evacuation).map_or(Hashes(0), Segments)
            }
            Hashes(bucket) => self.hashes.evacuate(bucket, evacuation).map_or(Order(0), Hashes),
            Order(rank) => self.order.evacuate(rank, evacuation).map_or(Due(0), Order),
            Due(rank) => Due(self.due.evacuate(rank, evacuation)?),
        })
    }
}

/// Shows the records in order, so equal states look alike.
impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter(0..self.len)).entry(&self.totals.digests.new).finish()
    }
}
