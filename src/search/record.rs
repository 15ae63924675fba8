//! What an index keeps of one key: its name, and its entries in the order of their labels.
//!
//! ```text
//! record: | key's length: 4 | blocks: 4 | main field: 2 | key | their starts: 2 or 4 each | entries |
//! entry:  | bytes shared with the label before: 3 bits | further bytes: 5 bits | those | payload |
//! label:  | class: 1, or 3 with a field's number | value |
//! ```
//!
//! A *block* is a few entries, of which the first shares nothing. A long label shares nothing either,
//! and has its length as a varint. A payload begins with a varint: twice its length. A word that occurs
//! once, and in the *main field* with the most words, has only twice its position plus one.
//!
//! The labels of the first classes are also the key's postings, so a removal needs only the record.

use super::numbers::{first_bytes, put_varint, take_varint};
use super::postings::{POSTED_BYTES_MAX, partition, posted};
use raftkv_util::cpu::warm_bytes;
use std::rc::Rc;

const HEAD_BYTES: usize = 10;
const BLOCK_ENTRIES: usize = 8;
const SHARED_BYTES_MAX: usize = 7;
/// In the place of the further bytes, it stands for a long label.
const LONG: usize = 31;
const WARMED_BYTES_MAX: usize = 1024;
const WARMED_END_BYTES: usize = 64;

/// The kinds of entries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// A word of any text field. The payload has a field's number and a position for each occurrence, as
    /// varints. A position counts from the one before.
    Word,
    /// The same for the stem of a word that differs from its stem.
    Stem,
    Tag(usize),
    Number(usize),
    Point(usize),
    /// The key lacks this field.
    Missing(usize),
    /// The hash of a key's name. Only the postings have it, to find the key's number.
    Key,
    /// The payload is what `SORTBY` compares.
    SortValue(usize),
    /// The payload has the field's vectors.
    Vectors(usize),
}

impl Class {
    /// The first byte of a label, and the field that follows it.
    fn parts(self) -> (u8, Option<usize>) {
        match self {
            Class::Word => (0, None),
            Class::Stem => (1, None),
            Class::Tag(field) => (2, Some(field)),
            Class::Number(field) => (3, Some(field)),
            Class::Point(field) => (4, Some(field)),
            Class::Missing(field) => (5, Some(field)),
            Class::Key => (6, None),
            Class::SortValue(field) => (7, Some(field)),
            Class::Vectors(field) => (8, Some(field)),
        }
    }

    /// What the labels of this class begin with: the first so many of these bytes.
    #[inline]
    pub fn prefix(self) -> ([u8; 3], usize) {
        let (kind, field) = self.parts();
        let [high, low] = (field.unwrap_or(0) as u16).to_be_bytes();
        ([kind, high, low], if field.is_some() { 3 } else { 1 })
    }

    pub fn label(self, value: &[u8]) -> Vec<u8> {
        let (prefix, len) = self.prefix();
        [&prefix[..len], value].concat()
    }

    pub fn is_text(self) -> bool {
        matches!(self, Class::Word | Class::Stem)
    }

    /// Whether a match scores by the rarity of its label.
    pub fn is_term(self) -> bool {
        matches!(self, Class::Word | Class::Stem | Class::Tag(_))
    }
}

pub(super) fn is_stem_label(label: &[u8]) -> bool {
    label[0] == Class::Stem.parts().0
}

/// Whether a label is that of a word or a stem.
pub(super) fn is_text_label(label: &[u8]) -> bool {
    label[0] <= Class::Stem.parts().0
}

fn is_posted_label(label: &[u8]) -> bool {
    label[0] < Class::Key.parts().0
}

/// A record's entries while they are written, in the order of their labels.
#[derive(Default)]
pub(super) struct RecordWriter {
    main_field: u16,
    block_starts: Vec<u32>,
    block_entries: usize,
    /// The first bytes of the last label.
    before: Vec<u8>,
    entries: Vec<u8>,
}

