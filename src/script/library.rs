//! The functions in Rust that `prelude.lua` hands to scripts or builds on.

use super::format::before_zero;
use super::json_options::{JSON_SETTERS, JsonOptions, configure};
use super::meter::Meter;
use super::native::{self, Call, ErrorReply, as_number, describe};
use super::{format, json, msgpack, strings, structs};
use crate::host::cpu_time;
use crate::kv::hex;
use crate::protocol::redis::REDIS_VERSION;
use crate::protocol::redis::resp::Version;
use mlua::{Lua, Result, Table, Value};
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, digest};
use std::cell::Cell;
use std::rc::Rc;

/// What a script can set for itself. It is reset for the next one.
#[derive(Default)]
pub struct Settings {
    /// Of `redis.setresp`.
    pub version: Cell<Version>,
    /// The 48 bits of POSIX's `lrand48`, so that a seed gives the same numbers as in Redis.
    random: Cell<u64>,
    json: Cell<JsonOptions>,
}

impl Settings {
    pub fn reset(&self, seed: u32) {
        self.version.set(Version::Resp2);
        self.json.take();
        self.seed(seed);
    }

    fn seed(&self, seed: u32) {
        self.random.set(u64::from(seed) << 16 | 0x330E);
    }

    /// From 0 to below 1.
    fn random(&self) -> f64 {
        let state = self.random.get().wrapping_mul(0x5_DEEC_E66D).wrapping_add(0xB) % (1 << 48);
        self.random.set(state);
        f64::from((state >> 17) as i32 % i32::MAX) / f64::from(i32::MAX)
    }
}

/// Names a script. It protects nothing.
pub fn sha1hex(text: &[u8]) -> String {
    hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, text).as_ref())
}

