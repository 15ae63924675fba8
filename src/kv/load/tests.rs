use super::*;
use crate::kv::{LARGE_LEVEL, Loader, Machine, VERSIONS_LEVEL};
use crate::raft::{Entry, Membership, Payload};
use std::rc::Rc;

const NEGATIVE: LeaseId = -5_i64 as LeaseId;

fn apply(machine: &mut Machine, payload: Payload) -> Option<Outcome> {
    let entry = Entry { term: 1, index: machine.applied() + 1, payload };
    machine.apply(&entry).expect("a valid entry").map(|executed| executed.outcome)
}

fn machine() -> Machine {
    let mut machine = Machine::default();
    for _ in 0..10 {
        apply(&mut machine, Payload::Noop);
    }
    let membership = Membership { level: VERSIONS_LEVEL, ..Membership::default() };
    apply(&mut machine, Payload::Members(Rc::new(membership)));
    machine
}

fn write(machine: &mut Machine, op: WriteOp<'_>) {
    apply(machine, Payload::Command(Command::Write { request: None, op }.to_bytes().into()));
}

fn accepts(machine: &mut Machine, id: u64, step: LoadStep<'_>) -> bool {
    let command = Load { id, step }.to_bytes();
    assert_eq!(Command::level(&command), LARGE_LEVEL);
    apply(machine, Payload::Command(command.into())) == Some(Outcome::Swapped(true))
}

fn begin(above: Index) -> LoadStep<'static> {
    LoadStep::Begin { above, existing: ExistingKeys::Refuse }
}

fn keys(key: &[u8], stay: Stay) -> LoadStep<'_> {
    LoadStep::Keys(vec![LoadedKey { key, value: b"v", created: 2, modified: 7, version: 3, stay }])
}

fn counts(machine: &Machine, key: &[u8]) -> (Index, Index, u64) {
    let stat = machine.store().stat(key).expect("the key exists");
    (stat.create_revision, stat.mod_revision, stat.version)
}

fn rest_of_snapshot(machine: &mut Machine) -> Machine {
    let mut loader = Loader::default();
    loop {
        let (piece, is_last) = machine.snapshot_piece(64);
        loader.feed(&piece).expect("a valid piece");
        if is_last {
            return loader.finish().expect("a whole snapshot");
        }
    }
}

fn reloaded(machine: &mut Machine) -> Machine {
    machine.begin_snapshot();
    rest_of_snapshot(machine)
}

#[test]
fn keys_keep_their_revisions_and_later_writes_get_higher_ones() {
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, begin(5_000_000_000)));
    let lease = LoadedLease { id: NEGATIVE, ttl_ms: 9000, left_ms: 1000 };
    assert!(accepts(&mut machine, 1, LoadStep::Leases(vec![lease])));
    assert!(accepts(&mut machine, 1, keys(b"k", Stay::with_lease(NEGATIVE))));
    let mut machine = reloaded(&mut machine);
    assert!(machine.is_incomplete());
    assert!(accepts(&mut machine, 1, LoadStep::Finish { above: 6_000_000_000 }));
    let mut machine = reloaded(&mut machine);
    assert!(!machine.is_incomplete());
    assert_eq!((machine.store().revision(), machine.level()), (6_000_000_001, LARGE_LEVEL));
    assert_eq!(counts(&machine, b"k"), (2, 7, 3));
    assert_eq!(machine.store().lease_of(b"k"), Some(NEGATIVE));
    write(&mut machine, WriteOp::Put { key: b"k", value: b"w" });
    assert_eq!(counts(&reloaded(&mut machine), b"k"), (2, 6_000_000_002, 4));
    assert!(machine.store().changes_since(7).is_err());
}

#[test]
fn a_cluster_that_is_further_keeps_its_revisions_and_its_level() {
    let mut machine = machine();
    for step in [begin(7), keys(b"k", Stay::FOREVER), LoadStep::Finish { above: 7 }] {
        assert!(accepts(&mut machine, 1, step));
    }
    assert_eq!((machine.store().revision(), machine.level()), (machine.applied(), VERSIONS_LEVEL));
    assert_eq!(counts(&machine, b"k"), (2, 7, 3), "although it is older than the level");
}

