//! Looks up the keys that clients are about to read, all at the same time: one by one, each would
//! wait for memory. Only speed depends on it.

use super::Server;
use crate::kv::LOOK_AHEAD_KEYS;
use crate::net::NetEvent;
use crate::protocol::redis::resp::leading_gets;
use crate::wal::Disk;

/// The most keys of one turn. Their values must still be in the cache when the answers are written.
const KEYS_PER_TURN: usize = 16 * LOOK_AHEAD_KEYS;

impl<D: Disk> Server<D> {
    /// Call it before these events are handled. Only a leader reads for its clients.
    pub(super) fn prefetch(&self, events: &[NetEvent]) {
        let node = self.replica.node();
        if !node.raft().is_leader() || !node.machine().store().is_worth_prefetching() {
            return;
        }
        let inboxes = events.iter().filter_map(|event| match event {
            NetEvent::Readable(conn) => self.net.inbox(*conn),
            _ => None,
        });
        let keys = &mut inboxes.flat_map(leading_gets).map(|(get, _)| get.key).take(KEYS_PER_TURN);
        while node.machine().look_ahead(keys) == LOOK_AHEAD_KEYS {}
    }
}
