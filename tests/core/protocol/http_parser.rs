//! HTTP as bytes: valid requests, refusals and answers, at any speed.

use crate::support::streams::{Asked, cut_requests};
use proptest::collection::vec;
use proptest::prelude::*;
use raftkv_protocol::acl::Credentials;
use raftkv_protocol::http1::exposition::{Buckets, Decimal, Exposition};
use raftkv_protocol::http1::{
    AfterAnswer, HEAD_BYTES_MAX, HttpBody, HttpRequest, PLAIN_TEXT, Response, Status, is_request,
    parts_of_response, put_chunk, put_error, put_json_head, put_refusal,
};
use std::time::Duration;

/// Reads a stream whole and in pieces, and checks that both give the same. Those of a long stream are
/// longer, which saves seconds.
fn asked(stream: &[u8]) -> Vec<Asked> {
    let whole = cut_requests([stream]);
    let pieces = stream.chunks(1 + stream.len() / 500);
    assert_eq!(cut_requests(pieces), whole, "{}", stream.escape_ascii());
    whole
}

fn request(host: Option<&str>, path: &str, is_head: bool, connection: AfterAnswer) -> Asked {
    let request = HttpRequest::new(path, host.unwrap_or_default(), is_head);
    Asked::Request(HttpRequest { connection, ..request })
}

fn get(path: &str) -> Asked {
    request(Some("n"), path, false, AfterAnswer::Keep)
}

#[test]
fn requests_are_read_with_what_they_say_of_the_connection() {
    for (stream, expected) in [
        (&b"GET / HTTP/1.1\r\nHost: n\r\n\r\n"[..], get("/")),
        (b"GET /a?b=c?d HTTP/1.1\nHost: n\n\n", get("/a?b=c?d")),
        (b"\r\n\nGET /a HTTP/1.1\r\nhOsT:n\r\n\r\n", get("/a")),
        (b"GET http://n:6000/a?b HTTP/1.1\r\nHost: n\r\n\r\n", get("/a?b")),
        (b"GET http://n HTTP/1.1\r\nHost: n\r\n\r\n", get("/")),
        (b"GET http://n?b HTTP/1.1\r\nHost: n\r\n\r\n", get("/?b")),
        (b"GET / HTTP/1.9\r\nHost: n\r\nContent-Length: 0\r\n\r\n", get("/")),
        (b"GET / HTTP/1.1\r\nHost: n\r\nContent-Length: 5\r\n\r\nHELLO", get("/")),
        (b"GET / HTTP/1.1\r\nHost: n\r\nX: \t\xff\"\r\n\r\n", get("/")),
        (b"HEAD / HTTP/1.1\r\nHost:\r\n\r\n", request(None, "/", true, AfterAnswer::Keep)),
        (b"GET / HTTP/1.0\r\n\r\n", request(None, "/", false, AfterAnswer::Close)),
        (
            b"GET / HTTP/1.0\r\nConnection: x, Keep-Alive\r\n\r\n",
            request(None, "/", false, AfterAnswer::KeepAlive),
        ),
        (
            b"GET / HTTP/1.1\r\nHost: n\r\nConnection: keep-alive\r\nConnection: CLOSE\r\n\r\n",
            request(Some("n"), "/", false, AfterAnswer::Close),
        ),
    ] {
        assert_eq!(asked(stream), [expected], "{}", stream.escape_ascii());
    }
}

#[test]
fn a_post_says_how_long_its_body_is_and_whether_it_is_json() {
    let json = "Content-Type: Application/JSON ; charset=utf-8\r\n";
    for (headers, bytes, is_json, is_expected) in [
        ("", 0, true, false),
        ("Origin: http://evil.example\r\n", 0, false, false),
        ("Content-Length: 12\r\nExpect: 100-Continue\r\n", 12, true, true),
        ("Content-Type: text/plain\r\n", 0, false, false),
        (json, 0, true, false),
        (&format!("{json}Origin: http://n\r\n"), 0, true, false),
    ] {
        let stream = format!("POST /v3/kv/put HTTP/1.1\r\nHost: n\r\n{headers}\r\n");
        let [Asked::Request(request)] = &asked(stream.as_bytes())[..] else { panic!("{stream}") };
        assert_eq!(request.body, Some(HttpBody { bytes, is_json, is_expected }), "{headers}");
    }
}

