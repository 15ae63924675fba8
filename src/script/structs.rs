//! The library `struct`, which converts between values and the bytes of C's structures, as the one in
//! Redis does on x86-64: <https://redis.io/docs/latest/develop/programmability/lua-api/#struct-library>

use super::format::before_zero;
use super::native::{Call, RESULTS_MAX, VALUE_WORK};
use super::numbers::truncate_unsigned;
use super::stack::{Error, Result};

const INTEGER_BYTES_MAX: usize = 32;
/// That of `!` without a number.
const NATIVE_ALIGNMENT: usize = 8;

/// Reads a format, one option at a time.
struct Format<'a> {
    call: &'a Call<'a>,
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

struct Field {
    letter: u8,
    size: usize,
    /// The bytes that are skipped before it.
    padding: usize,
}

impl<'a> Format<'a> {
    fn new(call: &'a Call<'a>, text: &'a [u8]) -> Result<Self> {
        call.spend(text.len())?;
        Ok(Format { call, rest: before_zero(text), is_big_endian: false, alignment: 1 })
    }

    /// The next option, if the ones before it end at `offset`.
    fn next(&mut self, offset: usize) -> Result<Option<Field>> {
        self.call.spend(VALUE_WORK)?;
        let Some(&letter) = self.rest.split_off_first() else { return Ok(None) };
        let size = match letter {
            b'b' | b'B' | b'x' => 1,
            b'h' | b'H' => 2,
            b'f' => 4,
            b'l' | b'L' | b'T' | b'd' => 8,
            b'c' => self.number_or(1)?,
            b'i' | b'I' => self.number_or(4)?,
            _ => 0,
        };
        if letter != b'c' && size > INTEGER_BYTES_MAX {
            let why = format!("integral size {size} is larger than limit of {INTEGER_BYTES_MAX}");
            return Err(self.call.error(why));
        }
        let unit = if letter == b'c' { 1 } else { size.clamp(1, self.alignment) };
        let padding = (unit - (offset & (unit - 1))) & (unit - 1);
        Ok(Some(Field { letter, size, padding }))
    }

    fn number_or(&mut self, default: usize) -> Result<usize> {
        let count = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let digits;
        (digits, self.rest) = self.rest.split_at(count);
        let add = |sum: i32, digit: &u8| sum.checked_mul(10)?.checked_add(i32::from(digit - b'0'));
        match digits.iter().try_fold(0, add) {
            _ if digits.is_empty() => Ok(default),
            Some(number) => Ok(number as usize),
            None => Err(self.call.error("integral size overflow")),
        }
    }

    /// Follows an option that stands for no bytes.
    fn control(&mut self, letter: u8) -> Result<()> {
        match letter {
            b' ' => {}
            b'<' | b'>' => self.is_big_endian = letter == b'>',
            b'!' => match self.number_or(NATIVE_ALIGNMENT)? {
                bytes if bytes.is_power_of_two() => self.alignment = bytes,
                bytes => {
                    return Err(self.call.error(format!("alignment {bytes} is not a power of 2")));
                }
            },
            _ => {
                let why = format!("invalid format option '{}'", char::from(letter));
                return Err(self.call.bad_argument(1, &why));
            }
        }
        Ok(())
    }

    /// Beyond the eight bytes of `bits`, there are zeros.
    fn put_bits(&self, out: &mut Vec<u8>, bits: u64, size: usize) -> Result<()> {
        let mut bytes = [0; INTEGER_BYTES_MAX];
        bytes[..8].copy_from_slice(&bits.to_le_bytes());
        if self.is_big_endian {
            bytes[..size].reverse();
        }
        self.call.append(out, &bytes[..size])
    }

    /// Keeps the lowest eight bytes.
    fn bits(&self, bytes: &[u8]) -> u64 {
        let add = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        if self.is_big_endian { bytes.iter().fold(0, add) } else { bytes.iter().rfold(0, add) }
    }
}

