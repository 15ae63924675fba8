//! Celery, RQ, Sidekiq, BullMQ and Laravel with real workers, and a queue through twenty failovers.
//!
//! `QUEUES_PYTHON` names an interpreter that has the packages of `queues/requirements.txt`.

use crate::support::processes::{Cluster, STEADY, run};
use std::process::Command;

fn python(script: &str) -> Command {
    let mut command = Command::new(std::env::var("QUEUES_PYTHON").unwrap_or("python3".to_owned()));
    command.arg(format!("{}/tests/interop/redis/queues/{script}", env!("CARGO_MANIFEST_DIR")));
    command
}

/// Each run gets an empty cluster.
fn passes_at_the_leader_and_at_a_follower(script: &str) {
    for (role, offset) in [("the leader", 0), ("a follower", 1)] {
        let cluster = Cluster::start(3, &STEADY);
        let address = cluster.address((cluster.await_leader() + offset) % 3);
        let (status, output, errors) = run(python(script).env("STORE", address));
        assert_eq!(status, Some(0), "at {role}: {output}{errors}");
    }
}

#[test]
#[ignore = "needs python3 with celery"]
fn celery_runs_its_jobs() {
    passes_at_the_leader_and_at_a_follower("celery_jobs.py");
}

#[test]
#[ignore = "needs python3 with rq"]
fn rq_runs_its_jobs() {
    passes_at_the_leader_and_at_a_follower("rq_jobs.py");
}

#[test]
#[ignore = "needs python3 with redis, and sidekiq"]
fn sidekiq_runs_its_jobs() {
    passes_at_the_leader_and_at_a_follower("sidekiq_jobs.py");
}

#[test]
#[ignore = "needs python3 with bullmq"]
fn bullmq_runs_its_jobs() {
    passes_at_the_leader_and_at_a_follower("bullmq_jobs.py");
}

#[test]
#[ignore = "needs python3 with redis, and php with redis and Laravel's queue"]
fn laravel_runs_its_jobs() {
    passes_at_the_leader_and_at_a_follower("laravel_jobs.py");
}

#[test]
#[ignore = "needs python3 with bullmq, sidekiq, and php with redis and Laravel's queue"]
fn workers_that_start_on_a_full_store_run_their_jobs() {
    passes_at_the_leader_and_at_a_follower("full_store.py");
}

#[test]
#[ignore = "needs python3 with bullmq, unshare with user namespaces, and ip"]
fn no_acknowledged_job_is_lost_in_twenty_kills_and_partitions_of_the_leader() {
    let arguments = ["raftkv", env!("CARGO_BIN_EXE_srvraft"), "--faults", "20"];
    let (status, report, errors) = run(python("failover").args(arguments));
    assert_eq!(status, Some(0), "{report}{errors}");
    println!("{report}");
}

fn runs_each_job_once_after_an_undo(library: &str) {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let servers: Vec<_> = (0..3).map(|node| cluster.address(node)).collect();
    let mut script = python("undo_jobs.py");
    script
        .arg(library)
        .env("CLTRAFT", env!("CARGO_BIN_EXE_cltraft"))
        .env("SERVERS", servers.join(","));
    script
        .env("STORE", &servers[(leader + 1) % 3])
        .env("LEADER_PID", cluster.process_id(leader).to_string());
    let (status, report, errors) = run(&mut script);
    assert_eq!(status, Some(0), "{report}{errors}");
    println!("{report}");
}

#[test]
#[ignore = "needs python3 with bullmq and celery, and sidekiq"]
fn sidekiq_runs_each_job_once_after_a_flush_and_its_interrupted_undo() {
    runs_each_job_once_after_an_undo("sidekiq");
}

#[test]
#[ignore = "needs python3 with bullmq and celery"]
fn celery_runs_each_job_once_after_a_flush_and_its_interrupted_undo() {
    runs_each_job_once_after_an_undo("celery");
}

#[test]
#[ignore = "needs python3 with bullmq and celery"]
fn bullmq_runs_each_job_once_after_a_flush_and_its_interrupted_undo() {
    runs_each_job_once_after_an_undo("bullmq");
}

fn loses_no_popped_job(library: &str) {
    let arguments =
        ["raftkv", env!("CARGO_BIN_EXE_srvraft"), "--faults", "4", "--library", library];
    let (status, report, errors) = run(python("failover").args(arguments));
    assert_eq!(status, Some(0), "{report}{errors}");
    println!("{report}");
}

#[test]
#[ignore = "needs sidekiq, unshare with user namespaces, and ip"]
fn sidekiq_loses_no_job_in_kills_and_partitions_of_the_leader() {
    loses_no_popped_job("sidekiq");
}

#[test]
#[ignore = "needs python3 with celery, rq and huey, unshare with user namespaces, and ip"]
fn celery_loses_no_job_in_kills_and_partitions_of_the_leader() {
    loses_no_popped_job("celery");
}

#[test]
#[ignore = "needs python3 with celery, rq and huey, unshare with user namespaces, and ip"]
fn huey_loses_no_job_in_kills_and_partitions_of_the_leader() {
    loses_no_popped_job("huey");
}
