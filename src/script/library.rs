//! The functions in Rust that `prelude.lua` hands to scripts or builds on.

use super::format::before_zero;
use super::json_options::{JSON_SETTERS, JsonOptions, configure};
use super::loading::CODE_BYTES_MAX;
use super::meter::Meter;
use super::native::{Call, script_line};
use super::numbers::unsigned_in_base;
use super::stack::{Error, Host, Result, Stack, Value};
use super::{format, json, msgpack, strings, structs, tables};
use raftkv_host::cpu_time;
use raftkv_kv::hex;
use raftkv_protocol::redis::REDIS_VERSION;
use raftkv_protocol::redis::resp::Version;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, digest};
use std::cell::Cell;

/// What the functions share during one call into Lua. So whatever a script sets ends with it.
pub struct Run<'a> {
    pub meter: Meter<'a>,
    job: Job<'a>,
    /// Of `redis.setresp`.
    pub version: Cell<Version>,
    /// The script's line, once it has failed.
    pub failed_at: Cell<Option<usize>>,
    /// The 48 bits of POSIX's `lrand48`, so that a seed gives the same numbers as in Redis.
    random: Cell<u64>,
    json: Cell<JsonOptions>,
}

/// What Lua is called for, with the function that only this job has.
#[derive(Clone, Copy)]
pub enum Job<'a> {
    Prelude,
    /// Pushes the next piece of the text.
    Compile(&'a dyn Fn(&Call<'_>) -> Result<()>),
    /// `redis.register_function`
    Load(&'a dyn Fn(&Call<'_>) -> Result<()>),
    /// Sends a command.
    Script(&'a dyn Fn(&Call<'_>, Sending, Version) -> Result<()>),
}

/// `redis.call`, `redis.pcall` and `redis.acl_check_cmd`
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sending {
    Call,
    ProtectedCall,
    Check,
}

impl<'a> Run<'a> {
    pub fn new(meter: Meter<'a>, seed: u32, job: Job<'a>) -> Self {
        let (version, failed_at, random, json) = Default::default();
        let run = Run { meter, job, version, failed_at, random, json };
        run.seed(seed);
        run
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

    fn send(&self, call: &Call<'_>, sending: Sending) -> Result<()> {
        let Job::Script(send) = self.job else {
            return Err(Error::reply("ERR commands can only be called inside a script invocation"));
        };
        send(call, sending, self.version.get())
    }
}

impl Host for Run<'_> {
    fn call(&self, id: usize, stack: &Stack<'_>) -> Result<()> {
        let call = &Call { stack, meter: &self.meter, name: None };
        call.spend(call.count())?;
        match NATIVES.get(id) {
            Some((_, native)) => native(call, self),
            None => configure(call, JSON_SETTERS[id - NATIVES.len()].1, &self.json),
        }
    }

    fn hook(&self, stack: &Stack<'_>) -> Result<()> {
        self.meter.look(stack)
    }

    fn admit_block(&self, bytes: usize) -> Option<u16> {
        self.meter.admit_object(bytes)
    }
}

type Native = fn(&Call<'_>, &Run<'_>) -> Result<()>;

