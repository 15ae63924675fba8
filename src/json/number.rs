//! The numbers of a document, and their one spelling.

use std::cmp::Ordering;
use std::io::Write;

/// No longer text is a number. The exact value of a double has fewer digits.
pub(super) const NUMBER_BYTES_MAX: usize = 2048;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Number {
    /// Within the range of `i64` or `u64`.
    Integer(i128),
    /// Finite.
    Float(f64),
}

impl Number {
    /// `None`: it is no number, or beyond the range of a double.
    pub fn parse(text: &[u8]) -> Option<Number> {
        let text = str::from_utf8(Some(text).filter(|it| it.len() <= NUMBER_BYTES_MAX)?).ok()?;
        match text.parse().ok().and_then(Number::of_integer) {
            Some(integer) if text != "-0" => Some(integer),
            _ => Number::of_float(text.parse().ok()?),
        }
    }

    fn of_integer(integer: i128) -> Option<Number> {
        let range = i128::from(i64::MIN)..=i128::from(u64::MAX);
        range.contains(&integer).then_some(Number::Integer(integer))
    }

    fn of_float(float: f64) -> Option<Number> {
        float.is_finite().then_some(Number::Float(float))
    }

    pub fn to_f64(self) -> f64 {
        match self {
            Number::Integer(integer) => integer as f64,
            Number::Float(float) => float,
        }
    }

    /// `None`: the result is beyond the range of its kind. Two integers give an integer.
    pub fn plus(self, other: Number) -> Option<Number> {
        match (self, other) {
            (Number::Integer(one), Number::Integer(other)) => Number::of_integer(one + other),
            _ => Number::of_float(self.to_f64() + other.to_f64()),
        }
    }

    /// Like `plus`.
    pub fn times(self, other: Number) -> Option<Number> {
        match (self, other) {
            (Number::Integer(one), Number::Integer(other)) => {
                Number::of_integer(one.checked_mul(other)?)
            }
            _ => Number::of_float(self.to_f64() * other.to_f64()),
        }
    }

    /// Like `plus`, so two integers have no negative exponent. The power of floats is that of `libm`,
    /// which is alike on every CPU.
    pub fn power(self, exponent: Number) -> Option<Number> {
        match (self, exponent) {
            (Number::Integer(base), Number::Integer(exponent)) => {
                Number::of_integer(base.checked_pow(exponent.try_into().ok()?)?)
            }
            _ => Number::of_float(libm::pow(self.to_f64(), exponent.to_f64())),
        }
    }

    /// By value, so 1 equals 1.0.
    pub fn compare(self, other: Number) -> Option<Ordering> {
        match (self, other) {
            (Number::Integer(one), Number::Integer(other)) => Some(one.cmp(&other)),
            _ => self.to_f64().partial_cmp(&other.to_f64()),
        }
    }

    /// A float has the fewest digits that give the same number, and always a point or an exponent.
    pub fn write(self, out: &mut Vec<u8>) {
        let written = match self {
            Number::Integer(integer) => write!(out, "{integer}"),
            Number::Float(float) if float != 0.0 && !(1e-5..1e16).contains(&float.abs()) => {
                write!(out, "{float:e}")
            }
            Number::Float(float) if float.fract() == 0.0 => write!(out, "{float}.0"),
            Number::Float(float) => write!(out, "{float}"),
        };
        written.expect("a vector takes all bytes");
    }
}

/// Whether [`Number::write`] surely gives this valid number back as it is. A double keeps 15 digits.
pub(super) fn is_spelled_right(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    if digits.iter().all(u8::is_ascii_digit) {
        return digits.len() <= 18 && text != b"-0";
    }
    digits.len() <= 16
        && !digits.iter().any(|byte| byte.eq_ignore_ascii_case(&b'e'))
        && (!digits.ends_with(b"0") || digits.ends_with(b".0"))
        && !digits.starts_with(b"0.00000")
}
