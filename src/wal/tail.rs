//! The tail has a copy of the batches that wait for their sync, so that a killed process loses none of
//! them. The copy goes through the page cache, and a power cut may lose any part of it.
//!
//! Each call of [`Wal::write_tail`] appends one frame with the batch's new records. Every batch begins
//! at the start of a file: `wal-tail`, or the other one while that has the batch in flight. A start
//! moves the valid frames at the front into the log.
//!
//! ```text
//! frame, any number of times
//!     0   4  CRC of the rest, which begins at the CRC of the frame before it instead of at 0
//!     4   1  format version: 1, or 2 for the last frame of a batch in flight
//!     5   4  payload length in bytes
//!     9   .  payload of version 1: entries, as records of the batch. A next entry may follow one of an
//!            earlier frame
//!            payload of version 2: the batch's header CRC. The other file has the next batch
//! ```
//!
//! The first frame's CRC begins at the CRC of the batch's sequence number (8 bytes) and of the header
//! CRC of the batch before it (4 bytes). So the frames of an earlier batch never pass. The salt of the
//! segment would not do, because a new segment may appear before the batch does.
//!
//! The files stay while the node is quiet, because making and removing them would block the loop. Then
//! `wal-tail` begins with the *idle mark*, which says that everything is synced:
//!
//! ```text
//! idle mark
//!     0   5  zero, which no frame has as its version
//!     5  19  "raftkv idle tail 1\n", with the format version
//! ```
//!
//! The names, and the zeros over the mark, are durable before the first frame counts. So a start that
//! finds no such file, or the mark, knows that nothing is lost. Any other start cannot tell, however
//! intact the files look. Neither can a release before 0.9.0, which does not know the mark.
//!
//! A release that does not know one of the names takes it for a segment's, and refuses the directory
//! before it changes it: `wal-tail` needs 0.7.0, and `wal-tail-2`, with the frames of version 2, 0.8.0.

use super::active::{self, NoSegment};
use super::jobs::DiskQueue;
use super::record::{BATCH_HEADER_BYTES, BatchRecords, Record};
use super::segment::{self, LogEnd};
use super::{Disk, Wal, WalError};
use crc32c::{crc32c, crc32c_append};
use raftkv_raft::Entry;
use raftkv_util::codec::{Reader, put_blob, put_u8, put_u32};
use std::io::ErrorKind;

const FILES: [&str; 2] = ["wal-tail", "wal-tail-2"];
const ENTRIES_VERSION: u8 = 1;
const LAST_FRAME_VERSION: u8 = 2;
pub const IDLE_MARK: &[u8; 24] = b"\0\0\0\0\0raftkv idle tail 1\n";
const CRC_BYTES: usize = 4;
/// Bytes of frame buffer kept between frames.
const KEPT_FRAME_BYTES: usize = 64 << 10;

pub(super) fn is_tail(name: &str) -> bool {
    FILES.contains(&name)
}

pub struct Tail<F> {
    /// Which files the directory has, perhaps from an earlier process.
    exists: [bool; 2],
    /// Those that this process has made, in the order of their names.
    files: Vec<F>,
    /// How far each of them may have frames, of any batch.
    used_bytes: [u64; 2],
    /// The first file has the idle mark, or is about to get it.
    is_idle: bool,
    /// The names are durable, and so is the end of the idle mark.
    is_ready: bool,
    /// The disk had no space for a file or its mark. Only a write tries again.
    lacks_room: bool,
    /// `None`: no file has anything of the present batch.
    end: Option<TailEnd>,
    /// The same for the batch in flight.
    flight_end: Option<TailEnd>,
    /// A batch has found no disk space. Recovery might take what that attempt has left for the whole
    /// batch, and would then ignore the frames.
    is_batch_refused: bool,
    frame: Vec<u8>,
}

#[derive(Clone, Copy)]
struct TailEnd {
    /// A place in [`FILES`].
    file: usize,
    offset: u64,
    crc: u32,
    /// The file has the records up to this length of the batch.
    batch_bytes: usize,
}

