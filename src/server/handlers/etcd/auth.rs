//! Users, roles and tokens. Each call first waits until this node knows all that any node had answered
//! before. So a client may make its calls at several nodes, one after the other. A linearizable
//! `MemberList` waits in the same way.

use super::EtcdCalls;
use super::maintenance::put_members;
use super::pending::{DeferredRequest, PendingCall};
use super::{CallId, DispatchResult, EtcdClient, responder};
use crate::handlers::context::Context;
use crate::handlers::users::denials::Asker;
use crate::handlers::users::{Login, LoginError, NotAllowed};
use raftkv_kv::{Answer, Request};
use raftkv_net::ConnId;
use raftkv_node::Node;
use raftkv_protocol::acl::{self, Credentials};
use raftkv_protocol::etcd::{self, Method, RpcStatus, answers, auth, requests, status_of_failure};
use std::net::SocketAddr;
use std::time::Instant;

/// What follows when this node knows enough.
enum AuthStep {
    Answer(Vec<u8>),
    /// A change of users, or another barrier.
    Ask(Request),
}

impl EtcdClient {
    pub(super) fn dispatch_later(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        message: &[u8],
    ) -> DispatchResult {
        if let Some(call) = self.calls.get_mut(&id) {
            call.pending = PendingCall::Deferred(DeferredRequest {
                users_version: context.node.users().version(),
                applied: context.node.machine().applied(),
                message: message.into(),
            });
        }
        self.submit(context, id, 0, Request::barrier())
    }
}

impl EtcdCalls<'_> {
    /// The leader has told which entry this node needs for this call.
    pub(super) fn execute_deferred(
        &mut self,
        (conn, id): (ConnId, CallId),
        request: DeferredRequest,
        answer: Answer,
        node: &mut Node,
        out: &mut Vec<u8>,
        now: Instant,
    ) {
        let call = self.clients.get_mut(conn).and_then(|client| client.calls.get_mut(&id));
        let Some(call) = call else { return };
        let (lists_members, applied) =
            (call.method == Method::MemberList, node.machine().applied());
        let next = match answer {
            Answer::Found { index, .. } if index <= applied => {
                let next = self.execute_auth((conn, id), &request.message, node, now);
                // Its token may belong to a user that was new to this node.
                let is_late = request.users_version != node.users().version();
                next.map_err(|status| match status == RpcStatus::NO_USER && is_late {
                    true => RpcStatus::NOT_DONE,
                    false => status,
                })
            }
            Answer::Failed(failure) if lists_members => Err(status_of_failure(&failure)),
            Answer::Failed(failure) => Err(status_of_failure(&failure).for_write()),
            // This node is behind, so the leader has read in its place. The call waits for as long as
            // the node comes closer.
            _ if applied > request.applied => {
                call.pending = PendingCall::Deferred(DeferredRequest { applied, ..request });
                Ok(AuthStep::Ask(Request::barrier()))
            }
            _ => Err(RpcStatus::NOT_DONE),
        };
        match (next, self.clients.get_mut(conn)) {
            (Ok(AuthStep::Ask(request)), _) => self.submit_for_call((conn, id), request, node, now),
            (Ok(AuthStep::Answer(message)), Some(client)) => client.say(id, message, out),
            (Err(status), Some(client)) => client.end(id, &status, out),
            (_, None) => {}
        }
    }

    fn execute_auth(
        &mut self,
        (conn, id): (ConnId, CallId),
        message: &[u8],
        node: &Node,
        now: Instant,
    ) -> Result<AuthStep, RpcStatus> {
        let users = node.users();
        let client = self.clients.get_mut(conn).ok_or(RpcStatus::STOPPED)?;
        let (remote, call) = (client.remote, client.calls.get_mut(&id).ok_or(RpcStatus::STOPPED)?);
        let method = call.method;
        let mut answer = Vec::new();
        etcd::put_header(&mut answer, &responder(node), node.machine().store().revision());
        match method {
            Method::MemberList => {
                put_members(node, &client.urls, 2, &mut answer);
                return Ok(AuthStep::Answer(answer));
            }
            Method::AuthStatus => {
                answers::put_auth_status(&mut answer, !users.are_open(), users.version());
                return Ok(AuthStep::Answer(answer));
            }
            Method::Authenticate => {
                let token = self.authenticate(conn, message, node, (remote, now))?;
                answers::put_token(&mut answer, &token);
                return Ok(AuthStep::Answer(answer));
            }
            _ => {}
        }
        let change = auth::change(method, message);
        let change = change.map(|it| it.map(|command| Request::Write { command: command.into() }));
        let login = call.login.as_mut().unwrap_or(&mut client.login);
        let checked = check(login, node, (method, message), change.as_ref().unwrap_or(&None));
        let name = login.name().to_owned();
        let asker = Asker { user: &name, client: None, remote, at: now };
        checked
            .map_err(|refused| super::requests::refuse(asker, refused, self.access, self.counts))?;
        let Some(change) = change? else {
            auth::put_users(method, message, users, &mut answer)?;
            return Ok(AuthStep::Answer(answer));
        };
        self.access.audit_allowed(asker, || acl::audited_request(&change));
        if auth::sets_short_password(method, message) {
            let user = auth::requested_name(message).unwrap_or_default();
            log::warn!("{}", acl::short_password_warning(user));
        }
        Ok(AuthStep::Ask(change))
    }

    /// A token for a name and a password.
    fn authenticate(
        &mut self,
        conn: ConnId,
        message: &[u8],
        node: &Node,
        (remote, at): (SocketAddr, Instant),
    ) -> Result<String, RpcStatus> {
        let users = node.users();
        // Clients go on without a token then.
        if users.are_open() {
            return Err(RpcStatus::AUTH_NOT_ENABLED);
        }
        let (user, password) = requests::login(message)?;
        let wanted = Credentials::new(Some(user.as_bytes()), password.as_bytes());
        if let Err(error) = Login::of_password(users, &wanted) {
            if error == LoginError::WrongPassword {
                let asker = Asker { user, client: None, remote, at };
                self.access.note_wrong_password(conn, asker, self.counts);
            }
            return Err(RpcStatus::AUTH_FAILED);
        }
        let known = users.get(user).ok_or(RpcStatus::AUTH_FAILED)?;
        acl::seal_token(user, known, password.as_bytes()).ok_or_else(|| {
            RpcStatus::invalid(format!(
                "a token holds a password of at most {} bytes: give the user a shorter one",
                acl::TOKEN_PASSWORD_BYTES_MAX
            ))
        })
    }
}

/// A user that changes others has to see them. Every user may ask about itself and its roles.
fn check(
    login: &mut Login,
    node: &Node,
    (method, message): (Method, &[u8]),
    change: &Option<Request>,
) -> Result<(), NotAllowed> {
    let users = node.users();
    let wanted = auth::requested_name(message).unwrap_or_default();
    let is_own = match method {
        Method::UserGet => wanted == login.name(),
        Method::RoleGet => login.user(users).is_some_and(|user| user.has_role(wanted)),
        _ => false,
    };
    login.check(users, |user| match change {
        _ if is_own => Ok(()),
        None => acl::check_users(user),
        Some(change) => acl::check_users(user).and(acl::check_request(user, change)),
    })
}
