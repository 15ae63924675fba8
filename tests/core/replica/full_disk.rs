//! A full disk. What was refused was not done, reads and deletes continue, and everything continues when
//! there is room again.

use super::small_disk::SmallDisk;
use super::*;
use crate::support::common::core::{accepted, append, entry};
use crate::support::mem_disk::MemDisk;
use raftkv_kv::Outcome;
use raftkv_node::Forward;
use raftkv_node::{DiskSpace, NodeMessage, Ticket};
use raftkv_raft::{Bytes, Entry, NodeId, Payload};
use std::cell::RefCell;

fn is_refused(answer: &Answer) -> bool {
    matches!(answer, Answer::Failed(failure) if failure.code == FailureCode::Overloaded)
}

fn is_written(answer: &Answer) -> bool {
    matches!(answer, Answer::Written { outcome: Outcome::Put, .. })
}

fn value_of<D: Disk>(replica: &mut Replica<D>, key: &str) -> Option<Vec<u8>> {
    match ask(replica, Request::Get { key: key.as_bytes().into() }) {
        Answer::Value { value, .. } => value.map(|value| value.to_vec()),
        other => panic!("a read is answered: {other:?}"),
    }
}

/// Promise: A full leader refuses growth, but serves reads and deletes.
#[test]
fn a_full_leader_refuses_growth_and_deletes_make_room() {
    let disk = SmallDisk::of(600 << 10);
    // The deletes write less log than this, so only the lack of room can cause a snapshot.
    let mut replica = open_with(disk.clone(), 1, 100 << 10);
    elected(&mut replica);
    let mut next = 0;
    for _ in 0..3 {
        let first = next;
        loop {
            let answer = ask(&mut replica, put(&format!("k{next}"), &[7; 1000]));
            if is_refused(&answer) {
                break;
            }
            assert!(is_written(&answer), "{answer:?}");
            next += 1;
            assert!(next - first < 1000, "a disk of 600 KiB has no end");
        }
        assert_eq!(replica.storage().space.name(), "low");
        assert_eq!(
            replica.wal().snapshots().len(),
            1,
            "the older one goes before a write is refused"
        );
        assert_eq!(value_of(&mut replica, &format!("k{next}")), None, "refused is not done");
        assert_eq!(value_of(&mut replica, &format!("k{first}")), Some(vec![7; 1000]));
        for key in first..next {
            let key = format!("k{key}");
            let answer = ask(&mut replica, write(WriteOp::Delete { key: key.as_bytes() }));
            let outcome = Outcome::Deleted(true);
            assert!(matches!(answer, Answer::Written { outcome: o, .. } if o == outcome));
        }
        let ticks = (0..TICKS_MAX).position(|_| {
            replica.inputs().tick();
            turn(&mut replica);
            replica.storage().space.name() == "ok"
        });
        assert!(ticks.is_some(), "it makes room by itself: {:?}", disk.room());
        assert!(is_written(&ask(&mut replica, put("after", b"x"))));
    }
    let digest = replica.node().machine().store().digest();
    drop(replica);
    let mut again = open(disk, 1);
    elected(&mut again);
    assert_eq!(value_of(&mut again, "after"), Some(b"x".to_vec()));
    assert_eq!(again.node().machine().store().digest(), digest);
}

/// A snapshot lets the node remove old log, and so makes room.
/// Promise: A full leader refuses growth, but serves reads and deletes.
#[test]
fn a_snapshot_is_taken_as_soon_as_it_fits() {
    const KEYS: usize = 100;
    let disk = SmallDisk::of(2 << 20);
    let mut replica = open_with(disk.clone(), 1, 1 << 20);
    elected(&mut replica);
    for key in 0..KEYS {
        assert!(is_written(&ask(&mut replica, put(&format!("k{key}"), &[7; 1000]))));
    }
    // Another program takes most of the remaining room.
    disk.leave_room(8 << 10);
    for _ in 0..TICKS_MAX {
        replica.inputs().tick();
        turn(&mut replica);
    }
    assert_eq!((replica.storage().space.name(), replica.wal().snapshots().len()), ("low", 0));
    for key in 0..KEYS {
        let key = format!("k{key}");
        ask(&mut replica, write(WriteOp::Delete { key: key.as_bytes() }));
    }
    for _ in 0..TICKS_MAX {
        replica.inputs().tick();
        turn(&mut replica);
    }
    assert_eq!((replica.storage().space.name(), replica.wal().snapshots().len()), ("ok", 1));
    assert!(replica.wal().segments() <= 2, "{} segments", replica.wal().segments());
}

