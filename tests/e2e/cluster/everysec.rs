//! A cluster that commits from memory. The simulators cut the power; here processes are killed.

use crate::support::processes::{Cluster, await_condition, cltraft, run};
use crate::support::resp::Resp;
use std::process::Command;

const TAILS: [&str; 2] = ["wal-tail", "wal-tail-2"];

/// `None`: the node lacks a file of the tail.
pub fn is_tail_idle(cluster: &Cluster, node: usize) -> Option<bool> {
    let [first, second] = TAILS.map(|name| std::fs::read(cluster.data_dir(node).join(name)).ok());
    second.and(first).map(|bytes| bytes.starts_with(raftkv_wal::IDLE_TAIL_MARK))
}

/// Three voters that were killed at once, and the last acknowledged value of their counter `n`.
fn crashed(flags: &[&str]) -> (Cluster, u64) {
    let mut cluster = Cluster::start(3, &[&["--appendfsync", "everysec"], flags].concat());
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    // `damage_log` needs so much log, and later syncs after it.
    for _ in 0..10 {
        client.expect(&[(&format!("SET old {}", "v".repeat(5000)), "+OK")]);
        assert!(client.ask("WAITAOF 1 1 0").starts_with("[:1"));
    }
    let mut count = 0;
    // A voter that outlives another one marks its tail as idle, so all stop before the first kill.
    await_condition("all voters skip syncs", || {
        count += 1;
        assert_eq!(client.ask("INCR n"), format!(":{count}"));
        (0..3).for_each(|node| cluster.pause(node));
        let all_have_tails = (0..3).all(|node| is_tail_idle(&cluster, node) == Some(false));
        if !all_have_tails {
            (0..3).for_each(|node| cluster.resume(node));
        }
        all_have_tails
    });
    (0..3).for_each(|node| cluster.kill(node));
    (cluster, count)
}

fn await_why(cluster: &Cluster, node: usize, part: &str) -> String {
    let mut why = String::new();
    await_condition(part, || {
        let info = cluster.info(node).unwrap_or_default();
        why = info.get("raft_waits_for").cloned().unwrap_or_default();
        why.contains(part)
    });
    why
}

#[test]
fn a_voter_that_returns_empty_or_damaged_from_a_crash_of_all_is_repaired() {
    for is_empty in [true, false] {
        let (mut cluster, count) = crashed(&[]);
        if is_empty {
            cluster.wipe(1);
        } else {
            cluster.damage_log(1);
        }
        (0..3).for_each(|node| cluster.start_node(node));
        cluster.await_voters(&[0, 1, 2]);
        assert_eq!(Resp::connect(&cluster, 1).ask("INCR n"), format!(":{}", count + 1));
    }
}

#[test]
fn the_last_whole_voter_is_named_beside_damaged_ones() {
    let (mut cluster, _) = crashed(&[]);
    cluster.damage_log(0);
    cluster.wipe(2);
    (0..3).for_each(|node| cluster.start_node(node));
    let why = await_why(&cluster, 1, "for the data of raft-0 and raft-2, whose disks are empty or");
    assert!(why.contains("at no other node: srvraft recover raft-1 "), "{why}");
}

/// Promise: Our advice never makes two clusters out of one.
#[test]
fn both_survivors_name_one_node_for_the_recovery_and_the_other_one_then_refuses() {
    let (mut cluster, count) = crashed(&["--cluster", "shop"]);
    (0..2).for_each(|node| cluster.start_node(node));
    let commands = [0, 1].map(|node| {
        await_why(&cluster, node, "for raft-2, or");
        let why = await_why(&cluster, node, "and at no other node: ");
        why.rsplit_once("no other node: ").expect("it was awaited").1.to_owned()
    });
    let chosen = usize::from(commands[0].starts_with("srvraft recover raft-1 "));
    let other = 1 - chosen;
    assert!(commands[other].starts_with(&format!("srvraft recover raft-{chosen} ")));
    let srvraft = || Command::new(env!("CARGO_BIN_EXE_srvraft"));

    cluster.kill(chosen);
    let (status, _, errors) = run(srvraft().args(commands[chosen].split(' ').skip(1)));
    assert_eq!(status, Some(0), "{errors}");
    cluster.start_node(chosen);
    let why = await_why(&cluster, other, "for a decision");
    assert!(!why.contains("srvraft recover"), "{why}");

    let mut second = srvraft();
    second.args(["recover", &format!("raft-{other}"), "--cluster", "shop", "--accept-loss-of"]);
    second.arg(format!("raft-{chosen},raft-2")).arg("--data-dir").arg(cluster.data_dir(other));
    for is_running in [true, false] {
        if !is_running {
            cluster.kill(other);
        }
        let (status, _, errors) = run(&mut second);
        assert!(status == Some(1) && errors.contains("move this directory aside"), "{errors}");
    }
    // Both old voters have their data, and the one that was missing no longer waits for the third.
    for name in TAILS {
        std::fs::remove_file(cluster.data_dir(2).join(name)).expect("it was killed with a tail");
    }
    cluster.kill(chosen);
    cluster.start_node(other);
    cluster.start_node(2);
    cluster.await_log(2, "raft-2 has had no leader for");
    cluster.start_node(chosen);
    await_why(&cluster, 2, "for a decision");

    cluster.kill(other);
    cluster.kill(2);
    cluster.wipe(other);
    cluster.start_node(other);
    cluster.await_voters(&[0, 1]);
    assert_eq!(Resp::connect(&cluster, other).ask("INCR n"), format!(":{}", count + 1));
}

#[test]
fn voters_that_were_killed_together_name_the_missing_one_and_lose_nothing() {
    let (mut cluster, count) = crashed(&[]);
    cluster.start_node(0);
    cluster.start_node(1);
    await_condition("the status says what the voters wait for", || {
        let (_, out, errors) = run(&mut cltraft(&cluster, &["status"]));
        (out + &errors).contains("it waits for raft-2, or for any voter that has not crashed")
    });

    cluster.start_node(2);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    assert_eq!(client.ask("INCR n"), format!(":{}", count + 1));
}
