//! The ids of the entries of streams, in arguments and in replies.

use super::prelude::*;
use crate::collections::EntryId;

const INVALID_ID: &str = "ERR Invalid stream ID specified as stream command argument";
/// As in Redis.
const ID_BYTES_MAX: usize = 127;

fn number(text: &str) -> Result<u64, String> {
    text.trim_ascii_start().parse().map_err(|_| INVALID_ID.to_owned())
}

/// The milliseconds, and the text after the hyphen.
pub fn split_id(text: &[u8]) -> Result<(u64, Option<&str>), String> {
    let text = std::str::from_utf8(text).ok().filter(|text| text.len() <= ID_BYTES_MAX);
    let text = text.ok_or(INVALID_ID)?;
    let (ms, sequence) = text.split_once('-').map_or((text, None), |(ms, rest)| (ms, Some(rest)));
    Ok((number(ms)?, sequence))
}

fn id_or(text: &[u8], missing_sequence: u64) -> Result<EntryId, String> {
    let (ms, sequence) = split_id(text)?;
    Ok(EntryId::new(ms, sequence.map_or(Ok(missing_sequence), number)?))
}

/// An id in digits. A missing sequence number is 0.
pub fn strict_id(text: &[u8]) -> Result<EntryId, String> {
    id_or(text, 0)
}

/// Checks all of them first. Parsing them twice takes no memory, which a full node may lack.
pub fn strict_ids<'a>(texts: &'a [&[u8]]) -> Result<impl Iterator<Item = EntryId> + 'a, String> {
    texts.iter().try_for_each(|text| strict_id(text).map(drop))?;
    Ok(texts.iter().filter_map(|text| strict_id(text).ok()))
}

/// Like [`strict_id`], or `-` or `+`.
pub fn any_id(text: &[u8], missing_sequence: u64) -> Result<EntryId, String> {
    match text {
        b"-" => Ok(EntryId::MIN),
        b"+" => Ok(EntryId::MAX),
        _ => id_or(text, missing_sequence),
    }
}

/// The first id of an interval. `(` excludes the id that follows it.
pub fn first_id(text: &[u8]) -> Result<EntryId, String> {
    let [b'(', id @ ..] = text else { return any_id(text, 0) };
    strict_id(id)?.next().ok_or_else(|| "ERR invalid start ID for the interval".to_owned())
}

pub fn last_id(text: &[u8]) -> Result<EntryId, String> {
    let [b'(', id @ ..] = text else { return any_id(text, u64::MAX) };
    let before = id_or(id, u64::MAX)?.0.checked_sub(1).map(EntryId);
    before.ok_or_else(|| "ERR invalid end ID for the interval".to_owned())
}

pub fn put_id(cx: &PlainContext, id: EntryId) -> Replied {
    id.put_bulk(&mut cx.reply.borrow_mut());
    Replied
}

/// `fields` is `None` for a pending entry that was deleted.
pub async fn put_entry(cx: &Context, id: EntryId, fields: Option<&[u8]>) -> Replied {
    cx.step(fields.map_or(0, <[u8]>::len)).await;
    cx.array(2);
    put_id(cx, id);
    let Some(fields) = fields else { return cx.null_array() };
    cx.raw_element(fields).await
}

/// An array of at most `count` of the entries with these ranks.
pub async fn put_entries(
    cx: &Context,
    (stream, ranks): (&Collection, std::ops::Range<usize>),
    count: usize,
    is_reversed: bool,
) -> Replied {
    let count = count.min(ranks.len());
    let mut entries = stream.iter(ranks);
    cx.array(count);
    for _ in 0..count {
        let (key, fields) = entries.next_from(is_reversed).unwrap_or_default();
        put_entry(cx, EntryId::of_key(&key), Some(&fields)).await;
    }
    Replied
}

/// As in Redis, a count of 0 or less is no limit.
pub fn count_or_all(count: i64) -> usize {
    if count > 0 { count as usize } else { usize::MAX }
}
