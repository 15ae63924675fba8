//! One Lua state for all scripts of a node. `prelude.lua` says what they see, and keeps them apart.

use super::clock::Clock;
use super::commands::Commands;
use super::functions::Registered;
use super::kept::{Export, Keeper, Kept};
use super::library::{self, Job, Run, Sending};
use super::loading::{CODE_BYTES_MAX, Loading, MEMORY_PER_CODE_BYTE};
use super::meter::Meter;
use super::native::{Call, FUNCTION_SOURCE, SANDBOX_SOURCE, SCRIPT_SOURCE};
use super::numbers::lua_text;
use super::replies::{ReplyWriter, take_line};
use super::scratch::Setting;
use super::stack::{self, Error, Lua, Stack, Value};
use super::{Arguments, SCRIPT_MEMORY_MAX, Script, values};
use raftkv_protocol::redis::resp::{Version, error_reply, is_error, put_error};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// With this much garbage, and a quarter of the live memory, the interpreter removes it after a script.
const TIDY_BYTES: usize = 2 * 1024 * 1024;
/// What the compiled scripts and the variables of libraries may take together, besides the memory for
/// the code of those libraries.
const COMPILED_BYTES_MAX: usize = 8 * 1024 * 1024;
/// How much memory scripts use, in percent of what is not garbage, before garbage is looked for. With
/// more, the collector runs less often, but new objects miss the cache.
const GARBAGE_PERCENT: i32 = 300;
/// The compiler gets a script in pieces of this size, and the clock is read before each. It needs
/// quadratic time for some texts, such as a long chain of `or`.
const PIECE_BYTES: usize = 512;
/// The clock is read after so many keys or arguments.
const STRINGS_PER_LOOK: i32 = 64;
/// An error that a script raises is cut to this length.
const ERROR_BYTES_MAX: usize = 16 * 1024;
/// However low the limit of values is, a reply may have so many bytes. A job may have several values.
const REPLY_BYTES_MIN: usize = 8 * 1024 * 1024;
/// The first byte of compiled Lua, which the virtual machine would trust blindly.
const BYTECODE: u8 = 0x1b;
/// The global variables with the keys and the arguments of a script.
const INPUTS: [&str; 2] = ["KEYS", "ARGV"];

pub struct Interpreter {
    lua: Lua,
    keeper: Keeper,
    /// The memory in use after garbage was last removed.
    live_bytes: usize,
    /// The part of it in large objects.
    live_large_bytes: usize,
    /// Seeds `math.random`, together with the time of the script.
    runs: u64,
}

impl Interpreter {
    pub fn new() -> Self {
        let mut lua = Lua::new(GARBAGE_PERCENT);
        lua.enter(run_prelude).expect("the prelude has no limits, and no input");
        Interpreter {
            live_bytes: lua.used_bytes(),
            live_large_bytes: 0,
            lua,
            keeper: Keeper::default(),
            runs: 0,
        }
    }

    pub fn bytes(&self) -> usize {
        self.lua.used_bytes()
    }

    /// Scripts were dropped, so [`Interpreter::tidy`] must not take their memory for live.
    pub fn forget_live_bytes(&mut self) {
        self.live_bytes = 0;
    }

    /// Removes garbage if there is much. Returns false if the compiled scripts take too much memory.
    /// `library_bytes` adds up the code of the compiled libraries.
    pub fn tidy(&mut self, library_bytes: impl Fn() -> usize) -> bool {
        let fits = |live_bytes: usize| {
            live_bytes <= COMPILED_BYTES_MAX
                || live_bytes <= COMPILED_BYTES_MAX + MEMORY_PER_CODE_BYTE * library_bytes()
        };
        self.lua.enter(|stack| {
            let garbage_bytes_max = TIDY_BYTES.max(self.live_bytes / 4);
            // What no longer fits may be a library that was dropped.
            let has_garbage =
                stack.used_bytes() > self.live_bytes + garbage_bytes_max || !fits(self.live_bytes);
            // The next script would get a large string again without an allocation, and so unmetered.
            if has_garbage || stack.large_bytes() != self.live_large_bytes {
                if self.keeper.release(stack).is_err() {
                    return false;
                }
                // Each collection only halves the buffer and the table of strings that a script has
                // enlarged.
                loop {
                    let before = stack.used_bytes();
                    stack.collect_garbage();
                    self.live_bytes = stack.used_bytes();
                    self.live_large_bytes = stack.large_bytes();
                    if self.live_bytes < TIDY_BYTES || self.live_bytes + TIDY_BYTES / 4 > before {
                        break;
                    }
                }
            }
            fits(self.live_bytes)
        })
    }

