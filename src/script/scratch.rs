//! Executes operations on a small state machine of its own, and collects those that change something as
//! the steps of one entry. So commands do in a script exactly what they do elsewhere, and nothing is
//! changed yet.

use super::keys::{Keys, KnownKeys, SCRATCH_INDEX, Seen, Written};
use super::meter::TOO_LONG;
use super::{SCRIPT_MEMORY_MAX, SCRIPT_PUBLISHED_BYTES_MAX};
use crate::kv::redis::{Bounds, DATABASES, Db, Invocation, Reading, RedisOp, Run, Writing};
use crate::kv::{
    Budget, ENTRY_COPIES_BYTES_MAX, EntryMoment, Failure, Found, Limits, Outcome, ReadOp, Refusal,
    STEPS_MAX, StepBuffer, StepMark, StepOutcome, Store, TimedOp, TransactionStep, WriteOp,
};
use crate::protocol::redis::resp::error_reply;
use crate::protocol::redis::{Published, Support};
use crate::raft::Index;
use std::rc::Rc;

/// The work of a command between two looks at the clock.
const SLICE_WORK: u64 = 250_000;
/// A command allocates about one byte for so much work.
const WORK_PER_BYTE: u64 = 8;
/// The time and the seed in the step of a command, in bytes.
const MOMENT_BYTES: usize = 16;

pub(super) const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";
const NO_LEASE: &str = "ERR a script cannot give another lease to a key";

/// Whether there is time for more work.
pub(crate) type HasTime<'a> = &'a dyn Fn() -> bool;

/// What the node decides for everything that runs on one scratch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setting {
    pub limits: Limits,
    /// In milliseconds of Unix time. The entry must be applied with the same.
    pub now_ms: u64,
    /// It should differ for each scratch.
    pub seed: u64,
    pub support: Support,
    /// No write can come between the scripts and their entry.
    pub may_search: bool,
}

/// What scripts want to do, and what that depends on.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub seen: Vec<Seen>,
    pub written: Vec<Written>,
    pub steps: StepBuffer,
    pub published: Vec<Published>,
    /// About what their commands have allocated in collections, in bytes.
    pub built_bytes: usize,
    /// `written` has every changed key, and the entry gives each a new version. That is not so after a
    /// flush, or after a change of a stream's consumer groups.
    pub is_predictable: bool,
    pub has_searched: bool,
    /// They have to run again when the whole log is applied.
    pub needs_applied_log: bool,
    /// They have to run again with these keys.
    pub(super) missing: Vec<Rc<[u8]>>,
}

/// What counts towards the limits, in bytes.
#[derive(Debug, Clone, Copy, Default)]
struct Used {
    /// The operations that have become steps.
    written: usize,
    /// Values that were copied or made without being in a step.
    copied: usize,
    published: usize,
    built: usize,
}

/// The state at the beginning of a script.
pub(super) struct Mark {
    steps: StepMark,
    published: usize,
    used: Used,
}

pub(crate) struct Scratch<'a> {
    pub(super) setting: Setting,
    pub(super) keys: Keys<'a>,
    steps: StepBuffer,
    published: Vec<Published>,
    used: Used,
    /// A command was stopped half way, so its script must fail even if it catches the error.
    failure: Option<String>,
}

impl<'a> Scratch<'a> {
    /// `store` is empty, and [`Scratch::finish`] empties it again.
    pub fn new(setting: Setting, known: KnownKeys<'a>, store: &'a mut Store) -> Self {
        let keys = Keys::new(known, store, setting.now_ms, setting.limits.command_bytes_max());
        let (steps, published, used) = Default::default();
        Scratch { setting, keys, steps, published, used, failure: None }
    }

