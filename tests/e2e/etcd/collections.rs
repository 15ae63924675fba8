//! What etcd's API and the binary protocol, which only know strings, do with the key of a collection.

use super::{JSON, begin_post, call, read_head};
use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;
use raftkv::client::{ClientError, ErrorCause, StreamEvent};
use raftkv_kv::{Change, Range};
use std::io::BufRead;
use std::ops::ControlFlow;

/// A cluster with the hash "a" and the string "b".
fn with_hash() -> (Cluster, Resp) {
    let cluster = Cluster::start(3, &STEADY);
    cluster.await_leader();
    let mut redis = Resp::connect(&cluster, 0);
    redis.expect(&[("HSET a f 1", ":1"), ("SET b 1", "+OK")]);
    cluster.await_same_applied();
    (cluster, redis)
}

#[test]
fn etcd_does_not_see_a_collection_and_a_put_replaces_it() {
    let (cluster, mut redis) = with_hash();
    let mut watch =
        begin_post(&cluster, 1, "/v3/watch", JSON, r#"{"create_request":{"key":"YQ=="}}"#);
    assert_eq!(read_head(&mut watch), 200);
    let mut told = watch.lines().map(Result::unwrap).filter(|line| line.starts_with('{'));
    assert!(told.next().unwrap().contains("created"));
    let all = r#"{"key":"AA==","range_end":"AA=="}"#;
    let found = call(&cluster, 1, "/v3/kv/range", all);
    assert!(found.contains(r#""count":"1""#) && !found.contains("YQ=="), "{found}");
    assert!(call(&cluster, 1, "/v3/kv/deleterange", all).contains(r#""deleted":"1""#));
    assert!(!call(&cluster, 1, "/v3/kv/deleterange", r#"{"key":"YQ=="}"#).contains("deleted"));
    redis.expect(&[("HSET a g 1", ":1"), ("HLEN a", ":2")]);
    let put = r#"{"key":"YQ==","value":"eA==","prev_kv":true}"#;
    let replaced = call(&cluster, 1, "/v3/kv/put", put);
    assert!(replaced.contains("revision") && !replaced.contains("prev_kv"), "{replaced}");
    let put = told.next().unwrap();
    assert!(put.contains(r#""version":"1""#) && put.contains("eA=="), "{put}");
    redis.expect(&[("GET a", "x"), ("SADD s m", ":1"), ("RENAME s a", "+OK")]);
    assert!(told.next().unwrap().contains("DELETE"));
}

#[test]
fn a_conditional_put_destroys_no_collection() {
    let (cluster, mut redis) = with_hash();
    let put = r#"[{"request_put":{"key":"YQ==","value":"eA=="}}]"#;
    let absent = r#"[{"key":"YQ==","target":"CREATE","create_revision":"0"}]"#;
    let present = r#"[{"key":"YQ==","target":"VERSION","result":"GREATER","version":"0"}]"#;
    let all_absent = r#"[{"key":"YQ==","range_end":"Yg==","target":"MOD","mod_revision":"0"}]"#;
    let transactions = [
        format!(r#"{{"compare":{absent},"success":{put}}}"#),
        format!(r#"{{"compare":{present},"failure":{put}}}"#),
        format!(r#"{{"compare":{all_absent},"success":[{{"request_txn":{{"success":{put}}}}}]}}"#),
    ];
    for (write, reply) in [
        ("HSET a f 1", ":1"),
        ("RPUSH a x", ":1"),
        ("SADD a x", ":1"),
        ("ZADD a 1 x", ":1"),
        ("XADD a 1-1 f 1", "1-1"),
        ("JSON.SET a $ 1", "+OK"),
    ] {
        redis.expect(&[("DEL a", ":1"), (write, reply)]);
        for (node, transaction) in transactions.iter().enumerate() {
            let mut answer = begin_post(&cluster, node, "/v3/kv/txn", JSON, transaction);
            assert_eq!(read_head(&mut answer), 400, "{write}: {transaction}");
        }
    }
    redis.expect(&[("JSON.GET a", "1"), ("DEL a", ":1")]);
    assert!(call(&cluster, 1, "/v3/kv/txn", &transactions[0]).contains("succeeded"));
}

#[test]
fn binary_operations_on_the_value_of_a_collection_are_not_done_and_not_repeated() {
    let (cluster, mut redis) = with_hash();
    let mut client = cluster.client();
    client.put(b"b", b"2").expect("there is a leader");
    let before = client.counts().refusals;
    for error in [
        client.get(b"a").unwrap_err(),
        client.increment(b"a", 1).unwrap_err(),
        client.compare_and_set(b"a", None, b"1").unwrap_err(),
    ] {
        let ClientError::NotDone { why: ErrorCause::Rejected(message), .. } = &error else {
            panic!("{error:?}");
        };
        assert!(message.contains("WRONGTYPE"), "{message}");
    }
    assert_eq!(client.counts().refusals, before + 3);
    let all = Range {
        start: b""[..].into(),
        end: None,
        reverse: false,
        pattern: None,
        with_values: false,
        keys_max: 10,
        partial: true,
    };
    assert_eq!(client.range(all).expect("a page").pairs, [(b"b".to_vec(), None)]);
    let from = cluster.await_same_applied() + 1;
    redis.expect(&[("HSET a g 1", ":1"), ("RPUSH l 1", ":1")]);
    client.delete(b"l").expect("any type can be deleted");
    client.put(b"a", b"x").expect("any type can be replaced");
    redis.expect(&[("GET a", "x"), ("EXISTS l", ":0")]);
    let mut first = Vec::new();
    let ended = client.changes(b"", Some(from.into()), |event| match event {
        StreamEvent::Changes { changes, .. } => {
            first = changes;
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    ended.expect("it ends at the first change");
    assert_eq!(first, [Change::Set { key: b"a"[..].into(), value: b"x"[..].into() }]);
}
