//! What a node tells its caller: counts, the lengths of answers, and which requests need not wait.

use super::*;
use raftkv_kv::{BackupPart, BackupRequest, LeaderHint};
use raftkv_node::{RequestKind, Sequence, request_bytes};
use std::rc::Rc;

fn key(text: &str) -> Rc<[u8]> {
    text.as_bytes().into()
}

fn range(with_values: bool, keys_max: u32) -> Request {
    let (end, pattern) = (Some(key("1234")), Some(key("12")));
    let partial = false;
    let start = key("123");
    Request::Read(ReadOp::Range(Range {
        start,
        end,
        reverse: false,
        pattern,
        with_values,
        keys_max,
        partial,
    }))
}

#[test]
fn a_node_counts_what_it_does() {
    let mut node = alone(|_| {});
    for _ in 0..3 {
        answered(&mut node, put(b"v"));
        (0..2).for_each(|_| drop(answered(&mut node, get())));
    }
    let tally = node.tally();
    assert_eq!((tally.proposals, tally.reads, tally.forwards), (3, 6, 0));
    let mut node = follower_with_state();
    for client in 1..=3 {
        ask_as(&mut node, client, client, put(b"v"));
    }
    ask(&mut node, 4, get());
    turn(&mut node);
    assert_eq!(node.tally().forwards, 4, "the read costs a question");
}

#[test]
fn a_node_counts_the_steps_of_its_searches() {
    let mut node = alone(|_| {});
    answered(&mut node, put(b"v"));
    let all = || match range(false, 10) {
        Request::Read(ReadOp::Range(range)) => Request::Read(ReadOp::Range(Range {
            start: key(""),
            end: None,
            pattern: None,
            ..range
        })),
        _ => unreachable!("it is one"),
    };
    let mut steps = Vec::new();
    for ask in [answered as fn(&mut Node, Request) -> Answer, |node, it| node.read_locally(&it)] {
        for _ in 0..2 {
            let before = node.search_steps();
            let answer = ask(&mut node, all());
            assert!(matches!(answer, Answer::Found { .. }), "{answer:?}");
            steps.push(node.search_steps() - before);
        }
    }
    assert!(steps[0] > 1 && steps.iter().all(|of_one| *of_one == steps[0]), "{steps:?}");
}

/// The caller makes room for the answer before it comes.
#[test]
fn a_node_says_how_long_an_answer_will_be() {
    let mut node = alone(|_| {});
    answered(&mut node, put(&[7; 5000]));
    let longest = Limits::default().answer_bytes_max();
    let set = TimedOp::Set {
        key: b"k",
        value: b"",
        condition: Condition::Always,
        get: true,
        expiry: Expiry::After(100),
    };
    for (request, least, most) in [
        (get(), 5000, 5000),
        (Request::Get { key: key("other") }, 0, 0),
        (Request::Read(ReadOp::Values(vec![key("k"), key("k")])), 10_000, 10_100),
        (range(true, 10), longest, longest),
        (Request::Backup(BackupRequest::Piece { index: 1, term: 1, offset: 0 }), longest, longest),
        (Request::Backup(BackupRequest::Begin), 0, 0),
        (Request::Lease(raftkv_kv::LeaseRequest::List), longest, longest),
        (Request::Digest, 0, 0),
        (write(None, WriteOp::Timed { stamp: 0, op: set }), 5000, 5000),
        (put(b""), 0, 0),
    ] {
        let what = format!("{request:?}");
        let bytes = node.request(1, request, Routing::Redirect);
        assert!((least..=most).contains(&bytes), "{what}: {bytes} bytes");
    }
}

