//! Answers as replies in RESP.

use super::*;

fn resp(answer: &Answer) -> String {
    resp_as(answer, Reply::default())
}

fn resp_as(answer: &Answer, reply: Reply) -> String {
    String::from_utf8(reply_to(answer, reply)).unwrap()
}

#[test]
fn the_same_outcome_is_answered_as_the_command_wants_it() {
    let changed = |done, old: Option<&str>| {
        written(Outcome::Changed { done, old: old.map(|old| old.as_bytes().into()) })
    };
    let lengths = |lengths: &[Option<u32>]| Answer::Found {
        found: Found::Lengths(lengths.to_vec()),
        index: 7,
        leader: 2,
    };
    let values = Answer::Found {
        found: Found::Values(vec![Some(b"x"[..].into()), None]),
        index: 7,
        leader: 2,
    };
    let digest = Answer::Digest { digest: 0xab, keys: 3, index: 7, leader: 2 };
    for (answer, shape, resp2, resp3) in [
        (changed(true, None), Shape::OkOrNull, "+OK\r\n", "+OK\r\n"),
        (changed(false, None), Shape::OkOrNull, "$-1\r\n", "_\r\n"),
        (changed(true, None), Shape::Flag, ":1\r\n", ":1\r\n"),
        (changed(false, None), Shape::Flag, ":0\r\n", ":0\r\n"),
        (changed(true, None), Shape::Old, "$-1\r\n", "_\r\n"),
        (changed(false, Some("x")), Shape::Old, "$1\r\nx\r\n", "$1\r\nx\r\n"),
        (lengths(&[Some(5)]), Shape::Length, ":5\r\n", ":5\r\n"),
        (lengths(&[None]), Shape::Length, ":0\r\n", ":0\r\n"),
        (values, Shape::Plain, "*2\r\n$1\r\nx\r\n$-1\r\n", "*2\r\n$1\r\nx\r\n_\r\n"),
        (digest, Shape::KeyCount, ":3\r\n", ":3\r\n"),
    ] {
        let (two, three) = (Version::Resp2, Version::Resp3);
        assert_eq!(resp_as(&answer, Reply { shape, version: two }), resp2, "{shape:?}");
        assert_eq!(resp_as(&answer, Reply { shape, version: three }), resp3, "{shape:?}");
    }
}

#[test]
fn answers_become_the_replies_of_redis() {
    let value =
        |value: Option<&[u8]>| Answer::Value { value: value.map(Into::into), index: 7, leader: 2 };
    for (answer, expected) in [
        (value(Some(b"a\r\nb")), "$4\r\na\r\nb\r\n"),
        (value(None), "$-1\r\n"),
        (written(Outcome::Put), "+OK\r\n"),
        (written(Outcome::Deleted(true)), ":1\r\n"),
        (written(Outcome::Deleted(false)), ":0\r\n"),
        (written(Outcome::Swapped(true)), ":1\r\n"),
        (written(Outcome::Swapped(false)), ":0\r\n"),
        (written(Outcome::Counter(-3)), ":-3\r\n"),
        (
            written(Outcome::Refused(Refusal::NotAnInteger)),
            "-ERR value is not an integer or out of range\r\n",
        ),
        (
            written(Outcome::Refused(Refusal::Overflow)),
            "-ERR increment or decrement would overflow\r\n",
        ),
        (
            Answer::Digest { digest: 0xab, keys: 3, index: 7, leader: 2 },
            "*6\r\n$6\r\ndigest\r\n$16\r\n00000000000000ab\r\n$4\r\nkeys\r\n$1\r\n3\r\n\
             $5\r\nindex\r\n$1\r\n7\r\n",
        ),
    ] {
        assert_eq!(resp(&answer), expected);
    }
}

