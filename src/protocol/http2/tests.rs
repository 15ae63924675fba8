//! A client that says what it likes. Frames are shown as text: `DATA 1 5 end` has 5 bytes for stream 1,
//! and is its last one.

use super::frame::*;
use super::*;
use byteorder::{BigEndian, ByteOrder};

struct Client {
    http: Http2,
    out: Vec<u8>,
    is_closed: bool,
}

fn frame(kind: u8, flags: u8, stream: StreamId, payload: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_frame(&mut out, kind, flags, stream, payload);
    out
}

/// `GET / ` with these fields after it.
fn block(headers: &[(&str, &str)]) -> Vec<u8> {
    [&[0x82, 0x84, 0x86][..], &hpack::encode(None, headers)[1..]].concat()
}

fn get(stream: StreamId) -> Vec<u8> {
    frame(HEADERS, END_HEADERS | END_STREAM, stream, &block(&[]))
}

/// A request whose body follows.
fn post(stream: StreamId) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, stream, &block(&[]))
}

fn setting(name: u16, value: u32) -> Vec<u8> {
    let mut out = Vec::new();
    put_settings(&mut out, &[(name, value)]);
    out
}

fn window(stream: StreamId, more: u32) -> Vec<u8> {
    frame(WINDOW_UPDATE, 0, stream, &more.to_be_bytes())
}

fn reset(stream: StreamId) -> Vec<u8> {
    frame(RST_STREAM, 0, stream, &[0, 0, 0, 8])
}

fn shown(frame: &Http2Frame<'_>) -> String {
    let (stream, payload) = (frame.stream, frame.payload);
    let end = if frame.has(END_STREAM) { " end" } else { "" };
    match frame.kind {
        DATA => format!("DATA {stream} {}{end}", payload.len()),
        HEADERS => format!("HEADERS {stream}{end}"),
        CONTINUATION => format!("CONTINUATION {stream}"),
        RST_STREAM => format!("RST_STREAM {stream} {}", BigEndian::read_u32(payload)),
        WINDOW_UPDATE => format!("WINDOW_UPDATE {stream} {}", BigEndian::read_u32(payload)),
        GOAWAY => format!("GOAWAY {}", BigEndian::read_u32(&payload[4..])),
        SETTINGS => format!("SETTINGS{end}"),
        PING => format!("PING{end}"),
        kind => panic!("a frame of type {kind}"),
    }
}

impl Client {
    fn new() -> Self {
        let mut client = Client { http: Http2::new(), out: Vec::new(), is_closed: false };
        client.say(&[PREFACE.to_vec(), frame(SETTINGS, 0, 0, &[])].concat());
        assert_eq!(client.heard(), ["SETTINGS", "WINDOW_UPDATE 0 983041", "SETTINGS end"]);
        client
    }

    /// Returns what the application hears.
    fn say(&mut self, mut bytes: &[u8]) -> Vec<String> {
        let mut events = Vec::new();
        while !self.is_closed {
            let (consumed, event) = match self.http.take(bytes, &mut self.out) {
                Http2Step::Taken { consumed, event } => (consumed, event),
                Http2Step::NeedMore => break,
                Http2Step::Close(_) => {
                    self.is_closed = true;
                    break;
                }
            };
            bytes = &bytes[consumed..];
            events.extend(event.map(|event| match event {
                Http2Event::Request { stream, head, .. } => format!("{} {stream}", head.method),
                Http2Event::Data { stream, bytes, is_end } => {
                    format!("{} for {stream}{}", bytes.len(), if is_end { ", end" } else { "" })
                }
                Http2Event::Reset { stream } => format!("reset {stream}"),
                Http2Event::Ping => "ping".to_owned(),
            }));
        }
        assert!(self.is_closed || bytes.is_empty(), "something is not taken");
        events
    }

