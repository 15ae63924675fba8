//! A cluster that has a password, but neither a secret nor certificates.

use super::{ALL, RELEASE_2287239B, Version};
use crate::access::nodes::await_serving;
use crate::support::processes::Cluster;

#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn release_2287239b_is_upgraded_and_goes_back_node_by_node_and_lost_disks_heal() {
    let older = Version::Released(RELEASE_2287239B);
    let mut cluster = Cluster::with_joiners(4, 3, &["--election", "1s", "--requirepass", "secret"]);
    ALL.iter().for_each(|node| older.start(&mut cluster, *node));
    await_serving(&cluster, &ALL, "secret");
    for version in [Version::Current, older] {
        for node in [1, 0, 2] {
            assert!(cluster.terminate(node).success());
            if node == 0 {
                std::fs::remove_dir_all(cluster.data_dir(node)).expect("it is the test's own");
            }
            version.start(&mut cluster, node);
            await_serving(&cluster, &ALL, "secret");
        }
        if version == Version::Current {
            // The level would still allow that release, but it cannot prove its password.
            older.start(&mut cluster, 3);
            for node in ALL {
                cluster.await_log(3, &format!("raft-{node} demands proof of nodes"));
            }
            cluster.kill(3);
        }
    }
}
