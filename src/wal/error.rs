//! Errors of the data folder. Each message is one line: what happened, to which file, and what to do.

use raftkv_logging::system_error;
use raftkv_raft::Position;
use std::fmt;
use std::io;
use std::path::PathBuf;

#[derive(Debug)]
pub enum WalError {
    /// The disk refused an operation ("write", "sync", ...).
    Io { operation: &'static str, path: PathBuf, source: io::Error },
    /// Another process holds the lock.
    InUse { folder: PathBuf },
    /// A file does not hold what was once written and acknowledged.
    Corrupt {
        file: PathBuf,
        /// Bytes from the start of the file.
        offset: u64,
        what: String,
    },
    /// A file of a format version that this program does not know.
    UnknownVersion { file: PathBuf, version: u32 },
    /// The data folder is not this node's.
    Foreign { folder: PathBuf, what: String },
    /// A snapshot does not hold what was once written. It is no longer used.
    BadSnapshot {
        file: PathBuf,
        /// Bytes from the start of the file.
        offset: u64,
        what: String,
    },
    /// A part of the log that was read again does not hold what was once written.
    BadLog {
        file: PathBuf,
        /// Bytes of the stream of batches.
        at: u64,
        what: String,
    },
    /// No such snapshot is kept (any more), or none of that kind is being written.
    NoSnapshot { folder: PathBuf, position: Option<Position> },
    /// More records in one batch than the format allows.
    BatchTooLarge { bytes: usize, limit: usize },
    /// An earlier error ended the log. `first` is its message.
    Stopped { first: String },
}

impl WalError {
    pub(super) fn io(operation: &'static str, path: PathBuf, source: io::Error) -> Self {
        WalError::Io { operation, path, source }
    }

    /// Whether the disk (or this user's share of it) has no room left.
    pub fn is_full(&self) -> bool {
        matches!(self, WalError::Io { source, .. } if is_full(source))
    }

    pub(super) fn corrupt(file: PathBuf, offset: usize, what: impl Into<String>) -> Self {
        WalError::Corrupt { file, offset: offset as u64, what: what.into() }
    }
}

pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Such an error does not come from the system, and has its own advice.
fn is_memory_limit(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::OutOfMemory && error.get_ref().is_some()
}

impl fmt::Display for WalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WalError::Io { source, .. } if is_memory_limit(source) => write!(f, "{source}"),
            WalError::Io { operation, path, source } => {
                let what = system_error(source);
                write!(f, "cannot {operation} {}: {what}", path.display())?;
                match self.is_full() {
                    true => Ok(()),
                    false => write!(f, "; check the disk and the permissions, then start again"),
                }
            }
            WalError::InUse { folder } => write!(
                f,
                "data directory {} is in use by another process; stop that one, or give this node \
                 a data directory of its own",
                folder.display()
            ),
            WalError::Corrupt { file, offset, what } => write!(
                f,
                "{} is damaged at byte {offset}: {what}; nothing was changed; keep a copy of the \
                 data directory and replace this node by an empty one",
                file.display()
            ),
            WalError::BadSnapshot { file, offset, what } => write!(
                f,
                "snapshot {} is damaged at byte {offset}: {what}; it was set aside as {}, and an \
                 older one or another node's takes its place",
                file.display(),
                super::SET_ASIDE
            ),
            WalError::BadLog { file, at, what } => write!(
                f,
                "the log in {} is damaged at byte {at} of its batches: {what}; followers that \
                 need it get a snapshot; check the disk",
                file.display()
            ),
            WalError::NoSnapshot { folder, position: Some(Position { index, term }) } => write!(
                f,
                "data directory {} holds no snapshot of index {index} and term {term} any more; \
                 take the newest one instead",
                folder.display()
            ),
            WalError::NoSnapshot { folder, position: None } => write!(
                f,
                "no such snapshot is being written to data directory {}; begin it first",
                folder.display()
            ),
            WalError::UnknownVersion { file, version } => write!(
                f,
                "{} has format version {version}, which this program does not know; start the \
                 program version that wrote it",
                file.display()
            ),
            WalError::Foreign { folder, what } => write!(
                f,
                "data directory {} {what}; check the node's name, cluster and data directory",
                folder.display()
            ),
            WalError::BatchTooLarge { bytes, limit } => write!(
                f,
                "a batch of {bytes} bytes is above the write-ahead log's limit of {limit} bytes; \
                 lower the limits on what a node takes in at once"
            ),
            WalError::Stopped { first } => write!(
                f,
                "the write-ahead log stopped at an earlier error ({first}); end this process and \
                 start it again"
            ),
        }
    }
}

impl std::error::Error for WalError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            WalError::Io { source, .. } => Some(source),
            _ => None,
        }
    }
}
