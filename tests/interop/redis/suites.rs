//! The test suites of two libraries, unchanged. They expect a server on port 6379, so each runs with one
//! node in a network namespace that has only loopback.
//!
//! `SUITES_PYTHON` names an interpreter that has the packages of `suites/requirements.txt`.

use crate::support::processes::{Cluster, run};
use std::process::Command;

/// The node ends with the namespace.
const INSIDE: &str = r#"
    ip link set lo up
    "$SRVRAFT" --listen 127.0.0.1:6379 --data-dir data >&2 &
    until [ "$(redis-cli del ready 2>&1)" = 0 ]; do kill -0 $!; sleep 0.1; done
    "$@""#;

fn passes(tests: usize, arguments: &[&str]) {
    let cluster = Cluster::stopped(1, &[]);
    let directory = cluster.data_dir(0).with_file_name("");
    let python = std::env::var("SUITES_PYTHON").unwrap_or("python3".to_owned());
    let mut command = Command::new("timeout");
    command.args([
        "--signal=KILL",
        "300",
        "unshare",
        "--map-root-user",
        "--net",
        "--pid",
        "--fork",
        "--kill-child",
    ]);
    command.args([
        "sh",
        "-ec",
        INSIDE,
        "-",
        &python,
        "-m",
        "pytest",
        "-q",
        "-p",
        "no:cacheprovider",
    ]);
    command.arg("--pyargs").args(arguments).current_dir(&directory);
    let (status, report, log) = run(command.env("SRVRAFT", env!("CARGO_BIN_EXE_srvraft")));
    assert_eq!(status, Some(0), "{report}{log}");
    // A suite skips the tests that it thinks the server cannot do.
    assert!(report.contains(&format!("\n{tests} passed")), "{report}");
}

#[test]
#[ignore = "needs python3 with walrus and pytest, redis-cli, unshare with user namespaces, and ip"]
fn the_suite_of_walrus_passes() {
    passes(131, &["walrus.tests.__init__"]);
}

#[test]
#[ignore = "needs python3 with huey and pytest, redis-cli, unshare with user namespaces, and ip"]
fn the_suite_of_huey_passes() {
    let modules =
        ["huey.tests.test_storage", "huey.tests.test_helpers", "huey.tests.test_priority"];
    passes(64, &[&modules[..], &["-k", "Redis or Lock"]].concat());
}
