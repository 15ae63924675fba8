//! redis-py against a real cluster, with RESP2 and RESP3, with and without hiredis, while a leader dies.
//!
//! It needs python3 with the packages `redis` and `hiredis`, which `cargo test` does not. `PYTHON`
//! names another interpreter, and `OLD_REDIS_PYTHON` one with the packages of `old/requirements.txt`.

use crate::support::processes::redis::{killing_the_leader, sentinel_client_survives_the_leader};
use crate::support::processes::{Cluster, QUICK, STEADY, await_condition, free_ports, run};
use crate::support::resp::Resp;
use crate::support::valkey::Valkey;
use std::process::Command;

/// The values of `REDIS_PARSER`, which `redis_setup.py` reads.
const PARSERS: [&str; 2] = ["python", "hiredis"];

fn python() -> Command {
    python_with("redis_py.py")
}

fn python_with(script: &str) -> Command {
    let mut command = Command::new(std::env::var("PYTHON").unwrap_or("python3".to_string()));
    command.arg(format!("{}/tests/interop/redis/{script}", env!("CARGO_MANIFEST_DIR")));
    command
}

#[test]
#[ignore = "needs python3 with redis"]
fn its_calls_are_answered_as_it_expects_at_every_node() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    for node in 0..3 {
        for parser in PARSERS {
            let (status, _, errors) =
                run(python().env("REDIS_PARSER", parser).args(["calls", &cluster.port(node)]));
            assert_eq!(status, Some(0), "node {node}, parser {parser}: {errors}");
        }
    }
}

/// The library repeats commands that were not done. No acknowledged increment is lost, and none happens
/// twice.
#[test]
#[ignore = "needs python3 with redis"]
fn its_increments_are_neither_lost_nor_doubled_when_the_leader_dies() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let mut client = python();
    client.args(["count", &cluster.port((leader + 1) % 3), "4"]);
    let counts = killing_the_leader(&mut cluster, leader, &mut client);
    let counts: Vec<u64> =
        counts.split_whitespace().map(|n| n.parse().expect("a number")).collect();
    let [acknowledged, unknown, counter] = counts[..] else { panic!("{counts:?}") };
    assert!(acknowledged > 0 && counter >= acknowledged, "an increment is lost: {counts:?}");
    assert!(counter <= acknowledged + unknown, "an increment was done twice: {counts:?}");
    println!("acknowledged {acknowledged}, unknown {unknown}, counter {counter}");
}

/// The next test has them at a follower.
#[test]
#[ignore = "needs python3 with the libraries"]
fn libraries_that_lock_limit_and_cache_work_at_the_leader() {
    let cluster = Cluster::start(3, &QUICK);
    let port = cluster.port(cluster.await_leader());
    for parser in PARSERS {
        let mut client = python_with("redis_libraries.py");
        let (status, done, errors) = run(client.env("REDIS_PARSER", parser).args(["calls", &port]));
        assert_eq!(status, Some(0), "parser {parser}, after {done}: {errors}");
    }
}

/// What fails meanwhile is not done, or may be: the library says so. Afterwards it works again.
#[test]
#[ignore = "needs python3 with the libraries"]
fn libraries_survive_the_death_of_the_leader_and_a_lock_never_has_two() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let ports: Vec<String> = (1..=3).map(|after| cluster.port((leader + after) % 3)).collect();
    let mut client = python_with("redis_libraries.py");
    client.args(["killed", &ports.join(",")]);
    let said = killing_the_leader(&mut cluster, leader, &mut client);
    let (counts, libraries) = said.split_once('\n').expect("it counts the sections");
    let counts: Vec<u64> = counts.split(' ').map(|n| n.parse().expect("a number")).collect();
    let [done, counter, crowded] = counts[..] else { panic!("{said}") };
    // The outcome of the last write at the dead leader may be unknown.
    assert!(done > 20 && (done..=done + 3).contains(&counter) && crowded == 0, "{said}");
    assert!(libraries.lines().all(|library| library.ends_with("the last one done")), "{said}");
    println!("{said}");
}

/// The library asks every node as a sentinel, connects to the leader, and finds the next one.
#[test]
#[ignore = "needs python3 with redis"]
fn its_sentinel_client_writes_through_the_death_of_the_leader() {
    let mut client = python();
    client.arg("sentinel");
    sentinel_client_survives_the_leader(client);
}

/// The sequences go to each node in turn. `differential/leeway.py` says what may differ. The run ends
/// with the named fields of `differential/fields.py`.
#[test]
#[ignore = "needs python3 and Redis 8"]
fn random_commands_of_every_type_get_the_replies_of_redis() {
    let (cluster, redis) = (Cluster::start(3, &STEADY), Valkey::start_redis());
    cluster.await_leader();
    let nodes: Vec<String> = (0..3).map(|node| cluster.address(node)).collect();
    let mut client = python_with("differential");
    let (status, report, errors) = run(client.args([nodes.join(","), redis.address()]));
    assert_eq!(status, Some(0), "{report}{errors}");
}

