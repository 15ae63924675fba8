//! Entries that just fit into their allowance, and entries that need one byte more. If two releases
//! counted differently, one would undo an entry that the other applies.
//!
//! A line of the recording has the longest padding that fits, a hash of the results with that padding, a
//! hash of the results with one more byte, and the case.

use super::super::*;
use super::{DIRECTORY, RECORDED_LEVEL, RELEASES, hash, machine_at, observe_entry};
use crate::{FeatureLevel, Stamp};

const ALLOWANCE_BYTES: usize = 1 << 20;

/// Commands that prepare the state, `=>`, and the commands of the entry. `@` stands for the padding, `%`
/// for its length, and `[...]` for 300 repetitions in which `#` counts.
const CASES: &str = "\
    SET a @ => copy a b
    rpush l @ a => copy l b
    rpush l @[ m#] => copy l b db 2
    hset h f @ => copy h b
    hset h f @[ m# #]; hpexpire h 9999 fields 2 m1 m2 => copy h b
    sadd s @[ #] => copy s b
    zadd z 1 @[ # m#] => copy z b
    xadd x 1 f @; xgroup|create x g 0; xreadgroup group g c streams x > => copy x b
    SET a @; rpush l a b; hset h f v => copy l 1; copy h 2; copy a 3
    SET a @; sadd s 1 m; zadd z 1 m => copy s 1; copy z 2; copy a 3
    SET a @; rpush l[ m#] => copy a b; swapdb 0 2
    rpush l @[ m#] => lpop l 400
    rpush l @[ m#] => sort l alpha store b
    rpush l 1 2; SET w1 @ => sort l by nosort get w* store b
    rpush l @ a => SET a 1; lmove l b left left; lrange b 0 -1
    hset h f @ g 1 => hgetdel h fields 2 f g
    sadd s @[ m#] => spop s 400
    sadd s @[ m#]; sadd t[ #] => sunionstore b s t
    sadd s @[ m#]; sadd t @ m1 => sinterstore b s t
    sadd s @[ m#]; sadd t m1 => sdiffstore b s t
    zadd z 1 @[ # m#] => zpopmin z 400
    zadd z 1 @[ # m#]; sadd s[ #] => zunionstore b 2 z s
    zadd z 1 @[ # m#] => zinterstore b 2 z z
    zadd z 1 @[ # m#] => zrangestore b z 0 -1
    geoadd z 1 2 @[ 1 2 m#] => geosearchstore b z fromlonlat 1 2 byradius 9 km
    xadd x 1 f @; xgroup|create x g 0 => xreadgroup group g c streams x >
    xadd x 1 f v; xgroup|create x g 0 => xclaim x g @ 0 1 force
    SET a @ => bitop not b a
    SET a 1 => setrange a % x
    SET a @ => copy a b; setbit a 1 0; setbit a 2 0; bitfield a set u8 0 1
    SET a @; pfadd p[ m#] => copy a b; pfmerge q p
    json.set j $ {\"a\":\"@\"} => copy j b
    json.set j $ {\"a\":\"@\",\"b\":1} => json.set j $.b 22
    json.set j $ {\"a\":1,\"b\":2} => json.set j $.* \"@\"";

fn expand(line: &str, padding: usize) -> String {
    let line = match line.split(['[', ']']).collect::<Vec<_>>()[..] {
        [head, form, tail] => {
            let repeated: String = (0..300).map(|it| form.replace('#', &it.to_string())).collect();
            [head, &repeated, tail].concat()
        }
        _ => line.to_owned(),
    };
    line.replace('%', &padding.to_string()).replace('@', &"p".repeat(padding))
}

/// Like `with_op`, but only the allowance limits the length of a string.
fn with_long_op<T>(line: &str, padding: usize, then: impl FnOnce(WriteOp<'_>) -> T) -> T {
    let line = expand(line, padding);
    if line.starts_with("SET") {
        return with_op(&(0, line), then);
    }
    with_words(&line, |plain| {
        let command = Invocation { value_bytes_max: 1 << 27, ..plain };
        then(RedisOp::to_write(0, Writing::Command(command)))
    })
}

fn entry(lines: &str, padding: usize) -> Vec<u8> {
    if !lines.contains("; ") {
        return with_long_op(lines, padding, encode);
    }
    let (watched, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
    lines.split("; ").for_each(|line| with_long_op(line, padding, |op| steps.push(&op.into())));
    let (watched, steps) = (watched.watched(), steps.steps());
    let transaction = Transaction { watched, answer_bytes_max: ANSWER_BYTES, steps, reply: None };
    encode(WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) })
}

/// Whether the entry has changed the state, and a hash of all its results.
fn run(level: FeatureLevel, case: &str, padding: usize) -> (bool, u32) {
    let (preparation, lines) = case.split_once(" => ").expect("a case has two parts");
    let machine = &mut machine_at(level);
    apply(machine, &entry(preparation, padding));
    let (digest, mut command) = (machine.digest(), entry(lines, padding));
    let stamp = Stamp { now_ms: 100, allowance_bytes: Some(ALLOWANCE_BYTES) };
    Command::stamp_in_place(&mut command, stamp.encode());
    let mut results: Vec<_> = observe_entry(machine, &command).into_iter().map(|it| it.1).collect();
    results.push(snapshot(machine));
    (machine.digest() != digest, hash(&results.concat()))
}

fn line_of(level: FeatureLevel, case: &str, padding: usize) -> String {
    let ((fits, inside), (more_fits, outside)) =
        (run(level, case, padding), run(level, case, padding + 1));
    assert_eq!((fits, more_fits), (true, false), "{case}: with {padding} bytes, and one more");
    format!("{padding} {inside:08x} {outside:08x} {case}")
}

pub fn record() -> Vec<u8> {
    // An entry that shares a long element, or edits in place, fits with any padding.
    let has_limit = |case: &&str| !run(RECORDED_LEVEL, case, ALLOWANCE_BYTES + 1).0;
    let lines = CASES.lines().map(str::trim).filter(has_limit).map(|case| {
        let (mut fitting, mut too_long) = (1_usize, ALLOWANCE_BYTES + 1);
        while fitting + 1 < too_long {
            let padding = fitting.midpoint(too_long);
            if run(RECORDED_LEVEL, case, padding).0 {
                fitting = padding;
            } else {
                too_long = padding;
            }
        }
        line_of(RECORDED_LEVEL, case, fitting) + "\n"
    });
    lines.collect::<String>().into_bytes()
}

#[test]
fn the_entries_of_each_release_exceed_their_allowance_at_the_same_byte() {
    for (commit, level) in RELEASES {
        let file = std::fs::read_to_string(format!("{DIRECTORY}/{commit}.allowances"));
        let file = file.expect("the fixture");
        assert!(file.lines().count() >= 20);
        for line in file.lines() {
            let fields: Vec<&str> = line.splitn(4, ' ').collect();
            assert_eq!(line_of(level, fields[3], fields[0].parse().expect("a length")), line);
        }
    }
}
