//! The fields and values of a stream's entry, without their RESP framing and without repeated names.
//!
//! ```text
//! | number of words 1 | word | word | ... |
//! ```
//!
//! | first byte of a word | meaning |
//! |---|---|
//! | below 191 | so many bytes follow |
//! | 191 | a length of two bytes follows, and then so many bytes |
//! | 192 + n | the name with the index n in the [`FieldNames`] of the tree |

use super::bytes::ShortBytes;
use crate::parse_integer;
use raftkv_util::allocation::shared_bytes;
use std::rc::Rc;

const LONG_WORD: u8 = 191;
const FIRST_NAME: u8 = 192;
const NAMES_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 30;
/// A longer entry is stored as it is. This bounds a decoded copy.
const ENTRY_BYTES_MAX: usize = 1024;

/// The first short field names of a stream. Names are only added, so every older record stays valid.
#[derive(Clone, Default)]
pub(super) struct FieldNames(Option<Rc<[ShortBytes]>>);

impl FieldNames {
    /// A packed stream spells out its names.
    pub const NONE: &FieldNames = &FieldNames(None);

    fn all(&self) -> &[ShortBytes] {
        self.0.as_deref().unwrap_or_default()
    }

    pub fn heap_bytes(&self) -> usize {
        self.0.as_deref().map_or(0, |names| shared_bytes(size_of_val(names)))
    }

    /// The index of a name, which is added if there is space. Most entries repeat the fields of the
    /// first one, so the index is usually the `place` of the field in its entry.
    fn intern(&mut self, name: &[u8], place: usize) -> Option<usize> {
        let names = self.all();
        let len = names.len();
        if let Some(index) = (place..len).chain(0..place.min(len)).find(|at| *names[*at] == *name) {
            return Some(index);
        }
        if len == NAMES_MAX || name.len() > NAME_BYTES_MAX {
            return None;
        }
        let mut added = ShortBytes::EMPTY;
        added.prepend(name);
        self.0 = Some(names.iter().cloned().chain([added]).collect());
        Some(len)
    }
}

/// Takes a line from the front, if [`put_length`] would write exactly that line.
#[inline]
fn take_length(resp: &mut &[u8], marker: u8) -> Option<usize> {
    let rest = resp.strip_prefix(&[marker])?;
    let (digits, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'\r')?);
    *resp = rest.strip_prefix(b"\r\n")?;
    parse_integer(digits)?.try_into().ok()
}

#[inline]
fn put_length(resp: &mut Vec<u8>, marker: u8, length: usize) {
    if length < 10 {
        return resp.extend_from_slice(&[marker, b'0' + length as u8, b'\r', b'\n']);
    }
    resp.push(marker);
    resp.extend_from_slice(&ShortBytes::decimal(length as u64));
    resp.extend_from_slice(b"\r\n");
}

/// `None`: the entry is long, or [`decode`] would not give the same bytes.
pub(super) fn encode(mut resp: &[u8], mut names: Option<&mut FieldNames>) -> Option<Vec<u8>> {
    if resp.len() > ENTRY_BYTES_MAX {
        return None;
    }
    let mut words = Vec::with_capacity(resp.len());
    let count = take_length(&mut resp, b'*')?;
    words.push(u8::try_from(count).ok()?);
    for place in 0..count {
        let length = take_length(&mut resp, b'$')?;
        let word = resp.split_off(..length)?;
        resp = resp.strip_prefix(b"\r\n")?;
        if place.is_multiple_of(2)
            && let Some(index) = names.as_mut().and_then(|names| names.intern(word, place / 2))
        {
            words.push(FIRST_NAME + index as u8);
            continue;
        }
        let [.., high, low] = length.to_be_bytes();
        if length >= usize::from(LONG_WORD) {
            words.extend_from_slice(&[LONG_WORD, high]);
        }
        words.push(low);
        words.extend_from_slice(word);
    }
    resp.is_empty().then_some(words)
}

pub(super) fn decode(words: &[u8], names: &FieldNames) -> Vec<u8> {
    /// The framing of a word, and its share of the longest name.
    const ADDED_BYTES_MAX: usize = 9 + NAME_BYTES_MAX / 2;
    let count = usize::from(words[0]);
    let mut resp = Vec::with_capacity(ENTRY_BYTES_MAX.min(words.len() + count * ADDED_BYTES_MAX));
    put_length(&mut resp, b'*', count);
    for word in each_word(words, names) {
        put_length(&mut resp, b'$', word.len());
        resp.extend_from_slice(word);
        resp.extend_from_slice(b"\r\n");
    }
    resp
}

/// The length of what [`decode`] returns.
pub(super) fn decoded_len(words: &[u8], names: &FieldNames) -> usize {
    let line = |length: usize| b"$0\r\n".len() + length.checked_ilog10().unwrap_or(0) as usize;
    let framed = |word: &[u8]| line(word.len()) + word.len() + b"\r\n".len();
    line(words[0].into()) + each_word(words, names).map(framed).sum::<usize>()
}

#[inline]
fn each_word<'a>(words: &'a [u8], names: &'a FieldNames) -> impl Iterator<Item = &'a [u8]> {
    let mut rest = &words[1..];
    std::iter::from_fn(move || {
        let (first, later) = rest.split_first()?;
        let word;
        (word, rest) = match *first {
            ..LONG_WORD => later.split_at(usize::from(*first)),
            LONG_WORD => later[2..].split_at(usize::from(u16::from_be_bytes([later[0], later[1]]))),
            FIRST_NAME.. => (&names.all()[usize::from(first - FIRST_NAME)][..], later),
        };
        Some(word)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_is_known_without_decoding() {
        for (count, length) in
            [(2, 0), (2, 9), (2, 10), (4, 99), (2, 100), (2, 300), (10, 1), (100, 2)]
        {
            let word = format!("${length}\r\n{}\r\n", "x".repeat(length));
            let resp = format!("*{count}\r\n{}", word.repeat(count));
            let mut names = FieldNames::default();
            let words = encode(resp.as_bytes(), Some(&mut names)).unwrap();
            assert_eq!(decoded_len(&words, &names), resp.len(), "{count} words of {length}");
        }
    }
}