/// Promise: A node resumes when disk space returns.
#[test]
fn a_full_leader_continues_by_itself_when_it_has_room_again() {
    let disk = SmallDisk::of(400 << 10);
    let mut replica = open(disk.clone(), 1);
    elected(&mut replica);
    let mut key = 0;
    while !is_refused(&ask(&mut replica, put(&format!("k{key}"), &[7; 1000]))) {
        key += 1;
    }
    disk.bytes.set(2 << 20);
    for _ in 0..TICKS_MAX {
        replica.inputs().tick();
        turn(&mut replica);
    }
    assert_eq!(replica.storage().space.name(), "ok");
    assert!(is_written(&ask(&mut replica, put("after", b"x"))));
}

/// On btrfs, overwriting needs room, too. So there may be none for a write into reserved space.
/// Promise: A node resumes when disk space returns.
#[test]
fn a_leader_whose_writes_find_no_room_acknowledges_nothing_until_there_is_room() {
    let disk = MemDisk::default();
    disk.copy_on_write(1);
    let mut replica = open(disk.clone(), 1);
    elected(&mut replica);
    assert!(is_written(&ask(&mut replica, put("before", b"x"))));
    disk.make_full();
    replica.inputs().request(1, put("k", b"v"), Routing::Redirect);
    for _ in 0..TICKS_MAX {
        replica.inputs().tick();
        assert_eq!(turn(&mut replica).answers, []);
        assert_eq!(replica.storage().space, DiskSpace::Full);
    }
    disk.heal();
    let answers = turn(&mut replica).answers;
    assert!(matches!(&answers[..], [(1, answer)] if is_written(answer)), "{answers:?}");
    drop(replica);
    let mut again = open(disk, 1);
    elected(&mut again);
    assert_eq!(value_of(&mut again, "k"), Some(b"v".to_vec()));
}

/// Larger than the rest of a segment, and than the reserve.
fn large_entries(count: u64) -> Vec<Entry> {
    let command = |index| {
        let op = WriteOp::Put { key: b"large", value: &[3; 2 * SEGMENT_BYTES as usize] };
        let bytes = Command::Write { request: None, op }.to_bytes();
        Entry { payload: Payload::Command(bytes.into()), ..entry(index, 1) }
    };
    (1..=count).map(command).collect()
}

fn accepted_upto(messages: &[(NodeId, NodeMessage)]) -> bool {
    let is_reply =
        |message: &NodeMessage| matches!(message, NodeMessage::Raft(Message::AppendReply { .. }));
    messages.iter().any(|(_, message)| is_reply(message))
}

/// It acknowledges nothing, but its clients' requests go to the leader.
/// Promise: A node without space for its log acknowledges nothing, and closes its clients after
/// `--request-timeout`.
#[test]
fn a_full_follower_acknowledges_nothing_and_passes_requests_on() {
    let disk = MemDisk::default();
    let mut replica = follower(&disk);
    disk.make_full();
    hear(&mut replica, append(1, (0, 0), 0, large_entries(1)));
    let outgoing = turn(&mut replica);
    assert!(replica.storage().space == DiskSpace::Full);
    let messages = vec![(2, NodeMessage::Raft(accepted(1, 0)))];
    assert_eq!(outgoing, TurnOutput { messages, answers: Vec::new() }, "nothing is on its disk");

    const TICKET: Ticket = 9;
    replica.inputs().request(TICKET, put("k", b"v"), Routing::Forward { client: 1, after: 0 });
    let messages = turn(&mut replica).messages;
    let [(2, NodeMessage::Forward(Forward { id, .. }))] = &messages[..] else {
        panic!("{messages:?}")
    };
    let answer = Answer::Written { outcome: Outcome::Put, index: 5, leader: 2 };
    let reply = NodeMessage::ForwardReply { id: *id, answer: answer.clone() };
    replica.inputs().receive(2, reply).expect("a leader's answer");
    assert_eq!(turn(&mut replica).answers, [(TICKET, answer)]);

    for _ in 0..TICKS_MAX {
        hear(&mut replica, append(1, (0, 0), 0, Vec::new()));
        assert!(!accepted_upto(&turn(&mut replica).messages), "it acknowledges nothing");
    }
    disk.heal();
    assert!(accepted_upto(&turn(&mut replica).messages));
    assert!(turn(&mut replica).messages.is_empty(), "what could not be said is not kept");
    assert_eq!(replica.storage().space.name(), "ok");
}

