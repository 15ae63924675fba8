//! Keyspace notifications. Every node applies every entry, so each one tells only its own subscribers.
//!
//! The events of a turn wait among the published messages, and become messages one by one. So a large
//! entry is told over several turns, and nothing that is published later overtakes it.

use super::{Audience, DELIVERY_BYTES, POST_BYTES, Post, PubSub, Waiting};
use crate::kv::KeyEvent;
use crate::node::Node;
use crate::protocol::redis::Notifications;
use crate::raft::{Index, Term};
use crate::server::handlers::redis::RedisState;
use std::collections::VecDeque;

/// For so many new events, a turn delivers more than its usual share. Otherwise a busy node would apply
/// writes faster than it tells even one subscriber of them.
const PREPAID_EVENTS_MAX: usize = 4096;
/// What telling one subscriber of an event costs, on both channels.
const EVENT_DELIVERY_BYTES: usize = 3 * DELIVERY_BYTES;

/// A node that has restarted applies the end of its log again. Its subscribers have been told of that.
#[derive(Debug, Default)]
pub enum Replay {
    #[default]
    NotBegun,
    /// The last entry that was in the log at the start.
    Until(Index, Term),
    Over,
}

impl Replay {
    /// Called before each flush, which applies entries.
    pub fn look(&mut self, node: &Node) {
        let (log, applied) = (node.raft().log(), node.machine().applied());
        if let Replay::NotBegun = self {
            *self = Replay::Until(log.last().index, log.last().term);
        }
        // A later leader may have replaced the end of the log.
        if let Replay::Until(index, term) = *self
            && (applied >= index || log.term_at(applied).is_some_and(|newest| newest > term))
        {
            *self = Replay::Over;
        }
    }
}

impl RedisState {
    pub(in crate::server::handlers::redis) fn wants_notifications(&self) -> bool {
        self.pubsub.clients() > 0
            && self.setting.notifications.is_on()
            && matches!(self.replay, Replay::Over)
    }
}

impl PubSub {
    /// Queues the events that are wanted. Those that find no room are lost.
    pub fn notify(&mut self, mut events: Vec<KeyEvent>, wanted: Notifications, spare_bytes: usize) {
        events.retain(|event| wanted.covers(event.class));
        let mut fitting = 0;
        while let Some(event) = events.get(fitting)
            && self.has_room(event.memory_bytes(), spare_bytes)
        {
            self.kept.add(event.memory_bytes());
            fitting += 1;
        }
        self.dropped += (events.len() - fitting) as u64;
        events.truncate(fitting);
        self.prepaid_bytes += fitting.min(PREPAID_EVENTS_MAX) * EVENT_DELIVERY_BYTES;
        // A published message goes between the events of the entries before and after it.
        let mut events = VecDeque::from(events);
        while let Some(first) = events.front() {
            self.release_upto(first.index.saturating_sub(1));
            let upto = self.sequencer.next_after().unwrap_or(Index::MAX);
            let count = events.partition_point(|event| event.index <= upto);
            self.waiting.push_back(Waiting::Events(events.drain(..count).collect(), wanted));
        }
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
                let post = Post { channel, message, receivers: Some(receivers) };
                self.kept.add(post.bytes());
                self.waiting.push_front(Waiting::Post(post));
            }
        }
        POST_BYTES + cost_bytes
    }
}
