//! Commands that take elements from an end of a list or a sorted set.

use super::lists::push_to;
use super::prelude::*;
use crate::redis::waiting::Source;

#[rustfmt::skip]
pub const LIST_ROWS: &[Row] = &[
    command("lpop", at_least(1), "write fast @write @list @fast", &[key(0, ReadWrite)],
        plain!(without_count, Type::List, End::Front).or(run!(lpop, End::Front)))
        .writes(LEVEL_7, Growth::None, Undo::WithCount, NewExpiry::None)
        .doc("LPOP key [count]", "take from the head"),
    command("rpop", at_least(1), "write fast @write @list @fast", &[key(0, ReadWrite)],
        plain!(without_count, Type::List, End::Back).or(run!(lpop, End::Back)))
        .writes(LEVEL_7, Growth::None, Undo::WithCount, NewExpiry::None)
        .doc("RPOP key [count]", "take from the tail"),
    command("lmpop", at_least(3), "write @write @list @slow", &[counted(0, ReadWrite)],
        run!(several, Type::List, false))
        .writes(LEVEL_7, Growth::None, Undo::BelowLevel10, NewExpiry::None)
        .doc("LMPOP numkeys key [key ...] LEFT|RIGHT [COUNT n]", "take from the first list that exists"),
    command("lmove", exactly(4), "write denyoom @write @list @slow", &[key(0, ReadWrite), key(1, Write)],
        run!(lmove, None))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .supplies(|args| waiting::to_key(args.get(1), Type::List, 1))
        .doc("LMOVE source destination LEFT|RIGHT LEFT|RIGHT", "move an element between lists"),
    command("rpoplpush", exactly(2), "write denyoom @write @list @slow",
        &[key(0, ReadWrite), key(1, Write)], run!(lmove, Some((End::Back, End::Front))))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .supplies(|args| waiting::to_key(args.get(1), Type::List, 1))
        .doc("RPOPLPUSH source destination", "the same from the tail to the head"),
    command("blpop", at_least(2), "write blocking @write @list @slow @blocking",
        &[keys_from(0, ReadWrite).except_last(1)], plain!(blocking, Type::List, End::Front))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .waits(|args| waiting::one_of_keys(Source::List, args))
        .returns(extent::per_argument)
        .doc("BLPOP key [key ...] timeout", "take from the head, or wait"),
    command("brpop", at_least(2), "write blocking @write @list @slow @blocking",
        &[keys_from(0, ReadWrite).except_last(1)], plain!(blocking, Type::List, End::Back))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .waits(|args| waiting::one_of_keys(Source::List, args))
        .returns(extent::per_argument)
        .doc("BRPOP key [key ...] timeout", "take from the tail, or wait"),
    command("blmpop", at_least(4), "write blocking @write @list @slow @blocking",
        &[counted(1, ReadWrite)], run!(several, Type::List, true))
        .writes(LEVEL_7, Growth::None, Undo::BelowLevel10, NewExpiry::None)
        .waits(|args| waiting::counted_keys(Source::List, args))
        .doc("BLMPOP timeout numkeys key [key ...] LEFT|RIGHT [COUNT n]", "LMPOP, or wait"),
    command("blmove", exactly(5), "write denyoom blocking @write @list @slow @blocking",
        &[key(0, ReadWrite), key(1, Write)], run!(lmove, None))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .waits(|args| waiting::first_key(Source::List, args))
        .supplies(|args| waiting::to_key(args.get(1), Type::List, 1))
        .doc("BLMOVE source destination LEFT|RIGHT LEFT|RIGHT timeout", "LMOVE, or wait"),
    command("brpoplpush", exactly(3), "write denyoom blocking @write @list @slow @blocking",
        &[key(0, ReadWrite), key(1, Write)], run!(lmove, Some((End::Back, End::Front))))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .waits(|args| waiting::first_key(Source::List, args))
        .supplies(|args| waiting::to_key(args.get(1), Type::List, 1))
        .doc("BRPOPLPUSH source destination timeout", "RPOPLPUSH, or wait"),
];

