//! What the answer to a waiter's request leads to.

use super::{Blocking, Stage, WaiterId, Waking};
use crate::kv::{Answer, Failure, FailureCode};
use crate::net::Net;
use crate::node::Node;
use crate::protocol::redis::{Tried, Try};
use crate::raft::Index;
use crate::server::handlers::redis::slots::SlotId;
use crate::server::handlers::requests::Recipient;
use std::time::Instant;

impl Waking<'_> {
    pub(in crate::server::handlers) fn answer_waiter(
        &mut self,
        recipient: &Recipient,
        id: WaiterId,
        answer: Answer,
        node: &Node,
        net: &mut Net,
    ) {
        let sent = recipient.arrived;
        if let Some(client) = self.clients.get_mut(recipient.conn) {
            client.note_written(&answer);
        }
        if let Some(reply) = self.blocking.note_answer((id, sent), answer, node, net.woke()) {
            self.finish_waiter(id, &reply, net);
        }
    }

    /// A blocked `XREAD` has found more than fits into memory. Returns the slot for its reply.
    pub(in crate::server::handlers) fn begin_streamed_reply(
        &mut self,
        id: WaiterId,
    ) -> Option<SlotId> {
        self.blocking.waiters.get(&id).filter(|waiter| !waiter.is_silent)?;
        let waiter = self.blocking.remove(id)?;
        self.clients.get_mut(waiter.conn)?.slots.take(waiter.slot);
        Some(waiter.slot)
    }

    pub(super) fn finish_waiter(&mut self, id: WaiterId, reply: &[u8], net: &mut Net) {
        let Some(waiter) = self.blocking.remove(id) else { return };
        let command = self.clients.get_mut(waiter.conn).and_then(|client| client.command);
        self.counts.replied(reply, command);
        let Some(client) = self.clients.get_mut(waiter.conn) else { return };
        let failures = [
            ("-INDETERMINATE", FailureCode::OutcomeUnknown),
            ("-CLUSTERDOWN", FailureCode::NoLeader),
        ];
        if let Some((_, code)) = failures.iter().find(|(it, _)| reply.starts_with(it.as_bytes())) {
            client.note_failure(*code, self.held_pops);
        }
        client.consumer.note_reply(waiter.conn, net);
        client.slots.take(waiter.slot);
        client.has_popped = true;
        let reply = if waiter.is_silent || client.consumer.is_cut_off { &[] } else { reply };
        let mut closed = Vec::new();
        let outbox = net.outbox(waiter.conn).unwrap_or(&mut closed);
        client.complete(waiter.slot, outbox, |out| out.extend_from_slice(reply));
    }
}

impl Blocking {
    /// Returns the reply, unless the client goes on waiting.
    fn note_answer(
        &mut self,
        (id, sent): (WaiterId, Instant),
        answer: Answer,
        node: &Node,
        now: Instant,
    ) -> Option<Vec<u8>> {
        let written = if let Answer::Written { index, .. } = answer { Some(index) } else { None };
        if let Some(claim) = self.claims.remove(&id) {
            self.settling.insert((written.unwrap_or(0), id), Some(claim));
        }
        let waiter = self.waiters.get_mut(&id)?;
        let Stage::InFlight(what) = waiter.stage else { unreachable!("it has sent this request") };
        match waiter.command.judge(what, answer) {
            Tried::Reply(reply) => {
                if let (Try::Pop, Some(index)) = (what, written) {
                    self.fairness.note_served(&waiter.command, index);
                }
                return Some(reply);
            }
            Tried::Nothing(index) => {
                (waiter.has_found_nothing, waiter.failures) = (true, None);
                self.settle(id, index);
            }
            Tried::WouldWrite => match self.first_filled(&self.waiters[&id].command, node) {
                // Older waiters come first.
                Some((_, 0)) => self.settle(id, 0),
                _ => self.set_stage(id, Stage::Due(Try::Pop)),
            },
            Tried::NotDone(failure) => {
                if let Some(reply) = self.note_failure((id, sent), what, failure, now) {
                    return Some(reply);
                }
            }
        }
        // It may have timed out meanwhile, or its client may have left.
        self.due.insert(id);
        None
    }

    fn settle(&mut self, id: WaiterId, index: Index) {
        self.set_stage(id, Stage::Settling);
        self.settling.entry((index, id)).or_default();
    }

    /// Returns the reply if the waiter gives up.
    fn note_failure(
        &mut self,
        (id, sent): (WaiterId, Instant),
        what: Try,
        failure: Failure,
        now: Instant,
    ) -> Option<Vec<u8>> {
        let waiter = self.waiters.get_mut(&id)?;
        let recent = waiter.failures.filter(|(_, last)| sent < *last + self.outage_timeout);
        let first = recent.map_or(now, |(first, _)| first);
        if now >= first + self.outage_timeout {
            return Some(waiter.command.reply_to(&Answer::Failed(failure)));
        }
        waiter.failures = Some((first, now));
        self.is_paused = true;
        match waiter.has_found_nothing {
            // Its queues wake it again if there is still something.
            true => self.settle(id, 0),
            false => self.set_stage(id, Stage::Due(what)),
        }
        None
    }
}
