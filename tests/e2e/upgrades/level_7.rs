//! The formats of feature level 7, as they were first written: state 6 in a snapshot and a backup, and
//! Redis's commands and the records of a load in the log.

use super::Version;
use super::packed::{pack, unpack};
use crate::support::processes::{Cluster, STEADY, run};
use crate::support::redis_data::{KEYS, contents, succeed, write_all_types};
use crate::support::resp::Resp;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/upgrades/fixtures/level-7");
/// Too many for the small layouts.
const ELEMENTS: usize = 130;

fn started() -> Cluster {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    cluster
}

fn cltraft(cluster: &Cluster, words: &[&str]) -> String {
    let (status, output, errors) = run(&mut Version::Current.cltraft(cluster, words));
    assert_eq!(status, Some(0), "{words:?}: {errors}");
    output
}

fn with_keys(prefixes: &[&str]) -> Cluster {
    let cluster = started();
    prefixes
        .iter()
        .for_each(|it| write_all_types(&mut Resp::connect(&cluster, 0), it, ELEMENTS, true));
    cluster
}

fn all_of(cluster: &Cluster) -> Vec<String> {
    contents(&mut Resp::connect(cluster, 0), true)
}

fn write_transactions(cluster: &Cluster) {
    let mut client = Resp::connect(cluster, 0);
    for line in ["SELECT 7", "WATCH queue", "MULTI", "RPUSH queue a b", "INCR count", "EXEC"] {
        succeed(&mut client, line);
    }
}

#[test]
fn its_data_directory_and_its_backup_are_read() {
    let mut cluster = Cluster::stopped(1, &STEADY);
    unpack(format!("{FIXTURES}/raft-0").as_ref(), &cluster.data_dir(0));
    cluster.start_node(0);
    cluster.await_leader();
    let expected = with_keys(&["saved-", "loaded-", "logged-"]);
    write_transactions(&expected);
    assert_eq!(all_of(&cluster), all_of(&expected));
    let restored = started();
    let said = cltraft(&restored, &["restore", &format!("{FIXTURES}/all.backup")]);
    assert!(said.contains(&format!("{KEYS} keys")) && said.ends_with("the same\n"), "{said}");
    assert_eq!(all_of(&restored), all_of(&with_keys(&["saved-"])));
}

/// What was stored never changes, so this leaves existing fixtures alone.
#[test]
#[ignore = "writes the fixtures of level 7"]
fn written_anew() {
    std::fs::create_dir(FIXTURES).expect("there are none yet");
    let (mut cluster, source) = (with_keys(&["saved-"]), with_keys(&["loaded-"]));
    cltraft(&cluster, &["backup", &format!("{FIXTURES}/all.backup")]);
    let file = source.data_dir(0).with_extension("backup");
    let file = file.to_str().expect("text");
    cltraft(&source, &["backup", file]);
    cltraft(&cluster, &["restore", "--merge", file]);
    write_all_types(&mut Resp::connect(&cluster, 0), "logged-", ELEMENTS, true);
    write_transactions(&cluster);
    assert!(cluster.terminate(0).success());
    pack(&cluster.data_dir(0), format!("{FIXTURES}/raft-0").as_ref());
}
