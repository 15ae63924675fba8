//! Messages of calls to requests for the node.

use super::answers::answer_of;
use super::locks::{end_or_change, read_leader};
use super::long_answers::Wanted;
use super::{CallId, DispatchResult, Dispatched, EtcdClient, responder};
use crate::handlers::context::Context;
use crate::handlers::counts::ClientCounts;
use crate::handlers::requests::ReplyTo;
use crate::handlers::users::denials::Asker;
use crate::handlers::users::{Access, Login, LoginError, NotAllowed};
use raftkv_kv::etcd::Profile;
use raftkv_kv::{
    Command, EndedLeases, EtcdTxn, Found, LEASE_TTL_MS_MAX, LeaseChange, LeaseRequest, ReadOp,
    Request, SHORT_ANSWER_BYTES_MAX, Store, User, etcd as store,
};
use raftkv_node::{Node, Routing};
use raftkv_protocol::acl::{self, Credentials, Denial};
use raftkv_protocol::etcd::requests::{
    CompactRequest, LeaseGrant, LeaseTimeToLive, requested_bytes, requested_number,
};
use raftkv_protocol::etcd::{self, Code, Method, RpcStatus, status_of};
use raftkv_raft::Index;

/// Milliseconds of a second: etcd counts the time to live of leases in seconds.
const MS_PER_SECOND: u64 = 1000;

impl EtcdClient {
    /// Who makes a call, if it says so: by a token, or by name and password.
    pub(super) fn caller(
        context: &mut Context<'_>,
        token: Option<&str>,
        credentials: Option<&Credentials>,
    ) -> Result<Option<Login>, RpcStatus> {
        Self::find_caller(context.node, token, credentials).map_err(|error| {
            if context.await_users().is_err() {
                return RpcStatus::NOT_DONE;
            }
            let Some(wanted) = credentials else { return RpcStatus::INVALID_TOKEN };
            if error == LoginError::WrongPassword {
                context.note_wrong_password(wanted.name.as_deref().unwrap_or_default(), None);
            }
            if context.may_lack_password(wanted) {
                RpcStatus::NOT_DONE
            } else {
                RpcStatus::AUTH_FAILED
            }
        })
    }

    /// Like `caller`, but a refusal has no effects.
    pub(super) fn find_caller(
        node: &Node,
        token: Option<&str>,
        credentials: Option<&Credentials>,
    ) -> Result<Option<Login>, LoginError> {
        if let Some(wanted) = credentials {
            return Login::of_password(node.users(), wanted).map(Some);
        }
        match token.map(|token| Login::of_token(token, node)) {
            Some(None) if !node.users().are_open() => Err(LoginError::WrongPassword),
            login => Ok(login.flatten()),
        }
    }

    /// Takes in a whole message.
    pub(super) fn dispatch(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        message: &[u8],
    ) -> DispatchResult {
        let Some(call) = self.calls.get(&id) else { return Ok(Dispatched::Waits) };
        let method = call.method;
        match method {
            Method::Range => self.dispatch_range(context, id, message),
            Method::RangeStream => self.dispatch_range_stream(context, id, message),
            Method::Put => self.dispatch_txn(context, id, &etcd::txn_of_put(message)),
            Method::DeleteRange => self.dispatch_txn(context, id, &etcd::txn_of_delete(message)),
            Method::Txn => self.dispatch_txn(context, id, message),
            Method::Compact => {
                let revision = CompactRequest::read(message)?.revision.max(0) as u64;
                self.ask_to_write(context, id, revision, Command::Compact { revision })
            }
            Method::Watch => self.dispatch_watch(context, id, message),
            Method::Lock | Method::Campaign | Method::Observe => {
                if method != Method::Observe {
                    let name = requested_bytes(message)?;
                    self.check_user(context, id, |user, _| acl::check_lock(user, name))?;
                }
                self.dispatch_wait(context, id, method, message)
            }
            Method::Unlock => self.dispatch_txn(context, id, &end_or_change(method, message)?),
            Method::Resign | Method::Proclaim => {
                self.ask_leader_change(context, id, &end_or_change(method, message)?)
            }
            Method::Leader => self.ask_node(context, id, 0, read_leader(requested_bytes(message)?)),
            Method::LeaseGrant
            | Method::LeaseRevoke
            | Method::LeaseKeepAlive
            | Method::LeaseTimeToLive
            | Method::LeaseLeases => self.dispatch_lease(context, id, method, message),
            _ if method.is_about_users() => self.dispatch_later(context, id, message),
            _ => self.maintain(context, id, method, message),
        }
    }

