//! A copy-on-write B+ tree that finds items by rank and by key.
//!
//! A clone shares all nodes, and a change copies only the shared nodes on its path. That is how
//! snapshots, transactions, scripts and long reads keep an old version without copying it. No crate has
//! ranks, sharing and freeing in steps together.
//!
//! The tree does not enforce an order: the caller chooses the rank of each new item. [`Tree::search`] is
//! meaningful only if the keys rise.

use crate::kv::Key;
use std::ops::Range;
use std::rc::Rc;

/// The most items of a leaf, and children of an inner node.
const WIDTH: usize = 32;
/// A node grows by this many places at a time, so that little of its memory is unused.
const GROWTH: usize = 4;

pub(super) trait Keyed: Clone {
    fn key(&self) -> &[u8];

    /// The place of a key among the items of a leaf, as a binary search reports it. `head` is its
    /// [`head_of`].
    fn find(items: &[Self], key: &[u8], _head: u64) -> Result<usize, usize> {
        items.binary_search_by(|item| item.key().cmp(key))
    }
}

/// The first eight bytes of a key, filled up with zeros. Keys with different heads have their order.
#[inline]
pub(super) fn head_of(key: &[u8]) -> u64 {
    match key.first_chunk() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => key.iter().zip((0..8).rev()).map(|(byte, at)| u64::from(*byte) << (8 * at)).sum(),
    }
}

/// The places of the entries with this head. It looks at all of them: the CPU then fetches their cache
/// lines together, where a binary search would wait for one after the other.
#[inline]
pub(super) fn places_of<E>(entries: &[E], head_of: impl Fn(&E) -> u64, head: u64) -> Range<usize> {
    if let [first, .., last] = entries
        && (head_of(first), head_of(last)) == (head, head)
    {
        return 0..entries.len();
    }
    let (below, up_to) = entries.iter().map(head_of).fold((0, 0), |(below, up_to), other| {
        (below + usize::from(other < head), up_to + usize::from(other <= head))
    });
    below..up_to
}

/// Two ordered sequences as one.
pub(crate) fn merged<T>(
    one: impl Iterator<Item = T>,
    other: impl Iterator<Item = T>,
    is_before: impl Fn(&T, &T) -> bool,
) -> impl Iterator<Item = T> {
    let (mut one, mut other) = (one.peekable(), other.peekable());
    std::iter::from_fn(move || {
        let is_first = |item: &T| other.peek().is_none_or(|other| is_before(item, other));
        one.next_if(is_first).or_else(|| other.next())
    })
}

#[derive(Clone)]
pub(super) struct Tree<T> {
    root: Rc<Node<T>>,
    len: usize,
    /// The rank after that of the newest item. An item that gets it continues a run of rising keys.
    run_rank: usize,
}

/// Only the root may be empty.
enum Node<T> {
    Leaf(Vec<T>),
    Inner(Vec<Child<T>>),
}

/// A node is copied in order to change it, so a leaf gets a spare place.
impl<T: Clone> Clone for Node<T> {
    fn clone(&self) -> Self {
        match self {
            Node::Leaf(items) => {
                let mut copy = Vec::with_capacity(WIDTH.min(items.len() + 1));
                copy.extend_from_slice(items);
                Node::Leaf(copy)
            }
            Node::Inner(children) => Node::Inner(children.clone()),
        }
    }
}

#[derive(Clone)]
struct Child<T> {
    len: usize,
    first: Key,
    /// The [`head_of`] `first`.
    head: u64,
    node: Rc<Node<T>>,
}

impl<T> Default for Tree<T> {
    fn default() -> Self {
        Tree { root: Rc::new(Node::Leaf(Vec::new())), len: 0, run_rank: 0 }
    }
}

impl<T: Keyed> Tree<T> {
    pub fn len(&self) -> usize {
        self.len
    }

