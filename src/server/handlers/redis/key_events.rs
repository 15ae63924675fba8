//! Passes what applied entries have done to keys on to the clients that wait for it.

use crate::node::Node;
use crate::server::handlers::redis::RedisState;

impl RedisState {
    /// Before entries are applied. A client that has just subscribed must not miss their events.
    pub fn listen_for_key_events(&mut self, node: &mut Node) {
        self.replay.look(node);
        let is_wanted = self.tracking.clients() > 0 || self.wants_notifications();
        if is_wanted && !node.machine().store().keeps_events() {
            self.pass_on_key_events(node, 0);
        }
    }

    /// Once per turn. The store keeps events only while somebody wants them. So in the first such turn,
    /// and after a snapshot has replaced the state, they are `None`: anything may have happened.
    pub fn pass_on_key_events(&mut self, node: &mut Node, spare_bytes: usize) {
        let (is_tracking, notifies) = (self.tracking.clients() > 0, self.wants_notifications());
        let were_kept = node.machine().store().keeps_events();
        let has_waiters = self.blocking.wants_events();
        let events = node.take_events(is_tracking || notifies || has_waiters);
        if has_waiters {
            self.blocking.note_events(events.as_deref());
        }
        if is_tracking {
            self.tracking.note_events(events.as_deref(), node.machine().applied_revision());
        }
        match events {
            Some(events) if notifies => {
                self.pubsub.notify(events, self.setting.notifications, spare_bytes)
            }
            None if notifies && were_kept => self.pubsub.drop_one(),
            _ => {}
        }
    }
}
