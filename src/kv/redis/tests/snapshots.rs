//! Snapshots of collections and databases.

use super::*;
use crate::redis::{Reading, Sees};
use crate::{ReadOp, RequestId};
use raftkv_raft::Membership;

fn reloaded(machine: &mut Machine) -> Machine {
    load(snapshot(machine).chunks(1000)).expect("it is sound")
}

/// Returns a machine that has applied these commands, and one that has then loaded its snapshot.
fn running_and_restarted(commands: &[Vec<u8>]) -> [Machine; 2] {
    let mut running = Machine::default();
    commands.iter().for_each(|command| drop(apply(&mut running, command)));
    let restarted = reloaded(&mut running);
    [running, restarted]
}

#[test]
fn the_estimate_covers_small_collections_of_many_elements() {
    let mut machine = Machine::default();
    for key in 0..100 {
        apply(&mut machine, &single(0, &format!("rpush l{key} {}", "a ".repeat(128))));
    }
    assert!(snapshot(&mut machine).len() <= machine.snapshot_bytes());
}

#[test]
fn databases_that_were_emptied_leave_no_trace_in_a_snapshot() {
    let machines = running_and_restarted(&[single(3, "SET k v"), single(3, "DEL k")]);
    let [running, restarted] = machines.map(|mut machine| {
        apply(&mut machine, &single(1, "rpush l a"));
        snapshot(&mut machine)
    });
    assert_eq!(running, restarted);
}

#[test]
fn users_that_are_the_initial_ones_again_leave_no_trace_in_a_snapshot() {
    let mut users = crate::Users::default();
    users.set("ann", b"on", 1).expect("a valid rule");
    assert_eq!(users.delete(["ann"].into_iter(), 2), 1);
    let [emptied, initial] = [users, Default::default()].map(|users| {
        let mut bytes = Vec::new();
        users.encode(&mut bytes);
        bytes
    });
    assert_eq!(emptied, initial);
}

/// The session remembers the outcome, so it is a part of the state.
#[test]
fn the_memory_usage_in_a_transaction_is_the_same_for_a_tree_and_its_packed_copy() {
    // One removal does not pay for packing twenty elements, so the list stays a tree.
    let long = single(0, &format!("rpush l {}{}", "a ".repeat(20), "b".repeat(4000)));
    let machines =
        running_and_restarted(&[Command::OpenSession.to_bytes(), long, single(0, "rpop l")]);
    let (watched, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
    let usage = Reading::Typed(ReadOp::Lengths(vec![b"l"[..].into()]), Sees::Keys(None));
    steps.push(&TransactionStep::Read(ReadOp::in_database(0, usage)));
    let (watched, steps) = (watched.watched(), steps.steps());
    let transaction = Transaction { watched, answer_bytes_max: ANSWER_BYTES, steps, reply: None };
    let op = WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) };
    let command = Command::Write { request: Some(RequestId { session: 1, sequence: 1 }), op };
    let [running, restarted] = machines.map(|mut machine| {
        let is_tree = machine.store().collection(b"l").expect("a list").collection.is_tree();
        (is_tree, apply(&mut machine, &command.to_bytes()), snapshot(&mut machine))
    });
    assert!(running.0 && !restarted.0 && matches!(running.1, Outcome::Transaction(Some(_))));
    assert_eq!((running.1, running.2), (restarted.1, restarted.2));
}

#[test]
fn a_node_that_restarts_often_has_the_outcomes_and_the_snapshots_of_one_that_never_did() {
    for seed in 0..30 {
        let (mut running, mut restarted) = (Machine::default(), Machine::default());
        let mut rng = fastrand::Rng::with_seed(seed);
        for index in 1..=120 {
            let command = match rng.u32(0..30) {
                0 => single(0, "FLUSHALL"),
                1 => single(rng.u8(0..16).into(), "DEL h"),
                _ => any_command(&mut rng),
            };
            if index % 40 == seed {
                let level = rng.choice([0, 6, crate::NEWEST_LEVEL]).expect("there are some");
                let payload =
                    Payload::Members(Membership { level, ..Membership::default() }.into());
                let entry = Entry { term: 1, index, payload };
                assert_eq!(running.apply(&entry), restarted.apply(&entry));
            } else {
                let outcome = apply(&mut running, &command);
                assert_eq!(apply(&mut restarted, &command), outcome, "seed {seed}, entry {index}");
            }
            if rng.u32(0..4) == 0 {
                assert!(
                    snapshot(&mut running) == snapshot(&mut restarted),
                    "seed {seed}, entry {index}"
                );
                restarted = reloaded(&mut restarted);
            }
        }
    }
}

/// Promise: Collections survive restarts and snapshots. The digest covers their elements, and the order
/// of a list.
#[test]
fn a_snapshot_in_pieces_is_the_state_at_its_start_and_loads_cut_anywhere() {
    for seed in 0..30 {
        let (mut machine, mut twin) = (filled(seed, 80), filled(seed, 80));
        let (frozen, state) = (snapshot(&mut twin), contents(&twin));
        assert!(frozen.len() <= machine.snapshot_bytes(), "seed {seed}: the estimate is too low");
        let (mut rng, mut taken) = (fastrand::Rng::with_seed(!seed), Vec::new());
        machine.begin_snapshot();
        loop {
            let (piece, is_last) = machine.snapshot_piece(rng.usize(1..400));
            taken.extend(piece);
            if is_last {
                break;
            }
            let flushes = rng.u32(0..40) == 0;
            let command = if flushes { single(0, "FLUSHALL") } else { any_command(&mut rng) };
            assert_eq!(apply(&mut machine, &command), apply(&mut twin, &command), "seed {seed}");
            free_all(&mut machine);
        }
        assert!(taken == frozen, "seed {seed}");
        assert_eq!(contents(&machine), contents(&twin), "seed {seed}");
        for piece_bytes in [1, rng.usize(2..100)] {
            let loaded = load(taken.chunks(piece_bytes)).expect("it is sound");
            assert_eq!(contents(&loaded), state, "seed {seed}");
        }
    }
}

/// The file's checksums find all damage. The digest covers neither users nor the indexes of changes.
/// Promise: Collections survive restarts and snapshots, and the digest covers them.
#[test]
fn a_damaged_snapshot_is_refused_or_has_the_same_elements() {
    let mut machine = Machine::default();
    let writes = "rpush l a b; hset h a 1 b 2; hpexpire h 900 fields 1 a; zadd z 1 a; PEXPIRE z 900; \
                  xadd x 1-1 f v; xgroup|create x g 0; xreadgroup group g c streams x >; SET k v";
    writes.split("; ").for_each(|line| drop(apply(&mut machine, &single(0, line))));
    apply(&mut machine, &transaction(&lines(2, &["sadd s a b", "SET k v"]), ANSWER_BYTES));
    let (sound, mut refused) = (snapshot(&mut machine), 0);
    let digest = machine.store().digest();
    for at in 0..sound.len() {
        assert!(load(sound[..at].chunks(50)).is_none(), "it ends after {at} bytes");
        for bit in [1, 0x80] {
            let mut damaged = sound.clone();
            damaged[at] ^= bit;
            match load(damaged.chunks(50)) {
                Some(loaded) => assert_eq!(loaded.store().digest(), digest, "byte {at}"),
                None => refused += 1,
            }
        }
    }
    assert!(refused > sound.len(), "{refused} of {} are refused", 2 * sound.len());
}
