//! Data folders and a backup of the previous release. This version opens them, has all that was in them,
//! and goes on.

use super::packed::{pack, unpack};
use super::{ALL, Version};
use crate::support::processes::{Cluster, STEADY, run};
use crate::support::resp::Resp;
use std::fs;
use std::path::{Path, PathBuf};

/// The year 2100.
const FAR: &str = "4102444800000";
/// Increments that were answered before the nodes were killed.
const ANSWERED: usize = 200;

fn kept(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/upgrades/fixtures/cc96e85").join(name)
}

/// Starts this version on folders of the previous release.
fn opened(state: &str) -> Cluster {
    let mut cluster = Cluster::stopped(3, &STEADY);
    for node in ALL {
        unpack(&kept(&format!("{state}/raft-{node}")), &cluster.data_dir(node));
        cluster.start_node(node);
    }
    cluster.await_voters(&ALL);
    cluster
}

/// What was in the cluster when it was stopped.
fn check_contents(client: &mut Resp) {
    client.expect(&[
        ("GET colour", "blue"),
        ("PEXPIRETIME far", &format!(":{FAR}")),
        ("EXISTS soon deleted", ":0"),
        ("TTL colour", ":-1"),
    ]);
}

#[test]
fn a_stopped_cluster_of_the_previous_release_goes_on() {
    let mut cluster = opened("stopped");
    for node in ALL {
        let mut client = Resp::connect(&cluster, node);
        check_contents(&mut client);
        client.expect(&[("GET added", "later")]);
        let info = cluster.info(node).expect("it answers");
        assert_eq!((&*info["raft_damaged"], &*info["feature_level"]), ("0", "2"));
        assert!(info["raft_snapshot_index"] != "0", "it has read a snapshot");
    }
    let mut client = Resp::connect(&cluster, 0);
    let session = client.ask("GET session");
    // It was carried out by the previous release.
    client.expect(&[
        (&format!("SESSION {session} 1 INCR counter"), ":42"),
        ("GET counter", "42"),
        (&format!("SESSION {session} 2 INCR counter"), ":43"),
        ("SET colour green", "+OK"),
    ]);
    cluster.await_same_applied();
    ALL.iter().for_each(|node| cluster.kill(*node));
    ALL.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_voters(&ALL);
    let mut client = Resp::connect(&cluster, 1);
    client.expect(&[("GET colour", "green"), ("GET counter", "43")]);
}

#[test]
fn a_killed_cluster_of_the_previous_release_has_all_that_was_answered() {
    let cluster = opened("killed");
    let mut client = Resp::connect(&cluster, 0);
    check_contents(&mut client);
    let hits: usize = client.ask("GET hits").parse().expect("a number");
    assert!(hits >= ANSWERED, "{hits}");
    assert_eq!(client.ask("INCR hits"), format!(":{}", hits + 1));
}

#[test]
fn a_backup_of_the_previous_release_is_restored() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let file = kept("all.backup");
    let file = file.to_str().expect("text");
    for words in [["check", file], ["restore", file]] {
        let (status, _, errors) = run(&mut Version::Current.cltraft(&cluster, &words));
        assert_eq!(status, Some(0), "{words:?}: {errors}");
    }
    check_contents(&mut Resp::connect(&cluster, 0));
}

/// After a release: `RAFTKV_PREVIOUS=$(scripts/previous.sh) cargo test --test e2e upgrades -- --ignored --exact
/// folders::written_anew`.
#[test]
#[ignore = "writes the folders and the backup anew, with the programs of the previous release"]
fn written_anew() {
    let mut cluster = Cluster::stopped(3, &STEADY);
    ALL.iter().for_each(|node| Version::Previous.start(&mut cluster, *node));
    cluster.await_voters(&ALL);
    let mut client = Resp::connect(&cluster, 0);
    let session = client.ask("SESSION OPEN");
    client.expect(&[
        ("SET colour blue", "+OK"),
        (&format!("SET far away PXAT {FAR}"), "+OK"),
        ("SET soon gone PX 1", "+OK"),
        ("SET deleted 1", "+OK"),
        ("DEL deleted", ":1"),
        ("SET counter 41", "+OK"),
        (&format!("SET session {session}"), "+OK"),
        (&format!("SESSION {session} 1 INCR counter"), ":42"),
    ]);
    // Each leader takes a snapshot for its backup.
    let backup = kept("all.backup");
    let backup = backup.to_str().expect("text");
    for node in ALL {
        let name = format!("raft-{node}");
        for words in [&["transfer", &name][..], &["backup", "--force", backup]] {
            let (status, _, errors) = run(&mut Version::Previous.cltraft(&cluster, words));
            assert_eq!(status, Some(0), "{words:?}: {errors}");
        }
    }
    let leader = cluster.await_leader();
    Resp::connect(&cluster, leader).expect(&[("SET added later", "+OK")]);
    cluster.await_same_applied();
    ALL.iter().for_each(|node| assert!(cluster.terminate(*node).success()));
    keep(&cluster, "stopped");

    ALL.iter().for_each(|node| Version::Previous.start(&mut cluster, *node));
    cluster.await_voters(&ALL);
    let mut client = Resp::connect(&cluster, 0);
    (0..2 * ANSWERED).for_each(|_| client.send(&["INCR", "hits"]));
    (1..=ANSWERED).for_each(|hits| assert_eq!(client.hear(), format!(":{hits}")));
    ALL.iter().for_each(|node| cluster.kill(*node));
    keep(&cluster, "killed");
}

fn keep(cluster: &Cluster, state: &str) {
    fs::create_dir_all(kept(state)).expect("a folder in the repository");
    for node in ALL {
        pack(&cluster.data_dir(node), &kept(&format!("{state}/raft-{node}")));
    }
}
