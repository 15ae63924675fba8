//! What clients get from a node that is starting, or that has stalled.

use crate::support::processes::{Cluster, QUICK, await_condition, sleep, unix_time};
use crate::support::resp::Resp;
use std::io::{Read, Write};
use std::time::Duration;

/// A cluster, its leader and a follower.
fn start() -> (Cluster, usize, usize) {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_voters(&[0, 1, 2]);
    (cluster, leader, (leader + 1) % 3)
}

fn assert_refused(client: &mut Resp, command: &str, error: &str) {
    let said = client.ask(command);
    assert!(said.starts_with(error), "{command}: {said}");
}

#[test]
fn a_starting_node_asks_for_the_password_of_its_log_or_its_flag_and_says_why_it_waits() {
    for has_disk in [true, false] {
        let (mut cluster, _, node) = start();
        Resp::connect(&cluster, node).expect(&[("CONFIG SET requirepass secret", "+OK")]);
        (0..3).for_each(|it| cluster.kill(it));
        if !has_disk {
            cluster.machine(node).replace_disk();
            cluster.set_flags(node, &["--requirepass", "secret"]);
        }
        cluster.start_node(node);
        let mut client = Resp::connect(&cluster, node);
        for command in ["INFO", "CONFIG SET maxmemory 1", "SUBSCRIBE news", "SHUTDOWN"] {
            assert_refused(&mut client, command, "-NOAUTH");
        }
        assert_refused(&mut client, "AUTH newer", "-LOADING");
        client.expect(&[("AUTH secret", "+OK")]);
        assert!(client.ask("INFO").contains("redis_version:"));
        assert!(!client.ask("WHY").starts_with('-'));
        assert_refused(&mut client, "CONFIG SET maxmemory 1", "-CLUSTERDOWN");
    }
}

/// Promise: A change of users holds everywhere once it is acknowledged, also at a starting node, and
/// fails only what it forbids.
#[test]
fn a_node_that_has_missed_the_password_does_nothing_without_it() {
    for command in [
        "CONFIG SET timeout 1",
        "SCRIPT FLUSH",
        "MONITOR",
        "CLIENT PAUSE 1",
        "SHUTDOWN",
        "ACL LIST",
        "SUBSCRIBE a",
    ] {
        let (mut cluster, leader, node) = start();
        cluster.kill(node);
        Resp::connect(&cluster, leader).expect(&[("CONFIG SET requirepass secret", "+OK")]);
        cluster.start_node(node);
        let [mut anonymous, mut known] = [node; 2].map(|it| Resp::connect(&cluster, it));
        known.send_at_once(&["AUTH secret", "INCR n"]);
        assert_refused(&mut anonymous, command, "-NOAUTH");
        assert_eq!([known.hear(), known.hear()], ["+OK", ":1"]);
    }
}

#[test]
fn a_node_with_a_new_disk_holds_a_message_until_it_can_deliver_it() {
    let (mut cluster, leader, node) = start();
    let mut listener = Resp::connect(&cluster, leader);
    listener.ask("SUBSCRIBE news");
    cluster.kill(node);
    cluster.machine(node).replace_disk();
    cluster.set_flags(node, &[&QUICK[..], &["--request-timeout", "20s"]].concat());
    cluster.start_node(node);
    Resp::connect(&cluster, node).expect(&[("PUBLISH news a", ":1")]);
    assert_eq!(listener.hear(), "[message news a]");
}

#[test]
fn a_held_write_ends_with_its_client_and_a_held_subscriber_misses_nothing_silently() {
    let (mut cluster, leader, node) = start();
    cluster.kill(node);
    let others = cluster.running();
    others.iter().for_each(|it| cluster.pause(*it));
    cluster.start_node(node);
    let [mut writer, mut listener] = [node; 2].map(|it| Resp::connect(&cluster, it));
    writer.send(&["SET", "late", "1"]);
    listener.send(&["SUBSCRIBE", "news"]);
    sleep(Duration::from_millis(600));
    drop(writer);
    sleep(Duration::from_millis(100));
    cluster.pause(node);
    others.iter().for_each(|it| cluster.resume(*it));
    Resp::connect(&cluster, leader).expect(&[("PUBLISH news a", ":0")]);
    cluster.resume(node);
    assert!(listener.hear().starts_with("-LOADING") && listener.is_over());
    Resp::connect(&cluster, node).expect(&[("EXISTS late", ":0")]);
}

#[test]
fn a_subscriber_that_a_starting_node_reads_late_misses_nothing_silently() {
    let (mut cluster, leader, node) = start();
    cluster.kill(node);
    cluster.start_node(node);
    cluster.pause(node);
    let mut listener = Resp::connect(&cluster, node);
    listener.send(&["SUBSCRIBE", "news"]);
    sleep(Duration::from_millis(10));
    Resp::connect(&cluster, leader).expect(&[("PUBLISH news a", ":0")]);
    sleep(Duration::from_millis(100));
    cluster.resume(node);
    assert!(listener.hear().starts_with("-LOADING") && listener.is_over());
}

