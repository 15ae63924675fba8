//! Writes of strings that depend on the old value, on its digest, or on whether keys exist.

use super::hash_expiry::TimeForm;
use super::prelude::*;
use super::strings::string;
use crate::redis::context::Change;
use crate::redis::set_options::{Comparison, Lifetime, SetOptions};
use crate::store::EventClass;
use crate::{KeyAccess, Stay};
use xxhash_rust::xxh3::xxh3_64;

/// Clients reach `set` and `digest` through the rows of those names in `protocol/redis/commands/`, and
/// only with the arguments that no typed operation can express.
#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("set", at_least(2), "write denyoom @write @string @slow", &[key(0, ReadWrite)], run!(set))
        .writes(LEVEL_8, Growth::Request, Undo::Never,
            NewExpiry::NotBefore(TimeForm::earliest_option))
        .doc("SET key value IFNE old|IFDEQ digest|IFDNE digest [option ...]",
            "store a value, if the condition holds"),
    command("digest", exactly(1), "readonly @read @string @fast", &[key(0, Read)], run!(digest))
        .reads(LEVEL_8)
        .returns(extent::nothing)
        .doc("DIGEST key", "a hash of the value"),
    command("msetex", at_least(3), "write denyoom @write @string @slow", &[counted_pairs(0, Write)],
        run!(msetex))
        .writes(LEVEL_8, Growth::Request, Undo::Never,
            NewExpiry::NotBefore(TimeForm::earliest_option))
        .doc("MSETEX n key value [key value ...] [NX|XX] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]",
            "store several values with one expiry time: 1 if so, else 0"),
    command("delex", at_least(1), "write fast @write @string @fast", &[key(0, DependsOn(delex_access))],
        run!(delex))
        .writes(LEVEL_8, Growth::None, Undo::Never, NewExpiry::None)
        .doc("DELEX key [IFEQ value|IFNE value|IFDEQ digest|IFDNE digest]",
            "remove a key, if the condition holds: 1 if so, else 0"),
];

const DIGEST_DIGITS: usize = 16;

fn digest_of(value: &[u8]) -> String {
    format!("{:0DIGEST_DIGITS$x}", xxh3_64(value))
}

async fn digest(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let Some(value) = string(cx, key).await?.0 else { return Ok(cx.null()) };
    cx.step(value.len()).await;
    Ok(cx.bulk(digest_of(&value).as_bytes()))
}

impl Comparison {
    /// As in Redis, a digest is only checked if there is a value to compare it with.
    fn holds(self, cx: &Context, value: Option<&[u8]>, argument: &[u8]) -> Result<bool, String> {
        cx.add_work(value.map_or(0, <[u8]>::len) as u64);
        let is_equal = match value {
            None => false,
            Some(value) if !self.is_of_digest => value == argument,
            Some(value) if argument.len() == DIGEST_DIGITS => {
                argument.eq_ignore_ascii_case(digest_of(value).as_bytes())
            }
            Some(_) => {
                return Err(format!("ERR must be exactly {DIGEST_DIGITS} hexadecimal characters"));
            }
        };
        Ok(is_equal == self.wants_equal)
    }
}

/// The expiry time that the options give, in milliseconds of Unix time. Only the typed `SET` has leases.
fn expires_at(
    cx: &Context,
    options: &SetOptions<'_>,
    command: &str,
) -> Result<Option<u64>, String> {
    match options.lifetime {
        None | Some(Lifetime::Keep) => Ok(None),
        Some(Lifetime::Lease(_)) => Err(syntax_error()),
        Some(Lifetime::Time(form, number)) => expiry_time(cx, form, number, command).map(Some),
    }
}

pub fn expiry_time(
    cx: &Context,
    form: TimeForm,
    number: &[u8],
    command: &str,
) -> Result<u64, String> {
    let is_positive = integer(number)? > 0;
    let at_ms = form.of_word(number, cx.now_ms).filter(|at| is_positive && *at <= i64::MAX as u64);
    at_ms.ok_or_else(|| format!("ERR invalid expire time in '{command}' command"))
}

