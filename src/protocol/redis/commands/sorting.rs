//! The rows of `SORT` and `SORT_RO`, whose options name further keys.

use super::prelude::*;
use crate::kv::User;
use crate::protocol::acl::{Denial, guards};
use std::ops::Range;

pub(super) const FAMILY: Family = Family { group: "generic", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("sort", at_least(1), Anywhere, "write denyoom @write @set @sortedset @list @slow @dangerous",
        &[key(0, Read), found_by(destination, Write)], sort)
        .doc("SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] \
              [STORE key]",
            "the members of a list, set or sorted set in order")
        .differs("`ALPHA` compares bytes.")
        .guarded_by(guard),
    command("sort_ro", at_least(1), Anywhere, "readonly @read @set @sortedset @list @slow @dangerous",
        &[key(0, Read)], sort)
        .doc("SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA]",
            "the same without STORE")
        .differs("With a pattern that names other keys, it takes a log entry.")
        .guarded_by(guard),
];

/// The options that have a value, each with the place of that value.
fn options<'a>(args: &'a [&'a [u8]]) -> impl Iterator<Item = (Keyword, usize)> {
    let mut at = 1;
    std::iter::from_fn(move || {
        loop {
            let option = Keyword::new(args.get(at)?);
            let values = match &*option {
                b"limit" => 2,
                b"by" | b"get" | b"store" => 1,
                _ => 0,
            };
            at += 1 + values;
            if values == 1 && at <= args.len() {
                return Some((option, at - 1));
            }
        }
    })
}

fn destination(args: &[&[u8]]) -> Range<usize> {
    options(args)
        .filter(|(option, _)| **option == *b"store")
        .last()
        .map_or(0..0, |(_, at)| at..at + 1)
}

fn names_other_keys(args: &[&[u8]]) -> bool {
    options(args).any(|(option, at)| *option != *b"store" && args[at].contains(&b'*'))
}

/// As in Redis, a pattern needs the permission to read all keys.
fn guard(user: &User, args: &[&[u8]]) -> Result<(), Denial> {
    if names_other_keys(args) { guards::all_keys(user) } else { Ok(()) }
}

/// A read sees only the keys that it takes at its beginning. In the log, the state stands still for it.
fn sort(args: &mut Args<'_>) -> Parsed {
    let stores = args.name == "sort" && !destination(args.call.args).is_empty();
    invoke_as(args, stores || names_other_keys(args.call.args), stores)
}
