//! Commands about expiry times, with the replies of Redis 7.2.

use super::*;
use raftkv_protocol::redis::Time;

#[test]
fn a_time_is_told_in_four_ways() {
    let mut client = Client::at(1_000_000);
    client.expect(&[
        ("SET a 1 PX 2600", "+OK"),
        ("TTL a", ":3"),
        ("PTTL a", ":2600"),
        ("EXPIRETIME a", ":1003"),
        ("PEXPIRETIME a", ":1002600"),
        ("SET forever 1", "+OK"),
    ]);
    for command in ["TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME"] {
        assert_eq!(client.ask(&format!("{command} forever")), ":-1");
        assert_eq!(client.ask(&format!("{command} nothing")), ":-2");
    }
    // Until the leader has removed the key, it may be there for longer than its time.
    for (now_ms, seconds, ms) in
        [(1_001_100, ":2", ":1500"), (1_001_101, ":1", ":1499"), (2_000_000, ":0", ":0")]
    {
        client.now_ms = now_ms;
        client.expect(&[("TTL a", seconds), ("PTTL a", ms)]);
    }
}

#[test]
fn a_time_is_given_in_many_ways() {
    for (line, at_ms) in [
        ("SET a 1 EX 10", 1_010_000),
        ("SET a 1 PX 10", 1_000_010),
        ("SET a 1 EXAT 2000", 2_000_000),
        ("SET a 1 PXAT 2000000", 2_000_000),
        ("SET a 1 EX 10 EX 20", 1_020_000),
        ("SETEX a 10 1", 1_010_000),
        ("PSETEX a 10 1", 1_000_010),
        ("GETEX a EX 10", 1_010_000),
        ("GETEX a PX 10", 1_000_010),
        ("GETEX a EXAT 2000", 2_000_000),
        ("GETEX a PXAT 2000000", 2_000_000),
        ("EXPIRE a 10", 1_010_000),
        ("PEXPIRE a 10", 1_000_010),
        ("EXPIREAT a 2000", 2_000_000),
        ("PEXPIREAT a 2000000", 2_000_000),
        // These leave the time as it was, or take it away.
        ("SET a 1 KEEPTTL", 1_500_000),
        ("SET a 1 KEEPTTL GET", 1_500_000),
        ("GETEX a", 1_500_000),
        ("SET a 1", -1),
        ("SET a 1 XX", -1),
        ("GETEX a PERSIST", -1),
        ("PERSIST a", -1),
    ] {
        let mut client = Client::at(1_000_000);
        assert_eq!(client.ask("SET a 1 PXAT 1500000"), "+OK");
        let reply = client.ask(line);
        let expected = match line.split(' ').next() {
            _ if line.ends_with("GET") => "$1 1",
            Some("GETEX") => "$1 1",
            Some("SET" | "SETEX" | "PSETEX") => "+OK",
            _ => ":1",
        };
        assert_eq!(reply, expected, "{line}");
        assert_eq!(client.ask("PEXPIRETIME a"), format!(":{at_ms}"), "{line}");
    }
}

/// The key expires in 100 s, or never.
#[test]
fn a_time_changes_only_if_the_condition_holds() {
    for (condition, if_never, if_earlier, if_later) in [
        ("", 1, 1, 1),
        (" NX", 1, 0, 0),
        (" XX", 0, 1, 1),
        (" GT", 0, 0, 1),
        (" LT", 1, 1, 0),
        (" xx gt", 0, 0, 1),
        (" xx lt", 0, 1, 0),
    ] {
        for (before, seconds, expected) in
            [("", 50, if_never), (" EX 100", 50, if_earlier), (" EX 100", 150, if_later)]
        {
            let mut client = Client::at(1_000_000);
            client.ask(&format!("SET a 1{before}"));
            let line = format!("EXPIRE a {seconds}{condition}");
            assert_eq!(client.ask(&line), format!(":{expected}"), "{line}, before:{before}");
        }
    }
}

#[test]
fn a_time_from_now_on_leaves_room_for_the_present_time() {
    const LATEST: i64 = i64::MAX - (1 << 44);
    let error = |command: &str| format!("-ERR invalid expire time in '{command}' command");
    let mut client = Client::at(1_000_000);
    client.ask("SET a 1");
    assert_eq!(client.ask(&format!("PEXPIRE a {LATEST}")), ":1");
    assert_eq!(client.ask("PTTL a"), format!(":{LATEST}"));
    assert_eq!(client.ask(&format!("PEXPIRE a {}", LATEST + 1)), error("pexpire"));
    assert_eq!(client.ask(&format!("SET a 1 PX {}", LATEST + 1)), error("set"));
    assert_eq!(client.ask(&format!("PEXPIREAT a {}", i64::MAX)), ":1");
    assert_eq!(client.ask("PEXPIRETIME a"), format!(":{}", i64::MAX));
}

/// As in a transaction, where the node does not know the shape that the client wants.
#[test]
fn without_a_shape_a_time_is_told_in_milliseconds() {
    let stay = Some(Stay::until(5_000));
    let answer = found(Found::Expiry { stay, now: 2_000 });
    let in_seconds = Shape::Time(Time { is_left: true, in_seconds: true });
    for (shape, expected) in [(Shape::Plain, ":3000"), (in_seconds, ":3")] {
        let reply = reply_to(&answer, Reply { shape, ..Reply::default() });
        assert_eq!(said(&reply), expected);
    }
}
