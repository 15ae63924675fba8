//! Sends one message of an answer in pieces, so that a long one is never in memory as a whole.

use super::wire::{CallWire, GRPC_TYPE};
use super::{CallId, EtcdClient};
use raftkv_protocol::etcd::JsonStream;
use raftkv_protocol::http1::AfterAnswer;

/// A message that is being sent as JSON.
pub(super) struct JsonPieces {
    stream: JsonStream,
}

impl CallWire {
    /// How many more bytes of this call the client's windows would take now.
    pub fn room_of(&self, call: CallId) -> usize {
        match self {
            CallWire::Grpc(http2) => http2.room_of(call),
            CallWire::Json(_) if self.unsent() > 0 => 0,
            CallWire::Json(_) => usize::MAX,
        }
    }
}

impl EtcdClient {
    /// Begins a message of this many bytes. Nothing else may be sent on the call until it has ended.
    pub(super) fn begin_message(&mut self, id: CallId, bytes: u32, out: &mut Vec<u8>) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let (is_first, method) = (!std::mem::replace(&mut call.has_begun, true), call.method);
        call.meter.sent(bytes as usize);
        match &mut self.wire {
            CallWire::Grpc(http2) => {
                if is_first {
                    http2.respond(id, 200, &[GRPC_TYPE], false, out);
                }
                http2.send(id, [&[0][..], &bytes.to_be_bytes()].concat());
            }
            CallWire::Json(json) => {
                // A connection that closes anyway needs no chunks for a single message.
                json.reads_chunks &= method.answers_many() || json.connection == AfterAnswer::Keep;
                self.is_leaving |= !json.reads_chunks;
                if is_first {
                    json.begin_body();
                }
                let mut text = Vec::from(if method.answers_many() { "{\"result\":" } else { "" });
                let stream = JsonStream::begin(method.response(), bytes.into(), &mut text);
                if !text.is_empty() {
                    json.put_part(&text);
                }
                call.json_pieces = Some(Box::new(JsonPieces { stream }));
            }
        }
    }

    /// The next bytes of the message. They may be cut anywhere.
    pub(super) fn send_piece(&mut self, id: CallId, piece: Vec<u8>) {
        self.output.note_message();
        let pieces = self.calls.get_mut(&id).and_then(|call| call.json_pieces.as_mut());
        match (&mut self.wire, pieces) {
            (CallWire::Grpc(http2), _) => http2.send(id, piece),
            (CallWire::Json(json), Some(pieces)) => {
                let mut text = Vec::with_capacity(2 * piece.len());
                // What a node has written itself can be read.
                let _ = pieces.stream.feed(&piece, &mut text);
                if !text.is_empty() {
                    json.put_part(&text);
                }
            }
            (CallWire::Json(_), None) => {}
        }
    }

    /// The message is complete. The call goes on until it is ended.
    pub(super) fn end_message(&mut self, id: CallId) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let answers_many = call.method.answers_many();
        if let (CallWire::Json(json), Some(_)) = (&mut self.wire, call.json_pieces.take()) {
            json.put_part(if answers_many { b"}\n" } else { b"" });
        }
    }
}
