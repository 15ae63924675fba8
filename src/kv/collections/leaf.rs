//! A leaf of a collection's tree: a block (`block.rs`) that changes in place, and its long elements.
//!
//! ```text
//! bytes: | records | sizes | spare |       about 2 KiB at most
//! longs: | long element | ... |            one for each size of 0, in their order
//! ```
//!
//! The capacity follows the contents in both directions, so a half-empty leaf wastes little.

use super::block::{Block, SIZE_OF_LONG, StoredElement, size_of_record, span, write_record};
use super::entry_words::FieldNames;
use super::long::LongElement;
use super::record::Encoded;
use super::sums::LeafSums;
use super::totals::{Footprint, RawPair, Totals};
use crate::kv::store::evacuation::Evacuation;
use std::ops::Range;

/// A heavier leaf splits. The weight is the length of the block, plus a share for each long element.
pub(super) const LEAF_WEIGHT_MAX: usize = 2048;
/// With its size byte, this limits a leaf to 64 long elements, and so bounds a step of freeing.
const LONG_WEIGHT: usize = 31;
/// The least mean weight. This limits a leaf to 170 elements, which bounds the search for a rank, and
/// how far a step of freeing exceeds a budget of elements.
const ELEMENT_WEIGHT_MIN: usize = 12;
/// A longer record would leave too much of a leaf unused.
const RECORD_BYTES_MAX: usize = 383;
const CAPACITY_STEP_BYTES: usize = 128;
/// A vector of long elements or of children grows by so many places, so that few are unused.
const GROWTH: usize = 4;
/// From this size on, an allocation has pages of its own, and moving it would free nothing.
const OWN_PAGES_BYTES: usize = 128 << 10;

/// What mimalloc takes for a request: it has four size classes for each power of two.
#[inline]
pub(super) fn allocation_bytes(bytes: usize) -> usize {
    let step: usize = if bytes < OWN_PAGES_BYTES { 1 << ((bytes | 64).ilog2() - 2) } else { 4096 };
    (bytes + step - 1) & !(step - 1)
}

/// The same for an `Rc`, which also has two counts.
#[inline]
pub(super) fn shared_bytes(bytes: usize) -> usize {
    allocation_bytes(2 * size_of::<usize>() + bytes)
}

fn capacity_for(bytes: usize) -> usize {
    // A leaf of long elements has only their sizes here.
    const SIZES_BYTES: usize = LEAF_WEIGHT_MAX / (1 + LONG_WEIGHT);
    let step = if bytes <= SIZES_BYTES { SIZES_BYTES } else { CAPACITY_STEP_BYTES };
    allocation_bytes(bytes.next_multiple_of(step))
}

/// Unlike `shrink_to`, this never leaves the items in an allocation of a larger size class.
fn reallocate<T>(items: &mut Vec<T>, capacity: usize) {
    let mut fresh = Vec::with_capacity(capacity);
    fresh.append(items);
    *items = fresh;
}

pub(super) fn insert_tightly<T>(items: &mut Vec<T>, at: usize, item: T) {
    if items.len() == items.capacity() {
        items.reserve_exact(GROWTH);
    }
    items.insert(at, item);
}

pub(super) fn trim<T>(items: &mut Vec<T>) {
    if items.capacity() > items.len() + 2 * GROWTH {
        reallocate(items, items.len());
    }
}

/// A copy of a node must take as much memory as its parent has counted for the original.
pub(super) fn clone_with_capacity<T: Clone>(items: &Vec<T>) -> Vec<T> {
    let mut copy = Vec::with_capacity(items.capacity());
    copy.extend_from_slice(items);
    copy
}

/// An element on its way into a leaf.
pub(super) enum NewElement<'a> {
    Record { record: Encoded<'a>, size: u8 },
    Long(LongElement),
}

impl<'a> NewElement<'a> {
    #[inline]
    pub fn new(record: Encoded<'a>, pair: RawPair<'_>, hash: u64) -> Self {
        match size_of_record(&record) {
            Some(size) if record.len() <= RECORD_BYTES_MAX => NewElement::Record { record, size },
            _ => NewElement::Long(LongElement::new(pair, hash)),
        }
    }

    fn size(&self) -> u8 {
        if let NewElement::Record { size, .. } = self { *size } else { SIZE_OF_LONG }
    }
}

