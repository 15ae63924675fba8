//! How much one turn applies, and when the log is long enough for a snapshot.

use super::*;
use crate::support::common::core::rejected;
use raftkv_raft::{Evicted, Position};

/// Longer turns would delay heartbeats.
#[test]
fn a_turn_applies_four_mib_of_log() {
    const MIB: usize = 1 << 20;
    let mut node = alone(|config| config.limits.value_bytes_max = 2 << 20);
    let overhead = |value: &[u8]| {
        let Request::Write { command } = put(value) else { unreachable!("it writes") };
        Entry { term: 1, index: 1, payload: Payload::Command(command) }.cost_bytes() - value.len()
    };
    let value = vec![7; MIB - overhead(&[7; MIB])];
    let before = node.machine().applied();
    (0..6).for_each(|ticket| ask(&mut node, ticket, put(&value)));
    for applied in [4, 6] {
        turn(&mut node);
        assert_eq!(node.machine().applied() - before, applied);
    }
}

fn snapshot(node: &mut Node) -> Position {
    let position = node.begin_snapshot();
    while !node.snapshot_piece(1 << 20).1 {}
    node.snapshot_is_there(position, 1);
    node.snapshot_saved(position);
    position
}

/// Writes a KiB to one of 400 keys, again and again. Returns how often, until a snapshot is due.
fn writes_until_snapshot(node: &mut Node, keys: u64) -> u64 {
    for number in 0..10_000 {
        if node.wants_snapshot() {
            return number;
        }
        let key = (number % keys).to_be_bytes();
        answered(node, write(None, WriteOp::Put { key: &key, value: &[7; 1000] }));
    }
    panic!("no snapshot is due");
}

/// Snapshots of a large state would otherwise cost many times its changes.
#[test]
fn a_snapshot_is_due_after_a_quarter_of_the_state_or_the_configured_length() {
    for (keys, least, most) in [(1, 15, 21), (400, 95, 125)] {
        let mut node = alone(|config| config.snapshot_log_bytes = 20_000);
        for key in 0..keys {
            let key = u64::to_be_bytes(key);
            answered(&mut node, write(None, WriteOp::Put { key: &key, value: &[7; 1000] }));
        }
        snapshot(&mut node);
        let writes = writes_until_snapshot(&mut node, keys);
        assert!((least..=most).contains(&writes), "{writes} writes with {keys} keys");
    }
}

/// Both snapshots on the disk stay as long as somebody reads them, but the log must not fill the disk.
#[test]
fn a_backup_in_use_delays_the_next_snapshot_until_the_log_is_four_times_as_long() {
    use raftkv_kv::BackupRequest;
    let mut node = alone(|config| config.snapshot_log_bytes = 20_000);
    let position = snapshot(&mut node);
    let once = writes_until_snapshot(&mut node, 1);
    let find = || Request::Backup(BackupRequest::Find { index: position.index });
    answered(&mut node, find());
    assert!(!node.wants_snapshot(), "somebody may read it");
    (0..FORWARD_TIMEOUT_TICKS).for_each(|_| node.tick());
    assert!(node.wants_snapshot(), "nobody has asked for a while");
    answered(&mut node, find());
    let more = writes_until_snapshot(&mut node, 1);
    assert!((3 * once - 5..=3 * once + 5).contains(&more), "{once} writes, and {more} more");
}

#[test]
fn a_turn_frees_many_old_items_and_leaves_the_rest_to_the_next() {
    const ITEMS: usize = 20_000;
    let mut node = alone(|_| {});
    let keys: Vec<[u8; 8]> = (0..ITEMS as u64).map(u64::to_be_bytes).collect();
    let pairs = Blobs::to_bytes(keys.iter().flat_map(|key| [key.as_slice(), b"v"]));
    let pairs = Blobs::new(&pairs).expect("pairs");
    answered(&mut node, write(None, WriteOp::PutMany { pairs }));
    answered(&mut node, write(None, WriteOp::Flush));
    let left = node.machine().store().garbage_items();
    assert!((1..ITEMS / 2).contains(&left), "{left} are left");
    turn(&mut node);
    assert_eq!(node.machine().store().garbage_items(), 0);
}

