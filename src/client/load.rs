//! The entries of a restore or an import ([`raftkv_kv::Load`]).

use super::call::Attempts;
use super::{Client, ClientError, ErrorCause};
use raftkv_kv::redis::{Db, Reading, Sees};
use raftkv_kv::{
    Answer, Found, Limits, Outcome, ReadOp, Request, STEP_ANSWER_BYTES, StepOutcome, Steps,
    TimedOp, Transaction, WatchedBuffer, WriteOp,
};
use raftkv_raft::Index;
use std::rc::Rc;

/// What has become of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum Loaded {
    Accepted,
    Refused,
    /// It was refused, but an earlier attempt may have been accepted.
    RefusedAgain,
}

impl Client {
    #[doc(hidden)]
    pub fn load(&mut self, command: Vec<u8>) -> Result<Loaded, ClientError> {
        let mut call = Attempts::write(self.config.total_timeout);
        match self.ask(Request::Write { command: command.into() }, &mut call)? {
            Answer::Written { outcome: Outcome::Swapped(is_accepted), .. } => {
                Ok(match (is_accepted, call.may_be_done) {
                    (true, _) => Loaded::Accepted,
                    (false, false) => Loaded::Refused,
                    (false, true) => Loaded::RefusedAgain,
                })
            }
            Answer::Written { outcome: Outcome::Refused(refusal), .. } => {
                Err(self.give_up(ErrorCause::Refused(refusal), false))
            }
            other => Err(self.nonsense(&other, true)),
        }
    }

    /// See [`Sees::Digests`]. A key that does not exist has 0.
    #[doc(hidden)]
    pub fn digests_of(&mut self, db: Db, keys: Vec<Rc<[u8]>>) -> Result<Vec<u64>, ClientError> {
        let count = keys.len();
        let read = ReadOp::in_database(db, Reading::Typed(ReadOp::Versions(keys), Sees::Digests));
        match self.read(Request::Read(read))? {
            Answer::Found { found: Found::Versions(found), .. } if found.len() == count => {
                Ok(found)
            }
            other => Err(self.nonsense(&other, false)),
        }
    }

    /// Executes steps whose outcomes have no values, in one entry. Also returns the index of that entry.
    #[doc(hidden)]
    pub fn transact(&mut self, steps: Steps<'_>) -> Result<(Vec<StepOutcome>, Index), ClientError> {
        let (none, answer_bytes_max) =
            (WatchedBuffer::default(), (steps.count() * STEP_ANSWER_BYTES) as u32);
        let transaction =
            Transaction { watched: none.watched(), answer_bytes_max, steps, reply: None };
        let written =
            self.write(WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) })?;
        match written.outcome {
            Outcome::Transaction(Some(all)) if all.len() == steps.count() => {
                Ok((all, written.index))
            }
            outcome => {
                let (index, leader) = (written.index, written.leader);
                Err(self.nonsense(&Answer::Written { outcome, index, leader }, true))
            }
        }
    }

    /// Changes functions or queues. Returns why it was refused, if it was. It may be sent again, so it
    /// has to be idempotent.
    #[doc(hidden)]
    pub fn change_state(&mut self, command: Vec<u8>) -> Result<Option<String>, ClientError> {
        self.count_changes(command).map(Result::err)
    }

    /// Like [`Client::change_state`], and returns the number in the reply, or 0.
    #[doc(hidden)]
    pub fn count_changes(&mut self, command: Vec<u8>) -> Result<Result<i64, String>, ClientError> {
        let mut call = Attempts::write(self.config.total_timeout);
        let mut answer = self.ask(Request::Write { command: command.into() }, &mut call)?;
        let Some((reply, _)) = answer.take_reply() else {
            return Err(self.nonsense(&answer, true));
        };
        let reply = reply.trim_ascii_end();
        Ok(match reply.strip_prefix(b"-ERR ").or_else(|| reply.strip_prefix(b"-")) {
            Some(error) => Err(error.escape_ascii().to_string()),
            None => Ok(reply.strip_prefix(b":").and_then(raftkv_kv::parse_integer).unwrap_or(0)),
        })
    }

    /// What the leader has announced, just after it has answered.
    #[doc(hidden)]
    pub fn leader_limits(&self) -> Limits {
        let connection = self.route.leader().and_then(|leader| self.connections.get(leader));
        connection.map_or_else(Limits::default, |connection| connection.limits)
    }

    /// The random id of the cluster that has answered last.
    #[doc(hidden)]
    pub fn founded_as(&self) -> Option<u64> {
        self.founded
    }
}
