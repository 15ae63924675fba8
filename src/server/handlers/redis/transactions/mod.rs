//! `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH`.
//!
//! The node that a client is connected to only collects. `EXEC` makes one entry of the log out of
//! the commands and the watched keys, each with the index at which it last changed, or at which it was
//! absent. So every node that applies the entry decides alike. A transaction with scripts goes to the
//! leader's runner instead ([`scripted`]). What a transaction changes at this node waits for its outcome
//! ([`effects`]).

#![warn(clippy::wildcard_enum_match_arm)]

pub mod apart;
pub mod effects;
pub mod long_reply;
pub mod pending;
pub mod queue;
mod scripted;

use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::order::is_independent;
use crate::handlers::redis::pending::Pending;
use crate::handlers::redis::subscriptions::pubsub::{count_format, publishing_step};
use effects::{CLOSING, Effects, has_effect};
use pending::{PendingExec, PendingWatch};
use queue::{
    Collected, HELD_TIMES, KEY_BYTES, Queue, Queued, WATCH_BYTES, allocated_bytes, command_bytes,
};
use raftkv_kv::redis::signature::Flag;
use raftkv_kv::redis::{Db, RedisOp, Writing, split_db, with_db};
use raftkv_kv::{
    Command, Counts, ReadOp, Request, RequestId, STEP_ANSWER_BYTES, StepBuffer, TimedOp,
    Transaction, TransactionStep, WatchedBuffer, WriteOp,
};
use raftkv_node::RequestKind;
use raftkv_protocol::binary::client_frame_bytes_max;
use raftkv_protocol::redis::resp::{error_reply, put_array, put_integer};
use raftkv_protocol::redis::{Action, Call, ExecPart, Local, TransactionCommand};
use scripted::{Ordered, OrderedPart};
use std::rc::Rc;

/// The replies of one transaction, if the node has the memory. Redis's longest string has as much.
const EXEC_REPLY_BYTES_MAX: usize = 512 * 1024 * 1024;
/// Space in an entry for what is neither a watched key nor a step, in bytes.
const HEAD_BYTES: usize = 1024;

const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";
const USERS_CHANGED: &str = "EXECABORT Transaction discarded because users have changed since \
    MULTI, and this one may no longer run all of its commands; nothing was done";
const NOT_ALLOWED: &str = "ERR Command not allowed inside a transaction";

impl RedisHandler {
    pub fn transaction_command(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        command: TransactionCommand,
    ) -> Step {
        use TransactionCommand::{Discard, Exec, Multi, Unwatch, Watch};
        match (command, self.collected.is_queueing()) {
            (Multi, true) => context.say_error(self, "ERR MULTI calls can not be nested"),
            (Multi, false) => {
                let authority = self.info.login.authority(context.node);
                self.collected.queue = Some(Box::new(Queue { authority, ..Queue::default() }));
                context.say_ok(self)
            }
            (Watch(_), true) => context.say_error(self, "ERR WATCH inside MULTI is not allowed"),
            (Watch(keys), false) => self.watch_keys(context, keys),
            // It comes too late to change anything.
            (Unwatch, true) => self.queue(context, call, Action::Local(Local::Ok)),
            (Unwatch, false) | (Discard, true) => {
                self.collected.forget();
                context.say_ok(self)
            }
            (Discard, false) => context.say_error(self, "ERR DISCARD without MULTI"),
            (Exec(request), true) => self.exec(context, request),
            (Exec(_), false) => context.say_error(self, "ERR EXEC without MULTI"),
        }
    }

    fn watch_keys(&mut self, context: &mut Context<'_>, keys: Vec<Rc<[u8]>>) -> Step {
        let bytes = self.collected.bytes() + keys.iter().map(|key| key.len()).sum::<usize>();
        let limit = transaction_bytes_max(context);
        if bytes > limit {
            self.collected.watch_has_failed = true;
            let error = format!(
                "ERR too many keys are watched, the limit is {limit} bytes: UNWATCH, and watch fewer"
            );
            return context.say_error(self, &error);
        }
        // While they are looked up, and when they are watched.
        let new: usize = keys.iter().map(|key| WATCH_BYTES + key.len()).sum();
        if let Err(failure) =
            context.admission.may_collect(self.collected.kept_bytes(), (1 + HELD_TIMES) * new)
        {
            self.collected.watch_has_failed = true;
            return context.say_failed(self, failure);
        }
        let named = keys.iter().map(|key| with_db(self.info.db, key).into()).collect();
        let pending = PendingWatch::begin(named, &mut self.collected);
        // Also of a connection that takes old values: what it would watch is the newest.
        let request = Request::Read(self.scope().read_here(ReadOp::Versions(keys)));
        self.submit(context, Pending::Watch(Box::new(pending)), RequestKind::Read, request);
        Ok(())
    }

