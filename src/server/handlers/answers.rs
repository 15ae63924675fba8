//! The node's answers on their way to the clients.

use super::counts::ClientCounts;
use super::redis::{RedisHandler, append_reply};
use super::requests::{Asked, ReplyTo};
use super::{Handler, Handlers};
use crate::kv::{Answer, Found, Outcome};
use crate::net::Net;
use crate::node::{Node, Ticket};
use crate::protocol::binary::client::{ReplyBody, ReplyFrame};
use crate::protocol::binary::frame;
use crate::protocol::redis::{self, Published, Reply, Shape};
use crate::server::admission::Admission;

impl Handlers {
    /// Brings an answer to its connection, if that still exists. Returns the request.
    pub fn answer(
        &mut self,
        ticket: Ticket,
        mut answer: Answer,
        node: &mut Node,
        net: &mut Net,
        admission: &mut Admission,
    ) -> Asked {
        let asked = self.requests.take(ticket);
        match asked.is_write {
            true => self.counts.wrote(&answer),
            false => self.counts.read(&answer),
        }
        let form = match asked.reply {
            ReplyTo::Slot(_, form) => self.redis.with_cursor(form, &answer),
            ReplyTo::Request(_) => Reply::default(),
            ReplyTo::Call(call, about) => {
                let outbox_max = admission.unread_bytes_max();
                self.answer_call(&asked, (call, about), answer, node, net, outbox_max);
                return asked;
            }
            ReplyTo::Waiter(id) => {
                self.text_client(asked.conn).into_iter().for_each(|it| it.note_written(&answer));
                self.answer_waiter((id, asked.arrived), answer, node, net);
                return asked;
            }
            ReplyTo::Withdrawal(id) => {
                self.withdrawal_answered(id, answer, node);
                return asked;
            }
        };
        // Clients use these indexes with revisions: as fencing tokens, and to begin streams of changes.
        match (&mut answer, asked.reply) {
            (Answer::Digest { index, .. }, _)
            | (
                Answer::Value { index, .. }
                | Answer::Written { index, .. }
                | Answer::Found { index, .. },
                ReplyTo::Request(_),
            ) => *index = node.machine().revision_of(*index),
            _ => {}
        }
        let Some(outbox) = net.outbox(asked.conn) else { return asked };
        match (asked.reply, self.all.get_mut(&asked.conn)) {
            (_, None) => return asked,
            (ReplyTo::Request(id), Some(Handler::Binary(client))) => {
                client.answered(asked.bytes());
                let reply =
                    ReplyFrame { id, body: ReplyBody::Answer(client.as_understood(answer)) };
                frame::put_frame(outbox, |out| reply.encode(out));
            }
            (ReplyTo::Slot(slot, _), Some(Handler::Text(client))) => {
                client.note_written(&answer);
                match client.editing.is_some() || client.running.is_some() {
                    true => {
                        self.answer_step(&asked, (slot, form), &answer, node, outbox);
                    }
                    false => {
                        client.answer(&asked, (slot, form), answer, outbox, &mut self.counts);
                        let published = client.collected.take_published();
                        self.publish_all(published, admission);
                    }
                }
            }
            _ => unreachable!("an answer fits the protocol of its request"),
        }
        self.streams.note_answer(asked.conn);
        asked
    }

    /// The answer to one step of an edit or a script. It may lead to another request.
    fn answer_step(
        &mut self,
        asked: &Asked,
        (slot, form): (u64, Reply),
        answer: &Answer,
        node: &mut Node,
        outbox: &mut Vec<u8>,
    ) {
        let reply = match self.text_client(asked.conn).is_some_and(|it| it.running.is_some()) {
            true => self.go_on_with_script(asked, answer, (slot, form), node),
            false => self.go_on_with_edit(asked, answer, (slot, form), node),
        };
        let Some(reply) = reply else { return };
        self.counts.replied(&reply, asked.command);
        let Some(client) = self.text_client(asked.conn) else { return };
        client.answered(slot, asked.bytes(), outbox, |out| {
            if !asked.is_silent {
                out.extend_from_slice(&reply);
            }
        });
    }

    /// Returns the reply, unless the edit needs another request.
    fn go_on_with_edit(
        &mut self,
        asked: &Asked,
        answer: &Answer,
        (slot, form): (u64, Reply),
        node: &mut Node,
    ) -> Option<Vec<u8>> {
        let Handlers { all, requests, .. } = self;
        let Some(Handler::Text(client)) = all.get_mut(&asked.conn) else { return None };
        let request = match client.go_on_with_edit(answer, form, &node.cluster_limits().limits) {
            Ok(request) => request,
            Err(reply) => return Some(reply),
        };
        let routing = client.sequence.routing(client.info.id);
        let place = (asked.conn, ReplyTo::Slot(slot, form));
        let origin = (asked.arrived, asked.is_silent);
        let bytes = requests.submit(node, &mut client.info.login, place, request, routing, origin);
        requests.name_newest(asked.command);
        client.awaited_bytes = client.awaited_bytes - asked.bytes() + bytes;
        None
    }

    /// Messages of a transaction that was carried out. If there is no room for them, they are lost:
    /// their replies have already been sent.
    fn publish_all(&mut self, published: Vec<Published>, admission: &mut Admission) {
        for (channel, message) in published {
            let _ = self.announce(channel, message, admission);
        }
    }
}

impl RedisHandler {
    pub(super) fn answer(
        &mut self,
        asked: &Asked,
        (slot, form): (u64, Reply),
        answer: Answer,
        outbox: &mut Vec<u8>,
        counts: &mut ClientCounts,
    ) {
        let collected = self.collected_reply(slot, &answer, form);
        if collected.is_some() {
            self.recount();
        }
        self.answered(slot, asked.bytes(), outbox, |out| {
            let begin = out.len();
            match (collected, answer) {
                (Some(reply), _) => append_reply(out, reply),
                (
                    None,
                    Answer::Found { found: Found::Etcd(Ok(reply)), .. }
                    | Answer::Written { outcome: Outcome::Etcd(Ok(reply)), .. },
                ) if matches!(form.shape, Shape::Plain) => append_reply(out, reply),
                (None, answer) => redis::answer_to_resp(&answer, form, out),
            }
            counts.replied(&out[begin..], asked.command);
            if asked.is_silent {
                out.truncate(begin);
            }
        });
    }
}
