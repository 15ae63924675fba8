//! What becomes of the node's answer to a Redis command.
//!
//! [`RedisHandler::submit`] puts a [`Pending`] into the command's slot and sends its request.
//! [`RedisHandler::answer`] takes it out again, and either writes the reply, or puts it back and sends
//! the command's next request. Nothing else remembers what a command in flight needs.
//!
//! A slot does not remember the version of RESP, because `HELLO` and `RESET` wait for all earlier
//! answers.

#![warn(clippy::wildcard_enum_match_arm)]

use super::blocking::WaiterId;
use super::get_runs::GetRun;
use super::indexes::Dropping;
use super::scripts::pipeline::PendingScript;
use super::slots::{SlotId, append_reply};
use super::streamed_replies::Pieces;
use super::subscriptions::Name;
use super::transactions::pending::{PendingExec, PendingWatch};
use super::{RedisHandler, RedisState};
use crate::handlers::context::Context;
use crate::handlers::counts::ClientCounts;
use crate::handlers::requests::{Asked, Recipient, ReplyTo, Requests};
use crate::handlers::users::Access;
use raftkv_kv::Answer;
use raftkv_node::{Node, RequestKind, Submission};
use raftkv_protocol::redis::{Formatter, Published, Reply, Setting, Shape, answer_to_resp};
use raftkv_raft::Index;

/// What a variant other than [`Pending::Shape`] takes besides its contents.
const PENDING_BYTES: usize = 64;

/// A command that has no reply yet.
#[derive(Debug)]
pub enum Pending {
    /// The answer is the reply, in one of the common forms.
    Shape(Shape),
    /// The answer is the reply, in a form of the command's own.
    Format(Formatter),
    /// The replies to several `GET`s are ready, and the answer proves that they may be sent.
    Gets(Box<GetRun>),
    /// A message for this channel.
    Publish(Name),
    /// The barrier before a command that needs this node to be up to date. It has no reply.
    CatchUp,
    /// The barrier after `SUBSCRIBE`, `SCRIPT LOAD` or `SCRIPT FLUSH`. The reply is the same if it
    /// fails.
    Shared(Vec<u8>),
    /// `SAVE`, `WAIT` or `WAITAOF`. It has no request, and waits for disks.
    Disk,
    /// `SYNC`. After the answer to its barrier, it keeps its slot until the file is sent.
    Rdb,
    /// `CONFIG SET`. Its settings for this node change only together with those of the cluster.
    Configure(Box<[Setting]>),
    Watch(Box<PendingWatch>),
    Exec(Box<PendingExec>),
    /// A script, or a transaction with scripts. It is sent again if the leader lacks a text.
    Script(Box<PendingScript>),
    /// The answer has the reply, and the prefixes that its user must be allowed to read.
    IndexRead,
    DropIndex(Box<Dropping>),
    EditIndex(Box<raftkv_protocol::redis::IndexEdit>),
    /// A blocking command, which keeps so many bytes. Its state is with the waiters of all connections
    /// ([`super::blocking`]), and its answers go there.
    Blocked {
        waiter: WaiterId,
        bytes: usize,
    },
}

/// What follows an answer to a command that may take several requests.
pub enum Progress {
    Ask(Submission),
    Reply(Vec<u8>),
}

/// What a connection may see and touch while it takes in one answer.
pub struct AnswerContext<'a> {
    pub asked: &'a Asked,
    pub slot: SlotId,
    pub outbox: &'a mut Vec<u8>,
    pub node: &'a mut Node,
    pub requests: &'a mut Requests,
    pub redis: &'a mut RedisState,
    pub access: &'a mut Access,
    pub counts: &'a mut ClientCounts,
}

impl Pending {
    /// The parts of its reply that are finished. They count as waiting replies.
    pub(super) fn held_bytes(&self) -> usize {
        match self {
            Pending::Gets(run) => run.bytes(),
            Pending::Shared(reply) => reply.len(),
            Pending::Publish(channel) => channel.len(),
            Pending::Exec(exec) => exec.held_bytes(),
            Pending::Script(script) => script.exec().map_or(0, PendingExec::held_bytes),
            Pending::Shape(_)
            | Pending::Format(_)
            | Pending::CatchUp
            | Pending::Configure(_)
            | Pending::Disk
            | Pending::Rdb
            | Pending::Watch(_)
            | Pending::IndexRead
            | Pending::DropIndex(_)
            | Pending::EditIndex(_)
            | Pending::Blocked { .. } => 0,
        }
    }

