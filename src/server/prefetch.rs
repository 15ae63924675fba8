//! Looks up the keys that clients are about to read, all at the same time: one by one, each would
//! wait for memory. Only speed depends on it.

use super::Server;
use raftkv_kv::LOOK_AHEAD_KEYS;
use raftkv_net::NetEvent;
use raftkv_protocol::redis::resp::{leading_command, leading_gets};
use raftkv_wal::Disk;

/// The most keys of one turn. Their values must still be in the cache when the answers are written.
const KEYS_PER_TURN: usize = 16 * LOOK_AHEAD_KEYS;
/// A pipeline with more other commands in a row is not searched for further reads.
const SKIPPED_COMMANDS_MAX: usize = 2;
/// A skipped command has at most so many words.
const SKIPPED_WORDS_MAX: usize = 8;

/// The keys of the `GET`s in a pipeline. That of a cache has a few writes among them.
fn keys_to_get(mut inbox: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        for _ in 0..=SKIPPED_COMMANDS_MAX {
            if let Some((get, rest)) = leading_gets(inbox).next() {
                inbox = rest;
                return Some(get.key);
            }
            let places = &mut [&[][..]; SKIPPED_WORDS_MAX];
            inbox = &inbox[leading_command(inbox, usize::MAX, places)?.1..];
        }
        None
    })
}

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
        let keys = &mut inboxes.flat_map(keys_to_get).take(KEYS_PER_TURN);
        while node.machine().look_ahead(keys) == LOOK_AHEAD_KEYS {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_for_reads_passes_a_few_writes_and_ends_at_half_a_command() {
        let get = |key: &str| format!("*2\r\n$3\r\nGET\r\n$1\r\n{key}\r\n");
        let writes = |count| "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n".repeat(count);
        let keys = |inbox: &str| keys_to_get(inbox.as_bytes()).collect::<Vec<_>>().concat();
        let inbox = [writes(1), get("a"), writes(2), get("b"), get("c")].concat();
        assert_eq!(keys(&inbox[..inbox.len() - 1]), b"ab");
        assert_eq!(keys(&[inbox, writes(3), get("d")].concat()), b"abc");
    }
}
