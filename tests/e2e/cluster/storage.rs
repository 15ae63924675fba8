//! Real processes and real files: compaction, snapshots for followers, and damaged disks.

use crate::support::processes::{Cluster, Info, await_condition};
use raftkv_kv::{Command, Loader, WriteOp};
use raftkv_raft::{Entry, Payload};
use raftkv_wal::{FileDisk, SnapshotKind, Wal, WalConfig};
use std::fs;
use std::path::PathBuf;

/// Small limits, so that nodes often take snapshots and drop segments.
const SMALL: [&str; 8] = [
    "--heartbeat",
    "20ms",
    "--election",
    "150ms",
    "--snapshot-log-bytes",
    "64KiB",
    "--segment-bytes",
    "16KiB",
];

fn number(info: &Info, name: &str) -> u64 {
    info[name].parse().unwrap_or_else(|_| panic!("{name} is a number: {}", info[name]))
}

fn info(cluster: &Cluster, node: usize) -> Info {
    cluster.info(node).expect("the node answers")
}

/// Overwrites a hundred keys again and again, with values of 100 bytes.
fn overwrite(cluster: &Cluster, writes: usize) {
    let mut client = cluster.client();
    for write in 0..writes {
        let (key, value) = (format!("k{}", write % 100), format!("{write:0100}"));
        client.put(key.as_bytes(), value.as_bytes()).expect("it is written");
    }
}

fn digests(cluster: &Cluster) -> Vec<String> {
    cluster.await_same_applied();
    cluster.running().into_iter().map(|node| info(cluster, node)["digest"].clone()).collect()
}

fn segments(cluster: &Cluster, node: usize) -> Vec<PathBuf> {
    files(cluster, node, "wal-")
}

fn files(cluster: &Cluster, node: usize, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(cluster.data_dir(node)).expect("the data directory");
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("an entry").path()).collect();
    let is_one = |path: &PathBuf| {
        let name = path.file_name().expect("a file").to_string_lossy().into_owned();
        name.starts_with(prefix) && !name.ends_with(".tmp")
    };
    paths.retain(is_one);
    paths.sort();
    paths
}

/// Promise: Log, snapshots and memory stay bounded under endless writes.
#[test]
fn log_and_snapshots_stay_bounded_while_few_keys_are_overwritten() {
    let cluster = Cluster::start(3, &SMALL);
    let leader = cluster.await_leader();
    let mut largest = 0;
    for _ in 0..8 {
        overwrite(&cluster, 500);
        let info = info(&cluster, leader);
        largest = largest.max(number(&info, "raft_log_bytes"));
        assert!(number(&info, "raft_snapshots") <= 2);
    }
    // 4000 writes of about 180 bytes are 720 kB of log. A node keeps two snapshots, and the log after
    // the older one.
    assert!(largest < 400 * 1024, "{largest}");
    let info = info(&cluster, leader);
    assert!(number(&info, "raft_log_first_index") > 2000, "{info:?}");
}

/// Promise: A follower behind the log gets a snapshot.
#[test]
fn a_follower_that_was_away_for_long_is_sent_a_snapshot() {
    let mut cluster = Cluster::start(3, &SMALL);
    let leader = cluster.await_leader();
    overwrite(&cluster, 200);
    let away = (leader + 1) % 3;
    cluster.kill(away);
    overwrite(&cluster, 3000);
    let first = number(&info(&cluster, leader), "raft_log_first_index");
    assert!(first > 1000, "the log it would need is gone: {first}");
    cluster.start_node(away);
    let digests = digests(&cluster);
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
    assert!(number(&info(&cluster, away), "raft_log_first_index") > 1000);
    overwrite(&cluster, 100);
}

#[test]
fn a_restart_loads_the_snapshot_and_the_log_after_it() {
    let mut cluster = Cluster::start(3, &SMALL);
    cluster.await_leader();
    overwrite(&cluster, 1500);
    let before = digests(&cluster);
    for node in 0..3 {
        cluster.kill(node);
    }
    for node in 0..3 {
        cluster.start_node(node);
    }
    cluster.await_leader();
    assert_eq!(digests(&cluster), before);
    let mut client = cluster.client();
    let value = client.get(b"k99").expect("it is read").value.expect("it is there");
    assert_eq!(value, format!("{:0100}", 1499).into_bytes());
}

