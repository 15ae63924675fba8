//! The write-ahead log: everything that a node has promised, oldest first. One call of [`Wal::sync`]
//! makes everything appended since the last one durable, with one write and one fdatasync. The snapshots
//! that let the log drop its oldest part are kept here too. A server does not wait for these calls:
//! `flight.rs` and `jobs.rs` make the same ones in the background, and as one durable write where the
//! disk can.
//!
//! # The idea
//!
//! The unit is the *batch*. Everything of one `sync` is one frame under one checksum, so it is there as
//! a whole or not at all. A batch is written only after the sync of the one before it is complete. So a
//! crash finds at most one unsynced batch, in whatever order its sectors reached the disk. It is the
//! last one in the log, and nobody has acknowledged it.
//!
//! A disk writes each sector of 512 bytes as a whole or not at all, and leaves its neighbours alone
//! (SQLite calls that a powersafe overwrite). So after a crash a sector is empty or agrees with its
//! checksum. If a disk breaks this rule, recovery notices the damage. Recovery rests on both facts:
//!
//! - A *torn tail* is an incomplete batch in sound sectors, with no later batch behind it. Recovery cuts
//!   it off.
//! - Everything else that is wrong is *damage*. A batch with a later one behind it was synced once. A
//!   sector that is neither empty nor agrees with its checksum was written once. So recovery never takes
//!   a flipped bit for a crash, not even in the last batch.
//!
//! A batch that finds no room on the disk waits, and grows. The next attempt overwrites what the last
//! one left. If the batch now needs another file, it removes that first.
//!
//! There is no record for a truncation: an entry whose index is not above an earlier one's replaces that
//! entry and everything after it.
//!
//! # Damage
//!
//! A node that forgets what it acknowledged must not vote, and a node that forgets its vote must not
//! even follow. So the log keeps the hard state in several places: in every batch, in the header of
//! every segment, and in a sector of its own in each segment. That sector is written and synced together
//! with each batch that changes the hard state. When a part of the log is lost, recovery takes these
//! steps:
//!
//! 1. A newer hard state than the one it found may be lost too. Then it refuses to start, and changes
//!    nothing.
//! 2. Otherwise it writes the file `damaged`, which says what was lost, and keeps the hard state.
//! 3. Then it cuts the log at the hole, and goes on with the part before it.
//!
//! [`Recovered::damaged`] reports the loss at every start. The log's owner fetches the lost part from
//! its peers, and then calls [`Wal::mark_whole`]. If a snapshot covers the hole, nothing is lost, and
//! nothing is reported.
//!
//! # Format
//!
//! All integers are big-endian; CRC is CRC32C. The log is a series of files `wal-<number>.log`. The
//! number has 16 lower-case hexadecimal digits, and counts up from 1 without gaps. Compaction removes
//! the first files.
//!
//! A file is allocated in full when it is made, so it neither grows nor shrinks. A batch that does not
//! fit goes into the next file, which is made as large as that batch needs. A file consists of sectors
//! of 512 bytes, and unused ones are zero:
//!
//! ```text
//! segment header (the first sector, never changed)
//!     0   8  magic "RAFTKVWL"
//!     8   4  format version, 2
//!    12   4  salt: where the CRCs of this segment's sectors and batches begin, instead of at 0
//!    16   8  segment number, as in the file's name
//!    24   8  bytes allocated for this file, a multiple of 512
//!    32   8  sequence number of the first batch here
//!    40   4  header CRC of the batch before it (0: none)
//!    44   8  index of the entry before it, or of where the log begins  \
//!    52   8  term of that entry                                         | the state at the
//!    60   8  term                                                       | start of this segment
//!    68   1  voted for somebody? 0 or 1                                 |
//!    69   8  the number of that node, or 0                             /
//!    77   1  was this file a segment before? 0 or 1
//!    78   4  the salt that it had then, or 0
//!    82 426  zero
//!   508   4  CRC of bytes 0..508
//! copy of the hard state (the second sector; written again at each change)
//!     0   8  magic "RAFTKVHS"
//!     8   8  segment number
//!    16   8  term
//!    24   1  voted for somebody? 0 or 1
//!    25   8  the number of that node, or 0
//!    33 475  zero
//!   508   4  CRC of bytes 0..508
//! sector of batches, all others
//!     0 508  a part of the stream of batches, which goes on in the next sector
//!   508   4  CRC, salted, of the sector's number (8 bytes, counted from 0 at the start of the file)
//!            and bytes 0..508; 1 if it would be 0, so that only an unused sector is all zero
//! batch, any number of times, in the stream
//!     0   4  magic "btch"
//!     4   4  payload length in bytes
//!     8   8  sequence number, counted from 1 over all segments
//!    16   4  header CRC of the batch before it (0: none), which chains the batches
//!    20   8  term
//!    28   1  voted for somebody? 0 or 1
//!    29   8  the number of that node, or 0
//!    37   4  CRC of the payload, salted
//!    41   4  CRC of bytes 0..41, salted
//!    45   .  payload: records
//! record
//!     0   1  type: 1 entry, 2 base, 3 next entry
//!     1   4  body length in bytes
//!     5   .  body
//! entry body: term 8, index 8, kind 1 (0 no-op, 1 command, 2 members), then what it carries
//! base body:  index 8, term 8: the log before is void, the next entry follows this one
//! next entry body: kind and the rest as above. It has the term, and the index plus 1, of the entry that
//!             the record before it in the same batch is
//! ```
//!
//! The salt differs between segments and between nodes. So neither bytes of another segment nor a
//! client's value that looks like a batch can pass for one. Every future version keeps the magic and the
//! version at the start, and the CRC at the end, of a 512-byte segment header.
//!
//! A new segment is made as `segment.tmp`, synced, renamed, and its folder synced, before its first
//! batch is written. So the name of a segment alone proves that everything before it was synced; its
//! header says up to which batch.
//!
//! Snapshots are in files of their own, `snapshot-<index>-<term>` (16 hexadecimal digits each); their
//! format is described in `snapshots/file.rs`, that of `damaged` in `marker.rs`. Files `undo-*` are
//! former segments and snapshots (`undo.rs`). `wal-tail` has entries that wait for their sync
//! (`tail.rs`).

