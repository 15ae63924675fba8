//! The functions that search strings or build long ones, metered while they run.

use super::format::before_zero;
use super::native::{Call, ITEM_WORK};
use super::numbers::truncate;
use super::pattern::{Capture, Matcher};
use super::stack::{Result, Value};
use std::ops::Range;

/// Without one of these, a pattern is plain text.
const SPECIALS: &[u8] = b"^$*+?.([%-";
/// A long string is read or made in pieces of this size, with a look at the meter after each.
pub const PIECE_BYTES: usize = 64 * 1024;

/// `string.find`
pub fn find(call: &Call<'_>) -> Result<()> {
    let (text, pattern) = (call.text(1)?, call.text(2)?);
    let from = start_of_search(call, text.len())?;
    let push_positions = |found: &Range<usize>| push_numbers(call, [found.start + 1, found.end]);
    let is_plain = call.get(4).is_some_and(Value::is_true);
    if is_plain || !before_zero(&pattern).iter().any(|byte| SPECIALS.contains(byte)) {
        let found = find_plain(call, &text, &pattern, from)?;
        return found.as_ref().map_or_else(|| call.stack.push_nil(), push_positions);
    }
    let mut matcher = Matcher::new(call, &text, &pattern, true)?;
    let Some(found) = matcher.search(from)? else { return call.stack.push_nil() };
    push_positions(&found)?;
    push_captures(&matcher, &found, 0)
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
pub fn first_match(call: &Call<'_>) -> Result<()> {
    let (text, pattern) = (call.text(1)?, call.text(2)?);
    let from = start_of_search(call, text.len())?;
    let mut matcher = Matcher::new(call, &text, &pattern, true)?;
    let Some(found) = matcher.search(from)? else { return call.stack.push_nil() };
    push_captures(&matcher, &found, 1)
}

/// The text and the pattern of `gmatch` or `gsub` as strings.
pub fn text_and_pattern(call: &Call<'_>) -> Result<()> {
    (1..=2).try_for_each(|place| match call.get(place) {
        Some(Value::String(_)) => call.stack.push_argument(place),
        _ => call.push_string(&call.text(place)?),
    })
}

/// One step of the loops in `prelude.lua`. Takes the text, the pattern, an offset, and whether `^` is an
/// anchor. Returns the offsets of the start and the end of the next match, and its captures.
pub fn next_match(call: &Call<'_>) -> Result<()> {
    let (text, pattern) = (call.text(1)?, call.text(2)?);
    let mut matcher = Matcher::new(call, &text, &pattern, !call.is_absent(4))?;
    let Some(found) = matcher.search(call.number(3)? as usize)? else {
        return call.stack.push_nil();
    };
    push_numbers(call, [found.start, found.end])?;
    push_captures(&matcher, &found, 1)
}

fn start_of_search(call: &Call<'_>, length: usize) -> Result<usize> {
    let position = if call.is_absent(3) { 1 } else { truncate(call.number(3)?) };
    let offset = if position < 0 { position + length as i64 } else { position - 1 };
    Ok(offset.clamp(0, length as i64) as usize)
}

fn push_numbers(call: &Call<'_>, numbers: [usize; 2]) -> Result<()> {
    numbers.into_iter().try_for_each(|number| call.push_number(number as f64))
}

fn push_captures(matcher: &Matcher<'_>, found: &Range<usize>, at_least: usize) -> Result<()> {
    (0..matcher.capture_count().max(at_least))
        .try_for_each(|index| matcher.push_capture(index, found))
}

/// `string.gsub` with a string as the replacement. `prelude.lua` has the forms that run a script's code.
pub fn gsub(call: &Call<'_>) -> Result<()> {
    let (text, pattern) = (call.text(1)?, call.text(2)?);
    let count_max = call.int_or(4, i32::MAX)?;
    let Some(template) = call.get(3).and_then(Value::text) else {
        return Err(call.bad_argument(3, "string/function/table expected"));
    };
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
    call.push_string(&out)?;
    call.push_number(count)
}

/// `string.char`. Each of thousands of arguments may be a long string of digits.
pub fn char(call: &Call<'_>) -> Result<()> {
    let byte = |place| {
        u8::try_from(call.int(place)?).map_err(|_| call.bad_argument(place, "invalid value"))
    };
    call.push_string(&(1..=call.count()).map(byte).collect::<Result<Vec<u8>>>()?)
}

/// `string.rep`
pub fn rep(call: &Call<'_>) -> Result<()> {
    let (text, count) = (call.text(1)?, call.int(2)?.max(0) as usize);
    let bytes = text.len().saturating_mul(count);
    call.check_length(bytes)?;
    let mut out = Vec::with_capacity(bytes);
    out.extend_from_slice(&text[..text.len().min(bytes)]);
    while out.len() < bytes {
        let start = out.len() % text.len();
        let length = (out.len() - start).min(bytes - out.len()).min(PIECE_BYTES);
        out.extend_from_within(start..start + length);
        call.spend(length)?;
    }
    call.push_string(&out)
}

/// `table.concat`
pub fn concat(call: &Call<'_>) -> Result<()> {
    let separator = if call.is_absent(2) { None } else { Some(call.text(2)?) };
    let list = call.table(1)?;
    let (first, last) = (call.int_or(3, 1)?, call.int_or(4, list.length())?);
    let mut out = Vec::new();
    for index in first..=last {
        call.spend(ITEM_WORK)?;
        list.item(index, |item| match item.text() {
            Some(text) => call.append(&mut out, &text),
            None => {
                let kind = item.type_name();
                Err(call.error(format!(
                    "invalid value ({kind}) at index {index} in table for 'concat'"
                )))
            }
        })?;
        if let Some(separator) = separator.as_ref().filter(|_| index < last) {
            call.append(&mut out, separator)?;
        }
    }
    call.push_string(&out)
}
