//! The newest changes of the store: they lead to its contents, and their number is limited.

use super::machine::{Step, log_of, step};
use super::transactions::{read, run};
use super::*;
use raftkv_kv::{Change, ChangeRef, FreeBudget, Loader, STEP_ANSWER_BYTES};
use std::collections::BTreeMap;

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

/// Applies a change as a subscriber would.
fn replay(model: &mut Pairs, change: ChangeRef<'_>) {
    match change {
        ChangeRef::Set { key, value } => drop(model.insert(key.to_vec(), value.to_vec())),
        ChangeRef::Deleted { key } => drop(model.remove(key)),
        ChangeRef::Flushed => model.clear(),
    }
}

fn contents(store: &Store) -> Pairs {
    store.range(b"", None).map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

fn put_at(machine: &mut Machine, key: &str, value: &[u8]) -> Index {
    let op = WriteOp::Put { key: key.as_bytes(), value };
    apply(machine, Command::Write { request: None, op }).index
}

fn indices(machine: &Machine, from: Index) -> Vec<Index> {
    let batches = machine.store().changes_since(from).expect("nothing is forgotten");
    batches.map(|batch| batch.index).collect()
}

/// All changes as text, one line for each index.
fn all(machine: &Machine) -> Vec<String> {
    let word = |change: ChangeRef<'_>| match change {
        ChangeRef::Set { key, value } => {
            format!("{}={}", String::from_utf8_lossy(key), String::from_utf8_lossy(value))
        }
        ChangeRef::Deleted { key } => format!("-{}", String::from_utf8_lossy(key)),
        ChangeRef::Flushed => "flushed".to_owned(),
    };
    let batches =
        machine.store().changes_since(machine.history().first()).expect("from the first on");
    batches
        .map(|batch| {
            let words: Vec<String> = batch.changes().map(word).collect();
            format!("{} {}", batch.index, words.join(","))
        })
        .collect()
}

/// Promise: A stream has every effect once, in log order.
#[test]
fn only_effects_are_kept_and_all_those_of_an_entry_together() {
    let mut machine = Machine::default();
    let session = open(&mut machine);
    let pairs = Blobs::to_bytes([&b"a"[..], b"1", b"b", b"2", b"a", b"3"]);
    let keys = Blobs::to_bytes([&b"a"[..], b"none", b"b"]);
    let first = Some(RequestId { session, sequence: 1 });
    for command in [
        Command::Write { request: None, op: cas("a", Some("1"), "2") },
        Command::Write { request: None, op: delete("none") },
        Command::Write { request: first, op: increment("n", 5) },
        Command::Write { request: first, op: increment("n", 5) },
        Command::Write { request: None, op: put("text", "x") },
        Command::Write { request: None, op: increment("text", 1) },
        Command::Write {
            request: None,
            op: WriteOp::PutMany { pairs: Blobs::new(&pairs).expect("pairs") },
        },
        Command::Write {
            request: None,
            op: WriteOp::Append { key: b"a", value: b"4", bytes_max: 10 },
        },
        Command::Write {
            request: None,
            op: WriteOp::DeleteMany { keys: Blobs::new(&keys).expect("keys") },
        },
    ] {
        apply(&mut machine, command);
    }
    let noop = Entry { term: 1, index: machine.applied() + 1, payload: Payload::Noop };
    machine.apply(&noop).expect("a no-op");
    assert_eq!(all(&machine), ["4 n=5", "6 text=x", "8 a=1,b=2,a=3", "9 a=34", "10 -a,-b"]);
    assert_eq!(indices(&machine, 9), [9, 10]);
    assert_eq!(indices(&machine, 7), [8, 9, 10], "an index without changes is no gap");
    assert_eq!(indices(&machine, 1000), [0; 0], "nothing of the future");
}

fn changes(machine: &Machine) -> usize {
    let all = machine.store().changes_since(machine.history().first()).expect("from the first on");
    all.map(|batch| batch.changes().count()).sum()
}

const HISTORY_BYTES_MAX: usize = 8 * MIB;

/// A machine whose history may have this much memory.
fn limited() -> Machine {
    let mut machine = Machine::default();
    machine.limit_history(HISTORY_BYTES_MAX);
    machine
}

