//! The snapshots of a data folder: the newest two finished ones, and at most one of each kind that is
//! being written.
//!
//! There are two so that damage to the newer one costs nothing. The log is only cut off behind the older
//! one, so the older one and the log give the same state. A damaged snapshot is renamed to
//! `snapshot.corrupt`, for people to look at. It replaces the one before it there, so damage cannot fill
//! the disk.

pub(super) mod file;

pub use file::{
    BLOCK_BYTES, SYNC_BYTES as SNAPSHOT_SYNC_BYTES, SnapshotFile, VERSION as SNAPSHOT_VERSION,
};

use super::jobs::DiskQueue;
use super::{Disk, Wal, WalError};
use file::{SnapshotHeader, SnapshotProblem, SnapshotWriter};
use raftkv_raft::Position;
use raftkv_util::vec_map::VecMap;

/// Finished snapshots kept.
pub const SNAPSHOTS_KEPT: usize = 2;

/// The name of the last damaged snapshot.
pub const SET_ASIDE: &str = "snapshot.corrupt";

const OWN: &str = "snapshot-own.tmp";
const INCOMING: &str = "snapshot-incoming.tmp";

/// Where a snapshot comes from. One of each can be written at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotKind {
    /// From this node's own state machine.
    Own,
    /// From the leader.
    Incoming,
}

impl SnapshotKind {
    fn temporary_name(self) -> &'static str {
        match self {
            SnapshotKind::Own => OWN,
            SnapshotKind::Incoming => INCOMING,
        }
    }

    fn queue(self) -> DiskQueue {
        match self {
            SnapshotKind::Own => DiskQueue::OwnSnapshot,
            SnapshotKind::Incoming => DiskQueue::IncomingSnapshot,
        }
    }
}

/// Whether the folder with these files has a whole snapshot.
pub fn holds_snapshot(names: &[String]) -> bool {
    names.iter().any(|name| file::position_in(name).is_some())
}

/// Whether this is the name of an unfinished snapshot, which is useless after a restart.
pub fn is_temporary(name: &str) -> bool {
    name == OWN || name == INCOMING
}

pub struct Snapshots<F> {
    finished: Vec<SnapshotHeader>,
    /// Like `finished`, as the owner of the log sees them.
    files: Vec<SnapshotFile>,
    own: Option<SnapshotWriter<F>>,
    incoming: Option<SnapshotWriter<F>>,
}

impl<F> Snapshots<F> {
    pub fn new(finished: Vec<SnapshotHeader>) -> Self {
        let files = finished.iter().map(|header| header.file).collect();
        Snapshots { finished, files, own: None, incoming: None }
    }

    fn writer(&mut self, kind: SnapshotKind) -> &mut Option<SnapshotWriter<F>> {
        match kind {
            SnapshotKind::Own => &mut self.own,
            SnapshotKind::Incoming => &mut self.incoming,
        }
    }

    /// Inserts a snapshot in order of position. It replaces one of the same position.
    fn insert(&mut self, new: SnapshotHeader) {
        let key = |header: &SnapshotHeader| (header.file.position.index, header.file.position.term);
        self.finished.retain(|header| key(header) != key(&new));
        let at = self.finished.partition_point(|header| key(header) < key(&new));
        self.finished.insert(at, new);
        self.files = self.finished.iter().map(|header| header.file).collect();
    }

    fn take(&mut self, at: usize) -> SnapshotHeader {
        self.files.remove(at);
        self.finished.remove(at)
    }
}

/// The snapshots in the folder.
pub struct FoundSnapshots {
    /// Oldest first. The newest is whole; the older ones have a valid header.
    pub finished: Vec<SnapshotHeader>,
    /// Damaged ones, and what is wrong with them.
    pub damaged: Vec<(String, String)>,
}

