//! Questions about a part of a value: `GETRANGE`, `GETBIT` and `BITCOUNT`.

use super::args::{SYNTAX_ERROR, integer};
use crate::{Value, parse_integer};
use std::array::from_fn;
use std::ops::Range;

/// With both ends. Negative numbers count from the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BitRange {
    first: i64,
    last: i64,
    /// In bits, not in bytes.
    in_bits: bool,
}

const BITS_PER_BYTE: i64 = 8;

const NOT_A_BIT_OFFSET: &str = "ERR bit offset is not an integer or out of range";

pub(crate) fn bit_offset(text: &[u8]) -> Result<u32, String> {
    let offset = parse_integer(text).and_then(|offset| u32::try_from(offset).ok());
    offset.ok_or_else(|| NOT_A_BIT_OFFSET.to_owned())
}

/// The arguments of `BITCOUNT` after the key. As in Redis, the numbers are checked before the unit.
pub(crate) fn bit_range(words: &[&[u8]]) -> Result<Option<BitRange>, String> {
    let (first, last, unit) = match words {
        [] => return Ok(None),
        [first, last] => (integer(first)?, integer(last)?, &b"byte"[..]),
        [first, last, unit] => (integer(first)?, integer(last)?, *unit),
        _ => return Err(SYNTAX_ERROR.to_owned()),
    };
    let in_bits = unit.eq_ignore_ascii_case(b"bit");
    if !in_bits && !unit.eq_ignore_ascii_case(b"byte") {
        return Err(SYNTAX_ERROR.to_owned());
    }
    Ok(Some(BitRange { first, last, in_bits }))
}

/// The places from `first` to `last`, out of `count`. `None`: there are none.
fn places(first: i64, last: i64, count: i64) -> Option<(i64, i64)> {
    let place = |place: i64| if place < 0 { count.saturating_add(place).max(0) } else { place };
    // Both are before the first place, and in the wrong order.
    let is_backwards = first < 0 && last < 0 && first > last;
    let (first, last) = (place(first), place(last).min(count - 1));
    (!is_backwards && first <= last).then_some((first, last))
}

/// The first bit of a byte is the highest one.
fn mask(offset: u32) -> u8 {
    0x80 >> (i64::from(offset) % BITS_PER_BYTE)
}

fn byte_of(offset: u32) -> usize {
    offset as usize / BITS_PER_BYTE as usize
}

pub(super) fn bit(value: &Value, offset: u32) -> bool {
    value
        .part(byte_of(offset)..byte_of(offset) + 1)
        .first()
        .is_some_and(|byte| byte & mask(offset) != 0)
}

/// As many words as a vector register has on every CPU.
type Lanes = [u64; 2];

/// A carry-save adder: adds two inputs to `sum` at each bit position, and returns the carries.
#[inline(always)]
fn add_bits(sum: &mut Lanes, one: Lanes, other: Lanes) -> Lanes {
    from_fn(|lane| {
        let odd = one[lane] ^ other[lane];
        let carries = one[lane] & other[lane] | odd & sum[lane];
        sum[lane] ^= odd;
        carries
    })
}

/// Counts the set bits by the method of Harley and Seal. The baseline of x86-64 has no instruction for
/// that, so adders first reduce sixteen inputs to one, and only that one is counted.
pub(super) fn ones(bytes: &[u8]) -> u64 {
    let count = |lanes: Lanes| lanes.iter().map(|it| u64::from(it.count_ones())).sum::<u64>();
    let (blocks, rest) = bytes.as_chunks::<{ 16 * size_of::<Lanes>() }>();
    let ([mut ones, mut twos, mut fours, mut eights], mut sixteens) = ([Lanes::default(); 4], 0);
    for block in blocks {
        let words = block.as_chunks().0;
        let input = |at: usize| from_fn(|lane| u64::from_ne_bytes(words[2 * at + lane]));
        let up: [_; 8] = from_fn(|at| add_bits(&mut ones, input(2 * at), input(2 * at + 1)));
        let up: [_; 4] = from_fn(|at| add_bits(&mut twos, up[2 * at], up[2 * at + 1]));
        let up: [_; 2] = from_fn(|at| add_bits(&mut fours, up[2 * at], up[2 * at + 1]));
        sixteens += count(add_bits(&mut eights, up[0], up[1]));
    }
    let in_blocks =
        [eights, fours, twos, ones].iter().fold(sixteens, |sum, it| 2 * sum + count(*it));
    in_blocks + rest.iter().map(|byte| u64::from(byte.count_ones())).sum::<u64>()
}

