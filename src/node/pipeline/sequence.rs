//! Which requests of one connection may be under way at the same time. Its commands still take effect in
//! sequence.
//!
//! The log keeps the order of writes, and a node carries out reads as they arrive. A node also orders
//! reads and writes among each other: a read sees the state after the writes before it, and before the
//! writes after it. A leader does that by [`Raft::read_index`](raftkv_raft::Raft::read_index), and a
//! follower in `reads.rs`. So they wait for each other only while the leader changes, and at a
//! follower that is far behind. Searches wait everywhere.

use super::route::{ReadMode, Route};
use crate::{Node, Routing};
use raftkv_kv::{Command, QueuesChange, Request};
use raftkv_raft::{Index, Term};

/// Sets the tokens of a follower apart from terms; see [`Node::order_token`].
const OF_FOLLOWER: Term = 1 << 63;

/// Requests of one kind need not wait for each other at any node.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    #[default]
    Write,
    Read,
    /// A read that sees the state at some later time: a search, a backup, or a question about leases.
    Search,
    /// Waits for all earlier requests, and all later ones wait for it.
    Alone,
}

impl RequestKind {
    pub fn of(request: &Request) -> RequestKind {
        match request {
            Request::Read(op) if op.is_search() => RequestKind::Search,
            Request::Lease(_) | Request::Backup(_) => RequestKind::Search,
            Request::Get { .. } | Request::Read(_) | Request::Digest => RequestKind::Read,
            // Users and members decide whether later requests are accepted.
            Request::Write { command } if Command::changes_users(command) => RequestKind::Alone,
            Request::Member(_) => RequestKind::Alone,
            Request::Write { command } if QueuesChange::changes_patterns(command) => {
                RequestKind::Alone
            }
            Request::Write { .. } => RequestKind::Write,
        }
    }

    /// Whether a leader gives it an exact place in the order of its log.
    fn is_placed(self) -> bool {
        matches!(self, RequestKind::Write | RequestKind::Read)
    }
}

/// The unanswered requests of one connection.
#[derive(Debug, Default)]
pub struct Sequence {
    unanswered: usize,
    /// The kind of all of them; `None` if there are both reads and writes.
    kind: Option<RequestKind>,
    /// The [`Node::order_token`] under which all of them were sent.
    led_term: Option<Term>,
    /// The last index of the log when the last write was passed to the node. `Index::MAX`: that write
    /// had no entry yet.
    last_write: Index,
}

impl Sequence {
    /// Whether a request has to wait until those before it are answered. `led_term`: see
    /// [`Node::term_in_charge`].
    #[inline]
    pub fn must_wait(&self, kind: RequestKind, led_term: Option<Term>) -> bool {
        let are_ordered = led_term.is_some() && self.led_term == led_term;
        let may_mix =
            are_ordered && kind.is_placed() && self.kind.is_none_or(RequestKind::is_placed);
        let are_alike = self.kind == Some(kind) && kind != RequestKind::Alone;
        self.unanswered > 0 && !are_alike && !may_mix
    }

    /// Whether nothing may follow yet, whatever it is.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.unanswered > 0 && self.kind == Some(RequestKind::Alone)
    }

    pub fn last_write(&self) -> Index {
        self.last_write
    }

    /// How the next request is passed to the node.
    pub fn routing(&self, client: u64) -> Routing {
        Routing::Forward { client, after: self.last_write }
    }

    /// The request was passed to the node. `led_term` is [`Node::term_in_charge`] before that, and
    /// `last_index` is the end of the log after it.
    pub fn asked(&mut self, kind: RequestKind, led_term: Option<Term>, last_index: Index) {
        if self.unanswered == 0 {
            (self.kind, self.led_term) = (Some(kind), led_term);
        } else {
            if self.kind != Some(kind) {
                let may_mix = kind.is_placed() && self.kind.is_none_or(RequestKind::is_placed);
                self.kind = (!may_mix).then_some(RequestKind::Alone);
            }
            self.led_term = self.led_term.filter(|_| self.led_term == led_term);
        }
        if kind == RequestKind::Write {
            self.last_write = last_index;
        }
        self.unanswered += 1;
    }

    pub fn answered(&mut self) {
        self.unanswered -= 1;
        if self.unanswered == 0 && self.last_write == Index::MAX {
            self.last_write = 0;
        }
    }

    /// Nothing may follow until all are answered.
    pub fn close(&mut self) {
        self.kind = Some(RequestKind::Alone);
    }

    pub fn is_empty(&self) -> bool {
        self.unanswered == 0
    }
}

