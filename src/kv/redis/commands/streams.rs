//! Commands that add and remove the entries of a stream.

use super::keys;
use super::prelude::*;
use super::references::{Groups, Policy};
use super::stream_ids::{put_id, split_id, strict_id, strict_ids};
use crate::collections::{EntryId, Top};
use crate::rules::TRIMS_BY_NODE_BYTES;
use raftkv_util::resp::{put_array, put_bulk};
use std::ops::Range;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("xadd", at_least(4), "write denyoom fast @write @stream @fast", &[key(0, Write)],
        plain!(xadd_without_options).or(run!(xadd)))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .needs_level_if(LEVEL_8, has_policy)
        .returns(extent::nothing)
        .supplies(|args| waiting::to_key(args.first(), Type::Stream, 1))
        .doc("XADD key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [MAXLEN|MINID [=|~] threshold [LIMIT n]] \
              *|id field value [field value ...]",
            "add an entry: its id")
        .differs("It lacks `IDMP` and `IDMPAUTO`."),
    command("xtrim", at_least(3), "write @write @stream @slow", &[key(0, Write)], run!(xtrim))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .needs_level_if(LEVEL_8, has_policy)
        .returns(extent::nothing)
        .doc("XTRIM key MAXLEN|MINID [=|~] threshold [LIMIT n] [KEEPREF|DELREF|ACKED]",
            "remove the oldest entries: how many")
        .differs("`~` removes whole blocks of up to 100 entries or about 4 KiB. With `DELREF` or \
            `ACKED` it is exact, as in Redis 8.6."),
    command("xdel", at_least(2), "write fast @write @stream @fast", &[key(0, Write)], run!(xdel))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("XDEL key id [id ...]", "remove entries: how many there were"),
    command("xsetid", at_least(2), "write denyoom fast @write @stream @fast", &[key(0, Write)],
        run!(xsetid))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("XSETID key id [ENTRIESADDED n] [MAXDELETEDID id]", "set the last id of a stream"),
    command("xlen", exactly(1), "readonly fast short_reply @read @stream @fast", &[key(0, Metadata)],
        plain!(keys::cardinality, Type::Stream))
        .reads(LEVEL_7)
        .doc("XLEN key", "how many entries there are"),
];

/// With `~`, Redis removes only whole nodes of this many entries, and by default a hundred of them.
pub const NODE_ENTRIES: usize = 100;
/// A node also ends before the entry that would make it longer than this.
const NODE_BYTES: usize = 4096;
/// An entry with one field is about this much longer here than in a node of Redis.
const FRAMING_BYTES: usize = 7;
const TRIMMED_MAX: usize = 100 * NODE_ENTRIES;

const ID_TOO_SMALL: &str =
    "ERR The ID specified in XADD is equal or smaller than the target stream top item";

#[derive(Clone, Copy)]
enum Threshold {
    Length(usize),
    Id(EntryId),
}

#[derive(Default)]
struct Options {
    threshold: Option<Threshold>,
    is_approximate: bool,
    /// 0: no limit.
    limit: Option<usize>,
    needs_stream: bool,
    policy: Option<Policy>,
}

/// The id in `XADD`.
#[derive(Clone, Copy, PartialEq)]
enum NewId {
    Any,
    InMillisecond(u64),
    Exactly(EntryId),
}

/// How many entries before this one of the stream's are in the same hundred of all that were ever added.
fn place_in_node(stream: &Collection, entry: usize) -> usize {
    let gone = (stream.top().added as usize).saturating_sub(stream.entry_ranks().len());
    (gone % NODE_ENTRIES + entry) % NODE_ENTRIES
}

