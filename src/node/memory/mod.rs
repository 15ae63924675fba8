//! What a node allows, given the memory that its process uses. The caller measures that, and passes it
//! in like the time.
//!
//! | resident memory | what happens |
//! |---|---|
//! | below 13/16 of the limit | the store grows, and large work borrows what is free |
//! | from there on | growth is refused, and what frees memory takes precedence over writes |
//! | 15/16 | nothing is free: large requests are refused, and connections give memory back |
//!
//! The eighth between these two marks holds the reply with the longest value, so a full store drains.
//! A follower cannot refuse entries, so it reports how far it is beyond the first mark, and the leader
//! then acts as if it were that far itself.

mod builders;
pub(super) mod cache;
pub(super) mod defragmentation;
pub(super) mod eviction;
pub(super) mod growth;
pub(super) mod indexes;
pub(super) mod recency;
pub(super) mod throttling;

use super::Node;
use super::answers::failure;
use super::checks::Checked;
use super::memory::defragmentation::{Defragmentation, HeapUsage};
use raftkv_kv::entry::op::Op;
use raftkv_kv::redis::Bounds;
use raftkv_kv::{
    Command, Expiry, Failure, FailureCode, ITEM_BYTES, ReadOp, STORE_IS_FULL, ScriptGrowth, Stamp,
    Stay, Store,
};
use raftkv_raft::{Index, QUEUED_BYTES_MAX};
use std::cell::Cell;

/// What a command may build or reply however little is free. The last sixteenth has space for that.
const ALLOWANCE_BYTES_MIN: usize = Bounds::ALLOWANCE_BYTES_MIN;
/// A large entry is in the log, and once more while it is received or synced.
const ENTRY_COPIES: usize = 2;
/// The arguments of a script are also in the interpreter. Its call takes the place of the bytes that
/// were received, which the last measurement has counted.
const SCRIPT_COPIES: usize = 1;
/// No shorter write needs more than [`ALLOWANCE_BYTES_MIN`] for what is in it.
const SHORT_WRITE_BYTES: usize = 32 * 1024;
/// What a step of a transaction takes while it is applied: its undo, its change and its outcome.
pub(super) const STEP_BYTES: usize = 400;
/// The same for a step that adds nothing, and whose undo is within the allowance.
const OUTCOME_BYTES: usize = 128;

/// What a node takes without any data.
const PROGRAM_BYTES: usize = 16 * 1024 * 1024;
/// A table has places for at least this much (`kv/table/segments.rs`).
pub(super) const STORE_BYTES_MAX: usize = (1_usize << 30).saturating_mul(128);

/// What the caller has measured, and what the other voters have reported.
#[derive(Debug, Clone, Copy)]
pub struct MemoryUsage {
    pub limit_bytes: usize,
    pub resident_bytes: usize,
    /// The part of that which is the kernel's, and not the process's.
    pub kernel_bytes: usize,
    /// The lowest limit of the other voters.
    pub voters_limit_bytes: Option<usize>,
    /// The highest [`Node::memory_pressure_bytes`] among them.
    pub voters_pressure_bytes: usize,
    /// How much more their connections take than those of this node, at most.
    pub voters_extra_bytes: usize,
    /// A client is being sent what it has removed, which must not be given up.
    pub sends_removed: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Memory {
    limit_bytes: usize,
    /// The lowest limit of all voters.
    lowest_limit_bytes: usize,
    /// With what was promised to large replies since it was measured.
    resident_bytes: Cell<usize>,
    process_bytes: usize,
    /// The last entry that was applied when it was measured.
    applied: Index,
    store_bytes: usize,
    /// The largest size of the store whose memory may still be resident. Deleted keys leave gaps, so the
    /// store may grow to that size again.
    largest_store_bytes: usize,
    /// The resident memory before the present snapshot, or the present freeing of garbage, has begun.
    quiet_resident_bytes: usize,
    /// The resident memory without a rise that ends by itself ([`Node::has_passing_memory`]).
    settled_bytes: usize,
    voters_pressure_bytes: usize,
    voters_extra_bytes: usize,
    sends_removed: bool,
    /// This node or a follower is beyond the growth mark, even if only for a moment.
    is_short: bool,
    store_bytes_max: Option<usize>,
    defragmentation: Defragmentation,
}

impl Memory {
    /// The size beyond which the store may not grow now, if memory is short.
    #[inline]
    pub fn store_bytes_max(&self) -> Option<usize> {
        self.store_bytes_max
    }

