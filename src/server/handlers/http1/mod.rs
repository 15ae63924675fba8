//! HTTP: one request after the other. What this node shows is written by the room `observe`.

use super::context::{Context, Question};
use crate::kv::User;
use crate::protocol::acl;
use crate::protocol::http1::{
    self, AfterAnswer, HttpRequest, HttpStep, Status, put_error, put_refusal,
};
use crate::server::admission::{Pause, Step};

impl Context<'_> {
    /// Pages show what `INFO` shows, so they need the same permission.
    fn refuse_http(&mut self, request: &HttpRequest) -> Option<Status> {
        let users = self.node.machine().users();
        let may = |user: &User| acl::check_sets(user, acl::check_status).is_ok();
        if request.is_probe() || self.login.user(users).is_some_and(may) {
            return None;
        }
        let wanted = request.credentials.as_ref().filter(|_| self.login.may_send_passwords());
        let Some(wanted) = wanted else { return Some(Status::Unauthorized) };
        let Some((name, user)) = acl::user_of(users, wanted) else {
            self.note_wrong_password(wanted.name.as_deref().unwrap_or_default(), None);
            return Some(Status::Unauthorized);
        };
        let denial = acl::check_sets(user, acl::check_status).err()?;
        let name = name.to_owned();
        self.note_denial(&name, None, &denial, "toplevel");
        Some(Status::Forbidden)
    }

    /// The whole response to a request for a page.
    pub fn answer_http(&mut self, request: &HttpRequest) -> Vec<u8> {
        let Some(status) = self.refuse_http(request) else {
            return self.answer_about(&Question::Http(request), None);
        };
        let mut response = Vec::new();
        put_refusal(status, request, &mut response);
        response
    }

    /// Takes in the next request. It waits for nothing, and takes nothing of what other clients may
    /// ask: a probe is answered whatever they do.
    pub fn take_http(&mut self) -> Step {
        if self.unsent + self.out.len() >= self.admission.unread_bytes_max() {
            return Err(Pause::Stalled);
        }
        match http1::next_request(self.unread) {
            HttpStep::NeedMore { .. } => Err(Pause::NeedMore),
            HttpStep::Error(status) => {
                put_error(status, self.out);
                Err(Pause::CloseAfterFlush)
            }
            HttpStep::Request { request, .. } if request.body.is_some() => {
                put_error(Status::MethodNotAllowed, self.out);
                Err(Pause::CloseAfterFlush)
            }
            HttpStep::Request { mut request, consumed } => {
                self.consume(consumed);
                self.shared.counts.http_requests += 1;
                // A probe is answered although there are too many clients, and takes nobody's place.
                if self.is_crowded && !self.is_http_only {
                    request.connection = AfterAnswer::Close;
                }
                let response = self.answer_http(&request);
                self.out.extend_from_slice(&response);
                match request.connection {
                    AfterAnswer::Close => Err(Pause::CloseAfterFlush),
                    AfterAnswer::Keep | AfterAnswer::KeepAlive => {
                        self.must_speak = true;
                        Ok(())
                    }
                }
            }
        }
    }
}
