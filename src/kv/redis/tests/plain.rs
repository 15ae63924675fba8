//! A plain function does what the future of its command does, and a modest transaction does the same
//! with and without an undo.

use super::*;
use crate::redis::row::Body;
use crate::redis::{Bounds, Run, Writable};
use crate::{LEVEL_13, Store};

const SHORT_FORMS: &str = "\
    lpush L M; rpush L M M M; lpop L; rpop L; sadd S M; sadd S N M M; spop S; hset H M N; \
    hset H M M M N; zadd Z N M; zadd Z 0.5 M; zadd Z -0 M; zpopmin Z; zpopmax Z; xadd X * M M; \
    lpush K M; lpop K; sadd K M; spop K; hset K M M; zadd K N M; zpopmin K; xadd K * f v; \
    hset H M N M; zadd Z nan M; zadd Z nx N; xadd X * M M M; xadd X 1-1 f v; lpop L 1; \
    hdel H M M; srem S M N; zrem Z M M; lpushx L M; rpushx K M; hmset H M M; zincrby Z N M; \
    zadd Z gt ch N M; zadd Z xx incr N M; hget H M; hmget H M M; hget K; mget M K M; lpush L; \
    PEXPIRE K 90000; xsetid X 18446744073709551615-18446744073709551615";

const MODEST_FORMS: &str = "\
    lpush L M; rpushx K M; lrem L 0 M; ltrim L 1 -2; llen K; sadd S M N; srem K M; scard S; hdel H M; \
    hset H M N; hsetnx K M M; hincrby H M N; hincrbyfloat H M 0.5; hexists H M; zadd Z N M N M; \
    zadd Z nan M; zrem Z M; zremrangebyscore Z 0 N; zcard K; zscore Z M; \
    exists K K; SET K M; DEL K; PEXPIRE K 90000";

fn one_of(forms: &str, rng: &mut fastrand::Rng) -> Line {
    let template = rng.choice(forms.split("; ").collect::<Vec<_>>()).expect("there are some");
    let spread = [3, 400][rng.usize(0..2)];
    let words: Vec<_> = template.split(' ').map(|word| fill(word, spread, rng)).collect();
    (if rng.u32(0..4) == 0 { 2 } else { 0 }, words.join(" "))
}

/// All that a transaction counts of a command, and its reply.
fn execute(store: &mut Store, (db, line): &Line, at: Index, is_long: bool) -> String {
    with_words(line, |command| {
        let is_long = is_long && !matches!(command.row.body, Body::Plain(_));
        let (begin, keyspace) =
            (if is_long { Run::long } else { Run::new }, &mut Writable(store, at));
        let mut run = begin((*db, &command), (at * ENTRY_MS, at), keyspace, Bounds::MAX);
        let reply = run.resume(keyspace, u64::MAX).expect("nothing pauses without a limit");
        let edited = run.traces.edited.as_deref().map(|it| (it.key.clone(), it.bytes));
        let counted = (run.used(), run.edits(), edited, run.traces.has_written, run.traces.lookups);
        format!("{} {counted:?}", reply.escape_ascii())
    })
}

/// Other commands make trees, fields that expire and keys of other types.
#[test]
fn a_short_command_does_and_counts_the_same_in_both_forms() {
    for seed in 0..20 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut stores = [Store::default(), Store::default()];
        for at in 1..600 {
            let is_any = at < 60 || rng.u32(0..20) == 0;
            let line = if is_any { any_line(&mut rng) } else { one_of(SHORT_FORMS, &mut rng) };
            let (listens, can_undo, undoes) = (rng.u32(0..4) > 0, rng.bool(), rng.u32(0..8) == 0);
            let [found, expected] = [0, 1].map(|side| {
                let store = &mut stores[side];
                if line.1.starts_with(char::is_uppercase) {
                    let at = crate::EntryMoment { index: at, now_ms: at * ENTRY_MS };
                    return format!("{:?}", with_op(&line, |op| store.apply(op, at)));
                }
                can_undo.then(|| store.begin());
                let done = (execute(store, &line, at, side == 1), store.take_undo_bytes());
                if can_undo && undoes {
                    store.roll_back()
                } else {
                    store.commit()
                }
                let events = store.take_events(listens);
                format!("{done:?} {:?} {events:?} {}", store.digests(), store.take_has_published())
            });
            assert_eq!(found, expected, "{line:?}, entry {at} of seed {seed}");
        }
        let [found, expected] = stores.map(|it| format!("{:?}", it.collections()));
        assert_eq!(found, expected, "seed {seed}");
    }
}