    /// The size beyond which a cache is evicted, if memory is short. The buffers of one large request
    /// lower the limit of the store by far more than they take.
    pub fn eviction_mark(&self) -> Option<usize> {
        let beyond = self.resident_bytes.get().saturating_sub(growth_mark(self.limit_bytes));
        let beyond = beyond.max(self.voters_pressure_bytes);
        Some(self.store_bytes_max?.max(self.largest_store_bytes.saturating_sub(beyond)))
    }

    /// The share of the store at a voter that has less memory than this node.
    #[inline]
    pub fn smaller_store_share(&self) -> Option<usize> {
        (self.lowest_limit_bytes < self.limit_bytes).then(|| store_share(self.lowest_limit_bytes))
    }

    /// What is free for an entry at every voter. They have the same state, and so use about as much.
    /// The copies of a key share their memory only until the next start, so they count in full.
    #[inline]
    fn free_bytes_of_all(&self) -> usize {
        let used_bytes = self.resident_bytes.get().max(self.store_bytes + PROGRAM_BYTES / 2);
        (self.lowest_limit_bytes / 16 * 15).saturating_sub(used_bytes)
    }

    /// A write that drains the store may use memory up to 31/32 of the limit, like a script. That
    /// counts from the growth mark at least, because followers report no pressure below it.
    fn draining_bytes(&self) -> usize {
        let of_followers = growth_mark(self.lowest_limit_bytes) + self.voters_pressure_bytes;
        (self.lowest_limit_bytes / 32 * 31)
            .saturating_sub(self.resident_bytes.get().max(of_followers))
    }

    /// As in Redis, the last write may take the store beyond its limit, but only to this size. Otherwise
    /// too little memory would be left for the requests that drain it.
    fn overfull_bytes(&self) -> usize {
        store_share(self.lowest_limit_bytes) + self.lowest_limit_bytes / 16
    }

    /// Whether this limit of the store follows from the memory.
    pub fn gives(&self, bytes_max: usize) -> bool {
        self.store_bytes_max() == Some(bytes_max) || bytes_max == store_share(self.limit_bytes)
    }

    /// A node that began beyond its limit does not count, because it has to drain.
    fn is_nearly_used_up(&self) -> bool {
        self.free_bytes() < self.limit_bytes / 64 && self.resident_bytes.get() < self.limit_bytes
    }

