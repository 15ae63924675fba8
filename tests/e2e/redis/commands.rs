//! Text commands against real processes, as Redis's libraries send them.

use crate::support::processes::{Cluster, QUICK, STEADY, await_condition};
use crate::support::resp::Resp;
use std::collections::BTreeSet;

#[test]
fn strings_are_as_in_redis_at_every_node() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[
            ("MSET a 1 b 2 a 3", "+OK"),
            ("MGET a none b", "[3 (nil2) 2]"),
            ("SET a 4 NX", "(nil2)"),
            ("SET a 4 XX GET", "3"),
            ("SET a 5 IFEQ 4", "+OK"),
            ("SET a 6 IFEQ 4", "(nil2)"),
            ("SETNX a 7", ":0"),
            ("GETSET a 8", "5"),
            ("APPEND a 9", ":2"),
            ("STRLEN a", ":2"),
            ("INCRBY a 10", ":99"),
            ("TYPE a", "+string"),
            ("EXISTS a a none", ":2"),
            ("DELIFEQ a 1", ":0"),
            ("GETDEL a", "99"),
            ("GETDEL a", "(nil2)"),
            ("APPEND new x", ":1"),
            ("DEL a b new new", ":2"),
            ("DBSIZE", ":0"),
            ("TYPE a", "+none"),
        ]);
    }
}

#[test]
fn resp3_begins_with_its_greeting_and_ends_with_reset() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    assert_eq!(client.ask("GET none"), "(nil2)");
    let greeting = client.ask("HELLO 3 SETNAME me");
    assert!(greeting.starts_with("{server redis version "), "{greeting}");
    assert!(
        greeting.contains(" proto :3 id :") && greeting.contains(" mode standalone role master "),
        "{greeting}"
    );
    client.expect(&[
        ("GET none", "(nil)"),
        ("CLIENT GETNAME", "me"),
        ("CONFIG GET save", "{save }"),
        ("SET a 1 XX", "(nil)"),
    ]);
    assert!(client.ask("INFO server").starts_with("txt:# Server"), "a text for people");
    client.expect(&[("RESET", "+RESET"), ("GET none", "(nil2)"), ("CLIENT GETNAME", "(nil2)")]);
    // Replies to commands before the `HELLO` use the old version.
    client.send(&["GET", "none"]);
    client.send(&["HELLO", "3"]);
    client.send(&["GET", "none"]);
    assert_eq!(client.hear(), "(nil2)");
    assert!(client.hear().starts_with('{'));
    assert_eq!(client.hear(), "(nil)");
}

#[test]
fn a_scan_finds_what_stays_while_keys_come_and_go() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut clients = [0, 1, 2].map(|node| Resp::connect(&cluster, node));
    let mut writer = Resp::connect(&cluster, 1);
    for number in 0..60 {
        writer.ask(&format!("SET stays:{number:02} {number}"));
    }
    let (mut cursor, mut found, mut pages) = ("0".to_owned(), BTreeSet::new(), 0_i32);
    loop {
        let page = clients[pages as usize % 3].ask(&format!("SCAN {cursor} COUNT 7 MATCH stays:*"));
        let (next, keys) = page[1..page.len() - 1].split_once(" [").expect("a cursor and keys");
        for key in keys.trim_end_matches(']').split(' ').filter(|key| !key.is_empty()) {
            assert!(found.insert(key.to_owned()), "{key} came twice");
        }
        // The keys are before and after the scan's position, so the positions of other keys change.
        writer.ask(&format!("MSET a{pages} x stays:{pages:02}x y stays:5{pages}y z"));
        writer.ask(&format!("DEL a{} stays:{pages:02}x", pages - 1));
        pages += 1;
        if next == "0" {
            break;
        }
        cursor = next.to_owned();
    }
    assert!(pages > 60 / 7, "{pages} pages");
    for number in 0..60 {
        assert!(found.contains(&format!("stays:{number:02}")), "{number} is missing");
    }
    writer.expect(&[
        ("SCAN 18446744073709551615", "[0 []]"),
        ("SCAN 0 TYPE list COUNT 999", "[0 []]"),
    ]);
}

