//! `XINFO`.

use super::groups::{first_entry, lag, no_such_group, wrong_subcommand};
use super::prelude::*;
use super::stream_ids::{count_or_all, put_entries, put_entry, put_id};
use super::streams::node_starts;
use crate::collections::{EntryId, Group, PendingList};
use crate::rules::NACKED_COUNT;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("xinfo|stream", at_least(1), "readonly @read @stream @slow", &[key(0, Read)], run!(stream))
        .reads(LEVEL_7)
        .returns(extent::page)
        .doc("XINFO STREAM key [FULL [COUNT n]]", "about a stream"),
    command("xinfo|groups", exactly(1), "readonly @read @stream @slow", &[key(0, Read)], run!(groups))
        .reads(LEVEL_7)
        .returns(extent::page)
        .doc("XINFO GROUPS key", "about its groups"),
    command("xinfo|consumers", exactly(2), "readonly @read @stream @slow", &[key(0, Read)],
        run!(consumers))
        .reads(LEVEL_7)
        .returns(extent::page)
        .doc("XINFO CONSUMERS key group", "about the consumers of a group"),
];

/// How many entries `FULL` shows by default.
const FULL_COUNT: i64 = 10;
/// The number of nodes is estimated from so many of the oldest entries.
const SAMPLED_ENTRIES: usize = 1000;

async fn existing(cx: &Context, key: &[u8]) -> Result<Collection, String> {
    let stream = cx.read(key, Type::Stream).await?;
    if stream.is_empty() { Err("ERR no such key".to_owned()) } else { Ok(stream) }
}

fn put_number(cx: &Context, number: Option<i64>) -> Replied {
    number.map_or_else(|| cx.null(), |number| cx.integer(number))
}

/// Three fields.
fn put_progress(cx: &Context, stream: &Collection, group: Group) {
    put_id(cx.name("last-delivered-id"), group.last_delivered);
    put_number(cx.name("entries-read"), group.entries_read.map(|read| read as i64));
    put_number(cx.name("lag"), lag(stream, group));
}

pub async fn stream(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let stream = existing(cx, key).await?;
    let is = |word: &[u8], keyword: &str| word.eq_ignore_ascii_case(keyword.as_bytes());
    let full_count = match args.rest() {
        [] => None,
        [full] if is(full, "full") => Some(FULL_COUNT),
        [full, option, count] if is(full, "full") && is(option, "count") => {
            Some(Some(integer(count)?).filter(|count| *count >= 0).unwrap_or(FULL_COUNT))
        }
        _ => return Err(wrong_subcommand(args.name)),
    };
    let (top, entries) = (stream.top(), stream.entry_ranks());
    cx.map(if full_count.is_some() { 9 } else { 10 });
    cx.name("length").count(entries.len());
    // Libraries expect these two. They are about what Redis would have.
    let sampled = entries.len().min(SAMPLED_ENTRIES);
    let nodes = (node_starts(&stream, 0..sampled).count() * entries.len()).div_ceil(sampled.max(1));
    cx.name("radix-tree-keys").count(nodes);
    cx.name("radix-tree-nodes").count(nodes + 1);
    put_id(cx.name("last-generated-id"), top.last);
    put_id(cx.name("max-deleted-entry-id"), top.highest_deleted);
    cx.name("entries-added").integer(top.added as i64);
    put_id(cx.name("recorded-first-entry-id"), first_entry(&stream));
    if let Some(count) = full_count.map(count_or_all) {
        put_entries(cx.name("entries"), (&stream, entries), count, false).await;
        return Ok(put_full_groups(cx.name("groups"), &stream, count).await);
    }
    cx.name("groups").count(stream.groups().0);
    for (name, is_last) in [("first-entry", false), ("last-entry", true)] {
        match stream.iter(entries.clone()).next_from(is_last) {
            Some((key, fields)) => {
                put_entry(cx.name(name), EntryId::of_key(&key), Some(&fields)).await
            }
            None => cx.name(name).null(),
        };
    }
    Ok(Replied)
}

