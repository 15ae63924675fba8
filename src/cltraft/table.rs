//! Text in columns. It may include text from servers.

use raftkv_util::characters::is_harmful;
use std::fmt::Write;

/// Shown if a server did not say something.
pub const MISSING: &str = "-";
/// Longer cells are cut, so that no server can flood the terminal.
const CELL_CHARS_MAX: usize = 160;
/// The same for a whole line.
const LINE_CHARS_MAX: usize = 600;

/// One line for each row, with aligned columns.
pub fn aligned(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let mut widths = vec![0; columns];
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut text = String::new();
    for row in rows {
        let mut line = String::new();
        for (width, cell) in widths.iter().zip(row) {
            write!(line, "{cell:<width$}  ").expect("a String takes everything");
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Makes text from a server safe to print: one line without harmful characters, and not too long.
pub fn cell(text: &str) -> String {
    bounded(text, CELL_CHARS_MAX)
}

/// The same for a sentence with a line of its own.
pub fn line(text: &str) -> String {
    bounded(text, LINE_CHARS_MAX)
}

fn bounded(text: &str, chars_max: usize) -> String {
    let clean: String = text.chars().map(|c| if is_harmful(c) { ' ' } else { c }).collect();
    if clean.chars().count() <= chars_max {
        return clean;
    }
    clean.chars().take(chars_max - 3).chain("...".chars()).collect()
}
