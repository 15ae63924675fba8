//! `HSCAN`, `SSCAN` and `ZSCAN`. A cursor is a hash ([`Collection::page`]), so it is valid at every
//! node.

use super::prelude::*;
use crate::collections::{SMALL_FIELDS_MAX, scored};
use crate::rules::MEASURED_PATTERNS;
use crate::{RANGE_WORK_MAX, glob};

/// How many members a page has by default, as in Redis.
const COUNT: usize = 10;

struct Options<'a> {
    pattern: Option<&'a [u8]>,
    count: usize,
    with_values: bool,
}

fn options<'a>(args: &mut Args<'a>, key_type: Type) -> Result<Options<'a>, String> {
    let mut options = Options { pattern: None, count: COUNT, with_values: key_type != Type::Set };
    while let Some(option) = args.option() {
        match &*option {
            b"match" => options.pattern = Some(args.value()?).filter(|pattern| *pattern != b"*"),
            b"count" => match args.integer()? {
                ..1 => return Err(syntax_error()),
                count => options.count = count as usize,
            },
            b"novalues" if key_type == Type::Hash => options.with_values = false,
            b"novalues" => return Err("ERR NOVALUES option can only be used in HSCAN".to_owned()),
            _ => return Err(syntax_error()),
        }
    }
    Ok(options)
}

/// Below level 8, an entry counts the most work that this may take, instead of what it does take.
fn matches(cx: &Context, pattern: &[u8], member: &[u8]) -> Result<bool, String> {
    let mut steps = 0;
    let fits = if cx.is_read || cx.agreed_level >= MEASURED_PATTERNS {
        glob::matches_within(pattern, member, &mut steps, RANGE_WORK_MAX)
    } else {
        steps = pattern.len().saturating_mul(member.len());
        (steps <= RANGE_WORK_MAX).then(|| glob::matches(pattern, member))
    };
    let fits = fits.ok_or("ERR the pattern and a member are too long to be compared")?;
    cx.add_work(steps as u64);
    Ok(fits)
}

pub async fn scan(cx: &Context, mut args: Args<'_>, key_type: Type) -> Done {
    let [key, cursor] = args.take()?;
    let cursor = std::str::from_utf8(cursor).ok().and_then(|text| text.parse().ok());
    let cursor: u64 = cursor.ok_or("ERR invalid cursor")?;
    let collection = cx.read(key, key_type).await?;
    if collection.is_empty() {
        args.rest();
    }
    let Options { pattern, count, with_values } = options(&mut args, key_type)?;
    let is_sorted_set = key_type == Type::SortedSet;
    // As in Redis, a small collection is one page, in its own order.
    let (ranks, next) = match collection.cardinality() {
        len if collection.is_small() || (is_sorted_set && len <= SMALL_FIELDS_MAX) => (0..len, 0),
        _ => collection.page(cursor, count),
    };
    cx.array(2);
    cx.bulk(next.to_string().as_bytes());
    let (mark, mut found) = (cx.mark(), 0);
    for (element, field) in collection.iter(ranks.clone()).zip(collection.fields(ranks)) {
        let (member, value) =
            if is_sorted_set { (scored(element.clone()).0, &[][..]) } else { field };
        if pattern.map_or(Ok(true), |pattern| matches(cx, pattern, &member))? {
            cx.element(&member).await;
            if is_sorted_set {
                cx.bulk(format_double(scored(element).1).as_bytes());
            } else if with_values {
                cx.element(value).await;
            }
            found += 1 + usize::from(with_values);
        }
        cx.step(member.len() + value.len()).await;
    }
    Ok(cx.insert_at(mark, &|| cx.array(found)))
}
