//! A key or value that is too long is refused, wherever a request has it.

use super::*;
use raftkv_kv::{Failure, FailureCode, Limits, Range, Request};
use std::collections::BTreeSet;

const LIMITS: Limits = Limits { key_bytes_max: 10, value_bytes_max: 20 };

/// What a leader says to the request.
fn asked(request: &Request) -> Result<(), FailureCode> {
    LIMITS.check(request).map_err(|Failure { code, .. }| code)
}

fn written(op: WriteOp<'_>) -> Result<(), FailureCode> {
    let command = Command::Write { request: None, op };
    let bytes = command.to_bytes();
    // A node checks the entries of others in the same way.
    let length = LIMITS.check_lengths(&command, bytes.len()).map_err(|failure| failure.code);
    assert_eq!(asked(&Request::Write { command: bytes.into() }), length, "{op:?}");
    length
}

fn expected(fits: bool) -> Result<(), FailureCode> {
    if fits { Ok(()) } else { Err(FailureCode::TooLarge) }
}

#[test]
fn a_write_with_a_long_key_or_value_is_refused() {
    for (key_bytes, value_bytes) in [(10, 20), (11, 20), (10, 21)] {
        let (key, value) = (&*vec![b'k'; key_bytes], &*vec![b'v'; value_bytes]);
        let fits_key = key_bytes == 10;
        let fits = fits_key && value_bytes == 20;
        let pairs = Blobs::to_bytes([&b"a"[..], b"b", key, value]);
        let keys = Blobs::to_bytes([&b"a"[..], key]);
        let until = Op::SetUntil(1, key.into(), value.into(), When::Always, false, Expiry::At(9));
        for op in [
            WriteOp::Put { key, value },
            WriteOp::Set { key, value, condition: Condition::Always, get: false },
            WriteOp::Set { key, value: b"", condition: Condition::Equals(value), get: false },
            WriteOp::CompareAndSet { key, expected: Some(value), value: b"" },
            WriteOp::Remove { key, expected: Some(value), get: false },
            WriteOp::CompareAndSet { key, expected: None, value },
            WriteOp::Append { key, value, bytes_max: value_bytes as u32 },
            WriteOp::PutMany { pairs: blobs(&pairs) },
            until.as_write(),
        ] {
            assert_eq!(written(op), expected(fits), "{op:?}");
        }
        let expires = Op::Expire(1, key.into(), Expiry::At(9), TimeCondition::Always, false);
        for op in [
            WriteOp::Delete { key },
            WriteOp::Increment { key, delta: 1 },
            WriteOp::Remove { key, expected: None, get: false },
            WriteOp::DeleteMany { keys: blobs(&keys) },
            expires.as_write(),
        ] {
            assert_eq!(written(op), expected(fits_key), "{op:?}");
        }
    }
}

#[test]
fn a_read_with_a_long_key_is_refused() {
    let range = |start: &[u8], end: Option<&[u8]>, pattern: Option<&[u8]>| {
        ReadOp::Range(Range {
            start: start.into(),
            end: end.map(Into::into),
            reverse: false,
            pattern: pattern.map(Into::into),
            with_values: false,
            keys_max: 1,
            partial: false,
        })
    };
    for key_bytes in [10, 11] {
        let key = &*vec![b'k'; key_bytes];
        let keys = || vec![b"a"[..].into(), key.into()];
        for op in [
            ReadOp::Values(keys()),
            ReadOp::Lengths(keys()),
            ReadOp::Versions(keys()),
            ReadOp::Expiry(key.into()),
            ReadOp::Stat(key.into()),
            range(b"", None, Some(key)),
        ] {
            assert_eq!(asked(&Request::Read(op.clone())), expected(key_bytes == 10), "{op:?}");
        }
        // A bound is no key.
        assert_eq!(asked(&Request::Read(range(key, Some(key), None))), expected(true));
    }
}

#[test]
fn each_failure_is_told_in_words_of_its_own() {
    let words: BTreeSet<_> = FailureCode::ALL.into_iter().map(FailureCode::in_words).collect();
    assert_eq!(words.len(), FailureCode::ALL.len());
    assert!(words.contains("too large") && !words.contains(""));
}

#[test]
fn answers_to_etcd_s_clients_have_a_limit_of_their_own() {
    let bytes_max = |op: ReadOp| op.answer_bytes_max(&LIMITS);
    assert_eq!(bytes_max(ReadOp::Etcd(b""[..].into())), 32 * 1024 * 1024);
    assert_eq!(bytes_max(ReadOp::Digest), 32 * 1024, "the least, however low the others are");
}
