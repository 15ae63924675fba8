//! Keeps the rest of a batch for a reader that had no room for it.
//!
//! A batch is only read whole, and may be many times as long as a message to a follower. Without this,
//! each piece would read it again.

use raftkv_raft::{Entry, Index};
use std::collections::VecDeque;

/// A reader that has not come back within this time has probably gone.
const KEPT_TICKS: u64 = 100;
/// Two followers of five may catch up at once. Each further reader could hold another batch in memory.
const READERS_MAX: usize = 2;

#[derive(Debug)]
struct Rest {
    entries: VecDeque<Entry>,
    /// The tick at which [`ReadAhead::expire`] first saw it.
    seen_at_ticks: Option<u64>,
}

/// One rest for each reader, the oldest first. None is empty.
#[derive(Debug, Default)]
pub(super) struct ReadAhead(Vec<Rest>);

impl ReadAhead {
    /// The entries that begin at `first`, or none.
    pub fn take(&mut self, first: Index) -> VecDeque<Entry> {
        let at = self.0.iter().position(|rest| rest.entries[0].index == first);
        at.map(|at| self.0.remove(at).entries).unwrap_or_default()
    }

    pub fn keep(&mut self, entries: VecDeque<Entry>) {
        if !entries.is_empty() {
            if self.0.len() == READERS_MAX {
                self.0.remove(0);
            }
            self.0.push(Rest { entries, seen_at_ticks: None });
        }
    }

    #[inline]
    pub fn expire(&mut self, now: u64) {
        self.0.retain_mut(|rest| now < *rest.seen_at_ticks.get_or_insert(now) + KEPT_TICKS);
    }
}
