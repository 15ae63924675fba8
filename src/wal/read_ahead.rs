//! Keeps the rest of a batch for a reader that had no room for it.
//!
//! A batch is only read whole, and may be many times as long as a message to a follower. Without this,
//! each piece would read it again.

use crate::raft::{Entry, Index};
use std::collections::VecDeque;

/// A reader that has not come back within this time has probably gone.
const KEPT_TICKS: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    entries: VecDeque<Entry>,
    /// The tick at which [`ReadAhead::expire`] first saw these entries.
    seen_at_ticks: Option<u64>,
}

impl ReadAhead {
    /// Returns the entries if they begin at `first`. Otherwise they stay for their own reader.
    pub fn take(&mut self, first: Index) -> VecDeque<Entry> {
        match self.entries.front() {
            Some(entry) if entry.index == first => std::mem::take(self).entries,
            _ => VecDeque::new(),
        }
    }

    pub fn keep(&mut self, entries: VecDeque<Entry>) {
        if !entries.is_empty() {
            *self = ReadAhead { entries, seen_at_ticks: None };
        }
    }

    #[inline]
    pub fn expire(&mut self, now_ticks: u64) {
        if !self.entries.is_empty()
            && now_ticks >= *self.seen_at_ticks.get_or_insert(now_ticks) + KEPT_TICKS
        {
            *self = ReadAhead::default();
        }
    }
}
