//! What feature level 10 does without old versions: removals, trims by whole leaves, and swaps.

use super::pinned::machine_at;
use super::*;
use crate::machine::steps::Execution;
use crate::redis::{Bounds, Run, Writable};
use crate::{EntryMoment, LEVEL_9, LEVEL_10, Refusal, Stamp, Store};

const MIB: usize = 1 << 20;

fn repeated(head: &str, form: &str, count: usize) -> String {
    let words =
        (0..count).map(|it| form.replace('#', &it.to_string()).replace('@', &format!("{it:0200}")));
    std::iter::once(head.to_owned()).chain(words).collect()
}

/// Applies an entry whose allowance is 2 MiB, as at a full node.
fn apply_at_limit(machine: &mut Machine, command: Vec<u8>) -> Outcome {
    apply_within(machine, command, 2 * MIB)
}

fn apply_within(machine: &mut Machine, mut command: Vec<u8>, allowance_bytes: usize) -> Outcome {
    Command::stamp_in_place(
        &mut command,
        Stamp { now_ms: 1, allowance_bytes: Some(allowance_bytes) }.encode(),
    );
    let entry =
        Entry { term: 1, index: machine.applied() + 1, payload: Payload::Command(command.into()) };
    machine.apply(&entry).unwrap().unwrap().outcome
}

fn multi(machine: &mut Machine, commands: &str) -> Option<Vec<String>> {
    let commands = lines(0, &commands.split("; ").collect::<Vec<_>>());
    match apply_at_limit(machine, transaction(&commands, u32::MAX)) {
        Outcome::Transaction(Some(steps)) => Some(
            steps
                .iter()
                .map(|it| String::from_utf8_lossy(it.as_reply().unwrap_or_default()).into())
                .collect(),
        ),
        outcome => {
            assert_eq!(outcome, Outcome::Refused(Refusal::TransactionTooLarge));
            None
        }
    }
}

fn with_jobs() -> Machine {
    let mut machine = machine_at(LEVEL_10);
    for (head, form) in
        [("zadd z", " # @"), ("sadd s", " @"), ("rpush l", " @"), ("hset h", " # @")]
    {
        apply(&mut machine, &single(0, &repeated(head, form, 15_000)));
    }
    machine
}

fn size(machine: &Machine, key: &str) -> usize {
    machine.store().collection(key.as_bytes()).map_or(0, |slot| slot.collection.cardinality())
}

#[test]
fn a_transaction_removes_more_than_it_could_undo() {
    let mut machine = with_jobs();
    let commands = repeated("zcard z", "; zrem z @; spop s; hdel h #", 3000)
        + "; zremrangebyrank z 0 4999; pfadd p 1; lrange l 0 9";
    let replies = multi(&mut machine, &commands).unwrap();
    assert!(replies.iter().all(|reply| !reply.starts_with('-')) && replies.len() == 9004);
    assert_eq!(["z", "s", "h"].map(|key| size(&machine, key)), [7000, 12_000, 12_000]);
}

#[test]
fn a_range_of_scores_after_a_large_removal_counts_only_its_members() {
    let mut machine = with_jobs();
    for (read, fits) in [
        ("zrangebyscore z 10 19", true),
        ("zrevrangebyscore z 19 10", true),
        ("zrange z 19 10 byscore rev", true),
        ("zrevrangebyscore z inf 0", false),
    ] {
        apply(&mut machine, &single(0, "copy z other replace"));
        let replies = multi(&mut machine, &format!("zremrangebyscore other 0 4999; {read}"));
        assert_eq!(replies.map(|it| it[1].starts_with("*10\r\n")), fits.then_some(true), "{read}");
    }
}

