//! A copy-on-write B+ tree of packed leaves, which finds elements by rank and by key.
//!
//! ```text
//! BlockTree: | elements | heap bytes | first key | node |          56 bytes
//! node:      up to 32 BlockTrees, or a leaf (`leaf.rs`)            80 bytes, and its vectors
//! ```
//!
//! So a leaf of 1 to 2 KiB has about 145 bytes of overhead. All leaves have the same depth, and only the
//! root may be empty.
//!
//! A clone shares all nodes, and a change copies only the shared nodes on its path. That is how
//! snapshots, transactions, scripts and long reads keep an old version without copying it.
//!
//! The tree does not enforce an order: the caller chooses the rank of each new element.
//! [`BlockTree::search`] is meaningful only if the keys rise.

use super::Layout;
use super::block::{Block, StoredElement};
use super::leaf::{LEAF_WEIGHT_MAX, Leaf, Splice};
use super::leaf::{clone_with_capacity, insert_tightly, trim};
use super::long::LongElement;
use crate::store::evacuation::Evacuation;
use crate::{FreeBudget, Key};
use raftkv_util::allocation::{allocation_bytes, shared_bytes};
use raftkv_util::sorting::head_of;
use std::ops::Range;
use std::rc::Rc;

/// The most children of an inner node.
const WIDTH: usize = 32;
/// A [`Key`] needs two of its bytes for its form and its length.
const INLINE_KEY_BYTES_MAX: usize = size_of::<Key>() - 2;

/// A tree or a subtree. The other fields repeat what is in `node`, so that a search need not visit it.
#[derive(Clone)]
pub(super) struct BlockTree {
    len: usize,
    heap_bytes: usize,
    /// The [`head_of`] `first`.
    head: u64,
    first: Key,
    node: Rc<Node>,
}

enum Node {
    Leaf(Leaf),
    Inner(Vec<BlockTree>),
}

impl Default for Node {
    fn default() -> Self {
        Node::Leaf(Leaf::default())
    }
}

impl Clone for Node {
    fn clone(&self) -> Self {
        match self {
            Node::Leaf(leaf) => Node::Leaf(leaf.clone()),
            Node::Inner(children) => {
                Node::Inner(clone_with_capacity(children, children.capacity()))
            }
        }
    }
}

impl Node {
    /// How full the node is, on the scale of [`LEAF_WEIGHT_MAX`].
    fn weight(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.weight(),
            Node::Inner(children) => children.len() * (LEAF_WEIGHT_MAX / WIDTH),
        }
    }

    fn can_join(&self, next: &Node) -> bool {
        self.weight() + next.weight() <= LEAF_WEIGHT_MAX * 7 / 8
            && match (self, next) {
                (Node::Leaf(leaf), Node::Leaf(next)) => leaf.can_join(next),
                _ => true,
            }
    }

    /// See [`Leaf::inherit`]. That empties `old`, unless another tree shares it.
    fn inherit(&mut self, old: &mut Rc<Node>) {
        if let (Node::Leaf(leaf), Some(Node::Leaf(old))) = (self, Rc::get_mut(old)) {
            leaf.inherit(std::mem::take(old));
        }
    }
}

impl Default for BlockTree {
    fn default() -> Self {
        BlockTree::of(Node::Leaf(Leaf::default()))
    }
}

impl BlockTree {
    fn of(node: Node) -> Self {
        let (first, node) = (Key::from(&[][..]), Rc::new(node));
        let mut tree = BlockTree { len: 0, heap_bytes: 0, head: 0, first, node };
        tree.renew_first();
        tree.recount();
        tree
    }

    #[inline]
    fn renew_first(&mut self) {
        match &*self.node {
            Node::Leaf(leaf) => {
                let key = leaf.block().pop_front().map(StoredElement::key).unwrap_or_default();
                // The keys of a list are all empty, and its first element changes often.
                if !(key.is_empty() && self.first.is_empty()) {
                    self.head = head_of(&key);
                    self.first = Key::from(&key[..]);
                }
            }
            Node::Inner(children) => {
                if let Some(child) = children.first()
                    && !(child.first.is_empty() && self.first.is_empty())
                {
                    self.head = child.head;
                    self.first = child.first.clone();
                }
            }
        }
    }

