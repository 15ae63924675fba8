//! What must hold for all commands together. These tests are beside the code because they stop an entry
//! between two slices. The simulator and `tests/interop/redis/differential` check the replies.

mod bounds;
mod costs;
mod documents;
mod estimates;
mod etcd;
mod garbage;
mod in_place;
mod json_work;
mod pauses;
mod payloads;
mod pinned;
mod plain;
mod recordings;
mod snapshots;

use super::{Db, Invocation, RedisOp, Writing, row_named};
use crate::{
    Command, Expiry, FreeBudget, Loader, Machine, Outcome, Progress, StepBuffer, TimeCondition,
    TimedOp, Transaction, TransactionStep, WatchedBuffer, WriteOp,
};
use raftkv_raft::{Entry, Index, Payload};

/// The time that passes from one entry to the next.
const ENTRY_MS: u64 = 10;
/// Enough for all older operations of a transaction.
const ANSWER_BYTES: u32 = 100_000;

/// A capital letter is a key of that type, `K` for any key, `M` for a member, `N` for a number and
/// `I` for an id. The rest of a line after `...` is repeated, sometimes so often that a tree is needed.
const TEMPLATES: &str = "\
    rpush L ... M; lpush L ... M; lpop L N; rpop L; ltrim L N -2; lrem L 0 M; linsert L after M M; \
    lset L N M; lmove L L left right; lrange L 0 -1; lpos L M count 0; lindex L N; blpop L L 0; \
    lmpop 2 L L right count N; sort L alpha store L; sort S by * get # get *->m1 limit 1 N; \
    hset H ... M N; hdel H ... M; hincrby H M N; hincrbyfloat H M 0.5; hsetnx H M M; hgetall H; \
    hpexpire H N fields 2 M M; hpersist H fields 1 M; hpttl H fields 1 M; hrandfield H N withvalues; \
    hgetex H px N fields 2 M M; hgetex H fields 1 M persist; \
    hscan H 0 count N; sadd S ... M; sadd S ... N; srem S ... M; spop S N; smove S S M; smembers S; \
    sunionstore S S S; sinterstore S S S; sdiffstore S S S; sintercard 2 S S; srandmember S -9; \
    sscan S N match m1*; zadd Z ... N M; zincrby Z N M; zrem Z ... M; zpopmax Z N; zrank Z M; \
    zrange Z 0 -1 withscores; zrangestore Z Z 1 N byscore; zremrangebyrank Z 1 N; zscan Z 0; \
    zremrangebyscore Z N +inf; zremrangebylex Z [M +; zunionstore Z 2 Z S weights 2 N; zcount Z 1 N; \
    zinter 2 Z Z withscores; zdiffstore Z 2 Z Z; zrandmember Z N; zmpop 1 Z min count N; \
    xadd X * ... M M; xadd X * f M; xadd X maxlen N * f M; xtrim X minid I; xdel X I I; xrange X - +; \
    xgroup|create X g 0 mkstream; xreadgroup group g M count N streams X >; xread streams X 0; \
    xreadgroup group g M streams X 0; xack X g I I; xautoclaim X g M 0 0; xclaim X g M 0 I force; \
    xpending X g; xpending X g - + N; xgroup|delconsumer X g M; xgroup|destroy X g; xinfo|groups X; \
    xinfo|stream X full; xinfo|stream X; xinfo|consumers X g; xgroup|setid X g I; xsetid X I; \
    rename K K; copy K K db 2 replace; move K 0; move K 2; setrange K N M; object|encoding K; \
    bitfield M incrby u9 N N get i64 #1; bitfield_ro M get u8 N; bitop xor M M M K; bitpos M 0 1 N bit; \
    pfadd p ... M; pfcount p M; pfmerge M p; getrange M 1 N; getbit K N; bitcount M 1 N bit; \
    set M M ifne M px N get; digest M; delex K; delex M ifne M; msetex 2 M M K M px N; \
    hsetex H px N fields 2 M M M M; hsetex H fxx keepttl fields 1 M M; hgetdel H fields 2 M M; \
    xdelex X delref ids 2 I I; xackdel X g acked ids 2 I I; xtrim X maxlen N acked; \
    xadd X delref maxlen N * f M; xreadgroup group g M claim N count N streams X >; \
    geoadd Z ... 1.5 2.5 M; geoadd Z ch N 3 M; geopos Z M M; geohash Z M; geodist Z M M km; \
    geosearch Z fromlonlat 1 2 bybox N N km count N withdist; georadius Z 1 2 N km desc storedist Z; \
    geosearchstore Z Z frommember M byradius N mi count N any; georadiusbymember_ro Z M N km; \
    increx M byint N ubound 99 saturate px N enx; increx K byfloat 0.5; \
    xnack X g silent ids 2 I I force; \
    json.mset J $ {\"a\":[1,{\"a\":[true]}],\"s\":\"x\"} ... J $.n N; json.arrappend J $..a ... N; \
    json.set J $.b [7]; json.merge J $ {\"s\":null,\"o\":{\"a\":[]}}; json.del J $.a[:2]; \
    json.get J indent x $..a .s; json.mget J K $.a[?(@>1)]; json.numincrby J $..* N; json.resp J; \
    json.toggle J $..*; json.strappend J $.* \"y\"; json.arrinsert J a -1 N; json.arrpop J $..a N; \
    json.arrtrim J $..a 1 N; json.arrindex J a N; json.clear J $.o; json.objkeys J $..*; \
    dump K; swapdb 0 2; SET K M; SET M M; SET M M; DEL K; PEXPIRE K N; FLUSHDB";

