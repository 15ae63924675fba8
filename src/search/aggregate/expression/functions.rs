//! The functions of expressions. Each takes time in proportion to its arguments. As in Redis, those on
//! texts count bytes, and know only the case of ASCII.

use super::dates::{self, Date};
use crate::aggregate::row::{ROW_BYTES_MAX, row_too_large};
use crate::aggregate::value::Value;
use crate::arguments::{quoted, unsupported};
use crate::geo::parse_point;
use raftkv_util::earth::Position;

/// As in Redis, `split` leaves out further parts.
const SPLIT_PARTS_MAX: usize = 1024;

type Outcome = Result<Value, String>;
pub(super) type Plain = fn(&[Value]) -> Outcome;

pub(super) struct Function {
    pub name: &'static str,
    arguments_min: usize,
    arguments_max: usize,
    pub body: Body,
}

#[derive(Clone, Copy)]
pub(super) enum Body {
    Plain(Plain),
    /// Its search can take long, so it pauses.
    Contains,
}

const fn row(name: &'static str, min: usize, max: usize, call: Plain) -> Function {
    Function { name, arguments_min: min, arguments_max: max, body: Body::Plain(call) }
}

static FUNCTIONS: [Function; 30] = [
    row("abs", 1, 1, |args| math(args, f64::abs)),
    row("ceil", 1, 1, |args| math(args, f64::ceil)),
    row("exp", 1, 1, |args| math(args, f64::exp)),
    row("floor", 1, 1, |args| math(args, f64::floor)),
    row("log", 1, 1, |args| math(args, f64::ln)),
    row("log2", 1, 1, |args| math(args, f64::log2)),
    row("sqrt", 1, 1, |args| math(args, f64::sqrt)),
    row("geodistance", 2, 4, geodistance),
    // The parser handles the `exists` of a column. Any other argument has a value.
    row("exists", 1, 1, |_| Ok(Value::truth(true))),
    row("lower", 1, 1, |args| recase(args, <[u8]>::to_ascii_lowercase)),
    row("upper", 1, 1, |args| recase(args, <[u8]>::to_ascii_uppercase)),
    row("strlen", 1, 1, |args| Ok(Value::Number(text(args, 0, "strlen")?.len() as f64))),
    row("startswith", 2, 2, startswith),
    Function { name: "contains", arguments_min: 2, arguments_max: 2, body: Body::Contains },
    row("substr", 3, 3, substr),
    row("format", 1, u16::MAX as usize, format),
    row("split", 1, 3, split),
    row("to_number", 1, 1, to_number),
    row("to_str", 1, 1, |args| Ok(Value::text(&args[0].shown().unwrap_or_default()))),
    row("timefmt", 1, 2, timefmt),
    row("parsetime", 2, 2, parsetime),
    row("minute", 1, 1, |args| of_date(args, |it| it.time - it.time % 60)),
    row("hour", 1, 1, |args| of_date(args, |it| it.time - it.time % 3600)),
    row("day", 1, 1, |args| of_date(args, |it| dates::midnight(it.year, it.month, it.day))),
    row("month", 1, 1, |args| of_date(args, |it| dates::midnight(it.year, it.month, 1))),
    row("year", 1, 1, |args| of_date(args, |it| it.year)),
    row("monthofyear", 1, 1, |args| of_date(args, |it| it.month - 1)),
    row("dayofmonth", 1, 1, |args| of_date(args, |it| it.day)),
    row("dayofweek", 1, 1, |args| of_date(args, Date::weekday)),
    row("dayofyear", 1, 1, |args| of_date(args, Date::days_since_new_year)),
];

impl Function {
    pub fn named(name: &[u8]) -> Result<&'static Function, String> {
        if name.eq_ignore_ascii_case(b"matched_terms") {
            return Err(unsupported("matched_terms"));
        }
        let found = FUNCTIONS.iter().find(|it| name.eq_ignore_ascii_case(it.name.as_bytes()));
        found.ok_or_else(|| format!("Unknown function name '{}'", quoted(name)))
    }

    pub fn check_count(&self, count: usize) -> Result<(), String> {
        let (name, min, max) = (self.name, self.arguments_min, self.arguments_max);
        if (min..=max).contains(&count) {
            return Ok(());
        }
        let expected =
            if min == max { min.to_string() } else { format!("between {min} and {max}") };
        Err(format!("Function '{name}' expects {expected} arguments, but got {count}"))
    }
}

fn wrong_type(at: usize, function: &str, expected: &str) -> String {
    format!("Invalid type for argument {at} in function '{function}'. Expected {expected}")
}

pub(super) fn text<'a>(args: &'a [Value], at: usize, function: &str) -> Result<&'a [u8], String> {
    if let Value::Text(text) = &args[at] {
        Ok(text)
    } else {
        Err(wrong_type(at, function, "string"))
    }
}

