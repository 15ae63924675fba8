//! `CLUSTER`: the members as one shard of a Redis Cluster, whose master is the leader.
//!
//! Clients give up on a map whose slots have no node, and any node takes any command. So a node without
//! a leader still names a master: itself during an election, and another member once it is cut off or
//! stops.

use super::View;
use super::info::fields;
use super::sentinel::MasterAddress;
use raftkv_protocol::redis::resp::{
    Version, put_array, put_bulk, put_error, put_integer, put_map, put_simple, put_text,
};
use raftkv_protocol::redis::{CLUSTER_MODE_IS_OFF, ClusterQuery, HASH_SLOTS};
use raftkv_raft::{Index, NodeId};
use raftkv_util::sorting;

const LAST_SLOT: u16 = HASH_SLOTS - 1;

/// A member, as this node sees it.
struct ShardNode {
    id: String,
    address: MasterAddress,
    is_master: bool,
    is_myself: bool,
    is_up: bool,
    offset: Index,
}

impl View<'_> {
    pub(super) fn put_cluster(&self, query: &ClusterQuery, version: Version, out: &mut Vec<u8>) {
        if !self.handlers.redis.is_cluster_at(self.port) {
            return put_error(out, CLUSTER_MODE_IS_OFF);
        }
        let nodes = self.shard_nodes();
        let lines = nodes.iter().map(|node| self.node_line(node, &nodes[0]));
        match query {
            ClusterQuery::Asking => put_simple(out, "OK"),
            ClusterQuery::Info => put_text(out, version, &self.cluster_info(nodes.len())),
            ClusterQuery::KeySlot(slot) => put_integer(out, (*slot).into()),
            ClusterQuery::MyId => put_bulk(out, self.run_id(self.node.raft().id()).as_bytes()),
            ClusterQuery::MyShardId => {
                put_bulk(out, format!("{:040x}", self.peers.identity().cluster_id).as_bytes());
            }
            ClusterQuery::Unsupported(name) => {
                let error = format!(
                    "ERR unknown subcommand '{name}'. Try CLUSTER HELP. There is one shard, and RAFT \
                     changes its members and its leader."
                );
                put_error(out, &error);
            }
            _ if nodes.is_empty() => put_error(out, "CLUSTERDOWN this node knows no member yet"),
            ClusterQuery::Nodes => {
                put_text(out, version, &lines.map(|line| line + "\n").collect::<String>());
            }
            ClusterQuery::Replicas(id) => match nodes.iter().find(|node| node.id == *id) {
                None => put_error(out, &format!("ERR Unknown node {id}")),
                Some(node) if node.is_master => {
                    put_array(out, nodes.len() - 1);
                    lines.skip(1).for_each(|line| put_bulk(out, line.as_bytes()));
                }
                Some(_) => put_error(out, "ERR The specified node is not a master"),
            },
            ClusterQuery::Shards => put_shards(&nodes, version, out),
            ClusterQuery::Slots => put_slots(&nodes, version, out),
        }
    }

    /// The master first.
    fn shard_nodes(&self) -> Vec<ShardNode> {
        let raft = self.node.raft();
        let (members, matches) = (&raft.membership().members, raft.match_indexes());
        let leader = raft.leader().filter(|id| *id == raft.id() || self.node.is_connected(*id));
        let sends_away = self.is_stopping || self.node.is_cut_off();
        let master = leader.or_else(|| self.guess_master().filter(|_| sends_away));
        let master = master.unwrap_or(raft.id());
        let is_up = |id: NodeId| {
            id == master || if id == raft.id() { !sends_away } else { self.node.is_connected(id) }
        };
        let nodes = members.iter().filter_map(|(id, member)| {
            Some(ShardNode {
                id: self.run_id(*id),
                address: self.member_address(*id, member)?,
                is_master: *id == master,
                is_myself: *id == raft.id(),
                is_up: is_up(*id),
                offset: self.offset_of(*id, &matches),
            })
        });
        let mut nodes: Vec<ShardNode> = nodes.collect();
        sorting::sort_by_key(&mut nodes, |node| (!node.is_master, !node.is_up));
        // This node may be no member yet.
        if let Some(first) = nodes.first_mut() {
            first.is_master = true;
        }
        nodes
    }

    /// Another member. If this node is cut off, so are the members that it reaches, and the majority is
    /// among the others. Some of those may be down, so the choice changes every second.
    fn guess_master(&self) -> Option<NodeId> {
        let (raft, is_cut_off) = (self.node.raft(), self.node.is_cut_off());
        let mut others: Vec<NodeId> =
            raft.membership().voters().filter(|id| *id != raft.id()).collect();
        let may_serve = |id: &NodeId| self.node.is_connected(*id) != is_cut_off;
        if others.iter().any(may_serve) {
            others.retain(may_serve);
        }
        let place = (self.node.now_ms() / 1000).checked_rem(others.len() as u64)?;
        Some(others[place as usize])
    }

    /// Nodes talk to each other on the port of clients, so that is also the port of the cluster bus.
    fn node_line(&self, node: &ShardNode, master: &ShardNode) -> String {
        let ShardNode { id, address: MasterAddress { host, port }, .. } = node;
        let myself = if node.is_myself { "myself," } else { "" };
        let (fail, link) = if node.is_up { ("", "connected") } else { (",fail", "disconnected") };
        let (role, master, slots) = match node.is_master {
            true => ("master", "-", format!(" 0-{LAST_SLOT}")),
            false => ("slave", &*master.id, String::new()),
        };
        let epoch = self.node.raft().term();
        format!("{id} {host}:{port}@{port} {myself}{role}{fail} {master} 0 0 {epoch} {link}{slots}")
    }

    fn cluster_info(&self, nodes: usize) -> String {
        let raft = self.node.raft();
        let served = if raft.leader().is_some() { HASH_SLOTS } else { 0 };
        let info = fields(&[
            ("cluster_state", &if served > 0 { "ok" } else { "fail" }),
            ("cluster_slots_assigned", &HASH_SLOTS),
            ("cluster_slots_ok", &served),
            ("cluster_slots_pfail", &0),
            ("cluster_slots_fail", &(HASH_SLOTS - served)),
            ("cluster_known_nodes", &nodes),
            ("cluster_size", &1),
            ("cluster_current_epoch", &raft.term()),
            ("cluster_my_epoch", &raft.term()),
        ]);
        info.iter().map(|(name, value)| format!("{name}:{value}\r\n")).collect()
    }
}

