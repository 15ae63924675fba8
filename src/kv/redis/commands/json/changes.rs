//! The commands that change values of one kind, and reply with a result for each match.
//!
//! A match of another kind has null as its result. A legacy path gets only the last result, or an error
//! if no match has the right kind.

use super::super::prelude::*;
use super::reads::{put_number, wrong_kind};
use super::{Document, LEGACY_ROOT, Meter, NO_KEY, NO_PATH, check_depth, nearest_index};
use raftkv_json::{Compact, Edits, Kind, Number, Pace, Value, append};

/// The memory of a result. Part of the log's format.
const RESULT_BYTES: usize = 48;

type Operation = fn(Number, Number) -> Option<Number>;

#[derive(Clone, Copy)]
enum Change<'a> {
    Calculate(Operation, Number),
    Toggle,
    /// With a string, and the length of its UTF-8.
    Extend(Value<'a>, usize),
    /// `elements` are `count` values with commas between them. Without an index, they go to the end.
    Insert {
        index: Option<i64>,
        elements: &'a Compact,
        count: usize,
    },
    Pop(i64),
    Trim(i64, i64),
}

#[derive(Clone, Copy)]
enum Outcome<'a> {
    Length(usize),
    Boolean(bool),
    Number(Number),
    /// `None`: the array was empty.
    Popped(Option<Value<'a>>),
}

pub async fn calculate(cx: &Context, mut args: Args<'_>, operation: Operation) -> Done {
    let ([key, path, operand], meter) = (args.take()?, Meter::new(cx));
    let operand = meter.parse(operand).await?;
    let operand = Value::root(&operand.text).number().ok_or("ERR bad input number")?;
    change_matches(&meter, args.name, key, path, Change::Calculate(operation, operand)).await
}

pub async fn toggle(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key], path) = (args.take()?, args.optional().unwrap_or(LEGACY_ROOT));
    change_matches(&Meter::new(cx), args.name, key, path, Change::Toggle).await
}

pub async fn strappend(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key, second], meter) = (args.take()?, Meter::new(cx));
    let (path, text) = args.optional().map_or((LEGACY_ROOT, second), |text| (second, text));
    let more = meter.parse(text).await?;
    let more = Value::root(&more.text);
    if more.kind() != Kind::String {
        return Err(wrong_kind(Kind::String, more));
    }
    let change = Change::Extend(more, more.decoded_bytes(&meter).await);
    change_matches(&meter, args.name, key, path, change).await
}

pub async fn arrinsert(cx: &Context, mut args: Args<'_>, has_index: bool) -> Done {
    let ([key, path], meter) = (args.take()?, Meter::new(cx));
    let index = if has_index { Some(args.integer()?) } else { None };
    let (texts, mut elements) = (args.rest(), Compact { text: Vec::new(), depth: 0 });
    for text in texts {
        let element = meter.parse(text).await?;
        if !elements.text.is_empty() {
            elements.text.push(b',');
        }
        append(&mut elements.text, &element.text, &meter).await;
        elements.depth = elements.depth.max(element.depth);
    }
    let change = Change::Insert { index, elements: &elements, count: texts.len() };
    change_matches(&meter, args.name, key, path, change).await
}

pub async fn arrpop(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key], path) = (args.take()?, args.optional().unwrap_or(LEGACY_ROOT));
    let index = args.optional().map_or(Ok(-1), integer)?;
    change_matches(&Meter::new(cx), args.name, key, path, Change::Pop(index)).await
}

pub async fn arrtrim(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, path] = args.take()?;
    let change = Change::Trim(args.integer()?, args.integer()?);
    change_matches(&Meter::new(cx), args.name, key, path, change).await
}

/// `name` is that of the command and of its event.
async fn change_matches(
    meter: &Meter<'_>,
    name: &'static str,
    key: &[u8],
    path: &[u8],
    change: Change<'_>,
) -> Done {
    let (cx, path) = (meter.cx, meter.path(path)?);
    let old = Document::find(cx, key).await?.ok_or(NO_KEY)?;
    let (mut edits, mut outcomes) = (Edits::new(old.text(), meter), Vec::new());
    let (kind, kind_in_words) = change.kind();
    for found in meter.select(&path, old.text()).await? {
        meter.count_memory(RESULT_BYTES);
        cx.step(0).await;
        let fits = found.kind() == kind;
        outcomes.push(if fits { Some(change.make(found, &mut edits, meter).await?) } else { None });
    }
    let is_arithmetic = kind == Kind::Number;
    let is_legacy = path.is_legacy() && !(is_arithmetic && cx.is_resp3());
    if is_legacy {
        let last = outcomes.iter().rev().flatten().next().copied();
        outcomes = vec![Some(last.ok_or_else(|| format!("{NO_PATH} or not {kind_in_words}"))?)];
    }
    let new = if edits.is_empty() { None } else { Some(meter.apply(&old, edits).await?.0) };
    if is_arithmetic && !cx.is_resp3() {
        put_as_text(cx, &outcomes, is_legacy).await;
    } else {
        put_outcomes(cx, &outcomes, is_legacy).await;
    }
    if let Some(new) = new {
        new.store(cx, key, name);
    }
    Ok(Replied)
}

