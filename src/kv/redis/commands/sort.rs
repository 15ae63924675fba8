//! `SORT` and `SORT_RO`. The members go into a tree one by one, so that sorting can pause.

use super::prelude::*;
use super::sets::small_integers;
use crate::collections::{ordered, scored};
use crate::redis::WRONG_TYPE;
use raftkv_util::resp::Digits;
use std::ops::Range;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("sort", at_least(1), "write denyoom @write @set @sortedset @list @slow @dangerous",
        &[key(0, Read), found_by(destination, Write)], run!(sort, true))
        .writes(LEVEL_7, Growth::FirstKey, Undo::Never, NewExpiry::None)
        .writes_only_if(|args| !destination(args).is_empty())
        .searches_if(names_other_keys)
        .supplies(|args| waiting::as_key(args.get(destination(args))?.first(), Some(Type::List)))
        .doc("SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] \
              [STORE key]",
            "the members of a list, set or sorted set in order")
        .differs("`ALPHA` compares bytes."),
    command("sort_ro", at_least(1), "readonly @read @set @sortedset @list @slow @dangerous",
        &[key(0, Read)], run!(sort, false))
        .reads(LEVEL_7)
        .searches_if(names_other_keys)
        .doc("SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA]",
            "the same without STORE"),
];

#[derive(Default)]
struct Options<'a> {
    is_descending: bool,
    is_alpha: bool,
    /// An offset and a count.
    limit: Option<(i64, i64)>,
    destination: Option<&'a [u8]>,
    by: Option<&'a [u8]>,
    /// A `BY` without a star: the members stay in their order.
    keeps_order: bool,
    gets: Vec<&'a [u8]>,
}

fn options<'a>(args: &mut Args<'a>, may_store: bool) -> Result<Options<'a>, String> {
    let mut options = Options::default();
    while let Some(option) = args.option() {
        match &*option {
            b"asc" => options.is_descending = false,
            b"desc" => options.is_descending = true,
            b"alpha" => options.is_alpha = true,
            b"limit" => {
                let numbers = args.several(2).ok_or_else(syntax_error)?;
                options.limit = Some((integer(numbers[0])?, integer(numbers[1])?));
            }
            b"store" if may_store => options.destination = Some(args.value()?),
            b"by" => {
                let pattern = args.value()?;
                options.by = Some(pattern);
                options.keeps_order |= !pattern.contains(&b'*');
            }
            b"get" => options.gets.push(args.value()?),
            _ => return Err(syntax_error()),
        }
    }
    Ok(options)
}

/// What a pattern such as `weight_*` or `user:*->name` gives for a member. `#` is the member itself.
async fn look_up(cx: &Context, pattern: &[u8], member: &[u8]) -> Option<Vec<u8>> {
    if pattern == b"#" {
        return Some(member.to_vec());
    }
    cx.search(pattern.len() + member.len()).await;
    let star = pattern.iter().position(|byte| *byte == b'*')?;
    let (before, after) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = after.windows(2).position(|it| it == b"->").filter(|at| at + 2 < after.len());
    let key = [before, member, &after[..arrow.unwrap_or(after.len())]].concat();
    match (cx.look(&key).await?.data, arrow) {
        (Data::String(value), None) => Some(value.to_vec()),
        (Data::Collection(hash), Some(at)) if hash.key_type() == Type::Hash => {
            hash.field(&after[at + 2..]).map(<[u8]>::to_vec)
        }
        _ => None,
    }
}

/// Bytes that have the order in which the members are wanted.
async fn sort_key(cx: &Context, options: &Options<'_>, member: &[u8]) -> Result<Vec<u8>, String> {
    let weight = look_up(cx, options.by.unwrap_or(b"#"), member).await;
    cx.add_work(4 * weight.as_ref().map_or(0, Vec::len) as u64);
    if options.is_alpha {
        // A member without a weight comes first.
        return Ok(weight.map_or(Vec::new(), |weight| [&[0], &weight[..]].concat()));
    }
    let score = weight.map_or(Some(0.0), |weight| parse_double(weight.trim_ascii_start()));
    let score = score.ok_or("ERR One or more scores can't be converted into double")?;
    Ok([&ordered(score).to_be_bytes(), member].concat())
}

/// A key with the order of the weights, and then of the ties. Escaped zeros and a terminator keep a tie
/// from being compared with a longer weight.
fn with_tie(weight: &[u8], tie: u32) -> Vec<u8> {
    const TERMINATOR: [u8; 2] = [0, 0];
    let zeros = weight.iter().filter(|byte| **byte == 0).count();
    let mut key = Vec::with_capacity(weight.len() + zeros + TERMINATOR.len() + size_of::<u32>());
    for byte in weight {
        key.push(*byte);
        if *byte == 0 {
            key.push(1);
        }
    }
    key.extend_from_slice(&TERMINATOR);
    key.extend_from_slice(&tie.to_be_bytes());
    key
}

