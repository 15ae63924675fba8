//! The long history: what it keeps, and that a snapshot carries it.

use super::{ChangeRef, HistoryLimits};
use crate::etcd::KeyValue;
use crate::{
    Blobs, COLLECTIONS_LEVEL, Command, FeatureLevel, FreeBudget, LARGE_LEVEL, LEVEL_8, Loader,
    Machine, Outcome, Refusal, RequestId, Store, WriteOp,
};
use proptest::prelude::*;
use raftkv_raft::{Entry, Index, Membership, Payload};
use raftkv_util::protobuf::{put_bytes, put_nested, put_number};
use std::collections::BTreeMap;
use std::ops::Bound;

const MIB: usize = 1024 * 1024;
const LIMITS: HistoryLimits = HistoryLimits { short: MIB, long: 16 * MIB, with_data: usize::MAX };

fn apply(machine: &mut Machine, payload: Payload) -> Index {
    let index = machine.applied() + 1;
    machine.apply(&Entry { term: 1, index, payload }).expect("it can be applied");
    machine.free_some(FreeBudget::of(usize::MAX, usize::MAX));
    index
}

fn bootstrapped() -> Machine {
    at_level(LARGE_LEVEL)
}

fn at_level(level: FeatureLevel) -> Machine {
    let mut machine = Machine::default();
    machine.set_history_limits(LIMITS);
    let membership = Membership { level, ..Membership::default() };
    apply(&mut machine, Payload::Members(membership.into()));
    machine
}

fn write(machine: &mut Machine, op: WriteOp<'_>) -> Index {
    apply(machine, Payload::Command(Command::Write { request: None, op }.to_bytes().into()))
}

/// Without a value, the key keeps the one that it has.
fn etcd_put(machine: &mut Machine, key: &[u8], value: Option<&[u8]>) -> Index {
    let put = |out: &mut Vec<u8>| {
        put_bytes(out, 1, key);
        put_bytes(out, 2, value.unwrap_or_default());
        put_number(out, 5, u64::from(value.is_none()));
    };
    let mut txn = Vec::new();
    put_nested(&mut txn, 2, |out| put_nested(out, 2, put));
    apply(machine, Payload::Command(Command::txn_bytes(&txn, 1000).into()))
}

fn snapshot(machine: &mut Machine, history_bytes_max: usize) -> Vec<u8> {
    machine.begin_snapshot_within(history_bytes_max);
    let mut bytes = Vec::new();
    loop {
        let (piece, is_last) = machine.snapshot_piece(1000);
        bytes.extend(piece);
        if is_last {
            return bytes;
        }
    }
}

fn load(bytes: &[u8], limits: HistoryLimits) -> Machine {
    let mut loader = Loader::with_history(limits);
    bytes.chunks(999).for_each(|piece| loader.feed(piece).expect("a sound piece"));
    let mut machine = loader.finish().expect("a whole snapshot");
    machine.set_history_limits(limits);
    machine
}

fn encoded(pair: KeyValue<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    pair.encode(&mut bytes);
    bytes
}

fn keys_at(store: &Store, revision: Index, is_descending: bool) -> Vec<Vec<u8>> {
    let all = store.keys_at(revision, (Bound::Unbounded, Bound::Unbounded), is_descending);
    all.expect("the revision is there").filter_map(|(_, pair)| pair.map(encoded)).collect()
}

fn events(store: &Store, from: Index) -> Vec<Vec<u8>> {
    let all = store.events_since(from).expect("they are there").map(|event| {
        let mut bytes = Vec::new();
        event.encode(true, &mut bytes);
        bytes
    });
    all.collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn a_node_that_loads_snapshots_has_the_revisions_of_one_that_never_did(
        steps in prop::collection::vec(
            (0..7_u8, 0..3_u8, prop::sample::select(vec![0, 5, 70, 3000, 9000])),
            1..50,
        ),
    ) {
        let (mut loading, mut running) = (bootstrapped(), bootstrapped());
        let mut states = BTreeMap::new();
        for (number, (kind, key, length)) in (0_u8..).zip([(0, 0, 0)].into_iter().chain(steps)) {
            let (key, value) = (&[b'a' + key][..], &vec![number; length][..]);
            for machine in [&mut loading, &mut running] {
                match kind {
                    0 => etcd_put(machine, key, Some(value)),
                    1 => etcd_put(machine, key, None),
                    2 => write(machine, WriteOp::Put { key, value }),
                    3 | 4 => write(machine, WriteOp::Append { key, value, bytes_max: u32::MAX }),
                    5 => write(machine, WriteOp::Delete { key }),
                    _ => apply(machine, Payload::Noop),
                };
            }
            if number % 7 == 3 || kind == 6 {
                loading = load(&snapshot(&mut loading, usize::MAX), LIMITS);
            }
            let store = running.store();
            let present = store.items((Bound::Unbounded, Bound::Unbounded));
            let present = present.map(|record| encoded(KeyValue::of(store, record, Some(0))));
            states.insert(store.revision(), present.collect::<Vec<_>>());
        }
        prop_assert_eq!(events(loading.store(), 2), events(running.store(), 2));
        for (revision, mut state) in states {
            prop_assert_eq!(&keys_at(running.store(), revision, false), &state);
            state.reverse();
            prop_assert_eq!(keys_at(loading.store(), revision, true), state);
        }
    }
}