    #[inline]
    fn free_bytes(&self) -> usize {
        (self.limit_bytes / 16 * 15).saturating_sub(self.resident_bytes.get())
    }
}

/// Whether an existing key gets its first lifetime. As in Redis, a full store allows that.
fn adds_expiry_time(op: &Op<'_>, store: &Store, now_ms: u64) -> bool {
    let (Op::Expire { key, expiry, .. } | Op::Set { key, expiry, .. }) = *op else { return false };
    let is_ahead = match expiry {
        Expiry::After(ms) => ms > 0,
        Expiry::At(ms) => ms > now_ms as i64,
        Expiry::Lease(_) => true,
        Expiry::Never | Expiry::Keep => false,
    };
    is_ahead && store.stay_of(key) == Some(Stay::FOREVER)
}

fn check_need(needed: usize, free: usize) -> Result<(), Failure> {
    if needed <= free {
        return Ok(());
    }
    let message = format!(
        "{STORE_IS_FULL} for a request of this size: it needs {needed} bytes of memory, and {free} \
         are free (--memory-limit); nothing was done, delete keys or send less at a time"
    );
    Err(failure(FailureCode::Overloaded, message))
}

/// From this much resident memory on, the store does not grow.
fn growth_mark(limit_bytes: usize) -> usize {
    limit_bytes / 16 * 13
}

/// How far the store may grow into the gaps that deleted keys have left. New keys may not fit into them,
/// so this shrinks to nothing as resident memory goes further `beyond` the growth mark.
fn refillable_bytes(largest_store_bytes: usize, beyond: usize, limit_bytes: usize) -> usize {
    let (tolerated, slope) = (limit_bytes / 64, limit_bytes / 16);
    let left = slope.saturating_sub(beyond.saturating_sub(tolerated));
    (largest_store_bytes as u128 * left as u128 / slope.max(1) as u128) as usize
}

/// The default of `--store-bytes-max` at this memory limit.
pub fn store_share(limit_bytes: usize) -> usize {
    growth_mark(limit_bytes).saturating_sub(PROGRAM_BYTES).min(STORE_BYTES_MAX)
}

/// The lowest memory limit at which the store may have this size.
pub fn memory_needed(store_bytes: usize) -> usize {
    (store_bytes + PROGRAM_BYTES).div_ceil(13) * 16
}

/// What to log once a load takes more than a store can reach under this limit. The history, the log and
/// the allocator take memory too, so the kernel may end the process before [`check_data_fit`] does.
pub fn load_warning(loaded_bytes: usize, limit_bytes: usize) -> Option<String> {
    (loaded_bytes + PROGRAM_BYTES / 2 > limit_bytes / 16 * 14).then(|| {
        let [loaded, limit] = [loaded_bytes, limit_bytes].map(|bytes| bytes.div_ceil(1 << 20));
        format!(
            "loading the data takes {loaded} MiB so far, and --memory-limit is {limit} MiB. If this \
             node is killed now, nothing is lost: start it with more memory"
        )
    })
}

/// Fails once the data that a node has loaded leave it too little to run. All of them have about
/// `whole_bytes`.
pub fn check_data_fit(
    loaded_bytes: usize,
    whole_bytes: usize,
    limit_bytes: usize,
) -> Result<(), String> {
    if loaded_bytes + PROGRAM_BYTES / 2 <= limit_bytes / 32 * 31 {
        return Ok(());
    }
    let needed_bytes = memory_needed(whole_bytes);
    let [whole, needed, limit] =
        [whole_bytes, needed_bytes, limit_bytes].map(|bytes| bytes.div_ceil(1 << 20));
    Err(format!(
        "the data do not fit into memory: they take about {whole} MiB or more, for which a node needs \
         {needed} MiB or more, and --memory-limit is {limit} MiB. Nothing was lost; start with more \
         memory"
    ))
}

impl growth::Capacity {
    /// The bounds of a command that only reads. A reply takes twice its length while its buffer is
    /// resized.
    pub(super) fn bounds_of_read(&self) -> Bounds {
        let Some(memory) = &self.memory else { return Bounds::MAX };
        let bytes = memory.free_bytes() / 2;
        Bounds::allowance(bytes.max(ALLOWANCE_BYTES_MIN))
    }
}

impl Node {
    pub fn set_memory(&mut self, usage: MemoryUsage) {
        let MemoryUsage { limit_bytes, resident_bytes, .. } = usage;
        let voters_pressure_bytes =
            if self.raft.is_leader() { usage.voters_pressure_bytes } else { 0 };
        let store = self.machine.store();
        let (store_bytes, reserved_bytes) =
            (store.stored_bytes(), self.capacity.known_reserved_bytes(store));
        let before = self.capacity.memory.as_ref();
        let largest = before.map_or(0, |it| it.largest_store_bytes);
        let mut largest = largest.min(resident_bytes + reserved_bytes);
        if before.is_none_or(|it| it.store_bytes_max.is_none()) {
            largest = largest.max(store_bytes + reserved_bytes);
        }
        let busy = before.filter(|_| self.is_reclaiming_memory());
        let of_voters = Some(voters_pressure_bytes).filter(|bytes| *bytes > 0);
        let passing = before.filter(|_| !usage.sends_removed && self.has_passing_memory());
        let settled_bytes =
            passing.map_or(resident_bytes, |it| it.settled_bytes.min(resident_bytes));
        let beyond =
            (settled_bytes + reserved_bytes).checked_sub(growth_mark(limit_bytes)).max(of_voters);
        self.capacity.memory = Some(Memory {
            limit_bytes,
            lowest_limit_bytes: usage.voters_limit_bytes.unwrap_or(usize::MAX).min(limit_bytes),
            resident_bytes: Cell::new(resident_bytes),
            process_bytes: resident_bytes - usage.kernel_bytes,
            applied: self.machine.applied(),
            store_bytes,
            largest_store_bytes: largest,
            quiet_resident_bytes: busy.map_or(resident_bytes, |it| it.quiet_resident_bytes),
            settled_bytes,
            is_short: beyond.is_some() || resident_bytes >= growth_mark(limit_bytes),
            voters_pressure_bytes,
            voters_extra_bytes: usage.voters_extra_bytes,
            sends_removed: usage.sends_removed,
            defragmentation: before.map(|it| it.defragmentation).unwrap_or_default(),
            store_bytes_max: beyond.map(|beyond| refillable_bytes(largest, beyond, limit_bytes)),
        });
    }

    /// Whether a result stands beside the value that it replaces, or such a value is being freed. Later
    /// entries wait or are throttled meanwhile, so the store keeps its limit.
    fn has_passing_memory(&self) -> bool {
        (self.is_applying_aside() || self.machine.store().is_freeing())
            && !self.machine.is_taking_snapshot()
    }

    /// Whether an entry is half applied whose overhead is its reply, its result or its undo.
    fn is_applying_aside(&self) -> bool {
        self.machine.is_applying() && !self.machine.is_adding_elements()
    }

    /// Whether much memory has become free since the last measurement, at a node that is short of it.
    pub fn has_freed_memory(&self) -> bool {
        let had_passing = |it: &Memory| {
            it.is_short && it.resident_bytes.get() > it.settled_bytes + it.limit_bytes / 64
        };
        (self.is_memory_promised() && self.largest_unapplied_bytes() == 0)
            || (self.capacity.memory.as_ref().is_some_and(had_passing)
                && !self.has_passing_memory())
    }

