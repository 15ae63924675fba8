//! Takes what does not travel in the log from the handlers to the other members, and the other way:
//! direct messages, numbers of subscribers, loaded scripts, and the questions of `WAIT`.

use super::Server;
use super::handlers::redis::Outbound;
use raftkv_host as host;
use raftkv_protocol::binary::message::Publication;
use raftkv_raft::NodeId;
use raftkv_wal::Disk;
use std::time::{Duration, Instant};

/// For so long, published messages wait for a member that has not taken the earlier ones.
const CONGESTION_TIMEOUT: Duration = Duration::from_secs(2);

impl<D: Disk> Server<D> {
    /// Call this before requests and answers go to other members. A message must be ahead of the answer
    /// to the script that has published it, and of the later writes of its client. Only a burst that
    /// does not fit into a member's queue falls behind them, because it would be lost otherwise.
    #[inline]
    pub(super) fn send_published(&mut self) {
        while self.handlers.redis.has_published() {
            // The turn may have begun seconds ago, and messages of that age would be given up at once.
            let now = host::now();
            self.replica.inputs().spread_commit();
            let mut unsent = self.handlers.redis.take_published().into_iter();
            let mut bytes: usize = unsent.as_slice().iter().map(Outbound::bytes).sum();
            while let Some(outbound) = unsent.next() {
                if let Some(since) = self.peers.congested_since() {
                    if now < since + CONGESTION_TIMEOUT && bytes <= self.admission.spare_bytes() / 4
                    {
                        return self
                            .handlers
                            .redis
                            .send_later([outbound].into_iter().chain(unsent));
                    }
                    self.handlers.redis.note_missed_message();
                }
                bytes -= outbound.bytes();
                self.send_outbound(outbound, now);
            }
        }
    }

    fn send_outbound(&mut self, outbound: Outbound, now: Instant) {
        match outbound {
            Outbound::ToAll(publication) => self.peers.publish(&mut self.net, &publication, now),
            Outbound::Through(peer, publication) => {
                if !self.peers.relay(&mut self.net, peer, &publication, now) {
                    self.handlers.redis.publish_to_all(publication, &mut self.admission);
                }
            }
        }
    }

    /// Call this, too, before requests and answers go to other members.
    #[inline]
    pub(super) fn share_scripts(&mut self, now: Instant) {
        let scripts = &self.handlers.redis.scripts;
        if scripts.news_after((0, 0)).is_some() {
            self.peers.share_scripts(&mut self.net, |told| scripts.news_after(told), now);
        }
    }

    /// Call this, too, before requests and answers go to other members.
    #[inline]
    pub(super) fn share_subscribers(&mut self) {
        let subscribers = self.handlers.redis.pubsub_mut();
        if subscribers.has_any_to_share() || self.peers.owes_subscribers() {
            let changed = subscribers.take_changed();
            let (all, count_of) =
                (|| subscribers.shared_topics(), |it: &_| subscribers.count_here(it));
            self.peers.share_subscribers(&mut self.net, &changed, all, count_of);
        }
    }

    /// Once a turn: caches, watches and notifications at a follower wait until it learns of a commit.
    #[inline]
    pub(super) fn share_listeners(&mut self) {
        let Server { handlers, peers, net, replica, .. } = self;
        let watches = handlers.etcd.watches().len() + handlers.streams.len();
        let own = watches > 0 || handlers.redis.has_key_listeners();
        peers.share_listeners(net, own, |peer| replica.inputs().send_commit_to(peer));
    }

    /// Once a turn: serves the clients that are in `WAIT`, at this node and at others.
    #[inline]
    pub(super) fn share_durability(&mut self, now: Instant) {
        let awaited = self.handlers.redis.replica_waits.awaited();
        if awaited.is_none() && !self.peers.owes_durability() {
            return;
        }
        let Server { handlers, peers, net, replica, .. } = self;
        // Until an entry is applied, the disk may have another one in its place.
        let held =
            replica.node().raft().log().durable_index().min(replica.node().machine().applied());
        peers.share_durability(net, awaited.unwrap_or(0), held);
        let holders = |index| peers.holders_of(index) + usize::from(held >= index);
        let (redis, clients) = (&mut handlers.redis, &mut handlers.all.redis());
        for conn in redis.replica_waits.answer(clients, holders, redis.is_closed, net, now) {
            self.admission.note(conn);
            self.close_if_done(conn);
        }
    }

    pub(super) fn receive_publication(&mut self, from: NodeId, publication: Publication) {
        if self.peers.is_member(from) {
            self.replica.inputs().spread_commit();
            self.handlers.redis.receive_publication(publication, &mut self.admission);
        }
    }
}
