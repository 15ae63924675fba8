//! Clusters of real processes that know each other only by name, as pods do. The names move, lie, or
//! cannot be looked up for a while.

use crate::support::load::{await_progress, check_told, with_writers};
use crate::support::names::{Mood, NameServer, ResolverFiles};
use crate::support::processes;
use crate::support::processes::{Cluster, await_condition, skip_outside_ci};
use std::net::TcpListener;

const ALL: [usize; 3] = [0, 1, 2];
/// Nobody reads longer lines at night. Names in Kubernetes are longer than here.
const LINE_BYTES_MAX: usize = 180;

fn name(node: usize) -> String {
    format!("raft-{node}.test")
}

/// Three nodes at these addresses, not started yet. One name server tells them where the others are.
fn pods(hosts: [&str; 3]) -> (Cluster, NameServer, ResolverFiles) {
    let names = NameServer::start(&[]);
    // Short timeouts, so that the resolver tries often within a test.
    let conf = format!("nameserver {}\noptions timeout:1 attempts:1\n", names.address());
    let files = ResolverFiles::new(&conf, "");
    let mut cluster = Cluster::stopped(3, &[]);
    cluster.use_names(files.config());
    for (node, host) in ALL.into_iter().zip(hosts) {
        move_to(&mut cluster, &names, node, host);
    }
    (cluster, names, files)
}

/// Gives the node's next process this address, and tells the name server.
fn move_to(cluster: &mut Cluster, names: &NameServer, node: usize, host: &str) {
    cluster.move_to(node, host);
    names.set(&name(node), &[host.trim_matches(['[', ']'])]);
}

fn start_all(cluster: &mut Cluster) -> usize {
    ALL.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_voters(&ALL)
}

/// Waits until each node is connected to both others.
fn await_links(cluster: &Cluster) {
    await_condition("all to be connected to all", || {
        ALL.iter().all(|node| {
            let info = cluster.info(*node).unwrap_or_default();
            let is_peer = |(name, _): &(&String, &String)| name.starts_with("peer_raft-");
            info.iter().filter(is_peer).filter(|(_, state)| *state == "connected").count() == 2
        })
    });
}

/// The nodes take turns. The leader and the nodes that only wait to be dialled are among them.
/// Promise: A node with a new address is found by its name.
#[test]
fn nodes_that_return_with_another_address_are_found_under_load() {
    let (mut cluster, names, _files) = pods(["127.0.1.1", "127.0.1.2", "127.0.1.3"]);
    start_all(&mut cluster);
    let told = with_writers(&mut cluster, |cluster| {
        for node in ALL {
            let leader = cluster.await_leader();
            await_progress(cluster, leader);
            cluster.kill(node);
            move_to(cluster, &names, node, &format!("127.0.2.{}", node + 1));
            cluster.start_node(node);
            let leader = cluster.await_voters(&ALL);
            await_progress(cluster, leader);
        }
    });
    check_told(&cluster, &told);
    cluster.await_same_applied();
}

/// Another pod has got the old address. It says who it is, so nobody takes it for the member.
/// Promise: A wrong DNS answer replaces no member.
#[test]
fn names_that_lead_to_the_wrong_node_replace_no_member() {
    let hosts = ["127.0.3.1", "127.0.3.2", "127.0.3.3"];
    let (mut cluster, names, _files) = pods(hosts);
    start_all(&mut cluster);
    cluster.client().put(b"colour", b"blue").expect("written");
    ALL.iter().for_each(|node| cluster.kill(*node));
    // raft-1 has the address and port where the others look for raft-0.
    let mut impostor = cluster.command(1);
    impostor.args(["--listen", &cluster.address(0)]);
    cluster.start_node(2);
    cluster.start_command(1, impostor);
    cluster.await_log(2, "dialled raft-0 (number 0) and reached raft-1");
    assert_eq!(cluster.terminate(1).code(), Some(0));
    names.set(&name(0), &["127.0.3.4"]);
    cluster.move_to(0, "127.0.3.4");
    cluster.start_node(0);
    cluster.start_node(1);
    cluster.await_voters(&ALL);
    let read = cluster.client().get(b"colour").expect("read");
    assert_eq!(read.value.as_deref(), Some(&b"blue"[..]));
    cluster.await_same_applied();
}

/// Existing connections need no names. New look-ups wait, and succeed later.
/// Promise: A failing name server blocks nothing, and is not flooded.
#[test]
fn a_name_server_that_is_down_stops_no_cluster_that_runs() {
    for mood in [Mood::Silent, Mood::Fails] {
        let (mut cluster, names, _files) = pods(["127.0.4.1", "127.0.4.2", "127.0.4.3"]);
        let leader = start_all(&mut cluster);
        let told = with_writers(&mut cluster, |cluster| {
            await_progress(cluster, leader);
            names.behave(mood);
            await_progress(cluster, leader);
            let others: Vec<usize> = ALL.into_iter().filter(|node| *node != leader).collect();
            cluster.kill(leader);
            let next = cluster.await_leader_among(&others);
            assert_ne!(next, leader);
            let asked = names.asked();
            cluster.start_node(leader);
            await_condition("a node to ask in vain", || names.asked() > asked);
            names.behave(Mood::Answers);
            let leader = cluster.await_voters(&ALL);
            await_progress(cluster, leader);
        });
        check_told(&cluster, &told);
        cluster.await_same_applied();
    }
}

