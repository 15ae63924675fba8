//! The sync of a batch, which may be in flight while the next batch grows.
//!
//! The log's state in memory includes the batch in flight. That batch never changes, and is never given
//! up: if the disk has no room for it, [`Wal::sync`] writes it again.

use super::active::NoSegment;
use super::batch::KEPT_BUFFER_BYTES;
use super::jobs::{DiskQueue, StepError};
use super::{Disk, Wal, WalError};
use raftkv_raft::Index;

/// A job has a copy of all that it writes. So a longer batch is written in parts, with blocking calls.
const QUEUED_BATCH_BYTES_MAX: usize = 8 << 20;

pub(super) struct Flight {
    /// The disk has the log up to this entry for certain.
    pub synced_index: Index,
    pub bytes: u64,
    /// The active segment may not have its name yet.
    pub begins_segment: bool,
}

impl<D: Disk> Wal<D> {
    /// Makes everything appended since the last call durable, with one write and one fdatasync. A
    /// changed hard state costs another write of one sector, and a full segment the writes of a new one.
    /// With nothing appended it does nothing.
    ///
    /// # Errors
    ///
    /// [`WalError::is_full`]: the disk has no room. Nothing has been promised then. The log keeps the
    /// batch, and more can be appended to it. The next call tries again, and overwrites or removes what
    /// this one may have written.
    ///
    /// Any other error is final, and every later call fails too. After a failed write or sync nobody
    /// knows what is on disk, and a second sync that succeeds proves nothing. End the process: the next
    /// start recovers the log.
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.check_running()?;
        let finished = self.disk.finish(DiskQueue::Log).map(|()| true);
        self.end_flight(finished)?;
        if self.has_batch() {
            let written = self.write_and_sync();
            self.or_refuse(written)?;
            self.tail.note_synced();
        }
        Ok(())
    }

    /// Like [`Wal::sync`], but it may return before the batch is durable. [`Wal::poll_sync`] says when
    /// that is. After an error of either, only [`Wal::sync`] tries again.
    pub fn begin_sync(&mut self) -> Result<(), WalError> {
        self.check_running()?;
        assert!(!self.disk.is_busy(DiskQueue::Log), "one batch is in flight at a time");
        assert!(self.flight.is_none(), "a flight ends with its last step");
        // Compaction takes the log before a new base for void at once.
        let is_plain = self.batch.bytes.len() <= QUEUED_BATCH_BYTES_MAX && !self.batch.has_base;
        if !is_plain || !self.has_batch() {
            return self.sync();
        }
        let kept = self.batch.first_index.checked_sub(1).unwrap_or(Index::MAX);
        let (synced_index, segment) =
            (self.standing.last.index.min(kept), self.active.header.number);
        let bytes = self.batch.bytes.len() as u64;
        self.disk.start_recording(DiskQueue::Log);
        let recorded = self.write_and_sync();
        self.disk.stop_recording();
        self.or_refuse(recorded)?;
        // Writes to the tail wait while ext4 commits their file's time. Left to its own timer, that
        // commit could begin in the middle of a stall.
        if self.has_tail() {
            self.disk.sync_times_too(DiskQueue::Log);
        } else {
            // The segment's length and its earlier batches are durable. A new segment, a changed hard
            // state or a long batch has further steps, and so keeps its sync.
            self.disk.merge_sync(DiskQueue::Log);
        }
        let begins_segment = self.active.header.number != segment;
        self.flight = Some(Flight { synced_index, bytes, begins_segment });
        self.tail.note_submitted();
        Ok(())
    }

    /// Goes on with the batch in flight. Returns whether there is none any more.
    #[inline]
    pub fn poll_sync(&mut self) -> Result<bool, WalError> {
        if self.flight.is_none() {
            return Ok(true);
        }
        self.check_running()?;
        let polled = self.disk.poll(DiskQueue::Log);
        self.end_flight(polled)
    }

    #[inline]
    pub fn is_syncing(&self) -> bool {
        self.flight.is_some()
    }

    /// Which batches have frames in the tail: the one in flight, and the next one.
    ///
    /// # Panics
    ///
    /// If the flight, its job and the tail disagree.
    #[inline]
    pub fn checked_tail_batches(&self) -> [bool; 2] {
        let [in_flight, next] = self.tail.batches();
        let has_job = self.disk.is_busy(DiskQueue::Log);
        assert!(has_job || !self.is_syncing(), "a batch in flight has steps left");
        assert!(
            !has_job || self.is_syncing() || self.tail.is_batch_refused(),
            "only a full disk leaves steps without a flight"
        );
        assert!(!in_flight || self.is_syncing(), "the frames of a flight end with it");
        assert!(!next || self.batch.has_records(), "frames are a copy of the batch");
        assert!(self.has_tail() || !(in_flight || next), "the next start learns of frames");
        [in_flight, next]
    }

    /// Whether anything was appended since the last sync began.
    #[inline]
    pub fn has_batch(&self) -> bool {
        self.batch.has_records() || self.shape.hard_state() != self.standing.hard_state
    }

    /// Until the active segment has its name, the one before it must stay, and its former name is taken.
    pub(super) fn is_beginning_segment(&self) -> bool {
        self.flight.as_ref().is_some_and(|flight| flight.begins_segment)
    }

    fn end_flight(&mut self, is_done: Result<bool, StepError>) -> Result<bool, WalError> {
        let is_done = is_done
            .map_err(|error| error.of(self.disk.path(&self.active.header.file_name())).into());
        let is_done = self.or_refuse(is_done)?;
        if is_done && self.flight.take().is_some() {
            self.tail.note_completed();
        }
        Ok(is_done)
    }

    /// Every error ends the log, except that the disk is full.
    fn or_refuse<T>(&mut self, result: Result<T, NoSegment>) -> Result<T, WalError> {
        match result {
            Ok(done) => Ok(done),
            Err(NoSegment::Full(error)) => self.sync_tail_instead().and(Err(error)),
            Err(NoSegment::Failed(error)) => self.or_stop(Err(error)),
        }
    }

    fn write_and_sync(&mut self) -> Result<(), NoSegment> {
        self.make_room()?;
        self.write_batch()?;
        if self.batch.has_base {
            self.places.clear();
            self.closed.iter_mut().for_each(|closed| closed.last_index = 0);
            self.active.last_index = 0;
        }
        self.active.last_index = self.active.last_index.max(self.batch.last_index);
        if self.batch.first_index > 0 {
            let entries = self.batch.first_index..=self.standing.last.index;
            let offset = self.active.end - self.batch.bytes.len() as u64;
            self.places.add(entries, self.active.header.number, offset);
        }
        self.batch.clear();
        self.image.clear(KEPT_BUFFER_BYTES);
        Ok(())
    }
}
