//! `WAIT` counts the followers that really have a write.

use crate::support::processes::{Cluster, sleep, unix_time};
use crate::support::resp::Resp;
use std::time::Duration;

#[test]
fn wait_counts_a_follower_only_when_it_has_the_write_at_any_node() {
    let cluster = Cluster::start(3, &["--election", "5s"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let late = (leader + 2) % 3;
    for node in [leader, (leader + 1) % 3] {
        let mut client = Resp::connect(&cluster, node);
        let began = unix_time();
        assert_eq!(client.pipeline(&["WAIT 2 0", "SET k 1", "WAIT 2 0"]), [":2", "+OK", ":2"]);
        assert!(unix_time() - began < Duration::from_millis(50), "{:?}", unix_time() - began);
        cluster.pause(late);
        client.expect(&[("SET k 2", "+OK"), ("WAIT 1 0", ":1"), ("WAIT 2 300", ":1")]);
        client.send(&["WAIT", "2", "0"]);
        sleep(Duration::from_millis(300));
        cluster.resume(late);
        assert_eq!(client.hear(), ":2");
        client.expect(&[("WAIT 3 100", ":2")]);
    }
}
