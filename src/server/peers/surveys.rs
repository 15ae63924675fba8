//! The links as surveys and redirected invalidations need them.

use super::Peers;
use raftkv_net::Net;
use raftkv_protocol::binary::message::{ListenerEvent, Message};
use raftkv_raft::{NodeId, number};
use std::time::Instant;

/// An invalidation that would fill a member's outbox beyond this names no keys, and so means all.
const INVALIDATIONS_BYTES_MAX: usize = 4 * 1024 * 1024;

impl Peers {
    /// The members that are connected, and not silent.
    pub(crate) fn surveyable(&self, now: Instant) -> Vec<NodeId> {
        self.answering_ids(now).filter(|id| self.is_member(*id)).collect()
    }

    /// Both lanes may drop a message, but an event may only be lost together with its connection.
    /// Returns false if the member is not connected.
    pub(crate) fn send_listener_event(
        &mut self,
        net: &mut Net,
        to: NodeId,
        listener: u64,
        mut event: ListenerEvent,
    ) -> bool {
        let Some(link) = self.peers.get_mut(&number(to)).filter(|it| it.id == Some(to)) else {
            return false;
        };
        let waiting = link.conn.map_or(0, |conn| net.outbox_len(conn));
        if let ListenerEvent::Invalidate(keys) = &event
            && waiting + keys.iter().map(Vec::len).sum::<usize>() > INVALIDATIONS_BYTES_MAX
        {
            event = ListenerEvent::InvalidateAll;
        }
        link.send(net, &Message::Listener { listener, event })
    }
}
