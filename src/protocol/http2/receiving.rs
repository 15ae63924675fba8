//! What frames of the client change. A fault ends a stream or the connection, as the RFC says for each.

use super::frame::{self, Http2Frame, put_frame, put_number, put_settings};
use super::request::RequestFields;
use super::sending::Http2Stream;
use super::{
    HEADERS_BYTES_MAX, Http2, Http2Error, Http2Event, Http2Fault, Http2Phase, Http2Step, PREFACE,
    RESETS_MAX, STREAM_WINDOW_BYTES, STREAMS_MAX, StreamId, UNSENT_BYTES_MAX, WINDOW_BYTES,
};
use byteorder::{BigEndian, ByteOrder};

/// The largest window, in bytes (section 6.9.1).
const WINDOW_BYTES_MAX: i64 = 0x7fff_ffff;

/// Headers that go on in CONTINUATION frames.
pub struct FieldBlock {
    stream: StreamId,
    /// The HEADERS frame had END_STREAM.
    is_end: bool,
    bytes: Vec<u8>,
}

impl FieldBlock {
    pub fn allocated_bytes(&self) -> usize {
        self.bytes.capacity()
    }
}

type Taken<'a> = Result<Option<Http2Event<'a>>, Http2Fault>;

impl Http2Stream {
    /// Some bytes of the request's body have arrived, or its end.
    fn receive(&mut self, bytes: usize, is_end: bool) -> Result<(), Http2Fault> {
        if self.has_request {
            return Err(Http2Fault::Stream(Http2Error::StreamClosed));
        }
        self.has_request = is_end;
        if let Some(left) = &mut self.body_left {
            let rest = left.checked_sub(bytes as u64).filter(|rest| !is_end || *rest == 0);
            *left = rest.ok_or(Http2Fault::Stream(Http2Error::ProtocolError))?;
        }
        Ok(())
    }

    /// Renews the window for the frames before this one of `bytes` bytes. So the application has seen
    /// them, and could hold the window back. No frame is longer than half a window, so the client can
    /// always send another.
    fn renew_window(&mut self, bytes: usize, id: StreamId, out: &mut Vec<u8>) {
        if !self.is_held && self.received >= i64::from(STREAM_WINDOW_BYTES / 2) {
            let renewed = self.received.min(STREAM_WINDOW_BYTES.into());
            put_number(out, frame::WINDOW_UPDATE, id, renewed as u32);
            self.received -= renewed;
        }
        self.received += bytes as i64;
    }
}

impl Http2 {
    /// The window of this stream is not renewed until [`Http2::widen_window`].
    pub fn hold_window(&mut self, stream: StreamId) {
        if let Some(open) = self.streams.get_mut(&stream) {
            open.is_held = true;
        }
    }

    /// Lets the client send `bytes` more on this stream. Then its window renews itself again.
    pub fn widen_window(&mut self, stream: StreamId, bytes: usize, out: &mut Vec<u8>) {
        let Some(open) = self.streams.get_mut(&stream) else { return };
        put_number(out, frame::WINDOW_UPDATE, stream, bytes as u32);
        open.received -= bytes as i64;
        open.is_held = false;
    }

