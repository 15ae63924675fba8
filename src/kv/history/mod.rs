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
pub(crate) use page::ChangeId;
pub(super) use page::KeptAt;
pub(super) use record::{Effect, KeptChange, KeptItem, KeptValue};
pub(crate) use retention::Hold;
pub use retention::{HISTORY_BYTES_MAX, HistoryLimits};
pub use ring::History;
pub(super) use saved::{HistoryLoader, HistorySaver};

use super::Store;
use crate::raft::Index;
use page::Address;

/// The changes of one index, at least one.
#[derive(Clone)]
pub struct EntryChanges<'a> {
    pub index: Index,
    store: &'a Store,
    begin: Address,
}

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
        let first = self.history.first();
        if from < first {
            return Err(Compacted { first });
        }
        let unfinished = self.history.unfinished();
        let finished = self.history.since(from).take_while(move |it| Some(it.index) != unfinished);
        let mut changes = finished.filter(|it| it.change.is_streamed());
        let mut next = changes.next();
        Ok(std::iter::from_fn(move || {
            let first = next.take()?;
            next = changes.find(|it| it.index != first.index);
            Some(EntryChanges { index: first.index, store: self, begin: first.address })
        }))
    }
}

impl<'a> EntryChanges<'a> {
    pub fn changes(&self) -> impl Iterator<Item = ChangeRef<'a>> + use<'a> {
        let (index, store) = (self.index, self.store);
        let all = store.history.changes_from(self.begin, ChangeId::default());
        let all = all.take_while(move |it| it.index == index);
        all.filter_map(move |KeptAt { change: KeptChange { key, effect, .. }, .. }| match effect {
            Effect::Set { value, .. } => {
                Some(ChangeRef::Set { key, value: store.kept_bytes(key, value) })
            }
            Effect::Deleted => Some(ChangeRef::Deleted { key }),
            Effect::Flushed => Some(ChangeRef::Flushed),
            Effect::Rescheduled { .. } => None,
        })
    }
}
