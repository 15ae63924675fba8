//! The functions that search strings or build long ones, metered while they run.

use super::format::before_zero;
use super::native::{Call, as_number, type_name};
use super::numbers::{lua_text, truncate};
use super::pattern::{Capture, Matcher};
use mlua::{LuaString, MultiValue, Result, Value};
use std::ops::Range;

/// Without one of these, a pattern is plain text.
const SPECIALS: &[u8] = b"^$*+?.([%-";
/// Reading an item of a table counts as so much work.
const ITEM_WORK: usize = 32;
/// A long string is read in pieces of this size, with a look at the meter after each.
pub const PIECE_BYTES: usize = 64 * 1024;

/// `string.find`
pub fn find(call: &Call<'_>) -> Result<MultiValue> {
    let (text, pattern) = (call.text(1)?, call.text(2)?);
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let from = start_of_search(call, text.len())?;
    let positions = |found: &Range<usize>| numbers([found.start + 1, found.end]);
    let is_plain = !matches!(call.get(4), None | Some(Value::Nil | Value::Boolean(false)));
    if is_plain || !before_zero(&pattern).iter().any(|byte| SPECIALS.contains(byte)) {
        let found = find_plain(call, &text, &pattern, from)?;
        return Ok(found.as_ref().map_or_else(not_found, positions));
    }
    let mut matcher = Matcher::new(call, &text, &pattern, true)?;
    let Some(found) = matcher.search(from)? else { return Ok(not_found()) };
    with_captures(positions(&found), &matcher, &found, 0)
}

/// Unlike Lua's own search, this one takes linear time.
fn find_plain(
    call: &Call<'_>,
    text: &[u8],
    wanted: &[u8],
    from: usize,
) -> Result<Option<Range<usize>>> {
    call.spend(wanted.len())?;
    let step = PIECE_BYTES.max(wanted.len());
    for start in (from..=text.len()).step_by(step) {
        let piece = &text[start..text.len().min(start + step + wanted.len())];
        let found = memchr::memmem::find(piece, wanted);
        call.spend(found.unwrap_or(piece.len()))?;
        if let Some(offset) = found {
            return Ok(Some(start + offset..start + offset + wanted.len()));
        }
    }
    Ok(None)
}

/// `string.match`
pub fn first_match(call: &Call<'_>) -> Result<MultiValue> {
    let (text, pattern) = (call.text(1)?, call.text(2)?);
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let from = start_of_search(call, text.len())?;
    let mut matcher = Matcher::new(call, &text, &pattern, true)?;
    let Some(found) = matcher.search(from)? else { return Ok(not_found()) };
    with_captures(MultiValue::new(), &matcher, &found, 1)
}

/// The text and the pattern of `gmatch` or `gsub` as strings.
pub fn text_and_pattern(call: &Call<'_>) -> Result<(LuaString, LuaString)> {
    Ok((call.text(1)?, call.text(2)?))
}

/// One step of the loops in `prelude.lua`. Takes the text, the pattern, an offset, and whether `^` is an
/// anchor. Returns the offsets of the start and the end of the next match, and its captures.
pub fn next_match(call: &Call<'_>) -> Result<MultiValue> {
    let (text, pattern) = text_and_pattern(call)?;
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let mut matcher = Matcher::new(call, &text, &pattern, !call.is_absent(4))?;
    let Some(found) = matcher.search(call.number(3)? as usize)? else { return Ok(not_found()) };
    with_captures(numbers([found.start, found.end]), &matcher, &found, 1)
}

fn start_of_search(call: &Call<'_>, length: usize) -> Result<usize> {
    let position = if call.is_absent(3) { 1 } else { truncate(call.number(3)?) };
    let offset = if position < 0 { position + length as i64 } else { position - 1 };
    Ok(offset.clamp(0, length as i64) as usize)
}

fn not_found() -> MultiValue {
    MultiValue::from_iter([Value::Nil])
}

fn numbers(numbers: [usize; 2]) -> MultiValue {
    numbers.into_iter().map(|number| Value::Number(number as f64)).collect()
}

