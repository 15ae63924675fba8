//! The bytes of one element in a block: the length of its key 2, the key, and the value.

use super::Layout;
use super::totals::RawPair;

pub(crate) type Bytes<'a> = &'a [u8];

/// What the records of one tree share. Plain records share nothing.
#[derive(Clone, Default)]
pub(super) struct FieldNames {}

impl FieldNames {
    pub const NONE: &FieldNames = &FieldNames {};

    pub fn heap_bytes(&self) -> usize {
        0
    }

    pub fn relocate(&mut self) {}
}

pub(super) struct Encoded<'a>(RawPair<'a>);

impl<'a> Encoded<'a> {
    pub fn for_packed(_: Layout, pair: RawPair<'a>) -> Self {
        Encoded(pair)
    }

    pub fn for_tree(_: Layout, pair: RawPair<'a>, _: &mut FieldNames) -> Self {
        Encoded(pair)
    }

    pub fn len(&self) -> usize {
        2 + self.0.0.len() + self.0.1.len()
    }

    pub fn write(&self, place: &mut [u8]) {
        let (key, value) = self.0;
        place[..2].copy_from_slice(&(key.len() as u16).to_le_bytes());
        place[2..][..key.len()].copy_from_slice(key);
        place[2 + key.len()..][..value.len()].copy_from_slice(value);
    }
}

pub(super) fn key(record: &[u8]) -> Bytes<'_> {
    &record[2..][..usize::from(u16::from_le_bytes([record[0], record[1]]))]
}

pub(super) fn value<'a>(record: &'a [u8], _: &FieldNames) -> Bytes<'a> {
    &record[2 + key(record).len()..]
}

pub(super) fn key_matcher(wanted: &[u8]) -> impl Fn(&[u8]) -> bool {
    move |record| key(record) == wanted
}
