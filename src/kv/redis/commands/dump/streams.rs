//! A stream in a payload: its nodes, what it remembers of removed entries, and its consumer groups.
//!
//! A node is an id and a listpack. That begins with the numbers of its live and deleted entries, with
//! field names that entries may share, and with a 0. Each entry then has its flags, the distance of its
//! id from the node's, its fields and values, and the number of all these.

use super::input::{BAD_FORMAT, Input, Packed, Packing, Parsed, TOO_LONG};
use super::output::{Listpack, Output};
use super::{STREAM_1, STREAM_3, STREAM_5, build};
use crate::collections::{Consumer, EntryId, Group, Pending, PendingList, Top};
use crate::parse_integer;
use crate::redis::commands::groups::GROUP_NAME_BYTES_MAX;
use crate::redis::commands::groups::{entries_up_to, first_entry};
use crate::redis::commands::prelude::*;
use crate::redis::commands::streams::NODE_ENTRIES;
use crate::rules::RESTORED_UNOWNED_ENTRIES;
use raftkv_util::resp::{put_array, put_bulk};

const IS_DELETED: u64 = 1;
const SHARES_FIELDS: u64 = 2;
/// A node takes no further entry once it has so many bytes.
const NODE_BYTES: usize = 4096;
/// Stands for an unknown count, or for a time that has never been.
const NONE: u64 = u64::MAX;
/// The end of the newest type: Redis's two default limits for idempotent producers, and three counts.
const NO_PRODUCERS: [u64; 5] = [100, 100, 0, 0, 0];

/// The words of a stored entry, which is an array of RESP.
fn words(entry: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    fn line<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
        let end = rest.iter().position(|byte| *byte == b'\n')?;
        rest.split_off(..=end)?.trim_ascii_end().get(1..)
    }
    let mut rest = entry;
    line(&mut rest);
    std::iter::from_fn(move || {
        let length = u32::try_from(parse_integer(line(&mut rest)?)?).ok()? as usize;
        rest.split_off(..length.checked_add(2)?)?.get(..length)
    })
}

fn put_id(out: &mut Output<'_>, id: EntryId) {
    out.length(id.ms()).length(id.0 as u64);
}

fn put_entry<'a>(node: &mut Listpack<'a>, (id, first): (EntryId, EntryId), entry: &'a [u8]) {
    let pairs = words(entry).count() / 2;
    node.number(0);
    node.number(id.ms().wrapping_sub(first.ms()));
    node.number((id.0 as u64).wrapping_sub(first.0 as u64));
    node.number(pairs as u64);
    words(entry).take(2 * pairs).for_each(|word| node.string(word));
    node.number(4 + 2 * pairs as u64);
}

/// Returns the version of the format that a payload of this type needs at most.
pub async fn dump(cx: &Context, out: &mut Output<'_>, stream: &Collection, kind: u8) -> u16 {
    out.kind(kind);
    let ranks = stream.entry_ranks();
    // The number of nodes comes before them, so a first pass finds their sizes.
    let (mut sizes, mut bytes) = (Vec::<u8>::new(), 0);
    for (_, entry) in stream.iter(ranks.clone()) {
        match sizes.last_mut() {
            Some(size) if usize::from(*size) < NODE_ENTRIES && bytes < NODE_BYTES => *size += 1,
            _ => {
                sizes.push(1);
                bytes = 0;
            }
        }
        bytes += entry.len();
        cx.step(0).await;
    }
    out.length(sizes.len() as u64);
    let mut rank = ranks.start;
    for size in sizes.into_iter().map(usize::from) {
        let entries = Vec::from_iter(stream.iter(rank..rank + size));
        let (first, mut node) = (stream.id_at(rank), Listpack::default());
        [size as u64, 0, 0, 0].into_iter().for_each(|number| node.number(number));
        for (key, entry) in &entries {
            put_entry(&mut node, (EntryId::of_key(key), first), entry);
        }
        out.string(&first.0.to_be_bytes()).listpack(&node).await;
        cx.step(16 * node.len()).await;
        rank += size;
    }
    let (top, (count, groups)) = (stream.top(), stream.groups());
    out.length(ranks.len() as u64);
    [top.last, first_entry(stream), top.highest_deleted].into_iter().for_each(|id| put_id(out, id));
    out.length(top.added).length(count as u64);
    for (name, group) in groups {
        put_id(out.string(name), group.last_delivered);
        dump_group(cx, out.length(group.entries_read.unwrap_or(NONE)), stream, name, kind).await;
        if kind == STREAM_5 {
            dump_unowned(cx, out, stream, name).await;
        }
    }
    if kind <= STREAM_3 {
        return 11;
    }
    for number in NO_PRODUCERS {
        out.length(number);
    }
    14
}