    #[inline]
    fn recount(&mut self) {
        self.heap_bytes = shared_bytes(size_of::<Node>());
        match &*self.node {
            Node::Leaf(leaf) => {
                self.len = leaf.len();
                self.heap_bytes += leaf.heap_bytes();
                // The nodes above share this copy of the key.
                if self.first.len() > INLINE_KEY_BYTES_MAX {
                    self.heap_bytes += shared_bytes(self.first.len());
                }
            }
            Node::Inner(children) => {
                self.len = children.iter().map(|child| child.len).sum();
                self.heap_bytes += allocation_bytes(children.capacity() * size_of::<BlockTree>());
                self.heap_bytes += children.iter().map(|child| child.heap_bytes).sum::<usize>();
            }
        }
    }

    pub fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    /// The memory of the nodes that clones have too. This visits only the others.
    pub fn bytes_in_clones(&self) -> usize {
        match &*self.node {
            _ if Rc::strong_count(&self.node) > 1 => self.heap_bytes,
            Node::Leaf(_) => 0,
            Node::Inner(children) => children.iter().map(BlockTree::bytes_in_clones).sum(),
        }
    }

    /// The rank of the key with its element, or the rank that it would have.
    pub fn search(&self, key: &[u8]) -> Result<(usize, StoredElement<'_>), usize> {
        let (before, block) = self.block_for(key);
        match block.search(key) {
            Ok((at, element)) => Ok((before + at, element)),
            Err(at) => Err(before + at),
        }
    }

    /// The block that has the key if any has, after the rank of its first element.
    #[inline(always)]
    pub fn block_for(&self, key: &[u8]) -> (usize, Block<'_>) {
        let (mut node, mut before, head) = (&*self.node, 0, head_of(key));
        loop {
            let children = match node {
                Node::Inner(children) => children,
                Node::Leaf(leaf) => return (before, leaf.block()),
            };
            // The CPU fetches ahead of a scan, while a binary search would wait for each cache line.
            let later = &children[1..];
            let mut at = later.iter().take_while(|child| child.head < head).count();
            if later.get(at).is_some_and(|child| child.head == head) {
                at += later[at..].partition_point(|it| it.head == head && *it.first <= *key);
            }
            before += children[..at].iter().map(|child| child.len).sum::<usize>();
            node = &children[at].node;
        }
    }

    /// The block that has this rank, and the place in it.
    pub fn block_at(&self, mut rank: usize) -> (Block<'_>, usize) {
        let mut tree = self;
        loop {
            match &*tree.node {
                Node::Leaf(leaf) => return (leaf.block(), rank),
                Node::Inner(children) => tree = &children[locate(children, tree.len, &mut rank)],
            }
        }
    }

    /// An element that replaces another must have the same key.
    pub fn splice(&mut self, rank: usize, splice: &mut Splice<'_>) {
        let extends = !splice.removes && (rank == 0 || rank == self.len);
        if let Some(upper) = self.splice_below(rank, extends, splice) {
            *self = BlockTree::of(Node::Inner(vec![self.clone(), upper]));
        }
        self.collapse_root();
    }

    #[inline]
    fn collapse_root(&mut self) {
        while let Node::Inner(children) = &*self.node
            && let [only] = &children[..]
        {
            *self = only.clone();
        }
    }

    /// Returns the upper part if the node has split. `extends`: this adds to an end of the whole tree.
    fn splice_below(
        &mut self,
        mut rank: usize,
        extends: bool,
        splice: &mut Splice<'_>,
    ) -> Option<Self> {
        let stays_empty =
            || self.first.is_empty() && splice.added.is_some_and(|it| it.key_len == 0);
        let changes_first = rank == 0 && splice.removes != splice.new.is_some() && !stays_empty();
        let mut needs_recount = true;
        let upper = match Rc::make_mut(&mut self.node) {
            Node::Leaf(leaf) => splice_leaf(leaf, rank, extends, splice),
            Node::Inner(children) => {
                let at = locate(children, self.len, &mut rank);
                let child = &mut children[at];
                self.len -= child.len;
                self.heap_bytes -= child.heap_bytes;
                let upper = child.splice_below(rank, extends, splice);
                self.len += child.len;
                self.heap_bytes += child.heap_bytes;
                needs_recount =
                    upper.is_some() || (splice.has_shortened() && merge_sparse(children, at));
                upper.and_then(|upper| insert_child(children, at + 1, upper))
            }
        };
        if changes_first {
            self.renew_first();
        }
        if needs_recount {
            self.recount();
        }
        upper
    }

