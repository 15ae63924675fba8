//! Commands that use a string as an array of bits. The first bit of a byte is its highest.

use super::prelude::*;
use super::strings::{begin_write, end_write, string, string_or_empty};
use crate::{KeyAccess, Stay, Value, parse_integer};
use std::rc::Rc;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("bitfield", at_least(1), "write denyoom @write @bitmap @slow",
        &[key(0, DependsOn(bitfield_access))], run!(bitfield, true))
        .writes(LEVEL_8, Growth::Estimate(written_end), Undo::Never, NewExpiry::None)
        .writes_only_if(has_writes)
        .returns(extent::nothing)
        .doc("BITFIELD key [GET type offset|SET type offset n|INCRBY type offset n|OVERFLOW \
              WRAP|SAT|FAIL ...]",
            "read and write integers of any width in the value"),
    command("bitfield_ro", at_least(1), "readonly fast @read @bitmap @fast", &[key(0, Read)],
        run!(bitfield, false))
        .reads(LEVEL_8)
        .returns(extent::nothing)
        .doc("BITFIELD_RO key [GET type offset ...]", "the same, only to read"),
    command("bitop", at_least(3), "write denyoom @write @bitmap @slow",
        &[key(1, Write), keys_from(2, Read)], run!(bitop))
        .writes(LEVEL_8, Growth::Sources, Undo::Never, NewExpiry::None)
        .doc("BITOP AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE destination key [key ...]",
            "combine values bit by bit, the length of the result"),
    command("bitpos", at_least(2), "readonly short_reply @read @bitmap @slow", &[key(0, Read)],
        run!(bitpos))
        .reads(LEVEL_8)
        .doc("BITPOS key 0|1 [first [last [BYTE|BIT]]]", "the place of the first such bit, or -1"),
];

/// A command may pause after this much of a long value.
const PIECE_BYTES: usize = 16 * 1024;

/// An integer within a string.
#[derive(Clone, Copy)]
struct Field {
    is_signed: bool,
    /// Both are in bits.
    width: u32,
    offset: u32,
}

impl Field {
    /// `kind` is such as `i8` or `u4`. An offset after `#` counts in fields of this width.
    fn parse(kind: &[u8], offset: &[u8]) -> Result<Field, &'static str> {
        let (is_signed, width) = match kind.split_first().map(|(it, n)| (it, parse_integer(n))) {
            Some((b'i', Some(width @ 1..=64))) => (true, width),
            Some((b'u', Some(width @ 1..=63))) => (false, width),
            _ => {
                return Err(
                    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is \
                            not supported but i64 is.",
                );
            }
        };
        let (unit, number) = offset.strip_prefix(b"#").map_or((1, offset), |rest| (width, rest));
        let offset = parse_integer(number).and_then(|it| u32::try_from(it.checked_mul(unit)?).ok());
        let offset = offset.ok_or("ERR bit offset is not an integer or out of range")?;
        Ok(Field { is_signed, width: width as u32, offset })
    }

    /// The bytes that it touches, which are at most nine, and how many of their bits follow it.
    fn place(self) -> (std::ops::Range<usize>, u32) {
        let end = u64::from(self.offset) + u64::from(self.width);
        let bytes = self.offset as usize / 8..end.div_ceil(8) as usize;
        (bytes, (end.next_multiple_of(8) - end) as u32)
    }

    fn range(self) -> (i128, i128) {
        let count = 1_i128 << self.width;
        if self.is_signed { (-count / 2, count / 2 - 1) } else { (0, count - 1) }
    }

    fn wrapped(self, number: i128) -> i128 {
        let (min, _) = self.range();
        (number - min).rem_euclid(1 << self.width) + min
    }

    /// Its bytes as one number. Those beyond the value are 0.
    fn window(self, value: &Value) -> i128 {
        let part = value.part(self.place().0);
        let bytes = (0..self.place().0.len()).map(|at| part.get(at).copied().unwrap_or(0));
        bytes.fold(0, |window, byte| window << 8 | i128::from(byte))
    }

    fn get(self, value: &Value) -> i128 {
        self.wrapped(self.window(value) >> self.place().1)
    }

    fn put(self, value: &mut Value, number: i128) {
        let (bytes, shift) = self.place();
        let mask = ((1_i128 << self.width) - 1) << shift;
        let window = (self.window(value) & !mask | (number << shift) & mask).to_be_bytes();
        value.write(bytes.start, &window[window.len() - bytes.len()..]);
    }
}

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy)]
enum Operation {
    Get,
    Set(i64, Overflow),
    Add(i64, Overflow),
}

