//! Connections to other nodes: which are dialled, and which belongs to whom.

use super::{CLOSED_BY_OTHER_SIDE, ConnId, Net, PeerAddress};
use std::net::IpAddr;
use std::time::Instant;

impl Net {
    /// Keeps this peer connected from now on. Each success is a [`super::NetEvent::Dialed`].
    ///
    /// # Panics
    /// Like all methods that take a peer, if the peer is not known.
    pub fn dial(&mut self, peer: u64, now: Instant) {
        self.now = self.now.max(now);
        self.dialer.dial(peer, now);
    }

    /// Like `dial`, but without a pause, and also while the peer has a connection to this node.
    pub fn call_back(&mut self, peer: u64, now: Instant) {
        self.now = self.now.max(now);
        self.dialer.call_back(peer, now);
    }

    /// The peer is about to dial this node, so the next attempt waits a moment instead of crossing it.
    pub fn await_call_back(&mut self, peer: u64) {
        self.dialer.await_call_back(peer);
    }

    /// Adds a peer that was not in the configuration, or changes its address.
    pub fn know_peer(&mut self, address: PeerAddress) {
        self.dialer.know(address);
    }

    /// Forgets a peer that had connected to this node and has left, and that this node would not dial.
    pub fn forget_peer(&mut self, peer: u64) {
        self.dialer.forget(peer);
    }

    /// Whether the address of this peer is known.
    pub fn has_address(&self, peer: u64) -> bool {
        self.dialer.has_address(peer)
    }

    /// Stops keeping this peer connected.
    pub fn leave_peer(&mut self, peer: u64) {
        self.dialer.leave(peer);
    }

    /// Checks whether anybody listens at this peer's address. Makes a few attempts within some 40 ms,
    /// because an ending process closes its listening socket late. Only a failure is reported, as
    /// [`super::NetEvent::DialFailed`].
    pub fn probe(&mut self, peer: u64, now: Instant) {
        self.now = self.now.max(now);
        self.dialer.probe(peer, now);
    }

    /// An accepted connection turned out to be this peer's.
    pub fn attach_peer(&mut self, conn: ConnId, peer: u64) {
        let (user_timeout, limits) = (self.config.user_timeout, self.config.peer_limits());
        let Some(connection) = self.open(conn) else { return };
        let was_peer = connection.peer.is_some();
        connection.be_peer(peer, limits);
        let counted = std::mem::take(&mut connection.counted_unsent);
        let held = connection.counted_held;
        let options = connection.set_peer_options(user_timeout);
        let half_closed = connection.half_closed;
        self.clients_unsent -= counted;
        if !was_peer {
            self.clients_held -= held;
            self.peers_held += held;
        }
        self.count_buffers(conn);
        self.dialer.attached(peer, conn);
        match options {
            Err(error) => self.lose(conn, false, &format!("cannot be used: {error}")),
            Ok(()) if half_closed => self.lose(conn, true, CLOSED_BY_OTHER_SIDE),
            Ok(()) => {}
        }
    }

    /// The peer was seen at this address. The dialer also tries it when the peer's name does not lead
    /// there.
    pub fn remember_address(&mut self, peer: u64, address: IpAddr) {
        self.dialer.remember_address(peer, address.to_canonical());
    }

    /// The state of the connection to a peer, in words for a status line.
    pub fn peer_state(&self, peer: u64) -> String {
        self.dialer.describe(peer, self.now)
    }
}
