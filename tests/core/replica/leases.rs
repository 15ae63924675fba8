//! When a leader ends leases, in ticks of 10 ms.

use super::*;
use raftkv_kv::{
    Condition, EndedLeases, Expiry, Found, FoundLease, LeaseChange, LeaseId, LeaseRequest,
    MemberRequest, NEWEST_LEVEL, TimedOp,
};
use raftkv_raft::{AppendOutcome, Entry, Payload};

const TTL_MS: u64 = 500;
const TTL_TICKS: u64 = 50;

fn grant(id: LeaseId) -> Request {
    let change = LeaseChange::Grant { id, ttl_ms: TTL_MS };
    Request::Write { command: Command::Lease(change).to_bytes().into() }
}

fn set(key: &[u8], id: LeaseId) -> Request {
    let (condition, expiry) = (Condition::Always, Expiry::Lease(id));
    let op = TimedOp::Set { key, value: b"v", condition, get: false, expiry };
    write(WriteOp::Timed { stamp: 0, op })
}

fn keep(id: LeaseId) -> Request {
    Request::Lease(LeaseRequest::KeepAlive { ids: vec![id] })
}

fn tick(replica: &mut Replica<MemDisk>, ticks: u64) {
    for _ in 0..ticks {
        replica.inputs().tick();
        turn(replica);
    }
}

/// The time to live of the only renewed lease.
fn renewed(answer: Answer) -> u64 {
    match answer {
        Answer::Found { found: Found::Renewed(ttls_ms), .. } => ttls_ms[0],
        other => panic!("{other:?}"),
    }
}

fn found(answer: Answer) -> Option<FoundLease> {
    match answer {
        Answer::Found { found: Found::Lease(lease), .. } => lease,
        other => panic!("{other:?}"),
    }
}

fn alone() -> Replica<MemDisk> {
    let mut replica = open(MemDisk::default(), 1);
    elected(&mut replica);
    assert!(matches!(ask(&mut replica, grant(5)), Answer::Written { .. }));
    assert!(matches!(ask(&mut replica, set(b"a", 5)), Answer::Written { .. }));
    replica
}

fn leases(replica: &Replica<MemDisk>) -> usize {
    replica.node().machine().store().leases().len()
}

#[test]
fn a_lease_ends_with_its_keys_when_nobody_renews_it() {
    let mut replica = alone();
    tick(&mut replica, TTL_TICKS);
    assert_eq!((leases(&replica), replica.node().machine().store().len()), (1, 1), "too early");
    tick(&mut replica, 5);
    assert_eq!((leases(&replica), replica.node().machine().store().len()), (0, 0), "too late");
    assert_eq!(renewed(ask(&mut replica, keep(5))), 0);
    let applied = replica.node().machine().applied();
    tick(&mut replica, 3 * TTL_TICKS);
    assert_eq!(replica.node().machine().applied(), applied, "one entry was enough");
}

#[test]
fn a_renewal_gives_a_lease_its_whole_time_and_writes_nothing() {
    let mut replica = alone();
    let last = replica.node().raft().log().last();
    for _ in 0..4 {
        tick(&mut replica, TTL_TICKS - 10);
        assert_eq!(renewed(ask(&mut replica, keep(5))), TTL_MS);
    }
    assert_eq!(replica.node().raft().log().last(), last);
    tick(&mut replica, 20);
    let find = Request::Lease(LeaseRequest::Find { id: 5, with_keys: true });
    let lease = found(ask(&mut replica, find)).expect("it is there");
    assert!((250..=320).contains(&lease.left_ms), "{lease:?}");
    assert_eq!(lease.keys, [b"a"[..].into()]);
}

#[test]
fn a_lease_does_not_end_while_its_renewal_waits_behind_a_large_entry() {
    let mut replica = alone();
    let raise = Request::Member(MemberRequest::Level { level: NEWEST_LEVEL });
    assert!(matches!(ask(&mut replica, raise), Answer::Member { .. }));
    ask(&mut replica, grant(6));
    for number in 0..2 * TTL_TICKS {
        ask(&mut replica, set(&number.to_be_bytes(), 6));
    }
    replica.inputs().limit_entry_work(1);
    let ended = EndedLeases::to_bytes([(6, 0)]);
    let end = Command::Lease(LeaseChange::End(EndedLeases::new(&ended))).to_bytes();
    replica.inputs().request(1, Request::Write { command: end.into() }, Routing::Redirect);
    replica.inputs().request(2, set(b"b", 5), Routing::Redirect);
    tick(&mut replica, 5);
    assert!(replica.node().machine().is_applying());
    replica.inputs().request(3, keep(5), Routing::Redirect);
    let answer = loop {
        replica.inputs().tick();
        if let Some((_, answer)) = turn(&mut replica).answers.into_iter().find(|it| it.0 == 3) {
            break answer;
        }
    };
    assert_eq!((renewed(answer), leases(&replica)), (TTL_MS, 1));
}