fn weight_of(size: u8) -> usize {
    1 + if size == SIZE_OF_LONG { LONG_WEIGHT } else { span(size) }
}

/// The removal of an element, the insertion of one, or both at the same rank.
pub(super) struct Splice<'a> {
    pub removes: bool,
    pub new: Option<NewElement<'a>>,
    /// The leaf is an end of a long queue, which soon fills or empties it, so it has its full capacity.
    pub is_at_queue_end: bool,
    pub names: &'a FieldNames,
    /// The leaf reports here what it has removed.
    pub removed: Option<Footprint>,
    pub added: Option<Footprint>,
    pub is_list: bool,
}

#[derive(Default)]
pub(super) struct Leaf {
    bytes: Vec<u8>,
    /// Most leaves have none, and keep the space for their sums.
    longs: Option<Box<Longs>>,
    len: usize,
    sums: LeafSums,
}

#[derive(Default)]
struct Longs {
    elements: Vec<LongElement>,
    /// The memory that they point to.
    heap_bytes: usize,
}

impl Clone for Leaf {
    fn clone(&self) -> Self {
        let copy =
            |it: &Longs| Box::new(Longs { elements: clone_with_capacity(&it.elements), ..*it });
        Leaf {
            bytes: clone_with_capacity(&self.bytes),
            longs: self.longs.as_deref().map(copy),
            ..*self
        }
    }
}

impl Leaf {
    pub fn joined(lower: Block<'_>, upper: Block<'_>) -> Self {
        let parts = [lower.records, upper.records, lower.sizes, upper.sizes];
        let mut bytes = Vec::with_capacity(capacity_for(parts.iter().map(|it| it.len()).sum()));
        for part in parts {
            bytes.extend_from_slice(part);
        }
        let elements = [lower.longs, upper.longs].concat();
        let heap_bytes = elements.iter().map(LongElement::heap_bytes).sum();
        let longs = (!elements.is_empty()).then(|| Box::new(Longs { elements, heap_bytes }));
        Leaf { bytes, longs, len: lower.sizes.len() + upper.sizes.len(), sums: LeafSums::stale() }
    }

    /// A leaf of the elements for which `stays` returns true.
    pub fn filtered(
        mut block: Block<'_>,
        stays: &mut dyn FnMut(StoredElement<'_>) -> bool,
    ) -> Self {
        let mut records = Vec::with_capacity(block.records.len());
        let mut sizes = Vec::with_capacity(block.sizes.len());
        let mut longs = Vec::with_capacity(block.longs.len());
        while let (before, Some(element)) = (block, block.pop_front()) {
            if stays(element) {
                sizes.push(before.sizes[0]);
                match element {
                    StoredElement::Long(long) => longs.push(long.clone()),
                    StoredElement::Record(_) => {
                        records.extend_from_slice(&before.records[..span(before.sizes[0])]);
                    }
                }
            }
        }
        Leaf::joined(Block { records: &records, sizes: &sizes, longs: &longs }, Block::default())
    }

    #[inline]
    fn longs(&self) -> &[LongElement] {
        self.longs.as_ref().map_or(&[], |longs| &longs.elements)
    }

    /// See [`LeafSums::get`].
    pub fn sums(&self) -> Option<(Totals, u64)> {
        self.sums.get(self.len)
    }

    pub fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub fn block(&self) -> Block<'_> {
        Block::new(&self.bytes, self.len, self.longs())
    }

    pub fn weight(&self) -> usize {
        self.weight_of_bytes().max(self.len * ELEMENT_WEIGHT_MIN)
    }

    fn weight_of_bytes(&self) -> usize {
        self.bytes.len() + self.longs().len() * LONG_WEIGHT
    }

    pub fn has_space_for(&self, new: &NewElement<'_>) -> bool {
        self.weight_of_bytes() + weight_of(new.size()) <= LEAF_WEIGHT_MAX
            && (self.len + 1) * ELEMENT_WEIGHT_MIN <= LEAF_WEIGHT_MAX
    }

    #[inline]
    pub fn heap_bytes(&self) -> usize {
        let of_longs = self.longs.as_ref().map_or(0, |longs| {
            let places = allocation_bytes(longs.elements.capacity() * size_of::<LongElement>());
            size_of::<Longs>() + places + longs.heap_bytes
        });
        self.bytes.capacity() + of_longs
    }

