//! `CLIENT PAUSE` and `UNPAUSE` at all members.
//!
//! Each node holds its own Redis clients, and refuses the writes of its other clients. The order
//! travels as a survey. A node confirms a pause once the writes that it took earlier have ended, and the
//! client gets `OK` only if all members have confirmed. A member that connects later learns of the pause
//! while it catches up.

use super::Server;
use super::handlers::redis::UnconfirmedPause;
use super::handlers::redis::surveys::Findings;
use raftkv_protocol::binary::message::{Finding, Message, PauseOrder, Query};
use raftkv_raft::NodeId;
use raftkv_wal::Disk;
use std::time::Instant;

/// No survey has this id, so nobody awaits the answer.
const UNAWAITED: u64 = 0;

impl<D: Disk> Server<D> {
    /// The names of the members that are not among these.
    fn members_besides(&self, present: &[NodeId]) -> Option<String> {
        let members = self.replica.node().raft().membership().members.iter();
        let missing = members.filter(|(id, _)| !present.contains(id));
        let names: Vec<&str> = missing.map(|(_, member)| member.name.as_str()).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// The reply to a `CLIENT PAUSE` that could not reach all members.
    pub(super) fn obstacle_to_pause(&self) -> Option<String> {
        let node = self.replica.node();
        let mut reached = self.handlers.redis.surveys.members();
        reached.push(node.raft().id());
        let names = self.members_besides(&reached)?;
        Some(format!(
            "ERR a pause needs all nodes, but {names} cannot be reached; nothing was done"
        ))
    }

    /// Sends the order of this node's survey to the awaited `members`, of which this node is one.
    pub(super) fn spread_pause(
        &mut self,
        id: u64,
        order: PauseOrder,
        members: &[NodeId],
        now: Instant,
    ) {
        let message = Message::Query { id, query: Query::Pause(order) };
        for &member in members {
            if member == self.replica.node().raft().id() {
                self.obey_pause(member, id, order, now);
            } else if !self.peers.send_for_clients(&mut self.net, member, &message, now) {
                self.handlers.redis.surveys.note_finding(member, id, Finding::Count(0));
            }
        }
    }

    pub(super) fn obey_pause(&mut self, from: NodeId, id: u64, order: PauseOrder, now: Instant) {
        let oversight = &mut self.handlers.redis.oversight;
        let is_obeyed = oversight.obey_pause(order, now);
        self.handlers.requests.paused_until = oversight.pause.until();
        self.handlers.redis.blocking.note_pause();
        let oversight = &mut self.handlers.redis.oversight;
        if is_obeyed && order.pause.is_some() && id != UNAWAITED {
            oversight.pause.unconfirmed.push(UnconfirmedPause { from, id, arrived: now });
            self.confirm_pauses(now);
        } else {
            self.answer_pause(from, id, is_obeyed, now);
        }
    }

    #[cold]
    pub(super) fn confirm_pauses(&mut self, now: Instant) {
        let pause = &mut self.handlers.redis.oversight.pause;
        let is_over = pause.until().is_none_or(|until| until <= now);
        for query in std::mem::take(&mut pause.unconfirmed) {
            if is_over || !self.handlers.requests.has_writes_of(query.arrived) {
                self.answer_pause(query.from, query.id, true, now);
            } else {
                self.handlers.redis.oversight.pause.unconfirmed.push(query);
            }
        }
    }

    fn answer_pause(&mut self, to: NodeId, id: u64, is_obeyed: bool, now: Instant) {
        let finding = Finding::Count(is_obeyed.into());
        if to == self.replica.node().raft().id() {
            self.handlers.redis.surveys.note_finding(to, id, finding);
        } else {
            self.peers.send_for_clients(&mut self.net, to, &Message::Finding { id, finding }, now);
        }
    }

    /// The member has just connected, and may have started again or been cut off.
    pub(super) fn tell_of_pause(&mut self, member: NodeId, now: Instant) {
        if let Some(order) = self.handlers.redis.oversight.pause.present_order(now) {
            let message = Message::Query { id: UNAWAITED, query: Query::Pause(order) };
            self.peers.send_for_clients(&mut self.net, member, &message, now);
        }
    }

    /// The reply to a command whose order some members have not confirmed.
    pub(super) fn error_of_pause(&self, order: PauseOrder, findings: &Findings) -> Option<String> {
        let names = self.members_besides(&findings.found_at)?;
        Some(match order.pause {
            Some(_) => format!(
                "INDETERMINATE {names} did not confirm the pause, and may take writes; the other nodes \
                 are paused: try again, or send CLIENT UNPAUSE"
            ),
            None => format!(
                "INDETERMINATE {names} did not confirm the end of the pause, and may hold clients \
                 until it is connected again or gets this command itself; the other nodes go on"
            ),
        })
    }
}
