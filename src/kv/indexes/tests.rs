//! Indexes against a plain scan, with so little work per turn that every part pauses.

use super::*;
use crate::redis::{Invocation, row_named};
use crate::{Command, LEVEL_12, Loader, WriteOp};
use raftkv_raft::{Entry, Member, Membership, Payload};
use raftkv_search::Definition;
use raftkv_util::resp::Version;
use std::rc::Rc;

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}

fn apply(machine: &mut Machine, command: Vec<u8>) -> Outcome {
    let (index, payload) = (machine.applied() + 1, Payload::Command(command.into()));
    machine.apply(&Entry { index, term: 1, payload }).unwrap().unwrap().outcome
}

fn entry_of(line: &str) -> Vec<u8> {
    let words = words(line);
    let row = row_named(str::from_utf8(words[0]).unwrap());
    Invocation::new(row, &[], u32::MAX).to_entry(0, row.signature.name, &words[1..])
}

fn send(machine: &mut Machine, line: &str) {
    apply(machine, entry_of(line));
}

fn work_on(machine: &mut Machine, work: u64, room_bytes: usize) {
    machine.update_indexes(IndexBudget { work, room_bytes });
    machine.build_indexes(IndexBudget { work, room_bytes });
    machine.free_indexes(&mut { work });
}

/// Works until nothing is left to do within this limit. Returns the most memory that the indexes had.
fn settle(machine: &mut Machine, limit_bytes: usize) -> usize {
    let room = |machine: &Machine| limit_bytes.saturating_sub(machine.store().index_bytes());
    let mut most_bytes = 0;
    for _ in 0..100_000 {
        if !machine.has_index_work(room(machine)) {
            return most_bytes;
        }
        work_on(machine, 50_000, room(machine));
        most_bytes = most_bytes.max(machine.store().index_bytes());
    }
    panic!("the indexes never rest");
}

fn is_searchable(machine: &mut Machine, name: &str) -> bool {
    let read = IndexRead::new(IndexQuestion::Search, &[name.as_bytes(), b"*"], Version::Resp2);
    matches!(machine.begin_index_read(&read, usize::MAX, &mut { u64::MAX }), ReadStep::Done(_))
}

/// So many words, none of which another text has.
fn text(number: usize, words: usize) -> String {
    Vec::from_iter((0..words).map(|word| format!("w{number}x{word}"))).join(",")
}

fn flush(machine: &mut Machine) {
    apply(machine, Command::Write { request: None, op: WriteOp::Flush }.to_bytes());
}

fn saved(line: &str) -> SavedIndex {
    SavedIndex::of(&Definition::parse(&words(line)).unwrap())
}

fn change(machine: &mut Machine, change: &IndexChange) -> String {
    let bytes = change.to_bytes();
    assert_eq!(IndexChange::decode(&bytes).as_ref(), Ok(change));
    assert!((0..bytes.len().min(99)).all(|end| IndexChange::decode(&bytes[..end]).is_err()));
    String::from_utf8_lossy(apply(machine, bytes).as_reply().unwrap()).trim_end().to_owned()
}

fn create(machine: &mut Machine) {
    change(machine, &IndexChange::Create(saved("i PREFIX 3 b a ab SCHEMA g TAG t TEXT")));
}

fn new_machine() -> Machine {
    let mut machine = Machine::default();
    let member = Member { name: "raft-0".into(), address: String::new(), is_voter: true };
    let members = [(1, member)].into();
    let membership = Membership { level: LEVEL_12, members, ..Membership::default() };
    machine.begin_cluster(1, Rc::new(membership));
    machine
}

fn reloaded(machine: &mut Machine) -> (Machine, Vec<u8>) {
    machine.begin_snapshot();
    let (snapshot, is_whole) = machine.snapshot_piece(usize::MAX);
    assert!(is_whole && snapshot.len() <= machine.snapshot_bytes());
    let mut loader = Loader::default();
    snapshot.chunks(7).for_each(|piece| loader.feed(piece).unwrap());
    (loader.finish().unwrap(), snapshot)
}