    pub fn finish(mut self) -> Effects {
        let missing = std::mem::take(&mut self.keys.missing);
        let Keys { has_searched, needs_applied_log, .. } = self.keys;
        let is_predictable = !self.keys.has_flushed() && !self.keys.has_amended;
        let (seen, written) = self.keys.finish();
        Effects {
            seen,
            written,
            steps: self.steps,
            published: self.published,
            built_bytes: self.used.built,
            is_predictable,
            has_searched,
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

    /// A script that fails writes and publishes nothing.
    pub(super) fn undo_script(&mut self, mark: &Mark) {
        self.keys.roll_back();
        self.steps.truncate(mark.steps);
        self.published.truncate(mark.published);
        self.used = mark.used;
    }

    /// Once the entry needs feature level 7, older forms have no advantage.
    pub(super) fn support(&self) -> Support {
        if self.steps.steps().needs_collections() { Support::InUse } else { self.setting.support }
    }

    /// The index of the last change of a key; 0 if it does not exist.
    pub fn version(&mut self, db: Db, key: &[u8]) -> Result<Index, String> {
        self.keys.see(db, key)?;
        Ok(self.keys.store.database_mut(db).modified(key))
    }

    /// Nobody is told before the entry has taken effect.
    pub fn publish(&mut self, message: Published) {
        self.published.push(message);
    }

    pub(super) fn count_published(&mut self, bytes: usize) -> Result<(), String> {
        self.used.published += size_of::<Published>() + bytes;
        match self.used.published > SCRIPT_PUBLISHED_BYTES_MAX {
            true => Err(format!("ERR a script may publish {SCRIPT_PUBLISHED_BYTES_MAX} bytes")),
            false => Ok(()),
        }
    }

    /// Executes a step whose encoding has about these `bytes`. The error is that of a limit.
    pub fn execute(
        &mut self,
        step: &TransactionStep<'_>,
        bytes: usize,
        has_time: HasTime<'_>,
    ) -> Result<StepOutcome, String> {
        crate::kv::redis::Keyspace::check_level(&self.keys, step.redis_level())?;
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        self.keys.index += 1;
        let replied = |reply| StepOutcome::Found(Found::reply(reply));
        let op = match *step {
            TransactionStep::Read(ref op) => {
                return match op.command() {
                    Some((db, invocation)) => {
                        let invocation = Invocation { moment: Some(self.moment()), ..invocation };
                        self.run((db, invocation), true, has_time).map(replied)
                    }
                    None => self.read(op).map(StepOutcome::Found),
                };
            }
            TransactionStep::Write(op) => op,
            TransactionStep::Timed(TimedOp::Redis(RedisOp { db, what: Writing::Command(it) })) => {
                return self.write_command(db, it, bytes + MOMENT_BYTES, has_time).map(replied);
            }
            TransactionStep::Timed(op) => WriteOp::Timed { stamp: 0, op },
        };
        Ok(match self.write(op, bytes)? {
            Outcome::Etcd(Ok(reply)) => replied(reply),
            outcome => StepOutcome::Written(outcome),
        })
    }

    fn moment(&self) -> (u64, u64) {
        (self.setting.now_ms, self.setting.seed.wrapping_add(self.keys.index))
    }

    fn run(
        &mut self,
        command: (Db, Invocation<'_>),
        is_read: bool,
        has_time: HasTime<'_>,
    ) -> Result<Vec<u8>, String> {
        self.keys.is_read = is_read;
        let bounds = Bounds { reply_bytes: SCRIPT_MEMORY_MAX, ..Bounds::MAX };
        let mut run = Run::new((command.0, &command.1), self.moment(), &self.keys, bounds);
        let failure = loop {
            let reply = run.resume(&mut self.keys, SLICE_WORK);
            match (reply, run.excess()) {
                (Some(reply), None) => {
                    self.used.built +=
                        if is_read { 0 } else { run.work() / WORK_PER_BYTE } as usize;
                    return Ok(reply);
                }
                (_, Some(excess)) => break excess,
                (None, None) if has_time() => {}
                (None, None) => break format!("ERR {TOO_LONG}"),
            }
        };
        Err(self.fail(failure))
    }

    fn fail(&mut self, failure: String) -> String {
        self.failure.insert(failure).clone()
    }

    /// The step has the time and the seed, so that applying it gives what the script has seen.
    fn write_command(
        &mut self,
        db: Db,
        invocation: Invocation<'_>,
        bytes: usize,
        has_time: HasTime<'_>,
    ) -> Result<Vec<u8>, String> {
        self.check_write(bytes)?;
        let invocation = Invocation { moment: Some(self.moment()), ..invocation };
        self.keys.refusal = None;
        let reply = self.run((db, invocation), false, has_time)?;
        let (is_changed, string_bytes) = self.keys.settle();
        // It has ended half way at a key that it may not use. Applying it would do the rest.
        if let Some(refusal) = self.keys.refusal.take() {
            return Err(self.fail(refusal));
        }
        if is_changed {
            self.used.written += bytes;
            self.steps.push(&RedisOp::to_write(db, Writing::Command(invocation)).into());
            self.count_copy(string_bytes).map_err(|failure| self.fail(failure))?;
        }
        Ok(reply)
    }

    fn read(&mut self, op: &ReadOp) -> Result<Found, String> {
        let (db, older, only) = match op {
            ReadOp::Redis(read) => match &read.what {
                Reading::Keys(op, only) => (read.db, op, *only),
                Reading::Strings(op) => (read.db, op, None),
                Reading::Command(_) => return Err(NOT_ALLOWED.to_owned()),
            },
            op => (0, op, None),
        };
        let Setting { limits, may_search, .. } = self.setting;
        let (budget, (now_ms, seed)) = (&mut Budget::of(limits.answer_bytes_max()), self.moment());
        let found = match older {
            ReadOp::Values(keys) | ReadOp::Lengths(keys) | ReadOp::Versions(keys) => {
                keys.iter().try_for_each(|key| self.keys.see(db, key).map(drop))?;
                op.carry_out(self.keys.store, budget, seed, now_ms)
            }
            ReadOp::Expiry(key) => {
                self.keys.see(db, key)?;
                op.carry_out(self.keys.store, budget, seed, now_ms)
            }
            ReadOp::Range(range) => {
                let items = self.keys.begin_search(db, may_search)?.range(range, only, budget);
                items.map(|items| Found::Keys { items, next: None })
            }
            ReadOp::RandomKey => {
                let key = self.keys.begin_search(db, may_search)?.random_key(seed, budget);
                key.map(|key| Found::Values(vec![key]))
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
        found.or_else(|failure: Failure| match failure.is_wrong_type() {
            true => Ok(Found::reply(error_reply(&failure.message))),
            false => Err(format!("ERR {}", failure.message)),
        })
    }

    /// An operation that is older than feature level 7, in any database, or `FLUSHALL`.
    fn write(&mut self, op: WriteOp<'_>, bytes: usize) -> Result<Outcome, String> {
        self.check_write(bytes)?;
        let (db, older) = if let WriteOp::Timed { op: TimedOp::Redis(redis), .. } = op {
            (redis.db, redis.older().unwrap_or(op))
        } else {
            (0, op)
        };
        let is_flush = self.touch_keys(db, older)?;
        if let WriteOp::Append { key, .. } = older {
            let item = self.keys.store.database_mut(db).item(key);
            let shared = item.filter(|item| item.modified < SCRATCH_INDEX);
            let bytes = shared.map_or(0, |item| item.value.len());
            self.count_copy(bytes)?;
        }
        let outcome = self.apply(op);
        // Only the leases of its keys are known here.
        if outcome == Outcome::Refused(Refusal::UnknownLease) {
            return Err(NO_LEASE.to_owned());
        }
        if !self.keys.settle().0 && !is_flush {
            return Ok(outcome);
        }
        self.used.written += bytes;
        if let WriteOp::Timed { op: TimedOp::Transaction(transaction), .. } = op {
            let writes = |step: &TransactionStep<'_>| !matches!(step, TransactionStep::Read(_));
            transaction.steps.iter().filter(writes).for_each(|step| self.steps.push(&step));
        } else if db == 0 || is_flush {
            self.steps.push(&without_old_value(op.into()));
        } else {
            let mut step = Vec::with_capacity(bytes);
            without_old_value(older.into()).encode(&mut step);
            self.steps.push(&RedisOp::to_write(db, Writing::Op(&step)).into());
        }
        Ok(outcome)
    }

    /// Returns whether the operation empties a database.
    fn touch_keys(&mut self, db: Db, op: WriteOp<'_>) -> Result<bool, String> {
        match op {
            WriteOp::Put { key, .. }
            | WriteOp::Delete { key }
            | WriteOp::CompareAndSet { key, .. }
            | WriteOp::Increment { key, .. }
            | WriteOp::Set { key, .. }
            | WriteOp::Remove { key, .. }
            | WriteOp::Append { key, .. }
            | WriteOp::Timed {
                op: TimedOp::Set { key, .. } | TimedOp::Expire { key, .. }, ..
            } => self.keys.touch(db, key)?,
            WriteOp::PutMany { pairs } => {
                pairs.pairs().try_for_each(|(key, _)| self.keys.touch(db, key))?;
            }
            WriteOp::DeleteMany { keys } => {
                keys.iter().try_for_each(|key| self.keys.touch(db, key))?;
            }
            WriteOp::Timed { op: TimedOp::Transaction(transaction), .. } => {
                transaction.watched.iter().try_for_each(|(key, _)| self.keys.touch(db, key))?;
                for step in transaction.steps.iter() {
                    match step {
                        TransactionStep::Write(op) => self.touch_keys(db, op)?,
                        TransactionStep::Timed(op) => {
                            self.touch_keys(db, WriteOp::Timed { stamp: 0, op })?
                        }
                        TransactionStep::Read(_) => false,
                    };
                }
            }
            WriteOp::Flush => {
                self.keys.touch_all(db);
                return Ok(true);
            }
            WriteOp::Timed {
                op: TimedOp::Redis(RedisOp { what: Writing::FlushAll, .. }), ..
            } => {
                (0..DATABASES as Db).for_each(|db| self.keys.touch_all(db));
                return Ok(true);
            }
            WriteOp::Timed { op: TimedOp::Redis(_) | TimedOp::RemoveExpired { .. }, .. } => {
                return Err(NOT_ALLOWED.to_owned());
            }
        }
        Ok(false)
    }

    /// Refuses a write that the entry could not hold, before it takes memory.
    fn check_write(&self, bytes: usize) -> Result<(), String> {
        let bytes_max = self.setting.limits.command_bytes_max();
        if self.steps.steps().count() >= STEPS_MAX || self.used.written + bytes > bytes_max {
            return Err(format!(
                "ERR a script may write {STEPS_MAX} times, and {bytes_max} bytes in all"
            ));
        }
        Ok(())
    }

    fn count_copy(&mut self, bytes: usize) -> Result<(), String> {
        if self.used.copied + bytes > ENTRY_COPIES_BYTES_MAX {
            return Err(format!(
                "ERR a script may append to values of {ENTRY_COPIES_BYTES_MAX} bytes in all"
            ));
        }
        self.used.copied += bytes;
        Ok(())
    }

    /// The keys of the operation must have been seen.
    pub(super) fn apply(&mut self, op: WriteOp<'_>) -> Outcome {
        let at = EntryMoment { index: self.keys.index, now_ms: self.setting.now_ms };
        self.keys.store.apply(op, at)
    }
}

/// The script has the old value already. In the outcome of its entry, it would only count towards the
/// limit of an answer.
fn without_old_value(mut step: TransactionStep<'_>) -> TransactionStep<'_> {
    if let TransactionStep::Write(WriteOp::Set { get, .. } | WriteOp::Remove { get, .. })
    | TransactionStep::Timed(TimedOp::Set { get, .. } | TimedOp::Expire { get, .. }) = &mut step
    {
        *get = false;
    }
    step
}
