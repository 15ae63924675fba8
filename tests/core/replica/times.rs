//! Only the leader's clock counts, at the moment of the proposal.

use super::*;
use raftkv_kv::{Condition, Expiry, Found, Outcome, ReadOp, Stay, TimeCondition, TimedOp};
use raftkv_raft::{Entry, Payload};

/// `stamp` is what the client sends. The leader must replace it.
fn set_for(key: &[u8], ms: i64, stamp: u64) -> Request {
    let (condition, expiry) = (Condition::Always, Expiry::After(ms));
    let op = TimedOp::Set { key, value: b"v", condition, get: false, expiry };
    write(WriteOp::Timed { stamp, op })
}

fn expires_at(replica: &Replica<MemDisk>, key: &[u8]) -> Option<u64> {
    replica.node().machine().store().item(key).map(|item| item.expires_at())
}

fn leader_at(unix_ms: u64) -> Replica<MemDisk> {
    let mut replica = open(MemDisk::default(), 1);
    replica.inputs().set_time(unix_ms);
    elected(&mut replica);
    replica
}

/// Promise: A minority of wrong clocks ends no key early.
#[test]
fn the_time_is_that_of_the_leader_and_not_of_a_client() {
    let mut replica = leader_at(10_000);
    for (stamp, time) in [(0, 10_000), (77, 10_005), (u64::MAX, 10_010)] {
        replica.inputs().set_time(time);
        assert!(matches!(ask(&mut replica, set_for(b"a", 100, stamp)), Answer::Written { .. }));
        assert_eq!(expires_at(&replica, b"a"), Some(time + 100), "{stamp}");
    }
    let transaction = {
        let mut steps = raftkv_kv::StepBuffer::default();
        let (expiry, condition) = (Expiry::After(7), TimeCondition::Always);
        let op = TimedOp::Expire { key: b"a", expiry, condition, get: false };
        steps.push(&raftkv_kv::TransactionStep::Timed(op));
        let watched = raftkv_kv::WatchedBuffer::default();
        let (watched, steps) = (watched.watched(), steps.steps());
        let op = TimedOp::Transaction(raftkv_kv::Transaction {
            watched,
            answer_bytes_max: 1000,
            steps,
            reply: None,
        });
        write(WriteOp::Timed { stamp: 5, op })
    };
    ask(&mut replica, transaction);
    assert_eq!(expires_at(&replica, b"a"), Some(10_017));
}

/// Promise: One turn removes a bounded number of expired keys.
#[test]
fn one_entry_removes_the_expired_keys_and_no_other_follows() {
    let mut replica = leader_at(10_000);
    ask(&mut replica, set_for(b"a", 100, 0));
    ask(&mut replica, set_for(b"b", 100, 0));
    let applied = replica.node().machine().applied();
    replica.inputs().set_time(20_000);
    for _ in 0..10 {
        replica.inputs().tick();
        turn(&mut replica);
    }
    let machine = replica.node().machine();
    assert_eq!((machine.applied(), machine.store().len()), (applied + 1, 0));
    assert_eq!(machine.clock_ms(), 20_000, "the time of that entry");
    assert_eq!(replica.node().tally().expired, 2);
}

/// Promise: A minority of wrong clocks ends no key early.
#[test]
fn a_leader_whose_clock_was_set_back_continues_from_the_time_of_the_log() {
    let mut replica = leader_at(10_000);
    ask(&mut replica, set_for(b"a", 500, 0));
    replica.inputs().set_time(3_000);
    ask(&mut replica, set_for(b"b", 100, 0));
    assert_eq!(expires_at(&replica, b"b"), Some(10_100));
    let read = Request::Read(ReadOp::Expiry(b"a"[..].into()));
    let Answer::Found { found, .. } = ask(&mut replica, read) else { panic!("a time") };
    assert_eq!(found, Found::Expiry { stay: Some(Stay::until(10_500)), now: 10_000 });
    for _ in 0..10 {
        replica.inputs().tick();
        turn(&mut replica);
    }
    assert_eq!(replica.node().machine().store().len(), 2, "its clock has not come so far");
    replica.inputs().set_time(10_100);
    replica.inputs().tick();
    turn(&mut replica);
    turn(&mut replica);
    assert_eq!((expires_at(&replica, b"a"), expires_at(&replica, b"b")), (Some(10_500), None));
}

/// A follower's clock may be years ahead.
/// Promise: Only a log entry expires a key, so all nodes agree.
#[test]
fn a_follower_uses_the_times_in_the_log_and_not_its_own_clock() {
    let mut replica = follower(&MemDisk::default());
    replica.inputs().set_time(99_999_999);
    let Request::Write { command } = set_for(b"a", 100, 10_000) else { unreachable!("a write") };
    let entry = Entry { term: 1, index: 1, payload: Payload::Command(command) };
    hear(&mut replica, append(1, (0, 0), 1, vec![entry]));
    for _ in 0..5 {
        replica.inputs().tick();
        turn(&mut replica);
    }
    assert_eq!(expires_at(&replica, b"a"), Some(10_100));
    assert_eq!(replica.node().machine().clock_ms(), 10_000);
    assert_eq!(replica.node().raft().log().last().index, 1, "it proposes nothing");
}

/// Only an entry removes a key. So the server does not answer a read of a due key in this way.
/// Promise: Only a log entry expires a key, so all nodes agree.
#[test]
fn the_local_state_has_every_key_whatever_the_clock_says() {
    let mut replica = leader_at(10_000);
    let answer = ask(&mut replica, set_for(b"a", 100, 0));
    let Answer::Written { outcome, .. } = answer else { panic!("{answer:?}") };
    assert_eq!(outcome, Outcome::Changed { done: true, old: None });
    replica.inputs().set_time(20_000);
    let get = Request::Get { key: b"a"[..].into() };
    let local = replica.inputs().read_locally(&get);
    assert!(matches!(local, Answer::Value { value: Some(_), .. }), "{local:?}");
}
