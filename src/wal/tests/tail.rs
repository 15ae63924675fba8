//! Entries in the tail: a killed process loses none, and a power cut only the last.

use crate::support::mem_disk::{DISK_FAILS, MemDisk};
use crate::support::wal_model::{self as model, Model, command, hard_state};
use raftkv_raft::Entry;
use raftkv_wal::{Wal, WalError};

const TAIL: &str = "wal-tail";
const SEGMENT_BYTES: u64 = 4096;

fn open(disk: &MemDisk) -> (Wal<MemDisk>, Vec<Entry>) {
    let (wal, recovered) = model::open(disk, SEGMENT_BYTES).unwrap();
    (wal, Model::of(&recovered).entries)
}

fn entries(count: u64) -> Vec<Entry> {
    (1..=count).map(|index| command(1, index, &[index as u8; 20])).collect()
}

/// One entry is synced, and three are in the tail: first one, and then two.
fn with_unsynced_entries() -> (MemDisk, Wal<MemDisk>) {
    let (disk, entries) = (MemDisk::default(), entries(4));
    let (mut wal, _) = open(&disk);
    wal.append_entries(&entries[..1]);
    wal.sync().unwrap();
    for written in [&entries[1..2], &entries[2..]] {
        wal.append_entries(written);
        assert!(wal.write_tail().unwrap());
    }
    (disk, wal)
}

/// Where the two frames of `with_unsynced_entries` end.
const FRAME_ENDS: [usize; 2] = [9 + 42, 9 + 42 + 9 + 2 * 26];

fn with_tail(disk: &MemDisk, change: impl FnOnce(&mut Vec<u8>)) -> MemDisk {
    let mut files = disk.files();
    change(files.get_mut(TAIL).unwrap());
    MemDisk::holding(&files)
}

/// The tail of `with_unsynced_entries`, written by hand from the documentation.
fn documented_tail(disk: &MemDisk, version: u8, first_index: u64) -> Vec<u8> {
    let header_crc = &disk.files()["wal-0000000000000001.log"][1024 + 41..][..4];
    let mut crc = crc32c::crc32c(&[&2_u64.to_be_bytes(), header_crc].concat());
    let position = [1_u64.to_be_bytes(), first_index.to_be_bytes()].concat();
    let first = [&[1, 0, 0, 0, 37], &position[..], &[1], &[2; 20]].concat();
    let next = |byte| [&[3, 0, 0, 0, 21, 1][..], &[byte; 20]].concat();
    let mut tail = Vec::new();
    for payload in [first, [next(3), next(4)].concat()] {
        let rest = [&[version][..], &(payload.len() as u32).to_be_bytes(), &payload].concat();
        crc = crc32c::crc32c_append(crc, &rest);
        tail.extend(crc.to_be_bytes());
        tail.extend(rest);
    }
    tail
}

#[test]
fn the_tail_has_the_documented_format_and_any_other_is_refused() {
    let (disk, _wal) = with_unsynced_entries();
    assert_eq!(disk.files()[TAIL], documented_tail(&disk, 1, 2));
    let error = |version, first_index| {
        let disk = with_tail(&disk, |tail| *tail = documented_tail(&disk, version, first_index));
        model::open(&disk, SEGMENT_BYTES).err().unwrap()
    };
    assert!(matches!(error(2, 2), WalError::UnknownVersion { version: 2, .. }));
    assert!(matches!(error(1, 3), WalError::Corrupt { .. }));
}

#[test]
fn the_tail_costs_one_write_and_no_sync() {
    let (disk, mut wal) = with_unsynced_entries();
    let before = disk.counts();
    wal.append_entries(&entries(5)[4..]);
    assert!(wal.write_tail().unwrap() && wal.write_tail().unwrap());
    assert_eq!(
        (disk.counts().total(), disk.counts().writes),
        (before.total() + 1, before.writes + 1)
    );
}

#[test]
fn a_tail_that_is_cut_or_damaged_at_any_byte_gives_the_frames_before_it() {
    let (disk, _wal) = with_unsynced_entries();
    for at in 0..=FRAME_ENDS[1] {
        let expected = entries([1, 2, 4][FRAME_ENDS.iter().filter(|end| **end <= at).count()]);
        let cut = with_tail(&disk, |tail| tail.truncate(at));
        let flipped =
            with_tail(&disk, |tail| tail.iter_mut().skip(at).take(1).for_each(|it| *it ^= 1));
        let zeroed = with_tail(&disk, |tail| tail[at..].fill(0));
        for disk in [cut, flipped, zeroed] {
            let (wal, found) = open(&disk);
            assert!(wal.has_tail());
            assert_eq!(found, expected, "byte {at}");
            assert_eq!(
                open(&disk.after_power_cut(|| false)).1,
                expected,
                "the start has synced it"
            );
        }
    }
}

#[test]
fn the_frames_of_an_earlier_batch_never_pass() {
    let (disk, mut wal) = with_unsynced_entries();
    let earlier = disk.files()[TAIL].clone();
    wal.sync().unwrap();
    assert_eq!(open(&disk.copy()).1, entries(4));
    // The new frame ends where the second one of the earlier batch begins.
    wal.append_entries(&entries(5)[4..]);
    assert!(wal.write_tail().unwrap());
    assert_eq!(disk.files()[TAIL][FRAME_ENDS[0]..], earlier[FRAME_ENDS[0]..]);
    assert_eq!(open(&disk).1, entries(5));
}

