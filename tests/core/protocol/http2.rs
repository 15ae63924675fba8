//! HTTP/2 from a client that goes to the limits of the specification (RFC 9113, and RFC 7541 for
//! headers).

use raftkv_protocol::http2::{HEADERS_BYTES_MAX, Http2, Http2Event, Http2Step, PREFACE};

// Types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const PRIORITY: u8 = 2;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

const HEAD_BYTES: usize = 9;
/// The largest window that there is.
const WINDOW_MAX: u32 = (1 << 31) - 1;
/// `GET /` over `http`, as rows of the static table.
const GET: &[u8] = &[0x82, 0x84, 0x86];
/// What each field costs beside its bytes, and what those of `GET` cost together.
const FIELD_BYTES: usize = 32;
const GET_BYTES: usize = ":methodGET:path/:schemehttp".len() + 3 * FIELD_BYTES;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn number(kind: u8, stream: u32, number: u32) -> Vec<u8> {
    frame(kind, 0, stream, &number.to_be_bytes())
}

fn setting(name: u16, value: u32) -> Vec<u8> {
    frame(SETTINGS, 0, 0, &[&name.to_be_bytes()[..], &value.to_be_bytes()].concat())
}

/// A request without a body, with more fields after those of `GET`.
fn get(stream: u32, fields: &[u8]) -> Vec<u8> {
    frame(HEADERS, END_HEADERS | END_STREAM, stream, &[GET, fields].concat())
}

/// A text without Huffman code.
fn text(text: &str) -> Vec<u8> {
    let mut out = Vec::new();
    match text.len().checked_sub(0x7f) {
        None => out.push(text.len() as u8),
        Some(rest) => {
            out.extend([0x7f, rest as u8 | 0x80, (rest >> 7) as u8 | 0x80, (rest >> 14) as u8])
        }
    }
    out.extend_from_slice(text.as_bytes());
    out
}

struct Client {
    http: Http2,
    out: Vec<u8>,
}

impl Client {
    fn new() -> Self {
        let mut client = Client { http: Http2::new(), out: Vec::new() };
        assert_eq!(client.say(&[PREFACE, &frame(SETTINGS, 0, 0, &[])[..]].concat()), [""; 0]);
        client.out.clear();
        client
    }

    /// Returns what the application hears. The last line tells why the connection ends.
    fn say(&mut self, mut bytes: &[u8]) -> Vec<String> {
        let mut heard = Vec::new();
        loop {
            match self.http.take(bytes, &mut self.out) {
                Http2Step::NeedMore => return heard,
                Http2Step::Close(reason) => {
                    heard.push(reason.to_owned());
                    return heard;
                }
                Http2Step::Taken { consumed, event } => {
                    bytes = &bytes[consumed..];
                    heard.extend(event.map(|event| match event {
                        Http2Event::Request { head, .. } => head.authority,
                        Http2Event::Data { bytes, .. } => String::from_utf8_lossy(bytes).into(),
                        other => format!("{other:?}"),
                    }));
                }
            }
        }
    }

    /// The frames from the node since the last time: type, stream and payload.
    fn heard(&mut self) -> Vec<(u8, u32, Vec<u8>)> {
        let (mut rest, mut frames) = (&self.out[..], Vec::new());
        while let Some((head, after)) = rest.split_at_checked(HEAD_BYTES) {
            let length = usize::from(head[1]) << 8 | usize::from(head[2]);
            let stream = u32::from_be_bytes(head[5..].try_into().expect("4 bytes"));
            frames.push((head[3], stream, after[..length].to_vec()));
            rest = &after[length..];
        }
        self.out.clear();
        frames
    }

    /// The code with which the connection has ended.
    fn error(&mut self) -> Option<u8> {
        let farewell = self.heard().into_iter().find(|(kind, ..)| *kind == GOAWAY);
        farewell.map(|(_, _, payload)| payload[7])
    }

    /// Bytes of bodies that the windows let through.
    fn push(&mut self) -> String {
        self.http.push(&mut self.out, usize::MAX);
        let frames = self.heard().into_iter().filter(|(kind, ..)| *kind == DATA);
        String::from_utf8(frames.flat_map(|(_, _, payload)| payload).collect()).expect("text")
    }
}

#[test]
fn settings_and_windows_may_be_as_large_as_the_specification_says() {
    let (protocol, flow) = (Some(1), Some(3));
    let window = |more| number(WINDOW_UPDATE, 0, more);
    for (frame, error) in [
        (setting(2, 0), None),
        (setting(2, 1), None),
        (setting(2, 2), protocol),
        (setting(4, WINDOW_MAX), None),
        (setting(4, WINDOW_MAX + 1), flow),
        (setting(5, (1 << 14) - 1), protocol),
        (setting(5, 1 << 14), None),
        (setting(5, (1 << 24) - 1), None),
        (setting(5, 1 << 24), protocol),
        (window(WINDOW_MAX - 65_535), None),
        (window(WINDOW_MAX - 65_534), flow),
    ] {
        let mut client = Client::new();
        client.say(&frame);
        assert_eq!(client.error(), error, "{frame:?}");
    }
}

#[test]
fn a_frame_of_a_wrong_length_or_stream_ends_the_connection() {
    let (protocol, size) = (Some(1), Some(6));
    for (frame, error, says) in [
        (frame(WINDOW_UPDATE, 0, 0, &[0; 3]), size, "a frame of a wrong length"),
        (frame(WINDOW_UPDATE, 0, 0, &[0; 5]), size, "a frame of a wrong length"),
        (frame(PRIORITY, 0, 3, &[0, 0, 0, 3, 0]), protocol, "a stream that depends on itself"),
        (frame(DATA, 0, 0, b"a"), protocol, "a frame with a wrong stream"),
        (get(0, &[]), protocol, "a frame with a wrong stream"),
    ] {
        let mut client = Client::new();
        assert_eq!(client.say(&frame), [says]);
        assert_eq!(client.error(), error, "{says}");
    }
}