impl<F> Tail<F> {
    pub fn find<D: Disk>(disk: &D, names: &[String]) -> Result<Self, WalError> {
        let exists = FILES.map(|file| names.iter().any(|name| name == file));
        let front =
            if exists[0] { disk.read_at(FILES[0], 0, IDLE_MARK.len()) } else { Ok(Vec::new()) };
        let front = front.map_err(|e| WalError::io("read", disk.path(FILES[0]), e))?;
        Ok(Tail {
            exists,
            files: Vec::new(),
            used_bytes: [0; 2],
            is_idle: front == IDLE_MARK,
            is_ready: false,
            lacks_room: false,
            end: None,
            flight_end: None,
            is_batch_refused: false,
            frame: Vec::new(),
        })
    }

    pub fn note_synced(&mut self) {
        assert!(self.flight_end.is_none(), "batches become durable in their order");
        self.end = None;
        self.is_batch_refused = false;
    }

    pub fn note_submitted(&mut self) {
        assert!(self.flight_end.is_none(), "one batch is in flight at a time");
        self.flight_end = self.end.take();
    }

    pub fn note_completed(&mut self) {
        self.flight_end = None;
        self.is_batch_refused = false;
    }

    /// Whether there are frames of the batch in flight, and of the next one.
    #[inline]
    pub fn batches(&self) -> [bool; 2] {
        [self.flight_end.is_some(), self.end.is_some()]
    }

    pub fn is_batch_refused(&self) -> bool {
        self.is_batch_refused
    }

    fn has_unsynced(&self) -> bool {
        self.end.is_some() || self.flight_end.is_some()
    }

    /// Returns the new end of the file.
    fn append<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        end: TailEnd,
        version: u8,
        payload: &[u8],
    ) -> Result<TailEnd, WalError> {
        assert!(self.is_ready && !self.is_idle, "a start would miss the loss of this frame");
        let frame = &mut self.frame;
        put_u32(frame, 0);
        put_u8(frame, version);
        put_blob(frame, payload);
        let crc = crc32c_append(end.crc, &frame[CRC_BYTES..]);
        frame[..CRC_BYTES].copy_from_slice(&crc.to_be_bytes());
        let written = disk.write_at(&mut self.files[end.file], end.offset, frame);
        let offset = end.offset + frame.len() as u64;
        self.used_bytes[end.file] = self.used_bytes[end.file].max(offset);
        frame.clear();
        frame.shrink_to(KEPT_FRAME_BYTES);
        written.map_err(|e| WalError::io("write", disk.path(FILES[end.file]), e))?;
        Ok(TailEnd { offset, crc, ..end })
    }
}

fn first_crc(sequence: u64, previous_crc: u32) -> u32 {
    crc32c_append(crc32c(&sequence.to_be_bytes()), &previous_crc.to_be_bytes())
}

/// The CRC, the version and the payload of the next frame, if it is whole.
fn read_frame<'a>(unread: &mut Reader<'a>, crc_before: u32) -> Option<(u32, u8, &'a [u8])> {
    let crc = unread.u32("CRC").ok()?;
    let rest = unread.rest();
    let (version, payload) = (unread.u8("version").ok()?, unread.blob("payload").ok()?);
    let covered = &rest[..rest.len() - unread.rest().len()];
    (version != 0 && crc32c_append(crc_before, covered) == crc).then_some((crc, version, payload))
}

impl<D: Disk> Wal<D> {
    /// Makes everything appended since the last sync outlast this process, but not a power cut. The
    /// first call makes the file, and ends what [`Wal::has_tail`] said of an earlier process.
    ///
    /// Returns false if the caller has to [`Wal::sync`] instead: the batch does more than to append
    /// entries, it needs a new segment, or the disk is full. So the tail always fits into the log,
    /// also at a start on a full disk.
    ///
    /// # Errors
    ///
    /// An error of the disk, except that it is full. It is final.
    pub fn write_tail(&mut self) -> Result<bool, WalError> {
        self.write_tail_beside_sync(false)
    }