    pub fn compile(&mut self, code: &[u8], loading: &Loading<'_>) -> Result<Kept, String> {
        let kept = self.lua.enter(|stack| {
            compile(stack, SCRIPT_SOURCE, code, loading)?;
            self.keeper.keep(stack)
        });
        kept.map_err(|why| compile_error("script (new function)", why, loading))
    }

    /// Compiles and runs a library of functions.
    pub fn run_library(
        &mut self,
        code: &[u8],
        loading: &Loading<'_>,
    ) -> Result<Registered, String> {
        let registered = RefCell::new(Registered::default());
        let register = |call: &Call<'_>| registered.borrow_mut().add(call, &self.keeper);
        // Its callbacks keep its environment, so that has to be the one of scripts.
        let show = |stack: &Stack<'_>, globals: Export| {
            Export::Environment.with(stack, |it| it.set_field("__index", || globals.push(stack)))
        };
        let (bytes_before, mut is_over) = (self.lua.used_bytes(), false);
        let result = self.lua.enter(|stack| {
            compile(stack, FUNCTION_SOURCE, code, loading)?;
            let compiled_bytes = stack.used_bytes().saturating_sub(bytes_before);
            let clock = Clock::start(loading.registering_time);
            let run = Run::new(Meter::new(&clock, loading.pulse), 0, Job::Load(&register));
            show(stack, Export::LoadingGlobals)?;
            let result =
                call(stack, &run, 0, (loading.memory_bytes(code, compiled_bytes), code.len()));
            is_over = clock.is_over();
            show(stack, Export::Globals).map(|()| result)
        });
        let (why, has_code) = match result {
            Err(why) => return Err(compile_error("function", why, loading)),
            _ if is_over => ("FUNCTION LOAD timeout".to_owned(), false),
            Ok(Ok(())) => return Ok(registered.into_inner()),
            Ok(Err(why)) => why.into_parts(),
        };
        Err(format!("ERR Error registering functions: {}{why}", if has_code { "" } else { "ERR " }))
    }

    /// Appends the reply. Returns whether the script has failed; then the reply is the error.
    pub fn run(
        &mut self,
        (script, function): (&Script, &Kept),
        inputs: &Arguments<'_>,
        commands: Commands<'_, '_>,
        reply: &mut Vec<u8>,
    ) -> bool {
        let Setting { now_ms, memory_bytes, .. } = commands.scratch.setting;
        let bytes_max = commands.scratch.setting.reply_bytes_max().max(REPLY_BYTES_MIN);
        let (clock, pulse) = (Rc::clone(&commands.scratch.clock), commands.scratch.pulse);
        let commands = RefCell::new(commands);
        let send = |call: &Call<'_>, sending, version| {
            command(call, &mut commands.borrow_mut(), sending, version)
        };
        let seed = fastrand::Rng::with_seed(now_ms << 20 ^ self.runs).u32(..);
        self.runs += 1;
        let run = Run::new(Meter::new(&clock, pulse), seed, Job::Script(&send));
        let (begin, mut lacks_memory) = (reply.len(), false);
        let result = self.lua.enter(|stack| {
            let called = call_script(stack, &run, (script, function), inputs, memory_bytes);
            lacks_memory = stack.has_refused();
            if lacks_memory { Err(no_memory(memory_bytes)) } else { called }?;
            let mut writer = ReplyWriter {
                out: reply,
                meter: &run.meter,
                version: inputs.version,
                has_booleans: run.version.get() == Version::Resp3,
                bytes_max: bytes_max.min(memory_bytes),
                values: 0,
            };
            stack.take(|value| writer.value(value, 0))
        });
        let (mut error, has_code) = match result {
            _ if clock.is_over() => (clock.error(), true),
            Ok(()) => return false,
            Err(error) => error.into_parts(),
        };
        if lacks_memory && !clock.is_over() {
            clock.end_for_memory();
        }
        if !has_code {
            error.insert_str(0, "ERR ");
        }
        if let Some(line) = run.failed_at.get() {
            error += &match script.function_name() {
                None => format!(" script: {}, on {SCRIPT_SOURCE}:{line}.", script.hash),
                Some(name) => format!(" script: {name}, on {FUNCTION_SOURCE}:{line}."),
            };
        }
        reply.truncate(begin);
        put_error(reply, &error);
        true
    }
}

#[cold]
fn no_memory(bytes: usize) -> Error {
    Error::new(format!(
        "not enough memory: a script may take {bytes} bytes now (--memory-limit); nothing was done"
    ))
}