/// The new leader does not know when its predecessor has renewed the lease.
#[test]
fn a_new_leader_gives_every_lease_its_whole_time() {
    let disk = MemDisk::default();
    let mut replica = follower(&disk);
    let commands = [grant(5), set(b"a", 5)].map(|request| match request {
        Request::Write { command } => Payload::Command(command),
        other => panic!("{other:?}"),
    });
    let entries =
        (1..).zip(commands).map(|(index, payload)| Entry { term: 1, index, payload }).collect();
    hear(&mut replica, append(1, (0, 0), 2, entries));
    turn(&mut replica);
    assert_eq!(leases(&replica), 1);
    tick(&mut replica, 3 * TTL_TICKS);
    let term = replica.node().raft().term() + 1;
    for message in [pre_vote(term, true), vote(term, true)] {
        hear(&mut replica, message);
        turn(&mut replica);
    }
    assert!(replica.node().raft().is_leader());
    meet(&mut replica, 2);
    let mut ticks = 0;
    while replica.node().raft().log().last().index == 3 {
        let sent = turn(&mut replica);
        accept(&mut replica, sent);
        replica.inputs().tick();
        ticks += 1;
        assert!(ticks < TTL_TICKS + 10, "no entry ends the lease");
    }
    assert!(ticks > TTL_TICKS, "{ticks}");
}

/// Node 2 accepts all that the leader has sent. Returns what the leader answers then.
fn accept(replica: &mut Replica<MemDisk>, sent: TurnOutput) -> Vec<(u64, Answer)> {
    for (to, message) in sent.messages {
        if let (2, NodeMessage::Raft(message)) = (to, message)
            && let Message::AppendEntries { term, prev_log_index, entries, round, .. } = message
        {
            let match_index = prev_log_index + entries.len() as u64;
            let outcome = AppendOutcome::Accepted { match_index };
            hear(replica, Message::AppendReply { term, round, outcome });
        }
    }
    turn(replica).answers
}

/// Otherwise an owner could rely on a lease that is about to end.
#[test]
fn a_renewal_waits_for_an_entry_that_ends_the_lease() {
    let mut replica = leader(&MemDisk::default(), 32 << 10);
    let last = |replica: &Replica<MemDisk>| replica.node().raft().log().last().index;
    tick(&mut replica, 1);
    (2..=3).for_each(|id| meet(&mut replica, id));
    let sent = turn(&mut replica);
    accept(&mut replica, sent);
    replica.inputs().request(1, grant(5), Routing::Redirect);
    let sent = turn(&mut replica);
    assert_eq!(accept(&mut replica, sent).len(), 1);
    let granted = last(&replica);
    let end = loop {
        replica.inputs().tick();
        let sent = turn(&mut replica);
        if last(&replica) > granted {
            break sent;
        }
        accept(&mut replica, sent);
    };
    replica.inputs().request(2, keep(5), Routing::Redirect);
    let mut asked = turn(&mut replica);
    // Node 2 has heard the question, but not the entry.
    for (_, message) in &mut asked.messages {
        if let NodeMessage::Raft(Message::AppendEntries { prev_log_index, .. }) = message {
            *prev_log_index = granted;
        }
    }
    assert_eq!(accept(&mut replica, asked), [], "the entry is not committed yet");
    let answers = accept(&mut replica, end);
    let [(client, answer)] = <[_; 1]>::try_from(answers).expect("one answer");
    assert_eq!((client, renewed(answer), leases(&replica)), (2, 0, 0));
}

/// Another node may lead already, and may be about to end the lease.
#[test]
fn a_leader_renews_no_lease_before_it_has_proved_that_it_leads() {
    let mut replica = leader(&MemDisk::default(), 32 << 10);
    (2..=3).for_each(|id| meet(&mut replica, id));
    let sent = turn(&mut replica);
    accept(&mut replica, sent);
    replica.inputs().request(1, grant(5), Routing::Redirect);
    let sent = turn(&mut replica);
    assert_eq!(accept(&mut replica, sent).len(), 1);
    replica.inputs().request(2, keep(5), Routing::Redirect);
    let sent = turn(&mut replica);
    assert_eq!(sent.answers, []);
    assert_eq!(accept(&mut replica, sent).len(), 1);
}
