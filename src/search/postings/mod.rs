//! A sorted set of postings: pairs of a value and a document's number, each with a [`Summary`]. It is a
//! copy-on-write B+ tree with ranks, so a clone costs nothing, and two searches give the size of any
//! range. All leaves have the same depth, and only the root may be empty.
//!
//! A removal takes effect at once. Marks for a later sweep would be cheaper, but scores depend on how
//! many documents have a word, and must be alike at all nodes.

mod batch;
mod leaf;
mod reading;

pub(super) use batch::Batch;
pub(super) use leaf::Run;
pub(super) use reading::{Cursor, Runs};

use super::summary::Summary;
use leaf::Leaf;
use raftkv_util::allocation::{allocation_bytes, shared_bytes};
use raftkv_util::cpu::warm;
use std::ops::Range;
use std::rc::Rc;

/// A longer value is cut. Whoever reads the postings checks the document itself afterwards.
pub(super) const POSTED_BYTES_MAX: usize = 256;
/// The work of one insertion, removal or search.
pub(super) const POSTING_WORK: usize = 700;
const NODE_WEIGHT_MAX: usize = 2048;
const CHILDREN_MAX: usize = 32;
/// What a child weighs in an inner node. A leaf weighs its bytes.
const CHILD_WEIGHT: usize = NODE_WEIGHT_MAX / CHILDREN_MAX;
/// Two neighbours that weigh no more than this become one node.
const JOINED_WEIGHT_MAX: usize = NODE_WEIGHT_MAX * 3 / 4;
const HEAD_BYTES: usize = 15;

pub(super) fn posted(value: &[u8]) -> &[u8] {
    &value[..value.len().min(POSTED_BYTES_MAX)]
}

/// Makes the lowest value that is above all with this prefix. The class of a label always has room.
pub(super) fn pass_prefix(prefix: &mut Vec<u8>) {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX).expect("no class is that high");
    prefix.truncate(last + 1);
    prefix[last] += 1;
}

