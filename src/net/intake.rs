//! Limits the bytes that all clients together have sent and nobody has processed yet: incomplete
//! requests, and those that wait.
//!
//! Each client may have a long request under way, and ten thousand clients with half a request each
//! would need too much memory. So from half of the limit on, a client is read only up to [`FEW_BYTES`],
//! which is enough for small requests. Clients with longer ones wait for a grant (`grants.rs`).

use super::connection::Phase;
use super::{ConnId, Net};
use std::time::Duration;

/// Bytes that each client may always have in its inbox, however much the others have. A client with a
/// grant gets this many more at a time, so no more than this is read beyond its request.
const FEW_BYTES: usize = 4 * 1024;
/// The same for a client for whose request the caller has memory.
const PROVIDED_BYTES: usize = 64 * 1024;
/// The queue is used from the limit divided by this on.
const FREE_PART: usize = 2;
/// All clients with a grant together may use the limit divided by this, each for the longest request.
/// The rest of the limit is for the few bytes of every client, and for bytes that arrive in the turn in
/// which the queue begins.
const TURNS_PART: usize = 4;
/// A client whose socket has taken nothing for this long does not read its replies.
const STUCK_TIME: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct Intake {
    pub(super) max: usize,
    /// The most bytes of one client.
    inbox_max: usize,
    pub(super) bytes: usize,
    /// Memory is short for other reasons.
    pub(super) is_short: bool,
}

impl Intake {
    /// `max`: bytes of all clients; `inbox_max`: of one.
    pub(super) fn new(max: usize, inbox_max: usize) -> Intake {
        Intake { max, inbox_max, bytes: 0, is_short: false }
    }

    /// The most grants at the same time.
    pub(super) fn grants_max(&self) -> usize {
        (self.max / TURNS_PART / self.inbox_max.max(1)).max(1)
    }

    pub(super) fn is_scarce(&self) -> bool {
        self.is_short || self.bytes >= self.max / FREE_PART
    }
}

impl Net {
    /// Bytes of all clients that were read and not consumed.
    pub fn clients_unserved(&self) -> usize {
        self.intake.bytes
    }

    /// Bytes that wait to be sent to all clients, as of the last push.
    pub fn clients_unsent(&self) -> usize {
        self.clients_unsent
    }

    /// Like `clients_unsent`, but for each connection.
    pub fn unsent_by_client(&self) -> impl Iterator<Item = (ConnId, usize)> {
        self.connections.iter().map(|(_, known)| (known.id, known.counted_unsent))
    }

    /// The memory of the buffers of all clients, in bytes.
    pub fn clients_held(&self) -> usize {
        self.clients_held
    }

    /// Like `clients_held`, but for all peers.
    pub fn peers_held(&self) -> usize {
        self.peers_held
    }

    /// The memory of the buffers of each connection, of clients and peers.
    pub fn held_by_connection(&self) -> impl Iterator<Item = (ConnId, usize)> {
        self.connections.iter().map(|(_, known)| (known.id, known.counted_held))
    }

    /// Changes what all clients together may have sent that is not consumed.
    pub fn limit_unserved(&mut self, bytes_max: usize) {
        self.intake.max = bytes_max;
    }

    /// Reads from a paused client that does not read its replies, as long as there is memory to spare.
    pub fn read_ahead_if_stuck(&mut self, conn: ConnId) {
        if self.idle_time(conn) >= STUCK_TIME
            && self.open(conn).is_some_and(|it| !it.outbox.is_empty())
        {
            self.read_ahead(conn);
        }
    }

    /// Reads from a paused client, as long as there is memory to spare.
    pub fn read_ahead(&mut self, conn: ConnId) {
        if !self.intake.is_scarce()
            && let Some(connection) = self.open(conn)
        {
            connection.is_read_ahead = true;
            self.list_readable(conn);
        }
    }

    /// Whether bytes have arrived that are not consumed, even if they are still in the socket.
    pub fn has_unread(&self, conn: ConnId) -> bool {
        self.known(conn).is_some_and(|it| it.has_unread())
    }

    /// While this holds, replies leave only when the client has sent more. So one that waits for them
    /// falls silent, and one that does not wait is hardly delayed.
    pub fn delay_last_replies(&mut self, conn: ConnId, delays_replies: bool) {
        let Some(connection) = self.open(conn) else { return };
        if std::mem::replace(&mut connection.delays_replies, delays_replies) && !delays_replies {
            self.mark_dirty(conn);
        }
    }

