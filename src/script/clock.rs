//! The time of a script, or of a transaction with scripts. The clock also has its memory measured, and
//! ends the script when either is used up.
//!
//! The node does nothing else meanwhile, and so it sends no heartbeats. Instead the clock calls a
//! [`Pulse`] at short intervals, with which the server tells the other members that it still works.

use super::memory::MemoryBudget;
use raftkv_host as host;
use std::cell::Cell;
use std::time::{Duration, Instant};

pub const TOO_LONG: &str = "the script takes too long";

/// The time before the first pulse, and between two.
pub const PULSE_EVERY: Duration = Duration::from_millis(25);
/// The silence that a pulse announces at least. It covers steps that cannot be interrupted, such as a
/// collection of garbage.
const SILENCE_MIN: Duration = Duration::from_millis(500);
/// The time between two looks. Each takes system calls, which most scripts end too soon to need. A
/// script can fill about a megabyte meanwhile.
const UNMEASURED: Duration = Duration::from_micros(500);

/// Lua's slowest and fastest steps pass so many bytes of an object in a millisecond.
const SLOW_BYTES_PER_MS: usize = 64 * 1024;
const FAST_BYTES_PER_MS: usize = 4 * 1024 * 1024;

/// It gets the time for which the node may be silent from now on.
pub type Pulse<'a> = &'a dyn Fn(Duration);

#[derive(Debug)]
pub struct Clock {
    time_max: Duration,
    began: Instant,
    next_look: Cell<Instant>,
    next_pulse: Cell<Instant>,
    /// The CPU time of this thread at which the script ends. Time that other processes get does not
    /// count, so a busy machine fails no script.
    cpu_deadline: Cell<Option<Duration>>,
    /// What one step on the largest object may take.
    longest_step: Cell<Duration>,
    is_over: Cell<bool>,
    pub(super) memory: MemoryBudget,
    lacks_memory: Cell<bool>,
}

impl Clock {
    pub fn start(time_max: Duration) -> Self {
        Clock::with_memory(time_max, MemoryBudget::new(usize::MAX, None))
    }

    pub(super) fn with_memory(time_max: Duration, memory: MemoryBudget) -> Self {
        let began = host::now();
        let (next_look, next_pulse) = (Cell::new(began + UNMEASURED), Cell::new(began));
        let (cpu_deadline, longest_step, is_over, lacks_memory) = Default::default();
        Clock {
            time_max,
            began,
            next_look,
            next_pulse,
            cpu_deadline,
            longest_step,
            is_over,
            memory,
            lacks_memory,
        }
    }

    /// Ends the script unless it may allocate so many bytes now.
    #[inline]
    pub(super) fn take_memory(&self, bytes: usize) -> Result<(), String> {
        if self.memory.take(bytes) {
            return Ok(());
        }
        self.end_for_memory();
        Err(self.error())
    }

    pub(super) fn end_for_memory(&self) {
        self.lacks_memory.set(true);
        self.is_over.set(true);
        self.next_look.set(self.began);
    }

    /// Call this before a step on so many bytes that cannot be interrupted. Ends the script if all its
    /// time is too short for that step. Returns whether it goes on.
    #[cold]
    pub(super) fn expect_step(&self, bytes: usize, pulse: Pulse<'_>) -> bool {
        let time_at = |bytes_per_ms| Duration::from_millis((bytes / bytes_per_ms) as u64);
        if time_at(FAST_BYTES_PER_MS) > self.time_max {
            self.cpu_deadline.set(Some(Duration::ZERO));
            self.is_over.set(true);
            self.next_look.set(self.began);
            return false;
        }
        self.longest_step.update(|step| step.max(time_at(SLOW_BYTES_PER_MS)));
        self.announce(host::now(), pulse);
        true
    }

    /// True once [`Clock::has_time`] has said no.
    pub fn is_over(&self) -> bool {
        self.is_over.get()
    }

    #[inline]
    pub fn has_time(&self, pulse: Pulse<'_>) -> bool {
        let now = host::now();
        now < self.next_look.get() || self.look(now, pulse)
    }

    fn look(&self, now: Instant, pulse: Pulse<'_>) -> bool {
        let cpu = host::cpu_time();
        let first = || cpu.saturating_add(self.time_max).saturating_sub(UNMEASURED);
        let deadline = self.cpu_deadline.get().unwrap_or_else(first);
        self.cpu_deadline.set(Some(deadline));
        if now >= self.next_pulse.get() {
            self.next_pulse.set(now + PULSE_EVERY);
            self.announce(now, pulse);
        }
        self.is_over.set(cpu >= deadline);
        self.next_look.set(now + deadline.saturating_sub(cpu).min(UNMEASURED));
        if self.lacks_memory.get() || !self.memory.has_more_than(0) {
            self.end_for_memory();
        }
        !self.is_over()
    }

    /// Making the entry, and freeing what the script has used, take the longer the longer it has run.
    fn announce(&self, now: Instant, pulse: Pulse<'_>) {
        let (elapsed, step) = (now - self.began, self.longest_step.get());
        if elapsed + step >= PULSE_EVERY {
            pulse(SILENCE_MIN + elapsed / 2 + step);
        }
    }

    /// For work that cannot be given up.
    pub fn keep_pulse(&self, pulse: Pulse<'_>) {
        if self.cpu_deadline.get().is_some() {
            self.announce(host::now(), pulse);
        }
    }

    /// The error of a script that is over.
    pub fn error(&self) -> String {
        if self.lacks_memory.get() {
            return format!(
                "OOM not enough memory: a script may take {} bytes now (--memory-limit); nothing was \
                 done",
                self.memory.bytes
            );
        }
        format!(
            "ERR {TOO_LONG}: it may run for {:?} (--script-timeout); nothing was done",
            self.time_max
        )
    }
}
