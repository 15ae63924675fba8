//! `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH`.
//!
//! The node that a client is connected to only collects. `EXEC` makes one entry of the log out of
//! the commands and the watched keys, each with the index at which it last changed. So every node
//! that applies the entry decides alike.

pub mod queue;

use crate::kv::{
    Command, ReadOp, Request, RequestId, STEP_ANSWER_BYTES, STEPS_MAX, StepBuffer, TimedOp,
    Transaction, TransactionStep, WATCHED_KEYS_MAX, WriteOp,
};
use crate::node::RequestKind;
use crate::protocol::binary::client_frame_bytes_max;
use crate::protocol::redis::resp::{put_array, put_integer, put_simple};
use crate::protocol::redis::{Planned, Published, Reply, Shape, TextCommand};
use crate::server::admission::Step;
use crate::server::handlers::context::Context;
use crate::server::handlers::redis::TextClient;
use crate::server::handlers::redis::commands::Words;
use crate::server::handlers::requests::ReplyTo;
use queue::{Collected, HELD_TIMES, KEY_BYTES, Plan, Queue, Queued, command_bytes, push_step};
use std::rc::Rc;

/// Room in an entry for what is neither a watched key nor a step, in bytes.
const HEAD_BYTES: usize = 1024;

const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";
const USERS_CHANGED: &str = "EXECABORT Transaction discarded because users have changed since \
    MULTI, and may not be allowed to do this any more; nothing was done, try again";
const NOT_ALLOWED: &str = "ERR Command not allowed inside a transaction";

