//! Files that people edit, as Windows and common editors save them.

use std::borrow::Cow;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// The text in UTF-8, without byte order marks, and with `\n` at the ends of lines. Marks also occur in
/// the middle, where files were concatenated. Bytes that are neither UTF-8 nor UTF-16 stay as they are,
/// apart from a mark at their start.
pub(crate) fn plain_text(bytes: &[u8]) -> Cow<'_, [u8]> {
    let text = match from_utf16(bytes) {
        Some(text) => Cow::Owned(text),
        None => match std::str::from_utf8(bytes) {
            Ok(text) => Cow::Borrowed(text),
            Err(_) => return bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes).into(),
        },
    };
    text.replace(BYTE_ORDER_MARK, "").replace("\r\n", "\n").replace('\r', "\n").into_bytes().into()
}

/// Like `plain_text`, but as a string. Invalid bytes become U+FFFD.
pub(crate) fn plain_string(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&plain_text(bytes)).into_owned()
}

/// The lines of a file with secrets or a password that count, without the space around them. A word
/// after `#` is a comment, or a secret that was commented out, unless the file has no other secret.
pub(crate) fn secret_lines(text: &str) -> Vec<&str> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !is_comment(line));
    let (marked, unmarked): (Vec<_>, Vec<_>) = lines.partition(|line| line.starts_with('#'));
    if unmarked.is_empty() { marked } else { unmarked }
}

/// Whether a line is clearly no secret: a ruler, a boundary as in PEM, or a comment sign and then words
/// or a ruler. A generated secret may begin with such a sign too, but it has no spaces.
fn is_comment(line: &str) -> bool {
    let is_ruler = line.chars().all(|it| "-=_*~+ ".contains(it));
    let is_boundary = line.starts_with("---") && line.ends_with("---") && line.contains(' ');
    let has_sign = ["#", ";", "//"].iter().any(|sign| line.starts_with(sign));
    let is_text = line.contains(char::is_whitespace) || !line.contains(char::is_alphanumeric);
    is_ruler || is_boundary || (has_sign && is_text)
}

/// PowerShell's `>` writes UTF-16 with a mark. Without one, ASCII in UTF-16 shows by its zero bytes.
fn from_utf16(bytes: &[u8]) -> Option<String> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return None };
    let unit = match pairs.first()? {
        [0xff, 0xfe] => u16::from_le_bytes,
        [0xfe, 0xff] => u16::from_be_bytes,
        _ if pairs.iter().all(|[_, high]| *high == 0) => u16::from_le_bytes,
        _ if pairs.iter().all(|[high, _]| *high == 0) => u16::from_be_bytes,
        _ => return None,
    };
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_to_save_a_text_gives_the_same_text() {
        for (mark, text) in [("", "one\ntwo\n"), ("\u{feff}", "zwölf\n€ 🔑\n")] {
            for end in ["\n", "\r\n", "\r"] {
                let saved = format!("{mark}{}", text.replace('\n', end));
                let little: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
                let big: Vec<u8> = saved.encode_utf16().flat_map(u16::to_be_bytes).collect();
                for bytes in [saved.as_bytes(), &little, &big] {
                    assert_eq!(plain_string(bytes), text, "{bytes:?}");
                }
            }
        }
        assert_eq!(plain_string("\u{feff}a\n\u{feff}b".as_bytes()), "a\nb");
    }

    #[test]
    fn what_is_no_text_stays_as_it_is() {
        for bytes in [&b""[..], b"\xff\r\n", b"\xff\xfe\r", b"\xff\xfe\x00\xd8"] {
            assert_eq!(plain_text(bytes), bytes);
        }
    }
}
