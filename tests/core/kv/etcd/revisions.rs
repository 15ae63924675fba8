//! Random operations of Redis's and of etcd's clients. The model keeps every state that there ever was.

use super::*;
use raftkv_kv::etcd::{Event, KeyValue};
use raftkv_kv::{EtcdTxn, LARGE_LEVEL};

/// What happens next.
#[derive(Debug, Clone)]
enum Step {
    Redis(Op),
    Etcd(TxnOf),
    EndLease(u64),
    /// As many revisions from the newest one.
    Compact(u64),
    Reload,
}

fn keys() -> impl Strategy<Value = Keys> {
    let key = || prop::sample::select(vec!["a", "b", "bb", "c"]);
    let end = prop::sample::select(vec!["", "", "a", "c", "d", "\0"]);
    (key(), end).prop_map(|(key, end)| (key.into(), end.into()))
}

fn value() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        4 => prop::collection::vec(b'0'..b'3', 0..3),
        1 => (BUFFER_BYTES_MIN - 1..BUFFER_BYTES_MIN + 2).prop_map(|length| vec![b'w'; length]),
    ]
}

prop_compose! {
    fn range()(
        keys in keys(), limit in -1..4_i64, order in 0..3_u64, target in 0..5_u64,
        keys_only in any::<bool>(), count_only in prop::bool::weighted(0.1),
        bounds in prop_oneof![3 => Just([0; 4]), 1 => [0..20_i64, 0..40, 0..20, 0..40]],
    ) -> RangeOf {
        RangeOf { keys, limit, revision: 0, order, target, keys_only, count_only, bounds }
    }
}

prop_compose! {
    fn put()(
        keys in keys(), value in value(), lease in 0..3_u64, prev_kv in any::<bool>(),
        ignore_value in prop::bool::weighted(0.2), ignore_lease in prop::bool::weighted(0.2),
    ) -> PutOf {
        let value = if ignore_value { Vec::new() } else { value };
        let lease = if ignore_lease { 0 } else { lease };
        PutOf { key: keys.0, value, lease, prev_kv, ignore_value, ignore_lease }
    }
}

prop_compose! {
    fn compare()(
        keys in keys(), result in 0..4_u64, target in 0..5_u64, number in 0..20_i64, value in value()
    ) -> CompareOf {
        let value = if target == 3 { value } else { Vec::new() };
        CompareOf { keys, result, target, number, value }
    }
}

fn txn() -> impl Strategy<Value = TxnOf> {
    let leaf = prop_oneof![
        2 => range().prop_map(Asked::Range),
        4 => put().prop_map(Asked::Put),
        1 => (keys(), any::<bool>()).prop_map(|(keys, prev_kv)| Asked::Delete(keys, prev_kv)),
    ];
    let txn = |asked: BoxedStrategy<Asked>| {
        let branch = || prop::collection::vec(asked.clone(), 0..4);
        (prop::collection::vec(compare(), 0..3), branch(), branch())
            .prop_map(|(compares, success, failure)| TxnOf { compares, success, failure })
    };
    let inner = txn(leaf.clone().boxed()).prop_map(Asked::Txn);
    txn(prop_oneof![6 => leaf, 1 => inner].boxed())
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => op().prop_map(Step::Redis),
        8 => txn().prop_map(Step::Etcd),
        1 => (1..3_u64).prop_map(Step::EndLease),
        1 => (0..9_u64).prop_map(Step::Compact),
        1 => Just(Step::Reload),
    ]
}

/// Whether the store refuses it, because of the present state.
fn lacks(state: &State, asked: &TxnOf, machine: &Machine) -> bool {
    let has_lease = |id| id == 0 || machine.store().leases().get(id).is_some();
    let mut parts: Vec<&Asked> = asked.success.iter().chain(&asked.failure).collect();
    while let Some(part) = parts.pop() {
        match part {
            Asked::Put(put) => {
                let needs_key = put.ignore_value || put.ignore_lease;
                if !has_lease(put.lease) || needs_key && !state.contains_key(&put.key) {
                    return true;
                }
            }
            Asked::Txn(txn) => parts.extend(txn.success.iter().chain(&txn.failure)),
            _ => {}
        }
    }
    false
}

