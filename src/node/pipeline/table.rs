//! The queues of all clients. A turn looks only at those to which something has happened.

use super::queue::{Attempt, Counts, Freshness, Pipeline, Slot, State, Totals};
use super::route::Route;
use crate::{Routing, Submitted};
use raftkv_raft::Index;
use slab::Slab;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

/// The number of the queue in which the requests of peers wait for a leader, and those of clients that
/// follow redirects. No connection has it.
pub(super) const REDIRECTED: u64 = u64::MAX / 2;

#[derive(Debug, Default)]
pub(crate) struct Pipelines {
    /// An empty queue stays until the next tick, because its client mostly sends again.
    queues: Slab<Pipeline>,
    by_client: BTreeMap<u64, usize>,
    last_used: Cell<usize>,
    totals: Totals,
    /// The last entry that the node had applied at the previous tick.
    applied_at_tick: Index,
    route: Route,
    /// Only while this node steps down: see [`Pipelines::merge_returned_writes`].
    pub(super) returned_writes: Vec<(u64, Slot)>,
    /// The clients that may be able to go on, by the arrival of their oldest request.
    ready: BTreeSet<(u64, u64)>,
    /// The clients whose next read waits only for entries.
    awaiting_apply: BTreeSet<u64>,
}

/// What the node has to do next for a client.
#[derive(Debug)]
pub(super) enum NextStep {
    /// The read has left the queue, and is executed on the present state.
    Read(Slot),
    /// The request takes the present route. The caller replaces or removes its unsent slot.
    Send { arrival: u64, request: Submitted },
}

/// What has waited longest at a tick.
#[derive(Debug, Default)]
pub(super) struct Overdue {
    pub in_flight: Vec<u64>,
    pub has_reads: bool,
    /// The earliest deadline among the local reads that still lack their index.
    pub stale_read_deadline_ticks: Option<u64>,
}

impl Pipelines {
    /// The number of unanswered requests.
    #[inline]
    pub fn len(&self) -> usize {
        let counts = self.totals.counts;
        (counts.unsent + counts.in_flight() + counts.local_reads) as usize
    }

    #[inline]
    pub fn has_in_flight(&self) -> bool {
        self.totals.counts.in_flight() > 0
    }

    #[inline]
    pub fn is_in_flight(&self, id: u64) -> bool {
        self.has_in_flight() && self.in_flight(id).is_some()
    }

    #[inline]
    pub(super) fn counts(&self) -> Counts {
        self.totals.counts
    }

    #[inline]
    pub(super) fn route(&self) -> Route {
        self.route
    }

    #[inline]
    fn key_of(&self, client: u64) -> Option<usize> {
        if self.queues.get(self.last_used.get()).is_none_or(|it| it.client != client) {
            self.last_used.set(*self.by_client.get(&client)?);
        }
        Some(self.last_used.get())
    }

    #[inline]
    pub(super) fn of(&self, client: u64) -> Option<&Pipeline> {
        self.key_of(client).map(|key| &self.queues[key])
    }

    #[inline]
    pub(super) fn of_mut(&mut self, client: u64) -> Option<&mut Pipeline> {
        self.key_of(client).map(|key| &mut self.queues[key])
    }

    /// The key of the queue and the position of a request that has reached a leader.
    #[inline]
    fn locate(&self, id: u64) -> Option<(usize, usize)> {
        let &(client, arrival) = self.totals.by_id.get(&id)?;
        let key = self.key_of(client).expect("a queue stays while it has requests");
        Some((key, self.queues[key].find(arrival).expect("the index has only queued requests")))
    }

    #[inline]
    pub(super) fn in_flight(&self, id: u64) -> Option<(&Slot, &Attempt)> {
        let (key, at) = self.locate(id)?;
        let slot = &self.queues[key].slots()[at];
        Some((slot, slot.attempt()?))
    }

    /// The client of a request in flight.
    pub(super) fn client_of(&self, id: u64) -> u64 {
        self.totals.by_id.get(&id).expect("the request is in flight").0
    }

    pub(super) fn attempt_mut(&mut self, id: u64) -> Option<&mut Attempt> {
        let (key, at) = self.locate(id)?;
        self.queues[key].attempt_mut(at)
    }

    /// No request in flight has a lower id.
    #[inline]
    pub(super) fn oldest_id(&self) -> Option<u64> {
        self.totals.by_id.keys().next().copied()
    }

    /// The ids of such requests in flight, the oldest first.
    pub(super) fn ids(&self, is_meant: &dyn Fn(&Slot, &Attempt) -> bool) -> Vec<u64> {
        let is_meant = |id: &u64| self.in_flight(*id).is_some_and(|(slot, it)| is_meant(slot, it));
        self.totals.by_id.keys().copied().filter(is_meant).collect()
    }

