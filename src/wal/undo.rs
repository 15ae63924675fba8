//! Segments and snapshots that the log no longer needs stay for a while, so that `cltraft undo` can go
//! back before a mistake.
//!
//! Such a file is renamed to `undo-<Unix time>-<bytes>-<its name>`, and a start reads none of them. A
//! state needs only the files that the directory had at its time. So delaying every removal by an hour
//! keeps every state of the last hour. The files count as free space, and the oldest go first.

use super::active::{self, Spare};
use super::error::is_full;
use super::snapshots::file::{self, SnapshotHeader};
use super::{Disk, SPARES_MAX, Wal, WalError};
use raftkv_raft::Position;
use raftkv_util::sorting;
use raftkv_util::vec_map::VecMap;
use std::collections::VecDeque;

/// Files that are removed at once. After a long downtime all are due.
const REMOVED_PER_CALL: usize = 2;
/// An archiver that is behind can read this many of the segments. Their places take 1.5 MiB of memory.
const READABLE_SEGMENTS_MAX: usize = 256;

#[derive(Debug, Clone, Copy, Default)]
pub struct UndoLimits {
    /// In seconds of Unix time.
    pub now: u64,
    pub seconds: u64,
    /// The limit for all files but the largest. Without its snapshot, a log is of no use.
    pub bytes: u64,
    /// The limit for all files.
    pub bytes_with_largest: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UndoFile {
    /// In seconds of Unix time.
    retired_at: u64,
    pub former_name: String,
    bytes: u64,
    /// The number and the salt of a segment whose file can become another one.
    segment: Option<(u64, u32)>,
}

impl UndoFile {
    pub fn parse(name: &str) -> Option<Self> {
        let mut parts = name.strip_prefix("undo-")?.splitn(3, '-');
        let (retired_at, bytes) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let file =
            UndoFile { retired_at, former_name: parts.next()?.to_owned(), bytes, segment: None };
        (file.name() == name).then_some(file)
    }

    pub fn name(&self) -> String {
        format!("undo-{}-{}-{}", self.retired_at, self.bytes, self.former_name)
    }
}

#[derive(Debug, Default)]
pub(super) struct UndoFiles {
    /// Oldest first.
    files: VecDeque<UndoFile>,
    pub bytes: u64,
    largest_bytes: u64,
    limits: UndoLimits,
}

impl UndoFiles {
    pub fn among(names: &[String]) -> Self {
        let mut files: Vec<_> = names.iter().filter_map(|name| UndoFile::parse(name)).collect();
        sorting::sort_by(&mut files, Ord::cmp);
        let mut undo = UndoFiles::default();
        files.into_iter().for_each(|file| undo.push(file));
        undo
    }

    fn push(&mut self, file: UndoFile) {
        self.bytes = self.bytes.saturating_add(file.bytes);
        self.largest_bytes = self.largest_bytes.max(file.bytes);
        self.files.push_back(file);
    }

    /// The oldest file, if the limits no longer allow it.
    fn pop_due(&mut self) -> Option<UndoFile> {
        let UndoLimits { now, seconds, bytes, bytes_with_largest } = self.limits;
        let is_over = self.bytes > bytes.saturating_add(self.largest_bytes).min(bytes_with_largest);
        if !is_over && now.abs_diff(self.files.front()?.retired_at) < seconds {
            return None;
        }
        let file = self.files.pop_front()?;
        self.bytes = self.bytes.saturating_sub(file.bytes);
        if file.bytes == self.largest_bytes {
            self.largest_bytes = self.files.iter().map(|it| it.bytes).max().unwrap_or(0);
        }
        Some(file)
    }

    /// The name that a file has now, if it is kept.
    pub fn present_name(&self, former_name: String) -> String {
        let kept = self.files.iter().rfind(|it| it.former_name == former_name);
        kept.map_or(former_name, UndoFile::name)
    }

    /// How many segments before the log may still be there, and can be read.
    pub fn readable_segments(&self) -> u64 {
        let segments =
            self.files.iter().rev().filter(|it| super::segment::is_wal_name(&it.former_name));
        segments.take(READABLE_SEGMENTS_MAX).count() as u64
    }
}

impl<D: Disk> Wal<D> {
    /// The states from which the readable log leads to the present, oldest first. Index 0 is the empty
    /// state.
    pub fn kept_states(&self) -> Vec<Position> {
        let kept = self.undo.files.iter().filter_map(|it| file::position_in(&it.former_name));
        let own = self.snapshots().iter().map(|it| it.position);
        let states = kept.chain(own).chain([Position { index: 0, term: 0 }]);
        let states: VecMap<_, ()> = states.map(|it| (it, ())).collect();
        let oldest = self.index_before_kept_log();
        states.keys().copied().filter(|it| it.index >= oldest).collect()
    }

