//! `cltraft archive`, and restores from its archive.

use crate::support::load::{await_progress, with_writers};
use crate::support::processes::archiver::Archive;
use crate::support::processes::http::metrics;
use crate::support::processes::{Cluster, QUICK, STEADY, await_condition};
use crate::support::resp::Resp;
use raftkv_host::stamp::{unix_ms, utc};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const SHORT_LOG: [&str; 4] = ["--snapshot-log-bytes", "64KiB", "--segment-bytes", "64KiB"];

pub fn single_node(flags: &[&str]) -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &[&STEADY[..], flags].concat());
    cluster.await_leader();
    let client = Resp::connect(&cluster, 0);
    (cluster, client)
}

pub fn objects(archive: &Archive, kind: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(&archive.place).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> =
        paths.filter(|it| it.file_name().unwrap().to_str().unwrap().contains(kind)).collect();
    paths.sort();
    paths
}

/// It does not shrink below three quarters.
pub fn random_text(bytes: usize) -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(bytes).collect()
}

/// A time that lies between the writes before and those after, even if these have no stamp.
pub fn moment_between_writes() -> String {
    let begun = unix_ms();
    await_condition("a later time", || unix_ms() > begun + 150);
    utc(SystemTime::now())
}

#[test]
fn twenty_moments_of_a_mixed_load_with_failovers_are_restored_after_all_disks_are_lost() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.await_voters(&[0, 1, 2]);
    let archive = Archive::beside(&cluster);
    let mut archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    let mut moments = Vec::new();
    with_writers(&mut cluster, |cluster| {
        for round in 0..20 {
            let leader = cluster.await_leader();
            let lines = [
                format!("RPUSH list {round} x"),
                format!("HSET hash f{round} v"),
                format!("ZADD board {round} m{}", round % 7),
                format!("XADD stream * n {round}"),
                format!("SET expiring{round} v EX 9000"),
                "LPOP list".to_owned(),
            ];
            let lines: Vec<_> = lines.iter().map(String::as_str).collect();
            Resp::connect(cluster, round % 3).pipeline(&lines);
            await_progress(cluster, leader);
            moments.push(cluster.client().digest().unwrap());
            if round % 7 == 3 {
                cluster.kill(leader);
                cluster.start_node(leader);
                cluster.await_voters(&[0, 1, 2]);
            } else if round % 7 == 6 {
                archiver = archive.follow(cluster, &[]);
            }
        }
    });
    let newest = cluster.client().digest().unwrap();
    archive.await_complete(&cluster);
    drop(archiver);
    (0..3).for_each(|node| cluster.kill(node));

    let (other, _) = single_node(&[]);
    archive.succeeds(&other, "check", &[]);
    for moment in moments {
        let before = (moment.index + 1).to_string();
        archive.succeeds(&other, "restore", &["--replace", "--before", &before]);
        assert_eq!(other.client().digest().unwrap().digest, moment.digest, "before {before}");
    }
    archive.succeeds(&other, "restore", &["--replace"]);
    assert_eq!(other.client().digest().unwrap().digest, newest.digest);
    let (status, said) = archive.run(&other, "archive", &[]);
    assert!(status == Some(3) && said.contains("is the archive of the cluster"), "{said}");
}

#[test]
fn an_archive_follows_a_node_that_commits_from_memory_across_a_kill() {
    let (mut cluster, mut client) = single_node(&["--appendfsync", "everysec"]);
    let archive = Archive::beside(&cluster);
    let _archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    client.expect(&[("RPUSH list a", ":1"), ("SET a 1", "+OK")]);
    cluster.kill(0);
    cluster.start_node(0);
    cluster.await_leader();
    Resp::connect(&cluster, 0).expect(&[("RPUSH list b", ":2"), ("INCR a", ":2")]);
    // The index of a digest is a revision, and those have jumped.
    await_condition("the archive has every write", || {
        let last = format!("\"last_index\":{},", cluster.info(0).unwrap()["raft_last_applied"]);
        archive.run(&cluster, "check", &["--output", "json"]).1.contains(&last)
    });
    assert_eq!(metrics(&cluster, 0)["raftkv_archive_gaps_total"], 0.0);
    let (other, mut restored) = single_node(&[]);
    archive.succeeds(&other, "restore", &[]);
    restored.expect(&[("LRANGE list 0 -1", "[a b]"), ("GET a", "2")]);
}

