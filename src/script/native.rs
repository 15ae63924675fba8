//! What the library functions in Rust have in common: Lua's rules for arguments, its error messages, and
//! metered results.
//!
//! None of them calls back into a script, so they never nest. None may panic: a release aborts then.
//! Their errors are plain `Result`s, which mlua turns into Lua's `longjmp` after the function has
//! returned, so nothing has to unwind.

use super::meter::Meter;
use super::numbers::{lua_text, truncate};
use mlua::{Error, Function, IntoLuaMulti, Lua, LuaString, MultiValue, Result, Table, Value};
use std::fmt;
use std::rc::Rc;

/// The chunk names of a script, of a library of functions, and of our own Lua code.
pub const SCRIPT_SOURCE: &str = "@user_script";
pub const FUNCTION_SOURCE: &str = "@user_function";
pub const SANDBOX_SOURCE: &str = "=sandbox";
/// How far up the call stack the script's own line is looked for.
const FRAMES_MAX: usize = 6;
/// One value that is encoded or decoded counts as so much work.
pub const VALUE_WORK: usize = 64;
/// One byte of RESP, JSON or MessagePack becomes at most so many in the interpreter: an empty table
/// (64), its slot in an array that has just doubled (32), and its share of a map whose head claims too
/// many pairs (40).
pub const DECODED_BYTES_PER_BYTE: usize = 160;
/// What a string takes in the interpreter besides its bytes, at most.
const STRING_HEAD_BYTES: usize = 64;
/// For a longer string, checking its UTF-8 costs more than a handle.
pub const LAZY_BYTES_MAX: usize = 256;
/// The initial capacity of a string that a library function builds, in bytes.
pub const BUILT_CAPACITY_BYTES: usize = 128;
/// The results of one call. Lua's stack holds 8000 values, of which mlua needs some.
pub const RESULTS_MAX: usize = 7900;

/// One call of a library function. Arguments count from 1, as in Lua's messages.
pub struct Call<'a> {
    pub lua: &'a Lua,
    pub meter: &'a Rc<Meter>,
    pub arguments: MultiValue,
}

/// What a decoder has read.
pub enum Made<'a> {
    /// A string that is not in the interpreter yet.
    Text(&'a str),
    Value(Value),
}

