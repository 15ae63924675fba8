//! What the leader has popped for a waiting client comes back unless that client was sent it.

use super::blocking::{ROUND_TRIP, registered, three_nodes};
use crate::support::processes::{Cluster, QUICK, STEADY, await_condition, sleep};
use crate::support::resp::Resp;
use std::time::Duration;

/// Longer than the leader waits for a silent node.
pub(super) const LONG_SILENCE: Duration = Duration::from_secs(7);
const READ_GROUP: &str = "XREADGROUP GROUP g old COUNT 1 BLOCK 0 STREAMS s >";

/// The leader pops before it learns that a follower's client has left. The writer is its own client.
pub(super) fn distant_nodes(flags: &[&str]) -> (Cluster, [usize; 3], Resp) {
    let (cluster, nodes) = three_nodes(flags);
    cluster.set_latency(ROUND_TRIP / 2);
    let mut writer = Resp::connect(&cluster, nodes[0]);
    writer.expect(&[("XGROUP CREATE s g $ MKSTREAM", "+OK")]);
    (cluster, nodes, writer)
}

pub(super) fn await_reply(client: &mut Resp, line: &str, reply: &str) {
    await_condition(&format!("{line} to give {reply}"), || client.ask(line) == reply);
}

/// Promise: An element is not lost to a waiting client that has left, or whose node has failed.
#[test]
fn every_pop_for_a_client_that_has_just_left_returns() {
    let (cluster, [_, follower, _], mut writer) = distant_nodes(&STEADY);
    let list = ["RPUSH k a b c", "LLEN k", "LRANGE k 0 -1", "[a b c]"];
    let set = ["ZADD k 1.5 a 2 b 3 c", "ZCARD k", "ZRANGE k 0 -1 WITHSCORES", "[a 1.5 b 2 c 3]"];
    for (waiting, [push, count, look, found]) in [
        ("BLPOP none k 0", list),
        ("BRPOP k 0", list),
        ("BLMPOP 0 1 k RIGHT COUNT 2", list),
        ("BLMOVE k to LEFT LEFT 0", list),
        ("BRPOPLPUSH k to 0", list),
        ("BZPOPMIN k 0", set),
        ("BZPOPMAX k 0", set),
        ("BZMPOP 0 1 k MIN COUNT 5", set),
    ] {
        drop(registered(&cluster, follower, waiting));
        assert_ne!(writer.pipeline(&[push, count, "EXPIRE k 100"])[1], ":3", "{waiting}");
        await_reply(&mut writer, look, found);
        writer.expect(&[("DEL k to", ":1")]);
    }
}

#[test]
fn held_elements_share_the_lifetime_of_their_key() {
    let (cluster, [_, follower, _], mut writer) = distant_nodes(&STEADY);
    let (expire, time) = ("EXPIREAT l 9000000000", ":9000000000");
    let script = "EVAL redis.call('rpush','l','a');redis.call('expireat','l','9000000000') 0";
    for (lines, elements, expires) in [
        (&["RPUSH l a", expire][..], "[a]", time),
        (&["MULTI", "RPUSH l a", expire, "EXEC"], "[a]", time),
        (&[script], "[a]", time),
        (&["RPUSH l a", expire, "EXPIRE l 5 NX"], "[a]", time),
        (&["RPUSH l a", expire, "PERSIST l"], "[a]", ":-1"),
        (&["RPUSH l a", "LTRIM l -100 -1", "RPUSH l b", "LTRIM l 0 99"], "[a b]", ":-1"),
        (&["RPUSH l a a", "LREM l 1 a", "LREM l 0 b"], "[a]", ":-1"),
        (&["RPUSH l a", "DEL l", "RPUSH l b"], "[b]", ":-1"),
        (&["RPUSH l a", "PEXPIRE l 1"], "[]", ":-2"),
        (&["RPUSH l a", "LREM l 1 a"], "[a]", ":-1"),
        (&["RPUSH l a", "MULTI", "LRANGE l 0 -1", "DEL l", "EXEC"], "[a]", ":-1"),
        (&["RPUSH l a", "LTRIM l 1 0"], "[]", ":-2"),
        (&["RPUSH l a", "FLUSHDB"], "[]", ":-2"),
        (&["RPUSH l a", "FLUSHALL"], "[]", ":-2"),
    ] {
        drop(registered(&cluster, follower, "BLPOP l 0"));
        writer.pipeline(lines);
        sleep(10 * ROUND_TRIP);
        let found = writer.pipeline(&["LRANGE l 0 -1", "EXPIRETIME l", "DEL l"]);
        assert_eq!(found[..2], [elements, expires], "{lines:?}");
    }
}