/// The entries in the range that would begin a node, given that its first one does. The oldest entry is
/// number 0. Streams have no nodes here, so this follows from the entries alone.
pub fn node_starts(stream: &Collection, entries: Range<usize>) -> impl Iterator<Item = usize> {
    let (first, start) = (stream.entry_ranks().start, entries.start);
    let (place, mut node_bytes) = (place_in_node(stream, start), 0);
    let found = stream.value_lengths(first + start..first + entries.end).enumerate();
    found.filter_map(move |(passed, length)| {
        let bytes = length.saturating_sub(FRAMING_BYTES);
        let is_start = passed == 0
            || (place + passed).is_multiple_of(NODE_ENTRIES)
            || node_bytes + bytes > NODE_BYTES;
        node_bytes = if is_start { bytes } else { node_bytes + bytes };
        is_start.then_some(start + passed)
    })
}

/// How many of the oldest `count` entries are in whole nodes. The stream has more entries than that.
fn in_whole_nodes(cx: &Context, stream: &Collection, count: usize) -> usize {
    if count == 0 {
        return 0;
    }
    let by_number = count.saturating_sub(place_in_node(stream, count));
    let longest = usize::from(stream.extremes().value_bytes).saturating_sub(FRAMING_BYTES);
    let is_one_node = by_number == count || (count - by_number + 1) * longest <= NODE_BYTES;
    if cx.agreed_level < TRIMS_BY_NODE_BYTES || is_one_node {
        return by_number;
    }
    node_starts(stream, by_number..count + 1).last().unwrap_or(by_number)
}

fn not_negative(text: &[u8], name: &str) -> Result<usize, String> {
    usize::try_from(integer(text)?).map_err(|_| format!("ERR The {name} argument must be >= 0."))
}

/// Whether the options of `XADD` or `XTRIM` name a [`Policy`]. A field or a value with such a name does
/// not count, so that older nodes can still execute the command.
fn has_policy(args: &[&[u8]]) -> bool {
    let mut rest = Args::new("", args.get(1..).unwrap_or_default());
    while let Some(option) = rest.option() {
        match &*option {
            b"nomkstream" => {}
            b"maxlen" | b"minid" | b"limit" => {
                if matches!(rest.optional(), Some(b"~" | b"=")) {
                    rest.optional();
                }
            }
            other => return Policy::of_option(other).is_some(),
        }
    }
    false
}

