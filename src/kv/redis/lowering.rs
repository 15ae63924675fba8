//! Commands with two forms in the log: one of feature level 7, and a typed operation that all releases
//! know, but that sees only the strings of database 0.
//!
//! Only the leader knows, when it proposes an entry, whether anything before it has needed level 7. So a
//! client's node always sends the form of level 7, and the leader lowers it while there is nothing else
//! to see. That way an upgrade can still be undone.

use super::{Reading, RedisOp, Sees, Writing};
use crate::kv::{Command, ReadOp, StepBuffer, TimedOp, Transaction, TransactionStep, WriteOp};
use std::rc::Rc;

/// In place of the timestamp, which the leader fills in: the sender can take the outcome of either form.
pub(crate) const MAY_BE_LOWERED: u64 = 1;

/// Empties all databases, at any feature level.
pub(crate) fn flush_all() -> WriteOp<'static> {
    let op = TimedOp::Redis(RedisOp { db: 0, what: Writing::FlushAll });
    WriteOp::Timed { stamp: MAY_BE_LOWERED, op }
}

/// The same command for a state that has only the strings of database 0, if all of it has such a form.
pub(crate) fn lowered(command: &[u8]) -> Option<Vec<u8>> {
    let Ok(Command::Write { request, op: WriteOp::Timed { stamp: MAY_BE_LOWERED, op } }) =
        Command::decode(command)
    else {
        return None;
    };
    let mut steps = StepBuffer::default();
    let op = match op {
        TimedOp::Redis(RedisOp { what: Writing::FlushAll, .. }) => WriteOp::Flush,
        TimedOp::Transaction(transaction) => {
            for step in transaction.steps.iter() {
                steps.push(&lowered_step(step)?);
            }
            let op = TimedOp::Transaction(Transaction { steps: steps.steps(), ..transaction });
            WriteOp::Timed { stamp: 0, op }
        }
        _ => return None,
    };
    Some(Command::Write { request, op }.to_bytes())
}

fn lowered_step(step: TransactionStep<'_>) -> Option<TransactionStep<'_>> {
    match step {
        TransactionStep::Timed(TimedOp::Redis(op)) => {
            (op.what == Writing::FlushAll).then_some(TransactionStep::Write(WriteOp::Flush))
        }
        TransactionStep::Read(op) => lowered_read(op).map(TransactionStep::Read),
        step => Some(step),
    }
}

fn lowered_read(op: ReadOp) -> Option<ReadOp> {
    let ReadOp::Redis(read) = &op else { return Some(op) };
    match (read.db, &read.what) {
        (0, Reading::Typed(op, Sees::Keys(None))) => Some(op.clone()),
        (0, Reading::Command(_)) => {
            let (_, invocation) = op.command()?;
            Some(invocation.row.typed_read?(invocation.arguments().map(Rc::from).collect()))
        }
        _ => None,
    }
}
