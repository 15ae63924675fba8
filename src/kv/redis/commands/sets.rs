//! Commands on one set, or two.

use super::prelude::*;
use super::{hashes, keys, random, scan};
use crate::parse_integer;
use raftkv_util::resp::Digits;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("sadd", at_least(2), "write denyoom fast @write @set @fast", &[key(0, Write)],
        Body::ForEach(&SADD))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("SADD key member [member ...]", "add members: how many are new"),
    command("srem", at_least(2), "write fast @write @set @fast", &[key(0, Write)],
        Body::ForEach(&ForEach { key_type: Type::Set, event: "srem", ..hashes::HDEL }))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("SREM key member [member ...]", "remove members: how many there were"),
    command("scard", exactly(1), "readonly fast short_reply @read @set @fast", &[key(0, Metadata)],
        plain!(keys::cardinality, Type::Set))
        .reads(LEVEL_7)
        .modest()
        .doc("SCARD key", "how many members there are"),
    command("sismember", exactly(2), "readonly fast short_reply @read @set @fast", &[key(0, Metadata)],
        plain!(hashes::exists, Type::Set))
        .reads(LEVEL_7)
        .modest()
        .doc("SISMEMBER key member", "1 if it is a member, else 0"),
    command("smismember", at_least(2), "readonly fast @read @set @fast", &[key(0, Read)],
        run!(smismember))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("SMISMEMBER key member [member ...]", "the same for several"),
    command("smembers", exactly(1), "readonly @read @set @slow", &[key(0, Read)], run!(smembers))
        .reads(LEVEL_7)
        .doc("SMEMBERS key", "all members"),
    command("smove", exactly(3), "write fast @write @set @fast", &[key(0, ReadWrite), key(1, Write)],
        run!(smove))
        .writes(LEVEL_7, Growth::Bookkeeping, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("SMOVE source destination member", "move a member between sets"),
    command("spop", at_least(1), "write fast @write @set @fast", &[key(0, ReadWrite)],
        plain!(random::spop_one).or(run!(random::spop)))
        .writes(LEVEL_7, Growth::None, Undo::WithCount, NewExpiry::None)
        .doc("SPOP key [count]", "take members at random"),
    command("srandmember", at_least(1), "readonly @read @set @slow", &[key(0, Read)],
        run!(random::members, Type::Set))
        .reads(LEVEL_7)
        .returns(extent::sample)
        .doc("SRANDMEMBER key [count]", "members at random"),
    command("sscan", at_least(2), "readonly @read @set @slow", &[key(0, Read)],
        run!(scan::scan, Type::Set))
        .reads(LEVEL_7)
        .returns(extent::page)
        .doc("SSCAN key cursor [MATCH pattern] [COUNT n]", "members in steps"),
];

/// The members of a small set in rising order, if all are integers. Redis returns such a set so.
pub fn small_integers(set: &Collection) -> Option<Vec<i64>> {
    if set.layout() != Layout::SmallSet {
        return None;
    }
    let members = set.fields(0..set.len()).map(|(member, _)| parse_integer(&member));
    let mut integers: Vec<i64> = members.collect::<Option<_>>()?;
    integers.sort_unstable();
    Some(integers)
}

pub async fn put_members(cx: &Context, set: &Collection) -> Replied {
    cx.set_of(set.len());
    if let Some(integers) = small_integers(set) {
        for integer in integers {
            cx.bulk(&Digits::signed(integer));
            cx.step(0).await;
        }
        return Replied;
    }
    for (member, _) in set.fields(0..set.len()) {
        cx.element(&member).await;
        cx.step(member.len()).await;
    }
    Replied
}

const SADD: ForEach = ForEach {
    key_type: Type::Set,
    has_pairs: false,
    step: add,
    event: "sadd",
    reply: Reply::Count,
    needs_key: false,
};

fn add(cx: &PlainContext, set: &mut Collection, words: &[&[u8]]) -> Effect {
    cx.count_searched_edits(1);
    cx.count_element(words[0].len());
    set.add_member(words[0]).into()
}

pub async fn smismember(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key], members) = (args.take()?, args.rest());
    let set = cx.read(key, Type::Set).await?;
    cx.array(members.len());
    for member in members {
        cx.flag(set.field(member).is_some());
        cx.search(member.len()).await;
    }
    Ok(Replied)
}

pub async fn smembers(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    Ok(put_members(cx, &cx.read(key, Type::Set).await?).await)
}

pub async fn smove(cx: &Context, mut args: Args<'_>) -> Done {
    let [source, destination, member] = args.take()?;
    let mut from = cx.edit(source, Type::Set).await?;
    if from.is_empty() || source == destination {
        return Ok(cx.flag(from.field(member).is_some()));
    }
    let mut to = cx.edit(destination, Type::Set).await?;
    if !from.remove_field(member) {
        return Ok(cx.flag(false));
    }
    from.note("srem");
    drop(from);
    let is_new = to.set_field(member, &[]);
    to.note_if(is_new, "sadd");
    Ok(cx.flag(true))
}