mod active;
mod batch;
mod committed_users;
mod damage;
mod direct;
mod discarded;
mod disk;
mod entries;
mod error;
mod flight;
#[cfg(test)]
mod flight_tests;
mod identity;
mod jobs;
mod marker;
mod newest;
mod node_disk;
mod read_ahead;
mod reading;
mod record;
mod recovery;
mod replay;
mod room;
mod sector;
mod segment;
mod shape;
mod snapshots;
mod tail;
mod undo;

pub use committed_users::FILE as COMMITTED_USERS_FILE;
pub use disk::{Disk, DiskRequest, FileDisk, InFlight};
pub use error::WalError;
pub use error::is_full;
pub use identity::{
    DECLARED_USERS_FILE, NO_EARLIER_PASSWORDS, PASSWORDS_FILE, TRIED_PASSWORD_FILE,
};
pub use identity::{Identity, LEAVE_FILE};
pub use marker::LOG_BEGINS_ANEW;
pub use node_disk::NodeDisk;
pub use raftkv_host::aligned::Aligned;
pub use reading::{Salvage, StoredHistory, StoredSnapshot};
pub use room::SPARES_MAX;
pub use segment::VERSION as LOG_VERSION;
pub use segment::holds_log;
pub use snapshots::holds_snapshot;
pub use snapshots::{
    BLOCK_BYTES, SET_ASIDE, SNAPSHOT_SYNC_BYTES, SNAPSHOT_VERSION, SNAPSHOTS_KEPT, SnapshotFile,
    SnapshotKind,
};
pub use tail::IDLE_MARK as IDLE_TAIL_MARK;
pub use undo::UndoLimits;

use active::{Active, NoSegment, Reserve, Spare};
use batch::Batch;
use entries::Places;
use flight::Flight;
use jobs::{DiskQueue, Jobs, SharedFile};
use raftkv_raft::{Entry, Evicted, HardState, Index, Position, Term};
use record::{BATCH_HEADER_BYTES, BatchHeader};
use room::Preparing;
use segment::LogEnd;
use shape::LogShape;
use snapshots::Snapshots;
use std::collections::VecDeque;

/// The most bytes of records in one batch. [`Wal::sync`] refuses a larger one, and that error is final.
/// One turn of the loop accepts far less than this.
pub const MAX_BATCH_BYTES: usize = 1 << 30;

/// The most bytes in a segment. A larger [`WalConfig::segment_bytes`] counts as this.
pub const MAX_SEGMENT_BYTES: u64 = 2 << 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WalConfig {
    /// Bytes allocated for each new segment; existing ones keep their size. Rounded up to whole sectors,
    /// and to what the segment's first batch needs. The reserve has the same size.
    pub segment_bytes: u64,
    /// Differs between nodes and between a node's incarnations; the salts of new segments come from it.
    pub salt_seed: u64,
}

