//! The value of a key that is not a string: a sequence of elements, each a key and a value.
//!
//! All types share it, and differ only in what their elements mean. So snapshots, backups, the digest
//! and the accounting of memory know nothing about types. A small collection is packed into one
//! allocation (`packed.rs`), and a larger one is a tree (`block_tree.rs`). Which of the two a node uses
//! is not part of the state.

mod ranges;

use super::block::{Block, StoredElement};
use super::block_tree::BlockTree;
use super::bytes::Bytes;
use super::entry_words::FieldNames;
use super::leaf::{NewElement, Splice};
use super::long::LongElement;
use super::order::OrderHash;
use super::packed::{self, Packer};
use super::record::Encoded;
use super::totals::{Footprint, RawPair, TREE_SHORT_PAIR_BYTES_MAX, Totals};
use crate::store::evacuation::Evacuation;
use raftkv_util::allocation::shared_bytes;
use std::cell::Cell;
use std::fmt;
use std::ops::Range;
use std::rc::Rc;

/// A search moves the cursor of a list's order once in so many elements.
const CURSOR_STEP_ELEMENTS: usize = 4096;
/// Each removal from a tree pays for packing so many elements. Otherwise one long element that comes
/// and goes would convert all others each time.
const REPACKED_PER_REMOVAL: usize = 8;
/// In a tree of this size, spare capacity in the first and the last leaf does not matter.
const LONG_QUEUE_BYTES: usize = 32 << 10;

/// A key and a value.
pub type Pair<'a> = (Bytes<'a>, Bytes<'a>);

/// What `TYPE` reports. The numbers are those of the peer protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Type {
    String = 0,
    List = 1,
    Hash = 2,
    Set = 3,
    SortedSet = 4,
    Stream = 5,
    Json = 6,
}

impl Type {
    pub const ALL: [Type; 7] = {
        use Type::*;
        [String, List, Hash, Set, SortedSet, Stream, Json]
    };

    pub fn name(self) -> &'static str {
        ["string", "list", "hash", "set", "zset", "stream", "ReJSON-RL"][self as usize]
    }

    /// Whether its value is one text, which has no members that could be lost or restored one by one.
    pub fn is_text(self) -> bool {
        matches!(self, Type::String | Type::Json)
    }
}

/// What the elements mean. The numbers are those of snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// The values in their order, with empty keys.
    List = 0,
    /// See `fields.rs` for these four.
    SmallHash = 1,
    Hash = 2,
    SmallSet = 3,
    Set = 4,
    SortedSet = 5,
    Stream = 6,
    /// One element with an empty key: a compact text (`json/`). It needs feature level 12.
    Json = 7,
}

impl Layout {
    pub(super) const ALL: [Layout; 8] = {
        use Layout::*;
        [List, SmallHash, Hash, SmallSet, Set, SortedSet, Stream, Json]
    };

    #[inline]
    pub fn from_byte(byte: u8) -> Option<Self> {
        Layout::ALL.into_iter().find(|layout| *layout as u8 == byte)
    }

    pub fn key_type(self) -> Type {
        match self {
            Layout::List => Type::List,
            Layout::SmallHash | Layout::Hash => Type::Hash,
            Layout::SmallSet | Layout::Set => Type::Set,
            Layout::SortedSet => Type::SortedSet,
            Layout::Stream => Type::Stream,
            Layout::Json => Type::Json,
        }
    }
}

/// A clone costs nothing, and does not see later changes.
#[derive(Clone)]
pub struct Collection(Form);

#[derive(Clone)]
enum Form {
    Packed(Rc<[u8]>),
    Large(Rc<Large>),
}

#[derive(Clone)]
struct Large {
    layout: Layout,
    totals: Totals,
    /// Only of a list. Readers may move its cursor.
    order: Cell<OrderHash>,
    /// How many elements were removed or replaced since the collection became a tree.
    removals: u16,
    extremes: Extremes,
    names: FieldNames,
    tree: BlockTree,
}

/// No element exceeds these. They do not fall with a removal, and so differ between nodes. They may
/// save a search, but must decide no result.
#[derive(Clone, Copy, Default)]
pub struct Extremes {
    /// The first byte of a key.
    pub section: u8,
    /// The length of a value. `u16::MAX` stands for any.
    pub value_bytes: u16,
}