impl Context<'_> {
    /// What begins, ends or watches, and whatever comes after `MULTI`. Gives back what is none of that.
    pub fn collect(
        &mut self,
        client: &mut TextClient,
        command: TextCommand,
        words: &Words<'_>,
    ) -> Result<Step, TextCommand> {
        let is_queueing = client.collected.is_queueing();
        Ok(match command {
            TextCommand::Multi if is_queueing => {
                self.say_error(client, "ERR MULTI calls can not be nested")
            }
            TextCommand::Multi => {
                let (commands, steps) = (Vec::new(), StepBuffer::default());
                let users = self.node.machine().users().version();
                client.collected.queue =
                    Some(Queue { commands, steps, has_failed: false, bytes: 0, users });
                self.say_ok(client)
            }
            TextCommand::Watch(_) if is_queueing => {
                self.say_error(client, "ERR WATCH inside MULTI is not allowed")
            }
            TextCommand::Watch(keys) => self.watch_keys(client, keys),
            TextCommand::Unwatch if !is_queueing => {
                client.collected.forget();
                self.say_ok(client)
            }
            TextCommand::Discard if is_queueing => {
                client.collected.forget();
                self.say_ok(client)
            }
            TextCommand::Discard => self.say_error(client, "ERR DISCARD without MULTI"),
            TextCommand::Exec(_) if !is_queueing => {
                self.say_error(client, "ERR EXEC without MULTI")
            }
            TextCommand::Exec(request) => self.exec(client, request),
            command @ (TextCommand::Quit | TextCommand::Reset) => return Err(command),
            command if is_queueing => self.queue(client, command, words.bytes_if_kept()),
            command => return Err(command),
        })
    }

    fn watch_keys(&mut self, client: &mut TextClient, keys: Vec<Rc<[u8]>>) -> Step {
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

    fn queue(&mut self, client: &mut TextClient, command: TextCommand, words_bytes: usize) -> Step {
        let room = self.transaction_bytes_max().saturating_sub(client.collected.bytes());
        let commands_max = STEPS_MAX.min(self.config.limits.answer_bytes_max() / STEP_ANSWER_BYTES);
        let bytes = command_bytes(&command, words_bytes);
        if let Err(failure) = self.admission.may_keep(HELD_TIMES * bytes) {
            client.collected.fail();
            return self.say_failed(client, failure);
        }
        let refused = self.step_of(&command).and_then(|shape| {
            let queue = client.collected.queue.as_mut().expect("it is being queued");
            if bytes > room || queue.commands.len() >= commands_max {
                return Err(format!(
                    "ERR no room for the command: {} are queued, of at most {commands_max}, and it has \
                     {bytes} bytes, of at most {room}; nothing was done, send smaller transactions",
                    queue.commands.len()
                ));
            }
            queue.bytes += bytes;
            queue.commands.push(match (shape, command) {
                (Some(shape), TextCommand::Ask { request, .. }) => {
                    push_step(&mut queue.steps, request);
                    Queued::Step(shape)
                }
                (_, command) => Queued::Local(Box::new(command)),
            });
            Ok(())
        });
        match refused {
            Ok(()) => self.say(client, |out, _| put_simple(out, "QUEUED")),
            Err(error) => {
                client.collected.fail();
                self.say_error(client, &error)
            }
        }
    }

    /// How the answer of a command that becomes a step is written; `None`: it is answered here.
    /// Fails if it can't be part of a transaction.
    fn step_of(&self, command: &TextCommand) -> Result<Option<Shape>, String> {
        match command {
            TextCommand::Ask { shape, .. } if shape.work() > 0 => Err(NOT_ALLOWED.to_owned()),
            TextCommand::Ask { request, shape } => {
                self.config
                    .limits
                    .check(request)
                    .map_err(|failure| format!("ERR {}", failure.message))?;
                match request {
                    Request::Write { command } => match Command::decode(command) {
                        // `MSETNX` is a transaction itself, and the log has no nested ones.
                        Ok(Command::Write {
                            op: WriteOp::Timed { op: TimedOp::Transaction(_), .. },
                            ..
                        }) => Err(NOT_ALLOWED.to_owned()),
                        Ok(Command::Write { request: None, .. }) => Ok(Some(*shape)),
                        _ => Err(NOT_ALLOWED.to_owned()),
                    },
                    Request::Get { .. } => Ok(Some(Shape::First)),
                    Request::Read(ReadOp::Stat(_)) => Err(NOT_ALLOWED.to_owned()),
                    Request::Read(_) | Request::Digest if *shape != Shape::Scan => Ok(Some(*shape)),
                    _ => Err(NOT_ALLOWED.to_owned()),
                }
            }
            TextCommand::Unwatch
            | TextCommand::Ping(_)
            | TextCommand::Echo(_)
            | TextCommand::Info { .. }
            | TextCommand::Help
            | TextCommand::Ok
            | TextCommand::Client(_)
            | TextCommand::Acl(_)
            | TextCommand::Publish { .. }
            | TextCommand::PubSub(_)
            | TextCommand::ReadOnly(_)
            | TextCommand::Time
            | TextCommand::Wait
            | TextCommand::Config(_)
            | TextCommand::Commands(_)
            | TextCommand::Word(_)
            | TextCommand::Why
            | TextCommand::Raft(_)
            | TextCommand::Role
            | TextCommand::Sentinel(_)
            | TextCommand::Error(_) => Ok(None),
            TextCommand::Edit(_)
            | TextCommand::Script(_)
            | TextCommand::Scripts(_)
            | TextCommand::Scan { .. }
            | TextCommand::Quit
            | TextCommand::Reset
            | TextCommand::Hello(_)
            | TextCommand::Auth(_)
            | TextCommand::Multi
            | TextCommand::Exec(_)
            | TextCommand::Discard
            | TextCommand::Watch(_)
            | TextCommand::Changes { .. }
            | TextCommand::Subscribe(_) => Err(NOT_ALLOWED.to_owned()),
        }
    }

    fn exec(&mut self, client: &mut TextClient, request: Option<RequestId>) -> Step {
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
                planned.iter().for_each(|planned| planned.put_ready(out));
            });
        }
        if client.info.is_tracked() {
            for step in steps.iter() {
                if let TransactionStep::Read(op) = step {
                    self.shared.tracking.track_read(self.conn, &Request::Read(op));
                }
            }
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

    /// What is answered here is so before anything is done; `None`: that would be too long.
    fn plan(
        &mut self,
        client: &mut TextClient,
        commands: Vec<Queued>,
        published: &mut Vec<Published>,
    ) -> Option<(Vec<Planned>, usize)> {
        let (mut planned, mut bytes) = (Vec::new(), 0);
        for command in commands {
            let command = match command {
                Queued::Step(shape) => {
                    planned.push(Planned::Step(shape));
                    continue;
                }
                Queued::Local(command) => *command,
            };
            planned.push(match command {
                // Nobody is told before the rest is done.
                TextCommand::Publish { channel, message } => {
                    let mut reply = Vec::new();
                    put_integer(&mut reply, self.shared.listeners(&channel) as i64);
                    published.push((channel, message));
                    Planned::Ready(reply)
                }
                command => {
                    client.aside = Some(Vec::new());
                    let ended = self.answer_here(client, command);
                    let reply = client.aside.take().unwrap_or_default();
                    debug_assert!(ended.is_ok(), "nothing that ends a connection is queued");
                    bytes += reply.len();
                    if bytes > self.config.limits.answer_bytes_max() {
                        return None;
                    }
                    Planned::Ready(reply)
                }
            });
        }
        Some((planned, bytes))
    }
}
