//! Records that lie side by side, as in a packed collection and in a leaf of a tree.
//!
//! ```text
//! | record 0 | record 1 | ... | size 0 | size 1 | ... |
//! ```
//!
//! Each size is one byte. The sizes are apart from the records, so that the CPU can add many at once to
//! find a rank, and so that a block can be read from both ends.
//!
//! | size | record |
//! |---|---|
//! | 0 | none: the element is the next [`LongElement`] of its leaf |
//! | 1 to 128 | so many bytes (`record.rs`) |
//! | 128 + n | 128 + 32 * n bytes, of which the last says how many are padding |

use super::Pair;
use super::record::{self, Bytes, Encoded, FieldNames};
use super::totals::{Footprint, RawPair};
use crate::kv::tree::head_of;
use std::cmp::Ordering;
use std::ops::Range;
use std::rc::Rc;

pub(super) const SIZE_OF_LONG: u8 = 0;
const EXACT_SIZE_MAX: u8 = 128;
const PADDING_STEP: u16 = 32;

/// The bytes that a record of this size takes.
#[inline]
pub(super) fn span(size: u8) -> usize {
    spans(&[size])
}

/// No block has 64 KiB, and a narrow sum lets one instruction add more sizes.
#[inline]
fn spans(sizes: &[u8]) -> usize {
    let steps = |size: u8| u16::from(size.saturating_sub(EXACT_SIZE_MAX));
    let spans = sizes.iter().map(|size| u16::from(*size) + steps(*size) * (PADDING_STEP - 1));
    usize::from(spans.sum::<u16>())
}

/// `None`: the record is too long for any block.
#[inline]
pub(super) fn size_of_record(record: &Encoded<'_>) -> Option<u8> {
    let (len, exact) = (record.len(), usize::from(EXACT_SIZE_MAX));
    let padded = || exact + (len + 1 - exact).div_ceil(usize::from(PADDING_STEP));
    u8::try_from(if len <= exact { len } else { padded() }).ok()
}

/// `place` has the [`span`] of the record.
#[inline]
pub(super) fn write_record(place: &mut [u8], record: &Encoded<'_>) {
    let padding = place.len() - record.len();
    record.write(place);
    if padding > 0 {
        place[place.len() - 1] = padding as u8;
    }
}

#[inline]
fn without_padding(place: &[u8]) -> &[u8] {
    if place.len() <= usize::from(EXACT_SIZE_MAX) {
        return place;
    }
    &place[..place.len() - usize::from(place[place.len() - 1])]
}

#[inline]
pub(super) fn zeroed(len: usize) -> Rc<[u8]> {
    std::iter::repeat_n(0, len).collect()
}

/// An element in an allocation of its own, so that a change of its neighbours does not copy it.
#[derive(Clone)]
pub(super) struct LongElement {
    /// The key and the value.
    pub bytes: Rc<[u8]>,
    key_len: usize,
    /// The [`head_of`] the key, which decides most comparisons without a cache miss.
    head: u64,
    hash: u64,
}

impl LongElement {
    pub fn new((key, value): RawPair<'_>, hash: u64) -> Self {
        let joined = || {
            let mut bytes = zeroed(key.len() + value.len());
            let place = Rc::get_mut(&mut bytes).expect("the allocation is new");
            place[..key.len()].copy_from_slice(key);
            place[key.len()..].copy_from_slice(value);
            bytes
        };
        let bytes = if key.is_empty() { value.into() } else { joined() };
        LongElement { bytes, key_len: key.len(), head: head_of(key), hash }
    }
}

