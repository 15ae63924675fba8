//! The holds of this node's connections (`kv/queues/`): what each client has received, and so which
//! holds are confirmed and which go back to their queues.
//!
//! The state machine sees the record of a job, and the next pop of a connection. For all else, the node
//! compares the holds in its state with its connections ten times a second (`settling.rs`). So a lost
//! request, a pop that commits late and a restart need no cases of their own: a hold without a
//! connection returns.

mod receipts;
mod settling;

pub use settling::SETTLE_TICKET;

use super::RedisHandler;
use crate::host;
use crate::kv::redis::{RedisOp, Writing};
use crate::kv::{
    Answer, Cause, Command, FailureCode, Holder, Protected, Request, is_pop, may_be_known_schedule,
    may_pop_known_job,
};
use crate::net::{ConnId, Net};
use crate::node::Node;
use crate::protocol::redis::{Action, Call, ScriptCall};
use crate::raft::{Index, NodeId};
use crate::server::handlers::context::Context;
use crate::server::handlers::table::RedisClients;
use crate::util::stamp::unix_time;
use crate::util::vec_map::VecMap;
use receipts::{Receipts, Taker};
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
    /// Some queue is protected, or this node has workers.
    is_protecting: bool,
    /// The node closes its connections.
    is_closing: bool,
    /// The newest entry whose outcome a client of this node has got.
    answered: Index,
    next_look: Instant,
    /// At the leader: the nodes that cannot settle their holds, where their logs end, and since when.
    silent_since: VecMap<NodeId, (Index, Instant)>,
    /// The pops that are in their grace period: how many of their jobs lack a record, and since when.
    unrecorded: BTreeMap<Holder, (usize, Instant)>,
}

/// The part of a connection.
#[derive(Debug, Default)]
pub struct Consumer {
    /// Its [`Holder::connection`] for each [`Taker`]; 0 before the first held pop.
    ids: [u64; 2],
    /// For the script that is being dispatched.
    pub(super) script_holder: Option<[u8; 32]>,
    /// Its last command was the last that it had sent, so the next one was sent later.
    had_sent_all: bool,
    /// It has popped from a queue that may be protected.
    pub(super) is_worker: bool,
    /// The end of its input has been seen.
    has_ended: bool,
    /// It is closed without further replies.
    pub(super) is_cut_off: bool,
}

impl Consumer {
    /// Then each of its commands may be a receipt, and has to pass [`RedisHandler::hold_pops`].
    #[inline]
    pub fn has_held_pops(&self) -> bool {
        self.ids != [0; 2]
    }

    /// A reply is about to be written. A client that has hung up before may never read it.
    #[inline]
    pub fn note_reply(&mut self, conn: ConnId, net: &Net) {
        self.has_ended |= self.has_held_pops() && net.has_hung_up(conn);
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
            next_look: host::now(),
            silent_since: VecMap::new(),
            unrecorded: BTreeMap::new(),
        }
    }

    pub(crate) fn configure(&mut self, queues: Vec<Protected>) {
        self.configured = queues;
    }

    /// From now on a pop from a protected queue only confirms the earlier ones, and closes its
    /// connection. Between two jobs, that costs a worker nothing. Directly after a pop, it may drop its
    /// job.
    pub fn begin_to_close(&mut self) {
        self.is_closing = true;
    }

    /// Whether this connection has popped since it was last known to be between two jobs.
    pub fn awaits_pop(&self, consumer: &Consumer) -> bool {
        let receipts = self.receipts.get(&consumer.ids[Taker::Worker as usize]);
        receipts.is_some_and(Receipts::awaits_pop)
    }

    #[inline]
    pub fn note_answer(&mut self, answer: &Answer) {
        if let Answer::Written { index, .. } = answer {
            self.note_answered(*index);
        }
    }

    /// A client has the answer to the write with this index.
    #[inline]
    pub fn note_answered(&mut self, index: Index) {
        self.answered = self.answered.max(index);
    }

    fn open_receipts(&mut self, consumer: &Consumer, taker: Taker) -> Option<&mut Receipts> {
        self.receipts.get_mut(&consumer.ids[taker as usize]).filter(|it| it.ended_at.is_none())
    }

    fn for_each_open(&mut self, consumer: &Consumer, mut visit: impl FnMut(&mut Receipts)) {
        for taker in Taker::ALL {
            self.open_receipts(consumer, taker).into_iter().for_each(&mut visit);
        }
    }

    /// The connection has ended. One that this node closes in order gets its replies first.
    pub fn end(&mut self, client: &RedisHandler, now: Instant) {
        let Consumer { has_ended, is_cut_off, .. } = client.consumer;
        let is_in_order =
            client.is_leaving() && client.slots.len() == 0 && !has_ended && !is_cut_off;
        self.for_each_open(&client.consumer, |receipts| {
            if is_in_order {
                receipts.note_all_delivered();
            }
            receipts.ended_at = Some(now);
        });
    }

    /// The store has refused a write. A scheduler drops the job that it could not push.
    pub fn note_refusal(&mut self, consumer: &Consumer) {
        if let Some(receipts) = self.open_receipts(consumer, Taker::Scheduler) {
            (receipts.ended_at, receipts.is_refused) = (Some(host::now()), true);
        }
    }

    /// A node that is behind may not know the patterns yet. The state machine holds only what matches.
    #[inline]
    pub(super) fn may_have_patterns(&self, node: &Node) -> bool {
        node.machine().queues().has_patterns()
            || !node.has_caught_up_once()
            || !self.configured.is_empty()
    }
}

