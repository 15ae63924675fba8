//! Remembers the stems of recent words. Stemming takes longer than all else that a word costs its
//! document, and most words of a text are common ones.

use super::text::{Language, stem};
use std::cell::RefCell;
use xxhash_rust::xxh3::xxh3_64;

/// They take 256 KiB from the first stem on, however many indexes there are.
const SLOTS: usize = 8192;
const SHORT_BYTES_MAX: usize = 14;

/// A word or a stem, filled up with zeros, and then its length and its language.
type Short = [u8; SHORT_BYTES_MAX + 2];

thread_local! {
    /// Each word with its stem, which is empty if it has none. A word displaces the one in its slot.
    static RECENT: RefCell<Vec<[Short; 2]>> = const { RefCell::new(Vec::new()) };
}

fn short(language: Language, text: &[u8]) -> Option<Short> {
    let mut short = Short::default();
    short[..SHORT_BYTES_MAX].get_mut(..text.len())?.copy_from_slice(text);
    short[SHORT_BYTES_MAX..].copy_from_slice(&[text.len() as u8, language.number() as u8]);
    Some(short)
}

/// Replaces a word with what [`stem`] gives. Returns false if that is nothing.
pub(super) fn reduce_to_stem(language: Language, word: &mut Vec<u8>) -> bool {
    let Some(key) = short(language, word) else {
        *word = stem(language, word).unwrap_or_default();
        return !word.is_empty();
    };
    RECENT.with_borrow_mut(|recent| {
        recent.resize(SLOTS, Default::default());
        let slot = &mut recent[xxh3_64(&key) as usize % SLOTS];
        if slot[0] == key {
            slot[1][..slot[1][SHORT_BYTES_MAX].into()].clone_into(word);
        } else {
            *word = stem(language, word).unwrap_or_default();
            *slot = short(language, word).map_or(*slot, |stem| [key, stem]);
        }
    });
    !word.is_empty()
}