/// All of them, by name.
pub fn natives(lua: &Lua, meter: &Rc<Meter>, settings: &Rc<Settings>) -> Result<Table> {
    let table = lua.create_table()?;
    macro_rules! add {
        ($($name:literal => $body:expr),* $(,)?) => {$({
            let settings = Rc::clone(settings);
            let body: fn(&Call<'_>, &Settings) -> _ = $body;
            table.raw_set($name, native::function(lua, meter, move |call| body(call, &settings))?)?;
        })*};
    }
    add! {
        "find" => |call, _| strings::find(call),
        "match" => |call, _| strings::first_match(call),
        "next_match" => |call, _| strings::next_match(call),
        "text_and_pattern" => |call, _| strings::text_and_pattern(call),
        "gsub" => |call, _| strings::gsub(call),
        "rep" => |call, _| strings::rep(call),
        "concat" => |call, _| strings::concat(call),
        "format" => |call, _| format::format(call),
        "encode" => |call, settings| json::encode(call, settings.json.get()),
        "decode" => |call, settings| json::decode(call, settings.json.get()),
        "pack_message" => |call, _| msgpack::pack(call),
        "unpack_message" => |call, _| msgpack::unpack(call),
        "unpack_one" => |call, _| msgpack::unpack_one(call),
        "unpack_limit" => |call, _| msgpack::unpack_limit(call),
        "pack" => |call, _| structs::pack(call),
        "unpack" => |call, _| structs::unpack(call),
        "size" => |call, _| structs::size(call),
        "char" => |call, _| strings::char(call),
        "max" => |call, _| extreme(call, f64::gt),
        "min" => |call, _| extreme(call, f64::lt),
        "random" => random,
        "randomseed" => |call, settings| call.int(1).map(|seed| settings.seed(seed as u32)),
        "sha1hex" => |call, _| hash(call),
        "status_reply" => |call, _| single_field(call, "ok"),
        "error_reply" => |call, _| single_field(call, "err"),
        "setresp" => set_resp,
        "set_repl" => |call, _| set_repl(call),
        "log" => |call, _| log(call),
        "clock" => |_, _| Ok(cpu_time().as_secs_f64()),
        "int" => |call, _| call.int(1),
        "look" => |call, _| call.meter.look(call.lua),
        "is_over" => |call, _| Ok(call.meter.is_over()),
        "fail" => |call, _| Err::<(), _>(call.error(call.text(1)?.display())),
        "describe" => |call, _| Ok(match call.get(1) {
            Some(Value::Error(error)) => {
                call.meter.count_error(call.lua, error)?;
                Some(describe(error))
            }
            _ => None,
        }.unzip()),
    }
    for (name, setters) in JSON_SETTERS {
        let settings = Rc::clone(settings);
        let body = move |call: &Call<'_>| configure(call, setters, &settings.json);
        table.raw_set(name, native::function(lua, meter, body)?)?;
    }
    let parts = REDIS_VERSION.split('.').filter_map(|part| part.parse::<i32>().ok());
    table.raw_set("REDIS_VERSION", REDIS_VERSION)?;
    table.raw_set("REDIS_VERSION_NUM", parts.fold(0, |number, part| number << 8 | part))?;
    let array_metatable = lua.create_table()?;
    lua.set_named_registry_value(json::ARRAY_METATABLE, &array_metatable)?;
    table.raw_set(json::ARRAY_METATABLE, array_metatable)?;
    table.raw_set("null", Value::NULL)?;
    table.raw_set("bit", bit(lua, meter)?)?;
    Ok(table)
}

/// `math.max` and `math.min`. Each of thousands of arguments may be a long string of digits.
fn extreme(call: &Call<'_>, is_better: fn(&f64, &f64) -> bool) -> Result<f64> {
    (2..=call.arguments.len()).try_fold(call.number(1)?, |best, place| {
        let number = call.number(place)?;
        Ok(if is_better(&number, &best) { number } else { best })
    })
}

fn random(call: &Call<'_>, settings: &Settings) -> Result<f64> {
    let fraction = settings.random();
    let (low, high) = match call.arguments.len() {
        0 => return Ok(fraction),
        1 => (1.0, f64::from(call.int(1)?)),
        2 => (f64::from(call.int(1)?), f64::from(call.int(2)?)),
        _ => return Err(call.error("wrong number of arguments")),
    };
    match low <= high {
        true => Ok((fraction * (high - low + 1.0)).floor() + low),
        false => Err(call.bad_argument(call.arguments.len(), "interval is empty")),
    }
}

fn hash(call: &Call<'_>) -> Result<String> {
    if call.arguments.len() != 1 {
        return Err(ErrorReply::raise("ERR wrong number of arguments"));
    }
    // In Redis, what is no text counts as the empty string.
    let Ok(text) = call.text(1) else { return Ok(sha1hex(b"")) };
    let mut hash = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    for piece in text.as_bytes().chunks(strings::PIECE_BYTES) {
        hash.update(piece);
        call.spend(piece.len())?;
    }
    Ok(hex(hash.finish().as_ref()))
}

/// `redis.status_reply` and `redis.error_reply`
fn single_field(call: &Call<'_>, field: &str) -> Result<Table> {
    let (Some(Value::String(text)), 1) = (call.get(1), call.arguments.len()) else {
        return call.lua.create_table_from([("err", "ERR wrong number or type of arguments")]);
    };
    if field == "ok" {
        return call.lua.create_table_from([(field, text)]);
    }
    let text = text.as_bytes();
    let text = before_zero(text.strip_prefix(b"-").unwrap_or(&text));
    // The first word is the code, unless it is the only one.
    let (code, mut message) = match memchr::memchr(b' ', text) {
        Some(blank) => (&text[..blank], &text[blank + 1..]),
        None => (&b"ERR"[..], text),
    };
    while let [b'\r' | b'\n', rest @ ..] | [rest @ .., b'\r' | b'\n'] = message {
        message = rest;
    }
    call.spend(text.len())?;
    call.lua.create_table_from([(field, call.string(&[code, b" ", message].concat())?)])
}

fn set_resp(call: &Call<'_>, settings: &Settings) -> Result<()> {
    if call.arguments.len() != 1 {
        return Err(ErrorReply::raise("ERR redis.setresp() requires one argument."));
    }
    settings.version.set(match call.int(1) {
        Ok(2) => Version::Resp2,
        Ok(3) => Version::Resp3,
        _ => return Err(ErrorReply::raise("ERR RESP version must be 2 or 3.")),
    });
    Ok(())
}

/// Redis can keep a script's writes from its replicas. Here all nodes always get them.
fn set_repl(call: &Call<'_>) -> Result<()> {
    match (call.arguments.len(), call.get(1).and_then(as_number).unwrap_or(0.0) as i64) {
        (1, 0..=3) => Ok(()),
        (1, _) => Err(ErrorReply::raise(
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        )),
        _ => Err(ErrorReply::raise("ERR redis.set_repl() requires one argument.")),
    }
}

/// Checks its arguments and writes nothing: clients must not be able to fill the log of a node.
fn log(call: &Call<'_>) -> Result<()> {
    if call.arguments.len() < 2 {
        return Err(ErrorReply::raise("ERR redis.log() requires two arguments or more."));
    }
    match call.int(1) {
        Ok(0..=3) => Ok(()),
        Ok(_) => Err(ErrorReply::raise("ERR Invalid log level.")),
        Err(_) => Err(ErrorReply::raise("ERR First argument must be a number (log level).")),
    }
}

/// The lowest 32 bits of an argument. The addition rounds it, and moves them to the end of the mantissa.
fn bits(call: &Call<'_>, place: usize) -> Result<i32> {
    Ok((call.number(place)? + (3_u64 << 51) as f64).to_bits() as i32)
}

/// The library `bit`, as in LuaJIT: <https://bitop.luajit.org/api.html>
fn bit(lua: &Lua, meter: &Rc<Meter>) -> Result<Table> {
    type Fold = fn(i32, i32) -> i32;
    type Shift = fn(i32, u32) -> i32;
    type Change = fn(i32) -> i32;
    let folds: [(&str, Fold); 3] =
        [("band", |a, b| a & b), ("bor", |a, b| a | b), ("bxor", |a, b| a ^ b)];
    let shifts: [(&str, Shift); 5] = [
        ("lshift", |a, n| a << n),
        ("rshift", |a, n| (a as u32 >> n) as i32),
        ("arshift", |a, n| a >> n),
        ("rol", i32::rotate_left),
        ("ror", i32::rotate_right),
    ];
    let changes: [(&str, Change); 3] =
        [("tobit", |a| a), ("bnot", |a| !a), ("bswap", i32::swap_bytes)];
    let table = lua.create_table()?;
    for (name, fold) in folds {
        let body = move |call: &Call<'_>| {
            let mut others = 2..=call.arguments.len();
            others.try_fold(bits(call, 1)?, |sum, place| Ok(fold(sum, bits(call, place)?)))
        };
        table.raw_set(name, native::function(lua, meter, body)?)?;
    }
    for (name, shift) in shifts {
        let body = move |call: &Call<'_>| Ok(shift(bits(call, 1)?, bits(call, 2)? as u32 & 31));
        table.raw_set(name, native::function(lua, meter, body)?)?;
    }
    for (name, change) in changes {
        table
            .raw_set(name, native::function(lua, meter, move |call| Ok(change(bits(call, 1)?)))?)?;
    }
    let tohex = native::function(lua, meter, |call| {
        let text = format!("{:08x}", bits(call, 1)?);
        let digits = if call.get(2).is_some() { bits(call, 2)? } else { 8 };
        let text = &text[8 - digits.unsigned_abs().min(8) as usize..];
        Ok(if digits < 0 { text.to_ascii_uppercase() } else { text.to_owned() })
    })?;
    table.raw_set("tohex", tohex)?;
    Ok(table)
}
