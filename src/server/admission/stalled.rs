//! Clients that are not read from until they have read enough of their answers, or until their
//! earlier commands are answered.
//!
//! There may be ten thousand of them. A turn looks only at those for which something has changed:
//! an answer has come, their socket has taken some bytes, or there is room again for all.

use super::{Admission, Load};
use raftkv_net::{ConnId, Net};
use raftkv_util::sorting;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Instant;

/// The unanswered requests of a client without scripts, while all together have very many.
const SHORT_PIPELINE_MAX: usize = 128;
/// Stalled clients that a tick looks at.
const VISITS_PER_TICK: usize = 64;

#[derive(Debug, Default)]
pub struct Stalled {
    all: BTreeSet<ConnId>,
    /// Those whose sockets are still read.
    until_input: BTreeSet<ConnId>,
    /// Those that may be able to go on.
    changed: BTreeSet<ConnId>,
    /// The order in which they go on. A client keeps its place until it is served, because it may be
    /// resumed, wait for its share of a turn, and then find the room taken.
    places: BTreeMap<ConnId, (Instant, u64)>,
    last_place: u64,
    /// At the last look, each client could have only little, because all together had much.
    was_scarce: bool,
    /// The last client that [`Admission::next_stalled`] has returned.
    visited: Option<ConnId>,
}

impl Stalled {
    fn insert(&mut self, conn: ConnId, waits_since: Instant) {
        self.all.insert(conn);
        self.changed.insert(conn);
        self.last_place += 1;
        self.places.entry(conn).or_insert((waits_since, self.last_place));
    }

    pub fn remove(&mut self, conn: ConnId) {
        self.all.remove(&conn);
        self.until_input.remove(&conn);
        self.changed.remove(&conn);
    }

    pub fn contains(&self, conn: ConnId) -> bool {
        self.all.contains(&conn)
    }

    #[inline]
    fn note(&mut self, conn: ConnId) {
        if self.all.contains(&conn) {
            self.changed.insert(conn);
        }
    }

    /// Once each client may have more unread again, all of them may go on.
    fn note_scarcity(&mut self, is_scarce: bool) {
        if std::mem::replace(&mut self.was_scarce, is_scarce) && !is_scarce {
            self.changed.extend(&self.all);
        }
    }

    fn take_changed(&mut self) -> Vec<ConnId> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        let mut changed = Vec::from_iter(changed.map(|conn| (self.places.get(&conn), conn)));
        sorting::sort_by_key(&mut changed, |(place, _)| *place);
        changed.iter().map(|(_, conn)| *conn).collect()
    }
}

impl Admission {
    /// Stops reading from a client until [`Admission::resumable`] returns it.
    pub fn stall(&mut self, conn: ConnId, net: &mut Net) {
        self.stalled.insert(conn, net.waits_since(conn));
        net.pause_reading(conn, true);
    }

    /// Like [`Admission::stall`], for a client that has a grant for a long request (`net/grants.rs`).
    /// It keeps that, unless it waits for something of its own.
    pub fn stall_with_grant(&mut self, conn: ConnId, load: &Load, net: &mut Net) {
        if !self.is_in_flight_full() || load.is_blocked || self.has_its_part(load, 2) {
            return self.stall(conn, net);
        }
        self.stalled.insert(conn, net.waits_since(conn));
        net.pause_with_grant(conn);
    }

    /// Like [`Admission::stall`], but the client is also served again when it sends more.
    pub fn stall_until_input(&mut self, conn: ConnId, net: &Net) {
        self.stalled.insert(conn, net.waits_since(conn));
        self.stalled.until_input.insert(conn);
    }

    /// Lets a client be read at once. Its handler stalls it again if the node cannot take its request.
    pub(crate) fn end_stall(&mut self, conn: ConnId, net: &mut Net) {
        if self.stalled.all.contains(&conn) {
            self.stalled.remove(conn);
            net.pause_reading(conn, false);
        }
    }

    /// A client that is not admitted has sent more. Returns whether that has ended its stall.
    pub fn resume_on_input(&mut self, conn: ConnId) -> bool {
        let is_resumed = self.stalled.until_input.contains(&conn);
        if is_resumed {
            self.stalled.remove(conn);
        }
        is_resumed
    }

    /// A client that is not stalled has been served, or has gone.
    #[inline]
    pub fn give_up_place(&mut self, conn: ConnId) {
        if !self.stalled.places.is_empty() {
            self.stalled.places.remove(&conn);
        }
    }

    /// Some stalled clients. Repeated calls go round all of them.
    pub fn next_stalled(&mut self) -> Vec<ConnId> {
        let after = self.stalled.visited.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.stalled.all.range((after, Bound::Unbounded)).take(VISITS_PER_TICK);
        let next: Vec<ConnId> = next.copied().collect();
        self.stalled.visited = next.last().copied();
        next
    }

    /// Something has changed for this client: it has an answer, or has read some.
    #[inline]
    pub fn note(&mut self, conn: ConnId) {
        self.stalled.note(conn);
    }

