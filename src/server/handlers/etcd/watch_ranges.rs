//! What watches want, and an index that finds those that want a key. A lookup costs the logarithm of
//! their number for each that it finds, so idle watches do not slow down writes.

use raftkv_kv::etcd::Event;
use raftkv_raft::Index;
use std::cmp::Ordering;
use std::ops::{Bound, ControlFlow};
use std::rc::Rc;

/// The keys from `start` on and before `end`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatchedKeys {
    start: Rc<[u8]>,
    end: RangeEnd,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum RangeEnd {
    Before(Rc<[u8]>),
    Open,
}

impl RangeEnd {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            RangeEnd::Before(end) => *key < **end,
            RangeEnd::Open => true,
        }
    }
}

impl WatchedKeys {
    /// As in etcd's requests: without `range_end` one key, and with a single 0 all from `key` on.
    pub fn new(key: &[u8], range_end: &[u8]) -> Self {
        let end = match range_end {
            [] => RangeEnd::Before([key, &[0]].concat().into()),
            [0] => RangeEnd::Open,
            end => RangeEnd::Before(end.into()),
        };
        WatchedKeys { start: key.into(), end }
    }

    pub fn start(&self) -> &[u8] {
        &self.start
    }

    /// `None`: there is no end.
    pub fn end(&self) -> Option<&[u8]> {
        match &self.end {
            RangeEnd::Before(end) => Some(end),
            RangeEnd::Open => None,
        }
    }

    pub fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (Bound::Included(self.start()), self.end().map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// Whether the range ends before it begins.
    pub fn are_none(&self) -> bool {
        !self.end.is_after(&self.start)
    }

    pub fn contain(&self, key: &[u8]) -> bool {
        *self.start <= *key && self.end.is_after(key)
    }
}

/// Which events a watch wants, and how.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wanted {
    pub keys: WatchedKeys,
    /// Events from this revision on come with what they have replaced. `None`: none does.
    pub before_from: Option<Index>,
    pub no_puts: bool,
    pub no_deletes: bool,
}

impl Wanted {
    pub fn with_before(&self, event: &Event<'_>) -> bool {
        self.before_from.is_some_and(|from| event.revision >= from)
    }

    pub fn has(&self, event: &Event<'_>) -> bool {
        let is_filtered = if event.put.is_some() { self.no_puts } else { self.no_deletes };
        !is_filtered && self.keys.contain(event.key)
    }
}

/// A map that is also an interval tree: a treap in which each node knows how far the ranges below it
/// reach.
#[derive(Debug)]
pub struct RangeMap<V> {
    root: Tree<V>,
    len: usize,
}

type Tree<V> = Option<Box<TreeNode<V>>>;

#[derive(Debug)]
struct TreeNode<V> {
    wanted: Wanted,
    value: V,
    /// Random, so that no order of insertions makes the tree deep. No node below has a higher one.
    priority: u32,
    reach: RangeEnd,
    left: Tree<V>,
    right: Tree<V>,
}

impl<V> Default for RangeMap<V> {
    fn default() -> Self {
        RangeMap { root: None, len: 0 }
    }
}

impl<V> RangeMap<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get_mut(&mut self, wanted: &Wanted) -> Option<&mut V> {
        let mut node = self.root.as_deref_mut()?;
        loop {
            node = match wanted.cmp(&node.wanted) {
                Ordering::Less => node.left.as_deref_mut()?,
                Ordering::Greater => node.right.as_deref_mut()?,
                Ordering::Equal => return Some(&mut node.value),
            };
        }
    }

    /// `wanted` must be new.
    pub fn insert(&mut self, wanted: Wanted, value: V) {
        let (lower, upper) = split(self.root.take(), &|other| *other < wanted);
        let (priority, reach) = (fastrand::u32(..), wanted.keys.end.clone());
        let node = TreeNode { wanted, value, priority, reach, left: None, right: None };
        self.root = join(join(lower, Some(Box::new(node))), upper);
        self.len += 1;
    }

    pub fn remove(&mut self, wanted: &Wanted) {
        let (lower, rest) = split(self.root.take(), &|other| other < wanted);
        let (removed, upper) = split(rest, &|other| other == wanted);
        self.root = join(lower, upper);
        self.len -= usize::from(removed.is_some());
    }

    /// In no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&Wanted, &V)> {
        let mut stack: Vec<&TreeNode<V>> = self.root.as_deref().into_iter().collect();
        std::iter::from_fn(move || {
            let node = stack.pop()?;
            stack.extend([&node.left, &node.right].into_iter().filter_map(Option::as_deref));
            Some((&node.wanted, &node.value))
        })
    }

    /// Visits those whose range contains `key`, until `visit` breaks.
    pub fn containing<'a>(
        &'a self,
        key: &[u8],
        visit: &mut impl FnMut(&'a Wanted, &'a V) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        visit_containing(&self.root, key, visit)
    }
}

