//! The memory of a script, or of a transaction with scripts: one budget for the interpreter, the keys,
//! the copies of trees, the steps and the reply.
//!
//! Nothing is estimated. The clock has the resident size of the process measured at short intervals, in
//! which memory can grow only as fast as the kernel provides pages. Whatever could allocate much without
//! a look at the clock asks for it first.

use std::cell::Cell;

/// How the server measures its process.
#[derive(Debug, Clone, Copy)]
pub struct ProcessMemory {
    /// The resident size from which the budget counts.
    pub base_bytes: usize,
    pub resident_bytes: fn() -> Option<usize>,
    /// Returns the allocator's free pages to the kernel.
    pub purge: fn(),
}

#[derive(Debug)]
pub(super) struct MemoryBudget {
    pub bytes: usize,
    /// `None`: only what is asked for counts.
    process: Option<ProcessMemory>,
    /// What was free at the last measurement, and that less what was asked for since.
    measured_bytes: Cell<usize>,
    free_bytes: Cell<usize>,
    /// The most that a measurement has found in use.
    peak_bytes: Cell<usize>,
    is_fresh: Cell<bool>,
}

impl MemoryBudget {
    pub fn new(bytes: usize, process: Option<ProcessMemory>) -> Self {
        let (peak_bytes, is_fresh) = Default::default();
        MemoryBudget {
            bytes,
            process,
            measured_bytes: Cell::new(bytes),
            free_bytes: Cell::new(bytes),
            peak_bytes,
            is_fresh,
        }
    }

    pub fn measured_bytes(&self) -> usize {
        self.measured_bytes.get()
    }

    fn free_bytes(&self) -> usize {
        self.free_bytes.get()
    }

    pub fn peak_bytes(&self) -> usize {
        self.peak_bytes.get()
    }

    /// What is free, if that was measured since the last call.
    pub fn take_measurement(&self) -> Option<usize> {
        self.is_fresh.take().then(|| self.measured_bytes())
    }

    /// Returns whether so many bytes may be allocated now.
    #[inline]
    pub fn take(&self, bytes: usize) -> bool {
        let fits = bytes < self.free_bytes() || self.has_more_than(bytes);
        self.free_bytes.set(self.free_bytes().saturating_sub(bytes));
        fits
    }

    /// Measures, if need be after a purge.
    pub fn has_more_than(&self, bytes: usize) -> bool {
        self.measure();
        if self.free_bytes() <= bytes {
            self.purge();
        }
        self.free_bytes() > bytes
    }

    /// Makes what was freed count as free.
    pub fn purge(&self) {
        if let Some(process) = self.process {
            (process.purge)();
            self.measure();
        }
    }

    fn measure(&self) {
        let Some(process) = self.process else { return };
        let Some(resident_bytes) = (process.resident_bytes)() else { return };
        self.free_bytes.set((process.base_bytes + self.bytes).saturating_sub(resident_bytes));
        self.peak_bytes
            .set(self.peak_bytes().max(resident_bytes.saturating_sub(process.base_bytes)));
        self.measured_bytes.set(self.free_bytes());
        self.is_fresh.set(true);
    }
}

/// From this length on, a buffer gets all the capacity that it may need. Pages that stay unused cost
/// nothing, while doubling would need the old and the new buffer at once.
pub(super) const LONG_BUFFER_BYTES: usize = 512 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    thread_local!(static RESIDENT: Cell<usize> = const { Cell::new(1000) });

    #[test]
    fn only_what_is_still_resident_after_a_purge_counts() {
        let (resident_bytes, purge) = (|| Some(RESIDENT.get()), || RESIDENT.set(1040));
        let budget =
            MemoryBudget::new(100, Some(ProcessMemory { base_bytes: 1000, resident_bytes, purge }));
        assert!((0..50).all(|_| budget.take(90)));
        RESIDENT.set(1080);
        assert_eq!([budget.take(50), budget.take(70)], [true, false]);
        assert_eq!(budget.peak_bytes(), 80);
    }
}