    /// Like [`Wal::write_tail`]. If it `may_overlap`, it uses both files, and so goes on during a sync
    /// and across segments.
    pub fn write_tail_beside_sync(&mut self, may_overlap: bool) -> Result<bool, WalError> {
        self.check_running()?;
        let (batch, log) = (&self.batch, &self.standing);
        let only_appends = !batch.has_base
            && !batch.replaces_own_entries
            && (batch.first_index == 0 || batch.first_index == log.last.index + 1)
            && self.shape.hard_state() == log.hard_state;
        if !only_appends || self.tail.is_batch_refused || self.damaged.is_some() {
            return Ok(false);
        }
        if self.tail.end.map_or(BATCH_HEADER_BYTES, |end| end.batch_bytes) == batch.bytes.len() {
            return Ok(true);
        }
        // A start needs all of the batch in flight to go on behind it.
        let follows_tail = self.flight.as_ref().is_none_or(|flight| {
            may_overlap
                && self.tail.flight_end.is_some_and(|it| it.batch_bytes as u64 == flight.bytes)
        });
        if !follows_tail || !self.has_room_for_tail(may_overlap) {
            return Ok(false);
        }
        match self.write_frame(1 + usize::from(may_overlap)) {
            Ok(is_written) => Ok(is_written),
            Err(NoSegment::Full(_)) => Ok(false),
            Err(NoSegment::Failed(error)) => self.or_stop(Err(error)),
        }
    }

    /// Whether a start on a full disk could move both batches into the log.
    fn has_room_for_tail(&self, may_use_reserve: bool) -> bool {
        let bytes = self.batch.bytes.len() as u64;
        let both = bytes + self.flight.as_ref().map_or(0, |flight| flight.bytes);
        (self.active.has_room_for(bytes) && !self.is_beginning_segment())
            || (may_use_reserve && self.reserve.is_some_and(|it| both <= segment::room(it)))
    }

    /// Whether the directory has a tail that is not idle. Directly after a start, this means that a
    /// power cut may have lost unsynced entries.
    #[inline]
    pub fn has_tail(&self) -> bool {
        self.has_tail_files() && !self.tail.is_idle
    }

    #[inline]
    pub fn has_tail_files(&self) -> bool {
        self.tail.exists != [false; 2]
    }

    /// Makes the files ahead of the first write, if the disk has space. They begin idle, so this ends
    /// what [`Wal::has_tail`] said of an earlier process.
    #[inline]
    pub fn prepare_tail(&mut self, may_overlap: bool) -> Result<(), WalError> {
        let (present, wanted) = (self.tail.files.len(), 1 + usize::from(may_overlap));
        if present >= wanted || self.tail.lacks_room {
            return Ok(());
        }
        if let Err(NoSegment::Failed(error)) = self.create_tail(wanted) {
            return self.or_stop(Err(error));
        }
        if present == 0 { self.mark_tail_idle() } else { Ok(()) }
    }

    /// Tells the next start that nothing is lost, and keeps the files. A power cut in the next moment
    /// may undo that. [`Wal::write_tail`] then returns false until a sync has ended the mark.
    ///
    /// # Errors
    ///
    /// An error of the disk, except that it is full. It is final.
    ///
    /// # Panics
    ///
    /// If the tail has entries that are not synced.
    #[inline]
    pub fn mark_tail_idle(&mut self) -> Result<(), WalError> {
        if !self.has_tail() {
            Ok(())
        } else if self.tail.files.is_empty() {
            self.remove_tail_soon()
        } else {
            self.write_idle_mark(true)
        }
    }

    /// Writes the mark or the zeros that end it, and begins their sync.
    #[cold]
    fn write_idle_mark(&mut self, is_idle: bool) -> Result<(), WalError> {
        self.check_running()?;
        assert!(!self.tail.has_unsynced(), "the mark would overwrite unsynced entries");
        self.tail.is_idle = is_idle;
        self.tail.is_ready = false;
        let bytes = if is_idle { IDLE_MARK } else { &[0; IDLE_MARK.len()] };
        let file = &mut self.tail.files[0];
        let recorded = self.disk.record(DiskQueue::Tail, |disk| {
            disk.write_at(file, 0, bytes).and_then(|()| disk.sync_data(file))
        });
        self.or_stop(recorded.map_err(|e| WalError::io("write", self.disk.path(FILES[0]), e)))?;
        self.poll_tail().map(|_| ())
    }

