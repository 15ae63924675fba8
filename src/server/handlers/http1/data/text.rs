//! Bytes in queries, and bytes as text that is safe to show.

use super::Refusal;
use percent_encoding::percent_decode_str;
use raftkv_util::base64;
use raftkv_util::characters::{Escape, escaped, is_harmful};

/// What follows the question mark of a request.
pub struct Query<'a>(pub &'a str);

impl Query<'_> {
    fn raw(&self, name: &str) -> Option<&str> {
        self.0.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    /// A parameter with `%xx` for any byte. A plus sign stays one.
    pub fn bytes(&self, name: &'static str) -> Result<Option<Vec<u8>>, Refusal> {
        self.raw(name).map(|raw| percent_decoded(raw).ok_or(Refusal::Invalid(name))).transpose()
    }

    /// A parameter in base64, in which the longest key fits into the head of a request.
    pub fn base64(&self, name: &'static str) -> Result<Option<Vec<u8>>, Refusal> {
        let decode = |text: Vec<u8>| base64::decode(&text).ok_or(Refusal::Invalid(name));
        self.bytes(name)?.map(decode).transpose()
    }

    pub fn number(&self, name: &'static str) -> Result<Option<u64>, Refusal> {
        self.raw(name).map(|raw| raw.parse().map_err(|_| Refusal::Invalid(name))).transpose()
    }
}

/// `None` if a percent sign lacks its two digits.
fn percent_decoded(text: &str) -> Option<Vec<u8>> {
    let bytes: Vec<u8> = percent_decode_str(text).collect();
    (bytes.len() + 2 * text.matches('%').count() == text.len()).then_some(bytes)
}

/// Bytes as one line. What is not UTF-8, is invisible, or changes the direction of text becomes `\xNN`,
/// and a backslash is doubled. So different keys never have the same text.
pub fn line(bytes: &[u8]) -> String {
    harmless(bytes, &[])
}

/// The same, but line ends and tabs stay.
pub fn lines(bytes: &[u8]) -> String {
    harmless(bytes, &['\n', '\t'])
}

fn harmless(bytes: &[u8], kept: &[char]) -> String {
    let is_escaped = |letter| is_harmful(letter) && !kept.contains(&letter);
    escaped(bytes, |letter| if is_escaped(letter) { Escape::Bytes } else { Escape::None })
}

/// At most the first `bytes_max` bytes, without half a character at the end.
pub fn beginning(bytes: &[u8], bytes_max: usize) -> &[u8] {
    let is_inside_character = |at: &usize| bytes.get(*at).is_some_and(|byte| byte & 0xc0 == 0x80);
    let end = bytes_max.min(bytes.len());
    let border = (end.saturating_sub(3)..=end).rev().find(|at| !is_inside_character(at));
    &bytes[..border.unwrap_or(end)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_become_unambiguous_text() {
        assert_eq!(line(b"a\xff\0\\x00\n"), r"a\xff\x00\\x00\x0a");
        assert_eq!(lines("ñ\u{202e}\n\t\r".as_bytes()), "ñ\\xe2\\x80\\xae\n\t\\x0d");
    }

    #[test]
    fn text_is_cut_between_characters_and_other_bytes_anywhere() {
        assert_eq!(beginning("a北京".as_bytes(), 6), "a北".as_bytes());
        assert_eq!(beginning(&[0x80; 9], 5), [0x80; 5]);
        assert_eq!(beginning(b"ab", 5), b"ab");
    }

    #[test]
    fn a_percent_sign_needs_two_digits() {
        assert_eq!(percent_decoded("a%2Fb+%ff"), Some(b"a/b+\xff".to_vec()));
        ["%", "%4", "%zz", "%+1"].iter().for_each(|text| assert_eq!(percent_decoded(text), None));
    }
}
