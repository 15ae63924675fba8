//! How often a node looks at the room on its disk, and how much it wants.

use super::small_disk::SmallDisk;
use super::snapshots::{Source, piece};
use super::*;
use raftkv_kv::BackupRequest;
use raftkv_node::DiskSpace;
use raftkv_wal::{BLOCK_BYTES, SnapshotKind};

fn tick(replica: &mut Replica<SmallDisk>) {
    replica.inputs().tick();
    turn(replica);
}

/// Ticks until the condition holds, and how many that were.
fn ticks_until(
    replica: &mut Replica<SmallDisk>,
    condition: impl Fn(&Replica<SmallDisk>) -> bool,
) -> usize {
    for ticks in 0..TICKS_MAX {
        if condition(replica) {
            return ticks;
        }
        tick(replica);
    }
    panic!("it never happens");
}

fn has_snapshot_of_all(replica: &Replica<SmallDisk>) -> bool {
    let newest = replica.storage().newest_snapshot.map(|file| file.position.index);
    newest == Some(replica.node().machine().applied()) && !replica.storage().is_taking_snapshot
}

/// A node whose snapshot has everything: a hundred keys.
fn saved(disk: &SmallDisk) -> Replica<SmallDisk> {
    let mut replica = open_with(disk.clone(), 1, 1 << 20);
    elected(&mut replica);
    for key in 0..100 {
        ask(&mut replica, put(&format!("k{key}"), &[7; 1000]));
    }
    ask(&mut replica, Request::Backup(BackupRequest::Begin));
    ticks_until(&mut replica, has_snapshot_of_all);
    replica
}

fn delete(replica: &mut Replica<SmallDisk>, key: &str) {
    let answer = ask(replica, write(WriteOp::Delete { key: key.as_bytes() }));
    assert!(matches!(answer, Answer::Written { .. }), "{answer:?}");
}

/// Otherwise the node would change its mind with every small file.
#[test]
fn a_node_wants_room_for_a_snapshot_and_a_segment_and_an_eighth_more_once_it_was_short() {
    let disk = SmallDisk::of(2 << 20);
    let mut replica = saved(&disk);
    let payload = replica.node().machine().snapshot_bytes();
    let file = (payload + payload / 1024 + BLOCK_BYTES) as u64;
    let wanted = file + replica.wal().segment_bytes();
    tick(&mut replica);
    assert_eq!(replica.storage().room.expect("the disk tells it").needed, wanted);
    let more = wanted + wanted / 8;
    disk.leave_room(0);
    tick(&mut replica);
    for (room, space, needed) in [
        (0, DiskSpace::Low, more),
        (wanted, DiskSpace::Low, more),
        (more - 1, DiskSpace::Low, more),
        (more, DiskSpace::Ok, more),
        (wanted, DiskSpace::Ok, wanted),
    ] {
        disk.leave_room(room);
        tick(&mut replica);
        let storage = replica.storage();
        assert_eq!(storage.space, space, "{room} of {more}");
        assert_eq!(storage.room.expect("the disk tells it").needed, needed, "{room} of {more}");
    }
}

/// It lets the log be cut. But without new entries it would bring nothing.
#[test]
fn a_node_without_room_takes_a_snapshot_when_there_is_something_new_but_not_all_the_time() {
    let disk = SmallDisk::of(2 << 20);
    let mut replica = saved(&disk);
    // Enough for the snapshot itself, but then there is little left.
    disk.leave_room(0);
    (0..2).for_each(|_| tick(&mut replica));
    disk.leave_room(150 << 10);
    for _ in 0..TICKS_MAX {
        tick(&mut replica);
        assert!(!replica.storage().is_taking_snapshot, "there is nothing new");
    }
    assert_eq!(replica.storage().space, DiskSpace::Low);
    delete(&mut replica, "k1");
    let ticks = ticks_until(&mut replica, has_snapshot_of_all);
    assert!(ticks < 50, "{ticks} ticks");
    delete(&mut replica, "k2");
    let ticks = ticks_until(&mut replica, has_snapshot_of_all);
    assert!((200..300).contains(&ticks), "{ticks} ticks");
}

#[test]
fn a_snapshot_that_finds_no_room_is_tried_again_after_a_while() {
    let disk = MemDisk::default();
    let mut replica = open(disk.clone(), 1);
    elected(&mut replica);
    for key in 0..20 {
        ask(&mut replica, put(&format!("k{key}"), &[7; 1000]));
    }
    disk.make_full();
    replica.inputs().take_snapshot_soon();
    let mut tries = 0;
    for _ in 0..600 {
        let before = disk.counts().creates;
        replica.inputs().tick();
        turn(&mut replica);
        tries += usize::from(disk.counts().creates > before);
    }
    assert!((1..=6).contains(&tries), "{tries} tries");
}

/// Whether the node knows the present room, after another program has freed some.
fn notices(
    disk: &SmallDisk,
    replica: &mut Replica<SmallDisk>,
    deed: impl Fn(&mut Replica<SmallDisk>),
) -> bool {
    let known = |replica: &Replica<SmallDisk>| replica.storage().room.expect("it is told").free;
    let before = known(replica);
    disk.leave_room(disk.room() + (1 << 20));
    deed(replica);
    known(replica) > before + (1 << 19)
}

