//! The value of a key that is not a string: a sequence of elements, each a key and a value.
//!
//! All types share it, and differ only in what their elements mean. So snapshots, backups, the digest
//! and the accounting of memory know nothing about types. A small collection is packed into one
//! allocation, and a larger one is a tree. Which of the two a node uses is not part of the state.

use super::element::{Element, hash_of, joined};
use super::order::OrderHash;
use crate::kv::tree::{self, Tree};
use std::cell::Cell;
use std::fmt;
use std::ops::Range;
use std::rc::Rc;

/// A packed collection begins with its layout, the number of its elements and their digest. Each element
/// has the lengths of its key and value in one byte each, and then both. A list ends with the hash of
/// its order, which does not count as its memory, because replicated results depend on that figure.
const HEAD_BYTES: usize = 10;
const ORDER_BYTES: usize = 8;
/// The memory of a tree without elements. Part of the log's format: a change needs a feature level.
const TREE_BASE_BYTES: usize = 96;
/// A search moves the cursor of a list's order once in so many elements.
const CURSOR_STEP_ELEMENTS: usize = 4096;
const PACKED_BYTES_MAX: usize = 1024;
const PACKED_ELEMENTS_MAX: usize = 128;

/// A key and a value.
pub(crate) type Pair<'a> = (&'a [u8], &'a [u8]);

/// What `TYPE` reports. The numbers are those of the peer protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Type {
    String = 0,
    List = 1,
    Hash = 2,
    Set = 3,
    SortedSet = 4,
    Stream = 5,
}

impl Type {
    pub const ALL: [Type; 6] =
        [Type::String, Type::List, Type::Hash, Type::Set, Type::SortedSet, Type::Stream];

    pub fn name(self) -> &'static str {
        ["string", "list", "hash", "set", "zset", "stream"][self as usize]
    }
}

/// What the elements mean. The numbers are those of snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// The values in their order, with empty keys.
    List = 0,
    /// See `fields.rs` for these four.
    SmallHash = 1,
    Hash = 2,
    SmallSet = 3,
    Set = 4,
    SortedSet = 5,
    Stream = 6,
}

impl Layout {
    pub fn from_byte(byte: u8) -> Option<Self> {
        use Layout::*;
        [List, SmallHash, Hash, SmallSet, Set, SortedSet, Stream].get(usize::from(byte)).copied()
    }

    pub fn key_type(self) -> Type {
        match self {
            Layout::List => Type::List,
            Layout::SmallHash | Layout::Hash => Type::Hash,
            Layout::SmallSet | Layout::Set => Type::Set,
            Layout::SortedSet => Type::SortedSet,
            Layout::Stream => Type::Stream,
        }
    }
}

/// A clone costs nothing, and does not see later changes.
#[derive(Clone)]
pub(crate) struct Collection(Form);

#[derive(Clone)]
enum Form {
    Packed(Rc<[u8]>),
    Large(Rc<Large>),
}

#[derive(Clone)]
struct Large {
    layout: Layout,
    digest: u64,
    /// Only of a list. Readers may move its cursor.
    order: Cell<OrderHash>,
    memory_bytes: usize,
    tree: Tree<Element>,
}

/// A packed collection up to its last element, and the hash of its order if it is a list.
fn split_order(bytes: &[u8]) -> (&[u8], Option<u64>) {
    match bytes.split_last_chunk().filter(|_| bytes[0] == Layout::List as u8) {
        Some((rest, order)) => (rest, Some(u64::from_be_bytes(*order))),
        None => (bytes, None),
    }
}

/// The packed element at the front, and the bytes after it.
fn unpack(bytes: &[u8]) -> Option<(Pair<'_>, &[u8])> {
    let [key_len, value_len, rest @ ..] = bytes else { return None };
    let (key, rest) = rest.split_at(usize::from(*key_len));
    let (value, rest) = rest.split_at(usize::from(*value_len));
    Some(((key, value), rest))
}

