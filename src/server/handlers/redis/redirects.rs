//! `MOVED` in cluster mode. Any node takes any command, so only a node that stops redirects its clients.
//! Without that, they would keep their slot map, and wait at the old address until the node is back.

use super::{RedisHandler, RedisState};
use raftkv_config::parse_host_port;
use raftkv_node::Node;
use raftkv_protocol::redis::hash_slot;
use raftkv_raft::NodeId;

impl RedisState {
    /// Once a turn while this node stops. `successor`: the other node that leads now.
    pub fn follow_successor(&mut self, node: &Node, successor: Option<NodeId>) {
        let members = &node.raft().membership().members;
        let member = successor.filter(|_| self.is_cluster_mode).and_then(|id| members.get(&id));
        let address = member.and_then(|it| parse_host_port(&it.address).ok());
        // As in Redis, an address of IPv6 has no brackets.
        self.successor = address.map(|(host, port)| format!("{host}:{port}"));
    }
}

impl RedisHandler {
    /// The error that sends this client to the successor. A person at `nc` has no slot map.
    pub(super) fn redirect(&self, state: &RedisState, key: Option<&[u8]>) -> Option<String> {
        let successor = state.successor.as_ref()?;
        let key = key.filter(|_| state.is_cluster_at(self.info.port) && !self.info.sends_lines)?;
        Some(format!("MOVED {} {successor}", hash_slot(key)))
    }
}