#[test]
fn a_node_looks_at_its_disk_with_every_tick_and_after_much_was_written() {
    let disk = SmallDisk::of(2 << 20);
    let mut replica = saved(&disk);
    tick(&mut replica);
    let writes = |bytes: usize| {
        move |replica: &mut Replica<SmallDisk>| drop(ask(replica, put("k", &vec![7; bytes])))
    };
    assert!(!notices(&disk, &mut replica, writes(100)));
    assert!(notices(&disk, &mut replica, tick));
    assert!(notices(&disk, &mut replica, writes(2000)));

    // A node with nothing else to do goes on with its snapshot between ticks.
    (0..200).for_each(|_| tick(&mut replica));
    ask(&mut replica, Request::Backup(BackupRequest::Begin));
    assert!(replica.storage().is_taking_snapshot);
    assert!(
        notices(&disk, &mut replica, |replica| (0..2).for_each(|_| drop(turn(replica)))),
        "a piece of a snapshot"
    );
}

#[test]
fn the_room_of_removed_files_becomes_free_once_in_a_tick() {
    let disk = SmallDisk { frees_slowly: true, ..SmallDisk::of(4 << 20) };
    let mut replica = open(disk.clone(), 1);
    elected(&mut replica);
    let mut key = 0;
    while disk.leaving.get() < 20 << 10 {
        ask(&mut replica, put(&format!("k{}", key % 50), &[7; 1000]));
        replica.inputs().tick();
        key += 1;
    }
    turn(&mut replica);
    let before = disk.times_freed.get();
    (0..5).for_each(|_| drop(turn(&mut replica)));
    assert_eq!(disk.times_freed.get(), before, "not between two ticks");
    assert!(!replica.has_work(), "so there is nothing to do until then");
    (0..5).for_each(|_| tick(&mut replica));
    assert_eq!(disk.times_freed.get(), before + 5);
}

/// Its clients would wait for the disk.
#[test]
fn a_snapshot_waits_for_ticks_until_a_hundred_have_passed_without_entries() {
    let mut replica = open_with(SmallDisk::of(8 << 20), 1, 300 << 10);
    elected(&mut replica);
    (0..200).for_each(|_| tick(&mut replica));
    let mut key = 0;
    while replica.wal().snapshot_progress(SnapshotKind::Own).is_none() {
        ask(&mut replica, put(&format!("k{key}"), &[7; 1000]));
        key += 1;
    }
    ask(&mut replica, put("last", b"entry"));
    for _ in 0..100 {
        assert!(!replica.has_work());
        replica.inputs().tick();
    }
    assert!(!replica.has_work());
    replica.inputs().tick();
    assert!(replica.has_work());
}

#[test]
fn a_node_looks_at_its_disk_while_it_receives_a_snapshot() {
    let source = Source::new();
    let disk = SmallDisk::of(2 << 20);
    let mut replica = follower(&disk);
    tick(&mut replica);
    let receives = |replica: &mut Replica<SmallDisk>| {
        hear(replica, piece(source.newer(), 1, 0));
        (0..2).for_each(|_| drop(turn(replica)));
    };
    assert!(notices(&disk, &mut replica, receives));
}

/// The writes from the start of one snapshot to that of the next, with 400 keys and so much free space.
fn writes_between_snapshots(room_bytes: u64) -> usize {
    let disk = SmallDisk::of(64 << 20);
    let mut replica = open(disk.clone(), 1);
    elected(&mut replica);
    let (mut starts, mut was_taking) = (Vec::new(), true);
    for number in 0..1500 {
        disk.leave_room(room_bytes);
        ask(&mut replica, put(&format!("k{}", number % 400), &[7; 1000]));
        replica.inputs().tick();
        let is_taking = replica.storage().is_taking_snapshot;
        starts.extend((is_taking && !std::mem::replace(&mut was_taking, true)).then_some(number));
        was_taking = is_taking;
    }
    let [.., before, last] = starts[..] else { panic!("snapshots began at {starts:?}") };
    last - before
}

/// A disk of four times the data has 1200 KiB free once it has lost its older snapshot. It needs them to
/// keep two again.
#[test]
fn a_large_state_gets_half_as_many_snapshots_on_a_disk_with_space_to_spare() {
    let (ample, tight) = (writes_between_snapshots(8 << 20), writes_between_snapshots(1200 << 10));
    assert!((180..=210).contains(&ample) && (90..=125).contains(&tight), "{ample}, {tight}");
}

#[test]
fn the_reserve_makes_room_for_a_mark_of_damage() {
    let mut disk = SmallDisk::of(1 << 20);
    disk.frees_slowly = true;
    let config = raftkv_wal::WalConfig { segment_bytes: 4096, salt_seed: 1 };
    let (mut wal, _) = raftkv_wal::Wal::open(disk.clone(), config).unwrap();
    disk.leave_room(0);
    wal.void("a test").unwrap();
    assert!(disk.mem.has_durably("damaged"));
}
