//! Commands that estimate how many different elements they were given. A sketch is a string.

mod runs;
mod sketch;

use super::prelude::*;
use super::strings::{TOO_LONG, set, string};
use crate::{Stay, Value};
use sketch::{DENSE_BYTES, REGISTERS, Sketch, cached_count};
use std::cell::RefCell;
use xxhash_rust::xxh3::xxh3_64;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("pfadd", at_least(1), "write denyoom fast @write @hyperloglog @fast", &[key(0, Write)],
        run!(pfadd))
        .writes(LEVEL_8, Growth::Estimate(|_| DENSE_BYTES), Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("PFADD key [element ...]", "add elements to a HyperLogLog: 1 if it has changed, else 0"),
    command("pfcount", at_least(1), "readonly short_reply @read @hyperloglog @slow",
        &[keys_from(0, Read)], run!(pfcount))
        .reads(LEVEL_8)
        .doc("PFCOUNT key [key ...]", "about how many different elements were added")
        .differs("Only reads: it does not cache the count in the value."),
    command("pfmerge", at_least(1), "write denyoom @write @hyperloglog @slow",
        &[key(0, ReadWrite), keys_from(1, Read)], run!(pfmerge))
        .writes(LEVEL_8, Growth::Estimate(|_| DENSE_BYTES), Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("PFMERGE destination [key ...]", "add the elements of other HyperLogLogs"),
];

/// Passing the registers of a sketch takes about as long as copying this many times its bytes.
const PASS_FACTOR: usize = 32;

const REMEMBERED_COUNTS: usize = 32;

thread_local! {
    /// Sketches that were counted, placed by the hash of their keys. Redis keeps a count in the value,
    /// which would make `PFCOUNT` a write. A count depends only on the bytes, so this decides no result.
    static COUNTS: RefCell<[Option<(Value, i64)>; REMEMBERED_COUNTS]> = RefCell::default();
}

fn count_of(key: &[u8], value: &[u8]) -> Result<i64, String> {
    COUNTS.with_borrow_mut(|counts| {
        let place = &mut counts[xxh3_64(key) as usize % REMEMBERED_COUNTS];
        if let Some((_, count)) = place.as_ref().filter(|(counted, _)| **counted == *value) {
            return Ok(*count);
        }
        let count = Sketch::read(value)?.count();
        *place = (value.len() <= DENSE_BYTES).then(|| (value.into(), count));
        Ok(count)
    })
}

fn pass(cx: &Context, value: &[u8]) -> impl Future<Output = ()> {
    cx.step(PASS_FACTOR * value.len().min(2 * REGISTERS))
}

async fn merge(cx: &Context, union: &mut Sketch<'_>, value: &[u8]) -> Result<(), String> {
    pass(cx, value).await;
    union.merge(&Sketch::read(value)?);
    Ok(())
}

fn store(cx: &Context, key: &[u8], sketch: Sketch<'_>, stay: Stay) -> Result<(), String> {
    let value = sketch.into_bytes();
    if value.len() > cx.value_bytes_max {
        return Err(TOO_LONG.to_owned());
    }
    cx.build(value.len());
    set(cx, key, (&value, stay), "pfadd");
    Ok(())
}

async fn pfadd(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key], elements) = (args.take()?, args.rest());
    let (value, stay) = string(cx, key).await?;
    let mut sketch =
        value.as_deref().map_or(Ok(Sketch::EMPTY), |it| Sketch::read_to_add(it, elements))?;
    cx.step(value.as_deref().map_or(0, <[u8]>::len)).await;
    let mut is_changed = value.is_none();
    for element in elements {
        is_changed |= sketch.add(element);
        cx.step(element.len()).await;
    }
    if is_changed {
        store(cx, key, sketch, stay)?;
    }
    Ok(cx.flag(is_changed))
}

async fn pfcount(cx: &Context, mut args: Args<'_>) -> Done {
    let (keys, mut values) = (args.rest(), Vec::new());
    for key in keys {
        let Some(value) = string(cx, key).await?.0 else { continue };
        cx.keep_operand(values.len(), value.len());
        match cached_count(&value)? {
            Some(count) if keys.len() == 1 => return Ok(cx.integer(count as i64)),
            _ => values.push(value),
        }
    }
    if let ([key], [value]) = (keys, &values[..]) {
        pass(cx, value).await;
        return Ok(cx.integer(count_of(key, value)?));
    }
    let mut union = Sketch::EMPTY;
    for value in values {
        merge(cx, &mut union, &value).await?;
    }
    Ok(cx.integer(union.count()))
}

async fn pfmerge(cx: &Context, mut args: Args<'_>) -> Done {
    let (keys, mut union, mut first_stay) = (args.rest(), Sketch::EMPTY, None);
    for key in keys {
        let (value, stay) = string(cx, key).await?;
        first_stay.get_or_insert(stay);
        if let Some(value) = value {
            merge(cx, &mut union, &value).await?;
        }
        cx.search(key.len()).await;
    }
    let (key, stay) = keys.first().zip(first_stay).ok_or_else(|| wrong_number(args.name))?;
    store(cx, key, union, stay)?;
    Ok(cx.ok())
}