    /// The rank of the key with its item, or the rank that it would have.
    pub fn search(&self, key: &[u8]) -> Result<(usize, &T), usize> {
        let (mut node, mut before, head) = (&*self.root, 0, head_of(key));
        loop {
            match node {
                Node::Leaf(items) => {
                    return match T::find(items, key, head) {
                        Ok(at) => Ok((before + at, &items[at])),
                        Err(at) => Err(before + at),
                    };
                }
                Node::Inner(children) => {
                    let later = &children[1..];
                    let tied = places_of(later, |child| child.head, head);
                    let at = tied.start + later[tied].partition_point(|child| *child.first <= *key);
                    before += children[..at].iter().map(|child| child.len).sum::<usize>();
                    node = &children[at].node;
                }
            }
        }
    }

    /// How many items have smaller keys.
    pub fn rank(&self, key: &[u8]) -> usize {
        self.search(key).map_or_else(|rank| rank, |(rank, _)| rank)
    }

    /// The leaf that has this rank, and the place in it.
    fn leaf(&self, mut rank: usize) -> (&[T], usize) {
        let (mut node, mut len) = (&*self.root, self.len);
        loop {
            match node {
                Node::Leaf(items) => return (items, rank),
                Node::Inner(children) => {
                    let child = &children[locate(children, len, &mut rank)];
                    (node, len) = (&child.node, child.len);
                }
            }
        }
    }

    pub fn get(&self, rank: usize) -> Option<&T> {
        let (items, at) = self.leaf(rank);
        items.get(at)
    }

    /// The caller must not change the key.
    pub fn get_mut(&mut self, mut rank: usize) -> &mut T {
        let (mut node, mut len) = (&mut self.root, self.len);
        loop {
            match Rc::make_mut(node) {
                Node::Leaf(items) => return &mut items[rank],
                Node::Inner(children) => {
                    let at = locate(children, len, &mut rank);
                    len = children[at].len;
                    node = &mut children[at].node;
                }
            }
        }
    }

    pub fn insert(&mut self, rank: usize, item: T) {
        let is_in_run = std::mem::replace(&mut self.run_rank, rank + 1) == rank || rank == self.len;
        let right = Rc::make_mut(&mut self.root).insert(self.len, rank, item, is_in_run);
        self.len += 1;
        if let Some(right) = right {
            let children = vec![Child::of(Rc::clone(&self.root)), Child::of(Rc::new(right))];
            self.root = Rc::new(Node::Inner(children));
        }
    }

    pub fn remove(&mut self, rank: usize) -> T {
        let item = Rc::make_mut(&mut self.root).remove(self.len, rank);
        self.len -= 1;
        while let Node::Inner(children) = &*self.root
            && let [only] = &children[..]
        {
            self.root = Rc::clone(&only.node);
        }
        item
    }

    pub fn iter(&self, ranks: Range<usize>) -> Iter<'_, T> {
        Iter { tree: self, ranks: ranks.start..ranks.end.min(self.len), front: &[], back: &[] }
    }
}

/// The child that has this rank among `len` items, or the last one. `rank` becomes the rank within that
/// child. It counts from the nearer end, because queues and streams work at both.
fn locate<T>(children: &[Child<T>], len: usize, rank: &mut usize) -> usize {
    if *rank > len / 2 {
        let mut at = children.len() - 1;
        let mut start = len - children[at].len;
        while start > *rank {
            at -= 1;
            start -= children[at].len;
        }
        *rank -= start;
        return at;
    }
    let mut at = 0;
    while at + 1 < children.len() && *rank >= children[at].len {
        *rank -= children[at].len;
        at += 1;
    }
    at
}

/// Returns the upper half if the node has become too wide.
fn insert_or_split<E>(entries: &mut Vec<E>, at: usize, entry: E) -> Option<Vec<E>> {
    if entries.len() == entries.capacity() {
        entries.reserve_exact(GROWTH);
    }
    entries.insert(at, entry);
    (entries.len() > WIDTH).then(|| {
        let upper = entries.split_off(WIDTH / 2);
        entries.shrink_to_fit();
        upper
    })
}

impl<T: Keyed> Child<T> {
    fn of(node: Rc<Node<T>>) -> Self {
        let len = match &*node {
            Node::Leaf(items) => items.len(),
            Node::Inner(children) => children.iter().map(|child| child.len).sum(),
        };
        let first = node.first_key();
        Child { len, head: head_of(&first), first, node }
    }

