//! Frames of HTTP/2, with an application that answers every request with its body. The events and the bytes
//! for the client may not depend on how the stream is cut, and the client can read them.
//!
//! Input: three lengths of pieces, the stream.

use super::input::{Input, Pieces};
use raftkv_protocol::http2::{Http2, Http2Event, Http2Step, STREAMS_MAX, StreamId};

/// What the application may write after each frame.
const ROOM: usize = 1000;

pub fn run(input: &[u8]) {
    let mut input = Input::new(input);
    let pieces = Pieces::choose(&mut input);
    let stream = input.rest();
    let at_once = converse([stream]);
    assert!(converse(pieces.of(stream)) == at_once, "the pieces made a difference");
    check_frames(&at_once.1);
}

/// The events as text, and all that the client gets.
fn converse<'a>(received: impl IntoIterator<Item = &'a [u8]>) -> (Vec<String>, Vec<u8>) {
    let (mut http, mut events, mut out) = (Http2::new(), Vec::new(), Vec::new());
    let mut inbox = Vec::new();
    for piece in received {
        inbox.extend_from_slice(piece);
        loop {
            let (consumed, event) = match http.take(&inbox, &mut out) {
                Http2Step::NeedMore => break,
                Http2Step::Taken { consumed, event } => (consumed, event),
                Http2Step::Close(reason) => {
                    events.push(reason.to_owned());
                    return (events, out);
                }
            };
            if let Some(event) = event {
                events.push(format!("{event:?}"));
                answer(&mut http, event, &mut out);
            }
            http.push(&mut out, ROOM);
            assert!(http.streams() <= STREAMS_MAX);
            inbox.drain(..consumed);
        }
    }
    (events, out)
}

fn answer(http: &mut Http2, event: Http2Event<'_>, out: &mut Vec<u8>) {
    let finish = |http: &mut Http2, stream: StreamId, is_end| {
        if is_end {
            http.finish(stream, &[("grpc-status", "0")]);
        }
    };
    match event {
        Http2Event::Request { stream, head, is_end } => {
            http.respond(stream, 200, &[("content-type", "text/plain")], false, out);
            http.send(stream, head.path.into_bytes());
            finish(http, stream, is_end);
        }
        Http2Event::Data { stream, bytes, is_end } => {
            assert!(http.is_open(stream));
            http.send(stream, bytes.to_vec());
            finish(http, stream, is_end);
        }
        Http2Event::Reset { stream } => assert!(!http.is_open(stream)),
        Http2Event::Ping => http.answer_ping(out),
    }
}

/// Whole frames of at most 16 KiB.
fn check_frames(mut out: &[u8]) {
    while let Some((head, rest)) = out.split_at_checked(9) {
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        assert!(length <= 16 * 1024);
        out = rest.get(length..).expect("a whole frame");
    }
    assert!(out.is_empty());
}