/// The first of `0..len` that is not before, if all that are before come first.
#[inline]
pub(super) fn partition(len: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, len);
    while low < high {
        let middle = low.midpoint(high);
        if is_before(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

/// Keeps the capacity close to the length, which doubling would not.
#[inline]
fn make_space<T>(items: &mut Vec<T>, added: usize) {
    let needed = items.len() + added;
    if needed > items.capacity() || needed < items.capacity() / 2 {
        let mut fresh =
            Vec::with_capacity(allocation_bytes(needed * size_of::<T>()) / size_of::<T>());
        fresh.append(items);
        *items = fresh;
    }
}

fn vector_bytes<T>(items: &Vec<T>) -> usize {
    allocation_bytes(items.capacity() * size_of::<T>())
}

/// A place among the postings. Most comparisons need only `head` and `number`, and so read no other
/// memory. The fields are in the order in which they decide.
#[derive(Clone, Default)]
struct Bound<Tail> {
    /// The value's first bytes, filled up with zeros, and then its length, up to one more than those.
    /// A `u128` would need padding.
    head: [u8; HEAD_BYTES + 1],
    /// Its further bytes.
    tail: Option<Tail>,
    number: u32,
}

impl<'a> Bound<&'a [u8]> {
    #[inline]
    fn at(value: &'a [u8], number: u32) -> Self {
        let (first, tail) = value.split_at(value.len().min(HEAD_BYTES));
        let mut head = [0; HEAD_BYTES + 1];
        head[..first.len()].copy_from_slice(first);
        head[HEAD_BYTES] = value.len().min(HEAD_BYTES + 1) as u8;
        let tail = Some(tail).filter(|it| !it.is_empty());
        Bound { head, tail, number }
    }
}

#[derive(Clone)]
struct Child {
    /// Above all earlier postings, and not above any of this child.
    bound: Bound<Rc<[u8]>>,
    tree: Postings,
}

impl Child {
    /// Whether this place is in this child or in a later one.
    #[inline]
    fn is_reached_by(&self, wanted: &Bound<&[u8]>) -> bool {
        let (own, head) = (u128::from_be_bytes(self.bound.head), u128::from_be_bytes(wanted.head));
        if wanted.tail.is_none() {
            return own < head + u128::from(self.bound.number <= wanted.number);
        }
        (own, self.bound.tail.as_deref(), self.bound.number) <= (head, wanted.tail, wanted.number)
    }
}

#[inline]
fn child_for(children: &[Child], wanted: &Bound<&[u8]>) -> usize {
    children[1..].partition_point(|child| child.is_reached_by(wanted))
}

#[derive(Clone)]
enum Node {
    Leaf(Leaf),
    Inner(Vec<Child>),
}

impl Node {
    fn weight(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.weight(),
            Node::Inner(children) => children.len() * CHILD_WEIGHT,
        }
    }

    /// Moves the upper half to a new node.
    #[cold]
    fn split(&mut self) -> Child {
        match self {
            Node::Leaf(leaf) => {
                let upper = leaf.split();
                let (value, number) = upper.first();
                let Bound { head, tail, .. } = Bound::at(value, number);
                let bound = Bound { head, tail: tail.map(Rc::from), number };
                Child { bound, tree: Postings::of(Node::Leaf(upper)) }
            }
            Node::Inner(children) => {
                let upper = children.split_off(children.len() / 2);
                make_space(children, 0);
                Child { bound: upper[0].bound.clone(), tree: Postings::of(Node::Inner(upper)) }
            }
        }
    }

    fn join(&mut self, next: &Child) {
        match (self, &*next.tree.node) {
            (Node::Leaf(leaf), Node::Leaf(next)) => leaf.append(next, 0..next.len()),
            (Node::Inner(children), Node::Inner(more)) => {
                // The bound of a first child is not kept up to date.
                let first = Child { tree: more[0].tree.clone(), ..next.clone() };
                children.extend([first].into_iter().chain(more[1..].iter().cloned()));
            }
            _ => unreachable!("all leaves have the same depth"),
        }
    }
}

/// Removes a child that is empty, or joins it with a light neighbour. Returns whether it did.
fn rebalance(children: &mut Vec<Child>, at: usize) -> bool {
    if children[at].tree.len == 0 {
        children.remove(at);
        return true;
    }
    let weight = |at: usize| children[at].tree.node.weight();
    // The lighter of two finds that out, so most removals read no neighbour.
    if weight(at) > JOINED_WEIGHT_MAX / 2 {
        return false;
    }
    let can_join = |upper: &usize| {
        (1..children.len()).contains(upper)
            && weight(upper - 1) + weight(*upper) <= JOINED_WEIGHT_MAX
    };
    let Some(upper) = [at, at + 1].into_iter().find(can_join) else { return false };
    let next = children.remove(upper);
    let lower = &mut children[upper - 1].tree;
    Rc::make_mut(&mut lower.node).join(&next);
    lower.recount();
    true
}

/// An insertion or a removal on its way down.
struct Change<'a> {
    value: &'a [u8],
    bound: Bound<&'a [u8]>,
    /// `None` removes.
    summary: Option<Summary>,
    /// It has begun or ended a group of its leaf.
    is_alone: bool,
    /// The children that it takes next, as far as they are known.
    path: &'a [u8],
    /// A node was split, joined or removed, so paths from before are wrong.
    has_moved_children: bool,
}

impl<'a> Change<'a> {
    fn new(value: &'a [u8], bound: Bound<&'a [u8]>, summary: Option<Summary>) -> Self {
        Change { value, bound, summary, is_alone: false, path: &[], has_moved_children: false }
    }
}

#[derive(Clone)]
pub(super) struct Postings {
    len: usize,
    heap_bytes: usize,
    node: Rc<Node>,
}

impl Default for Postings {
    fn default() -> Self {
        Postings::of(Node::Leaf(Leaf::default()))
    }
}

impl Postings {
    fn of(node: Node) -> Self {
        let mut tree = Postings { len: 0, heap_bytes: 0, node: Rc::new(node) };
        tree.recount();
        tree
    }

