//! Connects the search engine (`search/`) to the store.
//!
//! Only the definitions of indexes are replicated (`definitions.rs`). They belong to database 0, and a
//! flush of that database removes them. Each node derives the contents from its own keys (`derived.rs`),
//! between entries. So apply never asks an index, and a restart, a snapshot from the leader, a rollback
//! and an undo need no code of their own.
//!
//! A search is a read (`read.rs`). It begins at a moment when its index has every applied write, and
//! sees the keys of that moment however long it takes. Like `KEYS`, it follows the removal of all due
//! keys through the log, so no clock decides what it finds.

mod aliases;
mod content;
mod cursors;
mod definitions;
mod derived;
mod drop_mark;
mod read;
mod summary;
#[cfg(test)]
mod tests;

pub(crate) use aliases::Alias;
pub(crate) use definitions::{Definitions, IndexChange, SavedIndex};
pub(crate) use drop_mark::DropMark;
pub(crate) use read::{IndexAnswer, IndexQuestion, IndexRead, ReadStep, RunningSearch};
pub(crate) use summary::IndexSummary;

use super::{Machine, Outcome};
use crate::util::codec::Malformed;
use crate::util::resp::error_reply;
use cursors::Cursors;
use derived::Derived;
use std::fmt;
use std::time::Duration;

#[derive(Default)]
pub(super) struct Indexes {
    definitions: Definitions,
    /// `None` while there is no index, and nothing of one to free.
    derived: Option<Box<Derived>>,
    cursors: Cursors,
}

/// What a turn may spend on indexes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IndexBudget {
    /// The work ([`super::Needs`]) for stale keys, and as much again for building and for freeing.
    pub work: u64,
    /// The memory that builds may still take.
    pub room_bytes: usize,
}

impl Indexes {
    pub fn of(definitions: Definitions) -> Self {
        let derived = (!definitions.is_empty()).then(Box::default);
        Indexes { derived, definitions, cursors: Cursors::default() }
    }

    pub fn change(&mut self, entry: &[u8]) -> Result<Outcome, Malformed> {
        let changed = self.definitions.apply(IndexChange::decode(entry)?);
        self.derived.get_or_insert_default().is_current = false;
        self.cursors.keep_those_of(&|name| self.definitions.get(name).is_some());
        Ok(Outcome::reply(
            changed.map_or_else(|error| error_reply(&error), |()| b"+OK\r\n".to_vec()),
        ))
    }

    #[cold]
    pub fn flush(&mut self) {
        self.definitions = Definitions::default();
        self.cursors.keep_those_of(&|_| false);
        if let Some(derived) = &mut self.derived {
            derived.is_current = false;
        }
    }

    /// This state has replaced `old`, whose indexes are freed little by little.
    pub fn take_over(&mut self, old: Indexes) {
        if let Some(old) = old.derived {
            self.derived.get_or_insert_default().discard_all(*old);
        }
    }
}

/// Shows only the definitions, so equal states look alike.
impl fmt::Debug for Indexes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.definitions.fmt(f)
    }
}

impl Machine {
    #[inline]
    pub(crate) fn definitions(&self) -> &Definitions {
        &self.indexes.definitions
    }

    /// If not, the other functions here have nothing to do.
    #[inline]
    pub(crate) fn uses_indexes(&self) -> bool {
        self.indexes.derived.is_some()
    }

    /// Whether [`Machine::update_indexes`] would do anything.
    pub(crate) fn has_index_work(&self, room_bytes: usize) -> bool {
        self.indexes.derived.as_ref().is_some_and(|it| it.has_work(self.store(), room_bytes))
    }

    /// A measure of the stale keys: their bytes, and some more for each. It is 0 if there are none.
    pub(crate) fn index_backlog_bytes(&self) -> usize {
        self.indexes.derived.as_ref().map_or(0, |derived| derived.backlog_bytes())
    }

    /// This much time has passed, and a read may now take so much memory.
    #[inline]
    pub(crate) fn age_cursors(&mut self, elapsed: Duration, bytes_max: usize) {
        self.indexes.cursors.age(elapsed, bytes_max);
    }

    /// Brings the indexes nearer to the keys.
    pub(crate) fn update_indexes(&mut self, budget: IndexBudget) {
        assert!(!self.is_applying(), "no index sees a part of an entry");
        let revision = self.applied_revision();
        let (Indexes { definitions, derived, .. }, store) = self.indexes_and_store();
        if let Some(derived) = derived {
            derived.update(definitions, store, revision, budget);
        }
        derived.take_if(|derived| derived.is_unused());
        store.set_index_bytes(derived.as_ref().map_or(0, |derived| derived.memory_bytes()));
    }
}
