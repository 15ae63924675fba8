//! A client copies a snapshot from the disk, piece by piece.

use super::*;
use raftkv_kv::{BackupPart, BackupRequest, Loader};
use raftkv_raft::{Index, Position, Term};
use raftkv_replica::write_first_snapshot;
use raftkv_wal::{SnapshotKind, Wal};

/// The index and term of the snapshot, and its length.
fn begin(replica: &mut Replica<MemDisk>) -> (Index, Term, u64) {
    let begun = ask(replica, Request::Backup(BackupRequest::Begin));
    let Answer::Backup { part: BackupPart::Begun, index, .. } = begun else { panic!("{begun:?}") };
    for _ in 0..TICKS_MAX {
        match ask(replica, Request::Backup(BackupRequest::Find { index })) {
            Answer::Backup { part: BackupPart::Found { term, bytes }, index, .. } => {
                return (index, term, bytes);
            }
            Answer::Backup { part: BackupPart::NotYet, .. } => replica.inputs().tick(),
            other => panic!("{other:?}"),
        }
    }
    panic!("no snapshot");
}

/// `None`: the client has to begin again.
fn piece(replica: &mut Replica<MemDisk>, index: Index, term: Term, offset: u64) -> Option<Vec<u8>> {
    match ask(replica, Request::Backup(BackupRequest::Piece { index, term, offset })) {
        Answer::Backup { part: BackupPart::Piece(bytes), .. } => Some(bytes.to_vec()),
        Answer::Failed(failure) => {
            assert_eq!(failure.code, FailureCode::NotPossible);
            assert!(failure.message.contains("no longer exists"), "{}", failure.message);
            None
        }
        other => panic!("{other:?}"),
    }
}

/// The state in a new log is what `srvraft recover` begins with.
#[test]
fn another_cluster_begins_with_the_whole_state_of_the_first() {
    let mut replica = open(MemDisk::default(), 1);
    elected(&mut replica);
    ask(&mut replica, put("k", b"v"));
    let (index, term, length) = begin(&mut replica);
    let bytes = piece(&mut replica, index, term, 0).expect("a short snapshot");
    let mut loader = Loader::default();
    loader.feed(&bytes).expect("a sound snapshot");
    let mut machine = loader.finish().expect("a whole snapshot");
    let config = WalConfig { segment_bytes: SEGMENT_BYTES, salt_seed: 7 };
    let (mut wal, _) = Wal::open(MemDisk::default(), config).expect("a disk that works");
    let position = Position { index, term };
    write_first_snapshot(&mut wal, &mut machine, position).expect("a disk that works");
    let file = wal.finish_snapshot(SnapshotKind::Own).expect("a disk that works");
    assert_eq!((file.position, file.payload_bytes), (position, length));
    assert_eq!(wal.read_snapshot(position, 0, usize::MAX).expect("a sound disk"), bytes);
}

#[test]
fn a_backup_has_the_whole_state_and_ends_where_the_node_said() {
    let mut replica = open_with(MemDisk::default(), 1, 1 << 20);
    elected(&mut replica);
    for key in 0..400 {
        ask(&mut replica, put(&format!("k{key}"), &[7; 1000]));
    }
    let (index, term, length) = begin(&mut replica);
    let (mut loader, mut offset, mut pieces) = (Loader::default(), 0, 0);
    while offset < length {
        let bytes = piece(&mut replica, index, term, offset).expect("a part of the snapshot");
        assert!((1..=256 << 10).contains(&bytes.len()), "{} bytes", bytes.len());
        loader.feed(&bytes).expect("a sound snapshot");
        (offset, pieces) = (offset + bytes.len() as u64, pieces + 1);
    }
    assert_eq!((offset, pieces), (length, 2));
    let machine = loader.finish().expect("a whole snapshot");
    assert_eq!(machine.store().digest(), replica.node().machine().store().digest());
    for (index, term, offset) in [(index, term, length), (index, term + 1, 0), (index + 1, term, 0)]
    {
        assert_eq!(piece(&mut replica, index, term, offset), None);
    }
}
