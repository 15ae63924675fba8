//! Publish and subscribe. A published message goes to all members, and each tells the clients that
//! have subscribed there: at most once, and nobody who comes later. The log does not have it.
//!
//! If a message finds no room, its publisher gets an error. If it comes from another node, it is lost.

use super::{
    Audience, ChannelKind, DELIVERY_BYTES, Delivery, NAME_BYTES, Name, POST_BYTES, Post, Receiver,
};
use crate::kv::{Answer, Failure, FailureCode};
use crate::net::Net;
use crate::protocol::binary::publication::Publication;
use crate::protocol::redis::resp::{self, Version};
use crate::protocol::redis::shard_channels::shard_name;
use crate::protocol::redis::{PubSubQuery, Published, Subscribe};
use crate::raft::{Index, NodeId};
use crate::server::admission::{Admission, Step};
use crate::server::handlers::context::Context;
use crate::server::handlers::redis::{RedisHandler, RedisState};
use crate::server::handlers::table::RedisClients;
use std::rc::Rc;
use std::time::Instant;

pub use super::PubSub;

/// Bytes that one turn delivers. The last message may go beyond it.
const DELIVERED_PER_TURN: usize = 2 * 1024 * 1024;
/// A subscriber may leave so many times `--client-outbox-bytes-max` unread. Nothing slows its
/// messages down, as backpressure does with answers, so beyond it the connection is closed.
pub const UNREAD_OUTBOXES: usize = 8;
/// Work that a publisher pays for each receiver.
const DELIVERY_WORK: u64 = 1024;

/// A message that this node has to send to other members.
#[derive(Debug)]
pub(crate) enum Outbound {
    ToAll(Publication),
    /// That member has forwarded the script which published it.
    Through(NodeId, Publication),
}

impl Outbound {
    pub fn bytes(&self) -> usize {
        let (Outbound::ToAll(it) | Outbound::Through(_, it)) = self;
        POST_BYTES + it.channel.len() + it.message.len()
    }
}

impl RedisState {
    pub(crate) fn send_later(&mut self, unsent: impl Iterator<Item = Outbound>) {
        self.published.extend(unsent);
    }

    /// Another member does not get a message.
    pub(crate) fn note_missed_message(&mut self) {
        self.pubsub.drop_one();
    }

    /// What a client publishes after this answer follows its write.
    #[inline]
    pub fn note_answer(&mut self, answer: &Answer) {
        if let Answer::Written { index, .. } = answer {
            self.pubsub.sequencer.note_answered(*index);
        }
    }

    fn publication(&self, (channel, message): Published, is_relayed: bool) -> Publication {
        Publication { after: self.pubsub.sequencer.newest_seen(), is_relayed, channel, message }
    }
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
        let mut reply = Vec::new();
        context.shared.redis.pubsub.change(context.conn, kind, command, &mut reply, self.version());
        self.subscriptions = context.shared.redis.pubsub.subscriptions(context.conn);
        // It is a message, so a client that wants no replies gets it as well.
        context.is_silent = false;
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

    /// `PUBLISH`. The reply is the number of receivers at this node, as in a Redis cluster.
    pub fn publish(&mut self, context: &mut Context<'_>, channel: Name, message: Rc<[u8]>) -> Step {
        let redis = &mut context.shared.redis;
        let audience = redis.pubsub.audience(&channel);
        redis.charge_publisher(&audience);
        if !audience.is_complete {
            let message =
                "comparing this channel with all patterns would take too long; nothing was done";
            let (code, message) = (FailureCode::TooLarge, message.to_string());
            return context.say_failed(self, Failure { code, message, leader: None });
        }
        let (count, publication) =
            (audience.receivers.len(), redis.publication((channel, message), false));
        if let Err(failure) = redis.post(&publication, Some(audience.receivers), context.admission)
        {
            return context.say_failed(self, failure);
        }
        redis.published.push(Outbound::ToAll(publication));
        context.say_number(self, count as i64)
    }
}

impl RedisState {
    /// How many would get a message at this node because of their patterns.
    pub fn pattern_listeners(&mut self, channel: &[u8]) -> usize {
        let audience = self.pubsub.audience(channel);
        self.charge_publisher(&audience);
        audience.receivers.iter().filter(|(_, pattern)| pattern.is_some()).count()
    }

    fn charge_publisher(&mut self, Audience { receivers, work, .. }: &Audience) {
        self.publishing_work += *work as u64 + receivers.len() as u64 * DELIVERY_WORK;
    }

