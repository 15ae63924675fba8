//! Nodes that have yet to meet the other members, or to hear that they are none any more.

mod rebuilds;

use crate::support::processes::{Cluster, sleep, unix_time};
use crate::support::resp::Resp;
use std::time::Duration;

#[test]
fn a_transaction_at_a_starting_node_is_taken_by_a_leader_with_less_memory() {
    let mut cluster = Cluster::start(3, &["--memory-limit", "96MiB", "--election", "2s"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let (node, others) = ((leader + 1) % 3, [leader, (leader + 2) % 3]);
    cluster.kill(node);
    cluster.set_flags(node, &["--memory-limit", "1GiB", "--election", "2s"]);
    others.into_iter().for_each(|it| cluster.pause(it));
    cluster.start_node(node);
    let mut client = Resp::connect(&cluster, node);
    client.send_at_once(&["MULTI", "INCR n", "EXEC"]);
    sleep(Duration::from_millis(100));
    others.into_iter().for_each(|it| cluster.resume(it));
    assert_eq!([(); 3].map(|()| client.hear()), ["+OK", "+QUEUED", "[:1]"]);
}

#[test]
fn a_node_may_append_before_it_has_met_the_member_with_the_least_memory() {
    let mut cluster = Cluster::start(3, &["--memory-limit", "1GiB", "--election", "2s"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let (node, small) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.kill(small);
    cluster.set_flags(small, &["--memory-limit", "96MiB", "--election", "2s"]);
    cluster.start_node(small);
    sleep(Duration::from_secs(2));
    cluster.kill(small);
    cluster.kill(node);
    cluster.start_node(node);
    let mut client = Resp::connect(&cluster, node);
    let queue = [("MULTI", "+OK"), ("APPEND a y", "+QUEUED"), ("APPEND a z", "+QUEUED")];
    for select in ["SELECT 0", "SELECT 1"] {
        client.expect(&[(select, "+OK"), ("APPEND a x", ":1")]);
        client.expect(&queue);
        client.expect(&[("EXEC", "[:2 :3]")]);
    }
    client.send(&["APPEND", "", "x"]);
    assert_eq!(client.hear(), ":1");
    client.expect(&queue);
    cluster.start_node(small);
    sleep(Duration::from_secs(2));
    client.expect(&[("EXEC", "[:4 :5]"), ("GET a", "xyzyz")]);
}

#[test]
fn a_removed_node_that_no_leader_tells_learns_it_from_a_follower() {
    let cluster = Cluster::start(3, &[]);
    cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("RAFT TRANSFER raft-0", "+OK")]);
    cluster.delay_link(0, 2, Duration::from_secs(600));
    client.expect(&[("RAFT REMOVE raft-2", "+OK")]);
    let began = unix_time();
    cluster.await_log(2, "raft-2 was removed from the cluster");
    assert!(unix_time() - began < Duration::from_secs(2), "{:?}", unix_time() - began);
}
