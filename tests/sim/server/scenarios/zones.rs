//! The nodes are far apart, and each client is beside its node.

use crate::support::processes::http::etcd_call;
use crate::support::processes::{Cluster, await_condition, sleep, unix_time};
use crate::support::resp::Resp;
use std::time::Duration;

const ROUND_TRIP: Duration = Duration::from_millis(20);
const SECOND: Duration = Duration::from_secs(1);
const ALL: [&str; 2] = ["--lease-reads", "all"];
const INCR: &str = "EVAL return(redis.call('incr',KEYS[1])) 1 n";

/// The first three nodes from the leader on, and a client of each.
fn zones(size: usize, flags: &[&str]) -> (Cluster, [usize; 3], [Resp; 3]) {
    let cluster = Cluster::start(size, flags);
    for link in 0..size * size {
        cluster.delay_link(link / size, link % size, ROUND_TRIP / 2);
    }
    let leader = cluster.await_voters(&Vec::from_iter(0..size));
    let nodes = [0, 1, 2].map(|it| (leader + it) % size);
    let mut clients = nodes.map(|node| Resp::connect(&cluster, node));
    clients.iter_mut().for_each(|client| client.expect(&[("SET k 0", "+OK")]));
    sleep(2 * SECOND);
    (cluster, nodes, clients)
}

#[track_caller]
fn expect_within(round_trips: f64, client: &mut Resp, line: &str, reply: &str) {
    let began = unix_time();
    assert_eq!(client.ask(line), reply, "{line}");
    let took = (unix_time() - began).div_duration_f64(ROUND_TRIP);
    assert!(took <= round_trips, "{line} took {took:.2} round trips");
}

/// Promise: Lease reads are linearizable, within the allowed drift of clocks.
#[test]
fn a_write_at_a_follower_takes_one_round_trip_and_all_nodes_read_it() {
    for (leases, allowed) in [("off", 1.2), ("on", 1.2), ("all", 1.7)] {
        let (cluster, [leader, follower, other], mut clients) =
            zones(3, &["--lease-reads", leases]);
        expect_within(allowed, &mut clients[1], "SET k 1", "+OK");
        expect_within(allowed, &mut clients[1], INCR, ":1");
        // The leader hears of these commits long after their clients.
        cluster.delay_link(follower, leader, 2 * ROUND_TRIP);
        cluster.delay_link(other, leader, 2 * ROUND_TRIP);
        for reader in 0..3 {
            for read in ["LLEN l", "EVAL_RO return(redis.call('llen','l')) 0"] {
                let length = clients[1].ask("RPUSH l x");
                assert_eq!(clients[reader].ask(read), length, "{leases}, {reader}: {read}");
            }
            for count in ["DBSIZE", "EVAL_RO return(redis.call('dbsize')) 0"] {
                for (write, keys) in [("SET new 1", ":4"), ("DEL new", ":3")] {
                    clients[1].ask(write);
                    assert_eq!(clients[reader].ask(count), keys, "{leases}, {reader}: {count}");
                }
            }
        }
    }
}

#[test]
fn the_leader_enforces_what_a_followers_client_has_just_changed() {
    let (_cluster, _, [mut at_leader, mut at_follower, _]) = zones(3, &[]);
    at_follower.expect(&[("CONFIG SET maxmemory-policy allkeys-lru", "+OK")]);
    assert!(at_leader.ask("CONFIG GET maxmemory-policy").contains("allkeys-lru"));
    at_follower.expect(&[("ACL SETUSER app on nopass ~* +@all", "+OK")]);
    at_leader.expect(&[("AUTH app any", "+OK")]);
    at_follower.expect(&[("ACL SETUSER app -set", "+OK")]);
    assert!(at_leader.ask("SET k 1").starts_with("-NOPERM"));
}

#[test]
fn a_record_that_takes_back_a_returned_job_hides_it_at_once_at_all_nodes() {
    const MESSAGE: &str = r#"{"headers":{"task":"add"},"properties":{"delivery_tag":"t"}}"#;
    let (cluster, [leader, near, far], mut clients) =
        zones(3, &["--protect-queues", "celery", ALL[0], ALL[1]]);
    cluster.delay_link(near, leader, ROUND_TRIP);
    cluster.delay_link(leader, far, ROUND_TRIP);
    for reader in [0, 2] {
        for read in ["LLEN celery", "EVAL_RO return(redis.call('llen','celery')) 0"] {
            clients[1].ask(&format!("LPUSH celery {MESSAGE}"));
            Resp::connect(&cluster, near).ask("BRPOP celery 1");
            await_condition("the return", || clients[1].ask("LLEN celery") == ":1");
            clients[1].ask("HSET unacked t job");
            assert_eq!(clients[reader].ask(read), ":0", "{reader}: {read}");
        }
    }
}

#[test]
fn at_the_leader_watch_and_readonly_wait_for_a_followers_write_only_if_it_has_their_key() {
    let (_cluster, _, [mut at_leader, mut at_follower, _]) = zones(3, &[]);
    for (key, round_trips, is_executed) in [("other", 1.2, true), ("absent", 2.2, false)] {
        at_leader.pipeline(&["WATCH absent", "MULTI", "SET k 1"]);
        at_follower.pipeline(&[&format!("SET {key} 1"), &format!("DEL {key}")]);
        let began = unix_time();
        assert_eq!(at_leader.ask("EXEC") == "[+OK]", is_executed);
        assert!(unix_time() - began <= ROUND_TRIP.mul_f64(round_trips));
    }
    at_leader.expect(&[("READONLY", "+OK")]);
    at_follower.expect(&[("SET k 2", "+OK")]);
    expect_within(0.2, &mut at_leader, "EXISTS other", ":0");
    at_leader.expect(&[("GET k", "2")]);
}

