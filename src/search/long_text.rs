//! A long text that `SORTBY` compares where the store has it. Copies for all hits could take as much
//! memory as the keys themselves.

use super::source::Content;
use raftkv_json::{Value, order_of_escaped};
use std::cmp::Ordering;
use std::ops::Range;

pub(super) enum Place {
    HashField(Vec<u8>),
    /// A string with its quotes and escapes.
    Document(Range<usize>),
}

/// A comparison cannot pause, but no text of an indexed key is longer than `INDEXED_BYTES_MAX`.
pub(super) struct LongText {
    pub content: Box<dyn Content>,
    pub place: Place,
}

impl LongText {
    fn stored(&self) -> &[u8] {
        match &self.place {
            Place::HashField(name) => self.content.field(name).unwrap_or_default(),
            Place::Document(span) => Value::root(&self.content.document()[span.clone()]).inside(),
        }
    }

    /// The most work of one comparison.
    pub fn work(&self) -> usize {
        self.stored().len() / 8
    }
}

impl Ord for LongText {
    fn cmp(&self, other: &Self) -> Ordering {
        let (own, partner) = (self.stored(), other.stored());
        match self.place {
            Place::HashField(_) => own.cmp(partner),
            Place::Document(_) => order_of_escaped(own, partner),
        }
    }
}

impl PartialOrd for LongText {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for LongText {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for LongText {}