#[test]
fn a_transaction_that_could_lose_data_for_lack_of_memory_does_nothing() {
    let mut machine = with_jobs();
    apply(&mut machine, &single(0, "zadd few 1 a"));
    let before = machine.digest();
    for commands in [
        "zunionstore c 1 z; DEL z".to_owned(),
        "zremrangebyrank z 0 4999; sunionstore c s; DEL s".to_owned(),
        "SET a b; lrange l 0 -1; DEL l".to_owned(),
        repeated("SET a b; hgetdel h fields 15000", " #", 15_000) + "; DEL h",
        "zremrangebyrank z 0 4999; rename l m; lrange m 0 -1; DEL m".to_owned(),
        repeated("scard s", "; spop s", 15_000),
        "lpop l 20000; DEL l".to_owned(),
        "lrange l 0 5999; lpop l 6000".to_owned(),
        "lpop l 9000; spop s 9000".to_owned(),
        "zremrangebyrank z 0 4999; zpopmin z 10000; DEL z".to_owned(),
        "zremrangebyrank z 0 4999; rename z few; zrangebyscore few 0 inf; DEL few".to_owned(),
    ] {
        assert_eq!(
            (multi(&mut machine, &commands), machine.digest()),
            (None, before),
            "{commands:.60}"
        );
    }
}

#[test]
fn sorting_counts_little_more_than_it_takes() {
    let mut machine = machine_at(LEVEL_10);
    apply(&mut machine, &single(0, &repeated("rpush l", " #", 30_000)));
    apply_at_limit(&mut machine, single(0, "sort l limit 0 10 store first"));
    assert_eq!(size(&machine, "first"), 10);
}

#[test]
fn only_what_a_transaction_does_besides_removing_is_too_much_work() {
    let mut store = Store::default();
    store.set_agreed_level(LEVEL_10);
    let commands = [
        repeated("rpush l", " #", 1000),
        repeated("llen l", "; lrem l 0 #", 50),
        repeated("llen l", "; lpos l x", 50),
    ];
    let are_done: Vec<_> = (1..)
        .zip(commands)
        .map(|(index, commands)| {
            let bytes = transaction(&lines(0, &commands.split("; ").collect::<Vec<_>>()), u32::MAX);
            let Ok(Command::Write { op, .. }) = Command::decode(&bytes) else { panic!("a write") };
            let mut execution =
                Execution::within(Bounds { work: 2_000_000, ..Bounds::allowance(2 * MIB) });
            let outcome = execution.resume(
                &mut store,
                (&op.ops(), EntryMoment { index, now_ms: 1 }),
                u64::MAX,
            );
            matches!(outcome, Some(Outcome::Transaction(Some(_))))
        })
        .collect();
    assert_eq!(are_done, [true, true, false]);
}

#[test]
fn replies_and_old_versions_share_the_memory_wherever_their_entry_pauses() {
    let (reads, removal) = ("lrange l 0 -1; lrange l 0 7999", repeated("", "; zrem z @", 700));
    for (commands, is_done) in [
        (format!("{reads}; DEL l"), true),
        (format!("{reads}{removal}; DEL l"), true),
        (format!("llen l{removal}; zrangebyscore z 0 999; zrangebyscore z 0 999"), true),
        (format!("{reads}{removal}; zrangebyscore z 0 999"), false),
        (format!("{reads}; sunionstore c s; DEL s"), false),
    ] {
        let [whole, paused] = [u64::MAX, 1000].map(|work| {
            let mut machine = with_jobs();
            machine.limit_entry_work(work);
            let steps = lines(0, &commands.split("; ").collect::<Vec<_>>());
            (apply_within(&mut machine, transaction(&steps, u32::MAX), 4 * MIB), machine.digest())
        });
        assert!(whole == paused, "{commands:.60}");
        assert_eq!(matches!(whole.0, Outcome::Transaction(Some(_))), is_done, "{commands:.60}");
    }
}

fn is_done_within(machine: &mut Machine, commands: &str, allowance_bytes: usize) -> bool {
    let steps = lines(0, &commands.split("; ").collect::<Vec<_>>());
    let outcome = apply_within(machine, transaction(&steps, u32::MAX), allowance_bytes);
    matches!(outcome, Outcome::Transaction(Some(_)))
}

#[test]
fn a_union_in_a_transaction_needs_only_the_memory_of_its_reply() {
    for operation in ["sunion s few", "sinter s s", "sdiff s few"] {
        let commands = format!("sadd few 1; {operation}; DEL s");
        assert!(is_done_within(&mut with_jobs(), &commands, 3 * MIB), "{operation}");
    }
}

#[test]
fn what_a_read_builds_for_its_reply_is_bounded_also_after_a_large_removal() {
    let are_done = ["zunion 1 s", "sort_ro s alpha", "sunion s"].map(|read| {
        is_done_within(&mut with_jobs(), &format!("zremrangebyrank z 0 4999; {read}"), 4 * MIB)
    });
    assert_eq!(are_done, [false, false, true]);
}

