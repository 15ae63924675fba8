//! What is refused before anybody proposes it, as etcd does.

use super::request::{
    DeleteRequest, EtcdOp, KeyRange, PutRequest, RangeRequest, SortTarget, TxnPart, TxnRequest,
};
use super::{EtcdError, TXN_OPS_MAX, TXN_PARTS_MAX};

/// A key or a range that a request reads or writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Touch<'a> {
    pub key: &'a [u8],
    /// Empty: only `key`. A zero byte: all keys from `key` on.
    pub range_end: &'a [u8],
    pub kind: TouchKind,
    /// It is a read at a given revision, which may show values that are gone.
    pub is_past: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TouchKind {
    Read,
    Put,
    Delete,
}

impl<'a> Touch<'a> {
    fn of(KeyRange { key, range_end }: KeyRange<'a>, kind: TouchKind) -> Self {
        Touch { key, range_end, kind, is_past: false }
    }

    fn of_range(range: &RangeRequest<'a>) -> Self {
        Touch { is_past: range.revision > 0, ..Touch::of(range.keys, TouchKind::Read) }
    }
}

/// Refuses a `RangeRequest` that makes no sense.
pub fn check_range(request: &[u8]) -> Result<(), EtcdError> {
    check_range_request(&RangeRequest::read(request)?)
}

/// What a `RangeRequest` asks for that `RangeStream` lacks, in etcd's words.
pub fn unstreamable_option(request: &[u8]) -> Option<&'static str> {
    let range = RangeRequest::read(request).ok()?;
    if range.order() != Ok((SortTarget::Key, false)) {
        return Some("custom sort orders");
    }
    range.has_filters().then_some("revision filters")
}

/// Refuses a `TxnRequest` that makes no sense, has too many operations, or writes a key twice.
pub fn check_txn(request: &[u8]) -> Result<(), EtcdError> {
    let txn = TxnRequest(request);
    check_level(txn, TXN_OPS_MAX)?;
    match txn.count_parts()? {
        // It cannot write a key twice.
        ..=1 => return Ok(()),
        parts if parts > TXN_PARTS_MAX => return Err(EtcdError::TooManyOps),
        _ => {}
    }
    writes(txn, true)?;
    writes(txn, false)?;
    Ok(())
}

/// Shows every key and range that a `TxnRequest` may read or write, whatever its conditions say. A put
/// that returns what was there before does both.
pub fn touched(txn: &[u8], visit: &mut dyn FnMut(Touch<'_>)) {
    // What cannot be read is refused for that.
    let _ = TxnRequest(txn).visit(TXN_OPS_MAX, &mut |part| match part {
        TxnPart::Compare(compare) => visit(Touch::of(compare.keys, TouchKind::Read)),
        TxnPart::Op(EtcdOp::Range(range)) => visit(Touch::of_range(&range)),
        TxnPart::Op(EtcdOp::Put(put)) => {
            visit(Touch::of(KeyRange::of(put.key), TouchKind::Put));
            if put.prev_kv {
                visit(Touch::of(KeyRange::of(put.key), TouchKind::Read));
            }
        }
        TxnPart::Op(EtcdOp::Delete(delete)) => {
            visit(Touch::of(delete.keys, TouchKind::Delete));
            if delete.prev_kv {
                visit(Touch::of(delete.keys, TouchKind::Read));
            }
        }
        TxnPart::Op(EtcdOp::Txn(_) | EtcdOp::Empty) => {}
    });
}

/// Shows the key and the lease of every put with a lease, in all branches of a `TxnRequest`.
pub fn leased_puts(txn: &[u8], visit: &mut dyn FnMut(&[u8], u64)) {
    // What cannot be read is refused for that.
    let _ = TxnRequest(txn).visit(TXN_OPS_MAX, &mut |part| {
        if let TxnPart::Op(EtcdOp::Put(put @ PutRequest { lease: 1.., .. })) = part {
            visit(put.key, put.lease);
        }
    });
}

/// Whether a `TxnRequest` has no condition and at most one write, as those of Put, DeleteRange and Lock.
pub fn is_single_write(txn: &[u8]) -> bool {
    let (mut compares, mut writes) = (0, 0);
    let read = TxnRequest(txn).visit(TXN_OPS_MAX, &mut |part| match part {
        TxnPart::Compare(_) => compares += 1,
        TxnPart::Op(EtcdOp::Put(_) | EtcdOp::Delete(_)) => writes += 1,
        TxnPart::Op(_) => {}
    });
    read.is_ok() && compares == 0 && writes <= 1
}

/// What a request may do, in any of its branches. It decides how a node executes the request.
#[derive(Debug, Clone, Copy, Default)]
pub struct Profile {
    pub writes: bool,
    /// Its answer may have keys.
    pub lists_keys: bool,
    /// A range in it asks for the newest state of the cluster.
    pub is_linearizable: bool,
    /// It looks at keys that it does not name, or at a given revision.
    pub searches: bool,
}

impl Profile {
    /// Of a `RangeRequest` that has passed [`check_range`].
    pub fn of_range(range: &[u8]) -> Self {
        let mut profile = Profile::default();
        RangeRequest::read(range).iter().for_each(|range| profile.add_range(range));
        profile
    }

    /// Of a `TxnRequest` that has passed [`check_txn`].
    pub fn of_txn(txn: &[u8]) -> Self {
        let mut profile = Profile::default();
        let _ = TxnRequest(txn).visit(TXN_OPS_MAX, &mut |part| match part {
            TxnPart::Op(EtcdOp::Range(range)) => profile.add_range(&range),
            TxnPart::Op(EtcdOp::Put(PutRequest { prev_kv, .. }))
            | TxnPart::Op(EtcdOp::Delete(DeleteRequest { prev_kv, .. })) => {
                profile.writes = true;
                profile.lists_keys |= prev_kv;
            }
            TxnPart::Compare(_) | TxnPart::Op(EtcdOp::Txn(_) | EtcdOp::Empty) => {}
        });
        profile
    }

    fn add_range(&mut self, range: &RangeRequest<'_>) {
        self.lists_keys = true;
        self.is_linearizable |= !range.is_serializable;
        self.searches |= range.is_search();
    }
}

/// As [`touched`], for a `RangeRequest`; `None` if it cannot be read.
pub fn touched_by_range(range: &[u8]) -> Option<Touch<'_>> {
    Some(Touch::of_range(&RangeRequest::read(range).ok()?))
}

