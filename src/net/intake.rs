//! Limits the bytes that all clients together have sent and nobody has processed yet: incomplete
//! requests, and those that wait.
//!
//! Each client may have a long request under way, and ten thousand clients with half a request each
//! would need too much memory. So from half of the limit on, a client is read only up to [`FEW_BYTES`],
//! which is enough for small requests. Clients with longer ones wait in a queue.
//!
//! The first few in the queue get a grant. They are read on until the caller consumes something, so some
//! request always completes, whatever the others do. A client that does not complete its request is
//! closed after the silent timeout, if others wait.

use super::connection::Phase;
use super::{ConnId, Net};
use log::warn;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Bytes that each client may always have in its inbox, however much the others have. A client with a
/// grant gets this many more at a time, so no more than this is read beyond its request.
const FEW_BYTES: usize = 4 * 1024;
/// While the part for grants is still free, it gets a quarter of what it has sent, up to this many.
/// A small limit has one grant, and
/// a long request would take hundreds of turns.
const GRANTED_BYTES: usize = 64 * 1024;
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
    max: usize,
    /// The most bytes of one client.
    inbox_max: usize,
    pub(super) bytes: usize,
    /// Clients that have more to send.
    waiting: VecDeque<ConnId>,
    /// Clients with a grant, and since when.
    turns: Vec<(ConnId, Instant)>,
    pub(super) closed: u64,
    /// Memory is short for other reasons.
    pub(super) is_short: bool,
    /// The log file says already that clients have to wait.
    told: bool,
}

impl Intake {
    /// `max`: bytes of all clients; `inbox_max`: of one.
    pub(super) fn new(max: usize, inbox_max: usize) -> Intake {
        Intake {
            max,
            inbox_max,
            bytes: 0,
            waiting: VecDeque::new(),
            turns: Vec::new(),
            closed: 0,
            is_short: false,
            told: false,
        }
    }

    /// The most grants at the same time.
    fn turns_max(&self) -> usize {
        (self.max / TURNS_PART / self.inbox_max.max(1)).max(1)
    }

    /// Bytes that a client with a grant is read at a time.
    fn step_bytes(&self) -> usize {
        let has_room = !self.is_short && self.bytes < self.max - self.max / TURNS_PART;
        if has_room { GRANTED_BYTES } else { FEW_BYTES }
    }

