//! Removes the keys of Lock and Campaign calls that ended without the lock. Otherwise everybody would
//! wait for a client that was told "no", for as long as it renews its lease.
//!
//! A withdrawal outlives its call and its connection, and is repeated until a leader has answered. It
//! needs no permission, because the node only undoes its own write.
//!
//! It may come late, and meanwhile the client may have called again with the same lease, at any node,
//! and hold the lock with the same key. So a call only removes a key that no other call has written
//! since. A call whose write had an unknown outcome recognises it in the log: a revision is the index of
//! a log entry, and the entry has a random mark of the call. A key that several calls have written
//! is also removed once all of them have ended here without the lock ([`AbandonedWrites`]).

use crate::admission::memory::{Charge, Total};
use crate::handlers::requests::Requests;
use crate::handlers::requests::{Recipient, ReplyTo};
use crate::handlers::users::Login;
use raftkv_host as host;
use raftkv_kv::{Answer, Command, Envelope, FailureCode, Outcome, Request};
use raftkv_net::ConnId;
use raftkv_node::{Node, Routing};
use raftkv_protocol::etcd::queue::{self, QueueEntry};
use raftkv_protocol::etcd::{number_in, txn_of_delete, txn_of_put};
use raftkv_raft::Index;
use raftkv_util::protobuf::{put_bytes, put_message, put_number};
use slab::Slab;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The field of a `TxnRequest` that has the mark of a call. etcd has no such field, and the store
/// ignores it.
const MARK: u64 = 1000;
/// The answers to the transactions here have a few keys, and no values.
const ANSWER_BYTES_MAX: u32 = 1 << 20;
/// The memory of a withdrawal besides its name and key.
const WITHDRAWAL_BYTES: usize = 256;
/// How many writes [`AbandonedWrites`] remembers. Forgetting one can only leave a key to its lease.
const ABANDONED_WRITES_MAX: usize = 16 * 1024;

/// Targets of a `Compare`, and the fields that have their numbers.
pub const CREATED: (u64, u64) = (1, 5);
const MODIFIED: (u64, u64) = (2, 6);

/// A key that a call has written to a queue, or may have written.
#[derive(Debug, Clone)]
pub struct QueuedKey {
    pub name: Vec<u8>,
    pub key: Vec<u8>,
    /// The connection and its client's number, which keeps the withdrawal behind the write.
    origin: (ConnId, u64),
    mark: u64,
    /// The key's creation revision, and the revision of the call's write. `None` until it is answered.
    pub written: Option<(Index, Index)>,
}

/// Where calls leave their keys when they end, whatever ends them.
pub type AbandonedKeys = Rc<RefCell<Vec<QueuedKey>>>;

/// The writes of calls that have ended here without the lock: the revision that created the key, and the
/// revision of the write.
#[derive(Default)]
struct AbandonedWrites(BTreeSet<(Index, Index)>);

impl AbandonedWrites {
    fn note(&mut self, write: (Index, Index)) {
        self.0.insert(write);
        if self.0.len() > ABANDONED_WRITES_MAX {
            self.0.pop_first();
        }
    }

    /// Whether nothing else has written this key, so that nobody can have been given the lock with it.
    fn are_all_of(&self, key: QueueEntry) -> bool {
        let (first, last) = ((key.created, key.created), (key.created, key.modified));
        // A call creates one key, so the creation revision stands for that key.
        self.0.contains(&first)
            && self.0.contains(&last)
            && self.0.range(first..=last).count() as u64 == key.version
    }
}

/// What wrote a key last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LastWriter {
    /// A Lock or Campaign call with this mark.
    Call(u64),
    /// Any other request, such as a put.
    Other,
    /// The entry has left this node's memory.
    Unknown,
}

impl QueuedKey {
    pub fn new(name: &[u8], lease: u64, origin: (ConnId, u64)) -> Self {
        let (key, mark) = (queue::key(name, lease), fastrand::u64(1..));
        QueuedKey { name: name.to_vec(), key, origin, mark, written: None }
    }

    /// Writes the key, and reads it and the holder, for [`own_and_holder`]. It writes a key that exists,
    /// too, which protects that key from the withdrawals of earlier calls.
    pub fn enter(&self, value: &[u8], lease: u64) -> Request {
        let mut put = Vec::new();
        put_bytes(&mut put, 1, &self.key);
        put_bytes(&mut put, 2, value);
        put_number(&mut put, 3, lease);
        let mut txn = [txn_of_put(&put), self.reads()].concat();
        put_number(&mut txn, MARK, self.mark);
        write(&txn)
    }

