//! Forgets old changes. What a node remembers of them is no part of the state, so each node forgets them
//! by its own time, and saves as many as its own disk has space for.

use super::Node;
use raftkv_kv::HistoryLimits;
use raftkv_raft::Index;
use std::collections::VecDeque;

/// A change stays longer than it has to by less than one part of so many.
const HISTORY_STEPS: u64 = 64;
/// The history in a snapshot takes at most one part in this many of the disk space that is to spare. The
/// disk has up to three snapshots, and the log between them grows with the history.
const SAVED_HISTORY_FRACTION: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Aging {
    /// How old changes may become; 0: that does not matter.
    change_ticks_max: u64,
    /// Without that limit: how old they may become beyond the short history.
    long_ticks_max: u64,
    /// The newest change at these ticks.
    changes: VecDeque<(u64, Index)>,
    /// What the disk has beyond the log and the next snapshot, if it tells how much is free.
    spare_disk_bytes: Option<usize>,
}

impl Aging {
    /// The same limits, for a node that starts over.
    pub fn restarted(&self) -> Self {
        Aging { changes: VecDeque::new(), ..*self }
    }
}

impl Node {
    /// Changes are forgotten when they are this old. 0: they stay as long as there is room.
    pub fn limit_age_of_changes(&mut self, ticks_max: u64) {
        self.aging.change_ticks_max = ticks_max;
    }

    /// Sets the memory for the history. Changes that are `long_ticks_max` old stay only as far as the
    /// short history has room, so that a cluster in which nobody compacts does not fill the long one.
    pub fn set_history_limits(&mut self, limits: HistoryLimits, long_ticks_max: u64) {
        self.machine.set_history_limits(limits);
        self.aging.long_ticks_max = long_ticks_max;
    }

    pub fn note_spare_disk(&mut self, bytes: u64) {
        self.aging.spare_disk_bytes = usize::try_from(bytes).ok();
    }

    pub(super) fn spare_disk_bytes(&self) -> Option<usize> {
        self.aging.spare_disk_bytes
    }

    pub(super) fn saved_history_bytes_max(&self) -> usize {
        self.aging.spare_disk_bytes.map_or(usize::MAX, |bytes| bytes / SAVED_HISTORY_FRACTION)
    }

    /// About how many bytes the history would add to a snapshot.
    pub(super) fn saved_history_bytes(&self) -> usize {
        let bytes = if self.machine.saves_history() { self.machine.history().bytes() } else { 0 };
        bytes.min(self.saved_history_bytes_max())
    }

    pub(super) fn forget_old_changes(&mut self) {
        let (now, newest) = (self.elapsed_ticks(), self.machine.newest_change());
        let Aging { change_ticks_max, long_ticks_max, changes, .. } = &mut self.aging;
        let forgets_all = *change_ticks_max > 0;
        let ticks_max = if forgets_all { change_ticks_max } else { long_ticks_max };
        if *ticks_max == 0 {
            return;
        }
        let step = (*ticks_max / HISTORY_STEPS).max(1);
        let is_new = changes.back().is_none_or(|(_, index)| *index < newest);
        if is_new && now % step <= self.missed_ticks.counted_lately {
            changes.push_back((now, newest));
        }
        while let Some(&(at, upto)) = changes.front()
            && at.saturating_add(*ticks_max) <= now
        {
            changes.pop_front();
            match forgets_all {
                true => self.machine.forget_changes(upto),
                false => self.machine.shorten_history(upto),
            }
        }
    }
}
