//! The queue of one client's unanswered requests, in the order of their arrival.
//!
//! ```text
//!              +---------------------+      once the request can never commit
//!              v         |           |
//!   arrives  Unsent --> Sent --> InDoubt --> answered; AwaitsApply while it stands between reads
//!             |  ^
//!             v  |                          behind a repeated write, or if the leader is to read
//!           AwaitsIndex -------------------> answered from this node's own state
//! ```
//!
//! The queue knows nothing of the node. It is told the present [`Route`], and says what may go on:
//!
//! - Requests leave in their order, and only while all those in flight went the same way. So a leader
//!   that hangs delays only the clients that have sent it requests.
//! - A request is not repeated once a later one may have taken effect.
//! - Reads keep their order, and so do writes. An *ordered* queue also keeps the order between the two
//!   kinds, as a Redis pipeline needs. etcd's reads wait for their connection's writes only in a
//!   failover.

use super::route::{Leadership, ReadMode, Route};
use crate::in_order::InOrder;
use crate::{Origin, Submission, Ticket};
use raftkv_kv::{Answer, Request};
use raftkv_raft::{Index, Term};
use raftkv_util::sorting;
use std::collections::VecDeque;

#[derive(Debug)]
pub(super) struct Slot {
    /// The place among the client's requests, which never changes.
    pub arrival: u64,
    /// Each attempt has a new id.
    pub id: u64,
    pub origin: Origin,
    pub submission: Submission,
    /// The sender goes to another node by itself, so the request is never forwarded.
    pub follows_redirects: bool,
    pub deadline_ticks: u64,
    pub state: State,
}

#[derive(Debug)]
pub(super) enum State {
    /// The request has had no effect. It waits for a leader, or for earlier requests.
    Unsent,
    Sent(Attempt),
    /// The leader may never answer, so only the log tells the outcome (`recovery.rs`).
    InDoubt(Attempt),
    /// The read waits until this node's state is new enough (`reads.rs`).
    AwaitsIndex(ReadProof),
    /// The write is answered. Its slot stays between the reads around it until its entry is applied.
    AwaitsApply {
        index: Index,
        term: Term,
    },
}

/// How a follower knows that its state is new enough for a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadProof {
    /// The leader names an index.
    Question,
    /// Like `Question`, but the leader first removes the due keys of the read.
    Removal,
    /// The state was new enough when the read came, so it waits only for its client's earlier requests.
    Lease,
}

#[derive(Debug)]
pub(super) struct Attempt {
    pub to: Leadership,
    pub trace: Trace,
    /// The answer to a script, as the log has it. The leader's own answer is awaited while it may come,
    /// because it follows the messages that the script has published.
    pub logged: Option<Box<Answer>>,
}

/// How a node learns the outcome of a request without the leader's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trace {
    /// Not at all. A read needs no trace, because it can be repeated.
    None,
    Envelope,
    /// This node has appended the write as the leader.
    OwnWrite,
    /// Like `OwnWrite`, but for the effects of a script. Its runner awaits them under this ticket.
    OwnScript(Ticket),
    /// This node has begun the read as the leader. It counts if an entry that came after it commits: no
    /// other leader can have acknowledged a write before that.
    OwnRead,
}

impl Slot {
    #[inline]
    pub fn attempt(&self) -> Option<&Attempt> {
        match &self.state {
            State::Sent(attempt) | State::InDoubt(attempt) => Some(attempt),
            _ => None,
        }
    }

    pub fn is_in_doubt(&self) -> bool {
        matches!(self.state, State::InDoubt(_))
    }

    pub fn is_unsent(&self) -> bool {
        matches!(self.state, State::Unsent)
    }

    #[inline]
    pub fn is_local_read(&self) -> bool {
        matches!(self.state, State::AwaitsIndex(_))
    }

    /// Whether it is a local read that still waits for the leader, or for entries.
    #[inline]
    pub fn lacks_index(&self, fresh_below: u64) -> bool {
        matches!(self.state, State::AwaitsIndex(ReadProof::Question | ReadProof::Removal))
            && self.id >= fresh_below
    }