    /// What has arrived from the node since the last time.
    fn heard(&mut self) -> Vec<String> {
        let (mut rest, mut frames) = (&self.out[..], Vec::new());
        while let Some(frame) = Http2Frame::read(rest).unwrap() {
            frames.push(shown(&frame));
            rest = &rest[HEAD_BYTES + frame.payload.len()..];
        }
        assert!(rest.is_empty());
        self.out.clear();
        frames
    }

    fn respond(&mut self, stream: StreamId) {
        self.http.respond(stream, 200, &[], false, &mut self.out);
    }

    fn push(&mut self) -> Vec<String> {
        self.http.push(&mut self.out, usize::MAX);
        self.heard()
    }

    /// Answers with this many bytes.
    fn serve(&mut self, stream: StreamId, bytes: usize) {
        self.respond(stream);
        self.http.send(stream, vec![b'x'; bytes]);
        self.http.finish(stream, &[]);
    }
}

#[test]
fn a_call_of_grpc() {
    let mut client = Client::new();
    assert_eq!(client.say(&post(1)), ["GET 1"]);
    assert_eq!(client.say(&frame(DATA, 0, 1, b"ab")), ["2 for 1"]);
    assert_eq!(client.say(&frame(DATA, END_STREAM, 1, b"")), ["0 for 1, end"]);
    client.respond(1);
    client.http.send(1, b"abc".to_vec());
    client.http.finish(1, &[("grpc-status", "0")]);
    assert_eq!((client.http.unsent(), client.http.unsent_of(1)), (3, 3));
    assert_eq!(client.push(), ["HEADERS 1", "DATA 1 3", "HEADERS 1 end"]);
    assert_eq!((client.http.unsent(), client.http.streams()), (0, 0));
}

#[test]
fn a_response_ends_with_its_last_byte_or_with_its_head() {
    let mut client = Client::new();
    client.say(&[get(1), get(3), get(5)].concat());
    client.http.respond(1, 404, &[], true, &mut client.out);
    assert_eq!(client.heard(), ["HEADERS 1 end"]);
    client.serve(3, 20_000);
    assert_eq!(client.push(), ["HEADERS 3", "DATA 3 16384", "DATA 3 3616 end"]);
    client.respond(5);
    client.http.send(5, b"x".to_vec());
    assert_eq!(client.push(), ["HEADERS 5", "DATA 5 1"]);
    client.http.finish(5, &[]);
    assert_eq!(client.push(), ["DATA 5 0 end"]);
    assert_eq!(client.http.streams(), 0);
}

#[test]
fn long_headers_take_several_frames() {
    let mut client = Client::new();
    client.say(&get(1));
    let long = "x".repeat(40_000);
    client.http.respond(1, 200, &[("grpc-message", &long)], true, &mut client.out);
    assert_eq!(client.heard(), ["HEADERS 1 end", "CONTINUATION 1", "CONTINUATION 1"]);
}

#[test]
fn a_body_waits_for_the_window_of_its_stream() {
    let mut client = Client::new();
    client.say(&[setting(INITIAL_WINDOW_SIZE, 3), get(1), get(3)].concat());
    client.heard();
    client.serve(1, 10);
    client.serve(3, 0);
    assert_eq!(client.push(), ["HEADERS 1", "HEADERS 3", "DATA 3 0 end", "DATA 1 3"]);
    // The change counts for open streams, and makes the window negative.
    client.say(&setting(INITIAL_WINDOW_SIZE, 1));
    client.say(&window(1, 2));
    assert_eq!(client.push(), ["SETTINGS end"]);
    client.say(&window(1, 1));
    assert_eq!(client.push(), ["DATA 1 1"]);
    client.say(&setting(INITIAL_WINDOW_SIZE, 100));
    assert_eq!(client.push(), ["SETTINGS end", "DATA 1 6 end"]);
}