/// Looks for the newest snapshot that is whole, reading it once from beginning to end. Changes nothing.
pub fn find<D: Disk>(disk: &D, names: &[String]) -> Result<FoundSnapshots, WalError> {
    let positions = names.iter().filter_map(|name| file::position_in(name));
    let positions: VecMap<Position, ()> = positions.map(|position| (position, ())).collect();
    let mut found = FoundSnapshots { finished: Vec::new(), damaged: Vec::new() };
    for (position, ()) in positions.into_iter().rev() {
        let checked = SnapshotHeader::read(disk, position).and_then(|header| {
            if found.finished.is_empty() {
                header.check(disk)?;
            }
            Ok(header)
        });
        match checked {
            Ok(header) => found.finished.insert(0, header),
            Err(SnapshotProblem::Error(error)) => return Err(error),
            Err(SnapshotProblem::Bad { offset, what }) => {
                let name = file::file_name(position);
                let path = disk.path(&name);
                let what = format!("{} is damaged at byte {offset}: {what}", path.display());
                found.damaged.push((name, what));
            }
        }
    }
    Ok(found)
}

impl<D: Disk> Wal<D> {
    /// Starts to write a snapshot of everything up to `position`. Gives up an unfinished one of the same
    /// kind.
    ///
    /// # Errors
    ///
    /// If the disk is full ([`WalError::is_full`]), this snapshot is given up and removed, and the log
    /// goes on. That holds for all functions that write snapshots. Every other error of the disk is
    /// final.
    pub fn begin_snapshot(
        &mut self,
        kind: SnapshotKind,
        position: Position,
    ) -> Result<(), WalError> {
        self.abandon_snapshot(kind)?;
        // The salts only have to differ. The two kinds may have the same position.
        let seed = self.config.salt_seed ^ position.index.rotate_left(20) ^ position.term;
        let salt = fastrand::Rng::with_seed(seed.wrapping_add(kind as u64)).u32(..);
        let (name, queue) = (kind.temporary_name(), kind.queue());
        let created = SnapshotWriter::create(&mut self.disk, name, queue, position, salt);
        let writer = self.or_give_up(kind, created)?;
        *self.snapshots.writer(kind) = Some(writer);
        Ok(())
    }

    /// Adds to the payload. Full blocks are written before this returns, and a sync begins after every
    /// [`SNAPSHOT_SYNC_BYTES`]. The snapshot becomes durable only when it is finished. Before that, a
    /// restart discards it.
    ///
    /// # Errors
    ///
    /// [`WalError::NoSnapshot`] if none of this kind was begun; else as [`Wal::begin_snapshot`].
    pub fn append_snapshot(&mut self, kind: SnapshotKind, bytes: &[u8]) -> Result<(), WalError> {
        self.check_running()?;
        let Some(writer) = self.snapshots.writer(kind) else { return Err(self.none_begun()) };
        let appended = writer.append(&mut self.disk, bytes);
        self.or_give_up(kind, appended)
    }

    /// Makes the snapshot durable under its name, then removes all but the newest two.
    ///
    /// # Errors
    ///
    /// As [`Wal::append_snapshot`].
    pub fn finish_snapshot(&mut self, kind: SnapshotKind) -> Result<SnapshotFile, WalError> {
        self.seal_snapshot(kind)?;
        Ok(self.poll_snapshot(kind, true)?.expect("it has waited for the sealed snapshot"))
    }

    /// The first half of [`Wal::finish_snapshot`]. [`Wal::poll_snapshot`] is the second.
    pub fn seal_snapshot(&mut self, kind: SnapshotKind) -> Result<(), WalError> {
        self.check_running()?;
        let Some(writer) = self.snapshots.writer(kind) else { return Err(self.none_begun()) };
        let sealed = writer.seal(&mut self.disk);
        self.or_give_up(kind, sealed)
    }