fn operations(args: &mut Args<'_>) -> Result<Vec<(Field, Operation)>, String> {
    let (mut operations, mut overflow) = (Vec::new(), Overflow::Wrap);
    while let Some(name) = args.option() {
        let count = match &*name {
            b"overflow" => 1,
            b"get" => 2,
            b"set" | b"incrby" => 3,
            _ => return Err(syntax_error()),
        };
        match *args.several(count).ok_or_else(syntax_error)? {
            [kind, offset] => operations.push((Field::parse(kind, offset)?, Operation::Get)),
            [kind, offset, number] => {
                let operation = if *name == *b"set" { Operation::Set } else { Operation::Add };
                operations
                    .push((Field::parse(kind, offset)?, operation(integer(number)?, overflow)));
            }
            ref words => {
                overflow = match &*Keyword::new(words[0]) {
                    b"wrap" => Overflow::Wrap,
                    b"sat" => Overflow::Saturate,
                    b"fail" => Overflow::Fail,
                    _ => return Err("ERR Invalid OVERFLOW type specified".to_owned()),
                }
            }
        }
    }
    Ok(operations)
}

/// How long the value must be for all writes, in bytes. `None`: there is no write.
fn end_of_writes(operations: &[(Field, Operation)]) -> Option<usize> {
    let writes = operations.iter().filter(|(_, operation)| !matches!(operation, Operation::Get));
    writes.map(|(field, _)| field.place().0.end).max()
}

/// In a valid command, no other argument after the key can be one of these words.
fn has_writes(args: &[&[u8]]) -> bool {
    args.iter().skip(1).any(|word| matches!(&*Keyword::new(word), b"set" | b"incrby"))
}

fn bitfield_access(args: &[&[u8]]) -> KeyAccess {
    if has_writes(args) { KeyAccess::BOTH } else { KeyAccess::READ }
}

fn written_end(invocation: &Invocation<'_>) -> usize {
    let words: Vec<&[u8]> = invocation.arguments().skip(1).collect();
    let operations = operations(&mut Args::new("", &words)).unwrap_or_default();
    end_of_writes(&operations).unwrap_or(0).min(invocation.value_bytes_max as usize)
}

/// Returns the reply, which is `None` after an overflow that fails.
fn execute(value: &mut Value, field: Field, operation: Operation) -> Option<i128> {
    let old = field.get(value);
    let (wanted, overflow) = match operation {
        Operation::Get => return Some(old),
        // As in Redis, a negative number is too large for an unsigned field, not too small.
        Operation::Set(number, overflow) if !field.is_signed => ((number as u64).into(), overflow),
        Operation::Set(number, overflow) => (number.into(), overflow),
        Operation::Add(number, overflow) => (old + i128::from(number), overflow),
    };
    let (min, max) = field.range();
    let new = match overflow {
        Overflow::Wrap => field.wrapped(wanted),
        Overflow::Saturate => wanted.clamp(min, max),
        Overflow::Fail => Some(wanted).filter(|it| (min..=max).contains(it))?,
    };
    field.put(value, new);
    Some(if matches!(operation, Operation::Set(..)) { old } else { new })
}

async fn bitfield(cx: &Context, mut args: Args<'_>, may_write: bool) -> Done {
    let [key] = args.take()?;
    let operations = operations(&mut args)?;
    let end = end_of_writes(&operations);
    if end.is_some() && !may_write {
        return Err("ERR BITFIELD_RO only supports the GET subcommand".to_owned());
    }
    let (mut value, stay) = string_or_empty(cx, key).await?;
    let (mut work, mut is_changed) = (0, false);
    if let Some(end) = end {
        work = begin_write(cx, &value, end, 2 * operations.len()).await?;
        is_changed = end > value.len();
        if is_changed {
            value.write(end, b"");
        }
    }
    cx.array(operations.len());
    for (field, operation) in operations {
        let before = field.get(&value);
        let result = execute(&mut value, field, operation);
        is_changed |= field.get(&value) != before;
        result.map_or_else(|| cx.null(), |number| cx.integer(number as i64));
        cx.step(0).await;
    }
    if is_changed {
        end_write(cx, key, value, stay, work, "setbit");
    }
    Ok(Replied)
}