    #[cfg(any(debug_assertions, test, feature = "simulation"))]
    pub(super) fn assert_invariants(&self) {
        let mut counts = Counts::default();
        for (key, queue) in &self.queues {
            assert_eq!(self.by_client.get(&queue.client), Some(&key));
            queue.assert_invariants(&self.totals);
            queue.slots().iter().for_each(|slot| *counts.of(slot) += 1);
        }
        assert_eq!(counts, self.totals.counts);
        assert_eq!(self.totals.by_id.len(), (counts.in_flight() + counts.answered) as usize);
    }

    #[cfg(feature = "simulation")]
    pub(super) fn unanswered(&self) -> impl Iterator<Item = &Slot> {
        let slots = self.queues.iter().flat_map(|(_, queue)| queue.slots());
        slots.filter(|slot| !matches!(slot.state, State::AwaitsApply { .. }))
    }
}

/// What happens to requests. None of this sends anything.
impl Pipelines {
    /// Whether a new request of this client takes the present route at once.
    #[inline]
    pub(super) fn admits(&self, client: u64, request: &Submitted) -> bool {
        let may_follow = |queue: &Pipeline| {
            queue.counts().unsent == 0
                && queue.may_follow(self.route, request.submission.reads_state())
        };
        self.route != Route::Unsettled
            && !self.route.awaits_deadline(request.routing == Routing::Redirect)
            && (self.queues.is_empty() || self.of(client).is_none_or(may_follow))
    }

    #[inline]
    fn key_or_new(&mut self, client: u64) -> usize {
        self.key_of(client).unwrap_or_else(|| {
            *self.by_client.entry(client).or_insert(self.queues.insert(Pipeline::new(client)))
        })
    }

    #[inline]
    pub(super) fn put(&mut self, client: u64, slot: Slot) {
        let key = self.key_or_new(client);
        self.queues[key].put(slot, &mut self.totals);
    }

    /// Like `put`, but the request needs no further event to go on.
    pub(super) fn put_ready(&mut self, client: u64, slot: Slot) {
        let key = self.key_or_new(client);
        self.queues[key].put(slot, &mut self.totals);
        self.wake(key);
    }

    /// Puts the writes of a deposed leader between its reads. One by one, each would move half a queue.
    pub fn merge_returned_writes(&mut self) {
        for (client, slot) in std::mem::take(&mut self.returned_writes) {
            let key = self.key_or_new(client);
            self.queues[key].order_below(slot.arrival + 1);
            self.queues[key].push_unsorted(slot, &mut self.totals);
        }
        self.change_all(&mut |queue, _| queue.sort());
    }

    /// Takes back a request that this node has begun as the leader, where its place was certain.
    pub(super) fn put_back(&mut self, client: u64, slot: Slot) {
        let arrival = slot.arrival;
        self.put(client, slot);
        let key = self.key_of(client).expect("it has a request");
        self.queues[key].order_below(arrival + 1);
        self.wake(key);
    }

    /// The request has gone on, unless its slot has another state by now.
    pub(super) fn remove_unsent(&mut self, client: u64, arrival: u64) {
        if let Some(queue) = self.key_of(client).map(|key| &mut self.queues[key])
            && let Ok(at) = queue.find(arrival)
            && queue.slots()[at].is_unsent()
        {
            queue.remove(at, &mut self.totals);
        }
    }

    pub(super) fn doubt(&mut self, id: u64) {
        let Some((key, at)) = self.locate(id) else { return };
        let doubt = |state| if let State::Sent(it) = state { State::InDoubt(it) } else { state };
        self.queues[key].change(at, doubt, &mut self.totals);
    }

    /// See [`Pipeline::repeat`].
    pub(super) fn repeat(&mut self, id: u64, deadline_ticks: u64) -> bool {
        let Some((key, at)) = self.locate(id) else { return false };
        let is_repeated = self.queues[key].repeat(at, deadline_ticks, &mut self.totals);
        self.wake(key);
        is_repeated
    }

    /// A request in flight has its answer. `done_at` is `None` if it has certainly had no effect, and 0
    /// if its index is unknown. Returns the requests that it has overtaken.
    #[inline]
    pub(super) fn end(&mut self, id: u64, done_at: Option<Index>) -> Vec<Slot> {
        let Some((key, at)) = self.locate(id) else { return Vec::new() };
        let mut overtaken = Vec::new();
        match done_at {
            Some(index) => overtaken = self.queues[key].complete(at, index, &mut self.totals),
            None => drop(self.queues[key].remove(at, &mut self.totals)),
        }
        self.wake(key);
        overtaken
    }

    /// See [`Pipeline::take_read_before`].
    pub(super) fn take_read_before(&mut self, id: u64) -> Option<Slot> {
        let (key, at) = self.locate(id)?;
        let read = self.queues[key].take_read_before(at, &mut self.totals)?;
        self.awaiting_apply.insert(self.queues[key].client);
        Some(read)
    }

    /// For the rare events that concern every client.
    pub(super) fn change_all(&mut self, change: &mut dyn FnMut(&mut Pipeline, &mut Totals)) {
        for key in Vec::from_iter(self.by_client.values().copied()) {
            change(&mut self.queues[key], &mut self.totals);
            self.wake(key);
        }
    }