    /// Goes on with the syncs of a snapshot. Returns its file, once it is sealed and durable.
    pub fn poll_snapshot(
        &mut self,
        kind: SnapshotKind,
        waits: bool,
    ) -> Result<Option<SnapshotFile>, WalError> {
        let Some(writer) = self.snapshots.writer(kind) else { return Ok(None) };
        let (is_idle, sealed) = (writer.poll(&mut self.disk, waits), writer.sealed);
        let is_idle = self.or_give_up(kind, is_idle)?;
        let Some(header) = sealed.filter(|_| is_idle) else { return Ok(None) };
        *self.snapshots.writer(kind) = None;
        self.snapshots.insert(header);
        while self.snapshots.files.len() > SNAPSHOTS_KEPT {
            self.remove_oldest_snapshot()?;
        }
        Ok(Some(header.file))
    }

    /// Whether more of this node's own snapshot would have to wait for the disk.
    pub fn has_snapshot_backlog(&self) -> bool {
        self.snapshots.own.as_ref().is_some_and(SnapshotWriter::has_backlog)
            && self.disk.is_busy(DiskQueue::OwnSnapshot)
    }

    /// Removes the older of two snapshots when the disk is short of room. The newest one and the log
    /// after it are enough for the state.
    ///
    /// # Errors
    ///
    /// An error of the disk, which is final.
    pub fn drop_older_snapshot(&mut self) -> Result<(), WalError> {
        self.check_running()?;
        if self.snapshots.files.len() == SNAPSHOTS_KEPT {
            self.remove_oldest_snapshot()?;
        }
        Ok(())
    }

    fn remove_oldest_snapshot(&mut self) -> Result<(), WalError> {
        let oldest = self.snapshots.take(0);
        let retired = self.retire(oldest.file_name(), oldest.file.payload_bytes, None);
        self.or_stop(retired)?;
        // The removal must be durable before the file's room is freed: a crash must not bring back a
        // partly freed file.
        self.sync_dir_soon()
    }

    /// Frees a part of the room of large files that were removed, and removes those that a full disk has
    /// kept.
    ///
    /// # Errors
    ///
    /// An error of the disk, which is final.
    pub fn free_some(&mut self) -> Result<(), WalError> {
        self.check_running()?;
        self.poll_directory()?;
        let freed = self.disk.free_some();
        match freed.map_err(|e| WalError::io("free the space of", self.disk.path(""), e)) {
            // The next tick tries again.
            Err(error) if error.is_full() => Ok(()),
            freed => self.or_stop(freed),
        }?;
        self.retry_directory()
    }

    /// Whether there is still room to free.
    pub fn is_freeing(&self) -> bool {
        self.disk.leaving_bytes() > 0
    }

    /// Gives up the snapshot of this kind that is being written, if there is one.
    ///
    /// # Errors
    ///
    /// An error of the disk, which is final.
    pub fn abandon_snapshot(&mut self, kind: SnapshotKind) -> Result<(), WalError> {
        self.check_running()?;
        if self.snapshots.writer(kind).is_some() {
            self.remove_unfinished(kind)?;
        }
        Ok(())
    }

    /// Position and payload bytes so far of the snapshot of this kind that is being written.
    pub fn snapshot_progress(&self, kind: SnapshotKind) -> Option<(Position, u64)> {
        let writer = match kind {
            SnapshotKind::Own => &self.snapshots.own,
            SnapshotKind::Incoming => &self.snapshots.incoming,
        };
        writer.as_ref().map(|writer| (writer.position(), writer.payload_bytes()))
    }

    /// The finished snapshots, oldest first; at most two.
    pub fn snapshots(&self) -> &[SnapshotFile] {
        &self.snapshots.files
    }

