//! What clients are told about keys of all types: keyspace notifications, client tracking and `CHANGES`.

use crate::support::processes::http::etcd_call;
use crate::support::processes::{Cluster, STEADY, await_condition};
use crate::support::resp::Resp;

fn started(size: usize, flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(size, &[&STEADY[..], flags].concat());
    cluster.await_leader();
    cluster.await_same_applied();
    cluster
}

fn subscriber(cluster: &Cluster, node: usize, pattern: &str) -> Resp {
    let mut client = Resp::connect(cluster, node);
    assert_eq!(client.ask(&format!("PSUBSCRIBE {pattern}")), format!("[psubscribe {pattern} :1]"));
    client
}

/// Each is a database, an event and a key.
fn expect_events(subscriber: &mut Resp, events: &[(u8, &str, &str)]) {
    for (db, event, key) in events {
        assert_eq!(subscriber.hear(), format!("[pmessage * __keyevent@{db}__:{event} {key}]"));
    }
}

fn await_setting(cluster: &Cluster, node: usize, letters: &str) {
    let wanted = format!("[notify-keyspace-events {letters}]");
    let mut client = Resp::connect(cluster, node);
    await_condition("the node has the setting", || client.ask("CONFIG GET notify*") == wanted);
}

/// Promise: A subscriber gets each message and notification once and in log order, or loses its
/// connection.
#[test]
fn every_node_notifies_once_and_in_order_after_one_was_configured() {
    let cluster = started(3, &[]);
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("CONFIG SET notify-keyspace-events EA", "+OK")]);
    (0..3).for_each(|node| await_setting(&cluster, node, "AE"));
    let mut subscribers: Vec<_> = (0..3).map(|node| subscriber(&cluster, node, "*")).collect();
    client.expect(&[
        ("SELECT 3", "+OK"),
        ("RPUSH list a", ":1"),
        ("MOVE list 0", ":1"),
        ("SELECT 0", "+OK"),
        ("SADD set a", ":1"),
        ("SADD set a", ":0"),
        ("LPOP list", "a"),
        ("SET short 1 PX 1", "+OK"),
    ]);
    for subscriber in &mut subscribers {
        let moved = [(3, "rpush", "list"), (3, "move_from", "list"), (0, "move_to", "list")];
        expect_events(subscriber, &moved);
        expect_events(subscriber, &[(0, "sadd", "set"), (0, "lpop", "list"), (0, "del", "list")]);
        expect_events(subscriber, &["set", "expire", "expired"].map(|event| (0, event, "short")));
    }
    client.expect(&[("PUBLISH end now", ":3")]);
    subscribers.iter_mut().for_each(|it| assert_eq!(it.hear(), "[pmessage * end now]"));
}

/// Promise: A subscriber gets each message and notification once and in log order, or loses its
/// connection.
#[test]
fn a_restarted_node_learns_the_setting_and_does_not_repeat_old_events() {
    let mut cluster = started(3, &["--notify-keyspace-events", "Kl"]);
    let leader = cluster.await_leader();
    let (follower, mut client) = ((leader + 1) % 3, Resp::connect(&cluster, leader));
    await_setting(&cluster, leader, "lK");
    let refused = client.ask("CONFIG SET notify-keyspace-events E$ slowlog-max-len x");
    assert!(refused.contains("'slowlog-max-len') - argument couldn't be parsed"), "{refused}");
    client.expect(&[
        ("CONFIG GET notify*", "[notify-keyspace-events lK]"),
        ("CONFIG SET notify-keyspace-events E$", "+OK"),
        ("SET old 1", "+OK"),
    ]);
    cluster.await_same_applied();
    cluster.kill(follower);
    cluster.start_node(follower);
    await_condition("it listens", || cluster.info(follower).is_some());
    let mut subscriber = subscriber(&cluster, follower, "*");
    await_setting(&cluster, follower, "$E");
    cluster.await_same_applied();
    client.expect(&[("SET new 1", "+OK")]);
    expect_events(&mut subscriber, &[(0, "set", "new")]);
}

