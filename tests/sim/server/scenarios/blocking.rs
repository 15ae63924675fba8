//! Clients that wait in `BLPOP`, `XREAD BLOCK` and their relatives.

use crate::support::processes::http::metrics;
use crate::support::processes::{Cluster, QUICK, STEADY, await_condition, sleep, unix_time};
use crate::support::resp::Resp;
use std::time::Duration;

pub(super) const ROUND_TRIP: Duration = Duration::from_millis(20);

/// Returns the leader and then the followers.
pub(super) fn three_nodes(flags: &[&str]) -> (Cluster, [usize; 3]) {
    let cluster = Cluster::start(3, flags);
    let leader = cluster.await_voters(&[0, 1, 2]);
    (cluster, [0, 1, 2].map(|after| (leader + after) % 3))
}

fn one_node() -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let client = Resp::connect(&cluster, 0);
    (cluster, client)
}

fn number(cluster: &Cluster, node: usize, field: &str) -> usize {
    cluster.info(node).expect("the node answers")[field].parse().expect("a number")
}

fn await_blocked(cluster: &Cluster, node: usize, clients: usize) {
    await_condition(&format!("{clients} blocked clients at node {node}"), || {
        number(cluster, node, "blocked_clients") == clients
    });
}

fn block_on(cluster: &Cluster, node: usize, client: &mut Resp, lines: &str) {
    let before = number(cluster, node, "blocked_clients");
    client.send_line(lines);
    await_blocked(cluster, node, before + 1);
}

fn blocked(cluster: &Cluster, node: usize, lines: &str) -> Resp {
    let mut client = Resp::connect(cluster, node);
    block_on(cluster, node, &mut client, lines);
    client
}

