//! The most memory that indexing a value takes, judged by one pass over its bytes.
//!
//! The judgement takes every word for a new one with a stem of its own, so ordinary text takes a
//! fraction of it. The figures follow the layouts in `record.rs`, `postings/` and `sketches.rs`, and
//! what `extraction.rs` holds.

use super::definition::{Definition, Field, FieldKind, KeyType};
use super::extraction::{INDEXED_BYTES_MAX, INDEXED_TERMS_MAX};
use super::postings::POSTED_BYTES_MAX;
use super::source::Content;
use super::text::is_word_byte;
use raftkv_json::{Kind, Unpaced, Value, finish};

/// A key's slot, the head of its record, and the posting of its name.
const KEY_BYTES: usize = 128;
/// The entry and the posting of a number, a point or a missing field, or a sketch's head and slot.
const FIELD_BYTES: usize = 64;
/// The same for a word or a tag, without its text.
const TERM_BYTES: usize = 26;
/// What the extraction holds for a word or a tag, without its text.
const TERM_SCRATCH_BYTES: usize = 41;
/// The widest element of a vector, with its byte in the sketch.
const ELEMENT_BYTES: usize = 9;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// What stays in the indexes.
    pub kept_bytes: usize,
    /// What is needed besides, while one index reads the key.
    pub scratch_bytes: usize,
}

impl Cost {
    pub fn bytes(self) -> usize {
        self.kept_bytes + self.scratch_bytes
    }

    /// Adds another value of the same key.
    pub fn add_value(&mut self, other: Cost) {
        self.kept_bytes += other.kept_bytes;
        self.scratch_bytes += other.scratch_bytes;
    }

    /// Keys are read one after the other.
    pub fn add_key(&mut self, other: Cost) {
        self.kept_bytes += other.kept_bytes;
        self.scratch_bytes = self.scratch_bytes.max(other.scratch_bytes);
    }
}

/// What a value has that an index may take.
#[derive(Default)]
struct Counts {
    /// In JSON, only those of its strings.
    bytes: usize,
    words: usize,
    tags: usize,
    /// The values of a JSON text, which may all be numbers.
    numbers: usize,
}

impl Counts {
    fn of(text: &[u8], key_type: KeyType) -> Counts {
        let is_json = key_type == KeyType::Json;
        let mut counts = Counts { tags: 1, numbers: is_json.into(), ..Counts::default() };
        let (mut is_in_string, mut is_in_word, mut is_escaped) = (!is_json, false, false);
        for &byte in &text[..text.len().min(INDEXED_BYTES_MAX)] {
            if is_json && byte == b'"' && !is_escaped {
                is_in_string = !is_in_string;
                counts.tags += usize::from(is_in_string);
            }
            is_escaped = byte == b'\\' && !is_escaped;
            let is_word = is_in_string && is_word_byte(byte);
            counts.words += usize::from(is_word && !is_in_word);
            is_in_word = is_word;
            counts.bytes += usize::from(is_in_string);
            counts.tags += usize::from(byte == b',' && is_in_string);
            counts.numbers += usize::from(byte == b',' && !is_in_string);
        }
        counts
    }
}

/// What one or more indexes make of a key. The rates of several indexes add up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rates {
    /// The copies of the key's name, and the bytes that any key takes.
    names: usize,
    key_bytes: usize,
    /// The terms for each word, and for each tag.
    words: usize,
    tags: usize,
    /// The bytes for each number of a document.
    number_bytes: usize,
    /// The copies of a value that are not posted: vectors, and what `SORTBY` compares.
    copies: usize,
    /// The same for sketches, in eighths.
    sketch_eighths: usize,
}

impl Rates {
    pub fn of_field(field: &Field, key_type: KeyType) -> Rates {
        let mut rates = Rates { copies: field.sortable.into(), ..Rates::default() };
        match (&field.kind, key_type) {
            (FieldKind::Vector(shape), KeyType::Hash) => {
                rates.copies = 1;
                rates.sketch_eighths =
                    8 * usize::from(shape.has_sketches()) / shape.element.bytes();
            }
            (FieldKind::Vector(_), KeyType::Json) => rates.number_bytes = ELEMENT_BYTES,
            (FieldKind::Numeric, _) => {
                rates = Rates { number_bytes: FIELD_BYTES, ..Rates::default() };
            }
            _ if field.no_index => {}
            (FieldKind::Text { no_stem, .. }, _) => rates.words = if *no_stem { 1 } else { 2 },
            (FieldKind::Tag { separator: None | Some(b','), .. } | FieldKind::Geo, _) => {
                rates.tags = 1;
            }
            (FieldKind::Tag { .. }, _) => rates.words = 1,
        }
        rates
    }

    /// For a value that may belong to any field. Different paths are taken to select different values.
    pub fn of_index(definition: &Definition) -> Rates {
        let fields = &definition.fields;
        let key_bytes = KEY_BYTES + FIELD_BYTES * fields.len();
        let mut highest = Rates { names: 1, key_bytes, ..Rates::default() };
        for field in fields {
            let twins = fields.iter().filter(|it| it.identifier == field.identifier);
            let rates = twins.map(|it| Rates::of_field(it, definition.key_type));
            highest = highest.with(rates.fold(Rates::default(), Rates::plus), usize::max);
        }
        highest
    }