    fn dispatch_range(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        message: &[u8],
    ) -> DispatchResult {
        store::check_range(message).map_err(status_of)?;
        let (profile, request) =
            (Profile::of_range(message), Request::Read(ReadOp::Etcd(message.into())));
        // The leader can answer for one key while this node is far behind. But a long value is sent as
        // the client reads it, so that slow readers take no memory and are not disconnected.
        let store = context.node.machine().store();
        let is_long = store::touched_by_range(message)
            .and_then(|touch| store.value_bytes(touch.key))
            .is_some_and(|bytes| bytes > SHORT_ANSWER_BYTES_MAX);
        if profile.is_linearizable && !profile.searches && !is_long {
            return self.ask_when_read(context, id, request);
        }
        self.read_here(context, id, request, profile)
    }

    fn dispatch_range_stream(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        message: &[u8],
    ) -> DispatchResult {
        store::check_range(message).map_err(status_of)?;
        if let Some(option) = store::unstreamable_option(message) {
            let message = format!("RangeStream does not support {option}").into();
            return Err(RpcStatus { code: Code::Unimplemented, message });
        }
        let request = Request::Read(ReadOp::Etcd(message.into()));
        self.read_here(context, id, request, Profile::of_range(message))
    }

    fn read_here(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        request: Request,
        profile: Profile,
    ) -> DispatchResult {
        context
            .config
            .limits
            .check(&request)
            .map_err(|failure| etcd::status_of_failure(&failure))?;
        let is_local = profile.lists_keys && !profile.is_linearizable && !has_told_more(context);
        self.read_long(context, id, request, is_local)
    }

    fn dispatch_txn(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        txn: &[u8],
    ) -> DispatchResult {
        let profile = Profile::of_txn(txn);
        if !profile.writes {
            return self.read_here(context, id, request_of_txn(context, txn)?, profile);
        }
        check_txn(context, txn)?;
        let mut tag = 0;
        if profile.lists_keys {
            let awaited;
            (tag, awaited) = context.node.await_reply();
            self.expect_long(context, id, Wanted::Written(awaited));
        }
        let store = context.node.machine().store();
        let searching = profile.searches.then(|| EtcdTxn::with_oldest_readable(txn, store));
        let command = EtcdTxn::unlimited_bytes(searching.as_deref().unwrap_or(txn), tag).into();
        self.ask_when_read(context, id, Request::Write { command })
    }

    fn ask_leader_change(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        txn: &[u8],
    ) -> DispatchResult {
        let request = request_of_txn(context, txn)?;
        self.check_user(context, id, |user, _| acl::check_leader_change(user, txn))?;
        context.audit(self.login_of(id).name(), || acl::audited_request(&request));
        self.submit(context, id, 0, request)
    }

    fn dispatch_lease(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        method: Method,
        message: &[u8],
    ) -> DispatchResult {
        let lease = requested_number(message)?;
        match method {
            Method::LeaseGrant => {
                let LeaseGrant { ttl, id: lease } = LeaseGrant::read(message)?;
                let ttl = ttl.max(1) as u64;
                let ttl_ms = ttl.saturating_mul(MS_PER_SECOND);
                if ttl_ms > LEASE_TTL_MS_MAX {
                    return Err(RpcStatus::LEASE_TTL_TOO_LARGE);
                }
                let grant = Command::Lease(LeaseChange::Grant { id: lease as u64, ttl_ms });
                self.ask_to_write(context, id, ttl, grant)
            }
            Method::LeaseRevoke => {
                let ended = EndedLeases::to_bytes([(lease, 0)]);
                let end = Command::Lease(LeaseChange::End(EndedLeases::new(&ended)));
                self.ask_to_write(context, id, lease, end)
            }
            // No lease has this id, and a leader takes it for a malformed request.
            Method::LeaseKeepAlive | Method::LeaseTimeToLive if lease == 0 => {
                let is_renewal = method == Method::LeaseKeepAlive;
                let found = if is_renewal { Found::Renewed(vec![0]) } else { Found::Lease(None) };
                let answer = raftkv_kv::Answer::Found { found, index: 0, leader: 0 };
                answer_of(method, 0, answer, context.node, &self.urls).map(Dispatched::Answered)
            }
            _ => {
                let request = match method {
                    Method::LeaseKeepAlive => LeaseRequest::KeepAlive { ids: vec![lease] },
                    Method::LeaseLeases => LeaseRequest::List,
                    _ => {
                        let with_keys = LeaseTimeToLive::read(message)?.keys;
                        LeaseRequest::Find { id: lease, with_keys }
                    }
                };
                self.ask_node(context, id, lease, Request::Lease(request))
            }
        }
    }

