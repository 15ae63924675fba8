//! Commands that take elements from an end of a list or a sorted set.

use super::lists::push_to;
use super::prelude::*;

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

/// Moves `count` members, which must exist, into the reply. With `nests`, a member and its score are an
/// array.
async fn pop(cx: &Context, from: &mut Edit<'_>, end: End, count: usize, nests: bool) -> Replied {
    let key_type = from.key_type();
    for _ in 0..count {
        let (rank, mark) = (end.rank(from), cx.mark());
        if key_type == Type::List {
            cx.bulk(from.at(rank).unwrap_or_default().1);
            from.remove_at(rank);
        } else {
            let (member, score) = from.member_at(rank);
            if nests {
                cx.array(2);
            }
            cx.bulk(member);
            cx.double(score);
            from.remove_member_at(rank);
        }
        cx.step(cx.mark() - mark).await;
    }
    from.note_if(count > 0, end.pop_event(key_type));
    Replied
}

pub async fn lpop(cx: &Context, mut args: Args<'_>, end: End) -> Done {
    let (key, count) = match args.rest() {
        [key] => (key, None),
        [key, count] => (key, Some(at_least(count, 0, MUST_BE_POSITIVE)?)),
        _ => return Err(wrong_number(args.name)),
    };
    let mut list = cx.edit(key, Type::List).await?;
    if list.is_empty() {
        return Ok(if count.is_some() { cx.null_array() } else { cx.null() });
    }
    let count = count.map(|count| count.min(list.len()));
    count.map(|count| cx.array(count));
    Ok(pop(cx, &mut list, end, count.unwrap_or(1), false).await)
}

pub async fn zpop(cx: &Context, mut args: Args<'_>, end: End) -> Done {
    let (key, wanted) = match args.rest() {
        [key] => (key, None),
        [key, count] => (key, Some(at_least(count, 0, MUST_BE_POSITIVE)?)),
        _ => return Err(syntax_error()),
    };
    let mut set = cx.edit(key, Type::SortedSet).await?;
    let (count, nests) =
        (set.cardinality().min(wanted.unwrap_or(1)), wanted.is_some() && cx.is_resp3());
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
pub async fn blocking(cx: &Context, mut args: Args<'_>, key_type: Type, end: End) -> Done {
    let (timeout, keys) = args.rest().split_last().ok_or_else(syntax_error)?;
    parse_timeout(timeout, cx.now_ms)?;
    let Some((key, mut from)) = first_filled(cx, keys, key_type).await? else {
        return Ok(cx.null_array());
    };
    cx.array(if key_type == Type::List { 2 } else { 3 });
    cx.bulk(key);
    Ok(pop(cx, &mut from, end, 1, false).await)
}

/// `LMPOP`, `ZMPOP` and their blocking forms.
pub async fn several(cx: &Context, mut args: Args<'_>, key_type: Type, blocks: bool) -> Done {
    let timeout = if blocks { args.value()? } else { b"0" };
    let key_count = at_least(args.value()?, 1, "ERR numkeys should be greater than 0")?;
    let keys = args.several(key_count).ok_or_else(syntax_error)?;
    let end = End::parse(args.value()?, key_type)?;
    let count = match args.accept("count") {
        true => at_least(args.value()?, 1, "ERR count should be greater than 0")?,
        false => 1,
    };
    args.end()?;
    parse_timeout(timeout, cx.now_ms)?;
    let Some((key, mut from)) = first_filled(cx, keys, key_type).await? else {
        return Ok(cx.null_array());
    };
    let count = count.min(from.cardinality());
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