#[test]
fn the_clean_up_of_a_worker_that_has_left_loses_no_job() {
    let (cluster, [_, follower, _], mut writer) = distant_nodes(&STEADY);
    let (moves, jobs) = ("BLMOVE l own RIGHT LEFT 0", "LRANGE l 0 -1");
    let (read, delete) = ("XREADGROUP GROUP g new STREAMS s >", "XGROUP DELCONSUMER s g old");
    for (waiting, lines, look, found) in [
        (moves, &["RPUSH l a", "DEL own"][..], jobs, "[a]"),
        (moves, &["RPUSH l b", "UNLINK other own"], jobs, "[b]"),
        (moves, &["RPUSH l c", "RPOPLPUSH own l", "DEL own"], jobs, "[c]"),
        (READ_GROUP, &["XADD s 1 f v", delete], read, "[[s [[1-0 [f v]]]]]"),
        (READ_GROUP, &["XADD s 2 f v", "MULTI", delete, "EXEC"], read, "[[s [[2-0 [f v]]]]]"),
    ] {
        drop(registered(&cluster, follower, waiting));
        writer.pipeline(lines);
        sleep(10 * ROUND_TRIP);
        assert_eq!(writer.pipeline(&[look, "DEL l"])[0], found, "{lines:?}");
    }
}

#[test]
fn the_pops_of_several_nodes_return_in_their_order() {
    let (cluster, [_, follower, other], mut writer) = distant_nodes(&STEADY);
    for waiting in ["BLPOP l 0", "BRPOP l 0", "BLMPOP 0 1 l LEFT COUNT 2"] {
        drop([follower, other, other, follower].map(|at| registered(&cluster, at, waiting)));
        writer.pipeline(&["RPUSH l a b c d e f g", "EXPIREAT l 9000000000"]);
        await_reply(&mut writer, "LLEN l", ":7");
        writer.expect(&[("LRANGE l 0 -1", "[a b c d e f g]"), ("EXPIRETIME l", ":9000000000")]);
        writer.expect(&[("DEL l", ":1")]);
    }
}

/// Promise: An element is not lost to a waiting client that has left, or whose node has failed.
#[test]
fn a_group_delivers_again_what_no_consumer_was_sent() {
    let (cluster, [leader, follower, _], mut writer) = distant_nodes(&STEADY);
    let read = "XREADGROUP GROUP g new STREAMS s >";
    for waiting in [
        READ_GROUP,
        &format!("HELLO 3\n{READ_GROUP}"),
        "XREADGROUP GROUP g old COUNT 1 NOACK BLOCK 0 STREAMS s >",
        "XREADGROUP GROUP g old COUNT 1 CLAIM 90000 BLOCK 0 STREAMS s >",
    ] {
        writer.expect(&[("DEL s", ":1"), ("XGROUP CREATE s g $ MKSTREAM", "+OK")]);
        drop(registered(&cluster, follower, waiting));
        writer.ask("XADD s 1 f v");
        await_condition("a rewind", || writer.ask("XINFO GROUPS s").ends_with("lag :1]]"));
        writer.expect(&[("XPENDING s g - + 9", "[]"), (read, "[[s [[1-0 [f v]]]]]")]);

        // Another consumer gets a later entry first.
        let gone = registered(&cluster, follower, waiting);
        let mut others = [(); 2].map(|()| registered(&cluster, leader, READ_GROUP));
        drop(gone);
        writer.pipeline(&["XADD s 2 f v", "XADD s 3 f v"]);
        assert_eq!(
            others.each_mut().map(Resp::hear),
            ["[[s [[3-0 [f v]]]]]", "[[s [[2-0 [f v]]]]]"]
        );
        writer.expect(&[(read, "(nil2)"), ("XACK s g 1 2 3", ":3")]);
        assert!(!writer.ask("XINFO CONSUMERS s g").contains("raftkv"));
    }
}

