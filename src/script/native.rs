//! What the library functions in Rust have in common: Lua's rules for arguments, its error messages, and
//! metered results.
//!
//! Each function pushes its results. None calls back into a script, so they never nest. None may panic:
//! the process aborts then.

use super::meter::Meter;
use super::numbers::{lua_text, plain_decimal, truncate};
use super::stack::{Error, Frame, Result, SLOTS_MAX, Stack, Table, Value};
use std::borrow::Cow;
use std::fmt;

/// The chunk names of a script, of a library of functions, and of our own Lua code.
pub const SCRIPT_SOURCE: &str = "@user_script";
pub const FUNCTION_SOURCE: &str = "@user_function";
pub const SANDBOX_SOURCE: &str = "=sandbox";
/// How far up the call stack the script's own line is looked for.
const FRAMES_MAX: u8 = 6;
/// One value that is encoded or decoded counts as so much work.
pub const VALUE_WORK: usize = 64;
/// Reading or moving an item of a table counts as so much work.
pub const ITEM_WORK: usize = 32;
/// The initial capacity of a string that a library function builds, in bytes.
pub const BUILT_CAPACITY_BYTES: usize = 128;
/// The results of a decoder. It needs some slots of the stack for the value that it is at.
pub const RESULTS_MAX: usize = SLOTS_MAX - 100;

/// One call of a library function. Arguments count from 1, as in Lua's messages.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    pub stack: &'a Stack<'a>,
    pub meter: &'a Meter<'a>,
    /// For messages. `None`: the name by which the script has called the function.
    pub name: Option<&'static str>,
}

impl<'a> Call<'a> {
    pub fn named(&self, name: &'static str) -> Self {
        Call { name: Some(name), ..*self }
    }

    #[inline]
    pub fn count(&self) -> usize {
        self.stack.argument_count()
    }

    #[inline]
    pub fn get(&self, place: usize) -> Option<Value<'a>> {
        self.stack.argument(place)
    }

    pub fn is_absent(&self, place: usize) -> bool {
        matches!(self.get(place), None | Some(Value::Nil))
    }

    /// A string, or a number as text.
    pub fn text(&self, place: usize) -> Result<Cow<'a, [u8]>> {
        self.get(place).and_then(Value::text).ok_or_else(|| self.wrong_type(place, "string"))
    }

    /// A number, or a string that spells one.
    pub fn number(&self, place: usize) -> Result<f64> {
        self.to_number(place)?.ok_or_else(|| self.wrong_type(place, "number"))
    }

    /// What `tonumber` says.
    #[inline]
    pub fn to_number(self, place: usize) -> Result<Option<f64>> {
        Ok(match self.get(place) {
            Some(Value::Number(number)) => Some(number),
            Some(Value::String(text)) => {
                self.spend(text.len())?;
                plain_decimal(text).or_else(|| self.stack.to_number(place))
            }
            _ => None,
        })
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

    pub fn table(&self, place: usize) -> Result<Table<'a>> {
        match self.get(place) {
            Some(Value::Table(table)) => Ok(table),
            _ => Err(self.wrong_type(place, "table")),
        }
    }

    #[inline]
    pub fn spend(&self, work: usize) -> Result<()> {
        self.meter.spend(self.stack, work)
    }

    /// Counts the empty slots that a traversal may have to pass. A table that was emptied can still have
    /// a million, but not more than the interpreter's memory holds.
    #[inline]
    pub fn spend_on_traversal(&self) -> Result<()> {
        self.spend(self.stack.used_bytes() / 1024)
    }

    #[inline]
    pub fn push_string(&self, bytes: &[u8]) -> Result<()> {
        self.stack.push_string(bytes)?;
        self.spend(bytes.len())
    }

    #[inline]
    pub fn push_number(&self, number: impl Into<f64>) -> Result<()> {
        self.stack.push_number(number.into())
    }

    /// Pushes a table with one field, whose value `push` pushes.
    pub fn push_single_field(
        &self,
        name: &str,
        push: &mut dyn FnMut() -> Result<()>,
    ) -> Result<()> {
        self.stack.push_table((0, 1), |table| table.set_field(name, push))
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
    #[cold]
    pub fn error(&self, message: impl fmt::Display) -> Error {
        self.error_at_caller(&message)
    }

    fn error_at_caller(&self, message: &dyn fmt::Display) -> Error {
        Error::new(match callers(self.stack).find(|frame| frame.source != SANDBOX_SOURCE) {
            Some(frame) if is_of_script(&frame) => {
                format!("{}:{}: {message}", &frame.source[1..], frame.line)
            }
            _ => message.to_string(),
        })
    }

    #[cold]
    pub fn wrong_type(&self, place: usize, expected: &str) -> Error {
        let got = self.get(place).map_or("no value", Value::type_name);
        self.bad_argument(place, &format!("{expected} expected, got {got}"))
    }

    #[cold]
    pub fn bad_argument(&self, place: usize, why: &str) -> Error {
        let own = self.stack.frame(0).filter(|_| self.name.is_none());
        let (name, is_method) = own.map(|frame| (frame.name, frame.is_method)).unwrap_or_default();
        let name = name.as_deref().or(self.name).unwrap_or("?");
        match place as isize - isize::from(is_method) {
            0 if is_method => self.error(format!("calling '{name}' on bad self ({why})")),
            place => self.error(format!("bad argument #{place} to '{name}' ({why})")),
        }
    }
}

