//! `XGROUP`, and what Redis infers about how far a group has read.

use super::prelude::*;
use super::stream_ids::{any_id, strict_id};
use crate::collections::{Consumer, EntryId, Group, PendingList};

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("xgroup|create", at_least(3), "write denyoom @write @stream @slow", &[key(0, Write)],
        run!(create))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("XGROUP CREATE key group id|$ [MKSTREAM] [ENTRIESREAD n]", "make a group"),
    command("xgroup|setid", at_least(3), "write @write @stream @slow", &[key(0, Write)], run!(set_id))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("XGROUP SETID key group id|$ [ENTRIESREAD n]", "set where a group goes on"),
    command("xgroup|destroy", exactly(2), "write @write @stream @slow", &[key(0, Write)], run!(destroy))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("XGROUP DESTROY key group", "remove a group"),
    command("xgroup|createconsumer", exactly(3), "write denyoom @write @stream @slow", &[key(0, Write)],
        run!(create_consumer))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("XGROUP CREATECONSUMER key group consumer", "make a consumer"),
    command("xgroup|delconsumer", exactly(3), "write @write @stream @slow", &[key(0, Write)],
        run!(delete_consumer))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("XGROUP DELCONSUMER key group consumer", "remove a consumer and its pending entries"),
];

const NEEDS_KEY: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE \
    you may want to use the MKSTREAM option to create an empty stream automatically.";

/// The longest name of a group or a consumer, in bytes. Every pending entry has both.
pub const GROUP_NAME_BYTES_MAX: usize = 4096;

pub fn check_names(names: &[&[u8]]) -> Result<(), String> {
    if names.iter().all(|name| name.len() <= GROUP_NAME_BYTES_MAX) {
        return Ok(());
    }
    Err(format!("ERR the name of a group or consumer has at most {GROUP_NAME_BYTES_MAX} bytes"))
}

/// The lowest id of all if the stream has no entries.
pub fn first_entry(stream: &Collection) -> EntryId {
    stream.entry_ranks().next().map_or(EntryId::MIN, |rank| stream.id_at(rank))
}

/// Whether `XDEL` may have removed an entry with this id or a later one.
pub fn has_deletions_from(stream: &Collection, id: EntryId) -> bool {
    let deleted = stream.top().highest_deleted;
    deleted != EntryId::MIN && id <= deleted && stream.cardinality() > 0
}

/// How many entries were ever added up to this id, if that can be known.
pub fn entries_up_to(stream: &Collection, id: EntryId) -> Option<u64> {
    let (top, first, len) = (stream.top(), first_entry(stream), stream.cardinality() as u64);
    if top.added == 0 || id == top.last || (len == 0 && id < top.last) {
        return Some(top.added);
    }
    let has_gaps = top.highest_deleted != EntryId::MIN && top.highest_deleted >= first;
    (id <= first && id < top.last && !has_gaps)
        .then(|| top.added.saturating_sub(len) + u64::from(id == first))
}

/// How many entries the group has still to read, if that can be known.
pub fn lag(stream: &Collection, group: Group) -> Option<i64> {
    let (top, first, len) = (stream.top(), first_entry(stream), stream.cardinality());
    let read = match group.entries_read {
        _ if top.added == 0 || len == 0 => return Some(0),
        _ if group.last_delivered < first && top.highest_deleted < first => {
            return Some(len as i64);
        }
        Some(read) if !has_deletions_from(stream, group.last_delivered) => read,
        _ => entries_up_to(stream, group.last_delivered)?,
    };
    Some(top.added.wrapping_sub(read) as i64)
}

/// Notes that the consumer has asked for something. Returns whether it is new.
pub fn see_consumer(cx: &Context, stream: &mut Edit<'_>, (group, name): (&[u8], &[u8])) -> bool {
    let known = stream.consumer(group, name);
    let active_ms = known.map_or(0, |consumer| consumer.active_ms);
    stream.set_consumer(group, name, Consumer { seen_ms: cx.now_ms, active_ms });
    stream.note_if(known.is_none(), "xgroup-createconsumer");
    known.is_none()
}

