//! Reads after `READONLY` at a follower.

use crate::support::processes::{Cluster, QUICK, sleep, unix_time};
use crate::support::resp::Resp;
use std::time::Duration;

fn master_and_replica() -> (Cluster, usize, Resp, Resp) {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let [master, mut replica] = [leader, (leader + 1) % 3].map(|it| Resp::connect(&cluster, it));
    replica.expect(&[("READONLY", "+OK")]);
    (cluster, leader, master, replica)
}

#[test]
fn a_replica_shows_the_write_that_the_master_has_just_acknowledged() {
    let (_cluster, _, mut master, mut replica) = master_and_replica();
    for number in 1..=50 {
        master.ask("INCR n");
        replica.expect(&[("GET n", &number.to_string())]);
        master.ask("RPUSH l a");
        assert_eq!(replica.pipeline(&["PING", "LLEN l"])[1], format!(":{number}"));
        master.ask(&format!("SET k{number} a"));
        assert!(replica.ask("SCAN 0 COUNT 1000").contains(&format!("k{number}")));
    }
}

#[test]
fn a_read_that_waits_for_a_commit_goes_on_when_the_leader_is_lost() {
    let (mut cluster, leader, mut master, mut replica) = master_and_replica();
    master.expect(&[("SET k old", "+OK")]);
    cluster.await_same_applied();
    cluster.kill((leader + 2) % 3);
    cluster.delay_link((leader + 1) % 3, leader, Duration::from_millis(100));
    master.send_line("SET k new");
    sleep(Duration::from_millis(20));
    cluster.pause(leader);
    let began = unix_time();
    replica.expect(&[("GET k", "old")]);
    assert!((400..1100).contains(&(unix_time() - began).as_millis()));
}
