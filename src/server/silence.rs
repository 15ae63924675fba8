//! Which input may keep a node silent for long. `peers/long_turns.rs` says what follows from that.

use super::Server;
use super::handlers::Handler;
use super::peers::Peers;
use super::peers::long_turns::long_turn_for;
use raftkv_host as host;
use raftkv_net::Net;
use raftkv_protocol::binary::message::LongTurn;
use raftkv_raft::NodeId;
use raftkv_wal::Disk;
use std::cell::{Ref, RefCell};
use std::time::{Duration, Instant};

/// The connections, lent to work that reads them and has a pulse (`script/clock.rs`).
pub(super) struct Links<'a>(RefCell<(&'a mut Peers, &'a mut Net)>);

impl<'a> Links<'a> {
    #[inline]
    pub fn new(peers: &'a mut Peers, net: &'a mut Net) -> Self {
        Links(RefCell::new((peers, net)))
    }

    pub fn peers(&self) -> Ref<'_, Peers> {
        Ref::map(self.0.borrow(), |(peers, _)| &**peers)
    }

    pub fn net(&self) -> Ref<'_, Net> {
        Ref::map(self.0.borrow(), |(_, net)| &**net)
    }

    /// Tells the other members that this node may be silent for so long.
    pub fn pulse(&self, duration: Duration, leads: bool) {
        let (peers, net) = &mut *self.0.borrow_mut();
        peers.announce_long_turn(net, LongTurn { duration, leads }, host::now());
    }
}

impl<D: Disk> Server<D> {
    /// The turn that completes a large request or frame may be long. A peer that is in the middle of
    /// one is alive, although its heartbeats wait behind it.
    #[inline]
    pub(super) fn expect_large_message(
        &mut self,
        handler: &Handler,
        incomplete_bytes: usize,
        now: Instant,
    ) {
        let Some(duration) = long_turn_for(incomplete_bytes + handler.pending_bytes()) else {
            return;
        };
        self.announce_long_turn(duration, now);
        if let Handler::Peer { peer } = handler {
            // Each further part of the frame renews this, and nobody announces its end.
            self.excuse_silence(*peer, duration.min(self.config.election), now);
        }
    }

    /// The bytes that complete a large message may come long after the others.
    #[inline]
    pub(super) fn expect_input(&mut self, unread_bytes: usize, pending_bytes: usize, now: Instant) {
        if let Some(duration) = long_turn_for(unread_bytes + pending_bytes) {
            self.announce_long_turn(duration, now);
        }
        self.expect_pending_work(pending_bytes);
    }

    /// One short command, or the end of a connection, may work through all that its client has built up.
    /// Any number of clients may do so in one turn.
    #[inline]
    pub(super) fn expect_pending_work(&mut self, pending_bytes: usize) {
        if pending_bytes == 0 {
            return;
        }
        let (now, election) = (host::now(), self.config.election);
        let is_late = now - self.net.woke() >= election / 4;
        if let Some(duration) = long_turn_for(pending_bytes).max(is_late.then_some(election)) {
            self.announce_long_turn(duration, now);
        }
    }

    pub(super) fn announce_long_turn(&mut self, duration: Duration, now: Instant) {
        let leads = self.replica.node().raft().is_leader();
        self.peers.announce_long_turn(&mut self.net, LongTurn { duration, leads }, now);
    }

    pub(super) fn receive_long_turn(&mut self, peer: NodeId, turn: LongTurn, now: Instant) {
        if !turn.leads {
            self.replica.inputs().peer_does_not_lead(peer);
        }
        if turn.duration.is_zero() {
            self.peers.end_excuse(peer, now);
            self.replica.inputs().end_excuse(peer);
        } else {
            self.excuse_silence(peer, turn.duration, now);
        }
    }

    fn excuse_silence(&mut self, peer: NodeId, duration: Duration, now: Instant) {
        self.peers.excuse_silence(peer, now + duration);
        self.replica.inputs().excuse_silence(peer, self.config.ticks(duration));
    }
}
