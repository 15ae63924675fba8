//! The formats of feature level 6, as they were first written: state 5 in a snapshot and a backup, and
//! the entries of a load and negative lease ids in the log.

use super::packed::{pack, unpack};
use super::{Version, etcd_call};
use crate::support::processes::{Cluster, STEADY, run};
use crate::support::resp::Resp;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/upgrades/fixtures/level-6");

fn started() -> Cluster {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    cluster
}

fn cltraft(cluster: &Cluster, words: &[&str]) {
    let (status, _, errors) = run(&mut Version::Current.cltraft(cluster, words));
    assert_eq!(status, Some(0), "{words:?}: {errors}");
}

fn write_leased(cluster: &Cluster, key: &str, lease: i64) {
    etcd_call(cluster, 0, "lease/grant", &format!(r#"{{"TTL":1000000,"ID":{lease}}}"#));
    let set = format!("SET {key} held LEASE {lease}");
    Resp::connect(cluster, 0).expect(&[(&set, "+OK"), (&set, "+OK")]);
}

fn check_leased(cluster: &Cluster, key: &str, lease: i64) {
    let stat = Resp::connect(cluster, 0).ask(&format!("STAT {key}"));
    assert!(stat.contains(&format!("version :2 lease :{lease} ")), "{stat}");
}

#[test]
fn its_data_directory_and_its_backup_are_read() {
    let mut cluster = Cluster::stopped(1, &STEADY);
    unpack(format!("{FIXTURES}/raft-0").as_ref(), &cluster.data_dir(0));
    cluster.start_node(0);
    cluster.await_leader();
    check_leased(&cluster, "loaded", -1);
    check_leased(&cluster, "logged", -2);
    let restored = started();
    cltraft(&restored, &["restore", &format!("{FIXTURES}/all.backup")]);
    check_leased(&restored, "loaded", -1);
    let revision = |cluster: &Cluster| cluster.client().digest().expect("it answers").index;
    assert_eq!([&cluster, &restored].map(|it| revision(it) / 1_000_000_000_000), [1, 2]);
}

/// What was stored never changes, so this leaves existing fixtures alone.
#[test]
#[ignore = "writes the fixtures of level 6"]
fn written_anew() {
    std::fs::create_dir(FIXTURES).expect("there are none yet");
    let (source, mut cluster, file) = (started(), started(), format!("{FIXTURES}/all.backup"));
    write_leased(&source, "loaded", -1);
    cltraft(&source, &["backup", &file]);
    cltraft(&cluster, &["restore", &file]);
    cltraft(&cluster, &["backup", "--force", &file]);
    cltraft(&cluster, &["restore", "--replace", &file]);
    write_leased(&cluster, "logged", -2);
    assert!(cluster.terminate(0).success());
    pack(&cluster.data_dir(0), format!("{FIXTURES}/raft-0").as_ref());
}
