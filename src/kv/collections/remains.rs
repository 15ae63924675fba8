//! Collections that the store no longer uses, freed a few nodes at a time.

use super::block_tree::BlockRemains;
use super::element::Element;
use super::{Collection, Collections, Slot};
use crate::kv::FreeBudget;
use crate::kv::tree::Remains;
use std::fmt;

#[derive(Default)]
pub(in crate::kv) struct CollectionRemains {
    trees: BlockRemains,
    slots: Remains<Slot>,
    elements: Remains<Element>,
}

impl CollectionRemains {
    pub fn add(&mut self, collection: Collection) {
        if let Some(tree) = collection.into_tree() {
            self.trees.add(tree);
        }
    }

    pub fn add_all(&mut self, collections: Collections) {
        self.slots.add(collections.slots);
        self.elements.add(collections.due);
        self.elements.add(collections.by_hash);
    }

    pub fn append(&mut self, other: CollectionRemains) {
        self.trees.append(other.trees);
        self.slots.append(other.slots);
        self.elements.append(other.elements);
    }

    /// How many subtrees are not freed yet.
    pub fn len(&self) -> usize {
        self.trees.len() + self.slots.len() + self.elements.len()
    }

    pub fn free_some(&mut self, budget: &mut FreeBudget) {
        while budget.has_some() {
            if self.trees.free_node(budget) {
                continue;
            }
            if let Some(elements) = self.elements.free_node() {
                budget
                    .take_several(elements.len(), elements.iter().map(Element::memory_bytes).sum());
            } else if let Some(slots) = self.slots.free_node() {
                budget.take_several(slots.len(), 0);
                slots.into_iter().for_each(|slot| self.add(slot.collection));
            } else {
                return;
            }
        }
    }
}

/// Shows no contents: this is not part of the state.
impl fmt::Debug for CollectionRemains {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CollectionRemains").finish_non_exhaustive()
    }
}