    /// A plain put of the key, against which permissions are checked.
    pub fn put(&self) -> Request {
        let mut put = Vec::new();
        put_bytes(&mut put, 1, &self.key);
        write(&txn_of_put(&put))
    }

    /// A `TxnRequest` that reads the key and the holder.
    fn reads(&self) -> Vec<u8> {
        let mut txn = Vec::new();
        for range in [queue::one_key(&self.key), queue::holder_key(&self.name)] {
            let mut operation = Vec::new();
            put_message(&mut operation, 1, &range);
            put_message(&mut txn, 2, &operation);
        }
        txn
    }

    /// A `TxnRequest` that deletes the key unless it was written after `modified`.
    fn delete(&self, modified: Index) -> Vec<u8> {
        let mut delete = Vec::new();
        put_bytes(&mut delete, 1, &self.key);
        [compare(&self.key, MODIFIED, modified), txn_of_delete(&delete)].concat()
    }

    /// The transaction that removes the key, if it is this call's to remove.
    fn removal(&self, own: QueueEntry, holder: QueueEntry, writer: LastWriter) -> Option<Vec<u8>> {
        let wrote_last = writer == LastWriter::Call(self.mark)
            || self.written.is_some_and(|(_, modified)| modified == own.modified);
        if wrote_last && own.created == own.modified {
            return Some(self.delete(own.modified));
        }
        // Somebody else has written it too, and may have been given the lock. That is only impossible
        // while another key is ahead.
        let is_same_key = self.written.is_some_and(|(created, _)| created == own.created);
        let is_ours = wrote_last || (is_same_key && writer == LastWriter::Other);
        (is_ours && holder.key != own.key).then(|| {
            [compare(holder.key, CREATED, holder.created), self.delete(own.modified)].concat()
        })
    }
}

/// The key of a call and the key of the holder, from the `TxnResponse` to a transaction that reads both.
pub fn own_and_holder(response: &[u8]) -> Option<(QueueEntry<'_>, QueueEntry<'_>)> {
    let ranges = queue::parts(response, 3).filter_map(|done| queue::parts(done, 1).next());
    let mut found = ranges.map(|range| queue::entries(range).next());
    Some((found.next()??, found.next()??))
}

/// A `TxnRequest` with nothing but the condition that a revision of this key is this one.
pub fn compare(key: &[u8], (target, field): (u64, u64), revision: Index) -> Vec<u8> {
    let (mut compare, mut txn) = (Vec::new(), Vec::new());
    put_number(&mut compare, 2, target);
    put_bytes(&mut compare, 3, key);
    put_number(&mut compare, field, revision);
    put_message(&mut txn, 1, &compare);
    txn
}

fn write(txn: &[u8]) -> Request {
    Request::Write { command: Command::txn_bytes(txn, ANSWER_BYTES_MAX).into() }
}

fn last_writer(node: &Node, revision: Index) -> LastWriter {
    let index = revision.checked_sub(node.machine().revision_of(0));
    let Some(entry) = index.and_then(|index| node.raft().log().get(index)) else {
        return LastWriter::Unknown;
    };
    let command = Envelope::command_in(&entry.payload);
    let Ok(Command::Txn(txn)) = Command::decode(command) else { return LastWriter::Other };
    match number_in(txn.request, MARK) {
        0 => LastWriter::Other,
        mark => LastWriter::Call(mark),
    }
}

/// Whether the same request may succeed at this node in a moment.
pub fn is_transient(code: FailureCode) -> bool {
    code.outcome_is_unknown()
        || matches!(code, FailureCode::NotLeader | FailureCode::NoLeader | FailureCode::Overloaded)
}

struct Withdrawal {
    queued: QueuedKey,
    /// The conditional delete to send next. `None`: the key is read first. That read is a transaction,
    /// so that it follows the call's write in the log.
    removal: Option<Vec<u8>>,
    /// The revisions of the key when it was first read. A later call may overwrite them before this node
    /// has applied the entry that tells who wrote them.
    first_seen: Option<(Index, Index)>,
    _kept: Charge,
}

