//! What the answer to a waiter's request leads to.

use super::claims::ClaimedReply;
use super::settling::Dispatch;
use super::{Blocking, Stage, WaiterId, Waking};
use crate::handlers::redis::slots::SlotId;
use crate::handlers::requests::{Recipient, ReplyTo};
use raftkv_kv::redis::waiting::is_null;
use raftkv_kv::{Answer, Cause, Failure, FailureCode};
use raftkv_net::Net;
use raftkv_node::{Node, Ticket};
use raftkv_protocol::redis::{Tried, Try};
use raftkv_raft::Index;
use std::time::Instant;

/// How a blocking command ends.
pub(super) enum Ending {
    Reply(Vec<u8>),
    Failed(Failure),
}

impl Waking<'_> {
    pub(in crate::handlers) fn answer_waiter(
        &mut self,
        recipient: &Recipient,
        id: WaiterId,
        answer: Answer,
        node: &mut Node,
        net: &mut Net,
    ) {
        if let Some(client) = self.clients.get_mut(recipient.conn) {
            client.note_written(&answer);
            if let (Answer::Written { index, .. }, true) = (&answer, client.info.skips_own_writes) {
                self.tracking.note_own_write(recipient.conn, *index);
            }
        }
        let is_held = matches!(recipient.reply, ReplyTo::Parked(_))
            || self.blocking.settlements.is_in_flight(id);
        if is_held && net.has_hung_up(recipient.conn) && self.blocking.remove(id).is_some() {
            self.blocking.abandoned.push(recipient.conn);
        }
        self.blocking.settlements.remove_in_flight(id);
        let mut claimed = None;
        if is_held
            && let Answer::Written { outcome, index, .. } = &answer
            && let Some(reply) =
                outcome.as_reply().filter(|it| !is_null(it) && !it.starts_with(b"-"))
        {
            claimed = self.settle_pop(id, *index, reply, node).then_some(*index);
        }
        if self.blocking.departed.remove(&id).is_none()
            && let Some(end) = self.blocking.note_answer(id, recipient.arrived, answer, net.woke())
        {
            match (end, claimed) {
                (Ending::Reply(reply), Some(index)) => {
                    self.blocking.begin_claim(id, index, reply, net.woke())
                }
                (end, _) => self.finish_waiter(id, end, net),
            }
        }
    }

    /// A held pop has taken elements in the entry with this index. Returns whether its reply has to wait
    /// for a claim.
    fn settle_pop(&mut self, id: WaiterId, index: Index, reply: &[u8], node: &Node) -> bool {
        let Blocking { waiters, departed, settlements, .. } = &mut *self.blocking;
        let (pop, dispatch) = match (waiters.get(&id), departed.get(&id)) {
            (Some(waiter), _) if waiter.is_registered => {
                (waiter.command.as_request(), Dispatch::Undecided)
            }
            (Some(waiter), _) => (waiter.command.as_request(), Dispatch::Sent),
            (None, Some(pop)) => (pop, Dispatch::Unsent),
            (None, None) => return false,
        };
        if !pop.is_write() {
            return false;
        }
        let is_kept_elsewhere = node.is_kept_elsewhere(pop, reply);
        let dispatch = match dispatch {
            Dispatch::Undecided if is_kept_elsewhere => Dispatch::Sent,
            dispatch => dispatch,
        };
        settlements.note(index, dispatch, is_kept_elsewhere);
        dispatch == Dispatch::Undecided
    }

    /// A blocked `XREAD` has found more than fits into memory. Returns the slot for its reply.
    pub(in crate::handlers) fn begin_streamed_reply(&mut self, id: WaiterId) -> Option<SlotId> {
        self.blocking.waiters.get(&id).filter(|waiter| !waiter.is_silent)?;
        let waiter = self.blocking.remove(id)?;
        self.clients.get_mut(waiter.conn)?.slots.take(waiter.slot);
        Some(waiter.slot)
    }

    pub(super) fn finish_waiter(&mut self, id: WaiterId, ending: Ending, net: &mut Net) {
        let Some(waiter) = self.blocking.remove(id) else { return };
        let Some(client) = self.clients.get_mut(waiter.conn) else { return };
        let reply = match ending {
            Ending::Reply(reply) => reply,
            Ending::Failed(failure) => {
                let is_leaderless = failure.code == FailureCode::NotLeader;
                let code = if is_leaderless { FailureCode::NoLeader } else { failure.code };
                client.note_failure(&Failure { code, ..failure.clone() }, self.held_pops);
                client.leave_after(code);
                if failure.cause() == Some(Cause::Loading) {
                    client.leave();
                }
                waiter.command.reply_to(&Answer::Failed(failure))
            }
        };
        self.counts.replied(&reply, client.command);
        self.slow_log.note_blocking(&waiter.command, &client.info);
        client.slots.take(waiter.slot);
        client.has_popped = true;
        let reply = if waiter.is_silent || client.consumer.is_cut_off { &[] } else { &*reply };
        let mut closed = Vec::new();
        let outbox = net.outbox(waiter.conn).unwrap_or(&mut closed);
        client.complete(waiter.slot, outbox, |out| out.extend_from_slice(reply));
    }
}

impl Blocking {
    /// The answer to an entry that settles or returns parked pops.
    pub fn note_settlement(&mut self, answer: &Answer) {
        self.settlements.has_failed |= matches!(answer, Answer::Failed(_));
    }

    /// The answer to an entry that claims the pops of replies.
    pub fn note_claims(&mut self, ticket: Ticket, answer: &Answer, now: Instant) {
        self.claims.note_answer(ticket, answer, now);
    }

    fn begin_claim(&mut self, waiter: WaiterId, index: Index, reply: Vec<u8>, now: Instant) {
        self.waiters.entry(waiter).and_modify(|it| it.stage = Stage::Claiming);
        self.claims.add(ClaimedReply { waiter, index, reply, deadline: now + self.outage_timeout });
    }

    /// Returns how the command ends, unless its client goes on waiting.
    fn note_answer(
        &mut self,
        id: WaiterId,
        sent: Instant,
        answer: Answer,
        now: Instant,
    ) -> Option<Ending> {
        let waiter = self.waiters.get_mut(&id)?;
        let Stage::InFlight(what) = waiter.stage else { unreachable!("it has sent this request") };
        waiter.stage = Stage::Due(what);
        match waiter.command.judge(what, answer) {
            Tried::Reply(reply) => return Some(Ending::Reply(reply)),
            Tried::Failed(failure) => return Some(Ending::Failed(failure)),
            Tried::Nothing(index) => {
                self.blocked += usize::from(!waiter.has_found_nothing);
                waiter.has_found_nothing = true;
                waiter.failures = None;
                self.settle(id, index, what == Try::Park);
            }
            Tried::WouldWrite => waiter.stage = Stage::Due(Try::Pop),
            Tried::NotDone(failure) => {
                let recent = waiter.failures.filter(|(_, last)| sent < *last + self.outage_timeout);
                let first = recent.map_or(now, |(first, _)| first);
                if now >= first + self.outage_timeout {
                    return Some(Ending::Failed(failure));
                }
                waiter.failures = Some((first, now));
                self.is_paused = true;
                if waiter.has_found_nothing {
                    waiter.stage = Stage::Due(Try::Park);
                }
            }
        }
        // It may have timed out meanwhile, or its client may have left.
        self.due.insert(id);
        None
    }

    fn settle(&mut self, id: WaiterId, index: Index, is_released: bool) {
        self.waiters.entry(id).and_modify(|it| it.stage = Stage::Settling { is_released });
        self.settling.insert((index, id));
    }
}
