//! New segments reuse the files of compacted ones. No start ever finds what a file held before, whatever
//! a crash leaves.

use crate::support::mem_disk::MemDisk;
use crate::support::wal_model::{self as model, command};
use raftkv_raft::{Entry, Index, Position};
use raftkv_wal::{SPARES_MAX, SnapshotKind, Wal};

const SEGMENT_BYTES: u64 = 4096;

fn spares(disk: &MemDisk) -> usize {
    disk.files().keys().filter(|name| name.starts_with("spare-")).count()
}

/// Takes a snapshot at `index`, and removes the log before it.
fn cut(wal: &mut Wal<MemDisk>, index: Index) {
    let position = Position { index, term: 1 };
    wal.begin_snapshot(SnapshotKind::Own, position).unwrap();
    wal.append_snapshot(SnapshotKind::Own, b"all of it").unwrap();
    wal.finish_snapshot(SnapshotKind::Own).unwrap();
    wal.compact(index).unwrap();
}

/// The length differs from entry to entry. So batches end at other places each time a file is used.
fn entry(index: Index) -> Entry {
    let mut rng = fastrand::Rng::with_seed(index);
    command(1, index, &vec![index as u8 | 1; rng.usize(0..2500)])
}

fn append(wal: &mut Wal<MemDisk>, index: Index) {
    wal.append_entries(&[entry(index)]);
    wal.sync().unwrap();
}

/// As a node does it: it prepares a part of the next segment in each turn.
fn turn(wal: &mut Wal<MemDisk>, index: Index) {
    append(wal, index);
    wal.prepare_spare(true).unwrap();
}

/// Promise: A reused log file never returns its old contents.
#[test]
fn a_log_prepares_its_next_segment_while_it_fills() {
    let disk = MemDisk::default();
    let (mut wal, _) = model::open(&disk, SEGMENT_BYTES).unwrap();
    let (mut segments, mut prepared) = (1, 0);
    for index in 1..=40 {
        let had_spare = spares(&disk) == 1;
        append(&mut wal, index);
        if wal.segments() > segments {
            (segments, prepared) = (wal.segments(), prepared + u64::from(had_spare));
            assert_eq!(spares(&disk), 0, "it has become the segment");
        }
        wal.prepare_spare(true).unwrap();
    }
    assert!(prepared > 5, "{prepared} of {segments}");
    let (_, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
    assert_eq!(recovered.entries, (1..=40).map(entry).collect::<Vec<_>>());
    assert_eq!((recovered.damaged, spares(&disk)), (None, 0));
}

#[test]
fn compacted_segments_become_new_ones_and_a_restart_drops_them() {
    let disk = MemDisk::default();
    let (mut wal, _) = model::open(&disk, SEGMENT_BYTES).unwrap();
    (1..=60).for_each(|index| append(&mut wal, index));
    assert!(wal.segments() > SPARES_MAX + 1);
    cut(&mut wal, 60);
    assert_eq!((wal.segments(), spares(&disk)), (1, SPARES_MAX), "and the others are removed");
    (61..=90).for_each(|index| append(&mut wal, index));
    assert_eq!(spares(&disk), 0, "they are segments again");
    cut(&mut wal, 90);
    assert!(spares(&disk) > 0);
    wal.drop_spares().unwrap();
    assert_eq!(spares(&disk), 0);
    (91..=100).for_each(|index| append(&mut wal, index));
    cut(&mut wal, 100);
    let (_, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
    assert_eq!((recovered.damaged, spares(&disk)), (None, 0));
}

#[test]
fn a_batch_longer_than_a_segment_takes_no_file_of_the_usual_length() {
    let disk = MemDisk::default();
    let (mut wal, _) = model::open(&disk, SEGMENT_BYTES).unwrap();
    (1..=20).for_each(|index| append(&mut wal, index));
    cut(&mut wal, 20);
    let before = spares(&disk);
    assert!(before > 0);
    let long = command(1, 21, &[1; 3 * SEGMENT_BYTES as usize]);
    wal.append_entries(std::slice::from_ref(&long));
    wal.sync().unwrap();
    assert_eq!(spares(&disk), before);
    assert_eq!(model::open(&disk, SEGMENT_BYTES).unwrap().1.entries, [long]);
}

/// Promise: A reused log file never returns its old contents.
#[test]
fn the_old_contents_of_a_reused_file_are_never_found() {
    let disk = MemDisk::default();
    let (mut wal, _) = model::open(&disk, SEGMENT_BYTES).unwrap();
    let mut begins = 0;
    for index in 1..=300_u64 {
        turn(&mut wal, index);
        let copy = disk.copy();
        let (_, recovered) = model::open(&copy, SEGMENT_BYTES).unwrap();
        assert_eq!((recovered.damaged, recovered.torn_bytes), (None, 0), "after {index}");
        let expected: Vec<Entry> = (begins + 1..=index).map(entry).collect();
        assert_eq!(recovered.entries, expected, "after {index}");
        if index.is_multiple_of(9) {
            cut(&mut wal, index);
            begins = index;
        }
    }
}

/// Where sectors of a batch are missing, the file still has its old contents. The log continues before
/// them.
/// Promise: A reused log file never returns its old contents.
#[test]
fn a_crash_in_a_file_that_was_used_before_is_told_from_damage() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut disk = MemDisk::default();
    let (mut index, mut crashes) = (0, 0);
    while crashes < 300 {
        let (mut wal, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
        assert_eq!(recovered.damaged, None, "crash {crashes}, at entry {index}");
        let last = recovered.entries.last().map_or(recovered.base.index, |last| last.index);
        assert!(last == index || last == index + 1, "{last} of {index}");
        let batch = 67 + entry(last + 1).payload.len() as u64;
        let with_checksums = batch + batch / 100 + 8;
        assert!(recovered.torn_bytes <= with_checksums, "old contents count as torn");
        index = last;
        for _ in 0..rng.usize(0..3) {
            for _ in 0..rng.usize(4..12) {
                index += 1;
                turn(&mut wal, index);
            }
            cut(&mut wal, index - rng.u64(0..3));
        }
        disk.fail_after(rng.usize(0..4));
        wal.append_entries(&[entry(index + 1)]);
        while wal.sync().is_ok() && wal.prepare_spare(true).is_ok() {
            index += 1;
            wal.append_entries(&[entry(index + 1)]);
        }
        disk = disk.after_power_cut(|| rng.bool());
        crashes += 1;
    }
}
