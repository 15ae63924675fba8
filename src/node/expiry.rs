//! Expiry. Only an entry of the log removes a key or a field, so all nodes agree, and a clock that is
//! behind brings nothing back.
//!
//! The leader removes due keys in the background, a bounded number per entry. A request must not meet
//! one that is still there. So the leader checks each request first, and proposes the removal ahead of
//! it. A write then follows that entry in the log, and a read waits until it is applied.
//!
//! Usually that entry is a *sweep*, which removes everything that is due. If a million keys have expired
//! at once, a sweep would keep all clients waiting. Then the leader removes only the request's keys.
//!
//! A page of `SCAN` names no keys. It waits for one entry that advances the log's time, and leaves out
//! what is due by that time. A node's own clock would not do: a write in flight may still renew the key.

use super::Node;
use super::log_time::LeaderTime;
use super::snapshot::entry_at;
use raftkv_kv::{
    Command, EXPIRED_PER_ENTRY_MAX, EntryKind, Envelope, NEVER_MS, READ_KEYS_MAX, ReadOp,
    RemoveDue, Request, TimeShift, TimedOp, Times, UsedKey, WriteOp,
};
use raftkv_raft::{Index, Payload, ProposeError};
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

/// The most keys that the leader removes by name for one request. For more, it sweeps.
const NAMED_REMOVALS_MAX: usize = READ_KEYS_MAX;
/// The most bytes of names with which a follower asks for their removal. So many fit into a frame
/// between nodes, however low their limits are.
pub(super) const ASKED_NAMES_BYTES_MAX: usize = 64 * 1024;
/// This name counts as due whenever any key is. Its removal advances the log's time, and a follower can
/// ask for that together with other names. A real key of this name stays until its own time.
pub(super) const LOG_TIME_KEY: &[u8] = b"\xff";

/// What a leader knows about the entries in its log that are not applied yet. It is empty at other
/// nodes.
#[derive(Debug, Default)]
pub(super) struct Expirations {
    /// Entries with the earliest expiry time that each may set. Both rise, so the first has the
    /// earliest.
    upcoming: VecDeque<(Index, u64)>,
    /// The latest stamp. The wall clock may have stepped back since.
    pub stamp_ms: u64,
    /// The newest entry that may shift the log's time.
    shift: Index,
    pub leader_time: Option<LeaderTime>,
    /// The newest entry that removes keys in the background, or that sweeps.
    removal: Index,
    /// The newest sweep, and the time at which nothing is due after it.
    sweep: (Index, u64),
}

/// The due keys that requests would meet.
#[derive(Debug, Default)]
pub struct DueKeys {
    names: BTreeSet<Rc<[u8]>>,
    /// The names are unknown, or too many.
    needs_sweep: bool,
}

impl DueKeys {
    pub fn add(&mut self, key: UsedKey<'_>) {
        match key {
            UsedKey::Named(name) if self.names.len() < NAMED_REMOVALS_MAX => {
                self.names.insert(name.into());
            }
            UsedKey::Named(_) | UsedKey::Values(..) | UsedKey::Any => self.needs_sweep = true,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && !self.needs_sweep
    }

    /// A short read that meets the same keys. Once it is answered, they are gone if the leader's clock
    /// agrees. Leaders of all versions understand it.
    pub fn into_read(self) -> Request {
        let bytes: usize = self.names.iter().map(|name| name.len()).sum();
        match self.needs_sweep || bytes > ASKED_NAMES_BYTES_MAX {
            true => Request::Read(ReadOp::RandomKey),
            false => Request::Read(ReadOp::Versions(self.names.into_iter().collect())),
        }
    }
}

impl Node {
    /// The wall clock of this machine, in milliseconds of Unix time. It may jump. The node takes it as
    /// it is, and the log's time does not follow it back.
    pub fn set_time(&mut self, unix_ms: u64) {
        self.wall_ms = unix_ms;
    }

    /// The time that a leader uses: never earlier than that of the log.
    #[inline]
    pub fn now_ms(&self) -> u64 {
        self.wall_ms.max(self.log_time_ms())
    }

    /// A stamp with the time of the applied state would undo a shift that is still in the log.
    #[inline]
    pub(super) fn log_time_ms(&self) -> u64 {
        let applied_ms = if self.is_shifting_time() { 0 } else { self.machine.clock_ms() };
        applied_ms.max(self.expirations.stamp_ms)
    }

    /// Every read waits for this entry.
    #[inline]
    pub(super) fn time_shift_index(&self) -> Index {
        self.expirations.shift
    }

