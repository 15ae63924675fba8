//! A node serves while its disk works, and promises nothing that the disk has not completed.

use crate::support::processes::http::etcd_request;
use crate::support::processes::{Cluster, Stream, await_condition, sleep, unix_time};
use crate::support::resp::Resp;
use raftkv_kv::{BackupRequest, Request};
use raftkv_protocol::binary::client::{ReplyFrame, RequestBody, RequestFrame};
use raftkv_protocol::binary::frame::{FrameStep, MAGIC, next_frame, put_frame};
use raftkv_protocol::binary::hello::{Hello, Speaker, VERSION_MAX, VERSION_MIN};
use std::io::{Read, Write};
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const SETTINGS: [&str; 2] = ["everysec", "always"];

/// Returns the leader too. The key `a` has the value 1.
fn started(size: usize, appendfsync: &str) -> (Cluster, usize) {
    let cluster = Cluster::start(size, &["--appendfsync", appendfsync]);
    let leader = cluster.await_voters(&Vec::from_iter(0..size));
    let has_it = |node| field(&cluster, node, "appendfsync_in_force") == appendfsync;
    await_condition(appendfsync, || (0..size).all(has_it));
    Resp::connect(&cluster, leader).expect(&[("SET a 1", "+OK")]);
    sleep(10 * MS);
    (cluster, leader)
}

fn field(cluster: &Cluster, node: usize, name: &str) -> String {
    cluster.info(node).unwrap()[name].clone()
}

fn index(cluster: &Cluster, node: usize, name: &str) -> u64 {
    field(cluster, node, name).parse().unwrap()
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let began = unix_time();
    (work(), unix_time() - began)
}

#[test]
fn a_slow_sync_delays_no_read_and_causes_no_election() {
    for (size, appendfsync) in [1, 3].into_iter().flat_map(|size| SETTINGS.map(|it| (size, it))) {
        for slowness in [200 * MS, 2 * SECOND] {
            let case = format!("{size} nodes, {appendfsync}, {slowness:?}");
            let (cluster, leader) = started(size, appendfsync);
            let term = field(&cluster, leader, "raft_term");
            let mut writer = Resp::connect(&cluster, leader);
            let mut readers: Vec<_> = (0..size).map(|it| Resp::connect(&cluster, it)).collect();
            cluster.slow_syncs(leader, slowness);
            let (began, mut writes, mut busy_rounds) = (unix_time(), 0, 0);
            while unix_time() - began < 2 * SECOND + slowness {
                writer.send(&["INCR", "n"]);
                writes += 1;
                sleep(20 * MS);
                busy_rounds += u32::from(cluster.is_disk_busy(leader));
                for reader in &mut readers {
                    let (value, took) = timed(|| reader.ask("GET a"));
                    assert!(value == "1" && took < 10 * MS, "{value} after {took:?}: {case}");
                }
            }
            assert!(busy_rounds * 20 * MS >= slowness * 3 / 4, "no slow sync: {case}");
            for count in 1..=writes {
                assert_eq!(writer.hear(), format!(":{count}"), "{case}");
            }
            assert_eq!(cluster.await_leader(), leader, "{case}");
            assert_eq!(field(&cluster, leader, "raft_term"), term, "{case}");
        }
    }
}

/// Promise: With `everysec`, nothing is lost unless all voters lose power.
#[test]
fn stalled_disks_hold_writes_before_much_more_than_a_second_could_be_lost() {
    for size in [1, 3] {
        let (cluster, leader) = started(size, "everysec");
        let mut client = Resp::connect(&cluster, leader);
        assert!(client.ask("WAITAOF 1 0 0").starts_with("[:1"));
        (0..size).for_each(|node| cluster.stall_disk(node, 5 * SECOND / 2));
        let (began, mut newest) = (unix_time(), Duration::ZERO);
        for count in 1.. {
            assert_eq!(client.ask("INCR n"), format!(":{count}"));
            if unix_time() - began >= 5 * SECOND / 2 {
                break;
            }
            newest = unix_time() - began;
            sleep(10 * MS);
        }
        assert!((SECOND..1300 * MS).contains(&newest), "{newest:?} at {size} nodes");
    }
}

