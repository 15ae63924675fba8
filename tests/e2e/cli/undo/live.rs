//! An undo beside clients, through crashes, and from each source.

use super::{command, exits, last_index, listed_undo, send, single_node, words};
use crate::support::processes::archiver::{Archive, Archiver};
use crate::support::processes::http::metrics;
use crate::support::processes::{Cluster, QUICK, await_condition};
use crate::support::resp::Resp;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

const SHORT_LOG: [&str; 4] = ["--snapshot-log-bytes", "64KiB", "--segment-bytes", "64KiB"];

/// Ends the application's loop, even if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Promise: `cltraft undo` brings back what was lost once, and loses no later write, also through
/// crashes.
#[test]
fn two_undos_at_once_lose_no_write_and_no_logout_of_a_busy_application() {
    const SESSIONS: usize = 3000;
    let (cluster, mut client) = single_node(&[]);
    send(
        &mut client,
        (0..SESSIONS).flat_map(|n| [format!("SET s:{n} v"), format!("HSET all {n} v")]),
    );
    send(
        &mut client,
        (0..SESSIONS).flat_map(|n| [format!("LPUSH jobs old{n}"), "INCR count".to_owned()]),
    );
    send(&mut client, ["FLUSHALL"]);
    let (undo, is_done) = (format!("undo {} --yes", last_index(&cluster)), AtomicBool::new(false));
    let (rounds, mut jobs) = thread::scope(|scope| {
        let application = scope.spawn(|| {
            let (mut rounds, mut popped) = (0, Vec::new());
            while !is_done.load(Ordering::Relaxed) && rounds < SESSIONS {
                let session = rounds * 7 % SESSIONS;
                let (push, logout) =
                    (format!("LPUSH jobs new{rounds}"), format!("DEL s:{session}"));
                send(&mut client, [&push, "INCR count", &logout, &format!("HDEL all {session}")]);
                popped.extend((rounds % 2 == 1).then(|| client.ask("RPOP jobs")));
                rounds += 1;
            }
            (rounds, popped)
        });
        let stop = Stop(&is_done);
        let other = scope.spawn(|| exits(0, &cluster, &undo));
        exits(0, &cluster, &undo);
        other.join().unwrap();
        drop(stop);
        application.join().unwrap()
    });
    jobs.extend(words(&client.ask("LRANGE jobs 0 -1")));
    let old = (0..SESSIONS).map(|n| format!("old{n}"));
    let mut pushed: Vec<_> = old.chain((0..rounds).map(|n| format!("new{n}"))).collect();
    jobs.sort();
    pushed.sort();
    assert!(jobs == pushed, "{} jobs of {}", jobs.len(), pushed.len());
    assert_eq!(client.ask("GET count"), (SESSIONS + rounds).to_string());
    assert_eq!(words(&client.ask("KEYS s:*")).len(), SESSIONS - rounds);
    assert_eq!(client.ask("HLEN all"), format!(":{}", SESSIONS - rounds));
}

/// Promise: `cltraft undo` brings back what was lost once, and loses no later write, also through
/// crashes.
#[test]
fn an_undo_goes_on_after_its_own_crash_and_through_that_of_the_leader() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let follower = (leader + 1) % 3;
    let mut client = Resp::connect(&cluster, follower);
    // Each step takes one job.
    let job = |n: usize| format!("{n}{}", "x".repeat(140_000));
    (0..60).for_each(|n| send(&mut client, [format!("RPUSH jobs {}", job(n))]));
    send(&mut client, ["FLUSHALL", "RPUSH jobs new"]);
    let undo = listed_undo(&cluster, "FLUSHALL") + " --yes";
    let start =
        |cluster: &Cluster| Archiver(command(cluster, &undo).stdin(Stdio::null()).spawn().unwrap());
    let await_jobs = |client: &mut Resp, count: usize| {
        await_condition("a part of the jobs", || {
            client.ask("LLEN jobs")[1..].parse().is_ok_and(|jobs: usize| jobs > count)
        });
    };
    let first = start(&cluster);
    await_jobs(&mut client, 2);
    drop(first);
    let mut second = start(&cluster);
    await_jobs(&mut client, 20);
    let leader = cluster.await_leader();
    cluster.kill(leader);
    assert!(second.0.wait().unwrap().success());
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    let expected: Vec<_> = (0..60).map(job).chain(["new".to_owned()]).collect();
    assert!(words(&client.ask("LRANGE jobs 0 -1")) == expected, "{}", client.ask("LLEN jobs"));
}

fn bury_under_snapshots(client: &mut Resp) {
    let long = format!("SET later {}", "x".repeat(50_000));
    (0..10).for_each(|_| send(client, [&long, "SAVE"]));
}

