//! Lists, hashes, sets, sorted sets, streams and JSON documents.
//!
//! A small collection is packed into the record of its key (`kv/table/`). A large one is a copy-on-write
//! tree, so a snapshot, a transaction or a reader keeps its old state with a clone.
//!
//! A restore brings elements from outside. So no code here relies on their form: wrong elements give
//! wrong replies, but no panic.

mod block;
mod block_tree;
mod bytes;
mod collection;
mod entry_words;
mod fields;
mod finder;
mod leaf;
mod long;
#[cfg(test)]
mod model_tests;
mod order;
mod packed;
mod record;
mod saved;
mod sorted_set;
mod stream;
mod sums;
mod totals;

pub(super) use block_tree::BlockRemains;
pub use bytes::Bytes;
pub(crate) use collection::ElementLengths;
pub use collection::Type;
pub use collection::{Collection, Layout, Pair};
pub(crate) use fields::SMALL_FIELDS_MAX;
pub(crate) use finder::Finder;
pub(super) use saved::{CollectionLoader, CollectionSaver};
pub(crate) use sorted_set::{Scored, ordered, scored};
pub(crate) use stream::RETURNED_CONSUMER;
pub use stream::{Consumer, EntryId, Group, Pending, PendingList, Top};

use super::{FeatureLevel, Key, Stay};
use crate::rules::ORDERED_DIGEST;
use raftkv_raft::Index;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// What the key of a collection counts in the bytes of the keyspace, besides its name.
pub(crate) const SLOT_BYTES: usize = 96;

/// A key with its collection.
#[derive(Debug, Clone)]
pub struct Slot {
    pub key: Key,
    pub collection: Collection,
    /// The last entry that changed it.
    pub modified: Index,
    /// In milliseconds of Unix time; 0: never.
    pub expires_at: u64,
}

/// The digest of some keys, in both forms. Each is a sum over those keys, and covers only what clients
/// can see, so no revisions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Digests {
    /// Up to feature level 8, and in every snapshot.
    pub old: u64,
    /// From level 9 on. It also covers the order of a list, and hashes a long string by blocks.
    pub new: u64,
}

impl Digests {
    /// Without `hash`, the old digest lacks this key.
    #[inline(always)]
    pub(super) fn of_string(hash: Option<u64>, hash_by_blocks: u64, stay: Stay) -> Self {
        let with_stay = |hash| match stay.number() {
            0 => hash,
            stay => xxh3_64_with_seed(&stay.to_be_bytes(), hash),
        };
        Digests { old: hash.map_or(0, with_stay), new: with_stay(hash_by_blocks) }
    }

    pub(super) fn of_collection(
        key: &[u8],
        expires_at: u64,
        layout: Layout,
        of_elements: u64,
        of_order: u64,
    ) -> Self {
        let of_key = xxh3_64_with_seed(key, of_elements.wrapping_add(layout as u64));
        let old = xxh3_64_with_seed(&expires_at.to_be_bytes(), of_key);
        Digests { old, new: old.wrapping_add(of_order.wrapping_mul(old | 1)) }
    }

    #[inline]
    pub fn add(&mut self, other: Digests) {
        self.old = self.old.wrapping_add(other.old);
        self.new = self.new.wrapping_add(other.new);
    }

    #[inline]
    pub(super) fn remove(&mut self, other: Digests) {
        self.old = self.old.wrapping_sub(other.old);
        self.new = self.new.wrapping_sub(other.new);
    }

    /// The digest among members that have agreed on this level.
    #[inline]
    pub fn at(self, level: FeatureLevel) -> u64 {
        if level >= ORDERED_DIGEST { self.new } else { self.old }
    }
}

impl Slot {
    pub(super) fn digests(&self) -> Digests {
        let Slot { key, collection, expires_at, .. } = self;
        Digests::of_collection(
            key,
            *expires_at,
            collection.layout(),
            collection.digest(),
            collection.order_hash(),
        )
    }

    pub fn snapshot_bytes(&self) -> usize {
        SLOT_BYTES + self.key.len() + self.collection.snapshot_bytes()
    }

    /// When the key or one of its fields expires next.
    fn due_at(&self) -> Option<u64> {
        let of_field = self.collection.first_due().map(|(at_ms, _)| at_ms);
        of_field.into_iter().chain((self.expires_at > 0).then_some(self.expires_at)).min()
    }

    /// Whether the time of the key or of one of its fields has come.
    pub fn is_due(&self, now_ms: u64) -> bool {
        self.due_at().is_some_and(|at_ms| at_ms <= now_ms)
    }
}

/// The big-endian number at this place; 0 if the bytes end before it does.
fn number_at(bytes: &[u8], at: usize) -> u64 {
    bytes.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u64::from_be_bytes(*bytes))
}
