//! The file `wal-tail` has a copy of the batch that waits for its sync, so that a killed process loses
//! none of it. The copy goes through the page cache, and a power cut may lose any part of it.
//!
//! Each call of [`Wal::write_tail`] appends one frame with the batch's new records. After a sync, the
//! file is written from its start again. A start moves the valid frames at the front into the log.
//!
//! ```text
//! frame, any number of times
//!     0   4  CRC of the rest, which begins at the CRC of the frame before it instead of at 0
//!     4   1  format version, 1
//!     5   4  payload length in bytes
//!     9   .  payload: entries, as records of the batch. A next entry may follow one of an earlier frame
//! ```
//!
//! The first frame's CRC begins at the CRC of the batch's sequence number (8 bytes) and of the header
//! CRC of the batch before it (4 bytes). So the frames of an earlier batch never pass. The salt of the
//! segment would not do, because a new segment may appear before the batch does.
//!
//! The name is durable before the first frame counts. So a start that finds no such file knows that
//! nothing is lost. One that finds it cannot tell, however intact the file looks. Releases before 0.7.0
//! take the name for a segment's, and refuse the directory before they change it.

use super::active::{self, NoSegment};
use super::record::{BATCH_HEADER_BYTES, BatchRecords, Record};
use super::segment::LogEnd;
use super::{Disk, Wal, WalError};
use crate::raft::Entry;
use crate::util::codec::{Reader, put_blob, put_u8, put_u32};
use crc32c::{crc32c, crc32c_append};

pub(super) const FILE: &str = "wal-tail";
const VERSION: u8 = 1;
const CRC_BYTES: usize = 4;
/// Bytes of frame buffer kept between frames.
const KEPT_FRAME_BYTES: usize = 64 << 10;

pub struct Tail<F> {
    /// The directory has the file, perhaps from an earlier process.
    exists: bool,
    /// `None` until this process has made the file.
    file: Option<F>,
    /// `None`: the file has nothing of the present batch.
    end: Option<TailEnd>,
    /// The present batch has found no disk space. Recovery might take what that attempt has left for the
    /// whole batch, and would then ignore the frames.
    is_batch_refused: bool,
    frame: Vec<u8>,
}

#[derive(Clone, Copy)]
struct TailEnd {
    offset: u64,
    crc: u32,
    /// The file has the records up to this length of the batch.
    batch_bytes: usize,
}

impl<F> Tail<F> {
    pub fn among(names: &[String]) -> Self {
        let exists = names.iter().any(|name| name == FILE);
        Tail { exists, file: None, end: None, is_batch_refused: false, frame: Vec::new() }
    }

    pub fn note_synced(&mut self) {
        self.end = None;
        self.is_batch_refused = false;
    }
}

