//! The library `cmsgpack`, with the choices and messages of the one in Redis. The format:
//! <https://github.com/msgpack/msgpack/blob/master/spec.md>. As in Redis, its binary and extension types
//! are unknown.

use super::SCRIPT_NESTING_MAX;
use super::native::{BUILT_CAPACITY_BYTES, Call, RESULTS_MAX, VALUE_WORK};
use super::numbers::truncate;
use super::stack::{Result, Table, Value};

/// A table inside of so many others is packed as nil, which ends cycles.
const PACKED_DEPTH_MAX: usize = 16;
/// A map with more pairs gets its whole table at once. A table that grows moves all keys in one step,
/// which takes quadratic time if they are numbers that were chosen to collide. A smaller map grows as in
/// Redis, so that `pairs` has the same order.
const GROWING_PAIRS_MAX: usize = 1024;

const NIL: u8 = 0xc0;
const FALSE: u8 = 0xc2;
const TRUE: u8 = 0xc3;
const FLOAT_32: u8 = 0xca;
const FLOAT_64: u8 = 0xcb;
/// Each of these is followed by the markers for twice the width, and so on.
const UINT_8: u8 = 0xcc;
const INT_8: u8 = 0xd0;
const STRING_8: u8 = 0xd9;
const ARRAY_16: u8 = 0xdc;
const MAP_16: u8 = 0xde;
/// These have the length in their low bits.
const SHORT_MAP: u8 = 0x80;
const SHORT_ARRAY: u8 = 0x90;
const SHORT_STRING: u8 = 0xa0;

/// `cmsgpack.pack`
pub fn pack(call: &Call<'_>) -> Result<()> {
    if call.count() == 0 {
        return Err(call.bad_argument(0, "MessagePack pack needs input."));
    }
    let mut packer = Packer { call, out: Vec::with_capacity(BUILT_CAPACITY_BYTES) };
    (1..).map_while(|place| call.get(place)).try_for_each(|value| packer.value(value, 0))?;
    call.push_string(&packer.out)
}

/// `cmsgpack.unpack`
pub fn unpack(call: &Call<'_>) -> Result<()> {
    unpack_some(call, 0, 0)
}

/// `cmsgpack.unpack_one`
pub fn unpack_one(call: &Call<'_>) -> Result<()> {
    unpack_some(call, 1, call.long_or(2, 0)?)
}

/// `cmsgpack.unpack_limit`
pub fn unpack_limit(call: &Call<'_>) -> Result<()> {
    unpack_some(call, truncate(call.number(2)?), call.long_or(3, 0)?)
}

/// With a limit or an offset, the first result is the offset of the rest, or -1 if there is none.
fn unpack_some(call: &Call<'_>, limit: i64, offset: i64) -> Result<()> {
    let input = call.text(1)?;
    let (shown, length) = (offset as i32, input.len());
    if offset < 0 || limit < 0 {
        // Redis shows the length where it speaks of the limit.
        let why =
            format!("Invalid request to unpack with offset of {shown} and limit of {length}.");
        return Err(call.error(why));
    }
    let Some(rest) = input.get(offset as usize..) else {
        return Err(call.error(format!("Start offset {shown} greater than input length {length}.")));
    };
    let takes_all = limit == 0 && offset == 0;
    let mut unpacker = Unpacker { call, rest, pairs_left: rest.len() / 2 };
    let mut count = 0;
    while !unpacker.rest.is_empty() && (takes_all || (count as i64) < limit) {
        if count == RESULTS_MAX {
            return Err(call.error(
                "stack overflow (too many return values at once; \
                use unpack_one or unpack_limit instead.)",
            ));
        }
        unpacker.push_value(1)?;
        count += 1;
    }
    if !takes_all {
        let left = unpacker.rest.len();
        call.push_number(if left == 0 { -1.0 } else { (length - left) as f64 })?;
        call.stack.sink();
    }
    Ok(())
}

struct Packer<'a> {
    call: &'a Call<'a>,
    out: Vec<u8>,
}

