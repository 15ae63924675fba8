//! Lease reads at a node. `raft/read_lease.rs` has the rules.

use super::{Node, NodeMessage};
use raftkv_kv::Request;
use raftkv_raft::{NodeId, Term};
use std::time::Duration;

impl Node {
    /// See [`raftkv_raft::Raft::enable_lease_reads`].
    pub fn enable_lease_reads(&mut self, promise: Duration) {
        self.raft.enable_lease_reads(promise);
    }

    /// See [`raftkv_raft::Raft::set_clock`].
    pub fn set_clock(&mut self, now: Duration) {
        self.raft.set_clock(now);
    }

    /// See [`raftkv_raft::Raft::share_read_leases`].
    pub fn share_read_leases(&mut self, is_shared: bool) {
        self.raft.share_read_leases(is_shared);
    }

    /// What `--lease-reads all` adds to [`Node::enable_lease_reads`], for a simulator.
    #[cfg(feature = "simulation")]
    pub fn enable_follower_leases(&mut self) {
        self.share_read_leases(true);
    }

    /// Whether this follower's applied state, and any later one, may answer a read that has arrived by
    /// now. If so, the read is counted.
    #[inline]
    pub fn admit_lease_read(&mut self, read: &Request) -> bool {
        let is_fresh = self.raft.has_read_lease()
            && !self.raft.is_leader()
            && self.has_state()
            && !self.reads.conflicts.affect(
                read,
                self.raft.log().last().index,
                &self.raft,
                &self.machine,
            );
        if is_fresh {
            self.tally.reads += 1;
            self.tally.lease_reads += 1;
        }
        is_fresh
    }

    pub(super) fn tick_read_lease(&mut self) {
        self.reads.floors.forget_upto(self.machine.applied());
        self.read_indexes.shown.forget_upto(self.machine.applied());
        let Some((asked_at, voters)) = self.raft.take_promise_requests() else { return };
        let term = self.raft.term();
        for id in voters {
            if self.peers.contains(id) {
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
