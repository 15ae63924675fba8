//! Executes the steps of a transaction, and single commands of Redis, a slice at a time.

mod install;
mod modest;
mod needs;
mod undo_budget;

use crate::costs::units::OP_WORK;
use crate::entry::op::{Op, Ops, Step};
use crate::entry::transaction::STEP_ANSWER_BYTES;
use crate::redis::signature::Flag;
use crate::redis::{Bounds, Db, Ended, Invocation, Listing, Reading, Run, Sees, Traces, Writable};
use crate::request::read::Budget;
use crate::rules::{COUNTED_TRANSACTIONS, IN_PLACE_EDITS, WHOLE_SCRIPTS};
use crate::{
    Cause, CollectionSize, EntryMoment, Found, Outcome, Range, ReadOp, Refusal, STEPS_MAX, Stamp,
    StepOutcome, Steps, Store, Transaction, WriteOp,
};
use raftkv_raft::Index;
use raftkv_util::resp::error_reply;
use undo_budget::UndoBudget;

/// What a typed write of many keys has done so far. Like a transaction, it may pause once it has more
/// than [`STEPS_MAX`] of them.
#[derive(Default)]
struct KeysDone {
    /// The length of their encoding.
    bytes: usize,
    removed: i64,
}

impl KeysDone {
    /// Executes any typed write. Returns the outcome once it has ended, and is then ready for the next.
    fn resume(
        &mut self,
        store: &mut Store,
        step: &Step<'_>,
        at: EntryMoment,
        until: u64,
    ) -> Option<Outcome> {
        let (Op::SetMany(all) | Op::RemoveMany(all)) = step.op else {
            return Some(store.execute(step, at));
        };
        loop {
            let sets = matches!(step.op, Op::SetMany(_));
            let part = all.part(self.bytes, if sets { 2 * STEPS_MAX } else { STEPS_MAX });
            let op = if sets { Op::SetMany(part) } else { Op::RemoveMany(part) };
            let mut outcome = store.execute(&Step { op, ..*step }, at);
            if let Outcome::Counter(removed) = &mut outcome {
                *removed += self.removed;
                self.removed = *removed;
            }
            self.bytes += part.bytes();
            if self.bytes == all.bytes() {
                *self = KeysDone::default();
                return Some(outcome);
            } else if store.work() >= until {
                return None;
            }
        }
    }
}

/// The step that has paused.
#[derive(Default)]
struct PresentStep {
    command: Option<Run>,
    keys: KeysDone,
    listing: Option<Box<Listing>>,
}

/// What an operation that may take several turns has done so far.
pub(crate) struct Execution {
    bounds: Bounds,
    /// See [`Stamp::MEASURED_BYTES`].
    is_measured: bool,
    /// A session will remember the outcome, which must then be the same at every node.
    is_remembered: bool,
    present: PresentStep,
    steps: Option<Box<StepsDone>>,
    /// It was given up, and has this outcome once its changes are undone.
    given_up: Option<Outcome>,
    /// Whether a step has elements for a collection in its request. `None` until the first pause.
    pub adds_elements: Option<bool>,
}

struct StepsDone {
    /// The length of the encoding of the finished steps, in bytes, and their number.
    bytes: usize,
    count: u64,
    outcomes: Vec<StepOutcome>,
    /// For the typed operations.
    budget: Budget,
    /// What the finished commands have used.
    used: Bounds,
    bounds: Bounds,
    can_undo: bool,
    /// From feature level 10 on, unless the transaction has never needed an undo.
    undo_budget: Option<UndoBudget>,
    /// As in [`Execution`].
    is_measured: bool,
    is_remembered: bool,
}

/// Where a step is executed.
#[derive(Clone, Copy)]
struct Place<'a> {
    /// All steps of its transaction.
    steps: &'a Steps<'a>,
    at: EntryMoment,
    /// The work of the store at which the step pauses.
    until: u64,
}

/// Why the steps have stopped before their end.
enum Stop {
    Paused,
    Conflict,
    TooLarge,
}

impl Execution {
    pub fn within(bounds: Bounds) -> Self {
        Execution {
            bounds,
            is_measured: false,
            is_remembered: false,
            present: PresentStep::default(),
            steps: None,
            given_up: None,
            adds_elements: None,
        }
    }

    #[inline]
    pub fn of_entry(stamp: Stamp, store: &Store, is_remembered: bool) -> Self {
        let is_measured = stamp.is_measured(store.agreed_level());
        let bounds = if is_measured { Bounds::NONE } else { stamp.bounds() };
        Execution { is_measured, is_remembered, ..Execution::within(bounds) }
    }

