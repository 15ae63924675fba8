//! Commands on strings and their bits. Each write is one log entry, however many keys it has.

use super::expiry;
use super::leases::lease_id;
use super::prelude::*;
use crate::redis::lcs;
use raftkv_kv::redis::TimeForm;
use raftkv_kv::redis::set_options::{Comparison, Lifetime, SetOptions};
use raftkv_kv::{Blobs, Condition, Expiry, KeyAccess, ReadOp, Request, TimedOp, WriteOp};

pub(super) const FAMILY: Family = Family { group: "string", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("set", at_least(2), Anywhere, "write denyoom @write @string @slow",
        &[key(0, DependsOn(set_access))], set)
        .doc("SET key value [NX|XX|IFEQ old|IFNE old|IFDEQ digest|IFDNE digest] [GET] [EX s|PX ms|EXAT \
              s|PXAT ms|KEEPTTL|LEASE id]",
            "store a value, if the condition holds")
        .differs("It also takes [`LEASE id`](#leases), but not with `IFNE`, `IFDEQ` or `IFDNE`.")
        .also_logged(),
    command("setex", exactly(3), Anywhere, "write denyoom @write @string @slow", &[key(0, Write)],
        |args| set_expiring(args, TimeForm::SECONDS))
        .doc("SETEX key seconds value", "store a value for some seconds"),
    command("psetex", exactly(3), Anywhere, "write denyoom @write @string @slow", &[key(0, Write)],
        |args| set_expiring(args, TimeForm::MILLISECONDS))
        .doc("PSETEX key milliseconds value", "store a value for some milliseconds"),
    command("setnx", exactly(2), Anywhere, "write denyoom @write @string @fast", &[key(0, Write)], setnx)
        .doc("SETNX key value", "store a value if the key does not exist: 1 if so, else 0"),
    command("getset", exactly(2), Anywhere, "write denyoom @write @string @fast", &[key(0, ReadWrite)],
        getset)
        .doc("GETSET key value", "store a value, the old one"),
    command("getdel", exactly(1), Anywhere, "write @write @string @fast", &[key(0, ReadWrite)],
        getdel)
        .doc("GETDEL key", "remove a key, its value"),
    command("getex", at_least(1), Anywhere, "write @write @string @fast", &[key(0, ReadWrite)],
        expiry::getex)
        .doc("GETEX key [EX s|PX ms|EXAT s|PXAT ms|PERSIST]", "the value, and change its expiry time"),
    command("get", exactly(1), Anywhere, "readonly @read @string @fast", &[key(0, Read)], get)
        .doc("GET key", "the value, or nothing"),
    logged("mget"),
    command("mset", at_least(2), Anywhere, "write denyoom @write @string @slow", &[pairs(Write)], mset)
        .doc("MSET key value [key value ...]", "store several values at once"),
    logged("msetnx"),
    command("strlen", exactly(1), Anywhere, "readonly short_reply @read @string @fast",
        &[key(0, Metadata)], strlen)
        .doc("STRLEN key", "the length of the value, 0 if there is none"),
    command("append", exactly(2), Anywhere, "write denyoom @write @string @fast", &[key(0, Write)],
        append)
        .doc("APPEND key value", "add to the end of the value, its new length"),
    logged("getrange"),
    logged("substr"),
    logged("setrange"),
    logged("getbit"),
    logged("setbit"),
    logged("bitcount"),
    command("lcs", at_least(2), NoMulti, "readonly @read @string @slow", &[key(0, Read), key(1, Read)],
        longest_common)
        .doc("LCS key key [LEN] [IDX [MINMATCHLEN n] [WITHMATCHLEN]]",
            "what two values have in common, in this order"),
    command("delifeq", exactly(2), Anywhere, "write @write @string @fast", &[key(0, ReadWrite)],
        delifeq)
        .doc("DELIFEQ key value", "remove the key if it has the value: 1 if so, else 0")
        .differs("As in Valkey."),
    command("cas", exactly(3), Anywhere, "write denyoom @write @string @fast", &[key(0, ReadWrite)], cas)
        .doc("CAS key old new", "store new if the value is old: 1 if so, else 0")
        .differs("Not in Redis. Removes an expiry time, as `SET` does."),
    command("incr", exactly(1), Anywhere, "write denyoom @write @string @fast", &[key(0, ReadWrite)],
        incr)
        .doc("INCR key", "add 1 to a number, the result"),
    command("decr", exactly(1), Anywhere, "write denyoom @write @string @fast", &[key(0, ReadWrite)],
        decr)
        .doc("DECR key", "subtract 1 from a number, the result"),
    command("incrby", exactly(2), Anywhere, "write denyoom @write @string @fast", &[key(0, ReadWrite)],
        incrby)
        .doc("INCRBY key n", "add n to a number, the result"),
    command("decrby", exactly(2), Anywhere, "write denyoom @write @string @fast", &[key(0, ReadWrite)],
        decrby)
        .doc("DECRBY key n", "subtract n from a number, the result"),
    logged("incrbyfloat"),
];

