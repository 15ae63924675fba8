//! How large the sources of a builder may be when its entry is applied. A builder is a command that
//! makes a value out of whole keys, and the unapplied entries before it may fill or rename those.
//!
//! The leader reads these entries only when a builder follows them, so other writes pay nothing.

use crate::kv::entry::op::{Op, Ops, Step};
use crate::kv::redis::{Db, Flow};
use crate::kv::{Command, Envelope, Store};
use crate::raft::{Entry, Index};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// Keys share so many sums, by their hashes. A collision only makes a key count as larger.
const BUCKETS: u64 = 16 * 1024;
/// Nothing bounds this size.
const UNKNOWN: usize = usize::MAX;

#[derive(Debug, Default)]
pub(crate) struct PendingSources {
    /// The newest entry that was read.
    newest: Index,
    /// What the entries may have added to the keys of a name, in any database.
    added: BTreeMap<u64, usize>,
    /// What they may have added to any key.
    unnamed_bytes: usize,
}

/// The real sizes of the keys that a builder names.
#[derive(Debug)]
pub(crate) struct BuilderKeys {
    /// The value that its result replaces.
    pub replaced_bytes: usize,
    /// For `COPY`: the most that its source can have when it is applied.
    pub copied_bytes: Option<usize>,
}

impl PendingSources {
    /// Looks at a builder that will follow the entry `last`. `None`: the `command` is a transaction.
    #[cold]
    pub fn keys_of<'a>(
        &mut self,
        command: &[u8],
        (store, applied): (&Store, Index),
        last: Index,
        entry_at: impl Fn(Index) -> Option<&'a Entry>,
    ) -> Option<BuilderKeys> {
        let Ok(Command::Write { op, .. }) = Command::decode(command) else { return None };
        let Ops::One(Step { db, op: Op::Command(builder), .. }) = op.ops() else { return None };
        self.bytes_of((store, applied), last, entry_at);
        let heap_bytes = |key: &[u8]| {
            let record = store.database(db)?.record(key).filter(|it| !it.is_lent())?;
            Some(record.heap_bytes())
        };
        let keys = builder.keys();
        let (&first, &last) = keys.first().zip(keys.last())?;
        if builder.row.signature.name != "copy" {
            let is_last = matches!(builder.flow(), Flow::FromFirst | Flow::FromAny);
            let replaced_bytes = heap_bytes(if is_last { last } else { first }).unwrap_or(0);
            return Some(BuilderKeys { replaced_bytes, copied_bytes: None });
        }
        let leaves_database = builder.arguments().skip(2).any(|it| it.eq_ignore_ascii_case(b"db"));
        let added = self.added_to(first).saturating_add(self.unnamed_bytes);
        Some(BuilderKeys {
            replaced_bytes: heap_bytes(last).filter(|_| !leaves_database).unwrap_or(0),
            copied_bytes: heap_bytes(first).map(|bytes| bytes.saturating_add(added)),
        })
    }

    /// The size of the sources of the builders in the entry `last`. `None`: it has no bound.
    #[cold]
    pub fn bytes_of<'a>(
        &mut self,
        (store, applied): (&Store, Index),
        last: Index,
        entry_at: impl Fn(Index) -> Option<&'a Entry>,
    ) -> Option<usize> {
        // Another leader may have cut off the entries that were read.
        if self.newest <= applied || self.newest > last {
            *self = PendingSources { newest: applied, ..PendingSources::default() };
        }
        let mut bytes = UNKNOWN;
        while self.newest < last {
            self.newest += 1;
            bytes = self.read(store, entry_at(self.newest));
        }
        Some(bytes).filter(|bytes| *bytes != UNKNOWN)
    }

    /// Returns the size of the sources of the entry's builders.
    fn read(&mut self, store: &Store, entry: Option<&Entry>) -> usize {
        let encoded = entry.map(|entry| Envelope::command_in(&entry.payload));
        let Some(Ok(Command::Write { op, .. })) = encoded.map(Command::decode) else {
            let bytes = encoded.map_or(UNKNOWN, <[u8]>::len);
            self.unnamed_bytes = self.unnamed_bytes.saturating_add(bytes);
            return 0;
        };
        let mut bytes = 0_usize;
        op.ops().for_each_step(|step| bytes = bytes.saturating_add(self.read_step(store, step)));
        bytes
    }

    #[inline(never)]
    fn read_step(&mut self, store: &Store, step: &Step<'_>) -> usize {
        let Op::Command(command) = &step.op else {
            step.op.for_each_key(|used| self.add(used.key, used.value_bytes));
            return 0;
        };
        let keys = command.keys();
        let size = |key: &&[u8]| self.size(store, step.db, key, None);
        let others = keys.iter().skip(1).map(size);
        let (destination, bytes) = match command.flow() {
            Flow::FromRequest => (keys.first(), command.growth_bytes(None)),
            Flow::FromFirst => (keys.last(), keys.first().map_or(0, size)),
            Flow::FromOthers => (keys.first(), others.fold(0, usize::saturating_add)),
            Flow::FromSmallest => (keys.first(), others.min().unwrap_or(0)),
            Flow::FromRange(members) => {
                let size = |key: &&[u8]| self.size(store, step.db, key, members(command));
                (keys.first(), keys.last().map_or(0, size))
            }
            Flow::FromAny => (keys.last(), UNKNOWN),
            Flow::None => return 0,
        };
        match destination {
            // A result replaces what its key has held.
            Some(key) if command.builds_from_keys() => {
                self.add(key, bytes.saturating_sub(self.added_to(key)));
            }
            Some(key) => self.add(key, bytes),
            None => self.unnamed_bytes = self.unnamed_bytes.saturating_add(bytes),
        }
        // What `SETBIT` and its relatives make is not in the request either.
        if command.builds_from_keys() || command.built_length().is_some() { bytes } else { 0 }
    }

    fn add(&mut self, key: &[u8], bytes: usize) {
        let sum = self.added.entry(xxh3_64(key) % BUCKETS).or_default();
        *sum = sum.saturating_add(bytes);
    }

    fn added_to(&self, key: &[u8]) -> usize {
        self.added.get(&(xxh3_64(key) % BUCKETS)).copied().unwrap_or(0)
    }

    /// With `members`, only so many of those that the key has now count.
    fn size(&self, store: &Store, db: Db, key: &[u8], members: Option<usize>) -> usize {
        let record = store.database(db).and_then(|it| it.record(key));
        let present = record.map_or(0, |it| match it.shared_collection().zip(members) {
            _ if it.is_lent() => UNKNOWN,
            Some((tree, count)) => tree.bytes_of_members(count),
            None => it.loaded_bytes(),
        });
        present.saturating_add(self.added_to(key)).saturating_add(self.unnamed_bytes)
    }
}
