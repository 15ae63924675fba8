//! Clients that send pipelines of all families of commands to any node, time out, and leave.

use super::Run;
use super::client::{Client, Lost};
use super::cluster::{Task, join};
use super::excuses::{Event, NOT_DONE};
use super::oracle::{Operation, Outcome};
use super::plan::Memory;
use crate::world::{MS, Micros};

/// `#` becomes the tag, `?` one of two digits, and `;` separates the commands of one operation. A write
/// that takes no value names its tag as a further key or member.
pub const WRITES: &[&str] = &[
    "SET s? #",
    "SET s? # GET",
    "SET s? # NX",
    "SET s? # XX PX 100000000",
    "APPEND s? #",
    "MSET s0 # s1 #",
    "SETRANGE s? 3 #",
    "DEL s? #",
    "UNLINK l? h? #",
    "DEL t? z? x #",
    "LPUSH l? #",
    "RPUSH l? a #",
    "LSET l? 0 #",
    "LINSERT l? BEFORE a #",
    "LMPOP 2 l? # LEFT COUNT 2",
    "HSET h? f? #",
    "HSETNX h? f? #",
    "HDEL h? f? #",
    "SADD t? m? #",
    "SREM t? m? #",
    "SINTERSTORE t? t? #",
    "ZADD z? ? #",
    "ZMPOP 2 z? # MIN",
    "ZUNIONSTORE z0 2 z1 #",
    "XADD x MAXLEN 3 1-* f #",
    "PFADD p #",
    "GEOADD z? 1? 4? #",
    "SELECT 3;SET s? # GET;SELECT 0",
    "SELECT 3;LPUSH l? #;SELECT 0",
    "MULTI;INCR n;GET s?;LMOVE l? l? LEFT RIGHT;DEL #;EXEC",
    "MULTI;HINCRBY h? n 1;SETBIT b 1? ?;PING;COPY s0 s1 REPLACE;DEL #;EXEC",
    "MULTI;RENAME h? h?;HEXPIRE h? 100000 FIELDS 1 f?;HPERSIST h? FIELDS 1 f?;DEL #;EXEC",
    "MULTI;SMOVE t? t? m?;BITFIELD b INCRBY u4 0 1;ZINCRBY z? 1 m;MOVE s? 3;DEL #;EXEC",
    "MULTI;XGROUP CREATE x g 0 MKSTREAM;XREADGROUP GROUP g c? STREAMS x >;XACK x g 1-?;DEL #;EXEC",
    "WATCH s0 l0;GET s0;LLEN l0;MULTI;SET s? #;EXEC",
    "EVAL local\tn=redis.call('incr','n')redis.call('rpush',KEYS[1],n..ARGV[1])return(n) 1 l? #",
    "EVAL local\tv=redis.call('lpop',KEYS[1])redis.call('set',KEYS[2],ARGV[1])return(v) 2 l? s? #",
    "MULTI;INCR n;EVAL return(redis.call('incrby','n',2)) 0;SET s? #;EXEC",
    "BLPOP l? # 0.05",
    "BZPOPMIN z? # 0.05",
];
/// The timeout of the blocking pops among `WRITES`.
const POP_TIMEOUT: Micros = 50 * MS;
pub const READS: &[&str] = &[
    "GET s?",
    "GET s?",
    "GET n",
    "MGET s0 s1",
    "STRLEN s?",
    "GETRANGE s? 2 9",
    "EXISTS s? l? h?",
    "TYPE z?",
    "LRANGE l? 0 -1",
    "LLEN l?",
    "HGETALL h?",
    "SCARD t?",
    "SORT_RO t? ALPHA",
    "ZRANGE z? 0 -1 WITHSCORES",
    "XRANGE x - +",
    "XREAD STREAMS x 0",
    "XPENDING x g",
    "BITCOUNT b",
    "PFCOUNT p",
    "SELECT 3;LRANGE l? 0 -1;SELECT 0",
    "KEYS [hl][01]",
    "STRLEN large",
    "SELECT 3;GET s?;SELECT 0",
    "MULTI;GET n;LLEN l?;EXEC",
    "EVAL return{redis.call('get','n'),redis.call('llen',KEYS[1])} 1 l?",
    "ECHO ?",
];
const DOCUMENTS: &[&str] = &[
    r#"JSON.MSET j? $ {"a":[],"n":?} # $ 1"#,
    r#"MULTI;JSON.SET j? $ {"a":[]} NX;JSON.ARRAPPEND j? $..a ?;JSON.GET j?;DEL #;EXEC"#,
    r#"MULTI;JSON.MERGE j? $ {"o":{"a":[?]},"n":?};JSON.NUMINCRBY j? $..n 1;JSON.DEL j? $.a[0];DEL #;EXEC"#,
    "EVAL redis.call('json.merge',KEYS[1],'$','{}')redis.call('del',ARGV[1])\
        return(redis.call('json.arrpop',KEYS[1],'$..a')) 1 j? #",
    "DEL j? #",
    "JSON.GET j?",
    "JSON.MGET j0 j1 $..a",
];
/// More than the smallest voter of a run with unequal memory can apply.
const LARGE_WRITE: &str = "EVAL return(redis.call('setrange',KEYS[1],3300000,ARGV[1])) 1 large #";
/// Their replies depend on the node. They must keep their place in a pipeline, and harm nothing.
const LOCAL: &[&str] = &[
    "INFO raft",
    "ROLE",
    "CLIENT LIST",
    "CLIENT SETNAME a",
    "SLOWLOG GET 1",
    "DBSIZE",
    "SCAN 0",
    "RANDOMKEY",
    "WAIT 1 10",
    "SCRIPT LOAD return(?)",
    "PUBSUB CHANNELS",
    "PUBLISH other ?",
    "TIME",
    "LATENCY LATEST",
    "SET volatile? 1 PX 2?",
    "GET volatile?",
    "ACL WHOAMI",
    "ACL LIST",
    "FUNCTION LIST",
    "QUEUES LIST",
    "BGSAVE",
    "WHY",
];

