//! Messages to other nodes.

use super::Peers;
use super::forward_queue::{IN_OUTBOX_BYTES, Kind, PEER_ANSWERS_BYTES_MAX};
use super::link::Link;
use raftkv_net::{ConnId, Net};
use raftkv_node::{DiskSpace, NodeMessage};
use raftkv_protocol::binary::message::{LoadedScript, Message, Publication};
use raftkv_protocol::binary::{frame, peer};
use raftkv_raft::{self as raft, Bytes, NodeId, number};
use std::time::{Duration, Instant};

/// The most of Raft's messages that wait for a node that is no member, in bytes: short answers, and
/// the founding.
const STRANGER_OUTBOX_BYTES: usize = 64 * 1024;
/// A peer takes no published messages while so many bytes wait for its clients.
const PUBLISHED_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The log and the outboxes of all peers share a command of this length.
const SHARED_BYTES_MIN: usize = 256 * 1024;
/// How often nodes send their status.
const STATUS_EVERY: Duration = Duration::from_millis(500);

/// Whose message it is. Raft's never wait behind those of clients.
#[derive(Clone, Copy)]
enum Lane {
    Raft,
    /// A snapshot may keep the outbox filled for minutes, so messages for clients follow each piece.
    Snapshot,
    Clients(Kind),
}

impl Peers {
    /// Encodes a message into the outbox of the peer. If the peer is not connected, or does not
    /// read, the message is lost, as on any network, and Raft sends again. A message for clients
    /// waits behind earlier ones.
    pub fn send(&mut self, net: &mut Net, to: NodeId, message: &NodeMessage, now: Instant) {
        let lane = match message {
            NodeMessage::Forward(_) | NodeMessage::ForwardReply { .. } => {
                Lane::Clients(Kind::of(message))
            }
            NodeMessage::Raft(raft::Message::InstallSnapshot { .. }) => Lane::Snapshot,
            _ => Lane::Raft,
        };
        self.announce_if_large(net, message);
        if let NodeMessage::Raft(message) = message
            && let Some((head, command)) = peer::split_long_command(message, SHARED_BYTES_MIN)
        {
            return self.send_shared(net, to, &head, command);
        }
        self.send_frame(net, to, lane, &|out| peer::put_message(message, out), now);
    }

    /// Sends a frame of Raft's that ends with this command of the log.
    fn send_shared(&mut self, net: &mut Net, to: NodeId, head: &[u8], command: Bytes) {
        let max = self.outbox_bytes_max(to);
        let Some(link) = self.peers.get_mut(&number(to)) else { return };
        let Some(conn) =
            link.conn.filter(|conn| link.id == Some(to) && net.outbox_len(*conn) <= max)
        else {
            link.traffic.send_failures += 1;
            return;
        };
        if let Some(outbox) = net.outbox(conn) {
            frame::put_frame_head(outbox, head, &command);
            link.traffic.sent_bytes += (frame::HEADER_BYTES + head.len() + command.len()) as u64;
            net.share(conn, Box::new(command));
        }
    }

    #[inline]
    fn send_frame(
        &mut self,
        net: &mut Net,
        to: NodeId,
        lane: Lane,
        encode: &impl Fn(&mut Vec<u8>),
        now: Instant,
    ) {
        let (is_for_clients, kind) = match lane {
            Lane::Raft | Lane::Snapshot => (false, Kind::Other),
            Lane::Clients(kind) => (true, kind),
        };
        let max = self.outbox_bytes_max(to);
        let Some(link) = self.peers.get_mut(&number(to)) else {
            return self.not_sent.extend(kind.request());
        };
        let Some(conn) = link.conn.filter(|_| link.id == Some(to)) else {
            link.traffic.send_failures += 1;
            return self.not_sent.extend(kind.request());
        };
        let mut waiting = net.outbox_len(conn);
        if is_for_clients && waiting >= IN_OUTBOX_BYTES && link.forward_queue.is_empty() {
            // Mostly the socket takes it, and nothing has to wait.
            net.push();
            waiting = net.outbox_len(conn);
        }
        if is_for_clients && (waiting >= IN_OUTBOX_BYTES || !link.forward_queue.is_empty()) {
            self.has_queued = true;
            if !link.forward_queue.push(kind, encode, now) {
                self.lose(conn, kind);
            }
        } else if waiting > max {
            link.traffic.send_failures += 1;
            self.lose(conn, kind);
        } else if let Some(outbox) = net.outbox(conn) {
            let before = outbox.len();
            frame::put_frame(outbox, encode);
            if matches!(lane, Lane::Snapshot) {
                link.forward_queue.fill(outbox, 0);
            }
            link.traffic.sent_bytes += (outbox.len() - before) as u64;
        }
    }

