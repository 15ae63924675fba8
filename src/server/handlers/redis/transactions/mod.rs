//! `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH`.
//!
//! The node that a client is connected to only collects. `EXEC` makes one entry of the log out of
//! the commands and the watched keys, each with the index at which it last changed. So every node
//! that applies the entry decides alike.

#![warn(clippy::wildcard_enum_match_arm)]

pub mod queue;

use crate::kv::{
    Command, ReadOp, Request, RequestId, STEP_ANSWER_BYTES, STEPS_MAX, TimedOp, Transaction,
    TransactionStep, WATCHED_KEYS_MAX, WriteOp,
};
use crate::node::RequestKind;
use crate::protocol::binary::client_frame_bytes_max;
use crate::protocol::redis::resp::{put_array, put_integer, put_simple};
use crate::protocol::redis::{
    Action, Call, ExecPart, Format, Local, Published, Reply, Shape, TransactionCommand,
};
use crate::server::admission::Step;
use crate::server::handlers::context::Context;
use crate::server::handlers::redis::RedisHandler;
use crate::server::handlers::requests::ReplyTo;
use queue::{Collected, HELD_TIMES, KEY_BYTES, Plan, Queue, Queued, command_bytes};
use std::rc::Rc;

/// Space in an entry for what is neither a watched key nor a step, in bytes.
const HEAD_BYTES: usize = 1024;

const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";
const USERS_CHANGED: &str = "EXECABORT Transaction discarded because users have changed since \
    MULTI, and may not be allowed to do this any more; nothing was done, try again";
const NOT_ALLOWED: &str = "ERR Command not allowed inside a transaction";

