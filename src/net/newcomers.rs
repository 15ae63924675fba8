//! Accepted connections that are not known to be a client's or a peer's: those that a pool has opened
//! ahead, those amid their first message, and those of HTTP between two requests.
//!
//! As in Redis and etcd, they may be silent for any time. Only a message that has begun must end soon.
//! They cannot lock anybody out, because they do not count as clients, and at the limit of connections
//! the one that has waited longest is closed for a new one.

use super::connection::{Connection, Phase};
use super::{ConnId, Net};
use std::time::Duration;

impl Net {
    /// The connection has sent a valid message, so it is no newcomer any more.
    pub fn mark_spoken(&mut self, conn: ConnId) {
        let Some(connection) = self.open(conn) else { return };
        connection.deadline = None;
        if let Some(peer) = connection.peer {
            self.dialer.spoken(peer);
        }
        self.forget_newcomer(conn);
    }

    /// The connection must send a valid message within the silent timeout.
    pub fn await_words(&mut self, conn: ConnId) {
        self.start_silent_timeout(conn);
    }

    /// The connection is closed after the silent timeout, unless its deadline is cleared before.
    pub(super) fn start_silent_timeout(&mut self, conn: ConnId) {
        let (now, configured) = (self.now, self.config.silent_timeout);
        let Some(connection) = self.open(conn) else { return };
        let deadline = now + connection.silent_timeout(configured);
        connection.deadline = Some(deadline);
        self.sweep_no_later_than(deadline);
    }

    /// The connection is a newcomer from now on: it was just accepted, or has had its answer over HTTP.
    pub fn await_request(&mut self, conn: ConnId) {
        self.forget_newcomer(conn);
        let now = self.now;
        let Some(connection) = self.open(conn) else { return };
        (connection.newcomer_since, connection.deadline) = (Some(now), None);
        if !connection.is_http_only {
            self.newcomers.insert((now, conn));
        }
        self.time_newcomer(conn, false);
    }

    /// Starts the timeout of a newcomer that has begun a message or a TLS handshake, and stops that of a
    /// handshake that has ended.
    pub(super) fn time_newcomer(&mut self, conn: ConnId, was_handshaking: bool) {
        let newcomer = self.open(conn).filter(|it| it.newcomer_since.is_some());
        let Some(connection) = newcomer else { return };
        if was_handshaking && !connection.is_handshaking() {
            connection.deadline = None;
        }
        let has_begun = connection.is_handshaking() || !connection.inbox.bytes().is_empty();
        if has_begun && connection.deadline.is_none() {
            self.start_silent_timeout(conn);
        }
    }

    pub(super) fn forget_newcomer(&mut self, conn: ConnId) {
        if let Some(since) = self.get(conn).and_then(|it| it.newcomer_since.take()) {
            self.newcomers.remove(&(since, conn));
        }
    }

    /// Open connections of clients and peers that this node accepted, without the newcomers.
    pub fn established(&self) -> usize {
        self.inbound - self.newcomers.len()
    }

    /// Newcomers that have been silent for at least this long.
    pub fn silent_newcomers(&self, timeout: Duration) -> Vec<ConnId> {
        let is_silent = |it: &&Connection| {
            let silence = self.silence(it.id).filter(|_| it.phase == Phase::Open);
            it.newcomer_since.is_some() && silence.is_some_and(|silence| silence >= timeout)
        };
        self.connections.iter().map(|(_, it)| it).filter(is_silent).map(|it| it.id).collect()
    }
}
