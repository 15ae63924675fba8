//! `appendfsync everysec`: what a node syncs, when, and what it says about that.

use crate::support::processes::http::{etcd_call, etcd_request, metrics};
use crate::support::processes::{Cluster, await_condition, sleep, unix_time};
use crate::support::resp::Resp;
use std::io::{Read, Write};
use std::time::Duration;

const EVERYSEC: [&str; 2] = ["--appendfsync", "everysec"];

fn started(size: usize) -> (Cluster, Resp) {
    let cluster = Cluster::start(size, &EVERYSEC);
    let mut client = Resp::connect(&cluster, cluster.await_voters(&Vec::from_iter(0..size)));
    await_in_force(&cluster, "everysec");
    wake_tail(&mut client);
    (cluster, client)
}

/// The write that finds the tail idle is synced, because it would wait as long for the end of the mark.
fn wake_tail(client: &mut Resp) {
    client.expect(&[("SET first 1", "+OK")]);
    sleep(Duration::from_millis(1));
}

fn changes_of_names(cluster: &Cluster, node: usize) -> usize {
    let counts = cluster.machine(node).disk.borrow().counts();
    counts.creates + counts.other
}

#[test]
fn writes_between_pauses_make_and_remove_no_file_and_a_sole_member_does_not_sync_them_first() {
    for size in [1, 3] {
        let cluster = Cluster::start(size, &EVERYSEC);
        let mut client = Resp::connect(&cluster, cluster.await_voters(&Vec::from_iter(0..size)));
        await_in_force(&cluster, "everysec");
        let changes = || Vec::from_iter((0..size).map(|node| changes_of_names(&cluster, node)));
        let before = changes();
        wake_tail(&mut client);
        for _ in 0..3 {
            sleep(Duration::from_secs(10));
            let synced = syncs(&cluster, 0);
            client.expect(&[("SET a 1", "+OK")]);
            if size == 1 {
                assert!(!is_synced(&cluster) && syncs(&cluster, 0) == synced);
            }
        }
        assert_eq!(changes(), before, "{size} nodes");
    }
}

fn restarted(cluster: &mut Cluster) -> Resp {
    cluster.start_node(0);
    cluster.await_leader();
    Resp::connect(cluster, 0)
}

fn field(cluster: &Cluster, name: &str) -> String {
    cluster.info(0).unwrap()[name].clone()
}

fn is_synced(cluster: &Cluster) -> bool {
    let info = cluster.info(0).unwrap();
    info["raft_log_synced_index"] == info["raft_last_log_index"]
}

fn syncs(cluster: &Cluster, node: usize) -> f64 {
    metrics(cluster, node)["etcd_disk_wal_fsync_duration_seconds_count"]
}

fn await_in_force(cluster: &Cluster, setting: &str) {
    let has_it = |node| cluster.info(node).is_some_and(|it| it["appendfsync_in_force"] == setting);
    await_condition(setting, || cluster.running().into_iter().all(has_it));
}

#[test]
fn the_work_of_a_queue_costs_one_sync_a_second_at_each_node() {
    for size in [1, 3] {
        let (cluster, mut client) = started(size);
        let mut worker = Resp::connect(&cluster, size - 1);
        client.expect(&[("QUEUES PROTECT delivered:jobs", ":1")]);
        let before: Vec<f64> = (0..size).map(|node| syncs(&cluster, node)).collect();
        let began = unix_time();
        while unix_time() - began < Duration::from_secs(5) {
            worker.send(&["BRPOP", "jobs", "0"]);
            client.pipeline(&["MULTI", "HSET job a b", "LPUSH jobs 1", "EXEC", "PUBLISH news 1"]);
            assert_eq!(worker.hear(), "[jobs 1]");
            worker.expect(&[
                ("EVAL return(redis.call('del','job')) 0", ":1"),
                ("SET t 1 PX 1", "+OK"),
            ]);
            sleep(Duration::from_millis(100));
        }
        for (node, before) in before.into_iter().enumerate() {
            let count = syncs(&cluster, node) - before;
            assert!((4.0..=5.0).contains(&count), "{count} at raft-{node} of {size}");
        }
    }
}

