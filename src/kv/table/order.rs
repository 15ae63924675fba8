//! The places of a table's keys in some order, with their ranks: a B+ tree.
//!
//! Leaves have only places, about 6 bytes for a key, and a search reads the records through them. Inner
//! nodes have copies of their bounds, so a record that moves or leaves is found without reading others.

use super::segments::Place;
use crate::Key;
use crate::store::evacuation::Evacuation;
use std::ops::Range;

const LEAF_PLACES: usize = 128;
const CHILDREN_MAX: usize = 32;

/// What the places are sorted by: a number, and then the key.
pub(super) type SortKey<'a> = (u64, &'a [u8]);

/// Only the root may be empty.
enum Node {
    Leaf(Vec<Place>),
    Inner(Vec<Child>),
}

struct Child {
    /// Above all earlier places, and not above any of this child. That of a first child means nothing.
    bound: (u64, Key),
    len: usize,
    node: Node,
}

pub(super) struct Order {
    root: Node,
    len: usize,
}

impl Default for Order {
    fn default() -> Self {
        Order { root: Node::Leaf(Vec::new()), len: 0 }
    }
}

#[inline]
fn child_for(children: &[Child], key: SortKey<'_>) -> usize {
    let is_passed = |child: &Child| (child.bound.0, &*child.bound.1) <= key;
    // Counters and expiry times rise.
    if children.last().is_some_and(is_passed) {
        children.len() - 1
    } else {
        children[1..].partition_point(is_passed)
    }
}

/// The child that has this rank, which becomes the rank within that child.
fn child_at(children: &[Child], rank: &mut usize) -> usize {
    let mut at = 0;
    while *rank >= children[at].len {
        *rank -= children[at].len;
        at += 1;
    }
    at
}

fn position(places: &[Place], place: Place) -> usize {
    // Without an early exit, the compiler compares a whole chunk at once.
    let lacks = |chunk: &&[Place; 16]| chunk.iter().fold(true, |lacks, it| lacks & (*it != place));
    let start = 16 * places.as_chunks().0.iter().take_while(lacks).count();
    start + places[start..].iter().position(|it| *it == place).expect("every record is in order")
}

impl Order {
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    /// The rank of a key, or the rank that it would have.
    pub fn search<'a>(
        &self,
        key: SortKey<'_>,
        key_of: impl Fn(Place) -> SortKey<'a>,
    ) -> Result<usize, usize> {
        let (mut node, mut before) = (&self.root, 0);
        loop {
            match node {
                Node::Leaf(places) => {
                    let found = places.binary_search_by(|place| key_of(*place).cmp(&key));
                    return found.map(|at| before + at).map_err(|at| before + at);
                }
                Node::Inner(children) => {
                    let at = child_for(children, key);
                    before += children[..at].iter().map(|child| child.len).sum::<usize>();
                    node = &children[at].node;
                }
            }
        }
    }

    pub fn add<'a>(&mut self, place: Place, key_of: impl Fn(Place) -> SortKey<'a>) {
        self.insert(Some(key_of(place)), place, key_of);
    }

    /// Adds a place whose key is above all others.
    pub fn push<'a>(&mut self, place: Place, key_of: impl Fn(Place) -> SortKey<'a>) {
        self.insert(None, place, key_of);
    }

    #[inline(always)]
    fn insert<'a>(
        &mut self,
        key: Option<SortKey<'_>>,
        place: Place,
        key_of: impl Fn(Place) -> SortKey<'a>,
    ) {
        self.len += 1;
        if let Some(upper) = self.root.add(key, place, &key_of) {
            let node = std::mem::replace(&mut self.root, Node::Leaf(Vec::new()));
            let lower = Child { bound: (0, Key::from(&[][..])), len: self.len - upper.len, node };
            self.root = Node::Inner(vec![lower, upper]);
        }
    }

    pub fn remove(&mut self, key: SortKey<'_>, place: Place) {
        self.len -= 1;
        self.root.remove(key, place);
        while let Node::Inner(children) = &mut self.root
            && children.len() == 1
        {
            self.root = children.remove(0).node;
        }
    }

    pub fn replace(&mut self, key: SortKey<'_>, old: Place, new: Place) {
        let mut node = &mut self.root;
        loop {
            match node {
                Node::Leaf(places) => {
                    let at = position(places, old);
                    return places[at] = new;
                }
                Node::Inner(children) => {
                    let at = child_for(children, key);
                    node = &mut children[at].node;
                }
            }
        }
    }

    /// The leaf that has this rank, and the position in it.
    fn leaf(&self, mut rank: usize) -> (&[Place], usize) {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(places) => return (places, rank),
                Node::Inner(children) => node = &children[child_at(children, &mut rank)].node,
            }
        }
    }

    pub fn last(&self) -> Option<Place> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(places) => return places.last().copied(),
                Node::Inner(children) => node = &children.last()?.node,
            }
        }
    }

    #[inline]
    pub fn iter(&self, ranks: Range<usize>) -> OrderedPlaces<'_> {
        OrderedPlaces {
            order: self,
            ranks: ranks.start..ranks.end.min(self.len),
            front: &[],
            back: &[],
        }
    }

    /// Returns the rank to go on from, unless it has passed all.
    pub fn evacuate(&mut self, from: usize, evacuation: &mut Evacuation) -> Option<usize> {
        self.root.evacuate(from, evacuation)
    }

    /// Frees a node of a table that is no longer used. Returns false if none was left.
    pub fn free_one(&mut self) -> bool {
        let Node::Inner(children) = &mut self.root else { return false };
        let Some(last) = children.pop() else { return false };
        if let Node::Inner(below) = last.node {
            children.extend(below);
        }
        true
    }
}