    /// Whether the request has reached a leader, so that answers and entries may name its id.
    #[inline]
    fn has_left(&self) -> bool {
        !matches!(self.state, State::Unsent | State::AwaitsIndex(_))
    }
}

/// How many slots are in each state.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Counts {
    pub unsent: u32,
    pub sent_reads: u32,
    /// With the questions about leases, which only a leader can answer.
    pub sent_writes: u32,
    pub in_doubt: u32,
    pub local_reads: u32,
    pub answered: u32,
}

impl Counts {
    #[inline]
    pub fn of(&mut self, slot: &Slot) -> &mut u32 {
        match slot.state {
            State::Unsent => &mut self.unsent,
            State::Sent(_) if slot.submission.reads_state() => &mut self.sent_reads,
            State::Sent(_) => &mut self.sent_writes,
            State::InDoubt(_) => &mut self.in_doubt,
            State::AwaitsIndex(_) => &mut self.local_reads,
            State::AwaitsApply { .. } => &mut self.answered,
        }
    }

    #[inline]
    pub fn in_flight(self) -> u32 {
        self.sent_reads + self.sent_writes + self.in_doubt
    }
}

/// What all queues keep together, so that no turn has to look at each.
#[derive(Debug, Default)]
pub(super) struct Totals {
    pub counts: Counts,
    /// The client and the arrival of each request that has reached a leader, by its id.
    pub by_id: InOrder<u64, (u64, u64)>,
    /// The lowest arrival among the writes that were done since the last tick.
    pub first_done: Option<u64>,
}

/// How far this node's own state is.
#[derive(Debug, Clone, Copy)]
pub(super) struct Freshness {
    pub applied: Index,
    /// The state is new enough for the reads with lower ids.
    pub fresh_below: u64,
}

#[derive(Debug, Default)]
pub(super) struct Pipeline {
    pub client: u64,
    slots: VecDeque<Slot>,
    counts: Counts,
    /// The leader that has all requests in the state `Sent`.
    sent_to: Leadership,
    /// The queue is ordered while it has a request that arrived before this.
    ordered_below: u64,
    /// The arrival of the newest write, and of the newest read, that may have taken effect.
    done_upto: [u64; 2],
    /// An unsent request may stand before one in another state.
    has_gap: bool,
}

/// The slots, and their counts.
impl Pipeline {
    pub fn new(client: u64) -> Self {
        Pipeline { client, ..Pipeline::default() }
    }

    #[inline]
    pub fn slots(&self) -> &VecDeque<Slot> {
        &self.slots
    }

    #[inline]
    pub fn counts(&self) -> Counts {
        self.counts
    }

    #[inline]
    pub fn find(&self, arrival: u64) -> Result<usize, usize> {
        if self.slots.back().is_none_or(|last| last.arrival < arrival) {
            Err(self.slots.len())
        } else if self.slots[0].arrival == arrival {
            Ok(0)
        } else {
            self.slots.binary_search_by_key(&arrival, |slot| slot.arrival)
        }
    }

    /// Adds a request at the place of its arrival, or replaces its unsent form.
    #[inline]
    pub fn put(&mut self, slot: Slot, totals: &mut Totals) {
        let found = self.find(slot.arrival);
        match found {
            Err(at) if at == self.slots.len() => {
                self.has_gap |= self.counts.unsent > 0 && !slot.is_unsent();
                self.slots.push_back(slot);
            }
            Err(at) => {
                self.has_gap = true;
                self.slots.insert(at, slot);
            }
            Ok(at) => {
                assert!(self.slots[at].is_unsent(), "a request is in flight only once");
                self.count_out(at, totals);
                self.slots[at] = slot;
            }
        }
        self.count_in(found.unwrap_or_else(|at| at), totals);
    }

    #[inline]
    pub fn remove(&mut self, at: usize, totals: &mut Totals) -> Slot {
        self.count_out(at, totals);
        if self.slots.len() == 1 {
            self.ordered_below = 0;
        }
        let slot = if at == 0 { self.slots.pop_front() } else { self.slots.remove(at) };
        slot.expect("it was just counted")
    }

