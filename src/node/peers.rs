//! The other nodes to which there is a working connection, and what each has said of itself.

use super::{DiskSpace, SearchState, Standing};
use raftkv_kv::{FeatureLevel, Limits};
use raftkv_raft::{NodeId, number};
use raftkv_util::vec_map::VecMap;

/// Another node, as it introduces itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub id: NodeId,
    pub name: String,
    /// `host:port` where others reach it.
    pub address: String,
    pub standing: Standing,
    /// The longest keys and values that it accepts from clients. `None` if it did not say: a node of
    /// version 0.1.0 that dials does not.
    pub limits: Option<Limits>,
    /// The newest version of the protocol that both sides speak.
    pub version: FeatureLevel,
}

#[derive(Debug, Default)]
pub(super) struct Peers(VecMap<NodeId, Connection>);

#[derive(Debug)]
struct Connection {
    peer: Peer,
    /// Requests up to this id came before this connection.
    since_id: u64,
    /// This node has sent the first entry of the log over this connection.
    has_first_entry: bool,
    /// What this node has said of its own standing over this connection.
    sent_standing: Option<Standing>,
    /// The last status that the peer has sent.
    status: Option<PeerStatus>,
    search_state: SearchState,
    /// This node's own, as the peer knows it.
    sent_search_state: SearchState,
}

/// See [`super::NodeMessage::NodeStatus`].
#[derive(Debug, Clone, Copy)]
pub(super) struct PeerStatus {
    pub disk: DiskSpace,
    pub http_port: u16,
    pub stays_learner: bool,
}

impl Peers {
    /// `last_id`: the id of the newest request so far.
    pub fn connect(&mut self, peer: Peer, last_id: u64) {
        let id = peer.id;
        let connection = Connection {
            peer,
            since_id: last_id,
            has_first_entry: false,
            sent_standing: None,
            status: None,
            search_state: SearchState::default(),
            sent_search_state: SearchState::default(),
        };
        self.0.insert(id, connection);
    }

    pub fn disconnect(&mut self, id: NodeId) {
        self.0.remove(&id);
    }

    pub fn contains(&self, id: NodeId) -> bool {
        self.0.contains_key(&id)
    }

    pub fn get(&self, id: NodeId) -> Option<&Peer> {
        self.0.get(&id).map(|connection| &connection.peer)
    }

    /// In the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Peer> {
        self.0.values().map(|connection| &connection.peer)
    }

    /// The peer with this number, such as 2 for `raft-2`, whatever its id.
    pub fn numbered(&self, at: u64) -> Option<&Peer> {
        self.iter().find(|peer| number(peer.id) == at)
    }

    /// Whether the connection on which a peer's request arrived is still the present one.
    pub fn is_connected_since(&self, id: NodeId, request_id: u64) -> bool {
        self.0.get(&id).is_some_and(|connection| connection.since_id < request_id)
    }

    pub fn status(&self, id: NodeId) -> Option<PeerStatus> {
        self.0.get(&id)?.status
    }

    pub fn set_status(&mut self, id: NodeId, status: PeerStatus) {
        if let Some(connection) = self.0.get_mut(&id) {
            connection.status = Some(status);
        }
    }

    pub fn search_state(&self, id: NodeId) -> Option<SearchState> {
        self.0.get(&id).map(|connection| connection.search_state)
    }

    pub fn set_search_state(&mut self, id: NodeId, state: SearchState) {
        if let Some(connection) = self.0.get_mut(&id) {
            connection.search_state = state;
        }
    }

    /// The peers that do not know this state of this node yet, or all `again`. The caller sends it.
    pub fn take_unaware_of_search(&mut self, state: SearchState, again: bool) -> Vec<NodeId> {
        let unaware = self.0.values_mut().filter_map(|it| {
            let is_new = std::mem::replace(&mut it.sent_search_state, state) != state;
            (is_new || again).then_some(it.peer.id)
        });
        unaware.collect()
    }

    pub fn set_standing(&mut self, id: NodeId, standing: Standing) {
        if let Some(connection) = self.0.get_mut(&id) {
            connection.peer.standing = standing;
        }
    }

    /// Notes that a peer is sent this node's standing. Returns false if it is not connected.
    pub fn note_standing_sent(&mut self, id: NodeId, standing: Standing) -> bool {
        self.0.get_mut(&id).map(|connection| connection.sent_standing = Some(standing)).is_some()
    }

    /// The peers that do not know this standing of this node yet. The caller sends it to them.
    pub fn take_unaware_of(&mut self, standing: Standing) -> impl Iterator<Item = NodeId> {
        self.0.values_mut().filter_map(move |connection| {
            let is_unaware = connection.sent_standing.replace(standing) != Some(standing);
            is_unaware.then_some(connection.peer.id)
        })
    }

    /// The peers that `need` the first entry of the log, and that were not sent it yet unless it is to
    /// be sent `again`. The caller sends it to them.
    pub fn take_lacking_first_entry(
        &mut self,
        again: bool,
        needs: impl Fn(&Peer) -> bool,
    ) -> impl Iterator<Item = NodeId> {
        self.0.values_mut().filter_map(move |connection| {
            let is_due = needs(&connection.peer)
                && (!std::mem::replace(&mut connection.has_first_entry, true) || again);
            is_due.then_some(connection.peer.id)
        })
    }
}
