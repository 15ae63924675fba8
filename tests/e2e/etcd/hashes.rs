//! `HashKV` at real nodes.

use super::{JSON, call, number, post};
use crate::support::processes::{Cluster, STEADY};
use std::sync::atomic::{AtomicBool, Ordering};

const HASH_KV: &str = "/v3/maintenance/hashkv";

fn at(revision: u64) -> String {
    format!(r#"{{"revision":"{revision}"}}"#)
}

fn put(cluster: &Cluster, node: usize) -> u64 {
    number(&call(cluster, node, "/v3/kv/put", r#"{"key":"YQ==","value":"MQ=="}"#), "revision")
}

#[test]
fn the_hash_of_a_revision_is_equal_on_all_members_whatever_is_written_later() {
    // Enough for several turns.
    const KEYS: usize = 10_000;
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    for first in (0..KEYS).step_by(500) {
        let pairs: String = (first..first + 500).map(|key| format!(" k{key} v")).collect();
        assert_eq!(cluster.nc(leader, &format!("MSET{pairs}\n")), "+OK\r\n");
    }
    let revision = put(&cluster, leader);
    cluster.await_same_applied();
    let present = call(&cluster, leader, HASH_KV, "{}");
    assert_eq!(number(&present, "hash_revision"), revision);
    let hash = number(&present, "hash");

    let is_done = AtomicBool::new(false);
    let write = |round: usize| {
        let key = round * 997 % KEYS;
        cluster.nc(leader, &format!("SET k{key} w\nDEL k{}\nSET k{key}new 1\n", key + 1));
    };
    write(0);
    let answers = std::thread::scope(|scope| {
        scope.spawn(|| (1..500).take_while(|_| !is_done.load(Ordering::Relaxed)).for_each(write));
        let answers = [0, 1, 2].map(|node| call(&cluster, node, HASH_KV, &at(revision)));
        is_done.store(true, Ordering::Relaxed);
        answers
    });
    for answer in answers {
        assert_eq!((number(&answer, "hash"), number(&answer, "hash_revision")), (hash, revision));
    }
    assert_ne!(number(&call(&cluster, leader, HASH_KV, "{}"), "hash"), hash);
}

#[test]
fn a_hash_covers_versions_and_refuses_revisions_that_are_not_there() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let (first, second) = (put(&cluster, 0), put(&cluster, 0));
    let hash = |revision| number(&call(&cluster, 0, HASH_KV, &at(revision)), "hash");
    let of_second = hash(second);
    assert_ne!(hash(first), of_second, "the same value, written once more");
    call(&cluster, 0, "/v3/kv/compaction", &at(second));
    assert_eq!(hash(second), of_second);
    for (revision, error) in [(first, "has been compacted"), (second + 99, "is a future revision")]
    {
        let (status, answer) = post(&cluster, 0, HASH_KV, JSON, &at(revision));
        let error = format!("etcdserver: mvcc: required revision {error}");
        assert!(status == 400 && answer.contains(&error), "{answer}");
    }
    assert!(call(&cluster, 0, "/v3/maintenance/hash", "{}").contains("hash_revision"));
}
