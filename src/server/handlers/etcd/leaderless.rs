//! Clients that ask for a leader (`hasleader`) leave a node that has none for long. Otherwise their
//! watches would wait at a node that is cut off, and would not know it.

use super::EtcdCalls;
use super::{CallId, EtcdClient};
use raftkv_net::{ConnId, Net};
use raftkv_node::Node;
use raftkv_protocol::etcd::{Method, RpcStatus};
use std::time::{Duration, Instant};

/// After so many of the shortest election timeouts, which are three of the longest, as in etcd.
pub const ELECTIONS_WITHOUT_LEADER: u32 = 6;

#[derive(Debug, Default)]
pub struct Leaderless {
    since: Option<Instant>,
    pub is_long: bool,
}

/// A node that waits for its first leader has not lost one. etcd would not listen yet, so clients keep
/// their streams.
pub(super) fn status_without_leader(method: Method, node: &Node) -> RpcStatus {
    match method.answers_many() && !node.has_caught_up_once() {
        true => RpcStatus::CATCHING_UP,
        false => RpcStatus::NO_LEADER,
    }
}

impl EtcdClient {
    /// Its streams that need a leader.
    fn streams_with_leader(&self) -> Vec<CallId> {
        let calls = self.calls.iter();
        let chosen = calls.filter(|(_, call)| call.needs_leader && call.method.answers_many());
        chosen.map(|(id, _)| *id).collect()
    }
}

impl EtcdCalls<'_> {
    /// Ends streams that need a leader, if there was none for `timeout`.
    pub fn look_at_leader(
        &mut self,
        node: &Node,
        timeout: Duration,
        (net, outbox_max): (&mut Net, usize),
        now: Instant,
    ) {
        if node.raft().leader().is_some() {
            self.etcd.leaderless = Leaderless::default();
            return;
        }
        let since = *self.etcd.leaderless.since.get_or_insert(now);
        if self.etcd.leaderless.is_long || now < since + timeout {
            return;
        }
        self.etcd.leaderless.is_long = true;
        let status = status_without_leader(Method::Watch, node);
        for conn in self.clients.connections() {
            self.end_streams(conn, &status, net, outbox_max);
        }
    }

    fn end_streams(&mut self, conn: ConnId, status: &RpcStatus, net: &mut Net, outbox_max: usize) {
        let Some(client) = self.clients.get_mut(conn) else { return };
        let ended = client.streams_with_leader();
        if let Some(outbox) = net.outbox(conn) {
            ended.iter().for_each(|id| client.end(*id, status, outbox));
        }
        client.push(conn, net, outbox_max);
        ended.into_iter().for_each(|id| self.etcd.watches.end_call((conn, id)));
    }
}
