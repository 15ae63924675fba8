//! The steps of "From one node to three" in docs/guides/operations.md, after each kind of start.

use super::redis_settings::client_of;
use crate::support::processes::{Cluster, await_condition};
use std::fs;
use std::os::unix::process::CommandExt;
use std::process::Command;

const CONF: &str = "dir store\ndbfilename shop.rdb\nappendonly yes\n";

fn command(cluster: &Cluster, node: usize, program: &str, words: &[&str]) -> Command {
    let dir = cluster.data_dir(node);
    fs::create_dir_all(dir.join("store")).unwrap();
    fs::write(dir.join("redis.conf"), CONF).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    command.arg0(program).env_clear().current_dir(dir).args(words);
    command.args(["--bind", "127.0.0.1", "--port", &cluster.port(node), "--http", "127.0.0.1:0"]);
    command
}

/// Promise: A single node that keeps its command keeps its data when it grows.
#[test]
fn a_single_node_grows_by_its_own_command_with_a_name_and_peers() {
    for (program, words) in [
        ("srvraft", &[][..]),
        ("srvraft", &["--dir", "store"]),
        ("srvraft", &["redis.conf"]),
        ("redis-server", &[]),
        ("redis-server", &["--save", ""]),
    ] {
        let mut cluster = Cluster::stopped(3, &[]);
        let peers = [0, 1, 2].map(|it| format!("raft-{it}={}", cluster.address(it))).join(",");
        cluster.start_command(0, command(&cluster, 0, program, words));
        client_of(&cluster, 0).expect(&[("SET order paid", "+OK")]);
        if words.contains(&"--save") {
            // After a first save, the password leaves files beside the list of saves.
            let mut operator = client_of(&cluster, 0);
            operator.expect(&[("SAVE", "+OK"), ("CONFIG SET requirepass secret", "+OK")]);
            operator.send_line("SHUTDOWN SAVE");
            assert!(cluster.await_exit(0).success());
            let mut too_early = command(&cluster, 0, program, words);
            too_early.env("RAFTKV_NAME", "raft-0").env("RAFTKV_PEERS", &peers);
            cluster.start_command(0, too_early);
            assert_eq!(cluster.await_exit(0).code(), Some(1));
            assert!(cluster.log(0).contains("start raft-0 once without peers"));
            cluster.start_command(0, command(&cluster, 0, program, words));
            client_of(&cluster, 0).expect(&[("DBSIZE", ":1")]);
        }
        assert!(cluster.terminate(0).success());

        let secret = cluster.data_dir(0).with_extension("secret");
        fs::write(&secret, "0123456789abcdef".repeat(4)).unwrap();
        for node in [1, 2, 0] {
            let mut grown = command(&cluster, node, program, words);
            grown.env("RAFTKV_NAME", format!("raft-{node}")).env("RAFTKV_PEERS", &peers);
            grown.env("RAFTKV_REQUIREPASS", "secret").env("RAFTKV_CLUSTER_SECRET_FILE", &secret);
            cluster.start_command(node, grown);
        }
        for node in 0..3 {
            await_condition(&format!("the data of {program} {words:?}"), || {
                client_of(&cluster, node).pipeline(&["AUTH secret", "GET order"]) == ["+OK", "paid"]
            });
        }
    }
}