/// Promise: A damaged snapshot is detected, and loses nothing.
#[test]
fn a_corrupt_newest_snapshot_falls_back_to_the_older_one_and_the_log() {
    let mut cluster = Cluster::start(3, &SMALL);
    let leader = cluster.await_leader();
    overwrite(&cluster, 2500);
    let before = digests(&cluster);
    let node = (leader + 1) % 3;
    cluster.kill(node);
    let snapshots = files(&cluster, node, "snapshot-");
    assert_eq!(snapshots.len(), 2, "{snapshots:?}");
    flip_a_bit(&snapshots[1], 3000);
    cluster.start_node(node);
    assert_eq!(digests(&cluster), before);
    let info = info(&cluster, node);
    assert_eq!(info["raft_damaged"], "0", "nothing was lost: {info:?}");
    let log = cluster.log(node);
    assert!(log.contains("is damaged at byte"), "it says what it found: {log}");
    assert!(!log.contains("does not vote"), "nor was anything lost and fetched again: {log}");
}

fn flip_a_bit(path: &PathBuf, at: usize) {
    let mut bytes = fs::read(path).expect("the file is there");
    bytes[at] ^= 0x10;
    fs::write(path, bytes).expect("the file is ours");
}

/// Promise: A node that lost acknowledged entries does not vote until it is repaired.
#[test]
fn a_log_that_rotted_is_repaired_from_the_peers() {
    // There are no snapshots, so only the log has the data.
    let mut cluster = Cluster::start(3, &["--heartbeat", "20ms", "--election", "150ms"]);
    let leader = cluster.await_leader();
    overwrite(&cluster, 300);
    let before = digests(&cluster);
    let node = (leader + 1) % 3;
    cluster.kill(node);
    flip_a_bit(&segments(&cluster, node)[0], 20_000);
    cluster.start_node(node);
    await_condition("the node to be whole again", || {
        cluster.info(node).is_some_and(|info| info["raft_damaged"] == "0")
    });
    assert!(cluster.log(node).contains("does not vote"), "it says what happened");
    assert_eq!(digests(&cluster), before);
    // The repaired node votes again: without the old leader, the two nodes elect one of them.
    cluster.kill(leader);
    cluster.await_leader();
    overwrite(&cluster, 10);
}

/// Promise: A damaged majority elects nobody, and says why.
#[test]
fn with_a_majority_damaged_nobody_is_elected_and_the_nodes_say_why() {
    let mut cluster = Cluster::start(3, &["--heartbeat", "20ms", "--election", "150ms"]);
    cluster.await_leader();
    overwrite(&cluster, 300);
    for node in 0..3 {
        cluster.kill(node);
    }
    for node in 0..2 {
        flip_a_bit(&segments(&cluster, node)[0], 20_000);
    }
    for node in 0..3 {
        cluster.start_node(node);
    }
    await_condition("the nodes to answer", || (0..3).all(|node| cluster.info(node).is_some()));
    let until = std::time::Instant::now() + std::time::Duration::from_secs(2);
    while std::time::Instant::now() < until {
        for node in 0..3 {
            assert_ne!(info(&cluster, node)["raft_role"], "leader", "made up out of a minority");
        }
    }
    for node in 0..2 {
        assert_eq!(info(&cluster, node)["raft_damaged"], "1");
        assert!(cluster.log(node).contains("does not vote"));
    }
    assert!(cluster.nc(2, "GET k1\n").starts_with("-CLUSTERDOWN"));
    await_condition("all to say what may be wrong", || {
        let says = |node, what: &str| cluster.log(node).contains(what);
        says(0, "this node has lost data and does not vote")
            && says(1, "if a majority has, only a sound copy of a data directory helps")
            && says(2, "some of them may have lost data, and do not vote")
    });
}

