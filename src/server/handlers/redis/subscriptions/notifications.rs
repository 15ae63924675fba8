//! What applied entries tell subscribers: keyspace notifications and published messages. Every node
//! applies every entry, so each one tells only its own subscribers.
//!
//! The events of a turn wait among the messages, and become messages one by one. So a large entry is
//! told over several turns, and nothing that is published later overtakes it.

use super::{Audience, DELIVERY_BYTES, POST_BYTES, Post, PubSub, Waiting};
use raftkv_kv::{KeyEvent, LoggedMessage};
use raftkv_protocol::redis::Notifications;
use raftkv_raft::Index;
use std::collections::VecDeque;

/// For so many new events, a turn delivers more than its usual share. Otherwise a busy node would apply
/// writes faster than it tells even one subscriber of them.
const PREPAID_EVENTS_MAX: usize = 4096;
/// What telling one subscriber of an event costs, on both channels.
const EVENT_DELIVERY_BYTES: usize = 3 * DELIVERY_BYTES;

impl PubSub {
    /// Queues what a turn has applied, in its order. Returns false if a notification has found no room.
    pub(in crate::handlers::redis) fn take_applied(
        &mut self,
        (events, wanted): (Vec<KeyEvent>, Notifications),
        messages: Vec<LoggedMessage>,
        spare_bytes: usize,
    ) -> bool {
        let (mut events, mut taken, mut is_complete) = (events.into_iter(), 0, true);
        for LoggedMessage { index, events_before, channel, message } in messages {
            if events_before > taken {
                let before = events.by_ref().take(events_before - taken).collect();
                is_complete &= self.notify(before, wanted, spare_bytes);
                taken = events_before;
            }
            self.release_upto(index - 1);
            if self.patterns.is_empty() && !self.channels.contains_key(&channel) {
                continue;
            }
            let post = Post { index, channel, message, receivers: None };
            if self.has_room(post.bytes(), spare_bytes) || self.waiting.is_empty() {
                self.prepay(1, post.bytes());
                self.push(post);
            } else {
                self.dropped += 1;
                self.lose_message(&post.channel);
            }
        }
        self.notify(events.collect(), wanted, spare_bytes) && is_complete
    }

    fn prepay(&mut self, count: usize, bytes: usize) {
        let prepaid_max = PREPAID_EVENTS_MAX * EVENT_DELIVERY_BYTES;
        self.prepaid_bytes =
            prepaid_max.min(self.prepaid_bytes + count * EVENT_DELIVERY_BYTES + bytes);
    }

    /// Queues the events that are wanted. Returns whether all have found room.
    fn notify(
        &mut self,
        mut events: Vec<KeyEvent>,
        wanted: Notifications,
        spare_bytes: usize,
    ) -> bool {
        events.retain(|event| wanted.covers(event.class));
        let mut fitting = 0;
        while let Some(event) = events.get(fitting)
            && self.has_room(event.memory_bytes(), spare_bytes)
        {
            self.kept.add(event.memory_bytes());
            fitting += 1;
        }
        let dropped = events.len() - fitting;
        self.dropped += dropped as u64;
        events.truncate(fitting);
        self.prepay(fitting, 0);
        // A direct message goes between the events of the entries before and after it.
        let mut events = VecDeque::from(events);
        while let Some(first) = events.front() {
            self.release_upto(first.index.saturating_sub(1));
            let upto = self.sequencer.next_after().unwrap_or(Index::MAX);
            let count = events.partition_point(|event| event.index <= upto);
            self.waiting.push_back(Waiting::Events(events.drain(..count).collect(), wanted));
        }
        dropped == 0
    }

    /// What this turn may deliver beyond its usual share.
    pub fn take_prepaid_bytes(&mut self) -> usize {
        std::mem::take(&mut self.prepaid_bytes)
    }

    /// Puts the messages of this event at the front of the queue. Returns what that has cost.
    pub(super) fn unfold(&mut self, event: &KeyEvent, wanted: Notifications) -> usize {
        self.kept.take(event.memory_bytes());
        let mut cost_bytes = 0;
        for (channel, message) in wanted.messages(event).into_iter().flatten().rev() {
            let Audience { receivers, work, .. } = self.audience_to_tell(&channel);
            cost_bytes += POST_BYTES + channel.len() + work;
            if !receivers.is_empty() {
                let post =
                    Post { index: event.index, channel, message, receivers: Some(receivers) };
                self.kept.add(post.bytes());
                self.waiting.push_front(Waiting::Post(post));
            }
        }
        POST_BYTES + cost_bytes
    }
}
