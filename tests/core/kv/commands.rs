//! Commands as bytes.

use super::*;
use raftkv_kv::{EndedLeases, LEASE_ID_MAX, LEASE_TTL_MS_MAX, LeaseChange, UsersChange};
use raftkv_util::codec::Malformed;

proptest! {
    #[test]
    fn a_command_is_read_back(
        request in prop::option::of((1u64.., any::<u64>())),
        op in op(),
    ) {
        let request = request.map(|(session, sequence)| RequestId { session, sequence });
        let command = Command::Write { request, op: op.as_write() };
        let bytes = command.to_bytes();
        prop_assert_eq!(Command::decode(&bytes), Ok(command));
        for len in 0..bytes.len() {
            prop_assert!(Command::decode(&bytes[..len]).is_err(), "cut after {len} bytes");
        }
        let longer = [&bytes[..], &[0]].concat();
        prop_assert!(Command::decode(&longer).is_err(), "a byte after the end");
    }

    /// Garbage never panics: it is an error or a command. A command has only one encoding, so equal
    /// digests of logs mean equal commands.
    #[test]
    fn garbage_is_an_error_or_the_bytes_of_a_command(
        bytes in prop::collection::vec(any::<u8>(), 0..64)
    ) {
        if let Ok(command) = Command::decode(&bytes) {
            prop_assert_eq!(command.to_bytes(), bytes);
        }
    }

    /// The same for bytes that are nearly valid: one byte of a command is changed.
    #[test]
    fn a_command_with_a_changed_byte_is_an_error_or_another_command(
        op in op(),
        at in any::<prop::sample::Index>(),
        by in 1u8..,
    ) {
        let request = Some(RequestId { session: 1, sequence: 1 });
        let command = Command::Write { request, op: op.as_write() };
        let mut bytes = command.to_bytes();
        bytes[at.index(command.to_bytes().len())] ^= by;
        if let Ok(other) = Command::decode(&bytes) {
            prop_assert_ne!(other, command);
            prop_assert_eq!(other.to_bytes(), bytes);
        }
    }
}

/// The node looks up the keys of a turn's writes ahead of time, so it needs only the key.
#[test]
fn the_key_of_a_command_is_found_without_the_rest() {
    let (key, value) = (&b"key"[..], &b"value"[..]);
    let (condition, get, expiry) = (Condition::Always, false, Expiry::After(1));
    let timed = |op| WriteOp::Timed { stamp: 1, op };
    let with_key = [
        put("key", "value"),
        delete("key"),
        cas("key", None, "value"),
        increment("key", 1),
        WriteOp::Set { key, value, condition, get },
        WriteOp::Remove { key, expected: None, get },
        WriteOp::Append { key, value, bytes_max: 100 },
        timed(TimedOp::Set { key, value, condition, get, expiry }),
        timed(TimedOp::Expire { key, expiry, condition: TimeCondition::Always, get }),
    ];
    let without = [WriteOp::Flush, timed(TimedOp::RemoveExpired { keys_max: 7 })];
    for request in [None, Some(RequestId { session: 1, sequence: 2 })] {
        let bytes = |op: &WriteOp<'_>| Command::Write { request, op: *op }.to_bytes();
        for op in &with_key {
            assert_eq!(Command::key(&bytes(op)), Some(key), "{op:?}");
            assert_eq!(Command::key(&bytes(op)[..5]), None, "cut");
        }
        without.iter().for_each(|op| assert_eq!(Command::key(&bytes(op)), None, "{op:?}"));
    }
    assert_eq!(Command::key(&Command::OpenSession.to_bytes()), None);
    assert_eq!(Command::key(&[]), None);
}

#[test]
fn opening_a_session_is_one_byte() {
    assert_eq!(Command::OpenSession.to_bytes(), [0]);
    assert_eq!(Command::decode(&[0]), Ok(Command::OpenSession));
    assert!(Command::decode(&[]).is_err());
}

/// The decoder does not allocate what a wrong length claims.
#[test]
fn a_claimed_length_beyond_the_bytes_is_an_error() {
    let mut bytes = Command::Write { request: None, op: put("a", "1") }.to_bytes();
    let key_length = 1;
    bytes[key_length..key_length + 4].copy_from_slice(&u32::MAX.to_be_bytes());
    assert!(Command::decode(&bytes).is_err());
}

#[test]
fn a_sequence_number_without_a_session_is_an_error() {
    let request = Some(RequestId { session: 7, sequence: 1 });
    let mut bytes = Command::Write { request, op: delete("a") }.to_bytes();
    assert!(Command::decode(&bytes).is_ok());
    bytes[1 + 7] = 0;
    assert_eq!(Command::decode(&bytes), Err(Malformed("session: 0 is none")));
    bytes[1 + 8 + 7] = 0;
    assert_eq!(Command::decode(&bytes), Err(Malformed("session: 0 is none")), "nor 0 and 0");
}

/// The first byte says whether session and sequence follow. Other commands do not have their bytes.
#[test]
fn a_command_without_a_session_is_shorter_by_session_and_sequence() {
    let of = |request| Command::Write { request, op: put("a", "1") }.to_bytes();
    assert_eq!(of(None), b"\x01\0\0\0\x01a\0\0\0\x011");
    let session = [&7u64.to_be_bytes()[..], &9u64.to_be_bytes()].concat();
    let expected = [&[0x41], &session[..], &of(None)[1..]].concat();
    assert_eq!(of(Some(RequestId { session: 7, sequence: 9 })), expected);
}

