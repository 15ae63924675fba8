//! Lua's C API behind a safe interface. This is the only module with `unsafe` code. Handles to values in
//! Lua's registry would need none, but cost job queues a fifth of the server's CPU time.
//!
//! The API is sound under four rules, to which the arguments below refer:
//!
//! 1. **Indexes are valid.** A [`Stack`] knows its height and its capacity, and checks each push and
//!    pop. Only the innermost call has a usable `Stack`, because [`Stack::call`] borrows its own
//!    mutably.
//! 2. **What is borrowed is pinned.** A [`Value`] refers to a slot at or below the floor, and nothing
//!    pops or replaces such a slot. So the collector keeps the value, and Lua never moves a string.
//! 3. **No `longjmp` crosses a destructor.** Lua raises errors with it. The functions that are called
//!    here are raw, so they run no metamethod, and there is no userdata, so the collector runs no
//!    finalizer. That leaves invalid keys, which are ruled out beforehand, and allocations. The
//!    allocator refuses one only inside of `lua_pcall`, and not while a [`Host`] runs. The error of a
//!    `Host` is raised after it has returned.
//! 4. **No panic unwinds through C.** It aborts the process in [`serve`] and [`allocate`].
//!
//! Lua's own library is trusted. Some of it is not safe for scripts, such as `load` with compiled code,
//! and `prelude.lua` keeps that from them.

#![allow(unsafe_code)]

use mlua_sys::{self as ffi, lua_State};
use std::alloc::{self, Layout};
use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr;
use std::rc::Rc;

/// The slots that one call can use, with its arguments.
pub const SLOTS_MAX: usize = 8000;
/// The most registers of a function in Lua.
const REGISTERS_MAX: c_int = 250;
/// That of Lua's widest types, which are doubles and pointers.
const ALIGNMENT_BYTES: usize = 8;
/// One step can enlarge a table, or the table of all strings, to less than so many times the memory in
/// use.
const GROWTH_MAX: usize = 4;
/// Below this size, no table reaches the 2^26 nodes at which Lua raises "table overflow".
const UNPROTECTED_BYTES_MAX: usize = 1 << 31;
/// The host learns of each allocation of more bytes.
pub const SMALL_BLOCK_BYTES_MAX: usize = 256 * 1024;
/// The places in Lua's registry of [`run_step`], and of the text of `LUA_ERRERR`.
const RUN_STEP: c_int = 1;
const HANDLER_ERROR: c_int = 2;

/// What a function in Rust raises.
#[derive(Debug)]
pub struct Error(Box<(String, bool)>);

pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Scripts see a string.
    #[cold]
    pub fn new(text: impl Into<String>) -> Self {
        Error(Box::new((text.into(), false)))
    }

    /// The text begins with a code such as `ERR`. Scripts see a table with the field `err`.
    #[cold]
    pub fn reply(text: impl Into<String>) -> Self {
        Error(Box::new((text.into(), true)))
    }

    /// The text, and whether it has a code.
    pub fn into_parts(self) -> (String, bool) {
        *self.0
    }
}