/// `None`: its reply is not checked.
pub type Sent = (Option<usize>, Vec<String>);

fn judge(lines: &[String], replies: Vec<String>, run: &Run) -> Outcome {
    let has = |codes: &[&str]| {
        replies.iter().any(|it| it.starts_with('-') && codes.iter().any(|code| it.contains(code)))
    };
    let last = replies.last().expect("an operation has a command");
    let has_failed = has(&NOT_DONE);
    // A read between `WATCH` and `MULTI` may fail by itself.
    if has(&["INDETERMINATE"])
        || (has_failed && lines[0].starts_with("WATCH") && last.starts_with('['))
    {
        Outcome::Unknown
    } else if has_failed {
        Outcome::NotDone(replies.join(" "))
    } else {
        Outcome::Done { replies, at: run.cluster.now() }
    }
}

/// An aborted transaction and a pop that has timed out must have no effect. What they have seen becomes
/// a read for the oracle.
fn reduce_to_read(run: &Run, operation: &mut Operation) {
    let Outcome::Done { replies, at } = &mut operation.outcome else { return };
    if replies.last().is_some_and(|it| it != "(nil)") {
        return;
    }
    let words: Vec<&str> = operation.lines[0].split(' ').collect();
    let (line, reply) = match words[0] {
        "WATCH" => {
            run.count("a transaction is aborted");
            (operation.lines[1].clone(), replies[1].clone())
        }
        "BLPOP" | "BZPOPMIN" => {
            assert!(*at >= operation.sent_at + POP_TIMEOUT, "{words:?} times out early");
            run.count("a pop times out on an empty key");
            (format!("EXISTS {}", words[1]), ":0".to_owned())
        }
        _ => return,
    };
    *replies = vec![reply];
    operation.lines = vec![line];
    operation.is_write = false;
}

fn send(client: &mut Client<'_>, sent: &[Sent]) {
    client.send(&sent.iter().flat_map(|(_, lines)| lines).collect::<Vec<_>>());
}

pub async fn exchange(run: &Run, client: &mut Client<'_>, sent: &[Sent]) -> Result<(), Lost> {
    send(client, sent);
    receive(run, client, sent).await
}

