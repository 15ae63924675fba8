//! The backup job of a Redis that has grown to three nodes. A balancer gives its commands to any node, and
//! it copies the files of `raft-0`.

use super::redis_settings::{client_of, redis_server};
use super::small_disks::unshare;
use crate::support::processes::forger::{Forger, member};
use crate::support::processes::{Cluster, await_condition, cltraft_exits, run, skip_outside_ci};
use raftkv_protocol::binary::hello::HelloReply;
use raftkv_protocol::binary::message::{Message, Query};
use std::fs;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

const ALL: [usize; 3] = [0, 1, 2];

fn start(cluster: &mut Cluster, node: usize) {
    let command = redis_server(cluster, node, &[]);
    start_as(cluster, node, command);
}

fn start_as(cluster: &mut Cluster, node: usize, mut command: Command) {
    let peers = ALL.map(|it| format!("raft-{it}={}", cluster.address(it))).join(",");
    // A slow machine must not make a member late for a survey.
    command.args(["--save", "", "--election", "3s"]);
    command.env("RAFTKV_NAME", format!("raft-{node}")).env("RAFTKV_PEERS", peers);
    cluster.start_command(node, command);
}

fn ask(cluster: &Cluster, node: usize, line: &str) -> String {
    client_of(cluster, node).ask(line)
}

fn field(cluster: &Cluster, node: usize, name: &str) -> String {
    cluster.info(node).expect("the node runs")[name].clone()
}

fn has(cluster: &Cluster, node: usize, file: &str, text: &str) -> bool {
    let bytes = fs::read(cluster.data_dir(node).join(file));
    bytes.is_ok_and(|it| String::from_utf8_lossy(&it).contains(text))
}

fn three() -> Cluster {
    let mut cluster = Cluster::stopped(3, &[]);
    ALL.into_iter().for_each(|node| start(&mut cluster, node));
    for node in ALL {
        await_condition("a write", || ask(&cluster, node, "SET order first") == "+OK");
    }
    assert_eq!(ask(&cluster, 2, "SAVE"), "+OK");
    assert!(ALL.iter().all(|node| has(&cluster, *node, "dump.rdb", "first")));
    cluster
}

/// Writes the value. Returns `LASTSAVE` and `rdb_saves`, once a save would change both.
fn begin_job(cluster: &Cluster, value: &str) -> [String; 2] {
    await_condition("a write", || ask(cluster, 1, &format!("SET order {value}")) == "+OK");
    let mut before = last_save(cluster, 1);
    await_condition("all nodes to name the same save", || {
        before = last_save(cluster, 1);
        cluster.running().into_iter().all(|node| last_save(cluster, node) == before)
    });
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let began = now();
    await_condition("the next second", || now() > began);
    before
}

fn last_save(cluster: &Cluster, node: usize) -> [String; 2] {
    [ask(cluster, node, "LASTSAVE"), field(cluster, node, "rdb_saves")]
}

/// Returns the status of the save.
fn await_end(cluster: &Cluster, node: usize) -> String {
    await_condition("the save to end", || field(cluster, node, "rdb_bgsave_in_progress") == "0");
    field(cluster, node, "rdb_last_bgsave_status")
}

/// Promise: At a port that stands in for one Redis, a save that is reported is in the files of all members.
#[test]
fn a_save_is_reported_once_all_members_have_it() {
    let mut cluster = three();
    let before = begin_job(&cluster, "second");
    assert_eq!(ask(&cluster, 1, "BGSAVE"), "+Background saving started");
    await_condition("a new save", || last_save(&cluster, 2) != before);
    assert!(ALL.iter().all(|node| has(&cluster, *node, "dump.rdb", "second")));

    let replies = client_of(&cluster, 1).pipeline(&["MULTI", "SET order third", "BGSAVE", "EXEC"]);
    assert!(replies[3].contains("Background saving scheduled"), "{replies:?}");
    assert_eq!(await_end(&cluster, 2), "ok");
    assert!(has(&cluster, 0, "dump.rdb", "third"));

    assert!(ask(&cluster, 2, "BGREWRITEAOF").starts_with("+Background"));
    await_condition("the rewrite", || field(&cluster, 1, "aof_rewrite_in_progress") == "0");
    assert!(has(&cluster, 0, "appendonlydir/appendonly.aof.1.base.rdb", "third"));

    assert_eq!(ask(&cluster, 1, "CONFIG SET appendonly yes"), "+OK");
    await_condition("the first base", || field(&cluster, 1, "aof_rewrite_in_progress") == "0");
    client_of(&cluster, 1).pipeline(&["BGREWRITEAOF", "CONFIG SET appendonly no"]);
    await_condition("a dropped rewrite", || field(&cluster, 2, "aof_rewrite_in_progress") == "0");

    let obstacle = cluster.data_dir(0).join("temp-raftkv-dump.rdb.tmp");
    fs::create_dir(&obstacle).unwrap();
    let before = begin_job(&cluster, "fourth");
    assert!(ask(&cluster, 1, "SAVE").starts_with("-ERR the save is not done at raft-0:"));
    for node in [1, 2] {
        assert_eq!(await_end(&cluster, node), "err");
        assert_eq!(last_save(&cluster, node), before);
        assert_ne!(field(&cluster, node, "rdb_changes_since_last_save"), "0");
    }
    fs::remove_dir(obstacle).unwrap();
    assert_eq!(ask(&cluster, 1, "SAVE"), "+OK");
    assert_ne!(last_save(&cluster, 1), before);

    let before = begin_job(&cluster, "fifth");
    cluster.kill(2);
    start(&mut cluster, 2);
    assert_eq!(last_save(&cluster, 2), before, "a restart is no save");
}