    fn renew_first(&mut self) {
        self.first = self.node.first_key();
        self.head = head_of(&self.first);
    }
}

impl<T: Keyed> Node<T> {
    fn first_key(&self) -> Key {
        match self {
            Node::Leaf(items) => items[0].key().into(),
            Node::Inner(children) => children[0].first.clone(),
        }
    }

    fn width(&self) -> usize {
        match self {
            Node::Leaf(items) => items.len(),
            Node::Inner(children) => children.len(),
        }
    }

    fn insert(&mut self, len: usize, mut rank: usize, item: T, is_in_run: bool) -> Option<Self> {
        let children = match self {
            // The run leaves a leaf without spare places behind, and goes on in the same memory. Growing
            // in steps would leave gaps in the heap.
            Node::Leaf(items) if is_in_run && items.len() == WIDTH && rank >= WIDTH / 2 => {
                let passed = items.drain(..rank).collect();
                items.insert(0, item);
                return Some(Node::Leaf(std::mem::replace(items, passed)));
            }
            Node::Leaf(items) => return insert_or_split(items, rank, item).map(Node::Leaf),
            Node::Inner(children) => children,
        };
        let at = locate(children, len, &mut rank);
        let child = &mut children[at];
        let upper = Rc::make_mut(&mut child.node).insert(child.len, rank, item, is_in_run);
        child.len += 1;
        if rank == 0 {
            child.renew_first();
        }
        let upper = Child::of(Rc::new(upper?));
        child.len -= upper.len;
        insert_or_split(children, at + 1, upper).map(Node::Inner)
    }

    fn remove(&mut self, len: usize, mut rank: usize) -> T {
        let children = match self {
            Node::Leaf(items) => return items.remove(rank),
            Node::Inner(children) => children,
        };
        let at = locate(children, len, &mut rank);
        let child = &mut children[at];
        let item = Rc::make_mut(&mut child.node).remove(child.len, rank);
        child.len -= 1;
        if child.len == 0 {
            children.remove(at);
            return item;
        }
        if rank == 0 {
            child.renew_first();
        }
        if child.node.width() < WIDTH / 4 {
            Node::merge(children, at.saturating_sub(1));
        }
        item
    }

    /// Joins the child at this place with the next one, if there is one and both fit into a node.
    fn merge(children: &mut Vec<Child<T>>, at: usize) {
        let Some([lower, upper]) = children.get(at..at + 2) else { return };
        if lower.node.width() + upper.node.width() > WIDTH * 3 / 4 {
            return;
        }
        let upper = children.remove(at + 1);
        let lower = &mut children[at];
        lower.len += upper.len;
        match (Rc::make_mut(&mut lower.node), Rc::unwrap_or_clone(upper.node)) {
            (Node::Leaf(lower), Node::Leaf(upper)) => join(lower, upper),
            (Node::Inner(lower), Node::Inner(upper)) => join(lower, upper),
            _ => unreachable!("all leaves have the same depth"),
        }
    }
}

fn join<E>(lower: &mut Vec<E>, upper: Vec<E>) {
    lower.reserve_exact(upper.len());
    lower.extend(upper);
}

pub(super) struct Iter<'a, T> {
    tree: &'a Tree<T>,
    ranks: Range<usize>,
    /// The rest of the present leaf at each end.
    front: &'a [T],
    back: &'a [T],
}

impl<'a, T: Keyed> Iterator for Iter<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        let rank = self.ranks.next()?;
        if self.front.is_empty() {
            let (items, at) = self.tree.leaf(rank);
            self.front = &items[at..];
        }
        self.front.split_off_first()
    }
}

impl<'a, T: Keyed> DoubleEndedIterator for Iter<'a, T> {
    fn next_back(&mut self) -> Option<&'a T> {
        let rank = self.ranks.next_back()?;
        if self.back.is_empty() {
            let (items, at) = self.tree.leaf(rank);
            self.back = &items[..=at];
        }
        self.back.split_off_last()
    }
}

/// Trees that are freed one node at a time.
pub(super) struct Remains<T>(Vec<Rc<Node<T>>>);

