//! Bytes that are no request of etcd's, or a damaged one, never panic and never change anything by
//! halves.

use super::*;
use raftkv_kv::Limits;
use raftkv_kv::etcd::touched;

/// A transaction with every kind of part.
fn sample() -> Vec<u8> {
    let compare = |target| CompareOf { keys: one("a"), target, ..CompareOf::default() };
    let range = Asked::Range(RangeOf { keys: all(), limit: 2, order: 2, ..RangeOf::default() });
    let inner = TxnOf { failure: vec![put_of("c", "3")], ..TxnOf::default() };
    TxnOf {
        compares: (0..5).map(compare).collect(),
        success: vec![put_of("a", "1"), range, Asked::Txn(inner)],
        failure: vec![Asked::Delete((b"b".into(), b"d".into()), true), put_of("a", "2")],
    }
    .bytes()
}

fn try_all(bytes: &[u8]) {
    let _ = check_range(bytes);
    touched(bytes, &mut |_| {});
    let is_sound = check_txn(bytes).is_ok();
    let mut machine = founded();
    write(&mut machine, put("a", "1"));
    let op = ReadOp::Etcd(bytes.into());
    let _ = op.answer_bytes(machine.store(), &Limits::default());
    let _ = op.carry_out(machine.store(), &mut Budget::of(1000), 0, 0);
    let bytes = Command::txn_bytes(bytes, 1000);
    let Ok(command) = Command::decode(&bytes) else {
        assert!(!is_sound);
        return;
    };
    let _ = (command.needs(machine.store()), command.growth_bytes(machine.store()));
    let before = machine.store().digest();
    if answer_to(&mut machine, command).is_err() {
        assert_eq!(machine.store().digest(), before);
    }
}

proptest! {
    #[test]
    fn garbage_is_refused(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
        try_all(&bytes);
    }

    #[test]
    fn a_damaged_request_is_refused_or_means_something_else(
        at in any::<prop::sample::Index>(), byte in any::<u8>(), cut in any::<prop::sample::Index>()
    ) {
        let mut bytes = sample();
        let length = bytes.len();
        bytes[at.index(length)] = byte;
        try_all(&bytes);
        try_all(&bytes[..cut.index(length)]);
    }
}
