//! Commands that set or read expiry times.

use super::prelude::*;
use crate::redis::Format;
use crate::redis::resp::{put_error, put_null};
use raftkv_kv::redis::TimeForm;
use raftkv_kv::{Expiry, Found, ReadOp, Request, StepOutcome, TimeCondition, TimedOp};

pub(super) const FAMILY: Family = Family { group: "generic", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("expire", at_least(2), Anywhere, "write fast @keyspace @write @fast", &[key(0, Write)],
        |args| expire(args, TimeForm::SECONDS))
        .doc("EXPIRE key seconds [NX|XX|GT|LT]", "let a key expire after some time: 1 if so, else 0"),
    command("pexpire", at_least(2), Anywhere, "write fast @keyspace @write @fast", &[key(0, Write)],
        |args| expire(args, TimeForm::MILLISECONDS))
        .doc("PEXPIRE key milliseconds [NX|XX|GT|LT]", "the same in milliseconds"),
    command("expireat", at_least(2), Anywhere, "write fast @keyspace @write @fast", &[key(0, Write)],
        |args| expire(args, TimeForm::UNIX_SECONDS))
        .doc("EXPIREAT key unix-seconds [NX|XX|GT|LT]", "let a key expire at a time: 1 if so, else 0"),
    command("pexpireat", at_least(2), Anywhere, "write fast @keyspace @write @fast", &[key(0, Write)],
        |args| expire(args, TimeForm::UNIX_MILLISECONDS))
        .doc("PEXPIREAT key unix-milliseconds [NX|XX|GT|LT]", "the same in milliseconds"),
    command("persist", exactly(1), Anywhere, "write fast @keyspace @write @fast", &[key(0, Write)],
        persist)
        .doc("PERSIST key", "remove the expiry time: 1 if there was one, else 0")
        .differs("Takes the key away from its lease, too."),
    command("ttl", exactly(1), Anywhere, "readonly short_reply no_touch @keyspace @read @fast",
        &[key(0, Read)], |args| ttl(args, TimeForm::SECONDS))
        .doc("TTL key", "the seconds until a key expires; -1: never, -2: no such key"),
    command("pttl", exactly(1), Anywhere, "readonly short_reply no_touch @keyspace @read @fast",
        &[key(0, Read)], |args| ttl(args, TimeForm::MILLISECONDS))
        .doc("PTTL key", "the same in milliseconds"),
    command("expiretime", exactly(1), Anywhere, "readonly no_touch @keyspace @read @fast",
        &[key(0, Read)], |args| ttl(args, TimeForm::UNIX_SECONDS))
        .doc("EXPIRETIME key", "the time at which a key expires; -1: never, -2: no such key"),
    command("pexpiretime", exactly(1), Anywhere, "readonly no_touch @keyspace @read @fast",
        &[key(0, Read)], |args| ttl(args, TimeForm::UNIX_MILLISECONDS))
        .doc("PEXPIRETIME key", "the same in milliseconds"),
];

/// The latest time that Redis knows, in milliseconds, with a margin for additions.
const AFTER_MS_MAX: i64 = i64::MAX - (1 << 44);

/// How a reply shows an expiry time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Time {
    /// The time that is left, not the time of the expiry.
    pub is_left: bool,
    /// In seconds, not in milliseconds.
    pub in_seconds: bool,
}

impl Time {
    /// As in Redis: -2 if the key does not exist, -1 if it never expires.
    pub fn number(self, expires_at: Option<u64>, now: u64) -> i64 {
        let time = match expires_at {
            None => return -2,
            Some(0) => return -1,
            Some(at) if self.is_left => at.saturating_sub(now),
            Some(at) => at,
        };
        let time = if self.in_seconds { time.saturating_add(500) / 1000 } else { time };
        i64::try_from(time).unwrap_or(i64::MAX)
    }
}

/// An expiry time for a write or `GETEX`. It must be above 0, and after 1970.
pub(super) fn positive(number: &[u8], unit: TimeForm, command: &str) -> Result<Expiry, String> {
    let number = integer(number)?;
    if number <= 0 {
        return Err(invalid_time(command));
    }
    any_expiry(number, unit, command)
}

