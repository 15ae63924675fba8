//! How long an attempt waits. It tells a slow link from a silent server by the bytes that move.
//!
//! The time that a long message spends on its way does not count towards the total timeout. But a client
//! cannot see the last part of a request arrive: routers, tunnels and proxies hold it. And a long write
//! may keep its leader too busy to answer anybody. Sending the request again would only add to that. So
//! when the answer to a long request is late, the client asks the servers who leads, and waits on unless
//! another one does.

use super::call::{BACKOFF_MAX, leader_of};
use super::connection::{Dial, Lost, ServerConnection};
use raftkv_kv::{Answer, FailureCode, Request};
use raftkv_protocol::binary::client::{ReplyBody, RequestBody};
use std::time::{Duration, Instant};

/// How often a wait checks whether the caller wants to stop.
const SLICE: Duration = Duration::from_millis(50);
/// The slowest link that counts as progress. So a server that trickles bytes cannot hold a call for
/// ever.
const LINK_BYTES_PER_SECOND_MIN: u32 = 4 * 1024;

/// The server that has a request, and those that know whether it still leads.
#[derive(Clone, Copy)]
pub(super) struct Recipient<'a> {
    pub address: &'a str,
    /// Its number in the cluster.
    pub node: u64,
    pub servers: &'a [String],
    pub dial: &'a Dial<'a>,
}

/// What bounds an attempt.
pub(super) struct Patience<'a> {
    /// The end of the whole call, if it has one. It moves while bytes do.
    pub total: Option<Instant>,
    /// Whether the caller wants to stop.
    pub stop: &'a mut dyn FnMut() -> bool,
    recipient: Option<Recipient<'a>>,
    /// The factor for the timeouts of the question who leads. Its bytes queue behind the request.
    backoff: u32,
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
        Patience { total, stop, recipient: None, backoff: 1, moved_at: now, delivered_at: now }
    }

    /// For a request to this server that may be long.
    pub fn towards(self, recipient: Recipient<'a>) -> Self {
        Patience { recipient: Some(recipient), ..self }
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

    /// How long the next system call may wait. `until` moves if the link or the leader may merely be
    /// slow.
    pub fn slice(&mut self, until: &mut Instant, timeout: Duration) -> Result<Duration, Lost> {
        let now = Instant::now();
        if (*until..self.delivered_at).contains(&now)
            && let Some(recipient) = self.recipient
        {
            if self.may_still_lead(recipient) {
                *until = self.until(timeout);
            } else {
                // The answer may have come meanwhile.
                self.recipient = None;
                *until = self.until(SLICE);
            }
        }
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(Lost::timed_out(format!("no answer within {timeout:?}")));
        }
        Ok(left.min(SLICE))
    }

    /// Silence proves nothing. The recipient's own address is asked too, as it may be a balancer's.
    fn may_still_lead(
        &mut self,
        Recipient { address, node, servers, dial }: Recipient<'_>,
    ) -> bool {
        let connect_timeout = dial.connect_timeout.saturating_mul(self.backoff);
        let dial = Dial { connect_timeout, ..*dial };
        let (mut has_answer, mut is_denied) = (false, false);
        let others = servers.iter().map(String::as_str).filter(|server| *server != address);
        for server in others.chain([address]) {
            let leader = match self.ask_who_leads(server, &dial) {
                Ok(ReplyBody::Answer(Answer::Failed(failure))) => {
                    // Nodes of 0.9.0 tell only a user who may run `WATCH`.
                    is_denied |= failure.code == FailureCode::NotPossible;
                    failure.leader.map(|hint| hint.id)
                }
                Ok(ReplyBody::Answer(answer)) => leader_of(&answer),
                Err(lost) if server == address && (is_denied || !lost.timed_out) => return false,
                Ok(_) | Err(_) => continue,
            };
            if leader.is_some_and(|leader| leader != node) {
                return false;
            }
            has_answer = true;
        }
        if !has_answer {
            self.backoff = (2 * self.backoff).min(BACKOFF_MAX);
        }
        true
    }

    fn ask_who_leads(&mut self, server: &str, dial: &Dial<'_>) -> Result<ReplyBody, Lost> {
        let mut patience = Patience::new(self.total, &mut *self.stop);
        let mut connection = ServerConnection::open(server, dial, &mut patience)?;
        connection.ask(&RequestBody::Ask(Request::barrier()), dial.connect_timeout, &mut patience)
    }
}
