//! Passes what applied entries have done to keys on to the clients that wait for it.

use crate::node::Node;
use crate::server::handlers::Handlers;

impl Handlers {
    /// Once per turn. The store keeps events only while somebody wants them. So in the first such turn, and
    /// after a snapshot has replaced the state, they are `None`: anything may have happened.
    pub fn pass_on_key_events(&mut self, node: &mut Node) {
        let is_wanted = self.redis.tracking.clients() > 0 || self.redis.blocking.wants_events();
        let events = node.take_events(is_wanted);
        if is_wanted {
            self.redis.tracking.note_events(events.as_deref());
            self.redis.blocking.note_events(events.as_deref());
        }
    }
}
