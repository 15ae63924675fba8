//! One key with all that belongs to it, as bytes.
//!
//! ```text
//! flags 1 | lengths of key and body 1 + 1, or 4 + 2 | key | numbers | body
//! numbers: last change 4 or 8; creation and version, as wide, unless the key has never changed;
//!   lifetime 8, if it has one; extra 8, if it has one
//! ```
//!
//! | kind | extra | body | beside the record |
//! |---|---|---|---|
//! | short string | hash, from 128 bytes on | the value | |
//! | long string | hash, unless it is deferred | hash by blocks 8 | the [`Value`] |
//! | small collection | when its next field expires | the packed elements | |
//! | large collection | when its next field expires | | the [`Collection`] |
//!
//! Records never leave the process, so their form is no part of the state.

use super::{Data, Item, Meta};
use crate::collections::{Collection, Digests, Slot, Type};
use crate::costs::units::{EXPIRY_BYTES, ITEM_BYTES};
use crate::{BUFFER_BYTES_MIN, KeyStat, Stay, Value};
use raftkv_raft::Index;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

const WIDE: u8 = 1;
const COUNTED: u8 = 2;
const HAS_STAY: u8 = 4;
const HAS_EXTRA: u8 = 8;
const NEGATIVE_LEASE: u8 = 16;
const COLLECTION: u8 = 32;
const LONG_LENGTHS: u8 = 64;

/// The length of the numbers, by the four lowest flags.
const NUMBERS_BYTES: [u8; 16] = [4, 8, 12, 24, 12, 16, 20, 32, 12, 16, 20, 32, 20, 24, 28, 40];
/// The hash of a shorter value is computed again when the value is replaced.
const HASHED_BYTES_MIN: usize = 128;

#[derive(Clone, Copy)]
pub struct KeyRecord<'a> {
    pub key: &'a [u8],
    flags: u8,
    numbers: &'a [u8],
    body: &'a [u8],
    pub(super) shared: Option<&'a Data>,
}

/// A record outside a table.
pub(crate) struct OwnedRecord {
    bytes: Box<[u8]>,
    shared: Option<Box<Data>>,
}

impl OwnedRecord {
    pub fn view(&self) -> KeyRecord<'_> {
        KeyRecord::decode(&self.bytes, self.shared.as_deref())
    }

    pub(super) fn shared_mut(&mut self) -> Option<&mut Data> {
        self.shared.as_deref_mut()
    }

    pub(super) fn into_shared(self) -> Option<Data> {
        self.shared.map(|data| *data)
    }
}

/// The flags and the numbers of a record that is being made.
struct Numbers {
    flags: u8,
    bytes: [u8; 48],
    len: usize,
}

impl Numbers {
    #[inline(always)]
    fn new(Meta { modified, created, version, stay }: Meta, extra: Option<u64>) -> Self {
        let mut numbers = Numbers { flags: 0, bytes: [0; 48], len: 0 };
        let is_wide = modified | created | version > u64::from(u32::MAX);
        let width = if is_wide { 8 } else { 4 };
        numbers.push(if is_wide { WIDE } else { 0 }, modified, width);
        if (created, version) != (modified, 1) {
            numbers.push(COUNTED, created, width);
            numbers.push(COUNTED, version, width);
        }
        if stay != Stay::FOREVER {
            let sign = if stay == Stay::from_number(stay.number()) { 0 } else { NEGATIVE_LEASE };
            numbers.push(HAS_STAY | sign, stay.number(), 8);
        }
        if let Some(extra) = extra {
            numbers.push(HAS_EXTRA, extra, 8);
        }
        numbers
    }

    #[inline(always)]
    fn push(&mut self, flags: u8, number: u64, width: usize) {
        self.bytes[self.len..self.len + 8].copy_from_slice(&number.to_le_bytes());
        self.len += width;
        self.flags |= flags;
    }

    #[inline(always)]
    fn record<'a>(
        &'a self,
        key: &'a [u8],
        body: &'a [u8],
        shared: Option<&'a Data>,
    ) -> KeyRecord<'a> {
        KeyRecord { key, flags: self.flags, numbers: &self.bytes[..self.len], body, shared }
    }
}

#[inline(always)]
fn array_at<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    *bytes[at..].first_chunk().expect("the flags say what a record has")
}