    /// Payload bytes of a finished snapshot, checked, from payload byte `offset` on: `bytes_max` of
    /// them, or what is left.
    ///
    /// # Errors
    ///
    /// [`WalError::NoSnapshot`] if there is none of this position; [`WalError::BadSnapshot`] if what was
    /// read is damaged, and then the snapshot is no longer there. An error of the disk is final only if
    /// it happens while a damaged snapshot is set aside.
    pub fn read_snapshot(
        &mut self,
        position: Position,
        offset: u64,
        bytes_max: usize,
    ) -> Result<Vec<u8>, WalError> {
        self.check_running()?;
        let Some(at) = self.snapshots.files.iter().position(|file| file.position == position)
        else {
            return Err(WalError::NoSnapshot {
                folder: self.disk.path(""),
                position: Some(position),
            });
        };
        match self.snapshots.finished[at].read_payload(&self.disk, offset, bytes_max) {
            Ok(payload) => Ok(payload),
            Err(SnapshotProblem::Error(error)) => Err(error),
            Err(SnapshotProblem::Bad { offset, what }) => {
                self.snapshots.take(at);
                let name = file::file_name(position);
                match set_aside(&mut self.disk, &name) {
                    Err(error) if error.is_full() => {
                        self.remove_if_there(&name)?;
                        self.sync_dir_soon()?;
                    }
                    set_aside => self.or_stop(set_aside)?,
                }
                Err(WalError::BadSnapshot { file: self.disk.path(&name), offset, what })
            }
        }
    }

    /// The error for a snapshot with correct checksums whose payload makes no sense.
    pub fn bad_snapshot(&self, file: &SnapshotFile, what: &str) -> WalError {
        let file = self.disk.path(&file::file_name(file.position));
        WalError::BadSnapshot { file, offset: 0, what: what.to_owned() }
    }

    /// Removes all finished snapshots: for an owner that found their content to be wrong.
    ///
    /// # Errors
    ///
    /// An error of the disk, which is final.
    ///
    /// # Panics
    ///
    /// If the log is not marked as damaged: what the snapshots held is lost to this node.
    pub fn discard_snapshots(&mut self) -> Result<(), WalError> {
        self.check_running()?;
        assert!(self.damaged().is_some(), "snapshots discarded without marking the loss");
        while let Some(last) = self.snapshots.files.len().checked_sub(1) {
            let name = self.snapshots.take(last).file_name();
            self.remove_if_there(&name)?;
        }
        let removed = self.disk.finish_discarding();
        self.or_stop(removed)
    }

    fn none_begun(&self) -> WalError {
        WalError::NoSnapshot { folder: self.disk.path(""), position: None }
    }

    /// If the disk is full, removes the unfinished snapshot, and the log goes on. Every other error ends
    /// the log.
    fn or_give_up<T>(
        &mut self,
        kind: SnapshotKind,
        result: Result<T, WalError>,
    ) -> Result<T, WalError> {
        match result {
            Err(error) if error.is_full() => {
                self.remove_unfinished(kind)?;
                Err(error)
            }
            other => self.or_stop(other),
        }
    }

    fn remove_unfinished(&mut self, kind: SnapshotKind) -> Result<(), WalError> {
        let sealed = self.snapshots.writer(kind).take().and_then(|writer| writer.sealed);
        self.cancel_queue(kind.queue(), kind.temporary_name())?;
        let is_new = |header: &SnapshotHeader| !self.snapshots.files.contains(&header.file);
        let named = sealed.filter(is_new).map(|header| header.file_name());
        // The disk may have had no room for the file's name, or the file has its final name already.
        let is_temporary = self.remove_if_there(kind.temporary_name())?;
        match named {
            Some(name) if !is_temporary && self.remove_if_there(&name)? => self.sync_dir_soon(),
            _ => Ok(()),
        }
    }

    pub(super) fn remove_if_there(&mut self, name: &str) -> Result<bool, WalError> {
        let removed = self.disk.discard_if_there(name);
        self.or_stop(removed)
    }
}

/// Renames a damaged snapshot, so that nothing reads it any more. Without space for that, removes it.
pub fn set_aside<D: Disk>(disk: &mut D, name: &str) -> Result<(), WalError> {
    match disk.rename(name, SET_ASIDE) {
        Err(error) if super::error::is_full(&error) => disk.remove(name),
        renamed => renamed,
    }
    .map_err(|e| WalError::io("set aside", disk.path(name), e))?;
    disk.sync_dir().map_err(|e| WalError::io("sync", disk.path(""), e))
}