#[test]
fn a_node_stops_at_a_command_that_a_newer_version_has_left_in_its_log() {
    let mut cluster = Cluster::start(1, &[]);
    cluster.await_leader();
    assert_eq!(cluster.nc(0, "HSET h f 1\n"), ":1\r\n");
    cluster.kill(0);
    let disk = FileDisk::open(&cluster.data_dir(0)).expect("the node is down");
    let config = WalConfig { segment_bytes: 16 << 10, salt_seed: 1 };
    let (mut wal, recovered) = Wal::open(disk, config).expect("a sound folder");
    let last = recovered.entries.last().expect("the log has the command");
    let Payload::Command(known) = &last.payload else { panic!("{last:?}") };
    let mut unknown = known.to_vec();
    let name = unknown.windows(4).position(|it| it == b"hset").expect("it has its name");
    unknown[name] = b'q';
    let index = last.index + 1;
    wal.append_entries(&[Entry {
        term: last.term,
        index,
        payload: Payload::Command(unknown.into()),
    }]);
    wal.sync().expect("the disk works");
    drop(wal);

    cluster.start_node(0);
    assert!(!cluster.await_exit(0).success());
    let said = format!(
        "log entry {index} is committed but cannot be applied: malformed name of a command, which \
         this version does not know; was it written by a newer version?"
    );
    assert!(cluster.log(0).contains(&said), "{}", cluster.log(0));
}

/// Replaces a node's newest snapshot by one with a changed value. All checksums are right, as if the
/// node's memory had failed.
fn falsify_state(cluster: &Cluster, node: usize) {
    let disk = FileDisk::open(&cluster.data_dir(node)).expect("the node is down");
    let wal = WalConfig { segment_bytes: 16 << 10, salt_seed: 1 };
    let (mut wal, _) = Wal::open(disk, wal).expect("a sound folder");
    let newest = *wal.snapshots().last().expect("a snapshot was taken");
    let payload = wal.read_snapshot(newest.position, 0, usize::MAX).expect("it is sound");
    let mut loader = Loader::default();
    loader.feed(&payload).expect("it is sound");
    let mut machine = loader.finish().expect("it is sound");
    let op = WriteOp::Put { key: b"still", value: b"false" };
    let command = Command::Write { request: None, op }.to_bytes();
    let index = newest.position.index + 1;
    let entry = Entry { term: 1, index, payload: Payload::Command(command.into()) };
    machine.apply(&entry).expect("a command");
    machine.begin_snapshot();
    let (mut payload, is_last) = machine.snapshot_piece(usize::MAX);
    assert!(is_last);
    // As if the write had been an earlier one.
    let [late, early] = [index, index - 1].map(u64::to_be_bytes);
    while let Some(at) = payload.windows(8).position(|bytes| bytes == late) {
        payload[at..at + 8].copy_from_slice(&early);
    }
    wal.begin_snapshot(SnapshotKind::Own, newest.position).expect("room");
    wal.append_snapshot(SnapshotKind::Own, &payload).expect("room");
    wal.finish_snapshot(SnapshotKind::Own).expect("room");
}

/// Promise: A diverged replica says so, stops serving, and fetches the state again.
#[test]
fn a_replica_whose_state_differs_says_so_and_fetches_it_again() {
    let mut cluster = Cluster::start(3, &SMALL);
    let leader = cluster.await_leader();
    // Nobody writes this key again, so only the comparison of states can find the difference.
    cluster.client().put(b"still", b"true").expect("it is written");
    overwrite(&cluster, 1500);
    cluster.await_same_applied();
    let node = (leader + 1) % 3;
    cluster.kill(node);
    falsify_state(&cluster, node);
    cluster.start_node(node);
    cluster.await_same_applied();
    let differs = info(&cluster, node)["digest"] != info(&cluster, leader)["digest"];
    assert!(differs || cluster.log(node).contains("differs from that of a majority"));
    let mut client = cluster.client();
    for write in 0..600 {
        client.put(b"another", write.to_string().as_bytes()).expect("a majority is sound");
    }
    await_condition("the node to notice, and to be whole again", || {
        let log = cluster.log(node);
        log.contains("differs from that of a majority: it is dropped and fetched again")
            && log.contains("has fetched what its disk had lost")
    });
    let digests = digests(&cluster);
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
    assert_eq!(info(&cluster, node)["raft_damaged"], "0");
}
