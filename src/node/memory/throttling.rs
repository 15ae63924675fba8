//! How much of the log a turn applies.
//!
//! A snapshot, the freeing of garbage and the defragmentation each advance by a fixed amount per turn.
//! While memory is short, entries must not overtake them. Otherwise a node that catches up would fill
//! its store again beside the keys that it has just deleted, or that a client is still being sent.

use crate::Node;
use crate::snapshot::entry_at;
use raftkv_kv::{Command, EntryKind, Envelope};
use raftkv_raft::Waits;

/// Log bytes applied per turn, so that catching up does not delay heartbeats.
const APPLY_BYTES_PER_TURN: usize = 4 * 1024 * 1024;
/// Work ([`raftkv_kv::Needs`]) per turn, some milliseconds, as a few bytes of log may move megabytes.
/// The last entry may exceed the limit by its own cost.
const APPLY_WORK_PER_TURN: u64 = 4_000_000;
/// The same two limits while memory is reclaimed. The work matters for a collection that a snapshot
/// keeps, because a short command copies each block that it edits. One turn of an urgent defragmentation
/// also has the time for what so much work owes it.
const THROTTLED_BYTES_PER_TURN: usize = 16 * 1024;
const THROTTLED_WORK_PER_TURN: u64 = 64_000;
/// A unit of work copies up to sixteen bytes of blocks. So a turn takes about a quarter of the unused
/// memory at most, and then that is measured again.
const UNUSED_BYTES_PER_WORK: usize = 64;

impl Node {
    /// The bytes of log and the work after which this turn applies no further entry.
    #[inline]
    pub(crate) fn apply_limits(&self) -> (usize, u64) {
        let is_reclaiming = self.is_short_of_memory() && self.is_reclaiming_memory();
        // One entry can copy much of a collection, which a snapshot releases only at its end.
        if (is_reclaiming && self.is_memory_critical())
            || self.awaits_reader()
            || self.awaits_defragmentation()
            || self.awaits_indexes()
        {
            return (0, 0);
        }
        if self.is_used_up_by_reader() {
            // Only the next entry is known to add nothing.
            return (1, THROTTLED_WORK_PER_TURN);
        }
        if is_reclaiming {
            return (THROTTLED_BYTES_PER_TURN, THROTTLED_WORK_PER_TURN);
        }
        if self.hurries_defragmentation() {
            return (APPLY_BYTES_PER_TURN, THROTTLED_WORK_PER_TURN);
        }
        (APPLY_BYTES_PER_TURN, self.affordable_work().min(APPLY_WORK_PER_TURN))
    }

    /// Whether the next entry waits until a client has read what it has removed. The leader refuses
    /// growth meanwhile, so that concerns only entries that were in flight.
    #[inline]
    pub(crate) fn awaits_reader(&self) -> bool {
        self.is_used_up_by_reader() && (self.is_at_last_reserve() || self.may_next_entry_grow())
    }

    #[cold]
    fn may_next_entry_grow(&self) -> bool {
        // Decoding a long entry for each of its slices would take quadratic time.
        let entry = entry_at(&self.raft, &self.reread, self.machine.applied() + 1);
        let Some(entry) = entry.filter(|_| !self.machine.is_applying()) else { return false };
        let bytes = Envelope::command_in(&entry.payload);
        EntryKind::of(bytes) == EntryKind::Load
            || Command::decode(bytes).is_ok_and(|it| it.growth_bytes(self.machine.store()) > 0)
    }

    /// Both kinds of work end by themselves, without any further entry.
    pub(crate) fn is_reclaiming_memory(&self) -> bool {
        self.machine.is_taking_snapshot() || self.machine.store().is_freeing()
    }

    /// The work for which this turn has memory, be it of many entries or of one.
    #[inline]
    pub(crate) fn affordable_work(&self) -> u64 {
        if self.hurries_defragmentation() && self.machine.is_adding_elements() {
            return THROTTLED_WORK_PER_TURN;
        }
        ((self.unused_memory_bytes() / UNUSED_BYTES_PER_WORK) as u64).max(THROTTLED_WORK_PER_TURN)
    }

