//! The layout of streams, with their consumer groups. A *name* is its length 4 and its bytes.
//!
//! | key | value |
//! |---|---|
//! | 0 | last id 16, highest deleted id 16, number of entries ever added 8 |
//! | 1, group | last delivered id 16, number of entries read 8 (-1: unknown) |
//! | 2, name of the group, consumer | when it was last seen 8, and last got an entry 8 (0: never) |
//! | 3, name of the group, id 16 | when the entry was last delivered 8, how often 8, consumer |
//! | 4, name of the group, name of the consumer, id 16 | |
//! | 5, id 16 | the fields and values of the entry, as an array of RESP |
//!
//! A pending entry that `XNACK` has given back has no element of kind 4, and an empty consumer.
//!
//! The first element always exists, so a stream without entries stays, as in Redis.

use super::{Bytes, Collection, Pair, number_at};
use raftkv_util::resp::{Digits, put_bulk};
use std::fmt;
use std::ops::Range;

const TOP: u8 = 0;
const GROUP: u8 = 1;
const CONSUMER: u8 = 2;
const PENDING: u8 = 3;
const OWNED: u8 = 4;
pub(super) const ENTRY: u8 = 5;

/// The consumer that has the entries which were delivered to a client that had gone.
pub(crate) const RETURNED_CONSUMER: &[u8] = b"raftkv:returned";

/// Milliseconds in the high half, and a sequence number in the low half.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId(pub u128);

impl EntryId {
    pub const MIN: EntryId = EntryId(0);
    pub const MAX: EntryId = EntryId(u128::MAX);

    pub fn new(ms: u64, sequence: u64) -> Self {
        EntryId(u128::from(ms) << 64 | u128::from(sequence))
    }

    pub fn ms(self) -> u64 {
        (self.0 >> 64) as u64
    }

    pub fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(EntryId)
    }

    /// As a part of a reply.
    pub fn put_bulk(self, out: &mut Vec<u8>) {
        let (ms, sequence) = (Digits::of(self.ms()), Digits::of(self.0 as u64));
        let (mut text, length) = ([b'-'; 48], ms.len() + 1 + sequence.len());
        text[..ms.len()].copy_from_slice(&ms);
        text[ms.len() + 1..length].copy_from_slice(&sequence);
        put_bulk(out, &text[..length]);
    }

    fn at(bytes: &[u8], at: usize) -> Self {
        EntryId::new(number_at(bytes, at), number_at(bytes, at + 8))
    }

    /// The id with which the key of an entry, or of a pending entry, ends.
    pub fn of_key(key: &[u8]) -> Self {
        EntryId::at(key, key.len().saturating_sub(16))
    }

    fn after(self, prefix: &[u8]) -> Vec<u8> {
        [prefix, &self.0.to_be_bytes()].concat()
    }
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms(), self.0 as u64)
    }
}

/// What a stream remembers of entries that may be gone.
#[derive(Debug, Clone, Copy, Default)]
pub struct Top {
    pub last: EntryId,
    pub highest_deleted: EntryId,
    pub added: u64,
}

#[derive(Debug, Clone, Copy)]
pub struct Group {
    pub last_delivered: EntryId,
    pub entries_read: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
pub struct Consumer {
    pub seen_ms: u64,
    /// 0: it never got an entry.
    pub active_ms: u64,
}

/// An entry that was delivered and not acknowledged.
#[derive(Debug, Clone, Copy)]
pub struct Pending<'a> {
    pub delivered_ms: u64,
    pub deliveries: u64,
    pub consumer: &'a [u8],
}

impl<'a> Pending<'a> {
    /// `value` is that of an element in the [`PendingList`] of a group.
    pub fn of_value(value: &'a [u8]) -> Self {
        let (delivered_ms, deliveries) = (number_at(value, 0), number_at(value, 8));
        Pending { delivered_ms, deliveries, consumer: skip(value, 16) }
    }
}

/// The pending entries of a group, or of one of its consumers.
#[derive(Debug, Clone)]
pub struct PendingList(Vec<u8>);

