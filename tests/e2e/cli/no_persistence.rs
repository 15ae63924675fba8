//! A node with `save ""` and `appendonly no`.

use super::takeover::{RedisDir, rdb};
use crate::support::processes::run;
use std::process::Command;

const NO_FILES: [&str; 4] = ["--save", "", "--appendonly", "no"];

/// Promise: Without persistence, a new single node writes nothing to its disk.
#[test]
fn a_new_node_writes_no_file_and_starts_empty_again() {
    let mut dir = RedisDir::with("unrelated", "");
    let more = ["--requirepass secret", "--user app on nopass", "--snapshot-log-bytes", "64KiB"];
    let flags = [&NO_FILES[..], &more, &["--segment-bytes", "64KiB"]].concat();
    let mut client = dir.serve(&flags);
    client.expect(&[("AUTH secret", "+OK")]);
    for number in 0..300 {
        client.expect(&[(&format!("SET page:{} {}", number % 10, "p".repeat(10_000)), "+OK")]);
    }
    assert!(client.ask("CONFIG SET appendonly yes").contains("keeps no log"));
    assert!(client.ask("WAITAOF 1 0 0").contains("appendonly is disabled"));
    client.expect(&[("WAITAOF 0 0 0", "[:0 :0]")]);
    client.expect(&[("EVAL return(redis.call('waitaof',0,0,0)) 0", "[:0 :0]")]);
    for words in [&["backup", "-"][..], &["history", "page:1"]] {
        let mut cltraft = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        cltraft.env_clear().env("RAFTKV_PASSWORD", "secret");
        let (status, _, errors) =
            run(cltraft.args(["--servers", &dir.cluster.address(0)]).args(words));
        assert!(status != Some(0) && errors.contains("keeps no snapshot and no log"), "{errors}");
    }
    client.expect(&[("DBSIZE", ":10")]);
    assert!(dir.cluster.terminate(0).success());
    assert!(!dir.cluster.log(0).contains("/raftkv"), "{}", dir.cluster.log(0));
    assert_eq!(std::fs::read_dir(&dir.path).unwrap().count(), 1);
    dir.serve(&flags).expect(&[("AUTH secret", "+OK"), ("DBSIZE", ":0")]);
}

#[test]
fn data_that_exist_are_used() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&[]).expect(&[("INCR n", ":1")]);
    dir.serve(&NO_FILES).expect(&[("INCR n", ":2")]);
    dir.serve(&NO_FILES).expect(&[("INCR n", ":3")]);
    RedisDir::with("dump.rdb", rdb(&[("n", "7")])).serve(&NO_FILES).expect(&[("GET n", "7")]);
}

#[test]
fn a_save_on_request_is_loaded_at_the_next_start() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&NO_FILES).expect(&[("SET a saved", "+OK"), ("SAVE", "+OK"), ("SET a later", "+OK")]);
    dir.serve(&NO_FILES).expect(&[("GET a", "saved")]);
}
