//! Characters that may harm a reader: in names, addresses, and whatever else strangers say.
//!
//! A line break could forge a line of the log. An escape sequence could control a terminal. Text whose
//! direction changes, or with characters that nobody sees, may look like another name.

/// Control characters, separators of lines and paragraphs, and characters that are not seen or change
/// the direction of text.
pub fn is_harmful(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{180e}' | '\u{feff}')
        || matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(letter, '\u{2060}'..='\u{206f}' | '\u{fff9}'..='\u{fffb}')
        || matches!(letter, '\u{e0000}'..='\u{e007f}')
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