impl RecordWriter {
    pub fn new(main_field: u16) -> Self {
        RecordWriter { main_field, entries: Vec::with_capacity(1024), ..RecordWriter::default() }
    }

    fn put_label(&mut self, label: &[u8]) {
        // `Entries::payload` looks only at the first entries of blocks.
        if self.block_entries.is_multiple_of(BLOCK_ENTRIES) || !is_posted_label(label) {
            self.block_starts.push(self.entries.len() as u32);
            self.block_entries = 0;
            self.before.clear();
        }
        self.block_entries += 1;
        let shared = self.before.iter().zip(label).take_while(|(one, other)| one == other).count();
        if label.len() - shared < LONG {
            self.entries.push((shared << 5 | (label.len() - shared)) as u8);
            self.entries.extend_from_slice(&label[shared..]);
        } else {
            self.entries.push(LONG as u8);
            put_varint(&mut self.entries, label.len());
            self.entries.extend_from_slice(label);
        }
        label[..label.len().min(SHARED_BYTES_MAX)].clone_into(&mut self.before);
    }

    /// Begins an entry. The caller appends a payload of this length to the result.
    pub fn begin(&mut self, label: &[u8], payload_bytes: usize) -> &mut Vec<u8> {
        self.put_label(label);
        put_varint(&mut self.entries, 2 * payload_bytes);
        &mut self.entries
    }

    /// Adds a word or a stem that occurs once, in the main field.
    pub fn put_single(&mut self, label: &[u8], position: u32) {
        self.put_label(label);
        put_varint(&mut self.entries, 2 * position as usize + 1);
    }

    pub fn finish(self, key: &[u8]) -> Record {
        let count = self.block_starts.len();
        let narrow_bytes = HEAD_BYTES + key.len() + 2 * count + self.entries.len();
        let width = start_width(narrow_bytes);
        let mut bytes = Vec::with_capacity(narrow_bytes + (width - 2) * count);
        bytes.extend((key.len() as u32).to_le_bytes());
        bytes.extend((count as u32).to_le_bytes());
        bytes.extend(self.main_field.to_le_bytes());
        bytes.extend_from_slice(key);
        for start in self.block_starts {
            bytes.extend_from_slice(&start.to_le_bytes()[..width]);
        }
        bytes.extend_from_slice(&self.entries);
        Record(bytes.into())
    }
}

fn start_width(record_bytes: usize) -> usize {
    if record_bytes <= u16::MAX.into() { 2 } else { 4 }
}

#[derive(Clone)]
pub(super) struct Record(Rc<[u8]>);

impl Record {
    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    pub fn vector_bytes(&self) -> usize {
        let entries = self.entries();
        let last_entries = (0..entries.blocks).rev().map(|block| entries.first_of(block));
        let vectors = last_entries.take_while(|(label, _)| label[0] == Class::Vectors(0).parts().0);
        vectors.map(|(_, mut rest)| take_varint(&mut rest) / 2).sum()
    }

    /// See [`warm_bytes`].
    #[inline]
    pub fn warm(&self) {
        warm_bytes(&self.0[..self.0.len().min(WARMED_BYTES_MAX)]);
    }

    /// They are at its end, unless it has vectors, and its head says where.
    #[inline]
    pub fn warm_sort_values(&self) {
        warm_bytes(&self.0[..self.0.len().min(WARMED_END_BYTES)]);
        warm_bytes(&self.0[self.0.len().saturating_sub(WARMED_END_BYTES)..]);
    }

    #[inline]
    fn head(&self, at: usize) -> usize {
        u32::from_le_bytes(self.0.as_chunks().0[at]) as usize
    }

    #[inline]
    pub fn key(&self) -> &[u8] {
        &self.0[HEAD_BYTES..][..self.head(0)]
    }