impl PendingList {
    pub fn of_group(group: &[u8]) -> Self {
        PendingList(prefix(PENDING, &[group]))
    }

    pub fn of_consumer(group: &[u8], consumer: &[u8]) -> Self {
        PendingList(prefix(OWNED, &[group, consumer]))
    }
}

fn prefix(section: u8, names: &[&[u8]]) -> Vec<u8> {
    let mut key = vec![section];
    names.iter().for_each(|name| raftkv_util::codec::put_blob(&mut key, name));
    key
}

fn consumer_key(group: &[u8], consumer: &[u8]) -> Vec<u8> {
    [&prefix(CONSUMER, &[group]), consumer].concat()
}

fn group_of(value: &[u8]) -> Group {
    let entries_read = Some(number_at(value, 16)).filter(|read| *read != u64::MAX);
    Group { last_delivered: EntryId::at(value, 0), entries_read }
}

fn consumer_of(value: &[u8]) -> Consumer {
    Consumer { seen_ms: number_at(value, 0), active_ms: number_at(value, 8) }
}

impl Collection {
    pub fn top(&self) -> Top {
        let value = &self.at(0).unwrap_or_default().1;
        let (last, highest_deleted) = (EntryId::at(value, 0), EntryId::at(value, 16));
        Top { last, highest_deleted, added: number_at(value, 32) }
    }

    pub fn set_top(&mut self, top: Top) {
        let mut value = [0; 40];
        value[..16].copy_from_slice(&top.last.0.to_be_bytes());
        value[16..32].copy_from_slice(&top.highest_deleted.0.to_be_bytes());
        value[32..].copy_from_slice(&top.added.to_be_bytes());
        match *self.key_at(0) {
            [TOP] => self.replace_at(0, &[TOP], &value),
            _ => drop(self.put(&[TOP], &value)),
        }
    }

