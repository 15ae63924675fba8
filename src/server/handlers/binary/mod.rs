//! A client that speaks the binary protocol. Its requests take effect in the order in which they came,
//! and are answered in any order, by their ids.

use super::change_streams::ChangeStream;
use super::context::{Context, Question};
use super::requests::ReplyTo;
use super::unauthenticated::UNAUTHENTICATED_REQUEST_BYTES_MAX;
use super::users::{Login, LoginError, NotAllowed, USERS_IN_DOUBT};
use crate::admission::memory::{Charge, Total};
use crate::admission::{Owed, Pause, Step};
use raftkv_kv::redis::flush_all;
use raftkv_kv::{
    Answer, Command, EntryKind, FLOOR_LEVEL, Failure, FailureCode, LEVEL_12, Opcode, Request,
    WriteOp,
};
use raftkv_node::{BINARY_CLIENT, Node, RequestKind, Routing, Sequence};
use raftkv_protocol::acl::{self, Credentials};
use raftkv_protocol::binary::client::{self, ReplyBody, ReplyFrame, RequestBody, RequestFrame};
use raftkv_protocol::binary::client_frame_bytes_max;
use raftkv_protocol::binary::frame::{self, FrameStep, Skip};

#[derive(Debug)]
pub struct BinaryClient {
    sequence: Sequence,
    /// The next request has to wait for the unanswered ones.
    pub is_blocked: bool,
    /// Requests without an answer, and their bytes with those of the expected answers.
    pub owed: Owed,
    /// A connection has at most one change stream.
    pub stream: Option<ChangeStream>,
    /// What is kept for the stream.
    pub kept: Charge,
    pub login: Login,
    /// The rest of a frame that is too long.
    skip: Option<Skip>,
    /// The version of the protocol that the client speaks.
    protocol: u16,
}

impl BinaryClient {
    /// `all_kept`: bytes that are kept for all clients.
    pub fn new(all_kept: &Total, login: Login, protocol: u16) -> Self {
        let owed = Owed::default();
        BinaryClient {
            sequence: Sequence::default(),
            is_blocked: false,
            owed,
            stream: None,
            kept: Charge::new(all_kept),
            login,
            skip: None,
            protocol,
        }
    }

    /// The node has answered a request that had these bytes under way.
    pub fn answered(&mut self, bytes: usize) {
        self.owed.answers -= 1;
        self.owed.bytes -= bytes;
        self.sequence.answered();
        self.is_blocked &= !self.sequence.is_empty();
    }

    pub fn owed(&self) -> Owed {
        self.owed
    }

    pub fn kept_bytes(&self) -> usize {
        self.kept.bytes()
    }
}

