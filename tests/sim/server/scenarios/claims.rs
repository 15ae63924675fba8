//! A follower claims a pop before it replies. After a push, the leader's answer reaches it in two round
//! trips, and its claim commits in one or two more.

use super::blocking::{ROUND_TRIP, registered};
use super::deliveries::{LONG_SILENCE, await_reply, distant_nodes};
use crate::support::processes::{Cluster, QUICK, STEADY, sleep};
use crate::support::resp::Resp;

/// Promise: An element is not lost to a waiting client that has left, or whose node has failed.
#[test]
fn the_elements_of_clients_that_leave_during_the_claim_return_in_their_order() {
    let (cluster, [_, follower, other], mut writer) = distant_nodes(&STEADY);
    for quarters in 0..10 {
        let waiters = [follower, other, follower].map(|at| registered(&cluster, at, "BLPOP l 0"));
        writer.send_at_once(&["RPUSH l a b c", "EXPIREAT l 9000000000"]);
        sleep(ROUND_TRIP * quarters / 4);
        drop(waiters);
        assert_eq!([writer.hear(), writer.hear()][0], ":3");
        sleep(10 * ROUND_TRIP);
        let found = writer.pipeline(&["LRANGE l 0 -1", "EXPIRETIME l", "DEL l"]);
        assert_eq!(found[..2], ["[a b c]", ":9000000000"], "{quarters}");
    }
}

/// Promise: An acknowledged pop is never undone, unless its queue is protected.
#[test]
fn a_claimed_pop_waits_for_its_frozen_node_which_then_sends_or_returns_it() {
    let (cluster, [_, follower, _], mut writer) = distant_nodes(&QUICK);
    let [mut waiter, leaving] = [(); 2].map(|()| registered(&cluster, follower, "BLPOP l 0"));
    writer.send_line("RPUSH l a b");
    sleep(ROUND_TRIP * 11 / 4);
    cluster.pause(follower);
    drop(leaving);
    sleep(2 * LONG_SILENCE);
    assert_eq!([writer.hear(), writer.ask("LLEN l")], [":2", ":0"]);
    cluster.resume(follower);
    assert_eq!(waiter.hear(), "[l a]");
    await_reply(&mut writer, "LRANGE l 0 -1", "[b]");
}

/// Promise: An acknowledged pop is never undone, unless its queue is protected.
#[test]
fn a_node_that_claims_too_late_does_not_send_its_reply() {
    for clean_up in ["PING", "DEL l", "FLUSHALL"] {
        let (cluster, [_, follower, _], mut writer) = distant_nodes(&QUICK);
        let mut waiter = registered(&cluster, follower, "BLPOP l 0");
        writer.send_line("RPUSH l a");
        // The leader's answer is on its way.
        sleep(ROUND_TRIP * 7 / 4);
        cluster.pause(follower);
        assert_eq!(writer.hear(), ":1");
        await_reply(&mut writer, "LPOP l", "a");
        writer.ask(clean_up);
        cluster.resume(follower);
        let error = waiter.hear();
        assert!(error.starts_with("-INDETERMINATE"), "{clean_up}: {error}");
    }
}

/// Promise: A blocked client misses no element, and no leader change ends its wait.
#[test]
fn a_claim_outlasts_its_leader() {
    for quarters in [7, 9, 11] {
        let (mut cluster, [leader, follower, other], mut writer) = distant_nodes(&QUICK);
        let mut waiter = registered(&cluster, follower, "BLPOP l 0");
        writer.send_line("RPUSH l a b");
        sleep(ROUND_TRIP * quarters / 4);
        cluster.cut_power(leader);
        assert_eq!(waiter.hear(), "[l a]", "{quarters}");
        sleep(LONG_SILENCE);
        Resp::connect(&cluster, other).expect(&[("LRANGE l 0 -1", "[b]")]);
    }
}

#[test]
fn a_node_that_stops_during_a_claim_sends_the_reply_first() {
    let (mut cluster, [_, follower, _], mut writer) = distant_nodes(&STEADY);
    let mut waiter = registered(&cluster, follower, "BLPOP l 0");
    writer.send_line("RPUSH l a");
    sleep(ROUND_TRIP * 9 / 4);
    assert!(cluster.terminate(follower).success());
    assert_eq!(waiter.hear(), "[l a]");
    assert_eq!(cluster.inspect(cluster.await_leader(), has_open_deliveries), Some(false));
}

fn has_open_deliveries(node: &raftkv_node::Node) -> bool {
    node.machine().has_open_deliveries()
}

/// Promise: An acknowledged pop is never undone, unless its queue is protected.
#[test]
fn a_single_node_that_is_killed_with_its_reply_keeps_the_pop_done() {
    let mut cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let mut writer = Resp::connect(&cluster, 0);
    let mut waiter = registered(&cluster, 0, "BLPOP l 0");
    cluster.slow_syncs(0, ROUND_TRIP);
    writer.send_line("RPUSH l a");
    assert_eq!(waiter.hear(), "[l a]");
    assert_eq!(cluster.inspect(0, has_open_deliveries), Some(true), "the reply has come first");
    cluster.cut_power(0);
    cluster.start_node(0);
    sleep(LONG_SILENCE);
    Resp::connect(&cluster, 0).expect(&[("LLEN l", ":0")]);
    assert_eq!(cluster.inspect(0, has_open_deliveries), Some(false));
}
