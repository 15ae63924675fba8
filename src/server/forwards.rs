//! When this node takes the requests that its peers forward (`admission/forwards.rs`).

use super::Server;
use super::peers::forward_queue::PEER_ANSWERS_BYTES_MAX;
use crate::kv::{Answer, Failure, FailureCode};
use crate::node::{Forward, ForwardBody, NodeMessage};
use crate::protocol::binary::message::Message;
use crate::raft::NodeId;
use crate::wal::Disk;
use std::time::Instant;

impl<D: Disk> Server<D> {
    #[inline]
    pub(super) fn must_hold(&self, from: NodeId, message: &Message) -> bool {
        match message {
            // It takes no room, and the reads of a follower need not wait for the writes of others.
            Message::Node(NodeMessage::Forward(Forward {
                body: ForwardBody::ReadIndex, ..
            })) => false,
            Message::Node(NodeMessage::Forward(_)) => {
                self.admission.forwards.has(from) || self.has_enough_for(from)
            }
            // It is relayed so that it follows the earlier writes of its client.
            Message::Publication(it) => it.is_relayed && self.admission.forwards.has(from),
            _ => false,
        }
    }

    #[cold]
    pub(super) fn hold(&mut self, from: NodeId, message: Message, bytes: usize, now: Instant) {
        self.admission.forwards.push(from, message, bytes);
        while self.admission.forwards.overflows(from) {
            self.take_held(from, now);
        }
    }

    #[inline]
    pub(super) fn may_release_forwards(&self) -> bool {
        self.admission.forwards.peers().any(|peer| !self.has_enough_for(peer))
    }

    /// Once a turn. The peers take turns, as they share a limit.
    #[inline]
    pub(super) fn release_forwards(&mut self, now: Instant) {
        while self.may_release_forwards() {
            for peer in Vec::from_iter(self.admission.forwards.peers()) {
                if !self.has_enough_for(peer) {
                    self.take_held(peer, now);
                }
            }
        }
    }

    /// Takes the oldest held message. A request for which there is no room is refused.
    fn take_held(&mut self, from: NodeId, now: Instant) {
        match self.admission.forwards.pop(from) {
            Some(Message::Node(NodeMessage::Forward(forward))) if !self.has_enough_for(from) => {
                self.replica.inputs().take_forward(from, forward);
            }
            Some(Message::Node(NodeMessage::Forward(Forward { id, .. }))) => {
                let message = "more answers wait for the node that forwarded this than it takes; \
                    nothing was done, try again later";
                let (code, message) = (FailureCode::Overloaded, message.to_string());
                let answer = Answer::Failed(Failure { code, message, leader: None });
                let reply = NodeMessage::ForwardReply { id, answer };
                self.peers.send(&mut self.net, from, &reply, now);
            }
            Some(Message::Publication(publication)) => self.receive_publication(from, publication),
            _ => unreachable!("see `must_hold`"),
        }
    }

    /// Whether to execute nothing more for a peer's clients until it has taken some of their answers.
    fn has_enough_for(&self, peer: NodeId) -> bool {
        let node = self.replica.node();
        let bytes = node.forwarded_bytes(peer) + self.peers.forwarding_bytes(peer);
        let of_all = node.forwarded_bytes_of_all() + self.peers.forwarding_bytes_of_all();
        bytes >= PEER_ANSWERS_BYTES_MAX || (bytes > 0 && self.admission.is_enough_for_peers(of_all))
    }
}
