//! Synced entries that are read again while the log continues.

use crate::support::mem_disk::MemDisk;
use crate::support::wal_model::{command, open, position};
use raftkv_raft::{Entry, Index, Term};
use raftkv_wal::{Disk, SnapshotKind, Wal, WalError};

const SEGMENT_BYTES: u64 = 256 << 10;
/// Longer than the distance between two places that the log remembers.
const ENTRY_BYTES: usize = 30_000;

fn entry(term: Term, index: Index) -> Entry {
    command(term, index, &vec![term as u8 * 16 + index as u8; ENTRY_BYTES])
}

fn entries(term: Term, indexes: impl Iterator<Item = Index>) -> Vec<Entry> {
    indexes.map(|index| entry(term, index)).collect()
}

fn append(wal: &mut Wal<MemDisk>, entries: &[Entry]) {
    wal.append_entries(entries);
    wal.sync().unwrap();
}

/// 40 entries in several segments, one in each batch. Entries 20 to 29 have replaced others.
fn replaced() -> (MemDisk, Wal<MemDisk>, Vec<Entry>) {
    let disk = MemDisk::default();
    let (mut wal, _) = open(&disk, SEGMENT_BYTES).unwrap();
    entries(1, 1..30).iter().for_each(|entry| append(&mut wal, std::slice::from_ref(entry)));
    entries(2, 20..41).iter().for_each(|entry| append(&mut wal, std::slice::from_ref(entry)));
    let expected = [entries(1, 1..20), entries(2, 20..41)].concat();
    assert!(wal.segments() > 4);
    (disk, wal, expected)
}

#[test]
fn every_entry_is_found_where_it_was_written_last_also_after_a_restart() {
    let (disk, wal, expected) = replaced();
    let (again, _) = open(&disk.copy(), SEGMENT_BYTES).unwrap();
    for wal in [&wal, &again] {
        for first in 1..=40 {
            for last in first..=40 {
                let found = wal.read_entries(first..=last, usize::MAX).unwrap();
                assert!(found == expected[first as usize - 1..last as usize], "{first} to {last}");
            }
        }
        assert_eq!(wal.read_entries(41..=50, usize::MAX).unwrap(), []);
    }
}

#[test]
fn at_least_one_entry_is_read_and_then_no_more_than_was_asked_for() {
    let (_, wal, expected) = replaced();
    let cost = expected[0].cost_bytes();
    for (bytes_max, count) in
        [(0, 1), (ENTRY_BYTES, 1), (2 * cost - 1, 1), (2 * cost, 2), (usize::MAX, 40)]
    {
        let found = wal.read_entries(1..=40, bytes_max).unwrap();
        assert!(found == expected[..count], "{bytes_max} bytes");
    }
}

#[test]
fn a_batch_that_replaces_its_own_entries_is_read_in_its_last_state() {
    let (mut wal, _) = open(&MemDisk::default(), SEGMENT_BYTES).unwrap();
    append(&mut wal, &entries(1, 1..4));
    wal.append_entries(&entries(1, 4..7));
    wal.append_entries(&entries(2, 3..5));
    append(&mut wal, &entries(3, 4..6));
    append(&mut wal, &entries(3, 6..7));
    let expected =
        [entries(1, 1..3), entries(2, 3..4), entries(3, 4..6), entries(3, 6..7)].concat();
    assert!(wal.read_entries(1..=6, usize::MAX).unwrap() == expected);
}

/// Any sequence of batches. They may have entries of several terms, replace entries of the same batch,
/// or discard the whole log in the middle.
#[test]
fn any_sequence_of_batches_is_read_again_and_recovered() {
    for seed in 0..100 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let disk = MemDisk::default();
        let (mut wal, _) = open(&disk, SEGMENT_BYTES).unwrap();
        let mut expected: Vec<Entry> = Vec::new();
        for number in 0..8 {
            for _ in 0..rng.usize(1..4) {
                append_any(&mut wal, &mut expected, &mut rng);
            }
            wal.sync().unwrap();
            let (again, recovered) = open(&disk.copy(), SEGMENT_BYTES).unwrap();
            assert_eq!(recovered.entries, expected, "seed {seed}, batch {number}");
            for wal in [&wal, &again] {
                let found = wal.read_entries(1..=Index::MAX, usize::MAX).unwrap();
                assert_eq!(found, expected, "seed {seed}, batch {number}");
            }
        }
    }
}

