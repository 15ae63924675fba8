//! Reads of keys in order, at the present revision or an earlier one.

use super::request::{RangeRequest, SortTarget};
use super::{EtcdError, EtcdResult, KeyValue, put_header};
use crate::{Budget, KeyRecord, Range, Store};
use raftkv_raft::Index;
use raftkv_util::protobuf::{put_nested, put_number};

/// The longest answer to a range or a transaction, in bytes.
pub const ETCD_ANSWER_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The most bytes of a key and its value in an answer besides their own.
pub(super) const PAIR_BYTES: usize = 80;

/// Most answers have one short value.
const ANSWER_BYTES_EXPECTED: usize = 256;

/// Steps for a key that is only counted, or that did not exist at the revision.
const PASSED_STEPS: usize = 8;

/// A key at the wanted revision.
enum KeyThen<'a> {
    Present(KeyRecord<'a>),
    Past(KeyValue<'a>),
}

impl Store {
    pub(crate) fn etcd_range(&self, request: &[u8], budget: &mut Budget) -> EtcdResult {
        let range = RangeRequest::read(request)?;
        let mut answer = Vec::with_capacity(ANSWER_BYTES_EXPECTED);
        self.put_range(&range, budget, &mut answer)?;
        Ok(answer)
    }

    /// Appends a `RangeResponse`. `out` may become as long as the budget allows.
    pub(super) fn put_range(
        &self,
        range: &RangeRequest<'_>,
        budget: &mut Budget,
        out: &mut Vec<u8>,
    ) -> Result<(), EtcdError> {
        let (target, is_descending) = range.order()?;
        let is_plain = target == SortTarget::Key && !is_descending && !range.has_filters();
        let limit = range.limit_or_max();
        let (mut count, mut found) = (0, Vec::new());
        for then in self.versions(range)? {
            let Some(then) = then else {
                budget.spend(PASSED_STEPS)?;
                continue;
            };
            count += 1;
            // One more than wanted tells that there are more.
            if range.count_only || is_plain && found.len() > limit {
                budget.spend(PASSED_STEPS)?;
                continue;
            }
            budget.spend(Range::KEY_STEPS)?;
            let pair = match then {
                KeyThen::Present(record) => KeyValue::of(self, record, self.counted_since()),
                KeyThen::Past(pair) => pair,
            };
            if range.admits(&pair) {
                found.push(pair);
            }
        }
        if !is_plain {
            sort(&mut found, target, is_descending);
        }
        let mut has_more = found.len() > limit;
        found.truncate(limit);
        put_header(out, self.revision());
        let begin = out.len();
        for mut pair in found {
            if range.keys_only {
                pair.value = b"";
            }
            let put = pair.put(2, budget, out);
            // A client that reads in pages goes on after the last key.
            if put.is_err() && is_plain && range.limit > 0 && out.len() > begin {
                has_more = true;
                break;
            }
            put?;
        }
        put_number(out, 3, u64::from(has_more));
        put_number(out, 4, count);
        Ok(())
    }

    /// The keys of the range at its revision, in order. `None`: a key that did not exist then.
    fn versions<'a>(
        &'a self,
        range: &RangeRequest<'_>,
    ) -> Result<impl Iterator<Item = Option<KeyThen<'a>>> + use<'a>, EtcdError> {
        let (revision, bounds) =
            (Index::try_from(range.revision).unwrap_or(0), range.keys.bounds());
        let (mut present, mut past) = (None, None);
        if revision == 0 || revision == self.revision() {
            present = Some(self.items(bounds).map(|record| Some(KeyThen::Present(record))));
        } else {
            self.check_revision(revision)?;
            let keys = self.keys_at(revision, bounds, false).map_err(|_| EtcdError::Compacted)?;
            past = Some(keys.map(|(_, pair)| pair.map(KeyThen::Past)));
        }
        Ok(present.into_iter().flatten().chain(past.into_iter().flatten()))
    }
}

impl KeyValue<'_> {
    /// Appends it as a field, if the answer does not become too long.
    pub(super) fn put(
        &self,
        field: u64,
        budget: &Budget,
        out: &mut Vec<u8>,
    ) -> Result<(), EtcdError> {
        if out.len() + PAIR_BYTES + self.key.len() + self.value.len() > budget.answer_bytes {
            return Err(EtcdError::TooLarge);
        }
        put_nested(out, field, |out| self.encode(out));
        Ok(())
    }
}

fn sort(found: &mut [KeyValue<'_>], target: SortTarget, is_descending: bool) {
    found.sort_by(|a, b| {
        let order = match target {
            SortTarget::Key => a.key.cmp(b.key),
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Created => a.create_revision.cmp(&b.create_revision),
            SortTarget::Modified => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(b.value),
        };
        if is_descending { order.reverse() } else { order }
    });
}
