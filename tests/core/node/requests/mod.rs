//! One node, driven by hand: what happens to a request, and to the members. A request gets one answer,
//! and "not done" only if that is certain.

mod answers;
mod applying;
mod backups;
mod costs;
mod counts;
mod divergence;
mod expiry;
mod forwards;
mod lease_reads;
mod leases;
mod leaving;
mod levels;
mod limits;
mod members;
mod outcomes;
mod own_reads;
mod strangers;
mod transfers;
mod users;

use crate::support::common::core::{accepted, accepted_in_round, append, config, pre_vote, vote};
use raftkv_kv::{
    Answer, Blobs, Command, Condition, Expiry, FLOOR_LEVEL, Failure, FailureCode, Found, Limits,
    Machine, MemberRequest, NEWEST_LEVEL, Outcome, Range, ReadOp, Request, RequestId, StepBuffer,
    TimeCondition, TimedOp, Transaction, TransactionStep, UsersChange, WatchedBuffer, WriteOp,
};
use raftkv_node::{
    DiskSpace, Forward, NoGrowth, Node, NodeConfig, NodeMessage, Peer, Routing, Standing, Ticket,
    TurnOutput,
};
use raftkv_protocol::binary::forward::{of_fields, request_field};
use raftkv_raft::{
    Distrust, Entry, HardState, Message, NodeId, Payload, RaftConfig, Restored, Waits, node_id,
    number,
};
use std::collections::BTreeMap;

const FORWARD_TIMEOUT_TICKS: u64 = 5;

fn node_of(number: u64) -> NodeId {
    node_id(number, 7)
}

fn peer(number: u64) -> Peer {
    let standing = Standing::Member { cluster_id: 0 };
    Peer {
        id: node_of(number),
        name: format!("node-{number}"),
        address: String::new(),
        standing,
        limits: None,
        version: NEWEST_LEVEL,
    }
}

/// Node 1 of three, in term 0 and with an empty log.
fn node() -> Node {
    node_with_seed(1)
}

/// Another seed makes another process of the same node.
fn node_with_seed(seed: u64) -> Node {
    let config = NodeConfig {
        raft: RaftConfig {
            id: node_of(1),
            voters: (1..=3).map(node_of).collect(),
            seed,
            ..config(1, 3)
        },
        name: "node-1".to_string(),
        address: "node-1:6000".to_string(),
        initial: BTreeMap::new(),
        auto_members: true,
        limits: Limits::default(),
        forward_timeout_ticks: FORWARD_TIMEOUT_TICKS,
        tick: std::time::Duration::from_millis(10),
        snapshot_log_bytes: 1 << 20,
        snapshot_piece_bytes: 1 << 10,
    };
    Node::new(config, Restored::default(), Machine::default())
}

/// One turn of the loop. Messages that may leave early come first.
fn turn(node: &mut Node) -> TurnOutput {
    node.release_queue_untried();
    let (ready, early) = node.begin_flush(Waits::default());
    let mut messages = node.note_persisted(ready);
    let outgoing = node.end_flush().expect("entries can be applied");
    messages.extend(outgoing.messages);
    let answers = outgoing.answers;
    TurnOutput { messages: [early, messages].concat(), answers }
}

fn hear(node: &mut Node, from: NodeId, message: Message) {
    node.receive(from, NodeMessage::Raft(message)).expect("one leader a term");
}

/// One tick and its turn. These nodes accept what this one sends.
fn tick(node: &mut Node, accepting: &[NodeId]) -> TurnOutput {
    node.tick();
    let outgoing = turn(node);
    for (to, message) in &outgoing.messages {
        if let NodeMessage::Raft(message) = message
            && let Message::AppendEntries { term, prev_log_index, entries, round, .. } = message
            && accepting.contains(to)
        {
            let match_index = prev_log_index + entries.len() as u64;
            hear(node, *to, accepted_in_round(*term, match_index, *round));
        }
    }
    outgoing
}

/// The ticks that it takes. None of these tests needs a thousand.
fn ticks_until(
    node: &mut Node,
    accepting: &[NodeId],
    mut condition: impl FnMut(&Node) -> bool,
) -> u64 {
    let begun = node.now_ticks();
    while !condition(node) {
        assert!(node.now_ticks() < begun + 1000, "it never happens");
        tick(node, accepting);
    }
    node.now_ticks() - begun
}

/// The leader of term 1. Its no-op is committed.
fn leader() -> Node {
    let mut node = node();
    win(&mut node, 1);
    hear(&mut node, node_of(2), accepted(1, 1));
    turn(&mut node);
    assert_eq!((node.raft().role().name(), node.raft().commit_index()), ("leader", 1));
    node
}

