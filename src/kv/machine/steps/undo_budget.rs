//! How long a transaction can be undone, from feature level 10 on.
//!
//! A transaction begins with an undo, so that one whose replies or results do not fit does nothing. The
//! old versions are counted as they grow. When they exceed their share, the transaction drops
//! them and goes on in place, so removals need no memory. It does that only if all its further replies
//! and results are sure to fit (`needs.rs`), and is given up otherwise. In `LRANGE a 0 -1; DEL a` or
//! `ZUNIONSTORE c 2 a b; DEL a b`, a step that failed alone would lose the data.
//!
//! The allowance is half of the free memory. Replies and results share two thirds of that memory, and
//! the old versions have a quarter. An undo that cannot be dropped gets half, at the replies' expense.
//! A builder's collection may have nearly all of it (`kv/redis/results.rs`), also at their expense.
//!
//! A pop takes less than its count only if its transaction does nothing else.
//!
//! Every figure here is the same at every node, and part of the log's format. The size of the old
//! versions only grows, and the decision uses nothing else of the present step, so pauses do not change
//! it.

use super::needs::Needs;
use super::{Place, SliceResult, StepsDone, Stop, moment_of, run};
use crate::entry::op::{Op, Step};
use crate::redis::signature::Flag;
use crate::redis::{Bounds, Db, Edited, Invocation, Reading, Run, Writable, share_of_allowance};
use crate::{Budget, Found, Key, StepOutcome, Steps, Store};
use std::collections::BTreeMap;

/// What one edit copies of a tree whose old version is kept: a leaf of the elements and one of an index.
const EDIT_BYTES: usize = 4096;
/// A step may use so much whatever those before it have used.
const STEP_BYTES_MIN: usize = 64 * 1024;
/// What a pop with a count leaves for the reply of each later step.
const LATER_REPLY_BYTES: usize = 1024;

/// What the replies of a transaction with this allowance may take. They are in memory once.
pub(super) fn share_of_replies(allowance_bytes: usize) -> usize {
    let beyond_min = allowance_bytes.saturating_sub(Bounds::ALLOWANCE_BYTES_MIN);
    Bounds::ALLOWANCE_BYTES_MIN.saturating_add(beyond_min).saturating_add(beyond_min / 3)
}

#[derive(Default)]
pub(super) struct UndoBudget {
    /// The old records, and what the finished steps have copied of trees.
    kept_bytes: usize,
    /// What is left to copy of each large collection that a step has edited.
    shared_bytes: BTreeMap<(Db, Key), usize>,
    /// What the steps after the drop may reply, and pops with a count have to leave to them.
    reserved_bytes: usize,
    /// The old versions have outgrown their quarter, and could not be dropped.
    is_extended: bool,
    /// See [`only_pops`]. `None` until that matters.
    only_pops: Option<bool>,
}

impl UndoBudget {
    fn may_cut_pops(&mut self, steps: &Steps<'_>) -> bool {
        *self.only_pops.get_or_insert_with(|| only_pops(steps))
    }
}

/// Whether the steps only pop from one key, and read. They are then right however much each pop takes,
/// unless a read returns the elements that a pop is meant to remove.
#[cold]
fn only_pops(steps: &Steps<'_>) -> bool {
    let mut popped = None;
    steps.iter().all(|it| {
        let Step { db, op, .. } = it.step();
        match op {
            Op::Command(pop) if pop.popped_count().is_some() => {
                let keys = (db, pop.keys().into_iter().map(Key::from).collect::<Vec<_>>());
                *popped.get_or_insert_with(|| keys.clone()) == keys
            }
            Op::Command(read) => read.row.signature.has(Flag::ReadOnly) && read.has_short_reply(),
            Op::ReadCommand(encoded) => Reading::invocation(encoded).has_short_reply(),
            op => op.is_read() || matches!(op, Op::Watch { .. }),
        }
    })
}

/// Whether replies and results exceed the memory that they share.
fn exceed_together(used: Bounds, bounds: Bounds) -> bool {
    let bytes = (used.reply_bytes + used.built_bytes).saturating_sub(Bounds::ALLOWANCE_BYTES_MIN);
    bounds.is_allowance && bytes > share_of_replies(bounds.built_bytes)
}

impl SliceResult {
    /// What the command has copied of a tree, if an old version has shared all of it.
    pub(super) fn copied_bytes(&self, command: &Invocation<'_>) -> usize {
        // The entries that a group delivers or claims without naming them lie together.
        let edits_max = if command.needs_undo() { command.argument_count() } else { usize::MAX };
        let bytes = self.edits.min(edits_max) * EDIT_BYTES;
        self.traces.edited.as_deref().map_or(0, |edited| bytes.min(edited.bytes))
    }
}

