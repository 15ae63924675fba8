//! The format of feature level 12, as it was first written: the tail in two files. The node was killed
//! before the write of its first batch had reached the log.

use super::packed::{pack, unpack};
use crate::cluster::everysec::is_tail_idle;
use crate::cluster::slow_disk::one_node;
use crate::cluster::slow_disk::shim::Fault;
use crate::support::processes::http::metrics;
use crate::support::processes::{Cluster, STEADY, await_condition, cltraft_exits};
use crate::support::resp::Resp;
use std::fs;
use std::path::Path;

const FIXTURE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/upgrades/fixtures/level-12/killed");
/// The same node after a further start with `everysec`. Version 0.9.0 has marked its tail as idle.
const IDLE_FIXTURE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/upgrades/fixtures/level-12/idle");

fn started(cluster: &mut Cluster) -> Resp {
    cluster.start_node(0);
    Resp::connect(cluster, cluster.await_leader())
}

fn check_keys(client: &mut Resp) {
    client.expect(&[("MGET synced first second", "[0 1 1]")]);
}

fn has_tail(cluster: &Cluster) -> bool {
    ["wal-tail", "wal-tail-2"].iter().any(|name| cluster.data_dir(0).join(name).exists())
}

#[test]
fn a_node_takes_over_both_files_of_the_tail_of_a_killed_one() {
    let mut cluster = Cluster::stopped(1, &STEADY);
    unpack(FIXTURE.as_ref(), &cluster.data_dir(0));
    let mut client = started(&mut cluster);
    check_keys(&mut client);
    client.expect(&[("SET third 3", "+OK")]);
    await_condition("the tail is removed", || !has_tail(&cluster));
}

#[test]
fn a_restore_from_the_directory_of_a_killed_node_has_both_files_of_its_tail() {
    let mut cluster = Cluster::stopped(1, &STEADY);
    let directory = cluster.data_dir(0).with_extension("killed");
    unpack(FIXTURE.as_ref(), &directory);
    let mut client = started(&mut cluster);
    cltraft_exits(&cluster, &["restore", directory.to_str().expect("text")], 0);
    check_keys(&mut client);
}

#[test]
fn a_node_that_was_killed_with_an_idle_tail_knows_that_nothing_is_lost() {
    for (fixture, is_unclean) in [(IDLE_FIXTURE, 0.0), (FIXTURE, 1.0)] {
        let mut cluster = Cluster::stopped(1, &STEADY);
        unpack(fixture.as_ref(), &cluster.data_dir(0));
        check_keys(&mut started(&mut cluster));
        assert_eq!(metrics(&cluster, 0)["raftkv_unclean_start"], is_unclean);
    }
}

#[test]
#[ignore = "writes the fixture of the idle tail"]
fn idle_tail_written_anew() {
    assert!(!Path::new(IDLE_FIXTURE).exists(), "what was stored never changes");
    let mut cluster = Cluster::stopped(1, &["--appendfsync", "everysec"]);
    unpack(FIXTURE.as_ref(), &cluster.data_dir(0));
    check_keys(&mut started(&mut cluster));
    await_condition("the tail is idle", || is_tail_idle(&cluster, 0) == Some(true));
    cluster.kill(0);
    pack(&cluster.data_dir(0), IDLE_FIXTURE.as_ref());
}

#[test]
#[ignore = "writes the fixture of level 12"]
fn written_anew() {
    let fixture = Path::new(FIXTURE);
    fs::create_dir(fixture.parent().expect("a directory")).expect("what was stored never changes");
    let (mut cluster, shim, mut client) = one_node("everysec", &[]);
    await_condition("the node skips syncs", || {
        client.expect(&[("SET synced 0", "+OK")]);
        let info = cluster.info(0).expect("it runs");
        info["raft_log_synced_index"] != info["raft_last_log_index"]
    });
    assert!(client.ask("WAITAOF 1 0 0").starts_with("[:1"));
    assert_eq!(shim.kill_with_two_batches(&mut cluster, Fault::HoldWrites), "1");
    pack(&cluster.data_dir(0), fixture);
}
