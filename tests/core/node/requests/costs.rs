//! Requests that take long.

use super::*;
use raftkv_kv::LeaseChange;
use raftkv_raft::{Position, SnapshotChunk};
use raftkv_util::protobuf::put_message;

/// Looks at as many keys as a search may.
fn search() -> Request {
    let range = Range {
        start: b"".as_slice().into(),
        end: None,
        reverse: false,
        pattern: Some([&b"*".repeat(200)[..], b"z"].concat().into()),
        with_values: false,
        keys_max: u32::MAX,
        partial: false,
    };
    let mut steps = StepBuffer::default();
    steps.push(&TransactionStep::Read(ReadOp::Range(range)));
    let (watched, steps) = (WatchedBuffer::default(), steps.steps());
    let transaction =
        Transaction { watched: watched.watched(), answer_bytes_max: 64, steps, reply: None };
    let op = WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) };
    Request::Write { command: Command::Write { request: None, op }.to_bytes().into() }
}

/// A leader with so many keys that a search is very expensive.
fn leader_with_many_keys() -> Node {
    let mut node = leader();
    let keys: Vec<String> = (0..10_000).map(|key| format!("a-key-of-{key:022}")).collect();
    let pairs = Blobs::to_bytes(keys.iter().flat_map(|key| [key.as_bytes(), b"v"]));
    let op = WriteOp::PutMany { pairs: Blobs::new(&pairs).expect("pairs") };
    let command = Command::Write { request: None, op }.to_bytes().into();
    ask(&mut node, 0, Request::Write { command });
    turn(&mut node);
    hear(&mut node, node_of(3), accepted(1, 2));
    turn(&mut node);
    assert_eq!(node.machine().store().len(), 10_000);
    node
}

/// Promise: A turn does bounded work.
#[test]
fn a_turn_applies_only_a_part_of_expensive_entries() {
    let mut node = leader_with_many_keys();
    let applied = node.machine().applied();
    (1..=8).for_each(|ticket| ask(&mut node, ticket, search()));
    turn(&mut node);
    hear(&mut node, node_of(3), accepted(1, applied + 8));
    for done in 1..=8 {
        let answers = turn(&mut node).answers;
        assert_eq!((answers.len(), node.machine().applied()), (1, applied + done));
        assert_eq!(node.has_work(Waits::default()), done < 8);
    }
}

/// Promise: A turn does bounded work.
#[test]
fn writes_that_would_take_too_long_together_wait_at_the_gate() {
    let mut node = leader_with_many_keys();
    let mut sent = 0;
    while !node.has_requests_at_closed_gate() {
        ask(&mut node, sent, search());
        assert_eq!(turn(&mut node).answers, []);
        sent += 1;
        assert!(sent < 1000, "they would be answered after seconds");
    }
    assert!(sent > 11, "{sent}");
    let last = node.raft().log().last().index;
    hear(&mut node, node_of(3), accepted(1, last));
    while node.has_work(Waits::default()) {
        turn(&mut node);
    }
    assert_eq!(node.raft().log().last().index, last + 1, "the write that has waited");
}

/// Other requests are answered between them.
#[test]
fn a_turn_carries_out_only_a_part_of_expensive_searches() {
    let mut node = leader_with_many_keys();
    let request = || {
        let pattern = [&b"*".repeat(200)[..], b"z"].concat();
        Request::Read(ReadOp::Range(Range {
            start: b""[..].into(),
            end: None,
            reverse: false,
            pattern: Some(pattern.into()),
            with_values: false,
            keys_max: 10,
            partial: false,
        }))
    };
    (1..=3).for_each(|ticket| ask(&mut node, ticket, request()));
    tick(&mut node, &[node_of(3)]);
    for left in [2, 1, 0] {
        assert_eq!(turn(&mut node).answers.len(), 1);
        assert_eq!((node.requests_pending(), node.has_work(Waits::default())), (left, left > 0));
    }
}

