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
        assert_eq!(entries, 2 * 50, "only the writes take entries");
    }
}

/// A pipeline of a few bytes arrives as a whole, so its write is unanswered when its reads come.

#[test]
fn scan_and_lcs_see_the_earlier_commands_of_their_transaction() {
    let cluster = Cluster::start(3, &STEADY);
    let mut client = Resp::connect(&cluster, (cluster.await_leader() + 1) % 3);
    let lines = [
        "MULTI",
        "MSET a abcd b xbcy",
        "SCAN 0 MATCH a",
        "LCS a b",
        "LCS a b IDX",
        "SCAN x",
        "EXEC",
    ];
    let alone = "[matches [[[:1 :2] [:1 :2]]] len :2]";
    assert_eq!(client.pipeline(&lines)[6], format!("[+OK [0 [a]] bc {alone} -ERR invalid cursor]"));
    client.expect(&[("LCS a b IDX", alone)]);
}