    /// Queues a command that comes after `MULTI`. If that fails, so does the transaction.
    pub fn queue(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        mut action: Action,
    ) -> Step {
        let words = &mut self.collected.queue.as_mut().expect("MULTI came before").words;
        let words_bytes = words.push(call, &action);
        if call.runs_apart() && !matches!(action, Action::Local(Local::Error(_))) {
            // It only holds the place of the command.
            action = Action::Local(Local::Ok);
        }
        let mut logged = None;
        if let Action::Local(Local::Publish { channel, message }) = &action
            && context.shared.redis.logs_messages()
        {
            logged = Some((Rc::clone(channel), context.shared.redis.pattern_listeners(channel)));
            action = publishing_step(channel, message);
        }
        if !matches!(action, Action::Local(Local::Error(_)))
            && let Some(words) = call.as_queued_script(self.version())
        {
            let script = Call::new(&words).expect("`EVAL_RO` takes any arguments");
            action = script.action_in(self.scope(), &context.node.cluster_limits().limits);
        }
        let bytes = command_bytes(&action, call.words);
        let allocated = allocated_bytes(&action, call.words) + words_bytes;
        let is_read = matches!(&action, Action::Store { request, .. } if !request.is_write())
            || matches!(action, Action::Script(_))
            || call.row.has(Flag::ReadOnly);
        let read_keys = || call.keys().filter(|_| is_read);
        let read_keys_bytes: usize = read_keys().map(|key| KEY_BYTES + key.len()).sum();
        let (kept, more) =
            (self.collected.kept_bytes(), HELD_TIMES * bytes + allocated + read_keys_bytes);
        if let Err(failure) = context.admission.may_collect(kept, more) {
            self.collected.fail();
            return context.say_failed(self, failure);
        }
        let pattern_listeners = if let Action::Local(Local::Publish { channel, .. }) = &action {
            Some(context.shared.redis.pattern_listeners(channel))
        } else {
            None
        };
        let db = self.collected.queued_db().unwrap_or(self.info.db);
        if let Err(error) = push_queued(context, &mut self.collected, (db, call), action, bytes) {
            self.collected.fail();
            return context.say_error(self, &error);
        }
        let queue = self.collected.queue.as_mut().expect("MULTI came before");
        queue.note_row(call.row);
        queue.read_keys.extend(read_keys().map(Rc::from));
        queue.read_keys_bytes += read_keys_bytes;
        queue.pattern_listeners.extend(pattern_listeners);
        let place = queue.commands.len() - 1;
        queue.publishing_steps.extend(logged.map(|(channel, count)| (place, channel, count)));
        queue.allocated_bytes += allocated;
        if queue.has_failed {
            self.collected.fail();
        }
        context.say_status(self, b"+QUEUED\r\n")
    }

    /// Whether `EXEC` would get as far as the commands that this node executes by itself.
    pub(super) fn may_exec(&mut self, context: &Context<'_>) -> bool {
        let Some(queue) = &self.collected.queue else { return false };
        !self.collected.watch_has_failed
            && !queue.has_failed
            && queue.is_still_allowed(&mut self.info.login, context.node)
            && queue.conflict_of_commands().is_none()
    }

    fn exec(&mut self, context: &mut Context<'_>, request: Option<RequestId>) -> Step {
        let Collected { queue, watched, watched_keys, has_absent_keys, watch_has_failed, .. } =
            &mut *self.collected;
        (*watched_keys, *has_absent_keys) = Default::default();
        let mut queue = queue.take().expect("it is being queued");
        let watched = std::mem::take(watched);
        if std::mem::take(watch_has_failed) || queue.has_failed {
            self.collected.forget();
            return context.say_error(self, ABORTED);
        }
        if !queue.is_still_allowed(&mut self.info.login, context.node) {
            self.collected.forget();
            return context.say_error(self, USERS_CHANGED);
        }
        if let Some(error) = queue.conflict_of_commands() {
            return context.say_error(self, &error);
        }
        for (place, channel, by_pattern) in queue.publishing_steps.drain(..) {
            let count = context.shared.redis.pubsub.count_by_name(&channel) + by_pattern;
            queue.commands[place] = Queued::Step(count_format(count));
        }
        let mut ordered = Ordered::default();
        let db = self.info.db;
        let planned = self.plan(context, &mut queue, &mut ordered);
        self.info.db = db;
        let Some(mut exec) = planned else {
            let error = "ERR the answers of the transaction would be too long; nothing was done";
            return context.say_error(self, error);
        };
        if self.info.is_tracked() {
            let keys = queue.read_keys.iter().map(|key| &**key);
            context.shared.redis.tracking.track_read(context.conn, keys);
        } else if let Some(effects) = exec.effects.as_mut().filter(|_| queue.has_effects) {
            effects.untracked_keys = queue.read_keys;
        }
        for row in &queue.rows {
            self.note_flush(context, row.name);
        }
        let has_effects = exec.effects.is_some();
        let step = if ordered.has_scripts() {
            self.submit_ordered(context, request, &ordered, (&watched, &queue.steps), exec)
        } else {
            let (watched, steps) = split_watched(&watched, queue.steps);
            exec.published = ordered.into_published();
            self.submit_steps(context, request, (&watched, &steps), exec)
        };
        // The next command depends on the outcome, for example for its database.
        if has_effects && !self.sequence.is_empty() {
            self.sequence.close();
        }
        step
    }

