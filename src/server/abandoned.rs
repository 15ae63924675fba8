//! Drops the requests that wait for a leader, a start or the end of a pause, once their client has left.
//!
//! Such a client has timed out, and goes on with another connection. Its write would run a second time,
//! or replace a later one. A write that has reached a leader's log cannot be taken back, but it is not
//! repeated if that entry is lost.
//!
//! Requests also wait while their node stands still, and the other nodes go on without it. A search ends
//! with its client too, because it may take long.
//!
//! TCP does not tell a client that has left from one that has only closed its sending half. But one that
//! closes with its last bytes has not timed out. It keeps its requests through a short wait, and through
//! any wait if it sends lines, as `echo SET a 1 | nc` does.

use super::Server;
use super::handlers::Handler;
use super::handlers::requests::{Recipient, ReplyTo};
use raftkv_net::ConnId;
use raftkv_protocol::redis::resp::put_error;
use raftkv_wal::Disk;
use std::time::{Duration, Instant};

/// A leadership transfer takes less, and hardly any client times out sooner.
const SHORT_WAIT: Duration = Duration::from_millis(500);
/// The time in which a node reads what has come while it stood still.
const BACKLOG_TIME: Duration = Duration::from_millis(200);
const GIVEN_UP: &str =
    "INDETERMINATE the connection was closed while its commands waited; outcome unknown";

#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// Since when requests wait for a leader.
    since: Option<Instant>,
    /// Until then, unread requests may be older than [`SHORT_WAIT`].
    backlog_until: Option<Instant>,
}

fn sends_lines(handler: &Handler) -> bool {
    matches!(handler, Handler::Redis(client) if client.info.sends_lines)
}

impl Waiting {
    #[inline]
    pub fn has_backlog(&self) -> bool {
        self.backlog_until.is_some()
    }
}

impl<D: Disk> Server<D> {
    /// A tick has come so much too late.
    pub(super) fn note_lateness(&mut self, late: Duration, now: Instant) {
        self.waiting.backlog_until.take_if(|until| *until + late <= now);
        if late >= SHORT_WAIT && self.replica.node().raft().membership().members.len() > 1 {
            self.waiting.backlog_until = Some(now + BACKLOG_TIME);
        }
    }

    /// Whether the client has left while this node stood still, so that its requests must stay unread.
    #[inline]
    pub(super) fn has_left_unread(&self, conn: ConnId, handler: &Handler) -> bool {
        self.waiting.has_backlog()
            && matches!(handler, Handler::Redis(_) | Handler::Binary(_) | Handler::Etcd(_))
            && !sends_lines(handler)
            && self.net.has_hung_up_by_now(conn)
    }

    /// Once per turn, before the flush can repeat a request. Costs nothing while the leader answers.
    #[inline]
    pub(super) fn drop_abandoned(&mut self, has_tick: bool, now: Instant) {
        if has_tick && self.replica.node().has_index_reads() {
            self.end_abandoned_searches(now);
        }
        let before = self.waiting.since;
        let is_waiting =
            self.replica.node().awaits_leader() || self.handlers.access.penalties.has_deadlines();
        self.waiting.since = is_waiting.then(|| before.unwrap_or(now));
        if self.waiting.since.is_some() && (has_tick || before.is_none()) {
            self.close_departed(now);
            self.abandon_writes();
        } else if has_tick && self.handlers.redis.oversight.has_pause() {
            self.close_departed(now);
        }
    }

    fn end_abandoned_searches(&mut self, now: Instant) {
        let Server { handlers, net, replica, .. } = self;
        replica.inputs().end_abandoned_searches(&|ticket| {
            let Some(asked) = handlers.requests.find(ticket) else { return false };
            let Recipient { conn, arrived, .. } = asked.recipient;
            handlers.all.get(&conn).is_none_or(|handler| {
                let is_short = now < arrived + SHORT_WAIT;
                let may_listen =
                    (is_short || sends_lines(handler)) && net.has_hung_up_at_once(conn);
                net.has_hung_up(conn) && !may_listen
            })
        });
    }

    /// Closing also drops the rest of a pipeline, which must not run without its beginning.
    fn close_departed(&mut self, now: Instant) {
        let Server { handlers, net, replica, waiting, .. } = self;
        let is_short = waiting.since.is_some_and(|since| now < since + SHORT_WAIT);
        let (users, mut departed) = (replica.node().users(), Vec::new());
        for (conn, handler) in handlers.all.iter() {
            let has_asked = handler.owed().answers > 0 || handlers.access.barriers.holds(conn);
            let awaits_leader = waiting.since.is_some() && has_asked;
            if !awaits_leader && !handlers.access.penalties.holds(conn) {
                continue;
            }
            let is_short = is_short && net.idle_time(conn) < SHORT_WAIT;
            let may_listen = (is_short || sends_lines(handler)) && net.has_hung_up_at_once(conn);
            if net.has_hung_up(conn) && !may_listen {
                departed.push((conn, sends_lines(handler)));
            } else if matches!(handler, Handler::Redis(client) if client.info.login.is_known(users))
            {
                // The end of the connection may wait behind the rest of a long pipeline.
                net.read_ahead(conn);
            }
        }
        for (conn, sends_lines) in departed {
            if sends_lines && let Some(outbox) = self.net.outbox(conn) {
                put_error(outbox, GIVEN_UP);
            }
            self.let_go(conn);
        }
    }

    fn abandon_writes(&mut self) {
        for (ticket, Recipient { conn, reply, .. }) in self.handlers.requests.writers() {
            let is_awaited = match (reply, self.handlers.all.get(&conn)) {
                // A call of etcd's API also ends by its deadline, or is cancelled.
                (ReplyTo::Call(call, _), Some(Handler::Etcd(client))) => client.has_call(call),
                (
                    ReplyTo::Request(_) | ReplyTo::Slot(_) | ReplyTo::Call(..) | ReplyTo::Waiter(_),
                    handler,
                ) => handler.is_some(),
                // The node makes the other requests for itself.
                _ => true,
            };
            if !is_awaited {
                self.replica.inputs().abandon(ticket);
            }
        }
    }
}