#[test]
fn a_body_of_a_stated_length_may_come_in_parts() {
    let mut client = Client::new();
    // Row 28 of the static table is `content-length`.
    let request = [GET, &[0x0f, 28 - 15], &text("4")].concat();
    let parts = [
        frame(HEADERS, END_HEADERS, 1, &request),
        frame(DATA, 0, 1, b"ab"),
        frame(DATA, 0, 1, b"cd"),
        frame(DATA, END_STREAM, 1, b""),
    ];
    assert_eq!(client.say(&parts.concat()), ["", "ab", "cd", ""]);
    assert_eq!((client.heard(), client.http.streams()), (vec![], 1));
}

#[test]
fn a_response_goes_on_where_the_window_has_cut_it() {
    let mut client = Client::new();
    client.say(&[setting(4, 3), get(1, &[])].concat());
    client.http.respond(1, 200, &[], false, &mut client.out);
    for part in ["abcd", "ef", "", "gh"] {
        client.http.send(1, part.into());
    }
    assert_eq!(client.push(), "abc");
    for (more, expected) in [(2, "de"), (1, "f"), (1, "g")] {
        client.say(&number(WINDOW_UPDATE, 1, more));
        assert_eq!(client.push(), expected);
    }
    client.http.finish(1, &[]);
    // It comes too late.
    client.http.send(1, b"ij".to_vec());
    client.say(&number(WINDOW_UPDATE, 1, 100));
    assert_eq!((client.push().as_str(), client.http.unsent()), ("h", 0));
}

#[test]
fn nothing_is_written_without_room_for_it() {
    let mut client = Client::new();
    client.say(&get(1, &[]));
    client.http.respond(1, 200, &[], false, &mut client.out);
    client.heard();
    client.http.finish(1, &[]);
    client.http.push(&mut client.out, 0);
    assert_eq!(client.heard(), []);
    client.http.push(&mut client.out, 1);
    assert_eq!(client.heard(), [(DATA, 1, vec![])]);
}

#[test]
fn the_name_that_a_client_asks_for_is_its_authority_or_else_its_host() {
    // Rows 1 and 38 of the static table.
    let authority = [&[0x01][..], &text("one")].concat();
    let host = [&[0x0f, 38 - 15][..], &text("two")].concat();
    for (fields, expected) in [
        (authority.clone(), "one"),
        (host.clone(), "two"),
        ([authority, host].concat(), "one"),
        (vec![], ""),
    ] {
        assert_eq!(Client::new().say(&get(1, &fields)), [expected]);
    }
}

#[test]
fn headers_may_have_as_many_bytes_as_the_settings_say() {
    let with_host = |bytes: usize| {
        let host = "h".repeat(bytes - GET_BYTES - "host".len() - FIELD_BYTES);
        (get(1, &[&[0x0f, 38 - 15][..], &text(&host)].concat()), host)
    };
    let (longest, host) = with_host(HEADERS_BYTES_MAX);
    assert_eq!(Client::new().say(&longest), [host]);
    let (longer, _) = with_host(HEADERS_BYTES_MAX + 1);
    assert_eq!(Client::new().say(&longer), ["HPACK: headers that are too long"]);
}

/// RFC 7541, section 4.1: the table has 4096 bytes.
#[test]
fn two_fields_that_fill_the_table_can_both_be_named_again() {
    let host = |letter: &str| letter.repeat(2048 - "host".len() - FIELD_BYTES);
    let kept = |letter: &str| [&[0x40 + 38][..], &text(&host(letter))].concat();
    let mut client = Client::new();
    // The table may have its whole size, which 3f e1 1f says.
    let first = frame(
        HEADERS,
        END_HEADERS | END_STREAM,
        1,
        &[&[0x3f, 0xe1, 0x1f][..], GET, &kept("a")].concat(),
    );
    assert_eq!(client.say(&first), [host("a")]);
    assert_eq!(client.say(&get(3, &kept("b"))), [host("b")]);
    assert_eq!(client.say(&get(5, &[0x80 + 62])), [host("b")]);
    assert_eq!(client.say(&get(7, &[0x80 + 63])), [host("a")]);
}

/// RFC 7541, section 5.2: more than 7 bits are no padding.
#[test]
fn a_whole_byte_of_padding_is_refused() {
    let coded = |bytes: &[u8]| [&[0x0f, 38 - 15, 0x80 | bytes.len() as u8], bytes].concat();
    // The code of `&` has eight bits.
    assert_eq!(Client::new().say(&get(1, &coded(&[0xf8]))), ["&"]);
    let refused = Client::new().say(&get(1, &coded(&[0xf8, 0xff])));
    assert_eq!(refused, ["HPACK: padding of a text"]);
}

#[test]
fn a_stream_that_breaks_the_rules_is_reset_and_no_longer_open() {
    let mut client = Client::new();
    client.say(&[get(1, &[]), get(3, &[])].concat());
    assert_eq!(client.http.streams(), 2);
    client.say(&frame(DATA, 0, 1, b"after the end"));
    assert_eq!(client.heard(), [(RST_STREAM, 1, vec![0, 0, 0, 5])]);
    assert_eq!((client.http.is_open(1), client.http.streams()), (false, 1));
}