    /// Takes out the leaf that has this rank, or that leaf's parent if all of it is `within` these
    /// ranks. The leaf must be within them, and the whole tree must not.
    pub fn cut(&mut self, rank: usize, within: &Range<usize>) -> BlockTree {
        let is_meant = |tree: &BlockTree, start: usize| match &*tree.node {
            Node::Leaf(_) => true,
            Node::Inner(children) => {
                children[0].is_leaf() && within.start <= start && start + tree.len <= within.end
            }
        };
        let cut = self.exchange(rank, 0, Leaf::default(), &is_meant);
        self.collapse_root();
        cut
    }

    /// Replaces the leaf that has this rank by one with some of its elements.
    pub fn replace_leaf(&mut self, rank: usize, leaf: Leaf) {
        self.exchange(rank, 0, leaf, &|tree, _| tree.is_leaf());
        self.collapse_root();
    }

    fn is_leaf(&self) -> bool {
        matches!(*self.node, Node::Leaf(_))
    }

    /// Puts `leaf` in place of the first subtree on the way to `rank` that `is_meant`, and returns that.
    /// `start` is the rank of a subtree's first element in the whole tree. A `leaf` with elements
    /// inherits the allocations of the old one.
    fn exchange(
        &mut self,
        rank: usize,
        start: usize,
        leaf: Leaf,
        is_meant: &dyn Fn(&BlockTree, usize) -> bool,
    ) -> BlockTree {
        if is_meant(self, start) {
            let mut node = Node::Leaf(leaf);
            if node.weight() > 0 {
                node.inherit(&mut self.node);
            }
            return std::mem::replace(self, BlockTree::of(node));
        }
        let Node::Inner(children) = Rc::make_mut(&mut self.node) else {
            unreachable!("a leaf is always meant")
        };
        let mut in_child = rank - start;
        let at = locate(children, self.len, &mut in_child);
        let old = children[at].exchange(rank, rank - in_child, leaf, is_meant);
        merge_sparse(children, at);
        self.renew_first();
        self.recount();
        old
    }

    pub fn for_each_leaf(&self, visit: &mut dyn FnMut(&Leaf)) {
        match &*self.node {
            Node::Leaf(leaf) => visit(leaf),
            Node::Inner(children) => children.iter().for_each(|child| child.for_each_leaf(visit)),
        }
    }

    /// Shows the unshared nodes from this rank on to the evacuation. Returns the rank at which that has
    /// paused, which is above `from_rank`.
    pub fn evacuate(
        &mut self,
        from_rank: usize,
        evacuation: &mut Evacuation,
        moved: &mut Vec<LongElement>,
    ) -> Option<usize> {
        self.first.evacuate(evacuation);
        match evacuation.rc(&mut self.node) {
            None => {}
            Some(Node::Leaf(leaf)) => leaf.evacuate(evacuation, moved),
            Some(Node::Inner(children)) => {
                evacuation.vec(children);
                let mut start = 0;
                for child in children {
                    if from_rank < start + child.len
                        && let Some(rank) =
                            child.evacuate(from_rank.saturating_sub(start), evacuation, moved)
                    {
                        return Some(start + rank);
                    }
                    start += child.len;
                }
            }
        }
        evacuation.is_paused().then_some(self.len)
    }

    /// Checks the invariants, and returns the depth.
    #[cfg(test)]
    pub fn check(&self) -> usize {
        let fresh = BlockTree::of(Node::clone(&self.node));
        assert_eq!((self.len, self.heap_bytes), (fresh.len, fresh.heap_bytes));
        assert_eq!((self.head, &self.first), (fresh.head, &fresh.first));
        assert!(self.node.weight() <= LEAF_WEIGHT_MAX);
        let Node::Inner(children) = &*self.node else { return 1 };
        let depth = children[0].check();
        assert!(children.iter().all(|child| child.len > 0 && child.check() == depth));
        depth + 1
    }
}