#[rustfmt::skip]
pub const SORTED_SET_ROWS: &[Row] = &[
    command("zpopmin", at_least(1), "write fast @write @sortedset @fast", &[key(0, ReadWrite)],
        plain!(without_count, Type::SortedSet, End::Front).or(run!(zpop, End::Front)))
        .writes(LEVEL_7, Growth::None, Undo::WithCount, NewExpiry::None)
        .doc("ZPOPMIN key [count]", "take the members with the lowest scores"),
    command("zpopmax", at_least(1), "write fast @write @sortedset @fast", &[key(0, ReadWrite)],
        plain!(without_count, Type::SortedSet, End::Back).or(run!(zpop, End::Back)))
        .writes(LEVEL_7, Growth::None, Undo::WithCount, NewExpiry::None)
        .doc("ZPOPMAX key [count]", "take the members with the highest scores"),
    command("zmpop", at_least(3), "write @write @sortedset @slow", &[counted(0, ReadWrite)],
        run!(several, Type::SortedSet, false))
        .writes(LEVEL_7, Growth::None, Undo::BelowLevel10, NewExpiry::None)
        .doc("ZMPOP numkeys key [key ...] MIN|MAX [COUNT n]", "take from the first set that exists"),
    command("bzpopmin", at_least(2), "write blocking fast @write @sortedset @fast @blocking",
        &[keys_from(0, ReadWrite).except_last(1)], plain!(blocking, Type::SortedSet, End::Front))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .waits(|args| waiting::one_of_keys(Source::SortedSet, args))
        .doc("BZPOPMIN key [key ...] timeout", "ZPOPMIN, or wait"),
    command("bzpopmax", at_least(2), "write blocking fast @write @sortedset @fast @blocking",
        &[keys_from(0, ReadWrite).except_last(1)], plain!(blocking, Type::SortedSet, End::Back))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .waits(|args| waiting::one_of_keys(Source::SortedSet, args))
        .doc("BZPOPMAX key [key ...] timeout", "ZPOPMAX, or wait"),
    command("bzmpop", at_least(4), "write blocking @write @sortedset @slow @blocking",
        &[counted(1, ReadWrite)], run!(several, Type::SortedSet, true))
        .writes(LEVEL_7, Growth::None, Undo::BelowLevel10, NewExpiry::None)
        .waits(|args| waiting::counted_keys(Source::SortedSet, args))
        .doc("BZMPOP timeout numkeys key [key ...] MIN|MAX [COUNT n]", "ZMPOP, or wait"),
];

/// The front of a sorted set has the lowest scores.
#[derive(Clone, Copy, PartialEq)]
pub enum End {
    Front,
    Back,
}

impl End {
    pub fn pick<T>(self, front: T, back: T) -> T {
        if self == End::Front { front } else { back }
    }

    fn parse(word: &[u8], key_type: Type) -> Result<End, String> {
        match (&*Keyword::new(word), key_type) {
            (b"left", Type::List) | (b"min", Type::SortedSet) => Ok(End::Front),
            (b"right", Type::List) | (b"max", Type::SortedSet) => Ok(End::Back),
            _ => Err(syntax_error()),
        }
    }

    fn rank(self, collection: &Collection) -> usize {
        self.pick(0, collection.cardinality().saturating_sub(1))
    }

    fn pop_event(self, key_type: Type) -> &'static str {
        match key_type {
            Type::List => self.pick("lpop", "rpop"),
            _ => self.pick("zpopmin", "zpopmax"),
        }
    }
}

/// How many of the `wanted` members exist and fit into the reply. The first one always fits.
async fn fitting_count(cx: &Context, from: &Collection, end: End, wanted: usize) -> usize {
    /// What a reply has besides the element: its length, and for a sorted set the digits of its score.
    /// Part of the log's format.
    const FRAMING_BYTES: [usize; 2] = [8, 32];
    let (count, mut left) = (wanted.min(from.cardinality()), cx.popped_bytes_max());
    let framing_bytes = FRAMING_BYTES[usize::from(from.key_type() == Type::SortedSet)];
    if count <= 1 || from.snapshot_bytes() + count * framing_bytes <= left {
        return count;
    }
    let mut members = from.iter(0..from.cardinality());
    for fitting in 0..count {
        let (key, value) = members.next_from(end == End::Back).unwrap_or_default();
        match left.checked_sub(key.len() + value.len() + framing_bytes) {
            Some(rest) => left = rest,
            None => {
                cx.is_cut_short.set(true);
                return fitting.max(1);
            }
        }
        cx.step(0).await;
    }
    count
}

/// Moves one member, which must exist, into the reply. With `nests`, it is in an array with its score.
fn pop_one(cx: &PlainContext, from: &mut Collection, end: End, nests: bool) {
    let (rank, before) = (end.rank(from), cx.used().reply_bytes);
    if from.key_type() == Type::List {
        cx.bulk(&from.at(rank).unwrap_or_default().1);
        from.remove_at(rank);
    } else {
        let (member, score) = from.member_at(rank);
        nests.then(|| cx.array(2));
        cx.bulk(&member);
        cx.double(score);
        from.remove_member_at(rank);
        cx.count_searched_edits(1);
    }
    cx.count_element(cx.used().reply_bytes - before);
}

/// The same for `count` members.
async fn pop(cx: &Context, from: &mut Edit<'_>, end: End, count: usize, nests: bool) -> Replied {
    let key_type = from.key_type();
    for _ in 0..count {
        pop_one(cx, from.uncounted(), end, nests);
        cx.pause().await;
    }
    from.note_if(count > 0, end.pop_event(key_type));
    Replied
}

/// `LPOP`, `ZPOPMIN` and their opposites.
fn without_count(
    cx: &PlainContext,
    keys: &mut Keys<'_>,
    mut args: Args<'_>,
    key_type: Type,
    end: End,
) -> PlainDone {
    let [key] = args.take()?;
    if !args.is_empty() {
        return Err(Stop::IsLong);
    }
    keys.edit(key, key_type, &mut |from| {
        let members = from.cardinality().min(1);
        if key_type != Type::List {
            cx.array(2 * members);
        } else if members == 0 {
            cx.null();
        }
        if members > 0 {
            pop_one(cx, from, end, false);
        }
        Ok(ShortEdit { members, event: end.pop_event(key_type) })
    })
}