#[test]
fn a_part_of_an_earlier_time_is_restored_beside_newer_keys() {
    let (cluster, mut client) = single_node(&[]);
    let archive = Archive::beside(&cluster);
    client.expect(&[
        ("RPUSH jobs old", ":1"),
        ("MSET a:1 1 a:2 2 b 3", "+OK"),
        ("SELECT 2", "+OK"),
    ]);
    client.expect(&[("SET a:3 3", "+OK"), ("SELECT 0", "+OK")]);
    let archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    let (begun_ms, time) = (unix_ms(), moment_between_writes());
    client.expect(&[("SET b wrong", "+OK"), ("FLUSHALL", "+OK"), ("RPUSH jobs new", ":1")]);
    await_condition("the metric of the lag", || {
        let complete = metrics(&cluster, 0)["raftkv_archive_complete_timestamp_seconds"];
        complete * 1000.0 > begun_ms as f64 + 150.0
    });
    archive.await_complete(&cluster);
    archiver.terminate();
    assert!(archive.succeeds(&cluster, "rewind", &[]).contains("FLUSHALL"));

    archive.succeeds(
        &cluster,
        "restore",
        &["--before", &time, "--merge", "--db", "0", "--match", "a:*"],
    );
    client.expect(&[
        ("MGET a:1 a:2 b", "[1 2 (nil2)]"),
        ("SET a:1 newer", "+OK"),
        ("SELECT 2", "+OK"),
    ]);
    client.expect(&[("DBSIZE", ":0")]);
    archive.succeeds(&cluster, "restore", &["--before", &time, "--keep-existing"]);
    client.expect(&[("GET a:3", "3"), ("SELECT 0", "+OK"), ("MGET a:1 b", "[newer 3]")]);
    client.expect(&[("LRANGE jobs 0 -1", "[new]")]);
}

#[test]
fn a_gap_a_damaged_piece_a_foreign_piece_and_an_unclear_time_change_nothing() {
    let (cluster, mut client) = single_node(&[]);
    let archive = Archive::beside(&cluster);
    let archiver = archive.follow(&cluster, &[]);
    for line in ["SET a 0", "SET a 1", "SET a 2"] {
        client.expect(&[(line, "+OK")]);
        archive.await_complete(&cluster);
    }
    archiver.terminate();
    let refuses = |options: &[&str], status, why: &str| {
        let (exit, said) = archive.run(&cluster, "restore", &[&["--replace"], options].concat());
        assert!(exit == Some(status) && said.contains(why), "{options:?}: {exit:?} {said}");
    };
    client.expect(&[("SET a present", "+OK")]);
    refuses(&["--before", "31.01.2027"], 2, "is no time");
    refuses(&["--before", "2001-01-01T00:00:00Z"], 3, "does not cover");
    refuses(&["--before", "2999-01-01T00:00:00Z"], 3, "does not cover");

    let [.., piece, _] = &objects(&archive, "-log-")[..] else { panic!("too few pieces") };
    let bytes = fs::read(piece).unwrap();
    fs::write(piece, &bytes[..bytes.len() - 1]).unwrap();
    refuses(&[], 3, "is damaged");
    assert_eq!(archive.run(&cluster, "check", &[]).0, Some(3));
    let foreign = format!("{:016x}{}", 7, &piece.file_name().unwrap().to_str().unwrap()[16..]);
    fs::rename(piece, piece.with_file_name(&foreign)).unwrap();
    refuses(&[], 3, "two clusters");
    fs::remove_file(piece.with_file_name(foreign)).unwrap();
    refuses(&[], 3, "gap");
    assert_eq!(archive.run(&cluster, "check", &[]).0, Some(1));
    client.expect(&[("GET a", "present")]);

    // The cluster still has the missing entries.
    let _archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    archive.succeeds(&cluster, "check", &[]);
}

