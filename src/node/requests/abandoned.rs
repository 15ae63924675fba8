//! Writes whose clients have left. Each stays in the queue in which it waits, and fails as not done when
//! it would go to a leader. So it still gets exactly one answer, in its place.

use crate::node::{Node, Origin, Ticket};

impl Node {
    /// Whether requests wait for a leader, or may be repeated at the present one.
    #[inline]
    pub(crate) fn awaits_leader(&self) -> bool {
        let leader = self.present_leader();
        let oldest = self.forwards.by_id.values().next();
        leader.is_none()
            || !self.routes_at_once()
            || oldest.is_some_and(|it| it.is_in_doubt || Some(it.to) != leader)
    }

    /// Nobody waits for the answer with this ticket. The caller calls [`Node::release_ticket`] when that
    /// answer comes.
    pub(crate) fn abandon(&mut self, ticket: Ticket) {
        self.abandoned.insert(ticket);
    }

    /// The ticket may be used for another request.
    #[inline]
    pub(crate) fn release_ticket(&mut self, ticket: Ticket) {
        if !self.abandoned.is_empty() {
            self.abandoned.remove(&ticket);
        }
    }

    #[inline]
    pub(super) fn has_client_left(&self, origin: Origin) -> bool {
        !self.abandoned.is_empty()
            && matches!(origin, Origin::Client { ticket, .. } if self.abandoned.contains(&ticket))
    }
}
