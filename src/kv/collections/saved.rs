//! The collections of one database in a snapshot, a bounded piece at a time.
//!
//! ```text
//! for each key, in order: key (length 4, bytes), index of its last change 8, when it expires 8
//!   (0: never), layout 1, number of elements 8;
//!   for each: key (length 4, bytes), value (length 4, bytes)
//! ```

use super::{Collection, Layout, Slot};
use crate::kv::entry::blobs::next_field;
use crate::util::codec::{Malformed, Reader, put_blob, put_u8, put_u64};

/// Writes one key.
#[derive(Debug)]
pub(in crate::kv) struct CollectionSaver {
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
pub(in crate::kv) struct CollectionLoader {
    /// The key that is being read, and how many elements it will have.
    unfinished: Option<(Slot, u64)>,
}

impl CollectionLoader {
    pub fn unfinished_bytes(&self) -> usize {
        self.unfinished.as_ref().map_or(0, |(slot, _)| slot.collection.heap_bytes())
    }

    /// Reads the next key from the front of `bytes`. `None`: it continues in the next piece.
    pub fn feed(&mut self, bytes: &mut &[u8]) -> Result<Option<Slot>, Malformed> {
        if self.unfinished.is_none() {
            self.unfinished = read_head(bytes)?;
        }
        let Some((slot, elements)) = &mut self.unfinished else { return Ok(None) };
        while (slot.collection.len() as u64) < *elements {
            let Some((key, rest)) = next_field(bytes)? else { return Ok(None) };
            let Some((value, rest)) = next_field(rest)? else { return Ok(None) };
            slot.collection.push(key, value);
            *bytes = rest;
        }
        Ok(self.unfinished.take().map(|(slot, _)| slot))
    }
}

/// `None` if it is not complete yet.
fn read_head(bytes: &mut &[u8]) -> Result<Option<(Slot, u64)>, Malformed> {
    let Some((key, rest)) = next_field(bytes)? else { return Ok(None) };
    let Some((numbers, rest)) = rest.split_at_checked(8 + 8 + 1 + 8) else { return Ok(None) };
    let mut reader = Reader::new(numbers);
    let (modified, expires_at) = (reader.u64("index")?, reader.u64("expiry time")?);
    let layout = Layout::from_byte(reader.u8("layout")?).ok_or(Malformed("snapshot: layout"))?;
    let slot = Slot { key: key.into(), collection: Collection::new(layout), modified, expires_at };
    *bytes = rest;
    Ok(Some((slot, reader.u64("number of elements")?)))
}