pub fn delete(cx: &Context, key: &[u8]) {
    cx.change_in(cx.db, key, Change::Delete);
    cx.change_in(cx.db, key, Change::Event(EventClass::Generic, "del"));
}

/// `old` is the stay of the key, if it exists.
fn write(
    cx: &Context,
    (key, value): (&[u8], &[u8]),
    old: Option<Stay>,
    options: &SetOptions<'_>,
    expires_at: Option<u64>,
) {
    let keeps_stay = matches!(options.lifetime, Some(Lifetime::Keep));
    let stay = match expires_at {
        Some(at_ms) if at_ms <= cx.now_ms => return old.into_iter().for_each(|_| delete(cx, key)),
        Some(at_ms) => Stay::until(at_ms),
        None => old.filter(|_| keeps_stay).unwrap_or(Stay::FOREVER),
    };
    super::strings::set(cx, key, (value, stay), "set");
    if expires_at.is_some() {
        cx.change_in(cx.db, key, Change::Event(EventClass::Generic, "expire"));
    }
}

async fn set(cx: &Context, mut args: Args<'_>) -> Done {
    let [key, value] = args.take()?;
    let options = SetOptions::parse(&mut args)?;
    let expires_at = expires_at(cx, &options, args.name)?;
    let (comparison, argument) = options.comparison.ok_or_else(syntax_error)?;
    let (old, stay) = string(cx, key).await?;
    let holds = comparison.holds(cx, old.as_deref(), argument)?;
    // The reply comes first, because a command that has written cannot be given up for its length.
    match options.wants_old {
        true => cx.value(old.as_deref()).await,
        false if holds => cx.ok(),
        false => cx.null(),
    };
    if holds {
        write(cx, (key, value), old.map(|_| stay), &options, expires_at);
    }
    Ok(Replied)
}

async fn msetex(cx: &Context, mut args: Args<'_>) -> Done {
    const NOT_A_COUNT: &str = "ERR invalid numkeys value";
    let [count] = args.take()?;
    let count = integer_at_least(count, 1, NOT_A_COUNT)?;
    i32::try_from(count).map_err(|_| NOT_A_COUNT)?;
    let words = args.several(2 * count).ok_or("ERR wrong number of key-value pairs")?;
    let (options, (pairs, _)) = (SetOptions::parse(&mut args)?, words.as_chunks());
    if options.wants_old || options.comparison.is_some() {
        return Err(syntax_error());
    }
    let expires_at = expires_at(cx, &options, args.name)?;
    if let Some(must_exist) = options.must_exist {
        for [key, _] in pairs {
            if cx.look(key).await.is_some() != must_exist {
                return Ok(cx.flag(false));
            }
            cx.search(key.len()).await;
        }
    }
    for [key, value] in pairs {
        let old = cx.look(key).await.map(|stored| stored.stay);
        write(cx, (key, value), old, &options, expires_at);
        cx.search(key.len()).await;
    }
    Ok(cx.flag(true))
}

/// With a condition, the reply says something about the value.
fn delex_access(args: &[&[u8]]) -> KeyAccess {
    if args.len() > 1 { KeyAccess::BOTH } else { KeyAccess::WRITE }
}

async fn delex(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let condition = match *args.rest() {
        [] => None,
        [option, argument] => Some((Keyword::new(option), argument)),
        _ => return Err(wrong_number(args.name)),
    };
    let holds = match (cx.look(key).await.map(|stored| stored.data), condition) {
        (None, _) => false,
        (Some(_), None) => true,
        (Some(Data::String(value)), Some((option, argument))) => Comparison::of_option(&option)
            .ok_or("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")?
            .holds(cx, Some(&value), argument)?,
        (Some(Data::Collection(_)), Some(_)) => {
            return Err("ERR Key should be of string type if conditions are specified".to_owned());
        }
    };
    if holds {
        delete(cx, key);
    }
    Ok(cx.flag(holds))
}
