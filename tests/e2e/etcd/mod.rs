//! etcd's API at real nodes. Small clients here speak JSON and gRPC with plain sockets. Those that
//! others have written need Python and etcdctl, which `cargo test` does not.

mod bounds;
mod collections;
mod hashes;
mod health;
mod large;
mod locks;
mod mixed_locks;
mod moving;
mod transports;
mod unauthenticated;
mod watches;

use crate::support::processes::{Cluster, QUICK, await_condition, run};
use crate::support::resp::Resp;
use raftkv_protocol::etcd::{next_message, number_in};
use raftkv_util::protobuf::{Fields, put_bytes, put_message, put_number};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Command;

/// Sends a request with JSON, and returns the status and the body.
fn post(cluster: &Cluster, node: usize, path: &str, headers: &str, body: &str) -> (u16, String) {
    let mut answer = begin_post(cluster, node, path, headers, body);
    let status = read_head(&mut answer);
    let mut body = String::new();
    answer.read_to_string(&mut body).expect("the whole answer");
    (status, body)
}

fn begin_post(
    cluster: &Cluster,
    node: usize,
    path: &str,
    headers: &str,
    body: &str,
) -> BufReader<TcpStream> {
    let mut stream = cluster.connect(node);
    let length = body.len();
    write!(
        stream,
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\
         Content-Length: {length}\r\n\r\n{body}"
    )
    .expect("a connection");
    BufReader::new(stream)
}

fn read_head(answer: &mut BufReader<TcpStream>) -> u16 {
    let mut status = String::new();
    answer.read_line(&mut status).expect("an answer");
    let mut line = String::new();
    while line != "\r\n" {
        line.clear();
        answer.read_line(&mut line).expect("a head");
    }
    status.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status")
}

/// The status of a page.
fn get(cluster: &Cluster, node: usize, path: &str) -> u16 {
    let mut stream = cluster.connect(node);
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("a connection");
    read_head(&mut BufReader::new(stream))
}

const JSON: &str = "Content-Type: application/json\r\n";

fn call(cluster: &Cluster, node: usize, path: &str, body: &str) -> String {
    let (status, answer) = post(cluster, node, path, JSON, body);
    assert_eq!(status, 200, "{path} {body}: {answer}");
    answer
}

const PASSWORD: &str = "a-long-and-random-one-1234567890";

/// The headers of a client with this user's token.
fn logged_in(cluster: &Cluster, node: usize, user: &str) -> String {
    let given = format!(r#"{{"name":"{user}","password":"{PASSWORD}"}}"#);
    let answer = call(cluster, node, "/v3/auth/authenticate", &given);
    let (_, token) = answer.split_once("\"token\":\"").expect("a token");
    format!("{JSON}Authorization: {}\r\n", token.split('"').next().expect("its end"))
}

/// An administrator in a cluster where everybody has to say who it is.
fn locked(cluster: &Cluster) -> Resp {
    let mut redis = Resp::connect(cluster, 0);
    redis.expect(&[
        (&format!("ACL SETUSER admin on >{PASSWORD} ~* &* +@all"), "+OK"),
        (&format!("AUTH admin {PASSWORD}"), "+OK"),
        ("ACL SETUSER default off", "+OK"),
    ]);
    redis
}

/// The same, and the headers of alice, who may use these keys.
fn with_alice(keys: &str) -> (Cluster, Resp, String) {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut redis = locked(&cluster);
    assert_eq!(redis.ask(&format!("ACL SETUSER alice on >{PASSWORD} ~{keys} +@all")), "+OK");
    let headers = logged_in(&cluster, 0, "alice");
    (cluster, redis, headers)
}

/// The number after a name in JSON text.
fn number(json: &str, name: &str) -> u64 {
    let (_, rest) = json.split_once(&format!("\"{name}\":")).unwrap_or_else(|| panic!("{json}"));
    let digits = rest.trim_start_matches('"');
    let end = digits.find(|c: char| !c.is_ascii_digit()).expect("more follows");
    digits[..end].parse().expect("a number")
}

#[test]
fn the_json_gateway_and_redis_see_the_same_keys_at_every_node() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut redis = Resp::connect(&cluster, 0);
    redis.expect(&[("SET foo old", "+OK")]);
    for node in 0..3 {
        // "foo" and "bar"
        let put =
            call(&cluster, node, "/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy","prev_kv":true}"#);
        assert!(put.contains("\"prev_kv\":{\"key\":\"Zm9v\""), "{put}");
        let revision = number(&put, "revision");
        redis.expect(&[("GET foo", "bar")]);
        let found = call(&cluster, node, "/v3/kv/range", r#"{"key":"Zm9v"}"#);
        assert!(
            found.contains("\"value\":\"YmFy\"") && found.contains("\"count\":\"1\""),
            "{found}"
        );
        assert_eq!(number(&found, "mod_revision"), revision);
        // What it was before.
        let before = format!(r#"{{"key":"Zm9v","revision":"{}"}}"#, revision - 1);
        let before = call(&cluster, node, "/v3/kv/range", &before);
        assert!(before.contains("\"value\":\"b2xk\"") || node > 0, "{before}");
        let create = r#"{"compare":[{"key":"Zm9v","target":"CREATE","create_revision":"0"}],
            "success":[{"request_put":{"key":"Zm9v","value":"eA=="}}],
            "failure":[{"request_range":{"key":"Zm9v"}}]}"#;
        let refused = call(&cluster, node, "/v3/kv/txn", create);
        assert!(!refused.contains("succeeded") && refused.contains("YmFy"), "{refused}");
    }
    let deleted = call(&cluster, 1, "/v3/kv/deleterange", r#"{"key":"Zm9v"}"#);
    assert_eq!(number(&deleted, "deleted"), 1);
    redis.expect(&[("EXISTS foo", ":0")]);
}

#[test]
fn no_page_of_another_site_can_write() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let put = r#"{"key":"Zm9v","value":"YmFy"}"#;
    for (headers, status) in [
        ("Origin: http://evil.example\r\n", 415),
        ("", 200),
        ("Content-Type: text/plain\r\n", 415),
        ("Content-Type: application/x-www-form-urlencoded\r\n", 415),
        (JSON, 200),
        ("Content-Type: application/json; charset=utf-8\r\n", 200),
    ] {
        let (found, answer) = post(&cluster, 0, "/v3/kv/put", headers, put);
        assert_eq!(found, status, "{headers}: {answer}");
    }
    let mut stream = cluster.connect(0);
    let length = put.len();
    let head = "POST /v3/kv/put HTTP/1.1\r\nHost: evil.example\r\n";
    write!(stream, "{head}{JSON}Content-Length: {length}\r\n\r\n{put}").expect("a connection");
    assert_eq!(read_head(&mut BufReader::new(stream)), 421);
}

#[test]
fn a_watch_over_json_tells_each_change_as_one_object() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    cluster.await_same_applied();
    let mut redis = Resp::connect(&cluster, 0);
    // The prefix "a".
    let wanted = r#"{"create_request":{"key":"YQ==","range_end":"Yg==","prev_kv":true}}"#;
    let mut watch = begin_post(&cluster, 2, "/v3/watch", JSON, wanted);
    assert_eq!(read_head(&mut watch), 200);
    let mut next = || {
        let (mut length, mut line) = (String::new(), String::new());
        watch.read_line(&mut length).expect("a chunk");
        watch.read_line(&mut line).expect("its line");
        assert_eq!(usize::from_str_radix(length.trim(), 16).ok(), Some(line.len()), "{line}");
        watch.read_line(&mut length).expect("its end");
        line
    };
    let created = next();
    assert!(created.contains("\"created\":true"), "{created}");
    redis.expect(&[("SET a1 1", "+OK"), ("SET b 1", "+OK"), ("DEL a1", ":1")]);
    let put = next();
    assert!(put.contains("\"kv\":{\"key\":\"YTE=\""), "{put}");
    let deleted = if put.contains("DELETE") { put } else { next() };
    assert!(deleted.contains("\"type\":\"DELETE\"") && deleted.contains("prev_kv"), "{deleted}");
    assert!(!deleted.contains("Yg=="), "another key: {deleted}");
}

