//! Reads the lengths, strings and packed sequences of a payload. Its bytes come from a client, so no
//! length in it is trusted.

use super::output::{END, LISTPACK_HEAD_BYTES, back_length_bytes};
use crate::parse_integer;
use crate::redis::context::Context;

pub const BAD_FORMAT: &str = "ERR Bad data format";
pub const TOO_LONG: &str =
    "ERR the payload has an element that is longer than --value-bytes-max; nothing was done";

/// Besides a long element, a packed sequence may have so many bytes.
const PACKED_EXTRA_BYTES: usize = 1024 * 1024;
const ZIPLIST_HEAD_BYTES: usize = 10;
/// The first byte of a compressed string. Three bytes of LZF stand for at most 264.
pub const COMPRESSED: u8 = 0xC3;
const LZF_TIMES_MAX: u64 = 88;

pub type Parsed<T> = Result<T, &'static str>;

fn take<'a>(bytes: &mut &'a [u8], count: usize) -> Parsed<&'a [u8]> {
    bytes.split_off(..count).ok_or(BAD_FORMAT)
}

#[inline(never)]
fn big_endian(bytes: &mut &[u8], count: usize) -> Parsed<usize> {
    Ok(take(bytes, count)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
}

/// A signed number of 1 to 8 bytes.
#[inline(never)]
fn little_endian(bytes: &mut &[u8], count: usize) -> Parsed<i64> {
    let mut high = [0; 8];
    high[8 - count..].copy_from_slice(take(bytes, count)?);
    Ok(i64::from_le_bytes(high) >> (64 - 8 * count))
}

#[inline(never)]
fn digits(number: i64) -> Vec<u8> {
    number.to_string().into_bytes()
}

fn within(element: Vec<u8>, bytes_max: usize) -> Parsed<Vec<u8>> {
    if element.len() <= bytes_max { Ok(element) } else { Err(TOO_LONG) }
}

/// Expands LZF: runs of literal bytes, and copies of earlier output.
pub fn decompress(mut input: &[u8], length: usize) -> Parsed<Vec<u8>> {
    let mut out = Vec::new();
    while let Some(control) = input.split_off_first().map(|byte| usize::from(*byte)) {
        if control < 32 {
            out.extend_from_slice(take(&mut input, control + 1)?);
        } else {
            let more = if control >> 5 == 7 { big_endian(&mut input, 1)? } else { 0 };
            let distance = ((control & 31) << 8 | big_endian(&mut input, 1)?) + 1;
            let from = out.len().checked_sub(distance).ok_or(BAD_FORMAT)?;
            // The copy may overlap its own output.
            (from..from + (control >> 5) + more + 2).for_each(|at| out.push(out[at]));
        }
        if out.len() > length {
            break;
        }
    }
    if out.len() == length { Ok(out) } else { Err(BAD_FORMAT) }
}

fn length(bytes: &mut &[u8]) -> Parsed<u64> {
    let [first] = *take(bytes, 1)? else { return Err(BAD_FORMAT) };
    let (high, count) = match first {
        0..0x40 => (first, 0),
        0x40..0x80 => (first & 0x3F, 1),
        0x80 => (0, 4),
        0x81 => (0, 8),
        _ => return Err(BAD_FORMAT),
    };
    Ok(take(bytes, count)?.iter().fold(high.into(), |sum, byte| sum << 8 | u64::from(*byte)))
}

/// A string that is not encoded as a number. `None`: it is longer than `bytes_max`.
pub fn plain_string(bytes: &mut &[u8], bytes_max: usize) -> Parsed<Option<Vec<u8>>> {
    let is_compressed = bytes.first() == Some(&COMPRESSED);
    take(bytes, is_compressed.into())?;
    let stored = usize::try_from(length(bytes)?).map_err(|_| BAD_FORMAT)?;
    let expanded = if is_compressed { length(bytes)? } else { stored as u64 };
    let stored = take(bytes, stored)?;
    match is_compressed {
        _ if expanded > bytes_max as u64 => Ok(None),
        true => decompress(stored, expanded as usize).map(Some),
        false => Ok(Some(stored.to_vec())),
    }
}

/// At least the length of a payload once its strings are decompressed. It counts all bytes that look
/// like the head of a compressed string, so it need not know the types.
pub fn expanded_bytes(payload: &[u8]) -> u64 {
    let expansion = |mut head: &[u8]| {
        let (compressed, expanded) = (length(&mut head).ok()?, length(&mut head).ok()?);
        let is_possible = compressed <= head.len() as u64 && expanded <= LZF_TIMES_MAX * compressed;
        is_possible.then_some(expanded)
    };
    let heads = (0..payload.len()).filter(|at| payload[*at] == COMPRESSED);
    payload.len() as u64 + heads.filter_map(|at| expansion(&payload[at + 1..])).sum::<u64>()
}

pub struct Input<'a> {
    cx: &'a Context,
    rest: &'a [u8],
    /// A string has announced more bytes than there are.
    is_string_cut_short: bool,
    /// See [`listpack_entry`]. Never for `RESTORE`, whose outcome is part of the log's format.
    takes_short_back_lengths: bool,
}