impl<T> Default for Remains<T> {
    fn default() -> Self {
        Remains(Vec::new())
    }
}

impl<T> Remains<T> {
    pub fn add(&mut self, tree: Tree<T>) {
        // A root that another tree shares is not freed here.
        if tree.len > 0 && Rc::strong_count(&tree.root) == 1 {
            self.0.push(tree.root);
        }
    }

    pub fn append(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Frees one node, and returns the items that nobody else has. `None`: nothing was left.
    pub fn free_node(&mut self) -> Option<Vec<T>> {
        match Rc::into_inner(self.0.pop()?) {
            Some(Node::Leaf(items)) => return Some(items),
            Some(Node::Inner(children)) => {
                let nodes = children.into_iter().map(|it| it.node);
                self.0.extend(nodes.filter(|node| Rc::strong_count(node) == 1));
            }
            None => {}
        }
        Some(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Keyed for [u8; 4] {
        fn key(&self) -> &[u8] {
            self
        }
    }

    fn assert_same(tree: &Tree<[u8; 4]>, model: &[[u8; 4]]) {
        assert!(tree.iter(0..usize::MAX).eq(model));
        assert!(tree.iter(0..tree.len()).rev().eq(model.iter().rev()));
        assert_eq!(tree.get(model.len()), None);
    }

    #[test]
    fn it_is_a_sorted_list_while_it_grows_and_shrinks_and_clones_stay_as_they_were() {
        let mut rng = fastrand::Rng::with_seed(1);
        let (mut tree, mut model, mut clones) = (Tree::default(), Vec::new(), Vec::new());
        for step in 0..60_000 {
            let key = rng.u32(..20_000).to_be_bytes();
            let found = tree.search(&key).map(|(rank, _)| rank);
            assert_eq!(found, model.binary_search(&key));
            match found {
                Err(rank) if step < 30_000 => {
                    tree.insert(rank, key);
                    model.insert(rank, key);
                }
                Ok(rank) | Err(rank) if !model.is_empty() => {
                    let rank = if step % 3 == 0 { 0 } else { rank % model.len() };
                    assert_eq!(tree.remove(rank), model.remove(rank));
                }
                _ => {}
            }
            if step % 2500 == 0 {
                clones.push((tree.clone(), model.clone()));
            }
        }
        assert_eq!(tree.len(), 0);
        assert!(clones.iter().any(|(tree, _)| tree.len() > WIDTH * WIDTH));
        clones.iter().for_each(|(tree, model)| assert_same(tree, model));
    }

    /// The places of all leaves.
    fn capacity(node: &Node<[u8; 4]>) -> Vec<usize> {
        match node {
            Node::Leaf(items) => vec![items.capacity()],
            Node::Inner(children) => children.iter().flat_map(|it| capacity(&it.node)).collect(),
        }
    }

    #[test]
    fn rising_keys_fill_their_leaves_also_before_other_keys() {
        for later in [0, 1, 5] {
            let mut tree = Tree::default();
            let keys = (10_000..10_000 + later).chain(0..10_000_u32).map(u32::to_be_bytes);
            keys.for_each(|key| tree.insert(tree.rank(&key), key));
            assert_same(&tree, &Vec::from_iter((0..10_000 + later).map(u32::to_be_bytes)));
            let leaves = capacity(&tree.root);
            assert!(leaves.iter().sum::<usize>() <= tree.len() + WIDTH, "{later}");
            assert!(leaves.len() <= 2 + tree.len() / (WIDTH - later as usize), "{later}");
        }
    }

    #[test]
    fn a_change_copies_one_leaf_and_only_that_is_freed_with_the_old_version() {
        let mut tree = Tree::default();
        (0..100_000_u32).for_each(|number| tree.insert(number as usize, number.to_be_bytes()));
        let old = tree.clone();
        tree.remove(50_000);
        let mut remains = Remains::default();
        remains.add(old);
        let freed: usize = std::iter::from_fn(|| remains.free_node()).map(|it| it.len()).sum();
        assert!((1..=WIDTH).contains(&freed), "{freed}");
    }
}
