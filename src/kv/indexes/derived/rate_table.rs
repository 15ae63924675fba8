//! The rates (`search/cost.rs`) of prefixes, of the fields of hashes, and of the members of documents.

use raftkv_json::Path;
use raftkv_search::{Definition, KeyType, Rates};
use slab::Slab;
use std::collections::BTreeMap;

/// Stands for the paths that may select from any member. The name of a member has its quotes.
const ANY_MEMBER: &[u8] = b"";

/// Sums of rates by name.
#[derive(Default)]
pub(super) struct RateTable {
    pub places: BTreeMap<Vec<u8>, usize>,
    rates: Slab<Rates>,
}

impl RateTable {
    pub fn get(&self, name: &[u8]) -> Rates {
        self.places.get(name).map_or_else(Rates::default, |place| self.rates[*place])
    }

    pub fn count(&mut self, name: &[u8], rates: Rates, change: fn(usize, usize) -> usize) {
        let old = self.places.remove(name).map(|place| self.rates.remove(place));
        let new = old.unwrap_or_default().with(rates, change);
        if new != Rates::default() {
            self.places.insert(name.to_vec(), self.rates.insert(new));
        }
    }

    /// Counts each field of an index under the field of a hash, or the top-level member of a document,
    /// from which it takes its values.
    pub fn count_fields(&mut self, definition: &Definition, change: fn(usize, usize) -> usize) {
        for field in &definition.fields {
            let rates = Rates::of_field(field, definition.key_type);
            if definition.key_type == KeyType::Hash {
                self.count(&field.identifier, rates, change);
            } else {
                let path = Path::parse(&field.identifier).ok();
                let name = path.as_ref().and_then(Path::first_name).filter(|it| is_plain(it));
                self.count(name.unwrap_or(ANY_MEMBER), rates, change);
            }
        }
    }

    /// The rates of a top-level member of a document that has the `highest` ones.
    pub fn of_member(&self, name: &[u8], highest: Rates) -> Rates {
        if !is_plain(name) {
            return highest;
        }
        highest.with(self.get(name).plus(self.get(ANY_MEMBER)), usize::min)
    }
}

/// A name with an escape has several spellings.
fn is_plain(name: &[u8]) -> bool {
    !name.contains(&b'\\')
}
