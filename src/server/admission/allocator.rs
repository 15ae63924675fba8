//! Decides when the allocator returns large blocks to the kernel.
//!
//! The resident size decides what is free, so a node that is short of memory returns them at once. But
//! each new page is then a fault, which takes most of the time of a long value. So while most memory is
//! free, the allocator keeps a block for a moment.

use mimalloc::sys::mi_option_arena_purge_mult;

#[derive(Debug, Default)]
pub struct PurgePolicy {
    keeps_blocks: bool,
}

impl PurgePolicy {
    pub fn adapt(&mut self, resident_bytes: usize, limit_bytes: usize) {
        #[cfg(feature = "simulation")]
        if crate::host::simulation::current().is_some() {
            return;
        }
        // The marks differ, because returning the blocks lowers the resident size.
        let keeps_blocks = resident_bytes < limit_bytes / 8 * if self.keeps_blocks { 4 } else { 3 };
        if keeps_blocks != self.keeps_blocks {
            mimalloc::collect(true);
            self.keeps_blocks = keeps_blocks;
            // The option multiplies the allocator's own delay.
            mimalloc::option_set(mi_option_arena_purge_mult, keeps_blocks.into());
        }
    }

    /// The allocator looks at the time only when it frees another block, which an idle node never does.
    pub fn purge_expired(&self) {
        if self.keeps_blocks {
            mimalloc::collect(false);
        }
    }
}

/// Returns all free pages to the kernel now.
pub(crate) fn purge() {
    #[cfg(feature = "simulation")]
    if crate::host::simulation::current().is_some() {
        return;
    }
    mimalloc::collect(true);
}
