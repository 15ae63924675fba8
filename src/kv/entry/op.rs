//! The one form in which the server looks at an operation.
//!
//! [`WriteOp`], [`TimedOp`], [`TransactionStep`] and [`ReadOp`] are the format of the log and a public
//! API, so they cannot change their shape: setting a key has four variants, and everything that knows
//! databases is nested inside one. This file translates them into a flat [`Op`] that borrows from them
//! and allocates nothing. Limits, estimates, access rules, scripts and execution know only that.

use crate::redis::{Db, Invocation, Reading, RedisOp, Sees, Writing};
use crate::{
    Blobs, Condition, Expiry, KeyAccess, LeaseId, ReadOp, TimeCondition, TimedOp, Transaction,
    TransactionStep, WriteOp,
};
use raftkv_raft::Index;
use std::convert::Infallible;

/// The operations of one write.
#[derive(Debug, Clone, Copy)]
pub enum Ops<'a> {
    One(Step<'a>),
    Transaction(Transaction<'a>),
}

/// An operation in a database.
#[derive(Debug, Clone, Copy)]
pub struct Step<'a> {
    pub db: Db,
    /// Its encoding names the database, even if that is 0. This needs feature level 7, and only Redis
    /// clients can send it.
    pub names_db: bool,
    pub op: Op<'a>,
}

#[derive(Debug, Clone, Copy)]
pub enum Op<'a> {
    /// Writes the value if the condition holds.
    Set {
        key: &'a [u8],
        value: &'a [u8],
        condition: Condition<'a>,
        expiry: Expiry,
        report: Report,
    },
    /// Removes the key. If `expected` is given, only if the key has that value.
    Remove {
        key: &'a [u8],
        expected: Option<&'a [u8]>,
        report: Report,
    },
    /// Keys and their values alternate.
    SetMany(Blobs<'a>),
    RemoveMany(Blobs<'a>),
    Increment {
        key: &'a [u8],
        delta: i64,
    },
    Append {
        key: &'a [u8],
        value: &'a [u8],
        bytes_max: u32,
    },
    /// Changes when the key expires. With `get`, the outcome has its value.
    Expire {
        key: &'a [u8],
        expiry: Expiry,
        condition: TimeCondition,
        get: bool,
    },
    RemoveExpired {
        keys_max: u32,
    },
    /// Empties the database.
    Flush,
    /// Empties all databases.
    FlushAll,
    /// Its transaction does nothing unless the entry `version` was the last to change the key.
    Watch {
        key: &'a [u8],
        version: Index,
    },
    /// A message for subscribers.
    Publish {
        channel: &'a [u8],
        message: &'a [u8],
    },
    /// A Redis command that may write.
    Command(Invocation<'a>),
    /// A Redis command that only reads. Few callers need more than that, so it is encoded until
    /// [`Reading::invocation`] looks its row up.
    ReadCommand(&'a [u8]),
    /// A typed read, which is never a [`ReadOp::Redis`].
    Read(&'a ReadOp, Sees),
}

/// Which [`crate::Outcome`] a `Set` or a `Remove` gives. Its opcode decides that for good, because
/// snapshots store outcomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Report {
    /// Of a `Set` without a condition or an expiry.
    Put,
    Deleted,
    Swapped,
    Changed,
    /// `Changed`, with the old value.
    OldValue,
}

/// What an operation does with a key that it names.
#[derive(Debug, Clone, Copy)]
pub struct KeyUse<'a> {
    pub key: &'a [u8],
    /// What the user needs. An outcome that depends on the value counts as a read.
    pub access: KeyAccess,
    /// The longest value that the operation compares the key with, or may give to it, in bytes.
    pub value_bytes: usize,
    /// The lease that it attaches the key to.
    pub lease: Option<LeaseId>,
}

/// The lengths to which [`crate::Limits`] apply, in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Longest {
    pub key_bytes: usize,
    pub value_bytes: usize,
}

// Once a translation is inlined, the compiler merges its match with that of the caller. So a plain `SET`
// does not pay for it.

impl<'a> WriteOp<'a> {
    #[inline(always)]
    pub fn ops(&self) -> Ops<'a> {
        let set = |key, value, condition, report| Op::Set {
            key,
            value,
            condition,
            expiry: Expiry::Never,
            report,
        };
        Ops::One(Step::in_first_db(match *self {
            WriteOp::Put { key, value } => set(key, value, Condition::Always, Report::Put),
            WriteOp::CompareAndSet { key, expected, value } => {
                let condition = expected.map_or(Condition::Absent, Condition::Equals);
                set(key, value, condition, Report::Swapped)
            }
            WriteOp::Set { key, value, condition, get } => {
                set(key, value, condition, Report::changed(get))
            }
            WriteOp::Delete { key } => Op::Remove { key, expected: None, report: Report::Deleted },
            WriteOp::Remove { key, expected, get } => {
                Op::Remove { key, expected, report: Report::changed(get) }
            }
            WriteOp::PutMany { pairs } => Op::SetMany(pairs),
            WriteOp::DeleteMany { keys } => Op::RemoveMany(keys),
            WriteOp::Increment { key, delta } => Op::Increment { key, delta },
            WriteOp::Append { key, value, bytes_max } => Op::Append { key, value, bytes_max },
            WriteOp::Flush => Op::Flush,
            WriteOp::Timed { ref op, .. } => return op.ops(),
        }))
    }
}

