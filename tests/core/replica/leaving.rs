//! A node leaves its cluster for good, and its data folder is emptied.

use super::*;
use crate::support::common;
use raftkv_wal::LEAVE_FILE;

/// An operator asks for it with a file.
fn wish(disk: &mut MemDisk) {
    disk.create(LEAVE_FILE, 0).expect("a disk that works");
}

#[test]
fn a_node_leaves_for_good_only_if_its_folder_says_so() {
    let mut disk = MemDisk::default();
    let mut replica = follower(&disk);
    assert!(!replica.leave_if_wanted().expect("a disk that works"));
    wish(&mut disk);
    assert!(replica.leave_if_wanted().expect("a disk that works"));
    assert!(replica.wal().is_leaving().expect("a disk that works"));
    replica.inputs().request(1, put("k", b"v"), Routing::Redirect);
    let answers = turn(&mut replica).answers;
    assert!(
        matches!(&answers[..], [(1, Answer::Failed(failure))]
        if failure.code == FailureCode::ShuttingDown),
        "{answers:?}"
    );

    // The next process keeps the node.
    replica.stay().expect("a disk that works");
    assert!(!replica.wal().is_leaving().expect("a disk that works"));
}

#[test]
fn a_removed_node_leaves_an_empty_folder_and_writes_nothing_more() {
    let mut disk = MemDisk::default();
    let mut replica = follower(&disk);
    assert!(!disk.files().is_empty());
    wish(&mut disk);
    replica.leave_if_wanted().expect("a disk that works");
    replica.leave_folder().expect("a disk that works");
    assert!(disk.files().is_empty(), "{:?}", disk.files().keys());
    let entry = common::core::entry(1, 1);
    let noop = raftkv_raft::Entry { payload: raftkv_raft::Payload::Noop, ..entry };
    hear(&mut replica, append(1, (0, 0), 0, vec![noop]));
    assert!(replica.flush_turn(Waits::default(), |_, _| {}).is_err());
}
