//! Messages that bypass the log, with `--direct-messages`. Such a message goes to all members, and each
//! tells the clients that have subscribed there, at most once.
//!
//! If a message finds no room, its publisher gets an error. If it comes from another node, it is lost.

use super::{Name, POST_BYTES, Post, Receiver};
use crate::admission::Admission;
use crate::handlers::redis::RedisState;
use raftkv_kv::{Answer, Failure};
use raftkv_protocol::binary::message::Publication;
use raftkv_protocol::redis::Published;
use raftkv_raft::{Index, NodeId};
use std::rc::Rc;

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
            self.note_answered(*index);
        }
    }

    /// The same for the answer to the write with this index.
    #[inline]
    pub fn note_answered(&mut self, index: Index) {
        self.pubsub.sequencer.note_answered(index);
    }

    fn publication(&self, (channel, message): Published, is_relayed: bool) -> Publication {
        Publication { after: self.pubsub.sequencer.newest_seen(), is_relayed, channel, message }
    }

    /// `receivers`: those at this node.
    pub(super) fn publish_directly(
        &mut self,
        published: Published,
        receivers: Vec<Receiver>,
        admission: &mut Admission,
    ) -> Result<(), Failure> {
        let publication = self.publication(published, false);
        self.post(&publication, Some(receivers), admission)?;
        self.published.push(Outbound::ToAll(publication));
        Ok(())
    }

    /// Sends a message whose transaction has taken effect to the subscribers of all members.
    pub fn announce(&mut self, channel: Name, message: Rc<[u8]>, admission: &mut Admission) {
        self.publish_to_all(self.publication((channel, message), false), admission);
    }

    /// The messages of scripts that have ended, each with the member that has forwarded its script. If
    /// there is no room for them, they are lost, because the scripts have taken effect.
    pub(in crate::handlers) fn publish_for_scripts(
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
        let post = Post::direct(channel, message, receivers);
        self.check_room(post.bytes(), admission)?;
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
        let post = Post::direct(channel, message, None);
        let has_room = self.pubsub.has_room(post.bytes(), admission.spare_bytes());
        match has_room && !admission.is_memory_refused() {
            true => self.pubsub.push_after(after, post),
            false => self.pubsub.drop_one(),
        }
    }
}
