//! HTTP/2 (RFC 9113), the side of a server: requests and responses on many streams of one connection.
//! gRPC needs it. `wire-protocol.md` says what clients can expect.
//!
//! [`Http2`] takes in whole frames and returns what they mean for the application. It answers the rest
//! itself. Response headers are written at once. Bodies wait here until the client has room for them
//! (*flow control*, section 5.2), and [`Http2::push`] writes them.
//!
//! - `frame`: heads, types and numbers of frames.
//! - `hpack` and `huffman`: the compression of headers.
//! - `request`: which headers make a request.
//! - `receiving`: what frames of the client change.
//! - `sending`: responses, in turns between the streams.
//!
//! The caller takes the bytes of a request at once, so the windows for requests renew themselves,
//! unless the caller holds one back until it has memory for a long message.
//! Clients that flood a server are stopped by the limits below. A flood of answers that a client does
//! not read is for the caller: it must not call [`Http2::take`] while the outbox is full.

mod client;
mod frame;
mod hpack;
mod huffman;
mod receiving;
mod request;
mod sending;
#[cfg(test)]
mod tests;

pub use client::{Http2Client, Http2Response};
pub use frame::Http2Error;
pub use request::RequestHead;

use frame::{Http2Frame, PING_BYTES};
use hpack::HpackDecoder;
use receiving::FieldBlock;
use sending::Http2Stream;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Open streams of one connection. One more is refused, and the client may ask again.
pub const STREAMS_MAX: usize = 128 * 1024;

/// Headers of one request, in bytes: as they are sent, and decoded with 32 bytes for each. The
/// connection ends at more.
pub const HEADERS_BYTES_MAX: usize = 16 * 1024;

/// Headers that the client may refer to, in bytes (SETTINGS_HEADER_TABLE_SIZE).
pub const HEADER_TABLE_BYTES_MAX: usize = 4 * 1024;

/// How many more requests a client may break off than it lets the node answer. The connection ends at
/// more. Only requests that are broken off within about a second count.
pub const RESETS_MAX: usize = 20_000;

/// How many of them are forgiven in each second.
const RESETS_PER_SECOND: usize = 2000;

/// Frames in a row that bring nothing for the application, while it has nothing to send either. The
/// connection ends at more. Pings of a client that only waits take days to get there.
pub const IDLE_FRAMES_MAX: usize = 100_000;

/// Bytes of responses that wait for the client's windows. New requests are refused while there are
/// more.
pub const UNSENT_BYTES_MAX: usize = 128 * 1024 * 1024;

/// What the client may send before it hears that it was taken, on all streams together.
const WINDOW_BYTES: u32 = 1024 * 1024;

/// The same on each stream. It bounds what a message takes while it waits for memory.
pub const STREAM_WINDOW_BYTES: u32 = 32 * 1024;

/// The memory of an open stream without its response, with its places in the maps.
const STREAM_BYTES: usize = size_of::<Http2Stream>() + 64;

/// Closed streams that are remembered, because the client may not know yet that they are closed.
const CLOSED_MAX: usize = 64;

/// What a client sends first (section 3.4).
pub const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub type StreamId = u32;

/// One connection with a client.
pub struct Http2 {
    phase: Http2Phase,
    /// Boxed, as most clients have one at a time, and the map makes room for several.
    streams: BTreeMap<StreamId, Box<Http2Stream>>,
    /// The newest stream that the client has opened. Its numbers only rise.
    newest: StreamId,
    /// The oldest first.
    closed: VecDeque<ClosedStream>,
    decoder: HpackDecoder,
    /// Headers that go on in the next frame.
    block: Option<FieldBlock>,
    /// Bytes that the client has room for, on all streams together.
    window: i64,
    /// The same for a new stream. A change also counts for streams that are open.
    initial_window: i64,
    /// Bytes of bodies that have arrived since the client's window was renewed.
    received: u32,
    /// Streams with bytes of a body to write. `turn` was the last one that wrote.
    waiting: BTreeSet<StreamId>,
    turn: StreamId,
    /// Streams that wait for their own window instead, after its size. They cost `push` nothing.
    blocked: BTreeSet<(i64, StreamId)>,
    /// Streams that have only their end to write, which needs no window.
    ending: BTreeSet<StreamId>,
    unsent: usize,
    resets: usize,
    /// Streams up to this one have been open for a while, so their resets are no flood.
    settled: StreamId,
    idle_frames: usize,
    /// The newest ping, if it has no answer yet.
    ping: Option<[u8; PING_BYTES]>,
    /// The caller knows that a ping waits.
    is_ping_told: bool,
    is_leaving: bool,
}

/// What has arrived of the beginning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Http2Phase {
    Nothing,
    Preface,
    Settings,
}

