//! Numbers as text, and as bytes that sort like them.

use raftkv_util::sorting::head_of;

/// A longer text is no number. The exact decimal form of every `f64` is shorter.
const NUMBER_BYTES_MAX: usize = 2048;
/// Redis prints a distance with so many significant digits.
const DISTANCE_DIGITS: usize = 12;

fn parse<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    let text = Some(text).filter(|it| it.len() <= NUMBER_BYTES_MAX)?;
    std::str::from_utf8(text).ok()?.parse().ok()
}

pub(super) fn parse_number(text: &[u8]) -> Option<f64> {
    parse(text).filter(|it: &f64| !it.is_nan())
}

pub(super) fn parse_count(text: &[u8]) -> Option<usize> {
    parse::<i64>(text)?.try_into().ok()
}

/// Both zeros get the same bytes.
pub(super) fn sortable(number: f64) -> [u8; 8] {
    let bits = (number + 0.0).to_bits();
    (if bits >> 63 == 0 { bits | 1 << 63 } else { !bits }).to_be_bytes()
}

/// The inverse of [`sortable`], from the first eight bytes.
pub(super) fn from_sortable(bytes: &[u8]) -> f64 {
    let bits = u64::from_be_bytes(*bytes.first_chunk().expect("the index wrote a number here"));
    f64::from_bits(if bits >> 63 == 1 { bits & !(1 << 63) } else { !bits })
}

/// As C's `%.12g`, except that an integer has all its digits.
pub(super) fn format_distance(distance: f64) -> String {
    if distance.is_nan() {
        return "-nan".to_owned();
    }
    if distance.is_infinite() || (distance.fract() == 0.0 && distance.abs() < i64::MAX as f64) {
        return format!("{:.0}", distance + 0.0);
    }
    let scientific = format!("{distance:.*e}", DISTANCE_DIGITS - 1);
    let (mantissa, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let exponent: i32 = exponent.parse().expect("an exponent is a number");
    if (-4..DISTANCE_DIGITS as i32).contains(&exponent) {
        return scientific.parse::<f64>().expect("Rust reads what it prints").to_string();
    }
    format!("{}e{exponent:+03}", mantissa.trim_end_matches('0').trim_end_matches('.'))
}

pub(super) fn put_varint(out: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
pub(super) fn take_varint(bytes: &mut &[u8]) -> usize {
    let (mut number, mut shift) = (0, 0);
    while let Some(byte) = bytes.split_off_first() {
        number |= usize::from(byte & 0x7f) << shift;
        shift += 7;
        if *byte < 0x80 {
            break;
        }
    }
    number
}

/// Up to 8 of the first `len` bytes, as a number that has their order.
#[inline]
pub(super) fn first_bytes(bytes: &[u8], len: usize) -> u64 {
    head_of(bytes) & !u64::MAX.unbounded_shr(8 * len as u32)
}
