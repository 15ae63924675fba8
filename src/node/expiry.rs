//! Removes keys that have expired. The leader proposes their removal. Until that entry is applied, every
//! client still sees them. So only the log decides, and a clock that is behind brings nothing back.
//!
//! Old changes are another matter. What a node remembers of them is no part of the state, so each one
//! forgets them by its own time.

use super::Node;
use crate::kv::{Command, EXPIRED_PER_ENTRY_MAX, TimedOp, WriteOp};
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
    /// The newest change at these ticks.
    changes: VecDeque<(u64, Index)>,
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

    pub(super) fn forget_old_changes(&mut self) {
        let Aging { change_ticks_max: ticks_max, changes, .. } = &mut self.aging;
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
            self.machine.forget_changes(upto);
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