/// What Lua code calls.
pub trait Host {
    /// Runs the function that [`Stack::push_function`] made for `id`. What it leaves pushed are its
    /// results.
    fn call(&self, id: usize, stack: &Stack<'_>) -> Result<()>;
    /// Runs after each [`Stack::stride`] instructions.
    fn hook(&self, stack: &Stack<'_>) -> Result<()>;
    /// Runs before Lua gets a large block. Returns the longest stride from then on. `None` refuses the
    /// block, where Lua may fail.
    fn admit_block(&self, bytes: usize) -> Option<u16>;
}

#[derive(Clone, Copy)]
pub enum Value<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    String(&'a [u8]),
    Table(Table<'a>),
    Function,
    /// `cjson.null`, which is a light userdata.
    Null,
}

impl Value<'_> {
    /// Fails for what Lua refuses as the key of a table.
    #[inline]
    pub fn check_key(self) -> Result<()> {
        match self {
            Value::Nil => Err(Error::new("table index is nil")),
            Value::Number(number) if number.is_nan() => Err(Error::new("table index is NaN")),
            _ => Ok(()),
        }
    }
}

/// An active function.
pub struct Frame {
    pub source: String,
    pub line: usize,
    /// How its caller named it. Only the innermost frame has this.
    pub name: Option<String>,
    pub is_method: bool,
}

/// What the callbacks of a state find through the pointer of its allocator.
struct Shared {
    used_bytes: Cell<usize>,
    /// The part of it in blocks above [`SMALL_BLOCK_BYTES_MAX`].
    large_bytes: Cell<usize>,
    bytes_max: Cell<usize>,
    has_refused: Cell<bool>,
    /// A `longjmp` would now reach a `lua_pcall` without crossing a destructor.
    may_raise: Cell<bool>,
    /// Points to the `&dyn Host` of [`Stack::call`], while that runs.
    host: Cell<*const c_void>,
    state: Cell<*mut lua_State>,
}

impl Shared {
    /// See [`Host::admit_block`].
    #[cold]
    fn admit_block(&self, bytes: usize) -> bool {
        // SAFETY: `Stack::call` keeps its host alive for as long as the pointer is set.
        let Some(host) = (unsafe { self.host.get().cast::<&dyn Host>().as_ref() }) else {
            return true;
        };
        let (admitted, state) = (host.admit_block(bytes), self.state.get());
        let stride = admitted.unwrap_or(1).into();
        // SAFETY: the state is open during a call. The host has no `Stack`, and so has not used it.
        // These functions only use fields of the state, which Lua allows at any time.
        unsafe {
            // Setting a stride starts its count again, so a loop could put off the hook for ever.
            if stride < ffi::lua_gethookcount(state) {
                ffi::lua_sethook(state, Some(hook), ffi::LUA_MASKCOUNT, stride);
            }
        }
        admitted.is_some()
    }
}

/// A state with the libraries `base`, `table`, `string` and `math`.
pub struct Lua {
    state: *mut lua_State,
    shared: Rc<Shared>,
}

impl Lua {
    /// The collector starts a cycle when the memory is `pause_percent` of what the last one has left.
    pub fn new(pause_percent: c_int) -> Self {
        let shared = Rc::new(Shared {
            used_bytes: Cell::new(0),
            large_bytes: Cell::new(0),
            bytes_max: Cell::new(usize::MAX),
            has_refused: Cell::new(false),
            may_raise: Cell::new(false),
            host: Cell::new(ptr::null()),
            state: Cell::new(ptr::null_mut()),
        });
        // SAFETY: `shared` outlives the state. No allocation fails, so the state is not null and nothing
        // raises. At most one of the 20 free slots is used.
        let state = unsafe {
            let state = ffi::lua_newstate(allocate, Rc::as_ptr(&shared).cast_mut().cast());
            for open in
                [ffi::luaopen_base, ffi::luaopen_table, ffi::luaopen_string, ffi::luaopen_math]
            {
                ffi::lua_pushcclosure(state, open, 0);
                ffi::lua_call(state, 0, 0);
            }
            // Only this function makes userdata.
            ffi::lua_pushnil(state);
            ffi::lua_setglobal(state, c"newproxy".as_ptr());
            ffi::lua_pushcclosure(state, run_step, 0);
            ffi::lua_rawseti_(state, ffi::LUA_REGISTRYINDEX, RUN_STEP);
            // `lua_pcall` makes this string after its protection has ended, unless it exists.
            ffi::lua_pushstring_(state, c"error in error handling".as_ptr());
            ffi::lua_rawseti_(state, ffi::LUA_REGISTRYINDEX, HANDLER_ERROR);
            ffi::lua_gc(state, ffi::LUA_GCSETPAUSE, pause_percent);
            state
        };
        shared.state.set(state);
        Lua { state, shared }
    }

    pub fn used_bytes(&self) -> usize {
        self.shared.used_bytes.get()
    }

    /// Lends the stack, and empties it afterwards.
    #[inline]
    pub fn enter<T>(&mut self, work: impl FnOnce(&mut Stack<'_>) -> T) -> T {
        // SAFETY: the state is borrowed mutably, so no call is active, and no other `Stack` exists. A
        // panic may have left values behind.
        let mut stack = unsafe {
            ffi::lua_settop(self.state, 0);
            Stack::new(self.state, &self.shared)
        };
        self.shared.has_refused.set(false);
        let result = work(&mut stack);
        stack.truncate(stack.floor.get());
        result
    }
}

impl Drop for Lua {
    fn drop(&mut self) {
        // SAFETY: no `Stack` is left, and `shared` is dropped afterwards.
        unsafe { ffi::lua_close(self.state) }
    }
}

/// The slots of one call: its arguments, and what it has pushed. They count from 1.
pub struct Stack<'a> {
    state: *mut lua_State,
    shared: &'a Shared,
    arguments: c_int,
    /// `arguments <= floor <= top <= capacity`
    floor: Cell<c_int>,
    top: Cell<c_int>,
    capacity: Cell<c_int>,
    is_traversing: Cell<bool>,
}

/// A call of the API that may allocate. It gets the index of a table.
type Step<'a> = &'a dyn Fn(*mut lua_State, c_int);

impl<'a> Stack<'a> {
    /// # Safety
    ///
    /// `shared` belongs to `state`, whose innermost call has just begun or is Lua's empty base.
    /// `may_raise` is false, and no other `Stack` of the state is usable while this one lives.
    #[inline]
    unsafe fn new(state: *mut lua_State, shared: &'a Shared) -> Self {
        // SAFETY: the state is open.
        let arguments = unsafe { ffi::lua_gettop(state) };
        // Lua gives each call so many free slots.
        let capacity = Cell::new(arguments + ffi::LUA_MINSTACK);
        let (floor, top) = (Cell::new(arguments), Cell::new(arguments));
        Stack { state, shared, arguments, floor, top, capacity, is_traversing: Cell::new(false) }
    }

    pub fn argument_count(&self) -> usize {
        self.arguments as usize
    }

    /// How many values lie above the arguments.
    pub fn pushed_count(&self) -> usize {
        (self.top.get() - self.arguments) as usize
    }

    #[inline]
    pub fn argument(&self, place: usize) -> Option<Value<'_>> {
        (1..=self.argument_count()).contains(&place).then(|| self.pinned(place as c_int))
    }

    /// The slot exists, and the caller leaves it as it is while the result lives.
    #[inline]
    fn pinned(&self, index: c_int) -> Value<'_> {
        let state = self.state;
        // SAFETY: the slot keeps its value (rule 2). It is read as the type that it has, so Lua converts
        // and allocates nothing.
        unsafe {
            match ffi::lua_type(state, index) {
                ffi::LUA_TSTRING => {
                    let mut length = 0;
                    let bytes = ffi::lua_tolstring(state, index, &raw mut length);
                    Value::String(std::slice::from_raw_parts(bytes.cast(), length))
                }
                ffi::LUA_TNUMBER => Value::Number(ffi::lua_tonumber(state, index)),
                ffi::LUA_TTABLE => Value::Table(Table { stack: self, index }),
                ffi::LUA_TBOOLEAN => Value::Boolean(ffi::lua_toboolean(state, index) != 0),
                ffi::LUA_TNIL => Value::Nil,
                ffi::LUA_TFUNCTION => Value::Function,
                _ => Value::Null,
            }
        }
    }