async fn receive(run: &Run, client: &mut Client<'_>, sent: &[Sent]) -> Result<(), Lost> {
    for (number, lines) in sent {
        let outcome = judge(lines, client.receive_many(lines.len()).await?, run);
        match (&outcome, number) {
            (Outcome::Done { replies, .. }, None) => {
                assert!(!replies[0].starts_with('-'), "{lines:?} fails: {replies:?}");
            }
            (Outcome::NotDone(reason), Some(number)) if reason.contains("OOM") => {
                let may_grow =
                    run.history.borrow()[*number].is_write && !lines[0].starts_with("DEL");
                assert!(may_grow, "a full store refuses {lines:?}: {reason}");
            }
            _ => {}
        }
        if let Some(number) = number {
            let operation = &mut run.history.borrow_mut()[*number];
            operation.outcome = outcome;
            reduce_to_read(run, operation);
        }
    }
    Ok(())
}

pub fn draw(run: &Run, client: &Client<'_>, templates: &[&str]) -> Sent {
    let template = templates[fastrand::usize(..templates.len())];
    let filled: String =
        template.chars().map(|it| if it == '?' { fastrand::digit(2) } else { it }).collect();
    if LOCAL.contains(&template) {
        return (None, vec![filled]);
    }
    let (number, lines) = run.begin(client.id, &filled);
    (Some(number), lines)
}

pub async fn send_pipelines(run: &Run) {
    // With few kinds of commands, each pair of them meets often.
    let share = fastrand::f64();
    let mut templates = [WRITES, READS, LOCAL].concat();
    templates.extend(DOCUMENTS.iter());
    templates.retain(|_| fastrand::f64() < share);
    templates.push(WRITES[0]);
    if run.plan.memory == Memory::Unequal && run.members.get() > 1 {
        let mut client = run.connect().await;
        let _oversized = run.cluster.begin_event(Event::Oversized(client.id));
        let sent = [draw(run, &client, &[LARGE_WRITE])];
        // Without a reply, its outcome stays unknown.
        exchange(run, &mut client, &sent).await.ok();
    }
    let depth = fastrand::usize(1..=12);
    // A hasty client sends more before it has its replies, or leaves without them.
    let is_hasty = fastrand::u8(..3) == 0;
    while !run.is_healed() {
        let mut client = run.connect().await;
        while !run.is_healed() {
            let mut sent = Vec::new();
            loop {
                let known = sent.len();
                sent.extend(
                    (0..fastrand::usize(1..=depth)).map(|_| draw(run, &client, &templates)),
                );
                send(&mut client, &sent[known..]);
                if !is_hasty || fastrand::u8(..3) > 0 {
                    break;
                }
                run.cluster.sleep(fastrand::u64(..4 * run.swarm.latency.1)).await;
            }
            if is_hasty && fastrand::u8(..10) == 0 {
                run.count("a client leaves without its replies");
                break;
            }
            if receive(run, &mut client, &sent).await.is_err() {
                let node = client.node;
                drop(client);
                run.abandon(node, sent.iter().filter_map(|it| it.0)).await;
                break;
            }
            run.cluster.sleep(fastrand::u64(..=run.swarm.think * depth as u64) + MS).await;
        }
    }
}

/// After the faults, every node takes writes, and commits a transaction that has no conflict.
pub async fn write_everywhere(run: &Run) {
    let write = async |node| {
        let mut client = run.connect_to(node);
        let sent = [WRITES, WRITES, &["WATCH unused;GET unused;MULTI;SET s? #;EXEC"]]
            .map(|templates| draw(run, &client, templates));
        exchange(run, &mut client, &sent).await.expect("a node answers after the faults");
        let is_committed = sent[2].0.is_some_and(|it| run.history.borrow()[it].is_write);
        assert!(is_committed, "raft-{node} aborts a transaction without a conflict");
    };
    join((0..run.members.get()).map(|it| Box::pin(write(it)) as Task<'_>).collect()).await;
}

/// After the faults, every node answers every read.
pub async fn read_everything(run: &Run) {
    run.await_calm().await;
    let read = async |node| {
        let mut client = run.connect_to(node);
        let sent: Vec<Sent> = READS.iter().map(|read| draw(run, &client, &[read])).collect();
        exchange(run, &mut client, &sent).await.expect("a node answers after the faults");
        for number in sent.iter().filter_map(|it| it.0) {
            let read = &run.history.borrow()[number];
            assert!(
                matches!(read.outcome, Outcome::Done { .. }),
                "fails after the faults: {read:?}"
            );
        }
    };
    join((0..run.members.get()).map(|it| Box::pin(read(it)) as Task<'_>).collect()).await;
}
