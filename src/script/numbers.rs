//! Numbers as text, digit for digit as C's `printf` and Redis write them, and texts as numbers.

use raftkv_util::resp::Digits;

/// Up to so many digits, an integer is exact in a double.
const EXACT_DIGITS_MAX: usize = 15;

/// C's cast to `long long` as x86-64 does it, which is where Redis's answers come from.
pub fn truncate(number: f64) -> i64 {
    if number < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

/// The same for `unsigned long`.
pub fn truncate_unsigned(number: f64) -> u64 {
    match number > 0.0 {
        true if number >= u64::MAX as f64 => 0,
        true => number as u64,
        false => truncate(number) as u64,
    }
}

/// What `tostring` makes of a number: `%.14g`.
pub fn lua_text(number: f64) -> String {
    if let Some(digits) = lua_digits(number) {
        return String::from_utf8_lossy(&digits).into_owned();
    }
    // In this range, `%g` has no exponent. If the fewest digits that keep the value are few enough, no
    // rounding changes them.
    if (1e-4..1e14).contains(&number.abs()) {
        let shortest = number.to_string();
        if shortest.bytes().filter(u8::is_ascii_digit).count() <= 14 {
            return shortest;
        }
    }
    rounded_text(number, 14)
}

/// The same without an allocation, if the number is a usual integer.
#[inline]
pub fn lua_digits(number: f64) -> Option<Digits> {
    let is_usual = number.abs() < 1e14 && (number as i64 as f64).to_bits() == number.to_bits();
    is_usual.then(|| Digits::signed(number as i64))
}

/// `%g` with so many significant digits.
pub fn rounded_text(number: f64, precision: usize) -> String {
    let sign = if number.is_sign_negative() { "-" } else { "" };
    format!("{sign}{}", unsigned(number, b'g', precision, false))
}

/// `%e`, `%f` or `%g` without the sign. `keeps_point` is the flag `#`.
pub fn unsigned(number: f64, style: u8, precision: usize, keeps_point: bool) -> String {
    let number = number.abs();
    if !number.is_finite() {
        return if number.is_nan() { "nan" } else { "inf" }.to_owned();
    }
    let fixed = |precision: usize| (format!("{number:.precision$}"), None);
    let scientific = |precision: usize| split_exponent(&format!("{number:.precision$e}"));
    let (mut digits, exponent) = match style {
        b'f' => fixed(precision),
        b'e' => scientific(precision),
        _ => {
            let fraction = precision.max(1) as i32 - 1;
            match scientific(fraction as usize) {
                (_, Some(exponent)) if (-4..=fraction).contains(&exponent) => {
                    fixed((fraction - exponent) as usize)
                }
                other => other,
            }
        }
    };
    match (keeps_point, digits.contains('.')) {
        (true, false) => digits.push('.'),
        (false, true) if style == b'g' => {
            digits.truncate(digits.trim_end_matches('0').trim_end_matches('.').len());
        }
        _ => {}
    }
    match exponent {
        Some(exponent) => format!("{digits}e{exponent:+03}"),
        None => digits,
    }
}

fn split_exponent(text: &str) -> (String, Option<i32>) {
    let (digits, exponent) = text.split_once('e').unwrap_or((text, ""));
    (digits.to_owned(), exponent.parse().ok())
}

/// How Redis writes a number that is the argument of a command: with the fewest digits that keep its
/// value.
pub fn put_redis_text(out: &mut Vec<u8>, number: f64) {
    if number as i64 as f64 == number && number.abs() <= (i64::MAX / 2) as f64 {
        out.extend_from_slice(&Digits::signed(number as i64));
    } else {
        out.extend_from_slice(shortest_text(number).as_bytes());
    }
}

fn shortest_text(number: f64) -> String {
    if number.is_nan() {
        return if number.is_sign_negative() { "-nan" } else { "nan" }.to_owned();
    }
    let (digits, Some(exponent)) = split_exponent(&format!("{number:e}")) else {
        return number.to_string();
    };
    let fraction = digits.split_once('.').map_or(0, |(_, fraction)| fraction.len() as i32);
    let is_plain = match exponent - fraction {
        0.. => exponent < fraction + 8,
        last_digit => last_digit > -7 || exponent.abs() < 4,
    };
    if is_plain { number.to_string() } else { format!("{digits}e{exponent:+}") }
}

/// What `strtod` reads in a text such as `12` or `1767225600.25`. `None`: only Lua knows.
pub fn plain_decimal(text: &[u8]) -> Option<f64> {
    if (1..=EXACT_DIGITS_MAX).contains(&text.len()) && text.iter().all(u8::is_ascii_digit) {
        return Some(text.iter().fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0')) as f64);
    }
    let is_plain = text.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-'));
    str::from_utf8(text).ok().filter(|_| is_plain)?.parse().ok()
}

/// What `strtoul` reads in a text that has only blanks besides the number.
pub fn unsigned_in_base(mut text: &[u8], base: u32) -> Option<u64> {
    while let [b' ' | b'\t'..=b'\r', rest @ ..] | [rest @ .., b' ' | b'\t'..=b'\r'] = text {
        text = rest;
    }
    let (is_negative, digits) = match text {
        [sign @ (b'-' | b'+'), rest @ ..] => (*sign == b'-', rest),
        _ => (false, text),
    };
    let digits = match digits {
        [b'0', b'x' | b'X', rest @ ..] if base == 16 => rest,
        _ => digits,
    };
    let mut number = Some(0_u64);
    for digit in (!digits.is_empty()).then_some(digits)? {
        let digit = char::from(*digit).to_digit(base)?;
        number = number.and_then(|sum| sum.checked_mul(base.into())?.checked_add(digit.into()));
    }
    Some(number.map_or(u64::MAX, |number| if is_negative { number.wrapping_neg() } else { number }))
}
