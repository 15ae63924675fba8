//! Transactions: conditions, and what to do if they hold or do not. All of it or nothing.
//!
//! As in etcd, all conditions are about the state before the transaction, those of nested ones too. So
//! the branches are chosen and checked first. What follows can only fail because an answer is too long
//! or a lease is full.

use super::range::ETCD_ANSWER_BYTES_MAX;
use super::request::{
    Compare, DeleteRequest, EtcdOp, KeyRange, PutRequest, RangeRequest, TxnPart, TxnRequest,
};
use super::{EtcdError, EtcdResult, HEADER_BYTES_MAX, KeyValue, put_header};
use crate::costs::units::OP_WORK;
use crate::{Budget, Command, Key, Range, Refusal, Stay, Store};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_u32};
use raftkv_util::protobuf::{FieldValue, Fields, put_message, put_nested, put_number, put_varint};
use std::cmp::Ordering;
use std::fmt;

/// The most conditions, and the most operations of a branch. A nested transaction may only have what the
/// one around it leaves.
pub const TXN_OPS_MAX: usize = 128;
/// The most conditions and operations in all branches together.
pub const TXN_PARTS_MAX: usize = 4 * TXN_OPS_MAX;

/// If a transaction deletes all keys, and there are more than this many, it does so at once. Then its
/// events are not known.
pub const NAMED_DELETES_MAX: usize = 32 * 1024;

/// A transaction in the log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct EtcdTxn<'a> {
    /// If the answer would be longer than this many bytes, nothing is done. The limit is in the log
    /// because all nodes must come to the same result. `u32::MAX`: there is no limit, neither on the
    /// answer nor on the work ([`EtcdTxn::unlimited_bytes`]).
    pub answer_bytes_max: u32,
    /// A `TxnRequest`.
    pub request: &'a [u8],
}

/// The field of the tag, which `TxnRequest` does not have.
const TAG: u64 = 1023;
/// The field that may follow it: the oldest revision that the node of the client can read.
const OLDEST_READABLE: u64 = 1022;

impl<'a> EtcdTxn<'a> {
    /// The [`EtcdTxn::answer_bytes_max`] of a transaction that is applied over as many turns as it
    /// needs.
    pub(crate) const UNLIMITED: u32 = u32::MAX;

    /// The command for a `TxnRequest` of any cost, which needs feature level 6. By a tag other than 0,
    /// the node of its client recognises it in the log.
    pub fn unlimited_bytes(request: &[u8], tag: u64) -> Vec<u8> {
        let mut command = Vec::with_capacity(request.len() + 20);
        Command::Txn(EtcdTxn { answer_bytes_max: Self::UNLIMITED, request: b"" })
            .encode(&mut command);
        // Also a 0 is written, so that the client's bytes never come first.
        put_varint(&mut command, TAG << 3);
        put_varint(&mut command, tag);
        command.extend_from_slice(request);
        command
    }

    /// A `TxnRequest` whose ranges may read the old revisions that this store remembers. Nodes remember
    /// different ones, so the entry has to say which of them count as compacted.
    pub fn with_oldest_readable(request: &[u8], store: &Store) -> Vec<u8> {
        let mut whole = Vec::with_capacity(request.len() + 12);
        put_number(
            &mut whole,
            OLDEST_READABLE,
            store.history().first_named().saturating_sub(1).max(1),
        );
        whole.extend_from_slice(request);
        whole
    }

    /// The oldest revision that its ranges may read, unless clients have given it up.
    pub(super) fn oldest_readable(&self) -> Index {
        match Fields::new(self.request).nth(1) {
            Some(Ok((OLDEST_READABLE, FieldValue::Number(revision)))) => revision,
            _ => Index::MAX,
        }
    }

    /// Whether it compares the key of a collection, and may put that key. Its conditions do not see the
    /// collection, so "create if absent" would destroy it. Level 13 refuses such a transaction,
    /// whichever branch it would take: after a failed condition, clients would try again for ever.
    pub(crate) fn puts_compared_collection(&self, store: &Store) -> bool {
        if store.collections().is_empty() {
            return false;
        }
        let (mut compared, mut puts) = (Vec::new(), Vec::new());
        self.each_part(&mut |part| match part {
            TxnPart::Compare(compare) => compared.push(compare.keys),
            TxnPart::Op(EtcdOp::Put(put)) => puts.push(put.key),
            TxnPart::Op(_) => {}
        });
        let is_compared = |key| compared.iter().any(|keys| keys.contains(key));
        !compared.is_empty()
            && puts.into_iter().any(|key| store.is_collection(key) && is_compared(key))
    }

