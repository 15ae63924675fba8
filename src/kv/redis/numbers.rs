//! Numbers in arguments and replies, as Redis reads and writes them.

use super::args::integer;
use crate::parse_integer;
use raftkv_util::resp::{self, Digits, Version};
use rustc_apfloat::ieee::{Double, X87DoubleExtended as LongDouble};
use rustc_apfloat::{Float, Round, Status};
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

pub(super) const NOT_A_FLOAT: &str = "ERR value is not a valid float";
pub(super) const MUST_BE_POSITIVE: &str = "ERR value is out of range, must be positive";

/// As in Redis, no longer text is a number with a fraction.
const FLOAT_BYTES_MAX: usize = 5 * 1024 - 1;
/// `INCRBYFLOAT` keeps this many digits after the point.
const DECIMALS: usize = 17;

/// An integer of at least `min`. `error` is also the reply to what is no integer.
pub(super) fn integer_at_least(text: &[u8], min: i64, error: &str) -> Result<usize, String> {
    let number = parse_integer(text).filter(|number| *number >= min);
    number.map(|number| number as usize).ok_or_else(|| error.to_owned())
}

fn out_of_range(min: i64, max: i64) -> String {
    format!("ERR value is out of range, value must between {min} and {max}")
}

/// An integer whose sign can be changed.
pub(super) fn negatable(text: &[u8]) -> Result<i64, String> {
    match integer(text)? {
        i64::MIN => Err(out_of_range(-i64::MAX, i64::MAX)),
        number => Ok(number),
    }
}

pub fn database(text: &[u8]) -> Result<super::Db, String> {
    let number = i32::try_from(integer(text)?)
        .map_err(|_| out_of_range(i32::MIN.into(), i32::MAX.into()))?;
    let db = u16::try_from(number).ok().filter(|db| usize::from(*db) < super::DATABASES);
    db.ok_or_else(|| super::DB_OUT_OF_RANGE.to_owned())
}

/// A database that an entry names in its words.
pub(super) fn database_at(level: crate::FeatureLevel, text: &[u8]) -> Result<super::Db, String> {
    let db = database(text)?;
    if super::level_of_db(db) <= level { Ok(db) } else { Err(super::DB_OUT_OF_RANGE.to_owned()) }
}

/// The ranks from `first` to `last`, out of `len`. Negative numbers count from the end.
pub(super) fn ranks(first: i64, last: i64, len: usize) -> Range<usize> {
    let len = len as i64;
    let from_start = |index: i64| if index < 0 { index + len } else { index };
    let (first, last) = (from_start(first).max(0), from_start(last).min(len - 1));
    if first > last { 0..0 } else { first as usize..last as usize + 1 }
}

fn is_hexadecimal(text: &str) -> bool {
    text.trim_start_matches(['+', '-']).get(..2).is_some_and(|it| it.eq_ignore_ascii_case("0x"))
}

/// The library demands the exponent of a hexadecimal number.
fn with_exponent(text: &str) -> String {
    if text.contains(['p', 'P']) { text.to_owned() } else { format!("{text}p0") }
}

/// As C's `strtod`: a number beyond the range becomes infinity or zero.
pub(super) fn lenient_double(text: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(text).ok()?.trim_ascii_start();
    let number = match is_hexadecimal(text) {
        true => {
            let text = Some(text).filter(|text| text.len() <= FLOAT_BYTES_MAX)?;
            let parsed = Double::from_str_r(&with_exponent(text), Round::NearestTiesToEven).ok()?;
            f64::from_bits(parsed.value.to_bits() as u64)
        }
        false => text.parse().ok()?,
    };
    Some(number).filter(|number: &f64| !number.is_nan())
}

pub(super) fn parse_double(text: &[u8]) -> Option<f64> {
    // Most scores are times or counts. The conversion rounds as parsing does.
    if let Some(integer) = parse_integer(text) {
        return Some(integer as f64);
    }
    let number = lenient_double(text).filter(|_| !text[0].is_ascii_whitespace())?;
    let mantissa = text.split(|byte| b"eEpP".contains(byte)).next()?;
    let is_out_of_range = (number.is_infinite() || number == 0.0)
        && mantissa.iter().any(|byte| (b'1'..=b'9').contains(byte));
    (!is_out_of_range).then_some(number)
}

pub(super) fn double(text: &[u8]) -> Result<f64, String> {
    parse_double(text).ok_or_else(|| NOT_A_FLOAT.to_owned())
}

/// No library's generator promises the same numbers in all its versions, as replicas need them.
pub(super) fn random_below(seed: &mut u64, bound: usize) -> usize {
    *seed = xxh3_64(&seed.to_be_bytes());
    ((u128::from(*seed) * bound as u128) >> 64) as usize
}

pub(super) fn put_double(out: &mut Vec<u8>, version: Version, number: f64) {
    match as_integer(number) {
        Some(integer) => put_double_text(out, version, &Digits::signed(integer)),
        None => put_double_text(out, version, format_double(number).as_bytes()),
    }
}

pub(super) fn put_double_text(out: &mut Vec<u8>, version: Version, text: &[u8]) {
    match version {
        Version::Resp2 => resp::put_bulk(out, text),
        Version::Resp3 => [b",", text, resp::CRLF].iter().for_each(|it| out.extend_from_slice(it)),
    }
}

/// The number, if it is written without a point or an exponent.
fn as_integer(number: f64) -> Option<i64> {
    let integer = number as i64;
    (integer as f64 == number && number.abs() <= (i64::MAX / 2) as f64).then_some(integer)
}

