//! `appendfsync everysec`. The judge allows no loss, so the last voter with a committed entry keeps its
//! page cache in a power cut. `server/power_cuts.rs` has the runs in which all voters lose it.

use super::disk::has_tail_in_use;
use super::faults::Fault;
use super::world::{Health, Number, World};
use raftkv_node::Node;
use raftkv_raft::{Membership, NodeId, number};

/// In a run with the setting, one process out of this many lacks it.
const PROCESSES_PER_ONE_WITHOUT: u32 = 8;
/// So many flushes come to one that ends a second, and to one that opens a stretch, whoever lags.
const FLUSHES_PER_SECOND: u32 = 100;
const FLUSHES_PER_STRETCH: u32 = 30;

impl World {
    pub fn choose_appendfsync(&mut self, node: &mut Node) {
        if self.swarm.everysec {
            node.simulate_appendfsync(self.rng.u32(0..PROCESSES_PER_ONE_WITHOUT) > 0);
        }
    }

    /// When stretches begin and voters sync decides only speed, so chance may decide it.
    pub fn pace_syncs(&mut self, id: Number) {
        if !self.swarm.everysec || self.is_healed {
            return;
        }
        let ends_second = self.rng.u32(0..FLUSHES_PER_SECOND) == 0;
        let has_waiter = self.rng.bool();
        let seems_steady = self.rng.u32(0..FLUSHES_PER_STRETCH) == 0;
        let node = self.process(id).expect("it is its turn").replica.inputs();
        if ends_second && has_waiter {
            node.simulate_waiting_client();
        } else if ends_second {
            node.simulate_second();
        }
        if seems_steady {
            node.simulate_steady_members();
        }
        let is_held =
            node.synced_index() < node.raft().commit_index().min(node.raft().log().durable_index());
        if is_held && node.raft().membership().voter_count() > 1 {
            self.faults.add(Fault::CommitFromMemory);
        }
    }

    /// Whether a power cut may take this machine's page cache. If so, the judge expects the loss.
    pub fn may_lose_cache(&mut self, id: Number) -> bool {
        let Some(node) = self.node_of(id) else { return true };
        let (index, is_kept) = (self.judge.committed(), self.is_kept_without(node));
        let Some(view) = self.judge.views.get_mut(&node) else { return true };
        let may_lose = is_kept || view.has_synced(index);
        view.is_cut |= may_lose;
        may_lose
    }

    /// Whether this machine's data may be lost or damaged.
    pub fn may_lose_data(&self, id: Number) -> bool {
        !self.swarm.everysec || self.node_of(id).is_none_or(|node| self.is_kept_without(node))
    }

    /// Whether another voter has all committed entries.
    fn is_kept_without(&self, node: NodeId) -> bool {
        let index = self.judge.committed();
        let term = self.judge.reference.terms().last().copied();
        let keeps = |other: NodeId| {
            let view = self.judge.views.get(&other).filter(|_| self.has_its_data(other));
            view.is_some_and(|view| {
                view.durable.term_at(index) == term && (view.has_synced(index) || !view.is_cut)
            })
        };
        let members = self.judge.committed_membership();
        members.is_none_or(|it| it.voters().any(|other| other != node && keeps(other)))
    }

    fn has_its_data(&self, id: NodeId) -> bool {
        self.node_of(number(id)) == Some(id) && self.host_ref(number(id)).health == Health::Whole
    }

    /// Whether one of these machines is a sure voter, or else they are those of all voters.
    pub fn can_elect(&self, stays: impl Fn(Number) -> bool) -> bool {
        let votes = |id: NodeId| stays(number(id)) && self.has_its_data(id);
        let is_sure = |id: NodeId| match self.process_ref(number(id)) {
            Some(process) => process.replica.node().raft().is_sure() && process.stops.is_none(),
            None => !has_tail_in_use(&self.host_ref(number(id)).disk.files()),
        };
        let can_elect = |it: &Membership| {
            it.voters().map(number).all(&stays) || it.voters().any(|id| votes(id) && is_sure(id))
        };
        !self.swarm.everysec || self.judge.possible_memberships().iter().all(|it| can_elect(it))
    }
}
