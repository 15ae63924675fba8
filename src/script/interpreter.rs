//! One Lua state for all scripts of a node. `prelude.lua` says what they see, and keeps them apart.

use super::clock::Clock;
use super::commands::Commands;
use super::functions::Registered;
use super::library::{self, Settings};
use super::meter::{Meter, PULSE};
use super::native::{
    self, Call, ErrorReply, FUNCTION_SOURCE, SANDBOX_SOURCE, SCRIPT_SOURCE, as_number, describe,
    type_name,
};
use super::numbers::lua_text;
use super::replies::{ReplyWriter, take_line};
use super::scratch::Setting;
use super::values::{self, Words};
use super::{Arguments, SCRIPT_MEMORY_MAX, SCRIPT_TIME_MAX, Script};
use crate::protocol::redis::resp::{Version, error_reply, put_error};
use mlua::state::{GcIncParams, GcMode};
use mlua::{
    Function, LightUserData, Lua, LuaOptions, MultiValue, RegistryKey, StdLib, Table, Value,
};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// With this much garbage, the interpreter removes it after a script.
const TIDY_BYTES: usize = 2 * 1024 * 1024;
/// What the compiled scripts may take together.
const COMPILED_BYTES_MAX: usize = 8 * 1024 * 1024;
/// How much memory scripts use, in percent of what is not garbage, before garbage is looked for. With
/// more, the collector runs less often, but new objects miss the cache.
const GARBAGE_PERCENT: i32 = 300;
/// The compiler gets a script in pieces of this size, and the clock is read before each. It needs
/// quadratic time for some texts, such as a long chain of `or`.
const PIECE_BYTES: usize = 512;
/// The clock is read after so many keys or arguments.
const STRINGS_PER_LOOK: usize = 64;
/// An error that a script raises is cut to this length.
const ERROR_BYTES_MAX: usize = 16 * 1024;
/// However low the limit of values is, a reply may have so many bytes. A job may have several values.
const REPLY_BYTES_MIN: usize = 8 * 1024 * 1024;
/// What Lua says when an allocation fails.
const NO_MEMORY: &str = "not enough memory";
/// The first byte of compiled Lua, which the virtual machine would trust blindly.
const BYTECODE: u8 = 0x1b;
/// `redis.pcall` is `redis.call` with this before its arguments. No script can make such a value.
const PROTECTED: LightUserData = LightUserData(std::ptr::without_provenance_mut(1));
/// Like `PROTECTED`, but for `redis.acl_check_cmd`.
const CHECKED: LightUserData = LightUserData(std::ptr::without_provenance_mut(2));

pub struct Interpreter {
    lua: Lua,
    meter: Rc<Meter>,
    settings: Rc<Settings>,
    /// Lua's own `load`, which scripts do not see.
    load: Function,
    /// Takes a script and an error handler, and returns the first two results of `xpcall`.
    xpcall: Function,
    /// Like `xpcall`, but for a script and for the callback of a function, with `redis.call`, keys and
    /// arguments.
    run_script: Function,
    run_function: Function,
    /// The error handler of every script. It notes the line in `failed_at`.
    note_line: Function,
    failed_at: Rc<Cell<Option<usize>>>,
    /// The global variables as scripts see them, and the writable table behind that.
    environment: Table,
    globals: Table,
    /// What takes the place of that table and of `redis` while a library of functions is loaded.
    loading_globals: Table,
    loading_redis: Table,
    /// The buffer for the commands of scripts.
    words: RefCell<Words>,
    /// The memory in use after garbage was last removed.
    live_bytes: Cell<usize>,
    /// Seeds `math.random`, together with the time of the script.
    runs: Cell<u64>,
}

