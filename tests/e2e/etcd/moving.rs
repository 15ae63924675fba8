//! What must hold for clients that come from etcd, or back from a backup: revisions, versions and
//! leases. The source of an import is a cluster of raftkv here, and a real etcd in `tests/interop/etcd`.

use super::{JSON, begin_post, call, get, number, post, read_head};
use crate::support::link::Link;
use crate::support::processes::{Cluster, STEADY, await_condition, cltraft_at, run};
use crate::support::resp::Resp;
use raftkv_util::base64;
use std::io::{BufRead, Read, Write, copy};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::thread;

fn b64(text: &str) -> String {
    base64::encode(text.as_bytes())
}

fn started(size: usize) -> Cluster {
    let cluster = Cluster::start(size, &STEADY);
    cluster.await_leader();
    cluster
}

fn cltraft(cluster: &Cluster, words: &[&str]) -> (Option<i32>, String, String) {
    run(&mut cltraft_at(&cluster.address(0), words))
}

fn succeeds(cluster: &Cluster, words: &[&str]) -> String {
    let (status, output, errors) = cltraft(cluster, words);
    assert_eq!(status, Some(0), "{words:?}: {output}{errors}");
    output
}

fn backup_of(cluster: &Cluster) -> String {
    let file = cluster.data_dir(0).with_extension("backup").to_str().expect("text").to_owned();
    succeeds(cluster, &["backup", "--force", &file]);
    file
}