impl Packer<'_> {
    /// Writes a marker, and the lowest `width` bytes of `bits`.
    fn put(&mut self, marker: u8, bits: u64, width: usize) -> Result<()> {
        self.out.push(marker);
        self.call.append(&mut self.out, &bits.to_be_bytes()[8 - width..])
    }

    /// Takes the narrowest form that holds `number`. That of `marker` has `width` bytes.
    fn put_unsigned(&mut self, mut marker: u8, mut width: usize, number: u64) -> Result<()> {
        while width < 8 && number >> (8 * width) != 0 {
            (marker, width) = (marker + 1, width * 2);
        }
        self.put(marker, number, width)
    }

    fn value(&mut self, value: Value<'_>, depth: usize) -> Result<()> {
        self.call.spend(VALUE_WORK)?;
        match value {
            Value::Number(number) => self.number(number),
            Value::Boolean(truth) => self.put(if truth { TRUE } else { FALSE }, 0, 0),
            Value::String(text) => {
                match text.len() {
                    length @ ..32 => self.put(SHORT_STRING | length as u8, 0, 0)?,
                    length => self.put_unsigned(STRING_8, 1, length as u64)?,
                }
                self.call.append(&mut self.out, text)
            }
            Value::Table(table) if depth < PACKED_DEPTH_MAX => self.table(table, depth + 1),
            _ => self.put(NIL, 0, 0),
        }
    }

    fn number(&mut self, number: f64) -> Result<()> {
        let (integer, single) = (truncate(number), number as f32);
        if integer as f64 != number {
            return match f64::from(single) == number {
                true => self.put(FLOAT_32, single.to_bits().into(), 4),
                false => self.put(FLOAT_64, number.to_bits(), 8),
            };
        }
        match integer {
            -32..128 => self.put(integer as u8, 0, 0),
            128.. => self.put_unsigned(UINT_8, 1, integer as u64),
            _ => {
                let step = (0..3).find(|step| integer >> ((8 << step) - 1) == -1).unwrap_or(3);
                self.put(INT_8 + step, integer as u64, 1 << step)
            }
        }
    }

    /// A table is an array if its keys are the numbers from 1 to their count. So an empty one is, too.
    fn table(&mut self, table: Table<'_>, depth: usize) -> Result<()> {
        self.call.spend_on_traversal()?;
        let (mut count, mut last) = (0, 0.0_f64);
        table.for_each(|key, _| {
            (count, last) = (count + 1, last.max(key.place().unwrap_or(f64::INFINITY)));
            self.call.spend(VALUE_WORK).map(|()| last.is_finite())
        })?;
        if last != f64::from(count) {
            return self.map(table, depth);
        }
        match count {
            ..16 => self.put(SHORT_ARRAY | count as u8, 0, 0)?,
            _ => self.put_unsigned(ARRAY_16, 2, count as u64)?,
        }
        (1..=count).try_for_each(|place| table.item(place, |item| self.value(item, depth)))
    }

    /// Passes over the pairs once, and puts their number in front of them afterwards.
    fn map(&mut self, table: Table<'_>, depth: usize) -> Result<()> {
        let (start, mut count) = (self.out.len(), 0);
        self.put(SHORT_MAP, 0, 0)?;
        table.for_each(|key, value| {
            count += 1;
            self.value(key, depth)?;
            self.value(value, depth).map(|()| true)
        })?;
        if count < 16 {
            self.out[start] |= count as u8;
            return Ok(());
        }
        let end = self.out.len();
        self.put_unsigned(MAP_16, 2, count)?;
        let head = self.out.split_off(end);
        self.out.splice(start..=start, head);
        self.call.spend(end - start)
    }
}

struct Unpacker<'a> {
    call: &'a Call<'a>,
    rest: &'a [u8],
    /// How many pairs all further maps can have together, whatever their heads claim.
    pairs_left: usize,
}

impl<'a> Unpacker<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.rest.split_off(..length).ok_or_else(|| self.call.error("Missing bytes in input."))
    }

    fn bits(&mut self, width: usize) -> Result<u64> {
        Ok(self.take(width)?.iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte)))
    }

    fn push_value(&mut self, depth: usize) -> Result<()> {
        self.call.spend(VALUE_WORK)?;
        let marker = self.take(1)?[0];
        let length = match marker {
            SHORT_MAP..SHORT_STRING => usize::from(marker & 0x0f),
            SHORT_STRING..NIL => usize::from(marker & 0x1f),
            STRING_8..ARRAY_16 => self.bits(1 << (marker - STRING_8))? as usize,
            ARRAY_16..0xe0 => self.bits(2 << (marker & 1))? as usize,
            _ => 0,
        };
        let stack = self.call.stack;
        stack.push_number(match marker {
            SHORT_MAP..SHORT_STRING | ARRAY_16..0xe0 if depth > SCRIPT_NESTING_MAX => {
                let why = format!("Found too many nested data structures ({depth})");
                return Err(self.call.error(why));
            }
            SHORT_MAP..SHORT_ARRAY | MAP_16..0xe0 => return self.push_map(length, depth),
            SHORT_ARRAY..SHORT_STRING | ARRAY_16..MAP_16 => return self.push_array(length, depth),
            SHORT_STRING..NIL | STRING_8..ARRAY_16 => {
                return self.call.push_string(self.take(length)?);
            }
            NIL => return stack.push_nil(),
            FALSE | TRUE => return stack.push_boolean(marker == TRUE),
            ..SHORT_MAP | 0xe0.. => f64::from(marker as i8),
            FLOAT_32 => f32::from_bits(self.bits(4)? as u32).into(),
            FLOAT_64 => f64::from_bits(self.bits(8)?),
            // As in Redis, the upper half of the 64-bit numbers becomes negative.
            UINT_8..INT_8 => self.bits(1 << (marker - UINT_8))? as i64 as f64,
            INT_8..0xd4 => {
                let width = 1 << (marker - INT_8);
                let unused = 64 - 8 * width;
                ((self.bits(width)? as i64) << unused >> unused) as f64
            }
            _ => return Err(self.call.error("Bad data format in input.")),
        })
    }

    /// It can have holes. So it grows as in Redis, and `#` finds the same end.
    fn push_array(&mut self, length: usize, depth: usize) -> Result<()> {
        self.call.stack.push_table((0, 0), |table| {
            (1..=i32::MAX).take(length).try_for_each(|place| {
                self.push_value(depth + 1)?;
                table.set_item(place)
            })
        })
    }

    fn push_map(&mut self, pairs: usize, depth: usize) -> Result<()> {
        let (possible, is_large) = (pairs.min(self.pairs_left), pairs > GROWING_PAIRS_MAX);
        self.pairs_left -= possible;
        let stack = self.call.stack;
        stack.push_table((0, if is_large { possible } else { 0 }), |table| {
            (0..pairs).try_for_each(|place| {
                self.push_value(depth + 1)?;
                self.push_value(depth + 1)?;
                if place < possible {
                    return table.set();
                }
                // The maps claim more than the input holds, so an error is still to come.
                stack.take(|_| ());
                stack.take(|key| key.check_key())
            })
        })
    }
}