    pub fn splice(&mut self, rank: usize, splice: &mut Splice<'_>) {
        let (before, mut after) = self.block().split_at(rank);
        let (start, long_at) = (before.records.len(), before.longs.len());
        let old_size = splice.removes.then(|| after.sizes[0]);
        if splice.removes {
            splice.removed = after.pop_front().map(|old| old.footprint(splice.names));
        }
        let list_rank = splice.is_list.then_some(rank);
        let sums = self.sums.after(self.len, list_rank, splice.removed, splice.added);
        self.sums = sums.unwrap_or_else(LeafSums::stale);
        if let (Some(SIZE_OF_LONG), Some(longs)) = (old_size, &mut self.longs) {
            longs.heap_bytes -= longs.elements.remove(long_at).heap_bytes();
            trim(&mut longs.elements);
        }
        let new_size = splice.new.as_ref().map(NewElement::size);
        let (old_span, new_span) = (old_size.map_or(0, span), new_size.map_or(0, span));
        let needed = self.bytes.len() + new_span + usize::from(!splice.removes) - old_span;
        if needed > self.bytes.capacity() {
            let will_fill = splice.is_at_queue_end && new_span > 0 && self.longs().is_empty();
            let least = if will_fill { LEAF_WEIGHT_MAX } else { 0 };
            reallocate(&mut self.bytes, capacity_for(needed.max(least)));
        }
        self.resize_place(start..start + old_span, new_span);
        match &splice.new {
            Some(NewElement::Record { record, .. }) => {
                write_record(&mut self.bytes[start..start + new_span], record);
            }
            Some(NewElement::Long(long)) => {
                let longs = self.longs.get_or_insert_default();
                longs.heap_bytes += long.heap_bytes();
                insert_tightly(&mut longs.elements, long_at, long.clone());
            }
            None => {}
        }
        let size_at = self.bytes.len() - self.len + rank;
        match new_size {
            Some(size) if splice.removes => self.bytes[size_at] = size,
            Some(size) => {
                self.bytes.insert(size_at, size);
                self.len += 1;
            }
            None => {
                self.bytes.remove(size_at);
                self.len -= 1;
            }
        }
        if splice.removes && !splice.is_at_queue_end {
            // The margin keeps a leaf at the edge of a size class from moving back and forth.
            self.shrink(needed / 16);
        }
    }

    /// Gives up spare capacity, unless `margin_bytes` more would need it.
    pub fn shrink(&mut self, margin_bytes: usize) {
        let len = self.bytes.len();
        if capacity_for(len + margin_bytes) < self.bytes.capacity() {
            reallocate(&mut self.bytes, capacity_for(len));
        }
    }

    fn resize_place(&mut self, place: Range<usize>, new_len: usize) {
        if new_len == place.len() {
            return;
        }
        let old_end = self.bytes.len();
        let new_end = old_end + new_len - place.len();
        self.bytes.resize(old_end.max(new_end), 0);
        self.bytes.copy_within(place.end..old_end, place.start + new_len);
        self.bytes.truncate(new_end);
    }

    /// Returns the upper half. The lower half just fits a size class, as rising keys never add to it.
    pub fn split(&mut self) -> Leaf {
        let mut weight = 0;
        let kept = self.block().sizes.iter().take_while(|size| {
            weight += weight_of(**size);
            weight <= LEAF_WEIGHT_MAX / 2
        });
        let kept =
            if self.weight_of_bytes() > LEAF_WEIGHT_MAX { kept.count() } else { self.len / 2 };
        let (lower, upper) = self.block().split_at(kept);
        let [lower, upper] = [lower, upper].map(|half| Leaf::joined(half, Block::default()));
        *self = lower;
        upper
    }

    /// Adds the members of a sorted set that have moved to `moved`.
    pub fn evacuate(&mut self, evacuation: &mut Evacuation, moved: &mut Vec<LongElement>) {
        evacuation.vec(&mut self.bytes);
        let Some(longs) = &mut self.longs else { return };
        evacuation.vec(&mut longs.elements);
        for long in &mut longs.elements {
            if long.evacuate(evacuation) {
                moved.push(long.clone());
            }
        }
    }
}
