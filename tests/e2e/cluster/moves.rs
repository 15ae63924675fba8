//! Members that restart with their data at other addresses.

use crate::support::processes::http::etcd_call;
use crate::support::processes::{Cluster, PATIENCE, STEADY, await_condition};
use crate::support::resp::Resp;

fn move_nodes(cluster: &mut Cluster, nodes: &[usize], host: &str) {
    for &node in nodes {
        cluster.kill(node);
        cluster.move_to(node, host);
    }
    for &node in nodes {
        cluster.start_node(node);
    }
}

fn await_present_addresses(cluster: &Cluster) {
    let all = cluster.running();
    cluster.await_voters(&all);
    let host_and_port = |node| cluster.address(node).replace(':', " :");
    for &node in &all {
        await_condition("etcd's peer and client URLs to be the present ones", || {
            let list = etcd_call(cluster, node, "cluster/member/list", "{}");
            all.iter().all(|member| list.matches(&cluster.address(*member)).count() == 2)
        });
        let mut client = Resp::connect(cluster, node);
        await_condition("Redis clients to be told the present addresses", || {
            let leader = cluster.address(cluster.await_leader()).replace(':', " ");
            let slots = client.ask("CLUSTER SLOTS");
            client.ask("SENTINEL get-master-addr-by-name mymaster") == format!("[{leader}]")
                && all.iter().all(|member| slots.contains(&host_and_port(*member)))
        });
        cluster.client_of(node, PATIENCE).put(b"a", b"1").expect("a redirect leads to the leader");
    }
}

#[test]
fn clients_are_told_where_one_member_all_members_or_a_single_node_have_moved() {
    for size in [3, 1] {
        let mut cluster =
            Cluster::start(size, &[&STEADY[..], &["--cluster-enabled", "on"]].concat());
        let all = cluster.running();
        cluster.await_voters(&all);
        // The others keep the old address in their `--peers`.
        move_nodes(&mut cluster, &[0], "127.0.0.2");
        await_present_addresses(&cluster);
        move_nodes(&mut cluster, &all, "127.0.0.3");
        await_present_addresses(&cluster);
    }
}
