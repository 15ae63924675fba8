//! `DUMP` and `RESTORE`, in Redis's serialization format, so that keys move in both directions.
//!
//! A payload is the type of the value (1 byte), the value, the version of the format (2) and a CRC-64 of
//! all that (8). `DUMP` writes the plainest type and the oldest version that can hold the value.
//! `RESTORE` also reads the packed types that Redis 5 to 8 and Valkey write.

mod cbor;
mod documents;
#[cfg(feature = "server")]
pub(crate) mod file;
mod input;
mod libraries;
mod lzf;
mod output;
mod streams;

use super::hash_expiry::EXPIRES_AT_MAX;
use super::prelude::*;
use crate::Stay;
use crate::collections::scored;
use crate::redis::context::Change;
use crate::rules::{LARGE_RESTORES, RESTORED_CBOR, RESTORED_LATE_FIELDS};
use crate::store::EventClass;
use input::{BAD_FORMAT, Input, Packed, Packing, Parsed};
use output::Output;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("dump", exactly(1), "readonly @keyspace @read @slow", &[key(0, Read)], run!(dump))
        .reads(LEVEL_7)
        .doc("DUMP key", "the value in Redis's serialization format")
        .differs("Uncompressed. Streams need Redis 7.2 to be restored. Expiring fields need Redis 7.4, \
            and not Valkey."),
    command("restore", at_least(3), "write denyoom @keyspace @write @slow @dangerous", &[key(0, Write)],
        run!(restore))
        .writes(LEVEL_7, Growth::Estimate(growth), Undo::Never, NewExpiry::NotBefore(earliest))
        .needs_level_if(LEVEL_12, documents::is_restored)
        .returns(extent::nothing)
        .supplies(|args| waiting::as_key(args.first(), None))
        .doc("RESTORE key milliseconds payload [REPLACE] [ABSTTL] [IDLETIME s|FREQ n]",
            "store what DUMP has returned")
        .differs("Also takes payloads of Redis and Valkey, up to `--value-bytes-max`. `IDLETIME` and \
            `FREQ` change nothing. Entries that `XNACK` has given back need Redis 8.8 to go back."),
];
pub use libraries::{dump_libraries, dumped_libraries};
pub(crate) use output::crc64;

const STRING: u8 = 0;
const LIST: u8 = 1;
const SET: u8 = 2;
const HASH: u8 = 4;
const SORTED_SET: u8 = 5;
const SET_INTSET: u8 = 11;
const SORTED_SET_ZIPLIST: u8 = 12;
const HASH_ZIPLIST: u8 = 13;
const LIST_ZIPLISTS: u8 = 14;
const STREAM_1: u8 = 15;
const HASH_LISTPACK: u8 = 16;
const SORTED_SET_LISTPACK: u8 = 17;
const LIST_LISTPACKS: u8 = 18;
const STREAM_2: u8 = 19;
const SET_LISTPACK: u8 = 20;
const STREAM_3: u8 = 21;
/// Only from [`VALKEY_VERSION`] on. In Redis, the number belongs to a type that was never released.
const VALKEY_HASH: u8 = 22;
const VALKEY_VERSION: u16 = 80;
const EXPIRING_HASH: u8 = 24;
const EXPIRING_HASH_LISTPACK: u8 = 25;
/// These two end with what Redis remembers of idempotent producers, which is not read.
const STREAM_4: u8 = 26;
const STREAM_5: u8 = 27;

/// The kinds of the nodes of [`LIST_LISTPACKS`].
const PLAIN_NODE: u64 = 1;
const PACKED_NODE: u64 = 2;

/// The most that `RESTORE` builds below feature level 8, where no allowance bounds it. Compression lets
/// a payload stand for a thousand times its size.
const RESTORED_BYTES_MAX: usize = 64 * 1024 * 1024;
/// An element may have two bytes in a payload, and takes 48 in a tree.
const BUILT_PER_BYTE_MAX: u64 = 24;
/// The fewest bytes of an entry of a stream, which may repeat the names of an earlier one's fields.
const ENTRY_BYTES_MIN: u64 = 10;

fn growth(invocation: &Invocation<'_>) -> usize {
    invocation.arguments().nth(2).map_or(0, restored_bytes)
}

/// The payload may have fields that expire at any time.
fn earliest(_: &Invocation<'_>, now_ms: u64) -> Option<u64> {
    Some(now_ms)
}