/// Promise: A blocked client misses no element, and no leader change ends its wait.
#[test]
fn every_blocking_command_waits_for_its_key_at_a_leader_and_at_a_follower() {
    let (cluster, [leader, follower, other]) = three_nodes(&STEADY);
    let mut writer = Resp::connect(&cluster, other);
    for node in [leader, follower] {
        writer.expect(&[("FLUSHALL", "+OK"), ("XGROUP CREATE s g $ MKSTREAM", "+OK")]);
        for (waiting, waking, reply) in [
            ("BLPOP none l none 0", "RPUSH l a", "[l a]"),
            ("BRPOP l 100", "RPUSH l a", "[l a]"),
            ("BLMPOP 0 2 none l LEFT COUNT 5", "RPUSH l a b", "[l [a b]]"),
            ("BLMOVE l m LEFT RIGHT 0", "RPUSH l b", "b"),
            ("BRPOPLPUSH l m 0", "RPUSH l a", "a"),
            ("BLPOP l 0", "COPY m l", "[l a]"),
            ("BLPOP sorted 0", "SORT m ALPHA DESC STORE sorted", "[sorted b]"),
            ("BLPOP renamed 0", "RENAME m renamed", "[renamed a]"),
            ("SELECT 1\nBLPOP l 0", "MOVE l 1", "[l b]"),
            ("BZPOPMIN z 0", "ZADD z 1 a", "[z a 1]"),
            ("BZPOPMAX z 0", "ZADD z 2 b", "[z b 2]"),
            ("BZMPOP 0 1 z MAX COUNT 2", "ZADD z 1 a 2 b", "[z [[b 2] [a 1]]]"),
            ("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "XADD s 1 f v", "[[s [[1-0 [f v]]]]]"),
            ("XREAD BLOCK 0 STREAMS none s $ $", "XADD s 2 f v", "[[s [[2-0 [f v]]]]]"),
            ("XREAD BLOCK 0 STREAMS new +", "XADD new 3 f v", "[[new [[3-0 [f v]]]]]"),
        ] {
            let mut waiter = blocked(&cluster, node, waiting);
            assert!(!writer.ask(waking).starts_with('-'), "{waking}");
            if waiting.starts_with("SELECT") {
                assert_eq!(waiter.hear(), "+OK");
            }
            assert_eq!(waiter.hear(), reply, "{waiting}");
        }
    }
}

/// The registration of a waiter takes half a round trip to the leader.
pub(super) fn registered(cluster: &Cluster, node: usize, line: &str) -> Resp {
    let waiter = blocked(cluster, node, line);
    sleep(ROUND_TRIP);
    waiter
}

/// Promise: Waiting costs no log entry. The oldest waiter of all nodes is served before the next
/// command.
#[test]
fn a_waiter_at_any_node_is_served_before_the_next_command_and_shares_its_commit() {
    let (cluster, nodes) = three_nodes(&STEADY);
    cluster.set_latency(ROUND_TRIP / 2);
    for (writes_at, waits_at) in nodes.into_iter().flat_map(|at| nodes.map(|other| (at, other))) {
        let mut writer = Resp::connect(&cluster, writes_at);
        writer.expect(&[("FLUSHALL", "+OK"), ("XGROUP CREATE g g $ MKSTREAM", "+OK")]);
        for (waiting, lines, reply) in [
            ("BLPOP l 0", ["RPUSH l a", "LLEN l"], "[l a]"),
            ("BLMOVE l m LEFT LEFT 0", ["RPUSH l a", "DEL l"], "a"),
            ("BRPOP l 0", ["RENAME m l", "EXISTS l"], "[l a]"),
            ("BZPOPMIN z 0", ["EVAL redis.call('zadd','z',1,'a') 0", "DEL z"], "[z a 1]"),
            (
                "XREAD BLOCK 0 STREAMS s $",
                ["XADD s 1 f v", "XTRIM s MAXLEN 0"],
                "[[s [[1-0 [f v]]]]]",
            ),
            (
                "XREADGROUP GROUP g c BLOCK 0 STREAMS g >",
                ["XADD g 1 f v", "DEL g"],
                "[[g [[1-0 [f v]]]]]",
            ),
        ] {
            let (mut waiter, began) = (registered(&cluster, waits_at, waiting), unix_time());
            writer.send_at_once(&lines);
            assert_eq!(waiter.hear(), reply, "{waiting}");
            // One round trip is that between the clients and their nodes.
            let took = (unix_time() - began).as_secs_f64() / ROUND_TRIP.as_secs_f64() - 1.0;
            let commit = if writes_at == nodes[0] { 1.8 } else { 2.6 };
            let claim =
                if waits_at == nodes[0] || waiting.starts_with("XREAD ") { 0.0 } else { 2.1 };
            assert!(took < commit + claim, "{waiting}: {took}");
            writer.hear();
            assert_eq!(
                writer.hear(),
                if waiting.starts_with('X') { ":1" } else { ":0" },
                "{waiting}"
            );
        }
    }
}

/// Promise: Waiting costs no log entry. The oldest waiter of all nodes is served before the next
/// command.
#[test]
fn the_oldest_waiter_of_all_nodes_comes_first_and_a_move_wakes_the_next() {
    let (cluster, [leader, follower, other]) = three_nodes(&STEADY);
    let mut waiters =
        [other, leader, follower, leader].map(|at| registered(&cluster, at, "BLPOP l 0"));
    let _mover = registered(&cluster, other, "BLMOVE source l LEFT LEFT 0");
    let lines = ["RPUSH l 0 1", "RPUSH source 2", "RPUSH l 3 4", "LRANGE l 0 -1"];
    assert_eq!(Resp::connect(&cluster, follower).pipeline(&lines), [":2", ":1", ":2", "[4]"]);
    for (at, waiter) in waiters.iter_mut().enumerate() {
        assert_eq!(waiter.hear(), format!("[l {at}]"));
    }
}

/// Promise: An element is not lost to a waiting client that has left, or whose node has failed.
#[test]
fn what_is_popped_for_a_node_that_has_just_frozen_goes_to_the_next_waiter_alone() {
    let (cluster, [leader, follower, other]) = three_nodes(&QUICK);
    let mut frozen = [(); 2].map(|()| registered(&cluster, follower, "BLPOP l 0"));
    let mut next = registered(&cluster, other, "BLPOP l 0");
    cluster.pause(follower);
    let mut writer = Resp::connect(&cluster, leader);
    writer.expect(&[("RPUSH l a", ":1")]);
    assert_eq!(next.hear(), "[l a]");
    cluster.resume(follower);
    cluster.await_same_applied();
    writer.expect(&[("RPUSH l b c", ":2")]);
    assert_eq!(frozen.each_mut().map(Resp::hear), ["[l b]", "[l c]"]);
}

#[test]
fn errors_timeouts_and_transactions_are_as_in_redis() {
    let (cluster, mut client) = one_node();
    client.expect(&[("SET text 1", "+OK"), ("BLPOP l -1", "-ERR timeout is negative")]);
    assert!(client.ask("BLPOP l text 0").starts_with("-WRONGTYPE"));
    assert!(client.ask("XREADGROUP GROUP g c BLOCK 0 STREAMS s >").starts_with("-NOGROUP"));
    assert!(client.ask("XREAD BLOCK 0 STREAMS a b $").starts_with("-ERR Unbalanced 'xread' "));
    assert_eq!(cluster.nc(0, "RPUSH l a\nBLPOP l 0.001\n"), ":1\r\n*2\r\n$1\r\nl\r\n$1\r\na\r\n");
    client.expect(&[("MULTI", "+OK"), ("BLPOP l 0", "+QUEUED"), ("EXEC", "[(nil2)]")]);
    client.send_line("BLMOVE l m LEFT LEFT 0.01\nXREAD BLOCK 10 STREAMS s $\nQUIT");
    assert_eq!(client.hear_all_text(), "*-1\r\n*-1\r\n+OK\r\n");

    let mut waiter = blocked(&cluster, 0, "BLPOP l 0\nSET later 1");
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("SET l 1", "+OK"), ("DEL l", ":1"), ("ZADD l 1 a", ":1"), ("DEL l", ":1")]);
    client.expect(&[("GET later", "(nil2)"), ("RPUSH l a", ":1")]);
    assert_eq!([waiter.hear(), waiter.hear()], ["[l a]", "+OK"]);

    for (ending, error) in [
        ("XGROUP DESTROY s g", "-NOGROUP"),
        ("DEL s", "-NOGROUP"),
        ("RENAME s t", "-NOGROUP"),
        ("PEXPIRE s 1", "-NOGROUP"),
        ("FLUSHALL", "-NOGROUP"),
        ("SET s 1", "-WRONGTYPE"),
    ] {
        client.expect(&[("XGROUP CREATE s g $ MKSTREAM", "+OK")]);
        block_on(&cluster, 0, &mut waiter, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
        client.ask(ending);
        assert!(waiter.hear().starts_with(error), "{ending}");
    }
}

