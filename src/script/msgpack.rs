//! The library `cmsgpack`, with the choices and messages of the one in Redis. The format:
//! <https://github.com/msgpack/msgpack/blob/master/spec.md>. As in Redis, its binary and extension types
//! are unknown.

use super::SCRIPT_NESTING_MAX;
use super::native::{
    BUILT_CAPACITY_BYTES, Call, DECODED_BYTES_PER_BYTE, Made, RESULTS_MAX, VALUE_WORK, as_number,
};
use super::numbers::truncate;
use mlua::{Error, MultiValue, Result, Table, Value};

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
pub fn pack(call: &Call<'_>) -> Result<Value> {
    if call.arguments.is_empty() {
        return Err(call.bad_argument(0, "MessagePack pack needs input."));
    }
    let mut packer = Packer { call, out: Vec::with_capacity(BUILT_CAPACITY_BYTES) };
    call.arguments.iter().try_for_each(|value| packer.value(value, 0))?;
    call.string(&packer.out)
}

/// `cmsgpack.unpack`
pub fn unpack(call: &Call<'_>) -> Result<MultiValue> {
    unpack_some(call, 0, 0)
}

/// `cmsgpack.unpack_one`
pub fn unpack_one(call: &Call<'_>) -> Result<MultiValue> {
    unpack_some(call, 1, call.long_or(2, 0)?)
}

/// `cmsgpack.unpack_limit`
pub fn unpack_limit(call: &Call<'_>) -> Result<MultiValue> {
    unpack_some(call, truncate(call.number(2)?), call.long_or(3, 0)?)
}

