//! The procedure of docs/guides/standby.md, with distance between the regions.

use crate::support::link::Link;
use crate::support::processes::http::metrics;
use crate::support::processes::{Cluster, STEADY, await_condition, run};
use crate::support::resp::Resp;
use std::process::Command;
use std::time::Duration;

const STANDBY: usize = 3;

#[test]
fn a_distant_standby_is_ready_and_becomes_a_cluster_when_all_voters_are_lost() {
    let mut cluster = Cluster::with_joiners(4, 3, &STEADY);
    // Either side may dial, so every node is known by the address of a distant link.
    let links: Vec<_> = (0..4)
        .map(|node| Link::distant(cluster.address(node), Duration::from_millis(40)))
        .collect();
    let peers: Vec<_> = (0..3).map(|node| format!("raft-{node}={}", links[node].address)).collect();
    for (node, link) in links.iter().enumerate() {
        let mut command = cluster.command(node);
        command.args(["--peers", &peers.join(","), "--advertise", &link.address]);
        command.args(["--learner", if node == STANDBY { "on" } else { "off" }]);
        cluster.start_command(node, command);
    }
    let leader = cluster.await_leader_among(&[0, 1, 2]);
    await_condition("the standby is ready", || {
        cluster.info(STANDBY).is_some() && metrics(&cluster, STANDBY)["raftkv_ready"] == 1.0
    });
    assert_eq!(cluster.info(STANDBY).unwrap()["raft_role"], "learner");
    let mut client = Resp::connect(&cluster, leader);
    client.expect(&[("RPUSH jobs a b", ":2"), ("INCR n", ":1"), ("WAIT 3 20000", ":3")]);
    (0..3).for_each(|node| cluster.kill(node));
    assert!(cluster.terminate(STANDBY).success());

    let mut recover = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    recover.args(["recover", "raft-3", "--accept-loss-of", "raft-0,raft-1,raft-2", "--data-dir"]);
    let (status, out, error) = run(recover.arg(cluster.data_dir(STANDBY)));
    assert_eq!(status, Some(0), "{out}{error}");
    let mut command = cluster.command(STANDBY);
    command.args(["--peers", &format!("raft-3={}", cluster.address(STANDBY))]);
    cluster.start_command(STANDBY, command);
    cluster.await_leader_among(&[STANDBY]);
    Resp::connect(&cluster, STANDBY).expect(&[("LRANGE jobs 0 -1", "[a b]"), ("INCR n", ":2")]);
}
