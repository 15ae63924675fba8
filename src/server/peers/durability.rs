//! Which members have an entry on their disks. Nodes ask each other only while a client is in `WAIT`.

use super::Peers;
use raftkv_net::Net;
use raftkv_protocol::binary::message::{Durability, Message};
use raftkv_raft::{Index, NodeId, number};

/// The newest index in each of the four directions, on the present connection.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct DurableIndexes {
    asked_of_peer: Index,
    held_by_peer: Index,
    asked_by_peer: Index,
    told_to_peer: Index,
}

impl Peers {
    /// Whether a member may wait for news of this node's disk.
    pub(crate) fn owes_durability(&self) -> bool {
        self.owes_durability
    }

    pub(crate) fn note_durability(&mut self, peer: NodeId, message: Durability) {
        let Some(link) = self.peers.get_mut(&number(peer)) else { return };
        match message {
            Durability::Has(index) => link.traffic.durable.held_by_peer = index,
            Durability::Ask(index) => {
                (link.traffic.durable.asked_by_peer, self.owes_durability) = (index, true);
            }
        }
    }

    /// Asks the others for the entry `awaited`, and tells those who have asked what this node holds.
    pub(crate) fn share_durability(&mut self, net: &mut Net, awaited: Index, held: Index) {
        self.owes_durability = false;
        for link in self.peers.values_mut().filter(|link| link.conn.is_some()) {
            let mut known = link.traffic.durable;
            if awaited > known.asked_of_peer && link.keeps_up(net) {
                known.asked_of_peer = awaited;
                link.send(net, &Message::Durability(Durability::Ask(awaited)));
            }
            if known.told_to_peer < known.asked_by_peer.min(held) && link.keeps_up(net) {
                known.told_to_peer = held;
                link.send(net, &Message::Durability(Durability::Has(held)));
            }
            link.traffic.durable = known;
            self.owes_durability |= known.told_to_peer < known.asked_by_peer;
        }
    }

    /// How many other members are connected, and have said that they have this entry.
    pub(crate) fn holders_of(&self, index: Index) -> usize {
        let members = self.peers.values().filter(|link| {
            link.conn.is_some() && link.id.is_some_and(|id| self.membership.contains(id))
        });
        members.filter(|link| link.traffic.durable.held_by_peer >= index).count()
    }
}
