//! The layouts of hashes and sets. A set is a hash whose values are empty.
//!
//! A small one has its fields as keys, in the order of their insertion, as in Redis. A larger one, or
//! one whose fields expire, has these elements:
//!
//! | key | value |
//! |---|---|
//! | 0, hash of the field 4, field | value |
//! | 1, field | when it expires 8 |
//! | 2, when it expires 8, field | |
//!
//! The hash of a field is the cursor of `HSCAN`, so a scan needs no state, and goes on at any node.

use super::entry_words::FieldNames;
use super::{Bytes, Collection, Layout, number_at, packed};
use std::ops::{Range, RangeInclusive};
use xxhash_rust::xxh3::xxh3_64;

/// The most fields of a small hash or set. The layout is part of the state, so this never changes.
pub(crate) const SMALL_FIELDS_MAX: usize = 128;
/// A longer field and value end the small layout, so that a linear search, and the change of the layout,
/// stay cheap. Like [`SMALL_FIELDS_MAX`], this never changes.
const SMALL_PAIR_BYTES_MAX: usize = 4096;
/// A longer field is looked up by its hash alone, because its key would be a copy of it.
pub(super) const COPIED_FIELD_BYTES_MAX: usize = 1024;

pub(super) const FIELD: u8 = 0;
const DEADLINE: u8 = 1;
const DUE: u8 = 2;
/// The section and the hash before a field.
pub(super) const HASHED_BYTES: usize = 5;

pub(super) fn hashed_prefix(section: u8, field: &[u8]) -> [u8; HASHED_BYTES] {
    let [a, b, c, d, ..] = xxh3_64(field).to_be_bytes();
    [section, a, b, c, d]
}

/// Unlike `concat`, this knows the length of the prefix, and copies it without a call.
#[inline]
pub(super) fn prefixed<const N: usize>(prefix: [u8; N], rest: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(N + rest.len());
    key.extend_from_slice(&prefix);
    key.extend_from_slice(rest);
    key
}

pub(super) fn hashed_key(section: u8, field: &[u8]) -> Vec<u8> {
    prefixed(hashed_prefix(section, field), field)
}

fn deadline_key(field: &[u8]) -> Vec<u8> {
    prefixed([DEADLINE], field)
}

fn due_key(at_ms: u64, field: &[u8]) -> Vec<u8> {
    [&[DUE][..], &at_ms.to_be_bytes(), field].concat()
}

impl Collection {
    pub fn is_small(&self) -> bool {
        matches!(self.layout(), Layout::SmallHash | Layout::SmallSet)
    }

    pub(super) fn field_count(&self) -> usize {
        self.rank(&[DEADLINE])
    }

    /// Fields with their values. Ranks are below the cardinality.
    pub fn fields(&self, ranks: Range<usize>) -> impl Iterator<Item = (Bytes<'_>, &[u8])> {
        let skipped = if self.is_small() { 0 } else { HASHED_BYTES };
        self.iter(ranks).map(move |(key, value)| (key.skip(skipped), value.stored()))
    }

    pub fn field_at(&self, rank: usize) -> (Bytes<'_>, &[u8]) {
        self.fields(rank..rank + 1).next().unwrap_or_default()
    }

    fn small_rank(&self, field: &[u8]) -> Option<usize> {
        self.find(field, SMALL_FIELDS_MAX).map(|(rank, _)| rank)
    }

    pub fn field(&self, field: &[u8]) -> Option<&[u8]> {
        match self.is_small() {
            true => self.find(field, SMALL_FIELDS_MAX).map(|(_, value)| value.stored()),
            false if field.len() > COPIED_FIELD_BYTES_MAX => self.long_field(field),
            false => self.get(&hashed_key(FIELD, field)).map(Bytes::stored),
        }
    }