/// Makes a function for scripts.
pub fn function<R: IntoLuaMulti>(
    lua: &Lua,
    meter: &Rc<Meter>,
    body: impl Fn(&Call<'_>) -> Result<R> + 'static,
) -> Result<Function> {
    let meter = Rc::clone(meter);
    lua.create_function(move |lua, arguments: MultiValue| {
        meter.spend(lua, arguments.len())?;
        body(&Call { lua, meter: &meter, arguments })
    })
}

impl Call<'_> {
    pub fn get(&self, place: usize) -> Option<&Value> {
        self.arguments.get(place - 1)
    }

    pub fn is_absent(&self, place: usize) -> bool {
        self.get(place).is_none_or(Value::is_nil)
    }

    /// A string, or a number as text.
    pub fn text(&self, place: usize) -> Result<LuaString> {
        match self.get(place) {
            Some(Value::String(text)) => Ok(text.clone()),
            other => match other.and_then(as_number) {
                Some(number) => self.lua.create_string(lua_text(number)),
                None => Err(self.wrong_type(place, "string")),
            },
        }
    }

    /// A number, or a string that spells one.
    pub fn number(&self, place: usize) -> Result<f64> {
        let number = match self.get(place) {
            Some(Value::String(text)) => {
                self.spend(text.as_bytes().len())?;
                self.lua.coerce_number(Value::String(text.clone()))?
            }
            other => other.and_then(as_number),
        };
        number.ok_or_else(|| self.wrong_type(place, "number"))
    }

    /// C's `int`, to which Lua cuts most counts and positions.
    pub fn int(&self, place: usize) -> Result<i32> {
        Ok(truncate(self.number(place)?) as i32)
    }

    pub fn int_or(&self, place: usize, default: i32) -> Result<i32> {
        if self.is_absent(place) { Ok(default) } else { self.int(place) }
    }

    /// C's `long`, to which Lua cuts offsets.
    pub fn long_or(&self, place: usize, default: i64) -> Result<i64> {
        if self.is_absent(place) { Ok(default) } else { self.number(place).map(truncate) }
    }

    pub fn table(&self, place: usize) -> Result<&Table> {
        self.get(place).and_then(Value::as_table).ok_or_else(|| self.wrong_type(place, "table"))
    }

    #[inline]
    pub fn spend(&self, work: usize) -> Result<()> {
        self.meter.spend(self.lua, work)
    }

    /// Makes a string of Lua.
    pub fn string(&self, bytes: &[u8]) -> Result<Value> {
        let create = || self.lua.create_string(bytes);
        let text = self.meter.with_space(self.lua, STRING_HEAD_BYTES + bytes.len(), create)?;
        self.spend(bytes.len())?;
        Ok(Value::String(text))
    }

    /// Sets a field. A text in UTF-8 goes straight into the table, without a handle of mlua's.
    pub fn set(&self, table: &Table, key: Made<'_>, value: Made<'_>) -> Result<()> {
        match (key, value) {
            (Made::Text(key), Made::Text(value)) => table.raw_set(key, value),
            (Made::Text(key), Made::Value(value)) => table.raw_set(key, value),
            (Made::Value(key), Made::Text(value)) => table.raw_set(key, value),
            (Made::Value(key), Made::Value(value)) => table.raw_set(key, value),
        }
    }

    /// As [`Call::string`], within [`Meter::with_space`].
    pub fn lazy_string<'t>(&self, bytes: &'t [u8]) -> Result<Made<'t>> {
        match (bytes.len() <= LAZY_BYTES_MAX).then(|| str::from_utf8(bytes)) {
            Some(Ok(text)) => self.spend(bytes.len()).map(|()| Made::Text(text)),
            _ => self.string(bytes).map(Made::Value),
        }
    }

    pub fn value(&self, made: Made<'_>) -> Result<Value> {
        match made {
            Made::Text(text) => self.string(text.as_bytes()),
            Made::Value(value) => Ok(value),
        }
    }

    /// Adds to a string that is being built outside of the interpreter's memory.
    #[inline]
    pub fn append(&self, out: &mut Vec<u8>, bytes: &[u8]) -> Result<()> {
        self.check_length(out.len() + bytes.len())?;
        out.extend_from_slice(bytes);
        self.spend(bytes.len() + 1)
    }

    #[inline]
    pub fn check_length(&self, bytes: usize) -> Result<()> {
        match bytes > self.meter.string_bytes_max() {
            true => {
                Err(self.error("the string would be too long for the free memory (--memory-limit)"))
            }
            false => Ok(()),
        }
    }

    /// An error that begins with the line of the caller, as those of Lua's own library do.
    pub fn error(&self, message: impl fmt::Display) -> Error {
        for level in 1..FRAMES_MAX {
            match frame(self.lua, level) {
                Frame::Script { source, line } => {
                    return Error::runtime(format!("{}:{line}: {message}", &source[1..]));
                }
                Frame::Sandbox => {}
                Frame::Other => break,
            }
        }
        Error::runtime(message)
    }

    pub fn wrong_type(&self, place: usize, expected: &str) -> Error {
        let got = self.get(place).map_or("no value", type_name);
        self.bad_argument(place, &format!("{expected} expected, got {got}"))
    }

    pub fn bad_argument(&self, place: usize, why: &str) -> Error {
        let named = self.lua.inspect_stack(0, |frame| {
            let names = frame.names();
            (names.name.map(String::from), names.name_what == Some("method"))
        });
        let (name, is_method) = named.unwrap_or_default();
        let name = name.as_deref().unwrap_or("?");
        match place as isize - isize::from(is_method) {
            0 if is_method => self.error(format!("calling '{name}' on bad self ({why})")),
            place => self.error(format!("bad argument #{place} to '{name}' ({why})")),
        }
    }
}

enum Frame {
    Script { source: &'static str, line: usize },
    Sandbox,
    Other,
}

fn frame(lua: &Lua, level: usize) -> Frame {
    let found = lua.inspect_stack(level, |frame| match frame.source().source.as_deref() {
        Some(SCRIPT_SOURCE) => {
            Frame::Script { source: SCRIPT_SOURCE, line: frame.current_line().unwrap_or(0) }
        }
        Some(FUNCTION_SOURCE) => {
            Frame::Script { source: FUNCTION_SOURCE, line: frame.current_line().unwrap_or(0) }
        }
        Some(SANDBOX_SOURCE) => Frame::Sandbox,
        _ => Frame::Other,
    });
    found.unwrap_or(Frame::Other)
}

/// The line at which the script is, for an error handler.
pub fn script_line(lua: &Lua) -> Option<usize> {
    (1..FRAMES_MAX).find_map(|level| match frame(lua, level) {
        Frame::Script { line, .. } => Some(line),
        _ => None,
    })
}

/// Lua 5.1 has one type of number, which mlua splits in two.
pub fn as_number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// What Lua's `type` says.
pub fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) | Value::Error(_) | Value::Other(_) => "userdata",
        other => other.type_name(),
    }
}

/// An error of the `redis` library. It begins with its own code, such as `ERR` or `NOPERM`.
#[derive(Debug)]
pub struct ErrorReply(pub String);

impl ErrorReply {
    pub fn raise(text: impl Into<String>) -> Error {
        Error::external(ErrorReply(text.into()))
    }
}

impl fmt::Display for ErrorReply {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

impl std::error::Error for ErrorReply {}

/// The text of an error without mlua's additions, and whether it is an [`ErrorReply`].
pub fn describe(error: &Error) -> (String, bool) {
    match error {
        Error::CallbackError { cause, .. } | Error::BadArgument { cause, .. } => describe(cause),
        Error::RuntimeError(text) | Error::MemoryError(text) => {
            (text.split("\nstack traceback:").next().unwrap_or_default().to_owned(), false)
        }
        other => (other.to_string(), other.downcast_ref::<ErrorReply>().is_some()),
    }
}
