//! What happens to a file when the log goes on in the next one, and how new files are made.

use crate::support::mem_disk::{DISK_FAILS, Files, MemDisk};
use crate::support::wal_model::{self as model, command, config, noop};
use raftkv_raft::Index;
use raftkv_wal::{SnapshotKind, Wal, WalConfig, WalError};

const FIRST: &str = "wal-0000000000000001.log";
/// What an entry needs in the log beside its payload, if it has a batch of its own.
const FRAME_BYTES: usize = 45 + 5 + 17;
/// Payload of an entry whose batch fills one sector.
const ONE_SECTOR: usize = 508 - FRAME_BYTES;

fn sync_error(wal: &mut Wal<MemDisk>) -> WalError {
    wal.sync().expect_err("the disk refuses something")
}

/// It could pass for the last batch of its segment.
#[test]
fn a_closed_segment_keeps_nothing_of_a_write_that_found_no_room() {
    let closed = |before: Option<usize>, is_refused| {
        let disk = MemDisk::default();
        let (mut wal, _) = model::open(&disk, 4096).unwrap();
        let mut index = 1;
        if let Some(bytes) = before {
            wal.append_entries(&[command(1, index, &vec![1; bytes])]);
            wal.sync().unwrap();
            index += 1;
        }
        wal.append_entries(&[command(1, index, &[2; 900])]);
        if is_refused {
            disk.full_after(0);
            assert!(sync_error(&mut wal).is_full());
            disk.heal();
        }
        wal.append_entries(&[command(1, index + 1, &[3; 3000])]);
        wal.sync().unwrap();
        assert_eq!(wal.segments(), 2);
        disk.files().remove(FIRST).unwrap()
    };
    for before in [None, Some(1), Some(ONE_SECTOR), Some(700)] {
        assert!(closed(before, true) == closed(before, false), "after {before:?} bytes");
    }
}

/// Nobody knows what its name stands for then.
#[test]
fn a_file_without_room_that_cannot_be_removed_ends_the_log() {
    type Attempt = fn(&mut Wal<MemDisk>) -> Result<(), WalError>;
    let attempts: [Attempt; 2] = [
        |wal| {
            wal.append_entries(&[command(1, 1, &[1; 5000])]);
            wal.sync()
        },
        |wal| wal.begin_snapshot(SnapshotKind::Own, model::position(1, 1)),
    ];
    for attempt in attempts {
        let disk = MemDisk::default();
        let (mut wal, _) = model::open(&disk, 4096).unwrap();
        disk.full_after(0);
        disk.fail_after(1);
        let error = attempt(&mut wal).unwrap_err();
        assert!(error.to_string().starts_with("cannot remove mem/"), "{error}");
        disk.heal();
        assert!(matches!(sync_error(&mut wal), WalError::Stopped { .. }));
    }
}

/// What the first start does. It ends with the first operation that fails.
#[test]
fn the_error_of_a_start_names_the_operation_that_failed() {
    let expected = [
        "sync mem/",
        "sync mem/",
        "create mem/segment.tmp",
        "write mem/segment.tmp",
        "sync mem/segment.tmp",
        "rename mem/segment.tmp",
        "sync mem/",
        "write mem/wal-0000000000000001.log",
        "create mem/reserve.tmp",
        "sync mem/reserve.tmp",
        "rename mem/reserve.tmp",
        "sync mem/",
    ];
    for (passing, operation) in expected.into_iter().enumerate() {
        let disk = MemDisk::default();
        disk.fail_after(passing);
        let error = model::open(&disk, 4096).err().expect("the disk fails");
        assert!(error.to_string().starts_with(&format!("cannot {operation}: ")), "{error}");
        let cause = std::error::Error::source(&error).map(|cause| cause.to_string());
        assert_eq!(cause.as_deref(), Some(DISK_FAILS));
    }
    let disk = MemDisk::default();
    disk.fail_after(expected.len());
    model::open(&disk, 4096).unwrap();
}

/// The zeros only make later writes faster. The segment has its room already.
#[test]
fn a_new_log_needs_no_room_for_its_zeros() {
    let disk = MemDisk::default();
    disk.full_after(7);
    let (mut wal, _) = model::open(&disk, 4096).unwrap();
    assert!(wal.is_low());
    disk.heal();
    wal.append_entries(&[noop(1, 1)]);
    wal.sync().unwrap();
    assert_eq!(model::open(&disk, 4096).unwrap().1.entries, [noop(1, 1)]);
}

#[test]
fn only_a_file_that_the_log_has_made_counts_as_its_reserve() {
    let reserve = "reserve-0000000000001000";
    for name in [
        "reserve-1000",
        "reserve-0000000000001001",
        "reserve-0000000000000200",
        "reserve-0000000080000200",
    ] {
        let disk = MemDisk::holding(&Files::from([(name.to_owned(), vec![0; 4096])]));
        drop(model::open(&disk, 4096).unwrap());
        assert!(disk.files().contains_key(reserve), "beside {name}");
    }
}

/// A disk that is written past the page cache would have to copy it first.
#[test]
fn a_batch_begins_at_a_page_of_memory() {
    let disk = MemDisk::default();
    let (mut wal, _) = model::open(&disk, 1 << 20).unwrap();
    let before = disk.unaligned_writes();
    // They take the memory behind that of the batch, so it cannot grow in place.
    let mut others = Vec::new();
    for (index, bytes) in (1..).zip([1, 600, 5000, 9000, 20_000, 50_000, 90_000]) {
        wal.append_entries(&[command(1, index, &vec![1; bytes])]);
        others.extend([(); 50].map(|()| vec![0_u8; 1000]));
        wal.sync().unwrap();
        assert_eq!(disk.unaligned_writes(), before, "{bytes} bytes");
    }
}

/// Zeros take long to write, and the node has other things to do.
#[test]
fn the_next_file_is_prepared_in_parts_and_then_synced_once() {
    let disk = MemDisk::default();
    let (mut wal, _) = Wal::open(disk.clone(), config(1 << 20)).unwrap();
    wal.append_entries(&[command(1, 1, &vec![1; 600_000])]);
    wal.sync().unwrap();
    let work = [(); 6].map(|()| {
        let before = disk.counts();
        wal.prepare_spare(true).unwrap();
        (disk.counts().writes - before.writes, disk.counts().syncs - before.syncs)
    });
    assert_eq!(work, [(1, 0), (1, 0), (1, 0), (1, 1), (0, 0), (0, 0)]);
}

/// Recovery of a log of which the beginning is gone still knows in which terms the rest is.
#[test]
#[should_panic(expected = "entry 6 has term 1, below term 2 of entry 5")]
fn a_term_that_goes_backwards_is_a_bug_also_after_the_log_was_cut_off() {
    let disk = MemDisk::default();
    let term = |index: Index| 1 + u64::from(index >= 4) + u64::from(index >= 8);
    let (mut wal, _) = model::open(&disk, 2048).unwrap();
    for index in 1..=10 {
        wal.append_entries(&[command(term(index), index, &[1; 700])]);
        wal.sync().unwrap();
    }
    wal.begin_snapshot(SnapshotKind::Own, model::position(2, 1)).unwrap();
    wal.finish_snapshot(SnapshotKind::Own).unwrap();
    wal.compact(1).unwrap();
    let (mut wal, _) = Wal::open(disk, WalConfig::default()).unwrap();
    wal.compact(2).unwrap();
    wal.append_entries(&[noop(1, 6)]);
}
