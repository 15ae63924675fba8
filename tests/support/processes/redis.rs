//! Redis's libraries as clients of a cluster whose leader dies.

use super::{Cluster, Program, QUICK};
use std::process::Command;

/// Kills the leader once the client says `writing`. Returns the rest of the client's output.
pub fn killing_the_leader(cluster: &mut Cluster, leader: usize, client: &mut Command) -> String {
    let mut client = Program::start(client);
    client.expect("writing\n");
    cluster.kill(leader);
    let (status, said, errors) = client.finish();
    assert!(status.success(), "{said}{errors}");
    said
}

/// Gives `client` all ports and the leader's. The client finds the leader through its sentinels, writes,
/// and reports how many writes were acknowledged, and at which port the last one was.
pub fn sentinel_client_survives_the_leader(mut client: Command) {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let ports: Vec<String> = (0..3).map(|node| cluster.port(node)).collect();
    client.args([&ports.join(","), &ports[leader]]);
    let said = killing_the_leader(&mut cluster, leader, &mut client);
    let (acknowledged, new) = said.trim().split_once(' ').expect("two numbers");
    assert!(acknowledged.parse::<u32>().expect("a number") >= 200, "{said}");
    let next = cluster.await_leader_among(&cluster.running());
    assert_eq!(new, ports[next], "it found the leader there is");
    println!("acknowledged {acknowledged}, then led by {new}");
}