    /// All elements of a stream, without the times of its consumers and deliveries.
    pub fn timeless_elements(&self) -> impl Iterator<Item = Pair<'_>> {
        self.iter(0..self.len()).map(|(key, value)| match *key {
            [CONSUMER, ..] => (key, value.skip(16)),
            [PENDING, ..] => (key, value.skip(8)),
            _ => (key, value),
        })
    }

    /// Changes the times of the `nth` of all consumers and pending entries. Returns whether it exists.
    pub fn change_times(&mut self, nth: usize, change: impl Fn(u64) -> u64) -> bool {
        let rank = self.rank(&[CONSUMER]) + nth;
        let key = self.key_at(rank).to_vec();
        let times = match key.first() {
            Some(&CONSUMER) => 2,
            Some(&PENDING) => 1,
            _ => return false,
        };
        let mut value = self.at(rank).unwrap_or_default().1.to_vec();
        for time in value.as_chunks_mut().0.iter_mut().take(times) {
            *time = change(u64::from_be_bytes(*time)).to_be_bytes();
        }
        self.replace_at(rank, &key, &value);
        true
    }

    pub fn entry_ranks(&self) -> Range<usize> {
        // Without groups, the entries follow the first element.
        let has_no_groups = *self.key_at(0) == [TOP] && self.key_at(1).starts_with(&[ENTRY]);
        (if has_no_groups { 1 } else { self.rank(&[ENTRY]) })..self.len()
    }

    /// The ranks of the keys that are the prefix and an id from `first` to `last`.
    fn ranks_between(&self, prefix: &[u8], first: EntryId, last: EntryId) -> Range<usize> {
        let end = self.search(&last.after(prefix)).map_or_else(|rank| rank, |(rank, _)| rank + 1);
        self.rank(&first.after(prefix)).min(end)..end
    }

    pub fn entries_between(&self, first: EntryId, last: EntryId) -> Range<usize> {
        self.ranks_between(&[ENTRY], first, last)
    }

    pub fn id_at(&self, rank: usize) -> EntryId {
        EntryId::of_key(&self.key_at(rank))
    }

    pub fn entry(&self, id: EntryId) -> Option<Bytes<'_>> {
        self.get(&id.after(&[ENTRY]))
    }

    pub fn has_entry(&self, id: EntryId) -> bool {
        self.search(&id.after(&[ENTRY])).is_ok()
    }

    /// The id must be above all others.
    pub fn add_entry(&mut self, id: EntryId, fields: &[u8]) {
        self.push(&id.after(&[ENTRY]), fields);
    }

    pub fn remove_entry(&mut self, id: EntryId) -> bool {
        self.delete(&id.after(&[ENTRY]))
    }

    pub fn group(&self, name: &[u8]) -> Option<Group> {
        self.get(&[&[GROUP], name].concat()).as_deref().map(group_of)
    }

    pub fn set_group(&mut self, name: &[u8], group: Group) {
        let read = group.entries_read.unwrap_or(u64::MAX).to_be_bytes();
        let value = [&group.last_delivered.0.to_be_bytes()[..], &read].concat();
        self.put(&[&[GROUP], name].concat(), &value);
    }

    /// How many groups there are, and each with its name.
    pub fn groups(&self) -> (usize, impl Iterator<Item = (&[u8], Group)>) {
        let ranks = self.section(&[GROUP]);
        (ranks.len(), self.iter(ranks).map(|(key, value)| (key.skip(1).stored(), group_of(&value))))
    }

    /// The prefixes of all elements that belong to a group, besides the group itself.
    pub fn group_prefixes(name: &[u8]) -> [Vec<u8>; 3] {
        [CONSUMER, PENDING, OWNED].map(|section| prefix(section, &[name]))
    }

    pub fn remove_group(&mut self, name: &[u8]) -> bool {
        self.delete(&[&[GROUP], name].concat())
    }

    pub fn consumer(&self, group: &[u8], name: &[u8]) -> Option<Consumer> {
        self.get(&consumer_key(group, name)).as_deref().map(consumer_of)
    }

    pub fn set_consumer(&mut self, group: &[u8], name: &[u8], consumer: Consumer) {
        let value = [consumer.seen_ms.to_be_bytes(), consumer.active_ms.to_be_bytes()];
        self.put(&consumer_key(group, name), value.as_flattened());
    }

    pub fn remove_consumer(&mut self, group: &[u8], name: &[u8]) -> bool {
        self.delete(&consumer_key(group, name))
    }

    /// How many consumers the group has, and each with its name.
    pub fn consumers<'a>(
        &'a self,
        group: &[u8],
    ) -> (usize, impl Iterator<Item = (&'a [u8], Consumer)> + use<'a>) {
        let prefix = prefix(CONSUMER, &[group]);
        let (ranks, skipped) = (self.section(&prefix), prefix.len());
        let named = move |(key, value): Pair<'a>| (key.skip(skipped).stored(), consumer_of(&value));
        (ranks.len(), self.iter(ranks).map(named))
    }

    pub fn pending_between(
        &self,
        list: &PendingList,
        first: EntryId,
        last: EntryId,
    ) -> Range<usize> {
        self.ranks_between(&list.0, first, last)
    }

    pub fn pending_ranks(&self, list: &PendingList) -> Range<usize> {
        self.section(&list.0)
    }

    /// The lowest id in the list that is not below `from`.
    pub fn next_pending(&self, list: &PendingList, from: EntryId) -> Option<EntryId> {
        let key = self.key_at(self.rank(&from.after(&list.0)));
        key.starts_with(&list.0).then(|| EntryId::of_key(&key)).filter(|id| *id >= from)
    }

    pub fn pending(&self, group: &[u8], id: EntryId) -> Option<Pending<'_>> {
        self.get(&id.after(&PendingList::of_group(group).0))
            .map(Bytes::stored)
            .map(Pending::of_value)
    }

    /// The entry may have belonged to another consumer.
    pub fn set_pending(&mut self, group: &[u8], id: EntryId, pending: Pending<'_>) {
        self.remove_pending(group, id);
        let numbers = [pending.delivered_ms.to_be_bytes(), pending.deliveries.to_be_bytes()];
        let value = [numbers.as_flattened(), pending.consumer].concat();
        self.put(&id.after(&PendingList::of_group(group).0), &value);
        self.put(&id.after(&PendingList::of_consumer(group, pending.consumer).0), &[]);
    }

    /// Adds a pending entry that belongs to no consumer, and that any may claim at once.
    pub fn set_unowned(&mut self, group: &[u8], id: EntryId, deliveries: u64) {
        let value = [0, deliveries].map(u64::to_be_bytes);
        self.put(&id.after(&PendingList::of_group(group).0), value.as_flattened());
    }

    pub fn is_unowned(&self, group: &[u8], id: EntryId) -> bool {
        self.pending(group, id).is_some_and(|pending| pending.consumer.is_empty())
            && self.get(&id.after(&PendingList::of_consumer(group, b"").0)).is_none()
    }

    pub fn has_unowned(&self) -> bool {
        self.section(&[PENDING]).len() > self.section(&[OWNED]).len()
    }

    pub fn returned_ranks(&self, group: &[u8]) -> Range<usize> {
        self.pending_ranks(&PendingList::of_consumer(group, RETURNED_CONSUMER))
    }

    /// Takes an entry from [`RETURNED_CONSUMER`], which goes with its last one.
    pub fn remove_returned(&mut self, group: &[u8], id: EntryId) {
        self.remove_pending(group, id);
        if self.returned_ranks(group).is_empty() {
            self.remove_consumer(group, RETURNED_CONSUMER);
        }
    }

    /// Returns whether the entry was pending.
    pub fn remove_pending(&mut self, group: &[u8], id: EntryId) -> bool {
        let Some(Pending { consumer, .. }) = self.pending(group, id) else { return false };
        self.delete(&id.after(&PendingList::of_consumer(group, consumer).0));
        self.delete(&id.after(&PendingList::of_group(group).0))
    }
}