    pub fn with(self, other: Rates, combine: fn(usize, usize) -> usize) -> Rates {
        Rates {
            names: combine(self.names, other.names),
            key_bytes: combine(self.key_bytes, other.key_bytes),
            words: combine(self.words, other.words),
            tags: combine(self.tags, other.tags),
            number_bytes: combine(self.number_bytes, other.number_bytes),
            copies: combine(self.copies, other.copies),
            sketch_eighths: combine(self.sketch_eighths, other.sketch_eighths),
        }
    }

    pub fn plus(self, other: Rates) -> Rates {
        self.with(other, usize::saturating_add)
    }

    /// Without the key's values.
    pub fn cost_of_key(self, key: &[u8]) -> Cost {
        Cost { kept_bytes: self.key_bytes + self.names * key.len(), scratch_bytes: 0 }
    }

    /// `value` is that of a hash's field, or a JSON text.
    pub fn cost_of_value(self, value: &[u8], key_type: KeyType) -> Cost {
        self.cost(&match key_type {
            // It keeps its key out of the index.
            KeyType::Hash if value.len() > INDEXED_BYTES_MAX => Counts::default(),
            KeyType::Hash if self.words + self.tags == 0 => {
                Counts { bytes: value.len(), ..Counts::default() }
            }
            _ => Counts::of(value, key_type),
        })
    }

    /// The cost of a whole JSON text, which may have spaces or be invalid. `of_member` gives the rates
    /// of a top-level member by its quoted name.
    pub fn cost_of_document(self, text: &[u8], of_member: &dyn Fn(&[u8]) -> Rates) -> Cost {
        let root = Value::root(text.trim_ascii());
        if root.kind() != Kind::Object || text.len() > INDEXED_BYTES_MAX {
            return self.cost_of_value(text, KeyType::Json);
        }
        let (mut cost, mut members) = (Cost::default(), root.children());
        while let Some(member) = finish(members.next(&Unpaced)) {
            let rates = of_member(member.name().text().trim_ascii());
            if rates != Rates::default() {
                cost.add_value(rates.cost_of_value(member.text(), KeyType::Json));
            }
        }
        cost
    }

    /// For values that cannot be read yet. Hardly any text has more different terms than this assumes.
    pub fn cost_of_unread(self, bytes: usize, key_type: KeyType) -> Cost {
        let bytes = bytes.min(INDEXED_BYTES_MAX);
        let terms = bytes / 5;
        let numbers = if key_type == KeyType::Json { terms } else { 0 };
        let tags = if self.words > 0 { 0 } else { terms };
        self.cost(&Counts { bytes, words: terms, tags, numbers })
    }

    fn cost(self, counts: &Counts) -> Cost {
        // The terms, their text, and the bytes of all else.
        let parts = |it: Rates| {
            let terms = counts.words * it.words + counts.tags * it.tags;
            let further_bytes = counts.numbers * it.number_bytes + counts.bytes * it.copies;
            (terms, counts.bytes * (it.words + it.tags), further_bytes)
        };
        let (terms, text_bytes, further_bytes) = parts(self);
        let posted_bytes = text_bytes.min(terms * POSTED_BYTES_MAX) * 3 / 2;
        // The allocator rounds a record up by as much as a quarter.
        let allocated_bytes = text_bytes + further_bytes + counts.bytes * self.sketch_eighths / 8;
        let kept_bytes = terms * TERM_BYTES + posted_bytes + allocated_bytes * 5 / 4;
        let of_one_index =
            Rates { words: 2, tags: 1, number_bytes: FIELD_BYTES, copies: 1, ..self };
        let (terms, text_bytes, further_bytes) = parts(self.with(of_one_index, usize::min));
        let terms_bytes = terms.min(INDEXED_TERMS_MAX) * TERM_SCRATCH_BYTES;
        let copied_bytes = 3 * (text_bytes + further_bytes);
        let read_bytes = if copied_bytes > 0 { counts.bytes } else { 0 };
        Cost { kept_bytes, scratch_bytes: terms_bytes + copied_bytes + read_bytes }
    }
}

impl Definition {
    /// The cost of a key in this index, whose `rates` are those of [`Rates::of_index`]. `of_member` is
    /// for [`Rates::cost_of_document`]. Lowers `work` by what that took.
    pub fn cost_of(
        &self,
        rates: Rates,
        of_member: &dyn Fn(&[u8]) -> Rates,
        key: &[u8],
        content: &dyn Content,
        work: &mut u64,
    ) -> Cost {
        const VALUE_WORK: u64 = 50;
        let mut cost = rates.cost_of_key(key);
        let mut add = |of_value: Cost, read_bytes: usize| {
            cost.add_value(of_value);
            *work = work.saturating_sub(VALUE_WORK + read_bytes as u64);
        };
        match self.key_type {
            KeyType::Json => {
                let text = content.document();
                add(rates.cost_of_document(text, of_member), text.len());
            }
            KeyType::Hash => {
                for field in &self.fields {
                    let value = content.field(&field.identifier).unwrap_or_default();
                    let rates = Rates::of_field(field, KeyType::Hash);
                    let read_bytes = if rates.words + rates.tags > 0 { value.len() } else { 0 };
                    add(rates.cost_of_value(value, KeyType::Hash), read_bytes);
                }
            }
        }
        cost
    }
}
