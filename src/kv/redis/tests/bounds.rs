//! Large collections cost a bounded amount of work per call. These tests count work and calls, so a
//! collection of some hundred slices shows the same as one of a million elements.

use super::*;
use crate::redis::{Bounds, ReadOnly, Run};

const MEMBERS: usize = 10_000;
const SLICE_WORK: u64 = 25_000;
/// No slice has enough work for more members.
const SLICE_MEMBERS_MAX: usize = 101;
const FREED_PER_CALL: usize = 100;

fn members(form: &str) -> String {
    (0..MEMBERS).map(|number| form.replace('#', &number.to_string())).collect()
}

/// Applies a command, and returns how often it has paused.
fn pauses(machine: &mut Machine, command: &[u8]) -> usize {
    let (mut worked, mut pauses) = (machine.store().work(), 0);
    let mut check = |machine: &mut Machine| {
        let work = machine.store().work() - std::mem::replace(&mut worked, machine.store().work());
        assert!(work < 2 * SLICE_WORK, "a slice has {work} of work");
    };
    let outcome = apply_pausing(machine, command, |machine| {
        check(machine);
        pauses += 1;
    });
    check(machine);
    assert!(!matches!(&outcome, Outcome::Etcd(Ok(reply)) if reply[0] == b'-'), "{outcome:?}");
    pauses
}

fn large() -> Machine {
    let mut machine = Machine::default();
    machine.limit_entry_work(SLICE_WORK);
    let fills = [("rpush l", " #"), ("hset h", " # #"), ("sadd s", " #"), ("zadd z", " # #")];
    for (head, form) in fills {
        let pauses = pauses(&mut machine, &single(0, &(head.to_owned() + &members(form))));
        assert!(pauses >= MEMBERS / SLICE_MEMBERS_MAX, "{head} pauses {pauses} times");
    }
    let adds: Vec<Line> = (1..=MEMBERS).map(|id| (0, format!("xadd x {id} f v"))).collect();
    pauses(&mut machine, &transaction(&adds, ANSWER_BYTES));
    apply(&mut machine, &single(0, "xgroup|create x g 0"));
    apply(&mut machine, &single(0, "xreadgroup group g c streams x >"));
    machine
}

/// How many calls it takes to free the garbage.
fn calls_to_free(machine: &mut Machine) -> usize {
    let has_garbage = |store: &crate::Store| store.databases().any(|it| it.1.garbage_items() > 0);
    let mut calls = 0;
    while has_garbage(machine.store()) {
        machine.free_some(FreeBudget::of(FREED_PER_CALL, usize::MAX));
        calls += 1;
    }
    calls
}

/// Each command gets copies of the keys in another database.
/// Promise: Large collections are changed, expired, saved and freed in bounded steps.
#[test]
fn a_command_pauses_as_often_as_it_passes_members() {
    let long = "lrange l 0 -1; lpop l 9999; ltrim l 0 0; lrem l 0 a; linsert l after a b; lpos l a; \
        sort l store l; hgetall h; hrandfield h -10000; hscan h 0 count 10000; smembers s; spop s 9999; \
        sunionstore s s; sintercard 2 s s; zrange z 0 -1; zpopmin z 9999; zremrangebyscore z 1 +inf; \
        zrangestore z z 0 -1; zinterstore z 2 z s; xrange x - +; xtrim x maxlen 0; xread streams x 0; \
        xgroup|destroy x g; xgroup|delconsumer x g c; xautoclaim x g d 0 0 count 10000; \
        xtrim x maxlen 0 acked; xtrim x maxlen 0 delref; georadius z -180 -85 99 km store z; \
        xreadgroup group g d claim 0 count 1 streams x >; \
        xpending x g - + 10000; xreadgroup group g c streams x 0; xinfo|stream x full count 0";
    let short = "lpush l a; lindex l 5000; lset l 5000 a; lmove l l left right; lrange l 5000 5009; \
        hset h a b; hrandfield h 3; hscan h 0; hpexpire h 9 fields 1 7; spop s; zadd z 5 a; zrank z 77; \
        zcount z 1 9000; xadd x * f v; xack x g 7; xpending x g; xinfo|stream x; rename z y; DEL h";
    let mut machine = large();
    let long = long.split("; ").map(|line| (line, MEMBERS / SLICE_MEMBERS_MAX - 1..usize::MAX));
    for (line, expected) in long.chain(short.split("; ").map(|line| (line, 0..1))) {
        for key in ["l", "h", "s", "z", "x"] {
            assert_eq!(
                pauses(&mut machine, &single(0, &format!("copy {key} {key} db 1 replace"))),
                0
            );
        }
        let pauses = pauses(&mut machine, &single(1, line));
        assert!(expected.contains(&pauses), "{line} pauses {pauses} times");
    }
}

/// Promise: Large collections are changed, expired, saved and freed in bounded steps.
#[test]
fn what_is_deleted_replaced_or_expired_is_freed_over_many_calls() {
    let ways = "DEL l; SET l v; FLUSHDB; FLUSHALL; PEXPIRE l 1; ltrim l 1 0; rename other l; \
                sunionstore l none; sort other store l";
    let fill = "rpush l".to_owned() + &members(" #");
    for (db, way) in ways.split("; ").flat_map(|way| [(0, way), (1, way)]) {
        let mut machine = Machine::default();
        apply(&mut machine, &transaction(&lines(db, &[&fill, "rpush other 1"]), ANSWER_BYTES));
        free_all(&mut machine);
        machine.limit_entry_work(SLICE_WORK);
        let command = match db {
            0 => single(db, way),
            _ => transaction(&lines(db, &["llen l", way]), ANSWER_BYTES),
        };
        assert_eq!(pauses(&mut machine, &command) + pauses(&mut machine, &remove_expired(9)), 0);
        let calls = calls_to_free(&mut machine);
        assert!(calls >= MEMBERS / (2 * FREED_PER_CALL), "{way} in {db} is freed in {calls} calls");
    }
}

