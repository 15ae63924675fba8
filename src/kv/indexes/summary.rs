//! What operators see of each index at this node.

use super::definitions::SavedIndex;
use crate::Machine;

#[derive(Debug, Clone, Copy, Default)]
pub struct IndexSummary<'a> {
    pub name: &'a [u8],
    pub keys: usize,
    /// The present keys that have a value which does not fit its field.
    pub left_out_keys: usize,
    pub memory_bytes: usize,
    /// From 0 to 1, which only a whole index reaches.
    pub built_share: f64,
}

impl IndexSummary<'_> {
    pub fn is_built(&self) -> bool {
        self.built_share == 1.0
    }
}

impl Machine {
    /// `None`: there is no such index, or this version cannot read its definition.
    pub fn index_summary(&self, name: &[u8]) -> Option<IndexSummary<'_>> {
        self.summary_of(self.definitions().get(name)?)
    }

    /// In the order of their names.
    pub fn index_summaries(&self) -> impl Iterator<Item = IndexSummary<'_>> {
        self.definitions().iter().filter_map(|saved| self.summary_of(saved))
    }

    fn summary_of<'a>(&self, saved: &'a SavedIndex) -> Option<IndexSummary<'a>> {
        let (derived, name) = (self.indexes.derived.as_ref()?, saved.name());
        let Some(live) = derived.find(name) else {
            return (!derived.is_current).then(|| IndexSummary { name, ..IndexSummary::default() });
        };
        Some(IndexSummary {
            name,
            keys: live.index.len(),
            left_out_keys: live.index.left_out_keys(),
            memory_bytes: live.index.memory_bytes(),
            built_share: live.built_share(),
        })
    }
}
