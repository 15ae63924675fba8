//! The outcome of a write, and its encoding in answers and in the session table of a snapshot.

use super::transaction::STEP_ANSWER_BYTES;
use crate::etcd::{EtcdResult, put_result, read_result};
use crate::{Found, UserError, Value};
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_bool, put_i64, put_option, put_u8, put_u64,
};
use raftkv_util::codec::{put_list, read_list};

/// The outcome of a committed write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The store holds the value.
    Put,
    /// Whether the key existed.
    Deleted(bool),
    /// Whether the key had the expected value and was written.
    Swapped(bool),
    /// The value after an increment, the length after an append, or how many keys were removed.
    Counter(i64),
    /// Whether a value was written or removed, and the previous value, if the request has asked for it.
    Changed {
        done: bool,
        old: Option<Value>,
    },
    SessionOpened {
        session: u64,
    },
    /// The outcome of each step. `None`: a watched key had changed, so nothing was done.
    Transaction(Option<Vec<StepOutcome>>),
    /// The response to a transaction or a compaction of etcd's API. After an error, nothing was done.
    Etcd(EtcdResult),
    /// The write was committed, but the state machine refused it. It has had no effect.
    Refused(Refusal),
}

/// The outcome of one step of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepOutcome {
    Written(Outcome),
    Found(Found),
}

/// Why the store has refused a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The value to increment is not a decimal 64-bit integer.
    NotAnInteger,
    /// The increment would leave the 64-bit range.
    Overflow,
    /// The session was never opened, or was the least recently used one when another was opened.
    UnknownSession,
    /// A newer request of this session was already executed.
    StaleSequence,
    /// The value would be longer than allowed.
    TooLong,
    /// This request was executed before. Its answer had a value that was too long to be remembered, or
    /// that a compaction has given up.
    AnswerForgotten,
    /// The answers to the steps of a transaction would be longer than allowed, or its reads too
    /// much work.
    TransactionTooLarge,
    /// A change of users or roles is not possible.
    User(UserError),
    /// There is a lease with this id.
    LeaseExists,
    /// There is no such lease, or it has ended.
    UnknownLease,
    /// There are as many leases as there may be.
    TooManyLeases,
    /// The lease has as many keys as it may have.
    LeaseIsFull,
}

// An outcome has the number of the first command that can lead to it.
const SESSION_OPENED: u8 = 0;
const PUT: u8 = 1;
const DELETED: u8 = 2;
const SWAPPED: u8 = 3;
const COUNTER: u8 = 4;
const CHANGED: u8 = 5;
const TRANSACTION: u8 = 13;
const ETCD: u8 = 19;
const REFUSED: u8 = 255;

// The outcome of a step that reads has the number of such a step.
const FOUND: u8 = 128;

const REFUSALS: [Refusal; 25] = [
    Refusal::NotAnInteger,
    Refusal::Overflow,
    Refusal::UnknownSession,
    Refusal::StaleSequence,
    Refusal::TooLong,
    Refusal::AnswerForgotten,
    Refusal::TransactionTooLarge,
    Refusal::User(UserError::KeysAfterAll),
    Refusal::User(UserError::ChannelsAfterAll),
    Refusal::User(UserError::UnknownPassword),
    Refusal::User(UserError::TooLong),
    Refusal::User(UserError::TooMany),
    Refusal::LeaseExists,
    Refusal::UnknownLease,
    Refusal::TooManyLeases,
    Refusal::LeaseIsFull,
    Refusal::User(UserError::UnknownUser),
    Refusal::User(UserError::UserExists),
    Refusal::User(UserError::UnknownRole),
    Refusal::User(UserError::RoleExists),
    Refusal::User(UserError::RoleNotGranted),
    Refusal::User(UserError::PermissionNotGranted),
    Refusal::User(UserError::NoRoot),
    Refusal::User(UserError::NoRootRole),
    Refusal::User(UserError::Needed),
];