/// Each key of the group with its `t`, in order.
fn scan(machine: &Machine, group: &str) -> Vec<String> {
    let records = machine.store().collections().between(b"a", Some(b"c"));
    let hits = records.filter(|it| it.field(b"g") == Some(group.as_bytes()));
    hits.map(|it| format!("{} {}", it.key.escape_ascii(), it.field(b"t").unwrap().escape_ascii()))
        .collect()
}

fn hits_of(answer: Vec<u8>) -> Vec<String> {
    let answer = IndexAnswer::decode(answer).unwrap();
    assert_eq!(Vec::from_iter(answer.prefixes()), [b"a", b"b"]);
    let reply = String::from_utf8(answer.reply).unwrap();
    let texts: Vec<_> = reply.lines().filter(|it| !it.starts_with(['*', '$', ':'])).collect();
    let mut hits: Vec<_> = texts.chunks(3).map(|hit| format!("{} {}", hit[0], hit[2])).collect();
    hits.sort_unstable();
    hits
}

fn write_at_random(machine: &mut Machine, rng: &mut fastrand::Rng) {
    let mut key = || format!("{}{:02}", ["a", "ab", "b", "c"][rng.usize(..4)], rng.u8(..12));
    let (key, other) = (key(), key());
    let text = vec![rng.u16(..).to_string(); rng.usize(1..40)].join(",");
    match rng.u16(..400) {
        0 => {
            flush(machine);
            create(machine);
        }
        1 | 2 => {
            let (loaded, _) = reloaded(machine);
            let old = std::mem::replace(machine, loaded);
            machine.free_slowly(old);
        }
        3 | 4 => {
            change(machine, &IndexChange::Drop(b"i".to_vec()));
            machine.update_indexes(IndexBudget { work: 1, room_bytes: usize::MAX });
            create(machine);
        }
        5..20 => _ = change(machine, &IndexChange::Replace(saved(&format!("{key} SCHEMA t TEXT")))),
        20..80 => send(machine, &format!("hdel {key} g t")),
        80..120 => send(machine, &format!("rename {key} {other}")),
        _ => send(machine, &format!("hset {key} g g{} t {text}", rng.u8(..2))),
    }
}

#[test]
fn a_search_finds_what_a_scan_finds_at_its_beginning_wherever_the_work_pauses() {
    let (mut paused, mut found) = (0, 0);
    for seed in 0..20 {
        let (rng, machine) = (&mut fastrand::Rng::with_seed(seed), &mut new_machine());
        let read = words("i @g:{g1} RETURN 1 t LIMIT 0 99");
        let read = IndexRead::new(IndexQuestion::Search, &read, Version::Resp2);
        let mut running = None;
        create(machine);
        for _ in 0..1500 {
            if rng.u8(..3) == 0 {
                write_at_random(machine, rng);
            }
            let scale = rng.u32(8..19);
            let room_bytes = if rng.u8(..50) == 0 { 0 } else { usize::MAX };
            work_on(machine, rng.u64(1..1 << scale), room_bytes);
            machine.free_some(crate::FreeBudget::of(usize::MAX, usize::MAX));
            let work = &mut rng.u64(1..1 << scale);
            let (step, expected) = match running.take() {
                Some((search, expected)) => (machine.resume_search(search, work), expected),
                None => (machine.begin_index_read(&read, usize::MAX, work), scan(machine, "g1")),
            };
            match step {
                ReadStep::Running(search) => {
                    paused += 1;
                    running = Some((search, expected));
                }
                ReadStep::Done(answer) => {
                    found += expected.len();
                    assert_eq!(hits_of(answer), expected, "seed {seed}");
                }
                ReadStep::AwaitsUpdate | ReadStep::AwaitsBuild => {}
                ReadStep::Lost => panic!("a firm pin is never lost"),
            }
        }
        drop(running);
        flush(machine);
        settle(machine, usize::MAX);
        assert!(!machine.uses_indexes() && machine.store().index_bytes() == 0);
    }
    assert!(paused > 100 && found > 1000, "{paused} {found}");
}