/// `HGET` may have a long reply, so its transaction keeps an undo. Snapshots keep old versions.
#[test]
fn a_modest_transaction_needs_no_undo() {
    for seed in 0..10 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut machines = [filled(seed, 60), filled(seed, 60)];
        for machine in &mut machines {
            let membership = raftkv_raft::Membership { level: LEVEL_13, ..Default::default() };
            machine.set_membership(60, membership.into());
            machine.limit_entry_work(1);
        }
        let frozen = snapshot(&mut machines[0]);
        machines[0].begin_snapshot();
        for index in 0..200 {
            let steps: Vec<_> =
                (0..rng.u32(2..6)).map(|_| one_of(MODEST_FORMS, &mut rng)).collect();
            let [found, expected] = [(0, "hlen none"), (1, "hget none f")].map(|(side, last)| {
                let machine = &mut machines[side];
                let command =
                    transaction(&[steps.clone(), lines(0, &[last])].concat(), ANSWER_BYTES);
                let check = |it: &mut Machine| assert_eq!(it.store().can_undo(), side == 1);
                let Outcome::Transaction(Some(mut outcomes)) =
                    apply_pausing(machine, &command, check)
                else {
                    panic!("{steps:?} is not done");
                };
                outcomes.pop();
                // An undo keeps an unnamed event from merging with the next one of its key.
                let mut events = machine.take_events(true).unwrap_or_default();
                events.retain(|event| event.class != crate::store::EventClass::Unnamed);
                (outcomes, machine.digest(), format!("{events:?}"))
            });
            assert_eq!(found, expected, "entry {index} of seed {seed}");
        }
        assert!(machines[0].snapshot_piece(usize::MAX).0 == frozen, "seed {seed}");
        assert_eq!(contents(&machines[0]), contents(&machines[1]), "seed {seed}");
    }
}

/// Writing a member again counts as a removal, and enough removals pack a small tree.
#[test]
fn adding_existing_members_to_a_small_tree_keeps_the_digest() {
    let (mut machine, long) = (Machine::default(), "l".repeat(3900));
    (0..100).for_each(|member| drop(apply(&mut machine, &single(0, &format!("sadd s m{member}")))));
    let digest = machine.digest();
    for line in [format!("sadd s {long}"), format!("srem s {long}")] {
        apply(&mut machine, &single(0, &line));
    }
    assert!(machine.store().collection(b"s").is_some_and(|it| it.collection.is_tree()));
    for _ in 0..100 {
        apply(&mut machine, &single(0, "sadd s m1"));
        assert_eq!(machine.digest(), digest);
    }
}

#[test]
fn a_tree_that_is_popped_empty_is_deleted() {
    for (add, pop) in [("rpush k", "lpop k"), ("sadd k", "spop k"), ("zadd k 1", "zpopmin k")] {
        let mut machine = Machine::default();
        for member in 0..1000 {
            apply(&mut machine, &single(0, &format!("{add} {member:040}")));
        }
        assert!(machine.store().collection(b"k").is_some_and(|it| it.collection.is_tree()));
        assert_eq!(machine.store().changes(), 1000, "{add}");
        for _ in 0..1001 {
            apply(&mut machine, &single(0, pop));
        }
        assert_eq!((machine.store().key_count(), machine.store().changes()), (0, 2000), "{pop}");
        assert_eq!(machine.digest(), Machine::default().digest(), "{pop}");
    }
}
