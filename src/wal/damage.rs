//! What a log does about its losses: a mark that survives restarts, or a new beginning.

use super::marker::{self, LOG_BEGINS_ANEW, Marker};
use super::{Disk, SnapshotKind, Wal, WalError, recovery};
use raftkv_raft::{HardState, Position, Term};

impl<D: Disk> Wal<D> {
    /// The loss that the log is marked with, if any. It survives restarts.
    pub fn damaged(&self) -> Option<&str> {
        self.damaged.as_deref()
    }

    /// By how many entries the newest snapshot was ahead of the log at the start.
    pub fn skipped_entries(&self) -> u64 {
        self.skipped_entries
    }

    /// Marks the log, durably, as damaged, for losses that its owner finds. `what` is a message for
    /// operators.
    ///
    /// # Errors
    ///
    /// An error of the disk, which is final.
    pub fn mark_damaged(&mut self, what: &str) -> Result<(), WalError> {
        self.check_running()?;
        let hard_state = self.standing.hard_state;
        let marker = match self.damaged.take() {
            Some(before) => Marker { what: before, hard_state }.and(what),
            None => Marker { what: what.to_owned(), hard_state },
        };
        let mut written = marker.write(&mut self.disk);
        // A node must not go on with a state that it knows to be wrong, so the mark cannot wait.
        if written.as_ref().is_err_and(WalError::is_full) {
            self.remove_if_there(marker::UNFINISHED_MARKER)?;
            self.free_all_spare_room()?;
            written = marker.write(&mut self.disk);
        }
        self.damaged = Some(marker::one_line(&marker.what));
        self.or_stop(written)
    }

    /// Discards everything but term and vote: marks the log as damaged, removes the snapshots, and makes
    /// the log void from the next batch on. `what` is a message for operators.
    ///
    /// # Errors
    ///
    /// An error of the disk, which is final.
    pub fn void(&mut self, what: &str) -> Result<(), WalError> {
        self.mark_damaged(what)?;
        self.abandon_snapshot(SnapshotKind::Own)?;
        self.abandon_snapshot(SnapshotKind::Incoming)?;
        self.discard_snapshots()?;
        self.reset(Position::default());
        Ok(())
    }

    /// Discards the log with its term and vote, and begins one after the newest snapshot, in `term`.
    /// Only for a node whose promises nobody relies on any more. If it is interrupted, the folder stays
    /// marked as damaged by [`LOG_BEGINS_ANEW`], and it can be called again.
    ///
    /// # Errors
    ///
    /// An error of the disk, which is final.
    pub fn begin_log_anew(mut self, term: Term) -> Result<Self, WalError> {
        let hard_state = HardState { term, voted_for: None };
        Marker { what: LOG_BEGINS_ANEW.to_owned(), hard_state }.write(&mut self.disk)?;
        recovery::remove_log(&mut self.disk)?;
        let (mut wal, _) = Wal::open(self.disk.into_disk(), self.config)?;
        wal.mark_whole()?;
        Ok(wal)
    }

    /// Removes the mark: the log lacks nothing any more. Durable when this returns.
    ///
    /// # Errors
    ///
    /// If the disk is full, the mark stays, and the call can be repeated. Any other error is final.
    pub fn mark_whole(&mut self) -> Result<(), WalError> {
        self.check_running()?;
        if self.damaged.is_none() {
            return Ok(());
        }
        self.remove_if_there(marker::FILE)?;
        match self.disk.finish_discarding() {
            Err(error) if error.is_full() => return Err(error),
            removed => self.or_stop(removed)?,
        }
        self.damaged = None;
        Ok(())
    }
}
