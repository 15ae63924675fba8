//! A command that is sent after the expiry time of a key or a field does not meet it, in any protocol.

use crate::support::processes::http::etcd_call;
use crate::support::processes::{Cluster, QUICK, STEADY, await_condition, sleep, unix_time};
use crate::support::resp::Resp;
use std::time::Duration;

fn unix_ms() -> u128 {
    unix_time().as_millis()
}

/// Runs the commands, in which `AT!` stands for a time just ahead, and returns as soon as that has come.
/// An idle leader removes keys only at its next tick, so the following request is there first.
fn expire(client: &mut Resp, commands: &[&str]) {
    let at = unix_ms() + 15;
    for command in std::iter::once(&"FLUSHALL").chain(commands) {
        let reply = client.ask(&command.replace("AT!", &at.to_string()));
        assert!(!reply.starts_with('-') || reply.contains("no such key"), "{command}: {reply}");
    }
    sleep(Duration::from_millis(at.saturating_sub(unix_ms()) as u64));
}

const STRING: &[&str] = &["SET k 41 PXAT AT!"];
const LIST: &[&str] = &["RPUSH k old", "PEXPIREAT k AT!"];
const FIELD: &[&str] = &["HSET k f 41 g 1", "HPEXPIREAT k AT! FIELDS 1 f"];

/// The commands that make something expire, and then commands with their replies.
type Case = (&'static [&'static str], &'static [(&'static str, &'static str)]);

const CASES: &[Case] = &[
    (STRING, &[("GET k", "(nil2)")]),
    (STRING, &[("MGET other k", "[(nil2) (nil2)]")]),
    (STRING, &[("TTL k", ":-2")]),
    (STRING, &[("EXISTS k", ":0")]),
    (STRING, &[("KEYS *", "[]")]),
    (STRING, &[("SCAN 0", "[0 []]")]),
    (STRING, &[("RANDOMKEY", "(nil2)")]),
    (STRING, &[("INCR k", ":1"), ("TTL k", ":-1")]),
    (STRING, &[("SET k new NX", "+OK"), ("GET k", "new")]),
    (STRING, &[("PERSIST k", ":0"), ("GET k", "(nil2)")]),
    (STRING, &[("RENAME k other", "-ERR no such key")]),
    (STRING, &[("SADD k member", ":1")]),
    (STRING, &[("EVAL return(redis.call('incr',KEYS[1])) 1 k", ":1"), ("TTL k", ":-1")]),
    (STRING, &[("EVAL return(redis.call('get','k')) 0", "(nil2)")]),
    (STRING, &[("EVAL return(redis.call('keys','*')) 0", "[]")]),
    (STRING, &[("READONLY", "+OK"), ("GET k", "(nil2)"), ("READWRITE", "+OK")]),
    (&["SET old 41 PXAT AT!", "RENAME old k"], &[("INCR k", ":1")]),
    (&["RPUSH ids k", "SET k 41 PXAT AT!"], &[("SORT_RO ids BY none GET *", "[(nil2)]")]),
    (&["SELECT 3", "SET k 41 PXAT AT!"], &[("APPEND k x", ":1"), ("SELECT 0", "+OK")]),
    (LIST, &[("RPUSH k new", ":1"), ("LRANGE k 0 -1", "[new]"), ("TTL k", ":-1")]),
    (LIST, &[("LRANGE k 0 -1", "[]")]),
    (LIST, &[("BLPOP k 0.01", "(nil2)")]),
    (LIST, &[("MULTI", "+OK"), ("RPUSH k new", "+QUEUED"), ("EXEC", "[:1]")]),
    (FIELD, &[("HGETALL k", "[g 1]")]),
    (&["HSET k f 41 g 1", "HGETEX k FIELDS 1 f PXAT AT!"], &[("HGETEX k FIELDS 1 f", "[(nil2)]")]),
    (&["HSET k g 1", "HSETEX k PXAT AT! FIELDS 1 f 41"], &[("HGETDEL k FIELDS 1 f", "[(nil2)]")]),
    (&["MSETEX 1 k 41 PXAT AT!"], &[("BITFIELD k INCRBY u8 0 1", "[:1]")]),
    (&["SET k 41 IFNE 1 PXAT AT!"], &[("PFADD k a", ":1"), ("TTL k", ":-1")]),
    (FIELD, &[("HINCRBY k f 1", ":1"), ("HTTL k FIELDS 1 f", "[:-1]")]),
    (FIELD, &[("EVAL return(redis.call('hlen',KEYS[1])) 1 k", ":1")]),
];