async fn dump_unowned(cx: &Context, out: &mut Output<'_>, stream: &Collection, group: &[u8]) {
    let mut ids = Vec::new();
    for (key, _) in stream.iter(stream.pending_ranks(&PendingList::of_group(group))) {
        ids.extend(Some(EntryId::of_key(&key)).filter(|id| stream.is_unowned(group, *id)));
        cx.step(4 * key.len()).await;
    }
    out.length(ids.len() as u64);
    for id in ids {
        out.bytes(&id.0.to_be_bytes());
        cx.step(0).await;
    }
}

async fn dump_group(
    cx: &Context,
    out: &mut Output<'_>,
    stream: &Collection,
    group: &[u8],
    kind: u8,
) {
    let ranks = stream.pending_ranks(&PendingList::of_group(group));
    out.length(ranks.len() as u64);
    for (key, _) in stream.iter(ranks) {
        let id = EntryId::of_key(&key);
        let pending = stream.pending(group, id).map(|it| (it.delivered_ms, it.deliveries));
        let (delivered_ms, deliveries) = pending.unwrap_or_default();
        out.bytes(&id.0.to_be_bytes()).bytes(&delivered_ms.to_le_bytes()).length(deliveries);
        cx.step(4 * key.len()).await;
    }
    let (count, consumers) = stream.consumers(group);
    out.length(count as u64);
    for (name, Consumer { seen_ms, active_ms }) in consumers {
        let active_ms = if active_ms == 0 { NONE } else { active_ms };
        let ranks = stream.pending_ranks(&PendingList::of_consumer(group, name));
        out.string(name).bytes(&seen_ms.to_le_bytes());
        if kind >= STREAM_3 {
            out.bytes(&active_ms.to_le_bytes());
        }
        out.length(ranks.len() as u64);
        for (key, _) in stream.iter(ranks) {
            out.bytes(&EntryId::of_key(&key).0.to_be_bytes());
            cx.step(0).await;
        }
        cx.step(4 * (group.len() + name.len())).await;
    }
    cx.step(4 * group.len()).await;
}

fn read_id(input: &mut Input<'_>) -> Parsed<EntryId> {
    Ok(EntryId::new(input.length()?, input.length()?))
}

/// A negative time counts as 0.
fn read_time(input: &mut Input<'_>) -> Parsed<u64> {
    Ok(i64::from_le_bytes(input.array()?).max(0) as u64)
}

pub async fn restore(
    cx: &Context,
    input: &mut Input<'_>,
    kind: u8,
    stream: &mut Collection,
) -> Parsed<()> {
    let mut newest = EntryId::MIN;
    for _ in 0..input.length()? {
        let first = input.element()?.try_into().map_err(|_| BAD_FORMAT)?;
        let (first, node) = (EntryId(u128::from_be_bytes(first)), input.packed(Packing::Listpack)?);
        read_node(cx, (first, node), stream, &mut newest).await?;
    }
    let (length, last) = (input.length()?, read_id(input)?);
    let mut top = Top { last, highest_deleted: EntryId::MIN, added: length };
    if kind != STREAM_1 {
        read_id(input)?;
        (top.highest_deleted, top.added) = (read_id(input)?, input.length()?);
    }
    if length != stream.len() as u64 || last < newest || top.added > i64::MAX as u64 {
        return Err(BAD_FORMAT);
    }
    stream.set_top(top);
    for _ in 0..input.length()? {
        let (name, last_delivered) = (input.element()?, read_id(input)?);
        let entries_read = match kind {
            STREAM_1 => entries_up_to(stream, last_delivered),
            _ => Some(input.length()?).filter(|read| *read <= i64::MAX as u64),
        };
        if name.len() > GROUP_NAME_BYTES_MAX || stream.group(&name).is_some() {
            return Err(BAD_FORMAT);
        }
        build(cx, name.len())?;
        stream.set_group(&name, Group { last_delivered, entries_read });
        let mut unowned = cx.begin_map();
        read_group(cx, input, (kind, &name), stream, &mut unowned).await?;
        cx.step(0).await;
    }
    Ok(())
}