#[test]
fn a_build_without_memory_waits_and_causes_no_turn() {
    let machine = &mut new_machine();
    send(machine, "hset a1 g g1 t x");
    create(machine);
    settle(machine, 0);
    let read = IndexRead::new(IndexQuestion::Search, &words("i *"), Version::Resp2);
    let step = machine.begin_index_read(&read, usize::MAX, &mut { u64::MAX });
    assert!(matches!(step, ReadStep::AwaitsBuild));
    assert!(!machine.has_index_work(0) && machine.has_index_work(usize::MAX));
}

#[test]
fn a_build_that_does_not_fit_gives_its_memory_to_the_others_until_there_is_room() {
    let machine = &mut new_machine();
    for number in 0..1000 {
        send(machine, &format!("hset a{number} g g1 t {}", text(number, 50)));
    }
    change(machine, &IndexChange::Create(saved("large SCHEMA t TAG")));
    change(machine, &IndexChange::Create(saved("small SCHEMA g TAG")));
    settle(machine, 400_000);
    assert!(is_searchable(machine, "small") && !is_searchable(machine, "large"));
    assert!(machine.store().reserved_bytes() > 1_000_000, "it keeps its room");
    assert!(machine.store().index_bytes() < 250_000, "{}", machine.store().index_bytes());
    (10..1000).for_each(|number| send(machine, &format!("hdel a{number} g t")));
    settle(machine, 400_000);
    assert!(is_searchable(machine, "large") && machine.store().reserved_bytes() == 0);
}

#[test]
fn an_index_that_outgrows_the_memory_gives_way_until_the_large_key_is_gone() {
    let machine = &mut new_machine();
    create(machine);
    (0..100).for_each(|number| send(machine, &format!("hset a{number} g g1 t x")));
    settle(machine, 1 << 20);
    send(machine, &format!("hset a50 t {}", text(0, 100_000)));
    let most_bytes = settle(machine, 1 << 20);
    assert!(most_bytes < 4 << 20 && machine.has_suspended_index(), "{most_bytes}");
    send(machine, "hdel a50 t");
    settle(machine, 1 << 20);
    assert!(is_searchable(machine, "i"));
}

#[test]
fn a_build_reserves_its_size_early_also_if_its_first_keys_are_the_smallest() {
    let machine = &mut new_machine();
    for number in 1000..2000 {
        let words = if number < 1500 { 10 } else { 100 };
        send(machine, &format!("hset a{number} g g1 t {}", text(number, words)));
    }
    create(machine);
    while !machine.knows_index_sizes() {
        work_on(machine, 50_000, usize::MAX);
    }
    let (early_bytes, reserved_bytes) =
        (machine.store().index_bytes(), machine.store().reserved_bytes());
    settle(machine, usize::MAX);
    let bytes = machine.store().index_bytes();
    assert!(early_bytes < bytes / 10, "{early_bytes} of {bytes}");
    let forecast = early_bytes + reserved_bytes;
    assert!((bytes * 9 / 10..bytes * 3 / 2).contains(&forecast), "{forecast} for {bytes}");
}

#[test]
fn the_largest_key_keeps_the_room_in_which_it_is_read() {
    let machine = &mut new_machine();
    create(machine);
    settle(machine, usize::MAX);
    send(machine, &format!("hset a t {}", text(0, 30_000)));
    let most_bytes = settle(machine, usize::MAX);
    let store = machine.store();
    assert!(store.index_bytes() < most_bytes, "{most_bytes}");
    assert!(store.index_bytes() + store.reserved_bytes() >= most_bytes, "{most_bytes}");
    send(machine, "hdel a t");
    settle(machine, usize::MAX);
    assert_eq!(machine.store().reserved_bytes(), 0);
}