    /// Writes zeros over the frames of earlier batches, whose values may be deleted by now. No sync may
    /// be in flight.
    #[cold]
    pub fn clear_old_frames(&mut self) -> Result<(), WalError> {
        self.check_running()?;
        assert!(self.tail.flight_end.is_none(), "the frames of a flight have to stay");
        for (at, name) in FILES.into_iter().enumerate().take(self.tail.files.len()) {
            let present = self.tail.end.filter(|end| end.file == at).map_or(0, |end| end.offset);
            // The place of the idle mark has only headers.
            let old = present.max(IDLE_MARK.len() as u64)..self.tail.used_bytes[at];
            match active::clear(&mut self.disk, &mut self.tail.files[at], name, old) {
                Ok(()) => self.tail.used_bytes[at] = present,
                Err(error) if error.is_full() => {}
                Err(error) => return self.or_stop(Err(error)),
            }
        }
        Ok(())
    }

    /// Returns whether the last [`Wal::write_idle_mark`] is durable. Call this in every turn.
    #[inline]
    pub fn poll_tail(&mut self) -> Result<bool, WalError> {
        match self.disk.poll(DiskQueue::Tail).map_err(|error| error.of(self.disk.path(FILES[0]))) {
            // A missing file says the same as the mark, and needs no space.
            Err(error) if error.is_full() => {
                self.cancel_queue(DiskQueue::Tail, FILES[0])?;
                self.remove_tail_soon()?;
                self.tail.lacks_room = true;
                Ok(false)
            }
            polled => self.or_stop(polled),
        }
    }

    /// Tells the next start that nothing is lost. Durable when this returns.
    ///
    /// # Errors
    ///
    /// If the disk is full, the next start may still find the tail. Any other error is final.
    ///
    /// # Panics
    ///
    /// If the tail has entries that are not synced.
    pub fn remove_tail(&mut self) -> Result<(), WalError> {
        if !self.unlink_tail()? {
            return Ok(());
        }
        match self.disk.finish_discarding() {
            Err(error) if error.is_full() => Err(error),
            removed => self.or_stop(removed),
        }
    }

    /// Like [`Wal::remove_tail`], but a power cut in the next moment may bring the files back.
    pub fn remove_tail_soon(&mut self) -> Result<(), WalError> {
        if self.unlink_tail()? { self.sync_dir_soon() } else { Ok(()) }
    }

    /// Returns whether there was a file.
    fn unlink_tail(&mut self) -> Result<bool, WalError> {
        self.check_running()?;
        assert!(!self.tail.has_unsynced(), "the tail has the only copy of unsynced entries");
        let existed = std::mem::take(&mut self.tail.exists);
        self.tail.files.clear();
        self.tail.used_bytes = [0; 2];
        self.tail.is_idle = false;
        self.tail.lacks_room = false;
        for (name, _) in FILES.iter().zip(existed).rev().filter(|(_, exists)| *exists) {
            self.remove_if_there(name)?;
        }
        Ok(existed != [false; 2])
    }

    /// Returns false until so many `files` have durable names, and no idle mark.
    fn write_frame(&mut self, files: usize) -> Result<bool, NoSegment> {
        if self.tail.files.len() < files {
            self.create_tail(files)?;
        }
        if self.tail.is_idle {
            self.write_idle_mark(false).map_err(NoSegment::Failed)?;
        }
        if !self.tail.is_ready {
            self.tail.is_ready = self.poll_directory().map_err(NoSegment::Failed)?
                && self.poll_tail().map_err(NoSegment::Failed)?
                && self.tail.files.len() >= files;
        }
        if !self.tail.is_ready {
            return Ok(false);
        }
        let LogEnd { next_sequence, previous_crc, .. } = self.standing;
        let (tail, disk, batch) = (&mut self.tail, &mut self.disk, &self.batch.bytes);
        let end = match (tail.end, tail.flight_end) {
            (Some(end), _) => end,
            (None, before) => {
                if let Some(before) = before {
                    tail.append(disk, before, LAST_FRAME_VERSION, &previous_crc.to_be_bytes())?;
                }
                let file = before.map_or(0, |before| 1 - before.file);
                let crc = first_crc(next_sequence, previous_crc);
                TailEnd { file, offset: 0, crc, batch_bytes: BATCH_HEADER_BYTES }
            }
        };
        let end = tail.append(disk, end, ENTRIES_VERSION, &batch[end.batch_bytes..])?;
        tail.end = Some(TailEnd { batch_bytes: batch.len(), ..end });
        Ok(true)
    }

