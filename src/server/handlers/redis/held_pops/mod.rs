//! The holds of this node's connections (`kv/queues/`): what each client has received, and so which
//! holds are confirmed and which go back to their queues.
//!
//! A pop confirms the earlier ones of its connection in its own entry. For all else, the node compares
//! the holds in its state with its connections ten times a second (`settling.rs`). So a lost request, a
//! pop that commits late and a restart need no cases of their own: a hold without a connection returns.

mod settling;

pub use settling::SETTLE_TICKET;

use super::RedisHandler;
use crate::kv::redis::{Invocation, RedisOp, Writing};
use crate::kv::{Answer, Command, FailureCode, Holder, LEVEL_8, Protected, Request, is_pop};
use crate::net::{ConnId, Net};
use crate::node::Node;
use crate::protocol::redis::{Action, Call};
use crate::raft::{Index, NodeId};
use crate::server::handlers::context::Context;
use crate::server::handlers::{Handler, Handlers};
use crate::util::stamp::unix_time;
use settling::RECEIVED_DELAY;
use std::collections::BTreeMap;
use std::time::Instant;

#[derive(Debug)]
pub struct HeldPops {
    /// By [`Holder::connection`].
    receipts: BTreeMap<u64, Receipts>,
    last_connection: u64,
    /// `--protect-queues`
    configured: Vec<Protected>,
    is_settling: bool,
    /// Some queue is protected.
    is_protecting: bool,
    /// The node closes its connections.
    is_closing: bool,
    /// The newest entry whose outcome a client of this node has got.
    answered: Index,
    next_look: Instant,
    /// At the leader: since when it has not heard from nodes that have holds.
    silent_since: BTreeMap<NodeId, Instant>,
}

/// What is known about the pops of one connection, by their numbers.
#[derive(Debug)]
struct Receipts {
    conn: ConnId,
    sent: u64,
    /// The client has received the replies up to this one, as was learned at that time.
    received: (u64, Instant),
    /// The same for replies after which it has popped again.
    followed: u64,
    /// The replies up to this one had been passed to the kernel at that time.
    written: (u64, Instant),
    has_user_timeout: bool,
    ended_at: Option<Instant>,
}

/// The part of a connection.
#[derive(Debug, Default)]
pub struct Consumer {
    /// Its [`Holder::connection`]; 0 before its first held pop.
    id: u64,
    /// Its last command was the last that it had sent, so the next one was sent later.
    had_sent_all: bool,
    /// It has popped from a queue that may be protected.
    is_worker: bool,
    /// The end of its input has been seen.
    has_ended: bool,
    /// It is closed without further replies.
    pub(super) is_cut_off: bool,
}

impl Consumer {
    /// A reply is about to be written. A client that has hung up before may never read it.
    #[inline]
    pub fn note_reply(&mut self, conn: ConnId, net: &Net) {
        self.has_ended |= self.id != 0 && net.has_hung_up(conn);
    }

    /// A command waits behind others, so it says nothing about their replies.
    pub fn note_stall(&mut self) {
        self.had_sent_all = false;
    }
}

impl HeldPops {
    pub fn new() -> Self {
        HeldPops {
            receipts: BTreeMap::new(),
            last_connection: fastrand::Rng::with_seed(unix_time().as_nanos() as u64).u64(..) / 2,
            configured: Vec::new(),
            is_settling: false,
            is_protecting: false,
            is_closing: false,
            answered: 0,
            next_look: Instant::now(),
            silent_since: BTreeMap::new(),
        }
    }

    pub(crate) fn configure(&mut self, queues: Vec<Protected>) {
        self.configured = queues;
    }

    /// From now on a pop from a protected queue only confirms the earlier ones, and is not executed.
    /// Its element would return when its connection is closed, and so its job would run twice.
    pub fn begin_to_close(&mut self) {
        self.is_closing = true;
    }

    #[inline]
    pub fn note_answer(&mut self, answer: &Answer) {
        if let Answer::Written { index, .. } = answer {
            self.answered = self.answered.max(*index);
        }
    }

    /// Whether this node has no holds left. A follower passes a reply on before its state has the hold.
    pub fn are_settled(&self, node: &Node) -> bool {
        node.machine().queues().holds_of(node.raft().id()).next().is_none()
            && (self.receipts.is_empty() || node.machine().applied() >= self.answered)
    }

    /// Whether the next pop of this connection would confirm another.
    pub fn awaits_pop(&self, consumer: &Consumer) -> bool {
        self.receipts.get(&consumer.id).is_some_and(|it| it.followed < it.sent)
    }

    fn open(&mut self, conn: ConnId, now: Instant) -> u64 {
        self.last_connection += 1;
        let (received, written) = ((0, now), (0, now));
        let receipts = Receipts {
            conn,
            sent: 0,
            received,
            followed: 0,
            written,
            has_user_timeout: false,
            ended_at: None,
        };
        self.receipts.insert(self.last_connection, receipts);
        self.last_connection
    }

    /// The connection has ended, or cannot vouch for its pops. What is not confirmed goes back.
    pub fn end(&mut self, consumer: &mut Consumer, now: Instant) {
        if let Some(receipts) = self.receipts.get_mut(&std::mem::take(&mut consumer.id)) {
            receipts.ended_at = Some(now);
        }
    }