impl Interpreter {
    pub fn new() -> mlua::Result<Self> {
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::new())?;
        lua.gc_set_mode(GcMode::Incremental(GcIncParams::default().pause(GARBAGE_PERCENT)));
        let (meter, settings) = (Meter::new(), Rc::new(Settings::default()));
        let ours = |code: &str| lua.load(code).set_name(SANDBOX_SOURCE).into_function();
        let natives = library::natives(&lua, &meter, &settings)?;
        let arguments = (natives, ours(include_str!("tables.lua"))?, PROTECTED, CHECKED);
        let (
            xpcall,
            run_script,
            run_function,
            environment,
            globals,
            loading_globals,
            loading_redis,
        ) = ours(include_str!("prelude.lua"))?.call(arguments)?;
        let failed_at = Rc::new(Cell::new(None));
        let (line, counter) = (Rc::clone(&failed_at), Rc::clone(&meter));
        let note_line = lua.create_function(move |lua, error: Value| {
            line.set(native::script_line(lua));
            if let Value::Error(error) = &error {
                counter.count_error(lua, error)?;
            }
            Ok(error)
        })?;
        Ok(Interpreter {
            load: lua.globals().get("load")?,
            live_bytes: Cell::new(lua.used_memory()),
            runs: Cell::new(0),
            words: RefCell::default(),
            lua,
            meter,
            settings,
            xpcall,
            run_script,
            run_function,
            note_line,
            failed_at,
            environment,
            globals,
            loading_globals,
            loading_redis,
        })
    }

    pub fn bytes(&self) -> usize {
        self.lua.used_memory() + self.meter.error_bytes()
    }

    /// Removes garbage if there is much. Returns false if the compiled scripts take too much memory.
    pub fn tidy(&self) -> bool {
        // If the next script freed a large object, the meter could miss that it makes another.
        let has_garbage = self.lua.used_memory() > self.live_bytes.get() + TIDY_BYTES;
        if has_garbage || self.meter.has_seen_large_objects() {
            self.lua.expire_registry_values();
            // Each collection only halves the buffer and the table of strings that a script has
            // enlarged.
            loop {
                let before = self.lua.used_memory();
                if self.lua.gc_collect().is_err() {
                    return false;
                }
                self.live_bytes.set(self.lua.used_memory());
                if self.live_bytes.get() < TIDY_BYTES
                    || self.live_bytes.get() + TIDY_BYTES / 4 > before
                {
                    break;
                }
            }
        }
        self.live_bytes.get() <= COMPILED_BYTES_MAX
    }

    /// It has little time, because every node compiles, and has no pulse meanwhile. The function is kept
    /// in Lua's registry, because mlua's 8000 handles are needed for the arguments of a command.
    pub fn compile(&self, code: &[u8]) -> Result<RegistryKey, String> {
        let function =
            self.compile_as(SCRIPT_SOURCE, code, &Rc::new(Clock::start(SCRIPT_TIME_MAX)));
        let kept = function
            .and_then(|it| self.lua.create_registry_value(it).map_err(|error| describe(&error).0));
        kept.map_err(|why| format!("ERR Error compiling script (new function): {why}"))
    }

    fn compile_as(&self, source: &str, code: &[u8], clock: &Rc<Clock>) -> Result<Function, String> {
        if code.first() == Some(&BYTECODE) {
            return Err("user_script:1: unexpected symbol near 'char(27)'".to_owned());
        }
        let mut pieces = code.chunks(PIECE_BYTES);
        let loaded = self.lua.scope(|scope| {
            let read = scope.create_function_mut(|lua, ()| {
                self.meter.check_time()?;
                pieces.next().map(|piece| lua.create_string(piece)).transpose()
            })?;
            self.meter.set_clock(Rc::clone(clock), None);
            self.meter.start(&self.lua, SCRIPT_MEMORY_MAX, 0)?;
            let loaded = self.load.call::<(Option<Function>, Value)>((read, source));
            Meter::lift_memory_limit(&self.lua);
            loaded
        });
        match loaded.map_err(|error| describe(&error).0)? {
            (Some(function), _) => function
                .set_environment(self.environment.clone())
                .map(|_| function)
                .map_err(|error| describe(&error).0),
            (None, why) => Err(error_text(&why).0),
        }
    }

    /// Compiles and runs a library of functions. Like compiling, that has no pulse.
    pub fn run_library(&self, code: &[u8], clock: &Rc<Clock>) -> Result<Registered, String> {
        let library = self.compile_as(FUNCTION_SOURCE, code, clock);
        let library = library.map_err(|why| format!("ERR Error compiling function: {why}"))?;
        let (hidden, mut registered) =
            (self.environment.metatable().expect("it is read-only"), Registered::default());
        let result = self.lua.scope(|scope| {
            let register = scope.create_function_mut(|lua, arguments| {
                self.meter.check_time()?;
                registered.add(lua, arguments)
            })?;
            self.loading_redis.raw_set("register_function", register)?;
            self.meter.start(&self.lua, SCRIPT_MEMORY_MAX, code.len())?;
            // Its callbacks keep its environment, so that has to be the one of scripts.
            let result = hidden
                .raw_set("__index", &self.loading_globals)
                .and_then(|()| self.xpcall.call((library, &self.note_line)));
            Meter::lift_memory_limit(&self.lua);
            hidden.raw_set("__index", &self.globals).and(result)
        });
        let (why, has_code) = match result {
            _ if clock.is_over() => ("FUNCTION LOAD timeout".to_owned(), false),
            Ok((true, _)) => return Ok(registered),
            Ok((false, why)) => error_text(&why),
            Err(error) => describe(&error),
        };
        Err(format!("ERR Error registering functions: {}{why}", if has_code { "" } else { "ERR " }))
    }

    /// Appends the reply. Returns whether the script has failed; then the reply is the error.
    pub fn run(
        &self,
        (script, function): (&Script, &RegistryKey),
        inputs: &Arguments<'_>,
        commands: Commands<'_, '_>,
        reply: &mut Vec<u8>,
    ) -> bool {
        let setting @ Setting { now_ms, memory_bytes, .. } = commands.scratch.setting;
        let (clock, version) = (Rc::clone(&commands.scratch.clock), inputs.version);
        let seed = now_ms << 20 ^ self.runs.replace(self.runs.get() + 1);
        self.settings.reset(fastrand::Rng::with_seed(seed).u32(..));
        self.failed_at.set(None);
        let begin = reply.len();
        let write = |value: &Value| {
            let has_booleans = self.settings.version.get() == Version::Resp3;
            let bytes_max = setting.reply_bytes_max().max(REPLY_BYTES_MIN).min(memory_bytes);
            ReplyWriter {
                out: reply,
                meter: &self.meter,
                version,
                has_booleans,
                bytes_max,
                values: 0,
            }
            .value(value, 0)
        };
        let (mut error, has_code) = match self.call((script, function), inputs, commands, write) {
            _ if clock.is_over() => (clock.error(), true),
            Ok(None) => return false,
            Ok(Some(why)) => error_text(&why),
            Err(error) => describe(&error),
        };
        if error == NO_MEMORY {
            clock.end_for_memory();
            error += &format!(
                ": a script may take {memory_bytes} bytes now (--memory-limit); nothing was done"
            );
        }
        if !has_code {
            error.insert_str(0, "ERR ");
        }
        if let Some(line) = self.failed_at.get() {
            error += &match script.function_name() {
                None => format!(" script: {}, on {SCRIPT_SOURCE}:{line}.", script.hash),
                Some(name) => format!(" script: {name}, on {FUNCTION_SOURCE}:{line}."),
            };
        }
        reply.truncate(begin);
        put_error(reply, &error);
        true
    }

    /// Gives the script's result to `write`. Returns the error that it has raised instead.
    fn call(
        &self,
        (script, function): (&Script, &RegistryKey),
        inputs: &Arguments<'_>,
        commands: Commands<'_, '_>,
        write: impl FnOnce(&Value) -> mlua::Result<()>,
    ) -> mlua::Result<Option<Value>> {
        let (clock, pulse) = (Rc::clone(&commands.scratch.clock), commands.scratch.pulse);
        let memory_bytes = commands.scratch.setting.memory_bytes;
        let (lua, commands) = (&self.lua, &RefCell::new(commands));
        let (keys, arguments) = (inputs.keys.iter().copied(), inputs.arguments.iter().copied());
        let lengths = keys.clone().chain(arguments.clone()).map(<[u8]>::len);
        let longest = lengths.fold(script.text.len(), usize::max);
        let is_function = script.function_name().is_some();
        let result = lua.scope(|scope| {
            let send = scope.create_function(move |lua, mut arguments: MultiValue| {
                // A function calls a table, which is then the first argument.
                if is_function && arguments.front().is_some_and(Value::is_table) {
                    arguments.pop_front();
                }
                let kind = match arguments.front() {
                    Some(Value::LightUserData(kind)) if *kind == PULSE => {
                        pulse(Duration::from_secs_f64(
                            arguments.get(1).and_then(as_number).unwrap_or(0.0),
                        ));
                        return Ok(Value::Nil);
                    }
                    Some(Value::LightUserData(kind)) if [PROTECTED, CHECKED].contains(kind) => {
                        Some(*kind)
                    }
                    _ => None,
                };
                if kind.is_some() {
                    arguments.pop_front();
                }
                let call = Call { lua, meter: &self.meter, arguments };
                self.command(&call, &mut commands.borrow_mut(), kind)
            })?;
            self.meter.set_clock(clock, Some(send.clone()));
            let (keys, arguments) = (self.list(keys)?, self.list(arguments)?);
            let run = if is_function { &self.run_function } else { &self.run_script };
            self.meter.start(lua, memory_bytes, longest)?;
            let result = run.call((function, &self.note_line, &send, keys, arguments));
            Meter::lift_memory_limit(lua);
            match result? {
                (true, value) => write(&value).map(|()| None),
                (false, why) => Ok(Some(why)),
            }
        });
        self.meter.end_pulse();
        if result.is_err() {
            // The hook may have ended it before it could do so itself.
            self.globals.raw_set("KEYS", false)?;
            self.globals.raw_set("ARGV", false)?;
        }
        result
    }

    fn list<'a>(&self, items: impl ExactSizeIterator<Item = &'a [u8]>) -> mlua::Result<Table> {
        let list = self.lua.create_table_with_capacity(items.len(), 0)?;
        for (index, item) in (1..).zip(items) {
            list.raw_seti(index, self.lua.create_string(item)?)?;
            // Lua compares a string with all that have its hash.
            if index % STRINGS_PER_LOOK == 0 {
                self.meter.check_time()?;
            }
        }
        Ok(list)
    }

    /// `redis.call`, or the function of this `kind`.
    fn command(
        &self,
        call: &Call<'_>,
        commands: &mut Commands<'_, '_>,
        kind: Option<LightUserData>,
    ) -> mlua::Result<Value> {
        let version = self.settings.version.get();
        let (limits, raises) = (commands.scratch.setting.limits, kind != Some(PROTECTED));
        let execute = |words: &[&[u8]]| match kind {
            Some(kind) if kind == CHECKED => commands.check(words),
            _ => commands.execute(words, version),
        };
        let reply = self.words.borrow_mut().with(call, &limits, execute);
        let reply = reply.unwrap_or_else(|error| error_reply(&error));
        self.meter.check_time()?;
        match take_line(&mut &reply[..]) {
            Some((b'-', error)) if raises => Err(ErrorReply::raise(String::from_utf8_lossy(error))),
            _ => values::from_resp(call, &reply, version),
        }
    }
}