#[inline(never)]
fn math(args: &[Value], compute: fn(f64) -> f64) -> Outcome {
    Ok(Value::Number(args[0].number().map_or(f64::NAN, compute)))
}

#[inline(never)]
fn of_date(args: &[Value], part: fn(&Date) -> i64) -> Outcome {
    let date = args[0].number().filter(|it| *it >= 0.0).and_then(Date::at);
    Ok(date.map_or(Value::Null, |it| Value::Number(part(&it) as f64)))
}

#[inline(never)]
fn recase(args: &[Value], convert: fn(&[u8]) -> Vec<u8>) -> Outcome {
    Ok(if let Value::Text(text) = &args[0] { Value::text(&convert(text)) } else { Value::Null })
}

/// Each of the two places is a text, or a longitude and a latitude.
fn geodistance(mut args: &[Value]) -> Outcome {
    let mut place = || {
        let first = args.split_off_first()?;
        match (first.number(), first) {
            (Some(longitude), _) => {
                Position::new(longitude, args.split_off_first()?.number()?).ok()
            }
            (None, Value::Text(text)) => parse_point(text),
            (None, _) => None,
        }
    };
    let meters = place().zip(place()).map_or(f64::NAN, |(one, other)| one.distance(other));
    Ok(Value::Number((meters * 100.0).round() / 100.0))
}

fn startswith(args: &[Value]) -> Outcome {
    Ok(Value::truth(text(args, 0, "startswith")?.starts_with(text(args, 1, "startswith")?)))
}

/// A negative offset counts from the end, and so does the end that a negative length gives.
fn substr(args: &[Value]) -> Outcome {
    let whole = text(args, 0, "substr")?;
    let place = |at: usize, len: usize| match args[at] {
        Value::Number(number) if number <= -1.0 => Ok(len.saturating_sub(-number as usize)),
        Value::Number(number) => Ok(len.min(number as usize)),
        _ => Err(wrong_type(at, "substr", "number")),
    };
    let rest = &whole[place(1, whole.len())?..];
    Ok(Value::text(&rest[..place(2, rest.len())?]))
}

fn format(args: &[Value]) -> Outcome {
    let (mut pattern, mut values) = (text(args, 0, "format")?.iter(), args[1..].iter());
    let mut out = Vec::new();
    while let Some(&byte) = pattern.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        match pattern.next().ok_or("Bad format string!")? {
            b'%' => out.push(b'%'),
            b's' => match values.next().ok_or("Not enough arguments for format")? {
                Value::Null => out.extend_from_slice(b"(null)"),
                value => out.extend_from_slice(&value.shown().unwrap_or_default()),
            },
            _ => return Err("Unknown format specifier passed".to_owned()),
        }
        if out.len() > ROW_BYTES_MAX {
            return Err(row_too_large());
        }
    }
    Ok(Value::text(&out))
}

/// The further arguments have the bytes that separate, and those that are stripped from each part.
fn split(args: &[Value]) -> Outcome {
    let mut sets = [[false; 256]; 2];
    for (at, default) in [&b","[..], b" "].into_iter().enumerate() {
        let bytes = if at + 1 < args.len() { text(args, at + 1, "split")? } else { default };
        bytes.iter().for_each(|byte| sets[at][usize::from(*byte)] = true);
    }
    let is_kept = |byte: &u8| !sets[1][usize::from(*byte)];
    let parts = text(args, 0, "split")?.split(|byte| sets[0][usize::from(*byte)]);
    let stripped = parts
        .filter_map(|it| Some(&it[it.iter().position(is_kept)?..=it.iter().rposition(is_kept)?]));
    let mut elements = Vec::new();
    stripped.take(SPLIT_PARTS_MAX).for_each(|part| Value::text(part).put(&mut elements));
    Ok(Value::List(elements.into()))
}

fn to_number(args: &[Value]) -> Outcome {
    args[0].number().map(Value::Number).ok_or_else(|| {
        let text = quoted(&args[0].shown().unwrap_or_default());
        format!("to_number: cannot convert string '{text}'")
    })
}

fn timefmt(args: &[Value]) -> Outcome {
    let pattern = if args.len() == 2 { text(args, 1, "timefmt")? } else { b"%FT%TZ" };
    let Some(date) = args[0].number().and_then(Date::at) else { return Ok(Value::Null) };
    let shown = date.format(pattern)?;
    Ok(if shown.is_empty() { Value::Null } else { Value::text(&shown) })
}

fn parsetime(args: &[Value]) -> Outcome {
    let time = dates::parse(text(args, 0, "parsetime")?, text(args, 1, "parsetime")?)?;
    Ok(time.map_or(Value::Null, |it| Value::Number(it as f64)))
}