/// With a count, or with a key that is too long for [`without_count`].
pub async fn lpop(cx: &Context, mut args: Args<'_>, end: End) -> Done {
    let (key, count) = match args.rest() {
        [key] => (key, None),
        [key, count] => (key, Some(integer_at_least(count, 0, MUST_BE_POSITIVE)?)),
        _ => return Err(wrong_number(args.name)),
    };
    let mut list = cx.edit(key, Type::List).await?;
    if list.is_empty() {
        return Ok(if count.is_some() { cx.null_array() } else { cx.null() });
    }
    let mut popped = 1;
    if let Some(wanted) = count {
        popped = fitting_count(cx, &list, end, wanted).await;
        cx.array(popped);
    }
    Ok(pop(cx, &mut list, end, popped, false).await)
}

pub async fn zpop(cx: &Context, mut args: Args<'_>, end: End) -> Done {
    let (key, wanted) = match args.rest() {
        [key] => (key, None),
        [key, count] => (key, Some(integer_at_least(count, 0, MUST_BE_POSITIVE)?)),
        _ => return Err(syntax_error()),
    };
    let mut set = cx.edit(key, Type::SortedSet).await?;
    let count = fitting_count(cx, &set, end, wanted.unwrap_or(1)).await;
    let nests = wanted.is_some() && cx.is_resp3();
    cx.array(if nests { count } else { 2 * count });
    Ok(pop(cx, &mut set, end, count, nests).await)
}

/// The first of the keys that exists.
async fn first_filled<'a>(
    cx: &'a Context,
    keys: &[&'a [u8]],
    key_type: Type,
) -> Result<Option<(&'a [u8], Edit<'a>)>, String> {
    for key in keys {
        let collection = cx.edit(key, key_type).await?;
        if !collection.is_empty() {
            return Ok(Some((key, collection)));
        }
    }
    Ok(None)
}

/// `BLPOP`, `BZPOPMIN` and their opposites.
fn blocking(
    cx: &PlainContext,
    keys: &mut Keys<'_>,
    mut args: Args<'_>,
    key_type: Type,
    end: End,
) -> PlainDone {
    let (timeout, names) = args.rest().split_last().ok_or_else(syntax_error)?;
    parse_timeout(timeout, cx.now_ms)?;
    for key in names {
        let mut members = 0;
        keys.edit(key, key_type, &mut |from| {
            members = from.len().min(1);
            // A read only finds out whether there is anything to pop.
            if members > 0 && !cx.is_read {
                cx.array(if key_type == Type::List { 2 } else { 3 });
                cx.bulk(key);
                pop_one(cx, from, end, false);
            }
            Ok(ShortEdit { members, event: end.pop_event(key_type) })
        })?;
        if members > 0 {
            return Ok(Replied);
        }
    }
    Ok(cx.null_array())
}

/// `LMPOP`, `ZMPOP` and their blocking forms.
pub async fn several(cx: &Context, mut args: Args<'_>, key_type: Type, blocks: bool) -> Done {
    let timeout = if blocks { args.value()? } else { b"0" };
    let key_count = integer_at_least(args.value()?, 1, "ERR numkeys should be greater than 0")?;
    let keys = args.several(key_count).ok_or_else(syntax_error)?;
    let end = End::parse(args.value()?, key_type)?;
    let count = match args.accept("count") {
        true => integer_at_least(args.value()?, 1, "ERR count should be greater than 0")?,
        false => 1,
    };
    args.end()?;
    parse_timeout(timeout, cx.now_ms)?;
    let Some((key, mut from)) = first_filled(cx, keys, key_type).await? else {
        return Ok(cx.null_array());
    };
    let count = fitting_count(cx, &from, end, count).await;
    cx.array(2);
    cx.bulk(key);
    cx.array(count);
    Ok(pop(cx, &mut from, end, count, true).await)
}

/// `LMOVE`, `RPOPLPUSH`, which has fixed ends, and their blocking forms.
pub async fn lmove(cx: &Context, mut args: Args<'_>, ends: Option<(End, End)>) -> Done {
    let [source, destination] = args.take()?;
    let mut end = || End::parse(args.value()?, Type::List);
    let (from, to) = ends.map_or_else(|| Ok::<_, String>((end()?, end()?)), Ok)?;
    parse_timeout(args.optional().unwrap_or(b"0"), cx.now_ms)?;
    let mut list = cx.edit(source, Type::List).await?;
    let Some((_, value)) = list.at(from.rank(&list)) else { return Ok(cx.null()) };
    let value = value.to_vec();
    let mut other = match source == destination {
        true => None,
        false => Some(cx.edit(destination, Type::List).await?),
    };
    let rank = from.rank(&list);
    list.remove_at(rank);
    let target = other.as_mut().unwrap_or(&mut list);
    push_to(target, to, &value);
    target.note(to.pick("lpush", "rpush"));
    list.note(from.pop_event(Type::List));
    cx.add_work(value.len() as u64);
    Ok(cx.bulk(&value))
}
