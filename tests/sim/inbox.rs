//! What waits in a process's sockets, and which part of it a turn reads.
//!
//! The kernel reports connections in any order. A turn reads each one to its end, so the messages of one
//! connection keep their order.
//!
//! A process may also pause between the kernel's report and the read. What arrives meanwhile waits for
//! the next turn, and the clock may tick first.

use super::network::ConnId;
use super::world::{Input, Number, World};
use raftkv_node::Routing;
use raftkv_protocol::binary::peer;
use raftkv_raft::number;

/// If there is much to read, one turn out of this many leaves something unread.
const TURNS_PER_LATE_READ: u32 = 8;
/// An odd number with bits everywhere, so that no two connections get the same place.
const SPREAD: u64 = 0x9E37_79B9_7F4A_7C15;
/// Marks clients' connections, because tickets and numbers of nodes may be equal.
const CLIENT: u64 = 1 << 63;

/// The connection that brought the input.
fn source(input: &Input) -> u64 {
    match input {
        Input::Peer { from, .. } => number(*from),
        Input::Connected(peer) => number(peer.id),
        Input::Unreachable(peer) | Input::Ended(peer) => number(*peer),
        Input::Request { routing: Routing::Forward { client, .. }, .. } => CLIENT | client,
        Input::Request { ticket, .. } => CLIENT | ticket,
    }
}

/// Whether a message is lost because its connection was reset. A process still reads what arrived before
/// a connection ended in another way.
pub fn is_thrown_away(bound_to: Option<ConnId>, conn_now: Option<ConnId>) -> bool {
    bound_to.is_some_and(|conn| conn_now != Some(conn) && conn % 2 == 0)
}

pub fn words(input: &Input) -> String {
    match input {
        Input::Peer { from, bytes, .. } => format!("{:?} of {from}", peer::read_message(bytes)),
        other => format!("{other:?}"),
    }
}

impl World {
    /// Whether the connection of this input no longer exists on this node.
    pub fn is_reset(&self, node: Number, input: &Input) -> bool {
        matches!(input, Input::Peer { from, bound_to: Some(conn), .. }
            if self.network.conn_with(node, *from) != Some(*conn))
    }

    /// What this turn reads.
    pub fn read(&mut self, id: Number) -> Vec<Input> {
        let process = self.process(id).expect("it is its turn");
        let mut inputs = std::mem::take(&mut process.inbox);
        if inputs.len() < 2 {
            return inputs;
        }
        let salt = self.rng.u64(..);
        let place = |input: &Input| (source(input) ^ salt).wrapping_mul(SPREAD);
        inputs.sort_by_key(place);
        if self.rng.u32(0..TURNS_PER_LATE_READ) == 0 {
            let end = self.rng.u64(..);
            let read = inputs.partition_point(|input| place(input) < end);
            let late = inputs.split_off(read);
            self.process(id).expect("it is its turn").inbox = late;
        }
        inputs
    }
}