/// For an undo, which brings back single elements of a stream (`kv/bulk_load/undo.rs`).
impl Collection {
    pub fn entry_key(id: EntryId) -> Vec<u8> {
        id.after(&[ENTRY])
    }

    pub fn group_key(name: &[u8]) -> Vec<u8> {
        [&[GROUP], name].concat()
    }

    pub fn pending_key(group: &[u8], id: EntryId) -> Vec<u8> {
        id.after(&PendingList::of_group(group).0)
    }

    /// Whether [`Collection::merge_element`] makes the element with this key out of another one.
    pub fn is_derived_key(key: &[u8]) -> bool {
        key.first() == Some(&OWNED)
    }

    /// Changes whenever a group reads a new entry. It is 0 without groups.
    pub fn groups_hash(&self) -> u64 {
        let hash = xxhash_rust::xxh3::xxh3_64_with_seed;
        self.iter(self.section(&[GROUP]))
            .fold(0, |seed, (key, value)| hash(&value, hash(&key, seed)))
    }

    /// Adds an element that this stream once had. The first element adds up with the present one.
    pub fn merge_element(&mut self, key: &[u8], value: &[u8]) {
        let mut top = self.top();
        match *key {
            [TOP] => {
                top.last = top.last.max(EntryId::at(value, 0));
                top.highest_deleted = top.highest_deleted.max(EntryId::at(value, 16));
                top.added = top.added.saturating_add(number_at(value, 32)).min(i64::MAX as u64);
            }
            [PENDING, ..] => {
                let group = key.get(5..key.len().saturating_sub(16)).unwrap_or_default();
                let (id, pending) = (EntryId::of_key(key), Pending::of_value(value));
                match pending.consumer {
                    _ if self.pending(group, id).is_some() => {}
                    [] => self.set_unowned(group, id, pending.deliveries),
                    _ => self.set_pending(group, id, pending),
                }
            }
            [GROUP | CONSUMER, ..] => drop(self.put(key, value)),
            [ENTRY, ..] => {
                let id = EntryId::of_key(key);
                self.put(&Collection::entry_key(id), value);
                top.last = top.last.max(id);
            }
            _ => {}
        }
        self.set_top(top);
    }
}

fn skip(bytes: &[u8], count: usize) -> &[u8] {
    bytes.get(count..).unwrap_or_default()
}
