//! Commands that return the entries of streams.

use super::claims::add_delivery;
use super::groups::{check_names, entries_up_to, first_entry, has_deletions_from, see_consumer};
use super::prelude::*;
use super::stream_ids::*;
use crate::collections::{Consumer, EntryId, Group, Pair, Pending, PendingList, RETURNED_CONSUMER};
use crate::parse_integer;
use crate::redis::waiting::Source;
use crate::rules::DELIVERIES;
use std::collections::BTreeSet;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("xrange", at_least(3), "readonly @read @stream @slow", &[key(0, Read)], run!(xrange, false))
        .reads(LEVEL_7)
        .returns(extent::count)
        .doc("XRANGE key first last [COUNT n]", "the entries in a range"),
    command("xrevrange", at_least(3), "readonly @read @stream @slow", &[key(0, Read)],
        run!(xrange, true))
        .reads(LEVEL_7)
        .returns(extent::count)
        .doc("XREVRANGE key last first [COUNT n]", "the same, newest first"),
    command("xread", at_least(3), "readonly blocking @read @stream @slow @blocking",
        &[found_by(stream_keys, Read)], run!(xread, false))
        .reads(LEVEL_7)
        .waits(|args| waiting::streams(Source::Stream, args))
        .doc("XREAD [COUNT n] [BLOCK ms] STREAMS key [key ...] id [id ...]",
            "the entries after an id, or wait"),
    command("xread|ids", at_least(3), "readonly @read @stream @slow", &[found_by(stream_keys, Read)],
        run!(xread, true))
        .reads(LEVEL_7)
        .doc("", "what a node sends for a client that waits in XREAD"),
    command("xreadgroup", at_least(6), "write blocking @write @stream @slow @blocking",
        &[found_by(stream_keys, ReadWrite)], run!(xreadgroup))
        .writes(LEVEL_7, Growth::Bookkeeping, Undo::Always, NewExpiry::None)
        .waits(|args| waiting::streams(Source::Stream, args))
        .needs_level_if(LEVEL_8, |args| option_places(args).any(|(option, _)| *option == *b"claim"))
        .doc("XREADGROUP GROUP group consumer [COUNT n] [BLOCK ms] [CLAIM idle-ms] [NOACK] STREAMS key \
              [key ...] id [id ...]",
            "deliver entries to a consumer, or wait")
        .differs("It delivers only as many entries as fit into a quarter of the free memory. `CLAIM` \
            takes time for each pending entry of the group."),
];

/// A consumer that polls with `BLOCK` and finds nothing takes at most one entry in this time.
const SEEN_AGAIN_MS: u64 = 250;

pub async fn xrange(cx: &Context, mut args: Args<'_>, is_reversed: bool) -> Done {
    let [key, from, to] = args.take()?;
    let (first, last) = if is_reversed { (to, from) } else { (from, to) };
    let (first, last, mut count) = (first_id(first)?, last_id(last)?, usize::MAX);
    while args.accept("count") {
        count = args.integer()?.max(0) as usize;
    }
    args.end()?;
    let stream = cx.read(key, Type::Stream).await?;
    if count == 0 && !stream.is_empty() {
        return Ok(cx.null_array());
    }
    Ok(put_entries(cx, (&stream, stream.entries_between(first, last)), count, is_reversed).await)
}

#[derive(Default)]
struct Options<'a> {
    count: i64,
    /// The group and the consumer.
    names: Option<(&'a [u8], &'a [u8])>,
    needs_no_ack: bool,
    /// `CLAIM`: pending entries that were idle for so long come before new ones.
    idle_ms_min: Option<u64>,
    keys: &'a [&'a [u8]],
    ids: &'a [&'a [u8]],
}