/// Appends up to 4 entries. They may replace some others, or all.
fn append_any(wal: &mut Wal<MemDisk>, expected: &mut Vec<Entry>, rng: &mut fastrand::Rng) {
    if rng.u8(..8) == 0 {
        wal.reset(position(0, 0));
        expected.clear();
    }
    let back = if rng.u8(..3) == 0 { rng.usize(..4) } else { 0 };
    expected.truncate(expected.len().saturating_sub(back));
    let kept = expected.len();
    for _ in 0..rng.u8(u8::from(back > 0)..5) {
        let term = expected.last().map_or(1, |last| last.term) + u64::from(rng.u8(..5) == 0);
        let bytes = [rng.u8(..); 3];
        expected.push(command(term, expected.len() as Index + 1, &bytes));
    }
    wal.append_entries(&expected[kept..]);
}

#[test]
fn compacted_or_void_entries_are_not_found() {
    let (_, mut wal, expected) = replaced();
    wal.begin_snapshot(SnapshotKind::Own, position(35, 2)).unwrap();
    wal.finish_snapshot(SnapshotKind::Own).unwrap();
    wal.compact(35).unwrap();
    assert_eq!(wal.read_entries(1..=40, usize::MAX).unwrap(), []);
    assert!(wal.read_entries(36..=40, usize::MAX).unwrap() == expected[35..]);
    wal.reset(position(50, 3));
    append(&mut wal, &entries(3, 51..53));
    assert_eq!(wal.read_entries(36..=40, usize::MAX).unwrap(), []);
    assert!(wal.read_entries(51..=52, usize::MAX).unwrap() == entries(3, 51..53));
}

#[test]
fn no_damaged_byte_is_read_as_another_entry() {
    let (disk, wal, expected) = replaced();
    let name = disk.files().into_keys().find(|name| name.starts_with("wal-")).unwrap();
    let mut noticed = 0;
    for at in (0..SEGMENT_BYTES as usize).step_by(997) {
        disk.corrupt(&name, at);
        match wal.read_entries(1..=40, usize::MAX) {
            Ok(found) => assert!(found == expected, "byte {at}"),
            Err(WalError::BadLog { .. }) => noticed += 1,
            Err(error) => panic!("byte {at}: {error}"),
        }
        disk.corrupt(&name, at);
    }
    assert!(noticed > 200, "{noticed} of {}", SEGMENT_BYTES / 997);
    assert!(wal.read_entries(1..=40, usize::MAX).unwrap() == expected);
}

/// The file offset of a byte of the first segment's batches.
fn in_first_segment(at: usize) -> usize {
    1024 + at / 508 * 512 + at % 508
}

const FIRST: &str = "wal-0000000000000001.log";

#[test]
fn damage_behind_what_is_wanted_does_no_harm() {
    let (disk, wal, expected) = replaced();
    disk.corrupt(FIRST, in_first_segment(2 * ENTRY_BYTES + ENTRY_BYTES / 2));
    assert!(wal.read_entries(1..=2, usize::MAX).unwrap() == expected[..2]);
    assert!(matches!(wal.read_entries(1..=3, usize::MAX), Err(WalError::BadLog { .. })));
}

/// The bytes are still right, but the next ones may not be.
#[test]
fn a_sector_whose_own_checksum_is_damaged_is_not_believed() {
    let (disk, wal, _) = replaced();
    disk.corrupt(FIRST, in_first_segment(10 * 508) + 510);
    assert!(matches!(wal.read_entries(1..=1, usize::MAX), Err(WalError::BadLog { .. })));
}