fn check_key(key: &[u8]) -> Result<(), EtcdError> {
    if key.is_empty() { Err(EtcdError::KeyNotProvided) } else { Ok(()) }
}

fn check_range_request(range: &RangeRequest<'_>) -> Result<(), EtcdError> {
    check_key(range.keys.key)?;
    range.order().map(|_| ())
}

fn check_put(put: &PutRequest<'_>) -> Result<(), EtcdError> {
    check_key(put.key)?;
    if put.ignore_value && !put.value.is_empty() {
        return Err(EtcdError::ValueProvided);
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(EtcdError::LeaseProvided);
    }
    Ok(())
}

/// A level with nested transactions leaves them fewer operations. So the depth has a limit, too.
fn check_level(txn: TxnRequest<'_>, ops_max: usize) -> Result<(), EtcdError> {
    let (mut counts, mut checked, mut has_nested) = ([0; 4], Ok(()), false);
    for part in txn.all() {
        let (list, part) = part?;
        counts[list as usize] += 1;
        has_nested |= matches!(part, TxnPart::Op(EtcdOp::Txn(_)));
        checked = checked.and_then(|()| check_part(&part));
    }
    let longest = counts.into_iter().max().unwrap_or(0);
    let left = ops_max.checked_sub(longest).ok_or(EtcdError::TooManyOps)?;
    checked?;
    if has_nested {
        for op in txn.ops(true).chain(txn.ops(false)) {
            if let EtcdOp::Txn(txn) = op? {
                check_level(txn, left)?;
            }
        }
    }
    Ok(())
}

fn check_part(part: &TxnPart<'_>) -> Result<(), EtcdError> {
    match part {
        TxnPart::Compare(compare) => check_key(compare.keys.key),
        TxnPart::Op(EtcdOp::Range(range)) => check_range_request(range),
        TxnPart::Op(EtcdOp::Put(put)) => check_put(put),
        TxnPart::Op(EtcdOp::Delete(DeleteRequest { keys, .. })) => check_key(keys.key),
        TxnPart::Op(EtcdOp::Txn(_)) => Ok(()),
        TxnPart::Op(EtcdOp::Empty) => Err(EtcdError::KeyNotFound),
    }
}

/// What a branch writes. There are few, so nobody sorts them.
#[derive(Default)]
struct Writes<'a> {
    puts: Vec<&'a [u8]>,
    deletes: Vec<KeyRange<'a>>,
}

impl<'a> Writes<'a> {
    fn put(&mut self, key: &'a [u8]) -> Result<(), EtcdError> {
        if self.puts.contains(&key) || self.deletes.iter().any(|keys| keys.contains(key)) {
            return Err(EtcdError::DuplicateKey);
        }
        self.puts.push(key);
        Ok(())
    }
}

/// Refuses a branch that puts a key twice, or puts and deletes it. The two branches of a nested
/// transaction may write the same keys.
fn writes(txn: TxnRequest<'_>, succeeded: bool) -> Result<Writes<'_>, EtcdError> {
    let mut all = Writes::default();
    for op in txn.ops(succeeded) {
        if let EtcdOp::Delete(delete) = op? {
            all.deletes.push(delete.keys);
        }
    }
    for op in txn.ops(succeeded) {
        if let EtcdOp::Txn(txn) = op? {
            let (mut then, mut otherwise) = (writes(txn, true)?, writes(txn, false)?);
            otherwise.puts.retain(|key| !then.puts.contains(key));
            for key in then.puts.into_iter().chain(otherwise.puts) {
                all.put(key)?;
            }
            all.deletes.append(&mut then.deletes);
            all.deletes.append(&mut otherwise.deletes);
        }
    }
    for op in txn.ops(succeeded) {
        if let EtcdOp::Put(put) = op? {
            all.put(put.key)?;
        }
    }
    Ok(all)
}
