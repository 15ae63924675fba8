//! Requests as their protobuf bytes say them (`rpc.proto` of etcd).
//!
//! Transactions nest, and reading them is recursive. So their depth has a limit. [`super::check_txn`]
//! refuses those with more than [`super::TXN_OPS_MAX`] levels, and every command in the log has passed
//! [`TxnRequest::check_form`].

use super::{EtcdError, KeyValue, TXN_OPS_MAX, TXN_PARTS_MAX};
use raftkv_util::codec::Malformed;
use raftkv_util::protobuf::{FieldValue, Fields};
use std::ops::Bound;

/// One key, or all keys from one on and before another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyRange<'a> {
    pub key: &'a [u8],
    /// Empty: only `key`. A zero byte: all keys from `key` on.
    pub range_end: &'a [u8],
}

/// Where a range begins and ends, as ordered maps want it.
pub type KeyBounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

impl<'a> KeyRange<'a> {
    pub fn of(key: &'a [u8]) -> Self {
        KeyRange { key, range_end: b"" }
    }

    pub fn is_one_key(&self) -> bool {
        self.range_end.is_empty()
    }

    /// The length of the longer key, in bytes.
    pub fn key_bytes(&self) -> usize {
        self.key.len().max(self.range_end.len())
    }

    pub fn bounds(&self) -> KeyBounds<'a> {
        let end = match self.range_end {
            [] => Bound::Included(self.key),
            [0] => Bound::Unbounded,
            // A map panics at a range that ends before its start.
            end => Bound::Excluded(end.max(self.key)),
        };
        (Bound::Included(self.key), end)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self.range_end {
            [] => key == self.key,
            [0] => key >= self.key,
            end => key >= self.key && key < end,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SortTarget {
    Key,
    Version,
    Created,
    Modified,
    Value,
}

/// A `RangeRequest`.
#[derive(Debug, Clone, Copy, Default)]
pub struct RangeRequest<'a> {
    pub keys: KeyRange<'a>,
    /// The most keys in the answer; 0 or less: all.
    pub limit: i64,
    /// 0 or less: the present one.
    pub revision: i64,
    pub sort_order: u64,
    pub sort_target: u64,
    /// The answer may be out of date.
    pub is_serializable: bool,
    pub keys_only: bool,
    pub count_only: bool,
    /// For each, 0: no bound.
    pub min_mod_revision: i64,
    pub max_mod_revision: i64,
    pub min_create_revision: i64,
    pub max_create_revision: i64,
}

impl<'a> RangeRequest<'a> {
    pub fn read(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut range = RangeRequest::default();
        for field in Fields::new(bytes) {
            let (number, value) = field?;
            match number {
                1 => range.keys.key = value.bytes()?,
                2 => range.keys.range_end = value.bytes()?,
                3..=13 => range.set(number, value.number()?),
                _ => {}
            }
        }
        Ok(range)
    }

    /// All of these keys, in order.
    pub fn of(keys: KeyRange<'a>) -> Self {
        RangeRequest { keys, ..RangeRequest::default() }
    }