    /// The part of `wanted` that this turn may defer. Only turns that sync work on a snapshot, so a
    /// leader defers nothing while its snapshot is urgent.
    #[inline]
    pub fn may_wait(&self, wanted: Waits) -> Waits {
        if self.hurries_snapshot() { Waits::default() } else { self.raft.may_wait(wanted) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::*;
    use raftkv_raft::Index;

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
            assert!(node.machine().store().is_freeing());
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
        assert!(scattered_edits_per_turn(60, true) > 20);
        assert!(scattered_edits_per_turn(105, true) <= 4);
    }

    #[test]
    fn a_turn_does_less_as_the_node_comes_near_its_limit() {
        let [far, near, beyond] = [20, 85, 130].map(|mib| scattered_edits_per_turn(mib, false));
        assert!(far > 2 * near && near > beyond && beyond > 0, "{far}, {near}, {beyond}");
    }

    #[test]
    fn one_long_command_takes_more_turns_near_the_limit() {
        let [far, near] = [60, 125].map(|resident_mib| {
            let mut node = leader();
            add_sorted_sets(&mut node, 1);
            send(&mut node, "zpopmin z0 900");
            measure(&mut node, resident_mib);
            (1..).find(|_| turn(&mut node) == 1).unwrap()
        });
        assert!(near > 2 * far, "{near}, {far}");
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
    fn a_long_command_waits_for_the_end_of_a_snapshot_if_memory_is_critical() {
        let mut node = leader();
        add_sorted_sets(&mut node, 1);
        let stored_bytes = node.machine().store().stored_bytes();
        node.limit_entry_work(10_000);
        measure(&mut node, 100);
        node.begin_snapshot();
        send(&mut node, "zremrangebyrank z0 0 499");
        let mut works_at = |resident_mib| {
            let before = node.machine().store().work();
            measure(&mut node, resident_mib);
            assert_eq!(turn(&mut node), 0);
            assert_eq!(node.machine().store().stored_bytes(), stored_bytes);
            node.machine().store().work() > before
        };
        assert_eq!([105, 105, 113].map(&mut works_at), [true, true, false]);
        while !node.snapshot_piece(MIB).1 {}
        finish(&mut node);
        assert!(node.machine().store().stored_bytes() < stored_bytes);
    }

    #[test]
    fn a_snapshot_does_not_stop_a_node_whose_memory_was_as_high_before() {
        let mut node = leader();
        send_long_writes(&mut node);
        measure(&mut node, 118);
        node.begin_snapshot();
        measure(&mut node, 119);
        assert_eq!(turn(&mut node), 1);
    }

    #[test]
    fn a_pass_begins_within_an_entry_which_waits_for_it_near_the_limit() {
        let mut node = leader();
        add_sorted_sets(&mut node, 300);
        node.limit_entry_work(10_000);
        let members: String = (0..900).map(|number| format!(" {number:0400}")).collect();
        send(&mut node, &format!("sadd s{members}"));
        finish(&mut node);
        send(&mut node, &format!("sadd s{}", members.replace(' ', " x")));
        turn(&mut node);
        turn(&mut node);
        let work = node.machine().store().work();
        measure(&mut node, 119);
        assert!(node.machine().is_applying() && node.is_defragmenting());
        while node.is_defragmenting() {
            turn(&mut node);
            measure(&mut node, 119);
        }
        assert_eq!(node.machine().store().work(), work);
        finish(&mut node);
    }

    #[test]
    fn only_growth_waits_for_a_client_that_reads_what_it_has_removed() {
        for (resident_mib, expected) in [(121, 2), (125, 0)] {
            let mut node = leader();
            add_sorted_sets(&mut node, 1);
            for line in ["zpopmin z0", "zpopmin z0", "rpush l job"] {
                send(&mut node, line);
            }
            measure(&mut node, resident_mib);
            node.capacity.memory.as_mut().unwrap().sends_removed = true;
            assert_eq!((0..9).map(|_| turn(&mut node)).sum::<Index>(), expected);
        }
    }

    /// Overwrites all of 300 lists, with a measurement after each turn. Returns how many turns that
    /// takes.
    fn turns_to_overwrite(node: &mut Node, resident_mib: usize) -> usize {
        send_many(node, 300, |number| format!("lset l{number} 0 {}", "y".repeat(5000)));
        let mut turns = 0;
        while node.has_work(Waits::default()) {
            measure(node, resident_mib);
            turn(node);
            turns += 1;
        }
        turns
    }

    /// Sockets and the rounding to size classes are such overhead. A follower would fall behind for
    /// good.
    #[test]
    fn overhead_that_a_pass_does_not_remove_slows_writes_only_during_that_pass() {
        let mut node = leader();
        send_many(&mut node, 300, |number| format!("rpush l{number} {}", "x".repeat(30_000)));
        finish(&mut node);
        let turns = [60, 104, 104, 114, 114].map(|mib| turns_to_overwrite(&mut node, mib));
        let [ample, scarce, later, risen, last] = turns;
        assert!(scarce > ample && later < scarce && last < risen, "{turns:?}");
        assert!(!node.is_defragmenting());
    }
}
