//! An archive of release 9b733330 whose log crosses a change of the feature level, from 11 to 12.

use super::folders::kept;
use super::{RELEASE_9B733330, Version};
use crate::support::processes::archiver::{Archive, Archiver};
use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

fn archive() -> Archive {
    let place = kept(RELEASE_9B733330, "archive").display().to_string();
    Archive { place, variables: Vec::new() }
}

fn check(cluster: &Cluster) {
    Resp::connect(cluster, 0).expect(&[
        ("LRANGE list 0 -1", "[snapshot level-11 level-12]"),
        // At level 12, several matches of a filter count as no value.
        ("JSON.GET cart", r#"{"user":"ann","items":[]}"#),
        ("FT.SEARCH carts @user:{ann} NOCONTENT", "[:1 cart]"),
    ]);
}

#[test]
fn an_archive_that_crosses_a_change_of_level_is_restored() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    archive().succeeds(&cluster, "check", &[]);
    archive().succeeds(&cluster, "restore", &[]);
    check(&cluster);

    let mut cluster = Cluster::stopped(1, &STEADY);
    let directory = cluster.data_dir(0).display().to_string();
    archive().succeeds(&cluster, "restore", &["--data-dir", &directory, "--name", "raft-0"]);
    cluster.start_node(0);
    cluster.await_leader();
    check(&cluster);
}

#[test]
#[ignore = "writes the archive of release 9b733330, with its programs"]
fn written_anew() {
    let (release, archive) = (Version::Released(RELEASE_9B733330), archive());
    std::fs::create_dir(&archive.place).expect("what was stored never changes");
    let mut cluster = Cluster::stopped(1, &STEADY);
    release.start(&mut cluster, 0);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("RAFT LEVEL 11", "+OK"), ("RPUSH list snapshot", ":1")]);
    let archiver = release.cltraft(&cluster, &["archive", &archive.place]).spawn();
    let archiver = Archiver(archiver.expect("cltraft starts"));
    archive.await_complete(&cluster);
    client.expect(&[
        ("RPUSH list level-11", ":2"),
        ("RAFT LEVEL 12", "+OK"),
        ("RPUSH list level-12", ":3"),
        ("FT.CREATE carts ON JSON SCHEMA $.user AS user TAG", "+OK"),
        (r#"JSON.SET cart $ {"user":"ann","items":[{"tags":["a","b"]}]}"#, "+OK"),
        (r#"JSON.DEL cart $.items[?(@.tags[*]!="a")]"#, ":1"),
    ]);
    archive.await_complete(&cluster);
    archiver.terminate();
    check(&cluster);
}
