//! Decides when the allocator returns large blocks to the kernel.
//!
//! The resident size decides what is free, so a node that is short of memory returns them at once. But
//! each new page is then a fault, which takes most of the time of a long value. So while most memory is
//! free, the allocator keeps a block for a moment.

use mimalloc::sys::mi_option_arena_purge_mult;

/// The option multiplies the allocator's own delay.
fn keeps_blocks() -> bool {
    mimalloc::option_get(mi_option_arena_purge_mult) != 0
}

fn set_keeps_blocks(keeps: bool) {
    mimalloc::collect(true);
    mimalloc::option_set(mi_option_arena_purge_mult, keeps.into());
}

#[derive(Debug, Default)]
pub struct PurgePolicy {
    /// The lowest resident size since the last [`PurgePolicy::purge_if_risen`] that has purged.
    lowest_bytes: usize,
}

impl PurgePolicy {
    pub fn adapt(&mut self, resident_bytes: usize, limit_bytes: usize) {
        // The marks differ, because returning the blocks lowers the resident size.
        let kept = keeps_blocks();
        let keeps = resident_bytes < limit_bytes / 8 * if kept { 4 } else { 3 };
        if keeps != kept && !is_simulated() {
            set_keeps_blocks(keeps);
        }
    }

    /// The copies of a long request stay resident until the allocator next uses their segment. Near the
    /// limit, they must not count as used. Returns whether the resident size may have fallen.
    pub(crate) fn purge_if_risen(&mut self, resident_bytes: usize, limit_bytes: usize) -> bool {
        let mark = (self.lowest_bytes + limit_bytes / 64).max(limit_bytes / 4 * 3);
        self.lowest_bytes = self.lowest_bytes.min(resident_bytes);
        if resident_bytes <= mark {
            return false;
        }
        self.lowest_bytes = resident_bytes;
        purge();
        true
    }

    /// The allocator looks at the time only when it frees another block, which an idle node never does.
    pub fn purge_expired(&self) {
        if keeps_blocks() && !is_simulated() {
            mimalloc::collect(false);
        }
    }
}

/// Returns all free pages to the kernel, and those that are freed until the next measurement. Large work
/// counts on that: one turn of it can free more than the limit has to spare.
pub(crate) fn purge() {
    if !is_simulated() {
        set_keeps_blocks(false);
    }
}

fn is_simulated() -> bool {
    raftkv_host::return_if_simulated!(|_host| true);
    false
}