#[test]
fn a_command_that_is_given_up_hands_over_what_it_has_built() {
    let machine = large();
    let bounds = Bounds { built_bytes: 20 * MEMBERS, ..Bounds::MAX };
    for line in ["sunion s s", "zunion 2 z s", "sort_ro l", "zrangestore y z 0 -1"] {
        let keyspace = &mut ReadOnly(Some(machine.store()));
        let mut run = with_words(line, |it| Run::new((0, &it), (0, 0), keyspace, bounds));
        let reply = std::iter::repeat_with(|| run.resume(keyspace, SLICE_WORK)).flatten().next();
        assert!(reply.is_some_and(|it| it.starts_with(b"-ERR the command would build")), "{line}");
        let is_partial = |len| (MEMBERS / 10..MEMBERS).contains(&len);
        assert!(run.finish().iter().any(|it| is_partial(it.len())), "{line}");
    }
}

/// A replayed entry that counted more than at first could be given up, although it was acknowledged.
#[test]
fn searches_do_not_count_towards_the_bounds() {
    let machine = large();
    let keyspace = &mut ReadOnly(Some(machine.store()));
    let mut run =
        with_words("sintercard 2 s s", |it| Run::new((0, &it), (0, 0), keyspace, Bounds::MAX));
    assert_eq!(run.resume(keyspace, u64::MAX).as_deref(), Some(&b":10000\r\n"[..]));
    let lengths = (0..MEMBERS).map(|number| number.to_string().len() as u64);
    let of_members: u64 = lengths.map(|len| 250 + 2 * len / 4 + 250 + len / 4).sum();
    assert_eq!(run.used().work, 2 * 250 + of_members);
    assert!(run.work() > 3 * of_members);
}

#[test]
fn a_change_of_a_large_map_counts_as_more_work_than_one_of_a_list() {
    let mut machine = large();
    let mut pauses =
        |head: &str, form| pauses(&mut machine, &single(0, &(head.to_owned() + &members(form))));
    let of_list = pauses("rpush l", " #");
    for (head, form) in
        [("hset h", " # v"), ("sadd s", " m#"), ("zadd z", " 1 #"), ("zrem z", " #")]
    {
        assert!(pauses(head, form) > 4 * of_list, "{head}");
    }
}

/// Promise: Large collections are changed, expired, saved and freed in bounded steps.
#[test]
fn an_entry_expires_a_bounded_number_of_fields() {
    let mut machine = Machine::default();
    apply(&mut machine, &single(0, &("hset h".to_owned() + &members(" # #"))));
    apply(&mut machine, &single(0, &(format!("hpexpire h 1 fields {MEMBERS}") + &members(" #"))));
    for left in (0..MEMBERS).step_by(1000).rev() {
        apply(&mut machine, &remove_expired(1000));
        let length = apply(&mut machine, &single(0, "hlen h"));
        assert_eq!(length, Outcome::reply(format!(":{left}\r\n").into_bytes()));
    }
    assert_eq!((machine.store().total_keys(), machine.store().next_expiry()), (0, None));
}

/// Promise: Large collections are changed, expired, saved and freed in bounded steps.
#[test]
fn a_snapshot_has_bounded_pieces_and_frees_slowly_what_only_it_has_kept() {
    const PIECE_BYTES: usize = 4096;
    let mut machine = large();
    machine.begin_snapshot();
    apply(&mut machine, &single(0, "FLUSHALL"));
    free_all(&mut machine);
    let (mut bytes, mut is_last) = (0, false);
    while !is_last {
        let piece;
        (piece, is_last) = machine.snapshot_piece(PIECE_BYTES);
        assert!(piece.len() < PIECE_BYTES + 200, "a piece has {} bytes", piece.len());
        bytes += piece.len();
    }
    assert!(bytes > 100 * MEMBERS, "the snapshot has {bytes} bytes");
    assert!(calls_to_free(&mut machine) >= 5 * MEMBERS / FREED_PER_CALL);
}

#[test]
fn a_script_whose_only_step_exceeds_its_bounds_is_refused_from_level_9_on() {
    use crate::machine::steps::Execution;
    use crate::{EntryMoment, LEVEL_8, LEVEL_9, Refusal, Store};
    let (watched, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
    with_words("setbit k 8000 1", |it| {
        let scripted = Invocation { moment: Some((1, 1)), is_slow: false, ..it };
        steps.push(&RedisOp::to_write(0, Writing::Command(scripted)).into());
    });
    let (watched, steps, reply) = (watched.watched(), steps.steps(), Some(&b"done"[..]));
    let script = Transaction { watched, answer_bytes_max: ANSWER_BYTES, steps, reply };
    let op = WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(script) };
    for level in [LEVEL_8, LEVEL_9] {
        let (mut store, at) = (Store::default(), EntryMoment { index: 1, now_ms: 1 });
        store.set_agreed_level(level);
        let mut execution = Execution::within(Bounds::allowance(500));
        let outcome = execution.resume(&mut store, (&op.ops(), at), u64::MAX);
        let is_refused = outcome == Some(Outcome::Refused(Refusal::TransactionTooLarge));
        assert_eq!((is_refused, store.total_keys()), (level == LEVEL_9, 0), "{outcome:?}");
    }
}
