//! The log as Raft sees it: the newest entries are in memory. Only a follower that lags can need older
//! ones. Of these, memory holds just the terms, and the write-ahead log has the rest.
//!
//! Invariants:
//! - indexes are contiguous, starting right after `before.index` (0 until logs are compacted);
//! - entries after `evicted.index` are in memory; `before.index <= evicted.index <= durable_index`.
//!   After a start, some evicted entries may not be committed;
//! - terms never decrease along the log, and no entry has term 0;
//! - `durable_index <= last_index`: entries up to it are known to be on this node's disk;
//! - `unwritten_from <= last_index + 1`: entries from it on were not handed to the disk yet.

use super::{Entry, Index, Term};
use std::collections::VecDeque;

/// Capacity, in entries, that the log always keeps. It gives back memory when the capacity is far above
/// this and above what it needs.
const ROOM_MIN: usize = 16 * 1024;

#[derive(Debug)]
pub struct Log {
    before: Position,
    /// The newest entry that only the disk has; `before` if there is none.
    evicted: Position,
    /// The first index of each term that begins between `before` and `evicted`.
    evicted_terms: VecDeque<Position>,
    entries: VecDeque<Entry>,
    /// Payload and overhead of the entries in memory.
    bytes: usize,
    durable_index: Index,
    unwritten_from: Index,
    /// Payload and overhead of the entries from `unwritten_from` on.
    unwritten_bytes: usize,
}

/// The part of a log that a start has left on disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Evicted {
    /// Its newest entry; 0/0 if there is none.
    pub last: Position,
    /// The first index of each term in it, except the term of its first entry.
    pub terms: Vec<Position>,
    /// Its entries that hold a membership.
    pub members: Vec<Entry>,
}

/// The place of one entry: what the paper's consistency check compares (section 5.3).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub index: Index,
    pub term: Term,
}

impl Log {
    /// A log read from disk, which begins after `before`. All of it is durable.
    pub fn new(before: Position, entries: Vec<Entry>) -> Self {
        Log::restore(before, Position::default(), Vec::new(), entries)
    }

    /// The same, but `entries` begin after `evicted` if that is later than `before`.
    pub fn restore(
        before: Position,
        evicted: Position,
        evicted_terms: Vec<Position>,
        entries: Vec<Entry>,
    ) -> Self {
        let mut log = Log {
            before,
            evicted: evicted.max(before),
            evicted_terms: evicted_terms.into(),
            entries: VecDeque::with_capacity(entries.len()),
            bytes: 0,
            durable_index: 0,
            unwritten_from: 0,
            unwritten_bytes: 0,
        };
        for entry in entries {
            log.append(entry);
        }
        log.durable_index = log.last().index;
        log.unwritten_from = log.durable_index + 1;
        log.unwritten_bytes = 0;
        log
    }

    pub fn last(&self) -> Position {
        self.entries
            .back()
            .map_or(self.evicted, |entry| Position { index: entry.index, term: entry.term })
    }

    /// The last entry that is compacted; 0 if none is.
    pub fn before(&self) -> Position {
        self.before
    }

    /// Whether there is no gap between a snapshot and this log.
    pub fn connects_to(&self, snapshot: Position) -> bool {
        self.before.index <= snapshot.index
    }

    /// The newest entry that only the disk has; the position before the log if there is none.
    pub fn evicted(&self) -> Position {
        self.evicted
    }

    /// Forgets the entries up to `upto`, which must be one of them.
    pub fn compact(&mut self, upto: Position) {
        if upto.index <= self.before.index {
            return;
        }
        assert_eq!(self.term_at(upto.index), Some(upto.term), "what is compacted is in the log");
        let in_memory = upto.index.saturating_sub(self.evicted.index) as usize;
        self.drop_first(in_memory);
        self.before = upto;
        self.evicted = self.evicted.max(upto);
        while self.evicted_terms.front().is_some_and(|first| first.index <= upto.index) {
            self.evicted_terms.pop_front();
        }
    }

