//! The files of snapshots: their names, their salts, and errors of the disk while they are written.

use crate::support::mem_disk::MemDisk;
use crate::support::wal_model::{self as model, noop, position};
use raftkv_raft::Position;
use raftkv_wal::{BLOCK_BYTES, SnapshotKind, Wal, WalConfig, WalError, holds_snapshot};
use std::collections::BTreeSet;

use SnapshotKind::{Incoming, Own};

const NAME: &str = "snapshot-0000000000000005-0000000000000001";

#[test]
fn only_a_finished_snapshot_counts_as_one() {
    let holds = |names: &[&str]| {
        holds_snapshot(&names.iter().map(|name| name.to_string()).collect::<Vec<_>>())
    };
    assert!(holds(&["identity", NAME]));
    assert!(!holds(&["identity", "snapshot.corrupt", "snapshot-own.tmp", "snapshot-5-1"]));
}

/// So a block of one file never passes for that of another.
#[test]
fn snapshots_that_differ_in_anything_have_different_salts() {
    let salt = |salt_seed, at: Position, kind| {
        let disk = MemDisk::default();
        let config = WalConfig { salt_seed, ..model::config(4096) };
        let (mut wal, _) = Wal::open(disk.clone(), config).unwrap();
        wal.begin_snapshot(kind, at).unwrap();
        wal.finish_snapshot(kind).unwrap();
        let name = format!("snapshot-{:016x}-{:016x}", at.index, at.term);
        disk.files()[&name][12..16].to_vec()
    };
    let salts = [
        salt(u64::MAX, position(5, 1), Own),
        salt(u64::MAX, position(5, 1), Incoming),
        salt(u64::MAX, position(5, 4), Own),
        salt(u64::MAX, position(6, 1), Own),
        salt(u64::MAX - 8, position(5, 1), Own),
    ];
    assert_eq!(BTreeSet::from(salts).len(), 5);
}

#[test]
fn a_snapshot_that_ends_after_a_whole_block_is_noticed_there() {
    let disk = MemDisk::default();
    let (mut wal, _) = model::open(&disk, 4096).unwrap();
    wal.append_entries(&(1..=6).map(|index| noop(1, index)).collect::<Vec<_>>());
    wal.sync().unwrap();
    wal.begin_snapshot(Own, position(5, 1)).unwrap();
    wal.append_snapshot(Own, &vec![7; 6 * BLOCK_BYTES]).unwrap();
    wal.finish_snapshot(Own).unwrap();
    for blocks in [1, 3, 4, 5] {
        let end = 64 + blocks * (BLOCK_BYTES + 8);
        let mut files = disk.files();
        files.get_mut(NAME).unwrap().truncate(end);
        let (_, recovered) = model::open(&MemDisk::holding(&files), 4096).unwrap();
        let expected = format!("{NAME} is damaged at byte {end}: the file ends here, too early");
        assert!(recovered.notes[0].contains(&expected), "{:?}", recovered.notes);
        assert_eq!(recovered.entries.len(), 6, "the log has everything");
    }
}

#[test]
fn a_disk_that_fails_while_it_writes_a_snapshot_ends_the_log() {
    let disk = MemDisk::default();
    let (mut wal, _) = model::open(&disk, 4096).unwrap();
    disk.fail_after(0);
    let error = wal.begin_snapshot(Own, position(5, 1)).unwrap_err().to_string();
    assert!(error.starts_with("cannot create mem/snapshot-own.tmp: "), "{error}");
    disk.heal();
    assert!(matches!(wal.sync(), Err(WalError::Stopped { .. })));
}

/// Some file systems need room even to free some.
#[test]
fn to_free_room_may_wait_on_a_full_disk_but_not_on_a_broken_one() {
    let disk = MemDisk::default();
    let (mut wal, _) = model::open(&disk, 4096).unwrap();
    disk.make_full();
    wal.free_some().unwrap();
    disk.heal();
    wal.append_entries(&[noop(1, 1)]);
    wal.sync().unwrap();
    disk.fail_after(0);
    assert!(wal.free_some().is_err());
    disk.heal();
    assert!(matches!(wal.sync(), Err(WalError::Stopped { .. })));
}
