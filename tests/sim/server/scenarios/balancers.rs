//! What a load balancer and its clients get from a node that stops or is cut off.

use crate::support::processes::{Cluster, QUICK, await_condition, sleep};
use crate::support::resp::Resp;
use std::io::{ErrorKind, Read, Write};
use std::time::Duration;

#[test]
fn a_stopping_node_serves_new_connections_for_its_delay_and_then_refuses_them() {
    let mut cluster = Cluster::start(3, &[&QUICK[..], &["--stop-delay", "2s"]].concat());
    let node = cluster.await_voters(&[0, 1, 2]);
    let mut slow = cluster.connect(node);
    slow.write_all(b"INCR n\r\nINCR").unwrap();
    cluster.ask_to_stop(node);
    cluster.await_log(node, "is unready");
    sleep(Duration::from_secs(1));
    assert_eq!(cluster.nc(node, "GET n\n"), "$1\r\n1\r\n");
    cluster.await_log(node, "stops: SIGTERM");
    for _ in 0..10 {
        let refusal = cluster.connect(node).read(&mut [0]).unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::ConnectionRefused);
        sleep(Duration::from_secs(1));
    }
    slow.write_all(b" n\r\n").unwrap();
    assert_eq!(Resp::over(slow).hear_all_text(), ":1\r\n:2\r\n");
    cluster.await_exit(node);
}

#[test]
fn only_a_node_that_is_cut_off_closes_the_clients_of_a_balancer_that_asks_for_it() {
    let mut cluster = Cluster::start(3, &[&QUICK[..], &["--stop-delay", "60s"]].concat());
    let leader = cluster.await_voters(&[0, 1, 2]);
    let node = (leader + 1) % 3;
    let status = |cluster: &Cluster, query: &str| {
        cluster.nc(node, &format!("GET /readyz{query} HTTP/1.0\r\n\r\n"))[9..12].to_owned()
    };
    let mut client = Resp::connect(&cluster, node);
    client.expect(&[("INCR n", ":1")]);
    assert_eq!(status(&cluster, "?close-clients"), "200");
    cluster.ask_to_stop(node);
    await_condition("the check to fail", || status(&cluster, "?close-clients") == "503");
    client.expect(&[("INCR n", ":2")]);

    cluster.kill(leader);
    cluster.kill((leader + 2) % 3);
    sleep(Duration::from_secs(2));
    assert_eq!(status(&cluster, "?close-clients"), "503", "an election may take this long");
    assert!(client.ask("GET n").starts_with("-CLUSTERDOWN"));
    assert_eq!(status(&cluster, ""), "503");
    client.expect(&[("ECHO open", "open")]);
    assert_eq!(status(&cluster, "?close-clients"), "503");
    assert!(client.is_over());
}