fn first_crc(log: &LogEnd) -> u32 {
    crc32c_append(crc32c(&log.next_sequence.to_be_bytes()), &log.previous_crc.to_be_bytes())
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
        self.check_running()?;
        let (batch, log) = (&self.batch, &self.standing);
        let only_appends = !batch.has_base
            && !batch.replaces_own_entries
            && (batch.first_index == 0 || batch.first_index == log.last.index + 1)
            && self.shape.hard_state() == log.hard_state;
        let fits = !batch.has_records() || self.active.has_room_for(batch.bytes.len() as u64);
        if !only_appends || !fits || self.tail.is_batch_refused || self.damaged.is_some() {
            return Ok(false);
        }
        match self.write_frame() {
            Ok(()) => Ok(true),
            Err(NoSegment::Full(_)) => Ok(false),
            Err(NoSegment::Failed(error)) => self.or_stop(Err(error)),
        }
    }

    /// The name of [`Wal::write_tail`] in release 0.7.0.
    ///
    /// # Errors
    ///
    /// See there.
    pub fn hold(&mut self) -> Result<bool, WalError> {
        self.write_tail()
    }

    /// Whether the directory has the file. Directly after a start, this means that a power cut may have
    /// lost unsynced entries.
    pub fn has_tail(&self) -> bool {
        self.tail.exists
    }

    /// Tells the next start that nothing is lost. Durable when this returns.
    ///
    /// # Errors
    ///
    /// An error of the disk, which is final.
    ///
    /// # Panics
    ///
    /// If the tail has entries that are not synced.
    pub fn remove_tail(&mut self) -> Result<(), WalError> {
        self.check_running()?;
        assert!(self.tail.end.is_none(), "the tail has the only copy of unsynced entries");
        if !std::mem::take(&mut self.tail.exists) {
            return Ok(());
        }
        self.tail.file = None;
        let removed = self.disk.remove(FILE).and_then(|()| self.disk.sync_dir());
        self.or_stop(removed.map_err(|e| WalError::io("remove", self.disk.path(FILE), e)))
    }

    fn write_frame(&mut self) -> Result<(), NoSegment> {
        let batch_bytes = self.batch.bytes.len();
        let end = self.tail.end.unwrap_or_else(|| TailEnd {
            offset: 0,
            crc: first_crc(&self.standing),
            batch_bytes: BATCH_HEADER_BYTES,
        });
        if end.batch_bytes == batch_bytes {
            return Ok(());
        }
        if self.tail.file.is_none() {
            self.create_tail()?;
        }
        let Tail { file, frame, .. } = &mut self.tail;
        put_u32(frame, 0);
        put_u8(frame, VERSION);
        put_blob(frame, &self.batch.bytes[end.batch_bytes..]);
        let crc = crc32c_append(end.crc, &frame[CRC_BYTES..]);
        frame[..CRC_BYTES].copy_from_slice(&crc.to_be_bytes());
        let written = self.disk.write_at(file.as_mut().expect("it was made"), end.offset, frame);
        let offset = end.offset + frame.len() as u64;
        frame.clear();
        frame.shrink_to(KEPT_FRAME_BYTES);
        written.map_err(|e| WalError::io("write", self.disk.path(FILE), e))?;
        self.tail.end = Some(TailEnd { offset, crc, batch_bytes });
        Ok(())
    }

    /// A file that begins empty is written through the page cache.
    #[cold]
    fn create_tail(&mut self) -> Result<(), NoSegment> {
        self.remove_tail().map_err(NoSegment::Failed)?;
        let file = active::or_remove(&mut self.disk, FILE, |disk| {
            let file =
                disk.create(FILE, 0).map_err(|e| WalError::io("create", disk.path(FILE), e))?;
            disk.sync_dir().map_err(|e| WalError::io("sync", disk.path(""), e))?;
            Ok(file)
        })?;
        self.tail.file = Some(file);
        self.tail.exists = true;
        Ok(())
    }

    /// The batch has found no disk space, and may wait for long. So the frames are synced in its place,
    /// if the disk allows that.
    #[cold]
    pub(super) fn sync_tail_instead(&mut self) -> Result<(), WalError> {
        let is_first_refusal = !std::mem::replace(&mut self.tail.is_batch_refused, true);
        let is_needed = is_first_refusal && self.tail.end.is_some();
        let Some(file) = self.tail.file.as_mut().filter(|_| is_needed) else { return Ok(()) };
        match self.disk.sync_data(file).map_err(|e| WalError::io("sync", self.disk.path(FILE), e)) {
            Err(error) if error.is_full() => Ok(()),
            synced => self.or_stop(synced),
        }
    }

    /// The entries that an earlier process has left unsynced after the end of the log.
    #[cold]
    pub(super) fn read_tail(&self) -> Result<Vec<Entry>, WalError> {
        if !self.tail.exists {
            return Ok(Vec::new());
        }
        read_unsynced(&self.disk, &self.standing)
    }
}

/// The entries of the file that continue this log.
#[cold]
pub(super) fn read_unsynced<D: Disk>(disk: &D, log: &LogEnd) -> Result<Vec<Entry>, WalError> {
    let path = disk.path(FILE);
    let bytes = disk.read(FILE).map_err(|e| WalError::io("read", path.clone(), e))?;
    let (mut unread, mut crc_before) = (Reader::new(&bytes), first_crc(log));
    let mut records = Vec::new();
    while let Some((crc, version, payload)) = read_frame(&mut unread, crc_before) {
        if version != VERSION {
            return Err(WalError::UnknownVersion { file: path, version: version.into() });
        }
        records.extend_from_slice(payload);
        crc_before = crc;
    }
    let mut last = log.last;
    let check = |record| match record {
        Ok(Record::Entry(entry)) if entry.index == last.index + 1 && entry.term >= last.term => {
            last.index = entry.index;
            last.term = entry.term;
            Ok(entry)
        }
        _ => Err(WalError::corrupt(path.clone(), 0, "its entries do not continue the log")),
    };
    BatchRecords::new(&records).map(check).collect()
}
