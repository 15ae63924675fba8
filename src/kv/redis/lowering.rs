//! Commands with two forms in the log: one of feature level 7, and a typed operation that all releases
//! know, but that sees only the strings of database 0.
//!
//! Only the leader knows, when it proposes an entry, whether anything before it has needed level 7. So a
//! client's node always sends the form of level 7, and the leader lowers it while there is nothing else
//! to see. That way an upgrade can still be undone.

use super::{Reading, RedisOp, Sees, Writing};
use crate::kv::entry::op::{Op, Ops, Step};
use crate::kv::{
    Command, FeatureLevel, Opcode, ReadOp, RequestId, StepBuffer, TimedOp, Transaction,
    TransactionStep, WriteOp,
};
use std::rc::Rc;

/// In place of the timestamp, which the leader fills in: the sender can take the outcome of either form.
pub(crate) const MAY_BE_LOWERED: u64 = 1;

/// Empties all databases, at any feature level.
pub(crate) fn flush_all() -> WriteOp<'static> {
    let op = TimedOp::Redis(RedisOp { db: 0, what: Writing::FlushAll });
    WriteOp::Timed { stamp: MAY_BE_LOWERED, op }
}

/// The request id and the operation of a command whose sender allows the other form.
fn offered(command: &[u8]) -> Option<(Option<RequestId>, Ops<'_>)> {
    match Command::decode(command) {
        Ok(Command::Write { request, op: op @ WriteOp::Timed { stamp: MAY_BE_LOWERED, .. } }) => {
            Some((request, op.ops()))
        }
        _ => None,
    }
}

/// The command for a state that has only the strings of database 0, if all of it has such a form.
pub(crate) fn lowered(command: &[u8]) -> Option<Vec<u8>> {
    let (request, ops) = offered(command)?;
    let mut steps = StepBuffer::default();
    let op = match ops {
        Ops::One(Step { op: Op::FlushAll, .. }) => WriteOp::Flush,
        Ops::One(_) => return None,
        Ops::Transaction(transaction) => {
            for step in transaction.steps.iter() {
                steps.push(&lowered_step(step)?);
            }
            let op = TimedOp::Transaction(Transaction { steps: steps.steps(), ..transaction });
            WriteOp::Timed { stamp: 0, op }
        }
    };
    Some(Command::Write { request, op }.to_bytes())
}

/// The feature level of [`lowered`], without copying the values of the command.
pub(crate) fn lowered_level(command: &[u8]) -> Option<FeatureLevel> {
    let (_, ops) = offered(command)?;
    let opcode = match ops {
        Ops::One(Step { op: Op::FlushAll, .. }) => Opcode::Flush,
        Ops::One(_) => return None,
        Ops::Transaction(Transaction { steps, reply, .. }) => {
            steps.iter().try_for_each(|step| lowered_step(step).map(drop))?;
            if reply.is_some() { Opcode::Script } else { Opcode::Transaction }
        }
    };
    Some(opcode.level().max(ops.level_of_leases()))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::{Condition, Expiry, WatchedBuffer};

    #[test]
    fn the_level_of_a_lowered_command_is_known_without_encoding_it() {
        let set = |expiry| {
            let condition = Condition::Always;
            TransactionStep::Timed(TimedOp::Set {
                key: b"k",
                value: b"v",
                condition,
                get: false,
                expiry,
            })
        };
        let count = |db| {
            TransactionStep::Read(ReadOp::in_database(
                db,
                Reading::Typed(ReadOp::Digest, Sees::Keys(None)),
            ))
        };
        let cases = [
            (set(Expiry::Never), None, Some(2)),
            (set(Expiry::Never), Some(&b"+OK\r\n"[..]), Some(4)),
            (set(Expiry::Lease(1)), None, Some(4)),
            (set(Expiry::Lease(u64::MAX)), None, Some(6)),
            (flush_all().into(), None, Some(2)),
            (count(1), None, None),
        ];
        let check = |op: WriteOp<'_>, level: Option<FeatureLevel>| {
            let command = Command::Write { request: None, op }.to_bytes();
            (lowered(&command).map(|it| Command::level(&it)), lowered_level(&command))
                == (level, level)
        };
        assert!(check(flush_all(), Some(2)));
        for (step, reply, level) in cases {
            let (watched, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
            steps.push(&count(0));
            steps.push(&step);
            let (watched, steps) = (watched.watched(), steps.steps());
            let op =
                TimedOp::Transaction(Transaction { watched, answer_bytes_max: 100, steps, reply });
            assert!(check(WriteOp::Timed { stamp: MAY_BE_LOWERED, op }, level), "{step:?}");
            assert!(check(WriteOp::Timed { stamp: 0, op }, None), "{step:?}");
        }
    }
}