/// 4 MiB of updates to ten keys.
fn churn(machine: &mut Machine, put: fn(&mut Machine, &[u8], &[u8]) -> Index) -> Index {
    let first = machine.applied() + 1;
    (0..2048_u32).for_each(|number| _ = put(machine, &[b'a' + (number % 10) as u8], &[0; 2048]));
    first
}

fn through_etcd(machine: &mut Machine, key: &[u8], value: &[u8]) -> Index {
    etcd_put(machine, key, Some(value))
}

fn through_redis(machine: &mut Machine, key: &[u8], value: &[u8]) -> Index {
    write(machine, WriteOp::Put { key, value })
}

#[test]
fn the_history_is_long_only_while_it_has_a_write_through_etcds_api() {
    let mut machine = bootstrapped();
    churn(&mut machine, through_redis);
    assert!(machine.history().bytes() <= MIB && snapshot(&mut machine, usize::MAX).len() < 30_000);
    let mut machine = bootstrapped();
    let first = churn(&mut machine, through_etcd);
    assert!(machine.store().compact_revision() <= first);
    // Each value is there once, in memory and in a snapshot.
    assert!((4 * MIB..9 * MIB / 2).contains(&machine.history().bytes()));
    assert!((4 * MIB..9 * MIB / 2).contains(&snapshot(&mut machine, usize::MAX).len()));
    (0..5).for_each(|_| _ = churn(&mut machine, through_redis));
    assert!(machine.history().bytes() <= MIB);
}

#[test]
fn compaction_and_age_free_the_long_history_unless_a_reader_holds_it() {
    let free: [fn(&mut Machine, Index); 2] = [
        |machine, revision| {
            apply(machine, Payload::Command(Command::Compact { revision }.to_bytes().into()));
        },
        |machine, revision| machine.shorten_history(revision),
    ];
    for free in free {
        let mut machine = bootstrapped();
        let first = churn(&mut machine, through_etcd);
        let (hold, newest) = (machine.store().hold(first), machine.applied());
        free(&mut machine, newest);
        apply(&mut machine, Payload::Noop);
        assert_eq!(keys_at(machine.store(), first, false).len(), 1);
        drop(hold);
        apply(&mut machine, Payload::Noop);
        assert!(machine.history().bytes() <= MIB);
    }
}

const SECRET: &[u8] = b"nobody may find this value later";

fn compact(machine: &mut Machine, revision: Index) {
    apply(machine, Payload::Command(Command::Compact { revision }.to_bytes().into()));
    assert_eq!(machine.store().compact_revision(), revision);
}

fn has_secret(bytes: &[u8]) -> bool {
    bytes.windows(SECRET.len()).any(|part| part == SECRET)
}

fn put_many(machine: &mut Machine, pairs: &[&[u8]]) -> Index {
    let pairs = Blobs::to_bytes(pairs.iter().copied());
    write(machine, WriteOp::PutMany { pairs: Blobs::new(&pairs).expect("pairs") })
}

/// Each way removes the values of `a` and `b` in one revision, whose changes fill several pages.
#[test]
fn a_snapshot_has_no_value_that_was_compacted_and_still_has_the_later_revisions() {
    type Removal = fn(&mut Machine) -> Index;
    let delete: Removal = |machine| {
        let keys = Blobs::to_bytes([&b"a"[..], b"b"]);
        write(machine, WriteOp::DeleteMany { keys: Blobs::new(&keys).expect("keys") })
    };
    let overwrite: Removal = |machine| put_many(machine, &[b"a", b"1", b"b", b"2"]);
    let twice: Removal = |machine| put_many(machine, &[b"a", SECRET, b"a", b"1", b"b", b"2"]);
    for (level, remove, keeps_events) in [
        (LEVEL_8, delete, true),
        (LEVEL_8, overwrite, true),
        (LEVEL_8, twice, false),
        (COLLECTIONS_LEVEL, delete, false),
        (COLLECTIONS_LEVEL, overwrite, false),
    ] {
        let mut machine = at_level(level);
        through_etcd(&mut machine, b"a", SECRET);
        through_etcd(&mut machine, b"b", &SECRET.repeat(10_000));
        let revision = remove(&mut machine);
        through_etcd(&mut machine, b"a", b"later");
        assert!(has_secret(&snapshot(&mut machine, usize::MAX)), "it is not compacted yet");
        compact(&mut machine, revision);
        let saved = snapshot(&mut machine, usize::MAX);
        assert!(!has_secret(&saved), "level {level}");
        let mut loaded = load(&saved, LIMITS);
        let from = loaded.store().compact_revision();
        assert_eq!(from, revision + u64::from(!keeps_events), "level {level}");
        assert_eq!(events(loaded.store(), from), events(machine.store(), from));
        assert!(!has_secret(&events(machine.store(), from).concat()));
        let [before, after] = [&machine, &loaded].map(|it| keys_at(it.store(), revision, false));
        assert_eq!(before, after);
        let again = load(&snapshot(&mut loaded, usize::MAX), LIMITS);
        assert_eq!(events(again.store(), from), events(machine.store(), from));
    }
}