/// Promise: Waiting costs no log entry. The oldest waiter of all nodes is served before the next
/// command.
#[test]
fn idle_waiters_cost_no_log_entry_and_each_element_costs_one() {
    const WAITERS: usize = 300;
    let (cluster, [leader, follower, _]) = three_nodes(&STEADY);
    let entries = || number(&cluster, leader, "raft_last_log_index");
    let mut writer = Resp::connect(&cluster, leader);
    writer
        .expect(&[("XGROUP CREATE s g $ MKSTREAM", "+OK"), ("XGROUP CREATECONSUMER s g c", ":1")]);
    // Beginning to wait may take an entry, which notes that the consumer was seen.
    let mut consumers =
        [(); 3].map(|()| blocked(&cluster, follower, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"));
    let before = entries();
    let mut waiters: Vec<Resp> =
        (0..WAITERS).map(|_| blocked(&cluster, follower, "BLPOP jobs 0")).collect();
    let mut readers = [(); 3].map(|()| blocked(&cluster, follower, "XREAD BLOCK 0 STREAMS s $"));
    for _ in 0..5 {
        writer.expect(&[("BRPOP jobs 0.01", "(nil2)"), ("XREAD BLOCK 10 STREAMS s $", "(nil2)")]);
    }
    assert_eq!(entries(), before);
    assert_eq!(number(&cluster, follower, "total_blocking_keys"), 2);
    assert_eq!(metrics(&cluster, follower)["raftkv_blocked_clients"], (WAITERS + 6) as f64);

    writer.expect(&[("RPUSH jobs 0 1 2", ":3"), ("XADD s 1 f v", "1-0")]);
    for (at, waiter) in waiters.iter_mut().take(3).enumerate() {
        assert_eq!(waiter.hear(), format!("[jobs {at}]"), "the oldest comes first");
    }
    for reader in readers.iter_mut().chain(&mut consumers[..1]) {
        assert_eq!(reader.hear(), "[[s [[1-0 [f v]]]]]");
    }
    cluster.await_same_applied();
    let is_open = || cluster.inspect(leader, |node| node.machine().has_open_deliveries());
    await_condition("all replies are settled", || is_open() == Some(false));
    // The replies of one turn are claimed together, and settled together.
    let settlements = entries() - (before + 2 + 3 + 1);
    assert!((2..2 * 3 + 1).contains(&settlements), "{settlements}");
    assert_eq!(number(&cluster, follower, "blocked_clients"), WAITERS - 3 + 2);
}

#[test]
fn one_client_waits_for_many_keys_and_pays_for_their_memory() {
    let (cluster, mut client) = one_node();
    let keys: Vec<String> = (0..20_000).map(|at| format!("k{at}")).collect();
    let command = |count: usize| {
        let keys = keys[..count].iter().map(String::as_str);
        ["BLPOP"].into_iter().chain(keys).chain(["0"]).collect::<Vec<_>>()
    };
    let mut waiter = Resp::connect(&cluster, 0);
    waiter.send(&command(20_000));
    assert!(waiter.hear().starts_with("-ERR a command waits for at most"));
    waiter.send(&command(10_000));
    await_condition("it is parked", || number(&cluster, 0, "total_blocking_keys") == 10_000);
    let list = client.ask("CLIENT LIST");
    let line = list.lines().find(|line| line.contains(" flags=b ")).expect("it has the flag");
    let bytes = line.split(' ').find_map(|field| field.strip_prefix("tot-mem=")).expect("a field");
    assert!(bytes.parse::<usize>().expect("a number") > 1_000_000, "{line}");
    client.expect(&[("RPUSH k9999 a", ":1")]);
    assert_eq!(waiter.hear(), "[k9999 a]");
    assert_eq!(number(&cluster, 0, "total_blocking_keys"), 0);
}

#[test]
fn waiters_are_unblocked_killed_and_bound_by_new_acl_rules_but_never_idle() {
    let cluster = Cluster::start(1, &[&QUICK[..], &["--client-idle-timeout", "2s"]].concat());
    cluster.await_leader();
    let (mut waiter, mut idle) = (Resp::connect(&cluster, 0), Resp::connect(&cluster, 0));
    let id = waiter.ask("CLIENT ID")[1..].to_owned();
    block_on(&cluster, 0, &mut waiter, "BLPOP l 0\nPING");
    idle.expect(&[("PING", "+PONG")]);
    assert!(idle.is_over());

    let ask = |line: &str| Resp::connect(&cluster, 0).ask(line);
    assert_eq!(ask(&format!("CLIENT UNBLOCK {id}")), ":1");
    assert_eq!([waiter.hear(), waiter.hear()], ["(nil2)", "+PONG"]);
    assert_eq!(ask(&format!("CLIENT UNBLOCK {id}")), ":0");
    block_on(&cluster, 0, &mut waiter, "BLPOP l 0");
    assert_eq!(ask(&format!("CLIENT UNBLOCK {id} ERROR")), ":1");
    assert!(waiter.hear().starts_with("-UNBLOCKED"));
    block_on(&cluster, 0, &mut waiter, "BLPOP l 0");
    assert_eq!(ask(&format!("CLIENT KILL ID {id}")), ":1");
    assert!(waiter.is_over());

    let password = ask("ACL GENPASS");
    assert_eq!(ask(&format!("ACL SETUSER worker on >{password} ~l +@all")), "+OK");
    let mut denied = blocked(&cluster, 0, &format!("AUTH worker {password}\nBLPOP l 0"));
    let mut next = blocked(&cluster, 0, "BLPOP l 0");
    assert_eq!([ask("ACL SETUSER worker resetkeys"), ask("RPUSH l a")], ["+OK", ":1"]);
    assert_eq!(denied.hear(), "+OK");
    assert!(denied.hear().starts_with("-NOPERM"));
    assert_eq!(next.hear(), "[l a]");
}

/// Promise: An element is not lost to a waiting client that has left, or whose node has failed.
#[test]
fn a_session_waits_and_pops_once_under_its_number() {
    let (cluster, [leader, follower, _]) = three_nodes(&STEADY);
    let mut client = Resp::connect(&cluster, leader);
    let session = client.ask("SESSION OPEN");
    let (pop, late) =
        (format!("SESSION {session} 1 BLPOP l 0"), format!("SESSION {session} 2 BLPOP l 0.01"));
    let mut waiter = blocked(&cluster, follower, &pop);
    client.expect(&[("RPUSH l a", ":1")]);
    assert_eq!(waiter.hear(), "[l a]");
    client.expect(&[(&pop, "[l a]"), ("RPUSH l b", ":1"), (&pop, "[l a]"), ("LPOP l", "b")]);
    waiter.expect(&[(&late, "(nil2)")]);
    client.expect(&[("RPUSH l c", ":1"), (&late, "(nil2)"), ("LLEN l", ":1")]);
}

/// Promise: A blocked client misses no element, and no leader change ends its wait.
#[test]
fn a_waiter_at_a_follower_does_not_notice_a_new_leader() {
    let (mut cluster, [leader, follower, other]) = three_nodes(&QUICK);
    let mut popper = blocked(&cluster, follower, "BLPOP jobs 0");
    let mut reader = blocked(&cluster, other, "XREAD BLOCK 0 STREAMS s $");
    cluster.kill(leader);
    let mut newcomer = blocked(&cluster, follower, "BLPOP jobs 0");
    let mut writer = Resp::connect(&cluster, cluster.await_leader());
    writer.expect(&[("RPUSH jobs a b", ":2"), ("XADD s 1 f v", "1-0")]);
    assert_eq!([popper.hear(), newcomer.hear()], ["[jobs a]", "[jobs b]"]);
    assert_eq!(reader.hear(), "[[s [[1-0 [f v]]]]]");
}

/// Promise: A node that stops or has no majority tells its waiters whether anything may have been done.
#[test]
fn waiters_are_closed_when_the_node_stops_and_get_an_error_without_a_majority() {
    let (mut cluster, [leader, follower, other]) = three_nodes(&QUICK);
    let mut waiters = [other, leader].map(|node| blocked(&cluster, node, "BLPOP jobs 0"));
    assert!(cluster.terminate(other).success());
    cluster.pause(follower);
    assert!(waiters[0].is_over());
    let error = waiters[1].hear();
    assert!(error.starts_with("-CLUSTERDOWN") && error.contains("nothing was done"), "{error}");
    assert!(waiters[1].ask("BLPOP jobs 0").starts_with("-CLUSTERDOWN"));
}

/// Promise: A node that stops or has no majority tells its waiters whether anything may have been done.
#[test]
fn a_follower_that_loses_its_leader_for_good_cannot_know_whether_its_waiter_has_popped() {
    let (mut cluster, [leader, follower, other]) = three_nodes(&QUICK);
    let mut waiter = registered(&cluster, follower, "BLPOP jobs 0");
    cluster.kill(other);
    cluster.kill(leader);
    assert!(waiter.hear().starts_with("-INDETERMINATE"));
    assert!(waiter.ask("BLPOP jobs 0").starts_with("-CLUSTERDOWN"));
}

/// Promise: A blocked client misses no element, and no leader change ends its wait.
#[test]
fn an_element_that_comes_in_a_snapshot_wakes_its_waiter() {
    let small = ["--snapshot-log-bytes", "--segment-bytes", "--inflight-bytes-max"];
    let small = small.map(|flag| [flag, "64KiB"]).concat();
    let (cluster, [leader, follower, _]) = three_nodes(&[&STEADY[..], &small].concat());
    let mut waiter = blocked(&cluster, follower, "BLPOP jobs 0");
    cluster.pause(follower);
    let (mut writer, value) = (Resp::connect(&cluster, leader), "x".repeat(50_000));
    let mut fill = |writes: usize| {
        (0..writes).for_each(|_| writer.expect(&[(&format!("SET filler {value}"), "+OK")]));
    };
    // More than the leader sends without an acknowledgement.
    fill(20);
    Resp::connect(&cluster, leader).expect(&[("RPUSH jobs a", ":1")]);
    let pushed = number(&cluster, leader, "raft_last_log_index");
    await_condition("the leader to discard the entry", || {
        fill(4);
        number(&cluster, leader, "raft_log_first_index") > pushed
    });
    cluster.resume(follower);
    assert_eq!(waiter.hear(), "[jobs a]");
}

#[test]
fn a_consumer_that_polls_is_seen() {
    let cluster = Cluster::start(3, &STEADY);
    let mut client = Resp::connect(&cluster, (cluster.await_leader() + 1) % 3);
    client
        .expect(&[("XGROUP CREATE x g $ MKSTREAM", "+OK"), ("XGROUP CREATECONSUMER x g c", ":1")]);
    let before = client.ask("XINFO STREAM x FULL");
    await_condition("its seen-time changes", || {
        client.expect(&[("XREADGROUP GROUP g c BLOCK 20 STREAMS x >", "(nil2)")]);
        client.ask("XINFO STREAM x FULL") != before
    });
}

#[test]
fn a_slowlog_reset_in_a_transaction_keeps_the_pop_that_it_has_served() {
    let (cluster, nodes) = three_nodes(&STEADY);
    for node in nodes {
        let [mut waiter, mut writer] = [node; 2].map(|it| Resp::connect(&cluster, it));
        writer.expect(&[
            ("CONFIG SET slowlog-log-slower-than 0", "+OK"),
            ("ECHO earlier", "earlier"),
        ]);
        waiter.send_line("BLPOP jobs 0");
        await_blocked(&cluster, node, 1);
        writer.pipeline(&["MULTI", "LPUSH jobs a", "SLOWLOG RESET", "EXEC"]);
        waiter.hear();
        let logged = writer.ask("SLOWLOG GET");
        assert!(logged.contains("blpop jobs") && !logged.contains("earlier"), "{logged}");
    }
}