impl<'a> Input<'a> {
    pub fn new(cx: &'a Context, rest: &'a [u8]) -> Self {
        Input { cx, rest, is_string_cut_short: false, takes_short_back_lengths: false }
    }

    /// For what Redis has written into a file, or has sent to the import.
    #[cfg(feature = "server")]
    pub fn of_redis(cx: &'a Context, rest: &'a [u8]) -> Self {
        Input { takes_short_back_lengths: true, ..Input::new(cx, rest) }
    }

    /// The number of unread bytes.
    #[cfg(feature = "server")]
    pub fn left(&self) -> usize {
        self.rest.len()
    }

    /// After an error: whether more bytes could have avoided it. Besides strings, nothing is longer than
    /// the id of an entry.
    #[cfg(feature = "server")]
    pub fn may_be_cut_short(&self) -> bool {
        self.is_string_cut_short || self.rest.len() < size_of::<u128>()
    }

    fn take_string(&mut self, length: usize, bytes_max: usize) -> Parsed<&'a [u8]> {
        self.is_string_cut_short = length > self.rest.len() && length <= bytes_max;
        take(&mut self.rest, length)
    }

    pub fn array<const N: usize>(&mut self) -> Parsed<[u8; N]> {
        take(&mut self.rest, N)?.try_into().map_err(|_| BAD_FORMAT)
    }

    #[inline(never)]
    pub fn length(&mut self) -> Parsed<u64> {
        length(&mut self.rest)
    }

    pub fn size(&mut self) -> Parsed<usize> {
        usize::try_from(self.length()?).map_err(|_| BAD_FORMAT)
    }

    #[inline(never)]
    fn string(&mut self, bytes_max: usize) -> Parsed<Vec<u8>> {
        let Some((&kind @ 0xC0..=COMPRESSED, rest)) = self.rest.split_first() else {
            let length = self.size()?;
            return within(self.take_string(length, bytes_max)?.to_vec(), bytes_max);
        };
        self.rest = rest;
        if kind < COMPRESSED {
            return little_endian(&mut self.rest, 1 << (kind & 3)).map(digits);
        }
        let (compressed, length) = (self.size()?, self.size()?);
        if length > bytes_max {
            return Err(TOO_LONG);
        }
        self.cx.add_work(length as u64);
        decompress(self.take_string(compressed, bytes_max)?, length)
    }

    pub fn element(&mut self) -> Parsed<Vec<u8>> {
        self.string(self.cx.value_bytes_max)
    }

    /// So many bytes, without a length before them.
    #[cfg(feature = "server")]
    pub fn raw(&mut self, length: usize) -> Parsed<&'a [u8]> {
        self.take_string(length, self.cx.value_bytes_max)
    }

    #[inline(never)]
    pub fn packed(&mut self, packing: Packing) -> Parsed<Packed> {
        let element_bytes_max = self.cx.value_bytes_max;
        let mut bytes = self.string(element_bytes_max + PACKED_EXTRA_BYTES)?;
        let head = &mut &bytes[..];
        // An intset begins with the width of its numbers, and the others with their own length.
        let first = little_endian(head, 4)?;
        let (at, is_sound) = match packing {
            Packing::Intset => {
                let count = little_endian(head, 4)?;
                (8, matches!(first, 2 | 4 | 8) && count * first == head.len() as i64)
            }
            Packing::Listpack | Packing::Ziplist => {
                let at = if packing == Packing::Ziplist {
                    ZIPLIST_HEAD_BYTES
                } else {
                    LISTPACK_HEAD_BYTES
                };
                (at, first == bytes.len() as i64 && bytes.pop() == Some(END))
            }
        };
        let takes_short_back_lengths = self.takes_short_back_lengths;
        match is_sound && at <= bytes.len() {
            true => Ok(Packed { packing, bytes, at, element_bytes_max, takes_short_back_lengths }),
            false => Err(BAD_FORMAT),
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum Packing {
    Listpack,
    Ziplist,
    Intset,
}

/// Strings and numbers in one string. A number is read as its digits.
pub struct Packed {
    packing: Packing,
    /// Without the byte that marks the end.
    bytes: Vec<u8>,
    at: usize,
    element_bytes_max: usize,
    takes_short_back_lengths: bool,
}

impl Packed {
    pub fn is_at_end(&self) -> bool {
        self.at == self.bytes.len()
    }

    #[inline(never)]
    pub fn element(&mut self) -> Parsed<Vec<u8>> {
        let rest = &mut &self.bytes[self.at..];
        let element = match self.packing {
            Packing::Listpack => listpack_entry(rest, self.takes_short_back_lengths)?,
            Packing::Ziplist => ziplist_entry(rest)?,
            Packing::Intset => digits(little_endian(rest, self.bytes[0].into())?),
        };
        self.at = self.bytes.len() - rest.len();
        within(element, self.element_bytes_max)
    }

    /// The bits of a signed number.
    #[inline(never)]
    pub fn number(&mut self) -> Parsed<u64> {
        parse_integer(&self.element()?).map(|number| number as u64).ok_or(BAD_FORMAT)
    }
}

fn copied(rest: &mut &[u8], length: usize) -> Parsed<Vec<u8>> {
    take(rest, length).map(<[u8]>::to_vec)
}

/// Where the length after an entry first needs one more byte, it begins with a zero. Redis 8.8 to 8.10
/// leave that zero out.
fn listpack_entry(rest: &mut &[u8], takes_short_back_lengths: bool) -> Parsed<Vec<u8>> {
    let before = rest.len();
    let element = match big_endian(rest, 1)? {
        number @ 0..0x80 => digits(number as i64),
        length @ 0x80..0xC0 => copied(rest, length & 0x3F)?,
        // The number has 13 bits with its sign.
        high @ 0xC0..0xE0 => digits(((high << 8 | big_endian(rest, 1)?) as i64) << 51 >> 51),
        high @ 0xE0..0xF0 => {
            let length = (high & 0xF) << 8 | big_endian(rest, 1)?;
            copied(rest, length)?
        }
        0xF0 => {
            let length = little_endian(rest, 4)? as u32;
            copied(rest, length as usize)?
        }
        kind @ 0xF1..=0xF4 => digits(little_endian(rest, [2, 3, 4, 8][kind - 0xF1])?),
        _ => return Err(BAD_FORMAT),
    };
    let length = before - rest.len();
    let is_short = takes_short_back_lengths
        && matches!(length, 16_383 | 2_097_151 | 268_435_455)
        && rest.first() == Some(&0x7F);
    take(rest, back_length_bytes(length) - usize::from(is_short))?;
    Ok(element)
}

fn ziplist_entry(rest: &mut &[u8]) -> Parsed<Vec<u8>> {
    // An entry begins with the length of the one before it.
    if big_endian(rest, 1)? == 0xFE {
        take(rest, 4)?;
    }
    let length = match big_endian(rest, 1)? {
        length @ 0..0x40 => length,
        high @ 0x40..0x80 => (high & 0x3F) << 8 | big_endian(rest, 1)?,
        0x80 => big_endian(rest, 4)?,
        kind @ 0xF1..=0xFD => return Ok(digits(kind as i64 - 0xF1)),
        kind => {
            let widths = [(0xFE, 1), (0xC0, 2), (0xF0, 3), (0xD0, 4), (0xE0, 8)];
            let (_, width) = widths.into_iter().find(|(it, _)| *it == kind).ok_or(BAD_FORMAT)?;
            return little_endian(rest, width).map(digits);
        }
    };
    copied(rest, length)
}
