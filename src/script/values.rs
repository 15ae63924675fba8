//! Values of Lua as the words of a command, and its reply as a value, by the rules of Redis:
//! <https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion>

use super::memory::LONG_BUFFER_BYTES;
use super::native::{Call, DECODED_BYTES_PER_BYTE, Made, VALUE_WORK, as_number};
use super::numbers::redis_text;
use super::replies::{FORMAT_BYTES, take_line};
use crate::kv::{Limits, parse_integer};
use crate::protocol::redis::resp::{CRLF, TextLimits, Version};
use mlua::{IntoLua, Table, Value};
use std::mem::replace;

/// Most commands have no more words, and need no allocation.
const FEW_WORDS: usize = 16;
/// What [`Words`] keeps for the next command, in bytes.
const KEPT_BYTES_MAX: usize = 4096;
/// The shortest element of an array in RESP, in bytes.
const ELEMENT_BYTES_MIN: usize = 3;

/// The words of a command, one after the other.
#[derive(Default)]
pub struct Words {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Words {
    /// Gives the arguments to `execute` as words. The error is the reply.
    pub fn with<T>(
        &mut self,
        call: &Call<'_>,
        limits: &Limits,
        execute: impl FnOnce(&[&[u8]]) -> T,
    ) -> Result<T, String> {
        let result = self.fill(call, limits).map(|()| {
            let mut begin = 0;
            let words = self.ends.iter().map(|end| &self.bytes[replace(&mut begin, *end)..*end]);
            if words.len() > FEW_WORDS {
                return execute(&words.collect::<Vec<_>>());
            }
            let mut few: [&[u8]; FEW_WORDS] = Default::default();
            few.iter_mut().zip(words).for_each(|(place, word)| *place = word);
            execute(&few[..self.ends.len()])
        });
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES_MAX);
        self.ends.clear();
        self.ends.shrink_to(KEPT_BYTES_MAX / size_of::<usize>());
        result
    }

    /// Applies the limits of a client's command. Each word is measured before it is copied, because a
    /// script can pass the same long string thousands of times.
    fn fill(&mut self, call: &Call<'_>, limits: &Limits) -> Result<(), String> {
        let values = &call.arguments;
        if values.is_empty() {
            return Err(
                "ERR Please specify at least one argument for this redis lib call".to_owned()
            );
        }
        let limits = TextLimits::new(limits);
        for value in values {
            match (value, as_number(value)) {
                (Value::String(text), _) => self.push(&text.as_bytes(), &limits, call)?,
                (_, Some(number)) => self.push(redis_text(number).as_bytes(), &limits, call)?,
                _ => {
                    let why = "ERR Lua redis lib command arguments must be strings or integers";
                    return Err(why.to_owned());
                }
            }
        }
        // A command has two more copies of its words before anything else asks for memory.
        if self.bytes.len() >= LONG_BUFFER_BYTES {
            call.meter.take_memory(2 * self.bytes.len()).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn push(&mut self, word: &[u8], limits: &TextLimits, call: &Call<'_>) -> Result<(), String> {
        let (length, limit) = (word.len(), limits.argument_bytes_max);
        if length > limit {
            return Err(format!(
                "ERR argument of {length} bytes, the limit is {limit} bytes (--value-bytes-max)"
            ));
        }
        let (end, limit) = (self.bytes.len() + length, limits.command_bytes_max);
        if end > limit {
            return Err(format!("ERR command of {end} bytes or more, the limit is {limit} bytes"));
        }
        if end >= LONG_BUFFER_BYTES && end > self.bytes.capacity() {
            call.meter.take_memory(2 * end - length).map_err(|error| error.to_string())?;
        }
        self.bytes.extend_from_slice(word);
        self.ends.push(end);
        Ok(())
    }
}

/// A reply as a value. `version` is the one that the script has chosen.
pub fn from_resp(call: &Call<'_>, reply: &[u8], version: Version) -> mlua::Result<Value> {
    let mut reader = ReplyReader { call, rest: reply, version };
    if matches!(reply, [b':' | b'$', ..]) {
        return reader.value();
    }
    call.meter.with_space(call.lua, reply.len() * DECODED_BYTES_PER_BYTE, || reader.value())
}

struct ReplyReader<'a> {
    call: &'a Call<'a>,
    rest: &'a [u8],
    version: Version,
}

impl<'a> ReplyReader<'a> {
    fn value(&mut self) -> mlua::Result<Value> {
        let call = self.call;
        call.spend(VALUE_WORK)?;
        let Some((kind, text)) = take_line(&mut self.rest) else { return Ok(Value::Nil) };
        let number = parse_integer(text).unwrap_or(-1);
        match (kind, usize::try_from(number)) {
            (b'+', _) => self.field("ok", call.string(text)?),
            (b'-', _) => self.field("err", call.string(text)?),
            (b':', _) => Ok(Value::Number(number as f64)),
            (b'#', _) => Ok(Value::Boolean(text == b"t")),
            (b'(', _) => self.field("big_number", call.string(text)?),
            (b',', _) => {
                let double = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
                self.field("double", double.unwrap_or(f64::NAN))
            }
            (b'$', Ok(length)) => call.string(self.body(length)),
            (b'=', Ok(length)) => {
                let body = self.body(length);
                let (format, text) = body.split_at(body.len().min(FORMAT_BYTES));
                let format = format.strip_suffix(b":").unwrap_or(format);
                let fields = [("string", call.string(text)?), ("format", call.string(format)?)];
                self.field("verbatim_string", call.lua.create_table_from(fields)?)
            }
            (b'*', Ok(length)) => self.array(length).map(Value::Table),
            (b'%' | b'~', Ok(length)) => {
                let table = call.lua.create_table()?;
                for _ in 0..length {
                    let key = self.value()?;
                    let value = if kind == b'%' { self.value()? } else { Value::Boolean(true) };
                    table.raw_set(key, value)?;
                }
                self.field(if kind == b'%' { "map" } else { "set" }, table)
            }
            _ if self.version == Version::Resp3 => Ok(Value::Nil),
            _ => Ok(Value::Boolean(false)),
        }
    }