    /// [`Collection::field`] of a packed hash, without a copy.
    pub fn field_of_packed<'a>(bytes: &'a [u8], field: &[u8]) -> Option<&'a [u8]> {
        let (_, element) = match packed::layout(bytes) {
            Layout::SmallHash => {
                packed::block(bytes).find(field).filter(|(rank, _)| *rank < SMALL_FIELDS_MAX)
            }
            _ => packed::block(bytes).search(&hashed_key(FIELD, field)).ok(),
        }?;
        Some(element.value(FieldNames::NONE).stored())
    }

    fn long_field(&self, field: &[u8]) -> Option<&[u8]> {
        let start = hashed_prefix(FIELD, field);
        let later = self.iter(self.rank(&start)..self.len());
        let mut with_hash = later.take_while(|(key, _)| key.starts_with(&start));
        with_hash.find(|(key, _)| key[HASHED_BYTES..] == *field).map(|(_, value)| value.stored())
    }

    /// Returns whether the field is new. It keeps its expiry time.
    pub fn set_field(&mut self, field: &[u8], value: &[u8]) -> bool {
        if self.is_small() {
            return self.set_small_field(self.small_rank(field), field, value);
        }
        self.put(&hashed_key(FIELD, field), value)
    }

    /// `rank` is that of the field, if it exists.
    fn set_small_field(&mut self, rank: Option<usize>, field: &[u8], value: &[u8]) -> bool {
        let is_short = field.len() + value.len() <= SMALL_PAIR_BYTES_MAX;
        match rank {
            Some(rank) if is_short => self.replace_at(rank, field, value),
            None if is_short && self.len() < SMALL_FIELDS_MAX => self.push(field, value),
            _ => {
                self.enlarge();
                return self.put(&hashed_key(FIELD, field), value);
            }
        }
        rank.is_none()
    }

    /// Like [`Collection::set_field`] for a set, but a member that is there is not written again.
    pub fn add_member(&mut self, member: &[u8]) -> bool {
        if self.is_small() {
            return self.small_rank(member).is_none() && self.set_small_field(None, member, &[]);
        }
        let key = hashed_key(FIELD, member);
        let Err(rank) = self.search(&key) else { return false };
        self.insert_at(rank, &key, &[]);
        true
    }

    /// Returns whether the field was there.
    pub fn remove_field(&mut self, field: &[u8]) -> bool {
        if self.is_small() {
            return self.small_rank(field).map(|rank| self.remove_at(rank)).is_some();
        }
        self.persist_field(field);
        self.delete(&hashed_key(FIELD, field))
    }

    fn enlarge(&mut self) {
        let layout = if self.layout() == Layout::SmallHash { Layout::Hash } else { Layout::Set };
        let mut large = Collection::new(layout);
        for (field, value) in self.iter(0..SMALL_FIELDS_MAX) {
            large.put(&hashed_key(FIELD, &field), &value);
        }
        *self = large;
    }

    /// When a field expires, in milliseconds of Unix time.
    pub fn field_deadline(&self, field: &[u8]) -> Option<u64> {
        self.first_due()?;
        self.get(&deadline_key(field)).map(|at_ms| number_at(&at_ms, 0))
    }

    pub fn expire_field(&mut self, field: &[u8], at_ms: u64) {
        if self.is_small() {
            self.enlarge();
        }
        self.persist_field(field);
        self.put(&deadline_key(field), &at_ms.to_be_bytes());
        self.put(&due_key(at_ms, field), &[]);
    }

    /// Returns whether the field had an expiry time.
    pub fn persist_field(&mut self, field: &[u8]) -> bool {
        let Some(at_ms) = self.field_deadline(field) else { return false };
        self.delete(&due_key(at_ms, field));
        self.delete(&deadline_key(field))
    }

    /// When the next field of a hash expires, and the rank of the element that says so.
    #[inline]
    pub fn first_due(&self) -> Option<(u64, usize)> {
        let may_have_one = self.layout() == Layout::Hash && self.extremes().section >= DUE;
        if may_have_one { self.find_first_due() } else { None }
    }

    fn find_first_due(&self) -> Option<(u64, usize)> {
        // Most hashes have no such field, and their last element shows that without a search.
        let last = self.key_at(self.len().checked_sub(1)?);
        let rank = (last.first() == Some(&DUE)).then(|| self.rank(&[DUE]))?;
        Some((number_at(&self.at(rank)?.0, 1), rank))
    }

    /// The first field that expires at one of these times, and its time.
    pub fn field_due_in(&self, times_ms: RangeInclusive<u64>) -> Option<(Vec<u8>, u64)> {
        self.first_due()?;
        let (key, _) = self.at(self.rank(&due_key(*times_ms.start(), &[])))?;
        let at_ms = number_at(&key, 1);
        times_ms.contains(&at_ms).then(|| (key.skip(9).to_vec(), at_ms))
    }

    /// The last field that expires at one of these times, and its time.
    pub fn last_field_due_in(&self, times_ms: RangeInclusive<u64>) -> Option<(Vec<u8>, u64)> {
        let (_, first) = self.first_due()?;
        let later = self.rank(&due_key(times_ms.end() + 1, &[]));
        let (key, _) = self.at(later.checked_sub(1).filter(|rank| *rank >= first)?)?;
        let at_ms = number_at(&key, 1);
        times_ms.contains(&at_ms).then(|| (key.skip(9).to_vec(), at_ms))
    }

    /// How many fields have reached their expiry time.
    pub fn due_fields(&self, now_ms: u64) -> usize {
        let Some((_, first)) = self.first_due() else { return 0 };
        self.rank(&due_key(now_ms.saturating_add(1), &[])).saturating_sub(first)
    }

    /// Removes the field that expires first, if its time has come.
    pub fn remove_due_field(&mut self, now_ms: u64) -> bool {
        let Some((_, rank)) = self.first_due().filter(|(at_ms, _)| *at_ms <= now_ms) else {
            return false;
        };
        let field = self.key_at(rank).skip(9).to_vec();
        self.remove_at(rank);
        self.delete(&deadline_key(&field));
        self.delete(&hashed_key(FIELD, &field));
        true
    }

    /// The ranks of about `count` members from the cursor on, and the next cursor, which is 0 after the
    /// last page. A page has all members with the same hash. It also serves sorted sets.
    pub fn page(&self, cursor: u64, count: usize) -> (Range<usize>, u64) {
        let section = u8::from(self.layout() == Layout::SortedSet);
        let all = self.section(&[section]);
        let rank_of = |cursor: u64| match u32::try_from(cursor) {
            Ok(hash) => self.rank(&[&[section][..], &hash.to_be_bytes()].concat()),
            Err(_) => all.end,
        };
        let start = rank_of(cursor);
        let last = start.saturating_add(count - 1);
        let Some((key, _)) = self.at(last).filter(|_| last + 1 < all.end) else {
            return (start..all.end, 0);
        };
        let hash = key.iter().take(HASHED_BYTES).skip(1);
        let next = hash.fold(0, |hash, byte| hash << 8 | u64::from(*byte)) + 1;
        let end = rank_of(next);
        (start..end, if end < all.end { next } else { 0 })
    }
}