pub fn no_such_group(key: &[u8], group: &[u8]) -> String {
    let (key, group) = (start_of(key, SHOWN_BYTES_MAX), start_of(group, SHOWN_BYTES_MAX));
    format!("NOGROUP No such consumer group '{group}' for key name '{key}'")
}

pub fn wrong_subcommand(name: &str) -> String {
    let name = name.to_ascii_uppercase();
    let (command, subcommand) = name.split_once('|').unwrap_or_default();
    format!(
        "ERR unknown subcommand or wrong number of arguments for '{subcommand}'. Try {command} HELP."
    )
}

/// Whether `MKSTREAM` is given, and the value of `ENTRIESREAD`.
fn options(args: &mut Args<'_>, creates: bool) -> Result<(bool, Option<u64>), String> {
    let (mut makes_stream, mut entries_read) = (false, None);
    while let Some(option) = args.option() {
        match &*option {
            b"mkstream" if creates => makes_stream = true,
            b"entriesread" if !args.is_empty() => match args.integer()? {
                ..-1 => return Err("ERR value for ENTRIESREAD must be positive or -1".to_owned()),
                number => entries_read = u64::try_from(number).ok(),
            },
            _ => return Err(wrong_subcommand(args.name)),
        }
    }
    Ok((makes_stream, entries_read))
}

async fn with_group<'a>(cx: &'a Context, key: &'a [u8], group: &[u8]) -> Result<Edit<'a>, String> {
    match cx.edit_groups(key).await? {
        stream if stream.is_empty() => Err(NEEDS_KEY.to_owned()),
        stream if stream.group(group).is_none() => Err(no_such_group(key, group)),
        stream => Ok(stream),
    }
}

pub async fn create(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, name, id] = args.take()?;
    check_names(&[name])?;
    let (makes_stream, entries_read) = options(&mut args, true)?;
    let mut stream = cx.edit_groups(key).await?;
    if stream.is_empty() && !makes_stream {
        return Err(NEEDS_KEY.to_owned());
    }
    let top = stream.top();
    let last_delivered = if id == b"$" { top.last } else { strict_id(id)? };
    if stream.group(name).is_some() {
        return Err("BUSYGROUP Consumer Group name already exists".to_owned());
    }
    stream.set_top(top);
    let entries_read = entries_read.map(|read| read.min(top.added));
    stream.set_group(name, Group { last_delivered, entries_read });
    stream.note("xgroup-create");
    Ok(cx.ok())
}

pub async fn set_id(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, name, id] = args.take()?;
    let (_, entries_read) = options(&mut args, false)?;
    let mut stream = with_group(cx, key, name).await?;
    let last_delivered = if id == b"$" { stream.top().last } else { any_id(id, 0)? };
    let entries_read = entries_read.map(|read| read.min(stream.top().added));
    stream.set_group(name, Group { last_delivered, entries_read });
    stream.note("xgroup-setid");
    Ok(cx.ok())
}

pub async fn destroy(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, name] = args.take()?;
    let mut stream = cx.edit_groups(key).await?;
    if stream.is_empty() {
        return Err(NEEDS_KEY.to_owned());
    }
    let existed = stream.remove_group(name);
    for prefix in Collection::group_prefixes(name) {
        let ranks = stream.section(&prefix);
        stream.remove_ranks(ranks).await;
    }
    stream.note_if(existed, "xgroup-destroy");
    Ok(cx.flag(existed))
}

pub async fn create_consumer(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, group, name] = args.take()?;
    check_names(&[name])?;
    let mut stream = with_group(cx, key, group).await?;
    Ok(cx.flag(
        stream.consumer(group, name).is_none() && see_consumer(cx, &mut stream, (group, name)),
    ))
}

pub async fn delete_consumer(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, group, name] = args.take()?;
    let mut stream = with_group(cx, key, group).await?;
    let (list, mut pending, mut from) =
        (PendingList::of_consumer(group, name), 0, Some(EntryId::MIN));
    while let Some(id) = from.and_then(|from| stream.next_pending(&list, from)) {
        stream.remove_pending(group, id);
        (pending, from) = (pending + 1, id.next());
        cx.step(4 * (group.len() + name.len())).await;
    }
    let existed = stream.remove_consumer(group, name);
    stream.note_if(existed, "xgroup-delconsumer");
    Ok(cx.count(pending))
}
