//! `CLIENT PAUSE` holds at all nodes once it has said `OK`.

use crate::support::processes::http::{etcd_call, etcd_request};
use crate::support::processes::{Cluster, sleep, unix_time};
use crate::support::resp::Resp;
use std::io::{Read, Write};
use std::time::Duration;

const PUT: &str = r#"{"key":"ZQ==","value":"MQ=="}"#;
const LONG_ENOUGH: Duration = Duration::from_secs(10);

/// A cluster, its leader, and an operator at the next node.
fn start() -> (Cluster, usize, Resp) {
    let cluster = Cluster::start(3, &[]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let operator = Resp::connect(&cluster, (leader + 1) % 3);
    (cluster, leader, operator)
}

fn send_increment(cluster: &Cluster, node: usize) -> Resp {
    let mut client = Resp::connect(cluster, node);
    client.send(&["INCR", "n"]);
    client
}

/// Promise: After the `OK` of `CLIENT PAUSE`, no client of any node or protocol writes.
#[test]
fn a_pause_holds_the_writes_of_all_nodes_until_any_node_ends_it() {
    let (cluster, leader, mut operator) = start();
    operator.expect(&[("CLIENT PAUSE 600000 WRITE", "+OK")]);
    let writers = [0, 1, 2].map(|node| send_increment(&cluster, node));
    for node in 0..3 {
        assert!(is_put_refused(&cluster, node));
        assert!(etcd_call(&cluster, node, "kv/range", r#"{"key":"ZQ=="}"#).contains("revision"));
    }
    sleep(LONG_ENOUGH);
    operator.expect(&[("DBSIZE", ":0")]);
    Resp::connect(&cluster, leader).expect(&[("CLIENT UNPAUSE", "+OK")]);
    assert!(!is_put_refused(&cluster, (leader + 2) % 3));
    assert!(writers.into_iter().all(|mut it| it.hear().starts_with(':')));
    operator.expect(&[("GET n", "3")]);
}

fn is_put_refused(cluster: &Cluster, node: usize) -> bool {
    let (mut stream, mut answer) = (cluster.connect(node), String::new());
    stream.write_all(etcd_request("kv/put", PUT).as_bytes()).expect("the node reads");
    stream.read_to_string(&mut answer).expect("the node answers");
    answer.contains("too many requests")
}

#[test]
fn a_pause_of_all_commands_holds_the_reads_of_other_nodes_for_its_time() {
    let (cluster, leader, mut operator) = start();
    let began = unix_time();
    let said = operator.pipeline(&["MULTI", "INCR n", "CLIENT PAUSE 3000 ALL", "PING", "EXEC"]);
    assert_eq!(said[4], "[:1 +OK +PONG]");
    Resp::connect(&cluster, leader).expect(&[("GET n", "1")]);
    assert!(unix_time() - began >= Duration::from_secs(3));
}

#[test]
fn a_pause_says_ok_only_after_the_writes_in_flight() {
    let (cluster, leader, mut operator) = start();
    (0..3).for_each(|node| cluster.slow_syncs(node, Duration::from_millis(100)));
    let mut writer = send_increment(&cluster, (leader + 2) % 3);
    sleep(Duration::from_millis(10));
    operator.expect(&[("CLIENT PAUSE 600000 WRITE", "+OK"), ("GET n", "1")]);
    assert_eq!(writer.hear(), ":1");
}

#[test]
fn a_pause_holds_blocked_clients_that_write_and_lets_leases_live() {
    let (cluster, leader, mut operator) = start();
    for line in
        ["XGROUP CREATE s g $ MKSTREAM", "XADD s 1-1 a 1", "XREADGROUP GROUP g old STREAMS s >"]
    {
        assert!(!operator.ask(line).starts_with('-'), "{line}");
    }
    operator.expect(&[("LEASE GRANT 3 7", ":7"), ("SET lock 1 LEASE 7", "+OK")]);
    let [mut claimer, mut first, mut second] =
        [0, 1, 2].map(|distance| Resp::connect(&cluster, (leader + distance) % 3));
    claimer.send_line("XREADGROUP GROUP g new BLOCK 0 CLAIM 2000 STREAMS s >");
    for waiter in [&mut first, &mut second] {
        waiter.send_line("BLPOP q 0");
        sleep(Duration::from_millis(100));
    }
    operator.expect(&[("CLIENT PAUSE 600000 WRITE", "+OK")]);
    for _ in 0..6 {
        sleep(Duration::from_secs(1));
        assert!(!operator.ask("LEASE KEEPALIVE 7").starts_with('-'));
    }
    operator.expect(&[("XPENDING s g", "[:1 1-1 1-1 [[old 1]]]"), ("GET lock", "1")]);
    operator.expect(&[("CLIENT UNPAUSE", "+OK")]);
    assert!(claimer.hear().contains("1-1"));
    sleep(Duration::from_secs(1));
    operator.expect(&[("RPUSH q a b", ":2")]);
    assert_eq!([first.hear(), second.hear()], ["[q a]", "[q b]"]);
}

#[test]
fn a_pause_fails_without_a_member() {
    let (mut cluster, leader, mut operator) = start();
    let third = (leader + 2) % 3;
    cluster.pause(third);
    let said = operator.ask("CLIENT PAUSE 600000 WRITE");
    assert!(said.starts_with(&format!("-INDETERMINATE raft-{third} did not")), "{said}");
    assert!(operator.ask("CLIENT UNPAUSE").starts_with("-INDETERMINATE"));
    cluster.resume(third);
    assert_eq!(send_increment(&cluster, third).hear(), ":1");
    cluster.kill(third);
    sleep(Duration::from_millis(100));
    let said = operator.ask("CLIENT PAUSE 600000 WRITE");
    assert!(said.starts_with("-ERR") && said.ends_with("nothing was done"), "{said}");
    operator.expect(&[("INCR n", ":2")]);
}

#[test]
fn a_node_that_starts_during_a_pause_takes_no_write() {
    for loses_disk in [false, true] {
        for distance in [0, 2] {
            let (mut cluster, leader, mut operator) = start();
            let node = (leader + distance) % 3;
            operator.expect(&[("CLIENT PAUSE 600000 WRITE", "+OK")]);
            cluster.kill(node);
            if loses_disk {
                cluster.machine(node).replace_disk();
            }
            cluster.start_node(node);
            let mut writer = send_increment(&cluster, node);
            sleep(LONG_ENOUGH);
            operator.expect(&[("DBSIZE", ":0")]);
            operator.expect(&[("CLIENT UNPAUSE", "+OK")]);
            assert_eq!(writer.hear(), ":1");
        }
    }
}