#[test]
#[ignore = "needs python3 and Redis 8"]
fn cluster_mode_and_the_sentinel_port_have_the_fields_of_redis() {
    let mut cluster = Cluster::stopped(2, &[&STEADY[..], &["--cluster-enabled", "yes"]].concat());
    let ports: Vec<String> = free_ports(3).iter().map(u16::to_string).collect();
    for (node, port) in ports[..2].iter().enumerate() {
        let mut command = cluster.command(node);
        command.args(["--sentinel-port", port]);
        cluster.start_command(node, command);
    }
    let leader = cluster.await_voters(&[0, 1]);
    let start = |name: &str, settings: String, flags: &[&str]| {
        let directory = cluster.log_path(0).with_file_name(name);
        std::fs::create_dir(&directory).expect("the directory is the test's own");
        std::fs::write(directory.join("redis.conf"), settings).expect("the same");
        let mut command =
            Command::new(std::env::var("REDIS_SERVER").unwrap_or("redis-server".into()));
        command.arg("redis.conf").current_dir(directory);
        Valkey::start_command(command, flags)
    };
    let shard = start("shard", format!("cluster-enabled yes\ncluster-port {}\n", ports[2]), &[]);
    Resp::over(shard.connect()).expect(&[("CLUSTER ADDSLOTSRANGE 0 16383", "+OK")]);
    // One Redis stands for the master, its replica and the other sentinel.
    let watched = Valkey::start_redis();
    let (at, id) = (watched.address().replace(':', " "), "a".repeat(40));
    let settings = format!(
        "sentinel monitor mymaster {at} 2\nsentinel known-replica mymaster {at}\n\
         sentinel known-sentinel mymaster {at} {id}\nsentinel down-after-milliseconds mymaster 600000\n"
    );
    let sentinel = start("sentinel", settings, &["--sentinel"]);
    let sentinel_port = format!("127.0.0.1:{}", ports[leader]);
    for (ours, theirs) in [(cluster.address(leader), shard), (sentinel_port, sentinel)] {
        let mut client = python_with("differential");
        let (status, report, errors) = run(client.args([&ours, &theirs.address(), "--seeds", "0"]));
        assert_eq!(status, Some(0), "{report}{errors}");
    }
}

#[test]
#[ignore = "needs python3 and Redis 8"]
fn while_nothing_fails_jobs_are_taken_as_from_redis() {
    let (cluster, redis) = (Cluster::start(3, &STEADY), Valkey::start_redis());
    cluster.await_voters(&[0, 1, 2]);
    let nodes: Vec<String> = (0..3).map(|node| cluster.address(node)).collect();
    let mut client = python_with("differential/jobs.py");
    let (status, report, errors) = run(client.args([nodes.join(","), redis.address()]));
    assert_eq!(status, Some(0), "{report}{errors}");
}

#[test]
#[ignore = "needs python3 and Redis 8"]
fn transactions_and_scripts_take_every_command_that_redis_takes_there() {
    let (cluster, redis) = (Cluster::start(3, &STEADY), Valkey::start_redis());
    let follower = (cluster.await_voters(&[0, 1, 2]) + 1) % 3;
    let mut client = python_with("nesting.py");
    let (status, report, errors) = run(client.args([cluster.address(follower), redis.address()]));
    assert_eq!(status, Some(0), "{report}{errors}");
}

#[test]
#[ignore = "needs python3 with redis 3"]
fn version_3_reads_info_at_every_port_of_healthy_and_unhealthy_nodes() {
    let mut cluster = Cluster::stopped(2, &STEADY);
    let ports: Vec<String> = free_ports(4).iter().map(u16::to_string).collect();
    for node in 0..2 {
        let mut command = cluster.command(node);
        command.args(["--standalone-port", &ports[node], "--sentinel-port", &ports[2 + node]]);
        cluster.start_command(node, command);
    }
    let read_info = |cluster: &Cluster, node: usize| {
        let mut client =
            Command::new(std::env::var("OLD_REDIS_PYTHON").unwrap_or("python3".into()));
        client.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/redis/old/info.py"));
        let (status, _, errors) =
            run(client.args([&cluster.port(node), &ports[node], &ports[2 + node]]));
        assert_eq!(status, Some(0), "node {node}: {errors}");
    };
    cluster.await_voters(&[0, 1]);
    for node in 0..2 {
        Resp::connect(&cluster, node).expect(&[("SET a 1", "+OK"), ("GET a", "1")]);
        read_info(&cluster, node);
    }
    cluster.kill(1);
    await_condition("a problem", || cluster.info(0).is_some_and(|it| it.contains_key("problem_0")));
    read_info(&cluster, 0);
}
