//! Commands about keys and values. Each write is one log entry, however many keys it has.

use super::lcs;
use super::leases::lease_id;
use super::parts::{self, Part};
use super::{
    SYNTAX_ERROR, Shape, Spec, TextCommand, Verb, ask, edits, integer, times, unknown_subcommand,
    write, wrong_number,
};
use crate::kv::{Blobs, Condition, Expiry, Limits, ReadOp, Request, TimedOp, WriteOp};
use std::rc::Rc;
use times::Unit;

pub(super) fn command(spec: &Spec, args: &[&[u8]], limits: &Limits) -> Result<TextCommand, String> {
    let increment = |key, delta| write(WriteOp::Increment { key, delta }, Shape::Plain);
    Ok(match (spec.verb, args) {
        (Verb::Set, [key, value, options @ ..]) => set(key, value, options, spec.name)?,
        (Verb::SetEx, [key, seconds, value]) => {
            let unit = Unit { in_seconds: true, is_absolute: false };
            set_until(key, value, times::expiry(seconds, unit, spec.name)?)
        }
        (Verb::PSetEx, [key, milliseconds, value]) => {
            let unit = Unit { in_seconds: false, is_absolute: false };
            set_until(key, value, times::expiry(milliseconds, unit, spec.name)?)
        }
        (Verb::SetNx, [key, value]) => {
            let condition = Condition::Absent;
            write(WriteOp::Set { key, value, condition, get: false }, Shape::Flag)
        }
        (Verb::GetSet, [key, value]) => {
            let condition = Condition::Always;
            write(WriteOp::Set { key, value, condition, get: true }, Shape::Old)
        }
        (Verb::GetDel, [key]) => {
            write(WriteOp::Remove { key, expected: None, get: true }, Shape::Old)
        }
        (Verb::DelIfEq, [key, value]) => {
            let expected = Some(*value);
            write(WriteOp::Remove { key, expected, get: false }, Shape::Flag)
        }
        (Verb::Del, [key]) => write(WriteOp::Delete { key }, Shape::Plain),
        (Verb::Del, keys) => {
            let keys = Blobs::to_bytes(keys.iter().copied());
            let keys = Blobs::new(&keys).map_err(|malformed| format!("ERR {malformed}"))?;
            write(WriteOp::DeleteMany { keys }, Shape::Plain)
        }
        (Verb::MSet, pairs) if !pairs.len().is_multiple_of(2) => {
            return Err(wrong_number(spec.name));
        }
        (Verb::MSet, pairs) => {
            let pairs = Blobs::to_bytes(pairs.iter().copied());
            let pairs = Blobs::new(&pairs).map_err(|malformed| format!("ERR {malformed}"))?;
            write(WriteOp::PutMany { pairs }, Shape::Plain)
        }
        (Verb::Append, [key, value]) => {
            let bytes_max = limits.value_bytes_max;
            write(WriteOp::Append { key, value, bytes_max }, Shape::Plain)
        }
        (Verb::Cas, [key, old, new]) => {
            write(WriteOp::CompareAndSet { key, expected: Some(old), value: new }, Shape::Plain)
        }
        (Verb::Incr, [key]) => increment(key, 1),
        (Verb::Decr, [key]) => increment(key, -1),
        (Verb::IncrBy, [key, n]) => increment(key, integer(n)?),
        (Verb::DecrBy, [key, n]) => {
            increment(key, integer(n)?.checked_neg().ok_or("ERR decrement would overflow")?)
        }
        (Verb::MSetNx, pairs) if !pairs.len().is_multiple_of(2) => {
            return Err(wrong_number(spec.name));
        }
        (Verb::MSetNx, pairs) => ask(edits::put_absent(pairs, limits)?, Shape::Committed),
        (Verb::SetRange, [key, offset, value]) => {
            TextCommand::Edit(edits::set_range(key, offset, value)?)
        }
        (Verb::SetBit, [key, offset, bit]) => TextCommand::Edit(edits::set_bit(key, offset, bit)?),
        (Verb::IncrByFloat, [key, n]) => TextCommand::Edit(edits::add(key, n)?),
        (Verb::Rename, [key, to]) => TextCommand::Edit(edits::rename(key, to, false)),
        (Verb::RenameNx, [key, to]) => TextCommand::Edit(edits::rename(key, to, true)),
        (Verb::Copy, [key, to, options @ ..]) => TextCommand::Edit(edits::copy(key, to, options)?),
        _ => return read(spec, args),
    })
}

/// A command that changes nothing.
fn read(spec: &Spec, args: &[&[u8]]) -> Result<TextCommand, String> {
    Ok(match (spec.verb, args) {
        (Verb::GetRange, [key, first, last]) => {
            part(key, Part::Bytes(integer(first)?, integer(last)?))
        }
        (Verb::GetBit, [key, offset]) => part(key, Part::Bit(parts::bit_offset(offset)?)),
        (Verb::BitCount, [key, range @ ..]) => part(key, Part::BitCount(parts::bit_range(range)?)),
        (Verb::Lcs, [a, b, options @ ..]) => {
            let shape = Shape::Lcs(lcs::options(options)?);
            ask(Request::Read(ReadOp::Values(shared(&[a, b]))), shape)
        }
        (Verb::Object, [what, key @ ..]) => object(what, key)?,
        (Verb::Memory, [what, key @ ..]) => memory(what, key)?,
        (Verb::Touch, keys) => ask(lengths(keys), Shape::Count),
        (Verb::Get, [key]) => ask(Request::Get { key: (*key).into() }, Shape::Plain),
        (Verb::MGet, keys) => ask(Request::Read(ReadOp::Values(shared(keys))), Shape::Plain),
        (Verb::Exists, keys) => ask(lengths(keys), Shape::Count),
        (Verb::StrLen, keys) => ask(lengths(keys), Shape::Length),
        (Verb::Type, keys) => ask(lengths(keys), Shape::Type),
        _ => return Err(wrong_number(spec.name)),
    })
}