#[test]
fn streams_share_the_window_of_the_connection_in_turns() {
    let mut client = Client::new();
    client.say(&[setting(INITIAL_WINDOW_SIZE, 1 << 20), get(1), get(3), get(5)].concat());
    client.heard();
    client.serve(1, 60_000);
    client.serve(3, 60_000);
    let expected =
        ["HEADERS 1", "HEADERS 3", "DATA 1 16384", "DATA 3 16384", "DATA 1 16384", "DATA 3 16383"];
    assert_eq!(client.push(), expected);
    assert_eq!(client.http.unsent(), 120_000 - 65_535);
    // Without a body, nothing has to wait.
    client.respond(5);
    client.http.finish(5, &[("grpc-status", "5")]);
    assert_eq!(client.push(), ["HEADERS 5", "HEADERS 5 end"]);
    client.say(&window(0, 1 << 20));
    client.http.push(&mut client.out, 100);
    assert_eq!(client.heard(), ["DATA 1 100"]);
    client.say(&reset(1));
    assert_eq!(client.push(), ["DATA 3 16384", "DATA 3 10849 end"]);
    assert_eq!(client.http.unsent(), 0);
}

#[test]
fn the_windows_for_requests_are_renewed() {
    let mut client = Client::new();
    client.say(&post(1));
    let data = frame(DATA, 0, 1, &[0; FRAME_BYTES_MAX]);
    client.say(&data.repeat(31));
    assert_eq!(client.heard(), ["WINDOW_UPDATE 1 16384"; 30]);
    client.say(&data);
    assert_eq!(client.heard(), ["WINDOW_UPDATE 0 524288", "WINDOW_UPDATE 1 16384"]);
}

#[test]
fn a_window_that_is_held_back_opens_when_the_application_widens_it() {
    let mut client = Client::new();
    let data = frame(DATA, 0, 1, &[0; FRAME_BYTES_MAX]);
    client.say(&[post(1), data.clone()].concat());
    client.http.hold_window(1);
    client.say(&data);
    assert_eq!(client.heard(), [""; 0]);
    client.http.widen_window(1, 4 * FRAME_BYTES_MAX, &mut client.out);
    client.say(&data.repeat(3));
    assert_eq!(client.heard(), ["WINDOW_UPDATE 1 65536"]);
    client.say(&data);
    assert_eq!(client.heard(), ["WINDOW_UPDATE 1 16384"]);
}

#[test]
fn streams_that_wait_for_their_own_windows_are_not_looked_at_again() {
    let mut client = Client::new();
    client.say(&[setting(INITIAL_WINDOW_SIZE, 0), get(1), get(3)].concat());
    [1, 3].into_iter().for_each(|stream| client.serve(stream, 10));
    client.push();
    client.http.send(1, b"more".to_vec());
    assert!(client.http.waiting.is_empty());
    client.say(&[window(3, 10), reset(1)].concat());
    assert_eq!(client.push(), ["DATA 3 10 end"]);
    assert!(client.http.blocked.is_empty());
}

/// Section 8.1. The client may not have heard of it yet.
#[test]
fn a_response_may_come_before_the_end_of_the_request() {
    let mut client = Client::new();
    client.say(&[post(1), post(3)].concat());
    client.http.respond(1, 413, &[], true, &mut client.out);
    client.http.reset(3, Http2Error::Cancel, &mut client.out);
    assert_eq!(client.heard(), ["HEADERS 1 end", "RST_STREAM 1 0", "RST_STREAM 3 8"]);
    for stream in [1, 3] {
        let trailers = frame(HEADERS, END_HEADERS | END_STREAM, stream, &[0x20]);
        let late = [frame(DATA, 0, stream, b"late"), window(stream, 1), trailers, reset(stream)];
        assert_eq!(client.say(&late.concat()), [""; 0]);
        // What the application still says of a closed stream changes nothing.
        client.serve(stream, 1);
    }
    assert_eq!(client.push(), [""; 0]);
}

