//! Numbers as text, digit for digit as C's `printf` and Redis write them.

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
    if number.fract() == 0.0 && number != 0.0 && number.abs() < 1e14 {
        return (number as i64).to_string();
    }
    rounded_text(number, 14)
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
pub fn redis_text(number: f64) -> String {
    if number.is_nan() {
        return if number.is_sign_negative() { "-nan" } else { "nan" }.to_owned();
    }
    if number.fract() == 0.0 && number.abs() <= (i64::MAX / 2) as f64 {
        return (number as i64).to_string();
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
