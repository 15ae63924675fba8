//! Fields of protocol buffers (<https://protobuf.dev/programming-guides/encoding>), in which etcd's
//! clients speak. A message is a list of fields, each with its number.
//!
//! A reader skips fields that it does not know. Numbers that are 0 and bytes that
//! are empty are left out, as in version 3 of the language.

use crate::codec::Malformed;

/// The value of a field, as it stands in the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FieldValue<'a> {
    /// An integer, a boolean or an enum. Negative ones are in two's complement.
    Number(u64),
    /// Bytes, a text or another message.
    Bytes(&'a [u8]),
}

/// The fields of a message, in their order.
#[derive(Debug, Clone)]
pub struct Fields<'a>(&'a [u8]);

const NUMBER: u64 = 0;
const FIXED_64: u64 = 1;
const BYTES: u64 = 2;
const FIXED_32: u64 = 5;

impl<'a> Fields<'a> {
    pub fn new(message: &'a [u8]) -> Self {
        Fields(message)
    }

    /// What was not read yet.
    pub fn rest(&self) -> &'a [u8] {
        self.0
    }

    #[inline]
    fn read(&mut self) -> Result<(u64, FieldValue<'a>), Malformed> {
        let tag = self.varint()?;
        let value = match tag & 7 {
            NUMBER => FieldValue::Number(self.varint()?),
            BYTES => {
                let length = usize::try_from(self.varint()?).unwrap_or(usize::MAX);
                FieldValue::Bytes(self.take(length)?)
            }
            FIXED_64 => FieldValue::Bytes(self.take(8)?),
            FIXED_32 => FieldValue::Bytes(self.take(4)?),
            _ => return Err(Malformed("protobuf: kind of a field")),
        };
        if tag >> 3 == 0 {
            return Err(Malformed("protobuf: number of a field"));
        }
        Ok((tag >> 3, value))
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let parts = self.0.split_at_checked(length);
        let (taken, rest) = parts.ok_or(Malformed("protobuf: length of a field"))?;
        self.0 = rest;
        Ok(taken)
    }

    /// Seven bits in each byte, the lowest first. All but the last byte have their highest bit set.
    #[inline]
    fn varint(&mut self) -> Result<u64, Malformed> {
        match self.0 {
            [byte @ ..0x80, rest @ ..] => {
                self.0 = rest;
                Ok(u64::from(*byte))
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u64, Malformed> {
        let mut number = 0;
        for (at, byte) in self.0.iter().enumerate().take(10) {
            number |= u64::from(byte & 0x7f) << (7 * at);
            if byte & 0x80 == 0 {
                self.0 = &self.0[at + 1..];
                return Ok(number);
            }
        }
        Err(Malformed("protobuf: a number"))
    }
}

/// Ends after the first error.
impl<'a> Iterator for Fields<'a> {
    type Item = Result<(u64, FieldValue<'a>), Malformed>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let field = self.read();
        if field.is_err() {
            self.0 = &[];
        }
        Some(field)
    }
}

impl<'a> FieldValue<'a> {
    pub fn number(self) -> Result<u64, Malformed> {
        match self {
            FieldValue::Number(number) => Ok(number),
            FieldValue::Bytes(_) => Err(Malformed("protobuf: bytes in place of a number")),
        }
    }

    pub fn bytes(self) -> Result<&'a [u8], Malformed> {
        match self {
            FieldValue::Bytes(bytes) => Ok(bytes),
            FieldValue::Number(_) => Err(Malformed("protobuf: a number in place of bytes")),
        }
    }
}

pub fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Writes nothing if the number is 0.
pub fn put_number(out: &mut Vec<u8>, field: u64, number: u64) {
    if number != 0 {
        put_varint(out, field << 3 | NUMBER);
        put_varint(out, number);
    }
}

/// Writes nothing if there are no bytes.
pub fn put_bytes(out: &mut Vec<u8>, field: u64, bytes: &[u8]) {
    if !bytes.is_empty() {
        put_message(out, field, bytes);
    }
}

/// A message, an element of a list, or one of several alternatives: it is there even if it is empty.
pub fn put_message(out: &mut Vec<u8>, field: u64, message: &[u8]) {
    put_message_head(out, field, message.len() as u64);
    out.extend_from_slice(message);
}

/// What stands before a message of this many bytes.
pub fn put_message_head(out: &mut Vec<u8>, field: u64, bytes: u64) {
    put_varint(out, field << 3 | BYTES);
    put_varint(out, bytes);
}

fn varint_bytes(number: u64) -> u64 {
    u64::from((number | 1).ilog2() / 7 + 1)
}

/// The length of what [`put_number`] writes for a field below 16.
pub fn number_bytes(number: u64) -> u64 {
    if number == 0 { 0 } else { 1 + varint_bytes(number) }
}

/// The same for [`put_message`] and a message of this many bytes.
pub fn message_bytes(bytes: u64) -> u64 {
    1 + varint_bytes(bytes) + bytes
}

/// For a field that is a number or a message: its number, the length of its head, and how many bytes
/// follow that. A number is all head. `None`: the head is not complete.
pub fn field_head(bytes: &[u8]) -> Option<(u64, usize, u64)> {
    let mut fields = Fields(bytes);
    let (tag, number) = (fields.varint().ok()?, fields.varint().ok()?);
    Some((tag >> 3, bytes.len() - fields.0.len(), if tag & 7 == BYTES { number } else { 0 }))
}

/// Like [`put_message`], but `put` writes the message in place. Its length takes four bytes, whatever it
/// is. Every reader accepts that. The message must be shorter than 256 MiB.
pub fn put_nested<T>(out: &mut Vec<u8>, field: u64, put: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    put_varint(out, field << 3 | BYTES);
    let length_at = out.len();
    out.extend([0; NESTED_LENGTH_BYTES]);
    let result = put(out);
    let length = out.len() - length_at - NESTED_LENGTH_BYTES;
    assert!(length < 1 << (7 * NESTED_LENGTH_BYTES), "the limits of answers are far below");
    for at in 0..NESTED_LENGTH_BYTES {
        let is_last = at + 1 == NESTED_LENGTH_BYTES;
        out[length_at + at] = (length >> (7 * at)) as u8 & 0x7f | if is_last { 0 } else { 0x80 };
    }
    result
}

const NESTED_LENGTH_BYTES: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_examples_of_the_specification() {
        let mut out = Vec::new();
        put_number(&mut out, 1, 150);
        put_bytes(&mut out, 2, b"testing");
        put_message(&mut out, 3, &[0x08, 0x96, 0x01]);
        put_number(&mut out, 4, -2_i64 as u64);
        assert_eq!(&out[..3], [0x08, 0x96, 0x01]);
        assert_eq!(&out[3..12], b"\x12\x07testing");
        assert_eq!(out[12..17], [0x1a, 3, 0x08, 0x96, 0x01]);
        assert_eq!(&out[17..], b"\x20\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01");
        let fields: Result<Vec<_>, _> = Fields::new(&out).collect();
        let wanted = vec![
            (1, FieldValue::Number(150)),
            (2, FieldValue::Bytes(b"testing")),
            (3, FieldValue::Bytes(&[0x08, 0x96, 0x01])),
            (4, FieldValue::Number(-2_i64 as u64)),
        ];
        assert_eq!(fields, Ok(wanted));
    }

    #[test]
    fn a_message_that_is_written_in_place_reads_as_any_other() {
        for length in [0, 1, 127, 128, 70_000, 3_000_000] {
            let (mut out, message) = (Vec::new(), vec![7; length]);
            put_nested(&mut out, 3, |out| out.extend_from_slice(&message));
            put_number(&mut out, 4, 5);
            let fields: Result<Vec<_>, _> = Fields::new(&out).collect();
            let wanted = vec![(3, FieldValue::Bytes(&message)), (4, FieldValue::Number(5))];
            assert_eq!(fields, Ok(wanted));
        }
    }

    #[test]
    fn what_is_no_message_ends_with_an_error() {
        for bytes in [&b"\x08"[..], b"\x12\x05ab", b"\x0b", b"\x00\x01", &[0x08; 1], &[0xff; 11]] {
            assert!(Fields::new(bytes).any(|field| field.is_err()), "{bytes:?}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_end(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            prop_assert!(Fields::new(&bytes).count() <= bytes.len());
        }

        #[test]
        fn numbers_survive(number in any::<u64>()) {
            let mut out = Vec::new();
            put_varint(&mut out, number);
            prop_assert_eq!(Fields(&out).varint(), Ok(number));
        }
    }
}