    /// A transaction without scripts becomes an entry as it is.
    fn submit_steps(
        &mut self,
        context: &mut Context<'_>,
        request: Option<RequestId>,
        (watched, steps): (&WatchedBuffer, &StepBuffer),
        mut exec: PendingExec,
    ) -> Step {
        let steps = steps.steps();
        if steps.count() == 0 && watched.watched().count() == 0 {
            for (channel, message) in std::mem::take(&mut exec.published) {
                // The replies say for how many it is, not how many are told.
                context.shared.redis.announce(channel, message, context.admission);
            }
            if self.begin_effects(&mut exec, &mut Vec::new(), 0) {
                return Ok(());
            }
            return context.say(self, |out, _| {
                put_array(out, exec.parts.len());
                for part in &exec.parts {
                    let ExecPart::Ready(reply) = part else { unreachable!("there are no steps") };
                    out.extend_from_slice(reply);
                }
            });
        }
        // This node makes a long outcome itself, so no frame between nodes has to hold it.
        let longest =
            context.node.cluster_limits().limits.answer_bytes_max().max(EXEC_REPLY_BYTES_MAX);
        let answer_bytes_max =
            longest.min(context.node.allowance_bytes().unwrap_or(longest)) as u32;
        let watched = watched.watched();
        let transaction = Transaction { watched, answer_bytes_max, steps, reply: None };
        let op = WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) };
        let command = Command::Write { request, op }.to_bytes().into();
        // The notifications of later writes must not overtake its messages.
        let kind = if exec.published.is_empty() { RequestKind::Write } else { RequestKind::Alone };
        let request = Request::Write { command };
        self.submit(context, Pending::Exec(Box::new(exec)), kind, request);
        Ok(())
    }

    /// Executes the local commands before any step runs, unless they are deferred. The caller undoes
    /// `SELECT`. `None`: their replies would be too long.
    fn plan(
        &mut self,
        context: &mut Context<'_>,
        queue: &mut Queue,
        ordered: &mut Ordered,
    ) -> Option<PendingExec> {
        let (mut planned, mut deferred, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut pattern_listeners = std::mem::take(&mut queue.pattern_listeners).into_iter();
        let db = queue.db.filter(|db| *db != self.info.db && !queue.has_effects);
        for command in std::mem::take(&mut queue.commands) {
            let command = match command {
                Queued::Step(format) => {
                    planned.push(ExecPart::Step(format));
                    ordered.steps += 1;
                    continue;
                }
                Queued::Script(db, call) => {
                    planned.push(ordered.push_script(context, db, call));
                    continue;
                }
                Queued::Local(command) => *command,
            };
            let mut reply = Vec::new();
            // Subscribers get the message only after the transaction has taken effect.
            if let Local::Publish { channel, message } = command {
                let by_name = context.shared.redis.pubsub.count_by_name(&channel);
                put_integer(&mut reply, (by_name + pattern_listeners.next().unwrap_or(0)) as i64);
                ordered.push(OrderedPart::Publish((channel, message)));
            } else if queue.has_effects {
                ordered.note_deferred(&command);
                deferred.push((planned.len(), command));
                reply = error_reply(CLOSING);
            } else {
                self.aside = Some(reply);
                let ended = self.answer_locally(context, command);
                reply = self.aside.take().unwrap_or_default();
                debug_assert!(ended.is_ok(), "nothing that ends a connection is queued");
                bytes += reply.len();
                if bytes > context.config.limits.answer_bytes_max() {
                    return None;
                }
            }
            planned.push(ExecPart::Ready(reply));
        }
        let effects = (db.is_some() || queue.has_effects).then(|| {
            let kept_bytes = queue.bytes + queue.allocated_bytes + queue.read_keys_bytes;
            let scripts = ordered.scripts_after_flush();
            Box::new(Effects { db, deferred, scripts, kept_bytes, untracked_keys: Vec::new() })
        });
        Some(PendingExec { parts: planned, ready_bytes: bytes, published: Vec::new(), effects })
    }
}

