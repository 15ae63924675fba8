//! `srvraft recover` beside members that are not lost, and what becomes of the two clusters.

use crate::support::certificates::Certificates;
use crate::support::names::ResolverFiles;
use crate::support::processes::{Cluster, QUICK, STEADY, await_condition, run};
use crate::support::resp::Resp;
use crate::tls::with_certificate;
use std::ffi::OsStr;
use std::fs;
use std::process::Command;

const ALL: [usize; 3] = [0, 1, 2];
const SUPERSEDED: &str = "recover.superseded";
const DIVERGED: &str = "recover.diverged";

fn others(cluster: &Cluster, node: usize) -> Vec<usize> {
    (0..cluster.size()).filter(|other| *other != node).collect()
}

/// Returns what the command has printed, as an error if it has failed.
fn recover(cluster: &Cluster, node: usize, flags: &[&OsStr]) -> Result<String, String> {
    let lost: Vec<_> = others(cluster, node).iter().map(|other| format!("raft-{other}")).collect();
    let mut command = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    command.env_clear().args([
        "recover",
        &format!("raft-{node}"),
        "--accept-loss-of",
        &lost.join(","),
    ]);
    let (status, out, errors) =
        run(command.arg("--data-dir").arg(cluster.data_dir(node)).args(flags));
    if status == Some(0) { Ok(out) } else { Err(errors) }
}

/// Stopped nodes with the key `old`, of which `survivor` is recovered.
fn recovered(size: usize, survivor: usize, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::start(size, flags);
    let leader = cluster.await_voters(&(0..size).collect::<Vec<_>>());
    Resp::connect(&cluster, leader).expect(&[("SET old 1", "+OK")]);
    cluster.await_same_applied();
    (0..size).for_each(|node| cluster.kill(node));
    recover(&cluster, survivor, &[]).expect("nobody answers");
    cluster
}

fn await_why(cluster: &Cluster, node: usize, part: &str) -> String {
    let mut why = String::new();
    await_condition(&format!("raft-{node} to say '{part}'"), || {
        why = cluster.info(node).map(|_| cluster.nc(node, "WHY\n")).unwrap_or_default();
        why.contains(part)
    });
    why
}

fn has_file(cluster: &Cluster, node: usize, name: &str) -> bool {
    cluster.data_dir(node).join(name).exists()
}

/// Gives up the recovered node's cluster, as the advice says.
fn mend(cluster: &mut Cluster, survivor: usize) {
    cluster.kill(survivor);
    cluster.wipe(survivor);
    cluster.start_node(survivor);
    let all: Vec<usize> = (0..cluster.size()).collect();
    cluster.await_voters(&all);
    await_condition("the records to end", || {
        all.iter()
            .all(|it| !has_file(cluster, *it, SUPERSEDED) && !has_file(cluster, *it, DIVERGED))
    });
}

fn start_with_secret(cluster: &mut Cluster, node: usize, secret: usize) {
    let file = cluster.data_dir(node).with_extension("secret");
    fs::write(&file, format!("{secret:032}")).expect("the file is written");
    let mut command = cluster.command(node);
    command.arg("--cluster-secret-file").arg(file);
    cluster.start_command(node, command);
}

/// Promise: `recover` refuses while a majority answers.
#[test]
fn recover_asks_the_members_by_name_and_needs_no_certificate_secret_or_password() {
    let certificates = Certificates::new();
    let hosts = "127.0.0.1 raft-0.test raft-1.test raft-2.test\n";
    let files = ResolverFiles::new("nameserver 127.0.0.1\n", hosts);
    let resolver = files.config();
    let password = ["--requirepass", "0123456789abcdef0123456789abcdef"];
    let mut cluster = Cluster::stopped(3, &[&STEADY[..], &password].concat());
    cluster.use_names(resolver.clone());
    let start = |cluster: &mut Cluster, node: usize| {
        let file = cluster.data_dir(node).with_extension("secret");
        fs::write(&file, "s".repeat(32)).expect("the file is written");
        let mut command = cluster.command(node);
        with_certificate(&mut command, &format!("raft-{node}"), &certificates);
        command.args(["--tls-peers", "required", "--tls-clients", "required"]);
        command.arg("--cluster-secret-file").arg(file);
        cluster.start_command(node, command);
    };
    ALL.iter().for_each(|node| start(&mut cluster, *node));
    ALL.iter().for_each(|node| cluster.await_log(*node, "members: raft-0, raft-1, raft-2"));
    assert!(cluster.terminate(2).success());
    let flags = [OsStr::new("--hosts"), resolver.hosts.as_os_str()];
    let refusal = recover(&cluster, 2, &flags).expect_err("the others live");
    assert!(refusal.contains("would make a second cluster"), "{refusal}");

    // Empty nodes answer too, as new pods do.
    for node in [0, 1] {
        cluster.kill(node);
    }
    for node in [0, 1] {
        cluster.wipe(node);
        start(&mut cluster, node);
        cluster.await_log(node, &format!("raft-{node} waits for all initial members"));
    }
    let report = recover(&cluster, 2, &flags).expect("no data answer");
    assert!(!report.contains("does not answer"), "{report}");
}

