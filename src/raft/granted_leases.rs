//! The leader shares its read lease (`read_lease.rs`) with the other voters. While a *holder's* lease
//! lasts, its log has every committed entry, so it can tell by itself which reads its state may answer.
//!
//! No entry of this term is committed without the holder:
//!
//! 1. The leader commits only what every holder has acknowledged. So does a follower.
//! 2. A grant names the leader's read index as its *floor*, and counts only if the holder has that.
//! 3. The holder counts its lease from its request, less the margin for clocks, and the leader from its
//!    answer. A process accepts only the answers to its own requests since it last returned its lease.
//!
//! No later term has a leader:
//!
//! 4. A grant lasts only while a majority is bound. The grant itself is the leader's promise, and the
//!    holder is bound because its lease ends with its term. Beyond three voters, others promise too.
//! 5. That majority is one of a committed membership, and a newer membership in the holder's log ends
//!    the lease. By rule 1, no second change of members begins before that.
//! 6. A leadership transfer ignores promises, so it waits until all leases are returned or have ended.
//!
//! Every write waits for the slowest holder. So one that lags is *barred* from leases for a while.

use super::quorum::majority_index;
use super::read_lease::{REQUESTS_PER_PROMISE, certain_part};
use super::role::RoleState;
use super::{Index, NodeId, Notice, Raft};
use raftkv_util::vec_map::VecMap;
use std::collections::VecDeque;
use std::time::Duration;

/// For how long a follower must keep up before it gets a lease again. The time doubles whenever it
/// delays writes again soon, so that one that flaps does so rarely.
const LEASE_BAR_MIN: Duration = Duration::from_secs(1);
const LEASE_BAR_MAX: Duration = Duration::from_secs(32);

/// What a leader knows of the leases of its followers.
#[derive(Debug, Default)]
pub struct Grants {
    followers: VecMap<NodeId, Grant>,
    /// What a majority had at the last review. A follower that still lacks it at the next one lags.
    reviewed_index: Index,
}

#[derive(Debug, Default)]
struct Grant {
    /// The newest request that was granted, by the follower's clock.
    asked_at: Duration,
    until: Duration,
    barred_until: Duration,
    bar: Duration,
}

/// A follower's lease in the present term.
#[derive(Debug, Default)]
pub(super) struct HeldLease {
    /// The times of the requests that may still be granted, oldest first.
    requests: VecDeque<Duration>,
    next_request: Duration,
    until: Duration,
    floor: Index,
}

impl Grant {
    fn note_lag(&mut self, now: Duration) {
        if now >= self.barred_until + LEASE_BAR_MAX || self.bar.is_zero() {
            self.bar = LEASE_BAR_MIN;
        } else if now >= self.barred_until && now < self.until {
            self.bar = LEASE_BAR_MAX.min(2 * self.bar);
        }
        self.barred_until = now + self.bar;
    }
}

/// The leader's part.
impl Raft {
    /// At the leader: the followers whose leases may still last.
    #[inline]
    pub(super) fn lease_holders(&self) -> impl Iterator<Item = NodeId> {
        let grants = match &self.role {
            RoleState::Leader(leadership) => leadership.grants.followers.iter(),
            _ => const { &VecMap::new() }.iter(),
        };
        grants.filter(|(_, grant)| self.promises.now < Some(grant.until)).map(|(id, _)| *id)
    }

    pub(super) fn handle_lease_request(&mut self, from: NodeId, asked_at: Duration) {
        let (Some((now, length)), Some(floor)) = (self.promises.shared(), self.read_index()) else {
            return;
        };
        let until = self.majority_bound_until(from, now + length);
        let may_hold = self.membership().is_voter(from) && self.membership_is_committed();
        let RoleState::Leader(leadership) = &mut self.role else { return };
        let follows = leadership.progress.get(&from).is_some_and(|peer| {
            peer.has_answered && peer.match_index.min(self.commit_index) >= leadership.first_index
        });
        let is_transferring = leadership.handover.is_some() || leadership.lease.is_given_up;
        if !may_hold || !follows || is_transferring || until <= now {
            return;
        }
        let grant = leadership.grants.followers.entry(from).or_default();
        if now >= grant.barred_until {
            // The clock of a follower starts again with its machine.
            grant.asked_at =
                if now < grant.until { asked_at.max(grant.asked_at) } else { asked_at };
            grant.until = until.max(grant.until);
            self.promises.until = until.max(self.promises.until);
            self.notify(from, Notice::GrantLease { asked_at, length: until - now, floor });
        }
    }