impl<'a> TimedOp<'a> {
    #[inline(always)]
    fn ops(&self) -> Ops<'a> {
        Ops::One(Step::in_first_db(match *self {
            TimedOp::Set { key, value, condition, get, expiry } => {
                Op::Set { key, value, condition, expiry, report: Report::changed(get) }
            }
            TimedOp::Expire { key, expiry, condition, get } => {
                Op::Expire { key, expiry, condition, get }
            }
            TimedOp::RemoveExpired { keys_max } => Op::RemoveExpired { keys_max },
            TimedOp::Transaction(transaction) => return Ops::Transaction(transaction),
            TimedOp::Redis(RedisOp { db, what }) => {
                let op = match what {
                    Writing::Command(invocation) => Op::Command(invocation),
                    Writing::Op(encoded) => typed_op(encoded),
                    Writing::Watch { key, version } => Op::Watch { key, version },
                    Writing::FlushAll => Op::FlushAll,
                    Writing::Publish { channel, message } => Op::Publish { channel, message },
                };
                return Ops::One(Step { db, names_db: true, op });
            }
        }))
    }
}

#[inline(never)]
fn typed_op(encoded: &[u8]) -> Op<'_> {
    match RedisOp::read_typed(encoded).as_ref().map(WriteOp::ops) {
        Ok(Ops::One(step)) => step.op,
        Ok(Ops::Transaction(_)) | Err(_) => unreachable!("decoding has checked it"),
    }
}

impl TransactionStep<'_> {
    /// In a script, a command may become a whole transaction.
    #[inline]
    pub fn ops(&self) -> Ops<'_> {
        match self {
            TransactionStep::Write(op) => op.ops(),
            TransactionStep::Timed(op) => op.ops(),
            TransactionStep::Read(op) => Ops::One(op.step()),
        }
    }

    /// For a step that was decoded from a transaction.
    #[inline]
    pub(crate) fn step(&self) -> Step<'_> {
        match self.ops() {
            Ops::One(step) => step,
            Ops::Transaction(_) => unreachable!("decoding refuses a nested transaction"),
        }
    }
}

impl ReadOp {
    #[inline]
    pub fn step(&self) -> Step<'_> {
        let ReadOp::Redis(read) = self else {
            return Step::in_first_db(Op::Read(self, Sees::Strings));
        };
        let op = match &read.what {
            Reading::Typed(op, sees) => Op::Read(op, *sees),
            Reading::Command(encoded) => Op::ReadCommand(encoded),
            // Both may meet any key.
            Reading::Index(_) => Op::Read(&ReadOp::RandomKey, Sees::Keys(None)),
        };
        Step { db: read.db, names_db: true, op }
    }
}

impl Report {
    fn changed(with_old_value: bool) -> Self {
        if with_old_value { Report::OldValue } else { Report::Changed }
    }
}

impl<'a> Step<'a> {
    #[inline]
    fn in_first_db(op: Op<'a>) -> Self {
        Step { db: 0, names_db: false, op }
    }
}

