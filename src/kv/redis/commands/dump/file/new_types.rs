//! The types of values that Redis 8.10 and 8.12 and Valkey 9.2 have added. They are read from files and
//! from logged payloads, and not by `RESTORE`, whose outcome is part of the log's format.
//!
//! A compact hash has only values. The names of its fields are in a template: a file has the templates
//! before its keys, and a payload begins with its own.

use super::super::input::{BAD_FORMAT, Input, Packed, Packing, Parsed};
use super::super::{Member, VALKEY_VERSION};
use super::detached_context;
use crate::collections::{Collection, Layout, Type};
use crate::redis::context::Context;
use std::collections::BTreeMap;

/// With the names of the fields.
const COMPACT_HASH_LISTPACK: u8 = 29;
const COMPACT_HASH: u8 = 31;
/// With the id of a template, which is the first entry of a listpack.
const TEMPLATE_HASH_LISTPACK: u8 = 30;
const TEMPLATE_HASH: u8 = 32;
const BITMAP: u8 = 33;
const EXPIRING_SET_LISTPACK: u8 = 34;
const EXPIRING_SET: u8 = 35;
const VALKEY_PATH_HASH: u8 = 23;

/// How a payload has the names of the fields.
const PACKED_NAMES: u64 = 0;
const PLAIN_NAMES: u64 = 1;

pub const EXPIRING_MEMBERS: &str =
    "raftkv has no sets whose members expire. SPERSIST removes their expiry times";

/// The names of the fields, by the id of their template.
pub(super) type Templates = BTreeMap<u64, Vec<Vec<u8>>>;

pub struct CompressedBitmap {
    /// That of the string with the same bits, which may end with zeros.
    pub length_bytes: u64,
    /// The positions of the ones, in Roaring's portable format for 64 bits.
    pub roaring: Vec<u8>,
}

pub enum NewValue {
    /// A hash or a set, of which nothing expires.
    Plain(Collection),
    Bitmap(CompressedBitmap),
    /// Why raftkv cannot hold it.
    Refused(&'static str),
}

impl NewValue {
    /// `None`: the payload has another type. It comes from Redis itself, which logs some without a
    /// checksum.
    pub fn of_payload(payload: &[u8]) -> Option<Self> {
        let (summed, _) = payload.split_last_chunk::<8>()?;
        let (value, version) = summed.split_last_chunk()?;
        let (&kind, value) = value.split_first()?;
        is_new(kind, u16::from_le_bytes(*version)).then(|| {
            let cx = detached_context(0);
            let value = read(&cx, &mut Input::of_redis(&cx, value), kind, &Templates::new());
            value.unwrap_or(NewValue::Refused("its payload is damaged"))
        })
    }
}

pub(super) fn is_new(kind: u8, version: u16) -> bool {
    if version >= VALKEY_VERSION {
        kind == VALKEY_PATH_HASH
    } else {
        (COMPACT_HASH_LISTPACK..=EXPIRING_SET).contains(&kind)
    }
}

pub(super) fn read(
    cx: &Context,
    input: &mut Input<'_>,
    kind: u8,
    templates: &Templates,
) -> Parsed<NewValue> {
    match kind {
        BITMAP => {
            let (length_bytes, roaring) = (input.length()?, input.element()?);
            Ok(NewValue::Bitmap(CompressedBitmap { length_bytes, roaring }))
        }
        EXPIRING_SET_LISTPACK | EXPIRING_SET => read_set(cx, input, kind),
        VALKEY_PATH_HASH => {
            for _ in 0..input.length()? {
                input.element()?;
                for _ in 0..input.length()? {
                    input.element()?;
                    input.element()?;
                }
            }
            Ok(NewValue::Refused("raftkv has no path hashes"))
        }
        _ => read_hash(cx, input, kind, templates).map(NewValue::Plain),
    }
}

/// A count, and as many names.
pub(super) fn read_names(input: &mut Input<'_>) -> Parsed<Vec<Vec<u8>>> {
    (0..input.length()?).map(|_| input.element()).collect()
}

fn read_own_names(input: &mut Input<'_>) -> Parsed<Vec<Vec<u8>>> {
    match input.length()? {
        PACKED_NAMES => {
            let mut packed = input.packed(Packing::Listpack)?;
            std::iter::from_fn(|| (!packed.is_at_end()).then(|| packed.element())).collect()
        }
        PLAIN_NAMES => read_names(input),
        _ => Err(BAD_FORMAT),
    }
}

fn read_hash(
    cx: &Context,
    input: &mut Input<'_>,
    kind: u8,
    templates: &Templates,
) -> Parsed<Collection> {
    let has_names = matches!(kind, COMPACT_HASH_LISTPACK | COMPACT_HASH);
    let own_names = if has_names { read_own_names(input)? } else { Vec::new() };
    let is_packed = matches!(kind, COMPACT_HASH_LISTPACK | TEMPLATE_HASH_LISTPACK);
    let mut packed = is_packed.then(|| input.packed(Packing::Listpack)).transpose()?;
    let id = match &mut packed {
        Some(packed) => packed.number()?,
        None if kind == TEMPLATE_HASH => input.length()?,
        None => 0,
    };
    let names = if has_names { &own_names } else { templates.get(&id).ok_or(BAD_FORMAT)? };
    let mut hash = cx.begin_collection(Layout::SmallHash);
    for name in names {
        let value = packed.as_mut().map_or_else(|| input.element(), Packed::element)?;
        Member { name: name.clone(), value, ..Member::default() }.add_to(cx, &mut hash)?;
    }
    if names.is_empty() || packed.is_some_and(|it| !it.is_at_end()) {
        return Err(BAD_FORMAT);
    }
    Ok(hash.clone())
}

/// The earliest time, and then each member with its own. A small set keeps this type after `SPERSIST`.
fn read_set(cx: &Context, input: &mut Input<'_>, kind: u8) -> Parsed<NewValue> {
    input.array::<8>()?;
    let (mut set, mut expires) = (cx.begin_collection(Layout::SmallSet), false);
    let mut add = |name, time: u64| {
        expires |= time != 0;
        Member { name, ..Member::default() }.add_to(cx, &mut set)
    };
    if kind == EXPIRING_SET {
        for _ in 0..input.length()? {
            let time = input.length()?;
            add(input.element()?, time)?;
        }
    } else {
        let mut packed = input.packed(Packing::Listpack)?;
        while !packed.is_at_end() {
            let member = Member::packed(&mut packed, Type::Set, true)?;
            add(member.name, member.expires_at)?;
        }
    }
    Ok(if expires { NewValue::Refused(EXPIRING_MEMBERS) } else { NewValue::Plain(set.clone()) })
}
