//! `/keys.json` and `/value.json`.

use super::text::{self, Query};
use super::{PAGE_ROWS_MAX, PREVIEW_BYTES, Refusal, Viewer};
use raftkv_kv::collections::Type;
use raftkv_kv::redis::{DATABASES, Db};
use raftkv_kv::{Range, ReadOp, Request, Store, glob};
use raftkv_protocol::acl::Denial;
use raftkv_util::base64;
use raftkv_util::json::Object;

/// How much of a value one request gets.
pub(super) const PAGE_VALUE_BYTES_MAX: usize = 64 * 1024;
/// The longest pattern for keys.
const PAGE_PATTERN_BYTES_MAX: usize = 256;
/// So many steps of matching count as one byte of a key that was looked at.
const MATCH_STEPS_PER_BYTE: usize = 32;

/// The request `RANGE`, or without values `SCAN`, for which `RANGE` is enough.
fn range_request(start: &[u8], end: Option<&[u8]>, with_values: bool) -> Request {
    Request::Read(ReadOp::Range(Range {
        start: start.into(),
        end: end.map(Into::into),
        reverse: false,
        pattern: None,
        with_values,
        keys_max: 1,
        partial: true,
    }))
}

/// The first key after all that have this prefix. `None`: there is no such key.
fn end_of(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

fn type_in(query: &Query<'_>) -> Result<Option<Type>, Refusal> {
    let named = |name: Vec<u8>| Type::ALL.into_iter().find(|it| it.name().as_bytes() == name);
    query.bytes("type")?.map(|name| named(name).ok_or(Refusal::Invalid("type"))).transpose()
}

fn database_in(query: &Query<'_>) -> Result<Db, Refusal> {
    match query.number("db")?.unwrap_or(0) {
        db if db < DATABASES as u64 => Ok(db as Db),
        _ => Err(Refusal::Invalid("db")),
    }
}

impl<'a> Viewer<'a> {
    /// Selects the database that the query names. `None`: it was never used.
    fn select(&mut self, query: &Query<'_>) -> Result<Option<&'a Store>, Refusal> {
        self.db = database_in(query)?;
        Ok(self.store.database(self.db))
    }

    pub(super) fn check_listing(&self, start: &[u8], end: Option<&[u8]>) -> Result<(), Denial> {
        self.check(&range_request(start, end, false))
    }

    /// Matching can cost the product of both lengths, so that counts towards the end of the answer.
    fn fits(&mut self, pattern: &[u8], key: &[u8]) -> bool {
        self.looked_bytes += key.len() * pattern.len() / MATCH_STEPS_PER_BYTE;
        glob::matches(pattern, key)
    }

    /// The readable keys with a prefix, and of those only the ones of `type` that fit `match`. `next`
    /// is a key without that prefix, and the user may list it.
    pub(super) fn keys(&mut self, query: &Query<'_>) -> Result<Object, Refusal> {
        let prefix = query.bytes("prefix")?.unwrap_or_default();
        let start = [&prefix[..], &query.base64("from")?.unwrap_or_default()].concat();
        let end = end_of(&prefix);
        let (pattern, wanted_type) = (query.bytes("match")?, type_in(query)?);
        if pattern.as_ref().is_some_and(|pattern| pattern.len() > PAGE_PATTERN_BYTES_MAX) {
            return Err(Refusal::Invalid("match"));
        }
        let store = self.select(query)?;
        self.check_listing(&prefix, end.as_deref())?;
        let (mut rows, mut next) = (Vec::new(), None);
        let keys = store.iter().flat_map(|store| {
            store.keys_of_all_types(&start, end.as_deref()).map(move |found| (*store, found))
        });
        for (store, (key, key_type)) in keys {
            if rows.len() == PAGE_ROWS_MAX || self.has_looked_enough() {
                next = Some(base64::encode(&key[prefix.len()..]));
                break;
            }
            self.look_at(key);
            if wanted_type.is_some_and(|wanted| wanted != key_type)
                || pattern.as_ref().is_some_and(|pattern| !self.fits(pattern, key))
            {
                continue;
            }
            if let Some(slot) = store.collection(key) {
                let may_read = self.check_elements(key, key_type).is_ok();
                rows.extend(may_read.then(|| self.collection_row(&slot)));
            } else if let Some(value) = store.get(key).filter(|_| self.check_value(key).is_ok()) {
                let preview = text::beginning(&value, PREVIEW_BYTES);
                let row = self.describe(store, key, &value).with("preview", &text::line(preview));
                rows.push(row.with("is_cut", preview.len() < value.len()));
            }
        }
        Ok(Object::default().with_all("keys", rows).with("next", next.as_ref()))
    }

    /// A part of one value. The permission comes first, so that "not found" tells nothing to others.
    pub(super) fn value(&mut self, query: &Query<'_>) -> Result<Object, Refusal> {
        let key = query.base64("id")?.or(query.bytes("key")?).ok_or(Refusal::Invalid("key"))?;
        let offset = usize::try_from(query.number("offset")?.unwrap_or(0)).unwrap_or(usize::MAX);
        let store = self.select(query)?;
        if let Some(slot) = store.and_then(|store| store.collection(&key))
            && self.check_elements(&key, slot.collection.key_type()).is_ok()
        {
            return match query.number("element")? {
                Some(rank) => self.whole_element(&slot, rank, offset),
                None => Ok(self.elements(self.db, &slot, offset)),
            };
        }
        self.check_value(&key)?;
        let store = store.ok_or(Refusal::NoSuchKey)?;
        let value = store.get(&key).ok_or(Refusal::NoSuchKey)?;
        let offset = offset.min(value.len());
        let part = text::beginning(&value[offset..], PAGE_VALUE_BYTES_MAX);
        let end = offset + part.len();
        let object = self.describe(store, &key, &value).with("offset", offset);
        Ok(object.with("text", &text::lines(part)).with("next", (end < value.len()).then_some(end)))
    }

    fn check_value(&self, key: &[u8]) -> Result<(), Denial> {
        self.check(&Request::Get { key: key.into() }).or_else(|denial| {
            let only_this = range_request(key, Some(&[key, &[0]].concat()), true);
            self.check(&only_this).map_err(|_| denial)
        })
    }

    pub(super) fn may_read_expiry(&self, key: &[u8]) -> bool {
        self.check(&Request::Read(ReadOp::Expiry(key.into()))).is_ok()
    }

    /// Name and size of a key. Its expiry needs `TTL` or `STAT`, and its lease `STAT`.
    fn describe(&self, store: &Store, key: &[u8], value: &[u8]) -> Object {
        let mut object = Object::default()
            .with("key", &text::line(key))
            .with("id", &base64::encode(key))
            .with("type", Type::String.name())
            .with("bytes", value.len());
        let Some(stat) = store.stat(key) else { return object };
        let may_stat = self.check(&Request::Read(ReadOp::Stat(key.into()))).is_ok();
        if may_stat || self.may_read_expiry(key) {
            object =
                object.with("expires_at_ms", Some(stat.stay.expires_at()).filter(|at| *at > 0));
        }
        // Only database 0 has leases and revisions.
        if may_stat && std::ptr::eq(store, self.store) {
            let lease = stat.stay.lease().map(|id| (id as i64).to_string());
            object = object.with("lease", lease.as_ref()).with("mod_revision", stat.mod_revision);
        }
        object
    }
}
