//! What `DBSIZE` and `RANDOMKEY` know of one database during a script. It is kept up to date from their
//! first call on, so that a loop of them takes linear time.

use std::collections::BTreeMap;

/// The keys of the applied state are named by their ranks.
///
/// The *candidates* are a list of ranks, which begins as 0, 1, 2 and so on. A key that the script has
/// changed is removed when it is drawn, and the last candidate takes its place. So no key is drawn in
/// vain twice, and only the places that differ from their ranks take memory.
pub(super) struct Census {
    /// The applied keys that the scratch has adopted, whether or not they still exist there.
    pub adopted: usize,
    candidates: usize,
    moved: BTreeMap<usize, usize>,
}

impl Census {
    pub fn new(applied: usize, adopted: usize) -> Self {
        Census { adopted, candidates: applied, moved: BTreeMap::new() }
    }

    pub fn candidates(&self) -> usize {
        self.candidates
    }

    pub fn rank_at(&self, place: usize) -> usize {
        self.moved.get(&place).copied().unwrap_or(place)
    }

    pub fn remove_candidate(&mut self, place: usize) {
        self.candidates -= 1;
        let last = self.moved.remove(&self.candidates).unwrap_or(self.candidates);
        if place < self.candidates {
            self.moved.insert(place, last);
        }
    }
}
