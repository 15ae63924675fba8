//! The short way for the scripts of an ordinary connection at the leader. Each runs when its command is
//! read, on the words in the inbox (`script_runner/at_once.rs`). Consecutive calls of one script that
//! only read share the checks of the node.

use super::resolve_script;
use crate::admission::fair_queue::Cost;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::clients::CommandName;
use crate::handlers::redis::commands::Words;
use raftkv_host as host;
use raftkv_kv::may_be_known_schedule;
use raftkv_protocol::binary::scripts::{Body, Eval};
use raftkv_protocol::redis::resp::leading_command;
use raftkv_protocol::redis::{Call, ScriptWords};
use raftkv_script::Script;
use std::rc::Rc;

/// A longer call needs the node's check of its memory before it runs.
const CALL_BYTES_MAX: usize = 64 * 1024;
/// A run ends after so many scripts, so that other connections get their share.
const RUN_SCRIPTS_MAX: usize = 64;
/// A call with more words, or more bytes, ends a run.
const RUN_WORDS_MAX: usize = 32;
const RUN_CALL_BYTES_MAX: usize = 1024;

#[derive(PartialEq)]
enum Taken {
    No,
    Submitted,
    Answered,
}

impl RedisHandler {
    /// Takes this command if it calls a script, and the calls that follow it. Returns false if it has
    /// taken none.
    #[inline]
    pub(in crate::handlers::redis) fn take_scripts(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        words: &Words<'_>,
    ) -> bool {
        ScriptWords::of(call).is_some_and(|script| {
            !words.is_line
                && words.bytes <= CALL_BYTES_MAX
                && context.node.raft().is_leader()
                && self.runs_scripts_at_once(context)
                && self.take_script_run(context, call, &script, words.bytes)
        })
    }

    fn runs_scripts_at_once(&mut self, context: &mut Context<'_>) -> bool {
        let users = self.info.login.authority(context.node);
        self.writes_plainly(context)
            && !(self.info.is_tracked() || self.info.skips_own_writes)
            && context.node.takes_script_at_once(self.info.id, users)
            && !self.sequence.must_wait(self.scripts.kind_of_next(None), context.node.order_token())
            && context.shared.script_runner.may_run_at_once(context.node, context.now)
    }

    #[inline(never)]
    fn take_script_run(
        &mut self,
        context: &mut Context<'_>,
        first: &Call<'_>,
        words: &ScriptWords<'_>,
        bytes: usize,
    ) -> bool {
        let Ok(script) = resolve_script(context, words.name()) else { return false };
        let began = host::now();
        let mut taken = self.take_script(context, &script, first, words, bytes);
        if taken == Taken::No {
            return false;
        }
        let bytes_max = RUN_CALL_BYTES_MAX.min(context.config.limits.value_bytes_max as usize);
        let (mut places, mut count) = ([&[][..]; RUN_WORDS_MAX], 1);
        while taken == Taken::Answered
            && count < RUN_SCRIPTS_MAX
            && let Some((words, bytes)) = leading_command(context.unread, bytes_max, &mut places)
            && words.starts_with(&first.words[..2])
            && !context.is_full(self.owed())
        {
            let call = Call { words, args: &words[1..], ..*first };
            let Some(words) = ScriptWords::of(&call) else { break };
            taken = self.take_script(context, &script, &call, &words, bytes);
            // The caller pays for one command, and for all bytes.
            context.admission.served(0, Cost::default());
            count += 1;
        }
        context.shared.script_runner.account_for_time(began, context.node, context.admission);
        context.now = context.shared.script_runner.time_in_turn(context.now);
        self.info.note_command(CommandName::new(self.command, &[]), count, context.now);
        self.info.end_caching();
        (self.caught_up, self.surveys) = (None, None);
        self.message_barrier = Default::default();
        true
    }

    /// `bytes` is the length of the command at the front of the inbox.
    #[inline(never)]
    fn take_script(
        &mut self,
        context: &mut Context<'_>,
        script: &Rc<Script>,
        command: &Call<'_>,
        words: &ScriptWords<'_>,
        bytes: usize,
    ) -> Taken {
        let (db, ScriptWords { keys, arguments, may_write, .. }) = (self.info.db, *words);
        if matches!(keys, [key] if may_be_known_schedule(context.node.machine().store(), db, key)) {
            return Taken::No;
        }
        context.consume(bytes);
        self.shared_wait.note_command(bytes);
        self.command = Some(command.row);
        context.shared.counts.requests += 1;
        context.shared.counts.commands.of(command.row).calls += 1;
        if context.node.is_eviction_on() {
            self.touch_keys(context, command);
        }
        let (keys, arguments, text) =
            (keys.to_vec(), arguments.to_vec(), words.has_text().then(|| script.text()));
        let eval = Eval { db, may_write, hash: &script.hash, keys, arguments, text };
        let (call, slot) =
            (self.call_of(context, None, Body::Script(eval), None), self.slots.next_id());
        let until = context.now + context.config.tick() / 2;
        let mut run = context.shared.run_script_at_once(script, &call, context.node, until);
        let reply = run.as_mut().filter(|_| self.sequence.is_empty());
        let taken = match reply
            .and_then(|it| it.take_final_reply(self.sequence.last_write(), context.node))
        {
            Some(reply) => {
                self.scripts.note_length(reply.len());
                let _ = context.said(self, reply);
                Taken::Answered
            }
            None => {
                let _ = self.submit_call(context, &call, script);
                if let Some(run) = run {
                    context.shared.continue_script(run, &call, context.node, context.admission);
                }
                Taken::Submitted
            }
        };
        self.time_command(context, command, slot);
        taken
    }
}
