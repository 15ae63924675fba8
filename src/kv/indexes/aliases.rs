//! Further names of indexes. An alias is no part of a definition, so moving it builds nothing anew.

use crate::Blobs;
use std::collections::BTreeMap;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alias {
    pub name: Vec<u8>,
    pub index: Vec<u8>,
}

impl Alias {
    pub fn new(name: &[u8], index: &[u8]) -> Self {
        Alias { name: name.to_vec(), index: index.to_vec() }
    }

    /// Two words, which no definition has.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        Blobs::to_bytes([&self.name[..], &self.index])
    }

    pub(super) fn of_words(words: &[&[u8]]) -> Option<Self> {
        if let [name, index] = words { Some(Alias::new(name, index)) } else { None }
    }
}

/// A clone costs nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Aliases {
    indexes: Rc<BTreeMap<Vec<u8>, Vec<u8>>>,
    /// The sums over the encoded aliases.
    pub(super) digest: u64,
    pub(super) bytes: usize,
}

impl Aliases {
    pub fn is_empty(&self) -> bool {
        self.indexes.is_empty()
    }

    /// In the order of their names.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Alias> {
        self.indexes.iter().map(|(name, index)| Alias::new(name, index))
    }

    /// The name of the index that an alias stands for.
    pub fn index_of(&self, name: &[u8]) -> Option<&[u8]> {
        self.indexes.get(name).map(Vec::as_slice)
    }

    pub(super) fn insert(&mut self, alias: Alias) {
        self.remove(&alias.name);
        let encoded = alias.to_bytes();
        self.digest = self.digest.wrapping_add(xxh3_64(&encoded));
        self.bytes += encoded.len();
        Rc::make_mut(&mut self.indexes).insert(alias.name, alias.index);
    }

    /// `None`: there is no such alias.
    pub(super) fn remove(&mut self, name: &[u8]) -> Option<()> {
        let encoded = Alias::new(name, self.index_of(name)?).to_bytes();
        self.digest = self.digest.wrapping_sub(xxh3_64(&encoded));
        self.bytes -= encoded.len();
        Rc::make_mut(&mut self.indexes).remove(name).map(drop)
    }

    pub(super) fn remove_all_of(&mut self, index: &[u8]) {
        let own = self.indexes.iter().filter(|(_, it)| *it == index);
        for name in own.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.remove(&name);
        }
    }
}
