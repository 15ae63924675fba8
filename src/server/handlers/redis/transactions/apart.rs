//! Transactions with commands that are no steps of an entry, such as `SUBSCRIBE`, `AUTH` or
//! `FUNCTION LOAD`. Their commands are executed as a pipeline, whose replies form the reply to `EXEC`.
//! That is atomic only because at most one of them uses keys.

use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::commands::Words;
use raftkv_protocol::redis::resp::{self, TextLimits, TextStep, put_array, put_bulk};
use raftkv_protocol::redis::{Action, Call, Flag};

/// The words of the queued commands, for as long as they could be executed one by one.
#[derive(Debug, Default)]
pub(super) struct QueuedWords {
    /// In RESP. It is empty once `commands_on_keys` is too high.
    encoded: Vec<u8>,
    commands_on_keys: usize,
    /// The first command that needs them.
    pub needed_by: Option<&'static str>,
}

impl QueuedWords {
    /// Returns how many bytes it has added.
    #[inline]
    pub fn push(&mut self, call: &Call<'_>, action: &Action) -> usize {
        if call.runs_apart() {
            self.needed_by = self.needed_by.or(Some(call.row.name));
        } else if !matches!(action, Action::Local(_)) {
            // Outside a transaction, a blocking command would wait.
            self.commands_on_keys += 1 + usize::from(call.row.has(Flag::Blocking));
        }
        if !self.are_complete() {
            self.encoded = Vec::new();
            return 0;
        }
        let before = self.encoded.len();
        put_array(&mut self.encoded, call.words.len());
        for word in call.words {
            put_bulk(&mut self.encoded, word);
        }
        self.encoded.len() - before
    }

    pub(super) fn give_up(&mut self) {
        self.commands_on_keys = self.commands_on_keys.max(2);
    }

    fn are_complete(&self) -> bool {
        self.commands_on_keys <= 1
    }
}

/// A transaction while its commands are executed. `EXEC` stays in the inbox until the last one has
/// begun, so the connection is stalled and resumed as in any pipeline.
#[derive(Debug)]
pub(in crate::handlers::redis) struct Unbundled {
    encoded: Vec<u8>,
    executed_bytes: usize,
    exec_bytes: usize,
    /// Messages for the client, which must not come between the parts of a reply.
    pub messages: Vec<u8>,
}

impl RedisHandler {
    /// Begins `EXEC`, which has so many bytes, if the transaction is one of these. Returns whether it
    /// is.
    pub(in crate::handlers::redis) fn unbundle(
        &mut self,
        context: &mut Context<'_>,
        exec_bytes: usize,
    ) -> bool {
        let collected = &mut *self.collected;
        let is_watching =
            collected.watches() + collected.keys_asked > 0 || collected.watch_has_failed;
        let queue = collected.queue.take_if(|queue| {
            let words = &queue.words;
            words.needed_by.is_some() && words.are_complete() && !queue.has_failed && !is_watching
        });
        let Some(queue) = queue else { return false };
        let (encoded, messages) = (queue.words.encoded, Vec::new());
        self.unbundled =
            Some(Box::new(Unbundled { encoded, executed_bytes: 0, exec_bytes, messages }));
        if self.info.wants_replies() {
            let mut head = Vec::new();
            put_array(&mut head, queue.commands.len());
            self.reply_in_order(head, context.out);
        }
        true
    }

    #[cold]
    pub(in crate::handlers::redis) fn take_unbundled(&mut self, context: &mut Context<'_>) -> Step {
        let Some(state) = &mut self.unbundled else { return Ok(()) };
        let (encoded, mut line) = (std::mem::take(&mut state.encoded), Vec::new());
        let rest = &encoded[state.executed_bytes..];
        let mut limits = TextLimits::new(&context.config.limits);
        (limits.command_bytes_max, limits.arguments_max) = (usize::MAX, usize::MAX);
        let TextStep::Command { args, consumed } = resp::next_command(rest, &mut line, &limits)
        else {
            unreachable!("these commands were parsed before")
        };
        let is_last = consumed == rest.len();
        let bytes = if is_last { state.exec_bytes } else { 0 };
        let step = self.dispatch(context, &Words { args, bytes, is_line: false });
        let Some(mut state) = self.unbundled.take() else { return step };
        if step.is_err() || !is_last {
            state.executed_bytes += if step.is_ok() { consumed } else { 0 };
            state.encoded = encoded;
            self.unbundled = Some(state);
            return step;
        }
        self.info.end_caching();
        if !state.messages.is_empty() {
            self.reply_in_order(state.messages, context.out);
        }
        step
    }
}
