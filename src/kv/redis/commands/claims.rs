//! Commands on the entries that a group has delivered and that nobody has acknowledged.

use super::groups::{check_names, see_consumer};
use super::prelude::*;
use super::stream_ids::*;
use crate::collections::{Consumer, EntryId, Group, Pending, PendingList};
use crate::parse_integer;
use crate::rules::BOUNDED_DELIVERY_COUNT;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("xack", at_least(3), "write fast @write @stream @fast", &[key(0, Write)], run!(xack))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("XACK key group id [id ...]", "acknowledge entries: how many were pending"),
    command("xnack", at_least(6), "write fast @write @stream @fast", &[key(0, Write)], run!(xnack))
        .writes(LEVEL_11, Growth::Bookkeeping, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("XNACK key group SILENT|FAIL|FATAL IDS n id [id ...] [RETRYCOUNT n] [FORCE]",
            "give pending entries back, for any consumer to claim: how many")
        .differs("`XREADGROUP` with `CLAIM` takes the returned entries in the order of their ids."),
    command("xpending", at_least(2), "readonly @read @stream @slow", &[key(0, Read)], run!(xpending))
        .reads(LEVEL_7)
        .returns(extent::pending)
        .doc("XPENDING key group [[IDLE ms] first last count [consumer]]",
            "the entries that are not acknowledged"),
    command("xclaim", at_least(5), "write fast @write @stream @fast", &[key(0, ReadWrite)], run!(xclaim))
        .writes(LEVEL_7, Growth::None, Undo::Always, NewExpiry::None)
        .doc("XCLAIM key group consumer idle-ms id [id ...] [IDLE ms] [TIME ms] [RETRYCOUNT n] \
              [FORCE] [JUSTID] [LASTID id]",
            "give pending entries to another consumer"),
    command("xautoclaim", at_least(5), "write fast @write @stream @fast", &[key(0, ReadWrite)],
        run!(xautoclaim))
        .writes(LEVEL_7, Growth::None, Undo::Always, NewExpiry::None)
        .doc("XAUTOCLAIM key group consumer idle-ms first [COUNT n] [JUSTID]",
            "the same for all that are idle"),
];

/// By default `XAUTOCLAIM` claims this many entries. It looks at ten times as many at most.
const AUTOCLAIM_COUNT: usize = 100;
const AUTOCLAIM_ATTEMPTS: usize = 10;

fn group_of(stream: &Collection, key: &[u8], name: &[u8]) -> Result<Group, String> {
    stream.group(name).ok_or_else(|| {
        let (key, name) = (start_of(key, SHOWN_BYTES_MAX), start_of(name, SHOWN_BYTES_MAX));
        format!("NOGROUP No such key '{key}' or consumer group '{name}'")
    })
}

fn idle_ms(cx: &Context, pending: &Pending<'_>) -> i64 {
    cx.now_ms.saturating_sub(pending.delivered_ms) as i64
}

fn number(text: &[u8], what: &str, command: &str) -> Result<i64, String> {
    parse_integer(text).ok_or_else(|| format!("ERR Invalid {what} argument for {command}"))
}

pub async fn xack(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, group] = args.take()?;
    let (mut stream, mut acknowledged) = (cx.edit_groups(key).await?, 0);
    if stream.group(group).is_none() {
        return Ok(cx.count(0));
    }
    for id in strict_ids(args.rest())? {
        acknowledged += usize::from(stream.remove_pending(group, id));
        cx.step(4 * group.len()).await;
    }
    Ok(cx.count(acknowledged))
}

/// The number of deliveries that `XNACK` with `FATAL` gives to an entry.
const DELIVERIES_MAX: u64 = i64::MAX as u64;

/// Below level 11, the number could pass its limit, and then showed as a negative one.
pub fn add_delivery(cx: &Context, deliveries: u64) -> u64 {
    let deliveries = deliveries.saturating_add(1);
    if cx.agreed_level >= BOUNDED_DELIVERY_COUNT {
        deliveries.min(DELIVERIES_MAX)
    } else {
        deliveries
    }
}

async fn xnack(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, group, mode] = args.take()?;
    let mut stream = cx.edit_groups(key).await?;
    group_of(&stream, key, group)?;
    let recount: fn(u64) -> u64 = match &*Keyword::new(mode) {
        b"silent" => |deliveries| deliveries.saturating_sub(1),
        b"fail" => |deliveries| deliveries,
        b"fatal" => |_| DELIVERIES_MAX,
        _ => return Err("ERR mode must be SILENT, FAIL, or FATAL".to_owned()),
    };
    let (mut ids, mut deliveries, mut is_forced) = (None, None, false);
    while let Some(word) = args.optional() {
        match &*Keyword::new(word) {
            b"force" => is_forced = true,
            b"ids" if !args.is_empty() => {
                let count = args.value()?;
                let count = integer_at_least(count, 1, "ERR numids must be a positive integer")?;
                ids = Some(args.several(count).ok_or("ERR number of IDs doesn't match numids")?);
            }
            b"retrycount" if !args.is_empty() => {
                let count = u64::try_from(args.integer()?);
                deliveries = Some(count.map_err(|_| "ERR Invalid RETRYCOUNT value, must be >= 0")?);
            }
            _ => {
                let word = start_of(word, SHOWN_BYTES_MAX);
                return Err(format!("ERR Unrecognized XNACK option '{word}'"));
            }
        }
    }
    let mut returned = 0;
    for id in strict_ids(ids.ok_or("ERR syntax error, expected IDS keyword")?)? {
        let before = stream.pending(group, id).map(|pending| pending.deliveries);
        if before.is_some() || is_forced && stream.has_entry(id) {
            stream.remove_pending(group, id);
            stream.set_unowned(group, id, deliveries.unwrap_or(recount(before.unwrap_or(0))));
            returned += 1;
        }
        stream.step(4 * group.len()).await;
    }
    Ok(cx.count(returned))
}

