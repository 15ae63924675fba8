//! A follower receives a snapshot while the leader continues to write.

use super::small_disk::SmallDisk;
use super::*;
use crate::support::common::core::{accepted, rejected};
use raftkv_kv::BackupRequest;
use raftkv_node::DiskSpace;
use raftkv_raft::{Index, Position};

const LOG_BYTES: usize = 32 << 10;
const KEYS: usize = 100;
const VALUE_BYTES: usize = 1000;

/// Node 3, which begins with nothing, as its leader sees it.
#[derive(Default)]
struct Behind {
    /// Its newest entry.
    has: Position,
    /// How many bytes it has of the snapshot that ends with this entry.
    of: Index,
    bytes: u64,
    /// It drops a snapshot that grows longer than this.
    room: Option<u64>,
    /// Messages that it has not read yet.
    inbox: Vec<Message>,
    /// How often a transfer began.
    begun: usize,
}

impl Behind {
    /// Its answer, if the message needs one.
    fn hear(&mut self, message: &Message) -> Option<Message> {
        match message {
            Message::AppendEntries { term, prev_log_index, entries, .. } => {
                if *prev_log_index > self.has.index {
                    let has = (self.has.index, self.has.term);
                    return Some(rejected(*term, *prev_log_index, has));
                }
                let last = prev_log_index + entries.len() as Index;
                self.has.index = self.has.index.max(last);
                Some(accepted(*term, self.has.index))
            }
            Message::InstallSnapshot {
                term,
                last_included_index,
                last_included_term,
                offset,
                data,
                done,
            } => {
                self.begun += usize::from(*offset == 0);
                if self.of != *last_included_index {
                    (self.of, self.bytes) = (*last_included_index, 0);
                }
                if *offset == self.bytes {
                    self.bytes += data.len() as u64;
                    if *done {
                        self.has = Position { index: self.of, term: *last_included_term };
                        return Some(accepted(*term, self.of));
                    }
                }
                if self.room.is_some_and(|room| self.bytes > room) {
                    self.bytes = 0;
                }
                Some(Message::SnapshotReply {
                    term: *term,
                    last_included_index: *last_included_index,
                    last_included_term: *last_included_term,
                    offset: self.bytes,
                })
            }
            _ => None,
        }
    }
}

/// Ticks the leader. Node 2 accepts everything. Node 3 answers only if `answers` is true, and then
/// takes one piece of a snapshot at most.
fn tick<D: Disk>(replica: &mut Replica<D>, behind: &mut Behind, answers: bool) {
    replica.inputs().tick();
    for _ in 0..2 {
        let messages = turn(replica).messages;
        let (term, last) = (replica.node().raft().term(), replica.node().raft().log().last().index);
        hear_from(replica, 2, accepted(term, last));
        for (_, message) in messages.into_iter().filter(|(to, _)| *to == 3) {
            let NodeMessage::Raft(message) = message else { continue };
            behind.inbox.push(message);
        }
    }
    let before = behind.bytes;
    while answers && behind.bytes == before && !behind.inbox.is_empty() {
        let message = behind.inbox.remove(0);
        if let Some(answer) = behind.hear(&message) {
            hear_from(replica, 3, answer);
        }
    }
}

fn write_one<D: Disk>(replica: &mut Replica<D>, number: usize) {
    let request = put(&format!("k{}", number % KEYS), &[number as u8; VALUE_BYTES]);
    replica.inputs().request(1, request, Routing::Redirect);
}

/// A leader with a snapshot of 100 keys. Its log does not reach back to what node 3 needs.
fn leader_with_snapshot<D: Disk + Clone>(disk: &D) -> Replica<D> {
    let mut replica = leader(disk, LOG_BYTES);
    let mut number = 0;
    while replica.wal().snapshots().len() < 2 || replica.storage().is_taking_snapshot {
        write_one(&mut replica, number);
        tick(&mut replica, &mut Behind::default(), false);
        number += 1;
    }
    meet(&mut replica, 3);
    replica
}