impl Extremes {
    const UNKNOWN: Extremes = Extremes { section: u8::MAX, value_bytes: u16::MAX };

    #[inline]
    fn include(&mut self, (key, value): RawPair<'_>) {
        self.section = self.section.max(key.first().copied().unwrap_or(0));
        self.value_bytes = self.value_bytes.max(value.len().try_into().unwrap_or(u16::MAX));
    }
}

/// Bounds for the bytes of a collection's elements.
#[derive(Clone, Copy, Default)]
pub struct ElementLengths {
    pub longest: usize,
    /// Any n elements have at most n times `usual`, and `excess` more.
    pub usual: usize,
    pub excess: usize,
}

/// For the keyspace, which keeps a small collection in the record of its key.
impl Collection {
    /// The bytes of a small collection, at most 3.5 KiB; `None` for a tree.
    #[inline]
    pub fn packed(&self) -> Option<&[u8]> {
        if let Form::Packed(bytes) = &self.0 { Some(bytes) } else { None }
    }

    /// `bytes` must be exactly what [`Collection::packed`] has returned.
    #[inline]
    pub fn from_packed(bytes: &[u8]) -> Collection {
        Collection(Form::Packed(bytes.into()))
    }

    /// The layout, the digest and the hash of the order.
    #[inline]
    pub fn summary_of_packed(bytes: &[u8]) -> (Layout, u64, u64) {
        (packed::layout(bytes), packed::totals(bytes).digest, packed::order_hash(bytes))
    }

    #[inline]
    pub fn is_packed_document(bytes: &[u8]) -> bool {
        bytes.first() == Some(&(Layout::Json as u8))
    }

    /// The memory at this node, including what clones share.
    pub fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Packed(bytes) => bytes.len(),
            Form::Large(large) => large.own_bytes() + large.tree.heap_bytes(),
        }
    }

    /// The memory of the nodes of a tree that no clone has.
    pub fn unshared_bytes(&self) -> usize {
        match &self.0 {
            Form::Large(large) if Rc::strong_count(large) == 1 => {
                self.heap_bytes() - large.tree.bytes_in_clones()
            }
            _ => 0,
        }
    }

    #[inline]
    pub fn snapshot_bytes_of_packed(bytes: &[u8]) -> usize {
        packed::totals(bytes).snapshot_bytes()
    }

    /// See [`packed::share_of_unpacking`].
    pub fn share_of_unpacking(bytes: &[u8], arguments: usize, added_bytes: usize) -> usize {
        packed::share_of_unpacking(bytes, arguments, added_bytes)
    }

    pub fn loaded_bytes_of_packed(bytes: &[u8]) -> usize {
        packed::totals(bytes).loaded_bytes()
    }

    /// Shows the unshared parts of a tree to the evacuation. Returns the rank to go on from, which is
    /// above `from_rank`, or `None` at the end.
    pub fn evacuate(&mut self, from_rank: usize, evacuation: &mut Evacuation) -> Option<usize> {
        evacuation.pass();
        let Form::Large(large) = &mut self.0 else { return None };
        let large = Rc::get_mut(large)?;
        let mut moved = Vec::new();
        let next = large.tree.evacuate(from_rank, evacuation, &mut moved);
        for member in moved {
            large.share_again(&member);
        }
        next.filter(|rank| *rank < large.totals.len)
    }
}

impl Collection {
    pub fn new(layout: Layout) -> Self {
        Collection(Form::Packed(packed::empty(layout)))
    }

    /// `text` is compact.
    pub fn of_document(text: &[u8]) -> Self {
        let mut document = Collection::new(Layout::Json);
        document.push(b"", text);
        document
    }

    /// The text of a JSON document. `None` for other types.
    pub fn document(&self) -> Option<&[u8]> {
        (self.layout() == Layout::Json).then(|| self.at(0).unwrap_or_default().1.stored())
    }

    pub(super) fn of_packer(packer: &mut Packer) -> Option<Self> {
        packer.finish().map(|bytes| Collection(Form::Packed(bytes)))
    }

    pub fn layout(&self) -> Layout {
        match &self.0 {
            Form::Packed(bytes) => packed::layout(bytes),
            Form::Large(large) => large.layout,
        }
    }