fn options<'a>(cx: &Context, args: &mut Args<'a>, has_group: bool) -> Result<Options<'a>, String> {
    let only_for_groups = |name: &str| {
        Err(format!(
            "ERR The {name} option is only supported by XREADGROUP. You called XREAD instead."
        ))
    };
    let mut options = Options::default();
    loop {
        match &*args.option().ok_or_else(syntax_error)? {
            b"block" => match parse_integer(args.value()?) {
                None => return Err("ERR timeout is not an integer or out of range".to_owned()),
                Some(..0) => return Err("ERR timeout is negative".to_owned()),
                Some(ms) if ms.checked_add_unsigned(cx.now_ms).is_none() => {
                    return Err("ERR timeout is out of range".to_owned());
                }
                Some(_) => {}
            },
            b"count" => options.count = args.integer()?,
            b"group" => match args.several(2).ok_or_else(syntax_error)? {
                [group, consumer] if has_group => options.names = Some((group, consumer)),
                _ => return only_for_groups("GROUP"),
            },
            b"noack" if has_group => options.needs_no_ack = true,
            b"noack" => return only_for_groups("NOACK"),
            b"claim" if has_group && cx.level >= LEVEL_8 => {
                let ms = parse_integer(args.value()?);
                let ms = ms.ok_or("ERR min-idle-time is not an integer or out of range")?;
                let error = "ERR min-idle-time must be a positive integer";
                options.idle_ms_min = Some(u64::try_from(ms).map_err(|_| error)?);
            }
            b"streams" if !args.is_empty() => break,
            _ => return Err(syntax_error()),
        }
    }
    let (name, rest) = (args.name, args.rest());
    if !rest.len().is_multiple_of(2) {
        let ids = if has_group { "an ID or '>'" } else { "an ID, '+', or '$'" };
        return Err(format!(
            "ERR Unbalanced '{name}' list of streams: for each stream key {ids} must be specified."
        ));
    }
    (options.keys, options.ids) = rest.split_at(rest.len() / 2);
    Ok(options)
}

/// Begins the part of the reply for one stream.
fn put_key(cx: &Context, key: &[u8]) {
    if !cx.is_resp3() {
        cx.array(2);
    }
    cx.bulk(key);
}

fn finish(cx: &Context, streams: usize) -> Replied {
    match streams {
        0 => cx.null_array(),
        _ => cx.insert_at(0, &|| if cx.is_resp3() { cx.map(streams) } else { cx.array(streams) }),
    }
}

/// The id after which `XREAD` begins.
fn start_after(stream: &Collection, id: &[u8]) -> Result<EntryId, String> {
    match id {
        b"$" => Ok(stream.top().last),
        b"+" => Ok(match stream.entry_ranks().next_back() {
            Some(last) => EntryId(stream.id_at(last).0.saturating_sub(1)),
            None => stream.top().last,
        }),
        b">" => Err("ERR The > ID can be specified only when calling XREADGROUP using the GROUP \
                     <group> <consumer> option."
            .to_owned()),
        _ => strict_id(id),
    }
}

/// `tells_ids`: see [`crate::redis::waiting::XREAD_OR_IDS`].
pub async fn xread(cx: &Context, mut args: Args<'_>, tells_ids: bool) -> Done {
    args.name = "xread";
    let Options { count, keys, ids, .. } = options(cx, &mut args, false)?;
    let mut streams = Vec::with_capacity(keys.len());
    for (key, id) in keys.iter().zip(ids) {
        let stream = cx.read(key, Type::Stream).await?;
        cx.keep_operand(streams.len(), stream.loaded_bytes());
        streams.push((key, start_after(&stream, id)?, stream));
    }
    let mut served = 0;
    for (key, after, stream) in &streams {
        let ranks = after.next().map_or(0..0, |first| stream.entries_between(first, EntryId::MAX));
        if !ranks.is_empty() {
            put_key(cx, key);
            put_entries(cx, (stream, ranks), count_or_all(count), false).await;
            served += 1;
        }
    }
    if served == 0 && tells_ids {
        let ids: Vec<String> = streams.iter().map(|(_, after, _)| after.to_string()).collect();
        return Ok(cx.simple(&ids.join(" ")));
    }
    Ok(finish(cx, served))
}

