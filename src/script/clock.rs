//! The time of a script, or of a transaction with scripts.
//!
//! The node does nothing else meanwhile, and so it sends no heartbeats. Instead the clock calls a
//! [`Pulse`] at short intervals, with which the server tells the other members that it still works.

use crate::host;
use std::cell::Cell;
use std::time::{Duration, Instant};

pub const TOO_LONG: &str = "the script takes too long";

/// The time before the first pulse, and between two.
pub(crate) const PULSE_EVERY: Duration = Duration::from_millis(25);
/// The silence that a pulse announces at least. It covers steps that cannot be interrupted, such as a
/// collection of garbage.
const SILENCE_MIN: Duration = Duration::from_millis(500);
/// Reading the CPU time is a system call, which most scripts end too soon to need.
const UNMEASURED: Duration = Duration::from_micros(500);

/// It gets the time for which the node may be silent from now on.
pub(crate) type Pulse<'a> = &'a dyn Fn(Duration);

#[derive(Debug)]
pub struct Clock {
    time_max: Duration,
    began: Instant,
    /// Before this moment, neither the end nor a pulse is due.
    next_look: Cell<Instant>,
    /// The CPU time of this thread at which the script ends. Time that other processes get does not
    /// count, so a busy machine fails no script.
    cpu_deadline: Cell<Option<Duration>>,
    is_over: Cell<bool>,
}

impl Clock {
    pub fn start(time_max: Duration) -> Self {
        let (began, cpu_deadline, is_over) = (host::now(), Cell::new(None), Cell::new(false));
        Clock { time_max, began, next_look: Cell::new(began + UNMEASURED), cpu_deadline, is_over }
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
        self.announce(now, pulse);
        self.is_over.set(cpu >= deadline);
        self.next_look.set(now + deadline.saturating_sub(cpu).min(PULSE_EVERY));
        !self.is_over()
    }

    /// Making the entry, and freeing what the script has used, take the longer the longer it has run.
    fn announce(&self, now: Instant, pulse: Pulse<'_>) {
        let elapsed = now - self.began;
        if elapsed >= PULSE_EVERY {
            pulse(SILENCE_MIN + elapsed / 2);
        }
    }

    /// For work that cannot be given up.
    pub fn keep_pulse(&self, pulse: Pulse<'_>) {
        if self.cpu_deadline.get().is_some() {
            self.announce(host::now(), pulse);
        }
    }

    /// The error of a script whose time is over, without its code.
    pub fn error(&self) -> String {
        format!(
            "{TOO_LONG}: it may run for {:?} (--script-timeout, from feature level 8 on); nothing was \
             done",
            self.time_max
        )
    }
}