#[test]
fn a_node_that_stops_serves_what_has_begun() {
    let mut client = Client::new();
    client.say(&get(1));
    client.http.go_away(&mut client.out);
    assert_eq!(client.say(&get(3)), [""; 0]);
    client.serve(1, 1);
    assert_eq!(client.push(), ["GOAWAY 0", "RST_STREAM 3 7", "HEADERS 1", "DATA 1 1 end"]);
}

#[test]
fn trailers_of_a_client_end_its_request() {
    let mut client = Client::new();
    let trailers = frame(HEADERS, END_HEADERS | END_STREAM, 1, &hpack::encode(None, &[("a", "b")]));
    assert_eq!(client.say(&[post(1), trailers].concat()), ["GET 1", "0 for 1, end"]);
}

#[test]
fn the_head_of_a_request() {
    let mut http = Http2::new();
    let fields = [("host", "kv:6000"), ("hasleader", "true"), ("te", "trailers")];
    let start = [&PREFACE[..], &frame(SETTINGS, 0, 0, &[])].concat();
    let Http2Step::Taken { consumed, .. } = http.take(&start, &mut Vec::new()) else { panic!() };
    http.take(&start[consumed..], &mut Vec::new());
    let padded = [&[2, 0, 0, 0, 0, 9][..], &block(&fields), &[0; 2]].concat();
    let request = frame(HEADERS, END_HEADERS | END_STREAM | 0x28, 1, &padded);
    let Http2Step::Taken { consumed, event } = http.take(&request, &mut Vec::new()) else {
        panic!()
    };
    assert_eq!(consumed, request.len());
    let Some(Http2Event::Request { stream: 1, head, is_end: true }) = event else { panic!() };
    assert_eq!((&head.method[..], &head.path[..], &head.authority[..]), ("GET", "/", "kv:6000"));
    assert_eq!((head.header("hasleader"), head.header("te")), (Some("true"), None));
}

/// Cases of h2spec (<https://github.com/summerwind/h2spec>), of which all 146 have passed.
#[test]
fn broken_frames_end_the_connection() {
    let (start, rest) = (frame(HEADERS, 0, 1, &block(&[])), frame(CONTINUATION, 4, 1, &[]));
    let (flow, closed, size, compression) = (3, 5, 6, 9);
    let cases: [(&str, u32, Vec<Vec<u8>>); 34] = [
        ("a frame that is too long", size, vec![frame(DATA, 0, 1, &[0; FRAME_BYTES_MAX + 1])]),
        ("DATA for no stream", 1, vec![frame(DATA, 0, 0, b"x")]),
        ("DATA for an idle stream", 1, vec![frame(DATA, 0, 1, b"x")]),
        ("only padding", 1, vec![post(1), frame(DATA, 8, 1, &[2, 0])]),
        ("padding without a length", 1, vec![post(1), frame(DATA, 8, 1, &[])]),
        ("HEADERS for no stream", 1, vec![get(0)]),
        ("HEADERS for an even stream", 1, vec![get(2)]),
        ("HEADERS for a lower stream", 1, vec![get(5), get(3)]),
        ("HEADERS for a closed stream", closed, vec![post(1), reset(1), get(1)]),
        ("HEADERS with a short priority", size, vec![frame(HEADERS, 0x24, 1, &[0; 4])]),
        ("a stream that depends on itself", 1, vec![frame(HEADERS, 0x24, 1, &[0, 0, 0, 1, 0])]),
        ("HEADERS that are not HPACK", compression, vec![frame(HEADERS, 4, 1, &[0x80])]),
        ("DATA within headers", 1, vec![start.clone(), frame(DATA, 0, 1, b"x")]),
        ("PRIORITY within headers", 1, vec![start.clone(), frame(PRIORITY, 0, 1, &[0; 5])]),
        ("an extension within headers", 1, vec![start.clone(), frame(77, 0, 1, b"x")]),
        ("headers within headers", 1, vec![start.clone(), get(3)]),
        ("CONTINUATION of another", 1, vec![start.clone(), frame(CONTINUATION, 4, 3, &[])]),
        ("CONTINUATION after the end", 1, vec![start, rest.clone(), rest]),
        ("PRIORITY for no stream", 1, vec![frame(PRIORITY, 0, 0, &[0; 5])]),
        ("a short PRIORITY", size, vec![frame(PRIORITY, 0, 1, &[0; 4])]),
        ("RST_STREAM for no stream", 1, vec![reset(0)]),
        ("RST_STREAM for an idle stream", 1, vec![reset(1)]),
        ("a short RST_STREAM", size, vec![get(1), frame(RST_STREAM, 0, 1, &[0; 3])]),
        ("SETTINGS for a stream", 1, vec![frame(SETTINGS, 0, 1, &[])]),
        ("half a setting", size, vec![frame(SETTINGS, 0, 0, &[0; 3])]),
        ("an acknowledgement with settings", size, vec![frame(SETTINGS, ACK, 0, &[0; 6])]),
        ("ENABLE_PUSH of 2", 1, vec![setting(ENABLE_PUSH, 2)]),
        ("a window that is too large", flow, vec![setting(INITIAL_WINDOW_SIZE, 1 << 31)]),
        ("short frames", 1, vec![setting(MAX_FRAME_SIZE, 16_383)]),
        ("PUSH_PROMISE", 1, vec![frame(PUSH_PROMISE, 0, 1, &[0; 4])]),
        ("PING for a stream", 1, vec![frame(PING, 0, 1, &[0; 8])]),
        ("a short PING", size, vec![frame(PING, 0, 0, &[0; 7])]),
        ("WINDOW_UPDATE of 0", 1, vec![window(0, 0)]),
        ("WINDOW_UPDATE beyond all", flow, vec![window(0, u32::MAX >> 1)]),
    ];
    for (what, code, frames) in cases {
        let mut client = Client::new();
        client.say(&frames.concat());
        assert_eq!(client.heard().pop(), Some(format!("GOAWAY {code}")), "{what}");
        assert!(client.is_closed);
    }
}

