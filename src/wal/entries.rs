//! Reads entries back while the log is in use. A follower may need entries that are no longer in memory.
//!
//! Memory holds the place of one batch per [`PLACE_BYTES`] of log. Between two places entries are in
//! order, and each is there once. For that, a batch that replaces entries gets a place of its own, and
//! the places of the replaced entries are forgotten.

use super::jobs::Jobs;
use super::read_ahead::ReadAhead;
use super::record::{BATCH_HEADER_BYTES, BatchHeader, BatchRecords, Record};
use super::sector::{DATA_BYTES, SECTOR_BYTES, SectorState, Sectors};
use super::segment::{self, FIRST_SECTOR, HEADER_BYTES, SegmentHeader};
use super::{Disk, Wal, WalError};
use raftkv_raft::{Entry, Index};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};

/// To find an entry, a read begins at most this many bytes before the entry's batch.
const PLACE_BYTES: u64 = 64 << 10;
/// Bytes per read.
const WINDOW_BYTES: u64 = 128 << 10;

/// A batch, and its first entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct BatchPlace {
    first: Index,
    segment: u64,
    /// In bytes of the segment's stream.
    offset: u64,
}

/// Where entries are on disk. Both the indexes and the places rise.
#[derive(Debug, Default)]
pub struct Places {
    known: VecDeque<BatchPlace>,
    last_index: Index,
    /// It is void whenever places are.
    read_ahead: RefCell<ReadAhead>,
}

impl Places {
    /// Notes a batch at `offset` of a segment. `entries` begins with the lowest index in it.
    pub fn add(&mut self, entries: RangeInclusive<Index>, segment: u64, offset: u64) {
        let first = *entries.start();
        let is_next = first == self.last_index + 1;
        let is_near = self.known.back().is_some_and(|last| {
            last.segment == segment && offset.saturating_sub(last.offset) < PLACE_BYTES
        });
        self.last_index = *entries.end();
        if is_next && is_near {
            return;
        }
        if !is_next {
            self.read_ahead.take();
        }
        while self.known.back().is_some_and(|last| last.first >= first) {
            self.known.pop_back();
        }
        self.known.push_back(BatchPlace { first, segment, offset });
    }

    /// The log before is void.
    pub fn clear(&mut self) {
        *self = Places::default();
    }

    /// The segments before this one are gone.
    pub fn forget_before(&mut self, segment: u64) {
        while self.known.front().is_some_and(|place| place.segment < segment) {
            self.known.pop_front();
        }
    }

    /// The place to read from to find `index`, and the place after it, if there is one.
    fn find(&self, index: Index) -> Option<(BatchPlace, Option<BatchPlace>)> {
        let after = self.known.partition_point(|place| place.first <= index);
        let place = self.known[after.checked_sub(1)?];
        Some((place, self.known.get(after).copied()))
    }
}

