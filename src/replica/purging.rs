//! Takes deleted values off the disk of a node that gets few writes. A busy node loses them by itself,
//! because its log grows, and snapshots replace it.
//!
//! Several times in each `--undo-time`, the node checks that all segments of the last check have left
//! the log. If not, it ends the active segment and takes a snapshot. At the next check, a further
//! snapshot replaces the files before that one. If nothing was written meanwhile, they go without it.
//! They then stay for `--undo-time` like any others (`wal/undo.rs`).

use super::Replica;
use raftkv_raft::Index;
use raftkv_wal::{Disk, WalError};
use std::time::Duration;

const CHECKS_PER_UNDO_TIME: u32 = 4;
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// Each check may write all data. On average, the checks write no more than this.
const SNAPSHOT_BYTES_PER_SECOND: usize = 1 << 20;

/// The last check, or the start.
#[derive(Debug, Default)]
pub(super) struct PurgeCheck {
    at_ticks: u64,
    /// The segment that was active then.
    segment: Option<u64>,
    applied: Index,
}

impl<D: Disk> Replica<D> {
    /// Once a tick. `wants_zeros`: a new segment should be a prepared one.
    pub(super) fn purge(&mut self, wants_zeros: bool) -> Result<(), WalError> {
        let segment = *self.purged.segment.get_or_insert(self.wal.active_segment());
        if !self.is_purge_due() || !self.may_purge() {
            return Ok(());
        }
        if self.wal.first_segment() <= segment {
            if self.has_room_for_spare() && !self.wal.end_segment(wants_zeros)? {
                return Ok(());
            }
            self.replace_old_files()?;
        }
        self.wal.clear_old_frames()?;
        let (segment, applied) = (Some(self.wal.active_segment()), self.node.machine().applied());
        self.purged = PurgeCheck { at_ticks: self.node.elapsed_ticks(), segment, applied };
        Ok(())
    }

    fn is_purge_due(&self) -> bool {
        let Some(undo_time) = self.undo_time else { return false };
        let ticks = self.node.elapsed_ticks().saturating_sub(self.purged.at_ticks);
        let passed = self.node.config().tick.saturating_mul(ticks.try_into().unwrap_or(u32::MAX));
        let writing_seconds = || self.node.machine().snapshot_bytes() / SNAPSHOT_BYTES_PER_SECOND;
        passed >= (undo_time / CHECKS_PER_UNDO_TIME).max(CHECK_INTERVAL_MIN)
            && passed.as_secs() >= writing_seconds() as u64
    }

    /// Other work on the files comes first, and so do those who read a snapshot.
    fn may_purge(&self) -> bool {
        let is_busy = self.taking.is_some() || self.tidying.is_some() || self.receiving.is_some();
        !is_busy
            && !self.is_persisting()
            && !self.wal.is_syncing()
            && self.wal.damaged().is_none()
            && self.node.has_caught_up_once()
            && !self.node.is_sending_snapshot()
            && !self.node.is_backed_up()
    }

    fn replace_old_files(&mut self) -> Result<(), WalError> {
        let newest = self.wal.snapshots().last().map_or(0, |file| file.position.index);
        let applied = self.node.want_snapshot();
        // A follower or an archiver may still lack entries that are younger than the last check.
        if applied > newest || applied > self.purged.applied {
            return Ok(());
        }
        self.wal.drop_older_snapshot()?;
        self.wal.compact(newest)
    }
}