    #[inline]
    fn totals(&self) -> Totals {
        match &self.0 {
            Form::Packed(bytes) => packed::totals(bytes),
            Form::Large(large) => large.totals,
        }
    }

    #[inline]
    fn names(&self) -> &FieldNames {
        if let Form::Large(large) = &self.0 { &large.names } else { FieldNames::NONE }
    }

    pub fn key_type(&self) -> Type {
        self.layout().key_type()
    }

    #[inline]
    pub fn extremes(&self) -> Extremes {
        if let Form::Large(large) = &self.0 { large.extremes } else { Extremes::UNKNOWN }
    }

    /// The number of elements. Some types have several for each of their members.
    pub fn len(&self) -> usize {
        self.totals().len
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of members, as `LLEN`, `HLEN` and their relatives report it.
    pub fn cardinality(&self) -> usize {
        match self.layout() {
            Layout::List | Layout::SmallHash | Layout::SmallSet | Layout::Set => self.len(),
            Layout::Hash => self.field_count(),
            Layout::SortedSet => self.len() / 2,
            Layout::Stream => self.entry_ranks().len(),
            Layout::Json => self.len().min(1),
        }
    }

    /// The sum of the hashes of all elements.
    pub fn digest(&self) -> u64 {
        self.totals().digest
    }

    /// The hash of the order of a list; 0 for other types.
    pub fn order_hash(&self) -> u64 {
        match &self.0 {
            Form::Packed(bytes) => packed::order_hash(bytes),
            Form::Large(large) => large.order.get().value,
        }
    }

    /// A command that searches a list for a place to change calls this at each rank. The change then
    /// need not hash all elements up to that place in one turn.
    #[inline]
    pub fn approach(&self, rank: usize) {
        if rank.is_multiple_of(CURSOR_STEP_ELEMENTS)
            && let Form::Large(large) = &self.0
        {
            large.seek(rank);
        }
    }

    /// The length of its elements in a snapshot, and about that in a reply. Every node has the same
    /// figure.
    pub fn snapshot_bytes(&self) -> usize {
        self.totals().snapshot_bytes()
    }

    /// Every node has the same figures, which are part of the log's format.
    pub fn element_lengths(&self) -> ElementLengths {
        let totals = self.totals();
        // No record in a leaf decodes to more.
        let in_leaf = match self.layout() {
            _ if totals.allocated_bytes == 0 => TREE_SHORT_PAIR_BYTES_MAX,
            Layout::Stream => 1088,
            _ => 384,
        };
        let usual = in_leaf.max(totals.bytes / totals.len.max(1) / 4 * 5);
        let mut lengths = ElementLengths { longest: in_leaf, usual, excess: 0 };
        let mut add = |it: Footprint| {
            lengths.longest = lengths.longest.max(it.key_len + it.value_len);
            lengths.excess += (it.key_len + it.value_len).saturating_sub(usual);
        };
        match &self.0 {
            _ if totals.allocated_bytes == 0 => {}
            Form::Packed(bytes) => {
                packed::block(bytes).elements().for_each(|it| add(it.footprint(FieldNames::NONE)));
            }
            Form::Large(large) => large.tree.for_each_leaf(&mut |leaf| {
                leaf.block().longs.iter().for_each(|long| add(long.footprint()));
            }),
        }
        let longest = lengths.longest.min(totals.bytes);
        ElementLengths { longest, usual: usual.min(longest), ..lengths }
    }

    /// What the whole collection counts in an entry below feature level 10.
    pub fn tree_bytes(&self) -> usize {
        self.totals().tree_bytes()
    }

    /// What `MEMORY USAGE` reports below feature level 10. No form of these elements takes much more.
    pub fn loaded_bytes(&self) -> usize {
        self.totals().loaded_bytes()
    }

    /// Whether a change is cheaper while nobody shares it, and freeing it may take long.
    pub fn is_tree(&self) -> bool {
        matches!(self.0, Form::Large(_))
    }

    /// Its tree, unless somebody shares the whole collection.
    pub(super) fn into_tree(self) -> Option<BlockTree> {
        let Form::Large(large) = self.0 else { return None };
        Rc::into_inner(large).map(|large| large.tree)
    }

    /// The block that has this rank, and the place in it.
    #[inline]
    fn block_at(&self, rank: usize) -> (Block<'_>, usize) {
        match &self.0 {
            Form::Packed(bytes) => (packed::block(bytes), rank),
            Form::Large(large) => large.tree.block_at(rank),
        }
    }

    /// The elements from this rank to the end of their block.
    #[inline(never)]
    fn block_from(&self, rank: usize) -> Block<'_> {
        let (block, at) = self.block_at(rank);
        block.split_at(at).1
    }