async fn read_node(
    cx: &Context,
    (first, mut node): (EntryId, Packed),
    stream: &mut Collection,
    newest: &mut EntryId,
) -> Parsed<()> {
    let (_live, _deleted, mut shared) = (node.number()?, node.number()?, Vec::new());
    for _ in 0..node.number()? {
        let field = node.element()?;
        build(cx, field.len())?;
        shared.push(field);
        cx.step(0).await;
    }
    node.number()?;
    while !node.is_at_end() {
        let (flags, ms, sequence) = (node.number()?, node.number()?, node.number()?);
        let id = EntryId::new(first.ms().wrapping_add(ms), (first.0 as u64).wrapping_add(sequence));
        let shares = flags & SHARES_FIELDS != 0;
        let pairs = if shares { shared.len() as u32 } else { node.number()? as u32 } as usize;
        let mut entry = Vec::new();
        put_array(&mut entry, pairs.saturating_mul(2));
        for at in 0..pairs {
            let before = entry.len();
            match shared.get(at).filter(|_| shares) {
                Some(field) => put_bulk(&mut entry, field),
                None => put_bulk(&mut entry, &node.element()?),
            }
            put_bulk(&mut entry, &node.element()?);
            // No `XADD` could make a longer one.
            if entry.len() > 2 * cx.value_bytes_max + NODE_BYTES {
                return Err(TOO_LONG);
            }
            build(cx, entry.len() - before)?;
            cx.step(0).await;
        }
        node.number()?;
        if pairs == 0 || (flags & IS_DELETED == 0 && id <= *newest) {
            return Err(BAD_FORMAT);
        } else if flags & IS_DELETED == 0 {
            stream.add_entry(id, &entry);
            *newest = id;
        }
    }
    cx.step(0).await;
    Ok(())
}

/// The pending entries come before the consumers that own them, and wait in `unowned` meanwhile.
async fn read_group(
    cx: &Context,
    input: &mut Input<'_>,
    (kind, group): (u8, &[u8]),
    stream: &mut Collection,
    unowned: &mut Collection,
) -> Parsed<()> {
    for _ in 0..input.length()? {
        let id: [u8; 16] = input.array()?;
        let numbers = [read_time(input)?, input.length()?.min(i64::MAX as u64)];
        if !unowned.put(&id, numbers.map(u64::to_le_bytes).as_flattened()) {
            return Err(BAD_FORMAT);
        }
        cx.step(0).await;
    }
    for _ in 0..input.length()? {
        let (name, seen_ms) = (input.element()?, read_time(input)?);
        let active_ms = if kind >= STREAM_3 { read_time(input)? } else { seen_ms };
        if name.len() > GROUP_NAME_BYTES_MAX || stream.consumer(group, &name).is_some() {
            return Err(BAD_FORMAT);
        }
        build(cx, group.len() + name.len())?;
        stream.set_consumer(group, &name, Consumer { seen_ms, active_ms });
        for _ in 0..input.length()? {
            let (id, delivered_ms, deliveries) = take_listed(cx, input, unowned)?;
            build(cx, 2 * (group.len() + name.len()))?;
            stream.set_pending(group, id, Pending { delivered_ms, deliveries, consumer: &name });
            cx.search(0).await;
        }
        cx.step(0).await;
    }
    // The newest type lists the entries that were given back with `XNACK`, which have no owner.
    for _ in 0..if kind == STREAM_5 { input.length()? } else { 0 } {
        if cx.agreed_level < RESTORED_UNOWNED_ENTRIES {
            return Err(BAD_FORMAT);
        }
        let (id, _, deliveries) = take_listed(cx, input, unowned)?;
        build(cx, group.len())?;
        stream.set_unowned(group, id, deliveries);
        cx.search(0).await;
    }
    if unowned.is_empty() { Ok(()) } else { Err(BAD_FORMAT) }
}

/// Reads the id of a pending entry. Returns it with the time and the number of its deliveries.
fn take_listed(
    cx: &Context,
    input: &mut Input<'_>,
    unowned: &mut Collection,
) -> Parsed<(EntryId, u64, u64)> {
    let id: [u8; 16] = input.array()?;
    let listed = unowned.get(&id).ok_or(BAD_FORMAT)?;
    let numbers = &mut Input::new(cx, &listed);
    let (delivered_ms, deliveries) = (read_time(numbers)?, read_time(numbers)?);
    unowned.delete(&id);
    Ok((EntryId(u128::from_be_bytes(id)), delivered_ms, deliveries))
}