fn refusal_code(refusal: Refusal) -> u8 {
    match refusal {
        Refusal::NotAnInteger => 1,
        Refusal::Overflow => 2,
        Refusal::UnknownSession => 3,
        Refusal::StaleSequence => 4,
        Refusal::TooLong => 5,
        Refusal::AnswerForgotten => 6,
        Refusal::TransactionTooLarge => 7,
        Refusal::User(UserError::KeysAfterAll) => 8,
        Refusal::User(UserError::ChannelsAfterAll) => 9,
        Refusal::User(UserError::UnknownPassword) => 10,
        Refusal::User(UserError::TooLong) => 11,
        Refusal::User(UserError::TooMany) => 12,
        Refusal::LeaseExists => 13,
        Refusal::UnknownLease => 14,
        Refusal::TooManyLeases => 15,
        Refusal::LeaseIsFull => 16,
        Refusal::User(UserError::UnknownUser) => 17,
        Refusal::User(UserError::UserExists) => 18,
        Refusal::User(UserError::UnknownRole) => 19,
        Refusal::User(UserError::RoleExists) => 20,
        Refusal::User(UserError::RoleNotGranted) => 21,
        Refusal::User(UserError::PermissionNotGranted) => 22,
        Refusal::User(UserError::NoRoot) => 23,
        Refusal::User(UserError::NoRootRole) => 24,
        Refusal::User(UserError::Needed) => 25,
    }
}

impl Outcome {
    #[doc(hidden)]
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Outcome::Put => put_u8(out, PUT),
            Outcome::Deleted(existed) => {
                put_u8(out, DELETED);
                put_bool(out, *existed);
            }
            Outcome::Swapped(matched) => {
                put_u8(out, SWAPPED);
                put_bool(out, *matched);
            }
            Outcome::Counter(value) => {
                put_u8(out, COUNTER);
                put_i64(out, *value);
            }
            Outcome::Changed { done, old } => {
                put_u8(out, CHANGED);
                put_bool(out, *done);
                put_option(out, old.as_deref(), put_blob);
            }
            Outcome::SessionOpened { session } => {
                put_u8(out, SESSION_OPENED);
                put_u64(out, *session);
            }
            Outcome::Transaction(steps) => {
                put_u8(out, TRANSACTION);
                put_option(out, steps.as_ref(), |out, steps| {
                    put_list(out, steps, |out, step| step.encode(out));
                });
            }
            Outcome::Etcd(result) => {
                put_u8(out, ETCD);
                put_result(out, result);
            }
            Outcome::Refused(refusal) => {
                put_u8(out, REFUSED);
                put_u8(out, refusal_code(*refusal));
            }
        }
    }

    #[doc(hidden)]
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let kind = reader.u8("outcome")?;
        Self::read(kind, reader)
    }

    /// The approximate length of the values in it that may be long, in bytes.
    #[doc(hidden)]
    pub fn value_bytes(&self) -> usize {
        match self {
            Outcome::Changed { old: Some(value), .. } => value.len(),
            Outcome::Transaction(Some(steps)) => steps.iter().map(StepOutcome::bytes).sum(),
            Outcome::Etcd(Ok(answer)) => answer.len(),
            _ => 0,
        }
    }

    fn read(kind: u8, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match kind {
            SESSION_OPENED => Outcome::SessionOpened { session: reader.u64("session")? },
            PUT => Outcome::Put,
            DELETED => Outcome::Deleted(reader.bool("whether the key existed")?),
            SWAPPED => Outcome::Swapped(reader.bool("whether the value was the expected one")?),
            COUNTER => Outcome::Counter(reader.i64("counter")?),
            CHANGED => Outcome::Changed {
                done: reader.bool("whether it was done")?,
                old: reader.option("old value", |reader| reader.blob("old value"))?.map(Into::into),
            },
            TRANSACTION => Outcome::Transaction(
                reader.option("steps", |reader| read_list(reader, StepOutcome::read))?,
            ),
            ETCD => Outcome::Etcd(read_result(reader)?),
            REFUSED => {
                let code = reader.u8("refusal")?;
                let known = REFUSALS.into_iter().find(|refusal| refusal_code(*refusal) == code);
                Outcome::Refused(known.ok_or(Malformed("refusal"))?)
            }
            _ => return Err(Malformed("outcome")),
        })
    }
}

impl StepOutcome {
    /// Its length in bytes, never less than that of its encoding.
    #[doc(hidden)]
    pub fn bytes(&self) -> usize {
        let values = match self {
            StepOutcome::Written(outcome) => outcome.value_bytes(),
            StepOutcome::Found(found) => found.bytes(),
        };
        STEP_ANSWER_BYTES + values
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            StepOutcome::Written(outcome) => outcome.encode(out),
            StepOutcome::Found(found) => {
                put_u8(out, FOUND);
                found.encode(out);
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        match reader.u8("outcome of a step")? {
            FOUND => Found::read(reader).map(StepOutcome::Found),
            SESSION_OPENED | TRANSACTION | ETCD => Err(Malformed("outcome of a step")),
            kind => Outcome::read(kind, reader).map(StepOutcome::Written),
        }
    }
}
