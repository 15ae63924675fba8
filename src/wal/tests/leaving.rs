//! A node leaves for good if an operator asked for it before the node was told to stop.

use crate::support::mem_disk::MemDisk;
use crate::support::wal_model::config;
use raftkv_wal::{Disk, Identity, LEAVE_FILE, Wal, WalError};

fn start(disk: &MemDisk, drawn: u64) -> Result<(u64, Wal<MemDisk>), WalError> {
    let identity = Identity::load_or_create(&mut disk.clone(), 1, 2, "raft-2", drawn)?;
    Ok((identity.incarnation, Wal::open(disk.clone(), config(4096))?.0))
}

fn ask_to_leave(disk: &MemDisk) {
    disk.clone().create(LEAVE_FILE, 0).unwrap();
}

#[test]
fn a_node_begins_to_leave_only_if_it_was_asked_to() {
    let disk = MemDisk::default();
    let (_, mut wal) = start(&disk, 17).unwrap();
    assert!(!wal.accept_leave().unwrap() && !wal.is_leaving().unwrap());
    ask_to_leave(&disk);
    assert!(!wal.is_leaving().unwrap(), "it was not told to stop yet");
    assert!(wal.accept_leave().unwrap() && wal.is_leaving().unwrap());
    let (incarnation, mut wal) = start(&disk.after_power_cut(|| false), 18).unwrap();
    assert!(wal.is_leaving().unwrap(), "also after a crash");
    wal.stay().unwrap();
    assert!(!wal.is_leaving().unwrap());
    assert_eq!(incarnation, 17);
}

#[test]
fn a_node_that_stays_after_all_stays_after_a_crash_too() {
    let disk = MemDisk::default();
    let (_, mut wal) = start(&disk, 17).unwrap();
    ask_to_leave(&disk);
    wal.accept_leave().unwrap();
    wal.stay().unwrap();
    let (_, wal) = start(&disk.after_power_cut(|| false), 18).unwrap();
    assert!(!wal.is_leaving().unwrap());
}

/// Nobody told that process to stop.
#[test]
fn a_start_forgets_the_wish_of_an_operator() {
    let disk = MemDisk::default();
    drop(start(&disk, 17).unwrap());
    ask_to_leave(&disk);
    let (incarnation, mut wal) = start(&disk, 18).unwrap();
    assert!(!wal.accept_leave().unwrap());
    assert_eq!(incarnation, 17);
}

#[test]
fn a_node_that_has_left_accepts_nothing_and_leaves_an_empty_folder() {
    let disk = MemDisk::default();
    let (_, mut wal) = start(&disk, 17).unwrap();
    ask_to_leave(&disk);
    wal.accept_leave().unwrap();
    wal.leave().unwrap();
    let error = wal.sync().unwrap_err().to_string();
    assert!(error.contains("the node has left its cluster"), "{error}");
    assert!(disk.after_power_cut(|| false).files().is_empty());
}

#[test]
fn an_identity_is_known_without_making_one_once_there_is_a_log() {
    let disk = MemDisk::default();
    let load = || Identity::load_existing(&mut disk.clone(), 1, 2, "raft-2").unwrap();
    assert_eq!((load(), disk.files().len()), (None, 0));
    Identity::load_or_create(&mut disk.clone(), 1, 2, "raft-2", 17).unwrap();
    assert_eq!(load(), None, "it has promised nothing yet");
    drop(start(&disk, 18).unwrap());
    assert_eq!(load().map(|identity| identity.incarnation), Some(18));
}
