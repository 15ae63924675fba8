//! Commands on hashes. Two of them also serve sets, which are hashes without values.

use super::prelude::*;
use crate::kv::parse_integer;
use rustc_apfloat::Float;

#[derive(Clone, Copy, PartialEq)]
pub enum Parts {
    Fields,
    Values,
    Both,
}

pub async fn hset(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let (pairs, _) = args.pairs()?.as_chunks();
    let (mut hash, mut added) = (cx.edit(key, Type::Hash).await?, 0);
    for [field, value] in pairs {
        hash.persist_field(field);
        added += usize::from(hash.set_field(field, value));
        cx.step(field.len() + value.len()).await;
    }
    hash.note("hset");
    Ok(if args.name == "hmset" { cx.ok() } else { cx.count(added) })
}

pub async fn hsetnx(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, field, value] = args.take()?;
    let mut hash = cx.edit(key, Type::Hash).await?;
    let is_new = hash.field(field).is_none() && hash.set_field(field, value);
    hash.note_if(is_new, "hset");
    Ok(cx.flag(is_new))
}

pub async fn hget(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, field] = args.take()?;
    let hash = cx.read(key, Type::Hash).await?;
    Ok(cx.value(hash.field(field)).await)
}

pub async fn hmget(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key], fields) = (args.take()?, args.rest());
    let hash = cx.read(key, Type::Hash).await?;
    cx.array(fields.len());
    for field in fields {
        cx.value(hash.field(field)).await;
        cx.search_again().await;
    }
    Ok(Replied)
}

/// `HDEL` and `SREM`.
pub async fn remove(cx: &Context, mut args: Args<'_>, key_type: Type) -> Done {
    let [key] = args.take()?;
    let (mut hash, mut removed) = (cx.edit(key, key_type).await?, 0);
    for field in args.rest() {
        let bytes = field.len() + hash.field(field).map_or(0, <[u8]>::len);
        removed += usize::from(hash.remove_field(field));
        cx.step(bytes).await;
    }
    hash.note_if(removed > 0, args.name);
    Ok(cx.count(removed))
}

pub async fn hstrlen(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, field] = args.take()?;
    Ok(cx.count(cx.read(key, Type::Hash).await?.field(field).map_or(0, <[u8]>::len)))
}

/// `HEXISTS` and `SISMEMBER`.
pub async fn exists(cx: &Context, mut args: Args<'_>, key_type: Type) -> Done {
    let [key, field] = args.take()?;
    Ok(cx.flag(cx.read(key, key_type).await?.field(field).is_some()))
}

pub async fn all(cx: &Context, mut args: Args<'_>, parts: Parts) -> Done {
    let [key] = args.take()?;
    let hash = cx.read(key, Type::Hash).await?;
    let count = hash.cardinality();
    if parts == Parts::Both {
        cx.map(count)
    } else {
        cx.array(count)
    };
    for (field, value) in hash.fields(0..count) {
        if parts != Parts::Values {
            cx.bulk(field);
        }
        if parts != Parts::Fields {
            cx.bulk(value);
        }
        cx.step(field.len() + value.len()).await;
    }
    Ok(Replied)
}

pub async fn hincrby(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, field, delta] = args.take()?;
    let delta = integer(delta)?;
    let mut hash = cx.edit(key, Type::Hash).await?;
    let current = hash.field(field).map_or(Some(0), parse_integer);
    let sum = current.ok_or("ERR hash value is not an integer")?.checked_add(delta);
    let sum = sum.ok_or("ERR increment or decrement would overflow")?;
    hash.set_field(field, sum.to_string().as_bytes());
    hash.note("hincrby");
    Ok(cx.integer(sum))
}

pub async fn hincrbyfloat(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, field, delta] = args.take()?;
    cx.add_work(super::strings::FLOAT_WORK);
    let delta = long_double(delta).ok_or(NOT_A_FLOAT)?;
    if !delta.is_finite() {
        return Err("ERR value is NaN or Infinity".to_owned());
    }
    let mut hash = cx.edit(key, Type::Hash).await?;
    let current = long_double(hash.field(field).unwrap_or(b"0"));
    let sum = add_long_doubles(current.ok_or("ERR hash value is not a float")?, delta)?;
    hash.set_field(field, sum.as_bytes());
    hash.note("hincrbyfloat");
    Ok(cx.bulk(sum.as_bytes()))
}
