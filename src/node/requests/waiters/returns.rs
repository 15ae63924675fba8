//! Puts back what the leader has popped for a client that had just left.
//!
//! Redis would have sent these elements into a closed connection. So leaving them out is never worse,
//! and they stay out if somebody has meanwhile removed what they would have been a part of.

use crate::kv::op::{Op, Step};
use crate::kv::{Command, Envelope, HeldPop, UsedKey, is_pop};
use crate::node::Node;

/// So many entries after a pop are looked at. Its return follows within a round trip or an election
/// timeout.
const LOOKED_ENTRIES_MAX: usize = 16 * 1024;

impl Node {
    /// At the leader: whether the return of these elements would undo a later write, or bring back a
    /// key without the expiry time that it has got with its push.
    pub(in crate::node) fn is_return_outdated(&self, taken: &HeldPop) -> bool {
        let log = self.raft.log();
        let indexes = (taken.index.saturating_sub(1)..=log.last().index).take(LOOKED_ENTRIES_MAX);
        indexes.filter_map(|index| log.get(index)).any(|entry| {
            let mut is_outdated = false;
            if let Ok(Command::Write { op, .. }) =
                Command::decode(Envelope::command_in(&entry.payload))
            {
                op.ops().for_each_step(|step| {
                    let counts = entry.index > taken.index || matches!(step.op, Op::Expire { .. });
                    is_outdated |= counts && may_remove(step, taken);
                });
            }
            is_outdated
        })
    }
}

fn may_remove(step: &Step<'_>, taken: &HeldPop) -> bool {
    match step.op {
        Op::FlushAll => true,
        _ if step.db != taken.db => false,
        Op::Flush => true,
        Op::ReadCommand(_) | Op::Read(..) | Op::Watch { .. } => false,
        Op::Command(command) => {
            let name = command.row.signature.name;
            let adds = matches!(name, "lpush" | "rpush" | "lpushx" | "rpushx" | "zadd" | "zincrby");
            !adds && !is_pop(name) && command.keys().contains(&&*taken.key)
        }
        op => {
            let mut names_it = false;
            op.visit_keys(&mut |key| {
                names_it |= matches!(key, UsedKey::Named(it) if *it == *taken.key)
            });
            names_it
        }
    }
}
