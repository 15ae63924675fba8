//! Turns the CBOR (RFC 8949) in which Redis 8.8 saves a document into JSON text.
//!
//! Redis writes only items of a definite length. It packs an array of numbers into one string of bytes,
//! whose tag names their type (RFC 8746). A narrow float becomes the double of exactly its value. The
//! caller checks the text, so names that are no strings and invalid UTF-8 pass here.

use crate::redis::context::Context;
use raftkv_json::{DEPTH_MAX, Number};
use raftkv_util::half_floats::{from_bfloat16, from_float16};

// The major types.
const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const SIMPLE: u8 = 7;

/// A string is copied in parts of this length.
const SLICE_BYTES: usize = 16 * 1024;

/// An array or a map that is not closed yet. A name and its value count as two items.
struct Open {
    is_map: bool,
    items: u64,
    written: u64,
}

struct Converter<'a> {
    cx: &'a Context,
    rest: &'a [u8],
    out: Vec<u8>,
    /// So much of `out` counts as built.
    counted_bytes: usize,
}

/// `None`: it is not what Redis writes.
pub async fn to_json(cx: &Context, cbor: &[u8]) -> Option<Vec<u8>> {
    let mut converter = Converter { cx, rest: cbor, out: Vec::new(), counted_bytes: 0 };
    let mut open = Vec::new();
    loop {
        open.extend(converter.item().await?);
        while let Some(full) = open.pop_if(|it| it.written == it.items) {
            converter.out.push(if full.is_map { b'}' } else { b']' });
        }
        converter.step().await;
        if open.len() > DEPTH_MAX {
            return None;
        }
        let Some(inner) = open.last_mut() else {
            return converter.rest.is_empty().then_some(converter.out);
        };
        if inner.written > 0 {
            converter.out.push(if inner.is_map && inner.written % 2 == 1 { b':' } else { b',' });
        }
        inner.written += 1;
    }
}

impl<'a> Converter<'a> {
    async fn step(&mut self) {
        let added = self.out.len() - self.counted_bytes;
        self.counted_bytes = self.out.len();
        self.cx.built_bytes.update(|it| it.saturating_add(added));
        self.cx.step(4 * added).await;
    }

    fn take(&mut self, length: u64) -> Option<&'a [u8]> {
        self.rest.split_off(..usize::try_from(length).ok()?)
    }

    /// The major type, the argument, and the bytes that this argument has had of its own.
    fn head(&mut self) -> Option<(u8, u64, usize)> {
        let first = *self.rest.split_off_first()?;
        match first & 31 {
            small @ ..24 => Some((first >> 5, small.into(), 0)),
            width @ 24..28 => {
                let bytes = self.take(1 << (width - 24))?;
                let argument = bytes.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
                Some((first >> 5, argument, bytes.len()))
            }
            _ => None,
        }
    }

    /// Writes a whole item, or only the bracket of the array or map that it returns.
    async fn item(&mut self) -> Option<Option<Open>> {
        match self.head()? {
            (UNSIGNED, number, _) => Number::Integer(number.into()).write(&mut self.out),
            (NEGATIVE, number, _) => Number::Integer(-1 - i128::from(number)).write(&mut self.out),
            (TEXT, length, _) => self.string(length).await?,
            (major @ (ARRAY | MAP), count, _) => {
                let is_map = major == MAP;
                self.out.push(if is_map { b'{' } else { b'[' });
                let items = count.checked_mul(1 + u64::from(is_map))?;
                return Some(Some(Open { is_map, items, written: 0 }));
            }
            (TAG, tag, _) => self.packed_array(tag).await?,
            (SIMPLE, 20, 0) => self.out.extend(b"false"),
            (SIMPLE, 21, 0) => self.out.extend(b"true"),
            (SIMPLE, 22, 0) => self.out.extend(b"null"),
            (SIMPLE, bits, width) => float(bits, width)?.write(&mut self.out),
            _ => return None,
        }
        Some(None)
    }

    async fn string(&mut self, length: u64) -> Option<()> {
        self.out.push(b'"');
        for slice in self.take(length)?.chunks(SLICE_BYTES) {
            for &byte in slice {
                match byte {
                    b'"' | b'\\' => self.out.extend([b'\\', byte]),
                    ..b' ' => self.out.extend(format!("\\u{byte:04x}").as_bytes()),
                    _ => self.out.push(byte),
                }
            }
            self.step().await;
        }
        self.out.push(b'"');
        Some(())
    }

    async fn packed_array(&mut self, tag: u64) -> Option<()> {
        type Read = fn(u64, usize) -> Option<Number>;
        let unsigned: Read = |bits, _| Some(Number::Integer(bits.into()));
        let signed: Read = |bits, width| {
            let unused = 64 - 8 * width;
            Some(Number::Integer((((bits << unused) as i64) >> unused).into()))
        };
        let bfloat16: Read = |bits, _| finite(from_bfloat16((bits as u16).to_le_bytes()).into());
        // Only the little-endian tags. The last one is Redis's own.
        let (width, read): (usize, Read) = match tag {
            64 | 69..=71 => (1 << (tag & 3), unsigned),
            72 | 77..=79 => (1 << (tag & 3), signed),
            84..=86 => (2 << (tag & 3), float),
            0x1_0000 => (2, bfloat16),
            _ => return None,
        };
        let (BYTES, length, _) = self.head()? else { return None };
        let bytes = self.take(length).filter(|it| it.len().is_multiple_of(width))?;
        self.out.push(b'[');
        for (place, element) in bytes.chunks(width).enumerate() {
            self.out.extend((place > 0).then_some(b','));
            let bits = element.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
            read(bits, width)?.write(&mut self.out);
            self.step().await;
        }
        self.out.push(b']');
        Some(())
    }
}

fn float(bits: u64, width: usize) -> Option<Number> {
    finite(match width {
        2 => from_float16((bits as u16).to_le_bytes()).into(),
        4 => f32::from_bits(bits as u32).into(),
        8 => f64::from_bits(bits),
        _ => return None,
    })
}

fn finite(float: f64) -> Option<Number> {
    float.is_finite().then_some(Number::Float(float))
}
