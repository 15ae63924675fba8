//! Sums over the elements of a collection. They do not depend on how a node stores the elements, so
//! replicated results may contain them.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The two lengths of an element in a snapshot. From level 10 on, this is part of the log's format too.
const SNAPSHOT_ELEMENT_BYTES: usize = 8;

// These figures describe the memory of version 0.4. All are part of the log's format: a change needs a
// feature level.
const TREE_BASE_BYTES: usize = 96;
const TREE_ELEMENT_BYTES: usize = 48;
pub(super) const TREE_SHORT_PAIR_BYTES_MAX: usize = 37;
const TREE_ALLOCATION_BYTES: usize = 32;
const FLAT_BASE_BYTES: usize = 10;
const FLAT_ELEMENT_BYTES: usize = 2;
const FLAT_PART_BYTES_MAX: usize = 255;
const FLAT_BYTES_MAX: usize = 1024;
const FLAT_ELEMENTS_MAX: usize = 128;

/// A key and a value that are about to be stored.
pub(super) type RawPair<'a> = (&'a [u8], &'a [u8]);

/// What one element adds to the [`Totals`].
#[derive(Clone, Copy)]
pub(super) struct Footprint {
    pub hash: u64,
    pub key_len: usize,
    pub value_len: usize,
}

impl Footprint {
    #[inline]
    pub fn of((key, value): RawPair<'_>) -> Self {
        let hash = xxh3_64_with_seed(value, xxh3_64(key));
        Footprint { hash, key_len: key.len(), value_len: value.len() }
    }

    fn bytes(self) -> usize {
        self.key_len + self.value_len
    }

    fn allocated_bytes(self) -> usize {
        let is_short = self.bytes() <= TREE_SHORT_PAIR_BYTES_MAX;
        if is_short { 0 } else { TREE_ALLOCATION_BYTES + self.bytes() }
    }

    fn is_wide(self) -> bool {
        self.key_len.max(self.value_len) > FLAT_PART_BYTES_MAX
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Totals {
    pub digest: u64,
    pub len: usize,
    /// The lengths of all keys and values.
    pub bytes: usize,
    /// What the pairs above [`TREE_SHORT_PAIR_BYTES_MAX`] add to [`Totals::tree_bytes`].
    pub allocated_bytes: usize,
    /// How many elements have a key or a value above [`FLAT_PART_BYTES_MAX`].
    pub wide: usize,
}

impl Totals {
    #[inline]
    pub fn exchange(&mut self, old: Option<Footprint>, new: Option<Footprint>) {
        if let Some(new) = new {
            self.digest = self.digest.wrapping_add(new.hash);
            self.len += 1;
            self.bytes += new.bytes();
            self.allocated_bytes += new.allocated_bytes();
            self.wide += usize::from(new.is_wide());
        }
        if let Some(old) = old {
            self.digest = self.digest.wrapping_sub(old.hash);
            self.len -= 1;
            self.bytes -= old.bytes();
            self.allocated_bytes -= old.allocated_bytes();
            self.wide -= usize::from(old.is_wide());
        }
    }

    pub fn remove(&mut self, part: Totals) {
        self.digest = self.digest.wrapping_sub(part.digest);
        self.len -= part.len;
        self.bytes -= part.bytes;
        self.allocated_bytes -= part.allocated_bytes;
        self.wide -= part.wide;
    }

    #[inline]
    pub fn snapshot_bytes(self) -> usize {
        self.bytes + self.len * SNAPSHOT_ELEMENT_BYTES
    }

    pub fn tree_bytes(self) -> usize {
        TREE_BASE_BYTES + self.len * TREE_ELEMENT_BYTES + self.allocated_bytes
    }

    pub fn loaded_bytes(self) -> usize {
        let flat = FLAT_BASE_BYTES + self.len * FLAT_ELEMENT_BYTES + self.bytes;
        let is_flat = self.len <= FLAT_ELEMENTS_MAX && self.wide == 0 && flat <= FLAT_BYTES_MAX;
        if is_flat { flat } else { self.tree_bytes() }
    }
}
