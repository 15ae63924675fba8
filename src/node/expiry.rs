//! Removes keys that have expired. The leader proposes their removal. Until that entry is applied, every
//! client still sees them. So only the log decides, and a clock that is behind brings nothing back.
//!
//! Old changes are another matter. What a node remembers of them is no part of the state, so each one
//! forgets them by its own time, and saves as many as its own disk has room for.

use super::Node;
use crate::kv::{Command, EXPIRED_PER_ENTRY_MAX, HistoryLimits, TimedOp, WriteOp};
use crate::raft::{Index, Payload, Position};
use std::collections::VecDeque;

/// A change stays longer than it has to by less than one part of so many.
const HISTORY_STEPS: u64 = 64;

#[derive(Debug, Default)]
pub(super) struct Aging {
    /// The newest entry of this node that removes expired keys.
    removing: Option<Position>,
    /// How old changes may become; 0: that does not matter.
    change_ticks_max: u64,
    /// Without that limit: how old they may become beyond the short history.
    long_ticks_max: u64,
    /// The newest change at these ticks.
    changes: VecDeque<(u64, Index)>,
    /// The disk space for the history in a snapshot, if the disk tells how much is free.
    saved_bytes_max: Option<usize>,
}

impl Aging {
    /// The same limits, for a node that starts over.
    pub fn restarted(&self) -> Self {
        Aging { removing: None, changes: VecDeque::new(), ..*self }
    }
}

impl Node {
    /// The wall clock of this machine, in milliseconds of Unix time. It may jump.
    pub fn set_time(&mut self, unix_ms: u64) {
        self.wall_ms = unix_ms;
    }

    /// Changes are forgotten when they are this old. 0: they stay as long as there is room.
    pub fn limit_age_of_changes(&mut self, ticks_max: u64) {
        self.aging.change_ticks_max = ticks_max;
    }

    /// Sets the memory for the history. Changes that are `long_ticks_max` old stay only as far as the
    /// short history has room, so that a cluster in which nobody compacts does not fill the long one.
    pub(crate) fn set_history_limits(&mut self, limits: HistoryLimits, long_ticks_max: u64) {
        self.machine.set_history_limits(limits);
        self.aging.long_ticks_max = long_ticks_max;
    }

    pub(crate) fn limit_saved_history(&mut self, bytes_max: u64) {
        self.aging.saved_bytes_max = usize::try_from(bytes_max).ok();
    }

    pub(super) fn saved_history_bytes_max(&self) -> usize {
        self.aging.saved_bytes_max.unwrap_or(usize::MAX)
    }

    /// About how many bytes the history would add to a snapshot.
    pub(super) fn saved_history_bytes(&self) -> usize {
        let bytes = if self.machine.saves_history() { self.machine.history().bytes() } else { 0 };
        bytes.min(self.saved_history_bytes_max())
    }

    pub(super) fn forget_old_changes(&mut self) {
        let Aging { change_ticks_max, long_ticks_max, changes, .. } = &mut self.aging;
        let forgets_all = *change_ticks_max > 0;
        let ticks_max = if forgets_all { change_ticks_max } else { long_ticks_max };
        if *ticks_max == 0 {
            return;
        }
        let (now, newest) = (self.now_ticks, self.machine.newest_change());
        let is_new = changes.back().is_none_or(|(_, index)| *index < newest);
        if is_new && now.is_multiple_of((*ticks_max / HISTORY_STEPS).max(1)) {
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

    /// The time that a leader uses: never earlier than that of the log.
    pub(crate) fn now_ms(&self) -> u64 {
        self.wall_ms.max(self.machine.clock_ms())
    }

    /// At the leader: proposes one entry at a time. Each is small, and if more keys have expired, the
    /// next follows when this one is applied. Call this before the turn is written. Otherwise the log in
    /// memory would have an entry that the disk was not given.
    pub(super) fn remove_expired(&mut self) {
        if !self.raft.is_leader() || self.is_removing_expired() {
            return;
        }
        let now = self.now_ms();
        if self.machine.store().next_expiry().is_none_or(|at| at > now) {
            return;
        }
        let op = TimedOp::RemoveExpired { keys_max: EXPIRED_PER_ENTRY_MAX };
        let op = WriteOp::Timed { stamp: now, op };
        let command = Command::Write { request: None, op }.to_bytes();
        // If it cannot be proposed now, a later turn tries again.
        self.aging.removing = self.raft.propose(Payload::Command(command.into())).ok();
    }

    /// Whether such an entry of this term is not applied yet.
    fn is_removing_expired(&self) -> bool {
        let is_pending = |position: Position| {
            position.term == self.raft.term() && position.index > self.machine.applied()
        };
        self.aging.removing.is_some_and(is_pending)
    }
}
