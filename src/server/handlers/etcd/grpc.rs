//! Calls over HTTP/2, as gRPC has them. Other requests get the pages that HTTP/1 gets.

use super::parked::ParkedRequest;
use super::uploads::SHORT_MESSAGE_BYTES;
use super::wire::{AnswerPlace, CallWire};
use super::{CallId, CallOptions, EtcdClient};
use crate::admission::{Pause, Step};
use crate::handlers::context::Context;
use raftkv_protocol::binary::client_frame_bytes_max;
use raftkv_protocol::etcd::{Method, RpcStatus, framed_bytes, next_message};
use raftkv_protocol::http1::{self, HttpRequest};
use raftkv_protocol::http2::{Http2Event, Http2Step, RequestHead};

impl EtcdClient {
    /// Takes in the next frame.
    pub(super) fn receive_grpc(&mut self, context: &mut Context<'_>) -> Step {
        let CallWire::Grpc(http2) = &mut self.wire else { unreachable!("it speaks HTTP/2") };
        let seconds = context.now.saturating_duration_since(self.clock).as_secs();
        if seconds > 0 {
            http2.pass_seconds(seconds as usize);
            self.clock = context.now;
        }
        let unread = context.unread;
        let (consumed, event) = match http2.take(unread, context.out) {
            Http2Step::NeedMore => return Err(Pause::NeedMore),
            Http2Step::Taken { consumed, event } => (consumed, event),
            Http2Step::Close(reason) => {
                log::debug!("{}: {reason}", context.conn);
                return Err(Pause::CloseAfterFlush);
            }
        };
        match event {
            None => {}
            Some(Http2Event::Request { stream, head, is_end }) => {
                context.shared.counts.requests += 1;
                self.take_request(context, stream, head, is_end);
            }
            Some(Http2Event::Data { stream, bytes, is_end }) if self.health.contains(stream) => {
                self.take_health_data(context, stream, bytes, is_end);
            }
            Some(Http2Event::Data { stream, bytes, is_end }) => {
                self.take_data(context, stream, bytes, is_end);
            }
            Some(Http2Event::Reset { stream }) => self.forget_call(context, stream),
            Some(Http2Event::Ping) => context.shared.etcd.pings.note(context.conn, context.now),
        }
        context.consume(consumed);
        Ok(())
    }

    pub(super) fn take_request(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        head: RequestHead,
        is_end: bool,
    ) {
        if head.header("content-type").is_some_and(|kind| kind.starts_with("application/grpc")) {
            self.take_call(context, id, &head, is_end);
        } else {
            self.take_page(context, id, &head);
        }
        if context.is_awaiting_users() {
            self.parked.push(ParkedRequest::Head { id, head: Box::new(head), is_end });
        }
    }

    fn take_call(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        head: &RequestHead,
        is_end: bool,
    ) {
        if self.health.begin(id, &head.path) {
            return self.take_health_data(context, id, &[], is_end);
        }
        self.urls.note_authority(context, &head.authority);
        let said = head.header("token").or(head.header("authorization"));
        let credentials = said.and_then(|value| http1::authorization(value.as_bytes()));
        let options = CallOptions {
            token: said.filter(|value| !value.contains(' ')),
            credentials: credentials.as_ref(),
            timeout: head.header("grpc-timeout"),
            needs_leader: head.header("hasleader") == Some("true"),
        };
        let method = Method::of_grpc(&head.path);
        let begun = match method {
            Some(method) => self.begin_call(context, id, method, &options),
            None => Err(RpcStatus::unimplemented(&head.path)),
        };
        if let Err(status) = begun {
            if context.is_awaiting_users() {
                return;
            }
            if let Some(method) = method {
                context.shared.counts.calls.refuse(method, status.code, context.now);
            }
            let method = method.unwrap_or(Method::Range);
            let place = AnswerPlace { call: id, method, is_first: true };
            return self.wire.end(place, &status, context.out);
        }
        if let Some(call) = self.calls.get_mut(&id) {
            call.has_encoding = head.header("grpc-encoding").is_some_and(|name| name != "identity");
        }
        if is_end {
            self.take_data(context, id, &[], true);
        }
    }

    /// A part of the body: messages, cut anywhere.
    fn take_data(&mut self, context: &mut Context<'_>, id: CallId, bytes: &[u8], is_end: bool) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        call.is_said |= is_end;
        // Its request is being executed, so only the answer to that is true, whatever follows.
        if call.is_heard && !call.method.hears_many() {
            return;
        }
        let mut part = self.uploads.take(id);
        let rest = if part.is_empty() {
            self.take_messages(context, id, bytes).to_vec()
        } else {
            part.extend_from_slice(bytes);
            match self.take_messages(context, id, &part) {
                rest if rest.len() < part.len() => rest.to_vec(),
                _ => part,
            }
        };
        let Some(call) = self.calls.get(&id) else { return };
        if is_end && !rest.is_empty() {
            let status = RpcStatus::against_protocol("unexpected EOF in a message");
            return self.take_message(context, id, Err(status));
        }
        if is_end && !call.is_heard && !call.method.hears_many() {
            let status = RpcStatus::against_protocol("the call has no request message");
            return self.take_message(context, id, Err(status));
        }
        let long = framed_bytes(&rest).filter(|bytes| *bytes > SHORT_MESSAGE_BYTES);
        self.uploads.keep(id, rest, context.now);
        if let Some(bytes) = long {
            self.ask_for_grant(context, id, bytes);
        }
        self.end_if_done(id, context.out);
    }

    /// Takes in the whole messages at the front of `body`, and returns what follows them.
    fn take_messages<'a>(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        mut body: &'a [u8],
    ) -> &'a [u8] {
        let bytes_max = client_frame_bytes_max(&context.config.modest_limits());
        while let Some(call) = self.calls.get(&id)
            && let Some(&flag) = body.first()
        {
            let message = match next_message(body, bytes_max) {
                _ if flag > u8::from(call.has_encoding) => {
                    Err(RpcStatus::against_protocol("a message has an unexpected compression flag"))
                }
                Ok(None) => break,
                Ok(Some((_, consumed))) if consumed < body.len() && !call.method.hears_many() => {
                    Err(RpcStatus::against_protocol("the call has more than one request message"))
                }
                Ok(Some((message, consumed))) => {
                    body = &body[consumed..];
                    Ok(message)
                }
                Err(status) => Err(status),
            };
            self.take_message(context, id, message);
        }
        body
    }

    /// A probe, or a browser.
    fn take_page(&mut self, context: &mut Context<'_>, id: CallId, head: &RequestHead) {
        let CallWire::Grpc(http2) = &mut self.wire else { return };
        let is_head = head.method == "HEAD";
        if !is_head && head.method != "GET" {
            return http2.respond(id, 405, &[], true, context.out);
        }
        let mut request = HttpRequest::new(&head.path, &head.authority, is_head);
        let said = head.header("authorization").unwrap_or_default();
        request.credentials = http1::authorization(said.as_bytes());
        self.has_logged_in |= context.has_right_password(&request);
        context.login = self.login.clone();
        if context.await_user_of_page(&request).is_err() {
            return;
        }
        let response = context.answer_http(&request);
        let CallWire::Grpc(http2) = &mut self.wire else { return };
        let (status, headers, body) = http1::parts_of_response(&response);
        let headers: Vec<(&str, &str)> =
            headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        http2.respond(id, status, &headers, body.is_empty(), context.out);
        if !body.is_empty() {
            http2.send(id, body.to_vec());
            http2.finish(id, &[]);
        }
    }
}
