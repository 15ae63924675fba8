//! Data directories and a backup of each release. This version opens them, has all that was in them, and
//! goes on.

use super::packed::{pack, unpack};
use super::{
    ALL, COLLECTIONS_LEVEL, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11, LEVEL_12, LEVEL_13, RELEASES,
    Release, Version, await_field, etcd_call,
};
use crate::support::processes::{Cluster, Info, STEADY, await_condition, run};
use crate::support::redis_data::{KEYS, contents, succeed, write_all_types};
use crate::support::resp::Resp;
use raftkv_kv::{FLOOR_LEVEL, FeatureLevel, NEWEST_LEVEL, USERS_LEVEL};
use std::fs;
use std::path::{Path, PathBuf};

/// The year 2100.
const FAR: &str = "4102444800000";
/// Increments that were answered before the nodes were killed.
const ANSWERED: usize = 200;

/// For level 13. A node that finds keys in a high database needs no flag.
const DATABASES: [&str; 2] = ["--databases", "512"];

const PASSWORD: &str = "0123456789abcdef0123456789abcdef";

for_each_release!(
    a_stopped_cluster_of_the_previous_release_goes_on,
    a_killed_cluster_of_the_previous_release_has_all_that_was_answered,
    a_majority_of_a_stopped_cluster_serves_and_the_last_member_raises_the_level,
    a_killed_cluster_loses_nothing_if_it_is_killed_again_while_its_level_rises,
    a_backup_of_the_previous_release_is_restored,
);

pub(super) fn kept(release: Release, name: &str) -> PathBuf {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/upgrades/fixtures");
    fixtures.join(release.commit).join(name)
}

pub(super) fn unpacked(release: Release, state: &str) -> Cluster {
    let cluster = Cluster::stopped(3, &STEADY);
    for node in ALL {
        unpack(&kept(release, &format!("{state}/raft-{node}")), &cluster.data_dir(node));
    }
    cluster
}

/// Starts this version on the data directories of a release.
fn opened(release: Release, state: &str) -> Cluster {
    let mut cluster = unpacked(release, state);
    ALL.iter().for_each(|node| cluster.start_node(*node));
    await_level(&cluster, &ALL, NEWEST_LEVEL);
    cluster
}

fn await_level(cluster: &Cluster, nodes: &[usize], level: FeatureLevel) {
    for node in nodes {
        await_field(cluster, *node, "feature_level", &level.to_string());
    }
    cluster.await_leader_among(nodes);
    cluster.await_same_applied();
}

/// A node refuses requests that arrive before it has applied the changes of users in its log.
fn await_replayed(cluster: &Cluster) {
    cluster.await_voters(&ALL);
    cluster.await_same_applied();
}

/// What was in the cluster when it was stopped.
fn check_contents(client: &mut Resp) {
    client.expect(&[
        ("GET colour", "blue"),
        ("PEXPIRETIME far", &format!(":{FAR}")),
        ("EXISTS soon deleted", ":0"),
        ("TTL colour", ":-1"),
    ]);
}

/// The fixtures have each kind of data of level 4 twice, so that both its encodings are read. The number
/// is the id of a lease, and a part of the other names.
const IN_SNAPSHOT: u8 = 1;
const IN_LOG: u8 = 2;

