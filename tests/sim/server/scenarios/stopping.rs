//! What clients and peers get from a node that stops.

use crate::support::processes::{Cluster, QUICK, await_condition, sleep, unix_time};
use crate::support::resp::Resp;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::time::Duration;

const PROMISED_TIME: Duration = Duration::from_secs(3);

/// The leader first.
fn three_nodes(seed: u64, flags: &[&str]) -> (Cluster, [usize; 3]) {
    let cluster = Cluster::start_with_seed(seed, 3, &[&QUICK[..], flags].concat());
    let leader = cluster.await_voters(&[0, 1, 2]);
    (cluster, [leader, (leader + 1) % 3, (leader + 2) % 3])
}

fn refuses_connections(cluster: &Cluster, node: usize) -> bool {
    cluster.connect(node).read(&mut [0]).is_err_and(|it| it.kind() == ErrorKind::ConnectionRefused)
}

#[test]
fn a_client_that_never_ends_its_command_keeps_neither_the_node_nor_new_clients_waiting() {
    let (mut cluster, [node, ..]) = three_nodes(1, &["--stop-delay", "2s"]);
    let mut slow = cluster.connect(node);
    slow.write_all(b"INCR n\r\nINCR ").unwrap();
    cluster.ask_to_stop(node);
    cluster.await_log(node, "stops: SIGTERM");
    let began = unix_time();
    while cluster.running().contains(&node) {
        slow.write_all(b"n").unwrap();
        assert!(refuses_connections(&cluster, node), "a balancer would not try another node");
        sleep(Duration::from_millis(150));
    }
    assert!(unix_time() < began + PROMISED_TIME);
    assert_eq!(Resp::over(slow).hear_all_text(), ":1\r\n");
    cluster.await_exit(node);
}

#[test]
fn a_stopping_node_listens_again_when_it_loses_a_voter() {
    let (mut cluster, [_, node, other]) = three_nodes(1, &["--stop-delay", "1s"]);
    let mut slow = cluster.connect(node);
    slow.write_all(b"PING\r\nINCR ").unwrap();
    cluster.ask_to_stop(node);
    cluster.await_log(node, "stops: SIGTERM");
    assert!(refuses_connections(&cluster, node));
    cluster.kill(other);
    sleep(Duration::from_millis(100));
    assert_eq!(cluster.nc(node, "INCR n\n"), ":1\r\n");
    sleep(Duration::from_millis(700));
    let refusal = "-LOADING this node stops; nothing was done, ask another node\r\n";
    assert_eq!(cluster.nc(node, "INCR n\n"), refusal);
    cluster.await_exit(node);
}

#[test]
fn a_client_that_has_connected_just_before_a_stop_is_served() {
    let (mut cluster, [_, node, _]) = three_nodes(1, &[]);
    let [mut new, mut busy] = [node; 2].map(|node| Resp::connect(&cluster, node));
    busy.expect(&[("PING", "+PONG"), ("MULTI", "+OK")]);
    cluster.ask_to_stop(node);
    cluster.await_log(node, "stops: SIGTERM");
    new.expect(&[("INCR n", ":1")]);
    assert!(new.is_over());
    cluster.await_exit(node);
}

#[test]
fn clients_that_keep_connecting_do_not_prolong_a_stop() {
    let (mut cluster, [_, node, _]) = three_nodes(1, &[]);
    let mut idle = Resp::connect(&cluster, node);
    idle.expect(&[("PING", "+PONG")]);
    cluster.ask_to_stop(node);
    let mut turned_away = Vec::new();
    while cluster.running().contains(&node) {
        let mut client = cluster.connect(node);
        client.write_all(b"PING\r\n").ok();
        turned_away.push(client);
        sleep(Duration::from_millis(100));
    }
    assert!(turned_away.len() < 10, "{}", turned_away.len());
    cluster.await_exit(node);
}

#[test]
fn a_pipeline_that_arrives_in_parts_is_not_cut() {
    let (mut cluster, [_, node, _]) = three_nodes(1, &[]);
    let mut client = Resp::connect(&cluster, node);
    client.expect(&[("PING", "+PONG")]);
    cluster.ask_to_stop(node);
    for _ in 0..20 {
        client.send_at_once(&["INCR n"; 200]);
        sleep(Duration::from_millis(30));
    }
    assert!(client.hear_all_text().lines().eq((1..=4000).map(|number| format!(":{number}"))));
    cluster.await_exit(node);
}

#[test]
fn a_client_that_sends_one_pipeline_after_another_is_closed_between_two_of_them() {
    for gap_ms in [10, 40, 100, 200] {
        let (mut cluster, [leader, node, _]) = three_nodes(1, &[]);
        let mut client = BufReader::new(cluster.connect(node));
        let mut count_replies = || {
            for pause_ms in [0, gap_ms, gap_ms, gap_ms, gap_ms] {
                sleep(Duration::from_millis(pause_ms));
                client.get_mut().write_all(&b"INCR n\r\n".repeat(400)).ok();
            }
            (&mut client).lines().take(2000).map_while(Result::ok).count()
        };
        let mut answered = count_replies();
        cluster.ask_to_stop(node);
        while let count @ 1.. = count_replies() {
            assert_eq!(count, 2000, "with gaps of {gap_ms} ms");
            answered += count;
        }
        cluster.await_exit(node);
        Resp::connect(&cluster, leader).expect(&[("GET n", &answered.to_string())]);
    }
}

