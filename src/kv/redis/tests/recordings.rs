//! A leader that installs a recording is like a follower that executes the entry.

use super::{ANSWER_BYTES, ENTRY_MS, KEYS, Line, any_line, encode, snapshot, with_op, with_words};
use crate::entry::op::{Op, Ops};
use crate::machine::recordings::Recordings;
use crate::redis::{Bounds, Invocation, RedisOp, Writing};
use crate::{
    Command, EntryMoment, Key, Machine, NEWEST_LEVEL, Outcome, RecordedEntry, Stamp, StepBuffer,
    Store, TimedOp, Transaction, WatchedBuffer, WriteOp, WrittenKey,
};
use raftkv_raft::{Bytes, Entry, Index, Membership, Payload, Position};
use std::collections::BTreeSet;

/// No entry has so much work, so it shows that a recording was installed.
const MARKED_WORK: u64 = 1 << 40;

fn new_machine() -> Machine {
    let (mut machine, members) =
        (Machine::default(), Membership { level: NEWEST_LEVEL, ..Membership::default() });
    machine.apply(&Entry { term: 1, index: 1, payload: Payload::Members(members.into()) }).unwrap();
    machine
}

/// The entry of a script with these commands.
fn script_entry(lines: &[Line], index: Index) -> Entry {
    let (watched, mut steps, now_ms) =
        (WatchedBuffer::default(), StepBuffer::default(), index * ENTRY_MS);
    for (seed, line @ (db, text)) in (0..).zip(lines) {
        if text == "PUBLISH" {
            steps.push(&RedisOp::to_publish(b"channel", b"message").into());
        } else if text.starts_with(char::is_uppercase) {
            with_op(line, |op| steps.push(&op.into()));
        } else {
            with_words(text, |it| {
                let command = Writing::Command(Invocation { moment: Some((now_ms, seed)), ..it });
                steps.push(&RedisOp::to_write(*db, command).into());
            });
        }
    }
    let (watched, steps, answer_bytes_max) = (watched.watched(), steps.steps(), ANSWER_BYTES);
    let op = TimedOp::Transaction(Transaction { watched, answer_bytes_max, steps, reply: None });
    let mut bytes: Bytes = encode(WriteOp::Timed { stamp: 0, op }).into();
    let stamp = Stamp { now_ms, allowance_bytes: Some(Stamp::MEASURED_BYTES) };
    Command::stamp(&mut bytes, stamp.encode());
    Entry { term: 1, index, payload: Payload::Command(bytes) }
}

/// Executes the entry on a scratch that has adopted all keys that it may use.
fn record(store: &Store, entry: &Entry) -> Option<Box<RecordedEntry>> {
    let Payload::Command(bytes) = &entry.payload else { unreachable!() };
    let Ok(Command::Write { op, .. }) = Command::decode(bytes) else { unreachable!() };
    let (mut scratch, mut names) = (Store::recording_scratch(), BTreeSet::<Key>::new());
    scratch.set_agreed_level(store.agreed_level());
    scratch.begin_recording(store);
    op.ops().for_each_step(|step| match step.op {
        Op::Command(it) => names.extend(it.keys().into_iter().map(Key::from)),
        op => op.for_each_key(|used| _ = names.insert(used.key.into())),
    });
    for (_, database) in store.databases() {
        names.extend(database.keys_of_all_types(b"", None).map(|(key, _)| Key::from(key)));
    }
    let keys = || [0, 2].into_iter().flat_map(|db| names.iter().map(move |key| (db, key)));
    for (db, key) in keys() {
        let held = store.database(db).map_or(crate::Held::NOTHING, |it| it.held(key));
        scratch.database_mut(db).adopt_held(key, held);
    }
    let (at, mut steps, mut reply) =
        (EntryMoment { index: 1 << 62, now_ms: entry.index * ENTRY_MS }, 0, None);
    op.ops().for_each_step(|step| {
        reply = scratch.apply_ops(&Ops::One(*step), at).as_reply().map(<[u8]>::to_vec);
        steps += 1;
    });
    let mut written = Vec::new();
    for (db, key) in keys() {
        let held = scratch.database_mut(db).take_held(key);
        if held.modified() != store.database(db).map_or(0, |it| it.modified(key)) {
            written.push(WrittenKey { db, key: key.clone(), held, own_bytes: 0 });
        }
    }
    let recording = scratch.end_recording(&written, MARKED_WORK)?;
    Some(Box::new(RecordedEntry {
        recording,
        now_ms: at.now_ms,
        bounds: Bounds::NONE,
        steps,
        reply,
    }))
}

/// Returns the outcome, and whether the recording was installed.
fn apply(machine: &mut Machine, entry: &Entry, it: Option<Box<RecordedEntry>>) -> (Outcome, bool) {
    if let Some(recorded) = it {
        machine.add_recording(Position { index: entry.index, term: 1 }, recorded, usize::MAX);
    }
    let work = machine.store().work();
    let outcome = machine.apply(entry).unwrap().unwrap().outcome;
    (outcome, machine.store().work() - work >= MARKED_WORK)
}

