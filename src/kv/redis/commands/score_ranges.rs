//! Commands on a range of a sorted set, by rank, by score or by member.

use super::prelude::*;
use crate::collections::scored;
use crate::redis::Invocation;
use crate::rules::SWEPT_RANGES;
use std::ops::Range;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("zcount", exactly(3), "readonly fast @read @sortedset @fast", &[key(0, Read)],
        plain!(count, By::Score))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .modest()
        .doc("ZCOUNT key min max", "how many members have a score in a range"),
    command("zlexcount", exactly(3), "readonly fast @read @sortedset @fast", &[key(0, Read)],
        plain!(count, By::Member))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("ZLEXCOUNT key min max", "how many members are in a range"),
    command("zrange", at_least(3), "readonly @read @sortedset @slow", &[key(0, Read)],
        run!(range, None, false))
        .reads(LEVEL_7)
        .returns(extent::ranks_or_limit)
        .doc("ZRANGE key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
            "the members in a range"),
    command("zrangestore", at_least(4), "write denyoom @write @sortedset @slow",
        &[key(0, Write), key(1, Read)], run!(range, None, true))
        .writes(LEVEL_7, Growth::Sources, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .supplies(|args| waiting::as_key(args.first(), Some(Type::SortedSet)))
        .doc("ZRANGESTORE destination key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count]",
            "store them"),
    command("zrevrange", at_least(3), "readonly @read @sortedset @slow", &[key(0, Read)],
        run!(range, Some((By::Rank, true)), false))
        .reads(LEVEL_7)
        .returns(extent::ranks)
        .doc("ZREVRANGE key start stop [WITHSCORES]", "ZRANGE with REV"),
    command("zrangebyscore", at_least(3), "readonly @read @sortedset @slow", &[key(0, Read)],
        run!(range, Some((By::Score, false)), false))
        .reads(LEVEL_7)
        .returns(extent::limit)
        .doc("ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]", "ZRANGE with BYSCORE"),
    command("zrevrangebyscore", at_least(3), "readonly @read @sortedset @slow", &[key(0, Read)],
        run!(range, Some((By::Score, true)), false))
        .reads(LEVEL_7)
        .returns(extent::limit)
        .doc("ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]",
            "ZRANGE with BYSCORE and REV"),
    command("zrangebylex", at_least(3), "readonly @read @sortedset @slow", &[key(0, Read)],
        run!(range, Some((By::Member, false)), false))
        .reads(LEVEL_7)
        .returns(extent::limit)
        .doc("ZRANGEBYLEX key min max [LIMIT offset count]", "ZRANGE with BYLEX"),
    command("zrevrangebylex", at_least(3), "readonly @read @sortedset @slow", &[key(0, Read)],
        run!(range, Some((By::Member, true)), false))
        .reads(LEVEL_7)
        .returns(extent::limit)
        .doc("ZREVRANGEBYLEX key max min [LIMIT offset count]", "ZRANGE with BYLEX and REV"),
    command("zremrangebyrank", exactly(3), "write @write @sortedset @slow", &[key(0, Write)],
        run!(remove, By::Rank))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("ZREMRANGEBYRANK key start stop", "remove a range of places"),
    command("zremrangebyscore", exactly(3), "write @write @sortedset @slow", &[key(0, Write)],
        run!(remove, By::Score))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("ZREMRANGEBYSCORE key min max", "remove a range of scores"),
    command("zremrangebylex", exactly(3), "write @write @sortedset @slow", &[key(0, Write)],
        run!(remove, By::Member))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("ZREMRANGEBYLEX key min max", "remove a range of members"),
];

#[derive(Clone, Copy, PartialEq)]
pub enum By {
    Rank,
    Score,
    Member,
}

/// An end of a range of scores or members, as a place between two members.
#[derive(Clone, Copy)]
enum Cut<'a> {
    Start,
    End,
    Score { score: f64, is_after: bool },
    Member { member: &'a [u8], is_after: bool },
}