#[test]
fn broken_streams_leave_the_others_alone() {
    let data = |flags, stream| frame(DATA, flags, stream, b"x");
    let with = |fields: &[(&str, &str)]| vec![frame(HEADERS, 5, 1, &block(fields))];
    let raw = |block: &[u8]| vec![frame(HEADERS, 5, 1, block)];
    let pseudo = frame(HEADERS, 5, 1, &[0x82]);
    let (flow, closed) = (3, 5);
    let sized = |length| frame(HEADERS, END_HEADERS, 1, &block(&[("content-length", length)]));
    let cases: [(&str, u32, Vec<Vec<u8>>); 22] = [
        ("DATA after the end", closed, vec![get(1), data(0, 1)]),
        ("HEADERS after the end", closed, vec![get(1), get(1)]),
        ("DATA after a reset", closed, vec![post(1), reset(1), data(0, 1)]),
        ("HEADERS that do not end a request", 1, vec![post(1), post(1)]),
        ("a pseudo-header in trailers", 1, vec![post(1), pseudo]),
        ("WINDOW_UPDATE of 0", 1, vec![get(1), window(1, 0)]),
        ("WINDOW_UPDATE beyond all", flow, vec![get(1), window(1, u32::MAX >> 1)]),
        ("a body that is too long", 1, vec![sized("0"), data(0, 1)]),
        ("a body that is too short", 1, vec![sized("2"), data(END_STREAM, 1)]),
        ("a name in upper case", 1, with(&[("Accept", "x")])),
        ("an empty name", 1, with(&[("", "x")])),
        ("a line feed", 1, with(&[("a", "x\ny")])),
        ("an unknown pseudo-header", 1, with(&[(":test", "x")])),
        ("a pseudo-header of responses", 1, with(&[(":status", "200")])),
        ("a header of connections", 1, with(&[("connection", "keep-alive")])),
        ("TE other than trailers", 1, with(&[("te", "trailers, deflate")])),
        ("a length that is no number", 1, with(&[("content-length", "x")])),
        ("two methods", 1, raw(&[0x82, 0x82, 0x84, 0x86])),
        ("a pseudo-header after others", 1, raw(&[0x82, 0x84, 0x90, 0x86])),
        ("no method", 1, raw(&[0x84, 0x86])),
        ("no path", 1, raw(&[0x82, 0x86])),
        ("an empty path", 1, raw(&[0x82, 0x86, 0x04, 0])),
    ];
    for (what, code, frames) in cases {
        let mut client = Client::new();
        client.say(&frames.concat());
        assert_eq!(client.heard().pop(), Some(format!("RST_STREAM 1 {code}")), "{what}");
        assert_eq!(client.say(&get(3)), ["GET 3"], "{what}");
    }
}