fn callers(stack: &Stack<'_>) -> impl Iterator<Item = Frame> {
    (1..FRAMES_MAX).map_while(|level| stack.frame(level))
}

fn is_of_script(frame: &Frame) -> bool {
    [SCRIPT_SOURCE, FUNCTION_SOURCE].contains(&&*frame.source)
}

/// The line at which the script is, for an error handler.
pub fn script_line(stack: &Stack<'_>) -> Option<usize> {
    callers(stack).find(is_of_script).map(|frame| frame.line)
}

impl<'a> Value<'a> {
    /// What Lua's `type` says.
    pub fn type_name(self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::Boolean(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Table(_) => "table",
            Value::Function => "function",
            Value::Null => "userdata",
        }
    }

    pub fn is_true(self) -> bool {
        !matches!(self, Value::Nil | Value::Boolean(false))
    }

    /// A string, or a number as text.
    #[inline]
    pub fn text(self) -> Option<Cow<'a, [u8]>> {
        match self {
            Value::String(text) => Some(text.into()),
            Value::Number(number) => Some(lua_text(number).into_bytes().into()),
            _ => None,
        }
    }

    /// A key that is a place in a list: 1, 2 and so on.
    #[inline]
    pub fn place(self) -> Option<f64> {
        let Value::Number(number) = self else { return None };
        let is_whole = number as i64 as f64 == number || number.fract() == 0.0;
        (number >= 1.0 && is_whole).then_some(number)
    }
}

impl Table<'_> {
    /// Lends the item at this place.
    #[inline]
    pub fn item<T>(self, place: i32, read: impl FnOnce(Value<'_>) -> Result<T>) -> Result<T> {
        self.push_item(place)?;
        self.stack().take(read)
    }

    pub fn push_field(self, name: &[u8]) -> Result<()> {
        self.stack().push_string(name).map(|()| self.look_up())
    }

    /// Lends the value of a field.
    #[inline]
    pub fn field<T>(self, name: &str, read: impl FnOnce(Value<'_>) -> Result<T>) -> Result<T> {
        self.push_field(name.as_bytes())?;
        self.stack().take(read)
    }

    /// Sets a field to the value that `push` pushes.
    #[inline]
    pub fn set_field(self, name: &str, push: impl FnOnce() -> Result<()>) -> Result<()> {
        self.stack().push_string(name.as_bytes())?;
        push()?;
        self.set()
    }
}