#[test]
fn a_segment_that_is_another_one_by_now_is_not_believed() {
    let (disk, wal, _) = replaced();
    disk.clone().rename("wal-0000000000000002.log", FIRST).unwrap();
    let error = wal.read_entries(1..=1, usize::MAX).unwrap_err().to_string();
    assert!(error.contains("the header is not the segment's"), "{error}");
}

#[test]
fn a_batch_that_fills_its_segment_to_the_last_byte_is_read_again() {
    let disk = MemDisk::default();
    let (mut wal, _) = open(&disk, 2048).unwrap();
    let expected = [command(1, 1, &[1; 2 * 508 - 45 - 5 - 17]), command(1, 2, b"the next")];
    expected.iter().for_each(|entry| append(&mut wal, std::slice::from_ref(entry)));
    assert_eq!(wal.segments(), 2);
    assert_eq!(wal.read_entries(1..=2, usize::MAX).unwrap(), expected);
}

/// A follower that lags must not make the leader read its whole log.
#[test]
fn one_entry_is_found_with_one_short_read() {
    let (disk, wal, expected) = replaced();
    for index in 1..=40 {
        let before = disk.read_bytes();
        let found = wal.read_entries(index..=index, usize::MAX).unwrap();
        assert!(found == expected[index as usize - 1..index as usize]);
        let read = disk.read_bytes() - before;
        assert!(read <= 140_000, "{read} bytes for entry {index}");
    }
}

/// Also if the first entry that does not fit begins a new read.
#[test]
fn a_read_may_run_out_of_room_before_any_entry() {
    let (_, wal, expected) = replaced();
    for count in 1..40 {
        let found = wal.read_entries(1..=40, count * expected[0].cost_bytes() + 1).unwrap();
        assert!(found == expected[..count], "{count} entries");
    }
}

fn one_long_batch() -> (MemDisk, Wal<MemDisk>) {
    let disk = MemDisk::default();
    let (mut wal, _) = open(&disk, 8 * SEGMENT_BYTES).unwrap();
    append(&mut wal, &entries(1, 1..41));
    (disk, wal)
}

#[test]
fn a_long_batch_is_read_once_by_each_of_two_readers_that_take_pieces() {
    let (disk, wal) = one_long_batch();
    let before = disk.read_bytes();
    for index in (1..=40).flat_map(|index| [index, index]) {
        assert!(wal.read_entries(index..=40, 1).unwrap() == [entry(1, index)], "{index}");
    }
    let read_bytes = disk.read_bytes() - before;
    assert!(read_bytes < 100 * ENTRY_BYTES, "{read_bytes}");
}

#[test]
fn what_was_read_ahead_is_neither_beyond_a_read_nor_replaced() {
    let (_, mut wal) = one_long_batch();
    assert!(wal.read_entries(1..=40, 1).unwrap() == entries(1, 1..2));
    assert!(wal.read_entries(2..=3, usize::MAX).unwrap() == entries(1, 2..4));
    append(&mut wal, &entries(2, 6..8));
    let expected = [entries(1, 4..6), entries(2, 6..8)].concat();
    assert!(wal.read_entries(4..=40, usize::MAX).unwrap() == expected);
}

#[test]
fn what_was_read_ahead_is_freed_once_its_reader_stays_away() {
    let (disk, mut wal) = one_long_batch();
    wal.read_entries(1..=40, 1).unwrap();
    for (index, ticks, is_read_again) in
        [(2, [0, 90], false), (3, [90, 180], false), (4, [180, 280], true)]
    {
        ticks.into_iter().for_each(|now| wal.expire_read_ahead(now));
        let before = disk.read_bytes();
        assert!(wal.read_entries(index..=40, 1).unwrap() == [entry(1, index)]);
        assert_eq!(disk.read_bytes() > before, is_read_again, "{index}");
    }
}
