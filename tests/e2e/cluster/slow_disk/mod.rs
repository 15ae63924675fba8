//! Real nodes whose syncs hang, fail late, or cannot be submitted to the kernel's AIO.

pub mod shim;

use crate::support::processes::{Cluster, STEADY, await_condition};
use crate::support::resp::Resp;
use shim::{Fault, Shim};
use std::io::{ErrorKind, Read, Write};
use std::time::{Duration, Instant};

const POLICIES: [&str; 2] = ["always", "everysec"];

/// A single node that leads, and has these `faults` from its start on.
pub fn one_node(policy: &str, faults: &[Fault]) -> (Cluster, Shim, Resp) {
    let mut cluster = Cluster::stopped(1, &["--appendfsync", policy]);
    let shim = Shim::build(&cluster, 0);
    faults.iter().for_each(|fault| shim.begin(*fault));
    shim.start_node(&mut cluster);
    let client = Resp::connect(&cluster, cluster.await_leader());
    (cluster, shim, client)
}

/// The shim controls the disk of node 0.
fn three_nodes(policy: &str, leader: usize) -> (Cluster, Shim) {
    let mut cluster = Cluster::stopped(3, &[&STEADY[..], &["--appendfsync", policy]].concat());
    let shim = Shim::build(&cluster, 0);
    shim.start_node(&mut cluster);
    (1..3).for_each(|node| cluster.start_node(node));
    if cluster.await_voters(&[0, 1, 2]) != leader {
        Resp::connect(&cluster, 1).expect(&[(&format!("RAFT TRANSFER raft-{leader}"), "+OK")]);
    }
    assert_eq!(cluster.await_leader(), leader);
    await_condition(policy, || {
        Resp::connect(&cluster, 0).expect(&[("SET warm 1", "+OK")]);
        field(&cluster, 0, "appendfsync_in_force") == policy
    });
    (cluster, shim)
}

fn restarted(cluster: &mut Cluster, shim: &Shim) -> Resp {
    shim.start_node(cluster);
    Resp::connect(cluster, cluster.await_leader())
}

fn field(cluster: &Cluster, node: usize, name: &str) -> String {
    cluster.info(node).expect("it answers")[name].clone()
}

/// For how long the node says that a request has been in flight, or 0.
fn hanging_ms(client: &mut Resp) -> u64 {
    let why = client.ask("WHY");
    let ms = why.split_once("in flight for ").and_then(|(_, rest)| rest.split(' ').next());
    ms.map_or(0, |ms| ms.parse().expect("a number"))
}

#[test]
fn while_a_sync_hangs_reads_are_answered_and_its_write_is_not() {
    let (cluster, shim, mut reader) = one_node("always", &[]);
    reader.expect(&[("SET key old", "+OK")]);
    assert_eq!(field(&cluster, 0, "disk_io"), "async");
    shim.begin(Fault::HoldSyncs);
    let mut writer = cluster.connect(0);
    writer.write_all(b"SET key new\r\n").unwrap();
    shim.await_held();
    await_condition("the node reports its disk", || {
        reader.expect(&[("GET key", "old")]);
        reader.ask("WHY").contains("its disk is slow: a write or a sync has been in flight for")
    });
    writer.set_nonblocking(true).unwrap();
    assert_eq!(writer.peek(&mut [0]).map_err(|e| e.kind()), Err(ErrorKind::WouldBlock));

    shim.end(Fault::HoldSyncs);
    writer.set_nonblocking(false).unwrap();
    let mut reply = [0; 3];
    writer.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"+OK");
    reader.expect(&[("GET key", "new")]);
}

/// Promise: A write is synced also under a kernel that takes a durable write for a plain one.
#[test]
fn a_kernel_that_ignores_the_flags_of_a_write_gets_a_sync() {
    let (mut cluster, shim, mut client) = one_node("always", &[Fault::IgnoreFlags]);
    client.expect(&[("SET key old", "+OK")]);
    shim.begin(Fault::FailSyncs);
    client.send_line("SET key new");
    assert_eq!(cluster.await_exit(0).code(), Some(1), "{}", cluster.log(0));
    assert!(cluster.log(0).contains("Input/output error"), "{}", cluster.log(0));
}

#[test]
fn under_everysec_a_hanging_sync_holds_writes_back_and_no_read() {
    let (cluster, shim, mut reader) = one_node("everysec", &[]);
    reader.expect(&[("CONFIG SET latency-monitor-threshold 500", "+OK")]);
    reader.expect(&[("SET key old", "+OK")]);
    shim.begin(Fault::HoldSyncs);
    let mut other = Resp::connect(&cluster, 0);
    other.send_line("SET other 1");
    shim.await_held();
    await_condition("the sync to be long overdue", || hanging_ms(&mut reader) > 1500);
    let mut writer = cluster.connect(0);
    writer.write_all(b"SET key new\r\n").unwrap();
    (0..100).for_each(|_| reader.expect(&[("GET key", "old")]));
    writer.set_nonblocking(true).unwrap();
    assert_eq!(writer.peek(&mut [0]).map_err(|e| e.kind()), Err(ErrorKind::WouldBlock));

    shim.end(Fault::HoldSyncs);
    assert_eq!(other.hear(), "+OK");
    await_condition("the write is done", || reader.ask("GET key") == "new");
    await_condition("LATENCY has the sync", || reader.ask("LATENCY LATEST").contains("aof-fsync"));
}

