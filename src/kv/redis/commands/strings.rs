//! Commands on strings for which the log has no typed operation.

use super::prelude::*;
use crate::redis::WRONG_TYPE;
use crate::rules::{MGET_WITHOUT_COPIES, PARTIAL_STRING_WRITES};
use crate::strings::rope::{BLOCK_BYTES, VERSION_BYTES};
use crate::{Stay, Value, parse_integer};

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("mget", at_least(1), "readonly @read @string @fast", &[keys_from(0, Read)],
        plain!(short_mget).or(run!(mget)))
        .reads(LEVEL_7)
        .doc("MGET key [key ...]", "the values of several keys"),
    command("msetnx", at_least(2), "write denyoom @write @string @slow", &[pairs(Write)], run!(msetnx))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("MSETNX key value [key value ...]",
            "store several values if none of the keys exists: 1 if so, else 0"),
    command("setrange", exactly(3), "write denyoom @write @string @slow", &[key(0, Write)],
        run!(setrange))
        .writes(LEVEL_7, Growth::Estimate(range_end), Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("SETRANGE key offset value", "overwrite a part of the value, its new length"),
    command("setbit", exactly(3), "write denyoom @write @bitmap @slow", &[key(0, ReadWrite)],
        run!(setbit))
        .writes(LEVEL_7, Growth::Estimate(bit_end), Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("SETBIT key offset 0|1", "write one bit of the value, the old one"),
    command("incrbyfloat", exactly(2), "write denyoom @write @string @fast", &[key(0, ReadWrite)],
        run!(incrbyfloat))
        .writes(LEVEL_7, Growth::Request, Undo::Never, NewExpiry::None)
        .doc("INCRBYFLOAT key n", "add a number with a fraction, the result"),
];

pub const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
/// Reading and writing a number with a large exponent take this much work.
pub const FLOAT_WORK: u64 = 50_000;

/// The offset in the second argument, which tells how long the value becomes.
fn offset_of(invocation: &Invocation<'_>) -> usize {
    invocation.arguments().nth(1).and_then(parse_integer).unwrap_or(0).max(0) as usize
}

fn range_end(invocation: &Invocation<'_>) -> usize {
    offset_of(invocation).min(invocation.value_bytes_max as usize)
}

fn bit_end(invocation: &Invocation<'_>) -> usize {
    (offset_of(invocation) / 8).min(invocation.value_bytes_max as usize)
}

/// A key that does not exist has no value, and would stay for ever.
pub async fn string(cx: &Context, key: &[u8]) -> Result<(Option<Value>, Stay), String> {
    match cx.look(key).await {
        None => Ok((None, Stay::FOREVER)),
        Some(Stored { data: Data::String(value), stay }) => Ok((Some(value), stay)),
        Some(_) => Err(WRONG_TYPE.to_owned()),
    }
}

pub fn set(cx: &Context, key: &[u8], (value, stay): (&[u8], Stay), event: &'static str) {
    cx.add_work(value.len() as u64);
    cx.set(key, Stored { data: Data::String(value.into()), stay }, event);
}

/// Like [`string`], but a key that does not exist has an empty value.
pub async fn string_or_empty(cx: &Context, key: &[u8]) -> Result<(Value, Stay), String> {
    let (value, stay) = string(cx, key).await?;
    Ok((value.unwrap_or_else(|| Value::from([])), stay))
}

/// Counts the memory of a write to so many blocks of a value, up to the byte `end`. Returns the work for
/// [`end_write`]. Up to level 8, both are those of copying the whole value.
pub async fn begin_write(
    cx: &Context,
    value: &Value,
    end: usize,
    blocks: usize,
) -> Result<u64, String> {
    if end > cx.value_bytes_max {
        return Err(TOO_LONG.to_owned());
    }
    let mut bytes = value.len().max(end);
    if cx.agreed_level >= PARTIAL_STRING_WRITES {
        bytes = bytes.min(bytes - value.len() + VERSION_BYTES + blocks * BLOCK_BYTES);
    }
    cx.build_value(bytes).await;
    if !value.is_rope() {
        cx.note_hashed(value.len());
    }
    Ok(bytes as u64)
}

pub fn end_write(
    cx: &Context,
    key: &[u8],
    value: Value,
    stay: Stay,
    work: u64,
    event: &'static str,
) {
    cx.add_work(work);
    cx.set(key, Stored { data: Data::String(value), stay }, event);
}

fn short_mget(cx: &PlainContext, keys: &mut Keys<'_>, mut args: Args<'_>) -> PlainDone {
    let names = args.rest();
    cx.array(names.len());
    for key in names {
        let string = keys.look(key)?.filter(|it| it.key_type() == Type::String);
        match string.map(|it| it.shared_value()).transpose() {
            Ok(None) => cx.short_value(None)?,
            Err(bytes) => cx.short_value(Some(bytes))?,
            Ok(Some(value)) => {
                cx.expect_short(value.len())?;
                // The store's own handle would keep the bytes of a rope that it has joined.
                cx.short_value(Some(&value.clone()))?
            }
        };
    }
    Ok(Replied)
}

async fn mget(cx: &Context, mut args: Args<'_>) -> Done {
    // The store does not change while an entry pauses, so an entry needs no copies beside its reply.
    let replies_at_once = !cx.is_read && cx.agreed_level >= MGET_WITHOUT_COPIES;
    let (keys, mut values) = (args.rest(), Vec::new());
    if replies_at_once {
        cx.array(keys.len());
    }
    for key in keys {
        let value = string(cx, key).await.ok().and_then(|(value, _)| value);
        if replies_at_once {
            cx.value(value.as_deref()).await;
        } else {
            cx.keep_operand(values.len(), value.as_ref().map_or(0, Value::len));
            values.push(value);
        }
    }
    if !replies_at_once {
        cx.array(values.len());
    }
    for value in values {
        cx.value(value.as_deref()).await;
    }
    Ok(Replied)
}

pub async fn msetnx(cx: &Context, mut args: Args<'_>) -> Done {
    let (pairs, _) = args.pairs()?.as_chunks();
    for [key, _] in pairs {
        if cx.look(key).await.is_some() {
            return Ok(cx.flag(false));
        }
        cx.search(key.len()).await;
    }
    for [key, value] in pairs {
        set(cx, key, (value, Stay::FOREVER), "set");
        cx.search(key.len()).await;
    }
    Ok(cx.flag(true))
}

pub async fn setrange(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, offset, bytes] = args.take()?;
    let offset = usize::try_from(integer(offset)?).map_err(|_| "ERR offset is out of range")?;
    let (mut value, stay) = string_or_empty(cx, key).await?;
    if bytes.is_empty() {
        return Ok(cx.count(value.len()));
    }
    let end = offset.saturating_add(bytes.len());
    let work = begin_write(cx, &value, end, bytes.len().div_ceil(BLOCK_BYTES) + 1).await?;
    value.write(offset, bytes);
    let length = value.len();
    end_write(cx, key, value, stay, work, "setrange");
    Ok(cx.count(length))
}