#[test]
fn a_kill_loses_neither_the_batch_in_flight_nor_the_next_one() {
    // The seed decides what becomes of the request in flight.
    for (seed, size) in (1..=4).flat_map(|seed| [(seed, 1), (seed, 3)]) {
        let mut cluster = Cluster::start_with_seed(seed, size, &["--appendfsync", "everysec"]);
        let leader = cluster.await_voters(&Vec::from_iter(0..size));
        let has_it = |node| field(&cluster, node, "appendfsync_in_force") == "everysec";
        await_condition("everysec", || (0..size).all(has_it));
        let (mut client, mut count) = (Resp::connect(&cluster, leader), 0);
        let mut increment = || {
            count += 1;
            assert_eq!(client.ask("INCR n"), format!(":{count}"));
        };
        // The two files of the tail take turns.
        for _ in 0..50 * seed.div_ceil(2) - 25 {
            increment();
            sleep(20 * MS);
        }
        (0..size).for_each(|node| cluster.stall_disk(node, 2 * SECOND));
        await_condition("syncs", || {
            increment();
            (0..size).all(|node| cluster.is_disk_busy(node))
        });
        (0..3).for_each(|_| increment());
        assert!((0..size).all(|node| cluster.is_disk_busy(node)));
        (0..size).for_each(|node| cluster.kill(node));
        sleep(2 * SECOND);
        (0..size).for_each(|node| cluster.start_node(node));
        Resp::connect(&cluster, cluster.await_leader()).expect(&[("GET n", &count.to_string())]);
    }
}

#[test]
fn a_leader_whose_disk_hangs_hands_over() {
    for appendfsync in SETTINGS {
        let (cluster, leader) = started(3, appendfsync);
        let mut client = Resp::connect(&cluster, (leader + 1) % 3);
        cluster.stall_disk(leader, 30 * SECOND);
        let began = unix_time();
        for count in 1..=100 {
            let (reply, took) = timed(|| client.ask("INCR n"));
            assert!(reply == format!(":{count}") && took < SECOND, "{reply} after {took:?}");
            sleep(50 * MS);
        }
        let others = [1, 2].map(|it| (leader + it) % 3);
        assert_ne!(cluster.await_leader_among(&others), leader, "{appendfsync}");
        assert!(unix_time() - began < 7 * SECOND, "{:?}", unix_time() - began);
        sleep(30 * SECOND);
        cluster.await_same_applied();
    }
}

/// What waits for the disk beside the node itself.
#[derive(Debug, Clone, Copy)]
enum Waiter {
    Nobody,
    EtcdClient,
    WaitAof,
    Archiver,
    Snapshot,
}

fn ask_for_log(stream: &mut Stream, cluster: &Cluster, leader: usize) {
    let cluster_id = u64::from_str_radix(&field(cluster, leader, "cluster_id"), 16).unwrap();
    let speaker = Speaker::Client { name: "archiver".into() };
    let hello = Hello { version_min: VERSION_MIN, version_max: VERSION_MAX, cluster_id, speaker };
    let first = index(cluster, leader, "raft_last_applied");
    let request = Request::Backup(BackupRequest::Piece { index: first, term: 0, offset: 0 });
    let body = RequestBody::Ask(request);
    let mut bytes = MAGIC.to_vec();
    put_frame(&mut bytes, |out| hello.encode(out));
    put_frame(&mut bytes, |out| RequestFrame { id: 1, body }.encode(out));
    stream.write_all(&bytes).unwrap();
}

/// The reply that follows the one to the hello.
fn read_reply(stream: &mut Stream) -> String {
    stream.read_exact(&mut [0; MAGIC.len()]).unwrap();
    let mut read_frame = || {
        let mut bytes = Vec::new();
        loop {
            if let Ok(FrameStep::Frame { payload, .. }) = next_frame(&bytes, 1 << 20) {
                return payload.to_vec();
            }
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            bytes.extend(byte);
        }
    };
    read_frame();
    format!("{:?}", ReplyFrame::decode(&read_frame()))
}

