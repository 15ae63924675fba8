//! What counts for `WATCH`. The expected replies are those of Redis 8.8.

use crate::support::processes::{Cluster, STEADY, await_condition, sleep};
use crate::support::resp::Resp;
use std::time::Duration;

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

/// Returns the leader too.
fn cluster_at_level(level: u16) -> (Cluster, usize) {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    Resp::connect(&cluster, leader).expect(&[(&format!("RAFT LEVEL {level}"), "+OK")]);
    cluster.await_same_applied();
    (cluster, leader)
}

#[test]
fn a_key_that_was_created_and_removed_again_has_changed() {
    [13, 14].into_iter().for_each(check_created_and_removed_keys);
}

fn check_created_and_removed_keys(level: u16) {
    let (cluster, leader) = cluster_at_level(level);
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

/// Whichever comes first, the other client's transaction leaves no `k`.
#[test]
fn a_key_that_is_created_and_removed_while_exec_is_in_flight_has_changed() {
    let (cluster, leader) = cluster_at_level(14);
    let step = Duration::from_millis(3);
    cluster.set_latency(step);
    let script = "EVAL return(redis.call('set','k','stale')) 0";
    for (node, db, fill) in [
        (leader, 0, "SET k stale"),
        (leader, 3, script),
        ((leader + 1) % 3, 0, script),
        ((leader + 1) % 3, 3, "SET k stale"),
    ] {
        let [mut client, mut other] = [node, leader].map(|it| Resp::connect(&cluster, it));
        [&mut client, &mut other].into_iter().for_each(|it| send_all(it, &format!("SELECT {db}")));
        for lines in [
            "SET k 1; DEL k",
            "SET k 1; PEXPIREAT k 1",
            "DEL k; HSET k f v; RENAME k m",
            "SET k 1; FLUSHDB",
            &format!("SELECT 5; SET k 1; SWAPDB 5 {db}; FLUSHALL; SELECT {db}"),
            "EVAL return{redis.call('set','k',1),redis.call('del','k')} 0",
        ] {
            let mut aborted = Vec::new();
            for delay in 0..8 {
                send_all(&mut client, &format!("WATCH k; MULTI; {fill}"));
                send_all(&mut other, &format!("MULTI; {lines}"));
                let mut both = [&mut client, &mut other];
                both.rotate_left(delay % 2);
                for it in both {
                    it.send_line("EXEC");
                    sleep(step * (delay / 2) as u32 + step / 10);
                }
                aborted.push(client.hear() == "(nil2)");
                assert!(other.hear().starts_with('['), "{lines}");
                assert_eq!(other.ask("EXISTS k"), ":0", "{lines}, beside {fill} at {node}");
            }
            assert!(aborted.contains(&true) && aborted.contains(&false), "{lines}: {aborted:?}");
        }
    }
}

/// A script builds on the transactions before it, whose entries are not applied yet.
#[test]
fn a_script_sees_a_transaction_only_if_that_is_done() {
    let (cluster, leader) = cluster_at_level(14);
    cluster.set_latency(Duration::from_millis(3));
    let [mut client, mut other] = [leader; 2].map(|it| Resp::connect(&cluster, it));
    for (key, replies) in [("k", ["(nil2)", ":0"]), ("j", ["[+OK]", ":1"])] {
        send_all(&mut client, "WATCH k; MULTI; SET done 1");
        other.send_at_once(&[&format!("SET {key} 1"), &format!("DEL {key}")]);
        sleep(Duration::from_millis(1));
        assert_eq!(client.pipeline(&["EXEC", "EVAL return(redis.call('del','done')) 0"]), replies);
        assert_eq!([other.hear(), other.hear()], ["+OK", ":1"]);
    }
}

#[test]
fn a_node_that_has_restarted_or_installed_a_snapshot_decides_like_the_others() {
    let mut cluster = Cluster::start(3, &["--snapshot-log-bytes", "64KiB"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let [restarted, installing] = [1, 2].map(|after| (leader + after) % 3);
    let [mut changed, mut unchanged, mut other] = [leader; 3].map(|it| Resp::connect(&cluster, it));
    send_all(&mut changed, "WATCH k; MULTI; SET wrong 1");
    send_all(&mut unchanged, "WATCH j; MULTI; SET right 1");
    cluster.kill(installing);
    send_all(&mut other, "SET k 1; DEL k");
    let first_index = |node| cluster.inspect(node, |it| it.raft().log().before().index);
    let last = cluster.inspect(leader, |it| it.machine().applied());
    await_condition("the log to be dropped", || {
        send_all(&mut other, &format!("SET filler {:060000}; DEL filler", 0));
        first_index(leader) > last && first_index(restarted) > last
    });
    cluster.start_node(installing);
    cluster.await_same_applied();
    cluster.kill(restarted);
    cluster.start_node(restarted);
    assert_eq!([changed.ask("EXEC"), unchanged.ask("EXEC")], ["(nil2)", "[+OK]"]);
    cluster.await_same_applied();
    for node in 0..3 {
        let replies = Resp::connect(&cluster, node).pipeline(&["READONLY", "MGET wrong right"]);
        assert_eq!(replies[1], "[(nil2) 1]");
    }
}

#[test]
fn a_follower_that_is_behind_counts_what_came_after_watch_and_only_that() {
    [13, 14].into_iter().for_each(check_follower_that_is_behind);
}

fn check_follower_that_is_behind(level: u16) {
    let (cluster, leader) = cluster_at_level(level);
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
