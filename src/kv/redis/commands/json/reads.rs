//! The commands that only read documents.
//!
//! A path with `$` gets a list with an answer for each match, and null for a match of the wrong kind. A
//! legacy path gets the answer for its first match.

use super::super::prelude::*;
use super::{Document, LEGACY_ROOT, Meter, NO_KEY, NO_PATH, nearest_index};
use crate::redis::BUILT_BYTES_MAX;
use raftkv_json::{DEPTH_MAX, Kind, Number, Pace, Path, Style, Value, quoted};
use raftkv_util::resp::CRLF;
use std::collections::BTreeSet;

/// The memory of a parsed path for each of its bytes, and of a match among the pieces of a reply. Both
/// are part of the log's format.
const PATH_MEMORY_PER_BYTE: usize = 64;
const PIECES_BYTES: usize = 32;

#[derive(Clone, Copy)]
pub enum Question<'a> {
    StringLength,
    ArrayLength,
    MemberCount,
    Names,
    Resp,
    Size,
    /// The first index of this value, from the start on and before the end.
    Index(Value<'a>, i64, i64),
}

/// A text of JSON, as the parts of documents and the signs between them.
#[derive(Default)]
struct Pieces<'a>(Vec<&'a [u8]>);

impl<'a> Pieces<'a> {
    /// Adds what a path matches. Returns false if a legacy path matches nothing.
    async fn add(
        &mut self,
        meter: &Meter<'_>,
        text: &'a [u8],
        path: &Path,
        is_legacy: bool,
    ) -> Result<bool, String> {
        let matches = meter.select(path, text).await?;
        if is_legacy {
            self.0.extend(matches.first().map(|it| it.text()));
            return Ok(!matches.is_empty());
        }
        self.0.push(b"[");
        for (number, found) in matches.into_iter().enumerate() {
            self.0.extend([&b","[..number.min(1)], found.text()]);
            meter.count_memory(PIECES_BYTES);
            meter.cx.step(0).await;
        }
        self.0.push(b"]");
        Ok(true)
    }

    async fn put(&self, cx: &Context) -> Replied {
        let bytes: usize = self.0.iter().map(|piece| piece.len()).sum();
        cx.raw(format!("${bytes}\r\n").as_bytes());
        for piece in &self.0 {
            cx.add_work(piece.len() as u64 / 4);
            cx.raw_element(piece).await;
            cx.pause().await;
        }
        cx.raw(CRLF)
    }
}

pub async fn get(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key], meter) = (args.take()?, Meter::new(cx));
    let document = Document::find(cx, key).await?;
    let (mut style, mut paths, mut named) = (Style::default(), Vec::new(), BTreeSet::new());
    while let Some(word) = args.optional() {
        match &*Keyword::new(word) {
            b"indent" => style.indent = args.value()?,
            b"newline" => style.newline = args.value()?,
            b"space" => style.space = args.value()?,
            b"noescape" => {}
            b"format" if !args.is_empty() => {
                return Err("ERR raftkv does not support FORMAT; nothing was done".to_owned());
            }
            _ => {
                let path = meter.path(word)?;
                meter.count_memory(PATH_MEMORY_PER_BYTE * (1 + word.len()));
                paths.push((word, path));
            }
        }
        cx.step(0).await;
    }
    let Some(document) = document else { return Ok(cx.null()) };
    let (mut names, mut pieces) = (Vec::new(), Pieces::default());
    let is_legacy = paths.iter().all(|(_, path)| path.is_legacy());
    let mut is_found = true;
    match &paths[..] {
        [] => pieces.0.push(document.text()),
        [(_, path)] => is_found = pieces.add(&meter, document.text(), path, is_legacy).await?,
        // Several paths give an object, with each path as the name of its matches.
        _ => {
            for (word, path) in paths.iter().filter(|(word, _)| named.insert(*word)) {
                names.push((quoted(&String::from_utf8_lossy(word)), path));
                cx.search(word.len()).await;
            }
            for (name, path) in &names {
                let before = if pieces.0.is_empty() { b"{" } else { b"," };
                pieces.0.extend([before, &name[..], b":"]);
                is_found &= pieces.add(&meter, document.text(), path, is_legacy).await?;
            }
            pieces.0.push(b"}");
        }
    }
    if !is_found {
        return Err(NO_PATH.to_owned());
    }
    if style.is_compact() {
        return Ok(pieces.put(cx).await);
    }
    let text = style.lay_out(&pieces.0, BUILT_BYTES_MAX, &meter).await;
    Ok(cx.element(&text.ok_or("ERR the reply would be too long; nothing was done")?).await)
}