/// Promise: A node without space for its log acknowledges nothing, and closes its clients after
/// `--request-timeout`.
#[test]
fn a_follower_with_a_full_disk_closes_its_clients_but_answers_operators_and_stale_reads() {
    let (cluster, leader, node) = start();
    let [mut subscriber, mut worker, mut idle, mut stale] =
        [node; 4].map(|it| Resp::connect(&cluster, it));
    subscriber.ask("SUBSCRIBE news");
    worker.send_line("BLPOP jobs 0");
    idle.expect(&[("SET a 1", "+OK"), ("GET a", "1")]);
    stale.expect(&[("READONLY", "+OK")]);
    cluster.machine(node).disk.borrow().set_full(true);
    let mut writer = Resp::connect(&cluster, leader);
    for _ in 0..4 {
        writer.expect(&[(&format!("SET ballast {}", "x".repeat(1 << 20)), "+OK")]);
    }
    assert!(subscriber.is_over() && worker.is_over() && idle.is_over());
    stale.expect(&[("GET a", "1")]);
    let mut late = Resp::connect(&cluster, node);
    assert!(late.ask("WHY").contains("disk"));
    assert_refused(&mut late, "BLPOP jobs 0", "-LOADING");
    assert!(late.is_over());
    assert_refused(&mut Resp::connect(&cluster, node), "PING", "-LOADING");
    let replicas = |at| Resp::connect(&cluster, at).ask("SENTINEL REPLICAS mymaster");
    let all_list_as_down = |count| (0..3).all(|at| replicas(at).matches("s_down").count() == count);
    await_condition("sentinels to notice the stall", || all_list_as_down(1));
    cluster.machine(node).disk.borrow().set_full(false);
    await_condition("sentinels to notice its end", || all_list_as_down(0));
    await_condition("the node to serve", || Resp::connect(&cluster, node).ask("GET a") == "1");
}

/// Promise: A node without space for its log acknowledges nothing, and closes its clients after
/// `--request-timeout`.
#[test]
fn a_leader_without_space_for_its_log_leaves_no_client_waiting() {
    for size in [1, 3] {
        let cluster = Cluster::start(size, &["--request-timeout", "1s"]);
        let leader = cluster.await_voters(&Vec::from_iter(0..size));
        let [mut writer, mut reader] = [leader; 2].map(|it| Resp::connect(&cluster, it));
        reader.expect(&[("SET a 1", "+OK")]);
        cluster.machine(leader).disk.borrow().set_full(true);
        // A full disk refuses growth, so only deletes use up the reserve of the log.
        let ballast = format!("DEL {}", "b".repeat(16 << 10));
        (0..256).for_each(|_| writer.send_line(&ballast));
        cluster.await_log(leader, "its disk is full, and it acknowledges nothing");
        let full_at = unix_time();
        reader.send_line("GET a");
        cluster.await_log(leader, "closes its clients");
        let waited = unix_time() - full_at;
        assert!(waited < Duration::from_millis(1200), "{waited:?} with {size} nodes");
        let refusal = "-LOADING this node has no disk space";
        assert_refused(&mut Resp::connect(&cluster, leader), "GET a", refusal);
        if size == 1 {
            let mut etcd = cluster.connect(leader);
            let range =
                "POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: 14\r\n\r\n";
            etcd.write_all(format!(r#"{range}{{"key":"YQ=="}}"#).as_bytes()).unwrap();
            let mut status = [0; 12];
            etcd.read_exact(&mut status).unwrap();
            assert_eq!(String::from_utf8_lossy(&status), "HTTP/1.1 503");
        }
        await_condition("the clients to be closed", || {
            let clients = Resp::connect(&cluster, leader).ask("INFO clients");
            clients.contains("connected_clients:1\r")
        });
        cluster.machine(leader).disk.borrow().set_full(false);
        await_condition("the node to serve", || {
            Resp::connect(&cluster, leader).ask("GET a") == "1"
        });
    }
}

#[test]
fn a_follower_takes_the_leaders_snapshot_as_soon_as_its_disk_has_space_again() {
    let mut cluster = Cluster::start(3, &["--snapshot-log-bytes", "16KiB"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let node = (leader + 1) % 3;
    cluster.kill(node);
    let mut writer = Resp::connect(&cluster, leader);
    for _ in 0..40 {
        writer.expect(&[(&format!("SET ballast {}", "x".repeat(32 << 10)), "+OK")]);
        sleep(Duration::from_millis(100));
    }
    cluster.start_node(node);
    cluster.machine(node).disk.borrow().set_full(true);
    cluster.await_log(node, "no space for");
    cluster.machine(node).disk.borrow().set_full(false);
    let freed_at = unix_time();
    cluster.await_same_applied();
    let took = unix_time() - freed_at;
    assert!(took < Duration::from_secs(1), "{took:?}");
}

#[test]
fn a_starting_node_without_a_leader_closes_the_workers_that_would_exit_at_an_error() {
    let mut cluster = Cluster::start(3, &["--protect-queues", "celery"]);
    cluster.await_voters(&[0, 1, 2]);
    (0..3).for_each(|it| cluster.kill(it));
    cluster.start_node(0);
    let mut worker = Resp::connect(&cluster, 0);
    worker.expect(&[("CLIENT SETINFO LIB-NAME redis-py", "+OK")]);
    worker.send_line("BRPOP celery 1");
    assert!(worker.is_over());
}

#[test]
fn a_single_node_accepts_its_first_login_once_it_leads() {
    let cluster = Cluster::start(1, &["--requirepass", "secret"]);
    let said = Resp::connect(&cluster, 0).pipeline(&["AUTH secret", "ROLE"]);
    assert!(said[1].starts_with("[master "), "{said:?}");
}
