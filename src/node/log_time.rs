//! What a leader does when the cluster's time jumps, because a majority of the clocks was or is wrong.
//!
//! Stamps never move the log's time back. If it is ahead of a majority of the clocks, the leader
//! proposes a [`TimeShift`], with which the locks that were set meanwhile keep their remaining time.
//!
//! No node can tell whether the clocks were wrong before such a step back, or are wrong now. So the
//! state remembers the step, and a jump forward that takes it back shifts the keys again. Any other jump
//! forward expires keys, as in Redis.
//!
//! While the time is a guess, the state says by how much it may be behind. Up to that length, all keys
//! move with a step forward. A new leader cannot tell such a step from an idle log, and moves them too.

use super::Node;
use super::cluster_time::CLOCK_TOLERANCE_MS;
use raftkv_kv::TimeShift;
use raftkv_raft::Index;

/// After a shorter step back, the log's time stands still until the clocks have reached it.
const SHIFT_MS_MIN: u64 = 1000;

/// The cluster's time as this leader has last seen it.
#[derive(Debug, Clone, Copy)]
pub(super) struct LeaderTime {
    offset: i64,
    steady_ms: i64,
    /// By how much that time may be behind, because it is a guess.
    doubt_ms: u64,
    last_jump: Option<ForwardJump>,
}

#[derive(Debug, Clone, Copy)]
struct ForwardJump {
    offset_before: i64,
    /// The keys up to this revision have their times from before the jump.
    revision: Index,
}

impl Node {
    /// Whether this new leader may have to move the keys of a guessed time before it takes a request.
    #[inline]
    pub(super) fn may_inherit_guess(&self) -> bool {
        self.expirations.leader_time.is_none()
            && self.clocks.are_compared
            && self.machine.doubt_ms() > 0
    }

    pub(super) fn correct_log_time(&mut self) {
        let before = self.expirations.leader_time;
        // Entries that are not applied yet may set the time back.
        if before.is_none() && (!self.has_caught_up_once() || self.is_shifting_time()) {
            return;
        }
        let log_ms = self.log_time_ms();
        let from_ms = before.map_or(0, |it| self.clocks.time_at(it.offset)).max(log_ms);
        let revision = self.machine.revision_of(self.raft.log().last().index);
        let mut last_jump = before.and_then(|it| it.last_jump);
        let mut shift = None;
        if self.wall_ms > from_ms.saturating_add(SHIFT_MS_MIN) {
            shift = self.shift_forward(from_ms, before);
            // A new leader may have started with a clock that is ahead.
            let offset_before =
                before.map_or(log_ms as i64 - self.clocks.steady_ms, |it| it.offset);
            last_jump = Some(ForwardJump { offset_before, revision });
        } else if log_ms > self.wall_ms + SHIFT_MS_MIN {
            shift = self.shift_back(from_ms, last_jump);
            // Until it can be set back, the log's time runs at half speed. So locks end, and the clocks
            // still catch up.
            let passed_ms = before.map_or(0, |it| self.clocks.steady_ms / 2 - it.steady_ms / 2);
            self.expirations.stamp_ms = log_ms.saturating_add_signed(passed_ms);
        }
        if !shift.is_some_and(TimeShift::goes_back) {
            shift = self.shift_of_guess(from_ms, before).or(shift);
        }
        if let Some(shift) = shift
            && self.propose_shift(shift).is_err()
        {
            return;
        }
        self.expirations.leader_time = Some(LeaderTime {
            offset: self.clocks.offset(),
            steady_ms: self.clocks.steady_ms,
            doubt_ms: self.clocks.doubt_ms().unwrap_or(0),
            last_jump,
        });
    }

    #[cold]
    fn shift_back(&self, from_ms: u64, last_jump: Option<ForwardJump>) -> Option<TimeShift> {
        let majority_ms = self.clocks.time_at(self.clocks.majority_offset_max?);
        let knows_log = self.raft.log().term_at(self.machine.applied()) == Some(self.raft.term());
        let is_taken_back =
            |it: &ForwardJump| self.clocks.time_at(it.offset_before) <= self.wall_ms + SHIFT_MS_MIN;
        let after = last_jump.filter(is_taken_back).map_or(0, |it| it.revision);
        (knows_log && majority_ms + SHIFT_MS_MIN < from_ms).then_some(TimeShift {
            from_ms,
            to_ms: self.wall_ms,
            after,
            until_ms: u64::MAX,
            doubt_ms: None,
        })
    }

    #[cold]
    fn shift_forward(&self, from_ms: u64, before: Option<LeaderTime>) -> Option<TimeShift> {
        let jump_ms = self.wall_ms - from_ms;
        // The step back has moved no key beyond the time that the log had reached. Later dates come from
        // clients with a right clock, as with `EXPIREAT`, and stay.
        let (setback_ms, until_ms) = match self.machine.setback(from_ms) {
            _ if self.is_shifting_time() => (jump_ms, u64::MAX),
            setback => setback.map_or((0, 0), |it| (it.by_ms, it.reached_ms)),
        };
        // A new leader has seen no jump: the log may merely have been idle.
        let is_reversal =
            setback_ms > 0 && (before.is_some() || jump_ms + SHIFT_MS_MIN >= setback_ms);
        let to_ms = from_ms + jump_ms.min(setback_ms);
        is_reversal.then_some(TimeShift { from_ms, to_ms, after: 0, until_ms, doubt_ms: None })
    }

    /// The entry that is due if a guess has moved forward, has become more doubtful, or is confirmed.
    #[inline]
    fn shift_of_guess(&self, from_ms: u64, before: Option<LeaderTime>) -> Option<TimeShift> {
        let (logged_ms, doubt_ms) = (self.machine.doubt_ms(), self.clocks.doubt_ms());
        let step_ms_max = before.map_or(0, |it| it.doubt_ms).max(logged_ms);
        let step_ms = self.wall_ms.saturating_sub(from_ms).min(step_ms_max);
        let tolerance_ms = CLOCK_TOLERANCE_MS as u64;
        let is_outdated =
            doubt_ms.map_or(logged_ms > 0, |it| it.saturating_sub(logged_ms) > tolerance_ms);
        // During an import, the state takes no note of a shift.
        let may_log = || !self.is_shifting_time() && !self.machine.is_expiry_suspended();
        let is_due = step_ms > tolerance_ms || (is_outdated && may_log());
        is_due.then(|| TimeShift {
            from_ms,
            to_ms: from_ms + step_ms,
            after: 0,
            until_ms: u64::MAX,
            doubt_ms: Some(doubt_ms.unwrap_or(0)),
        })
    }
}
