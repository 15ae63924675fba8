//! A cluster of release bf263c0a that was killed with held jobs of known libraries, and with deliveries
//! for the clients of a frozen follower. The leader's snapshot and a backup have the keys that end in 1.
//! The logs have all.

use super::folders::{keep, kept, unpacked};
use super::{ALL, RELEASE_BF263C0A, Version, await_field};
use crate::support::processes::{Cluster, STEADY, await_condition, cltraft_exits, run};
use crate::support::redis_data::succeed;
use crate::support::resp::Resp;

const RELEASED: Version = Version::Released(RELEASE_BF263C0A);
const FROZEN: usize = 2;

/// The queue of each library, and a job. `#` is 1 or 2.
const JOBS: [(&str, &str); 5] = [
    ("queue:mail#", r#"{"class":"Mail","jid":"j#"}"#),
    ("celery#", r#"{"body":"","headers":{"task":"add"},"properties":{"delivery_tag":"t#"}}"#),
    ("rq:queue:mail#", "id#"),
    ("huey.redis.mail#", "huey.registry#"),
    ("resque:queue:mail#", r#"{"class":"Mail","args":[#]}"#),
];

fn jobs(n: u8) -> impl Iterator<Item = [String; 2]> {
    JOBS.into_iter().map(move |(queue, job)| [queue, job].map(|it| it.replace('#', &n.to_string())))
}

fn backup() -> String {
    kept(RELEASE_BF263C0A, "holds.backup").display().to_string()
}

/// Each held job and each unclaimed element returns once. The claimed element has reached its client.
fn check(cluster: &Cluster, numbers: &[u8]) {
    let mut client = Resp::connect(cluster, 0);
    for n in numbers {
        for [key, element] in jobs(*n).chain([[format!("unclaimed{n}"), "a".to_owned()]]) {
            let line = format!("LRANGE {key} 0 -1");
            await_condition(&line, || client.ask(&line) == format!("[{element}]"));
        }
    }
    client.expect(&[("LRANGE claimed1 0 -1", "[b]")]);
    await_field(cluster, 0, "held_elements", "0");
}

#[test]
fn its_held_jobs_and_unclaimed_pops_return_and_its_claimed_pop_stays_done() {
    let mut cluster = unpacked(RELEASE_BF263C0A, "holds");
    ALL.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_voters(&ALL);
    check(&cluster, &[1, 2]);
    cluster.await_same_applied();
}

#[test]
fn a_restore_of_its_backup_does_the_same() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    cltraft_exits(&cluster, &["restore", &backup()], 0);
    check(&cluster, &[1]);
}

/// Returns the workers, whose jobs stay held while their connections last.
fn take_jobs(cluster: &Cluster, n: u8) -> Vec<Resp> {
    let take = |[queue, job]: [String; 2]| {
        let mut worker = Resp::connect(cluster, 0);
        succeed(&mut worker, &format!("LPUSH {queue} {job}"));
        worker.expect(&[(&format!("BRPOP {queue} 0"), &format!("[{queue} {job}]"))]);
        worker
    };
    jobs(n).map(take).collect()
}

/// The follower reports a claimed reply only at its next tick, so the ticks are long.
#[test]
#[ignore = "writes a fixture of release bf263c0a, with its programs"]
fn written_anew() {
    assert!(!kept(RELEASE_BF263C0A, "holds").exists(), "what was stored never changes");
    let mut cluster = Cluster::stopped(3, &["--heartbeat", "500ms", "--election", "5s"]);
    ALL.iter().for_each(|node| RELEASED.start(&mut cluster, *node));
    cluster.await_voters(&ALL);
    let cltraft = |words: &[&str]| {
        let (status, _, errors) = run(&mut RELEASED.cltraft(&cluster, words));
        assert_eq!(status, Some(0), "{words:?}: {errors}");
    };
    cltraft(&["transfer", "raft-0"]);
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[
        ("HSET rq:job:id1 status queued", ":1"),
        ("HSET rq:job:id2 status queued", ":1"),
    ]);
    let mut waiters = ["claimed1", "unclaimed1", "unclaimed2"].map(|key| {
        let mut waiter = Resp::connect(&cluster, FROZEN);
        waiter.send(&["BLPOP", key, "0"]);
        waiter
    });
    await_condition("the clients to wait", || {
        Resp::connect(&cluster, FROZEN).ask("INFO").contains("blocked_clients:3\r")
    });
    cluster.await_same_applied();
    client.expect(&[("RPUSH claimed1 a b", ":2")]);
    assert_eq!(waiters[0].hear(), "[claimed1 a]");
    cluster.pause(FROZEN);
    let mut workers = Vec::new();
    for n in [1, 2] {
        client.expect(&[(&format!("RPUSH unclaimed{n} a"), ":1")]);
        workers.extend(take_jobs(&cluster, n));
        if n == 1 {
            cltraft(&["backup", &backup()]);
        }
    }
    client.expect(&[("EXISTS unclaimed1 unclaimed2", ":0")]);
    assert_eq!(cluster.info(0).expect("it runs")["held_elements"], workers.len().to_string());
    ALL.iter().for_each(|node| cluster.kill(*node));
    keep(RELEASE_BF263C0A, &cluster, "holds");
}
