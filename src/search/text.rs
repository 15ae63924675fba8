//! Words: how a text is split into them, their case, stop words and stems.

use rust_stemmers::{Algorithm, Stemmer};

/// Sorted.
const DEFAULT_STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it",
    "no", "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these",
    "they", "this", "to", "was", "will", "with",
];
const DEFAULT_STOP_WORD_BYTES_MAX: usize = 5;
/// A shorter word of a document is indexed without its stem, as in Redis.
pub(super) const STEMMED_BYTES_MIN: usize = 4;
/// No English word is longer. Other scripts take up to three bytes for a letter.
const STEMMED_ENGLISH_BYTES_MAX: usize = 64;
const STEMMED_BYTES_MAX: usize = 3 * STEMMED_ENGLISH_BYTES_MAX;

/// Each with its number in Redis's files.
const LANGUAGES: [(&str, u64, Algorithm); 18] = [
    ("english", 0, Algorithm::English),
    ("arabic", 1, Algorithm::Arabic),
    ("danish", 5, Algorithm::Danish),
    ("dutch", 6, Algorithm::Dutch),
    ("finnish", 7, Algorithm::Finnish),
    ("french", 8, Algorithm::French),
    ("german", 9, Algorithm::German),
    ("greek", 10, Algorithm::Greek),
    ("hungarian", 12, Algorithm::Hungarian),
    ("italian", 13, Algorithm::Italian),
    ("norwegian", 18, Algorithm::Norwegian),
    ("portuguese", 19, Algorithm::Portuguese),
    ("romanian", 20, Algorithm::Romanian),
    ("russian", 21, Algorithm::Russian),
    ("spanish", 22, Algorithm::Spanish),
    ("swedish", 23, Algorithm::Swedish),
    ("tamil", 24, Algorithm::Tamil),
    ("turkish", 25, Algorithm::Turkish),
];

/// A place in [`LANGUAGES`]. It decides only the stems: as in Redis, all have the same stop words.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Language(usize);

impl Language {
    pub const ENGLISH: Language = Language(0);

    pub fn named(name: &[u8]) -> Option<Language> {
        LANGUAGES.iter().position(|it| name.eq_ignore_ascii_case(it.0.as_bytes())).map(Language)
    }

    pub fn numbered(number: u64) -> Option<Language> {
        LANGUAGES.iter().position(|it| it.1 == number).map(Language)
    }

    pub fn name(self) -> &'static str {
        LANGUAGES[self.0].0
    }

    pub fn number(self) -> u64 {
        LANGUAGES[self.0].1
    }
}

/// `custom` is sorted, and in lower case like `word`.
pub(super) fn is_stop_word(custom: Option<&[Vec<u8>]>, word: &[u8]) -> bool {
    match custom {
        Some(words) => words.binary_search_by(|it| it[..].cmp(word)).is_ok(),
        None if word.len() > DEFAULT_STOP_WORD_BYTES_MAX => false,
        None => DEFAULT_STOP_WORDS.binary_search_by(|it| it.as_bytes().iter().cmp(word)).is_ok(),
    }
}

/// The stem of a word in lower case, if it differs from the word. Some rules leave nothing of a
/// word, and such words have nothing in common.
pub(super) fn stem(language: Language, word: &[u8]) -> Option<Vec<u8>> {
    let is_english = language == Language::ENGLISH;
    let bytes_max = if is_english { STEMMED_ENGLISH_BYTES_MAX } else { STEMMED_BYTES_MAX };
    let word = Some(word).filter(|it| it.len() <= bytes_max)?;
    let word = std::str::from_utf8(word).ok()?;
    let stem = Stemmer::create(LANGUAGES[language.0].2).stem(word);
    (stem != word && !stem.is_empty()).then(|| stem.into_owned().into_bytes())
}

/// Bytes that are not UTF-8 stay as they are.
pub(super) fn put_lowercase(out: &mut Vec<u8>, text: &[u8]) {
    if text.is_ascii() {
        out.extend(text.iter().map(u8::to_ascii_lowercase));
        return;
    }
    for chunk in text.utf8_chunks() {
        for letter in chunk.valid().chars().flat_map(char::to_lowercase) {
            out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        out.extend_from_slice(chunk.invalid());
    }
}

pub(super) fn lowercase(text: &[u8]) -> Vec<u8> {
    let mut lower = Vec::with_capacity(text.len());
    put_lowercase(&mut lower, text);
    lower
}

#[inline]
pub(super) fn is_word_byte(byte: u8) -> bool {
    /// A table, because the branches of a comparison are hard to predict.
    static IS_WORD_BYTE: [bool; 256] = {
        let (mut table, mut byte) = ([true; 256], 0u8);
        while byte.is_ascii() {
            table[byte as usize] = byte.is_ascii_alphanumeric() || byte == b'_';
            byte += 1;
        }
        table
    };
    IS_WORD_BYTE[usize::from(byte)]
}

/// Moves the bytes up to the next separator from `text` to `word`, and passes that separator. A
/// backslash makes the next byte a part of the word. The word is empty between two separators.
/// Returns how many bytes it had in the text.
pub(super) fn take_word(text: &mut &[u8], word: &mut Vec<u8>) -> usize {
    let len = text.len();
    let plain = text.iter().position(|byte| !is_word_byte(*byte)).unwrap_or(len);
    text[..plain].clone_into(word);
    *text = &text[plain..];
    while let Some(&byte) = text.split_off_first() {
        if byte == b'\\' {
            word.extend(text.split_off_first());
        } else if is_word_byte(byte) {
            word.push(byte);
        } else {
            return len - text.len() - 1;
        }
    }
    len
}
