//! Short writes at the leader, and their replies, without the steps that concern other commands.
//!
//! Consecutive writes of a connection form a run. The connection and the node are checked once for it
//! (`node/leader/write_runs.rs`), and answers that come together are written together. Each command
//! keeps its own slot, ticket and entry. So anything unusual, in a command or in an answer, only ends
//! the run, and takes the way of `commands.rs` and `pending.rs`.

use super::RedisHandler;
use super::clients::CommandName;
use super::commands::Words;
use super::ordinary::RunOf;
use super::pending::{Pending, put_answer};
use crate::admission::fair_queue::Cost;
use crate::handlers::context::Context;
use crate::handlers::counts::ClientCounts;
use crate::handlers::requests::{Recipient, ReplyTo, Requests};
use crate::handlers::{Handler, Handlers};
use raftkv_kv::redis::signature::Flag;
use raftkv_kv::{Answer, Request};
use raftkv_net::{ConnId, Net};
use raftkv_node::{Node, RUN_WRITE_BYTES_MAX, RequestKind, Service, Ticket, WriteRun};
use raftkv_protocol::redis::resp::leading_command;
use raftkv_protocol::redis::{self, Action, Call, Format, Reply, Row, Scope};
use raftkv_raft::Index;
use std::time::{Duration, Instant};

/// A run ends after so many commands, or expected bytes of replies, so that other connections get their
/// share. The bytes stay below those of a long answer (`admission/fair_queue.rs`).
const RUN_WRITES_MAX: usize = 64;
const RUN_REPLY_BYTES_MAX: usize = 8 * 1024;
/// A command with more words ends a run.
const RUN_WORDS_MAX: usize = 32;

/// Whether the command may be a short write, and nothing else.
#[inline]
fn may_join_run(row: &Row) -> bool {
    row.has(Flag::Write)
        && !row.has(Flag::Blocking)
        && !row.has(Flag::Wraps)
        && !row.keys.is_empty()
        && row.subcommands.is_empty()
}

impl RedisHandler {
    /// Whether a write of this connection is only a proposal, and a reply.
    pub(super) fn writes_plainly(&mut self, context: &Context<'_>) -> bool {
        let (node, redis) = (&*context.node, &context.shared.redis);
        self.is_ordinary(RunOf::Writes)
            && self.info.login.is_unrestricted(node.users())
            && node.service() == Service::Serving
            && !node.machine().is_following()
            && redis.successor.is_none()
            && !redis.held_pops.may_have_patterns(node)
            && !redis.oversight.is_active()
    }

    /// Takes this command and the writes that follow it. Returns false if it has taken none.
    #[inline]
    pub(super) fn take_writes(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        words: &Words<'_>,
    ) -> bool {
        may_join_run(call.command)
            && !call.may_name_database()
            && !words.is_line
            && words.bytes <= RUN_WRITE_BYTES_MAX
            && words.args.len() <= RUN_WORDS_MAX
            && context.node.raft().is_leader()
            && self.writes_plainly(context)
            && self.take_write_run(context, call, words.bytes)
    }

    fn take_write_run(
        &mut self,
        context: &mut Context<'_>,
        first: &Call<'_>,
        bytes: usize,
    ) -> bool {
        let users = self.info.login.authority(context.node);
        let Some(run) = context.node.begin_write_run(self.info.id, users) else { return false };
        let (scope, awaited_before) = (self.scope(), context.shared.requests.awaited_bytes);
        if self.sequence.must_wait(RequestKind::Write, Some(run.order_token))
            || !self.take_write(context, &run, scope, first, bytes)
        {
            return false;
        }
        let (mut places, mut count) = ([&[][..]; RUN_WORDS_MAX], 1);
        let (mut name, mut row) = (first.words[0], first.row);
        while count < RUN_WRITES_MAX
            && context.shared.requests.awaited_bytes < awaited_before + RUN_REPLY_BYTES_MAX
            && let Some((words, bytes)) =
                leading_command(context.unread, RUN_WRITE_BYTES_MAX, &mut places)
            && !context.is_full(self.owed())
        {
            if words[0] != name {
                let disabled = &context.shared.redis.node_settings.disabled_commands;
                let found = redis::find(words[0]).filter(|it| may_join_run(it));
                let Some(found) = found.filter(|_| disabled.check(words).is_ok()) else { break };
                (name, row) = (words[0], found);
            }
            let call = Call { command: row, row, words, args: &words[1..] };
            if !self.take_write(context, &run, scope, &call, bytes) {
                break;
            }
            // The caller pays for one command, and for all bytes.
            context.admission.served(0, Cost::default());
            count += 1;
        }
        self.info.note_command(CommandName::new(self.command, &[]), count, context.now);
        self.info.end_caching();
        self.caught_up = None;
        self.message_barrier = Default::default();
        self.scripts.repeatable = None;
        true
    }

