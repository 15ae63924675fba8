//! What etcd's clients ask of the store: transactions, reads at any revision that is still there, and
//! events.

mod estimates;
mod garbage;
mod model;
mod requests;
mod revisions;

use super::*;
use model::{State, present};
use raftkv_kv::etcd::{ETCD_ANSWER_BYTES_MAX, NAMED_DELETES_MAX, check_range, check_txn};
use raftkv_kv::{
    Budget, EndedLeases, EtcdError, EtcdResult, LeaseChange, Loader, Needs, USERS_LEVEL,
};
use raftkv_raft::Membership;
use requests::*;

/// The next entry says on what level the members agree.
fn agree(machine: &mut Machine, level: u16) {
    let membership = Membership { cluster_id: 7, level, ..Membership::of_voters([1]) };
    let (index, payload) = (machine.applied() + 1, Payload::Members(membership.into()));
    machine.apply(&Entry { term: 1, index, payload }).expect("members");
}

/// It has the leases 1 and 2.
fn founded() -> Machine {
    let mut machine = Machine::default();
    agree(&mut machine, USERS_LEVEL);
    for id in [1, 2] {
        apply(&mut machine, Command::Lease(LeaseChange::Grant { id, ttl_ms: 1000 }));
    }
    machine
}

fn reloaded(machine: &mut Machine) -> Machine {
    machine.begin_snapshot();
    let mut loader = Loader::default();
    loop {
        let (piece, is_last) = machine.snapshot_piece(1);
        piece.chunks(3).for_each(|part| loader.feed(part).expect("a part of a snapshot"));
        if is_last {
            return loader.finish().expect("a whole snapshot");
        }
    }
}

fn write(machine: &mut Machine, op: WriteOp<'_>) -> Index {
    apply(machine, Command::Write { request: None, op }).index
}

fn commit(machine: &mut Machine, txn: &TxnOf) -> EtcdResult {
    let bytes = Command::txn_bytes(&txn.bytes(), ETCD_ANSWER_BYTES_MAX as u32);
    answer_to(machine, Command::decode(&bytes).expect("a transaction"))
}

fn answer_to(machine: &mut Machine, command: Command<'_>) -> EtcdResult {
    match apply(machine, command).outcome {
        Outcome::Etcd(result) => result,
        other => panic!("{other:?}"),
    }
}

fn compact(machine: &mut Machine, revision: Index) -> EtcdResult {
    answer_to(machine, Command::Compact { revision })
}

fn ask(machine: &Machine, range: &RangeOf) -> EtcdResult {
    let op = ReadOp::Etcd(range.bytes().into());
    let mut budget = Budget::of(ETCD_ANSWER_BYTES_MAX);
    match op.carry_out(machine.store(), &mut budget, 0, 0) {
        Ok(Found::Etcd(result)) => result,
        other => panic!("{other:?}"),
    }
}

fn all() -> Keys {
    (vec![0], vec![0])
}

fn one(key: &str) -> Keys {
    (key.into(), Vec::new())
}

fn put_of(key: &str, value: &str) -> Asked {
    Asked::Put(PutOf { key: key.into(), value: value.into(), ..PutOf::default() })
}

/// The keys at a revision, with their values.
fn texts(machine: &Machine, revision: Index) -> Result<Vec<String>, EtcdError> {
    let range = RangeOf { keys: all(), revision: revision as i64, ..RangeOf::default() };
    let Told::Range { pairs, .. } = read_range(&ask(machine, &range)?) else { unreachable!() };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok(pairs.iter().map(|pair| format!("{}={}", text(&pair.key), text(&pair.value))).collect())
}

#[test]
fn conditions_of_nested_transactions_are_about_the_state_before_all_of_it() {
    let mut machine = founded();
    let is_absent = CompareOf { keys: one("a"), target: 1, ..CompareOf::default() };
    let inner = TxnOf {
        compares: vec![is_absent],
        success: vec![put_of("b", "absent")],
        failure: vec![put_of("b", "there")],
    };
    let outer = TxnOf { success: vec![put_of("a", "1"), Asked::Txn(inner)], ..TxnOf::default() };
    let answer = commit(&mut machine, &outer).expect("it is carried out");
    assert_eq!(revision(&answer), machine.applied());
    assert_eq!(texts(&machine, 0), Ok(vec!["a=1".to_owned(), "b=absent".to_owned()]));
}

