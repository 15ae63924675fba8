//! The types of values that only Redis 4 and older have written. They are read from files, and not by
//! `RESTORE`, whose outcome is part of the log's format.

use super::super::Member;
use super::super::input::{BAD_FORMAT, Input, Packing, Parsed};
use super::super::output::END;
use crate::Data;
use crate::collections::{Layout, Type};
use crate::redis::context::Context;
use crate::redis::numbers::lenient_double;

/// Up to Redis 3.2: the scores are text.
const SORTED_SET_OF_TEXTS: u8 = 3;
/// Up to Redis 2.4.
const HASH_ZIPMAP: u8 = 9;
/// Up to Redis 3.0: the whole list is one ziplist.
const LIST_ZIPLIST: u8 = 10;

pub(super) fn is_old(kind: u8) -> bool {
    matches!(kind, SORTED_SET_OF_TEXTS | HASH_ZIPMAP | LIST_ZIPLIST)
}

pub(super) fn read(cx: &Context, input: &mut Input<'_>, kind: u8) -> Parsed<Data> {
    let mut collection = cx.begin_collection(match kind {
        SORTED_SET_OF_TEXTS => Layout::SortedSet,
        HASH_ZIPMAP => Layout::SmallHash,
        _ => Layout::List,
    });
    let mut add = |member: Member| member.add_to(cx, &mut collection);
    match kind {
        SORTED_SET_OF_TEXTS => {
            for _ in 0..input.length()? {
                add(Member { name: input.element()?, score: score(input)?, ..Member::default() })?;
            }
        }
        HASH_ZIPMAP => read_zipmap(&input.element()?, &mut add)?,
        _ => {
            let mut packed = input.packed(Packing::Ziplist)?;
            while !packed.is_at_end() {
                add(Member::packed(&mut packed, Type::List, false)?)?;
            }
        }
    }
    Ok(Data::Collection(collection.clone()))
}

/// A length and as many digits. The length 253 stands for "not a number", which no member may have.
fn score(input: &mut Input<'_>) -> Parsed<f64> {
    match input.array()? {
        [253] => Err(BAD_FORMAT),
        [254] => Ok(f64::INFINITY),
        [255] => Ok(f64::NEG_INFINITY),
        [length] => lenient_double(input.raw(length.into())?).ok_or(BAD_FORMAT),
    }
}

/// A count, the pairs, and [`END`]. The length of a value is followed by the number of unused bytes
/// after the value.
fn read_zipmap(bytes: &[u8], add: &mut dyn FnMut(Member) -> Parsed<()>) -> Parsed<()> {
    fn take<'a>(rest: &mut &'a [u8], count: usize) -> Parsed<&'a [u8]> {
        rest.split_off(..count).ok_or(BAD_FORMAT)
    }
    fn length(rest: &mut &[u8]) -> Parsed<usize> {
        match take(rest, 1)?[0] {
            END => Err(BAD_FORMAT),
            254 => Ok(take(rest, 4)?.iter().rfold(0, |sum, byte| sum << 8 | usize::from(*byte))),
            short => Ok(short.into()),
        }
    }
    let rest = &mut bytes.get(1..).ok_or(BAD_FORMAT)?;
    while **rest != [END] {
        let name_bytes = length(rest)?;
        let name = take(rest, name_bytes)?.to_vec();
        let (value_bytes, unused_bytes) = (length(rest)?, take(rest, 1)?[0]);
        let value = take(rest, value_bytes)?.to_vec();
        take(rest, unused_bytes.into())?;
        add(Member { name, value, ..Member::default() })?;
    }
    Ok(())
}