/// Writes a user, a role of etcd, a lease with a key, and a key that a script has changed.
fn write_level_4(release: Release, cluster: &Cluster, n: u8) {
    if release.level < USERS_LEVEL {
        return;
    }
    Resp::connect(cluster, 0).expect(&[
        (&format!("ACL SETUSER user{n} on >{PASSWORD} ~leased* +get"), "+OK"),
        (&format!("LEASE GRANT 1000000 {n}"), &format!(":{n}")),
        (&format!("SET leased{n} held LEASE {n}"), "+OK"),
        (&format!("SET twice{n} a"), "+OK"),
        (&format!("EVAL return(redis.call('append',KEYS[1],'b')) 1 twice{n}"), ":2"),
    ]);
    etcd_call(cluster, 0, "auth/role/add", &format!(r#"{{"name":"role{n}"}}"#));
    // The key is "etcd", and the value "put".
    etcd_call(cluster, 0, "kv/put", r#"{"key":"ZXRjZA==","value":"cHV0"}"#);
}

fn check_user_and_keys(cluster: &Cluster, node: usize, n: u8) {
    let mut client = Resp::connect(cluster, node);
    client.expect(&[
        (&format!("GET twice{n}"), "ab"),
        ("GET etcd", "put"),
        (&format!("AUTH user{n} {PASSWORD}"), "+OK"),
        (&format!("GET leased{n}"), "held"),
    ]);
    assert!(client.ask("GET colour").starts_with("-NOPERM "));
}

fn check_level_4(release: Release, cluster: &Cluster, node: usize) {
    if release.level < USERS_LEVEL {
        return;
    }
    let mut client = Resp::connect(cluster, node);
    for n in [IN_SNAPSHOT, IN_LOG] {
        check_user_and_keys(cluster, node, n);
        let lease = client.ask(&format!("LEASE TTL {n} KEYS"));
        assert!(lease.ends_with(&format!(" :1000000 [leased{n}]]")), "{lease}");
        let stat = client.ask(&format!("STAT twice{n}"));
        assert!(stat.contains("version :2"), "{stat}");
        let roles = etcd_call(cluster, node, "auth/role/list", "{}");
        assert!(roles.contains(&format!(r#""role{n}""#)), "{roles}");
    }
}

/// The keys of level 7 begin with these words: those in the snapshot and the backup, those that the log
/// has as the records of a restore, and those that it has as commands.
const SAVED: &str = "7-saved-";
const LOADED: &str = "7-loaded-";
const LOGGED: &str = "7-logged-";
/// Too many for the small layouts.
const ELEMENTS: usize = 130;

/// Writes all types in several databases, and then keys of database 7 through a transaction, a script, a
/// blocking command and a move.
fn write_level_7(cluster: &Cluster, prefix: &str) {
    let mut client = Resp::connect(cluster, 0);
    write_all_types(&mut client, prefix, ELEMENTS, true);
    let lines = "SELECT 7; WATCH @queue; MULTI; RPUSH @queue a b c; INCR @count; EXEC; \
        EVAL return(redis.call('hset',KEYS[1],'f','v')) 1 @scripted; BLMOVE @queue @taken LEFT LEFT 0; \
        SELECT 8; SADD @moved a; MOVE @moved 7";
    lines.split("; ").for_each(|line| drop(succeed(&mut client, &line.replace('@', prefix))));
}

/// Compares with a new cluster of this version that has got the same commands.
fn check_level_7(release: Release, cluster: &Cluster, prefixes: &[&str]) {
    if release.level < COLLECTIONS_LEVEL {
        return;
    }
    let fresh = Cluster::start(1, &STEADY);
    fresh.await_leader();
    prefixes.iter().for_each(|prefix| write_level_7(&fresh, prefix));
    let expected = contents(&mut Resp::connect(&fresh, 0), true);
    assert_eq!(expected.len(), prefixes.len() * (KEYS + 5));
    let mut found = contents(&mut Resp::connect(cluster, 0), true);
    found.retain(|line| line.split(' ').nth(1).is_some_and(|key| key.starts_with("7-")));
    assert_eq!(found, expected);
}

/// Writes a library, a user with a selector, a protected queue, and keys with the commands of level 8.
/// Each node gets some of them, so that the log has forwarded entries.
fn write_level_8(release: Release, cluster: &Cluster, n: u8) {
    if release.level < LEVEL_8 {
        return;
    }
    let mut clients = ALL.map(|node| Resp::connect(cluster, node));
    let function = "function(keys) return redis.call('pfadd', keys[1], 'eve') end";
    let code = format!("#!lua name=library{n}\nredis.register_function('visit{n}', {function})");
    clients[0].send(&["FUNCTION", "LOAD", &code]);
    assert_eq!(clients[0].hear(), format!("library{n}"));
    let lines = "ACL SETUSER selective@ on nopass (~bits@ +get); QUEUES PROTECT delivered:jobs@; \
        PFADD visitors@ ann bob; FCALL visit@ 1 visitors@; BITFIELD bits@ SET u8 0 65; \
        GEOADD places@ 13.361389 38.115556 Palermo; HSETEX fields@ PXAT 4102444800000 FIELDS 2 a 1 b 2; \
        HGETDEL fields@ FIELDS 1 b; RPUSH jobs@ a b c; LPOP jobs@";
    for (at, line) in lines.split("; ").enumerate() {
        cluster.await_same_applied();
        succeed(&mut clients[at % 3], &line.replace('@', &n.to_string()));
    }
    succeed(&mut clients[0], &format!("SET {} long", long_key(n)));
    await_condition("the pop to be confirmed", || {
        cluster.info(0).is_some_and(|info| info["held_elements"] == "0")
    });
}

/// Too long for the earlier levels.
fn long_key(n: u8) -> String {
    n.to_string().repeat(5000)
}

fn check_level_8(release: Release, cluster: &Cluster, numbers: &[u8]) {
    if release.level < LEVEL_8 {
        return;
    }
    for n in numbers {
        let mut client = Resp::connect(cluster, 0);
        let queues = client.ask("QUEUES LIST");
        assert!(queues.contains(&format!("jobs{n}")), "{queues}");
        client.expect(&[
            (&format!("PFCOUNT visitors{n}"), ":3"),
            (&format!("FCALL visit{n} 1 visitors{n}"), ":0"),
            (&format!("GEOHASH places{n} Palermo"), "[sqc8b49rny0]"),
            (&format!("HPEXPIRETIME fields{n} FIELDS 2 a b"), &format!("[:{FAR} :-2]")),
            (&format!("LRANGE jobs{n} 0 -1"), "[b c]"),
            (&format!("GET {}", long_key(*n)), "long"),
            (&format!("AUTH selective{n} any"), "+OK"),
            (&format!("GET bits{n}"), "A"),
        ]);
        assert!(client.ask("GET colour").starts_with("-NOPERM "));
    }
}

/// Writes messages, a long string in parts, a job with RQ's record, and a pop for a waiting client.
fn write_level_9(release: Release, cluster: &Cluster, n: u8) {
    if release.level < LEVEL_9 {
        return;
    }
    let follower = (cluster.await_leader() + 1) % 3;
    let [mut client, mut waiter, mut subscriber] =
        [follower; 3].map(|node| Resp::connect(cluster, node));
    succeed(&mut subscriber, "SUBSCRIBE news");
    waiter.send_line(&format!("BLPOP awaited{n} 0"));
    await_condition("the client to wait", || client.ask("INFO").contains("blocked_clients:1\r"));
    let lines = "PUBLISH news plain; EVAL return(redis.call('publish','news','scripted')) 0; \
        SETRANGE rope@ 9000 end; MULTI; SETBIT rope@ 1 1; GETRANGE rope@ 0 0; EXEC; \
        QUEUES PROTECT rq; RPUSH rq:queue:@ a b; LPOP rq:queue:@; ZADD rq:wip:@ 1 a; \
        HSET rq:job:a status started; QUEUES UNPARK *; RPUSH awaited@ a b";
    for line in lines.split("; ") {
        succeed(&mut client, &line.replace('@', &n.to_string()));
    }
    assert_eq!(waiter.hear(), format!("[awaited{n} a]"));
    assert_eq!(subscriber.hear(), "[message news plain]");
}

fn check_level_9(release: Release, cluster: &Cluster, numbers: &[u8]) {
    if release.level < LEVEL_9 {
        return;
    }
    for n in numbers {
        Resp::connect(cluster, 0).expect(&[
            (&format!("GETRANGE rope{n} 9000 -1"), "end"),
            (&format!("GETBIT rope{n} 1"), ":1"),
            (&format!("LRANGE rq:queue:{n} 0 -1"), "[b]"),
            (&format!("LRANGE awaited{n} 0 -1"), "[b]"),
        ]);
    }
    assert_eq!(cluster.info(0).expect("it answers")["held_elements"], "0");
}

/// A setting of the cluster for the snapshot, and one for the log.
const SETTINGS: [[&str; 2]; 2] = [["maxmemory-policy", "volatile-ttl"], ["maxmemory", "500000000"]];

/// Writes a setting, a flush with its undo, an exchange of databases, and a job for a waiting consumer.
fn write_level_10(release: Release, cluster: &Cluster, n: u8) {
    if release.level < LEVEL_10 {
        return;
    }
    let follower = (cluster.await_leader() + 1) % 3;
    let [mut client, mut waiter] = [follower; 2].map(|node| Resp::connect(cluster, node));
    let setting = SETTINGS[usize::from(n - 1)].join(" ");
    succeed(&mut client, &format!("XGROUP CREATE stream{n} workers 0 MKSTREAM"));
    waiter.send_line(&format!("XREADGROUP GROUP workers ann BLOCK 0 STREAMS stream{n} >"));
    await_condition("the client to wait", || client.ask("INFO").contains("blocked_clients:1\r"));
    succeed(&mut client, &format!("XADD stream{n} 1-1 job a"));
    assert!(waiter.hear().contains("1-1"));
    let lines = format!("CONFIG SET {setting}; SELECT 12; RPUSH undone{n} a b; FLUSHDB");
    lines.split("; ").for_each(|line| drop(succeed(&mut client, line)));
    let undo = |words: &[&str]| {
        let (status, output, errors) = run(&mut Version::Released(release).cltraft(cluster, words));
        assert_eq!(status, Some(0), "{words:?}: {output}{errors}");
        output
    };
    let mistakes = undo(&["undo"]);
    let flush = mistakes.lines().find(|line| line.contains(&format!("undone{n}")));
    undo(&["undo", flush.and_then(|line| line.split(' ').next()).expect("its index"), "--yes"]);
    succeed(&mut client, &format!("SWAPDB 12 {}", 12 + n));
}

fn check_level_10(release: Release, cluster: &Cluster, numbers: &[u8]) {
    if release.level < LEVEL_10 {
        return;
    }
    for n in numbers {
        Resp::connect(cluster, 0).expect(&[
            (&format!("XPENDING stream{n} workers"), "[:1 1-1 1-1 [[ann 1]]]"),
            (&format!("SELECT {}", 12 + n), "+OK"),
            (&format!("LRANGE undone{n} 0 -1"), "[a b]"),
        ]);
    }
}

/// Writes a bounded counter, an entry that its consumer has given back, and a user of one database.
fn write_level_11(release: Release, cluster: &Cluster, n: u8) {
    if release.level < LEVEL_11 {
        return;
    }
    let mut client = Resp::connect(cluster, 0);
    let lines = "INCREX bounded@ BYFLOAT 3.5 UBOUND 2.5 SATURATE PXAT 4102444800000; \
        XGROUP CREATE returned@ workers 0 MKSTREAM; XADD returned@ 1-1 job a; \
        XREADGROUP GROUP workers ann STREAMS returned@ >; XNACK returned@ workers FAIL IDS 1 1-1; \
        ACL SETUSER confined@ on nopass ~* db=0 +get +select";
    for line in lines.split("; ") {
        succeed(&mut client, &line.replace('@', &n.to_string()));
    }
}

fn check_level_11(release: Release, cluster: &Cluster, numbers: &[u8]) {
    if release.level < LEVEL_11 {
        return;
    }
    for n in numbers {
        let mut client = Resp::connect(cluster, 0);
        client.expect(&[
            (&format!("PEXPIRETIME bounded{n}"), &format!(":{FAR}")),
            (&format!("XPENDING returned{n} workers - + 9"), "[[1-1  :-1 :1]]"),
            (&format!("AUTH confined{n} any"), "+OK"),
            (&format!("GET bounded{n}"), "2.5"),
        ]);
        assert!(client.ask("SELECT 1").starts_with("-NOPERM "));
    }
}

/// Writes indexes of hashes and of documents, one that is dropped, and a document that a filter changes.
fn write_level_12(release: Release, cluster: &Cluster, n: u8) {
    if release.level < LEVEL_12 {
        return;
    }
    let mut client = Resp::connect(cluster, 0);
    let lines = r#"FT.CREATE books# PREFIX 1 book#: SCHEMA title TEXT year NUMERIC SORTABLE
        FT.CREATE carts# ON JSON PREFIX 1 cart#: SCHEMA $.user AS user TAG SORTABLE
        FT.CREATE dropped# PREFIX 1 dropped#: SCHEMA a TAG
        HSET dropped#:1 a b
        FT.DROPINDEX dropped# DD
        HSET book#:1 title Rivers year 1999
        JSON.SET cart#:1 $ {"user":"ann","items":[{"n":1,"tags":["a","b"]},{"n":2.5,"tags":["c"]}]}
        JSON.NUMINCRBY cart#:1 $..n 1
        JSON.SET cart#:1 $.items[?(@.tags[*]!="a")].n 0"#;
    for line in lines.lines() {
        succeed(&mut client, &line.trim().replace('#', &n.to_string()));
    }
}

fn check_level_12(release: Release, cluster: &Cluster, numbers: &[u8]) {
    if release.level < LEVEL_12 {
        return;
    }
    // At level 12, several matches of a filter count as no value.
    let numbers_left = if release.level == LEVEL_12 { "[0,0]" } else { "[2,0]" };
    for n in numbers {
        let mut client = Resp::connect(cluster, 0);
        client.expect(&[
            (&format!("FT.SEARCH books{n} river NOCONTENT"), &format!("[:1 book{n}:1]")),
            (&format!("FT.SEARCH carts{n} @user:{{ann}} NOCONTENT"), &format!("[:1 cart{n}:1]")),
            (&format!("EXISTS dropped{n}:1"), ":0"),
            (&format!("JSON.GET cart{n}:1 $..n"), numbers_left),
        ]);
        assert!(!client.ask("FT._LIST").contains("dropped"));
    }
}

/// Writes keys in both encodings of a high database, an altered index with a language and an alias, and a
/// task of Celery that is held without a pattern until its record.
fn write_level_13(release: Release, cluster: &Cluster, n: u8) {
    if release.level < LEVEL_13 {
        return;
    }
    let follower = (cluster.await_leader() + 1) % 3;
    let mut client = Resp::connect(cluster, follower);
    let lines = r#"FT.CREATE german# LANGUAGE german PREFIX 1 de#: SCHEMA title TEXT
        FT.ALTER german# SCHEMA ADD year NUMERIC
        FT.ALIASADD alias# german#
        HSET de#:1 title Kinder year 1999
        SELECT 16
        SET high# a PXAT 4102444800000
        COPY high# high# DB 511
        SELECT 511
        SADD _kombu.binding.tasks# any
        LPUSH tasks# {"body":"","headers":{"task":"add"},"properties":{"delivery_tag":"t#"}} next
        BRPOP tasks# 0"#;
    for line in lines.lines() {
        cluster.await_same_applied();
        succeed(&mut client, &line.trim().replace('#', &n.to_string()));
    }
    await_field(cluster, follower, "held_elements", "1");
    succeed(&mut client, &format!("HSET unacked t{n} task"));
    await_field(cluster, follower, "held_elements", "0");
}

fn check_level_13(release: Release, cluster: &Cluster, numbers: &[u8]) {
    if release.level < LEVEL_13 {
        return;
    }
    for n in numbers {
        let search = format!("FT.SEARCH alias{n} Kindern NOCONTENT SORTBY year");
        Resp::connect(cluster, 0).expect(&[
            (&search, &format!("[:1 de{n}:1]")),
            ("SELECT 16", "+OK"),
            (&format!("PEXPIRETIME high{n}"), &format!(":{FAR}")),
            ("SELECT 511", "+OK"),
            (&format!("GET high{n}"), "a"),
            (&format!("LRANGE tasks{n} 0 -1"), "[next]"),
        ]);
    }
}

/// A restore of a backup leaves the settings alone.
fn check_settings(release: Release, cluster: &Cluster) {
    for [name, value] in SETTINGS.iter().filter(|_| release.level >= LEVEL_10) {
        let setting = Resp::connect(cluster, 0).ask(&format!("CONFIG GET {name}"));
        assert_eq!(setting, format!("[{name} {value}]"));
    }
}

fn check_levels(release: Release, cluster: &Cluster) {
    check_level_7(release, cluster, &[SAVED, LOADED, LOGGED]);
    check_level_8(release, cluster, &[IN_SNAPSHOT, IN_LOG]);
    check_level_9(release, cluster, &[IN_SNAPSHOT, IN_LOG]);
    check_level_10(release, cluster, &[IN_SNAPSHOT, IN_LOG]);
    check_level_11(release, cluster, &[IN_SNAPSHOT, IN_LOG]);
    check_level_12(release, cluster, &[IN_SNAPSHOT, IN_LOG]);
    check_level_13(release, cluster, &[IN_SNAPSHOT, IN_LOG]);
    check_settings(release, cluster);
}

fn a_stopped_cluster_of_the_previous_release_goes_on(release: Release) {
    let mut cluster = opened(release, "stopped");
    for node in ALL {
        let mut client = Resp::connect(&cluster, node);
        check_contents(&mut client);
        client.expect(&[("GET added", "later")]);
        let info = cluster.info(node).expect("it answers");
        assert_eq!(info["raft_damaged"], "0");
        assert!(info["raft_snapshot_index"] != "0", "it has read a snapshot");
        check_level_4(release, &cluster, node);
    }
    check_levels(release, &cluster);
    let mut client = Resp::connect(&cluster, 0);
    let session = client.ask("GET session");
    // It was carried out by the previous release.
    client.expect(&[
        (&format!("SESSION {session} 1 INCR counter"), ":42"),
        ("GET counter", "42"),
        (&format!("SESSION {session} 2 INCR counter"), ":43"),
        ("SET colour green", "+OK"),
    ]);
    cluster.await_same_applied();
    ALL.iter().for_each(|node| cluster.kill(*node));
    ALL.iter().for_each(|node| cluster.start_node(*node));
    await_replayed(&cluster);
    let mut client = Resp::connect(&cluster, 1);
    client.expect(&[("GET colour", "green"), ("GET counter", "43")]);
}

fn a_majority_of_a_stopped_cluster_serves_and_the_last_member_raises_the_level(release: Release) {
    let mut cluster = unpacked(release, "stopped");
    [0, 1].into_iter().for_each(|node| cluster.start_node(node));
    await_level(&cluster, &[0, 1], FLOOR_LEVEL);
    check_contents(&mut Resp::connect(&cluster, 1));
    check_level_4(release, &cluster, 1);
    check_levels(release, &cluster);
    Resp::connect(&cluster, 0).expect(&[("RPUSH missed a", ":1")]);
    cluster.start_node(2);
    await_level(&cluster, &ALL, NEWEST_LEVEL);
    check_level_4(release, &cluster, 2);
    Resp::connect(&cluster, 2).expect(&[("LPOP missed", "a")]);
}

fn a_killed_cluster_of_the_previous_release_has_all_that_was_answered(release: Release) {
    check_killed(release, &opened(release, "killed"));
}

/// All nodes are killed as soon as one leads, and again as soon as a log has a higher level.
fn a_killed_cluster_loses_nothing_if_it_is_killed_again_while_its_level_rises(release: Release) {
    let mut cluster = unpacked(release, "killed");
    let leads = |info: &Info| info["raft_role"] == "leader";
    let has_risen = |info: &Info| {
        info["feature_level_agreed"].parse::<FeatureLevel>().expect("a number") > release.level
    };
    for is_due in [&leads as &dyn Fn(&Info) -> bool, &has_risen] {
        ALL.iter().for_each(|node| cluster.start_node(*node));
        await_condition("the level to rise", || {
            ALL.iter().any(|node| cluster.info(*node).is_some_and(|info| is_due(&info)))
        });
        ALL.iter().for_each(|node| cluster.kill(*node));
    }
    ALL.iter().for_each(|node| cluster.start_node(*node));
    await_level(&cluster, &ALL, NEWEST_LEVEL);
    check_killed(release, &cluster);
}

fn check_killed(release: Release, cluster: &Cluster) {
    let mut client = Resp::connect(cluster, 0);
    check_contents(&mut client);
    check_level_4(release, cluster, 0);
    check_levels(release, cluster);
    if release.level >= LEVEL_11 {
        client.expect(&[("GET unsynced", "kept")]);
    }
    let hits: usize = client.ask("GET hits").parse().expect("a number");
    assert!(hits >= ANSWERED, "{hits}");
    assert_eq!(client.ask("INCR hits"), format!(":{}", hits + 1));
}

fn a_backup_of_the_previous_release_is_restored(release: Release) {
    let cluster = Cluster::start(1, &[&STEADY[..], &DATABASES].concat());
    cluster.await_leader();
    let file = kept(release, "all.backup");
    let file = file.to_str().expect("text");
    for words in [["check", file], ["restore", file]] {
        let (status, _, errors) = run(&mut Version::Current.cltraft(&cluster, &words));
        assert_eq!(status, Some(0), "{words:?}: {errors}");
    }
    check_contents(&mut Resp::connect(&cluster, 0));
    check_level_7(release, &cluster, &[SAVED]);
    check_level_8(release, &cluster, &[IN_SNAPSHOT]);
    check_level_9(release, &cluster, &[IN_SNAPSHOT]);
    check_level_10(release, &cluster, &[IN_SNAPSHOT]);
    check_level_11(release, &cluster, &[IN_SNAPSHOT]);
    check_level_12(release, &cluster, &[IN_SNAPSHOT]);
    check_level_13(release, &cluster, &[IN_SNAPSHOT]);
    if release.level >= USERS_LEVEL {
        check_user_and_keys(&cluster, 0, IN_SNAPSHOT);
    }
}

/// What a release has stored never changes, so this leaves existing fixtures alone.
#[test]
#[ignore = "writes the fixtures of a new release, with its programs: see CONTRIBUTING.md"]
fn written_anew() {
    let is_new = |release: &Release| !kept(*release, "killed").exists();
    let new: Vec<Release> = RELEASES.into_iter().filter(is_new).collect();
    assert!(!new.is_empty(), "every release has its fixtures");
    new.into_iter().for_each(write_fixtures);
}

fn write_fixtures(release: Release) {
    let mut cluster = Cluster::stopped(3, &[&STEADY[..], &DATABASES].concat());
    ALL.iter().for_each(|node| Version::Released(release).start(&mut cluster, *node));
    cluster.await_voters(&ALL);
    let mut client = Resp::connect(&cluster, 0);
    let session = client.ask("SESSION OPEN");
    client.expect(&[
        ("SET colour blue", "+OK"),
        (&format!("SET far away PXAT {FAR}"), "+OK"),
        ("SET soon gone PX 1", "+OK"),
        ("SET deleted 1", "+OK"),
        ("DEL deleted", ":1"),
        ("SET counter 41", "+OK"),
        (&format!("SET session {session}"), "+OK"),
        (&format!("SESSION {session} 1 INCR counter"), ":42"),
    ]);
    write_level_4(release, &cluster, IN_SNAPSHOT);
    if release.level >= COLLECTIONS_LEVEL {
        write_level_7(&cluster, SAVED);
    }
    write_from_level_8(release, &cluster, IN_SNAPSHOT);
    // Each leader takes a snapshot for its backup.
    let backup = kept(release, "all.backup");
    let backup = backup.to_str().expect("text");
    for node in ALL {
        let name = format!("raft-{node}");
        for words in [&["transfer", &name][..], &["backup", "--force", backup]] {
            let (status, _, errors) = run(&mut Version::Released(release).cltraft(&cluster, words));
            assert_eq!(status, Some(0), "{words:?}: {errors}");
        }
    }
    let leader = cluster.await_leader();
    Resp::connect(&cluster, leader).expect(&[("SET added later", "+OK")]);
    write_level_4(release, &cluster, IN_LOG);
    if release.level >= COLLECTIONS_LEVEL {
        merge_level_7(release, &cluster);
        write_level_7(&cluster, LOGGED);
    }
    write_from_level_8(release, &cluster, IN_LOG);
    cluster.await_same_applied();
    ALL.iter().for_each(|node| assert!(cluster.terminate(*node).success()));
    keep(release, &cluster, "stopped");

    if release.level >= LEVEL_11 {
        // After the first kill, the leader skips revisions. The second leaves the hits in `wal-tail`.
        start_with_everysec(release, &mut cluster);
        Resp::connect(&cluster, 0).expect(&[("SET unsynced kept", "+OK")]);
        ALL.iter().for_each(|node| cluster.kill(*node));
        start_with_everysec(release, &mut cluster);
    } else {
        ALL.iter().for_each(|node| Version::Released(release).start(&mut cluster, *node));
        await_replayed(&cluster);
    }
    let mut client = Resp::connect(&cluster, 0);
    (0..2 * ANSWERED).for_each(|_| client.send(&["INCR", "hits"]));
    (1..=ANSWERED).for_each(|hits| assert_eq!(client.hear(), format!(":{hits}")));
    ALL.iter().for_each(|node| cluster.kill(*node));
    keep(release, &cluster, "killed");
}

fn write_from_level_8(release: Release, cluster: &Cluster, n: u8) {
    write_level_8(release, cluster, n);
    write_level_9(release, cluster, n);
    write_level_10(release, cluster, n);
    write_level_11(release, cluster, n);
    write_level_12(release, cluster, n);
    write_level_13(release, cluster, n);
}

fn start_with_everysec(release: Release, cluster: &mut Cluster) {
    for node in ALL {
        Version::Released(release).start_with(cluster, node, &["--appendfsync", "everysec"]);
    }
    await_replayed(cluster);
    let mut client = Resp::connect(cluster, 0);
    await_condition("all nodes to acknowledge a write before its sync", || {
        succeed(&mut client, "INCR attempts");
        let mut infos = ALL.iter().map(|node| cluster.info(*node).expect("it runs"));
        infos.all(|info| info["raft_log_synced_index"] != info["raft_last_log_index"])
    });
}

/// Restores the backup of another cluster of the release into this one.
fn merge_level_7(release: Release, cluster: &Cluster) {
    let (released, mut source) = (Version::Released(release), Cluster::stopped(1, &STEADY));
    released.start(&mut source, 0);
    source.await_leader();
    write_level_7(&source, LOADED);
    let file = source.data_dir(0).with_extension("backup");
    let file = file.to_str().expect("text");
    for (cluster, words) in
        [(&source, &["backup", file][..]), (cluster, &["restore", "--merge", file])]
    {
        let (status, _, errors) = run(&mut released.cltraft(cluster, words));
        assert_eq!(status, Some(0), "{words:?}: {errors}");
    }
}

pub(super) fn keep(release: Release, cluster: &Cluster, state: &str) {
    fs::create_dir_all(kept(release, state)).expect("a folder in the repository");
    for node in ALL {
        pack(&cluster.data_dir(node), &kept(release, &format!("{state}/raft-{node}")));
    }
}
