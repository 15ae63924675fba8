//! `string.format`. Lua's own can build megabytes in one call that nothing interrupts.

use super::native::{BUILT_CAPACITY_BYTES, Call};
use super::numbers::{truncate, truncate_unsigned, unsigned};
use super::stack::Result;

const FLAGS: &[u8] = b"-+ #0";
/// Lua copies a string of this length as it is. A shorter one goes through C, and ends at a zero byte.
const LONG_STRING: usize = 100;
/// Formatting a number counts as so much work.
const NUMBER_WORK: usize = 256;

/// What stands between `%` and the letter.
struct Directive<'a> {
    flags: &'a [u8],
    width: usize,
    precision: Option<usize>,
}

pub fn format(call: &Call<'_>) -> Result<()> {
    let template = call.text(1)?;
    let (mut rest, mut out, mut place) =
        (&template[..], Vec::with_capacity(BUILT_CAPACITY_BYTES), 1);
    while let Some(percent) = memchr::memchr(b'%', rest) {
        call.append(&mut out, &rest[..percent])?;
        rest = &rest[percent + 1..];
        if let Some(after) = rest.strip_prefix(b"%") {
            call.append(&mut out, b"%")?;
            rest = after;
            continue;
        }
        place += 1;
        if place > call.count() {
            return Err(call.bad_argument(place, "no value"));
        }
        let directive = Directive::take(&mut rest).map_err(|why| call.error(why))?;
        let letter = rest.split_off_first().copied();
        put_item(call, place, &directive, letter, &mut out)?;
    }
    call.append(&mut out, rest)?;
    call.push_string(&out)
}

fn put_item(
    call: &Call<'_>,
    place: usize,
    directive: &Directive<'_>,
    letter: Option<u8>,
    out: &mut Vec<u8>,
) -> Result<()> {
    call.spend(NUMBER_WORK)?;
    let item = match letter {
        Some(b'q') => return put_quoted(call, &call.text(place)?, out),
        Some(b's') => {
            let text = call.text(place)?;
            if directive.precision.is_none() && text.len() >= LONG_STRING {
                return call.append(out, &text);
            }
            let shown =
                before_zero(&text[..text.len().min(directive.precision.unwrap_or(LONG_STRING))]);
            if shown.len() >= directive.width {
                return call.append(out, shown);
            }
            directive.pad("", shown, false)
        }
        Some(b'c') => directive.pad("", &[call.int(place)? as u8], false),
        Some(letter @ (b'd' | b'i' | b'o' | b'u' | b'x' | b'X')) => {
            directive.integer(call.number(place)?, letter)
        }
        Some(letter @ (b'e' | b'E' | b'f' | b'g' | b'G')) => {
            directive.float(call.number(place)?, letter)
        }
        other => {
            let letter = String::from_utf8_lossy(other.as_slice());
            return Err(call.error(format!("invalid option '%{letter}' to 'format'")));
        }
    };
    call.append(out, before_zero(&item))
}

/// What C sees of a string.
pub fn before_zero(bytes: &[u8]) -> &[u8] {
    &bytes[..memchr::memchr(0, bytes).unwrap_or(bytes.len())]
}

fn put_quoted(call: &Call<'_>, text: &[u8], out: &mut Vec<u8>) -> Result<()> {
    call.append(out, b"\"")?;
    for byte in text {
        match byte {
            b'"' | b'\\' | b'\n' => call.append(out, &[b'\\', *byte])?,
            b'\r' => call.append(out, b"\\r")?,
            0 => call.append(out, b"\\000")?,
            _ => call.append(out, &[*byte])?,
        }
    }
    call.append(out, b"\"")
}

impl<'a> Directive<'a> {
    fn take(rest: &mut &'a [u8]) -> std::result::Result<Self, &'static str> {
        let count = rest.iter().take(FLAGS.len() + 1).take_while(|b| FLAGS.contains(b)).count();
        if count > FLAGS.len() {
            return Err("invalid format (repeated flags)");
        }
        let flags;
        (flags, *rest) = rest.split_at(count);
        let width = take_two_digits(rest);
        let precision = rest.strip_prefix(b".").map(|after| {
            *rest = after;
            take_two_digits(rest)
        });
        match rest.first() {
            Some(b'0'..=b'9') => Err("invalid format (width or precision too long)"),
            _ => Ok(Directive { flags, width, precision }),
        }
    }

    fn has(&self, flag: u8) -> bool {
        self.flags.contains(&flag)
    }

    fn sign(&self, is_negative: bool) -> &'static str {
        match (is_negative, self.has(b'+'), self.has(b' ')) {
            (true, _, _) => "-",
            (_, true, _) => "+",
            (_, _, true) => " ",
            _ => "",
        }
    }

    fn integer(&self, number: f64, letter: u8) -> Vec<u8> {
        let (signed, bits) = (truncate(number), truncate_unsigned(number));
        let is_marked = self.has(b'#') && bits != 0;
        let (prefix, mut digits) = match letter {
            b'u' => ("", bits.to_string()),
            b'o' => ("", format!("{bits:o}")),
            b'x' => (if is_marked { "0x" } else { "" }, format!("{bits:x}")),
            b'X' => (if is_marked { "0X" } else { "" }, format!("{bits:X}")),
            _ => (self.sign(signed < 0), signed.unsigned_abs().to_string()),
        };
        if let Some(precision) = self.precision {
            digits = format!("{:0>precision$}", digits.trim_start_matches('0'));
        }
        if letter == b'o' && self.has(b'#') && !digits.starts_with('0') {
            digits.insert(0, '0');
        }
        self.pad(prefix, digits.as_bytes(), self.precision.is_none())
    }

    fn float(&self, number: f64, letter: u8) -> Vec<u8> {
        let (style, precision) = (letter.to_ascii_lowercase(), self.precision.unwrap_or(6));
        let mut digits = unsigned(number, style, precision, self.has(b'#'));
        if letter.is_ascii_uppercase() {
            digits.make_ascii_uppercase();
        }
        self.pad(self.sign(number.is_sign_negative()), digits.as_bytes(), number.is_finite())
    }

    fn pad(&self, prefix: &str, body: &[u8], takes_zeros: bool) -> Vec<u8> {
        if self.width == 0 {
            return [prefix.as_bytes(), body].concat();
        }
        let (prefix, gap) =
            (prefix.as_bytes(), self.width.saturating_sub(prefix.len() + body.len()));
        match (self.has(b'-'), self.has(b'0') && takes_zeros) {
            (true, _) => [prefix, body, &b" ".repeat(gap)].concat(),
            (_, true) => [prefix, &b"0".repeat(gap), body].concat(),
            _ => [&b" ".repeat(gap), prefix, body].concat(),
        }
    }
}

fn take_two_digits(rest: &mut &[u8]) -> usize {
    let digits;
    (digits, *rest) = rest.split_at(rest.iter().take(2).take_while(|b| b.is_ascii_digit()).count());
    digits.iter().fold(0, |sum, digit| sum * 10 + usize::from(digit - b'0'))
}
