//! Lease reads (thesis 6.4.1): a leader answers reads without a round trip while it knows that no other
//! node can have been elected. This is the only part of Raft that trusts clocks, so it is optional. A
//! read lease has nothing to do with the leases that keys are attached to. `granted_leases.rs` extends
//! it to followers.
//!
//! The leader regularly asks each voter for a *promise*: to vote for nobody, itself included, for a
//! while. The voter counts that while from when it has the request. The leader counts it from when it
//! sent the request, which is earlier, and subtracts a margin for clocks that run at different rates. It
//! has the lease while the promises of a majority last. It counts as one of them, because it steps down
//! before it votes.
//!
//! Promises are explicit, and name their length. So the leader assumes nothing about the flags, timeouts
//! or releases of other nodes. They are measured with a clock, because ticks do not count pauses.
//!
//! - **Restarts.** Promises are not written to disk. Every node that starts behaves as if it had just
//!   made the longest possible one, even if it makes none any more.
//! - **A leader that seems to have exited** may only be cut off, so the fast election waits for the end
//!   of the promise too.
//! - **Leadership transfers.** An election that the leader has asked for ignores promises. TimeoutNow
//!   may arrive at any later time, so a leader that has sent one has no lease for the rest of its term.
//! - **Membership changes.** The majority is that of the newest membership at the time of the read. It
//!   overlaps with every majority that could elect another leader, as for a commit.

use super::role::RoleState;
use super::{ConfirmedRead, Distrust, NodeId, Raft, Term};
use raftkv_util::vec_map::VecMap;
use std::time::Duration;

/// The longest promise, and so the time for which a restarted node does not vote. It is part of the
/// protocol: a release that raised it could not be replaced by an older one safely.
pub const PROMISE_MAX: Duration = Duration::from_millis(250);
/// By how much one voter's clock may run faster than another's.
pub const CLOCK_DRIFT_PERCENT_MAX: u32 = 10;
/// How often a leader asks within the time of a promise, so that one late answer does not end its lease.
pub(super) const REQUESTS_PER_PROMISE: u32 = 5;

/// This node's clock, and what it has promised.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Promises {
    /// `None` until the caller has said what time it is.
    pub now: Option<Duration>,
    /// How long this node's promises last. `None`: it makes none, and asks for none.
    length: Option<Duration>,
    /// It does not vote before this time.
    pub until: Duration,
    /// See [`Raft::share_read_leases`].
    pub is_shared: bool,
}

impl Promises {
    /// The time and the length of a lease, if followers get leases too.
    #[inline]
    pub fn shared(&self) -> Option<(Duration, Duration)> {
        if self.is_shared { self.now.zip(self.length) } else { None }
    }
}

/// For how long this node may rely on a promise of this length by another clock.
pub(super) fn certain_part(length: Duration) -> Duration {
    length.min(PROMISE_MAX) * 100 / (100 + CLOCK_DRIFT_PERCENT_MAX)
}

/// The promises that a leader has got in its term.
#[derive(Debug, Default)]
pub struct ReadLease {
    /// Until when it relies on each, by its own clock.
    pub(super) ends: VecMap<NodeId, Duration>,
    next_request: Duration,
    /// It has told another node to begin an election.
    pub(super) is_given_up: bool,
}

impl ReadLease {
    pub(super) fn give_up(&mut self) {
        self.is_given_up = true;
    }
}

impl Raft {
    /// Makes this node give promises of this length, at most [`PROMISE_MAX`], and use those of others.
    pub fn enable_lease_reads(&mut self, promise: Duration) {
        self.promises.length = Some(promise.min(PROMISE_MAX));
    }

    #[inline]
    pub fn has_lease_reads(&self) -> bool {
        self.promises.length.is_some()
    }

