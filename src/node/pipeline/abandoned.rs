//! Writes whose clients have left. Each stays in the queue in which it waits, and fails as not done when
//! it would go to a leader. So it still gets exactly one answer, in its place.
//!
//! A search that has gone to the leader is withdrawn there.

use crate::answers::failure;
use crate::reads::CLIENT_HAS_LEFT;
use crate::{Node, Origin, Ticket};
use raftkv_kv::{Answer, FailureCode};

impl Node {
    pub(crate) fn fail_abandoned(&mut self, origin: Origin) {
        let what = "the client has left while its request waited; nothing was done";
        self.answer(origin, Answer::Failed(failure(FailureCode::NoLeader, what.to_owned())));
    }

    pub(crate) fn withdraw_abandoned_searches(&mut self, has_left: &dyn Fn(Ticket) -> bool) {
        for id in std::mem::take(&mut self.reads.indexes.forwarded) {
            match self.pipelines.in_flight(id).map(|(slot, _)| slot.origin) {
                Some(Origin::Client { ticket, .. }) if has_left(ticket) => {
                    self.fail_forward(id, CLIENT_HAS_LEFT);
                }
                Some(_) => self.reads.indexes.forwarded.push(id),
                None => {}
            }
        }
    }

    /// Nobody waits for the answer with this ticket. The caller calls [`Node::release_ticket`] when that
    /// answer comes.
    pub fn abandon(&mut self, ticket: Ticket) {
        self.abandoned.insert(ticket);
    }

    /// Whether any ticket waits for [`Node::release_ticket`].
    #[inline]
    pub fn has_abandoned(&self) -> bool {
        !self.abandoned.is_empty()
    }

    /// The ticket may be used for another request.
    #[inline]
    pub fn release_ticket(&mut self, ticket: Ticket) {
        if !self.abandoned.is_empty() {
            self.abandoned.remove(&ticket);
        }
    }

    #[inline]
    pub(crate) fn has_client_left(&self, origin: Origin) -> bool {
        !self.abandoned.is_empty()
            && matches!(origin, Origin::Client { ticket, .. } if self.abandoned.contains(&ticket))
    }
}
