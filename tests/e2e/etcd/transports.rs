//! How requests arrive: bodies over HTTP/1, messages and deadlines over HTTP/2, and their memory.

use super::*;
use std::thread;

const PUT: &str = "/etcdserverpb.KV/Put";
const STATUS: &str = "/etcdserverpb.Maintenance/Status";
const CANCEL: [u8; 4] = [0, 0, 0, 8];
const KIB: usize = 1024;

fn one_node(flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(1, &[&QUICK[..], flags].concat());
    cluster.await_leader();
    cluster
}

fn put_request(key: &str, value_bytes: usize) -> Vec<u8> {
    let mut put = Vec::new();
    put_bytes(&mut put, 1, key.as_bytes());
    put_bytes(&mut put, 2, &vec![b'v'; value_bytes]);
    put
}

fn framed(message: &[u8]) -> Vec<u8> {
    [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat()
}

/// The node writes its headers without compression.
fn grpc_status(trailers: &[u8]) -> u32 {
    let text = String::from_utf8_lossy(trailers);
    let (_, rest) = text.split_once("grpc-status").expect("a status");
    rest[1..=usize::from(rest.as_bytes()[0])].parse().expect("a number")
}

fn buffers_bytes(cluster: &Cluster) -> usize {
    cluster.info(0).expect("it answers")["buffers_bytes"].parse().expect("a number")
}

impl Grpc {
    /// Returns the status of the next call that ends, and its stream.
    fn next_status(&mut self) -> (u32, u32) {
        loop {
            if let (HEADERS, flags, stream, trailers) = self.next()
                && flags & END_STREAM != 0
            {
                return (grpc_status(&trailers), stream);
            }
        }
    }

    /// The streams whose windows the node has widened before it answers one more call.
    fn widened_until_status(&mut self) -> Vec<u32> {
        let (status, mut widened) = (self.begin(STATUS, None, &[]), Vec::new());
        loop {
            match self.next() {
                (WINDOW_UPDATE, _, stream @ 1.., _) => widened.push(stream),
                (HEADERS, flags, stream, trailers) if flags & END_STREAM != 0 => {
                    assert_eq!((stream, grpc_status(&trailers)), (status, 0));
                    return widened;
                }
                _ => {}
            }
        }
    }
}

/// A connection that stays open between requests.
struct Gateway(BufReader<TcpStream>);

impl Gateway {
    fn connect(cluster: &Cluster) -> Self {
        Gateway(BufReader::new(cluster.connect(0)))
    }

    fn send(&mut self, text: &str) {
        self.0.get_mut().write_all(text.as_bytes()).expect("a connection");
    }

    fn head(&mut self, path: &str, headers: &str) {
        self.send(&format!("POST {path} HTTP/1.1\r\nHost: localhost\r\n{JSON}{headers}\r\n"));
    }

    fn post(&mut self, path: &str, body: &str) {
        self.head(path, &format!("Content-Length: {}\r\n", body.len()));
        self.send(body);
    }

    fn chunk(&mut self, text: &str) {
        self.send(&format!("{:x}\r\n{text}\r\n", text.len()));
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).expect("a line");
        line.trim_end().to_owned()
    }

    fn text(&mut self, bytes: usize) -> String {
        let mut text = vec![0; bytes];
        self.0.read_exact(&mut text).expect("a body");
        String::from_utf8(text).expect("text")
    }

    /// The status and the body of a response. A body in chunks is left for `next_chunk`.
    fn response(&mut self) -> (u16, String) {
        let lines = std::iter::repeat_with(|| self.line());
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: "));
        let body = self.text(length.map_or(0, |length| length.parse().expect("a number")));
        (head[0][9..12].parse().expect("a status"), body)
    }

    fn next_chunk(&mut self) -> String {
        let length = usize::from_str_radix(&self.line(), 16).expect("a length");
        self.text(length + 2).trim_end().to_owned()
    }
}

const CHUNKED: &str = "Transfer-Encoding: chunked\r\n";

