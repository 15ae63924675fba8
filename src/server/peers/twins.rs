//! Which nodes get a connection, besides what [`hello`](raftkv_protocol::binary::hello) demands of them.

use super::Peers;
use raftkv_node::Standing;
use raftkv_protocol::binary::hello::{Refused, RefusedCode};
use raftkv_raft::{NodeId, node_id};
use std::time::{Duration, Instant};

/// The most connected nodes that are no members. One more is refused until there is room.
pub const STRANGERS_MAX: usize = 32;
/// After this silence a process gives way to another one of its name.
const TWIN_PATIENCE: Duration = Duration::from_secs(2);

impl Peers {
    pub(super) fn judge_place(
        &self,
        node: u64,
        incarnation: u64,
        standing: Standing,
        now: Instant,
    ) -> Result<(), Refused> {
        self.judge_twin(node, incarnation, standing, now)?;
        self.judge_crowd(node, incarnation)
    }

    /// Two processes with one name would replace each other's connection for ever. A member always
    /// comes first, or it would count as lost. Otherwise the process that is connected and heard
    /// keeps its place.
    pub(super) fn judge_twin(
        &self,
        peer: u64,
        incarnation: u64,
        standing: Standing,
        now: Instant,
    ) -> Result<(), Refused> {
        let Some(link) = self.peers.get(&peer) else { return Ok(()) };
        let newcomer = node_id(peer, incarnation);
        let Some(present) = link.id.filter(|id| *id != newcomer && link.conn.is_some()) else {
            return Ok(());
        };
        let gives_way =
            match [self.belongs(newcomer, standing), self.belongs(present, link.standing)] {
                [true, false] => true,
                // Followers have nothing to say to each other. Only the leader can find out that it
                // hangs.
                [false, true] if !self.leads => false,
                // Before there was a leader, nobody had asked it anything.
                _ => now >= link.heard_at.max(self.leader.1) + TWIN_PATIENCE,
            };
        if gives_way {
            return Ok(());
        }
        let reason = format!(
            "another process runs under the name {}, with another data directory: stop one of them",
            link.name
        );
        Err(Refused { code: RefusedCode::Incarnation, reason })
    }

    /// Whether a node is a member. A leader knows all of them. Another node may be behind, and
    /// believes the node itself.
    pub(super) fn belongs(&self, id: NodeId, standing: Standing) -> bool {
        let says_so = match (standing, self.welcome.standing) {
            (Standing::Member { cluster_id }, Standing::Member { cluster_id: ours }) => {
                cluster_id == ours
            }
            (standing, _) => matches!(standing, Standing::Member { .. }),
        };
        self.membership.contains(id) || (says_so && !self.leads)
    }

    /// Everybody who reaches the port can claim to be a node, so their number is limited.
    fn judge_crowd(&self, node: u64, incarnation: u64) -> Result<(), Refused> {
        let is_known = self.membership.contains(node_id(node, incarnation))
            || self.peers.get(&node).is_some_and(|link| link.is_initial || link.conn.is_some());
        if is_known || self.strangers().count() < STRANGERS_MAX {
            return Ok(());
        }
        let reason = format!("{STRANGERS_MAX} nodes that are no members are connected: try again");
        Err(Refused { code: RefusedCode::Busy, reason })
    }
}
