//! A long request is awaited on a slow link and at a slow leader, until another server leads.

use crate::support::link::Link;
use crate::support::processes::{Cluster, PATIENCE, QUICK, STEADY, await_condition};
use crate::support::resp::Resp;
use raftkv::client::{Client, ClientConfig, ErrorCause};
use std::thread;
use std::time::Duration;

/// The slowest link that a client waits for needs minutes for it.
const LONG: &[u8] = &[7; 1024 * 1024];

fn started(total_timeout: Option<Duration>) -> (Cluster, Link, Client) {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let link = Link::to(cluster.address(0));
    let client = Client::new(ClientConfig {
        connect_timeout: Duration::from_secs(60),
        request_timeout: Duration::from_millis(50),
        total_timeout,
        ..ClientConfig::new([&link.address])
    });
    (cluster, link, client)
}

#[test]
fn a_request_that_is_still_on_its_way_is_not_sent_again() {
    let (_cluster, link, mut client) = started(None);
    thread::scope(|scope| {
        let put = scope.spawn(|| client.put(b"long", LONG).map(drop));
        await_condition("the request", || link.stalled() > 0);
        let connections = link.connections();
        await_condition("three timeouts", || link.connections() >= connections + 3);
        link.release();
        assert_eq!(put.join().expect("it ends"), Ok(()));
    });
    assert_eq!(link.stalled(), 1);
}

#[test]
fn a_request_that_stops_moving_ends_with_the_total_timeout() {
    let timeout = Duration::from_millis(500);
    let (_cluster, _link, mut client) = started(Some(timeout));
    let error = client.put(b"long", LONG).expect_err("the link holds it");
    assert_eq!(error.why(), &ErrorCause::TimedOut(timeout));
}

/// Its user may only write. It has a session, and a connection to the leader.
fn hasty_writer(cluster: &Cluster, servers: Vec<String>) -> Client {
    const PASSWORD: &str = "0123456789abcdef0123456789abcdef";
    let user = format!("ACL SETUSER writer on >{PASSWORD} ~* +set +session");
    assert_eq!(Resp::connect(cluster, 0).ask(&user), "+OK");
    cluster.await_same_applied();
    let mut client = Client::new(ClientConfig {
        connect_timeout: Duration::from_millis(50),
        request_timeout: Duration::from_millis(50),
        total_timeout: Some(PATIENCE),
        user: Some(("writer".to_owned(), PASSWORD.to_owned())),
        ..ClientConfig::new(servers)
    });
    client.put(b"short", b"").expect("it is written");
    client
}

/// Promise: a long write enters the log once, however slow its leader is.
#[test]
fn a_long_write_is_not_sent_again_to_a_leader_that_answers_nobody() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let link = Link::to(cluster.address(0));
    link.release();
    let mut client = hasty_writer(&cluster, vec![link.address.clone()]);
    let (connections, before) = (link.connections(), client.counts());
    cluster.pause(0);
    thread::scope(|scope| {
        let put = scope.spawn(|| client.put(b"long", LONG).map(drop));
        await_condition("three timeouts", || link.connections() >= connections + 3);
        cluster.resume(0);
        assert_eq!(put.join().expect("it ends"), Ok(()));
    });
    assert_eq!((link.stalled(), client.counts()), (1, before));
}

#[test]
fn a_long_write_leaves_a_silent_leader_for_its_successor() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut client = hasty_writer(&cluster, (0..3).map(|node| cluster.address(node)).collect());
    let leader = client.put(b"short", b"").expect("it is written").leader;
    cluster.pause(leader as usize);
    assert_ne!(client.put(b"long", LONG).expect("the others elect a leader").leader, leader);
    for node in (0..3).filter(|node| *node != leader as usize) {
        assert_eq!(Resp::connect(&cluster, node).ask("ACL LOG"), "[]");
    }
}