    /// Whether bytes have come in bulk in the last `time`, as those of a long pipeline do.
    pub fn has_sent_bulk_within(&self, conn: ConnId, time: Duration) -> bool {
        self.known(conn).and_then(|it| it.bulk_read_at).is_some_and(|at| self.now < at + time)
    }

    /// Whether the caller has let go of the connection, but the other side has not closed it yet.
    pub fn is_lingering(&self, conn: ConnId) -> bool {
        let known = self.known(conn).filter(|it| !it.is_closed());
        known.is_some_and(|it| matches!(it.phase, Phase::Flushing | Phase::Lingering))
    }

    /// For how long nothing has come.
    pub fn time_since_input(&self, conn: ConnId) -> Duration {
        self.known(conn).map_or(Duration::ZERO, |it| self.now.saturating_duration_since(it.read_at))
    }

    /// For how long nothing has come or gone.
    pub fn idle_time(&self, conn: ConnId) -> Duration {
        self.known(conn)
            .map_or(Duration::ZERO, |it| self.now.saturating_duration_since(it.active_at))
    }

    /// Memory is short: long messages take turns, even below the limit.
    pub fn be_short_of_memory(&mut self, is_short: bool) {
        self.intake.is_short = is_short;
    }

    /// Whether the caller has memory for the request that this client is sending, and takes its bytes
    /// out of the inbox as they come. Then the client does not wait for the others.
    pub fn set_provided_for(&mut self, conn: ConnId, is_provided_for: bool) {
        let Some(connection) = self.get(conn) else { return };
        connection.is_provided_for = is_provided_for;
        if is_provided_for {
            self.stop_awaiting_grant(conn);
        }
    }

    /// For how long nothing has come or gone. `None` if this node does not read from the connection now.
    pub fn silence(&self, conn: ConnId) -> Option<Duration> {
        let connection = self.known(conn)?;
        let is_read = !connection.paused && !connection.withheld;
        is_read.then(|| self.now.saturating_duration_since(connection.active_at))
    }

    /// How many of `budget` bytes to read from a connection now. Puts the connection into the queue if
    /// it has to wait.
    pub(super) fn intake(&mut self, conn: ConnId, budget: usize) -> usize {
        let is_scarce = self.intake.is_scarce();
        let Some(connection) = self.get(conn) else { return 0 };
        if !is_scarce || connection.peer.is_some() || connection.phase != Phase::Open {
            return budget;
        }
        if std::mem::take(&mut connection.is_read_ahead) {
            return 0;
        }
        if connection.is_provided_for && connection.inbox.bytes().len() < PROVIDED_BYTES {
            return budget.min(PROVIDED_BYTES);
        }
        let few = match connection.has_turn {
            true => FEW_BYTES,
            false => FEW_BYTES.saturating_sub(connection.inbox.bytes().len()),
        };
        if few == 0 && connection.wants_reading() {
            self.await_grant(conn);
        }
        budget.min(few)
    }

    /// The inbox of a connection has changed.
    pub(super) fn count_buffers(&mut self, conn: ConnId) {
        if let Some(connection) = self.connections.get_mut(conn.slot as usize) {
            connection.count_unserved(&mut self.intake.bytes);
        }
        self.count_held(conn);
    }

    /// The memory of its buffers may have changed. The idle memory of all clients together is bounded.
    pub(super) fn count_held(&mut self, conn: ConnId) {
        let known = self.connections.get_mut(conn.slot as usize);
        let Some(connection) = known.filter(|known| known.id == conn && !known.is_closed()) else {
            return;
        };
        let (mut held, mut idle) = connection.held();
        let (counted, was_idle) = (connection.counted_held, connection.counted_kept);
        if (held, idle) == (counted, was_idle) {
            return;
        }
        if idle > 0 && self.kept_bytes - was_idle + idle > self.config.kept_bytes_max {
            connection.inbox.give_back();
            connection.outbox.give_back();
            (held, idle) = connection.held();
        }
        (connection.counted_held, connection.counted_kept) = (held, idle);
        self.kept_bytes = self.kept_bytes - was_idle + idle;
        let is_peer = connection.peer.is_some();
        let all = if is_peer { &mut self.peers_held } else { &mut self.clients_held };
        *all = *all - counted + held;
    }
}