    #[inline]
    pub fn entries(&self) -> Entries<'_> {
        let (blocks, width) = (self.head(1), start_width(self.0.len()));
        let main_field = u16::from_le_bytes(self.0.as_chunks().0[4]);
        let (starts, bytes) = self.0[HEAD_BYTES + self.head(0)..].split_at(blocks * width);
        Entries { blocks, is_wide: width == 4, main_field, starts, bytes }
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Entries<'a> {
    blocks: usize,
    is_wide: bool,
    main_field: u16,
    starts: &'a [u8],
    bytes: &'a [u8],
}

/// How much an entry's label shares with the one before, and how many further bytes it has.
#[inline]
fn take_lengths(bytes: &mut &[u8]) -> Option<(usize, usize)> {
    let first = usize::from(*bytes.split_off_first()?);
    Some((first >> 5, if first == LONG { take_varint(bytes) } else { first & LONG }))
}

/// The same with those bytes.
#[inline]
fn take_label<'a>(bytes: &mut &'a [u8]) -> Option<(usize, &'a [u8])> {
    let (shared, len) = take_lengths(bytes)?;
    Some((shared, bytes.split_off(..len)?))
}

#[inline]
fn take_payload<'a>(rest: &mut &'a [u8], main_field: u16) -> Payload<'a> {
    let first = take_varint(rest);
    let single = (first % 2 == 1).then_some((main_field.into(), (first / 2) as u32));
    let (bytes, later) = rest.split_at(if single.is_some() { 0 } else { first / 2 });
    *rest = later;
    Payload { single, bytes }
}

impl<'a> Entries<'a> {
    #[inline]
    fn start(&self, block: usize) -> usize {
        if self.is_wide {
            u32::from_le_bytes(self.starts.as_chunks().0[block]) as usize
        } else {
            u16::from_le_bytes(self.starts.as_chunks().0[block]).into()
        }
    }

    /// The first label of a block, and all that follows it.
    #[inline]
    fn first_of(&self, block: usize) -> (&'a [u8], &'a [u8]) {
        let mut rest = &self.bytes[self.start(block)..];
        (take_label(&mut rest).expect("no block is empty").1, rest)
    }

    /// At the first entry of the last of so many blocks.
    #[inline]
    fn reader_within(&self, blocks: usize) -> EntryReader<'a> {
        let start = blocks.checked_sub(1).map_or(0, |last| self.start(last));
        let mut reader = EntryReader {
            main_field: self.main_field,
            rest: &self.bytes[start..],
            bytes_left: 0,
            short: [0; _],
            short_len: 0,
            long: &[],
            is_repeated: false,
            payload: Payload::default(),
        };
        reader.advance();
        reader
    }

    /// At the first entry whose label is not below this one.
    #[inline]
    pub fn read_from(&self, low: &[u8]) -> EntryReader<'a> {
        let is_below = |label: &[u8]| label.iter().lt(low);
        let mut reader =
            self.reader_within(partition(self.blocks, |it| is_below(self.first_of(it).0)));
        while reader.label().is_some_and(is_below) {
            reader.advance();
        }
        reader
    }

    /// The payload of a posted label. Unlike a reader, it puts no label together.
    #[inline]
    pub fn find(&self, label: &[u8]) -> Option<Payload<'a>> {
        let head = first_bytes(label, label.len());
        let blocks = partition(self.blocks, |block| {
            let mut rest = &self.bytes[self.start(block)..];
            let (_, len) = take_lengths(&mut rest).expect("no block is empty");
            first_bytes(rest, len).cmp(&head).then_with(|| rest[..len].cmp(label)).is_le()
        });
        let end = if blocks < self.blocks { self.start(blocks) } else { self.bytes.len() };
        let mut rest = &self.bytes[self.start(blocks.checked_sub(1)?)..end];
        // How many of their first bytes the last entry and the label have in common.
        let mut common = 0;
        loop {
            let (shared, further) = take_label(&mut rest)?;
            let payload = take_payload(&mut rest, self.main_field);
            if shared <= common {
                let pairs = further.iter().zip(&label[shared..]);
                common = shared + pairs.take_while(|(own, wanted)| own == wanted).count();
                if common == label.len() && common == shared + further.len() {
                    return Some(payload);
                }
            }
        }
    }

    /// At the entry where a reader had this [`EntryReader::bookmark`].
    pub fn read_at(&self, bookmark: usize) -> EntryReader<'a> {
        let is_before = |block| self.bytes.len() - self.start(block) > bookmark;
        let mut reader = self.reader_within(partition(self.blocks, is_before));
        while reader.bytes_left > bookmark {
            reader.advance();
        }
        reader
    }

    /// The payload of a class that is not posted.
    #[inline]
    pub fn payload(&self, class: Class) -> Option<&'a [u8]> {
        let (prefix, len) = class.prefix();
        let label = &prefix[..len];
        let is_before = |block| self.first_of(block).0.iter().lt(label);
        // Most records have one such entry, and a bisection would read far from it.
        let last = self.blocks.checked_sub(1)?;
        let block = if self.first_of(last).0 == label { last } else { partition(last, is_before) };
        let (_, mut rest) = Some(self.first_of(block)).filter(|it| it.0 == label)?;
        let payload_bytes = take_varint(&mut rest) / 2;
        Some(&rest[..payload_bytes])
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Payload<'a> {
    single: Option<(usize, u32)>,
    bytes: &'a [u8],
}

