//! Each feature level keeps all that its release showed: outcomes, digests, revisions, events, pages
//! of `SCAN`, the order within collections, and the bytes of snapshots.
//!
//! The recordings are in `tests/core/kv/pinned/`, with those of the earlier levels. The replay is here
//! because events and the entries from level 8 on are private to the crate.
//!
//! A recording is a sequence of steps: the kind `u8`, an encoded input `blob`, and a hash `u32` of each
//! observation. So the generator may change, and the recording stays valid.

mod allowances;
mod recorder;

use super::{load, snapshot};
use crate::{
    Budget, ChangeRef, CollectionEffect, EventClass, FeatureLevel, History, LEVEL_8, LEVEL_9,
    LEVEL_10, LEVEL_11, LEVEL_12, LEVEL_13, Machine, ReadOp,
};
use raftkv_raft::{Entry, Index, Membership, Payload};
use raftkv_util::codec::{Reader, put_blob, put_u8, put_u32, put_u64};
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/core/kv/pinned");

/// The commit of each release that has recordings, and its feature level.
const RELEASES: [(&str, FeatureLevel); 6] = [
    ("2287239b", LEVEL_8),
    ("54a2f5e4", LEVEL_9),
    ("c4fad7ad", LEVEL_10),
    ("6cdf30f8", LEVEL_11),
    ("9b733330", LEVEL_12),
    ("bf263c0a", LEVEL_13),
];
/// New recordings are those of the newest release.
const RECORDED_LEVEL: FeatureLevel = RELEASES[RELEASES.len() - 1].1;

/// The step replaces the machine with an empty one of the same level.
const RESET: u8 = 0;
const ENTRY: u8 = 1;
const READ: u8 = 2;
const SNAPSHOT: u8 = 3;
/// The members agree on another level.
const LEVEL: u8 = 4;

/// Each node keeps its own history, whose bytes depend on the snapshots that the node has loaded.
const WITH_HISTORY: &str = "snapshot with history";

