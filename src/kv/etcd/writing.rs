//! Applies a transaction of any size, a slice at a time.
//!
//! Everything that can refuse it is checked before its first write, so nothing is ever undone. Its reads
//! do not affect the state. A node skips them, unless somebody waits for the answer there; then it only
//! opens views for a [`Reply`].

use super::branches::{Branches, Step};
use super::listing::Form;
use super::reply::{RESPONSE_DELETE, RESPONSE_PUT, RESPONSE_RANGE, Reply};
use super::request::{DeleteRequest, KeyRange, PutRequest, RangeRequest, TxnRequest};
use super::scan::{Halt, Slice, Source};
use super::{EtcdError, EtcdTxn};
use crate::costs::units::{BYTES_PER_WORK, OP_WORK};
use crate::{Key, Stay, Store};
use raftkv_raft::Index;
use std::ops::Bound;

/// Keys that are looked up together, before they are deleted one by one.
pub(crate) const DELETED_TOGETHER: usize = 64;

/// A transaction that is being applied.
#[derive(Default)]
pub(crate) struct TxnWriter {
    branches: Branches,
    /// The revision before the transaction, once that has passed its checks.
    checked_at: Option<Index>,
    /// How many steps are done, and how many keys the next one has deleted.
    done: usize,
    deleted: u64,
    /// `None`: nobody waits for it.
    pub reply: Option<Reply>,
    /// For the reply: the state before the transaction, and that before the present deletion.
    before_txn: Option<Source>,
    before_delete: Option<Source>,
}

impl TxnWriter {
    pub fn new(is_answered: bool) -> Self {
        TxnWriter { reply: is_answered.then(Reply::default), ..TxnWriter::default() }
    }

