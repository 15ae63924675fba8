//! Watches and old revisions across snapshots and restarts, and observers of an election.

use super::{JSON, begin_post, call, number, post, read_head};
use crate::support::processes::{Cluster, STEADY, await_condition, run};
use raftkv_util::base64;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;

fn put(cluster: &Cluster, node: usize, value: &str) -> u64 {
    let body = format!(r#"{{"key":"YQ==","value":"{}"}}"#, base64::encode(value.as_bytes()));
    number(&call(cluster, node, "/v3/kv/put", &body), "revision")
}

fn stream(cluster: &Cluster, node: usize, path: &str, body: &str) -> BufReader<TcpStream> {
    let mut stream = begin_post(cluster, node, path, JSON, body);
    assert_eq!(read_head(&mut stream), 200);
    stream
}

/// The next values of keys in a stream.
fn values(stream: &mut BufReader<TcpStream>, count: usize) -> Vec<String> {
    let mut values = Vec::new();
    while values.len() < count {
        let mut line = String::new();
        assert!(stream.read_line(&mut line).expect("a chunk") > 0, "the stream has ended");
        assert!(!line.contains("canceled"), "{line}");
        for rest in line.split("\"value\":\"").skip(1) {
            let value = base64::decode(rest.split('"').next().expect("its end").as_bytes());
            values.push(String::from_utf8(value.expect("base64")).expect("text"));
        }
    }
    values
}

/// Promise: Past revisions survive a restart and a snapshot from the leader.
#[test]
fn nodes_that_restart_or_are_sent_a_snapshot_serve_the_revisions_before_it() {
    let flags = [&STEADY[..], &["--snapshot-log-bytes", "16KiB"]].concat();
    let mut cluster = Cluster::start(3, &flags);
    let leader = cluster.await_leader();
    let (absent, restarted) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.await_same_applied();
    cluster.kill(absent);
    let written: Vec<String> = (0..60).map(|number| format!("{number:04}").repeat(1000)).collect();
    let revisions: Vec<u64> = written.iter().map(|value| put(&cluster, leader, value)).collect();
    cluster.start_node(absent);
    cluster.await_same_applied();
    cluster.kill(restarted);
    cluster.start_node(restarted);
    cluster.await_same_applied();
    for node in [absent, restarted] {
        let files = std::fs::read_dir(cluster.data_dir(node)).expect("its directory");
        let mut names = files.map(|file| file.expect("a file").file_name());
        assert!(names.any(|name| name.to_string_lossy().starts_with("snapshot-0")));
        let first = revisions[0];
        let wanted = format!(r#"{{"create_request":{{"key":"YQ==","start_revision":"{first}"}}}}"#);
        assert_eq!(values(&mut stream(&cluster, node, "/v3/watch", &wanted), 60), written);
        let range = format!(r#"{{"key":"YQ==","range_end":"Yg==","revision":"{first}"}}"#);
        assert_eq!(number(&call(&cluster, node, "/v3/kv/range", &range), "mod_revision"), first);
    }
}

#[test]
fn after_a_compaction_neither_a_backup_nor_a_new_watch_has_what_was_deleted() {
    const SECRET: &str = "nobody may find this value later";
    let mut cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let file = cluster.data_dir(0).with_extension("backup");
    let backup_has_secret = |cluster: &Cluster| {
        let mut cltraft = std::process::Command::new(env!("CARGO_BIN_EXE_cltraft"));
        cltraft.env_clear().args(["--servers", &cluster.address(0), "backup", "--force"]);
        let (status, _, errors) = run(cltraft.arg(&file));
        assert_eq!(status, Some(0), "{errors}");
        String::from_utf8_lossy(&std::fs::read(&file).expect("a backup")).contains(SECRET)
    };
    put(&cluster, 0, SECRET);
    let revision =
        number(&call(&cluster, 0, "/v3/kv/deleterange", r#"{"key":"YQ=="}"#), "revision");
    ["first", "second"].into_iter().for_each(|value| _ = put(&cluster, 0, value));
    assert!(backup_has_secret(&cluster), "it is not compacted yet");
    call(&cluster, 0, "/v3/kv/compaction", &format!(r#"{{"revision":{revision}}}"#));
    assert!(!backup_has_secret(&cluster));
    let wanted = format!(r#""key":"YQ==","start_revision":{revision},"prev_kv":true"#);
    let wanted = format!(r#"{{"create_request":{{{wanted}}}}}"#);
    let watched = |cluster: &Cluster| values(&mut stream(cluster, 0, "/v3/watch", &wanted), 3);
    assert_eq!(watched(&cluster), ["first", "second", "first"]);
    cluster.kill(0);
    cluster.start_node(0);
    cluster.await_leader();
    assert!(!backup_has_secret(&cluster));
    assert_eq!(watched(&cluster), ["first", "second", "first"]);
}

#[test]
fn a_restarted_node_lets_watches_retry_until_it_has_caught_up() {
    const FROM_NOW: &str = r#"{"create_request":{"key":"YQ=="}}"#;
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    put(&cluster, leader, "in the snapshot");
    cluster.await_same_applied();
    cluster.client().begin_backup().expect("the leader takes a snapshot");
    put(&cluster, leader, "in the log");
    (0..3).for_each(|node| cluster.kill(node));
    cluster.start_node(leader);
    await_condition("it listens", || cluster.info(leader).is_some());
    let (status, body) = post(&cluster, leader, "/v3/watch", JSON, FROM_NOW);
    assert_eq!(status, 503, "{body}");
    // clientv3 gives a watch up after "no leader".
    assert!(body.contains("catching up") && !body.contains("no leader"), "{body}");
    (0..3).filter(|node| *node != leader).for_each(|node| cluster.start_node(node));
    cluster.await_leader();
    await_condition("it has caught up", || {
        read_head(&mut begin_post(&cluster, leader, "/v3/watch", JSON, FROM_NOW)) == 200
    });
    let mut watch = stream(&cluster, leader, "/v3/watch", FROM_NOW);
    put(&cluster, leader, "new");
    assert_eq!(values(&mut watch, 1), ["new"]);
}

#[test]
fn an_observer_is_told_every_proclamation_however_quickly_they_come() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let mut redis = crate::support::resp::Resp::connect(&cluster, 0);
    redis.expect(&[("SET e/1 first", "+OK")]);
    let mut observer = stream(&cluster, 0, "/v3/election/observe", r#"{"name":"ZQ=="}"#);
    assert_eq!(values(&mut observer, 1), ["first"]);
    let proclaimed: Vec<String> = (0..20).map(|number| number.to_string()).collect();
    let pipeline: Vec<String> = proclaimed.iter().map(|value| format!("SET e/1 {value}")).collect();
    pipeline.iter().for_each(|line| redis.send_line(line));
    assert_eq!(values(&mut observer, 20), proclaimed);
}

#[test]
fn a_watch_gets_its_events_whatever_its_id() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    for id in [i64::MIN, i64::MIN + 1, -1, 1, i64::MAX] {
        let revision = put(&cluster, 0, "value");
        let wanted = format!(
            r#"{{"create_request":{{"key":"YQ==","start_revision":"{revision}","watch_id":"{id}"}}}}"#
        );
        assert_eq!(values(&mut stream(&cluster, 0, "/v3/watch", &wanted), 1), ["value"], "{id}");
    }
}