#[test]
fn a_long_member_of_a_built_sorted_set_counts_once() {
    for builder in ["zunionstore c 1 z", "zrangestore c z 0 -1"] {
        let mut machine = with_jobs();
        let sizes = [3, 4].map(|mib| {
            apply_within(&mut machine, single(0, builder), mib * MIB);
            size(&machine, "c")
        });
        assert_eq!(sizes, [0, 15_000], "{builder}");
        assert!(machine.store().record(b"c").unwrap().heap_bytes() < 6 * MIB);
    }
}

#[test]
fn a_result_counts_about_as_much_as_it_takes_in_the_heap() {
    let builders = "sunionstore c s t; zunionstore c 2 s t; zrangestore c z 0 -1; copy s c replace; \
        copy z c replace; copy l c replace";
    for length in [4, 16, 50, 64, 95, 96, 124, 130, 250, 300, 345, 385, 520, 1030, 4100] {
        let mut store = Store::default();
        store.set_agreed_level(LEVEL_10);
        let mut counted_and_real = |line: &str| {
            let keyspace = &mut Writable(&mut store, 1);
            let mut run = with_words(line, |it| Run::new((0, &it), (1, 0), keyspace, Bounds::NONE));
            run.resume(keyspace, u64::MAX).unwrap();
            (run.result_bytes(), store.record(b"c").map_or(0, |it| it.heap_bytes()))
        };
        for number in 0..2000 {
            let member = format!("m{:01$x}", number * 7919 % 4093, length - 1);
            for head in [["sadd s", "sadd t"][number % 2], &format!("zadd z {number}.1"), "rpush l"]
            {
                counted_and_real(&format!("{head} {member}"));
            }
        }
        for builder in builders.split("; ") {
            let (counted, real) = counted_and_real(builder);
            let percent = real * 100 / counted;
            assert!((55..=110).contains(&percent), "{builder}, {length} bytes: {percent} %");
        }
    }
}

#[test]
fn a_result_and_the_replies_of_its_transaction_share_the_free_memory() {
    let reads = "lrange l 0 -1; lrange l 0 4999";
    for (commands, is_done) in [
        ("sunionstore c s; DEL s".to_owned(), true),
        ("sunionstore c s; copy s d".to_owned(), false),
        (format!("{reads}; DEL s"), true),
        (format!("{reads}; zunionstore c 1 s"), false),
        (format!("zunionstore c 1 s; {reads}"), false),
    ] {
        let mut machine = with_jobs();
        let before = machine.digest();
        assert_eq!(is_done_within(&mut machine, &commands, 4 * MIB), is_done, "{commands}");
        assert_eq!(machine.digest() != before, is_done, "{commands}");
    }
}

#[test]
fn one_long_job_does_not_keep_a_transaction_from_removing_the_short_ones() {
    let mut machine = with_jobs();
    let long = "x".repeat(50_000);
    for (name, arguments) in [("zadd", ["z", "1e9", &long]), ("hset", ["h", "long", &long])] {
        let words = Invocation::encode_words(name, &arguments.map(str::as_bytes));
        let command = Writing::Command(Invocation::new(row_named(name), &words, u32::MAX));
        apply(&mut machine, &encode(RedisOp::to_write(0, command)));
    }
    let before = machine.digest();
    let repeats = repeated("hlen h", "; hdel h #; hget h long", 1500);
    assert_eq!((multi(&mut machine, &repeats), machine.digest()), (None, before));
    multi(&mut machine, &repeated("hlen h", "; hget h #; hdel h #; zpopmin z", 1500)).unwrap();
    assert_eq!(["z", "h"].map(|key| size(&machine, key)), [13_501; 2]);
}

#[test]
fn the_copies_of_the_set_that_members_move_to_count_too() {
    let mut store = Store::default();
    store.set_agreed_level(LEVEL_10);
    let fills = repeated("sadd s", " @", 15_000) + "; " + &repeated("sadd few", " #", 2000);
    let moves = repeated("scard few", "; smove few s #", 2000);
    let in_place = [(1, fills), (2, moves)].map(|(index, commands)| {
        let bytes = transaction(&lines(0, &commands.split("; ").collect::<Vec<_>>()), u32::MAX);
        let Ok(Command::Write { op, .. }) = Command::decode(&bytes) else { panic!("a write") };
        let (mut execution, at) =
            (Execution::within(Bounds::allowance(2 * MIB)), EntryMoment { index, now_ms: 1 });
        let outcome = execution.resume(&mut store, (&op.ops(), at), u64::MAX);
        assert!(matches!(outcome, Some(Outcome::Transaction(Some(_)))));
        execution.is_in_place()
    });
    assert_eq!(in_place, [false, true]);
}

