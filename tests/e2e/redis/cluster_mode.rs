//! `--cluster-enabled`: the nodes as one shard of a Redis Cluster.

use crate::support::processes::{Cluster, QUICK, await_condition};
use crate::support::resp::Resp;

#[test]
fn cluster_mode_is_off_by_default_for_every_user() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let off = "-ERR This instance has cluster support disabled";
    Resp::connect(&cluster, 0).expect(&[
        ("CLUSTER SLOTS", off),
        ("CLUSTER MEET a 1", off),
        ("ACL SETUSER default -@slow", "+OK"),
        ("CLUSTER SLOTS", off),
    ]);
}

#[test]
fn the_leader_has_all_slots_also_after_a_failover() {
    let mut cluster = Cluster::start(3, &[&QUICK[..], &["--cluster-enabled", "yes"]].concat());
    let old = cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, (old + 1) % 3);
    let id = client.ask("CLUSTER MYID");
    assert!(client.ask("HELLO 2").contains(" mode cluster "));
    assert!(client.ask("INFO cluster").contains("cluster_enabled:1"));
    client.expect(&[("CLUSTER KEYSLOT foo", ":12182"), ("ASKING", "+OK")]);
    assert!(client.ask("CLUSTER FAILOVER").contains("RAFT"));
    cluster.kill(old);
    let failed = format!(" 127.0.0.1:{0}@{0} slave,fail ", cluster.port(old));
    await_condition("the map shows the new leader, and one replica", || {
        let port = cluster.port(cluster.await_leader_among(&cluster.running()));
        let (slots, nodes) = (client.ask("CLUSTER SLOTS"), client.ask("CLUSTER NODES"));
        slots.starts_with(&format!("[[:0 :16383 [127.0.0.1 :{port} "))
            && slots.matches("127.0.0.1").count() == 2
            && nodes.lines().next().is_some_and(|it| it.ends_with(" connected 0-16383"))
            && nodes.contains(&failed)
            && client.ask("CLUSTER INFO").starts_with("cluster_state:ok\r\n")
    });
    let shards = client.ask("CLUSTER SHARDS");
    assert!(
        shards.starts_with("[[slots [:0 :16383] nodes [[id ") && shards.contains(&id),
        "{shards}"
    );
    assert_eq!(shards.matches("health online").count(), 2, "{shards}");
}
