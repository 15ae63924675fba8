//! A node that has started builds its search indexes anew. Who is ready meanwhile, and who leads.

use crate::support::processes::http::metrics;
use crate::support::processes::{Cluster, await_condition, sleep};
use crate::support::resp::Resp;
use std::time::Duration;

const CREATE: &str = "FT.CREATE passages PREFIX 1 p: SCHEMA text TEXT";
const BUILT: &str = "raftkv_search_index_built_ratio{index=\"passages\"}";
const REBUILDS: &str = "raftkv_problems{problem=\"index_rebuild\"}";

/// The nodes are so slow that a build takes many heartbeats. Returns the leader and the followers.
fn with_passages(size: usize, flags: &[&str]) -> (Cluster, [usize; 3]) {
    let cluster = Cluster::start(size, flags);
    let leader = cluster.await_voters(&Vec::from_iter(0..size));
    let mut client = Resp::connect(&cluster, leader);
    for key in 0..300 {
        let words: Vec<_> = (0..200).map(|word| format!("w{key}x{word}")).collect();
        client.send(&["HSET", &format!("p:{key}"), "text", &words.join(" ")]);
        assert_eq!(client.hear(), ":1");
    }
    (0..size).for_each(|node| cluster.machine(node).cpu_step.set(100));
    client.expect(&[(CREATE, "+OK")]);
    (cluster, [0, 1, 2].map(|it| (leader + it) % size))
}

fn readiness(cluster: &Cluster, node: usize) -> String {
    cluster.nc(node, "GET /readyz HTTP/1.0\r\n\r\n")
}

fn is_ready(cluster: &Cluster, node: usize) -> bool {
    readiness(cluster, node).starts_with("HTTP/1.1 200")
}

fn is_built(cluster: &Cluster, node: usize) -> bool {
    metrics(cluster, node).get(BUILT) == Some(&1.0)
}

fn await_builds(cluster: &Cluster) {
    await_condition("the builds", || cluster.running().into_iter().all(|it| is_built(cluster, it)));
}

fn await_rebuild(cluster: &Cluster, node: usize) {
    await_condition("the rebuild", || readiness(cluster, node).contains("rebuilds its search"));
}

#[test]
fn a_new_index_is_named_and_makes_no_node_unready() {
    let (cluster, [_, follower, _]) = with_passages(3, &[]);
    await_condition("the index", || metrics(&cluster, follower).contains_key(BUILT));
    assert!((0..3).all(|node| is_ready(&cluster, node)));
    let info = cluster.nc(follower, "INFO health\n");
    assert!(info.contains("health:ok") && info.contains("builds:the search index 'passages' is "));
}

#[test]
fn a_restarted_follower_is_unready_until_it_can_search() {
    let (mut cluster, [leader, follower, _]) = with_passages(3, &[]);
    await_builds(&cluster);
    cluster.terminate(follower);
    cluster.start_node(follower);
    await_rebuild(&cluster, follower);
    let said = readiness(&cluster, follower);
    assert!(said.starts_with("HTTP/1.1 503") && !said.contains("passages"), "{said}");
    assert!(cluster.nc(follower, "WHY\n").contains("the search index 'passages' is "));
    let replicas = || Resp::connect(&cluster, leader).ask("SENTINEL REPLICAS mymaster");
    assert_eq!(replicas().matches("slave,s_down").count(), 1);
    await_condition("readiness", || is_ready(&cluster, follower));
    assert!(is_built(&cluster, follower));
    await_condition("the news", || !replicas().contains("slave,s_down"));
}

#[test]
fn a_follower_that_gets_a_snapshot_is_unready_until_it_can_search() {
    let (cluster, [leader, follower, _]) = with_passages(3, &["--snapshot-log-bytes", "64KiB"]);
    await_builds(&cluster);
    cluster.pause(follower);
    let mut client = Resp::connect(&cluster, leader);
    sleep(Duration::from_secs(3));
    // That is more than the leader has in flight, and than it keeps of its log.
    for _ in 0..40 {
        client.expect(&[(&format!("SET filler {}", "x".repeat(300_000)), "+OK")]);
        sleep(Duration::from_millis(100));
    }
    cluster.resume(follower);
    await_rebuild(&cluster, follower);
    assert!(!is_ready(&cluster, follower));
    await_condition("readiness", || is_ready(&cluster, follower));
    assert!(is_built(&cluster, follower));
}

#[test]
fn a_node_that_rebuilds_leads_only_if_no_other_can() {
    for (size, kills) in [(3, false), (3, true), (2, false)] {
        let (mut cluster, nodes) = with_passages(size, &[]);
        // The lower number would campaign first.
        let mut followers = nodes[1..size].to_vec();
        followers.sort_unstable();
        await_builds(&cluster);
        cluster.terminate(followers[0]);
        cluster.start_node(followers[0]);
        await_rebuild(&cluster, followers[0]);
        if kills {
            cluster.kill(nodes[0]);
        } else {
            cluster.terminate(nodes[0]);
        }
        let successor = followers[size - 2];
        await_condition("the successor", || {
            metrics(&cluster, successor)["raftkv_elections_won_total"] > 0.0
        });
        assert!(
            size == 2 || metrics(&cluster, followers[0])["raftkv_elections_started_total"] == 0.0
        );
    }
}

#[test]
fn a_cluster_that_starts_as_a_whole_serves_its_keys_during_the_rebuild() {
    for size in [1, 3] {
        let (mut cluster, _) = with_passages(size, &[]);
        (0..size).for_each(|node| cluster.kill(node));
        (0..size).for_each(|node| cluster.start_node(node));
        await_condition("readiness", || (0..size).all(|node| is_ready(&cluster, node)));
        assert!((0..size).all(|node| metrics(&cluster, node)[REBUILDS] == 1.0));
        Resp::connect(&cluster, 0).expect(&[("EXISTS p:1", ":1")]);
        // The first node that can search makes no other one unready.
        cluster.machine(0).cpu_step.set(2);
        await_condition("the builds", || {
            assert!((0..size).all(|node| is_ready(&cluster, node)));
            (0..size).all(|node| metrics(&cluster, node)[REBUILDS] == 0.0)
        });
    }
}