    #[inline]
    pub(super) fn is_shifting_time(&self) -> bool {
        self.expirations.shift > self.machine.applied()
    }

    /// The time at which a typed read sees the store. A page leaves out the keys that are due by then.
    pub(super) fn time_of_read(&self, op: &ReadOp) -> u64 {
        if !op.is_page() {
            return self.now_ms();
        }
        if self.machine.is_expiry_suspended() { 0 } else { self.machine.clock_ms() }
    }

    /// What the expiry times of the next entry depend on.
    #[inline]
    pub(super) fn times(&self) -> Times {
        let applied = self.machine.next_expiry().unwrap_or(NEVER_MS);
        Times { now_ms: self.now_ms(), next_expiry_ms: applied.min(self.next_unapplied_expiry()) }
    }

    #[inline]
    fn next_unapplied_expiry(&self) -> u64 {
        self.expirations.upcoming.front().map_or(NEVER_MS, |(_, at_ms)| *at_ms)
    }

    /// This node has begun to lead, or has ceased to. A new leader knows neither the expiry times nor
    /// the stamps in the entries of its predecessors, so it assumes the worst until they are applied.
    pub(super) fn track_expiry_anew(&mut self) {
        self.expirations = Expirations::default();
        if !self.raft.is_leader() {
            return;
        }
        let last_that = |holds: fn(&[u8]) -> bool| {
            (self.machine.applied() + 1..=self.raft.log().last().index).rfind(|index| {
                let entry = entry_at(&self.raft, &self.reread, *index);
                entry.is_none_or(|entry| holds(Envelope::command_in(&entry.payload)))
            })
        };
        self.expirations.upcoming.extend(last_that(Command::may_set_times).map(|index| (index, 0)));
        self.expirations.shift =
            last_that(|it| EntryKind::of(it) == EntryKind::TimeShift).unwrap_or(0);
    }

    /// This leader has proposed an entry with a stamp, or one that may set expiry times.
    #[inline]
    pub(super) fn note_times(&mut self, index: Index, stamp_ms: u64, earliest_expiry_ms: u64) {
        let Expirations { upcoming, sweep: (_, swept_ms), .. } = &mut self.expirations;
        if earliest_expiry_ms != NEVER_MS {
            while upcoming.back().is_some_and(|(_, at_ms)| *at_ms >= earliest_expiry_ms) {
                upcoming.pop_back();
            }
            upcoming.push_back((index, earliest_expiry_ms));
            *swept_ms = earliest_expiry_ms.saturating_sub(1).min(*swept_ms);
        }
        self.expirations.stamp_ms = stamp_ms.max(self.expirations.stamp_ms);
    }

    /// The store has the expiry times of the entries that it has applied.
    #[inline]
    pub(super) fn forget_applied_expiries(&mut self) {
        let (upcoming, applied) = (&mut self.expirations.upcoming, self.machine.applied());
        while upcoming.front().is_some_and(|(index, _)| *index <= applied) {
            upcoming.pop_front();
        }
    }

    /// Whether any key or field is due, or may be after the entries that are not applied yet.
    #[inline]
    pub fn has_due_keys(&self) -> bool {
        let Times { now_ms, next_expiry_ms } = self.times();
        next_expiry_ms <= now_ms && !self.machine.is_expiry_suspended()
    }

    /// The due keys that this request may meet, by this node's clock. `None`: there are none.
    #[inline]
    pub(crate) fn due_keys_of(&self, request: &Request) -> Option<DueKeys> {
        if self.has_due_keys() { self.find_due_keys([request]) } else { None }
    }

    /// As [`Node::due_keys_of`], for a read at the leader that waits for the entry `after`. If it sees
    /// the applied state, the times in writes that wait for their commit do not concern it.
    #[inline]
    pub(super) fn due_keys_of_read(&self, read: &Request, after: Index) -> Option<DueKeys> {
        if !self.has_due_keys() {
            return None;
        }
        let needed = after.max(self.raft.commit_index()).max(self.raft.first_own_index()?);
        let is_search = matches!(read, Request::Read(op) if op.is_search());
        if needed <= self.machine.applied() && !is_search {
            self.find_due_keys_with([read], NEVER_MS)?;
        }
        self.find_due_keys([read])
    }

    /// As [`Node::due_keys_of`], for several requests together.
    pub(super) fn find_due_keys<'r>(
        &self,
        requests: impl IntoIterator<Item = &'r Request>,
    ) -> Option<DueKeys> {
        self.find_due_keys_with(requests, self.next_unapplied_expiry())
    }