pub async fn mget(cx: &Context, mut args: Args<'_>) -> Done {
    let (path, keys) = args.rest().split_last().ok_or_else(|| wrong_number(args.name))?;
    let (meter, mut documents) = (Meter::new(cx), Vec::new());
    let path = meter.path(path)?;
    for key in keys {
        let document = Document::find(cx, key).await.unwrap_or(None);
        cx.keep_operand(documents.len(), document.as_ref().map_or(0, |it| it.text().len()));
        documents.push(document);
    }
    // An error must come before the first byte of the reply.
    let mut texts = Vec::new();
    for document in &documents {
        let mut pieces = Pieces::default();
        if let Some(document) = document {
            meter.add_input(document.text().len());
            pieces.add(&meter, document.text(), &path, path.is_legacy()).await?;
        }
        texts.push(pieces);
        cx.step(0).await;
    }
    cx.array(texts.len());
    for pieces in texts {
        let _ = if pieces.0.is_empty() { cx.null() } else { pieces.put(cx).await };
        cx.step(0).await;
    }
    Ok(Replied)
}

fn name_of(kind: Kind) -> &'static str {
    match kind {
        Kind::Null => "null",
        Kind::Boolean => "boolean",
        Kind::Number => "number",
        Kind::String => "string",
        Kind::Array => "array",
        Kind::Object => "object",
    }
}

fn type_name(value: Value<'_>) -> &'static str {
    if let Some(Number::Integer(_)) = value.number() { "integer" } else { name_of(value.kind()) }
}

pub fn wrong_kind(expected: Kind, found: Value<'_>) -> String {
    let (expected, found) = (name_of(expected), type_name(found));
    format!("WRONGTYPE wrong type of path value - expected {expected} but found {found}")
}

/// As in Redis, RESP3 has one more array around the reply.
pub async fn type_of(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key], meter) = (args.take()?, Meter::new(cx));
    let path = meter.path(args.optional().unwrap_or(LEGACY_ROOT))?;
    let document = Document::find(cx, key).await?;
    let mut matches = Vec::new();
    if let Some(document) = &document {
        matches = meter.select(&path, document.text()).await?;
    }
    if cx.is_resp3() {
        cx.array(1);
    }
    if path.is_legacy() || document.is_none() {
        return Ok(cx.value(matches.first().map(|it| type_name(*it).as_bytes())).await);
    }
    cx.array(matches.len());
    for found in matches {
        cx.value(Some(type_name(found).as_bytes())).await;
    }
    Ok(Replied)
}

pub async fn arrindex(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key, path, text], meter) = (args.take()?, Meter::new(cx));
    let start = args.optional().map_or(Ok(0), integer)?;
    let end = args.optional().map_or(Ok(0), integer)?;
    let document = Document::find(cx, key).await?;
    let wanted = meter.parse(text).await?;
    answer(&meter, document, path, Question::Index(Value::root(&wanted.text), start, end)).await
}

pub async fn debug(cx: &Context, mut args: Args<'_>) -> Done {
    if args.accept("memory") {
        return ask(cx, args, Question::Size).await;
    }
    if !args.accept("help") {
        return Err("ERR unknown subcommand - try `JSON.DEBUG HELP`".to_owned());
    }
    cx.array(1);
    Ok(cx.bulk(b"MEMORY key [path]: the length in bytes of the text of each value"))
}

pub async fn ask(cx: &Context, mut args: Args<'_>, question: Question<'static>) -> Done {
    let ([key], path) = (args.take()?, args.optional().unwrap_or(LEGACY_ROOT));
    answer(&Meter::new(cx), Document::find(cx, key).await?, path, question).await
}

