//! `--lease-reads` with real processes, clocks and pauses.

use crate::support::processes::http::metrics;
use crate::support::processes::{Cluster, QUICK, await_condition};
use crate::support::resp::Resp;
use std::io::{BufRead, BufReader, Write};

const ON: [&str; 2] = ["--lease-reads", "on"];

/// Reads `key` until the node's lease has answered such a read.
fn await_lease(cluster: &Cluster, node: usize, key: &str, value: &str) {
    let lease_reads = || metrics(cluster, node)["raftkv_lease_reads_total"];
    let (before, mut client) = (lease_reads(), Resp::connect(cluster, node));
    await_condition("a read by the lease", || {
        assert_eq!(client.ask(&format!("GET {key}")), value);
        lease_reads() > before
    });
}

fn is_stopped(cluster: &Cluster, node: usize) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.process_id(node)));
    status.expect("the process exists").contains("(stopped)")
}

/// Promise: Lease reads are linearizable, within the allowed drift of clocks.
#[test]
fn a_paused_leader_does_not_answer_from_its_old_lease() {
    let cluster = Cluster::start(3, &[&QUICK[..], &ON].concat());
    // The order in which the resumed node reads its sockets is not certain.
    for key in ["a", "b", "c"] {
        let old = cluster.await_leader();
        assert_eq!(Resp::connect(&cluster, old).ask(&format!("SET {key} 1")), "+OK");
        let mut reader = BufReader::new(cluster.connect(old));
        await_lease(&cluster, old, key, "1");
        cluster.pause(old);
        await_condition("the pause", || is_stopped(&cluster, old));
        // This socket becomes readable first, so the node reads it before it hears of the election.
        reader.get_mut().write_all(b"GET ").expect("it is sent");

        let new = cluster.await_leader_among(&[(old + 1) % 3, (old + 2) % 3]);
        assert_eq!(Resp::connect(&cluster, new).ask(&format!("SET {key} 2")), "+OK");
        reader.get_mut().write_all(format!("{key}\r\n").as_bytes()).expect("it is sent");
        cluster.resume(old);
        let mut reply = String::new();
        reader.read_line(&mut reply).expect("it answers");
        if !reply.starts_with('-') {
            reader.read_line(&mut reply).expect("the value follows");
            assert_eq!(reply, "$1\r\n2\r\n");
        }
    }
}

/// Promise: Lease reads are linearizable, within the allowed drift of clocks.
#[test]
fn a_paused_follower_does_not_answer_from_its_old_lease() {
    let cluster = Cluster::start(3, &["--lease-reads", "all", "--election", "2s"]);
    let leader = cluster.await_leader();
    let (holder, mut writer) = ((leader + 1) % 3, Resp::connect(&cluster, leader));
    assert_eq!(writer.ask("SET k 1"), "+OK");
    await_lease(&cluster, holder, "k", "1");
    let mut reader = Resp::connect(&cluster, holder);
    assert_eq!(reader.ask("GET k"), "1");
    cluster.pause(holder);
    await_condition("the pause", || is_stopped(&cluster, holder));
    assert_eq!(writer.ask("SET k 2"), "+OK");
    reader.send_line("GET k");
    cluster.resume(holder);
    assert_eq!(reader.hear(), "2");
}

#[test]
fn the_next_leader_has_a_lease_after_a_stop_and_after_a_kill() {
    let mut cluster = Cluster::start(3, &[&QUICK[..], &ON].concat());
    let first = cluster.await_leader();
    assert_eq!(Resp::connect(&cluster, first).ask("SET k 1"), "+OK");
    await_lease(&cluster, first, "k", "1");
    cluster.terminate(first);
    cluster.start_node(first);
    let second = cluster.await_leader();
    await_lease(&cluster, second, "k", "1");
    cluster.kill(second);
    await_lease(&cluster, cluster.await_leader(), "k", "1");
}

#[test]
fn a_leader_has_no_lease_if_its_followers_lack_the_flag() {
    let mut cluster = Cluster::stopped(3, &["--heartbeat", "20ms"]);
    for node in 0..3 {
        let mut command = cluster.command(node);
        // Only the first node ever campaigns.
        command.args(if node == 0 { ON } else { ["--election", "1h"] });
        cluster.start_command(node, command);
    }
    assert_eq!(cluster.await_leader(), 0);
    let mut client = Resp::connect(&cluster, 0);
    for _ in 0..200 {
        assert_eq!(client.ask("SET k 1"), "+OK");
        assert_eq!(client.ask("GET k"), "1");
    }
    assert_eq!(metrics(&cluster, 0)["raftkv_lease_reads_total"], 0.0);
}