    /// Like `put`, but for many new requests. The caller calls [`Pipeline::sort`] after the last.
    pub fn push_unsorted(&mut self, slot: Slot, totals: &mut Totals) {
        self.slots.push_back(slot);
        self.count_in(self.slots.len() - 1, totals);
    }

    pub fn sort(&mut self) {
        sorting::sort_by(self.slots.make_contiguous(), |one, other| {
            one.arrival.cmp(&other.arrival)
        });
        self.has_gap = true;
    }

    /// Removes the wanted slots among the first `end`.
    pub fn extract(
        &mut self,
        end: usize,
        is_wanted: &dyn Fn(&Slot) -> bool,
        totals: &mut Totals,
    ) -> Vec<Slot> {
        let (mut wanted, mut kept) = (Vec::new(), Vec::new());
        for _ in 0..end {
            if is_wanted(&self.slots[0]) {
                self.count_out(0, totals);
                wanted.extend(self.slots.pop_front());
            } else {
                kept.extend(self.slots.pop_front());
            }
        }
        kept.into_iter().rev().for_each(|slot| self.slots.push_front(slot));
        wanted
    }

    /// Gives a request another state under the same id.
    pub fn change(&mut self, at: usize, change: impl FnOnce(State) -> State, totals: &mut Totals) {
        let slot = &mut self.slots[at];
        let had_left = slot.has_left();
        *self.counts.of(slot) -= 1;
        *totals.counts.of(slot) -= 1;
        slot.state = change(std::mem::replace(&mut slot.state, State::Unsent));
        *self.counts.of(slot) += 1;
        *totals.counts.of(slot) += 1;
        assert!(had_left || !slot.has_left(), "a new attempt needs a new id");
        if had_left && !slot.has_left() {
            totals.by_id.remove(&slot.id);
        }
        self.has_gap |= slot.is_unsent();
    }

    pub fn attempt_mut(&mut self, at: usize) -> Option<&mut Attempt> {
        match &mut self.slots[at].state {
            State::Sent(attempt) | State::InDoubt(attempt) => Some(attempt),
            _ => None,
        }
    }

    #[inline]
    fn count_in(&mut self, at: usize, totals: &mut Totals) {
        let slot = &self.slots[at];
        *self.counts.of(slot) += 1;
        *totals.counts.of(slot) += 1;
        if let State::Sent(attempt) = &slot.state {
            self.sent_to = attempt.to;
        }
        if slot.has_left() {
            totals.by_id.insert(slot.id, (self.client, slot.arrival));
        }
    }

    #[inline]
    fn count_out(&mut self, at: usize, totals: &mut Totals) {
        let slot = &self.slots[at];
        *self.counts.of(slot) -= 1;
        *totals.counts.of(slot) -= 1;
        if slot.has_left() {
            totals.by_id.remove(&slot.id);
        }
    }

    #[cfg(any(debug_assertions, test, feature = "simulation"))]
    pub fn assert_invariants(&self, totals: &Totals) {
        assert!(self.slots.iter().is_sorted_by(|one, next| one.arrival < next.arrival));
        assert!(self.has_gap || self.slots.iter().is_sorted_by_key(Slot::is_unsent));
        let mut counts = Counts::default();
        for slot in &self.slots {
            *counts.of(slot) += 1;
            let is_indexed = totals.by_id.get(&slot.id) == Some(&(self.client, slot.arrival));
            assert_eq!(is_indexed, slot.has_left(), "{slot:?}");
            assert!(slot.is_unsent() || !slot.follows_redirects, "{slot:?}");
            assert!(!slot.is_local_read() || slot.submission.reads_state(), "{slot:?}");
            if let State::Sent(attempt) = &slot.state {
                assert_eq!(attempt.to, self.sent_to, "a client has requests at one leader");
            }
        }
        assert_eq!(counts, self.counts);
    }
}

/// What may be sent, and repeated.
impl Pipeline {
    /// The requests that arrive before this keep the order between reads and writes.
    #[inline]
    pub fn order_below(&mut self, arrival: u64) {
        self.ordered_below = self.ordered_below.max(arrival);
    }

