//! A key or a value that was read from a collection.

use std::fmt;
use std::ops::Deref;

/// Enough for the longest key that a record encodes: a section, a score and 19 digits.
const SHORT_BYTES_MAX: usize = 30;
const DIGIT_PAIRS: [[u8; 2]; 100] = {
    let (mut pairs, mut number) = ([[0; 2]; 100], 0);
    while number < 100 {
        pairs[number as usize] = [b'0' + number / 10, b'0' + number % 10];
        number += 1;
    }
    pairs
};

/// Borrows from the collection if the element is stored as it is. Otherwise this is the only decoded
/// copy, so decoding takes memory only while a reader holds the element.
#[derive(Clone)]
pub enum Bytes<'a> {
    Stored(&'a [u8]),
    Short(ShortBytes),
    Long(Vec<u8>),
}

impl<'a> Bytes<'a> {
    /// Drops the first `count` bytes, or all if there are fewer.
    #[inline]
    pub(super) fn skip(mut self, count: usize) -> Self {
        let count = count.min(self.len());
        match &mut self {
            Bytes::Stored(bytes) => *bytes = &bytes[count..],
            Bytes::Short(short) => short.start += count as u8,
            Bytes::Long(bytes) => drop(bytes.drain(..count)),
        }
        self
    }

    /// For the parts that `record.rs` never encodes: the values of hashes, sets and documents, and a
    /// stream's elements other than entries. Anything else may be empty.
    #[inline]
    pub(super) fn stored(self) -> &'a [u8] {
        if let Bytes::Stored(bytes) = self { bytes } else { &[] }
    }
}

impl Default for Bytes<'_> {
    fn default() -> Self {
        Bytes::Stored(&[])
    }
}

impl<'a> From<&'a [u8]> for Bytes<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Bytes::Stored(bytes)
    }
}

impl Deref for Bytes<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Bytes::Stored(bytes) => bytes,
            Bytes::Short(short) => short,
            Bytes::Long(bytes) => bytes,
        }
    }
}

impl<T: Deref<Target = [u8]>> PartialEq<T> for Bytes<'_> {
    fn eq(&self, other: &T) -> bool {
        **self == **other
    }
}

impl fmt::Debug for Bytes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

/// A few bytes without an allocation. They are written from the back, as the digits of a number are.
#[derive(Clone)]
pub struct ShortBytes {
    bytes: [u8; SHORT_BYTES_MAX],
    start: u8,
}

impl ShortBytes {
    pub(super) const EMPTY: Self =
        ShortBytes { bytes: [0; SHORT_BYTES_MAX], start: SHORT_BYTES_MAX as u8 };

    #[inline]
    pub(super) fn decimal(mut number: u64) -> Self {
        let len = number.checked_ilog10().unwrap_or(0) as u8 + 1;
        let mut digits = ShortBytes::EMPTY;
        for place in digits.bytes.as_rchunks_mut().1.iter_mut().rev() {
            *place = DIGIT_PAIRS[(number % 100) as usize];
            number /= 100;
            if number == 0 {
                break;
            }
        }
        digits.start -= len;
        digits
    }

    #[inline]
    pub(super) fn prepend(&mut self, bytes: &[u8]) {
        self.start -= bytes.len() as u8;
        self.bytes[usize::from(self.start)..][..bytes.len()].copy_from_slice(bytes);
    }
}

impl Deref for ShortBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[usize::from(self.start)..]
    }
}
