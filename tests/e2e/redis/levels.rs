//! A cluster that is held at the previous release's feature level.

use crate::support::processes::{Cluster, STEADY, await_condition, cltraft_exits};
use crate::support::resp::Resp;

#[test]
fn the_status_names_the_command_that_raises_the_level() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let advice = format!("run: cltraft member level {}", raftkv_kv::NEWEST_LEVEL);
    let advises = || cltraft_exits(&cluster, &["status"], 0).contains(&advice);
    assert!(!advises());
    Resp::connect(&cluster, 0).expect(&[("RAFT LEVEL 13", "+OK")]);
    await_condition("the status has the advice", advises);
}