    /// Stalled clients that may go on, in turns: the first few may use up what is left for all.
    pub fn resumable(&mut self, load_of: impl Fn(ConnId) -> Load) -> Vec<ConnId> {
        self.stalled.note_scarcity(self.is_backlog_scarce() || self.has_many_requests(2));
        if self.is_exhausted() || !self.in_flight.reopen() || self.stalled.changed.is_empty() {
            return Vec::new();
        }
        let mut ready = self.stalled.take_changed();
        ready.retain(|conn| {
            let load = load_of(*conn);
            !load.is_blocked && !self.has_its_part(&load, 2)
        });
        ready
    }

    /// Reads from a stalled client again, if there is still room for its requests.
    pub fn resume(&mut self, conn: ConnId, net: &mut Net) -> bool {
        if self.is_in_flight_full() {
            self.stalled.note(conn);
            return false;
        }
        self.stalled.remove(conn);
        net.pause_reading(conn, false);
        true
    }

    /// Whether to take in nothing more from a client for now.
    #[inline]
    pub fn is_full(&self, load: &Load) -> bool {
        self.has_its_part(load, 1) || (self.is_in_flight_full() && !self.may_overtake(load))
    }

    /// Whether an urgent request may pass those of other clients. It and its answer must be short.
    pub(crate) fn takes_urgent(&self, load: &Load) -> bool {
        !self.has_its_part(load, 1) && !self.is_exhausted()
    }

    /// A client that sends little, and has nothing under way, does not wait for those that have much.
    fn may_overtake(&self, load: &Load) -> bool {
        let bytes = load.unread + load.owed.queued_bytes;
        load.owed.answers == 0 && self.in_flight.may_overtake(bytes) && !self.is_exhausted()
    }

    /// Whether a client has at least one `divisor`th of what it may have unread or unanswered.
    #[inline]
    fn has_its_part(&self, load: &Load, divisor: usize) -> bool {
        let pipeline_max = match self.has_many_requests(divisor) {
            true if load.owed.has_scripts => 1,
            true => self.pipeline_max.min(SHORT_PIPELINE_MAX),
            false => self.pipeline_max,
        };
        load.owed.answers >= pipeline_max.div_ceil(divisor)
            || load.unsent + load.owed.bytes >= self.unread_bytes_max().div_ceil(divisor)
    }

    #[inline]
    fn has_many_requests(&self, divisor: usize) -> bool {
        self.request_state.get() >= self.long_pipelines_max / divisor
    }

    /// Whether all clients together have as much in flight as they may.
    #[inline]
    pub fn is_in_flight_full(&self) -> bool {
        self.in_flight.is_closed() || self.is_exhausted()
    }

    #[inline]
    fn is_exhausted(&self) -> bool {
        self.memory.is_exhausted || self.request_state.get() >= self.request_state_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conns(slots: &[u32]) -> Vec<ConnId> {
        slots.iter().map(|slot| ConnId::for_test(*slot)).collect()
    }

    fn stalled(slots: &[u32]) -> Stalled {
        let mut stalled = Stalled::default();
        conns(slots).into_iter().for_each(|conn| stalled.insert(conn, Instant::now()));
        stalled
    }

    #[test]
    fn a_client_is_looked_at_when_it_is_stalled_and_then_only_when_something_changes_for_it() {
        let mut stalled = stalled(&[1, 2, 3]);
        assert_eq!(stalled.take_changed(), conns(&[1, 2, 3]));
        assert_eq!(stalled.take_changed(), []);
        conns(&[2, 9]).into_iter().for_each(|conn| stalled.note(conn));
        assert_eq!(stalled.take_changed(), conns(&[2]), "the other one is not stalled");
        stalled.note(ConnId::for_test(3));
        stalled.remove(ConnId::for_test(3));
        assert_eq!(stalled.take_changed(), [], "it has gone");
    }

    #[test]
    fn all_are_looked_at_when_each_may_have_more_unread_again() {
        let mut stalled = stalled(&[1, 2]);
        stalled.take_changed();
        stalled.note_scarcity(true);
        assert_eq!(stalled.take_changed(), [], "nobody may have more");
        stalled.note_scarcity(false);
        assert_eq!(stalled.take_changed(), conns(&[1, 2]));
        stalled.note_scarcity(false);
        assert_eq!(stalled.take_changed(), []);
    }

    #[test]
    fn the_client_that_has_waited_longest_goes_on_first_even_if_it_was_resumed_in_vain() {
        let mut stalled = stalled(&[3, 1, 2]);
        assert_eq!(stalled.take_changed(), conns(&[3, 1, 2]));
        conns(&[3, 1, 2]).into_iter().for_each(|conn| stalled.remove(conn));
        stalled.places.remove(&ConnId::for_test(3));
        conns(&[3, 4, 2, 1]).into_iter().for_each(|conn| stalled.insert(conn, Instant::now()));
        assert_eq!(stalled.take_changed(), conns(&[1, 2, 3, 4]));
    }
}
