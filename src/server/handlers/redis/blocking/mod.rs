//! Clients that wait in `BLPOP`, `XREAD BLOCK` and their relatives.
//!
//! A waiter is local state of its node, and costs no log entry. The node's own state only gives hints.
//! Every reply comes from an ordinary request, so one element reaches at most one client, whatever
//! happens to leaders. A waiter goes through these steps:
//!
//! 1. If a key has an element to spare, the command goes to the log. Otherwise it runs as a linearizable
//!    read, which finds its errors.
//! 2. If there was nothing, it *settles*: it waits until this node has applied the state that said so.
//! 3. Then it is *parked* in the queue of each key ([`wait_queues`]), in the order in which the commands
//!    came.
//! 4. A queue is looked at when a waiter is parked in it, when its key has an event, and when a request
//!    from it has ended. It always compares the present state with its waiters, so no wake-up is lost.
//! 5. A waiter that is woken *claims* elements and sends its command. If a client of another node was
//!    faster, it goes on with step 2, and [`fairness`] makes that node wait the next time.

mod answers;
mod fairness;
mod serving;
mod wait_queues;

use super::RedisHandler;
use super::held_pops::HeldPops;
use super::pending::Pending;
use super::slots::SlotId;
use crate::config::Config;
use crate::kv::KeyEvent;
use crate::kv::redis::Db;
use crate::kv::redis::waiting::{Source, Supply};
use crate::net::ConnId;
use crate::node::{Node, RequestKind};
use crate::protocol::redis::{Action, BlockingCommand, Call, Try};
use crate::raft::Index;
use crate::server::admission::Step;
use crate::server::handlers::Handlers;
use crate::server::handlers::context::Context;
use crate::server::handlers::counts::ClientCounts;
use crate::server::handlers::etcd::ELECTIONS_WITHOUT_LEADER;
use crate::server::handlers::requests::{Recipient, ReplyTo, Requests};
use crate::server::handlers::table::RedisClients;
use fairness::Fairness;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use wait_queues::{Claim, WaitQueue, WaitQueues};

/// The most keys that one command waits for. Parking it takes a few milliseconds then.
const BLOCKING_KEYS_MAX: usize = 16 * 1024;
/// The memory of a waiter besides its command, and that of its place in one queue besides the key.
const WAITER_BYTES: usize = 512;
const AWAITED_KEY_BYTES: usize = 128;

/// Rises with every blocking command, so the oldest waiter has the lowest.
pub type WaiterId = u64;

#[derive(Debug)]
struct Waiter {
    conn: ConnId,
    slot: SlotId,
    is_silent: bool,
    command: BlockingCommand,
    deadline: Option<Instant>,
    stage: Stage,
    /// A linearizable answer has said that there is nothing. Only then may it reply null.
    has_found_nothing: bool,
    /// It counts as blocked: it was settling or parked.
    is_blocked: bool,
    /// It ends as soon as it has no request in flight.
    end: Option<End>,
    /// The first and the last of its recent requests that were not done.
    failures: Option<(Instant, Instant)>,
}

#[derive(Debug)]
enum Stage {
    /// This request is sent as soon as there is a leader.
    Due(Try),
    InFlight(Try),
    Settling,
    Parked,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Timeout,
    /// `CLIENT UNBLOCK id ERROR`
    Error,
}

#[derive(Debug)]
pub struct Blocking {
    waiters: BTreeMap<WaiterId, Box<Waiter>>,
    by_conn: BTreeMap<ConnId, WaiterId>,
    last_id: WaiterId,
    /// How many waiters count as blocked.
    blocked: usize,
    queues: WaitQueues,
    fairness: Fairness,
    /// Of requests in flight. They outlive a waiter whose client has gone.
    claims: BTreeMap<WaiterId, Claim>,
    /// Answers that take effect here once their index is applied. Until then the state of this node
    /// still shows the elements that were taken.
    settling: BTreeMap<(Index, WaiterId), Option<Claim>>,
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
    clients: RedisClients<'a>,
    requests: &'a mut Requests,
    counts: &'a mut ClientCounts,
}

