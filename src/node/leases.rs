//! When leases end. The leader counts, and proposes an entry that ends those that nobody has renewed.
//!
//! A lease never ends before its time to live has passed since its owner *sent* the last renewal that
//! was answered. That holds whatever happens:
//!
//! - The leader counts ticks, and no wall clock. It counts the ticks that a long turn has missed before
//!   it takes in further renewals (`clock.rs`).
//! - A new leader gives every lease its whole time again. A renewal is answered only if its leader
//!   proves that it still led after the renewal had come. So a newer leader began to count later than
//!   that.
//! - A leader that was deposed cannot end a lease: its entry is replaced, or committed before a newer
//!   leader answers its first renewal.
//! - A renewal that meets an entry that ends the lease waits for that entry.

use super::answers::{failure, incomplete};
use super::{Node, Origin};
use raftkv_kv::following::FollowStep;
use raftkv_kv::{
    Answer, Command, EndedLeases, Executed, Failure, FailureCode, Found, FoundLease,
    LEASE_KEYS_MAX, Lease, LeaseChange, LeaseId, LeaseRequest, Load, LoadStep, Outcome,
};
use raftkv_raft::{Index, Payload, Position, number};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The most leases that one entry ends. The next entry ends more.
const ENDED_PER_ENTRY_MAX: usize = 1024;
/// The most leases that a turn looks at.
const LOOKS_PER_TURN: usize = 16 * 1024;

#[derive(Debug, Default)]
pub(super) struct LeaseTimers {
    timers: BTreeMap<LeaseId, Timer>,
    /// The leases by the tick at which to look at them next.
    queue: BTreeSet<(u64, LeaseId)>,
    /// The newest entry that ends leases which nobody renewed, and their ids.
    ending: Option<(Position, Vec<LeaseId>)>,
    /// The milliseconds that loaded leases have left. They count from the end of the load.
    loaded: BTreeMap<LeaseId, u64>,
    /// The leases that were granted or renewed since the last tick.
    fresh: BTreeSet<LeaseId>,
    /// Renewals that came during a long turn may still be unread. So leases end by the tick at which
    /// that turn began, until this range of ticks is over.
    backlog: Range<u64>,
}

#[derive(Debug)]
struct Timer {
    ends_at_ticks: u64,
    /// Its place in the queue. A renewal does not change that.
    queued_at_ticks: u64,
}

impl LeaseTimers {
    /// The last turn has missed so many ticks. What came meanwhile is read within `reading_ticks`.
    pub fn miss_ticks(&mut self, missed: u64, now_ticks: u64, reading_ticks: u64) {
        // Their owners were answered only at the end of that turn.
        for id in std::mem::take(&mut self.fresh) {
            self.timers
                .entry(id)
                .and_modify(|it| it.ends_at_ticks = it.ends_at_ticks.saturating_add(missed));
        }
        if missed > 0 && now_ticks + reading_ticks >= self.backlog.end {
            self.backlog = now_ticks - missed..now_ticks + reading_ticks + 1;
        }
    }

    fn begin(&mut self, id: LeaseId, ends_at_ticks: u64) {
        self.end(id);
        self.timers.insert(id, Timer { ends_at_ticks, queued_at_ticks: ends_at_ticks });
        self.queue.insert((ends_at_ticks, id));
        self.fresh.insert(id);
    }

    fn end(&mut self, id: LeaseId) {
        self.loaded.remove(&id);
        self.fresh.remove(&id);
        if let Some(timer) = self.timers.remove(&id) {
            self.queue.remove(&(timer.queued_at_ticks, id));
        }
    }

    /// Leases whose time is over. They come again at the next tick, until they have ended.
    fn due(&mut self, now_ticks: u64, keys_of: impl Fn(LeaseId) -> usize) -> Vec<LeaseId> {
        let now_ticks =
            if self.backlog.contains(&now_ticks) { self.backlog.start } else { now_ticks };
        let (mut due, mut keys) = (Vec::new(), 0);
        for _ in 0..LOOKS_PER_TURN {
            let Some(&(at, id)) = self.queue.first().filter(|(at, _)| *at <= now_ticks) else {
                break;
            };
            let timer = self.timers.get_mut(&id).expect("the queue has the same leases");
            let is_over = timer.ends_at_ticks <= now_ticks;
            timer.queued_at_ticks = if is_over { now_ticks + 1 } else { timer.ends_at_ticks };
            self.queue.remove(&(at, id));
            self.queue.insert((timer.queued_at_ticks, id));
            if is_over {
                due.push(id);
                keys += keys_of(id);
            }
            if due.len() >= ENDED_PER_ENTRY_MAX || keys >= LEASE_KEYS_MAX {
                break;
            }
        }
        due
    }
}