impl Waiter {
    fn begin(self, cluster: &Cluster, leader: usize) -> Stream {
        let mut stream = cluster.connect(leader);
        let request = match self {
            Waiter::Nobody => "PING\r\n".to_owned(),
            Waiter::EtcdClient => etcd_request("kv/range", r#"{"key":"YQ=="}"#),
            Waiter::WaitAof => "SET b 1\r\nWAITAOF 1 0 0\r\n".to_owned(),
            Waiter::Snapshot => "SAVE\r\n".to_owned(),
            Waiter::Archiver => {
                ask_for_log(&mut stream, cluster, leader);
                return stream;
            }
        };
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    fn expect_answer(self, mut stream: Stream) {
        match self {
            Waiter::Nobody => assert_eq!(Resp::over(stream).hear(), "+PONG"),
            Waiter::Snapshot => assert_eq!(Resp::over(stream).hear(), "+OK"),
            Waiter::EtcdClient => assert!(Resp::over(stream).hear_all_text().contains("\"value\"")),
            Waiter::Archiver => assert!(read_reply(&mut stream).contains("Piece")),
            Waiter::WaitAof => {
                let mut client = Resp::over(stream);
                assert!(client.hear() == "+OK" && client.hear().starts_with("[:1"));
            }
        }
    }
}

#[test]
fn a_node_rests_while_it_waits_for_its_disk() {
    use Waiter::{Archiver, EtcdClient, Nobody, Snapshot, WaitAof};
    for (size, appendfsync) in [1, 3].into_iter().flat_map(|size| SETTINGS.map(|it| (size, it))) {
        for waiter in [Nobody, EtcdClient, WaitAof, Archiver, Snapshot] {
            let case = format!("{size} nodes, {appendfsync}, {waiter:?}");
            let (cluster, leader) = started(size, appendfsync);
            (0..size).for_each(|node| cluster.stall_disk(node, 5 * SECOND / 2));
            let mut writer = Resp::connect(&cluster, leader);
            writer.send(&["SET", "a", "2"]);
            sleep(10 * MS);
            let stream = waiter.begin(&cluster, leader);
            let before: Vec<u64> = (0..size).map(|node| cluster.turns(node)).collect();
            sleep(2 * SECOND);
            for (node, before) in before.into_iter().enumerate() {
                let turns = cluster.turns(node) - before;
                // A node whose loop blocks has next to no turns.
                assert!((20..500).contains(&turns), "{turns} turns at raft-{node}: {case}");
                assert!(cluster.is_disk_busy(node), "raft-{node}: {case}");
            }
            waiter.expect_answer(stream);
            assert_eq!(writer.hear(), "+OK", "{case}");
        }
    }
}

#[test]
fn waitaof_at_a_follower_asks_for_the_barrier_that_no_timer_appends() {
    let (cluster, leader) = started(3, "everysec");
    let last = index(&cluster, leader, "raft_last_log_index");
    sleep(2 * SECOND);
    assert_eq!(index(&cluster, leader, "raft_last_log_index"), last);
    assert!((0..3).all(|node| index(&cluster, node, "raft_log_synced_index") == last));
    let mut client = Resp::connect(&cluster, (leader + 1) % 3);
    client.expect(&[("SET a 2", "+OK")]);
    let (reply, took) = timed(|| client.ask("WAITAOF 1 1 0"));
    assert!(reply == "[:1 :1]" && took < 50 * MS, "{reply} after {took:?}");
}

#[test]
fn nodes_elect_a_leader_when_every_sync_outlasts_the_election_timeout() {
    for seed in 1..=5 {
        let mut cluster = Cluster::start_with_seed(seed, 3, &[]);
        let leader = cluster.await_voters(&[0, 1, 2]);
        (0..3).for_each(|node| cluster.slow_syncs(node, 300 * MS));
        cluster.kill(leader);
        let (successor, took) = timed(|| cluster.await_leader());
        assert!(took < 5 * SECOND, "{took:?} with seed {seed}");
        let term = field(&cluster, successor, "raft_term");
        let mut client = Resp::connect(&cluster, successor);
        (1..=10).for_each(|count| assert_eq!(client.ask("INCR n"), format!(":{count}")));
        assert_eq!(field(&cluster, successor, "raft_term"), term);
    }
}

#[test]
fn a_key_that_expires_during_a_stall_delays_only_its_own_readers() {
    let (cluster, node) = started(1, "always");
    let [mut writer, mut late, mut reader] = [(); 3].map(|()| Resp::connect(&cluster, node));
    writer.expect(&[("SET old 1 PX 200", "+OK")]);
    cluster.stall_disk(node, 2 * SECOND);
    writer.send(&["SET", "lock", "1", "PX", "100"]);
    sleep(300 * MS);
    late.send(&["EXISTS", "old"]);
    sleep(10 * MS);
    let (value, took) = timed(|| reader.ask("GET a"));
    assert!(value == "1" && took < 10 * MS, "{value} after {took:?}");
    assert_eq!([writer.hear(), late.hear()], ["+OK", ":0"]);
    reader.expect(&[("EXISTS lock", ":0")]);
}

#[test]
fn a_leader_whose_disk_hangs_serves_on_if_nobody_could_be_elected_without_it() {
    let (mut cluster, leader) = started(3, "always");
    let [mut writer, mut reader] = [(); 2].map(|()| Resp::connect(&cluster, leader));
    cluster.stall_disk(leader, 4 * SECOND + SECOND / 2);
    writer.expect(&[("INCR n", ":1")]);
    cluster.kill((leader + 1) % 3);
    for _ in 0..40 {
        sleep(100 * MS);
        let (value, took) = timed(|| reader.ask("GET a"));
        assert!(value == "1" && took < 10 * MS, "{value} after {took:?}");
    }
    assert!(cluster.is_disk_busy(leader));
}

#[test]
fn a_follower_whose_disk_hangs_keeps_its_clients_while_it_has_applied_everything() {
    let (cluster, leader) = started(3, "always");
    let mut reader = Resp::connect(&cluster, (leader + 1) % 3);
    cluster.stall_disk((leader + 1) % 3, 20 * SECOND);
    Resp::connect(&cluster, leader).expect(&[("SET a 2", "+OK")]);
    sleep(15 * SECOND);
    reader.expect(&[("GET a", "2")]);
}