    fn stored_at(&self, rank: usize) -> Option<StoredElement<'_>> {
        if rank < self.len() { self.block_from(rank).pop_front() } else { None }
    }

    pub fn at(&self, rank: usize) -> Option<Pair<'_>> {
        self.stored_at(rank).map(|element| element.pair(self.names()))
    }

    /// Does not decode the value. Beyond the end, the key is empty.
    pub(super) fn key_at(&self, rank: usize) -> Bytes<'_> {
        self.stored_at(rank).map(StoredElement::key).unwrap_or_default()
    }

    /// Ranks beyond the end are left out.
    pub fn iter(&self, ranks: Range<usize>) -> Elements<'_> {
        let ranks = ranks.start..ranks.end.min(self.len());
        Elements { collection: self, ranks, front: Block::default(), back: Block::default() }
    }

    /// The lengths of the values that [`Collection::iter`] gives, without decoding them.
    pub fn value_lengths(&self, ranks: Range<usize>) -> impl Iterator<Item = usize> {
        let mut elements = self.iter(ranks);
        std::iter::from_fn(move || Some(elements.next_stored()?.value_len(self.names())))
    }

    /// The rank of the key with its value, by a linear search that ends soon after `ranks_max` elements.
    #[inline]
    pub(super) fn find(&self, key: &[u8], ranks_max: usize) -> Option<(usize, Bytes<'_>)> {
        let mut start = 0;
        while start < self.len().min(ranks_max) {
            let (block, _) = self.block_at(start);
            if let Some((at, element)) = block.find(key) {
                return (start + at < ranks_max).then(|| (start + at, element.value(self.names())));
            }
            start += block.sizes.len();
        }
        None
    }

    pub fn insert_at(&mut self, rank: usize, key: &[u8], value: &[u8]) {
        self.splice(rank, false, Some((key, value)));
    }

    /// The key must stay the same.
    pub fn replace_at(&mut self, rank: usize, key: &[u8], value: &[u8]) {
        self.splice(rank, true, Some((key, value)));
    }

    pub fn remove_at(&mut self, rank: usize) {
        self.splice(rank, true, None);
    }

    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        self.insert_at(self.len(), key, value);
    }

    /// Removes the element at this rank if `removes`, and then inserts `new` there.
    pub(super) fn splice(&mut self, rank: usize, removes: bool, new: Option<RawPair<'_>>) {
        if let Form::Packed(bytes) = &self.0 {
            match packed::splice(bytes, rank, removes, new) {
                Some(bytes) => return self.0 = Form::Packed(bytes),
                None => self.0 = Form::Large(Rc::new(self.to_large())),
            }
        }
        if let Form::Large(large) = &mut self.0 {
            Rc::make_mut(large).splice(rank, removes, new);
            if removes
                && large.is_worth_packing()
                && let Some(bytes) = self.to_packed()
            {
                self.0 = Form::Packed(bytes);
            }
        }
    }

    #[cold]
    fn to_packed(&self) -> Option<Rc<[u8]>> {
        let mut packer = Packer::default();
        packer.begin(self.layout());
        let fits = self.iter(0..self.len()).all(|(key, value)| packer.push((&key, &value)));
        if fits { packer.finish() } else { None }
    }

    #[cold]
    fn to_large(&self) -> Large {
        let mut large = Large {
            layout: self.layout(),
            totals: Totals::default(),
            order: Cell::default(),
            removals: 0,
            extremes: Extremes::default(),
            names: FieldNames::default(),
            tree: BlockTree::default(),
        };
        for (rank, (key, value)) in self.iter(0..self.len()).enumerate() {
            large.splice(rank, false, Some((&key, &value)));
        }
        large
    }

    /// Checks the invariants of a tree, and returns its depth.
    #[cfg(test)]
    pub(super) fn check(&self) -> usize {
        if let Form::Large(large) = &self.0 { large.tree.check() } else { 0 }
    }
}