struct ClosedStream {
    id: StreamId,
    /// The client may still send frames for it, which mean nothing.
    by_reset: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Http2Step<'a> {
    /// Call again when more bytes have arrived. A frame has at most 16 KiB and nine bytes.
    NeedMore,
    /// Drop `consumed` bytes.
    Taken { consumed: usize, event: Option<Http2Event<'a>> },
    /// `out` has a GOAWAY; send it, then close. The reason is for the log.
    Close(&'static str),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Http2Event<'a> {
    /// `is_end`: it has no body.
    Request { stream: StreamId, head: RequestHead, is_end: bool },
    /// Bytes of a body, which may be none at its end. The application takes them at once.
    Data { stream: StreamId, bytes: &'a [u8], is_end: bool },
    /// The client has broken off the stream, or has broken the rules on it. Nobody waits for an answer.
    Reset { stream: StreamId },
    /// The client has asked whether the node is there. Call [`Http2::answer_ping`] soon.
    Ping,
}

/// What a client did wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Http2Fault {
    /// Only the stream of the frame ends.
    Stream(Http2Error),
    Connection(Http2Error, &'static str),
}

impl Http2Fault {
    fn protocol(reason: &'static str) -> Self {
        Http2Fault::Connection(Http2Error::ProtocolError, reason)
    }

    fn size(reason: &'static str) -> Self {
        Http2Fault::Connection(Http2Error::FrameSizeError, reason)
    }
}

impl Default for Http2 {
    fn default() -> Self {
        Self::new()
    }
}

impl Http2 {
    pub fn new() -> Self {
        Http2 {
            phase: Http2Phase::Nothing,
            streams: BTreeMap::new(),
            newest: 0,
            closed: VecDeque::new(),
            decoder: HpackDecoder::new(),
            block: None,
            window: 65_535,
            initial_window: 65_535,
            received: 0,
            waiting: BTreeSet::new(),
            turn: 0,
            blocked: BTreeSet::new(),
            ending: BTreeSet::new(),
            unsent: 0,
            resets: 0,
            settled: 0,
            idle_frames: 0,
            ping: None,
            is_ping_told: false,
            is_leaving: false,
        }
    }

    /// Takes in the next frame, or the preface. `out` gets settings, acknowledgements, window updates
    /// and errors. If the client does not read these, the caller has to stop reading from it.
    pub fn take<'a>(&mut self, unread: &'a [u8], out: &mut Vec<u8>) -> Http2Step<'a> {
        let step = match self.phase {
            Http2Phase::Nothing => self.take_preface(unread, out),
            _ => self.take_frame(unread, out),
        };
        step.unwrap_or_else(|fault| {
            let (code, reason) = match fault {
                Http2Fault::Connection(code, reason) => (code, reason),
                Http2Fault::Stream(code) => (code, "a broken stream"),
            };
            frame::put_go_away(out, self.newest, code, reason);
            Http2Step::Close(reason)
        })
    }

    fn take_frame<'a>(
        &mut self,
        unread: &'a [u8],
        out: &mut Vec<u8>,
    ) -> Result<Http2Step<'a>, Http2Fault> {
        let Some(frame) = Http2Frame::read(unread)? else { return Ok(Http2Step::NeedMore) };
        let event = match self.take_in(&frame, out) {
            Err(Http2Fault::Stream(code)) => self.break_stream(frame.stream, code, out)?,
            taken => taken?,
        };
        let is_idle = matches!(event, None | Some(Http2Event::Ping));
        self.idle_frames = if is_idle { self.idle_frames + 1 } else { 0 };
        if self.idle_frames > IDLE_FRAMES_MAX {
            let reason = "too many frames that bring nothing";
            return Err(Http2Fault::Connection(Http2Error::EnhanceYourCalm, reason));
        }
        Ok(Http2Step::Taken { consumed: frame::HEAD_BYTES + frame.payload.len(), event })
    }

    /// Whether the client still waits for something on this stream.
    pub fn is_open(&self, stream: StreamId) -> bool {
        self.streams.contains_key(&stream)
    }

    /// The number of open streams.
    pub fn streams(&self) -> usize {
        self.streams.len()
    }

    /// The memory of this connection without the bodies of its responses, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        let block = self.block.as_ref().map_or(0, FieldBlock::allocated_bytes);
        let closed = self.closed.capacity() * size_of::<ClosedStream>();
        let streams = self.streams.len() * STREAM_BYTES;
        size_of::<Self>() + self.decoder.allocated_bytes() + block + closed + streams
    }

    /// At least one second has passed since the last call.
    pub fn pass_seconds(&mut self, seconds: usize) {
        self.resets = self.resets.saturating_sub(seconds.saturating_mul(RESETS_PER_SECOND));
        self.settled = self.newest;
    }

    /// The node stops: GOAWAY. Streams that are open go on, and new ones are refused.
    pub fn go_away(&mut self, out: &mut Vec<u8>) {
        self.is_leaving = true;
        frame::put_go_away(out, self.newest, Http2Error::NoError, "");
    }

    /// Forgets a stream, with what waits on it. `by_reset`: this side has reset it.
    fn close(&mut self, id: StreamId, by_reset: bool) {
        if let Some(stream) = self.streams.remove(&id) {
            self.unsent -= stream.unsent;
            self.waiting.remove(&id);
            self.blocked.remove(&(stream.window, id));
            self.ending.remove(&id);
        }
        if self.closed.len() == CLOSED_MAX {
            self.closed.pop_front();
        }
        self.closed.push_back(ClosedStream { id, by_reset });
    }
}
