//! Queued commands that change the connection or the node, such as `CLIENT KILL` or `CONFIG SET`.
//!
//! Only the log tells whether a transaction is done, and an aborted one must do nothing. So if a
//! transaction has such a command, this node executes all of its local commands after the outcome, in
//! their order. `EXEC` stays in the inbox until the last one has begun, so the connection is stalled
//! and resumed as in any pipeline.
//!
//! `SELECT` is frequent, and its reply is known. It needs none of this: the database is set with the
//! outcome.

use super::pending::PendingExec;
use crate::admission::{Pause, Step};
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::order::is_independent;
use crate::handlers::redis::scripts::load_script;
use crate::handlers::redis::slow_log::SlowLog;
use raftkv_kv::redis::Db;
use raftkv_kv::{Answer, Outcome, StepOutcome};
use raftkv_protocol::binary::scripts::KeyRead;
use raftkv_protocol::redis::resp::{error_reply, put_array};
use raftkv_protocol::redis::{ClientCommand, ExecPart, Local, Replies, ScriptQuery, SlowLogQuery};
use raftkv_raft::Index;
use raftkv_script::Script;
use std::collections::VecDeque;
use std::rc::Rc;

/// The reply in the place of a deferred command whose connection ends first.
pub(super) const CLOSING: &str = "ERR the connection is closing; this command was not done";

/// A command that is not named here counts as having an effect, which is only slower.
pub(super) fn has_effect(local: &Local) -> bool {
    use ClientCommand::{Cache, GetName, Id, Info, List};
    !matches!(
        local,
        Local::Ok
            | Local::Error(_)
            | Local::Ping(_)
            | Local::Echo(_)
            | Local::Select(_)
            | Local::Publish { .. }
            | Local::Info { .. }
            | Local::Time
            | Local::Wait { .. }
            | Local::Config(_)
            | Local::Frequency(..)
            | Local::PubSub(_)
            | Local::ShardPubSub(_)
            | Local::Scripts(ScriptQuery::Exists(_))
            | Local::SlowLog(SlowLogQuery::Get(_) | SlowLogQuery::Len)
            // `CLIENT CACHING` ends with its transaction.
            | Local::Client(Id | Info | GetName | List(_) | Cache(_))
    )
}

/// What this node does if a transaction is done.
#[derive(Debug, Default)]
pub(super) struct Effects {
    pub db: Option<Db>,
    /// Each with its place among the queued commands.
    pub deferred: Vec<(usize, Local)>,
    /// The scripts that follow a deferred `SCRIPT FLUSH`.
    pub scripts: Vec<Rc<Script>>,
    /// The keys of its reads, if they are not tracked. A deferred command may turn tracking on.
    pub untracked_keys: Vec<Rc<[u8]>>,
    pub kept_bytes: usize,
}

#[derive(Debug)]
enum Part {
    Reply(Vec<u8>),
    Command(Local),
}

/// An `EXEC` with deferred commands, from its arrival until the end of its reply.
#[derive(Debug, Default)]
pub(in crate::handlers::redis) struct Conclusion {
    exec_bytes: usize,
    is_silent: bool,
    /// The rest of the reply. It stays empty unless the transaction is done.
    parts: VecDeque<Part>,
    kept_bytes: usize,
    scripts: Vec<Rc<Script>>,
    untracked_keys: Vec<Rc<[u8]>>,
    /// The log index at which those keys were read.
    read_at: Index,
    /// The first id of the slow log after the outcome. A pop that the transaction has served ends before
    /// a deferred `SLOWLOG RESET` runs, although it comes later.
    next_slow_id: Option<i64>,
    /// Messages for the client, which must not come between the parts of a reply.
    messages: Vec<u8>,
}

impl Conclusion {
    pub fn new(exec_bytes: usize, is_silent: bool) -> Self {
        Conclusion { exec_bytes, is_silent, ..Conclusion::default() }
    }

    pub fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }

    pub fn held_bytes(&self) -> usize {
        self.messages.len()
    }

    pub fn next_slow_id(&self) -> Option<i64> {
        self.next_slow_id
    }

    /// Where messages wait, once the reply has begun.
    pub fn messages(&mut self) -> Option<&mut Vec<u8>> {
        (!self.parts.is_empty()).then_some(&mut self.messages)
    }
}

impl RedisHandler {
    /// Takes the answer to a transaction. Returns whether its reply is left to
    /// [`RedisHandler::conclude`], which has then taken the outcomes.
    #[inline]
    pub(in crate::handlers::redis) fn take_effects(
        &mut self,
        exec: &mut PendingExec,
        answer: &mut Answer,
        slow_log: &SlowLog,
    ) -> bool {
        let Answer::Written { outcome: Outcome::Transaction(Some(steps)), index, .. } = answer
        else {
            return false;
        };
        if let Some(state) = &mut self.conclusion {
            state.next_slow_id = Some(slow_log.next_id());
        }
        exec.effects.is_some()
            && exec.steps() == steps.len()
            && self.begin_effects(exec, steps, *index)
    }

