//! Removes many elements a leaf at a time. Leaves differ between nodes, so how far one call gets may
//! decide when a command pauses, but no result.

use super::{Collection, Form, Large, Layout, OrderHash, StoredElement};
use crate::collections::leaf::Leaf;
use std::ops::Range;
use std::rc::Rc;

/// A shorter range is not worth looking for a whole leaf.
const CUT_ELEMENTS_MIN: usize = 8;

/// What one call of [`Collection::remove_some`] has done.
pub struct Removed {
    pub elements: usize,
    /// How many leaves and single elements it has had to look at.
    pub visits: usize,
}

impl Collection {
    /// Removes at least one of the elements with these ranks. The others of them then begin at the same
    /// rank. The ranks must not be empty.
    pub fn remove_some(&mut self, ranks: Range<usize>) -> Removed {
        // The last element goes alone, which packs the collection again if it has become small.
        if ranks.len() >= CUT_ELEMENTS_MIN
            && let Form::Large(large) = &mut self.0
            && let within =
                if ranks.start == 0 { 0..ranks.end - 1 } else { ranks.start + 1..ranks.end }
            && let Some(rank) = large.whole_leaf(&within)
        {
            return Rc::make_mut(large).cut(rank, &within);
        }
        self.remove_at(if ranks.start == 0 { 0 } else { ranks.end - 1 });
        Removed { elements: 1, visits: 4 }
    }

    /// Removes the matching elements from this rank to the end of its leaf. Returns the first rank of
    /// the next leaf. The collection must be a tree, and no list.
    pub(in crate::collections) fn remove_in_leaf(
        &mut self,
        rank: usize,
        matches: &dyn Fn(StoredElement<'_>) -> bool,
    ) -> usize {
        let Form::Large(large) = &mut self.0 else { unreachable!("only a tree has leaves") };
        let Large { tree, totals, names, .. } = Rc::make_mut(large);
        let ((block, at), mut passed) = (tree.block_at(rank), 0);
        let rest = Leaf::filtered(block, &mut |element| {
            passed += 1;
            let stays = passed <= at || !matches(element);
            if !stays {
                totals.exchange(Some(element.footprint(names)), None);
            }
            stays
        });
        let next = rank - at + rest.len();
        if rest.len() < passed {
            tree.replace_leaf(rank, rest);
        }
        next
    }
}

impl Large {
    /// A rank in a leaf that lies within these ranks: the first leaf of the tree, or else the last one
    /// of the range. The hash of a list's order can only follow a cut at one of its ends.
    fn whole_leaf(&self, ranks: &Range<usize>) -> Option<usize> {
        let rank = if ranks.start == 0 {
            0
        } else if ranks.end == self.totals.len {
            ranks.end - 1
        } else if self.layout == Layout::List {
            return None;
        } else {
            ranks.end.checked_sub(self.tree.block_at(ranks.end).1 + 1)?
        };
        let (block, at) = self.tree.block_at(rank);
        (ranks.start <= rank - at && rank - at + block.sizes.len() <= ranks.end).then_some(rank)
    }