/// All that the newest entry has left besides the keys.
fn traces(machine: &mut Machine, keeps_events: bool) -> String {
    let (events, messages) = (machine.take_events(keeps_events), machine.take_messages(true));
    let (has_published, store) = (machine.take_has_published(), machine.store());
    let of_strings = store.changes_since(machine.applied()).unwrap().flat_map(|it| it.changes());
    let of_collections = store.history().collection_changes(machine.applied());
    format!(
        "{events:?} {messages:?} {has_published} {} {:?} {:?} {:?} {:?}",
        store.changes(),
        (store.digests(), store.next_expiry(), store.revision()),
        KEYS.map(
            |key| [0, 2].map(|db| store.database(db).map_or(0, |it| it.modified(key.as_bytes())))
        ),
        Vec::from_iter(of_strings),
        Vec::from_iter(of_collections),
    )
}

/// Leaves out what a script's scratch refuses, or does not record.
fn any_script(rng: &mut fastrand::Rng) -> Vec<Line> {
    let is_recorded = |(_, line): &Line| {
        let name = line.split(' ').next().unwrap();
        !matches!(
            name,
            "FLUSHDB" | "swapdb" | "xreadgroup" | "xack" | "xautoclaim" | "xclaim" | "xnack"
        ) && !name.starts_with("xgroup")
            && name != "xsetid"
    };
    let count = rng.usize(1..7);
    let mut next = || if rng.u32(0..20) == 0 { (0, "PUBLISH".to_owned()) } else { any_line(rng) };
    std::iter::repeat_with(&mut next).filter(is_recorded).take(count).collect()
}

#[test]
fn a_leader_stays_like_its_follower_even_if_its_scripts_see_other_keys() {
    let mut counts = [0, 0];
    for seed in 0..24 {
        let (mut rng, keeps_events) = (fastrand::Rng::with_seed(seed), seed % 3 > 0);
        let mut machines = [(); 3].map(|()| new_machine());
        machines.iter_mut().for_each(|machine| drop(traces(machine, keeps_events)));
        let [seen, leader, follower] = &mut machines;
        for index in 2..80 {
            let lines = any_script(&mut rng);
            let entry = script_entry(&lines, index);
            let (outcome, is_installed) = apply(leader, &entry, record(seen.store(), &entry));
            counts[usize::from(is_installed)] += 1;
            assert_eq!(outcome, apply(follower, &entry, None).0, "seed {seed}: {lines:?}");
            let [installed, executed] =
                [&mut *leader, &mut *follower].map(|it| traces(it, keeps_events));
            assert_eq!(installed, executed, "seed {seed}: {lines:?}");
            let goes_astray = seed % 4 == 3 && index == 30;
            let other = script_entry(&[(0, "SET l 1".to_owned())], index);
            apply(seen, if goes_astray { &other } else { &entry }, None);
            traces(seen, keeps_events);
        }
        assert!(snapshot(leader) == snapshot(follower), "seed {seed}");
    }
    assert!(counts[0] > 100 && counts[1] > 1200, "{counts:?}");
}

#[test]
fn an_entry_is_executed_if_a_listener_has_come_or_its_time_is_another() {
    let entry = script_entry(&[(0, "rpush l a".to_owned())], 2);
    let installs = |change: &dyn Fn(&mut Machine, &mut RecordedEntry)| {
        let mut machine = new_machine();
        let mut recorded = record(machine.store(), &entry).unwrap();
        change(&mut machine, &mut recorded);
        apply(&mut machine, &entry, Some(recorded)).1
    };
    assert!(installs(&|_, _| {}));
    assert!(!installs(&|machine, _| drop(machine.take_events(true))));
    assert!(!installs(&|_, recorded| recorded.now_ms += 1));
}

#[test]
fn an_event_of_a_command_that_is_no_step_ends_the_recording() {
    let mut target = Store::default();
    target.take_events(true);
    let is_kept = [true, false].map(|has_changed_key| {
        let mut scratch = Store::recording_scratch();
        scratch.begin_recording(&target);
        scratch.note_event(crate::EventClass::Generic, "del", b"a");
        scratch.settle_recording(has_changed_key);
        scratch.end_recording(&[], 0).is_some()
    });
    assert_eq!(is_kept, [true, false]);
}

#[test]
fn the_entry_of_another_leader_gets_no_recording() {
    let (mut recordings, mut store) = (Recordings::default(), Store::default());
    let entry = script_entry(&[(0, "rpush l a".to_owned())], 2);
    for (index, term) in [(5, 1), (6, 1), (9, 1), (7, 3)] {
        let recorded = record(new_machine().store(), &entry).unwrap();
        recordings.add(Position { index, term }, recorded, usize::MAX);
    }
    let found = [(4, 1), (5, 1), (6, 2), (7, 3), (9, 3)].map(|(index, term)| {
        recordings.begin_entry(Position { index, term }, &mut store);
        recordings.take().is_some()
    });
    assert_eq!(found, [false, true, false, true, false]);
}
