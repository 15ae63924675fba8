//! Which entries and reads wait for a later turn, so that more of them share a message and a sync.
//!
//! Waiting pays while the CPU or the disk is the limit, and only adds latency while the network is. So
//! this module times every round, and decides by that. It only delays or hastens messages: no answer
//! depends on a time that is measured here. The caller reads the clock, so tests can simulate it.

mod group_commit;
mod read_rounds;
mod rounds;
#[cfg(test)]
mod tests;

use group_commit::GroupCommit;
use raftkv_node::{Node, SyncPolicy};
use raftkv_raft::{Term, Waits};
use read_rounds::ReadRounds;
use std::time::{Duration, Instant};

#[derive(Debug, Default)]
pub struct Pacing {
    /// The term that the measurements are from, and whether this node leads it.
    role: (Term, bool),
    writes: GroupCommit,
    reads: ReadRounds,
}

impl Pacing {
    /// When a flush is due although nothing happens.
    pub fn deadline(&self, node: &Node) -> Option<Instant> {
        let reads = self.reads.deadline(|| node.read_progress());
        reads.into_iter().chain(self.writes.deadline()).min()
    }

    /// Tells the node what to do with its reads, and returns what the flush should defer. The input of
    /// this turn had arrived by `arrived`.
    pub fn wanted(&mut self, node: &mut Node, arrived: Instant, now: Instant) -> Waits {
        self.follow_role(node);
        self.reads.observe(node.read_progress(), arrived);
        self.writes.received(node.raft(), arrived);
        node.overlap_read_rounds(self.reads.overlaps(now));
        node.gather_reads(self.reads.gathers(node.read_rounds(), now));
        if node.sync_rules().sync_policy() == SyncPolicy::EverySecond {
            return self.writes.wait_for_nothing();
        }
        let gathers = self.writes.gathers(node.raft(), node.tally().reads, now);
        node.plan_announcement(self.writes.distance().is_some());
        // No entry can join the group while a script waits for it.
        Waits { sending: gathers && !node.queue().defers_writes(), own_disk: false }
    }

    /// A sync of the log has ended.
    pub fn synced(&mut self, took: Duration, now: Instant) {
        self.writes.synced(took, now);
    }

    /// The flush from `begun` to `ended` has deferred `waits`.
    pub fn flushed(&mut self, node: &Node, waits: Waits, begun: Instant, ended: Instant) {
        self.follow_role(node);
        self.writes.flushed(node.raft(), node.tally().reads, waits, begun);
        self.reads.observe(node.read_progress(), begun);
        self.reads.flushed(node.read_rounds(), ended);
    }

    /// Under another leader, rounds go to other nodes and have other numbers.
    fn follow_role(&mut self, node: &Node) {
        let role = (node.raft().term(), node.raft().is_leader());
        if role != self.role {
            *self = Pacing { role, ..Pacing::default() };
        }
    }
}
