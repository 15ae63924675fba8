//! How a cluster is bootstrapped, and why that happens only once.
//!
//! The initial member with the lowest number bootstraps the cluster: it writes the first entry of the
//! log, which names the members. Each node that has this entry passes it on to the initial members that
//! are still empty. So the cluster survives the loss of the node that began it.
//!
//! There must never be two clusters of one name, in whatever order nodes start, lose their disks, are
//! removed or are recovered. Below, a *directory* is a data directory with the id that it drew. A node
//! that lost its disk has a new one.
//!
//! 1. *All initial members are empty at one moment.* What a node said when it connected may be out of
//!    date. So the first member asks all of them again, under a new number. Data never leaves a
//!    directory. So one that is empty when it answers was empty when the number was drawn. At that
//!    moment no initial member held data, and none can have passed data on unnoticed. If an empty node
//!    is connected to a member of a cluster, it says so, and that stops the bootstrap.
//!
//! 2. *A directory accepts only one first entry, ever.* Two clusters with a majority each need more
//!    directories than there are names. Two processes with one name are not both admitted
//!    (`server/peers/mod.rs`).
//!
//! 3. *Nodes of different clusters do not talk.* A node tells the others when it joins a cluster. It
//!    ignores Raft's messages from another cluster, and closes the connection.
//!
//! 4. *Lost disks and removals make no majority.* A new directory is in no membership before a leader
//!    admits it. The majorities of successive memberships overlap (`raft/membership.rs`).
//!
//! 5. *`srvraft recover` makes another cluster by hand.* An operator has said that the other members are
//!    lost. If they come back all the same, rule 3 keeps the two clusters apart.
//!
//! No node can detect one case. All initial members lose their disks at once, and the cluster lives on
//! in other members, but none of these is connected to an initial member. That looks like a first start,
//! so a new cluster is bootstrapped.

use super::Cluster;
use crate::peers::Peers;
use crate::{NodeConfig, NodeMessage, Peer};
use raftkv_kv::{NEWEST_LEVEL, check_members};
use raftkv_raft::{
    Distrust, FOUNDING_TERM, Member, Membership, NodeId, Payload, Raft, Standing, number,
};
use std::collections::BTreeMap;
use std::rc::Rc;

/// If a disk holds nothing but the term of a bootstrap, it counts as empty: a crash interrupted that
/// bootstrap before anybody heard of it.
pub(super) fn join_state(raft: &Raft) -> Standing {
    if raft.is_founded() {
        Standing::Member { cluster_id: raft.membership().cluster_id }
    } else if !has_nothing(raft) {
        Standing::Lost
    } else if raft.term() > FOUNDING_TERM {
        Standing::Contacted
    } else {
        Standing::Empty
    }
}

/// The same, but an empty node that is connected to a member of a cluster says that it knows one.
pub(super) fn join_state_to_tell(raft: &Raft, peers: &Peers) -> Standing {
    match join_state(raft) {
        Standing::Empty if meets_a_cluster(peers) => Standing::Contacted,
        standing => standing,
    }
}

pub(super) fn has_no_data(state: Standing) -> bool {
    matches!(state, Standing::Empty | Standing::Contacted)
}

#[derive(Debug)]
pub(super) struct Bootstrap {
    /// At the first initial member, while all seem to be empty.
    question: Option<Question>,
    rng: fastrand::Rng,
}

/// The question to all other initial members: are you empty now?
#[derive(Debug)]
struct Question {
    number: u64,
    asked: Vec<NodeId>,
    empty: Vec<NodeId>,
}

impl Bootstrap {
    pub fn new(rng: fastrand::Rng) -> Self {
        Bootstrap { question: None, rng }
    }

    /// Call this after all input of the turn: it may say that an initial member has left again, or has
    /// lost its disk.
    pub fn tick(&mut self, cluster: &mut Cluster<'_>) {
        let own = number(cluster.raft.id());
        let may_begin = cluster.config.initial.first_key_value().is_some_and(|(at, _)| *at == own)
            && join_state_to_tell(cluster.raft, cluster.peers) == Standing::Empty
            && waits_for(cluster.config, cluster.peers).is_empty();
        if !may_begin {
            self.question = None;
        } else if self.are_all_empty_now(cluster) {
            self.write_first_entry(cluster);
        }
        let standing = join_state_to_tell(cluster.raft, cluster.peers);
        for id in cluster.peers.take_unaware_of(standing) {
            cluster.messages.push((id, NodeMessage::Standing { question: 0, standing }));
        }
        spread_first_entry(cluster);
    }

    pub fn learn_standing(
        &mut self,
        from: NodeId,
        question: u64,
        standing: Standing,
        cluster: &mut Cluster<'_>,
    ) -> Result<(), Distrust> {
        cluster.peers.set_standing(from, standing);
        if let Some(asked) = self.question.as_mut().filter(|asked| asked.number == question)
            && standing == Standing::Empty
            && !asked.empty.contains(&from)
        {
            asked.empty.push(from);
        }
        let ours = cluster.raft.membership().cluster_id;
        match standing {
            Standing::Member { cluster_id } if cluster.raft.is_founded() && cluster_id != ours => {
                Err(Distrust::OtherCluster)
            }
            _ => Ok(()),
        }
    }

