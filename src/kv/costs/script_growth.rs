//! How a script has changed the sizes of its keys, as measured after its run.

/// A job may take so many further times its size in the key that receives it. A sorted set has each
/// member twice, and the nodes of its tree have copies once they split.
const MOVE_COPIES: usize = 4;
/// What such splits add to a small job.
const MOVE_OVERHEAD_BYTES: usize = 16 * 1024;

#[derive(Debug, Clone, Copy, Default)]
pub struct ScriptGrowth {
    /// The sums over the keys that have become larger, and over those that have become smaller.
    added_bytes: usize,
    freed_bytes: usize,
    /// A collection has lost elements. Small ones free nothing until their whole block is empty.
    has_taken: bool,
}

impl ScriptGrowth {
    #[inline]
    pub fn add_key(&mut self, bytes_before: usize, bytes_after: usize) {
        self.added_bytes += bytes_after.saturating_sub(bytes_before);
        self.freed_bytes += bytes_before.saturating_sub(bytes_after);
    }

    #[inline]
    pub fn add_elements(&mut self, before: usize, after: usize) {
        self.has_taken |= after < before;
    }

    /// By how much the store grows.
    #[inline]
    pub fn bytes(self) -> usize {
        self.added_bytes.saturating_sub(self.freed_bytes)
    }

    /// Whether the script mostly moves data between keys, as a worker does that reserves a job.
    pub fn is_move(self) -> bool {
        (self.has_taken || self.freed_bytes > 0)
            && self.bytes() <= MOVE_COPIES * self.freed_bytes + MOVE_OVERHEAD_BYTES
    }
}