#[test]
fn writes_that_wait_for_room_do_not_count_as_written() {
    let disk = MemDisk::default();
    let mut replica = follower(&disk);
    let written = |replica: &Replica<MemDisk>| replica.written().0;
    let first = Entry { payload: Payload::Noop, ..entry(1, 1) };
    hear(&mut replica, append(1, (0, 0), 0, vec![first]));
    turn(&mut replica);
    assert_eq!(written(&replica), 1);
    disk.make_full();
    hear(&mut replica, append(1, (1, 1), 0, large_entries(2).split_off(1)));
    turn(&mut replica);
    assert_eq!(replica.storage().space, DiskSpace::Full);
    assert_eq!(written(&replica), 0);
    disk.heal();
    turn(&mut replica);
    assert_eq!(written(&replica), 1);
    turn(&mut replica);
    assert_eq!(written(&replica), 0, "once");
}

/// A follower does not refuse what its leader can do.
/// Promise: A node without space for its log acknowledges nothing, and closes its clients after
/// `--request-timeout`.
#[test]
fn a_follower_with_little_room_refuses_nothing() {
    let disk = MemDisk::default();
    let mut replica = follower(&disk);
    // The disk has room for what is reserved, but not for a new reserve.
    disk.make_full();
    let mut entries = large_entries(1);
    let op = WriteOp::Put { key: b"k", value: &[3; SEGMENT_BYTES as usize * 3 / 4] };
    let bytes: Bytes = Command::Write { request: None, op }.to_bytes().into();
    entries[0].payload = Payload::Command(bytes.clone());
    hear(&mut replica, append(1, (0, 0), 0, entries));
    turn(&mut replica);
    // It does not fit into the same segment.
    let next = Entry { payload: Payload::Command(bytes), ..entry(2, 1) };
    hear(&mut replica, append(1, (1, 1), 0, vec![next]));
    turn(&mut replica);
    assert_eq!(replica.storage().space.name(), "low");
    let before = disk.counts().creates;
    (0..128).for_each(|_| drop(turn(&mut replica)));
    assert_eq!(disk.counts().creates - before, 2, "it tries seldom to make a new reserve");
    replica.inputs().request(1, put("k", b"v"), Routing::Redirect);
    let answers = turn(&mut replica).answers;
    let [(1, Answer::Failed(failure))] = &answers[..] else { panic!("{answers:?}") };
    assert_eq!(failure.code, FailureCode::NotLeader);
    replica.inputs().request(2, put("k", b"v"), Routing::Forward { client: 1, after: 0 });
    let messages = turn(&mut replica).messages;
    assert!(matches!(messages[..], [(2, NodeMessage::Forward(_))]), "{messages:?}");
}

#[test]
fn a_spare_does_not_take_the_room_of_the_next_snapshot() {
    let mut spares = 0;
    for kib in (64..=256).step_by(4) {
        let disk = SmallDisk::of(kib << 10);
        let mut replica = open_with(disk.clone(), 1, 1 << 20);
        elected(&mut replica);
        ask(&mut replica, put("k", &[7; SEGMENT_BYTES as usize * 3 / 4]));
        for _ in 0..5 {
            replica.inputs().tick();
            turn(&mut replica);
        }
        let needed = replica.storage().room.expect("the disk tells it").needed;
        let has_spare = disk.mem.files().keys().any(|name| name.starts_with("spare-"));
        assert!(!has_spare || disk.room() >= needed, "{kib} KiB");
        spares += usize::from(has_spare);
    }
    assert!(spares > 0, "where there is room, there is a spare");
}

thread_local! {
    /// The warnings of the test that runs in this thread.
    static WARNINGS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

struct KeepsWarnings;

impl log::Log for KeepsWarnings {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        WARNINGS.with_borrow_mut(|lines| lines.push(record.args().to_string()));
    }

    fn flush(&self) {}
}

#[test]
fn the_log_says_once_that_a_snapshot_has_no_room() {
    log::set_logger(&KeepsWarnings).expect("no other test has a logger");
    log::set_max_level(log::LevelFilter::Warn);
    let disk = MemDisk::default();
    let mut replica = open(disk.clone(), 1);
    elected(&mut replica);
    while !replica.storage().is_taking_snapshot {
        ask(&mut replica, put("k", &[7; 1000]));
    }
    disk.make_full();
    for _ in 0..TICKS_MAX {
        replica.inputs().tick();
        turn(&mut replica);
    }
    let lines = WARNINGS.take();
    let told = lines.iter().filter(|line| line.contains("no space for a snapshot"));
    assert_eq!(told.count(), 1, "{lines:?}");
}
