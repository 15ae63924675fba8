//! Where the changes of each key are in the history. With it, a read at an earlier revision costs what
//! it returns, however long the history is.

use super::page::Address;
use crate::Key;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

/// The memory of a key in the index besides its bytes, and of each of its changes.
const INDEXED_KEY_BYTES: usize = 112;
const INDEXED_CHANGE_BYTES: usize = 32;

#[derive(Default)]
pub(super) struct KeyIndex {
    keys: BTreeMap<Key, Addresses>,
    bytes: usize,
}

/// The changes of one key, oldest first. Most keys have one.
pub(super) enum Addresses {
    One(Address),
    Many(VecDeque<Address>),
}

impl Addresses {
    /// The first one at `from` or later.
    pub fn first_from(&self, from: Address) -> Option<Address> {
        match self {
            Addresses::One(one) => Some(*one).filter(|one| *one >= from),
            Addresses::Many(many) => many.get(many.partition_point(|it| *it < from)).copied(),
        }
    }

    fn many(&mut self) -> &mut VecDeque<Address> {
        match self {
            Addresses::Many(many) => many,
            Addresses::One(one) => {
                let mut many = VecDeque::with_capacity(2);
                many.push_back(*one);
                *self = Addresses::Many(many);
                self.many()
            }
        }
    }
}

impl KeyIndex {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn get(&self, key: &[u8]) -> Option<&Addresses> {
        self.keys.get(key)
    }

    pub fn range<'a>(
        &'a self,
        bounds: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> impl DoubleEndedIterator<Item = (&'a Key, &'a Addresses)> + use<'a> {
        self.keys.range::<[u8], _>(bounds)
    }

    /// Adds a change that is newer than all others of its key, or older than all.
    pub fn add(&mut self, key: &[u8], address: Address) {
        self.bytes += INDEXED_CHANGE_BYTES;
        match self.keys.get_mut(key).map(Addresses::many) {
            Some(many) if address < many[0] => many.push_front(address),
            Some(many) => many.push_back(address),
            None => {
                self.bytes += INDEXED_KEY_BYTES + key.len();
                self.keys.insert(key.into(), Addresses::One(address));
            }
        }
    }

    /// Removes the oldest or the newest change of a key.
    pub fn remove(&mut self, key: &[u8], address: Address) {
        self.bytes -= INDEXED_CHANGE_BYTES;
        match self.keys.get_mut(key).expect("the change was added") {
            Addresses::Many(many) if many.len() > 1 => {
                let removed = if many[0] == address { many.pop_front() } else { many.pop_back() };
                debug_assert_eq!(removed, Some(address));
                if many.len() < many.capacity() / 4 {
                    many.shrink_to(2 * many.len());
                }
            }
            _ => {
                self.bytes -= INDEXED_KEY_BYTES + key.len();
                self.keys.remove(key);
            }
        }
    }

    /// Frees the memory of some keys. The index is of no use afterwards. Returns whether all are gone.
    pub fn drop_some(&mut self, keys: usize) -> bool {
        (0..keys).any(|_| self.keys.pop_first().is_none())
    }
}