/// The cursor and the keys of a reply to `SCAN`.
fn page_of(said: &str) -> (String, Vec<String>) {
    let (next, keys) = said[1..said.len() - 2].split_once(" [").expect("a cursor and keys");
    (next.to_owned(), keys.split_whitespace().map(str::to_owned).collect())
}

#[test]
fn a_scan_goes_from_node_to_node_and_through_scripts_while_its_keys_are_deleted() {
    let cluster = Cluster::start(3, &STEADY);
    cluster.await_leader();
    let mut clients = [0, 1, 2].map(|node| Resp::connect(&cluster, node));
    let mut left: BTreeSet<String> = (0..900).map(|it| format!("a:long:prefix:{it:020}")).collect();
    let kinds = ["SET", "SADD"].iter().cycle();
    let lines = left.iter().zip(kinds).map(|(key, kind)| format!("{kind} {key} 1"));
    let lines: Vec<String> = lines.chain((0..99).map(|it| format!("SET other{it} 1"))).collect();
    clients[0].pipeline(&lines.iter().map(String::as_str).collect::<Vec<_>>());
    // The key that the script creates is in none of the pages, and hides none of their keys.
    let script = "redis.call('set','own',1)return(redis.call('scan',unpack(ARGV)))";
    let mut cursor = "0".to_owned();
    for turn in 0.. {
        let client = &mut clients[turn % 3];
        let name = if turn % 2 == 0 { "SCAN".to_owned() } else { format!("EVAL {script} 0") };
        let (next, keys) = page_of(&client.ask(&format!("{name} {cursor} MATCH a:* COUNT 50")));
        assert!(keys.len() == 50 || next == "0", "{} keys", keys.len());
        assert!(keys.iter().all(|key| left.remove(key)), "{keys:?}");
        client.ask(&format!("DEL none {}", keys.join(" ")));
        cursor = next;
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(left, BTreeSet::new());
}

#[test]
fn keys_lists_one_moment_of_more_keys_than_one_turn_can_look_at() {
    const KEYS: usize = 6000;
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let mut writer = Resp::connect(&cluster, leader);
    let name = |number: usize| format!("k{number:0200}");
    for first in (0..KEYS).step_by(1000) {
        let pairs: String = (first..first + 1000).map(|it| format!(" {} 1", name(it))).collect();
        writer.expect(&[(&format!("MSET{pairs}"), "+OK")]);
    }
    writer.expect(&[(&format!("SADD a{:020} 1", 0), ":1")]);
    let pattern = format!("*{}", "0".repeat(15));
    let expected = format!("[a{:020} {}]", 0, name(0));
    for (node, mode) in
        [(leader, "READWRITE"), ((leader + 1) % 3, "READWRITE"), (leader, "READONLY")]
    {
        Resp::connect(&cluster, node)
            .expect(&[(mode, "+OK"), (&format!("KEYS {pattern}"), &expected)]);
    }
    // A key moves between both ends of the listing, and is always found once.
    let mut client = Resp::connect(&cluster, leader);
    client.send_line(&format!("KEYS {pattern}"));
    writer.expect(&[(&format!("RENAME a{0:020} z{0:020}", 0), "+OK")]);
    assert_eq!(client.hear().split(' ').count(), 2);
}

#[test]
fn ranges_are_in_order_and_bounded() {
    let cluster = Cluster::start(1, &["--value-bytes-max", "1536KiB"]);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[
        ("RANDOMKEY", "(nil2)"),
        ("MSET a 1 b 2 c 3 d 4", "+OK"),
        ("RANGE b d", "[b 2 c 3]"),
        ("RANGE b  REV LIMIT 2", "[d 4 c 3]"),
        ("RANGE d a", "[]"),
        ("RANGE a z LIMIT 0", "[]"),
        ("KEYS [b-c]", "[b c]"),
        ("KEYS *", "[a b c d]"),
        ("DEL a b d", ":3"),
        ("RANDOMKEY", "c"),
    ]);
    let large = "v".repeat(900_000);
    client.ask(&format!("MSET x {large} y {large}"));
    assert!(client.ask("RANGE x z").starts_with("-ERR the answer would be longer than"));
    assert!(client.ask("MGET x y") == format!("[{large} {large}]"));
    assert_eq!(client.ask("RANGE x z LIMIT 1"), format!("[x {large}]"));
    assert_eq!(client.ask("STRLEN x"), ":900000");
    let error = "-ERR string exceeds maximum allowed size (proto-max-bulk-len)";
    assert_eq!(client.ask(&format!("APPEND x {large}")), error);
}