/// As in Redis, replicas that are down are left out.
fn put_slots(nodes: &[ShardNode], version: Version, out: &mut Vec<u8>) {
    let listed = || nodes.iter().filter(|node| node.is_master || node.is_up);
    put_array(out, 1);
    put_array(out, 2 + listed().count());
    put_integer(out, 0);
    put_integer(out, LAST_SLOT.into());
    for node in listed() {
        put_array(out, 4);
        put_bulk(out, node.address.host.as_bytes());
        put_integer(out, node.address.port.into());
        put_bulk(out, node.id.as_bytes());
        put_map(out, version, 0);
    }
}

fn put_shards(nodes: &[ShardNode], version: Version, out: &mut Vec<u8>) {
    put_array(out, 1);
    put_map(out, version, 2);
    put_bulk(out, b"slots");
    put_array(out, 2);
    put_integer(out, 0);
    put_integer(out, LAST_SLOT.into());
    put_bulk(out, b"nodes");
    put_array(out, nodes.len());
    for node in nodes {
        let put_words = |out: &mut Vec<u8>, words: &[&str]| {
            words.iter().for_each(|word| put_bulk(out, word.as_bytes()));
        };
        let (host, role) = (&*node.address.host, if node.is_master { "master" } else { "replica" });
        put_map(out, version, 7);
        put_words(out, &["id", &node.id, "port"]);
        put_integer(out, node.address.port.into());
        put_words(out, &["ip", host, "endpoint", host, "role", role, "replication-offset"]);
        put_integer(out, node.offset as i64);
        put_words(out, &["health", if node.is_up { "online" } else { "fail" }]);
    }
}
