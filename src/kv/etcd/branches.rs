//! Chooses the branches of a transaction, over several turns if its conditions cover many keys.
//!
//! As in etcd, all conditions are about the state before the transaction, those of nested ones too.

use super::KeyValue;
use super::request::{Compare, DeleteRequest, EtcdOp, PutRequest, RangeRequest, TxnRequest};
use super::scan::{Cursor, Halt, ITEM_WORK, Slice, Source};
use crate::Store;
use crate::costs::units::BYTES_PER_WORK;

/// The operations of the chosen branches form one list.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step<'a> {
    /// A transaction begins. It may be a nested one.
    Begin {
        succeeded: bool,
    },
    End,
    Range(RangeRequest<'a>),
    Put(PutRequest<'a>),
    Delete(DeleteRequest<'a>),
}

/// Each slice reads the request from its beginning, and skips the conditions that are decided.
#[derive(Default)]
pub(super) struct Branches {
    /// Whether each condition holds, in the order in which they are reached.
    decided: Vec<bool>,
    /// How far the next one is, and whether it has found a key.
    cursor: Cursor,
    has_keys: bool,
}

impl Branches {
    /// Once this has succeeded, later calls return the same steps without reading the store.
    pub fn choose<'a>(
        &mut self,
        txn: TxnRequest<'a>,
        state: (&Store, &Source),
        slice: &mut Slice,
    ) -> Result<Vec<Step<'a>>, Halt> {
        let mut steps = Vec::new();
        self.add_steps(txn, state, slice, &mut 0, &mut steps)?;
        Ok(steps)
    }

    fn add_steps<'a>(
        &mut self,
        txn: TxnRequest<'a>,
        state: (&Store, &Source),
        slice: &mut Slice,
        reached: &mut usize,
        steps: &mut Vec<Step<'a>>,
    ) -> Result<(), Halt> {
        let mut succeeded = true;
        for compare in txn.compares() {
            if *reached == self.decided.len() {
                let holds = self.holds(&compare?, state, slice)?;
                self.decided.push(holds);
                (self.cursor, self.has_keys) = Default::default();
            }
            succeeded = self.decided[*reached];
            *reached += 1;
            if !succeeded {
                break;
            }
        }
        steps.push(Step::Begin { succeeded });
        for op in txn.ops(succeeded) {
            match op? {
                EtcdOp::Range(range) => steps.push(Step::Range(range)),
                EtcdOp::Put(put) => steps.push(Step::Put(put)),
                EtcdOp::Delete(delete) => steps.push(Step::Delete(delete)),
                EtcdOp::Txn(nested) => self.add_steps(nested, state, slice, reached, steps)?,
                EtcdOp::Empty => {}
            }
        }
        steps.push(Step::End);
        Ok(())
    }

    /// Whether the condition holds for all keys that there are. If there are none, all numbers count as
    /// 0, and no value is like another.
    fn holds(
        &mut self,
        compare: &Compare<'_>,
        state: (&Store, &Source),
        slice: &mut Slice,
    ) -> Result<bool, Halt> {
        let mut holds = true;
        let work = ITEM_WORK + compare.value.len() as u64 / BYTES_PER_WORK;
        self.cursor.walk(state, compare.keys.bounds(), slice, |passed, slice| {
            slice.spend(work);
            (self.has_keys, holds) = (true, compare.holds(&passed.pair()));
            holds
        })?;
        match self.has_keys {
            true => Ok(holds),
            false => Ok(compare.target != Compare::VALUE && compare.holds(&KeyValue::default())),
        }
    }
}
