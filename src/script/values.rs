//! Values of Lua as the words of a command, and its reply as a value, by the rules of Redis:
//! <https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion>

use super::memory::LONG_BUFFER_BYTES;
use super::native::{BUILT_CAPACITY_BYTES, Call, VALUE_WORK};
use super::numbers::put_redis_text;
use super::replies::{FORMAT_BYTES, take_line};
use super::stack::{self, Value};
use raftkv_kv::{Limits, parse_integer};
use raftkv_protocol::redis::resp::{CRLF, TextLimits, Version};

/// Most commands have no more words, and need no allocation.
const FEW_WORDS: usize = 16;
/// The shortest element of an array in RESP, in bytes.
const ELEMENT_BYTES_MIN: usize = 3;

/// Gives the arguments to `execute` as words, within the limits of a client's command. Strings stay
/// where they are in Lua. The error is the reply.
pub fn with_words<T>(
    call: &Call<'_>,
    limits: &Limits,
    execute: impl FnOnce(&[&[u8]]) -> T,
) -> Result<T, String> {
    // The texts of the numbers, each with a blank after it.
    let mut numbers = Vec::new();
    let (mut few, mut many): ([&[u8]; FEW_WORDS], Vec<&[u8]>) = Default::default();
    let words = match call.count() {
        0 => return Err("ERR Please specify at least one argument for this redis lib call".into()),
        count @ ..=FEW_WORDS => &mut few[..count],
        count => {
            many.resize(count, &[]);
            &mut many[..]
        }
    };
    let (limits, mut bytes) = (TextLimits::new(limits), 0);
    for (place, word) in (1..).zip(words.iter_mut()) {
        let length = match call.get(place) {
            Some(Value::String(text)) => {
                *word = text;
                text.len()
            }
            Some(Value::Number(number)) => {
                let begin = numbers.len();
                numbers.reserve(BUILT_CAPACITY_BYTES.saturating_sub(begin));
                put_redis_text(&mut numbers, number);
                numbers.push(b' ');
                numbers.len() - begin - 1
            }
            _ => {
                return Err(
                    "ERR Lua redis lib command arguments must be strings or integers".into()
                );
            }
        };
        bytes += length;
        check_size(length, bytes, &limits)?;
    }
    if !numbers.is_empty() {
        let is_number = |place| matches!(call.get(place), Some(Value::Number(_)));
        let gaps =
            (1..).zip(words.iter_mut()).filter(|(at, word)| word.is_empty() && is_number(*at));
        gaps.zip(numbers.split(|byte| *byte == b' ')).for_each(|((_, word), text)| *word = text);
    }
    // A command has two copies of its words before anything else asks for memory.
    if bytes >= LONG_BUFFER_BYTES {
        call.meter.take_memory(2 * bytes)?;
    }
    Ok(execute(words))
}

/// A script can pass the same long string thousands of times.
fn check_size(word_bytes: usize, command_bytes: usize, limits: &TextLimits) -> Result<(), String> {
    let limit = limits.argument_bytes_max;
    if word_bytes > limit {
        return Err(format!(
            "ERR argument of {word_bytes} bytes, the limit is {limit} bytes (--value-bytes-max)"
        ));
    }
    let limit = limits.command_bytes_max;
    if command_bytes > limit {
        return Err(format!(
            "ERR command of {command_bytes} bytes or more, the limit is {limit} bytes"
        ));
    }
    Ok(())
}

/// Pushes a reply as a value. `version` is the one that the script has chosen.
pub fn push_reply(call: &Call<'_>, reply: &[u8], version: Version) -> stack::Result<()> {
    ReplyReader { call, rest: reply, version }.push_value()
}

struct ReplyReader<'a> {
    call: &'a Call<'a>,
    rest: &'a [u8],
    version: Version,
}