    /// Like `take_effects`, for a transaction that is known to be done.
    #[cold]
    pub(super) fn begin_effects(
        &mut self,
        exec: &mut PendingExec,
        steps: &mut Vec<StepOutcome>,
        index: Index,
    ) -> bool {
        let Some(effects) = exec.effects.take() else { return false };
        self.info.db = effects.db.unwrap_or(self.info.db);
        let (version, is_leaving) = (self.version(), self.is_leaving());
        let Some(state) = self.conclusion.as_mut().filter(|_| !is_leaving) else { return false };
        let mut steps = std::mem::take(steps).into_iter();
        let mut deferred = effects.deferred.into_iter().peekable();
        let mut reply = Vec::new();
        put_array(&mut reply, exec.parts.len());
        state.kept_bytes = effects.kept_bytes;
        for (place, part) in std::mem::take(&mut exec.parts).into_iter().enumerate() {
            let before = reply.len();
            match (deferred.next_if(|it| it.0 == place), part) {
                (Some((_, command)), _) => {
                    // A client cannot read half of an array.
                    if let Local::Client(ClientCommand::Replies(replies)) = &command {
                        state.is_silent = *replies != Replies::On;
                    }
                    state.parts.push_back(Part::Reply(std::mem::take(&mut reply)));
                    state.parts.push_back(Part::Command(command));
                    continue;
                }
                (None, ExecPart::Ready(ready)) => reply.extend(ready),
                (None, ExecPart::Step(format)) => {
                    let step = steps.next().expect("the steps were counted");
                    format.put_step(&step, version, &mut reply);
                }
            }
            state.kept_bytes += reply.len() - before;
        }
        state.parts.push_back(Part::Reply(reply));
        state.untracked_keys = effects.untracked_keys;
        state.scripts = effects.scripts;
        state.read_at = index;
        self.has_popped |= index > 0;
        self.recount();
        true
    }

    /// Goes on with the `EXEC` at the beginning of the inbox.
    #[cold]
    pub(in crate::handlers::redis) fn conclude(&mut self, context: &mut Context<'_>) -> Step {
        loop {
            if !self.sequence.is_empty() {
                return Err(self.stall());
            }
            let Some(state) = &mut self.conclusion else { return Ok(()) };
            context.is_silent = state.is_silent;
            match state.parts.pop_front() {
                None => {
                    self.end_conclusion(context);
                    return Ok(());
                }
                Some(Part::Reply(reply)) => self.write_part(context, reply),
                // The connection is not read again, so the reply has to end now.
                Some(Part::Command(command)) if self.is_leaving() && !is_independent(&command) => {
                    self.write_part(context, error_reply(CLOSING));
                }
                Some(Part::Command(command)) => {
                    if let Err(pause) = self.await_deferred(context, &command) {
                        let state = self.conclusion.as_mut().expect("waiting does not end it");
                        state.parts.push_front(Part::Command(command));
                        return Err(pause);
                    }
                    self.execute_deferred(context, command)?;
                    // Other clients get their share of the turn.
                    if !self.is_leaving() {
                        return Ok(());
                    }
                }
            }
        }
    }

    fn await_deferred(&mut self, context: &mut Context<'_>, command: &Local) -> Step {
        self.caught_up = None;
        if !self.is_leaving() && context.is_full(self.owed()) {
            return Err(Pause::Stalled);
        }
        if !is_independent(command) && self.written > context.node.machine().applied() {
            self.catch_up(context);
            return Err(self.stall());
        }
        self.await_surveys_of(context, command)
    }

    fn execute_deferred(&mut self, context: &mut Context<'_>, command: Local) -> Step {
        // These reply when the cluster has their change. No other command waits in a transaction.
        let may_wait = matches!(command, Local::Configure(_) | Local::Scripts(_));
        self.aside = (!may_wait).then(Vec::new);
        let is_silent = context.is_silent;
        let step = self.answer_locally(context, command);
        context.is_silent = is_silent;
        self.surveys = None;
        if let Some(reply) = self.aside.take() {
            self.write_part(context, reply);
        }
        step
    }

    fn write_part(&mut self, context: &mut Context<'_>, reply: Vec<u8>) {
        if !context.is_silent && !reply.is_empty() {
            self.reply_in_order(reply, context.out);
        }
    }

    fn end_conclusion(&mut self, context: &mut Context<'_>) {
        let Some(state) = self.conclusion.take() else { return };
        context.consume(state.exec_bytes);
        self.caught_up = None;
        for script in &state.scripts {
            // The script has run. If the cache has no room for it, `EVALSHA` says `NOSCRIPT`.
            let _ = load_script(context, script);
        }
        if self.info.is_tracked() {
            let machine = context.node.machine();
            let version = machine.revision_of(state.read_at);
            for key in &state.untracked_keys {
                let read = KeyRead { db: self.info.db, key: key.to_vec(), version };
                context.shared.redis.tracking.track_earlier_read(
                    context.conn,
                    &read,
                    None,
                    machine,
                );
            }
        }
        self.info.end_caching();
        if !state.messages.is_empty() {
            self.reply_in_order(state.messages, context.out);
        }
        self.recount();
    }
}