/// Linearizable reads need a majority. After `READONLY`, a connection does not.
#[test]
fn a_read_only_connection_is_answered_without_a_majority() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    assert_eq!(client.ask("SET a 1"), "+OK");
    cluster.await_same_applied();
    cluster.kill(1);
    cluster.kill(2);
    await_condition("the majority is missed", || {
        Resp::connect(&cluster, 0).ask("GET a").starts_with("-CLUSTERDOWN")
    });
    client.expect(&[("READONLY", "+OK"), ("GET a", "1"), ("MGET a b", "[1 (nil2)]")]);
    assert!(client.ask("SET a 2").starts_with('-'), "writes still need one");
    assert_eq!(client.ask("READWRITE"), "+OK");
    assert!(client.ask("GET a").starts_with("-CLUSTERDOWN"));
    assert_eq!(cluster.nc(0, "isro\n"), "ro");
}

#[test]
fn four_letter_words_are_answered_as_zookeepers_tools_want_it() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    assert_eq!(cluster.nc(0, "ruok\n"), "imok");
    assert_eq!(cluster.nc(0, "isro\n"), "rw");
    assert!(cluster.nc(0, "srvr\n").contains("\nMode: leader\n"));
    assert!(cluster.nc(0, "mntr\n").contains("\nzk_server_state\tleader\n"));
    let conf = cluster.nc(0, "conf\n");
    let names: Vec<&str> = conf.lines().map(|line| line.split('=').next().unwrap()).collect();
    let expected = "clientPort dataDir maxClientCnxns serverId name cluster clusterId heartbeatMillis \
                    electionMillis";
    assert_eq!(names.join(" "), expected);
    let id = Resp::connect(&cluster, 0).ask("RAFT CLUSTER");
    assert!(
        conf.contains("\nserverId=0\n") && conf.contains(&format!("\nclusterId={id}\n")),
        "{conf}"
    );
    // After another command they wait for their turn, and a library gets them as RESP.
    assert_eq!(cluster.nc(0, "SET a 1\nruok\nSET a 2\n"), "+OK\r\nimok");
    assert_eq!(Resp::connect(&cluster, 0).ask("ruok"), "imok");
}

#[test]
fn help_shows_only_the_commands_or_groups_that_it_is_asked_for() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    for (topics, expected) in [
        ("set", "SET"),
        ("GET del get", "GET DEL"),
        ("lease", "LEASE LEASE LEASE LEASE LEASE"),
        ("client list", "CLIENT"),
        ("transactions", "MULTI EXEC DISCARD WATCH UNWATCH SESSION"),
        (
            "@pubsub",
            "CHANGES SUBSCRIBE PSUBSCRIBE UNSUBSCRIBE PUNSUBSCRIBE PUBLISH SSUBSCRIBE SUNSUBSCRIBE \
             SPUBLISH PUBSUB",
        ),
    ] {
        let help = client.ask(&format!("HELP {topics}"));
        let names: Vec<&str> = help.lines().map(|line| line.split(' ').next().unwrap()).collect();
        assert_eq!(names.join(" "), expected, "{help}");
    }
    let error = client.ask("HELP sett");
    assert!(
        error.starts_with("-ERR no command or group is called 'sett'. The groups are @string "),
        "{error}"
    );
}

