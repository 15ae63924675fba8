//! Clients that ask for long replies, and read nothing.

use super::super::grpc::message;
use crate::support::processes::http::etcd_request;
use crate::support::processes::{Cluster, await_condition, sleep, unix_time};
use crate::support::resp::Resp;
use raftkv_kv::Request;
use raftkv_protocol::binary::client::{RequestBody, RequestFrame};
use raftkv_protocol::binary::frame::{MAGIC, put_frame};
use raftkv_protocol::binary::hello::{Hello, Speaker, VERSION_MAX, VERSION_MIN};
use std::io::{Read, Write};
use std::time::Duration;

/// So many pass the hard limit. A quarter of them passes the limit of unread replies.
const READERS: usize = 36;
const VALUE_BYTES: usize = 1_040_000;
/// Twice `--buffers-bytes-max`, and the data with their history.
const USED_BYTES_MAX: usize = 70 << 20;

struct Kind {
    /// What each reader sends.
    requests: Vec<u8>,
    /// What another client then sends for them.
    news: String,
    /// Their replies may have the only copy of something, so others wait for them for five seconds.
    may_remove: bool,
}

fn kinds(is_at_leader: bool) -> Vec<Kind> {
    let of = |requests, may_remove| Kind { requests, news: String::new(), may_remove };
    let twice = |lines: &str| format!("{lines}\n").repeat(2).into_bytes();
    let reads = [
        "GET big",
        "LRANGE list 0 -1",
        "FT.SEARCH index *",
        "EVAL_RO return(redis.call([[get]],[[big]])) 0",
        "FCALL_RO big 0",
    ];
    let writes = [
        "GETEX big EX 10000",
        "RPOPLPUSH list list",
        "BRPOPLPUSH list list 0",
        "MULTI\nLPOP none\nGET big\nEXEC",
        "MULTI\nFCALL big 0\nEXEC",
        "EVAL return(redis.call([[get]],[[big]])) 0",
        "FCALL big 0",
    ];
    let listening = |bytes: &[u8], news| Kind { requests: bytes.into(), news, may_remove: false };
    let long = "n".repeat(VALUE_BYTES);
    let changes = binary([RequestBody::Changes { prefix: Vec::new(), from: None }]);
    let mut kinds = vec![
        listening(b"SUBSCRIBE news\n", format!("PUBLISH news {long}")),
        listening(b"MONITOR\n", vec![format!("EXISTS {}", "k".repeat(15_000)); 60].join("\n")),
        listening(&changes, format!("SETRANGE news 0 {long}\nDEL news")),
        of(grpc_ranges(), false),
        of(etcd_request("kv/range", r#"{"key":"Ymln"}"#).into(), false),
    ];
    kinds.extend(reads.map(|lines| of(twice(lines), false)));
    kinds.extend(writes.map(|lines| of(twice(lines), true)));
    // A follower sends a binary client to the leader.
    let get = || RequestBody::Ask(Request::Get { key: b"big".as_slice().into() });
    kinds.extend(is_at_leader.then(|| of(binary([get(), get()]), false)));
    kinds
}

fn binary(requests: impl IntoIterator<Item = RequestBody>) -> Vec<u8> {
    let (speaker, mut bytes) = (Speaker::Client { name: "reader".to_owned() }, MAGIC.to_vec());
    let hello =
        Hello { version_min: VERSION_MIN, version_max: VERSION_MAX, cluster_id: 0, speaker };
    put_frame(&mut bytes, |out| hello.encode(out));
    for (id, body) in (0..).zip(requests) {
        put_frame(&mut bytes, |out| RequestFrame { id, body }.encode(out));
    }
    bytes
}

/// HTTP/2 with wide windows, and two calls.
fn grpc_ranges() -> Vec<u8> {
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    let mut put = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        bytes.extend([0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream]);
        bytes.extend(payload);
    };
    put(4, 0, 0, &[0, 4, 0x40, 0, 0, 0]);
    put(8, 0, 0, &[0x40, 0, 0, 0]);
    let headers = b"\x83\x86\x04\x16/etcdserverpb.KV/Range\x0f\x10\x10application/grpc";
    let range = message(&[(1, b"big")], &[]);
    for stream in [1, 3] {
        put(1, 4, stream, headers);
        put(0, 1, stream, &[&[0, 0, 0, 0, range.len() as u8], &range[..]].concat());
    }
    bytes
}

fn fill(client: &mut Resp) {
    let value = "v".repeat(VALUE_BYTES);
    for head in ["SET big", "RPUSH list", "HSET doc text"] {
        assert!(!client.ask(&format!("{head} {value}")).starts_with('-'), "{head}");
    }
    client.expect(&[("FT.CREATE index SCHEMA other TAG", "+OK")]);
    let library = "#!lua name=lib\nredis.register_function{function_name='big', \
        callback=function() return redis.call('get','big') end, flags={'no-writes'}}";
    client.send(&["FUNCTION", "LOAD", library]);
    assert_eq!(client.hear(), "lib");
}

fn check_all_kinds(is_at_leader: bool) {
    let flags = ["--buffers-bytes-max", "30MiB", "--history-bytes", "4MiB", "--election", "2s"];
    let cluster = Cluster::start(3, &flags);
    let node = (cluster.await_voters(&[0, 1, 2]) + usize::from(!is_at_leader)) % 3;
    let [mut idle, mut subscriber] = [node; 2].map(|it| Resp::connect(&cluster, it));
    fill(&mut idle);
    subscriber.ask("SUBSCRIBE rare");
    for Kind { requests, news, may_remove } in kinds(is_at_leader) {
        let what = format!("{:.70}", requests.escape_ascii().to_string());
        let mut connect = |count: usize| {
            let mut readers = Vec::from_iter((0..count).map(|_| cluster.connect(node)));
            readers.iter_mut().for_each(|it| it.write_all(&requests).expect("the node reads"));
            sleep(Duration::from_millis(100));
            let replies = idle.pipeline(&Vec::from_iter(news.lines()));
            assert!(replies.iter().all(|it| it.starts_with(':')), "{what}: {replies:?}");
            readers
        };
        connect(1)[0].read_exact(&mut vec![0; VALUE_BYTES / 8]).expect(&what);
        let (began, readers) =
            (unix_time(), connect(if may_remove { READERS } else { READERS / 4 }));
        sleep(Duration::from_secs(1));
        assert_eq!(idle.ask("STRLEN big"), format!(":{VALUE_BYTES}"), "{what}");
        let waited = unix_time() - began;
        assert!(waited < Duration::from_secs(if may_remove { 7 } else { 2 }), "{what}: {waited:?}");
        sleep(Duration::from_secs(7).saturating_sub(waited));
        assert_eq!(subscriber.ask("PING"), "[pong ]", "{what}");
        let info = cluster.info(node).expect(&what);
        let peak: usize = info["used_memory_peak"].parse().expect("a number");
        assert!(peak < USED_BYTES_MAX, "{what}: {peak}");
        drop(readers);
        let is_free = || cluster.info(node).is_some_and(|it| it["unread_bytes"] == "0");
        await_condition("the readers to be gone", is_free);
    }
}

/// Promise: Connection memory is bounded.
#[test]
fn stalled_readers_of_a_leader_stay_within_the_hard_limit_and_cost_nobody_else_a_connection() {
    check_all_kinds(true);
}

/// Promise: Connection memory is bounded.
#[test]
fn stalled_readers_of_a_follower_stay_within_the_hard_limit_and_cost_nobody_else_a_connection() {
    check_all_kinds(false);
}