#[test]
fn the_oldest_go_when_there_are_too_many_and_it_says_so() {
    let mut machine = limited();
    let last = 200_000;
    for number in 1..=last {
        assert_eq!(put_at(&mut machine, "k", number.to_string().as_bytes()), number);
    }
    let history = machine.history();
    let first = history.first();
    // Each takes about 80 bytes.
    assert!((80_000..120_000).contains(&first), "{first}");
    let compacted = machine.store().changes_since(first - 1).err().expect("it is forgotten");
    assert_eq!(compacted.first, first);
    assert!(indices(&machine, first).into_iter().eq(first..=last));
    assert!(machine.history().bytes() <= HISTORY_BYTES_MAX);
    machine.limit_history(MIB);
    assert!(machine.history().first() > first && machine.history().bytes() <= MIB);
}

#[test]
fn the_oldest_go_when_they_are_too_long() {
    let mut machine = limited();
    let value = vec![0; 1024 * 1024];
    for _ in 0..20 {
        put_at(&mut machine, "k", &value);
        assert!(machine.history().bytes() <= HISTORY_BYTES_MAX);
    }
    // Each has its own value and the one before.
    assert_eq!((changes(&machine), machine.history().first()), (3, 18));
}

#[test]
fn a_value_longer_than_all_of_the_history_is_kept_alone() {
    let mut machine = limited();
    put_at(&mut machine, "before", b"1");
    let long = put_at(&mut machine, "k", &vec![0; 2 * HISTORY_BYTES_MAX]);
    assert_eq!(indices(&machine, long), [long]);
    assert_eq!((changes(&machine), machine.history().first()), (1, long));
    let after = put_at(&mut machine, "after", b"1");
    assert_eq!(indices(&machine, after), [after]);
    assert_eq!(machine.history().first(), after);
    assert!(machine.history().bytes() <= 16 * 1024);
}

fn append_at(machine: &mut Machine, key: &str, value: &[u8]) -> Index {
    let op = WriteOp::Append { key: key.as_bytes(), value, bytes_max: u32::MAX };
    apply(machine, Command::Write { request: None, op }).index
}

fn delete_at(machine: &mut Machine, key: &str) -> Index {
    apply(machine, Command::Write { request: None, op: delete(key) }).index
}

/// The lengths of the only key's value, change by change.
fn lengths(machine: &Machine, from: Index) -> Vec<usize> {
    let batches = machine.store().changes_since(from).expect("nothing is forgotten");
    let length = |change: ChangeRef<'_>| match change {
        ChangeRef::Set { value, .. } => value.len(),
        ChangeRef::Deleted { .. } | ChangeRef::Flushed => 0,
    };
    batches.flat_map(|batch| batch.changes().map(length).collect::<Vec<_>>()).collect()
}

const MIB: usize = 1024 * 1024;

/// Promise: A command pays nothing for data that it leaves alone.
#[test]
fn appends_to_a_long_value_are_remembered_without_a_copy_of_it_each() {
    let mut machine = Machine::default();
    put_at(&mut machine, "k", &vec![b'x'; MIB]);
    let first = append_at(&mut machine, "k", b"0");
    for _ in 1..10_000 {
        append_at(&mut machine, "k", b"1");
    }
    assert!(machine.history().bytes() < 3 * MIB, "{}", machine.history().bytes());
    let lengths = lengths(&machine, first);
    assert!(lengths.into_iter().eq((1..=10_000).map(|appended| MIB + appended)));
}

/// Promise: An append to a value changes no earlier reply, snapshot or event.
#[test]
fn a_change_keeps_its_value_after_a_replacement_delete_or_flush() {
    let replace: [fn(&mut Machine) -> usize; 3] = [
        |machine| {
            put_at(machine, "k", b"new");
            3
        },
        |machine| {
            delete_at(machine, "k");
            0
        },
        |machine| {
            apply(machine, Command::Write { request: None, op: WriteOp::Flush });
            0
        },
    ];
    for replace in replace {
        let mut machine = limited();
        put_at(&mut machine, "k", &vec![b'x'; MIB]);
        let first = append_at(&mut machine, "k", b"12");
        let mut expected = vec![MIB + 2];
        for round in 0..3 {
            let then = replace(&mut machine);
            put_at(&mut machine, "k", &vec![b'y'; MIB / 2]);
            append_at(&mut machine, "k", &vec![b'z'; round]);
            expected.extend([then, MIB / 2, MIB / 2 + round]);
        }
        machine.free_some(FreeBudget::of(usize::MAX, usize::MAX));
        assert_eq!(lengths(&machine, first), expected);
        assert!(machine.history().bytes() <= HISTORY_BYTES_MAX);
    }
}

