//! What all clients of etcd share, and the work for them that no message begins.

use super::hashes::Hashes;
use super::health::HealthWatchers;
use super::sync_gate::SyncGate;
use super::watches::Watches;
use super::{CallId, CallTimers, Leaderless, LongAnswers, Pings, Withdrawals};
use crate::admission::Admission;
use crate::handlers::Handlers;
use crate::handlers::counts::ClientCounts;
use crate::handlers::requests::Requests;
use crate::handlers::table::EtcdClients;
use crate::handlers::users::Access;
use raftkv_net::{ConnId, Net};
use raftkv_node::Node;
use raftkv_raft::Index;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Except for watches, what a connection leaves here finds nobody in its next turn, and goes then.
pub struct EtcdState {
    pub(super) watches: Watches,
    /// Calls that have waited for a lock, and may have it now.
    pub(super) woken: Vec<(ConnId, CallId)>,
    /// Those that could not find out, and ask again when there is a leader.
    pub(super) leaderless_waiters: BTreeSet<(ConnId, CallId)>,
    pub withdrawals: Withdrawals,
    pub(super) long_answers: LongAnswers,
    /// Clients with requests that wait until they have read.
    pub(super) readers: BTreeSet<ConnId>,
    /// Calls that fetch a snapshot.
    pub(super) snapshots: BTreeSet<(ConnId, CallId)>,
    pub(super) hashes: Hashes,
    pub health_watchers: HealthWatchers,
    pub(super) leaderless: Leaderless,
    pub(super) pings: Pings,
    pub(super) call_timers: CallTimers,
    pub sync_gate: Rc<SyncGate>,
    /// The newest revision in an answer.
    pub(super) told_revision: Index,
    /// The node has sent GOAWAY. Clients connect again at once, and must not get in.
    pub is_closed: bool,
}

impl EtcdState {
    pub fn new(admission: &Admission) -> Self {
        EtcdState {
            watches: Watches::new(&admission.memory.kept),
            woken: Vec::new(),
            leaderless_waiters: BTreeSet::new(),
            withdrawals: Withdrawals::new(&admission.memory.kept),
            long_answers: LongAnswers::new(&admission.memory.calls),
            readers: BTreeSet::new(),
            snapshots: BTreeSet::new(),
            hashes: Hashes::default(),
            health_watchers: HealthWatchers::default(),
            leaderless: Leaderless::default(),
            pings: Pings::default(),
            call_timers: CallTimers::default(),
            sync_gate: Rc::default(),
            told_revision: 0,
            is_closed: false,
        }
    }

    pub fn watches(&self) -> &Watches {
        &self.watches
    }

    pub fn has_work(&self, node: &Node) -> bool {
        self.watches.has_work()
            || (self.sync_gate.has_waiting() && !node.raft().is_persisting())
            || self.long_answers.has_work()
            || self.withdrawals.has_work()
            || self.hashes.has_work(node)
    }

    /// Whether keys of waiters for locks are still being removed, for at most `timeout`.
    pub fn delays_stop(&self, timeout: Duration, now: Instant) -> bool {
        self.withdrawals.delay_stop(timeout, now)
    }

    /// Whether no call that has ended still has its key in the queue of a lock.
    pub fn has_left_all_queues(&self) -> bool {
        self.withdrawals.is_empty()
    }

    /// The connection has ended.
    pub fn forget(&mut self, conn: ConnId) {
        self.watches.forget(conn);
        self.health_watchers.forget(conn);
    }
}

/// What a call may use when it continues without a message of its client.
pub struct EtcdCalls<'a> {
    pub(super) etcd: &'a mut EtcdState,
    pub(super) clients: EtcdClients<'a>,
    pub(super) requests: &'a mut Requests,
    pub(super) access: &'a mut Access,
    pub(super) counts: &'a mut ClientCounts,
}

impl<'a> EtcdCalls<'a> {
    pub fn of(Handlers { all, etcd, requests, access, counts, .. }: &'a mut Handlers) -> Self {
        EtcdCalls { etcd, clients: all.etcd(), requests, access, counts }
    }
}

impl EtcdCalls<'_> {
    /// Once a tick. Returns the connections on which calls have ended.
    pub fn tick(
        &mut self,
        node: &mut Node,
        net: &mut Net,
        admission: &mut Admission,
        now: Instant,
    ) -> Vec<ConnId> {
        self.etcd.pings.answer_due(&mut self.clients, net, now);
        let ended = self.expire_calls(net, admission, now);
        self.tick_waiters(node, now);
        ended
    }

    /// Once a turn: continues the calls that outlast one. Returns the connections that may be done.
    pub fn continue_calls(
        &mut self,
        node: &mut Node,
        net: &mut Net,
        admission: &mut Admission,
        now: Instant,
    ) -> Vec<ConnId> {
        let outbox_max = admission.unread_bytes_max();
        let released = self.release_synced(net, outbox_max);
        let mut ended = self.feed_watches(node, net, admission, now);
        self.wake_waiters(node, now);
        self.submit_deferred(node, net, outbox_max, now);
        self.go_on_with_snapshots(node, net, outbox_max, now);
        self.grant_uploads(net, admission, now);
        let hashed = self.etcd.hashes.advance(&mut self.clients, node, net, outbox_max);
        for conn in self
            .resume_long_answers(node, net, outbox_max, now)
            .into_iter()
            .chain(hashed)
            .chain(released)
        {
            admission.note(conn);
            ended.push(conn);
        }
        ended
    }
}
