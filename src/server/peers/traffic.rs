//! What is measured of each peer: bytes, lost messages, round trips, and the release that it runs.

use super::Peers;
use super::forward_queue::IN_OUTBOX_BYTES;
use super::link::Link;
use crate::kv::FeatureLevel;
use crate::net::Net;
use crate::protocol::binary::frame;
use crate::protocol::binary::memory_limit::{MEMORY_LIMIT_VERSION, MemoryLimit};
use crate::protocol::binary::ping::{PING_VERSION, Ping};
use crate::protocol::binary::setting::{SETTING_VERSION, SharedSetting};
use crate::protocol::http1::exposition::Decimal;
use crate::protocol::http1::histogram::{ETCD_ROUND_TRIP_SECONDS, Histogram};
use crate::raft::{NodeId, number};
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
    /// What was sent last on the present connection.
    setting: SharedSetting,
    /// The flush of scripts that was sent last on it, and how many scripts have followed.
    pub(super) scripts: (u64, usize),
    /// The memory limit of this node was sent on it.
    has_sent_limit: bool,
    /// That of the peer, in bytes. It outlasts the connection, because the peer has to catch up when it
    /// returns.
    memory_limit: Option<usize>,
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
            setting: SharedSetting::default(),
            scripts: (0, 0),
            has_sent_limit: false,
            memory_limit: None,
        }
    }

    /// There is a new connection, and maybe another release at its end.
    pub(super) fn attach(&mut self, protocol: FeatureLevel, now: Instant) {
        (self.protocol, self.release) = (Some(protocol), None);
        (self.pinged_at, self.next_ping) = (None, now);
        (self.setting, self.scripts, self.has_sent_limit) = Default::default();
    }

    fn is_ping_due(&self, now: Instant) -> bool {
        let is_awaited = self.pinged_at.is_some_and(|at| now < at + PING_TIMEOUT);
        self.protocol >= Some(PING_VERSION) && !is_awaited && now >= self.next_ping
    }
}

impl Link {
    fn send_ping(&mut self, net: &mut Net, is_pong: bool) {
        let Some(outbox) = self.conn.and_then(|conn| net.outbox(conn)) else { return };
        let ping = Ping { is_pong, release: env!("CARGO_PKG_VERSION").to_owned() };
        let before = outbox.len();
        frame::put_frame(outbox, |out| ping.encode(out));
        self.traffic.sent_bytes += (outbox.len() - before) as u64;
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

    /// Sends this node's limit to the members that lack it.
    pub(crate) fn share_memory_limit(&mut self, net: &mut Net, limit: MemoryLimit) {
        for link in self.peers.values_mut().filter(|link| !link.traffic.has_sent_limit) {
            let is_member = link.id.is_some_and(|id| self.membership.contains(id));
            let takes_it = is_member && link.traffic.protocol >= Some(MEMORY_LIMIT_VERSION);
            let Some(outbox) = link.conn.filter(|_| takes_it).and_then(|conn| net.outbox(conn))
            else {
                continue;
            };
            let before = outbox.len();
            frame::put_frame(outbox, |out| limit.encode(out));
            link.traffic.sent_bytes += (outbox.len() - before) as u64;
            link.traffic.has_sent_limit = true;
        }
    }

    pub(crate) fn note_memory_limit(&mut self, peer: NodeId, MemoryLimit(bytes): MemoryLimit) {
        if let Some(link) = self.peers.get_mut(&number(peer)) {
            link.traffic.memory_limit = Some(bytes);
        }
    }

    /// The lowest limit that another voter has sent.
    pub fn lowest_memory_limit(&self) -> Option<usize> {
        self.membership.voters().filter_map(|id| self.traffic(number(id))?.memory_limit).min()
    }

    /// Sends the setting to the members that lack it. One that does not read gets it later.
    pub fn share_setting(&mut self, net: &mut Net, setting: SharedSetting) {
        if setting.set_at_ms == 0 {
            return;
        }
        for link in self.peers.values_mut().filter(|link| link.traffic.setting != setting) {
            let is_member = link.id.is_some_and(|id| self.membership.contains(id));
            let takes_it = is_member && link.traffic.protocol >= Some(SETTING_VERSION);
            let conn = link.conn.filter(|conn| takes_it && net.outbox_len(*conn) < IN_OUTBOX_BYTES);
            let Some(outbox) = conn.and_then(|conn| net.outbox(conn)) else { continue };
            let before = outbox.len();
            frame::put_frame(outbox, |out| setting.encode(out));
            link.traffic.sent_bytes += (outbox.len() - before) as u64;
            link.traffic.setting = setting;
        }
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