const KEYS: [&str; 8] = ["l", "l2", "h", "s", "s2", "z", "x", "j"];

/// A command with its database. Names in upper case stand for the log's older operations.
type Line = (Db, String);

fn lines(db: Db, lines: &[&str]) -> Vec<Line> {
    lines.iter().map(|line| (db, line.to_string())).collect()
}

fn fill(word: &str, spread: u32, rng: &mut fastrand::Rng) -> String {
    match word {
        "K" => KEYS[rng.usize(..KEYS.len())].to_owned(),
        "L" | "S" if rng.u32(0..3) == 0 => word.to_lowercase() + "2",
        "L" | "S" | "H" | "Z" | "X" | "J" => word.to_lowercase(),
        "M" if rng.u32(0..200) == 0 => "long".repeat(70),
        "M" => format!("m{}", rng.u32(0..spread)),
        "[M" => format!("[m{}", rng.u32(0..spread)),
        "N" => [rng.u32(1..4), rng.u32(1..300)][rng.usize(0..2)].to_string(),
        "I" => format!("{}-0", ENTRY_MS * rng.u64(1..100)),
        _ => word.to_owned(),
    }
}

fn any_line(rng: &mut fastrand::Rng) -> Line {
    let is_growing = rng.u32(0..4) == 0;
    let templates = TEMPLATES.split("; ").filter(|it| !is_growing || it.contains("..."));
    let template = rng.choice(templates.collect::<Vec<_>>()).expect("there are some");
    let (head, repeated) = template.split_once(" ... ").unwrap_or((template, ""));
    let (times, spread) = if rng.u32(0..4) == 0 { (200, 400) } else { (2, 8) };
    let repeated = std::iter::repeat_n(repeated.split_whitespace(), times).flatten();
    let words: Vec<_> = head.split(' ').chain(repeated).map(|it| fill(it, spread, rng)).collect();
    (if rng.u32(0..4) == 0 { 2 } else { 0 }, words.join(" "))
}

