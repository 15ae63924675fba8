//! How nodes join.
//!
//! A node with an empty disk that finds a cluster applies to join. Any member passes the application on
//! to the leader. The leader admits the node as a learner, and makes it a voter once it has caught up.
//!
//! If a member already has the name of the new node, that member has lost its disk. The log entry that
//! admits the new node also removes the old one. That is final, as nobody may vote twice. The leader
//! makes one change at a time.

use super::Cluster;
use crate::{NodeMessage, Peer, Standing};
use raftkv_raft::{Membership, MembershipChange, NodeId, Raft, number};
use raftkv_util::vec_map::VecMap;

/// How many nodes may wait to be admitted. The leader ignores further applications until there is room.
const APPLICANTS_MAX: usize = 32;

/// A node that applies to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applicant {
    pub id: NodeId,
    pub name: String,
    pub address: String,
}

/// An application to join. It comes again and again while the node is connected to a member.
#[derive(Debug)]
struct Application {
    applicant: Applicant,
    first_ticks: u64,
    last_ticks: u64,
}

/// At the leader: the nodes that want to join.
#[derive(Debug, Default)]
pub(super) struct Applicants(VecMap<NodeId, Application>);

impl Applicant {
    /// The change that admits it, and removes the member whose place it takes.
    pub(super) fn addition(&self, membership: &Membership) -> MembershipChange {
        let Applicant { id, name, address } = self.clone();
        let replaces = membership.numbered(number(id));
        MembershipChange::AddLearner { id, name, address, replaces }
    }
}

impl Applicants {
    pub fn iter(&self) -> impl Iterator<Item = &Applicant> {
        self.0.values().map(|application| &application.applicant)
    }

    pub fn tick(&mut self, cluster: &mut Cluster<'_>) {
        if cluster.raft.is_founded() && cluster.is_heartbeat_due() {
            self.pass_on(cluster);
        }
        let membership = cluster.raft.membership();
        let is_over = |id: NodeId| membership.contains(id) || membership.was_removed(id);
        let expired = cluster.now_ticks.checked_sub(2 * cluster.election_ticks_max());
        self.0.retain(|id, application| {
            expired.is_none_or(|expired| application.last_ticks > expired) && !is_over(*id)
        });
    }

    /// Tells the leader, again and again, which connected nodes want to join. These are empty nodes,
    /// and nodes that have a part of this cluster's log but are no members. A leader admitted the
    /// latter and could not commit that.
    fn pass_on(&mut self, cluster: &mut Cluster<'_>) {
        let (raft, membership) = (&*cluster.raft, cluster.raft.membership());
        let may_apply = |standing: Standing| match standing {
            Standing::Empty | Standing::Contacted => true,
            Standing::Member { cluster_id } => cluster_id == membership.cluster_id,
            Standing::Lost => false,
        };
        let applicants = cluster
            .peers
            .iter()
            .filter(|peer| may_apply(peer.standing))
            .filter(|peer| !membership.contains(peer.id) && !membership.was_removed(peer.id))
            .map(|Peer { id, name, address, .. }| Applicant {
                id: *id,
                name: name.clone(),
                address: address.clone(),
            });
        for applicant in applicants {
            match raft.leader() {
                Some(leader) if leader == raft.id() => self.add(applicant, raft, cluster.now_ticks),
                Some(leader) => cluster.messages.push((leader, NodeMessage::Applies(applicant))),
                None => {}
            }
        }
    }

    pub fn add(&mut self, applicant: Applicant, raft: &Raft, now_ticks: u64) {
        let known = self.0.get(&applicant.id);
        // Operators name members, so no two may have one name.
        let namesake = raft.membership().named(&applicant.name);
        let is_free = namesake.is_none_or(|id| number(id) == number(applicant.id));
        let has_capacity = known.is_some() || self.0.len() < APPLICANTS_MAX;
        if raft.is_leader() && is_free && has_capacity {
            let first_ticks = known.map_or(now_ticks, |application| application.first_ticks);
            self.0.insert(
                applicant.id,
                Application { applicant, first_ticks, last_ticks: now_ticks },
            );
        }
    }

    /// The first applicant that may join now. It has to stay connected for an election timeout, so a
    /// port scanner becomes no member. If a member has the same name, the node must wait until that
    /// member is surely gone. Two processes may run under one name, and then the member stays.
    pub fn next_to_admit(
        &self,
        raft: &Raft,
        election_ticks_max: u32,
        is_connected: impl Fn(NodeId) -> bool,
        can_apply_log: impl Fn(NodeId) -> bool,
    ) -> Option<&Applicant> {
        let membership = raft.membership();
        let is_gone = |member: NodeId| {
            member != raft.id()
                && !is_connected(member)
                && raft.silent_ticks(member).is_some_and(|silent| silent >= 2 * election_ticks_max)
        };
        let next = self.0.values().find(|Application { applicant, first_ticks, last_ticks }| {
            last_ticks - first_ticks >= u64::from(election_ticks_max)
                && can_apply_log(applicant.id)
                && !membership.contains(applicant.id)
                && !membership.was_removed(applicant.id)
                && membership.numbered(number(applicant.id)).is_none_or(is_gone)
        });
        next.map(|application| &application.applicant)
    }
}
