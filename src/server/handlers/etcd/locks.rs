//! Locks and elections for clients that leave the work to the node (`v3lock` and `v3election` of etcd).
//!
//! A call writes its key to the [`queue`], and waits until that key is the first. It keeps its place
//! while the cluster has no leader. If it ends in any other way than with the lock, its key is removed
//! ([`super::withdrawals`]).

use super::EtcdCalls;
use super::maintenance::MemberUrls;
use super::pending::PendingCall;
use super::watches::{Watch, WatchedKeys};
use super::withdrawals::{
    AbandonedKeys, CREATED, QueuedKey, compare, is_transient, own_and_holder,
};
use super::{CallId, DispatchResult, EtcdClient, responder};
use crate::handlers::context::Context;
use crate::handlers::requests::{Recipient, ReplyTo};
use raftkv_host as host;
use raftkv_kv::{Answer, Command, EtcdError, Found, LeaseChange, Outcome, ReadOp, Request};
use raftkv_net::{ConnId, Net};
use raftkv_node::{Node, Routing};
use raftkv_protocol::etcd::queue::{self, QueuePosition};
use raftkv_protocol::etcd::requests::{Claim, LeaderKey, requested_bytes};
use raftkv_protocol::etcd::{
    Code, Method, RpcStatus, answers, number_in, put_header, revision_in, status_of, txn_of_delete,
    txn_of_put,
};
use raftkv_raft::Index;
use raftkv_util::protobuf::{put_bytes, put_number};
use std::time::Instant;

/// The time to live of a lease for a client that brings none, in seconds, as in etcd.
const TTL_SECONDS: u64 = 60;

/// A call that waits for a lock or an election, or for news of one.
#[derive(Debug)]
pub struct Waiter {
    stage: ClaimStage,
    /// Of the lock or the election.
    name: Vec<u8>,
    value: Vec<u8>,
    lease: u64,
    /// When the key was made; or what an observer was told last.
    revision: Index,
    /// The revision at which an observer looks; 0: the present one. It looks at every revision that has
    /// changed the election, so that it misses no proclamation.
    observed_at: Index,
    /// Its key, from the moment it may exist until the client is given the lock.
    queued: Option<QueuedKey>,
    abandoned: AbandonedKeys,
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.abandoned.borrow_mut().extend(self.queued.take());
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClaimStage {
    /// A lease is granted.
    Granting,
    /// The key is written.
    Entering,
    /// Which key is before it?
    Looking,
    /// The call only wants to know who leads.
    Observing,
}

/// What follows an answer of the node.
enum WaitStep {
    /// The request of the next stage.
    Ask,
    /// The same request again, once there is a leader.
    Repeat,
    /// Nothing, until one of these keys changes after this revision.
    Wait(Vec<WatchedKeys>, Index),
    Done(Vec<u8>),
}

impl Waiter {
    fn new(method: Method, message: &[u8], abandoned: AbandonedKeys) -> Result<Self, RpcStatus> {
        let (stage, claim) = match method {
            Method::Observe => {
                let claim = Claim { name: requested_bytes(message)?, lease: 0, value: b"" };
                (ClaimStage::Observing, claim)
            }
            _ => match Claim::read(message)? {
                claim @ Claim { lease: 0, .. } => (ClaimStage::Granting, claim),
                claim => (ClaimStage::Entering, claim),
            },
        };
        let (name, value, lease) = (claim.name.to_vec(), claim.value.to_vec(), claim.lease as u64);
        Ok(Waiter {
            stage,
            name,
            value,
            lease,
            revision: 0,
            observed_at: 0,
            queued: None,
            abandoned,
        })
    }

    /// The request that belongs to its stage. `origin`: the connection, and the number of its client.
    fn request(&mut self, origin: (ConnId, u64)) -> Request {
        match self.stage {
            ClaimStage::Granting => {
                let ttl_ms = TTL_SECONDS * 1000;
                let grant = Command::Lease(LeaseChange::Grant { id: 0, ttl_ms });
                Request::Write { command: grant.to_bytes().into() }
            }
            ClaimStage::Entering => {
                let queued = self.queued.insert(QueuedKey::new(&self.name, self.lease, origin));
                queued.enter(&std::mem::take(&mut self.value), self.lease)
            }
            ClaimStage::Looking => {
                Request::Read(ReadOp::Etcd(queue::up_to(&self.name, self.revision).into()))
            }
            ClaimStage::Observing => {
                let mut range = queue::holder(&self.name);
                put_number(&mut range, 4, self.observed_at);
                Request::Read(ReadOp::Etcd(range.into()))
            }
        }
    }

