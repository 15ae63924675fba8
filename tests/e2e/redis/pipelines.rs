//! Pipelines that mix reads and writes, at a follower.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

/// Sends all commands at once, and compares their replies. Returns how many entries they have taken.
fn entries_of(cluster: &Cluster, client: &mut Resp, said: &[(String, String)]) -> u64 {
    let before = cluster.await_same_applied();
    client.send_line(&said.iter().map(|(line, _)| &**line).collect::<Vec<_>>().join("\n"));
    for (line, expected) in said {
        assert_eq!(client.hear(), *expected, "{line}");
    }
    cluster.await_same_applied() - before
}

fn said(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(line, reply)| (line.to_string(), reply.to_string())).collect()
}

#[test]
fn each_read_sees_the_writes_before_it_and_none_after_it() {
    let cluster = Cluster::start(3, &STEADY);
    let mut client = Resp::connect(&cluster, (cluster.await_leader() + 1) % 3);
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    for db in ["0", "3"] {
        let round = |number: usize| {
            let (text, count) = (&number.to_string(), &format!(":{number}"));
            said(&[
                ("INCR n", count),
                ("GET n", text),
                (&format!("HSET h {number} v"), ":1"),
                ("HLEN h", count),
                ("GET h", wrong_type),
                ("HGET n f", wrong_type),
                ("MGET n none", &format!("[{number} (nil2)]")),
                ("STRLEN n", &format!(":{}", text.len())),
                ("TTL n", ":-1"),
                ("TYPE h", "+hash"),
                ("EXISTS n h none", ":2"),
                ("DBSIZE", ":2"),
            ])
        };
        client.expect(&[(&format!("SELECT {db}"), "+OK")]);
        let entries = entries_of(&cluster, &mut client, &Vec::from_iter((1..=50).flat_map(round)));
        assert!(entries > 2 * 50, "the reads have waited instead: {entries} entries");
    }
}

/// A pipeline of a few bytes arrives as a whole, so its write is unanswered when its reads come.
#[test]
fn short_reads_behind_a_write_take_entries_and_long_ones_do_not() {
    let cluster = Cluster::start(3, &STEADY);
    let mut client = Resp::connect(&cluster, (cluster.await_leader() + 1) % 3);
    let long = &"v".repeat(5000);
    client.expect(&[(&format!("MSET s ab long {long}"), "+OK"), ("ZADD z 1 a", ":1")]);
    client.expect(&[(&format!("HSET h f ab long {long}"), ":2"), ("RPUSH l a", ":1")]);
    let logged = [
        ("GET s", "ab"),
        ("GET none", "(nil2)"),
        ("HGET h f", "ab"),
        ("STRLEN long", ":5000"),
        ("EXISTS h", ":1"),
        ("TYPE z", "+zset"),
        ("TTL s", ":-1"),
        ("LLEN l", ":1"),
        ("ZSCORE z a", "1"),
    ];
    let waiting = [("GET long", &**long), ("HGET h long", long), ("LRANGE l 0 -1", "[a]")];
    for (reads, entries) in [(&logged[..], 2), (&waiting, 1)] {
        for read in reads {
            let pipeline = said(&[("SET w 1", "+OK"), *read]);
            assert_eq!(entries_of(&cluster, &mut client, &pipeline), entries, "{}", read.0);
        }
    }
    // A value is read once at a time, and the last write is soon too far back.
    for (read, entries) in [(("GET s", "ab"), 2..=2), (("TTL s", ":-1"), 3..=1 + 128)] {
        let pipeline = [said(&[("SET w 1", "+OK")]), said(&[read; 300])].concat();
        assert!(entries.contains(&entries_of(&cluster, &mut client, &pipeline)), "{}", read.0);
    }
}