/// The child that has this rank among `len` elements, or the last one. `rank` becomes the rank within
/// that child. Counts from the nearer end, because queues and streams work at both.
#[inline]
fn locate(children: &[BlockTree], len: usize, rank: &mut usize) -> usize {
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

fn splice_leaf(
    leaf: &mut Leaf,
    rank: usize,
    extends: bool,
    splice: &mut Splice<'_>,
) -> Option<BlockTree> {
    // Queues, streams and the loading of a snapshot leave full leaves behind, instead of halves.
    let is_hashed = matches!(splice.layout, Layout::Hash | Layout::Set | Layout::SortedSet);
    if extends
        && let (Some(new), Some(added)) = (&splice.new, &splice.added)
        && (!leaf.has_space_for(new) || (is_hashed && leaf.ends_early(new, added.hash)))
    {
        leaf.shrink();
        let mut other = Leaf::default();
        other.splice(0, splice);
        if rank == 0 {
            std::mem::swap(leaf, &mut other);
        }
        return Some(BlockTree::of(Node::Leaf(other)));
    }
    leaf.splice(rank, splice);
    (leaf.weight() > LEAF_WEIGHT_MAX).then(|| {
        let replaces_in_list = splice.removes && splice.layout == Layout::List;
        BlockTree::of(Node::Leaf(if replaces_in_list {
            leaf.split_off_end()
        } else {
            leaf.split()
        }))
    })
}

/// Returns the upper half if the node has become too wide.
#[cold]
fn insert_child(children: &mut Vec<BlockTree>, at: usize, child: BlockTree) -> Option<BlockTree> {
    insert_tightly(children, at, child);
    (children.len() > WIDTH).then(|| {
        let upper = children.split_off(WIDTH / 2);
        trim(children);
        BlockTree::of(Node::Inner(upper))
    })
}

/// Removes the child if it is empty, or joins it with a neighbour if both leave space in one node.
/// Returns whether there is one child less.
fn merge_sparse(children: &mut Vec<BlockTree>, at: usize) -> bool {
    if children[at].node.weight() >= LEAF_WEIGHT_MAX * 3 / 8 {
        return false;
    }
    let fits_with_next = |lower: &usize| match &children[*lower..] {
        [lower, upper, ..] => lower.node.can_join(&upper.node),
        _ => false,
    };
    if children[at].len == 0 {
        children.remove(at);
    } else if let Some(at) = (at.saturating_sub(1)..at + 1).find(fits_with_next) {
        let mut upper = children.remove(at + 1);
        let lower = &mut children[at];
        let mut node = match (&*lower.node, &*upper.node) {
            (Node::Leaf(lower), Node::Leaf(upper)) => {
                Node::Leaf(Leaf::joined(lower.block(), upper.block()))
            }
            (Node::Inner(lower), Node::Inner(upper)) => Node::Inner([&lower[..], upper].concat()),
            _ => unreachable!("all leaves have the same depth"),
        };
        node.inherit(&mut upper.node);
        node.inherit(&mut lower.node);
        lower.node = Rc::new(node);
        lower.recount();
    } else {
        return false;
    }
    trim(children);
    true
}

/// Trees that are freed one node at a time.
#[derive(Default)]
pub(crate) struct BlockRemains {
    trees: Vec<BlockTree>,
    /// Their memory. It includes lower nodes that may turn out to be shared.
    bytes: usize,
}

impl BlockRemains {
    pub fn add(&mut self, collection: super::Collection) {
        if let Some(tree) = collection.into_tree() {
            self.add_tree(tree);
        }
    }

    fn add_tree(&mut self, tree: BlockTree) {
        // A node that another tree shares is not freed here.
        if tree.len > 0 && Rc::strong_count(&tree.node) == 1 {
            self.bytes += tree.heap_bytes();
            self.trees.push(tree);
        }
    }

    pub fn append(&mut self, mut other: Self) {
        self.bytes += other.bytes;
        self.trees.append(&mut other.trees);
    }

    pub fn len(&self) -> usize {
        self.trees.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether there was a node to free.
    pub fn free_node(&mut self, budget: &mut FreeBudget) -> bool {
        let Some(tree) = self.trees.pop() else { return false };
        self.bytes -= tree.heap_bytes();
        match Rc::into_inner(tree.node) {
            Some(Node::Leaf(leaf)) => budget.take_several(leaf.len(), leaf.heap_bytes()),
            Some(Node::Inner(children)) => {
                budget.take_several(0, 0);
                for child in children {
                    self.add_tree(child);
                }
            }
            None => budget.take_several(0, 0),
        }
        true
    }
}