impl<D: Disk> Wal<D> {
    /// Reads synced entries, from the first of `wanted` on: at least one, then as many as `bytes_max`
    /// allows. Returns none if they were compacted.
    ///
    /// # Errors
    ///
    /// [`WalError::BadLog`] if the bytes read are not those that were written. They need not be lost, as
    /// a snapshot may cover them. Also every error of the disk. None of these errors is final.
    pub fn read_entries(
        &self,
        wanted: RangeInclusive<Index>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, WalError> {
        match self.places.find(*wanted.start()) {
            Some((place, _)) if place.segment < self.first_segment() => Ok(Vec::new()),
            _ => self.read_kept_entries(wanted, bytes_max),
        }
    }

    /// Like [`Wal::read_entries`], but also from the segments that this process keeps for an undo. Their
    /// files may be gone.
    pub fn read_kept_entries(
        &self,
        wanted: RangeInclusive<Index>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, WalError> {
        let synced = self.flight.as_ref().map_or(self.standing.last.index, |it| it.synced_index);
        let wanted = *wanted.start()..=synced.min(*wanted.end());
        self.with_kept_files(|files| files.read(wanted, bytes_max))
    }

    /// Frees what was read ahead for a reader that has not come back.
    #[inline]
    pub fn expire_read_ahead(&mut self, now_ticks: u64) {
        self.places.read_ahead.get_mut().expire(now_ticks);
    }

    fn with_kept_files<T>(&self, read: impl FnOnce(LogFiles<'_, Jobs<D>>) -> T) -> T {
        let name_of = |number| {
            let name = segment::file_name(number);
            if number < self.first_segment() { self.undo.present_name(name) } else { name }
        };
        read(LogFiles { disk: &self.disk, places: &self.places, name_of: &name_of })
    }

    fn first_kept_segment(&self) -> u64 {
        self.first_segment().saturating_sub(self.undo.readable_segments())
    }

    /// The last entry before the oldest segment that can be read.
    pub(super) fn index_before_kept_log(&self) -> Index {
        let mut numbers = self.first_kept_segment()..=self.first_segment();
        let part = self.with_kept_files(|files| numbers.find_map(|it| files.open_part(it).ok()));
        part.map_or(Index::MAX, |part| part.header.start.last.index)
    }

    /// A start reads none of the segments that are kept for an undo. If `index` is before all known
    /// places, this finds those of one more segment, and returns true.
    pub fn look_further_back(&mut self, index: Index) -> bool {
        let Some(&front) = self.places.known.front().filter(|it| index < it.first) else {
            return false;
        };
        let earlier = self.with_kept_files(|files| {
            // The log before a snapshot from a leader may never have been committed.
            files.places_in(front.segment, front.offset)?;
            let mut numbers = (self.first_kept_segment()..front.segment).rev();
            let has_entries =
                |it: &Places| it.known.front().is_some_and(|it| it.first < front.first);
            numbers.by_ref().map_while(|number| files.places_in(number, u64::MAX)).find(has_entries)
        });
        let Some(earlier) = earlier else { return false };
        for place in earlier.known.into_iter().rev().filter(|it| it.first < front.first) {
            self.places.known.push_front(place);
        }
        true
    }

    pub fn first_segment(&self) -> u64 {
        self.closed.front().map_or(self.active.header.number, |closed| closed.number)
    }
}

/// Segments, and where their entries are.
pub(super) struct LogFiles<'a, D> {
    pub disk: &'a D,
    pub places: &'a Places,
    /// The file of a segment.
    pub name_of: &'a dyn Fn(u64) -> String,
}

impl<D: Disk> LogFiles<'_, D> {
    /// As [`Wal::read_entries`]. `wanted` must not end after the log.
    pub fn read(
        &self,
        wanted: RangeInclusive<Index>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, WalError> {
        let (next, mut read_ahead) = (*wanted.start(), self.places.read_ahead.borrow_mut());
        let rest = read_ahead.take(next);
        let mut found = FoundEntries { entries: Vec::new(), rest, next, wanted, room: bytes_max };
        while !found.is_full()
            && let Some((place, end)) = self.places.find(found.next)
        {
            let next = found.next;
            if found.rest.is_empty() {
                self.read_part(place, end, &mut found)?;
            } else {
                found.take_rest();
            }
            if found.next == next && !found.is_full() {
                let what = format!("entry {next} is not where it was written");
                return Err(self.bad_log(place.segment, place.offset, what));
            }
        }
        read_ahead.keep(found.rest);
        Ok(found.entries)
    }

    /// The places of the batches of a segment up to this offset. `None`: the segment cannot be read, or
    /// the log begins anew in it.
    fn places_in(&self, segment: u64, last_offset: u64) -> Option<Places> {
        let (mut part, mut places) = (self.open_part(segment).ok()?, Places::default());
        let (salt, mut at) = (part.header.salt, 0);
        while at <= last_offset
            && let Some(head) = self.read_stream(&mut part, at, BATCH_HEADER_BYTES as u64).ok()?
            && let Some(header) = BatchHeader::decode(head, salt)
        {
            let frame_bytes = header.frame_bytes() as u64;
            let frame = self.read_stream(&mut part, at, frame_bytes).ok()?.unwrap_or_default();
            let payload = frame.get(BATCH_HEADER_BYTES..).unwrap_or_default();
            // A crash has torn the last batch.
            if !header.covers(payload, salt) {
                break;
            }
            let (mut first, mut last) = (Index::MAX, 0);
            for record in BatchRecords::new(payload) {
                let Record::Entry(entry) = record.ok()? else { return None };
                (first, last) = (first.min(entry.index), entry.index);
            }
            if first <= last {
                places.add(first..=last, segment, at);
            }
            at += frame_bytes;
        }
        Some(places)
    }

    /// Reads from one place up to the next.
    fn read_part(
        &self,
        place: BatchPlace,
        end: Option<BatchPlace>,
        found: &mut FoundEntries,
    ) -> Result<(), WalError> {
        let mut part = self.open_part(place.segment)?;
        let salt = part.header.salt;
        let stop = end.filter(|end| end.segment == place.segment).map(|end| end.offset);
        let below = end.map_or(Index::MAX, |end| end.first);
        let mut at = place.offset;
        while stop.is_none_or(|stop| at < stop) && !found.is_full() && found.next < below {
            let Some(head) = self.read_stream(&mut part, at, BATCH_HEADER_BYTES as u64)? else {
                break;
            };
            let Some(header) = BatchHeader::decode(head, salt) else { break };
            let frame_bytes = header.frame_bytes() as u64;
            let frame = self.read_stream(&mut part, at, frame_bytes)?.unwrap_or_default();
            let payload = frame.get(BATCH_HEADER_BYTES..).unwrap_or_default();
            if !header.covers(payload, salt) || !found.take(payload, below) {
                let what = "a batch does not agree with its checksum".to_owned();
                return Err(self.bad_log(place.segment, at, what));
            }
            at += frame_bytes;
        }
        Ok(())
    }

    fn open_part(&self, segment: u64) -> Result<SegmentPart, WalError> {
        let name = (self.name_of)(segment);
        let read = self.disk.read_at(&name, 0, HEADER_BYTES);
        let front = read.map_err(|e| WalError::io("read", self.disk.path(&name), e))?;
        match SegmentHeader::decode(&front) {
            Ok(header) if header.number == segment => {
                Ok(SegmentPart { header, data: Vec::new(), start: 0 })
            }
            _ => Err(self.bad_log(segment, 0, "the header is not the segment's".to_owned())),
        }
    }

    /// Reads bytes of a segment's stream. `None` if it ends before, or if nothing was written there.
    fn read_stream<'a>(
        &self,
        part: &'a mut SegmentPart,
        at: u64,
        bytes: u64,
    ) -> Result<Option<&'a [u8]>, WalError> {
        let wanted = at..at + bytes;
        if wanted.end > segment::room(part.header.capacity) {
            return Ok(None);
        }
        if part.range(&wanted).is_none() {
            self.read_window(part, &wanted)?;
        }
        Ok(part.range(&wanted).map(|range| &part.data[range]))
    }