/// The reply to a command in an entry is part of the state, so it needs the level.
fn has_nacked_count(cx: &Context) -> bool {
    cx.is_read || cx.agreed_level >= NACKED_COUNT
}

/// The entries of a group also name their consumers.
async fn put_pending(
    cx: &Context,
    (stream, group): (&Collection, &[u8]),
    consumer: Option<&[u8]>,
    count: usize,
) {
    let of_consumer = |name| PendingList::of_consumer(group, name);
    let ranks =
        stream.pending_ranks(&consumer.map_or_else(|| PendingList::of_group(group), of_consumer));
    cx.name("pel-count").count(ranks.len());
    if consumer.is_none() && has_nacked_count(cx) {
        let owned = |(name, _)| stream.pending_ranks(&of_consumer(name)).len();
        let owned: usize = stream.consumers(group).1.map(owned).sum();
        cx.name("nacked-count").count(ranks.len().saturating_sub(owned));
    }
    let (mark, mut found) = (cx.name("pending").mark(), 0);
    for (key, _) in stream.iter(ranks).take(count) {
        let id = EntryId::of_key(&key);
        let Some(pending) = stream.pending(group, id) else { continue };
        cx.array(if consumer.is_some() { 3 } else { 4 });
        put_id(cx, id);
        consumer.is_none().then(|| cx.bulk(pending.consumer));
        cx.integer(pending.delivered_ms as i64);
        cx.integer(pending.deliveries as i64);
        found += 1;
        cx.step(key.len() + pending.consumer.len()).await;
    }
    cx.insert_at(mark, &|| cx.array(found));
}

async fn put_full_groups(cx: &Context, stream: &Collection, count: usize) -> Replied {
    let (len, groups) = stream.groups();
    cx.array(len);
    for (group_name, group) in groups {
        cx.map(7 + usize::from(has_nacked_count(cx)));
        cx.name("name").bulk(group_name);
        put_progress(cx, stream, group);
        put_pending(cx, (stream, group_name), None, count).await;
        let (len, consumers) = stream.consumers(group_name);
        cx.name("consumers").array(len);
        for (name, consumer) in consumers {
            cx.map(5);
            cx.name("name").bulk(name);
            cx.name("seen-time").integer(consumer.seen_ms as i64);
            cx.name("active-time")
                .integer(Some(consumer.active_ms as i64).filter(|ms| *ms > 0).unwrap_or(-1));
            put_pending(cx, (stream, group_name), Some(name), count).await;
            cx.step(4 * (group_name.len() + name.len())).await;
        }
        cx.step(4 * group_name.len()).await;
    }
    Replied
}

pub async fn groups(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let stream = existing(cx, key).await?;
    let (len, groups) = stream.groups();
    cx.array(len);
    for (name, group) in groups {
        cx.map(6);
        cx.name("name").bulk(name);
        cx.name("consumers").count(stream.consumers(name).0);
        cx.name("pending").count(stream.pending_ranks(&PendingList::of_group(name)).len());
        put_progress(cx, &stream, group);
        cx.step(4 * name.len()).await;
    }
    Ok(Replied)
}

pub async fn consumers(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, group] = args.take()?;
    let stream = existing(cx, key).await?;
    stream.group(group).ok_or_else(|| no_such_group(key, group))?;
    let since = |ms: u64| cx.now_ms.saturating_sub(ms) as i64;
    let (len, consumers) = stream.consumers(group);
    cx.array(len);
    for (name, consumer) in consumers {
        cx.map(4);
        cx.name("name").bulk(name);
        cx.name("pending")
            .count(stream.pending_ranks(&PendingList::of_consumer(group, name)).len());
        cx.name("idle").integer(since(consumer.seen_ms));
        cx.name("inactive").integer(if consumer.active_ms == 0 {
            -1
        } else {
            since(consumer.active_ms)
        });
        cx.step(4 * (group.len() + name.len())).await;
    }
    Ok(Replied)
}