    /// What the node has answered, and what comes next.
    fn go_on(
        &mut self,
        answer: Answer,
        method: Method,
        node: &Node,
    ) -> Result<WaitStep, RpcStatus> {
        let response = match answer {
            Answer::Written { outcome: Outcome::Counter(lease), .. } => {
                (self.lease, self.stage) = (lease as u64, ClaimStage::Entering);
                return Ok(WaitStep::Ask);
            }
            Answer::Written { outcome: Outcome::Etcd(Err(error)), .. } => {
                self.queued = None;
                return Err(status_of(error));
            }
            Answer::Written { outcome: Outcome::Etcd(Ok(response)), .. } => response,
            Answer::Found { found: Found::Etcd(Err(EtcdError::Compacted)), .. }
                if self.observed_at > 0 =>
            {
                self.observed_at = 0;
                return Ok(WaitStep::Ask);
            }
            Answer::Found { found: Found::Etcd(found), .. } => found.map_err(status_of)?,
            Answer::Failed(failure)
                if self.stage == ClaimStage::Looking && is_transient(failure.code) =>
            {
                return Ok(WaitStep::Repeat);
            }
            other => {
                if self.stage == ClaimStage::Entering
                    && matches!(&other, Answer::Failed(it) if !it.code.outcome_is_unknown())
                {
                    self.queued = None;
                }
                return super::answers::answer_of(method, 0, other, node, &MemberUrls::default())
                    .map(WaitStep::Done);
            }
        };
        let seen = if self.observed_at > 0 { self.observed_at } else { revision_in(&response) };
        let mut message = Vec::new();
        put_header(&mut message, &responder(node), seen);
        if self.stage == ClaimStage::Observing {
            self.observed_at = seen;
            return Ok(self.observed(&response, message));
        }
        let key = queue::key(&self.name, self.lease);
        let position = match own_and_holder(&response) {
            Some((own, holder)) if self.stage == ClaimStage::Entering => {
                (self.revision, self.stage) = (own.created, ClaimStage::Looking);
                if let Some(queued) = &mut self.queued {
                    queued.written = Some((own.created, own.modified));
                }
                if own.key != holder.key {
                    return Ok(WaitStep::Ask);
                }
                QueuePosition::First
            }
            _ => {
                let found = queue::entries(&response).map(|entry| (entry.key, entry.created));
                queue::position((&key, self.revision), found)
            }
        };
        self.stands_at(position, method, &key, message)
    }

    /// `message` has the header of an answer.
    fn stands_at(
        &mut self,
        position: QueuePosition,
        method: Method,
        key: &[u8],
        mut message: Vec<u8>,
    ) -> Result<WaitStep, RpcStatus> {
        match position {
            QueuePosition::Gone => {
                self.queued = None;
                // Clients of etcd compare the text.
                Err(RpcStatus { code: Code::Unknown, message: "mutex: session is expired".into() })
            }
            QueuePosition::Behind(ahead) => {
                let keys = [&ahead[..], key].map(|key| WatchedKeys::new(key, b""));
                Ok(WaitStep::Wait(keys.into(), revision_in(&message)))
            }
            QueuePosition::First => {
                let (name, revision, lease) = (&self.name[..], self.revision, self.lease as i64);
                let leader = LeaderKey { name, key, revision, lease };
                match method {
                    Method::Lock => answers::put_lock(&mut message, key),
                    _ => answers::put_leader_key(&mut message, &leader),
                }
                Ok(WaitStep::Done(message))
            }
        }
    }

