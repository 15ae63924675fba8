//! Keeps the contents of the indexes in step with their definitions and with the keys.

use super::Indexes;
use crate::Machine;
use std::time::Duration;

/// What a turn may spend on indexes.
#[derive(Debug, Clone, Copy)]
pub struct IndexBudget {
    /// The work ([`crate::Needs`]) for stale keys, and as much again for building and for freeing.
    pub work: u64,
    /// The memory that builds may still take.
    pub room_bytes: usize,
}

impl Indexes {
    /// Has the next update compare the contents with the definitions.
    pub(super) fn note_definitions(&mut self) {
        if !self.definitions.is_empty() {
            self.derived.get_or_insert_default();
        }
        if let Some(derived) = &mut self.derived {
            derived.is_current = false;
        }
        self.cursors.keep_those_of(&|name| self.definitions.get(name).is_some());
    }

    /// This state has replaced `old`, whose indexes are freed little by little.
    pub fn take_over(&mut self, old: Indexes) {
        if let Some(old) = old.derived {
            self.derived.get_or_insert_default().discard_all(*old);
        }
    }
}

impl Machine {
    /// If not, the other functions here have nothing to do.
    #[inline]
    pub fn uses_indexes(&self) -> bool {
        self.indexes.derived.is_some()
    }

    /// Whether [`Machine::update_indexes`] would do anything.
    pub fn has_index_work(&self, room_bytes: usize) -> bool {
        self.indexes.derived.as_ref().is_some_and(|it| it.has_work(self.store(), room_bytes))
    }

    /// A measure of the stale keys: their bytes, and some more for each. It is 0 if there are none.
    pub fn index_backlog_bytes(&self) -> usize {
        self.indexes.derived.as_ref().map_or(0, |derived| derived.backlog_bytes())
    }

    /// This much time has passed, and a read may now take so much memory.
    #[inline]
    pub fn age_cursors(&mut self, elapsed: Duration, bytes_max: usize) {
        self.indexes.cursors.age(elapsed, bytes_max);
    }

    /// Brings the indexes nearer to the keys.
    pub fn update_indexes(&mut self, budget: IndexBudget) {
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