impl<'a> Waking<'a> {
    pub fn of(Handlers { all, redis, requests, counts, .. }: &'a mut Handlers) -> Self {
        let (blocking, held_pops) = (&mut redis.blocking, &mut redis.held_pops);
        Waking { blocking, held_pops, clients: all.redis(), requests, counts }
    }
}

impl Blocking {
    pub fn new(config: &Config) -> Self {
        Blocking {
            waiters: BTreeMap::new(),
            by_conn: BTreeMap::new(),
            last_id: 0,
            blocked: 0,
            queues: WaitQueues::default(),
            fairness: Fairness::new(config.heartbeat),
            claims: BTreeMap::new(),
            settling: BTreeMap::new(),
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

    pub fn blocked_clients(&self) -> usize {
        self.blocked
    }

    /// The keys that parked clients wait for.
    pub fn keys(&self) -> usize {
        self.queues.keys()
    }

    /// Those among them whose deletion would end a wait, because a consumer group reads them.
    pub fn group_keys(&self) -> usize {
        self.queues.group_keys()
    }

    /// What parked clients wait for, in the order of the keys.
    pub(crate) fn waited_keys(&self) -> impl Iterator<Item = (Db, &[u8], &Source)> {
        self.queues.waited_keys()
    }

    /// How many parked clients want what from this key.
    pub(crate) fn waiters_of(&self, db: Db, key: &[u8]) -> impl Iterator<Item = (&Source, usize)> {
        self.queues.waiters_of(db, key)
    }

    pub fn is_blocked(&self, client: &RedisHandler) -> bool {
        client.slots.waiter().and_then(|id| self.waiters.get(&id)).is_some_and(|it| it.is_blocked)
    }

    pub fn wants_events(&self) -> bool {
        !self.waiters.is_empty()
    }

    /// `None`: anything may have happened.
    pub fn note_events(&mut self, events: Option<&[KeyEvent]>) {
        self.queues.note_events(events);
    }

    /// Whether the next turn has something to do for waiters.
    pub fn has_work(&self, node: &Node) -> bool {
        !self.due.is_empty()
            || (!self.is_paused && self.queues.has_listed())
            || self.may_settle(node)
    }

    fn may_settle(&self, node: &Node) -> bool {
        self.settling.keys().next().is_some_and(|(index, _)| *index <= node.machine().applied())
    }

    /// The client sends no more. Its waiter ends in this turn.
    pub fn note_half_closed(&mut self, conn: ConnId) {
        self.due.extend(self.by_conn.get(&conn));
    }

    /// The connection has ended.
    pub fn forget(&mut self, conn: ConnId) {
        if let Some(&id) = self.by_conn.get(&conn) {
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

    fn remove(&mut self, id: WaiterId) -> Option<Box<Waiter>> {
        let waiter = self.waiters.remove(&id)?;
        if matches!(waiter.stage, Stage::Parked) {
            self.queues.unpark(id, &waiter.command);
        }
        if let Some(deadline) = waiter.deadline {
            self.deadlines.remove(&(deadline, id));
        }
        self.by_conn.remove(&waiter.conn);
        self.blocked -= usize::from(waiter.is_blocked);
        Some(waiter)
    }

    fn set_stage(&mut self, id: WaiterId, stage: Stage) {
        let Some(waiter) = self.waiters.get_mut(&id) else { return };
        if matches!(stage, Stage::Settling) && !std::mem::replace(&mut waiter.is_blocked, true) {
            self.blocked += 1;
        }
        if matches!(std::mem::replace(&mut waiter.stage, stage), Stage::Parked) {
            self.queues.unpark(id, &waiter.command);
        }
    }

    /// How many elements of a queue are neither claimed here, nor left to other nodes.
    fn spare(&self, queue: &WaitQueue, elements: usize) -> usize {
        elements
            .saturating_sub(self.queues.claimed(queue))
            .saturating_sub(self.fairness.owed(queue))
    }

    fn claim(&mut self, id: WaiterId, queue: WaitQueue, elements: usize) {
        self.claims.insert(id, self.queues.claim(queue, elements));
    }

    fn release(&mut self, id: WaiterId) {
        if let Some(claim) = self.claims.remove(&id) {
            self.queues.release(claim);
        }
    }

    /// The first queue of a command that has elements in the state of this node, and how many of them a
    /// newcomer may take.
    fn first_filled(&self, command: &BlockingCommand, node: &Node) -> Option<(WaitQueue, usize)> {
        WaitQueue::all_of(command).find_map(|(queue, _)| {
            match queue.supply(node.machine().store()) {
                Supply::Elements(0) | Supply::Entries(_) | Supply::Error => None,
                Supply::Elements(_) if self.queues.first(&queue).is_some() => Some((queue, 0)),
                Supply::Elements(elements) => {
                    let spare = self.spare(&queue, elements);
                    Some((queue, spare.min(command.count)))
                }
            }
        })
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
        if self.is_paused || self.has_no_leader || !node.reaches_leader() {
            self.set_stage(id, Stage::Due(what));
            self.release(id);
            self.postponed.insert(id);
            return;
        }
        self.set_stage(id, Stage::InFlight(what));
        let Waiter { conn, command, is_silent, .. } = &*self.waiters[&id];
        if what == Try::Pop {
            self.fairness.join(command);
        }
        let request = command.request(what, &node.cluster_limits().limits);
        let recipient =
            Recipient { is_silent: *is_silent, ..Recipient::new(*conn, ReplyTo::Waiter(id), now) };
        let routing = client.sequence.routing(client.info.id);
        requests.submit(node, &mut client.info.login, recipient, request, routing);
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
    pub fn begin_blocking(&mut self, context: &mut Context<'_>, command: BlockingCommand) -> Step {
        let keys = command.keys.len();
        if keys > BLOCKING_KEYS_MAX {
            let error = format!(
                "ERR a command waits for at most {BLOCKING_KEYS_MAX} keys, not {keys}; nothing was done"
            );
            return context.say_error(self, &error);
        }
        let bytes = WAITER_BYTES + 2 * command.request_bytes() + keys * AWAITED_KEY_BYTES;
        if let Err(failure) = context.admission.may_keep(bytes) {
            return context.say_failed(self, failure);
        }
        if self.info.is_tracked() && command.taking() == Try::Read {
            let keys = command.keys.iter().map(|(key, _)| &**key);
            context.shared.redis.tracking.track_read(context.conn, keys);
        }
        let blocking = &mut context.shared.redis.blocking;
        let spare = blocking.first_filled(&command, context.node).filter(|(_, spare)| *spare > 0);
        // In a session it may be a retry, whose first outcome only the leader knows.
        let what = if spare.is_some() || command.is_in_session() { Try::Pop } else { Try::Read };
        let waiter = Waiter {
            conn: context.conn,
            slot: self.slots.next_id(),
            is_silent: context.is_silent,
            deadline: command.timeout.and_then(|timeout| context.now.checked_add(timeout)),
            command,
            stage: Stage::Due(what),
            has_found_nothing: false,
            is_blocked: false,
            end: None,
            failures: None,
        };
        let id = blocking.insert(waiter, context.now);
        if let Some((queue, elements)) = spare {
            blocking.claim(id, queue, elements);
        }
        self.sequence.asked(RequestKind::Alone, None, 0);
        self.slots.push(Pending::Blocked { waiter: id, bytes });
        blocking.send((id, what), self, (context.node, &mut context.shared.requests), context.now);
        Ok(())
    }

    /// `CLIENT UNBLOCK`. A pop that is already in flight still delivers its element.
    pub fn unblock(&mut self, context: &mut Context<'_>, client: i64, is_error: bool) -> Step {
        let other = context.shared.redis_clients().find(|(_, it)| it.info.id as i64 == client);
        let id = other.and_then(|(_, other)| other.slots.waiter());
        let Blocking { waiters, due, .. } = &mut context.shared.redis.blocking;
        let waiter = id.and_then(|id| waiters.get_mut(&id));
        let Some(waiter) = waiter.filter(|it| it.is_blocked && it.end.is_none()) else {
            return context.say_number(self, 0);
        };
        waiter.end = Some(if is_error { End::Error } else { End::Timeout });
        due.extend(id);
        context.say_number(self, 1)
    }
}