/// Calls the function that lies between the error handler and so many arguments, and leaves its result.
/// `memory_bytes` and `longest` are for [`Meter::start`].
fn call(
    stack: &mut Stack<'_>,
    run: &Run<'_>,
    arguments: u8,
    (memory_bytes, longest): (usize, usize),
) -> stack::Result<()> {
    run.meter.start(stack, memory_bytes, longest);
    let has_succeeded = stack.call(run, arguments);
    run.meter.stop(stack);
    if has_succeeded { Ok(()) } else { stack.take(raised) }
}

#[cold]
fn run_prelude(stack: &mut Stack<'_>) -> stack::Result<()> {
    let clock = Clock::start(std::time::Duration::MAX);
    let run = Run::new(Meter::new(&clock, &|_| {}), 0, Job::Prelude);
    let load = |stack: &mut Stack<'_>, code: &str| {
        stack.globals().push_field(b"tostring")?;
        stack.globals().push_field(b"loadstring")?;
        stack.push_string(code.as_bytes())?;
        stack.push_string(SANDBOX_SOURCE.as_bytes())?;
        call(stack, &run, 2, (SCRIPT_MEMORY_MAX, 0))
    };
    load(stack, include_str!("tables.lua"))?;
    stack.globals().set_item(1)?;
    load(stack, include_str!("prelude.lua"))?;
    library::push_natives(stack)?;
    stack.globals().push_item(1)?;
    call(stack, &run, 2, (SCRIPT_MEMORY_MAX, 0))?;
    stack.take(|exports| {
        let Value::Table(exports) = exports else { unreachable!("`prelude.lua` returns a list") };
        (1..=Export::LAST).try_for_each(|place| {
            exports.push_item(place)?;
            stack.globals().set_item(place)
        })
    })
}

/// Pushes the error handler, and the code as a function.
fn compile(
    stack: &mut Stack<'_>,
    source: &str,
    code: &[u8],
    loading: &Loading<'_>,
) -> stack::Result<()> {
    if code.len() > CODE_BYTES_MAX {
        return Err(Error::new(format!("it may have {CODE_BYTES_MAX} bytes; nothing was done")));
    }
    if code.first() == Some(&BYTECODE) {
        return Err(Error::new("user_script:1: unexpected symbol near 'char(27)'"));
    }
    let rest = Cell::new(code);
    let push_piece = |call: &Call<'_>| {
        let (piece, after) = rest.get().split_at(rest.get().len().min(PIECE_BYTES));
        rest.set(after);
        call.meter.look(call.stack)?;
        call.stack.push_string(piece)
    };
    let run = Run::new(Meter::new(&loading.clock, loading.pulse), 0, Job::Compile(&push_piece));
    Export::NoteLine.push(stack)?;
    Export::Compile.push(stack)?;
    stack.push_string(source.as_bytes())?;
    let memory_bytes = loading.memory_bytes(code, 0);
    let result = call(stack, &run, 1, (memory_bytes, 0));
    if stack.has_refused() { Err(no_memory(memory_bytes)) } else { result }
}

/// The reply to a text that has not compiled. `what` names the text as Redis does.
#[cold]
fn compile_error(what: &str, why: Error, loading: &Loading<'_>) -> String {
    if loading.clock.is_over() {
        return loading.clock.error();
    }
    format!("ERR Error compiling {what}: {}", why.into_parts().0)
}

/// Leaves the result of a script, or of the callback of a function.
fn call_script(
    stack: &mut Stack<'_>,
    run: &Run<'_>,
    (script, function): (&Script, &Kept),
    inputs: &Arguments<'_>,
    memory_bytes: usize,
) -> stack::Result<()> {
    let lists = [inputs.keys, inputs.arguments];
    let lengths = inputs.keys.iter().chain(inputs.arguments).map(|item| item.len());
    let memory = (memory_bytes, lengths.fold(script.text.len(), usize::max));
    Export::NoteLine.push(stack)?;
    function.push(stack)?;
    if script.function_name().is_some() {
        run.meter.expect_kept_objects(stack);
        set_inputs(stack, |_| stack.push_nil())?;
        lists.iter().try_for_each(|items| push_list(stack, &run.meter, items))?;
        return call(stack, run, 2, memory);
    }
    let result = set_inputs(stack, |which| push_list(stack, &run.meter, lists[which]))
        .and_then(|()| call(stack, run, 0, memory));
    // The lists become garbage, and their fields keep their nodes for the next script.
    set_inputs(stack, |_| stack.push_boolean(false)).and(result)
}

/// Sets each of [`INPUTS`] to what `push` pushes for its place there.
fn set_inputs(stack: &Stack<'_>, push: impl Fn(usize) -> stack::Result<()>) -> stack::Result<()> {
    Export::Globals.with(stack, |globals| {
        (0..INPUTS.len()).try_for_each(|which| globals.set_field(INPUTS[which], || push(which)))
    })
}

