//! Requests that this node would deny, and that wait until it has the newest users.
//!
//! HTTP/2 cannot decode a frame twice, so these requests cannot stay unread. Their connection is not
//! read meanwhile (`users/barriers.rs`), so all of them have ended in the same frame.

use super::pending::PendingCall;
use super::{CallId, EtcdClient};
use crate::handlers::context::Context;
use raftkv_protocol::http2::RequestHead;

pub(super) enum ParkedRequest {
    Head { id: CallId, head: Box<RequestHead>, is_end: bool },
    Message { id: CallId, message: Box<[u8]> },
}

impl ParkedRequest {
    pub fn bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                ParkedRequest::Head { head, .. } => size_of::<RequestHead>() + head.path.len(),
                ParkedRequest::Message { message, .. } => message.len(),
            }
    }
}

impl EtcdClient {
    #[inline]
    pub(crate) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    /// The messages behind a parked one are parked too, so that they keep their order.
    pub(super) fn dispatch_or_park(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        message: &[u8],
    ) {
        if !self.has_parked() {
            let result = self.dispatch(context, id, message);
            if result.is_ok() || !context.is_awaiting_users() {
                return self.finish_message(context, id, result);
            }
        }
        if let Some(call) = self.calls.get_mut(&id) {
            call.pending = PendingCall::Answer;
            // A stream whose client has sent everything must stay open for this message.
            call.asked += 1;
            self.parked.push(ParkedRequest::Message { id, message: message.into() });
        }
    }

    /// The barrier is answered, so a denial is now final.
    #[cold]
    pub(super) fn resume_parked(&mut self, context: &mut Context<'_>) {
        for request in std::mem::take(&mut self.parked) {
            match request {
                ParkedRequest::Head { id, head, is_end } => {
                    self.take_request(context, id, *head, is_end);
                }
                ParkedRequest::Message { id, message } => {
                    let Some(call) = self.calls.get_mut(&id) else { continue };
                    call.asked -= 1;
                    let result = self.dispatch(context, id, &message);
                    self.finish_message(context, id, result);
                    self.end_if_done(id, context.out);
                }
            }
        }
    }
}
