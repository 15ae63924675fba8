//! The newest changes of the store, in log order, each with what it replaced. They feed the change
//! streams, and answer etcd's clients who ask for events or for an earlier revision.
//!
//! Only effects are kept. There is no change for a compare-and-set that found another value, for the
//! removal of a missing key, or for a retry. Each change belongs to the log index that made it. The
//! changes of one index are kept or forgotten together, so a reader that has seen an index can go on
//! with the next.
//!
//! Applying the log fills the history, so every node has it. It is no part of the replicated state:
//! nodes may remember more or less ([`retention`]). While etcd's API is in use, snapshots carry it
//! ([`saved`]). Otherwise it begins anew after a snapshot, and says so.

mod change;
mod collections;
mod index;
mod page;
mod past;
mod record;
mod retention;
mod ring;
mod saved;
#[cfg(test)]
mod tests;

pub use change::{Change, ChangeRef};
pub use collections::{CollectionChange, CollectionEffect};
pub use page::ChangeId;
pub(super) use page::{KeptAt, SharedAt};
pub(super) use record::{Effect, KeptChange, KeptItem, KeptValue};
pub use retention::Hold;
pub use retention::{HISTORY_BYTES_MAX, HistoryLimits};
pub use ring::History;
pub(super) use saved::{HistoryLoader, HistorySaver};

use super::Store;
use page::Address;
use raftkv_raft::Index;

/// The changes of one index, at least one.
#[derive(Clone)]
pub struct EntryChanges<'a> {
    pub index: Index,
    store: &'a Store,
    begin: Address,
    /// How many changes of the index come before `begin`.
    nth: u32,
}

/// Up to so many changes of an entry are read to get past them. Beyond that, a search is faster.
const STEPPED_CHANGES: u32 = 1024;

/// Some of the requested changes are forgotten.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compacted {
    /// The history is still complete from this index on.
    pub first: Index,
}

impl Store {
    /// The changes of `from` and later indices, in order.
    pub fn changes_since(
        &self,
        from: Index,
    ) -> Result<impl Iterator<Item = EntryChanges<'_>>, Compacted> {
        let first = self.history().first();
        if from < first {
            return Err(Compacted { first });
        }
        let unfinished = self.history().unfinished();
        let streamed_since = move |from: Index| {
            let all = self.history().since(from);
            all.take_while(move |it| Some(it.index) != unfinished)
                .filter(|it| it.change.is_streamed())
        };
        let mut changes = streamed_since(from);
        let mut next = changes.next();
        Ok(std::iter::from_fn(move || {
            let first = next.take()?;
            let KeptAt { index, nth, address: begin, .. } = first;
            next = changes.find(|it| it.index != index || it.nth > STEPPED_CHANGES);
            if next.as_ref().is_some_and(|it| it.index == index) {
                changes = streamed_since(index + 1);
                next = changes.next();
            }
            Some(EntryChanges { index, store: self, begin, nth })
        }))
    }
}

impl<'a> EntryChanges<'a> {
    pub fn changes(&self) -> impl Iterator<Item = ChangeRef<'a>> + use<'a> {
        self.numbered_from(0, |_| true).map(|(_, change)| change)
    }

    /// The changes with their numbers in the entry, from that number on. A change whose key is not
    /// wanted may lack its value.
    pub fn numbered_from<F: Fn(&[u8]) -> bool>(
        &self,
        from: u32,
        is_wanted: F,
    ) -> impl Iterator<Item = (u32, ChangeRef<'a>)> + use<'a, F> {
        self.with_lengths(from, is_wanted).map(|(nth, change, _)| (nth, change))
    }

    /// Like `numbered_from`, each with the length of the value that it lacks.
    pub fn with_lengths<F: Fn(&[u8]) -> bool>(
        &self,
        from: u32,
        is_wanted: F,
    ) -> impl Iterator<Item = (u32, ChangeRef<'a>, usize)> + use<'a, F> {
        let (index, store) = (self.index, self.store);
        let mut start = (self.begin, ChangeId { index, nth: self.nth });
        if from > STEPPED_CHANGES
            && let Some(found) = store.history().changes_at(ChangeId { index, nth: from }).next()
        {
            start = (found.address, found.id());
        }
        let all = store.history().changes_from(start.0, start.1);
        let all = all.take_while(move |it| it.index == index).skip_while(move |it| it.nth < from);
        all.filter_map(move |KeptAt { nth, change, .. }| {
            let KeptChange { key, effect, .. } = change;
            let change = match effect {
                Effect::Set { value, .. } if value.rope().is_some() && !is_wanted(key) => {
                    return Some((nth, ChangeRef::Set { key, value: b"" }, value.len()));
                }
                Effect::Set { value, .. } => ChangeRef::Set { key, value: store.kept_bytes(value) },
                Effect::Deleted => ChangeRef::Deleted { key },
                Effect::Flushed => ChangeRef::Flushed,
                Effect::Rescheduled { .. } => return None,
            };
            Some((nth, change, 0))
        })
    }
}