/// What was observed, and its bytes.
type Observation = (&'static str, Vec<u8>);

fn hash(bytes: &[u8]) -> u32 {
    xxh3_64(bytes) as u32
}

pub(super) fn machine_at(level: FeatureLevel) -> Machine {
    let mut machine = Machine::default();
    agree(&mut machine, level);
    machine
}

fn agree(machine: &mut Machine, level: FeatureLevel) {
    let payload = Payload::Members(Rc::new(Membership { level, ..Membership::default() }));
    let index = machine.applied() + 1;
    machine.apply(&Entry { term: 1, index, payload }).expect("the level is known");
}

fn observe(machine: &mut Machine, kind: u8, input: &[u8]) -> Vec<Observation> {
    match kind {
        RESET => {
            *machine = machine_at(machine.membership().level);
            Vec::new()
        }
        LEVEL => {
            agree(machine, FeatureLevel::from_be_bytes(input.try_into().expect("a level")));
            vec![("digest", machine.digest().to_be_bytes().into())]
        }
        ENTRY => observe_entry(machine, input),
        READ => {
            let read = ReadOp::read(&mut Reader::new(input)).expect("the release has encoded it");
            let (budget, mut bytes) = (&mut Budget::of(1 << 24), Vec::new());
            let found = read.carry_out(machine.store(), budget, 0, machine.clock_ms());
            found.expect("the budget is enough").encode(&mut bytes);
            vec![("result", bytes)]
        }
        SNAPSHOT => {
            let whole = snapshot(machine);
            let loaded = load(whole.chunks(1000)).expect("it is whole");
            let state = snapshot(&mut loaded.with_history(History::default()));
            vec![("snapshot", state), (WITH_HISTORY, whole)]
        }
        _ => panic!("there is no step of kind {kind}"),
    }
}

fn observe_entry(machine: &mut Machine, command: &[u8]) -> Vec<Observation> {
    machine.take_events(true);
    let (index, payload) = (machine.applied() + 1, Payload::Command(command.into()));
    let executed = machine.apply(&Entry { term: 1, index, payload }).expect("a release's entry");
    let mut outcome = Vec::new();
    if let Some(executed) = executed {
        put_u64(&mut outcome, executed.index);
        executed.outcome.encode(&mut outcome);
    }
    let state = format!("{} {}", machine.digest(), machine.store().revision());
    vec![
        ("outcome", outcome),
        ("digest and revision", state.into_bytes()),
        ("notifications", notifications(machine)),
        ("changes and etcd's events", changes(machine, machine.applied_revision())),
    ]
}

fn notifications(machine: &mut Machine) -> Vec<u8> {
    let mut bytes = Vec::new();
    for event in machine.take_events(true).expect("they fit") {
        let class = match event.class {
            EventClass::Generic => "generic",
            EventClass::Of(key_type) => key_type.name(),
            EventClass::Expired => "expired",
            EventClass::Evicted => "evicted",
            EventClass::New => "new",
            EventClass::Flushed => "flushed",
            EventClass::Unnamed => "unnamed",
        };
        bytes.extend(format!("{} {} {class} {}", event.index, event.db, event.name).bytes());
        put_blob(&mut bytes, &event.key);
    }
    bytes
}

fn changes(machine: &Machine, revision: Index) -> Vec<u8> {
    let (store, mut bytes) = (machine.store(), Vec::new());
    for event in store.events_since(revision).into_iter().flatten() {
        event.encode(true, &mut bytes);
    }
    for change in store.changes_since(revision).into_iter().flatten().flat_map(|it| it.changes()) {
        let words: &[&[u8]] = match change {
            ChangeRef::Set { key, value } => &[b"set", key, value],
            ChangeRef::Deleted { key } => &[b"deleted", key],
            ChangeRef::Flushed => &[b"flushed"],
        };
        words.iter().for_each(|word| put_blob(&mut bytes, word));
    }
    for change in machine.history().collection_changes(revision) {
        let effect = match change.effect {
            CollectionEffect::Changed => b'c',
            CollectionEffect::Deleted => b'd',
            CollectionEffect::Flushed => b'f',
        };
        put_u8(&mut bytes, effect);
        put_u32(&mut bytes, change.after);
        put_blob(&mut bytes, &change.key);
    }
    bytes
}

/// Calls `after_step` with the kind of each step that has given the recorded results.
fn replay(
    commit: &str,
    level: FeatureLevel,
    ignored: &[&str],
    mut after_step: impl FnMut(&mut Machine, u8),
) {
    let file = std::fs::read(format!("{DIRECTORY}/{commit}.entries")).expect("the fixture");
    let (mut reader, mut machine, mut steps) = (Reader::new(&file), machine_at(level), 0);
    while let Ok(kind) = reader.u8("kind") {
        let input = reader.blob("input").expect("the fixture is whole");
        for (what, bytes) in observe(&mut machine, kind, input) {
            assert!(
                Ok(hash(&bytes)) == reader.u32("hash") || ignored.contains(&what),
                "{commit}, step {steps}, {}: other {what}: {}",
                input.escape_ascii(),
                bytes[..bytes.len().min(2000)].escape_ascii()
            );
        }
        after_step(&mut machine, kind);
        steps += 1;
    }
    assert!(steps > 9000, "only {steps} steps");
}

#[test]
fn the_entries_of_each_release_keep_their_results() {
    for (commit, level) in RELEASES {
        replay(commit, level, &[], |_, _| ());
    }
}

#[test]
fn they_keep_them_at_a_node_that_loads_snapshots_and_pauses_often() {
    for (commit, level) in RELEASES {
        replay(commit, level, &[WITH_HISTORY], |machine, kind| {
            if kind == SNAPSHOT {
                *machine = load(snapshot(machine).chunks(1000)).expect("it is whole");
                machine.limit_entry_work(1000);
            }
        });
    }
}

/// Run it in a checkout of the release, and name the files after that. Earlier files never change.
#[test]
#[ignore = "writes the entries of a new release: see CONTRIBUTING.md"]
fn written_anew() {
    for (name, bytes) in [("entries", recorder::record()), ("allowances", allowances::record())] {
        std::fs::write(format!("{DIRECTORY}/new.{name}"), bytes).expect("it is writable");
    }
}
