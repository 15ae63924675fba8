//! `SCAN` and `KEYS`. Their replies are the same in both versions of RESP.

use super::{Db, Reading, Sees};
use crate::collections::Type;
use crate::store::Scanned;
use crate::table::{Pin, PinKind};
use crate::{Budget, Failure, FailureCode, RANGE_WORK_MAX, Range, ReadOp, Store, glob, merged};
use raftkv_raft::Index;
use raftkv_util::resp::{put_array, put_bulk};
use std::ops::Bound;

/// The steps ([`RANGE_WORK_MAX`]) of finding a key by its hash, which leads all over the memory.
const HASHED_KEY_STEPS: usize = 256;
/// What a key takes in a reply besides its bytes, at most.
const BULK_BYTES: usize = 16;

fn too_large(what: &str) -> Failure {
    let message = format!("{what}; nothing was read");
    Failure { code: FailureCode::TooLarge, message, leader: None }
}

fn state_is_gone() -> Failure {
    let message = "the node has dropped its state; nothing was read, try again".to_owned();
    Failure { code: FailureCode::Overloaded, message, leader: None }
}

impl Range {
    fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && self.end.as_deref().is_none_or(|end| key < end)
    }

    /// Whether the key fits the pattern. Adds the steps that this has taken.
    #[doc(hidden)]
    pub fn matches(&self, key: &[u8], steps: &mut usize) -> Result<bool, Failure> {
        let Some(pattern) = &self.pattern else { return Ok(true) };
        glob::matches_within(pattern, key, steps, *steps + RANGE_WORK_MAX)
            .ok_or_else(|| too_large("the pattern and a key are too long to be compared"))
    }

    /// The reply to `SCAN`, from keys in the order of their hashes. A page ends only between two hashes,
    /// so each key is in one page at most, and each cursor is greater than the one before.
    #[doc(hidden)]
    pub fn page<'a>(
        &self,
        keys: impl Iterator<Item = Scanned<'a>>,
        only: Option<Type>,
        has_expired: impl Fn(&[u8]) -> bool,
        budget: &mut Budget,
    ) -> Result<Vec<u8>, Failure> {
        let (mut found, mut counted, mut steps, mut bytes) = (Vec::new(), 0, 0, 0);
        let (mut last, mut next) = (None, 0);
        for (hash, key, key_type) in keys {
            let is_full = counted >= self.keys_max
                || steps >= budget.work
                || bytes + BULK_BYTES + key.len() > budget.answer_bytes;
            if last.replace(hash).is_some_and(|last| is_full && last != hash) {
                next = hash;
                break;
            }
            steps += HASHED_KEY_STEPS;
            if self.contains(key) {
                counted += 1;
                if only.is_none_or(|only| only == key_type)
                    && self.matches(key, &mut steps)?
                    && !has_expired(key)
                {
                    bytes += BULK_BYTES + key.len();
                    found.push(key);
                }
            }
        }
        budget.work = budget.work.saturating_sub(steps);
        found.sort_unstable();
        let mut reply = Vec::with_capacity(bytes + 2 * BULK_BYTES);
        put_array(&mut reply, 2);
        put_bulk(&mut reply, next.to_string().as_bytes());
        put_array(&mut reply, found.len());
        found.iter().for_each(|key| put_bulk(&mut reply, key));
        Ok(reply)
    }
}

/// Whether nothing is left of the key once all that is due has been removed.
pub(super) fn has_expired(store: &Store, key: &[u8], now_ms: u64) -> bool {
    let has_only_due_fields = || {
        store
            .collection(key)
            .is_some_and(|it| it.collection.due_fields(now_ms) == it.collection.cardinality())
    };
    store.is_due_here(key, now_ms)
        && (store.stay_of(key).is_some_and(|stay| stay.is_over(now_ms)) || has_only_due_fields())
}

impl ReadOp {
    /// The page of `SCAN` that begins at this cursor.
    pub fn page(db: Db, cursor: u64, range: Range, only: Option<Type>) -> ReadOp {
        ReadOp::in_database(db, Reading::Typed(ReadOp::Range(range), Sees::Page(cursor, only)))
    }

    pub fn is_page(&self) -> bool {
        matches!(self, ReadOp::Redis(read) if matches!(read.what, Reading::Typed(_, Sees::Page(..))))
    }

    /// The database and the range, if it is the read of `KEYS`.
    pub fn listed_range(&self) -> Option<(Db, &Range)> {
        let ReadOp::Redis(read) = self else { return None };
        let Reading::Typed(ReadOp::Range(range), Sees::Keys(None)) = &read.what else {
            return None;
        };
        range.lists_all().then_some((read.db, range))
    }
}

impl Range {
    /// Whether it asks for all keys that match, and for nothing else.
    #[doc(hidden)]
    pub fn lists_all(&self) -> bool {
        self.keys_max == u32::MAX && !self.partial && !self.with_values && !self.reverse
    }
}

/// A `KEYS` that has begun. It lists the keys of that moment, over as many turns as that takes.
#[derive(Debug)]
pub struct Listing {
    /// Of the strings and the collections, if the database was ever used.
    pins: Vec<Pin>,
    range: Range,
    reply: Vec<u8>,
    count: usize,
    bytes_max: usize,
}

impl Listing {
    /// No key of the store is newer than `revision`.
    pub fn new(
        store: &mut Store,
        (db, range): (Db, &Range),
        revision: Index,
        bytes_max: usize,
    ) -> Self {
        let mut pins = Vec::new();
        if store.database(db).is_some() && range.contains(&range.start) {
            let bounds = (
                Bound::Included(&*range.start),
                range.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded),
            );
            let Store { strings, collections, .. } = store.database_mut(db);
            pins.extend(
                [strings, collections].map(|table| table.pin(bounds, PinKind::Firm(revision))),
            );
        }
        Listing { pins, range: range.clone(), reply: Vec::new(), count: 0, bytes_max }
    }

    /// Goes on until `steps` has risen to `steps_max`. Returns the reply once it is complete.
    pub fn resume(
        &mut self,
        store: &Store,
        steps: &mut usize,
        steps_max: usize,
    ) -> Result<Option<Vec<u8>>, Failure> {
        let keys_of = |nth: usize| {
            let keys = self
                .pins
                .get(nth)
                .map(|pin| store.table_of(pin).map(|it| it.pinned(pin)).ok_or_else(state_is_gone));
            keys.transpose().map(|keys| keys.into_iter().flatten())
        };
        let (mut last, mut is_paused) = (None, false);
        for (key, record) in merged(keys_of(0)?, keys_of(1)?, |one, other| one.0 < other.0) {
            // A key that has changed its type comes from both tables.
            if *steps >= steps_max && last != Some(key) {
                is_paused = true;
                break;
            }
            last = Some(key);
            // In a transaction, steps decide a result, and the keys that other readers keep are local.
            if record.is_none() {
                continue;
            }
            *steps += Range::KEY_STEPS + key.len();
            if self.range.matches(key, steps)? {
                put_bulk(&mut self.reply, key);
                self.count += 1;
            }
        }
        if self.reply.len() > self.bytes_max {
            let what =
                format!("the answer would be longer than {} bytes: use SCAN", self.bytes_max);
            return Err(too_large(&what));
        }
        if is_paused {
            for (pin, key) in self.pins.iter().zip([last; 2].into_iter().flatten()) {
                pin.advance_past(key);
            }
            return Ok(None);
        }
        let mut head = Vec::new();
        put_array(&mut head, self.count);
        self.reply.splice(..0, head);
        Ok(Some(std::mem::take(&mut self.reply)))
    }
}
