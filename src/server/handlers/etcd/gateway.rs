//! Calls as JSON over HTTP/1: `POST /v3/kv/range`. The same connection may ask for pages.
//!
//! The head of a request begins a call, and its body is read as it arrives. The body of a streaming call
//! has any number of messages, and may stay open while answers are sent. If a call ends early, the rest
//! of its body is skipped, so that the next request can be read.

use super::uploads::SHORT_MESSAGE_BYTES;
use super::wire::{AnswerPlace, CallWire};
use super::{CallOptions, EtcdClient};
use crate::admission::{Pause, Step};
use crate::handlers::context::{Context, Question};
use raftkv_protocol::binary::client_frame_bytes_max;
use raftkv_protocol::etcd::{JsonSplitter, Method, RpcStatus, from_json};
use raftkv_protocol::http1::Status::Misdirected;
use raftkv_protocol::http1::{
    self, AfterAnswer, BodyReader, HttpBody, HttpRequest, PLAIN_TEXT, RequestHead, Response,
};

/// The body of the present request, until its last byte has arrived.
#[derive(Debug)]
pub struct OpenBody {
    reader: BodyReader,
    splitter: JsonSplitter,
}

/// Whether the next request is one. Some clients send an empty line after a body.
pub fn is_call(unread: &[u8]) -> bool {
    unread.trim_ascii_start().starts_with(b"POST ")
}

impl EtcdClient {
    /// Takes in the head of the next request, or the next piece of its body.
    pub(super) fn receive_json(&mut self, context: &mut Context<'_>) -> Step {
        let mut body = match self.body.take() {
            Some(body) => body,
            None if is_call(context.unread) => self.take_head(context)?,
            None => {
                context.login = self.login.clone();
                return context.receive_http();
            }
        };
        let step = match self.take_body(context, &mut body) {
            // A step that has consumed something counts as served.
            Err(Pause::NeedMore) if context.consumed > 0 => Ok(()),
            step => step,
        };
        match body.reader.is_done() {
            true => self.end_body(context),
            false => self.body = Some(body),
        }
        step
    }

    fn take_head(&mut self, context: &mut Context<'_>) -> Result<OpenBody, Pause> {
        let (head, consumed) = match http1::next_head(context.unread) {
            Ok(Some(found)) => found,
            Ok(None) => return Err(Pause::NeedMore),
            Err(status) => return Err(refuse_last(context, status)),
        };
        let (request, body) = (&head.request, head.request.body.unwrap_or_default());
        let foreign = context.answer_about(&Question::IsForeign(request), None);
        let method = if foreign.is_empty() { call_in(request, body) } else { Err(Misdirected) };
        let bytes_max = client_frame_bytes_max(&context.config.modest_limits());
        if body.bytes > bytes_max && !method.is_ok_and(Method::hears_many) {
            return Err(refuse_last(context, http1::Status::ContentTooLarge));
        }
        let (token, credentials) = (request.token.as_deref(), request.credentials.as_ref());
        if Self::find_caller(context.node, token, credentials).is_err() {
            context.await_users()?;
        }
        context.consume(consumed);
        context.shared.counts.requests += 1;
        let CallWire::Json(json) = &mut self.wire else { unreachable!("it speaks JSON") };
        let ends_with_close = !head.reads_chunks && method.is_ok_and(Method::answers_many);
        json.connection = if ends_with_close { AfterAnswer::Close } else { request.connection };
        json.reads_chunks = head.reads_chunks;
        self.is_leaving = json.connection == AfterAnswer::Close;
        if body.is_expected && (head.is_chunked || context.unread.len() < body.bytes) {
            context.out.extend_from_slice(http1::CONTINUE);
        }
        match method {
            Ok(method) => self.begin_json_call(context, method, &head),
            Err(status @ Misdirected) => {
                let refusal =
                    Response { status, content_type: PLAIN_TEXT, policy: None, body: &foreign };
                refusal.encode(false, request.connection, context.out);
            }
            Err(status) => http1::put_refusal(status, request, context.out),
        }
        let reader =
            if head.is_chunked { BodyReader::ChunkSize } else { BodyReader::Rest(body.bytes) };
        Ok(OpenBody { reader, splitter: JsonSplitter::default() })
    }