/// The newest part of the log is in memory after a start, and here that is nothing.
#[test]
fn a_node_asks_for_the_log_that_it_left_on_disk_until_it_has_applied_it() {
    const ENTRIES: u64 = 10;
    let Request::Write { command } = put(&vec![7; 1 << 20]) else { unreachable!("it writes") };
    let payload = Payload::Command(command);
    let on_disk = |indexes: std::ops::RangeInclusive<u64>| {
        indexes.map(|index| Entry { term: 1, index, payload: payload.clone() }).collect()
    };
    let mut config = node().config().clone();
    config.raft.voters = [node_of(1)].into();
    let last = Position { index: ENTRIES, term: 1 };
    let restored = Restored {
        hard_state: HardState { term: 1, voted_for: None },
        evicted: Evicted { last, ..Evicted::default() },
        ..Restored::default()
    };
    let mut node = Node::new(config, restored, Machine::default());
    ticks_until(&mut node, &[], |node| node.raft().commit_index() > ENTRIES);
    assert_eq!(node.lacks_entries(), Some(1..=ENTRIES));
    node.entries_reread(on_disk(1..=6));
    for (applied, lacks) in [(4, None), (6, Some(7..=ENTRIES))] {
        turn(&mut node);
        assert_eq!((node.machine().applied(), node.lacks_entries()), (applied, lacks));
    }
    node.entries_reread(on_disk(7..=ENTRIES));
    (0..2).for_each(|_| drop(turn(&mut node)));
    assert_eq!((node.machine().applied(), node.lacks_entries()), (ENTRIES + 1, None));
}

/// The follower needs what is only on the leader's disk. If that cannot be read, it gets the state.
#[test]
fn a_leader_that_cannot_read_its_log_for_a_follower_takes_a_snapshot() {
    let noops = |indexes: std::ops::RangeInclusive<u64>| -> Vec<Entry> {
        indexes.map(|index| Entry { term: 1, index, payload: Payload::Noop }).collect()
    };
    for is_readable in [true, false] {
        let last = Position { index: 10, term: 1 };
        let restored = Restored {
            hard_state: HardState { term: 1, voted_for: None },
            evicted: Evicted { last, terms: vec![Position { index: 1, term: 1 }], members: vec![] },
            ..Restored::default()
        };
        let mut node = Node::new(node().config().clone(), restored, Machine::default());
        win(&mut node, 2);
        hear(&mut node, node_of(2), accepted(2, 11));
        node.entries_reread(noops(1..=10));
        turn(&mut node);
        assert_eq!((node.machine().applied(), node.wants_snapshot()), (11, false));
        hear(&mut node, node_of(3), rejected(2, 10, (2, 1)));
        node.release_queue_untried();
        let (ready, _) = node.begin_flush(Waits::default());
        let [read] = ready.log_reads[..] else { panic!("{ready:?}") };
        assert_eq!((read.to, read.first), (node_of(3), 3));
        let entries = if is_readable { noops(3..=10) } else { Vec::new() };
        assert_eq!(node.send_read_entries(read, entries).is_some(), is_readable);
        assert_eq!(node.wants_snapshot(), !is_readable);
    }
}

/// Otherwise clients could add items faster than the node frees them.
#[test]
fn a_turn_frees_a_part_in_32_if_very_many_items_wait() {
    let mut node = alone(|_| {});
    for first in (0..600_000).step_by(60_000) {
        let keys: Vec<[u8; 4]> = (first..first + 60_000).map(u32::to_be_bytes).collect();
        let pairs = Blobs::to_bytes(keys.iter().flat_map(|key| [key.as_slice(), b""]));
        answered(
            &mut node,
            write(None, WriteOp::PutMany { pairs: Blobs::new(&pairs).expect("pairs") }),
        );
    }
    answered(&mut node, write(None, WriteOp::Flush));
    let waiting = node.machine().store().garbage_items();
    turn(&mut node);
    assert_eq!(waiting - node.machine().store().garbage_items(), waiting / 32);
}