#[derive(Clone, Copy)]
enum Operator {
    And,
    Or,
    Xor,
    One,
    Not,
    Diff,
    Diff1,
    AndOr,
}

/// Combines `other` into `bits`, a word at a time. The bytes of `bits` after the end of `other` stay.
fn merge(bits: &mut [u8], other: &[u8], operation: impl Fn(u64, u64) -> u64) {
    let length = bits.len().min(other.len());
    let (words, rest) = bits[..length].as_chunks_mut();
    let (other_words, other_rest) = other[..length].as_chunks();
    for (word, other) in words.iter_mut().zip(other_words) {
        *word = operation(u64::from_ne_bytes(*word), u64::from_ne_bytes(*other)).to_ne_bytes();
    }
    for (byte, other) in rest.iter_mut().zip(other_rest) {
        *byte = operation((*byte).into(), (*other).into()) as u8;
    }
}

impl Operator {
    /// Whether it combines any source into `others`.
    fn needs_others(self) -> bool {
        matches!(self, Operator::One | Operator::Diff1 | Operator::AndOr)
    }

    /// Adds a source after the first. `bits` began as the first source, and `others` as zeros.
    fn add(self, bits: &mut [u8], others: &mut [u8], source: &[u8]) {
        match self {
            Operator::And => merge(bits, source, |a, b| a & b),
            Operator::Or => merge(bits, source, |a, b| a | b),
            Operator::Xor => merge(bits, source, |a, b| a ^ b),
            Operator::Diff => merge(bits, source, |a, b| a & !b),
            Operator::Diff1 | Operator::AndOr => merge(others, source, |a, b| a | b),
            // Here `others` has the bits that several sources have, and `bits` those of an odd number.
            Operator::One => {
                for ((several, odd), byte) in others.iter_mut().zip(bits).zip(source) {
                    *several |= *odd & byte;
                    *odd ^= byte;
                }
            }
            Operator::Not => unreachable!("it has one source"),
        }
    }

    /// Makes the result out of `bits`. The shortest source has `common_bytes` in this piece.
    fn finish(self, bits: &mut [u8], others: &[u8], common_bytes: usize) {
        match self {
            Operator::And => bits[common_bytes..].fill(0),
            Operator::One => merge(bits, others, |a, b| a & !b),
            Operator::Not => merge(bits, others, |a, _| !a),
            Operator::Diff1 => merge(bits, others, |a, b| b & !a),
            Operator::AndOr => merge(bits, others, |a, b| a & b),
            Operator::Or | Operator::Xor | Operator::Diff => {}
        }
    }
}

/// It goes through all sources a piece at a time, so it needs no memory besides its result. The work
/// that it counts for each byte is part of the log's format.
async fn combine(cx: &Context, sources: &[Value], operator: Operator) -> Value {
    let lengths = || sources.iter().map(|source| source.len());
    let (shortest, longest) = (lengths().min().unwrap_or(0), lengths().max().unwrap_or(0));
    cx.build_value(longest).await;
    // A source has zeros after its end. The store keeps this very buffer.
    let first = sources.first().filter(|it| it.len() == longest && !it.is_rope());
    let mut value: Rc<[u8]> =
        first.map_or_else(|| std::iter::repeat_n(0, longest).collect(), |it| it[..].into());
    let mut others = vec![0; longest.min(PIECE_BYTES)];
    let mut unfinished: Vec<(usize, &Value)> = sources.iter().enumerate().collect();
    let pieces = Rc::get_mut(&mut value).expect("it is new").chunks_mut(PIECE_BYTES);
    for (start, bits) in (0..).step_by(PIECE_BYTES).zip(pieces) {
        if operator.needs_others() {
            others.fill(0);
        }
        unfinished.retain(|(_, source)| source.len() > start);
        for (place, source) in &unfinished {
            let piece = source.part(start..start + PIECE_BYTES);
            if *place > 0 {
                operator.add(bits, &mut others, &piece);
            } else if first.is_none() {
                bits[..piece.len()].copy_from_slice(&piece);
            }
            cx.step(8 * piece.len()).await;
        }
        operator.finish(bits, &others, shortest.saturating_sub(start).min(bits.len()));
        cx.step(8 * bits.len()).await;
    }
    value.into()
}

