//! A read in a transaction whose reply does not fit, as in `LRANGE jobs 0 -1; DEL jobs` at a full store.
//!
//! Apply runs such a read to its end, but drops its output. If the read has built next to nothing, its
//! reply is *deferred*: the client's node keeps that version of the collections, and sends the reply
//! from it in pieces (`kv/redis/streamed.rs`). That version costs what the undo does, so the transaction
//! keeps its undo to the end. Like all of `undo_budget.rs`, this is part of the log's format.

use super::undo_budget::STEP_BYTES_MIN;
use super::{Place, StepsDone, Stop, moment_of, run};
use crate::kv::collections::Type;
use crate::kv::redis::{Bounds, Db, Invocation, ReadOnly, Run, StreamedReply};
use crate::kv::{Found, Outcome, Refusal, StepOutcome, Store};

/// The outcome of a step whose reply is deferred.
pub(crate) const DEFERRED_REPLY: StepOutcome =
    StepOutcome::Written(Outcome::Refused(Refusal::AnswerForgotten));

/// What the two runs of a deferred reply take, besides their words.
const DEFERRED_BYTES: usize = 16 * 1024;
/// The output is looked at after so much work, even if the entry does not pause.
const SLICE_WORK: u64 = 250_000;

#[derive(Default)]
pub(super) struct LongReads {
    /// The present step has dropped a part of its output.
    is_too_long: bool,
    pub deferred: Vec<StreamedReply>,
}

impl Outcome {
    #[inline]
    pub(crate) fn has_deferred_reply(&self) -> bool {
        matches!(self, Outcome::Transaction(Some(steps)) if steps.contains(&DEFERRED_REPLY))
    }
}

impl StepsDone {
    /// A write to a string copies all of it while an old version is kept, so strings are left out.
    pub(super) fn may_defer(&self, store: &Store, db: Db, read: &Invocation<'_>) -> bool {
        let may_keep = self.can_undo && self.undo_budget.is_some() && !self.is_remembered;
        may_keep
            && !read.has_short_reply()
            && read.keys().into_iter().filter_map(|key| store.database(db)?.record(key)).any(|it| {
                it.key_type() != Type::String && it.collection().snapshot_bytes() > STEP_BYTES_MIN
            })
    }

    pub(super) fn long_read(
        &mut self,
        running: &mut Option<Run>,
        store: &mut Store,
        read: (Db, &Invocation<'_>),
        place: Place<'_>,
    ) -> Result<(), Stop> {
        let fitting_bytes = self.fitting_reply_bytes(place.steps).max(STEP_BYTES_MIN);
        let bounds = Bounds { reply_bytes: usize::MAX, ..self.bounds_left() };
        let (reply, mut slice) = loop {
            let until = place.until.min(store.work() + SLICE_WORK);
            let mut slice = run(running, store, read, (place.at, self.count), bounds, until);
            self.long_reads.is_too_long |= slice.used.reply_bytes > fitting_bytes;
            if let Some(reply) = slice.reply.take() {
                break (reply, slice);
            }
            if let Some(run) = running.as_mut().filter(|_| self.long_reads.is_too_long) {
                run.take_piece();
            }
            if store.work() >= place.until {
                return Err(Stop::Paused);
            }
        };
        let is_too_long = std::mem::take(&mut self.long_reads.is_too_long);
        let may_repeat = !slice.is_refused && slice.used.built_bytes <= STEP_BYTES_MIN;
        if is_too_long {
            slice.used.reply_bytes = 0;
            slice.used.built_bytes += DEFERRED_BYTES + 2 * read.1.words.len();
        }
        self.used = self.used.plus(slice.used);
        if slice.is_too_large
            || (is_too_long && !may_repeat)
            || self.bounds.exceeded_by(self.used).is_some()
        {
            return Err(Stop::TooLarge);
        }
        let reply = if is_too_long { self.defer(store, read, place) } else { Some(reply) };
        self.outcomes.push(reply.map_or(DEFERRED_REPLY, |it| StepOutcome::Found(Found::reply(it))));
        Ok(())
    }

    /// Returns the reply if the read has no pause.
    #[cold]
    fn defer(
        &mut self,
        store: &Store,
        read: (Db, &Invocation<'_>),
        place: Place<'_>,
    ) -> Option<Vec<u8>> {
        self.keep_undo();
        let (keyspace, moment) = (&mut ReadOnly(Some(store)), moment_of(place.at, self.count));
        let mut runs = [(); 2].map(|()| Run::new(read, moment, keyspace, Bounds::NONE));
        let reply = runs.iter_mut().find_map(|run| run.resume(keyspace, 0));
        if reply.is_none() {
            self.long_reads.deferred.push(StreamedReply::new(runs));
        }
        reply
    }
}
