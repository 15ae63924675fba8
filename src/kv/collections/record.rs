//! The bytes of one element in a block. The first byte is a tag, and the block knows the length.
//!
//! | tag | then | element |
//! |---|---|---|
//! | below 200: the length of the key | key, value | any |
//! | [`LONG_KEY`] | length of the key 2, key, value | any |
//! | [`NUMBER_VALUE`] | number | of a list |
//! | [`NUMBER_KEY`] | number | of a small set |
//! | [`HASHED_NUMBER`] | number | of a set |
//! | [`STREAM_ENTRY`] | two widths 1, milliseconds, sequence, words | of a stream (`entry_words.rs`) |
//! | [`SCORE_FIRST`] + width | score, number | the first of a sorted set's member |
//! | [`MEMBER_FIRST`] + width | score, number | the second |
//!
//! Numbers are big-endian without leading zeros. The one at the end stands for its decimal digits, and
//! the hash of those is computed again. A score is a whole number, unless its width is 8.
//!
//! An element gets a short form only if decoding gives exactly its bytes, so any bytes are kept. No
//! record depends on its neighbours, so a search or a change decodes only what it touches.

use super::bytes::{Bytes, ShortBytes};
use super::entry_words::FieldNames;
use super::fields::{FIELD, HASHED_BYTES, hashed_prefix};
use super::sorted_set::{BY_MEMBER, BY_SCORE, score_at};
use super::stream::ENTRY;
use super::totals::RawPair;
use super::{Layout, number_at, ordered};
use crate::parse_integer;
use std::borrow::Cow;
use std::cmp::Ordering;

const LONG_KEY: u8 = 200;
const NUMBER_VALUE: u8 = 201;
const NUMBER_KEY: u8 = 202;
const HASHED_NUMBER: u8 = 203;
const STREAM_ENTRY: u8 = 204;
const SCORE_FIRST: u8 = 0xd0;
const MEMBER_FIRST: u8 = 0xe0;
const WIDTH_MASK: u8 = 0x0f;

/// A record in three parts, so that a plain element is copied only into its block.
pub(super) struct Encoded<'a> {
    head: ShortBytes,
    key: &'a [u8],
    value: Cow<'a, [u8]>,
}

impl<'a> Encoded<'a> {
    #[inline(always)]
    pub fn for_packed(layout: Layout, pair: RawPair<'a>) -> Self {
        let short = match (layout, pair) {
            (Layout::List, ([], value)) => Encoded::number(NUMBER_VALUE, value),
            (Layout::SmallSet, (key, [])) => Encoded::number(NUMBER_KEY, key),
            (Layout::Set, (key, [])) => Encoded::set_member(key),
            (Layout::SortedSet, _) => Encoded::scored_member(pair),
            (Layout::Stream, _) => Encoded::entry(pair, None),
            _ => None,
        };
        short.unwrap_or_else(|| Encoded::plain(pair))
    }

    /// The members of large sets stay plain. They are smaller than in Redis anyway, and a search need
    /// not decode them.
    #[inline]
    pub fn for_tree(layout: Layout, pair: RawPair<'a>, names: &mut FieldNames) -> Self {
        let short = match (layout, pair) {
            (Layout::List, ([], value)) => Encoded::number(NUMBER_VALUE, value),
            (Layout::Stream, _) => Encoded::entry(pair, Some(names)),
            _ => None,
        };
        short.unwrap_or_else(|| Encoded::plain(pair))
    }

    #[inline]
    fn plain((key, value): RawPair<'a>) -> Self {
        let mut head = ShortBytes::EMPTY;
        // A key whose length needs more than two bytes fits into no block.
        let [.., high, low] = key.len().to_be_bytes();
        if key.len() < usize::from(LONG_KEY) {
            head.prepend(&[low]);
        } else {
            head.prepend(&[LONG_KEY, high, low]);
        }
        Encoded { head, key, value: Cow::Borrowed(value) }
    }

    fn tagged(tag: u8, mut head: ShortBytes) -> Self {
        head.prepend(&[tag]);
        Encoded { head, key: &[], value: Cow::Borrowed(&[]) }
    }

    #[inline]
    fn number(tag: u8, digits: &[u8]) -> Option<Self> {
        let mut head = ShortBytes::EMPTY;
        prepend_number(&mut head, parse_number(digits)?);
        Some(Encoded::tagged(tag, head))
    }

