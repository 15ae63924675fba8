//! Changes several postings of one document together.
//!
//! The words of a document lie all over the tree, so a change mostly waits for memory, several times in
//! a row. A batch first goes down to all its leaves, a level at a time, and so waits for them at once.

use super::{Bound, CHILDREN_MAX, Change, Child, Node, Postings, posted};
use crate::summary::Summary;
use raftkv_util::cpu::warm;
use std::hint::select_unpredictable;

/// So many leaves fit into the CPU's first cache.
const CHANGES_MAX: usize = 16;
/// Below so many levels, each change finds its own way.
const LEVELS_MAX: usize = 8;

/// The place of a child in each inner node from the root on.
type Path = [u8; LEVELS_MAX];

#[derive(Default)]
pub(crate) struct Batch {
    values: Vec<u8>,
    /// Where each value ends, with its new summary. `None` removes.
    changes: [(usize, Option<Summary>); CHANGES_MAX],
    len: usize,
}

impl Batch {
    pub fn add(&mut self, value: &[u8], summary: Option<Summary>) {
        self.values.reserve(if self.len == 0 { CHANGES_MAX * 16 } else { 0 });
        self.values.extend_from_slice(posted(value));
        self.changes[self.len] = (self.values.len(), summary);
        self.len += 1;
    }

    pub fn is_full(&self) -> bool {
        self.len == CHANGES_MAX
    }

    fn value(&self, at: usize) -> &[u8] {
        let start = at.checked_sub(1).map_or(0, |before| self.changes[before].0);
        &self.values[start..self.changes[at].0]
    }

    /// Empties the batch. `note` learns of each insertion that may be the first of its value, and of
    /// each removal that may be the last.
    pub fn apply(
        &mut self,
        postings: &mut Postings,
        number: u32,
        mut note: impl FnMut(&Postings, &[u8], Option<Summary>),
    ) {
        if self.len == 0 {
            return;
        }
        let bounds: [_; CHANGES_MAX] = std::array::from_fn(|at| {
            if at < self.len { Bound::at(self.value(at), number) } else { Bound::default() }
        });
        let (paths, mut levels) = self.find_leaves(postings, &bounds[..self.len]);
        for (at, bound) in bounds.into_iter().take(self.len).enumerate() {
            let (value, summary) = (self.value(at), self.changes[at].1);
            let mut change = Change::new(value, bound, summary);
            change.path = &paths[at][..levels];
            postings.change(&mut change);
            if change.has_moved_children {
                levels = 0;
            }
            if change.is_alone {
                note(postings, value, summary);
            }
        }
        self.values.clear();
        self.len = 0;
    }

    /// Warms the leaves. Returns the way to each, and how many levels that has.
    fn find_leaves(
        &self,
        root: &Postings,
        bounds: &[Bound<&[u8]>],
    ) -> ([Path; CHANGES_MAX], usize) {
        let (mut paths, mut levels) = ([Path::default(); CHANGES_MAX], 0);
        let nodes = &mut [&*root.node; CHANGES_MAX][..bounds.len()];
        while matches!(nodes[0], Node::Inner(_)) && levels < LEVELS_MAX {
            let places = children_for(nodes, bounds);
            for ((node, path), at) in nodes.iter_mut().zip(&mut paths).zip(places) {
                (*node, path[levels]) = (&children_of(node)[at].tree.node, at as u8);
                warm(*node);
            }
            levels += 1;
        }
        let leaves = nodes.iter().filter_map(|node| match node {
            Node::Leaf(leaf) => Some(leaf),
            Node::Inner(_) => None,
        });
        leaves.clone().for_each(|leaf| leaf.warm_groups());
        for (at, leaf) in leaves.enumerate() {
            leaf.warm_entries(self.value(at), bounds[at].number, self.changes[at].1.is_some());
        }
        (paths, levels)
    }
}

fn children_of(node: &Node) -> &[Child] {
    let Node::Inner(children) = node else { unreachable!("all leaves have the same depth") };
    children
}

/// What `child_for` gives for each. The bisections take their steps in turn, so none waits for another.
fn children_for(nodes: &[&Node], bounds: &[Bound<&[u8]>]) -> [usize; CHANGES_MAX] {
    let (mut places, mut step) = ([0; CHANGES_MAX], CHILDREN_MAX.next_power_of_two());
    while step > 1 {
        step /= 2;
        for ((node, wanted), place) in nodes.iter().zip(bounds).zip(&mut places) {
            let children = children_of(node);
            let next = (*place + step).min(children.len() - 1);
            *place = select_unpredictable(children[next].is_reached_by(wanted), next, *place);
        }
    }
    places
}
