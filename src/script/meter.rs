//! Measures a script while it runs, and ends it when its time is used up.
//!
//! Lua's virtual machine calls a hook after a number of instructions, and the library functions that we
//! wrote report their work as they go. Both look at the same clock.
//!
//! One instruction can be as expensive as the largest object is long, for example a comparison of two
//! strings. A large object shows as a jump in the memory of the interpreter. So the hook runs more often
//! after such a jump, in the end after every instruction.

use super::clock::{Clock, TOO_LONG};
use super::{SCRIPT_STRING_BYTES_MAX, SCRIPT_TIME_MAX};
use mlua::{Error, Function, HookTriggers, LightUserData, Lua, Result, VmState};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// With this before a number of seconds, `redis.call` is the script's [`super::Pulse`]. The hook
/// outlives the script, so only through that function can it reach what the script borrows.
pub const PULSE: LightUserData = LightUserData(std::ptr::without_provenance_mut(3));

/// Instructions between two calls of the hook, while all objects are small. One concatenation can make
/// a string of megabytes, and the rest of the stride can then compare it unmetered.
const STRIDE: usize = 128;
/// The stride times the size of the largest object stays below this, as far as possible.
const STRIDE_BYTES: usize = 32 * 1024 * 1024;
/// Units of work in a library function between two looks at the clock. A unit is a byte that is copied,
/// or a step of similar cost.
const WORK_PER_LOOK: usize = 4096;
/// Near the limit of memory, garbage is not collected more often than once in so many bytes.
const COLLECTION_GAP: usize = 256 * 1024;
/// With this many bytes in errors, garbage is collected.
const ERRORS_BYTES_MAX: usize = 1024 * 1024;

pub struct Meter {
    clock: RefCell<Rc<Clock>>,
    /// `redis.call`, while a script runs.
    pulse: RefCell<Option<Function>>,
    work: Cell<usize>,
    stride: Cell<usize>,
    /// The memory of the interpreter at the last look, at which garbage is collected, and at most.
    memory: Cell<usize>,
    collect_at: Cell<usize>,
    memory_max: Cell<usize>,
    /// `memory_max` if the interpreter had the whole budget for itself.
    budget_end: Cell<usize>,
    /// [`Meter::with_space`] has lifted the limit.
    has_space: Cell<bool>,
    /// The longest string that a library function builds.
    string_bytes_max: Cell<usize>,
    /// What the errors since the last collection hold, also those of earlier scripts.
    error_bytes: Cell<usize>,
}

impl Meter {
    pub fn new() -> Rc<Self> {
        Rc::new(Meter {
            clock: RefCell::new(Rc::new(Clock::start(SCRIPT_TIME_MAX))),
            pulse: RefCell::new(None),
            string_bytes_max: Cell::new(SCRIPT_STRING_BYTES_MAX),
            work: Cell::new(0),
            stride: Cell::new(0),
            memory: Cell::new(0),
            collect_at: Cell::new(0),
            memory_max: Cell::new(0),
            budget_end: Cell::new(0),
            has_space: Cell::new(false),
            error_bytes: Cell::new(0),
        })
    }

    /// Gives a script its time. [`Meter::end_pulse`] must follow while `pulse` is valid.
    pub fn set_clock(&self, clock: Rc<Clock>, pulse: Option<Function>) {
        self.clock.replace(clock);
        self.pulse.replace(pulse);
    }

    pub fn end_pulse(&self) {
        self.pulse.take();
    }

    /// Gives a script so many bytes of memory. `longest` is the size of the longest string that it
    /// starts with. The memory is limited until [`Meter::lift_memory_limit`].
    pub fn start(self: &Rc<Self>, lua: &Lua, bytes: usize, longest: usize) -> Result<()> {
        let memory = lua.used_memory();
        self.memory.set(memory);
        self.collect_at.set(memory + bytes / 2);
        self.memory_max.set(memory + bytes);
        self.budget_end.set(memory + bytes);
        // It is built outside of the interpreter, and then copied.
        self.string_bytes_max.set(bytes / 2);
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
        if self.has_space.get() || lua.used_memory() + bytes > self.memory_max.get() {
            return make();
        }
        let limit = lua.set_memory_limit(0)?;
        self.has_space.set(true);
        let made = make();
        self.has_space.set(false);
        lua.set_memory_limit(if limit == 0 { 0 } else { self.memory_max.get() })?;
        made
    }

    /// True once the script has been told to end. It must not catch that error and go on.
    pub fn is_over(&self) -> bool {
        self.clock.borrow().is_over()
    }

    pub fn string_bytes_max(&self) -> usize {
        self.string_bytes_max.get()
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
        let measured = self.clock.borrow().memory.take_measurement();
        if let Some(free_bytes) = measured {
            self.follow_free_memory(lua, free_bytes)?;
        }
        // Lua 5.1 does not collect garbage when an allocation fails, so that has to happen before.
        if memory > self.collect_at.get() {
            lua.gc_collect()?;
            let live = lua.used_memory();
            let free = self.memory_max.get().saturating_sub(live);
            self.memory.set(live);
            self.collect_at.set(live + (free / 4).max(COLLECTION_GAP));
            if memory.saturating_sub(live) > free / 2 {
                self.clock.borrow().memory.purge();
            }
        }
        Ok(())
    }

    /// The interpreter shares the script's memory with its keys and steps. Its own limit stops a single
    /// allocation that would not fit.
    fn follow_free_memory(&self, lua: &Lua, free_bytes: usize) -> Result<()> {
        let (memory, free_bytes) = (self.memory.get(), free_bytes.max(4 * COLLECTION_GAP));
        self.memory_max.set(self.budget_end.get().min(memory + free_bytes));
        self.string_bytes_max.set(free_bytes / 2);
        self.collect_at.set(self.collect_at.get().min(memory + free_bytes / 2));
        if lua.set_memory_limit(self.memory_max.get())? == 0 {
            Meter::lift_memory_limit(lua);
        }
        Ok(())
    }

    /// See [`Clock::take_memory`].
    pub fn take_memory(&self, bytes: usize) -> Result<()> {
        self.clock.borrow().take_memory(bytes).map_err(Error::runtime)
    }

    pub fn check_time(&self) -> Result<()> {
        let pulse = |silence: Duration| {
            // It fails only if Lua's stack is full, and then the next one may get through.
            let _ = self
                .pulse
                .borrow()
                .as_ref()
                .map(|it| it.call::<()>((PULSE, silence.as_secs_f64())));
        };
        if self.clock.borrow().has_time(&pulse) { Ok(()) } else { Err(Error::runtime(TOO_LONG)) }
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