    /// Drops the oldest entries up to `upto` from memory. They must be on disk. It drops `entries_max`
    /// at most, and stops when no more than `bytes_kept` are left.
    pub fn evict(&mut self, upto: Index, bytes_kept: usize, entries_max: usize) {
        assert!(upto <= self.durable_index, "what is evicted is on disk");
        let mut excess = self.bytes.saturating_sub(bytes_kept);
        let mut count = 0;
        while let Some(entry) = self.entries.get(count)
            && excess > 0
            && count < entries_max
            && entry.index <= upto
        {
            if entry.term > self.evicted.term {
                self.evicted_terms.push_back(Position { index: entry.index, term: entry.term });
            }
            self.evicted = Position { index: entry.index, term: entry.term };
            excess = excess.saturating_sub(entry.cost_bytes());
            count += 1;
        }
        self.drop_first(count);
    }

    fn drop_first(&mut self, count: usize) {
        self.bytes -= self.entries.drain(..count).map(|entry| entry.cost_bytes()).sum::<usize>();
        // After a start, memory may hold as many entries as the disk had.
        let wanted = ROOM_MIN.max(self.entries.len() * 2);
        if wanted < self.entries.capacity() / 4 {
            self.entries.shrink_to(wanted);
        }
    }

    /// A snapshot at `position` has become the state. If the log contains `position`, it keeps what
    /// follows. Else the log is void and begins anew after `position`. Returns whether it is void.
    pub fn install(&mut self, position: Position) -> bool {
        if self.term_at(position.index) == Some(position.term) {
            self.compact(position);
            return false;
        }
        *self = Log::new(position, Vec::new());
        true
    }

    pub fn durable_index(&self) -> Index {
        self.durable_index
    }

