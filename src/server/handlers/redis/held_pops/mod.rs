//! The holds of this node's connections (`kv/queues/`): what each client has received, and so which
//! holds are confirmed and which go back to their queues.
//!
//! A hold ends once its client has evidently received the job: the library has recorded it, or the
//! client's kernel has acknowledged the reply (`receipts.rs`), and the client has then popped again,
//! closed in order, or stayed for ten seconds. Only a failure returns a job, whatever the job looks
//! like.
//!
//! The state machine sees the record of a job, and the next pop of a connection. For all else, the node
//! compares the holds in its state with its connections ten times a second (`settling.rs`). So a lost
//! request, a pop that commits late and a restart need no cases of their own: a hold without a
//! connection returns.

mod failures;
mod receipts;
mod settling;

pub use settling::SETTLE_TICKET;

use super::RedisHandler;
use crate::handlers::context::Context;
use failures::Failures;
use raftkv_host as host;
use raftkv_host::stamp::unix_time;
use raftkv_kv::redis::{RedisOp, Writing};
use raftkv_kv::{
    Answer, Cause, Command, Holder, Protected, Request, is_pop, may_be_known_schedule,
    may_pop_known_job,
};
use raftkv_net::Net;
use raftkv_node::Node;
use raftkv_protocol::redis::{Action, Call, ScriptCall};
use raftkv_raft::{Index, NodeId};
use raftkv_util::vec_map::VecMap;
use receipts::{Receipts, Taker};
use settling::Wait;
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
    failures: Failures,
    /// The newest entry whose outcome a client of this node has got.
    answered: Index,
    next_look: Instant,
    /// At the leader: the nodes that cannot settle their holds, where their logs end, and since when.
    silent_since: VecMap<NodeId, (Index, Instant)>,
    /// The pops whose holds end after some time, unless more is learned.
    waits: BTreeMap<Holder, Wait>,
}

/// The part of a connection.
#[derive(Debug, Default)]
pub struct Consumer {
    /// Its [`Holder::connection`] for each [`Taker`]; 0 before the first held pop.
    ids: [u64; 2],
    /// For the script that is being dispatched.
    pub(super) script_holder: Option<[u8; Holder::BYTES]>,
    /// All that it had sent has been executed, so its next command begins a pipeline.
    pub is_between_pipelines: bool,
    /// It must stay open, because only its socket can tell whether a held reply arrives.
    pub awaits_acknowledgement: bool,
    /// It has popped from a queue that may be protected.
    pub(super) is_worker: bool,
    /// It is closed without further replies.
    pub(super) is_cut_off: bool,
}

impl Consumer {
    #[inline]
    pub fn has_held_pops(&self) -> bool {
        self.ids != [0; 2]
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
            failures: Failures::default(),
            answered: 0,
            next_look: host::now(),
            silent_since: VecMap::new(),
            waits: BTreeMap::new(),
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
        self.next_look = host::now();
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
        self.receipts.get_mut(&consumer.ids[taker as usize]).filter(|it| it.ended.is_none())
    }

    fn for_each_open(&mut self, consumer: &Consumer, mut visit: impl FnMut(&mut Receipts)) {
        for taker in [Taker::Worker, Taker::Scheduler] {
            self.open_receipts(consumer, taker).into_iter().for_each(&mut visit);
        }
    }

    /// Finds out which replies the client has received by now.
    #[inline]
    pub fn look_at(&mut self, client: &mut RedisHandler, net: &Net) {
        if client.consumer.has_held_pops() {
            let mut is_awaited = false;
            self.for_each_open(&client.consumer, |receipts| {
                receipts.look(client.slots.first_id(), net);
                is_awaited |= receipts.awaits_acknowledgement();
            });
            client.consumer.awaits_acknowledgement = is_awaited;
        }
    }