    pub(super) fn take_preface<'a>(
        &mut self,
        unread: &'a [u8],
        out: &mut Vec<u8>,
    ) -> Result<Http2Step<'a>, Http2Fault> {
        if !unread.starts_with(PREFACE) {
            return match PREFACE.starts_with(unread) {
                true => Ok(Http2Step::NeedMore),
                false => Err(Http2Fault::protocol("no preface of HTTP/2")),
            };
        }
        self.phase = Http2Phase::Preface;
        let settings = [
            (frame::MAX_CONCURRENT_STREAMS, STREAMS_MAX as u32),
            (frame::INITIAL_WINDOW_SIZE, STREAM_WINDOW_BYTES),
            (frame::MAX_HEADER_LIST_SIZE, HEADERS_BYTES_MAX as u32),
        ];
        put_settings(out, &settings);
        // Settings do not change the window of the connection.
        put_number(out, frame::WINDOW_UPDATE, 0, WINDOW_BYTES - 65_535);
        Ok(Http2Step::Taken { consumed: PREFACE.len(), event: None })
    }

    pub(super) fn take_in<'a>(&mut self, frame: &Http2Frame<'a>, out: &mut Vec<u8>) -> Taken<'a> {
        let is_next =
            |block: &FieldBlock| (frame.kind, frame.stream) == (frame::CONTINUATION, block.stream);
        if !self.block.as_ref().is_none_or(is_next) {
            return Err(Http2Fault::protocol("a frame in the middle of headers"));
        }
        if self.phase == Http2Phase::Preface && frame.kind != frame::SETTINGS {
            return Err(Http2Fault::protocol("no settings after the preface"));
        }
        frame.check()?;
        match frame.kind {
            frame::DATA => return self.take_data(frame, out),
            frame::HEADERS => return self.take_headers(frame),
            frame::CONTINUATION => return self.take_continuation(frame),
            frame::RST_STREAM => return self.take_reset(frame.stream),
            frame::PRIORITY => frame.check_priority(frame.payload)?,
            frame::SETTINGS => self.take_settings(frame, out)?,
            frame::PUSH_PROMISE => return Err(Http2Fault::protocol("a push from a client")),
            frame::PING if !frame.has(frame::ACK) => return Ok(self.take_ping(frame.payload, out)),
            frame::WINDOW_UPDATE => self.take_window(frame)?,
            // An acknowledged ping, the client's farewell, or an extension.
            _ => {}
        }
        Ok(None)
    }

    /// Only HEADERS may open a stream.
    fn check_known(&self, stream: StreamId) -> Result<(), Http2Fault> {
        match stream > self.newest || stream.is_multiple_of(2) {
            true => Err(Http2Fault::protocol("a frame for a stream that is not open")),
            false => Ok(()),
        }
    }

    /// Whether this side has reset a stream. `None`: it was closed long ago, or never open.
    fn was_reset(&self, stream: StreamId) -> Option<bool> {
        let closed = self.closed.iter().rev().find(|closed| closed.id == stream);
        closed.map(|closed| closed.by_reset)
    }

    fn take_data<'a>(&mut self, frame: &Http2Frame<'a>, out: &mut Vec<u8>) -> Taken<'a> {
        let (stream, bytes) = (frame.stream, frame.unpadded()?);
        self.check_known(stream)?;
        self.received += frame.payload.len() as u32;
        if self.received >= WINDOW_BYTES / 2 {
            put_number(out, frame::WINDOW_UPDATE, 0, std::mem::take(&mut self.received));
        }
        let Some(open) = self.streams.get_mut(&stream) else {
            return match self.was_reset(stream) {
                Some(true) => Ok(None),
                _ => Err(Http2Fault::Stream(Http2Error::StreamClosed)),
            };
        };
        let is_end = frame.has(frame::END_STREAM);
        open.receive(bytes.len(), is_end)?;
        if !is_end {
            open.renew_window(frame.payload.len(), stream, out);
        }
        let is_something = is_end || !bytes.is_empty();
        Ok(is_something.then_some(Http2Event::Data { stream, bytes, is_end }))
    }

    fn take_headers<'a>(&mut self, frame: &Http2Frame<'a>) -> Taken<'a> {
        let (stream, fragment) = (frame.stream, frame.fragment()?);
        let is_end = frame.has(frame::END_STREAM);
        if frame.has(frame::END_HEADERS) {
            return self.take_fields(stream, is_end, fragment);
        }
        self.block = Some(FieldBlock { stream, is_end, bytes: fragment.to_vec() });
        Ok(None)
    }

    fn take_continuation<'a>(&mut self, frame: &Http2Frame<'a>) -> Taken<'a> {
        let Some(mut block) = self.block.take() else {
            return Err(Http2Fault::protocol("a continuation of nothing"));
        };
        if block.bytes.len() + frame.payload.len() > HEADERS_BYTES_MAX {
            let reason = "headers that are too long";
            return Err(Http2Fault::Connection(Http2Error::EnhanceYourCalm, reason));
        }
        block.bytes.extend_from_slice(frame.payload);
        if frame.has(frame::END_HEADERS) {
            return self.take_fields(block.stream, block.is_end, &block.bytes);
        }
        self.block = Some(block);
        Ok(None)
    }

    /// The headers of a new request, or its trailers.
    fn take_fields<'a>(&mut self, stream: StreamId, is_end: bool, block: &[u8]) -> Taken<'a> {
        // Even if nobody needs them: later headers refer to these.
        let mut fields = RequestFields::default();
        let decoded = self.decoder.decode(block, &mut |name, value| fields.take(name, value));
        decoded.map_err(|malformed| {
            Http2Fault::Connection(Http2Error::CompressionError, malformed.0)
        })?;
        if let Some(open) = self.streams.get_mut(&stream) {
            open.receive(0, is_end)?;
            return match is_end && !fields.has_pseudo_headers {
                true => Ok(Some(Http2Event::Data { stream, bytes: &[], is_end })),
                false => Err(Http2Fault::Stream(Http2Error::ProtocolError)),
            };
        }
        if stream > self.newest && !stream.is_multiple_of(2) {
            return self.open(stream, is_end, fields);
        }
        match self.was_reset(stream) {
            Some(true) => Ok(None),
            Some(false) => {
                let reason = "headers on a closed stream";
                Err(Http2Fault::Connection(Http2Error::StreamClosed, reason))
            }
            None => Err(Http2Fault::protocol("a wrong number of a new stream")),
        }
    }

    fn open<'a>(&mut self, stream: StreamId, is_end: bool, fields: RequestFields) -> Taken<'a> {
        self.newest = stream;
        let is_full = self.streams.len() >= STREAMS_MAX || self.unsent > UNSENT_BYTES_MAX;
        if is_full || self.is_leaving {
            return Err(Http2Fault::Stream(Http2Error::RefusedStream));
        }
        let broken = Http2Fault::Stream(Http2Error::ProtocolError);
        let head = fields.head().map_err(|_| broken)?;
        let length = head.header("content-length").map(|length| length.parse().map_err(|_| broken));
        let mut open = Http2Stream::new(length.transpose()?);
        open.receive(0, is_end)?;
        self.streams.insert(stream, Box::new(open));
        Ok(Some(Http2Event::Request { stream, head, is_end }))
    }

    fn take_reset<'a>(&mut self, stream: StreamId) -> Taken<'a> {
        self.check_known(stream)?;
        if !self.is_open(stream) {
            return Ok(None);
        }
        self.count_reset(stream)?;
        self.close(stream, false);
        Ok(Some(Http2Event::Reset { stream }))
    }

    /// The client broke the rules on a stream, which may not be open.
    pub(super) fn break_stream<'a>(
        &mut self,
        stream: StreamId,
        code: Http2Error,
        out: &mut Vec<u8>,
    ) -> Taken<'a> {
        let was_open = self.is_open(stream);
        self.count_reset(stream)?;
        put_number(out, frame::RST_STREAM, stream, code as u32);
        self.close(stream, true);
        Ok(was_open.then_some(Http2Event::Reset { stream }))
    }

    /// A request costs as much if the client breaks it off, but then it no longer counts as an open
    /// stream. So a client could have any number of them carried out at once.
    fn count_reset(&mut self, stream: StreamId) -> Result<(), Http2Fault> {
        if stream > self.settled && self.streams.get(&stream).is_some_and(|open| !open.is_answered)
        {
            self.resets += 1;
        }
        match self.resets > RESETS_MAX {
            true => {
                let reason = "too many requests that were broken off";
                Err(Http2Fault::Connection(Http2Error::EnhanceYourCalm, reason))
            }
            false => Ok(()),
        }
    }

    fn take_settings(
        &mut self,
        frame: &Http2Frame<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Http2Fault> {
        let is_ack = frame.has(frame::ACK);
        if !frame.payload.len().is_multiple_of(6) || (is_ack && !frame.payload.is_empty()) {
            return Err(Http2Fault::size("settings of a wrong length"));
        }
        if is_ack {
            return Ok(());
        }
        self.phase = Http2Phase::Settings;
        for setting in frame.payload.as_chunks::<6>().0 {
            let value = i64::from(BigEndian::read_u32(&setting[2..]));
            match BigEndian::read_u16(setting) {
                frame::ENABLE_PUSH if value > 1 => {
                    return Err(Http2Fault::protocol("a wrong setting: ENABLE_PUSH"));
                }
                frame::INITIAL_WINDOW_SIZE if value > WINDOW_BYTES_MAX => {
                    let reason = "a wrong setting: INITIAL_WINDOW_SIZE";
                    return Err(Http2Fault::Connection(Http2Error::FlowControlError, reason));
                }
                frame::INITIAL_WINDOW_SIZE => self.initial_window = value,
                // Larger frames than the smallest limit are never sent.
                frame::MAX_FRAME_SIZE if !(1 << 14..1 << 24).contains(&value) => {
                    return Err(Http2Fault::protocol("a wrong setting: MAX_FRAME_SIZE"));
                }
                _ => {}
            }
        }
        let unblocked = self.blocked.split_off(&(1 - self.initial_window, 0));
        self.waiting.extend(unblocked.into_iter().map(|(_, stream)| stream));
        put_frame(out, frame::SETTINGS, frame::ACK, 0, &[]);
        Ok(())
    }

    fn take_ping<'a>(&mut self, ping: &[u8], out: &mut Vec<u8>) -> Option<Http2Event<'a>> {
        // One is kept, and answers keep the order.
        self.put_pong(out);
        self.ping = ping.try_into().ok();
        if self.unsent > 0 {
            self.put_pong(out);
        }
        let is_news = self.ping.is_some() && !self.is_ping_told;
        self.is_ping_told |= is_news;
        is_news.then_some(Http2Event::Ping)
    }

    /// Answers the ping that [`Http2Event::Ping`] has told of.
    pub fn answer_ping(&mut self, out: &mut Vec<u8>) {
        self.is_ping_told = false;
        self.put_pong(out);
    }

    /// A client whose window is full has to know how fast the connection is: it then makes the window
    /// larger.
    pub(super) fn put_pong(&mut self, out: &mut Vec<u8>) {
        if let Some(ping) = self.ping.take() {
            put_frame(out, frame::PING, frame::ACK, 0, &ping);
        }
    }

    fn take_window(&mut self, frame: &Http2Frame<'_>) -> Result<(), Http2Fault> {
        let more = i64::from(BigEndian::read_u32(frame.payload)) & WINDOW_BYTES_MAX;
        let (window, initial) = match frame.stream {
            0 => (&mut self.window, 0),
            stream => {
                self.check_known(stream)?;
                let Some(open) = self.streams.get_mut(&stream) else { return Ok(()) };
                if self.blocked.remove(&(open.window, stream)) {
                    self.waiting.insert(stream);
                }
                (&mut open.window, self.initial_window)
            }
        };
        *window += more;
        let code = match more {
            0 => Http2Error::ProtocolError,
            _ if *window + initial > WINDOW_BYTES_MAX => Http2Error::FlowControlError,
            _ => return Ok(()),
        };
        Err(match frame.stream {
            0 => Http2Fault::Connection(code, "a wrong window"),
            _ => Http2Fault::Stream(code),
        })
    }
}