/// Carries out a transaction, and compares everything with the model.
fn commit_and_compare(machine: &mut Machine, asked: &TxnOf) {
    let request = asked.bytes();
    let before = present(machine.store());
    if check_txn(&request).is_err() || lacks(&before, asked, machine) {
        return;
    }
    let is_unlimited = machine.membership().level >= LARGE_LEVEL;
    let bytes = match is_unlimited {
        true => EtcdTxn::unlimited_bytes(&request, 0),
        false => Command::txn_bytes(&request, ETCD_ANSWER_BYTES_MAX as u32),
    };
    let command = Command::decode(&bytes).expect("a transaction");
    let Needs { work, .. } = command.needs(machine.store());
    let (growth, size) = (command.growth_bytes(machine.store()), machine.store().stored_bytes());
    let worked = machine.store().work();
    let outcome = apply(machine, command).outcome;
    assert!(is_unlimited || machine.store().work() - worked <= work, "{asked:?}");
    assert!(machine.store().stored_bytes() <= size + growth, "{asked:?}");
    let mut expected = before.clone();
    let told = model::txn(&before, &mut expected, asked, machine.applied());
    assert_eq!(present(machine.store()), expected, "{asked:?}");
    let answer = match outcome {
        Outcome::Etcd(answer) => answer.expect("nothing is in its way"),
        // It is too long for an outcome.
        Outcome::Refused(Refusal::AnswerForgotten) if is_unlimited => return,
        other => panic!("{other:?}"),
    };
    assert_eq!(read_txn(&answer), told, "{asked:?}");
    assert_eq!(revision(&answer), machine.store().revision());
}

fn pair_of(pair: KeyValue<'_>) -> Pair {
    let mut bytes = Vec::new();
    pair.encode(&mut bytes);
    read_pair(&bytes)
}

/// The events lead from each state to the next, and each says what it replaced.
/// As in etcd, the events of the compacted revision do not show what they have replaced.
fn compare_events(machine: &Machine, states: &BTreeMap<Index, State>, compacted: Index) {
    let store = machine.store();
    let first = store.compact_revision();
    let mut state = states.range(..first).next_back().map(|(_, state)| state.clone());
    let mut state = state.take().unwrap_or_default();
    let events: Vec<Event<'_>> = store.events_since(first).expect("from there on").collect();
    assert!(events.is_sorted_by_key(|event| event.revision));
    for (revision, expected) in states.range(first..) {
        for event in events.iter().filter(|event| event.revision == *revision) {
            let before = state.get(event.key).filter(|_| *revision != compacted);
            assert_eq!(before.cloned(), event.before.map(pair_of), "{event:?}");
            match event.put {
                Some(put) => drop(state.insert(event.key.to_vec(), pair_of(put))),
                None => drop(state.remove(event.key)),
            }
        }
        assert_eq!(&state, expected, "at {revision}");
    }
    let known = |event: &Event<'_>| states.contains_key(&event.revision);
    assert!(events.iter().all(known), "an event belongs to a revision");
}

fn compare_reads(machine: &Machine, states: &BTreeMap<Index, State>, asked: &RangeOf) {
    let store = machine.store();
    for (at, state) in states {
        let asked = RangeOf { revision: *at as i64, ..asked.clone() };
        let answer = ask(machine, &asked);
        if *at < store.compact_revision() && *at != store.revision() && answer.is_err() {
            assert_eq!(answer, Err(EtcdError::Compacted));
            continue;
        }
        let answer = answer.expect("it is there");
        assert_eq!(read_range(&answer), model::range(state, &asked), "{asked:?}");
        assert_eq!(revision(&answer), store.revision());
    }
    let future = RangeOf { revision: store.revision() as i64 + 1, ..asked.clone() };
    assert_eq!(ask(machine, &future), Err(EtcdError::FutureRevision));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    /// Promise: A past revision always reads the same, or is reported as compacted.
    /// Promise: Events lead from each revision to the next.
    #[test]
    fn every_revision_that_is_there_reads_as_it_was_and_events_lead_from_each_to_the_next(
        steps in prop::collection::vec(step(), 1..40),
        asked in prop::collection::vec(range(), 3),
        history_bytes in prop_oneof![Just(usize::MAX), Just(20_000_usize)],
        work_per_turn in prop::option::of(1..2000_u64),
    ) {
        let mut machine = founded();
        if let Some(work) = work_per_turn {
            agree(&mut machine, LARGE_LEVEL);
            machine.limit_entry_work(work);
        }
        machine.limit_history(history_bytes);
        let mut states = BTreeMap::from([(machine.store().revision(), State::new())]);
        let mut compacted = 0;
        for step in &steps {
            match step {
                Step::Redis(op) => drop(write(&mut machine, op.as_write())),
                Step::Etcd(txn) => commit_and_compare(&mut machine, txn),
                Step::EndLease(id) => {
                    let ended = EndedLeases::to_bytes([(*id, 0)]);
                    let change = LeaseChange::End(EndedLeases::new(&ended));
                    apply(&mut machine, Command::Lease(change));
                }
                Step::Compact(ago) => {
                    let revision = machine.store().revision().saturating_sub(*ago);
                    if compact(&mut machine, revision).is_ok() {
                        compacted = revision;
                    }
                }
                Step::Reload => machine = reloaded(&mut machine),
            }
            let (now, revision) = (present(machine.store()), machine.store().revision());
            let newest = states.last_key_value().expect("there is one");
            prop_assert!(revision > *newest.0 || now == *newest.1, "{:?} is no revision", step);
            states.insert(revision, now);
        }
        compare_events(&machine, &states, compacted);
        asked.iter().for_each(|asked| compare_reads(&machine, &states, asked));
    }
}
