//! Leases with Redis's protocol.

use crate::support::processes::{Cluster, QUICK, await_condition};
use crate::support::resp::Resp;

const NOT_IN_SCRIPTS: &str = "ERR This Redis command is not allowed from script";

#[test]
fn every_node_serves_leases_and_their_keys() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[
            ("LEASE GRANT 20 7", ":7"),
            ("LEASE GRANT 20 7", "-ERR there is a lease with this id already"),
            ("SET a 1 LEASE 7", "+OK"),
            ("INCR a", ":2"),
            ("RENAME a b", "+OK"),
            ("EVAL return(redis.call('append',KEYS[1],'x')) 1 b", ":2"),
            ("TTL b", ":-1"),
            ("LEASE KEEPALIVE 7", ":20"),
            ("LEASE KEEPALIVE 7 8 7", "[:20 :-2 :20]"),
            ("LEASE TTL 7 KEYS", "[:20 :20 [b]]"),
            ("LEASE LIST", "[:7]"),
            ("MULTI", "+OK"),
            ("SET c 1 LEASE 7", "+QUEUED"),
            ("SET d 1 LEASE 8", "+QUEUED"),
            ("EXEC", "[+OK -ERR there is no such lease, or it has ended]"),
            ("LEASE REVOKE 7", ":2"),
            ("EXISTS b c d", ":0"),
            ("LEASE TTL 7", ":-2"),
            ("LEASE KEEPALIVE 7", "-ERR there is no such lease, or it has ended"),
            ("SET a 1 LEASE 7", "-ERR there is no such lease, or it has ended"),
            ("SET a 1 LEASE 7 EX 5", "-ERR syntax error"),
        ]);
    }
    let mut client = Resp::connect(&cluster, 0);
    let id = client.ask("LEASE GRANT 1");
    client.ask(&format!("SET a 1 LEASE {}", &id[1..]));
    await_condition("the key goes with its lease", || client.ask("EXISTS a") == ":0");
}

#[test]
fn every_node_knows_how_often_a_key_has_changed_also_after_a_restart() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[
        ("LEASE GRANT 20 7", ":7"),
        ("SET a 1 LEASE 7", "+OK"),
        ("INCR a", ":2"),
        ("STAT b", "(nil2)"),
        ("MULTI", "+OK"),
        ("STAT a", "-ERR Command not allowed inside a transaction"),
        ("DISCARD", "+OK"),
        ("EVAL return(redis.pcall('stat',KEYS[1]).err) 1 a", NOT_IN_SCRIPTS),
    ]);
    let stat = client.ask("STAT a");
    assert!(stat.ends_with("version :2 lease :7 expires_at_ms :0 value_bytes :1]"), "{stat}");
    cluster.kill(2);
    cluster.start_node(2);
    cluster.await_leader();
    (0..3).for_each(|node| assert_eq!(Resp::connect(&cluster, node).ask("STAT a"), stat));
}

/// Leases are in the log, so they are there after a restart. Their time begins anew.
#[test]
fn leases_survive_a_restart_of_all_nodes() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("LEASE GRANT 3 7", ":7"), ("SET a 1 LEASE 7", "+OK")]);
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.start_node(node));
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 1);
    client.expect(&[("GET a", "1"), ("LEASE KEEPALIVE 7", ":3")]);
    await_condition("the key goes with its lease", || client.ask("EXISTS a") == ":0");
}

#[test]
fn a_new_cluster_grants_other_ids_than_its_predecessor() {
    let mut cluster = Cluster::start(1, &[]);
    let grant = |cluster: &Cluster| {
        Resp::connect(cluster, cluster.await_leader()).pipeline(&["LEASE GRANT 20"; 10])
    };
    let old = grant(&cluster);
    drop(cluster);
    cluster = Cluster::start_with_seed(2, 1, &[]);
    assert!(grant(&cluster).iter().all(|id| id.starts_with(':') && !old.contains(id)), "{old:?}");
}