#[test]
fn fields_whose_values_do_not_fit_into_the_reply_stay() {
    let mut machine = with_jobs();
    let command = single(0, &repeated("hgetdel h fields 15000", " #", 15_000));
    assert!(apply_at_limit(&mut machine, command).as_reply().unwrap().starts_with(b"-OOM"));
    assert_eq!(size(&machine, "h"), 15_000);
}

#[test]
fn a_pop_with_a_count_delivers_what_fits_and_leaves_the_rest() {
    let mut machine = with_jobs();
    for (pop, key, words) in
        [("lpop l 20000", "l", 1), ("spop s 20000", "s", 1), ("zpopmax z 20000", "z", 2)]
    {
        let outcome = apply_at_limit(&mut machine, single(0, pop));
        let (reply, popped) = (outcome.as_reply().unwrap(), 15_000 - size(&machine, key));
        assert!(reply.starts_with(format!("*{}\r\n$", words * popped).as_bytes()), "{pop}");
        assert_eq!(reply.iter().filter(|byte| **byte == b'$').count(), words * popped);
        assert!((3 * MIB / 2..2 * MIB + 300).contains(&reply.len()), "{pop}: {}", reply.len());
    }
    let before = size(&machine, "l");
    let replies = multi(&mut machine, &repeated("llen l", "; rpop l 100", 1000)).unwrap();
    assert_eq!(replies.concat().matches('$').count(), before - size(&machine, "l"));
}

#[test]
fn ranges_leave_as_they_did_one_by_one() {
    let fills = [("zadd z", " 7 m#"), ("zadd z", " # @"), ("zadd z", " -# n#"), ("rpush l", " #")];
    let removals = "zremrangebyrank z 2000 4500; zremrangebyscore z 7 1500; \
        zremrangebyrank z -1100 -1; \
        zremrangebyrank z 0 1500; ltrim l 700 -900; ltrim l 5 6; \
        xtrim x maxlen 1234; xgroup|destroy x g";
    let [old, new] = [LEVEL_9, LEVEL_10].map(|level| {
        let mut machine = machine_at(level);
        fills.iter().for_each(|(head, form)| {
            drop(apply(&mut machine, &single(0, &repeated(head, form, 3000))))
        });
        multi(
            &mut machine,
            &(repeated("xgroup|create x g 0 mkstream", "; xadd x * f #", 3000)
                + "; xreadgroup group g c streams x >"),
        )
        .unwrap();
        let results: Vec<_> = removals
            .split("; ")
            .map(|line| (apply(&mut machine, &single(0, line)), machine.store().digest()))
            .collect();
        (results, contents(&machine))
    });
    assert_eq!(old.0, new.0);
    assert!(old.1 == new.1);
}

/// The allowance is so small that many transactions drop their undo, and many are given up.
#[test]
fn where_an_undo_is_dropped_depends_neither_on_pauses_nor_on_packing() {
    let (mut dropped, mut refused) = (0, 0);
    for seed in 0..12 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut stores = [Store::default(), Store::default()];
        for index in 1..300 {
            let lines: Vec<Line> = (0..rng.u32(2..7)).map(|_| any_line(&mut rng)).collect();
            let bytes = transaction(&lines, ANSWER_BYTES);
            let Ok(Command::Write { op, .. }) = Command::decode(&bytes) else { panic!("a write") };
            let (at, bounds) = (
                EntryMoment { index, now_ms: index * ENTRY_MS },
                Bounds::allowance(rng.usize(200..20_000)),
            );
            let mut results = stores.iter_mut().zip([u64::MAX, 1]).map(|(store, work)| {
                store.set_agreed_level(LEVEL_10);
                let mut execution = Execution::within(bounds);
                let outcome =
                    std::iter::repeat_with(|| execution.resume(store, (&op.ops(), at), work))
                        .flatten()
                        .next();
                (outcome, execution.is_in_place(), store.digest())
            });
            let whole = results.next().unwrap();
            assert_eq!(results.next().unwrap(), whole, "entry {index} of seed {seed}");
            dropped += usize::from(whole.1);
            refused += usize::from(matches!(whole.0, Some(Outcome::Refused(_))));
            // A node that has loaded a snapshot has packed what fits.
            let key = KEYS[rng.usize(..KEYS.len())].as_bytes();
            if let Some(slot) = stores[1].collection(key) {
                let mut loaded = crate::collections::Collection::new(slot.collection.layout());
                slot.collection
                    .iter(0..usize::MAX)
                    .for_each(|(key, value)| loaded.push(&key, &value));
                stores[1].take_back(key, loaded);
            }
        }
    }
    assert!(dropped > 100 && refused > 100, "{dropped} dropped, {refused} refused");
}