    /// `bytes` is the length of the command at the front of the inbox. Returns whether it is taken.
    #[inline(never)]
    fn take_write(
        &mut self,
        context: &mut Context<'_>,
        run: &WriteRun,
        scope: Scope,
        call: &Call<'_>,
        bytes: usize,
    ) -> bool {
        if self.may_pop_known_job(context.node, call) {
            return false;
        }
        let action = call.action_in(scope, &context.node.cluster_limits().limits);
        let Action::Store { request: Request::Write { command }, format: Format::Shape(shape) } =
            action
        else {
            return false;
        };
        let Some(write) = context.node.check_in_run(run, &command) else { return false };
        if context.node.is_eviction_on() {
            self.touch_keys(context, call);
        }
        let slot = self.slots.push(Pending::Shape(shape));
        self.time_pending(context, call, slot, bytes);
        context.consume(bytes);
        self.shared_wait.note_command(bytes);
        self.command = Some(call.row);
        let Handlers { counts, requests, .. } = &mut *context.shared;
        counts.requests += 1;
        counts.commands.of(call.row).calls += 1;
        let reply = ReplyTo::Slot(slot);
        let recipient =
            Recipient { command: self.command, ..Recipient::new(context.conn, reply, context.now) };
        let (ticket, in_flight) =
            requests.enter_write(recipient, command.len(), write.answer_bytes());
        self.awaited_bytes += in_flight;
        let last_index = context.node.propose_in_run(run, ticket, command, &write);
        self.sequence.asked(RequestKind::Write, Some(run.order_token), last_index);
        true
    }

    /// Replies to the writes at the front of `answers` that are the same command as the `first`, and
    /// have arrived with it. Returns how many they are, and the newest of their entries.
    fn answer_writes(
        &mut self,
        first: &Recipient,
        answers: &mut std::vec::IntoIter<(Ticket, Answer)>,
        requests: &mut Requests,
        counts: &mut ClientCounts,
        outbox: &mut Vec<u8>,
    ) -> (u32, Index) {
        let (mut count, mut newest, version) = (0, 0, self.version());
        while let [(ticket, Answer::Written { index, .. }), ..] = *answers.as_slice()
            && let Some(asked) = requests.find(ticket).filter(|it| it.is_write)
            && let Recipient {
                conn,
                reply: ReplyTo::Slot(slot),
                arrived,
                is_silent: false,
                command,
            } = asked.recipient
            && (conn, slot, arrived) == (first.conn, self.slots.first_id(), first.arrived)
            && command.map(std::ptr::from_ref) == first.command.map(std::ptr::from_ref)
            && let Some(&Pending::Shape(shape)) = self.slots.get(slot)
            && let Some((_, answer)) = answers.next()
        {
            self.awaited_bytes -= requests.take(ticket).bytes();
            let begin = outbox.len();
            put_answer(answer, Reply { shape, version }, outbox);
            self.has_popped |= super::pending::has_data(&outbox[begin..]);
            counts.replied(&outbox[begin..], command);
            self.complete(slot, outbox, |_| {});
            (count, newest) = (count + 1, newest.max(index));
        }
        self.written = self.written.max(newest);
        (count, newest)
    }
}

/// Answers that a connection has got together.
pub(crate) struct AnsweredRun {
    pub conn: ConnId,
    pub count: u32,
    /// How long each has taken.
    pub took: Duration,
}

impl Handlers {
    /// Takes the answers at the front that are only replies to writes of one connection, if any are.
    #[inline]
    pub(crate) fn answer_write_run(
        &mut self,
        answers: &mut std::vec::IntoIter<(Ticket, Answer)>,
        node: &Node,
        net: &mut Net,
        now: Instant,
    ) -> Option<AnsweredRun> {
        let [(ticket, Answer::Written { .. }), ..] = *answers.as_slice() else { return None };
        let Handlers { all, requests, redis, counts, streams, .. } = self;
        let first = requests.find(ticket)?.recipient;
        let (conn, row, took) =
            (first.conn, first.command?, now.saturating_duration_since(first.arrived));
        let Some(Handler::Redis(client)) = all.get_mut(&conn) else { return None };
        if !client.is_ordinary(RunOf::Replies)
            || redis.slow_log.is_slow(took)
            || node.has_abandoned()
        {
            return None;
        }
        let (count, newest) =
            client.answer_writes(&first, answers, requests, counts, net.outbox(conn)?);
        if count == 0 {
            return None;
        }
        redis.note_answered(newest);
        redis.held_pops.note_answered(newest);
        redis.slow_log.forget_answered(client);
        counts.commands.note_times(row, took, count);
        streams.note_answer(conn);
        Some(AnsweredRun { conn, count, took })
    }
}