impl Node {
    /// When a lease ends that is renewed now.
    fn lease_ends_at(&self, lease: Lease) -> u64 {
        let ticks = (u128::from(lease.ttl_ms) * 1000).div_ceil(self.config.tick.as_micros().max(1));
        // The present tick is partly over, and a late one may be followed by another at once.
        self.elapsed_ticks()
            .saturating_add(u64::try_from(ticks).unwrap_or(u64::MAX))
            .saturating_add(2)
    }

    /// This node has begun to lead, or has ceased to.
    pub(super) fn count_leases_anew(&mut self) {
        self.lease_timers = LeaseTimers::default();
        if self.raft.is_leader() {
            let leases: Vec<_> = self.machine.store().leases().iter().collect();
            for (id, lease) in leases {
                self.lease_timers.begin(id, self.lease_ends_at(lease));
            }
        }
    }

    /// An entry that changes leases was applied.
    pub(super) fn leases_changed(&mut self, command: &[u8], executed: Option<&Executed>) {
        if self.led_term.is_none() {
            return;
        }
        if let Ok(load) = Load::decode(command) {
            let is_accepted = executed.is_some_and(|it| it.outcome == Outcome::Swapped(true));
            return if is_accepted {
                self.leases_loaded(&load.step)
            };
        }
        match (Command::decode(command), executed) {
            (
                Ok(Command::Lease(LeaseChange::Grant { .. })),
                Some(Executed { outcome: Outcome::Counter(id), .. }),
            ) => {
                let id = *id as LeaseId;
                if let Some(lease) = self.machine.store().leases().get(id) {
                    self.lease_timers.begin(id, self.lease_ends_at(lease));
                }
            }
            (Ok(Command::Lease(LeaseChange::End(ended))), _) => {
                for (id, _) in ended.iter() {
                    if self.machine.store().leases().get(id).is_none() {
                        self.lease_timers.end(id);
                    }
                }
            }
            _ => {}
        }
    }

    fn leases_loaded(&mut self, step: &LoadStep<'_>) {
        match step {
            LoadStep::Begin { .. } | LoadStep::Follow(FollowStep::Begin { .. }) => {
                self.count_leases_anew()
            }
            LoadStep::Leases(leases) => {
                for loaded in leases {
                    let whole = Lease { ttl_ms: loaded.ttl_ms, granted_at: 0 };
                    self.lease_timers.begin(loaded.id, self.lease_ends_at(whole));
                    self.lease_timers.loaded.insert(loaded.id, loaded.left_ms);
                }
            }
            LoadStep::Finish { .. } | LoadStep::Abort => {
                for (id, left_ms) in std::mem::take(&mut self.lease_timers.loaded) {
                    let rest = Lease { ttl_ms: left_ms, granted_at: 0 };
                    self.lease_timers.begin(id, self.lease_ends_at(rest));
                }
            }
            LoadStep::Keys(_)
            | LoadStep::Undo(_)
            | LoadStep::Raise { .. }
            | LoadStep::SkipRevisions
            | LoadStep::Open
            | LoadStep::Records { .. }
            | LoadStep::Follow(_)
            | LoadStep::Close => {}
        }
    }

    /// At the leader: proposes the end of leases that nobody has renewed, one entry at a time. Call
    /// this before the turn is written.
    pub(super) fn end_leases(&mut self) {
        if self.led_term.is_none() || !self.raft.is_leader() || self.ending_leases().is_some() {
            return;
        }
        // The keys of a loaded lease may still be on their way, and its owner cannot work yet.
        if self.machine.is_incomplete() {
            return;
        }
        let store = self.machine.store();
        let mut due = self.lease_timers.due(self.elapsed_ticks(), |id| store.leased_keys(id));
        if !due.is_empty() {
            // A renewal that came in time may still wait for entries behind a large one.
            let renewed = self.reads.renewed_leases();
            due.retain(|id| !renewed.contains(id));
        }
        if due.is_empty() {
            return;
        }
        let ended = due.iter().filter_map(|id| Some((*id, store.leases().get(*id)?.granted_at)));
        let ended = EndedLeases::to_bytes(ended);
        let command = Command::Lease(LeaseChange::End(EndedLeases::new(&ended))).to_bytes();
        // If it cannot be proposed now, a later turn tries again.
        if let Ok(position) = self.raft.propose(Payload::Command(command.into())) {
            self.lease_timers.ending = Some((position, due));
        }
    }

