//! The file of a backup.

use raftkv_protocol::binary::backup::{self, BackupFile, BackupHeader};
use raftkv_protocol::binary::frame::{FrameStep, next_frame};
use xxhash_rust::xxh3::xxh3_64;

#[test]
fn a_backup_is_read_back_block_by_block() {
    let header = BackupHeader { cluster_id: 1, index: 2, term: 3, taken_at: 4, bytes: 7 };
    let mut out = Vec::new();
    let mut file = BackupFile::begin(backup::PLAIN, &header, &mut out);
    file.add(b"one ", &mut out);
    file.add(b"two", &mut out);
    file.end(&mut out);
    let (magic, mut rest) = out.split_at(backup::MAGIC.len() + 1);
    assert_eq!(magic, b"raftkvB\x01");
    let mut blocks = Vec::new();
    while !rest.is_empty() {
        let Ok(FrameStep::Frame { payload, consumed }) = next_frame(rest, 100) else {
            panic!("a whole block")
        };
        blocks.push(payload);
        rest = &rest[consumed..];
    }
    let [first, one, two, end] = blocks[..] else { panic!("{blocks:?}") };
    assert_eq!(BackupHeader::read(first), Ok(header));
    assert!(BackupHeader::read(&[b"S", &first[1..]].concat()).is_err());
    assert_eq!((one, two), (&b"Sone "[..], &b"Stwo"[..]));
    assert_eq!(end[0], backup::END);
    assert_eq!(backup::read_end(&end[1..]), Ok((7, xxh3_64(b"one two"))));
}

/// A backup passes through memory in pieces.
#[test]
fn a_piece_of_a_backup_takes_no_more_room_than_its_block() {
    let header = BackupHeader { cluster_id: 1, index: 2, term: 3, taken_at: 4, bytes: 100_000 };
    let mut file = BackupFile::begin(backup::PLAIN, &header, &mut Vec::new());
    let mut out = Vec::new();
    file.add(&[0; 100_000], &mut out);
    assert!(out.capacity() < 100_100, "{}", out.capacity());
}