impl Node {
    /// Without a key, the place becomes the last. Returns the upper part if the node was full.
    fn add<'a>(
        &mut self,
        key: Option<SortKey<'_>>,
        place: Place,
        key_of: &impl Fn(Place) -> SortKey<'a>,
    ) -> Option<Child> {
        let children = match self {
            Node::Leaf(places) => return add_to_leaf(places, key, place, key_of),
            Node::Inner(children) => children,
        };
        let at = key.map_or(children.len() - 1, |key| child_for(children, key));
        children[at].len += 1;
        let upper = children[at].node.add(key, place, key_of)?;
        children[at].len -= upper.len;
        children.reserve_exact(1);
        children.insert(at + 1, upper);
        (children.len() > CHILDREN_MAX).then(|| {
            let upper = children.split_off(CHILDREN_MAX / 2);
            let len = upper.iter().map(|child| child.len).sum();
            Child { bound: upper[0].bound.clone(), len, node: Node::Inner(upper) }
        })
    }

    fn remove(&mut self, key: SortKey<'_>, place: Place) {
        let children = match self {
            Node::Leaf(places) => {
                places.remove(position(places, place));
                return;
            }
            Node::Inner(children) => children,
        };
        let at = child_for(children, key);
        children[at].node.remove(key, place);
        children[at].len -= 1;
        if children[at].len == 0 {
            children.remove(at);
        } else if !merge(children, at) && at > 0 {
            merge(children, at - 1);
        }
    }

    fn evacuate(&mut self, from: usize, evacuation: &mut Evacuation) -> Option<usize> {
        let children = match self {
            Node::Leaf(places) => {
                evacuation.vec(places);
                return evacuation.is_paused().then_some(places.len());
            }
            Node::Inner(children) => children,
        };
        evacuation.vec(children);
        let mut start = 0;
        for child in children {
            if start + child.len > from
                && let Some(rank) = child.node.evacuate(from.saturating_sub(start), evacuation)
            {
                return Some(start + rank);
            }
            start += child.len;
        }
        None
    }
}

fn add_to_leaf<'a>(
    places: &mut Vec<Place>,
    key: Option<SortKey<'_>>,
    place: Place,
    key_of: &impl Fn(Place) -> SortKey<'a>,
) -> Option<Child> {
    let is_lower = |other: &Place| key.is_none_or(|key| key_of(*other) < key);
    let at = if places.last().is_some_and(is_lower) {
        places.len()
    } else {
        places.partition_point(is_lower)
    };
    if places.len() < LEAF_PLACES {
        places.insert(at, place);
        return None;
    }
    // Rising keys leave nearly full leaves behind.
    let kept = if at == LEAF_PLACES { LEAF_PLACES * 7 / 8 } else { LEAF_PLACES / 2 };
    let mut upper = Vec::with_capacity(LEAF_PLACES);
    upper.extend(places.drain(kept..));
    match at.checked_sub(kept) {
        Some(at) => upper.insert(at, place),
        None => places.insert(at, place),
    }
    let (number, first) = key_of(upper[0]);
    Some(Child { bound: (number, first.into()), len: upper.len(), node: Node::Leaf(upper) })
}

/// Joins this child and the next one, if that leaves some space. Returns whether it did.
fn merge(children: &mut Vec<Child>, at: usize) -> bool {
    let Some([lower, upper]) = children.get_mut(at..at + 2) else { return false };
    match (&mut lower.node, &mut upper.node) {
        (Node::Leaf(one), Node::Leaf(other)) if one.len() + other.len() <= LEAF_PLACES * 7 / 8 => {
            one.append(other)
        }
        (Node::Inner(one), Node::Inner(other))
            if one.len() + other.len() <= CHILDREN_MAX * 7 / 8 =>
        {
            other[0].bound = upper.bound.clone();
            one.append(other);
        }
        _ => return false,
    }
    lower.len += upper.len;
    children.remove(at + 1);
    true
}

pub(super) struct OrderedPlaces<'a> {
    order: &'a Order,
    ranks: Range<usize>,
    /// The rest of the present leaf at each end.
    front: &'a [Place],
    back: &'a [Place],
}

impl Iterator for OrderedPlaces<'_> {
    type Item = Place;

    #[inline]
    fn next(&mut self) -> Option<Place> {
        let rank = self.ranks.next()?;
        if self.front.is_empty() {
            let (places, at) = self.order.leaf(rank);
            self.front = &places[at..];
        }
        self.front.split_off_first().copied()
    }
}

impl DoubleEndedIterator for OrderedPlaces<'_> {
    fn next_back(&mut self) -> Option<Place> {
        let rank = self.ranks.next_back()?;
        if self.back.is_empty() {
            let (places, at) = self.order.leaf(rank);
            self.back = &places[..=at];
        }
        self.back.split_off_last().copied()
    }
}