#[test]
fn an_interrupted_load_is_repeated_unless_that_would_lose_a_write() {
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, begin(100)));
    assert!(accepts(&mut machine, 1, keys(b"first", Stay::FOREVER)));
    assert!(accepts(&mut machine, 1, begin(100)) && machine.store().len() == 1, "a retry");
    assert!(accepts(&mut machine, 2, begin(100)) && machine.store().is_empty());
    assert!(!accepts(&mut machine, 1, keys(b"late", Stay::FOREVER)));
    assert!(!accepts(&mut machine, 1, LoadStep::Finish { above: 100 }));

    write(&mut machine, WriteOp::Put { key: b"k", value: b"of a client" });
    assert!(accepts(&mut machine, 2, keys(b"k", Stay::FOREVER)));
    assert_eq!(machine.store().get(b"k").as_deref(), Some(&b"of a client"[..]));
    assert!(!accepts(&mut reloaded(&mut machine), 3, begin(100)));
    for (id, existing, keys) in [(3, ExistingKeys::Resume, 1), (4, ExistingKeys::Replace, 0)] {
        assert!(accepts(&mut machine, id, LoadStep::Begin { above: 100, existing }));
        assert_eq!(machine.store().len(), keys);
    }
    write(&mut machine, WriteOp::Flush);
    assert!(!machine.is_incomplete());
}

/// A snapshot tells newer keys by their revisions, and those of loaded keys are old.
#[test]
fn a_snapshot_leaves_out_keys_that_are_loaded_while_it_is_taken() {
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, begin(100)));
    assert!(accepts(&mut machine, 1, keys(b"a", Stay::FOREVER)));
    let digest = machine.digest();
    machine.begin_snapshot();
    assert!(accepts(&mut machine, 1, keys(b"b", Stay::FOREVER)));
    assert!(accepts(&mut machine, 1, keys(b"c", Stay::FOREVER)));
    write(&mut machine, WriteOp::Put { key: b"c", value: b"changed" });
    assert_eq!(rest_of_snapshot(&mut machine).digest(), digest);
}

#[test]
fn a_key_from_the_future_is_refused() {
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, begin(0)));
    let stay = Stay::FOREVER;
    let key = LoadedKey { key: b"k", value: b"", created: 1, modified: 100, version: 1, stay };
    assert!(!accepts(&mut machine, 1, LoadStep::Keys(vec![key])));
}

#[test]
fn a_new_cluster_begins_above_the_revision_without_an_offset() {
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, LoadStep::Raise { above: 1000 }));
    let membership = Rc::clone(machine.membership());
    machine.begin_cluster(machine.applied_revision() + 10, membership);
    assert_eq!((machine.applied(), machine.applied_revision()), (1011, 1011));
    assert_eq!(machine.level(), VERSIONS_LEVEL);
}

/// An observer of an election watches from the revision in the header of a read, not from the next one.
#[test]
fn a_watch_can_begin_at_the_first_revision_after_a_load_and_in_a_new_cluster() {
    let has_present_events = |machine: &mut Machine| {
        let revision = machine.store().revision();
        [&reloaded(machine), &*machine].map(|it| it.store().events_since(revision).is_ok())
    };
    let mut machine = machine();
    assert!(accepts(&mut machine, 1, begin(100)));
    assert!(accepts(&mut machine, 1, keys(b"k", Stay::FOREVER)));
    assert_eq!(has_present_events(&mut machine), [false; 2], "the loaded key is no event");
    assert!(accepts(&mut machine, 1, LoadStep::Finish { above: 0 }));
    assert_eq!(has_present_events(&mut machine), [true; 2]);
    let membership = Rc::clone(machine.membership());
    machine.begin_cluster(machine.applied_revision() + 10, membership);
    assert_eq!(has_present_events(&mut machine), [true; 2]);
}
