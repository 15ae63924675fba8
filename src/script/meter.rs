//! Measures a script while it runs, and ends it when its time is used up.
//!
//! Lua's virtual machine calls a hook after a number of instructions, and the library functions that we
//! wrote report their work as they go. Both look at the same clock.
//!
//! One instruction can be as expensive as the largest object is long, for example a comparison of two
//! strings. So the allocator reports large objects. The hook then runs more often, in the end after
//! every instruction, and the clock expects steps of that length.

use super::clock::{Clock, Pulse, TOO_LONG};
use super::stack::{Error, Result, SMALL_BLOCK_BYTES_MAX, Stack};
use std::cell::Cell;

/// Instructions between two calls of the hook, while all objects are small.
const STRIDE: usize = 128;
/// The stride times the size of the largest object stays below this, as far as possible.
const STRIDE_BYTES: usize = STRIDE * SMALL_BLOCK_BYTES_MAX;
/// Units of work in a library function between two looks at the clock. A unit is a byte that is copied,
/// or a step of similar cost.
const WORK_PER_LOOK: usize = 4096;
/// Near the limit of memory, garbage is not collected more often than once in so many bytes.
const COLLECTION_GAP: usize = 256 * 1024;

pub struct Meter<'a> {
    clock: &'a Clock,
    pulse: Pulse<'a>,
    work: Cell<usize>,
    /// The memory of the interpreter at the last look, and at which garbage is collected.
    memory: Cell<usize>,
    collect_at: Cell<usize>,
    /// Its limit if the interpreter had the whole budget for itself.
    budget_end: Cell<usize>,
    /// The longest string that a library function builds.
    string_bytes_max: Cell<usize>,
    /// See [`Meter::expect_kept_objects`].
    kept_bytes: Cell<usize>,
}

impl<'a> Meter<'a> {
    pub fn new(clock: &'a Clock, pulse: Pulse<'a>) -> Self {
        let (work, memory, collect_at, budget_end, string_bytes_max, kept_bytes) =
            Default::default();
        Meter { clock, pulse, work, memory, collect_at, budget_end, string_bytes_max, kept_bytes }
    }

    /// A function can reach the large objects of earlier calls, through the variables of its library.
    pub fn expect_kept_objects(&self, stack: &Stack<'_>) {
        self.kept_bytes.set(stack.large_bytes());
    }

    /// Gives a script so many bytes of memory. `longest` is the size of the longest string that it
    /// starts with. The memory is limited until [`Meter::stop`].
    pub fn start(&self, stack: &Stack<'_>, bytes: usize, longest: usize) {
        let memory = stack.used_bytes();
        self.memory.set(memory);
        self.collect_at.set(memory + bytes / 2);
        self.budget_end.set(memory + bytes);
        // It is built outside of the interpreter, and then copied.
        self.string_bytes_max.set(bytes / 2);
        // Lua's count goes on otherwise, so that even a series of short scripts reaches the hook.
        let stride = self.admit_object(longest).unwrap_or(1).min(stride_for(self.kept_bytes.get()));
        if stack.stride() != usize::from(stride) {
            stack.set_stride(stride);
        }
        stack.set_bytes_max(memory + bytes);
    }

    /// The stride for an object of this size. `None`: the script has no time for it, and is over.
    #[inline]
    pub fn admit_object(&self, bytes: usize) -> Option<u16> {
        (bytes <= SMALL_BLOCK_BYTES_MAX || self.clock.expect_step(bytes, self.pulse))
            .then(|| stride_for(bytes))
    }

    pub fn stop(&self, stack: &Stack<'_>) {
        stack.set_bytes_max(usize::MAX);
    }

    /// True once the script has been told to end. It must not catch that error and go on.
    pub fn is_over(&self) -> bool {
        self.clock.is_over()
    }

    pub fn string_bytes_max(&self) -> usize {
        self.string_bytes_max.get()
    }

    /// Counts work of a library function.
    #[inline]
    pub fn spend(&self, stack: &Stack<'_>, work: usize) -> Result<()> {
        self.work.set(self.work.get() + work);
        if self.work.get() < WORK_PER_LOOK { Ok(()) } else { self.look(stack) }
    }

    /// Fails if the time is used up.
    #[inline(never)]
    pub fn look(&self, stack: &Stack<'_>) -> Result<()> {
        self.work.set(0);
        self.check_time()?;
        let memory = stack.used_bytes();
        // A jump in memory may be garbage, which only the hook can collect in time.
        let jump = memory.saturating_sub(self.memory.replace(memory));
        if usize::from(stride_for(jump)) < stack.stride() {
            stack.set_stride(stride_for(jump));
        }
        if let Some(free_bytes) = self.clock.memory.take_measurement() {
            self.follow_free_memory(stack, free_bytes);
        }
        // Lua 5.1 does not collect garbage when an allocation fails, so that has to happen before.
        if memory > self.collect_at.get() {
            stack.collect_garbage();
            let live = stack.used_bytes();
            let free = stack.bytes_max().saturating_sub(live);
            self.memory.set(live);
            self.collect_at.set(live + (free / 4).max(COLLECTION_GAP));
            if memory.saturating_sub(live) > free / 2 {
                self.clock.memory.purge();
            }
        }
        Ok(())
    }

    /// The interpreter shares the script's memory with its keys and steps. Its own limit stops a single
    /// allocation that would not fit.
    fn follow_free_memory(&self, stack: &Stack<'_>, free_bytes: usize) {
        let (memory, free_bytes) = (self.memory.get(), free_bytes.max(4 * COLLECTION_GAP));
        stack.set_bytes_max(self.budget_end.get().min(memory + free_bytes));
        self.string_bytes_max.set(free_bytes / 2);
        self.collect_at.set(self.collect_at.get().min(memory + free_bytes / 2));
    }

    /// See [`Clock::take_memory`].
    pub fn take_memory(&self, bytes: usize) -> std::result::Result<(), String> {
        self.clock.take_memory(bytes)
    }

    pub fn check_time(&self) -> Result<()> {
        if self.clock.has_time(self.pulse) { Ok(()) } else { Err(Error::new(TOO_LONG)) }
    }
}

#[inline]
fn stride_for(object_bytes: usize) -> u16 {
    if object_bytes <= SMALL_BLOCK_BYTES_MAX {
        return STRIDE as u16;
    }
    (STRIDE_BYTES / object_bytes).max(1) as u16
}
