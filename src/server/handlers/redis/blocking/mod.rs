//! Clients that wait in `BLPOP`, `XREAD BLOCK` and their relatives.
//!
//! The state of this node only gives hints. Every reply comes from a request to the node, so one element
//! reaches at most one client, whatever happens to leaders. A waiter goes through these steps:
//!
//! 1. If a key has an element, the command goes to the log. Otherwise it runs as a linearizable read,
//!    which finds its errors.
//! 2. If there was nothing, it *settles*: it waits until this node has applied the state that said so.
//! 3. Then it is *parked* in the node (`node/waiters/`), which answers with its reply, or
//!    releases it. After a release it goes on with step 2.
//! 4. If another node has popped for it, its reply waits for a claim (`claims.rs`).
//!
//! A parked waiter is withdrawn before it ends, because its pop may be in the log already. If its client
//! has left by then, the elements return to their key (`settling.rs`). So do those of any other pop
//! after a wait. Only a pop that finds its element on arrival is final, as it is in Redis.

mod answers;
mod claims;
mod serving;
mod settling;

pub(crate) use raftkv_node::WaiterId;

use super::held_pops::HeldPops;
use super::pending::Pending;
use super::slots::SlotId;
use super::slow_log::SlowLog;
use super::tracking::Tracking;
use super::{RedisHandler, RedisState};
use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::counts::ClientCounts;
use crate::handlers::etcd::ELECTIONS_WITHOUT_LEADER;
use crate::handlers::requests::{Recipient, ReplyTo, Requests};
use crate::handlers::table::RedisClients;
use crate::handlers::{Handler, Handlers};
use claims::Claims;
use raftkv_config::Config;
use raftkv_kv::Request;
use raftkv_net::ConnId;
use raftkv_node::{Node, ParkedCommand, RequestKind};
use raftkv_protocol::redis::{Action, BlockingCommand, Call, Try};
use raftkv_raft::Index;
use settling::Settlements;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The most keys that one command waits for. Parking it takes a few milliseconds then.
const BLOCKING_KEYS_MAX: usize = 16 * 1024;

#[derive(Debug)]
struct Waiter {
    conn: ConnId,
    slot: SlotId,
    is_silent: bool,
    command: BlockingCommand,
    deadline: Option<Instant>,
    stage: Stage,
    /// Its next request does not leave in the turn in which the command has arrived.
    has_waited: bool,
    /// A linearizable answer has said that there is nothing. Only then may it reply null, and it counts
    /// as blocked.
    has_found_nothing: bool,
    /// The error that names the new master.
    moved: Option<Box<str>>,
    /// When it was parked for the first time.
    parked_at: Option<Instant>,
    /// Its last request has parked it at another node.
    is_registered: bool,
    /// It asks again before it is parked again ([`BlockingCommand::poll`]).
    is_polled: bool,
    /// It ends as soon as it has no request in flight.
    end: Option<End>,
    /// The first and the last of its recent requests that were not done.
    failures: Option<(Instant, Instant)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// This request is sent as soon as there is a leader.
    Due(Try),
    InFlight(Try),
    Settling {
        /// The node has released it, so the state may have something for it.
        is_released: bool,
    },
    Claiming,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Timeout,
    /// `CLIENT UNBLOCK id ERROR`
    Error,
    /// The node stops.
    Close,
    /// The node stops, and the client gets [`Waiter::moved`].
    Moved,
}