/// The follower accepts some pieces, drops them, and repeats that for ever. It answers each time, but
/// makes no progress.
/// Promise: Log, snapshots and memory stay bounded under endless writes.
#[test]
fn a_follower_without_room_for_a_snapshot_does_not_fill_its_leaders_disk() {
    let mut replica = leader_with_snapshot(&MemDisk::default());
    let mut behind = Behind { room: Some(20 << 10), ..Behind::default() };
    let mut most = 0;
    for number in 0..6000 {
        write_one(&mut replica, number);
        tick(&mut replica, &mut behind, true);
        most = most.max(replica.wal().bytes_on_disk());
    }
    assert!(behind.begun > 10 && behind.has.index == 0);
    assert!(most < 20 * LOG_BYTES as u64, "{most} bytes of log");
}

/// Otherwise the leader would send pieces from there for ever, and each says that it is the last one.
#[test]
fn a_follower_that_claims_more_of_a_snapshot_than_there_is_gets_all_of_it_again() {
    let mut replica = leader_with_snapshot(&MemDisk::default());
    assert!(!replica.node().is_sending_snapshot());
    let mut behind = Behind::default();
    let offset_of_next = |replica: &mut Replica<MemDisk>, behind: &mut Behind| {
        for _ in 0..TICKS_MAX {
            tick(replica, behind, false);
            for message in std::mem::take(&mut behind.inbox) {
                if let Message::InstallSnapshot { offset, .. } = message {
                    return (offset, message);
                }
                behind.hear(&message).into_iter().for_each(|it| hear_from(replica, 3, it));
            }
        }
        panic!("no piece of a snapshot");
    };
    let (_, first) = offset_of_next(&mut replica, &mut behind);
    let Message::InstallSnapshot { term, last_included_index, last_included_term, .. } = first
    else {
        unreachable!("it was looked at")
    };
    let snapshots = replica.wal().snapshots().iter();
    let mut lengths = snapshots.filter(|file| file.position.index == last_included_index);
    let length = lengths.next().expect("it is being sent").payload_bytes;
    // A follower that has all of it is told so again.
    for (offset, next) in [(length, length), (length + 1, 0), (1 << 40, 0)] {
        let claim =
            Message::SnapshotReply { term, last_included_index, last_included_term, offset };
        hear_from(&mut replica, 3, claim);
        assert!(replica.node().is_sending_snapshot());
        assert_eq!(offset_of_next(&mut replica, &mut behind).0, next, "{offset} of {length}");
    }
}

/// Each backup wants a new snapshot. The second one would replace the file that is being sent.
/// Promise: A follower behind the log gets a snapshot.
#[test]
fn a_follower_finishes_its_snapshot_however_often_backups_begin() {
    let mut replica = leader_with_snapshot(&MemDisk::default());
    let mut behind = Behind::default();
    let mut ticks = 0;
    while behind.has.index == 0 {
        if ticks % 100 == 0 {
            write_one(&mut replica, ticks);
            tick(&mut replica, &mut behind, false);
            let index = replica.node().machine().applied();
            let request = Request::Backup(BackupRequest::Find { index });
            replica.inputs().request(2, request, Routing::Redirect);
        }
        // The follower is slow: a transfer takes much longer than the time between two backups.
        tick(&mut replica, &mut behind, ticks % 20 == 0);
        ticks += 1;
        assert!(ticks < 5000, "begun {} times", behind.begun);
    }
    assert!(ticks > 300, "{ticks} ticks");
    assert!(replica.wal().snapshots().iter().all(|file| file.position.index >= behind.has.index));
    let newest = replica.wal().snapshots().last().expect("two were taken").position.index;
    assert!(behind.has.index < newest, "it was sent the older one");
    // After the snapshot, the leader sends the log that follows it.
    let begun = behind.begun;
    while behind.has.index < replica.node().raft().log().last().index {
        tick(&mut replica, &mut behind, true);
    }
    assert_eq!(behind.begun, begun);
    // Now the leader takes the snapshot for which the backups have waited.
    for _ in 0..TICKS_MAX {
        tick(&mut replica, &mut behind, true);
    }
    let last = replica.wal().snapshots().last().expect("two were taken").position.index;
    assert!(last > newest);
}

