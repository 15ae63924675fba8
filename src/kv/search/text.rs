//! Words: how a text is split into them, their case, stop words and English stems.

use rust_stemmers::{Algorithm, Stemmer};

/// Sorted.
const DEFAULT_STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it",
    "no", "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these",
    "they", "this", "to", "was", "will", "with",
];
/// A shorter word of a document is indexed without its stem, as in Redis.
pub(super) const STEMMED_BYTES_MIN: usize = 4;
/// No English word is longer.
const STEMMED_BYTES_MAX: usize = 64;

/// `custom` is sorted, and in lower case like `word`.
pub(super) fn is_stop_word(custom: Option<&[Vec<u8>]>, word: &[u8]) -> bool {
    match custom {
        Some(words) => words.binary_search_by(|it| it[..].cmp(word)).is_ok(),
        None => DEFAULT_STOP_WORDS.binary_search_by(|it| it.as_bytes().cmp(word)).is_ok(),
    }
}

/// The stem of a word in lower case, if it differs from the word.
pub(super) fn stem(word: &[u8]) -> Option<Vec<u8>> {
    let word = Some(word).filter(|it| it.len() <= STEMMED_BYTES_MAX)?;
    let word = std::str::from_utf8(word).ok()?;
    let stem = Stemmer::create(Algorithm::English).stem(word);
    (stem != word).then(|| stem.into_owned().into_bytes())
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

pub(super) fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Moves the bytes up to the next separator from `text` to `word`, and passes that separator. A
/// backslash makes the next byte a part of the word. The word is empty between two separators.
/// Returns how many bytes it had in the text.
pub(super) fn take_word(text: &mut &[u8], word: &mut Vec<u8>) -> usize {
    let len = text.len();
    word.clear();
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
