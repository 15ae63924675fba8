//! Files that people edit, as Windows and common editors save them.

use encoding_rs::UTF_8;

/// The text, which is in UTF-8 unless a byte order mark says UTF-16, with `\n` at the ends of lines.
/// Marks also occur in the middle, where files were concatenated. Invalid bytes become U+FFFD.
pub fn plain_string(bytes: &[u8]) -> String {
    UTF_8.decode(bytes).0.replace('\u{feff}', "").replace("\r\n", "\n").replace('\r', "\n")
}

/// Like `plain_string`, but invalid bytes stay as they are, so that a file in Latin-1 cannot silently
/// set another password.
pub fn plain_text(bytes: &[u8]) -> Vec<u8> {
    match UTF_8.decode(bytes) {
        (.., false) => plain_string(bytes).into_bytes(),
        (.., true) => bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes).to_vec(),
    }
}

/// The lines of a file with secrets or a password that count, without the space around them. A word
/// after `#` is a comment, or a secret that was commented out, unless the file has no other secret.
pub fn secret_lines(text: &str) -> Vec<&str> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_to_save_a_text_gives_the_same_text() {
        let text = "zwölf\n€ 🔑\n";
        for end in ["\n", "\r\n", "\r"] {
            let plain = text.replace('\n', end);
            let marked = format!("\u{feff}{plain}");
            let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [plain.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(plain_string(bytes), text, "{bytes:?}");
                assert_eq!(plain_text(bytes), text.as_bytes(), "{bytes:?}");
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