#[test]
fn opening_a_session_within_a_session_is_an_error() {
    let id = [&7u64.to_be_bytes()[..], &1u64.to_be_bytes()].concat();
    for rest in [&[][..], &id, &[&id[..], &[0; 4]].concat()] {
        assert!(Command::decode(&[&[0x40], rest].concat()).is_err(), "{rest:?}");
    }
}

/// The node checks both against its limits before it proposes the command.
#[test]
fn an_operation_tells_its_key_and_its_longest_value() {
    assert_eq!((put("k", "12").key_bytes(), put("k", "12").value_bytes()), (1, 2));
    assert_eq!((delete("k").key_bytes(), delete("k").value_bytes()), (1, 0));
    assert_eq!(cas("k", Some("12345"), "1").value_bytes(), 5);
    assert_eq!(cas("k", None, "123").value_bytes(), 3);
    assert_eq!((increment("k", 1).key_bytes(), increment("k", 1).value_bytes()), (1, 0));
}

#[test]
fn what_a_command_changes_and_needs_is_known_from_its_first_byte() {
    let users = Command::Users(UsersChange::Delete { names: "a" }).to_bytes();
    let lease = Command::Lease(LeaseChange::Grant { id: 1, ttl_ms: 1000 }).to_bytes();
    let compaction = Command::Compact { revision: 1 }.to_bytes();
    let write = Command::Write { request: None, op: put("a", "1") }.to_bytes();
    for (bytes, expected) in [
        (users, [true, false, false, false]),
        (lease, [false, true, false, false]),
        (compaction, [false, false, true, false]),
        (Command::txn_bytes(b"", 100), [false, false, true, false]),
        (Command::OpenSession.to_bytes(), [false, false, false, true]),
        (write, [false; 4]),
    ] {
        let checks = [
            Command::changes_users,
            Command::changes_leases,
            Command::needs_versions,
            Command::opens_session,
        ];
        assert_eq!(checks.map(|check| check(&bytes[..1])), expected, "{bytes:?}");
        assert_eq!(checks.map(|check| check(b"")), [false; 4]);
    }
}

/// The leader only asks for the costs of commands that may cost more than their length suggests.
#[test]
fn appends_and_transactions_may_be_heavy() {
    let together = |reply| {
        let (watched, steps) = (WatchedBuffer::default(), StepBuffer::default());
        let (watched, steps) = (watched.watched(), steps.steps());
        let op = TimedOp::Transaction(Transaction { watched, answer_bytes_max: 9, steps, reply });
        Command::Write { request: None, op: WriteOp::Timed { stamp: 1, op } }.to_bytes()
    };
    let request = Some(RequestId { session: 1, sequence: 1 });
    let append = WriteOp::Append { key: b"a", value: b"1", bytes_max: 9 };
    for (bytes, is_heavy) in [
        (Command::Write { request, op: append }.to_bytes(), true),
        (together(None), true),
        (together(Some(b"reply")), true),
        (Command::txn_bytes(b"", 100), true),
        (Command::Write { request, op: put("a", "1") }.to_bytes(), false),
        (Command::OpenSession.to_bytes(), false),
    ] {
        assert_eq!(Command::may_be_heavy(&bytes), is_heavy, "{bytes:?}");
    }
}

/// In an error or a log line, a person shall recognize the keys.
#[test]
fn a_command_shows_its_keys_as_text() {
    let names = Blobs::to_bytes([&b"one"[..], b"two\n"]);
    let steps = vec![transactions::write("key", "value")];
    let together = Op::Transaction(1, Together::new(vec![(b"watched".to_vec(), 77)], 100, steps));
    let ended = EndedLeases::to_bytes([(5, 66)]);
    for (command, parts) in [
        (
            Command::Write { request: None, op: WriteOp::DeleteMany { keys: blobs(&names) } },
            &["one", r"two\\n"][..],
        ),
        (Command::Write { request: None, op: together.as_write() }, &["watched", "77", "Put"]),
        (Command::Lease(LeaseChange::End(EndedLeases::new(&ended))), &["5", "66"]),
        (Command::decode(&Command::txn_bytes(b"", 1234)).expect("a transaction"), &["1234"]),
    ] {
        let shown = format!("{command:?}");
        assert!(parts.iter().all(|part| shown.contains(part)), "{shown}");
    }
}

#[test]
fn what_is_no_change_of_leases_does_not_get_into_the_log() {
    let grant = |id, ttl_ms| Command::Lease(LeaseChange::Grant { id, ttl_ms }).to_bytes();
    let end = |bytes: &[u8]| Command::Lease(LeaseChange::End(EndedLeases::new(bytes))).to_bytes();
    for (bytes, is_valid) in [
        (grant(0, 1), true),
        (grant(LEASE_ID_MAX, LEASE_TTL_MS_MAX), true),
        (grant(LEASE_ID_MAX + 1, 1), true),
        (grant(u64::MAX, 1), true),
        (grant(1, 0), false),
        (grant(1, LEASE_TTL_MS_MAX + 1), false),
        (end(&EndedLeases::to_bytes([(5, 0), (6, 1)])), true),
        (end(b""), false),
        (end(&[1; 15]), false),
    ] {
        assert_eq!(Command::decode(&bytes).is_ok(), is_valid, "{bytes:?}");
    }
}
