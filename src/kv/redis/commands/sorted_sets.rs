//! Commands on the members of a sorted set that they name.

use super::prelude::*;
use super::{keys, random, scan};

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("zadd", at_least(3), "write denyoom fast @write @sortedset @fast", &[key(0, Write)],
        plain!(zadd_one, false).or(run!(zadd, false)))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .supplies(|args|
            waiting::to_key(args.first(), Type::SortedSet, args.len().saturating_sub(1) / 2))
        .modest()
        .doc("ZADD key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]",
            "add members, or change their scores"),
    command("zincrby", exactly(3), "write denyoom fast @write @sortedset @fast", &[key(0, ReadWrite)],
        plain!(zadd_one, true).or(run!(zadd, true)))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .supplies(|args| waiting::to_key(args.first(), Type::SortedSet, 1))
        .modest()
        .doc("ZINCRBY key n member", "add n to a score, the result"),
    command("zrem", at_least(2), "write fast @write @sortedset @fast", &[key(0, Write)],
        Body::ForEach(&ZREM))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .modest()
        .doc("ZREM key member [member ...]", "remove members: how many there were"),
    command("zcard", exactly(1), "readonly fast short_reply @read @sortedset @fast", &[key(0, Metadata)],
        plain!(keys::cardinality, Type::SortedSet))
        .reads(LEVEL_7)
        .modest()
        .doc("ZCARD key", "how many members there are"),
    command("zscore", exactly(2), "readonly fast short_reply @read @sortedset @fast", &[key(0, Read)],
        plain!(zscore))
        .reads(LEVEL_7)
        .modest()
        .doc("ZSCORE key member", "the score of a member"),
    command("zmscore", at_least(2), "readonly fast @read @sortedset @fast", &[key(0, Read)],
        run!(zmscore))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("ZMSCORE key member [member ...]", "the scores of several members"),
    command("zrank", at_least(2), "readonly fast short_reply @read @sortedset @fast", &[key(0, Read)],
        plain!(rank, false))
        .reads(LEVEL_7)
        .doc("ZRANK key member [WITHSCORE]", "the place of a member, from the lowest score"),
    command("zrevrank", at_least(2), "readonly fast short_reply @read @sortedset @fast", &[key(0, Read)],
        plain!(rank, true))
        .reads(LEVEL_7)
        .doc("ZREVRANK key member [WITHSCORE]", "the same from the highest score"),
    command("zrandmember", at_least(1), "readonly @read @sortedset @slow", &[key(0, Read)],
        run!(random::members, Type::SortedSet))
        .reads(LEVEL_7)
        .returns(extent::sample)
        .doc("ZRANDMEMBER key [count [WITHSCORES]]", "members at random"),
    command("zscan", at_least(2), "readonly @read @sortedset @slow", &[key(0, Read)],
        run!(scan::scan, Type::SortedSet))
        .reads(LEVEL_7)
        .returns(extent::page)
        .doc("ZSCAN key cursor [MATCH pattern] [COUNT n]", "members in steps"),
];

#[derive(Clone, Copy, Default)]
struct AddOptions {
    nx: bool,
    xx: bool,
    gt: bool,
    lt: bool,
    /// The reply also counts the members whose score has changed.
    ch: bool,
    incr: bool,
}

type ScoreAndMember<'a> = [&'a [u8]; 2];

/// The options of `ZADD`, and its scores with their members.
fn add_options<'a>(
    args: &mut Args<'a>,
    incr: bool,
) -> Result<(AddOptions, &'a [ScoreAndMember<'a>]), String> {
    let mut options = AddOptions { incr, ..AddOptions::default() };
    let mut rest = args.rest();
    while let [word, after @ ..] = rest {
        *match &*Keyword::new(word) {
            b"nx" => &mut options.nx,
            b"xx" => &mut options.xx,
            b"gt" => &mut options.gt,
            b"lt" => &mut options.lt,
            b"ch" => &mut options.ch,
            b"incr" => &mut options.incr,
            _ => break,
        } = true;
        rest = after;
    }
    let (pairs @ [_, ..], []) = rest.as_chunks() else { return Err(syntax_error()) };
    let AddOptions { nx, xx, gt, lt, incr, .. } = options;
    let error = if nx && xx {
        "ERR XX and NX options at the same time are not compatible"
    } else if (gt && lt) || (nx && (gt || lt)) {
        "ERR GT, LT, and/or NX options at the same time are not compatible"
    } else if incr && pairs.len() > 1 {
        "ERR INCR option supports a single increment-element pair"
    } else {
        return Ok((options, pairs));
    };
    Err(error.to_owned())
}

/// What `ZADD` or `ZINCRBY` has done so far.
struct Additions {
    options: AddOptions,
    added: usize,
    updated: usize,
    /// The score of the last member that has met the conditions.
    last: Option<f64>,
}

impl Additions {
    fn new(options: AddOptions) -> Self {
        Additions { options, added: 0, updated: 0, last: None }
    }

