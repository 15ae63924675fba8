//! Ends calls whose `grpc-timeout` has passed, and uploads that keep others waiting.
//!
//! Each connection keeps the deadlines of its own calls, and forgets them with the calls. The node only
//! knows when to look at a connection next, so a call that is answered in time costs it nothing.

use super::EtcdCalls;
use super::uploads::TOO_SLOW;
use super::{CallId, EtcdCall, EtcdClient};
use crate::admission::Admission;
use raftkv_net::{ConnId, Net};
use raftkv_protocol::etcd::{Method, RpcStatus};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A connection with deadlines or grants is looked at this often at least. So the timer of a closed
/// connection is soon gone, however far away its deadlines were.
const TIMER_PERIOD: Duration = Duration::from_secs(1);
/// The most calls of one connection that a tick ends. The next tick ends the others.
const EXPIRED_CALLS_PER_TICK: usize = 4096;

/// When to look at which connection. Each has at most one entry, the `timer` of its client.
#[derive(Debug, Default)]
pub struct CallTimers(BTreeSet<(Instant, ConnId)>);

impl CallTimers {
    /// Call it when a client has a new deadline or grant.
    pub(super) fn schedule(&mut self, conn: ConnId, client: &mut EtcdClient, now: Instant) {
        let latest = now + TIMER_PERIOD;
        let due = match client.deadlines.first() {
            Some((deadline, _)) => latest.min(*deadline),
            None if client.uploads.has_grants() => latest,
            None => return,
        };
        if client.timer.is_some_and(|timer| timer <= due) {
            return;
        }
        if let Some(later) = client.timer.replace(due) {
            self.0.remove(&(later, conn));
        }
        self.0.insert((due, conn));
    }

    fn take_due(&mut self, now: Instant) -> Vec<ConnId> {
        let mut due = Vec::new();
        while self.0.first().is_some_and(|(at, _)| *at <= now) {
            due.extend(self.0.pop_first().map(|(_, conn)| conn));
        }
        due
    }
}

impl EtcdCall {
    /// clientv3 repeats a call that ends with `DeadlineExceeded` if its own clock is a little behind.
    /// So a write that may still be applied says that its outcome is unknown. Lock and Campaign remove
    /// their keys when they end, so they may be repeated.
    fn status_at_deadline(&self) -> RpcStatus {
        let method = self.method;
        let is_repeatable = !method.writes()
            || method.answers_many()
            || matches!(method, Method::Lock | Method::Campaign);
        match self.is_heard && !is_repeatable {
            true => RpcStatus::TIMED_OUT,
            false => RpcStatus::DEADLINE_EXCEEDED,
        }
    }
}

impl EtcdClient {
    /// The calls to end now. `others_wait`: for grants.
    fn expired(&self, others_wait: bool, now: Instant) -> Vec<(CallId, RpcStatus)> {
        let late = self.deadlines.range(..=(now, CallId::MAX)).take(EXPIRED_CALLS_PER_TICK);
        let late = late.filter_map(|(_, id)| Some((*id, self.calls.get(id)?.status_at_deadline())));
        let slow = if others_wait { self.uploads.too_slow(now) } else { Vec::new() };
        late.chain(slow.into_iter().map(|id| (id, TOO_SLOW))).collect()
    }
}

impl EtcdCalls<'_> {
    /// Once a tick. Returns the connections on which calls have ended.
    pub fn expire_calls(
        &mut self,
        net: &mut Net,
        admission: &mut Admission,
        now: Instant,
    ) -> Vec<ConnId> {
        let mut changed = Vec::new();
        for conn in self.etcd.call_timers.take_due(now) {
            let Some(client) = self.clients.get_mut(conn) else { continue };
            client.timer = None;
            if net.silence(conn).is_none() {
                client.uploads.excuse_delay(now);
            }
            let expired = client.expired(!admission.uploads.waiting.is_empty(), now);
            if !expired.is_empty() {
                let Some(outbox) = net.outbox(conn) else { continue };
                for (id, status) in &expired {
                    client.end(*id, status, outbox);
                    self.etcd.watches.end_call((conn, *id));
                }
                client.push(conn, net, admission.unread_bytes_max());
                admission.note(conn);
                changed.push(conn);
            }
            self.etcd.call_timers.schedule(conn, client, now);
        }
        changed
    }
}
