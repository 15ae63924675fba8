//! A node without a disk or sockets, for unit tests.

use super::{MemoryUsage, Node, NodeConfig, Routing};
use raftkv_kv::redis::{Invocation, RedisOp, Writing, row_named};
use raftkv_kv::{Command, Limits, Machine, Request};
use raftkv_raft::{Index, RaftConfig, Restored, Waits, number};
use std::collections::BTreeMap;
use std::time::Duration;

pub const MIB: usize = 1024 * 1024;

/// For a node that founds a cluster of its own.
pub fn config(raft: RaftConfig) -> NodeConfig {
    let name = format!("raft-{}", raft.id);
    NodeConfig {
        initial: BTreeMap::from([(number(raft.id), name.clone())]),
        raft,
        name,
        address: String::new(),
        auto_members: true,
        limits: Limits::default(),
        forward_timeout_ticks: 100,
        tick: Duration::from_millis(10),
        snapshot_log_bytes: 1 << 30,
        snapshot_piece_bytes: 1 << 10,
    }
}

pub fn leader() -> Node {
    let config = config(RaftConfig::new(1, [], 1));
    let mut node = Node::new(config, Restored::default(), Machine::default());
    for _ in 0..1000 {
        node.tick();
        turn(&mut node);
    }
    assert!(node.raft().is_leader());
    node
}

/// Returns how many entries it has applied. Every builder counts as large.
pub fn turn(node: &mut Node) -> Index {
    node.release_queue_untried();
    let applied = flush(node);
    node.step_indexes();
    applied
}

/// Like [`turn`], but the lanes stay as they are.
pub fn flush(node: &mut Node) -> Index {
    let before = node.machine().applied();
    let (ready, _) = node.begin_flush(Waits::default());
    node.note_persisted(ready);
    node.end_flush().unwrap();
    node.machine().applied() - before
}

pub fn send(node: &mut Node, line: &str) {
    send_as(node, Routing::Redirect, line);
}

pub fn send_as(node: &mut Node, routing: Routing, line: &str) {
    let words: Vec<&str> = line.split(' ').collect();
    let row = row_named(words[0]);
    let arguments: Vec<&[u8]> = words[1..].iter().map(|word| word.as_bytes()).collect();
    let words = &Invocation::encode_words(row.signature.name, &arguments);
    let op = RedisOp::to_write(0, Writing::Command(Invocation::new(row, words, u32::MAX)));
    let command = Command::Write { request: None, op }.to_bytes().into();
    node.request(1, Request::Write { command }, routing);
}

pub fn send_many(node: &mut Node, count: usize, line: impl Fn(usize) -> String) {
    (0..count).for_each(|number| send(node, &line(number)));
}

pub fn finish(node: &mut Node) {
    while node.has_work(Waits::default()) || node.has_index_steps() {
        turn(node);
    }
}

/// The node uses so much of 128 MiB. It is short from 104 on.
pub fn measure(node: &mut Node, resident_mib: usize) {
    node.set_memory(MemoryUsage {
        sends_removed: false,
        limit_bytes: 128 * MIB,
        resident_bytes: resident_mib * MIB,
        kernel_bytes: 0,
        voters_limit_bytes: None,
        voters_pressure_bytes: 0,
        voters_extra_bytes: 0,
    });
    node.defragment(0);
}

pub fn add_sorted_sets(node: &mut Node, count: usize) {
    let members: String = (0..1000).map(|number| format!(" {number} member:{number}")).collect();
    send_many(node, count, |number| format!("zadd z{number}{members}"));
    finish(node);
}

/// `line` has the arguments of `FT.CREATE`.
pub fn create_index(node: &mut Node, line: &str) {
    let command = raftkv_kv::IndexChange::creating(line).to_bytes().into();
    node.request(1, Request::Write { command }, Routing::Redirect);
}
