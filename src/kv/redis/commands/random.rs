//! Commands that pick members at random. Every member is equally likely.

use super::prelude::*;
use super::sets::put_members;
use crate::redis::COMMAND_WORK_MAX;
use crate::redis::context::ELEMENT_WORK;
use std::collections::BTreeMap;

/// Returns the length of what it has written, in bytes.
async fn put_member(
    cx: &Context,
    collection: &Collection,
    rank: usize,
    with_values: bool,
) -> usize {
    let mark = cx.mark();
    if with_values {
        cx.pair();
    }
    if collection.key_type() == Type::SortedSet {
        let (member, score) = collection.member_at(rank);
        cx.element(&member).await;
        with_values.then(|| cx.double(score));
    } else {
        let (field, value) = collection.field_at(rank);
        cx.element(&field).await;
        if with_values {
            cx.element(value).await;
        }
    }
    cx.mark() - mark
}

/// `HRANDFIELD`, `SRANDMEMBER` and `ZRANDMEMBER`.
pub async fn members(cx: &Context, mut args: Args<'_>, key_type: Type) -> Done {
    let [key] = args.take()?;
    let Some(count) = args.optional() else {
        let collection = cx.read(key, key_type).await?;
        if collection.is_empty() {
            return Ok(cx.null());
        }
        put_member(cx, &collection, cx.random_below(collection.cardinality()), false).await;
        return Ok(Replied);
    };
    if key_type == Type::Set {
        args.end()?;
    }
    let count = negatable(count)?;
    let with_values = args.accept(if key_type == Type::Hash { "withvalues" } else { "withscores" });
    args.end()?;
    let (repeats, count) = (count < 0, count.unsigned_abs() as usize);
    if with_values && count > i64::MAX as usize / 2 {
        return Err("ERR value is out of range".to_owned());
    }
    let collection = cx.read(key, key_type).await?;
    let len = collection.cardinality();
    let count = if repeats && len > 0 { count } else { count.min(len) };
    if count as u64 > COMMAND_WORK_MAX / ELEMENT_WORK {
        return Err("ERR value is out of range: the reply would be too long".to_owned());
    }
    if with_values {
        cx.pairs(count)
    } else {
        cx.array(count)
    };
    // A shuffle of the ranks that remembers only the places that it has changed.
    let mut moved = BTreeMap::new();
    for place in 0..count {
        let rank = match repeats {
            true => cx.random_below(len),
            false if count == len => place,
            false => {
                let (other, here) = (place + cx.random_below(len - place), moved.remove(&place));
                let here = here.unwrap_or(place);
                if other == place { here } else { moved.insert(other, here).unwrap_or(other) }
            }
        };
        cx.search(put_member(cx, &collection, rank, with_values).await).await;
    }
    Ok(Replied)
}

pub async fn spop(cx: &Context, mut args: Args<'_>) -> Done {
    let (key, wanted) = match args.rest() {
        [key] => (key, None),
        [key, count] => (key, Some(integer_at_least(count, 0, MUST_BE_POSITIVE)?)),
        _ => return Err(syntax_error()),
    };
    let mut set = cx.edit(key, Type::Set).await?;
    let count = set.len().min(wanted.unwrap_or(1));
    match wanted {
        None if count == 0 => return Ok(cx.null()),
        None => {}
        Some(_) if count == set.len() && set.snapshot_bytes() <= cx.popped_bytes_max() => {
            put_members(cx, &set).await;
            set.note_if(count > 0, "spop");
            set.clear();
            return Ok(Replied);
        }
        Some(_) => {
            cx.set_of(count);
        }
    }
    let head = 0..cx.mark();
    for popped in 0..count {
        if popped > 0 && cx.mark() >= cx.popped_bytes_max() {
            cx.is_cut_short.set(true);
            cx.reply.borrow_mut().drain(head);
            cx.insert_at(0, &|| cx.set_of(popped));
            break;
        }
        let rank = cx.random_below(set.len());
        let bytes = put_member(cx, &set, rank, false).await;
        set.remove_at(rank);
        cx.step(bytes).await;
    }
    set.note_if(count > 0, "spop");
    Ok(Replied)
}

/// `SPOP` without a count, unless the member is long.
pub fn spop_one(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>) -> PlainDone {
    let [key] = args.rest() else { return Err(Stop::IsLong) };
    keys.edit(key, Type::Set, &mut |set| {
        let members = set.len().min(1);
        if members == 0 {
            cx.null();
        } else {
            let rank = cx.random_below(set.len());
            let (member, _) = set.field_at(rank);
            cx.expect_short(member.len())?;
            cx.bulk(&member);
            set.remove_at(rank);
            cx.count_searched_edits(1);
            cx.count_element(cx.used().reply_bytes);
        }
        Ok(ShortEdit { members, event: "spop" })
    })
}
