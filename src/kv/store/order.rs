//! The keys of the strings in their order, each with the place of its item.
//!
//! A `BTreeMap` has nodes of a fixed size, and rising keys, as a snapshot has them, leave each half
//! empty. Then it takes 60 bytes for a key, and this takes 37.

use super::hints::ItemPlace;
use crate::kv::Key;
use crate::kv::tree::{Keyed, Tree};
use std::ops::{Bound, Range};

#[derive(Clone)]
struct Placed {
    key: Key,
    place: ItemPlace,
}

impl Keyed for Placed {
    fn key(&self) -> &[u8] {
        &self.key
    }
}

#[derive(Clone, Default)]
pub(super) struct Order(Tree<Placed>);

impl Order {
    pub fn get(&self, key: &[u8]) -> Option<ItemPlace> {
        self.0.search(key).ok().map(|(_, placed)| placed.place)
    }

    /// The key must be new.
    pub fn add(&mut self, key: Key, place: ItemPlace) {
        let is_last = self.last().is_none_or(|last| *last < key);
        let rank = if is_last { self.0.len() } else { self.0.rank(&key) };
        self.0.insert(rank, Placed { key, place });
    }

    /// The key must exist.
    pub fn move_to(&mut self, key: &[u8], place: ItemPlace) {
        let (rank, _) = self.0.search(key).expect("every key is in order");
        self.0.get_mut(rank).place = place;
    }

    pub fn remove(&mut self, key: &[u8]) -> Option<ItemPlace> {
        let (rank, _) = self.0.search(key).ok()?;
        Some(self.0.remove(rank).place)
    }

    pub fn drop_last(&mut self) {
        if let Some(rank) = self.0.len().checked_sub(1) {
            self.0.remove(rank);
        }
    }

    pub fn at(&self, rank: usize) -> Option<&Key> {
        self.0.get(rank).map(|placed| &placed.key)
    }

    pub fn last(&self) -> Option<&Key> {
        self.at(self.0.len().checked_sub(1)?)
    }

    /// The ranks of the keys from `start` on and before `end`.
    pub fn ranks(&self, start: &[u8], end: Option<&[u8]>) -> Range<usize> {
        self.0.rank(start)..end.map_or(self.0.len(), |end| self.0.rank(end))
    }

    pub fn keys(&self, ranks: Range<usize>) -> impl Iterator<Item = &Key> {
        self.0.iter(ranks).map(|placed| &placed.key)
    }

    pub fn range<'a>(
        &'a self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = ItemPlace> + use<'a> {
        let after = |key| self.0.search(key).map_or_else(|rank| rank, |(rank, _)| rank + 1);
        let start = match from {
            Bound::Included(key) => self.0.rank(key),
            Bound::Excluded(key) => after(key),
            Bound::Unbounded => 0,
        };
        let end = match to {
            Bound::Included(key) => after(key),
            Bound::Excluded(key) => self.0.rank(key),
            Bound::Unbounded => self.0.len(),
        };
        self.0.iter(start..end).map(|placed| placed.place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;
    use std::ops::RangeBounds;

    /// Keys of many lengths that often share their first eight bytes, or end in zeros.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        (prop::sample::select(vec![0, 6, 8, 30]), prop::collection::vec(0..3_u8, 0..6))
            .prop_map(|(common, end)| [vec![1; common], end].concat())
    }

    proptest! {
        #[test]
        fn it_is_an_ordered_map(
            keys in prop::collection::vec(key(), 0..600),
            bounds in (any::<Bound<()>>(), key(), any::<Bound<()>>(), key()),
        ) {
            let (mut order, mut model) = (Order::default(), BTreeMap::new());
            for (place, key) in (0..).zip(keys) {
                prop_assert_eq!(order.get(&key), model.get(&key).copied());
                match model.insert(key.clone(), place) {
                    None => order.add(key[..].into(), place),
                    Some(_) if place % 2 == 0 => order.move_to(&key, place),
                    Some(old) => {
                        model.remove(&key);
                        prop_assert_eq!(order.remove(&key), Some(old));
                    }
                }
            }
            let (from, to) = (bounds.0.map(|()| &bounds.1[..]), bounds.2.map(|()| &bounds.3[..]));
            let within = |key: &[u8]| RangeBounds::<[u8]>::contains(&(from, to), key);
            let wanted = || model.iter().filter(|it| within(it.0)).map(|(_, place)| *place);
            prop_assert!(order.range(from, to).eq(wanted()));
            prop_assert!(order.range(from, to).rev().eq(wanted().rev()));
            let ends = [order.at(0), order.last()].map(|key| key.map(|key| key.to_vec()));
            prop_assert_eq!(ends, [model.keys().next().cloned(), model.keys().next_back().cloned()]);
        }
    }
}
