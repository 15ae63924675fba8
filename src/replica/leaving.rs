//! A node that leaves its cluster for good gives up its folder too.

use super::Replica;
use raftkv_wal::{Disk, WalError};

impl<D: Disk> Replica<D> {
    /// The node is told to stop. If an operator has asked for it in the data folder, the node begins to
    /// leave for good. Returns whether it does.
    ///
    /// # Errors
    ///
    /// [`WalError::Io`]. Then it stays.
    pub fn leave_if_wanted(&mut self) -> Result<bool, WalError> {
        let is_wanted = self.wal.accept_leave()?;
        if is_wanted {
            self.node.leave_for_good();
        }
        Ok(is_wanted)
    }

    /// As [`Replica::leave_if_wanted`], but the caller says when the node asks for its removal.
    pub fn accept_leave(&mut self) -> Result<bool, WalError> {
        self.wal.accept_leave()
    }

    /// The removal that an earlier process has asked for did not happen.
    ///
    /// # Errors
    ///
    /// [`WalError::Io`].
    pub fn stay(&mut self) -> Result<(), WalError> {
        self.wal.stay()
    }

    /// The node was removed, as it had asked. Empties its folder. Nothing can be written any more.
    ///
    /// # Errors
    ///
    /// [`WalError::Io`]. The next start goes on with it.
    pub fn leave_folder(&mut self) -> Result<(), WalError> {
        self.wal.leave()
    }
}