    /// A piece of one of these snapshots. `None`: the file is gone or damaged.
    pub fn read_kept_snapshot(
        &self,
        position: Position,
        offset: u64,
        bytes_max: usize,
    ) -> Option<Vec<u8>> {
        let name = self.undo.present_name(file::file_name(position));
        let header = SnapshotHeader::read_named(&self.disk, name.clone(), position).ok()?;
        header.read_payload_named(&self.disk, &name, offset, bytes_max).ok()
    }

    /// Sets the limits, and removes some of the files that exceed them.
    pub fn limit_undo(&mut self, limits: UndoLimits) -> Result<(), WalError> {
        self.undo.limits = limits;
        self.remove_undo_files(REMOVED_PER_CALL)
    }

    /// Removes all of them when the disk is short of space, and keeps none until the next limits.
    pub fn drop_undo(&mut self) -> Result<(), WalError> {
        self.undo.limits = UndoLimits::default();
        self.remove_undo_files(usize::MAX)
    }

    fn remove_undo_files(&mut self, files_max: usize) -> Result<(), WalError> {
        self.check_running()?;
        for _ in 0..files_max {
            let Some(file) = self.undo.pop_due() else { break };
            let removed = match self.recycle(&file.name(), file.bytes, file.segment) {
                // An operator may delete these files to free the disk.
                Err(WalError::Io { source, .. })
                    if source.kind() == std::io::ErrorKind::NotFound =>
                {
                    continue;
                }
                removed => removed,
            };
            self.or_stop(removed)?;
            // A crash must not bring the name back for a file that is reused or partly freed.
            self.sync_dir_soon()?;
        }
        Ok(())
    }

    /// Takes a file out of the log. The caller syncs the directory.
    pub(super) fn retire(
        &mut self,
        name: String,
        bytes: u64,
        segment: Option<(u64, u32)>,
    ) -> Result<(), WalError> {
        let limits = self.undo.limits;
        if limits.seconds == 0 || bytes > limits.bytes_with_largest {
            return self.recycle(&name, bytes, segment);
        }
        let file = UndoFile { retired_at: limits.now, former_name: name, bytes, segment };
        if self.rename_or_discard(&file.former_name, &file.name())? {
            self.undo.push(file);
        }
        Ok(())
    }

    /// Returns whether the file is kept. On XFS, a new name may need space that a removal does not.
    fn rename_or_discard(&mut self, from: &str, to: &str) -> Result<bool, WalError> {
        match self.disk.rename(from, to) {
            Ok(()) => Ok(true),
            Err(error) if is_full(&error) => self.disk.discard(from).map(|()| false),
            Err(error) => Err(WalError::io("rename", self.disk.path(from), error)),
        }
    }

    /// Removes a file, or keeps it for a new segment while the disk has space.
    fn recycle(
        &mut self,
        name: &str,
        bytes: u64,
        segment: Option<(u64, u32)>,
    ) -> Result<(), WalError> {
        match segment {
            Some((number, salt)) if self.spares.len() < SPARES_MAX && !self.is_low() => {
                let spare = active::spare_name(number);
                if self.rename_or_discard(name, &spare)? {
                    self.spares.push_back(Spare { name: spare, capacity: bytes, salt: Some(salt) });
                }
                Ok(())
            }
            _ => self.disk.discard(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_large_file_stays_beyond_the_share_until_the_disk_needs_its_space() {
        let names = ["undo-7-90-snapshot-a", "undo-7-10-wal-1", "undo-8-10-wal-2", "wal-3"];
        let mut undo = UndoFiles::among(&names.map(str::to_owned));
        let mut due_at = |now, bytes, bytes_with_largest| {
            undo.limits = UndoLimits { now, seconds: 60, bytes, bytes_with_largest };
            std::iter::from_fn(|| undo.pop_due()).map(|it| it.former_name).collect::<Vec<_>>()
        };
        assert!(due_at(9, 20, 110).is_empty());
        assert_eq!(due_at(9, 20, 109), ["snapshot-a"]);
        assert_eq!(due_at(67, 20, 109), ["wal-1"]);
        assert_eq!(due_at(67, 0, 0), ["wal-2"]);
    }
}
