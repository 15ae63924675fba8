//! The values in a row, and an encoding whose bytes sort like them.
//!
//! ```text
//! value: kind 1; a number: 8; a text or a list: its bytes with 255 after each 0, and then 0 0
//! ```

use crate::numbers::{format_distance, from_sortable, parse_number, sortable};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::rc::Rc;

const NULL: u8 = 1;
const NUMBER: u8 = 2;
const TEXT: u8 = 3;
const LIST: u8 = 4;
const MISSING: u8 = u8::MAX;

#[derive(Clone, Default)]
pub(super) enum Value {
    /// The key lacks the field. A reply leaves it out.
    #[default]
    Missing,
    Null,
    Number(f64),
    Text(Rc<[u8]>),
    /// The encoded elements, none of which is a list. So a list of any length is one allocation.
    List(Rc<[u8]>),
}

fn put_escaped(out: &mut Vec<u8>, kind: u8, bytes: &[u8]) {
    out.push(kind);
    for part in bytes.split(|byte| *byte == 0) {
        out.extend_from_slice(part);
        out.extend_from_slice(&[0, u8::MAX]);
    }
    *out.last_mut().expect("there is always a part") = 0;
}

fn take_escaped(bytes: &mut &[u8]) -> Rc<[u8]> {
    let mut plain = Vec::new();
    loop {
        let end = bytes.iter().position(|byte| *byte == 0).expect("an encoded text has an end");
        let (part, is_last) = (&bytes[..end], bytes[end + 1] == 0);
        *bytes = &bytes[end + 2..];
        if is_last && plain.is_empty() {
            return part.into();
        }
        plain.extend_from_slice(part);
        if is_last {
            return plain.into();
        }
        plain.push(0);
    }
}

impl Value {
    pub fn text(bytes: &[u8]) -> Value {
        Value::Text(bytes.into())
    }

    pub fn truth(holds: bool) -> Value {
        Value::Number(holds.into())
    }

    /// The bytes that it has on the heap.
    pub fn bytes(&self) -> usize {
        if let Value::Text(bytes) | Value::List(bytes) = self { bytes.len() } else { 0 }
    }

    pub fn is_absent(&self) -> bool {
        matches!(self, Value::Missing | Value::Null)
    }

    pub fn is_true(&self) -> bool {
        if let Value::Number(number) = self { *number != 0.0 } else { self.bytes() > 0 }
    }

    pub fn or_null(&self) -> &Value {
        if let Value::Missing = self { &Value::Null } else { self }
    }

    /// Also of a text that is a number.
    pub fn number(&self) -> Option<f64> {
        match self {
            Value::Number(number) => Some(*number),
            Value::Text(text) => parse_number(text),
            _ => None,
        }
    }

    /// A text, or a number as a reply has it.
    pub fn shown(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Value::Number(number) if number.is_nan() => Some(b"nan".into()),
            Value::Number(number) => Some(format_distance(*number).into_bytes().into()),
            Value::Text(text) => Some(text[..].into()),
            _ => None,
        }
    }

    /// The order of `<`, in which a text that meets a number counts as a number. `None`: there is none.
    pub fn compare(&self, other: &Value) -> Option<Ordering> {
        match (self, other) {
            (Value::Text(own), Value::Text(other)) | (Value::List(own), Value::List(other)) => {
                Some(own.cmp(other))
            }
            _ if self.is_absent() || other.is_absent() => {
                Some(other.is_absent().cmp(&self.is_absent()))
            }
            _ => self.number()?.partial_cmp(&other.number()?),
        }
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        match self {
            Value::Missing => out.push(MISSING),
            Value::Null => out.push(NULL),
            Value::Number(number) => {
                out.push(NUMBER);
                // The sign of a NaN depends on the CPU.
                out.extend(sortable(if number.is_nan() { f64::NAN } else { *number }));
            }
            Value::Text(text) => put_escaped(out, TEXT, text),
            Value::List(elements) => put_escaped(out, LIST, elements),
        }
    }

    /// Only for comparing. A missing value comes last in both directions, and so does a NaN.
    pub fn put_ordered(&self, out: &mut Vec<u8>, is_descending: bool) {
        if matches!(self, Value::Number(number) if number.is_nan()) {
            return out.push(MISSING);
        }
        let start = out.len();
        self.put(out);
        if is_descending && out[start] != MISSING {
            out[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
    }

    /// The first of some encoded values. After the last, all are missing.
    pub fn take(bytes: &mut &[u8]) -> Value {
        match bytes.split_off_first() {
            Some(&NULL) => Value::Null,
            Some(&NUMBER) => {
                Value::Number(from_sortable(bytes.split_off(..8).expect("a number has 8 bytes")))
            }
            Some(&TEXT) => Value::Text(take_escaped(bytes)),
            Some(&LIST) => Value::List(take_escaped(bytes)),
            _ => Value::Missing,
        }
    }

    /// The elements of a list. Any other value is its own element, unless it is missing.
    pub fn elements(&self) -> Elements<'_> {
        match self {
            Value::List(rest) => Elements { rest, single: None },
            Value::Missing => Elements { rest: &[], single: None },
            _ => Elements { rest: &[], single: Some(self) },
        }
    }
}

pub(super) struct Elements<'a> {
    rest: &'a [u8],
    single: Option<&'a Value>,
}

impl Iterator for Elements<'_> {
    type Item = Value;

    fn next(&mut self) -> Option<Value> {
        if self.rest.is_empty() {
            self.single.take().cloned()
        } else {
            Some(Value::take(&mut self.rest))
        }
    }
}
