//! The commands that set, merge, delete and clear the values that a path matches. Where one match lies
//! within another, only the outer one is changed.

use super::super::prelude::*;
use super::batch::Batches;
use super::{Document, LEGACY_ROOT, Meter, NO_KEY, check_depth};
use crate::redis::context::Change;
use crate::rules::BOUNDED_JSON_WRITES;
use crate::store::EventClass;
use raftkv_json::{Compact, Edits, Kind, Pace, Path, Value, append};
use std::collections::BTreeMap;

/// What `JSON.MSET` keeps for each key besides its text. Part of the log's format.
const PENDING_KEY_BYTES: usize = 128;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Always,
    IfAbsent,
    IfPresent,
    Merge,
}

pub async fn set(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, path, text] = args.take()?;
    let mut mode = Mode::Always;
    while let Some(option) = args.option() {
        mode = match &*option {
            b"nx" if mode == Mode::Always => Mode::IfAbsent,
            b"xx" if mode == Mode::Always => Mode::IfPresent,
            b"fpha" => return Err("ERR raftkv does not support FPHA; nothing was done".to_owned()),
            _ => return Err(syntax_error()),
        };
    }
    write(cx, [key, path, text], mode).await
}

pub async fn merge(cx: &Context, mut args: Args<'_>) -> Done {
    write(cx, args.take()?, Mode::Merge).await
}

async fn write(cx: &Context, [key, path, text]: [&[u8]; 3], mode: Mode) -> Done {
    let old = Document::find(cx, key).await?;
    let Some(new) = written(&Meter::new(cx), old.as_ref(), path, text, mode).await? else {
        return Ok(cx.null());
    };
    new.store(cx, key, if mode == Mode::Merge { "json.merge" } else { "json.set" });
    Ok(cx.ok())
}

/// An error leaves all keys as they are. As in Redis, a path without a parent does not keep the other
/// values from being set, and makes the reply null.
pub async fn mset(cx: &Context, mut args: Args<'_>) -> Done {
    let (triples, []) = args.rest().as_chunks() else { return Err(wrong_number(args.name)) };
    let (meter, mut is_complete) = (Meter::new(cx), true);
    let mut documents = BTreeMap::new();
    let has_batches = cx.agreed_level >= BOUNDED_JSON_WRITES;
    let mut batches = if has_batches { Some(Batches::of(cx, triples).await) } else { None };
    meter.add_input(args_bytes(triples));
    for (number, &[key, path, text]) in triples.iter().enumerate() {
        if batches.as_ref().is_some_and(|it| it.is_done(number)) {
            cx.step(0).await;
            continue;
        }
        let (is_pending, kept_bytes) = (documents.contains_key(key), meter.scratch_bytes.get());
        let stored = if is_pending { None } else { Document::find(cx, key).await? };
        if batches.as_ref().is_some_and(|it| it.is_first(number)) {
            meter.add_input(stored.as_ref().map_or(0, |it| it.text().len()));
        }
        let old = documents.get(key).or(stored.as_ref());
        let mut new = None;
        if let Some((batches, old)) = batches.as_mut().zip(old) {
            new = Box::pin(batches.run(&meter, old, number)).await?;
        }
        if new.is_none() {
            new = written(&meter, old, path, text, Mode::Always).await?;
        }
        match new {
            Some(new) => drop(documents.insert(key, new)),
            None => is_complete = false,
        }
        meter.scratch_bytes.set(kept_bytes);
        meter.count_memory(PENDING_KEY_BYTES);
    }
    for &[key, ..] in triples {
        if let Some(new) = documents.remove(key) {
            new.store(cx, key, "json.mset");
        }
        cx.search(0).await;
    }
    Ok(if is_complete { cx.ok() } else { cx.null() })
}

fn args_bytes(triples: &[[&[u8]; 3]]) -> usize {
    triples.as_flattened().iter().map(|word| word.len()).sum()
}

