//! The addresses of members that a client is told.
//!
//! A single node that listens on every address has only guessed its own, 127.0.0.1. A client on another
//! machine or in another container would dial itself, so it is told where it has reached the node.

use super::View;
use raftkv_raft::NodeId;
use std::net::SocketAddr;

impl View<'_> {
    /// `listed` is the address in the list of members.
    pub(super) fn address_for_client(&self, id: NodeId, listed: &str) -> String {
        let raft = self.node.raft();
        if id != raft.id() {
            return listed.to_owned();
        }
        let asking = self.asking.filter(|_| self.handlers.is_address_guessed);
        match asking.and_then(|conn| self.net.reached_addr(conn)) {
            // A socket for both versions of IP shows an address of version 4 as one of version 6.
            Some(reached) => {
                let main_port = self.net.local_addr().port();
                SocketAddr::new(reached.ip().to_canonical(), main_port).to_string()
            }
            // Just after a start, the list still has the address of the start before.
            None if raft.membership().members.len() == 1 => self.config.advertise.clone(),
            None => listed.to_owned(),
        }
    }

    pub(super) fn own_address_for_client(&self) -> String {
        let raft = self.node.raft();
        let own = raft.membership().members.get(&raft.id());
        self.address_for_client(raft.id(), own.map_or(&self.config.advertise, |it| &it.address))
    }
}
