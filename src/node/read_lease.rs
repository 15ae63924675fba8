//! The messages of lease reads. `raft/read_lease.rs` has the rules. They are no messages of Raft itself,
//! because only peers that know them may get them.

use super::{Feature, Node, NodeMessage};
use crate::raft::{NodeId, Term};
use std::time::Duration;

impl Node {
    /// See [`crate::raft::Raft::enable_lease_reads`].
    pub fn enable_lease_reads(&mut self, promise: Duration) {
        self.raft.enable_lease_reads(promise);
    }

    /// See [`crate::raft::Raft::set_clock`].
    pub fn set_clock(&mut self, now: Duration) {
        self.raft.set_clock(now);
    }

    pub(super) fn request_promises(&mut self) {
        let Some((asked_at, voters)) = self.raft.take_promise_requests() else { return };
        let term = self.raft.term();
        for id in voters {
            if self.peer_has(id, Feature::ReadLeases) {
                self.messages.push((id, NodeMessage::RequestPromise { term, asked_at }));
            }
        }
    }

    pub(super) fn answer_promise_request(&mut self, from: NodeId, term: Term, asked_at: Duration) {
        if let Some(length) = self.raft.promise(from, term) {
            self.messages.push((from, NodeMessage::Promise { term, asked_at, length }));
        }
    }
}