#[test]
fn a_json_body_may_come_in_chunks_and_after_100_continue() {
    let cluster = one_node(&[]);
    let mut gateway = Gateway::connect(&cluster);
    gateway.head("/v3/kv/put", &format!("{CHUNKED}Expect: 100-continue\r\n"));
    assert_eq!(gateway.response().0, 100);
    for piece in [r#"{"key":"YQ==","val"#, r#"ue":""#, &"dnZ2".repeat(50_000), r#""}"#, ""] {
        gateway.chunk(piece);
    }
    assert_eq!(gateway.response().0, 200);
    assert_eq!(Resp::connect(&cluster, 0).ask("STRLEN a"), ":150000");

    // The body of a request that is refused is skipped, however it is framed.
    gateway.head("/v3/nothing", CHUNKED);
    ["GET /livez HTTP/1.1\r\n\r\n", ""].into_iter().for_each(|piece| gateway.chunk(piece));
    assert_eq!(gateway.response().0, 404);
    gateway.head("/v3/kv/put", CHUNKED);
    [&" ".repeat(4096 * KIB), ""].into_iter().for_each(|piece| gateway.chunk(piece));
    let (status, error) = gateway.response();
    assert!(status == 400 && error.contains("request is too large"), "{status} {error}");

    gateway.head("/v3/kv/put", &format!("{CHUNKED}Content-Length: 2\r\n"));
    assert_eq!(gateway.response().0, 400, "a body with two lengths");
}

