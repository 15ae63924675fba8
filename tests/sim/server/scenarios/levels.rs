//! Changes of the feature level.

use crate::support::processes::{Cluster, sleep};
use crate::support::resp::Resp;
use std::time::Duration;

#[test]
fn a_read_does_not_use_a_level_that_is_not_committed_yet() {
    let cluster = Cluster::start(3, &["--election", "2s"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let [mut admin, mut client] = [leader; 2].map(|it| Resp::connect(&cluster, it));
    assert!(!admin.ask("RAFT LEVEL 13").starts_with('-'));
    client.expect(&[("SET a 1", "+OK")]);
    sleep(Duration::from_secs(5));
    cluster.set_latency(Duration::from_millis(20));
    admin.send_line("RAFT LEVEL 14");
    for _ in 0..20 {
        sleep(Duration::from_millis(10));
        client.send_line("BITCOUNT a");
    }
    assert_eq!([(); 20].map(|()| client.hear()), [":3"; 20]);
    assert!(!admin.hear().starts_with('-'));
}

#[test]
fn a_held_level_outlasts_all_processes() {
    let mut cluster = Cluster::start(3, &[]);
    let levels = |cluster: &Cluster| {
        cluster.await_voters(&[0, 1, 2]);
        sleep(Duration::from_secs(5));
        [0, 1, 2].map(|node| cluster.info(node).expect("it answers")["feature_level"].clone())
    };
    assert_eq!(levels(&cluster), ["14"; 3]);
    Resp::connect(&cluster, 0).expect(&[("RAFT LEVEL 13", "+OK")]);
    assert_eq!(levels(&cluster), ["13"; 3]);
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.start_node(node));
    assert_eq!(levels(&cluster), ["13"; 3]);
    Resp::connect(&cluster, 0).expect(&[("RAFT LEVEL 14", "+OK")]);
    assert_eq!(levels(&cluster), ["14"; 3]);
}