/// `None`: the consumer wants new entries. Otherwise it wants its pending ones after this id.
fn history_after(id: &[u8]) -> Result<Option<EntryId>, String> {
    match id {
        b">" => Ok(None),
        [sign @ (b'$' | b'+')] => Err(format!(
            "ERR The {0} ID is meaningless in the context of XREADGROUP: you want to read the history \
             of this consumer by specifying a proper ID, or use the > ID to get new messages. The {0} \
             ID would just return an empty result set.",
            char::from(*sign)
        )),
        _ => strict_id(id).map(Some),
    }
}

pub async fn xreadgroup(cx: &Context, mut args: Args<'_>) -> Done {
    let options = options(cx, &mut args, true)?;
    let names @ (group, _) = options.names.ok_or("ERR Missing GROUP option for XREADGROUP")?;
    check_names(&[group, names.1])?;
    let mut wanted = Vec::with_capacity(options.keys.len());
    for (key, id) in options.keys.iter().zip(options.ids) {
        if cx.read(key, Type::Stream).await?.group(group).is_none() {
            let (key, group) = (start_of(key, SHOWN_BYTES_MAX), start_of(group, SHOWN_BYTES_MAX));
            return Err(format!(
                "NOGROUP No such key '{key}' or consumer group '{group}' in XREADGROUP with GROUP option"
            ));
        }
        wanted.push((key, history_after(id)?));
    }
    let (count, mut served) = (count_or_all(options.count), 0);
    for (key, after) in wanted {
        let mut stream = cx.edit_groups(key).await?;
        // A waiting consumer asks by reads whether there is work. A read that would note that it was
        // seen is repeated as an entry.
        let is_recent = |it: Consumer| cx.now_ms.abs_diff(it.seen_ms) < SEEN_AGAIN_MS;
        if !cx.is_read || !stream.consumer(group, names.1).is_some_and(is_recent) {
            see_consumer(cx, &mut stream, names);
        }
        // A read cannot come back to the store after a pause.
        if !cx.is_read {
            cx.step(4 * (group.len() + names.1.len())).await;
        }
        served += usize::from(match after {
            Some(after) => redeliver(cx, (key, &mut stream), names, after, count).await,
            None => {
                deliver_returned(cx, key, &mut stream, &options).await
                    || deliver(cx, (key, &mut stream), names, &options).await
            }
        });
    }
    Ok(finish(cx, served))
}

/// At most `count` pending entries that still exist and were idle for long enough, each after the time
/// of its last delivery. Nothing orders pending entries by that time, so it passes all of them.
async fn longest_idle(
    cx: &Context,
    (stream, group): (&Collection, &[u8]),
    idle_ms_min: u64,
    count: usize,
) -> BTreeSet<(u64, EntryId)> {
    let mut found = BTreeSet::new();
    for (key, value) in stream.iter(stream.pending_ranks(&PendingList::of_group(group))) {
        let (id, delivered_ms) = (EntryId::of_key(&key), Pending::of_value(&value).delivered_ms);
        if cx.now_ms.saturating_sub(delivered_ms) >= idle_ms_min && stream.has_entry(id) {
            found.insert((delivered_ms, id));
            if found.len() > count {
                found.pop_last();
            } else {
                cx.build(0);
            }
        }
        cx.step(key.len()).await;
    }
    found
}

/// With `CLAIM`, an entry comes with its idle time and the number of its earlier deliveries.
async fn put_claimed(cx: &Context, id: EntryId, fields: &[u8], before: Option<Pending<'_>>) {
    cx.step(fields.len()).await;
    cx.array(4);
    put_id(cx, id);
    cx.raw(fields);
    cx.integer(before.map_or(0, |it| cx.now_ms.saturating_sub(it.delivered_ms)) as i64);
    cx.integer(before.map_or(0, |it| it.deliveries) as i64);
}

