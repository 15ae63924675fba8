//! How a script has changed the sizes of its keys, as measured after its run.

/// What the key that receives a job may take besides it, because the nodes of its tree split.
const MOVE_OVERHEAD_BYTES: usize = 16 * 1024;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ScriptGrowth {
    /// The sums over the keys that have become larger, and over those that have become smaller.
    added_bytes: usize,
    freed_bytes: usize,
}

impl ScriptGrowth {
    #[inline]
    pub fn add_key(&mut self, bytes_before: usize, bytes_after: usize) {
        self.added_bytes += bytes_after.saturating_sub(bytes_before);
        self.freed_bytes += bytes_before.saturating_sub(bytes_after);
    }

    /// By how much the store grows.
    #[inline]
    pub fn bytes(self) -> usize {
        self.added_bytes.saturating_sub(self.freed_bytes)
    }

    /// Whether the script mostly moves data between keys, as a worker does that reserves a job.
    pub fn is_move(self) -> bool {
        self.freed_bytes > 0 && self.bytes() <= self.freed_bytes + MOVE_OVERHEAD_BYTES
    }
}
