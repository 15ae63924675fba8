//! Measures a script while it runs, and ends it when its time is used up.
//!
//! Lua's virtual machine calls a hook every few instructions, and the library functions that we wrote
//! report their work as they go. Both look at the same clock.
//!
//! One instruction can be as expensive as the largest object is long, for example a comparison of two
//! strings. A large object shows as a jump in the memory of the interpreter. So the hook runs more often
//! after such a jump, in the end after every instruction.

use super::{SCRIPT_MEMORY_MAX, SCRIPT_TIME_MAX};
use mlua::{Error, HookTriggers, Lua, Result, VmState};
use rustix::time::{ClockId, clock_gettime};
use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

pub const TOO_LONG: &str = "the script takes too long";

/// Instructions between two calls of the hook, while all objects are small. One concatenation can make
/// a string of megabytes, and the rest of the stride can then compare it unmetered.
const STRIDE: usize = 8;
/// The stride times the size of the largest object stays below this, as far as possible.
const STRIDE_BYTES: usize = 4 * 1024 * 1024;
/// Units of work in a library function between two looks at the clock. A unit is a byte that is copied,
/// or a step of similar cost.
const WORK_PER_LOOK: usize = 4096;
/// Reading the CPU time is a system call, which most scripts end too soon to need.
const UNMEASURED: Duration = Duration::from_micros(500);
/// Near the limit of memory, garbage is not collected more often than once in so many bytes.
const COLLECTION_GAP: usize = 256 * 1024;
/// With this many bytes in errors, garbage is collected.
const ERRORS_BYTES_MAX: usize = 1024 * 1024;

pub struct Meter {
    /// Before this moment, the script cannot have used up its time.
    next_check: Cell<Instant>,
    /// The CPU time of this thread at which the script ends. Time that other processes get does not
    /// count, so a busy machine fails no script.
    cpu_deadline: Cell<Option<Duration>>,
    is_over: Cell<bool>,
    work: Cell<usize>,
    stride: Cell<usize>,
    /// The memory of the interpreter at the last look, at which garbage is collected, and at most.
    memory: Cell<usize>,
    collect_at: Cell<usize>,
    memory_max: Cell<usize>,
    /// What the errors since the last collection hold, also those of earlier scripts.
    error_bytes: Cell<usize>,
}

impl Meter {
    pub fn new() -> Rc<Self> {
        Rc::new(Meter {
            next_check: Cell::new(Instant::now()),
            cpu_deadline: Cell::new(None),
            is_over: Cell::new(false),
            work: Cell::new(0),
            stride: Cell::new(0),
            memory: Cell::new(0),
            collect_at: Cell::new(0),
            memory_max: Cell::new(0),
            error_bytes: Cell::new(0),
        })
    }

    /// Gives a script its time.
    pub fn start_clock(&self) {
        self.next_check.set(Instant::now() + UNMEASURED);
        self.cpu_deadline.set(None);
        self.is_over.set(false);
    }

    /// Gives a script its memory. `longest` is the size of the longest string that it starts
    /// with. The memory is limited until [`Meter::lift_memory_limit`].
    pub fn start(self: &Rc<Self>, lua: &Lua, longest: usize) -> Result<()> {
        let memory = lua.used_memory();
        self.memory.set(memory);
        self.collect_at.set(memory + SCRIPT_MEMORY_MAX / 2);
        self.memory_max.set(memory + SCRIPT_MEMORY_MAX);
        if self.stride.get() != stride_for(longest) {
            self.set_stride(lua, stride_for(longest))?;
        }
        lua.set_memory_limit(self.memory_max.get()).map(drop)
    }

    /// While there is a limit, mlua guards each allocation of ours, which takes longer than making it.
    pub fn lift_memory_limit(lua: &Lua) {
        lua.set_memory_limit(0).expect("the interpreter has mlua's allocator");
    }

    /// Runs `make`, which allocates at most `bytes` in the interpreter and runs no Lua code. If they
    /// fit, it runs without the limit, and so without the cost of mlua's guards.
    pub fn with_space<T>(
        &self,
        lua: &Lua,
        bytes: usize,
        make: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        if lua.used_memory() + bytes > self.memory_max.get() {
            return make();
        }
        let limit = lua.set_memory_limit(0)?;
        let made = make();
        lua.set_memory_limit(limit)?;
        made
    }

    /// True once the script has been told to end. It must not catch that error and go on.
    pub fn is_over(&self) -> bool {
        self.is_over.get()
    }

    pub fn has_seen_large_objects(&self) -> bool {
        self.stride.get() < STRIDE
    }

    /// An error of a function in Rust is a small object for Lua's collector. But its text and its
    /// traceback, which both can quote long names, lie outside of the interpreter until it is collected.
    pub fn count_error(&self, lua: &Lua, error: &Error) -> Result<()> {
        self.error_bytes.set(self.error_bytes.get() + bytes_of(error));
        if self.error_bytes.get() > ERRORS_BYTES_MAX {
            self.error_bytes.set(0);
            lua.gc_collect()?;
            self.memory.set(lua.used_memory());
        }
        Ok(())
    }

    pub fn error_bytes(&self) -> usize {
        self.error_bytes.get()
    }

    /// Counts work of a library function.
    #[inline]
    pub fn spend(self: &Rc<Self>, lua: &Lua, work: usize) -> Result<()> {
        self.work.set(self.work.get() + work);
        if self.work.get() < WORK_PER_LOOK { Ok(()) } else { self.look(lua) }
    }

    /// Fails if the time is used up.
    pub fn look(self: &Rc<Self>, lua: &Lua) -> Result<()> {
        self.work.set(0);
        self.check_time()?;
        let memory = lua.used_memory();
        let jump = memory.saturating_sub(self.memory.replace(memory));
        if jump > STRIDE_BYTES / self.stride.get() && self.stride.get() > 1 {
            self.set_stride(lua, stride_for(jump))?;
        }
        // Lua 5.1 does not collect garbage when an allocation fails, so that has to happen before.
        if memory > self.collect_at.get() {
            lua.gc_collect()?;
            let live = lua.used_memory();
            let free = self.memory_max.get().saturating_sub(live);
            self.memory.set(live);
            self.collect_at.set(live + (free / 4).max(COLLECTION_GAP));
        }
        Ok(())
    }

    pub fn check_time(&self) -> Result<()> {
        let now = Instant::now();
        if now < self.next_check.get() {
            return Ok(());
        }
        let cpu = cpu_time();
        let deadline = self.cpu_deadline.get().unwrap_or(cpu + SCRIPT_TIME_MAX - UNMEASURED);
        self.cpu_deadline.set(Some(deadline));
        if cpu >= deadline {
            self.is_over.set(true);
            return Err(Error::runtime(TOO_LONG));
        }
        self.next_check.set(now + (deadline - cpu));
        Ok(())
    }

    fn set_stride(self: &Rc<Self>, lua: &Lua, stride: usize) -> Result<()> {
        self.stride.set(stride);
        let meter = Rc::clone(self);
        let triggers = HookTriggers::new().every_nth_instruction(stride as u32);
        lua.set_global_hook(triggers, move |lua, _| meter.look(lua).map(|()| VmState::Continue))
    }
}

fn bytes_of(error: &Error) -> usize {
    match error {
        Error::CallbackError { traceback, cause } => traceback.len() + bytes_of(cause),
        Error::RuntimeError(text) => text.len(),
        other => other.to_string().len(),
    }
}

fn stride_for(object_bytes: usize) -> usize {
    (STRIDE_BYTES / object_bytes.max(1)).clamp(1, STRIDE)
}

/// Of this thread.
pub fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}