    /// How far this node is beyond the mark at which the store must not grow, without the
    /// `borrowed_bytes` that its connections can give back. The leader obeys that. A node that replays
    /// its log reports nothing, because it has old data, and neither does one with a small store.
    pub fn memory_pressure_bytes(&self, borrowed_bytes: usize) -> usize {
        let Some(memory) = &self.capacity.memory else { return 0 };
        let is_filled = self.machine.store().stored_bytes() > memory.limit_bytes / 4;
        if !(is_filled || memory.sends_removed) || !self.has_caught_up_once() {
            return 0;
        }
        memory.settled_bytes.saturating_sub(borrowed_bytes + growth_mark(memory.limit_bytes))
    }

    /// Once per turn, after [`Node::set_memory`]. Connections hold `held_bytes`.
    pub fn defragment(&mut self, held_bytes: usize) {
        // What such an entry takes are no gaps. A pass would only take memory beside it.
        let (is_awaited, is_in_vain) = (self.awaits_defragmentation(), self.is_applying_aside());
        let Some(memory) = &mut self.capacity.memory else { return };
        let (store, resident_bytes) = (self.machine.store(), memory.resident_bytes.get());
        // Gaps are not worth any time while nearly all memory is free.
        let is_ample = resident_bytes < memory.limit_bytes / 8;
        if (is_ample && !memory.defragmentation.is_running()) || is_in_vain {
            return;
        }
        let data_bytes = store.stored_bytes() + store.reclaimable_bytes() + store.history().bytes();
        let known_bytes = data_bytes + self.raft.log().bytes_in_memory() + held_bytes;
        let usage = HeapUsage {
            resident_bytes,
            data_bytes,
            overhead_bytes: resident_bytes.saturating_sub(known_bytes),
            is_scarce: resident_bytes > memory.limit_bytes / 16 * 11,
            is_tight: self.machine.is_applying() && resident_bytes > memory.limit_bytes / 16 * 14,
            is_awaited,
        };
        memory.defragmentation.go_on(&mut self.machine, &usage, self.now_ticks);
    }

    /// The log may hold more data than this node has memory for, if its limit was lowered. Indexes do
    /// not count, because they give way.
    pub fn check_data_fit(&self) -> Result<(), String> {
        let Some(memory) = self.capacity.memory.as_ref().filter(|it| it.free_bytes() == 0) else {
            return Ok(());
        };
        check_data_fit(self.key_bytes(), self.key_bytes(), memory.limit_bytes)
    }

    /// The [`load_warning`] of a node that replays its log, or catches up after its start.
    pub fn load_warning(&self) -> Option<String> {
        let limit_bytes = self.memory_limit_bytes().filter(|_| !self.has_caught_up_once())?;
        load_warning(self.key_bytes(), limit_bytes)
    }

    fn key_bytes(&self) -> usize {
        self.machine.store().stored_bytes() - self.machine.store().index_bytes()
    }

    pub fn memory_limit_bytes(&self) -> Option<usize> {
        self.capacity.memory.as_ref().map(|memory| memory.limit_bytes)
    }

    pub fn is_defragmenting(&self) -> bool {
        self.capacity.memory.as_ref().is_some_and(|memory| memory.defragmentation.is_running())
    }

    pub(super) fn hurries_defragmentation(&self) -> bool {
        self.capacity.memory.as_ref().is_some_and(|memory| memory.defragmentation.is_urgent())
    }

    /// Whether the rest of an entry waits for the end of a pass, because it could use up the memory.
    #[inline]
    pub(super) fn awaits_defragmentation(&self) -> bool {
        self.machine.is_adding_elements()
            && self.hurries_defragmentation()
            && self.capacity.memory.as_ref().is_some_and(Memory::is_nearly_used_up)
    }

    /// The memory that large work may still take. Without a measurement, nothing limits it.
    #[inline]
    pub fn free_memory_bytes(&self) -> usize {
        self.capacity.memory.as_ref().map_or(usize::MAX, Memory::free_bytes)
    }

    /// The last entry whose effect on the memory is known.
    #[inline]
    pub(super) fn measured_index(&self) -> Index {
        self.capacity.memory.as_ref().map_or(Index::MAX, |memory| memory.applied)
    }

    /// Whether an entry that is half applied is about to pass the limit. Unlike clients, it cannot be
    /// refused any more.
    pub fn is_entry_out_of_memory(&self) -> bool {
        self.machine.is_applying() && self.is_at_last_reserve()
    }