#[test]
fn what_nobody_needs_is_ignored() {
    let frames = [
        frame(77, 0xff, 9, b"an extension"),
        frame(PRIORITY, 0, 9, &[0; 5]),
        frame(PING, ACK, 0, &[0; 8]),
        frame(GOAWAY, 0, 0, &[0; 8]),
        setting(0x77, 5),
    ];
    let mut client = Client::new();
    assert_eq!(client.say(&frames.concat()), [""; 0]);
    assert_eq!(client.heard(), ["SETTINGS end"]);
    assert_eq!(client.say(&get(1)), ["GET 1"]);
}

#[test]
fn one_stream_too_many_is_refused() {
    let mut client = Client::new();
    let streams = (0..=STREAMS_MAX as StreamId).map(|at| 2 * at + 1);
    let requests: Vec<u8> = streams.flat_map(get).collect();
    assert_eq!(client.say(&requests).len(), STREAMS_MAX);
    assert_eq!(client.heard(), [format!("RST_STREAM {} 7", 2 * STREAMS_MAX + 1)]);
    client.say(&reset(1));
    let next = 2 * STREAMS_MAX as StreamId + 3;
    assert_eq!(client.say(&get(next)), [format!("GET {next}")]);
}

/// CVE-2023-44487, and CVE-2025-8671, in which the client has the server reset the streams.
#[test]
fn a_client_cannot_break_off_every_request() {
    let broken = |stream| [get(stream), frame(DATA, 0, stream, b"x")].concat();
    for (what, request) in [
        ("by itself", &(|stream| [get(stream), reset(stream)].concat()) as &dyn Fn(_) -> Vec<u8>),
        ("by an error", &broken),
    ] {
        let mut client = Client::new();
        let mut requests = (0..).map(|at| 2 * at + 1);
        for stream in requests.by_ref().take(RESETS_MAX) {
            client.say(&request(stream));
        }
        assert!(!client.is_closed, "{what}");
        // An answer makes room for one more.
        let answered = requests.next().unwrap();
        client.say(&get(answered));
        client.http.respond(answered, 200, &[], true, &mut client.out);
        client.say(&request(requests.next().unwrap()));
        assert!(!client.is_closed, "{what}");
        client.say(&request(requests.next().unwrap()));
        assert_eq!(client.heard().pop(), Some("GOAWAY 11".to_owned()), "{what}");
    }
}

#[test]
fn a_client_may_cancel_requests_steadily_and_any_number_that_have_waited() {
    let mut client = Client::new();
    let mut streams = (0..).map(|at| 2 * at + 1);
    let waiting: Vec<StreamId> = streams.by_ref().take(RESETS_MAX + 1).collect();
    waiting.iter().for_each(|stream| drop(client.say(&get(*stream))));
    for _ in 0..=RESETS_MAX / RESETS_PER_SECOND {
        for stream in streams.by_ref().take(RESETS_PER_SECOND) {
            client.say(&[get(stream), reset(stream)].concat());
        }
        client.http.pass_seconds(1);
    }
    waiting.iter().for_each(|stream| drop(client.say(&reset(*stream))));
    assert!(!client.is_closed && client.http.streams() == 0);
}

