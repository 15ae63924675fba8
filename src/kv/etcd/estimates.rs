//! What requests cost, before anybody carries them out. That is needed for those that
//! must fit into one turn, which the leader refuses if they would take too long. An unlimited
//! transaction is metered while it is applied, and counts here only with its own length.

use super::range::{ETCD_ANSWER_BYTES_MAX, PAIR_BYTES};
use super::request::{Compare, EtcdOp, KeyRange, RangeRequest, TxnPart, TxnRequest};
use super::{EtcdTxn, TXN_OPS_MAX};
use crate::costs::units::{BYTES_PER_WORK, OP_WORK};
use crate::{ENTRY_WORK_MAX, RANGE_WORK_MAX, Range, SHORT_ANSWER_BYTES_MAX, Store};

/// The length of an answer is estimated from this many keys.
const SAMPLED_KEYS: usize = 128;
/// The most bytes of an answer besides its keys.
const ANSWER_BYTES: usize = 64;

impl<'a> EtcdTxn<'a> {
    pub(super) fn each_part(&self, visit: &mut dyn FnMut(TxnPart<'a>)) {
        // Decoding has checked the parts.
        let _ = TxnRequest(self.request).visit(TXN_OPS_MAX, visit);
    }

    /// The lengths of the longest key that it may store and of the longest value in it, in bytes. Other
    /// keys are only compared with stored ones, and may be longer: see [`ReadOp::limited_key_bytes`].
    ///
    /// [`ReadOp::limited_key_bytes`]: crate::ReadOp::limited_key_bytes
    pub(crate) fn longest(&self) -> (usize, usize) {
        let (mut key_bytes, mut value_bytes) = (0, 0);
        self.each_part(&mut |part| match part {
            TxnPart::Compare(compare) => value_bytes = value_bytes.max(compare.value.len()),
            TxnPart::Op(EtcdOp::Put(put)) => {
                key_bytes = key_bytes.max(put.key.len());
                value_bytes = value_bytes.max(put.value.len());
            }
            TxnPart::Op(_) => {}
        });
        (key_bytes, value_bytes)
    }

    /// The most work that it is on the present state, whatever its conditions say; see `work.rs`.
    pub(crate) fn work(&self, store: &Store) -> u64 {
        let (mut ops, mut searched, mut deleted_bytes) = (1, 0, 0);
        self.each_part(&mut |part| {
            ops += 1;
            match part {
                _ if self.is_unlimited() => {}
                TxnPart::Compare(Compare { keys, .. })
                | TxnPart::Op(EtcdOp::Range(RangeRequest { keys, .. })) => {
                    // All searches share one limit, and so does this estimate.
                    let keys_max = (RANGE_WORK_MAX - searched) / Range::KEY_STEPS;
                    searched +=
                        store.items(keys.bounds()).take(keys_max).count() * Range::KEY_STEPS;
                }
                TxnPart::Op(EtcdOp::Delete(delete)) if !store.flushes(&delete) => {
                    // With more, it is too much in any case.
                    let keys_max = ((ENTRY_WORK_MAX / OP_WORK) as usize + 1).saturating_sub(ops);
                    for record in store.items(delete.keys.bounds()).take(keys_max) {
                        ops += 1;
                        deleted_bytes += record.key.len();
                    }
                }
                TxnPart::Op(_) => {}
            }
        });
        let bytes = self.request.len() + self.answer_bytes(store) + deleted_bytes;
        ops as u64 * OP_WORK + bytes as u64 / BYTES_PER_WORK + searched as u64
    }

    /// The most bytes that it adds to the present store, whatever its conditions say.
    pub(crate) fn growth_bytes(&self, store: &Store) -> usize {
        let mut bytes = 0;
        self.each_part(&mut |part| {
            if let TxnPart::Op(EtcdOp::Put(put)) = part
                && !put.ignore_value
            {
                bytes += store.growth_by(put.key, put.value.len());
            }
        });
        bytes
    }

    /// About the length of the longest answer that this state can give, in bytes.
    pub fn answer_bytes(&self, store: &Store) -> usize {
        let bytes_max = match self.is_unlimited() {
            true => SHORT_ANSWER_BYTES_MAX,
            false => self.answer_bytes_max as usize,
        };
        let mut bytes = ANSWER_BYTES;
        self.each_part(&mut |part| {
            bytes += ANSWER_BYTES
                + match part {
                    _ if bytes >= bytes_max => 0,
                    TxnPart::Op(EtcdOp::Range(range)) => store.answer_to_range(&range),
                    TxnPart::Op(EtcdOp::Put(put)) if put.prev_kv => {
                        let keys = KeyRange::of(put.key);
                        store.answer_to_range(&RangeRequest { keys, ..RangeRequest::default() })
                    }
                    TxnPart::Op(EtcdOp::Delete(delete)) if delete.prev_kv => {
                        let keys = delete.keys;
                        store.answer_to_range(&RangeRequest { keys, ..RangeRequest::default() })
                    }
                    _ => 0,
                };
        });
        bytes.min(bytes_max)
    }

    /// Whether it has a put.
    pub fn grows(&self) -> bool {
        let mut grows = false;
        self.each_part(&mut |part| grows |= matches!(part, TxnPart::Op(EtcdOp::Put(_))));
        grows
    }
}

impl Store {
    /// About the length of the answer to a `RangeRequest`, in bytes.
    pub(crate) fn range_answer_bytes(&self, request: &[u8]) -> usize {
        RangeRequest::read(request).map_or(0, |range| self.answer_to_range(&range))
    }

    /// Exact for a few keys. If there are more, they count like the first ones.
    fn answer_to_range(&self, range: &RangeRequest<'_>) -> usize {
        if range.count_only {
            return ANSWER_BYTES;
        }
        let limit = range.limit_or_max();
        let (mut keys, mut bytes) = (0, 0);
        for record in self.items(range.keys.bounds()).take(limit.min(SAMPLED_KEYS)) {
            let value_bytes = if range.keys_only { 0 } else { record.value_bytes() };
            bytes += PAIR_BYTES + record.key.len() + value_bytes;
            keys += 1;
        }
        if keys == SAMPLED_KEYS {
            bytes = (bytes / SAMPLED_KEYS).saturating_mul(limit.min(self.len()));
        }
        (ANSWER_BYTES + bytes).min(ETCD_ANSWER_BYTES_MAX)
    }
}
