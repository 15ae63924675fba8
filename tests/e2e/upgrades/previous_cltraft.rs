//! The `cltraft` of the previous release against a cluster of this version.

use super::{PREVIOUS, Version};
use crate::support::processes::{Cluster, STEADY, await_condition, cltraft_exits, run};
use crate::support::resp::Resp;

#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn it_takes_a_backup_only_at_its_own_level_and_restores_at_any() {
    let cluster = Cluster::start(1, &STEADY);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    let file = cluster.data_dir(0).with_extension("backup");
    let file = file.to_str().expect("text");
    let previous = |words: &[&str]| run(&mut Version::Released(PREVIOUS).cltraft(&cluster, words));
    client.expect(&[("RPUSH list a b", ":2"), ("JSON.SET document $ 1", "+OK")]);
    let (status, _, errors) = previous(&["backup", file]);
    assert!(status == Some(3) && errors.contains("upgrade cltraft"), "{errors}");

    client.expect(&[(&format!("RAFT LEVEL {}", PREVIOUS.level), "+OK")]);
    await_condition("the level to fall", || {
        cluster.info(0).is_some_and(|it| it["feature_level"] == PREVIOUS.level.to_string())
    });
    let (status, _, errors) = previous(&["backup", file]);
    assert_eq!(status, Some(0), "{errors}");

    cltraft_exits(&cluster, &["member", "level", &raftkv_kv::NEWEST_LEVEL.to_string()], 0);
    client.expect(&[("FLUSHALL", "+OK")]);
    let (status, output, errors) = previous(&["restore", file]);
    assert!(status == Some(0) && output.ends_with("the same\n"), "{output}{errors}");
    client.expect(&[("LRANGE list 0 -1", "[a b]"), ("JSON.GET document", "1")]);
}