/// An estimate of the memory of a restored value, in bytes.
pub(in crate::redis) fn restored_bytes(payload: &[u8]) -> usize {
    let expanded = input::expanded_bytes(payload);
    let times = match payload.first() {
        // The text of a packed number is longer than its bytes.
        _ if documents::has_cbor(payload) => 8,
        Some(&(STRING | documents::MODULE_VALUE)) => 1,
        Some(&(STREAM_1 | STREAM_2 | STREAM_3 | STREAM_4 | STREAM_5)) => {
            BUILT_PER_BYTE_MAX + expanded / (4 * ENTRY_BYTES_MIN)
        }
        _ => BUILT_PER_BYTE_MAX,
    };
    // The members of a sorted set have two elements each.
    expanded.saturating_mul(times).min(2 * RESTORED_BYTES_MAX as u64) as usize
}

/// The type of a restored hash or document, and an estimate of the bytes of its values.
pub(crate) fn restored_text_bytes(payload: &[u8]) -> Option<(Type, usize)> {
    match *payload.first()? {
        documents::MODULE_VALUE => Some((Type::Json, restored_bytes(payload))),
        HASH
        | HASH_ZIPLIST
        | HASH_LISTPACK
        | VALKEY_HASH
        | EXPIRING_HASH
        | EXPIRING_HASH_LISTPACK => Some((Type::Hash, input::expanded_bytes(payload) as usize)),
        _ => None,
    }
}

pub async fn dump(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let Some(Stored { data, .. }) = cx.look(key).await else { return Ok(cx.null()) };
    let mut out = Output::new(cx);
    let version = match &data {
        Data::String(value) => {
            cx.step(4 * value.len()).await;
            out.kind(STRING).long_string(value).await;
            9
        }
        Data::Collection(stream) if stream.key_type() == Type::Stream => {
            let kind = if stream.has_unowned() { STREAM_5 } else { STREAM_3 };
            streams::dump(cx, &mut out, stream, kind).await
        }
        Data::Collection(collection) => dump_members(cx, &mut out, collection).await,
    };
    Ok(out.finish(version))
}

/// Returns the version of the format.
async fn dump_members(cx: &Context, out: &mut Output<'_>, collection: &Collection) -> u16 {
    if let Some(text) = collection.document() {
        cx.step(4 * text.len()).await;
        documents::dump(out, text).await;
        return 9;
    }
    let (key_type, count) = (collection.key_type(), collection.cardinality());
    let first_due = collection.first_due().map(|(at_ms, _)| at_ms);
    match (key_type, first_due) {
        (_, Some(at_ms)) => out.kind(EXPIRING_HASH).bytes(&at_ms.to_le_bytes()),
        (Type::Hash, _) => out.kind(HASH),
        (Type::Set, _) => out.kind(SET),
        (Type::SortedSet, _) => out.kind(SORTED_SET),
        _ => out.kind(LIST),
    };
    out.length(count as u64);
    if matches!(key_type, Type::Hash | Type::Set) {
        for (field, value) in collection.fields(0..count) {
            if let Some(first) = first_due {
                let later = |at_ms: u64| at_ms.saturating_sub(first).saturating_add(1);
                out.length(collection.field_deadline(&field).map_or(0, later));
            }
            out.long_string(&field).await;
            if key_type == Type::Hash {
                out.long_string(value).await;
            }
            cx.step(4 * (field.len() + value.len())).await;
        }
    } else {
        for (key, value) in collection.iter(0..count) {
            let bytes = key.len() + value.len();
            if key_type == Type::List {
                out.long_string(&value).await;
            } else {
                let (member, score) = scored((key, value));
                out.long_string(&member).await;
                out.bytes(&score.to_le_bytes());
            }
            cx.step(4 * bytes).await;
        }
    }
    if first_due.is_some() { 12 } else { 9 }
}

/// Whether it replaces a key, and whether its time is absolute. Nothing here remembers when and how
/// often a key was read, so those two options are only checked.
fn restore_options(args: &mut Args<'_>) -> Result<(bool, bool), String> {
    let (mut replaces, mut is_absolute, mut has_idle, mut has_freq) = (false, false, false, false);
    while let Some(option) = args.option() {
        match &*option {
            b"replace" => replaces = true,
            b"absttl" => is_absolute = true,
            b"idletime" if !has_freq => match args.integer()? {
                0.. => has_idle = true,
                _ => return Err("ERR Invalid IDLETIME value, must be >= 0".to_owned()),
            },
            b"freq" if !has_idle => match args.integer()? {
                0..=255 => has_freq = true,
                _ => return Err("ERR Invalid FREQ value, must be >= 0 and <= 255".to_owned()),
            },
            _ => return Err(syntax_error()),
        }
    }
    Ok((replaces, is_absolute))
}

