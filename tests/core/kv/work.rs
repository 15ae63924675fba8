//! What it costs to apply an entry. The cost does not depend on what the entry leaves alone, and the
//! leader knows it before.

use super::transactions::{read, write};
use super::*;
use raftkv_kv::{FreeBudget, Needs};

const MIB: usize = 1024 * 1024;

/// The work that it takes to apply this.
fn work_of(machine: &mut Machine, op: WriteOp<'_>) -> u64 {
    let before = machine.store().work();
    apply(machine, Command::Write { request: None, op });
    machine.store().work() - before
}

fn with_long_value(key: &str) -> Machine {
    let mut machine = Machine::default();
    work_of(&mut machine, WriteOp::Put { key: key.as_bytes(), value: &vec![b'7'; MIB] });
    machine
}

fn append<'a>(key: &'a str, value: &'a [u8]) -> WriteOp<'a> {
    WriteOp::Append { key: key.as_bytes(), value, bytes_max: u32::MAX }
}

fn expire(key: &str, expiry: Expiry) -> WriteOp<'_> {
    let (key, condition) = (key.as_bytes(), TimeCondition::Always);
    WriteOp::Timed { stamp: 1, op: TimedOp::Expire { key, expiry, condition, get: true } }
}

/// Promise: A command pays nothing for data that it leaves alone.
#[test]
fn a_command_costs_nothing_for_the_length_of_a_value_that_it_does_not_change() {
    let mut machine = with_long_value("k");
    let short = work_of(&mut machine, put("short", "7"));
    for op in [
        expire("k", Expiry::After(1000)),
        expire("k", Expiry::Never),
        increment("k", 1),
        cas("k", Some("7"), "8"),
        WriteOp::Remove { key: b"k", expected: Some(b"7"), get: true },
        WriteOp::Set { key: b"k", value: b"7", condition: Condition::Absent, get: true },
        append("k", b""),
    ] {
        let first = work_of(&mut machine, op);
        let again = work_of(&mut machine, op);
        assert!(again <= 2 * short, "{op:?}: {first}, then {again}; a short SET: {short}");
    }
    assert!(work_of(&mut machine, delete("k")) <= 2 * short);
}

/// Promise: A command pays nothing for data that it leaves alone.
#[test]
fn an_append_to_a_long_value_costs_what_it_adds() {
    let mut machine = with_long_value("k");
    let first = work_of(&mut machine, append("k", b"x"));
    let next = work_of(&mut machine, append("k", b"x"));
    assert!(first > 100 * next, "{first}, then {next}");
}

/// Promise: A turn does bounded work.
#[test]
fn old_values_are_freed_in_parts() {
    let mut machine = Machine::default();
    let value = vec![b'x'; MIB];
    for key in ["a", "b", "c", "d"] {
        work_of(&mut machine, WriteOp::Put { key: key.as_bytes(), value: &value });
    }
    machine.begin_snapshot();
    work_of(&mut machine, delete("a"));
    work_of(&mut machine, put("b", "short"));
    work_of(&mut machine, put("short", "1"));
    work_of(&mut machine, delete("short"));
    let garbage = |machine: &Machine| {
        (machine.store().garbage_items(), machine.store().garbage_bytes() / MIB)
    };
    assert_eq!(garbage(&machine), (2, 2), "a short value is freed at once");
    machine.free_some(FreeBudget::of(10, 1));
    assert_eq!(garbage(&machine), (1, 1), "one may go beyond the budget");
    machine.free_some(FreeBudget::of(1, usize::MAX));
    assert_eq!(garbage(&machine), (0, 0));
    machine.abandon_snapshot();
    assert_eq!(machine.store().garbage_items(), 2, "a and b as they were");
    machine.free_some(FreeBudget::of(1, usize::MAX));
    assert_eq!(machine.store().garbage_items(), 1);
}

/// Promise: A command too expensive to apply is refused before it is proposed.
#[test]
fn a_transaction_keeps_each_value_once_however_often_it_changes_it() {
    let mut machine = with_long_value("k");
    let steps = || (0..1500).map(|_| write("k", "x")).chain((0..1500).map(|_| appended("k")));
    let op = Op::Transaction(0, Together::new(Vec::new(), u32::MAX, steps().collect()));
    let needs = command(&op).needs(machine.store());
    assert!(needs.copies <= MIB, "{needs:?}");
    let op = Op::Transaction(0, Together::new(Vec::new(), 1, vec![appended("k"), appended("k")]));
    let before = machine.store().digest();
    apply(&mut machine, command(&op));
    assert_eq!(machine.store().digest(), before, "it was taken back");
}

/// Promise: A command too expensive to apply is refused before it is proposed.
#[test]
fn a_transaction_is_charged_for_every_long_value_that_it_appends_to() {
    let mut machine = Machine::default();
    let keys: Vec<String> = (0..10).map(|key| key.to_string()).collect();
    for key in &keys {
        work_of(&mut machine, WriteOp::Put { key: key.as_bytes(), value: &vec![b'x'; MIB] });
    }
    let steps = keys.iter().flat_map(|key| [appended(key), appended(key)]).collect();
    let op = Op::Transaction(0, Together::new(Vec::new(), u32::MAX, steps));
    let (needs, without_values) =
        (command(&op).needs(machine.store()), command(&op).needs(Machine::default().store()));
    assert_eq!((needs.work - without_values.work, needs.copies), (10 * MIB as u64 / 4, 0));
}

