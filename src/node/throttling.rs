//! How much of the log a turn applies.
//!
//! A snapshot, the freeing of garbage and the defragmentation each advance by a fixed amount per turn.
//! While memory is short, entries must not overtake them. Otherwise a node that catches up would fill its
//! store again beside the keys that it has just deleted.

use super::Node;
use crate::raft::Waits;

/// Log bytes applied per turn, so that catching up does not delay heartbeats.
const APPLY_BYTES_PER_TURN: usize = 4 * 1024 * 1024;
/// Work ([`crate::kv::Needs`]) per turn, some milliseconds, as a few bytes of log may move megabytes. The
/// last entry may exceed the limit by its own cost.
const APPLY_WORK_PER_TURN: u64 = 4_000_000;
/// The same two limits while memory is reclaimed. The work matters for a collection that a snapshot
/// keeps, because a short command copies each block that it edits.
const THROTTLED_BYTES_PER_TURN: usize = 16 * 1024;
const THROTTLED_WORK_PER_TURN: u64 = 64_000;
/// A unit of work copies about four bytes. So a turn takes about a quarter of the unused memory at most,
/// and then that is measured again.
const UNUSED_BYTES_PER_WORK: usize = 16;

impl Node {
    /// The bytes of log and the work after which this turn applies no further entry.
    #[inline]
    pub(super) fn apply_limits(&self) -> (usize, u64) {
        if self.is_short_of_memory() && self.is_reclaiming_memory() {
            return (THROTTLED_BYTES_PER_TURN, THROTTLED_WORK_PER_TURN);
        }
        let work = (self.unused_memory_bytes() / UNUSED_BYTES_PER_WORK) as u64;
        (APPLY_BYTES_PER_TURN, work.clamp(THROTTLED_WORK_PER_TURN, APPLY_WORK_PER_TURN))
    }

    fn is_reclaiming_memory(&self) -> bool {
        self.machine.is_taking_snapshot()
            || self.machine.store().garbage_items() > 0
            || self.is_defragmentation_behind()
    }

