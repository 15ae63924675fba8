//! The ids of connections, as in `CLIENT ID`.
//!
//! Behind a balancer, a client learns an id at one node and uses it at another, or at the same node
//! after a restart. There the id must not name another client.
//!
//! ```text
//! | 16 bits: the node's number | 37 bits: a counter |
//! ```
//!
//! No two members have the same number, and JavaScript's numbers hold 53 bits exactly. Each process
//! begins to count at random, because neither the disk nor the clock is sure to survive a restart. An id
//! from before a restart thus names a given connection with a chance of 1 in 2^36.

use raftkv_raft::NUMBER_MAX;

const COUNTER_BITS: u32 = 37;
const COUNTER_MAX: u64 = (1 << COUNTER_BITS) - 1;
const _: () = assert!((NUMBER_MAX << COUNTER_BITS) + COUNTER_MAX < 1 << f64::MANTISSA_DIGITS);

/// The number of the node that has issued this id.
pub(super) fn node_of(id: u64) -> u64 {
    id >> COUNTER_BITS
}

pub(super) struct ClientIds {
    node_number: u64,
    counter: u64,
}

impl ClientIds {
    /// The counter begins in the lower half of its range, so ids rise for at least 2^36 connections.
    pub fn new(node_number: u64) -> Self {
        ClientIds { node_number, counter: fastrand::u64(..=COUNTER_MAX / 2) }
    }

    /// An id is never 0, which stands for no client.
    pub fn issue(&mut self) -> u64 {
        self.counter = self.counter % COUNTER_MAX + 1;
        (self.node_number << COUNTER_BITS) + self.counter
    }
}
