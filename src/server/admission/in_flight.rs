//! The bytes of all unanswered requests with their expected answers, and who may add to them.
//!
//! Once they reach their limit, clients wait until half of it is free again, and then take turns. Only a
//! client that sends little may overtake meanwhile. Its request counts apart: so it does not wait for
//! a long request, and no number of such clients keeps the others waiting.
//!
//! Clients wait in the same way while a large entry of any node needs the free memory.

use std::cell::Cell;

/// A client with at most so many bytes to serve may overtake.
const LITTLE_BYTES: usize = 4 * 1024;
/// What all such clients may have in flight.
const OVERTAKING_BYTES: usize = 512 * 1024;
/// A client with so few bytes, such as a health check, also overtakes those. The state of its request
/// takes more than the request, so the limit of that state bounds their number.
const TINY_BYTES: usize = 256;

/// How a request was counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    InTurn,
    Overtaking,
}

#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// By [`Lane`].
    bytes: [Cell<usize>; 2],
    /// The limit of [`Lane::InTurn`].
    bytes_max: Cell<usize>,
    is_closed: Cell<bool>,
    /// See [`raftkv_node::Node::is_memory_promised`].
    awaits_entry: Cell<bool>,
    longest_value_bytes: usize,
}

impl InFlight {
    pub fn new(bytes_max: usize, longest_value_bytes: usize) -> Self {
        InFlight { bytes_max: Cell::new(bytes_max), longest_value_bytes, ..InFlight::default() }
    }

    pub fn limit(&self, bytes_max: usize) {
        self.bytes_max.set(bytes_max);
    }

    pub fn bytes(&self) -> usize {
        self.bytes.iter().map(Cell::get).sum()
    }

    #[inline]
    fn of(&self, lane: Lane) -> &Cell<usize> {
        &self.bytes[lane as usize]
    }

    #[inline]
    pub fn add(&self, bytes: usize) -> Lane {
        let lane = if self.is_closed() { Lane::Overtaking } else { Lane::InTurn };
        self.of(lane).set(self.of(lane).get() + bytes);
        if self.of(lane).get() >= self.bytes_max.get() {
            self.is_closed.set(true);
        }
        lane
    }

    #[inline]
    pub fn remove(&self, lane: Lane, bytes: usize) {
        self.of(lane).set(self.of(lane).get() - bytes);
    }

    /// Whether clients wait, unless they may overtake.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    #[inline]
    pub fn await_entry(&self, awaits_entry: bool) {
        self.awaits_entry.set(awaits_entry);
        self.is_closed.set(self.is_closed() || awaits_entry);
    }

    #[inline]
    pub fn awaits_entry(&self) -> bool {
        self.awaits_entry.get()
    }

    pub fn is_half_free(&self) -> bool {
        self.of(Lane::InTurn).get() < self.bytes_max.get().div_ceil(2)
    }

    /// Returns whether the waiting clients may go on. They have to be served before all others.
    pub fn reopen(&self) -> bool {
        self.is_closed.set(self.awaits_entry() || (self.is_closed() && !self.is_half_free()));
        !self.is_closed()
    }

    /// Whether a client with nothing in flight, and with `unread` bytes to serve, need not wait.
    pub fn may_overtake(&self, unread: usize) -> bool {
        let all_max = self.bytes_max.get() + OVERTAKING_BYTES + self.longest_value_bytes;
        (unread <= LITTLE_BYTES && self.of(Lane::Overtaking).get() < OVERTAKING_BYTES)
            || (unread <= TINY_BYTES && self.bytes() < all_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1024 * 1024;

    #[test]
    fn a_short_request_does_not_wait_for_a_long_one() {
        let in_flight = InFlight::new(MIB, 16 * MIB);
        assert_eq!(in_flight.add(16 * MIB), Lane::InTurn);
        assert!(!in_flight.reopen());
        assert!(in_flight.may_overtake(LITTLE_BYTES) && !in_flight.may_overtake(LITTLE_BYTES + 1));
    }

    #[test]
    fn only_short_requests_pass_a_large_entry_of_another_node() {
        let in_flight = InFlight::new(MIB, 16 * MIB);
        in_flight.await_entry(true);
        assert!(!in_flight.reopen() && in_flight.may_overtake(LITTLE_BYTES));
        in_flight.await_entry(false);
        assert!(in_flight.reopen());
    }

    #[test]
    fn overtakers_are_bounded_and_keep_nobody_waiting() {
        let in_flight = InFlight::new(MIB, 16 * MIB);
        in_flight.add(MIB);
        for (unread, with_answer, all_mib) in [(LITTLE_BYTES, 4096, 1), (TINY_BYTES, MIB, 17)] {
            while in_flight.may_overtake(unread) {
                assert_eq!(in_flight.add(with_answer), Lane::Overtaking);
            }
            assert_eq!(in_flight.bytes(), all_mib * MIB + OVERTAKING_BYTES);
        }
        in_flight.remove(Lane::InTurn, MIB / 2);
        assert!(!in_flight.reopen(), "answered clients must not take the place of waiting ones");
        in_flight.remove(Lane::InTurn, 1);
        assert!(in_flight.reopen());
        assert_eq!(in_flight.add(1), Lane::InTurn);
        assert!(in_flight.reopen(), "below the limit, a client waits only for its own answers");
    }
}
