//! Decimal integers in values and arguments.

/// Length of the longest integer, `i64::MIN`, in bytes.
pub(crate) const INTEGER_BYTES_MAX: usize = 20;

/// Parses a decimal 64-bit integer as Redis does: no plus sign, no leading zeros or blanks, no `-0`.
#[inline]
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let is_negative = digits.len() < text.len();
    match digits {
        [b'0'] => return (!is_negative).then_some(0),
        [b'1'..=b'9', ..] => {}
        _ => return None,
    }
    // There is one more negative number than positive ones, so this counts downwards. In a long text it
    // stops as soon as the number is out of range.
    let negative = digits.iter().try_fold(0_i64, |number, digit| {
        let digit = digit.is_ascii_digit().then(|| i64::from(digit - b'0'))?;
        number.checked_mul(10)?.checked_sub(digit)
    })?;
    if is_negative { Some(negative) } else { negative.checked_neg() }
}