    pub(crate) fn is_unlimited(&self) -> bool {
        self.answer_bytes_max == Self::UNLIMITED
    }

    pub(crate) fn tag(&self) -> u64 {
        match Fields::new(self.request).next() {
            Some(Ok((TAG, FieldValue::Number(tag)))) => tag,
            _ => 0,
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u32(out, self.answer_bytes_max);
        out.extend_from_slice(self.request);
    }

    pub(crate) fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let answer_bytes_max = reader.u32("longest answer")?;
        let request = reader.take(reader.rest().len(), "transaction")?;
        TxnRequest(request).check_form()?;
        Ok(EtcdTxn { answer_bytes_max, request })
    }
}

impl fmt::Debug for EtcdTxn<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EtcdTxn({}, {} bytes)", self.answer_bytes_max, self.request.len())
    }
}

/// A transaction that is being executed.
struct Run {
    at: Index,
    budget: Budget,
    /// Whether the conditions of each transaction hold, in the order in which they are reached.
    branches: Vec<bool>,
    /// How many of them were used.
    used: usize,
}

impl Store {
    pub(crate) fn etcd_txn(&mut self, txn: EtcdTxn<'_>, at: Index) -> EtcdResult {
        if !self.counts_versions() {
            return Err(EtcdError::NoVersions);
        }
        let answer_bytes_max = (txn.answer_bytes_max as usize).min(ETCD_ANSWER_BYTES_MAX);
        let budget = Budget::of(answer_bytes_max.saturating_sub(HEADER_BYTES_MAX));
        let mut run = Run { at, budget, branches: Vec::new(), used: 0 };
        let request = TxnRequest(txn.request);
        self.choose(request, &mut run)?;
        self.begin();
        let mut rest = Vec::new();
        let done = self.carry_out_txn(request, &mut run, &mut rest);
        self.add_work(run.budget.worked() as u64 + OP_WORK * run.branches.len() as u64);
        if let Err(error) = done {
            self.roll_back();
            return Err(error);
        }
        self.commit();
        let mut answer = Vec::with_capacity(HEADER_BYTES_MAX + rest.len());
        put_header(&mut answer, self.revision());
        answer.extend_from_slice(&rest);
        Ok(answer)
    }

    /// Chooses the branches, and checks what they will do.
    fn choose(&self, txn: TxnRequest<'_>, run: &mut Run) -> Result<(), EtcdError> {
        let mut holds = true;
        for compare in txn.compares() {
            holds = holds && self.holds(&compare?, &mut run.budget)?;
        }
        run.branches.push(holds);
        for op in txn.ops(holds) {
            match op? {
                EtcdOp::Range(RangeRequest { revision, .. }) => {
                    if revision > self.revision() as i64 {
                        return Err(EtcdError::FutureRevision);
                    }
                }
                EtcdOp::Put(put) => {
                    if put.lease != 0 && self.leases.get(put.lease).is_none() {
                        return Err(EtcdError::LeaseNotFound);
                    }
                    if put.ignore_value || put.ignore_lease {
                        self.string(put.key).ok_or(EtcdError::KeyNotFound)?;
                    }
                }
                EtcdOp::Txn(txn) => self.choose(txn, run)?,
                EtcdOp::Delete(_) | EtcdOp::Empty => {}
            }
        }
        Ok(())
    }

