//! Tells the other members how many subscribers this node has.
//!
//! A link remembers only which topics have changed, so a member that reads slowly gets the newest
//! numbers, and costs no more memory than the subscriptions do.

use super::Peers;
use super::forward_queue::IN_OUTBOX_BYTES;
use crate::net::Net;
use crate::protocol::binary::frame;
use crate::protocol::binary::subscribers::{SUBSCRIBERS_VERSION, SubscriberCounts, Topic};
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
            let is_member = link.id.is_some_and(|id| self.membership.contains(id));
            let takes_it = is_member && link.traffic.protocol >= Some(SUBSCRIBERS_VERSION);
            let Some(conn) = link.conn.filter(|_| takes_it) else {
                link.traffic.unsent_topics = None;
                continue;
            };
            let unsent = link.traffic.unsent_topics.get_or_insert_with(&all);
            unsent.extend(changed.iter().cloned());
            while !unsent.is_empty()
                && net.outbox_len(conn) < IN_OUTBOX_BYTES
                && let Some(outbox) = net.outbox(conn)
            {
                let (mut counts, mut bytes) = (SubscriberCounts::default(), 0);
                while bytes < MESSAGE_BYTES
                    && let Some(topic) = unsent.pop_first()
                {
                    bytes += TOPIC_BYTES + topic.name.len();
                    let count = count_of(&topic);
                    counts.0.push((topic, count));
                }
                let before = outbox.len();
                frame::put_frame(outbox, |out| counts.encode(out));
                link.traffic.sent_bytes += (outbox.len() - before) as u64;
            }
            self.owes_subscribers |= !unsent.is_empty();
        }
    }
}
