//! What a load balancer and its clients get from a node that stops or is cut off.

use crate::support::processes::{Cluster, QUICK, await_condition, sleep};
use crate::support::resp::Resp;
use std::time::Duration;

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
