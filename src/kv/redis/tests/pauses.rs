//! Nodes pause an entry at different places, and must still agree.

use super::*;
use crate::Refusal;
use crate::redis::{Bounds, ReadOnly, Run};

fn events(machine: &mut Machine) -> String {
    format!("{:?}", machine.take_events(true).unwrap_or_default())
}

/// The second machine also restarts from snapshots, which packs collections that were trees.
/// Promise: A command does the same wherever it pauses; a long read sees one moment.
#[test]
fn an_entry_does_the_same_wherever_it_pauses() {
    let mut pauses = 0;
    for seed in 0..20 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut whole, mut sliced) = (Machine::default(), Machine::default());
        for index in 1..=250 {
            if rng.u32(0..25) == 0 {
                sliced = load([&snapshot(&mut sliced)[..]].into_iter()).expect("it is sound");
            }
            assert_eq!(events(&mut sliced), events(&mut whole));
            sliced.limit_entry_work([1, 700, 9000][rng.usize(0..3)]);
            let (command, before) = (any_command(&mut rng), whole.digest());
            let outcome = apply_pausing(&mut sliced, &command, |machine| {
                assert_eq!(machine.digest(), before, "nobody sees a part of an entry");
                free_all(machine);
                pauses += 1;
            });
            let expected = (apply(&mut whole, &command), whole.digest(), events(&mut whole));
            let found = (outcome, sliced.digest(), events(&mut sliced));
            assert_eq!(found, expected, "entry {index} of seed {seed}");
        }
        assert_eq!(contents(&sliced), contents(&whole), "seed {seed}");
    }
    assert!(pauses > 10_000, "{pauses} pauses");
}

/// A snapshot that began before the transaction goes on between its slices, and may end there.
/// Promise: An undone transaction, a wrong type or a bad argument leaves nothing.
#[test]
fn a_transaction_that_is_undone_leaves_nothing() {
    for seed in 0..120 {
        let (mut machine, mut rng) = (filled(seed, 40), fastrand::Rng::with_seed(!seed));
        let frozen = snapshot(&mut machine);
        machine.begin_snapshot();
        if rng.bool() {
            apply(&mut machine, &single(0, "FLUSHALL"));
            (0..20).for_each(|_| drop(apply(&mut machine, &any_command(&mut rng))));
        }
        let mut steps: Vec<Line> = (0..8).map(|_| any_line(&mut rng)).collect();
        for line in ["FLUSHALL", "SET m1 new", "FLUSHDB"].repeat(rng.usize(0..3)) {
            steps.insert(rng.usize(..steps.len()), ((2 * rng.u8(0..2)).into(), line.to_owned()));
        }
        let (last, answer_bytes, expected) = match rng.bool() {
            true => (vec![(5, "CONFLICT".to_owned())], ANSWER_BYTES, Outcome::Transaction(None)),
            false => {
                (lines(7, &["SET a b"; 70]), 1000, Outcome::Refused(Refusal::TransactionTooLarge))
            }
        };
        events(&mut machine);
        let before = (contents(&machine), machine.digest(), machine.store().next_expiry());
        let (mut taken, mut is_taken, piece_bytes) = (Vec::new(), false, 1 << rng.u32(2..12));
        let mut take_piece = |machine: &mut Machine, bytes_max| {
            if !is_taken {
                let (piece, is_last) = machine.snapshot_piece(bytes_max);
                taken.extend(piece);
                is_taken = is_last;
            }
        };
        machine.limit_entry_work(1);
        let command = transaction(&[steps, last].concat(), answer_bytes);
        let outcome = apply_pausing(&mut machine, &command, |machine| {
            take_piece(machine, piece_bytes);
            free_all(machine);
        });
        take_piece(&mut machine, usize::MAX);
        free_all(&mut machine);
        assert_eq!(outcome, expected, "seed {seed}");
        let after = (contents(&machine), machine.digest(), machine.store().next_expiry());
        assert!(after == before, "seed {seed} leaves another state");
        assert_eq!(events(&mut machine), "[]", "seed {seed}");
        assert!(taken == frozen, "seed {seed} has changed the snapshot");
    }
}

/// Promise: A command does the same wherever it pauses; a long read sees one moment.
#[test]
fn a_long_read_sees_one_moment_while_writes_go_on() {
    let reads = "lrange l 0 -1; hgetall h; sunion s s2; sdiff s s2; zunion 2 z s withscores; \
                 xrange x - +; sort_ro l alpha; hscan h 0 count 1000";
    let members = |form: &str, count| -> String {
        (0..count).map(|number: u32| form.replace('#', &number.to_string())).collect()
    };
    for (seed, read) in (0..).zip(reads.split("; ")) {
        let (mut machine, mut rng) = (Machine::default(), fastrand::Rng::with_seed(seed));
        let fills =
            [("rpush l", " m#"), ("hset h", " m# #"), ("sadd s", " m#"), ("zadd z", " # m#")];
        for (head, form) in fills {
            apply(&mut machine, &single(0, &(head.to_owned() + &members(form, 200))));
        }
        apply(&mut machine, &single(0, &("sadd s2".to_owned() + &members(" m#0", 150))));
        (0..200).for_each(|_| drop(apply(&mut machine, &single(0, "xadd x * f v"))));
        let expected = apply(&mut machine, &single(0, read));
        let keyspace = &mut ReadOnly(Some(machine.store()));
        let mut run = with_words(read, |it| Run::new((0, &it), (0, 0), keyspace, Bounds::MAX));
        let (mut reply, mut writes) = (run.resume(keyspace, 1), 0);
        while reply.is_none() {
            apply(&mut machine, &any_command(&mut rng));
            free_all(&mut machine);
            (reply, writes) = (run.resume(&mut ReadOnly(None), 1), writes + 1);
        }
        assert!(writes >= 199, "{read} has paused {writes} times");
        assert_eq!(reply.map(Outcome::reply), Some(expected), "{read}");
    }
}

#[test]
fn a_large_transaction_is_undone_in_slices() {
    let mut machine = Machine::default();
    (0..2000).for_each(|key| drop(apply(&mut machine, &single(0, &format!("SET k{key} v")))));
    machine.limit_entry_work(20_000);
    let (before, mut keys) = (contents(&machine), vec![2000]);
    let command = transaction(&lines(0, &["swapdb 0 1", "CONFLICT"]), ANSWER_BYTES);
    let outcome = apply_pausing(&mut machine, &command, |it| keys.push(it.store().len()));
    assert_eq!((outcome, contents(&machine)), (Outcome::Transaction(None), before));
    keys.push(2000);
    assert!(keys.contains(&0) && keys.windows(2).all(|it| it[0].abs_diff(it[1]) <= 50), "{keys:?}");
}
