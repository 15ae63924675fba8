//! The collections of one database in a snapshot, a bounded piece at a time.
//!
//! ```text
//! for each key, in order: key (length 4, bytes), index of its last change 8, when it expires 8
//!   (0: never), layout 1, number of elements 8;
//!   for each: key (length 4, bytes), value (length 4, bytes)
//! ```

use super::packed::Packer;
use super::totals::RawPair;
use super::{Collection, Layout, Slot};
use crate::entry::blobs::next_field;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8, put_u64};

/// Writes one key.
#[derive(Debug)]
pub(crate) struct CollectionSaver {
    pub slot: Slot,
    /// How many of its elements are written, once its head is.
    elements: Option<usize>,
}

impl CollectionSaver {
    pub fn new(slot: Slot) -> Self {
        CollectionSaver { slot, elements: None }
    }

    /// Appends until `out` has at least `bytes_max` bytes. Returns whether that was all.
    pub fn take(&mut self, out: &mut Vec<u8>, bytes_max: usize) -> bool {
        let Slot { key, collection, modified, expires_at } = &self.slot;
        let written = self.elements.get_or_insert_with(|| {
            put_blob(out, key);
            put_u64(out, *modified);
            put_u64(out, *expires_at);
            put_u8(out, collection.layout() as u8);
            put_u64(out, collection.len() as u64);
            0
        });
        for (key, value) in collection.iter(*written..usize::MAX) {
            if out.len() >= bytes_max {
                return false;
            }
            put_blob(out, &key);
            put_blob(out, &value);
            *written += 1;
        }
        true
    }
}

#[derive(Debug, Default)]
pub(crate) struct CollectionLoader {
    /// The key that is being read, and how many elements it will have.
    unfinished: Option<(Slot, u64)>,
    packer: Packer,
}

impl CollectionLoader {
    pub fn unfinished_bytes(&self) -> usize {
        self.unfinished.as_ref().map_or(0, |(slot, _)| slot.collection.heap_bytes())
    }

    /// Reads the next key from the front of `bytes`. `None`: it continues in the next piece.
    pub fn feed(&mut self, bytes: &mut &[u8]) -> Result<Option<Slot>, Malformed> {
        if self.unfinished.is_none() {
            self.unfinished = read_beginning(bytes, &mut self.packer)?;
        }
        let Some((slot, elements)) = &mut self.unfinished else { return Ok(None) };
        while (slot.collection.len() as u64) < *elements {
            let Some(((key, value), rest)) = next_element(bytes)? else { return Ok(None) };
            slot.collection.push(key, value);
            *bytes = rest;
        }
        Ok(self.unfinished.take().map(|(slot, _)| slot))
    }
}

/// An element and the bytes after it. `None` if it is not complete yet.
#[inline]
fn next_element(bytes: &[u8]) -> Result<Option<(RawPair<'_>, &[u8])>, Malformed> {
    let Some((key, rest)) = next_field(bytes)? else { return Ok(None) };
    Ok(next_field(rest)?.map(|(value, rest)| ((key, value), rest)))
}

/// Reads the head of a key, and the elements that have arrived and fit into a packed collection. `None`
/// if the head is not complete yet.
fn read_beginning(
    bytes: &mut &[u8],
    packer: &mut Packer,
) -> Result<Option<(Slot, u64)>, Malformed> {
    let Some((key, rest)) = next_field(bytes)? else { return Ok(None) };
    let Some((numbers, rest)) = rest.split_at_checked(8 + 8 + 1 + 8) else { return Ok(None) };
    let mut reader = Reader::new(numbers);
    let (modified, expires_at) = (reader.u64("index")?, reader.u64("expiry time")?);
    let layout = Layout::from_byte(reader.u8("layout")?).ok_or(Malformed("snapshot: layout"))?;
    let (elements, mut unpacked) = (reader.u64("number of elements")?, rest);
    packer.begin(layout);
    for _ in 0..elements {
        match next_element(unpacked)? {
            Some((pair, after)) if packer.push(pair) => unpacked = after,
            _ => break,
        }
    }
    let packed = Collection::of_packer(packer);
    *bytes = if packed.is_some() { unpacked } else { rest };
    let collection = packed.unwrap_or_else(|| Collection::new(layout));
    Ok(Some((Slot { key: key.into(), collection, modified, expires_at }, elements)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loaded_collection_has_the_form_that_single_pushes_give_wherever_its_piece_ends() {
        for (layout, width) in [(Layout::List, 1), (Layout::List, 130), (Layout::SmallHash, 5)] {
            let mut collection = Collection::new(layout);
            for number in 0..530 {
                collection.push(&[], format!("{number:0width$}").as_bytes());
                let slot = Slot {
                    key: b"k"[..].into(),
                    collection: collection.clone(),
                    modified: 1,
                    expires_at: 0,
                };
                let mut saved = Vec::new();
                CollectionSaver::new(slot.clone()).take(&mut saved, usize::MAX);
                for end in [saved.len() / 2, saved.len()] {
                    let (mut loader, mut piece) = (CollectionLoader::default(), &saved[..end]);
                    let first = loader.feed(&mut piece).unwrap();
                    let loaded = first
                        .or_else(|| loader.feed(&mut &saved[end - piece.len()..]).unwrap())
                        .unwrap();
                    assert_eq!(loaded.digests(), slot.digests());
                    assert_eq!(loaded.collection.packed(), collection.packed());
                }
            }
        }
    }
}
