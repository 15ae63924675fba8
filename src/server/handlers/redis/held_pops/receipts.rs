//! What is known about the pops of one connection, and what follows for their holds.

use crate::kv::Confirmation;
use crate::net::{ConnId, Net};
use std::time::{Duration, Instant};

/// The kernel ends a consumer's connection if its replies are not acknowledged for so long.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(8);
/// So a reply has arrived if its connection is alive this long after it was written.
const ACKNOWLEDGED_AFTER: Duration = Duration::from_secs(10);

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

    /// For so long it may record its jobs with further commands, which a failure would cut off.
    fn recording_time(self) -> Duration {
        Duration::from_secs(match self {
            Taker::Worker => 1,
            Taker::Scheduler => 10,
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Stays,
    Confirmed,
    Returns,
}

/// Each number is that of the newest pop which has come so far.
#[derive(Debug)]
pub(super) struct Receipts {
    pub conn: ConnId,
    pub taker: Taker,
    pub ended_at: Option<Instant>,
    sent: u64,
    /// Its reply had been passed to the kernel at that time.
    written: (u64, Instant),
    /// The client has received its reply, as was learned at that time.
    received: (u64, Instant),
    /// The client has also had the time to record it.
    delivered: u64,
    /// The client has popped again after its reply.
    followed: u64,
    has_user_timeout: bool,
}

impl Receipts {
    pub fn new(conn: ConnId, taker: Taker, now: Instant) -> Self {
        Receipts {
            conn,
            taker,
            ended_at: None,
            sent: 0,
            written: (0, now),
            received: (0, now),
            delivered: 0,
            followed: 0,
            has_user_timeout: false,
        }
    }

    /// The client asks for more. Returns the number of the pop that this confirms.
    pub fn note_next_pop(&mut self) -> u64 {
        self.followed = self.received.0;
        self.followed
    }

    /// Returns the number of the new pop.
    pub fn note_sent(&mut self) -> u64 {
        self.sent += 1;
        self.sent
    }

    /// The connection has no unanswered command.
    pub fn note_written(&mut self, net: &mut Net, now: Instant) {
        if self.received.0 == self.sent || net.outbox_len(self.conn) > 0 {
            return;
        }
        if !self.has_user_timeout {
            self.has_user_timeout = net.limit_unacknowledged(self.conn, UNACKNOWLEDGED_TIMEOUT);
        }
        if self.written.0 < self.sent {
            self.written = (self.sent, now);
        } else if now >= self.written.1 + ACKNOWLEDGED_AFTER {
            self.note_received(now);
        }
    }

    pub fn note_received(&mut self, now: Instant) {
        if self.received.0 < self.sent {
            self.received = (self.sent, now);
        }
    }

    /// No command of the client has failed or hangs. A worker drops its job after such a command.
    pub fn note_served(&mut self, now: Instant) {
        if now >= self.received.1 + self.taker.recording_time() {
            self.delivered = self.delivered.max(self.received.0);
        }
    }

    /// The connection ends in order, and all its replies have arrived.
    pub fn note_all_delivered(&mut self) {
        self.delivered = self.sent;
    }

    /// Whether the next pop would confirm another.
    pub fn awaits_pop(&self) -> bool {
        self.followed < self.sent
    }

    pub fn judge(&self, pop: u64, rule: Option<Confirmation>) -> Verdict {
        let is_delivered = pop <= self.delivered && rule != Some(Confirmation::NextPop);
        match self.ended_at {
            _ if pop <= self.followed || is_delivered => Verdict::Confirmed,
            Some(_) => Verdict::Returns,
            None => Verdict::Stays,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_command_confirms_only_if_the_connection_is_served_long_enough_after_it() {
        let start = Instant::now();
        for (taker, served_ms, verdict) in [
            (Taker::Worker, 999, Verdict::Returns),
            (Taker::Worker, 1000, Verdict::Confirmed),
            (Taker::Scheduler, 9999, Verdict::Returns),
            (Taker::Scheduler, 10_000, Verdict::Confirmed),
        ] {
            let mut receipts = Receipts::new(ConnId::for_test(1), taker, start);
            let pop = receipts.note_sent();
            receipts.note_received(start);
            receipts.note_served(start + Duration::from_millis(served_ms));
            receipts.ended_at = Some(start + Duration::from_secs(60));
            assert_eq!(receipts.judge(pop, Some(Confirmation::Delivered)), verdict);
            assert_eq!(receipts.judge(pop, Some(Confirmation::NextPop)), Verdict::Returns);
        }
    }
}
