//! A leader that has only the newest part of its log in memory, and a follower that needs older entries.

use super::*;
use crate::support::common::core::{accepted, entries_of, rejected};
use raftkv_raft::{Entry, Index, Position};
use raftkv_replica::ReplicaError;
use raftkv_wal::WalError;

/// How much log stays in memory, and how much of it is between two snapshots.
const LOG_BYTES: usize = 32 << 10;
const VALUE_BYTES: usize = 1000;

/// Writes `count` times. Node 2 confirms each write.
fn write_some(replica: &mut Replica<MemDisk>, count: usize) {
    for number in 0..count {
        let request = put(&format!("k{number}"), &[number as u8; VALUE_BYTES]);
        replica.inputs().request(1, request, Routing::Redirect);
        turn(replica);
        let (term, last) = (replica.node().raft().term(), replica.node().raft().log().last().index);
        hear_from(replica, 2, accepted(term, last));
        turn(replica);
    }
}

/// A leader with entries that are neither in memory nor in a snapshot. Its state is so large that the
/// log between two snapshots does not fit into memory.
fn leader_with_evicted(disk: &MemDisk) -> Replica<MemDisk> {
    let mut replica = leader(disk, LOG_BYTES);
    write_some(&mut replica, 400);
    while !lacks_snapshot(&replica) {
        write_some(&mut replica, 1);
    }
    replica
}

/// Whether some entries are neither in memory nor in a snapshot.
fn lacks_snapshot(replica: &Replica<MemDisk>) -> bool {
    let newest = replica.wal().snapshots().last().expect("one was taken").position;
    !replica.storage().is_taking_snapshot && replica.node().raft().log().evicted() > newest
}

/// Node 3 reports that its log ends at `has`, and accepts everything until it has `upto`. Returns what
/// the leader sent, or the end of the snapshot that it then offers.
fn catch_up(
    replica: &mut Replica<MemDisk>,
    mut has: Position,
    upto: Index,
) -> Result<Vec<Entry>, Index> {
    let (mut has_spoken, mut got) = (false, Vec::new());
    meet(replica, 3);
    for _ in 0..TICKS_MAX {
        let was_heard = has_spoken;
        let messages = turn(replica).messages.into_iter().filter(|(to, _)| *to == 3);
        for (_, message) in messages {
            let NodeMessage::Raft(message) = message else { continue };
            if let Message::InstallSnapshot { last_included_index, .. } = message
                && was_heard
            {
                return Err(last_included_index);
            }
            let Message::AppendEntries { term, prev_log_index, .. } = message else { continue };
            let entries = entries_of(&message);
            if prev_log_index == has.index {
                got.extend_from_slice(entries);
                has.index += entries.len() as Index;
                hear_from(replica, 3, accepted(term, has.index));
            } else {
                hear_from(replica, 3, rejected(term, prev_log_index, (has.index, has.term)));
            }
            has_spoken = true;
        }
        if has.index >= upto {
            return Ok(got);
        }
        replica.inputs().tick();
    }
    panic!("it does not get the entries that it needs");
}

#[test]
fn a_follower_gets_entries_from_disk_that_are_no_longer_in_memory() {
    let mut replica = leader_with_evicted(&MemDisk::default());
    let log = replica.node().raft().log();
    let (before, evicted, last) = (log.before(), log.evicted().index, log.last().index);
    assert!(before.index + 10 < evicted && evicted < last);
    let got = catch_up(&mut replica, before, last).expect("no snapshot");
    let indexes: Vec<Index> = got.iter().map(|entry| entry.index).collect();
    assert_eq!(indexes, (before.index + 1..=last).collect::<Vec<Index>>());
    let log = replica.node().raft().log();
    assert!(log.iter_from(evicted + 1).eq(&got[(evicted - before.index) as usize..]));
    let snapshot = replica.wal().snapshots().last().expect("one was taken").position.index;
    assert!(before.index < snapshot && snapshot < evicted, "on both sides of the snapshot");
    replica.inputs().tick();
    turn(&mut replica);
    assert_eq!(replica.node().raft().match_indexes(), [(2, last), (3, last)]);
}

/// The leader still has the state. A snapshot that ends before the follower's log would not help.
#[test]
fn a_leader_that_cannot_read_its_log_takes_a_snapshot_for_its_followers() {
    let disk = MemDisk::default();
    let mut replica = leader_with_evicted(&disk);
    let log = replica.node().raft().log();
    let (before, evicted, last) = (log.before(), log.evicted(), log.last().index);
    for name in disk.files().into_keys().filter(|name| name.starts_with("wal-")) {
        (2000..SEGMENT_BYTES as usize).step_by(512).for_each(|at| disk.corrupt(&name, at));
    }
    assert!(catch_up(&mut replica, before, last).is_err(), "the log is not sent");
    assert_eq!(replica.node().raft().log().before(), evicted);
    while catch_up(&mut replica, before, last).is_err_and(|index| index < evicted.index) {
        replica.inputs().tick();
    }
    assert!(replica.node().raft().log_connects_to_snapshot());
}

