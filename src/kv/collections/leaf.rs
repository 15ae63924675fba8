//! A leaf of a collection's tree: a block (`block.rs`) that changes in place, and its long elements.
//!
//! ```text
//! bytes: | records | sizes | spare |       about 2 KiB at most
//! longs: | long element | ... |            one for each size of 0, in their order
//! ```
//!
//! The counted capacity follows the contents in both directions, but a removal leaves the leaf in its
//! allocations. Smaller ones would take new pages, while a few untouched leaves keep each old page
//! resident, so one `LREM` could nearly double the memory of its list. The next insertion or
//! defragmentation (`kv/store/evacuation.rs`) returns the difference.

use super::Layout;
use super::block::{Block, SIZE_OF_LONG, StoredElement, size_of_record, span, write_record};
use super::entry_words::FieldNames;
use super::long::LongElement;
use super::record::Encoded;
use super::sums::LeafSums;
use super::totals::{Footprint, RawPair, Totals};
use crate::store::evacuation::Evacuation;
use raftkv_util::allocation::allocation_bytes;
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
/// The most that joining two leaves may allocate. Without this, leaves that a defragmentation has
/// tightened would never be joined.
const JOIN_ALLOCATION_BYTES_MAX: usize = LEAF_WEIGHT_MAX / 4;
/// The allocator has so many size classes between a half and a full leaf, each this much larger.
const UPPER_CLASSES: usize = 4;
const CLASS_WEIGHT: usize = LEAF_WEIGHT_MAX / 2 / UPPER_CLASSES;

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

/// Moves the items into the allocation of `old`, if they fit. The items of `old` are then gone.
fn reuse<T>(items: &mut Vec<T>, old: &mut Vec<T>) {
    if items.len() <= old.capacity() {
        old.clear();
        old.append(items);
        std::mem::swap(items, old);
    }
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
pub(super) fn clone_with_capacity<T: Clone>(items: &[T], capacity: usize) -> Vec<T> {
    let mut copy = Vec::with_capacity(capacity);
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
    pub layout: Layout,
}

impl Splice<'_> {
    /// Whether it has made its leaf lighter.
    #[inline]
    pub fn has_shortened(&self) -> bool {
        self.removed.is_some_and(|old| self.added.is_none_or(|new| new.value_len < old.value_len))
    }
}

#[derive(Default)]
pub(super) struct Leaf {
    bytes: Vec<u8>,
    /// Most leaves have none, and keep the space for their sums.
    longs: Option<Box<Longs>>,
    len: u32,
    /// What `bytes` counts as. After a removal, its allocation may be larger.
    capacity: u32,
    sums: LeafSums,
}

#[derive(Default)]
struct Longs {
    elements: Vec<LongElement>,
    /// The memory that they point to.
    heap_bytes: usize,
}

impl Longs {
    /// What `elements` counts as.
    fn capacity(&self) -> usize {
        self.elements.len().next_multiple_of(GROWTH)
    }
}

impl Clone for Leaf {
    fn clone(&self) -> Self {
        let copy = |it: &Longs| {
            Box::new(Longs { elements: clone_with_capacity(&it.elements, it.capacity()), ..*it })
        };
        Leaf {
            bytes: clone_with_capacity(&self.bytes, self.capacity()),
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
        let len = (lower.sizes.len() + upper.sizes.len()) as u32;
        Leaf { capacity: bytes.capacity() as u32, bytes, longs, len, sums: LeafSums::stale() }
    }

    /// Whether the elements of both fit into allocations that they have, or need only a small one.
    pub fn can_join(&self, other: &Leaf) -> bool {
        let places = |it: &Leaf| it.longs.as_ref().map_or(0, |longs| longs.elements.capacity());
        let places = places(self).max(places(other));
        let bytes = self.bytes.capacity().max(other.bytes.capacity());
        self.bytes.len() + other.bytes.len() <= bytes.max(JOIN_ALLOCATION_BYTES_MAX)
            && self.longs().len() + other.longs().len()
                <= places.max(JOIN_ALLOCATION_BYTES_MAX / size_of::<LongElement>())
    }

    /// Moves into the allocations of a leaf that this one replaces, as far as they are large enough.
    pub fn inherit(&mut self, mut old: Leaf) {
        reuse(&mut self.bytes, &mut old.bytes);
        if let (Some(longs), Some(old)) = (&mut self.longs, &mut old.longs) {
            reuse(&mut longs.elements, &mut old.elements);
        }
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
        self.sums.get(self.len())
    }

    pub fn len(&self) -> usize {
        self.len as usize
    }

    fn capacity(&self) -> usize {
        self.capacity as usize
    }

    #[inline]
    pub fn block(&self) -> Block<'_> {
        Block::new(&self.bytes, self.len(), self.longs())
    }

    pub fn weight(&self) -> usize {
        self.weight_of_bytes().max(self.len() * ELEMENT_WEIGHT_MIN)
    }

    fn weight_of_bytes(&self) -> usize {
        self.bytes.len() + self.longs().len() * LONG_WEIGHT
    }

    pub fn has_space_for(&self, new: &NewElement<'_>) -> bool {
        self.weight_of_bytes() + weight_of(new.size()) <= LEAF_WEIGHT_MAX
            && (self.len() + 1) * ELEMENT_WEIGHT_MIN <= LEAF_WEIGHT_MAX
    }

