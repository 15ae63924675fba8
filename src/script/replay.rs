//! Executes an entry of the log on a scratch, to learn what it will write when it is applied.
//!
//! A script builds on that result, so it must be exact. The scratch runs the state machine's own code,
//! with the entry's time and seed. It gives up long before any bound that apply could reach, and on
//! whatever depends on more than keys.

use super::scratch::{Effects, Scratch};
use raftkv_kv::entry::op::{Op, Ops, Step};
use raftkv_kv::redis::signature::Flag;
use raftkv_kv::redis::{Bounds, Reading};
use raftkv_kv::{EntryMoment, Found, StepOutcome, moment_of};

/// What an entry may build, and what it may reply, with no doubt that apply allows it.
pub const CERTAIN_BYTES: usize = Bounds::ALLOWANCE_BYTES_MIN / 4;

impl Scratch<'_> {
    /// The scratch must have the time of the entry. Unless its effects are predictable, only applying
    /// the entry can tell them.
    pub fn replay(mut self, ops: &Ops<'_>, at: EntryMoment) -> Effects {
        let replayed = match ops {
            Ops::One(step) => {
                self.replay_step(step, moment_of(at, 0)).map(|mut it| it.take_reply())
            }
            Ops::Transaction(transaction) => {
                self.replay_transaction(transaction, at).map(|()| None)
            }
        };
        // Such a command has no bounds but those that it checks itself, and it has kept lower ones.
        let lone = match ops {
            Ops::One(Step { op: Op::Command(it), .. }) if !it.may_be_given_up() => Some(it),
            _ => None,
        };
        let mut effects = self.take_effects();
        effects.is_predictable &= replayed.is_ok()
            && (effects.is_certain || lone.is_some())
            && !effects.has_searched
            && !effects.seen.iter().any(|seen| seen.is_due);
        if let Ok(reply) = replayed
            && lone.is_some_and(|it| it.builds_from_keys())
        {
            effects.recorded = self.record(&effects, 1, reply, self.setting.entry_bounds);
        }
        self.keys.store.abandon_recording();
        effects
    }

    fn replay_transaction(
        &mut self,
        transaction: &raftkv_kv::Transaction<'_>,
        at: EntryMoment,
    ) -> Result<(), String> {
        for (key, version) in transaction.watched.iter() {
            if !self.is_unchanged(0, key, version)? {
                return Ok(());
            }
        }
        let (mut reply_bytes, mut has_begun) = (0, false);
        for (number, step) in (0..).zip(transaction.steps.iter()) {
            let Ops::One(step) = step.ops() else { return Err(String::new()) };
            if let (Op::Watch { key, version }, false) = (step.op, has_begun) {
                if !self.is_unchanged(step.db, key, version)? {
                    return Ok(());
                }
                continue;
            }
            has_begun = true;
            reply_bytes += self.replay_step(&step, moment_of(at, number))?.bytes();
            if reply_bytes > CERTAIN_BYTES.min(transaction.answer_bytes_max as usize / 2) {
                return Err(String::new());
            }
        }
        Ok(())
    }

    fn replay_step(&mut self, step: &Step<'_>, moment: (u64, u64)) -> Result<StepOutcome, String> {
        self.begin_step(0)?;
        let reply = match step.op {
            Op::Command(it) if it.row.signature.has(Flag::WholeStore) => return Err(String::new()),
            Op::Command(invocation) => {
                self.keys.refusal = None;
                let reply = self.run((step.db, invocation), moment, false)?;
                self.keys.settle();
                reply
            }
            Op::ReadCommand(encoded) => {
                self.run((step.db, Reading::invocation(encoded)), moment, true)?
            }
            Op::Read(op, sees) => return self.read(op, (step.db, sees)).map(StepOutcome::Found),
            Op::Watch { .. } => return Err(String::new()),
            _ => return Ok(self.write(&Ops::One(*step), 0)?.0.into_step()),
        };
        self.keys.refusal.take().map_or(Ok(StepOutcome::Found(Found::reply(reply))), Err)
    }
}