    pub(super) fn ask_to_write(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        about: u64,
        command: Command<'_>,
    ) -> DispatchResult {
        self.ask_node(context, id, about, Request::Write { command: command.to_bytes().into() })
    }

    /// Passes a request on to the node. `about`: what its answer does not say, but its client wants to
    /// hear.
    pub(super) fn ask_node(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        about: u64,
        request: Request,
    ) -> DispatchResult {
        self.may(context, id, &request)?;
        self.submit(context, id, about, request)
    }

    /// Like `ask_node`, but for a request that needs no permission.
    pub(super) fn submit(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        about: u64,
        request: Request,
    ) -> DispatchResult {
        let routing = Routing::Forward { client: self.number, after: 0 };
        let (login, recipient) = (self.login_of(id), context.recipient(ReplyTo::Call(id, about)));
        let bytes =
            context.shared.requests.submit(context.node, login, recipient, request, routing);
        self.owed.bytes += bytes;
        self.owed.answers += 1;
        if let Some(call) = self.calls.get_mut(&id) {
            call.asked += 1;
        }
        Ok(Dispatched::Waits)
    }

    /// Whether the user of this call may do that.
    pub(super) fn may(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        request: &Request,
    ) -> Result<(), RpcStatus> {
        self.check_user(context, id, |user, _| acl::admit_request(user, request))?;
        context.audit(self.login_of(id).name(), || acl::audited_request(request));
        Ok(())
    }

    /// Refuses a call whose user does not pass this check. If that begins a barrier, the message is
    /// [parked](super::parked) instead, and its client never sees the error.
    pub(super) fn check_user(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        check: impl Fn(&User, &Store) -> Result<(), Denial>,
    ) -> Result<(), RpcStatus> {
        let (machine, login) = (context.node.machine(), self.login_of(id));
        let checked = login.check(context.node.users(), |user| check(user, machine.store()));
        if matches!(checked, Err(NotAllowed::Denied(_))) && context.await_users().is_err() {
            return Err(RpcStatus::NOT_DONE);
        }
        checked.map_err(|refused| {
            let user = login.name();
            let asker = Asker { user, client: None, remote: context.remote, at: context.now };
            refuse(asker, refused, &mut context.shared.access, &mut context.shared.counts)
        })
    }
}

impl Context<'_> {
    /// The newest revision that this node knows of. The leader's answers may be ahead of its state.
    pub(super) fn newest_revision(&self) -> Index {
        self.node.machine().store().revision().max(self.shared.etcd.told_revision)
    }

    /// The beginning of an answer that says nothing but the revision.
    pub(super) fn header_only(&self) -> Vec<u8> {
        let mut message = Vec::new();
        etcd::put_header(&mut message, &responder(self.node), self.newest_revision());
        message
    }
}

fn request_of_txn(context: &Context<'_>, txn: &[u8]) -> Result<Request, RpcStatus> {
    check_txn(context, txn)?;
    let bytes_max = context.config.modest_limits().answer_bytes_max() as u32;
    Ok(Request::Write { command: Command::txn_bytes(txn, bytes_max).into() })
}

/// The node has the higher limits of Redis's clients, so those of etcd's are checked here.
fn check_txn(context: &Context<'_>, txn: &[u8]) -> Result<(), RpcStatus> {
    store::check_txn(txn).map_err(status_of)?;
    let limits = context.config.modest_limits();
    if txn.len() <= limits.key_bytes_max.min(limits.value_bytes_max) as usize {
        return Ok(());
    }
    let command = Command::Txn(EtcdTxn { answer_bytes_max: 0, request: txn });
    limits.check_lengths(&command, txn.len()).map_err(|failure| etcd::status_of_failure(&failure))
}

/// Whether clients have heard here of something that this node applies a moment later. Without a
/// leader, it may take long.
fn has_told_more(context: &Context<'_>) -> bool {
    let store = context.node.machine().store();
    let is_behind = context.newest_revision() > store.revision()
        || context.shared.etcd.watches.compacted > store.compact_revision();
    is_behind && context.node.raft().leader().is_some()
}

pub(super) fn refuse(
    asker: Asker<'_>,
    refused: NotAllowed,
    access: &mut Access,
    counts: &mut ClientCounts,
) -> RpcStatus {
    match refused {
        NotAllowed::NotLoggedIn => RpcStatus::NO_USER,
        NotAllowed::Denied(denial) => {
            access.note_denial(asker, &denial, "toplevel", counts);
            RpcStatus::PERMISSION_DENIED
        }
    }
}

impl EtcdClient {
    pub(super) fn login_of(&mut self, id: CallId) -> &mut Login {
        let named = self.calls.get_mut(&id).and_then(|call| call.login.as_mut());
        named.unwrap_or(&mut self.login)
    }
}
