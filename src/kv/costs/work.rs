//! What it costs to apply an entry: time, counted as *work*. The leader estimates that
//! before it proposes the entry. So no entry is ever committed that a node cannot apply.
//!
//! The cost of most operations depends only on their length. Two also depend on the state, and their
//! estimates are never too low. The first append to a long value hashes it. A search looks at keys that
//! it does not name.

use super::units::{BYTES_PER_WORK, OP_WORK};
use crate::entry::op::{Longest, Op, Step};
use crate::redis::Db;
use crate::strings::integer::INTEGER_BYTES_MAX;
use crate::{BUFFER_BYTES_MIN, Key};
use crate::{Command, RANGE_WORK_MAX, Range, ReadOp, Store};
use std::collections::BTreeSet;

/// A step of a search is one unit.
const _: () = assert!(RANGE_WORK_MAX < u32::MAX as usize);

/// The memory that a node sets aside for old values that readers keep. No entry copies a value to append
/// to it any more.
pub const ENTRY_COPIES_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The most work of an entry, about 50 ms. Transactions of short values and single searches always stay
/// below it.
pub const ENTRY_WORK_MAX: u64 = 48_000_000;

/// The assumed length of a key in the estimate of a search, in bytes.
const TYPICAL_KEY_BYTES: usize = 64;

/// What an entry needs, at most.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Needs {
    pub work: u64,
    /// Always 0, because versions of a long value share their blocks.
    pub copies: usize,
}

impl Needs {
    fn op(bytes: usize) -> Self {
        Needs { work: OP_WORK + bytes as u64 / BYTES_PER_WORK, copies: 0 }
    }

    fn ops(count: usize, bytes: usize) -> Self {
        Needs { work: count as u64 * OP_WORK + bytes as u64 / BYTES_PER_WORK, copies: 0 }
    }

    fn hash(bytes: usize) -> Self {
        Needs { work: bytes as u64 / BYTES_PER_WORK, copies: 0 }
    }

    fn add(&mut self, other: Needs) {
        self.work += other.work;
    }
}

impl Command<'_> {
    /// What the command needs on this state. Entries that are applied before it may add as much as their
    /// own bytes.
    pub fn needs(&self, store: &Store) -> Needs {
        match self {
            Command::OpenSession => Needs::op(0),
            Command::Users(change) => Needs::op(change.bytes()),
            Command::Lease(change) => Needs { work: change.work(store), copies: 0 },
            Command::Txn(txn) => Needs { work: txn.work(store), copies: 0 },
            Command::Compact { .. } => Needs::op(0),
            Command::Write { op, .. } => {
                let mut sum = NeedsSum::default();
                op.ops().for_each_step(|step| sum.add(step, store));
                sum.total()
            }
        }
    }
}

impl Op<'_> {
    /// What the operation needs whatever the state is.
    #[inline(always)]
    fn own_needs(&self) -> Needs {
        match self {
            Op::Set { .. } | Op::Remove { .. } | Op::Expire { .. } => {
                let Longest { key_bytes, value_bytes } = self.longest();
                Needs::op(key_bytes + value_bytes)
            }
            Op::SetMany(pairs) => Needs::ops(pairs.count() / 2, pairs.bytes()),
            Op::RemoveMany(keys) => Needs::ops(keys.count(), keys.bytes()),
            Op::Increment { key, .. } => Needs::op(key.len() + INTEGER_BYTES_MAX),
            // A short value is copied as a whole.
            Op::Append { key, value, .. } => Needs::op(key.len() + value.len() + BUFFER_BYTES_MIN),
            Op::RemoveExpired { keys_max } => Needs::ops(*keys_max as usize, 0),
            Op::Flush | Op::FlushAll | Op::Watch { .. } => Needs::op(0),
            Op::Publish { channel, message } => Needs::op(channel.len() + message.len()),
            // A command pauses by itself, so its cost keeps nobody waiting.
            Op::Command(_) => Needs::op(0),
            Op::ReadCommand(_) => Needs::ops(2, 0),
            Op::Read(read, _) => Needs::ops(1 + read.keys(), 0),
        }
    }
}

/// What the steps of one write need together.
#[derive(Default)]
pub struct NeedsSum {
    needs: Needs,
    searched: usize,
    /// Only the first append to a key hashes its value.
    appended: Option<BTreeSet<(Db, Key)>>,
}

impl NeedsSum {
    #[inline(always)]
    pub fn add(&mut self, step: &Step<'_>, store: &Store) {
        self.needs.add(step.op.own_needs());
        match step.op {
            Op::Read(read, _) => {
                self.searched += store.database(step.db).map_or(0, |it| read.search_work(it));
            }
            Op::Append { key, .. } => self.add_append(step.db, key, store),
            _ => {}
        }
    }

    fn add_append(&mut self, db: Db, key: &[u8], store: &Store) {
        let bytes = store.database(db).map_or(0, |it| it.append_reads(key));
        if bytes >= BUFFER_BYTES_MIN
            && self.appended.get_or_insert_default().insert((db, key.into()))
        {
            self.needs.add(Needs::hash(bytes));
        }
    }

    #[inline]
    pub fn total(&self) -> Needs {
        // All searches of a transaction share this limit.
        Needs { work: self.needs.work + self.searched.min(RANGE_WORK_MAX) as u64, ..self.needs }
    }
}

impl ReadOp {
    /// The most steps that a search takes.
    pub fn search_work(&self, store: &Store) -> usize {
        match self {
            ReadOp::Range(range) => range.search_work(store),
            ReadOp::Redis(read) => {
                read.typed().zip(store.database(read.db)).map_or(0, |(op, it)| op.search_work(it))
            }
            ReadOp::Values(_)
            | ReadOp::Lengths(_)
            | ReadOp::RandomKey
            | ReadOp::Expiry(_)
            | ReadOp::Versions(_)
            | ReadOp::Digest
            | ReadOp::Stat(_)
            | ReadOp::Etcd(_) => 0,
        }
    }
}

impl Range {
    fn search_work(&self, store: &Store) -> usize {
        let keys = match &self.pattern {
            None => store.key_count().min(self.keys_max as usize + 1),
            Some(_) => store.key_count(),
        };
        let pattern_bytes = self.pattern.as_ref().map_or(0, |pattern| pattern.len());
        let key_work = Range::KEY_STEPS + TYPICAL_KEY_BYTES * pattern_bytes;
        keys.saturating_mul(key_work).min(RANGE_WORK_MAX)
    }
}
