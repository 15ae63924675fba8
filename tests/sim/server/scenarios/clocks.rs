//! A minority of wrong clocks changes nothing, and a cluster recovers from a majority of them.

use crate::support::processes::{Cluster, STEADY, await_condition, sleep, unix_time};
use crate::support::resp::Resp;
use std::time::Duration;

const HOUR_MS: i64 = 3_600_000;
const ERRORS_MS: [i64; 2] = [2 * HOUR_MS, -2 * HOUR_MS];
const SECOND: Duration = Duration::from_secs(1);

fn true_ms() -> i64 {
    unix_time().as_millis() as i64
}

fn set_clocks(cluster: &Cluster, nodes: &[usize], error_ms: i64) {
    nodes.iter().for_each(|node| cluster.machine(*node).wall_offset_ms.set(error_ms));
}

/// The first number in the reply.
fn number(client: &mut Resp, command: &str) -> i64 {
    let reply = client.ask(command);
    let digits = reply.trim_start_matches(['[', ':']).split([' ', ']', '-']).next();
    digits.and_then(|it| it.parse().ok()).unwrap_or_else(|| panic!("{command}: {reply}"))
}

#[track_caller]
fn assert_near(client: &mut Resp, command: &str, expected: i64, tolerance: i64) {
    let found = number(client, command);
    assert!((found - expected).abs() <= tolerance, "{command}: {found}, and not {expected}");
}

/// Three nodes with a session of an hour. The leader comes first.
fn with_session() -> (Cluster, [usize; 3]) {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    Resp::connect(&cluster, leader).expect(&[("SET session 1 EX 3600", "+OK")]);
    (cluster, [0, 1, 2].map(|it| (leader + it) % 3))
}

fn transfer(cluster: &Cluster, to: usize) {
    Resp::connect(cluster, cluster.await_leader()).ask(&format!("RAFT TRANSFER raft-{to}"));
    assert_eq!(cluster.await_leader(), to);
}

fn restart(cluster: &mut Cluster, nodes: &[usize], error_ms: i64) {
    cluster.running().into_iter().for_each(|node| cluster.kill(node));
    set_clocks(cluster, nodes, error_ms);
    nodes.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_leader();
}

/// Checks what clients see of time at every node, and that the session has most of its hour left.
fn assert_right_time(cluster: &Cluster) {
    for node in cluster.running() {
        let client = &mut Resp::connect(cluster, node);
        assert_near(client, "TTL session", 3550, 50);
        assert_near(client, "TIME", true_ms() / 1000, 1);
        assert_near(client, "EVAL return(redis.call('time')) 0", true_ms() / 1000, 1);
        assert_near(client, "XADD fresh * a 1", true_ms(), 100);
        client.expect(&[
            ("SET lock 1 NX PX 500", "+OK"),
            ("HSETEX hash PX 500 FIELDS 1 f 1", ":1"),
            (&format!("PEXPIREAT fresh {}", true_ms() + 500), ":1"),
        ]);
        for left in [":3", ":0"] {
            sleep(SECOND * 3 / 10);
            client.expect(&[("EXISTS lock hash fresh", left)]);
        }
    }
}

fn await_no_report(cluster: &Cluster) {
    let is_quiet = |node| !cluster.nc(node, "WHY\n").contains("clock");
    await_condition("the end of the report", || cluster.running().into_iter().all(is_quiet));
}

/// Promise: A minority of wrong clocks ends no key early, and delays an expiry only while the time is a
/// guess. Once a majority of the clocks is right, so is the log's time.
#[test]
fn one_wrong_clock_changes_nothing_and_is_reported_by_all() {
    for (error_ms, side) in ERRORS_MS.into_iter().zip(["ahead of", "behind"]) {
        let (cluster, [leader, follower, _]) = with_session();
        for wrong in [leader, follower] {
            set_clocks(&cluster, &[wrong], error_ms);
            assert_right_time(&cluster);
            transfer(&cluster, wrong);
            assert_right_time(&cluster);
            for node in 0..3 {
                cluster.await_log(node, &format!("raft-{wrong}: its clock is "));
                assert!(cluster.nc(node, "WHY\n").contains(&format!("{side} the cluster's time")));
            }
            set_clocks(&cluster, &[wrong], 0);
        }
        await_no_report(&cluster);
    }
}

