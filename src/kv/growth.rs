//! The size of the store, and how much a command can add to it. `--store-bytes-max` limits this size.

use super::integer::{INTEGER_BYTES_MAX, parse_integer};
use super::units::ITEM_BYTES;
use super::{Command, Store, TimedOp, TransactionStep, WriteOp};

impl Store {
    /// Memory of all keys and values with their overhead, in bytes. It does not include sessions, the
    /// history of changes, and old items that a snapshot still needs.
    pub fn stored_bytes(&self) -> usize {
        self.total_bytes()
            + self.databases().map(|(_, store)| store.len()).sum::<usize>() * ITEM_BYTES
    }

    /// Bytes that a value of this length adds to the store.
    pub(super) fn growth_by(&self, key: &[u8], value_bytes: usize) -> usize {
        match self.value_bytes(key) {
            Some(before) => value_bytes.saturating_sub(before),
            None => ITEM_BYTES + key.len() + value_bytes,
        }
    }

    fn growth_by_number(&self, key: &[u8], delta: i64) -> usize {
        let sum = match self.item(key) {
            Some(item) => parse_integer(&item.value).and_then(|number| number.checked_add(delta)),
            None => Some(delta),
        };
        // A value that is no number is refused later, when the command is executed.
        let digits = sum.map_or(0, |sum| sum.to_string().len().min(INTEGER_BYTES_MAX));
        self.growth_by(key, digits)
    }
}

impl WriteOp<'_> {
    /// The most bytes that the operation adds to the present store, if its condition holds.
    pub fn growth_bytes(&self, store: &Store) -> usize {
        match self {
            WriteOp::Put { key, value }
            | WriteOp::Set { key, value, .. }
            | WriteOp::CompareAndSet { key, value, .. } => store.growth_by(key, value.len()),
            WriteOp::PutMany { pairs } => {
                pairs.pairs().map(|(key, value)| store.growth_by(key, value.len())).sum()
            }
            WriteOp::Append { key, value, .. } => {
                let before = store.value_bytes(key).unwrap_or(0);
                store.growth_by(key, before + value.len())
            }
            WriteOp::Increment { key, delta } => store.growth_by_number(key, *delta),
            WriteOp::Timed { op, .. } => op.growth_bytes(store),
            WriteOp::Delete { .. }
            | WriteOp::DeleteMany { .. }
            | WriteOp::Remove { .. }
            | WriteOp::Flush => 0,
        }
    }
}

impl TimedOp<'_> {
    fn growth_bytes(&self, store: &Store) -> usize {
        match self {
            TimedOp::Set { key, value, .. } => store.growth_by(key, value.len()),
            TimedOp::Expire { .. } | TimedOp::RemoveExpired { .. } => 0,
            TimedOp::Redis(op) => op.growth_bytes(store),
            // Bytes that one step frees do not count for another: the step may find nothing to free.
            TimedOp::Transaction(transaction) => transaction
                .steps
                .iter()
                .map(|step| match step {
                    // An earlier step may have changed the number.
                    TransactionStep::Write(WriteOp::Increment { key, .. }) => {
                        store.growth_by(key, INTEGER_BYTES_MAX)
                    }
                    TransactionStep::Write(op) => op.growth_bytes(store),
                    TransactionStep::Timed(op) => op.growth_bytes(store),
                    TransactionStep::Read(_) => 0,
                })
                .sum(),
        }
    }
}

impl Command<'_> {
    /// The same for a command.
    pub fn growth_bytes(&self, store: &Store) -> usize {
        match self {
            Command::Write { op, .. } => op.growth_bytes(store),
            Command::Txn(txn) => txn.growth_bytes(store),
            Command::OpenSession
            | Command::Users(_)
            | Command::Lease(_)
            | Command::Compact { .. } => 0,
        }
    }
}