fn skip_packed(mut bytes: &[u8], count: usize) -> &[u8] {
    for _ in 0..count {
        bytes = unpack(bytes).map_or(bytes, |(_, rest)| rest);
    }
    bytes
}

impl Collection {
    pub fn new(layout: Layout) -> Self {
        let mut bytes = [0; HEAD_BYTES + ORDER_BYTES];
        bytes[0] = layout as u8;
        let length = if layout == Layout::List { bytes.len() } else { HEAD_BYTES };
        Collection(Form::Packed(bytes[..length].into()))
    }

    pub fn layout(&self) -> Layout {
        match &self.0 {
            Form::Packed(bytes) => Layout::from_byte(bytes[0]).expect("`new` has written it"),
            Form::Large(large) => large.layout,
        }
    }

    pub fn key_type(&self) -> Type {
        self.layout().key_type()
    }

    /// The number of elements. Some types have several for each of their members.
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Packed(bytes) => usize::from(bytes[1]),
            Form::Large(large) => large.tree.len(),
        }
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
        }
    }

    /// The sum of the hashes of all elements.
    pub fn digest(&self) -> u64 {
        match &self.0 {
            Form::Packed(bytes) => super::number_at(bytes, 2),
            Form::Large(large) => large.digest,
        }
    }

    /// The hash of the order of a list; 0 for other types.
    pub fn order_hash(&self) -> u64 {
        match &self.0 {
            Form::Packed(bytes) => split_order(bytes).1.unwrap_or(0),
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

    pub fn memory_bytes(&self) -> usize {
        match &self.0 {
            Form::Packed(bytes) => split_order(bytes).0.len(),
            Form::Large(large) => large.memory_bytes,
        }
    }

    /// Its memory as a tree. Unlike [`Collection::memory_bytes`], this is the same at every node.
    pub fn tree_bytes(&self) -> usize {
        match &self.0 {
            Form::Packed(_) => self.to_large().memory_bytes,
            Form::Large(large) => large.memory_bytes,
        }
    }

    /// Its memory at a node that has just loaded it from a snapshot, and so has packed it if it fits.
    /// This too is the same at every node, so an outcome may contain it.
    pub fn loaded_bytes(&self) -> usize {
        let packed_bytes = || {
            self.iter(0..self.len()).try_fold(HEAD_BYTES, |bytes, (key, value)| {
                let bytes = bytes + 2 + key.len() + value.len();
                let is_short = key.len().max(value.len()) <= usize::from(u8::MAX);
                (is_short && bytes <= PACKED_BYTES_MAX).then_some(bytes)
            })
        };
        let may_shrink = self.is_tree() && self.len() <= PACKED_ELEMENTS_MAX;
        may_shrink.then(packed_bytes).flatten().unwrap_or_else(|| self.memory_bytes())
    }

    /// Whether a change is cheaper while nobody shares it, and freeing it may take long.
    pub fn is_tree(&self) -> bool {
        matches!(self.0, Form::Large(_))
    }

    /// Its tree, unless somebody shares the whole collection.
    pub(super) fn into_tree(self) -> Option<Tree<Element>> {
        let Form::Large(large) = self.0 else { return None };
        Rc::into_inner(large).map(|large| large.tree)
    }

    pub fn at(&self, rank: usize) -> Option<Pair<'_>> {
        match &self.0 {
            Form::Packed(_) if rank >= self.len() => None,
            Form::Packed(bytes) => unpack(skip_packed(&bytes[HEAD_BYTES..], rank)).map(|it| it.0),
            Form::Large(large) => large.tree.get(rank).map(Element::pair),
        }
    }

    /// Ranks beyond the end are left out.
    pub fn iter(&self, ranks: Range<usize>) -> Elements<'_> {
        Elements(match &self.0 {
            Form::Packed(bytes) => {
                let ranks = ranks.start.min(self.len())..ranks.end.min(self.len());
                Source::Packed(skip_packed(&bytes[HEAD_BYTES..], ranks.start), ranks.len())
            }
            Form::Large(large) => Source::Tree(large.tree.iter(ranks)),
        })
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
    fn splice(&mut self, rank: usize, removes: bool, new: Option<Pair<'_>>) {
        if let Form::Packed(bytes) = &self.0 {
            match splice_packed(bytes, rank, removes, new) {
                Some(bytes) => return self.0 = Form::Packed(bytes),
                None => self.0 = Form::Large(Rc::new(self.to_large())),
            }
        }
        if let Form::Large(large) = &mut self.0 {
            Rc::make_mut(large).splice(rank, removes, new);
        }
    }

    fn to_large(&self) -> Large {
        let (layout, tree) = (self.layout(), Tree::default());
        let mut large = Large {
            layout,
            digest: 0,
            order: Cell::default(),
            memory_bytes: TREE_BASE_BYTES,
            tree,
        };
        for (rank, pair) in self.iter(0..self.len()).enumerate() {
            large.splice(rank, false, Some(pair));
        }
        large
    }
}