fn put(cluster: &Cluster, node: usize, key: &str, lease: i64) -> u64 {
    let request = format!(r#"{{"key":"{}","value":"dg==","lease":"{lease}"}}"#, b64(key));
    number(&call(cluster, node, "/v3/kv/put", &request), "revision")
}

fn grant(cluster: &Cluster, node: usize, id: i64) -> String {
    call(cluster, node, "/v3/lease/grant", &format!(r#"{{"TTL":600,"ID":"{id}"}}"#))
}

const ALL_KEYS: &str = r#"{"key":"AA==","range_end":"AA=="}"#;

/// The revision, and all keys with everything that is known of them.
fn contents(cluster: &Cluster, node: usize) -> (u64, String) {
    let answer = call(cluster, node, "/v3/kv/range", ALL_KEYS);
    let keys = answer.split_once(r#""kvs":"#).map_or("", |(_, keys)| keys);
    (number(&answer, "revision"), keys.to_owned())
}

/// A cluster in which the order of creation differs from that of the keys.
fn source() -> Cluster {
    let cluster = started(1);
    for lease in [0x20, -5] {
        grant(&cluster, 0, lease);
        call(
            &cluster,
            0,
            "/v3/lock/lock",
            &format!(r#"{{"name":"{}","lease":"{lease}"}}"#, b64(&lease.to_string())),
        );
        put(&cluster, 0, &format!("queue/{lease}"), lease);
    }
    (0..30).for_each(|_| _ = put(&cluster, 0, "counter", 0));
    cluster
}

/// The first message of a watch on all keys that has events or ends it.
fn watch_from(cluster: &Cluster, node: usize, revision: u64) -> String {
    let keys = r#""key":"AA==","range_end":"AA==""#;
    let request = format!(r#"{{"create_request":{{{keys},"start_revision":"{revision}"}}}}"#);
    let mut answer = begin_post(cluster, node, "/v3/watch", JSON, &request);
    assert_eq!(read_head(&mut answer), 200);
    let mut lines = answer.lines().map(|line| line.expect("the watch goes on"));
    lines.find(|line| line.contains("events") || line.contains("canceled")).expect("a message")
}

/// Everything that counts by revisions goes on above those of the source, at every node.
fn check_goes_on_from(source: &Cluster, cluster: &Cluster) {
    let (old_revision, keys) = contents(source, 0);
    for node in 0..cluster.size() {
        let (revision, copied) = contents(cluster, node);
        assert_eq!(copied, keys);
        assert!(revision > old_revision, "{revision} after {old_revision}");
        assert!(watch_from(cluster, node, old_revision).contains("compact_revision"));
    }
    let node = cluster.size() - 1;
    let (revision, _) = contents(cluster, node);
    let written = put(cluster, node, "counter", 0);
    let event = watch_from(cluster, node, revision + 1);
    assert_eq!((number(&event, "mod_revision"), number(&event, "version")), (written, 31));
    let token = cluster.client().put(b"fenced", b"1").expect("it is written").index;
    let mut redis = Resp::connect(cluster, node);
    assert!(redis.ask("STAT fenced").contains(&format!("mod_revision :{token} ")));
    redis.expect(&[
        ("WATCH counter", "+OK"),
        ("MULTI", "+OK"),
        ("DEL fenced", "+QUEUED"),
        ("EXEC", "[:1]"),
    ]);
    redis.expect(&[("LEASE REVOKE -5", ":2")]);
    redis.send_line(&format!("CHANGES PREFIX fenced FROM {token}"));
    let mut heard = std::iter::repeat_with(|| redis.hear());
    assert!(
        heard
            .find(|said| said.contains("fenced"))
            .is_some_and(|it| it.contains(&token.to_string()))
    );
}

#[test]
fn a_restore_keeps_revisions_versions_and_leases() {
    let (source, mut cluster) = (source(), started(3));
    succeeds(&cluster, &["restore", &backup_of(&source)]);
    // The leader starts from a snapshot, and the others from their logs.
    backup_of(&cluster);
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.start_node(node));
    cluster.await_leader();
    cluster.await_same_applied();
    check_goes_on_from(&source, &cluster);
}

#[test]
fn revisions_never_fall_in_a_cluster_that_is_further_or_begins_with_a_restored_state() {
    let (source, further) = (source(), started(1));
    let file = backup_of(&source);
    succeeds(&further, &["restore", &file]);
    let before = put(&further, 0, "later", 0);
    succeeds(&further, &["restore", "--replace", &file]);
    assert!(contents(&further, 0).0 > before);

    let mut new = Cluster::stopped(1, &STEADY);
    let directory = new.data_dir(0).to_str().expect("text").to_owned();
    succeeds(
        &new,
        &["restore", "--data-dir", &directory, "--name", "raft-0", &backup_of(&further)],
    );
    new.start_node(0);
    new.await_leader();
    assert!(contents(&new, 0).0 > contents(&further, 0).0);
    check_goes_on_from(&source, &new);
}

#[test]
fn merged_keys_are_new_writes_above_the_revision_of_the_backup() {
    let (source, cluster) = (source(), started(1));
    let own = put(&cluster, 0, "own", 0);
    succeeds(&cluster, &["restore", "--merge", &backup_of(&source)]);
    assert!(number(&watch_from(&cluster, 0, own + 1), "mod_revision") > contents(&source, 0).0);
}

#[test]
fn an_import_keeps_revisions_versions_and_leases() {
    let (source, cluster) = (source(), started(3));
    let from = format!("http://{}", source.address(0));
    let (status, _, errors) = cltraft(&source, &["import", "--replace", "--from-etcd", &from]);
    assert!(status == Some(3) && errors.contains("the same cluster"), "{errors}");
    put(&cluster, 0, "old", 0);
    let (status, _, errors) = cltraft(&cluster, &["import", "--from-etcd", &from]);
    assert!(status == Some(3) && errors.contains("has 1 keys: nothing was done"), "{errors}");
    let report = succeeds(&cluster, &["import", "--replace", "--from-etcd", &from]);
    assert!(report.starts_with("5 keys (") && report.contains(" 2 leases "), "{report}");
    check_goes_on_from(&source, &cluster);
}

/// Imports through a proxy, which makes this call at the source as soon as the leases are asked for.
fn import_overtaken_by(path: &str, request: &str) -> (Option<i32>, String) {
    let (source, cluster) = (source(), started(1));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let from = listener.local_addr().expect("its address").to_string();
    let mut server = TcpStream::connect(source.address(0)).expect("the source listens");
    thread::scope(|scope| {
        let import = scope.spawn(|| cltraft(&cluster, &["import", "--from-etcd", &from]));
        let (mut client, _) = listener.accept().expect("the import connects");
        let [mut answers, mut to_client] =
            [&server, &client].map(|socket| socket.try_clone().expect("a socket"));
        scope.spawn(move || copy(&mut answers, &mut to_client));
        let (mut buffer, mut change) = ([0; 4096], Some((path, request)));
        while let Ok(length @ 1..) = client.read(&mut buffer) {
            if String::from_utf8_lossy(&buffer[..length]).contains("LeaseLeases")
                && let Some((path, request)) = change.take()
            {
                call(&source, 0, path, request);
            }
            server.write_all(&buffer[..length]).expect("the source reads");
        }
        let _ = server.shutdown(Shutdown::Both);
        let (status, _, errors) = import.join().expect("the import ends");
        (status, errors)
    })
}

#[test]
fn an_import_tells_a_released_lock_from_a_lease_that_has_ended() {
    let unlock = format!(r#"{{"key":"{}"}}"#, b64("32/20"));
    let (status, errors) = import_overtaken_by("/v3/lock/unlock", &unlock);
    assert!(status == Some(1) && errors.contains("and 1 deleted"), "{errors}");
    let (status, errors) = import_overtaken_by("/v3/lease/revoke", r#"{"ID":32}"#);
    assert!(status == Some(0) && errors.contains("2 keys with a lease have left"), "{errors}");
}

#[test]
fn an_import_that_fails_half_way_is_marked_and_can_be_repeated() {
    let source = source();
    Resp::connect(&source, 0).expect(&[(&format!("SET long {}", "x".repeat(100_000)), "+OK")]);
    let cluster = started(1);
    let import = ["import", "--from-etcd", &source.address(0)];
    let link = Link::to(cluster.address(0));
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().args(["--servers", &link.address]).args(import);
    let mut process = command.spawn().expect("it starts");
    await_condition("the long value", || link.stalled() > 0);
    process.kill().and_then(|()| process.wait()).expect("it ends");
    for (path, request) in [
        ("/v3/kv/range", ALL_KEYS),
        ("/v3/kv/range", r#"{"key":"aw=="}"#),
        ("/v3/kv/put", r#"{"key":"aw=="}"#),
        ("/v3/lease/keepalive", r#"{"ID":9}"#),
        ("/v3/lease/timetolive", r#"{"ID":9}"#),
    ] {
        let (status, answer) = post(&cluster, 0, path, JSON, request);
        assert!(status != 200 && answer.contains("is incomplete"), "{path}: {answer}");
    }
    assert_eq!(["/health", "/readyz"].map(|path| get(&cluster, 0, path)), [503, 200]);
    let (status, _, errors) = cltraft(&cluster, &["backup", "-"]);
    assert!(status == Some(3) && errors.contains("is incomplete"), "{errors}");
    await_condition("WHY to say it", || cluster.nc(0, "why\n").contains("is incomplete"));
    Resp::connect(&source, 0).expect(&[("DEL long", ":1")]);
    succeeds(&cluster, &import);
    check_goes_on_from(&source, &cluster);
}

#[test]
fn negative_lease_ids_work_at_a_follower_and_survive_a_snapshot() {
    const IDS: [i64; 4] = [-1, i64::MAX, i64::MIN, -5];
    let mut cluster = started(3);
    let node = (cluster.await_leader() + 1) % 3;
    for id in IDS {
        assert!(grant(&cluster, node, id).contains(&format!(r#""ID":"{id}""#)));
        put(&cluster, node, &id.to_string(), id);
    }
    let lock = call(&cluster, node, "/v3/lock/lock", r#"{"name":"bA==","lease":"-5"}"#);
    assert!(lock.contains(&b64("l/-5")), "{lock}");
    assert_eq!(succeeds(&cluster, &["ttl", "l/-5"]), "with lease -5\n");
    backup_of(&cluster);
    let leader = cluster.await_leader();
    cluster.kill(leader);
    cluster.start_node(leader);
    let node = if cluster.await_leader() == leader { node } else { leader };
    for id in IDS {
        let (key, lease) = (b64(&id.to_string()), format!(r#"{{"ID":"{id}"}}"#));
        assert!(call(&cluster, node, "/v3/lease/leases", "{}").contains(&lease));
        assert!(call(&cluster, node, "/v3/lease/keepalive", &lease).contains(r#""TTL":"600""#));
        let with_keys = format!(r#"{{"ID":"{id}","keys":true}}"#);
        assert!(call(&cluster, node, "/v3/lease/timetolive", &with_keys).contains(&key));
        let compare =
            format!(r#"{{"compare":[{{"key":"{key}","target":"LEASE","lease":"{id}"}}]}}"#);
        assert!(call(&cluster, node, "/v3/kv/txn", &compare).contains(r#""succeeded":true"#));
        let written = put(&cluster, node, &id.to_string(), id);
        assert!(watch_from(&cluster, node, written).contains(&format!(r#""lease":"{id}""#)));
        call(&cluster, node, "/v3/lease/revoke", &lease);
    }
    assert_eq!(contents(&cluster, node).1, "");
    let none = call(&cluster, node, "/v3/lease/timetolive", r#"{"ID":"0"}"#);
    assert!(none.contains(r#""TTL":"-1""#), "{none}");
}

#[test]
fn the_header_at_a_follower_has_the_revision_of_the_effect_and_never_goes_back() {
    let cluster = started(3);
    let leader = cluster.await_leader();
    let node = (leader + 1) % 3;
    let revision =
        |path: &str, request: &str| number(&call(&cluster, node, path, request), "revision");
    for id in 1..=5 {
        let before = put(&cluster, leader, "other", 0);
        assert_eq!(number(&grant(&cluster, node, id), "revision"), before);
        let (claim, lease) =
            (format!(r#"{{"name":"bA==","lease":{id}}}"#), format!(r#"{{"ID":{id}}}"#));
        let key = format!(r#""key":"{}""#, b64(&format!("l/{id}")));
        revision("/v3/lock/lock", &claim);
        assert_eq!(
            revision("/v3/lock/unlock", &format!("{{{key}}}")),
            contents(&cluster, leader).0
        );
        let rev = revision("/v3/election/campaign", &claim);
        let winner = format!(r#"{{"leader":{{"name":"bA==",{key},"rev":{rev},"lease":{id}}}}}"#);
        for path in ["/v3/election/proclaim", "/v3/election/resign"] {
            assert_eq!(revision(path, &winner), contents(&cluster, leader).0, "{path}");
        }
        for path in ["/v3/lease/keepalive", "/v3/lease/timetolive", "/v3/lease/leases"] {
            let written = put(&cluster, node, "leased", id);
            assert_eq!(
                revision(path, if path.ends_with("leases") { "{}" } else { &lease }),
                written,
                "{path}"
            );
        }
        assert_eq!(revision("/v3/lease/revoke", &lease), contents(&cluster, leader).0);
    }
}
