//! What a leader knows of a request of etcd's before anybody carries it out, and where a request is at
//! its limits.

use super::*;
use raftkv_kv::etcd::{Touch, TouchKind, touched, touched_by_range};
use raftkv_kv::{EtcdTxn, LEASE_KEYS_MAX, Limits, Request};

/// Shows the transaction as the leader reads it in a command.
fn decoded<T>(txn: &TxnOf, look: impl FnOnce(EtcdTxn<'_>) -> T) -> T {
    let bytes = Command::txn_bytes(&txn.bytes(), ETCD_ANSWER_BYTES_MAX as u32);
    let Ok(Command::Txn(txn)) = Command::decode(&bytes) else { panic!("a transaction") };
    look(txn)
}

fn put_many(machine: &mut Machine, keys: &[String], value: &[u8]) -> Index {
    let pairs = Blobs::to_bytes(keys.iter().flat_map(|key| [key.as_bytes(), value]));
    write(machine, WriteOp::PutMany { pairs: blobs(&pairs) })
}

/// A thousand keys of this length, with values of 100 bytes.
fn filled(key_bytes: usize) -> Machine {
    let mut machine = founded();
    let keys: Vec<String> = (0..1000).map(|number| format!("{number:0key_bytes$}")).collect();
    put_many(&mut machine, &keys, &[b'x'; 100]);
    machine
}

#[test]
fn a_transaction_costs_no_more_than_its_estimate_and_not_much_less() {
    let range = RangeOf { keys: all(), ..RangeOf::default() };
    let is_new = CompareOf { keys: all(), result: 1, target: 1, ..CompareOf::default() };
    for (name, txn) in [
        ("range", TxnOf::of(Asked::Range(range.clone()))),
        ("count", TxnOf::of(Asked::Range(RangeOf { count_only: true, ..range.clone() }))),
        ("delete", TxnOf::of(Asked::Delete(all(), false))),
        ("compare", TxnOf { compares: vec![is_new], ..TxnOf::default() }),
        ("put", TxnOf::of(put_of("a", "1"))),
    ] {
        let mut machine = filled(60);
        let known = decoded(&txn, |txn| Command::Txn(txn).needs(machine.store()).work);
        let before = machine.store().work();
        commit(&mut machine, &txn).expect("it is carried out");
        let cost = machine.store().work() - before;
        assert!(cost <= known && known <= 5 * cost, "{name}: {cost}, the estimate was {known}");
    }
}

#[test]
fn the_length_of_an_answer_with_many_keys_is_estimated_from_the_first_ones() {
    let machine = filled(60);
    for limit in [0, 100, 128, 500, 5000] {
        let range = RangeOf { keys: all(), limit, ..RangeOf::default() };
        let length = ask(&machine, &range).expect("it is not too long").len();
        let op = ReadOp::Etcd(range.bytes().into());
        let known = op.answer_bytes(machine.store(), &Limits::default());
        assert!(length <= known && known <= length * 3 / 2, "{limit}: {length} of {known} bytes");
    }
}

#[test]
fn only_a_put_makes_the_state_larger() {
    let range = || Asked::Range(RangeOf { keys: one("a"), ..RangeOf::default() });
    let delete = || Asked::Delete(one("a"), false);
    let nested = |inside| Asked::Txn(TxnOf { failure: vec![inside], ..TxnOf::default() });
    for (parts, grows) in [
        (vec![range(), delete()], false),
        (vec![put_of("a", "")], true),
        (vec![put_of("a", ""), range()], true),
        (vec![range(), put_of("a", "")], true),
        (vec![nested(put_of("a", "")), delete()], true),
        (vec![nested(range())], false),
    ] {
        let txn = TxnOf { success: parts, ..TxnOf::default() };
        assert_eq!(decoded(&txn, |txn| txn.grows()), grows, "{txn:?}");
    }
}

#[test]
fn a_transaction_with_a_long_key_or_value_is_refused() {
    let limits = Limits { key_bytes_max: 10, value_bytes_max: 20 };
    let (key, long_key) = ("k".repeat(10), "k".repeat(11));
    let (value, long_value) = ("v".repeat(20), "v".repeat(21));
    let compare = |keys, target, value: &str| CompareOf {
        keys,
        target,
        value: value.into(),
        ..CompareOf::default()
    };
    let range = |keys| Asked::Range(RangeOf { keys, ..RangeOf::default() });
    let only_if = |compare| TxnOf { compares: vec![compare], ..TxnOf::default() };
    for (txn, fits) in [
        (TxnOf::of(put_of(&key, &value)), true),
        (TxnOf::of(put_of(&long_key, &value)), false),
        (TxnOf::of(put_of(&key, &long_value)), false),
        (TxnOf::of(range(one(&long_key))), true),
        (TxnOf::of(range((b"a".to_vec(), long_key.clone().into()))), true),
        (TxnOf::of(Asked::Delete(one(&long_key), false)), true),
        (only_if(compare(one(&key), 3, &value)), true),
        (only_if(compare(one(&key), 3, &long_value)), false),
        (only_if(compare(one(&long_key), 0, "")), true),
    ] {
        let bytes = Command::txn_bytes(&txn.bytes(), 100);
        let command = Command::decode(&bytes).expect("a transaction");
        assert_eq!(limits.check_lengths(&command, bytes.len()).is_ok(), fits, "{txn:?}");
        let request = Request::Write { command: bytes.into() };
        assert_eq!(limits.check(&request).is_ok(), fits, "{txn:?}");
    }
}

/// Whether a user may do it depends on this.
#[test]
fn a_request_tells_which_keys_it_reads_and_writes() {
    let range = RangeOf { keys: (b"a".into(), b"c".into()), ..RangeOf::default() };
    let read = Touch { key: b"a", range_end: b"c", kind: TouchKind::Read, is_past: false };
    assert_eq!(touched_by_range(&range.bytes()), Some(read));
    assert_eq!(touched_by_range(b"\x0a\x05a"), None);
    let put = |prev_kv| Asked::Put(PutOf { key: b"p".into(), prev_kv, ..PutOf::default() });
    let compare = CompareOf { keys: one("q"), ..CompareOf::default() };
    let inner = TxnOf { compares: vec![compare], failure: vec![put(true)], ..TxnOf::default() };
    let txn = TxnOf {
        success: vec![Asked::Range(range), put(false), Asked::Txn(inner)],
        failure: vec![Asked::Delete(one("d"), false), Asked::Delete(one("e"), true)],
        ..TxnOf::default()
    };
    let mut found = Vec::new();
    touched(&txn.bytes(), &mut |touch| {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        found.push(format!("{:?} {}{}", touch.kind, text(touch.key), text(touch.range_end)));
    });
    let expected = ["Read ac", "Put p", "Read q", "Put p", "Read p"];
    assert_eq!(found, [&expected[..], &["Delete d", "Delete e", "Read e"]].concat());
}

/// Watches send events in answers of a limited length.
#[test]
fn an_event_is_no_longer_than_it_says_and_not_much_shorter() {
    let mut machine = founded();
    let (key, value) = ([b'k'; 1000], [b'v'; 2000]);
    let first = write(&mut machine, WriteOp::Put { key: &key, value: &value });
    write(&mut machine, WriteOp::Put { key: &key, value: &value });
    write(&mut machine, WriteOp::Delete { key: &key });
    let mut count = 0;
    for event in machine.store().events_since(first).expect("they are there") {
        let mut bytes = Vec::new();
        event.encode(true, &mut bytes);
        let (length, known) = (bytes.len(), event.bytes_max());
        assert!(length <= known && known <= length + 1200, "{length} of {known} bytes");
        count += 1;
    }
    assert_eq!(count, 3);
}

/// Otherwise its client would ask for the same page for ever.
#[test]
fn a_page_without_room_for_its_first_key_is_refused() {
    let mut machine = founded();
    write(&mut machine, WriteOp::Put { key: b"a", value: &[b'x'; 1000] });
    let page = RangeOf { keys: all(), limit: 5, ..RangeOf::default() };
    let op = ReadOp::Etcd(page.bytes().into());
    let found = op.carry_out(machine.store(), &mut Budget::of(500), 0, 0);
    assert_eq!(found, Ok(Found::Etcd(Err(EtcdError::TooLarge))));
}

#[test]
fn a_transaction_may_name_the_present_revision() {
    let mut machine = founded();
    let revision = write(&mut machine, put("a", "1")) as i64;
    let range = RangeOf { keys: one("a"), revision, ..RangeOf::default() };
    let answer = commit(&mut machine, &TxnOf::of(Asked::Range(range))).expect("it is there");
    let Told::Txn { parts, .. } = read_txn(&answer) else { unreachable!() };
    assert!(matches!(&parts[..], [Told::Range { count: 1, .. }]), "{parts:?}");
}

#[test]
fn a_put_that_would_overfill_a_lease_is_refused() {
    let mut machine = founded();
    let lease = |key: &str| {
        let (key, value) = (key.into(), b"v".to_vec());
        Op::SetUntil(1, key, value, When::Always, false, Expiry::Lease(1))
    };
    for number in 0..LEASE_KEYS_MAX {
        write(&mut machine, lease(&number.to_string()).as_write());
    }
    let put =
        |key: &str| TxnOf::of(Asked::Put(PutOf { key: key.into(), lease: 1, ..PutOf::default() }));
    assert_eq!(commit(&mut machine, &put("one more")), Err(EtcdError::LeaseIsFull));
    assert!(commit(&mut machine, &put("7")).is_ok(), "it has the lease already");
}

/// Very many keys are not deleted one by one, if they are all keys and nobody asks for them.
#[test]
fn a_deletion_of_very_many_keys_spares_those_outside_its_range() {
    let keys: Vec<String> = (0..=NAMED_DELETES_MAX).map(|key| format!("{key:05}")).collect();
    let mut machine = founded();
    put_many(&mut machine, &keys, b"");
    for (from, to, told, left) in [
        ("00000", "00001", false, NAMED_DELETES_MAX),
        ("32768", "\0", false, NAMED_DELETES_MAX),
        ("00000", "\0", true, 0),
    ] {
        let last = put_many(&mut machine, &["00000".to_owned(), "32768".to_owned()], b"");
        let asked = Asked::Delete((from.into(), to.into()), told);
        commit(&mut machine, &TxnOf::of(asked)).expect("it is carried out");
        assert_eq!(machine.store().len(), left, "from {from} to {to:?}");
        let events = machine.store().events_since(last + 1).expect("each has its event");
        assert_eq!(events.count(), keys.len() - left);
    }
}

/// With any limit. A node has only set this much memory aside.
#[test]
fn an_answer_is_never_longer_than_allowed() {
    let mut machine = founded();
    for key in *b"abc" {
        write(&mut machine, WriteOp::Put { key: &[key; 300], value: &[b'v'; 200] });
    }
    let mut lengths = std::collections::BTreeSet::new();
    for bytes_max in (0..2500).step_by(9) {
        let page = RangeOf { keys: all(), limit: 5, ..RangeOf::default() };
        let op = ReadOp::Etcd(page.bytes().into());
        let found = op.carry_out(machine.store(), &mut Budget::of(bytes_max), 0, 0);
        if let Ok(Found::Etcd(Ok(answer))) = found {
            assert!(answer.len() <= bytes_max, "{} of {bytes_max} bytes", answer.len());
            lengths.insert(answer.len());
        }
    }
    assert_eq!(lengths.len(), 3, "with one, two and three keys");
}

#[test]
fn changes_of_a_key_in_one_entry_are_one_version() {
    let mut machine = founded();
    let names = |keys: &[&str]| keys.iter().map(|key| key.to_string()).collect::<Vec<_>>();
    let first = put_many(&mut machine, &names(&["a", "a"]), b"1");
    put_many(&mut machine, &names(&["a", "a"]), b"2");
    let events = machine.store().events_since(first).expect("they are there");
    let versions: Vec<_> = events.filter_map(|event| Some(event.put?.version)).collect();
    assert_eq!(versions, [1, 1, 2, 2]);
}

/// What nobody has counted meanwhile does not count.
#[test]
fn versions_begin_anew_if_the_members_count_again() {
    let mut machine = founded();
    for _ in 0..3 {
        write(&mut machine, put("a", "1"));
    }
    let last = machine.applied();
    agree(&mut machine, 0);
    agree(&mut machine, USERS_LEVEL);
    let range = RangeOf { keys: one("a"), ..RangeOf::default() };
    let Told::Range { pairs, .. } = read_range(&ask(&machine, &range).expect("it is there")) else {
        unreachable!()
    };
    assert_eq!((pairs[0].created, pairs[0].version), (last, 1));
}

#[test]
fn a_transaction_with_conditions_on_very_many_keys_is_refused() {
    let mut machine = founded();
    let keys: Vec<String> = (0..5000).map(|number| number.to_string()).collect();
    put_many(&mut machine, &keys, b"");
    let exists = CompareOf { keys: all(), result: 1, ..CompareOf::default() };
    for (count, outcome) in [(100, true), (110, false)] {
        let txn = TxnOf { compares: vec![exists.clone(); count], ..TxnOf::default() };
        let is_done = commit(&mut machine, &txn) != Err(EtcdError::TooLarge);
        assert_eq!(is_done, outcome, "each key takes 32 of 16 million steps, {count} times");
    }
}

#[test]
fn a_transaction_may_have_512_parts() {
    let get = || Asked::Range(RangeOf { keys: one("a"), ..RangeOf::default() });
    let inner = Asked::Txn(TxnOf { success: vec![get(); 7], ..TxnOf::default() });
    let mut success = vec![inner; 64];
    assert_eq!(check_txn(&TxnOf { success: success.clone(), ..TxnOf::default() }.bytes()), Ok(()));
    success.push(get());
    let refused = check_txn(&TxnOf { success, ..TxnOf::default() }.bytes());
    assert_eq!(refused, Err(EtcdError::TooManyOps));
}

/// To look at a key takes 32 steps, and only to count it takes 8.
#[test]
fn a_page_only_counts_the_keys_after_it_unless_there_is_a_filter() {
    let machine = filled(10);
    for (bounds, steps) in [([0; 4], 11 * 32 + 989 * 8), ([1, 0, 0, 0], 1000 * 32)] {
        let page = RangeOf { keys: all(), limit: 10, bounds, ..RangeOf::default() };
        let mut budget = Budget::of(ETCD_ANSWER_BYTES_MAX);
        let found = ReadOp::Etcd(page.bytes().into()).carry_out(machine.store(), &mut budget, 0, 0);
        assert!(matches!(found, Ok(Found::Etcd(Ok(_)))));
        assert_eq!(budget.worked(), steps, "{bounds:?}");
    }
}

#[test]
fn each_nested_transaction_costs_an_operation() {
    let cost = |nested| {
        let mut machine = founded();
        let txn = TxnOf { success: vec![Asked::Txn(TxnOf::default()); nested], ..TxnOf::default() };
        let before = machine.store().work();
        commit(&mut machine, &txn).expect("it is carried out");
        machine.store().work() - before
    };
    assert_eq!(cost(10) - cost(0), 10 * 500);
}

/// The header counts as 16 bytes, and has 4 here.
#[test]
fn a_transaction_is_done_exactly_if_its_answer_has_room() {
    let txn = TxnOf { success: vec![put_of("a", "1"), put_of("b", "2")], ..TxnOf::default() };
    let needed = commit(&mut founded(), &txn).expect("it is carried out").len() as u32 - 4 + 16;
    for bytes_max in 0..needed + 2 {
        let bytes = Command::txn_bytes(&txn.bytes(), bytes_max);
        let answer = answer_to(&mut founded(), Command::decode(&bytes).expect("a transaction"));
        assert_eq!(answer.is_ok(), bytes_max >= needed, "{bytes_max} of {needed} bytes");
    }
}

/// A key counts with 80 bytes for its numbers. The header has 4 here.
#[test]
fn a_key_is_read_exactly_if_it_has_room() {
    let mut machine = founded();
    write(&mut machine, put("key", "value"));
    let op = ReadOp::Etcd(RangeOf { keys: one("key"), ..RangeOf::default() }.bytes().into());
    for (bytes_max, has_room) in [(4 + 80 + 8, true), (4 + 80 + 7, false)] {
        let found = op.carry_out(machine.store(), &mut Budget::of(bytes_max), 0, 0);
        assert_eq!(matches!(found, Ok(Found::Etcd(Ok(_)))), has_room, "{bytes_max} bytes");
    }
}
