//! The requests that one blocking command makes while it waits, and what their answers mean.

use super::action::write_request;
use super::resp::{Version, put_null};
use super::{Call, Flag, Reply, answer_to_resp};
use raftkv_kv::collections::EntryId;
use raftkv_kv::redis::waiting::{Awaited, Source, Supply, Wait, XREAD_OR_IDS, is_null};
use raftkv_kv::redis::{Invocation, Row, row_named};
use raftkv_kv::{
    Answer, Blobs, Cause, Command, Failure, FailureCode, Limits, Outcome, ReadOp, Request,
    RequestId, StepBuffer, Store, TimedOp, Transaction, WatchedBuffer, WriteOp,
};
use raftkv_raft::Index;
use std::rc::Rc;
use std::time::Duration;

/// A client that waits with `CLAIM` looks for idle entries four times per idle time, within these
/// bounds.
const CLAIM_POLL_MS_MIN: u64 = 50;
const CLAIM_POLL_MS_MAX: u64 = 1000;

/// A blocking command outside a transaction.
#[derive(Debug)]
pub struct BlockingCommand {
    pub awaited: Rc<Awaited>,
    pub timeout: Option<Duration>,
    /// It asks again after this time, even if its keys have not changed.
    pub poll: Option<Duration>,
    session: Option<RequestId>,
    version: Version,
    /// The command as it is executed without waiting.
    request: Request,
}

/// A request for a waiting client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Try {
    /// The command as a linearizable read, which costs no log entry.
    Read,
    /// The command as a log entry.
    Pop,
    /// The command as it is parked in the node, which executes it when there is something.
    Park,
    /// An entry that only uses up the sequence number of a command that has timed out. So a delayed copy
    /// of an earlier attempt cannot take an element any more.
    Close,
}

/// What the answer to a [`Try`] means.
#[derive(Debug)]
pub enum Tried {
    Reply(Vec<u8>),
    Failed(Failure),
    /// There was nothing in the state with this index.
    Nothing(Index),
    /// There is something, and taking it needs a log entry.
    WouldWrite,
    /// It was certainly not done, and may succeed later.
    NotDone(Failure),
}

impl BlockingCommand {
    /// `request` is what the handler has made of the call. `None`: it never waits.
    #[inline]
    pub fn of(call: &Call<'_>, request: &Request) -> Option<Self> {
        let is_blocking = |call: &Call<'_>| call.row.has(Flag::Blocking);
        let may_wait = is_blocking(call) || call.wrapped().as_ref().is_some_and(is_blocking);
        if may_wait { Self::of_request(request) } else { None }
    }