/// For layouts whose keys rise.
impl Collection {
    /// The rank of the key with its element, or the rank that it would have.
    pub(super) fn search(&self, key: &[u8]) -> Result<(usize, StoredElement<'_>), usize> {
        match &self.0 {
            Form::Packed(bytes) => packed::block(bytes).search(key),
            Form::Large(large) => large.tree.search(key),
        }
    }

    /// The block that has the key if any has.
    pub(super) fn block_for(&self, key: &[u8]) -> Block<'_> {
        match &self.0 {
            Form::Packed(bytes) => packed::block(bytes),
            Form::Large(large) => large.tree.block_for(key).1,
        }
    }

    /// How many elements have smaller keys.
    pub fn rank(&self, key: &[u8]) -> usize {
        self.search(key).map_or_else(|rank| rank, |(rank, _)| rank)
    }

    /// The ranks of the keys with this prefix.
    pub fn section(&self, prefix: &[u8]) -> Range<usize> {
        let end = match prefix.iter().rposition(|byte| *byte < u8::MAX) {
            Some(last) => self.rank(&[&prefix[..last], &[prefix[last] + 1]].concat()),
            None => self.len(),
        };
        self.rank(prefix).min(end)..end
    }

    pub fn get(&self, key: &[u8]) -> Option<Bytes<'_>> {
        self.search(key).ok().map(|(_, element)| element.value(self.names()))
    }

    /// Returns whether the key is new.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> bool {
        // The hash of a list's order would read up to half of the list for each insertion.
        debug_assert_ne!(self.layout(), Layout::List, "a list is no map");
        let found = self.search(key).map(|(rank, _)| rank);
        let (Ok(rank) | Err(rank)) = found;
        self.splice(rank, found.is_ok(), Some((key, value)));
        found.is_err()
    }

    /// Returns whether the key was there.
    pub fn delete(&mut self, key: &[u8]) -> bool {
        let Ok((rank, _)) = self.search(key) else { return false };
        self.remove_at(rank);
        true
    }
}

impl Large {
    fn splice(&mut self, rank: usize, removes: bool, pair: Option<RawPair<'_>>) {
        let is_list = self.layout == Layout::List;
        if is_list && removes != pair.is_some() {
            self.seek(rank);
        }
        let added = pair.map(Footprint::of);
        let new = pair.zip(added).map(|(pair, added)| {
            self.extremes.include(pair);
            if self.layout == Layout::SortedSet
                && let Some(member) = LongElement::of_member(pair, added.hash)
            {
                return NewElement::Long(self.shared(member));
            }
            NewElement::new(Encoded::for_tree(self.layout, pair, &mut self.names), pair, added.hash)
        });
        let is_at_queue_end = (rank == 0 || rank + 1 >= self.totals.len)
            && self.tree.heap_bytes() >= LONG_QUEUE_BYTES;
        let mut splice = Splice {
            removes,
            new,
            is_at_queue_end,
            names: &self.names,
            removed: None,
            added,
            layout: self.layout,
        };
        self.tree.splice(rank, &mut splice);
        self.totals.exchange(splice.removed, added);
        self.removals = self.removals.saturating_add(u16::from(removes));
        if is_list {
            let hash = |footprint: Footprint| footprint.hash;
            self.order.get_mut().splice(rank, splice.removed.map(hash), added.map(hash));
        }
    }

    /// Lets an element of a sorted set share the allocation of its member's other element.
    fn shared(&self, mut member: LongElement) -> LongElement {
        if let Ok((_, StoredElement::Long(partner))) = self.tree.search(&member.partner_key()) {
            member.share_with(partner);
        }
        member
    }

    /// The first element of this member has moved. Writing the second one anew makes it follow.
    fn share_again(&mut self, member: &LongElement) {
        let key = member.partner_key();
        if let Ok((rank, StoredElement::Long(partner))) = self.tree.search(&key) {
            let score = partner.value().to_vec();
            self.splice(rank, true, Some((&key, &score)));
        }
    }