    /// The same request for other keys.
    pub fn with_keys<'b>(&self, keys: KeyRange<'b>) -> RangeRequest<'b> {
        RangeRequest {
            keys,
            limit: self.limit,
            revision: self.revision,
            sort_order: self.sort_order,
            sort_target: self.sort_target,
            is_serializable: self.is_serializable,
            keys_only: self.keys_only,
            count_only: self.count_only,
            min_mod_revision: self.min_mod_revision,
            max_mod_revision: self.max_mod_revision,
            min_create_revision: self.min_create_revision,
            max_create_revision: self.max_create_revision,
        }
    }

    fn set(&mut self, field: u64, number: u64) {
        let signed = number as i64;
        match field {
            3 => self.limit = signed,
            4 => self.revision = signed,
            5 => self.sort_order = number,
            6 => self.sort_target = number,
            7 => self.is_serializable = number != 0,
            8 => self.keys_only = number != 0,
            9 => self.count_only = number != 0,
            10 => self.min_mod_revision = signed,
            11 => self.max_mod_revision = signed,
            12 => self.min_create_revision = signed,
            13 => self.max_create_revision = signed,
            _ => {}
        }
    }

    /// What to sort by, and whether the largest comes first.
    pub fn order(&self) -> Result<(SortTarget, bool), EtcdError> {
        let target = match self.sort_target {
            0 => SortTarget::Key,
            1 => SortTarget::Version,
            2 => SortTarget::Created,
            3 => SortTarget::Modified,
            4 => SortTarget::Value,
            _ => return Err(EtcdError::InvalidSortOption),
        };
        match self.sort_order {
            0 | 1 => Ok((target, false)),
            2 => Ok((target, true)),
            _ => Err(EtcdError::InvalidSortOption),
        }
    }

    /// The most keys in the answer.
    pub fn limit_or_max(&self) -> usize {
        usize::try_from(self.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
    }

    /// Whether the filters let this key through.
    pub fn admits(&self, pair: &KeyValue<'_>) -> bool {
        let is_within = |revision: u64, min: i64, max: i64| {
            (min == 0 || revision as i64 >= min) && (max == 0 || revision as i64 <= max)
        };
        is_within(pair.mod_revision, self.min_mod_revision, self.max_mod_revision)
            && is_within(pair.create_revision, self.min_create_revision, self.max_create_revision)
    }

    /// Whether it looks at keys that it does not name.
    pub fn is_search(&self) -> bool {
        !self.keys.is_one_key() || self.revision > 0
    }

    pub fn has_filters(&self) -> bool {
        let bounds = [
            self.min_mod_revision,
            self.max_mod_revision,
            self.min_create_revision,
            self.max_create_revision,
        ];
        bounds != [0; 4]
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub struct PutRequest<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    /// 0: none.
    pub lease: u64,
    pub prev_kv: bool,
    /// The key keeps its value, or its lease.
    pub ignore_value: bool,
    pub ignore_lease: bool,
}

impl<'a> PutRequest<'a> {
    pub fn read(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut put = PutRequest::default();
        for field in Fields::new(bytes) {
            let (number, value) = field?;
            match number {
                1 => put.key = value.bytes()?,
                2 => put.value = value.bytes()?,
                3 => put.lease = value.number()?,
                4 => put.prev_kv = value.number()? != 0,
                5 => put.ignore_value = value.number()? != 0,
                6 => put.ignore_lease = value.number()? != 0,
                _ => {}
            }
        }
        Ok(put)
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub struct DeleteRequest<'a> {
    pub keys: KeyRange<'a>,
    pub prev_kv: bool,
}

impl<'a> DeleteRequest<'a> {
    pub fn read(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut delete = DeleteRequest::default();
        for field in Fields::new(bytes) {
            let (number, value) = field?;
            match number {
                1 => delete.keys.key = value.bytes()?,
                2 => delete.keys.range_end = value.bytes()?,
                3 => delete.prev_kv = value.number()? != 0,
                _ => {}
            }
        }
        Ok(delete)
    }
}

/// A condition on a key, or on each key of a range.
#[derive(Debug, Clone, Copy, Default)]
pub struct Compare<'a> {
    pub keys: KeyRange<'a>,
    /// `=`, `>`, `<` and `!=`, from 0 on.
    pub result: u64,
    /// Version, create revision, mod revision, value and lease, from 0 on.
    pub target: u64,
    /// What it is compared with, by the number of its field.
    pub number: (u64, i64),
    pub value: &'a [u8],
}

impl<'a> Compare<'a> {
    pub fn read(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut compare = Compare::default();
        for field in Fields::new(bytes) {
            let (number, value) = field?;
            match number {
                1 => compare.result = value.number()?,
                2 => compare.target = value.number()?,
                3 => compare.keys.key = value.bytes()?,
                // Only the last one of these counts.
                4..=6 | 8 => {
                    (compare.number, compare.value) = ((number, value.number()? as i64), b"")
                }
                7 => (compare.number, compare.value) = ((7, 0), value.bytes()?),
                64 => compare.keys.range_end = value.bytes()?,
                _ => {}
            }
        }
        Ok(compare)
    }
}

/// One operation of a transaction.
#[derive(Debug, Clone, Copy)]
pub enum EtcdOp<'a> {
    Range(RangeRequest<'a>),
    Put(PutRequest<'a>),
    Delete(DeleteRequest<'a>),
    Txn(TxnRequest<'a>),
    /// Nothing that is known here.
    Empty,
}

impl<'a> EtcdOp<'a> {
    fn read(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut op = EtcdOp::Empty;
        for field in Fields::new(bytes) {
            let (number, value) = field?;
            op = match number {
                1 => EtcdOp::Range(RangeRequest::read(value.bytes()?)?),
                2 => EtcdOp::Put(PutRequest::read(value.bytes()?)?),
                3 => EtcdOp::Delete(DeleteRequest::read(value.bytes()?)?),
                4 => EtcdOp::Txn(TxnRequest(value.bytes()?)),
                _ => op,
            };
        }
        Ok(op)
    }
}

/// The lists of a `TxnRequest`, by the numbers of their fields.
const COMPARES: u64 = 1;
const THEN: u64 = 2;
const OTHERWISE: u64 = 3;

/// A `TxnRequest`. Its parts are read when they are needed.
#[derive(Debug, Clone, Copy)]
pub struct TxnRequest<'a>(pub &'a [u8]);

impl<'a> TxnRequest<'a> {
    /// All parts, as they follow each other in the message. Each comes with the number of its list.
    pub fn all(self) -> impl Iterator<Item = Result<(u64, TxnPart<'a>), Malformed>> {
        let read = |(list, value): (u64, FieldValue<'a>)| {
            let part = match list {
                COMPARES => TxnPart::Compare(Compare::read(value.bytes()?)?),
                THEN | OTHERWISE => TxnPart::Op(EtcdOp::read(value.bytes()?)?),
                _ => return Ok(None),
            };
            Ok(Some((list, part)))
        };
        Fields::new(self.0).filter_map(move |field| field.and_then(read).transpose())
    }

    /// The parts with this number.
    fn parts(self, wanted: u64) -> impl Iterator<Item = Result<&'a [u8], Malformed>> {
        Fields::new(self.0).filter_map(move |field| match field {
            Ok((number, value)) => (number == wanted).then(|| value.bytes()),
            Err(malformed) => Some(Err(malformed)),
        })
    }

    pub fn compares(self) -> impl Iterator<Item = Result<Compare<'a>, Malformed>> {
        self.parts(COMPARES).map(|part| Compare::read(part?))
    }

    /// What it does if all conditions hold, or else.
    pub fn ops(self, succeeded: bool) -> impl Iterator<Item = Result<EtcdOp<'a>, Malformed>> {
        self.parts(if succeeded { THEN } else { OTHERWISE }).map(|part| EtcdOp::read(part?))
    }

    /// Whether all of it can be read, and is neither too deep nor too much.
    pub fn check_form(self) -> Result<(), Malformed> {
        let is_short = self.count_parts()? <= TXN_PARTS_MAX;
        if is_short { Ok(()) } else { Err(Malformed("transaction: too many parts")) }
    }

    pub fn count_parts(self) -> Result<usize, Malformed> {
        let mut parts = 0;
        self.visit(TXN_OPS_MAX, &mut |_| parts += 1)?;
        Ok(parts)
    }

    /// Shows all compares and operations of all branches, which have `depth` levels at most.
    pub fn visit(self, depth: usize, visit: &mut dyn FnMut(TxnPart<'a>)) -> Result<(), Malformed> {
        let depth = depth.checked_sub(1).ok_or(Malformed("transaction: too deep"))?;
        for part in self.all() {
            let (_, part) = part?;
            visit(part);
            if let TxnPart::Op(EtcdOp::Txn(txn)) = part {
                txn.visit(depth, visit)?;
            }
        }
        Ok(())
    }
}

#[derive(Debug, Clone, Copy)]
pub enum TxnPart<'a> {
    Compare(Compare<'a>),
    Op(EtcdOp<'a>),
}