    /// What is left up to the limit itself.
    #[inline]
    pub fn unused_memory_bytes(&self) -> usize {
        let unused = |it: &Memory| it.limit_bytes.saturating_sub(it.resident_bytes.get());
        self.capacity.memory.as_ref().map_or(usize::MAX, unused)
    }

    /// Whether memory has grown during the present reclaiming, to halfway between the two marks. A node
    /// that was there before, for example because of its clients, is not in danger.
    pub(super) fn is_memory_critical(&self) -> bool {
        self.capacity.memory.as_ref().is_some_and(|memory| {
            let grown_bytes = memory.quiet_resident_bytes + memory.limit_bytes / 64;
            memory.resident_bytes.get() > grown_bytes.max(memory.limit_bytes / 16 * 14)
        })
    }

    /// Whether nothing is free until a client has read what its transaction has removed.
    #[inline]
    pub(super) fn is_used_up_by_reader(&self) -> bool {
        self.capacity.memory.as_ref().is_some_and(|it| it.sends_removed && it.free_bytes() == 0)
    }

    /// Whether even removals have to wait for that client.
    pub(super) fn is_at_last_reserve(&self) -> bool {
        self.capacity
            .memory
            .as_ref()
            .is_some_and(|it| it.resident_bytes.get() > it.limit_bytes / 32 * 31)
    }

    /// What connections have to give back, so that something is free again.
    pub fn overdrawn_memory_bytes(&self) -> usize {
        let beyond = |it: &Memory| it.resident_bytes.get().saturating_sub(it.limit_bytes / 16 * 15);
        self.capacity.memory.as_ref().map_or(0, beyond)
    }

    /// What a script may take while it runs: all that is free. It gives that back within its turn, so it
    /// may pass the mark at which connections are closed. So scripts drain a store when nothing is free.
    pub fn script_memory_bytes(&self) -> Option<usize> {
        let memory = self.capacity.memory.as_ref()?;
        let free =
            (memory.lowest_limit_bytes / 32 * 31).saturating_sub(memory.resident_bytes.get());
        Some(free.max(ALLOWANCE_BYTES_MIN))
    }

    /// The resident memory of the process at the last measurement.
    pub fn process_bytes(&self) -> usize {
        self.capacity.memory.as_ref().map_or(0, |memory| memory.process_bytes)
    }

    pub fn is_short_of_memory(&self) -> bool {
        self.capacity.memory.as_ref().is_some_and(|memory| memory.is_short)
    }

    /// Whether the old values that the running snapshot keeps could exhaust the memory.
    #[inline]
    pub fn hurries_snapshot(&self) -> bool {
        self.is_short_of_memory() && self.machine.is_taking_snapshot()
    }

    /// What the next entry of this leader may build, and what it may reply.
    #[inline]
    pub fn allowance_bytes(&self) -> Option<usize> {
        let memory = self.capacity.memory.as_ref()?;
        Some(
            (memory.free_bytes_of_all() / 2).clamp(ALLOWANCE_BYTES_MIN, Stamp::ALLOWANCE_BYTES_MAX),
        )
    }

    /// The allowance of an entry, without what its own words will take.
    #[inline]
    pub(super) fn allowance_for(&self, write: &Checked) -> Option<usize> {
        if write.is_of_script {
            return Some(Stamp::MEASURED_BYTES);
        }
        let bytes = self.allowance_bytes()?.saturating_sub(write.running_bytes / 2);
        Some(bytes.max(ALLOWANCE_BYTES_MIN))
    }

    /// The bounds within which every node will apply a write of the script that runs now.
    pub fn bounds_of_script_write(&self) -> Bounds {
        Bounds::allowance(Stamp::MEASURED_BYTES)
    }

    /// The longest answer to a typed read. A client that reads in pages gets short ones.
    pub(super) fn answer_bytes_max(&self, op: &ReadOp) -> usize {
        let ordinary = op.answer_bytes_max(&self.config.limits.ordinary());
        match op.is_paged() {
            true => ordinary,
            false => {
                op.answer_bytes_max(&self.config.limits).min(self.free_memory_bytes()).max(ordinary)
            }
        }
    }

    /// Whether there is memory to copy a value of this length into a reply.
    #[inline]
    pub(super) fn reserve_for_reply(&self, bytes: usize) -> bool {
        bytes <= ALLOWANCE_BYTES_MIN || self.reserve_memory(bytes)
    }

