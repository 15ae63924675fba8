//! Searches at any node, beside writes to their keys and indexes that come and go.
//!
//! The oracle has no index. It answers each search by a plain scan of its keys, so a search has to fit
//! into the serial order like any other read.

use super::Run;
use super::client::Client;
use super::cluster::{Task, join};
use super::excuses::{Event, is_refusal};
use super::operator::insist;
use super::oracle::Outcome;
use super::pipelines::{draw, exchange};
use super::plan::{Memory, any};
use crate::world::{MS, SECOND};
use std::cell::Cell;

/// In the notation of `pipelines::WRITES`. An index finds a key by `g`, and returns `t`.
const WRITES: &[&str] = &[
    "HSET doc:?? g g? t #",
    "HSET doc:?? g g? t #",
    "HDEL doc:?? g #",
    r##"JSON.SET doc:?? $ {"g":"g?","t":"#"}"##,
    r##"JSON.SET doc:?? $ {"g":"g?","t":"#"}"##,
    r##"JSON.MERGE doc:?? $ {"g":"g?","t":"#"}"##,
    "DEL doc:?? #",
    "DEL doc:?? #",
    "SET doc:?? #",
    "MULTI;RENAME doc:?? doc:??;DEL #;EXEC",
    "MULTI;COPY doc:?? doc:?? REPLACE;PEXPIRE doc:?? 100000000;DEL #;EXEC",
    "MULTI;RENAME doc:?? apart;DEL #;EXEC",
    "MULTI;RENAME apart doc:??;DEL #;EXEC",
    "EVAL redis.call('del',KEYS[1])return(redis.call('hset',KEYS[1],'g','g?','t',ARGV[1])) 1 doc:?? #",
];
const KEYS: [&str; 4] = ["doc:00", "doc:01", "doc:10", "doc:11"];
/// With so many further keys, a build takes several turns.
const BALLAST: &str =
    "EVAL for\ti=1,1500\tdo\tredis.call('hset','doc:0-'..i,'g','none','t',i)end 0";

/// The indexes of generation `n` are `hash:n` and `json:n`.
#[derive(Default)]
struct Generations {
    /// Its creation is acknowledged.
    newest: Cell<usize>,
    /// No drop of this one or a later one was sent.
    oldest: Cell<usize>,
}

/// The words of a reply to one of these searches, with its hits in the order of their keys.
pub fn in_order(reply: &str) -> String {
    let Some((total, hits)) = reply.trim_end_matches(']').split_once(' ') else {
        return reply.trim_end_matches(']').to_owned();
    };
    let mut hits: Vec<_> = hits.split("] ").collect();
    hits.sort_unstable();
    format!("{total} {}", hits.join(", "))
}

/// What [`in_order`] has to make of the reply to this search. `ask` has a server without indexes answer.
pub fn scan(search: &str, mut ask: impl FnMut(String) -> String) -> String {
    let words: Vec<_> = search.split(' ').collect();
    let group = words[2].trim_start_matches("@g:{").trim_end_matches('}');
    let mut field = |key: &str, name: &str| {
        let line = if words[1].starts_with("json") { "JSON.GET" } else { "HGET" };
        ask(format!("{line} {key} {name}")).trim_matches('"').to_owned()
    };
    let mut hits = Vec::new();
    for key in KEYS {
        if field(key, "g") == group {
            hits.push(format!(" {key} [t {}]", field(key, "t")));
        }
    }
    in_order(&format!("[:{}{}]", hits.len(), hits.concat()))
}

/// Repeats a command until it has taken effect, perhaps by an earlier attempt.
pub async fn change_index(run: &Run, line: &str, repeated: &str) {
    loop {
        let mut client = run.connect().await;
        client.timeout = 2 * SECOND;
        match client.try_ask(line).await {
            Ok(reply) if reply == "+OK" || reply.ends_with(repeated) => return,
            Ok(reply) => assert!(is_refusal(&reply), "{line}: {reply}"),
            Err(_) => {}
        }
    }
}

async fn create(run: &Run, generation: usize) {
    for (kind, schema) in [("hash", "g TAG t TEXT"), ("json", "$.g AS g TAG $.t AS t TAG")] {
        let line = format!("FT.CREATE {kind}:{generation} ON {kind} PREFIX 1 doc: SCHEMA {schema}");
        change_index(run, &line, "already exists").await;
    }
}

