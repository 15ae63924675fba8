//! Segments and snapshots that the log no longer needs stay for a while, so that `cltraft rewind` can go
//! back before a mistake.
//!
//! Such a file is renamed to `undo-<Unix time>-<bytes>-<its name>`, and a start reads none of them. A
//! state needs only the files that the directory had at its time. So delaying every removal by an hour
//! keeps every state of the last hour. The files count as free space, and the oldest go first.

use super::active::{self, Spare};
use super::{Disk, SPARES_MAX, Wal, WalError};
use std::collections::VecDeque;

/// Files that are removed at once. After a long downtime all are due.
const REMOVED_PER_CALL: usize = 2;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct UndoLimits {
    /// In seconds of Unix time.
    pub now: u64,
    pub seconds: u64,
    pub bytes: u64,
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
    limits: UndoLimits,
}

impl UndoFiles {
    pub fn among(names: &[String]) -> Self {
        let mut files: Vec<_> = names.iter().filter_map(|name| UndoFile::parse(name)).collect();
        files.sort_unstable();
        let bytes = files.iter().fold(0_u64, |sum, file| sum.saturating_add(file.bytes));
        UndoFiles { files: files.into(), bytes, limits: UndoLimits::default() }
    }
}

impl<D: Disk> Wal<D> {
    /// Sets the limits, and removes some of the files that exceed them.
    pub(crate) fn limit_undo(&mut self, limits: UndoLimits) -> Result<(), WalError> {
        self.undo.limits = limits;
        self.remove_undo_files(REMOVED_PER_CALL)
    }

    /// Removes all of them when the disk is short of space, and keeps none until the next limits.
    pub(crate) fn drop_undo(&mut self) -> Result<(), WalError> {
        self.undo.limits = UndoLimits::default();
        self.remove_undo_files(usize::MAX)
    }

    fn remove_undo_files(&mut self, files_max: usize) -> Result<(), WalError> {
        self.check_running()?;
        for _ in 0..files_max {
            let UndoFiles { files, bytes, limits } = &mut self.undo;
            let is_due = |oldest: &mut UndoFile| {
                *bytes > limits.bytes || limits.now.abs_diff(oldest.retired_at) >= limits.seconds
            };
            let Some(file) =
                files.front_mut().is_some_and(is_due).then(|| files.pop_front()).flatten()
            else {
                break;
            };
            *bytes = bytes.saturating_sub(file.bytes);
            let removed = match self.recycle(&file.name(), file.bytes, file.segment) {
                // An operator may delete these files to free the disk.
                Err(WalError::Io { source, .. })
                    if source.kind() == std::io::ErrorKind::NotFound =>
                {
                    continue;
                }
                // A crash must not bring the name back for a file that is reused or partly freed.
                removed => removed.and_then(|()| {
                    self.disk.sync_dir().map_err(|e| WalError::io("sync", self.disk.path(""), e))
                }),
            };
            self.or_stop(removed)?;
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
        if limits.seconds == 0 || bytes > limits.bytes {
            return self.recycle(&name, bytes, segment);
        }
        let file = UndoFile { retired_at: limits.now, former_name: name, bytes, segment };
        let renamed = self.disk.rename(&file.former_name, &file.name());
        renamed.map_err(|e| WalError::io("rename", self.disk.path(&file.former_name), e))?;
        self.undo.bytes += bytes;
        self.undo.files.push_back(file);
        Ok(())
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
                let renamed = self.disk.rename(name, &spare);
                renamed.map_err(|e| WalError::io("rename", self.disk.path(name), e))?;
                self.spares.push_back(Spare { name: spare, capacity: bytes, salt: Some(salt) });
                Ok(())
            }
            _ => {
                self.disk.remove(name).map_err(|e| WalError::io("remove", self.disk.path(name), e))
            }
        }
    }
}