/// Promise: etcd transactions are atomic.
#[test]
fn a_transaction_is_refused_as_a_whole() {
    let mut machine = founded();
    write(&mut machine, put("a", "1"));
    let before = (machine.store().digest(), machine.store().revision());
    let put = |change: fn(&mut PutOf)| {
        let mut put = PutOf { key: b"new".into(), ..PutOf::default() };
        change(&mut put);
        Asked::Put(put)
    };
    let at = |revision| Asked::Range(RangeOf { keys: one("a"), revision, ..RangeOf::default() });
    for (last, error) in [
        (put(|put| put.lease = 3), EtcdError::LeaseNotFound),
        (put(|put| put.lease = u64::MAX), EtcdError::LeaseNotFound),
        (put(|put| put.ignore_value = true), EtcdError::KeyNotFound),
        (put(|put| put.ignore_lease = true), EtcdError::KeyNotFound),
        (at(100), EtcdError::FutureRevision),
        (at(2), EtcdError::Compacted),
    ] {
        let txn = TxnOf { success: vec![put_of("a", "2"), last], ..TxnOf::default() };
        assert_eq!(commit(&mut machine, &txn), Err(error));
        assert_eq!((machine.store().digest(), machine.store().revision()), before, "{error:?}");
    }
    let get = Asked::Range(RangeOf { keys: one("a"), ..RangeOf::default() });
    let txn = TxnOf { success: vec![put_of("a", "2"), get], ..TxnOf::default() };
    let bytes = Command::txn_bytes(&txn.bytes(), 60);
    let command = Command::decode(&bytes).expect("a transaction");
    assert_eq!(answer_to(&mut machine, command), Err(EtcdError::TooLarge));
    assert_eq!((machine.store().digest(), machine.store().revision()), before);
    let events = machine.store().events_since(before.1 + 1).expect("they are there");
    assert_eq!(events.count(), 0);
}

#[test]
fn what_makes_no_sense_is_refused_before_it_is_proposed() {
    let txn =
        |parts: &[Asked]| check_txn(&TxnOf { success: parts.to_vec(), ..TxnOf::default() }.bytes());
    let nested = |then: Asked, otherwise: Asked| {
        let (success, failure) = (vec![then], vec![otherwise]);
        Asked::Txn(TxnOf { success, failure, ..TxnOf::default() })
    };
    let (a, b) = (put_of("a", "1"), put_of("b", "1"));
    let delete = |from: &str, to: &str| Asked::Delete((from.into(), to.into()), false);
    for (parts, expected) in [
        (vec![a.clone(), b.clone(), delete("c", "")], Ok(())),
        (vec![a.clone(), a.clone()], Err(EtcdError::DuplicateKey)),
        (vec![a.clone(), delete("a", "")], Err(EtcdError::DuplicateKey)),
        (vec![delete("", "b"), a.clone()], Err(EtcdError::KeyNotProvided)),
        (vec![delete("A", "b"), a.clone()], Err(EtcdError::DuplicateKey)),
        (vec![delete("A", "\0"), a.clone()], Err(EtcdError::DuplicateKey)),
        (vec![delete("A", "a"), a.clone()], Ok(())),
        (vec![nested(a.clone(), a.clone())], Ok(())),
        (vec![nested(a.clone(), b.clone()), b.clone()], Err(EtcdError::DuplicateKey)),
        (vec![nested(a.clone(), delete("b", "")), b.clone()], Err(EtcdError::DuplicateKey)),
        (vec![put_of("", "1")], Err(EtcdError::KeyNotProvided)),
        (vec![Asked::Nothing], Err(EtcdError::KeyNotFound)),
    ] {
        assert_eq!(txn(&parts), expected, "{parts:?}");
    }
    let put = PutOf { key: b"a".into(), value: b"1".into(), lease: 1, ..PutOf::default() };
    let keeping = Asked::Put(PutOf { ignore_value: true, ..put.clone() });
    assert_eq!(txn(&[keeping]), Err(EtcdError::ValueProvided));
    assert_eq!(
        txn(&[Asked::Put(PutOf { ignore_lease: true, ..put })]),
        Err(EtcdError::LeaseProvided)
    );
    let a = || PutOf { key: b"a".into(), ..PutOf::default() };
    for put in [
        PutOf { ignore_value: true, lease: 1, ..a() },
        PutOf { ignore_lease: true, value: b"1".into(), ..a() },
    ] {
        assert_eq!(txn(&[Asked::Put(put)]), Ok(()));
    }
    let range = RangeOf { keys: one("a"), order: 3, ..RangeOf::default() };
    assert_eq!(check_range(&range.bytes()), Err(EtcdError::InvalidSortOption));
    assert_eq!(check_range(b""), Err(EtcdError::KeyNotProvided));
    assert_eq!(check_range(b"\x0a\x05a"), Err(EtcdError::Malformed));
    let gets = |count| vec![Asked::Range(RangeOf { keys: one("a"), ..RangeOf::default() }); count];
    assert_eq!((txn(&gets(128)), txn(&gets(129))), (Ok(()), Err(EtcdError::TooManyOps)));
}