impl<'a> Cut<'a> {
    /// `is_max`: the bound is the upper one, so the cut follows what the bound includes.
    fn parse(text: &'a [u8], by: By, is_max: bool) -> Result<Self, String> {
        if by == By::Score {
            let number = text.strip_prefix(b"(").unwrap_or(text);
            let score = if number.is_empty() { Some(0.0) } else { lenient_double(number) };
            let is_after = is_max == (number.len() == text.len());
            return Ok(Cut::Score {
                score: score.ok_or("ERR min or max is not a float")?,
                is_after,
            });
        }
        match text {
            b"-" => Ok(Cut::Start),
            b"+" => Ok(Cut::End),
            [b'[', member @ ..] => Ok(Cut::Member { member, is_after: is_max }),
            [b'(', member @ ..] => Ok(Cut::Member { member, is_after: !is_max }),
            _ => Err("ERR min or max not valid string range item".to_owned()),
        }
    }

    fn rank(self, set: &Collection) -> usize {
        match self {
            Cut::Start => 0,
            Cut::End => set.cardinality(),
            Cut::Score { score, is_after } => set.members_below(score, is_after),
            Cut::Member { member, is_after } => {
                set.members_while(|other| other < member || (is_after && other == member))
            }
        }
    }
}

enum Span<'a> {
    Ranks(i64, i64),
    Between(Cut<'a>, Cut<'a>),
}

impl<'a> Span<'a> {
    fn parse(min: &'a [u8], max: &'a [u8], by: By) -> Result<Self, String> {
        Ok(match by {
            By::Rank => Span::Ranks(integer(min)?, integer(max)?),
            _ => Span::Between(Cut::parse(min, by, false)?, Cut::parse(max, by, true)?),
        })
    }

    fn ranks(&self, set: &Collection, is_reversed: bool) -> Range<usize> {
        let len = set.cardinality();
        match *self {
            Span::Ranks(first, last) => match ranks(first, last, len) {
                ranks if is_reversed => len - ranks.end..len - ranks.start,
                ranks => ranks,
            },
            Span::Between(min, max) => {
                let end = max.rank(set).min(len);
                min.rank(set).min(end)..end
            }
        }
    }
}

fn count(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>, by: By) -> PlainDone {
    let [key, min, max] = args.take()?;
    let span = Span::parse(min, max, by)?;
    Ok(cx.count(span.ranks(&keys.read(key, Type::SortedSet)?, false).len()))
}

/// The most members of this sorted set in the reply. `None` unless the command reads a range of scores.
pub(crate) fn count_by_score(command: &Invocation<'_>, set: &Collection) -> Option<usize> {
    let has_scores = match command.row.signature.name {
        "zrange" => command.arguments().skip(3).any(|it| it.eq_ignore_ascii_case(b"byscore")),
        name => matches!(name, "zrangebyscore" | "zrevrangebyscore"),
    };
    if !has_scores {
        return None;
    }
    let mut bounds = command.arguments().skip(1);
    let (one, other) = (bounds.next()?, bounds.next()?);
    let count = |min, max| Some(Span::parse(min, max, By::Score).ok()?.ranks(set, false).len());
    count(one, other).max(count(other, one))
}

/// For so many members, and such a part of their set, one pass over the index is faster than a search
/// for each. No such set is packed. Both are part of the log's format.
const SWEPT_MEMBERS_MIN: usize = 1024;
const SWEPT_PART: usize = 16;

pub async fn remove(cx: &Context, mut args: Args<'_>, by: By) -> Done {
    let [key, min, max] = args.take()?;
    let span = Span::parse(min, max, by)?;
    let mut set = cx.edit(key, Type::SortedSet).await?;
    let ranks = span.ranks(&set, false);
    if ranks.len() == set.cardinality() {
        set.clear();
    } else if cx.agreed_level >= SWEPT_RANGES
        && ranks.len() >= SWEPT_MEMBERS_MIN.max(set.cardinality() / SWEPT_PART)
    {
        set.sweep_members(ranks.clone()).await;
    } else {
        for rank in ranks.clone().rev().take(set.len()) {
            cx.step(2 * set.remove_member_at(rank)).await;
        }
    }
    set.note_if(!ranks.is_empty(), args.name);
    Ok(cx.count(ranks.len()))
}