    /// Counts memory that is about to be used, until the next measurement, unless there is too little.
    pub(super) fn reserve_memory(&self, bytes: usize) -> bool {
        let Some(memory) = &self.capacity.memory else { return true };
        let resident_bytes = memory.resident_bytes.get() + bytes;
        // Beyond 15/16, the connections with the other replies would be closed. Only a store that takes
        // most of the memory needs that space for a single reply.
        let is_filled = self.machine.store().stored_bytes() > memory.limit_bytes / 2;
        let fits = resident_bytes <= memory.limit_bytes / 32 * if is_filled { 31 } else { 30 };
        if fits {
            memory.resident_bytes.set(resident_bytes);
        }
        fits
    }

    /// Refuses a write unless there is memory for its copies, and for the keys and elements in it. The
    /// allowance covers only what an entry builds from the store.
    #[inline]
    pub(super) fn check_memory_for(
        &self,
        command: &Command<'_>,
        bytes: usize,
        is_of_script: bool,
    ) -> Result<(), Failure> {
        let is_plain = bytes < SHORT_WRITE_BYTES && !self.is_short_of_memory();
        if is_plain { Ok(()) } else { self.check_memory_for_steps(command, bytes, is_of_script) }
    }

    fn check_memory_for_steps(
        &self,
        command: &Command<'_>,
        bytes: usize,
        is_of_script: bool,
    ) -> Result<(), Failure> {
        let (mut built_bytes, mut running_bytes, mut adds_bookkeeping) = (0, 0, false);
        let only_removes = matches!(command, Command::Write { op, .. } if !op.grows());
        let step_bytes = if only_removes { OUTCOME_BYTES } else { STEP_BYTES };
        if let Command::Write { op, .. } = command {
            let (ops, now_ms) = (op.ops(), self.now_ms());
            ops.for_each_step(|step| {
                let store = self.machine.store().database(step.db);
                adds_bookkeeping |=
                    store.is_some_and(|store| adds_expiry_time(&step.op, store, now_ms));
                if let Op::Command(command) = step.op {
                    let expires_at_once = command.expires_at_once(now_ms);
                    adds_bookkeeping |= command.adds_bookkeeping() && !expires_at_once;
                    built_bytes += if expires_at_once { 0 } else { command.element_bytes(store) };
                    running_bytes = command.running_bytes().max(running_bytes);
                }
                built_bytes += match step.op {
                    Op::SetMany(pairs) => pairs.count() / 2 * STEP_BYTES,
                    Op::Watch { .. } => 0,
                    _ => step_bytes,
                };
            });
        }
        if adds_bookkeeping && self.capacity.memory.as_ref().is_some_and(Memory::is_nearly_used_up)
        {
            let message = format!(
                "{STORE_IS_FULL}, and has no memory for more pending entries, expiry times or names \
                 (--memory-limit); nothing was done, acknowledge or delete entries"
            );
            return Err(failure(FailureCode::Overloaded, message));
        }
        if is_of_script {
            return Ok(());
        }
        let copies = if only_removes { ENTRY_COPIES } else { self.request_copies() };
        let further_bytes = built_bytes + running_bytes;
        // That leaves space for its undo, or for a request that another node sends meanwhile.
        let spare_bytes = bytes.max(ALLOWANCE_BYTES_MIN);
        let needed_bytes = bytes * copies + further_bytes + self.writes.growth_bytes();
        let may_drain = |memory: &Memory| needed_bytes + spare_bytes <= memory.draining_bytes();
        if only_removes && !adds_bookkeeping && self.capacity.memory.as_ref().is_some_and(may_drain)
        {
            return Ok(());
        }
        self.check_free_memory(bytes, copies, further_bytes)
    }

    /// A request that adds to the store is there too, and a follower has it on its way in both
    /// directions.
    fn request_copies(&self) -> usize {
        ENTRY_COPIES + self.raft.membership().members.len().min(3)
    }

    /// Refuses a script that has run unless every node has the memory for its entry. That has the steps,
    /// which add `built_bytes` to the store, and the reply.
    pub fn check_memory_for_effects(
        &self,
        steps_bytes: usize,
        reply_bytes: usize,
        built_bytes: usize,
    ) -> Result<(), Failure> {
        let entry_bytes = steps_bytes + reply_bytes;
        // Beside the entry, one after the other: two forms of its steps while it is made, its copy on
        // the way to the disk, and its results with the reply as an outcome and in the client's outbox.
        let mut beside_bytes =
            (2 * steps_bytes).max(entry_bytes).max(built_bytes + 2 * reply_bytes);
        if let Some(memory) = &self.capacity.memory
            && built_bytes > steps_bytes + ALLOWANCE_BYTES_MIN
        {
            beside_bytes = beside_bytes.max(built_bytes + memory.voters_extra_bytes);
        }
        self.check_free_memory(entry_bytes, 1, beside_bytes)
    }

