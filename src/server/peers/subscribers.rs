//! Tells the other members how many subscribers this node has.
//!
//! A link remembers only which topics have changed, so a member that reads slowly gets the newest
//! numbers, and costs no more memory than the subscriptions do.

use super::Peers;
use raftkv_net::Net;
use raftkv_protocol::binary::message::{Message, SubscriberCounts, Topic};
use std::collections::BTreeSet;

/// A message ends after the topic that brings it to this length.
const MESSAGE_BYTES: usize = 32 * 1024;
/// What a topic takes there besides its name.
const TOPIC_BYTES: usize = 9;

impl Peers {
    pub(crate) fn owes_subscribers(&self) -> bool {
        self.owes_subscribers
    }

    /// The numbers go ahead of later requests and answers, unless a member's outbox is full.
    pub(crate) fn share_subscribers(
        &mut self,
        net: &mut Net,
        changed: &[Topic],
        all: impl Fn() -> BTreeSet<Topic>,
        count_of: impl Fn(&Topic) -> u32,
    ) {
        self.owes_subscribers = false;
        for link in self.peers.values_mut() {
            let unsent = link.traffic.unsent_topics.take();
            if !link.is_member(&self.membership) || link.conn.is_none() {
                continue;
            }
            let mut unsent = unsent.unwrap_or_else(&all);
            unsent.extend(changed.iter().cloned());
            while !unsent.is_empty() && link.keeps_up(net) {
                let (mut counts, mut bytes) = (SubscriberCounts::default(), 0);
                while bytes < MESSAGE_BYTES
                    && let Some(topic) = unsent.pop_first()
                {
                    bytes += TOPIC_BYTES + topic.name.len();
                    let count = count_of(&topic);
                    counts.0.push((topic, count));
                }
                link.send(net, &Message::Subscribers(counts));
            }
            self.owes_subscribers |= !unsent.is_empty();
            link.traffic.unsent_topics = Some(unsent);
        }
    }
}
