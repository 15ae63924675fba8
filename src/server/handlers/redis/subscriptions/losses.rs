//! A subscriber gets every message of the log, or loses its connection. Libraries take that as the sign
//! to subscribe again, and to look up what they may have missed.

use super::PubSub;
use crate::handlers::redis::tracking::INVALIDATION_CHANNEL;
use crate::handlers::table::RedisClients;
use log::warn;
use raftkv_kv::glob;
use raftkv_net::ConnId;
use raftkv_protocol::redis::SENTINEL_CHANNELS;

/// The channels of notifications begin so.
const NOTIFICATION_PREFIX: &[u8] = b"__key";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::handlers::redis) enum Loss {
    Snapshot,
    NoRoom,
    NoLeader,
}

impl Loss {
    pub(super) fn reason(self) -> &'static str {
        match self {
            Loss::Snapshot => "this node has skipped messages by loading a snapshot",
            Loss::NoRoom => "there was no room for the messages that waited to be delivered",
            Loss::NoLeader => "this node has no leader, and so gets no messages",
        }
    }
}

/// Whether only this node itself publishes there, also while it has no leader.
pub(super) fn is_own_channel(name: &[u8]) -> bool {
    name == INVALIDATION_CHANNEL || SENTINEL_CHANNELS.iter().any(|own| own.as_bytes() == name)
}

impl PubSub {
    /// Any message may be missing.
    pub(in crate::handlers::redis) fn lose_all(&mut self, loss: Loss) {
        self.lose_those(loss, |name, is_pattern| is_pattern || !is_own_channel(name));
    }

    /// Any notification may be missing.
    pub(in crate::handlers::redis) fn lose_notifications(&mut self, loss: Loss) {
        self.lose_those(loss, |name, is_pattern| {
            name.starts_with(NOTIFICATION_PREFIX)
                || (is_pattern && NOTIFICATION_PREFIX.starts_with(glob::literal_prefix(name)))
        });
    }

    /// A message of this channel finds no room.
    pub(super) fn lose_message(&mut self, channel: &[u8]) {
        for (conn, _) in self.audience(channel).receivers {
            self.lose(conn, Loss::NoRoom);
        }
    }

    fn lose_those(&mut self, loss: Loss, is_affected: impl Fn(&[u8], bool) -> bool) {
        let is_lost = |conn: &ConnId| self.names(*conn).any(|it| is_affected(it.0, it.1));
        for conn in Vec::from_iter(self.clients.keys().copied().filter(is_lost)) {
            self.lose(conn, loss);
        }
    }

    /// It gets no later message either, which would hide the gap.
    fn lose(&mut self, conn: ConnId, loss: Loss) {
        if self.clients.contains_key(&conn) {
            self.forget(conn);
            self.lost.push((conn, loss));
        }
    }

    pub(super) fn close_lost(&mut self, clients: &mut RedisClients<'_>) {
        if let Some((_, loss)) = self.lost.first() {
            warn!("closing the connections of {} subscribers: {}", self.lost.len(), loss.reason());
            self.lost.drain(..).for_each(|(conn, loss)| clients.close(conn, loss.reason()));
        }
    }
}
