//! Libraries that share one connection, behind a balancer, with a delay between the nodes and a killed
//! leader.
//!
//! `BALANCED_PYTHON` names an interpreter that has the packages of `balanced/requirements.txt`.

use crate::support::processes::run;
use std::process::Command;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/redis/balanced");

fn python() -> String {
    std::env::var("BALANCED_PYTHON").unwrap_or("python3".to_owned())
}

/// Valkey is the control: a failure there is one of the client.
fn passes_on_valkey_and_on_raftkv(interpreter: &str, client: &str) {
    let valkey = std::env::var("VALKEY_SERVER").unwrap_or("valkey-server".to_owned());
    for store in [["valkey", valkey.as_str()], ["raftkv", env!("CARGO_BIN_EXE_srvraft")]] {
        let mut command = Command::new(python());
        command.arg(format!("{DIRECTORY}/run.py")).args(store);
        command.arg(interpreter).arg(format!("{DIRECTORY}/{client}"));
        // Only Debian's own build of Node.js looks for Debian's packages.
        let (status, report, errors) = run(command.env("NODE_PATH", "/usr/share/nodejs"));
        assert_eq!(status, Some(0), "on {}: {report}{errors}", store[0]);
        println!("on {}: {report}", store[0]);
    }
}

#[test]
#[ignore = "needs python3, Valkey, and node with node-redis"]
fn node_redis_loses_no_write_and_no_message_when_the_leader_dies() {
    passes_on_valkey_and_on_raftkv("node", "node_redis.js");
}

#[test]
#[ignore = "needs Valkey, and python3 with valkey-glide"]
fn valkey_glide_loses_no_write_and_no_message_when_the_leader_dies() {
    passes_on_valkey_and_on_raftkv(&python(), "valkey_glide.py");
}
