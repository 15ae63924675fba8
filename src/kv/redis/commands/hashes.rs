//! Commands on hashes. Two of them also serve sets, which are hashes without values.

use super::prelude::*;
use super::{keys, random, scan};
use crate::parse_integer;
use raftkv_util::resp::Digits;
use rustc_apfloat::Float;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("hset", at_least(3), "write denyoom fast @write @hash @fast", &[key(0, Write)],
        Body::ForEach(&HSET))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("HSET key field value [field value ...]", "store fields: how many are new"),
    command("hmset", at_least(3), "write denyoom fast @write @hash @fast", &[key(0, Write)],
        Body::ForEach(&ForEach { reply: Reply::Ok, ..HSET }))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("HMSET key field value [field value ...]", "the same, with the reply OK"),
    command("hsetnx", exactly(3), "write denyoom fast @write @hash @fast", &[key(0, Write)],
        plain!(hsetnx))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("HSETNX key field value", "store a field if it does not exist: 1 if so, else 0"),
    command("hget", exactly(2), "readonly fast @read @hash @fast", &[key(0, Read)],
        plain!(short_values, false).or(run!(values, false)))
        .reads(LEVEL_7)
        .doc("HGET key field", "the value of a field, or nothing"),
    command("hmget", at_least(2), "readonly fast @read @hash @fast", &[key(0, Read)],
        plain!(short_values, true).or(run!(values, true)))
        .reads(LEVEL_7)
        .doc("HMGET key field [field ...]", "the values of several fields"),
    command("hdel", at_least(2), "write fast @write @hash @fast", &[key(0, Write)],
        Body::ForEach(&HDEL))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("HDEL key field [field ...]", "remove fields: how many there were"),
    command("hlen", exactly(1), "readonly fast short_reply @read @hash @fast", &[key(0, Metadata)],
        plain!(keys::cardinality, Type::Hash))
        .reads(LEVEL_7)
        .modest()
        .doc("HLEN key", "how many fields there are"),
    command("hstrlen", exactly(2), "readonly fast @read @hash @fast", &[key(0, Metadata)],
        plain!(hstrlen))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("HSTRLEN key field", "the length of a field's value"),
    command("hexists", exactly(2), "readonly fast short_reply @read @hash @fast", &[key(0, Metadata)],
        plain!(exists, Type::Hash))
        .reads(LEVEL_7)
        .modest()
        .doc("HEXISTS key field", "1 if the field exists, else 0"),
    command("hkeys", exactly(1), "readonly @read @hash @slow", &[key(0, Read)], run!(all, Parts::Fields))
        .reads(LEVEL_7)
        .doc("HKEYS key", "all fields"),
    command("hvals", exactly(1), "readonly @read @hash @slow", &[key(0, Read)], run!(all, Parts::Values))
        .reads(LEVEL_7)
        .doc("HVALS key", "all values"),
    command("hgetall", exactly(1), "readonly @read @hash @slow", &[key(0, Read)], run!(all, Parts::Both))
        .reads(LEVEL_7)
        .doc("HGETALL key", "all fields with their values"),
    command("hincrby", exactly(3), "write denyoom fast @write @hash @fast", &[key(0, ReadWrite)],
        plain!(hincrby))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("HINCRBY key field n", "add n to a field, the result"),
    command("hincrbyfloat", exactly(3), "write denyoom fast @write @hash @fast", &[key(0, ReadWrite)],
        plain!(hincrbyfloat))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("HINCRBYFLOAT key field n", "add a number with a fraction, the result"),
    command("hrandfield", at_least(1), "readonly @read @hash @slow", &[key(0, Read)],
        run!(random::members, Type::Hash))
        .reads(LEVEL_7)
        .returns(extent::sample)
        .doc("HRANDFIELD key [count [WITHVALUES]]", "fields at random"),
    command("hscan", at_least(2), "readonly @read @hash @slow", &[key(0, Read)],
        run!(scan::scan, Type::Hash))
        .reads(LEVEL_7)
        .returns(extent::page)
        .doc("HSCAN key cursor [MATCH pattern] [COUNT n] [NOVALUES]", "fields in steps"),
];

#[derive(Clone, Copy, PartialEq)]
pub enum Parts {
    Fields,
    Values,
    Both,
}

const HSET: ForEach = ForEach {
    key_type: Type::Hash,
    has_pairs: true,
    step: set,
    event: "hset",
    reply: Reply::Count,
    needs_key: false,
};
pub const HDEL: ForEach = ForEach { has_pairs: false, step: remove, event: "hdel", ..HSET };

