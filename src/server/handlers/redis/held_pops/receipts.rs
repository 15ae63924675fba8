//! What is known about the pops of one connection.

use crate::net::{ConnId, Net};
use std::time::{Duration, Instant};

/// The kernel ends a consumer's connection if its replies are not acknowledged for so long.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(8);
/// So a reply has arrived if its connection is open this long after it was written.
const DELIVERED_AFTER: Duration = Duration::from_secs(10);

/// A pool lends one connection to both in turn, so the pops of one do not confirm those of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Taker {
    /// It pops with a command.
    Worker,
    /// It takes due jobs with a script, and then pushes them to their queues.
    Scheduler,
}

impl Taker {
    pub const ALL: [Taker; 2] = [Taker::Worker, Taker::Scheduler];
}

/// Each number is that of the newest pop which has come so far.
#[derive(Debug)]
pub(super) struct Receipts {
    pub conn: ConnId,
    /// The connection has ended, or cannot vouch for its pops.
    pub ended_at: Option<Instant>,
    /// It has ended because the store has refused a write of the scheduler.
    pub is_refused: bool,
    sent: u64,
    /// Its reply had been passed to the kernel at that time.
    written: (u64, Instant),
    /// The client has sent a command after its reply.
    pub received: u64,
    /// The client has popped again after its reply.
    pub followed: u64,
    pub delivered: u64,
    has_user_timeout: bool,
}

impl Receipts {
    pub fn new(conn: ConnId, now: Instant) -> Self {
        Receipts {
            conn,
            ended_at: None,
            is_refused: false,
            sent: 0,
            written: (0, now),
            received: 0,
            followed: 0,
            delivered: 0,
            has_user_timeout: false,
        }
    }

    pub fn awaits_pop(&self) -> bool {
        self.followed < self.sent
    }

    /// Returns the number of the new pop.
    pub fn note_pop(&mut self) -> u64 {
        self.sent += 1;
        self.sent
    }

    pub fn note_received(&mut self, now: Instant) {
        self.received = self.sent;
        if self.written.0 < self.sent {
            self.written = (self.sent, now);
        }
    }

    /// The connection is open, and has no unanswered command.
    pub fn note_idle(&mut self, net: &mut Net, now: Instant) {
        if self.delivered == self.sent || net.outbox_len(self.conn) > 0 {
            return;
        }
        if !self.has_user_timeout {
            self.has_user_timeout = net.limit_unacknowledged(self.conn, UNACKNOWLEDGED_TIMEOUT);
        }
        if self.written.0 < self.sent {
            self.written = (self.sent, now);
        } else if now >= self.written.1 + DELIVERED_AFTER {
            self.delivered = self.sent;
        }
    }

    /// The connection ends in order, after all its replies.
    pub fn note_all_delivered(&mut self) {
        self.delivered = self.sent;
    }
}
