//! When this node takes the requests that its peers forward (`peers/held_forwards.rs`).

use super::Server;
use super::peers::forward_queue::PEER_ANSWERS_BYTES_MAX;
use raftkv_kv::{Answer, Failure, FailureCode};
use raftkv_node::{Forward, NodeMessage, REQUESTS_MAX};
use raftkv_raft::NodeId;
use raftkv_wal::Disk;
use std::time::Instant;

impl<D: Disk> Server<D> {
    #[inline]
    pub(super) fn must_hold(&self, from: NodeId, forward: &Forward) -> bool {
        (self.peers.held.has(from) || self.has_enough_for(from))
            && self.replica.node().may_delay(forward)
    }

    #[cold]
    pub(super) fn hold(&mut self, from: NodeId, forward: Forward, bytes: usize, now: Instant) {
        let in_flight_max = self.config.under_way_bytes_max();
        // The request with which a peer crosses its own limit may have any length.
        self.peers.held.push(from, forward, bytes.min(in_flight_max / 2));
        self.release_forwards();
        // A peer with the same memory limit sends far less.
        while self.peers.held.bytes_of(from) > 2 * in_flight_max
            && let Some(Forward { id, .. }) = self.peers.held.pop(from)
        {
            let message = "more answers wait for the node that forwarded this than it takes; \
                nothing was done, try again later";
            let (code, message) = (FailureCode::Overloaded, message.to_string());
            let answer = Answer::Failed(Failure { code, message, leader: None });
            self.peers.send(&mut self.net, from, &NodeMessage::ForwardReply { id, answer }, now);
        }
    }

    #[inline]
    pub(super) fn may_release_forwards(&self) -> bool {
        self.peers.held.peers().any(|peer| !self.has_enough_for(peer))
    }

    /// The peers take turns, as they share a limit.
    #[inline]
    pub(super) fn release_forwards(&mut self) {
        while self.may_release_forwards() {
            for peer in Vec::from_iter(self.peers.held.peers()) {
                if !self.has_enough_for(peer)
                    && let Some(forward) = self.peers.held.pop(peer)
                {
                    self.replica.inputs().take_forward(peer, forward);
                }
            }
        }
    }

    /// Whether to execute nothing more for a peer's clients until it has taken some of their answers,
    /// until this node has answered some of too many, or until a large entry is applied. After that
    /// entry, the clients of this node have a turn first.
    fn has_enough_for(&self, peer: NodeId) -> bool {
        let node = self.replica.node();
        if node.is_memory_promised()
            || self.admission.in_flight.awaits_entry()
            || node.requests_pending() >= REQUESTS_MAX
        {
            return true;
        }
        let bytes = node.forwarded_bytes(peer) + self.peers.forwarding_bytes(peer);
        let of_all = node.forwarded_bytes_of_all() + self.peers.forwarding_bytes_of_all();
        bytes >= PEER_ANSWERS_BYTES_MAX || (bytes > 0 && self.admission.is_enough_for_peers(of_all))
    }
}
