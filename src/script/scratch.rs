//! Executes operations on a small state machine of its own, and collects those that change something as
//! the steps of one entry. So commands do in a script exactly what they do elsewhere, and nothing is
//! changed yet.

use super::clock::{Clock, Pulse};
use super::held_pops::ScriptHold;
use super::keys::{Keys, KnownKeys, Seen};
use super::memory::{LONG_BUFFER_BYTES, MemoryBudget, ProcessMemory};
use super::replay::CERTAIN_BYTES;
use raftkv_kv::entry::op::{Op, Ops, Step};
use raftkv_kv::redis::{Bounds, Db, Invocation, Keyspace, Reading, RedisOp, Run, Sees, Writing};
use raftkv_kv::{
    Budget, Cause, CollectionSize, EntryMoment, Failure, FeatureLevel, Found, Limits, Outcome,
    ReadOp, RecordedEntry, Refusal, StepBuffer, StepMark, StepOutcome, Store, TransactionStep,
    WriteOp, WrittenKey,
};
use raftkv_protocol::binary::{PEER_FRAME_BYTES_MAX, peer_frame_bytes_max};
use raftkv_protocol::redis::Published;
use raftkv_protocol::redis::resp::error_reply;
use raftkv_raft::Index;
use std::rc::Rc;
use std::time::Duration;

/// The work of a command between two looks at the clock.
const SLICE_WORK: u64 = 250_000;
/// A command allocates at most about one byte for so much work.
const WORK_PER_BYTE: u64 = 8;
/// The step of a command has so many bytes besides its words, unless it is the one held pop.
const STEP_HEAD_BYTES: usize = 36;
/// A removal that finds nothing becomes a step only while the entry has no more bytes than this.
const MISSED_BYTES_MAX: usize = 16 * 1024;
/// A recording keeps no longer reply of a script's command. An entry with only that step is executed.
const RECORDED_REPLY_BYTES_MAX: usize = 1024;

pub(super) const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";
/// Libraries know the first sentence from Redis.
pub(super) const OOM: &str =
    "OOM command not allowed when used memory > 'maxmemory'. the store is full";
const NO_LEASE: &str = "ERR a script cannot give another lease to a key";

/// What the node decides for everything that runs on one scratch.
#[derive(Debug, Clone, Copy)]
pub struct Setting {
    pub limits: Limits,
    /// In milliseconds of Unix time. The entry must be applied with the same.
    pub now_ms: u64,
    /// It should differ for each scratch.
    pub seed: u64,
    /// No write can come between the scripts and their entry.
    pub may_search: bool,
    /// The store has reached its limit.
    pub is_full: bool,
    /// The CPU time of all scripts together.
    pub time: Duration,
    /// The memory of all scripts together (`memory.rs`).
    pub memory_bytes: usize,
    pub process: Option<ProcessMemory>,
    /// If they change more keys, [`Effects::written`] is left empty.
    pub written_keys_max: usize,
    /// The bounds of their entry. A write that exceeded them here would be given up when it is applied.
    pub entry_bounds: Bounds,
}

impl Setting {
    /// The longest reply of a command, or of all scripts together. Their memory bounds it further.
    pub fn reply_bytes_max(&self) -> usize {
        let usual = self.limits.answer_bytes_max();
        // An entry has the reply beside the longest steps, and must fit into a frame between nodes.
        let in_entry =
            PEER_FRAME_BYTES_MAX.saturating_sub(peer_frame_bytes_max(&self.limits)) / 4 * 3;
        if self.process.is_some() { usual.max(in_entry) } else { usual }
    }
}