#[test]
fn a_majority_without_a_leader_prevents_the_recovery_of_a_stopped_or_a_running_node() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.await_voters(&ALL);
    cluster.await_same_applied();
    let founded = cluster.info(2).expect("it answers")["raft_cluster_id"].clone();
    ALL.iter().for_each(|node| cluster.kill(*node));
    // With different secrets, no node reaches another.
    for node in [0, 1] {
        start_with_secret(&mut cluster, node, node);
        await_why(&cluster, node, "There is no leader");
    }
    let refusal = recover(&cluster, 2, &[]).expect_err("the others live");
    assert!(refusal.contains("raft-0 and raft-1 answered"), "{refusal}");
    assert!(!cluster.log(0).contains("move its directory aside"), "there is no second cluster");

    start_with_secret(&mut cluster, 2, 2);
    await_why(&cluster, 2, "There is no leader");
    recover(&cluster, 2, &[]).expect("the node knows no leader, and stops");
    assert!(cluster.await_exit(2).success());
    cluster.start_node(2);
    cluster.await_log(2, "has failed: a majority of the voters has its data");
    await_why(&cluster, 2, "There is no leader");
    assert_eq!(cluster.info(2).expect("it answers")["raft_cluster_id"], founded);
}

#[test]
fn a_stopped_survivor_that_never_met_the_recovered_one_is_not_recovered_too() {
    let mut cluster = recovered(3, 2, &QUICK);
    cluster.start_node(2);
    cluster.await_leader_among(&[2]);
    let refusal = recover(&cluster, 1, &[]).expect_err("there is a cluster");
    assert!(refusal.contains("raft-2 answers for a cluster that was recovered"), "{refusal}");
}

/// The higher number dials, so both orders are tried.
/// Promise: Voters that return after a recovery do not revive their cluster.
#[test]
fn old_voters_that_return_together_elect_nobody_until_the_recovered_node_is_given_up() {
    for survivor in [0, 2] {
        let mut cluster = recovered(3, survivor, &["--heartbeat", "20ms", "--election", "400ms"]);
        cluster.start_node(survivor);
        cluster.await_leader_among(&[survivor]);
        let old = others(&cluster, survivor);
        old.iter().for_each(|node| cluster.start_node(*node));
        for node in &old {
            let why = await_why(&cluster, *node, "waits for a decision");
            assert!(why.contains(&format!("recovered cluster of raft-{survivor} and")), "{why}");
            assert!(why.contains(SUPERSEDED) && !why.contains("empty"), "{why}");
        }
        // The record alone must keep them from voting.
        ALL.iter().for_each(|node| cluster.kill(*node));
        old.iter().for_each(|node| cluster.start_node(*node));
        cluster.await_log(old[0], "has had no leader for");
        assert!(old.iter().all(|node| has_file(&cluster, *node, SUPERSEDED)));

        cluster.start_node(survivor);
        mend(&mut cluster, survivor);
        Resp::connect(&cluster, survivor).expect(&[("GET old", "1")]);
    }
}

#[test]
fn a_voter_that_knows_of_the_recovery_does_not_follow_a_leader_that_wakes_up() {
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&ALL);
    cluster.await_same_applied();
    let [voter, survivor] = others(&cluster, leader)[..] else { unreachable!("there are three") };
    cluster.pause(leader);
    cluster.kill(voter);
    cluster.kill(survivor);
    let report = recover(&cluster, survivor, &[]).expect("nobody answers");
    assert!(report.contains(&format!("raft-{leader} does not answer at")), "{report}");
    cluster.start_node(survivor);
    cluster.start_node(voter);
    await_why(&cluster, voter, "waits for a decision");
    cluster.resume(leader);
    await_why(&cluster, leader, "waits for a decision");
    assert!(!has_file(&cluster, leader, DIVERGED) && !has_file(&cluster, voter, DIVERGED));
}

