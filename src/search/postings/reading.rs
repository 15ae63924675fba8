//! Reads postings in their order.

use super::leaf::{Leaf, Run};
use super::{Node, Postings, posted};
use std::ops::Range;

/// The postings of some ranks. A value may come in several runs.
pub(crate) struct Runs<'a> {
    postings: &'a Postings,
    ranks: Range<usize>,
    /// The leaf of the first rank, with the group and the rank there, if those are known.
    place: Option<(&'a Leaf, usize, usize)>,
}

impl Postings {
    pub fn runs(&self, ranks: Range<usize>) -> Runs<'_> {
        Runs { postings: self, ranks, place: None }
    }

    fn place_of(&self, mut rank: usize) -> (&Leaf, usize, usize) {
        let mut tree = self;
        loop {
            match &*tree.node {
                Node::Leaf(leaf) => return (leaf, leaf.group_at(rank), rank),
                Node::Inner(children) => {
                    let mut at = 0;
                    while rank >= children[at].tree.len {
                        rank -= children[at].tree.len;
                        at += 1;
                    }
                    tree = &children[at].tree;
                }
            }
        }
    }
}

impl Runs<'_> {
    /// Goes on at a later posting.
    pub fn skip_to(&mut self, value: &[u8], number: u32) {
        (self.ranks.start, self.place) = (self.postings.rank(value, number), None);
    }
}

impl<'a> Iterator for Runs<'a> {
    type Item = Run<'a>;

    #[inline]
    fn next(&mut self) -> Option<Run<'a>> {
        if self.ranks.is_empty() {
            return None;
        }
        let known = self.place.filter(|(leaf, _, start)| *start < leaf.len());
        let (leaf, group, start) =
            known.unwrap_or_else(|| self.postings.place_of(self.ranks.start));
        let run = leaf.run(group, start..start + self.ranks.len());
        self.ranks.start += run.len();
        self.place = Some((leaf, group + 1, start + run.len()));
        Some(run)
    }
}

/// Goes forward through the postings of one value, and leaps over those that nobody asks for.
pub(crate) struct Cursor<'a> {
    value: &'a [u8],
    present: Run<'a>,
    later: Runs<'a>,
}

impl<'a> Cursor<'a> {
    /// `ranks` are those of the value.
    pub fn new(postings: &'a Postings, value: &'a [u8], ranks: Range<usize>) -> Self {
        Cursor { value: posted(value), present: Run::default(), later: postings.runs(ranks) }
    }

    /// The next of its postings that have these numbers. No later call may ask for lower numbers.
    pub fn next_among(&mut self, numbers: &Range<u32>) -> Option<Run<'a>> {
        if self.present.ends_before(numbers.start) {
            self.present = self.later.next()?;
        }
        if self.present.ends_before(numbers.start) {
            self.later.skip_to(self.value, numbers.start);
            self.present = self.later.next()?;
        }
        self.present.take_before(numbers.start);
        Some(self.present.take_before(numbers.end)).filter(|run| run.len() > 0)
    }
}