/// What scripts want to do, and what that depends on.
#[derive(Debug, Default)]
pub struct Effects {
    pub seen: Vec<Seen>,
    pub written: Vec<WrittenKey>,
    pub steps: StepBuffer,
    /// What the leader can install in place of executing their entry.
    pub recorded: Option<Box<RecordedEntry>>,
    pub published: Vec<Published>,
    /// What their entry adds to the store, without what it frees.
    pub built_bytes: usize,
    /// The most memory that they were found to use.
    pub peak_bytes: usize,
    pub growth: raftkv_kv::ScriptGrowth,
    /// `written` has every changed key, and the entry gives each a new version. That is not so after a
    /// flush, or after a change of a stream's consumer groups.
    pub is_predictable: bool,
    /// Their entry is far within every bound, so apply will not refuse it.
    pub is_certain: bool,
    pub has_searched: bool,
    /// The libraries are a part of the state, so even a function that uses no key has read.
    pub has_read_functions: bool,
    /// A script or one of its commands was refused because the store is full.
    pub lacks_space: bool,
    /// They have to run again when the whole log is applied.
    pub needs_applied_log: bool,
    /// They have to run again when the results of all unapplied entries are known.
    pub needs_replay: bool,
    /// They have to run again with these keys.
    pub(super) missing: Vec<Rc<[u8]>>,
}

impl Effects {
    /// Whether the reply depends on the state.
    pub fn has_read(&self) -> bool {
        !self.seen.is_empty() || self.has_searched || self.has_read_functions
    }
}

/// What counts towards the limits, in bytes.
#[derive(Debug, Clone, Copy, Default)]
struct Used {
    /// The operations that have become steps.
    written: usize,
    /// The work of the commands that write, which includes their searches.
    worked: usize,
    /// The same as the store counts it, and not in bytes.
    work: u64,
    /// What they have added to keys, as far as it is not in their steps.
    built: usize,
    /// The part of that which is in collections.
    results: usize,
    /// What apply counts for the commands that write: their replies, and what they build.
    replied: usize,
    /// The steps that change nothing ([`Scratch::keeps_miss`]).
    missed_steps: usize,
}

impl Used {
    fn add_write(&mut self, used: Bounds, work: u64, result_bytes: usize, reply_bytes: usize) {
        let built_bytes = used.built_bytes.max(result_bytes);
        self.work += work;
        self.worked += (used.work / WORK_PER_BYTE) as usize;
        self.built += built_bytes;
        self.results += result_bytes;
        self.replied += reply_bytes + built_bytes;
    }
}

/// The state at the beginning of a script.
pub(super) struct Mark {
    steps: StepMark,
    published: usize,
    used: Used,
}

pub struct Scratch<'a> {
    pub(super) setting: Setting,
    pub(super) keys: Keys<'a>,
    pub(super) clock: Rc<Clock>,
    pub(super) pulse: Pulse<'a>,
    pub(super) steps: StepBuffer,
    published: Vec<Published>,
    used: Used,
    /// The reply of the first step, if that is a command.
    first_reply: Option<Vec<u8>>,
    /// A command was stopped half way, so its script must fail even if it catches the error.
    failure: Option<String>,
    pub(super) has_read_functions: bool,
    pub(super) lacks_space: bool,
    pub hold: Option<ScriptHold<'a>>,
}

impl<'a> Scratch<'a> {
    /// `store` is empty, and [`Scratch::finish`] empties it again.
    pub fn new(
        setting: Setting,
        known: KnownKeys<'a>,
        store: &'a mut Store,
        pulse: Pulse<'a>,
    ) -> Self {
        let (steps, published, used) = Default::default();
        let clock = Rc::new(Clock::with_memory(
            setting.time,
            MemoryBudget::new(setting.memory_bytes, setting.process),
        ));
        let keys = Keys::new(known, store, setting.now_ms, Rc::clone(&clock));
        Scratch {
            setting,
            keys,
            clock,
            pulse,
            steps,
            published,
            used,
            first_reply: None,
            failure: None,
            has_read_functions: false,
            lacks_space: false,
            hold: None,
        }
    }

    /// Fails once the time is over.
    pub fn check_time(&self) -> Result<(), String> {
        check_time(&self.clock, self.pulse)
    }

    /// Fails if a command was refused for what all commands so far have taken together.
    pub fn check_exhaustion(&self) -> Result<(), String> {
        if self.is_over() {
            return Err(self.clock.error());
        }
        self.keys.exhaustion.get().cloned().map_or(Ok(()), Err)
    }

