//! Redis's functions. A library is Lua code that registers them when it is run:
//! <https://redis.io/docs/latest/develop/programmability/functions-intro/>
//!
//! The client's node runs a library for `FUNCTION LOAD`, to learn what it registers, and the state
//! machine keeps that with the code (`kv/machine/functions.rs`). `FCALL` then travels and runs as
//! `EVALSHA` does. The leader runs a library again before its first call, and keeps the callbacks like
//! compiled scripts.

use super::Scripts;
use super::clock::Clock;
use super::native::ErrorReply;
use super::shebang::{self, Declared};
use crate::kv::{
    FUNCTION_FLAGS, FUNCTIONS_MAX, Function, Functions, LIBRARIES_BYTES_MAX, Library,
    is_function_name, too_many_functions,
};
use mlua::{Lua, MultiValue, RegistryKey, Table, Value};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The CPU time to compile and run the libraries of one command. The node sends no heartbeats meanwhile.
const LIBRARY_TIME_MAX: Duration = Duration::from_millis(100);

pub(crate) const NO_FUNCTION: &str = "ERR Function not found";
/// Redis has this text for the names of functions too.
pub(super) const BAD_NAME: &str = "ERR Library names can only contain letters, numbers, or \
    underscores(_) and must be at least one character long";

/// What a running library has registered so far.
#[derive(Default)]
pub(super) struct Registered {
    functions: Vec<Function>,
    /// By the names in lower case.
    callbacks: BTreeMap<String, Rc<RegistryKey>>,
    /// Of the names and descriptions, which lie outside of the interpreter's memory.
    bytes: usize,
}

pub(super) struct CompiledLibrary {
    library: Rc<Library>,
    callbacks: BTreeMap<String, Rc<RegistryKey>>,
}

/// The arguments of `redis.register_function`.
#[derive(Default)]
struct Registration {
    name: Option<Vec<u8>>,
    callback: Option<mlua::Function>,
    description: Option<Vec<u8>>,
    flags: u8,
}

/// An error of Redis, without its code.
type Refusal = &'static str;

impl Registration {
    fn of(lua: &Lua, arguments: MultiValue) -> Result<Self, Refusal> {
        match &arguments.into_vec()[..] {
            [Value::Table(named)] => Registration::of_table(lua, named),
            [_] => {
                Err("calling redis.register_function with a single argument is only applicable to \
                Lua table (representing named arguments).")
            }
            [name, callback] => {
                let name = text(lua, name);
                let name =
                    name.ok_or("first argument to redis.register_function must be a string")?;
                let callback = callback.as_function().cloned();
                let callback = callback
                    .ok_or("second argument to redis.register_function must be a function")?;
                Ok(Registration {
                    name: Some(name),
                    callback: Some(callback),
                    ..Registration::default()
                })
            }
            _ => Err("wrong number of arguments to redis.register_function"),
        }
    }

    fn of_table(lua: &Lua, named: &Table) -> Result<Self, Refusal> {
        const UNKNOWN: Refusal = "unknown argument given to redis.register_function";
        let mut all = Registration::default();
        for pair in named.pairs::<Value, Value>() {
            let (key, value) = pair.map_err(|_| UNKNOWN)?;
            let text_or = |refusal: Refusal| text(lua, &value).ok_or(refusal).map(Some);
            match &text(lua, &key).ok_or(UNKNOWN)?.to_ascii_lowercase()[..] {
                b"function_name" => {
                    all.name = text_or(
                        "function_name argument given to redis.register_function must be a string",
                    )?;
                }
                b"description" => {
                    all.description = text_or(
                        "description argument given to redis.register_function must be a string",
                    )?;
                }
                b"callback" => {
                    let refusal =
                        "callback argument given to redis.register_function must be a function";
                    all.callback = Some(value.as_function().ok_or(refusal)?.clone());
                }
                b"flags" => all.flags = flags(&value)?,
                _ => return Err(UNKNOWN),
            }
        }
        Ok(all)
    }
}

/// A string, or a number as text.
fn text(lua: &Lua, value: &Value) -> Option<Vec<u8>> {
    Some(lua.coerce_string(value.clone()).ok()??.as_bytes().to_vec())
}