    /// The next value, if it is a bulk string.
    fn string(&mut self) -> mlua::Result<Option<Made<'a>>> {
        let mut rest = self.rest;
        let Some((b'$', text)) = take_line(&mut rest) else { return Ok(None) };
        let Some(Ok(length)) = parse_integer(text).map(usize::try_from) else { return Ok(None) };
        self.rest = rest;
        self.call.spend(VALUE_WORK)?;
        self.call.lazy_string(self.body(length)).map(Some)
    }

    /// A table with one field.
    fn field(&self, name: &str, value: impl IntoLua) -> mlua::Result<Value> {
        self.call.lua.create_table_from([(name, value)]).map(Value::Table)
    }

    fn body(&mut self, length: usize) -> &'a [u8] {
        let (body, rest) = self.rest.split_at(length.min(self.rest.len()));
        self.rest = rest.get(CRLF.len()..).unwrap_or_default();
        body
    }

    fn array(&mut self, length: usize) -> mlua::Result<Table> {
        // In RESP3 it can have holes. It must then grow as in Redis, so that `#` finds the same end.
        let capacity = match self.version {
            Version::Resp2 => length.min(self.rest.len() / ELEMENT_BYTES_MIN),
            Version::Resp3 => 0,
        };
        let table = self.call.lua.create_table_with_capacity(capacity, 0)?;
        for index in 1..=length {
            match self.string()? {
                Some(Made::Text(text)) => table.raw_seti(index, text)?,
                Some(Made::Value(value)) => table.raw_seti(index, value)?,
                None => table.raw_seti(index, self.value()?)?,
            }
        }
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script::meter::Meter;
    use mlua::{Lua, MultiValue};

    #[test]
    fn each_type_of_resp3_becomes_the_value_that_it_is_in_redis() {
        let (lua, meter) = (Lua::new(), Meter::new());
        let call = Call { lua: &lua, meter: &meter, arguments: MultiValue::new() };
        for (reply, check) in [
            ("_", "v == nil"),
            ("*2 #t #f", "v[1] == true and v[2] == false"),
            ("*3 :1 _ :3", "v[2] == nil and v[3] == 3"),
            (",1.5e3", "v.double == 1500"),
            ("*2 ,-inf ,nan", "v[1].double == -1/0 and v[2].double ~= v[2].double"),
            ("(12345678901234567890", "v.big_number == '12345678901234567890'"),
            ("=6 txt:ab", "v.verbatim_string.format == 'txt' and v.verbatim_string.string == 'ab'"),
            ("~2 $1 a :7", "v.set.a == true and v.set[7] == true"),
            ("%2 $1 a ,2 $1 b %0", "v.map.a.double == 2 and next(v.map.b.map) == nil"),
        ] {
            let bytes = format!("{reply} ").replace(' ', "\r\n");
            let value = from_resp(&call, bytes.as_bytes(), Version::Resp3).unwrap();
            let check = lua.load(format!("local v = ... return {check}"));
            assert!(check.call::<bool>(value).unwrap(), "{reply}");
        }
    }
}