    /// Refuses a script that has run, and whose `growth` would leave too little memory to drain. As in
    /// Redis, the limit of the store does not stop a script that has begun to write. A worker reserves
    /// a job before it removes it, so a move needs only the memory: a refusal would stop its queue.
    pub fn check_script_growth(&self, growth: ScriptGrowth) -> Result<(), Failure> {
        let Some(memory) = &self.capacity.memory else { return Ok(()) };
        let pending_bytes = self.writes.growth_bytes();
        if self.is_store_full() {
            let free = memory.draining_bytes().saturating_sub(pending_bytes + ALLOWANCE_BYTES_MIN);
            check_need(growth.bytes(), free)?;
        } else if growth.bytes() <= ALLOWANCE_BYTES_MIN {
            return Ok(());
        }
        let kept_bytes = self.machine.store().stored_bytes() + pending_bytes;
        let free = memory.overfull_bytes().saturating_sub(kept_bytes);
        if growth.is_move() { Ok(()) } else { check_need(growth.bytes(), free) }
    }

    /// Refuses the call of a script unless there is memory to store its arguments.
    pub(super) fn check_memory_for_call(&self, bytes: usize) -> Result<(), Failure> {
        self.check_free_memory(bytes, self.request_copies(), bytes * SCRIPT_COPIES)
    }

    fn check_free_memory(
        &self,
        entry_bytes: usize,
        copies: usize,
        further_bytes: usize,
    ) -> Result<(), Failure> {
        if entry_bytes + further_bytes < QUEUED_BYTES_MAX {
            return Ok(());
        }
        let needed = entry_bytes * copies + further_bytes;
        let free = self.capacity.memory.as_ref().map_or(usize::MAX, Memory::free_bytes_of_all);
        check_need(needed, free.saturating_sub(self.writes.growth_bytes()))
    }

    /// What a write may add to the store until it is applied. `encoded` is the same command.
    #[inline]
    pub(super) fn growth_of(&self, command: &Command<'_>, encoded: &[u8]) -> usize {
        let store = self.machine.store();
        match self.capacity.store_bytes_max().filter(|_| self.raft.is_leader()) {
            None => 0,
            // Far from the limit, a plain write is not worth a lookup.
            Some(max) if !Command::may_be_heavy(encoded) && self.is_far_below(max) => {
                ITEM_BYTES + encoded.len()
            }
            Some(_) => command.growth_bytes(store),
        }
    }