/// The id of a function is its place here. [`JSON_SETTERS`] follow.
static NATIVES: &[(&str, Native)] = &[
    ("call", |call, run| run.send(call, Sending::Call)),
    ("pcall", |call, run| run.send(call, Sending::ProtectedCall)),
    ("acl_check_cmd", |call, run| run.send(call, Sending::Check)),
    ("register_function", register_function),
    ("sha1hex", |call, _| hash(call)),
    ("status_reply", |call, _| single_field(call, "ok")),
    ("error_reply", |call, _| single_field(call, "err")),
    ("setresp", set_resp),
    ("set_repl", |call, _| set_repl(call)),
    ("log", |call, _| log(call)),
    ("tonumber", |call, _| to_number(call)),
    ("pairs", |call, _| tables::pairs(call)),
    ("unpack_list", |call, _| tables::unpack(call)),
    ("insert", |call, _| tables::insert(call)),
    ("remove", |call, _| tables::remove(call)),
    ("maxn", |call, _| tables::highest_place(call)),
    ("concat", |call, _| strings::concat(call)),
    ("find", |call, _| strings::find(call)),
    ("match", |call, _| strings::first_match(call)),
    ("next_match", |call, _| strings::next_match(call)),
    ("text_and_pattern", |call, _| strings::text_and_pattern(call)),
    ("gsub", |call, _| strings::gsub(call)),
    ("rep", |call, _| strings::rep(call)),
    ("char", |call, _| strings::char(call)),
    ("format", |call, _| format::format(call)),
    ("encode", |call, run| json::encode(call, run.json.get())),
    ("decode", |call, run| json::decode(call, run.json.get())),
    ("pack_message", |call, _| msgpack::pack(call)),
    ("unpack_message", |call, _| msgpack::unpack(call)),
    ("unpack_one", |call, _| msgpack::unpack_one(call)),
    ("unpack_limit", |call, _| msgpack::unpack_limit(call)),
    ("pack", |call, _| structs::pack(call)),
    ("unpack", |call, _| structs::unpack(call)),
    ("size", |call, _| structs::size(call)),
    ("max", |call, _| extreme(call, f64::gt)),
    ("min", |call, _| extreme(call, f64::lt)),
    ("random", random),
    ("randomseed", |call, run| call.int(1).map(|seed| run.seed(seed as u32))),
    ("clock", |call, _| call.push_number(cpu_time().as_secs_f64())),
    // The library `bit`, as in LuaJIT: <https://bitop.luajit.org/api.html>
    ("band", |call, _| fold(call, |a, b| a & b)),
    ("bor", |call, _| fold(call, |a, b| a | b)),
    ("bxor", |call, _| fold(call, |a, b| a ^ b)),
    ("lshift", |call, _| shift(call, |a, n| a << n)),
    ("rshift", |call, _| shift(call, |a, n| (a as u32 >> n) as i32)),
    ("arshift", |call, _| shift(call, |a, n| a >> n)),
    ("rol", |call, _| shift(call, i32::rotate_left)),
    ("ror", |call, _| shift(call, i32::rotate_right)),
    ("tobit", |call, _| call.push_number(bits(call, 1)?)),
    ("bnot", |call, _| call.push_number(!bits(call, 1)?)),
    ("bswap", |call, _| call.push_number(bits(call, 1)?.swap_bytes())),
    ("tohex", |call, _| to_hex(call)),
    // Only `prelude.lua` sees the rest.
    ("int", |call, _| call.push_number(call.int(1)?)),
    ("look", |call, _| call.meter.look(call.stack)),
    ("is_over", |call, _| {
        call.stack.push_boolean(call.meter.is_over() || call.stack.has_refused())
    }),
    ("fail", |call, _| Err(call.error(String::from_utf8_lossy(&call.text(1)?)))),
    ("next_piece", |call, run| if let Job::Compile(push) = run.job { push(call) } else { Ok(()) }),
    ("note_line", |call, run| {
        run.failed_at.set(script_line(call.stack));
        call.stack.push_argument(1)
    }),
];

/// Names a script. It protects nothing.
pub fn sha1hex(text: &[u8]) -> String {
    hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, text).as_ref())
}

/// Pushes a table with all functions by their names, and a few constants.
pub fn push_natives(stack: &Stack<'_>) -> Result<()> {
    let names =
        NATIVES.iter().map(|(name, _)| name).chain(JSON_SETTERS.iter().map(|(name, _)| name));
    let parts = REDIS_VERSION.split('.').filter_map(|part| part.parse::<i32>().ok());
    let version = parts.fold(0, |number, part| number << 8 | part);
    stack.push_table((0, 0), |table| {
        for (id, name) in names.enumerate() {
            table.set_field(name, || stack.push_function(id))?;
        }
        table.set_field("REDIS_VERSION", || stack.push_string(REDIS_VERSION.as_bytes()))?;
        table.set_field("REDIS_VERSION_NUM", || stack.push_number(version.into()))?;
        table.set_field("CODE_BYTES_MAX", || stack.push_number(CODE_BYTES_MAX as f64))?;
        table.set_field("null", || stack.push_null())
    })
}

/// A callback may have kept this function from the time when its library was loaded.
fn register_function(call: &Call<'_>, run: &Run<'_>) -> Result<()> {
    let Job::Load(register) = run.job else {
        let why = "ERR redis.register_function can only be called on FUNCTION LOAD command";
        return Err(Error::reply(why));
    };
    call.meter.check_time()?;
    register(call)
}

/// `tonumber`. Lua's own reads each string twice, with the C library's slow `strtod`.
fn to_number(call: &Call<'_>) -> Result<()> {
    let number = match call.int_or(2, 10)? {
        10 if call.count() == 0 => return Err(call.bad_argument(1, "value expected")),
        10 => call.to_number(1)?,
        base => {
            let text = call.text(1)?;
            if !(2..=36).contains(&base) {
                return Err(call.bad_argument(2, "base out of range"));
            }
            call.spend(text.len())?;
            unsigned_in_base(before_zero(&text), base as u32).map(|number| number as f64)
        }
    };
    number.map_or_else(|| call.stack.push_nil(), |number| call.push_number(number))
}

/// `math.max` and `math.min`. Each of thousands of arguments may be a long string of digits.
fn extreme(call: &Call<'_>, is_better: fn(&f64, &f64) -> bool) -> Result<()> {
    let mut best = call.number(1)?;
    for place in 2..=call.count() {
        let number = call.number(place)?;
        best = if is_better(&number, &best) { number } else { best };
    }
    call.push_number(best)
}