    pub(super) fn extract(&mut self, is_wanted: &dyn Fn(&Slot) -> bool) -> Vec<Slot> {
        let mut wanted = Vec::new();
        self.change_all(&mut |queue, totals| {
            wanted.append(&mut queue.extract(queue.slots().len(), is_wanted, totals));
        });
        wanted
    }

    #[cold]
    pub(super) fn set_route(&mut self, route: Route) {
        self.route = route;
        self.change_all(&mut |_, _| {});
    }

    /// Once a tick. A request's time begins again whenever the work before it advances, so a backlog may
    /// take any time. That work is the writes that came earlier, or the log if the node `is_busy`.
    ///
    /// A leader's clients take turns, so a write may also wait there for later ones. The leader decides
    /// on its timeout for as long as `applied` shows that entries are committed.
    pub(super) fn renew_deadlines(&mut self, deadline_ticks: u64, is_busy: bool, applied: Index) {
        let has_advanced = std::mem::replace(&mut self.applied_at_tick, applied) < applied;
        let working = match self.route {
            Route::Leader { to, .. } if has_advanced => Some(to),
            _ => None,
        };
        let from = is_busy.then_some(0).or(self.totals.first_done.take());
        if from.is_some() || working.is_some() {
            for (_, queue) in &mut self.queues {
                queue.renew_deadlines(from.unwrap_or(u64::MAX), working, deadline_ticks);
            }
        }
    }

    /// Drops the empty queues, and looks at the oldest requests of the others.
    pub(super) fn tick(&mut self, now_ticks: u64, fresh_below: u64) -> Overdue {
        let mut overdue = Overdue::default();
        self.queues.retain(|_, queue| {
            let (slots, counts) = (queue.slots(), queue.counts());
            let is_late = |slot: &&Slot| slot.deadline_ticks <= now_ticks;
            let in_flight =
                slots.iter().filter(|it| it.attempt().is_some()).take(counts.in_flight() as usize);
            overdue.in_flight.extend(in_flight.take_while(is_late).map(|slot| slot.id));
            if counts.local_reads > 0
                && let Some(read) = slots.iter().find(|it| it.is_local_read())
            {
                overdue.has_reads |= is_late(&read);
                if read.lacks_index(fresh_below) {
                    let earliest = overdue.stale_read_deadline_ticks.get_or_insert(u64::MAX);
                    *earliest = read.deadline_ticks.min(*earliest);
                }
            }
            if slots.is_empty() {
                self.by_client.remove(&queue.client);
            } else if counts.unsent > 0 && is_late(&&slots[0]) {
                self.ready.insert((slots[0].arrival, queue.client));
            }
            !slots.is_empty()
        });
        // Slots that a burst of clients has left vacant would make every later tick longer.
        if self.queues.capacity() > 4 * self.queues.len() + 64 {
            self.queues.compact(|queue, _, key| self.by_client.insert(queue.client, key).is_some());
        }
        overdue
    }
}

/// What may go on.
impl Pipelines {
    #[inline]
    fn wake(&mut self, key: usize) {
        let queue = &self.queues[key];
        if queue.slots().len() > queue.counts().in_flight() as usize {
            self.ready.insert((queue.slots()[0].arrival, queue.client));
        }
    }

    #[inline]
    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn next_ready(&mut self) -> Option<u64> {
        self.ready.pop_first().map(|(_, client)| client)
    }

    /// Entries were applied.
    #[inline]
    pub(super) fn wake_readers(&mut self) {
        while let Some(client) = self.awaiting_apply.pop_first() {
            if let Some(key) = self.key_of(client) {
                self.wake(key);
            }
        }
    }

    /// `state` is `None` while an entry is partly applied.
    #[inline]
    pub(super) fn next_step(
        &mut self,
        client: u64,
        state: Option<Freshness>,
        now_ticks: u64,
    ) -> Option<NextStep> {
        let queue = self.key_of(client).map(|key| &mut self.queues[key])?;
        if queue.counts().local_reads > 0 {
            if let Some(read) = state.and_then(|state| queue.take_readable(state, &mut self.totals))
            {
                return Some(NextStep::Read(read));
            }
            if state.is_none() || queue.awaited_entry().is_some() {
                self.awaiting_apply.insert(client);
            }
        }
        // At the leader, a read that follows the whole log sees its client's earlier writes.
        let after = if queue.is_ordered() { Index::MAX } else { 0 };
        let slot = queue.next_unsent(self.route, &mut self.totals)?;
        if self.route.awaits_deadline(slot.follows_redirects) && now_ticks < slot.deadline_ticks {
            return None;
        }
        let routing = if slot.follows_redirects {
            Routing::Redirect
        } else {
            Routing::Forward { client, after }
        };
        let request =
            Submitted { origin: slot.origin, submission: slot.submission.clone(), routing };
        Some(NextStep::Send { arrival: slot.arrival, request })
    }
}