    /// The connection has ended, or is about to be closed.
    pub fn end(&mut self, client: &mut RedisHandler, net: &Net) {
        self.look_at(client, net);
        let is_failing = self.is_failing();
        self.for_each_open(&client.consumer, |receipts| {
            let is_let_go = client.is_leaving() && net.send_progress(receipts.conn).is_some();
            receipts.end(is_let_go, host::now());
            if is_failing {
                receipts.doubt(host::now());
            }
        });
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
    /// Before a command is executed. A pop from a protected queue gets its holder. Returns whether the
    /// connection must be closed instead.
    #[inline]
    pub(super) fn hold_pops(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        action: &mut Action,
    ) -> bool {
        let (node, db) = (&*context.node, self.info.db);
        let (taker, is_known) = match action {
            Action::Store { .. } if is_pop(call.row.name) => {
                (Taker::Worker, self.may_pop_known_job(node, call))
            }
            Action::Script(ScriptCall { keys, request: None, .. }) if keys.len() == 1 => {
                (Taker::Scheduler, may_be_known_schedule(node.machine().store(), db, &keys[0]))
            }
            _ => return false,
        };
        let queues = node.machine().queues();
        let is_protected = is_known
            || (queues.has_patterns() && call.keys().any(|key| queues.rule_of(key).is_some()))
            || (taker == Taker::Worker && queues.covers_celery(node.machine().membership().level));
        is_protected && !self.collected.is_queueing() && self.hold_pop(context, taker, action)
    }

    #[inline]
    pub(super) fn may_pop_known_job(&self, node: &Node, call: &Call<'_>) -> bool {
        let (store, name) = (node.machine().store(), call.row.name);
        let last_key = is_pop(name).then(|| call.keys().last()).flatten();
        last_key.is_some_and(|last| {
            call.keys().any(|key| may_pop_known_job(store, self.info.db, name, (key, last)))
        })
    }

    fn hold_pop(&mut self, context: &mut Context<'_>, taker: Taker, action: &mut Action) -> bool {
        let held = &mut context.shared.redis.held_pops;
        self.consumer.is_worker |= taker == Taker::Worker;
        if held.open_receipts(&self.consumer, taker).is_none() {
            held.last_connection += 1;
            self.consumer.ids[taker as usize] = held.last_connection;
        }
        let (node, connection) = (context.node.raft().id(), self.consumer.ids[taker as usize]);
        let open = || Receipts::new(context.conn, taker);
        let receipts = held.receipts.entry(connection).or_insert_with(open);
        receipts.follow();
        // A client that is cut off amid a pipeline would send all of it again.
        let begins_pipeline = self.consumer.is_between_pipelines
            && context.consumed == 0
            && self.slots.len() == 0
            && context.unsent == 0;
        if held.is_closing && (begins_pipeline || self.is_new()) {
            return true;
        }
        // A command that has to wait comes here again, and gets the slot that is next then.
        let pop = self.slots.next_id() + 1;
        receipts.note_pop(pop);
        let holder = Holder { node, connection, pop }.to_bytes(receipts.followed);
        match action {
            Action::Store { request, .. } => add_holder(request, &holder),
            _ => self.consumer.script_holder = Some(holder),
        }
        false
    }

    /// Looks at an answer before it becomes a reply. Returns whether the client gets no more replies.
    #[inline]
    pub(in crate::handlers) fn closes_instead(
        &mut self,
        answer: &Answer,
        held: &mut HeldPops,
    ) -> bool {
        if let Answer::Failed(failure) = answer {
            self.note_failure(failure, held);
            // `gate.rs` says why no later command may run.
            if failure.cause() == Some(Cause::Loading) {
                self.leave();
            }
        }
        self.consumer.is_cut_off
    }
}

/// A command in a session gets no holder, because its client asks again for the same outcome.
fn add_holder(request: &mut Request, holder: &[u8]) {
    let Request::Write { command } = request else { return };
    let Ok(Command::Write { request: None, op }) = Command::decode(command) else { return };
    let Some((db, pop)) = op.command() else { return };
    let pop = pop.held_by(holder);
    let op = RedisOp::to_write(db, Writing::Command(pop));
    *command = Command::Write { request: None, op }.to_bytes().into();
}