/// Deletes keys that do not exist. That costs `steps`: 500 for each key, and one for four bytes.
fn delete(steps: usize) -> Request {
    let (empty, rest) = (steps / 501, steps % 501);
    let last = vec![0; 4 * rest];
    let keys = std::iter::repeat_n(&b""[..], empty - 1).chain([&*last]);
    let keys = Blobs::to_bytes(keys);
    write(None, WriteOp::DeleteMany { keys: Blobs::new(&keys).expect("keys") })
}

#[test]
fn all_pending_entries_may_cost_a_billion_steps() {
    const ENTRY: usize = 48_000_000;
    let mut node = leader();
    let longest = delete(ENTRY);
    for _ in 0..20 {
        assert_eq!(refusal(&mut node, longest.clone()), None);
    }
    let rest = 1_000_000_000 - 20 * ENTRY;
    assert_eq!(refusal(&mut node, delete(rest - 1)), None);
    for is_taken in [true, false] {
        let before = node.raft().log().last().index;
        assert_eq!(refusal(&mut node, delete(501)), None);
        assert_eq!(node.raft().log().last().index > before, is_taken);
    }
}

/// A leader with a billion steps pending, behind which two writes wait.
fn leader_with_closed_gate() -> Node {
    let mut node = leader();
    let longest = delete(40_000_000);
    (0..25).for_each(|_| assert_eq!(refusal(&mut node, longest.clone()), None));
    let last = node.raft().log().last();
    node.request(101, put(b"a"), Routing::Redirect);
    node.request(102, put(b"b"), Routing::Redirect);
    assert_eq!(turn(&mut node).answers, []);
    assert!(node.has_requests_at_closed_gate() && !node.has_work(Waits::default()));
    assert_eq!(node.raft().log().last(), last);
    node
}

#[test]
fn the_node_releases_waiting_writes_in_their_order_once_the_gate_opens() {
    let mut node = leader_with_closed_gate();
    let mut written = Vec::new();
    for _ in 0..2 {
        let last = node.raft().log().last().index;
        hear(&mut node, node_of(3), accepted(1, last));
        while node.has_work(Waits::default()) {
            let answers = turn(&mut node).answers.into_iter();
            written
                .extend(answers.filter(|it| matches!(it.1, Answer::Written { .. })).map(|it| it.0));
        }
    }
    assert_eq!((&written[25..], node.requests_pending()), (&[101, 102][..], 0));
}

#[test]
fn writes_that_wait_at_the_gate_of_a_deposed_leader_are_not_done() {
    let mut node = leader_with_closed_gate();
    node.peer_connected(peer(3));
    hear(&mut node, node_of(3), append(2, (0, 0), 0, Vec::new()));
    let not_done = [101, 102].map(|ticket| (ticket, FailureCode::NotLeader));
    assert_eq!(failures(&turn(&mut node))[25..], not_done);
    assert_eq!(node.requests_pending(), 0);
}

/// The estimate for 8,000 empty keys. To apply them takes 500 steps each, which is all that a turn has.
const A_TURN: usize = 8_000 * 501;

#[test]
fn a_turn_applies_no_more_after_4_million_steps() {
    for (steps, applied) in [(A_TURN, 1), (A_TURN - 2, 2)] {
        let mut node = leader();
        (0..3).for_each(|ticket| ask(&mut node, ticket, delete(steps)));
        assert_eq!(commit(&mut node).len(), applied, "entries of {steps} steps");
    }
}

/// With a pattern of 32 bytes, each of these keys takes 1024 steps.
#[test]
fn a_turn_begins_no_search_after_4_mi_steps() {
    for (keys, answered) in [(4096, 1), (4095, 2)] {
        let mut node = leader_with_many_keys();
        let request = Request::Read(ReadOp::Range(Range {
            start: b""[..].into(),
            end: Some(format!("a-key-of-{keys:022}").as_bytes().into()),
            reverse: false,
            pattern: Some([&b"*".repeat(31)[..], b"z"].concat().into()),
            with_values: false,
            keys_max: 10,
            partial: false,
        }));
        (1..=3).for_each(|ticket| ask(&mut node, ticket, request.clone()));
        tick(&mut node, &[node_of(3)]);
        assert_eq!(turn(&mut node).answers.len(), answered, "{keys} keys");
    }
}