/// The text for a value that was raised as an error, and whether it begins with a code such as `ERR`.
fn error_text(why: &Value) -> (String, bool) {
    let cut = |text: &[u8]| {
        String::from_utf8_lossy(&text[..text.len().min(ERROR_BYTES_MAX)]).into_owned()
    };
    match (why, as_number(why)) {
        (_, Some(number)) => (lua_text(number), false),
        (Value::Error(error), _) => {
            let (text, has_code) = describe(error);
            (cut(text.as_bytes()), has_code)
        }
        (Value::String(text), _) => (without_own_line(&cut(&text.as_bytes())).to_owned(), false),
        (Value::Boolean(truth), _) => (truth.to_string(), false),
        (Value::Table(table), _) => match table.raw_get("err") {
            Ok(Value::String(text)) => (cut(&text.as_bytes()), true),
            _ => ("unknown error".to_owned(), false),
        },
        _ => (type_name(why).to_owned(), false),
    }
}

/// In Redis, the library is in C, and its errors name no line of its own.
fn without_own_line(error: &str) -> &str {
    let line = error.strip_prefix(&SANDBOX_SOURCE[1..]).and_then(|rest| rest.strip_prefix(':'));
    match line.and_then(|rest| rest.split_once(": ")) {
        Some((line, message)) if line.parse::<u16>().is_ok() => message,
        _ => error,
    }
}
