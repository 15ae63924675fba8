//! A long request on a slow link is awaited, and one to a silent server is not.

use crate::support::link::Link;
use crate::support::processes::{Cluster, STEADY, await_condition};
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
