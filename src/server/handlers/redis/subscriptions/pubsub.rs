//! The commands of pub/sub, and the delivery of messages.
//!
//! `PUBLISH` is a write: its message is a step of an entry, and every node tells its own subscribers
//! when it applies that entry. So messages have one order, follow the writes before them, and survive a
//! change of leader. `direct.rs` has the exceptions.

use super::losses::is_own_channel;
use super::{
    Audience, ChannelKind, DELIVERY_BYTES, Delivery, Loss, NAME_BYTES, Name, Post, Receiver, Since,
};
use crate::admission::{Admission, Pause, Step};
use crate::handlers::context::Context;
use crate::handlers::redis::pending::Pending;
use crate::handlers::redis::{RedisHandler, RedisState};
use crate::handlers::table::RedisClients;
use raftkv_kv::redis::RedisOp;
use raftkv_kv::{Answer, Command, Failure, FailureCode, Request};
use raftkv_net::Net;
use raftkv_node::{Node, RequestKind};
use raftkv_protocol::redis::resp::{self, Version};
use raftkv_protocol::redis::shard_channels::shard_name;
use raftkv_protocol::redis::{Action, Format, PubSubQuery, Reply, Subscribe, answer_to_resp};
use raftkv_raft::Index;
use std::rc::Rc;
use std::time::Instant;

/// Bytes that one turn delivers. The last message may go beyond it.
const DELIVERED_PER_TURN: usize = 2 * 1024 * 1024;
/// A subscriber may leave so many times `--client-outbox-bytes-max` unread. Nothing slows its
/// messages down, as backpressure does with answers, so beyond it the connection is closed.
pub const UNREAD_OUTBOXES: usize = 8;
/// Work that a publisher pays for each receiver.
const DELIVERY_WORK: u64 = 1024;

fn write_of(channel: &[u8], message: &[u8]) -> Request {
    let op = RedisOp::to_publish(channel, message);
    Request::Write { command: Command::Write { request: None, op }.to_bytes().into() }
}

/// `PUBLISH` as a step of a transaction. `EXEC` gives it its reply.
pub(in crate::handlers::redis) fn publishing_step(channel: &[u8], message: &[u8]) -> Action {
    Action::Store { request: write_of(channel, message), format: count_format(0) }
}

pub(in crate::handlers::redis) fn count_format(count: usize) -> Format {
    Format::with(move |_, _, out| resp::put_integer(out, count as i64))
}

/// Whether the command is about messages that come through the log.
pub(in crate::handlers::redis) fn concerns_log(command: &Subscribe) -> bool {
    let names = &command.names;
    command.by_pattern || names.is_empty() || !names.iter().all(|it| is_own_channel(it))
}

impl RedisHandler {
    pub fn subscribe(
        &mut self,
        context: &mut Context<'_>,
        kind: ChannelKind,
        command: Subscribe,
    ) -> Step {
        let bytes = command.names.iter().map(|name| NAME_BYTES + name.len()).sum();
        if command.wanted
            && let Err(failure) = context.admission.may_keep(bytes)
        {
            return context.say_failed(self, failure);
        }
        let (node, mut reply) = (&*context.node, Vec::new());
        let redis = &context.shared.redis;
        if command.wanted && concerns_log(&command) && node.is_cut_off() && redis.logs_messages() {
            return Err(Pause::Close(Loss::NoLeader.reason().into()));
        }
        let index = redis.pubsub.known_commit.max(redis.pubsub.sequencer.newest_seen());
        let since = Since { index, slot: self.slots.next_id() };
        let may_change = command.wanted || !self.subscriptions.is_empty();
        let tells_leader =
            may_change && concerns_log(&command) && context.shared.redis.counts_lag(node);
        let pubsub = &mut context.shared.redis.pubsub;
        pubsub.change((context.conn, since), kind, command, &mut reply, self.version());
        self.subscriptions = pubsub.subscriptions(context.conn);
        // It is a message, so a client that wants no replies gets it as well.
        context.is_silent = false;
        if tells_leader
            && self.aside.is_none()
            && let Some(kind) = self.kind_of_barrier(context.node)
        {
            // The new number of subscribers reaches the leader ahead of the barrier.
            self.submit(context, Pending::Shared(reply), kind, Request::barrier());
            return Ok(());
        }
        context.say(self, |out, _| out.extend_from_slice(&reply))
    }

    pub fn ask_pubsub(
        &mut self,
        context: &mut Context<'_>,
        kind: ChannelKind,
        query: &PubSubQuery,
    ) -> Step {
        let mut reply = Vec::new();
        let bytes_max = context.config.limits.answer_bytes_max();
        let work = context.shared.redis.pubsub.put_reply(kind, query, bytes_max, &mut reply);
        context.shared.requests.work += work as u64;
        context.say(self, |out, _| out.extend_from_slice(&reply))
    }

    pub fn publish(&mut self, context: &mut Context<'_>, channel: Name, message: Rc<[u8]>) -> Step {
        let redis = &mut context.shared.redis;
        let audience = match redis.admit_message(&channel) {
            Ok(audience) => audience,
            Err(failure) => return context.say_failed(self, failure),
        };
        if redis.logs_messages() {
            // Nobody can ever get such a message, and no write of this client has to come before it.
            if audience.receivers.is_empty()
                && self.sequence.is_empty()
                && context.node.leads_alone()
            {
                return context.say_number(self, 0);
            }
            let bytes = channel.len() + message.len();
            if !audience.receivers.is_empty()
                && let Err(failure) = redis.check_room(bytes, context.admission)
            {
                return context.say_failed(self, failure);
            }
            let request = write_of(&channel, &message);
            self.submit(context, Pending::Publish(channel), RequestKind::Write, request);
            return Ok(());
        }
        let count = audience.count();
        match redis.publish_directly((channel, message), audience.receivers, context.admission) {
            Ok(()) => context.say_number(self, count as i64),
            Err(failure) => context.say_failed(self, failure),
        }
    }
}