#[test]
fn a_node_serves_its_undo_files_after_a_restart_and_counts_no_archiver() {
    let (mut cluster, mut client) = single_node(&SHORT_LOG);
    bury_under_snapshots(&mut client);
    send(&mut client, ["RPUSH l x y", "SAVE", "FLUSHALL"]);
    bury_under_snapshots(&mut client);
    cluster.kill(0);
    cluster.start_node(0);
    cluster.await_leader();
    exits(0, &cluster, &(listed_undo(&cluster, "FLUSHALL") + " --match l --yes"));
    Resp::connect(&cluster, 0).expect(&[("LRANGE l 0 -1", "[x y]")]);
    let of_archive = metrics(&cluster, 0).into_iter().filter(|(name, _)| name.contains("archive"));
    assert_eq!(of_archive.filter(|(_, value)| *value != 0.0).collect::<Vec<_>>(), []);
}

#[test]
fn an_archive_reaches_further_back_than_the_nodes_but_not_into_another_cluster() {
    let (cluster, mut client) = single_node(&[&SHORT_LOG[..], &["--undo-time", "0"]].concat());
    let archive = Archive::beside(&cluster);
    let _archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    send(&mut client, ["RPUSH l x y", "FLUSHALL"]);
    let undo = format!("undo {} --yes", last_index(&cluster));
    archive.await_complete(&cluster);
    let long = format!("SET later {}", "x".repeat(50_000));
    for _ in 0..2 {
        send(&mut client, [&long, &long, &long]);
        archive.await_complete(&cluster);
        send(&mut client, ["SAVE"]);
    }
    send(&mut client, ["RPUSH l z"]);
    exits(3, &cluster, &undo);
    let listed = exits(0, &cluster, &format!("undo --source {}", archive.place));
    let listed_undo = undo.replace("--yes", &format!("--source '{}'", archive.place));
    assert!(listed.contains(&listed_undo), "{listed}");
    let undo = format!("{undo} --source {}", archive.place);
    exits(0, &cluster, &undo);
    client.expect(&[("LRANGE l 0 -1", "[x y z]")]);

    let (other, mut client) = single_node(&[]);
    send(&mut client, ["SET a 1"; 30]);
    exits(3, &other, &undo);
}

#[test]
fn an_undo_needs_the_rights_of_backup_and_restore() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, ["SET a 1", "FLUSHALL"]);
    let undo = format!("undo {} --yes", last_index(&cluster));
    for (user, rules, status) in
        [("app", "+@read +@write", 3), ("reader", "+backup", 3), ("admin", "+@all", 0)]
    {
        send(&mut client, [format!("ACL SETUSER {user} on >a-long-enough-password ~* {rules}")]);
        let mut command = command(&cluster, &format!("{undo} --user {user}"));
        let exit = command.env("RAFTKV_PASSWORD", "a-long-enough-password").output().unwrap();
        assert_eq!(
            exit.status.code(),
            Some(status),
            "{user}: {}",
            String::from_utf8_lossy(&exit.stderr)
        );
        client.expect(&[("EXISTS a", if status == 0 { ":1" } else { ":0" })]);
    }
}

#[test]
fn an_undo_that_would_fill_the_store_is_refused_unless_a_cache_gives_way() {
    let (cluster, mut client) = single_node(&["--store-bytes-max", "4MiB", "--evictable", "1"]);
    let fill = |prefix: &'static str, keys| {
        (0..keys).map(move |n| format!("SET {prefix}{n} {}", "x".repeat(2000)))
    };
    send(&mut client, fill("order", 1000));
    send(&mut client, ["FLUSHDB"]);
    let undo = format!("undo {} --yes", last_index(&cluster));
    send(&mut client, fill("filler", 1500));
    exits(3, &cluster, &undo);
    client.expect(&[("DBSIZE", ":1500")]);
    send(&mut client, (0..1500).map(|n| format!("DEL filler{n}")));
    send(&mut client, ["SELECT 1"]);
    for line in fill("page", 2500) {
        client.ask(&line);
    }
    exits(0, &cluster, &undo);
    client.expect(&[("SELECT 0", "+OK"), ("DBSIZE", ":1000")]);
}

#[test]
fn a_waiting_worker_gets_a_job_that_comes_back() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, ["LPUSH jobs a b", "FLUSHALL"]);
    let undo = format!("undo {} --yes", last_index(&cluster));
    let mut worker = Resp::connect(&cluster, 0);
    worker.send(&["BRPOP", "jobs", "0"]);
    await_condition("the worker waits", || {
        client.ask("INFO clients").contains("blocked_clients:1")
    });
    exits(0, &cluster, &undo);
    assert_eq!(worker.hear(), "[jobs a]");
}