async fn claim(
    cx: &Context,
    stream: &mut Edit<'_>,
    (group, consumer): (&[u8], &[u8]),
    id: EntryId,
) {
    let before = stream.pending(group, id);
    put_claimed(cx, id, &stream.entry(id).unwrap_or_default(), before).await;
    let deliveries = add_delivery(cx, before.map_or(0, |it| it.deliveries));
    cx.build(2 * (group.len() + consumer.len()));
    stream.set_pending(group, id, Pending { delivered_ms: cx.now_ms, deliveries, consumer });
    cx.step(4 * (group.len() + consumer.len())).await;
}

/// How many of these entries there is memory to deliver. The consumer gets the others with its next
/// command, so it works through a backlog of any length.
fn fitting(
    cx: &Context,
    stream: &Collection,
    ranks: std::ops::Range<usize>,
    names_bytes: usize,
) -> usize {
    /// The id of an entry in the reply, and its two records while it is pending.
    const DELIVERY_BYTES: usize = 192;
    let (mut bytes, least) =
        (cx.mark() + cx.built_bytes.get(), usize::from(cx.mark() == 0).min(ranks.len()));
    let fits = |(_, fields): &Pair<'_>| {
        bytes += DELIVERY_BYTES + 2 * names_bytes + fields.len();
        bytes <= cx.fitting_bytes.get()
    };
    // As a read, the command only finds out whether there is an entry.
    if cx.is_read { ranks.len() } else { stream.iter(ranks).take_while(fits).count().max(least) }
}

/// Entries that no client was sent come before new ones (`kv/queues/deliveries/entries.rs`). Returns
/// whether there were any.
async fn deliver_returned(
    cx: &Context,
    key: &[u8],
    stream: &mut Edit<'_>,
    options: &Options<'_>,
) -> bool {
    let (group, consumer) = options.names.unwrap_or_default();
    if cx.agreed_level < DELIVERIES || consumer == RETURNED_CONSUMER {
        return false;
    }
    let list = PendingList::of_consumer(group, RETURNED_CONSUMER);
    let (mut mark, mut found) = (0, 0);
    while found < count_or_all(options.count)
        && (found == 0 || cx.mark() < cx.fitting_bytes.get())
        && let Some(id) = stream.next_pending(&list, EntryId::MIN)
    {
        stream.remove_returned(group, id);
        cx.step(4 * (group.len() + consumer.len())).await;
        // After `XGROUP SETID`, the group may come to the entry by itself.
        let is_passed = stream.group(group).is_some_and(|it| id <= it.last_delivered);
        let Some(fields) = stream.entry(id).filter(|_| is_passed) else { continue };
        if found == 0 {
            put_key(cx, key);
            mark = cx.mark();
        }
        found += 1;
        if options.idle_ms_min.is_some() {
            put_claimed(cx, id, &fields, None).await;
        } else {
            put_entry(cx, id, Some(&fields)).await;
        }
        if !options.needs_no_ack {
            cx.build(2 * (group.len() + consumer.len()));
            stream.set_pending(
                group,
                id,
                Pending { delivered_ms: cx.now_ms, deliveries: 1, consumer },
            );
            stream.set_consumer(
                group,
                consumer,
                Consumer { seen_ms: cx.now_ms, active_ms: cx.now_ms },
            );
        }
    }
    if found > 0 {
        cx.insert_at(mark, &|| cx.array(found));
    }
    found > 0
}

