//! How long things take on slow disks, and around long turns.

use crate::support::processes::{Cluster, await_condition, sleep, unix_time};
use crate::support::resp::Resp;
use crate::world::MS;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_leader_that_hangs_after_a_long_turn_is_replaced_as_fast_as_ever() {
    let cluster = Cluster::start(3, &["--memory-limit", "1GiB"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, (leader + 1) % 3);
    client.expect(&[(&format!("SET large {}", "x".repeat(24 << 20)), "+OK"), ("INCR n", ":1")]);
    cluster.await_same_applied();
    sleep(SECOND / 10);
    cluster.pause(leader);
    let began = unix_time();
    client.expect(&[("INCR n", ":2")]);
    assert!(unix_time() - began < SECOND, "{:?}", unix_time() - began);
}

#[test]
fn a_renewal_that_waits_behind_a_long_script_keeps_its_lease() {
    for size in [1, 3] {
        let cluster = Cluster::start(size, &[]);
        let leader = cluster.await_voters(&Vec::from_iter(0..size));
        let [mut busy, mut owner] =
            [leader, (leader + 1) % size].map(|it| Resp::connect(&cluster, it));
        owner.expect(&[("LEASE GRANT 2 7", ":7")]);
        cluster.machine(leader).cpu_step.set(500);
        busy.send(&["EVAL", "while true do end", "0"]);
        sleep(SECOND);
        owner.expect(&[("LEASE KEEPALIVE 7", ":2")]);
        assert!(busy.hear().contains("takes too long"));
        sleep(SECOND);
        owner.expect(&[("LEASE KEEPALIVE 7", ":2")]);
    }
}

#[test]
fn equally_slow_disks_keep_their_leader_and_end_a_lease_on_time() {
    let cluster = Cluster::start(3, &["--election", "1s"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    (0..3).for_each(|node| cluster.machine(node).disk_latency.set(50 * MS));
    let (mut client, began) = (Resp::connect(&cluster, leader), unix_time());
    client.expect(&[("LEASE GRANT 5 7", ":7"), ("SET lock 1 LEASE 7", "+OK")]);
    await_condition("the end of the lease", || client.ask("SET lock 2 NX") == "+OK");
    assert!((5 * SECOND..6 * SECOND).contains(&(unix_time() - began)), "{:?}", unix_time() - began);
    assert_eq!(cluster.await_leader(), leader);
}

#[test]
fn an_idle_single_node_wakes_once_per_heartbeat_and_keeps_its_times() {
    let cluster = Cluster::start(1, &[]);
    let [mut client, mut listener] =
        [cluster.await_leader(); 2].map(|it| Resp::connect(&cluster, it));
    client.expect(&[("LEASE GRANT 20 7", ":7"), ("SET lock 1 LEASE 7", "+OK")]);
    let began = unix_time();
    listener.send_line("BLPOP jobs 15");
    sleep(2 * SECOND);
    let turns = cluster.turns(0);
    sleep(10 * SECOND);
    assert!(cluster.turns(0) - turns <= 201, "{}", cluster.turns(0) - turns);
    listener.hear();
    let waited = unix_time() - began;
    assert!((15 * SECOND..15 * SECOND + SECOND / 10).contains(&waited), "{waited:?}");
    sleep(4 * SECOND);
    client.expect(&[("EXISTS lock", ":1")]);
    sleep(2 * SECOND);
    client.expect(&[("EXISTS lock", ":0")]);
}

#[test]
fn a_long_script_takes_nothing_from_the_timeout_of_the_next_command() {
    let cluster = Cluster::start(1, &["--script-timeout", "1s"]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    cluster.machine(0).cpu_step.set(500);
    let began = unix_time();
    let said = client.pipeline(&["EVAL repeat\tuntil(false) 0", "BLPOP jobs 0.8"]);
    assert!(said[0].contains("takes too long") && said[1].starts_with("(nil"), "{said:?}");
    assert!(unix_time() - began >= SECOND * 18 / 10, "{:?}", unix_time() - began);
}