impl Transaction<'_> {
    /// Visits the watched keys, each as an [`Op::Watch`], and then the steps, up to the first error.
    pub fn try_for_each_step<E>(
        &self,
        mut visit: impl FnMut(&Step<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        for (key, version) in self.watched.iter() {
            visit(&Step::in_first_db(Op::Watch { key, version }))?;
        }
        self.steps.iter().try_for_each(|step| visit(&step.step()))
    }

    pub(crate) fn for_each_step(&self, mut visit: impl FnMut(&Step<'_>)) {
        let Ok(()) = self.try_for_each_step::<Infallible>(|step| {
            visit(step);
            Ok(())
        });
    }
}

impl Ops<'_> {
    /// Visits the only step, or those of [`Transaction::try_for_each_step`].
    #[inline]
    pub fn for_each_step(&self, mut visit: impl FnMut(&Step<'_>)) {
        match self {
            Ops::One(step) => visit(step),
            Ops::Transaction(transaction) => transaction.for_each_step(visit),
        }
    }

    #[inline]
    pub(crate) fn longest(&self) -> Longest {
        match self {
            Ops::One(step) => step.op.longest(),
            Ops::Transaction(transaction) => {
                let mut all = Longest::default();
                transaction.for_each_step(|step| all.include(step.op.longest()));
                all
            }
        }
    }
}

impl<'a> Op<'a> {
    /// Visits each key that the operation names, up to the first error. The keys of a command are among
    /// its words, and only its row knows which they are. So its client's node has checked them.
    #[inline(always)]
    pub fn try_for_each_key<E>(
        &self,
        mut visit: impl FnMut(KeyUse<'a>) -> Result<(), E>,
    ) -> Result<(), E> {
        let writes = |reads| KeyAccess { reads, writes: true };
        let plain = |key, access| KeyUse { key, access, value_bytes: 0, lease: None };
        let written = |key, value_bytes| KeyUse { value_bytes, ..plain(key, KeyAccess::WRITE) };
        match *self {
            Op::Set { key, value, condition, expiry, .. } => {
                let value_bytes = value.len().max(condition.value_bytes());
                let access = writes(self.sees_value());
                visit(KeyUse { key, access, value_bytes, lease: expiry.lease() })
            }
            Op::Remove { key, expected, report } => {
                let access = writes(report != Report::Deleted);
                visit(KeyUse { value_bytes: expected.map_or(0, <[u8]>::len), ..plain(key, access) })
            }
            Op::SetMany(pairs) => {
                pairs.pairs().try_for_each(|(key, value)| visit(written(key, value.len())))
            }
            Op::RemoveMany(keys) => keys.iter().try_for_each(|key| visit(written(key, 0))),
            Op::Increment { key, .. } => visit(plain(key, KeyAccess::BOTH)),
            Op::Append { key, value, bytes_max } => {
                visit(written(key, value.len().max(bytes_max as usize)))
            }
            Op::Expire { key, expiry, get, .. } => {
                visit(KeyUse { lease: expiry.lease(), ..plain(key, writes(get)) })
            }
            Op::Watch { key, .. } => visit(plain(key, KeyAccess::NONE)),
            Op::Read(read, _) => {
                let (keys, access) = read.named_keys();
                keys.iter().try_for_each(|key| visit(plain(key, access)))
            }
            Op::RemoveExpired { .. }
            | Op::Flush
            | Op::FlushAll
            | Op::Publish { .. }
            | Op::Command(_)
            | Op::ReadCommand(_) => Ok(()),
        }
    }

    #[inline(always)]
    pub fn for_each_key(&self, mut visit: impl FnMut(KeyUse<'a>)) {
        let Ok(()) = self.try_for_each_key::<Infallible>(|used| {
            visit(used);
            Ok(())
        });
    }

    pub fn first_key(&self) -> Option<&'a [u8]> {
        self.try_for_each_key(|used| Err(used.key)).err()
    }

    #[inline(always)]
    pub(crate) fn longest(&self) -> Longest {
        if let Op::Read(read, _) = self {
            return Longest { key_bytes: read.limited_key_bytes(), value_bytes: 0 };
        }
        let mut all = Longest::default();
        self.for_each_key(|KeyUse { key, value_bytes, .. }| {
            all.include(Longest { key_bytes: key.len(), value_bytes });
        });
        all
    }

    pub fn is_read(&self) -> bool {
        matches!(self, Op::Read(..) | Op::ReadCommand(_))
    }

    /// The key whose old value is in the outcome.
    #[inline]
    pub(crate) fn returned_key(&self) -> Option<&'a [u8]> {
        match *self {
            Op::Set { key, report: Report::OldValue, .. }
            | Op::Remove { key, report: Report::OldValue, .. }
            | Op::Expire { key, get: true, .. } => Some(key),
            _ => None,
        }
    }

    /// Whether it returns the old value of its key, or compares it.
    #[inline]
    pub(crate) fn sees_value(&self) -> bool {
        self.returned_key().is_some()
            || matches!(
                self,
                Op::Set { report: Report::Swapped, .. }
                    | Op::Set { condition: Condition::Equals(_), .. }
                    | Op::Remove { expected: Some(_), .. }
            )
    }
}

impl Longest {
    #[inline]
    pub(crate) fn include(&mut self, other: Longest) {
        self.key_bytes = self.key_bytes.max(other.key_bytes);
        self.value_bytes = self.value_bytes.max(other.value_bytes);
    }
}

impl<'a> WriteOp<'a> {
    /// The length of the longest key in the operation, in bytes.
    pub fn key_bytes(&self) -> usize {
        self.ops().longest().key_bytes
    }

    /// The longest value in the operation, or that it may create, in bytes.
    pub fn value_bytes(&self) -> usize {
        self.ops().longest().value_bytes
    }

    /// The first key of an operation that names one. A transaction has steps instead.
    pub fn first_key(&self) -> Option<&'a [u8]> {
        match self.ops() {
            Ops::One(Step { op: Op::Watch { .. }, .. }) | Ops::Transaction(_) => None,
            Ops::One(step) => step.op.first_key(),
        }
    }
}