/// Promise: An append to a value changes no earlier reply, snapshot or event.
#[test]
fn buffers_that_only_the_history_holds_count_and_are_forgotten_with_their_changes() {
    let mut machine = limited();
    for round in 0..100 {
        put_at(&mut machine, "k", &vec![b'x'; MIB]);
        append_at(&mut machine, "k", b"1");
        let last = delete_at(&mut machine, "k");
        machine.free_some(FreeBudget::of(usize::MAX, usize::MAX));
        let history = machine.history();
        assert!(history.bytes() <= HISTORY_BYTES_MAX + MIB, "{round}: {}", history.bytes());
        assert!(last - history.first() < 3 * 8, "{round}");
    }
    assert_eq!(machine.store().garbage_items(), 0);
}

/// The appended values would need 2 GB of memory.
/// Promise: An append to a value changes no earlier reply, snapshot or event.
#[test]
fn a_flush_of_more_buffers_than_the_history_may_hold_leaves_none() {
    let mut machine = limited();
    for key in 0..100 {
        put_at(&mut machine, &key.to_string(), &vec![b'x'; MIB / 4]);
        append_at(&mut machine, &key.to_string(), b"1");
    }
    // The history holds this buffer already, and forgets it first.
    delete_at(&mut machine, "0");
    let flushed = apply(&mut machine, Command::Write { request: None, op: WriteOp::Flush }).index;
    let end_turn = |machine: &mut Machine| machine.free_some(raftkv_kv::FreeBudget::of(1, 1));
    end_turn(&mut machine);
    assert!(machine.history().first() < flushed, "streams get the changes of that turn");
    end_turn(&mut machine);
    assert_eq!(
        (machine.history().bytes(), machine.history().first()),
        (16 * 1024, flushed),
        "one page, with the flush"
    );
}

/// A subscriber must not take a part of an entry's changes for all of them.
/// Promise: Gaps are reported, with the index to resume from.
#[test]
fn an_entry_with_more_changes_than_are_kept_leaves_none() {
    let mut machine = limited();
    machine.limit_history(MIB);
    put_at(&mut machine, "before", b"1");
    let keys: Vec<String> = (0..50_000).map(|number| number.to_string()).collect();
    let pairs = Blobs::to_bytes(keys.iter().flat_map(|key| [key.as_bytes(), b""]));
    let op = WriteOp::PutMany { pairs: Blobs::new(&pairs).expect("pairs") };
    let many = apply(&mut machine, Command::Write { request: None, op }).index;
    assert_eq!(machine.store().changes_since(many).err().map(|it| it.first), Some(many + 1));
    assert_eq!((changes(&machine), machine.history().bytes()), (0, 0));
    let after = put_at(&mut machine, "after", b"1");
    assert_eq!(indices(&machine, many + 1), [after]);
}

/// This also holds if its changes began a page, filled some, and pushed others out.
#[test]
fn an_undone_transaction_leaves_no_changes_in_the_history() {
    for (before, filler) in [(0, 10), (3, 10), (3, 9000), (0, 20_000), (20_000, 3000)] {
        let mut machine = Machine::default();
        for _ in 0..before {
            put_at(&mut machine, "before", &[b'x'; 500]);
        }
        let kept = machine.history().first();
        let old = all(&machine);
        let value = vec![b'y'; filler];
        let sets = (0..1000).map(|_| Part::Write(Op::Put(b"k".to_vec(), value.clone())));
        let answers_max = (1000 * STEP_ANSWER_BYTES) as u32;
        let refused = run(&mut machine, &[], answers_max, sets.chain([read(&["k"])]).collect());
        assert_eq!(refused, Outcome::Refused(Refusal::TransactionTooLarge));
        let now = all(&machine);
        assert!(machine.history().first() >= kept);
        assert!(old.ends_with(&now), "{before} before, {filler} bytes each: {now:?}");
        let after = put_at(&mut machine, "after", b"1");
        assert_eq!(indices(&machine, after), [after]);
        assert_eq!(all(&machine).len(), now.len() + 1);
    }
}

