//! `cltraft rewind`, and the restore of a node's own snapshot.

use crate::support::processes::{Cluster, STEADY, cltraft_at, run};
use crate::support::resp::Resp;
use std::path::Path;
use std::process::Command;

fn cltraft(cluster: &Cluster, args: &[&str]) -> (Option<i32>, String) {
    let (status, out, error) = run(&mut cltraft_at(&cluster.address(0), args));
    (status, out + &error)
}

fn succeeds(cluster: &Cluster, args: &[&str]) -> String {
    let (status, said) = cltraft(cluster, args);
    assert_eq!(status, Some(0), "{args:?}: {said}");
    said
}

fn files_in(folder: &Path) -> Vec<(String, Vec<u8>)> {
    let read = |entry: std::io::Result<std::fs::DirEntry>| {
        let path = entry.unwrap().path();
        (path.display().to_string(), std::fs::read(&path).unwrap())
    };
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(read).collect();
    files.sort();
    files
}

#[test]
fn a_flush_is_undone_from_the_directory_of_a_follower_by_its_index_or_its_time() {
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let follower = if leader == 1 { 2 } else { 1 };
    let mut client = Resp::connect(&cluster, follower);
    client.expect(&[
        ("SET a 1", "+OK"),
        ("SAVE", "+OK"),
        ("RPUSH l x y", ":2"),
        ("SAVE", "+OK"),
        ("SET b 2", "+OK"),
    ]);
    let flushed_after = raftkv_host::stamp::unix_ms();
    crate::support::processes::await_condition("the next millisecond", || {
        raftkv_host::stamp::unix_ms() > flushed_after + 20
    });
    client.expect(&[("FLUSHALL", "+OK"), ("SET later 1", "+OK")]);
    cluster.await_log(follower, "sends FLUSHALL in database 0");
    cluster.await_same_applied();
    let folder = cluster.data_dir(follower);
    let (dir, file) = (folder.to_str().unwrap(), folder.with_extension("backup"));
    let file = file.to_str().unwrap();
    let listed = succeeds(&cluster, &["rewind", dir]);
    let row = listed.lines().find(|line| line.contains("FLUSHALL")).expect(&listed);
    let [index, time, _, "3", ..] = row.split_whitespace().collect::<Vec<_>>()[..] else {
        panic!("{listed}")
    };

    cluster.kill(follower);
    let before = files_in(&folder);
    let date = |format| {
        let (_, printed, _) =
            run(Command::new("date").env("LC_ALL", "C").args(["-d", time, format]));
        printed.trim().to_owned()
    };
    for when in [index, time, &date("+%s.%N"), &date("+%s%3N"), &date("+%a %b %e %T.%N %Y")] {
        succeeds(&cluster, &["rewind", dir, file, "--before", when, "--force"]);
        succeeds(&cluster, &["restore", "--replace", file]);
        let mut client = Resp::connect(&cluster, leader);
        client.expect(&[
            ("MGET a b later", "[1 2 (nil2)]"),
            ("LRANGE l 0 -1", "[x y]"),
            ("DEL a", ":1"),
        ]);
    }
    for (when, status) in [
        ("0", 3),
        ("1000000", 3),
        ("2001-01-01T00:00:00Z", 3),
        ("2999-01-01T00:00:00Z", 3),
        ("now", 3),
        ("31.01.2027", 2),
    ] {
        let (exit, said) = cltraft(&cluster, &["rewind", dir, file, "--before", when, "--force"]);
        assert_eq!(exit, Some(status), "{when}: {said}");
    }
    assert!(files_in(&folder) == before, "the directory has changed");
}

#[test]
fn a_snapshot_of_a_node_is_restored_under_any_name_unless_it_is_damaged() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("RPUSH l x y", ":2"), ("SAVE", "+OK"), ("FLUSHALL", "+OK")]);
    let files = files_in(&cluster.data_dir(0));
    let (_, mut snapshot) =
        files.into_iter().rfind(|(name, _)| name.contains("/snapshot-0")).unwrap();
    let saved = cluster.data_dir(0).with_extension("saved");
    for (status, length) in [(3, ":0"), (0, ":2")] {
        *snapshot.last_mut().unwrap() ^= 1;
        std::fs::write(&saved, &snapshot).unwrap();
        let (exit, said) = cltraft(&cluster, &["restore", saved.to_str().unwrap()]);
        assert_eq!(exit, Some(status), "{said}");
        client.expect(&[("LLEN l", length)]);
    }
}

fn undo_files(cluster: &Cluster) -> usize {
    let names = std::fs::read_dir(cluster.data_dir(0)).unwrap().map(|it| it.unwrap().file_name());
    names.filter(|name| name.to_str().unwrap().starts_with("undo-")).count()
}

#[test]
fn a_flush_is_undone_after_many_snapshots_and_a_restart_until_the_undo_time_has_passed() {
    let flags =
        [&STEADY[..], &["--snapshot-log-bytes", "64KiB", "--segment-bytes", "64KiB"]].concat();
    let mut cluster = Cluster::start(1, &flags);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("RPUSH l x y", ":2"), ("FLUSHALL", "+OK")]);
    let long = format!("SET later {}", "x".repeat(50_000));
    (0..10).for_each(|_| client.expect(&[(&long, "+OK"), ("SAVE", "+OK")]));
    cluster.kill(0);
    cluster.start_node(0);
    cluster.await_leader();
    assert!(undo_files(&cluster) > 10);
    let dir = cluster.data_dir(0).display().to_string();
    let listed = succeeds(&cluster, &["rewind", &dir]);
    let row = listed.lines().find(|line| line.contains("FLUSHALL")).expect(&listed);
    let index = row.split_whitespace().next().unwrap();
    succeeds(&cluster, &["restore", &dir, "--before", index, "--keep-existing"]);
    Resp::connect(&cluster, 0).expect(&[("LRANGE l 0 -1", "[x y]"), ("STRLEN later", ":50000")]);

    cluster.kill(0);
    let mut command = cluster.command(0);
    command.args(["--undo-time", "1s"]);
    cluster.start_command(0, command);
    crate::support::processes::await_condition("the files are gone", || undo_files(&cluster) == 0);
    assert!(!succeeds(&cluster, &["rewind", &dir]).contains("FLUSHALL"));
}

#[test]
fn many_small_deletes_are_listed_as_one_series_and_ordinary_churn_is_not() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    let mut send = |lines: Vec<String>| {
        client.pipeline(&lines.iter().map(String::as_str).collect::<Vec<_>>());
    };
    send(
        (0..300)
            .flat_map(|key| {
                [format!("SET {key} v"), format!("SET t{key} v"), format!("DEL t{key}")]
            })
            .collect(),
    );
    send(vec!["SET last v".to_owned()]);
    let dir = cluster.data_dir(0).display().to_string();
    assert!(succeeds(&cluster, &["rewind", &dir]).contains("none of them"));
    let first = cluster.client().digest().unwrap().index + 1;
    send((0..200).map(|key| format!("DEL {key}")).collect());
    let listed = succeeds(&cluster, &["rewind", &dir]);
    let row = listed.lines().find(|line| line.contains("series of removals")).expect(&listed);
    assert!(row.starts_with(&format!("{first} ")) && row.contains(" 200 "), "{listed}");
}