#[test]
fn a_new_leader_returns_the_pops_of_a_frozen_node_whose_clients_then_go_on_waiting() {
    let mut cluster = Cluster::start(5, &QUICK);
    let leader = cluster.await_voters(&[0, 1, 2, 3, 4]);
    let (frozen, mut writer) = ((leader + 1) % 5, Resp::connect(&cluster, (leader + 2) % 5));
    let mut waiter = registered(&cluster, frozen, "BLPOP l 0");
    cluster.pause(frozen);
    writer.expect(&[("RPUSH l a", ":1"), ("LLEN l", ":0")]);
    cluster.kill(leader);
    await_reply(&mut writer, "LPOP l", "a");
    cluster.resume(frozen);
    cluster.await_same_applied();
    writer.expect(&[("RPUSH l b", ":1")]);
    assert_eq!(waiter.hear(), "[l b]");
}

/// Promise: An element is not lost to a waiting client that has left, or whose node has failed.
#[test]
fn a_pop_returns_if_its_node_is_killed_before_the_claim() {
    // The pop of the leader's own client is its claim, so only a follower has that moment.
    for restarts in [false, true] {
        let (mut cluster, [_, follower, other], mut writer) = distant_nodes(&QUICK);
        let mut waiter = registered(&cluster, follower, "BLPOP l 0");
        writer.send_line("RPUSH l a");
        // The followers have the entries by then, and the leader does not know that yet.
        sleep(ROUND_TRIP * 7 / 5);
        cluster.kill(follower);
        assert!(waiter.is_over());
        if restarts {
            cluster.start_node(follower);
        }
        let mut next = Resp::connect(&cluster, other);
        await_reply(&mut next, "LPOP l", "a");
    }
}

/// Promise: An acknowledged pop is never undone, unless its queue is protected.
#[test]
fn a_pop_stays_done_if_its_node_fails_between_the_reply_and_the_report() {
    for (victim, restarts) in [(0, false), (0, true), (1, false), (1, true)] {
        let (mut cluster, nodes, mut writer) = distant_nodes(&QUICK);
        writer.expect(&[("XGROUP CREATE s h $", "+OK")]);
        let waiting = [
            "BLPOP plain 0",
            "BLMOVE l own LEFT LEFT 0",
            "BRPOPLPUSH l deleted 0",
            READ_GROUP,
            "XREADGROUP GROUP h old NOACK BLOCK 0 STREAMS s >",
        ];
        let mut waiters = waiting.map(|it| registered(&cluster, nodes[victim], it));
        writer.send_at_once(&["RPUSH plain p", "RPUSH l a b", "XADD s 1 f v"]);
        // What is needed for the replies has left the victim by then, and the report has not.
        sleep(ROUND_TRIP * if victim == 0 { 5 } else { 11 } / 4);
        for other in nodes {
            cluster.delay_link(nodes[victim], other, 10 * ROUND_TRIP);
        }
        assert!(waiters.iter_mut().all(|waiter| !waiter.hear().starts_with('-')));
        cluster.cut_power(nodes[victim]);
        let mut next = Resp::connect(&cluster, nodes[2]);
        next.expect(&[("DEL deleted", ":1")]);
        if restarts {
            cluster.start_node(nodes[victim]);
        }
        sleep(2 * LONG_SILENCE);
        next.expect(&[
            ("LRANGE plain 0 -1", "[]"),
            ("LRANGE l 0 -1", "[]"),
            ("LRANGE own 0 -1", "[a]"),
            ("XREADGROUP GROUP g new STREAMS s >", "(nil2)"),
            ("XREADGROUP GROUP h new STREAMS s >", "(nil2)"),
            ("XPENDING s g", "[:1 1-0 1-0 [[old 1]]]"),
        ]);
    }
}

