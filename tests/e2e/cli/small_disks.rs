//! A node whose directory is a small tmpfs.

use super::redis_settings::{client, path};
use crate::support::processes::{Cluster, run, skip_outside_ci};
use std::process::Command;

pub(super) fn unshare(script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-c", script]);
    command
}

/// The empty file gives the node Redis's defaults, and the directory has it keep a log in any case.
fn cache_on_tmpfs(cluster: &Cluster, size: &str, save: &str) -> Command {
    let mut command = unshare(&format!(
        "mount -t tmpfs -o size={size} tmpfs \"$1\" && mkdir \"$1/raftkv\" && \
         exec \"$0\" /dev/null --dir \"$1\" \
         --bind 127.0.0.1 --port \"$2\" --save '{save}' --maxmemory 64mb \
         --maxmemory-policy allkeys-lru"
    ));
    command.arg(env!("CARGO_BIN_EXE_srvraft")).arg(path(cluster, "")).arg(cluster.port(0));
    command
}

#[test]
#[ignore = "needs unshare with user namespaces"]
fn snapshots_keep_up_with_pipelines_of_megabytes() {
    if run(&mut unshare("true")).0 != Some(0) {
        return skip_outside_ci("no mount namespace can be made");
    }
    let mut cluster = Cluster::stopped(1, &[]);
    cluster.start_command(0, cache_on_tmpfs(&cluster, "64m", ""));
    let (mut client, page) = (client(&cluster), "p".repeat(50_000));
    for round in 0..40 {
        let lines: Vec<_> = (0..60).map(|number| format!("SET {round}:{number} {page}")).collect();
        let replies = client.pipeline(&Vec::from_iter(lines.iter().map(String::as_str)));
        assert_eq!(replies, ["+OK"; 60], "round {round}");
    }
}

#[test]
#[ignore = "needs unshare with user namespaces"]
fn a_cache_evicts_to_fit_its_disk_and_a_tiny_disk_ends_the_start() {
    if run(&mut unshare("true")).0 != Some(0) {
        return skip_outside_ci("no mount namespace can be made");
    }
    let mut cluster = Cluster::stopped(1, &[]);
    let (status, _, error) = run(&mut cache_on_tmpfs(&cluster, "4m", ""));
    assert!(status == Some(1) && error.contains("has 4 MiB, but a node needs 8 MiB"), "{error}");

    cluster.start_command(0, cache_on_tmpfs(&cluster, "16m", ""));
    let (mut client, page) = (client(&cluster), "p".repeat(20_000));
    for number in 0..2500 {
        assert_eq!(client.ask(&format!("SET page:{number} {page}")), "+OK", "page {number}");
    }
    let pages: usize = client.ask("DBSIZE")[1..].parse().unwrap();
    assert!((150..=220).contains(&pages), "{pages}");
    assert!(cluster.log(0).contains("has 16 MiB, so eviction begins at 4 MiB"));

    cluster.kill(0);
    cluster.start_command(0, cache_on_tmpfs(&cluster, "24m", "60 1"));
    cluster.await_log(0, "has 24 MiB, so eviction begins at 4 MiB");
}

#[test]
#[ignore = "needs unshare with user namespaces"]
fn saves_get_the_space_of_older_snapshots() {
    if run(&mut unshare("true")).0 != Some(0) {
        return skip_outside_ci("no mount namespace can be made");
    }
    let mut cluster = Cluster::stopped(1, &[]);
    let mut node = unshare(
        "mount -t tmpfs -o size=64m tmpfs \"$1\" && exec \"$0\" /dev/null --dir \"$1\" \
         --bind 127.0.0.1 --port \"$2\" --appendonly yes --rdbcompression no",
    );
    node.arg(env!("CARGO_BIN_EXE_srvraft")).arg(path(&cluster, "")).arg(cluster.port(0));
    cluster.start_command(0, node);
    let (mut client, page) = (client(&cluster), "p".repeat(50_000));
    for round in 0..4 {
        for number in 0..200 {
            assert_eq!(client.ask(&format!("SET page:{number} {page}")), "+OK", "round {round}");
        }
        assert_eq!(client.ask("SAVE"), "+OK", "round {round}");
    }
}