/// Redis 7 gives the same answers.
#[test]
fn parts_of_strings_are_as_in_redis_at_every_node() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[
            ("SET a HelloWorld EXAT 4102444800", "+OK"),
            ("GETRANGE a 0 4", "Hello"),
            ("SUBSTR a -5 -1", "World"),
            ("GETRANGE none 0 -1", ""),
            ("SETRANGE a 5 There", ":10"),
            ("SETRANGE a 12 !", ":13"),
            ("GETRANGE a 5 9", "There"),
            ("STRLEN a", ":13"),
            ("EXPIRETIME a", ":4102444800"),
            ("SETRANGE a -1 x", "-ERR offset is out of range"),
            (
                "SETRANGE a 536870912 x",
                "-ERR string exceeds maximum allowed size (proto-max-bulk-len)",
            ),
            ("SETBIT bits 7 1", ":0"),
            ("SETBIT bits 7 0", ":1"),
            ("SETBIT bits 15 1", ":0"),
            ("GETBIT bits 15", ":1"),
            ("GETBIT bits 1000", ":0"),
            ("STRLEN bits", ":2"),
            ("BITCOUNT bits", ":1"),
            ("BITCOUNT bits 0 0", ":0"),
            ("BITCOUNT bits 8 -1 BIT", ":1"),
            ("SETBIT bits 1 2", "-ERR bit is not an integer or out of range"),
            ("INCRBYFLOAT f 10.5", "10.5"),
            ("INCRBYFLOAT f 0.1", "10.6"),
            ("INCRBYFLOAT f -5.6", "5"),
            ("INCRBYFLOAT a 1", "-ERR value is not a valid float"),
            ("MSETNX m 1 n 2", ":1"),
            ("MSETNX n 3 o 4", ":0"),
            ("EXISTS m n o", ":2"),
            ("RENAME m n", "+OK"),
            ("MGET m n", "[(nil2) 1]"),
            ("RENAME m n", "-ERR no such key"),
            ("RENAMENX n a", ":0"),
            ("RENAMENX n p", ":1"),
            ("COPY a p", ":0"),
            ("COPY a p REPLACE", ":1"),
            ("EXPIRETIME p", ":4102444800"),
            ("COPY none p", ":0"),
            ("TOUCH a p none", ":2"),
            ("SET n 12", "+OK"),
            ("MSET l ohmytext m mynewtext", "+OK"),
            ("LCS l m", "mytext"),
            ("LCS l m LEN", ":6"),
            ("LCS l m IDX", "[matches [[[:4 :7] [:5 :8]] [[:2 :3] [:0 :1]]] len :6]"),
            ("LCS l m IDX MINMATCHLEN 4 WITHMATCHLEN", "[matches [[[:4 :7] [:5 :8] :4]] len :6]"),
            ("LCS l none", ""),
            (
                "LCS l m LEN IDX",
                "-ERR If you want both the length and indexes, please just use IDX.",
            ),
            ("WAIT 1 100", ":1"),
            ("WAIT 1 x", "-ERR timeout is not an integer or out of range"),
            ("OBJECT ENCODING n", "int"),
            ("OBJECT ENCODING a", "embstr"),
            ("OBJECT ENCODING none", "(nil2)"),
            ("MEMORY USAGE none", "(nil2)"),
            ("COMMAND GETKEYS MSET a 1 b 2", "[a b]"),
            ("COMMAND GETKEYS OBJECT ENCODING a", "[a]"),
            (
                "COMMAND LIST FILTERBY PATTERN *range",
                "[getrange setrange lrange zrange zrevrange xrange xrevrange range]",
            ),
            ("MULTI", "+OK"),
            ("GETRANGE a 0 1", "+QUEUED"),
            ("EXEC", "[He]"),
            ("FLUSHALL", "+OK"),
        ]);
    }
}

/// Each of them reads, and then writes if nothing has changed.
#[test]
fn changes_in_steps_are_atomic_and_in_their_order() {
    const TIMES: usize = 40;
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    std::thread::scope(|scope| {
        for node in 0..3 {
            let mut client = Resp::connect(&cluster, node);
            scope.spawn(move || {
                for _ in 0..TIMES {
                    while client.ask("INCRBYFLOAT sum 0.5").starts_with("-TRYAGAIN") {}
                }
            });
        }
    });
    let mut client = Resp::connect(&cluster, 0);
    assert_eq!(client.ask("GET sum"), (3 * TIMES / 2).to_string());
    for number in 0..TIMES {
        client.send(&["SETRANGE", "last", "0", &format!("{number:03}")]);
        client.send(&["GET", "last"]);
    }
    for number in 0..TIMES {
        assert_eq!((client.hear(), client.hear()), (":3".to_owned(), format!("{number:03}")));
    }
}