    fn set_member(key: &[u8]) -> Option<Self> {
        Encoded::number(HASHED_NUMBER, key.get(HASHED_BYTES..)?).filter(|_| is_hashed(FIELD, key))
    }

    fn scored_member((key, value): RawPair<'_>) -> Option<Self> {
        let (tag, (score, member)) = match (key, value.len()) {
            ([BY_SCORE, rest @ ..], 0) => (SCORE_FIRST, rest.split_at_checked(8)?),
            ([BY_MEMBER, ..], 8) => (MEMBER_FIRST, (value, key.get(HASHED_BYTES..)?)),
            _ => return None,
        };
        let mut head = ShortBytes::EMPTY;
        prepend_number(&mut head, parse_number(member)?);
        let whole = score_at(score, 0) as u64;
        let width = if whole < 1 << 56 && ordered(whole as f64) == number_at(score, 0) {
            prepend_number(&mut head, whole)
        } else {
            head.prepend(score);
            8
        };
        (tag == SCORE_FIRST || is_hashed(BY_MEMBER, key))
            .then(|| Encoded::tagged(tag + width, head))
    }

    fn entry((key, value): RawPair<'_>, names: Option<&mut FieldNames>) -> Option<Self> {
        let id = key.strip_prefix(&[ENTRY]).filter(|id| id.len() == 16)?;
        let words = super::entry_words::encode(value, names)?;
        let mut head = ShortBytes::EMPTY;
        let sequence_width = prepend_number(&mut head, number_at(id, 8));
        let ms_width = prepend_number(&mut head, number_at(id, 0));
        head.prepend(&[STREAM_ENTRY, ms_width << 4 | sequence_width]);
        Some(Encoded { head, key: &[], value: Cow::Owned(words) })
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.head.len() + self.key.len() + self.value.len()
    }

    #[inline]
    pub fn write(&self, mut place: &mut [u8]) {
        let mut put = |part: &[u8]| match (part, place.split_off_mut(..part.len())) {
            ([], _) => {}
            ([byte], Some([only])) => *only = *byte,
            (_, place) => place.expect("the place is large enough").copy_from_slice(part),
        };
        put(&self.head);
        put(self.key);
        put(&self.value);
    }
}

fn is_hashed(section: u8, key: &[u8]) -> bool {
    key.starts_with(&hashed_prefix(section, &key[HASHED_BYTES..]))
}

/// Accepts only the digits that [`ShortBytes::decimal`] writes.
#[inline]
fn parse_number(digits: &[u8]) -> Option<u64> {
    parse_integer(digits)?.try_into().ok()
}

/// Returns the width.
fn prepend_number(head: &mut ShortBytes, number: u64) -> u8 {
    let bytes = &number.to_be_bytes()[number.leading_zeros() as usize / 8..];
    head.prepend(bytes);
    bytes.len() as u8
}

#[inline]
fn read_number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn read_score(bytes: &[u8]) -> [u8; 8] {
    bytes.try_into().unwrap_or_else(|_| ordered(read_number(bytes) as f64).to_be_bytes())
}

/// The key and the value after [`LONG_KEY`].
fn split_long_key(rest: &[u8]) -> RawPair<'_> {
    rest[2..].split_at(read_number(&rest[..2]) as usize)
}

/// The milliseconds, the sequence number and the words after [`STREAM_ENTRY`].
fn split_entry(rest: &[u8]) -> [&[u8]; 3] {
    let (ms, later) = rest[1..].split_at(usize::from(rest[0] >> 4));
    let (sequence, words) = later.split_at(usize::from(rest[0] & WIDTH_MASK));
    [ms, sequence, words]
}

/// The element, if its key is short and nothing is encoded.
#[inline(always)]
pub(super) fn plain(record: &[u8]) -> Option<RawPair<'_>> {
    let [len @ ..LONG_KEY, rest @ ..] = record else { return None };
    rest.split_at_checked(usize::from(*len))
}

#[inline]
pub(super) fn key(record: &[u8]) -> Bytes<'_> {
    let (tag, rest) = (record[0], &record[1..]);
    match tag {
        ..LONG_KEY => Bytes::Stored(&rest[..usize::from(tag)]),
        LONG_KEY => Bytes::Stored(split_long_key(rest).0),
        NUMBER_VALUE => Bytes::default(),
        _ => Bytes::Short(decode_key(tag, rest)),
    }
}

