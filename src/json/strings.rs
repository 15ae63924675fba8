//! The escapes in strings, and their one spelling.

use std::cmp::Ordering;

/// Appends one character. Only what JSON forbids is escaped, as briefly as possible.
pub(super) fn put_escaped(out: &mut Vec<u8>, character: char) {
    match character {
        '"' => out.extend_from_slice(b"\\\""),
        '\\' => out.extend_from_slice(b"\\\\"),
        '\u{8}' => out.extend_from_slice(b"\\b"),
        '\u{c}' => out.extend_from_slice(b"\\f"),
        '\n' => out.extend_from_slice(b"\\n"),
        '\r' => out.extend_from_slice(b"\\r"),
        '\t' => out.extend_from_slice(b"\\t"),
        ..' ' => out.extend_from_slice(format!("\\u{:04x}", u32::from(character)).as_bytes()),
        _ => out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
    }
}

/// The compact text of a string.
pub fn quoted(string: &str) -> Vec<u8> {
    let mut out = vec![b'"'];
    for character in string.chars() {
        put_escaped(&mut out, character);
    }
    out.push(b'"');
    out
}

/// The character for the escape at the start of `text`, and the length of that escape.
pub(super) fn read_escape(text: &[u8]) -> Option<(char, usize)> {
    let character = match text.get(1)? {
        byte @ (b'"' | b'\\' | b'/') => char::from(*byte),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let first = code_unit(text)?;
            if let Some(character) = char::from_u32(first.into()) {
                return Some((character, 6));
            }
            let pair = [first, code_unit(&text[6..])?];
            return Some((char::decode_utf16(pair).next()?.ok()?, 12));
        }
    };
    Some((character, 2))
}

fn code_unit(text: &[u8]) -> Option<u16> {
    let mut digits = text.strip_prefix(b"\\u")?.get(..4)?.iter();
    digits.try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
}

/// Decodes about `bytes` bytes from the front of what stands between the quotes of a string.
pub(super) fn unescape_some(rest: &mut &[u8], bytes: usize, out: &mut Vec<u8>) {
    let left = rest.len().saturating_sub(bytes);
    while rest.len() > left {
        let part = &rest[..rest.len() - left];
        let mut length = part.iter().position(|byte| *byte == b'\\').unwrap_or(part.len());
        out.extend_from_slice(&part[..length]);
        if length < part.len() {
            let (character, escape_bytes) = read_escape(&rest[length..]).unwrap_or(('\\', 1));
            out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            length += escape_bytes;
        }
        *rest = &rest[length..];
    }
}

/// The order by UTF-8 of what stands between the quotes of two strings. Only the place of their first
/// difference is decoded, so this is as fast as a comparison of bytes.
pub fn order_of_escaped(left: &[u8], right: &[u8]) -> Ordering {
    const BLOCK_BYTES: usize = 256;
    const ESCAPE_BYTES_MAX: usize = "\\u0000".len();
    let blocks = left.as_chunks::<BLOCK_BYTES>().0.iter().zip(right.as_chunks::<BLOCK_BYTES>().0);
    let mut common = BLOCK_BYTES * blocks.take_while(|(a, b)| a == b).count();
    common += left[common..].iter().zip(&right[common..]).take_while(|(a, b)| a == b).count();
    // The difference may lie within an escape. The last of an odd number of backslashes begins one.
    let mut near = common.saturating_sub(ESCAPE_BYTES_MAX)..common;
    let start = near
        .rfind(|at| left[*at] == b'\\')
        .filter(|at| left[..=*at].iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1);
    let [left, right] = [left, right].map(|text| {
        let mut decoded = Vec::new();
        unescape_some(&mut &text[start.unwrap_or(common)..], 2 * ESCAPE_BYTES_MAX, &mut decoded);
        decoded
    });
    left.cmp(&right)
}

/// How many bytes at the start of `text` are no quote, no backslash and no control character.
#[inline]
pub(super) fn plain_bytes(text: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 0xff;
    let (words, rest) = text.as_chunks::<8>();
    for (number, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        // The lowest byte that is below `limit` gets its top bit set, and no byte before it does.
        let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES << 7);
        let found = below(word, 0x20)
            | below(word ^ (ONES * u64::from(b'"')), 1)
            | below(word ^ (ONES * u64::from(b'\\')), 1);
        if found != 0 {
            return 8 * number + found.trailing_zeros() as usize / 8;
        }
    }
    let is_plain = |byte: &&u8| !matches!(byte, b'"' | b'\\' | ..0x20);
    8 * words.len() + rest.iter().take_while(is_plain).count()
}

/// Tells the bytes of strings from the others, in a text that is passed byte by byte.
#[derive(Default)]
pub(super) struct StringTracker {
    is_inside: bool,
    is_escaped: bool,
}

impl StringTracker {
    /// Whether the next byte belongs to a string, which includes its quotes.
    pub fn covers(&mut self, byte: u8) -> bool {
        let was_inside = self.is_inside;
        self.is_inside ^= byte == b'"' && !self.is_escaped;
        self.is_escaped = was_inside && byte == b'\\' && !self.is_escaped;
        was_inside || self.is_inside
    }
}