impl Context<'_> {
    pub fn transaction_command(
        &mut self,
        client: &mut RedisHandler,
        call: &Call<'_>,
        command: TransactionCommand,
    ) -> Step {
        use TransactionCommand::{Discard, Exec, Multi, Unwatch, Watch};
        match (command, client.collected.is_queueing()) {
            (Multi, true) => self.say_error(client, "ERR MULTI calls can not be nested"),
            (Multi, false) => {
                let users = self.node.machine().users().version();
                client.collected.queue = Some(Queue { users, ..Queue::default() });
                self.say_ok(client)
            }
            (Watch(_), true) => self.say_error(client, "ERR WATCH inside MULTI is not allowed"),
            (Watch(keys), false) => self.watch_keys(client, keys),
            // It comes too late to change anything.
            (Unwatch, true) => self.queue(client, call, Action::Local(Local::Ok)),
            (Unwatch, false) | (Discard, true) => {
                client.collected.forget();
                self.say_ok(client)
            }
            (Discard, false) => self.say_error(client, "ERR DISCARD without MULTI"),
            (Exec(request), true) => self.exec(client, request),
            (Exec(_), false) => self.say_error(client, "ERR EXEC without MULTI"),
        }
    }

    fn watch_keys(&mut self, client: &mut RedisHandler, keys: Vec<Rc<[u8]>>) -> Step {
        let being_watched: usize = client
            .collected
            .plans
            .values()
            .map(|plan| if let Plan::Watch(keys) = plan { keys.len() } else { 0 })
            .sum();
        let watched = client.collected.watched.watched().count() + being_watched + keys.len();
        let bytes = client.collected.bytes() + keys.iter().map(|key| key.len()).sum::<usize>();
        if watched > WATCHED_KEYS_MAX || bytes > self.transaction_bytes_max() {
            client.collected.watch_has_failed = true;
            let error = format!(
                "ERR too many keys are watched, the limit is {WATCHED_KEYS_MAX}: UNWATCH, and watch \
                 fewer"
            );
            return self.say_error(client, &error);
        }
        // While they are looked up, and when they are watched.
        let new: usize = keys.iter().map(|key| KEY_BYTES + key.len()).sum();
        if let Err(failure) = self.admission.may_keep((1 + HELD_TIMES) * new) {
            client.collected.watch_has_failed = true;
            return self.say_failed(client, failure);
        }
        let reply = Reply { shape: Shape::Plain, version: client.version() };
        let slot = client.next_slot();
        client.collected.insert_plan(slot, Plan::Watch(keys.clone()));
        // Also of a connection that takes old values: what it would watch is the newest.
        let request = Request::Read(ReadOp::Versions(keys));
        self.ask_for(client, ReplyTo::Slot(slot, reply), RequestKind::Read, request);
        Ok(())
    }

    fn transaction_bytes_max(&self) -> usize {
        client_frame_bytes_max(&self.config.limits) - HEAD_BYTES
    }

    /// Queues a command that comes after `MULTI`. If that fails, so does the transaction.
    pub fn queue(&mut self, client: &mut RedisHandler, call: &Call<'_>, action: Action) -> Step {
        let bytes = command_bytes(&action, call.words);
        let is_read = matches!(&action, Action::Store { request, .. } if !request.is_write());
        let read_keys = || call.keys().filter(|_| is_read);
        let read_keys_bytes: usize = read_keys().map(|key| KEY_BYTES + key.len()).sum();
        if let Err(failure) = self.admission.may_keep(HELD_TIMES * bytes + read_keys_bytes) {
            client.collected.fail();
            return self.say_failed(client, failure);
        }
        if let Err(error) = self.push_queued(&mut client.collected, call, action, bytes) {
            client.collected.fail();
            return self.say_error(client, &error);
        }
        let queue = client.collected.queue.as_mut().expect("MULTI came before");
        queue.read_keys.extend(read_keys().map(Rc::from));
        queue.read_keys_bytes += read_keys_bytes;
        self.say(client, |out, _| put_simple(out, "QUEUED"))
    }

    fn push_queued(
        &self,
        collected: &mut Collected,
        call: &Call<'_>,
        action: Action,
        bytes: usize,
    ) -> Result<(), String> {
        let bytes_left = self.transaction_bytes_max().saturating_sub(collected.bytes());
        let commands_max = STEPS_MAX.min(self.config.limits.answer_bytes_max() / STEP_ANSWER_BYTES);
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
        if !call.is_allowed_in_multi() && !matches!(action, Action::Local(Local::Error(_))) {
            return Err(NOT_ALLOWED.to_owned());
        }
        queue.commands.push(match action {
            Action::Store { request, format } => {
                let limits = &self.config.limits;
                limits.check(&request).map_err(|failure| format!("ERR {}", failure.message))?;
                let step = step_of(&request).ok_or(NOT_ALLOWED)?;
                check_size()?;
                queue.steps.push(&step);
                // As a step, `GET` reads a list of one value.
                let is_get = matches!((&request, &format), (Request::Get { .. }, Format::Shape(_)));
                Queued::Step(if is_get { Shape::First.into() } else { format })
            }
            Action::Local(local) => {
                check_size()?;
                Queued::Local(Box::new(local))
            }
            Action::Edit(_) | Action::Script(_) | Action::Scan { .. } | Action::Transaction(_) => {
                return Err(NOT_ALLOWED.to_owned());
            }
        });
        queue.bytes += bytes;
        Ok(())
    }

    fn exec(&mut self, client: &mut RedisHandler, request: Option<RequestId>) -> Step {
        let Collected { queue, watched, watch_has_failed, .. } = &mut *client.collected;
        let queue = queue.take().expect("it is being queued");
        let watched = std::mem::take(watched);
        if std::mem::take(watch_has_failed) || queue.has_failed {
            client.collected.forget();
            return self.say_error(client, ABORTED);
        }
        // Each command was checked when it was queued.
        if queue.users != self.node.machine().users().version() {
            client.collected.forget();
            return self.say_error(client, USERS_CHANGED);
        }
        let mut published = Vec::new();
        let planned = self.plan(client, queue.commands, &mut published);
        let Some((planned, held_bytes)) = planned else {
            let error = "ERR the answers of the transaction would be too long; nothing was done";
            return self.say_error(client, error);
        };
        let steps = queue.steps.steps();
        if steps.count() == 0 && watched.watched().count() == 0 {
            for (channel, message) in published {
                // The replies say for how many it is, not how many are told.
                let _ = self.shared.announce(channel, message, self.admission);
            }
            return self.say(client, |out, _| {
                put_array(out, planned.len());
                for part in &planned {
                    let ExecPart::Ready(reply) = part else { unreachable!("there are no steps") };
                    out.extend_from_slice(reply);
                }
            });
        }
        if client.info.is_tracked() {
            self.shared.tracking.track_read(self.conn, queue.read_keys.iter().map(|key| &**key));
        }
        // The leader checks it against its own limits.
        let limits = self.node.cluster_limits().limits;
        let answer_bytes_max = limits.answer_bytes_max() as u32;
        let watched = watched.watched();
        let transaction = Transaction { watched, answer_bytes_max, steps, reply: None };
        let op = WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) };
        let command = Command::Write { request, op }.to_bytes().into();
        let reply = Reply { shape: Shape::Plain, version: client.version() };
        let slot = client.next_slot();
        client.hold_bytes(held_bytes);
        client.collected.insert_plan(slot, Plan::Exec { planned, held_bytes, published });
        let request = Request::Write { command };
        self.ask_for(client, ReplyTo::Slot(slot, reply), RequestKind::Write, request);
        Ok(())
    }

    /// Executes the local commands, before any step runs. `None`: their replies would be too long.
    fn plan(
        &mut self,
        client: &mut RedisHandler,
        commands: Vec<Queued>,
        published: &mut Vec<Published>,
    ) -> Option<(Vec<ExecPart>, usize)> {
        let (mut planned, mut bytes) = (Vec::new(), 0);
        for command in commands {
            let command = match command {
                Queued::Step(format) => {
                    planned.push(ExecPart::Step(format));
                    continue;
                }
                Queued::Local(command) => *command,
            };
            let mut reply = Vec::new();
            // Subscribers get the message only after the transaction has taken effect.
            if let Local::Publish { channel, message } = command {
                put_integer(&mut reply, self.shared.listeners(&channel) as i64);
                published.push((channel, message));
            } else {
                client.aside = Some(reply);
                let ended = self.answer_locally(client, command);
                reply = client.aside.take().unwrap_or_default();
                debug_assert!(ended.is_ok(), "nothing that ends a connection is queued");
                bytes += reply.len();
                if bytes > self.config.limits.answer_bytes_max() {
                    return None;
                }
            }
            planned.push(ExecPart::Ready(reply));
        }
        Some((planned, bytes))
    }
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