fn part(key: &[u8], part: Part) -> TextCommand {
    ask(Request::Read(ReadOp::Values(vec![key.into()])), Shape::Part(part))
}

fn object(what: &[u8], key: &[&[u8]]) -> Result<TextCommand, String> {
    match (what.to_ascii_lowercase().as_slice(), key) {
        (b"encoding", [key]) => Ok(part(key, Part::Encoding)),
        (b"idletime" | b"freq", [_]) => {
            Err("ERR it is not known here when and how often keys are read".to_owned())
        }
        (name @ (b"encoding" | b"idletime" | b"freq"), _) => {
            Err(wrong_number(&format!("object|{}", name.escape_ascii())))
        }
        _ => Err(unknown_subcommand("OBJECT", what)),
    }
}

/// The node always looks at the whole value, so the number of samples does not matter.
fn memory(what: &[u8], args: &[&[u8]]) -> Result<TextCommand, String> {
    if !what.eq_ignore_ascii_case(b"usage") {
        return Err(unknown_subcommand("MEMORY", what));
    }
    let Some((key, samples)) = args.split_first() else { return Err(wrong_number("memory|usage")) };
    match samples {
        [] => {}
        [word, number] if word.eq_ignore_ascii_case(b"samples") => drop(integer(number)?),
        _ => return Err(SYNTAX_ERROR.to_owned()),
    }
    let key_bytes = u32::try_from(key.len()).unwrap_or(u32::MAX);
    Ok(ask(lengths(&[key]), Shape::Memory(key_bytes)))
}

fn shared(keys: &[&[u8]]) -> Vec<Rc<[u8]>> {
    keys.iter().map(|key| (*key).into()).collect()
}

fn lengths(keys: &[&[u8]]) -> Request {
    Request::Read(ReadOp::Lengths(shared(keys)))
}

fn set_until(key: &[u8], value: &[u8], expiry: Expiry) -> TextCommand {
    let op = TimedOp::Set { key, value, condition: Condition::Always, get: false, expiry };
    write(WriteOp::Timed { stamp: 0, op }, Shape::OkOrNull)
}

/// The arguments of `SET` after key and value.
#[derive(Default)]
struct SetOptions<'a> {
    condition: Option<Condition<'a>>,
    get: bool,
    keep_ttl: bool,
    /// As in Redis, the number is only read when all options are known.
    time: Option<(Unit, &'a [u8])>,
    lease: Option<&'a [u8]>,
}

fn set(key: &[u8], value: &[u8], options: &[&[u8]], command: &str) -> Result<TextCommand, String> {
    let SetOptions { condition, get, keep_ttl, time, lease } = set_options(options)?;
    let condition = condition.unwrap_or(Condition::Always);
    let expiry = match (time, lease) {
        (Some((unit, number)), _) => times::expiry(number, unit, command)?,
        (None, Some(id)) => Expiry::Lease(lease_id(id)?),
        (None, None) if keep_ttl => Expiry::Keep,
        (None, None) => Expiry::Never,
    };
    let shape = if get { Shape::Old } else { Shape::OkOrNull };
    Ok(match (condition, get, expiry) {
        (Condition::Always, false, Expiry::Never) => {
            write(WriteOp::Put { key, value }, Shape::Plain)
        }
        (condition, get, Expiry::Never) => {
            write(WriteOp::Set { key, value, condition, get }, shape)
        }
        (condition, get, expiry) => {
            let op = TimedOp::Set { key, value, condition, get, expiry };
            write(WriteOp::Timed { stamp: 0, op }, shape)
        }
    })
}

/// Two conditions or two times contradict each other, and are an error.
fn set_options<'a>(words: &'a [&[u8]]) -> Result<SetOptions<'a>, String> {
    let mut options = SetOptions::default();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let SetOptions { condition, get, keep_ttl, time, lease } = &mut options;
        match (word.to_ascii_lowercase().as_slice(), times::unit(word)) {
            (b"get", _) => *get = true,
            (b"nx", _) if matches!(condition, None | Some(Condition::Absent)) => {
                *condition = Some(Condition::Absent);
            }
            (b"xx", _) if matches!(condition, None | Some(Condition::Present)) => {
                *condition = Some(Condition::Present);
            }
            (b"ifeq", _) if condition.is_none() => {
                *condition = Some(Condition::Equals(words.next().ok_or(SYNTAX_ERROR)?));
            }
            (b"keepttl", _) if time.is_none() && lease.is_none() => *keep_ttl = true,
            (b"lease", _) if time.is_none() && !*keep_ttl && lease.is_none() => {
                *lease = Some(words.next().ok_or(SYNTAX_ERROR)?);
            }
            (_, Some(unit))
                if !*keep_ttl
                    && lease.is_none()
                    && time.as_ref().is_none_or(|(known, _)| *known == unit) =>
            {
                *time = Some((unit, words.next().ok_or(SYNTAX_ERROR)?));
            }
            _ => return Err(SYNTAX_ERROR.to_owned()),
        }
    }
    Ok(options)
}