/// Promise: Searches inside transactions are metered too.
#[test]
fn the_cost_of_searches_in_a_transaction_is_known_before() {
    let mut machine = Machine::default();
    for key in 0..10_000 {
        work_of(&mut machine, put(&format!("key-{key}"), "v"));
    }
    let search = || {
        Part::Read(ReadOp::Range(raftkv_kv::Range {
            start: b"".as_slice().into(),
            end: None,
            reverse: false,
            pattern: Some(b"*z".as_slice().into()),
            with_values: false,
            keys_max: 1024,
            partial: false,
        }))
    };
    let op = |count| {
        let steps = (0..count).map(|_| search()).collect();
        Op::Transaction(0, Together::new(Vec::new(), 64, steps))
    };
    let needs: Vec<u64> =
        [1, 2].map(|count| command(&op(count)).needs(machine.store()).work).into();
    assert!(needs[0] > 10_000 * 32 && needs[1] > needs[0] * 19 / 10, "{needs:?}");
    let mut first = u64::MAX / 3;
    for (count, known) in (1..).zip(&needs) {
        let before = machine.store().work();
        apply(&mut machine, command(&op(count)));
        let cost = machine.store().work() - before;
        assert!(cost > count * 10_000 * 32 && cost <= *known, "{cost} of {needs:?}");
        assert!(cost < 3 * first, "two cost twice as much as one");
        first = cost;
    }
}

/// If an estimate were too high, the leader would refuse what every node can do.
#[test]
fn the_estimate_is_not_far_above_the_cost() {
    let mut machine = Machine::default();
    let long = vec![b'x'; 40_000];
    let keys: Vec<Vec<u8>> = (b'a'..=b'j').map(|letter| vec![letter; 1000]).collect();
    let pairs = Blobs::to_bytes(keys.iter().flat_map(|key| [&key[..], &long[..]]));
    let names = Blobs::to_bytes(keys.iter().map(Vec::as_slice));
    let short = Blobs::to_bytes((0..200_u8).map(|_| &b"s"[..]));
    let name = "n".repeat(1000);
    let steps = vec![write("t", "x"), read(&["t"]), read(&["t", "u"]), appended("t")];
    let together = Op::Transaction(1, Together::new(vec![(b"t".to_vec(), 0)], u32::MAX, steps));
    let until = |key| Op::SetUntil(1, vec![key], b"x".to_vec(), When::Always, false, Expiry::At(5));
    let expiring = [until(1), until(2), until(3), until(4)];
    let changes = [
        WriteOp::PutMany { pairs: blobs(&pairs) },
        WriteOp::Put { key: &keys[0], value: &long },
        WriteOp::Append { key: &keys[0], value: &long, bytes_max: u32::MAX },
        WriteOp::Delete { key: &keys[0] },
        WriteOp::DeleteMany { keys: blobs(&names) },
        WriteOp::PutMany { pairs: blobs(&short) },
        increment("n", 1),
        increment(&name, i64::MIN),
        together.as_write(),
    ];
    let expires = Op::RemoveExpired(9, 4);
    let expiring = expiring.iter().chain([&expires]).map(Op::as_write);
    for op in changes.into_iter().chain(expiring) {
        let Needs { work, .. } = Command::Write { request: None, op }.needs(machine.store());
        let cost = work_of(&mut machine, op);
        assert!(cost <= work && work <= 2 * cost, "{op:?} cost {cost}, the estimate was {work}");
    }
}

fn appended(key: &str) -> Part {
    Part::Write(Op::Append(key.into(), b"x".to_vec(), u32::MAX))
}

fn command(op: &Op) -> Command<'_> {
    Command::Write { request: None, op: op.as_write() }
}

proptest! {
    /// Whatever happened before, and even if a snapshot or an answer shares the values.
    /// Promise: A command too expensive to apply is refused before it is proposed.
    #[test]
    fn no_entry_costs_more_than_its_estimate(
        ops in prop::collection::vec((op(), any::<bool>()), 1..60),
    ) {
        let mut machine = Machine::default();
        let mut answers = Vec::new();
        for (op, is_snapshot_begun) in ops {
            if is_snapshot_begun {
                machine.begin_snapshot();
            }
            let Needs { work, .. } = command(&op).needs(machine.store());
            let before = machine.store().work();
            answers.push(apply(&mut machine, command(&op)));
            let cost = machine.store().work() - before;
            // If a transaction is undone, its work counts twice.
            prop_assert!(cost <= 2 * work, "{:?} cost {}, known was {}", op, cost, work);
        }
    }
}

