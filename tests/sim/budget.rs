//! How many disks a run may lose for good, so that the rest of the cluster can still continue.
//!
//! Two rules hold for every membership that is in force or may come into force:
//!
//! - A majority of the voters keeps its disk and all that was on it. This also holds without the members
//!   that the operator has asked to remove: they may go at any moment.
//! - A lost learner counts as a lost voter. If the leader heard it a moment ago, it may still make it a
//!   voter.
//!
//! Also, at least one initial member keeps its data. In a grown cluster, the initial members may be a
//! minority. If all of them lost their disks and met each other first, they would found a second
//! cluster.

use super::world::{Health, Number, World};
use raftkv_raft::{Membership, NodeId, number, quorum};
use std::rc::Rc;

impl World {
    /// Whether the cluster can continue with the nodes that have lost nothing and stay.
    pub fn is_enough(&self, stays: impl Fn(Number) -> bool) -> bool {
        self.memberships().iter().all(|membership| self.is_enough_of(membership, &stays))
    }

    fn is_enough_of(&self, membership: &Membership, stays: impl Fn(Number) -> bool) -> bool {
        let has_all = |id: NodeId| {
            let at = number(id);
            let is_the_same = self.node_of(at) == Some(id);
            is_the_same && self.host_ref(at).health == Health::Whole && stays(at)
        };
        let may_go = |id: NodeId| has_all(id) && self.operator.may_remove(number(id));
        let voters: Vec<NodeId> = membership.voters().filter(|id| !may_go(*id)).collect();
        let whole = voters.iter().filter(|id| has_all(**id)).count();
        let learners = membership.members.iter().filter(|(_, member)| !member.is_voter);
        let lost_learners = learners.filter(|(id, _)| !has_all(**id)).count();
        whole >= quorum::majority(voters.len() + lost_learners)
    }

    /// Whether another initial member still knows that there is a cluster.
    pub fn would_be_known_without(&self, id: Number) -> bool {
        let mut others = (1..=self.swarm.nodes).filter(|at| *at != id);
        !self.judge.electorates.is_founded() || others.any(|at| self.has_data(at))
    }

    fn has_data(&self, id: Number) -> bool {
        let view = self.node_of(id).and_then(|node| self.judge.views.get(&node));
        view.is_some_and(|view| view.durable.last_index() > 0)
    }

    /// The memberships that may be in force. Before a cluster is founded: the one that the founder would
    /// write, with the nodes to which it is connected, or believes that it is.
    fn memberships(&self) -> Vec<Rc<Membership>> {
        if self.judge.electorates.is_founded() {
            return self.judge.possible_memberships();
        }
        let as_founder_sees = |at: Number| self.network.connected_to(1, at).or(self.node_of(at));
        let voters = (1..=self.swarm.nodes).filter_map(as_founder_sees);
        vec![Rc::new(Membership::of_voters(voters))]
    }

    /// Whether the node belongs to the cluster and has data to lose. Only a member gets its data back.
    /// If nothing is committed yet, this node may be the only one that has the founding entry, and
    /// nobody could send it again.
    pub fn is_member_with_data(&self, id: Number) -> bool {
        let Some(node) = self.node_of(id) else { return false };
        self.judge.committed() > 0
            && self.has_data(id)
            && self.judge.possible_memberships().iter().all(|members| members.contains(node))
    }
}