#[test]
fn clocks_that_are_wrong_one_after_the_other_are_no_majority() {
    let (cluster, nodes) = with_session();
    let mut client = Resp::connect(&cluster, nodes[0]);
    for node in nodes.into_iter().cycle().take(90) {
        set_clocks(&cluster, &[node], 2 * HOUR_MS);
        client.expect(&[("SET other 1 EX 60", "+OK")]);
        sleep(SECOND / 50);
        set_clocks(&cluster, &[node], 0);
    }
    assert_right_time(&cluster);
}

/// Promise: A minority of wrong clocks ends no key early.
#[test]
fn one_wrong_clock_changes_nothing_while_another_node_is_down() {
    for error_ms in ERRORS_MS {
        let (mut cluster, [wrong, right, down]) = with_session();
        cluster.kill(down);
        set_clocks(&cluster, &[wrong], error_ms);
        assert_right_time(&cluster);
        // The node with the wrong clock is elected at once: beside a node that knows the time, and
        // beside one that has just started, too.
        cluster.set_flags(wrong, &["--election", "100ms", "--heartbeat", "20ms"]);
        for restarted in [&[wrong][..], &[wrong, right]] {
            restarted.iter().for_each(|node| cluster.kill(*node));
            restarted.iter().for_each(|node| cluster.start_node(*node));
            transfer(&cluster, wrong);
            assert_right_time(&cluster);
        }
    }
}

#[test]
fn keys_outlive_a_wrong_guess_between_two_clocks() {
    let mut cluster = Cluster::start(3, &STEADY);
    cluster.await_voters(&[0, 1, 2]);
    (0..3).for_each(|node| cluster.kill(node));
    set_clocks(&cluster, &[0], -2 * HOUR_MS);
    (0..2).for_each(|node| cluster.start_node(node));
    Resp::connect(&cluster, cluster.await_leader()).expect(&[("SET session 1 EX 3600", "+OK")]);
    cluster.start_node(2);
    cluster.await_log(1, "raft-0: its clock is ");
    assert_right_time(&cluster);
}

/// After an outage, a bare majority has returned. The clock of raft-0 was always behind by so much.
fn after_outage(size: usize, outage_ms: i64, lag_ms: i64) -> Cluster {
    let (mut cluster, all) = (Cluster::start(size, &[]), Vec::from_iter(0..size));
    set_clocks(&cluster, &all, -outage_ms);
    set_clocks(&cluster, &[0], -outage_ms - lag_ms);
    Resp::connect(&cluster, cluster.await_voters(&all)).expect(&[("SET old 1 EX 3600", "+OK")]);
    all.iter().for_each(|node| cluster.kill(*node));
    set_clocks(&cluster, &all, 0);
    set_clocks(&cluster, &[0], -lag_ms);
    (0..=size / 2).for_each(|node| cluster.start_node(node));
    cluster.await_leader();
    cluster
}

