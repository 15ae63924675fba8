//! A full disk. A refused write has no effect, and every promise is kept. The reserve helps to make
//! room, and everything continues when there is room again.

use crate::support::mem_disk::{DISK_IS_FULL, MemDisk};
use crate::support::wal_model::{self as model, Batch, Model, command, hard_state, position};
use raftkv_raft::Entry;
use raftkv_wal::{Recovered, SnapshotKind, Wal, WalError};

use SnapshotKind::Own;

const SEGMENT_BYTES: u64 = 2048;

fn open(disk: &MemDisk) -> Wal<MemDisk> {
    model::open(disk, SEGMENT_BYTES).unwrap().0
}

/// An entry so long that no second one fits into its segment.
fn large(index: u64) -> Entry {
    command(1, index, &[index as u8; 700])
}

fn reserves(disk: &MemDisk) -> usize {
    disk.files().keys().filter(|name| name.starts_with("reserve")).count()
}

/// Promise: A node resumes when disk space returns.
#[test]
fn the_reserve_becomes_the_next_segment_and_is_made_again() {
    let disk = MemDisk::default();
    let mut wal = open(&disk);
    assert!(!wal.is_low() && reserves(&disk) == 1);
    wal.append_entries(&[large(1)]);
    wal.sync().unwrap();
    disk.full_after(0);
    wal.append_entries(&[large(2)]);
    wal.sync().unwrap();
    assert!(wal.is_low() && reserves(&disk) == 0);
    wal.fill_reserve().unwrap();
    assert!(wal.is_low() && reserves(&disk) == 0);
    let files = disk.files();

    wal.append_entries(&[large(3)]);
    wal.append_hard_state(hard_state(2, Some(1)));
    for _ in 0..3 {
        let error = wal.sync().unwrap_err();
        assert!(error.is_full(), "{error}");
        assert!(error.to_string().contains(DISK_IS_FULL), "{error}");
        assert_eq!(disk.files(), files, "nothing half-made stays");
    }
    let (_, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
    assert_eq!(recovered.entries, vec![large(1), large(2)]);

    disk.heal();
    wal.append_entries(&[large(4)]);
    wal.sync().unwrap();
    assert!(!wal.is_low() && reserves(&disk) == 1, "there is room again");
    let (_, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
    assert_eq!(recovered.entries, (1..=4).map(large).collect::<Vec<_>>());
    assert_eq!(recovered.hard_state, hard_state(2, Some(1)));
}

#[test]
fn a_batch_that_the_reserve_is_too_small_for_leaves_it_to_others() {
    let disk = MemDisk::default();
    let mut wal = open(&disk);
    disk.full_after(0);
    wal.append_entries(&[command(1, 1, &[1; 5000])]);
    assert!(wal.sync().unwrap_err().is_full());
    assert!(!wal.is_low());
    disk.heal();
    wal.sync().unwrap();
    assert_eq!(model::open(&disk, SEGMENT_BYTES).unwrap().1.entries[0].payload.len(), 5000);
}

/// The newest segment has its room already.
#[test]
fn small_batches_continue_while_the_newest_segment_has_room() {
    let disk = MemDisk::default();
    let mut wal = open(&disk);
    disk.make_full();
    for term in 1..=10 {
        wal.append_hard_state(hard_state(term, None));
        wal.sync().unwrap();
    }
    assert!(!wal.is_low());
}

/// The node can always recover: a snapshot does not need the log's room, and then the log before it is
/// removed.
#[test]
fn compaction_makes_room_for_the_reserve() {
    let disk = MemDisk::default();
    let mut wal = open(&disk);
    for index in 1..=5 {
        wal.append_entries(&[large(index)]);
        wal.sync().unwrap();
    }
    wal.begin_snapshot(Own, position(5, 1)).unwrap();
    wal.append_snapshot(Own, b"all five").unwrap();
    wal.finish_snapshot(Own).unwrap();
    disk.full_after(0);
    wal.append_entries(&[large(6)]);
    wal.sync().unwrap();
    assert!(wal.is_low());
    disk.heal();
    wal.compact(5).unwrap();
    assert!(!wal.is_low() && wal.segments() == 1);
}

#[test]
fn a_snapshot_without_room_is_dropped_and_the_log_continues() {
    /// Creating the file, room for the header, three pieces, the last block, and the header. Then the
    /// file is synced and renamed.
    const WRITES: usize = 7;
    let payload = vec![7; 200_000];
    let snapshot = |wal: &mut Wal<MemDisk>| {
        wal.begin_snapshot(Own, position(1, 1))?;
        for part in payload.chunks(70_000) {
            wal.append_snapshot(Own, part)?;
        }
        wal.finish_snapshot(Own)
    };
    for passing in 0.. {
        let disk = MemDisk::default();
        let mut wal = open(&disk);
        wal.append_entries(&[large(1)]);
        wal.sync().unwrap();
        let files = disk.files();
        disk.full_after(passing);
        match snapshot(&mut wal) {
            Err(error) => {
                assert!(error.is_full(), "{error}");
                assert_eq!(wal.snapshot_progress(Own), None);
                let finished = wal.snapshots().len();
                assert!(finished == 0 && !disk.files().contains_key("snapshot-own.tmp"));
                if passing < WRITES {
                    assert_eq!(disk.files(), files, "after {passing} operations");
                }
                wal.append_hard_state(hard_state(3, None));
                wal.sync().unwrap();
                disk.heal();
                snapshot(&mut wal).unwrap();
            }
            Ok(_) => {
                assert!(passing > WRITES, "only {passing} operations");
                break;
            }
        }
        assert_eq!(wal.read_snapshot(position(1, 1), 0, 300_000).unwrap(), payload);
        let (_, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
        assert_eq!((recovered.base, recovered.damaged), (position(1, 1), None));
    }
}

/// Log and hard state may come from different attempts, because the copy of the hard state is written
/// beside the batch.
fn is_one_of(recovered: &Recovered, attempts: &[Model]) -> bool {
    let found = Model::of(recovered);
    attempts.iter().any(|attempt| attempt.entries == found.entries)
        && attempts.iter().any(|attempt| attempt.hard_state == found.hard_state)
}

/// The disk is full from any operation on. Nothing is acknowledged, and the same call works later.
/// Promise: A full leader refuses growth, but serves reads and deletes.
#[test]
fn a_disk_that_fills_up_at_any_operation_costs_nothing_acknowledged() {
    let mut retried = 0;
    for passing in 0..120 {
        let disk = MemDisk::default();
        let mut wal = open(&disk);
        disk.full_after(passing);
        let mut acknowledged = Model::default();
        let mut under_way = Model::default();
        for index in 1..=20 {
            let state = (index % 3 == 0).then(|| hard_state(index, Some(1)));
            let batch = Batch { hard_state: state, entries: vec![large(index)] };
            batch.append_to(&mut wal);
            under_way.apply(&batch);
            match wal.sync() {
                Ok(()) => acknowledged = under_way.clone(),
                Err(error) if error.is_full() => {
                    assert!(matches!(error, WalError::Io { .. }));
                    retried += 1;
                    let (_, recovered) = model::open(&disk.copy(), SEGMENT_BYTES).unwrap();
                    let attempts = [acknowledged, under_way.clone()];
                    assert!(is_one_of(&recovered, &attempts), "after {passing} operations");
                    disk.heal();
                    wal.sync().unwrap();
                    acknowledged = under_way.clone();
                }
                Err(error) => panic!("{error}"),
            }
        }
        disk.heal();
        let (_, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
        assert_eq!(Model::of(&recovered), acknowledged, "after {passing} operations");
    }
    assert!(retried > 100, "{retried} retried");
}

/// One round of all that a running node does with its files. Returns whether its entry is synced.
fn work_with_files(wal: &mut Wal<MemDisk>, index: u64) -> bool {
    let unless_full = |result: Result<(), WalError>| match result {
        Err(error) if error.is_full() => false,
        other => other.map(|()| true).unwrap(),
    };
    wal.append_entries(&[large(index)]);
    wal.write_tail().unwrap();
    let is_synced = unless_full(wal.sync());
    if is_synced {
        unless_full(wal.remove_tail());
        let begun = wal.begin_snapshot(Own, position(index, 1));
        unless_full(begun.and_then(|()| wal.finish_snapshot(Own)).map(drop));
    }
    if let [older, _] = wal.snapshots() {
        wal.compact(older.position.index).unwrap();
    }
    if index.is_multiple_of(3) {
        wal.drop_spares().unwrap();
        wal.drop_older_snapshot().unwrap();
    }
    wal.prepare_spare(true).unwrap();
    wal.fill_reserve().unwrap();
    wal.free_some().unwrap();
    is_synced
}

/// On XFS a rename needs space, and on btrfs even a removal.
/// Promise: A node resumes when disk space returns.
#[test]
fn a_full_disk_that_refuses_changes_of_names_ends_no_log_and_keeps_no_litter() {
    for seed in 0..600 {
        let disk = MemDisk::default();
        let mut wal = open(&disk);
        disk.refuse_names(seed);
        disk.full_after(seed as usize / 4);
        for index in 1..=12 {
            if work_with_files(&mut wal, index) {
                let cut = disk.after_power_cut(|| seed % 2 == 0);
                let (_, found) = model::open(&cut, SEGMENT_BYTES).unwrap();
                let last = found.base.index + found.entries.len() as u64;
                assert_eq!((last, found.damaged), (index, None), "seed {seed}");
            }
        }
        disk.heal();
        assert!((13..=15).all(|index| work_with_files(&mut wal, index)), "seed {seed}");
        let count = |start| disk.files().keys().filter(|it| it.starts_with(start)).count();
        let counts = ["wal-", "snapshot-", "reserve", "segment"].map(count);
        assert_eq!(counts, [wal.segments(), wal.snapshots().len(), 1, 0], "seed {seed}");
    }
}

#[test]
fn a_mark_of_damage_stays_until_the_full_disk_allows_its_removal() {
    let mut refusals = 0;
    for seed in 0..20 {
        let disk = MemDisk::default();
        let mut wal = open(&disk);
        wal.mark_damaged("a test").unwrap();
        disk.refuse_names(seed);
        disk.make_full();
        while let Err(error) = wal.mark_whole() {
            assert!(error.is_full() && wal.damaged().is_some(), "{error}");
            refusals += 1;
        }
        let cut = disk.after_power_cut(|| false);
        assert_eq!(model::open(&cut, SEGMENT_BYTES).unwrap().1.damaged, None);
    }
    assert!(refusals > 0);
}

/// On btrfs, reserved room is used up by the first write to it.
/// Promise: A node resumes when disk space returns.
#[test]
fn a_write_into_reserved_room_may_fail_and_succeeds_once_there_is_room() {
    let disk = MemDisk::default();
    disk.copy_on_write(1);
    let mut wal = open(&disk);
    wal.append_entries(&[large(1)]);
    wal.sync().unwrap();
    disk.make_full();
    wal.append_entries(&[command(1, 2, b"small")]);
    wal.append_hard_state(hard_state(2, Some(1)));
    for _ in 0..5 {
        let error = wal.sync().unwrap_err();
        assert!(error.is_full(), "{error}");
    }
    disk.heal();
    wal.sync().unwrap();
    let (_, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
    assert_eq!(recovered.entries, [large(1), command(1, 2, b"small")]);
    assert_eq!(recovered.hard_state, hard_state(2, Some(1)));
    // A start writes the last batch again, and may find no room for that either.
    disk.make_full();
    assert!(model::open(&disk, SEGMENT_BYTES).err().is_some_and(|error| error.is_full()));
    disk.heal();
    assert_eq!(model::open(&disk, SEGMENT_BYTES).unwrap().1, recovered);
}

/// A batch grows while it waits, so the next attempt may go into another segment. A crash may follow any
/// attempt, and keep any of its sectors.
/// Promise: A full leader refuses growth, but serves reads and deletes.
#[test]
fn the_remains_of_writes_without_room_never_count_as_damage() {
    let (mut rng, mut crashes) = (fastrand::Rng::with_seed(1), 0);
    let mut disk = MemDisk::default();
    let (mut attempts, mut waited) = (vec![Model::default()], 0);
    while crashes < 400 {
        disk.copy_on_write(rng.u64(..));
        let (mut wal, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
        assert!(is_one_of(&recovered, &attempts), "crash {crashes}");
        let mut known = Model::of(&recovered);
        for _ in 0..rng.usize(1..8) {
            attempts = vec![known.clone()];
            if rng.bool() {
                disk.full_after(rng.usize(0..6));
            }
            loop {
                let batch = known.random_batch(&mut rng, 900);
                batch.append_to(&mut wal);
                known.apply(&batch);
                attempts.push(known.clone());
                match wal.sync() {
                    Ok(()) => break attempts = vec![known.clone()],
                    Err(error) => assert!(error.is_full(), "{error}"),
                }
                waited += 1;
                if rng.u8(0..3) == 0 {
                    disk.heal();
                }
                if rng.u8(0..8) == 0 {
                    break;
                }
            }
            if attempts.len() > 1 {
                break;
            }
        }
        disk = if rng.bool() { disk.copy() } else { disk.after_power_cut(|| rng.bool()) };
        crashes += 1;
    }
    assert!(waited > 400, "{waited}");
}

#[test]
fn a_node_starts_on_a_full_disk() {
    let disk = MemDisk::default();
    let mut wal = open(&disk);
    for index in 1..=3 {
        wal.append_entries(&[large(index)]);
        wal.sync().unwrap();
    }
    drop(wal);
    let with_reserve = disk.copy();
    let without: Vec<String> =
        disk.files().into_keys().filter(|name| name.starts_with("reserve")).collect();
    let mut files = disk.files();
    files.retain(|name, _| !without.contains(name));
    for (disk, is_low) in [(with_reserve, false), (MemDisk::holding(&files), true)] {
        disk.make_full();
        let (mut wal, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
        assert_eq!((recovered.entries.len(), wal.is_low()), (3, is_low));
        disk.heal();
        wal.fill_reserve().unwrap();
        assert!(!wal.is_low());
    }
}