impl Node {
    /// The term that this node leads, if it carries out requests at once.
    pub fn term_in_charge(&self) -> Option<Term> {
        let is_at_once = !self.is_leadership_unsettled() && !self.queue.delays_requests();
        (self.raft.is_leader() && is_at_once).then(|| self.raft.term())
    }

    /// While this stays the same, the reads and the writes of a client need not wait for each other.
    #[inline]
    pub fn order_token(&self) -> Option<Term> {
        match self.choose_route() {
            Route::Here => Some(self.raft.term()),
            Route::Leader { to, reads: ReadMode::Placed, .. } => Some(OF_FOLLOWER | to.term),
            _ => None,
        }
    }

    /// Call this before a request of a sequence is passed to the node. Returns the token.
    #[inline]
    pub fn prepare_order(
        &mut self,
        sequence: &Sequence,
        kind: RequestKind,
        client: u64,
    ) -> Option<Term> {
        if !sequence.is_empty()
            && sequence.kind != Some(kind)
            && let Some(queue) = self.pipelines.of_mut(client)
        {
            queue.order_below(u64::MAX);
        }
        self.order_token()
    }

    /// Takes the steps of a Redis connection, for a simulator. Returns false if the request has to wait.
    #[cfg(feature = "simulation")]
    pub fn request_in_sequence(
        &mut self,
        sequence: &mut Sequence,
        client: u64,
        ticket: crate::Ticket,
        request: Request,
    ) -> bool {
        let kind = RequestKind::of(&request);
        if sequence.must_wait(kind, self.order_token()) {
            return false;
        }
        let token = self.prepare_order(sequence, kind, client);
        self.request(ticket, request, sequence.routing(client));
        sequence.asked(kind, token, self.last_write_of(client));
        true
    }

    /// The entry that a read of this client has to follow, after its write was passed to the node.
    #[inline]
    pub fn last_write_of(&self, client: u64) -> Index {
        let is_unsent = self.pipelines.counts().unsent > 0
            && self.raft.is_leader()
            && self.pipelines.of(client).is_some_and(|queue| queue.counts().unsent > 0);
        if is_unsent || self.queue.delays_writes_of((None, client)) {
            Index::MAX
        } else {
            self.raft.log().last().index
        }
    }

    /// Whether a read that has to follow this entry would see the present state.
    pub fn reads_at_once(&self, after: Index) -> bool {
        let applied = self.machine.applied();
        self.term_in_charge().is_some()
            && self.raft.read_index() == Some(applied)
            && after.max(self.reads.floors.highest()).max(self.time_shift_index()) <= applied
            && !self.machine.is_loading_exclusively()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use RequestKind::{Alone, Read, Search, Write};

    #[test]
    fn a_request_waits_for_those_of_another_kind_before_it() {
        for earlier in [Write, Read, Search, Alone] {
            for later in [Write, Read, Search, Alone] {
                let mut sequence = Sequence::default();
                assert!(!sequence.must_wait(later, None), "there is nothing to wait for");
                sequence.asked(earlier, None, 0);
                let waits = earlier != later || later == Alone;
                assert_eq!(sequence.must_wait(later, None), waits, "{later:?} after {earlier:?}");
                sequence.answered();
                assert!(!sequence.must_wait(later, None));
            }
        }
    }

    #[test]
    fn at_a_leader_reads_and_writes_do_not_wait_for_each_other() {
        let mut sequence = Sequence::default();
        for (kind, last_index) in [(Write, 7), (Read, 9), (Write, 10), (Read, 10)] {
            assert!(!sequence.must_wait(kind, Some(2)));
            sequence.asked(kind, Some(2), last_index);
        }
        assert_eq!(sequence.routing(1), Routing::Forward { client: 1, after: 10 });
        assert!(sequence.must_wait(Search, Some(2)), "it is carried out at any later time");
        assert!(sequence.must_wait(Alone, Some(2)));
        for led_term in [None, Some(3)] {
            for kind in [Write, Read] {
                assert!(sequence.must_wait(kind, led_term), "some are with an earlier leader");
            }
        }
    }

    #[test]
    fn nothing_follows_a_search_that_has_not_waited() {
        let mut sequence = Sequence::default();
        sequence.asked(Write, Some(2), 1);
        sequence.asked(Search, Some(2), 1);
        assert!(sequence.is_closed() && sequence.must_wait(Write, Some(2)));
    }

    #[test]
    fn any_number_of_requests_of_one_kind_is_under_way_at_a_follower() {
        let mut sequence = Sequence::default();
        for _ in 0..3 {
            assert!(!sequence.must_wait(Write, None));
            sequence.asked(Write, None, 0);
        }
        assert!(sequence.must_wait(Read, None));
    }
}
