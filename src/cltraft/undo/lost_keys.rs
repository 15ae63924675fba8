//! The losses of all keys: a hash table in temporary files, and the recently used keys in memory.
//!
//! ```text
//! buckets --> headers: is current? 1, the bucket's previous header, body 8, key --> values: body
//! ```
//!
//! A key is in memory or has one current header, never both.

use super::changes::DbKey;
use super::loss::Loss;
use super::patches::Pushes;
use super::spill::SpillFile;
use raftkv_kv::redis::{put_db, read_db};
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_bool, put_list, put_option, put_u64, read_list,
};
use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const BUCKETS: usize = 1 << 18;
/// The keys in memory go to the files once they have grown by so much.
const LOADED_BYTES_MAX: usize = 4 << 20;
/// What a key takes in memory besides its lost values, roughly.
const KEY_BYTES: usize = 1024;
/// A larger key stays in memory, because each write of a client would read it again.
const SPILLED_BYTES_MAX: usize = 256 * 1024;
const WHAT: &str = "lost key";

#[derive(Default)]
pub(super) struct LostKey {
    /// Oldest first.
    pub losses: Vec<Loss>,
    pub pushes: Pushes,
}

struct Header {
    is_current: bool,
    previous: Option<u64>,
    body: u64,
    key: DbKey,
}

#[derive(Default)]
pub(super) struct LostKeys {
    loaded: BTreeMap<DbKey, LostKey>,
    grown_bytes: usize,
    /// The offset of each bucket's newest header, plus one. Empty until a key is spilled.
    buckets: Vec<Option<NonZeroU64>>,
    headers: SpillFile,
    pub values: Rc<SpillFile>,
}

pub(super) fn put_key(out: &mut Vec<u8>, (db, key): &DbKey) {
    put_db(out, *db);
    put_blob(out, key);
}

pub(super) fn read_key(reader: &mut Reader<'_>) -> Result<DbKey, Malformed> {
    Ok((read_db(reader)?, reader.blob(WHAT)?.into()))
}

fn bucket_of((db, key): &DbKey) -> usize {
    xxh3_64_with_seed(key, (*db).into()) as usize % BUCKETS
}

impl LostKeys {
    pub fn check(&self) -> Result<(), String> {
        self.headers.check().and_then(|()| self.values.check())
    }

    /// Whether no key was ever added. Only the steps of an undo remove keys.
    pub fn is_empty(&self) -> bool {
        self.loaded.is_empty() && self.buckets.is_empty()
    }

    fn header(&self, offset: &mut u64) -> Option<Header> {
        self.headers.read(offset, |reader| {
            let (is_current, previous) =
                (reader.bool(WHAT)?, reader.option(WHAT, |it| it.u64(WHAT))?);
            Ok(Header { is_current, previous, body: reader.u64(WHAT)?, key: read_key(reader)? })
        })
    }

    fn body(&self, mut offset: u64) -> Option<LostKey> {
        self.values.read(&mut offset, |reader| {
            let pushes = Pushes { left: reader.u64(WHAT)?, right: reader.u64(WHAT)? };
            Ok(LostKey { pushes, losses: read_list(reader, |it| Loss::read(it, &self.values))? })
        })
    }

    /// The offsets of the header and the body of a spilled key.
    fn find(&self, key: &DbKey) -> Option<(u64, u64)> {
        let mut offset = self.buckets.get(bucket_of(key)).copied().flatten()?.get() - 1;
        loop {
            let mut next = offset;
            let header = self.header(&mut next)?;
            if header.key == *key {
                return header.is_current.then_some((offset, header.body));
            }
            offset = header.previous?;
        }
    }

    fn spill(&mut self, key: &DbKey, lost: &LostKey) {
        let (mut body, mut header) = (Vec::new(), Vec::new());
        put_u64(&mut body, lost.pushes.left);
        put_u64(&mut body, lost.pushes.right);
        put_list(&mut body, &lost.losses, |out, loss| loss.encode(out));
        self.buckets.resize(BUCKETS, None);
        let bucket = &mut self.buckets[bucket_of(key)];
        put_bool(&mut header, true);
        put_option(&mut header, bucket.map(|it| it.get() - 1), put_u64);
        put_u64(&mut header, self.values.append(&body));
        put_key(&mut header, key);
        *bucket = NonZeroU64::new(self.headers.append(&header) + 1);
    }

    pub fn contains(&self, key: &DbKey) -> bool {
        self.loaded.contains_key(key) || self.find(key).is_some()
    }

    pub fn get_mut(&mut self, key: &DbKey) -> Option<&mut LostKey> {
        if !self.loaded.contains_key(key) {
            let (header, body) = self.find(key)?;
            let lost = self.body(body)?;
            self.headers.clear_first_byte(header);
            self.loaded.insert(key.clone(), lost);
            self.grown_bytes += KEY_BYTES;
        }
        self.loaded.get_mut(key)
    }

    /// The key is about to get this loss, or a part of it.
    pub fn get_for(&mut self, key: &DbKey, loss: &Loss) -> &mut LostKey {
        self.get_mut(key);
        self.grown_bytes += KEY_BYTES + loss.memory_bytes(LOADED_BYTES_MAX);
        self.loaded.entry(key.clone()).or_default()
    }

    /// The key must be the result of the last [`LostKeys::get_mut`].
    pub fn remove(&mut self, key: &DbKey) {
        self.loaded.remove(key);
    }

    /// A change of a spilled key lasts only if `visit` returns true.
    pub fn for_each(&mut self, mut visit: impl FnMut(&DbKey, &mut LostKey) -> bool) {
        // A visit may read the values of a key, and those must not add up.
        self.spill_all();
        for (key, lost) in &mut self.loaded {
            visit(key, lost);
        }
        let (mut next, end) = (0, self.headers.end());
        while next < end {
            let offset = next;
            let Some(Header { is_current, body, key, .. }) = self.header(&mut next) else { return };
            if is_current
                && let Some(mut lost) = self.body(body)
                && visit(&key, &mut lost)
            {
                self.headers.clear_first_byte(offset);
                self.spill(&key, &lost);
            }
        }
    }

    /// Moves the keys out of memory if they take too much of it.
    pub fn trim(&mut self) {
        self.grown_bytes += self.values.read_bytes.take();
        if self.grown_bytes >= LOADED_BYTES_MAX {
            self.spill_all();
        }
    }

    fn spill_all(&mut self) {
        self.grown_bytes = 0;
        for (key, lost) in std::mem::take(&mut self.loaded) {
            let fits = lost.losses.iter().try_fold(SPILLED_BYTES_MAX, |left, loss| {
                left.checked_sub(size_of::<Loss>() + loss.memory_bytes(left))
            });
            if fits.is_some() {
                self.spill(&key, &lost);
            } else {
                self.loaded.insert(key, lost);
            }
        }
    }
}