fn with_words<T>(line: &str, then: impl FnOnce(Invocation<'_>) -> T) -> T {
    let (name, args) = line.split_once(' ').unwrap_or((line, ""));
    let args: Vec<&[u8]> = args.split_terminator(' ').map(str::as_bytes).collect();
    let words = &Invocation::encode_words(name, &args);
    let invocation = Invocation::new(row_named(name), words, 1024);
    let level = invocation.row.level_with(&args);
    // The reply of a slow command counts as its whole key.
    then(Invocation { level, grows: true, is_slow: name != "hget", ..invocation })
}

fn with_op<T>((db, line): &Line, then: impl FnOnce(WriteOp<'_>) -> T) -> T {
    let older = match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["SET", key, value] => WriteOp::Put { key: key.as_bytes(), value: value.as_bytes() },
        ["DEL", key] => WriteOp::Delete { key: key.as_bytes() },
        ["FLUSHDB"] => WriteOp::Flush,
        ["PEXPIRE", key, ms] => {
            let expiry = Expiry::After(ms.parse().unwrap_or(1));
            let (key, condition) = (key.as_bytes(), TimeCondition::Always);
            WriteOp::Timed { stamp: 0, op: TimedOp::Expire { key, expiry, condition, get: false } }
        }
        ["FLUSHALL"] => return then(RedisOp::to_write(*db, Writing::FlushAll)),
        // No key has this version, so the transaction ends here.
        ["CONFLICT"] => {
            return then(RedisOp::to_write(*db, Writing::Watch { key: b"", version: 1 }));
        }
        _ => return with_words(line, |it| then(RedisOp::to_write(*db, Writing::Command(it)))),
    };
    let mut step = Vec::new();
    TransactionStep::from(older).encode(&mut step);
    then(RedisOp::to_write(*db, Writing::Op(&step)))
}

fn encode(op: WriteOp<'_>) -> Vec<u8> {
    Command::Write { request: None, op }.to_bytes()
}

fn single(db: Db, line: &str) -> Vec<u8> {
    with_op(&(db, line.to_owned()), encode)
}

fn transaction(lines: &[Line], answer_bytes_max: u32) -> Vec<u8> {
    let (watched, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
    lines.iter().for_each(|line| with_op(line, |op| steps.push(&op.into())));
    let (watched, steps) = (watched.watched(), steps.steps());
    let op = TimedOp::Transaction(Transaction { watched, answer_bytes_max, steps, reply: None });
    encode(WriteOp::Timed { stamp: 0, op })
}

fn remove_expired(keys_max: u32) -> Vec<u8> {
    encode(WriteOp::Timed { stamp: 0, op: TimedOp::RemoveExpired { keys_max } })
}

fn any_command(rng: &mut fastrand::Rng) -> Vec<u8> {
    match rng.u32(0..12) {
        0 => remove_expired(rng.u32(1..5)),
        kind @ (1 | 2) => {
            let mut lines: Vec<Line> = (0..rng.u32(1..6)).map(|_| any_line(rng)).collect();
            lines.extend((kind == 2).then(|| (2, "CONFLICT".to_owned())));
            transaction(&lines, ANSWER_BYTES)
        }
        _ => with_op(&any_line(rng), encode),
    }
}

/// Applies the command as the next entry, and calls `between` at each pause.
fn apply_pausing(
    machine: &mut Machine,
    command: &[u8],
    mut between: impl FnMut(&mut Machine),
) -> Outcome {
    let (index, mut bytes): (Index, raftkv_raft::Bytes) = (machine.applied() + 1, command.into());
    Command::stamp(&mut bytes, index * ENTRY_MS);
    let entry = Entry { term: 1, index, payload: Payload::Command(bytes) };
    loop {
        match machine.apply_some(&entry, true).expect("it was just encoded") {
            Progress::Partly => between(machine),
            Progress::Whole(executed) => return executed.expect("it is a command").outcome,
        }
    }
}

fn apply(machine: &mut Machine, command: &[u8]) -> Outcome {
    apply_pausing(machine, command, |_| ())
}

/// The same seed gives the same state.
fn filled(seed: u64, entries: usize) -> Machine {
    let (mut machine, mut rng) = (Machine::default(), fastrand::Rng::with_seed(seed));
    (0..entries).for_each(|_| drop(apply(&mut machine, &any_command(&mut rng))));
    machine
}

fn free_all(machine: &mut Machine) {
    machine.free_some(FreeBudget::of(usize::MAX, usize::MAX));
}

/// Unlike the digest, it shows the order of lists, and the last change of each key.
fn snapshot(machine: &mut Machine) -> Vec<u8> {
    machine.begin_snapshot();
    let (bytes, is_last) = machine.snapshot_piece(usize::MAX);
    assert!(is_last, "there is no limit");
    bytes
}

fn load<'a>(mut pieces: impl Iterator<Item = &'a [u8]>) -> Option<Machine> {
    let mut loader = Loader::default();
    pieces.try_for_each(|piece| loader.feed(piece)).ok()?;
    loader.finish().ok()
}

/// All keys with all that they hold. Databases that are empty do not show.
fn contents(machine: &Machine) -> String {
    let filled = machine.store().databases().filter(|(_, store)| store.key_count() > 0);
    let shown = filled.map(|(db, store)| {
        let strings = store.range(b"", None).map(|(key, _)| (key.clone(), store.item(&key)));
        format!("{db}: {:?} {:?}\n", strings.collect::<Vec<_>>(), store.collections())
    });
    shown.collect()
}

#[test]
fn the_differential_test_sends_every_command() {
    let path =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/interop/redis/differential/commands.txt");
    let templates = std::fs::read_to_string(path).expect("the file exists").to_ascii_lowercase();
    let lines = templates.lines().filter(|line| !line.starts_with(['#', '=']));
    let sent: Vec<Vec<&str>> =
        lines.map(|line| line.split(|it| " ()[]{}|".contains(it)).collect()).collect();
    let is_sent = |name: &str| sent.iter().any(|line| name.split('|').all(|it| line.contains(&it)));
    // The Redis that it compares with may lack the module.
    let rows =
        super::FAMILIES.iter().filter(|(group, _)| *group != "json").flat_map(|(_, rows)| *rows);
    let names = rows.map(|row| row.signature.name).filter(|it| *it != super::waiting::XREAD_OR_IDS);
    let unsent: Vec<&str> = names.filter(|name| !is_sent(name)).collect();
    assert!(unsent.is_empty(), "{path} has no template for {unsent:?}");
}

#[test]
fn words_that_are_encoded_into_their_entry_give_the_same_bytes() {
    let entry = with_words("hset h f v", |it| it.to_entry(2, "hset", &[b"h", b"f", b"v"]));
    assert_eq!(entry, single(2, "hset h f v"));
}