#[test]
fn a_cluster_commits_by_disks_while_a_voter_hangs() {
    let (cluster, mut client) = started(3);
    let leader = cluster.await_leader();
    cluster.pause((leader + 1) % 3);
    let began = unix_time();
    client.expect(&[("SET a 1", "+OK")]);
    assert!(unix_time() - began < Duration::from_millis(50), "{:?}", unix_time() - began);
    let began = unix_time();
    client.expect(&[("SET a 2", "+OK")]);
    assert!(unix_time() - began < Duration::from_millis(5), "{:?}", unix_time() - began);
    cluster.await_log(leader, "until all members are voters that keep up");
    cluster.resume((leader + 1) % 3);
    await_in_force(&cluster, "everysec");
}

#[test]
fn a_cluster_that_often_falls_back_to_its_disks_logs_it_once_a_minute() {
    let (cluster, mut client) = started(3);
    let leader = cluster.await_leader();
    let lines = || cluster.times_logged(leader, "until all members are voters that keep up");
    let before = lines();
    for (pause_s, logged) in [(0, 1), (0, 1), (0, 1), (60, 2)] {
        sleep(Duration::from_secs(pause_s));
        cluster.pause((leader + 1) % 3);
        client.expect(&[("SET a 1", "+OK")]);
        assert_eq!(cluster.info(leader).unwrap()["appendfsync_in_force"], "always");
        cluster.resume((leader + 1) % 3);
        await_in_force(&cluster, "everysec");
        assert_eq!(lines() - before, logged);
    }
}

/// Promise: Only Redis's data is ever acknowledged before its sync, and only if all members want that.
#[test]
fn one_member_with_always_makes_its_cluster_sync_every_write() {
    let (cluster, mut client) = started(3);
    for node in 0..3 {
        await_in_force(&cluster, "everysec");
        let mut member = Resp::connect(&cluster, node);
        member.expect(&[("CONFIG SET appendfsync always", "+OK")]);
        sleep(Duration::from_secs(2));
        let before: Vec<f64> = (0..3).map(|node| syncs(&cluster, node)).collect();
        for _ in 0..20 {
            client.expect(&[("SET a 1", "+OK")]);
            sleep(Duration::from_millis(60));
        }
        assert!((0..3).all(|node| syncs(&cluster, node) >= before[node] + 20.0));
        member.expect(&[("CONFIG SET appendfsync everysec", "+OK")]);
    }
}

/// Promise: Only Redis's data is ever acknowledged before its sync, and only if all members want that.
#[test]
fn waitaof_counts_replicas_only_after_their_sync() {
    let (cluster, _) = started(3);
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[("SET a 1", "+OK"), ("WAITAOF 0 0 0", "[:0 :0]"), ("WAIT 1 0", ":1")]);
        client.expect(&[("WAITAOF 1 1 0", "[:1 :1]")]);
        let has_synced = |node: &usize| {
            let info = cluster.info(*node).unwrap();
            info["raft_log_synced_index"] == info["raft_last_log_index"]
        };
        assert!((0..3).filter(has_synced).count() >= 2);
    }
    // The stretch is open until the leader hears of the setting.
    let mut client = Resp::connect(&cluster, (cluster.await_leader() + 1) % 3);
    client.expect(&[("CONFIG SET appendfsync always", "+OK")]);
    let transaction = ["MULTI", "SET a 2", "WAITAOF 1 1 0", "EXEC"];
    assert_eq!(client.pipeline(&transaction)[3], "[+OK [:0 :0]]");
    await_in_force(&cluster, "always");
    assert_eq!(client.pipeline(&transaction)[3], "[+OK [:1 :1]]");
}

