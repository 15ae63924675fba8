//! Responses: their bodies wait until the client's windows have room.

use super::frame::{
    DATA, END_STREAM, FRAME_BYTES_MAX, RST_STREAM, put_head, put_headers, put_number,
};
use super::{Http2, Http2Error, StreamId};
use std::collections::VecDeque;

/// A longer part of a body is not copied, but kept as it is.
const COPIED_BYTES_MAX: usize = 4096;

/// A stream whose response is not complete.
#[derive(Debug, Default)]
pub struct Http2Stream {
    /// What the client has added to the window of this stream, less what was sent on it. The initial
    /// window comes on top, so that a change of it costs nothing.
    pub window: i64,
    /// Bytes of the request that have arrived since its window was renewed, less what it was widened by.
    pub received: i64,
    /// The application does not want more of the request for now.
    pub is_held: bool,
    /// What `content-length` says is still to come.
    pub body_left: Option<u64>,
    /// The client has sent END_STREAM.
    pub has_request: bool,
    /// The response has begun.
    pub is_answered: bool,
    /// The rest of the body. The first `sent` bytes of its first part are written.
    body: VecDeque<Vec<u8>>,
    sent: usize,
    pub unsent: usize,
    /// The body is complete. These frames come after it; none: END_STREAM stands in the last DATA
    /// frame.
    pub end: Option<Vec<u8>>,
}

impl Http2Stream {
    pub fn new(body_left: Option<u64>) -> Self {
        Http2Stream { body_left, ..Http2Stream::default() }
    }

    fn add(&mut self, bytes: Vec<u8>) {
        self.unsent += bytes.len();
        match self.body.back_mut() {
            // A part is freed when all of it is sent, so none may grow without end.
            Some(last) if bytes.len() <= COPIED_BYTES_MAX && last.len() < FRAME_BYTES_MAX => {
                last.extend_from_slice(&bytes);
            }
            _ => self.body.push_back(bytes),
        }
    }

    /// Writes the next `length` bytes of the body, which has at least that many.
    fn write(&mut self, mut length: usize, out: &mut Vec<u8>) {
        self.unsent -= length;
        while let Some(part) = self.body.front()
            && length > 0
        {
            let rest = &part[self.sent..];
            let written = rest.len().min(length);
            out.extend_from_slice(&rest[..written]);
            (self.sent, length) = (self.sent + written, length - written);
            if self.sent == part.len() {
                self.body.pop_front();
                self.sent = 0;
            }
        }
        if self.unsent == 0 {
            // A stream of events may be silent for long. It keeps no room.
            self.body = VecDeque::new();
        }
    }
}

impl Http2 {
    /// Response headers. `is_end`: there is no body. Like the other calls for a stream, it does nothing
    /// if the stream is closed.
    pub fn respond(
        &mut self,
        stream: StreamId,
        status: u16,
        headers: &[(&str, &str)],
        is_end: bool,
        out: &mut Vec<u8>,
    ) {
        let Some(open) = self.streams.get_mut(&stream) else { return };
        open.is_answered = true;
        put_headers(out, stream, Some(status), headers, is_end);
        if is_end {
            self.complete(stream, out);
        }
    }

    /// Bytes of a body, after `respond`. They wait until the client's windows have room: see `push`.
    pub fn send(&mut self, stream: StreamId, bytes: Vec<u8>) {
        let Some(open) = self.streams.get_mut(&stream) else { return };
        if bytes.is_empty() || open.end.is_some() {
            return;
        }
        self.unsent += bytes.len();
        if open.unsent == 0 {
            self.waiting.insert(stream);
        }
        open.add(bytes);
    }

    /// The end of the body, with trailers after the last byte (none: END_STREAM). `push` writes it.
    pub fn finish(&mut self, stream: StreamId, trailers: &[(&str, &str)]) {
        let Some(open) = self.streams.get_mut(&stream) else { return };
        let mut end = Vec::new();
        if !trailers.is_empty() {
            put_headers(&mut end, stream, None, trailers, true);
        }
        open.end.get_or_insert(end);
        if open.unsent == 0 {
            self.ending.insert(stream);
        }
    }

    /// Ends a stream at once. What waits on it is dropped.
    pub fn reset(&mut self, stream: StreamId, code: Http2Error, out: &mut Vec<u8>) {
        if self.is_open(stream) {
            put_number(out, RST_STREAM, stream, code as u32);
            self.close(stream, true);
        }
    }

    /// Writes what waits, as far as the windows and `room` (bytes) allow, in turns between the streams.
    /// The last frame may go beyond `room` by its head and its trailers.
    ///
    /// Call it once in each turn in which `out` has room: the client does not ask again for what its
    /// windows allow already.
    pub fn push(&mut self, out: &mut Vec<u8>, room: usize) {
        let end = out.len().saturating_add(room);
        while out.len() < end
            && let Some(id) = self.ending.pop_first()
        {
            self.write_frame(id, out, 0);
        }
        while self.window > 0 && out.len() < end {
            let next = self.waiting.range(self.turn + 1..).next().or(self.waiting.first());
            let Some(&next) = next else { break };
            self.turn = next;
            self.write_frame(next, out, end - out.len());
        }
        if self.unsent > 0 {
            self.put_pong(out);
        }
    }

    /// One frame of a body, and what comes after the last one.
    fn write_frame(&mut self, id: StreamId, out: &mut Vec<u8>, room: usize) {
        let stream = self.streams.get_mut(&id).expect("a closed stream is in no set");
        let window = self.window.min(self.initial_window + stream.window).max(0) as usize;
        let length = stream.unsent.min(window).min(FRAME_BYTES_MAX).min(room);
        if length == 0 && stream.unsent > 0 {
            self.waiting.remove(&id);
            self.blocked.insert((stream.window, id));
            return;
        }
        let end = if length == stream.unsent { stream.end.take() } else { None };
        let is_end = end.as_ref().is_some_and(Vec::is_empty);
        if length > 0 || is_end {
            put_head(out, DATA, if is_end { END_STREAM } else { 0 }, id, length);
            stream.write(length, out);
        }
        stream.window -= length as i64;
        self.window -= length as i64;
        self.unsent -= length;
        self.idle_frames = 0;
        if stream.unsent == 0 {
            self.waiting.remove(&id);
        }
        if let Some(end) = end {
            out.extend_from_slice(&end);
            self.complete(id, out);
        }
    }

    /// The response is written. The client need not send the rest of its request (section 8.1).
    fn complete(&mut self, id: StreamId, out: &mut Vec<u8>) {
        let has_request = self.streams.get(&id).is_some_and(|stream| stream.has_request);
        if !has_request {
            put_number(out, RST_STREAM, id, Http2Error::NoError as u32);
        }
        self.close(id, !has_request);
        self.resets = self.resets.saturating_sub(1);
    }

    /// Bytes of all bodies that wait for the client's windows.
    pub fn unsent(&self) -> usize {
        self.unsent
    }

    /// How many more bytes of a body the client's windows would take now.
    pub fn room_of(&self, stream: StreamId) -> usize {
        let Some(open) = self.streams.get(&stream) else { return 0 };
        let window = self.window.min(self.initial_window + open.window).max(0) as usize;
        window.saturating_sub(open.unsent)
    }

    pub fn unsent_of(&self, stream: StreamId) -> usize {
        self.streams.get(&stream).map_or(0, |stream| stream.unsent)
    }
}