    fn of_request(request: &Request) -> Option<Self> {
        let (db, invocation, session) = request.invocation()?;
        let wait @ Wait { timeout_ms, idle_ms_min, .. } = Wait::of(&invocation)?;
        let poll_ms = idle_ms_min.map(|ms| (ms / 4).clamp(CLAIM_POLL_MS_MIN, CLAIM_POLL_MS_MAX));
        Some(BlockingCommand {
            awaited: Rc::new(Awaited::new(db, &wait)),
            timeout: (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms)),
            poll: poll_ms.map(Duration::from_millis),
            session,
            version: invocation.version,
            request: request.clone(),
        })
    }

    fn invocation(&self) -> Invocation<'_> {
        self.request.invocation().expect("it was made of a command").1
    }

    /// The name and the arguments.
    pub fn words(&self) -> Vec<&[u8]> {
        Blobs::new(self.invocation().words).expect("they were decoded before").iter().collect()
    }

    /// The command as it is executed without waiting.
    pub fn as_request(&self) -> &Request {
        &self.request
    }

    pub fn is_in_session(&self) -> bool {
        self.session.is_some()
    }

    /// The request that gets its reply once there is something.
    pub fn taking(&self) -> Try {
        if self.request.is_write() { Try::Pop } else { Try::Read }
    }

    /// The request that is likely to end the wait, going by this state.
    pub fn promising_try(&self, store: &Store) -> Option<Try> {
        self.awaited.supply(store).map(|supply| match supply {
            Supply::Elements(_) => Try::Pop,
            Supply::Entries(_) | Supply::Error => Try::Read,
        })
    }

    pub fn request(&self, what: Try, limits: &Limits) -> Request {
        match what {
            Try::Park => self.request(self.taking(), limits),
            Try::Read if self.awaited.source == Source::Stream => {
                self.read_as(const { row_named(XREAD_OR_IDS) }, &self.words()[1..])
            }
            Try::Read => Request::Read(ReadOp::of_command(self.awaited.db, &self.invocation())),
            Try::Pop => self.request.clone(),
            Try::Close => {
                let (watched, steps) = (WatchedBuffer::default(), StepBuffer::default());
                let (watched, steps) = (watched.watched(), steps.steps());
                let answer_bytes_max = limits.answer_bytes_max() as u32;
                let nothing = Transaction { watched, answer_bytes_max, steps, reply: None };
                let op = WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(nothing) };
                write_request(&Command::Write { request: self.session, op })
            }
        }
    }

    /// A read like its own request, with this command and these arguments.
    fn read_as(&self, row: &'static Row, args: &[&[u8]]) -> Request {
        let words = &Invocation::encode_words(row.signature.name, args);
        Request::Read(ReadOp::of_command(
            self.awaited.db,
            &Invocation { row, words, ..self.invocation() },
        ))
    }

    pub fn judge(&mut self, what: Try, mut answer: Answer) -> Tried {
        if let Some((reply, index)) = answer.take_reply() {
            return match &*reply {
                _ if is_null(&reply) && what != Try::Close => Tried::Nothing(index),
                [b'+', ids @ ..] if self.awaited.source == Source::Stream => {
                    self.resolve_ids(&String::from_utf8_lossy(ids));
                    Tried::Nothing(index)
                }
                _ if Cause::of_reply(&reply) == Some(Cause::WouldWrite) => Tried::WouldWrite,
                _ => Tried::Reply(reply),
            };
        }
        match answer {
            // The outcome of `Try::Close`, also for a client that repeats its command.
            Answer::Written { outcome: Outcome::Transaction(_), .. } => {
                Tried::Reply(self.timeout_reply())
            }
            Answer::Failed(failure) if may_succeed_later(&failure, what) => Tried::NotDone(failure),
            Answer::Failed(failure) => Tried::Failed(failure),
            answer => Tried::Reply(self.reply_to(&answer)),
        }
    }

    /// From now on `XREAD` names these ids instead of `$` and `+`.
    fn resolve_ids(&mut self, ids: &str) {
        let ids = ids.split_ascii_whitespace();
        let mut words = self.words();
        let first_id = words.len() - self.awaited.keys.len();
        words[first_id..].iter_mut().zip(ids.clone()).for_each(|(word, id)| *word = id.as_bytes());
        self.request = self.read_as(self.invocation().row, &words[1..]);
        for ((_, after), id) in Rc::make_mut(&mut self.awaited).keys.iter_mut().zip(ids) {
            let (ms, sequence) = id.split_once('-').unwrap_or_default();
            *after = EntryId::new(ms.parse().unwrap_or(0), sequence.parse().unwrap_or(0));
        }
    }

    pub fn reply_to(&self, answer: &Answer) -> Vec<u8> {
        let mut reply = Vec::new();
        answer_to_resp(answer, Reply { version: self.version, ..Reply::default() }, &mut reply);
        reply
    }

    pub fn timeout_reply(&self) -> Vec<u8> {
        let mut reply = Vec::new();
        match self.version {
            Version::Resp2 => reply.extend_from_slice(b"*-1\r\n"),
            Version::Resp3 => put_null(&mut reply, self.version),
        }
        reply
    }
}

fn may_succeed_later(failure: &Failure, what: Try) -> bool {
    match failure.code {
        FailureCode::NotLeader | FailureCode::NoLeader | FailureCode::ShuttingDown => true,
        FailureCode::Overloaded => !failure.is_store_full(),
        FailureCode::OutcomeUnknown | FailureCode::TimedOut => what == Try::Read,
        FailureCode::TooLarge
        | FailureCode::Malformed
        | FailureCode::NotPossible
        | FailureCode::Compacted => false,
    }
}