fn push_list(stack: &Stack<'_>, meter: &Meter<'_>, items: &[&[u8]]) -> stack::Result<()> {
    stack.push_table((items.len(), 0), |list| {
        (1..).zip(items).try_for_each(|(place, item)| {
            stack.push_string(item)?;
            list.set_item(place)?;
            // Lua compares a string with all that have its hash.
            if place % STRINGS_PER_LOOK == 0 { meter.check_time() } else { Ok(()) }
        })
    })
}

/// `redis.call` and its siblings. `version` is the one that the script has chosen.
fn command(
    call: &Call<'_>,
    commands: &mut Commands<'_, '_>,
    sending: Sending,
    version: Version,
) -> stack::Result<()> {
    let limits = commands.scratch.setting.limits;
    let reply = values::with_words(call, &limits, |words| match sending {
        Sending::Check => commands.check(words),
        Sending::Call | Sending::ProtectedCall => commands.execute(words, version),
    });
    let reply = reply.unwrap_or_else(|error| error_reply(&error));
    call.meter.check_time()?;
    if is_error(&reply)
        && sending != Sending::ProtectedCall
        && let Some((_, error)) = take_line(&mut &reply[..])
    {
        return Err(Error::reply(String::from_utf8_lossy(error)));
    }
    values::push_reply(call, &reply, version)
}

/// Fails with the text for a value that was raised.
#[cold]
fn raised(why: Value<'_>) -> stack::Result<()> {
    let cut = |text: &[u8]| {
        String::from_utf8_lossy(&text[..text.len().min(ERROR_BYTES_MAX)]).into_owned()
    };
    Err(match why {
        Value::Number(number) => Error::new(lua_text(number)),
        Value::String(text) => Error::new(without_own_line(&cut(text))),
        Value::Boolean(truth) => Error::new(truth.to_string()),
        Value::Table(table) => table.field("err", |error| match error {
            Value::String(text) => Ok(Error::reply(cut(text))),
            _ => Ok(Error::new("unknown error")),
        })?,
        _ => Error::new(why.type_name()),
    })
}

/// In Redis, the library is in C, and its errors name no line of its own.
fn without_own_line(error: &str) -> &str {
    let line = error.strip_prefix(&SANDBOX_SOURCE[1..]).and_then(|rest| rest.strip_prefix(':'));
    match line.and_then(|rest| rest.split_once(": ")) {
        Some((line, message)) if line.parse::<u16>().is_ok() => message,
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// It needs fewer instructions than lie between two calls of the hook.
    const MAKES_16_MIB: &str = "local s = 'xxxxxxxxxxxxxxxx' for _ = 1, 5 do
        s = s..s..s..s..s..s..s..s..s..s..s..s..s..s..s..s end";

    /// Whether the code has succeeded, and the stride at its end.
    fn run(code: &str, clock: &Clock, pulse: &dyn Fn(Duration)) -> (bool, usize) {
        Interpreter::new().lua.enter(|stack| {
            let loading = Loading::new(Duration::MAX, None, &|_| {});
            compile(stack, SCRIPT_SOURCE, code.as_bytes(), &loading).unwrap();
            let run = Run::new(Meter::new(clock, pulse), 0, Job::Prelude);
            (call(stack, &run, 0, (1 << 30, 0)).is_ok(), stack.stride())
        })
    }

    #[test]
    fn a_long_concatenation_is_announced_before_it_begins() {
        let (clock, silence) = (Clock::start(Duration::MAX), Cell::new(Duration::ZERO));
        assert_eq!(run(MAKES_16_MIB, &clock, &|it| silence.set(it)), (true, 1));
        assert!(silence.get() >= Duration::from_millis(756), "{silence:?}");
    }

    #[test]
    fn loadstring_refuses_a_text_that_is_too_long() {
        let check = "assert(select(2, loadstring(s .. ' ')) == 'the text is too long to compile')";
        let code = format!("local s = (' '):rep({CODE_BYTES_MAX}) {check}");
        assert!(run(&code, &Clock::start(Duration::MAX), &|_| {}).0);
    }

    #[test]
    fn a_loop_that_keeps_making_large_strings_ends_with_its_time() {
        let clock = Clock::start(Duration::from_millis(10));
        let code = "local s = ('x'):rep(3e5) for i = 1, 1e5 do local _ = s .. i end";
        assert!(!run(code, &clock, &|_| {}).0 && clock.is_over());
    }

    #[test]
    fn a_string_that_no_machine_could_make_in_time_is_refused() {
        let clock = Clock::start(Duration::from_millis(3));
        assert_eq!(run(MAKES_16_MIB, &clock, &|_| {}), (false, 1));
        assert!(clock.is_over() && clock.error().contains("takes too long"));
    }
}
