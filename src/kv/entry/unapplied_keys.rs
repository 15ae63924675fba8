//! The names of the keys that unapplied entries may use. A script or a read that uses none of these
//! names does not depend on those entries.

use crate::entry::op::{Op, Step};
use crate::redis::signature::Flag;
use crate::{Command, EntryKind, Envelope, QueuesChange, Request, UsedKey};
use raftkv_raft::{Entry, Index, Payload};
use std::collections::{BTreeMap, VecDeque};
use xxhash_rust::xxh3::xxh3_64;

/// A longer entry may have so many keys that waiting for it is cheaper than noting them.
const ENTRY_BYTES_MAX: usize = 256 * 1024;

#[derive(Debug, Default)]
pub struct UnappliedKeys {
    /// The hash of each name in any database, with its newest entry.
    names: BTreeMap<u64, Index>,
    /// The same, the oldest entry first.
    order: VecDeque<(Index, u64)>,
}

impl UnappliedKeys {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    #[inline]
    pub fn may_use(&self, key: &[u8]) -> bool {
        !self.is_empty() && self.names.contains_key(&xxh3_64(key))
    }

    /// Forgets the entries, and returns their indexes in order.
    pub fn take(&mut self) -> Vec<Index> {
        let mut indexes: Vec<Index> = std::mem::take(self).order.iter().map(|it| it.0).collect();
        indexes.dedup();
        indexes
    }

    pub fn forget_upto(&mut self, applied: Index) {
        while let Some(&(index, hash)) = self.order.front().filter(|(index, _)| *index <= applied) {
            self.order.pop_front();
            if self.names.get(&hash) == Some(&index) {
                self.names.remove(&hash);
            }
        }
    }

    /// No entry after this one has been added yet.
    pub fn add(&mut self, name: &[u8], index: Index) {
        let hash = xxh3_64(name);
        self.names.insert(hash, index);
        self.order.push_back((index, hash));
    }

    /// Returns false if the entry may change keys that it does not name, or the rules for scripts. The
    /// caller asks `Queues::may_take_back` too, which depends on the state.
    pub fn note(&mut self, entry: &Entry) -> bool {
        let command = Envelope::command_in(&entry.payload);
        // A script that meets a due key has it removed first, so it never depends on such a removal.
        if command.is_empty() || Command::removes_expired(command) {
            return !matches!(entry.payload, Payload::Members(_));
        }
        if EntryKind::of(command) == EntryKind::Queues {
            return QueuesChange::only_confirms(command);
        }
        let mut names_all = true;
        let mut visit = |key: UsedKey<'_>| match key {
            UsedKey::Named(name) => self.add(name, entry.index),
            UsedKey::Values(..) | UsedKey::Any => names_all = false,
        };
        match Command::decode(command) {
            _ if command.len() > ENTRY_BYTES_MAX => return false,
            Ok(Command::Write { op, .. }) => op.ops().for_each_step(|step| {
                if uses_whole_database(step) {
                    visit(UsedKey::Any);
                }
                step.op.visit_keys(&mut visit);
            }),
            Ok(Command::Txn(_)) => {
                Request::Write { command: command.into() }.visit_keys(&mut visit)
            }
            Ok(Command::OpenSession | Command::Compact { .. }) => {}
            Ok(Command::Users(_) | Command::Lease(_)) | Err(_) => return false,
        }
        names_all
    }
}

impl QueuesChange {
    /// Whether the entry ends holds, or ends or claims deliveries, and returns nothing.
    pub fn only_confirms(command: &[u8]) -> bool {
        match QueuesChange::decode(command) {
            Ok(QueuesChange::Settle { returned, .. }) => returned.is_empty(),
            Ok(QueuesChange::SettleDeliveries { returned, .. }) => returned.is_empty(),
            Ok(QueuesChange::ClaimDeliveries(_)) => true,
            _ => false,
        }
    }
}

impl Request {
    /// Whether the reply to this read depends on nothing but named keys, of which all pass the test.
    pub fn reads_only(&self, passes: &dyn Fn(&[u8]) -> bool) -> bool {
        let op = match self {
            Request::Get { key } => return passes(key),
            Request::Read(op) if !op.is_search() => op,
            _ => return false,
        };
        // Counts, digests, barriers and etcd's ranges, which report the store's revision, name no key.
        let mut keys = Vec::new();
        if let Some((_, command)) = op.command() {
            let mut searches = false;
            command.visit_keys(&mut |key| searches |= !matches!(key, UsedKey::Named(_)));
            if !searches {
                keys = command.keys();
            }
        } else {
            op.step().op.for_each_key(|used| keys.push(used.key));
        }
        !keys.is_empty() && keys.into_iter().all(passes)
    }
}

fn uses_whole_database(step: &Step<'_>) -> bool {
    match step.op {
        Op::Command(command) => command.row.signature.has(Flag::WholeStore),
        op => matches!(op, Op::Flush | Op::FlushAll),
    }
}