/// The nodes that were connected to it remember its address, whichever side dials.
/// Promise: Nodes that restart in place need no name server while a peer runs.
#[test]
fn nodes_that_restart_where_they_were_need_no_name_server() {
    // As in pods, connections come from the address where the node listens.
    let (mut cluster, names, _files) = pods(["127.0.0.1"; 3]);
    start_all(&mut cluster);
    for mood in [Mood::Silent, Mood::Fails] {
        names.behave(mood);
        for node in ALL {
            await_links(&cluster);
            cluster.kill(node);
            cluster.start_node(node);
            cluster.await_voters(&ALL);
        }
    }
}

/// All nodes start while no name server answers. They found a cluster as soon as one does.
#[test]
fn a_cluster_that_starts_without_a_name_server_is_founded_when_there_is_one() {
    let (mut cluster, names, _files) = pods(["127.0.5.1", "127.0.5.2", "127.0.5.3"]);
    names.behave(Mood::Silent);
    ALL.iter().for_each(|node| cluster.start_node(*node));
    for node in [1, 2] {
        cluster.await_log(node, "raft-0 cannot be reached: raft-0.test: no answer from");
    }
    names.behave(Mood::Answers);
    cluster.await_voters(&ALL);
}

/// The others dial the node with the lowest number. If they cannot, it dials them, and says who is
/// missing and why.
/// Promise: A node whose own name does not resolve dials the others.
#[test]
fn a_node_whose_name_leads_nowhere_dials_the_others_itself() {
    let hosts = ["127.0.6.1", "127.0.6.2", "127.0.6.3"];
    let (mut cluster, names, _files) = pods(hosts);
    names.set(&name(0), &[]);
    names.set(&name(2), &[]);
    ALL.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_log(0, "raft-2 cannot be reached: raft-2.test: no address");
    names.set(&name(2), &[hosts[2]]);
    cluster.await_voters(&ALL);
}

/// Promise: IPv4 and IPv6 fail independently.
#[test]
fn a_cluster_with_ipv6_addresses_only_is_founded_and_survives_its_leader() {
    if TcpListener::bind("[::1]:0").is_err() {
        return skip_outside_ci("this machine has no IPv6");
    }
    let (mut cluster, _names, _files) = pods(["[::1]"; 3]);
    let leader = start_all(&mut cluster);
    let told = with_writers(&mut cluster, |cluster| {
        await_progress(cluster, leader);
        cluster.kill(leader);
        let others: Vec<usize> = ALL.into_iter().filter(|node| *node != leader).collect();
        let next = cluster.await_leader_among(&others);
        await_progress(cluster, next);
        cluster.start_node(leader);
        cluster.await_voters(&ALL);
    });
    check_told(&cluster, &told);
    cluster.await_same_applied();
}

/// The nodes listen on IPv4 and IPv6. One name has only an IPv4 address, one only an IPv6 address, and
/// one has both.
/// Promise: IPv4 and IPv6 fail independently.
#[test]
fn nodes_with_different_kinds_of_addresses_make_one_cluster() {
    if TcpListener::bind("[::]:0").is_err() {
        return skip_outside_ci("this machine has no IPv6");
    }
    let (mut cluster, names, _files) = pods(["127.0.0.1"; 3]);
    for (node, addresses) in [(0, &["::1"][..]), (1, &["127.0.0.1"]), (2, &["127.0.0.1", "::1"])] {
        names.set(&name(node), addresses);
        let port = cluster.address(node).rsplit(':').next().expect("a port").to_string();
        let mut command = cluster.command(node);
        command.args(["--listen", &format!("[::]:{port}")]);
        cluster.start_command(node, command);
    }
    let leader = cluster.await_voters(&ALL);
    let told = with_writers(&mut cluster, |cluster| await_progress(cluster, leader));
    check_told(&cluster, &told);
    cluster.await_same_applied();
}

/// As in Kubernetes: each name is looked up in four search domains, too.
#[test]
fn log_lines_stay_short_when_names_lead_nowhere() {
    let names = NameServer::start(&[]);
    let conf = format!(
        "nameserver {}\nsearch default.svc.cluster.local svc.cluster.local cluster.local \
         eu-central-1.compute.internal\noptions ndots:5 timeout:1 attempts:1\n",
        names.address()
    );
    let files = ResolverFiles::new(&conf, "");
    let mut cluster = Cluster::stopped(3, &processes::QUICK);
    cluster.use_names(files.config());
    ALL.iter().for_each(|node| names.set(&name(*node), &["127.0.0.1"]));
    start_all(&mut cluster);
    for node in [0, 1] {
        cluster.kill(node);
        names.forget(&name(node));
    }
    cluster.await_log(2, "raft-2 has had no leader for");
    cluster.await_log(2, "raft-1.test: no such name");
    let log = cluster.log(2);
    let message = |line: &str| line.split_once("] ").map_or("", |(_, message)| message).to_string();
    let long: Vec<String> =
        log.lines().map(message).filter(|message| message.len() > LINE_BYTES_MAX).collect();
    assert!(long.is_empty(), "{long:#?}");
}
