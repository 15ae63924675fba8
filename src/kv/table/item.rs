//! What a key holds, outside a table.

use crate::collections::{Collection, Digests, Type};
use crate::rules::REAL_COLLECTION_SIZES;
use crate::store::evacuation::Evacuation;
use crate::{BUFFER_BYTES_MIN, FeatureLevel, KeyStat, Stay, Value};
use raftkv_raft::Index;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

#[derive(Debug, Clone)]
pub enum Data {
    String(Value),
    Collection(Collection),
}

impl Data {
    /// Returns the rank at which a collection goes on, unless it has passed all.
    pub(super) fn evacuate(&mut self, rank: usize, evacuation: &mut Evacuation) -> Option<usize> {
        match self {
            Data::String(value) => {
                value.evacuate(evacuation);
                None
            }
            Data::Collection(collection) => collection.evacuate(rank, evacuation),
        }
    }

    /// What a copy of it counts in an entry's allowance. It is the same at every node.
    pub fn bytes(&self, level: FeatureLevel) -> usize {
        match self {
            Data::String(value) => value.len(),
            Data::Collection(collection) if level >= REAL_COLLECTION_SIZES => {
                collection.snapshot_bytes()
            }
            Data::Collection(collection) => collection.tree_bytes(),
        }
    }

    /// Its memory at this node.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Data::String(value) => value.heap_bytes(),
            Data::Collection(collection) => collection.heap_bytes(),
        }
    }

    pub fn key_type(&self) -> Type {
        match self {
            Data::String(_) => Type::String,
            Data::Collection(collection) => collection.key_type(),
        }
    }
}

/// The revisions and the lifetime of a key, as in [`Item`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Meta {
    pub modified: Index,
    pub created: Index,
    pub version: u64,
    pub stay: Stay,
}

impl Meta {
    #[inline]
    pub fn new(at: Index, stay: Stay) -> Self {
        Meta { modified: at, created: at, version: 1, stay }
    }

    /// After a change by the entry `at`. Several steps of one transaction are one change.
    #[inline]
    pub fn after(before: Option<KeyStat>, at: Index, stay: Stay, counts_versions: bool) -> Self {
        let Some(before) = before.filter(|_| counts_versions) else { return Meta::new(at, stay) };
        let version = before.version + u64::from(at > before.mod_revision);
        Meta { modified: at, created: before.create_revision, version, stay }
    }

    #[inline]
    pub fn stat(self, since: Option<Index>, value_bytes: usize) -> KeyStat {
        let (create_revision, version) = match since {
            Some(since) if self.modified >= since => (self.created, self.version),
            _ => (self.modified, 1),
        };
        let value_bytes = u32::try_from(value_bytes).expect("a value is shorter than 4 GiB");
        KeyStat {
            create_revision,
            mod_revision: self.modified,
            version,
            stay: self.stay,
            value_bytes,
        }
    }
}

#[derive(Clone)]
pub struct Item {
    pub value: Value,
    /// The last entry that changed the value, or the key's lifetime.
    pub modified: Index,
    /// The entry that made the key.
    pub(super) created: Index,
    /// How many entries have changed the key since, that one included.
    pub(super) version: u64,
    pub stay: Stay,
    /// The hash of key and value up to feature level 8. It has to read the whole value, so after a
    /// partial write it is deferred until somebody needs it.
    pub(super) hash: Option<u64>,
    /// The hash from level 9 on. For a short value, both are the same.
    pub(super) hash_by_blocks: u64,
}

impl Item {
    pub fn new(key: &[u8], value: Value, modified: Index, stay: Stay) -> Self {
        Item::with_meta(key, value, Meta::new(modified, stay))
    }

    pub(crate) fn with_meta(key: &[u8], value: Value, meta: Meta) -> Self {
        let (Meta { modified, created, version, stay }, seed) = (meta, xxh3_64(key));
        let hash = value.hash(seed);
        let hash_by_blocks = hash.filter(|_| value.len() < BUFFER_BYTES_MIN).unwrap_or_else(|| {
            let numbers = [value.sum_of_blocks(), value.len() as u64].map(u64::to_be_bytes);
            xxh3_64_with_seed(numbers.as_flattened(), seed)
        });
        Item { value, modified, created, version, stay, hash, hash_by_blocks }
    }

    pub(crate) fn meta(&self) -> Meta {
        let Item { modified, created, version, stay, .. } = *self;
        Meta { modified, created, version, stay }
    }

    /// The same item, if it was made at `created`, and changed so often.
    pub fn counted(self, created: Index, version: u64) -> Self {
        Item { created, version, ..self }
    }

    /// When the key was made, and its version. Nobody counted before `since`, so a key that has not
    /// changed again counts as made at its last change.
    pub fn counts(&self, since: Option<Index>) -> (Index, u64) {
        let stat = self.stat(since);
        (stat.create_revision, stat.version)
    }

    /// What is known of it besides its value.
    pub fn stat(&self, since: Option<Index>) -> KeyStat {
        self.meta().stat(since, self.value.len())
    }

    /// When the key expires, in milliseconds of Unix time; 0: it has no such time.
    pub fn expires_at(&self) -> u64 {
        self.stay.expires_at()
    }

    pub(crate) fn digests(&self) -> Digests {
        Digests::of_string(self.hash, self.hash_by_blocks, self.stay)
    }
}

/// Whether a hash is deferred differs between nodes, so comparisons and `Debug` leave that one out.
impl PartialEq for Item {
    fn eq(&self, other: &Self) -> bool {
        (self.hash_by_blocks, self.meta()) == (other.hash_by_blocks, other.meta())
            && self.value == other.value
    }
}

impl Eq for Item {}

impl std::fmt::Debug for Item {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Item").field(&self.value).field(&self.meta()).finish()
    }
}