#[test]
fn a_client_says_who_it_is_with_a_password_or_a_token() {
    let credentials = |name: Option<&str>, password: &str| {
        Some(Credentials::new(name.map(str::as_bytes), password.as_bytes()))
    };
    // The pair of RFC 7617, section 2.
    let basic = "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==";
    for (value, expected, token) in [
        (basic, credentials(Some("Aladdin"), "open sesame"), None),
        (&*basic.replace("Basic", "bAsic"), credentials(Some("Aladdin"), "open sesame"), None),
        ("Bearer secret", credentials(Some("default"), "secret"), None),
        ("bearer  0123456789abcdef012345", credentials(None, "0123456789abcdef012345"), None),
        ("Digest QWxhZGRpbjpvcGVuIHNlc2FtZQ==", None, None),
        ("Basic !", None, None),
        ("Basic QWxhZGRpbg==", None, None),
        ("0123.me", None, Some("0123.me")),
    ] {
        let stream = format!("GET / HTTP/1.1\r\nHost: n\r\nAuthorization: {value}\r\n\r\n");
        let [Asked::Request(request)] = &asked(stream.as_bytes())[..] else { panic!("{stream}") };
        assert_eq!((&request.credentials, request.token.as_deref()), (&expected, token), "{value}");
    }
}

#[test]
fn only_probes_need_no_password() {
    for (path, expected) in [
        ("/livez", true),
        ("/readyz?verbose", true),
        ("/health", true),
        ("/version", true),
        ("/", false),
        ("/metrics", false),
        ("/livez/", false),
    ] {
        assert_eq!(HttpRequest::new(path, "n", false).is_probe(), expected, "{path}");
    }
}

#[test]
fn a_line_that_is_too_long_is_no_request() {
    let line = b"GET / HTTP/1.1\nHost: n\n";
    for (bytes, line_bytes_max, expected) in [
        (&line[..], 14, Some(true)),
        (line, 13, Some(false)),
        (&line[..14], 14, None),
        (&line[..14], 13, Some(false)),
        (b"", 0, None),
    ] {
        let found = is_request(bytes, line_bytes_max);
        assert_eq!(found, expected, "{} {line_bytes_max}", bytes.escape_ascii());
    }
}

#[test]
fn the_body_of_a_get_is_skipped_if_it_is_short() {
    let get_with = |length: usize| {
        let head = format!("GET /a HTTP/1.1\r\nHost: n\r\nContent-Length: {length}\r\n\r\n");
        [head.as_bytes(), &vec![b'x'; length], b"GET /b HTTP/1.1\r\nHost: n\r\n\r\n"].concat()
    };
    assert_eq!(asked(&get_with(HEAD_BYTES_MAX)), [get("/a"), get("/b")]);
    assert_eq!(asked(&get_with(HEAD_BYTES_MAX + 1)), [Asked::Error(Status::ContentTooLarge)]);
}

#[test]
fn pipelined_requests_are_read_one_after_the_other() {
    let stream =
        b"GET /a HTTP/1.1\r\nHost: n\r\n\r\n\r\nHEAD /b HTTP/1.1\r\nHost: n\r\n\r\nGET /c HT";
    assert_eq!(asked(stream), [get("/a"), request(Some("n"), "/b", true, AfterAnswer::Keep)]);
}

