//! Calls as JSON over HTTP/1: `POST /v3/kv/range`. The same connection may ask for pages.

use super::wire::{AnswerPlace, CallWire};
use super::{CallId, EtcdClient};
use crate::protocol::binary::client_frame_bytes_max;
use crate::protocol::etcd::{Method, RpcStatus, from_json};
use crate::protocol::http1::{self, AfterAnswer, HttpBody, HttpRequest, HttpStep};
use crate::server::admission::{Pause, Step};
use crate::server::handlers::context::{Context, Question};

/// HTTP/1 has one call at a time.
const CALL: CallId = 1;

/// Whether the next request is one.
pub fn is_call(unread: &[u8]) -> bool {
    unread.starts_with(b"POST ")
}

impl Context<'_> {
    /// Takes in the next request with its body.
    pub(super) fn take_gateway(&mut self, client: &mut EtcdClient) -> Step {
        if client.wire.unsent() > 0 {
            return Err(Pause::Stalled);
        }
        if !is_call(self.unread) {
            return self.take_http();
        }
        let unread = self.unread;
        let (request, consumed) = match http1::next_request(unread) {
            HttpStep::NeedMore { .. } => return Err(Pause::NeedMore),
            HttpStep::Error(status) => return self.refuse_last(status),
            HttpStep::Request { request, consumed } => (request, consumed),
        };
        let body = request.body.unwrap_or_default();
        if body.bytes > client_frame_bytes_max(&self.config.limits) {
            return self.refuse_last(http1::Status::ContentTooLarge);
        }
        let CallWire::Json(json) = &mut client.wire else { unreachable!("it speaks JSON") };
        let Some(text) = unread.get(consumed..consumed + body.bytes) else {
            if body.is_expected && !std::mem::replace(&mut json.is_awaited, true) {
                self.out.extend_from_slice(http1::CONTINUE);
            }
            return Err(Pause::NeedMore);
        };
        (json.is_awaited, json.connection) = (false, request.connection);
        client.is_leaving = request.connection == AfterAnswer::Close;
        self.consume(consumed + body.bytes);
        self.shared.counts.requests += 1;
        match self.call_in(&request, body) {
            Ok(method) => self.take_json(client, method, &request, text),
            Err(status) => {
                http1::put_refusal(status, &request, self.out);
                Ok(())
            }
        }
    }

    fn refuse_last(&mut self, status: http1::Status) -> Step {
        http1::put_error(status, self.out);
        Err(Pause::CloseAfterFlush)
    }

    /// Pages of other sites cannot send JSON without asking, and have no name for this node.
    fn call_in(&self, request: &HttpRequest, body: HttpBody) -> Result<Method, http1::Status> {
        if !body.is_json {
            return Err(http1::Status::UnsupportedMediaType);
        }
        if !self.answer_about(&Question::IsForeign(request), None).is_empty() {
            return Err(http1::Status::Misdirected);
        }
        Method::of_http(&request.path).ok_or(http1::Status::NotFound)
    }

    fn take_json(
        &mut self,
        client: &mut EtcdClient,
        method: Method,
        request: &HttpRequest,
        text: &[u8],
    ) -> Step {
        let login = self.caller(client, request.token.as_deref(), request.credentials.as_ref());
        let heard = match self.begin_call(client, CALL, method, login) {
            Ok(()) => match from_json(method.request(), text) {
                Ok(message) => self.hear(client, CALL, &message),
                Err(error) => Err(RpcStatus::invalid(error)),
            },
            Err(status) => {
                let place = AnswerPlace { call: CALL, method, is_first: true };
                client.wire.end(place, &status, self.out);
                return Ok(());
            }
        };
        client.heard(CALL, heard, self.out);
        if let Some(call) = client.calls.get_mut(&CALL) {
            call.is_said = true;
            client.end_if_done(CALL, self.out);
        }
        Ok(())
    }
}
