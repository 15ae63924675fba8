//! Transactions that watch a missing key since a log index.

use super::snapshots::{load, take};
use super::versions::{agree, write};
use super::*;

/// The length of the ring of creations decides the results of entries.
const CREATIONS: usize = 65_536;

fn at_level(level: u16) -> Machine {
    let mut machine = Machine::default();
    agree(&mut machine, level);
    machine
}

fn snapshot(machine: &mut Machine) -> Vec<u8> {
    machine.begin_snapshot();
    take(machine, 1 << 20)
}

fn restarted(machine: &mut Machine) -> Machine {
    load(&snapshot(machine), 100_000).expect("it was just taken")
}

fn transact(machine: &mut Machine, together: Together) -> Outcome {
    let op = Op::Transaction(1, together);
    apply(machine, Command::Write { request: None, op: op.as_write() }).outcome
}

fn is_done(machine: &mut Machine, key: &str, version: Index) -> bool {
    let watching = Together::new(vec![(key.into(), version)], 1000, Vec::new());
    transact(machine, watching) != Outcome::Transaction(None)
}

fn absent_now(machine: &Machine) -> Index {
    (1 << 63) + machine.applied()
}

fn create_and_delete(machine: &mut Machine, numbers: std::ops::Range<usize>) {
    let keys = Vec::from_iter(numbers.map(|number| number.to_string()));
    let pairs = Blobs::to_bytes(keys.iter().flat_map(|key| [key.as_bytes(), b"v"]));
    write(machine, Op::PutMany(pairs).as_write());
    write(machine, Op::Flush.as_write());
}

#[test]
fn other_keys_abort_nothing_until_the_ring_is_full_also_after_a_snapshot() {
    let mut machine = at_level(14);
    let first = absent_now(&machine);
    create_and_delete(&mut machine, 0..1);
    let second = absent_now(&machine);
    for start in (1..CREATIONS).step_by(4369) {
        create_and_delete(&mut machine, start..start + 4369);
    }
    let mut machines = [restarted(&mut machine), machine];
    for machine in &mut machines {
        assert!((0..100).all(|it| is_done(machine, &format!("other:{it}"), first)));
        assert!(!is_done(machine, "0", first) && is_done(machine, "0", second));
        assert!(!is_done(machine, "65535", second));
        write(machine, put("one more", "v"));
        assert!(!is_done(machine, "other", first) && is_done(machine, "other", second));
        assert!(!is_done(machine, "one more", absent_now(machine)), "it exists");
        assert!(!is_done(machine, "other", Index::MAX));
    }
    let [one, other] = machines.each_mut().map(snapshot);
    assert!(one == other);
}

#[test]
fn a_transaction_that_is_undone_has_created_nothing() {
    let mut machine = at_level(14);
    let since = absent_now(&machine);
    let parts = vec![
        Part::Write(Op::Put(b"k".into(), vec![b'v'; 1000])),
        Part::Read(ReadOp::Values(vec![b"k".as_slice().into()])),
    ];
    let outcome = transact(&mut machine, Together::new(Vec::new(), 100, parts));
    assert!(matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    assert!(is_done(&mut machine, "k", since));
}

#[test]
fn no_entry_and_no_snapshot_depends_on_the_creations_of_level_13() {
    let mut machine = at_level(14);
    create_and_delete(&mut machine, 0..1000);
    let with_creations = snapshot(&mut machine).len();
    agree(&mut machine, 13);
    assert_eq!(with_creations - snapshot(&mut machine).len(), 12 + 1000 * 12);
    let since = absent_now(&machine);
    create_and_delete(&mut machine, 0..1);
    let mut machines = [restarted(&mut machine), machine];
    for machine in &mut machines {
        assert!(!is_done(machine, "other", since) && is_done(machine, "0", 0));
        agree(machine, 14);
        assert!(!is_done(machine, "other", since));
        assert!(is_done(machine, "other", absent_now(machine)));
    }
    let [one, other] = machines.each_mut().map(snapshot);
    assert_eq!(one, other);
}
