//! The transactions that cannot fail half way, and so need no undo. Job queues and rate limiters send
//! these, and keeping the old version of a tree would cost more than all their work.
//!
//! Their replies and their work are far below any bounds. Their old versions may not be, but then the
//! undo would be dropped, because their steps need nothing (`needs.rs`). So the result is the same
//! either way, and what counts as modest is no part of the log's format.

use crate::entry::op::Op;
use crate::redis::Reading;
use crate::rules::COUNTED_TRANSACTIONS;
use crate::{FeatureLevel, ReadOp, Transaction};

/// The longest modest reply is that of `HINCRBYFLOAT`, with 5 KB. So many fit into any allowance.
const STEPS_MAX: usize = 128;
const STEPS_BYTES_MAX: usize = 256 * 1024;
/// What the outcomes of so many typed operations need at most.
const ANSWER_BYTES_MIN: u32 = 64 * 1024;

pub(super) fn cannot_fail(transaction: &Transaction<'_>, level: FeatureLevel) -> bool {
    let Transaction { steps, answer_bytes_max, .. } = transaction;
    let mut has_begun = false;
    level >= COUNTED_TRANSACTIONS
        && steps.count() <= STEPS_MAX
        && steps.bytes() <= STEPS_BYTES_MAX
        && *answer_bytes_max >= ANSWER_BYTES_MIN
        && steps.iter().all(|step| match step.step().op {
            // A conflict before the first change has nothing to undo.
            Op::Watch { .. } => !has_begun,
            op => {
                has_begun = true;
                is_modest(&op)
            }
        })
}

fn is_modest(op: &Op<'_>) -> bool {
    match op {
        Op::Command(command) => command.is_modest(),
        Op::ReadCommand(encoded) => Reading::invocation(encoded).is_modest(),
        Op::Set { .. } | Op::Remove { .. } | Op::Expire { .. } => op.returned_key().is_none(),
        Op::SetMany(_) | Op::RemoveMany(_) | Op::Increment { .. } | Op::Publish { .. } => true,
        Op::Read(read, _) => matches!(read, ReadOp::Expiry(_)),
        Op::Append { .. }
        | Op::RemoveExpired { .. }
        | Op::Flush
        | Op::FlushAll
        | Op::Watch { .. } => false,
    }
}
