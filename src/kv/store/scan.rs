//! The names of a database's keys, for `SCAN`.
//!
//! A cursor of `SCAN` has 64 bits, which cannot name a place in the order of the keys: many keys begin
//! alike, and ranks move with every write. So the store also orders its keys by a hash, which is the
//! same at every node, and the cursor is such a hash.

use super::Store;
use crate::Range;
use crate::collections::Type;
use crate::store::ordered::merged;
use crate::store::scan_hash::{ScanHash, scan_hash};

/// So many keys of a range are hashed and sorted for each page, even for a short one. The alternative
/// is to pass over the keys of other ranges.
const FEW_KEYS: usize = 256;
/// No page hashes and sorts more keys than this, however long it is.
const SORTED_KEYS_MAX: usize = 16 * 1024;

/// A key as a scan meets it.
pub type Scanned<'a> = (ScanHash, &'a [u8], Type);

impl Store {
    /// The keys from the cursor on, by their hashes: all of the range, and possibly others.
    pub fn scan<'a>(
        &'a self,
        cursor: u64,
        Range { start, end, keys_max, .. }: &Range,
    ) -> Box<dyn Iterator<Item = Scanned<'a>> + 'a> {
        let Ok(from) = ScanHash::try_from(cursor) else { return Box::new(std::iter::empty()) };
        let end = end.as_deref();
        let count = self.strings.ranks(start, end).len() + self.collections.ranks(start, end).len();
        if count <= (*keys_max as usize).clamp(FEW_KEYS, SORTED_KEYS_MAX) {
            let keys =
                self.keys_of_all_types(start, end).map(|(key, of)| (scan_hash(key), key, of));
            let mut keys: Vec<_> = keys.filter(|(hash, ..)| *hash >= from).collect();
            keys.sort_unstable_by_key(|(hash, ..)| *hash);
            return Box::new(keys.into_iter());
        }
        let all =
            merged(self.strings.by_hash(from), self.collections.by_hash(from), |one, other| {
                one.0 < other.0
            });
        Box::new(all.map(|(hash, record)| (hash, record.key, record.key_type())))
    }
}