/// Otherwise it could end the process by the depth of its recursion.
#[test]
fn a_transaction_has_few_levels_and_few_parts() {
    let deep = |levels| {
        let inside = Asked::Range(RangeOf { keys: one("a"), ..RangeOf::default() });
        let around = |inside, _| Asked::Txn(TxnOf::of(inside));
        TxnOf::of((1..levels).fold(inside, around)).bytes()
    };
    let wide = |parts| {
        let gets = vec![Asked::Range(RangeOf { keys: one("a"), ..RangeOf::default() }); parts];
        let inside = || Asked::Txn(TxnOf { success: gets.clone(), ..TxnOf::default() });
        TxnOf { success: (0..60).map(|_| inside()).collect(), ..TxnOf::default() }.bytes()
    };
    for (txn, expected) in [
        (deep(128), Ok(())),
        (deep(129), Err(EtcdError::TooManyOps)),
        (deep(1000), Err(EtcdError::TooManyOps)),
        (wide(7), Ok(())),
        (wide(8), Err(EtcdError::TooManyOps)),
    ] {
        assert_eq!(check_txn(&txn), expected);
        assert_eq!(Command::decode(&Command::txn_bytes(&txn, 9)).is_ok(), expected.is_ok());
    }
}

/// Promise: All nodes agree on revisions and compactions.
#[test]
fn a_compaction_takes_the_revisions_before_it_from_all_nodes() {
    let mut machine = founded();
    let [first, second, third] = ["1", "2", "3"].map(|value| write(&mut machine, put("a", value)));
    assert_eq!(compact(&mut machine, third + 1), Err(EtcdError::FutureRevision));
    let answer = compact(&mut machine, second).expect("it is there");
    assert_eq!((revision(&answer), machine.store().compact_revision()), (third, second));
    assert_eq!(compact(&mut machine, second), Err(EtcdError::Compacted));
    assert_eq!(texts(&machine, first), Err(EtcdError::Compacted));
    assert_eq!(texts(&machine, second), Ok(vec!["a=2".to_owned()]));
    assert!(machine.store().events_since(first).is_err());
    assert_eq!(machine.store().events_since(second).expect("they are there").count(), 2);
    assert!(machine.store().changes_since(0).is_ok(), "other streams do not notice");
    let mut loaded = reloaded(&mut machine);
    assert_eq!(loaded.store().revision(), third);
    assert_eq!(compact(&mut loaded, second), Err(EtcdError::Compacted));
    assert_eq!(texts(&loaded, third), Ok(vec!["a=3".to_owned()]));
    assert_eq!(texts(&loaded, second), Err(EtcdError::Compacted));
    assert!(compact(&mut loaded, third).is_ok());
}