    /// The term of the entry at `index`, also of the one just before the log; `None` outside of it.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.before.index {
            return Some(self.before.term);
        }
        if self.before.index < index && index <= self.evicted.index {
            return Some(self.evicted_term_at(index).term);
        }
        self.get(index).map(|entry| entry.term)
    }

    /// The term of an entry that only the disk has, and the first index of that term.
    fn evicted_term_at(&self, index: Index) -> Position {
        let after = self.evicted_terms.partition_point(|first| first.index <= index);
        let began = after.checked_sub(1).map(|at| self.evicted_terms[at]);
        began.unwrap_or(Position { index: self.before.index + 1, term: self.before.term })
    }

    /// An entry that is in memory.
    pub fn get(&self, index: Index) -> Option<&Entry> {
        let offset = index.checked_sub(self.evicted.index + 1)?;
        self.entries.get(usize::try_from(offset).ok()?)
    }

    pub fn append(&mut self, entry: Entry) {
        let last = self.last();
        assert_eq!(entry.index, last.index + 1, "the log has no gaps");
        assert!(entry.term >= last.term, "terms never decrease along the log");
        assert!(entry.term > 0, "no entry belongs to term 0");
        self.unwritten_bytes += entry.cost_bytes();
        self.bytes += entry.cost_bytes();
        self.entries.push_back(entry);
    }

    /// Drops the entry at `index` and everything after it.
    pub fn truncate_from(&mut self, index: Index) {
        if index <= self.evicted.index {
            let last = index - 1;
            let term = self.term_at(last).expect("what is compacted is committed");
            self.evicted = Position { index: last, term };
            while self.evicted_terms.back().is_some_and(|first| first.index > last) {
                self.evicted_terms.pop_back();
            }
        }
        let keep = (index - self.evicted.index - 1) as usize;
        let dropped = self.entries.drain(keep.min(self.entries.len())..);
        self.bytes -= dropped.map(|entry| entry.cost_bytes()).sum::<usize>();
        self.durable_index = self.durable_index.min(index - 1);
        self.unwritten_from = self.unwritten_from.min(index);
        self.unwritten_bytes = self.iter_from(self.unwritten_from).map(Entry::cost_bytes).sum();
    }

    /// Entries from `first` on, at least one if there is one, then as many as `bytes_max` allows.
    pub fn slice(&self, first: Index, bytes_max: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let is_first = bytes == 0;
            bytes += entry.cost_bytes();
            is_first || bytes <= bytes_max
        };
        // Counted first, so that there is room for all of them at once.
        let count = self.iter_from(first).take_while(fits).count();
        let mut entries = Vec::with_capacity(count);
        entries.extend(self.iter_from(first).take(count).cloned());
        entries
    }

    pub fn iter_from(&self, first: Index) -> impl Iterator<Item = &Entry> {
        assert!(first > self.evicted.index, "entry {first} is not in memory any more");
        let skip = (first - self.evicted.index - 1) as usize;
        self.entries.range(skip.min(self.entries.len())..)
    }

    /// The newest position, at or before `index`, whose term is not above `term`: the last place where a
    /// log ending in (`index`, `term`) can agree with this one. Skips whole terms (section 5.3).
    pub fn last_possible_match(&self, index: Index, term: Term) -> Position {
        let mut index = index.min(self.last().index);
        while index > self.evicted.index {
            let here = self.get(index).expect("between the ends of the log").term;
            if here <= term {
                return Position { index, term: here };
            }
            index -= 1;
        }
        while index > self.before.index {
            let Position { index: first, term: here } = self.evicted_term_at(index);
            if here <= term {
                return Position { index, term: here };
            }
            index = first - 1;
        }
        self.before
    }

    /// Takes the entries that have not been handed to the disk yet.
    pub fn take_unwritten(&mut self) -> Vec<Entry> {
        let first = self.unwritten_from;
        self.unwritten_from = self.last().index + 1;
        self.unwritten_bytes = 0;
        self.iter_from(first).cloned().collect()
    }

    /// Like [`Log::take_unwritten`], but only as many as [`Log::slice`] returns.
    pub(crate) fn take_some_unwritten(&mut self, bytes_max: usize) -> Vec<Entry> {
        let entries = self.slice(self.unwritten_from, bytes_max);
        self.unwritten_from += entries.len() as Index;
        self.unwritten_bytes -= entries.iter().map(Entry::cost_bytes).sum::<usize>();
        entries
    }

    /// The newest entry that was handed to the disk.
    pub fn last_written(&self) -> Position {
        let index = self.unwritten_from - 1;
        Position {
            index,
            term: self.term_at(index).expect("what is written is in the log, or just before it"),
        }
    }

    pub fn bytes_in_memory(&self) -> usize {
        self.bytes
    }

    pub fn unwritten_bytes(&self) -> usize {
        self.unwritten_bytes
    }

    pub fn has_unwritten(&self) -> bool {
        self.unwritten_from <= self.last().index
    }

    /// The disk holds the log up to `position` now. If another entry has replaced that one meanwhile,
    /// the new one is not durable yet. Nor is one that was dropped and has come again, because its next
    /// write will cut the log on disk.
    pub fn mark_durable(&mut self, position: Position) {
        if self.term_at(position.index) == Some(position.term) {
            self.durable_index =
                self.durable_index.max(position.index.min(self.unwritten_from - 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Payload;

    /// The first half has term 1, and the second half term 2.
    fn log_of(entries: Index) -> Log {
        let entry = |index| Entry {
            term: 1 + u64::from(index > entries / 2),
            index,
            payload: Payload::Noop,
        };
        Log::new(Position::default(), (1..=entries).map(entry).collect())
    }

    #[test]
    fn memory_is_freed_when_less_than_an_eighth_of_it_is_used() {
        for (left, room) in [(25_000, 200_000), (24_999, 49_998), (0, 16_384)] {
            let mut log = log_of(200_000);
            log.evict(200_000 - left, 0, usize::MAX);
            assert_eq!(log.entries.capacity(), room, "{left} entries are left");
        }
    }

    #[test]
    fn of_evicted_entries_only_the_first_of_each_term_takes_memory() {
        let mut log = log_of(10);
        log.evict(10, 0, usize::MAX);
        let firsts = [Position { index: 1, term: 1 }, Position { index: 6, term: 2 }];
        assert_eq!(log.evicted_terms, firsts);
    }
}