    /// A file that begins empty is written through the page cache.
    #[cold]
    fn create_tail(&mut self, files: usize) -> Result<(), NoSegment> {
        if self.tail.files.is_empty() {
            self.remove_tail_soon().map_err(NoSegment::Failed)?;
        }
        self.tail.lacks_room = true;
        for (at, name) in FILES.iter().enumerate().take(files).skip(self.tail.files.len()) {
            let file = active::or_remove(&mut self.disk, name, |disk| {
                disk.create(name, 0).map_err(|e| WalError::io("create", disk.path(name), e))
            })?;
            self.tail.files.push(file);
            self.tail.exists[at] = true;
            self.tail.is_ready = false;
            self.sync_dir_soon().map_err(NoSegment::Failed)?;
        }
        self.tail.lacks_room = false;
        Ok(())
    }

    /// A batch has found no disk space, and may wait for long. So the frames are synced in its place, if
    /// the disk allows that.
    #[cold]
    pub(super) fn sync_tail_instead(&mut self) -> Result<(), WalError> {
        if std::mem::replace(&mut self.tail.is_batch_refused, true) {
            return Ok(());
        }
        for TailEnd { file, .. } in [self.tail.flight_end, self.tail.end].into_iter().flatten() {
            let synced = self.disk.sync_data(&mut self.tail.files[file]);
            match synced.map_err(|e| WalError::io("sync", self.disk.path(FILES[file]), e)) {
                Err(error) if error.is_full() => {}
                synced => self.or_stop(synced)?,
            }
        }
        Ok(())
    }

    /// The entries that an earlier process has left unsynced after the end of the log.
    #[cold]
    pub(super) fn read_tail(&self) -> Result<Vec<Entry>, WalError> {
        if self.has_tail() { read_unsynced(&self.disk, &self.standing) } else { Ok(Vec::new()) }
    }
}

/// What a file has of one batch.
#[derive(Default)]
struct Frames {
    records: Vec<u8>,
    /// The header CRC of the batch, if it is whole and another one follows.
    batch_crc: Option<u32>,
}

fn read_frames<D: Disk>(disk: &D, name: &str, mut crc_before: u32) -> Result<Frames, WalError> {
    let bytes = match disk.read(name) {
        Err(e) if e.kind() == ErrorKind::NotFound => Vec::new(),
        read => read.map_err(|e| WalError::io("read", disk.path(name), e))?,
    };
    let (mut unread, mut frames) = (Reader::new(&bytes), Frames::default());
    while let Some((crc, version, payload)) = read_frame(&mut unread, crc_before) {
        match (version, payload.try_into()) {
            (ENTRIES_VERSION, _) => frames.records.extend_from_slice(payload),
            (LAST_FRAME_VERSION, Ok(crc)) => frames.batch_crc = Some(u32::from_be_bytes(crc)),
            _ => {
                let (file, version) = (disk.path(name), version.into());
                return Err(WalError::UnknownVersion { file, version });
            }
        }
        crc_before = crc;
    }
    Ok(frames)
}

/// The entries of the tail that continue this log.
#[cold]
pub(super) fn read_unsynced<D: Disk>(disk: &D, log: &LogEnd) -> Result<Vec<Entry>, WalError> {
    let crc = first_crc(log.next_sequence, log.previous_crc);
    let mut file = 0;
    let mut frames = read_frames(disk, FILES[file], crc)?;
    if frames.records.is_empty() {
        file = 1;
        frames = read_frames(disk, FILES[file], crc)?;
    }
    if let Some(batch_crc) = frames.batch_crc {
        let crc = first_crc(log.next_sequence + 1, batch_crc);
        frames.records.extend(read_frames(disk, FILES[1 - file], crc)?.records);
    }
    let mut last = log.last;
    let check = |record| match record {
        Ok(Record::Entry(entry)) if entry.index == last.index + 1 && entry.term >= last.term => {
            last.index = entry.index;
            last.term = entry.term;
            Ok(entry)
        }
        _ => {
            Err(WalError::corrupt(disk.path(FILES[file]), 0, "its entries do not continue the log"))
        }
    };
    BatchRecords::new(&frames.records).map(check).collect()
}