    fn find_due_keys_with<'r>(
        &self,
        requests: impl IntoIterator<Item = &'r Request>,
        unapplied_expiry_ms: u64,
    ) -> Option<DueKeys> {
        let (store, now_ms, mut due) = (self.machine.store(), self.now_ms(), DueKeys::default());
        // The store cannot tell which keys the entries ahead of it leave due.
        let is_unknown = unapplied_expiry_ms <= now_ms || self.machine.is_applying();
        let key_bytes_max = self.config.limits.key_bytes_max as usize;
        for request in requests {
            let is_page = matches!(request, Request::Read(op) if op.is_page());
            request.visit_keys(&mut |key| match key {
                UsedKey::Any if is_page => due.add(UsedKey::Named(LOG_TIME_KEY)),
                UsedKey::Named(_) if due.needs_sweep => {}
                UsedKey::Named(LOG_TIME_KEY) => due.add(key),
                UsedKey::Named(name) if name.len() > key_bytes_max => {}
                UsedKey::Named(name) if !is_unknown && !store.is_due(name, now_ms) => {}
                key => due.add(key),
            });
        }
        Some(due).filter(|due| !due.is_empty() && !self.machine.is_expiry_suspended())
    }

    /// At the leader: makes sure that the log removes these keys, as far as they are due. Returns the
    /// entry after which they are gone.
    pub fn remove_due(&mut self, due: DueKeys) -> Result<Index, ProposeError> {
        let (now_ms, (sweep, swept_ms)) = (self.now_ms(), self.expirations.sweep);
        let is_sweeping = sweep > self.machine.applied();
        if is_sweeping && swept_ms >= now_ms {
            return Ok(sweep);
        }
        let per_entry = EXPIRED_PER_ENTRY_MAX as usize;
        let count_due = |count_max| self.machine.store().count_due(now_ms, count_max);
        if !is_sweeping && count_due(per_entry) == per_entry {
            if !due.needs_sweep {
                for key in &due.names {
                    self.propose_removal(RemoveDue { stamp: now_ms, key }.to_bytes())?;
                }
                return Ok(self.raft.log().last().index);
            }
            // Subscribers get the events of one entry at a time, so bounded entries do most of the work.
            for _ in 0..count_due(usize::MAX) / per_entry {
                self.remove_earliest(EXPIRED_PER_ENTRY_MAX)?;
            }
        }
        self.expirations.sweep = (self.remove_earliest(u32::MAX)?, now_ms);
        Ok(self.expirations.removal)
    }

    /// At the leader: removes due keys in the background, one entry at a time. Call this before the turn
    /// is written. Otherwise the log in memory would have an entry that the disk was not given.
    pub(super) fn remove_expired(&mut self) {
        let is_idle = self.raft.is_leader() && self.expirations.removal <= self.machine.applied();
        let is_due = |at_ms| at_ms <= self.now_ms() && !self.machine.is_expiry_suspended();
        // A new leader may have to shift the keys first.
        let knows_time = self.expirations.leader_time.is_some() || !self.clocks.are_compared;
        if is_idle && knows_time && self.machine.next_expiry().is_some_and(is_due) {
            // If it cannot be proposed now, a later turn tries again.
            let _ = self.remove_earliest(EXPIRED_PER_ENTRY_MAX);
        }
    }

    /// A sweep comes first, so that no key whose time has come returns.
    pub(super) fn propose_shift(&mut self, shift: TimeShift) -> Result<(), ProposeError> {
        let op = WriteOp::Timed {
            stamp: shift.from_ms,
            op: TimedOp::RemoveExpired { keys_max: u32::MAX },
        };
        self.raft
            .propose(Payload::Command(Command::Write { request: None, op }.to_bytes().into()))?;
        let index = self.propose_removal(shift.to_bytes())?;
        self.note_times(index, 0, 0);
        self.expirations.stamp_ms = shift.to_ms;
        self.expirations.shift = index;
        Ok(())
    }

    fn remove_earliest(&mut self, keys_max: u32) -> Result<Index, ProposeError> {
        let op = WriteOp::Timed { stamp: self.now_ms(), op: TimedOp::RemoveExpired { keys_max } };
        let command = Command::Write { request: None, op }.to_bytes();
        self.expirations.removal = self.propose_removal(command)?;
        Ok(self.expirations.removal)
    }

    fn propose_removal(&mut self, command: Vec<u8>) -> Result<Index, ProposeError> {
        let index = self.raft.propose(Payload::Command(command.into()))?.index;
        self.note_times(index, self.now_ms(), NEVER_MS);
        Ok(index)
    }
}
