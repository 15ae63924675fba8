//! The formats of feature level 11, as they were first written: the tail of a killed node, the entry
//! that skips revisions, and the new commands and rules.

use super::packed::{pack, unpack};
use crate::support::processes::{Cluster, STEADY, cltraft_exits};
use crate::support::resp::Resp;

const FIXTURE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/upgrades/fixtures/level-11/killed");

const COMMANDS_FIXTURE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/upgrades/fixtures/level-11/commands");

fn started(cluster: &mut Cluster) -> Resp {
    cluster.start_node(0);
    cluster.await_leader();
    Resp::connect(cluster, 0)
}

/// How often the revisions had jumped when the key was last written.
fn jumps_before(client: &mut Resp, key: &str) -> u64 {
    let stat = client.ask(&format!("STAT {key}"));
    let digits = stat.split_once("mod_revision :").expect("a revision").1.split([' ', ']']).next();
    digits.and_then(|it| it.parse::<u64>().ok()).expect("a number") / 1_000_000
}

#[test]
fn a_node_that_syncs_every_write_takes_over_the_tail_of_a_killed_one() {
    let mut cluster = Cluster::stopped(1, &STEADY);
    unpack(FIXTURE.as_ref(), &cluster.data_dir(0));
    let mut client = started(&mut cluster);
    client.expect(&[("MGET first second", "[1 2]"), ("LRANGE list 0 -1", "[a b]")]);
    client.expect(&[("SET third 3", "+OK")]);
    assert_eq!(["first", "second", "third"].map(|key| jumps_before(&mut client, key)), [0, 1, 2]);
    assert!(!cluster.data_dir(0).join("wal-tail").exists());
}

#[test]
fn a_restore_from_the_directory_of_a_killed_node_has_its_tail() {
    let mut cluster = Cluster::stopped(1, &STEADY);
    let directory = cluster.data_dir(0).with_extension("killed");
    unpack(FIXTURE.as_ref(), &directory);
    let mut client = started(&mut cluster);
    cltraft_exits(&cluster, &["restore", directory.to_str().expect("text")], 0);
    client.expect(&[("MGET first second", "[1 2]"), ("LRANGE list 0 -1", "[a b]")]);
}

/// What was stored never changes, so this leaves an existing fixture alone.
#[test]
#[ignore = "writes the fixture of level 11"]
fn written_anew() {
    let fixture = std::path::Path::new(FIXTURE);
    std::fs::create_dir(fixture.parent().expect("a directory")).expect("there is none yet");
    let mut cluster = Cluster::stopped(1, &[&STEADY[..], &["--appendfsync", "everysec"]].concat());
    for lines in [["SET first 1", "RPUSH list a"], ["SET second 2", "RPUSH list b"]] {
        let mut client = started(&mut cluster);
        lines.into_iter().for_each(|line| drop(client.ask(line)));
        let info = cluster.info(0).expect("it runs");
        cluster.kill(0);
        assert_ne!(info["raft_log_synced_index"], info["raft_last_log_index"]);
    }
    pack(&cluster.data_dir(0), fixture);
}

#[test]
fn counters_returned_entries_and_rules_for_databases_are_read_from_a_snapshot_and_the_log() {
    let mut cluster = Cluster::stopped(1, &STEADY);
    unpack(COMMANDS_FIXTURE.as_ref(), &cluster.data_dir(0));
    let mut client = started(&mut cluster);
    client.expect(&[("GET n", "2.5"), ("PEXPIRETIME n", ":9000000000000")]);
    client.expect(&[("XPENDING x g - + 9", "[[1-0  :-1 :1] [2-0  :-1 :2]]")]);
    let users = client.ask("ACL LIST");
    for id in 1..=2 {
        let rules =
            format!("user app{id} off resetchannels db={id} -@all (resetchannels resetdbs ");
        assert!(users.contains(&rules), "{users}");
    }
}

#[test]
#[ignore = "writes a fixture of level 11"]
fn commands_written_anew() {
    assert!(!std::path::Path::new(COMMANDS_FIXTURE).exists(), "what was stored never changes");
    let mut cluster = Cluster::stopped(1, &STEADY);
    let mut client = started(&mut cluster);
    client.expect(&[("XGROUP CREATE x g 0 MKSTREAM", "+OK")]);
    for id in 1..=2 {
        if id == 2 {
            client.expect(&[("SAVE", "+OK")]);
        }
        client.ask("INCREX n BYFLOAT 1.5 UBOUND 2.5 SATURATE PXAT 9000000000000 ENX");
        client.ask(&format!("XADD x {id} f v"));
        client.ask(&format!("XNACK x g FAIL IDS 1 {id} FORCE RETRYCOUNT {id}"));
        client.ask(&format!("ACL SETUSER app{id} db={id} (resetdbs +get)"));
    }
    cluster.kill(0);
    pack(&cluster.data_dir(0), COMMANDS_FIXTURE.as_ref());
}
