//! The whole replica with log, state and disk, driven by hand.

mod backups;
mod divergence;
mod evicted;
mod failures;
mod full_disk;
mod late_disk;
mod leases;
mod leaving;
mod liars;
mod room;
mod small_disk;
mod snapshots;
mod times;
mod transfers;

use crate::support::common::core::{append, config, pre_vote, vote};
use crate::support::mem_disk::MemDisk;
use raftkv_kv::{Answer, Command, FailureCode, Limits, Request, WriteOp};
use raftkv_node::{self as node, NodeMessage, Peer, Routing, Standing, TurnOutput};
use raftkv_protocol::binary::hello::VERSION_MAX;
use raftkv_raft::Waits;
use raftkv_raft::{Message, NodeId};
use raftkv_replica::Replica;
use raftkv_wal::{Disk, WalConfig};
use std::collections::BTreeMap;

const SEGMENT_BYTES: u64 = 16 << 10;
/// More than a replica ever waits before it tries again.
const TICKS_MAX: usize = 1000;

/// Node 1 of this many voters.
fn open<D: Disk>(disk: D, voters: u64) -> Replica<D> {
    open_with(disk, voters, 32 << 10)
}

fn open_with<D: Disk>(disk: D, voters: u64, snapshot_log_bytes: usize) -> Replica<D> {
    let config = node::NodeConfig {
        raft: config(1, voters),
        name: "raft-1".to_string(),
        address: "node-1:6000".to_string(),
        initial: BTreeMap::new(),
        auto_members: true,
        limits: Limits::default(),
        forward_timeout_ticks: 50,
        tick: std::time::Duration::from_millis(10),
        snapshot_log_bytes,
        snapshot_piece_bytes: 4 << 10,
    };
    let wal = WalConfig { segment_bytes: SEGMENT_BYTES, salt_seed: 7 };
    Replica::open(config, disk, wal).expect("a disk that works").0
}

/// One turn. Messages that may leave early come first.
fn turn<D: Disk>(replica: &mut Replica<D>) -> TurnOutput {
    let mut messages = Vec::new();
    replica.inputs().release_queue_untried();
    let outgoing = replica.flush_turn(Waits::default(), |_, spoken| messages.extend(spoken));
    let outgoing = outgoing.expect("a full disk ends nothing");
    messages.extend(outgoing.messages);
    TurnOutput { messages, answers: outgoing.answers }
}

fn write(op: WriteOp<'_>) -> Request {
    Request::Write { command: Command::Write { request: None, op }.to_bytes().into() }
}

fn put(key: &str, value: &[u8]) -> Request {
    write(WriteOp::Put { key: key.as_bytes(), value })
}

/// Sends a request to a cluster of one node, and ticks until it answers.
fn ask<D: Disk>(replica: &mut Replica<D>, request: Request) -> Answer {
    replica.inputs().request(1, request, Routing::Redirect);
    for _ in 0..TICKS_MAX {
        let mut answers = turn(replica).answers;
        if let Some((ticket, answer)) = answers.pop() {
            assert_eq!((ticket, answers.len()), (1, 0), "one answer");
            return answer;
        }
        replica.inputs().tick();
    }
    panic!("no answer");
}

fn elected<D: Disk>(replica: &mut Replica<D>) {
    while !replica.node().raft().is_leader() {
        replica.inputs().tick();
        turn(replica);
    }
}

/// A follower that is connected to its leader, node 2 of three.
fn follower<D: Disk + Clone>(disk: &D) -> Replica<D> {
    let mut replica = open(disk.clone(), 3);
    meet(&mut replica, 2);
    hear(&mut replica, append(1, (0, 0), 0, Vec::new()));
    turn(&mut replica);
    replica
}

/// The leader of term 1 in a cluster of three. Node 2 has voted for it, and is connected.
fn leader<D: Disk + Clone>(disk: &D, snapshot_log_bytes: usize) -> Replica<D> {
    let mut replica = open_with(disk.clone(), 3, snapshot_log_bytes);
    win(&mut replica, 1);
    replica
}

/// Connects to node 2, and becomes the leader of this term with its vote.
fn win<D: Disk>(replica: &mut Replica<D>, term: u64) {
    meet(replica, 2);
    while replica.node().raft().role().name() != "pre-candidate" {
        replica.inputs().tick();
        turn(replica);
    }
    for message in [pre_vote(term, true), vote(term, true)] {
        hear(replica, message);
        turn(replica);
    }
    assert!(replica.node().raft().is_leader());
}

fn meet<D: Disk>(replica: &mut Replica<D>, id: NodeId) {
    meet_as(replica, id, Standing::Member { cluster_id: 0 });
}

fn meet_as<D: Disk>(replica: &mut Replica<D>, id: NodeId, standing: Standing) {
    let (name, address) = (format!("raft-{id}"), format!("node-{id}:6000"));
    let (limits, version) = (None, VERSION_MAX);
    let peer = Peer { id, name, address, standing, limits, version };
    replica.inputs().peer_connected(peer);
}

fn hear<D: Disk>(replica: &mut Replica<D>, message: Message) {
    hear_from(replica, 2, message);
}

fn hear_from<D: Disk>(replica: &mut Replica<D>, from: NodeId, message: Message) {
    replica.inputs().receive(from, NodeMessage::Raft(message)).expect("one leader a term");
}
