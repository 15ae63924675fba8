//! What is measured of each peer: bytes, lost messages, round trips, and the release that it runs.

use super::Peers;
use super::durability::DurableIndexes;
use super::link::Link;
use raftkv_kv::FeatureLevel;
use raftkv_net::Net;
use raftkv_protocol::binary::message::{MemoryReport, Message, Ping, SaveReport, Topic};
use raftkv_protocol::http1::exposition::Decimal;
use raftkv_protocol::http1::histogram::{ETCD_ROUND_TRIP_SECONDS, Histogram};
use raftkv_raft::{NodeId, number};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How often a member is pinged.
const PING_EVERY: Duration = Duration::from_secs(2);
/// A peer drops its Pong while its outbox is full, so an answer is not awaited for ever.
const PING_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Traffic {
    pub sent_bytes: u64,
    pub received_bytes: u64,
    /// Messages that were dropped because the peer was not connected or did not read.
    pub send_failures: u64,
    pub round_trips: Histogram,
    /// The version of the peer protocol on the present or last connection.
    pub protocol: Option<FeatureLevel>,
    /// `None`: it has not said so on that connection.
    pub release: Option<String>,
    /// When the Ping left that has no answer yet. There is one at a time, until [`PING_TIMEOUT`].
    pinged_at: Option<Instant>,
    next_ping: Instant,
    /// The flush of scripts that was sent last on this connection, and how many scripts have followed.
    pub(super) scripts: (u64, usize),
    pub(super) durable: DurableIndexes,
    /// The topics whose numbers of subscribers it lacks. `None`: all.
    pub(super) unsent_topics: Option<BTreeSet<Topic>>,
    /// The reports of this node's memory that were sent last on it.
    sent_memory: [Option<MemoryReport>; 3],
    /// The limit of the peer, in bytes. It outlasts the connection, because the peer has to catch up
    /// when it returns.
    memory_limit: Option<usize>,
    /// What the peer has reported on the present connection, in bytes.
    memory_pressure: usize,
    connection_memory: usize,
    /// The peer's `--sentinel-port`, as it has said on the present or last connection.
    pub sentinel_port: Option<u16>,
    /// Whether that of this node was sent on the present connection.
    has_sent_sentinel_port: bool,
    /// What this node, and what the peer, has said last on the present connection.
    sent_listeners: bool,
    listeners: bool,
    /// The report of this node's saves that was sent last on the present connection.
    pub(super) sent_saves: Option<SaveReport>,
    /// The peer's last report. It outlasts the connection, because a save that has ended stays so.
    pub(super) saves: Option<SaveReport>,
    /// That report has come on the present connection.
    pub(super) has_reported_saves: bool,
}

impl Traffic {
    pub(super) fn new(now: Instant) -> Self {
        Traffic {
            sent_bytes: 0,
            received_bytes: 0,
            send_failures: 0,
            round_trips: Histogram::with_bounds(&ETCD_ROUND_TRIP_SECONDS),
            protocol: None,
            release: None,
            pinged_at: None,
            next_ping: now,
            scripts: (0, 0),
            unsent_topics: None,
            durable: DurableIndexes::default(),
            sent_memory: [None; 3],
            memory_limit: None,
            memory_pressure: 0,
            connection_memory: 0,
            sentinel_port: None,
            has_sent_sentinel_port: false,
            sent_listeners: false,
            listeners: false,
            sent_saves: None,
            saves: None,
            has_reported_saves: false,
        }
    }

    /// There is a new connection, and maybe another release at its end.
    pub(super) fn attach(&mut self, protocol: FeatureLevel, now: Instant) {
        (self.protocol, self.release) = (Some(protocol), None);
        (self.pinged_at, self.next_ping) = (None, now);
        (self.scripts, self.sent_memory) = Default::default();
        (self.memory_pressure, self.connection_memory) = (0, 0);
        self.sentinel_port = None;
        self.has_sent_sentinel_port = false;
        (self.sent_listeners, self.listeners) = Default::default();
        (self.unsent_topics, self.durable) = Default::default();
        self.sent_saves = None;
        self.has_reported_saves = false;
    }

    fn is_ping_due(&self, now: Instant) -> bool {
        let is_awaited = self.pinged_at.is_some_and(|at| now < at + PING_TIMEOUT);
        !is_awaited && now >= self.next_ping
    }
}

impl Link {
    fn send_ping(&mut self, net: &mut Net, is_pong: bool) {
        self.send(
            net,
            &Message::Ping(Ping { is_pong, release: env!("CARGO_PKG_VERSION").to_owned() }),
        );
    }
}

impl Peers {
    pub fn traffic(&self, number: u64) -> Option<&Traffic> {
        self.peers.get(&number).map(|link| &link.traffic)
    }

