//! What is known about the pops of one connection.
//!
//! The number of a pop counts the connection's replies up to its own. So the replies that the client's
//! kernel has acknowledged tell which pops have arrived, however many are in flight.

use raftkv_net::{ConnId, Net};
use std::time::{Duration, Instant};

/// The kernel ends a consumer's connection if a held reply is not acknowledged for so long.
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(8);

/// A pool lends one connection to both in turn, so the pops of one do not confirm those of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Taker {
    /// It pops with a command.
    Worker,
    /// It takes due jobs with a script, and then pushes them to their queues.
    Scheduler,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    /// The client has closed the connection, or has got its replies before the node did.
    InOrder,
    /// The connection was reset or cut, or cannot vouch for its pops.
    Failed,
}

/// The replies up to that of this pop lie within so many bytes of the connection.
#[derive(Debug, Clone, Copy)]
struct Written {
    pop: u64,
    bytes: u64,
}

/// Each number is that of the newest pop which has come so far.
#[derive(Debug)]
pub(super) struct Receipts {
    pub conn: ConnId,
    pub taker: Taker,
    pub ended: Option<(Ending, Instant)>,
    /// The client closed its side before any reset. A reply that crosses that close causes one.
    has_closed: bool,
    /// It has ended because the scheduler's push was refused, for which its job is not to blame.
    pub is_refused: bool,
    asked: u64,
    /// The next acknowledgement that is looked for.
    awaited: Option<Written>,
    /// The client's kernel has its reply.
    pub acknowledged: u64,
    /// The client has popped again after that.
    pub followed: u64,
    /// Something has failed since the pop, so the library may have been unable to record its job.
    pub doubted: u64,
    has_user_timeout: bool,
}

impl Receipts {
    pub fn new(conn: ConnId, taker: Taker) -> Self {
        Receipts {
            conn,
            taker,
            ended: None,
            has_closed: false,
            is_refused: false,
            asked: 0,
            awaited: None,
            acknowledged: 0,
            followed: 0,
            doubted: 0,
            has_user_timeout: false,
        }
    }

    pub fn awaits_pop(&self) -> bool {
        self.followed < self.asked
    }

    pub fn has_open_pops(&self) -> bool {
        self.ended.is_none() && self.acknowledged < self.asked
    }

    /// At the last look, a reply was written, but not acknowledged.
    pub fn awaits_acknowledgement(&self) -> bool {
        self.awaited.is_some()
    }

    /// The client pops again, whether or not that pop is then executed.
    pub fn follow(&mut self) {
        self.followed = self.acknowledged;
    }

    pub fn note_pop(&mut self, number: u64) {
        self.asked = number;
    }

    /// A scheduler drops the job that it could not push, and pops again. So its next pop must not
    /// confirm.
    pub fn doubt(&mut self, now: Instant) {
        self.doubted = self.asked;
        if self.taker == Taker::Scheduler {
            self.ended.get_or_insert((Ending::Failed, now));
        }
    }

    /// A write of this connection is refused.
    pub fn refuse(&mut self, now: Instant) {
        self.is_refused = self.taker == Taker::Scheduler;
        self.doubt(now);
    }

    /// Asks the kernel what the client has received of the first `replies`, which are written.
    pub fn look(&mut self, replies: u64, net: &Net) {
        let answered = replies.min(self.asked);
        let has_hung_up = !self.has_closed && net.has_hung_up(self.conn);
        if answered <= self.acknowledged && !has_hung_up {
            return;
        }
        let Some(progress) = net.send_progress(self.conn) else { return };
        self.has_closed |= has_hung_up;
        let newest = Written { pop: answered, bytes: progress.written };
        let has_arrived = |it: &Written| it.bytes <= progress.acknowledged;
        if let Some(arrived) = [Some(newest), self.awaited].into_iter().flatten().find(has_arrived)
        {
            self.acknowledged = arrived.pop;
            self.awaited = None;
        }
        if self.acknowledged < answered {
            self.awaited.get_or_insert(newest);
        }
    }

    /// Otherwise the job of a client that has vanished would be held for a quarter of an hour. The
    /// timeout would also end a client that only does not read, so it waits for a retransmission.
    pub fn limit_unacknowledged(&mut self, net: &mut Net) {
        if self.awaited.is_some() && !self.has_user_timeout && net.is_retransmitting(self.conn) {
            self.has_user_timeout = net.limit_unacknowledged(self.conn, UNACKNOWLEDGED_TIMEOUT);
        }
    }

    /// `is_let_go`: the node closes the connection after its replies.
    pub fn end(&mut self, is_let_go: bool, now: Instant) {
        let ending = if self.has_closed || is_let_go { Ending::InOrder } else { Ending::Failed };
        self.ended = Some((ending, now));
    }
}