impl Options {
    /// Reads one option. Returns false if the word is none.
    fn read(&mut self, cx: &Context, word: &[u8], args: &mut Args<'_>) -> Result<bool, String> {
        match &*Keyword::new(word) {
            name @ (b"maxlen" | b"minid") if !args.is_empty() => {
                if self.threshold.is_some() {
                    let what = "MAXLEN and MINID options at the same time are not compatible";
                    return Err(format!("ERR syntax error, {what}"));
                }
                let mut value = args.value()?;
                if matches!(value, b"~" | b"=") && !args.is_empty() {
                    (self.is_approximate, value) = (value == b"~", args.value()?);
                }
                self.threshold = Some(match name {
                    b"maxlen" => Threshold::Length(not_negative(value, "MAXLEN")?),
                    _ => Threshold::Id(strict_id(value)?),
                });
            }
            b"limit" if !args.is_empty() => {
                self.limit = Some(not_negative(args.value()?, "LIMIT")?)
            }
            b"nomkstream" if args.name == "xadd" => self.needs_stream = true,
            option if cx.level >= LEVEL_8 && self.policy.is_none() => {
                self.policy = Policy::of_option(option);
                return Ok(self.policy.is_some());
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn check(&self, needs_threshold: bool) -> Result<(), String> {
        let what = match (self.threshold, self.limit) {
            (None, Some(1..)) => "LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if needs_threshold => "XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_approximate => {
                "LIMIT cannot be used without the special ~ option"
            }
            _ => return Ok(()),
        };
        Err(format!("ERR syntax error, {what}"))
    }

    /// The most entries that it removes.
    fn limit(&self) -> usize {
        match self.limit {
            None if self.is_approximate => TRIMMED_MAX,
            None | Some(0) => usize::MAX,
            Some(limit) => limit,
        }
    }

    /// It passes over the entries that are pending, and removes later ones in their place.
    async fn trim_acknowledged(&self, cx: &Context, stream: &mut Edit<'_>, to: Threshold) -> usize {
        let (groups, mut rank) = (Groups::of(cx, stream).await, stream.entry_ranks().start);
        let mut count = 0;
        while count < self.limit() && rank < stream.len() {
            let id = stream.id_at(rank);
            let is_reached = match to {
                Threshold::Length(length) => stream.cardinality() <= length,
                Threshold::Id(lowest) => id >= lowest,
            };
            if is_reached || id > groups.delivered {
                break;
            } else if groups.need(cx, stream, id).await {
                rank += 1;
            } else {
                stream.remove_ranks(rank..rank + 1).await;
                count += 1;
            }
        }
        stream.note_if(count > 0, "xtrim");
        count
    }

    /// Returns how many entries it has removed.
    async fn trim(&self, cx: &Context, stream: &mut Edit<'_>) -> usize {
        let Some(threshold) = self.threshold else { return 0 };
        if self.policy == Some(Policy::OnlyAcknowledged) {
            return self.trim_acknowledged(cx, stream, threshold).await;
        }
        let all = stream.entry_ranks();
        let mut count = match threshold {
            Threshold::Length(length) => all.len().saturating_sub(length),
            Threshold::Id(id) => {
                all.len() - stream.entries_between(id, EntryId::MAX).len().min(all.len())
            }
        };
        if self.is_approximate {
            count = count.min(self.limit());
            // Neither the first node nor the last one need be full.
            if count < all.len() && self.policy != Some(Policy::DeleteReferences) {
                count = in_whole_nodes(cx, stream, count);
            }
        }
        let mut first = all.start;
        if self.policy == Some(Policy::DeleteReferences) && count > 0 {
            Groups::of(cx, stream).await.forget_all(cx, stream, first..first + count).await;
            first = stream.entry_ranks().start;
        }
        stream.remove_ranks(first..stream.len().min(first + count)).await;
        stream.note_if(count > 0, "xtrim");
        count
    }
}

fn new_id(text: &[u8]) -> Result<NewId, String> {
    if text == b"*" {
        return Ok(NewId::Any);
    }
    Ok(match split_id(text)? {
        (ms, Some("*")) => NewId::InMillisecond(ms),
        _ => NewId::Exactly(strict_id(text)?),
    })
}

pub async fn xadd(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let (mut options, mut wanted) = (Options::default(), NewId::Any);
    while let Some(word) = args.optional() {
        if !options.read(cx, word, &mut args)? {
            wanted = new_id(word)?;
            break;
        }
    }
    options.check(false)?;
    let words @ [_, ..] = args.pairs()? else { return Err(wrong_number(args.name)) };
    if wanted == NewId::Exactly(EntryId::MIN) {
        return Err("ERR The ID specified in XADD must be greater than 0-0".to_owned());
    }
    let mut stream = cx.edit(key, Type::Stream).await?;
    if stream.is_empty() && options.needs_stream {
        return Ok(cx.null());
    }
    let id = add_entry(cx, stream.uncounted(), wanted, words)?;
    stream.note("xadd");
    cx.pause().await;
    options.trim(cx, &mut stream).await;
    Ok(put_id(cx, id))
}

fn xadd_without_options(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>) -> PlainDone {
    let [key, b"*", words @ ..] = args.rest() else { return Err(Stop::IsLong) };
    let ([_, ..], []) = words.as_chunks::<2>() else { return Err(wrong_number(args.name).into()) };
    keys.edit(key, Type::Stream, &mut |stream| {
        put_id(cx, add_entry(cx, stream, NewId::Any, words)?);
        Ok(ShortEdit { members: 1, event: "xadd" })
    })
}

fn add_entry(
    cx: &PlainContext,
    stream: &mut Collection,
    wanted: NewId,
    words: &[&[u8]],
) -> Result<EntryId, &'static str> {
    let (id, fields, top) =
        (next_id(stream, wanted, cx.now_ms)?, encode_fields(words), stream.top());
    stream.set_top(Top { last: id, added: top.added.saturating_add(1), ..top });
    stream.add_entry(id, &fields);
    cx.count_searched_edits(2);
    cx.count_element(fields.len());
    Ok(id)
}

fn next_id(stream: &Collection, wanted: NewId, now_ms: u64) -> Result<EntryId, &'static str> {
    let exhausted = "ERR The stream has exhausted the last possible ID, unable to add more items";
    let lowest = stream.top().last.next().ok_or(exhausted)?;
    let id = match wanted {
        NewId::Any => Some(lowest.max(EntryId::new(now_ms, 0))),
        NewId::InMillisecond(ms) => {
            Some(lowest.max(EntryId::new(ms, 0))).filter(|id| id.ms() == ms)
        }
        NewId::Exactly(id) => Some(id).filter(|id| *id >= lowest),
    };
    id.ok_or(ID_TOO_SMALL)
}

fn encode_fields(words: &[&[u8]]) -> Vec<u8> {
    let mut fields = Vec::with_capacity(words.iter().map(|word| word.len() + 48).sum());
    put_array(&mut fields, words.len());
    words.iter().for_each(|word| put_bulk(&mut fields, word));
    fields
}

pub async fn xtrim(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let mut options = Options::default();
    while let Some(word) = args.optional() {
        options.read(cx, word, &mut args)?.then_some(()).ok_or_else(syntax_error)?;
    }
    options.check(true)?;
    Ok(cx.count(options.trim(cx, &mut cx.edit(key, Type::Stream).await?).await))
}

pub async fn xdel(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let mut stream = cx.edit(key, Type::Stream).await?;
    if stream.is_empty() {
        return Ok(cx.count(0));
    }
    let ids = strict_ids(args.rest())?;
    Ok(cx.count(remove_entries(cx, &mut stream, ids).await))
}

/// Returns how many of them there were.
pub async fn remove_entries(
    cx: &Context,
    stream: &mut Edit<'_>,
    ids: impl IntoIterator<Item = EntryId>,
) -> usize {
    let (mut top, mut removed) = (stream.top(), 0);
    for id in ids {
        cx.step(stream.entry(id).map_or(0, |fields| fields.len())).await;
        if stream.remove_entry(id) {
            top.highest_deleted = top.highest_deleted.max(id);
            removed += 1;
        }
    }
    if removed > 0 {
        stream.set_top(top);
        stream.note("xdel");
    }
    removed
}

pub async fn xsetid(cx: &Context, mut args: Args<'_>) -> Done {
    let too_small =
        |than: &str| Err(format!("ERR The ID specified in XSETID is smaller than {than}"));
    let [key, last] = args.take()?;
    let (last, mut added, mut highest_deleted) = (strict_id(last)?, None, EntryId::MIN);
    while let Some(option) = args.option() {
        match &*option {
            b"entriesadded" => {
                let number = u64::try_from(args.integer()?);
                added = Some(number.map_err(|_| "ERR entries_added must be positive")?);
            }
            b"maxdeletedid" => match strict_id(args.value()?)? {
                id if last < id => return too_small("the provided max_deleted_entry_id"),
                id => highest_deleted = id,
            },
            _ => return Err(syntax_error()),
        }
    }
    let mut stream = cx.edit_groups(key).await?;
    let (top, entries) = (stream.top(), stream.entry_ranks());
    if stream.is_empty() {
        return Err("ERR no such key".to_owned());
    } else if last < top.highest_deleted {
        return too_small("current max_deleted_entry_id");
    } else if !entries.is_empty() && last < stream.id_at(entries.end - 1) {
        return too_small("the target stream top item");
    } else if added.is_some_and(|added| added < entries.len() as u64) {
        let error =
            "ERR The entries_added specified in XSETID is smaller than the target stream length";
        return Err(error.to_owned());
    }
    if highest_deleted == EntryId::MIN {
        highest_deleted = top.highest_deleted;
    }
    stream.set_top(Top { last, highest_deleted, added: added.unwrap_or(top.added) });
    stream.note("xsetid");
    Ok(cx.ok())
}
