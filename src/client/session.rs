//! Carries out each write once, however many attempts it takes. This client has a session in the
//! cluster, and each write has a number in it.

use super::call::Attempts;
use super::{Client, ClientError, ErrorCause, Written};
use raftkv_kv::{
    Answer, AuthAction, AuthChange, Command, Outcome, Refusal, Request, RequestId, TimedOp,
    UserRole, UsersChange, WriteOp,
};
use raftkv_raft::Index;

/// The most sessions opened for one write. The cluster forgets a session only after many others were
/// opened. So a second loss in a row means that there are more clients than sessions.
const SESSIONS_PER_WRITE_MAX: usize = 3;

/// A session of the cluster, and the number that the next write gets.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClientSession {
    id: u64,
    next_sequence: u64,
    /// The cluster that the session belongs to. Another one may give the same id to another client.
    founded: Option<u64>,
}

impl Client {
    /// Writes exactly once, however many attempts it takes.
    pub(super) fn write(&mut self, op: WriteOp<'_>) -> Result<Written, ClientError> {
        let mut call = Attempts::write(self.config.total_timeout);
        for _ in 0..SESSIONS_PER_WRITE_MAX {
            let id = self.next_request_id(&call)?;
            call.founded = self.session.and_then(|session| session.founded);
            let command = Command::Write { request: Some(id), op }.to_bytes();
            let answer = self.ask(Request::Write { command: command.into() }, &mut call)?;
            match answer {
                Answer::Written { outcome: Outcome::Refused(Refusal::UnknownSession), .. } => {
                    self.session = None;
                    if call.may_be_done {
                        return Err(self.give_up(ErrorCause::SessionLost, true));
                    }
                }
                Answer::Written { outcome: Outcome::Refused(refusal), .. } => {
                    // With one request at a time, no other can overtake it. So a stale sequence cannot
                    // be explained, and the outcome is unknown.
                    let riddle =
                        matches!(refusal, Refusal::StaleSequence | Refusal::AnswerForgotten);
                    return Err(self.give_up(ErrorCause::Refused(refusal), riddle));
                }
                Answer::Written { outcome, index, leader } if outcome_fits(op, &outcome) => {
                    return Ok(Written { outcome, index, leader });
                }
                other => return Err(self.nonsense(&other, true)),
            }
        }
        Err(self.give_up(ErrorCause::SessionsCrowded, false))
    }

    /// Makes a user, or changes it. The rules stand in one line, and begin with `reset`: so a second
    /// attempt does no harm.
    pub fn set_user(&mut self, name: &str, rules: &[u8]) -> Result<Index, ClientError> {
        let rules = [b"reset ", rules].concat();
        self.change_users(UsersChange::Set { name, rules: &rules })
    }

    /// Makes a role, or replaces it.
    pub fn set_role(&mut self, name: &str, role: &UserRole) -> Result<Index, ClientError> {
        let (action, value) = (AuthAction::SetRole, role.as_bytes());
        self.change_users(UsersChange::Auth(AuthChange { action, name, value }))
    }

    fn change_users(&mut self, change: UsersChange<'_>) -> Result<Index, ClientError> {
        let command = Command::Users(change).to_bytes();
        let mut call = Attempts::write(self.config.total_timeout);
        match self.ask(Request::Write { command: command.into() }, &mut call)? {
            Answer::Written { outcome: Outcome::Put, index, .. } => Ok(index),
            Answer::Written { outcome: Outcome::Refused(refusal), .. } => {
                Err(self.give_up(ErrorCause::Refused(refusal), false))
            }
            other => Err(self.nonsense(&other, true)),
        }
    }

    /// The id of the next write. Opens a session if there is none.
    fn next_request_id(&mut self, call: &Attempts) -> Result<RequestId, ClientError> {
        let session = match self.session {
            Some(session) => session,
            None => {
                let id = self.open_session(call)?;
                ClientSession { id, next_sequence: 1, founded: self.founded }
            }
        };
        let next = ClientSession { next_sequence: session.next_sequence + 1, ..session };
        self.session = Some(next);
        Ok(RequestId { session: session.id, sequence: session.next_sequence })
    }

    fn open_session(&mut self, write: &Attempts) -> Result<u64, ClientError> {
        let command = Command::OpenSession.to_bytes();
        let mut call = Attempts::for_session(write);
        match self.ask(Request::Write { command: command.into() }, &mut call)? {
            Answer::Written { outcome: Outcome::SessionOpened { session }, .. } if session != 0 => {
                Ok(session)
            }
            other => Err(self.nonsense(&other, false)),
        }
    }
}

fn outcome_fits(op: WriteOp<'_>, outcome: &Outcome) -> bool {
    matches!(
        (op, outcome),
        (WriteOp::Put { .. }, Outcome::Put)
            | (WriteOp::Delete { .. }, Outcome::Deleted(_))
            | (WriteOp::CompareAndSet { .. }, Outcome::Swapped(_))
            | (WriteOp::Increment { .. }, Outcome::Counter(_))
            | (WriteOp::Set { .. } | WriteOp::Remove { .. }, Outcome::Changed { .. })
            | (WriteOp::PutMany { .. }, Outcome::Put)
            | (WriteOp::DeleteMany { .. } | WriteOp::Append { .. }, Outcome::Counter(_))
            | (WriteOp::Flush, Outcome::Put)
            | (
                WriteOp::Timed { op: TimedOp::Set { .. } | TimedOp::Expire { .. }, .. },
                Outcome::Changed { .. }
            )
            | (WriteOp::Timed { op: TimedOp::Transaction(_), .. }, Outcome::Transaction(_))
    )
}
