//! A restore or an import that the cluster cannot take changes nothing, and one that fits is not
//! refused.

use crate::support::processes::{Cluster, STEADY, cltraft_exits};
use crate::support::redis_data::succeed;
use crate::support::resp::Resp;

const SMALL_STORE: [&str; 2] = ["--store-bytes-max", "1MiB"];

/// `@` in a line stands for a value of 100 KiB.
fn started(flags: &[&str], lines: &[&str]) -> Cluster {
    let cluster = Cluster::start(1, &[&STEADY, flags].concat());
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    for line in lines {
        succeed(&mut client, &line.replace('@', &"x".repeat(100 * 1024)));
    }
    cluster
}

fn backup_of(cluster: &Cluster) -> String {
    let file = cluster.data_dir(0).with_extension("backup").to_str().expect("text").to_owned();
    cltraft_exits(cluster, &["backup", &file], 0);
    file
}

fn is_refused(cluster: &Cluster, words: &[&str], reason: &str) {
    let digest = || cluster.client().digest().expect("it answers").digest;
    let before = digest();
    let said = cltraft_exits(cluster, words, 3);
    assert!(said.contains(reason) && said.contains("nothing was done"), "{words:?}: {said}");
    assert_eq!(digest(), before);
    assert_eq!(cluster.info(0).expect("it answers")["restore_unfinished"], "0");
}

/// Promise: `restore --replace` leaves exactly the backup, and clients wait until it has.
#[test]
fn data_beyond_a_limit_are_refused_before_the_first_change() {
    let long_key = format!("SET {} 1", "k".repeat(2000));
    let source = started(&[], &["MSET a @ b @ c @ d @ e @ f @ g @ h @ i @ j @ k @ l @", &long_key]);
    let (file, from) = (backup_of(&source), source.address(0));
    for limit in [SMALL_STORE, ["--value-bytes-max", "8KiB"], ["--key-bytes-max", "1KiB"]] {
        let cluster = started(&limit, &[]);
        is_refused(&cluster, &["restore", &file], limit[0]);
        is_refused(&cluster, &["import", "--from-etcd", &from], limit[0]);
        Resp::connect(&cluster, 0).expect(&[("SET precious kept", "+OK")]);
        is_refused(&cluster, &["restore", "--replace", &file], limit[0]);
        is_refused(&cluster, &["restore", "--merge", &file], limit[0]);
        is_refused(&cluster, &["import", "--replace", "--from-etcd", &from], limit[0]);
    }
}

#[test]
fn collections_count_and_so_does_the_smallest_member() {
    let source = started(&[], &["SELECT 3", "SADD set @", "RPUSH list @ @ @ @ @ @ @ @ @ @ @ @"]);
    let file = backup_of(&source);
    for (limit, reason) in [(SMALL_STORE, "raft-1"), (["--value-bytes-max", "8KiB"], "\"set\"")] {
        let mut cluster = Cluster::stopped(2, &STEADY);
        cluster.start_node(0);
        let mut smaller = cluster.command(1);
        smaller.args(limit);
        cluster.start_command(1, smaller);
        cluster.await_voters(&[0, 1]);
        is_refused(&cluster, &["restore", "--replace", &file], reason);
    }
}

#[test]
fn the_backup_of_a_full_store_fits_into_it_again() {
    // The last write goes beyond the limit, and its key is restored first.
    let cluster = started(
        &SMALL_STORE,
        &["SET z 1", "MSET b @ c @ d @ e @ f @ g @ h @ i @ j @ k @", "SET a @"],
    );
    assert!(Resp::connect(&cluster, 0).ask("SET more 1").starts_with("-OOM"));
    let file = backup_of(&cluster);
    assert!(cltraft_exits(&cluster, &["restore", "--replace", &file], 0).contains("the same"));
}

#[test]
fn a_merge_counts_the_keys_that_stay() {
    let source = started(&[], &["MSET a @ b @ c @ d @ e @ f @ g @"]);
    let (file, cluster) =
        (backup_of(&source), started(&SMALL_STORE, &["MSET a @ b @ c @ d @ e @ x @"]));
    cltraft_exits(&cluster, &["restore", "--merge", &file], 0);
    let other = started(&SMALL_STORE, &["MSET u @ v @ w @ x @ y @ z @"]);
    is_refused(&other, &["restore", "--merge", &file], "--store-bytes-max");
}

#[test]
fn a_user_who_may_not_restore_everything_removes_nothing() {
    let source = started(&[], &["SET a 1", "ACL SETUSER app on nopass +get"]);
    let file = backup_of(&source);
    for denied in ["-set", "-acl|setuser"] {
        let cluster =
            started(&[], &["SET precious kept", &format!("ACL SETUSER default {denied}")]);
        is_refused(&cluster, &["restore", "--replace", &file], "NOPERM");
    }
}

#[test]
fn a_merge_counts_what_the_store_holds_on_the_way() {
    let flags = [SMALL_STORE[0], SMALL_STORE[1], "--value-bytes-max", "100KiB"];
    let mut lines = vec!["RPUSH a old"];
    lines.extend(["RPUSH list @"; 8]);
    let cluster = started(&flags, &lines);
    let file = backup_of(&cluster);
    Resp::connect(&cluster, 0).expect(&[("LSET a 0 new", "+OK"), ("RPUSH list more", ":9")]);
    is_refused(&cluster, &["restore", "--merge", &file], "until its replacement is whole");
    Resp::connect(&cluster, 0).expect(&[("DEL list", ":1")]);
    assert!(cltraft_exits(&cluster, &["restore", "--merge", &file], 0).contains("the same"));

    // The strings that shrink come last.
    let source = started(&[], &["MSET a @ b @ c @ d @ e @ f @ u 1 v 1 w 1 x 1 y 1 z 1"]);
    let file = backup_of(&source);
    let cluster = started(&SMALL_STORE, &["MSET u @ v @ w @ x @ y @ z @"]);
    is_refused(&cluster, &["restore", "--merge", &file], "--store-bytes-max");
}

#[test]
fn a_user_who_may_not_run_info_restores_and_imports_within_the_announced_limits() {
    let source = started(&[], &["SET a @"]);
    let (file, from) = (backup_of(&source), source.address(0));
    let lines = ["SET precious kept", "ACL SETUSER default -info"];
    let (cluster, small) = (started(&[], &lines), started(&["--value-bytes-max", "8KiB"], &lines));
    for words in [
        &["restore", "--merge", &file][..],
        &["restore", "--replace", &file],
        &["import", "--replace", "--from-etcd", &from],
    ] {
        assert!(cltraft_exits(&cluster, words, 0).contains("may not run INFO"));
        assert!(cltraft_exits(&small, words, 3).contains("--value-bytes-max"));
    }
    Resp::connect(&cluster, 0).expect(&[("KEYS *", "[a]")]);
    Resp::connect(&small, 0).expect(&[("KEYS *", "[precious]")]);
}