#[test]
fn only_new_entries_that_fit_into_the_segment_go_to_the_tail() {
    let changes: [fn(&mut Wal<MemDisk>); 5] = [
        |wal| wal.append_hard_state(hard_state(2, None)),
        |wal| wal.append_entries(&[command(2, 1, b"replaces a synced entry")]),
        |wal| wal.append_entries(&[command(2, 3, b"replaces an unsynced entry")]),
        |wal| wal.append_entries(&[command(1, 5, &[0; SEGMENT_BYTES as usize])]),
        |wal| wal.reset(Default::default()),
    ];
    for change in changes {
        let (_, mut wal) = with_unsynced_entries();
        change(&mut wal);
        assert!(!wal.write_tail().unwrap());
    }
}

#[test]
fn the_tail_outlasts_a_power_cut_once_the_full_disk_has_refused_its_batch() {
    let (disk, mut wal) = with_unsynced_entries();
    disk.make_full();
    wal.append_entries(&[command(1, 5, &[0; 2 * SEGMENT_BYTES as usize])]);
    assert!(wal.sync().unwrap_err().is_full());
    let disk = disk.after_power_cut(|| false);
    disk.make_full();
    assert_eq!(open(&disk).1, entries(4));
}

#[test]
fn an_idle_tail_says_that_nothing_is_lost_until_its_next_frame() {
    let (disk, mut wal) = with_unsynced_entries();
    wal.sync().unwrap();
    let before = disk.counts();
    wal.mark_tail_idle().unwrap();
    assert!(disk.files()[TAIL].starts_with(b"\0\0\0\0\0raftkv idle tail 1\n"));
    let (restarted, found) = open(&disk.after_power_cut(|| false));
    assert!(!restarted.has_tail() && found == entries(4));
    for at in 0..24 {
        assert!(open(&with_tail(&disk, |tail| tail[at] ^= 1)).0.has_tail(), "byte {at}");
    }

    wal.append_entries(&entries(5)[4..]);
    assert!(wal.write_tail().unwrap());
    assert!(open(&disk.after_power_cut(|| false)).0.has_tail());
    assert_eq!(open(&disk.copy()).1, entries(5));
    let after = disk.counts();
    assert_eq!(
        (after.creates, after.other, after.dir_syncs),
        (before.creates, before.other, before.dir_syncs)
    );
}

/// What the log has promised, as numbers of the entries that were appended.
#[derive(Default)]
struct Promised {
    appended: Vec<Entry>,
    synced: usize,
    written: usize,
    /// Since the last start that has succeeded.
    has_lost_power: bool,
}

/// Works until the disk fails. A full disk is no failure.
fn run(disk: &MemDisk, promised: &mut Promised, rng: &mut fastrand::Rng) -> Result<(), WalError> {
    let (mut wal, recovered) = model::open(disk, SEGMENT_BYTES)?;
    let found = Model::of(&recovered).entries;
    assert!(promised.appended.starts_with(&found), "the log has what nobody has appended");
    assert!(found.len() >= promised.synced, "a synced entry is lost");
    if found.len() < promised.written {
        assert!(promised.has_lost_power, "a kill has lost an unsynced entry");
        assert!(wal.has_tail(), "a loss is not reported");
    }
    let count = found.len();
    *promised = Promised { appended: found, synced: count, written: count, has_lost_power: false };
    for _ in 0..rng.usize(..20) {
        let known = promised.appended.len();
        for index in known + 1..=known + rng.usize(..3) {
            let bytes: Vec<u8> = (0..rng.usize(..600)).map(|_| rng.u8(..)).collect();
            promised.appended.push(command(1, index as u64, &bytes));
        }
        wal.append_entries(&promised.appended[known..]);
        if rng.u8(..5) > 0 && wal.write_tail()? {
            promised.written = promised.appended.len();
            continue;
        }
        match wal.sync() {
            Err(error) if error.is_full() && rng.bool() => disk.heal(),
            Err(error) if error.is_full() => {}
            Err(error) => return Err(error),
            Ok(()) => {
                promised.written = promised.appended.len();
                promised.synced = promised.written;
                match rng.u8(..5) {
                    0 => wal.remove_tail()?,
                    1 | 2 => wal.mark_tail_idle()?,
                    _ => {}
                }
            }
        }
    }
    Ok(())
}

/// Random histories. The process ends at any operation, also one of recovery, and the disk may be full
/// from any operation on.
/// Promise: With `appendfsync everysec`, nothing is lost unless all voters lose power, and then about a
/// second at most, unless a script runs for longer.
#[test]
fn a_kill_loses_nothing_and_a_power_cut_only_the_end_of_what_was_unsynced() {
    for seed in 0..3000 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut disk, mut promised) = (MemDisk::default(), Promised::default());
        for _ in 0..8 {
            disk.fail_after(rng.usize(..40));
            if rng.u8(..3) == 0 {
                disk.full_after(rng.usize(..30));
            }
            if seed % 2 == 0 {
                disk.copy_on_write(seed);
            }
            if let Err(error) = run(&disk, &mut promised, &mut rng) {
                assert!(
                    error.is_full() || error.to_string().contains(DISK_FAILS),
                    "{seed}: {error}"
                );
            }
            disk.heal();
            if rng.bool() {
                let chance = rng.f64();
                disk = disk.after_power_cut(|| rng.f64() < chance);
                promised.has_lost_power = true;
            }
        }
    }
}