    /// Reads whole sectors, up to the first that holds no part of the log.
    fn read_window(&self, part: &mut SegmentPart, wanted: &Range<u64>) -> Result<(), WalError> {
        let first = wanted.start / DATA_BYTES as u64;
        let end = wanted.end.max(wanted.start + WINDOW_BYTES).div_ceil(DATA_BYTES as u64);
        let number = FIRST_SECTOR + first;
        let name = (self.name_of)(part.header.number);
        let (offset, count) = (number * SECTOR_BYTES as u64, end - first);
        let read = self.disk.read_at(&name, offset, count as usize * SECTOR_BYTES);
        let bytes = read.map_err(|e| WalError::io("read", self.disk.path(&name), e))?;
        let sectors = Sectors::decode(part.header.salt, part.header.old_salt, number, &bytes);
        let is_used = |sector: &usize| {
            let start = sector * DATA_BYTES;
            sectors.state(start..start + DATA_BYTES) == SectorState::Valid
        };
        let used = (0..sectors.data.len() / DATA_BYTES).take_while(is_used).count();
        part.data = sectors.data;
        part.data.truncate(used * DATA_BYTES);
        part.start = first * DATA_BYTES as u64;
        Ok(())
    }

    fn bad_log(&self, segment: u64, at: u64, what: String) -> WalError {
        let file = self.disk.path(&(self.name_of)(segment));
        WalError::BadLog { file, at, what }
    }
}

/// A segment, and some of its stream.
struct SegmentPart {
    header: SegmentHeader,
    data: Vec<u8>,
    /// Where in the stream `data` begins.
    start: u64,
}

impl SegmentPart {
    /// Where in `data` these bytes of the stream are.
    fn range(&self, wanted: &Range<u64>) -> Option<Range<usize>> {
        let start = wanted.start.checked_sub(self.start)? as usize;
        let end = start + (wanted.end - wanted.start) as usize;
        (end <= self.data.len()).then_some(start..end)
    }
}

struct FoundEntries {
    entries: Vec<Entry>,
    /// The entries of the last batch from `next` on.
    rest: VecDeque<Entry>,
    next: Index,
    wanted: RangeInclusive<Index>,
    /// Bytes that further entries may take.
    room: usize,
}

impl FoundEntries {
    fn is_full(&self) -> bool {
        self.next > *self.wanted.end() || self.room == 0 && !self.entries.is_empty()
    }

    /// Takes the wanted entries of a batch, below the index at which later batches replaced them.
    /// Returns whether the whole batch could be read.
    fn take(&mut self, payload: &[u8], below: Index) -> bool {
        let mut of_batch: Vec<Entry> = Vec::new();
        for record in BatchRecords::new(payload) {
            match record {
                Ok(Record::Entry(entry)) => {
                    of_batch.truncate(of_batch.partition_point(|other| other.index < entry.index));
                    of_batch.push(entry);
                }
                Ok(Record::Base(_)) => of_batch.clear(),
                Err(_) => return false,
            }
        }
        let is_wanted = |index| index < below && (self.next..=*self.wanted.end()).contains(&index);
        self.rest = of_batch.into_iter().filter(|entry| is_wanted(entry.index)).collect();
        self.take_rest();
        true
    }

    fn take_rest(&mut self) {
        while !self.is_full()
            && let Some(entry) = self.rest.front().filter(|entry| entry.index == self.next)
        {
            let cost = entry.cost_bytes();
            if cost <= self.room || self.entries.is_empty() {
                self.next += 1;
                self.entries.extend(self.rest.pop_front());
            }
            self.room = self.room.saturating_sub(cost);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A place for each batch would take as much memory as short entries themselves.
    #[test]
    fn a_place_is_noted_for_every_64_kib_of_batches() {
        let mut places = Places::default();
        (0..200).for_each(|batch| places.add(batch + 1..=batch + 1, 1, batch * 1024));
        let known: Vec<Index> = places.known.iter().map(|place| place.first).collect();
        assert_eq!(known, [1, 65, 129, 193]);
    }
}
