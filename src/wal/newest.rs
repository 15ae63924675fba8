//! The part of the log that a start keeps in memory. The rest stays on disk, and is read again when it
//! is needed.

use raftkv_raft::{Entry, Index, Payload};
use std::collections::VecDeque;

/// The newest entries of a log, as many as fit in `bytes_max`.
#[derive(Default)]
pub struct Newest {
    /// Contiguous up to the end of the log. Empty if the run has no entries.
    pub entries: VecDeque<Entry>,
    bytes: usize,
    bytes_max: usize,
    /// All entries that hold a membership, also from the part that is only on disk.
    pub members: Vec<Entry>,
}

impl Newest {
    pub fn within(bytes_max: usize) -> Newest {
        Newest { bytes_max, ..Newest::default() }
    }

    /// Appends an entry. It replaces everything from its index on.
    pub fn push(&mut self, entry: Entry) {
        self.truncate_from(entry.index);
        if let Payload::Members(_) = &entry.payload {
            self.members.push(entry.clone());
        }
        self.bytes += entry.cost_bytes();
        self.entries.push_back(entry);
        while self.bytes > self.bytes_max && self.entries.len() > 1 {
            let oldest = self.entries.pop_front();
            self.bytes -= oldest.map_or(0, |oldest| oldest.cost_bytes());
        }
    }

    /// Drops the entry at an index and all after it.
    pub fn truncate_from(&mut self, index: Index) {
        while let Some(last) = self.entries.back().filter(|last| last.index >= index) {
            self.bytes -= last.cost_bytes();
            self.entries.pop_back();
        }
        while self.members.pop_if(|last| last.index >= index).is_some() {}
    }
}
