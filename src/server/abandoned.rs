//! Drops the requests that wait for a leader, or for the end of a pause, once their client has left.
//!
//! Such a client has timed out, and goes on with another connection. Its write would run a second time,
//! or replace a later one. A write that has reached a leader's log cannot be taken back, but it is not
//! repeated if that entry is lost.
//!
//! TCP does not tell a client that has left from one that has only closed its sending half. As in Redis,
//! both count as gone. The exception is `echo SET a 1 | nc`, which sends lines and closes at once.

use super::Server;
use super::handlers::Handler;
use super::handlers::requests::{Recipient, ReplyTo};
use crate::net::ConnId;
use crate::wal::Disk;

impl<D: Disk> Server<D> {
    /// Once per turn, before the flush can repeat a request. Costs nothing while the leader answers.
    #[inline]
    pub(super) fn drop_abandoned(&mut self, has_tick: bool) {
        let awaits_leader = self.replica.node().awaits_leader();
        let has_begun = !std::mem::replace(&mut self.awaits_leader, awaits_leader);
        if awaits_leader && (has_tick || has_begun) {
            self.close_departed(true);
            self.abandon_writes();
        } else if has_tick && self.handlers.redis.oversight.has_pause() {
            self.close_departed(false);
        }
    }

    /// Closing also drops the rest of a pipeline, which must not run without its beginning.
    fn close_departed(&mut self, awaits_leader: bool) {
        let Server { handlers, net, .. } = self;
        let is_departed = |&(conn, handler): &(ConnId, &Handler)| {
            let is_waiting = (awaits_leader && handler.owed().answers > 0)
                || handlers.access.penalties.holds(conn);
            let sends_lines = matches!(handler, Handler::Redis(client) if client.info.sends_lines);
            is_waiting && net.has_hung_up(conn) && !(sends_lines && net.has_hung_up_at_once(conn))
        };
        let departed: Vec<ConnId> =
            handlers.all.iter().filter(is_departed).map(|(conn, _)| conn).collect();
        for conn in departed {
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