#[test]
fn a_request_takes_memory_for_itself_and_each_of_its_keys() {
    let empty = request_bytes(&Request::Digest);
    let keys = || vec![key("12345"), key("123")];
    let of_key = request_bytes(&Request::Read(ReadOp::Values(vec![key("")]))) - empty;
    assert!(empty > 0 && of_key > 0);
    let renew = raftkv_kv::LeaseRequest::KeepAlive { ids: vec![1, 2, 3] };
    for (request, own) in [
        (Request::Get { key: key("12345") }, 5),
        (Request::Write { command: vec![0; 77].into() }, 77),
        (Request::Read(ReadOp::Values(keys())), 8 + 2 * of_key),
        (Request::Read(ReadOp::Lengths(keys())), 8 + 2 * of_key),
        (Request::Read(ReadOp::Versions(keys())), 8 + 2 * of_key),
        (range(false, 10), 9 + 3 * of_key),
        (Request::Read(ReadOp::Expiry(key("12345"))), 5),
        (Request::Read(ReadOp::Stat(key("12345"))), 5),
        (Request::Read(ReadOp::Etcd(key("12345"))), 5),
        (Request::Lease(renew), 24),
        (Request::Read(ReadOp::RandomKey), 0),
    ] {
        assert_eq!(request_bytes(&request), empty + own, "{request:?}");
    }
}

#[test]
fn searches_wait_in_a_queue_of_their_own() {
    for (request, kind) in [
        (range(true, 10), RequestKind::Search),
        (put(b"v"), RequestKind::Write),
        (get(), RequestKind::Read),
        (Request::Read(ReadOp::Values(vec![key("k")])), RequestKind::Read),
        (Request::Digest, RequestKind::Read),
    ] {
        assert_eq!(RequestKind::of(&request), kind, "{request:?}");
    }
    let mut sequence = Sequence::default();
    assert!(sequence.is_empty());
    sequence.asked(RequestKind::Write, None, 0);
    assert!(!sequence.is_empty());
}

#[test]
fn only_a_leader_that_takes_requests_at_once_is_in_charge() {
    assert_eq!(follower().term_in_charge(), None);
    let mut node = leader();
    assert_eq!(node.term_in_charge(), Some(1));
    tick(&mut node, &[node_of(2)]);
    node.hand_over(None).expect("node 2 answers");
    assert_eq!(node.term_in_charge(), None, "new requests wait for the next leader");
}

/// The state was wrong, so nothing that was read from it may leave. Nobody knows what became of a write.
#[test]
fn answers_from_a_state_that_is_wrong_are_taken_back() {
    let (index, leader) = (5, 1);
    let hint = LeaderHint { id: 2, address: "there".to_string() };
    let refused = || {
        let (code, message) = (FailureCode::NotLeader, "ask there".to_string());
        Answer::Failed(Failure { code, message, leader: Some(hint.clone()) })
    };
    let member = || Answer::Member { index, leader };
    let code = |answer: &Answer| match answer {
        Answer::Failed(failure) => Some(failure.code),
        _ => None,
    };
    for (answer, expected) in [
        (Answer::Value { value: None, index, leader }, Some(FailureCode::ShuttingDown)),
        (
            Answer::Found { found: Found::Leases(vec![]), index, leader },
            Some(FailureCode::ShuttingDown),
        ),
        (Answer::Digest { digest: 1, keys: 2, index, leader }, Some(FailureCode::ShuttingDown)),
        (
            Answer::Backup { part: BackupPart::Begun, index, leader },
            Some(FailureCode::ShuttingDown),
        ),
        (
            Answer::Written { outcome: Outcome::Put, index, leader },
            Some(FailureCode::OutcomeUnknown),
        ),
        (member(), None),
        (refused(), Some(FailureCode::NotLeader)),
    ] {
        let reply = NodeMessage::ForwardReply { id: 9, answer: answer.clone() };
        let (messages, answers) = (vec![(node_of(2), reply)], vec![(7, answer.clone())]);
        let mut outgoing = TurnOutput { messages, answers };
        outgoing.doubt();
        let [(_, NodeMessage::ForwardReply { id: 9, answer: passed_on })] = &outgoing.messages[..]
        else {
            panic!("{outgoing:?}");
        };
        assert_eq!([code(&outgoing.answers[0].1), code(passed_on)], [expected; 2], "{answer:?}");
    }
}