/// Promise: A minority of wrong clocks ends no key early.
#[test]
fn nothing_ends_early_when_a_guessed_time_is_corrected() {
    let fill = "for i=1,600 do redis.call('hsetex','h','EX',60+i%3*100,'FIELDS',1,i,1) end \
        redis.call('expire','h',500) redis.call('xadd','s','*','a',1) return 1";
    for (size, lag_ms) in [(3, 100_000), (3, -100_000), (5, 100_000), (3, 2000)] {
        for event in ["nothing", "a transfer", "the leader crashes", "all crash"] {
            let mut cluster = after_outage(size, 900_000, lag_ms);
            let mut client = Resp::connect(&cluster, 1);
            client.expect(&[("SET lock 1 EX 120", "+OK")]);
            let taken_ms = true_ms();
            client.send(&["EVAL", fill, "0"]);
            assert_eq!(client.hear(), ":1");
            client.pipeline(&["XGROUP CREATE s g 0", "XREADGROUP GROUP g busy STREAMS s >"]);
            let leader = cluster.await_leader();
            match event {
                "a transfer" => transfer(&cluster, usize::from(leader == 0)),
                "the leader crashes" => cluster.kill(leader),
                "all crash" => cluster.running().into_iter().for_each(|node| cluster.kill(node)),
                _ => {}
            }
            let running = cluster.running();
            (0..size).filter(|it| !running.contains(it)).for_each(|node| cluster.start_node(node));
            sleep(5 * SECOND);
            let client = &mut Resp::connect(&cluster, cluster.await_leader());
            assert_near(client, "TIME", true_ms() / 1000, 1);
            let passed_ms = true_ms() - taken_ms;
            for (command, lifetime_ms) in [
                ("PTTL lock", 120_000),
                ("PTTL h", 500_000),
                ("HPTTL h FIELDS 1 3", 60_000),
                ("HPTTL h FIELDS 1 4", 160_000),
                ("HPTTL h FIELDS 1 599", 260_000),
            ] {
                let late_ms = number(client, command) + passed_ms - lifetime_ms;
                assert!(
                    (-300..3000).contains(&late_ms),
                    "{size} {lag_ms} {event} {command} {late_ms}"
                );
            }
            client.expect(&[("XPENDING s g IDLE 10000 - + 9", "[]")]);
            assert!(number(client, "TTL old") > 2680, "{size} {lag_ms} {event}");
        }
    }
}

/// Promise: A minority of wrong clocks ends no key early.
#[test]
fn a_guessed_time_runs_evenly_and_is_the_same_at_all_nodes() {
    for outage_ms in [0, 7000, 60_000] {
        let mut cluster = after_outage(3, outage_ms, 12_000);
        let mut client = Resp::connect(&cluster, 1);
        client.expect(&[("SET lock 1 PX 9000", "+OK")]);
        let error = number(&mut client, "TIME") - true_ms() / 1000;
        sleep(8 * SECOND + SECOND / 2);
        client.expect(&[("EXISTS lock", ":1")]);
        sleep(SECOND);
        client.expect(&[("EXISTS lock", ":0")]);
        for node in [0, 1] {
            sleep(30 * SECOND);
            cluster.kill(node);
            cluster.start_node(node);
            let client = &mut Resp::connect(&cluster, node);
            client.expect(&[("EXISTS old", ":1")]);
            assert_near(client, "TIME", true_ms() / 1000 + error, 1);
        }
    }
}

/// Promise: A minority of wrong clocks ends no key early.
#[test]
fn a_cluster_whose_clocks_were_all_ahead_recovers_with_what_was_set_meanwhile() {
    for (nodes, restarts) in
        [(&[0][..], false), (&[0], true), (&[0, 1, 2], false), (&[0, 1, 2], true)]
    {
        let mut cluster = Cluster::start(nodes.len(), &STEADY);
        let client = &mut Resp::connect(&cluster, cluster.await_voters(nodes));
        let date_ms = true_ms() + if restarts { 24 } else { 3 } * HOUR_MS;
        client.expect(&[(&format!("SET old 1 PXAT {date_ms}"), "+OK"), ("SET due 1 EX 99", "+OK")]);
        set_clocks(&cluster, nodes, 2 * HOUR_MS);
        await_condition("the jump", || client.ask("EXISTS due") == ":0");
        client.expect(&[("SET session 1 EX 3600", "+OK"), ("SELECT 3", "+OK")]);
        let fill = "for i=1,300 do redis.call('hsetex','h','EX',20,'FIELDS',1,i,1) \
            redis.call('set',i,1,'EX',20) redis.call('xadd','s','*','a',1) end return 1";
        client.send(&["EVAL", fill, "0"]);
        assert_eq!(client.hear(), ":1");
        let id_ms = number(client, "XADD s * a 1");
        client.pipeline(&["XGROUP CREATE s g 0", "XREADGROUP GROUP g gone STREAMS s >"]);
        if restarts {
            restart(&mut cluster, nodes, 0);
        }
        set_clocks(&cluster, nodes, 0);
        sleep(SECOND);
        assert_right_time(&cluster);
        restart(&mut cluster, nodes, 0);
        assert_right_time(&cluster);
        let client = &mut Resp::connect(&cluster, 0);
        assert_eq!(number(client, "PEXPIRETIME old"), date_ms);
        client.expect(&[("SELECT 3", "+OK"), ("DBSIZE", ":302"), ("HLEN h", ":300")]);
        assert_eq!(number(client, "XADD s * a 1"), id_ms);
        client.expect(&[("XPENDING s g IDLE 20000 - + 999", "[]")]);
        sleep(20 * SECOND);
        client.expect(&[("KEYS *", "[s]")]);
        assert_eq!(client.ask("XPENDING s g IDLE 20000 - + 999").matches("gone").count(), 301);
        await_no_report(&cluster);
    }
}