impl Default for WalConfig {
    /// Segments of 16 MiB.
    fn default() -> Self {
        WalConfig { segment_bytes: 16 << 20, salt_seed: 0 }
    }
}

/// What a start found. All of it is on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    pub hard_state: HardState,
    /// The newest whole snapshot. Every byte of it was read and checked.
    pub snapshot: Option<SnapshotFile>,
    /// The position before the log: the snapshot's, or without one 0/0.
    pub base: Position,
    /// The older part of the log, which stays only on disk. Empty if there is no limit on what memory
    /// keeps.
    pub evicted: Evicted,
    /// Contiguous, from `base.index + 1` or from the end of `evicted` on.
    pub entries: Vec<Entry>,
    /// Bytes of a last batch that was never acknowledged, and that recovery has cut off; 0 if there was
    /// none.
    pub torn_bytes: u64,
    /// A message that says what was lost and where, if the node may have acknowledged it. Until the node
    /// has got it back, it may neither vote nor rely on its log; see [`Wal::mark_whole`].
    pub damaged: Option<String>,
    /// The newest term in which the node may have acknowledged something that is lost; 0 if nothing is
    /// lost.
    pub lost_in_term: Term,
    /// Messages about damage that cost nothing, and what became of it.
    pub notes: Vec<String>,
}

/// A segment that receives no more batches.
#[derive(Debug, Clone, Copy)]
struct ClosedSegment {
    number: u64,
    bytes: u64,
    /// The highest index of an entry in it that may still count; 0 if there is none.
    last_index: Index,
    /// The salt of all its sectors in use. `None` if its file cannot become another segment.
    salt: Option<u32>,
}

/// The write-ahead log of one node, and its snapshots. The comment at the top of this module says what
/// it promises.
pub struct Wal<D: Disk> {
    disk: Jobs<D>,
    config: WalConfig,
    active: Active<SharedFile<D>>,
    /// The segments before, oldest first.
    closed: VecDeque<ClosedSegment>,
    /// Where the log stands on disk, once the batch in flight is there.
    standing: LogEnd,
    flight: Option<Flight>,
    /// The state of the log once the batch is on disk.
    shape: LogShape,
    batch: Batch,
    tail: tail::Tail<SharedFile<D>>,
    /// The batch as sectors, while it is being written.
    image: Aligned,
    snapshots: Snapshots<SharedFile<D>>,
    /// Where synced entries are.
    places: Places,
    /// Files of removed segments, for new ones.
    spares: VecDeque<Spare>,
    preparing: Option<Preparing<SharedFile<D>>>,
    undo: undo::UndoFiles,
    reserve: Reserve,
    /// The text of the marker, if there is one.
    damaged: Option<String>,
    skipped_entries: u64,
    /// The error that ended the log. It accepts nothing any more.
    failed: Option<String>,
}

impl<D: Disk> Wal<D> {
    /// Reads the log and the newest snapshot. Cuts off a torn tail, and marks and cuts off damage. An
    /// empty folder becomes an empty log.
    ///
    /// # Errors
    ///
    /// A folder that holds something else, another format version, a lost hard state, or an error
    /// of the disk. Unless it is an error of the disk, the folder is left as it was found. After an
    /// error of the disk, opening again is safe.
    pub fn open(disk: D, config: WalConfig) -> Result<(Wal<D>, Recovered), WalError> {
        recovery::open(disk, config, usize::MAX)
    }

    /// The same, but memory keeps only the newest `bytes_max` of the log. It always keeps the newest
    /// entry.
    ///
    /// # Errors
    ///
    /// As [`Wal::open`].
    pub fn open_within(
        disk: D,
        config: WalConfig,
        bytes_max: usize,
    ) -> Result<(Wal<D>, Recovered), WalError> {
        recovery::open(disk, config, bytes_max)
    }

    /// Puts entries into the next batch; nothing is written yet. The entries must be contiguous. The
    /// first may follow the newest entry. It may also replace an earlier one, together with everything
    /// after that.
    ///
    /// # Panics
    ///
    /// If the entries leave a gap, or an entry's term is below that of the entry before it.
    pub fn append_entries(&mut self, entries: &[Entry]) {
        if self.failed.is_some() {
            return;
        }
        for entry in entries {
            if let Err(broken) = self.shape.put_entry(entry.index, entry.term) {
                panic!("appended to the write-ahead log: {broken}");
            }
            self.batch.put_entry(entry);
        }
    }