    pub fn is_over(&self) -> bool {
        self.clock.is_over()
    }

    pub fn finish(mut self) -> Effects {
        let mut effects = self.take_effects();
        // Executing a typed write costs no more than installing it.
        if effects.steps.steps().needs_collections() {
            let (steps, reply) = (effects.steps.steps().count(), self.first_reply.take());
            effects.recorded = self.record(&effects, steps, reply, Bounds::NONE);
        }
        self.keys.store.abandon_recording();
        effects
    }

    /// For an entry with so many `steps`, whose commands have stayed within these `bounds`.
    pub(super) fn record(
        &self,
        effects: &Effects,
        steps: usize,
        reply: Option<Vec<u8>>,
        bounds: Bounds,
    ) -> Option<Box<RecordedEntry>> {
        if !effects.is_predictable {
            return None;
        }
        let recording = self.keys.store.end_recording(&effects.written, self.used.work)?;
        Some(Box::new(RecordedEntry {
            recording,
            now_ms: self.setting.now_ms,
            bounds,
            steps,
            reply,
        }))
    }

    /// Empties the scratch.
    pub(super) fn take_effects(&mut self) -> Effects {
        let missing = std::mem::take(&mut self.keys.missing);
        let Keys { has_searched, needs_applied_log, needs_replay, .. } = self.keys;
        let Used { written: step_bytes, built, results, worked, replied, missed_steps, .. } =
            self.used;
        if missed_steps > 0 && missed_steps == self.steps.steps().count() {
            self.steps = StepBuffer::default();
        }
        let lists_written = self.keys.written_count() <= self.setting.written_keys_max;
        let is_predictable = lists_written && !self.keys.has_flushed() && !self.keys.has_amended;
        let (seen, written, growth) =
            self.keys.finish(lists_written, &|| self.clock.keep_pulse(self.pulse));
        let peak_bytes = self.clock.memory.peak_bytes();
        // A copy or a run of zeros takes no memory yet. A node that loads a string has it twice for a
        // moment.
        let loaded_bytes = built.min(growth.bytes()) + (built - results).min(growth.bytes());
        Effects {
            seen,
            written,
            steps: std::mem::take(&mut self.steps),
            recorded: None,
            published: std::mem::take(&mut self.published),
            built_bytes: step_bytes + built.min(peak_bytes).max(loaded_bytes),
            is_certain: step_bytes + worked + replied <= CERTAIN_BYTES,
            needs_replay,
            lacks_space: self.lacks_space,
            growth,
            peak_bytes,
            is_predictable,
            has_searched,
            has_read_functions: self.has_read_functions,
            needs_applied_log,
            missing,
        }
    }

    pub(super) fn begin_script(&mut self) -> Mark {
        self.keys.set_checkpoint();
        Mark { steps: self.steps.mark(), published: self.published.len(), used: self.used }
    }

    pub(super) fn take_failure(&mut self) -> Option<String> {
        self.failure.take()
    }

    /// A script that fails writes and publishes nothing. Returns whether it had tried to.
    pub(super) fn undo_script(&mut self, mark: &Mark) -> bool {
        let has_effects = self.steps.mark() != mark.steps || self.published.len() > mark.published;
        self.keys.roll_back(&|| self.clock.keep_pulse(self.pulse));
        self.steps.truncate(mark.steps);
        self.published.truncate(mark.published);
        self.used = mark.used;
        has_effects
    }

    /// As [`Store::is_unchanged`].
    pub fn is_unchanged(&mut self, db: Db, key: &[u8], version: Index) -> Result<bool, String> {
        let modified = self.keys.modified(db, key)?;
        if modified > 0 {
            return Ok(modified.max(self.keys.exchanged_at()) == version);
        }
        if raftkv_kv::absent_since(version).is_none() {
            return Ok(version == 0);
        }
        // The overlay does not show a key that one entry has both created and removed.
        Ok(self.keys.applied_store()?.is_unchanged(db, key, version))
    }

    /// Nobody is told before the entry has taken effect.
    pub fn publish(&mut self, message: Published) {
        self.published.push(message);
    }