/// A backup became another cluster. Clients that know later revisions of the first one have to read
/// anew.
#[test]
fn another_cluster_has_no_revisions_of_the_first_one() {
    let mut machine = founded();
    let index = write(&mut machine, WriteOp::Put { key: b"a", value: b"1" });
    let (first, members) = (index + 1000, machine.membership().clone());
    machine.begin_cluster(first, members);
    for node in [&reloaded(&mut machine), &machine] {
        assert_eq!(node.store().revision(), first);
        assert_eq!(texts(node, index + 1), Err(EtcdError::Compacted));
        assert_eq!(texts(node, first), Ok(vec!["a=1".to_owned()]));
    }
}

/// A flush does not say which keys it removes.
/// Promise: A past revision always reads the same, or is reported as compacted.
#[test]
fn old_revisions_end_at_a_flush_and_a_refused_one_ends_nothing() {
    let mut machine = founded();
    let first = write(&mut machine, put("a", "1"));
    let refused = transactions::run(
        &mut machine,
        &[],
        16,
        vec![Part::Write(Op::Flush), transactions::read(&["a"])],
    );
    assert_eq!(refused, Outcome::Refused(Refusal::TransactionTooLarge));
    assert!(machine.store().events_since(first).is_ok());
    let flushed = write(&mut machine, WriteOp::Flush);
    assert_eq!(machine.store().events_since(first).err().map(|it| it.first), Some(flushed + 1));
    assert_eq!(
        (texts(&machine, first), texts(&machine, flushed)),
        (Err(EtcdError::Compacted), Ok(vec![]))
    );
    write(&mut machine, put("b", "1"));
    assert_eq!(texts(&machine, flushed), Ok(vec![]));
    assert!(machine.store().changes_since(first).is_ok(), "other streams go on");
}

#[test]
fn a_deletion_of_very_many_keys_is_one_step_if_it_is_of_all() {
    let mut machine = founded();
    for count in [NAMED_DELETES_MAX, NAMED_DELETES_MAX + 1] {
        let keys: Vec<String> = (0..count).map(|number| number.to_string()).collect();
        let pairs = Blobs::to_bytes(keys.iter().flat_map(|key| [key.as_bytes(), b""]));
        let last =
            write(&mut machine, WriteOp::PutMany { pairs: Blobs::new(&pairs).expect("pairs") });
        let txn = TxnOf::of(Asked::Delete(all(), false));
        let bytes = Command::txn_bytes(&txn.bytes(), 100);
        let known = Command::decode(&bytes).expect("a transaction").needs(machine.store()).work;
        let is_named = count <= NAMED_DELETES_MAX;
        assert_eq!(known > 500 * count as u64, is_named, "{known} for {count}");
        let answer = commit(&mut machine, &txn).expect("it is carried out");
        let deleted = Told::Delete { deleted: count as u64, before: vec![] };
        assert_eq!(read_txn(&answer), Told::Txn { succeeded: true, parts: vec![deleted] });
        assert!(machine.store().is_empty());
        let events = machine.store().events_since(last + 1).map(|events| events.count()).ok();
        assert_eq!(events, is_named.then_some(count));
    }
}

/// Promise: All nodes agree on revisions and compactions.
#[test]
fn nothing_works_until_the_members_count_versions_and_then_all_begin_at_one_revision() {
    let mut machine = Machine::default();
    write(&mut machine, put("a", "1"));
    let txn = TxnOf::of(put_of("a", "2"));
    assert_eq!(commit(&mut machine, &txn), Err(EtcdError::NoVersions));
    assert_eq!(compact(&mut machine, 1), Err(EtcdError::NoVersions));
    let mut nodes = [reloaded(&mut machine), machine];
    for node in &mut nodes {
        agree(node, USERS_LEVEL);
        assert_eq!((node.store().revision(), node.store().compact_revision()), (4, 4));
        assert_eq!(texts(node, 3), Err(EtcdError::Compacted));
        assert_eq!(texts(node, 4), Ok(vec!["a=1".to_owned()]));
        assert!(commit(node, &txn).is_ok());
    }
}