/// Returns whether there were entries to claim, or new ones.
async fn deliver(
    cx: &Context,
    (key, stream): (&[u8], &mut Edit<'_>),
    (name, consumer): (&[u8], &[u8]),
    &Options { count, needs_no_ack, idle_ms_min, .. }: &Options<'_>,
) -> bool {
    let Some(Group { last_delivered: mut id, mut entries_read }) = stream.group(name) else {
        return false;
    };
    let after = |stream: &Collection, id: EntryId| {
        id.next().map_or(0..0, |first| stream.entries_between(first, EntryId::MAX))
    };
    let idle = match idle_ms_min {
        Some(ms) => longest_idle(cx, (stream, name), ms, count_or_all(count)).await,
        None => BTreeSet::new(),
    };
    let ranks = after(stream, id);
    let count = (count_or_all(count) - idle.len()).min(ranks.len());
    let count = fitting(cx, stream, ranks.start..ranks.start + count, name.len() + consumer.len());
    if idle.len() + count == 0 {
        return false;
    }
    put_key(cx, key);
    cx.array(idle.len() + count);
    for (_, id) in &idle {
        claim(cx, stream, (name, consumer), *id).await;
    }
    for _ in 0..count {
        let (entry, fields) = stream.at(after(stream, id).start).unwrap_or_default();
        let before = std::mem::replace(&mut id, EntryId::of_key(&entry));
        if idle_ms_min.is_some() {
            put_claimed(cx, id, &fields, None).await;
        } else {
            put_entry(cx, id, Some(&fields)).await;
        }
        entries_read = match entries_read {
            Some(read) if before >= first_entry(stream) && !has_deletions_from(stream, before) => {
                Some(read.saturating_add(1))
            }
            _ => entries_up_to(stream, id),
        };
        if !needs_no_ack {
            cx.build(2 * (name.len() + consumer.len()));
            stream.set_pending(
                name,
                id,
                Pending { delivered_ms: cx.now_ms, deliveries: 1, consumer },
            );
        }
        cx.step(4 * (name.len() + consumer.len())).await;
    }
    stream.set_group(name, Group { last_delivered: id, entries_read });
    if !needs_no_ack || !idle.is_empty() {
        stream.set_consumer(name, consumer, Consumer { seen_ms: cx.now_ms, active_ms: cx.now_ms });
    }
    true
}

/// The consumer's pending entries. The stream is part of the reply even if there are none.
async fn redeliver(
    cx: &Context,
    (key, stream): (&[u8], &mut Edit<'_>),
    (group, consumer): (&[u8], &[u8]),
    after: EntryId,
    count: usize,
) -> bool {
    put_key(cx, key);
    let list = PendingList::of_consumer(group, consumer);
    let (mark, mut found, mut from) = (cx.mark(), 0, after.next());
    while found < count
        && (found == 0 || cx.mark() < cx.fitting_bytes.get())
        && let Some(id) = from.and_then(|from| stream.next_pending(&list, from))
    {
        put_entry(cx, id, stream.entry(id).as_deref()).await;
        if let Some(Pending { deliveries, .. }) = stream.entry(id).and(stream.pending(group, id)) {
            let deliveries = add_delivery(cx, deliveries);
            stream.set_pending(
                group,
                id,
                Pending { delivered_ms: cx.now_ms, deliveries, consumer },
            );
        }
        cx.step(4 * (group.len() + consumer.len())).await;
        (found, from) = (found + 1, id.next());
    }
    cx.insert_at(mark, &|| cx.array(found));
    true
}

/// The options of `XREAD` and `XREADGROUP` up to `STREAMS`, each with the place after it. It skips their
/// values as the command does, because a group or a consumer may be named "streams", and ACL rules must
/// see the real keys.
fn option_places<'a>(args: &'a [&'a [u8]]) -> impl Iterator<Item = (Keyword, usize)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let (option, next) = (Keyword::new(args.get(at)?), at + 1);
        at = match &*option {
            b"streams" => args.len(),
            b"group" => next + 2,
            b"count" | b"block" | b"claim" => next + 1,
            _ => next,
        };
        Some((option, next))
    })
}

fn stream_keys(args: &[&[u8]]) -> std::ops::Range<usize> {
    let streams = option_places(args).find(|(option, _)| **option == *b"streams");
    streams.map_or(0..0, |(_, first)| first..first + (args.len() - first) / 2)
}