#[test]
fn a_watch_does_not_continue_a_revision_whose_old_values_a_snapshot_has_taken_away() {
    for has_applied_it in [false, true] {
        let (mut leader, mut follower) = (at_level(LEVEL_8), at_level(LEVEL_8));
        through_etcd(&mut leader, b"a", SECRET);
        through_etcd(&mut follower, b"a", SECRET);
        let revision = through_etcd(&mut leader, b"a", b"");
        if has_applied_it {
            through_etcd(&mut follower, b"a", b"");
        }
        compact(&mut leader, revision);
        let mut installed = load(&snapshot(&mut leader, usize::MAX), LIMITS);
        installed.free_slowly(follower);
        let events =
            installed.store().events_at(super::ChangeId::first_of(revision), |_| Some(true));
        let old_values =
            events.map(|all| all.map(|(_, it)| it.before.is_some()).collect::<Vec<_>>());
        assert_eq!(old_values.ok(), (!has_applied_it).then_some(vec![false]));
    }
}

#[test]
fn from_level_8_on_sessions_forget_the_values_that_a_compaction_gives_up() {
    for level in [COLLECTIONS_LEVEL, LEVEL_8] {
        let mut machine = at_level(level);
        let take = |key| WriteOp::Remove { key, expected: None, get: true };
        let ops = [WriteOp::Increment { key: b"count", delta: 1 }, take(b"a"), take(b"b")];
        put_many(&mut machine, &[b"a", SECRET, b"b", b"later"]);
        let commands = ops.map(|op| {
            let session =
                apply(&mut machine, Payload::Command(Command::OpenSession.to_bytes().into()));
            Command::Write { request: Some(RequestId { session, sequence: 1 }), op }.to_bytes()
        });
        let send_all = |machine: &mut Machine| {
            commands.clone().map(|command| {
                let (index, payload) = (machine.applied() + 1, Payload::Command(command.into()));
                machine
                    .apply(&Entry { term: 1, index, payload })
                    .expect("valid")
                    .expect("a command")
            })
        };
        let mut expected = send_all(&mut machine);
        compact(&mut machine, expected[1].index);
        if level == LEVEL_8 {
            expected[1].outcome = Outcome::Refused(Refusal::AnswerForgotten);
        }
        assert_eq!(send_all(&mut machine), expected);
        assert_eq!(has_secret(&snapshot(&mut machine, usize::MAX)), level < LEVEL_8);
    }
}

#[test]
fn the_long_history_takes_only_the_memory_that_the_data_leave() {
    let mut machine = bootstrapped();
    machine.set_history_limits(HistoryLimits { with_data: 2 * MIB, ..LIMITS });
    churn(&mut machine, through_etcd);
    assert!((2 * MIB..=3 * MIB).contains(&machine.history().bytes()));
    through_etcd(&mut machine, b"large", &vec![0; 2 * MIB]);
    assert!(machine.history().bytes() <= MIB);
}

#[test]
fn without_disk_space_or_memory_for_all_changes_a_snapshot_brings_the_newest() {
    let mut machine = bootstrapped();
    let first = churn(&mut machine, through_etcd);
    for (disk, memory) in [(MIB, LIMITS), (usize::MAX, HistoryLimits::fixed(MIB)), (0, LIMITS)] {
        let loaded = load(&snapshot(&mut machine, disk), memory);
        let from = loaded.store().compact_revision();
        assert!(from > first + 1000 && (disk == 0 || from < machine.applied() - 200), "{from}");
        assert_eq!(events(loaded.store(), from), events(machine.store(), from));
    }
}