    fn parse_score(cx: &PlainContext, text: &[u8]) -> Result<f64, String> {
        let score = double(text)?;
        cx.count_element(16 * text.len());
        Ok(score)
    }

    fn add(
        &mut self,
        cx: &PlainContext,
        set: &mut Collection,
        member: &[u8],
        score: f64,
    ) -> Result<(), String> {
        let AddOptions { nx, xx, gt, lt, incr, .. } = self.options;
        cx.add_searches(1);
        cx.count_element(2 * member.len());
        let place = set.find_member(member);
        let old = place.score;
        if if old.is_some() { nx } else { xx } {
            return Ok(());
        }
        let score = if incr { score + old.unwrap_or(0.0) } else { score };
        if score.is_nan() {
            return Err("ERR resulting score is not a number (NaN)".to_owned());
        }
        if old.is_some_and(|old| (gt && score <= old) || (lt && score >= old)) {
            return Ok(());
        }
        self.last = Some(score);
        if old != Some(score) {
            set.set_score_at(place, member, score);
            cx.count_searched_edits(1);
            *if old.is_some() { &mut self.updated } else { &mut self.added } += 1;
        }
        Ok(())
    }

    /// Writes the reply.
    fn end(&self, cx: &PlainContext) -> ShortEdit {
        let (AddOptions { ch, incr, .. }, members) = (self.options, self.added + self.updated);
        match self.last {
            Some(score) if incr => cx.double(score),
            None if incr => cx.null(),
            _ => cx.count(if ch { members } else { self.added }),
        };
        ShortEdit { members, event: if incr { "zincr" } else { "zadd" } }
    }
}

/// `ZADD` of one member, and `ZINCRBY`.
fn zadd_one(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>, incr: bool) -> PlainDone {
    let [key] = args.take()?;
    let (options, [[score, member]]) = add_options(&mut args, incr)? else {
        return Err(Stop::IsLong);
    };
    let (score, mut additions) = (Additions::parse_score(cx, score)?, Additions::new(options));
    keys.edit(key, Type::SortedSet, &mut |set| {
        additions.add(cx, set, member, score)?;
        Ok(additions.end(cx))
    })
}

async fn zadd(cx: &Context, mut args: Args<'_>, incr: bool) -> Done {
    let [key] = args.take()?;
    let (options, pairs) = add_options(&mut args, incr)?;
    let mut scores = Vec::with_capacity(pairs.len());
    for [score, _] in pairs {
        scores.push(Additions::parse_score(cx, score)?);
        cx.pause().await;
    }
    let (mut set, mut additions) = (cx.edit(key, Type::SortedSet).await?, Additions::new(options));
    for ([_, member], score) in pairs.iter().zip(scores) {
        additions.add(cx, set.uncounted(), member, score)?;
        set.pause().await;
    }
    let ShortEdit { members, event } = additions.end(cx);
    set.count_members(additions.updated);
    set.note_if(members > 0, event);
    Ok(Replied)
}

const ZREM: ForEach = ForEach {
    key_type: Type::SortedSet,
    has_pairs: false,
    step: remove,
    event: "zrem",
    reply: Reply::Count,
    needs_key: false,
};

fn remove(cx: &PlainContext, set: &mut Collection, words: &[&[u8]]) -> Effect {
    cx.count_searched_edits(1);
    cx.count_element(2 * words[0].len());
    set.remove_member(words[0]).into()
}

fn put_score(cx: &PlainContext, set: &Collection, member: &[u8]) {
    set.score(member).map_or_else(|| cx.null(), |score| cx.double(score));
    cx.add_searches(1);
    cx.count_element(member.len());
}

fn zscore(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>) -> PlainDone {
    let [key] = args.take()?;
    let set = keys.read(key, Type::SortedSet)?;
    args.rest().iter().for_each(|member| put_score(cx, &set, member));
    Ok(Replied)
}

async fn zmscore(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key], members) = (args.take()?, args.rest());
    let set = cx.read(key, Type::SortedSet).await?;
    cx.array(members.len());
    for member in members {
        put_score(cx, &set, member);
        cx.pause().await;
    }
    Ok(Replied)
}

fn rank(
    cx: &PlainContext,
    keys: &mut Keys<'_>,
    mut args: Args<'_>,
    is_reversed: bool,
) -> PlainDone {
    let (key, member, with_score) = match args.rest() {
        [key, member] => (key, member, false),
        [key, member, option] if option.eq_ignore_ascii_case(b"withscore") => (key, member, true),
        [_, _, _] => return Err(syntax_error().into()),
        _ => return Err(wrong_number(args.name).into()),
    };
    let set = keys.read(key, Type::SortedSet)?;
    let Some(score) = set.score(member) else {
        return Ok(if with_score { cx.null_array() } else { cx.null() });
    };
    let rank = set.member_rank(member, score);
    with_score.then(|| cx.array(2));
    cx.count(if is_reversed { set.cardinality().saturating_sub(rank + 1) } else { rank });
    with_score.then(|| cx.double(score));
    Ok(Replied)
}
