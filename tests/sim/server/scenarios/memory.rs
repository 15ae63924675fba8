//! Nodes whose memory differs, or that do not know yet how full the store is.

use crate::support::processes::{Cluster, await_condition};
use crate::support::resp::Resp;
use std::time::Duration;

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

#[test]
fn a_node_that_has_not_applied_a_delete_refuses_no_write() {
    for is_leader_lost in [false, true] {
        let mut cluster = Cluster::start(3, &["--store-bytes-max", "1MiB"]);
        let leader = cluster.await_voters(&[0, 1, 2]);
        let mut clients = [0, 1].map(|after| Resp::connect(&cluster, (leader + after) % 3));
        clients[0].expect(&[(&format!("SET filler {}", "v".repeat(1 << 20)), "+OK")]);
        assert!(clients[1].ask("SET k v").starts_with("-OOM"));
        cluster.set_latency(Duration::from_millis(10));
        clients[0].expect(&[("DEL filler", ":1")]);
        if is_leader_lost {
            cluster.kill(leader);
            let mut other = Resp::connect(&cluster, (leader + 2) % 3);
            other.send_line("SET k v");
            assert_eq!([clients[1].ask("SET k v"), other.hear()], ["+OK", "+OK"]);
        } else {
            let replies = clients[1].pipeline(&["MULTI", "SET k v", "EXEC"]);
            assert_eq!(replies, ["+OK", "+QUEUED", "[+OK]"]);
        }
    }
}