fn set(cx: &PlainContext, hash: &mut Collection, words: &[&[u8]]) -> Effect {
    let (field, value) = (words[0], words[1]);
    // Ending the expiry of a field counts as an edit, whether it has one or not.
    cx.count_searched_edits(2);
    cx.count_element(field.len() + value.len());
    hash.persist_field(field);
    if hash.set_field(field, value) { Effect::AddedOrRemoved } else { Effect::Replaced }
}

fn remove(cx: &PlainContext, hash: &mut Collection, words: &[&[u8]]) -> Effect {
    let field = words[0];
    cx.count_searched_edits(1);
    cx.count_element(field.len() + hash.field(field).map_or(0, <[u8]>::len));
    hash.remove_field(field).into()
}

fn hsetnx(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>) -> PlainDone {
    let [key, field, value] = args.take()?;
    keys.edit(key, Type::Hash, &mut |hash| {
        let is_missing = hash.field(field).is_none();
        cx.count_searched_edits(is_missing.into());
        let is_new = is_missing && hash.set_field(field, value);
        cx.flag(is_new);
        Ok(ShortEdit { members: is_new.into(), event: "hset" })
    })
}

/// The key and the fields of `HGET` or `HMGET`.
fn asked_fields<'a>(
    mut args: Args<'a>,
    is_array: bool,
) -> Result<(&'a [u8], &'a [&'a [u8]]), String> {
    let [key] = args.take()?;
    let fields = if is_array { Some(args.rest()) } else { args.several(1) };
    Ok((key, fields.ok_or_else(|| wrong_number(args.name))?))
}

fn short_values(
    cx: &PlainContext,
    keys: &mut Keys<'_>,
    args: Args<'_>,
    is_array: bool,
) -> PlainDone {
    let (key, fields) = asked_fields(args, is_array)?;
    let hash = keys.look_for(key, Type::Hash)?;
    is_array.then(|| cx.array(fields.len()));
    for field in fields {
        cx.short_value(hash.and_then(|hash| hash.field(field)))?;
    }
    Ok(Replied)
}

async fn values(cx: &Context, args: Args<'_>, is_array: bool) -> Done {
    let (key, fields) = asked_fields(args, is_array)?;
    let hash = cx.read(key, Type::Hash).await?;
    is_array.then(|| cx.array(fields.len()));
    for field in fields {
        cx.value(hash.field(field)).await;
        cx.search_again().await;
    }
    Ok(Replied)
}

fn hstrlen(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>) -> PlainDone {
    let [key, field] = args.take()?;
    let value = keys.look_for(key, Type::Hash)?.and_then(|hash| hash.field(field));
    Ok(cx.count(value.map_or(0, <[u8]>::len)))
}

/// `HEXISTS` and `SISMEMBER`.
pub fn exists(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>, of: Type) -> PlainDone {
    let [key, field] = args.take()?;
    Ok(cx.flag(keys.read(key, of)?.field(field).is_some()))
}

pub async fn all(cx: &Context, mut args: Args<'_>, parts: Parts) -> Done {
    let [key] = args.take()?;
    let hash = cx.read(key, Type::Hash).await?;
    let count = hash.cardinality();
    if parts == Parts::Both {
        cx.map(count)
    } else {
        cx.array(count)
    };
    for (field, value) in hash.fields(0..count) {
        if parts != Parts::Values {
            cx.element(&field).await;
        }
        if parts != Parts::Fields {
            cx.element(value).await;
        }
        cx.step(field.len() + value.len()).await;
    }
    Ok(Replied)
}

fn hincrby(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>) -> PlainDone {
    let [key, field, delta] = args.take()?;
    let delta = integer(delta)?;
    keys.edit(key, Type::Hash, &mut |hash| {
        let current = hash.field(field).map_or(Some(0), parse_integer);
        let sum = current.ok_or("ERR hash value is not an integer")?.checked_add(delta);
        let sum = sum.ok_or("ERR increment or decrement would overflow")?;
        hash.set_field(field, &Digits::signed(sum));
        cx.count_searched_edits(1);
        cx.integer(sum);
        Ok(ShortEdit { members: 1, event: "hincrby" })
    })
}

fn hincrbyfloat(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>) -> PlainDone {
    let [key, field, delta] = args.take()?;
    cx.add_work(super::strings::FLOAT_WORK);
    let delta = long_double(delta).ok_or(NOT_A_FLOAT)?;
    if !delta.is_finite() {
        return Err("ERR value is NaN or Infinity".into());
    }
    keys.edit(key, Type::Hash, &mut |hash| {
        let current = long_double(hash.field(field).unwrap_or(b"0"));
        let sum = add_long_doubles(current.ok_or("ERR hash value is not a float")?, delta)?;
        hash.set_field(field, sum.as_bytes());
        cx.count_searched_edits(1);
        cx.bulk(sum.as_bytes());
        Ok(ShortEdit { members: 1, event: "hincrbyfloat" })
    })
}
