//! Commands that search the keyspace. They only read, and how much they read at once is limited.

use super::prelude::*;
use crate::acl::guards;
use raftkv_kv::collections::Type;
use raftkv_kv::{Range, ReadOp, glob};
use std::rc::Rc;

pub(super) const FAMILY: Family = Family { group: "generic", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("keys", exactly(1), Anywhere, "readonly @keyspace @read @slow @dangerous", &[], keys)
        .doc("KEYS pattern", "the keys that match")
        .differs("The keys come in order."),
    command("scan", at_least(1), NoMulti, "readonly @keyspace @read @slow", &[], scan)
        .doc("SCAN cursor [MATCH pattern] [COUNT n] [TYPE type]",
            "keys in steps, from cursor 0 to cursor 0")
        .differs("Each key comes once. A cursor never expires. It is valid at every node, as are \
            those of `HSCAN`, `SSCAN` and `ZSCAN`. `COUNT` counts the keys that begin as the pattern \
            does."),
    command("randomkey", exactly(0), Anywhere, "readonly @keyspace @read @slow", &[],
        |args| read(args.scope.read_keys(ReadOp::RandomKey, None), Shape::First))
        .doc("RANDOMKEY", "any key"),
    command("range", at_least(2), NoScript, "readonly @keyspace @read @slow", &[], range)
        .doc("RANGE start end [LIMIT n] [REV]",
            "keys and values in order; end is not included, \"\" is no end")
        .differs("Not in Redis. It finds only strings. Keys and values alternate in the reply. \
            `start` is the smaller key, even with `REV`. If the reply is refused as too long, give a \
            `LIMIT`.")
        .guarded_by(guards::range),
];

/// How many keys `SCAN` looks at by default (as in Redis).
const SCAN_COUNT: u32 = 10;

fn keys(args: &mut Args<'_>) -> Parsed {
    let [pattern] = args.take()?;
    let range = Range { keys_max: u32::MAX, partial: false, ..matching(Some(pattern)) };
    read(args.scope.read_keys(ReadOp::Range(range), None), Shape::Plain)
}

fn scan(args: &mut Args<'_>) -> Parsed {
    let [cursor] = args.take()?;
    let cursor = std::str::from_utf8(cursor).ok().and_then(|text| text.parse().ok());
    let cursor = cursor.ok_or("ERR invalid cursor")?;
    let (mut pattern, mut count, mut name) = (None, SCAN_COUNT, None);
    while let Some(option) = args.option() {
        match &*option {
            b"match" => pattern = Some(args.value()?),
            b"count" => match args.integer()? {
                ..1 => return Err(syntax_error()),
                number => count = u32::try_from(number).unwrap_or(u32::MAX),
            },
            b"type" => name = Some(Keyword::new(args.value()?)),
            _ => return Err(syntax_error()),
        }
    }
    let mut range = Range { keys_max: count, partial: true, ..matching(pattern) };
    let is_named = |it: &Type| {
        name.as_ref().is_some_and(|name| name.eq_ignore_ascii_case(it.name().as_bytes()))
    };
    let only = Type::ALL.into_iter().find(is_named);
    if name.is_some() && only.is_none() {
        // No key has this type.
        (range.start, range.end) = (Rc::default(), Some(Rc::default()));
    }
    Ok(Action::Scan { cursor, range, only })
}

fn range(args: &mut Args<'_>) -> Parsed {
    let [start, end] = args.take()?;
    let mut range = Range {
        start: start.into(),
        end: (!end.is_empty()).then(|| end.into()),
        with_values: true,
        keys_max: u32::MAX,
        partial: false,
        ..matching(None)
    };
    while let Some(option) = args.option() {
        match &*option {
            b"rev" => range.reverse = true,
            b"limit" => match args.integer()? {
                ..0 => return Err("ERR value is out of range, must be positive".to_owned()),
                number => range.keys_max = u32::try_from(number).unwrap_or(u32::MAX),
            },
            _ => return Err(syntax_error()),
        }
    }
    read(ReadOp::Range(range), Shape::Plain)
}

/// All keys, or those that match the pattern. They begin with the part before its first special byte.
fn matching(pattern: Option<&[u8]>) -> Range {
    let pattern = pattern.filter(|pattern| *pattern != b"*");
    let literal = pattern.map_or(&[][..], glob::literal_prefix);
    Range {
        start: literal.into(),
        end: glob::after_prefix(literal),
        reverse: false,
        pattern: pattern.map(Into::into),
        with_values: false,
        keys_max: SCAN_COUNT,
        partial: true,
    }
}