    /// Whether the condition holds for all keys that there are. If there are none, all numbers count as
    /// 0, and no value is like another.
    fn holds(&self, compare: &Compare<'_>, budget: &mut Budget) -> Result<bool, EtcdError> {
        let mut pairs = self.pairs(compare.keys).peekable();
        if pairs.peek().is_none() {
            let none = KeyValue::default();
            return Ok(compare.target != Compare::VALUE && compare.holds(&none));
        }
        for pair in pairs {
            budget.spend(Range::KEY_STEPS)?;
            if !compare.holds(&pair) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn pairs(&self, keys: KeyRange<'_>) -> impl Iterator<Item = KeyValue<'_>> {
        let since = self.counted_since();
        self.items(keys.bounds()).map(move |record| KeyValue::of(self, record, since))
    }

    /// Appends a `TxnResponse` without its header.
    fn carry_out_txn(
        &mut self,
        txn: TxnRequest<'_>,
        run: &mut Run,
        out: &mut Vec<u8>,
    ) -> Result<(), EtcdError> {
        let succeeded = run.branches[run.used];
        run.used += 1;
        put_number(out, 2, u64::from(succeeded));
        for op in txn.ops(succeeded) {
            let op = op?;
            put_nested(out, 3, |out| match op {
                EtcdOp::Range(range) => put_nested(out, 1, |out| {
                    // Nodes may remember different revisions, and must come to the same result.
                    if range.revision > 0 && range.revision != self.revision() as i64 {
                        return Err(EtcdError::Compacted);
                    }
                    self.put_range(&RangeRequest { revision: 0, ..range }, &mut run.budget, out)
                }),
                EtcdOp::Put(put) => put_nested(out, 2, |out| self.etcd_put(&put, run, out)),
                EtcdOp::Delete(delete) => {
                    put_nested(out, 3, |out| self.etcd_delete(&delete, run, out))
                }
                EtcdOp::Txn(txn) => put_nested(out, 4, |out| {
                    put_message(out, 1, b"");
                    self.carry_out_txn(txn, run, out)
                }),
                EtcdOp::Empty => Ok(()),
            })?;
            if out.len() > run.budget.answer_bytes {
                return Err(EtcdError::TooLarge);
            }
        }
        Ok(())
    }

    /// Appends a `PutResponse`.
    fn etcd_put(
        &mut self,
        put: &PutRequest<'_>,
        run: &mut Run,
        out: &mut Vec<u8>,
    ) -> Result<(), EtcdError> {
        let mut before = Vec::new();
        if put.prev_kv
            && let Some(pair) = self.pairs(KeyRange::of(put.key)).next()
        {
            pair.put(2, &run.budget, &mut before)?;
        }
        let stay = match put.lease {
            _ if put.ignore_lease => self.string(put.key).ok_or(EtcdError::KeyNotFound)?.stay(),
            0 => Stay::FOREVER,
            id => {
                self.check_lease(id, put.key).map_err(|refusal| match refusal {
                    Refusal::LeaseIsFull => EtcdError::LeaseIsFull,
                    _ => EtcdError::LeaseNotFound,
                })?;
                Stay::with_lease(id)
            }
        };
        if put.ignore_value {
            self.string(put.key).ok_or(EtcdError::KeyNotFound)?;
        }
        self.put_for_etcd(put.key, (!put.ignore_value).then_some(put.value), stay, run.at);
        put_header(out, self.revision());
        out.extend_from_slice(&before);
        Ok(())
    }

    /// Appends a `DeleteRangeResponse`.
    fn etcd_delete(
        &mut self,
        delete: &DeleteRequest<'_>,
        run: &mut Run,
        out: &mut Vec<u8>,
    ) -> Result<(), EtcdError> {
        let mut before = Vec::new();
        if delete.prev_kv {
            for pair in self.pairs(delete.keys) {
                pair.put(3, &run.budget, &mut before)?;
            }
        }
        let deleted = if self.flushes(delete) {
            let keys = self.len();
            // etcd's clients do not see the collections, so they cannot delete them.
            self.flush_strings(run.at);
            keys
        } else {
            let keys: Vec<Key> =
                self.items(delete.keys.bounds()).map(|record| record.key.into()).collect();
            keys.iter().filter(|key| self.delete_string(key, false, run.at)).count()
        };
        put_header(out, self.revision());
        put_number(out, 2, deleted as u64);
        out.extend_from_slice(&before);
        Ok(())
    }

    /// Whether it removes so many keys, and all of them, that nobody removes them one by one.
    pub(super) fn flushes(&self, delete: &DeleteRequest<'_>) -> bool {
        let is_all = || {
            let first = self.strings().at(0);
            delete.keys.range_end == [0] && first.is_some_and(|it| delete.keys.contains(it.key))
        };
        self.len() > NAMED_DELETES_MAX && !delete.prev_kv && is_all()
    }
}

impl Compare<'_> {
    pub(super) const VALUE: u64 = 3;
    /// The field of the number or value that belongs to the target 0. Those of the others follow.
    const FIRST_FIELD: u64 = 4;

    #[inline]
    pub(super) fn holds(&self, pair: &KeyValue<'_>) -> bool {
        // What belongs to another target does not count.
        let is_meant = self.number.0 == self.target.wrapping_add(Compare::FIRST_FIELD);
        let (number, value) = if is_meant { (self.number.1, self.value) } else { (0, &b""[..]) };
        let order = match self.target {
            0 => (pair.version as i64).cmp(&number),
            1 => (pair.create_revision as i64).cmp(&number),
            2 => (pair.mod_revision as i64).cmp(&number),
            Compare::VALUE => pair.value.cmp(value),
            4 => (pair.lease as i64).cmp(&number),
            _ => Ordering::Equal,
        };
        match self.result {
            0 => order.is_eq(),
            1 => order.is_gt(),
            2 => order.is_lt(),
            3 => order.is_ne(),
            _ => true,
        }
    }
}