async fn replace_indexes(run: &Run, generations: &Generations) {
    loop {
        run.rest(fastrand::u64(..SECOND)).await;
        if run.is_healed() {
            return;
        }
        let old = generations.newest.get();
        create(run, old + 1).await;
        generations.newest.set(old + 1);
        generations.oldest.set(old + 1);
        for kind in ["hash", "json"] {
            change_index(run, &format!("FT.DROPINDEX {kind}:{old}"), "no such index").await;
        }
    }
}

/// Returns whether the connection may go on.
async fn send_some(
    run: &Run,
    client: &mut Client<'_>,
    generations: &Generations,
    writes: bool,
) -> bool {
    let generation = generations.newest.get();
    let mut sent = Vec::new();
    for _ in 0..fastrand::usize(1..=4) {
        let index = any(&["hash", "json"]);
        let search = format!("FT.SEARCH {index}:{generation} @g:{{g?}} RETURN 1 t");
        let templates = if writes && fastrand::bool() { WRITES } else { &[&search[..]] };
        sent.push(draw(run, client, templates));
    }
    let is_answered = exchange(run, client, &sent).await.is_ok();
    for number in sent.iter().filter_map(|it| it.0) {
        let operation = &mut run.history.borrow_mut()[number];
        let Outcome::Done { replies, .. } = &operation.outcome else { continue };
        if replies[0].starts_with("-No such index") {
            assert!(generation < generations.oldest.get(), "an index is lost: {operation:?}");
            operation.outcome = Outcome::NotDone(replies[0].clone());
        } else if !operation.is_write && replies[0].contains("doc:") {
            run.count("a search finds a key");
        }
    }
    is_answered
}

async fn write_and_search(run: &Run, generations: &Generations) {
    while !run.is_healed() {
        let mut client = run.connect().await;
        while !run.is_healed() && send_some(run, &mut client, generations, true).await {
            run.cluster.sleep(fastrand::u64(..=4 * run.swarm.think) + MS).await;
        }
    }
}

fn has_right_clocks(run: &Run) -> bool {
    let events = run.cluster.events(&(0..run.cluster.now()));
    !events.iter().any(|(event, _)| matches!(event, Event::WrongClock(_)))
}

/// A search misses a key or a field whose time has come. Whatever the clocks say, it agrees with `HGET`.
async fn outlive_keys(run: &Run) {
    change_index(run, "FT.CREATE brief PREFIX 1 brief: SCHEMA g TAG", "already exists").await;
    for number in (0..).take_while(|_| !run.is_healed()) {
        let (key, ms) = (format!("brief:{number}"), fastrand::u64(20..200));
        let expire = any(&["'pexpire',KEYS[1],?", "'hpexpire',KEYS[1],?,'FIELDS',1,'g'"]);
        let expire = expire.replace('?', &ms.to_string());
        let script =
            format!("redis.call('hset',KEYS[1],'g','n{number}','t',1)redis.call({expire})");
        if run.connect().await.attempt(&format!("EVAL {script} 1 {key}")).await.is_none() {
            continue;
        }
        let expired_at = run.cluster.now() + (ms + 2) * MS;
        let looks =
            [format!("HGET {key} g"), format!("FT.SEARCH brief @g:{{n{number}}} NOCONTENT")];
        let mut misses = [false; 2];
        while misses != [true; 2] && !run.is_healed() {
            let look = fastrand::usize(..2);
            let mut client = run.connect().await;
            let asked_at = run.cluster.now();
            let Some(reply) = client.attempt(&looks[look]).await else { continue };
            misses[look] = reply == "(nil)" || reply == "[:0]";
            let is_over = misses[1 - look] || (asked_at > expired_at && has_right_clocks(run));
            assert!(misses[look] || !is_over, "{key} has expired, but: {reply}");
        }
        if misses == [true; 2] {
            run.count("a search misses an expired key");
        }
    }
}

pub async fn search(run: &Run) {
    if run.plan.memory == Memory::Ample && fastrand::u8(..4) == 0 {
        insist(run, BALLAST).await;
    }
    create(run, 0).await;
    let generations = &Generations::default();
    let mut tasks: Vec<Task<'_>> =
        vec![Box::pin(replace_indexes(run, generations)), Box::pin(outlive_keys(run))];
    tasks.extend((0..2).map(|_| Box::pin(write_and_search(run, generations)) as Task<'_>));
    join(tasks).await;
    run.await_calm().await;
    for node in 0..run.members.get() {
        let is_answered = send_some(run, &mut run.connect_to(node), generations, false).await;
        assert!(is_answered, "raft-{node} answers no search after the faults");
    }
}
