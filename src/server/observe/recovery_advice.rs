//! What a person can do if no election can succeed. All survivors name the same one of them, because
//! two recoveries make two clusters.

use super::why;
use crate::config::{Config, DEFAULT_CLUSTER};
use crate::node::Node;
use crate::raft::quorum;

/// This node's cluster goes on elsewhere.
pub fn waits_beside_recovered(config: &Config, recovered: &str) -> String {
    format!(
        "in vain: {recovered} has been recovered, and is a new cluster. To join it, stop {}, empty this \
         directory, and start the node: {}",
        config.name,
        config.data_dir.display()
    )
}

/// A majority of the voters has empty disks. Perhaps nobody else has what they knew. Only a person
/// can say that it is lost.
pub fn waits_for_lost_disks(config: &Config, node: &Node) -> Option<String> {
    let raft = node.raft();
    let (voters, lost) = (raft.membership().voter_count(), node.voters_with_empty_disks());
    let is_stuck = raft.leader().is_none() && voters - lost.len() < quorum::majority(voters);
    (is_stuck && raft.membership().contains(raft.id())).then(|| {
        format!(
            "for the data of {}, whose disks are empty: without it there is no majority of the {voters} \
             voters. Start them with their data; if it is lost for good, {}",
            lost.join(" and "),
            how_to_recover(config, node)
        )
    })
}

/// Voters that have crashed under `appendfsync everysec` elect nobody while another one may know more.
pub fn waits_for_sure_voter(config: &Config, node: &Node) -> Option<String> {
    let raft = node.raft();
    if raft.is_sure() || raft.leader().is_some() {
        return None;
    }
    let is_back = |id| node.is_connected(id) || node.empty_voters().any(|empty| empty == id);
    let missing = raft.membership().voters().filter(|id| *id != raft.id() && !is_back(*id));
    let names: Vec<String> = missing.map(|id| why::called(node, id)).collect();
    let voters = raft.membership().voter_count();
    let lost = names.len() + node.empty_voters().count();
    let advice = if voters - lost >= quorum::majority(voters) && !raft.is_damaged() {
        "start that voter with an empty directory. If no machine is left for it, "
    } else {
        ""
    };
    (!names.is_empty()).then(|| {
        format!(
            "for {}, or for any voter that has not crashed: with appendfsync everysec, those that have \
             may lack the last writes. If a missing voter's data is lost for good, {advice}{}",
            names.join(" and "),
            how_to_recover(config, node)
        )
    })
}

/// The whole command, and the one node for it.
pub fn how_to_recover(config: &Config, node: &Node) -> String {
    let (raft, membership) = (node.raft(), node.raft().membership());
    let connected = membership.voters().filter(|id| node.is_connected(*id));
    let Some(best) = raft.best_survivor(connected) else {
        return "recover only one node: the undamaged voter whose log goes furthest".to_owned();
    };
    let name = why::called(node, best);
    let others = membership.members.keys().filter(|id| **id != best);
    let others: Vec<String> = others.map(|id| why::called(node, *id)).collect();
    let mut command = format!("srvraft recover {name} --data-dir ");
    if best == raft.id() {
        command += &config.data_dir.display().to_string();
    } else {
        command += "ITS_DATA_DIR";
    }
    command += &format!(" --accept-loss-of {}", others.join(","));
    if config.cluster != DEFAULT_CLUSTER {
        command += &format!(" --cluster {}", config.cluster);
    }
    format!("run this where {name} runs, and at no other node: {command}")
}
