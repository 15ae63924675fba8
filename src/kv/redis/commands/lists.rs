//! Commands on lists. `pops.rs` has those that take elements from an end.

use super::keys;
use super::pops::End;
use super::prelude::*;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("lpush", at_least(2), "write denyoom fast @write @list @fast", &[key(0, Write)],
        Body::ForEach(&LPUSH))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .supplies(|args| waiting::to_key(args.first(), Type::List, args.len().saturating_sub(1)))
        .modest()
        .doc("LPUSH key element [element ...]", "add at the head: the new length"),
    command("rpush", at_least(2), "write denyoom fast @write @list @fast", &[key(0, Write)],
        Body::ForEach(&RPUSH))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .supplies(|args| waiting::to_key(args.first(), Type::List, args.len().saturating_sub(1)))
        .modest()
        .doc("RPUSH key element [element ...]", "add at the tail: the new length"),
    command("lpushx", at_least(2), "write denyoom fast @write @list @fast", &[key(0, Write)],
        Body::ForEach(&ForEach { needs_key: true, ..LPUSH }))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("LPUSHX key element [element ...]", "add at the head if the list exists"),
    command("rpushx", at_least(2), "write denyoom fast @write @list @fast", &[key(0, Write)],
        Body::ForEach(&ForEach { needs_key: true, ..RPUSH }))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("RPUSHX key element [element ...]", "add at the tail if the list exists"),
    command("llen", exactly(1), "readonly fast short_reply @read @list @fast", &[key(0, Metadata)],
        plain!(keys::cardinality, Type::List))
        .reads(LEVEL_7)
        .modest()
        .doc("LLEN key", "the length of the list"),
    command("lindex", exactly(2), "readonly @read @list @slow", &[key(0, Read)], run!(lindex))
        .reads(LEVEL_7)
        .returns(extent::per_argument)
        .doc("LINDEX key index", "one element"),
    command("lrange", exactly(3), "readonly @read @list @slow", &[key(0, Read)], run!(lrange))
        .reads(LEVEL_7)
        .returns(extent::ranks)
        .doc("LRANGE key first last", "the elements in a range"),
    command("lpos", at_least(2), "readonly @read @list @slow", &[key(0, Read)], run!(lpos))
        .reads(LEVEL_7)
        .returns(extent::page)
        .doc("LPOS key element [RANK n] [COUNT n] [MAXLEN n]", "where an element is"),
    command("lset", exactly(3), "write denyoom @write @list @slow", &[key(0, Write)], run!(lset))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("LSET key index element", "replace one element"),
    command("linsert", exactly(4), "write denyoom @write @list @slow", &[key(0, Write)], run!(linsert))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("LINSERT key BEFORE|AFTER pivot element", "add beside another element"),
    command("lrem", exactly(3), "write @write @list @slow", &[key(0, Write)], run!(lrem))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("LREM key count element", "remove equal elements: how many"),
    command("ltrim", exactly(3), "write @write @list @slow", &[key(0, Write)], run!(ltrim))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("LTRIM key first last", "keep only a range"),
];

/// The rank of an index, which counts from the end if it is negative.
fn rank_of(index: i64, list: &Collection) -> Option<usize> {
    let rank = if index < 0 { index + list.len() as i64 } else { index };
    usize::try_from(rank).ok().filter(|rank| *rank < list.len())
}

pub fn push_to(list: &mut Collection, end: End, value: &[u8]) {
    list.insert_at(if end == End::Front { 0 } else { list.len() }, &[], value);
}

const LPUSH: ForEach = ForEach {
    key_type: Type::List,
    has_pairs: false,
    step: |cx, list, words| push(cx, list, End::Front, words[0]),
    event: "lpush",
    reply: Reply::Length,
    needs_key: false,
};
const RPUSH: ForEach = ForEach {
    step: |cx, list, words| push(cx, list, End::Back, words[0]),
    event: "rpush",
    ..LPUSH
};

fn push(cx: &PlainContext, list: &mut Collection, end: End, value: &[u8]) -> Effect {
    push_to(list, end, value);
    cx.count_element(value.len());
    Effect::AddedOrRemoved
}

pub async fn lindex(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, index] = args.take()?;
    let list = cx.read(key, Type::List).await?;
    if list.is_empty() {
        return Ok(cx.null());
    }
    let element = rank_of(integer(index)?, &list).and_then(|rank| list.at(rank));
    let Some((_, value)) = element else { return Ok(cx.null()) };
    Ok(cx.element(&value).await)
}