    /// The memory that it takes besides those parts and its request.
    pub(super) fn kept_bytes(&self) -> usize {
        let contents = match self {
            Pending::Shape(_) => return 0,
            Pending::Format(_)
            | Pending::Gets(_)
            | Pending::Publish(_)
            | Pending::CatchUp
            | Pending::Configure(_)
            | Pending::Disk
            | Pending::Rdb
            | Pending::IndexRead
            | Pending::Shared(_) => 0,
            Pending::DropIndex(dropping) => dropping.bytes(),
            Pending::EditIndex(edit) => edit.bytes(),
            Pending::Watch(watch) => watch.bytes(),
            Pending::Exec(exec) => exec.kept_bytes(),
            Pending::Script(script) => script.exec().map_or(0, PendingExec::kept_bytes),
            Pending::Blocked { bytes, .. } => *bytes,
        };
        PENDING_BYTES + contents
    }
}

impl RedisHandler {
    /// Gives the present command its slot, and passes its request on to the node after the earlier ones.
    #[inline]
    pub(super) fn submit(
        &mut self,
        context: &mut Context<'_>,
        pending: Pending,
        kind: RequestKind,
        request: impl Into<Submission>,
    ) {
        self.scripts.repeatable = None;
        let slot = ReplyTo::Slot(self.slots.push(pending));
        let recipient = Recipient { command: self.command, ..context.recipient(slot) };
        let routing = self.sequence.routing(self.info.id);
        let (login, sequence) = (&mut self.info.login, &mut self.sequence);
        self.awaited_bytes +=
            context.submit_in(sequence, kind, login, recipient, request.into(), routing);
    }

    /// Takes in the answer for a slot. Returns the messages of a transaction that has taken effect.
    #[inline]
    pub fn answer(&mut self, context: &mut AnswerContext<'_>, answer: Answer) -> Vec<Published> {
        self.note_written(&answer);
        self.awaited_bytes -= context.asked.bytes();
        let (version, mut published) = (self.version(), Vec::new());
        let form = Reply { shape: Shape::Plain, version };
        let pending = self.slots.take(context.slot);
        // A barrier has no reply, and the command after it may need no leader.
        if let Answer::Failed(failure) = &answer
            && !matches!(pending, Pending::CatchUp)
        {
            self.leave_after(failure.code);
        }
        // The index in the answer to a script that only reads is that of another client's entry.
        if (self.info.skips_own_writes || !self.subscriptions.is_empty())
            && !matches!(pending, Pending::Script(_))
            && let Answer::Written { index, .. } = answer
        {
            self.note_own_write(context, index);
        }
        match pending {
            Pending::Shape(shape) => {
                self.write_reply(context, |out| put_answer(answer, Reply { shape, version }, out));
            }
            Pending::Format(formatter) => {
                self.write_reply(context, |out| formatter.put_answer(&answer, version, out));
            }
            Pending::Gets(run) => self.finish_gets(context, *run, &answer, form),
            Pending::Publish(channel) => {
                let mut reply = Vec::new();
                context.redis.put_published(&channel, (&answer, form), &mut reply);
                self.send_reply(context, reply);
            }
            Pending::CatchUp => {
                self.note_caught_up(&answer);
                self.send_reply(context, Vec::new());
            }
            Pending::Shared(reply) => self.send_reply(context, reply),
            Pending::Configure(settings) => self.finish_configuring(context, &settings, answer),
            Pending::Watch(watch) => self.finish_watch(context, *watch, &answer, form),
            Pending::Exec(mut exec) => {
                published = exec.take_published(&answer);
                self.finish_exec(context, &mut exec, answer, form);
            }
            Pending::Script(mut script) => {
                // The node takes every script for a write, but one that only reads removes nothing.
                let may_have_popped = self.has_popped || script.may_have_effect;
                let progress = self.resume_script(context, &mut script, &answer, form);
                self.proceed(context, Pending::Script(script), progress);
                self.has_popped &= may_have_popped;
            }
            Pending::IndexRead => self.finish_index_read(context, answer, form),
            Pending::DropIndex(dropping) => self.continue_dropping(context, dropping, answer, form),
            Pending::EditIndex(edit) => self.continue_index_edit(context, edit, answer, form),
            Pending::Rdb => match self.begin_rdb(context, &answer, form) {
                Ok(()) => self.slots.put_back(context.slot, Pending::Rdb),
                Err(reply) => self.send_reply(context, reply),
            },
            Pending::Disk => unreachable!("it has no request"),
            Pending::Blocked { .. } => {
                unreachable!("a waiter's requests name the waiter, not its slot")
            }
        }
        published
    }