#[test]
fn a_snapshot_ends_its_history_where_the_node_has_forgotten_meanwhile() {
    let (mut machine, mut all) = (bootstrapped(), bootstrapped());
    churn(&mut all, through_etcd);
    churn(&mut machine, through_etcd);
    machine.begin_snapshot();
    let (mut bytes, mut is_last) = (Vec::new(), false);
    while !is_last {
        let piece;
        (piece, is_last) = machine.snapshot_piece(MIB / 2);
        bytes.extend(piece);
        churn(&mut machine, through_etcd);
    }
    let loaded = load(&bytes, LIMITS);
    let from = loaded.store().compact_revision();
    assert!((100..all.applied() - 100).contains(&from), "{from}");
    assert_eq!(events(loaded.store(), from), events(all.store(), from));
}

#[test]
fn a_damaged_history_is_refused_or_can_be_read_without_a_panic() {
    let mut machine = bootstrapped();
    through_etcd(&mut machine, b"a", &[1; 70]);
    write(&mut machine, WriteOp::Append { key: b"a", value: b"2", bytes_max: 100 });
    etcd_put(&mut machine, b"a", None);
    write(&mut machine, WriteOp::Delete { key: b"a" });
    let (keys_end, sound) =
        (snapshot(&mut machine, 0).len() - 18, snapshot(&mut machine, usize::MAX));
    for (at, flipped) in (keys_end..sound.len()).flat_map(|at| [(at, 1), (at, 0xff)]) {
        let (mut bytes, mut loader) = (sound.clone(), Loader::with_history(LIMITS));
        bytes[at] ^= flipped;
        if let Ok(loaded) = loader.feed(&bytes).and_then(|()| loader.finish()) {
            let from = loaded.store().compact_revision();
            assert!(from <= loaded.store().revision() + 1);
            assert!(events(loaded.store(), from).len() <= 4);
            assert!(keys_at(loaded.store(), from, false).len() <= 2);
        }
    }
}

#[test]
fn after_a_snapshot_without_a_history_the_events_begin_right_after_its_revision() {
    let mut machine = bootstrapped();
    let revision = through_redis(&mut machine, b"a", b"1");
    apply(&mut machine, Payload::Noop);
    let mut loaded = load(&snapshot(&mut machine, usize::MAX), LIMITS);
    through_redis(&mut loaded, b"a", b"2");
    assert_eq!(events(loaded.store(), revision + 1).len(), 1);
}

#[test]
fn a_read_far_back_in_the_short_history_waits_for_the_index() {
    let mut machine = bootstrapped();
    let old = write(&mut machine, WriteOp::Put { key: b"old", value: b"" });
    for number in 0..2000_u32 {
        write(&mut machine, WriteOp::Put { key: &number.to_be_bytes(), value: b"" });
    }
    let newest = machine.store().revision();
    assert!(machine.store().search_work(newest - 10).is_some(), "few changes are searched");
    assert!(machine.store().search_work(old).is_none());
    machine.free_some(FreeBudget::of(usize::MAX, usize::MAX));
    assert!(machine.store().search_work(old).is_some());
    assert_eq!(keys_at(machine.store(), old, false).len(), 1);
}

#[test]
fn the_changes_of_a_large_entry_can_be_read_from_any_of_them() {
    let mut machine = bootstrapped();
    let keys: Vec<[u8; 4]> = (0..3000_u32).map(u32::to_be_bytes).collect();
    let pairs = Blobs::to_bytes(keys.iter().flat_map(|key| [&key[..], &b"v"[..]]));
    let large = write(&mut machine, WriteOp::PutMany { pairs: Blobs::new(&pairs).expect("pairs") });
    let small = write(&mut machine, WriteOp::Put { key: b"after", value: b"" });
    let entries: Vec<_> = machine.store().changes_since(large).expect("they are there").collect();
    assert_eq!(entries.iter().map(|entry| entry.index).collect::<Vec<_>>(), [large, small]);
    for from in [0, 7, 1024, 1025, 2999, 3000] {
        let set = |nth: u32| (nth, ChangeRef::Set { key: &keys[nth as usize], value: b"v" });
        assert!(entries[0].numbered_from(from, |_| true).eq((from..3000).map(set)), "from {from}");
    }
}

#[test]
fn the_long_history_grows_with_the_use_of_etcds_api_and_is_whole_for_kubernetes() {
    for (key, puts, is_kept) in
        [("/config", 1, false), ("/config", 12, true), ("/registry/a", 1, true)]
    {
        let mut machine = bootstrapped();
        let first = machine.applied() + 1;
        for _ in 0..puts {
            etcd_put(&mut machine, key.as_bytes(), Some(b"v"));
        }
        for round in 0..4000 {
            write(&mut machine, WriteOp::Put { key: b"session", value: &[round as u8; 2000] });
        }
        assert_eq!(machine.store().changes_since(first).is_ok(), is_kept, "{puts} of {key}");
        assert_eq!(machine.history().bytes() > 2 * MIB, is_kept, "{puts} of {key}");
    }
}