#[test]
fn a_watch_from_now_on_begins_after_what_its_client_has_written_at_the_same_node() {
    let cluster = Cluster::start(3, &QUICK);
    let follower = (cluster.await_leader() + 1) % 3;
    let wanted = r#"{"create_request":{"key":"YQ=="}}"#;
    // A follower hears of the commit a little later than its client.
    for _ in 0..50 {
        let put = call(&cluster, follower, "/v3/kv/put", r#"{"key":"YQ==","value":"YQ=="}"#);
        let mut watch = begin_post(&cluster, follower, "/v3/watch", JSON, wanted);
        assert_eq!(read_head(&mut watch), 200);
        let mut told = String::new();
        while !told.contains('}') {
            watch.read_line(&mut told).expect("a chunk");
        }
        assert!(number(&told, "revision") >= number(&put, "revision"), "{put} {told}");
    }
}

#[test]
fn a_serializable_read_sees_what_the_same_node_has_answered() {
    let cluster = Cluster::start(3, &QUICK);
    let follower = (cluster.await_leader() + 1) % 3;
    for _ in 0..50 {
        let put = call(&cluster, follower, "/v3/kv/put", r#"{"key":"YQ==","value":"YQ=="}"#);
        let found =
            call(&cluster, follower, "/v3/kv/range", r#"{"key":"YQ==","serializable":true}"#);
        assert!(found.contains("kvs"), "{put} {found}");
        assert_eq!(number(&found, "mod_revision"), number(&put, "revision"));
    }
}

#[test]
fn what_was_compacted_is_gone_at_once_at_the_node_that_has_answered() {
    let cluster = Cluster::start(3, &QUICK);
    let follower = (cluster.await_leader() + 1) % 3;
    let put = || call(&cluster, follower, "/v3/kv/put", r#"{"key":"YQ==","value":"YQ=="}"#);
    for _ in 0..50 {
        let (old, new) = (number(&put(), "revision"), number(&put(), "revision"));
        let compact = format!(r#"{{"revision":"{new}"}}"#);
        call(&cluster, follower, "/v3/kv/compaction", &compact);
        let wanted = format!(r#"{{"create_request":{{"key":"YQ==","start_revision":"{old}"}}}}"#);
        let mut watch = begin_post(&cluster, follower, "/v3/watch", JSON, &wanted);
        assert_eq!(read_head(&mut watch), 200);
        let mut told = String::new();
        while !told.contains("compact_revision") {
            assert!(!told.contains("events"), "{told}");
            watch.read_line(&mut told).expect("a chunk");
        }
        let range = format!(r#"{{"key":"YQ==","revision":"{old}","serializable":true}}"#);
        let (status, refused) = post(&cluster, follower, "/v3/kv/range", JSON, &range);
        assert_eq!(status, 400, "{refused}");
        assert!(refused.contains("required revision has been compacted"), "{refused}");
    }
}

#[test]
fn mistakes_are_refused_in_the_words_of_etcd() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let members = call(&cluster, 0, "/v3/cluster/member/list", "{}");
    let only_one = &*format!(r#"{{"ID":"{}"}}"#, number(&members, "ID"));
    for (path, body, words) in [
        ("cluster/member/remove", only_one, "failed due to not enough started members"),
        ("cluster/member/promote", only_one, "can only promote a learner member"),
        ("maintenance/transfer-leadership", r#"{"targetID":"123"}"#, "bad leader transferee"),
        ("election/resign", "{}", r#"\"leader\" field must be provided"#),
        ("election/proclaim", r#"{"value":"YQ=="}"#, r#"\"leader\" field must be provided"#),
    ] {
        let (status, answer) = post(&cluster, 0, &format!("/v3/{path}"), JSON, body);
        assert!(status >= 400 && answer.contains(words), "{path}: {status} {answer}");
    }
    for (wanted, words) in [
        // From "b" to "a".
        (r#""range_end":"YQ==""#, "mvcc: watcher range is empty"),
        (r#""start_revision":"-1""#, "mvcc: required revision has been compacted"),
    ] {
        let wanted = format!(r#"{{"create_request":{{"key":"Yg==",{wanted}}}}}"#);
        let mut watch = begin_post(&cluster, 0, "/v3/watch", JSON, &wanted);
        assert_eq!(read_head(&mut watch), 200);
        let mut told = String::new();
        while !told.contains('}') {
            watch.read_line(&mut told).expect("a chunk");
        }
        assert!(told.contains(words), "{told}");
    }
}

/// A client of gRPC refuses a message that is longer than its limit, and would never get past it.
#[test]
fn a_watch_gets_a_long_revision_in_parts_if_its_client_wants_that() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let value = "a".repeat(1_000_000);
    for (takes_parts, expected) in [(false, vec![(3, false)]), (true, vec![(2, true), (1, false)])]
    {
        for key in ["YTE=", "YTI=", "YTM="] {
            call(&cluster, 0, "/v3/kv/put", &format!(r#"{{"key":"{key}","value":"{value}"}}"#));
        }
        let wanted = format!(
            r#"{{"create_request":{{"key":"YQ==","range_end":"Yg==","prev_kv":true,
                "fragment":{takes_parts}}}}}"#
        );
        let mut watch = begin_post(&cluster, 0, "/v3/watch", JSON, &wanted);
        assert_eq!(read_head(&mut watch), 200);
        let mut next = || {
            let mut told = [const { String::new() }; 3];
            for line in &mut told {
                watch.read_line(line).expect("a chunk");
            }
            told[1].clone()
        };
        assert!(next().contains("\"created\":true"));
        call(&cluster, 0, "/v3/kv/deleterange", r#"{"key":"YQ==","range_end":"Yg=="}"#);
        let mut parts = Vec::new();
        while parts.iter().map(|(events, _)| events).sum::<usize>() < 3 {
            let told = next();
            parts.push((told.matches("DELETE").count(), told.contains("\"fragment\":true")));
        }
        assert_eq!(parts, expected);
    }
}

/// The frames of HTTP/2 that a client of gRPC needs at least.
struct Grpc {
    stream: BufReader<TcpStream>,
    newest: u32,
}

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const NO_ERROR: [u8; 4] = [0; 4];
const FRAME_BYTES_MAX: usize = 16 * 1024;
const VALUE_BYTES: usize = 40_000;

impl Grpc {
    fn connect(cluster: &Cluster, node: usize) -> Self {
        let mut grpc = Grpc { stream: BufReader::new(cluster.connect(node)), newest: 0 };
        grpc.stream.get_mut().write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").expect("a connection");
        grpc.send(SETTINGS, 0, 0, &[]);
        grpc
    }

    fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let length = (payload.len() as u32).to_be_bytes();
        let head = [&length[1..], &[kind, flags], &stream.to_be_bytes()].concat();
        self.stream.get_mut().write_all(&[&head, payload].concat()).expect("a connection");
    }

    /// The message and the trailers of the answer, as they came.
    fn call(&mut self, path: &str, message: &[u8]) -> (Vec<u8>, Vec<u8>) {
        let (body, trailers) = self.call_for_many(path, message);
        (body.get(5..).unwrap_or_default().to_vec(), trailers)
    }

    /// The same with all messages, each after its length.
    fn call_for_many(&mut self, path: &str, message: &[u8]) -> (Vec<u8>, Vec<u8>) {
        let stream = self.begin(path, None, message);
        self.answer(stream)
    }

    /// Sends a request, perhaps with one more header. Returns the number of its stream.
    fn begin(&mut self, path: &str, header: Option<(&str, &str)>, message: &[u8]) -> u32 {
        let stream = self.open(path, header);
        self.say(stream, message);
        self.send(DATA, END_STREAM, stream, &[]);
        stream
    }

    fn open(&mut self, path: &str, header: Option<(&str, &str)>) -> u32 {
        self.newest += if self.newest == 0 { 1 } else { 2 };
        let stream = self.newest;
        let mut fields = vec![0x83, 0x86]; // :method POST, :scheme http
        let usual =
            [(":path", path), (":authority", "localhost"), ("content-type", "application/grpc")];
        for (name, value) in usual.into_iter().chain(header) {
            fields.push(0); // a literal without a place in the table
            for text in [name, value] {
                fields.push(u8::try_from(text.len()).expect("a short text"));
                fields.extend_from_slice(text.as_bytes());
            }
        }
        self.send(HEADERS, END_HEADERS, stream, &fields);
        stream
    }

    fn say(&mut self, stream: u32, message: &[u8]) {
        let length = (message.len() as u32).to_be_bytes();
        for part in [&[0], &length[..], message].concat().chunks(FRAME_BYTES_MAX) {
            self.send(DATA, 0, stream, part);
        }
    }

    /// The kind, the flags, the stream and the payload of a frame.
    fn next(&mut self) -> (u8, u8, u32, Vec<u8>) {
        let mut head = [0; 9];
        self.stream.read_exact(&mut head).expect("a frame");
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let mut payload = vec![0; length];
        self.stream.read_exact(&mut payload).expect("its payload");
        let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
        (head[3], head[4], stream, payload)
    }

    /// Returns the stream that has ended. `answers`: how long the answer on each stream is so far.
    fn read_until_one_ends(&mut self, answers: &mut BTreeMap<u32, usize>) -> u32 {
        loop {
            let (kind, flags, stream, payload) = self.next();
            // An answer may be whole before its request has ended (RFC 9113, section 8.1).
            assert!(kind != RST_STREAM || payload == NO_ERROR, "stream {stream}: {payload:?}");
            if kind == DATA {
                *answers.entry(stream).or_default() += payload.len();
            }
            if matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0 {
                return stream;
            }
        }
    }

    fn answer(&mut self, stream: u32) -> (Vec<u8>, Vec<u8>) {
        let (mut body, mut trailers) = (Vec::new(), Vec::new());
        loop {
            let (kind, flags, _, payload) = self.next();
            match kind {
                DATA => {
                    body.extend_from_slice(&payload);
                    let room = (payload.len() as u32).to_be_bytes();
                    if !payload.is_empty() {
                        self.send(WINDOW_UPDATE, 0, 0, &room);
                        self.send(WINDOW_UPDATE, 0, stream, &room);
                    }
                }
                HEADERS => trailers = payload,
                _ => continue,
            }
            if flags & END_STREAM != 0 {
                return (body, trailers);
            }
        }
    }
}

fn field(message: &[u8], number: u64) -> Vec<u8> {
    let fields = Fields::new(message).map(|field| field.expect("a message"));
    let found = fields.filter(|(known, _)| *known == number).last();
    found.map_or(Vec::new(), |(_, value)| value.bytes().expect("bytes").to_vec())
}

#[test]
fn calls_over_grpc_are_answered_at_every_node() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    for node in 0..3 {
        let mut grpc = Grpc::connect(&cluster, node);
        let (mut put, mut range) = (Vec::new(), Vec::new());
        put_bytes(&mut put, 1, b"key");
        put_bytes(&mut put, 2, &vec![b'v'; VALUE_BYTES]);
        put_bytes(&mut range, 1, b"key");
        let (answer, _) = grpc.call("/etcdserverpb.KV/Put", &put);
        assert!(!field(&answer, 1).is_empty(), "a header: {answer:?}");
        let (answer, _) = grpc.call("/etcdserverpb.KV/Range", &range);
        assert_eq!(field(&field(&answer, 2), 5).len(), VALUE_BYTES);
        // As in etcd, this one has no header.
        assert!(grpc.call("/etcdserverpb.Maintenance/Defragment", &[]).0.is_empty());
        let (answer, trailers) = grpc.call("/etcdserverpb.KV/Nothing", &range);
        let trailers = String::from_utf8_lossy(&trailers).into_owned();
        assert!(answer.is_empty() && trailers.contains("is not supported"), "{trailers}");
        // A transaction that only compares, and a put with an unknown lease.
        let (mut compare, mut txn) = (Vec::new(), Vec::new());
        put_bytes(&mut compare, 3, b"key");
        put_message(&mut txn, 1, &compare);
        put_number(&mut put, 3, 99);
        assert!(!grpc.call("/etcdserverpb.KV/Txn", &txn).0.is_empty());
        let (answer, trailers) = grpc.call("/etcdserverpb.KV/Put", &put);
        let trailers = String::from_utf8_lossy(&trailers).into_owned();
        assert!(answer.is_empty() && trailers.contains("lease not found"), "{trailers}");
    }
}

/// A program may have all its calls on one connection. Its writes must not fail because it reads much.
#[test]
fn a_write_does_not_wait_until_its_client_has_read_long_answers() {
    const MUCH: [u8; 4] = (1_u32 << 30).to_be_bytes();
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut grpc = Grpc::connect(&cluster, 0);
    let put = |key: u8, value_bytes| {
        let mut put = Vec::new();
        put_bytes(&mut put, 1, &[key]);
        put_bytes(&mut put, 2, &vec![b'v'; value_bytes]);
        put
    };
    for key in 1..=10 {
        assert!(!grpc.call("/etcdserverpb.KV/Put", &put(key, 1_000_000)).0.is_empty());
    }
    // There is room on the connection, but hardly any on the streams of the ranges. Their answers are
    // longer together than what may be unread, so the last ones wait.
    grpc.send(WINDOW_UPDATE, 0, 0, &MUCH);
    let mut all = Vec::new();
    put_bytes(&mut all, 1, b"\0");
    put_bytes(&mut all, 2, b"\0");
    let ranges = [(); 5].map(|()| grpc.begin("/etcdserverpb.KV/Range", None, &all));
    let mut answers = BTreeMap::from(ranges.map(|range| (range, 0)));
    for _ in 0..20 {
        let write = grpc.begin("/etcdserverpb.KV/Put", None, &put(11, 1));
        let ended = grpc.read_until_one_ends(&mut answers);
        assert_eq!(ended, write, "the ranges are still under way");
    }
    ranges.iter().for_each(|range| grpc.send(WINDOW_UPDATE, 0, *range, &MUCH));
    for _ in ranges {
        grpc.read_until_one_ends(&mut answers);
    }
    assert!(ranges.iter().all(|range| answers[range] > 10_000_000), "{answers:?}");
}

#[test]
fn a_watch_that_needs_a_leader_ends_at_a_node_that_has_none_for_long() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut grpc = Grpc::connect(&cluster, 0);
    let (mut create, mut watch) = (Vec::new(), Vec::new());
    put_bytes(&mut create, 1, b"key");
    put_message(&mut watch, 1, &create);
    let (path, header) = ("/etcdserverpb.Watch/Watch", ("hasleader", "true"));
    let mut stream = grpc.begin(path, Some(header), &watch);
    while grpc.next().0 != DATA {}
    (1..3).for_each(|node| cluster.kill(node));
    await_condition("the node misses its leader", || get(&cluster, 0, "/health") == 503);
    assert_eq!(get(&cluster, 0, "/health?serializable=true"), 200, "it is alive");
    // The second one does not even begin.
    for _ in 0..2 {
        let (_, trailers) = grpc.answer(stream);
        let trailers = String::from_utf8_lossy(&trailers).into_owned();
        assert!(trailers.contains("etcdserver: no leader"), "{trailers}");
        stream = grpc.begin(path, Some(header), &watch);
    }
}

#[test]
fn a_long_answer_that_nobody_reads_stops_no_other_call_of_its_connection() {
    const WINDOW_BYTES: usize = 65_535;
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    for key in ["YTA=", "YTE=", "YTI=", "YTM=", "YTQ=", "YTU=", "YTY="] {
        let put = format!(r#"{{"key":"{key}","value":"{}"}}"#, "A".repeat(1_000_000));
        call(&cluster, 0, "/v3/kv/put", &put);
    }
    let mut grpc = Grpc::connect(&cluster, 0);
    // The connection has room for all. Each stream has its first window.
    grpc.send(WINDOW_UPDATE, 0, 0, &(1_u32 << 24).to_be_bytes());
    let (mut create, mut watch) = (Vec::new(), Vec::new());
    put_bytes(&mut create, 1, b"key");
    put_message(&mut watch, 1, &create);
    grpc.begin("/etcdserverpb.Watch/Watch", None, &watch);
    while grpc.next().0 != DATA {}
    let mut range = Vec::new();
    put_bytes(&mut range, 1, b"a");
    put_bytes(&mut range, 2, b"b");
    grpc.begin("/etcdserverpb.KV/Range", None, &range);
    let mut read = 0;
    while read < WINDOW_BYTES {
        let (kind, _, _, payload) = grpc.next();
        read += if kind == DATA { payload.len() } else { 0 };
    }
    grpc.begin("/etcdserverpb.KV/Put", None, &create);
    let mut answered = [false; 6];
    while !(answered[1] && answered[5]) {
        let (kind, _, stream, _) = grpc.next();
        answered[stream as usize] |= kind == DATA;
    }
}

#[test]
fn a_password_gives_a_token_that_every_node_takes() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let wrong = r#"{"name":"alice","password":"x"}"#;
    let early = post(&cluster, 0, "/v3/auth/authenticate", JSON, wrong);
    assert!(early.1.contains("authentication is not enabled"), "{}", early.1);
    let mut redis = locked(&cluster);
    assert_eq!(redis.ask(&format!("ACL SETUSER alice on >{PASSWORD} ~a* +@all")), "+OK");
    // Whichever node is asked, it knows the user by now.
    let wrong = post(&cluster, 1, "/v3/auth/authenticate", JSON, wrong);
    assert_eq!(wrong.0, 400, "{}", wrong.1);
    let range = r#"{"key":"YQ=="}"#;
    for node in 0..3 {
        let headers = logged_in(&cluster, node, "alice");
        assert_eq!(post(&cluster, node, "/v3/kv/range", JSON, range).0, 400, "node {node}");
        assert_eq!(post(&cluster, node, "/v3/kv/range", &headers, range).0, 200, "node {node}");
        let other = post(&cluster, node, "/v3/kv/range", &headers, r#"{"key":"Yg=="}"#);
        assert_eq!(other.0, 403, "node {node}: {}", other.1);
        let lock = post(&cluster, node, "/v3/lock/lock", &headers, r#"{"name":"Yg=="}"#);
        assert_eq!(lock.0, 403, "node {node}: {}", lock.1);
        let broken = headers.replace("Authorization: ", "Authorization: 0");
        assert_eq!(post(&cluster, node, "/v3/kv/range", &broken, range).0, 401, "node {node}");
    }
}

#[test]
fn a_watch_ends_when_its_user_may_no_longer_see_the_keys() {
    let (cluster, mut redis, headers) = with_alice("a*");
    let wanted = r#"{"create_request":{"key":"YQ==","range_end":"Yg=="}}"#;
    let mut watch = begin_post(&cluster, 0, "/v3/watch", &headers, wanted);
    assert_eq!(read_head(&mut watch), 200);
    redis.expect(&[
        ("SET a 1", "+OK"),
        ("ACL SETUSER alice resetkeys ~b*", "+OK"),
        ("SET a 2", "+OK"),
    ]);
    let mut told = String::new();
    watch.read_to_string(&mut told).expect("the connection is closed");
    assert!(told.contains("\"value\":\"MQ==\"") && !told.contains("Mg=="), "{told}");
}

/// Go's client puts the watches of a program on one call.
#[test]
fn a_watch_that_is_refused_leaves_the_others_of_its_call_alone() {
    let (cluster, mut redis, headers) = with_alice("a");
    let token = headers.trim_end().rsplit(' ').next();
    let mut grpc = Grpc::connect(&cluster, 0);
    let watches = grpc.open("/etcdserverpb.Watch/Watch", token.map(|token| ("token", token)));
    for key in [b"a", b"b"] {
        let (mut create, mut watch) = (Vec::new(), Vec::new());
        put_bytes(&mut create, 1, key);
        put_message(&mut watch, 1, &create);
        grpc.say(watches, &watch);
    }
    let mut next = || loop {
        let (kind, _, _, payload) = grpc.next();
        if kind == DATA && payload.len() > 5 {
            return String::from_utf8_lossy(&payload).into_owned();
        }
    };
    assert!(!next().contains("denied"));
    let refused = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    assert!(next().contains(refused));
    redis.expect(&[("SET b hidden", "+OK"), ("SET a seen", "+OK")]);
    assert!(next().contains("seen"));
}

#[test]
fn an_observer_hears_no_leader_that_its_user_may_no_longer_see() {
    let (cluster, mut redis, headers) = with_alice("a*");
    assert_eq!(redis.ask("SET a/1 1"), "+OK");
    let path = "/v3/election/observe";
    let mut observer = begin_post(&cluster, 0, path, &headers, r#"{"name":"YQ=="}"#);
    assert_eq!(read_head(&mut observer), 200);
    redis.expect(&[("ACL SETUSER alice resetkeys ~b*", "+OK"), ("SET a/1 2", "+OK")]);
    let mut told = String::new();
    observer.read_to_string(&mut told).expect("the connection is closed");
    assert!(told.contains("\"value\":\"MQ==\"") && !told.contains("Mg=="), "{told}");
}

/// The bytes that `etcdctl snapshot save` writes to its file.
fn snapshot(cluster: &Cluster, node: usize) -> Vec<u8> {
    let mut grpc = Grpc::connect(cluster, node);
    let (body, trailers) = grpc.call_for_many("/etcdserverpb.Maintenance/Snapshot", &[]);
    let (mut rest, mut file, mut messages) = (&body[..], Vec::new(), 0);
    let mut remaining = None;
    while let Ok(Some((message, consumed))) = next_message(rest, usize::MAX) {
        let blob = field(message, 3);
        let left = number_in(message, 2);
        assert!(remaining.is_none_or(|before| before == left + blob.len() as u64), "{left}");
        (remaining, rest, messages) = (Some(left), &rest[consumed..], messages + 1);
        file.extend(blob);
    }
    assert_eq!(remaining, Some(0), "{}", String::from_utf8_lossy(&trailers));
    assert!(messages > 2, "pieces, and not {messages}");
    file
}

#[test]
fn every_node_gives_etcds_clients_a_backup_that_can_be_restored() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut client = cluster.client();
    let value = vec![b'v'; 200_000];
    for key in [b"a", b"b", b"c", b"d"] {
        client.put(key, &value).expect("it is written");
    }
    let folder = std::env::temp_dir().join(format!("raftkv-snapshot-{}", std::process::id()));
    std::fs::create_dir_all(&folder).expect("a folder");
    let path = folder.join("file").to_str().expect("text").to_owned();
    let cltraft = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        run(command.env_clear().args(["--servers", &cluster.address(0)]).args(words))
    };
    for node in 0..3 {
        client.put(b"node", node.to_string().as_bytes()).expect("it is written");
        let file = snapshot(&cluster, node);
        assert_eq!(file.len() % 512, 32, "etcdctl wants a SHA-256 after whole sectors");
        std::fs::write(&path, &file).expect("a file");
        let (status, said, errors) = cltraft(&["check", &path]);
        assert_eq!(status, Some(0), "node {node}: {errors}");
        assert!(said.contains(": 5 keys, "), "node {node}: {said}");
        // A byte of the hash, one of the zeros before it, the end, and one too many.
        let (end, flip) = (file.len(), |at: usize| {
            let mut broken = file.clone();
            broken[at] ^= 1;
            broken
        });
        let longer = [&file[..], &[0]].concat();
        for broken in [flip(end - 1), flip(end - 33), file[..end - 32].to_vec(), longer] {
            std::fs::write(&path, &broken).expect("a file");
            let (status, _, errors) = cltraft(&["check", &path]);
            assert!(status != Some(0) && errors.contains("is damaged"), "{errors}");
        }
        std::fs::write(&path, &file).expect("a file");
    }
    client.put(b"a", b"later").expect("it is written");
    let (status, _, errors) = cltraft(&["restore", "--replace", &path]);
    assert_eq!(status, Some(0), "{errors}");
    assert_eq!(client.get(b"a").expect("it is read").value, Some(value));
    assert_eq!(client.get(b"node").expect("it is read").value, Some(b"2".to_vec()));
    std::fs::remove_dir_all(&folder).expect("it is the test's own");
}

#[test]
fn a_snapshot_needs_the_permission_of_a_backup() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut redis = Resp::connect(&cluster, 0);
    let mut grpc = Grpc::connect(&cluster, 0);
    redis.expect(&[("ACL SETUSER default -backup", "+OK")]);
    let (answer, trailers) = grpc.call("/etcdserverpb.Maintenance/Snapshot", &[]);
    let trailers = String::from_utf8_lossy(&trailers).into_owned();
    assert!(answer.is_empty() && trailers.contains("permission denied"), "{trailers}");
}

#[test]
fn old_changes_are_forgotten_and_the_newest_state_stays_readable() {
    let cluster = Cluster::start(1, &["--history-time", "1s"]);
    cluster.await_leader();
    let put = |value: &str| {
        let body = format!(r#"{{"key":"YQ==","value":"{value}"}}"#);
        number(&call(&cluster, 0, "/v3/kv/put", &body), "revision")
    };
    let (old, new) = (put("MQ=="), put("Mg=="));
    let read = |revision: u64| {
        let body = format!(r#"{{"key":"YQ==","revision":"{revision}"}}"#);
        post(&cluster, 0, "/v3/kv/range", JSON, &body)
    };
    await_condition("the first value to be forgotten", || read(old).0 == 400);
    assert!(read(old).1.contains("required revision has been compacted"));
    assert!(read(new).1.contains("Mg=="));
    // A client that has read this revision goes on from there.
    let body = format!(r#"{{"create_request":{{"key":"YQ==","start_revision":"{}"}}}}"#, new + 1);
    let mut watch = begin_post(&cluster, 0, "/v3/watch", JSON, &body);
    assert_eq!(read_head(&mut watch), 200);
    put("Mw==");
    let mut told = String::new();
    while !told.contains("Mw==") {
        assert_ne!(watch.read_line(&mut told).expect("a line"), 0, "{told}");
        assert!(!told.contains("canceled"), "{told}");
    }
}

#[test]
fn a_full_store_raises_the_alarm_that_etcds_tools_look_for() {
    let cluster = Cluster::start(1, &["--store-bytes-max", "64KiB"]);
    cluster.await_leader();
    let alarms = || call(&cluster, 0, "/v3/maintenance/alarm", "{}");
    assert!(!alarms().contains("alarms"), "{}", alarms());
    cluster.client().put(b"a", &[0; 70_000]).expect("one may go beyond the limit");
    assert!(alarms().contains("\"alarm\":\"NOSPACE\""), "{}", alarms());
    let status = call(&cluster, 0, "/v3/maintenance/status", "{}");
    assert!(status.contains("alarm:NOSPACE"), "{status}");
    // To disarm it changes nothing, and making room does.
    let disarmed = call(&cluster, 0, "/v3/maintenance/alarm", r#"{"action":"DEACTIVATE"}"#);
    assert!(!disarmed.contains("alarms") && alarms().contains("NOSPACE"), "{disarmed}");
    cluster.client().delete(b"a").expect("a delete is never refused");
    assert!(!alarms().contains("alarms"), "{}", alarms());
}

#[test]
fn a_node_that_was_added_as_etcds_operators_do_it_becomes_a_voter() {
    let mut cluster = Cluster::with_joiners(4, 3, &QUICK);
    (0..3).for_each(|node| cluster.start_node(node));
    cluster.await_voters(&[0, 1, 2]);
    let urls: Vec<String> =
        (0..4).map(|node| format!("http://{}", cluster.address(node))).collect();
    let add = |url: &str| {
        let body = format!(r#"{{"peerURLs":["{url}"]}}"#);
        post(&cluster, 1, "/v3/cluster/member/add", JSON, &body)
    };
    let (status, added) = add(&urls[3]);
    assert!(status == 200 && added.contains(&format!("[\"{}\"]", urls[3])), "{added}");
    // etcdctl says what it will be.
    assert!(!added.contains("isLearner"), "{added}");
    let (status, refused) = add(&urls[0]);
    assert!(status == 400 && refused.contains("Peer URLs already exists"), "{refused}");
    cluster.start_node(3);
    cluster.await_voters(&[0, 1, 2, 3]);
    let members = call(&cluster, 1, "/v3/cluster/member/list", "{}");
    assert!(members.contains(&urls[3]), "{members}");
    // It stays there.
    let id = number(&members, "ID");
    let update = |url: &str| {
        let body = format!(r#"{{"ID":"{id}","peerURLs":["{url}"]}}"#);
        post(&cluster, 1, "/v3/cluster/member/update", JSON, &body)
    };
    let (status, refused) = update("http://127.0.0.1:1");
    assert!(status == 400 && refused.contains("nothing was done"), "{refused}");
    let own = urls.iter().map(|url| update(url).0).filter(|status| *status == 200).count();
    assert_eq!(own, 1, "the address that it has");
}

#[test]
fn without_auto_members_a_node_is_added_while_it_waits() {
    let mut cluster = Cluster::with_joiners(4, 3, &["--auto-members", "off"]);
    (0..3).for_each(|node| cluster.start_node(node));
    cluster.await_voters(&[0, 1, 2]);
    let body = format!(r#"{{"peerURLs":["http://{}"]}}"#, cluster.address(3));
    let add = |cluster: &Cluster| post(cluster, 0, "/v3/cluster/member/add", JSON, &body);
    let (status, refused) = add(&cluster);
    assert!(status == 400 && refused.contains("start it first"), "{refused}");
    cluster.start_node(3);
    await_condition("the node to be admitted", || add(&cluster).0 == 200);
    let members = call(&cluster, 0, "/v3/cluster/member/list", "{}");
    assert!(members.contains("\"isLearner\":true"), "{members}");
}

/// As the Go client's software transactional memory reads.
#[test]
fn a_transaction_that_only_reads_a_key_may_read_an_old_revision() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    cluster.await_same_applied();
    let put = |value: &str| {
        let body = format!(r#"{{"key":"YQ==","value":"{value}"}}"#);
        number(&call(&cluster, 0, "/v3/kv/put", &body), "revision")
    };
    let (old, new) = (put("MQ=="), put("Mg=="));
    for node in 0..3 {
        for options in ["", r#""serializable":true,"#] {
            let range = format!(r#"{{"key":"YQ==",{options}"revision":"{old}"}}"#);
            let txn = format!(r#"{{"success":[{{"request_range":{range}}}]}}"#);
            let answer = call(&cluster, node, "/v3/kv/txn", &txn);
            assert!(answer.contains("\"succeeded\":true") && answer.contains("MQ=="), "{answer}");
            let response = answer.split_once("response_range").expect("a range").1;
            assert!(number(response, "revision") >= new, "{answer}");
        }
    }
}

/// The first client has the lock, and the others wait.
#[test]
fn the_key_of_a_client_that_no_longer_waits_for_a_lock_goes_at_once() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut redis = Resp::connect(&cluster, 0);
    let password = "a-long-and-random-one-1234567890";
    redis.expect(&[
        (&format!("ACL SETUSER alice on >{password} ~lock* +@all"), "+OK"),
        ("ACL SETUSER default resetkeys ~other*", "+OK"),
        ("SET other 1", "+OK"),
    ]);
    let given = format!(r#"{{"name":"alice","password":"{password}"}}"#);
    let answer = call(&cluster, 0, "/v3/auth/authenticate", &given);
    let (_, token) = answer.split_once("\"token\":\"").expect("a token");
    let token = token.split('"').next().expect("its end");
    // The prefix "lock/".
    let count = r#"{"key":"bG9jay8=","range_end":"bG9jazA=","count_only":true}"#;
    let headers = format!("{JSON}Authorization: {token}\r\n");
    let await_keys = |wanted: u64| {
        await_condition(&format!("{wanted} keys"), || {
            let (status, answer) = post(&cluster, 0, "/v3/kv/range", &headers, count);
            assert_eq!(status, 200, "{answer}");
            number(&answer, "count") == wanted
        });
    };
    let (mut grpc, mut name) = (Grpc::connect(&cluster, 0), Vec::new());
    put_bytes(&mut name, 1, b"lock");
    let header = Some(("token", token));
    let lock = |grpc: &mut Grpc| grpc.begin("/v3lockpb.Lock/Lock", header, &name);
    let first = lock(&mut grpc);
    assert!(!grpc.answer(first).0.is_empty(), "it has the lock");
    let second = lock(&mut grpc);
    await_keys(2);
    grpc.send(RST_STREAM, 0, second, &8u32.to_be_bytes());
    await_keys(1);
    lock(&mut grpc);
    await_keys(2);
    drop(grpc);
    await_keys(1);
}

/// Some clients say with a request that there are no more, and others a moment later.
#[test]
fn a_call_that_waits_goes_on_when_its_client_has_said_all() {
    const LOCK: &str = "/v3lockpb.Lock/Lock";
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let (mut grpc, mut name, mut key) = (Grpc::connect(&cluster, 0), Vec::new(), Vec::new());
    put_bytes(&mut name, 1, b"lock");
    put_bytes(&mut key, 1, &field(&grpc.call(LOCK, &name).0, 2));
    let second = grpc.open(LOCK, None);
    grpc.say(second, &name);
    // The prefix "lock/".
    let count = r#"{"key":"bG9jay8=","range_end":"bG9jazA=","count_only":true}"#;
    await_condition("two that want it", || {
        number(&call(&cluster, 0, "/v3/kv/range", count), "count") == 2
    });
    grpc.send(DATA, END_STREAM, second, &[]);
    let unlock = grpc.begin("/v3lockpb.Lock/Unlock", None, &key);
    let mut answers = BTreeMap::new();
    let mut ended = [(); 2].map(|()| grpc.read_until_one_ends(&mut answers));
    ended.sort_unstable();
    assert_eq!(ended, [second, unlock]);
    assert!(answers.contains_key(&second), "it ended before it had the lock");
}

/// Makes a role that may read the keys with `a`, users `ann` and `root`, and turns authentication on.
fn enable(cluster: &Cluster) {
    let user = |name| format!(r#"{{"name":"{name}","password":"{PASSWORD}"}}"#);
    for (node, path, body) in [
        (0, "role/add", r#"{"name":"reader"}"#),
        (1, "role/grant", r#"{"name":"reader","perm":{"key":"YQ==","range_end":"Yg=="}}"#),
        (2, "user/add", &user("ann")),
        (0, "user/add", &user("root")),
        (1, "user/grant", r#"{"user":"ann","role":"reader"}"#),
        (2, "user/grant", r#"{"user":"root","role":"root"}"#),
        (0, "enable", "{}"),
    ] {
        call(cluster, node % cluster.size(), &format!("/v3/auth/{path}"), body);
    }
}

/// Promise: All protocols and backups have the same users.
#[test]
fn users_and_roles_of_etcds_clients_are_those_of_all_protocols() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let (status, said) = post(&cluster, 1, "/v3/auth/user/add", JSON, r#"{"name":"bob"}"#);
    assert!(status == 400 && said.contains("is empty") && said.contains("take"), "{said}");
    let short = r#"{"name":"bob","password":"short"}"#;
    assert_eq!(post(&cluster, 1, "/v3/auth/user/add", JSON, short).0, 200);
    cluster.await_log(1, "the new password of user bob has fewer than 22 characters");
    assert_eq!(post(&cluster, 1, "/v3/auth/user/delete", JSON, r#"{"name":"bob"}"#).0, 200);
    enable(&cluster);
    let root = logged_in(&cluster, 2, "root");
    let (_, found) = post(&cluster, 1, "/v3/auth/role/get", &root, r#"{"role":"reader"}"#);
    assert!(found.contains(r#""perm":[{"key":"YQ==","range_end":"Yg=="}]"#), "{found}");
    let mut ann = Resp::connect(&cluster, 1);
    assert!(ann.ask("GET a").starts_with("-NOAUTH"), "default is off");
    ann.expect(&[
        (&format!("AUTH ann {PASSWORD}"), "+OK"),
        ("GET a", "(nil2)"),
        ("SET a 1", "-NOPERM No permissions to access a key"),
        ("GET b", "-NOPERM No permissions to access a key"),
        ("KEYS *", "-NOPERM User ann has no permissions to run the 'keys' command"),
    ]);
    let mut admin = Resp::connect(&cluster, 0);
    assert_eq!(admin.ask(&format!("AUTH root {PASSWORD}")), "+OK");
    let listed = admin.ask("ACL LIST");
    assert!(listed.contains("resetchannels -@all +role:reader"), "{listed}");
    admin.expect(&[
        ("ACL SETUSER ann -role:reader", "+OK"),
        ("ACL DRYRUN ann GET a", "User ann has no permissions to run the 'get' command"),
    ]);
    let (_, found) = post(&cluster, 2, "/v3/auth/user/get", &root, r#"{"name":"ann"}"#);
    assert!(!found.contains("reader"), "{found}");
    assert_eq!(post(&cluster, 1, "/v3/auth/disable", &root, "{}").0, 200);
    let (_, status) = post(&cluster, 0, "/v3/auth/status", JSON, "{}");
    assert!(!status.contains("enabled"), "{status}");
    assert_eq!(Resp::connect(&cluster, 1).ask("SET b 1"), "+OK");
}

/// Promise: A change of roles holds everywhere once it is acknowledged.
#[test]
fn a_changed_role_holds_at_all_nodes_and_for_open_connections() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    enable(&cluster);
    let (mut headers, mut open) = (String::new(), Vec::new());
    for node in 0..3 {
        // After this call, the node knows all users.
        headers = logged_in(&cluster, node, "ann");
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[(&format!("AUTH ann {PASSWORD}"), "+OK"), ("GET a", "(nil2)")]);
        open.push(client);
    }
    let wanted = r#"{"create_request":{"key":"YQ==","range_end":"Yg=="}}"#;
    let mut watch = begin_post(&cluster, 1, "/v3/watch", &headers, wanted);
    assert_eq!(read_head(&mut watch), 200);
    let root = logged_in(&cluster, 2, "root");
    let range = r#"{"role":"reader","key":"YQ==","range_end":"Yg=="}"#;
    assert_eq!(post(&cluster, 2, "/v3/auth/role/revoke", &root, range).0, 200);
    for client in &mut open {
        let said = client.ask("GET a");
        // A node that is a moment behind is refused by the leader.
        assert!(said.starts_with("-NOPERM") || said.starts_with("-TRYAGAIN"), "{said}");
    }
    let put = r#"{"key":"YQ==","value":"MQ=="}"#;
    assert_eq!(post(&cluster, 0, "/v3/kv/put", &root, put).0, 200);
    let mut told = String::new();
    watch.read_to_string(&mut told).expect("the connection is closed");
    assert!(told.contains("created") && !told.contains("MQ=="), "{told}");
}

/// Libraries end the lease of their session. Only its own keys may go.
#[test]
fn a_user_ends_a_lease_if_it_may_write_the_keys() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    enable(&cluster);
    let (root, ann) = (logged_in(&cluster, 0, "root"), logged_in(&cluster, 0, "ann"));
    let as_user =
        |user: &str, path: &str, body: &str| post(&cluster, 0, &format!("/v3/{path}"), user, body);
    let writes = r#"{"name":"reader","perm":{"permType":"WRITE","key":"Yg=="}}"#;
    assert_eq!(as_user(&root, "auth/role/grant", writes).0, 200);
    for (user, key, status) in [(&ann, "Yg==", 200), (&root, "YQ==", 403)] {
        let lease = number(&as_user(user, "lease/grant", r#"{"TTL":"60"}"#).1, "ID");
        let put = format!(r#"{{"key":"{key}","value":"MQ==","lease":"{lease}"}}"#);
        assert_eq!(as_user(user, "kv/put", &put).0, 200);
        let (found, said) = as_user(&ann, "lease/revoke", &format!(r#"{{"ID":"{lease}"}}"#));
        assert_eq!(found, status, "{said}");
    }
}

#[test]
fn a_user_hears_of_keys_with_a_lease_only_if_it_may_read_them() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    enable(&cluster);
    let (root, ann) = (logged_in(&cluster, 0, "root"), logged_in(&cluster, 0, "ann"));
    let as_user =
        |user: &str, path: &str, body: &str| post(&cluster, 0, &format!("/v3/{path}"), user, body);
    for (key, may_read) in [("YQ==", 200), ("Yg==", 403)] {
        let lease = number(&as_user(&root, "lease/grant", r#"{"TTL":"60"}"#).1, "ID");
        let put = format!(r#"{{"key":"{key}","value":"MQ==","lease":"{lease}"}}"#);
        assert_eq!(as_user(&root, "kv/put", &put).0, 200);
        let with_keys = format!(r#"{{"ID":"{lease}","keys":true}}"#);
        let without = format!(r#"{{"ID":"{lease}"}}"#);
        for (path, body, status) in [
            ("lease/timetolive", &with_keys, may_read),
            ("lease/leases", &without, may_read),
            ("lease/timetolive", &without, 200),
            // It would keep keys that it may not write.
            ("lease/keepalive", &without, 403),
        ] {
            let (found, said) = as_user(&ann, path, body);
            assert_eq!(found, status, "{path} {body}: {said}");
            assert_eq!(as_user(&root, path, body).0, 200);
        }
        let (_, time) = as_user(&root, "lease/timetolive", &without);
        assert!((50..60).contains(&number(&time, "TTL")), "some time has passed: {time}");
    }
}

#[test]
fn nobody_without_a_name_sees_members_or_status_and_only_operators_see_hashes() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    enable(&cluster);
    let (root, ann) = (logged_in(&cluster, 0, "root"), logged_in(&cluster, 0, "ann"));
    for (path, body, of_ann) in [
        ("cluster/member/list", "{}", 200),
        ("maintenance/status", "{}", 200),
        ("maintenance/alarm", "{}", 200),
        ("maintenance/alarm", r#"{"action":"DEACTIVATE","alarm":"NOSPACE"}"#, 403),
        ("maintenance/hash", "{}", 403),
        ("maintenance/defragment", "{}", 403),
    ] {
        let path = format!("/v3/{path}");
        let (status, said) = post(&cluster, 0, &path, JSON, body);
        assert!(status == 400 && said.contains("user name is empty"), "{path}: {said}");
        assert_eq!(post(&cluster, 0, &path, &ann, body).0, of_ann, "{path} {body}");
        assert_eq!(post(&cluster, 0, &path, &root, body).0, 200, "{path} {body}");
    }
}

/// Promise: All protocols and backups have the same users.
#[test]
fn a_backup_has_the_roles_and_restores_them() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    enable(&cluster);
    let file = cluster.data_dir(0).with_extension("backup");
    let cltraft = |cluster: &Cluster, what: &str, login: &[(&str, &str)]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        command.env_clear().envs(login.iter().copied()).arg("--servers").arg(cluster.address(0));
        let (status, out, errors) = run(command.arg(what).arg(&file));
        assert_eq!(status, Some(0), "{out}{errors}");
    };
    cltraft(&cluster, "backup", &[("RAFTKV_USER", "root"), ("RAFTKV_PASSWORD", PASSWORD)]);
    let other = Cluster::start(1, &QUICK);
    other.await_leader();
    cltraft(&other, "restore", &[]);
    let ann = logged_in(&other, 0, "ann");
    let (_, role) = post(&other, 0, "/v3/auth/role/get", &ann, r#"{"role":"reader"}"#);
    assert!(role.contains(r#""perm":[{"key":"YQ==","range_end":"Yg=="}]"#), "{role}");
    assert_eq!(post(&other, 0, "/v3/kv/range", &ann, r#"{"key":"YQ=="}"#).0, 200);
    assert_eq!(post(&other, 0, "/v3/kv/range", JSON, r#"{"key":"YQ=="}"#).0, 400);
}

/// Runs a program of this folder beside a cluster. `ETCD_PYTHON` names another interpreter than
/// `python3`.
fn judged(script: &str, words: &[&str]) {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let endpoints: Vec<String> = (0..3).map(|node| cluster.address(node)).collect();
    let mut judge = Command::new(std::env::var("ETCD_PYTHON").unwrap_or("python3".to_owned()));
    judge.arg(format!("{}/tests/interop/etcd/{script}", env!("CARGO_MANIFEST_DIR")));
    let (status, said, errors) = run(judge.arg(endpoints.join(",")).args(words));
    println!("{said}");
    assert_eq!(status, Some(0), "{said}{errors}");
}

#[test]
#[ignore = "needs etcdctl, and python3 with etcd3 and etcd3gw"]
fn clients_of_etcd_work() {
    judged("etcd_clients.py", &[]);
}