/// Another node has answered, perhaps one that lies.
/// Promise: No message crashes a node, or replaces what it knows as committed.
#[test]
fn an_answer_to_another_transaction_is_an_error() {
    let planned = [ExecPart::Step(Shape::Plain.into()), ExecPart::Ready(b"+PONG\r\n".to_vec())];
    let step = || StepOutcome::Written(Outcome::Put);
    for (steps, expected) in [
        (vec![], "-INDETERMINATE the leader has answered another transaction\r\n"),
        (vec![step()], "*2\r\n+OK\r\n+PONG\r\n"),
        (vec![step(), step()], "-INDETERMINATE the leader has answered another transaction\r\n"),
    ] {
        let (answer, mut out) = (written(Outcome::Transaction(Some(steps))), Vec::new());
        exec_to_resp(&answer, &planned, Reply::default(), &mut out);
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}

/// Client libraries repeat a command after these errors. So none of them may mean that the command was
/// perhaps done.
#[test]
fn only_what_was_certainly_not_done_has_a_word_that_libraries_retry() {
    for code in FailureCode::ALL {
        let leader = Some(LeaderHint { id: 1, address: "raft-1:6000".to_owned() });
        let failure = Failure { code, message: "what\r\nhappened".to_owned(), leader };
        let reply = resp(&Answer::Failed(failure));
        let (word, message) = reply[1..].split_once(' ').unwrap();
        assert_eq!(message, "what  happened\r\n");
        let expected = match code {
            FailureCode::NoLeader => "CLUSTERDOWN",
            FailureCode::NotLeader | FailureCode::Overloaded | FailureCode::ShuttingDown => {
                "TRYAGAIN"
            }
            FailureCode::Compacted => "COMPACTED",
            FailureCode::TooLarge | FailureCode::Malformed | FailureCode::NotPossible => "ERR",
            FailureCode::OutcomeUnknown | FailureCode::TimedOut => "INDETERMINATE",
        };
        assert_eq!(word, expected, "{code:?}");
        assert_eq!(word == "INDETERMINATE", code.outcome_is_unknown());
    }
}

#[test]
fn what_a_read_has_found_is_told_in_both_versions_of_resp() {
    let stat = KeyStat {
        create_revision: 3,
        mod_revision: 5,
        version: 2,
        stay: Stay::with_lease(7),
        value_bytes: 9,
    };
    let of_stat = "$15 create_revision :3 $12 mod_revision :5 $7 version :2 $5 lease :7 \
                   $13 expires_at_ms :0 $11 value_bytes :9";
    let digest = || found(Found::Digest { digest: 0xab, keys: 3 });
    let of_digest = "$6 digest $16 00000000000000ab $4 keys $1 3";
    let values = |value: Option<&[u8]>| found(Found::Values(vec![value.map(Into::into)]));
    let items = vec![b"a"[..].into(), b"b"[..].into()];
    let keys = || found(Found::Keys { items: items.clone(), next: None });
    let (plain, first) = (Shape::Plain, Shape::First);
    for (answer, shape, resp2, resp3) in [
        (found(Found::Stat(Some(stat))), plain, format!("*12 {of_stat}"), format!("%6 {of_stat}")),
        (found(Found::Stat(None)), plain, "$-1".into(), "_".into()),
        (digest(), plain, format!("*4 {of_digest}"), format!("%2 {of_digest}")),
        (digest(), Shape::KeyCount, ":3".into(), ":3".into()),
        (found(Found::Versions(vec![3, 0])), plain, "*2 :3 :0".into(), "*2 :3 :0".into()),
        (values(Some(b"a")), first, "$1 a".into(), "$1 a".into()),
        (values(None), first, "$-1".into(), "_".into()),
        (keys(), plain, "*2 $1 a $1 b".into(), "*2 $1 a $1 b".into()),
        (keys(), Shape::Page(17), "*2 $2 17 *2 $1 a $1 b".into(), "*2 $2 17 *2 $1 a $1 b".into()),
    ] {
        for (version, expected) in [(Version::Resp2, resp2), (Version::Resp3, resp3)] {
            assert_eq!(said(&reply_to(&answer, Reply { shape, version })), expected, "{answer:?}");
        }
    }
}

#[test]
fn a_transaction_is_answered_with_its_steps_or_with_nothing() {
    let length = Found::Lengths(vec![Some(1)]);
    let steps = vec![StepOutcome::Written(Outcome::Put), StepOutcome::Found(length)];
    let planned = [ExecPart::Step(Shape::Plain.into()), ExecPart::Step(Shape::Length.into())];
    for (steps, resp2, resp3) in [(Some(steps), "*2 +OK :1", "*2 +OK :1"), (None, "*-1", "_")] {
        let answer = written(Outcome::Transaction(steps));
        for (version, expected) in [(Version::Resp2, resp2), (Version::Resp3, resp3)] {
            let reply = |shape| said(&reply_to(&answer, Reply { shape, version }));
            assert_eq!(reply(Shape::Plain), expected);
            let mut out = Vec::new();
            exec_to_resp(&answer, &planned, Reply { version, ..Reply::default() }, &mut out);
            assert_eq!(said(&out), expected);
        }
    }
    // The leader has refused it as a whole.
    let (answer, mut out) = (written(Outcome::Refused(Refusal::TransactionTooLarge)), Vec::new());
    exec_to_resp(&answer, &planned, Reply::default(), &mut out);
    assert!(said(&out).ends_with("--value-bytes-max); nothing was done"));
}

#[test]
fn a_refusal_says_what_is_wrong() {
    for (refusal, words) in [
        (Refusal::UnknownSession, "unknown session"),
        (Refusal::StaleSequence, "a newer request of this session was executed"),
        (Refusal::TooLong, "string exceeds maximum allowed size (proto-max-bulk-len)"),
        (Refusal::AnswerForgotten, "this request was executed"),
        (Refusal::LeaseExists, "there is a lease with this id already"),
        (Refusal::UnknownLease, "there is no such lease"),
        (Refusal::TooManyLeases, "as many leases as there may be; nothing was done"),
        (Refusal::LeaseIsFull, "as many keys as it may have; nothing was done"),
        (Refusal::User(UserError::KeysAfterAll), "Adding a pattern after the * pattern"),
        (Refusal::User(UserError::ChannelsAfterAll), "'resetchannels'"),
        (Refusal::User(UserError::UnknownPassword), "The password you are trying to remove"),
        (Refusal::User(UserError::TooLong), "rules of the user would be longer than allowed"),
        (Refusal::User(UserError::TooMany), "as many users as there may be"),
        (Refusal::User(UserError::UnknownRole), "there is no such role"),
        (Refusal::User(UserError::RoleNotGranted), "the user does not have the role"),
        (Refusal::User(UserError::NoRoot), "nothing was done"),
    ] {
        let reply = resp(&written(Outcome::Refused(refusal)));
        assert!(reply.starts_with("-ERR ") && reply.contains(words), "{refusal:?}: {reply}");
    }
}

/// Libraries know this text from Redis.
#[test]
fn a_full_store_is_out_of_memory() {
    let message = format!("{}: 7 of 7 bytes", raftkv_kv::STORE_IS_FULL);
    let failure = Failure { code: FailureCode::Overloaded, message, leader: None };
    let expected = "-OOM command not allowed when used memory > 'maxmemory'. the store is full: 7 of 7 \
                    bytes\r\n";
    assert_eq!(resp(&Answer::Failed(failure)), expected);
}

#[test]
fn a_change_of_members_and_a_new_session_have_short_replies() {
    assert_eq!(resp(&Answer::Member { index: 7, leader: 2 }), "+OK\r\n");
    assert_eq!(resp(&written(Outcome::SessionOpened { session: 7 })), "$1\r\n7\r\n");
}

/// `WAIT` reads so that its reply comes after the writes that it counts.
#[test]
fn a_number_that_the_node_knows_is_the_reply_whatever_the_store_says() {
    let digest = Answer::Digest { digest: 0xab, keys: 3, index: 7, leader: 2 };
    let reply = Reply { shape: Shape::Number(1), ..Reply::default() };
    assert_eq!(resp_as(&digest, reply), ":1\r\n");
}

#[test]
fn each_step_of_a_transaction_is_answered_as_its_own_command_wants_it() {
    let step = StepOutcome::Written(Outcome::Changed { done: true, old: None });
    let answer = written(Outcome::Transaction(Some(vec![step; 2])));
    let (planned, mut out) =
        ([Shape::OkOrNull, Shape::Old].map(|it| ExecPart::Step(it.into())), Vec::new());
    exec_to_resp(&answer, &planned, Reply::default(), &mut out);
    assert_eq!(out, b"*2\r\n+OK\r\n$-1\r\n");
    // Without a plan, the shape of the whole says nothing about the steps.
    let reply = Reply { shape: Shape::OkOrNull, ..Reply::default() };
    assert_eq!(resp_as(&answer, reply), "*2\r\n:1\r\n:1\r\n");
}
