//! Commands that read a part of a string. Only that part counts towards the limits of a transaction or a
//! pipeline, and only that part travels between nodes.

use super::prelude::*;
use super::strings::string_or_empty;
use crate::LEVEL_9;
use crate::redis::parts;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("getrange", exactly(3), "readonly @read @string @slow", &[key(0, Read)], run!(getrange))
        .reads(LEVEL_9)
        .returns(extent::ranks)
        .doc("GETRANGE key first last", "a part of the value, by its bytes"),
    command("substr", exactly(3), "readonly @read @string @slow", &[key(0, Read)], run!(getrange))
        .reads(LEVEL_9)
        .returns(extent::ranks)
        .doc("SUBSTR key first last", "the same as GETRANGE"),
    command("getbit", exactly(2), "readonly @read @bitmap @fast", &[key(0, Read)], run!(getbit))
        .reads(LEVEL_9)
        .returns(extent::nothing)
        .doc("GETBIT key offset", "one bit of the value"),
    command("bitcount", at_least(1), "readonly @read @bitmap @slow", &[key(0, Read)], run!(bitcount))
        .reads(LEVEL_9)
        .returns(extent::nothing)
        .doc("BITCOUNT key [first last [BYTE|BIT]]", "how many bits are set")
        .differs("A range needs its end, as in Redis; Valkey does without."),
];

/// `BITCOUNT` may pause after so many bytes. Part of the log's format, because it decides the work.
const COUNTED_PIECE_BYTES: usize = 16 * 1024;

async fn getrange(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, first, last] = args.take()?;
    let (first, last) = (integer(first)?, integer(last)?);
    let (value, _) = string_or_empty(cx, key).await?;
    Ok(cx
        .value(Some(&value.part(parts::byte_range(first, last, value.len()).unwrap_or_default())))
        .await)
}

async fn getbit(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, offset] = args.take()?;
    let offset = parts::bit_offset(offset)?;
    let (value, _) = string_or_empty(cx, key).await?;
    Ok(cx.integer(parts::bit(&value, offset).into()))
}

async fn bitcount(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let range = parts::bit_range(args.rest())?;
    let (value, _) = string_or_empty(cx, key).await?;
    let (bytes, outside) = parts::counted_bytes(&value, range);
    let mut count = 0;
    for start in bytes.clone().step_by(COUNTED_PIECE_BYTES) {
        let piece = value.part(start..bytes.end.min(start + COUNTED_PIECE_BYTES));
        count += parts::ones(&piece);
        cx.step(piece.len()).await;
    }
    Ok(cx.integer((count - outside) as i64))
}