    /// A node that is behind may not know the patterns yet. The state machine holds only what matches.
    #[inline]
    fn may_hold(&self, node: &Node) -> bool {
        !node.machine().queues().is_empty()
            || !node.has_caught_up_once()
            || !self.configured.is_empty()
    }
}

impl RedisHandler {
    /// Before a command is executed. It may show that the client has its replies, and a pop from a
    /// protected queue gets its holder. Returns whether the command must not be executed.
    #[inline]
    pub(super) fn hold_pops(
        &mut self,
        context: &mut Context<'_>,
        (call, bytes): (&Call<'_>, usize),
        action: &mut Action,
    ) -> bool {
        context.shared.redis.held_pops.may_hold(context.node)
            && self.note_command(context, (call, bytes), action)
    }

    fn note_command(
        &mut self,
        context: &mut Context<'_>,
        (call, bytes): (&Call<'_>, usize),
        action: &mut Action,
    ) -> bool {
        let is_last = bytes == context.unread.len();
        let had_sent_all = std::mem::replace(&mut self.consumer.had_sent_all, is_last);
        let has_replies = had_sent_all && self.slots.len() == 0 && context.unsent == 0;
        let (node, held) = (&*context.node, &mut context.shared.redis.held_pops);
        let is_protected = |key| node.machine().queues().rule_of(key).is_some();
        let holds = is_pop(call.row.name)
            && !self.collected.is_queueing()
            && node.traces_requests()
            && (!node.has_caught_up_once() || call.keys().any(is_protected));
        if holds && self.consumer.id == 0 {
            self.consumer.id = held.open(context.conn, context.now);
            self.consumer.is_worker = true;
        }
        let Some(receipts) = held.receipts.get_mut(&self.consumer.id) else { return false };
        if has_replies {
            receipts.note_received(context.now);
        }
        if let (true, Action::Store { request, .. }) = (holds, action) {
            receipts.followed = receipts.received.0;
            if held.is_closing {
                return true;
            }
            receipts.sent += 1;
            let (node, connection) = (node.raft().id(), self.consumer.id);
            let holder = Holder { node, connection, pop: receipts.sent };
            add_holder(request, &holder.to_bytes(receipts.followed));
        }
        false
    }

    /// Looks at an answer before it becomes a reply. Returns whether the client gets no more replies.
    #[inline]
    pub(in crate::server::handlers) fn closes_instead(
        &mut self,
        answer: &Answer,
        held: &mut HeldPops,
    ) -> bool {
        if let Answer::Failed(failure) = answer {
            self.note_failure(failure.code, held);
        }
        self.consumer.is_cut_off
    }

    /// The workers of Celery and RQ exit at an error reply, and may reconnect if their connection ends.
    /// While there is no majority, that is as true an answer. Other connections get the error, because
    /// redis-py would send their command again, and a write could be done twice.
    pub(super) fn note_failure(&mut self, code: FailureCode, held: &mut HeldPops) {
        if code.outcome_is_unknown() {
            // A later command must not confirm a pop whose elements the client never got.
            held.end(&mut self.consumer, Instant::now());
        }
        let lacks_majority = code.outcome_is_unknown()
            || matches!(code, FailureCode::NoLeader | FailureCode::NotLeader);
        if lacks_majority
            && self.consumer.is_worker
            && self.info.library_name.starts_with("redis-py")
        {
            held.end(&mut self.consumer, Instant::now());
            self.consumer.is_cut_off = true;
            self.leave();
        } else if code == FailureCode::NoLeader && held.is_protecting {
            // A load balancer moves no open connection, so the client would stay at a node that is cut
            // off. It gets its error first.
            self.leave();
        }
    }
}

impl Handlers {
    /// The client has closed its side. If it had been sent all replies, it has read them: a socket that
    /// is closed with unread data is reset instead.
    pub fn note_end_of_input(&mut self, conn: ConnId, net: &Net) {
        self.redis.blocking.note_half_closed(conn);
        let Some(Handler::Text(client)) = self.all.get_mut(&conn) else { return };
        let is_first = !std::mem::replace(&mut client.consumer.has_ended, true);
        if let Some(receipts) = self.redis.held_pops.receipts.get_mut(&client.consumer.id)
            && is_first
            && client.slots.len() == 0
            && net.outbox_len(conn) == 0
            && !net.was_reset(conn)
        {
            let now = net.woke();
            receipts.received = (receipts.sent, now.checked_sub(RECEIVED_DELAY).unwrap_or(now));
        }
    }
}

impl Receipts {
    fn note_received(&mut self, now: Instant) {
        if self.received.0 < self.sent {
            self.received = (self.sent, now);
        }
    }
}

/// A command in a session gets no holder, because its client asks again for the same outcome.
fn add_holder(request: &mut Request, holder: &[u8; 32]) {
    let Request::Write { command } = request else { return };
    let Ok(Command::Write { request: None, op }) = Command::decode(command) else { return };
    let Some((db, pop)) = op.command() else { return };
    let pop = Invocation { holder: Some(holder), level: pop.level.max(LEVEL_8), ..pop };
    let op = RedisOp::to_write(db, Writing::Command(pop));
    *command = Command::Write { request: None, op }.to_bytes().into();
}