/// A new snapshot replaces the one that is being sent, and the follower would have to begin again.
#[test]
fn a_leader_without_room_spares_the_snapshot_that_it_sends_until_another_one_frees_log() {
    let disk = SmallDisk::of(4 << 20);
    let mut replica = leader_with_snapshot(&disk);
    let index = replica.node().machine().applied();
    let find = Request::Backup(BackupRequest::Find { index });
    replica.inputs().request(1, find, Routing::Redirect);
    let newest = |replica: &Replica<SmallDisk>| {
        replica.storage().newest_snapshot.expect("two were taken").position.index
    };
    while newest(&replica) < index || replica.storage().is_taking_snapshot {
        tick(&mut replica, &mut Behind::default(), false);
    }
    let mut behind = Behind::default();
    while behind.bytes == 0 {
        tick(&mut replica, &mut behind, true);
    }
    let mut ticks = 0;
    let mut tick_slowly = |replica: &mut Replica<SmallDisk>| {
        ticks += 1;
        tick(replica, &mut behind, ticks % 5 == 0);
        assert_eq!(behind.has.index, 0, "it is still receiving");
    };
    let delete = |replica: &mut Replica<SmallDisk>, key: &[u8]| {
        replica.inputs().request(1, write(WriteOp::Delete { key }), Routing::Redirect);
    };
    disk.leave_room(0);
    (0..10).for_each(|_| tick_slowly(&mut replica));
    disk.leave_room(100 << 10);
    delete(&mut replica, b"k1");
    for _ in 0..20 {
        tick_slowly(&mut replica);
        assert_eq!(replica.storage().space, DiskSpace::Low);
        assert!(replica.node().is_sending_snapshot() && !replica.storage().is_taking_snapshot);
    }
    assert_eq!(replica.storage().segments, 1);
    while replica.storage().segments == 1 {
        delete(&mut replica, &[7; 4000]);
        tick_slowly(&mut replica);
    }
    tick_slowly(&mut replica);
    assert!(replica.storage().is_taking_snapshot);
}

/// The disk keeps two, so the one that is being sent stays.
#[test]
fn a_follower_that_gets_the_newest_snapshot_does_not_delay_the_next_one() {
    let mut replica = leader_with_snapshot(&MemDisk::default());
    let mut behind = Behind::default();
    while behind.bytes == 0 {
        tick(&mut replica, &mut behind, true);
    }
    let newest = replica.wal().snapshots().last().expect("two were taken").position.index;
    assert_eq!(behind.of, newest);
    write_one(&mut replica, 0);
    tick(&mut replica, &mut behind, false);
    let find = BackupRequest::Find { index: replica.node().machine().applied() };
    replica.inputs().request(2, Request::Backup(find), Routing::Redirect);
    tick(&mut replica, &mut behind, false);
    assert!(replica.node().is_sending_snapshot() && replica.storage().is_taking_snapshot);
}

/// A round trip takes 8 ticks here, and each tick has two turns. One takes longer, as on a stalled link.
#[test]
fn a_round_trip_carries_many_pieces_and_none_twice() {
    let mut replica = leader_with_snapshot(&MemDisk::default());
    let (mut behind, mut offsets, mut most) = (Behind::default(), Vec::new(), 0);
    for round in 0..20 {
        let before = offsets.len();
        (0..if round == 3 { 60 } else { 8 }).for_each(|_| tick(&mut replica, &mut behind, false));
        for message in std::mem::take(&mut behind.inbox) {
            if let Message::InstallSnapshot { offset: offset @ 1.., .. } = message {
                offsets.push(offset);
            }
            if let Some(answer) = behind.hear(&message) {
                hear_from(&mut replica, 3, answer);
            }
        }
        most = most.max(offsets.len() - before);
    }
    assert!(behind.has.index > 0 && most >= 4, "at most {most} pieces in flight");
    assert!(offsets.is_sorted_by(|one, next| one < next), "{offsets:?}");
}