impl StepsDone {
    pub(super) fn has_dropped_undo(&self) -> bool {
        !self.can_undo && self.undo_budget.is_some()
    }

    /// After each slice of a write, which has copied so many bytes of a tree.
    pub(super) fn check_undo(
        &mut self,
        store: &mut Store,
        steps: &Steps<'_>,
        copied_bytes: usize,
    ) -> Result<(), Stop> {
        let Some(budget) = self.undo_budget.as_mut().filter(|_| self.can_undo) else {
            return Ok(());
        };
        budget.kept_bytes += store.take_undo_bytes();
        let kept_bytes = budget.kept_bytes + copied_bytes;
        let half = |bytes: usize| (bytes / 2).max(Bounds::ALLOWANCE_BYTES_MIN);
        let outgrows_quarter = self.bounds.is_allowance
            && !budget.is_extended
            && kept_bytes > half(self.bounds.built_bytes);
        budget.is_extended |= outgrows_quarter;
        let fits = kept_bytes + self.used.built_bytes <= self.bounds.built_bytes;
        if (outgrows_quarter || !fits) && self.drop_undo(store, steps) {
            return Ok(());
        }
        if outgrows_quarter {
            self.bounds.reply_bytes = half(self.bounds.reply_bytes);
            self.limit_typed_outcomes();
        }
        if fits { Ok(()) } else { Err(Stop::TooLarge) }
    }

    /// Returns false if the rest of the transaction may still need the undo.
    fn drop_undo(&mut self, store: &mut Store, steps: &Steps<'_>) -> bool {
        let Some(budget) = &mut self.undo_budget else { return false };
        let Some(needs) = Needs::of_rest(store, steps, self.bytes, budget.may_cut_pops(steps))
        else {
            return false;
        };
        let reply_bytes = self.bounds.reply_bytes.saturating_sub(self.used.reply_bytes);
        let rest = Bounds {
            reply_bytes: needs.reply_bytes,
            built_bytes: needs.built_bytes,
            ..Bounds::default()
        };
        if needs.reply_bytes > reply_bytes.min(self.budget.answer_bytes).max(STEP_BYTES_MIN)
            || needs.built_bytes > self.bounds.built_bytes.saturating_sub(self.used.built_bytes)
            || exceed_together(self.used.plus(rest), self.bounds)
        {
            return false;
        }
        store.commit();
        budget.reserved_bytes = needs.reply_bytes;
        self.can_undo = false;
        self.budget = Budget::of(usize::MAX);
        true
    }

    /// What the next command may use before its first change. Without an undo, it cannot fail.
    fn bounds_left(&self) -> Bounds {
        let Some(budget) = self.undo_budget.as_ref().filter(|_| self.can_undo) else {
            return Bounds::NONE;
        };
        let left = |all: usize, used: usize| all.saturating_sub(used).max(STEP_BYTES_MIN);
        Bounds {
            work: self.bounds.work.saturating_sub(self.used.work),
            reply_bytes: left(self.bounds.reply_bytes, self.used.reply_bytes),
            built_bytes: left(self.bounds.built_bytes, self.used.built_bytes + budget.kept_bytes),
            ..self.bounds
        }
    }

    /// Typed steps get only what the replies of commands have left.
    fn limit_typed_outcomes(&mut self) {
        if self.bounds.is_allowance {
            self.budget.answer_bytes = self.budget.answer_bytes.min(self.bounds_left().reply_bytes);
        }
    }