impl RedisState {
    /// Whether a message becomes a step of an entry.
    #[inline]
    pub(in crate::handlers) fn logs_messages(&self) -> bool {
        !self.has_direct_messages
    }

    /// Whether numbers of subscribers may be on their way between this node and its leader.
    pub(in crate::handlers::redis) fn counts_lag(&self, node: &Node) -> bool {
        self.logs_messages() && !node.raft().is_leader() && !node.is_cut_off()
    }

    /// Finds who would get a message, at the publisher's expense.
    fn admit_message(&mut self, channel: &[u8]) -> Result<Audience, Failure> {
        let audience = self.pubsub.audience(channel);
        self.charge_publisher(&audience);
        if audience.is_complete {
            return Ok(audience);
        }
        let message =
            "comparing this channel with all patterns would take too long; nothing was done";
        Err(Failure { code: FailureCode::TooLarge, message: message.to_string(), leader: None })
    }

    /// Whether a message of this length may wait for this node's subscribers.
    pub(super) fn check_room(
        &self,
        bytes: usize,
        admission: &mut Admission,
    ) -> Result<(), Failure> {
        admission.may_keep(bytes)?;
        if self.pubsub.has_room(bytes, admission.spare_bytes()) {
            return Ok(());
        }
        let message = "too many messages wait to be delivered; nothing was done, try again later";
        Err(Failure { code: FailureCode::Overloaded, message: message.to_string(), leader: None })
    }

    /// The reply to `PUBLISH`. It counts only now, because the leader's answer has come behind the
    /// numbers of its subscribers.
    pub(in crate::handlers::redis) fn put_published(
        &self,
        channel: &[u8],
        (answer, form): (&Answer, Reply),
        out: &mut Vec<u8>,
    ) {
        match answer {
            Answer::Failed(_) => answer_to_resp(answer, form, out),
            _ => {
                let audience = self.pubsub.audience(channel);
                let index = if let Answer::Written { index, .. } = answer { *index } else { 0 };
                let is_later = |it: &&Receiver| self.pubsub.follows_own_write(it, channel, index);
                let later = audience.receivers.iter().filter(is_later).count();
                resp::put_integer(out, (audience.count() - later) as i64);
            }
        }
    }

    /// How many would get a message because of their patterns.
    pub fn pattern_listeners(&mut self, channel: &[u8]) -> usize {
        let audience = self.pubsub.audience(channel);
        self.charge_publisher(&audience);
        audience.count() - self.pubsub.count_by_name(channel)
    }

    /// A publisher also pays for the receivers at other members, which could not slow it down otherwise.
    pub(super) fn charge_publisher(&mut self, audience: &Audience) {
        self.publishing_work += audience.work as u64 + audience.count() as u64 * DELIVERY_WORK;
    }

    /// A message of this node for its own subscribers.
    pub fn tell_here(&mut self, channel: &str, message: &str) {
        let (channel, message) = (channel.as_bytes().into(), message.as_bytes().into());
        self.pubsub.push(Post::direct(channel, message, None));
    }

    /// Once a turn: messages reach their subscribers, as far as a turn goes.
    pub fn deliver_published(
        &mut self,
        clients: &mut RedisClients<'_>,
        applied: Index,
        net: &mut Net,
        now: Instant,
    ) {
        self.pubsub.close_lost(clients);
        self.pubsub.release(applied, now);
        let mut delivered = 0;
        let delivered_max = DELIVERED_PER_TURN + self.pubsub.take_prepaid_bytes();
        while delivered < delivered_max
            && let Some(next) = self.pubsub.next()
        {
            delivered += match next {
                Delivery::Looked { cost_bytes } => cost_bytes,
                Delivery::Tell { receiver, channel, message } => {
                    Self::tell_published(clients, receiver, &channel, &message, net);
                    DELIVERY_BYTES + channel.len() + message.len()
                }
            };
        }
        self.pubsub.forget_own_writes(applied);
    }

    fn tell_published(
        clients: &mut RedisClients<'_>,
        (conn, pattern): Receiver,
        channel: &[u8],
        message: &[u8],
        net: &mut Net,
    ) {
        let Some(client) = clients.get_mut(conn) else { return };
        // A master has no events of a sentinel, which a pattern such as `*` would match.
        if pattern.is_some() && client.info.port.is_standalone() && is_own_channel(channel) {
            return;
        }
        let (mut push, version) = (Vec::new(), client.version());
        match (&pattern, shard_name(channel)) {
            (_, Some(name)) => put_push(&mut push, version, &[b"smessage", name, message]),
            (None, None) => put_push(&mut push, version, &[b"message", channel, message]),
            (Some(pattern), None) => {
                put_push(&mut push, version, &[b"pmessage", pattern, channel, message]);
            }
        }
        clients.push(conn, push, net);
    }
}

fn put_push(out: &mut Vec<u8>, version: Version, parts: &[&[u8]]) {
    resp::put_push(out, version, parts.len());
    parts.iter().for_each(|part| resp::put_bulk(out, part));
}
