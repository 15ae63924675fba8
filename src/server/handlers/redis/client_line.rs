//! The line that describes a client in `CLIENT INFO`, `CLIENT LIST` and `ACL LOG`, at every port.
//!
//! Libraries fail if a field is missing, so the line has all fields of Redis 8.4, in their order.

use super::clients::ClientInfo;
use super::{RedisHandler, RedisState};
use crate::admission::memory::CONNECTION_BYTES;
use raftkv_logging::clean;
use raftkv_net::{ConnId, SocketUsage};
use raftkv_protocol::redis::resp::Version;
use std::time::Instant;

/// What the line shows besides a [`ClientInfo`]. The default is a client that has and does nothing.
#[derive(Debug, Default)]
pub struct ClientActivity {
    pub is_monitor: bool,
    pub is_blocked: bool,
    pub channels: usize,
    pub patterns: usize,
    pub shard_channels: usize,
    /// The commands of its open transaction.
    pub queued: Option<usize>,
    pub watches: usize,
    pub transaction_bytes: usize,
    /// Replies that wait for an earlier one.
    pub held_bytes: usize,
    pub kept_bytes: usize,
    /// What `CLIENT GETREDIR` says, if the client can have tracking.
    pub redirect: Option<i64>,
    pub socket: SocketUsage,
}

impl RedisHandler {
    /// A caller that takes in an answer of the node cannot see the socket, and gives the default.
    #[cold]
    pub fn line(
        &self,
        conn: ConnId,
        redis: &RedisState,
        socket: SocketUsage,
        now: Instant,
    ) -> String {
        let activity = ClientActivity {
            is_monitor: self.is_monitor,
            is_blocked: redis.blocking.is_blocked(self),
            channels: self.subscriptions.channels,
            patterns: self.subscriptions.patterns,
            shard_channels: self.subscriptions.shard_channels,
            queued: self.collected.queued(),
            watches: self.collected.watches(),
            transaction_bytes: self.collected.kept_bytes(),
            held_bytes: self.held_bytes(),
            kept_bytes: self.kept_bytes(),
            redirect: Some(redis.tracking().redirect_id(conn)),
            socket,
        };
        self.info.line(self.info.login.name(), &activity, now)
    }
}

impl ClientInfo {
    /// The line has no end. Some fields are always 0: arguments stay in the inbox, replies form no list,
    /// and there is one thread.
    #[cold]
    pub fn line(&self, user: &str, activity: &ClientActivity, now: Instant) -> String {
        let ClientActivity { channels, patterns, shard_channels, watches, socket, .. } = activity;
        let unread = socket.outbox_bytes + activity.held_bytes;
        format!(
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={channels} \
             psub={patterns} ssub={shard_channels} multi={} watch={watches} qbuf={} qbuf-free={} \
             argv-mem=0 multi-mem={} rbs={capacity} rbp={capacity} obl={} oll=0 omem={unread} \
             tot-mem={} events={} cmd={} user={} redir={} resp={} lib-name={} lib-ver={} io-thread=0 \
             tot-net-in={} tot-net-out={} tot-cmds={}",
            self.id,
            self.remote,
            self.local.map_or(String::new(), |local| local.to_string()),
            socket.descriptor.unwrap_or(-1),
            self.name,
            now.saturating_duration_since(self.since).as_secs(),
            now.saturating_duration_since(self.last_command_at).as_secs(),
            self.flags(activity),
            self.db,
            activity.queued.map_or(-1, |queued| queued as i64),
            socket.inbox_bytes,
            socket.inbox_capacity_bytes.saturating_sub(socket.inbox_bytes),
            activity.transaction_bytes,
            socket.outbox_bytes,
            CONNECTION_BYTES + socket.inbox_bytes + unread + activity.kept_bytes,
            if socket.outbox_bytes > 0 { "rw" } else { "r" },
            // An unknown subcommand may have any bytes, and libraries split the line at these.
            clean(&self.command.to_string()).replace([' ', '='], "_"),
            clean(user),
            activity.redirect.unwrap_or(-1),
            if self.version == Version::Resp3 { 3 } else { 2 },
            self.library_name,
            self.library_version,
            socket.received_bytes,
            socket.sent_bytes,
            self.commands,
            capacity = socket.outbox_capacity_bytes,
        )
    }

    fn flags(&self, activity: &ClientActivity) -> String {
        let marks = [
            (activity.is_monitor, 'O'),
            (activity.channels + activity.patterns + activity.shard_channels > 0, 'P'),
            (activity.queued.is_some(), 'x'),
            (activity.is_blocked, 'b'),
            (self.caching.is_some(), 't'),
            (self.is_broadcast, 'B'),
            (activity.socket.is_unix, 'U'),
            (self.read_only, 'r'),
            (self.no_evict, 'e'),
            (self.no_touch, 'T'),
        ];
        let flags: String = marks.iter().filter(|(is, _)| *is).map(|(_, mark)| mark).collect();
        if flags.is_empty() { "N".to_owned() } else { flags }
    }
}
