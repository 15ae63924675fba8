//! Decides when the store moves its blocks together (`kv/store/evacuation.rs`), and how fast. Every node
//! does that for itself, also as a follower, while it replays its log, and between the slices of an
//! entry.
//!
//! *Overhead* is the resident memory that nothing accounts for. When it has risen, a pass goes through
//! the heap, a little in each tick. Once memory is scarce, a pass is *urgent*: writes pay for it with
//! many times their own bytes. So they make few gaps meanwhile, and what such a pass leaves is overhead
//! that no pass removes, like the rounding to size classes.

use raftkv_kv::{Machine, STRIPES};

/// A pass begins when the overhead has risen by this part of the resident memory.
const RISE_PART: usize = 16;
/// The same within an entry that has little memory left, because nothing can refuse its rest.
const TIGHT_RISE_PART: usize = 64;
/// The allocator's own pages make a smaller rise meaningless.
const RISE_BYTES_MIN: usize = 4 * 1024 * 1024;
/// The bytes that are moved in a tick, for a unit of a write's work, and at most in one turn.
const BYTES_PER_TICK: usize = 1024 * 1024;
const BYTES_PER_WORK: usize = 64;
const BYTES_PER_TURN_MAX: usize = 8 * 1024 * 1024;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Defragmentation {
    /// The lowest overhead since the last pass has begun.
    floor_bytes: usize,
    /// The size of the data when it began.
    data_bytes: usize,
    rounds_left: usize,
    /// Whether it was urgent.
    is_urgent: bool,
    /// The tick and the store's work at the last call.
    tick: u64,
    work: u64,
}

/// The memory of the process in one turn.
pub(crate) struct HeapUsage {
    pub resident_bytes: usize,
    pub data_bytes: usize,
    pub overhead_bytes: usize,
    pub is_scarce: bool,
    /// See [`TIGHT_RISE_PART`].
    pub is_tight: bool,
    /// Apply waits for the end of the pass, so no write pays for it.
    pub is_awaited: bool,
}

impl Defragmentation {
    pub fn is_running(&self) -> bool {
        self.rounds_left > 0
    }

    pub fn is_urgent(&self) -> bool {
        self.is_running() && self.is_urgent
    }

    pub fn go_on(&mut self, machine: &mut Machine, usage: &HeapUsage, tick: u64) {
        let is_new_tick = std::mem::replace(&mut self.tick, tick) != tick;
        let work_before = std::mem::replace(&mut self.work, machine.store().work());
        let work =
            if self.is_urgent() { self.work.saturating_sub(work_before) as usize } else { 0 };
        let rise_max = if usage.is_tight {
            usage.resident_bytes / TIGHT_RISE_PART
        } else {
            (usage.resident_bytes / RISE_PART).max(RISE_BYTES_MIN)
        };
        self.floor_bytes = self.floor_bytes.min(usage.overhead_bytes);
        // Writes may have overtaken a pass that was not urgent, so its floor says nothing.
        let is_due = match usage.is_scarce && !self.is_urgent {
            true => usage.overhead_bytes > rise_max,
            false => usage.overhead_bytes > self.floor_bytes + rise_max && !self.is_running(),
        };
        if is_due {
            (self.rounds_left, self.is_urgent) = (STRIPES, usage.is_scarce);
            (self.floor_bytes, self.data_bytes) = (usage.overhead_bytes, usage.data_bytes);
        }
        let moved_bytes = if usage.is_awaited {
            BYTES_PER_TURN_MAX
        } else {
            usize::from(is_new_tick) * BYTES_PER_TICK + work * BYTES_PER_WORK
        };
        // A round looks at all blocks, and moves those of one stripe.
        let mut budget_bytes = moved_bytes.min(BYTES_PER_TURN_MAX) * STRIPES;
        while self.is_running() && budget_bytes > 0 && machine.evacuate(&mut budget_bytes) {
            self.rounds_left -= 1;
            // Deletes are cheap, so they can make gaps behind a pass as fast as it closes others.
            if !self.is_running() && usage.data_bytes + rise_max < self.data_bytes {
                self.floor_bytes = 0;
            }
        }
    }
}