    /// The number in a slot, or the one that its string spells for Lua.
    pub fn to_number(&self, place: usize) -> Option<f64> {
        assert!((1..=self.top.get() as usize).contains(&place));
        // SAFETY: the index is valid. These functions convert a copy, and allocate nothing.
        unsafe {
            let number = ffi::lua_tonumber(self.state, place as c_int);
            (number != 0.0 || ffi::lua_isnumber(self.state, place as c_int) != 0).then_some(number)
        }
    }

    /// The table of Lua's own global variables.
    #[inline]
    pub fn globals(&self) -> Table<'_> {
        Table { stack: self, index: ffi::LUA_GLOBALSINDEX }
    }

    /// Panics unless so many values at the top may be popped.
    #[inline]
    fn check_unpinned(&self, count: c_int) {
        assert!(self.top.get() - self.floor.get() >= count, "Lua's stack lacks a value");
    }

    #[inline]
    fn truncate(&self, top: c_int) {
        assert!((self.floor.get()..=self.top.get()).contains(&top));
        self.top.set(top);
        // SAFETY: this only pops, and nothing that is pinned.
        unsafe { ffi::lua_settop(self.state, top) }
    }

    /// Lends the value at the top, and then pops it with all that `read` has pushed.
    #[inline]
    pub fn take<T>(&self, read: impl FnOnce(Value<'_>) -> T) -> T {
        self.check_unpinned(1);
        let top = self.top.get();
        let floor = self.floor.replace(top);
        let result = read(self.pinned(top));
        self.floor.set(floor);
        self.truncate(top - 1);
        result
    }

    /// Moves the value at the top below all others that are not pinned.
    pub fn sink(&self) {
        self.check_unpinned(1);
        // SAFETY: only slots above the floor change.
        unsafe { ffi::lua_insert(self.state, self.floor.get() + 1) }
    }

    #[inline]
    fn reserve(&self, count: c_int) -> Result<()> {
        if self.top.get() + count <= self.capacity.get() { Ok(()) } else { self.grow(count) }
    }

    #[cold]
    fn grow(&self, count: c_int) -> Result<()> {
        let free = (SLOTS_MAX as c_int - self.top.get()).min(ffi::LUA_MINSTACK).max(count);
        // SAFETY: it may allocate, which does not fail here (rule 3).
        if unsafe { ffi::lua_checkstack(self.state, free) } == 0 {
            return Err(Error::new("stack overflow"));
        }
        self.capacity.set(self.top.get() + free);
        Ok(())
    }

    /// Counts one more slot, which the caller must fill at once.
    #[inline]
    fn claim(&self) -> Result<*mut lua_State> {
        self.reserve(1)?;
        self.top.set(self.top.get() + 1);
        Ok(self.state)
    }

    #[inline]
    pub fn push_nil(&self) -> Result<()> {
        // SAFETY: the slot is claimed.
        self.claim().map(|state| unsafe { ffi::lua_pushnil(state) })
    }

    pub fn push_null(&self) -> Result<()> {
        // SAFETY: the slot is claimed, and nobody follows the pointer.
        self.claim().map(|state| unsafe { ffi::lua_pushlightuserdata(state, ptr::null_mut()) })
    }

    #[inline]
    pub fn push_boolean(&self, truth: bool) -> Result<()> {
        // SAFETY: the slot is claimed.
        self.claim().map(|state| unsafe { ffi::lua_pushboolean(state, truth.into()) })
    }

    #[inline]
    pub fn push_number(&self, number: f64) -> Result<()> {
        // SAFETY: the slot is claimed.
        self.claim().map(|state| unsafe { ffi::lua_pushnumber(state, number) })
    }

    #[inline]
    pub fn push_argument(&self, place: usize) -> Result<()> {
        assert!((1..=self.argument_count()).contains(&place));
        // SAFETY: the index is valid, and the slot is claimed.
        self.claim().map(|state| unsafe { ffi::lua_pushvalue(state, place as c_int) })
    }

    /// Pushes a function that calls [`Host::call`] with `id`.
    pub fn push_function(&self, id: usize) -> Result<()> {
        self.push_number(id as f64)?;
        // SAFETY: the closure takes the place of the number. Its allocation does not fail (rule 3).
        unsafe { ffi::lua_pushcclosure(self.state, call_host, 1) };
        Ok(())
    }

    pub fn push_string(&self, bytes: &[u8]) -> Result<()> {
        self.reserve(1)?;
        // SAFETY: the step copies the bytes into a string in the reserved slot. Bytes that are
        // themselves in Lua are pinned.
        unsafe {
            self.allocating(bytes.len(), ffi::LUA_GLOBALSINDEX, (0, 1), move |state, _| {
                ffi::lua_pushlstring_(state, bytes.as_ptr().cast(), bytes.len());
            })
        }
    }

    /// Pushes a table with space for so many items and fields, and lends it to `fill`.
    #[inline]
    pub fn push_table(
        &self,
        (items, fields): (usize, usize),
        fill: impl FnOnce(Table<'_>) -> Result<()>,
    ) -> Result<()> {
        self.push_empty_table(items, fields)?;
        let floor = self.floor.replace(self.top.get());
        let result = fill(Table { stack: self, index: self.top.get() });
        self.floor.set(floor);
        result
    }

    fn push_empty_table(&self, items: usize, fields: usize) -> Result<()> {
        self.reserve(1)?;
        let [items, fields] = [items, fields].map(|count| count.min(c_int::MAX as usize));
        // An item takes 16 bytes, and a field 40. Their number is rounded up to a power of two.
        let bytes = items.saturating_mul(16).saturating_add(fields.saturating_mul(80));
        // SAFETY: the step makes a table in the reserved slot.
        unsafe {
            self.allocating(bytes, ffi::LUA_GLOBALSINDEX, (0, 1), move |state, _| {
                ffi::lua_createtable(state, items as c_int, fields as c_int);
            })
        }
    }

    /// Runs a step that allocates `bytes`, and may enlarge a table. Only if that could exceed the limit
    /// of memory does the step pay for a `lua_pcall`, in which the allocator may refuse it.
    ///
    /// # Safety
    ///
    /// The step pops and pushes so many values, which are unpinned and reserved. It uses no other slot
    /// but that of `table`, raises only for the size of what it allocates, and holds nothing with a
    /// destructor.
    #[inline]
    unsafe fn allocating(
        &self,
        bytes: usize,
        table: c_int,
        (popped, pushed): (c_int, c_int),
        step: impl Fn(*mut lua_State, c_int) + Copy,
    ) -> Result<()> {
        let worst_bytes = self.used_bytes().saturating_mul(GROWTH_MAX).saturating_add(bytes);
        if worst_bytes > self.shared.bytes_max.get().min(UNPROTECTED_BYTES_MAX) {
            // SAFETY: the caller has promised the same.
            return unsafe { self.protected(table, (popped, pushed), &step) };
        }
        step(self.state, table);
        self.top.set(self.top.get() - popped + pushed);
        Ok(())
    }

    /// # Safety
    ///
    /// As for [`Stack::allocating`].
    #[cold]
    unsafe fn protected(&self, table: c_int, counts: (c_int, c_int), step: Step<'_>) -> Result<()> {
        let (state, (popped, pushed)) = (self.state, counts);
        self.reserve(3)?;
        // SAFETY: the three slots are reserved, and only the unpinned inputs move. `run_step` gets the
        // table, those inputs and the step, which outlives the call.
        let status = unsafe {
            ffi::lua_rawgeti_(state, ffi::LUA_REGISTRYINDEX, RUN_STEP);
            ffi::lua_insert(state, -popped - 1);
            ffi::lua_pushvalue(state, table);
            ffi::lua_insert(state, -popped - 1);
            ffi::lua_pushlightuserdata(state, (&raw const step).cast_mut().cast());
            self.shared.may_raise.set(true);
            ffi::lua_pcall(state, popped + 2, pushed, 0)
        };
        self.shared.may_raise.set(false);
        self.top.set(self.top.get() - popped + if status == 0 { pushed } else { 1 });
        if status == 0 {
            return Ok(());
        }
        self.take(|why| {
            let why = if let Value::String(why) = why { why } else { b"" };
            Err(Error::new(String::from_utf8_lossy(why)))
        })
    }

    /// Calls the function that lies between an error handler and so many arguments. Its first result or
    /// its error replaces it and the arguments. Returns whether it has succeeded.
    pub fn call(&mut self, host: &dyn Host, arguments: u8) -> bool {
        let arguments = c_int::from(arguments);
        self.check_unpinned(arguments + 2);
        let handler = self.top.get() - arguments - 1;
        self.shared.host.set((&raw const host).cast());
        self.shared.may_raise.set(true);
        // SAFETY: the slots exist and are unpinned. `host` outlives the call, which catches every error.
        let status = unsafe { ffi::lua_pcall(self.state, arguments, 1, handler) };
        self.shared.may_raise.set(false);
        self.shared.host.set(ptr::null());
        self.top.set(handler + 1);
        status == 0
    }

    /// The active function at this level. The innermost has level 0.
    #[cold]
    pub fn frame(&self, level: u8) -> Option<Frame> {
        let wanted = if level == 0 { c"Sln" } else { c"Sl" };
        // SAFETY: zeros are a valid `lua_Debug`. With these options, Lua neither pushes nor allocates.
        // Each pointer that it sets is null or a string of an active function, and is copied at once.
        unsafe {
            let mut info: ffi::lua_Debug = std::mem::zeroed();
            if ffi::lua_getstack(self.state, level.into(), &raw mut info) == 0 {
                return None;
            }
            ffi::lua_getinfo(self.state, wanted.as_ptr(), &raw mut info);
            let copy = |text: *const c_char| {
                (!text.is_null()).then(|| CStr::from_ptr(text).to_string_lossy().into_owned())
            };
            Some(Frame {
                source: copy(info.source)?,
                line: info.currentline.max(0) as usize,
                name: copy(info.name),
                is_method: copy(info.namewhat).is_some_and(|kind| kind == "method"),
            })
        }
    }

    #[inline]
    pub fn used_bytes(&self) -> usize {
        self.shared.used_bytes.get()
    }

    /// No large object is larger than this.
    pub fn large_bytes(&self) -> usize {
        self.shared.large_bytes.get()
    }

    pub fn bytes_max(&self) -> usize {
        self.shared.bytes_max.get()
    }

    /// Beyond so many bytes in use, an allocation fails with "not enough memory".
    pub fn set_bytes_max(&self, bytes: usize) {
        self.shared.bytes_max.set(bytes);
    }

    /// Whether an allocation has failed since [`Lua::enter`]. If a table was growing, it has lost items,
    /// and its traversal may never end. So no script may use its tables again.
    pub fn has_refused(&self) -> bool {
        self.shared.has_refused.get()
    }

    pub fn collect_garbage(&self) {
        // SAFETY: it frees nothing that is pinned, and does not raise (rule 3).
        unsafe { ffi::lua_gc(self.state, ffi::LUA_GCCOLLECT, 0) };
    }

    /// The instructions between two calls of [`Host::hook`]; 0: there are no such calls.
    #[inline]
    pub fn stride(&self) -> usize {
        // SAFETY: it only reads a field of the state.
        unsafe { ffi::lua_gethookcount(self.state) as usize }
    }

    pub fn set_stride(&self, stride: u16) {
        // SAFETY: it only sets fields of the state, which Lua allows at any time.
        unsafe { ffi::lua_sethook(self.state, Some(hook), ffi::LUA_MASKCOUNT, stride.into()) };
    }

    /// In a hook, Lua 5.1 counts only 20 slots above the top as used. After `f(g())` has called `g`, the
    /// function may have more registers than that, and a collection would free them with the stack.
    #[inline]
    fn keep_registers(&self) -> Result<()> {
        self.reserve(REGISTERS_MAX - self.top.get())
    }

    /// Replaces what was pushed with the value of an error.
    #[cold]
    fn push_error(&self, error: Error) {
        self.truncate(self.arguments);
        let pushed = match error.into_parts() {
            (text, false) => self.push_string(text.as_bytes()),
            (text, true) => self.push_table((0, 1), |table| {
                self.push_string(b"err")?;
                self.push_string(text.as_bytes())?;
                table.set()
            }),
        };
        if let Err(error) = pushed {
            self.truncate(self.arguments);
            let (text, _) = error.into_parts();
            // SAFETY: there are free slots above the arguments. This text is one of Lua's, and short.
            // Its allocation does not fail (rule 3).
            unsafe { ffi::lua_pushlstring_(self.state, text.as_ptr().cast(), text.len()) };
            self.top.set(self.arguments + 1);
        }
    }
}

/// A table in a pinned slot. No access calls a metamethod.
#[derive(Clone, Copy)]
pub struct Table<'a> {
    stack: &'a Stack<'a>,
    index: c_int,
}

