//! Backups and restores of collections and further databases.

use crate::support::processes::{Cluster, STEADY, cltraft_exits};
use crate::support::redis_data::{KEYS, contents, succeed, write_all_types};
use crate::support::resp::Resp;

fn started() -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    // A node closes a connection that stays silent from its beginning.
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("PING", "+PONG")]);
    (cluster, client)
}

/// Returns the file.
fn back_up(cluster: &Cluster, keys: usize) -> String {
    let file = cluster.data_dir(0).with_extension("backup").to_str().expect("text").to_owned();
    assert!(cltraft_exits(cluster, &["backup", &file], 0).contains(&format!(": {keys} keys")));
    file
}

fn digest(cluster: &Cluster) -> (u64, u64) {
    cluster.client().digest().map(|it| (it.keys, it.digest)).expect("it answers")
}

/// Promise: `restore --replace` leaves exactly the backup, and clients wait until it has.
#[test]
fn every_form_of_a_restore_brings_all_types_and_databases() {
    let ((source, mut original), (mut cluster, mut client)) = (started(), started());
    write_all_types(&mut original, "", 1100, true);
    let file = back_up(&source, KEYS);
    let said = cltraft_exits(&cluster, &["restore", &file], 0);
    assert!(
        said.contains(&format!("{KEYS} keys restored")) && said.ends_with("the same\n"),
        "{said}"
    );
    assert_eq!(contents(&mut client, true), contents(&mut original, true));

    let changes = ["DEL list string", "SET list x", "SADD string x", "SELECT 15", "LPOP list"];
    for line in changes.into_iter().chain(["SELECT 9", "SADD other x"]) {
        succeed(&mut client, line);
    }
    assert!(cltraft_exits(&cluster, &["restore", &file], 3).contains("--replace"));
    cltraft_exits(&cluster, &["restore", "--merge", &file], 0);
    client.expect(&[("DEL other", ":1")]);
    assert_eq!(digest(&cluster), digest(&source));

    client.expect(&[("SADD other x", ":1")]);
    assert!(cltraft_exits(&cluster, &["restore", "--replace", &file], 0).ends_with("the same\n"));
    cluster.kill(0);
    cluster.start_node(0);
    assert_eq!(digest(&cluster), digest(&source));
    cluster.client().remove_all().expect("it answers");
    assert_eq!(digest(&cluster), (0, 0));

    let mut first = Cluster::stopped(1, &STEADY);
    let directory = first.data_dir(0);
    let words =
        ["restore", "--data-dir", directory.to_str().expect("text"), "--name", "raft-0", &file];
    assert!(cltraft_exits(&first, &words, 0).contains(&format!("its {KEYS} keys")));
    first.start_node(0);
    assert_eq!(digest(&first), digest(&source));
}

#[test]
fn a_key_of_a_million_elements_and_an_entry_as_long_as_a_request_are_restored() {
    let ((source, mut client), (cluster, _)) = (started(), started());
    let (push, long) = (format!("RPUSH list{}", " x".repeat(50_000)), "x".repeat(1536 * 1024));
    (0..20).for_each(|_| drop(succeed(&mut client, &push)));
    client.expect(&[("LLEN list", ":1000000")]);
    succeed(&mut client, &format!("XADD stream * {long} {long}"));
    succeed(&mut client, &format!("ZADD zset 1 {long}"));
    succeed(&mut client, &format!("HSET hash {long} {long}"));
    assert!(cltraft_exits(&cluster, &["restore", &back_up(&source, 4)], 0).ends_with("the same\n"));
}