/// Promise: Ambiguous or oversized HTTP is refused.
#[test]
fn ambiguous_or_unsupported_requests_are_refused() {
    let (bad, method) = (Status::BadRequest, Status::MethodNotAllowed);
    for (stream, status) in [
        (&b"GET / HTTP/1.1\r\n\r\n"[..], bad),
        (b"GET / HTTP/1.1\r\nHost: n\r\nHost: n\r\n\r\n", bad),
        (b"GET / HTTP/1.0\r\nHost: n\r\nHost: m\r\n\r\n", bad),
        (b"GET / HTTP/1.1\r\nHost: n\r\nContent-Length: 0\r\nContent-Length: 5\r\n\r\n", bad),
        (b"GET / HTTP/1.1\r\nHost: n\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n", bad),
        (b"GET / HTTP/1.1\r\nHost: n\r\nA: b\r\n c\r\n\r\n", bad),
        (b"GET / HTTP/1.1\r\nHost : n\r\n\r\n", bad),
        (b"GET / HTTP/1.1\r\nHost\r\n\r\n", bad),
        (b"GET / HTTP/1.1\r\n: n\r\n\r\n", bad),
        (b"GET / HTTP/1.1\r\nHost: n\r\nA: b\rc\r\n\r\n", bad),
        (b"GET / HTTP/1.1\r\nHost: n\r\nA: \0\r\n\r\n", bad),
        (b"GET  / HTTP/1.1\r\nHost: n\r\n\r\n", bad),
        (b"GET / a HTTP/1.1\r\nHost: n\r\n\r\n", bad),
        (b"GET HTTP/1.1\r\nHost: n\r\n\r\n", bad),
        (b"GET a HTTP/1.1\r\nHost: n\r\n\r\n", bad),
        (b"GET /\xc3\xa4 HTTP/1.1\r\nHost: n\r\n\r\n", bad),
        (b"GET / HTTP/2.0\r\nHost: n\r\n\r\n", bad),
        (b"GET /\r\n\r\n", bad),
        (b"SET a 1\r\n\r\n", bad),
        (b"G(T / HTTP/1.1\r\nHost: n\r\n\r\n", bad),
        (b"PUT / HTTP/1.1\r\nHost: n\r\nContent-Length: 5\r\n\r\nHELLO", method),
        (b"POST / HTTP/1.1\r\nHost: n\r\nContent-Length: 1\r\nContent-Length: 1\r\n\r\n", bad),
        (b"POST / HTTP/1.1\r\nHost: n\r\nContent-Length: +1\r\n\r\n", bad),
        (b"POST / HTTP/1.1\r\nHost: n\r\nTransfer-Encoding: chunked\r\n\r\n", bad),
        (b"get / HTTP/1.1\r\nHost: n\r\n\r\n", method),
        (b"OPTIONS * HTTP/1.1\r\nHost: n\r\n\r\n", method),
    ] {
        assert_eq!(asked(stream), [Asked::Error(status)], "{}", stream.escape_ascii());
    }
}

/// Promise: Ambiguous or oversized HTTP is refused.
#[test]
fn a_head_may_be_as_long_as_the_limit_and_no_longer() {
    let head = |fill: usize| {
        [b"GET / HTTP/1.1\r\nHost: n\r\nX: ", &vec![b'x'; fill][..], b"\r\n\r\n"].concat()
    };
    let fits = HEAD_BYTES_MAX - head(0).len();
    assert_eq!(asked(&head(fits)), [get("/")]);
    assert_eq!(asked(&head(fits + 1)), [Asked::Error(Status::HeadTooLarge)]);
    let line = [&b"GET /"[..], &[b'x'; HEAD_BYTES_MAX]].concat();
    assert_eq!(asked(&line), [Asked::Error(Status::UriTooLong)]);
    assert_eq!(asked(&[b'\n'; HEAD_BYTES_MAX]), [Asked::Error(Status::HeadTooLarge)]);
    assert_eq!(asked(&[b'\n'; HEAD_BYTES_MAX - 1]), []);
}