async fn answer(
    meter: &Meter<'_>,
    document: Option<Document>,
    path: &[u8],
    question: Question<'_>,
) -> Done {
    let (cx, path) = (meter.cx, meter.path(path)?);
    let Some(document) = document else {
        return match (question, path.is_legacy()) {
            (Question::Size, true) => Ok(cx.count(0)),
            (Question::Size, false) => Ok(cx.array(0)),
            (Question::Resp, _) => Ok(cx.null()),
            (Question::Index(..), _) | (_, false) => Err(NO_KEY.to_owned()),
            (_, true) => Ok(cx.null()),
        };
    };
    let matches = meter.select(&path, document.text()).await?;
    let missed_kind = |found: Value<'_>| question.kind().filter(|kind| *kind != found.kind());
    if path.is_legacy() {
        return match matches.first().map(|first| (*first, missed_kind(*first))) {
            Some((first, None)) => Ok(question.put_answer(first, meter).await),
            Some((first, Some(expected))) => Err(wrong_kind(expected, first)),
            None if question.kind() == Some(Kind::Object) => Ok(cx.null()),
            None => Err(NO_PATH.to_owned()),
        };
    }
    cx.array(matches.len());
    for found in matches {
        match missed_kind(found) {
            Some(_) => cx.null(),
            None => question.put_answer(found, meter).await,
        };
        cx.step(0).await;
    }
    Ok(Replied)
}

impl Question<'_> {
    /// `None`: any value has an answer.
    fn kind(self) -> Option<Kind> {
        match self {
            Question::StringLength => Some(Kind::String),
            Question::ArrayLength | Question::Index(..) => Some(Kind::Array),
            Question::MemberCount | Question::Names => Some(Kind::Object),
            Question::Resp | Question::Size => None,
        }
    }

    async fn put_answer(self, value: Value<'_>, meter: &Meter<'_>) -> Replied {
        let cx = meter.cx;
        match self {
            Question::StringLength => cx.count(value.decoded_bytes(meter).await),
            Question::ArrayLength | Question::MemberCount => {
                cx.count(value.child_count(meter).await)
            }
            Question::Size => cx.count(value.text().len()),
            Question::Resp => put_as_resp(value, meter).await,
            Question::Names => {
                cx.array(value.child_count(meter).await);
                let mut members = value.children();
                while let Some(member) = members.next(meter).await {
                    put_string(member.name(), meter).await;
                }
                Replied
            }
            Question::Index(wanted, start, end) => {
                let length = value.child_count(meter).await;
                let start = nearest_index(start, length) as i64;
                let mut elements = value.children();
                for index in 0..if end > 0 { end } else { end + length as i64 } {
                    let Some(element) = elements.next(meter).await else { break };
                    if index >= start && element.is_same(wanted, meter).await {
                        return cx.integer(index);
                    }
                }
                cx.integer(-1)
            }
        }
    }
}

pub fn put_number(cx: &Context, number: Number) -> Replied {
    match number {
        Number::Integer(integer) if i64::try_from(integer).is_ok() => cx.integer(integer as i64),
        _ => cx.double(number.to_f64()),
    }
}

async fn put_string(string: Value<'_>, meter: &Meter<'_>) -> Replied {
    let cx = meter.cx;
    cx.raw(format!("${}\r\n", string.decoded_bytes(meter).await).as_bytes());
    string.decode(&mut |part| _ = cx.raw(part), meter).await;
    cx.raw(CRLF)
}

/// An array or an object is an array that begins with its bracket.
async fn put_as_resp(value: Value<'_>, meter: &Meter<'_>) -> Replied {
    let cx = meter.cx;
    cx.step(0).await;
    match value.kind() {
        Kind::String => put_string(value, meter).await,
        Kind::Boolean => cx.simple(if value.boolean() == Some(true) { "true" } else { "false" }),
        Kind::Array | Kind::Object if value.depth < DEPTH_MAX => {
            let is_object = value.kind() == Kind::Object;
            cx.array(1 + (1 + usize::from(is_object)) * value.child_count(meter).await);
            cx.simple(if is_object { "{" } else { "[" });
            let mut children = value.children();
            while let Some(child) = children.next(meter).await {
                if is_object {
                    put_string(child.name(), meter).await;
                }
                Box::pin(put_as_resp(child, meter)).await;
            }
            Replied
        }
        _ => value.number().map_or_else(|| cx.null(), |number| put_number(cx, number)),
    }
}
