//! Passes what applied entries have done to keys, and have published, on to the clients that wait for
//! it.

use super::subscriptions::Loss;
use crate::handlers::redis::RedisState;
use raftkv_node::Node;

/// What the store was last told to keep for subscribers. A loaded snapshot does not know it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Listening {
    messages: bool,
    notifications: bool,
}

impl RedisState {
    fn wanted(&self) -> Listening {
        let messages = self.pubsub.clients() > 0;
        Listening { messages, notifications: messages && self.notifications().is_on() }
    }

    /// Whether clients wait to be told of changed keys.
    #[inline]
    pub fn has_key_listeners(&self) -> bool {
        self.tracking.clients() > 0 || self.listening.notifications
    }

    /// Before entries are applied. A client that has just subscribed must not miss their events.
    pub fn listen_for_key_events(&mut self, node: &mut Node, spare_bytes: impl FnOnce() -> usize) {
        let (wanted, store) = (self.wanted(), node.machine().store());
        let wants_events =
            self.tracking.clients() > 0 || wanted.notifications || node.has_waiters();
        if (wants_events && !store.keeps_events()) || (wanted.messages && !store.keeps_messages()) {
            self.pass_on_key_events(node, spare_bytes());
        }
    }

    /// Once per turn. The store keeps events only while somebody wants them. So in the first such turn,
    /// and after a snapshot has replaced the state, they are `None`: anything may have happened.
    pub fn pass_on_key_events(&mut self, node: &mut Node, spare_bytes: usize) {
        let (is_tracking, wanted) = (self.tracking.clients() > 0, self.wanted());
        let before = std::mem::replace(&mut self.listening, wanted);
        let has_waiters = node.has_waiters();
        node.answer_when_applied(is_tracking);
        let events = node.take_events(is_tracking || wanted.notifications || has_waiters);
        let messages = node.take_messages(wanted.messages);
        for entry in node.take_applied_first() {
            self.tracking.note_write_of(entry.client, entry.index);
        }
        if is_tracking {
            self.tracking.spare_bytes = spare_bytes;
            self.tracking.note_events(events.as_deref(), node.machine().applied_revision());
        }
        if !wanted.messages {
            return;
        }
        let has_skipped = messages.is_none() && before.messages;
        let mut lacks_events = events.is_none() && wanted.notifications && before.notifications;
        if lacks_events {
            self.pubsub.drop_one();
        }
        let events = events.filter(|_| wanted.notifications).unwrap_or_default();
        let events = (events, self.notifications());
        lacks_events |=
            !self.pubsub.take_applied(events, messages.unwrap_or_default(), spare_bytes);
        if !self.logs_messages() {
            return;
        }
        if has_skipped {
            self.pubsub.lose_all(Loss::Snapshot);
        } else if node.is_cut_off() {
            self.pubsub.lose_all(Loss::NoLeader);
        } else if lacks_events {
            self.pubsub.lose_notifications(Loss::NoRoom);
        }
    }
}