    /// An observer is told of each leader, and of each value that a leader proclaims.
    fn observed(&mut self, response: &[u8], mut message: Vec<u8>) -> WaitStep {
        let leader = part(response, &[2]);
        let revision = leader.map_or(0, |leader| number_in(leader, 3));
        if revision == 0 || revision == self.revision {
            let keys = WatchedKeys::new(&queue::prefix(&self.name), &queue::end(&self.name));
            return WaitStep::Wait(vec![keys], self.observed_at);
        }
        self.revision = revision;
        answers::put_leader(&mut message, leader.unwrap_or_default());
        WaitStep::Done(message)
    }
}

/// Asks for the key of an election that was made first.
pub fn read_leader(name: &[u8]) -> Request {
    Request::Read(ReadOp::Etcd(queue::holder(name).into()))
}

/// Unlock, Resign and Proclaim: a `TxnRequest`. The last two only count for the leader that they name.
pub fn end_or_change(method: Method, message: &[u8]) -> Result<Vec<u8>, RpcStatus> {
    const IGNORE_LEASE: u64 = 6;
    if method == Method::Unlock {
        return Ok(txn_of_delete(message));
    }
    part(message, &[1]).ok_or(RpcStatus::LEADER_NOT_PROVIDED)?;
    let (leader, value) = LeaderKey::read(message)?;
    let (mut change, mut whole) = (Vec::new(), compare(leader.key, CREATED, leader.revision));
    put_bytes(&mut change, 1, leader.key);
    if method == Method::Resign {
        whole.extend(txn_of_delete(&change));
    } else {
        put_bytes(&mut change, 2, value);
        put_number(&mut change, 3, leader.lease as u64);
        // A key without a lease would lead for ever.
        put_number(&mut change, IGNORE_LEASE, u64::from(leader.lease == 0));
        whole.extend(txn_of_put(&change));
    }
    Ok(whole)
}

/// The first field of a message in a message.
pub fn part<'a>(message: &'a [u8], path: &[u64]) -> Option<&'a [u8]> {
    path.iter().try_fold(message, |message, wanted| queue::parts(message, *wanted).next())
}

impl EtcdClient {
    pub(super) fn dispatch_wait(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        method: Method,
        message: &[u8],
    ) -> DispatchResult {
        // A client that cancels a call and makes the next one finds the old key gone.
        context.shared.etcd.withdrawals.begin_abandoned(
            &mut context.shared.requests,
            context.node,
            context.now,
        );
        let abandoned = context.shared.etcd.withdrawals.abandoned.clone();
        let mut waiter = Waiter::new(method, message, abandoned)?;
        let origin = (context.conn, self.number);
        // It needs what a client needs that queues by itself: to read the queue, and to write its key.
        self.may(context, id, &read_leader(&waiter.name))?;
        if waiter.stage != ClaimStage::Observing {
            self.may(context, id, &QueuedKey::new(&waiter.name, waiter.lease, origin).put())?;
        }
        let request = waiter.request(origin);
        let heard = match waiter.stage {
            ClaimStage::Granting => self.ask_node(context, id, 0, request),
            _ => self.submit(context, id, 0, request),
        };
        match self.calls.get_mut(&id) {
            Some(call) if heard.is_ok() => call.pending = PendingCall::Waiter(Box::new(waiter)),
            _ => waiter.queued = None,
        }
        heard
    }
}

