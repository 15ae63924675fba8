//! Rules that go beyond Figure 2 of the paper, or make it precise. These are pre-vote, check-quorum,
//! fast replacement of a leader whose process has ended, fast back-up, pipelining within limits, reads
//! by rounds, and disks that are slower than the network.

mod clusters;
mod disks;
mod elections;
mod evicted;
mod handovers;
mod leaders;
mod logs;
mod members;
mod memberships;
mod pipelining;
mod promotions;
mod read_leases;
mod reads;
mod refusals;
mod replies;
mod snapshots;

use crate::support::common::cluster::Cluster;
use crate::support::common::core::*;
use raftkv_raft::{Index, Message, NodeId, Payload, Raft};

/// A follower in term 1 that has just heard from its leader, node 1.
pub fn led_follower(id: NodeId, voters: u64) -> Raft {
    let mut raft = follower(id, voters, 1, &[]);
    step(&mut raft, 1, append(1, (0, 0), 0, vec![]));
    turn(&mut raft);
    raft
}

pub fn other_than(cluster: &Cluster, excluded: &[NodeId]) -> NodeId {
    let mut ids = cluster.ids().into_iter();
    ids.find(|id| !excluded.contains(id)).expect("another server")
}

/// The follower acknowledges that it has the leader's log up to here.
pub fn accepts(leader: &mut Raft, follower: NodeId, index: Index) {
    let reply = accepted(leader.term(), index);
    step(leader, follower, reply);
}

/// The leader of a cluster of one.
pub fn alone() -> Raft {
    let mut raft = follower(1, 1, 0, &[]);
    time_out(&mut raft);
    turn(&mut raft);
    turn(&mut raft);
    assert_eq!((raft.role().name(), raft.term(), raft.commit_index()), ("leader", 1, 1));
    raft
}

pub fn propose(raft: &mut Raft, payload_bytes: usize) -> Index {
    let payload = Payload::Command(vec![b'x'; payload_bytes].into());
    raft.propose(payload).expect("a leader with room").index
}

/// For each message with entries, the indexes of the first and the last.
pub fn spans(messages: &[Message]) -> Vec<(Index, Index)> {
    let entries = messages.iter().map(entries_of).filter(|entries| !entries.is_empty());
    entries.map(|entries| (entries[0].index, entries[entries.len() - 1].index)).collect()
}