impl BinaryClient {
    /// Takes in the next frame of a binary client.
    pub fn receive(&mut self, context: &mut Context<'_>) -> Step {
        if let Some(skip) = &mut self.skip {
            let skipped = skip.advance(context.unread.len());
            let is_done = skip.is_done();
            context.consume(skipped);
            if !is_done {
                return Err(Pause::NeedMore);
            }
            self.skip = None;
        }
        if context.is_full(self.owed) {
            return Err(Pause::Stalled);
        }
        if context.holds_too_much_for(&self.login, 0) && self.owed.answers == 0 {
            return Err(Pause::CloseAfterFlush);
        }
        let mut bytes_max = client_frame_bytes_max(&context.config.limits);
        if context.limits_request_of(&self.login) {
            bytes_max = UNAUTHENTICATED_REQUEST_BYTES_MAX;
        }
        let (request, consumed) = match frame::next_frame(context.unread, bytes_max) {
            Ok(FrameStep::NeedMore { .. }) => return Err(Pause::NeedMore),
            Ok(FrameStep::Frame { payload, consumed }) => (RequestFrame::decode(payload), consumed),
            Ok(FrameStep::Oversized { head, payload_bytes, skip }) => {
                self.skip = Some(skip);
                let failure = if context.is_unauthenticated(&self.login) {
                    self.failure_of(&NotAllowed::NotLoggedIn)
                } else {
                    raftkv_protocol::binary::frame_too_large(&context.config.limits, payload_bytes)
                };
                return match client::request_id(head) {
                    Some(id) => reply_failed(context, id, failure),
                    None => Err(Pause::Close(failure.message)),
                };
            }
            Err(error) => return Err(Pause::Close(error.to_string())),
        };
        let kind = match &request {
            Ok(RequestFrame { body: RequestBody::Ask(request), .. }) => RequestKind::of(request),
            _ => RequestKind::Alone,
        };
        self.is_blocked = self.sequence.must_wait(kind, context.node.term_in_charge());
        if self.is_blocked {
            return Err(Pause::Stalled);
        }
        let mut allowed = Ok(());
        if let Ok(RequestFrame { body, .. }) = &request {
            allowed = check_body(context, &mut self.login, body);
            if matches!(allowed, Err(NotAllowed::Denied(_))) || is_refused_login(context, body) {
                context.await_users()?;
            }
        }
        context.consume(consumed);
        context.shared.counts.requests += 1;
        match request {
            Ok(RequestFrame { id, body }) => self.dispatch(context, id, body, allowed),
            Err(bad) => match bad.id {
                Some(id) => {
                    let (code, message) = (FailureCode::Malformed, bad.malformed.to_string());
                    reply_failed(context, id, Failure { code, message, leader: None })
                }
                None => Err(Pause::Close(bad.malformed.to_string())),
            },
        }
    }

    fn failure_of(&self, refused: &NotAllowed) -> Failure {
        let message = format!("{}; nothing was done", refused.error(self.login.name()));
        Failure { code: FailureCode::NotPossible, message, leader: None }
    }

    fn dispatch(
        &mut self,
        context: &mut Context<'_>,
        id: u64,
        body: RequestBody,
        allowed: Result<(), NotAllowed>,
    ) -> Step {
        if let RequestBody::LogIn { user, password } = &body {
            return self.log_in_binary(
                context,
                id,
                &Credentials::new(Some(user.as_bytes()), password),
            );
        }
        if let Err(refused) = allowed {
            if let NotAllowed::Denied(denial) = &refused {
                context.note_denial(self.login.name(), None, denial, "toplevel");
            }
            return reply_failed(context, id, self.failure_of(&refused));
        }
        if let RequestBody::Ask(request) = &body {
            context.audit(self.login.name(), || acl::audited_request(request));
        }
        match body {
            // ACL rules are checked by the words of these, which only the Redis protocol has.
            RequestBody::Ask(request) if request.is_only_for_nodes() => {
                let message = "only a node may send this request; nothing was done".to_owned();
                reply_failed(
                    context,
                    id,
                    Failure { code: FailureCode::Malformed, message, leader: None },
                )
            }
            RequestBody::Ask(_) if context.admission.is_late() => {
                let answer = context.admission.refuse_late();
                reply(context, id, ReplyBody::Answer(answer))
            }
            RequestBody::Ask(mut request) => {
                if let Err(failure) = check_protocol(self.protocol, &request, context.node) {
                    return reply_failed(context, id, failure);
                }
                widen_flush(&mut request);
                let (address, now) = (context.remote.ip(), context.now);
                if let Some(answer) = context.admission.refuse_session(&request, address, now) {
                    return reply(context, id, ReplyBody::Answer(answer));
                }
                self.submit(context, id, request);
                Ok(())
            }
            RequestBody::Status => {
                let reply = context.answer_about(&Question::Status(id), None);
                context.out.extend_from_slice(&reply);
                Ok(())
            }
            RequestBody::Changes { prefix, from } => {
                self.stream_to_binary(context, id, prefix, from)
            }
            RequestBody::LogIn { .. } => unreachable!("it was just looked at"),
        }
    }

