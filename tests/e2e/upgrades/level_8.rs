//! The entries of feature level 8, as they were first written: allowances in their stamps, and commands,
//! transactions and scripts that name their level.

use super::packed::{pack, unpack};
use crate::support::processes::{Cluster, STEADY};
use crate::support::redis_data::{contents, succeed};
use crate::support::resp::Resp;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/upgrades/fixtures/level-8");

const COMMANDS: &str = "HSET hash a 1 b 2 c 3;HGETEX hash PXAT 9000000000000 FIELDS 1 a;\
    HGETDEL hash FIELDS 1 b;HSETEX hash FNX FIELDS 1 d 4;BITFIELD bits SET u8 0 65 INCRBY u8 8 66;\
    BITOP OR more-bits bits;PFADD visitors ann bob;PFMERGE all-visitors visitors;\
    GEOADD places 13.361389 38.115556 Palermo;MSETEX 2 one 1 two 2;DELEX one IFEQ 1;\
    XADD events 1-1 f v;XADD events KEEPREF 2-1 f v;XDELEX events DELREF IDS 1 1-1;\
    MULTI;HGETDEL hash FIELDS 1 c;INCR count;EXEC;\
    EVAL return(redis.call('pfadd',KEYS[1],'eve')) 1 visitors";

fn written() -> Cluster {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    COMMANDS.split(';').for_each(|line| drop(succeed(&mut client, line)));
    cluster
}

#[test]
fn its_log_is_replayed() {
    let mut cluster = Cluster::stopped(1, &STEADY);
    unpack(format!("{FIXTURES}/raft-0").as_ref(), &cluster.data_dir(0));
    cluster.start_node(0);
    cluster.await_leader();
    let all_of = |cluster: &Cluster| contents(&mut Resp::connect(cluster, 0), true);
    assert_eq!(all_of(&cluster), all_of(&written()));
}

/// What was stored never changes, so this leaves existing fixtures alone.
#[test]
#[ignore = "writes the fixtures of level 8"]
fn written_anew() {
    std::fs::create_dir(FIXTURES).expect("there are none yet");
    let mut cluster = written();
    assert!(cluster.terminate(0).success());
    pack(&cluster.data_dir(0), format!("{FIXTURES}/raft-0").as_ref());
}