/// They are committed, but this node will never apply them, and so never knows their results.
#[test]
fn writes_that_a_leaders_snapshot_overtakes_have_an_unknown_outcome() {
    let mut node = leader();
    (1..=4).for_each(|ticket| ask(&mut node, ticket, delete(A_TURN)));
    assert_eq!(commit(&mut node).len(), 1);
    hear(&mut node, node_of(3), append(2, (5, 1), 5, Vec::new()));
    assert_eq!(turn(&mut node).answers.len(), 1, "what is committed is still applied");
    let mut machine = Machine::default();
    for index in 1..=6 {
        machine.apply(&Entry { term: 2, index, payload: Payload::Noop }).expect("a no-op");
    }
    let (position, data) = (Position { index: 6, term: 2 }, [].into());
    let chunk = SnapshotChunk { from: node_of(3), term: 2, position, offset: 0, data, done: true };
    node.install_snapshot(&chunk, machine);
    let unknown = [3, 4].map(|ticket| (ticket, FailureCode::OutcomeUnknown));
    assert_eq!((failures(&turn(&mut node)), node.requests_pending()), (unknown.to_vec(), 0));
}

/// Fields of a `RequestOp`.
const RANGE: u64 = 1;
const PUT: u64 = 2;

/// A transaction of etcd's clients with one operation.
fn etcd_txn(kind: u64, key: &[u8]) -> Request {
    let (mut message, mut operation, mut txn) = (Vec::new(), Vec::new(), Vec::new());
    put_message(&mut message, 1, key);
    put_message(&mut operation, kind, &message);
    put_message(&mut txn, 2, &operation);
    Request::Write { command: Command::txn_bytes(&txn, 1 << 20).into() }
}

#[test]
fn transactions_of_etcd_and_leases_count_as_pending_work() {
    let grant = Command::Lease(LeaseChange::Grant { id: 0, ttl_ms: 1000 });
    for request in [etcd_txn(PUT, b"new"), Request::Write { command: grant.to_bytes().into() }] {
        let mut node = leader();
        let longest = delete(40_000_000);
        (0..24).for_each(|_| assert_eq!(refusal(&mut node, longest.clone()), None));
        assert_eq!(refusal(&mut node, delete(40_000_000 - 1)), None);
        for waits in [false, true] {
            assert_eq!(refusal(&mut node, request.clone()), None);
            assert_eq!(
                node.has_requests_at_closed_gate(),
                waits,
                "a step is left before the first"
            );
        }
    }
}

#[test]
fn a_transaction_of_etcd_fills_the_store_before_it_is_committed() {
    let mut node = super::levels::settled_at(NEWEST_LEVEL, &[NEWEST_LEVEL]);
    node.limit_store(Some(2));
    assert_eq!(refusal(&mut node, etcd_txn(PUT, b"new")), None);
    assert_eq!(refusal(&mut node, put(b"v")), None);
    assert!(node.has_requests_at_closed_gate());
    commit(&mut node);
    let answers = turn(&mut node).answers;
    assert!(
        matches!(&answers[..], [(77, Answer::Failed(it))] if it.is_store_full()),
        "{answers:?}"
    );
}

/// The caller sets that much memory aside.
#[test]
fn the_length_of_the_answer_to_a_transaction_of_etcd_is_known_before() {
    let mut node = leader();
    ask(&mut node, 1, put(&[7; 10_000]));
    commit(&mut node);
    let known = node.request(2, etcd_txn(RANGE, b"k"), Routing::Redirect);
    assert!((10_000..12_000).contains(&known), "{known}");
}
