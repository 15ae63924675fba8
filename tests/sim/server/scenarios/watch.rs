//! What counts for `WATCH`. The expected replies are those of Redis 8.8.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

fn send_all(client: &mut Resp, lines: &str) {
    for reply in client.pipeline(&Vec::from_iter(lines.split("; "))) {
        assert!(!reply.starts_with('-'), "{lines}: {reply}");
    }
}

/// Whether a transaction that watches `k` is done after another client has sent these commands.
fn survives(client: &mut Resp, other: &mut Resp, lines: &str) -> bool {
    client.expect(&[("WATCH k", "+OK")]);
    send_all(other, lines);
    client.pipeline(&["MULTI", "SET done 1", "EXEC"])[2] != "(nil2)"
}

#[test]
fn a_key_that_was_created_and_removed_again_has_changed() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let mut other = Resp::connect(&cluster, leader);
    for (node, db) in [(leader, 0), ((leader + 1) % 3, 0), ((leader + 1) % 3, 3)] {
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[(&format!("SELECT {db}"), "+OK")]);
        for (lines, expected) in [
            ("RPUSH k job; LMOVE k active LEFT LEFT", false),
            ("SET k 1; DEL k", false),
            ("SET m 1; DEL m k; LPOP k", true),
            ("MULTI; SADD k 1; SPOP k; EXEC", false),
            ("EVAL return{redis.call('set','k',1),redis.call('del','k')} 0", false),
            ("SET k 1; FLUSHDB", false),
            ("FLUSHALL", true),
            ("SET m 1; RENAME m k; MOVE k 5; FLUSHALL", false),
            ("SELECT 5; SET k 1; DEL k", true),
            (&format!("SELECT 5; HSET k f v; SWAPDB 5 {db}; SWAPDB 5 {db}"), false),
        ] {
            let lines = format!("SELECT {db}; {lines}");
            assert_eq!(survives(&mut client, &mut other, &lines), expected, "{lines}");
        }
    }
}

#[test]
fn a_follower_that_is_behind_counts_what_came_after_watch_and_only_that() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let follower = (leader + 1) % 3;
    let (mut client, mut other) =
        (Resp::connect(&cluster, follower), Resp::connect(&cluster, leader));
    client.expect(&[("SET done 0", "+OK")]);
    for (lines, expected) in
        [("WATCH k\nMULTI\nEXEC\nWATCH k", "+OK +OK [] +OK"), ("MULTI\nEXEC", "+OK (nil2)")]
    {
        cluster.pause(follower);
        client.send_line(lines);
        send_all(&mut other, "SET k 1; DEL k");
        cluster.resume(follower);
        assert_eq!(Vec::from_iter(lines.lines().map(|_| client.hear())).join(" "), expected);
    }
}

#[test]
fn consumer_groups_do_not_count() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let (mut client, mut other) = (Resp::connect(&cluster, 0), Resp::connect(&cluster, 0));
    send_all(&mut other, "XADD k 1 f v; XGROUP CREATE k g 0");
    let of_groups = "XREADGROUP GROUP g ann STREAMS k >; XREADGROUP GROUP g bob STREAMS k >; \
        XCLAIM k g bob 0 1; XAUTOCLAIM k g ann 0 0; XACK k g 1; XGROUP SETID k g 0; \
        XGROUP DELCONSUMER k g bob; XSETID k 5";
    assert!(survives(&mut client, &mut other, of_groups));
    let script = "EVAL return(redis.call('xgroup','createconsumer','k','g',ARGV[1])) 0";
    assert!(survives(&mut client, &mut other, &format!("{script} a; {script} b; {script} c")));
    assert!(other.ask("XINFO GROUPS k").contains("consumers :4"));
    assert!(!survives(&mut client, &mut other, "XADD k 6 f v"));
}
