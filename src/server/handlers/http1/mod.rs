//! HTTP: one request after the other. `observe` writes what a node shows of itself, and [`data`] what
//! it shows of its keys.

mod data;

use super::context::{Context, Question};
use crate::admission::{Pause, Step};
use data::{Refusal, Route, Viewer};
use raftkv_kv::User;
use raftkv_logging::clean;
use raftkv_protocol::acl;
use raftkv_protocol::http1::{
    self, AfterAnswer, HttpRequest, HttpStep, PLAIN_TEXT, Response, Status, put_error, put_refusal,
};

const DATA_IS_OFF: &str =
    "This port shows no data. To allow it, start the node with --http-keys on.";
const DATA_NEEDS_TLS: &str =
    "This port shows no data, because it has no TLS. Open the page on the node's main port.";

impl Context<'_> {
    /// The whole response to a request for a page.
    pub fn answer_http(&mut self, request: &HttpRequest) -> Vec<u8> {
        let mut response = Vec::new();
        let route = Route::of(&request.path);
        let answer = match self.refusal_of_page(request, route.is_some()) {
            Some(reason) => Some(Err((Status::Forbidden, reason.to_owned()))),
            None => route.map(|route| read_data(self, route, request)),
        };
        if let Some(answer) = answer {
            let (status, content_type, body) = match answer {
                Ok(json) => (Status::Ok, "application/json", json + "\n"),
                Err((status, reason)) => (status, PLAIN_TEXT, reason + "\n"),
            };
            let answer = Response { status, content_type, policy: None, body: body.as_bytes() };
            answer.encode(request.is_head, request.connection, &mut response);
            return response;
        }
        if request.path == "/readyz" && request.query == "close-clients" && self.node.is_cut_off() {
            self.shared.closing_balancer = Some(self.remote.ip());
        }
        let name = match (!request.is_probe()).then(|| page_user(self, request)).transpose() {
            Ok(name) => name.filter(|_| !self.is_foreign_scraper()),
            Err(status) => {
                put_refusal(status, request, &mut response);
                return response;
            }
        };
        let user = name.and_then(|name| self.node.users().get(&name));
        self.answer_about(&Question::Http { request, user }, None)
    }

    /// Defers a request for a page whose password or user this node would refuse.
    pub(crate) fn await_user_of_page(&mut self, request: &HttpRequest) -> Step {
        let Some(wanted) = &request.credentials else { return Ok(()) };
        let is_open = Route::of(&request.path).is_none()
            && (request.is_probe() || connection_user(self).is_some());
        let is_allowed = || {
            acl::user_of(self.node.users(), wanted)
                .is_some_and(|(_, user)| acl::check_sets(user, acl::check_status).is_ok())
        };
        if is_open || is_allowed() { Ok(()) } else { self.await_users() }
    }

    /// Ends a connection that lacks the demanded TLS, after one answer. A probe has no secret and gets
    /// no data, so a balancer's plain check goes on working when its nodes begin to demand TLS.
    pub fn receive_only_probe(&mut self) -> Step {
        match http1::next_request(self.unread) {
            HttpStep::NeedMore { .. } if !self.unread.starts_with(b"POST") => {
                return Err(Pause::NeedMore);
            }
            HttpStep::Request { mut request, .. }
                if request.is_probe() && request.body.is_none() =>
            {
                self.shared.counts.http_requests += 1;
                request.connection = AfterAnswer::Close;
                let response = self.answer_http(&request);
                self.out.extend_from_slice(&response);
            }
            _ => put_error(Status::UpgradeRequired, self.out),
        }
        Err(Pause::CloseAfterFlush)
    }

    /// Takes in the next request. Only a denial waits, and no request takes anything of what other
    /// clients may ask: a probe is answered whatever they do.
    pub fn receive_http(&mut self) -> Step {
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
                self.await_user_of_page(&request)?;
                self.consume(consumed);
                self.shared.counts.http_requests += 1;
                // A probe is answered although there are too many clients, and takes nobody's place.
                if self.is_crowded && !self.is_http_only {
                    request.connection = AfterAnswer::Close;
                }
                if self.holds_too_much_for(&self.login, 0) && !self.has_right_password(&request) {
                    request.connection = AfterAnswer::Close;
                }
                let response = self.answer_http(&request);
                self.out.extend_from_slice(&response);
                match request.connection {
                    AfterAnswer::Close => Err(Pause::CloseAfterFlush),
                    AfterAnswer::Keep | AfterAnswer::KeepAlive => Ok(()),
                }
            }
        }
    }
}