pub struct Withdrawals {
    pub(super) abandoned: AbandonedKeys,
    all: Slab<Withdrawal>,
    /// Those whose last request has failed.
    failed: Vec<usize>,
    writes: AbandonedWrites,
    kept: Total,
    /// When the node was told to stop. No call stays in a queue after that.
    pub(super) stopping_since: Option<Instant>,
}

impl Withdrawals {
    pub fn new(kept: &Total) -> Self {
        let (abandoned, kept) = (AbandonedKeys::default(), kept.clone());
        let (all, writes) = (Slab::new(), AbandonedWrites::default());
        Withdrawals { abandoned, all, failed: Vec::new(), writes, kept, stopping_since: None }
    }

    /// Whether a node that stops still waits for some, which it does for `timeout` at most.
    pub fn delay_stop(&self, timeout: Duration, now: Instant) -> bool {
        !self.all.is_empty() && self.stopping_since.is_some_and(|since| now < since + timeout)
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty() && !self.has_work()
    }

    pub fn has_work(&self) -> bool {
        !self.abandoned.borrow().is_empty()
    }
}

impl Withdrawals {
    /// Begins to remove the keys of the calls that have ended since the last time.
    pub(super) fn begin_abandoned(
        &mut self,
        requests: &mut Requests,
        node: &mut Node,
        now: Instant,
    ) {
        for queued in self.abandoned.take() {
            let mut kept = Charge::new(&self.kept);
            kept.set(WITHDRAWAL_BYTES + queued.name.len() + queued.key.len());
            let created = queued.written.filter(|(created, modified)| created == modified);
            let removal = created.map(|(_, modified)| queued.delete(modified));
            queued.written.into_iter().for_each(|write| self.writes.note(write));
            let withdrawal = Withdrawal { queued, removal, first_seen: None, _kept: kept };
            let id = self.all.insert(withdrawal);
            self.submit(id, requests, node, now);
        }
    }

    pub(super) fn repeat_failed(&mut self, requests: &mut Requests, node: &mut Node, now: Instant) {
        for id in std::mem::take(&mut self.failed) {
            self.submit(id, requests, node, now);
        }
    }

    fn submit(&mut self, id: usize, requests: &mut Requests, node: &mut Node, now: Instant) {
        let Withdrawal { queued, removal, .. } = &self.all[id];
        let request = removal.as_deref().map_or_else(|| write(&queued.reads()), write);
        let (conn, client) = queued.origin;
        let routing = Routing::Forward { client, after: 0 };
        let recipient = Recipient::new(conn, ReplyTo::Withdrawal(id), now);
        requests.submit(node, &mut Login::of_operator(), recipient, request, routing);
    }

    pub(in crate::handlers) fn note_answer(
        &mut self,
        id: usize,
        answer: Answer,
        requests: &mut Requests,
        node: &mut Node,
    ) {
        let response = match answer {
            Answer::Written { outcome: Outcome::Etcd(Ok(response)), .. } => response,
            Answer::Failed(failure)
                if is_transient(failure.code)
                    || matches!(
                        failure.code,
                        FailureCode::ShuttingDown | FailureCode::NotPossible
                    ) =>
            {
                return self.failed.push(id);
            }
            // No repetition would help. The key goes with its lease.
            _ => return drop(self.all.remove(id)),
        };
        let withdrawal = &mut self.all[id];
        let is_done = match (withdrawal.removal.take(), own_and_holder(&response)) {
            // If its conditions did not hold, the key is read.
            (Some(_), _) => number_in(&response, 2) != 0,
            (None, None) => true,
            (None, Some((own, _))) if node.machine().applied_revision() < own.modified => {
                withdrawal.first_seen.get_or_insert((own.created, own.modified));
                return self.failed.push(id);
            }
            (None, Some((own, holder))) => {
                let (queued, writes) = (&withdrawal.queued, &mut self.writes);
                let seen = [(own.created, own.created), (own.created, own.modified)];
                for write in seen.into_iter().chain(withdrawal.first_seen) {
                    if last_writer(node, write.1) == LastWriter::Call(queued.mark) {
                        writes.note(write);
                    }
                }
                withdrawal.removal = match writes.are_all_of(own) {
                    true => Some(queued.delete(own.modified)),
                    false => queued.removal(own, holder, last_writer(node, own.modified)),
                };
                withdrawal.removal.is_none()
            }
        };
        match is_done {
            true => drop(self.all.remove(id)),
            false => self.submit(id, requests, node, host::now()),
        }
    }
}