impl EtcdCalls<'_> {
    /// The node has answered a call that waits for a lock, or for news of an election. `is_closed`: the
    /// client has closed its side of the connection.
    pub(super) fn waiter_answered(
        &mut self,
        (conn, id): (ConnId, CallId),
        answer: Answer,
        node: &mut Node,
        (out, is_closed): (&mut Vec<u8>, bool),
    ) {
        let Some(client) = self.clients.get_mut(conn) else { return };
        let waiter = client.calls.get_mut(&id).and_then(|call| call.pending.waiter());
        let read = waiter.map(|waiter| read_leader(&waiter.name));
        let may_hear = read.is_some_and(|read| client.may_still(id, &read, node.users()));
        let Some(call) = client.calls.get_mut(&id) else { return };
        let Some(waiter) = call.pending.waiter() else { return };
        let now = host::now();
        let ended = |code, message: &'static str| Err(RpcStatus { code, message: message.into() });
        let step = match waiter.go_on(answer, call.method, node) {
            Err(status) => Err(status),
            // It may have lost the permission while it waited.
            _ if !may_hear => Err(RpcStatus::PERMISSION_DENIED),
            step if call.method == Method::Observe => step,
            // Nobody would release a lock that is given to a client that has stopped waiting.
            _ if is_closed => ended(Code::Canceled, "context canceled"),
            _ if call.deadline.is_some_and(|deadline| deadline <= now) => {
                ended(Code::DeadlineExceeded, "context deadline exceeded")
            }
            // A node that stops still gives a free lock, but cannot wait for one.
            Ok(WaitStep::Ask | WaitStep::Repeat | WaitStep::Wait(..))
                if waiter.stage == ClaimStage::Looking
                    && self.etcd.withdrawals.stopping_since.is_some() =>
            {
                Err(RpcStatus::STOPPED.for_write())
            }
            step => step,
        };
        match step {
            Err(status) => client.end(id, &status, out),
            Ok(WaitStep::Ask) => self.submit_for_waiter((conn, id), node, now),
            Ok(WaitStep::Repeat) => drop(self.etcd.leaderless_waiters.insert((conn, id))),
            Ok(WaitStep::Wait(keys, seen)) => {
                for (keys, watch_id) in keys.into_iter().zip(0..) {
                    let watch = Watch::waking(keys, seen + 1, now);
                    self.etcd.watches.insert((conn, id, watch_id), watch, node.machine().store());
                }
            }
            Ok(WaitStep::Done(message)) => {
                waiter.queued = None;
                self.etcd.told_revision = self.etcd.told_revision.max(revision_in(&message));
                client.say(id, message, out);
                // An observer goes on.
                self.etcd.woken.push((conn, id));
            }
        }
    }

    /// Sends the request of the call's stage, unless one is in flight.
    fn submit_for_waiter(&mut self, (conn, id): (ConnId, CallId), node: &mut Node, now: Instant) {
        let Some(client) = self.clients.get_mut(conn) else { return };
        let origin = (conn, client.number);
        let call = client.calls.get_mut(&id).filter(|call| call.asked == 0);
        if let Some(request) = call.and_then(|call| Some(call.pending.waiter()?.request(origin))) {
            self.etcd.watches.end_call((conn, id));
            self.submit_for_call((conn, id), request, node, now);
        }
    }

    /// The next request of a call that needs several.
    pub(super) fn submit_for_call(
        &mut self,
        (conn, id): (ConnId, CallId),
        request: Request,
        node: &mut Node,
        now: Instant,
    ) {
        let Some(client) = self.clients.get_mut(conn) else { return };
        let Some(call) = client.calls.get_mut(&id) else { return };
        let routing = Routing::Forward { client: client.number, after: 0 };
        let recipient = Recipient::new(conn, ReplyTo::Call(id, 0), now);
        let login = call.login.as_mut().unwrap_or(&mut client.login);
        client.owed.bytes += self.requests.submit(node, login, recipient, request, routing);
        client.owed.answers += 1;
        call.asked += 1;
    }

    /// A key that the call waits for has changed at this revision. 0: at one that is forgotten.
    pub(super) fn wake_claim(&mut self, (conn, id): (ConnId, CallId), revision: Index) {
        let call = self.clients.get_mut(conn).and_then(|client| client.calls.get_mut(&id));
        let waiter = call.and_then(|call| call.pending.waiter());
        if let Some(observer) = waiter.filter(|it| it.stage == ClaimStage::Observing) {
            observer.observed_at = revision;
        }
        self.etcd.woken.push((conn, id));
    }

    /// Once a turn: calls whose keys have changed look again, and calls that have ended leave their
    /// queues.
    pub fn wake_waiters(&mut self, node: &mut Node, now: Instant) {
        for place in std::mem::take(&mut self.etcd.woken) {
            self.submit_for_waiter(place, node, now);
        }
        self.etcd.withdrawals.begin_abandoned(self.requests, node, now);
    }

    /// Once a tick: repeats the requests that have failed, if there is a leader to answer them.
    pub fn tick_waiters(&mut self, node: &mut Node, now: Instant) {
        if node.raft().leader().is_some() {
            self.etcd.woken.extend(std::mem::take(&mut self.etcd.leaderless_waiters));
            self.etcd.withdrawals.repeat_failed(self.requests, node, now);
        }
    }

    /// The node is about to stop: calls that wait for a lock fail now, while it can remove their keys.
    pub fn end_waiters(&mut self, node: &mut Node, net: &mut Net, outbox_max: usize, now: Instant) {
        self.etcd.withdrawals.stopping_since = Some(now);
        for conn in self.clients.connections() {
            let Some(client) = self.clients.get_mut(conn) else { continue };
            let Some(outbox) = net.outbox(conn) else { continue };
            let waiting = client.calls.iter_mut().filter_map(|(id, call)| {
                (call.pending.waiter()?.stage == ClaimStage::Looking).then_some(*id)
            });
            for id in waiting.collect::<Vec<_>>() {
                client.end(id, &RpcStatus::STOPPED.for_write(), outbox);
                self.etcd.watches.end_call((conn, id));
            }
            client.push(conn, net, outbox_max);
        }
        self.etcd.withdrawals.begin_abandoned(self.requests, node, now);
    }
}