fn random(call: &Call<'_>, run: &Run<'_>) -> Result<()> {
    let fraction = run.random();
    let (low, high) = match call.count() {
        0 => return call.push_number(fraction),
        1 => (1.0, f64::from(call.int(1)?)),
        2 => (f64::from(call.int(1)?), f64::from(call.int(2)?)),
        _ => return Err(call.error("wrong number of arguments")),
    };
    match low <= high {
        true => call.push_number((fraction * (high - low + 1.0)).floor() + low),
        false => Err(call.bad_argument(call.count(), "interval is empty")),
    }
}

fn hash(call: &Call<'_>) -> Result<()> {
    if call.count() != 1 {
        return Err(Error::reply("ERR wrong number of arguments"));
    }
    let mut hash = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    // In Redis, what is no text counts as the empty string.
    for piece in call.get(1).and_then(Value::text).unwrap_or_default().chunks(strings::PIECE_BYTES)
    {
        hash.update(piece);
        call.spend(piece.len())?;
    }
    call.push_string(hex(hash.finish().as_ref()).as_bytes())
}

/// `redis.status_reply` and `redis.error_reply`
fn single_field(call: &Call<'_>, field: &str) -> Result<()> {
    let (Some(Value::String(text)), 1) = (call.get(1), call.count()) else {
        let why = b"ERR wrong number or type of arguments";
        return call.push_single_field("err", &mut || call.push_string(why));
    };
    if field == "ok" {
        return call.push_single_field(field, &mut || call.stack.push_argument(1));
    }
    let text = before_zero(text.strip_prefix(b"-").unwrap_or(text));
    // The first word is the code, unless it is the only one.
    let (code, mut message) = match memchr::memchr(b' ', text) {
        Some(blank) => (&text[..blank], &text[blank + 1..]),
        None => (&b"ERR"[..], text),
    };
    while let [b'\r' | b'\n', rest @ ..] | [rest @ .., b'\r' | b'\n'] = message {
        message = rest;
    }
    call.spend(text.len())?;
    call.push_single_field(field, &mut || call.push_string(&[code, b" ", message].concat()))
}

fn set_resp(call: &Call<'_>, run: &Run<'_>) -> Result<()> {
    if call.count() != 1 {
        return Err(Error::reply("ERR redis.setresp() requires one argument."));
    }
    run.version.set(match call.int(1) {
        Ok(2) => Version::Resp2,
        Ok(3) => Version::Resp3,
        _ => return Err(Error::reply("ERR RESP version must be 2 or 3.")),
    });
    Ok(())
}

/// Redis can keep a script's writes from its replicas. Here all nodes always get them.
fn set_repl(call: &Call<'_>) -> Result<()> {
    let flags = if let Some(Value::Number(flags)) = call.get(1) { flags as i64 } else { 0 };
    match (call.count(), flags) {
        (1, 0..=3) => Ok(()),
        (1, _) => Err(Error::reply(
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        )),
        _ => Err(Error::reply("ERR redis.set_repl() requires one argument.")),
    }
}

/// Checks its arguments and writes nothing: clients must not be able to fill the log of a node.
fn log(call: &Call<'_>) -> Result<()> {
    if call.count() < 2 {
        return Err(Error::reply("ERR redis.log() requires two arguments or more."));
    }
    match call.int(1) {
        Ok(0..=3) => Ok(()),
        Ok(_) => Err(Error::reply("ERR Invalid log level.")),
        Err(_) => Err(Error::reply("ERR First argument must be a number (log level).")),
    }
}

/// The lowest 32 bits of an argument. The addition rounds it, and moves them to the end of the mantissa.
fn bits(call: &Call<'_>, place: usize) -> Result<i32> {
    Ok((call.number(place)? + (3_u64 << 51) as f64).to_bits() as i32)
}

fn fold(call: &Call<'_>, combine: fn(i32, i32) -> i32) -> Result<()> {
    let next = |sum, place| bits(call, place).map(|bits| combine(sum, bits));
    call.push_number((2..=call.count()).try_fold(bits(call, 1)?, next)?)
}

fn shift(call: &Call<'_>, shift: fn(i32, u32) -> i32) -> Result<()> {
    call.push_number(shift(bits(call, 1)?, bits(call, 2)? as u32 & 31))
}

fn to_hex(call: &Call<'_>) -> Result<()> {
    let mut text = format!("{:08x}", bits(call, 1)?);
    let digits = if call.count() >= 2 { bits(call, 2)? } else { 8 };
    if digits < 0 {
        text.make_ascii_uppercase();
    }
    call.push_string(&text.as_bytes()[8 - digits.unsigned_abs().min(8) as usize..])
}
