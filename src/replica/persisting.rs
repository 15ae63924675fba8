//! Ends a turn with a sync, or only writes its entries to the tail of the log. `node/syncing.rs`
//! decides which, and says why that is safe.

use super::Replica;
use crate::raft::Ready;
use crate::wal::{Disk, WalError};

impl<D: Disk> Replica<D> {
    /// Afterwards the turn's entries outlast this process at least.
    #[inline]
    pub(super) fn persist(&mut self, ready: &Ready) -> Result<(), WalError> {
        if self.node.may_skip_sync(ready, self.turn_bytes) && self.wal.write_tail()? {
            self.node.note_unsynced(ready, self.turn_bytes);
            return Ok(());
        }
        self.wal.sync()?;
        self.node.note_synced();
        self.written_entries = ready.entries.len();
        Ok(())
    }

    /// A node without a tail is sure at its next start.
    #[inline]
    pub(super) fn drop_unused_tail(&mut self) -> Result<(), WalError> {
        if self.wal.has_tail() && !self.node.needs_tail() {
            self.wal.remove_tail()?;
        }
        Ok(())
    }

    /// The process is about to exit. On a full disk the tail stays, as after a kill.
    #[cfg(feature = "server")]
    pub(crate) fn sync_for_exit(&mut self) -> Result<(), WalError> {
        if !self.wal.has_tail() {
            return Ok(());
        }
        match self.wal.sync() {
            Ok(()) if self.node.raft().is_sure() => self.wal.remove_tail(),
            Err(error) if error.is_full() => Ok(()),
            synced => synced,
        }
    }
}