/// Promise: An append to a value changes no earlier reply, snapshot or event.
#[test]
fn a_read_of_a_value_that_grows_is_not_touched_by_the_next_append() {
    let mut machine = with_long_value("k");
    work_of(&mut machine, append("k", b"1"));
    let answer = machine.store().get(b"k").expect("it is there");
    work_of(&mut machine, append("k", b"2"));
    assert_eq!((answer.len(), answer.last()), (MIB + 1, Some(&b'1')));
    let Outcome::Transaction(Some(outcomes)) = super::transactions::run(
        &mut machine,
        &[],
        u32::MAX,
        vec![read(&["k"]), appended("k"), read(&["k"])],
    ) else {
        panic!("it is carried out")
    };
    let lengths: Vec<usize> = outcomes
        .iter()
        .filter_map(|outcome| match outcome {
            StepOutcome::Found(Found::Values(values)) => values[0].as_deref().map(<[u8]>::len),
            _ => None,
        })
        .collect();
    assert_eq!(lengths, [MIB + 2, MIB + 3]);
}

/// Each key takes 32 steps, and the product of both lengths if there is a pattern.
#[test]
fn the_estimate_of_a_search_is_little_more_than_its_steps() {
    let mut machine = Machine::default();
    for number in 0..1000 {
        work_of(&mut machine, put(&format!("{number:060}"), "1"));
    }
    let search = |pattern: Option<&[u8]>, keys_max| {
        ReadOp::Range(raftkv_kv::Range {
            start: b""[..].into(),
            end: None,
            reverse: false,
            pattern: pattern.map(Into::into),
            with_values: false,
            keys_max,
            partial: false,
        })
    };
    for (op, steps) in [
        (search(None, 100), 100 * 32),
        (search(None, 5000), 1000 * 32),
        (search(Some(b"*123456789"), 5000), 1000 * (32 + 60 * 10)),
    ] {
        let known = op.search_work(machine.store());
        let mut budget = raftkv_kv::Budget::of(1_000_000);
        op.carry_out(machine.store(), &mut budget, 0, 0).expect("it is not too much");
        assert_eq!(budget.worked(), steps);
        assert!(steps <= known && known <= steps * 11 / 10, "{steps}, the estimate was {known}");
    }
}

#[test]
fn what_abandoned_snapshots_and_flushes_have_held_is_freed() {
    let mut machine = Machine::default();
    for value in ["1", "2", "3"] {
        work_of(&mut machine, put("a", value));
        machine.begin_snapshot();
        work_of(&mut machine, put("a", "new"));
    }
    machine.abandon_snapshot();
    let until = Op::SetUntil(1, b"b".into(), b"1".to_vec(), When::Always, false, Expiry::At(50));
    work_of(&mut machine, until.as_write());
    work_of(&mut machine, WriteOp::Flush);
    // Three old ones, and two that were flushed.
    assert_eq!(machine.store().garbage_items(), 5);
    machine.free_some(FreeBudget::of(100, usize::MAX));
    assert_eq!(machine.store().garbage_items(), 0);
}

/// It cannot fail half way, so nothing keeps the old value.
#[test]
fn a_transaction_of_one_append_copies_nothing() {
    let mut machine = with_long_value("k");
    work_of(&mut machine, append("k", b"1"));
    let before = machine.store().work();
    super::transactions::run(&mut machine, &[], u32::MAX, vec![appended("k")]);
    assert!(machine.store().work() - before < 2000);
}

#[test]
fn the_estimate_counts_a_first_append_as_one_pass_and_a_search_with_the_key_after_its_last() {
    let mut machine = with_long_value("k");
    let needs =
        |key| Command::Write { request: None, op: append(key, b"x") }.needs(machine.store());
    assert_eq!(needs("k").work - needs("n").work, MIB as u64 / 4);
    for key in ["a", "b", "c"] {
        work_of(&mut machine, put(key, "1"));
    }
    let search = ReadOp::Range(raftkv_kv::Range {
        start: b""[..].into(),
        end: None,
        reverse: false,
        pattern: None,
        with_values: false,
        keys_max: 2,
        partial: true,
    });
    assert_eq!(search.search_work(machine.store()), 3 * 32);
}

#[test]
fn old_values_of_a_replaced_state_count_until_they_are_freed() {
    let [mut new, old] = [(); 2].map(|()| {
        let mut machine = with_long_value("k");
        work_of(&mut machine, delete("k"));
        machine
    });
    new.free_slowly(old);
    assert_eq!(new.store().garbage_bytes(), 2 * MIB);
    new.free_some(FreeBudget::of(100, usize::MAX));
    assert_eq!(new.store().garbage_bytes(), 0);
}

#[test]
fn an_old_value_waits_to_be_freed_from_four_kib_on() {
    for (bytes, waiting) in [(4095, 0), (4096, 1)] {
        let mut machine = Machine::default();
        work_of(&mut machine, put("k", &"x".repeat(bytes)));
        work_of(&mut machine, delete("k"));
        assert_eq!(machine.store().garbage_items(), waiting, "{bytes} bytes");
    }
}