/// The only voter of its cluster. It leads, and has applied its first entry.
fn alone(change: impl FnOnce(&mut NodeConfig)) -> Node {
    let mut config = node().config().clone();
    config.raft.voters = [node_of(1)].into();
    change(&mut config);
    let mut node = Node::new(config, Restored::default(), Machine::default());
    ticks_until(&mut node, &[], |node| node.raft().is_leader() && node.machine().applied() == 1);
    node
}

/// What a node that needs no other one answers.
fn answered(node: &mut Node, request: Request) -> Answer {
    node.request(77, request, Routing::Redirect);
    for _ in 0..100 {
        if let Some((77, answer)) = turn(node).answers.pop() {
            return answer;
        }
    }
    panic!("no answer");
}

/// Becomes the leader of this term.
fn win(node: &mut Node, term: u64) {
    while !node.raft().has_ready(Waits::default()) {
        node.tick();
    }
    turn(node);
    hear(node, node_of(2), pre_vote(term, true));
    turn(node);
    hear(node, node_of(2), vote(term, true));
    turn(node);
}

/// A follower in term 1 that is connected to its leader, node 2.
fn follower() -> Node {
    following(node())
}

fn following(mut node: Node) -> Node {
    node.peer_connected(peer(2));
    hear(&mut node, node_of(2), append(1, (0, 0), 0, Vec::new()));
    turn(&mut node);
    node
}

/// A follower that has applied the value 1 of key `k`, at index 2.
fn follower_with_state() -> Node {
    let mut node = follower();
    node.peer_connected(peer(3));
    let Request::Write { command } = put(b"1") else { unreachable!("it writes") };
    let payloads = [Payload::Noop, Payload::Command(command)];
    let entries = (1..).zip(payloads).map(|(index, payload)| Entry { term: 1, index, payload });
    hear(&mut node, node_of(2), append(1, (0, 0), 2, entries.collect()));
    turn(&mut node);
    node
}

fn put(value: &[u8]) -> Request {
    let op = WriteOp::Put { key: b"k", value };
    Request::Write { command: Command::Write { request: None, op }.to_bytes().into() }
}

fn refusal(node: &mut Node, request: Request) -> Option<Failure> {
    node.request(77, request, Routing::Redirect);
    match turn(node).answers.pop() {
        Some((77, Answer::Failed(failure))) => Some(failure),
        _ => None,
    }
}

fn write(request: Option<RequestId>, op: WriteOp<'_>) -> Request {
    Request::Write { command: Command::Write { request, op }.to_bytes().into() }
}

/// Commits all that is in the leader's log. Returns the answers.
fn commit(node: &mut Node) -> Vec<(Ticket, Answer)> {
    turn(node);
    let (term, last) = (node.raft().term(), node.raft().log().last().index);
    hear(node, node_of(2), accepted(term, last));
    turn(node).answers
}

fn put_for_a_while() -> Request {
    let (condition, expiry) = (Condition::Always, Expiry::After(100));
    let op = TimedOp::Set { key: b"k", value: b"v", condition, get: false, expiry };
    let op = WriteOp::Timed { stamp: 0, op };
    Request::Write { command: Command::Write { request: None, op }.to_bytes().into() }
}

fn get() -> Request {
    Request::Get { key: b"k"[..].into() }
}

fn ask(node: &mut Node, ticket: Ticket, request: Request) {
    ask_as(node, 1, ticket, request);
}

fn ask_as(node: &mut Node, client: u64, ticket: Ticket, request: Request) {
    node.request(ticket, request, Routing::Forward { client, after: 0 });
}

/// The codes of failures, by ticket.
fn failures(outgoing: &TurnOutput) -> Vec<(Ticket, FailureCode)> {
    let code = |(ticket, answer): &(Ticket, Answer)| match answer {
        Answer::Failed(failure) => (*ticket, failure.code),
        other => panic!("{ticket} is answered {other:?}"),
    };
    outgoing.answers.iter().map(code).collect()
}

/// The id and the request of a forward.
fn forward_in(message: &NodeMessage) -> Option<(u64, Request)> {
    let NodeMessage::Forward(forward) = message else { return None };
    Some((forward.id, request_field(&forward.body).into_owned()))
}

fn forwarded(outgoing: &TurnOutput) -> Vec<(NodeId, u64)> {
    let id = |(to, message): &(NodeId, NodeMessage)| match message {
        NodeMessage::Forward(Forward { id, .. }) => Some((*to, *id)),
        _ => None,
    };
    outgoing.messages.iter().filter_map(id).collect()
}

/// The newest round that the other nodes have to confirm.
fn round_of(outgoing: &TurnOutput) -> u64 {
    let round = |(_, message): &(NodeId, NodeMessage)| match message {
        NodeMessage::Raft(Message::AppendEntries { round, .. }) => Some(*round),
        _ => None,
    };
    outgoing.messages.iter().filter_map(round).max().expect("the others are asked")
}