#[test]
fn a_write_costs_at_least_what_its_indexes_take_and_nothing_outside_them() {
    let machine = &mut new_machine();
    let (words, numbers) = (text(0, 20_000), Vec::from_iter((0..20_000).map(|it| it.to_string())));
    let document = format!(r#"{{"t":"{words}","n":[{}]}}"#, numbers.join(","));
    create(machine);
    for line in
        ["j PREFIX 1 a SCHEMA t TAG SORTABLE", "k ON JSON PREFIX 1 a SCHEMA $.t TEXT $.n NUMERIC"]
    {
        change(machine, &IndexChange::Create(saved(line)));
    }
    settle(machine, usize::MAX);
    for (line, is_indexed) in [
        (format!("hset a1 other 1 t {words}"), true),
        (format!("hset a2 other {words}"), false),
        (format!("hset c t {words}"), false),
        ("copy c a3".to_owned(), true),
        ("copy c a4 db 1".to_owned(), false),
        ("rename c b".to_owned(), true),
        (format!("json.set a5 $ {document}"), true),
        (format!("json.mset c $ 1 a6 $ {document}"), true),
    ] {
        let entry = entry_of(&line);
        let Ok(Command::Write { op, .. }) = Command::decode(&entry) else { panic!("{line:.20}") };
        let (cost, before) =
            (machine.index_cost_of(op.ops(), &entry, 0), machine.store().index_bytes());
        send(machine, &line);
        let taken = settle(machine, usize::MAX).saturating_sub(before);
        assert!(taken <= cost && cost < 6 * taken + 1000, "{line:.20}: {cost} for {taken}");
        assert_eq!(taken > 1000, is_indexed, "{line:.20}");
    }
    let entry = entry_of("rename a1 a7");
    let Ok(Command::Write { op, .. }) = Command::decode(&entry) else { panic!("a write") };
    assert_eq!(machine.index_cost_of(op.ops(), &entry, 1 << 20), 0);
}

#[test]
fn a_flush_that_is_rolled_back_leaves_the_definitions_and_the_contents() {
    let machine = &mut new_machine();
    create(machine);
    send(machine, "hset a1 g g1 t x");
    settle(machine, usize::MAX);
    let at = crate::EntryMoment { index: machine.applied() + 1, now_ms: 0 };
    let (_, store) = machine.indexes_and_store();
    store.begin();
    store.apply_ops(&WriteOp::Flush.ops(), at);
    assert!(store.is_flushed);
    store.roll_back();
    send(machine, "hset c g g1");
    assert!(machine.definitions().get(b"i").is_some() && !machine.has_index_work(usize::MAX));
}

#[test]
fn definitions_count_in_the_digest_and_a_snapshot_has_them() {
    let machine = &mut new_machine();
    create(machine);
    let digest = machine.digest();
    assert_ne!(digest, 0);
    assert_eq!(
        change(machine, &IndexChange::Create(saved("i SCHEMA a TAG"))),
        "-Index already exists"
    );
    assert_eq!(change(machine, &IndexChange::Drop(b"j".to_vec())), "-j: no such index");
    let emptied = IndexChange::DropEmptied { name: b"j".to_vec(), first_deletion: 7 };
    assert_eq!(change(machine, &emptied), "-j: no such index");
    let (loaded, _) = reloaded(machine);
    assert_eq!((loaded.digest(), loaded.definitions()), (digest, machine.definitions()));
    assert_eq!(change(machine, &IndexChange::Drop(b"i".to_vec())), "+OK");
    assert_eq!(machine.digest(), 0);
}

#[test]
fn definitions_beyond_the_limit_are_refused() {
    let machine = &mut new_machine();
    let prefixes = vec!["p".repeat(1000); 128].join(" ");
    let mut replies = (0..).map(|number| {
        change(
            machine,
            &IndexChange::Create(saved(&format!("{number} PREFIX 128 {prefixes} SCHEMA a TAG"))),
        )
    });
    assert!(replies.find(|it| it != "+OK").unwrap().starts_with("-ERR there may be 10000 indexes"));
    assert_eq!(machine.definitions().iter().len(), 32);
    assert_eq!(reloaded(machine).0.definitions(), machine.definitions());
}
