//! How long an attempt waits. It tells a slow link from a silent server by the bytes that move.
//!
//! The time that a long message spends on its way does not count towards the total timeout. But a client
//! cannot see the last part of a request arrive: routers, tunnels and proxies hold it. So when the
//! answer to a long request is late, the client asks on a second connection whether the server is there,
//! and waits on if it is. Sending the request again would only lengthen the queue.

use super::connection::{Dial, Lost, ServerSocket};
use std::time::{Duration, Instant};

/// How often a wait checks whether the caller wants to stop.
const SLICE: Duration = Duration::from_millis(50);
/// The slowest link that counts as progress. So a server that trickles bytes cannot hold a call for
/// ever.
const LINK_BYTES_PER_SECOND_MIN: u32 = 4 * 1024;
/// The limit for each step of that second connection, whose bytes queue behind those of the request.
const PRESENCE_TIMEOUT: Duration = Duration::from_secs(3);

/// What bounds an attempt.
pub(super) struct Patience<'a> {
    /// The end of the whole call, if it has one. It moves while bytes do.
    pub total: Option<Instant>,
    /// Whether the caller wants to stop.
    pub stop: &'a mut dyn FnMut() -> bool,
    /// The server to ask whether it is there.
    server: Option<(&'a str, &'a Dial<'a>)>,
    /// When bytes last moved.
    moved_at: Instant,
    /// When the slowest link would have delivered all that was sent.
    delivered_at: Instant,
}

fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / LINK_BYTES_PER_SECOND_MIN
}

impl<'a> Patience<'a> {
    pub fn new(total: Option<Instant>, stop: &'a mut dyn FnMut() -> bool) -> Self {
        let now = Instant::now();
        Patience { total, stop, server: None, moved_at: now, delivered_at: now }
    }

    /// For a request to this server that may be long.
    pub fn towards(self, server: &'a str, dial: &'a Dial<'a>) -> Self {
        Patience { server: Some((server, dial)), ..self }
    }

    /// `limit` from now, or the end of the whole call if that is earlier.
    pub fn until(&self, limit: Duration) -> Instant {
        let end = Instant::now() + limit;
        self.total.map_or(end, |total| total.min(end))
    }

    pub fn note_sent(&mut self, bytes: usize) {
        self.note_moved(bytes);
        self.delivered_at += transfer_time(bytes);
    }

    pub fn note_moved(&mut self, bytes: usize) {
        let now = Instant::now();
        let waited = now - std::mem::replace(&mut self.moved_at, now);
        let credit = waited.min(transfer_time(bytes));
        self.total = self.total.and_then(|total| total.checked_add(credit));
    }

    /// How long the next system call may wait. `until` moves if the link may merely be slow.
    pub fn slice(&mut self, until: &mut Instant, timeout: Duration) -> Result<Duration, Lost> {
        let now = Instant::now();
        if *until <= now && now < self.delivered_at && self.server.is_some() {
            if self.is_server_there() {
                *until = self.until(timeout);
            } else {
                // The answer may have come meanwhile.
                (self.server, *until) = (None, self.until(SLICE));
            }
        }
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(Lost::timed_out(format!("no answer within {timeout:?}")));
        }
        Ok(left.min(SLICE))
    }

    fn is_server_there(&mut self) -> bool {
        let Some((server, dial)) = self.server else { return false };
        let dial = Dial { connect_timeout: dial.connect_timeout.max(PRESENCE_TIMEOUT), ..*dial };
        let mut patience = Patience::new(self.total, &mut *self.stop);
        let socket = ServerSocket::open(server, &dial, &mut patience);
        socket.and_then(|mut socket| socket.hello(&dial, &mut patience)).is_ok()
    }
}
