//! Fetches the whole state, piece by piece, from a server that has a snapshot of it.

use super::{Client, ClientError, ErrorCause};
use raftkv_kv::{Answer, BackupPart, BackupRequest, Request};
use raftkv_raft::{Index, Term};
use std::time::Duration;

/// The pause between two questions whether the snapshot is ready.
const BACKUP_PAUSE: Duration = Duration::from_millis(50);

/// The snapshot of one server, from which a client fetches a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupSource {
    /// `host:port`.
    pub server: String,
    pub cluster_id: u64,
    /// Index of the last entry that it includes.
    pub index: Index,
    pub term: Term,
    /// Its length in bytes.
    pub bytes: u64,
}

impl Client {
    /// Begins a backup, and waits until the state is ready. It has everything that was acknowledged
    /// before. The leader provides it, even after it has stepped down.
    pub fn begin_backup(&mut self) -> Result<BackupSource, ClientError> {
        let wanted = match self.read(Request::Backup(BackupRequest::Begin))? {
            Answer::Backup { part: BackupPart::Begun, index, .. } => index,
            other => return Err(self.nonsense(&other, false)),
        };
        let server = self.route.leader().expect("it has just answered").to_owned();
        loop {
            // The server answers each question at once, however long the snapshot takes.
            let step = Request::Backup(BackupRequest::Find { index: wanted });
            match self.ask_at(&server, step)? {
                Answer::Backup { part: BackupPart::NotYet, .. } => {
                    if (self.pause)(BACKUP_PAUSE).is_break() {
                        return Err(self.give_up(ErrorCause::Interrupted, false));
                    }
                }
                Answer::Backup { part: BackupPart::Found { term, bytes }, index, .. }
                    if index >= wanted =>
                {
                    let cluster_id = self.cluster_id;
                    return Ok(BackupSource { server, cluster_id, index, term, bytes });
                }
                other => return Err(self.nonsense(&other, false)),
            }
        }
    }

    /// Fetches some bytes of the backup, from `offset` on.
    pub fn backup_piece(
        &mut self,
        source: &BackupSource,
        offset: u64,
    ) -> Result<Vec<u8>, ClientError> {
        let BackupSource { index, term, .. } = *source;
        let step = Request::Backup(BackupRequest::Piece { index, term, offset });
        match self.ask_at(&source.server, step)? {
            Answer::Backup { part: BackupPart::Piece(bytes), index: of, .. } if of == index => {
                Ok(bytes.to_vec())
            }
            other => Err(self.nonsense(&other, false)),
        }
    }
}

/// The leader's answer to a request for its log.
pub struct LogPiece {
    /// The leader's last applied entry.
    pub applied: Index,
    /// wire-protocol.md has their format.
    pub bytes: std::rc::Rc<[u8]>,
}

impl Client {
    /// The cluster no longer expects an archive when this returns.
    #[doc(hidden)]
    pub fn end_archive(&mut self) -> Result<(), ClientError> {
        self.log_piece(0, raftkv_kv::ARCHIVE_ENDED).map(drop)
    }

    /// Committed entries from `first` on; with 0, none. `None`: the log no longer has them. An archiver
    /// has stored all writes up to `complete_ms`. Any other reader passes 0.
    #[doc(hidden)]
    pub fn log_piece(
        &mut self,
        first: Index,
        complete_ms: u64,
    ) -> Result<Option<LogPiece>, ClientError> {
        let step =
            BackupRequest::Piece { index: first, term: raftkv_kv::LOG_TERM, offset: complete_ms };
        match self.read(Request::Backup(step))? {
            Answer::Backup { part: BackupPart::Begun, .. } => Ok(None),
            Answer::Backup { part: BackupPart::Piece(bytes), index: applied, .. } => {
                Ok(Some(LogPiece { applied, bytes }))
            }
            other => Err(self.nonsense(&other, false)),
        }
    }
}