/// The members as the values of a collection, in rising order. Equal ones are in the order in which they
/// came, also if the collection is read backwards for `DESC`. If they keep their order, it has only
/// those within the limit.
async fn sorted<'a>(
    cx: &'a Context,
    source: &Collection,
    options: &Options<'_>,
) -> Result<Built<'a>, String> {
    let mut sorted = cx.begin_map();
    let integers = small_integers(source);
    let len = source.cardinality();
    let ranks = if options.keeps_order { limited(options, len) } else { 0..len };
    let (mut elements, mut fields) = (source.iter(ranks.clone()), source.fields(ranks.clone()));
    for rank in ranks {
        let integer = integers.as_ref().map(|integers| Digits::signed(integers[rank]));
        let member: &[u8] = match (source.key_type(), &integer) {
            (_, Some(integer)) => integer,
            (Type::List, _) => &elements.next().unwrap_or_default().1,
            (Type::Set, _) => &fields.next().unwrap_or_default().0,
            _ => &scored(elements.next().unwrap_or_default()).0,
        };
        cx.search(2 * member.len()).await;
        // The weight, its escaped form, and both in the result.
        cx.expect_copies(4, member.len()).await;
        cx.build_member(member.len());
        if options.keeps_order {
            sorted.push(&[], member);
            continue;
        }
        let weight = sort_key(cx, options, member).await?;
        let key =
            with_tie(&weight, if options.is_descending { !(rank as u32) } else { rank as u32 });
        cx.add_work(4 * key.len() as u64);
        cx.build_member(key.len());
        cx.search_again().await;
        sorted.put(&key, member);
    }
    Ok(sorted)
}

/// The ranks that `LIMIT` leaves of `len`.
fn limited(options: &Options<'_>, len: usize) -> Range<usize> {
    let (offset, count) = options.limit.unwrap_or((0, -1));
    let skipped = (offset.max(0) as usize).min(len);
    let count = usize::try_from(count).unwrap_or(usize::MAX).min(len - skipped);
    let start = if options.is_descending { len - skipped - count } else { skipped };
    start..start + count
}

pub async fn sort(cx: &Context, mut args: Args<'_>, may_store: bool) -> Done {
    let [key] = args.take()?;
    let mut options = options(&mut args, may_store)?;
    let source = match cx.look(key).await.map(|stored| stored.data) {
        None => Collection::new(Layout::List),
        Some(Data::Collection(it))
            if matches!(it.key_type(), Type::List | Type::Set | Type::SortedSet) =>
        {
            it
        }
        Some(_) => return Err(WRONG_TYPE.to_owned()),
    };
    if options.keeps_order && source.key_type() == Type::Set {
        // A set has no order of its own. As in Redis, it gets that of its members if it is stored, or
        // read by a script.
        let sorts = options.destination.is_some() || cx.is_scripted;
        (options.keeps_order, options.is_alpha, options.by) = (!sorts, true, None);
        options.is_descending &= sorts;
    }
    let sorted = sorted(cx, &source, &options).await?;
    let ranks = if options.keeps_order { 0..sorted.len() } else { limited(&options, sorted.len()) };
    let gets = if options.gets.is_empty() { &[&b"#"[..]][..] } else { &options.gets };
    let mut result = options.destination.map(|_| cx.begin_collection(Layout::List));
    result.is_none().then(|| cx.array(ranks.len() * gets.len()));
    let mut members = sorted.iter(ranks);
    while let Some((_, member)) = members.next_from(options.is_descending) {
        for pattern in gets {
            let value = look_up(cx, pattern, &member).await;
            let bytes = value.as_deref().unwrap_or_default();
            match &mut result {
                Some(list) => {
                    list.push(&[], bytes);
                    cx.build_member(bytes.len());
                }
                None => {
                    if value.is_some() {
                        cx.element(bytes).await
                    } else {
                        cx.null()
                    };
                }
            }
            cx.step(4 * bytes.len()).await;
        }
    }
    Ok(match options.destination.zip(result) {
        Some((destination, list)) => cx.store(destination, list.clone(), "sortstore").await,
        None => Replied,
    })
}

/// The options that have a value, each with the place of that value.
fn valued_options<'a>(args: &'a [&'a [u8]]) -> impl Iterator<Item = (Keyword, usize)> {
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
    valued_options(args)
        .filter(|(option, _)| **option == *b"store")
        .last()
        .map_or(0..0, |(_, at)| at..at + 1)
}

fn names_other_keys(args: &[&[u8]]) -> bool {
    valued_options(args).any(|(option, at)| *option != *b"store" && args[at].contains(&b'*'))
}
