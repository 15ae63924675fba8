//! What a load balancer and its clients get from a node that stops or is cut off.

use crate::support::processes::{Cluster, QUICK, await_condition, sleep};
use crate::support::resp::Resp;
use std::io::{BufRead, BufReader, Write};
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
    assert!(Resp::connect(&cluster, node).ask("GET n").starts_with("-CLUSTERDOWN"));
    assert_eq!(status(&cluster, ""), "503");
    client.expect(&[("ECHO open", "open")]);
    assert_eq!(status(&cluster, "?close-clients"), "503");
    assert!(client.is_over());
}

#[test]
fn a_connection_ends_after_clusterdown_unless_it_reads_stale_values_or_sends_lines() {
    for has_restarted in [false, true] {
        let mut cluster = Cluster::start(3, &[&QUICK[..], &["--request-timeout", "1s"]].concat());
        cluster.await_voters(&[0, 1, 2]);
        cluster.kill(1);
        cluster.kill(2);
        if has_restarted {
            cluster.kill(0);
            cluster.start_node(0);
        }
        sleep(Duration::from_secs(4));
        for command in
            ["GET k", "INCR n", "EVAL return(1) 1 k", "BLPOP l 0", "PUBLISH a b", "WATCH k"]
        {
            let mut client = Resp::connect(&cluster, 0);
            client.expect(&[("PING", "+PONG")]);
            assert!(
                client.ask(command).starts_with("-CLUSTERDOWN") && client.is_over(),
                "{command}"
            );
        }
        let mut reader = Resp::connect(&cluster, 0);
        reader.expect(&[("READONLY", "+OK")]);
        let mut person = BufReader::new(cluster.connect(0));
        for _ in 0..2 {
            assert!(reader.ask("INCR n").starts_with("-CLUSTERDOWN"));
            let mut reply = String::new();
            person.get_mut().write_all(b"GET k\n").unwrap();
            person.read_line(&mut reply).unwrap();
            assert!(reply.starts_with("-CLUSTERDOWN"), "{reply}");
        }
    }
}

#[test]
fn the_slot_map_of_a_minority_names_each_of_the_other_nodes_in_turn() {
    let mut cluster = Cluster::start(5, &[&QUICK[..], &["--cluster-enabled", "on"]].concat());
    cluster.await_voters(&[0, 1, 2, 3, 4]);
    (2..5).for_each(|node| cluster.kill(node));
    sleep(Duration::from_secs(7));
    let (mut client, mut masters) = (Resp::connect(&cluster, 0), Vec::new());
    for _ in 0..3 {
        let slots = client.ask("CLUSTER SLOTS");
        assert!(!slots.contains("192.0.2.1 "), "{slots}");
        masters.push(slots.split(' ').nth(2).expect("a master").to_owned());
        assert!(client.ask("CLUSTER NODES").contains(" myself,slave,fail "));
        sleep(Duration::from_secs(1));
    }
    masters.sort();
    assert_eq!(masters, ["[192.0.2.3", "[192.0.2.4", "[192.0.2.5"]);
}
