//! A Redis Cluster as the source.

use super::*;

/// Two masters with half of the slots each, and a replica of the first.
fn redis_cluster(cluster: &Cluster) -> [Valkey; 3] {
    let buses = free_ports(3);
    let nodes = [0, 1, 2].map(|n| {
        let flags = format!(
            "--cluster-enabled yes --cluster-port {} --repl-diskless-sync-delay 0",
            buses[n]
        );
        start_in(cluster, &format!("redis-{n}"), "redis-server", &flags)
    });
    let mut clients = nodes.each_ref().map(|node| Resp::over(node.connect()));
    succeed(&mut clients[0], "CLUSTER ADDSLOTSRANGE 0 8191");
    succeed(&mut clients[1], "CLUSTER ADDSLOTSRANGE 8192 16383");
    for (from, to) in [(0, 1), (0, 2), (1, 2)] {
        let address = nodes[to].address().replace(':', " ");
        succeed(&mut clients[from], &format!("CLUSTER MEET {address} {}", buses[to]));
    }
    for client in &mut clients {
        await_condition("all slots", || client.ask("CLUSTER INFO").contains("cluster_state:ok"));
    }
    let master = clients[0].ask("CLUSTER MYID");
    succeed(&mut clients[2], &format!("CLUSTER REPLICATE {master}"));
    await_condition("the replica", || clients[2].ask("INFO").contains("master_link_status:up"));
    nodes
}

#[test]
#[ignore = "needs redis-server"]
fn any_node_stands_for_all_shards_and_no_slot_may_be_missing() {
    let cluster = started(&[]);
    let [first, second, replica] = redis_cluster(&cluster);
    let [mut low, mut high] = [&first, &second].map(|node| Resp::over(node.connect()));
    // The slot of `b` is 3300, and that of `a` is 15495.
    succeed_all(&mut low, "RPUSH b 1 2, SETRANGE {b}long 100000 x");
    succeed(&mut high, "SET a 1");
    load_library(&mut high, "f", 7);
    let mut ours = Resp::connect(&cluster, 0);
    for node in [&first, &second, &replica] {
        succeed(&mut ours, "FLUSHALL");
        expect(&mut import(&cluster, &node.address(), &[]), 0, &["3 keys imported"]);
        ours.expect(&[("LRANGE b 0 -1", "[1 2]"), ("GET a", "1"), ("FCALL f 0", ":7")]);
    }
    let importing = |option| import(&cluster, &first.address(), &[option]);
    expect(&mut importing("--dry-run"), 0, &["3 keys can", "--cluster-enabled"]);
    expect(importing("--follow").arg("--replace"), 3, &["without --follow"]);

    let link = Link::to(cluster.address(0));
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().args(["--servers", &link.address, "import", "--replace"]);
    thread::scope(|scope| {
        scope.spawn(|| expect(command.args(["--from-redis", &first.address()]), 1, &["1 changes"]));
        await_condition("the long value", || link.stalled() > 0);
        succeed(&mut high, "SET a 2");
        link.release();
    });

    succeed(&mut high, &format!("CLUSTER SETSLOT 3300 IMPORTING {}", low.ask("CLUSTER MYID")));
    expect(&mut importing("--replace"), 3, &["migrating", "nothing was done"]);
    succeed_all(&mut high, "CLUSTER SETSLOT 3300 STABLE, CLUSTER DELSLOTS 9000");
    expect(&mut importing("--replace"), 3, &["slot 9000 has 0 masters"]);
    drop(second);
    expect(&mut importing("--replace"), 3, &["a shard cannot be read"]);
    ours.expect(&[("DBSIZE", ":3"), ("GET a", "1")]);
}
