//! Calls over HTTP/2, as gRPC has them. Other requests get the pages that HTTP/1 gets.

use super::wire::{AnswerPlace, CallWire};
use super::{CallId, EtcdClient};
use crate::protocol::binary::client_frame_bytes_max;
use crate::protocol::etcd::{Method, RpcStatus, next_message, timeout};
use crate::protocol::http1::{self, HttpRequest};
use crate::protocol::http2::{Http2Event, Http2Step, RequestHead};
use crate::server::admission::{Pause, Step};
use crate::server::handlers::context::Context;

impl Context<'_> {
    /// Takes in the next frame.
    pub(super) fn take_grpc(&mut self, client: &mut EtcdClient) -> Step {
        let CallWire::Grpc(http2) = &mut client.wire else { unreachable!("it speaks HTTP/2") };
        let unread = self.unread;
        let (consumed, event) = match http2.take(unread, self.out) {
            Http2Step::NeedMore => return Err(Pause::NeedMore),
            Http2Step::Taken { consumed, event } => (consumed, event),
            Http2Step::Close(reason) => {
                log::debug!("{}: {reason}", self.conn);
                return Err(Pause::CloseAfterFlush);
            }
        };
        match event {
            None => {}
            Some(Http2Event::Request { stream, head, is_end }) => {
                self.shared.counts.requests += 1;
                let kind = head.header("content-type").unwrap_or_default();
                match kind.starts_with("application/grpc") {
                    true => self.take_call(client, stream, &head, is_end),
                    false => self.take_page(client, stream, &head),
                }
            }
            Some(Http2Event::Data { stream, bytes, is_end }) => {
                self.take_data(client, stream, bytes, is_end);
            }
            Some(Http2Event::Reset { stream }) => self.forget_call(client, stream),
            Some(Http2Event::Ping) => self.shared.pings.note(self.conn, self.now),
        }
        self.consume(consumed);
        Ok(())
    }

    fn take_call(&mut self, client: &mut EtcdClient, id: CallId, head: &RequestHead, is_end: bool) {
        let said = head.header("token").or(head.header("authorization"));
        let method = Method::of_grpc(&head.path);
        let needs_leader = head.header("hasleader") == Some("true");
        let begun = match method {
            Some(_) if needs_leader && self.shared.leaderless.is_long => Err(RpcStatus::NO_LEADER),
            Some(method) => {
                let credentials = said.and_then(|value| http1::authorization(value.as_bytes()));
                let token = said.filter(|value| !value.contains(' '));
                let login = self.caller(client, token, credentials.as_ref());
                self.begin_call(client, id, method, login)
            }
            None => Err(RpcStatus::unimplemented(&head.path)),
        };
        if let Err(status) = begun {
            let method = method.unwrap_or(Method::Range);
            let place = AnswerPlace { call: id, method, is_first: true };
            return client.wire.end(place, &status, self.out);
        }
        if let Some(call) = client.calls.get_mut(&id) {
            call.needs_leader = needs_leader;
            let wait = head.header("grpc-timeout").and_then(timeout);
            call.deadline = wait.and_then(|wait| self.now.checked_add(wait));
        }
        if is_end {
            self.take_data(client, id, &[], true);
        }
    }

    /// A part of the body: messages, cut anywhere.
    fn take_data(&mut self, client: &mut EtcdClient, id: CallId, bytes: &[u8], is_end: bool) {
        let bytes_max = client_frame_bytes_max(&self.config.limits);
        let Some(call) = client.calls.get_mut(&id) else { return };
        call.unread.extend_from_slice(bytes);
        call.is_said |= is_end;
        while let Some(call) = client.calls.get_mut(&id) {
            let message = match next_message(&call.unread, bytes_max) {
                Ok(None) => break,
                Ok(Some((message, consumed))) => {
                    let message = message.to_vec();
                    call.unread.drain(..consumed);
                    message
                }
                Err(status) => return client.end(id, &status, self.out),
            };
            let heard = self.hear(client, id, &message);
            client.heard(id, heard, self.out);
        }
        client.end_if_done(id, self.out);
    }

    /// A probe, or a browser.
    fn take_page(&mut self, client: &mut EtcdClient, id: CallId, head: &RequestHead) {
        let CallWire::Grpc(http2) = &mut client.wire else { return };
        let is_head = head.method == "HEAD";
        if !is_head && head.method != "GET" {
            return http2.respond(id, 405, &[], true, self.out);
        }
        let mut request = HttpRequest::new(&head.path, &head.authority, is_head);
        let said = head.header("authorization").unwrap_or_default();
        request.credentials = http1::authorization(said.as_bytes());
        let response = self.answer_http(&request);
        let CallWire::Grpc(http2) = &mut client.wire else { return };
        let (status, headers, body) = http1::parts_of_response(&response);
        let headers: Vec<(&str, &str)> =
            headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        http2.respond(id, status, &headers, body.is_empty(), self.out);
        if !body.is_empty() {
            http2.send(id, body.to_vec());
            http2.finish(id, &[]);
        }
    }
}