    /// Sets the time of a clock that never jumps, and that goes on while the process is paused or the
    /// machine is suspended. The caller must read it *after* it has received the inputs that follow, and
    /// call this before the first input.
    pub fn set_clock(&mut self, now: Duration) {
        let is_start = self.promises.now.replace(now).is_none();
        let is_new = self.hard_state.term == 0 && !self.is_damaged();
        if is_start && !is_new {
            self.promises.until = now + PROMISE_MAX;
        }
    }

    /// This node replaces `before` in the same process.
    pub fn keep_promises_of(&mut self, before: &Raft) {
        self.promises = before.promises;
    }

    /// Whether this node must neither vote nor campaign, unless its leader asks for the election.
    pub(super) fn is_bound_by_promise(&self) -> bool {
        self.promises.now.is_some_and(|now| now < self.promises.until)
    }

    /// At the leader, if it is time to ask for promises: the time of the request, and whom to ask.
    pub fn take_promise_requests(&mut self) -> Option<(Duration, Vec<NodeId>)> {
        let (now, length) = (self.promises.now?, self.promises.length?);
        let RoleState::Leader(leadership) = &mut self.role else { return None };
        let lease = &mut leadership.lease;
        if lease.is_given_up || now < lease.next_request {
            return None;
        }
        lease.next_request = now + length / REQUESTS_PER_PROMISE;
        lease.ends.retain(|_, end| now < *end);
        self.review_grants();
        Some((now, self.other_voters().collect()))
    }

    /// Makes a promise, if this node follows that leader in that term. Returns its length.
    pub fn promise(&mut self, leader: NodeId, term: Term) -> Option<Duration> {
        let (now, length) = (self.promises.now?, self.promises.length?);
        let follows = self.leader() == Some(leader) && self.hard_state.term == term;
        // With an empty disk, this node would take itself for a new one after a crash, and vote at once.
        if !follows || self.log.durable_index() == 0 {
            return None;
        }
        self.promises.until = self.promises.until.max(now + length);
        Some(length)
    }

    /// At the leader: a voter has answered the request of this term and time with a promise.
    pub fn handle_promise(
        &mut self,
        from: NodeId,
        term: Term,
        asked_at: Duration,
        length: Duration,
    ) -> Result<(), Distrust> {
        let is_relevant = term == self.hard_state.term && self.membership().is_voter(from);
        let (RoleState::Leader(leadership), true) = (&mut self.role, is_relevant) else {
            return Ok(());
        };
        if self.promises.now.is_none_or(|now| now < asked_at) {
            return Err(Distrust::NeverSent);
        }
        let end = leadership.lease.ends.entry(from).or_default();
        *end = (asked_at + certain_part(length)).max(*end);
        Ok(())
    }

    /// Whether a read that has arrived by now needs no round.
    #[inline]
    pub fn has_read_lease(&self) -> bool {
        self.promises.length.is_some()
            && self.promises.now.is_some_and(|now| self.has_read_lease_at(now))
    }

    /// Whether it would need none at this time, if nothing happened until then.
    pub fn has_read_lease_at(&self, now: Duration) -> bool {
        let RoleState::Leader(leadership) = &self.role else { return self.holds_lease_at(now) };
        let lease = &leadership.lease;
        let is_bound =
            |id| id == self.config.id || lease.ends.get(&id).is_some_and(|end| now < *end);
        // Before its first commit, a leader knows neither the commit index nor whether a membership of
        // an earlier leader may still win (thesis 4.1).
        let knows_commit = self.commit_index >= leadership.first_index;
        knows_commit && !lease.is_given_up && self.is_majority(is_bound)
    }

    /// Confirms all reads that wait, if this node has the lease. So none overtakes an earlier one.
    pub fn confirm_reads_by_lease(&mut self) {
        let (true, RoleState::Leader(leadership)) = (self.has_read_lease(), &mut self.role) else {
            return;
        };
        let (ids, index) =
            (leadership.reads.take_all(), self.commit_index.max(self.announced.index));
        self.confirmed_reads.extend(ids.into_iter().map(|id| ConfirmedRead { id, index }));
    }
}