/// The lengths of the head, the key and the body.
#[inline(always)]
fn lengths(bytes: &[u8]) -> (usize, usize, usize) {
    let [flags, a, b, c, d, e, f] = array_at(bytes, 0);
    if flags & LONG_LENGTHS == 0 {
        (3, a.into(), b.into())
    } else {
        (7, u32::from_le_bytes([a, b, c, d]) as usize, u16::from_le_bytes([e, f]).into())
    }
}

#[inline(always)]
pub(super) fn key_in(bytes: &[u8]) -> &[u8] {
    let (head, key, _) = lengths(bytes);
    &bytes[head..head + key]
}

/// Writes the last change into the record of a collection without fields that expire. Returns false if
/// the record has such fields, or if the number needs more space.
#[inline]
pub(super) fn set_modified(bytes: &mut [u8], at: Index) -> bool {
    let (head, key, _) = lengths(bytes);
    let (flags, place) = (bytes[0] & (WIDE | COUNTED | HAS_EXTRA), &mut bytes[head + key..]);
    match (flags, u32::try_from(at)) {
        (0, Ok(at)) => place[..4].copy_from_slice(&at.to_le_bytes()),
        (WIDE, Err(_)) => place[..8].copy_from_slice(&at.to_le_bytes()),
        _ => return false,
    }
    true
}