async fn put_outcomes(cx: &Context, outcomes: &[Option<Outcome<'_>>], is_legacy: bool) {
    if !is_legacy {
        cx.array(outcomes.len());
    }
    for outcome in outcomes {
        match *outcome {
            None | Some(Outcome::Popped(None)) => cx.null(),
            Some(Outcome::Popped(Some(element))) => cx.element(element.text()).await,
            Some(Outcome::Length(length)) => cx.count(length),
            Some(Outcome::Boolean(it)) if is_legacy => cx.bulk(it.to_string().as_bytes()),
            Some(Outcome::Boolean(it)) => cx.flag(it),
            Some(Outcome::Number(number)) => put_number(cx, number),
        };
        cx.step(0).await;
    }
}

/// RESP2 has the results of arithmetic as one text of JSON.
async fn put_as_text(cx: &Context, outcomes: &[Option<Outcome<'_>>], is_legacy: bool) {
    let mut text = vec![b'['];
    for outcome in outcomes {
        match outcome {
            Some(Outcome::Number(number)) => number.write(&mut text),
            _ => text.extend_from_slice(b"null"),
        }
        text.push(b',');
        cx.step(0).await;
    }
    text.pop_if(|last| *last == b',');
    text.push(b']');
    cx.element(if is_legacy { &text[1..text.len() - 1] } else { &text }).await;
}

impl<'c> Change<'c> {
    fn kind(self) -> (Kind, &'static str) {
        match self {
            Change::Calculate(..) => (Kind::Number, "a number"),
            Change::Toggle => (Kind::Boolean, "a bool"),
            Change::Extend(..) => (Kind::String, "a string"),
            Change::Insert { .. } | Change::Pop(_) | Change::Trim(..) => (Kind::Array, "an array"),
        }
    }

    /// `value` has the right kind.
    async fn make<'d>(
        self,
        value: Value<'d>,
        edits: &mut Edits<'c>,
        pace: &dyn Pace,
    ) -> Result<Outcome<'d>, String> {
        Ok(match self {
            Change::Calculate(operation, operand) => {
                let result = value.number().and_then(|number| operation(number, operand));
                let (result, mut text) = (result.ok_or("ERR numeric overflow")?, Vec::new());
                result.write(&mut text);
                edits.replace(value, text);
                Outcome::Number(result)
            }
            Change::Toggle => {
                let result = value.boolean() == Some(false);
                edits.replace(value, if result { &b"true"[..] } else { b"false" });
                Outcome::Boolean(result)
            }
            Change::Extend(more, bytes) => {
                edits.extend(value, more);
                Outcome::Length(value.decoded_bytes(pace).await + bytes)
            }
            Change::Insert { index, elements, count } => {
                check_depth(elements, value.depth + 1)?;
                let length = value.child_count(pace).await;
                let index =
                    index.map_or(length as i64, |it| it + i64::from(it < 0) * length as i64);
                let index = usize::try_from(index).ok().filter(|index| *index <= length);
                let index = index.ok_or("ERR index out of bounds")?;
                match if index < length { value.child(index, pace).await } else { None } {
                    Some(next) => edits.insert_before(next, &elements.text),
                    None => edits.push(value, &elements.text[..]),
                }
                Outcome::Length(length + count)
            }
            Change::Pop(index) => {
                let index = nearest_index(index, value.child_count(pace).await);
                let element = value.child(index, pace).await;
                if let Some(element) = element {
                    edits.remove(element, element);
                }
                Outcome::Popped(element)
            }
            Change::Trim(first, last) => {
                Outcome::Length(trim(value, first, last, edits, pace).await)
            }
        })
    }
}

/// Returns how many elements are left.
async fn trim(
    array: Value<'_>,
    first: i64,
    last: i64,
    edits: &mut Edits<'_>,
    pace: &dyn Pace,
) -> usize {
    let length = array.child_count(pace).await;
    let start = if first >= length as i64 { length } else { nearest_index(first, length) };
    let kept = start..(nearest_index(last, length) + 1).clamp(start, length);
    for removed in [0..kept.start, kept.end..length].into_iter().filter(|it| !it.is_empty()) {
        let first = array.child(removed.start, pace).await;
        if let Some((first, last)) = first.zip(array.child(removed.end - 1, pace).await) {
            edits.remove(first, last);
        }
    }
    kept.len()
}