    /// Whether a transaction keeps no old versions, so that the history need not keep them either.
    #[inline]
    pub fn is_in_place(&self) -> bool {
        self.is_measured || self.steps.as_ref().is_some_and(|steps| steps.has_dropped_undo())
    }

    /// Whether the operation may need more than one slice.
    #[inline]
    pub fn may_pause(ops: &Ops<'_>) -> bool {
        match ops {
            Ops::One(Step { op: Op::SetMany(pairs), .. }) => pairs.count() / 2 > STEPS_MAX,
            Ops::One(Step { op: Op::RemoveMany(keys), .. }) => keys.count() > STEPS_MAX,
            Ops::One(step) => matches!(step.op, Op::Command(_)),
            Ops::Transaction(Transaction { steps, .. }) => {
                steps.needs_collections()
                    || steps.count() > STEPS_MAX
                    || (steps.bytes() > STEPS_MAX * size_of::<u32>()
                        && steps.iter().any(|it| Execution::may_pause(&it.ops())))
            }
        }
    }

    /// Goes on for about this much work. Returns the outcome once there is one.
    pub fn resume(
        &mut self,
        store: &mut Store,
        (ops, at): (&Ops<'_>, EntryMoment),
        work: u64,
    ) -> Option<Outcome> {
        let until = store.work().saturating_add(work);
        if self.given_up.is_none() {
            let ended = match ops {
                Ops::One(Step { db, op: Op::Command(invocation), .. }) => {
                    self.execute(store, (*db, invocation), at, until).map(Outcome::reply)
                }
                Ops::One(step) => self.present.keys.resume(store, step, at, until),
                Ops::Transaction(transaction) => self.transact(store, *transaction, at, until),
            };
            if ended.is_none() {
                self.adds_elements.get_or_insert_with(|| adds_elements(ops));
            }
            if self.given_up.is_none() {
                return ended;
            }
        }
        let left = &mut until.saturating_sub(store.work()).max(1);
        self.given_up.take_if(|_| store.roll_back_some(left))
    }

    /// A single command. Returns its reply once it has ended.
    fn execute(
        &mut self,
        store: &mut Store,
        command: (Db, &Invocation<'_>),
        at: EntryMoment,
        until: u64,
    ) -> Option<Vec<u8>> {
        if !command.1.may_be_given_up() {
            return run(&mut self.present.command, store, command, (at, 0), self.bounds, until)
                .reply;
        }
        let edits_in_place = store.agreed_level() >= IN_PLACE_EDITS;
        let needs_undo = !edits_in_place || command.1.needs_undo();
        if self.present.command.is_none() {
            let bounds = if needs_undo { Bounds::NONE } else { self.bounds };
            let mut run = Run::new(command, moment_of(at, 0), &Writable(store, at.index), bounds);
            if !needs_undo {
                run.fit_into(self.bounds.reply_bytes);
            } else if self.bounds.is_allowance {
                run.fit_into(self.bounds.reply_bytes / 2);
            }
            if needs_undo {
                store.begin();
            }
            self.present.command = Some(run);
        }
        let slice = run(&mut self.present.command, store, command, (at, 0), Bounds::NONE, until);
        if !needs_undo {
            return slice.reply;
        }
        let copied_bytes = if edits_in_place { slice.copied_bytes(command.1) } else { 0 };
        let SliceResult { reply, mut used, .. } = slice;
        used.built_bytes += copied_bytes;
        let Some(error) = self.bounds.exceeded_by(used) else {
            return reply.inspect(|_| store.commit());
        };
        self.give_up(store, Outcome::reply(error_reply(&error)));
        None
    }

    fn give_up(&mut self, store: &mut Store, outcome: Outcome) {
        self.present.command.take().into_iter().for_each(|command| store.discard_run(command));
        self.given_up = Some(outcome);
    }

    /// All steps, or none of them. A step that is refused does not keep the others from being done,
    /// as in Redis.
    fn transact(
        &mut self,
        store: &mut Store,
        transaction: Transaction<'_>,
        at: EntryMoment,
        until: u64,
    ) -> Option<Outcome> {
        if self.steps.is_none() {
            if !transaction.watched.iter().all(|(key, version)| store.is_unchanged(0, key, version))
            {
                return Some(Outcome::Transaction(None));
            }
            self.steps = Some(Box::new(StepsDone::begin(store, &transaction, self)));
        }
        let done = self.steps.as_mut().expect("the steps have begun");
        let outcome = match done.resume(&mut self.present, store, (&transaction, at), until) {
            Ok(()) => {
                store.commit();
                let outcomes = std::mem::take(&mut done.outcomes);
                return Some(outcome_of_transaction(&transaction, outcomes));
            }
            Err(Stop::Paused) => return None,
            Err(Stop::Conflict) => Outcome::Transaction(None),
            Err(Stop::TooLarge) => Outcome::Refused(Refusal::TransactionTooLarge),
        };
        self.give_up(store, outcome);
        None
    }
}

fn outcome_of_transaction(transaction: &Transaction<'_>, of_steps: Vec<StepOutcome>) -> Outcome {
    Outcome::Transaction(Some(match transaction.reply {
        Some(reply) => vec![StepOutcome::Found(Found::Values(vec![Some(reply.into())]))],
        None => of_steps,
    }))
}

#[cold]
fn adds_elements(ops: &Ops<'_>) -> bool {
    let mut adds = false;
    ops.for_each_step(|step| {
        adds |= matches!(step.op, Op::Command(it) if it.element_bytes(None) > 0)
    });
    adds
}

/// The time and the random seed of a command.
pub fn moment_of(at: EntryMoment, step: u64) -> (u64, u64) {
    (at.now_ms, at.index ^ step.rotate_right(16))
}

/// How far a command has come.
struct SliceResult {
    /// `None`: the command has paused.
    reply: Option<Vec<u8>>,
    used: Bounds,
    /// [`Run`] explains these.
    freed_bytes: usize,
    result_bytes: usize,
    is_cut_short: bool,
    edits: usize,
    traces: Traces,
}

/// Begins or continues a command.
fn run(
    command: &mut Option<Run>,
    store: &mut Store,
    invocation: (Db, &Invocation<'_>),
    (at, step): (EntryMoment, u64),
    bounds: Bounds,
    until: u64,
) -> SliceResult {
    let slice = until.saturating_sub(store.work());
    let mut keyspace = Writable(store, at.index);
    let moment = moment_of(at, step);
    if command.is_none()
        && let Some(ended) =
            invocation.1.execute_plainly(invocation.0, moment, &mut keyspace, &bounds)
    {
        let Ended { reply, used, work, edits, traces } = ended;
        store.add_work(work);
        let (reply, freed_bytes, result_bytes, is_cut_short) = (Some(reply), 0, 0, false);
        return SliceResult { reply, used, freed_bytes, result_bytes, is_cut_short, edits, traces };
    }
    let run = command.get_or_insert_with(|| Run::long(invocation, moment, &keyspace, bounds));
    let work_before = run.work();
    let reply = run.resume(&mut keyspace, slice);
    // A command that fails may have begun its reply. That counts, as it does if it pauses meanwhile.
    let reply_bytes = run.used().reply_bytes.max(reply.as_ref().map_or(0, Vec::len));
    let used = Bounds { reply_bytes, ..run.used() };
    store.add_work(run.work() - work_before);
    let (freed_bytes, result_bytes) = (run.freed_bytes(), run.result_bytes());
    let (edits, is_cut_short, traces) = (run.edits(), run.is_cut_short(), run.traces.clone());
    if reply.is_some() {
        command.take().into_iter().for_each(|command| store.discard_run(command));
    }
    SliceResult { reply, used, freed_bytes, result_bytes, is_cut_short, edits, traces }
}

/// Whether there is only one step, which changes something and answers without a value. This decides
/// whether a long answer refuses a transaction, so it is part of the log's format.
fn is_one_change(steps: &Steps<'_>) -> bool {
    let is_change = |step: Step<'_>| match step.op {
        Op::Command(command) => !command.may_be_given_up(),
        Op::Watch { .. } | Op::FlushAll | Op::Publish { .. } => true,
        op => !step.names_db && !op.is_read() && op.returned_key().is_none(),
    };
    steps.count() == 1 && steps.iter().all(|it| is_change(it.step()))
}

/// A script has its own reply. Only the hold of a single pop needs that of its step.
fn drops_outcomes(is_measured: bool, transaction: &Transaction<'_>) -> bool {
    is_measured && transaction.steps.count() > 1
}

impl StepsDone {
    fn begin(store: &mut Store, transaction: &Transaction<'_>, execution: &Execution) -> Self {
        let Execution { mut bounds, is_measured, is_remembered, .. } = *execution;
        // A single change cannot fail half way, so it needs no way back.
        let answers_briefly = transaction.answer_bytes_max as usize >= STEP_ANSWER_BYTES;
        let can_undo = !(is_measured
            || modest::cannot_fail(transaction, store.agreed_level())
            || answers_briefly && is_one_change(&transaction.steps));
        if can_undo {
            store.begin();
        }
        let mut answer_bytes = transaction.answer_bytes_max as usize;
        let is_counted = can_undo && store.agreed_level() >= COUNTED_TRANSACTIONS;
        if is_counted && bounds.is_allowance {
            // A binary client gets its typed outcomes in a frame, which is a copy.
            answer_bytes = answer_bytes.min(bounds.reply_bytes.max(Bounds::ALLOWANCE_BYTES_MIN));
            bounds.reply_bytes = undo_budget::share_of_replies(bounds.reply_bytes);
        } else if can_undo && bounds.is_allowance {
            // The replies of the steps are copied once more, into that of the transaction.
            bounds.reply_bytes = (bounds.reply_bytes / 2).max(Bounds::ALLOWANCE_BYTES_MIN);
            answer_bytes = answer_bytes.min(bounds.reply_bytes);
        }
        let budget = Budget::of(answer_bytes);
        let used = Bounds::default();
        let undo_budget = is_counted.then(UndoBudget::default);
        StepsDone {
            bytes: 0,
            count: 0,
            outcomes: Vec::new(),
            budget,
            used,
            bounds,
            can_undo,
            undo_budget,
            is_measured,
            is_remembered,
        }
    }

    fn resume(
        &mut self,
        PresentStep { command, keys, listing }: &mut PresentStep,
        store: &mut Store,
        (transaction, at): (&Transaction<'_>, EntryMoment),
        until: u64,
    ) -> Result<(), Stop> {
        while let Some((step, end)) = transaction.steps.at(self.bytes) {
            let step = step.step();
            let place = Place { steps: &transaction.steps, at, until };
            let ended = match &step.op {
                Op::Command(invocation) => {
                    self.command(command, store, (step.db, invocation), place)
                }
                Op::ReadCommand(encoded) => {
                    self.command(command, store, (step.db, &Reading::invocation(encoded)), place)
                }
                // Below level 8 there is no allowance, and a long `KEYS` is refused as in 0.3.0.
                Op::Read(ReadOp::Range(range), Sees::Keys(None))
                    if self.bounds.is_allowance && range.lists_all() =>
                {
                    self.list(listing, store, (step.db, range), until)
                }
                _ => self.operation(keys, store, &step, place),
            };
            let has_failed = matches!(ended, Err(Stop::TooLarge | Stop::Conflict));
            debug_assert!(
                !(has_failed && self.has_dropped_undo()),
                "no step fails without an undo"
            );
            ended?;
            if drops_outcomes(self.is_measured, transaction) {
                self.outcomes.clear();
            }
            (self.bytes, self.count) = (end, self.count + 1);
            if store.work() >= until {
                return Err(Stop::Paused);
            }
        }
        Ok(())
    }

    fn command(
        &mut self,
        command: &mut Option<Run>,
        store: &mut Store,
        invocation: (Db, &Invocation<'_>),
        place: Place<'_>,
    ) -> Result<(), Stop> {
        if self.undo_budget.is_some() {
            return self.counted_command(command, store, invocation, place);
        }
        // What can be undone is judged here, for all commands together.
        let bounds = if self.can_undo { Bounds::NONE } else { self.bounds };
        let SliceResult { reply, used, freed_bytes, traces, .. } =
            run(command, store, invocation, (place.at, self.count), bounds, place.until);
        // A script's step has changed a key at the leader, and the script's reply relies on that.
        if traces.is_refused()
            && !self.is_measured
            && invocation.1.moment.is_some()
            && store.agreed_level() >= WHOLE_SCRIPTS
        {
            return Err(Stop::TooLarge);
        }
        let used = self.used.plus(used);
        if self.can_undo && self.bounds.exceeded_by(used).is_some() {
            return Err(Stop::TooLarge);
        }
        self.outcomes.push(StepOutcome::Found(Found::reply(reply.ok_or(Stop::Paused)?)));
        self.used = used;
        if self.bounds.is_allowance {
            self.used.built_bytes = used.built_bytes.saturating_sub(freed_bytes);
        }
        Ok(())
    }

    /// `KEYS`. Its reply and its work only grow, so where it pauses does not decide whether it ends.
    fn list(
        &mut self,
        paused: &mut Option<Box<Listing>>,
        store: &mut Store,
        range: (Db, &Range),
        until: u64,
    ) -> Result<(), Stop> {
        let begin = || Box::new(Listing::new(store, range, Index::MAX, self.budget.answer_bytes));
        let (mut listing, mut steps) = (paused.take().unwrap_or_else(begin), 0);
        let slice = usize::try_from(until.saturating_sub(store.work())).unwrap_or(usize::MAX);
        let reply = listing.resume(store, &mut steps, slice.max(1));
        store.add_work(OP_WORK + steps as u64);
        self.used.work += steps as u64;
        let outcome = match reply {
            _ if self.bounds.exceeded_by(self.used).is_some() => return Err(Stop::TooLarge),
            Err(_) => return Err(Stop::TooLarge),
            Ok(Some(reply)) => StepOutcome::Found(Found::reply(reply)),
            Ok(None) => {
                *paused = Some(listing);
                return Err(Stop::Paused);
            }
        };
        self.add_outcome(outcome)
    }

    fn operation(
        &mut self,
        keys: &mut KeysDone,
        store: &mut Store,
        step: &Step<'_>,
        Place { steps, at, until }: Place<'_>,
    ) -> Result<(), Stop> {
        let outcome = match step.op {
            Op::Watch { .. } => {
                let is_unchanged = store.execute(step, at) == Outcome::Swapped(true);
                return if is_unchanged { Ok(()) } else { Err(Stop::Conflict) };
            }
            Op::Read(op, sees) => self.read(store, op, (step.db, sees), at)?,
            _ => {
                let outcome = keys.resume(store, step, at, until);
                self.check_undo(store, steps, 0)?;
                outcome.ok_or(Stop::Paused)?.into_step()
            }
        };
        self.add_outcome(outcome)
    }

    fn add_outcome(&mut self, outcome: StepOutcome) -> Result<(), Stop> {
        // A change that cannot be undone is done, whatever the length of its error.
        match self.budget.answer_bytes.checked_sub(outcome.bytes()) {
            None if self.can_undo => return Err(Stop::TooLarge),
            left => self.budget.answer_bytes = left.unwrap_or(0),
        }
        if self.undo_budget.is_some() && self.bounds.is_allowance {
            self.used.reply_bytes += outcome.bytes() - STEP_ANSWER_BYTES;
        }
        self.outcomes.push(outcome);
        Ok(())
    }

    fn read(
        &mut self,
        store: &mut Store,
        op: &ReadOp,
        place: (Db, Sees),
        at: EntryMoment,
    ) -> Result<StepOutcome, Stop> {
        let worked = self.budget.worked();
        let moment = (at.index.wrapping_add(self.count), at.now_ms);
        let found = match (op, place) {
            (ReadOp::Lengths(keys), (db, Sees::Keys(_))) if self.is_remembered => {
                Ok(store.lengths(db, keys, CollectionSize::Replicated))
            }
            _ => op.execute_in(store, place, &mut self.budget, moment),
        };
        let searched = (self.budget.worked() - worked) as u64;
        store.add_work(OP_WORK * (1 + op.keys() as u64) + searched);
        match found {
            Ok(found) => Ok(StepOutcome::Found(found)),
            Err(failure) if failure.cause() == Some(Cause::WrongType) => {
                Ok(Outcome::wrong_type().into_step())
            }
            Err(_) => Err(Stop::TooLarge),
        }
    }
}

impl Store {
    /// Executes the whole operation, however long that takes.
    pub fn apply(&mut self, op: WriteOp<'_>, at: EntryMoment) -> Outcome {
        self.apply_ops(&op.ops(), at)
    }

    #[inline]
    pub fn apply_ops(&mut self, ops: &Ops<'_>, at: EntryMoment) -> Outcome {
        match ops {
            Ops::One(step) if !Execution::may_pause(ops) => self.execute(step, at),
            ops => {
                let outcome = Execution::within(Bounds::MAX).resume(self, (ops, at), u64::MAX);
                outcome.expect("nothing pauses without a limit")
            }
        }
    }

    /// Executes a short write that is a whole entry, and returns its reply. `None`: it is long.
    #[inline]
    pub(super) fn write_plainly(
        &mut self,
        (db, command): (Db, &Invocation<'_>),
        at: EntryMoment,
    ) -> Option<Vec<u8>> {
        // Only a read, or a write that may be given up, can exceed the bounds of its entry.
        if !command.row.signature.has(Flag::Write) || command.may_be_given_up() {
            return None;
        }
        let keyspace = &mut Writable(self, at.index);
        let ended = command.execute_plainly(db, moment_of(at, 0), keyspace, &Bounds::NONE)?;
        self.add_work(ended.work);
        Some(ended.reply)
    }

    /// Ends a command, and frees what it has held over the next turns.
    pub fn discard_run(&mut self, run: Run) {
        run.finish().into_iter().for_each(|collection| self.discard_collection(collection));
    }
}