    /// Whether to end a leaf that is filled in order before the element with this hash. Equally many
    /// leaves then fill each of the upper size classes, and one that grows later takes the place that
    /// another has left. If all were full, each insertion would split one into two new allocations.
    pub fn ends_early(&self, new: &NewElement<'_>, hash: u64) -> bool {
        let spare = LEAF_WEIGHT_MAX.saturating_sub(self.weight_of_bytes());
        let larger_classes = spare / CLASS_WEIGHT;
        larger_classes < UPPER_CLASSES
            && spare % CLASS_WEIGHT < weight_of(new.size())
            && hash.is_multiple_of(larger_classes as u64 + 1)
    }

    #[inline]
    pub fn heap_bytes(&self) -> usize {
        let of_longs = self.longs.as_ref().map_or(0, |longs| {
            let places = allocation_bytes(longs.capacity() * size_of::<LongElement>());
            size_of::<Longs>() + places + longs.heap_bytes
        });
        self.capacity() + of_longs
    }

    pub fn splice(&mut self, rank: usize, splice: &mut Splice<'_>) {
        let (before, mut after) = self.block().split_at(rank);
        let (start, long_at) = (before.records.len(), before.longs.len());
        let old_size = splice.removes.then(|| after.sizes[0]);
        if splice.removes {
            splice.removed = after.pop_front().map(|old| old.footprint(splice.names));
        }
        let list_rank = (splice.layout == Layout::List).then_some(rank);
        let sums = self.sums.after(self.len(), list_rank, splice.removed, splice.added);
        self.sums = sums.unwrap_or_else(LeafSums::stale);
        if let (Some(SIZE_OF_LONG), Some(longs)) = (old_size, &mut self.longs) {
            longs.heap_bytes -= longs.elements.remove(long_at).heap_bytes();
        }
        let new_size = splice.new.as_ref().map(NewElement::size);
        let (old_span, new_span) = (old_size.map_or(0, span), new_size.map_or(0, span));
        let needed = self.bytes.len() + new_span + usize::from(!splice.removes) - old_span;
        if needed > self.capacity() {
            let will_fill = splice.is_at_queue_end && new_span > 0 && self.longs().is_empty();
            let least = if will_fill { LEAF_WEIGHT_MAX } else { 0 };
            self.set_capacity(capacity_for(needed.max(least)));
        } else if !splice.removes {
            self.set_capacity(self.capacity());
        }
        self.resize_place(start..start + old_span, new_span);
        match &splice.new {
            Some(NewElement::Record { record, .. }) => {
                write_record(&mut self.bytes[start..start + new_span], record);
            }
            Some(NewElement::Long(long)) => {
                let longs = self.longs.get_or_insert_default();
                longs.heap_bytes += long.heap_bytes();
                trim(&mut longs.elements);
                insert_tightly(&mut longs.elements, long_at, long.clone());
            }
            None => {}
        }
        let size_at = self.bytes.len() - self.len() + rank;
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
        if !splice.is_at_queue_end && splice.has_shortened() {
            // The margin keeps a leaf at the edge of a size class from moving back and forth.
            if capacity_for(self.bytes.len() + needed / 16) < self.capacity() {
                self.capacity = capacity_for(self.bytes.len()) as u32;
            }
        }
    }

    /// Gives up spare capacity.
    pub fn shrink(&mut self) {
        self.set_capacity(capacity_for(self.bytes.len()));
    }

    #[inline]
    fn set_capacity(&mut self, bytes: usize) {
        self.capacity = bytes as u32;
        if self.bytes.capacity() != bytes {
            reallocate(&mut self.bytes, bytes);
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
        self.split_after(LEAF_WEIGHT_MAX / 2)
    }

    /// Returns only a short end, and stays in the size class of a full leaf. All leaves of a list are
    /// full, so none would take the place that this one left.
    pub fn split_off_end(&mut self) -> Leaf {
        let end = self.split_after(LEAF_WEIGHT_MAX - CLASS_WEIGHT);
        if self.longs.is_none() {
            self.set_capacity(LEAF_WEIGHT_MAX);
        }
        end
    }

    fn split_after(&mut self, kept_weight: usize) -> Leaf {
        let mut weight = 0;
        let kept = self.block().sizes.iter().take_while(|size| {
            weight += weight_of(**size);
            weight <= kept_weight
        });
        let kept =
            if self.weight_of_bytes() > LEAF_WEIGHT_MAX { kept.count() } else { self.len() / 2 };
        let (lower, upper) = self.block().split_at(kept);
        let [lower, upper] = [lower, upper].map(|half| Leaf::joined(half, Block::default()));
        *self = lower;
        upper
    }

    /// Adds the members of a sorted set that have moved to `moved`.
    pub fn evacuate(&mut self, evacuation: &mut Evacuation, moved: &mut Vec<LongElement>) {
        evacuation.vec_with_capacity(self.capacity(), &mut self.bytes);
        let Some(longs) = &mut self.longs else { return };
        evacuation.vec_with_capacity(longs.capacity(), &mut longs.elements);
        for long in &mut longs.elements {
            if long.evacuate(evacuation) {
                moved.push(long.clone());
            }
        }
    }

    /// The address and the size of each of its vectors.
    #[cfg(test)]
    pub fn allocations(&self) -> impl Iterator<Item = (usize, usize)> {
        fn of<T>(items: &Vec<T>) -> (usize, usize) {
            (items.as_ptr().addr(), items.capacity() * size_of::<T>())
        }
        self.longs.iter().map(|longs| of(&longs.elements)).chain([of(&self.bytes)])
    }
}