/// Times in the past are allowed.
fn any_expiry(number: i64, unit: TimeForm, command: &str) -> Result<Expiry, String> {
    let factor = unit.unit_ms as i64;
    let ms = number.checked_mul(factor).ok_or_else(|| invalid_time(command))?;
    match unit.is_absolute {
        true => Ok(Expiry::At(ms)),
        false if ms > AFTER_MS_MAX => Err(invalid_time(command)),
        false => Ok(Expiry::After(ms)),
    }
}

fn invalid_time(command: &str) -> String {
    format!("ERR invalid expire time in '{command}' command")
}

/// As in Redis, options are checked before the number.
fn expire(args: &mut Args<'_>, unit: TimeForm) -> Parsed {
    let [key, number] = args.take()?;
    let condition = time_condition(args.rest())?;
    let expiry = any_expiry(integer(number)?, unit, args.name)?;
    write_timed(TimedOp::Expire { key, expiry, condition, get: false }, Shape::Flag)
}

fn time_condition(options: &[&[u8]]) -> Result<TimeCondition, String> {
    let (mut nx, mut xx, mut gt, mut lt) = (false, false, false, false);
    for option in options {
        match &*Keyword::new(option) {
            b"nx" => nx = true,
            b"xx" => xx = true,
            b"gt" => gt = true,
            b"lt" => lt = true,
            _ => {
                let option = start_of(option, SHOWN_BYTES_MAX);
                return Err(format!("ERR Unsupported option {option}"));
            }
        }
    }
    if nx && (xx || gt || lt) {
        let text = "ERR NX and XX, GT or LT options at the same time are not compatible";
        return Err(text.to_owned());
    }
    match (nx, xx, gt, lt) {
        (_, _, true, true) => {
            Err("ERR GT and LT options at the same time are not compatible".to_owned())
        }
        (true, ..) => Ok(TimeCondition::Nx),
        // A key without an expiry time never has the earlier one.
        (_, _, true, _) => Ok(TimeCondition::Gt),
        (_, true, _, true) => Ok(TimeCondition::XxLt),
        (_, true, ..) => Ok(TimeCondition::Xx),
        (.., true) => Ok(TimeCondition::Lt),
        _ => Ok(TimeCondition::Always),
    }
}

fn persist(args: &mut Args<'_>) -> Parsed {
    let [key] = args.take()?;
    let (expiry, condition) = (Expiry::Never, TimeCondition::Always);
    write_timed(TimedOp::Expire { key, expiry, condition, get: false }, Shape::Flag)
}

fn ttl(args: &mut Args<'_>, unit: TimeForm) -> Parsed {
    let [key] = args.take()?;
    let time = Time { is_left: !unit.is_absolute, in_seconds: unit.unit_ms == 1000 };
    read(ReadOp::Expiry(key.into()), Shape::Time(time))
}

/// Redis looks at the key before the time.
fn fail_if_exists(key: &[u8], error: String) -> Parsed {
    let format = Format::with(move |found, version, out| match found {
        StepOutcome::Found(Found::Lengths(lengths)) if lengths[..] == [None] => {
            put_null(out, version)
        }
        StepOutcome::Found(_) | StepOutcome::Written(_) => put_error(out, &error),
    });
    read(ReadOp::Lengths(vec![key.into()]), format)
}

/// As in Redis, an option may be repeated, and its last number counts.
pub(super) fn getex(args: &mut Args<'_>) -> Parsed {
    let [key] = args.take()?;
    let options = args.rest();
    let unit = |option: &[u8]| TimeForm::of_keyword(&Keyword::new(option));
    let expiry = match options {
        [] => return ask(Request::Get { key: key.into() }, Shape::Plain),
        _ if options.iter().all(|option| option.eq_ignore_ascii_case(b"persist")) => Expiry::Never,
        [option, .., number]
            if options.chunks(2).all(|pair| pair.len() == 2 && unit(pair[0]) == unit(option)) =>
        {
            match positive(number, unit(option).ok_or(SYNTAX_ERROR)?, args.name) {
                Ok(expiry) => expiry,
                Err(error) => return fail_if_exists(key, error),
            }
        }
        _ => return Err(syntax_error()),
    };
    write_timed(
        TimedOp::Expire { key, expiry, condition: TimeCondition::Always, get: true },
        Shape::Old,
    )
}
