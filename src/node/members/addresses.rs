//! Keeps the addresses in the list of members up to date.
//!
//! Redirects, Sentinel's answers, `CLUSTER SLOTS` and etcd's member list all come from that list. A
//! member names its address on each connection, and the leader writes a changed one into the log. The
//! entry is an ordinary list of members, which every release applies.

use super::Cluster;

pub(super) fn record_moves(cluster: &mut Cluster<'_>) {
    if !cluster.raft.is_leader() {
        return;
    }
    let members = &cluster.raft.membership().members;
    let peers = cluster.peers.iter().map(|peer| (peer.id, &peer.address));
    let mut moved = Vec::new();
    for (id, address) in peers.chain([(cluster.raft.id(), &cluster.config.address)]) {
        // Voters that come from Raft's configuration have no addresses.
        let listed = members.get(&id).filter(|member| !member.address.is_empty());
        if !address.is_empty() && listed.is_some_and(|member| member.address != *address) {
            moved.push((id, address.clone()));
        }
    }
    if !moved.is_empty() {
        // If the change cannot be made now, the next tick tries again.
        cluster.raft.propose_addresses(moved).ok();
    }
}