async fn put_summary(cx: &Context, stream: &Collection, group: &[u8]) -> Replied {
    let ranks = stream.pending_ranks(&PendingList::of_group(group));
    cx.array(4);
    cx.count(ranks.len());
    if ranks.is_empty() {
        cx.null();
        cx.null();
        return cx.null_array();
    }
    put_id(cx, stream.id_at(ranks.start));
    put_id(cx, stream.id_at(ranks.end - 1));
    let (mark, mut consumers) = (cx.mark(), 0);
    for (name, _) in stream.consumers(group).1 {
        let pending = stream.pending_ranks(&PendingList::of_consumer(group, name)).len();
        if pending > 0 {
            cx.array(2);
            cx.bulk(name);
            cx.bulk(pending.to_string().as_bytes());
            consumers += 1;
        }
        cx.step(4 * (group.len() + name.len())).await;
    }
    cx.insert_at(mark, &|| cx.array(consumers))
}

pub async fn xpending(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key, group], rest) = (args.take()?, args.rest());
    let (idle_ms_min, rest) = match rest {
        [] => {
            let stream = cx.read(key, Type::Stream).await?;
            group_of(&stream, key, group)?;
            return Ok(put_summary(cx, &stream, group).await);
        }
        _ if !(3..=6).contains(&rest.len()) => return Err(syntax_error()),
        [word, idle, rest @ ..] if word.eq_ignore_ascii_case(b"idle") => (integer(idle)?, rest),
        _ => (0, rest),
    };
    let [first, last, count, consumer @ ..] = rest else { return Err(syntax_error()) };
    let (count, first, last) = (integer(count)?.max(0) as usize, first_id(first)?, last_id(last)?);
    let stream = cx.read(key, Type::Stream).await?;
    group_of(&stream, key, group)?;
    let of_consumer = |name: &&[u8]| PendingList::of_consumer(group, name);
    let list = consumer.first().map_or_else(|| PendingList::of_group(group), of_consumer);
    let mut found = 0;
    for (key, _) in stream.iter(stream.pending_between(&list, first, last)) {
        if found == count {
            break;
        }
        let id = EntryId::of_key(&key);
        if let Some(pending) = stream.pending(group, id).filter(|it| idle_ms(cx, it) >= idle_ms_min)
        {
            cx.array(4);
            put_id(cx, id);
            cx.bulk(pending.consumer);
            let is_unowned = pending.consumer.is_empty() && stream.is_unowned(group, id);
            cx.integer(if is_unowned { -1 } else { idle_ms(cx, &pending) });
            cx.integer(pending.deliveries as i64);
            cx.add_work(pending.consumer.len() as u64);
            found += 1;
        }
        cx.step(key.len()).await;
    }
    Ok(cx.insert_at(0, &|| cx.array(found)))
}

/// How entries are claimed.
struct Claim<'a> {
    group: &'a [u8],
    consumer: &'a [u8],
    idle_ms_min: i64,
    delivered_ms: u64,
    deliveries: Option<u64>,
    /// An entry that is not pending is claimed, too.
    is_forced: bool,
    /// The reply has only ids, and the claim does not count as a delivery.
    is_just_id: bool,
}

impl<'a> Claim<'a> {
    fn new(cx: &Context, (group, consumer): (&'a [u8], &'a [u8]), idle_ms_min: i64) -> Self {
        let (delivered_ms, deliveries) = (cx.now_ms, None);
        Claim {
            group,
            consumer,
            idle_ms_min,
            delivered_ms,
            deliveries,
            is_forced: false,
            is_just_id: false,
        }
    }

