//! One file of the journal: a copy of one of the node's snapshots, and of the entries after it.

use super::JournalSource;
use super::format::{self, TITLE};
use crate::Syncs;
use crate::stamp::attach_stamp;
use raftkv_host::aio::SyncKind;
use raftkv_raft::Index;
use raftkv_wal::SnapshotFile;
use rustix::fs::{Advice, fadvise, fstatvfs};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::rc::Rc;

/// The syncs of the log never queue behind much more than this.
const UNSYNCED_BYTES_MAX: u64 = 4 << 20;

pub(super) struct Writer {
    file: Rc<File>,
    inode: u64,
    pub snapshot: Option<SnapshotFile>,
    /// How much of the snapshot is copied. `None`: all of it.
    copied_bytes: Option<u64>,
    /// The last entry that the file has, or will have with the whole snapshot.
    pub last_index: Index,
    bytes: u64,
    unsynced_bytes: u64,
    pub syncs: Syncs,
    /// The file shares its file system with the node's log.
    is_beside_log: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    CaughtUp,
    Behind,
    /// The node no longer has what comes next.
    Gap,
}

impl Writer {
    /// Only the owner may read the file, because a snapshot has the hashes of passwords.
    pub fn create(
        path: &Path,
        snapshot: Option<SnapshotFile>,
        data_dir: &Path,
    ) -> io::Result<Self> {
        let mut file = File::options().append(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(TITLE)?;
        let metadata = file.metadata()?;
        Ok(Writer {
            is_beside_log: metadata.dev() == data_dir.metadata()?.dev(),
            inode: metadata.ino(),
            file: Rc::new(file),
            snapshot,
            copied_bytes: Some(0),
            last_index: snapshot.map_or(0, |it| it.position.index),
            bytes: TITLE.len() as u64,
            unsynced_bytes: 0,
            syncs: Syncs::default(),
        })
    }

    /// Whether that is this file, and nobody else has written to it.
    pub fn is_at(&self, path: &Path) -> io::Result<bool> {
        let found = path.metadata()?;
        Ok(found.ino() == self.inode && found.len() == self.bytes)
    }

    /// Appends what is due, until that is more than `applied_bytes`, which the node has applied since
    /// the last step. So the file gains on the log under any load. Fails unless it leaves
    /// `reserved_bytes` to the node.
    pub fn go_on(
        &mut self,
        source: &dyn JournalSource,
        applied_bytes: u64,
        reserved_bytes: u64,
    ) -> io::Result<Progress> {
        let bytes_before = self.bytes;
        loop {
            let progress = self.append_record(source, reserved_bytes)?;
            if progress != Progress::Behind || self.bytes - bytes_before > applied_bytes {
                return Ok(progress);
            }
        }
    }

    fn append_record(
        &mut self,
        source: &dyn JournalSource,
        reserved_bytes: u64,
    ) -> io::Result<Progress> {
        let unfinished = self.snapshot.zip(self.copied_bytes);
        let record = match unfinished.filter(|(file, offset)| *offset < file.payload_bytes) {
            Some((file, offset)) => {
                let piece = source.snapshot_piece(file.position, offset);
                let Some(piece) = piece else { return Ok(Progress::Gap) };
                self.copied_bytes = Some(offset + piece.len() as u64);
                format::encode_piece(&piece)
            }
            None if self.copied_bytes.take().is_some() => {
                format::encode_end_of_snapshot(self.last_index)
            }
            None if self.last_index >= source.applied() => return Ok(Progress::CaughtUp),
            None => {
                let entries = format::encode_entries(source, self.last_index + 1);
                let Some((record, last_index)) = entries else { return Ok(Progress::Gap) };
                self.last_index = last_index;
                record
            }
        };
        self.write(&record, reserved_bytes)?;
        let is_behind = self.copied_bytes.is_some() || self.last_index < source.applied();
        Ok(if is_behind { Progress::Behind } else { Progress::CaughtUp })
    }

    fn write(&mut self, bytes: &[u8], reserved_bytes: u64) -> io::Result<()> {
        let (disk, count) = (fstatvfs(&*self.file)?, bytes.len() as u64);
        if self.is_beside_log
            && disk.f_bavail.saturating_mul(disk.f_frsize) < reserved_bytes + count
        {
            return Err(super::no_space());
        }
        (&*self.file).write_all(bytes)?;
        self.bytes += count;
        self.unsynced_bytes += count;
        // This tells the next start that no backup has brought the file.
        attach_stamp(&self.file).map(drop)
    }

    pub fn has_unsynced(&self) -> bool {
        self.unsynced_bytes > 0
    }

    pub fn has_much_unsynced(&self) -> bool {
        self.unsynced_bytes >= UNSYNCED_BYTES_MAX
    }

    /// The last sync must be complete.
    pub fn sync(&mut self) {
        // This drops the synced pages. With dirty ones, the call could wait for the disk.
        let synced_bytes = self.bytes - std::mem::take(&mut self.unsynced_bytes);
        if let Some(whole_pages) = std::num::NonZero::new(synced_bytes >> 16 << 16) {
            let _ = fadvise(&*self.file, 0, Some(whole_pages), Advice::DontNeed);
        }
        self.syncs.add(&self.file, SyncKind::Data);
    }
}