/// Promise: No request meets a key after its expiry time, and an expired key never returns.
#[test]
fn no_command_meets_a_key_or_a_field_after_its_time_at_the_leader_or_at_a_follower() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    for node in [leader, (leader + 1) % 3] {
        let mut client = Resp::connect(&cluster, node);
        for (setup, commands) in CASES {
            expire(&mut client, setup);
            client.expect(commands);
        }
        expire(&mut client, STRING);
        client.send_line("GET k\nGET k\nSET k new\nGET k");
        let replies: Vec<_> = (0..4).map(|_| client.hear()).collect();
        assert_eq!(replies, ["(nil2)", "(nil2)", "+OK", "new"]);
        // The key "k", alone and as the start of a range.
        for range in [r#"{"key":"aw=="}"#, r#"{"key":"aw==","range_end":"bA=="}"#] {
            expire(&mut client, STRING);
            let answer = etcd_call(&cluster, node, "kv/range", range);
            assert!(answer.contains("header") && !answer.contains("kvs"), "{answer}");
        }
        expire(&mut client, STRING);
        let answer = etcd_call(&cluster, node, "kv/put", r#"{"key":"aw==","prev_kv":true}"#);
        assert!(answer.contains("header") && !answer.contains("prev_kv"), "{answer}");
    }
}

#[test]
fn without_a_leader_only_the_reads_that_depend_on_something_due_fail() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    let at = unix_ms() + 3000;
    client.expect(&[("SET k stays", "+OK"), ("HSET h f 1 g 2", ":2"), ("HSET other h 3", ":1")]);
    client.expect(&[(&format!("HPEXPIREAT h {at} FIELDS 1 f"), "[:1]")]);
    client.expect(&[(&format!("SET z old PXAT {at}"), "+OK"), ("SELECT 1", "+OK")]);
    client.expect(&[(&format!("SET k old PXAT {at}"), "+OK"), ("SELECT 0", "+OK")]);
    cluster.await_same_applied();
    cluster.kill(1);
    cluster.kill(2);
    await_condition("the time has come, and the majority is missed", || {
        Resp::connect(&cluster, 0).ask("GET k").starts_with("-CLUSTERDOWN") && unix_ms() > at
    });
    client.expect(&[("READONLY", "+OK"), ("GET k", "stays"), ("HGET h g", "2")]);
    client.expect(&[("HGET other h", "3"), ("RANGE a l", "[k stays]")]);
    let failing = ["GET z", "HGET h f", "HLEN h", "HGETALL h", "RANGE a zz"];
    for (command, reply) in failing.iter().zip(client.pipeline(&failing)) {
        assert!(reply.starts_with("-CLUSTERDOWN"), "{command}: {reply}");
    }
}

#[test]
fn amid_very_many_due_keys_a_scan_leaves_them_out_and_does_not_wait_for_their_removal() {
    const KEYS: usize = 40_000;
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    for node in [leader, (leader + 1) % 3] {
        let mut client = Resp::connect(&cluster, node);
        let at = unix_ms() + 20_000;
        client.expect(&[("FLUSHALL", "+OK"), ("SET k:stays 1 EX 900", "+OK")]);
        for first in (0..KEYS).step_by(1000) {
            let pairs: String = (first..first + 1000).map(|it| format!(" many:{it} 1")).collect();
            client.expect(&[(&format!("MSETEX 1000{pairs} PXAT {at}"), ":1")]);
        }
        client.pipeline(&["RPUSH k:list a", "HSET k:all f 1", "HSET k:some f 1 g 2"]);
        client.expect(&[
            (&format!("SET k:string 1 PXAT {at}"), "+OK"),
            (&format!("PEXPIREAT k:list {at}"), ":1"),
            (&format!("HPEXPIREAT k:all {at} FIELDS 1 f"), "[:1]"),
            (&format!("HPEXPIREAT k:some {at} FIELDS 1 f"), "[:1]"),
        ]);
        sleep(Duration::from_millis((at - unix_ms()) as u64));
        client.expect(&[("SCAN 0 MATCH k:*", "[0 [k:some k:stays]]")]);
        client.expect(&[("SCAN 0 MATCH many:9999*", "[0 []]")]);
        let left: usize = client.ask("DBSIZE")[1..].parse().expect("a number");
        assert!(left > KEYS / 4, "the removal goes on in the background: {left}");
        await_condition("all are removed", || client.ask("DBSIZE") == ":2");
    }
}

#[test]
fn a_read_before_a_pipelined_write_meets_no_key_whose_time_its_follower_has_not_applied() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let [mut writer, mut reader] = [leader, (leader + 1) % 3].map(|it| Resp::connect(&cluster, it));
    for (read, reply) in [
        ("GET k", "(nil2)"),
        ("MGET a k", "[(nil2) (nil2)]"),
        ("GETRANGE k 0 1", ""),
        ("SCAN 0 MATCH k", "[0 []]"),
        ("KEYS k", "[]"),
    ] {
        writer.expect(&[("SET k 1 PX 50", "+OK")]);
        cluster.pause(leader);
        sleep(Duration::from_millis(120));
        reader.send_at_once(&["GET a", "SET b 1", read, "SET b 2"]);
        sleep(Duration::from_millis(20));
        cluster.resume(leader);
        assert_eq!([(); 4].map(|()| reader.hear()), ["(nil2)", "+OK", reply, "+OK"], "{read}");
    }
}