    /// Makes a hard state part of the next batch; nothing is written yet.
    ///
    /// # Panics
    ///
    /// If the term goes backwards, or a vote is changed or taken back within its term.
    pub fn append_hard_state(&mut self, hard_state: HardState) {
        if self.failed.is_some() {
            return;
        }
        if let Err(broken) = self.shape.put_hard_state(hard_state) {
            panic!("appended to the write-ahead log: {broken}");
        }
    }

    /// Makes the log void from the next batch on; nothing is written yet. The next entry's index is
    /// `base.index + 1`, and nothing up to `base` can be replaced any more. A snapshot of `base`
    /// must have been finished before, unless it is 0/0.
    pub fn reset(&mut self, base: Position) {
        if self.failed.is_some() {
            return;
        }
        self.shape.reset(base);
        self.batch.put_base(base);
    }

    fn check_running(&self) -> Result<(), WalError> {
        match &self.failed {
            Some(first) => Err(WalError::Stopped { first: first.clone() }),
            None => Ok(()),
        }
    }

    /// Every error ends the log: it accepts nothing any more.
    fn or_stop<T>(&mut self, result: Result<T, WalError>) -> Result<T, WalError> {
        if let Err(error) = &result {
            self.stop(error);
        }
        result
    }

    #[cold]
    fn stop(&mut self, error: &WalError) {
        self.failed = Some(error.to_string());
    }

    /// Starts a segment if the batch needs one.
    fn make_room(&mut self) -> Result<(), NoSegment> {
        let payload_bytes = self.batch.bytes.len() - BATCH_HEADER_BYTES;
        if payload_bytes > MAX_BATCH_BYTES {
            let (bytes, limit) = (payload_bytes, MAX_BATCH_BYTES);
            return Err(NoSegment::Failed(WalError::BatchTooLarge { bytes, limit }));
        }
        let frame_bytes = self.batch.bytes.len() as u64;
        if self.active.has_room_for(frame_bytes) {
            return Ok(());
        }
        self.begin_segment()
    }

    /// Closes the active segment, and starts one that has room for the batch.
    fn begin_segment(&mut self) -> Result<(), NoSegment> {
        let (frame_bytes, was_low) = (self.batch.bytes.len() as u64, self.is_low());
        self.active.close(&mut self.disk)?;
        // A crash must not bring back the former name of a spare that is overwritten.
        if self.disk.is_busy(DiskQueue::Directory) {
            self.disk.sync_dir().map_err(|e| WalError::io("sync", self.disk.path(""), e))?;
        }
        let new = active::create_segment(
            &mut self.disk,
            &self.config,
            self.active.header.number + 1,
            self.standing,
            frame_bytes,
            (&mut self.spares, &mut self.reserve),
        )?;
        let before = std::mem::replace(&mut self.active, new);
        let has_usual_size = before.header.capacity == self.segment_bytes();
        self.closed.push_back(ClosedSegment {
            number: before.header.number,
            bytes: before.header.capacity,
            last_index: before.last_index,
            salt: has_usual_size.then_some(before.header.salt),
        });
        if was_low {
            active::fill_reserve(&mut self.disk, &self.config, &mut self.reserve)
                .map_err(NoSegment::Failed)?;
        }
        Ok(())
    }

    fn write_batch(&mut self) -> Result<(), WalError> {
        assert!(
            self.flight.is_none(),
            "a batch is written only after the sync of the one before it"
        );
        let LogEnd { next_sequence: sequence, previous_crc, .. } = self.standing;
        let hard_state = self.shape.hard_state();
        let salt = self.active.header.salt;
        let batch = &mut self.batch.bytes;
        let crc = BatchHeader::seal(batch, sequence, previous_crc, hard_state, salt);
        if hard_state != self.standing.hard_state {
            self.active.write_copy(&mut self.disk, hard_state)?;
        }
        self.active.write_batch(&mut self.disk, batch, hard_state, &mut self.image)?;
        self.active.sync(&mut self.disk)?;
        self.active.advance(batch);
        self.standing = LogEnd {
            next_sequence: sequence + 1,
            previous_crc: crc,
            last: self.shape.last(),
            hard_state,
        };
        Ok(())
    }
}
