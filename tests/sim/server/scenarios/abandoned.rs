//! Clients that leave, or close their sending half, while their requests wait.

use crate::support::processes::{Cluster, await_condition, sleep};
use crate::support::resp::Resp;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_line_waits_for_a_leader_only_if_its_client_closes_without_waiting() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.await_voters(&[0, 1, 2]);
    [1, 2].into_iter().for_each(|node| cluster.kill(node));
    await_condition("no leader", || cluster.info(0).expect("it answers")["raft_role"] != "leader");
    let [mut pipe, mut person] = [(); 2].map(|()| Resp::connect(&cluster, 0));
    person.send_line("INCR n");
    pipe.send_line("INCR n");
    pipe.shut_sending();
    sleep(SECOND);
    person.shut_sending();
    assert!(person.hear().starts_with("-INDETERMINATE") && person.is_over());
    cluster.start_node(1);
    assert_eq!(pipe.hear(), ":1");
    Resp::connect(&cluster, 1).expect(&[("INCR n", ":2")]);
}

#[test]
fn a_pipe_keeps_its_line_however_long_the_node_has_been_idle_before() {
    let mut cluster = Cluster::start(3, &["--heartbeat", "500ms", "--election", "2s"]);
    cluster.await_voters(&[0, 1, 2]);
    [1, 2].into_iter().for_each(|node| cluster.kill(node));
    await_condition("no leader", || cluster.info(0).expect("it answers")["raft_role"] != "leader");
    let mut pipes = [(); 3].map(|()| Resp::connect(&cluster, 0));
    for (number, pipe) in pipes.iter_mut().enumerate() {
        sleep(Duration::from_millis(95));
        pipe.send_line(&format!("INCR n{number}"));
        sleep(Duration::from_millis(5));
        pipe.shut_sending();
        sleep(Duration::from_millis(30));
    }
    cluster.start_node(1);
    assert_eq!(pipes.map(|mut pipe| pipe.hear()), [":1"; 3]);
}

#[test]
fn a_node_that_has_stood_still_runs_only_the_writes_of_clients_that_still_wait() {
    let cluster = Cluster::start(3, &[]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    for (node, count) in [((leader + 1) % 3, ":1"), (leader, ":2")] {
        cluster.pause(node);
        let [mut gone, mut waiting] = [(); 2].map(|()| Resp::connect(&cluster, node));
        gone.send(&["INCRBY", "n", "100"]);
        sleep(SECOND);
        drop(gone);
        waiting.send(&["INCR", "n"]);
        sleep(SECOND);
        cluster.resume(node);
        assert_eq!(waiting.hear(), count);
        waiting.expect(&[("INCRBY n 0", count)]);
    }
}

#[test]
fn the_end_of_a_connection_is_seen_behind_a_long_pipeline() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let (node, third) = ((leader + 1) % 3, (leader + 2) % 3);
    [leader, third].into_iter().for_each(|it| cluster.kill(it));
    let (mut client, value) = (Resp::connect(&cluster, node), "x".repeat(200));
    (0..10_000).for_each(|_| client.send(&["RPUSH", "jobs", &value]));
    client.shut_sending();
    assert!(client.is_over());
    cluster.start_node(third);
    Resp::connect(&cluster, node).expect(&[("RPUSH jobs only", ":1")]);
}

#[test]
fn a_client_that_closes_at_once_keeps_its_write_through_a_transfer() {
    let cluster = Cluster::start(3, &[]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let successor = (leader + 1) % 3;
    let [mut operator, mut client] = [(); 2].map(|()| Resp::connect(&cluster, leader));
    cluster.pause(successor);
    operator.send_line(&format!("RAFT TRANSFER raft-{successor}"));
    sleep(SECOND / 100);
    client.send(&["INCR", "n"]);
    client.shut_sending();
    sleep(SECOND / 5);
    cluster.resume(successor);
    assert_eq!([operator.hear(), client.hear()], ["+OK", ":1"]);
}

#[test]
fn a_write_that_a_frozen_leader_has_lost_is_not_repeated_for_a_client_that_has_left() {
    let cluster = Cluster::start(3, &["--election", "1500ms"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    cluster.pause(leader);
    for timeout in [Duration::ZERO, SECOND] {
        let mut client = Resp::connect(&cluster, (leader + 1) % 3);
        client.send(&["INCR", "n"]);
        sleep(timeout);
    }
    Resp::connect(&cluster, (leader + 1) % 3).expect(&[("INCR n", ":1"), ("INCR n", ":2")]);
}
