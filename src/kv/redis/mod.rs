//! Redis's commands as the state machine executes them: those on collections, and those that the typed
//! operations of the log cannot express.
//!
//! The log carries the words of such a command, and the result is its reply in RESP. So what a command
//! writes is part of the log's format, and a change of that needs a feature level. Time and randomness
//! come from the entry.
//!
//! A command whose work is short is a plain function (`plain.rs`). One that may take many turns is an
//! `async fn`, so that the compiler turns its loops into a state machine. There is no runtime and no
//! waker: `run.rs` calls it until it pauses or ends.

pub mod args;
mod commands;
mod context;
mod databases;
mod extent;
mod for_each;
mod index;
mod invocation;
pub mod key_specs;
mod listing;
mod numbers;
pub(crate) mod parts;
mod plain;
mod plain_context;
mod read;
mod results;
mod row;
mod run;
pub mod set_options;
pub mod signature;
mod streamed;
#[cfg(test)]
mod tests;
pub mod waiting;
mod write;

#[cfg(feature = "server")]
pub(super) use commands::rdb;
pub use commands::{FAMILIES, TimeForm, dump_libraries, dumped_libraries, row_named};
pub(super) use commands::{count_by_score, restored_text_bytes};
pub use databases::Db;
pub use databases::{
    ByDb, DATABASES, DB_OUT_OF_RANGE, USUAL_DATABASES, level_of_db, put_db, read_db, split_db,
    with_db,
};
pub use index::NameIndex;
pub use invocation::{Invocation, level_not_agreed};
pub use listing::Listing;
pub(crate) use numbers::add_floats;
pub use numbers::database;
pub use plain::{Ended, PlainReads};
pub use read::RedisRead;
pub use read::{Reading, Sees};
pub use results::{result_bytes_max, share_of_allowance};
pub use row::Row;
pub use run::{Bounds, Keyspace, ReadOnly, Run, Traces, WOULD_WRITE};
pub(crate) use run::{COPIED_WORDS_BYTES_MAX, Edited, Writable};
pub use streamed::StreamedReply;
pub(super) use write::PUBLISH;
pub use write::RedisOp;
pub use write::{Writing, flush_all};

use super::{Answer, Failure, FailureCode, Found, Outcome, StepOutcome};
use crate::Cause;
use raftkv_raft::Index;
use raftkv_util::resp::error_reply;
use std::mem::take;

/// The longest reply of a command or a transaction in the log, in bytes. A node must be able to hold it
/// for its client, because the elements in it may be gone from the store.
pub(crate) const REPLY_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The most bytes that a command or a transaction may build or copy, besides those of its request.
pub(crate) const BUILT_BYTES_MAX: usize = 512 * 1024 * 1024;
/// The most work ([`super::Needs`]) of a command or a transaction: forty million elements.
pub(crate) const COMMAND_WORK_MAX: u64 = 10_000_000_000;

pub(crate) const WRONG_TYPE: &str =
    "WRONGTYPE Operation against a key holding the wrong kind of value";

// Programs match `Outcome` and `Found` exhaustively, so these enums cannot grow. A reply in RESP uses
// the variant for answers that are already encoded for their client. Only these accessors know that.

impl Outcome {
    #[doc(hidden)]
    pub fn reply(resp: Vec<u8>) -> Outcome {
        Outcome::Etcd(Ok(resp))
    }

    /// The reply of a Redis command. For a request of etcd's API, this is its answer instead.
    #[inline]
    #[doc(hidden)]
    pub fn as_reply(&self) -> Option<&[u8]> {
        if let Outcome::Etcd(Ok(resp)) = self { Some(resp) } else { None }
    }

    /// As the outcome of a step of a transaction, where a reply counts as found.
    #[inline]
    #[doc(hidden)]
    pub fn into_step(self) -> StepOutcome {
        match self {
            Outcome::Etcd(reply) => StepOutcome::Found(Found::Etcd(reply)),
            outcome => StepOutcome::Written(outcome),
        }
    }

    /// Of an operation on a string that has met a collection.
    #[doc(hidden)]
    pub fn wrong_type() -> Outcome {
        Outcome::reply(error_reply(WRONG_TYPE))
    }

    /// No answer of etcd's begins as an error of RESP does.
    #[doc(hidden)]
    pub fn is_wrong_type(&self) -> bool {
        self.as_reply().and_then(Cause::of_reply) == Some(Cause::WrongType)
    }
}

impl Found {
    #[doc(hidden)]
    pub fn reply(resp: Vec<u8>) -> Found {
        Found::Etcd(Ok(resp))
    }

    /// The reply of a Redis command, or the error of a typed read that has met a collection.
    #[inline]
    #[doc(hidden)]
    pub fn as_reply(&self) -> Option<&[u8]> {
        if let Found::Etcd(Ok(resp)) = self { Some(resp) } else { None }
    }
}

impl StepOutcome {
    #[inline]
    #[doc(hidden)]
    pub fn as_reply(&self) -> Option<&[u8]> {
        match self {
            StepOutcome::Written(outcome) => outcome.as_reply(),
            StepOutcome::Found(found) => found.as_reply(),
        }
    }

    /// Moves the reply of a Redis command out, and leaves any other outcome as it is.
    #[inline]
    #[doc(hidden)]
    pub fn take_reply(&mut self) -> Option<Vec<u8>> {
        if let StepOutcome::Found(Found::Etcd(Ok(resp))) = self { Some(take(resp)) } else { None }
    }
}

impl Answer {
    /// Moves the reply of a Redis command out, with the index of the answer. Leaves any other answer as
    /// it is.
    #[inline]
    pub fn take_reply(&mut self) -> Option<(Vec<u8>, Index)> {
        match self {
            Answer::Found { found: Found::Etcd(Ok(resp)), index, .. }
            | Answer::Written { outcome: Outcome::Etcd(Ok(resp)), index, .. } => {
                Some((take(resp), *index))
            }
            _ => None,
        }
    }
}

impl Failure {
    pub fn wrong_type() -> Failure {
        Failure { code: FailureCode::NotPossible, message: WRONG_TYPE.to_owned(), leader: None }
    }
}