    /// Continues with the transaction of the entry at this index.
    pub fn resume(
        &mut self,
        store: &mut Store,
        (txn, at): (EtcdTxn<'_>, Index),
        slice: &mut Slice,
    ) -> Result<(), Halt> {
        let steps = self.branches.choose(TxnRequest(txn.request), (store, &Source::Present), slice);
        store.add_work(OP_WORK + slice.spent());
        let steps = steps?;
        if self.checked_at.is_none() {
            check(store, &steps, txn.oldest_readable().max(store.revisions().oldest))?;
            self.checked_at = Some(store.revision());
            let names_revision =
                |step: &Step<'_>| matches!(step, Step::Range(it) if it.revision > 0);
            if self.reply.is_some() && steps.iter().any(names_revision) {
                let view = store.open_view((Bound::Unbounded, Bound::Unbounded));
                self.before_txn = Some(Source::View(view));
            }
        }
        for step in &steps[self.done..] {
            match (step, &mut self.reply) {
                (Step::Put(put), _) => self.put(store, put, at, slice),
                (Step::Delete(delete), _) => self.delete(store, delete, at, slice)?,
                (_, None) => {}
                (Step::Begin { succeeded }, Some(reply)) => reply.begin_txn(*succeeded),
                (Step::End, Some(reply)) => reply.end_txn(),
                (Step::Range(range), Some(reply)) => {
                    let source = match (Index::try_from(range.revision), &self.before_txn) {
                        (Ok(revision), Some(view)) if Some(revision) == self.checked_at => {
                            view.clone()
                        }
                        (Ok(revision @ 1..), _) => Source::past(store, revision),
                        _ => view_of(store, range.keys),
                    };
                    reply.begin_response(RESPONSE_RANGE, store.revision());
                    reply.add_keys(range, source, Form::Range).expect("its order was checked");
                    reply.end_response();
                }
            }
            self.done += 1;
            if matches!(step, Step::Put(_) | Step::Delete(_)) {
                slice.check()?;
            }
        }
        self.reply.iter_mut().for_each(|reply| reply.revision = store.revision());
        Ok(())
    }

    fn put(&mut self, store: &mut Store, put: &PutRequest<'_>, at: Index, slice: &mut Slice) {
        let keys = KeyRange::of(put.key);
        let before = (put.prev_kv && self.reply.is_some()).then(|| view_of(store, keys));
        let stay = match put.lease {
            _ if put.ignore_lease => {
                store.string(put.key).map_or(Stay::FOREVER, |record| record.stay())
            }
            0 => Stay::FOREVER,
            id => Stay::with_lease(id),
        };
        store.put_for_etcd(put.key, (!put.ignore_value).then_some(put.value), stay, at);
        slice.spend(OP_WORK + put.value.len() as u64 / BYTES_PER_WORK);
        if let Some(reply) = &mut self.reply {
            reply.begin_response(RESPONSE_PUT, store.revision());
            end_with_replaced(reply, keys, before, 2);
        }
    }

    fn delete(
        &mut self,
        store: &mut Store,
        delete: &DeleteRequest<'_>,
        at: Index,
        slice: &mut Slice,
    ) -> Result<(), Halt> {
        if delete.prev_kv && self.reply.is_some() && self.before_delete.is_none() {
            self.before_delete = Some(view_of(store, delete.keys));
        }
        loop {
            let first = store.items(delete.keys.bounds()).take(DELETED_TOGETHER);
            let keys: Vec<Key> = first.map(|record| record.key.into()).collect();
            store.delete_some(&keys, false, at, slice, &mut self.deleted)?;
            if keys.len() < DELETED_TOGETHER {
                break;
            }
        }
        let deleted = std::mem::take(&mut self.deleted);
        if let Some(reply) = &mut self.reply {
            reply.begin_response(RESPONSE_DELETE, store.revision());
            reply.add_number(2, deleted);
            end_with_replaced(reply, delete.keys, self.before_delete.take(), 3);
        }
        Ok(())
    }
}

impl Store {
    /// Deletes these keys until the slice is used up, and adds their number to `deleted`.
    pub(crate) fn delete_some(
        &mut self,
        keys: &[Key],
        have_expired: bool,
        at: Index,
        slice: &mut Slice,
        deleted: &mut u64,
    ) -> Result<(), Halt> {
        for key in keys {
            // The history may copy the value.
            let bytes = key.len() + self.value_bytes(key).unwrap_or(0);
            *deleted += u64::from(self.delete_string(key, have_expired, at));
            slice.spend(OP_WORK + bytes as u64 / BYTES_PER_WORK);
            slice.check()?;
        }
        Ok(())
    }
}

fn view_of(store: &mut Store, keys: KeyRange<'_>) -> Source {
    Source::View(store.open_view(keys.bounds()))
}

/// Ends the response to a write, with the keys as they were before it if those are wanted.
fn end_with_replaced(reply: &mut Reply, keys: KeyRange<'_>, before: Option<Source>, field: u64) {
    if let Some(source) = before {
        let added = reply.add_keys(&RangeRequest::of(keys), source, Form::Replaced(field));
        added.expect("the order of keys is valid");
    }
    reply.end_response();
}

/// Refuses steps that cannot all be executed. It depends only on the entry and the replicated state.
fn check(store: &Store, steps: &[Step<'_>], oldest_readable: Index) -> Result<(), EtcdError> {
    if !store.counts_versions() {
        return Err(EtcdError::NoVersions);
    }
    for (number, step) in steps.iter().enumerate() {
        match step {
            Step::Range(range) => {
                range.order()?;
                match Index::try_from(range.revision).unwrap_or(0) {
                    revision if revision > store.revision() => {
                        return Err(EtcdError::FutureRevision);
                    }
                    revision
                        if revision > 0 && revision < oldest_readable.min(store.revision()) =>
                    {
                        return Err(EtcdError::Compacted);
                    }
                    _ => {}
                }
            }
            Step::Put(put) => {
                if put.lease != 0 && store.leases.get(put.lease).is_none() {
                    return Err(EtcdError::LeaseNotFound);
                }
                let deletes_it =
                    |step: &Step<'_>| matches!(step, Step::Delete(it) if it.keys.contains(put.key));
                if (put.ignore_value || put.ignore_lease)
                    && (store.string(put.key).is_none() || steps[..number].iter().any(deletes_it))
                {
                    return Err(EtcdError::KeyNotFound);
                }
            }
            Step::Begin { .. } | Step::End | Step::Delete(_) => {}
        }
    }
    Ok(())
}