/// The type and the value. A later version only adds types.
fn checked(payload: &[u8]) -> Option<&[u8]> {
    let (summed, crc) = payload.split_last_chunk()?;
    let (value, version) = summed.split_last_chunk()?;
    let is_known =
        value.first() != Some(&VALKEY_HASH) || u16::from_le_bytes(*version) >= VALKEY_VERSION;
    (is_known && crc64(0, summed) == u64::from_le_bytes(*crc)).then_some(value)
}

pub async fn restore(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, time, payload] = args.take()?;
    let (replaces, is_absolute) = restore_options(&mut args)?;
    let exists = cx.look(key).await.is_some();
    if exists && !replaces {
        return Err("BUSYKEY Target key name already exists.".to_owned());
    }
    let time = u64::try_from(integer(time)?).map_err(|_| "ERR Invalid TTL value, must be >= 0")?;
    cx.step(4 * payload.len()).await;
    let value = checked(payload).ok_or("ERR DUMP payload version or checksum are wrong")?;
    let input = &mut Input::new(cx, value);
    let [kind] = input.array()?;
    let data = read_value(cx, input, kind).await?;
    if is_saved_empty(&data, kind) {
        return Err(BAD_FORMAT.to_owned());
    }
    let at_ms = if time == 0 || is_absolute { time } else { time.saturating_add(cx.now_ms) };
    let is_empty = matches!(&data, Data::Collection(hash) if hash.is_empty());
    if !is_empty && (at_ms == 0 || at_ms > cx.now_ms) {
        cx.create_in(cx.db, key, Stored { data, stay: Stay::until(at_ms) });
        cx.change_in(cx.db, key, Change::Event(EventClass::Generic, "restore"));
    } else if exists {
        cx.change_in(cx.db, key, Change::Delete);
        cx.change_in(cx.db, key, Change::Event(EventClass::Generic, "del"));
    }
    Ok(cx.ok())
}

/// Whether a collection was saved without elements. A hash is also empty if all its fields have expired.
fn is_saved_empty(data: &Data, kind: u8) -> bool {
    matches!(data, Data::Collection(collection) if collection.is_empty())
        && !matches!(kind, EXPIRING_HASH | EXPIRING_HASH_LISTPACK | VALKEY_HASH)
}

/// `None` for a string.
fn layout_of(kind: u8) -> Parsed<Option<Layout>> {
    Ok(Some(match kind {
        STRING => return Ok(None),
        LIST | LIST_ZIPLISTS | LIST_LISTPACKS => Layout::List,
        SET | SET_INTSET | SET_LISTPACK => Layout::SmallSet,
        HASH | HASH_ZIPLIST | HASH_LISTPACK => Layout::SmallHash,
        EXPIRING_HASH | EXPIRING_HASH_LISTPACK | VALKEY_HASH => Layout::SmallHash,
        SORTED_SET | SORTED_SET_ZIPLIST | SORTED_SET_LISTPACK => Layout::SortedSet,
        STREAM_1 | STREAM_2 | STREAM_3 | STREAM_4 | STREAM_5 => Layout::Stream,
        _ => return Err(BAD_FORMAT),
    }))
}

async fn read_value(cx: &Context, input: &mut Input<'_>, kind: u8) -> Parsed<Data> {
    if kind == documents::MODULE_VALUE && cx.level >= LEVEL_12 {
        let document =
            Box::pin(documents::read(cx, input, cx.agreed_level >= RESTORED_CBOR)).await?;
        return document.map(Data::Collection).map_err(|_| BAD_FORMAT);
    }
    let Some(layout) = layout_of(kind)? else {
        return Ok(Data::String(input.element()?[..].into()));
    };
    let mut collection = cx.begin_collection(layout);
    match collection.layout() {
        Layout::Stream => streams::restore(cx, input, kind, &mut collection).await?,
        _ => read_members(cx, input, kind, &mut collection).await?,
    }
    Ok(Data::Collection(collection.clone()))
}

