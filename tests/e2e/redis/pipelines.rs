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

#[test]
fn long_reads_and_those_long_after_a_write_take_no_entries() {
    let cluster = Cluster::start(3, &STEADY);
    let mut client = Resp::connect(&cluster, (cluster.await_leader() + 1) % 3);
    client.expect(&[("RPUSH l a", ":1")]);
    let long = said(&[("RPUSH l b", ":2"), ("LRANGE l 0 -1", "[a b]"), ("LLEN l", ":2")]);
    assert_eq!(entries_of(&cluster, &mut client, &long), 1);
    let many = [said(&[("SET a 1", "+OK")]), said(&[("GET a", "1"); 1000])].concat();
    assert!(entries_of(&cluster, &mut client, &many) <= 1 + 128);
}