fn set(args: &mut Args<'_>) -> Parsed {
    let [key, value] = args.take()?;
    if args.is_empty() {
        return write(WriteOp::Put { key, value }, Shape::Plain);
    }
    let SetOptions { must_exist, comparison, wants_old: get, lifetime } = SetOptions::parse(args)?;
    let condition = match (comparison, must_exist) {
        (Some((Comparison::EQUAL, expected)), _) => Condition::Equals(expected),
        // No typed operation has the other comparisons.
        (Some(_), _) => return invoke(args),
        (None, Some(true)) => Condition::Present,
        (None, Some(false)) => Condition::Absent,
        (None, None) => Condition::Always,
    };
    let expiry = match lifetime {
        Some(Lifetime::Time(form, number)) => expiry::positive(number, form, args.name)?,
        Some(Lifetime::Lease(id)) => Expiry::Lease(lease_id(id)?),
        Some(Lifetime::Keep) => Expiry::Keep,
        None => Expiry::Never,
    };
    let shape = if get { Shape::Old } else { Shape::OkOrNull };
    match expiry == Expiry::Never {
        true => write(WriteOp::Set { key, value, condition, get }, shape),
        false => write_timed(TimedOp::Set { key, value, condition, get, expiry }, shape),
    }
}

/// With `GET` or a comparison, the reply says something about the old value.
fn set_access(args: &[&[u8]]) -> KeyAccess {
    let reveals = |word: &&[u8]| {
        matches!(&*Keyword::new(word), b"get" | b"ifeq" | b"ifne" | b"ifdeq" | b"ifdne")
    };
    if args.iter().skip(2).any(reveals) { KeyAccess::BOTH } else { KeyAccess::WRITE }
}

fn set_expiring(args: &mut Args<'_>, unit: TimeForm) -> Parsed {
    let [key, time, value] = args.take()?;
    let expiry = expiry::positive(time, unit, args.name)?;
    let op = TimedOp::Set { key, value, condition: Condition::Always, get: false, expiry };
    write_timed(op, Shape::OkOrNull)
}

fn setnx(args: &mut Args<'_>) -> Parsed {
    let [key, value] = args.take()?;
    write(WriteOp::Set { key, value, condition: Condition::Absent, get: false }, Shape::Flag)
}

fn getset(args: &mut Args<'_>) -> Parsed {
    let [key, value] = args.take()?;
    write(WriteOp::Set { key, value, condition: Condition::Always, get: true }, Shape::Old)
}

fn getdel(args: &mut Args<'_>) -> Parsed {
    let [key] = args.take()?;
    write(WriteOp::Remove { key, expected: None, get: true }, Shape::Old)
}

fn get(args: &mut Args<'_>) -> Parsed {
    let [key] = args.take()?;
    ask(Request::Get { key: key.into() }, Shape::Plain)
}

fn mset(args: &mut Args<'_>) -> Parsed {
    let pairs = Blobs::to_bytes(args.pairs()?.iter().copied());
    let pairs = Blobs::new(&pairs).map_err(|malformed| format!("ERR {malformed}"))?;
    write(WriteOp::PutMany { pairs }, Shape::Plain)
}

fn strlen(args: &mut Args<'_>) -> Parsed {
    read(ReadOp::Lengths(shared(args.rest())), Shape::Length)
}

fn append(args: &mut Args<'_>) -> Parsed {
    let [key, value] = args.take()?;
    write(WriteOp::Append { key, value, bytes_max: args.limits.value_bytes_max }, Shape::Plain)
}

fn longest_common(args: &mut Args<'_>) -> Parsed {
    let keys = args.take::<2>()?;
    read(ReadOp::Values(shared(&keys)), Shape::Lcs(lcs::options(args.rest())?))
}

fn delifeq(args: &mut Args<'_>) -> Parsed {
    let [key, value] = args.take()?;
    write(WriteOp::Remove { key, expected: Some(value), get: false }, Shape::Flag)
}

fn cas(args: &mut Args<'_>) -> Parsed {
    let [key, old, value] = args.take()?;
    write(WriteOp::CompareAndSet { key, expected: Some(old), value }, Shape::Plain)
}

fn incr(args: &mut Args<'_>) -> Parsed {
    let [key] = args.take()?;
    write(WriteOp::Increment { key, delta: 1 }, Shape::Plain)
}

fn decr(args: &mut Args<'_>) -> Parsed {
    let [key] = args.take()?;
    write(WriteOp::Increment { key, delta: -1 }, Shape::Plain)
}

fn incrby(args: &mut Args<'_>) -> Parsed {
    let [key, delta] = args.take()?;
    write(WriteOp::Increment { key, delta: integer(delta)? }, Shape::Plain)
}

fn decrby(args: &mut Args<'_>) -> Parsed {
    let [key, delta] = args.take()?;
    let delta = integer(delta)?.checked_neg().ok_or("ERR decrement would overflow")?;
    write(WriteOp::Increment { key, delta }, Shape::Plain)
}
