//! Characters that may harm a reader: in names, addresses, and whatever else strangers say.
//!
//! A line break could forge a line of the log. An escape sequence could control a terminal. Text whose
//! direction changes, or with characters that nobody sees, may look like another name.

use std::fmt::Write;

/// Control characters, separators of lines and paragraphs, and characters that are not seen or change
/// the direction of text.
pub fn is_harmful(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{180e}' | '\u{feff}')
        || matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(letter, '\u{2060}'..='\u{206f}' | '\u{fff9}'..='\u{fffb}')
        || matches!(letter, '\u{e0000}'..='\u{e007f}')
}

/// How [`escaped`] writes a character.
#[derive(Clone, Copy)]
pub enum Escape {
    None,
    /// `\xNN` for each of its bytes.
    Bytes,
    /// As in Rust: `\n`, `\r`, `\t` or `\u{1b}`.
    Rust,
}

/// Text from which the bytes can be restored. A backslash is doubled, and a byte that is not UTF-8
/// becomes `\xNN`. `escape_of` decides about the other characters.
pub fn escaped(bytes: &[u8], escape_of: impl Fn(char) -> Escape) -> String {
    fn put_hex(text: &mut String, bytes: &[u8]) {
        for byte in bytes {
            write!(text, "\\x{byte:02x}").expect("a String takes everything");
        }
    }
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match if letter == '\\' { Escape::Rust } else { escape_of(letter) } {
                Escape::None => text.push(letter),
                Escape::Bytes => put_hex(&mut text, letter.encode_utf8(&mut [0; 4]).as_bytes()),
                Escape::Rust => text.extend(letter.escape_default()),
            }
        }
        put_hex(&mut text, chunk.invalid());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_in_any_language_is_harmless_and_what_hides_or_turns_it_is_not() {
        assert!(!"raft-0, ñandú, 北京, שלום, नमस्ते 🙂 a b\u{a0}c".contains(is_harmful));
        for letter in
            "\0\n\x1b\x7f\u{85}\u{9b}\u{61c}\u{200b}\u{200e}\u{200f}\u{2028}\u{2029}".chars()
        {
            assert!(is_harmful(letter), "{letter:?}");
        }
        for letter in ('\u{202a}'..='\u{202e}').chain('\u{2066}'..='\u{2069}').chain(['\u{feff}']) {
            assert!(is_harmful(letter), "{letter:?}");
        }
    }
}