impl<'a> Table<'a> {
    pub fn stack(self) -> &'a Stack<'a> {
        self.stack
    }

    /// What `#` says.
    #[inline]
    pub fn length(self) -> i32 {
        // SAFETY: the slot has a table.
        unsafe { ffi::lua_objlen(self.stack.state, self.index) as i32 }
    }

    #[inline]
    pub fn push(self) -> Result<()> {
        // SAFETY: the index is valid, and the slot is claimed.
        self.stack.claim().map(|state| unsafe { ffi::lua_pushvalue(state, self.index) })
    }

    #[inline]
    pub fn push_item(self, place: i32) -> Result<()> {
        // SAFETY: the slot has a table, and another is claimed.
        self.stack.claim().map(|state| unsafe { ffi::lua_rawgeti_(state, self.index, place) })
    }

    /// Replaces the key at the top with its value.
    #[inline]
    pub fn look_up(self) {
        self.stack.check_unpinned(1);
        // SAFETY: the slot has a table, and the key is unpinned.
        unsafe { ffi::lua_rawget_(self.stack.state, self.index) }
    }

    /// Pushes the metatable, if there is one.
    #[inline]
    pub fn push_metatable(self) -> Result<bool> {
        self.stack.reserve(1)?;
        // SAFETY: the slot has a table, and another is reserved.
        let pushed = unsafe { ffi::lua_getmetatable(self.stack.state, self.index) };
        self.stack.top.set(self.stack.top.get() + pushed);
        Ok(pushed != 0)
    }