#[test]
fn a_follower_whose_sync_hangs_serves_reads_and_writes() {
    for policy in POLICIES {
        let (cluster, shim) = three_nodes(policy, 1);
        let term = field(&cluster, 1, "raft_term");
        let (mut client, mut count) = (Resp::connect(&cluster, 0), 0);
        shim.begin(Fault::HoldSyncs);
        await_condition("the sync to outlast the election timeout", || {
            count += 1;
            client.expect(&[("INCR n", &format!(":{count}")), ("GET n", &count.to_string())]);
            hanging_ms(&mut client) > 4000
        });
        shim.end(Fault::HoldSyncs);
        cluster.await_same_applied();
        assert_eq!(field(&cluster, 0, "raft_term"), term);
    }
}

#[test]
fn a_leader_whose_sync_hangs_transfers_leadership_and_no_write_fails() {
    for policy in POLICIES {
        let (cluster, shim) = three_nodes(policy, 0);
        let (mut client, mut count) = (Resp::connect(&cluster, 1), 0);
        shim.begin(Fault::HoldSyncs);
        await_condition("another node leads", || {
            count += 1;
            assert_eq!(client.ask("INCR n"), format!(":{count}"), "{policy}");
            (1..3).any(|node| field(&cluster, node, "raft_role") == "leader")
        });
        cluster.await_log(0, "transfers leadership");
        client.expect(&[("INCR n", &format!(":{}", count + 1))]);
        shim.end(Fault::HoldSyncs);
        cluster.await_same_applied();
        Resp::connect(&cluster, 0).expect(&[("INCR n", &format!(":{}", count + 2))]);
    }
}

#[test]
fn a_sync_that_fails_after_its_submission_ends_the_process() {
    for policy in POLICIES {
        let (mut cluster, shim, mut client) = one_node(policy, &[]);
        client.expect(&[("SET kept 1", "+OK")]);
        assert!(client.ask("WAITAOF 1 0 0").starts_with("[:1"));
        shim.begin(Fault::HoldSyncs);
        let mut writer = cluster.connect(0);
        writer.write_all(b"SET unsure 1\r\nWAITAOF 1 0 0\r\n").unwrap();
        shim.await_held();
        client.expect(&[("GET kept", "1")]);
        shim.begin(Fault::FailSyncs);
        shim.end(Fault::HoldSyncs);
        assert_eq!(cluster.await_exit(0).code(), Some(1), "{}", cluster.log(0));
        assert!(cluster.log(0).contains("Input/output error"), "{}", cluster.log(0));
        let mut replies = String::new();
        // The connection may end with a reset.
        drop(writer.read_to_string(&mut replies));
        assert!(replies.is_empty() || (policy, &*replies) == ("everysec", "+OK\r\n"), "{replies}");

        shim.end(Fault::FailSyncs);
        restarted(&mut cluster, &shim).expect(&[("GET kept", "1")]);
    }
}

#[test]
fn interrupted_writes_and_syncs_are_repeated() {
    for policy in POLICIES {
        let (mut cluster, shim, mut client) = one_node(policy, &[Fault::Interrupt]);
        client.expect(&[("SET saved 1", "+OK"), ("SAVE", "+OK"), ("SET logged 2", "+OK")]);
        assert!(client.ask("WAITAOF 1 0 0").starts_with("[:1"));
        cluster.kill(0);
        restarted(&mut cluster, &shim).expect(&[("MGET saved logged", "[1 2]")]);
    }
}

#[test]
fn a_kill_while_both_files_of_the_tail_are_in_use_loses_nothing() {
    for held in [Fault::HoldWrites, Fault::HoldSyncs] {
        let (mut cluster, shim, _) = one_node("everysec", &[]);
        let value = shim.kill_with_two_batches(&mut cluster, held);
        for name in ["wal-tail", "wal-tail-2"] {
            assert_ne!(cluster.data_dir(0).join(name).metadata().unwrap().len(), 0, "{held:?}");
        }
        restarted(&mut cluster, &shim).expect(&[("GET first", &value), ("GET second", &value)]);
    }
}

#[test]
fn a_node_that_is_refused_aio_says_so_once_and_works() {
    let refusals = [Fault::RefuseSetup, Fault::RefuseSubmit, Fault::RefuseEvents];
    for (policy, refusal) in POLICIES.into_iter().flat_map(|policy| refusals.map(|it| (policy, it)))
    {
        let (mut cluster, shim, mut client) = one_node(policy, &[refusal]);
        for count in 1..=20 {
            client.expect(&[("INCR n", &format!(":{count}"))]);
            if count == 10 {
                client.expect(&[("SAVE", "+OK")]);
            }
        }
        assert_ne!(field(&cluster, 0, "raft_snapshot_index"), "0");
        assert_eq!(field(&cluster, 0, "disk_io"), "blocking");
        cluster.await_log(0, "refuses asynchronous I/O");
        cluster.kill(0);
        assert_eq!(cluster.log(0).matches("refuses asynchronous I/O").count(), 1, "{refusal:?}");

        restarted(&mut cluster, &shim).expect(&[("INCR n", ":21")]);
        assert!(cluster.terminate(0).success());
    }
}

/// The test counts syncs, of which a slow machine needs fewer.
#[test]
fn a_lease_lasts_its_time_although_each_turn_misses_ticks() {
    let (_cluster, _, mut client) = one_node("always", &[Fault::RefuseSetup, Fault::DelaySyncs]);
    let began = Instant::now();
    let lease = client.ask("LEASE GRANT 4");
    client.expect(&[(&format!("SET lock 1 LEASE {}", &lease[1..]), "+OK")]);
    let is_gone = |_| client.ask("SET lock 2 NX") == "+OK";
    assert!((0..25).any(is_gone), "the lease has outlived 5 s of syncs");
    assert!(began.elapsed() >= Duration::from_secs(4));
}