#[test]
fn large_databases_are_swapped_at_once_also_during_a_snapshot_and_watches_notice() {
    let mut machine = machine_at(LEVEL_10);
    let sets = (0..3000).map(|it| (it as Db % 2 * 3, format!("SET {} {it}", it / 4)));
    apply(&mut machine, &transaction(&sets.collect::<Vec<_>>(), ANSWER_BYTES));
    let (frozen, watched) = (snapshot(&mut machine), machine.store().watched_version(b"0"));
    machine.limit_entry_work(5000);
    machine.begin_snapshot();
    apply_pausing(&mut machine, &single(0, "swapdb 3 0"), |_| panic!("it pauses"));
    apply(&mut machine, &single(3, "DEL 1"));
    assert!(machine.snapshot_piece(usize::MAX).0 == frozen);
    assert!(machine.store().changes_since(3).is_err());
    let mut restarted = load([&snapshot(&mut machine)[..]].into_iter()).unwrap();
    for machine in [&mut machine, &mut restarted] {
        assert_eq!(machine.store().get(b"0").as_deref(), Some(&b"3"[..]));
        assert!(machine.store().watched_version(b"0") > watched);
        let back = transaction(&lines(0, &["SET 5 x", "swapdb 0 3", "SET 6 y"]), ANSWER_BYTES);
        apply_pausing(machine, &back, |_| panic!("it pauses"));
        assert_eq!(machine.store().get(b"0").as_deref(), Some(&b"2"[..]));
    }
    assert!(snapshot(&mut machine) == snapshot(&mut restarted));
}

#[test]
fn the_expected_size_of_a_snapshot_is_its_size() {
    let mut machine = machine_at(LEVEL_10);
    (0..20).for_each(|key| {
        drop(apply(&mut machine, &single(0, &repeated(&format!("rpush {key}"), " #", 5000))))
    });
    let (expected, real) = (machine.snapshot_bytes(), snapshot(&mut machine).len());
    assert!((real..real + real / 100).contains(&expected), "{expected} for {real}");
}

#[test]
fn a_tree_that_grows_is_in_the_store_during_each_pause_and_may_be_moved() {
    let (mut whole, mut paused) = (with_jobs(), with_jobs());
    paused.limit_entry_work(50_000);
    for (head, form) in [("hset h", " x# @"), ("sadd s", " x#"), ("zadd z", " # x@")] {
        let (command, mut pauses) = (single(0, &repeated(head, form, 1000)), 0);
        let outcome = apply_pausing(&mut paused, &command, |machine| {
            assert!(size(machine, &head[5..]) >= 15_000, "{head}");
            assert!(machine.evacuate(&mut { usize::MAX }));
            pauses += 1;
        });
        assert!(pauses > 30 && outcome == apply(&mut whole, &command), "{head}");
    }
    assert!(snapshot(&mut paused) == snapshot(&mut whole));
}

#[test]
fn values_that_a_transaction_reads_and_deletes_need_only_the_memory_of_their_reply() {
    let mut machine = machine_at(LEVEL_10);
    assert!(is_done_within(&mut machine, &repeated("llen l", "; SET # @@@@@", 4500), 64 * MIB));
    let commands = repeated("mget", " #", 4500) + &repeated("", "; DEL #", 4500);
    assert!(is_done_within(&mut machine, &commands, 4 * MIB));
    assert_eq!(machine.store().key_count(), 0);
}