/// The bytes that the range touches, and how many of their set bits are outside of it.
pub(super) fn counted_bytes(value: &Value, range: Option<BitRange>) -> (Range<usize>, u64) {
    let Some(BitRange { first, last, in_bits }) = range else { return (0..value.len(), 0) };
    if !in_bits {
        return (byte_range(first, last, value.len()).unwrap_or_default(), 0);
    }
    let Some((first, last)) = places(first, last, value.len() as i64 * BITS_PER_BYTE) else {
        return (0..0, 0);
    };
    let (start, end) = ((first / BITS_PER_BYTE) as usize, (last / BITS_PER_BYTE) as usize + 1);
    let before = value.part(start..start + 1)[0] & !(0xff >> (first % BITS_PER_BYTE));
    let after = value.part(end - 1..end)[0] & (0x7f >> (last % BITS_PER_BYTE));
    (start..end, ones(&[before, after]))
}

/// From the first to the last byte of a value of this length. Negative numbers count from the end.
/// `None`: there are none.
pub(crate) fn byte_range(first: i64, last: i64, length: usize) -> Option<Range<usize>> {
    places(first, last, length as i64).map(|(first, last)| first as usize..last as usize + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(value: &Value, first: i64, last: i64) -> std::borrow::Cow<'_, [u8]> {
        value.part(byte_range(first, last, value.len()).unwrap_or_default())
    }

    fn bit_count(value: &Value, range: Option<BitRange>) -> u64 {
        let (bytes, outside) = counted_bytes(value, range);
        ones(&value.part(bytes)) - outside
    }

    /// Redis gives the same results.
    #[test]
    fn a_range_of_bytes_is_cut_to_what_is_there() {
        let value = &Value::from(*b"Hello World");
        for (first, last, expected) in [
            (0, 3, &b"Hell"[..]),
            (0, -1, b"Hello World"),
            (-4, -1, b"orld"),
            (5, 3, b""),
            (5, 5000, b" World"),
            (-5000, 10_000, b"Hello World"),
            (-1, -5, b""),
            (i64::MIN, i64::MAX, b"Hello World"),
            (11, 12, b""),
        ] {
            assert_eq!(bytes(value, first, last), expected, "{first} to {last}");
        }
        assert_eq!(*bytes(&Value::from([]), 0, -1), *b"");
    }

    #[test]
    fn the_adders_lose_no_bit_at_any_length() {
        let mut rng = fastrand::Rng::with_seed(1);
        for bytes in [[u8::MAX; 1100], from_fn(|_| rng.u8(..))] {
            let mut expected = 0;
            for (length, byte) in bytes.iter().enumerate() {
                assert_eq!(ones(&bytes[..length]), expected, "{length} bytes");
                expected += u64::from(byte.count_ones());
            }
        }
    }

    #[test]
    fn bits_are_counted_one_by_one() {
        let value = &Value::from(*b"foobar");
        let slow = |first: i64, last: i64| {
            let bits = value.len() as i64 * 8;
            let place = |place: i64| if place < 0 { (bits + place).max(0) } else { place };
            (0..bits)
                .filter(|at| (place(first)..=place(last)).contains(at))
                .filter(|at| bit(value, *at as u32))
                .count() as u64
        };
        assert_eq!(bit_count(value, None), 26);
        for first in -50..50 {
            for last in first.max(-48)..50 {
                if first < 0 && last >= 0 && first + 48 > last {
                    continue;
                }
                let range = BitRange { first, last, in_bits: true };
                assert_eq!(bit_count(value, Some(range)), slow(first, last), "{first} to {last}");
            }
        }
        let range = BitRange { first: 1, last: 1, in_bits: false };
        assert_eq!(bit_count(value, Some(range)), 6);
    }
}