    pub fn set_metatable(self, metatable: Table<'_>) -> Result<()> {
        assert!(self.stack.state == metatable.stack.state);
        metatable.push()?;
        // SAFETY: both are tables of this state, and the copy at the top is popped.
        unsafe { ffi::lua_setmetatable(self.stack.state, self.index) };
        self.stack.top.set(self.stack.top.get() - 1);
        Ok(())
    }

    /// A change could take the key of [`Table::for_each`] out of its table, and Lua would raise.
    #[inline]
    fn check_change(self, popped: c_int) {
        assert!(!self.stack.is_traversing.get(), "a table is changed during a traversal");
        self.stack.check_unpinned(popped);
    }

    /// Pops a value, and stores it at this place.
    #[inline]
    pub fn set_item(self, place: i32) -> Result<()> {
        self.check_change(1);
        // SAFETY: the step pops the unpinned value, and an integer is a valid key.
        unsafe {
            self.stack.allocating(0, self.index, (1, 0), move |state, table| {
                ffi::lua_rawseti_(state, table, place);
            })
        }
    }

    /// Pops a value and the key below it, and stores them.
    pub fn set(self) -> Result<()> {
        self.check_change(2);
        let stack = self.stack;
        stack.pinned(stack.top.get() - 1).check_key()?;
        // SAFETY: the step pops both unpinned values, and the key is valid.
        unsafe {
            stack.allocating(0, self.index, (2, 0), |state, table| ffi::lua_rawset(state, table))
        }
    }