/// Promise: Gaps are reported, with the index to resume from.
#[test]
fn after_a_snapshot_it_begins_anew() {
    let mut machine = Machine::default();
    put_at(&mut machine, "a", b"1");
    let last = put_at(&mut machine, "b", b"2");
    machine.begin_snapshot();
    let mut loader = Loader::default();
    loop {
        let (piece, is_last) = machine.snapshot_piece(10);
        loader.feed(&piece).expect("a sound piece");
        if is_last {
            break;
        }
    }
    let mut loaded = loader.finish().expect("all of it");
    assert_eq!((loaded.history().first(), changes(&loaded)), (last + 1, 0));
    let next = put_at(&mut loaded, "c", b"3");
    assert_eq!(all(&loaded), [format!("{next} c=3")]);
    assert!(loaded.store().changes_since(last).is_err());
}

proptest! {
    /// A client that replays all changes has the store, even if it begins in the middle. Each index
    /// comes once, and only if its entry changed something.
    /// Promise: A stream has every effect once, in log order.
    #[test]
    fn a_replay_from_any_index_leads_to_the_store(
        steps in prop::collection::vec(step(), 0..80),
        cut in 0usize..80,
    ) {
        let log = log_of(&steps);
        let cut = cut.min(log.len());
        let mut machine = Machine::default();
        let mut at_cut = Pairs::new();
        for (done, entry) in log.iter().enumerate() {
            if done == cut {
                at_cut = contents(machine.store());
            }
            let before = contents(machine.store());
            machine.apply(entry).expect("a command");
            let changed = indices(&machine, entry.index) == [entry.index];
            prop_assert!(changed || before == contents(machine.store()));
            prop_assert!(!changed || matches!(steps[done], Step::Write(..)));
        }
        if cut == log.len() {
            at_cut = contents(machine.store());
        }
        let mut model = Pairs::new();
        let mut last = 0;
        for batch in machine.store().changes_since(0).expect("from the beginning") {
            prop_assert!(batch.index > last && batch.changes().count() > 0);
            last = batch.index;
            batch.changes().for_each(|change| replay(&mut model, change));
        }
        prop_assert_eq!(&model, &contents(machine.store()));
        for batch in machine.store().changes_since(cut as Index + 1).expect("from there on") {
            batch.changes().for_each(|change| replay(&mut at_cut, change));
        }
        prop_assert_eq!(&at_cut, &contents(machine.store()));
    }
}

#[test]
fn a_change_concerns_those_who_watch_a_prefix_of_its_key() {
    let set = ChangeRef::Set { key: b"app:1", value: b"x" };
    let deleted = ChangeRef::Deleted { key: b"app:1" };
    for (prefix, concerns) in [("", true), ("app:", true), ("app:1", true), ("app:12", false)] {
        let found = [set, deleted].map(|change| change.concerns(prefix.as_bytes()));
        assert_eq!(found, [concerns; 2], "{prefix}");
    }
    assert!(!set.concerns(b"x") && ChangeRef::Flushed.concerns(b"x"));
}

/// Streams and their answers have limits in bytes.
#[test]
fn a_change_is_no_longer_than_it_says_and_not_much_shorter() {
    let (key, value) = (&[b'k'; 1000][..], &[b'v'; 2000][..]);
    for (change, contents) in [
        (ChangeRef::Set { key, value }, 3000),
        (ChangeRef::Deleted { key }, 1000),
        (ChangeRef::Flushed, 0),
    ] {
        let (change, mut bytes): (Change, _) = (change.to_change(), Vec::new());
        change.view().encode(&mut bytes);
        let known = change.cost_bytes();
        assert!(bytes.len() <= known && (contents..contents + 100).contains(&known), "{known}");
    }
}