fn flags(value: &Value) -> Result<u8, Refusal> {
    let refusal =
        "flags argument to redis.register_function must be a table representing function flags";
    let bit = |flag: mlua::Result<Value>| {
        let Ok(Value::String(flag)) = flag else { return None };
        FUNCTION_FLAGS
            .iter()
            .position(|known| flag.as_bytes().eq_ignore_ascii_case(known.as_bytes()))
    };
    let mut flags = value.as_table().ok_or(refusal)?.sequence_values();
    flags.try_fold(0, |all, flag| Ok(all | 1 << bit(flag).ok_or("unknown flag given")?))
}

impl Registered {
    /// `redis.register_function`
    pub fn add(&mut self, lua: &Lua, arguments: MultiValue) -> mlua::Result<()> {
        let raise = |refusal: Refusal| ErrorReply::raise(format!("ERR {refusal}"));
        let Registration { name, callback, description, flags } =
            Registration::of(lua, arguments).map_err(raise)?;
        let name =
            name.ok_or_else(|| raise("redis.register_function must get a function name argument"))?;
        let callback = callback
            .ok_or_else(|| raise("redis.register_function must get a callback argument"))?;
        if !is_function_name(&name) {
            return Err(ErrorReply::raise(BAD_NAME));
        }
        let name = String::from_utf8_lossy(&name).into_owned();
        if self.callbacks.contains_key(&name.to_ascii_lowercase()) {
            return Err(raise("Function already exists in the library"));
        }
        self.bytes += name.len() + description.as_ref().map_or(0, Vec::len);
        if self.bytes > LIBRARIES_BYTES_MAX || self.functions.len() == FUNCTIONS_MAX {
            return Err(ErrorReply::raise(too_many_functions()));
        }
        self.callbacks
            .insert(name.to_ascii_lowercase(), lua.create_registry_value(callback)?.into());
        self.functions.push(Function { name, flags, description });
        Ok(())
    }
}

impl Scripts {
    /// Runs these libraries to learn their functions, and keeps nothing. The error is the reply.
    pub(crate) fn examine_libraries(
        &mut self,
        codes: Vec<Vec<u8>>,
    ) -> Result<Vec<Rc<Library>>, String> {
        let (clock, mut bytes) = (Rc::new(Clock::start(LIBRARY_TIME_MAX)), 0);
        let examine = |code: Vec<u8>| {
            let (name, registered) = self.run_library(&code, &clock)?;
            bytes += code.len() + registered.bytes;
            if bytes > LIBRARIES_BYTES_MAX {
                return Err(too_many_functions());
            }
            Ok(Library::new(name, code, registered.functions))
        };
        let libraries = codes.into_iter().map(examine).collect();
        self.tidy();
        libraries
    }

    fn run_library(
        &mut self,
        text: &[u8],
        clock: &Rc<Clock>,
    ) -> Result<(String, Registered), String> {
        let (name, code) = shebang::split_library(text)?;
        let registered = self.interpreter()?.run_library(code, clock)?;
        if registered.functions.is_empty() {
            return Err("ERR No functions registered".to_owned());
        }
        Ok((name, registered))
    }

    /// The callback of the function with this name in lower case.
    pub(super) fn callback(
        &mut self,
        name: &str,
        functions: Option<&Functions>,
    ) -> Result<(Rc<RegistryKey>, Declared), String> {
        let functions = functions.ok_or(NO_FUNCTION)?;
        let (library, function) = functions.find(name).ok_or(NO_FUNCTION)?;
        if !self.libraries.get(&library.name).is_some_and(|it| Rc::ptr_eq(&it.library, library)) {
            self.libraries.retain(|_, compiled| functions.has(&compiled.library));
            // A library that just made it at the client's node must not fail here.
            let clock = Rc::new(Clock::start(2 * LIBRARY_TIME_MAX));
            let (_, Registered { callbacks, .. }) = self.run_library(&library.code, &clock)?;
            let compiled = CompiledLibrary { library: Rc::clone(library), callbacks };
            self.libraries.insert(library.name.clone(), compiled);
        }
        let callback = self.libraries[&library.name].callbacks.get(name).ok_or(NO_FUNCTION)?;
        let has = |flag| function.flag_names().any(|name| name == flag);
        let declared = match (has("no-writes"), has("allow-oom")) {
            (true, _) => Declared::NoWrites,
            (false, true) => Declared::AllowsOom,
            (false, false) => Declared::Writes,
        };
        Ok((Rc::clone(callback), declared))
    }
}
