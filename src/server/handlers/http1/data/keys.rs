//! `/keys.json` and `/value.json`.

use super::text::{self, Query};
use super::{PAGE_ROWS_MAX, PREVIEW_BYTES, Refusal, Viewer};
use crate::json::Object;
use crate::kv::{Range, ReadOp, Request};
use crate::protocol::acl::Denial;
use crate::util::base64;

/// How much of a value one request gets.
const PAGE_VALUE_BYTES_MAX: usize = 64 * 1024;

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

impl Viewer<'_> {
    /// The readable keys with a prefix. `next` is a key without that prefix, and the user may list it.
    pub(super) fn keys(&mut self, query: &Query<'_>) -> Result<Object, Refusal> {
        let prefix = query.bytes("prefix")?.unwrap_or_default();
        let start = [&prefix[..], &query.base64("from")?.unwrap_or_default()].concat();
        let end = end_of(&prefix);
        self.check(&range_request(&prefix, end.as_deref(), false))?;
        let (mut rows, mut next) = (Vec::new(), None);
        for (key, value) in self.store.range(&start, end.as_deref()) {
            if rows.len() == PAGE_ROWS_MAX || self.has_looked_enough() {
                next = Some(base64::encode(&key[prefix.len()..]));
                break;
            }
            self.look_at(key);
            if self.check_value(key).is_ok() {
                let preview = text::beginning(value, PREVIEW_BYTES);
                let row = self.describe(key, value).with("preview", &text::line(preview));
                rows.push(row.with("is_cut", preview.len() < value.len()));
            }
        }
        Ok(Object::default().with_all("keys", rows).with("next", next.as_ref()))
    }

    /// A part of one value. The permission comes first, so that "not found" tells nothing to others.
    pub(super) fn value(&mut self, query: &Query<'_>) -> Result<Object, Refusal> {
        let key = query.base64("id")?.or(query.bytes("key")?).ok_or(Refusal::Invalid("key"))?;
        let offset = usize::try_from(query.number("offset")?.unwrap_or(0)).unwrap_or(usize::MAX);
        self.check_value(&key)?;
        let value = self.store.get(&key).ok_or(Refusal::NoSuchKey)?;
        let offset = offset.min(value.len());
        let part = text::beginning(&value[offset..], PAGE_VALUE_BYTES_MAX);
        let end = offset + part.len();
        let object = self.describe(&key, &value).with("offset", offset);
        Ok(object.with("text", &text::lines(part)).with("next", (end < value.len()).then_some(end)))
    }

    fn check_value(&self, key: &[u8]) -> Result<(), Denial> {
        self.check(&Request::Get { key: key.into() }).or_else(|denial| {
            let only_this = range_request(key, Some(&[key, &[0]].concat()), true);
            self.check(&only_this).map_err(|_| denial)
        })
    }

    /// Name and size of a key. Its expiry needs `TTL` or `STAT`, and its lease `STAT`.
    fn describe(&self, key: &[u8], value: &[u8]) -> Object {
        let mut object = Object::default()
            .with("key", &text::line(key))
            .with("id", &base64::encode(key))
            .with("bytes", value.len());
        let Some(stat) = self.store.stat(key) else { return object };
        let may_stat = self.check(&Request::Read(ReadOp::Stat(key.into()))).is_ok();
        if may_stat || self.check(&Request::Read(ReadOp::Expiry(key.into()))).is_ok() {
            object =
                object.with("expires_at_ms", Some(stat.stay.expires_at()).filter(|at| *at > 0));
        }
        if may_stat {
            let lease = stat.stay.lease().map(|id| (id as i64).to_string());
            object = object.with("lease", lease.as_ref()).with("mod_revision", stat.mod_revision);
        }
        object
    }
}
