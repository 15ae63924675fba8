//! The limits for compiling a script, and for compiling and running a library of functions.
//!
//! The size of a text decides whether it is accepted, and how much memory it gets. Ordinary code of that
//! size compiles in a small part of `--script-timeout`. That timeout still applies, because Lua's
//! compiler needs quadratic time for some texts, such as a long chain of `or`, or constants with one
//! hash. The pulse keeps the other members from an election meanwhile.

use super::SCRIPT_MEMORY_MAX;
use super::clock::{Clock, Pulse};
use super::scratch::Scratch;
use std::rc::Rc;
use std::time::Duration;

/// The longest text of a script, or of `loadstring`. At 2 GiB, Lua's lexer would overflow an `int`.
pub(super) const CODE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The memory for each byte of a text. A text of nothing but short functions needs about half of it.
pub(super) const MEMORY_PER_CODE_BYTE: usize = 16;
/// The CPU time in which a compiled library has to register its functions, as in Redis. No size could
/// bound it, because a library may loop.
const REGISTERING_TIME_MAX: Duration = Duration::from_millis(500);
/// A committed library has kept to the limits of another node, and must load on a slower one too. So it
/// gets a multiple of the time, and more memory for the garbage that differs between two runs.
const COMMITTED_TIME_FACTOR: u32 = 10;
const COMMITTED_EXTRA_BYTES: usize = SCRIPT_MEMORY_MAX / 2;

/// What all texts of one command may take together.
pub struct Loading<'a> {
    pub(super) clock: Rc<Clock>,
    pub(super) pulse: Pulse<'a>,
    /// For each library.
    pub(super) registering_time: Duration,
    free_bytes: usize,
    extra_bytes: usize,
}

impl<'a> Loading<'a> {
    /// `free_bytes` is `None` if the node does not know its free memory.
    pub fn new(time: Duration, free_bytes: Option<usize>, pulse: Pulse<'a>) -> Self {
        Loading::with_clock(Rc::new(Clock::start(time)), free_bytes.unwrap_or(usize::MAX), pulse)
    }

    fn with_clock(clock: Rc<Clock>, free_bytes: usize, pulse: Pulse<'a>) -> Self {
        Loading { clock, pulse, registering_time: REGISTERING_TIME_MAX, free_bytes, extra_bytes: 0 }
    }

    /// Compiling counts as a part of the script that is about to run.
    pub(super) fn of_script(scratch: &Scratch<'a>) -> Self {
        Loading::with_clock(Rc::clone(&scratch.clock), scratch.setting.memory_bytes, scratch.pulse)
    }

    pub(super) fn of_committed_library(scratch: &Scratch<'a>) -> Self {
        let time = scratch.setting.time.max(REGISTERING_TIME_MAX);
        let free_bytes = Some(scratch.setting.memory_bytes);
        Loading {
            registering_time: REGISTERING_TIME_MAX * COMMITTED_TIME_FACTOR,
            extra_bytes: COMMITTED_EXTRA_BYTES,
            ..Loading::new(time.saturating_mul(COMMITTED_TIME_FACTOR), free_bytes, scratch.pulse)
        }
    }

    /// The memory for compiling or running this code, after it has already taken `taken_bytes`.
    pub(super) fn memory_bytes(&self, code: &[u8], taken_bytes: usize) -> usize {
        let for_size = SCRIPT_MEMORY_MAX + MEMORY_PER_CODE_BYTE * code.len();
        let free_bytes = self.free_bytes.saturating_sub(taken_bytes);
        free_bytes.clamp(SCRIPT_MEMORY_MAX, for_size) + self.extra_bytes
    }
}
