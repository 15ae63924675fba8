//! Forwarded requests that wait until their node has taken earlier answers.
//!
//! A client with too much in flight is not read from. A peer has to be, because Raft's messages share
//! its connection. So its requests wait here, as they might have in the network. They stay in flight at
//! that peer, which therefore stops reading from its own clients.

use raftkv_node::Forward;
use raftkv_raft::NodeId;
use raftkv_util::vec_map::VecMap;
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(crate) struct HeldForwards {
    /// No queue is empty.
    queues: VecMap<NodeId, Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    /// Each with its part of `bytes`.
    requests: VecDeque<(Forward, usize)>,
    bytes: usize,
}

impl HeldForwards {
    #[inline]
    pub fn peers(&self) -> impl Iterator<Item = NodeId> {
        self.queues.keys().copied()
    }

    #[inline]
    pub fn has(&self, peer: NodeId) -> bool {
        self.queues.contains_key(&peer)
    }

    pub fn bytes(&self) -> usize {
        self.queues.values().map(|queue| queue.bytes).sum()
    }

    pub fn push(&mut self, peer: NodeId, forward: Forward, frame_bytes: usize) {
        let bytes = size_of::<Forward>() + frame_bytes;
        let queue = self.queues.entry(peer).or_default();
        queue.bytes += bytes;
        queue.requests.push_back((forward, bytes));
    }

    pub fn bytes_of(&self, peer: NodeId) -> usize {
        self.queues.get(&peer).map_or(0, |queue| queue.bytes)
    }

    pub fn pop(&mut self, peer: NodeId) -> Option<Forward> {
        let queue = self.queues.get_mut(&peer)?;
        let (forward, bytes) = queue.requests.pop_front()?;
        queue.bytes -= bytes;
        if queue.requests.is_empty() {
            self.queues.remove(&peer);
        }
        Some(forward)
    }

    /// The connection has ended. The peer treats these requests like those that were still on it.
    pub fn forget(&mut self, peer: NodeId) {
        self.queues.remove(&peer);
    }
}