    /// Lends each key with its value, in the order of `next`, while `visit` returns true.
    #[inline]
    pub fn for_each(
        self,
        mut visit: impl FnMut(Value<'_>, Value<'_>) -> Result<bool>,
    ) -> Result<()> {
        let stack = self.stack;
        stack.reserve(2)?;
        stack.push_nil()?;
        let (key, floor) = (stack.top.get(), stack.floor.get());
        let (was_traversing, mut result) = (stack.is_traversing.replace(true), Ok(true));
        while matches!(result, Ok(true)) {
            // SAFETY: two slots are reserved. The key is nil or the last one, which has been pinned
            // since, while no table has changed. So Lua finds it, and does not raise.
            if unsafe { ffi::lua_next(stack.state, self.index) } == 0 {
                stack.top.set(key - 1);
                break;
            }
            stack.top.set(key + 1);
            stack.floor.set(key + 1);
            result = visit(stack.pinned(key), stack.pinned(key + 1));
            stack.floor.set(floor);
            stack.truncate(key);
        }
        stack.is_traversing.set(was_traversing);
        stack.truncate(key - 1);
        result.map(drop)
    }
}

/// Runs the host for a callback. Returns the number of its results, or -1 with an error at the top. As
/// an `extern "C"` function, it aborts on a panic.
///
/// # Safety
///
/// Lua has just called the function or the hook of a state of [`Lua`].
#[inline]
unsafe extern "C" fn serve(state: *mut lua_State, is_hook: bool) -> c_int {
    // SAFETY: the allocator's pointer is the state's `Shared`. Lua code runs only inside of
    // `Stack::call`, which has set `host`, and has borrowed the only other `Stack`. A function has its
    // id as an upvalue.
    let (stack, host, id) = unsafe {
        let mut shared = ptr::null_mut();
        ffi::lua_getallocf(state, &raw mut shared);
        let shared = &*shared.cast::<Shared>();
        shared.may_raise.set(false);
        let id = (!is_hook).then(|| ffi::lua_tointeger_(state, ffi::lua_upvalueindex(1)) as usize);
        (Stack::new(state, shared), *shared.host.get().cast::<&dyn Host>(), id)
    };
    let result = match id {
        Some(id) => host.call(id, &stack),
        None => stack.keep_registers().and_then(|()| host.hook(&stack)),
    };
    let count = match result {
        Ok(()) => stack.top.get() - stack.arguments,
        Err(error) => {
            stack.push_error(error);
            -1
        }
    };
    stack.shared.may_raise.set(true);
    count
}