/// The next version of a document. `None`: the mode forbids the write, or the value has no parent.
async fn written(
    meter: &Meter<'_>,
    old: Option<&Document>,
    path: &[u8],
    text: &[u8],
    mode: Mode,
) -> Result<Option<Document>, String> {
    let (value, path) = (meter.parse(text).await?, meter.path(path)?);
    let old = match (old, mode) {
        (None, Mode::IfPresent) => return Ok(None),
        (None, _) | (Some(_), Mode::Always | Mode::IfPresent) if path.is_root() => {
            meter.cx.step(value.text.len()).await;
            return Ok(Some(Document::after(old, &value.text)));
        }
        (None, _) => return Err("ERR new objects must be created at the root".to_owned()),
        (Some(old), _) => old,
    };
    let matches = meter.select(&path, old.text()).await?;
    let mut edits = Edits::new(old.text(), meter);
    match (mode, matches.is_empty()) {
        (Mode::IfAbsent, false) | (Mode::IfPresent, true) => return Ok(None),
        (_, true) => {
            add_member(meter, old, path, &value, &mut edits).await?;
            if edits.is_empty() {
                return Ok(None);
            }
        }
        (_, false) => {
            for found in &matches {
                check_depth(&value, found.depth)?;
                if mode != Mode::Merge {
                    edits.replace(*found, &value.text[..]);
                }
                meter.cx.pause().await;
            }
            if mode == Mode::Merge {
                edits.merge(&matches, Value::root(&value.text)).await;
            }
        }
    }
    Ok(Some(meter.apply(old, edits).await?.0))
}

/// For a path that matches nothing. Its last name is added if its parent is an object.
async fn add_member(
    meter: &Meter<'_>,
    old: &Document,
    path: Path,
    value: &Compact,
    edits: &mut Edits<'_>,
) -> Result<(), String> {
    if !path.is_single() {
        return Err("ERR wrong static path".to_owned());
    }
    let (parent, mut member) = path.into_parent().ok_or("ERR array index out of range")?;
    let parent = meter.select(&parent, old.text()).await?.pop();
    if let Some(object) = parent.filter(|it| it.kind() == Kind::Object) {
        check_depth(value, object.depth + 1)?;
        member.push(b':');
        append(&mut member, &value.text, meter).await;
        edits.push(object, member);
    }
    Ok(())
}

/// As in Redis 8, the key goes with the last member or element of its root. `KEEPKEY` is for the writes
/// that an import takes from an older Redis.
pub async fn delete(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key], meter) = (args.take()?, Meter::new(cx));
    let path = meter.path(args.optional().unwrap_or(LEGACY_ROOT))?;
    let keeps_key = match args.option() {
        Some(option) if &*option != b"keepkey" => return Err(wrong_number(args.name)),
        option => option.is_some(),
    };
    let Some(old) = Document::find(cx, key).await? else { return Ok(cx.count(0)) };
    let (mut edits, mut has_root) = (Edits::new(old.text(), &meter), false);
    for found in meter.select(&path, old.text()).await? {
        has_root |= found.depth == 0;
        edits.remove(found, found);
        cx.pause().await;
    }
    if edits.is_empty() {
        return Ok(cx.count(0));
    }
    let (new, count) = match has_root {
        true => (None, 1),
        false => meter.apply(&old, edits).await.map(|(new, count)| (Some(new), count))?,
    };
    if let Some(new) = new.filter(|it| keeps_key || !matches!(it.text(), b"{}" | b"[]")) {
        new.store(cx, key, "json.del");
    } else {
        cx.change_in(cx.db, key, Change::Delete);
        cx.change_in(cx.db, key, Change::Event(EventClass::Of(Type::Json), "json.del"));
    }
    Ok(cx.count(count))
}

pub async fn clear(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key], meter) = (args.take()?, Meter::new(cx));
    let path = meter.path(args.optional().unwrap_or(LEGACY_ROOT))?;
    let old = Document::find(cx, key).await?.ok_or(NO_KEY)?;
    let mut edits = Edits::new(old.text(), &meter);
    for found in meter.select(&path, old.text()).await? {
        match (found.kind(), found.text()) {
            (_, b"{}" | b"[]" | b"0" | b"0.0" | b"-0.0") => {}
            (Kind::Object, _) => edits.replace(found, b"{}"),
            (Kind::Array, _) => edits.replace(found, b"[]"),
            (Kind::Number, _) => edits.replace(found, b"0"),
            _ => {}
        }
        cx.step(0).await;
    }
    if edits.is_empty() {
        return Ok(cx.count(0));
    }
    let (new, count) = meter.apply(&old, edits).await?;
    new.store(cx, key, "json.clear");
    Ok(cx.count(count))
}
