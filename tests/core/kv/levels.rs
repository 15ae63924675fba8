//! The feature level of entries with Redis commands, and entries that this version does not understand.

use super::*;
use raftkv_kv::{FailureCode, Limits, NEWEST_LEVEL, Request};
use raftkv_protocol::redis::store_request;
use raftkv_raft::Membership;

const HGETEX: &str = "HGETEX h PXAT 1 FIELDS 1 f";

fn request_of(line: &str) -> Request {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    store_request(0, &words).expect("it is one request")
}

fn single(line: &str) -> Vec<u8> {
    let Request::Write { command } = request_of(line) else { panic!("{line} writes") };
    command.to_vec()
}

/// With a reply, it is the entry of a script.
fn transaction(lines: &[&str], reply: Option<&[u8]>, request: Option<RequestId>) -> Vec<u8> {
    let (watched, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
    for line in lines {
        match request_of(line) {
            Request::Read(op) => steps.push(&TransactionStep::Read(op)),
            _ => match Command::decode(&single(line)) {
                Ok(Command::Write { op, .. }) => steps.push(&op.into()),
                other => panic!("{other:?}"),
            },
        }
    }
    let (watched, steps) = (watched.watched(), steps.steps());
    let op = TimedOp::Transaction(Transaction { watched, answer_bytes_max: 1000, steps, reply });
    Command::Write { request, op: WriteOp::Timed { stamp: 0, op } }.to_bytes()
}

fn replaced(mut bytes: Vec<u8>, old: &[u8], new: &[u8]) -> Vec<u8> {
    let at = bytes.windows(old.len()).position(|it| it == old).expect("the entry has these bytes");
    bytes.splice(at..at + old.len(), new.iter().copied());
    bytes
}

#[test]
fn an_entry_has_the_highest_level_of_its_steps() {
    for (line, level) in [("SET a 1", 2), ("HSET h f 1", 7), (HGETEX, 8)] {
        let bytes = single(line);
        assert_eq!(Command::level(&bytes), level, "{line}");
        let Ok(Command::Write { op, .. }) = Command::decode(&bytes) else { panic!("{line}") };
        let request = Some(RequestId { session: 1, sequence: 1 });
        assert_eq!(Command::level(&Command::Write { request, op }.to_bytes()), level, "{line}");
    }
    for (lines, levels) in [
        (&["SET a 1"][..], [2, 4]),
        (&["SET a 1", "HGET h f"], [7, 7]),
        (&["HSET h f 1", "SET a 1"], [7, 7]),
        (&[HGETEX, "HSET h f 1", "SET a 1"], [8, 8]),
        (&["SET a 1", "HGET h f", HGETEX], [8, 8]),
    ] {
        for (reply, level) in [None, Some(&b"+OK\r\n"[..])].into_iter().zip(levels) {
            for request in [None, Some(RequestId { session: 1, sequence: 1 })] {
                let bytes = transaction(lines, reply, request);
                assert_eq!(Command::level(&bytes), level, "{lines:?}");
                assert_eq!(Command::decode(&bytes).expect("it is sound").to_bytes(), bytes);
            }
        }
    }
}

/// The steps before such a command are not applied either.
#[test]
fn an_entry_that_is_not_understood_is_neither_accepted_nor_applied() {
    // The database, the kind of the operation, the flag for a level, and that level.
    let (level_8, too_new) = ([0, 0, 16, 8], [0, 0, 16, NEWEST_LEVEL as u8 + 1]);
    let in_transaction = transaction(&["SET a 1", HGETEX], None, None);
    let mut cases = vec![
        ([&[42], &single(HGETEX)[1..]].concat(), "command kind"),
        ([&[24], &in_transaction[1..]].concat(), "the level of its steps"),
        (replaced(transaction(&["HGET h f"], None, None), b"hget", b"hgot"), "does not know"),
    ];
    for sound in [single(HGETEX), in_transaction] {
        cases.extend([
            (replaced(sound.clone(), b"hgetex", b"hgetxx"), "does not know"),
            (replaced(sound.clone(), b"hgetex", b"HGETEX"), "does not know"),
            (replaced(sound.clone(), &level_8, &too_new), "too new"),
            (replaced(sound.clone(), &level_8, &[0, 0, 0]), "too low for its name"),
            (replaced(sound.clone(), &level_8, &[0, 0, 16, 7]), "level of a command"),
            (replaced(sound, &level_8, &[0, 0, 80, 8]), "flags of a command"),
        ]);
    }
    for (bytes, why) in cases {
        let mut machine = Machine::default();
        let members = Membership { level: NEWEST_LEVEL, ..Membership::of_voters([1]) };
        let first = Entry { term: 1, index: 1, payload: Payload::Members(members.into()) };
        machine.apply(&first).expect("it knows the level");
        let entry = Entry { term: 1, index: 2, payload: Payload::Command(bytes.clone().into()) };
        let error = machine.apply(&entry).expect_err(why).to_string();
        assert!(error.contains(why), "{error}");
        assert_eq!((machine.applied(), get(machine.store(), "a")), (1, None), "{why}");
        let refused = Limits::default().check(&Request::Write { command: bytes.into() });
        assert_eq!(refused.expect_err(why).code, FailureCode::Malformed);
    }
}