    fn begin_json_call(&mut self, context: &mut Context<'_>, method: Method, head: &RequestHead) {
        let HttpRequest { token, credentials, host, .. } = &head.request;
        self.urls.note_authority(context, host.as_deref().unwrap_or_default());
        let options = CallOptions {
            token: token.as_deref(),
            credentials: credentials.as_ref(),
            timeout: head.grpc_timeout.as_deref(),
            needs_leader: head.needs_leader,
        };
        self.json_call = self.json_call.wrapping_add(1);
        if let Err(status) = self.begin_call(context, self.json_call, method, &options) {
            context.shared.counts.calls.refuse(method, status.code, context.now);
            let place = AnswerPlace { call: self.json_call, method, is_first: true };
            self.wire.end(place, &status, context.out);
        }
    }

    /// Takes in one line between chunks, or data up to the end of one message.
    fn take_body(&mut self, context: &mut Context<'_>, body: &mut OpenBody) -> Step {
        if body.reader.is_done() {
            return Ok(());
        }
        let data = body.reader.data(context.unread);
        let consumed = match data {
            [] => match body.reader.skip_framing(context.unread) {
                Ok(line) => line.ok_or(Pause::NeedMore)?,
                // An answer has begun or ended, so another one would be misread.
                Err(_) if self.calls.get(&self.json_call).is_none_or(|call| call.has_begun) => {
                    return Err(Pause::CloseAfterFlush);
                }
                Err(status) => return Err(refuse_last(context, status)),
            },
            _ => {
                let used = self.take_json_text(context, body, data).unwrap_or_else(|status| {
                    self.take_message(context, self.json_call, Err(status));
                    data.len()
                });
                body.reader.advance(used);
                used
            }
        };
        context.consume(consumed);
        Ok(())
    }

    /// Returns how many bytes of `data` it has used. That is 0 if a long message has to wait.
    fn take_json_text(
        &mut self,
        context: &mut Context<'_>,
        body: &mut OpenBody,
        data: &[u8],
    ) -> Result<usize, RpcStatus> {
        let Some(call) = self.calls.get(&self.json_call) else { return Ok(data.len()) };
        let (is_stream, collected) =
            (call.method.hears_many(), self.uploads.len_of(self.json_call));
        let blank = data.len() - data.trim_ascii_start().len();
        if is_stream && body.splitter.is_between_messages() && blank > 0 {
            return Ok(blank);
        }
        let bytes_max = client_frame_bytes_max(&context.config.modest_limits());
        let allowed =
            if self.uploads.is_granted(self.json_call) { bytes_max } else { SHORT_MESSAGE_BYTES };
        if collected >= bytes_max {
            return Err(RpcStatus::TOO_LARGE);
        }
        if collected >= allowed {
            let bytes = match body.reader {
                BodyReader::Rest(left) => bytes_max.min(left.saturating_add(collected)),
                _ => bytes_max,
            };
            self.ask_for_grant(context, self.json_call, bytes);
            return Ok(0);
        }
        let data = &data[..data.len().min(allowed - collected)];
        let end = if is_stream { body.splitter.end_in(data)? } else { None };
        let used = end.unwrap_or(data.len());
        let mut text = self.uploads.take(self.json_call);
        text.extend_from_slice(&data[..used]);
        match end {
            Some(_) => self.take_json_message(context, &text),
            None => self.uploads.keep(self.json_call, text, context.now),
        }
        Ok(used)
    }

    /// What is left of the body is a message: the only one, or one that was cut short.
    fn end_body(&mut self, context: &mut Context<'_>) {
        let text = self.uploads.take(self.json_call);
        if !text.is_empty() || self.calls.get(&self.json_call).is_some_and(|call| !call.is_heard) {
            self.take_json_message(context, &text);
        }
        if let Some(call) = self.calls.get_mut(&self.json_call) {
            call.is_said = true;
            self.end_if_done(self.json_call, context.out);
        }
    }

    fn take_json_message(&mut self, context: &mut Context<'_>, text: &[u8]) {
        let Some(call) = self.calls.get(&self.json_call) else { return };
        let message = from_json(call.method.request(), text).map_err(RpcStatus::invalid);
        self.take_message(context, self.json_call, message.as_deref().map_err(Clone::clone));
    }
}

fn refuse_last(context: &mut Context<'_>, status: http1::Status) -> Pause {
    http1::put_error(status, context.out);
    Pause::CloseAfterFlush
}

/// Pages of other sites cannot send JSON without asking.
fn call_in(request: &HttpRequest, body: HttpBody) -> Result<Method, http1::Status> {
    if !body.is_json {
        return Err(http1::Status::UnsupportedMediaType);
    }
    Method::of_http(&request.path).ok_or(http1::Status::NotFound)
}