struct RangeOptions {
    by: By,
    is_reversed: bool,
    with_scores: bool,
    offset: i64,
    /// Negative: all.
    count: i64,
}

/// `fixed` is the kind and the direction of the older commands, which have no options for them.
fn range_options(
    args: &mut Args<'_>,
    fixed: Option<(By, bool)>,
    stores: bool,
) -> Result<RangeOptions, String> {
    let (mut by, mut is_reversed) = fixed.unzip();
    let (mut with_scores, mut offset, mut count) = (false, 0, -1);
    while let Some(option) = args.option() {
        match &*option {
            b"withscores" if !stores => with_scores = true,
            b"limit" => {
                let numbers = args.several(2).ok_or_else(syntax_error)?;
                (offset, count) = (integer(numbers[0])?, integer(numbers[1])?);
            }
            b"rev" if is_reversed.is_none() => is_reversed = Some(true),
            b"byscore" if by.is_none() => by = Some(By::Score),
            b"bylex" if by.is_none() => by = Some(By::Member),
            _ => return Err(syntax_error()),
        }
    }
    let (by, is_reversed) = (by.unwrap_or(By::Rank), is_reversed.unwrap_or(false));
    let error = match by {
        By::Rank if count != -1 => {
            "LIMIT is only supported in combination with either BYSCORE or BYLEX"
        }
        By::Member if with_scores => "WITHSCORES not supported in combination with BYLEX",
        By::Rank => return Ok(RangeOptions { by, is_reversed, with_scores, offset: 0, count }),
        _ => return Ok(RangeOptions { by, is_reversed, with_scores, offset, count }),
    };
    Err(format!("ERR syntax error, {error}"))
}

impl RangeOptions {
    fn limit(&self, ranks: Range<usize>) -> Range<usize> {
        let skipped = usize::try_from(self.offset).unwrap_or(usize::MAX).min(ranks.len());
        let count = usize::try_from(self.count).unwrap_or(usize::MAX).min(ranks.len() - skipped);
        let start =
            if self.is_reversed { ranks.end - skipped - count } else { ranks.start + skipped };
        start..start + count
    }
}

pub async fn put_range(
    cx: &Context,
    (set, ranks): (&Collection, Range<usize>),
    is_reversed: bool,
    with_scores: bool,
) -> Replied {
    if with_scores {
        cx.pairs(ranks.len())
    } else {
        cx.array(ranks.len())
    };
    let mut members = set.iter(ranks);
    while let Some((member, score)) = members.next_from(is_reversed).map(scored) {
        with_scores.then(|| cx.pair());
        cx.element(&member).await;
        with_scores.then(|| cx.double(score));
        cx.step(member.len()).await;
    }
    Replied
}

/// `ZRANGE`, `ZRANGESTORE`, and the older commands that `ZRANGE` has replaced.
pub async fn range(
    cx: &Context,
    mut args: Args<'_>,
    fixed: Option<(By, bool)>,
    stores: bool,
) -> Done {
    let destination = if stores { args.optional() } else { None };
    let [key, first, last] = args.take()?;
    let options = range_options(&mut args, fixed, stores)?;
    let span = match options.is_reversed && options.by != By::Rank {
        true => Span::parse(last, first, options.by)?,
        false => Span::parse(first, last, options.by)?,
    };
    let set = cx.read(key, Type::SortedSet).await?;
    let ranks = options.limit(span.ranks(&set, options.is_reversed));
    let Some(destination) = destination else {
        return Ok(put_range(cx, (&set, ranks), options.is_reversed, options.with_scores).await);
    };
    let mut result = cx.begin_collection(Layout::SortedSet);
    for (member, score) in set.iter(ranks).map(scored) {
        result.set_score(&member, score);
        cx.build_scored(member.len());
        cx.search(2 * member.len()).await;
    }
    Ok(cx.store(destination, result.clone(), "zrangestore").await)
}