#[test]
fn a_pop_returns_if_the_disk_of_its_node_is_full() {
    let (cluster, [_, follower, _], mut writer) = distant_nodes(&QUICK);
    let _waiters = ["BLPOP l 0", "BLMOVE l own LEFT LEFT 0", READ_GROUP]
        .map(|it| registered(&cluster, follower, it));
    cluster.machine(follower).disk.borrow().set_full(true);
    for _ in 0..8 {
        writer.expect(&[(&format!("SET filler {}", "x".repeat(50_000)), "+OK")]);
    }
    writer.expect(&[("RPUSH l a b", ":2"), ("XADD s 1 f v", "1-0")]);
    await_reply(&mut writer, "LRANGE l 0 -1", "[a b]");
    await_reply(&mut writer, "XREADGROUP GROUP g new STREAMS s >", "[[s [[1-0 [f v]]]]]");
}

#[test]
fn each_element_comes_once_while_the_node_of_its_waiter_is_removed() {
    for quarters in 0..8 {
        let (cluster, [leader, follower, _], mut writer) = distant_nodes(&STEADY);
        let mut operator = Resp::connect(&cluster, leader);
        let mut waiter = registered(&cluster, follower, "BLPOP l 0");
        writer.send_line("RPUSH l a");
        sleep(ROUND_TRIP * quarters / 4);
        operator.expect(&[(&format!("RAFT REMOVE raft-{follower}"), "+OK")]);
        sleep(LONG_SILENCE);
        if operator.ask("LLEN l") == ":0" {
            assert_eq!(waiter.hear(), "[l a]", "{quarters}");
        } else {
            assert!(waiter.is_over(), "{quarters}");
        }
    }
}

/// Promise: An acknowledged pop is never undone, unless its queue is protected.
#[test]
fn what_was_sent_stays_away_when_its_node_stops_or_fails() {
    for (victim, is_killed) in [(0, false), (0, true), (1, false), (1, true)] {
        let (mut cluster, nodes, mut writer) = distant_nodes(&QUICK);
        let mut waiter = registered(&cluster, nodes[victim], "BLPOP l 0");
        writer.send_line("RPUSH l a");
        assert_eq!(waiter.hear(), "[l a]");
        if is_killed {
            cluster.kill(nodes[victim]);
        } else {
            assert!(cluster.terminate(nodes[victim]).success());
        }
        sleep(LONG_SILENCE);
        Resp::connect(&cluster, nodes[2]).expect(&[("LLEN l", ":0")]);
    }
}

#[test]
fn a_job_that_comes_before_its_worker_is_parked_returns_too() {
    let (cluster, [_, follower, _], mut writer) = distant_nodes(&STEADY);
    let read = "XREADGROUP GROUP g new STREAMS s >";
    for (waiting, push, look, found) in [
        ("BLPOP l 0", "RPUSH l a", "LPOP l", "a"),
        (READ_GROUP, "XADD s 1 f v", read, "[[s [[1-0 [f v]]]]]"),
    ] {
        let mut worker = Resp::connect(&cluster, follower);
        worker.expect(&[("PING", "+PONG")]);
        // The worker's node learns of the job by its first read, and the worker leaves during the pop.
        writer.send_line(push);
        sleep(ROUND_TRIP * 3 / 4);
        worker.send_line(waiting);
        sleep(ROUND_TRIP * 2);
        drop(worker);
        writer.hear();
        sleep(10 * ROUND_TRIP);
        assert_eq!(writer.ask(look), found);
    }
}

#[test]
fn a_pop_that_has_waited_behind_its_pipeline_takes_nothing_from_the_other_workers() {
    let (cluster, [_, follower, _], mut writer) = distant_nodes(&STEADY);
    let mut worker = Resp::connect(&cluster, follower);
    worker.expect(&[("PING", "+PONG")]);
    worker.send(&["HSET", "workers", "one", "idle"]);
    worker.send(&["BLPOP", "l", "0"]);
    drop(worker);
    writer.expect(&[("RPUSH l a", ":1")]);
    sleep(10 * ROUND_TRIP);
    writer.expect(&[("LRANGE l 0 -1", "[a]"), ("HLEN workers", ":1")]);
}
