//! A node that leaves the cluster for good, before its process ends. It asks to be removed, and asks
//! again until that is committed.
//!
//! Several nodes may leave at the same time. The leader makes one change at a time, and refuses one that
//! would take the majority away. Each node is there until its turn has come. So the cluster keeps a
//! majority on the way.
//!
//! A leader transfers leadership first, and only to a node with a lower number. The nodes with the
//! highest numbers leave a StatefulSet, and they must not pass leadership around among themselves. A
//! leader without such a successor removes itself.

use super::Cluster;
use crate::{Forward, NodeMessage};
use raftkv_kv::{Answer, MemberRequest, Request};
use raftkv_raft::{Index, MembershipChange, NodeId, Raft, Term};

#[derive(Debug, Default)]
pub(super) struct Departure {
    pub is_wanted: bool,
    asked: Option<RemovalRequest>,
    /// The last term in which this node led and tried to transfer leadership.
    transferred_in: Term,
    /// A leader has committed the removal.
    is_confirmed: bool,
    /// Why the removal was refused last.
    refusal: Option<String>,
}

/// It waits for the leader's answer.
#[derive(Debug)]
struct RemovalRequest {
    id: u64,
    leader: NodeId,
    /// After this tick, the answer is lost.
    until_ticks: u64,
}

impl Departure {
    pub fn begin(&mut self) {
        self.is_wanted = true;
    }

    /// Whether this node was removed as it wished, and that is committed.
    pub fn is_complete(&self, raft: &Raft) -> bool {
        self.is_wanted && (self.is_confirmed || raft.is_removed())
    }

    /// Why the removal was refused last.
    pub fn refusal(&self) -> Option<&str> {
        self.refusal.as_deref()
    }

    /// `users`: the version of the users that this node has applied.
    pub fn tick(&mut self, users: Index, cluster: &mut Cluster<'_>) {
        if !self.is_wanted
            || self.is_complete(cluster.raft)
            || cluster.raft.is_handing_over()
            || !cluster.is_heartbeat_due()
        {
            return;
        }
        match cluster.raft.leader() {
            Some(leader) if leader == cluster.raft.id() => self.leave_as_leader(cluster),
            Some(leader) if cluster.peers.contains(leader) => self.ask(leader, users, cluster),
            _ => {}
        }
    }

    fn leave_as_leader(&mut self, cluster: &mut Cluster<'_>) {
        let raft = &*cluster.raft;
        let (id, term) = (raft.id(), raft.term());
        // Lower numbers have lower ids.
        let lower = raft.membership().voters().filter(|it| *it < id && raft.was_heard_lately(*it));
        let successor = lower.min_by_key(|voter| !raft.reaches_same_voters(*voter));
        if successor.is_some() && self.transferred_in != term {
            self.transferred_in = term;
            if cluster.transfer_leadership(successor).is_ok() {
                return;
            }
        }
        if let Err(error) = cluster.raft.propose_change(&MembershipChange::Remove { id }) {
            self.refusal = Some(error.to_string());
        }
    }

    fn ask(&mut self, leader: NodeId, users: Index, cluster: &mut Cluster<'_>) {
        let now = cluster.now_ticks;
        let waits = |asked: &RemovalRequest| asked.leader == leader && now < asked.until_ticks;
        if self.asked.as_ref().is_some_and(waits) {
            return;
        }
        let id = cluster.ids.next();
        let until_ticks = now + 2 * cluster.election_ticks_max();
        self.asked = Some(RemovalRequest { id, leader, until_ticks });
        let request = Request::Member(MemberRequest::Remove { name: cluster.config.name.clone() });
        let forward = Forward { id, client: 0, users, term: None, body: request.into() };
        cluster.messages.push((leader, NodeMessage::Forward(forward)));
    }

    /// Returns whether it was the answer to this node's own request for removal.
    pub fn take_answer(&mut self, id: u64, answer: &Answer) -> bool {
        if self.asked.take_if(|asked| asked.id == id).is_none() {
            return false;
        }
        match answer {
            Answer::Member { .. } => self.is_confirmed = true,
            Answer::Failed(failure) => self.refusal = Some(failure.message.clone()),
            _ => {}
        }
        true
    }
}
