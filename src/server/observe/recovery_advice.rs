//! What a person can do if no election can succeed. All survivors name the same one of them, because
//! two recoveries make two clusters.

use super::why;
use crate::peers::Peers;
use raftkv_config::{Config, DEFAULT_CLUSTER};
use raftkv_node::Node;
use raftkv_raft::{NodeId, quorum};
use raftkv_recover::superseded::Record;

/// No node knows which side has the writes that matter, so the advice keeps the data of both.
fn choice(one: &str, other: &str) -> String {
    format!(
        "{one} and {other} may each have writes that the other lacks. Choose one. Stop all nodes of the \
         other, move their data directories aside, and start them again, so that they join the chosen \
         one"
    )
}

fn members_without(node: &Node, excluded: &dyn Fn(&str) -> bool) -> String {
    let names = node.raft().membership().members.values().map(|member| member.name.as_str());
    names.filter(|name| !excluded(name)).collect::<Vec<_>>().join(", ")
}

fn choice_at_earlier_cluster(config: &Config, node: &Node, record: &Record) -> String {
    let earlier = members_without(node, &|name| record.recovered.contains(name));
    format!(
        "{}. If the recovered cluster is gone for good, delete {}",
        choice(
            &format!("the recovered cluster of {}", record.names(", ")),
            &format!("the earlier cluster of {earlier}")
        ),
        record.path(&config.data_dir).display()
    )
}

/// This node does not vote, because its cluster goes on elsewhere.
pub fn waits_beside_recovered(config: &Config, node: &Node, record: &Record) -> String {
    format!("for a decision: {}", choice_at_earlier_cluster(config, node, record))
}

/// Both sides of a recovery have gone on. This node is on either side.
pub fn two_clusters(config: &Config, node: &Node, peers: &Peers) -> Option<String> {
    let (record, others) = (peers.superseded.record(), peers.led_elsewhere());
    let choice = if record.has_gone_on && !record.recovered.is_empty() {
        choice_at_earlier_cluster(config, node, record)
    } else if !others.is_empty() {
        let own = format!("this cluster of {}", members_without(node, &|_| false));
        choice(&own, &format!("the cluster of {}", others.join(", ")))
    } else {
        return None;
    };
    Some(format!("two clusters have gone on after a recovery: {choice}"))
}

/// The voters that are back, but empty or damaged. This node may be one.
fn voters_without_data(node: &Node) -> Vec<NodeId> {
    let raft = node.raft();
    let is_here = |id| id == raft.id() || node.is_connected(id);
    let is_lost = |id: &NodeId| {
        (is_here(*id) && raft.is_known_as_damaged(*id)) || node.empty_voters().any(|it| it == *id)
    };
    raft.membership().voters().filter(is_lost).collect()
}

fn names(node: &Node, ids: &[NodeId]) -> String {
    ids.iter().map(|id| why::called(node, *id)).collect::<Vec<_>>().join(" and ")
}

/// Too few voters have their data. Perhaps nobody else has what the others knew. Only a person can say
/// that it is lost.
pub fn waits_for_lost_disks(config: &Config, node: &Node) -> Option<String> {
    let raft = node.raft();
    if raft.leader().is_some() || !raft.membership().contains(raft.id()) {
        return None;
    }
    let (voters, lost) = (raft.membership().voter_count(), voters_without_data(node));
    let state =
        if node.empty_voters().count() == lost.len() { "empty" } else { "empty or damaged" };
    (voters - lost.len() < quorum::majority(voters)).then(|| {
        format!(
            "for the data of {}, whose disks are {state}: without it there is no majority of the \
             {voters} voters. Start them with their data; if it is lost for good, {}",
            names(node, &lost),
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
    let (voters, lost) = (raft.membership().voter_count(), voters_without_data(node));
    let is_missing =
        |id: &NodeId| *id != raft.id() && !node.is_connected(*id) && !lost.contains(id);
    let missing: Vec<NodeId> = raft.membership().voters().filter(is_missing).collect();
    if missing.is_empty() {
        let ahead = lost.into_iter().find(|id| raft.is_damaged_and_ahead(*id));
        let name = why::called(node, ahead.filter(|_| best_survivor(node) == Some(raft.id()))?);
        return Some(format!(
            "for {name}, which is damaged, and has writes that the others have lost in their crash. \
             To go on without those writes, stop {name}, move its directory aside, and start it"
        ));
    }
    let advice = if voters - missing.len() - lost.len() >= quorum::majority(voters) {
        "start that voter with an empty directory. If no machine is left for it, "
    } else {
        ""
    };
    Some(format!(
        "for {}, or for any voter that has not crashed: with appendfsync everysec, those that have may \
         lack the last writes. If a missing voter's data is lost for good, {advice}{}",
        names(node, &missing),
        how_to_recover(config, node)
    ))
}

fn connected_members(node: &Node) -> impl Iterator<Item = NodeId> {
    node.raft().membership().members.keys().copied().filter(|id| node.is_connected(*id))
}

fn best_survivor(node: &Node) -> Option<NodeId> {
    node.raft().best_survivor(connected_members(node))
}

/// The whole command, and the one node for it.
fn how_to_recover(config: &Config, node: &Node) -> String {
    let (raft, membership) = (node.raft(), node.raft().membership());
    if connected_members(node).chain([raft.id()]).all(|id| raft.is_known_as_damaged(id)) {
        return "restore a backup into a new cluster".to_owned();
    }
    let Some(best) = best_survivor(node) else {
        return "recover only one node: the undamaged one whose log goes furthest".to_owned();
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
    // `srvraft recover` refuses while a majority of the others answers.
    let answers =
        |id: &NodeId| *id != best && membership.is_voter(*id) && !raft.is_known_as_damaged(*id);
    let answering = connected_members(node).chain([raft.id()]).filter(answers).count();
    let is_refused = answering >= quorum::majority(membership.voter_count());
    let first = if is_refused { "stop the other nodes, and " } else { "" };
    format!("{first}run this where {name} runs, and at no other node: {command}")
}