#[test]
fn a_single_node_refuses_connections_and_closes_subscribers_after_publishers() {
    let mut cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let [mut subscriber, mut both] = [0; 2].map(|node| Resp::connect(&cluster, node));
    subscriber.ask("SUBSCRIBE news");
    both.ask("HELLO 3");
    both.ask("SUBSCRIBE news");
    cluster.ask_to_stop(0);
    cluster.await_log(0, "stops: SIGTERM");
    assert!(refuses_connections(&cluster, 0));
    for _ in 0..100 {
        both.send_line("PUBLISH news a");
        sleep(Duration::from_millis(10));
    }
    let heard = both.hear_all_text();
    let acknowledged = heard.matches(":2\r\n").count();
    assert!((50..100).contains(&acknowledged) && !heard.contains(":1\r\n"));
    for heard in [heard, subscriber.hear_all_text()] {
        assert_eq!(heard.matches("message").count(), acknowledged);
    }
    cluster.await_exit(0);
}

#[test]
fn a_stopping_node_takes_the_connection_of_a_peer_that_it_needs() {
    for seed in 1..5 {
        let (mut cluster, [leader, node, other]) = three_nodes(seed, &[]);
        let mut client = Resp::connect(&cluster, leader);
        // With a password, a node proves a peer by dialling it.
        client.expect(&[("CONFIG SET requirepass secret", "+OK"), ("AUTH secret", "+OK")]);
        sleep(Duration::from_secs(2));
        client.expect(&[("MULTI", "+OK"), ("INCR n", "+QUEUED")]);
        cluster.kill(node);
        cluster.kill(other);
        cluster.ask_to_stop(leader);
        cluster.await_log(leader, "stops: SIGTERM");
        client.send_line("EXEC");
        cluster.start_node(node);
        assert_eq!(client.hear(), "[:1]");
    }
}

#[test]
fn a_client_has_time_to_read_that_its_write_found_no_majority() {
    let (mut cluster, [leader, follower, other]) = three_nodes(1, &[]);
    let mut client = Resp::connect(&cluster, leader);
    client.expect(&[("INCR n", ":1")]);
    cluster.pause(follower);
    cluster.pause(other);
    client.send_line("INCR n");
    sleep(Duration::from_millis(10));
    let began = unix_time();
    cluster.ask_to_stop(leader);
    assert!(client.hear().starts_with("-INDETERMINATE") && client.is_over());
    sleep(Duration::from_millis(500));
    assert!(cluster.running().contains(&leader));
    // The node's own answer comes after all, and finds no client.
    cluster.resume(follower);
    cluster.await_exit(leader);
    assert!(unix_time() < began + PROMISED_TIME);
}

#[test]
fn a_stopping_node_leaves_the_election_to_a_node_that_stays() {
    for seed in 1..9 {
        let (mut cluster, [leader, stopping, staying]) =
            three_nodes(seed, &["--stop-delay", "60s"]);
        cluster.await_same_applied();
        cluster.ask_to_stop(stopping);
        match seed % 3 {
            0 => cluster.kill(leader),
            1 => cluster.pause(leader),
            _ => cluster.ask_to_stop(leader),
        }
        cluster.await_log(staying, "leads term");
        assert_eq!(cluster.times_logged(stopping, "leads term"), 0);
    }
}

#[test]
fn a_stopping_node_with_the_only_whole_log_is_elected_and_transfers_leadership() {
    let (mut cluster, [leader, stopping, staying]) = three_nodes(1, &["--stop-delay", "60s"]);
    cluster.kill(staying);
    Resp::connect(&cluster, leader).expect(&[("INCR n", ":1")]);
    cluster.ask_to_stop(stopping);
    cluster.kill(leader);
    cluster.start_node(staying);
    cluster.await_log(staying, "leads term");
    Resp::connect(&cluster, staying).expect(&[("INCR n", ":2")]);
}

#[test]
fn cluster_clients_are_moved_to_the_successor_and_nothing_of_theirs_is_done() {
    let (cluster, [old, ..]) = three_nodes(1, &["--cluster-enabled", "on", "--stop-delay", "60s"]);
    let [mut client, mut blocked] = [old; 2].map(|node| Resp::connect(&cluster, node));
    blocked.send(&["BLPOP", "foo", "0"]);
    client.expect(&[("INCR n", ":1"), ("MULTI", "+OK"), ("INCR n", "+QUEUED")]);
    cluster.ask_to_stop(old);
    await_condition("a successor", || cluster.await_leader() != old);
    let new = cluster.await_leader();
    let moved = format!("-MOVED 12182 192.0.2.{}:6000", new + 1);
    assert_eq!(blocked.hear(), moved);
    client.expect(&[("RPUSH foo a", &moved)]);
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
    client.expect(&[("GET foo", &moved), ("EVAL return(1) 1 foo", &moved), ("PING", "+PONG")]);
    assert_eq!(cluster.nc(old, "INCR n\n"), ":2\r\n");
    Resp::connect(&cluster, new).expect(&[("RPUSH foo a", ":1"), ("LLEN foo", ":1")]);
}