async fn read_members(
    cx: &Context,
    input: &mut Input<'_>,
    kind: u8,
    collection: &mut Collection,
) -> Parsed<()> {
    let has_times = matches!(kind, EXPIRING_HASH | EXPIRING_HASH_LISTPACK);
    let first_due = if has_times { u64::from_le_bytes(input.array()?) } else { 0 };
    let packing = match kind {
        LIST | SET | HASH | SORTED_SET | EXPIRING_HASH | VALKEY_HASH => None,
        SET_INTSET => Some(Packing::Intset),
        LIST_ZIPLISTS | HASH_ZIPLIST | SORTED_SET_ZIPLIST => Some(Packing::Ziplist),
        _ => Some(Packing::Listpack),
    };
    let has_count = packing.is_none() || collection.key_type() == Type::List;
    for _ in 0..if has_count { input.length()? } else { 1 } {
        let packing = match if kind == LIST_LISTPACKS { input.length()? } else { PACKED_NODE } {
            PLAIN_NODE => None,
            PACKED_NODE => packing,
            _ => return Err(BAD_FORMAT),
        };
        match packing {
            Some(packing) => {
                let mut packed = input.packed(packing)?;
                while !packed.is_at_end() {
                    let member = Member::packed(&mut packed, collection.key_type(), has_times)?;
                    member.add_to(cx, collection)?;
                    cx.search(0).await;
                }
            }
            None => Member::plain(input, kind, first_due)?.add_to(cx, collection)?,
        }
        cx.search(0).await;
    }
    Ok(())
}

/// Counts an element that `RESTORE` builds.
fn build(cx: &Context, bytes: usize) -> Parsed<()> {
    cx.build(bytes);
    cx.add_work(bytes as u64);
    match cx.built_bytes.get() > RESTORED_BYTES_MAX && cx.agreed_level < LARGE_RESTORES {
        true => Err("ERR the payload expands to more than 64 MiB; nothing was done"),
        false => Ok(()),
    }
}

#[derive(Default)]
struct Member {
    name: Vec<u8>,
    value: Vec<u8>,
    score: f64,
    /// 0: never.
    expires_at: u64,
}

impl Member {
    fn plain(input: &mut Input<'_>, kind: u8, first_due: u64) -> Parsed<Member> {
        let later = if kind == EXPIRING_HASH { input.length()? } else { 0 };
        let expires_at = later.checked_sub(1).map_or(0, |later| later.saturating_add(first_due));
        let mut member = Member { name: input.element()?, expires_at, ..Member::default() };
        match kind {
            HASH | EXPIRING_HASH => member.value = input.element()?,
            VALKEY_HASH => {
                member.value = input.element()?;
                member.expires_at =
                    u64::try_from(i64::from_le_bytes(input.array()?)).map_or(0, |at| at.max(1));
            }
            SORTED_SET => member.score = f64::from_le_bytes(input.array()?),
            _ => {}
        }
        Ok(member)
    }

    fn packed(packed: &mut Packed, key_type: Type, has_times: bool) -> Parsed<Member> {
        let mut member = Member { name: packed.element()?, ..Member::default() };
        match key_type {
            Type::Hash => member.value = packed.element()?,
            Type::SortedSet => {
                member.score = lenient_double(&packed.element()?).ok_or(BAD_FORMAT)?
            }
            _ => {}
        }
        if has_times {
            member.expires_at = packed.number()?;
        }
        Ok(member)
    }

    fn add_to(&self, cx: &Context, collection: &mut Collection) -> Parsed<()> {
        let Member { name, value, score, expires_at } = self;
        build(cx, name.len() + value.len())?;
        if score.is_nan()
            || (*expires_at > EXPIRES_AT_MAX && cx.agreed_level < RESTORED_LATE_FIELDS)
        {
            return Err(BAD_FORMAT);
        }
        // Valkey allows later times than Redis, whose last one is in the year 4199.
        let expires_at = expires_at.min(&EXPIRES_AT_MAX);
        match collection.key_type() {
            _ if (1..=cx.now_ms).contains(expires_at) => {}
            Type::List => collection.push(&[], name),
            Type::SortedSet if collection.score(name).is_some() => return Err(BAD_FORMAT),
            Type::SortedSet => collection.set_score(name, *score),
            _ if !collection.set_field(name, value) => return Err(BAD_FORMAT),
            _ if *expires_at > 0 => collection.expire_field(name, *expires_at),
            _ => {}
        }
        Ok(())
    }
}