    fn finish_watch(
        &mut self,
        context: &mut AnswerContext<'_>,
        watch: PendingWatch,
        answer: &Answer,
        form: Reply,
    ) {
        let reply = watch.finish(answer, form, &mut self.collected);
        self.recount();
        self.send_reply(context, reply);
    }

    fn finish_exec(
        &mut self,
        context: &mut AnswerContext<'_>,
        exec: &mut PendingExec,
        mut answer: Answer,
        form: Reply,
    ) {
        let Recipient { conn, is_silent, .. } = context.asked.recipient;
        if self.take_effects(exec, &mut answer, &context.redis.slow_log) {
            return self.send_reply(context, Vec::new());
        }
        match exec.long_reply(&mut answer, form, context.node) {
            None => self.send_reply(context, exec.reply(&answer, form)),
            Some(_) if is_silent || self.consumer.is_cut_off => {
                self.send_reply(context, Vec::new())
            }
            Some(reply) => {
                self.has_popped = true;
                context.redis.streamed.add(conn, context.slot, Pieces::Transaction(reply));
            }
        }
    }

    #[cold]
    fn note_own_write(&self, context: &mut AnswerContext<'_>, index: Index) {
        let conn = context.asked.recipient.conn;
        if self.info.skips_own_writes {
            context.redis.tracking.note_own_write(conn, index);
        }
        if !self.subscriptions.is_empty() {
            context.redis.pubsub.note_own_write(index, conn, context.slot);
        }
    }

    #[cold]
    fn finish_configuring(
        &mut self,
        context: &mut AnswerContext<'_>,
        settings: &[Setting],
        answer: Answer,
    ) {
        if matches!(answer, Answer::Written { .. }) {
            context.redis.configure_node(settings, context.access, context.counts);
        }
        self.write_reply(context, |out| answer_to_resp(&answer, Reply::default(), out));
    }

    /// The slot keeps its place until [`super::streamed_replies`] completes it.
    pub fn begin_streamed_reply(&mut self, slot: SlotId, asked: &Asked) {
        self.awaited_bytes -= asked.bytes();
        self.slots.take(slot);
    }

    /// A further request of a command keeps the command's slot, and its place in the sequence.
    pub(super) fn proceed(
        &mut self,
        context: &mut AnswerContext<'_>,
        pending: Pending,
        progress: Progress,
    ) {
        match progress {
            Progress::Reply(reply) => self.send_reply(context, reply),
            Progress::Ask(request) => {
                self.slots.put_back(context.slot, pending);
                let routing = self.sequence.routing(self.info.id);
                let (login, recipient) = (&mut self.info.login, context.asked.recipient);
                self.awaited_bytes +=
                    context.requests.submit(context.node, login, recipient, request, routing);
            }
        }
    }

    pub(super) fn send_reply(&mut self, context: &mut AnswerContext<'_>, reply: Vec<u8>) {
        self.write_reply(context, |out| append_reply(out, reply));
    }

    /// The reply is written even if the client wants none, because its errors are counted.
    #[inline]
    fn write_reply(&mut self, context: &mut AnswerContext<'_>, write: impl FnOnce(&mut Vec<u8>)) {
        let Recipient { command, is_silent, .. } = context.asked.recipient;
        let mut is_data = false;
        self.complete(context.slot, context.outbox, |out| {
            let begin = out.len();
            write(out);
            is_data = has_data(&out[begin..]);
            context.counts.replied(&out[begin..], command);
            if is_silent {
                out.truncate(begin);
            }
        });
        self.has_popped |= is_data && context.asked.is_write;
    }

    /// Ends the command whose slot was taken. The commands that have waited for it may go on.
    #[inline]
    pub(super) fn complete(
        &mut self,
        slot: SlotId,
        outbox: &mut Vec<u8>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        self.sequence.answered();
        self.is_blocked &= !self.sequence.is_empty();
        self.slots.complete(slot, outbox, write);
    }
}

/// Whether a reply may have a value or an element.
#[inline]
pub(super) fn has_data(reply: &[u8]) -> bool {
    !matches!(reply.first(), None | Some(b'+' | b'-' | b':'))
}

/// A command that the store has executed brings its reply as RESP, which need not be copied.
#[inline]
pub(super) fn put_answer(mut answer: Answer, form: Reply, out: &mut Vec<u8>) {
    if matches!(form.shape, Shape::Plain)
        && let Some((reply, _)) = answer.take_reply()
    {
        return append_reply(out, reply);
    }
    answer_to_resp(&answer, form, out);
}