    fn is_scarce(&self) -> bool {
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
    pub(crate) fn limit_unserved(&mut self, bytes_max: usize) {
        self.intake.max = bytes_max;
    }

    /// Reads from a paused client that does not read its replies, as long as there is memory to spare.
    pub(crate) fn read_ahead_if_stuck(&mut self, conn: ConnId) {
        if self.idle_time(conn) >= STUCK_TIME
            && self.open(conn).is_some_and(|it| !it.outbox.is_empty())
        {
            self.read_ahead(conn);
        }
    }

    /// Reads from a paused client, as long as there is memory to spare.
    pub(crate) fn read_ahead(&mut self, conn: ConnId) {
        if !self.intake.is_scarce()
            && let Some(connection) = self.open(conn)
        {
            connection.is_read_ahead = true;
            self.list_readable(conn);
        }
    }

    /// Whether bytes have arrived that are not consumed, even if they are still in the socket.
    pub(crate) fn has_unread(&self, conn: ConnId) -> bool {
        self.known(conn).is_some_and(|it| it.has_unread())
    }

    /// While this holds, replies leave only when the client has sent more. So one that waits for them
    /// falls silent, and one that does not wait is hardly delayed.
    pub(crate) fn delay_last_replies(&mut self, conn: ConnId, delays_replies: bool) {
        let Some(connection) = self.open(conn) else { return };
        if std::mem::replace(&mut connection.delays_replies, delays_replies) && !delays_replies {
            self.mark_dirty(conn);
        }
    }

    /// Whether bytes have come in bulk in the last `time`, as those of a long pipeline do.
    pub(crate) fn has_sent_bulk_within(&self, conn: ConnId, time: Duration) -> bool {
        self.known(conn).and_then(|it| it.bulk_read_at).is_some_and(|at| self.now < at + time)
    }

    /// For how long nothing has come or gone.
    pub(crate) fn idle_time(&self, conn: ConnId) -> Duration {
        self.known(conn)
            .map_or(Duration::ZERO, |it| self.now.saturating_duration_since(it.active_at))
    }

    /// Memory is short: long messages take turns, even below the limit.
    pub fn be_short_of_memory(&mut self, is_short: bool) {
        self.intake.is_short = is_short;
    }

    /// Whether the caller has memory for the request that this client is sending, and takes its bytes
    /// out of the inbox as they come. Then the client does not wait for the others.
    pub(crate) fn set_provided_for(&mut self, conn: ConnId, is_provided_for: bool) {
        let Some(connection) = self.get(conn) else { return };
        connection.is_provided_for = is_provided_for;
        if is_provided_for && std::mem::take(&mut connection.withheld) {
            self.intake.waiting.retain(|waiting| *waiting != conn);
            self.list_readable(conn);
        }
    }

    pub(crate) fn has_grant(&self, conn: ConnId) -> bool {
        self.known(conn).is_some_and(|it| it.has_turn)
    }

    /// Like [`Net::pause_reading`], but the client keeps its grant, whose time begins anew. If the grant
    /// went round, all long requests would grow side by side, and none would complete.
    pub(crate) fn pause_with_grant(&mut self, conn: ConnId) {
        let Some(connection) = self.open(conn) else { return };
        connection.paused = true;
        if let Some((_, since)) = self.intake.turns.iter_mut().find(|(it, _)| *it == conn) {
            *since = self.now;
        }
    }

    /// Clients that were closed because they did not complete their requests while others waited.
    pub fn unserved_closed(&self) -> u64 {
        self.intake.closed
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
        let (is_scarce, step_bytes) = (self.intake.is_scarce(), self.intake.step_bytes());
        let Some(connection) = self.get(conn) else { return 0 };
        if !is_scarce || connection.peer.is_some() || connection.phase != Phase::Open {
            return budget;
        }
        if std::mem::take(&mut connection.is_read_ahead) {
            return 0;
        }
        if connection.is_provided_for && connection.inbox.bytes().len() < GRANTED_BYTES {
            return budget.min(GRANTED_BYTES);
        }
        let few = match connection.has_turn {
            true => step_bytes.min(FEW_BYTES.max(connection.inbox.bytes().len() / 4)),
            false => FEW_BYTES.saturating_sub(connection.inbox.bytes().len()),
        };
        if few == 0 && connection.wants_reading() {
            connection.withheld = true;
            self.intake.waiting.push_back(conn);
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

    /// Gives grants to waiting clients, as far as there is room.
    pub(super) fn admit(&mut self) {
        let timeout = self.config.silent_timeout;
        self.end_turns(timeout);
        let is_scarce = self.intake.is_scarce();
        self.intake.told &= is_scarce;
        while !is_scarce || self.intake.turns.len() < self.intake.turns_max() {
            let Some(conn) = self.intake.waiting.pop_front() else { break };
            let now = self.now;
            let Some(connection) = self.get(conn) else { continue };
            connection.withheld = false;
            connection.active_at = now;
            // A paused client joins the queue again when reading resumes.
            if is_scarce && connection.wants_reading() {
                connection.has_turn = true;
                self.intake.turns.push((conn, now));
                self.sweep_no_later_than(now + timeout);
            }
            self.list_readable(conn);
        }
    }

    fn end_turns(&mut self, timeout: Duration) {
        let mut turns = std::mem::take(&mut self.intake.turns);
        let others_wait = !self.intake.waiting.is_empty();
        let is_scarce = self.intake.is_scarce();
        turns.retain(|(conn, since)| {
            let now = self.now;
            let Some(connection) = self.get(*conn) else { return false };
            let is_stalled = others_wait && now >= *since + timeout;
            // A paused client is not at fault.
            connection.has_turn &= is_scarce && !(is_stalled && connection.paused);
            let is_over = !connection.has_turn;
            if !is_over && is_stalled {
                self.close_stalled(*conn);
            }
            !is_over && !is_stalled
        });
        self.intake.turns = turns;
    }

    fn close_stalled(&mut self, conn: ConnId) {
        let Some(connection) = self.get(conn) else { return };
        let bytes = connection.inbox.bytes().len();
        let seconds = super::seconds(self.config.silent_timeout);
        let reason = format!("its request of more than {bytes} bytes did not end within {seconds}");
        self.intake.closed += 1;
        if !std::mem::replace(&mut self.intake.told, true) {
            let (all, max) = (self.intake.bytes, self.intake.max);
            warn!(
                "clients are closed whose long requests do not end while others wait: all clients \
                 together have sent {all} bytes that are not served, the limit is {max}"
            );
        }
        self.lose(conn, false, &reason);
    }
}