/// A second snapshot of the same position would replace the file that a follower is receiving.
#[test]
fn one_snapshot_closes_the_gap_although_a_follower_reads_the_log_meanwhile() {
    let disk = MemDisk::default();
    let mut replica = leader_with_evicted(&disk);
    let (term, before) = (replica.node().raft().term(), replica.node().raft().log().before());
    for name in disk.files().into_keys().filter(|name| name.starts_with("wal-")) {
        (2000..SEGMENT_BYTES as usize).step_by(512).for_each(|at| disk.corrupt(&name, at));
    }
    meet(&mut replica, 3);
    hear_from(&mut replica, 3, accepted(term, before.index));
    turn(&mut replica);
    write_some(&mut replica, 60);

    let evicted = replica.node().raft().log().evicted();
    let has = Position { index: evicted.index - 1, term };
    hear_from(&mut replica, 3, accepted(term, has.index));
    assert!(catch_up(&mut replica, has, evicted.index).is_ok(), "the newer log is sound");
    assert!(replica.storage().is_taking_snapshot);
    assert!(!replica.node().raft().log_connects_to_snapshot());

    let closes_gap = |_| {
        replica.inputs().tick();
        turn(&mut replica);
        replica.node().raft().log_connects_to_snapshot()
    };
    assert!((0..TICKS_MAX).any(closes_gap));
    assert!(!replica.node().wants_snapshot());
}

/// The log between two snapshots may have a quarter of the state's size, which is far more than memory
/// may hold.
/// Promise: Log, snapshots and memory stay bounded under endless writes.
#[test]
fn a_start_leaves_the_older_part_of_a_long_log_on_disk_and_applies_it_from_there() {
    let disk = MemDisk::default();
    let mut replica = open_with(disk.clone(), 1, LOG_BYTES);
    elected(&mut replica);
    let log_after_snapshot = |replica: &Replica<MemDisk>| {
        let newest = replica.wal().snapshots().last().map_or(0, |file| file.position.index);
        replica.node().raft().log().last().index - newest
    };
    let mut number = 0;
    while number < 500 || replica.storage().is_taking_snapshot || log_after_snapshot(&replica) < 80
    {
        assert!(matches!(
            ask(&mut replica, put(&format!("k{number}"), &[number as u8; VALUE_BYTES])),
            Answer::Written { .. }
        ));
        number += 1;
    }
    let digest = replica.node().machine().store().digest();
    drop(replica);

    let mut again = open_with(disk, 1, LOG_BYTES);
    let log = again.node().raft().log();
    let in_memory: usize = log.iter_from(log.evicted().index + 1).map(Entry::cost_bytes).sum();
    assert!(0 < in_memory && in_memory <= LOG_BYTES, "{in_memory} bytes");
    assert!(log.evicted().index > again.node().machine().applied() + 20);
    elected(&mut again);
    while again.node().machine().applied() < again.node().raft().log().last().index {
        turn(&mut again);
    }
    assert_eq!(again.node().machine().store().digest(), digest);
}

/// After a start, a node does not know what is committed. Another leader may replace its entries, even
/// those that it has only on disk.
/// Promise: Log, snapshots and memory stay bounded under endless writes.
#[test]
fn another_leader_can_replace_entries_that_a_start_left_on_disk() {
    let value = |term: u8| vec![term; VALUE_BYTES];
    let of_term = |term, indexes: std::ops::RangeInclusive<Index>| -> Vec<Entry> {
        let command = |index: Index| {
            let (key, value) = (format!("k{index}"), value(term as u8));
            let op = WriteOp::Put { key: key.as_bytes(), value: &value };
            let bytes = Command::Write { request: None, op }.to_bytes();
            Entry { term, index, payload: raftkv_raft::Payload::Command(bytes.into()) }
        };
        indexes.map(command).collect()
    };
    let disk = MemDisk::default();
    let mut replica = follower(&disk);
    hear(&mut replica, append(1, (0, 0), 0, of_term(1, 1..=100)));
    turn(&mut replica);
    drop(replica);
    let mut again = open(disk.clone(), 3);
    meet(&mut again, 2);
    assert!(again.node().raft().log().evicted().index > 20);
    hear(&mut again, append(2, (10, 1), 12, of_term(2, 11..=12)));
    turn(&mut again);
    while again.node().has_work(Waits::default()) {
        turn(&mut again);
    }
    let values = |replica: &Replica<MemDisk>| -> Vec<u8> {
        let store = replica.node().machine().store();
        (1..=13)
            .filter_map(|index| Some(store.item(format!("k{index}").as_bytes())?.value[0]))
            .collect()
    };
    let expected = [vec![1; 10], vec![2; 2]].concat();
    assert_eq!((again.node().machine().applied(), values(&again)), (12, expected.clone()));
    drop(again);
    let mut once_more = open(disk, 3);
    meet(&mut once_more, 2);
    assert_eq!(once_more.node().raft().log().last(), Position { index: 12, term: 2 });
    hear(&mut once_more, append(2, (12, 2), 12, Vec::new()));
    while once_more.node().has_work(Waits::default()) {
        turn(&mut once_more);
    }
    assert_eq!(values(&once_more), expected);
}

/// It has no state from which it could take a snapshot for its follower.
#[test]
fn a_leader_ends_if_it_cannot_read_entries_that_it_has_not_applied() {
    let disk = MemDisk::default();
    let mut replica = follower(&disk);
    let Request::Write { command } = put("k", &[7; VALUE_BYTES]) else { unreachable!("it writes") };
    let payload = raftkv_raft::Payload::Command(command);
    let entries = (1..=100).map(|index| Entry { term: 1, index, payload: payload.clone() });
    hear(&mut replica, append(1, (0, 0), 0, entries.collect()));
    turn(&mut replica);
    drop(replica);
    let mut replica = open(disk.clone(), 3);
    win(&mut replica, 2);
    for name in disk.files().into_keys().filter(|name| name.starts_with("wal-")) {
        disk.corrupt(&name, 2000);
    }
    hear(&mut replica, rejected(2, 100, (0, 0)));
    let error = replica.flush_turn(Waits::default(), |_, _| {}).err();
    assert!(matches!(error, Some(ReplicaError::Wal(WalError::BadLog { .. }))), "{error:?}");
}