    fn seek(&self, rank: usize) {
        let mut order = self.order.get();
        let mut rest = Block::default();
        let hash_at = |rank| {
            if rest.sizes.is_empty() {
                let (block, at) = self.tree.block_at(rank);
                rest = block.split_at(at).1;
            }
            rest.pop_front().map(|element| element.footprint(&self.names).hash)
        };
        order.seek(rank, self.totals.len, |ranks| ranks.map_while(hash_at));
        self.order.set(order);
    }

    fn is_worth_packing(&self) -> bool {
        packed::fits_easily(self.layout, self.totals)
            && self.totals.len <= usize::from(self.removals) * REPACKED_PER_REMOVAL
    }

    fn own_bytes(&self) -> usize {
        shared_bytes(size_of::<Large>()) + self.names.heap_bytes()
    }
}

pub struct Elements<'a> {
    collection: &'a Collection,
    ranks: Range<usize>,
    /// The rest of the present block at each end.
    front: Block<'a>,
    back: Block<'a>,
}

impl<'a> Elements<'a> {
    /// The next element from the back if `is_reversed`, otherwise from the front.
    pub fn next_from(&mut self, is_reversed: bool) -> Option<Pair<'a>> {
        if is_reversed { self.next_back() } else { self.next() }
    }

    #[inline]
    fn next_stored(&mut self) -> Option<StoredElement<'a>> {
        let rank = self.ranks.next()?;
        if self.front.sizes.is_empty() {
            self.front = self.collection.block_from(rank);
        }
        self.front.pop_front()
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Pair<'a>;

    #[inline]
    fn next(&mut self) -> Option<Pair<'a>> {
        Some(self.next_stored()?.pair(self.collection.names()))
    }
}

impl<'a> DoubleEndedIterator for Elements<'a> {
    fn next_back(&mut self) -> Option<Pair<'a>> {
        let rank = self.ranks.next_back()?;
        if self.back.sizes.is_empty() {
            let (block, at) = self.collection.block_at(rank);
            self.back = block.split_at(at + 1).0;
        }
        Some(self.back.pop_back()?.pair(self.collection.names()))
    }
}

/// Shows the elements, so equal collections look alike in both forms.
impl fmt::Debug for Collection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |bytes: &[u8]| bytes.escape_ascii().to_string();
        write!(f, "{:?}", self.layout())?;
        let elements = self.iter(0..self.len());
        f.debug_map().entries(elements.map(|(key, value)| (shown(&key), shown(&value)))).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    #[test]
    fn a_collection_takes_no_more_than_a_shared_slice() {
        assert_eq!((size_of::<Collection>(), size_of::<BlockTree>()), (16, 56));
    }

    proptest! {
        /// The copy is built as a snapshot is loaded, so it is often packed while the original is not.
        #[test]
        fn it_is_a_map_in_both_forms_and_the_digest_depends_only_on_the_elements(
            steps in prop::collection::vec((0..40_u8, 0..30_usize, 0..320_usize), 1..120),
        ) {
            let (mut collection, mut model) = (Collection::new(Layout::Hash), BTreeMap::new());
            for (byte, key_len, value_len) in steps {
                let key = vec![byte % 4; key_len];
                let value = vec![byte; if byte < 2 { value_len } else { value_len % 20 }];
                match byte % 3 {
                    2 => prop_assert_eq!(collection.delete(&key), model.remove(&key).is_some()),
                    _ => prop_assert_eq!(
                        collection.put(&key, &value),
                        model.insert(key, value).is_none()
                    ),
                }
            }
            let pairs = || {
                model.iter().map(|(key, value)| (Bytes::from(&key[..]), Bytes::from(&value[..])))
            };
            prop_assert!(collection.iter(0..usize::MAX).eq(pairs()));
            prop_assert!(collection.iter(1..usize::MAX).rev().eq(pairs().skip(1).rev()));
            let ones = pairs().filter(|(key, _)| key.starts_with(&[1]));
            prop_assert!(collection.iter(collection.section(&[1])).eq(ones));
            let mut copy = Collection::new(Layout::Hash);
            pairs().for_each(|(key, value)| copy.push(&key, &value));
            prop_assert_eq!(copy.digest(), collection.digest());
            prop_assert_eq!(copy.loaded_bytes(), collection.loaded_bytes());
        }
    }
}
