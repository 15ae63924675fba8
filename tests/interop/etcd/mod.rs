//! raftkv beside a real etcd. The tests with etcd's clients are in `tests/e2e/etcd`.

mod alerts;
mod import;

use crate::support::processes::{Cluster, STEADY, run};
use std::process::Command;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/etcd");

/// Each side has one member, because answers name theirs. The seed is fixed, so that a failure is
/// the fault of the change under test.
#[test]
#[ignore = "needs etcd, etcdctl and python3"]
fn etcd_gives_the_same_answers() {
    let cluster = Cluster::start(1, &STEADY);
    let node = cluster.address(cluster.await_leader());
    let (status, output, errors) = run(Command::new("python3")
        .current_dir(DIRECTORY)
        .args(["with_etcd.py", "1", "python3", "etcd_side_by_side.py"])
        .args([&node, "{endpoints}", "1000", "1"]));
    assert_eq!(status, Some(0), "{output}{errors}");
}

#[test]
#[ignore = "needs PostgreSQL, and Python with patroni and redis"]
fn patroni_and_redis_py_go_on_while_a_cluster_with_users_gets_tls() {
    let python = std::env::var("ETCD_PYTHON").unwrap_or("python3".to_owned());
    let (status, output, errors) = run(Command::new(python).current_dir(DIRECTORY).args([
        "tls_rollout.py",
        env!("CARGO_BIN_EXE_srvraft"),
        env!("CARGO_BIN_EXE_cltraft"),
    ]));
    assert_eq!(status, Some(0), "{output}{errors}");
}
