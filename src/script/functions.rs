//! Redis's functions. A library is Lua code that registers them when it is run:
//! <https://redis.io/docs/latest/develop/programmability/functions-intro/>
//!
//! The client's node runs a library for `FUNCTION LOAD`, to learn what it registers, and the state
//! machine keeps that with the code (`kv/machine/functions.rs`). `FCALL` then travels and runs as
//! `EVALSHA` does. The leader runs a library again before its first call, and keeps the callbacks like
//! compiled scripts.

use super::Scripts;
use super::kept::{Keeper, Kept};
use super::loading::Loading;
use super::native::Call;
use super::scratch::Scratch;
use super::shebang::{self, Declared};
use super::stack::{self, Error, Table, Value};
use raftkv_kv::{
    FUNCTION_FLAGS, FUNCTIONS_MAX, Function, Functions, LIBRARIES_BYTES_MAX, Library,
    is_function_name, too_many_functions,
};
use std::collections::BTreeMap;
use std::rc::Rc;

pub const NO_FUNCTION: &str = "ERR Function not found";
/// Redis has this text for the names of functions too.
pub(super) const BAD_NAME: &str = "ERR Library names can only contain letters, numbers, or \
    underscores(_) and must be at least one character long";

/// What a running library has registered so far.
#[derive(Default)]
pub(super) struct Registered {
    functions: Vec<Function>,
    /// By the names in lower case.
    callbacks: BTreeMap<String, Rc<Kept>>,
    /// Of the names and descriptions, which lie outside of the interpreter's memory.
    bytes: usize,
}

pub(super) struct CompiledLibrary {
    library: Rc<Library>,
    callbacks: BTreeMap<String, Rc<Kept>>,
}

impl CompiledLibrary {
    pub fn code_bytes(&self) -> usize {
        self.library.code.len()
    }
}

/// The arguments of `redis.register_function`.
#[derive(Default)]
struct Registration {
    name: Option<Vec<u8>>,
    /// The callback has been pushed.
    has_callback: bool,
    description: Option<Vec<u8>>,
    flags: u8,
}

/// An error of Redis, which gets its code here.
fn refusal(why: &str) -> Error {
    Error::reply(format!("ERR {why}"))
}

impl Registration {
    fn of(call: &Call<'_>) -> stack::Result<Self> {
        match (call.count(), call.get(1)) {
            (1, Some(Value::Table(named))) => Registration::of_table(named),
            (1, _) => Err(refusal(
                "calling redis.register_function with a single argument is only applicable to \
                Lua table (representing named arguments).",
            )),
            (2, Some(name)) => {
                let name =
                    text(name, "first argument to redis.register_function must be a string")?;
                if !matches!(call.get(2), Some(Value::Function)) {
                    return Err(refusal(
                        "second argument to redis.register_function must be a function",
                    ));
                }
                call.stack.push_argument(2)?;
                Ok(Registration { name: Some(name), has_callback: true, ..Registration::default() })
            }
            _ => Err(refusal("wrong number of arguments to redis.register_function")),
        }
    }

    fn of_table(named: Table<'_>) -> stack::Result<Self> {
        const UNKNOWN: &str = "unknown argument given to redis.register_function";
        let (mut all, mut callback_key) = (Registration::default(), None);
        named.for_each(|key, value| {
            let key = text(key, UNKNOWN)?;
            match &key.to_ascii_lowercase()[..] {
                b"function_name" => {
                    let why =
                        "function_name argument given to redis.register_function must be a string";
                    all.name = Some(text(value, why)?);
                }
                b"description" => {
                    let why =
                        "description argument given to redis.register_function must be a string";
                    all.description = Some(text(value, why)?);
                }
                b"callback" if matches!(value, Value::Function) => callback_key = Some(key),
                b"callback" => {
                    let why =
                        "callback argument given to redis.register_function must be a function";
                    return Err(refusal(why));
                }
                b"flags" => all.flags = flags(value)?,
                _ => return Err(refusal(UNKNOWN)),
            }
            Ok(true)
        })?;
        if let Some(key) = callback_key {
            named.push_field(&key)?;
            all.has_callback = true;
        }
        Ok(all)
    }
}