    /// Whether the store stays below this size even if all that clients may have in flight are new keys.
    #[inline]
    fn is_far_below(&self, bytes_max: usize) -> bool {
        const MARGIN_BYTES: usize = 256 * 1024 * 1024;
        self.machine.store().stored_bytes() + MARGIN_BYTES < bytes_max
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;

    #[test]
    fn a_write_that_turns_a_packed_set_into_a_tree_counts_as_that_tree() {
        let mut node = leader();
        let members: String = (0..512).map(|number| format!(" {number}")).collect();
        send_many(&mut node, 100, |number| format!("sadd s{number}{members}"));
        finish(&mut node);
        let limit = node.machine().store().stored_bytes() + 100_000;
        node.limit_store(Some(limit));
        send_many(&mut node, 100, |number| format!("sadd s{number} 512"));
        finish(&mut node);
        assert!((limit - 70_000..limit + 10_000).contains(&node.machine().store().stored_bytes()));
    }

    #[test]
    fn pipelined_builders_stop_at_the_limit_whatever_they_read() {
        type Builder = fn(usize) -> String;
        let cases: [(&str, Builder); 9] = [
            ("", |it| format!("sunionstore s{} s{it} s30", it + 1)),
            ("", |it| format!("copy s{it} s{} replace", it + 1)),
            ("", |it| format!("sort s30 by nosort get h*->f store d{it}")),
            ("", |it| format!("sunionstore d{it} {}s0", "none ".repeat(100))),
            ("", |it| format!("sunionstore d{it} long")),
            ("rename s0 new", |it| format!("sunionstore d{it} new")),
            ("rpoplpush list new", |it| format!("copy new d{it}")),
            ("rename h1 a; rename a b", |it| format!("copy b d{it}")),
            ("swapdb 0 1", |it| format!("copy other d{it}")),
        ];
        for (moves, builder) in cases {
            let mut node = leader();
            send_many(&mut node, 31, |it| format!("sadd s{it} 1"));
            send_many(&mut node, 1000, |it| format!("sadd s0 {it:01000}"));
            for head in ["hset h1 f", "sadd long", "rpush list", "rpush other"] {
                send(&mut node, &format!("{head} {}", "x".repeat(MIB)));
            }
            send(&mut node, "move other 1");
            finish(&mut node);
            node.limit_store(Some(16 * MIB));
            moves.split_terminator("; ").for_each(|line| send(&mut node, line));
            send_many(&mut node, 29, builder);
            // Each entry takes several turns, so writes are released while some are still pending.
            node.limit_entry_work(100_000);
            finish(&mut node);
            let bytes = node.machine().store().stored_bytes();
            assert!((15 * MIB..19 * MIB).contains(&bytes), "{moves}; {}: {bytes}", builder(0));
        }
    }

    #[test]
    fn an_expiry_time_that_has_passed_removes_although_no_memory_is_left() {
        let mut node = leader();
        send_many(&mut node, 3, |it| format!("hset h{it} f 1"));
        finish(&mut node);
        measure(&mut node, 120);
        for line in ["hexpire h0 0 fields 1 f", "hexpireat h1 0 fields 1 f"] {
            send(&mut node, line);
        }
        let before = node.raft().log().last().index;
        send(&mut node, "hexpire h2 9 fields 1 f");
        assert_eq!(node.raft().log().last().index, before);
        finish(&mut node);
        assert_eq!(node.machine().store().key_count(), 1);
    }

    #[test]
    fn a_long_removal_is_taken_if_its_words_and_their_slices_fit() {
        let members: String = (1_000_000..1_265_000).map(|it| format!(" job:{it}")).collect();
        let are_taken = [104, 106].map(|mib| {
            let mut node = leader();
            send(&mut node, "sadd s job:1264999");
            finish(&mut node);
            measure(&mut node, mib);
            let before = node.raft().log().last().index;
            send(&mut node, &format!("srem s{members}"));
            node.raft().log().last().index > before
        });
        assert_eq!(are_taken, [true, false]);
    }

    #[test]
    fn a_large_entry_has_scarce_memory_for_itself_until_the_next_measurement_after_it() {
        for (mib, is_scarce) in [(100, true), (20, false)] {
            let mut node = leader();
            measure(&mut node, mib);
            send(&mut node, &format!("srem s{}", format!(" {:01000}", 0).repeat(2000)));
            measure(&mut node, mib);
            finish(&mut node);
            assert_eq!(node.is_memory_promised(), is_scarce);
            measure(&mut node, mib);
            assert!(!node.is_memory_promised());
        }
    }

    #[test]
    fn a_script_grows_a_full_store_up_to_one_ceiling_and_moves_jobs_until_no_memory_is_left() {
        let mut node = leader();
        node.limit_store(Some(1));
        let is_taken = |node: &mut crate::Node, resident_mib, freed_bytes| {
            measure(node, resident_mib);
            let mut growth = raftkv_kv::ScriptGrowth::default();
            growth.add_key(0, 900);
            growth.add_key(freed_bytes, 0);
            node.check_script_growth(growth).is_ok()
        };
        let cases = [(118, 0), (118, 500), (123, 500), (123, 900)];
        assert_eq!(
            cases.map(|(mib, freed)| is_taken(&mut node, mib, freed)),
            [true, true, false, true]
        );
        node.limit_store(None);
        measure(&mut node, 20);
        for part in 0..97 {
            send(&mut node, &format!("setrange s{part} {MIB} x"));
            finish(&mut node);
        }
        node.limit_store(Some(1));
        assert_eq!(
            cases.map(|(mib, freed)| is_taken(&mut node, mib, freed)),
            [false, true, false, true]
        );
    }

    #[test]
    fn the_store_keeps_its_limit_while_a_replaced_value_is_freed() {
        let mut node = leader();
        add_sorted_sets(&mut node, 100);
        measure(&mut node, 80);
        send_many(&mut node, 100, |number| format!("zremrangebyrank z{number} 0 -1"));
        let limits = [true, false].map(|is_freeing| {
            while node.machine().store().is_freeing() != is_freeing {
                turn(&mut node);
            }
            assert_eq!(node.has_freed_memory(), !is_freeing);
            measure(&mut node, 116);
            assert!(node.is_short_of_memory());
            node.capacity.store_bytes_max()
        });
        assert_eq!(limits, [None, Some(0)]);
    }

    /// Otherwise they are overhead from the start, and the gaps that they leave are no rise.
    #[test]
    fn deleted_collections_count_as_reclaimable_until_they_are_freed() {
        let mut node = leader();
        add_sorted_sets(&mut node, 100);
        let stored_bytes = node.machine().store().stored_bytes();
        send_many(&mut node, 100, |number| format!("zremrangebyrank z{number} 0 -1"));
        turn(&mut node);
        assert!(node.machine().store().reclaimable_bytes() > stored_bytes / 2);
        while node.machine().store().is_freeing() {
            turn(&mut node);
        }
        assert_eq!(node.machine().store().reclaimable_bytes(), 0);
    }
}