    /// Pings the connected members whose time has come.
    pub(super) fn ping_members(&mut self, net: &mut Net, now: Instant) {
        for link in self.peers.values_mut() {
            let is_member = link.id.is_some_and(|id| self.membership.contains(id));
            if is_member && link.conn.is_some() && link.traffic.is_ping_due(now) {
                link.send_ping(net, false);
                (link.traffic.pinged_at, link.traffic.next_ping) = (Some(now), now + PING_EVERY);
            }
        }
    }

    /// Tells the members that this node has failed a client. Those of release 0.9.0 lack the message.
    pub(crate) fn report_failed_client(&mut self, net: &mut Net) {
        for link in self.peers.values_mut().filter(|link| link.traffic.protocol >= Some(14)) {
            if link.is_member(&self.membership) {
                link.send(net, &Message::FailedClient);
            }
        }
    }

    /// Sends each report to the members that lack it.
    pub(crate) fn share_memory(&mut self, net: &mut Net, reports: [MemoryReport; 3]) {
        let has_news = |link: &&mut Link| link.traffic.sent_memory != reports.map(Some);
        for link in self.peers.values_mut().filter(has_news) {
            if !link.is_member(&self.membership) || !link.keeps_up(net) {
                continue;
            }
            for (at, report) in reports.into_iter().enumerate() {
                let sent = link.traffic.sent_memory[at].replace(report);
                if sent.unwrap_or(MemoryReport::Connections(0)) != report {
                    link.send(net, &Message::Memory(report));
                }
            }
        }
    }

    pub(crate) fn note_memory(&mut self, peer: NodeId, report: MemoryReport) {
        let Some(link) = self.peers.get_mut(&number(peer)) else { return };
        match report {
            MemoryReport::Limit(bytes) => link.traffic.memory_limit = Some(bytes),
            MemoryReport::Pressure(bytes) => link.traffic.memory_pressure = bytes,
            MemoryReport::Connections(bytes) => link.traffic.connection_memory = bytes,
        }
    }

    /// Sends this node's port to the members that lack it.
    pub(crate) fn share_sentinel_port(&mut self, net: &mut Net, port: u16) {
        for link in self.peers.values_mut().filter(|link| !link.traffic.has_sent_sentinel_port) {
            link.traffic.has_sent_sentinel_port =
                link.is_member(&self.membership) && link.send(net, &Message::SentinelPort(port));
        }
    }

    pub(crate) fn note_sentinel_port(&mut self, peer: NodeId, port: u16) {
        if let Some(link) = self.peers.get_mut(&number(peer)) {
            link.traffic.sentinel_port = Some(port);
        }
    }

    /// Tells the peers that do not know it yet. Calls `visit` for each peer that has listeners.
    #[inline]
    pub(crate) fn share_listeners(
        &mut self,
        net: &mut Net,
        own: bool,
        mut visit: impl FnMut(NodeId),
    ) {
        for link in self.peers.values_mut() {
            if let Some(id) = link.id.filter(|_| link.traffic.listeners && link.conn.is_some()) {
                visit(id);
            }
            if link.traffic.sent_listeners != own && link.keeps_up(net) {
                link.send(net, &Message::HasListeners(own));
                link.traffic.sent_listeners = own;
            }
        }
    }

    pub(crate) fn note_listeners(&mut self, peer: NodeId, listeners: bool) {
        if let Some(link) = self.peers.get_mut(&number(peer)) {
            link.traffic.listeners = listeners;
        }
    }

    /// The highest pressure among the other voters that are connected, and the most that the
    /// connections of one take.
    pub(crate) fn highest_memory_reports(&self) -> (usize, usize) {
        let links = self.membership.voters().filter_map(|id| self.peers.get(&number(id)));
        let connected = links.filter(|link| link.conn.is_some());
        connected.fold((0, 0), |(pressure, connections), Link { traffic, .. }| {
            (traffic.memory_pressure.max(pressure), traffic.connection_memory.max(connections))
        })
    }

    /// The lowest limit that another voter has sent.
    pub fn lowest_memory_limit(&self) -> Option<usize> {
        self.membership.voters().filter_map(|id| self.traffic(number(id))?.memory_limit).min()
    }

    pub fn receive_ping(&mut self, net: &mut Net, from: NodeId, ping: Ping, now: Instant) {
        let outbox_max = self.outbox_bytes_max(from);
        let Some(link) = self.peers.get_mut(&number(from)) else { return };
        link.traffic.release = Some(ping.release);
        if ping.is_pong {
            if let Some(pinged_at) = link.traffic.pinged_at.take() {
                let took = now.saturating_duration_since(pinged_at);
                link.traffic.round_trips.observe(Decimal::seconds(took));
            }
        } else if link.conn.is_some_and(|conn| net.outbox_len(conn) <= outbox_max) {
            link.send_ping(net, true);
        }
    }
}