    /// The entry that ends leases, if it is not applied yet.
    fn ending_leases(&self) -> Option<&(Position, Vec<LeaseId>)> {
        let is_pending = |(position, _): &&(Position, Vec<LeaseId>)| {
            position.term == self.raft.term() && position.index > self.machine.applied()
        };
        self.lease_timers.ending.as_ref().filter(is_pending)
    }

    /// The entry that a request about a lease has to wait for.
    pub(super) fn lease_settled_at(&self, request: &LeaseRequest) -> Option<Index> {
        let (position, ids) = self.ending_leases()?;
        let is_concerned = match request {
            LeaseRequest::KeepAlive { ids: wanted } => wanted.iter().any(|id| ids.contains(id)),
            LeaseRequest::Find { id, .. } => ids.contains(id),
            LeaseRequest::List => true,
        };
        is_concerned.then_some(position.index)
    }

    /// This node leads, and has proved that it did so after the request had come.
    pub(super) fn answer_about_leases(&mut self, origin: Origin, request: &LeaseRequest) {
        let found = match request {
            LeaseRequest::KeepAlive { ids } => {
                let renewed = ids.iter().map(|id| self.renew(*id).unwrap_or(0));
                Ok(Found::Renewed(renewed.collect()))
            }
            LeaseRequest::Find { id, with_keys } => self.find_lease(*id, *with_keys),
            LeaseRequest::List => {
                let ids: Vec<LeaseId> =
                    self.machine.store().leases().iter().map(|(id, _)| id).collect();
                self.fits(ids.len() * size_of::<LeaseId>()).map(|()| Found::Leases(ids))
            }
        };
        // The lease may still be on its way, and its owner would give it up for good.
        let is_premature = |found: &Found| match found {
            Found::Renewed(ttls_ms) => self.machine.is_incomplete() && ttls_ms.contains(&0),
            Found::Lease(None) => self.machine.is_incomplete(),
            _ => false,
        };
        let found = found.and_then(|it| if is_premature(&it) { Err(incomplete()) } else { Ok(it) });
        let (index, leader) = (self.machine.applied(), number(self.raft.id()));
        self.answer(
            origin,
            match found {
                Ok(found) => Answer::Found { found, index, leader },
                Err(failure) => Answer::Failed(failure),
            },
        );
    }

    /// Returns the time to live in milliseconds.
    fn renew(&mut self, id: LeaseId) -> Option<u64> {
        let lease = self.machine.store().leases().get(id)?;
        let ends_at = self.lease_ends_at(lease);
        self.lease_timers.timers.get_mut(&id)?.ends_at_ticks = ends_at;
        self.lease_timers.loaded.remove(&id);
        self.lease_timers.fresh.insert(id);
        Some(lease.ttl_ms)
    }

    fn find_lease(&self, id: LeaseId, with_keys: bool) -> Result<Found, Failure> {
        let store = self.machine.store();
        let (Some(lease), Some(timer)) =
            (store.leases().get(id), self.lease_timers.timers.get(&id))
        else {
            return Ok(Found::Lease(None));
        };
        let left_ticks = timer.ends_at_ticks.saturating_sub(self.elapsed_ticks());
        let left_ms = u128::from(left_ticks) * self.config.tick.as_micros() / 1000;
        let left_ms = u64::try_from(left_ms).unwrap_or(u64::MAX).min(lease.ttl_ms);
        let (mut keys, mut bytes) = (Vec::new(), 0);
        // A lease may have millions of keys, so this stops at the first one that does not fit.
        for key in store.leased(id).filter(|_| with_keys).into_iter().flatten() {
            bytes += size_of::<u32>() + key.len();
            self.fits(bytes)?;
            keys.push(key.share());
        }
        Ok(Found::Lease(Some(FoundLease { ttl_ms: lease.ttl_ms, left_ms, keys })))
    }

    fn fits(&self, bytes: usize) -> Result<(), Failure> {
        let bytes_max = self.config.limits.answer_bytes_max();
        if bytes <= bytes_max {
            return Ok(());
        }
        let what = format!("the answer has at least {bytes} bytes, the limit is {bytes_max} bytes");
        Err(failure(FailureCode::TooLarge, what))
    }
}
