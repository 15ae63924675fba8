//! Deleted values leave the disk of a node that gets few writes, or none.

use crate::support::processes::{Cluster, PATIENCE, STEADY, await_condition, cltraft_exits};
use crate::support::resp::Resp;
use std::fs;
use std::time::{Duration, Instant};

const SECRET: &str = "erase-me-on-request";
/// Four of the node's checks.
const PURGE_TIME: Duration = Duration::from_secs(40);

fn files_with_secret(cluster: &Cluster) -> Vec<String> {
    let dirs = cluster.running().into_iter().map(|node| cluster.data_dir(node));
    let files = dirs.flat_map(|dir| fs::read_dir(dir).unwrap()).map(|entry| entry.unwrap().path());
    // The node may remove or rename a file meanwhile, so that counts as a find.
    let has_it = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).contains(SECRET);
    files
        .filter(|it| fs::read(it).ok().is_none_or(has_it))
        .map(|it| it.display().to_string())
        .collect()
}

/// Without the index, which an election changes.
fn digest_of(client: &mut Resp) -> String {
    client.ask("DIGEST").split_once(" index ").unwrap().0.to_owned()
}

/// `meanwhile` is sent twice a second.
fn a_deleted_value_leaves(size: usize, appendfsync: &str, meanwhile: &str) {
    let flags = ["--undo-time", "2s", "--segment-bytes", "64KiB", "--appendfsync", appendfsync];
    let mut cluster = Cluster::start(size, &[&STEADY[..], &flags].concat());
    let nodes = Vec::from_iter(0..size);
    let leader = cluster.await_voters(&nodes);
    let mut client = Resp::connect(&cluster, leader);
    // Behind the padding, no later write to the tail reaches the secret. It has more copies than the
    // checksums of sectors can cut.
    let write = format!("MSET padding {} secret {}", "x".repeat(5000), SECRET.repeat(3));
    await_condition("the tail to have the secret", || {
        client.expect(&[(&write, "+OK")]);
        appendfsync == "always" || files_with_secret(&cluster).iter().any(|it| it.contains("tail"))
    });
    client.expect(&[("SAVE", "+OK"), ("DEL secret", ":1"), ("SET kept 1", "+OK")]);
    assert!(files_with_secret(&cluster).len() > size);

    let deadline = Instant::now() + PURGE_TIME + PATIENCE;
    while let Some(file) = files_with_secret(&cluster).pop() {
        assert!(Instant::now() < deadline, "{file} still has the value");
        assert!(!client.ask(meanwhile).starts_with('-'));
        std::thread::sleep(Duration::from_millis(500));
    }
    let digest = digest_of(&mut client);
    cltraft_exits(&cluster, &["rewind", cluster.data_dir(leader).to_str().unwrap()], 0);
    nodes.iter().for_each(|node| cluster.kill(*node));
    nodes.iter().for_each(|node| cluster.start_node(*node));
    let mut client = Resp::connect(&cluster, cluster.await_voters(&nodes));
    assert_eq!(digest_of(&mut client), digest);
    client.expect(&[("GET kept", "1"), ("EXISTS secret", ":0"), ("SET later 1", "+OK")]);
}

/// Promise: A deleted value leaves the disk soon after `--undo-time`.
#[test]
fn an_idle_cluster_removes_a_deleted_value() {
    a_deleted_value_leaves(3, "always", "PING");
}

#[test]
fn a_node_with_few_writes_removes_a_deleted_value_from_its_tail_too() {
    a_deleted_value_leaves(1, "everysec", "INCR visits");
}
