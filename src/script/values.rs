//! Values of Lua as the words of a command, and its reply as a value, by the rules of Redis:
//! <https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion>

use super::native::{Call, as_number};
use super::numbers::redis_text;
use super::replies::take_line;
use crate::kv::{Limits, parse_integer};
use crate::protocol::redis::resp::{CRLF, TextLimits, Version};
use mlua::{MultiValue, Value};

/// The words of a command, one after the other.
pub struct Words {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Words {
    /// Applies the limits of a client's command. Each word is measured before it is copied, because a
    /// script can pass the same long string thousands of times. The error is the reply.
    pub fn of(values: &MultiValue, limits: &Limits) -> Result<Self, String> {
        if values.is_empty() {
            return Err(
                "ERR Please specify at least one argument for this redis lib call".to_owned()
            );
        }
        let limits = TextLimits::new(limits);
        let mut words =
            Words { bytes: Vec::with_capacity(128), ends: Vec::with_capacity(values.len()) };
        for value in values {
            match (value, as_number(value)) {
                (Value::String(text), _) => words.push(&text.as_bytes(), &limits)?,
                (_, Some(number)) => words.push(redis_text(number).as_bytes(), &limits)?,
                _ => {
                    let why = "ERR Lua redis lib command arguments must be strings or integers";
                    return Err(why.to_owned());
                }
            }
        }
        Ok(words)
    }

    fn push(&mut self, word: &[u8], limits: &TextLimits) -> Result<(), String> {
        let (length, limit) = (word.len(), limits.argument_bytes_max);
        if length > limit {
            return Err(format!("ERR argument of {length} bytes, the limit is {limit} bytes"));
        }
        let (end, limit) = (self.bytes.len() + length, limits.command_bytes_max);
        if end > limit {
            return Err(format!("ERR command of {end} bytes or more, the limit is {limit} bytes"));
        }
        self.bytes.extend_from_slice(word);
        self.ends.push(end);
        Ok(())
    }

    pub fn slices(&self) -> Vec<&[u8]> {
        let mut begin = 0;
        self.ends.iter().map(|end| &self.bytes[std::mem::replace(&mut begin, *end)..*end]).collect()
    }
}

/// Takes a reply in RESP2 from the front. For a script that has chosen RESP3, null is nil and not false.
/// The commands that scripts may send have no other reply that differs between the two.
pub fn from_resp(call: &Call<'_>, reply: &mut &[u8], version: Version) -> mlua::Result<Value> {
    let Some((kind, text)) = take_line(reply) else { return Ok(Value::Nil) };
    let number = parse_integer(text).unwrap_or(-1);
    let in_table = |name: &str| call.lua.create_table_from([(name, call.string(text)?)]);
    match (kind, usize::try_from(number)) {
        (b'+', _) => in_table("ok").map(Value::Table),
        (b'-', _) => in_table("err").map(Value::Table),
        (b':', _) => Ok(Value::Number(number as f64)),
        (b'$', Ok(length)) => {
            let (text, rest) = reply.split_at(length.min(reply.len()));
            *reply = rest.get(CRLF.len()..).unwrap_or_default();
            call.string(text)
        }
        (b'*', Ok(length)) => {
            let table = call.lua.create_table()?;
            for index in 1..=length {
                table.raw_set(index, from_resp(call, reply, version)?)?;
            }
            Ok(Value::Table(table))
        }
        _ if version == Version::Resp3 => Ok(Value::Nil),
        _ => Ok(Value::Boolean(false)),
    }
}
