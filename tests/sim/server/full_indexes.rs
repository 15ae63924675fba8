//! Search indexes fill the memory of the nodes, and keep it full while nodes restart and leaders change.
//!
//! In such a run, the resident memory of a node follows its store. After each turn, the node must be
//! within its limit and have all its indexes.

use super::Run;
use super::excuses::Event;
use super::operator::await_applied;
use super::plan::any;
use super::searches::change_index;
use crate::world::{MS, SECOND};

const LIMIT_BYTES: usize = 96 << 20;
/// What a node takes besides its store. That leaves 16 MiB until growth is refused, which is more than
/// the room between that mark and the one at which a build is suspended.
const BASE_BYTES: usize = 62 << 20;
const DIMENSIONS: usize = 2048;
/// Together they would take twice the limit.
const KEYS: usize = 1024;
const KEPT_INDEXES: usize = 2;

/// `#` is a new key, and `?` a vector.
const WRITES: &[&str] = &[
    "HSET # v ?",
    "MULTI;HSET # v ?;HSET #b v ?;EXEC",
    "EVAL redis.call('hset',KEYS[1],'v',ARGV[1]) 1 # ?",
    "HSET apart:# v ?;RENAME apart:# #",
    "MULTI;HSET apart:# v ?;COPY apart:# #;EXEC",
];

/// Returns the node's resident memory.
pub fn check_memory(number: usize, node: &raftkv_node::Node) -> usize {
    let bytes = BASE_BYTES + node.machine().store().stored_bytes();
    assert!(bytes <= LIMIT_BYTES, "raft-{number} takes {bytes} bytes, and would be killed");
    assert!(!node.machine().has_suspended_index(), "raft-{number} has lost an index");
    bytes
}

/// Sends pipelines until the faults end, also when the store is full.
async fn fill(run: &Run) {
    let (vector, mut numbers) = ("v".repeat(4 * DIMENSIONS), (0..KEYS).cycle());
    let depth = any(&[4, 16, 64]);
    let mut is_full = false;
    while !run.is_healed() {
        let mut client = run.connect().await;
        client.timeout = 2 * SECOND;
        let mut lines = Vec::new();
        for number in numbers.by_ref().take(if is_full { 2 } else { depth }) {
            let write = any(WRITES).replace('#', &format!("vector:{number}")).replace('?', &vector);
            lines.extend(write.split(';').map(str::to_owned));
        }
        client.send(&lines);
        let Ok(replies) = client.receive_many(lines.len()).await else { continue };
        is_full = replies.iter().any(|it| it.starts_with("-OOM"));
        if is_full {
            run.count("indexes fill the memory");
            run.rest(fastrand::u64(..100 * MS)).await;
        }
    }
}

/// The store stays full until the faults end. Then most indexes go.
pub async fn fill_and_drop(run: &Run) {
    let _full = run.cluster.begin_event(Event::FullStore);
    let indexes = any(&[24, 60]);
    let field = format!("v VECTOR FLAT 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC L2");
    for index in 0..indexes {
        let line = format!("FT.CREATE vectors:{index} PREFIX 1 vector: SCHEMA {field}");
        change_index(run, &line, "already exists").await;
    }
    fill(run).await;
    for index in KEPT_INDEXES..indexes {
        change_index(run, &format!("FT.DROPINDEX vectors:{index}"), "no such index").await;
    }
    await_applied(run).await;
}

/// After the faults, every node finds all keys in each index.
pub async fn check_contents(run: &Run) {
    for node in 0..run.members.get() {
        let mut client = run.connect_to(node);
        let keys = client.ask("KEYS vector:*").await.matches("vector:").count();
        for index in 0..KEPT_INDEXES {
            let reply = client.ask(&format!("FT.SEARCH vectors:{index} * LIMIT 0 0")).await;
            assert_eq!(reply, format!("[:{keys}]"), "at raft-{node}");
        }
    }
}
