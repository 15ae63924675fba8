//! Redis's libraries in Ruby, PHP, Go and Rust, while the leader dies. They are not there on every machine,
//! so somebody has to ask for them: `cargo test --test e2e languages::php -- --ignored`.
//!
//! Debian has the first three as ruby-redis, php-redis and golang-gopkg-redis.v5-dev.

use crate::support::processes::redis::{killing_the_leader, sentinel_client_survives_the_leader};
use crate::support::processes::{Cluster, Program, QUICK};
use std::process::Command;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/redis/languages");

/// Unlike redis-py, redis-rb checks the `ROLE` of every server that a sentinel names.
#[test]
#[ignore = "needs ruby with redis"]
fn ruby_writes_through_the_death_of_the_leader() {
    let mut ruby = Command::new("ruby");
    ruby.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/redis/redis_ruby.rb"));
    sentinel_client_survives_the_leader(ruby);
}

/// Two clients at different nodes count under one lock. Without it, they would lose a count.
fn count_under_a_lock(program: &[&str], file: &str) {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let client = |port: String| {
        let mut client = Command::new(program[0]);
        let file = (!file.is_empty()).then(|| format!("{FOLDER}/{file}"));
        client.args(&program[1..]).args(file).args([&port, "6"]);
        client
    };
    let [one, other] = [1, 2].map(|after| cluster.port((leader + after) % 3));
    let other = Program::start(&mut client(other));
    let said = killing_the_leader(&mut cluster, leader, &mut client(one));
    let said = said + &other.finish().1;
    let numbers: Vec<u64> = said.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    let &[done, failed, counter, also_done, also_failed, also_counter] = &numbers[..] else {
        panic!("{said}")
    };
    let (done, failed) = (done + also_done, failed + also_failed);
    let counter = counter.max(also_counter);
    // What has failed may have counted all the same.
    assert!(done > 20 && (done..=done + failed).contains(&counter), "{said}");
    println!("{file}: {done} done, {failed} failed, counted to {counter}");
}

#[test]
#[ignore = "needs ruby with redis"]
fn ruby_locks_hold_while_the_leader_dies() {
    count_under_a_lock(&["ruby"], "lock.rb");
}

#[test]
#[ignore = "needs php with redis"]
fn php_sessions_are_locked_while_the_leader_dies() {
    count_under_a_lock(&["php"], "session.php");
}

#[test]
#[ignore = "needs go with redis.v5"]
fn go_locks_hold_while_the_leader_dies() {
    count_under_a_lock(
        &["env", "GO111MODULE=off", "GOPATH=/usr/share/gocode", "go", "run"],
        "lock.go",
    );
}

#[test]
#[ignore = "builds a package with redis-rs"]
fn rust_locks_hold_while_the_leader_dies() {
    let target = concat!(env!("CARGO_TARGET_TMPDIR"), "/redis-rs");
    let built = Command::new(env!("CARGO"))
        .args(["build", "--locked", "--examples", "--target-dir", target, "--manifest-path"])
        .arg(format!("{FOLDER}/rust/Cargo.toml"))
        .status();
    assert!(built.is_ok_and(|status| status.success()), "the package can be built");
    count_under_a_lock(&[&format!("{target}/debug/examples/redis-rs-lock")], "");
}
