//! `cltraft import --dry-run` before a swap, without a cluster.

use super::takeover::{APPEND_ONLY, RedisDir, aof, rdb};
use crate::support::processes::run;
use std::process::Command;

/// Runs the dry run in Redis's directory, and expects its status and parts of what it says.
fn check(dir: &RedisDir, line: &str, status: i32, parts: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().current_dir(&dir.path).args(["import", "--dry-run"]).args(line.split(' '));
    let (code, output, errors) = run(&mut command);
    let said = output + &errors;
    assert!(code == Some(status) && parts.iter().all(|it| said.contains(it)), "{code:?}: {said}");
    said
}

#[test]
fn it_names_every_setting_that_would_stop_the_node() {
    let dir = RedisDir::with("dump.rdb", rdb(&[("a", "1")]));
    let line = "--from-rdb dump.rdb --redis-conf redis.conf";
    dir.write("redis.conf", "dir /elsewhere\nhz 20\nmaxmemory 1\nmaxmemory-policy allkeys-lru\n");
    check(&dir, line, 0, &["1 keys can be", "a memory limit of at least 128 MiB"]);
    dir.write("redis.conf", "maxmemory 1\n");
    check(&dir, line, 1, &["writes would be refused"]);
    dir.write("redis.conf", "replicaof a 1\n\nloadmodule bloom.so\ntls-key-file-pass hunter2\n");
    let refused = ["line 1: replicaof 'a 1'", "line 3: loadmodule", "line 4: tls-key-file-pass"];
    assert!(!check(&dir, line, 1, &refused).contains("hunter2"));
    check(&dir, "--from-rdb dump.rdb --redis-conf missing", 3, &["cannot read missing"]);
}

#[test]
fn it_names_the_writes_that_would_stop_the_takeover() {
    let mut dir = RedisDir::with("appendonly.aof", aof(&["SET a 1", "VADD points VALUES 1 1 a"]));
    check(&dir, "--from-rdb appendonly.aof --redis-conf /dev/null", 1, &["VADD points"]);
    dir.refuses(&APPEND_ONLY, "VADD points");
}

#[test]
fn a_node_with_the_memory_that_it_names_takes_the_data_over() {
    let deleted = aof(&["SETRANGE a 65000000 x", "SETRANGE b 65000000 x", "FLUSHALL"]);
    let long = aof(&["SETRANGE long 20000000 x"]);
    for (log, why, length) in [(long, "cannot copy", ":20000001"), (deleted, "do not fit", ":0")] {
        let mut dir = RedisDir::with("appendonly.aof", log);
        let said =
            check(&dir, "--from-rdb appendonly.aof --redis-conf /dev/null --output json", 0, &[]);
        let (_, rest) = said.split_once("\"memory_bytes\":").expect("the field");
        let bytes: String = rest.chars().take_while(char::is_ascii_digit).collect();
        let within = |limit| [&APPEND_ONLY[..], &["--memory-limit", limit]].concat();
        dir.refuses(&within("128MiB"), why);
        dir.serve(&within(&bytes)).expect(&[("STRLEN long", length)]);
    }
}

#[test]
fn a_last_write_that_is_cut_short_counts_as_in_the_takeover() {
    let mut dir = RedisDir::with("appendonly.aof", aof(&["SET a 1"]) + "*3\r\n$3\r\nSE");
    let line = "--from-rdb appendonly.aof --redis-conf redis.conf";
    dir.write("redis.conf", "aof-load-truncated no\n");
    check(&dir, line, 1, &["ends within the write"]);
    dir.refuses(&[&APPEND_ONLY[..], &["--aof-load-truncated", "no"]].concat(), "ends within");
    dir.write("redis.conf", "");
    check(&dir, line, 0, &["ends within the write"]);
    dir.serve(&APPEND_ONLY).expect(&[("GET a", "1")]);
}

#[test]
fn a_named_cluster_that_does_not_answer_is_no_success() {
    let dir = RedisDir::with("dump.rdb", rdb(&[("a", "1")]));
    let line = format!("--from-rdb dump.rdb --timeout 50ms --servers {}", dir.cluster.address(0));
    check(&dir, &line, 3, &["1 keys can be", "only the source is checked", "add --redis-conf"]);
}