    fn recount(&mut self) {
        self.heap_bytes = shared_bytes(size_of::<Node>());
        match &*self.node {
            Node::Leaf(leaf) => {
                self.len = leaf.len();
                self.heap_bytes += leaf.heap_bytes();
            }
            Node::Inner(children) => {
                self.len = 0;
                self.heap_bytes += vector_bytes(children);
                for Child { bound, tree } in children {
                    self.len += tree.len;
                    self.heap_bytes += tree.heap_bytes;
                    self.heap_bytes += bound.tail.as_ref().map_or(0, |it| shared_bytes(it.len()));
                }
            }
        }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    /// A posting that exists gets the new summary.
    pub fn insert(&mut self, value: &[u8], number: u32, summary: Summary) {
        let value = posted(value);
        self.change(&mut Change::new(value, Bound::at(value, number), Some(summary)));
    }

    /// Does nothing if the posting does not exist.
    pub fn remove(&mut self, value: &[u8], number: u32) {
        let value = posted(value);
        self.change(&mut Change::new(value, Bound::at(value, number), None));
    }

    fn change(&mut self, change: &mut Change) {
        if let Some(upper) = self.change_below(change) {
            let lower = Child { bound: Bound::default(), tree: self.clone() };
            *self = Postings::of(Node::Inner(vec![lower, upper]));
        }
        while let Node::Inner(children) = &*self.node
            && children.len() <= 1
        {
            *self = children.first().map(|only| only.tree.clone()).unwrap_or_default();
        }
    }

    /// Returns the upper half of a node that has become too heavy.
    fn change_below(&mut self, change: &mut Change) -> Option<Child> {
        let node = Rc::make_mut(&mut self.node);
        match node {
            Node::Leaf(leaf) => {
                change.is_alone = match change.summary {
                    Some(summary) => leaf.insert(change.value, change.bound.number, summary),
                    None => leaf.remove(change.value, change.bound.number),
                }
            }
            Node::Inner(children) => {
                let known = change.path.split_off_first().map(|at| usize::from(*at));
                let at = known.unwrap_or_else(|| child_for(children, &change.bound));
                debug_assert_eq!(at, child_for(children, &change.bound));
                let tree = &mut children[at].tree;
                let others = (self.len - tree.len, self.heap_bytes - tree.heap_bytes);
                let upper = tree.change_below(change);
                (self.len, self.heap_bytes) = (others.0 + tree.len, others.1 + tree.heap_bytes);
                if let Some(upper) = upper {
                    make_space(children, 1);
                    children.insert(at + 1, upper);
                } else if change.summary.is_some() || !rebalance(children, at) {
                    return None;
                }
                change.has_moved_children = true;
            }
        }
        let upper = (node.weight() > NODE_WEIGHT_MAX).then(|| node.split());
        change.has_moved_children |= upper.is_some();
        self.recount();
        upper
    }

    /// How many postings come before this one.
    fn rank(&self, value: &[u8], number: u32) -> usize {
        let (mut tree, mut before, wanted) = (self, 0, Bound::at(value, number));
        loop {
            match &*tree.node {
                Node::Leaf(leaf) => return before + leaf.rank(value, number),
                Node::Inner(children) => {
                    warm(&children[..]);
                    let at = child_for(children, &wanted);
                    before += children[..at].iter().map(|child| child.tree.len).sum::<usize>();
                    tree = &children[at].tree;
                }
            }
        }
    }

    /// The ranks of a value's postings, without one that has the highest number.
    pub fn ranks_of(&self, value: &[u8]) -> Range<usize> {
        self.rank(posted(value), 0)..self.rank(posted(value), u32::MAX)
    }

    /// The ranks of the values from `low` up to those that begin with `high`.
    pub fn ranks_between(&self, low: &[u8], high: &[u8]) -> Range<usize> {
        let mut end = posted(high).to_vec();
        pass_prefix(&mut end);
        self.rank(posted(low), 0)..self.rank(&end, 0)
    }

    /// Frees the top node, unless a clone has it too, and adds its subtrees to `rest`.
    pub fn free_top(self, rest: &mut Vec<Postings>) {
        if let Some(Node::Inner(children)) = Rc::into_inner(self.node) {
            rest.extend(children.into_iter().map(|child| child.tree));
        }
    }
}