/// For layouts whose keys rise.
impl Collection {
    /// The rank of the key with its value, or the rank that it would have.
    pub fn search(&self, key: &[u8]) -> Result<(usize, &[u8]), usize> {
        if let Form::Large(large) = &self.0 {
            return large.tree.search(key).map(|(rank, element)| (rank, element.pair().1));
        }
        match self.iter(0..self.len()).enumerate().find(|(_, (other, _))| *other >= key) {
            Some((rank, (other, value))) if other == key => Ok((rank, value)),
            Some((rank, _)) => Err(rank),
            None => Err(self.len()),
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

    pub fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.search(key).ok().map(|(_, value)| value)
    }

    /// Returns whether the key is new.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> bool {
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

/// `None`: the result would be too large to be packed.
fn splice_packed(
    bytes: &[u8],
    rank: usize,
    removes: bool,
    new: Option<Pair<'_>>,
) -> Option<Rc<[u8]>> {
    let (bytes, order) = split_order(bytes);
    let from = skip_packed(&bytes[HEAD_BYTES..], rank);
    let before = &bytes[..bytes.len() - from.len()];
    let (old, after) =
        unpack(from).filter(|_| removes).map_or((None, from), |it| (Some(it.0), it.1));
    let (key, value) = new.unwrap_or_default();
    let lengths = [u8::try_from(key.len()).ok()?, u8::try_from(value.len()).ok()?];
    let lengths = if new.is_some() { &lengths[..] } else { &[] };
    let parts = [before, lengths, key, value, after];
    let count = usize::from(bytes[1]) + usize::from(new.is_some()) - usize::from(old.is_some());
    if count > PACKED_ELEMENTS_MAX
        || parts.iter().map(|it| it.len()).sum::<usize>() > PACKED_BYTES_MAX
    {
        return None;
    }
    let (old, new) = (old.map(hash_of), new.map(hash_of));
    let digest = super::number_at(bytes, 2).wrapping_add(new.unwrap_or(0));
    let digest = digest.wrapping_sub(old.unwrap_or(0));
    let order = order.map(OrderHash::of).map(|mut order| {
        order.seek(rank, usize::from(bytes[1]), |ranks| {
            let first = if ranks.start == rank { from } else { &bytes[HEAD_BYTES..] };
            Elements(Source::Packed(first, ranks.len())).map(hash_of)
        });
        order.splice(rank, old, new);
        order.value.to_be_bytes()
    });
    let order = order.as_ref().map_or(&[][..], |bytes| bytes);
    let mut head = [bytes[0], count as u8, 0, 0, 0, 0, 0, 0, 0, 0];
    head[2..].copy_from_slice(&digest.to_be_bytes());
    Some(joined([&head, &before[HEAD_BYTES..], lengths, key, value, after, order]))
}

impl Large {
    fn splice(&mut self, rank: usize, removes: bool, new: Option<Pair<'_>>) {
        let element = new.map(|(key, value)| Element::new(key, value));
        let new = element.as_ref().map(Element::hash);
        self.memory_bytes += element.as_ref().map_or(0, Element::memory_bytes);
        let is_list = self.layout == Layout::List;
        if is_list && removes != new.is_some() {
            self.seek(rank);
        }
        let old = match (element, removes) {
            (Some(element), false) => {
                self.tree.insert(rank, element);
                None
            }
            (Some(element), true) => Some(std::mem::replace(self.tree.get_mut(rank), element)),
            (None, _) => Some(self.tree.remove(rank)),
        };
        self.memory_bytes -= old.as_ref().map_or(0, Element::memory_bytes);
        let old = old.as_ref().map(Element::hash);
        self.digest = self.digest.wrapping_add(new.unwrap_or(0)).wrapping_sub(old.unwrap_or(0));
        if is_list {
            self.order.get_mut().splice(rank, old, new);
        }
    }

    fn seek(&self, rank: usize) {
        let mut order = self.order.get();
        order.seek(rank, self.tree.len(), |ranks| self.tree.iter(ranks).map(Element::hash));
        self.order.set(order);
    }
}

pub(crate) struct Elements<'a>(Source<'a>);

enum Source<'a> {
    /// The bytes from the next element on, and how many elements are left.
    Packed(&'a [u8], usize),
    Tree(tree::Iter<'a, Element>),
}

impl<'a> Elements<'a> {
    /// The next element from the back if `is_reversed`, otherwise from the front.
    pub fn next_from(&mut self, is_reversed: bool) -> Option<Pair<'a>> {
        if is_reversed { self.next_back() } else { self.next() }
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Pair<'a>;

    fn next(&mut self) -> Option<Pair<'a>> {
        match &mut self.0 {
            Source::Packed(bytes, left) => {
                *left = left.checked_sub(1)?;
                let (pair, rest) = unpack(bytes)?;
                *bytes = rest;
                Some(pair)
            }
            Source::Tree(elements) => elements.next().map(Element::pair),
        }
    }
}

impl<'a> DoubleEndedIterator for Elements<'a> {
    fn next_back(&mut self) -> Option<Pair<'a>> {
        match &mut self.0 {
            Source::Packed(bytes, left) => {
                *left = left.checked_sub(1)?;
                unpack(skip_packed(bytes, *left)).map(|(pair, _)| pair)
            }
            Source::Tree(elements) => elements.next_back().map(Element::pair),
        }
    }
}

/// Shows the elements, so equal collections look alike in both forms.
impl fmt::Debug for Collection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |bytes: &[u8]| bytes.escape_ascii().to_string();
        write!(f, "{:?}", self.layout())?;
        let elements = self.iter(0..self.len());
        f.debug_map().entries(elements.map(|(key, value)| (shown(key), shown(value)))).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    #[test]
    fn a_collection_takes_no_more_than_a_shared_slice() {
        assert_eq!((size_of::<Collection>(), size_of::<Element>()), (16, 40));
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
            let pairs = || model.iter().map(|(key, value)| (&key[..], &value[..]));
            prop_assert!(collection.iter(0..usize::MAX).eq(pairs()));
            prop_assert!(collection.iter(1..usize::MAX).rev().eq(pairs().skip(1).rev()));
            let ones = pairs().filter(|(key, _)| key.starts_with(&[1]));
            prop_assert!(collection.iter(collection.section(&[1])).eq(ones));
            let mut copy = Collection::new(Layout::Hash);
            pairs().for_each(|(key, value)| copy.push(key, value));
            prop_assert_eq!(copy.digest(), collection.digest());
            prop_assert_eq!(copy.memory_bytes(), collection.loaded_bytes());
        }
    }
}