#[test]
fn an_archiver_that_has_missed_entries_takes_a_snapshot_and_old_pieces_are_pruned() {
    let (cluster, mut client) = single_node(&[&SHORT_LOG[..], &["--undo-time", "0"]].concat());
    let archive = Archive::beside(&cluster);
    let archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    archiver.terminate();
    let first = objects(&archive, "-state-");
    let long = format!("SET long {}", random_text(100_000));
    (0..8).for_each(|_| client.expect(&[(&long, "+OK"), ("SAVE", "+OK")]));
    let archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    archiver.terminate();
    let (status, said) = archive.run(&cluster, "check", &[]);
    assert!(status == Some(1) && said.contains("gap"), "{said}");
    assert!(metrics(&cluster, 0)["raftkv_archive_gaps_total"] > 0.0);

    let _archiver = archive.follow(&cluster, &["--keep-for", "1s"]);
    await_condition("the first snapshot is pruned", || !first[0].exists());
    archive.succeeds(&cluster, "check", &[]);
    client.expect(&[("FLUSHALL", "+OK")]);
    await_condition("the deleted value has left the archive", || {
        objects(&archive, "-").iter().all(|it| it.metadata().is_ok_and(|it| it.len() < 50_000))
    });
}

#[test]
fn check_and_restore_promise_only_what_is_there_around_a_gap() {
    let (cluster, mut client) = single_node(&[&SHORT_LOG[..], &["--undo-time", "0"]].concat());
    let archive = Archive::beside(&cluster);
    let follow_to_the_end = || {
        let archiver = archive.follow(&cluster, &[]);
        archive.await_complete(&cluster);
        archiver.terminate();
    };
    follow_to_the_end();
    client.expect(&[("SET archived late EX 9000", "+OK")]);
    let after_the_write = moment_between_writes();
    follow_to_the_end();
    let long = format!("SET long {}", "x".repeat(100_000));
    (0..8).for_each(|_| client.expect(&[(&long, "+OK"), ("SAVE", "+OK")]));
    follow_to_the_end();
    let (_, said) = archive.run(&cluster, "check", &[]);
    let first_span = said.lines().find(|line| line.starts_with("restores to")).expect(&said);
    assert!(first_span.rsplit(' ').next() < Some(&after_the_write), "{after_the_write}: {said}");

    fs::write(objects(&archive, "-state-").last().unwrap(), "damaged").unwrap();
    let (status, said) = archive.run(&cluster, "restore", &["--replace"]);
    assert!(status == Some(3) && !said.contains("so does"), "{said}");
    let advice = said.split("--before ").nth(1).and_then(|it| it.split(' ').next()).expect(&said);
    archive.succeeds(&cluster, "restore", &["--replace", "--before", advice]);
    client.expect(&[("MGET archived long", "[late (nil2)]")]);
}

#[test]
fn an_archiver_without_the_password_does_not_blame_the_version() {
    let (cluster, mut client) = single_node(&[]);
    client.expect(&[("ACL SETUSER default >the-right-password", "+OK")]);
    let mut archive = Archive::beside(&cluster);
    for why in ["NOAUTH", "WRONGPASS"] {
        let said = archive.first_complaint(&cluster);
        assert!(said.contains(why) && !said.contains("version"), "{said}");
        archive.variables = vec![("RAFTKV_PASSWORD", "wrong".to_owned())];
    }
}

#[test]
fn an_archiver_catches_up_from_the_files_that_a_node_keeps_for_an_undo() {
    let (mut cluster, mut client) = single_node(&SHORT_LOG);
    let archive = Archive::beside(&cluster);
    let archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    archiver.terminate();
    // This is longer than a block of a backup file.
    client.expect(&[("SETRANGE large 5000000 x", ":5000001")]);
    let long = format!("SET long {}", "x".repeat(100_000));
    (0..8).for_each(|_| client.expect(&[(&long, "+OK"), ("SAVE", "+OK")]));
    // A start reads none of these files.
    assert!(cluster.terminate(0).success());
    cluster.start_node(0);
    cluster.await_leader();
    client = Resp::connect(&cluster, 0);
    (0..4).for_each(|_| client.expect(&[(&long, "+OK"), ("SAVE", "+OK")]));
    let archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    assert_eq!(metrics(&cluster, 0)["raftkv_archive_gaps_total"], 0.0);
    archiver.terminate();
    archive.succeeds(&cluster, "check", &[]);
    let after_the_last_write = moment_between_writes();
    client.expect(&[("FLUSHALL", "+OK")]);
    let (status, said) = archive.run(&cluster, "restore", &["--before", &after_the_last_write]);
    assert!(status == Some(3) && said.contains("it ends before that time"), "{said}");
    client.expect(&[("DBSIZE", ":0")]);
    archive.succeeds(&cluster, "restore", &[]);
    client.expect(&[("STRLEN large", ":5000001"), ("STRLEN long", ":100000")]);
}