    fn begin_command(
        &mut self,
        store: &mut Store,
        command: (Db, &Invocation<'_>),
        place: Place<'_>,
    ) -> Run {
        let signature = &command.1.row.signature;
        if signature.has(Flag::WholeStore) && self.can_undo && store.may_exchange_tables() {
            self.drop_undo(store, place.steps);
        }
        // Another tree gets this name, and nothing of that is copied yet.
        if let Some((budget, (_, name))) = self.undo_budget.as_mut().zip(command.1.passes_lease()) {
            budget.shared_bytes.remove(&(command.0, name.into()));
        }
        let (moment, mut bounds) = (moment_of(place.at, self.count), self.bounds_left());
        // `SORT` replies beside what it has built.
        if bounds.is_allowance && command.1.builds_from_keys() {
            bounds.reply_bytes /= 2;
            let replied_bytes = self.used.reply_bytes.saturating_sub(Bounds::ALLOWANCE_BYTES_MIN);
            let left_bytes = bounds.built_bytes.saturating_sub(share_of_allowance(replied_bytes));
            bounds.built_bytes = left_bytes.max(STEP_BYTES_MIN);
        }
        let mut run = Run::new(command, moment, &Writable(store, place.at.index), bounds);
        if self.bounds.is_allowance {
            run.reply_space_bytes = self.bounds.reply_bytes.saturating_sub(self.used.reply_bytes);
        }
        if command.1.may_be_given_up()
            && !command.1.needs_undo()
            && let Some(budget) = &mut self.undo_budget
        {
            let mut bytes = bounds.reply_bytes;
            if budget.may_cut_pops(place.steps) {
                // The pop leaves space for the replies after it.
                let later_steps = place.steps.count() - self.count as usize;
                let usual_bytes =
                    (later_steps * LATER_REPLY_BYTES).min(self.bounds.reply_bytes / 2);
                let later_bytes = usual_bytes.max(budget.reserved_bytes) + STEP_BYTES_MIN;
                bytes = self.bounds.reply_bytes.saturating_sub(self.used.reply_bytes + later_bytes);
            }
            run.fit_into(bytes);
        }
        run
    }

    /// What the command has copied of a tree that earlier steps had not.
    fn count_copies(&mut self, db: Db, command: &Invocation<'_>, slice: &SliceResult) -> usize {
        let Some((budget, Edited { key, bytes })) =
            self.undo_budget.as_mut().zip(slice.traces.edited.as_deref())
        else {
            return 0;
        };
        // Of several trees, nobody knows which has had the edits. So each may still be copied whole.
        let mut of_several = *bytes;
        let shared_bytes = match key {
            Some(key) => budget.shared_bytes.entry((db, key.clone())).or_insert(*bytes),
            None => &mut of_several,
        };
        let copied_bytes = slice.copied_bytes(command).min(*shared_bytes);
        if slice.reply.is_none() {
            return copied_bytes;
        }
        *shared_bytes -= copied_bytes;
        budget.kept_bytes += copied_bytes;
        0
    }

    fn is_too_much(&self, used: Bounds) -> bool {
        self.bounds.exceeded_by(used).is_some() || exceed_together(used, self.bounds)
    }

    pub(super) fn counted_command(
        &mut self,
        running: &mut Option<Run>,
        store: &mut Store,
        command: (Db, &Invocation<'_>),
        place: Place<'_>,
    ) -> Result<(), Stop> {
        if running.is_none() {
            *running = Some(self.begin_command(store, command, place));
        }
        let slice = run(running, store, command, (place.at, self.count), Bounds::NONE, place.until);
        let may_cut = self.undo_budget.as_ref().is_some_and(|it| it.only_pops == Some(true));
        if slice.traces.is_too_large || (slice.is_cut_short && !may_cut) {
            return Err(Stop::TooLarge);
        }
        let mut used = self.used.plus(slice.used);
        // A removal takes as long as it does alone, where nothing limits it.
        if slice.traces.has_written
            && !command.1.row.signature.has(Flag::DenyOom)
            && !command.1.needs_undo()
        {
            used.work = self.used.work;
        }
        // A command that may fail after its first change keeps the undo to its end. Otherwise its pauses
        // would decide whether it fails first, or drops the undo first. A read is judged as it goes too.
        if self.can_undo && (command.1.needs_undo() || command.1.row.signature.has(Flag::ReadOnly))
        {
            let built_bytes = used.built_bytes + slice.copied_bytes(command.1);
            if self.is_too_much(Bounds { built_bytes, ..used }) {
                return Err(Stop::TooLarge);
            } else if slice.reply.is_none() {
                return Err(Stop::Paused);
            }
        }
        if slice.traces.has_written {
            let unfinished_bytes = self.count_copies(command.0, command.1, &slice);
            self.check_undo(store, place.steps, unfinished_bytes)?;
        }
        if self.can_undo && slice.reply.is_some() && self.is_too_much(used) {
            return Err(Stop::TooLarge);
        }
        let mut reply = slice.reply.ok_or(Stop::Paused)?;
        // A short reply may fill only half of its buffer, which the allocator would not shrink.
        if self.used.reply_bytes > STEP_BYTES_MIN && reply.len() < Bounds::ALLOWANCE_BYTES_MIN / 2 {
            reply = reply.as_slice().to_vec();
        }
        self.outcomes.push(StepOutcome::Found(Found::reply(reply)));
        used.built_bytes = used.built_bytes.saturating_sub(slice.freed_bytes);
        self.used = used;
        if slice.result_bytes > 0 && self.bounds.is_allowance {
            let least = self.bounds.reply_bytes.min(used.reply_bytes + Bounds::ALLOWANCE_BYTES_MIN);
            let left_bytes = self.bounds.reply_bytes.saturating_sub(slice.result_bytes / 4 * 3);
            self.bounds.reply_bytes = left_bytes.max(least);
        }
        self.limit_typed_outcomes();
        Ok(())
    }
}
