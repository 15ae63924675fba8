//! Fills a table with keys that come in order, as those of a snapshot do.
//!
//! Such a key needs no search. Its bucket is still a cache miss in a large table, so the keys enter the
//! hash index in batches, whose misses overlap.

use super::segments::Place;
use super::{Item, KeyRecord, LOOK_AHEAD_KEYS, Listed, Lookup, Meta, Table, by_name};
use crate::collections::Slot;
use crate::store::scan_hash::ScanHash;
use crate::{BUFFER_BYTES_MIN, Stay};
use std::hint::black_box;
use xxhash_rust::xxh3::xxh3_64;

/// Dropping it completes the hash index.
pub(crate) struct TableLoader<'a> {
    table: &'a mut Table,
    last: Option<Place>,
    unindexed: Vec<(ScanHash, Place)>,
}

impl<'a> TableLoader<'a> {
    /// The table has no readers and no transaction.
    pub fn new(table: &'a mut Table) -> Self {
        let unindexed = Vec::with_capacity(LOOK_AHEAD_KEYS);
        TableLoader { last: table.order.last(), table, unindexed }
    }

    pub fn key_count(&self) -> u64 {
        self.table.len as u64
    }

    /// Whether this key is above all others, as each pushed one must be.
    #[inline]
    pub fn may_push(&self, key: &[u8]) -> bool {
        self.last.is_none_or(|last| self.table.segments.key(last) < key)
    }

    pub fn push_string(&mut self, key: &[u8], value: &[u8], meta: Meta) {
        if value.len() < BUFFER_BYTES_MIN {
            KeyRecord::of_short(key, value, meta, |record| self.push(&record));
        } else {
            let item = Item::with_meta(key, value.into(), meta);
            KeyRecord::of_item(key, item, |record| self.push(&record));
        }
    }

    pub fn push_slot(&mut self, slot: Slot) {
        let meta = Meta::new(slot.modified, Stay::from_number(slot.expires_at));
        KeyRecord::of_collection(&slot.key, slot.collection, meta, |record| self.push(&record));
    }

    fn push(&mut self, record: &KeyRecord<'_>) {
        let (table, key_hash) = (&mut *self.table, xxh3_64(record.key));
        table.totals.count::<true>(record, key_hash);
        let place = table.segments.add_one_of_many(record);
        table.order.push(place, |place| by_name(table.segments.key(place)));
        table.len += 1;
        let listed = Listed::of(record);
        if listed != Listed::default() {
            table.relist(record.key, place, Listed::default(), listed);
        }
        self.last = Some(place);
        self.unindexed.push((Lookup { key_hash, place: None }.scan_hash(), place));
        if self.unindexed.len() == LOOK_AHEAD_KEYS {
            self.index();
        }
    }

    fn index(&mut self) {
        let is_large = self.table.is_worth_prefetching();
        let hashes = &mut self.table.hashes;
        if is_large {
            black_box(self.unindexed.iter().fold(0, |read, it| read ^ hashes.touch_to_add(it.0)));
        }
        self.unindexed.drain(..).for_each(|(hash, place)| hashes.add(hash, place));
    }
}

impl Drop for TableLoader<'_> {
    fn drop(&mut self) {
        self.index();
    }
}