impl Payload<'_> {
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The field and the position of each occurrence of a word or a stem.
    #[inline]
    pub fn occurrences(mut self) -> impl Iterator<Item = (usize, u32)> {
        let mut position = 0;
        std::iter::from_fn(move || {
            if self.bytes.is_empty() {
                return self.single.take();
            }
            let field = take_varint(&mut self.bytes);
            position += take_varint(&mut self.bytes) as u32;
            Some((field, position))
        })
    }
}

/// It is at one entry, or at the end.
pub(super) struct EntryReader<'a> {
    main_field: u16,
    /// The later entries.
    rest: &'a [u8],
    /// The length of those and of the present one.
    bytes_left: usize,
    /// The label, or the beginning of a long one.
    short: [u8; SHARED_BYTES_MAX + LONG],
    short_len: usize,
    /// Empty unless the label is long.
    long: &'a [u8],
    /// The postings cut this label and the one before to the same.
    pub is_repeated: bool,
    pub payload: Payload<'a>,
}

impl EntryReader<'_> {
    #[inline]
    pub fn label(&self) -> Option<&[u8]> {
        let label = if self.long.is_empty() { &self.short[..self.short_len] } else { self.long };
        (self.bytes_left > 0).then_some(label)
    }

    /// The label as the postings have it, if they do.
    #[inline]
    pub fn posted_label(&self) -> Option<&[u8]> {
        self.label().filter(|it| is_posted_label(it)).map(posted)
    }

    /// `usize::MAX` also stands for the first entry.
    pub fn bookmark(&self) -> usize {
        self.bytes_left
    }

    #[inline]
    pub fn advance(&mut self) {
        self.bytes_left = self.rest.len();
        let Some((shared, further)) = take_label(&mut self.rest) else { return };
        let copied = further.len().min(LONG);
        self.short_len = shared + copied;
        self.short[shared..self.short_len].copy_from_slice(&further[..copied]);
        self.is_repeated =
            further.len() >= POSTED_BYTES_MAX && posted(further) == posted(self.long);
        self.long = if copied == LONG { further } else { &[] };
        self.payload = take_payload(&mut self.rest, self.main_field);
    }
}

/// Whether a label is below `high`, or begins with it.
#[inline]
pub(super) fn is_up_to(label: &[u8], high: &[u8]) -> bool {
    label[..label.len().min(high.len())] <= *high
}
