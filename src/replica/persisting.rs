//! Makes the work of a turn durable: by a sync, which may take further turns, or by a write to the tail
//! of the log. `node/syncing.rs` decides which, and says why that is safe.

use super::Replica;
use raftkv_node::TailDemand;
use raftkv_raft::Ready;
use raftkv_wal::{Disk, WalError};

/// A `Ready` that the log has taken, and that is not durable yet.
pub(super) struct Outstanding {
    pub ready: Ready,
    /// Of its entries.
    pub bytes: usize,
    pub stage: PersistStage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PersistStage {
    /// This turn has taken it.
    New,
    /// It waits until all of the log is synced.
    Syncing,
    /// The disk had no room. Each turn tries again, and the node promises nothing until that succeeds.
    Refused,
}

impl<D: Disk> Replica<D> {
    /// Whether messages and answers wait for a sync.
    pub fn is_persisting(&self) -> bool {
        self.outstanding.is_some()
    }

    pub(super) fn is_refused(&self) -> bool {
        self.outstanding.as_ref().is_some_and(|it| it.stage == PersistStage::Refused)
    }

    /// The number of the sync that is in flight, if there is one.
    #[inline]
    pub fn sync_in_flight(&self) -> Option<u64> {
        self.wal.is_syncing().then_some(self.syncs_begun)
    }

    /// Raft, the node, this replica and the log each keep their own account of what waits for the disk.
    #[inline]
    pub(super) fn assert_syncs_agree(&self) {
        assert_eq!(
            self.outstanding.is_some(),
            self.node.raft().is_persisting(),
            "an outstanding Ready"
        );
        let is_awaited = |it: &Outstanding| match it.stage {
            PersistStage::New => false,
            PersistStage::Syncing => self.wal.is_syncing(),
            PersistStage::Refused => true,
        };
        assert!(self.outstanding.as_ref().is_none_or(is_awaited), "a Ready waits for no sync");
        assert_eq!(
            self.node.syncing().unsynced_batches(),
            self.wal.checked_tail_batches(),
            "unsynced batches"
        );
    }

    /// Returns whether the outstanding `Ready` outlasts this process at least. With `blocks`, it does.
    #[inline]
    pub(super) fn persist(&mut self, blocks: bool) -> Result<bool, WalError> {
        if blocks {
            let synced = self.wal.sync();
            // A full disk may take the batch in flight, and refuse the next one.
            if !self.wal.is_syncing() {
                self.node.syncing_mut().note_sync_ended();
            }
            synced?;
            self.node.syncing_mut().note_synced();
            return Ok(true);
        }
        self.poll_sync()?;
        let is_in_tail = self.write_tail()?;
        if !self.wal.is_syncing()
            && self.wal.has_batch()
            && (!is_in_tail || self.node.syncing().is_sync_due())
        {
            self.wal.begin_sync()?;
            self.syncs_begun += 1;
            self.node.syncing_mut().note_sync_begun();
            if self.wal.poll_sync()? {
                self.node.syncing_mut().note_sync_ended();
            }
        }
        Ok(is_in_tail || !(self.wal.is_syncing() || self.wal.has_batch()))
    }

    #[inline]
    fn poll_sync(&mut self) -> Result<(), WalError> {
        if self.wal.is_syncing() && self.wal.poll_sync()? {
            self.node.syncing_mut().note_sync_ended();
        }
        Ok(())
    }

    /// Returns whether the outstanding `Ready` needs no sync.
    #[inline]
    fn write_tail(&mut self) -> Result<bool, WalError> {
        let Outstanding { ready, bytes, stage } =
            self.outstanding.as_mut().expect("a turn has one");
        if std::mem::replace(stage, PersistStage::Syncing) != PersistStage::New
            || !self.node.sync_rules().may_skip_sync(ready, *bytes)
        {
            return Ok(false);
        }
        self.node.keep_tail_for(ready);
        let is_written = self.wal.write_tail_beside_sync(true)?;
        if is_written {
            self.node.note_unsynced(ready, *bytes);
            ready.entries.clear();
        }
        Ok(is_written)
    }

    /// A node with an idle tail, or with none, is sure at its next start.
    #[inline]
    pub(super) fn keep_tail(&mut self) -> Result<(), WalError> {
        match self.node.sync_rules().tail_demand() {
            TailDemand::Unchanged => Ok(()),
            TailDemand::Files => self.wal.prepare_tail(true),
            TailDemand::Idle => {
                self.wal.prepare_tail(true)?;
                self.wal.mark_tail_idle()
            }
            TailDemand::Absent if self.wal.has_tail_files() => self.wal.remove_tail_soon(),
            TailDemand::Absent => Ok(()),
        }
    }

    /// The process is about to exit. On a full disk the tail stays, as after a kill.
    pub fn sync_for_exit(&mut self) -> Result<(), WalError> {
        if !self.wal.has_tail_files() {
            return Ok(());
        }
        let is_sure = self.node.raft().is_sure();
        match self.wal.sync().and_then(|()| if is_sure { self.wal.remove_tail() } else { Ok(()) }) {
            Err(error) if error.is_full() => Ok(()),
            synced => synced,
        }
    }
}