async fn bitop(cx: &Context, mut args: Args<'_>) -> Done {
    let ([operator, destination], sources) = (args.take()?, args.rest());
    let name = Keyword::new(operator);
    let operator = match &*name {
        b"and" => Operator::And,
        b"or" => Operator::Or,
        b"xor" => Operator::Xor,
        b"one" => Operator::One,
        b"not" if sources.len() == 1 => Operator::Not,
        b"not" => return Err("ERR BITOP NOT must be called with a single source key.".to_owned()),
        b"diff" | b"diff1" | b"andor" if sources.len() < 2 => {
            let name = String::from_utf8_lossy(&name).to_ascii_uppercase();
            return Err(format!("ERR BITOP {name} must be called with at least two source keys."));
        }
        b"diff" => Operator::Diff,
        b"diff1" => Operator::Diff1,
        b"andor" => Operator::AndOr,
        _ => return Err(syntax_error()),
    };
    let mut values = Vec::with_capacity(sources.len());
    for key in sources {
        let (value, _) = string_or_empty(cx, key).await?;
        cx.keep_operand(values.len(), value.len());
        values.push(value);
        cx.search(key.len()).await;
    }
    let value = combine(cx, &values, operator).await;
    if value.is_empty() {
        return Ok(cx.store(destination, Collection::new(Layout::List), "set").await);
    }
    let length = value.len();
    end_write(cx, destination, value, Stay::FOREVER, length as u64, "set");
    Ok(cx.count(length))
}

/// The first and the last place, and how many bits each place has.
fn bitpos_range(words: &[&[u8]]) -> Result<(i64, i64, i64), String> {
    let (first, last, unit) = match words {
        [] => return Ok((0, -1, 8)),
        [first] => return Ok((integer(first)?, -1, 8)),
        [first, last] => (integer(first)?, last, &b"byte"[..]),
        [first, last, unit] => (integer(first)?, last, *unit),
        _ => return Err(syntax_error()),
    };
    let unit = match &*Keyword::new(unit) {
        b"byte" => 8,
        b"bit" => 1,
        _ => return Err(syntax_error()),
    };
    Ok((first, integer(last)?, unit))
}

async fn bitpos(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key, bit], range) = (args.take()?, args.rest());
    let flipped = match integer(bit)? {
        0 => u8::MAX,
        1 => 0,
        _ => return Err("ERR The bit argument must be 1 or 0.".to_owned()),
    };
    let (first, last, unit) = bitpos_range(range)?;
    let Some(value) = string(cx, key).await?.0 else {
        return Ok(cx.integer(if flipped == 0 { -1 } else { 0 }));
    };
    let places = value.len() as i64 * 8 / unit;
    let place = |place: i64| if place < 0 { (places + place).max(0) } else { place };
    let (first, last) = (place(first), place(last).min(places - 1));
    if first > last {
        return Ok(cx.integer(-1));
    }
    let (first, end) = ((first * unit) as usize, ((last + 1) * unit) as usize);
    let mut mask = u8::MAX >> (first % 8);
    for start in (first / 8..end.div_ceil(8)).step_by(PIECE_BYTES) {
        let piece = value.part(start..end.div_ceil(8).min(start + PIECE_BYTES));
        let words = piece.as_chunks::<8>().0.iter();
        let skipped = 8 * words.take_while(|word| **word == [flipped; 8]).count();
        if skipped > 0 {
            mask = u8::MAX;
        }
        for (at, byte) in (start + skipped..).zip(&piece[skipped..]) {
            let hits = (byte ^ flipped) & mask;
            if hits != 0 {
                let found = 8 * at + hits.leading_zeros() as usize;
                return Ok(if found < end { cx.count(found) } else { cx.integer(-1) });
            }
            mask = u8::MAX;
        }
        cx.step(4 * piece.len()).await;
    }
    // Unless the command names a last place, the value goes on with zeros.
    Ok(if flipped != 0 && range.len() < 2 { cx.count(end) } else { cx.integer(-1) })
}
