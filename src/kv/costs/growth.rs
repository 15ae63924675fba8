//! The size of the store, and how much a command can add to it. `--store-bytes-max` limits this size.

use super::units::{EXPIRY_BYTES, ITEM_BYTES};
use crate::entry::op::{Op, Ops, Step};
use crate::strings::integer::INTEGER_BYTES_MAX;
use crate::strings::rope::BLOCK_BYTES;
use crate::{BUFFER_BYTES_MIN, Command, Expiry, Store, WriteOp};

impl Store {
    /// Bytes that a value of this length adds to the store.
    pub(crate) fn growth_by(&self, key: &[u8], value_bytes: usize) -> usize {
        match self.value_bytes(key) {
            Some(before) => value_bytes.saturating_sub(before),
            None => ITEM_BYTES + key.len() + value_bytes,
        }
    }
}

impl WriteOp<'_> {
    /// Whether it can make the state larger.
    pub fn grows(&self) -> bool {
        let mut grows = false;
        self.ops().for_each_step(|step| grows |= step.op.grows());
        grows
    }

    /// The most bytes that the operation adds to the present store, if its condition holds. An expiry
    /// time for an existing key does not count, because a full store allows it.
    pub fn growth_bytes(&self, store: &Store) -> usize {
        match self.ops() {
            Ops::One(step) => step.growth_bytes(store, false),
            // Bytes that one step frees do not count for another: the step may find nothing to free.
            Ops::Transaction(transaction) => {
                let steps = transaction.steps.iter();
                steps.map(|it| it.step().growth_bytes(store, true)).sum()
            }
        }
    }
}

impl Op<'_> {
    #[inline]
    fn grows(&self) -> bool {
        match self {
            Op::Set { .. } | Op::SetMany(_) | Op::Increment { .. } | Op::Append { .. } => true,
            Op::Command(command) => command.grows,
            Op::Remove { .. }
            | Op::RemoveMany(_)
            | Op::Expire { .. }
            | Op::RemoveExpired { .. }
            | Op::Flush
            | Op::FlushAll
            | Op::Publish { .. }
            | Op::Watch { .. }
            | Op::ReadCommand(_)
            | Op::Read(..) => false,
        }
    }
}

impl Step<'_> {
    /// For a command, this is only an estimate.
    #[inline]
    fn growth_bytes(&self, store: &Store, is_in_transaction: bool) -> usize {
        let store = store.database(self.db);
        let old = |key| store?.string(key);
        let growth = |key: &[u8], value_bytes| match store {
            Some(store) => store.growth_by(key, value_bytes),
            None => ITEM_BYTES + key.len() + value_bytes,
        };
        match self.op {
            Op::Set { key, value, expiry: Expiry::After(_) | Expiry::At(_), .. }
                if old(key).is_none() =>
            {
                ITEM_BYTES + EXPIRY_BYTES + key.len() + value.len()
            }
            Op::Set { key, value, .. } => growth(key, value.len()),
            Op::SetMany(pairs) => pairs.pairs().map(|(key, value)| growth(key, value.len())).sum(),
            Op::Append { key, value, .. } => {
                let length = old(key).map_or(0, |it| it.value_bytes()) + value.len();
                // A rope grows by whole blocks, with their nodes.
                let is_rope = length >= BUFFER_BYTES_MIN && !value.is_empty();
                growth(key, length) + if is_rope { value.len() / 16 + 3 * BLOCK_BYTES } else { 0 }
            }
            // An earlier step may have changed the number.
            Op::Increment { key, .. } if is_in_transaction => growth(key, INTEGER_BYTES_MAX),
            Op::Increment { key, delta } => {
                let sum = old(key).map_or(Some(delta), |old| old.integer()?.checked_add(delta));
                // A value that is no number is refused later, when the command is executed.
                growth(key, sum.map_or(0, |sum| sum.to_string().len()))
            }
            Op::Command(command) if command.grows => command.growth_bytes(store),
            op => {
                debug_assert!(!op.grows(), "what can grow has an estimate");
                0
            }
        }
    }
}

impl Command<'_> {
    /// The most bytes that the command adds to the present store.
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