#[derive(Debug)]
pub struct Blocking {
    waiters: BTreeMap<WaiterId, Box<Waiter>>,
    by_conn: BTreeMap<ConnId, WaiterId>,
    last_id: WaiterId,
    /// How many waiters count as blocked.
    blocked: usize,
    /// The held pops of clients that cannot get their answers any more.
    departed: BTreeMap<WaiterId, Request>,
    settlements: Settlements,
    claims: Claims,
    /// Connections whose clients have left while they waited, and that are not closed yet.
    abandoned: Vec<ConnId>,
    /// The waiters that settle, by the index that has to be applied.
    settling: BTreeSet<(Index, WaiterId)>,
    deadlines: BTreeSet<(Instant, WaiterId)>,
    /// When waiters ask again ([`BlockingCommand::poll`]).
    polls: BTreeSet<(Instant, WaiterId)>,
    /// Waiters to look at in this turn, and after the next tick.
    due: BTreeSet<WaiterId>,
    postponed: BTreeSet<WaiterId>,
    /// No request is sent until the next tick, because one has failed or could not be sent.
    is_paused: bool,
    /// The last waiter whose connection a tick has checked.
    checked: WaiterId,
    leaderless_since: Option<Instant>,
    /// How long waiters bear it that there is no leader, or that their requests fail.
    outage_timeout: Duration,
    /// That time has passed, and nobody can wait at this node.
    has_no_leader: bool,
}

/// What is used to wake and answer blocked clients.
pub struct Waking<'a> {
    blocking: &'a mut Blocking,
    held_pops: &'a mut HeldPops,
    tracking: &'a mut Tracking,
    slow_log: &'a mut SlowLog,
    clients: RedisClients<'a>,
    requests: &'a mut Requests,
    counts: &'a mut ClientCounts,
}

impl<'a> Waking<'a> {
    pub fn of(Handlers { all, redis, requests, counts, .. }: &'a mut Handlers) -> Self {
        let RedisState { blocking, held_pops, tracking, slow_log, .. } = redis;
        Waking { blocking, held_pops, tracking, slow_log, clients: all.redis(), requests, counts }
    }
}

impl Blocking {
    pub fn new(config: &Config) -> Self {
        Blocking {
            waiters: BTreeMap::new(),
            by_conn: BTreeMap::new(),
            last_id: 0,
            blocked: 0,
            departed: BTreeMap::new(),
            settlements: Settlements::default(),
            claims: Claims::default(),
            abandoned: Vec::new(),
            settling: BTreeSet::new(),
            deadlines: BTreeSet::new(),
            polls: BTreeSet::new(),
            due: BTreeSet::new(),
            postponed: BTreeSet::new(),
            is_paused: false,
            checked: 0,
            leaderless_since: None,
            outage_timeout: config.election * ELECTIONS_WITHOUT_LEADER,
            has_no_leader: false,
        }
    }

    /// Whether the log has been told of all replies to parked pops.
    pub fn are_pops_settled(&self) -> bool {
        self.settlements.are_reported() && self.claims.is_empty()
    }

    /// Whether the client's pop is done, and its reply waits for a claim.
    pub fn is_claiming(&self, client: &RedisHandler) -> bool {
        let waiter = client.slots.waiter().and_then(|id| self.waiters.get(&id));
        waiter.is_some_and(|it| it.stage == Stage::Claiming)
    }

    pub fn blocked_clients(&self) -> usize {
        self.blocked
    }

    pub fn is_blocked(&self, client: &RedisHandler) -> bool {
        let waiter = client.slots.waiter().and_then(|id| self.waiters.get(&id));
        waiter.is_some_and(|it| it.has_found_nothing)
    }

    /// Whether the next turn has something to do for waiters.
    pub fn has_work(&self, node: &Node) -> bool {
        !self.due.is_empty() || self.claims.has_work() || self.may_settle(node)
    }

    fn may_settle(&self, node: &Node) -> bool {
        self.settling.first().is_some_and(|(index, _)| *index <= node.machine().applied())
    }

    /// The client sends no more. Its waiter ends in this turn, and no later command feeds it.
    pub fn note_half_closed(&mut self, conn: ConnId, node: &mut Node) {
        if let Some(&id) = self.by_conn.get(&conn) {
            node.withdraw(id);
            self.due.insert(id);
        }
    }

    /// `CLIENT PAUSE` has begun, so parked waiters that write are withdrawn. They keep their order.
    pub fn note_pause(&mut self) {
        self.due.extend(self.waiters.keys());
    }

