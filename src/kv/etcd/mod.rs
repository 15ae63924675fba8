//! What etcd's clients ask of the store: reads at a revision, transactions with conditions, compaction,
//! and events.
//!
//! A revision is the index of a log entry that changed keys. So revisions have gaps, which is legal.
//! What a key was before is in the history of changes (`kv/history/`).
//!
//! Requests and answers are etcd's protobuf messages (`etcdserverpb`) all the way. A request lies in the
//! log as its client sent it, and each node reads it there.
//!
//! Work is metered while it is done, and continues in a later turn: `scan.rs` walks through keys,
//! `reply.rs` produces answers, and `writing.rs` applies transactions. `range.rs` and `transaction.rs`
//! execute a request within one turn or refuse it. They serve the binary protocol, the node's own short
//! requests, and log entries below feature level 6, whose results must never change.

mod branches;
mod check;
mod estimates;
mod event;
mod listing;
mod range;
mod reply;
mod request;
mod scan;
mod sorting;
#[cfg(test)]
mod tests;
mod transaction;
mod writing;

pub use check::{Profile, is_single_write, leased_puts, unstreamable_option};
pub use check::{Touch, TouchKind, check_range, check_txn, touched, touched_by_range};
pub use event::{Event, KeyValue};
pub use listing::Chunk;
pub use range::ETCD_ANSWER_BYTES_MAX;
pub use reply::Reply;
pub(super) use request::RangeRequest;
pub use scan::{Halt, Slice};
pub use transaction::{EtcdTxn, NAMED_DELETES_MAX, TXN_OPS_MAX, TXN_PARTS_MAX};
pub(super) use writing::{DELETED_TOGETHER, TxnWriter};

use crate::Store;
use crate::store::Revisions;
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8};
use raftkv_util::protobuf::{put_message, put_number};

/// etcd's `RangeResponse`, `TxnResponse` or `CompactionResponse`, encoded as Protocol Buffers. It begins
/// with its header (field 1), in which only the revision is set.
pub type EtcdResult = Result<Vec<u8>, EtcdError>;

/// Why a request of etcd's API was refused. The request has had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum EtcdError {
    KeyNotProvided = 1,
    /// A transaction writes a key twice.
    DuplicateKey = 2,
    /// A transaction has too many operations.
    TooManyOps = 3,
    /// A put has a value together with `ignore_value`.
    ValueProvided = 4,
    /// A put has a lease together with `ignore_lease`.
    LeaseProvided = 5,
    /// A put has `ignore_value` or `ignore_lease`, and its key does not exist. Or an operation is empty.
    KeyNotFound = 6,
    LeaseNotFound = 7,
    /// The store no longer knows this revision.
    Compacted = 8,
    FutureRevision = 9,
    InvalidSortOption = 10,
    /// The answer would be too long, or too much work.
    TooLarge = 11,
    Malformed = 12,
    /// The lease has as many keys as it may have.
    LeaseIsFull = 13,
    /// The members have not agreed to count versions, because some of them may be older.
    NoVersions = 14,
}

impl EtcdError {
    pub const ALL: [EtcdError; 14] = [
        EtcdError::KeyNotProvided,
        EtcdError::DuplicateKey,
        EtcdError::TooManyOps,
        EtcdError::ValueProvided,
        EtcdError::LeaseProvided,
        EtcdError::KeyNotFound,
        EtcdError::LeaseNotFound,
        EtcdError::Compacted,
        EtcdError::FutureRevision,
        EtcdError::InvalidSortOption,
        EtcdError::TooLarge,
        EtcdError::Malformed,
        EtcdError::LeaseIsFull,
        EtcdError::NoVersions,
    ];
}

impl From<Malformed> for EtcdError {
    fn from(_: Malformed) -> Self {
        EtcdError::Malformed
    }
}

impl Store {
    /// The newest entry that has changed a key. 0 until the members agree to count versions.
    pub fn revision(&self) -> Index {
        self.revisions().newest
    }

    /// Events are complete from this revision on, and it and later ones can be read. The present
    /// revision can always be read. Nodes may differ.
    ///
    /// While versions are counted, `compact_revision() <= revision() + 1` and `revision() <= applied`.
    /// So a watch of what comes next can always begin, whatever entries have changed no key.
    pub fn compact_revision(&self) -> Index {
        self.revisions().oldest.max(self.history().first_named())
    }

    /// Gives up the revisions before this one.
    pub(super) fn compact(&mut self, revision: Index) -> EtcdResult {
        if !self.counts_versions() {
            return Err(EtcdError::NoVersions);
        }
        if revision <= self.revisions().oldest {
            return Err(EtcdError::Compacted);
        }
        if revision > self.revisions().newest {
            return Err(EtcdError::FutureRevision);
        }
        self.set_revisions(Revisions { oldest: revision, ..self.revisions() });
        let mut answer = Vec::new();
        put_header(&mut answer, self.revisions().newest);
        Ok(answer)
    }
}

const HEADER_BYTES_MAX: usize = 16;

/// The first field of each answer.
pub(super) fn put_header(out: &mut Vec<u8>, revision: Index) {
    const REVISION: u64 = 3;
    let mut header = Vec::new();
    put_number(&mut header, REVISION, revision);
    put_message(out, 1, &header);
}

/// 0 and the answer, or the number of the error.
pub(super) fn put_result(out: &mut Vec<u8>, result: &EtcdResult) {
    match result {
        Ok(answer) => {
            put_u8(out, 0);
            put_blob(out, answer);
        }
        Err(error) => put_u8(out, *error as u8),
    }
}

pub(super) fn read_result(reader: &mut Reader<'_>) -> Result<EtcdResult, Malformed> {
    match reader.u8("result")? {
        0 => Ok(Ok(reader.blob("answer")?.into())),
        code => {
            let known = EtcdError::ALL.into_iter().find(|error| *error as u8 == code);
            known.map(Err).ok_or(Malformed("result"))
        }
    }
}