/// The user of the connection, if it may see the page. That shows what `INFO` shows.
fn connection_user(context: &Context<'_>) -> Option<String> {
    let may = |user: &User| acl::check_sets(user, acl::check_status).is_ok();
    let user = context.login.user(context.node.users());
    user.is_some_and(may).then(|| context.login.name().to_owned())
}

/// The user of a request for a page that needs no more than `INFO`. A login may bring more names than
/// the user of the connection sees, and a failed one takes nothing away.
fn page_user(context: &mut Context<'_>, request: &HttpRequest) -> Result<String, Status> {
    let sees_all = context.login.user(context.node.users()).is_some_and(User::may_do_everything);
    match connection_user(context) {
        Some(name) if sees_all => Ok(name),
        name => request_user(context, request).or_else(|status| name.ok_or(status)),
    }
}

/// The user that the request names with its password, if it may see the page.
fn request_user(context: &mut Context<'_>, request: &HttpRequest) -> Result<String, Status> {
    let wanted = request.credentials.as_ref().ok_or(Status::Unauthorized)?;
    let Some((name, user)) = acl::user_of(context.node.users(), wanted) else {
        context.note_wrong_password(wanted.name.as_deref().unwrap_or_default(), None);
        let knows_users = !context.may_lack_password(wanted);
        return Err(if knows_users { Status::Unauthorized } else { Status::Unavailable });
    };
    let name = name.to_owned();
    if let Err(denial) = acl::check_sets(user, acl::check_status) {
        context.note_denial(&name, None, &denial, "toplevel");
        return Err(Status::Forbidden);
    }
    Ok(name)
}

/// Operators open the port of `--http` to probes and scrapers, whom the main port's firewall and
/// certificates keep out. So it shows data only on request, and never if clients need TLS.
fn read_data(
    context: &mut Context<'_>,
    route: Route,
    request: &HttpRequest,
) -> Result<String, (Status, String)> {
    let foreign = context.answer_about(&Question::IsForeign(request), None);
    if !foreign.is_empty() {
        return Err((Status::Misdirected, String::from_utf8_lossy(&foreign).trim_end().into()));
    }
    let needs_tls = context.config.clients_need_tls();
    if context.is_http_only && (needs_tls || !context.config.http_keys) {
        let reason = if needs_tls { DATA_NEEDS_TLS } else { DATA_IS_OFF };
        return Err((Status::Forbidden, reason.to_owned()));
    }
    // With `login`, the answer 401 makes a browser ask for a password although the page needs none.
    let names_user = request.credentials.is_some() || request.query == "login";
    let name = match connection_user(context).filter(|_| !names_user) {
        Some(name) => name,
        None => request_user(context, request).map_err(|status| {
            (status, "This needs the name and password of a user who may run INFO.".to_owned())
        })?,
    };
    let machine = context.node.machine();
    if !context.node.has_state() {
        let reason = "This node is catching up. Nothing was read: try again.";
        return Err((Status::Unavailable, reason.to_owned()));
    }
    if machine.is_applying() {
        let reason = "A large write is being applied. Nothing was read: try again.";
        return Err((Status::Unavailable, reason.to_owned()));
    }
    let user = context.node.users().get(&name).ok_or((Status::Unauthorized, String::new()))?;
    let mut viewer = Viewer::new(user, machine, context.node.wait_queues());
    let answer = viewer.answer(route, &request.query);
    let work = viewer.work();
    context.shared.requests.work += work;
    answer.map(|object| object.with("now_ms", context.node.now_ms()).finish()).map_err(|refusal| {
        match refusal {
            Refusal::Invalid(name) => {
                (Status::BadRequest, format!("'{name}' is missing or invalid."))
            }
            Refusal::NoSuchKey => (Status::NotFound, "There is no such key.".to_owned()),
            Refusal::NoSuchElement => (Status::NotFound, "There is no such element.".to_owned()),
            Refusal::Denied(denial) => {
                context.note_denial(&name, None, &denial, "toplevel");
                (Status::Forbidden, clean(&denial.error(&name)))
            }
        }
    })
}