    fn submit(&mut self, context: &mut Context<'_>, id: u64, request: Request) {
        let kind = RequestKind::of(&request);
        // A leader in charge forwards nothing. The routing only names the write that the read follows.
        let routing = match kind == RequestKind::Read && context.node.term_in_charge().is_some() {
            true => self.sequence.routing(BINARY_CLIENT),
            false => Routing::Redirect,
        };
        let BinaryClient { sequence, login, owed, .. } = self;
        let recipient = context.recipient(ReplyTo::Request(id));
        owed.answers += 1;
        owed.bytes += context.submit_in(sequence, kind, login, recipient, request.into(), routing);
    }

    fn log_in_binary(&mut self, context: &mut Context<'_>, id: u64, wanted: &Credentials) -> Step {
        let Err(error) = self.login.log_in(context.node.users(), wanted) else {
            return reply(context, id, ReplyBody::LoggedIn);
        };
        if error == LoginError::WrongPassword {
            context.note_wrong_password(wanted.name.as_deref().unwrap_or_default(), None);
        }
        let (code, message) = if context.may_lack_password(wanted) {
            (FailureCode::Overloaded, context.refusal_of_login(USERS_IN_DOUBT).to_owned())
        } else {
            (FailureCode::NotPossible, format!("{}; nothing was done", error.text()))
        };
        reply_failed(context, id, Failure { code, message, leader: None })
    }
}

/// A backup has the formats of the cluster's level, which the client must know. A `cltraft` from before
/// version 12 would restore by rules that no longer hold.
fn check_protocol(protocol: u16, request: &Request, node: &Node) -> Result<(), Failure> {
    let (needed, what) = match request {
        Request::Backup(_) => (node.level().max(FLOOR_LEVEL), "a backup"),
        Request::Write { command } if EntryKind::of(command) == EntryKind::Load => {
            (LEVEL_12, "a restore or an import")
        }
        _ => return Ok(()),
    };
    if protocol >= needed {
        return Ok(());
    }
    let message = format!(
        "{what} needs protocol version {needed}, and this client speaks {protocol}: upgrade cltraft; \
         nothing was done"
    );
    Err(Failure { code: FailureCode::NotPossible, message, leader: None })
}

/// These clients know no databases, and their flush promises to remove all keys.
fn widen_flush(request: &mut Request) {
    if let Request::Write { command } = request
        && Opcode::of(command) == Some(Opcode::Flush)
        && let Ok(Command::Write { request, op: WriteOp::Flush }) = Command::decode(command)
    {
        *command = Command::Write { request, op: flush_all() }.to_bytes().into();
    }
}

fn is_refused_login(context: &Context<'_>, body: &RequestBody) -> bool {
    let RequestBody::LogIn { user, password } = body else { return false };
    let wanted = Credentials::new(Some(user.as_bytes()), password);
    Login::of_password(context.node.users(), &wanted).is_err()
}

/// Whether its user may do that. It has the same rules as the text command that does the same.
fn check_body(
    context: &Context<'_>,
    login: &mut Login,
    body: &RequestBody,
) -> Result<(), NotAllowed> {
    let users = context.node.users();
    login.check(users, |user| match body {
        // With this, a client whose long write is late asks who leads.
        RequestBody::Ask(request) if request.is_barrier() => Ok(()),
        RequestBody::Ask(request) => acl::admit_request(user, request),
        RequestBody::Status => acl::check_status(user),
        RequestBody::Changes { prefix, .. } => acl::check_changes(user, prefix),
        RequestBody::LogIn { .. } => Ok(()),
    })
}

fn reply_failed(context: &mut Context<'_>, id: u64, failure: Failure) -> Step {
    reply(context, id, ReplyBody::Answer(Answer::Failed(failure)))
}

/// An answer that does not need the node.
fn reply(context: &mut Context<'_>, id: u64, body: ReplyBody) -> Step {
    frame::put_frame(context.out, |out| ReplyFrame { id, body }.encode(out));
    Ok(())
}