impl<'a> ReplyReader<'a> {
    fn push_value(&mut self) -> stack::Result<()> {
        let (call, stack) = (self.call, self.call.stack);
        call.spend(VALUE_WORK)?;
        let Some((kind, text)) = take_line(&mut self.rest) else { return stack.push_nil() };
        let number = parse_integer(text).unwrap_or(-1);
        let push_text_as = |name| call.push_single_field(name, &mut || call.push_string(text));
        match (kind, usize::try_from(number)) {
            (b'$', Ok(length)) => call.push_string(self.body(length)),
            (b':', _) => stack.push_number(number as f64),
            (b'*', Ok(length)) => self.push_array(length),
            (b'+', _) => push_text_as("ok"),
            (b'-', _) => push_text_as("err"),
            (b'#', _) => stack.push_boolean(text == b"t"),
            (b'(', _) => push_text_as("big_number"),
            (b',', _) => {
                let double = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
                call.push_single_field("double", &mut || {
                    stack.push_number(double.unwrap_or(f64::NAN))
                })
            }
            (b'=', Ok(length)) => self.push_verbatim(length),
            (b'%', Ok(length)) => {
                call.push_single_field("map", &mut || self.push_map(length, true))
            }
            (b'~', Ok(length)) => {
                call.push_single_field("set", &mut || self.push_map(length, false))
            }
            _ if self.version == Version::Resp3 => stack.push_nil(),
            _ => stack.push_boolean(false),
        }
    }

    fn body(&mut self, length: usize) -> &'a [u8] {
        let (body, rest) = self.rest.split_at(length.min(self.rest.len()));
        self.rest = rest.get(CRLF.len()..).unwrap_or_default();
        body
    }

    fn push_verbatim(&mut self, length: usize) -> stack::Result<()> {
        let (call, body) = (self.call, self.body(length));
        let (format, text) = body.split_at(body.len().min(FORMAT_BYTES));
        let format = format.strip_suffix(b":").unwrap_or(format);
        call.push_single_field("verbatim_string", &mut || {
            call.stack.push_table((0, 2), |table| {
                table.set_field("string", || call.push_string(text))?;
                table.set_field("format", || call.push_string(format))
            })
        })
    }

    /// The members of a set have no values, and get `true`.
    fn push_map(&mut self, length: usize, has_values: bool) -> stack::Result<()> {
        let stack = self.call.stack;
        stack.push_table((0, 0), |table| {
            (0..length).try_for_each(|_| {
                self.push_value()?;
                if has_values { self.push_value() } else { stack.push_boolean(true) }?;
                table.set()
            })
        })
    }

    fn push_array(&mut self, length: usize) -> stack::Result<()> {
        // In RESP3 it can have holes. It must then grow as in Redis, so that `#` finds the same end.
        let capacity = match self.version {
            Version::Resp2 => length.min(self.rest.len() / ELEMENT_BYTES_MIN),
            Version::Resp3 => 0,
        };
        self.call.stack.push_table((capacity, 0), |table| {
            (1..=i32::MAX).take(length).try_for_each(|place| {
                self.push_value()?;
                table.set_item(place)
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Clock;
    use crate::library::{Job, Run};
    use crate::meter::Meter;
    use crate::stack::Lua;
    use std::time::Duration;

    #[test]
    fn each_type_of_resp3_becomes_the_value_that_it_is_in_redis() {
        let (mut lua, clock) = (Lua::new(200), Clock::start(Duration::MAX));
        let run = Run::new(Meter::new(&clock, &|_| {}), 0, Job::Prelude);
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
            lua.enter(|stack| {
                run.meter.start(stack, 1 << 20, 0);
                stack.push_nil().unwrap();
                stack.globals().push_field(b"loadstring").unwrap();
                stack.push_string(format!("local v = ... return {check}").as_bytes()).unwrap();
                assert!(stack.call(&run, 1));
                let call = Call { stack, meter: &run.meter, name: None };
                push_reply(&call, bytes.as_bytes(), Version::Resp3).unwrap();
                assert!(stack.call(&run, 1) && stack.take(|it| it.is_true()), "{reply}");
            });
        }
    }
}