    /// The part of `wanted` that this turn may defer. Only turns that sync work on a snapshot, so a
    /// leader defers nothing while its snapshot is urgent.
    #[inline]
    pub(crate) fn may_wait(&self, wanted: Waits) -> Waits {
        if self.hurries_snapshot() { Waits::default() } else { self.raft.may_wait(wanted) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::redis::{Invocation, RedisOp, Writing, row_named};
    use crate::kv::{Command, Limits, Machine, Request};
    use crate::node::{MemoryUsage, NodeConfig, Routing};
    use crate::raft::{Index, RaftConfig, Restored};
    use std::collections::BTreeMap;
    use std::time::Duration;

    const MIB: usize = 1024 * 1024;

    fn leader() -> Node {
        let config = NodeConfig {
            raft: RaftConfig::new(1, [1], 1),
            name: "raft-1".to_string(),
            address: String::new(),
            initial: BTreeMap::from([(1, "raft-1".to_string())]),
            auto_members: true,
            limits: Limits::default(),
            forward_timeout_ticks: 100,
            tick: Duration::from_millis(10),
            snapshot_log_bytes: 1 << 30,
            snapshot_piece_bytes: 1 << 10,
        };
        let mut node = Node::new(config, Restored::default(), Machine::default());
        for _ in 0..1000 {
            node.tick();
            turn(&mut node);
        }
        assert!(node.raft().is_leader());
        node
    }

    /// Returns how many entries it has applied.
    fn turn(node: &mut Node) -> Index {
        let before = node.machine().applied();
        let (ready, _) = node.take_ready(Waits::default());
        node.persisted(ready);
        node.carry_out().unwrap();
        node.machine().applied() - before
    }

    fn send(node: &mut Node, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let row = row_named(words[0]);
        let arguments: Vec<&[u8]> = words[1..].iter().map(|word| word.as_bytes()).collect();
        let words = &Invocation::encode_words(row.signature.name, &arguments);
        let op = RedisOp::to_write(0, Writing::Command(Invocation::new(row, words, u32::MAX)));
        let command = Command::Write { request: None, op }.to_bytes().into();
        node.request(1, Request::Write { command }, Routing::Redirect);
    }

    fn send_many(node: &mut Node, count: usize, line: impl Fn(usize) -> String) {
        (0..count).for_each(|number| send(node, &line(number)));
    }

    fn finish(node: &mut Node) {
        while node.has_work(Waits::default()) {
            turn(node);
        }
    }

    /// The node uses so much of 128 MiB. It is short from 104 on.
    fn measure(node: &mut Node, resident_mib: usize) {
        node.set_memory(MemoryUsage {
            limit_bytes: 128 * MIB,
            resident_bytes: resident_mib * MIB,
            voters_limit_bytes: None,
            voters_pressure_bytes: 0,
        });
        node.defragment(0);
    }

    fn add_sorted_sets(node: &mut Node, count: usize) {
        let members: String =
            (0..1000).map(|number| format!(" {number} member:{number}")).collect();
        send_many(node, count, |number| format!("zadd z{number}{members}"));
        finish(node);
    }

    fn send_long_writes(node: &mut Node) {
        send_many(node, 20, |number| format!("rpush l{number} {}", "x".repeat(20_000)));
    }

    #[test]
    fn a_node_that_is_short_of_memory_frees_deleted_collections_before_it_applies_more() {
        for (resident_mib, expected) in [(60, 20), (105, 1)] {
            let mut node = leader();
            add_sorted_sets(&mut node, 100);
            send_many(&mut node, 100, |number| format!("zremrangebyrank z{number} 0 -1"));
            turn(&mut node);
            assert!(node.machine().store().garbage_items() > 0);
            send_long_writes(&mut node);
            measure(&mut node, resident_mib);
            assert_eq!(turn(&mut node), expected, "at {resident_mib} MiB");
        }
    }

    #[test]
    fn a_node_that_is_short_of_memory_and_reclaims_none_is_not_throttled() {
        let mut node = leader();
        send_long_writes(&mut node);
        measure(&mut node, 105);
        assert_eq!(turn(&mut node), 20);
    }

    /// The entries that a turn applies of 200 short ones, each of which edits many blocks.
    fn scattered_edits_per_turn(resident_mib: usize, has_snapshot: bool) -> Index {
        let mut node = leader();
        add_sorted_sets(&mut node, 200);
        measure(&mut node, 60);
        if has_snapshot {
            node.begin_snapshot();
        }
        let members: String = (0..20).map(|number| format!(" member:{}", 50 * number)).collect();
        send_many(&mut node, 200, |number| format!("zrem z{number}{members}"));
        measure(&mut node, resident_mib);
        turn(&mut node)
    }

    #[test]
    fn short_commands_that_copy_much_wait_for_an_urgent_snapshot() {
        assert!(scattered_edits_per_turn(60, true) > 50);
        assert!(scattered_edits_per_turn(105, true) <= 4);
    }

    #[test]
    fn a_turn_does_less_as_the_node_comes_near_its_limit() {
        let [far, near, beyond] = [60, 105, 130].map(|mib| scattered_edits_per_turn(mib, false));
        assert!(far > 2 * near && near > beyond && beyond > 0, "{far}, {near}, {beyond}");
    }

    #[test]
    fn a_leader_does_not_defer_its_disk_while_its_snapshot_is_urgent() {
        let (mut node, wanted) = (leader(), Waits { sending: true, own_disk: true });
        node.begin_snapshot();
        for (resident_mib, expected) in [(60, wanted), (105, Waits::default())] {
            measure(&mut node, resident_mib);
            assert_eq!(node.may_wait(wanted), expected);
        }
    }

    #[test]
    fn writes_wait_for_the_defragmentation_if_memory_has_grown_in_spite_of_it() {
        for (resident_mib, expected) in [(105, 20), (114, 1)] {
            let mut node = leader();
            send_many(&mut node, 600, |number| format!("rpush s{number} {}", "x".repeat(20_000)));
            finish(&mut node);
            measure(&mut node, 60);
            send_long_writes(&mut node);
            finish(&mut node);
            send_long_writes(&mut node);
            measure(&mut node, resident_mib);
            assert_eq!(turn(&mut node), expected, "at {resident_mib} MiB");
        }
    }
}