fn visit_containing<'a, V>(
    tree: &'a Tree<V>,
    key: &[u8],
    visit: &mut impl FnMut(&'a Wanted, &'a V) -> ControlFlow<()>,
) -> ControlFlow<()> {
    let Some(node) = tree.as_deref().filter(|node| node.reach.is_after(key)) else {
        return ControlFlow::Continue(());
    };
    visit_containing(&node.left, key, visit)?;
    if key < node.wanted.keys.start() {
        return ControlFlow::Continue(());
    }
    if node.wanted.keys.end.is_after(key) {
        visit(&node.wanted, &node.value)?;
    }
    visit_containing(&node.right, key, visit)
}

/// The node with its reach, after its children have changed.
fn updated<V>(mut node: Box<TreeNode<V>>) -> Tree<V> {
    let below = [&node.left, &node.right].into_iter().flatten().map(|child| &child.reach);
    node.reach = below.fold(&node.wanted.keys.end, Ord::max).clone();
    Some(node)
}

/// Splits a tree after the last node that `is_lower`.
fn split<V>(tree: Tree<V>, is_lower: &impl Fn(&Wanted) -> bool) -> (Tree<V>, Tree<V>) {
    let Some(mut node) = tree else { return (None, None) };
    if is_lower(&node.wanted) {
        let (lower, upper) = split(node.right.take(), is_lower);
        node.right = lower;
        (updated(node), upper)
    } else {
        let (lower, upper) = split(node.left.take(), is_lower);
        node.left = upper;
        (lower, updated(node))
    }
}

fn join<V>(lower: Tree<V>, upper: Tree<V>) -> Tree<V> {
    match (lower, upper) {
        (Some(mut lower), Some(upper)) if lower.priority >= upper.priority => {
            lower.right = join(lower.right.take(), Some(upper));
            updated(lower)
        }
        (Some(lower), Some(mut upper)) => {
            upper.left = join(Some(lower), upper.left.take());
            updated(upper)
        }
        (lower, upper) => lower.or(upper),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(0..3_u8, 0..3)
    }

    proptest! {
        /// A range that comes a second time is removed.
        #[test]
        fn it_finds_exactly_the_ranges_that_contain_a_key(
            steps in prop::collection::vec((key(), key(), any::<bool>(), key()), 1..150),
        ) {
            let (mut map, mut model) = (RangeMap::default(), BTreeSet::new());
            for (start, end, with_before, key) in steps {
                let keys = WatchedKeys::new(&start, &end);
                let wanted = Wanted { keys, before_from: with_before.then_some(0), no_puts: false, no_deletes: false };
                prop_assert_eq!(map.get_mut(&wanted).is_some(), model.contains(&wanted));
                if model.remove(&wanted) {
                    map.remove(&wanted);
                } else {
                    model.insert(wanted.clone());
                    map.insert(wanted, ());
                }
                let mut found = Vec::new();
                let _ = map.containing(&key, &mut |wanted, ()| {
                    found.push(wanted);
                    ControlFlow::Continue(())
                });
                prop_assert!(model.iter().filter(|it| it.keys.contain(&key)).eq(found));
                prop_assert_eq!((map.len(), map.iter().count()), (model.len(), model.len()));
            }
        }
    }
}