/// Promise: A mistaken recovery stops no cluster that works, and no advice destroys the only copy.
#[test]
fn a_cluster_that_has_gone_on_survives_restarts_and_both_sides_name_both() {
    for survivor in [0, 2] {
        let mut cluster = recovered(3, survivor, &STEADY);
        let old = others(&cluster, survivor);
        old.iter().for_each(|node| cluster.start_node(*node));
        let leader = cluster.await_leader_among(&old);
        Resp::connect(&cluster, leader).expect(&[("SET later 1", "+OK")]);
        // No client writes from here on.
        cluster.start_node(survivor);
        let earlier = format!("cluster of raft-{}, raft-{} may", old[0], old[1]);
        for node in ALL {
            let both = if node == survivor {
                format!("this cluster of raft-{survivor} and the {earlier}")
            } else {
                format!("the recovered cluster of raft-{survivor} and the earlier {earlier}")
            };
            await_why(&cluster, node, "two clusters have gone on");
            let why = await_why(&cluster, node, &both);
            assert!(!why.contains("empty"), "{why}");
        }
        for order in [[old[0], old[1]], [old[1], old[0]]] {
            order.iter().for_each(|node| cluster.kill(*node));
            cluster.start_node(order[0]);
            await_why(&cluster, order[0], "it refuses this node: Recovered");
            cluster.start_node(order[1]);
            cluster.await_leader_among(&old);
        }
        mend(&mut cluster, survivor);
        Resp::connect(&cluster, survivor).expect(&[("GET later", "1")]);
        assert!(ALL.iter().all(|node| !cluster.nc(*node, "WHY\n").contains("two clusters")));
    }
}

#[test]
fn a_voter_that_was_away_follows_a_cluster_that_commits_without_it() {
    let mut cluster = recovered(5, 0, &STEADY);
    cluster.start_node(0);
    cluster.start_node(4);
    await_why(&cluster, 4, "waits for a decision");
    cluster.kill(0);
    (1..4).for_each(|node| cluster.start_node(node));
    let mut client = Resp::connect(&cluster, cluster.await_leader_among(&[1, 2, 3]));
    await_condition("raft-4 to see a commit", || {
        assert!(client.ask("INCR n").starts_with(':'));
        has_file(&cluster, 4, DIVERGED)
    });
    cluster.await_leader_among(&[1, 2, 3, 4]);
}

#[test]
fn a_voter_that_returns_fenced_follows_an_idle_cluster_that_has_gone_on() {
    let mut cluster = recovered(5, 0, &STEADY);
    (1..4).for_each(|node| cluster.start_node(node));
    cluster.await_leader_among(&[1, 2, 3]);
    cluster.start_node(0);
    await_condition("the old voters to go on", || {
        (1..4).all(|it| has_file(&cluster, it, DIVERGED))
    });
    fs::write(cluster.data_dir(4).join(SUPERSEDED), "raft-0").expect("the file is written");
    cluster.start_node(4);
    cluster.await_leader_among(&[1, 2, 3, 4]);
}

#[test]
fn two_recovered_nodes_name_each_other() {
    let mut cluster = recovered(3, 2, &QUICK);
    recover(&cluster, 1, &[]).expect("nobody answers");
    [1, 2].into_iter().for_each(|node| cluster.start_node(node));
    for (node, other) in [(1, 2), (2, 1)] {
        let both = format!("this cluster of raft-{node} and the cluster of raft-{other} may");
        await_why(&cluster, node, &both);
    }
}

/// Release 0.8.0 wrote one name without a line end, and a crash could leave the file empty.
#[test]
fn a_record_of_the_last_release_holds_until_it_is_deleted() {
    let mut cluster = recovered(3, 2, &QUICK);
    for (node, text, name) in [(0, "raft-2", "raft-2"), (1, "", "another member")] {
        fs::write(cluster.data_dir(node).join(SUPERSEDED), text).expect("the file is written");
        let refusal = recover(&cluster, node, &[]).expect_err("it has met a recovered node");
        assert!(refusal.contains(&format!("recovered cluster of {name},")), "{refusal}");
        cluster.start_node(node);
        await_why(
            &cluster,
            node,
            &format!("waits for a decision: the recovered cluster of {name} "),
        );
    }
    for node in [0, 1] {
        fs::remove_file(cluster.data_dir(node).join(SUPERSEDED)).expect("the node has kept it");
    }
    cluster.await_leader_among(&[0, 1]);
}