fn with_captures(
    mut values: MultiValue,
    matcher: &Matcher<'_>,
    found: &Range<usize>,
    at_least: usize,
) -> Result<MultiValue> {
    for index in 0..matcher.capture_count().max(at_least) {
        values.push_back(matcher.capture_value(index, found)?);
    }
    Ok(values)
}

/// `string.gsub` with a string as the replacement. `prelude.lua` has the forms that run a script's code.
pub fn gsub(call: &Call<'_>) -> Result<(Value, i32)> {
    let (text, pattern) = text_and_pattern(call)?;
    let count_max = call.int_or(4, i32::MAX)?;
    if !matches!(call.get(3).map(type_name), Some("string" | "number")) {
        return Err(call.bad_argument(3, "string/function/table expected"));
    }
    let template = call.text(3)?;
    let (text, pattern, template) = (text.as_bytes(), pattern.as_bytes(), template.as_bytes());
    let mut matcher = Matcher::new(call, &text, &pattern, true)?;
    let (mut out, mut count, mut copied, mut from) = (Vec::new(), 0, 0, 0);
    while count < count_max
        && let Some(found) = matcher.search(from)?
    {
        call.append(&mut out, &text[copied..found.start])?;
        let mut rest = &template[..];
        while let Some(percent) = memchr::memchr(b'%', rest) {
            call.append(&mut out, &rest[..percent])?;
            match rest.get(percent + 1).copied().unwrap_or(0) {
                b'0' => call.append(&mut out, &text[found.clone()])?,
                digit @ b'1'..=b'9' => match matcher.capture(usize::from(digit - b'1'), &found)? {
                    Capture::Text { start, end } => call.append(&mut out, &text[start..end])?,
                    Capture::Position(at) | Capture::Open { start: at } => {
                        call.append(&mut out, (at + 1).to_string().as_bytes())?;
                    }
                },
                literal => call.append(&mut out, &[literal])?,
            }
            rest = rest.get(percent + 2..).unwrap_or_default();
        }
        call.append(&mut out, rest)?;
        (count, copied, from) = (count + 1, found.end, found.end + usize::from(found.is_empty()));
        if matcher.is_anchored() {
            break;
        }
    }
    call.append(&mut out, &text[copied..])?;
    Ok((call.string(&out)?, count))
}

/// `string.char`. Each of thousands of arguments may be a long string of digits.
pub fn char(call: &Call<'_>) -> Result<Value> {
    let byte = |place| {
        u8::try_from(call.int(place)?).map_err(|_| call.bad_argument(place, "invalid value"))
    };
    call.string(&(1..=call.arguments.len()).map(byte).collect::<Result<Vec<u8>>>()?)
}

/// `string.rep`
pub fn rep(call: &Call<'_>) -> Result<Value> {
    let (text, count) = (call.text(1)?, call.int(2)?.max(0) as usize);
    let text = text.as_bytes();
    call.check_length(text.len().saturating_mul(count))?;
    call.string(&text.repeat(count))
}

/// `table.concat`
pub fn concat(call: &Call<'_>) -> Result<Value> {
    let separator = if call.is_absent(2) { None } else { Some(call.text(2)?) };
    let separator = separator.as_ref().map(LuaString::as_bytes);
    let list = call.table(1)?;
    let (first, last) = (call.int_or(3, 1)?, call.int_or(4, list.raw_len() as i32)?);
    let mut out = Vec::new();
    for index in first..=last {
        call.spend(ITEM_WORK)?;
        match list.raw_get(index)? {
            Value::String(text) => call.append(&mut out, &text.as_bytes())?,
            other => {
                let Some(number) = as_number(&other) else {
                    let kind = type_name(&other);
                    let why =
                        format!("invalid value ({kind}) at index {index} in table for 'concat'");
                    return Err(call.error(why));
                };
                call.append(&mut out, lua_text(number).as_bytes())?;
            }
        }
        if let Some(separator) = separator.as_ref().filter(|_| index < last) {
            call.append(&mut out, separator)?;
        }
    }
    call.string(&out)
}