#[test]
fn a_range_that_would_take_too_long_or_tell_too_much_is_refused() {
    let mut machine = founded();
    let value = vec![b'x'; 1024 * 1024];
    for key in 0..33_u8 {
        write(&mut machine, WriteOp::Put { key: &[b'a', key], value: &value });
    }
    let range = RangeOf { keys: all(), ..RangeOf::default() };
    assert_eq!(ask(&machine, &range), Err(EtcdError::TooLarge));
    // A page has fewer keys than wanted then, and says that there are more.
    let page = ask(&machine, &RangeOf { limit: 100, ..range.clone() }).expect("a page");
    let Told::Range { pairs, more, count } = read_range(&page) else { unreachable!() };
    assert!((30..33).contains(&pairs.len()) && more && count == 33, "{} pairs", pairs.len());
    for range in [
        RangeOf { limit: 3, ..range.clone() },
        RangeOf { keys_only: true, ..range.clone() },
        RangeOf { count_only: true, ..range.clone() },
    ] {
        let answer = ask(&machine, &range).expect("it is short");
        let limits = raftkv_kv::Limits::default();
        let known = ReadOp::Etcd(range.bytes().into()).answer_bytes(machine.store(), &limits);
        assert!(answer.len() <= known && known <= answer.len() + 4000, "{range:?}: {known}");
    }
}

/// A leader sets this much memory aside for the answer.
#[test]
fn the_estimate_of_a_transactions_answer_is_little_more_than_its_length() {
    let put = |prev_kv| Asked::Put(PutOf { key: b"a".into(), prev_kv, ..PutOf::default() });
    let range = RangeOf { keys: one("a"), ..RangeOf::default() };
    for asked in [
        Asked::Range(range.clone()),
        Asked::Range(RangeOf { keys_only: true, ..range }),
        put(true),
        put(false),
        Asked::Delete(one("a"), true),
        Asked::Delete(one("a"), false),
    ] {
        let mut machine = founded();
        write(&mut machine, WriteOp::Put { key: b"a", value: &[b'x'; 10_000] });
        let txn = TxnOf { success: vec![asked], ..TxnOf::default() };
        let bytes = Command::txn_bytes(&txn.bytes(), ETCD_ANSWER_BYTES_MAX as u32);
        let Ok(Command::Txn(decoded)) = Command::decode(&bytes) else { unreachable!() };
        let known = decoded.answer_bytes(machine.store());
        let length = commit(&mut machine, &txn).expect("it is carried out").len();
        assert!(length <= known && known <= length + 1000, "{txn:?}: {length} of {known} bytes");
    }
}

#[test]
fn a_read_is_a_search_if_it_looks_at_keys_that_it_does_not_name() {
    let search = |range: RangeOf| ReadOp::Etcd(range.bytes().into()).is_search();
    assert!(!search(RangeOf { keys: one("a"), ..RangeOf::default() }));
    assert!(search(RangeOf { keys: (b"a".to_vec(), b"b".to_vec()), ..RangeOf::default() }));
    assert!(search(RangeOf { keys: one("a"), revision: 1, ..RangeOf::default() }));
}

#[test]
fn each_kind_of_condition_holds_for_its_numbers() {
    let mut machine = founded();
    write(&mut machine, put("a", "1"));
    // The version is 1. It is compared with 0, 1 and 2.
    let (yes, no) = (true, false);
    let kinds = [[no, yes, no], [yes, no, no], [no, no, yes], [yes, no, yes]];
    for (result, expected) in (0..).zip(kinds) {
        let holds = [0, 1, 2].map(|number| {
            let compare = CompareOf { keys: one("a"), result, number, ..CompareOf::default() };
            let answer =
                commit(&mut machine, &TxnOf { compares: vec![compare], ..TxnOf::default() });
            matches!(read_txn(&answer.expect("an answer")), Told::Txn { succeeded: true, .. })
        });
        assert_eq!(holds, expected, "kind {result}");
    }
}