/// A string, or a number as text.
fn text(value: Value<'_>, why_not: &str) -> stack::Result<Vec<u8>> {
    value.text().map(Vec::from).ok_or_else(|| refusal(why_not))
}

fn flags(value: Value<'_>) -> stack::Result<u8> {
    let Value::Table(flags) = value else {
        return Err(refusal(
            "flags argument to redis.register_function must be a table representing function flags",
        ));
    };
    let bit = |flag: Value<'_>| {
        let place = match flag {
            Value::Nil => return Ok(None),
            Value::String(flag) => {
                FUNCTION_FLAGS.iter().position(|known| flag.eq_ignore_ascii_case(known.as_bytes()))
            }
            _ => None,
        };
        place.map(Some).ok_or_else(|| refusal("unknown flag given"))
    };
    let (mut all, mut place) = (0, 1);
    while let Some(bit) = flags.item(place, bit)? {
        (all, place) = (all | 1 << bit, place + 1);
    }
    Ok(all)
}

impl Registered {
    /// `redis.register_function`
    pub fn add(&mut self, call: &Call<'_>, keeper: &Keeper) -> stack::Result<()> {
        let Registration { name, has_callback, description, flags } = Registration::of(call)?;
        let name = name
            .ok_or_else(|| refusal("redis.register_function must get a function name argument"))?;
        if !has_callback {
            return Err(refusal("redis.register_function must get a callback argument"));
        }
        if !is_function_name(&name) {
            return Err(Error::reply(BAD_NAME));
        }
        let name = String::from_utf8_lossy(&name).into_owned();
        if self.callbacks.contains_key(&name.to_ascii_lowercase()) {
            return Err(refusal("Function already exists in the library"));
        }
        self.bytes += name.len() + description.as_ref().map_or(0, Vec::len);
        if self.bytes > LIBRARIES_BYTES_MAX || self.functions.len() == FUNCTIONS_MAX {
            return Err(Error::reply(too_many_functions()));
        }
        self.callbacks.insert(name.to_ascii_lowercase(), keeper.keep(call.stack)?.into());
        self.functions.push(Function { name, flags, description });
        Ok(())
    }
}

impl Scripts {
    /// Runs these libraries to learn their functions, and keeps nothing. The error is the reply.
    pub fn examine_libraries(
        &mut self,
        codes: Vec<Vec<u8>>,
        loading: &Loading<'_>,
    ) -> Result<Vec<Rc<Library>>, String> {
        let mut bytes = 0;
        let examine = |code: Vec<u8>| {
            let (name, registered) = self.run_library(&code, loading)?;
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
        loading: &Loading<'_>,
    ) -> Result<(String, Registered), String> {
        let (name, code) = shebang::split_library(text)?;
        let registered = self.interpreter().run_library(code, loading)?;
        if registered.functions.is_empty() {
            return Err("ERR No functions registered".to_owned());
        }
        Ok((name, registered))
    }

    /// The variables of all libraries start over.
    pub fn reset_libraries(&mut self) {
        self.libraries.clear();
    }

    /// The same for the library of the function with this name in lower case.
    pub fn reset_library_of(&mut self, name: &str) {
        self.libraries.retain(|_, compiled| !compiled.callbacks.contains_key(name));
    }

    /// Frees the compiled libraries that the state no longer has.
    pub fn drop_removed_libraries(&mut self, functions: &Functions) {
        let count = self.libraries.len();
        self.libraries.retain(|_, compiled| functions.has(&compiled.library));
        if self.libraries.len() < count {
            self.tidy();
        }
    }

    /// The callback of the function with this name in lower case.
    pub(super) fn callback(
        &mut self,
        name: &str,
        functions: Option<&Functions>,
        scratch: &Scratch<'_>,
    ) -> Result<(Rc<Kept>, Declared), String> {
        let functions = functions.ok_or(NO_FUNCTION)?;
        let (library, function) = functions.find(name).ok_or(NO_FUNCTION)?;
        if !self.libraries.get(&library.name).is_some_and(|it| Rc::ptr_eq(&it.library, library)) {
            self.drop_removed_libraries(functions);
            let loading = Loading::of_committed_library(scratch);
            let (_, Registered { callbacks, .. }) = self.run_library(&library.code, &loading)?;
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