    fn cut(&mut self, rank: usize, within: &Range<usize>) -> Removed {
        let (len, is_list) = (self.totals.len, self.layout == Layout::List);
        let (mut order, mut visits) = (0, 0);
        self.tree.cut(rank, within).for_each_leaf(&mut |leaf| {
            let (before, block) = (len - self.totals.len, leaf.block());
            let of_leaf = if let Some((totals, of_leaf)) = leaf.sums() {
                self.totals.remove(totals);
                of_leaf
            } else {
                visits += leaf.len();
                let mut rest = block;
                std::iter::from_fn(|| rest.pop_back()).fold(0, |later, element| {
                    let footprint = element.footprint(&self.names);
                    self.totals.exchange(Some(footprint), None);
                    OrderHash::joined(footprint.hash, 1, later)
                })
            };
            order = OrderHash::joined(order, before, of_leaf);
            visits += 2 + block.longs.len();
        });
        let elements = len - self.totals.len;
        if is_list {
            self.order
                .get_mut()
                .cut(if rank == 0 { 0..elements } else { len - elements..len }, order);
        }
        self.removals = self.removals.saturating_add(u16::try_from(elements).unwrap_or(u16::MAX));
        Removed { elements, visits }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::evacuation::{Evacuation, STRIPES};
    use std::collections::BTreeSet;

    fn summary(it: &Collection) -> (usize, u64, u64, usize, usize) {
        it.check();
        (it.len(), it.digest(), it.order_hash(), it.snapshot_bytes(), it.loaded_bytes())
    }

    /// Returns the visits.
    fn remove(collection: &mut Collection, mut ranks: Range<usize>) -> usize {
        let mut visits = 0;
        while !ranks.is_empty() {
            let removed = collection.remove_some(ranks.clone());
            ranks.end -= removed.elements;
            visits += removed.visits;
        }
        visits
    }

    #[test]
    fn a_range_leaves_what_removing_each_element_leaves() {
        let mut rng = fastrand::Rng::with_seed(1);
        for round in 0..90 {
            let layout = [Layout::List, Layout::Stream][round % 2];
            let (mut collection, longest) =
                (Collection::new(layout), [9, 300, 3000][round / 2 % 3]);
            for number in 0..rng.u32(2..6000) {
                let (value, len) = (vec![rng.u8(..); rng.usize(..longest)], collection.len());
                match rng.u8(..200) {
                    0 if len > 1 => collection.remove_at(rng.usize(..len)),
                    1..20 if len > 1 => collection.remove_at([0, len - 1][rng.usize(..2)]),
                    _ if layout == Layout::Stream => collection.push(&number.to_be_bytes(), &value),
                    20..24 if len > 0 => collection.replace_at(rng.usize(..len), &[], &value),
                    24 => collection.insert_at(rng.usize(..=len), &[], &value),
                    _ => collection.insert_at([0, len][rng.usize(..2)], &[], &value),
                }
            }
            let (before, len) = (summary(&collection), collection.len());
            let middle = rng.usize(..len);
            for ranks in [0..middle, middle..len, middle / 2..middle, 1..len] {
                let (mut cut, mut expected) = (collection.clone(), collection.clone());
                remove(&mut cut, ranks.clone());
                ranks.rev().for_each(|rank| expected.remove_at(rank));
                assert_eq!(summary(&cut), summary(&expected), "round {round}");
                assert!(cut.iter(0..len).eq(expected.iter(0..len)));
            }
            assert_eq!(summary(&collection), before);
        }
    }

    /// The addresses and sizes of what the leaves have allocated, except for small vectors.
    fn allocations(collection: &Collection) -> BTreeSet<(usize, usize)> {
        let Form::Large(large) = &collection.0 else { panic!("a tree") };
        let mut all = BTreeSet::new();
        large.tree.for_each_leaf(&mut |it| all.extend(it.allocations().filter(|it| it.1 > 512)));
        all
    }

    #[test]
    fn scattered_removals_allocate_nothing_and_a_defragmentation_returns_their_memory() {
        let bytes = |it: &Collection| allocations(it).iter().map(|it| it.1).sum::<usize>();
        for (value_bytes, by_leaves) in [(40, false), (40, true), (400, false), (400, true)] {
            let mut rng = fastrand::Rng::with_seed(1);
            let mut map = Collection::new(Layout::Hash);
            for _ in 0..5000 {
                map.put(&rng.u64(..).to_be_bytes(), &vec![b'v'; value_bytes]);
            }
            let (before, counted_bytes) = (allocations(&map), map.heap_bytes());
            let mut rank = 0;
            while rank < map.len() {
                if by_leaves {
                    rank = map.remove_in_leaf(rank, &|it| it.key()[7] < 128);
                } else if map.key_at(rank)[7] < 128 {
                    map.remove_at(rank);
                } else {
                    rank += 1;
                }
            }
            assert!(allocations(&map).is_subset(&before), "{value_bytes}, {by_leaves}");
            assert!(map.heap_bytes() < counted_bytes * 2 / 3);
            let (loose_bytes, expected) = (bytes(&map), (summary(&map), map.heap_bytes()));
            let mut evacuation = Evacuation::default();
            for _ in 0..STRIPES {
                evacuation.budget_bytes = usize::MAX;
                map.evacuate(0, &mut evacuation);
                evacuation.end_round();
            }
            assert!(bytes(&map) < loose_bytes * 7 / 8 && bytes(&map) < map.heap_bytes());
            assert_eq!((summary(&map), map.heap_bytes()), expected);
        }
    }

    #[test]
    fn the_leaves_of_a_loaded_hash_are_spread_over_the_size_classes() {
        let mut hash = Collection::new(Layout::Hash);
        (0..20_000_u64).for_each(|number| hash.push(&number.to_be_bytes(), &[b'v'; 40]));
        let all = allocations(&hash);
        for class in [1280, 1536, 1792, 2048] {
            assert!(all.iter().filter(|it| it.1 == class).count() > all.len() / 6, "{class}");
        }
    }

    #[test]
    fn longer_elements_leave_the_leaves_of_a_list_in_their_size_class() {
        let full = |it: &Collection| allocations(it).iter().filter(|it| it.1 == 2048).count();
        let mut list = Collection::new(Layout::List);
        (0..2000).for_each(|_| list.push(&[], &[b'v'; 100]));
        let before = full(&list);
        (0..2000).step_by(25).for_each(|rank| list.replace_at(rank, &[], &[b'w'; 250]));
        list.check();
        assert_eq!(full(&list), before);
    }

    #[test]
    fn a_trim_of_a_queue_looks_at_few_of_its_elements() {
        let mut list = Collection::new(Layout::List);
        (0..200_000).for_each(|id| list.push(&[], id.to_string().as_bytes()));
        assert!(remove(&mut list, 150_000..200_000) + remove(&mut list, 0..100_000) < 4000);
    }

    #[test]
    fn a_long_member_is_stored_once_however_it_came_and_wherever_it_moves() {
        let (mut set, member) = (Collection::new(Layout::SortedSet), |it| format!("{it:0250}"));
        for number in 0..3000 {
            set.put_by_member(set.find_member(member(number).as_bytes()), 1.0);
            set.put_by_score(member(number).as_bytes(), 1.0);
        }
        (0..1500).for_each(|it| set.set_score(member(it).as_bytes(), f64::from(it)));
        let mut loaded = Collection::new(Layout::SortedSet);
        set.iter(0..6000).for_each(|(key, value)| loaded.push(&key, &value));
        let mut evacuation = Evacuation::default();
        for _ in 0..STRIPES {
            evacuation.budget_bytes = usize::MAX;
            assert_eq!(set.evacuate(0, &mut evacuation), None);
            evacuation.end_round();
        }
        assert_eq!(summary(&set), summary(&loaded));
        for set in [set, loaded] {
            let is_shared = |rank| matches!(set.stored_at(rank), Some(StoredElement::Long(it)) if it.owners() == 2);
            assert!((0..6000).all(is_shared) && set.heap_bytes() < 3000 * 460);
            assert_eq!(set.score(member(77).as_bytes()), Some(77.0));
        }
    }
}
