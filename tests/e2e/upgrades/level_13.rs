//! What a single node of release bf263c0a has left: the file `tried-password`, a level that is held below
//! the floor, and a copy of `appendonlydir`.

use super::folders::kept;
use super::packed::{pack, unpack};
use super::{RELEASE_BF263C0A, Version, await_field};
use crate::cli::takeover::RedisDir;
use crate::support::processes::{Cluster, STEADY, await_condition};
use crate::support::redis_data::succeed;
use crate::support::resp::Resp;
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};

const RELEASED: Version = Version::Released(RELEASE_BF263C0A);
const APPEND_ONLY: [&str; 4] = ["--appendonly", "yes", "--databases", "32"];

fn fixture(name: &str) -> PathBuf {
    kept(RELEASE_BF263C0A, name)
}

fn keep(directory: &Path, name: &str) {
    assert!(!fixture(name).exists(), "what was stored never changes");
    pack(directory, &fixture(name));
}

fn unpacked(name: &str) -> Cluster {
    let cluster = Cluster::stopped(1, &STEADY);
    unpack(&fixture(name), &cluster.data_dir(0));
    cluster
}

/// Waits until the node serves a client with this password.
fn logged_in(cluster: &Cluster, password: &str) -> Resp {
    let login = format!("AUTH {password}");
    await_condition(&login, || {
        TcpStream::connect(cluster.address(0)).is_ok_and(|it| Resp::over(it).ask(&login) == "+OK")
    });
    let mut client = Resp::connect(cluster, 0);
    client.expect(&[(&login, "+OK")]);
    client
}

fn released_node() -> (Cluster, Resp) {
    let mut cluster = Cluster::stopped(1, &STEADY);
    RELEASED.start(&mut cluster, 0);
    let client = Resp::connect(&cluster, cluster.await_leader());
    (cluster, client)
}

#[test]
fn a_start_ends_the_tried_password_that_the_file_names() {
    for (has_file, right, wrong) in [(true, "before", "tried"), (false, "tried", "before")] {
        let mut cluster = unpacked("tried-password");
        if !has_file {
            fs::remove_file(cluster.data_dir(0).join("tried-password")).expect("it was written");
        }
        cluster.start_node(0);
        let mut client = logged_in(&cluster, right);
        client.expect(&[("GET colour", "blue")]);
        assert!(client.ask(&format!("AUTH {wrong}")).starts_with("-WRONGPASS"));
    }
}

#[test]
#[ignore = "writes a fixture of release bf263c0a, with its programs"]
fn tried_password_written_anew() {
    let (mut cluster, mut client) = released_node();
    client.expect(&[("SET colour blue", "+OK"), ("ACL SETUSER default >before", "+OK")]);
    logged_in(&cluster, "before").expect(&[("CONFIG SET requirepass tried", "+OK")]);
    cluster.kill(0);
    keep(&cluster.data_dir(0), "tried-password");
}

#[test]
fn a_level_that_was_held_below_the_floor_is_held_at_the_floor() {
    let mut cluster = unpacked("held-at-12");
    cluster.start_node(0);
    let mut client = logged_in(&cluster, "secret");
    client.expect(&[("RPUSH levels 13", ":3"), ("LRANGE levels 0 -1", "[13 12 13]")]);
    assert!(client.ask("INFO").contains("feature_level_agreed:13\r"));
}

#[test]
#[ignore = "writes a fixture of release bf263c0a, with its programs"]
fn held_level_written_anew() {
    let (mut cluster, mut client) = released_node();
    client.expect(&[("RPUSH levels 13", ":1"), ("RAFT LEVEL 12", "+OK")]);
    await_field(&cluster, 0, "feature_level", "12");
    client.expect(&[("RPUSH levels 12", ":2"), ("ACL SETUSER default >secret", "+OK")]);
    assert!(cluster.terminate(0).success());
    keep(&cluster.data_dir(0), "held-at-12");
}

/// The base and the journal's snapshot have the keys with `saved`, and only its entries have the others.
#[test]
fn a_copy_of_the_append_only_files_is_taken_over_with_its_journal() {
    let mut dir = RedisDir::with("unrelated", "");
    unpack(&fixture("appendonlydir"), &dir.path.join("appendonlydir"));
    let mut client = dir.serve(&APPEND_ONLY);
    for name in ["saved", "appended"] {
        client.expect(&[
            ("SELECT 0", "+OK"),
            (&format!("FT.SEARCH {name} * NOCONTENT"), &format!("[:1 {name}:1]")),
            (&format!("JSON.GET {name}:1"), r#"{"n":2}"#),
            ("SELECT 20", "+OK"),
            (&format!("LRANGE {name} 0 -1"), "[b c]"),
            (&format!("PEXPIRETIME {name}"), ":4102444800000"),
        ]);
    }
}

#[test]
#[ignore = "writes a fixture of release bf263c0a, with its programs"]
fn append_only_files_written_anew() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve_other(&RELEASED.program("srvraft"), &APPEND_ONLY);
    let lines = r#"SELECT 0; FT.CREATE of-# ON JSON PREFIX 1 #: SCHEMA $.n AS n NUMERIC;
        FT.ALIASADD # of-#; JSON.SET #:1 $ {"n":1}; JSON.NUMINCRBY #:1 $.n 1; SELECT 20; RPUSH # a b c;
        EVAL return(redis.call('lpop',KEYS[1])) 1 #; PEXPIREAT # 4102444800000; SET last end-of-#"#;
    let write = |client: &mut Resp, name| {
        lines.split(';').for_each(|line| drop(succeed(client, &line.trim().replace('#', name))));
    };
    let files = dir.path.join("appendonlydir");
    let journal = || fs::read(files.join("appendonly.aof.raftkv")).unwrap_or_default();
    write(&mut client, "saved");
    succeed(&mut client, "SAVE");
    await_condition("a journal with a snapshot", || {
        journal().starts_with(b"raftkv journal 1\n\x01")
    });
    write(&mut client, "appended");
    await_condition("the last write", || {
        String::from_utf8_lossy(&journal()).contains("end-of-appended")
    });
    dir.cluster.kill(0);
    keep(&files, "appendonlydir");
}
