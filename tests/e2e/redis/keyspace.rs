//! Commands on whole keys and databases: `SWAPDB`, `DUMP`, `RESTORE` and `RANDOMKEY`.

use crate::support::processes::{Cluster, QUICK, await_condition};
use crate::support::resp::Resp;
use std::collections::BTreeSet;

fn one_node() -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let client = Resp::connect(&cluster, 0);
    (cluster, client)
}

fn eval(client: &mut Resp, script: &str) -> String {
    client.send(&["EVAL", script, "0"]);
    client.hear()
}

#[test]
fn swapdb_moves_keys_with_their_times_and_reaches_watchers_and_waiters() {
    let (cluster, mut client) = one_node();
    client.expect(&[("SET both zero PXAT 4102444800000", "+OK"), ("SADD only a", ":1")]);
    client.expect(&[("SELECT 3", "+OK"), ("RPUSH both x", ":1"), ("RPUSH jobs 1", ":1")]);
    let [mut watcher, mut waiter, mut follower] = [(); 3].map(|()| Resp::connect(&cluster, 0));
    watcher.expect(&[("WATCH both", "+OK"), ("MULTI", "+OK"), ("PING", "+QUEUED")]);
    assert!(follower.ask("CHANGES PREFIX only").starts_with("[changes "));
    waiter.send_line("BLPOP jobs 0");
    await_condition("a waiter", || client.ask("INFO clients").contains("blocked_clients:1"));
    client.expect(&[
        ("SWAPDB 0 3", "+OK"),
        ("GET both", "zero"),
        ("PEXPIRETIME both", ":4102444800000"),
        ("KEYS *", "[both only]"),
    ]);
    assert_eq!(waiter.hear(), "[jobs 1]");
    assert!(follower.hear().ends_with("[[del only]]]"));
    watcher.expect(&[("EXEC", "(nil2)"), ("KEYS *", "[both]"), ("TYPE both", "+list")]);
}

#[test]
fn a_swapdb_that_is_refused_moves_nothing() {
    let (_cluster, mut client) = one_node();
    client.expect(&[("SET a 1", "+OK"), ("LEASE GRANT 100 7", ":7"), ("SET b 1 LEASE 7", "+OK")]);
    client.expect(&[
        ("SWAPDB 1 0", "-ERR a key with a lease stays in database 0; nothing was done"),
        ("SWAPDB x 99", "-ERR invalid first DB index"),
        ("SWAPDB 99 x", "-ERR invalid second DB index"),
        ("SWAPDB 0 16", "-ERR DB index is out of range"),
        ("SWAPDB 0 0", "+OK"),
        ("DEL b", ":1"),
        ("MULTI", "+OK"),
        ("SET c 1", "+QUEUED"),
        ("EVAL return(1) 0", "+QUEUED"),
        ("SWAPDB 0 1", "+QUEUED"),
        ("EXEC", "-ERR SWAPDB cannot be queued with scripts; nothing was done"),
        ("KEYS *", "[a]"),
    ]);
}

#[test]
fn restore_takes_a_time_and_replaces_only_on_request() {
    let (_cluster, mut client) = one_node();
    client.expect(&[("ZADD from 1.5 a", ":1"), ("DUMP missing", "(nil2)")]);
    for (time, options, reply, expires_at) in [
        ("0", "", "+OK", ":-1"),
        ("0", "", "-BUSYKEY Target key name already exists.", ":-1"),
        ("-1", ", 'replace'", "-ERR Invalid TTL value, must be >= 0", ":-1"),
        ("0", ", 'replace', 'freq', 1, 'idletime', 1", "-ERR syntax error", ":-1"),
        ("4102444800000", ", 'replace', 'absttl', 'freq', 5", "+OK", ":4102444800000"),
        ("1", ", 'replace', 'absttl'", "+OK", ":-2"),
    ] {
        let arguments = format!("'to', '{time}', redis.call('dump', 'from'){options}");
        assert_eq!(
            eval(&mut client, &format!("return redis.pcall('restore', {arguments})")),
            reply
        );
        assert_eq!(client.ask("PEXPIRETIME to"), expires_at, "{arguments}");
    }
    eval(&mut client, "redis.call('restore', 'to', 100000, redis.call('dump', 'from'))");
    assert!((1..=100).contains(&client.ask("TTL to")[1..].parse::<i64>().unwrap()));
    client.expect(&[
        ("ZRANGE to 0 -1 WITHSCORES", "[a 1.5]"),
        ("RESTORE bad 0 0123456789ab", "-ERR DUMP payload version or checksum are wrong"),
    ]);
}

#[test]
fn randomkey_finds_every_key() {
    let (_cluster, mut client) = one_node();
    client.expect(&[("MSET aaa 1 aab 1 zzz 1", "+OK"), ("SADD set 1", ":1")]);
    let found: BTreeSet<_> = (0..200).map(|_| client.ask("RANDOMKEY")).collect();
    assert_eq!(Vec::from_iter(found), ["aaa", "aab", "set", "zzz"]);
    (0..200).for_each(|number| client.expect(&[(&format!("SET user:{number} 1"), "+OK")]));
    let found: BTreeSet<_> = (0..2000).map(|_| client.ask("RANDOMKEY")).collect();
    assert!(found.len() > 190, "{}", found.len());
}

#[test]
fn a_script_gets_an_unsorted_set_in_order_and_may_call_wait_and_the_clock() {
    let (_cluster, mut client) = one_node();
    client.expect(&[("SADD set c a b", ":3"), ("SORT set BY nothing", "[c a b]")]);
    for (script, reply) in [
        ("return redis.call('sort', 'set', 'by', 'nothing')", "[a b c]"),
        ("return redis.call('sort_ro', 'set', 'by', 'nothing', 'desc')", "[c b a]"),
        ("return redis.call('wait', 1, 0)", ":0"),
        ("local began = os.clock() while os.clock() == began do end return 1", ":1"),
    ] {
        assert_eq!(eval(&mut client, script), reply);
    }
}