/// With a limit or an offset, the first result is the offset of the rest, or -1 if there is none.
fn unpack_some(call: &Call<'_>, limit: i64, offset: i64) -> Result<MultiValue> {
    let input = call.text(1)?;
    let input = input.as_bytes();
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
    let mut values = MultiValue::new();
    call.meter.with_space(call.lua, rest.len() * DECODED_BYTES_PER_BYTE, || {
        while !unpacker.rest.is_empty() && (takes_all || (values.len() as i64) < limit) {
            if values.len() == RESULTS_MAX {
                return Err(call.error(
                    "stack overflow (too many return values at once; \
                    use unpack_one or unpack_limit instead.)",
                ));
            }
            values.push_back(call.value(unpacker.value(1)?)?);
        }
        Ok(())
    })?;
    if !takes_all {
        let left = unpacker.rest.len();
        values.push_front(Value::Number(if left == 0 { -1.0 } else { (length - left) as f64 }));
    }
    Ok(values)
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

    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        self.call.spend(VALUE_WORK)?;
        match (value, as_number(value)) {
            (_, Some(number)) => self.number(number),
            (Value::Boolean(truth), _) => self.put(if *truth { TRUE } else { FALSE }, 0, 0),
            (Value::String(text), _) => {
                let text = text.as_bytes();
                match text.len() {
                    length @ ..32 => self.put(SHORT_STRING | length as u8, 0, 0)?,
                    length => self.put_unsigned(STRING_8, 1, length as u64)?,
                }
                self.call.append(&mut self.out, &text)
            }
            (Value::Table(table), _) if depth < PACKED_DEPTH_MAX => self.table(table, depth + 1),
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
    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        // A table that was emptied can still have a million slots to walk through.
        self.call.meter.check_time()?;
        let mut pairs = table.pairs::<Value, Value>();
        let first = pairs.next().transpose()?;
        if let Some(first @ (Value::String(_), _)) = first {
            return self.map(std::iter::once(Ok(first)).chain(pairs), depth);
        }
        let (mut count, mut last) = (0, 0.0_f64);
        for pair in first.map(Ok).into_iter().chain(pairs) {
            self.call.spend(VALUE_WORK)?;
            let index = as_number(&pair?.0).filter(|index| *index >= 1.0 && index.fract() == 0.0);
            (count, last) = (count + 1, last.max(index.unwrap_or(f64::INFINITY)));
        }
        if last != count as f64 {
            return self.map(table.pairs(), depth);
        }
        match count {
            ..16 => self.put(SHORT_ARRAY | count as u8, 0, 0)?,
            _ => self.put_unsigned(ARRAY_16, 2, count)?,
        }
        (1..=count).try_for_each(|index| self.value(&table.raw_get(index)?, depth))
    }

    /// Passes over the pairs once, and puts their number in front of them afterwards.
    fn map(
        &mut self,
        pairs: impl Iterator<Item = Result<(Value, Value)>>,
        depth: usize,
    ) -> Result<()> {
        let (start, mut count) = (self.out.len(), 0);
        self.put(SHORT_MAP, 0, 0)?;
        for pair in pairs {
            let (key, value) = pair?;
            self.value(&key, depth)?;
            self.value(&value, depth)?;
            count += 1;
        }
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

    fn value(&mut self, depth: usize) -> Result<Made<'a>> {
        self.call.spend(VALUE_WORK)?;
        let marker = self.take(1)?[0];
        let length = match marker {
            SHORT_MAP..SHORT_STRING => usize::from(marker & 0x0f),
            SHORT_STRING..NIL => usize::from(marker & 0x1f),
            STRING_8..ARRAY_16 => self.bits(1 << (marker - STRING_8))? as usize,
            ARRAY_16..0xe0 => self.bits(2 << (marker & 1))? as usize,
            _ => 0,
        };
        Ok(Made::Value(match marker {
            ..SHORT_MAP | 0xe0.. => Value::Number(f64::from(marker as i8)),
            SHORT_MAP..SHORT_ARRAY | MAP_16..0xe0 => Value::Table(self.map(length, depth)?),
            SHORT_ARRAY..SHORT_STRING | ARRAY_16..MAP_16 => {
                Value::Table(self.array(length, depth)?)
            }
            SHORT_STRING..NIL | STRING_8..ARRAY_16 => {
                return self.call.lazy_string(self.take(length)?);
            }
            NIL => Value::Nil,
            FALSE | TRUE => Value::Boolean(marker == TRUE),
            FLOAT_32 => Value::Number(f32::from_bits(self.bits(4)? as u32).into()),
            FLOAT_64 => Value::Number(f64::from_bits(self.bits(8)?)),
            // As in Redis, the upper half of the 64-bit numbers becomes negative.
            UINT_8..INT_8 => Value::Number(self.bits(1 << (marker - UINT_8))? as i64 as f64),
            INT_8..0xd4 => {
                let width = 1 << (marker - INT_8);
                let unused = 64 - 8 * width;
                Value::Number(((self.bits(width)? as i64) << unused >> unused) as f64)
            }
            _ => return Err(self.call.error("Bad data format in input.")),
        }))
    }

    fn table(&self, pairs: usize, depth: usize) -> Result<Table> {
        if depth > SCRIPT_NESTING_MAX {
            return Err(self
                .call
                .error(format!("Found too many nested data structures ({depth})")));
        }
        self.call.lua.create_table_with_capacity(0, pairs)
    }

    fn array(&mut self, length: usize, depth: usize) -> Result<Table> {
        let table = self.table(0, depth)?;
        for index in 1..=length {
            let key = Made::Value(Value::Integer(index as i64));
            self.call.set(&table, key, self.value(depth + 1)?)?;
        }
        Ok(table)
    }

    fn map(&mut self, pairs: usize, depth: usize) -> Result<Table> {
        let (possible, is_large) = (pairs.min(self.pairs_left), pairs > GROWING_PAIRS_MAX);
        self.pairs_left -= possible;
        let table = self.table(if is_large { possible } else { 0 }, depth)?;
        for place in 0..pairs {
            match (self.value(depth + 1)?, self.value(depth + 1)?) {
                (Made::Value(Value::Nil), _) => return Err(Error::runtime("table index is nil")),
                (Made::Value(Value::Number(key)), _) if key.is_nan() => {
                    return Err(Error::runtime("table index is NaN"));
                }
                (key, value) if place < possible => self.call.set(&table, key, value)?,
                // The maps claim more than the input holds, so an error is still to come.
                _ => {}
            }
        }
        Ok(table)
    }
}
