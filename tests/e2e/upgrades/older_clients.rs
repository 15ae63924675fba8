//! The `cltraft` of a release against a new cluster of this version.

use super::{COLLECTIONS_LEVEL, RELEASE_3D80ABB, RELEASE_CC96E85, Release, Version, etcd_call};
use crate::support::processes::archiver::{Archive, Archiver};
use crate::support::processes::{Cluster, STEADY, run};
use crate::support::resp::Resp;
use raftkv::kv::NEWEST_LEVEL;

for_each_release!(
    #[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
    its_backup_works_until_the_state_has_something_newer,
);

fn started() -> Cluster {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    cluster
}

fn its_backup_works_until_the_state_has_something_newer(release: Release) {
    let (source, cluster, older) = (started(), started(), Version::Released(release));
    let file = cluster.data_dir(0).with_extension("backup");
    let file = file.to_str().expect("text");
    let succeeds = |version: Version, cluster: &Cluster, words: &[&str]| {
        let (status, output, errors) = run(&mut version.cltraft(cluster, words));
        assert_eq!(status, Some(0), "{words:?}: {errors}");
        output
    };
    // Several pieces, and a history of etcd's.
    (0..4_u8).for_each(|n| drop(source.client().put(&[n], &vec![n; 300_000]).expect("written")));
    Resp::connect(&source, 0).expect(&[("SET a 1 EX 1000", "+OK"), ("APPEND a 2", ":2")]);
    etcd_call(&source, 0, "kv/put", r#"{"key":"ZXRjZA==","value":"cHV0"}"#);
    succeeds(older, &source, &["backup", file]);
    assert!(succeeds(Version::Current, &cluster, &["restore", file]).ends_with("the same\n"));

    // Now its revisions are above its log indexes.
    succeeds(older, &cluster, &["backup", "--force", file]);
    assert!(succeeds(older, &started(), &["restore", file]).ends_with("the same\n"));

    let is_refused = || {
        let (status, _, errors) = run(&mut older.cltraft(&cluster, &["backup", "--force", file]));
        assert!(status == Some(3) && errors.contains("upgrade cltraft"), "{errors}");
    };
    let mut client = Resp::connect(&cluster, 0);
    for (db, write) in [("SELECT 0", "RPUSH new 1"), ("SELECT 1", "INCR new")] {
        client.expect(&[(db, "+OK"), (write, ":1")]);
        if release.level < COLLECTIONS_LEVEL {
            is_refused();
        } else {
            succeeds(older, &cluster, &["backup", "--force", file]);
            assert!(succeeds(older, &started(), &["restore", file]).ends_with("the same\n"));
        }
        client.expect(&[("DEL new", ":1")]);
        succeeds(older, &cluster, &["backup", "--force", file]);
    }

    let id = if release == RELEASE_CC96E85 { 5 } else { -5 };
    etcd_call(&cluster, 0, "lease/grant", &format!(r#"{{"TTL":600,"ID":{id}}}"#));
    match release {
        RELEASE_CC96E85 | RELEASE_3D80ABB => is_refused(),
        _ => drop(succeeds(older, &cluster, &["backup", "--force", file])),
    }
}

#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn a_restore_by_release_2287239b_brings_no_password_back() {
    let (cluster, older) = (started(), Version::Released(super::RELEASE_2287239B));
    let file = cluster.data_dir(0).with_extension("backup");
    let cltraft = |password: &str, words: &[&str]| {
        run(older.cltraft(&cluster, words).arg(&file).env("RAFTKV_PASSWORD", password))
    };
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("CONFIG SET requirepass old", "+OK"), ("SET a 1", "+OK")]);
    assert_eq!(cltraft("old", &["backup"]).0, Some(0));
    assert_eq!(cltraft("old", &["restore", "--replace"]).0, Some(0));
    client.expect(&[("CONFIG SET requirepass new", "+OK")]);
    for option in ["--replace", "--merge"] {
        client.expect(&[("SET a 2", "+OK")]);
        let (status, _, errors) = cltraft("new", &["restore", option]);
        assert!(status == Some(4) && errors.contains("keeps its own users"), "{errors}");
        client.expect(&[("AUTH new", "+OK"), ("GET a", "1")]);
    }
}

#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn release_54a2f5e4_archives_a_cluster_of_the_newest_level() {
    let older = Version::Released(super::RELEASE_54A2F5E4);
    archives_the_newest_level(older, &[older, Version::Current]);
}

/// That release refuses to apply a log at a level that it does not know.
#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn release_c4fad7ad_archives_a_cluster_of_the_newest_level() {
    archives_the_newest_level(Version::Released(super::RELEASE_C4FAD7AD), &[Version::Current]);
}

#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn release_6cdf30f8_archives_a_cluster_of_the_newest_level() {
    let release = super::RELEASE_6CDF30F8;
    let (older, knows_level) = (Version::Released(release), release.level == NEWEST_LEVEL);
    let restorers: &[_] =
        if knows_level { &[older, Version::Current] } else { &[Version::Current] };
    archives_the_newest_level(older, restorers);
}

#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn release_9b733330_archives_a_cluster_of_the_newest_level() {
    archives_the_newest_level(Version::Released(super::RELEASE_9B733330), &[Version::Current]);
}

fn archives_the_newest_level(older: Version, restorers: &[Version]) {
    let source = started();
    let succeeds = |version: Version, cluster: &Cluster, words: &[&str]| {
        let (status, output, errors) = run(&mut version.cltraft(cluster, words));
        assert_eq!(status, Some(0), "{version:?} {words:?}: {errors}");
        output
    };
    let mut client = Resp::connect(&source, 0);
    client.expect(&[("RPUSH list in snapshot", ":2"), ("SETRANGE pieces 900000 x", ":900001")]);
    let archive = Archive::beside(&source);
    let archiver = older.cltraft(&source, &["archive", &archive.place]).spawn();
    let archiver = Archiver(archiver.expect("cltraft starts"));
    archive.await_complete(&source);
    client.expect(&[("RPUSH list in log", ":4"), ("SET a 1 EX 1000", "+OK"), ("SET b 2", "+OK")]);
    archive.await_complete(&source);
    archiver.terminate();

    let digest = source.client().digest().expect("a digest").digest;
    assert!(succeeds(older, &source, &["digest"]).contains(&format!("{digest:016x}")));
    for &version in restorers {
        let cluster = started();
        succeeds(version, &cluster, &["check", &archive.place]);
        succeeds(version, &cluster, &["restore", &archive.place]);
        assert_eq!(cluster.client().digest().expect("a digest").digest, digest, "{version:?}");
    }

    // A new data directory shows the level at which the log was applied.
    let mut cluster = Cluster::stopped(1, &STEADY);
    let directory = cluster.data_dir(0).display().to_string();
    archive.succeeds(&cluster, "restore", &["--data-dir", &directory, "--name", "raft-0"]);
    cluster.start_node(0);
    cluster.await_leader();
    assert_eq!(cluster.info(0).expect("it answers")["feature_level"], NEWEST_LEVEL.to_string());
}