/// The key, the value, and the value before.
#[test]
fn a_change_takes_little_more_memory_than_its_bytes() {
    let mut machine = Machine::default();
    for round in 0..1000 {
        put_at(&mut machine, &"k".repeat(300), &[b'x'; 100]);
        assert!(machine.history().bytes() <= round * 700 + 2 * 16 * 1024);
    }
}

#[test]
fn a_history_as_long_as_its_limit_is_kept() {
    let mut machine = Machine::default();
    for _ in 0..1000 {
        put_at(&mut machine, "k", &[b'x'; 100]);
    }
    let (first, bytes) = (machine.history().first(), machine.history().bytes());
    machine.limit_history(bytes);
    assert_eq!(machine.history().first(), first);
    machine.limit_history(bytes - 1);
    assert!(machine.history().first() > first);

    let mut machine = Machine::default();
    put_at(&mut machine, "k", &vec![b'x'; MIB / 16]);
    append_at(&mut machine, "k", b"1");
    let deleted = delete_at(&mut machine, "k");
    machine.limit_history(MIB / 16 + 1);
    assert_eq!(indices(&machine, deleted), [deleted], "only the history has the value");
    // As for any long value, the last page stays until there is another.
    put_at(&mut machine, "next", &vec![b'x'; MIB]);
    assert!(machine.store().changes_since(deleted).is_err());
}

#[test]
fn the_memory_of_a_long_change_is_free_once_it_is_forgotten() {
    let mut machine = Machine::default();
    machine.limit_history(MIB / 16);
    put_at(&mut machine, &"k".repeat(MIB), b"1");
    for _ in 0..1000 {
        put_at(&mut machine, "k", &[b'x'; 100]);
    }
    assert!(machine.history().bytes() <= MIB / 16, "{}", machine.history().bytes());
}

#[test]
fn an_undone_transaction_leaves_no_memory_and_no_newest_change() {
    let mut machine = Machine::default();
    put_at(&mut machine, "k", &vec![b'x'; 10_000]);
    let last = append_at(&mut machine, "k", b"1");
    let before = machine.history().bytes();
    let long = Op::Put(b"other".to_vec(), vec![b'y'; 10_000]);
    let writes = [long, Op::Delete(b"k".to_vec())].map(Part::Write);
    let refused = run(&mut machine, &[], 40, writes.into_iter().chain([read(&["k"])]).collect());
    assert_eq!(refused, Outcome::Refused(Refusal::TransactionTooLarge));
    assert_eq!((machine.history().bytes(), machine.newest_change()), (before, last));
    assert_eq!(lengths(&machine, last), [10_001]);
}

/// Its changes had pushed older ones out.
#[test]
fn an_undone_transaction_that_filled_half_the_history_leaves_the_other_half() {
    let mut machine = Machine::default();
    machine.limit_history(2 * MIB);
    for _ in 0..3000 {
        put_at(&mut machine, "before", &[b'x'; 500]);
    }
    let first = machine.history().first();
    let sets = (0..500).map(|_| Part::Write(Op::Put(b"k".to_vec(), vec![b'y'; 1000])));
    let answers_max = (500 * STEP_ANSWER_BYTES) as u32;
    run(&mut machine, &[], answers_max, sets.chain([read(&["k"])]).collect());
    assert!(machine.history().first() > first);
    let left = all(&machine);
    assert!(left.len() > 100 && left.iter().all(|line| line.contains("before=")));
}

#[test]
fn the_limit_stays_with_a_leaders_snapshot_and_in_a_new_cluster() {
    let (mut installed, mut founded) = (Machine::default(), limited());
    installed.free_slowly(limited());
    founded.begin_cluster(1, raftkv_raft::Membership::of_voters([1]).into());
    for mut machine in [installed, founded] {
        for _ in 0..100 {
            put_at(&mut machine, "k", &vec![b'x'; MIB / 4]);
        }
        let bytes = machine.history().bytes();
        assert!((HISTORY_BYTES_MAX - MIB..=HISTORY_BYTES_MAX).contains(&bytes), "{bytes}");
    }
}
