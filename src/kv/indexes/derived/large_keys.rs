//! The keys that take much memory while an index reads them. The index needs that memory again whenever
//! such a key changes, and after each restart.

use std::collections::BTreeMap;

/// Less fits into what even a full node has to spare.
pub(super) const LARGE_SCRATCH_BYTES: usize = 1024 * 1024;

#[derive(Default)]
pub(super) struct LargeKeys {
    scratch_bytes: BTreeMap<Vec<u8>, usize>,
    highest_bytes: usize,
}

impl LargeKeys {
    pub fn highest_bytes(&self) -> usize {
        self.highest_bytes
    }

    /// Reading the key has taken so much. That is 0 for a key that is gone.
    pub fn note(&mut self, key: &[u8], bytes: usize) {
        let old = self.scratch_bytes.remove(key);
        if bytes >= LARGE_SCRATCH_BYTES {
            self.scratch_bytes.insert(key.to_vec(), bytes);
            self.highest_bytes = self.highest_bytes.max(bytes);
        }
        if old == Some(self.highest_bytes) && bytes < self.highest_bytes {
            self.highest_bytes = self.scratch_bytes.values().copied().max().unwrap_or(0);
        }
    }
}
