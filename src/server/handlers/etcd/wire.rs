//! How the answers to calls look: messages of gRPC over HTTP/2, or JSON over HTTP/1.
//!
//! Everything waits here until the client has room for it. HTTP/2 has a window for each call, and both
//! have the outbox of their connection.

use super::CallId;
use raftkv_protocol::etcd::{Code, Method, RpcStatus, message_prefix, to_json};
use raftkv_protocol::http1::{AfterAnswer, put_chunk, put_json_head};
use raftkv_protocol::http2::Http2;

pub(super) const GRPC_TYPE: (&str, &str) = ("content-type", "application/grpc");

/// HTTP/1.0 has no chunks. There, the end of the connection is the end of the body.
const HEAD_UNTIL_CLOSE: &[u8] = b"HTTP/1.1 200 \r\nContent-Type: application/json\r\n\
    X-Content-Type-Options: nosniff\r\nConnection: close\r\n\r\n";

/// What a client speaks.
pub enum CallWire {
    Grpc(Box<Http2>),
    Json(JsonWire),
}

/// Requests over HTTP/1 come one after the other.
#[derive(Debug)]
pub struct JsonWire {
    /// What the client has no room for yet.
    pub(super) waiting: Vec<u8>,
    /// What happens to the connection after the present answer.
    pub connection: AfterAnswer,
    /// Otherwise a body without a length ends with the connection.
    pub reads_chunks: bool,
}

/// The place of a message or an end in the answer to a call.
#[derive(Debug, Clone, Copy)]
pub struct AnswerPlace {
    pub call: CallId,
    pub method: Method,
    /// Nothing came before it.
    pub is_first: bool,
}

impl CallWire {
    pub fn json() -> Self {
        let (waiting, connection) = (Vec::new(), AfterAnswer::Keep);
        CallWire::Json(JsonWire { waiting, connection, reads_chunks: true })
    }

    /// Bytes that the client has no room for.
    pub fn unsent(&self) -> usize {
        match self {
            CallWire::Grpc(http2) => http2.unsent(),
            CallWire::Json(json) => json.waiting.len(),
        }
    }

    /// Those of one call.
    pub fn unsent_of(&self, call: CallId) -> usize {
        match self {
            CallWire::Grpc(http2) => http2.unsent_of(call),
            CallWire::Json(_) => self.unsent(),
        }
    }

    /// Writes what the client has room for. `room`: bytes of the outbox.
    pub fn push(&mut self, out: &mut Vec<u8>, room: usize) {
        match self {
            CallWire::Grpc(http2) => http2.push(out, room),
            CallWire::Json(json) => {
                let bytes = room.min(json.waiting.len());
                out.extend(json.waiting.drain(..bytes));
                if json.waiting.len() <= json.waiting.capacity() / 2 {
                    json.waiting.shrink_to_fit();
                }
            }
        }
    }

    pub fn say(&mut self, at: AnswerPlace, message: Vec<u8>, out: &mut Vec<u8>) {
        match self {
            CallWire::Grpc(http2) => {
                if at.is_first {
                    http2.respond(at.call, 200, &[GRPC_TYPE], false, out);
                }
                http2.send(at.call, message_prefix(&message).to_vec());
                http2.send(at.call, message);
            }
            CallWire::Json(json) => json.say(at, &message),
        }
    }

    pub fn end(&mut self, at: AnswerPlace, status: &RpcStatus, out: &mut Vec<u8>) {
        match self {
            CallWire::Grpc(http2) => {
                let (code, text) = ((status.code as u8).to_string(), status.grpc_message());
                let headers = [GRPC_TYPE, ("grpc-status", &code), ("grpc-message", &text)];
                match at.is_first {
                    true => http2.respond(at.call, 200, &headers, true, out),
                    false => http2.finish(at.call, &headers[1..]),
                }
            }
            CallWire::Json(json) => json.end(at, status),
        }
    }
}

impl JsonWire {
    /// Begins an answer whose length is not known.
    pub(super) fn begin_body(&mut self) {
        match self.reads_chunks {
            true => put_json_head(200, None, self.connection, &mut self.waiting),
            false => self.waiting.extend_from_slice(HEAD_UNTIL_CLOSE),
        }
    }

    /// The next part of such an answer. An empty one is its end.
    pub(super) fn put_part(&mut self, text: &[u8]) {
        match self.reads_chunks {
            true => put_chunk(text, &mut self.waiting),
            false => self.waiting.extend_from_slice(text),
        }
    }

    fn say(&mut self, at: AnswerPlace, message: &[u8]) {
        let mut body = Vec::new();
        // What a node has written itself can be read.
        let _ = to_json(at.method.response(), message, &mut body);
        if !at.method.answers_many() {
            return self.respond(200, &body);
        }
        if at.is_first {
            self.begin_body();
        }
        self.put_part(&[b"{\"result\":", &body[..], b"}\n"].concat());
    }

    fn end(&mut self, at: AnswerPlace, status: &RpcStatus) {
        let mut body = Vec::new();
        status.to_json(&mut body);
        match (at.is_first, status.code == Code::Ok) {
            (true, false) => self.respond(status.http_status(), &body),
            (true, true) => self.respond(200, b"{}"),
            (false, _) if !at.method.answers_many() => {}
            (false, is_ok) => {
                if !is_ok {
                    self.put_part(&[b"{\"error\":", &body[..], b"}\n"].concat());
                }
                self.put_part(b"");
            }
        }
    }

    fn respond(&mut self, status: u16, body: &[u8]) {
        put_json_head(status, Some(body.len()), self.connection, &mut self.waiting);
        self.waiting.extend_from_slice(body);
    }
}