/// An element that is not decoded yet.
#[derive(Clone, Copy)]
pub(super) enum StoredElement<'a> {
    Record(&'a [u8]),
    Long(&'a LongElement),
}

impl<'a> StoredElement<'a> {
    #[inline]
    pub fn key(self) -> Bytes<'a> {
        match self {
            StoredElement::Record(bytes) => record::key(bytes),
            StoredElement::Long(long) => Bytes::from(&long.bytes[..long.key_len]),
        }
    }

    #[inline]
    pub fn value(self, names: &FieldNames) -> Bytes<'a> {
        match self {
            StoredElement::Record(bytes) => record::value(bytes, names),
            StoredElement::Long(long) => Bytes::from(&long.bytes[long.key_len..]),
        }
    }

    #[inline]
    pub fn pair(self, names: &FieldNames) -> Pair<'a> {
        (self.key(), self.value(names))
    }

    /// The time does not grow with the length of a long element.
    pub fn footprint(self, names: &FieldNames) -> Footprint {
        let (key, value) = self.pair(names);
        match self {
            StoredElement::Record(_) => Footprint::of((&key, &value)),
            StoredElement::Long(long) => {
                Footprint { hash: long.hash, key_len: key.len(), value_len: value.len() }
            }
        }
    }

    #[inline]
    fn compare(self, key: &[u8], head: u64) -> Ordering {
        match self {
            StoredElement::Long(long) if long.head != head => long.head.cmp(&head),
            _ => self.key()[..].cmp(key),
        }
    }
}

/// A view of a block, or of some adjacent elements in it.
#[derive(Clone, Copy, Default)]
pub(super) struct Block<'a> {
    pub records: &'a [u8],
    pub sizes: &'a [u8],
    pub longs: &'a [LongElement],
}

impl<'a> Block<'a> {
    #[inline]
    pub fn new(bytes: &'a [u8], len: usize, longs: &'a [LongElement]) -> Self {
        let (records, sizes) = bytes.split_at(bytes.len() - len);
        Block { records, sizes, longs }
    }

    /// Counts from the nearer end, because queues and streams work at both.
    #[inline]
    pub fn split_at(self, rank: usize) -> (Self, Self) {
        let (lower, upper) = self.sizes.split_at(rank);
        let offset =
            if rank <= upper.len() { spans(lower) } else { self.records.len() - spans(upper) };
        let count_longs = || lower.iter().filter(|size| **size == SIZE_OF_LONG).count();
        let longs = self.longs.split_at(if self.longs.is_empty() { 0 } else { count_longs() });
        let records = self.records.split_at(offset);
        (
            Block { records: records.0, sizes: lower, longs: longs.0 },
            Block { records: records.1, sizes: upper, longs: longs.1 },
        )
    }

    pub fn slice(self, ranks: Range<usize>) -> Self {
        self.split_at(ranks.end).0.split_at(ranks.start).1
    }

    #[inline]
    pub fn pop_front(&mut self) -> Option<StoredElement<'a>> {
        let size = *self.sizes.split_off_first()?;
        if size == SIZE_OF_LONG {
            return self.longs.split_off_first().map(StoredElement::Long);
        }
        Some(StoredElement::Record(without_padding(self.records.split_off(..span(size))?)))
    }

    #[inline]
    pub fn pop_back(&mut self) -> Option<StoredElement<'a>> {
        let size = *self.sizes.split_off_last()?;
        if size == SIZE_OF_LONG {
            return self.longs.split_off_last().map(StoredElement::Long);
        }
        let start = self.records.len() - span(size);
        Some(StoredElement::Record(without_padding(self.records.split_off(start..)?)))
    }

    #[inline]
    pub fn elements(mut self) -> impl Iterator<Item = StoredElement<'a>> {
        std::iter::from_fn(move || self.pop_front())
    }

    /// The rank of the key with its element, or the rank that it would have. The keys must rise.
    pub fn search(mut self, key: &[u8]) -> Result<(usize, StoredElement<'a>), usize> {
        let (mut before, head) = (0, head_of(key));
        loop {
            let middle = self.sizes.len() / 2;
            let (lower, mut upper) = self.split_at(middle);
            let element = upper.pop_front().ok_or(before)?;
            match element.compare(key, head) {
                Ordering::Equal => return Ok((before + middle, element)),
                Ordering::Greater => self = lower,
                Ordering::Less => {
                    self = upper;
                    before += middle + 1;
                }
            }
        }
    }

    /// The first element with this key, in any order of keys.
    #[inline]
    pub fn find(self, key: &[u8]) -> Option<(usize, StoredElement<'a>)> {
        let has_key = record::key_matcher(key);
        self.elements().enumerate().find(|(_, element)| match element {
            StoredElement::Record(bytes) => has_key(bytes),
            StoredElement::Long(long) => long.bytes[..long.key_len] == *key,
        })
    }
}
