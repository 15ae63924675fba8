//! The words and tags that a prefix, a suffix, a wildcard or a fuzzy word stands for.

use super::meter::Meter;
use std::borrow::Cow;

/// The most characters of a fuzzy word.
pub(crate) const FUZZY_CHARACTERS_MAX: usize = 256;
pub(super) const FUZZY_DISTANCE_MAX: usize = 3;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Wildcard {
    Byte(u8),
    /// `?`
    Character,
    /// `*`
    Any,
}

pub(super) enum Pattern {
    Suffix(Vec<u8>),
    Wildcards(Vec<Wildcard>),
    /// At most so many characters are inserted, removed or replaced.
    Fuzzy {
        word: Vec<char>,
        distance: usize,
    },
}

pub(super) fn characters(text: &[u8]) -> Vec<char> {
    String::from_utf8_lossy(text).chars().collect()
}

/// From the text of `w'...'`, in which a backslash takes the meaning from the next byte.
pub(super) fn wildcards(mut text: &[u8]) -> Vec<Wildcard> {
    let mut parts = Vec::new();
    while let Some(&byte) = text.split_off_first() {
        parts.push(match byte {
            b'*' => Wildcard::Any,
            b'?' => Wildcard::Character,
            b'\\' => Wildcard::Byte(text.split_off_first().copied().unwrap_or(byte)),
            _ => Wildcard::Byte(byte),
        });
    }
    parts
}

/// Whether a word or a tag fits a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Accepted,
    Refused,
    /// Refused, like every later text that has the same first so many bytes, until `next` follows those.
    Hopeless {
        bytes: usize,
        next: Option<char>,
    },
}

impl From<bool> for Verdict {
    fn from(fits: bool) -> Verdict {
        if fits { Verdict::Accepted } else { Verdict::Refused }
    }
}

impl Pattern {
    pub async fn matches(&self, text: &[u8], meter: &Meter) -> bool {
        self.judge(text, meter).await == Verdict::Accepted
    }

    pub async fn judge(&self, text: &[u8], meter: &Meter) -> Verdict {
        match self {
            Pattern::Suffix(suffix) => {
                meter.spend(10 + suffix.len() / 8).await;
                text.ends_with(suffix).into()
            }
            Pattern::Wildcards(parts) => fits_wildcards(parts, text, meter).await.into(),
            Pattern::Fuzzy { word, distance } => {
                // Within these bytes, a longer text has too many characters.
                let text = &text[..text.len().min(4 * (word.len() + distance + 1))];
                meter.spend(20 + 5 * text.len()).await;
                judge_fuzzy(word, *distance, text)
            }
        }
    }
}

async fn fits_wildcards(parts: &[Wildcard], text: &[u8], meter: &Meter) -> bool {
    let after_character = |at: usize| {
        at + 1 + text[at + 1..].iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count()
    };
    // After a mismatch, the last `*` takes one more character.
    let (mut part, mut at, mut last_any) = (0, 0, None);
    while at < text.len() {
        match parts.get(part) {
            Some(Wildcard::Any) => last_any = Some((part, at)),
            Some(Wildcard::Character) => at = after_character(at),
            Some(Wildcard::Byte(byte)) if *byte == text[at] => at += 1,
            _ => {
                let Some((any, taken)) = last_any else { return false };
                part = any;
                at = after_character(taken);
                last_any = Some((part, at));
            }
        }
        part += 1;
        meter.spend(3).await;
    }
    let trailing = parts[part..].iter().take_while(|it| **it == Wildcard::Any).count();
    meter.spend(trailing).await;
    part + trailing == parts.len()
}

/// Levenshtein's distances, a row for each character of the text. Only those within `distance` of the
/// diagonal can be low enough. A row without a low one rules out all words that begin so, which lets a
/// search leap over most of the sorted words.
fn judge_fuzzy(word: &[char], distance: usize, text: &[u8]) -> Verdict {
    const FAR: usize = usize::MAX / 2;
    // After `read` characters, a cell is for the first `read + cell - distance` of the word.
    let (mut row, cells) = ([FAR; 2 * FUZZY_DISTANCE_MAX + 2], 2 * distance + 1);
    (0..=distance.min(word.len())).for_each(|length| row[distance + length] = length);
    let (characters, mut read) = (String::from_utf8_lossy(text), 0);
    for (at, own) in characters.char_indices() {
        read += 1;
        let (mut left, mut least, mut next) = (FAR, FAR, None::<char>);
        for cell in 0..cells {
            left = match (read + cell).checked_sub(distance) {
                Some(0) => read,
                Some(length) if length <= word.len() => {
                    let wanted = word[length - 1];
                    if row[cell] <= distance && wanted > own {
                        next = Some(next.map_or(wanted, |it| it.min(wanted)));
                    }
                    (row[cell] + usize::from(wanted != own)).min(row[cell + 1].min(left) + 1)
                }
                _ => FAR,
            };
            (row[cell], least) = (left, least.min(left));
        }
        if least > distance {
            // Bytes that are not UTF-8 stand for one character wherever they are sorted.
            let is_in_order = matches!(characters, Cow::Borrowed(_))
                && !word.contains(&char::REPLACEMENT_CHARACTER);
            return if is_in_order {
                Verdict::Hopeless { bytes: at, next }
            } else {
                Verdict::Refused
            };
        }
    }
    let cell = (word.len() + distance).checked_sub(read).filter(|it| *it < cells);
    cell.is_some_and(|cell| row[cell] <= distance).into()
}
