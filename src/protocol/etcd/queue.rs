//! The queue of a lock or an election. Every protocol uses this one rule, which is also that of etcd's
//! `concurrency` package, so all clients respect each other.
//!
//! A candidate writes the key `NAME/LEASE`, attached to its lease. The key with the lowest creation
//! revision holds the lock, and that revision is the fencing token. Writing to a key again does not move
//! it; a key that is deleted and created again is a new candidate. Each waiter watches the key just
//! ahead of its own, so a release wakes only one of them.
//!
//! The functions here build `RangeRequest`s about a queue and interpret the responses.

use super::number_in;
use raftkv_kv::LeaseId;
use raftkv_raft::Index;
use raftkv_util::protobuf::{Fields, put_bytes, put_number};

/// Fields of `RangeRequest`.
const KEY: u64 = 1;
const RANGE_END: u64 = 2;
const LIMIT: u64 = 3;
const SORT_ORDER: u64 = 5;
const SORT_TARGET: u64 = 6;
const KEYS_ONLY: u64 = 8;
const MAX_CREATE_REVISION: u64 = 13;
/// Values of `SORT_ORDER` and `SORT_TARGET`.
const ASCENDING: u64 = 1;
const DESCENDING: u64 = 2;
const BY_CREATE_REVISION: u64 = 2;

/// A key in a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueEntry<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub created: Index,
    pub modified: Index,
    /// How often it was written since it was created.
    pub version: u64,
}

/// Where a candidate stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueuePosition {
    /// It holds the lock.
    First,
    /// It waits for this key.
    Behind(Vec<u8>),
    /// Its key was deleted, or its lease has ended.
    Gone,
}

/// What all keys of the queue begin with.
pub fn prefix(name: &[u8]) -> Vec<u8> {
    [name, b"/"].concat()
}

/// The first key after the queue: `0` is the character after `/`.
pub fn end(name: &[u8]) -> Vec<u8> {
    [name, b"0"].concat()
}

pub fn key(name: &[u8], lease: LeaseId) -> Vec<u8> {
    // As Go writes a signed number.
    let (sign, digits) = (if (lease as i64) < 0 { "-" } else { "" }, (lease as i64).unsigned_abs());
    [name, format!("/{sign}{digits:x}").as_bytes()].concat()
}

fn range(start: &[u8], end: &[u8], limit: u64) -> Vec<u8> {
    let mut range = Vec::new();
    put_bytes(&mut range, KEY, start);
    put_bytes(&mut range, RANGE_END, end);
    put_number(&mut range, LIMIT, limit);
    range
}

fn by_creation(name: &[u8], order: u64, limit: u64) -> Vec<u8> {
    let mut range = range(&prefix(name), &end(name), limit);
    put_number(&mut range, SORT_ORDER, order);
    put_number(&mut range, SORT_TARGET, BY_CREATE_REVISION);
    range
}

fn keys_only(mut range: Vec<u8>) -> Vec<u8> {
    put_number(&mut range, KEYS_ONLY, 1);
    range
}

/// Asks for the holder with its value.
pub fn holder(name: &[u8]) -> Vec<u8> {
    by_creation(name, ASCENDING, 1)
}

/// Asks for the holder without its value.
pub fn holder_key(name: &[u8]) -> Vec<u8> {
    keys_only(holder(name))
}

/// Asks for the revisions of one key.
pub fn one_key(key: &[u8]) -> Vec<u8> {
    keys_only(range(key, b"", 1))
}

/// Asks for `limit` candidates from the key `start` on, in the order of their keys.
pub fn page(name: &[u8], start: &[u8], limit: u64) -> Vec<u8> {
    keys_only(range(start, &end(name), limit))
}

/// Asks for the key that was created at this revision and for the one ahead of it, for [`position`].
pub fn up_to(name: &[u8], created: Index) -> Vec<u8> {
    let mut range = keys_only(by_creation(name, DESCENDING, 2));
    put_number(&mut range, MAX_CREATE_REVISION, created);
    range
}

/// `newest_first` has the keys and creation revisions of the candidates that were created no later than
/// the one in question.
pub fn position<'a>(
    (key, created): (&[u8], Index),
    mut newest_first: impl Iterator<Item = (&'a [u8], Index)>,
) -> QueuePosition {
    if newest_first.next().is_none_or(|newest| newest != (key, created)) {
        return QueuePosition::Gone;
    }
    newest_first.next().map_or(QueuePosition::First, |(key, _)| QueuePosition::Behind(key.to_vec()))
}

/// The keys of a `RangeResponse`.
pub fn entries(response: &[u8]) -> impl Iterator<Item = QueueEntry<'_>> {
    parts(response, 2).map(|pair| QueueEntry {
        key: parts(pair, 1).next().unwrap_or_default(),
        value: parts(pair, 5).next().unwrap_or_default(),
        created: number_in(pair, 2),
        modified: number_in(pair, 3),
        version: number_in(pair, 4),
    })
}

/// Whether a `RangeResponse` left keys out.
pub fn has_more(response: &[u8]) -> bool {
    number_in(response, 3) != 0
}

/// All fields of a message that have this number.
pub fn parts(message: &[u8], wanted: u64) -> impl Iterator<Item = &[u8]> {
    let fields = Fields::new(message).flatten();
    fields.filter_map(move |(number, value)| value.bytes().ok().filter(|_| number == wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_candidate_is_its_key_together_with_the_revision_that_created_it() {
        let of = |found: &[(&[u8], Index)]| position((b"l/b", 7), found.iter().copied());
        assert_eq!(of(&[(b"l/b", 7)]), QueuePosition::First);
        assert_eq!(of(&[(b"l/b", 7), (b"l/c", 3)]), QueuePosition::Behind(b"l/c".to_vec()));
        assert_eq!(of(&[]), QueuePosition::Gone);
        assert_eq!(of(&[(b"l/c", 3)]), QueuePosition::Gone);
        assert_eq!(of(&[(b"l/b", 3)]), QueuePosition::Gone);
    }
}