    /// Until when no other leader can be elected, if this leader and the holder are bound until `end`.
    fn majority_bound_until(&self, holder: NodeId, end: Duration) -> Duration {
        let RoleState::Leader(leadership) = &self.role else { return Duration::ZERO };
        let end_of = |id| match leadership.lease.ends.get(&id) {
            _ if id == holder || id == self.config.id => end,
            promised => promised.map_or(Duration::ZERO, |promised| end.min(*promised)),
        };
        let ends = self.membership().voters().map(|id| end_of(id).as_micros() as u64);
        Duration::from_micros(majority_index(ends.collect()))
    }

    pub(super) fn handle_returned_lease(&mut self, from: NodeId, at: Duration) {
        if let RoleState::Leader(leadership) = &mut self.role
            && let Some(grant) = leadership.grants.followers.get_mut(&from)
            && grant.asked_at <= at
        {
            grant.until = Duration::ZERO;
            self.advance_commit();
        }
    }

    /// Bars the followers that lag. The leader calls this whenever it asks for promises.
    pub(super) fn review_grants(&mut self) {
        let Some((now, _)) = self.promises.shared() else { return };
        let replicated_index = self.replicated_index();
        let RoleState::Leader(leadership) = &mut self.role else { return };
        let due = std::mem::replace(&mut leadership.grants.reviewed_index, replicated_index);
        for (id, _) in leadership.progress.iter().filter(|(_, peer)| peer.match_index < due) {
            leadership.grants.followers.entry(*id).or_default().note_lag(now);
        }
        self.recall_leases();
    }

    /// Asks for the leases that will not be renewed, so that nothing has to wait for their end.
    pub(super) fn recall_leases(&mut self) {
        let RoleState::Leader(leadership) = &self.role else { return };
        let is_barred =
            |id| self.promises.now < Some(leadership.grants.followers[&id].barred_until);
        let recalled = self.lease_holders().filter(|id| self.is_handing_over() || is_barred(*id));
        for holder in recalled.collect::<Vec<_>>() {
            self.notify(holder, Notice::RecallLease);
        }
    }

    /// A holder reads the keys of an entry by itself only once it knows of the commit. A removed holder
    /// has the entry that ends its lease, and gets no further ones.
    #[inline]
    pub(super) fn tell_commit_to_holders(&mut self) {
        let RoleState::Leader(leadership) = &mut self.role else { return };
        leadership.grants.followers.retain(|id, grant| {
            let Some(peer) = leadership.progress.get_mut(id) else { return false };
            if self.promises.now < Some(grant.until) {
                peer.owe_commit(self.commit_index);
            }
            true
        });
    }
}

/// The holder's part.
impl Raft {
    /// Whether this node grants leases when it leads, and asks for one when it follows. It needs
    /// [`Raft::enable_lease_reads`] too.
    pub fn share_read_leases(&mut self, is_shared: bool) {
        if !is_shared {
            self.return_lease();
        }
        self.promises.is_shared = is_shared;
    }

    /// Asks the leader for a lease, if it is time.
    #[inline]
    pub fn request_lease(&mut self) {
        if let Some((now, length)) = self.promises.shared()
            && let RoleState::Follower { leader: Some(leader) } = self.role
            && now >= self.held_lease.next_request
            && self.membership().is_voter(self.config.id)
        {
            // The answer repeats the time in whole microseconds.
            let asked_at = Duration::from_micros(now.as_micros() as u64);
            self.held_lease.next_request = now + length / REQUESTS_PER_PROMISE;
            self.held_lease.requests.retain(|earlier| now < *earlier + length);
            self.held_lease.requests.push_back(asked_at);
            self.notify(leader, Notice::RequestLease { asked_at });
        }
    }

    pub(super) fn handle_grant(&mut self, asked_at: Duration, length: Duration, floor: Index) {
        if self.held_lease.requests.contains(&asked_at) && self.is_of_present_term(floor) {
            self.held_lease.until = asked_at + certain_part(length);
            self.held_lease.floor = floor;
        }
    }

    pub(super) fn return_lease(&mut self) {
        if let Some((now, length)) = self.promises.shared()
            && let RoleState::Follower { leader: Some(leader) } = self.role
        {
            let next_request = now + length / REQUESTS_PER_PROMISE;
            self.held_lease = HeldLease { next_request, ..HeldLease::default() };
            self.notify(leader, Notice::ReturnLease { at: now });
        }
    }

    pub(super) fn holds_lease_at(&self, now: Duration) -> bool {
        now < self.held_lease.until && self.membership_index() <= self.held_lease.floor
    }
}