#[test]
fn answers_say_how_long_they_are_and_whether_the_connection_stays() {
    let body = b"hello\n";
    let response = Response { status: Status::Ok, content_type: PLAIN_TEXT, policy: None, body };
    let encoded = |is_head, connection| {
        let mut out = Vec::new();
        response.encode(is_head, connection, &mut out);
        String::from_utf8(out).unwrap()
    };
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: 6\r\n\
        Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n";
    assert_eq!(encoded(false, AfterAnswer::Keep), format!("{head}\r\nhello\n"));
    assert_eq!(encoded(true, AfterAnswer::Keep), format!("{head}\r\n"));
    assert_eq!(encoded(true, AfterAnswer::Close), format!("{head}Connection: close\r\n\r\n"));
    let kept = encoded(false, AfterAnswer::KeepAlive);
    assert_eq!(kept, format!("{head}Connection: keep-alive\r\n\r\nhello\n"));
    let mut refused = Vec::new();
    put_error(Status::MethodNotAllowed, &mut refused);
    let refused = String::from_utf8(refused).unwrap();
    assert!(refused.starts_with("HTTP/1.1 405 Method Not Allowed\r\n"), "{refused}");
    assert!(refused.contains("\r\nAllow: GET, HEAD\r\nConnection: close\r\n\r\n"), "{refused}");
}

/// What `put` writes.
fn written(put: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut out = Vec::new();
    put(&mut out);
    String::from_utf8(out).expect("text")
}

#[test]
fn an_error_closes_the_connection_and_a_refusal_does_not() {
    for (status, line) in [
        (Status::BadRequest, "400 Bad Request"),
        (Status::Unauthorized, "401 Unauthorized"),
        (Status::Forbidden, "403 Forbidden"),
        (Status::NotFound, "404 Not Found"),
        (Status::ContentTooLarge, "413 Content Too Large"),
        (Status::UriTooLong, "414 URI Too Long"),
        (Status::Misdirected, "421 Misdirected Request"),
        (Status::HeadTooLarge, "431 Request Header Fields Too Large"),
        (Status::Unavailable, "503 Service Unavailable"),
    ] {
        let error = written(|out| put_error(status, out));
        assert!(error.starts_with(&format!("HTTP/1.1 {line}\r\n")), "{error}");
        assert!(error.ends_with(&format!("Connection: close\r\n\r\n{line}\n")), "{error}");
        let asks_for_password = error.contains("\r\nWWW-Authenticate: Basic realm=");
        assert_eq!(asks_for_password, status == Status::Unauthorized, "{error}");
        let refusal = |is_head| {
            let request = HttpRequest::new("/", "n", is_head);
            written(|out| put_refusal(status, &request, out))
        };
        assert_eq!(refusal(false), error.replace("Connection: close\r\n", ""));
        assert_eq!(refusal(true) + line + "\n", refusal(false));
    }
}

#[test]
fn an_answer_of_unknown_length_comes_in_chunks() {
    let head = |length| written(|out| put_json_head(404, length, AfterAnswer::Close, out));
    let expected = |length| {
        format!(
            "HTTP/1.1 404 \r\nContent-Type: application/json\r\n{length}\r\n\
             X-Content-Type-Options: nosniff\r\nConnection: close\r\n\r\n"
        )
    };
    assert_eq!(head(Some(12)), expected("Content-Length: 12"));
    assert_eq!(head(None), expected("Transfer-Encoding: chunked"));
    assert_eq!(written(|out| put_chunk(b"eleven more", out)), "b\r\neleven more\r\n");
    assert_eq!(written(|out| put_chunk(b"", out)), "0\r\n\r\n");
}

#[test]
fn a_response_is_taken_apart_for_http2_which_has_no_lines_about_the_connection() {
    let response = Response {
        status: Status::NotFound,
        content_type: PLAIN_TEXT,
        policy: Some("default-src 'none'"),
        body: b"one: 1\r\n\r\ntwo",
    };
    let mut bytes = Vec::new();
    response.encode(false, AfterAnswer::Close, &mut bytes);
    let (status, fields, body) = parts_of_response(&bytes);
    let fields: Vec<_> = fields.iter().map(|(name, value)| (&**name, &**value)).collect();
    let expected = [
        ("content-type", PLAIN_TEXT),
        ("content-length", "13"),
        ("cache-control", "no-store"),
        ("x-content-type-options", "nosniff"),
        ("content-security-policy", "default-src 'none'"),
        ("referrer-policy", "no-referrer"),
    ];
    assert_eq!((status, &fields[..], body), (404, &expected[..], response.body));
}