#[test]
fn a_client_may_end_any_number_of_streams_that_the_node_has_answered() {
    let mut client = Client::new();
    for stream in (0..=2 * RESETS_MAX as StreamId).map(|at| 2 * at + 1) {
        client.say(&get(stream));
        client.respond(stream);
        assert_eq!(client.say(&reset(stream)), [format!("reset {stream}")]);
    }
}

/// CVE-2019-9512, 9515 and 9518.
#[test]
fn a_client_cannot_send_nothing_forever() {
    let start = frame(HEADERS, 0, 3, &block(&[]));
    let floods = [
        ("pings", vec![], frame(PING, 0, 0, &[0; 8])),
        ("settings", vec![], frame(SETTINGS, 0, 0, &[])),
        ("empty data", vec![], frame(DATA, 0, 1, &[])),
        ("empty continuations", start, frame(CONTINUATION, 0, 3, &[])),
    ];
    for (what, start, flood) in floods {
        let mut client = Client::new();
        client.say(&post(1));
        client.say(&flood.repeat(if start.is_empty() { IDLE_FRAMES_MAX } else { 0 }));
        client.respond(1);
        client.http.send(1, b"x".to_vec());
        client.push();
        client.say(&start);
        client.say(&flood.repeat(IDLE_FRAMES_MAX - start.len().min(1)));
        assert!(!client.is_closed, "{what}");
        client.say(&flood);
        assert_eq!(client.heard().pop(), Some("GOAWAY 11".to_owned()), "{what}");
    }
}

#[test]
fn a_ping_waits_for_the_application_unless_the_window_is_full() {
    let ping = |number| frame(PING, 0, 0, &[number; 8]);
    let mut client = Client::new();
    assert_eq!(client.say(&ping(1)), ["ping"]);
    assert_eq!(client.heard(), [""; 0]);
    // The application knows of it. One ping is kept, and the older one has its answer first.
    assert_eq!(client.say(&ping(2)), [""; 0]);
    assert_eq!(client.out, frame(PING, ACK, 0, &[1; 8]));
    client.out.clear();
    client.http.answer_ping(&mut client.out);
    assert_eq!(client.out, frame(PING, ACK, 0, &[2; 8]));
    client.out.clear();

    assert_eq!(client.say(&ping(3)), ["ping"]);
    client.say(&get(1));
    client.respond(1);
    client.http.send(1, vec![b'x'; 65_535]);
    assert_eq!(client.push().last().unwrap(), "DATA 1 16383");
    client.http.send(1, b"x".to_vec());
    assert_eq!(client.push(), ["PING end"]);
    assert_eq!(client.say(&ping(4)), [""; 0]);
    assert_eq!(client.heard(), ["PING end"]);
}

/// CVE-2024-27316.
#[test]
fn headers_have_an_end() {
    let mut client = Client::new();
    client.say(&frame(HEADERS, 0, 1, &block(&[])));
    client.say(&frame(CONTINUATION, 0, 1, &[0; HEADERS_BYTES_MAX - 3]));
    assert!(!client.is_closed);
    client.say(&frame(CONTINUATION, 0, 1, &[0]));
    assert_eq!(client.heard(), ["GOAWAY 11"]);
}

#[test]
fn a_client_that_reads_nothing_gets_nothing_more() {
    let mut client = Client::new();
    client.say(&get(1));
    client.serve(1, UNSENT_BYTES_MAX + 65_535 + 1);
    client.push();
    assert_eq!(client.say(&get(3)), [""; 0]);
    assert_eq!(client.heard(), ["RST_STREAM 3 7"]);
    client.say(&[window(0, 1), window(1, 1)].concat());
    client.push();
    assert_eq!(client.say(&get(5)), ["GET 5"]);
}