    /// Claims an entry that exists, and adds it to the reply. Returns whether it could be claimed.
    async fn take(&self, cx: &Context, stream: &mut Edit<'_>, id: EntryId) -> bool {
        let Claim { group, consumer, delivered_ms, .. } = *self;
        stream.step(4 * (group.len() + consumer.len())).await;
        let before = match stream.pending(group, id) {
            Some(pending) if idle_ms(cx, &pending) >= self.idle_ms_min => pending.deliveries,
            None if self.is_forced => 1,
            _ => return false,
        };
        let counted = if self.is_just_id { before } else { add_delivery(cx, before) };
        let deliveries = self.deliveries.unwrap_or(counted);
        cx.build(2 * (group.len() + consumer.len()));
        stream.set_pending(group, id, Pending { delivered_ms, deliveries, consumer });
        stream.set_consumer(group, consumer, Consumer { seen_ms: cx.now_ms, active_ms: cx.now_ms });
        if self.is_just_id {
            put_id(cx, id)
        } else {
            put_entry(cx, id, stream.entry(id).as_deref()).await
        };
        true
    }

    /// Reads the options of `XCLAIM`. Returns its `LASTID`.
    fn read_options(&mut self, cx: &Context, mut rest: &[&[u8]]) -> Result<EntryId, String> {
        let (now, mut time, mut last) = (cx.now_ms as i64, -1, EntryId::MIN);
        while let Some(word) = rest.split_off_first() {
            let option = Keyword::new(word);
            let has_value = matches!(&*option, b"idle" | b"time" | b"retrycount" | b"lastid");
            match (&*option, if has_value { rest.split_off_first() } else { None }) {
                (b"force", _) => self.is_forced = true,
                (b"justid", _) => self.is_just_id = true,
                (b"idle", Some(ms)) => {
                    time = now.saturating_sub(number(ms, "IDLE option", "XCLAIM")?)
                }
                (b"time", Some(ms)) => time = number(ms, "TIME option", "XCLAIM")?,
                (b"retrycount", Some(count)) => {
                    self.deliveries = number(count, "RETRYCOUNT option", "XCLAIM")?.try_into().ok();
                }
                (b"lastid", Some(id)) => last = strict_id(id)?,
                _ => {
                    let word = start_of(word, SHOWN_BYTES_MAX);
                    return Err(format!("ERR Unrecognized XCLAIM option '{word}'"));
                }
            }
        }
        self.delivered_ms = if (0..=now).contains(&time) { time as u64 } else { cx.now_ms };
        Ok(last)
    }
}

pub async fn xclaim(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key, name, consumer, idle], rest) = (args.take()?, args.rest());
    let mut stream = cx.edit_groups(key).await?;
    let group = group_of(&stream, key, name)?;
    check_names(&[consumer])?;
    let mut claim = Claim::new(cx, (name, consumer), number(idle, "min-idle-time", "XCLAIM")?);
    let ids: Vec<EntryId> = rest.iter().map_while(|id| strict_id(id).ok()).collect();
    let last_delivered = claim.read_options(cx, &rest[ids.len()..])?.max(group.last_delivered);
    stream.set_group(name, Group { last_delivered, ..group });
    see_consumer(cx, &mut stream, (name, consumer));
    let mut claimed = 0;
    for id in ids {
        if stream.has_entry(id) {
            claimed += usize::from(claim.take(cx, &mut stream, id).await);
        } else {
            stream.remove_pending(name, id);
            cx.step(4 * name.len()).await;
        }
    }
    Ok(cx.insert_at(0, &|| cx.array(claimed)))
}

pub async fn xautoclaim(cx: &Context, mut args: Args<'_>) -> Done {
    const WRONG_COUNT: &str = "ERR COUNT must be > 0";
    let [key, group, consumer, idle, first] = args.take()?;
    let mut claim = Claim::new(cx, (group, consumer), number(idle, "min-idle-time", "XAUTOCLAIM")?);
    let (mut from, mut count) = (Some(first_id(first)?), AUTOCLAIM_COUNT);
    while let Some(option) = args.option() {
        match &*option {
            b"count" => match integer_at_least(args.value()?, 1, WRONG_COUNT)? {
                number if number > i64::MAX as usize / 16 => return Err(WRONG_COUNT.to_owned()),
                number => count = number,
            },
            b"justid" => claim.is_just_id = true,
            _ => return Err(syntax_error()),
        }
    }
    let mut stream = cx.edit_groups(key).await?;
    group_of(&stream, key, group)?;
    check_names(&[consumer])?;
    see_consumer(cx, &mut stream, (group, consumer));
    let (list, mut claimed, mut deleted) = (PendingList::of_group(group), 0, Vec::new());
    for _ in 0..count * AUTOCLAIM_ATTEMPTS {
        let next = from.and_then(|from| stream.next_pending(&list, from));
        let Some(id) = next.filter(|_| claimed + deleted.len() < count) else { break };
        if stream.has_entry(id) {
            claimed += usize::from(claim.take(cx, &mut stream, id).await);
        } else {
            stream.remove_pending(group, id);
            deleted.push(id);
            cx.step(4 * group.len()).await;
        }
        from = id.next();
    }
    let next = from.and_then(|from| stream.next_pending(&list, from));
    cx.insert_at(0, &|| {
        cx.array(3);
        put_id(cx, next.unwrap_or(EntryId::MIN));
        cx.array(claimed)
    });
    cx.array(deleted.len());
    for id in deleted {
        put_id(cx, id);
        cx.step(0).await;
    }
    Ok(Replied)
}
