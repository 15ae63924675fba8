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
use super::bytes::Bytes;
use super::entry_words::FieldNames;
use super::long::LongElement;
use super::record::{self, Encoded};
use super::totals::{Footprint, RawPair};
use raftkv_util::sorting::head_of;
use std::cmp::Ordering;
use std::ops::Range;
use std::rc::Rc;

pub(super) const SIZE_OF_LONG: u8 = 0;
const EXACT_SIZE_MAX: u8 = 128;
const PADDING_STEP: u16 = 32;
/// [`spans`] adds so many sizes at once.
const SKIPPED_ELEMENTS: usize = 8;

const SPANS: [u16; 256] = {
    let (mut spans, mut size) = ([0; 256], 1);
    while size < spans.len() {
        spans[size] =
            spans[size - 1] + if size > EXACT_SIZE_MAX as usize { PADDING_STEP } else { 1 };
        size += 1;
    }
    spans
};

/// The bytes that a record of this size takes.
#[inline]
pub(super) fn span(size: u8) -> usize {
    usize::from(SPANS[usize::from(size)])
}

#[inline(always)]
fn spans(mut sizes: &[u8]) -> usize {
    const EVEN_BYTES: u64 = 0x00ff_00ff_00ff_00ff;
    let mut sum = 0;
    // Eight sizes below 128 are added at once: first in pairs, and then by a multiplication.
    while let Some((eight, rest)) = sizes.split_first_chunk()
        && let word = u64::from_le_bytes(*eight)
        && word & 0x8080_8080_8080_8080 == 0
    {
        let pairs = (word + (word >> 8)) & EVEN_BYTES;
        sum += (pairs.wrapping_mul(0x0001_0001_0001_0001) >> 48) as usize;
        sizes = rest;
    }
    sizes.iter().fold(sum, |sum, size| sum + span(*size))
}

fn count_longs(sizes: &[u8]) -> usize {
    sizes.iter().filter(|size| **size == SIZE_OF_LONG).count()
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
            StoredElement::Long(long) => long.key(),
        }
    }

    #[inline]
    pub fn value(self, names: &FieldNames) -> Bytes<'a> {
        match self {
            StoredElement::Record(bytes) => record::value(bytes, names),
            StoredElement::Long(long) => long.value().into(),
        }
    }

    #[inline]
    pub fn value_len(self, names: &FieldNames) -> usize {
        match self {
            StoredElement::Record(bytes) => record::value_len(bytes, names),
            StoredElement::Long(long) => long.value().len(),
        }
    }

    #[inline(always)]
    pub fn pair(self, names: &FieldNames) -> Pair<'a> {
        match self.plain() {
            Some((key, value)) => (key.into(), value.into()),
            None => (self.key(), self.value(names)),
        }
    }

    /// The quick way to read the commonest kind of element.
    #[inline(always)]
    fn plain(self) -> Option<RawPair<'a>> {
        if let StoredElement::Record(bytes) = self { record::plain(bytes) } else { None }
    }

    /// The time does not grow with the length of a long element.
    pub fn footprint(self, names: &FieldNames) -> Footprint {
        if let Some(pair) = self.plain() {
            return Footprint::of(pair);
        }
        if let StoredElement::Long(long) = self {
            return long.footprint();
        }
        let (key, value) = self.pair(names);
        Footprint::of((&key, &value))
    }

    #[inline]
    fn compare(self, key: &[u8], head: u64) -> Ordering {
        if let Some((own, _)) = self.plain() {
            return match own.first_chunk().map(|own| u64::from_be_bytes(*own)) {
                Some(own_head) if own_head != head => own_head.cmp(&head),
                _ => own.cmp(key),
            };
        }
        match self {
            StoredElement::Long(long) => long.compare(key, head),
            StoredElement::Record(bytes) => record::compare(bytes, key, head),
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
    #[inline(always)]
    pub fn split_at(self, rank: usize) -> (Self, Self) {
        let (lower, upper) = self.sizes.split_at(rank);
        let offset =
            if rank <= upper.len() { spans(lower) } else { self.records.len() - spans(upper) };
        let longs = self.longs.split_at(if self.longs.is_empty() { 0 } else { count_longs(lower) });
        let records = self.records.split_at(offset);
        (
            Block { records: records.0, sizes: lower, longs: longs.0 },
            Block { records: records.1, sizes: upper, longs: longs.1 },
        )
    }

    pub fn slice(self, ranks: Range<usize>) -> Self {
        self.split_at(ranks.end).0.split_at(ranks.start).1
    }

    #[inline(always)]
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
    pub fn search(self, key: &[u8]) -> Result<(usize, StoredElement<'a>), usize> {
        // The offset is that of the record with the rank `low`.
        let (mut low, mut high, mut offset, head) = (0, self.sizes.len(), 0, head_of(key));
        while low < high {
            let middle = (low + high) / 2;
            let (size, start) = (self.sizes[middle], offset + spans(&self.sizes[low..middle]));
            let end = start + span(size);
            let element = match size {
                SIZE_OF_LONG => StoredElement::Long(&self.longs[self.longs_before(middle)]),
                _ => StoredElement::Record(without_padding(&self.records[start..end])),
            };
            match element.compare(key, head) {
                Ordering::Equal => return Ok((middle, element)),
                Ordering::Greater => high = middle,
                Ordering::Less => (low, offset) = (middle + 1, end),
            }
        }
        Err(low)
    }

    /// Whether the key is from the first key to the last. The keys must rise.
    pub fn encloses(self, key: &[u8]) -> bool {
        let (head, mut front, mut back) = (head_of(key), self, self);
        back.pop_back().is_some_and(|last| last.compare(key, head).is_ge())
            && front.pop_front().is_some_and(|first| first.compare(key, head).is_le())
    }

    /// Finds the element with this key, and drops those before the last one that is not above the key.
    /// Near the front, that is quicker than [`Block::search`]. The keys must rise.
    pub fn skip_to(&mut self, key: &[u8]) -> Option<StoredElement<'a>> {
        let head = head_of(key);
        let order = |mut block: Self| block.pop_front().map(|first| first.compare(key, head));
        for stride in [SKIPPED_ELEMENTS, 1] {
            while self.sizes.len() > stride
                && let (_, later) = self.split_at(stride)
                && order(later).is_some_and(Ordering::is_le)
            {
                *self = later;
            }
        }
        self.elements().next().filter(|first| first.compare(key, head).is_eq())
    }

    #[inline(never)]
    fn longs_before(&self, rank: usize) -> usize {
        if self.records.is_empty() { rank } else { count_longs(&self.sizes[..rank]) }
    }

    /// The first element with this key, in any order of keys.
    #[inline]
    pub fn find(self, key: &[u8]) -> Option<(usize, StoredElement<'a>)> {
        let has_key = record::key_matcher(key);
        self.elements().enumerate().find(|(_, element)| match element {
            StoredElement::Record(bytes) => has_key(bytes),
            StoredElement::Long(long) => long.key() == key,
        })
    }
}
