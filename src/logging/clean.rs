//! Makes one line of one log line, and keeps it harmless for terminals.
//!
//! Names, addresses and reasons come from strangers who reach the port.

use raftkv_util::characters::is_harmful;
use std::fmt::Write;
use std::io;

/// The longest line of the log, with its end. A pipe takes this much as a whole or not at all
/// (`PIPE_BUF`).
pub const LINE_BYTES_MAX: usize = 4096;

/// The end of a line that was cut.
const CUT: &str = " ... (cut)";

/// Replaces characters that break a line, move the cursor or change the direction of text. They become
/// `\u{1b}` and so on. The three that everybody knows become `\n`, `\r` and `\t`.
pub fn clean(text: &str) -> String {
    let mut clean = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '\n' => clean.push_str("\\n"),
            '\r' => clean.push_str("\\r"),
            '\t' => clean.push_str("\\t"),
            other if is_harmful(other) => {
                // A String accepts everything.
                let _ = write!(clean, "\\u{{{:x}}}", u32::from(other));
            }
            other => clean.push(other),
        }
    }
    clean
}

/// The same for a text whose strings are quoted, with a backslash before what is special: JSON, or
/// Prometheus's format. Its own line ends stay.
pub fn clean_quoted(text: &str) -> String {
    let mut clean = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '\n' => clean.push('\n'),
            other if is_harmful(other) => {
                let _ = write!(clean, "\\\\u{{{:x}}}", u32::from(other));
            }
            other => clean.push(other),
        }
    }
    clean
}

/// The head and the text after [`clean`]. With its end, the line has at most [`LINE_BYTES_MAX`] bytes.
pub fn clean_line(head: &str, text: &str) -> String {
    let mut line = String::with_capacity(head.len() + text.len() + 1);
    line.push_str(head);
    line.push_str(&clean(text));
    if line.len() >= LINE_BYTES_MAX {
        let mut end = LINE_BYTES_MAX - 1 - CUT.len();
        while !line.is_char_boundary(end) {
            end -= 1;
        }
        line.truncate(end);
        line.push_str(CUT);
    }
    line
}

/// An error of the system without its number, which means nothing to most people.
pub fn system_error(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_strangers_say_breaks_a_line_or_moves_a_cursor() {
        for (text, expected) in [
            ("raft-0 leads term 2", "raft-0 leads term 2"),
            ("a\r\nb\tc", "a\\r\\nb\\tc"),
            ("\x1b[2J\x07\0\x7f", "\\u{1b}[2J\\u{7}\\u{0}\\u{7f}"),
            ("\u{85}\u{9b}", "\\u{85}\\u{9b}"),
            ("\u{2028}\u{2029}\u{202e}evil", "\\u{2028}\\u{2029}\\u{202e}evil"),
            ("ñandú, 北京", "ñandú, 北京"),
        ] {
            assert_eq!(clean(text), expected);
        }
    }

    #[test]
    fn quoted_text_stays_valid() {
        let text = "{\"name\":\"a\u{202e}b\\n\"}\n";
        assert_eq!(clean_quoted(text), "{\"name\":\"a\\\\u{202e}b\\n\"}\n");
    }

    #[test]
    fn a_line_is_cut_where_a_pipe_would_split_it() {
        for letter in ["x", "ñ", "北", "\n"] {
            let line = clean_line("head ", &letter.repeat(LINE_BYTES_MAX));
            assert!(line.len() < LINE_BYTES_MAX, "{} bytes", line.len());
            assert!(line.len() > LINE_BYTES_MAX - 16, "{} bytes", line.len());
            assert!(line.starts_with("head ") && line.ends_with(" ... (cut)"));
        }
        let longest = "x".repeat(LINE_BYTES_MAX - 6);
        assert_eq!(clean_line("head ", &longest), format!("head {longest}"));
    }
}