pub async fn setbit(cx: &Context, mut args: Args<'_>) -> Done {
    const NOT_AN_OFFSET: &str = "ERR bit offset is not an integer or out of range";
    let [key, offset, bit] = args.take()?;
    let offset =
        u32::try_from(integer_at_least(offset, 0, NOT_AN_OFFSET)?).map_err(|_| NOT_AN_OFFSET)?;
    let (at, mask) = (offset as usize / 8, 0x80 >> (offset % 8));
    let bit = match bit {
        b"0" => 0,
        b"1" => mask,
        _ => return Err("ERR bit is not an integer or out of range".to_owned()),
    };
    let (mut value, stay) = string_or_empty(cx, key).await?;
    let byte = value.part(at..at + 1).first().copied();
    let old_bit = byte.map(|byte| byte & mask);
    // As in Redis, a bit that has this value already is no change for `WATCH`.
    if old_bit != Some(bit) {
        let work = begin_write(cx, &value, at + 1, 1).await?;
        value.write(at, &[byte.unwrap_or(0) & !mask | bit]);
        end_write(cx, key, value, stay, work, "setbit");
    }
    Ok(cx.flag(old_bit.is_some_and(|bit| bit != 0)))
}

pub async fn incrbyfloat(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, delta] = args.take()?;
    cx.add_work(FLOAT_WORK);
    let (value, stay) = string(cx, key).await?;
    let current = long_double(value.as_deref().unwrap_or(b"0")).ok_or(NOT_A_FLOAT)?;
    let sum = add_long_doubles(current, long_double(delta).ok_or(NOT_A_FLOAT)?)?;
    set(cx, key, (sum.as_bytes(), stay), "incrbyfloat");
    Ok(cx.bulk(sum.as_bytes()))
}