    /// As in Redis, a full store refuses a transaction with a command that needs space.
    pub fn check_space(&mut self, step: &TransactionStep<'_>) -> Result<(), String> {
        let grows = || match *step {
            TransactionStep::Write(op) => op.grows(),
            TransactionStep::Timed(op) => WriteOp::Timed { stamp: 0, op }.grows(),
            TransactionStep::Read(_) => false,
        };
        if self.setting.is_full && grows() {
            self.lacks_space = true;
            return Err(OOM.to_owned());
        }
        Ok(())
    }

    /// Executes a step whose encoding has about these `bytes`. The error is that of a limit.
    pub fn execute(
        &mut self,
        step: &TransactionStep<'_>,
        bytes: usize,
    ) -> Result<StepOutcome, String> {
        let replied = |reply| StepOutcome::Found(Found::reply(reply));
        match step.ops() {
            Ops::One(Step { db, op: Op::Read(op, sees), .. }) => {
                self.begin_step(step.redis_level())?;
                self.read(op, (db, sees)).map(StepOutcome::Found)
            }
            Ops::One(Step { db, op: Op::ReadCommand(encoded), .. }) => {
                self.execute_logged(db, Reading::invocation(encoded), false).map(replied)
            }
            Ops::One(Step { db, op: Op::Command(invocation), .. }) => {
                self.execute_logged(db, invocation, true).map(replied)
            }
            ops => {
                self.begin_step(step.redis_level())?;
                let (outcome, is_changed) = self.write(&ops, bytes)?;
                let removes = || match ops {
                    Ops::One(Step { op, .. }) => {
                        matches!(op, Op::Remove { expected: None, .. } | Op::RemoveMany(_))
                    }
                    Ops::Transaction(_) => false,
                };
                // The step of `GETDEL` asks for no value, so it would remove a key of any type.
                if is_changed || (removes() && !outcome.is_wrong_type() && self.keeps_miss(bytes)) {
                    self.used.written += bytes;
                    self.steps.push_writes_of(step.clone());
                }
                Ok(outcome.into_step())
            }
        }
    }

    /// Returns the reply. The invocation gets the time and the seed, so that applying its step gives
    /// what the script has seen.
    pub(super) fn execute_logged(
        &mut self,
        db: Db,
        invocation: Invocation<'_>,
        writes: bool,
    ) -> Result<Vec<u8>, String> {
        self.begin_step(invocation.level)?;
        let invocation = Invocation { moment: Some(self.moment()), ..invocation };
        if writes {
            self.write_command(db, invocation)
        } else {
            self.run((db, invocation), self.moment(), true)
        }
    }