unsafe extern "C-unwind" fn call_host(state: *mut lua_State) -> c_int {
    // SAFETY: only Lua calls this. The `longjmp` crosses just this frame, which holds nothing.
    unsafe {
        match serve(state, false) {
            ..0 => ffi::lua_error(state),
            count => count,
        }
    }
}

unsafe extern "C-unwind" fn hook(state: *mut lua_State, _: *mut ffi::lua_Debug) {
    // SAFETY: as in `call_host`. Lua lets a hook raise, and pops what it has pushed.
    unsafe {
        if serve(state, true) < 0 {
            ffi::lua_error(state);
        }
    }
}

unsafe extern "C-unwind" fn run_step(state: *mut lua_State) -> c_int {
    // SAFETY: only `Stack::protected` reaches this function, and passes a `Step` last. A `longjmp`
    // crosses this frame and the step's, which hold nothing with a destructor.
    unsafe {
        let step = *ffi::lua_touserdata(state, -1).cast::<Step<'_>>();
        ffi::lua_pop(state, 1);
        step(state, 1);
        ffi::lua_gettop(state) - 1
    }
}

unsafe extern "C" fn allocate(
    shared: *mut c_void,
    block: *mut c_void,
    old_bytes: usize,
    new_bytes: usize,
) -> *mut c_void {
    // SAFETY: Lua passes the pointer of `Lua::new`, which outlives the state.
    let shared = unsafe { &*shared.cast::<Shared>() };
    let used_bytes = (shared.used_bytes.get() - old_bytes).saturating_add(new_bytes);
    let is_admitted = || {
        used_bytes <= shared.bytes_max.get()
            && (new_bytes <= SMALL_BLOCK_BYTES_MAX || shared.admit_block(new_bytes))
    };
    if new_bytes > old_bytes && !is_admitted() && shared.may_raise.get() {
        shared.has_refused.set(true);
        return ptr::null_mut();
    }
    shared.used_bytes.set(used_bytes);
    if old_bytes.max(new_bytes) > SMALL_BLOCK_BYTES_MAX {
        let large = |bytes| if bytes > SMALL_BLOCK_BYTES_MAX { bytes } else { 0 };
        shared.large_bytes.update(|bytes| bytes - large(old_bytes) + large(new_bytes));
    }
    let layout =
        |bytes| Layout::from_size_align(bytes, ALIGNMENT_BYTES).expect("it fits in memory");
    let (block, old, new) = (block.cast::<u8>(), layout(old_bytes), layout(new_bytes));
    // SAFETY: Lua passes null, or a block of this function with its size. No size of 0 is allocated.
    let block = unsafe {
        match (block.is_null(), new_bytes) {
            (true, 0) => return ptr::null_mut(),
            (false, 0) => {
                alloc::dealloc(block, old);
                return ptr::null_mut();
            }
            (true, _) => alloc::alloc(new),
            (false, _) => alloc::realloc(block, old, new_bytes),
        }
    };
    if block.is_null() { alloc::handle_alloc_error(new) } else { block.cast() }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Collector;

    impl Host for Collector {
        fn call(&self, _: usize, _: &Stack<'_>) -> Result<()> {
            Ok(())
        }

        fn hook(&self, stack: &Stack<'_>) -> Result<()> {
            stack.collect_garbage();
            Ok(())
        }

        fn admit_block(&self, _: usize) -> Option<u16> {
            Some(1)
        }
    }

    #[test]
    fn a_collection_amid_nested_calls_leaves_a_function_its_registers() {
        let names: Vec<_> = (0..190).map(|place| format!("v{place}")).collect();
        let (listed, values, sum) = (names.join(","), "1,".repeat(189), names.join("+"));
        let code = format!("assert(assert(assert(1))) local {listed} = {values} 1 return {sum}");
        Lua::new(200).enter(|stack| {
            stack.push_nil().unwrap();
            stack.globals().push_field(b"loadstring").unwrap();
            stack.push_string(code.as_bytes()).unwrap();
            assert!(stack.call(&Collector, 1));
            stack.set_stride(1);
            assert!(stack.call(&Collector, 0));
            assert!(stack.take(|sum| matches!(sum, Value::Number(190.0))));
        });
    }
}