    /// Sends a message whose transaction has taken effect to the subscribers of all members.
    pub fn announce(&mut self, channel: Name, message: Rc<[u8]>, admission: &mut Admission) {
        self.publish_to_all(self.publication((channel, message), false), admission);
    }

    /// The messages of scripts that have ended, each with the member that has forwarded its script. If
    /// there is no room for them, they are lost, because the scripts have taken effect.
    pub(in crate::server::handlers) fn publish_for_scripts(
        &mut self,
        published: Vec<(Option<NodeId>, Published)>,
        admission: &mut Admission,
    ) {
        for (origin, published) in published {
            let publication = self.publication(published, origin.is_some());
            match origin {
                Some(peer) => self.published.push(Outbound::Through(peer, publication)),
                None => self.publish_to_all(publication, admission),
            }
        }
    }

    /// As [`RedisState::announce`]. A node that has no room for the message loses it.
    pub(crate) fn publish_to_all(
        &mut self,
        mut publication: Publication,
        admission: &mut Admission,
    ) {
        // This node's later messages must not get ahead of a relayed one.
        self.pubsub.sequencer.note_answered(publication.after);
        publication.is_relayed = false;
        // Any number of messages may come in one turn, so patterns are compared when each is delivered.
        let audience =
            (self.pubsub.patterns() == 0).then(|| self.pubsub.audience(&publication.channel));
        audience.iter().for_each(|audience| self.charge_publisher(audience));
        if self.post(&publication, audience.map(|it| it.receivers), admission).is_err() {
            self.pubsub.drop_one();
        }
        self.published.push(Outbound::ToAll(publication));
    }

    /// Queues a message for this node's subscribers.
    fn post(
        &mut self,
        publication: &Publication,
        receivers: Option<Vec<Receiver>>,
        admission: &mut Admission,
    ) -> Result<(), Failure> {
        if receivers.as_ref().is_some_and(Vec::is_empty) {
            return Ok(());
        }
        let Publication { after, channel, message, .. } = publication.clone();
        let post = Post { channel, message, receivers };
        admission.may_keep(post.bytes())?;
        if !self.pubsub.has_room(post.bytes(), admission.spare_bytes()) {
            let message =
                "too many messages wait to be delivered; nothing was done, try again later";
            let (code, message) = (FailureCode::Overloaded, message.to_string());
            return Err(Failure { code, message, leader: None });
        }
        self.pubsub.push_after(after, post);
        Ok(())
    }

    /// Another member has sent this. If there is no room for it, it is lost.
    pub(crate) fn receive_publication(
        &mut self,
        publication: Publication,
        admission: &mut Admission,
    ) {
        if publication.is_relayed {
            return self.publish_to_all(publication, admission);
        }
        if self.pubsub.clients() == 0 {
            return;
        }
        let Publication { after, channel, message, .. } = publication;
        let post = Post { channel, message, receivers: None };
        let has_room = self.pubsub.has_room(post.bytes(), admission.spare_bytes());
        match has_room && !admission.is_memory_refused() {
            true => self.pubsub.push_after(after, post),
            false => self.pubsub.drop_one(),
        }
    }

    /// A message of this node for its own subscribers.
    pub fn tell_here(&mut self, channel: &str, message: &str) {
        let (channel, message) = (channel.as_bytes().into(), message.as_bytes().into());
        self.pubsub.push(Post { channel, message, receivers: None });
    }

    /// Once a turn: messages reach their subscribers, as far as a turn goes.
    pub fn deliver_published(
        &mut self,
        clients: &mut RedisClients<'_>,
        applied: Index,
        net: &mut Net,
        now: Instant,
    ) {
        self.pubsub.release(applied, now);
        let mut delivered = 0;
        let delivered_max = DELIVERED_PER_TURN + self.pubsub.take_prepaid_bytes();
        while delivered < delivered_max
            && let Some(next) = self.pubsub.next()
        {
            delivered += match next {
                Delivery::Looked { cost_bytes } => cost_bytes,
                Delivery::Tell { receiver, channel, message } => {
                    if self.pubsub.is_wanted(&receiver, &channel) {
                        Self::tell_published(clients, receiver, &channel, &message, net);
                    }
                    DELIVERY_BYTES + channel.len() + message.len()
                }
            };
        }
    }

    fn tell_published(
        clients: &mut RedisClients<'_>,
        (conn, pattern): Receiver,
        channel: &[u8],
        message: &[u8],
        net: &mut Net,
    ) {
        let Some(client) = clients.get_mut(conn) else { return };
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
