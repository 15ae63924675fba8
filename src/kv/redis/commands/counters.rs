//! `INCREX`: a counter with bounds and an expiry time, as rate limiters need one.

use super::conditions::{delete, expiry_time};
use super::hash_expiry::TimeForm;
use super::prelude::*;
use super::strings::{FLOAT_WORK, set, string};
use crate::redis::context::Change;
use crate::store::EventClass;
use crate::{Stay, parse_integer};
use rustc_apfloat::Float;
use rustc_apfloat::ieee::X87DoubleExtended as LongDouble;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("increx", at_least(1), "write denyoom fast @write @string @fast", &[key(0, ReadWrite)],
        run!(increx))
        .writes(LEVEL_11, Growth::Request, Undo::Never, NewExpiry::NotBefore(TimeForm::earliest_option))
        .doc("INCREX key [BYINT n|BYFLOAT n] [LBOUND n] [UBOUND n] [SATURATE] \
              [EX s|PX ms|EXAT s|PXAT ms|PERSIST] [ENX]",
            "add a number within bounds: the result, and what was added"),
];

const BOUND_NAMES: [&str; 2] = ["LBOUND", "UBOUND"];

#[derive(Clone, Copy)]
enum Increment {
    Integer(i64),
    Float(LongDouble),
}

#[derive(Default)]
struct Options<'a> {
    increment: Option<Increment>,
    /// The lower and the upper one. They are read when the kind of the increment is known.
    bounds: [Option<&'a [u8]>; 2],
    saturates: bool,
    time: Option<(TimeForm, &'a [u8])>,
    persists: bool,
    /// `ENX`: the time is only for a key without one.
    keeps_expiry: bool,
}

impl<'a> Options<'a> {
    /// No option may be repeated.
    fn parse(args: &mut Args<'a>) -> Result<Self, String> {
        let mut it = Options::default();
        while let Some(option) = args.option() {
            let has_lifetime = it.time.is_some() || it.persists;
            match (&*option, TimeForm::of_keyword(&option)) {
                (_, Some(form)) if !has_lifetime => it.time = Some((form, args.value()?)),
                (b"persist", _) if !has_lifetime && !it.keeps_expiry => it.persists = true,
                (b"enx", _) if !it.persists && !it.keeps_expiry => it.keeps_expiry = true,
                (b"saturate", _) if !it.saturates => it.saturates = true,
                (b"lbound", _) if it.bounds[0].is_none() => it.bounds[0] = Some(args.value()?),
                (b"ubound", _) if it.bounds[1].is_none() => it.bounds[1] = Some(args.value()?),
                (b"byint", _) if it.increment.is_none() => {
                    let number = named_integer(args.value()?, "Increment")?;
                    it.increment = Some(Increment::Integer(number));
                }
                (b"byfloat", _) if it.increment.is_none() => {
                    let number = named_float(args.value()?, "Increment")?;
                    if number.is_infinite() {
                        return Err("ERR BYFLOAT increment cannot be Infinity".to_owned());
                    }
                    it.increment = Some(Increment::Float(number));
                }
                _ => return Err(syntax_error()),
            }
        }
        Ok(it)
    }

    fn bounds<T: PartialOrd>(
        &self,
        mut bounds: [T; 2],
        parse: fn(&[u8], &str) -> Result<T, String>,
    ) -> Result<[T; 2], String> {
        for ((bound, word), name) in bounds.iter_mut().zip(self.bounds).zip(BOUND_NAMES) {
            if let Some(word) = word {
                *bound = parse(word, name)?;
            }
        }
        if bounds[0] > bounds[1] {
            return Err("ERR LBOUND can't be greater than UBOUND".to_owned());
        }
        Ok(bounds)
    }

    fn expires_at(&self, cx: &Context) -> Result<Option<u64>, String> {
        if self.keeps_expiry && self.time.is_none() {
            return Err("ERR ENX flag requires an expiration".to_owned());
        }
        self.time.map(|(form, number)| expiry_time(cx, form, number, "increx")).transpose()
    }
}

fn named_integer(word: &[u8], name: &str) -> Result<i64, String> {
    parse_integer(word).ok_or_else(|| format!("ERR {name} is not an integer or out of range"))
}

fn named_float(word: &[u8], name: &str) -> Result<LongDouble, String> {
    long_double(word).ok_or_else(|| format!("ERR {name} is not a valid float"))
}

/// An increment with its bounds.
enum Addition {
    Integer(i64, [i64; 2]),
    Float(LongDouble, [LongDouble; 2]),
}

impl Addition {
    fn of(options: &Options<'_>) -> Result<Self, String> {
        Ok(match options.increment.unwrap_or(Increment::Integer(1)) {
            Increment::Integer(number) => {
                Addition::Integer(number, options.bounds([i64::MIN, i64::MAX], named_integer)?)
            }
            Increment::Float(number) => {
                let widest = [-LongDouble::largest(), LongDouble::largest()];
                Addition::Float(number, options.bounds(widest, named_float)?)
            }
        })
    }

    /// Writes the reply, and returns the new value. `None`: it would be out of bounds.
    fn apply(self, cx: &Context, old: &[u8], saturates: bool) -> Result<Option<String>, String> {
        match self {
            Addition::Integer(number, [lowest, highest]) => {
                let old = i128::from(integer(old)?);
                let sum = old + i128::from(number);
                let bounded = sum.clamp(lowest.into(), highest.into());
                let new = (saturates || bounded == sum).then_some(bounded);
                let added = i64::try_from(new.unwrap_or(old) - old)
                    .map_err(|_| "ERR applied increment would overflow")?;
                cx.array(2);
                cx.integer(new.unwrap_or(old) as i64);
                cx.integer(added);
                Ok(new.map(|it| it.to_string()))
            }
            Addition::Float(number, [lowest, highest]) => {
                cx.add_work(2 * FLOAT_WORK);
                let old = named_float(old, "value")?;
                if old.is_infinite() {
                    return Err("ERR value cannot be Infinity".to_owned());
                }
                let sum = (old + number).value;
                let bounded = sum.max(lowest).min(highest);
                let new = (saturates || bounded == sum && sum.is_finite()).then_some(bounded);
                let added = add_long_doubles(new.unwrap_or(old), -old)
                    .map_err(|_| "ERR applied increment would be Infinity")?;
                let text = add_long_doubles(new.unwrap_or(old), LongDouble::ZERO)?;
                cx.array(2);
                cx.double_in_words(&text);
                cx.double_in_words(&added);
                Ok(new.map(|_| text))
            }
        }
    }
}

async fn increx(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let options = Options::parse(&mut args)?;
    let (addition, expires_at) = (Addition::of(&options)?, options.expires_at(cx)?);
    let event = if matches!(addition, Addition::Float(..)) { "incrbyfloat" } else { "incrby" };
    let (old, stay) = string(cx, key).await?;
    let new = addition.apply(cx, old.as_deref().unwrap_or(b"0"), options.saturates)?;
    let Some(new) = new else { return Ok(Replied) };
    let is_mortal = stay != Stay::FOREVER;
    let (stay, stay_event) = match expires_at.filter(|_| !(options.keeps_expiry && is_mortal)) {
        Some(at_ms) if at_ms <= cx.now_ms => {
            if old.is_some() {
                delete(cx, key);
            }
            return Ok(Replied);
        }
        Some(at_ms) => (Stay::until(at_ms), Some("expire")),
        None if options.persists && is_mortal => (Stay::FOREVER, Some("persist")),
        None => (stay, None),
    };
    set(cx, key, (new.as_bytes(), stay), event);
    if let Some(name) = stay_event {
        cx.change_in(cx.db, key, Change::Event(EventClass::Generic, name));
    }
    Ok(Replied)
}
