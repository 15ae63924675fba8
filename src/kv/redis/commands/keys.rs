//! Commands on keys of any type. A collection moves or is copied as a whole, at no cost for its size.

use super::prelude::*;
use crate::collections::SMALL_FIELDS_MAX;
use crate::redis::Db;
use crate::redis::context::Change;
use crate::redis::results::copy_bytes;
use crate::store::EventClass;
use crate::{Stay, parse_integer};

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("exists", at_least(1), "readonly short_reply no_touch @keyspace @read @fast",
        &[keys_from(0, Metadata)], plain!(exists))
        .reads(LEVEL_7)
        .modest()
        .doc("EXISTS key [key ...]", "how many of the keys exist"),
    command("type", exactly(1), "readonly short_reply no_touch @keyspace @read @fast",
        &[key(0, Metadata)], plain!(key_type))
        .reads(LEVEL_7)
        .doc("TYPE key", "string, list, hash, set, zset, stream, ReJSON-RL, or none"),
    command("rename", exactly(2), "write fast @keyspace @write @slow",
        &[key(0, ReadWrite), key(1, Write)], run!(rename, false))
        .writes(LEVEL_7, Growth::Bookkeeping, Undo::Never, NewExpiry::OfSource)
        .returns(extent::nothing)
        .supplies(|args| waiting::as_key(args.get(1), None))
        .doc("RENAME key new", "give a key another name"),
    command("renamenx", exactly(2), "write fast @keyspace @write @fast",
        &[key(0, ReadWrite), key(1, Write)], run!(rename, true))
        .writes(LEVEL_7, Growth::Bookkeeping, Undo::Never, NewExpiry::OfSource)
        .returns(extent::nothing)
        .supplies(|args| waiting::as_key(args.get(1), None))
        .doc("RENAMENX key new", "the same, if the new key does not exist: 1 if so, else 0"),
    command("copy", at_least(2), "write denyoom fast @keyspace @write @slow",
        &[key(0, Read), key(1, Write)], run!(copy))
        .writes(LEVEL_7, Growth::FirstKey, Undo::Never, NewExpiry::OfSource)
        .returns(extent::nothing)
        .supplies(|args| waiting::as_key(args.get(1), None))
        .doc("COPY key new [DB n] [REPLACE]", "store the value under another key, too: 1 if so, else 0"),
    command("move", exactly(2), "write fast @keyspace @write @fast", &[key(0, ReadWrite)],
        run!(move_key))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("MOVE key db", "move a key to another database: 1 if so, else 0"),
    command("touch", at_least(1), "readonly @keyspace @read @fast", &[keys_from(0, Metadata)],
        plain!(exists))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("TOUCH key [key ...]", "how many of the keys exist"),
    command("object|encoding", exactly(1), "readonly no_touch @keyspace @read @slow",
        &[key(0, Metadata)], run!(encoding))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("OBJECT ENCODING key", "the name of the nearest encoding of Redis"),
];

const SAME_OBJECTS: &str = "ERR source and destination objects are the same";
/// In Redis, longer strings have an allocation of their own.
const EMBEDDED_BYTES_MAX: usize = 44;

fn key_type(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>) -> PlainDone {
    let [key] = args.take()?;
    Ok(cx.simple(keys.look(key)?.map_or("none", |record| record.key_type().name())))
}

fn exists(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>) -> PlainDone {
    let mut count = 0;
    for key in args.rest() {
        count += usize::from(keys.look(key)?.is_some());
    }
    Ok(cx.count(count))
}

pub fn cardinality(
    cx: &PlainContext,
    keys: &mut Keys<'_>,
    mut args: Args<'_>,
    of: Type,
) -> PlainDone {
    let [key] = args.take()?;
    Ok(cx.count(keys.read(key, of)?.cardinality()))
}

/// The name of the nearest encoding of Redis.
pub async fn encoding(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let Some(Stored { data, .. }) = cx.look(key).await else { return Ok(cx.null()) };
    let name = match data {
        Data::String(value) if value.len() > EMBEDDED_BYTES_MAX => "raw",
        Data::String(value) if parse_integer(&value).is_some() => "int",
        Data::String(_) => "embstr",
        Data::Collection(collection) => match collection.layout() {
            Layout::Stream => "stream",
            Layout::Json => "raw",
            Layout::Hash | Layout::Set => "hashtable",
            Layout::SmallSet if super::sets::small_integers(&collection).is_some() => "intset",
            Layout::List if collection.len() > SMALL_FIELDS_MAX => "quicklist",
            Layout::SortedSet if collection.cardinality() > SMALL_FIELDS_MAX => "skiplist",
            Layout::SmallHash | Layout::SmallSet | Layout::List | Layout::SortedSet => "listpack",
        },
    };
    Ok(cx.bulk(name.as_bytes()))
}

fn note(cx: &Context, db: Db, key: &[u8], event: &'static str) {
    cx.change_in(db, key, Change::Event(EventClass::Generic, event));
}

/// A key keeps its lease only in database 0, which has the leases.
pub fn check_lease(stay: Stay, db: Db) -> Result<(), String> {
    match stay.lease() {
        Some(_) if db != 0 => {
            Err("ERR a key with a lease stays in database 0; nothing was done".to_owned())
        }
        _ => Ok(()),
    }
}

pub async fn rename(cx: &Context, mut args: Args<'_>, only_if_absent: bool) -> Done {
    let [key, to] = args.take()?;
    let stored = cx.look(key).await.ok_or("ERR no such key")?;
    let is_done = key != to && !(only_if_absent && cx.look(to).await.is_some());
    if is_done {
        cx.change_in(cx.db, key, Change::Delete);
        cx.create_in(cx.db, to, stored);
        note(cx, cx.db, key, "rename_from");
        note(cx, cx.db, to, "rename_to");
    }
    Ok(if only_if_absent { cx.flag(is_done) } else { cx.ok() })
}

pub async fn copy(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, to] = args.take()?;
    let (mut db, mut replaces) = (cx.db, false);
    while let Some(option) = args.option() {
        match &*option {
            b"replace" => replaces = true,
            b"db" => db = database_at(cx.agreed_level, args.value()?)?,
            _ => return Err(syntax_error()),
        }
    }
    if (db, to) == (cx.db, key) {
        return Err(SAME_OBJECTS.to_owned());
    }
    let Some(stored) = cx.look(key).await else { return Ok(cx.flag(false)) };
    if !replaces && cx.look_in(db, to).await.is_some() {
        return Ok(cx.flag(false));
    }
    check_lease(stored.stay, db)?;
    match &stored.data {
        Data::Collection(it) if cx.counts_results() => cx.build_result(copy_bytes(it), 0),
        data => cx.build(data.bytes(cx.agreed_level)),
    }
    cx.create_in(db, to, stored);
    note(cx, db, to, "copy_to");
    Ok(cx.flag(true))
}

pub async fn move_key(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, db] = args.take()?;
    let db = database_at(cx.agreed_level, db)?;
    if db == cx.db {
        return Err(SAME_OBJECTS.to_owned());
    }
    let Some(stored) = cx.look(key).await else { return Ok(cx.flag(false)) };
    if cx.look_in(db, key).await.is_some() {
        return Ok(cx.flag(false));
    }
    check_lease(stored.stay, db)?;
    cx.change_in(db, key, Change::Set(stored));
    cx.change_in(cx.db, key, Change::Delete);
    note(cx, cx.db, key, "move_from");
    note(cx, db, key, "move_to");
    Ok(cx.flag(true))
}
