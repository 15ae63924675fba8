//! Real processes leave their cluster for good when they are stopped, as the pods of a StatefulSet that
//! shrinks do, and come back when it grows.

use crate::support::load::{await_progress, check_told, with_writers};
use crate::support::processes::{Cluster, QUICK, STEADY, await_condition};
use raftkv_kv::MemberRequest;
use raftkv_wal::LEAVE_FILE;
use std::fs;
use std::time::{Duration, Instant};

const THREE: [usize; 3] = [0, 1, 2];
const FIVE: [usize; 5] = [0, 1, 2, 3, 4];

/// Five voters, of which three have founded the cluster.
fn five_voters(flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::with_joiners(5, 3, flags);
    FIVE.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_voters(&FIVE);
    cluster
}

fn make_leader(cluster: &Cluster, node: usize) {
    let to = Some(format!("raft-{node}"));
    cluster.client().member(MemberRequest::Transfer { to }).expect("it takes over");
    assert_eq!(cluster.await_leader(), node);
}

/// What the hook of Kubernetes does before the node is stopped.
fn ask_to_leave(cluster: &Cluster, node: usize) {
    fs::write(cluster.data_dir(node).join(LEAVE_FILE), "").expect("the folder is there");
}

/// All of them at once, as Kubernetes does if podManagementPolicy is Parallel.
fn leave(cluster: &mut Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|node| ask_to_leave(cluster, *node));
    nodes.iter().for_each(|node| cluster.ask_to_stop(*node));
    for node in nodes {
        assert_eq!(cluster.await_exit(*node).code(), Some(0));
        assert!(cluster.log(*node).contains("has left the cluster"), "{}", cluster.log(*node));
        assert_eq!(files(cluster, *node), ["LOCK"], "the folder is empty");
    }
}

fn files(cluster: &Cluster, node: usize) -> Vec<String> {
    let files = fs::read_dir(cluster.data_dir(node)).expect("the folder is there");
    files.map(|file| file.expect("a file").file_name().into_string().expect("a name")).collect()
}

/// Promise: Nodes leave only on request, never half-way, and without losing the majority or a write.
#[test]
fn five_shrink_to_three_under_load_and_grow_again_with_the_same_folders() {
    let mut cluster = five_voters(&[]);
    make_leader(&cluster, 4);
    let told = with_writers(&mut cluster, |cluster| {
        await_progress(cluster, 4);
        leave(cluster, &[3, 4]);
        let leader = cluster.await_voters(&THREE);
        await_progress(cluster, leader);
        cluster.start_node(3);
        cluster.start_node(4);
        let leader = cluster.await_voters(&FIVE);
        await_progress(cluster, leader);
    });
    check_told(&cluster, &told);
    cluster.await_same_applied();
}

/// Promise: Nodes leave only on request, never half-way, and without losing the majority or a write.
#[test]
fn five_shrink_to_one_at_once_and_nothing_is_lost() {
    let mut cluster = five_voters(&[]);
    make_leader(&cluster, 3);
    let told = with_writers(&mut cluster, |cluster| {
        leave(cluster, &[1, 2, 3, 4]);
        cluster.await_voters(&[0]);
        await_progress(cluster, 0);
    });
    check_told(&cluster, &told);
}

/// Promise: Nodes leave only on request, never half-way, and without losing the majority or a write.
#[test]
fn a_node_that_cannot_be_removed_ends_and_stays_a_member() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.await_voters(&THREE);
    cluster.client().put(b"a", b"1").expect("it is written");
    cluster.await_same_applied();
    cluster.kill(0);
    cluster.kill(1);
    ask_to_leave(&cluster, 2);
    let asked = Instant::now();
    assert_eq!(cluster.terminate(2).code(), Some(0));
    // Kubernetes kills it after 30 s.
    assert!(asked.elapsed() < Duration::from_secs(25), "{:?}", asked.elapsed());
    assert!(cluster.log(2).contains("raft-2 is still a member, and keeps its data"));
    THREE.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_voters(&THREE);
    assert_eq!(cluster.client().get(b"a").expect("it is read").value, Some(b"1".to_vec()));
}

/// Promise: Nodes leave only on request, never half-way, and without losing the majority or a write.
#[test]
fn the_last_voter_ends_at_once_and_keeps_its_data() {
    let mut cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    cluster.client().put(b"a", b"1").expect("it is written");
    ask_to_leave(&cluster, 0);
    let asked = Instant::now();
    assert_eq!(cluster.terminate(0).code(), Some(0));
    assert!(asked.elapsed() < Duration::from_secs(10), "{:?}", asked.elapsed());
    assert!(cluster.log(0).contains("keeps its data: it is the last voter"));
    cluster.start_node(0);
    assert_eq!(cluster.client().get(b"a").expect("it is read").value, Some(b"1".to_vec()));
}

/// Promise: Nodes leave only on request, never half-way, and without losing the majority or a write.
#[test]
fn a_node_that_is_only_stopped_stays_a_member_even_with_a_stale_wish() {
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&THREE);
    let node = (leader + 1) % 3;
    let member = format!("member_raft-{node}");
    let before = cluster.info(leader).expect("it answers")[&member].clone();
    // It is killed before anybody tells it to stop.
    ask_to_leave(&cluster, node);
    cluster.kill(node);
    cluster.start_node(node);
    cluster.await_voters(&THREE);
    assert_eq!(cluster.terminate(node).code(), Some(0));
    assert_eq!(cluster.info(leader).expect("it answers")[&member], before);
    cluster.start_node(node);
    cluster.await_voters(&THREE);
    assert_eq!(cluster.info(leader).expect("it answers")[&member], before);
}

/// The node is killed between its removal and the end of its work. Its folder is that of a former
/// member.
/// Promise: Nodes leave only on request, never half-way, and without losing the majority or a write.
#[test]
fn a_node_that_was_killed_while_it_left_finishes_that_and_joins_again() {
    let mut cluster = Cluster::with_joiners(4, 3, &QUICK);
    (0..4).for_each(|node| cluster.start_node(node));
    cluster.await_voters(&[0, 1, 2, 3]);
    let leader = cluster.await_leader_among(&THREE);
    // The others do not answer, so the node has asked in vain when it is killed.
    let others: Vec<usize> = THREE.into_iter().filter(|node| *node != leader).collect();
    others.iter().for_each(|node| cluster.pause(*node));
    ask_to_leave(&cluster, 3);
    cluster.ask_to_stop(3);
    cluster.await_log(3, "raft-3 leaves the cluster for good");
    cluster.kill(3);
    others.iter().for_each(|node| cluster.resume(*node));
    let removal = MemberRequest::Remove { name: "raft-3".to_string() };
    await_condition("the removal", || {
        cluster.client().member(removal.clone()).is_ok_and(|_| true)
            || !cluster.info(0).is_some_and(|info| info.contains_key("member_raft-3"))
    });
    cluster.await_voters(&THREE);
    cluster.start_node(3);
    assert_eq!(cluster.await_exit(3).code(), Some(0), "it finishes what it began");
    assert_eq!(files(&cluster, 3), ["LOCK"]);
    cluster.start_node(3);
    cluster.await_voters(&[0, 1, 2, 3]);
}
