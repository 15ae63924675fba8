//! A copy-on-write B+ tree that finds items by rank and by key.
//!
//! A clone shares all nodes, and a change copies only the shared nodes on its path. That is how
//! snapshots, transactions, scripts and long reads keep an old version without copying it. No crate has
//! ranks, sharing and freeing in steps together.
//!
//! The tree does not enforce an order: the caller chooses the rank of each new item. [`Tree::search`] is
//! meaningful only if the keys rise.

use crate::kv::Key;
use std::cmp::Ordering;
use std::ops::Range;
use std::rc::Rc;

/// The most items of a leaf, and children of an inner node.
const WIDTH: usize = 32;
/// A node grows by this many places at a time, so that little of its memory is unused.
const GROWTH: usize = 4;

pub(super) trait Keyed: Clone {
    fn key(&self) -> &[u8];

    fn compare(&self, key: &[u8]) -> Ordering {
        self.key().cmp(key)
    }
}

#[derive(Clone)]
pub(super) struct Tree<T> {
    root: Rc<Node<T>>,
    len: usize,
}

/// Only the root may be empty.
#[derive(Clone)]
enum Node<T> {
    Leaf(Vec<T>),
    Inner(Vec<Child<T>>),
}

#[derive(Clone)]
struct Child<T> {
    len: usize,
    first: Key,
    node: Rc<Node<T>>,
}

impl<T> Default for Tree<T> {
    fn default() -> Self {
        Tree { root: Rc::new(Node::Leaf(Vec::new())), len: 0 }
    }
}

impl<T: Keyed> Tree<T> {
    pub fn len(&self) -> usize {
        self.len
    }

    /// The rank of the key with its item, or the rank that it would have.
    pub fn search(&self, key: &[u8]) -> Result<(usize, &T), usize> {
        let (mut node, mut before) = (&*self.root, 0);
        loop {
            match node {
                Node::Leaf(items) => {
                    return match items.binary_search_by(|item| item.compare(key)) {
                        Ok(at) => Ok((before + at, &items[at])),
                        Err(at) => Err(before + at),
                    };
                }
                Node::Inner(children) => {
                    let at = children[1..].partition_point(|child| *child.first <= *key);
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
        let mut node = &*self.root;
        loop {
            match node {
                Node::Leaf(items) => return (items, rank),
                Node::Inner(children) => node = &children[locate(children, &mut rank)].node,
            }
        }
    }

    pub fn get(&self, rank: usize) -> Option<&T> {
        let (items, at) = self.leaf(rank);
        items.get(at)
    }

    /// The caller must not change the key.
    pub fn get_mut(&mut self, mut rank: usize) -> &mut T {
        let mut node = &mut self.root;
        loop {
            match Rc::make_mut(node) {
                Node::Leaf(items) => return &mut items[rank],
                Node::Inner(children) => {
                    let at = locate(children, &mut rank);
                    node = &mut children[at].node;
                }
            }
        }
    }

    pub fn insert(&mut self, rank: usize, item: T) {
        self.len += 1;
        if let Some(right) = Rc::make_mut(&mut self.root).insert(rank, item) {
            let children = vec![Child::of(Rc::clone(&self.root)), Child::of(Rc::new(right))];
            self.root = Rc::new(Node::Inner(children));
        }
    }

    pub fn remove(&mut self, rank: usize) -> T {
        self.len -= 1;
        let item = Rc::make_mut(&mut self.root).remove(rank);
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

/// The child that has this rank, or the last one. `rank` becomes the rank within that child.
fn locate<T>(children: &[Child<T>], rank: &mut usize) -> usize {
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
        Child { len, first: node.first_key(), node }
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

    fn insert(&mut self, mut rank: usize, item: T) -> Option<Node<T>> {
        let children = match self {
            Node::Leaf(items) => return insert_or_split(items, rank, item).map(Node::Leaf),
            Node::Inner(children) => children,
        };
        let at = locate(children, &mut rank);
        let child = &mut children[at];
        let upper = Rc::make_mut(&mut child.node).insert(rank, item);
        child.len += 1;
        if rank == 0 {
            child.first = child.node.first_key();
        }
        let upper = Child::of(Rc::new(upper?));
        child.len -= upper.len;
        insert_or_split(children, at + 1, upper).map(Node::Inner)
    }

    fn remove(&mut self, mut rank: usize) -> T {
        let children = match self {
            Node::Leaf(items) => return items.remove(rank),
            Node::Inner(children) => children,
        };
        let at = locate(children, &mut rank);
        let child = &mut children[at];
        let item = Rc::make_mut(&mut child.node).remove(rank);
        child.len -= 1;
        if child.len == 0 {
            children.remove(at);
            return item;
        }
        if rank == 0 {
            child.first = child.node.first_key();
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
            Some(Node::Inner(children)) => self.0.extend(children.into_iter().map(|it| it.node)),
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
