//! Reads from the disk: log and snapshots for followers, snapshots for clients' backups, and the state
//! for this node itself when it starts.

use super::Replica;
use raftkv_kv::LOG_TERM;
use raftkv_kv::{Loader, Machine};
use raftkv_node::{BackupBytes, BackupRead, LOG_PIECE_BYTES, NodeMessage, REREAD_BYTES};
use raftkv_node::{check_data_fit, load_warning};
use raftkv_raft::{LogRead, Message, NodeId, SnapshotRead};
use raftkv_wal::{Disk, SnapshotFile, Wal, WalError};

/// The most bytes of a snapshot that are read for a client at once.
const BACKUP_PIECE_BYTES_MAX: usize = 256 * 1024;

impl<D: Disk> Replica<D> {
    /// Reads entries that this node still has to apply, and did not keep in memory when it started.
    pub(super) fn read_to_apply(&mut self) -> Result<(), WalError> {
        let Some(wanted) = self.node.lacks_entries() else { return Ok(()) };
        let entries = self.wal.read_entries(wanted, REREAD_BYTES)?;
        assert!(!entries.is_empty(), "what is not in a snapshot is in the log");
        self.node.entries_reread(entries);
        Ok(())
    }

    /// Reads entries for a follower that are no longer in memory.
    pub(super) fn read_log(
        &mut self,
        read: &LogRead,
    ) -> Result<Option<(NodeId, NodeMessage)>, WalError> {
        let entries = match self.wal.read_entries(read.first..=read.last, read.bytes_max) {
            Ok(entries) => entries,
            // If this node still has to apply these entries, they are lost to it too. The error then
            // ends it, and the next start reports the loss.
            Err(error @ WalError::BadLog { .. }) if self.node.machine().applied() >= read.last => {
                log::error!(
                    "{error}. The follower that needs this part of the log gets a snapshot. Check \
                     this disk"
                );
                Vec::new()
            }
            Err(error) => return Err(error),
        };
        Ok(self.node.send_read_entries(*read, entries))
    }

    /// Reads the next piece of a snapshot for a follower.
    pub(super) fn read_chunk(
        &mut self,
        read: &SnapshotRead,
    ) -> Result<Option<(NodeId, NodeMessage)>, WalError> {
        let SnapshotRead { to, term, position, offset } = *read;
        let file = self.wal.snapshots().iter().find(|file| file.position == position).copied();
        let Some(file) = file else {
            self.node.snapshot_is_gone(position);
            return Ok(None);
        };
        // A follower that claims to have more than there is gets all of it again.
        let offset = if offset > file.payload_bytes { 0 } else { offset };
        let bytes_max = self.node.config().snapshot_piece_bytes;
        let data = match self.wal.read_snapshot(position, offset, bytes_max) {
            Ok(data) => data,
            Err(error @ WalError::BadSnapshot { .. }) => {
                log::error!(
                    "{error}. The state in memory is whole, and a new snapshot is taken. Check this disk"
                );
                self.node.take_snapshot_soon();
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        let done = offset + data.len() as u64 >= file.payload_bytes;
        self.node.snapshot_read(&SnapshotRead { offset, ..*read }, data.len(), done);
        let message = Message::InstallSnapshot {
            term,
            last_included_index: position.index,
            last_included_term: position.term,
            offset,
            done,
            data: data.into(),
        };
        Ok(Some((to, NodeMessage::Raft(message))))
    }

    /// Reads the pieces of snapshots and of the log that clients have asked for.
    pub(super) fn read_for_backups(&mut self) -> Result<(), WalError> {
        let limits = &self.node.config().limits;
        let bytes_max = BACKUP_PIECE_BYTES_MAX.min(limits.answer_bytes_max());
        for (ticket, read) in self.node.take_backup_reads() {
            let BackupRead { position, offset } = read;
            if position.term == LOG_TERM {
                if self.wal.look_further_back(position.index) {
                    self.node.defer_archiver(ticket);
                    continue;
                }
                let wanted = self.node.applied_from(position.index);
                let entries =
                    self.wal.read_kept_entries(wanted, LOG_PIECE_BYTES).unwrap_or_else(|error| {
                        log::warn!("the archive gets a snapshot instead of the log: {error}");
                        Vec::new()
                    });
                self.node.log_read_for_archiver(ticket, offset, &entries);
                continue;
            }
            if position.term >= raftkv_kv::PAST_TERM_FLAG {
                let bytes = self.read_past(read, bytes_max);
                self.node.backup_read(ticket, read, bytes);
                continue;
            }
            let mut files = self.wal.snapshots().iter();
            let is_there =
                files.any(|file| file.position == position && offset < file.payload_bytes);
            let bytes = if is_there {
                match self.wal.read_snapshot(position, offset, bytes_max) {
                    Ok(bytes) => BackupBytes::Read(bytes),
                    Err(error @ WalError::BadSnapshot { .. }) => {
                        log::error!(
                            "{error}. The state in memory is whole, and a new snapshot is taken. \
                             Check this disk"
                        );
                        self.node.take_snapshot_soon();
                        BackupBytes::Gone
                    }
                    Err(error) => return Err(error),
                }
            } else {
                BackupBytes::Gone
            };
            self.node.backup_read(ticket, read, bytes);
        }
        Ok(())
    }
}

/// Reads the state from a snapshot file, piece by piece.
pub fn load<D: Disk>(
    wal: &mut Wal<D>,
    file: &SnapshotFile,
    piece_bytes: usize,
    mut loader: Loader,
) -> Result<Machine, WalError> {
    let (mut offset, mut has_warned) = (0, false);
    while offset < file.payload_bytes {
        let piece = wal.read_snapshot(file.position, offset, piece_bytes)?;
        offset += piece.len() as u64;
        loader.feed(&piece).map_err(|malformed| wal.bad_snapshot(file, malformed.0))?;
        let Some(limit) = loader.memory_limit else { continue };
        let loaded_bytes = loader.stored_bytes() + loader.unread_bytes();
        // A long value is in memory twice while it moves into the store.
        if !has_warned
            && let Some(warning) = load_warning(loaded_bytes + loader.unread_bytes(), limit)
        {
            log::warn!("{warning}");
            has_warned = true;
        }
        let whole_bytes =
            loaded_bytes as u128 * u128::from(file.payload_bytes) / u128::from(offset.max(1));
        check_data_fit(loaded_bytes, whole_bytes as usize, limit).map_err(|why| WalError::Io {
            operation: "load",
            path: "the snapshot".into(),
            source: std::io::Error::new(std::io::ErrorKind::OutOfMemory, why),
        })?;
    }
    loader.finish().map_err(|malformed| wal.bad_snapshot(file, malformed.0))
}