    /// There is no room for a message on this connection.
    #[cold]
    fn lose(&mut self, conn: ConnId, kind: Kind) {
        self.not_sent.extend(kind.request());
        if kind == Kind::Answer && self.unwanted.iter().all(|(other, _)| *other != conn) {
            self.unwanted.push((conn, "it takes too few of its answers"));
        }
    }

    /// With more bytes than this waiting for a peer, further messages are dropped.
    pub(super) fn outbox_bytes_max(&self, to: NodeId) -> usize {
        let fair_share = self.raft_bytes_of_all_max / self.peers.len().max(1);
        let is_initial = || self.peers.get(&number(to)).is_some_and(|link| link.is_initial);
        match self.membership.contains(to) || is_initial() {
            true => self.raft_bytes_max.min(fair_share),
            false => STRANGER_OUTBOX_BYTES,
        }
    }

    /// Sends what a client has published to all other members. A member misses it if it has taken
    /// too little.
    pub(crate) fn publish(&mut self, net: &mut Net, publication: &Publication, now: Instant) {
        let receivers: Vec<_> =
            self.peers.values().filter_map(|link| self.receiver(link)).collect();
        let message = Message::Publication(publication.clone());
        for id in receivers {
            self.send_for_clients(net, id, &message, now);
        }
    }

    /// A member for which much waits misses the report, so that reports never crowd out requests.
    pub(crate) fn send_cache_report(&mut self, net: &mut Net, reads: Vec<u64>, now: Instant) {
        let links = self.peers.values().filter(|link| link.forward_queue.bytes() < IN_OUTBOX_BYTES);
        let receivers: Vec<_> = links.filter_map(|link| self.receiver(link)).collect();
        let message = Message::Cache(reads);
        for id in receivers {
            self.send_for_clients(net, id, &message, now);
        }
    }

    /// If members take no published messages now: since when the least late has kept one waiting.
    pub(crate) fn congested_since(&self) -> Option<Instant> {
        let is_member = |link: &&Link| link.id.is_some_and(|id| self.membership.contains(id));
        let queues = self.peers.values().filter(is_member).map(|link| &link.forward_queue);
        queues
            .filter(|it| it.bytes() >= PUBLISHED_BYTES_MAX)
            .filter_map(|it| it.waits_since())
            .max()
    }

    /// Has a member publish a message. Returns false if that member cannot do so now.
    pub(crate) fn relay(
        &mut self,
        net: &mut Net,
        to: NodeId,
        publication: &Publication,
        now: Instant,
    ) -> bool {
        let receiver = self.peers.get(&number(to)).and_then(|link| self.receiver(link));
        receiver.is_some()
            && self.send_for_clients(net, to, &Message::Publication(publication.clone()), now)
    }

