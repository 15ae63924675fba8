//! A client copies this node's newest snapshot.

use super::*;
use raftkv_kv::{BackupPart, BackupRequest};
use raftkv_node::{BackupBytes, BackupRead};
use raftkv_raft::Position;

const NEWEST: Position = Position { index: 3, term: 1 };

fn find(index: u64) -> Request {
    Request::Backup(BackupRequest::Find { index })
}

fn piece(offset: u64) -> Request {
    let Position { index, term } = NEWEST;
    Request::Backup(BackupRequest::Piece { index, term, offset })
}

fn part(part: BackupPart, index: u64) -> Answer {
    Answer::Backup { part, index, leader: 1 }
}

/// Why the client has to begin again.
fn why_not(answer: Answer) -> String {
    match answer {
        Answer::Failed(failure) if failure.code == FailureCode::NotPossible => failure.message,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_backup_gets_a_snapshot_that_is_not_older_than_its_beginning() {
    let mut node = alone(|_| {});
    (0..2).for_each(|_| drop(answered(&mut node, put(b"v"))));
    assert_eq!(node.machine().applied(), 3);
    assert!(!node.wants_snapshot());
    let begin = Request::Backup(BackupRequest::Begin);
    assert_eq!(answered(&mut node, begin), part(BackupPart::Begun, 3));
    assert!(node.wants_snapshot());
    node.snapshot_is_there(Position { index: 2, term: 1 }, 500);
    assert_eq!(answered(&mut node, find(3)), part(BackupPart::NotYet, 3));
    assert!(node.wants_snapshot(), "that one is too old");

    node.snapshot_is_there(NEWEST, 1234);
    assert!(!node.wants_snapshot());
    for index in [1, 3] {
        let found = BackupPart::Found { term: 1, bytes: 1234 };
        assert_eq!(answered(&mut node, find(index)), part(found, 3));
    }
}

/// A restart has forgotten that somebody waits for a snapshot.
#[test]
fn a_client_that_still_looks_for_a_snapshot_gets_one_taken() {
    let mut node = alone(|_| {});
    assert_eq!(answered(&mut node, find(1)), part(BackupPart::NotYet, 1));
    assert!(node.wants_snapshot());
}

#[test]
fn a_backup_that_cannot_come_begins_again() {
    let mut node = alone(|_| {});
    assert!(why_not(answered(&mut node, find(2))).contains("has not applied index 2"));
    node.refuse_growth(true);
    assert!(why_not(answered(&mut node, find(1))).contains("the disk of node-1 is full"));
    assert!(!node.wants_snapshot());
}

#[test]
fn pieces_are_read_in_order_and_four_in_a_turn() {
    let mut node = alone(|_| {});
    assert!(!node.has_work(Waits::default()));
    (0..65).for_each(|at| ask(&mut node, at, piece(at)));
    assert_eq!(failures(&turn(&mut node)), [(64, FailureCode::Overloaded)], "64 may wait");
    for first in (0..64).step_by(4) {
        assert!(node.has_work(Waits::default()));
        let reads = node.take_backup_reads();
        assert_eq!(reads.len(), 4);
        for (at, (ticket, read)) in (first..).zip(reads) {
            assert_eq!(read, BackupRead { position: NEWEST, offset: at });
            node.backup_read(ticket, read, BackupBytes::Read(vec![at as u8]));
        }
        let bytes = |at: u64| part(BackupPart::Piece([at as u8][..].into()), 3);
        let expected: Vec<_> = (first..first + 4).map(|at| (at, bytes(at))).collect();
        assert_eq!(turn(&mut node).answers, expected);
    }
    assert!(!node.has_work(Waits::default()));
}

#[test]
fn a_client_hears_that_its_snapshot_no_longer_exists() {
    let mut node = alone(|_| {});
    ask(&mut node, 1, piece(0));
    let (ticket, read) = node.take_backup_reads().pop().expect("the piece");
    node.backup_read(ticket, read, BackupBytes::Gone);
    let (_, answer) = turn(&mut node).answers.pop().expect("an answer");
    assert!(why_not(answer).contains("the snapshot at index 3 no longer exists"));
}

#[test]
fn nothing_more_is_written_of_a_snapshot_that_was_given_up() {
    let mut node = alone(|_| {});
    answered(&mut node, put(b"v"));
    node.begin_snapshot();
    node.abandon_snapshot();
    assert_eq!(node.snapshot_piece(1 << 20), (Vec::new(), true));
}