impl RedisHandler {
    /// Before a command is executed. It may show that the client has its replies, and a pop from a
    /// protected queue gets its holder. Returns whether the connection must be closed instead.
    #[inline]
    pub(super) fn hold_pops(
        &mut self,
        context: &mut Context<'_>,
        (call, bytes): (&Call<'_>, usize),
        action: &mut Action,
    ) -> bool {
        let is_known = match action {
            Action::Store { .. } => self.may_pop_known_job(context.node, call),
            Action::Script(ScriptCall { keys, .. }) if keys.len() == 1 => {
                may_be_known_schedule(context.node.machine().store(), self.info.db, &keys[0])
            }
            _ => false,
        };
        (is_known || self.has_commands_noted(context))
            && self.note_command(context, (call, bytes), action, is_known)
    }

    /// Whether each command of this connection has to pass [`RedisHandler::hold_pops`].
    #[inline]
    pub(super) fn has_commands_noted(&self, context: &Context<'_>) -> bool {
        self.consumer.has_held_pops()
            || context.shared.redis.held_pops.may_have_patterns(context.node)
    }

    #[inline]
    pub(super) fn may_pop_known_job(&self, node: &Node, call: &Call<'_>) -> bool {
        let (store, name) = (node.machine().store(), call.row.name);
        let last_key = is_pop(name).then(|| call.keys().last()).flatten();
        last_key.is_some_and(|last| {
            call.keys().any(|key| may_pop_known_job(store, self.info.db, name, (key, last)))
        })
    }

    fn note_command(
        &mut self,
        context: &mut Context<'_>,
        (call, bytes): (&Call<'_>, usize),
        action: &mut Action,
        is_known: bool,
    ) -> bool {
        let is_last = bytes == context.unread.len();
        let had_sent_all = std::mem::replace(&mut self.consumer.had_sent_all, is_last);
        let has_replies = had_sent_all && self.slots.len() == 0 && context.unsent == 0;
        let (node, held) = (&*context.node, &mut context.shared.redis.held_pops);
        if has_replies {
            held.for_each_open(&self.consumer, |receipts| receipts.note_received(context.now));
        }
        let taker = match action {
            Action::Store { .. } if is_pop(call.row.name) => Taker::Worker,
            Action::Script(ScriptCall { keys, request: None, .. }) if keys.len() == 1 => {
                Taker::Scheduler
            }
            _ => return false,
        };
        let queues = node.machine().queues();
        let is_protected = is_known
            || call.keys().any(|key| queues.rule_of(key).is_some())
            || (taker == Taker::Worker && queues.covers_celery(node.machine().membership().level));
        if !is_protected || self.collected.is_queueing() {
            return false;
        }
        self.consumer.is_worker |= taker == Taker::Worker;
        if held.open_receipts(&self.consumer, taker).is_none() {
            held.last_connection += 1;
            self.consumer.ids[taker as usize] = held.last_connection;
        }
        let (node, connection) = (node.raft().id(), self.consumer.ids[taker as usize]);
        let open = || Receipts::new(context.conn, context.now);
        let receipts = held.receipts.entry(connection).or_insert_with(open);
        receipts.followed = receipts.received;
        // A client that is cut off amid a pipeline would send all of it again.
        if held.is_closing && (has_replies || self.is_new()) {
            return true;
        }
        let holder =
            Holder { node, connection, pop: receipts.note_pop() }.to_bytes(receipts.followed);
        match action {
            Action::Store { request, .. } => add_holder(request, &holder),
            _ => self.consumer.script_holder = Some(holder),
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
            // `gate.rs` says why no later command may run.
            if failure.cause() == Some(Cause::Loading) {
                self.leave();
            }
        }
        self.consumer.is_cut_off
    }

    /// The workers of Celery and RQ exit at an error reply, and may reconnect if their connection ends.
    /// While there is no majority, that is as true an answer. A connection that never pops is still
    /// told of an unknown outcome, because redis-py would send its write again.
    pub(super) fn note_failure(&mut self, code: FailureCode, held: &mut HeldPops) {
        let lacks_majority = code.outcome_is_unknown()
            || matches!(code, FailureCode::NoLeader | FailureCode::NotLeader);
        if lacks_majority {
            // The client may never have got its elements, or drops them because its job has failed.
            held.for_each_open(&self.consumer, |receipts| receipts.ended_at = Some(host::now()));
        } else {
            held.note_refusal(&self.consumer);
        }
        let is_sent_away = code == FailureCode::NoLeader && held.is_protecting;
        if (is_sent_away || (lacks_majority && self.consumer.is_worker))
            && self.info.library_name.starts_with("redis-py")
        {
            self.consumer.is_cut_off = true;
            self.leave();
        } else if is_sent_away {
            // A load balancer moves no open connection, so the client would stay at a node that is cut
            // off. It gets its error first.
            self.leave();
        }
    }
}

impl HeldPops {
    /// The client has closed its side. It has read the replies that it had: a socket that is closed with
    /// unread data is reset instead.
    pub fn note_end_of_input(&mut self, clients: &mut RedisClients<'_>, conn: ConnId, net: &Net) {
        let Some(client) = clients.get_mut(conn) else { return };
        let is_first = !std::mem::replace(&mut client.consumer.has_ended, true);
        self.for_each_open(&client.consumer, |receipts| {
            if is_first && client.slots.len() == 0 && net.outbox_len(conn) == 0 {
                receipts.note_all_delivered();
            }
        });
    }
}

/// A command in a session gets no holder, because its client asks again for the same outcome.
fn add_holder(request: &mut Request, holder: &[u8; 32]) {
    let Request::Write { command } = request else { return };
    let Ok(Command::Write { request: None, op }) = Command::decode(command) else { return };
    let Some((db, pop)) = op.command() else { return };
    let pop = pop.held_by(holder);
    let op = RedisOp::to_write(db, Writing::Command(pop));
    *command = Command::Write { request: None, op }.to_bytes().into();
}
