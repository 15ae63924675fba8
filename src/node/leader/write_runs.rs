//! Consecutive short writes of one of the leader's own clients.
//!
//! Most checks of a write concern the node and not the write: the route, the queue, the users, the
//! memory. A run makes them once. Each write still gets its own entry and its own ticket, so a lost
//! leadership treats it like any other. A run only takes what would be proposed at once anyway. Whatever
//! might wait or fail takes the way of `pipeline/mod.rs`.

use super::proposals::Caller;
use crate::checks::Checked;
use crate::{Node, Origin, Ticket};
use raftkv_kv::entry::op::{Op, Ops};
use raftkv_kv::{Command, Expiry, FLOOR_LEVEL, FeatureLevel, Grant, NeedsSum, Stamp};
use raftkv_raft::{Bytes, Index, Term};

/// The longest write of a run.
pub const RUN_WRITE_BYTES_MAX: usize = 4096;

/// What holds for all writes of a run. It is valid only until the node gets any other input.
#[derive(Debug)]
pub struct WriteRun {
    client: u64,
    users: Index,
    /// No key or value of such a write exceeds the limit of any member.
    write_bytes_max: usize,
    level: FeatureLevel,
    /// What the store and the pending writes may grow to before they need a check.
    pending_bytes_max: usize,
    stamp: Stamp,
    /// See [`Node::order_token`].
    pub order_token: Term,
}

/// A write that [`Node::propose_in_run`] takes.
#[derive(Debug)]
pub struct RunWrite(Checked);

impl RunWrite {
    /// The approximate length of the answer in bytes.
    pub fn answer_bytes(&self) -> usize {
        self.0.answer_bytes
    }
}

impl Node {
    /// Whether nothing about this node but the gate would delay or refuse a write of its own client.
    #[inline]
    pub(super) fn is_ready_for(&mut self, client: u64, users: Index) -> bool {
        self.raft.is_leader()
            && self.executes_at_once_for(client)
            && self.queue.is_empty()
            && !self.queue.defers_writes
            && !self.is_stalled()
            && !self.raft.is_removed()
            && !self.machine.has_one_writer()
            && !self.is_short_of_memory()
            && !self.capacity.is_disk_low()
            && Grant::decode(users).is_some_and(|grant| self.machine.users().honour(grant))
    }

    /// `users` is as in [`Node::request_as`]. `None`: this client's writes need all checks now.
    #[inline]
    pub fn begin_write_run(&mut self, client: u64, users: Index) -> Option<WriteRun> {
        if !self.is_ready_for(client, users) {
            return None;
        }
        let limits = self.limits.smallest().limits;
        let store_bytes_max = self.capacity.store_bytes_max().unwrap_or(usize::MAX);
        let allowance_bytes = self.allowance_for(&Checked::default());
        Some(WriteRun {
            client,
            users,
            write_bytes_max: RUN_WRITE_BYTES_MAX
                .min(limits.key_bytes_max.min(limits.value_bytes_max) as usize),
            level: self.raft.membership().level.max(FLOOR_LEVEL),
            pending_bytes_max: store_bytes_max
                .saturating_sub(self.capacity.counted_bytes(self.machine.store())),
            stamp: Stamp { now_ms: self.now_ms(), allowance_bytes },
            order_token: self.raft.term(),
        })
    }

    /// `None`: the run ends before this write.
    #[inline]
    pub fn check_in_run(&self, run: &WriteRun, bytes: &[u8]) -> Option<RunWrite> {
        let (store, times) = (self.machine.store(), self.times());
        if bytes.len() > run.write_bytes_max
            || self.writes.growth_bytes() >= run.pending_bytes_max
            || times.next_expiry_ms <= times.now_ms
            || self.is_gate_taken()
        {
            return None;
        }
        let command = Command::decode(bytes).ok()?;
        let Command::Write { request: None, op } = &command else { return None };
        let (Ops::One(step), level) = (op.ops(), Command::level(bytes)) else { return None };
        let is_short = match &step.op {
            Op::Set { expiry, .. } | Op::Expire { expiry, .. } => {
                !matches!(expiry, Expiry::Lease(_))
            }
            Op::Remove { .. } | Op::Increment { .. } | Op::SetMany(_) | Op::RemoveMany(_) => true,
            Op::Command(it) => !it.builds_from_keys(),
            _ => false,
        };
        if !is_short || level > run.level || self.index_cost_of(&command, bytes) > 0 {
            return None;
        }
        let mut needs = NeedsSum::default();
        needs.add(&step, store);
        let checked = Checked {
            answer_bytes: step.answer_bytes(store, &self.config.limits.ordinary()),
            heavy_work: if Command::may_be_heavy(bytes) { needs.total().work } else { 0 },
            needs: needs.total(),
            growth_bytes: self.growth_of(&command, bytes),
            earliest_expiry_ms: Command::may_set_times(bytes)
                .then(|| step.op.earliest_expiry(times)),
            ..Checked::default()
        };
        debug_assert_eq!(
            self.check_command(bytes, crate::checks::Writer::Client).as_ref(),
            Ok(&checked),
            "a run skips only checks that pass"
        );
        Some(RunWrite(checked))
    }

    /// Returns the last index of the log.
    #[inline]
    pub fn propose_in_run(
        &mut self,
        run: &WriteRun,
        ticket: Ticket,
        command: Bytes,
        RunWrite(checked): &RunWrite,
    ) -> Index {
        let origin = Origin::Client { ticket, users: run.users, arrival: self.next_id() };
        let caller = Caller::Own { client: run.client, script: None };
        self.append_write(origin, command, checked, caller, run.stamp);
        self.raft.log().last().index
    }
}
