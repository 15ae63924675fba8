//! The batch that the next sync writes: its records, and the indexes of its entries.

use super::record::{self, BATCH_HEADER_BYTES};
use raftkv_raft::{Entry, Index, Position};

/// Bytes of batch buffer kept between batches. What a rare huge batch needs above that is freed
/// afterwards.
pub const KEPT_BUFFER_BYTES: usize = 4 << 20;

/// Everything appended since the last sync.
pub struct Batch {
    /// Room for a batch header, then the records.
    pub bytes: Vec<u8>,
    /// The lowest and the highest index of an entry in it; 0 if there is none.
    pub first_index: Index,
    pub last_index: Index,
    /// The position of the last record, if that is an entry.
    before: Option<Position>,
    /// The batch makes the log before it void.
    pub has_base: bool,
    pub replaces_own_entries: bool,
}

impl Batch {
    pub fn new() -> Self {
        Batch {
            bytes: vec![0; BATCH_HEADER_BYTES],
            first_index: 0,
            last_index: 0,
            before: None,
            has_base: false,
            replaces_own_entries: false,
        }
    }

    pub fn put_entry(&mut self, entry: &Entry) {
        let Entry { term, index, .. } = *entry;
        record::put_entry(&mut self.bytes, self.before, entry);
        if self.first_index == 0 || index < self.first_index {
            self.first_index = index;
        }
        self.replaces_own_entries |= index <= self.last_index;
        self.last_index = self.last_index.max(index);
        self.before = Some(Position { index, term });
    }

    pub fn put_base(&mut self, base: Position) {
        record::put_base(&mut self.bytes, base);
        self.first_index = 0;
        self.last_index = 0;
        self.before = None;
        self.has_base = true;
    }

    pub fn has_records(&self) -> bool {
        self.bytes.len() > BATCH_HEADER_BYTES
    }

    pub fn clear(&mut self) {
        self.bytes.truncate(BATCH_HEADER_BYTES);
        self.bytes.shrink_to(KEPT_BUFFER_BYTES);
        self.first_index = 0;
        self.last_index = 0;
        self.before = None;
        self.has_base = false;
        self.replaces_own_entries = false;
    }
}
