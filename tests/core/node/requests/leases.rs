//! Questions about leases, and how many leases one entry ends.

use super::*;
use raftkv_kv::{LEASE_KEYS_MAX, LeaseChange, LeaseId, LeaseRequest};

fn grant(node: &mut Node, id: LeaseId, ttl_ms: u64) {
    let command = Command::Lease(LeaseChange::Grant { id, ttl_ms }).to_bytes().into();
    ask(node, 0, Request::Write { command });
}

fn set(node: &mut Node, key: &[u8], id: LeaseId) {
    let (condition, expiry) = (Condition::Always, Expiry::Lease(id));
    let op = TimedOp::Set { key, value: b"", condition, get: false, expiry };
    ask(node, 0, write(None, WriteOp::Timed { stamp: 0, op }));
}

/// Applies all that was asked.
fn finish(node: &mut Node) {
    while node.has_work(Waits::default()) {
        turn(node);
    }
}

/// A node whose answers may have 32 KiB, the least there is.
fn with_short_answers() -> Node {
    alone(|config| config.limits = Limits { key_bytes_max: 4096, value_bytes_max: 4096 })
}

fn is_too_large(answer: &Answer) -> bool {
    matches!(answer, Answer::Failed(failure) if failure.code == FailureCode::TooLarge)
}

#[test]
fn a_list_of_leases_has_to_fit_into_an_answer() {
    const FIT: LeaseId = 4096;
    let mut node = with_short_answers();
    (1..=FIT).for_each(|id| grant(&mut node, id, 60_000));
    finish(&mut node);
    let list = || Request::Lease(LeaseRequest::List);
    match answered(&mut node, list()) {
        Answer::Found { found: Found::Leases(ids), .. } => assert!(ids.into_iter().eq(1..=FIT)),
        other => panic!("{other:?}"),
    }
    grant(&mut node, FIT + 1, 60_000);
    finish(&mut node);
    let answer = answered(&mut node, list());
    assert!(is_too_large(&answer), "{answer:?}");
}

#[test]
fn the_keys_of_a_lease_have_to_fit_into_an_answer() {
    // With its length, each takes 4 KiB.
    let key = |at: u8| vec![at; 4092];
    let mut node = with_short_answers();
    grant(&mut node, 5, 60_000);
    (0..8).for_each(|at| set(&mut node, &key(at), 5));
    finish(&mut node);
    let find = |with_keys| Request::Lease(LeaseRequest::Find { id: 5, with_keys });
    match answered(&mut node, find(true)) {
        Answer::Found { found: Found::Lease(Some(lease)), .. } => assert_eq!(lease.keys.len(), 8),
        other => panic!("{other:?}"),
    }
    set(&mut node, b"k", 5);
    finish(&mut node);
    let answer = answered(&mut node, find(true));
    assert!(is_too_large(&answer), "{answer:?}");
    let answer = answered(&mut node, find(false));
    assert!(matches!(answer, Answer::Found { .. }), "{answer:?}");
}

/// Each key that goes is work for everybody. So an entry ends few leases if they have many keys.
#[test]
fn an_entry_ends_no_more_leases_once_they_have_many_keys() {
    let mut node = alone(|_| {});
    (1..=3).for_each(|id| grant(&mut node, id, 1000));
    for id in [1, 2] {
        let mut steps = StepBuffer::default();
        for at in 0..LEASE_KEYS_MAX as u64 / 2 + 1 {
            let (key, expiry) = ((id << 32 | at).to_be_bytes(), Expiry::Lease(id));
            let condition = Condition::Always;
            let op = TimedOp::Set { key: &key, value: b"", condition, get: false, expiry };
            steps.push(&TransactionStep::Timed(op));
        }
        let (watched, steps) = (WatchedBuffer::default(), steps.steps());
        let watched = watched.watched();
        let transaction = Transaction { watched, answer_bytes_max: 500_000, steps, reply: None };
        let op = TimedOp::Transaction(transaction);
        ask(&mut node, 0, write(None, WriteOp::Timed { stamp: 0, op }));
    }
    finish(&mut node);
    let leases = |node: &Node| node.machine().store().leases().len();
    let before = node.machine().applied();
    ticks_until(&mut node, &[], |node| node.machine().applied() > before);
    assert_eq!((leases(&node), node.machine().applied()), (1, before + 1));
    finish(&mut node);
    ticks_until(&mut node, &[], |node| leases(node) == 0);
    assert_eq!(node.machine().applied(), before + 2);
}

#[test]
fn a_leader_proposes_the_end_of_a_lease_once() {
    let mut node = leader();
    (2..=3).for_each(|number| node.peer_connected(Peer { version: NEWEST_LEVEL, ..peer(number) }));
    grant(&mut node, 5, 100);
    commit(&mut node);
    // The followers have heard nothing since.
    ticks_until(&mut node, &[], |node| node.raft().log().last().index == 3);
    (0..5).for_each(|_| drop(tick(&mut node, &[])));
    assert!(node.raft().is_leader());
    assert_eq!(node.raft().log().last().index, 3);
}
