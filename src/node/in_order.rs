//! A map for requests that wait: new ones come at the end, and most leave at the front.
//!
//! With a `BTreeMap` a node needs 190 more instructions for a write, which is 2 % of all.

use std::collections::VecDeque;

/// Items whose keys mostly arrive and leave in order. To insert or remove any other item moves all items
/// on one side of it.
#[derive(Debug)]
pub struct InOrder<K, V> {
    items: VecDeque<(K, V)>,
}

impl<K, V> Default for InOrder<K, V> {
    fn default() -> Self {
        InOrder { items: VecDeque::new() }
    }
}

impl<K, V> InOrder<K, V> {
    pub fn len(&self) -> usize {
        self.items.len()
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.items.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.items.iter().map(|(_, value)| value)
    }
}

impl<K: Ord, V> InOrder<K, V> {
    fn find(&self, key: &K) -> Result<usize, usize> {
        match self.items.front() {
            Some((first, _)) if first == key => Ok(0),
            Some((first, _)) if first > key => Err(0),
            _ => self.items.binary_search_by(|(other, _)| other.cmp(key)),
        }
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.find(key).ok().map(|at| &self.items[at].1)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.find(key).ok().map(|at| &mut self.items[at].1)
    }

    /// Returns the old value of the key.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        if self.items.back().is_none_or(|(last, _)| *last < key) {
            self.items.push_back((key, value));
            return None;
        }
        match self.find(&key) {
            Ok(at) => Some(std::mem::replace(&mut self.items[at].1, value)),
            Err(at) => {
                self.items.insert(at, (key, value));
                None
            }
        }
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let removed = match self.find(key).ok()? {
            0 => self.items.pop_front(),
            at => self.items.remove(at),
        };
        removed.map(|(_, value)| value)
    }

    /// Removes and returns the items that match.
    pub fn extract(&mut self, mut is_wanted: impl FnMut(&K, &V) -> bool) -> Vec<(K, V)> {
        let mut wanted = Vec::new();
        for (key, value) in std::mem::take(&mut self.items) {
            match is_wanted(&key, &value) {
                true => wanted.push((key, value)),
                false => self.items.push_back((key, value)),
            }
        }
        wanted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    #[derive(Debug, Clone)]
    enum Deed {
        Insert(u8, u32),
        Remove(u8),
        ExtractOdd,
    }

    fn deed() -> impl Strategy<Value = Deed> {
        prop_oneof![
            6 => (0u8..12, any::<u32>()).prop_map(|(key, value)| Deed::Insert(key, value)),
            2 => (0u8..12).prop_map(Deed::Remove),
            1 => Just(Deed::ExtractOdd),
        ]
    }

    proptest! {
        #[test]
        fn it_holds_what_a_map_holds_in_the_same_order(
            deeds in prop::collection::vec(deed(), 0..60)
        ) {
            let mut list = InOrder::default();
            let mut map = BTreeMap::new();
            for deed in deeds {
                match deed {
                    Deed::Insert(key, value) => {
                        prop_assert_eq!(list.insert(key, value), map.insert(key, value));
                    }
                    Deed::Remove(key) => prop_assert_eq!(list.remove(&key), map.remove(&key)),
                    Deed::ExtractOdd => {
                        let is_odd = |value: &u32| *value % 2 == 1;
                        let odd: Vec<_> = map.clone().into_iter().filter(|it| is_odd(&it.1)).collect();
                        prop_assert_eq!(list.extract(|_, value| is_odd(value)), odd);
                        map.retain(|_, value| !is_odd(value));
                    }
                }
                prop_assert_eq!(list.len(), map.len());
                for key in 0..12 {
                    prop_assert_eq!(list.get(&key), map.get(&key));
                }
            }
            prop_assert!(list.values().eq(map.values()));
        }
    }
}