    pub(super) fn begin_step(&mut self, level: FeatureLevel) -> Result<(), String> {
        self.keys.check_level(level)?;
        self.keys.release_copies();
        self.keys.index += 1;
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn moment(&self) -> (u64, u64) {
        (self.setting.now_ms, self.setting.seed.wrapping_add(self.keys.index))
    }

    pub(super) fn run(
        &mut self,
        command: (Db, Invocation<'_>),
        moment: (u64, u64),
        is_read: bool,
    ) -> Result<Vec<u8>, String> {
        self.keys.is_read = is_read;
        // The interpreter gets a copy of the reply, and a key gets one of a string that was built.
        let mut bounds = Bounds::allowance(self.clock.memory.measured_bytes() / 2);
        if !is_read {
            bounds.reply_bytes = bounds.reply_bytes.min(self.setting.entry_bounds.reply_bytes);
            bounds.built_bytes = bounds.built_bytes.min(self.setting.entry_bounds.built_bytes);
        }
        if let Some(ended) = command.1.execute_plainly(command.0, moment, &mut self.keys, &bounds) {
            if let Some(excess) = bounds.exceeded_by(ended.used) {
                return Err(self.fail(self.keys.exhaust(excess)));
            }
            if !is_read {
                self.used.add_write(ended.used, ended.work, 0, ended.reply.len());
            }
            return Ok(ended.reply);
        }
        let mut run = Run::long((command.0, &command.1), moment, &self.keys, bounds);
        let failure = loop {
            let reply = run.resume(&mut self.keys, SLICE_WORK);
            match (reply, run.excess()) {
                (Some(reply), None) => {
                    if !is_read {
                        self.used.add_write(
                            run.used(),
                            run.work(),
                            run.result_bytes(),
                            reply.len(),
                        );
                    }
                    return Ok(reply);
                }
                (_, Some(excess)) => break self.keys.exhaust(excess),
                (None, None) => {
                    if let Err(error) = self.check_time() {
                        break error;
                    }
                }
            }
        };
        Err(self.fail(failure))
    }

    /// Whether a removal that has found nothing becomes a step. `cltraft undo` reads such steps,
    /// so a cancelled job does not come back. They alone make no entry: idle workers poll with them.
    #[cold]
    fn keeps_miss(&mut self, bytes: usize) -> bool {
        let bytes_max = MISSED_BYTES_MAX.min(self.setting.limits.command_bytes_max() / 16);
        let keeps = self.used.written + bytes <= bytes_max;
        self.used.missed_steps += usize::from(keeps);
        keeps
    }

    fn fail(&mut self, failure: String) -> String {
        self.failure.insert(failure).clone()
    }

    fn write_command(&mut self, db: Db, invocation: Invocation<'_>) -> Result<Vec<u8>, String> {
        let bytes = STEP_HEAD_BYTES + invocation.words.len();
        self.check_write(bytes)?;
        self.keys.refusal = None;
        let reply = self.run((db, invocation), self.moment(), false)?;
        let is_changed = self.keys.settle();
        // It has ended half way at a key that it may not use. Applying it would do the rest.
        if let Some(refusal) = self.keys.refusal.take() {
            return Err(self.fail(refusal));
        }
        let removes = || {
            ["hdel", "srem", "zrem", "lrem", "xdel"].contains(&invocation.row.signature.name)
                && reply == b":0\r\n"
        };
        if is_changed || (removes() && self.keeps_miss(bytes)) {
            if self.steps.steps().count() == 0 && reply.len() <= RECORDED_REPLY_BYTES_MAX {
                self.first_reply = Some(reply.clone());
            }
            self.used.written += bytes;
            self.steps.push(&RedisOp::to_write(db, Writing::Command(invocation)).into());
        }
        // No measurement shows the copies of a key, but its entry would be refused for them.
        if self.used.built > self.setting.memory_bytes
            && self.keys.growth_bytes() > self.setting.memory_bytes
        {
            self.clock.end_for_memory();
        }
        Ok(reply)
    }

    pub(super) fn read(&mut self, op: &ReadOp, (db, sees): (Db, Sees)) -> Result<Found, String> {
        let (may_search, (now_ms, seed)) = (self.setting.may_search, self.moment());
        let budget = &mut Budget::of(self.setting.reply_bytes_max());
        let found = match op {
            ReadOp::Values(_) | ReadOp::Lengths(_) | ReadOp::Versions(_) | ReadOp::Expiry(_) => {
                let size = CollectionSize::at(self.keys.agreed_level());
                let store = self.keys.store_for(db, Op::Read(op, sees))?;
                if let (ReadOp::Lengths(keys), Sees::Keys(_)) = (op, sees) {
                    return Ok(store.lengths(db, keys, size));
                }
                op.execute_in(store, (db, sees), budget, (seed, now_ms))
            }
            ReadOp::Range(range) => {
                let time_check = || check_time(&self.clock, self.pulse);
                let search = self.keys.begin_search(db, may_search)?;
                let items = match sees {
                    Sees::Page(cursor, only) => {
                        let page = range.page(search.scan(cursor, range), only, |_| false, budget);
                        return page.map(Found::reply).map_err(|it| format!("ERR {}", it.message));
                    }
                    _ if range.lists_all() => Ok(search.names(range, &time_check)?),
                    Sees::Keys(only) => search.range(range, only, budget),
                    Sees::Strings | Sees::Digests => search.range(range, None, budget),
                };
                items.map(|items| Found::Keys { items, next: None })
            }
            ReadOp::RandomKey => {
                let time_check = || check_time(&self.clock, self.pulse);
                let key = self.keys.begin_search(db, may_search)?.random_key(seed, &time_check)?;
                Ok(Found::Values(vec![key]))
            }
            // Only `DBSIZE` gets here, which does not show the digest.
            ReadOp::Digest => {
                let keys = self.keys.begin_search(db, may_search)?.count() as u64;
                Ok(Found::Digest { digest: 0, keys })
            }
            ReadOp::Stat(_) | ReadOp::Etcd(_) | ReadOp::Redis(_) => {
                return Err(NOT_ALLOWED.to_owned());
            }
        };
        if let Ok(found) = &found {
            self.clock.take_memory(found.bytes())?;
        }
        found.or_else(|failure: Failure| match failure.cause() == Some(Cause::WrongType) {
            true => Ok(Found::reply(error_reply(&failure.message))),
            false => Err(format!("ERR {}", failure.message)),
        })
    }

    /// Executes a typed write, or a transaction of those. Also returns whether it has changed anything.
    pub(super) fn write(&mut self, ops: &Ops<'_>, bytes: usize) -> Result<(Outcome, bool), String> {
        self.check_write(bytes)?;
        match ops {
            Ops::One(Step { db, op: Op::RemoveMany(keys), .. }) => {
                keys.iter().try_for_each(|key| self.keys.touch_to_remove(*db, key))?
            }
            Ops::One(step) => self.touch_keys(step)?,
            Ops::Transaction(all) => {
                // It may be undone, which no note expresses.
                self.keys.store.abandon_recording();
                all.try_for_each_step(|step| self.touch_keys(step))?;
            }
        }
        let outcome = self.apply(ops);
        // Only the leases of its keys are known here.
        if outcome == Outcome::Refused(Refusal::UnknownLease) {
            return Err(NO_LEASE.to_owned());
        }
        let has_no_key =
            matches!(ops, Ops::One(Step { op: Op::Flush | Op::FlushAll | Op::Publish { .. }, .. }));
        Ok((outcome, self.keys.settle() || has_no_key))
    }

    /// Loads the keys that the step may change.
    fn touch_keys(&mut self, step: &Step<'_>) -> Result<(), String> {
        match step.op {
            Op::Flush => self.keys.touch_all(Some(step.db))?,
            Op::FlushAll => self.keys.touch_all(None)?,
            Op::Command(_) | Op::RemoveExpired { .. } => return Err(NOT_ALLOWED.to_owned()),
            Op::Watch { .. } if step.names_db => return Err(NOT_ALLOWED.to_owned()),
            Op::Read(..) => {}
            op => op.try_for_each_key(|used| {
                // Only the store knows whether a lease takes the key.
                if used.lease.is_some() {
                    self.keys.store.abandon_recording();
                }
                self.keys.touch(step.db, used.key)
            })?,
        }
        Ok(())
    }

    /// Refuses a write that the entry could not hold, before it takes memory.
    fn check_write(&mut self, bytes: usize) -> Result<(), String> {
        let bytes_max = self.setting.limits.command_bytes_max();
        if self.used.written + bytes > bytes_max {
            return Err(self.keys.exhaust(format!(
                "ERR a script may write {bytes_max} bytes in all (--value-bytes-max); the command was \
                 not done"
            )));
        }
        if self.used.written + bytes >= LONG_BUFFER_BYTES {
            self.steps.reserve_upto(bytes_max.min(self.setting.memory_bytes));
        }
        // The bytes go into the step, and mostly into a key.
        self.clock.take_memory(2 * bytes)
    }

    /// The keys of the operation must have been seen.
    pub(super) fn apply(&mut self, ops: &Ops<'_>) -> Outcome {
        let at = EntryMoment { index: self.keys.index, now_ms: self.setting.now_ms };
        self.keys.store.apply_ops(ops, at)
    }
}

fn check_time(clock: &Clock, pulse: Pulse<'_>) -> Result<(), String> {
    if clock.has_time(pulse) { Ok(()) } else { Err(clock.error()) }
}
