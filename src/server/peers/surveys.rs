//! The links as surveys and redirected invalidations need them.

use super::Peers;
use super::link::Link;
use raftkv_net::Net;
use raftkv_protocol::binary::message::{ListenerEvent, Message, SaveReport};
use raftkv_raft::{NodeId, number};
use std::time::Instant;

/// An invalidation that would fill a member's outbox beyond this names no keys, and so means all.
const INVALIDATIONS_BYTES_MAX: usize = 4 * 1024 * 1024;

fn shares_saves(link: &Link) -> bool {
    link.traffic.protocol >= Some(14)
}

impl Peers {
    /// The members that are connected, and not silent.
    pub(crate) fn surveyable(&self, now: Instant) -> Vec<NodeId> {
        self.answering_ids(now).filter(|id| self.is_member(*id)).collect()
    }

    /// Whether the member knows the messages about saves, which release 0.9.0 lacks.
    pub(crate) fn shares_saves(&self, member: NodeId) -> bool {
        self.peers.get(&number(member)).is_some_and(shares_saves)
    }

    /// Sends the report to the members that lack it.
    pub(crate) fn share_saves(&mut self, net: &mut Net, report: SaveReport) {
        for link in self.peers.values_mut().filter(|it| it.traffic.sent_saves != Some(report)) {
            if shares_saves(link)
                && link.is_member(&self.membership)
                && link.send(net, &Message::Saves(report))
            {
                link.traffic.sent_saves = Some(report);
            }
        }
    }

    pub(crate) fn note_saves(&mut self, peer: NodeId, report: SaveReport) {
        if let Some(link) = self.peers.get_mut(&number(peer)) {
            link.traffic.saves = Some(report);
            link.traffic.has_reported_saves = true;
        }
    }

    /// The member's last report, and whether further ones can be expected.
    pub(crate) fn saves_of(&self, member: NodeId, now: Instant) -> Option<(SaveReport, bool)> {
        let traffic = &self.peers.get(&number(member))?.traffic;
        let is_answering = self.answering_ids(now).any(|it| it == member);
        Some((traffic.saves?, traffic.has_reported_saves && is_answering))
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