#[test]
fn a_write_of_etcd_is_on_a_majority_of_the_disks() {
    let (cluster, _) = started(3);
    let leader = cluster.await_leader();
    etcd_call(&cluster, leader, "kv/put", r#"{"key":"YQ==","value":"YQ=="}"#);
    let last = cluster.info(leader).unwrap()["raft_last_log_index"].clone();
    let has_synced = |node: &usize| cluster.info(*node).unwrap()["raft_log_synced_index"] == last;
    assert!((0..3).filter(has_synced).count() >= 2);
}

#[test]
fn unsure_voters_say_whom_they_wait_for() {
    let (mut cluster, mut client) = started(3);
    client.expect(&[("SET a 1", "+OK")]);
    (0..3).for_each(|node| cluster.kill(node));
    (0..2).for_each(|node| cluster.start_node(node));
    sleep(Duration::from_secs(3));
    let why = cluster.nc(0, "WHY\n");
    assert!(why.contains("waits for raft-2, or for any voter that has not crashed"), "{why}");
    cluster.await_log(0, "waits for raft-2, or for any voter");
    cluster.start_node(2);
    let leader = cluster.await_leader();
    Resp::connect(&cluster, leader).expect(&[("GET a", "1")]);
    assert_eq!(metrics(&cluster, leader)["raftkv_unclean_start"], 1.0);
}

#[test]
fn any_majority_of_an_idle_cluster_serves_after_a_power_cut() {
    for size in [1, 3, 5] {
        let (mut cluster, mut client) = started(size);
        for value in ["1", "2"] {
            wake_tail(&mut client);
            client.expect(&[(&format!("SET a {value}"), "+OK")]);
            assert!(!is_synced(&cluster));
            // Barriers leave nothing unsynced, so they do not count.
            for _ in 0..7 {
                sleep(Duration::from_millis(500));
                etcd_call(&cluster, 0, "kv/put", r#"{"key":"Yg==","value":"Yg=="}"#);
            }
        }
        (0..size).for_each(|node| cluster.cut_power(node));
        (0..=size / 2).for_each(|node| cluster.start_node(node));
        let leader = cluster.await_leader();
        Resp::connect(&cluster, leader).expect(&[("GET a", "2")]);
        // A sole member acknowledges a write without a sync at any time, so its disk cannot tell.
        assert_eq!(metrics(&cluster, leader)["raftkv_unclean_start"], f64::from(size == 1));
    }
}

#[test]
fn a_learner_makes_its_cluster_sync_every_write() {
    let (mut cluster, mut client) = started(3);
    client.expect(&[("RAFT TRANSFER raft-0", "+OK"), ("RAFT REMOVE raft-2", "+OK")]);
    cluster.kill(2);
    cluster.machine(2).disk.borrow_mut().replace(&Default::default());
    let flags = "--peers raft-0=192.0.2.1:6000,raft-1=192.0.2.2:6000 --advertise 192.0.2.3:6000 \
                 --appendfsync everysec --learner on";
    cluster.set_flags(2, &Vec::from_iter(flags.split(' ')));
    cluster.start_node(2);
    sleep(Duration::from_secs(5));
    Resp::connect(&cluster, 2).expect(&[("SET a 1", "+OK")]);
    assert_eq!(cluster.info(2).unwrap()["raft_role"], "learner");
    assert!((0..3).all(|node| cluster.info(node).unwrap()["appendfsync_in_force"] == "always"));
}

/// Promise: Only Redis's data is ever acknowledged before its sync, and only if all members want that.
#[test]
fn only_the_data_of_redis_is_acknowledged_before_its_sync() {
    let (cluster, mut client) = started(1);
    let session = client.ask("SESSION OPEN");
    let in_session = format!("SESSION {session} 1 INCR n");
    for line in [
        "ACL SETUSER somebody on",
        "LEASE GRANT 100 7",
        "SET leased 1 LEASE 7",
        "SESSION OPEN",
        &in_session,
        "FUNCTION FLUSH",
        "CONFIG SET maxmemory-policy noeviction",
        "QUEUES PROTECT delivered:jobs",
        "SAVE",
    ] {
        client.expect(&[("SET a 1", "+OK")]);
        assert!(!is_synced(&cluster), "before {line}");
        assert!(!client.ask(line).starts_with('-'), "{line}");
        assert!(is_synced(&cluster), "{line}");
    }
    etcd_call(&cluster, 0, "kv/put", r#"{"key":"YQ==","value":"YQ=="}"#);
    assert!(is_synced(&cluster));

    client.expect(&[("SET a 2", "+OK")]);
    assert!(!is_synced(&cluster));
    etcd_call(&cluster, 0, "kv/range", r#"{"key":"YQ=="}"#);
    assert!(is_synced(&cluster));
    client.expect(&[("SET a 3", "+OK")]);
    assert!(!is_synced(&cluster), "no client of etcd has seen this write");
}

/// Promise: A client of etcd never sees a write that a power cut takes back.
#[test]
fn what_etcd_shows_outlasts_a_power_cut_of_all_voters() {
    let key = r#"{"key":"YQ=="}"#;
    let local = r#"{"key":"YQ==","serializable":true}"#;
    let prefix = r#"{"key":"YQ==","range_end":"Yg=="}"#;
    let txn = r#"{"success":[{"request_range":{"key":"YQ=="}}]}"#;
    let watch = r#"{"create_request":{"key":"YQ=="}}"#;
    let calls = [
        ("kv/range", key),
        ("kv/range", local),
        ("kv/range", prefix),
        ("kv/txn", txn),
        ("watch", watch),
    ];
    for (size, (path, body)) in [1, 3].into_iter().flat_map(|size| calls.map(|it| (size, it))) {
        let (mut cluster, mut client) = started(size);
        let reader = (cluster.await_leader() + 1) % size;
        let mut stream = cluster.connect(reader);
        let request = etcd_request(path, body);
        if path == "watch" {
            stream.write_all(request.as_bytes()).unwrap();
            read_until(&mut stream, r#""created":true"#);
        }
        client.expect(&[("SET a seen", "+OK")]);
        if path != "watch" {
            Resp::connect(&cluster, reader).expect(&[("GET a", "seen")]);
            sleep(Duration::from_millis(50));
            assert!(!is_synced(&cluster));
            stream.write_all(request.as_bytes()).unwrap();
        }
        read_until(&mut stream, r#""value":"c2Vlbg==""#);
        // A power cut may also spare what is unsynced.
        let info = cluster.info(reader).unwrap();
        assert_eq!(info["raft_log_synced_index"], info["raft_last_log_index"], "{path}, {size}");
        (0..size).for_each(|node| cluster.cut_power(node));
        (0..size).for_each(|node| cluster.start_node(node));
        Resp::connect(&cluster, cluster.await_leader()).expect(&[("GET a", "seen")]);
    }
}

fn read_until(stream: &mut impl Read, part: &str) {
    let (mut text, mut more) = (String::new(), [0; 1024]);
    while !text.contains(part) {
        let count = stream.read(&mut more).expect(&text);
        assert!(count > 0, "{text}");
        text += &String::from_utf8_lossy(&more[..count]);
    }
}

#[test]
fn an_idle_watch_and_a_read_leave_everysec_in_force() {
    let (cluster, mut client) = started(3);
    let mut watcher = cluster.connect(1);
    let request = etcd_request("watch", r#"{"create_request":{"key":"Yg=="}}"#);
    watcher.write_all(request.as_bytes()).unwrap();
    read_until(&mut watcher, r#""created":true"#);
    etcd_call(&cluster, 1, "kv/range", r#"{"key":"YQ=="}"#);
    let before = syncs(&cluster, 1);
    (0..100).for_each(|_| client.expect(&[("SET a 1", "+OK")]));
    assert!(syncs(&cluster, 1) - before <= 1.0);
    assert_eq!(field(&cluster, "appendfsync_in_force"), "everysec");
}

/// Promise: Only Redis's data is ever acknowledged before its sync, and only if all members want that.
#[test]
fn waitaof_syncs_at_once_and_never_counts_what_is_unsynced() {
    let (mut cluster, mut client) = started(1);
    client.expect(&[("SET a 1", "+OK"), ("WAITAOF 0 0 0", "[:0 :0]")]);
    assert_eq!(client.pipeline(&["MULTI", "SET a 2", "WAITAOF 1 0 0", "EXEC"])[3], "[+OK [:0 :0]]");
    client.expect(&[("EVAL return(redis.call('waitaof',1,0,0)) 0", "[:0 :0]")]);
    let began = unix_time();
    assert_eq!(client.pipeline(&["SET a 3", "WAITAOF 1 0 0"]), ["+OK", "[:1 :0]"]);
    assert!(unix_time() - began < Duration::from_millis(2), "{:?}", unix_time() - began);
    cluster.cut_power(0);
    restarted(&mut cluster).expect(&[
        ("GET a", "3"),
        ("SET a 4", "+OK"),
        ("WAITAOF 1 0 0", "[:1 :0]"),
    ]);
}

#[test]
fn config_set_changes_the_promise_of_one_node_at_once() {
    let cluster = Cluster::start(1, &[]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    client.expect(&[("CONFIG GET appendfsync", "[appendfsync always]"), ("SET a 1", "+OK")]);
    assert!(is_synced(&cluster) && field(&cluster, "appendfsync_in_force") == "always");
    assert!(client.ask("CONFIG SET appendfsync often").contains("'always', 'everysec' or 'no'"));
    client.expect(&[
        ("CONFIG SET appendfsync NO", "+OK"),
        ("CONFIG GET appendfsync", "[appendfsync no]"),
    ]);
    wake_tail(&mut client);
    client.expect(&[("SET a 2", "+OK")]);
    assert!(!is_synced(&cluster) && field(&cluster, "appendfsync_in_force") == "everysec");
    assert_eq!(metrics(&cluster, 0)["raftkv_commits_from_memory"], 1.0);
    cluster.await_log(0, "writes are synced once a second");
    cluster.machine(0).disk.borrow().device().slow_syncs(50_000, u64::MAX);
    client.expect(&[("CONFIG SET appendfsync always", "+OK")]);
    assert!(is_synced(&cluster), "the reply follows the sync of earlier writes");
    client.expect(&[("CONFIG SET appendfsync everysec", "+OK")]);
    assert_eq!(client.pipeline(&["CONFIG SET appendfsync always", "SET a 3"]), ["+OK", "+OK"]);
    assert!(is_synced(&cluster));
    cluster.await_log(0, "every write is synced");
}

/// Promise: Only Redis's data is ever acknowledged before its sync, and only if all members want that.
#[test]
fn a_cluster_shrinks_to_one_node_that_skips_syncs() {
    let (cluster, _) = started(2);
    cluster.await_log(0, "only a power cut of all voters");
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("RAFT TRANSFER raft-0", "+OK"), ("SET a 1", "+OK")]);

    client.expect(&[("RAFT REMOVE raft-1", "+OK")]);
    sleep(Duration::from_secs(3));
    wake_tail(&mut client);
    client.expect(&[("SET a 2", "+OK")]);
    sleep(Duration::from_millis(500));
    assert!(!is_synced(&cluster));
}

/// Promise: No revision repeats after unsynced writes were lost.
#[test]
fn a_clean_stop_loses_nothing_and_a_kill_ends_the_history() {
    let (mut cluster, mut client) = started(1);
    let range = |cluster: &Cluster, revision: u64| {
        let json = format!(r#"{{"key":"YQ==","revision":{revision}}}"#);
        cluster.nc(0, &etcd_request("kv/range", &json))
    };
    client.expect(&[("SET a 1", "+OK")]);
    let revision: u64 = field(&cluster, "raft_last_applied").parse().unwrap();
    cluster.terminate(0);
    cluster.cut_power(0);
    restarted(&mut cluster).expect(&[("GET a", "1")]);
    assert_eq!(metrics(&cluster, 0)["raftkv_unclean_start"], 0.0);
    assert!(range(&cluster, revision).contains(r#""value":"MQ==""#));

    Resp::connect(&cluster, 0).expect(&[("SET a 2", "+OK")]);
    cluster.kill(0);
    restarted(&mut cluster).expect(&[("GET a", "2")]);
    cluster.await_log(0, "did not stop cleanly");
    assert_eq!(metrics(&cluster, 0)["raftkv_unclean_start"], 1.0);
    assert!(range(&cluster, revision).contains("compacted"));
}

#[test]
fn a_node_with_a_full_disk_syncs_every_write() {
    let (cluster, mut client) = started(1);
    client.expect(&[("SET a 1", "+OK"), ("SET b 1", "+OK")]);
    cluster.machine(0).disk.borrow().write_in_place();
    cluster.machine(0).disk.borrow().set_full(true);
    cluster.await_log(0, "because the disk is nearly full");
    client.expect(&[("DEL a", ":1")]);
    assert!(is_synced(&cluster));
    cluster.machine(0).disk.borrow().set_full(false);
    await_condition("space", || field(&cluster, "appendfsync_in_force") == "everysec");
    wake_tail(&mut client);
    client.expect(&[("DEL b", ":1")]);
    assert!(!is_synced(&cluster));
}