/// The watched keys of database 0, and the steps after those that watch the keys of other databases.
fn split_watched(all: &WatchedBuffer, steps: StepBuffer) -> (WatchedBuffer, StepBuffer) {
    let (mut watched, mut first) = (WatchedBuffer::default(), StepBuffer::default());
    for (key, version) in all.watched().iter() {
        match split_db(key) {
            (0, key) => watched.push(key, version),
            (db, key) => first.push(&RedisOp::to_write(db, Writing::Watch { key, version }).into()),
        }
    }
    if first.steps().count() == 0 {
        return (watched, steps);
    }
    steps.steps().iter().for_each(|step| first.push(&step));
    (watched, first)
}

fn transaction_bytes_max(context: &Context<'_>) -> usize {
    client_frame_bytes_max(&context.node.config().limits) - HEAD_BYTES
}

fn push_queued(
    context: &Context<'_>,
    collected: &mut Collected,
    (db, call): (Db, &Call<'_>),
    action: Action,
    bytes: usize,
) -> Result<(), String> {
    let bytes_left = transaction_bytes_max(context).saturating_sub(collected.bytes());
    let limits = &context.node.config().limits;
    let commands_max = limits.answer_bytes_max() / STEP_ANSWER_BYTES;
    let queue = collected.queue.as_mut().expect("MULTI came before");
    let count = queue.commands.len();
    let check_size = || match bytes <= bytes_left && count < commands_max {
        true => Ok(()),
        false => Err(format!(
            "ERR no room for the command: {count} are queued, of at most {commands_max}, and it has \
                 {bytes} bytes, of at most {bytes_left}; nothing was done, send smaller transactions"
        )),
    };
    // As in Redis, an error in the arguments is queued, and appears in the reply to `EXEC`.
    let may_be_queued = call.is_allowed_in_multi() || call.runs_apart();
    if !may_be_queued && !matches!(action, Action::Local(Local::Error(_)) | Action::Script(_)) {
        let is_of_index = matches!(action, Action::Index(_));
        let advice = if is_of_index { "; send it in a pipeline without MULTI" } else { "" };
        return Err(format!("{NOT_ALLOWED}{advice}"));
    }
    queue.commands.push(match action {
        Action::Store { request, format } => {
            let checked = limits.check_with(&request, Counts::Unlimited);
            checked.map_err(|failure| format!("ERR {}", failure.message))?;
            let step = step_of(&request).ok_or(NOT_ALLOWED)?;
            // Steps beside scripts reach the leader in a call, which this node does not check again.
            let agreed = context.node.check_agreed_level(step.redis_level());
            agreed.map_err(|failure| format!("ERR {}", failure.message))?;
            check_size()?;
            queue.steps.push(&step);
            if call.uses_whole_store() {
                queue.needs_store = Some(call.row.name);
            }
            Queued::Step(format.for_step_of(&request))
        }
        Action::Local(local) => {
            check_size()?;
            queue.has_dependent_commands |= !is_independent(&local);
            queue.has_effects |= has_effect(&local);
            if let Local::Select(db) = local {
                queue.db = Some(db);
            }
            Queued::Local(Box::new(local))
        }
        Action::Script(script) => {
            check_size()?;
            queue.has_scripts = true;
            Queued::Script(db, Box::new(script))
        }
        Action::Scan { .. } | Action::Index(_) | Action::Transaction(_) => {
            return Err(NOT_ALLOWED.to_owned());
        }
    });
    queue.bytes += bytes;
    Ok(())
}

/// The request as a step of a transaction, if the log has a form for that.
fn step_of(request: &Request) -> Option<TransactionStep<'_>> {
    match request {
        Request::Get { key } => Some(TransactionStep::Read(ReadOp::Values(vec![key.clone()]))),
        Request::Read(op) => op.may_be_step().then(|| TransactionStep::Read(op.clone())),
        Request::Digest => Some(TransactionStep::Read(ReadOp::Digest)),
        Request::Write { command } => {
            let Ok(Command::Write { request: None, op }) = Command::decode(command) else {
                return None;
            };
            let is_nested = matches!(op, WriteOp::Timed { op: TimedOp::Transaction(_), .. });
            (!is_nested).then(|| op.into())
        }
        Request::Member(_) | Request::Backup(_) | Request::Lease(_) => None,
    }
}
