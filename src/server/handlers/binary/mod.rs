//! A client that speaks the binary protocol. Its requests are answered in any order, by their ids.

mod older_backup;

use super::change_streams::ChangeStream;
use super::context::{Context, Question};
use super::requests::ReplyTo;
use super::users::{Login, NotAllowed, WRONG_PASSWORD};
use crate::kv::{Answer, Failure, FailureCode, Request};
use crate::node::Routing;
use crate::protocol::acl::{self, Credentials};
use crate::protocol::binary::client::{self, ReplyBody, ReplyFrame, RequestBody, RequestFrame};
use crate::protocol::binary::client_frame_bytes_max;
use crate::protocol::binary::frame::{self, FrameStep, Skip};
use crate::server::admission::memory::{Charge, Total};
use crate::server::admission::{Owed, Pause, Step};
use older_backup::OlderBackup;

#[derive(Debug)]
pub struct BinaryClient {
    /// Requests without an answer, and their bytes with those of the expected answers.
    pub owed: Owed,
    /// A connection has at most one change stream.
    pub stream: Option<ChangeStream>,
    /// What is kept for the stream.
    pub kept: Charge,
    pub login: Login,
    /// The rest of a frame that is too long.
    skip: Option<Skip>,
    /// Only for a client of an older release.
    older_backup: Option<OlderBackup>,
}

impl BinaryClient {
    /// `all_kept`: bytes that are kept for all clients.
    /// `protocol`: the version that the client speaks.
    pub fn new(all_kept: &Total, login: Login, protocol: u16) -> Self {
        let older_backup = OlderBackup::for_client(protocol, all_kept);
        let owed = Owed::default();
        BinaryClient {
            owed,
            stream: None,
            kept: Charge::new(all_kept),
            login,
            skip: None,
            older_backup,
        }
    }

    /// An answer of the node in a form that this client can read.
    pub fn as_understood(&mut self, answer: Answer) -> Answer {
        match &mut self.older_backup {
            Some(backup) => backup.answer(answer),
            None => answer,
        }
    }

    pub fn owed(&self) -> Owed {
        self.owed
    }

    pub fn kept_bytes(&self) -> usize {
        self.kept.bytes() + self.older_backup.as_ref().map_or(0, OlderBackup::held_bytes)
    }
}

impl Context<'_> {
    /// Takes in the next frame of a binary client.
    pub fn take_binary(&mut self, client: &mut BinaryClient) -> Step {
        if let Some(skip) = &mut client.skip {
            let skipped = skip.advance(self.unread.len());
            let is_done = skip.is_done();
            self.consume(skipped);
            if !is_done {
                return Err(Pause::NeedMore);
            }
            client.skip = None;
        }
        if self.is_full(client.owed) {
            return Err(Pause::Stalled);
        }
        let bytes_max = client_frame_bytes_max(&self.config.limits);
        let (request, consumed) = match frame::next_frame(self.unread, bytes_max) {
            Ok(FrameStep::NeedMore { .. }) => return Err(Pause::NeedMore),
            Ok(FrameStep::Frame { payload, consumed }) => (RequestFrame::decode(payload), consumed),
            Ok(FrameStep::Oversized { head, payload_bytes, skip }) => {
                client.skip = Some(skip);
                let failure = self.config.limits.frame_too_large(payload_bytes);
                return match client::request_id(head) {
                    Some(id) => self.reply_failed(id, failure),
                    None => Err(Pause::Close(failure.message)),
                };
            }
            Err(error) => return Err(Pause::Close(error.to_string())),
        };
        self.consume(consumed);
        self.shared.counts.requests += 1;
        match request {
            Ok(RequestFrame { id, body }) => self.take_request(client, id, body),
            Err(bad) => match bad.id {
                Some(id) => {
                    let (code, message) = (FailureCode::Malformed, bad.malformed.to_string());
                    self.reply_failed(id, Failure { code, message, leader: None })
                }
                None => Err(Pause::Close(bad.malformed.to_string())),
            },
        }
    }

    /// Whether its user may do that. It has the same rules as the text command that does the same.
    fn check_body(&self, login: &mut Login, body: &RequestBody) -> Result<(), NotAllowed> {
        let users = self.node.machine().users();
        login.check(users, |user| match body {
            RequestBody::Ask(request) => acl::admit_request(user, request),
            RequestBody::Status => acl::check_status(user),
            RequestBody::Changes { prefix, .. } => acl::check_changes(user, prefix),
            RequestBody::LogIn { .. } => Ok(()),
        })
    }

    fn take_request(&mut self, client: &mut BinaryClient, id: u64, body: RequestBody) -> Step {
        if let RequestBody::LogIn { user, password } = &body {
            return self.log_in_binary(
                client,
                id,
                &Credentials::new(Some(user.as_bytes()), password),
            );
        }
        if let Err(refused) = self.check_body(&mut client.login, &body) {
            if let NotAllowed::Denied(denial) = &refused {
                self.note_denial(client.login.name(), None, denial, "toplevel");
            }
            let message = format!("{}; nothing was done", refused.error(client.login.name()));
            let code = FailureCode::NotPossible;
            return self.reply_failed(id, Failure { code, message, leader: None });
        }
        if let RequestBody::Ask(request) = &body {
            self.audit(client.login.name(), || acl::audited_request(request));
        }
        match body {
            RequestBody::Ask(_) if self.admission.is_late() => {
                let answer = self.admission.refuse_late();
                self.reply(id, ReplyBody::Answer(answer))
            }
            RequestBody::Ask(mut request) => {
                if let (Request::Backup(step), Some(backup)) =
                    (&mut request, &mut client.older_backup)
                {
                    match backup.request(*step) {
                        Ok(converted) => *step = converted,
                        Err(answer) => return self.reply(id, ReplyBody::Answer(answer)),
                    }
                }
                let (address, now) = (self.remote.ip(), self.now);
                if let Some(answer) = self.admission.refuse_session(&request, address, now) {
                    return self.reply(id, ReplyBody::Answer(answer));
                }
                client.owed.answers += 1;
                let reply = ReplyTo::Request(id);
                client.owed.bytes += self.ask(&mut client.login, reply, request, Routing::Redirect);
                Ok(())
            }
            RequestBody::Status => {
                let reply = self.answer_about(&Question::Status(id), None);
                self.out.extend_from_slice(&reply);
                Ok(())
            }
            RequestBody::Changes { prefix, from } => {
                self.stream_to_binary(client, id, prefix, from)
            }
            RequestBody::LogIn { .. } => unreachable!("it was just looked at"),
        }
    }

    fn log_in_binary(&mut self, client: &mut BinaryClient, id: u64, wanted: &Credentials) -> Step {
        let Err(error) = client.login.log_in(self.node.machine().users(), wanted) else {
            return self.reply(id, ReplyBody::LoggedIn);
        };
        if error == WRONG_PASSWORD {
            self.note_wrong_password(wanted.name.as_deref().unwrap_or_default(), None);
        }
        let (code, message) = (FailureCode::NotPossible, format!("{error}; nothing was done"));
        self.reply_failed(id, Failure { code, message, leader: None })
    }

    fn reply_failed(&mut self, id: u64, failure: Failure) -> Step {
        self.reply(id, ReplyBody::Answer(Answer::Failed(failure)))
    }

    /// An answer that does not need the node.
    fn reply(&mut self, id: u64, body: ReplyBody) -> Step {
        frame::put_frame(self.out, |out| ReplyFrame { id, body }.encode(out));
        Ok(())
    }
}