    #[inline]
    pub fn is_ordered(&self) -> bool {
        self.slots.front().is_some_and(|first| first.arrival < self.ordered_below)
    }

    /// Whether a request can take this route without passing one that has begun.
    #[inline]
    pub fn may_follow(&self, route: Route, is_read: bool) -> bool {
        let Counts { sent_reads, sent_writes, in_doubt, local_reads, .. } = self.counts;
        let (to, reads) = match route {
            Route::Unsettled => return false,
            Route::Nowhere => return self.counts.in_flight() == 0,
            Route::Here => return self.counts.in_flight() + local_reads == 0,
            Route::Leader { to, reads, .. } => (to, reads),
        };
        let reads_elsewhere = if reads == ReadMode::AtLeader { local_reads } else { sent_reads };
        let of_other_kind = if is_read { sent_writes } else { sent_reads + local_reads };
        in_doubt + reads_elsewhere == 0
            && (sent_reads + sent_writes == 0 || self.sent_to == to)
            && (of_other_kind == 0 || reads == ReadMode::Placed || !self.is_ordered())
    }

    /// The first unsent request, if it may take this route now.
    #[inline]
    pub fn next_unsent(&mut self, route: Route, totals: &mut Totals) -> Option<&Slot> {
        if self.counts.local_reads > 0 && (self.has_gap || route.takes_reads()) {
            self.restart_reads(route, totals);
        }
        if self.counts.local_reads == 0 && self.counts.answered > 0 {
            self.forget_answered(Term::MAX, totals);
        }
        let first = self.slots.len() - self.counts.unsent as usize;
        self.has_gap = self.has_gap && !self.slots.range(first..).all(Slot::is_unsent);
        let slot = self.slots.get(first).filter(|_| !self.has_gap)?;
        self.may_follow(route, slot.submission.reads_state()).then_some(slot)
    }

    /// Local reads become unsent if they follow a request that is repeated, or if the leader is to
    /// execute them and no later write of theirs has left.
    #[cold]
    fn restart_reads(&mut self, route: Route, totals: &mut Totals) {
        let mut first = self.slots.iter().position(Slot::is_unsent).unwrap_or(self.slots.len());
        if route.takes_reads() {
            first = first.min(self.pinned_end());
        }
        for at in first..self.slots.len() {
            if self.slots[at].is_local_read() {
                self.change(at, |_| State::Unsent, totals);
            }
        }
    }

    /// The request has had no effect, and never will. Returns false if it cannot be sent again.
    pub fn repeat(&mut self, at: usize, deadline_ticks: u64, totals: &mut Totals) -> bool {
        let slot = &self.slots[at];
        let is_read = slot.submission.reads_state();
        let is_passed_by = |reads: bool| slot.arrival < self.done_upto[usize::from(reads)];
        if is_passed_by(is_read) || (self.is_ordered() && is_passed_by(!is_read)) {
            return false;
        }
        self.slots[at].deadline_ticks = deadline_ticks;
        self.change(at, |_| State::Unsent, totals);
        true
    }

    /// The request may have taken effect at `index`. Returns the unsent ones that it has overtaken.
    #[inline]
    pub fn complete(&mut self, at: usize, index: Index, totals: &mut Totals) -> Vec<Slot> {
        let (is_ordered, slot) = (self.is_ordered(), &mut self.slots[at]);
        let (is_read, term) =
            (slot.submission.reads_state(), slot.attempt().map_or(0, |it| it.to.term));
        let done_upto = &mut self.done_upto[usize::from(is_read)];
        *done_upto = slot.arrival.max(*done_upto);
        if index > 0 {
            totals.first_done = Some(slot.arrival.min(totals.first_done.unwrap_or(u64::MAX)));
        }
        if is_ordered && self.counts.local_reads > 0 {
            self.change(at, |_| State::AwaitsApply { index, term }, totals);
            // Nobody accounts for the memory of an answered command.
            self.slots[at].submission = Request::barrier().into();
        } else {
            self.remove(at, totals);
        }
        if !self.has_gap {
            return Vec::new();
        }
        let conflicts = |earlier: &Slot| is_ordered || earlier.submission.reads_state() == is_read;
        self.extract(at, &|earlier| earlier.is_unsent() && conflicts(earlier), totals)
    }

