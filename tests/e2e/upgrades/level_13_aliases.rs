//! The aliases and altered indexes of feature level 13, as they were first written: a snapshot with two
//! aliases, and a log with each new kind of change.

use super::Version;
use super::packed::{pack, unpack};
use crate::support::processes::{Cluster, STEADY, cltraft_exits};
use crate::support::resp::Resp;
use std::path::Path;

const FIXTURE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/upgrades/fixtures/level-13/aliases");

fn started(cluster: &mut Cluster) -> Resp {
    Version::Current.start(cluster, 0);
    Resp::connect(cluster, cluster.await_leader())
}

fn check(client: &mut Resp) {
    client.expect(&[
        ("FT.SEARCH saved @genre:{travel} NOCONTENT", "[:1 book:1]"),
        ("FT.SEARCH moved @year:{1999} NOCONTENT", "[:1 book:1]"),
        ("FT.SEARCH dropped *", "-No such index dropped"),
    ]);
}

#[test]
fn a_node_and_a_restore_have_the_aliases_of_a_stored_directory() {
    let mut cluster = Cluster::stopped(1, &STEADY);
    let copy = cluster.data_dir(0).with_extension("copy");
    unpack(FIXTURE.as_ref(), &copy);
    unpack(FIXTURE.as_ref(), &cluster.data_dir(0));
    let mut client = started(&mut cluster);
    check(&mut client);
    client.expect(&[("FLUSHALL", "+OK"), ("FT._LIST", "[]")]);
    cltraft_exits(&cluster, &["restore", copy.to_str().expect("text")], 0);
    check(&mut client);
}

#[test]
#[ignore = "writes the fixture of the aliases of level 13"]
fn written_anew() {
    assert!(!Path::new(FIXTURE).exists(), "what was stored never changes");
    let mut cluster = Cluster::stopped(1, &STEADY);
    let mut client = started(&mut cluster);
    client.expect(&[
        ("HSET book:1 genre travel year 1999", ":2"),
        ("FT.CREATE first SCHEMA genre TAG", "+OK"),
        ("FT.ALIASADD saved first", "+OK"),
        ("FT.ALIASADD dropped first", "+OK"),
        ("SAVE", "+OK"),
        ("FT.CREATE second SCHEMA other TAG", "+OK"),
        ("FT.ALTER second SCHEMA ADD year TAG", "+OK"),
        ("FT.ALIASADD moved first", "+OK"),
        ("FT.ALIASUPDATE moved second", "+OK"),
        ("FT.ALIASDEL dropped", "+OK"),
    ]);
    check(&mut client);
    cluster.kill(0);
    pack(&cluster.data_dir(0), FIXTURE.as_ref());
}
