//! The formats of feature level 9, as they were first written: an import that follows a Redis in a
//! snapshot, and each of its steps in the log.

use super::Version;
use super::packed::{pack, unpack};
use crate::support::processes::{Cluster, STEADY, await_condition, run, wait_for_exit};
use crate::support::redis_data::succeed;
use crate::support::resp::Resp;
use crate::support::valkey::Valkey;
use std::process::Command;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/upgrades/fixtures/level-9");
const LIBRARY: &str = "#!lua name=l\nredis.register_function('seven', function() return 7 end)";

fn import(cluster: &Cluster, flags: &str) -> Command {
    let mut command = Version::Current.cltraft(cluster, &["import"]);
    command.args(flags.split(' '));
    command
}

fn opened(state: &str) -> (Cluster, Resp) {
    let mut cluster = Cluster::stopped(1, &STEADY);
    unpack(format!("{FIXTURES}/{state}").as_ref(), &cluster.data_dir(0));
    cluster.start_node(0);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("LRANGE list 0 -1", "[copied followed]"), ("FCALL seven 0", ":7")]);
    let info = client.ask("INFO");
    assert!(info.contains(&format!("import_state:{state}")), "{info}");
    assert!(info.contains("import_cut_overs_cancelled:1"), "{info}");
    (cluster, client)
}

#[test]
fn a_cluster_that_follows_stays_read_only_until_it_is_promoted() {
    let (cluster, mut client) = opened("following");
    for (flags, status) in
        [("--cut-over", 2), ("--cut-over --force --dry-run", 2), ("--cut-over --force", 1)]
    {
        assert!(client.ask("SET a 1").starts_with("-READONLY"));
        let (code, _, errors) = run(&mut import(&cluster, flags));
        assert_eq!(code, Some(status), "{flags}: {errors}");
    }
    succeed(&mut client, "SET a 1");
}

#[test]
fn both_ends_of_an_import_are_replayed() {
    for state in ["cut_over", "promoted"] {
        let (_cluster, mut client) = opened(state);
        succeed(&mut client, "SET a 1");
    }
}

/// Only the cluster that still follows takes a snapshot, so the others have the first step in the log.
fn write_fixture(state: &str) {
    let (mut cluster, source) = (Cluster::start(1, &STEADY), Valkey::start_redis());
    cluster.await_leader();
    let (mut ours, mut redis) = (Resp::connect(&cluster, 0), Resp::over(source.connect()));
    succeed(&mut redis, "RPUSH list copied");
    succeed(&mut redis, "ACL SETUSER import on >secret +@all -client|pause");
    let follow = format!("--from-redis redis://import:secret@{} --follow", source.address());
    let mut follower = import(&cluster, &follow).spawn().expect("cltraft starts");
    await_condition("the copy", || ours.ask("INFO").contains("import_state:following"));
    let mut cut_over = import(&cluster, &format!("--from-redis {} --cut-over", source.address()));
    assert_eq!(run(&mut cut_over).0, Some(3), "the import may not pause Redis");
    if state == "following" {
        succeed(&mut ours, "SAVE");
    }
    succeed(&mut redis, "ACL SETUSER import +@all");
    succeed(&mut redis, "RPUSH list followed");
    redis.send(&["FUNCTION", "LOAD", LIBRARY]);
    await_condition("the function", || ours.ask("FCALL seven 0") == ":7");
    match state {
        "cut_over" => assert_eq!(run(&mut cut_over).0, Some(0)),
        "promoted" => ours.expect(&[("REPLICAOF NO ONE", "+OK")]),
        _ => follower.kill().expect("the process is ours"),
    }
    wait_for_exit(&mut follower);
    assert!(cluster.terminate(0).success());
    pack(&cluster.data_dir(0), format!("{FIXTURES}/{state}").as_ref());
}

/// What was stored never changes, so this leaves existing fixtures alone.
#[test]
#[ignore = "writes the fixtures of level 9, and needs redis-server"]
fn written_anew() {
    std::fs::create_dir(FIXTURES).expect("there are none yet");
    ["following", "cut_over", "promoted"].into_iter().for_each(write_fixture);
}