#[test]
fn a_streaming_json_body_has_many_messages_and_stays_open_while_answers_flow() {
    let cluster = one_node(&[]);
    let mut gateway = Gateway::connect(&cluster);
    call(&cluster, 0, "/v3/lease/grant", r#"{"ID":7,"TTL":60}"#);
    gateway.post("/v3/lease/keepalive", "{\"ID\":7}\n{\"ID\":8} {\"ID\":7}\n");
    assert_eq!(gateway.response().0, 200);
    let renewed = [(); 3].map(|()| gateway.next_chunk().contains(r#""TTL":"60""#));
    assert_eq!((renewed, gateway.next_chunk()), ([true, false, true], String::new()));

    gateway.head("/v3/watch", CHUNKED);
    gateway.chunk(r#"{"create_request":{"key":"YQ=="}}{"create_req"#);
    assert_eq!(gateway.response().0, 200);
    assert!(gateway.next_chunk().contains(r#""created":true"#));
    call(&cluster, 0, "/v3/kv/put", r#"{"key":"YQ=="}"#);
    assert!(gateway.next_chunk().contains("events"));
    gateway.chunk(r#"uest":{"key":"Yg=="}}"#);
    assert_eq!(number(&gateway.next_chunk(), "watch_id"), 1);
    // A message that is cut short ends the call, and its watches do not reach the next one.
    [r#"{"cancel_request":"#, ""].into_iter().for_each(|piece| gateway.chunk(piece));
    assert!(gateway.next_chunk().starts_with(r#"{"error":"#) && gateway.next_chunk().is_empty());
    gateway.post("/v3/watch", r#"{"create_request":{"key":"Yw=="}}"#);
    assert_eq!(gateway.response().0, 200);
    assert!(!gateway.next_chunk().contains("canceled"));
    for key in ["YQ==", "Yw=="] {
        call(&cluster, 0, "/v3/kv/put", &format!(r#"{{"key":"{key}"}}"#));
    }
    assert!(gateway.next_chunk().contains(r#""key":"Yw==""#));
}

#[test]
fn an_idle_json_connection_keeps_nothing_of_its_last_request_and_answer() {
    let cluster = one_node(&[]);
    cluster.client().put(b"a", &vec![b'v'; 250 * KIB]).expect("it is written");
    let range = r#"{"key":"YQ=="}"#.to_owned() + &" ".repeat(40 * KIB);
    let before = cluster.peak_mib(0);
    let idle = [(); 40].map(|()| {
        let mut gateway = Gateway::connect(&cluster);
        gateway.post("/v3/kv/range", &range);
        assert_eq!(gateway.response().0, 200);
        let chunks = std::iter::repeat_with(|| gateway.next_chunk().len());
        assert!(chunks.take_while(|bytes| *bytes > 0).sum::<usize>() > 250 * KIB);
        gateway
    });
    assert!(cluster.peak_mib(0) < before + 7, "{before} MiB, then {}", cluster.peak_mib(0));
    assert!(buffers_bytes(&cluster) < idle.len() * 64 * KIB);
}

#[test]
fn a_call_with_a_broken_body_fails_and_is_not_done() {
    let cluster = one_node(&[]);
    let mut grpc = Grpc::connect(&cluster, 0);
    let whole = framed(&put_request("a", 5));
    let flagged = |flag: u8| [&[flag], &whole[1..]].concat();
    let (unimplemented, internal) = (12, 13);
    for (path, header, body, status) in [
        (PUT, None, whole[..whole.len() - 1].to_vec(), internal),
        (PUT, None, whole[..3].to_vec(), internal),
        (PUT, None, Vec::new(), internal),
        (PUT, None, whole.repeat(2), internal),
        (PUT, None, flagged(1), internal),
        (PUT, None, flagged(2), internal),
        (PUT, Some(("grpc-encoding", "gzip")), flagged(1), unimplemented),
        (PUT, Some(("grpc-timeout", "soon")), whole.clone(), internal),
        (PUT, Some(("grpc-timeout", "0n")), whole.clone(), 4),
        ("/etcdserverpb.Watch/Watch", None, whole[..6].to_vec(), internal),
        ("/etcdserverpb.Lease/LeaseKeepAlive", None, whole[..6].to_vec(), internal),
    ] {
        let stream = grpc.open(path, header);
        grpc.send(DATA, END_STREAM, stream, &body);
        assert_eq!(grpc.next_status(), (status, stream), "{path} {header:?} {body:?}");
    }
    assert_eq!(Resp::connect(&cluster, 0).ask("EXISTS a"), ":0");
}

#[test]
fn a_deadline_ends_every_kind_of_call_and_a_write_says_that_its_outcome_is_unknown() {
    let mut cluster = Cluster::start(3, &["--election", "2s"]);
    let leader = cluster.await_leader();
    let mut grpc = Grpc::connect(&cluster, leader);
    let mut gateway = Gateway(BufReader::new(cluster.connect(leader)));
    (0..3).filter(|node| *node != leader).for_each(|node| cluster.kill(node));
    let (timeout, put) = (Some(("grpc-timeout", "300m")), put_request("a", 0));
    let (exceeded, unavailable) = (4, 14);
    let expected = BTreeMap::from([
        (grpc.begin(PUT, timeout, &put), unavailable),
        (grpc.begin("/etcdserverpb.KV/Range", timeout, &put), exceeded),
        (grpc.open("/etcdserverpb.Watch/Watch", timeout), exceeded),
        (grpc.open(PUT, timeout), exceeded),
    ]);
    gateway.head("/v3/kv/range", "Grpc-Timeout: 300m\r\nContent-Length: 14\r\n");
    gateway.send(r#"{"key":"YQ=="}"#);
    let ended = [(); 4].map(|()| grpc.next_status()).map(|(status, stream)| (stream, status));
    assert_eq!(BTreeMap::from(ended), expected);
    assert_eq!(gateway.response().0, 504);
}

#[test]
fn a_json_call_does_not_get_the_answer_to_the_one_that_timed_out_before_it() {
    let mut cluster = Cluster::start(3, &["--election", "5s"]);
    let leader = cluster.await_leader();
    let revision = number(&call(&cluster, leader, "/v3/kv/put", r#"{"key":"YQ=="}"#), "revision");
    let mut gateway = Gateway(BufReader::new(cluster.connect(leader)));
    let mut redis = Resp::connect(&cluster, leader);
    let followers = [1, 2].map(|step| (leader + step) % 3);
    followers.into_iter().for_each(|node| cluster.kill(node));
    // The hash waits for this write, which is in the log and cannot be committed yet.
    let mut writer = Grpc::connect(&cluster, leader);
    writer.begin(PUT, None, &put_request("b", 0));
    writer.begin(STATUS, None, &[]);
    writer.next_status();
    let body = format!(r#"{{"revision":"{}"}}"#, revision + 1);
    let headers = format!("Grpc-Timeout: 100m\r\nContent-Length: {}\r\n", body.len());
    gateway.head("/v3/maintenance/hashkv", &headers);
    gateway.send(&body);
    assert_ne!(gateway.response().0, 200);
    gateway.post("/v3/watch", r#"{"create_request":{"key":"Yw=="}}"#);
    assert_eq!(gateway.response().0, 200);
    assert!(gateway.next_chunk().contains(r#""created":true"#));
    cluster.start_node(followers[0]);
    await_condition("the write is applied", || redis.ask("EXISTS b") == ":1");
    redis.expect(&[("SET c new", "+OK")]);
    let next = gateway.next_chunk();
    assert!(next.contains(r#""events""#), "{next}");
}

#[test]
fn thousands_of_streams_are_counted_and_can_be_cancelled_at_once() {
    const STREAMS: usize = 3000;
    let cluster = one_node(&[]);
    let mut grpc = Grpc::connect(&cluster, 0);
    let streams: Vec<u32> = (0..STREAMS).map(|_| grpc.open(PUT, None)).collect();
    assert_eq!(grpc.widened_until_status(), [0; 0]);
    assert!(buffers_bytes(&cluster) > STREAMS * 256);
    streams.into_iter().for_each(|stream| grpc.send(RST_STREAM, 0, stream, &CANCEL));
    assert_eq!(grpc.widened_until_status(), [0; 0]);
    assert!(buffers_bytes(&cluster) < 128 * KIB);
}

#[test]
fn long_messages_wait_for_their_windows_while_short_calls_go_on() {
    let cluster = one_node(&["--unserved-bytes-max", "1MiB"]);
    let message = framed(&put_request("a", 400 * KIB));
    let (beginning, rest) = message.split_at(FRAME_BYTES_MAX);
    let mut clients = [(); 2].map(|()| Grpc::connect(&cluster, 0));
    let streams = clients.each_mut().map(|grpc| {
        let stream = grpc.open(PUT, None);
        grpc.send(DATA, 0, stream, beginning);
        (stream, grpc.widened_until_status())
    });
    assert_eq!(streams, [(1, vec![1]), (1, vec![])], "there is room for one");
    for (at, grpc) in clients.iter_mut().enumerate() {
        while at > 0 && !matches!(grpc.next(), (WINDOW_UPDATE, _, 1, _)) {}
        rest.chunks(FRAME_BYTES_MAX).for_each(|piece| grpc.send(DATA, 0, 1, piece));
        assert_eq!(grpc.next_status(), (0, 1));
    }
}

#[test]
fn a_long_message_that_stops_arriving_gives_way_to_those_that_wait() {
    let cluster = one_node(&["--unserved-bytes-max", "1MiB"]);
    let put = put_request("a", 400 * KIB);
    let mut stuck = Grpc::connect(&cluster, 0);
    let stream = stuck.open(PUT, None);
    stuck.send(DATA, 0, stream, &framed(&put)[..100]);
    assert_eq!(stuck.widened_until_status(), [stream]);
    assert_eq!(grpc_status(&Grpc::connect(&cluster, 0).call(PUT, &put).1), 0);
    assert_eq!(stuck.next_status(), (14, stream));
}

/// These clients ignore the windows, so the node has to stop reading from them.
#[test]
fn concurrent_long_puts_all_succeed_within_a_small_budget() {
    let cluster = one_node(&["--unserved-bytes-max", "2MiB"]);
    let json = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "dnZ2".repeat(100 * KIB));
    thread::scope(|scope| {
        for _ in 0..12 {
            let (mut grpc, mut gateway) = (Grpc::connect(&cluster, 0), Gateway::connect(&cluster));
            let json = &json;
            scope.spawn(move || {
                let streams = [(); 2].map(|()| grpc.begin(PUT, None, &put_request("a", 300 * KIB)));
                assert_eq!(streams.map(|_| grpc.next_status().0), [0, 0]);
            });
            scope.spawn(move || {
                gateway.post("/v3/kv/put", json);
                assert_eq!(gateway.response().0, 200);
            });
        }
    });
}

/// Proxies often speak HTTP/1.0 to their servers.
#[test]
fn a_stream_over_http_1_0_has_no_chunks_and_ends_with_its_connection() {
    let cluster = one_node(&[]);
    let mut gateway = Gateway::connect(&cluster);
    gateway.send("POST /v3/lease/keepalive HTTP/1.0\r\nConnection: keep-alive\r\n");
    gateway.send("Content-Length: 8\r\n\r\n{\"ID\":7}");
    assert_eq!(gateway.response().0, 200);
    let mut body = String::new();
    gateway.0.read_to_string(&mut body).expect("the node closes the connection");
    assert!(body.starts_with(r#"{"result":"#) && body.ends_with("\"ID\":\"7\"}}\n"), "{body}");
}

#[test]
fn line_breaks_in_base64_a_null_request_and_an_empty_line_after_a_body_are_accepted() {
    let cluster = one_node(&[]);
    let mut gateway = Gateway::connect(&cluster);
    for (path, body, expected) in [
        ("/v3/kv/put", r#"{"key":"Zm9v\n","value":"YmFy\r\nYmFy\r\n"}"#, "revision"),
        ("/v3/kv/range", r#"{"key":"Zm9v"}"#, r#""value":"YmFyYmFy""#),
        ("/v3/maintenance/status", "null", "raftIndex"),
    ] {
        gateway.post(path, body);
        gateway.send("\r\n");
        let (status, answer) = gateway.response();
        assert!(status == 200 && answer.contains(expected), "{path}: {answer}");
    }
}