#[test]
fn a_direct_message_of_a_script_stays_ahead_of_its_clients_next_one() {
    let (cluster, nodes, [_, mut client, _]) = zones(3, &["--direct-messages", "on"]);
    let mut subscriber = Resp::connect(&cluster, nodes[1]);
    subscriber.ask("SUBSCRIBE news");
    client.ask("EVAL redis.call('incr','n');redis.call('publish','news','first') 0");
    client.ask("PUBLISH news second");
    assert!(subscriber.hear().contains("first") && subscriber.hear().contains("second"));
}

#[test]
fn with_leases_a_read_waits_only_for_writes_to_its_own_keys() {
    for size in [3, 5] {
        let (cluster, nodes, mut clients) = zones(size, &ALL);
        for node in nodes {
            let began = unix_time();
            etcd_call(&cluster, node, "kv/range", r#"{"key":"AA==","range_end":"AA=="}"#);
            assert!(unix_time() - began < ROUND_TRIP / 2, "a range at raft-{node} of {size}");
        }
        let mut writer = Resp::connect(&cluster, nodes[1]);
        for key in 0..100 {
            writer.send_at_once(&["HINCRBY busy field 1", &format!("SET {key} 1 PX 99"), INCR]);
            for client in &mut clients {
                expect_within(0.2, client, "GET k", "0");
                expect_within(0.2, client, "HEXISTS idle field", ":0");
            }
            sleep(ROUND_TRIP / 5);
        }
    }
}

#[test]
fn a_key_that_has_expired_at_one_node_is_gone_at_a_holder_whose_clock_is_behind() {
    let (cluster, [leader, holder, _], mut clients) = zones(3, &ALL);
    clients[0].expect(&[("SET brief 1 PX 100", "+OK")]);
    cluster.machine(holder).wall_offset_ms.set(-90);
    cluster.delay_link(leader, holder, ROUND_TRIP);
    while clients[0].ask("EXISTS brief") == ":1" {}
    clients[1].expect(&[("EXISTS brief", ":0")]);
}

#[test]
fn a_frozen_holder_stops_writes_for_one_lease_and_a_stopped_one_not_at_all() {
    let (mut cluster, [.., holder], mut clients) = zones(3, &ALL);
    cluster.pause(holder);
    expect_within(14.0, &mut clients[0], "SET k 1", "+OK");
    expect_within(1.2, &mut clients[1], "SET k 2", "+OK");
    clients[2].send_line("GET k");
    cluster.resume(holder);
    assert_eq!(clients[2].hear(), "2");
    sleep(2 * SECOND);
    expect_within(0.2, &mut clients[2], "GET k", "2");
    cluster.terminate(holder);
    expect_within(1.2, &mut clients[0], "SET k 3", "+OK");
}

#[test]
fn a_distant_third_site_does_not_keep_delaying_writes() {
    let (cluster, [leader, _, distant], [mut client, ..]) = zones(3, &ALL);
    cluster.delay_link(leader, distant, 4 * ROUND_TRIP);
    for _ in 0..10 {
        client.ask("SET k 1");
    }
    for _ in 0..300 {
        expect_within(1.2, &mut client, "SET k 1", "+OK");
    }
}

#[test]
fn leadership_follows_the_priorities_while_a_client_writes_and_then_stays() {
    let (mut cluster, ..) = zones(3, &["--leader-priority", "raft-2=3,raft-1=2", ALL[0], ALL[1]]);
    let (mut client, mut count) = (Resp::connect(&cluster, 0), 0);
    let mut await_leader = |cluster: &Cluster, node| {
        await_condition("the preferred leader", || {
            count += 1;
            assert_eq!(client.ask("INCR k"), format!(":{count}"));
            cluster.await_leader() == node
        });
        let term = || cluster.info(node).expect("it runs")["raft_term"].clone();
        let before = term();
        sleep(20 * SECOND);
        assert_eq!(term(), before);
    };
    await_leader(&cluster, 2);
    cluster.kill(2);
    await_leader(&cluster, 1);
    cluster.start_node(2);
    await_leader(&cluster, 2);
}

#[test]
fn a_priority_attracts_no_leadership_while_its_node_misses_a_voter_that_the_leader_reaches() {
    // Each pair is a direction that carries nothing. 0 is the preferred node.
    let minority = [(0, 1), (2, 0), (0, 3)];
    for (size, broken) in [(3, &[(0, 1)][..]), (3, &[(1, 0)]), (5, &[(1, 0)]), (5, &minority)] {
        let mut cluster = Cluster::start(size, &["--election", "1500ms"]);
        let leader = cluster.await_voters(&Vec::from_iter(0..size));
        let node = |place| (leader + 1 + place) % size;
        cluster.terminate(node(0));
        cluster.set_flags(node(0), &["--election", "1500ms", "--leader-priority", "2"]);
        cluster.start_node(node(0));
        Resp::connect(&cluster, node(0)).expect(&[("SET k 0", "+OK")]);
        for (from, to) in broken {
            cluster.delay_link(node(*from), node(*to), 20 * SECOND);
        }
        let term = |cluster: &Cluster| cluster.info(leader).expect("it runs")["raft_term"].clone();
        let before = term(&cluster);
        sleep(15 * SECOND);
        assert_eq!(term(&cluster), before, "{size} nodes, {broken:?}");
        for (from, to) in broken {
            cluster.delay_link(node(*from), node(*to), Duration::ZERO);
        }
        sleep(15 * SECOND);
        await_condition("the preferred leader", || cluster.await_leader() == node(0));
    }
}