#[test]
fn a_cluster_whose_disk_went_back_is_not_mixed_into_its_archive() {
    let (mut cluster, mut client) = single_node(&[]);
    let (dir, copy) = (cluster.data_dir(0), cluster.data_dir(0).with_extension("copy"));
    client.expect(&[("SET a 0", "+OK")]);
    let mut copying = std::process::Command::new("cp");
    assert!(copying.arg("-r").args([&dir, &copy]).status().unwrap().success());
    let archive = Archive::beside(&cluster);
    let archiver = archive.follow(&cluster, &[]);
    for line in ["SET a 1", "SET a 2"] {
        client.expect(&[(line, "+OK")]);
        archive.await_complete(&cluster);
    }
    archiver.terminate();
    cluster.kill(0);
    fs::remove_dir_all(&dir).unwrap();
    fs::rename(copy, dir).unwrap();
    cluster.start_node(0);
    cluster.await_leader();
    Resp::connect(&cluster, 0).expect(&[("SET b 1", "+OK"); 20]);
    let (status, said) = archive.run(&cluster, "archive", &[]);
    assert!(status == Some(3) && said.contains("another entry"), "{said}");
}

/// The fixture never changes: every later version must restore it.
#[test]
fn an_archive_of_version_1_is_restored() {
    let place =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/upgrades/fixtures/stored-archive-1");
    let archive = Archive { place: place.display().to_string(), variables: Vec::new() };
    let (cluster, mut client) = single_node(&[]);
    assert!(archive.succeeds(&cluster, "rewind", &[]).contains("FLUSHALL"));
    archive.succeeds(&cluster, "restore", &["--before", "2026-12-30T13:18:53.706Z"]);
    client.expect(&[
        ("MGET before plain", "[1 2]"),
        ("LRANGE list 0 -1", "[a b]"),
        ("HGET hash f", "v"),
    ]);
    archive.succeeds(&cluster, "restore", &["--replace"]);
    client.expect(&[("KEYS *", "[after]")]);
}

/// This fixture never changes either. Its cluster was recovered after `SET lost 1`.
#[test]
fn an_archive_of_version_2_with_two_clusters_is_restored() {
    let place =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/upgrades/fixtures/stored-archive-2");
    let mut archive = Archive { place: place.display().to_string(), variables: Vec::new() };
    let (cluster, mut client) = single_node(&[]);
    archive.succeeds(&cluster, "check", &[]);
    archive.succeeds(&cluster, "restore", &[]);
    client.expect(&[("MGET kept lost new", "[1 (nil2) 1]"), ("LRANGE list 0 -1", "[a b]")]);
    archive.place += "@20d7bcd3afcd2928";
    archive.succeeds(&cluster, "restore", &["--replace"]);
    client.expect(&[("MGET kept lost new", "[1 1 (nil2)]")]);
}

#[test]
fn an_archive_is_compressed() {
    let (cluster, mut client) = single_node(&[]);
    let archive = Archive::beside(&cluster);
    // The second archiver takes no snapshot.
    for _ in 0..2 {
        let archiver = archive.follow(&cluster, &[]);
        archive.await_complete(&cluster);
        assert!(client.ask("RPUSH jobs job").starts_with(':'));
        archive.await_complete(&cluster);
        archiver.terminate();
    }
    for (kind, magic) in [("-state-", b"raftkvP\x02"), ("-log-", b"raftkvL\x02")] {
        let paths = objects(&archive, kind);
        assert!(!paths.is_empty(), "{kind}");
        for path in paths {
            assert!(fs::read(&path).unwrap().starts_with(magic), "{path:?}");
        }
    }
    archive.succeeds(&cluster, "restore", &["--replace"]);
    client.expect(&[("LLEN jobs", ":2")]);
}