    /// For the requests that have reached a leader from this arrival on, the writes that wait at the
    /// `working` leader, and all behind them.
    pub fn renew_deadlines(&mut self, from: u64, working: Option<Leadership>, deadline_ticks: u64) {
        let is_renewed = |slot: &Slot| {
            let is_at_leader = matches!(&slot.state, State::Sent(it)
                if Some(it.to) == working && it.logged.is_none());
            (slot.arrival >= from && slot.has_left())
                || (is_at_leader
                    && matches!(slot.submission.request(), None | Some(Request::Write { .. })))
        };
        for slot in self.slots.iter_mut().skip_while(|it| !is_renewed(it)) {
            slot.deadline_ticks = deadline_ticks;
        }
    }

    /// Drops the answered writes of the terms before this one.
    pub fn forget_answered(&mut self, before: Term, totals: &mut Totals) {
        let is_over =
            |it: &Slot| matches!(it.state, State::AwaitsApply { term, .. } if term < before);
        while self.slots.front().is_some_and(is_over) {
            self.remove(0, totals);
        }
        if self.counts.answered > 0 {
            self.extract(self.slots.len(), &is_over, totals);
        }
    }
}

/// The reads of this node's own state.
impl Pipeline {
    /// The reads before this position have a later write in flight, which they must not see.
    pub fn pinned_end(&self) -> usize {
        let last_write = self.slots.iter().rposition(Slot::has_left);
        last_write.filter(|_| self.is_ordered()).unwrap_or(0)
    }

    /// The position of the first read from `from` on, if nothing before it keeps it waiting.
    #[inline]
    pub fn next_readable(&self, from: usize, state: Freshness) -> Option<usize> {
        for at in from..self.slots.len() {
            match self.slots[at].state {
                State::AwaitsIndex(_) => {
                    return (!self.slots[at].lacks_index(state.fresh_below)).then_some(at);
                }
                State::AwaitsApply { index, .. } if index <= state.applied => {}
                State::Unsent => break,
                _ if self.is_ordered() => break,
                _ => {}
            }
        }
        None
    }

    #[inline]
    pub fn take_readable(&mut self, state: Freshness, totals: &mut Totals) -> Option<Slot> {
        while self.awaited_entry().is_some_and(|index| index <= state.applied) {
            self.remove(0, totals);
        }
        self.next_readable(0, state).map(|at| self.remove(at, totals))
    }

    /// The entry for which the first slot waits.
    #[inline]
    pub fn awaited_entry(&self) -> Option<Index> {
        if let State::AwaitsApply { index, .. } = self.slots.front()?.state {
            Some(index)
        } else {
            None
        }
    }

    /// The reads that could be executed wait for a question above this id, which names their due keys.
    pub fn await_removals(&mut self, id: u64, state: Freshness) {
        let mut from = 0;
        while let Some(at) = self.next_readable(from, state) {
            self.slots[at].id = id;
            self.slots[at].state = State::AwaitsIndex(ReadProof::Removal);
            from = at + 1;
        }
    }

    /// The entry of the write at this position is about to be applied. Takes a read that precedes it.
    pub fn take_read_before(&mut self, mut write: usize, totals: &mut Totals) -> Option<Slot> {
        while write > 0 && self.awaited_entry().is_some() {
            self.remove(0, totals);
            write -= 1;
        }
        let at = self
            .is_ordered()
            .then(|| self.slots.range(..write).position(Slot::is_local_read))??;
        Some(self.remove(at, totals))
    }

    /// The reads that a write with this arrival is the first to follow.
    pub fn reads_directly_before(&self, arrival: u64) -> impl Iterator<Item = &Slot> {
        let end = if self.is_ordered() { self.find(arrival).unwrap_or_else(|at| at) } else { 0 };
        self.slots.range(..end).rev().take_while(|slot| slot.is_local_read())
    }
}
