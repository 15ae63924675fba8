//! Writes replies in RESP, the protocol of Redis.

pub const CRLF: &[u8] = b"\r\n";
/// Digits of the largest count.
const COUNT_DIGITS_MAX: usize = u64::MAX.ilog10() as usize + 1;
/// The longest `$N` line that is written, in bytes, with its end.
const BULK_HEAD_BYTES_MAX: usize = 1 + COUNT_DIGITS_MAX + CRLF.len();

/// `text` must not have a line end.
pub fn put_simple(out: &mut Vec<u8>, text: &str) {
    put_line(out, b'+', text);
}

/// `text` begins with the code, such as `ERR`. Line ends in it become spaces.
pub fn put_error(out: &mut Vec<u8>, text: &str) {
    put_line(out, b'-', text);
}

/// A reply of its own.
pub fn error_reply(error: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    put_error(&mut reply, error);
    reply
}

/// Whether a reply is an error.
pub fn is_error(reply: &[u8]) -> bool {
    reply.first() == Some(&b'-')
}

pub fn put_integer(out: &mut Vec<u8>, value: i64) {
    out.reserve(BULK_HEAD_BYTES_MAX);
    out.push(b':');
    if value < 0 {
        out.push(b'-');
    }
    put_digits(out, value.unsigned_abs());
}

pub fn put_bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    out.reserve(BULK_HEAD_BYTES_MAX + bytes.len() + CRLF.len());
    put_count(out, b'$', bytes.len());
    out.extend_from_slice(bytes);
    out.extend_from_slice(CRLF);
}

/// The version of RESP on a connection. `HELLO` changes it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Version {
    #[default]
    Resp2,
    Resp3,
}

/// No such value.
pub fn put_null(out: &mut Vec<u8>, version: Version) {
    out.extend_from_slice(match version {
        Version::Resp2 => b"$-1\r\n",
        Version::Resp3 => b"_\r\n",
    });
}

/// The beginning of a map. Its keys and values follow in turn.
pub fn put_map(out: &mut Vec<u8>, version: Version, pairs: usize) {
    match version {
        Version::Resp2 => put_array(out, 2 * pairs),
        Version::Resp3 => put_count(out, b'%', pairs),
    }
}

/// A finite number with a fraction, which is a string in RESP2.
pub fn put_fraction(out: &mut Vec<u8>, version: Version, number: f64) {
    match version {
        Version::Resp2 => put_bulk(out, number.to_string().as_bytes()),
        Version::Resp3 => put_line(out, b',', &number.to_string()),
    }
}

/// A text for people.
pub fn put_text(out: &mut Vec<u8>, version: Version, text: &str) {
    match version {
        Version::Resp2 => put_bulk(out, text.as_bytes()),
        Version::Resp3 => {
            const FORMAT: &str = "txt:";
            put_count(out, b'=', FORMAT.len() + text.len());
            out.extend_from_slice(FORMAT.as_bytes());
            out.extend_from_slice(text.as_bytes());
            out.extend_from_slice(CRLF);
        }
    }
}

/// The beginning of an array. Its elements follow.
pub fn put_array(out: &mut Vec<u8>, elements: usize) {
    put_count(out, b'*', elements);
}

/// The beginning of a set, which is an array in RESP2. Its elements follow.
pub fn put_set(out: &mut Vec<u8>, version: Version, elements: usize) {
    match version {
        Version::Resp2 => put_array(out, elements),
        Version::Resp3 => put_count(out, b'~', elements),
    }
}

/// Lines of help.
pub fn put_lines(out: &mut Vec<u8>, lines: &[&str]) {
    put_array(out, lines.len());
    lines.iter().for_each(|line| put_simple(out, line));
}

/// The beginning of a message that the client did not ask for. It is a push in RESP3, and an array in
/// RESP2.
pub fn put_push(out: &mut Vec<u8>, version: Version, elements: usize) {
    match version {
        Version::Resp2 => put_array(out, elements),
        Version::Resp3 => put_count(out, b'>', elements),
    }
}

fn put_count(out: &mut Vec<u8>, kind: u8, count: usize) {
    out.push(kind);
    put_digits(out, count as u64);
}

/// A number in decimal. Every value that a client reads has a count, so this avoids an allocation.
pub struct Digits {
    bytes: [u8; COUNT_DIGITS_MAX],
    start: usize,
}

impl Digits {
    #[inline]
    pub fn of(mut number: u64) -> Self {
        let mut digits = Digits { bytes: [0; COUNT_DIGITS_MAX], start: COUNT_DIGITS_MAX };
        loop {
            digits.start -= 1;
            digits.bytes[digits.start] = b'0' + (number % 10) as u8;
            number /= 10;
            if number == 0 {
                return digits;
            }
        }
    }

    #[inline]
    pub fn signed(number: i64) -> Self {
        let mut digits = Digits::of(number.unsigned_abs());
        if number < 0 {
            digits.start -= 1;
            digits.bytes[digits.start] = b'-';
        }
        digits
    }
}

impl std::ops::Deref for Digits {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

/// Ends the line.
#[inline]
fn put_digits(out: &mut Vec<u8>, number: u64) {
    if number < 10 {
        return out.extend_from_slice(&[b'0' + number as u8, b'\r', b'\n']);
    }
    out.extend_from_slice(&Digits::of(number));
    out.extend_from_slice(CRLF);
}

fn put_line(out: &mut Vec<u8>, kind: u8, text: &str) {
    out.push(kind);
    out.extend(text.bytes().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }));
    out.extend_from_slice(CRLF);
}
