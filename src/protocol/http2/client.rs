//! The client's side of a connection, with one short request at a time: what `cltraft import` needs to
//! read from etcd.

use super::frame::{
    ACK, CONTINUATION, DATA, ENABLE_PUSH, END_HEADERS, END_STREAM, FRAME_BYTES_MAX, GOAWAY,
    HEAD_BYTES, HEADERS, Http2Frame, INITIAL_WINDOW_SIZE, PING, RST_STREAM, SETTINGS,
    WINDOW_UPDATE, put_frame, put_headers, put_number, put_settings,
};
use super::hpack::HpackDecoder;
use super::{HEADERS_BYTES_MAX, PREFACE, StreamId};

/// The flow-control window of the connection and of each stream, in bytes. A response must fit into it.
const WINDOW_BYTES: u32 = 1 << 30;

#[derive(Debug, Default)]
pub struct Http2Response {
    /// Headers and trailers.
    pub fields: Vec<(String, String)>,
    pub body: Vec<u8>,
    pub is_complete: bool,
}

impl Http2Response {
    pub fn field(&self, wanted: &str) -> Option<&str> {
        self.fields.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }
}

pub struct Http2Client {
    decoder: HpackDecoder,
    stream: StreamId,
    /// A field block that more frames follow, and whether it ends the response.
    block: (Vec<u8>, bool),
    /// Bytes that the server's window has lost since the last request.
    received_bytes: u32,
}

impl Http2Client {
    pub fn new(out: &mut Vec<u8>) -> Self {
        out.extend_from_slice(PREFACE);
        put_settings(out, &[(ENABLE_PUSH, 0), (INITIAL_WINDOW_SIZE, WINDOW_BYTES)]);
        let (decoder, block) = (HpackDecoder::new(), (Vec::new(), false));
        Http2Client { decoder, stream: 0, block, received_bytes: WINDOW_BYTES }
    }

    /// `body` is not empty, and is far shorter than the server's window.
    pub fn request(&mut self, headers: &[(&str, &str)], body: &[u8], out: &mut Vec<u8>) {
        if self.received_bytes > 0 {
            put_number(out, WINDOW_UPDATE, 0, std::mem::take(&mut self.received_bytes));
        }
        self.stream = (self.stream + 1) | 1;
        put_headers(out, self.stream, None, headers, false);
        let mut chunks = body.chunks(FRAME_BYTES_MAX).peekable();
        while let Some(chunk) = chunks.next() {
            let flags = if chunks.peek().is_none() { END_STREAM } else { 0 };
            put_frame(out, DATA, flags, self.stream, chunk);
        }
    }

    /// Adds the whole frames of `unread` to the response, and returns their length. After an error the
    /// connection is useless.
    pub fn take(
        &mut self,
        unread: &[u8],
        response: &mut Http2Response,
        out: &mut Vec<u8>,
    ) -> Result<usize, &'static str> {
        const INVALID: &str = "its answer is not HTTP/2";
        let mut taken = 0;
        while !response.is_complete
            && let Some(frame) = Http2Frame::read(&unread[taken..]).map_err(|_| INVALID)?
        {
            taken += HEAD_BYTES + frame.payload.len();
            match frame.kind {
                DATA => {
                    self.received_bytes =
                        self.received_bytes.saturating_add(frame.payload.len() as u32);
                    response.body.extend_from_slice(frame.unpadded().map_err(|_| INVALID)?);
                    response.is_complete = frame.has(END_STREAM);
                }
                HEADERS => {
                    let fragment = frame.fragment().map_err(|_| INVALID)?;
                    self.block = (fragment.to_vec(), frame.has(END_STREAM));
                }
                CONTINUATION if self.block.0.len() > HEADERS_BYTES_MAX => return Err(INVALID),
                CONTINUATION => self.block.0.extend_from_slice(frame.payload),
                SETTINGS if !frame.has(ACK) => put_frame(out, SETTINGS, ACK, 0, b""),
                PING if !frame.has(ACK) => put_frame(out, PING, ACK, 0, frame.payload),
                RST_STREAM if frame.stream == self.stream => return Err("it has reset the call"),
                GOAWAY => return Err("it closes the connection"),
                _ => {}
            }
            if matches!(frame.kind, HEADERS | CONTINUATION) && frame.has(END_HEADERS) {
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                let mut add = |name: &[u8], value: &[u8]| {
                    response.fields.push((text(name), text(value)));
                };
                self.decoder.decode(&self.block.0, &mut add).map_err(|malformed| malformed.0)?;
                response.is_complete = self.block.1;
            }
        }
        Ok(taken)
    }
}
