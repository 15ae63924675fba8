//! Nodes whose memory differs.

use crate::support::processes::{Cluster, await_condition};
use crate::support::resp::Resp;

#[test]
fn the_store_does_not_grow_while_a_connected_follower_is_short_of_memory() {
    let mut cluster = Cluster::start(3, &["--memory-limit", "96MiB"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let (follower, mut client) = ((leader + 1) % 3, Resp::connect(&cluster, leader));
    (0..3).for_each(|node| cluster.machine(node).resident_bytes.set(50 << 20));
    for key in ["a", "b", "c"] {
        assert_eq!(client.ask(&format!("SETRANGE {key} 10000000 x")), ":10000001");
    }
    let mut await_reply = |start: &str| {
        await_condition(start, || client.ask("RPUSH list element").starts_with(start));
        assert_eq!(client.ask("EXISTS a"), ":1");
    };
    for (resident_mib, start) in [(80, "-OOM"), (50, ":"), (80, "-OOM")] {
        cluster.machine(follower).resident_bytes.set(resident_mib << 20);
        await_reply(start);
    }
    cluster.kill(follower);
    await_reply(":");
}