#[test]
fn a_decimal_has_the_digits_that_it_needs() {
    let nanos = |nanos| Decimal::seconds(Duration::from_nanos(nanos)).to_string();
    assert_eq!([0, 1, 125_000].map(nanos), ["0", "0.000000001", "0.000125"]);
    assert_eq!([10_000_000_000, 10_500_000_000].map(nanos), ["10", "10.5"]);
    let mut sum = Decimal::whole(u64::MAX);
    sum += Decimal::seconds(Duration::from_millis(2001));
    assert_eq!(sum.to_string(), "18446744073709551617.001");
}

/// Promise: Metrics count every operation, in valid format.
#[test]
fn metrics_are_written_as_prometheus_reads_them() {
    let ms = |ms| Decimal::seconds(Duration::from_millis(ms));
    let mut out = Exposition::default();
    out.counter("a_total", "Back\\slash\nand line.", 7);
    out.gauge("a", "Now.", 8);
    out.counters("b_total", "By name.", "name", [("x", 1), ("y", 2)]);
    out.gauges("b", "By name.", "name", [("x\"y\\z\n", ms(500)), ("w", ms(30_000))]);
    out.gauges("nothing", "Of nobody.", "name", [] as [(&str, u64); 0]);
    out.info("c_info", "Two labels.", &[("d", "1"), ("e", "2")]);
    let bounds = [ms(1), ms(1000)];
    let counts = Buckets { bounds: &bounds, counts: &[2, 3], count: 6, sum: ms(12_250) };
    out.histogram("f_seconds", "Times.", counts);
    let expected = "# HELP a_total Back\\\\slash\\nand line.\n# TYPE a_total counter\na_total 7\n\
        # HELP a Now.\n# TYPE a gauge\na 8\n\
        # HELP b_total By name.\n# TYPE b_total counter\n\
        b_total{name=\"x\"} 1\nb_total{name=\"y\"} 2\n\
        # HELP b By name.\n# TYPE b gauge\nb{name=\"x\\\"y\\\\z\\n\"} 0.5\nb{name=\"w\"} 30\n\
        # HELP c_info Two labels.\n# TYPE c_info gauge\nc_info{d=\"1\",e=\"2\"} 1\n\
        # HELP f_seconds Times.\n# TYPE f_seconds histogram\nf_seconds_bucket{le=\"0.001\"} 2\n\
        f_seconds_bucket{le=\"1\"} 5\nf_seconds_bucket{le=\"+Inf\"} 6\nf_seconds_sum 12.25\n\
        f_seconds_count 6\n";
    assert_eq!(String::from_utf8(out.into_bytes()).unwrap(), expected);
}

fn stream() -> impl Strategy<Value = Vec<u8>> {
    let piece = prop_oneof![
        4 => "(GET|HEAD) /[a-z]{0,9} HTTP/1.1\r?\nHost: n\r?\n([A-Za-z-]{1,9}: [ \
            -~]{0,9}\r?\n){0,3}\r?\n"
            .prop_map(String::into_bytes),
        2 => "[A-Za-z /:.0-9]{0,30}\r?\n".prop_map(String::into_bytes),
        1 => vec(any::<u8>(), 0..40),
        1 => Just(vec![b'x'; HEAD_BYTES_MAX]),
    ];
    vec(piece, 0..6).prop_map(|pieces| pieces.concat())
}

proptest! {
    #[test]
    fn requests_are_cut_the_same_at_any_speed(stream in stream(), chunk in 1..100usize) {
        let whole = cut_requests([&stream[..]]);
        prop_assert_eq!(&cut_requests(stream.chunks(chunk)), &whole);
        for asked in whole {
            if let Asked::Request(request) = asked {
                prop_assert!(request.path.starts_with('/'));
            }
        }
    }

    #[test]
    fn garbage_is_refused_or_waited_for(garbage in vec(any::<u8>(), 0..200)) {
        let asked = cut_requests(garbage.chunks(7));
        prop_assert!(!asked.iter().any(|asked| matches!(asked, Asked::Request(_))));
    }
}