/// The shortest text that gives the same number, with an exponent where Redis has one.
pub(super) fn format_double(number: f64) -> String {
    if number.is_infinite() {
        return if number > 0.0 { "inf" } else { "-inf" }.to_owned();
    }
    if let Some(integer) = as_integer(number) {
        return integer.to_string();
    }
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let exponent: i32 = exponent.parse().expect("an exponent is a number");
    let digits = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32;
    let is_plain = match exponent + 1 - digits {
        0.. => exponent < digits + 7,
        of_last_digit => of_last_digit > -7 || exponent.abs() < 4,
    };
    if is_plain { number.to_string() } else { format!("{mantissa}e{exponent:+}") }
}

/// The timeout of a blocking command, from seconds to milliseconds. 0: there is none.
pub(crate) fn parse_timeout(text: &[u8], now_ms: u64) -> Result<u64, String> {
    let seconds = parse_double(text).ok_or("ERR timeout is not a float or out of range")?;
    match (seconds * 1000.0).ceil() {
        ms if ms < 0.0 => Err("ERR timeout is negative".to_owned()),
        ms if ms >= (i64::MAX as u64 - now_ms.min(i64::MAX as u64)) as f64 => {
            Err("ERR timeout is out of range".to_owned())
        }
        ms => Ok(ms as u64),
    }
}

/// Redis adds with the 80 bits of x86's `long double`, which is why 0.1 and 0.2 make 0.3 there.
pub(super) fn long_double(text: &[u8]) -> Option<LongDouble> {
    let text = std::str::from_utf8(text).ok().filter(|text| text.len() <= FLOAT_BYTES_MAX)?;
    let text = match is_hexadecimal(text) {
        true => with_exponent(text),
        // The library knows fewer spellings of infinity, and more of other things.
        false => match text.parse::<f64>().ok().filter(|number| !number.is_nan())? {
            _ if text.contains(|letter: char| letter.is_ascii_digit()) => text.to_owned(),
            infinity => infinity.to_string(),
        },
    };
    let parsed = LongDouble::from_str_r(&text, Round::NearestTiesToEven).ok()?;
    let is_lost = parsed.value.is_zero() && parsed.status.contains(Status::UNDERFLOW);
    (!is_lost && !parsed.status.contains(Status::OVERFLOW)).then_some(parsed.value)
}

/// The sum of two numbers as `INCRBYFLOAT` gives it.
pub(crate) fn add_floats(one: &[u8], other: &[u8]) -> Option<String> {
    add_long_doubles(long_double(one)?, long_double(other)?).ok()
}

/// The sum without an exponent, and without zeros at the end of its fraction.
pub(super) fn add_long_doubles(one: LongDouble, other: LongDouble) -> Result<String, String> {
    let sum = (one + other).value;
    if !sum.is_finite() {
        return Err("ERR increment would produce NaN or Infinity".to_owned());
    }
    let bits = sum.abs().to_bits();
    // The number is the significand times two to the power of the exponent.
    let (significand, exponent) = (u128::from(bits as u64), (bits >> 64) as i32 - 16383 - 63);
    let text = match u32::try_from(exponent) {
        Ok(doublings) => doubled(significand, doublings),
        Err(_) => {
            let scaled =
                halved(significand * 10_u128.pow(DECIMALS as u32), exponent.unsigned_abs());
            let digits = format!("{scaled:00$}", DECIMALS + 1);
            let (whole, fraction) = digits.split_at(digits.len() - DECIMALS);
            let fraction = fraction.trim_end_matches('0');
            if fraction.is_empty() { whole.to_owned() } else { format!("{whole}.{fraction}") }
        }
    };
    Ok(if sum.is_negative() && text != "0" { format!("-{text}") } else { text })
}

/// Rounds half to even, as C's `printf` does.
fn halved(number: u128, times: u32) -> u128 {
    let Some(whole) = number.checked_shr(times) else { return 0 };
    let (rest, half) = (number - (whole << times), 1 << (times - 1));
    whole + u128::from(rest > half || (rest == half && whole % 2 == 1))
}

/// The decimal digits of a number that may have thousands of them.
fn doubled(number: u128, mut times: u32) -> String {
    const GROUP: u128 = 10_u128.pow(18);
    let mut groups = vec![number % GROUP, number / GROUP];
    while times > 0 {
        let (shift, mut carry) = (times.min(56), 0);
        for group in &mut groups {
            let shifted = (*group << shift) + carry;
            (*group, carry) = (shifted % GROUP, shifted / GROUP);
        }
        groups.push(carry);
        times -= shift;
    }
    let digits: String = groups.iter().rev().map(|group| format!("{group:018}")).collect();
    digits.trim_start_matches('0').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected texts are those of Redis.
    #[test]
    fn scores_are_written_as_redis_writes_them() {
        for text in
            ["1.5", "-3", "100000000000000000", "1e+19", "1e-7", "0.000001", "1.234e-5", "inf"]
        {
            assert_eq!(format_double(parse_double(text.as_bytes()).expect(text)), text);
        }
        for text in ["", " 1", "1 ", "nan", "1e999", "1e-999", "one"] {
            assert_eq!(parse_double(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn floats_are_added_as_redis_adds_them() {
        for (one, other, sum) in [
            ("0.1", "0.2", "0.3"),
            ("10.50", "-10.5", "0"),
            ("5.0e3", "-2.0e4", "-15000"),
            ("1e-30", "0", "0"),
            ("0x10", "1", "17"),
            ("1e25", "0", "10000000000000000000000000"),
        ] {
            let [one, other] = [one, other].map(|text| long_double(text.as_bytes()).expect(text));
            assert_eq!(add_long_doubles(one, other).as_deref(), Ok(sum));
        }
    }
}
