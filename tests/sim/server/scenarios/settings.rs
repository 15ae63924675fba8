//! The settings of the cluster travel through the log.

use crate::support::processes::{Cluster, await_condition, unix_time};
use crate::support::resp::Resp;
use std::time::Duration;

fn policy(cluster: &Cluster, node: usize) -> String {
    Resp::connect(cluster, node).pipeline(&["DBSIZE", "CONFIG GET maxmemory-policy"]).remove(1)
}

#[test]
fn a_setting_outlasts_all_processes_until_its_flag_changes() {
    let mut cluster = Cluster::start(3, &["--snapshot-log-bytes", "16KiB"]);
    let follower = (cluster.await_voters(&[0, 1, 2]) + 1) % 3;
    let mut client = Resp::connect(&cluster, follower);
    client.expect(&[("CONFIG SET maxmemory-policy allkeys-lru", "+OK"), ("SAVE", "+OK")]);
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.start_node(node));
    for node in 0..3 {
        assert_eq!(policy(&cluster, node), "[maxmemory-policy allkeys-lru]");
    }
    for node in 0..3 {
        cluster.terminate(node);
        cluster.set_flags(node, &["--maxmemory-policy", "volatile-ttl"]);
        cluster.start_node(node);
        cluster.await_same_applied();
    }
    await_condition("the new flag to hold", || {
        (0..3).all(|node| policy(&cluster, node) == "[maxmemory-policy volatile-ttl]")
    });
}

#[test]
fn without_a_majority_no_setting_changes() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, (leader + 1) % 3);
    client.ask("DBSIZE");
    cluster.kill(leader);
    cluster.kill((leader + 2) % 3);
    let change = "CONFIG SET timeout 77 maxmemory-policy allkeys-lru";
    assert!(client.ask(change).starts_with('-'));
    let mut client = Resp::connect(&cluster, (leader + 1) % 3);
    assert!(client.pipeline(&["MULTI", change, "EXEC"])[2].starts_with("[-CLUSTERDOWN"));
    Resp::connect(&cluster, (leader + 1) % 3).expect(&[
        ("CONFIG GET timeout", "[timeout 0]"),
        ("CONFIG GET maxmemory-policy", "[maxmemory-policy noeviction]"),
    ]);
}

#[test]
fn notifications_begin_with_the_next_entry_and_wait_for_no_tick_at_a_follower() {
    let cluster = Cluster::start(3, &["--election", "2s"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let follower = (leader + 1) % 3;
    let [mut writer, mut listener] = [leader, follower].map(|it| Resp::connect(&cluster, it));
    listener.ask("SUBSCRIBE __keyevent@0__:set");
    cluster.pause(follower);
    writer.pipeline(&["SET before 1", "CONFIG SET notify-keyspace-events E$", "SET after 1"]);
    cluster.resume(follower);
    assert_eq!(listener.hear(), "[message __keyevent@0__:set after]");
    for _ in 0..20 {
        writer.ask("SET later 1");
        let answered = unix_time();
        assert_eq!(listener.hear(), "[message __keyevent@0__:set later]");
        assert!(unix_time() - answered < Duration::from_millis(1));
    }
}