    /// The connection has ended.
    pub fn forget(&mut self, conn: ConnId, node: &mut Node) {
        if let Some(&id) = self.by_conn.get(&conn) {
            node.withdraw(id);
            self.remove(id);
        }
    }

    fn insert(&mut self, waiter: Waiter, now: Instant) -> WaiterId {
        self.last_id += 1;
        self.by_conn.insert(waiter.conn, self.last_id);
        self.deadlines.extend(waiter.deadline.map(|deadline| (deadline, self.last_id)));
        self.polls.extend(waiter.command.poll.map(|poll| (now + poll, self.last_id)));
        self.waiters.insert(self.last_id, Box::new(waiter));
        self.last_id
    }

    /// A waiter that is parked must have been withdrawn.
    fn remove(&mut self, id: WaiterId) -> Option<Box<Waiter>> {
        let waiter = self.waiters.remove(&id)?;
        let is_parked = waiter.stage == Stage::InFlight(Try::Park);
        if (is_parked && waiter.command.taking() == Try::Pop) || self.settlements.is_in_flight(id) {
            self.departed.insert(id, waiter.command.as_request().clone());
        }
        if let Some(deadline) = waiter.deadline {
            self.deadlines.remove(&(deadline, id));
        }
        self.by_conn.remove(&waiter.conn);
        self.blocked -= usize::from(waiter.has_found_nothing);
        Some(waiter)
    }

    /// Sends a request for a waiter. A request that the node would hold back is not sent, because its
    /// client might leave or time out meanwhile.
    fn send(
        &mut self,
        (id, what): (WaiterId, Try),
        client: &mut RedisHandler,
        (node, requests): (&mut Node, &mut Requests),
        now: Instant,
    ) {
        let Some(waiter) = self.waiters.get_mut(&id) else { return };
        let has_waited = std::mem::replace(&mut waiter.has_waited, true);
        let is_held = requests.holds_waiter(waiter.command.as_request(), now);
        if is_held || self.is_paused || self.has_no_leader || !node.reaches_leader() {
            waiter.stage = Stage::Due(what);
            self.postponed.insert(id);
            return;
        }
        (waiter.stage, waiter.is_registered) = (Stage::InFlight(what), false);
        let mut request = waiter.command.request(what, &node.cluster_limits().limits);
        if what == Try::Pop
            && has_waited
            && let Some(held) = node.as_delivery(&request, node.raft().id())
        {
            request = held;
            self.settlements.add_in_flight(id, node);
        }
        let routing = client.sequence.routing(client.info.id);
        let reply = if what == Try::Park { ReplyTo::Parked(id) } else { ReplyTo::Waiter(id) };
        let recipient =
            Recipient { is_silent: waiter.is_silent, ..Recipient::new(waiter.conn, reply, now) };
        if what != Try::Park {
            requests.submit(node, &mut client.info.login, recipient, request, routing);
            return;
        }
        let waited = now - *waiter.parked_at.get_or_insert(now);
        // Rounding up keeps it ahead of those that came in the same millisecond.
        let waited_ms = waited.as_micros().div_ceil(1000) as u64;
        let (ticket, awaited) =
            (requests.enter(recipient, &request), waiter.command.awaited.clone());
        let users = client.info.login.authority(node);
        let command = ParkedCommand { awaited, request, routing, users, waited_ms };
        waiter.is_registered = node.park(id, ticket, command);
    }
}

impl RedisHandler {
    /// The command, if it may have to wait. Nothing waits in a transaction.
    #[inline]
    pub fn blocking_command(&self, call: &Call<'_>, action: &Action) -> Option<BlockingCommand> {
        let Action::Store { request, .. } = action else { return None };
        if self.collected.is_queueing() { None } else { BlockingCommand::of(call, request) }
    }