pub async fn lset(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, index, value] = args.take()?;
    let mut list = cx.edit(key, Type::List).await?;
    if list.is_empty() {
        return Err("ERR no such key".to_owned());
    }
    let rank = rank_of(integer(index)?, &list).ok_or("ERR index out of range")?;
    list.replace_at(rank, &[], value);
    cx.add_edits(1);
    list.note("lset");
    Ok(cx.ok())
}

pub async fn lrange(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, first, last] = args.take()?;
    let (first, last) = (integer(first)?, integer(last)?);
    let list = cx.read(key, Type::List).await?;
    let ranks = ranks(first, last, list.len());
    cx.array(ranks.len());
    for (_, value) in list.iter(ranks) {
        cx.element(&value).await;
        cx.step(value.len()).await;
    }
    Ok(Replied)
}

pub async fn ltrim(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, first, last] = args.take()?;
    let (first, last) = (integer(first)?, integer(last)?);
    let mut list = cx.edit(key, Type::List).await?;
    let (len, kept) = (list.len(), ranks(first, last, list.len()));
    if !list.keep_only(std::slice::from_ref(&kept)).await {
        list.remove_ranks(kept.end..len).await;
        list.remove_ranks(0..kept.start).await;
    }
    list.note_if(len > 0, "ltrim");
    Ok(cx.ok())
}

pub async fn linsert(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, place, pivot, value] = args.take()?;
    let offset = match &*Keyword::new(place) {
        b"before" => 0,
        b"after" => 1,
        _ => return Err(syntax_error()),
    };
    let mut list = cx.edit(key, Type::List).await?;
    let mut rank = 0;
    for (_, other) in list.iter(0..list.len()) {
        if other == pivot {
            break;
        }
        rank += 1;
        list.approach(rank);
        cx.step(other.len()).await;
    }
    if rank == list.len() {
        return Ok(cx.integer(if list.is_empty() { 0 } else { -1 }));
    }
    list.insert_at(rank + offset, &[], value);
    cx.add_edits(1);
    list.note("linsert");
    Ok(cx.count(list.len()))
}

pub async fn lrem(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, count, value] = args.take()?;
    let count = negatable(count)?;
    let mut list = cx.edit(key, Type::List).await?;
    let (mut kept, mut removed) = (0, 0);
    'removals: while count == 0 || removed < count.abs() {
        let len = list.len();
        let mut unseen = list.iter(if count < 0 { 0..len - kept } else { kept..len });
        let rank = loop {
            let Some((_, other)) = unseen.next_from(count < 0) else { break 'removals };
            let rank = if count < 0 { len - 1 - kept } else { kept };
            if other == value {
                break rank;
            }
            kept += 1;
            list.approach(rank);
            cx.step(other.len()).await;
        };
        list.remove_at(rank);
        cx.add_edits(1);
        removed += 1;
        cx.step(value.len()).await;
    }
    list.note_if(removed > 0, "lrem");
    Ok(cx.integer(removed))
}

const RANK_IS_ZERO: &str = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the \
    second ... or use negative to start from the end of the list";

pub async fn lpos(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, value] = args.take()?;
    let (mut rank, mut count, mut compared_max) = (1, None, 0);
    while let Some(option) = args.option() {
        match &*option {
            b"rank" => {
                rank = Some(negatable(args.value()?)?).filter(|it| *it != 0).ok_or(RANK_IS_ZERO)?
            }
            b"count" => {
                count = Some(integer_at_least(args.value()?, 0, "ERR COUNT can't be negative")?)
            }
            b"maxlen" => {
                compared_max = integer_at_least(args.value()?, 0, "ERR MAXLEN can't be negative")?
            }
            _ => return Err(syntax_error()),
        }
    }
    let list = cx.read(key, Type::List).await?;
    let compared = if compared_max == 0 { list.len() } else { list.len().min(compared_max) };
    let (mut elements, mut skips, mut found) = (list.iter(0..list.len()), rank.abs() - 1, 0);
    for passed in 0..compared {
        let (_, other) = elements.next_from(rank < 0).unwrap_or_default();
        if other == value && skips > 0 {
            skips -= 1;
        } else if other == value {
            cx.count(if rank < 0 { list.len() - 1 - passed } else { passed });
            found += 1;
            if found == count.unwrap_or(1) {
                break;
            }
        }
        cx.step(other.len()).await;
    }
    Ok(match count {
        Some(_) => cx.insert_at(0, &|| cx.array(found)),
        None if found == 0 => cx.null(),
        None => Replied,
    })
}
