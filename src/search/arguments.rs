//! A cursor over the words of `FT.CREATE` or `FT.SEARCH`, and the errors that both commands share.

use super::numbers::{parse_count, parse_number};
use super::text::Language;

/// The most bytes of a user's word that an error repeats.
const QUOTED_BYTES_MAX: usize = 128;

/// A user's word, for an error.
pub(super) fn quoted(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(QUOTED_BYTES_MAX)]).into_owned()
}

/// The error for something that Redis has, and that is left out here.
pub(super) fn unsupported(what: &str) -> String {
    format!("ERR {what} is not supported; not done")
}

pub(super) fn past_limit(what: &str, limit: usize, unit: &str) -> String {
    format!("ERR {what} may have at most {limit} {unit}; not done")
}

pub(super) fn bad_argument(option: &str, why: &str) -> String {
    format!("Bad arguments for {option}: {why}")
}

pub(super) fn uppercase(word: &[u8]) -> String {
    quoted(word).to_ascii_uppercase()
}

pub(super) struct Arguments<'a>(pub &'a [&'a [u8]]);

impl<'a> Arguments<'a> {
    pub fn next(&mut self) -> Option<&'a [u8]> {
        self.0.split_off_first().copied()
    }

    /// Passes the next word if it is this keyword.
    pub fn take(&mut self, keyword: &str) -> bool {
        let is_next = self.0.first().is_some_and(|it| it.eq_ignore_ascii_case(keyword.as_bytes()));
        if is_next {
            self.next();
        }
        is_next
    }

    pub fn value(&mut self, option: &str) -> Result<&'a [u8], String> {
        self.next().ok_or_else(|| bad_argument(option, "a value is missing"))
    }

    pub fn count(&mut self, option: &str) -> Result<usize, String> {
        parse_count(self.value(option)?)
            .ok_or_else(|| bad_argument(option, "expected an integer that is not negative"))
    }

    pub fn number(&mut self, option: &str) -> Result<f64, String> {
        parse_number(self.value(option)?)
            .filter(|it| it.is_finite() && *it >= 0.0)
            .ok_or_else(|| bad_argument(option, "expected a number that is not negative"))
    }

    /// A count, and so many words.
    pub fn list(&mut self, option: &str) -> Result<&'a [&'a [u8]], String> {
        let count = self.count(option)?;
        self.0.split_off(..count).ok_or_else(|| bad_argument(option, "fewer values than announced"))
    }

    /// The value of `LANGUAGE`.
    pub fn language(&mut self) -> Result<Language, String> {
        let name = self.value("LANGUAGE")?;
        Language::named(name).ok_or_else(|| unsupported(&format!("LANGUAGE {}", quoted(name))))
    }
}