/// Promise: A minority of wrong clocks ends no key early.
#[test]
fn clocks_that_were_all_behind_for_a_while_expire_nothing_early() {
    for (nodes, restarts) in
        [(&[0][..], false), (&[0], true), (&[0, 1, 2], false), (&[0, 1, 2], true)]
    {
        let mut cluster = Cluster::start(nodes.len(), &["--snapshot-log-bytes", "64KiB"]);
        let leader = cluster.await_voters(nodes);
        Resp::connect(&cluster, leader).expect(&[("SET session 1 EX 3600", "+OK")]);
        for error_ms in [-2 * HOUR_MS, 0] {
            if restarts {
                restart(&mut cluster, nodes, error_ms);
            }
            set_clocks(&cluster, nodes, error_ms);
            sleep(SECOND);
            // The long value causes a snapshot, which has to remember the step back.
            let long = format!("SET long {}", "x".repeat(100_000));
            Resp::connect(&cluster, 0).expect(&[("SET lock 1 NX PX 500", "+OK"), (&long, "+OK")]);
            sleep(SECOND);
            Resp::connect(&cluster, 0).expect(&[("EXISTS lock", ":0")]);
        }
        assert_right_time(&cluster);
    }
}

#[test]
fn a_date_that_has_passed_while_the_clock_was_behind_is_not_extended() {
    let cluster = Cluster::start(1, &STEADY);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    client.expect(&[("SET session 1 EX 3600", "+OK")]);
    set_clocks(&cluster, &[0], -2 * HOUR_MS);
    sleep(SECOND);
    client.expect(&[(&format!("SET lock 1 PXAT {}", true_ms() + 2000), "+OK")]);
    sleep(4 * SECOND);
    set_clocks(&cluster, &[0], 0);
    sleep(SECOND);
    client.expect(&[("EXISTS lock", ":0")]);
    assert_near(&mut client, "TTL session", 3594, 2);
}

#[test]
fn a_start_with_a_clock_that_is_ahead_leaves_older_keys_their_dates() {
    let mut cluster = Cluster::start(1, &STEADY);
    Resp::connect(&cluster, 0).expect(&[("SET old 1 EX 7300", "+OK")]);
    restart(&mut cluster, &[0], 2 * HOUR_MS);
    let client = &mut Resp::connect(&cluster, 0);
    client.expect(&[("SET lock 1 EX 60", "+OK")]);
    set_clocks(&cluster, &[0], 0);
    sleep(SECOND);
    assert_near(client, "TTL old", 7295, 5);
    assert_near(client, "TTL lock", 58, 2);
}

/// Promise: Lease reads are linearizable, within the allowed drift of clocks.
#[test]
fn a_leader_that_was_frozen_and_has_not_heard_of_its_successor_answers_no_read_from_its_lease() {
    let cluster = Cluster::start(3, &["--lease-reads", "on"]);
    let old = cluster.await_voters(&[0, 1, 2]);
    let others = [(old + 1) % 3, (old + 2) % 3];
    let mut reader = Resp::connect(&cluster, old);
    reader.expect(&[("SET k 1", "+OK"), ("GET k", "1")]);
    sleep(SECOND);
    cluster.pause(old);
    others.iter().for_each(|other| cluster.delay_link(*other, old, 60 * SECOND));
    let new = cluster.await_leader_among(&others);
    Resp::connect(&cluster, new).expect(&[("SET k 2", "+OK")]);
    reader.send_line("GET k");
    // The read arrives before the first turn.
    sleep(SECOND);
    cluster.resume(old);
    let reply = reader.hear();
    assert!(reply.starts_with('-'), "{reply}");
}
