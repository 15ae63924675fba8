//! Shows the keys of a table to the search engine.

use crate::KeyRecord;
use crate::collections::{Collection, Type};
use crate::table::{Pin, Table};
use raftkv_search::{Content, KeyState, KeyType, Keys};
use std::ops::Bound;

impl Content for Collection {
    fn document(&self) -> &[u8] {
        Collection::document(self).unwrap_or_default()
    }

    fn field(&self, name: &[u8]) -> Option<&[u8]> {
        Collection::field(self, name)
    }

    fn field_count(&self) -> usize {
        self.cardinality()
    }

    fn field_at(&self, rank: usize) -> (Vec<u8>, &[u8]) {
        let (name, value) = Collection::field_at(self, rank);
        (name.to_vec(), value)
    }
}

/// `None`: no index takes such a key.
pub(super) fn key_type_of(of_key: Type) -> Option<KeyType> {
    match of_key {
        Type::Hash => Some(KeyType::Hash),
        Type::Json => Some(KeyType::Json),
        _ => None,
    }
}

/// What an index of this type takes from a key. `None`: the key has another type.
pub(super) fn state_of(record: KeyRecord<'_>, key_type: KeyType) -> Option<KeyState> {
    (key_type_of(record.key_type()) == Some(key_type)).then(|| {
        let collection = record.collection();
        KeyState {
            modified: record.modified(),
            digest: collection.digest(),
            content: Box::new(collection),
        }
    })
}

/// The collections of a table as its pin sees them, or else the present ones.
pub(super) struct TableKeys<'a> {
    pub table: &'a Table,
    pub pin: Option<&'a Pin>,
}

impl Keys for TableKeys<'_> {
    fn content(&self, key: &[u8]) -> Option<Box<dyn Content>> {
        let only = (Bound::Included(key), Bound::Included(key));
        let record = match self.pin {
            Some(pin) => self.table.pinned_range(pin, only, false).next()?.1,
            None => self.table.get(key),
        };
        Some(Box::new(record?.collection()))
    }
}
