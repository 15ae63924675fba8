//! What the answer to a waiter's request leads to.

use super::{Blocking, Stage, WaiterId, Waking};
use crate::kv::{Answer, Failure, FailureCode};
use crate::net::{ConnId, Net};
use crate::node::{Node, Routing};
use crate::protocol::redis::{Tried, Try};
use crate::raft::Index;
use crate::server::handlers::redis::slots::SlotId;
use crate::server::handlers::requests::{Recipient, ReplyTo};
use std::time::Instant;

/// The client as which this node returns elements. No connection has that number.
const RETURNING_CLIENT: u64 = u64::MAX - 2;

/// How a blocking command ends.
pub(super) enum Ending {
    Reply(Vec<u8>),
    Failed(Failure),
}

impl Waking<'_> {
    pub(in crate::server::handlers) fn answer_waiter(
        &mut self,
        recipient: &Recipient,
        id: WaiterId,
        mut answer: Answer,
        node: &mut Node,
        net: &mut Net,
    ) {
        if let Some(client) = self.clients.get_mut(recipient.conn) {
            client.note_written(&answer);
            if let (Answer::Written { index, .. }, true) = (&answer, client.info.skips_own_writes) {
                self.tracking.note_own_write(recipient.conn, *index);
            }
        }
        if matches!(recipient.reply, ReplyTo::Parked(_))
            && net.has_hung_up(recipient.conn)
            && self.blocking.remove(id).is_some()
        {
            self.blocking.abandoned.push(recipient.conn);
        }
        if let Some(pop) = self.blocking.departed.remove(&id) {
            let reply = answer.take_reply();
            if let Some(request) =
                reply.and_then(|(reply, index)| node.return_of(&pop, index, &reply))
            {
                let recipient = Recipient::new(ConnId::NONE, ReplyTo::ReturnedPop, net.woke());
                let routing = Routing::Forward { client: RETURNING_CLIENT, after: 0 };
                node.request(self.requests.enter(recipient, &request), request, routing);
            }
        } else if let Some(end) =
            self.blocking.note_answer(id, recipient.arrived, answer, net.woke())
        {
            self.finish_waiter(id, end, net);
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

    pub(super) fn finish_waiter(&mut self, id: WaiterId, ending: Ending, net: &mut Net) {
        let Some(waiter) = self.blocking.remove(id) else { return };
        let Some(client) = self.clients.get_mut(waiter.conn) else { return };
        let reply = match ending {
            Ending::Reply(reply) => reply,
            Ending::Failed(failure) => {
                let is_leaderless = failure.code == FailureCode::NotLeader;
                let code = if is_leaderless { FailureCode::NoLeader } else { failure.code };
                client.note_failure(code, self.held_pops);
                waiter.command.reply_to(&Answer::Failed(failure))
            }
        };
        self.counts.replied(&reply, client.command);
        self.slow_log.note_blocking(&waiter.command, &client.info);
        client.consumer.note_reply(waiter.conn, net);
        client.slots.take(waiter.slot);
        client.has_popped = true;
        let reply = if waiter.is_silent || client.consumer.is_cut_off { &[] } else { &*reply };
        let mut closed = Vec::new();
        let outbox = net.outbox(waiter.conn).unwrap_or(&mut closed);
        client.complete(waiter.slot, outbox, |out| out.extend_from_slice(reply));
    }
}

impl Blocking {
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