/// A new record borrows its numbers from the stack, so each of these functions passes it to a closure.
impl KeyRecord<'_> {
    #[inline(always)]
    pub(crate) fn of_short<T>(
        key: &[u8],
        value: &[u8],
        meta: Meta,
        then: impl FnOnce(KeyRecord<'_>) -> T,
    ) -> T {
        debug_assert!(value.len() < BUFFER_BYTES_MIN);
        let hash =
            (value.len() >= HASHED_BYTES_MIN).then(|| xxh3_64_with_seed(value, xxh3_64(key)));
        then(Numbers::new(meta, hash).record(key, value, None))
    }

    pub(crate) fn of_item<T>(key: &[u8], item: Item, then: impl FnOnce(KeyRecord<'_>) -> T) -> T {
        let (numbers, body) =
            (Numbers::new(item.meta(), item.hash), item.hash_by_blocks.to_le_bytes());
        then(numbers.record(key, &body, Some(&Data::String(item.value))))
    }

    #[inline]
    pub(crate) fn of_collection<T>(
        key: &[u8],
        collection: Collection,
        meta: Meta,
        then: impl FnOnce(KeyRecord<'_>) -> T,
    ) -> T {
        let mut numbers = Numbers::new(meta, collection.first_due().map(|(at_ms, _)| at_ms));
        numbers.flags |= COLLECTION;
        if let Some(packed) = collection.packed() {
            return then(numbers.record(key, packed, None));
        }
        then(numbers.record(key, &[], Some(&Data::Collection(collection))))
    }

    pub(crate) fn with_meta<T>(self, meta: Meta, then: impl FnOnce(KeyRecord<'_>) -> T) -> T {
        let mut numbers = Numbers::new(meta, self.extra());
        numbers.flags |= self.flags & COLLECTION;
        then(numbers.record(self.key, self.body, self.shared))
    }
}

impl<'a> KeyRecord<'a> {
    #[inline(always)]
    pub(super) fn decode(bytes: &'a [u8], shared: Option<&'a Data>) -> Self {
        let (head, key, body) = lengths(bytes);
        let flags = bytes[0] & !LONG_LENGTHS;
        let numbers = usize::from(NUMBERS_BYTES[usize::from(flags & 15)]);
        let (key, rest) = bytes[head..head + key + numbers + body].split_at(key);
        let (numbers, body) = rest.split_at(numbers);
        KeyRecord { key, flags, numbers, body, shared }
    }

    #[inline]
    fn has_long_lengths(&self) -> bool {
        self.key.len() | self.body.len() > usize::from(u8::MAX)
    }

    /// The length of the record itself, which is what a copy of it takes.
    #[inline]
    pub fn encoded_bytes(&self) -> usize {
        let head = if self.has_long_lengths() { 7 } else { 3 };
        head + self.key.len() + self.numbers.len() + self.body.len()
    }

    #[inline]
    pub(super) fn encode(&self, mut out: &mut [u8]) {
        let mut put = |bytes: &[u8]| {
            out.split_off_mut(..bytes.len())
                .expect("the slot is large enough")
                .copy_from_slice(bytes);
        };
        if self.has_long_lengths() {
            put(&[self.flags | LONG_LENGTHS]);
            put(&u32::try_from(self.key.len()).expect("a key is shorter than 4 GiB").to_le_bytes());
            put(&u16::try_from(self.body.len()).expect("a long value is shared").to_le_bytes());
        } else {
            put(&[self.flags, self.key.len() as u8, self.body.len() as u8]);
        }
        put(self.key);
        put(self.numbers);
        put(self.body);
    }

    pub(crate) fn owned(self) -> OwnedRecord {
        let mut bytes = vec![0; self.encoded_bytes()].into_boxed_slice();
        self.encode(&mut bytes);
        OwnedRecord { bytes, shared: self.shared.cloned().map(Box::new) }
    }

    #[inline(always)]
    fn revision(&self, nth: usize) -> u64 {
        if self.flags & WIDE == 0 {
            u32::from_le_bytes(array_at(self.numbers, 4 * nth)).into()
        } else {
            u64::from_le_bytes(array_at(self.numbers, 8 * nth))
        }
    }

    /// The last entry that changed the key.
    #[inline]
    pub fn modified(&self) -> Index {
        self.revision(0)
    }

    #[inline(always)]
    pub fn stay(&self) -> Stay {
        if self.flags & HAS_STAY == 0 {
            return Stay::FOREVER;
        }
        let at = NUMBERS_BYTES[usize::from(self.flags & (WIDE | COUNTED))];
        let number = u64::from_le_bytes(array_at(self.numbers, at.into()));
        if self.flags & NEGATIVE_LEASE == 0 {
            Stay::from_number(number)
        } else {
            Stay::with_lease(number)
        }
    }

    #[inline(always)]
    fn extra(&self) -> Option<u64> {
        (self.flags & HAS_EXTRA != 0)
            .then(|| u64::from_le_bytes(array_at(self.numbers, self.numbers.len() - 8)))
    }

    #[inline(always)]
    pub(crate) fn meta(&self) -> Meta {
        let meta = Meta::new(self.modified(), self.stay());
        if self.flags & COUNTED == 0 {
            return meta;
        }
        Meta { created: self.revision(1), version: self.revision(2), ..meta }
    }

    /// Of a string. Versions are counted from the entry `since` on.
    #[inline(always)]
    pub fn stat(&self, since: Option<Index>) -> KeyStat {
        self.meta().stat(since, self.value_bytes())
    }

    #[inline]
    fn is_collection(&self) -> bool {
        self.flags & COLLECTION != 0
    }

    /// When the key or one of its fields expires next.
    #[inline]
    pub fn due_at(&self) -> Option<u64> {
        let own = Some(self.stay().expires_at()).filter(|at_ms| *at_ms > 0);
        match self.is_collection().then(|| self.extra()).flatten() {
            Some(of_field) => Some(own.map_or(of_field, |own| own.min(of_field))),
            None => own,
        }
    }

    pub fn is_due(&self, now_ms: u64) -> bool {
        self.due_at().is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// The length of a string, or the [`Collection::snapshot_bytes`] of a collection.
    #[inline(always)]
    pub fn value_bytes(&self) -> usize {
        match self.shared {
            None if self.is_collection() => Collection::snapshot_bytes_of_packed(self.body),
            None => self.body.len(),
            Some(Data::String(value)) => value.len(),
            Some(Data::Collection(collection)) => collection.snapshot_bytes(),
        }
    }

    /// The length of a string, or the [`Collection::loaded_bytes`] of a collection.
    pub fn loaded_bytes(&self) -> usize {
        match self.shared {
            Some(Data::Collection(collection)) => collection.loaded_bytes(),
            None if self.is_collection() => Collection::loaded_bytes_of_packed(self.body),
            _ => self.value_bytes(),
        }
    }

    /// The memory of the value at this node.
    #[inline(always)]
    pub fn heap_bytes(&self) -> usize {
        self.shared.map_or(self.body.len(), Data::heap_bytes)
    }

    /// What the key counts in the size of the store.
    #[inline(always)]
    pub fn stored_bytes(&self) -> usize {
        ITEM_BYTES
            + self.key.len()
            + self.heap_bytes()
            + if self.due_at().is_some() { EXPIRY_BYTES } else { 0 }
    }

    /// The value of a string: shared, or else the bytes in the record.
    #[inline(always)]
    pub(crate) fn shared_value(&self) -> Result<&'a Value, &'a [u8]> {
        if let Some(Data::String(value)) = self.shared { Ok(value) } else { Err(self.body) }
    }

    #[inline(always)]
    pub fn is_rope(&self) -> bool {
        self.shared_value().is_ok_and(Value::is_rope)
    }

    /// Of a string. A short value is copied.
    #[inline]
    pub fn value(&self) -> Value {
        self.shared_value().map_or_else(Value::from, Value::clone)
    }

    /// The value of a string, if it is a number. No number is long enough to be shared.
    pub(crate) fn integer(&self) -> Option<i64> {
        crate::parse_integer(self.shared_value().err()?)
    }

    pub(super) fn is_hash_deferred(&self) -> bool {
        self.flags & (HAS_EXTRA | COLLECTION) == 0 && self.shared.is_some()
    }

    /// [`Item::hash`] and [`Item::hash_by_blocks`].
    #[inline(always)]
    fn hashes(&self, key_hash: u64) -> (Option<u64>, u64) {
        if self.shared.is_some() {
            return (self.extra(), u64::from_le_bytes(array_at(self.body, 0)));
        }
        let hash = self.extra().unwrap_or_else(|| xxh3_64_with_seed(self.body, key_hash));
        (Some(hash), hash)
    }

    pub fn item(&self) -> Item {
        let Meta { modified, created, version, stay } = self.meta();
        let (hash, hash_by_blocks) = self.hashes(xxh3_64(self.key));
        Item { value: self.value(), modified, created, version, stay, hash, hash_by_blocks }
    }

    /// The bytes of a collection that is packed into the record.
    pub fn packed_collection(&self) -> Option<&'a [u8]> {
        (self.is_collection() && self.shared.is_none()).then_some(self.body)
    }

    /// The collection, unless it is packed into the record.
    pub fn shared_collection(&self) -> Option<&'a Collection> {
        if let Some(Data::Collection(collection)) = self.shared { Some(collection) } else { None }
    }

    /// Whether a command has borrowed its tree. Only that placeholder is both packed and shared.
    #[inline(always)]
    pub fn is_lent(&self) -> bool {
        self.shared_collection().is_some_and(|it| !it.is_tree())
    }

    /// Of a collection. A small one is copied.
    pub fn collection(&self) -> Collection {
        self.shared_collection().cloned().unwrap_or_else(|| Collection::from_packed(self.body))
    }

    /// The value of a field, if the key is a hash.
    pub fn field(&self, field: &[u8]) -> Option<&'a [u8]> {
        match self.shared_collection() {
            _ if self.key_type() != Type::Hash => None,
            Some(hash) => hash.field(field),
            None => Collection::field_of_packed(self.body, field),
        }
    }

    pub fn slot(&self) -> Slot {
        let (modified, expires_at) = (self.modified(), self.stay().number());
        Slot { key: self.key.into(), collection: self.collection(), modified, expires_at }
    }

    pub fn data(&self) -> Data {
        if self.is_collection() {
            Data::Collection(self.collection())
        } else {
            Data::String(self.value())
        }
    }

    pub fn key_type(&self) -> Type {
        match self.shared {
            Some(data) => data.key_type(),
            None if self.is_collection() => Collection::summary_of_packed(self.body).0.key_type(),
            None => Type::String,
        }
    }

    #[inline(always)]
    pub(super) fn is_document(&self) -> bool {
        self.is_collection()
            && match self.shared {
                Some(data) => data.key_type() == Type::Json,
                None => Collection::is_packed_document(self.body),
            }
    }

    /// What the key adds to the digest from feature level 9 on.
    pub fn digest(&self) -> u64 {
        self.digests(xxh3_64(self.key)).new
    }

    #[inline(always)]
    pub(super) fn digests(&self, key_hash: u64) -> Digests {
        if self.is_collection() {
            return self.digests_of_collection();
        }
        let (hash, hash_by_blocks) = self.hashes(key_hash);
        Digests::of_string(hash, hash_by_blocks, self.stay())
    }

    fn digests_of_collection(&self) -> Digests {
        let (layout, digest, order_hash) = match self.shared_collection() {
            Some(it) => (it.layout(), it.digest(), it.order_hash()),
            None => Collection::summary_of_packed(self.body),
        };
        Digests::of_collection(self.key, self.stay().number(), layout, digest, order_hash)
    }
}

impl std::fmt::Debug for KeyRecord<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "\"{}\": {:?} {:?}", self.key.escape_ascii(), self.meta(), self.data())
    }
}
