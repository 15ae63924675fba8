//! Messages about damage name the file, the byte and the reason, so that operators can look there.

use super::damage::{FRONT_BYTES, SECOND, SEGMENT_BYTES, Written, recover};
use crate::support::mem_disk::{MemDisk, SECTOR_BYTES};
use crate::support::wal_model::{self as model, Batch, command, hard_state, position, small_log};
use raftkv_wal::{LOG_BEGINS_ANEW, SnapshotKind};

const FIRST: &str = "wal-0000000000000001.log";

fn four_sectors() -> Written {
    let entry = |index| command(1, index, &[index as u8; 400]);
    let batches: Vec<Batch> =
        (1..=4).map(|index| Batch { hard_state: None, entries: vec![entry(index)] }).collect();
    Written::new(4096, &batches)
}

#[test]
fn a_rotten_sector_is_named_by_its_first_byte() {
    let written = four_sectors();
    for sector in FRONT_BYTES / SECTOR_BYTES..4096 / SECTOR_BYTES {
        let mut files = written.files.clone();
        files.get_mut(FIRST).unwrap()[sector * SECTOR_BYTES + 100] ^= 1;
        let text = recover(&files).1.unwrap().damaged.unwrap();
        let place = format!("{FIRST} is damaged at byte {}: ", sector * SECTOR_BYTES);
        assert!(text.contains(&(place + "a sector's checksum is wrong")), "{text}");
    }
}

/// The next segment goes on after the damage, but that is not the reason.
#[test]
fn damage_before_the_last_segment_is_named_with_its_own_reason() {
    let mut files = Written::small().files;
    files.get_mut(FIRST).unwrap()[FRONT_BYTES] ^= 1;
    let text = recover(&files).1.unwrap().damaged.unwrap();
    assert_eq!(text, format!("mem/{FIRST} is damaged at byte 1024: a sector's checksum is wrong"));
}

#[test]
fn a_segment_of_another_history_does_not_continue_the_log() {
    let mut batches = small_log();
    batches[2].entries = vec![command(1, 4, &[0x55; 182])];
    let mut files = Written::small().files;
    let other = Written::new(SEGMENT_BYTES, &batches).files;
    files.insert(SECOND.to_owned(), other[SECOND].clone());
    let text = recover(&files).1.unwrap().damaged.unwrap();
    let expected = format!("{SECOND} does not begin where the log before it ends, at byte ");
    assert!(text.starts_with(&expected), "{text}");
}

/// The same loss is found twice if a start ended before it cut the log. Meanwhile the node may have
/// learned a newer term.
#[test]
fn a_known_loss_is_marked_again_if_the_term_or_the_vote_is_newer() {
    let mut files = Written::small().files;
    files.get_mut(SECOND).unwrap()[FRONT_BYTES] ^= 1;
    let what = recover(&files).1.unwrap().damaged.unwrap();
    let marker = |state: &str| {
        let text = format!("raftkv damaged 1\n{state}\nwhat {what}\n");
        let crc = crc32c::crc32c(text.as_bytes());
        format!("{text}crc32c {crc:08x}\n").into_bytes()
    };
    files.insert("damaged".to_owned(), marker("term 2\nvote none"));
    let (disk, result) = recover(&files);
    assert_eq!(result.unwrap().damaged, Some(what.clone()), "it is told once");
    assert_eq!(disk.files()["damaged"], marker("term 3\nvote 1"));
}

#[test]
fn a_long_account_of_damage_is_cut_between_two_characters() {
    let x = |count| "x".repeat(count);
    for (told, kept) in [
        (x(2000), x(2000)),
        (x(2001), x(2000)),
        (x(1998) + "\u{e9}!", x(1998) + "\u{e9}"),
        (x(1999) + "\u{e9}!", x(1999)),
    ] {
        let disk = MemDisk::default();
        let (mut wal, _) = model::open(&disk, SEGMENT_BYTES).unwrap();
        wal.mark_damaged(&told).unwrap();
        assert_eq!(wal.damaged(), Some(&kept[..]));
        assert_eq!(model::open(&disk, SEGMENT_BYTES).unwrap().1.damaged, Some(kept));
    }
}

/// The batch with the vote is lost, and only the copy in the same segment has it.
#[test]
fn a_vote_that_only_a_copy_had_outlives_the_segment_of_that_copy() {
    let written = Written::new(
        2048,
        &[
            Batch { hard_state: Some(hard_state(4, None)), entries: vec![command(4, 1, b"a")] },
            Batch { hard_state: Some(hard_state(5, Some(2))), entries: vec![] },
        ],
    );
    let mut files = written.files.clone();
    files.get_mut(FIRST).unwrap()[FRONT_BYTES + 100] ^= 1;
    let disk = MemDisk::holding(&files);
    let (mut wal, recovered) = model::open(&disk, 2048).unwrap();
    assert_eq!((recovered.hard_state, recovered.entries), (hard_state(5, Some(2)), vec![]));
    wal.mark_whole().unwrap();
    for index in 1..=4 {
        wal.append_entries(&[command(4, index, &[1; 700])]);
        wal.sync().unwrap();
    }
    wal.begin_snapshot(SnapshotKind::Own, position(3, 4)).unwrap();
    wal.finish_snapshot(SnapshotKind::Own).unwrap();
    wal.compact(3).unwrap();
    assert!(!disk.files().contains_key(FIRST));
    assert_eq!(model::open(&disk, 2048).unwrap().1.hard_state, hard_state(5, Some(2)));
}

/// An operator may have to repeat it, and can go on wherever it was interrupted.
#[test]
fn a_log_that_begins_anew_keeps_the_newest_snapshot_and_no_promise() {
    let disk = MemDisk::default();
    let (mut wal, _) = model::open(&disk, SEGMENT_BYTES).unwrap();
    for batch in small_log() {
        batch.append_to(&mut wal);
        wal.sync().unwrap();
    }
    wal.begin_snapshot(SnapshotKind::Own, position(2, 1)).unwrap();
    wal.finish_snapshot(SnapshotKind::Own).unwrap();
    drop(wal);
    for passing in 0.. {
        let disk = disk.copy();
        let (wal, _) = model::open(&disk, SEGMENT_BYTES).unwrap();
        disk.fail_after(passing);
        let begun = wal.begin_log_anew(2);
        disk.heal();
        let (is_done, disk) = (begun.is_ok(), disk.after_power_cut(|| false));
        let (wal, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
        if !is_done {
            let is_old = recovered.hard_state == hard_state(3, Some(1));
            let is_marked = recovered.damaged.is_some_and(|what| what.contains(LOG_BEGINS_ANEW));
            assert!(is_old || is_marked, "after {passing} operations");
        }
        let mut wal = wal.begin_log_anew(2).unwrap();
        wal.append_entries(&[command(2, 3, b"the next")]);
        wal.sync().unwrap();
        let (_, recovered) = model::open(&disk, SEGMENT_BYTES).unwrap();
        assert_eq!((recovered.hard_state, recovered.damaged), (hard_state(2, None), None));
        let entries = vec![command(2, 3, b"the next")];
        assert_eq!((recovered.base, recovered.entries), (position(2, 1), entries));
        if is_done {
            break;
        }
    }
}
