//! The work on indexes that no entry waits for, and what a node asks in order to plan it.

use super::Derived;
use crate::{IndexBudget, Machine, Store};

impl Machine {
    /// Whether [`Machine::update_indexes`] would do anything.
    pub fn has_stale_keys(&self) -> bool {
        self.indexes.derived.as_ref().is_some_and(|it| !it.is_fresh(self.store()))
    }

    /// The same for [`Machine::build_indexes`].
    pub fn has_index_builds(&self, room_bytes: usize) -> bool {
        self.indexes.derived.as_ref().is_some_and(|it| it.has_builds(room_bytes))
    }

    /// The same for [`Machine::free_indexes`].
    pub fn is_freeing_indexes(&self) -> bool {
        self.indexes.derived.as_ref().is_some_and(|it| it.is_freeing())
    }

    /// Whether the store counts the size that each index will have.
    #[inline]
    pub fn knows_index_sizes(&self) -> bool {
        self.indexes.derived.as_ref().is_none_or(|it| it.knows_sizes(self.store()))
    }

    /// Whether an index waits for memory.
    #[cfg(any(test, feature = "simulation"))]
    pub fn has_suspended_index(&self) -> bool {
        self.indexes.derived.as_ref().is_some_and(|it| it.has_suspended())
    }

    pub fn build_indexes(&mut self, budget: IndexBudget) {
        let revision = self.applied_revision();
        self.with_derived(|it, store| it.build(store, revision, budget));
    }

    /// Frees a part of what is left of indexes and searches, and lowers `work` by what that took.
    pub fn free_indexes(&mut self, work: &mut u64) {
        self.with_derived(|it, store| it.free(store, work));
    }

    fn with_derived(&mut self, change: impl FnOnce(&mut Derived, &mut Store)) {
        assert!(!self.is_applying(), "no index sees a part of an entry");
        let (indexes, store) = self.indexes_and_store();
        let Some(derived) = &mut indexes.derived else { return };
        change(derived, store);
        store.set_index_bytes(derived.memory_bytes());
        store.set_reserve(derived.reserve());
        indexes.derived.take_if(|derived| derived.is_unused());
    }
}
