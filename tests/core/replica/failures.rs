//! Errors that end a replica. It must not go on as if the disk were only full.

use super::snapshots::{Source, piece};
use super::*;
use crate::support::mem_disk::DISK_FAILS;
use raftkv_node::Unreadable;
use raftkv_replica::ReplicaError;
use raftkv_util::codec::Malformed;
use raftkv_wal::WalError;

/// The replica ends with the first error of the disk. Returns its text.
fn fails<D: Disk>(replica: &mut Replica<D>) -> String {
    let mut flush = || {
        replica.inputs().tick();
        replica.flush_turn(Waits::default(), |_, _| {}).err()
    };
    let error = (0..20).find_map(|_| flush()).expect("the disk fails");
    assert!(matches!(error, ReplicaError::Wal(WalError::Io { .. })), "{error}");
    assert!(error.to_string().contains(DISK_FAILS), "{error}");
    error.to_string()
}

#[test]
fn a_log_that_cannot_be_written_ends_the_replica() {
    let disk = MemDisk::default();
    let mut replica = open(disk.clone(), 1);
    elected(&mut replica);
    replica.inputs().request(1, put("k", b"v"), Routing::Redirect);
    disk.fail_after(0);
    fails(&mut replica);
}

/// Each tick also frees room, and that fails first if no operation is left.
#[test]
fn a_snapshot_that_cannot_be_written_ends_the_replica() {
    let errors = [0, 1, 2, 3].map(|left| {
        let disk = MemDisk::default();
        let mut replica = open(disk.clone(), 1);
        elected(&mut replica);
        let mut key = 0;
        while !replica.storage().is_taking_snapshot {
            ask(&mut replica, put(&format!("k{key}"), &[7; 1000]));
            key += 1;
        }
        disk.fail_after(left);
        fails(&mut replica)
    });
    assert!(errors.iter().any(|error| error.contains("snapshot")), "{errors:?}");
}

#[test]
fn a_leaders_snapshot_that_cannot_be_written_ends_the_replica() {
    let source = Source::new();
    let disk = MemDisk::default();
    let mut replica = follower(&disk);
    hear(&mut replica, piece(source.newer(), 1, 0));
    disk.fail_after(0);
    fails(&mut replica);
}

#[test]
fn an_entry_that_cannot_be_applied_is_named() {
    let cause = Malformed("a command of the future");
    let error = ReplicaError::Unreadable(Unreadable { index: 5, cause }).to_string();
    assert!(error.contains("log entry 5") && error.contains("a command of the future"), "{error}");
}