    /// Sends the members the loaded scripts that they lack, ahead of later requests and answers. One
    /// that does not read gets them later.
    pub(crate) fn share_scripts<'a>(
        &mut self,
        net: &mut Net,
        news_after: impl Fn((u64, usize)) -> Option<LoadedScript<'a>>,
        now: Instant,
    ) {
        let next = |link: &Link| {
            let news = news_after(link.traffic.scripts)?;
            Some((news, link.id?))
        };
        while let Some((news, id)) = self
            .peers
            .values()
            .find_map(|link| next(link).filter(|_| self.receiver(link).is_some()))
        {
            let (flushed_at_ms, text) = (news.flushed_at_ms, news.text.map(Box::from));
            self.send_for_clients(net, id, &Message::LoadedScript { flushed_at_ms, text }, now);
            let Some(link) = self.peers.get_mut(&number(id)) else { return };
            let count = news.text.map_or(0, |_| link.traffic.scripts.1 + 1);
            link.traffic.scripts = (news.flushed_at_ms, count);
        }
    }

    /// The id of a member that takes a published message now.
    fn receiver(&self, link: &Link) -> Option<NodeId> {
        let takes_it = link.conn.is_some() && link.forward_queue.bytes() < PUBLISHED_BYTES_MAX;
        link.id.filter(|id| takes_it && self.membership.contains(*id))
    }

    /// Sends what the sockets take, then more of what waits for clients. See [`Net::push_except`].
    pub fn push(&mut self, net: &mut Net, is_deferred: &dyn Fn(ConnId, usize) -> bool) {
        net.push_except(is_deferred);
        if !std::mem::take(&mut self.has_queued) {
            return;
        }
        for link in self.peers.values_mut() {
            let Some(conn) = link.conn else { continue };
            // As long as it takes everything, nothing tells when it would take more.
            while !link.forward_queue.is_empty() {
                let waiting = net.outbox_len(conn);
                if waiting >= IN_OUTBOX_BYTES {
                    break;
                }
                let Some(outbox) = net.outbox(conn) else { break };
                let before = outbox.len();
                link.forward_queue.fill(outbox, waiting);
                link.traffic.sent_bytes += (outbox.len() - before) as u64;
                net.push_except(is_deferred);
            }
            self.has_queued |= !link.forward_queue.is_empty();
        }
    }

    /// Tells the others about this node's disk, every [`STATUS_EVERY`].
    pub fn tell_status(&mut self, net: &mut Net, disk: DiskSpace, now: Instant) {
        if now < self.next_status {
            return;
        }
        self.next_status = now + STATUS_EVERY;
        let told = self.peers.values().filter(|link| link.conn.is_some());
        let told: Vec<NodeId> = told.filter_map(|link| link.id).collect();
        let (http_port, stays_learner) = (self.http_port, self.stays_learner);
        let status = NodeMessage::NodeStatus { disk, http_port, stays_learner };
        for id in told {
            self.send(net, id, &status, now);
        }
        self.ping_members(net, now);
    }

    /// Sends a message ahead of those for clients.
    pub(crate) fn send_ahead(
        &mut self,
        net: &mut Net,
        to: NodeId,
        message: &Message,
        now: Instant,
    ) {
        self.send_in(Lane::Raft, net, to, message, now);
    }

    /// Sends a message behind the earlier ones for clients. Returns false if the peer is not connected.
    pub(crate) fn send_for_clients(
        &mut self,
        net: &mut Net,
        to: NodeId,
        message: &Message,
        now: Instant,
    ) -> bool {
        self.send_in(Lane::Clients(Kind::Other), net, to, message, now)
    }

    fn send_in(
        &mut self,
        lane: Lane,
        net: &mut Net,
        to: NodeId,
        message: &Message,
        now: Instant,
    ) -> bool {
        let link = self.peers.get(&number(to));
        let is_connected = link.is_some_and(|it| it.conn.is_some() && it.id == Some(to));
        if is_connected {
            self.send_frame(net, to, lane, &|out| message.encode(out), now);
        }
        is_connected
    }

    /// Bytes that wait to be sent to this peer for clients.
    pub fn forwarding_bytes(&self, peer: NodeId) -> usize {
        let link = self.peers.get(&number(peer)).filter(|link| link.id == Some(peer));
        link.map_or(0, |link| link.forward_queue.bytes())
    }

    /// Like `forwarding_bytes`, but for all peers.
    pub fn forwarding_bytes_of_all(&self) -> usize {
        self.peers.values().map(|link| link.forward_queue.bytes()).sum()
    }

    /// Whether so much waits for this peer that more long answers might find no space in its queue,
    /// or in the `free_bytes` of this node's memory.
    pub fn is_backlogged(&self, peer: NodeId, free_bytes: usize) -> bool {
        let bytes_max = (free_bytes / 4).clamp(IN_OUTBOX_BYTES, PEER_ANSWERS_BYTES_MAX / 2);
        self.forwarding_bytes(peer) >= bytes_max
    }

    /// Requests that will not be forwarded, since the last call.
    pub fn take_not_sent(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.not_sent)
    }
}