/// Compares the record's key with another, which has this head. Scores and times mostly decide that, so
/// the key need not be decoded.
#[inline(never)]
pub(super) fn compare(record: &[u8], other: &[u8], head: u64) -> Ordering {
    let (tag, rest) = (record[0], &record[1..]);
    let head_of = |section: u8, number: u64| u64::from(section) << 56 | number >> 8;
    let by_head = match tag {
        STREAM_ENTRY => head_of(ENTRY, read_number(split_entry(rest)[0])).cmp(&head),
        SCORE_FIRST..MEMBER_FIRST => {
            let score = read_score(&rest[..usize::from(tag & WIDTH_MASK)]);
            head_of(BY_SCORE, u64::from_be_bytes(score)).cmp(&head)
        }
        MEMBER_FIRST.. => u64::from(BY_MEMBER).cmp(&(head >> 56)),
        _ => Ordering::Equal,
    };
    by_head.then_with(|| key(record)[..].cmp(other))
}

fn decode_key(tag: u8, rest: &[u8]) -> ShortBytes {
    if tag == STREAM_ENTRY {
        let [ms, sequence, _] = split_entry(rest);
        let mut key = ShortBytes::EMPTY;
        key.prepend(&read_number(sequence).to_be_bytes());
        key.prepend(&read_number(ms).to_be_bytes());
        key.prepend(&[ENTRY]);
        return key;
    }
    let width = if tag < SCORE_FIRST { 0 } else { tag & WIDTH_MASK };
    let (score, number) = rest.split_at(usize::from(width));
    let mut key = ShortBytes::decimal(read_number(number));
    match tag {
        HASHED_NUMBER => key.prepend(&hashed_prefix(FIELD, &key)),
        SCORE_FIRST..MEMBER_FIRST => {
            key.prepend(&read_score(score));
            key.prepend(&[BY_SCORE]);
        }
        MEMBER_FIRST.. => key.prepend(&hashed_prefix(BY_MEMBER, &key)),
        _ => {}
    }
    key
}

#[inline]
pub(super) fn value<'a>(record: &'a [u8], names: &FieldNames) -> Bytes<'a> {
    let (tag, rest) = (record[0], &record[1..]);
    if tag < LONG_KEY {
        Bytes::Stored(&rest[usize::from(tag)..])
    } else {
        decode_value(tag, rest, names)
    }
}

#[inline]
pub(super) fn value_len(record: &[u8], names: &FieldNames) -> usize {
    match record {
        [STREAM_ENTRY, rest @ ..] => super::entry_words::decoded_len(split_entry(rest)[2], names),
        _ => value(record, names).len(),
    }
}

fn decode_value<'a>(tag: u8, rest: &'a [u8], names: &FieldNames) -> Bytes<'a> {
    match tag {
        LONG_KEY => Bytes::Stored(split_long_key(rest).1),
        NUMBER_VALUE => Bytes::Short(ShortBytes::decimal(read_number(rest))),
        STREAM_ENTRY => Bytes::Long(super::entry_words::decode(split_entry(rest)[2], names)),
        MEMBER_FIRST.. => {
            let mut score = ShortBytes::EMPTY;
            score.prepend(&read_score(&rest[..usize::from(tag & WIDTH_MASK)]));
            Bytes::Short(score)
        }
        _ => Bytes::default(),
    }
}

/// Tells whether a record has this key, without decoding the records of a small hash or set.
#[inline]
pub(super) fn key_matcher(wanted: &[u8]) -> impl Fn(&[u8]) -> bool {
    let number = parse_number(wanted);
    move |record| match record[0] {
        // Fields often share a prefix, so the last byte saves most calls of `memcmp`.
        len @ ..LONG_KEY => {
            usize::from(len) == wanted.len()
                && wanted.last().is_none_or(|last| record[wanted.len()] == *last)
                && record[1..].starts_with(wanted)
        }
        NUMBER_KEY => number.is_some_and(|number| {
            record[1..].last().is_none_or(|last| *last == number as u8)
                && read_number(&record[1..]) == number
        }),
        _ => key(record) == wanted,
    }
}