    /// All earlier commands of the connection are answered.
    pub fn begin_blocking(
        &mut self,
        context: &mut Context<'_>,
        command: BlockingCommand,
        is_line: bool,
    ) -> Step {
        let keys = command.awaited.keys.len();
        if keys > BLOCKING_KEYS_MAX {
            let error = format!(
                "ERR a command waits for at most {BLOCKING_KEYS_MAX} keys, not {keys}; nothing was done"
            );
            return context.say_error(self, &error);
        }
        let bytes =
            command.awaited.memory_bytes() + raftkv_node::request_bytes(command.as_request());
        if let Err(failure) = context.admission.may_collect(0, bytes) {
            return context.say_failed(self, failure);
        }
        if self.info.is_tracked() && command.taking() == Try::Read {
            let keys = command.awaited.keys.iter().map(|(key, _)| &**key);
            context.shared.redis.tracking.track_read(context.conn, keys);
        }
        // In a session it may be a retry, whose first outcome only the leader knows.
        let what = match command.promising_try(context.node.machine().store()) {
            _ if command.is_in_session() => Try::Pop,
            promising => promising.unwrap_or(Try::Read),
        };
        // A script that pipes lines into `nc` closes its side at once, and still reads the replies.
        let has_waited = self.has_stalled && !is_line;
        self.has_stalled &= !context.unread.is_empty();
        let waiter = Waiter {
            conn: context.conn,
            slot: self.slots.next_id(),
            is_silent: context.is_silent,
            deadline: command.timeout.and_then(|timeout| context.now.checked_add(timeout)),
            command,
            stage: Stage::Due(what),
            has_waited,
            has_found_nothing: false,
            moved: None,
            parked_at: None,
            is_registered: false,
            is_polled: false,
            end: None,
            failures: None,
        };
        let blocking = &mut context.shared.redis.blocking;
        let id = blocking.insert(waiter, context.now);
        self.sequence.asked(RequestKind::Alone, None, 0);
        self.slots.push(Pending::Blocked { waiter: id, bytes });
        blocking.send((id, what), self, (context.node, &mut context.shared.requests), context.now);
        Ok(())
    }

    pub fn unblock(&mut self, context: &mut Context<'_>, client: i64, is_error: bool) -> Step {
        let was_blocked = context.shared.unblock(client as u64, is_error, context.node);
        context.say_number(self, was_blocked.into())
    }
}

impl Handlers {
    /// Once a turn: blocked cluster clients follow the others to the successor of a stopping node.
    pub fn redirect_waiters(&mut self) {
        if self.redis.successor.is_none() {
            return;
        }
        let waiters = self.redis.blocking.waiters.iter();
        let blocked = waiters.filter(|(_, it)| it.has_found_nothing && it.end.is_none());
        let redirected = blocked.filter_map(|(id, waiter)| {
            let Some(Handler::Redis(client)) = self.all.get(&waiter.conn) else { return None };
            let key = waiter.command.awaited.keys.first().map(|(key, _)| &**key);
            Some((*id, client.redirect(&self.redis, key)?))
        });
        for (id, moved) in Vec::from_iter(redirected) {
            let Blocking { waiters, due, .. } = &mut self.redis.blocking;
            let waiter = waiters.get_mut(&id).expect("it was just seen");
            waiter.end = Some(End::Moved);
            waiter.moved = Some(moved.into());
            due.insert(id);
        }
    }

    /// `CLIENT UNBLOCK`. A pop that is already in the log still delivers its element.
    pub(crate) fn unblock(&mut self, client: u64, is_error: bool, node: &mut Node) -> bool {
        let id = self.redis_client(client).and_then(|(_, other)| other.slots.waiter());
        let Blocking { waiters, due, .. } = &mut self.redis.blocking;
        let waiter = id.and_then(|id| Some((id, waiters.get_mut(&id)?)));
        let Some((id, waiter)) = waiter.filter(|(_, it)| it.has_found_nothing && it.end.is_none())
        else {
            return false;
        };
        waiter.end = Some(if is_error { End::Error } else { End::Timeout });
        due.insert(id);
        node.withdraw(id);
        true
    }
}