#[test]
fn writes_of_other_protocols_and_ended_leases_notify() {
    let cluster = started(1, &["--notify-keyspace-events", "EA"]);
    let (mut subscriber, mut client) = (subscriber(&cluster, 0, "*"), Resp::connect(&cluster, 0));
    // The key "a".
    etcd_call(&cluster, 0, "kv/put", r#"{"key":"YQ==","value":"MQ=="}"#);
    cluster.client().increment(b"a", 1).expect("it is a number");
    etcd_call(&cluster, 0, "kv/deleterange", r#"{"key":"YQ=="}"#);
    expect_events(&mut subscriber, &["set", "incrby", "del"].map(|event| (0, event, "a")));
    etcd_call(&cluster, 0, "lease/grant", r#"{"ID":"7","TTL":"600"}"#);
    client.expect(&[("SET revoked 1 LEASE 7", "+OK")]);
    etcd_call(&cluster, 0, "lease/revoke", r#"{"ID":"7"}"#);
    expect_events(&mut subscriber, &[(0, "set", "revoked"), (0, "del", "revoked")]);
    etcd_call(&cluster, 0, "lease/grant", r#"{"ID":"8","TTL":"3"}"#);
    client.expect(&[("SET lapsed 1 LEASE 8", "+OK")]);
    expect_events(&mut subscriber, &[(0, "set", "lapsed"), (0, "expired", "lapsed")]);
}

#[test]
fn all_events_of_a_large_entry_arrive_before_later_messages() {
    let cluster = started(1, &["--notify-keyspace-events", "Eg"]);
    let (mut subscriber, mut client) = (subscriber(&cluster, 0, "*"), Resp::connect(&cluster, 0));
    let keys: Vec<String> = (0..30_000).map(|number| format!("k{number:05}")).collect();
    for keys in keys.chunks(500) {
        let pairs = keys.iter().flat_map(|key| [key, "v"]);
        client.send(&["MSET"].into_iter().chain(pairs).collect::<Vec<_>>());
        assert_eq!(client.hear(), "+OK");
    }
    // From "k" to "l".
    etcd_call(&cluster, 0, "kv/deleterange", r#"{"key":"aw==","range_end":"bA=="}"#);
    client.expect(&[("PUBLISH end now", ":1")]);
    keys.iter().for_each(|key| expect_events(&mut subscriber, &[(0, "del", key)]));
    assert_eq!(subscriber.hear(), "[pmessage * end now]");
}

#[test]
fn a_user_is_notified_only_on_its_channels() {
    let cluster = started(1, &["--notify-keyspace-events", "KEA"]);
    let (mut admin, mut ann) = (Resp::connect(&cluster, 0), Resp::connect(&cluster, 0));
    admin.expect(&[("ACL SETUSER ann on nopass &__keyspace@0__:own* +@all -@admin", "+OK")]);
    ann.expect(&[("AUTH ann any", "+OK")]);
    for refused in ["PSUBSCRIBE __key*", "CONFIG SET notify-keyspace-events K", "SLOWLOG GET"] {
        assert!(ann.ask(refused).starts_with("-NOPERM"), "{refused}");
    }
    assert!(ann.ask("PSUBSCRIBE __keyspace@0__:own*").starts_with("[psubscribe"));
    admin.expect(&[("HSET other f 1", ":1"), ("HSET own f 1", ":1")]);
    assert_eq!(ann.hear(), "[pmessage __keyspace@0__:own* __keyspace@0__:own hset]");
}

/// Promise: Every change of a tracked key is told, whatever its type and database.
#[test]
fn a_cached_collection_is_invalidated_by_every_change_in_any_database() {
    let cluster = started(1, &[]);
    let (mut cache, mut writer) = (Resp::connect(&cluster, 0), Resp::connect(&cluster, 0));
    cache.ask("HELLO 3");
    cache.expect(&[("CLIENT TRACKING ON", "+OK")]);
    for select in ["SELECT 0", "SELECT 5"] {
        cache.expect(&[(select, "+OK")]);
        writer.expect(&[(select, "+OK"), ("XGROUP CREATE s g 0 MKSTREAM", "+OK")]);
        for (read, write, key) in [
            ("HGETALL h", "HSET h f 1", "h"),
            ("HGETALL h", "HPEXPIRE h 600000 FIELDS 1 f", "h"),
            ("HGETALL h", "SET h string", "h"),
            ("GET h", "DEL h", "h"),
            ("XLEN s", "XADD s 1-1 f v", "s"),
            ("XPENDING s g", "XREADGROUP GROUP g c STREAMS s >", "s"),
            ("XPENDING s g", "XACK s g 1-1", "s"),
        ] {
            assert!(!cache.ask(read).starts_with(['-', '>']), "{read}");
            assert!(!writer.ask(write).starts_with('-'), "{write}");
            assert_eq!(cache.hear(), format!(">[invalidate [{key}]]"), "{write}");
        }
        cache.expect(&[("XLEN s", ":1")]);
        writer.expect(&[("FLUSHDB", "+OK")]);
        assert_eq!(cache.hear(), ">[invalidate (nil)]");
    }
}

#[test]
fn changes_name_the_collections_of_database_0_in_order_and_resume_at_any_node() {
    let cluster = started(3, &[]);
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("RPUSH first a", ":1")]);
    let from = cluster.await_same_applied() + 1;
    for line in [
        "HSET k f 1",
        "SET k string",
        "MULTI",
        "DEL k",
        "SADD k a",
        "SET k2 1",
        "SPOP k",
        "RPUSH other a",
        "EXEC",
        "SELECT 1",
        "RPUSH k a",
        "SELECT 0",
        "DEL k2",
        "FLUSHDB",
    ] {
        assert!(!client.ask(line).starts_with('-'), "{line}");
    }
    let expected = [
        (0, "[[changed k]]"),
        (1, "[[set k string]]"),
        (2, "[[del k] [changed k] [set k2 1] [del k]]"),
        (4, "[[del k2]]"),
        (5, "[[flush]]"),
    ];
    for node in 0..3 {
        let mut stream = Resp::connect(&cluster, node);
        stream.ask(&format!("CHANGES PREFIX k FROM {}", from + expected[node].0));
        for (offset, changes) in &expected[node..] {
            let said =
                std::iter::repeat_with(|| stream.hear()).find(|it| it.starts_with("[change "));
            assert_eq!(said, Some(format!("[change :{} {changes}]", from + offset)));
        }
    }
}

#[test]
fn changes_of_collections_before_a_snapshot_are_reported_as_forgotten() {
    let mut cluster = started(1, &["--snapshot-log-bytes", "64KiB"]);
    let mut client = Resp::connect(&cluster, 0);
    let from = cluster.await_same_applied() + 1;
    await_condition("a snapshot", || {
        client.ask(&format!("RPUSH list {}", "x".repeat(16 * 1024)));
        cluster
            .info(0)
            .is_some_and(|info| info["raft_snapshot_index"].parse::<u64>().unwrap() > from)
    });
    cluster.kill(0);
    cluster.start_node(0);
    cluster.await_leader();
    let said = Resp::connect(&cluster, 0).ask(&format!("CHANGES FROM {from}"));
    assert!(said.starts_with("-COMPACTED"), "{said}");
}

/// The expected events are those of Redis 8.8.
#[test]
fn new_comes_before_the_event_of_the_command_that_makes_the_key() {
    let cluster = started(1, &["--notify-keyspace-events", "KAn"]);
    let (mut client, mut subscriber) = (Resp::connect(&cluster, 0), subscriber(&cluster, 0, "*"));
    for (line, expected) in [
        ("RPUSH l a b", "l new, l rpush"),
        ("LMOVE l m LEFT LEFT", "m new, m lpush, l lpop"),
        ("HSET h f v", "h new, h hset"),
        ("SADD s a", "s new, s sadd"),
        ("SMOVE s t a", "s srem, s del, t new, t sadd"),
        ("ZADD z 1 a", "z new, z zadd"),
        ("XGROUP CREATE x g $ MKSTREAM", "x new, x xgroup-create"),
        ("SUNIONSTORE u t", "u new, u sunionstore"),
        ("SUNIONSTORE z t", "z sunionstore"),
        ("SET h v", "h set"),
        ("RENAME l m", "m new, l rename_from, m rename_to"),
        ("COPY h m REPLACE", "m new, m copy_to"),
        ("SWAPDB 0 1", ""),
    ] {
        client.pipeline(&[line, "PUBLISH end now"]);
        let messages = std::iter::repeat_with(|| subscriber.hear());
        let events = messages.take_while(|it| it != "[pmessage * end now]");
        let events =
            events.map(|it| it.replace("[pmessage * __keyspace@0__:", "").replace(']', ""));
        assert_eq!(Vec::from_iter(events).join(", "), expected, "{line}");
    }
}
