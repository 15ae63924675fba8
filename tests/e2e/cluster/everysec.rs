//! A cluster that commits from memory. The simulators cut the power; here processes are killed.

use crate::support::processes::{Cluster, await_condition, cltraft, run};
use crate::support::resp::Resp;

#[test]
fn voters_that_were_killed_together_name_the_missing_one_and_lose_nothing() {
    let mut cluster = Cluster::start(3, &["--appendfsync", "everysec"]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    let mut count = 0;
    // A voter that outlives another one syncs and removes its tail, so all stop before the first kill.
    await_condition("all voters hold entries", || {
        count += 1;
        assert_eq!(client.ask("INCR n"), format!(":{count}"));
        (0..3).for_each(|node| cluster.pause(node));
        let all_hold = (0..3).all(|node| cluster.data_dir(node).join("wal-tail").exists());
        if !all_hold {
            (0..3).for_each(|node| cluster.resume(node));
        }
        all_hold
    });
    (0..3).for_each(|node| cluster.kill(node));

    cluster.start_node(0);
    cluster.start_node(1);
    await_condition("the status says what the voters wait for", || {
        let (_, out, errors) = run(&mut cltraft(&cluster, &["status"]));
        (out + &errors).contains("it waits for raft-2, or for any voter that has not crashed")
    });

    cluster.start_node(2);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    assert_eq!(client.ask("INCR n"), format!(":{}", count + 1));
}