#[test]
fn a_save_fails_without_a_member_which_saves_when_it_returns() {
    let mut cluster = three();
    for (value, is_killed) in [("frozen", false), ("killed", true)] {
        // So the save needs no election.
        cltraft_exits(&cluster, &["transfer", "raft-1"], 0);
        let before = begin_job(&cluster, value);
        if is_killed {
            cluster.kill(0);
            assert_eq!(field(&cluster, 1, "rdb_last_bgsave_status"), "ok");
        } else {
            cluster.pause(0);
        }
        for command in ["BGSAVE", "SAVE"] {
            assert!(ask(&cluster, 1, command).starts_with("-ERR the save is not done at raft-0:"));
        }
        for node in [1, 2] {
            assert!(has(&cluster, node, "dump.rdb", value));
            assert_eq!(await_end(&cluster, node), "err");
            assert_eq!(last_save(&cluster, node), before);
        }
        if is_killed {
            start(&mut cluster, 0);
        } else {
            cluster.resume(0);
        }
        await_condition("a new save", || last_save(&cluster, 2) != before);
        assert!(has(&cluster, 0, "dump.rdb", value));
        assert_eq!(await_end(&cluster, 2), "ok");
    }
}

#[test]
#[ignore = "needs unshare with user namespaces"]
fn a_save_does_not_wait_for_a_member_whose_disk_is_full() {
    if run(&mut unshare("true")).0 != Some(0) {
        return skip_outside_ci("no mount namespace can be made");
    }
    let mut cluster = Cluster::stopped(3, &[]);
    fs::create_dir_all(cluster.data_dir(2)).unwrap();
    let mut small = unshare(
        "mount -t tmpfs -o size=12m tmpfs \"$2\" && exec \"$0\" /dev/null --bind 127.0.0.1 \"$@\"",
    );
    small.arg(env!("CARGO_BIN_EXE_srvraft")).arg("--dir").arg(cluster.data_dir(2));
    small.args(["--port", &cluster.port(2)]);
    start_as(&mut cluster, 2, small);
    [0, 1].into_iter().for_each(|node| start(&mut cluster, node));
    await_condition("a save", || ask(&cluster, 0, "SAVE") == "+OK");
    cltraft_exits(&cluster, &["transfer", "raft-0"], 0);
    let (mut client, page) = (client_of(&cluster, 0), "p".repeat(50_000));
    for number in 0..400 {
        assert_eq!(client.ask(&format!("SET page:{number} {page}")), "+OK");
    }
    assert!(client.ask("SAVE").starts_with("-ERR the save is not done at raft-2:"));
    assert_eq!(await_end(&cluster, 1), "err");
}

#[test]
fn a_member_of_protocol_13_hears_nothing_of_saves() {
    for version in [13, 14] {
        let mut cluster = three();
        cltraft_exits(&cluster, &["member", "level", "13"], 0);
        await_condition("the level", || field(&cluster, 0, "feature_level_agreed") == "13");
        let speaker = member(&cluster, 2, &cluster.info(2).unwrap());
        cluster.kill(2);
        await_condition("its link to end", || field(&cluster, 0, "cluster_connections") == "1");
        let (mut older, reply) = Forger::connect_with(&cluster, 0, speaker, version);
        assert!(matches!(reply, HelloReply::Welcome(_)), "{reply:?}");
        assert!(ask(&cluster, 0, "BGSAVE").starts_with("-ERR the save is not done at raft-2:"));
        cluster.kill(0);
        let messages = std::iter::from_fn(|| older.next_frame()).map(|it| Message::decode(&it));
        let messages: Vec<_> = messages.flatten().collect();
        let is_order = |it: &Message| matches!(it, Message::Query { query: Query::Save(_), .. });
        assert_eq!(messages.iter().any(is_order), version == 14);
        assert_eq!(messages.iter().any(|it| matches!(it, Message::Saves(_))), version == 14);
    }
}
