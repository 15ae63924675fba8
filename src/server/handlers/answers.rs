//! The node's answers on their way to the clients.

use super::redis::blocking::Waking;
use super::redis::pending::AnswerContext;
use super::redis::slots::SlotId;
use super::redis::streamed_replies::Pieces;
use super::requests::{Asked, Recipient, ReplyTo};
use super::{Handler, Handlers};
use crate::admission::Admission;
use raftkv_kv::Answer;
use raftkv_net::{ConnId, Net};
use raftkv_node::{Node, Ticket};
use raftkv_protocol::binary::client::{ReplyBody, ReplyFrame};
use raftkv_protocol::binary::frame;

impl Handlers {
    /// Brings an answer to its connection, if that still exists. Returns who has waited for it.
    pub fn answer(
        &mut self,
        ticket: Ticket,
        answer: Answer,
        node: &mut Node,
        net: &mut Net,
        admission: &mut Admission,
    ) -> Recipient {
        let asked = self.requests.take(ticket);
        node.release_ticket(ticket);
        if matches!(answer, Answer::Failed(_))
            && let Some(reply) = node.take_streamed_reply(ticket)
        {
            match self.slot_for_pieces(&asked) {
                Some(slot) => {
                    self.redis.streamed.add(asked.recipient.conn, slot, Pieces::Command(reply));
                    return asked.recipient;
                }
                None => node.discard_streamed_reply(*reply),
            }
        }
        self.redis.held_pops.note_answer(&answer);
        match asked.is_write {
            true => self.counts.wrote(&answer),
            false => self.counts.read(&answer),
        }
        match asked.recipient.reply {
            ReplyTo::Request(id) => self.answer_frame(&asked, id, answer, node, net),
            ReplyTo::Slot(slot) => self.answer_slot(&asked, slot, answer, node, net, admission),
            ReplyTo::ReturnedPop => self.redis.blocking.note_settlement(&answer),
            ReplyTo::Claims => self.redis.blocking.note_claims(ticket, &answer, net.woke()),
            ReplyTo::Waiter(id) | ReplyTo::Parked(id) => {
                Waking::of(self).answer_waiter(&asked.recipient, id, answer, node, net)
            }
            ReplyTo::Call(call, about) => {
                let outbox_max = admission.unread_bytes_max();
                self.etcd_calls().answer_call(&asked, (call, about), answer, node, net, outbox_max);
            }
            ReplyTo::RequiredPassword => {
                self.access.required_password_answered(&answer, asked.recipient.arrived)
            }
            ReplyTo::UserBarrier => {
                let applied = node.machine().applied();
                self.access.barriers.note_answer(asked.recipient.conn, &answer, applied);
            }
            ReplyTo::Withdrawal(id) => {
                self.etcd.withdrawals.note_answer(id, answer, &mut self.requests, node)
            }
        }
        asked.recipient
    }

    /// Answers a Redis command in the node's place. The request stays, so the caller must close the
    /// returned connection before the node answers.
    pub fn answer_early(
        &mut self,
        ticket: Ticket,
        answer: Answer,
        node: &mut Node,
        net: &mut Net,
        admission: &mut Admission,
    ) -> Option<ConnId> {
        let asked = self.requests.get(ticket);
        let Recipient { conn, reply: ReplyTo::Slot(slot), .. } = asked.recipient else {
            return None;
        };
        self.all.get(&conn)?;
        self.answer_slot(&asked, slot, answer, node, net, admission);
        Some(conn)
    }

    /// The slot that now waits for a streamed reply, if the recipient can take one.
    fn slot_for_pieces(&mut self, asked: &Asked) -> Option<SlotId> {
        match asked.recipient {
            Recipient { conn, reply: ReplyTo::Slot(slot), is_silent: false, .. } => {
                self.all.redis().get_mut(conn)?.begin_streamed_reply(slot, asked);
                Some(slot)
            }
            Recipient { reply: ReplyTo::Waiter(id) | ReplyTo::Parked(id), .. } => {
                Waking::of(self).begin_streamed_reply(id)
            }
            _ => None,
        }
    }

    fn answer_frame(
        &mut self,
        asked: &Asked,
        id: u64,
        mut answer: Answer,
        node: &Node,
        net: &mut Net,
    ) {
        let conn = asked.recipient.conn;
        let Some(Handler::Binary(client)) = self.all.get_mut(&conn) else { return };
        let Some(outbox) = net.outbox(conn) else { return };
        answer = node.reserve_for_value(answer);
        // Clients use these indexes with revisions: as fencing tokens, and to begin streams of changes.
        if let Answer::Digest { index, .. }
        | Answer::Value { index, .. }
        | Answer::Written { index, .. }
        | Answer::Found { index, .. } = &mut answer
        {
            *index = node.machine().revision_of(*index);
        }
        client.answered(asked.bytes());
        if matches!(&answer, Answer::Written { outcome, .. } if outcome.is_wrong_type()) {
            answer = Answer::Failed(raftkv_kv::Failure::wrong_type());
        }
        let reply = ReplyFrame { id, body: ReplyBody::Answer(answer) };
        frame::put_frame(outbox, |out| reply.encode(out));
        self.streams.note_answer(conn);
    }

    #[inline]
    fn answer_slot(
        &mut self,
        asked: &Asked,
        slot: SlotId,
        mut answer: Answer,
        node: &mut Node,
        net: &mut Net,
        admission: &mut Admission,
    ) {
        let conn = asked.recipient.conn;
        let Handlers { all, requests, redis, access, counts, .. } = self;
        let Some(Handler::Redis(client)) = all.get_mut(&conn) else { return };
        if let Some(value) = client.long_value(slot, &answer)
            && !asked.recipient.is_silent
            && redis.streamed.send_value(client, (slot, asked), value, node, net)
        {
            return;
        }
        let Some(outbox) = net.outbox(conn) else { return };
        let mut discarded = Vec::new();
        let outbox = match client.closes_instead(&answer, &mut redis.held_pops) {
            true => &mut discarded,
            false => outbox,
        };
        // The digest is the only answer whose index a Redis client sees.
        if let Answer::Digest { index, .. } = &mut answer {
            *index = node.machine().revision_of(*index);
        }
        let mut context =
            AnswerContext { asked, slot, outbox, node, requests, redis, access, counts };
        // If there is no memory for a transaction's messages, they are lost: its reply is already sent.
        for (channel, message) in client.answer(&mut context, answer) {
            self.redis.announce(channel, message, admission);
        }
        self.streams.note_answer(conn);
    }
}