/// `struct.pack`
pub fn pack(call: &Call<'_>) -> Result<()> {
    let text = call.text(1)?;
    let (mut format, mut out, mut place) = (Format::new(call, &text)?, Vec::new(), 1);
    // Redis calls a missing value nil here.
    let mut next_place = |expected: &str| {
        place += 1;
        let missing = || call.bad_argument(place, &format!("{expected} expected, got nil"));
        call.get(place).map(|_| place).ok_or_else(missing)
    };
    while let Some(Field { letter, size, padding }) = format.next(out.len())? {
        call.append(&mut out, &[0; INTEGER_BYTES_MAX][..padding])?;
        match letter {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' | b'f' | b'd' => {
                let number = call.number(next_place("number")?)?;
                let bits = match letter {
                    b'f' => (number as f32).to_bits().into(),
                    b'd' => number.to_bits(),
                    _ => truncate_unsigned(number),
                };
                format.put_bits(&mut out, bits, size)?;
            }
            b'x' => call.append(&mut out, &[0])?,
            b'c' | b's' => {
                let place = next_place("string")?;
                let value = call.text(place)?;
                // Redis blames the argument after it.
                let too_short = || call.bad_argument(place + 1, "string too short");
                let size = if size == 0 { value.len() } else { size };
                call.append(&mut out, value.get(..size).ok_or_else(too_short)?)?;
                call.append(&mut out, if letter == b's' { &[0] } else { &[] })?;
            }
            _ => format.control(letter)?,
        }
    }
    call.push_string(&out)
}

/// `struct.unpack`. The last result is the position after the fields.
pub fn unpack(call: &Call<'_>) -> Result<()> {
    let (text, data) = (call.text(1)?, call.text(2)?);
    // A negative position lies far behind the data.
    let Some(mut offset) = (call.long_or(3, 1)? as usize).checked_sub(1) else {
        return Err(call.bad_argument(3, "offset must be 1 or greater"));
    };
    let mut format = Format::new(call, &text)?;
    while let Some(Field { letter, mut size, padding }) = format.next(offset)? {
        offset = offset.wrapping_add(padding);
        let rest = data.get(offset..).ok_or_else(|| too_short(call))?;
        let bytes = rest.get(..size).ok_or_else(|| too_short(call))?;
        if call.stack.pushed_count() == RESULTS_MAX {
            return Err(call.error("stack overflow (too many results)"));
        }
        match letter {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' | b'f' | b'd' => {
                call.push_number(number(letter, format.bits(bytes), size))?;
            }
            b'x' => {}
            b'c' => {
                if size == 0 {
                    size = pop_size(call)?;
                }
                call.push_string(rest.get(..size).ok_or_else(|| too_short(call))?)?;
            }
            b's' => {
                let end = memchr::memchr(0, rest);
                let end = end.ok_or_else(|| call.error("unfinished string in data"))?;
                call.push_string(&rest[..end])?;
                size = end + 1;
            }
            _ => format.control(letter)?,
        }
        offset += size;
    }
    call.push_number(offset.wrapping_add(1) as i64 as f64)
}

fn too_short(call: &Call<'_>) -> Error {
    call.bad_argument(2, "data string too short")
}

fn number(letter: u8, bits: u64, size: usize) -> f64 {
    match letter {
        b'f' => f32::from_bits(bits as u32).into(),
        b'd' => f64::from_bits(bits),
        b'A'..=b'Z' => bits as f64,
        _ => {
            // The shift wraps for more than eight bytes, as it does in Redis.
            let sign = u64::MAX.wrapping_shl((8 * size as u32).wrapping_sub(1));
            (if bits & sign == 0 { bits } else { bits | sign }) as i64 as f64
        }
    }
}

/// The length of a `c0` is the value before it.
fn pop_size(call: &Call<'_>) -> Result<usize> {
    let pushed = call.stack.pushed_count();
    let size = (pushed > 0).then(|| call.stack.to_number(call.count() + pushed)).flatten();
    let size = size.ok_or_else(|| call.error("format 'c0' needs a previous size"))?;
    call.stack.take(|_| ());
    Ok(truncate_unsigned(size) as usize)
}

/// `struct.size`
pub fn size(call: &Call<'_>) -> Result<()> {
    let text = call.text(1)?;
    let (mut format, mut offset) = (Format::new(call, &text)?, 0);
    while let Some(Field { letter, size, padding }) = format.next(offset)? {
        match (letter, size) {
            (b's', _) => return Err(call.bad_argument(1, "option 's' has no fixed size")),
            (b'c', 0) => return Err(call.bad_argument(1, "option 'c0' has no fixed size")),
            _ if letter.is_ascii_alphanumeric() => offset += padding + size,
            _ => format.control(letter)?,
        }
    }
    call.push_number(offset as f64)
}