    /// Asks all other initial members, and returns whether all have answered.
    fn are_all_empty_now(&mut self, cluster: &mut Cluster<'_>) -> bool {
        let others =
            other_initial_members(cluster.config).filter_map(|(at, _)| cluster.peers.numbered(at));
        let others: Vec<NodeId> = others.map(|peer| peer.id).collect();
        let is_new = self.question.as_ref().is_none_or(|question| question.asked != others);
        if is_new {
            let number = self.rng.u64(1..);
            self.question = Some(Question { number, asked: others, empty: Vec::new() });
        }
        let question = self.question.as_ref().expect("it was just asked");
        let missing = question.asked.iter().filter(|id| !question.empty.contains(id));
        if is_new || cluster.is_heartbeat_due() {
            let ask = NodeMessage::AskStanding { question: question.number };
            cluster.messages.extend(missing.clone().map(|id| (*id, ask.clone())));
        }
        missing.count() == 0
    }

    fn write_first_entry(&mut self, cluster: &mut Cluster<'_>) {
        let (config, peers) = (cluster.config, &*cluster.peers);
        let voter = |name: &str, address: &str| Member {
            name: name.to_string(),
            address: address.to_string(),
            is_voter: true,
        };
        let mut members =
            BTreeMap::from([(cluster.raft.id(), voter(&config.name, &config.address))]);
        for (at, _) in other_initial_members(config) {
            let peer = peers.numbered(at).expect("all are connected");
            members.insert(peer.id, voter(&peer.name, &peer.address));
        }
        let cluster_id = self.rng.u64(1..);
        let versions = config.initial.keys().filter_map(|at| peers.numbered(*at));
        let level = versions.map(|peer| peer.version).fold(NEWEST_LEVEL, Ord::min);
        let membership = Membership { cluster_id, members, level, ..Membership::default() };
        cluster.raft.found(Rc::new(membership));
    }
}

/// No log, and none that was lost.
fn has_nothing(raft: &Raft) -> bool {
    !raft.is_founded() && !raft.is_damaged() && raft.log().last().index == 0
}

/// Their numbers and names.
fn other_initial_members(config: &NodeConfig) -> impl Iterator<Item = (u64, &String)> {
    let initial = config.initial.iter().map(|(at, name)| (*at, name));
    initial.filter(|(at, _)| *at != number(config.raft.id))
}

/// The initial members that a bootstrap waits for: name and reason.
pub(super) fn waits_for(config: &NodeConfig, peers: &Peers) -> Vec<(String, &'static str)> {
    let reason = |at| match peers.numbered(at).map(|peer| peer.standing) {
        None => Some("not connected"),
        Some(Standing::Empty) => None,
        Some(Standing::Contacted) => Some("knows a cluster already"),
        Some(Standing::Lost) => Some("its disk has lost its data"),
        Some(Standing::Member { .. }) => Some("belongs to a cluster"),
    };
    let others = other_initial_members(config);
    others.filter_map(|(at, name)| reason(at).map(|reason| (name.clone(), reason))).collect()
}

/// Whether a connected node belongs to a cluster.
pub(super) fn meets_a_cluster(peers: &Peers) -> bool {
    peers.iter().any(|peer| matches!(peer.standing, Standing::Member { .. }))
}

pub(super) fn answer_question(from: NodeId, question: u64, cluster: &mut Cluster<'_>) {
    let standing = join_state_to_tell(cluster.raft, cluster.peers);
    if cluster.peers.note_standing_sent(from, standing) {
        cluster.messages.push((from, NodeMessage::Standing { question, standing }));
    }
}

/// The first entry has arrived. Accepts it if it names this node as a voter, and this node has no log. A
/// candidate may have asked earlier, but this node has not voted.
pub(super) fn accept_first_entry(first: Rc<Membership>, raft: &mut Raft) {
    let is_valid = first.cluster_id != 0 && check_members(&first).is_ok();
    if has_nothing(raft) && first.is_voter(raft.id()) && is_valid {
        raft.found(first);
    }
}

/// Passes the first entry on, once it is on disk, to members that have not heard of it. While there is
/// no leader, it repeats this, because these members do not vote before they know it. A leader sends
/// them its whole log anyway.
fn spread_first_entry(cluster: &mut Cluster<'_>) {
    let log = cluster.raft.log();
    let first = match log.get(1).map(|entry| &entry.payload) {
        Some(Payload::Members(first)) if log.durable_index() >= 1 => first,
        _ => return,
    };
    let again = cluster.is_heartbeat_due() && cluster.raft.leader().is_none();
    let needs = |peer: &Peer| has_no_data(peer.standing) && first.is_voter(peer.id);
    for id in cluster.peers.take_lacking_first_entry(again, needs) {
        cluster.messages.push((id, NodeMessage::Found(Rc::clone(first))));
    }
}
