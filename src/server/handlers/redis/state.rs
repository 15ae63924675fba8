//! What all Redis clients share.

use super::admin::oversight::Oversight;
use super::admin::{Latency, RdbTransfers, Saves};
use super::blocking::Blocking;
use super::held_pops::HeldPops;
use super::key_events::Listening;
use super::replica_waits::ReplicaWaits;
use super::slow_log::SlowLog;
use super::streamed_replies::StreamedReplies;
use super::subscriptions::{Outbound, PubSub};
use super::surveys::Surveys;
use super::surveys::ledger::Ledger;
use super::tracking::Tracking;
use crate::admission::memory::Total;
use crate::handlers::table::RedisClients;
use raftkv_config::Config;
use raftkv_net::{ConnId, Net, Port};
use raftkv_node::Node;
use raftkv_protocol::redis::Notifications;
use raftkv_script::Scripts;
use std::time::{Duration, Instant};

pub struct RedisState {
    pub blocking: Blocking,
    pub held_pops: HeldPops,
    /// The node is about to end, and takes no new clients, who would keep it from doing so.
    pub is_closed: bool,
    /// In cluster mode, the leader's address while this node stops ([`super::redirects`]).
    pub(super) successor: Option<String>,
    /// When the node began to listen.
    pub(super) opened_at: std::time::Instant,
    pub(in crate::handlers) pubsub: PubSub,
    pub(super) notifications_of_flag: Notifications,
    /// Those of the state, as of the end of the last turn.
    pub logged_settings: raftkv_kv::Settings,
    pub(super) listening: Listening,
    /// `--direct-messages`.
    pub has_direct_messages: bool,
    pub slow_log: SlowLog,
    pub(crate) surveys: Surveys,
    pub(crate) ledger: Ledger,
    pub(crate) tracking: Tracking,
    pub oversight: Oversight,
    pub saves: Saves,
    pub replica_reads: super::replica_reads::ReplicaReads,
    pub replica_waits: ReplicaWaits,
    pub rdb_transfers: RdbTransfers,
    pub streamed: StreamedReplies,
    pub latency: Latency,
    /// A client has sent `SHUTDOWN`.
    pub wants_shutdown: bool,
    pub is_cluster_mode: bool,
    pub(crate) node_settings: super::settings::NodeSettings,
    /// `--client-idle-timeout`, until `CONFIG SET timeout` changes it.
    pub idle_timeout: Duration,
    pub scripts: Scripts,
    /// The work of finding the receivers of all messages so far.
    pub publishing_work: u64,
    /// Direct messages for other members.
    pub(super) published: Vec<Outbound>,
}

impl RedisState {
    /// `kept`: the memory that is kept for all clients.
    pub fn new(config: &Config, kept: &Total) -> Self {
        RedisState {
            blocking: Blocking::new(config),
            held_pops: HeldPops::new(),
            is_closed: false,
            successor: None,
            opened_at: raftkv_host::now(),
            pubsub: PubSub::new(kept, config.request_timeout),
            notifications_of_flag: config.notify_keyspace_events,
            logged_settings: Default::default(),
            listening: Listening::default(),
            has_direct_messages: false,
            slow_log: SlowLog::default(),
            surveys: Surveys::new(config, kept, raftkv_host::now()),
            ledger: Ledger::new(config.number),
            tracking: Tracking::new(kept),
            oversight: Oversight::new(config.audit.is_some()),
            saves: Saves::default(),
            replica_reads: Default::default(),
            replica_waits: ReplicaWaits::default(),
            rdb_transfers: RdbTransfers::default(),
            streamed: StreamedReplies::default(),
            latency: Latency::default(),
            wants_shutdown: false,
            is_cluster_mode: false,
            node_settings: Default::default(),
            idle_timeout: config.client_idle_timeout,
            scripts: Scripts::default(),
            publishing_work: 0,
            published: Vec::new(),
        }
    }

    /// Whether the next turn can go on without further input, scripts and saves aside.
    pub fn has_work(&self, node: &Node, net: &Net) -> bool {
        self.pubsub.has_work()
            || self.tracking.has_work()
            || self.blocking.has_work(node)
            || self.streamed.has_work(net)
    }

    /// Once a turn: sends pieces of long replies, and the messages that answer no command. Returns the
    /// connections that have got all of a reply.
    pub fn send_unasked(
        &mut self,
        clients: &mut RedisClients<'_>,
        node: &mut Node,
        net: &mut Net,
        spare_bytes: usize,
        now: Instant,
    ) -> Vec<ConnId> {
        let answered = self.streamed.send(clients, node, net, now);
        self.pass_on_key_events(node, spare_bytes);
        self.pubsub.known_commit = node.raft().known_commit();
        self.tracking.invalidate(clients, &self.blocking, node, net);
        self.deliver_published(clients, node.machine().applied(), net, now);
        answered
    }

    /// Whether the clients of this port see a Redis Cluster.
    pub fn is_cluster_at(&self, port: Port) -> bool {
        self.is_cluster_mode && port == Port::Main
    }

    /// As `HELLO` and `INFO` call it.
    pub fn mode(&self, port: Port) -> &'static str {
        match port {
            Port::Sentinel(_) => "sentinel",
            Port::Main if self.is_cluster_mode => "cluster",
            Port::Main | Port::Standalone(_) => "standalone",
        }
    }

    pub fn pubsub(&self) -> &PubSub {
        &self.pubsub
    }

    pub fn pubsub_mut(&mut self) -> &mut PubSub {
        &mut self.pubsub
    }

    pub fn slow_log(&self) -> &SlowLog {
        &self.slow_log
    }

    pub fn tracking(&self) -> &Tracking {
        &self.tracking
    }

    pub fn cached_scripts(&self) -> usize {
        self.scripts.count()
    }

    pub fn has_published(&self) -> bool {
        !self.published.is_empty()
    }

    /// Messages for other members since the last call.
    pub(crate) fn take_published(&mut self) -> Vec<Outbound> {
        std::mem::take(&mut self.published)
    }

    /// The connection has ended.
    pub fn forget(&mut self, conn: ConnId) {
        self.pubsub.forget(conn);
        self.tracking.forget(conn);
        self.oversight.forget(conn);
        self.saves.forget(conn);
        self.replica_waits.forget(conn);
        if let Some((sent, files)) = self.rdb_transfers.forget(conn).zip(self.saves.files.as_mut())
        {
            files.note_sent(&sent);
        }
    }
}
