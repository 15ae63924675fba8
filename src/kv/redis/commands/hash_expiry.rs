//! The expiry times of the fields of hashes. Like a key, a field stays until an entry of the log removes
//! it.

use super::prelude::*;
use crate::parse_integer;
use crate::redis::context::Change;
use crate::rules::{BOUNDED_FIELD_COUNT, REPLY_BEFORE_REMOVAL};
use crate::store::EventClass;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("hexpire", at_least(5), "write fast @write @hash @fast", &[key(0, Write)],
        run!(expire, TimeForm::SECONDS))
        .writes(LEVEL_7, Growth::Bookkeeping, Undo::Never,
            NewExpiry::NotBefore(|it, now_ms| TimeForm::SECONDS.of_second(it, now_ms)))
        .returns(extent::nothing)
        .doc("HEXPIRE key seconds [NX|XX|GT|LT] FIELDS n field [field ...]",
            "let fields expire after some time"),
    command("hpexpire", at_least(5), "write fast @write @hash @fast", &[key(0, Write)],
        run!(expire, TimeForm::MILLISECONDS))
        .writes(LEVEL_7, Growth::Bookkeeping, Undo::Never,
            NewExpiry::NotBefore(|it, now_ms| TimeForm::MILLISECONDS.of_second(it, now_ms)))
        .returns(extent::nothing)
        .doc("HPEXPIRE key milliseconds [NX|XX|GT|LT] FIELDS n field [field ...]",
            "the same in milliseconds"),
    command("hexpireat", at_least(5), "write fast @write @hash @fast", &[key(0, Write)],
        run!(expire, TimeForm::UNIX_SECONDS))
        .writes(LEVEL_7, Growth::Bookkeeping, Undo::Never,
            NewExpiry::NotBefore(|it, now_ms| TimeForm::UNIX_SECONDS.of_second(it, now_ms)))
        .returns(extent::nothing)
        .doc("HEXPIREAT key unix-seconds [NX|XX|GT|LT] FIELDS n field [field ...]",
            "let fields expire at a time"),
    command("hpexpireat", at_least(5), "write fast @write @hash @fast", &[key(0, Write)],
        run!(expire, TimeForm::UNIX_MILLISECONDS))
        .writes(LEVEL_7, Growth::Bookkeeping, Undo::Never,
            NewExpiry::NotBefore(|it, now_ms| TimeForm::UNIX_MILLISECONDS.of_second(it, now_ms)))
        .returns(extent::nothing)
        .doc("HPEXPIREAT key unix-milliseconds [NX|XX|GT|LT] FIELDS n field [field ...]",
            "the same in milliseconds"),
    command("hpersist", at_least(4), "write fast @write @hash @fast", &[key(0, Write)], run!(persist))
        .writes(LEVEL_7, Growth::None, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("HPERSIST key FIELDS n field [field ...]", "remove the expiry times of fields"),
    command("hgetex", at_least(4), "write fast @write @hash @fast", &[key(0, ReadWrite)], run!(hgetex))
        .writes(LEVEL_8, Growth::None, Undo::Always, NewExpiry::NotBefore(TimeForm::earliest_option))
        .doc("HGETEX key [EX s|PX ms|EXAT s|PXAT ms|PERSIST] FIELDS n field [field ...]",
            "the values of fields, and change their expiry times"),
    command("hsetex", at_least(5), "write denyoom fast @write @hash @fast", &[key(0, Write)],
        run!(hsetex))
        .writes(LEVEL_8, Growth::Request, Undo::Never, NewExpiry::NotBefore(TimeForm::earliest_option))
        .returns(extent::nothing)
        .doc("HSETEX key [NX|XX] [FNX|FXX] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL] FIELDS n field value \
              [field value ...]",
            "store fields with an expiry time: 1 if so, else 0")
        .differs("`NX` and `XX` are those of Valkey."),
    command("hgetdel", at_least(4), "write fast @write @hash @fast", &[key(0, ReadWrite)], run!(hgetdel))
        .writes(LEVEL_8, Growth::None, Undo::BelowLevel10, NewExpiry::None)
        .returns(|command, _| Some(command.argument_count().saturating_sub(3)))
        .doc("HGETDEL key FIELDS n field [field ...]", "remove fields, their values"),
    command("httl", at_least(4), "readonly fast @read @hash @fast", &[key(0, Read)],
        run!(ttl, TimeForm::SECONDS))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("HTTL key FIELDS n field [field ...]", "the seconds until fields expire"),
    command("hpttl", at_least(4), "readonly fast @read @hash @fast", &[key(0, Read)],
        run!(ttl, TimeForm::MILLISECONDS))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("HPTTL key FIELDS n field [field ...]", "the same in milliseconds"),
    command("hexpiretime", at_least(4), "readonly fast @read @hash @fast", &[key(0, Read)],
        run!(ttl, TimeForm::UNIX_SECONDS))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("HEXPIRETIME key FIELDS n field [field ...]", "the times at which fields expire"),
    command("hpexpiretime", at_least(4), "readonly fast @read @hash @fast", &[key(0, Read)],
        run!(ttl, TimeForm::UNIX_MILLISECONDS))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("HPEXPIRETIME key FIELDS n field [field ...]", "the same in milliseconds"),
];

/// The latest time that Redis accepts for a field, in milliseconds of Unix time.
pub const EXPIRES_AT_MAX: u64 = (1 << 46) - 1;

/// The replies for one field.
const NO_FIELD: i64 = -2;
const NO_TIME: i64 = -1;
const NOT_SET: i64 = 0;
const SET: i64 = 1;
const DELETED: i64 = 2;

#[derive(Clone, Copy, PartialEq)]
pub struct TimeForm {
    pub unit_ms: u64,
    pub is_absolute: bool,
}

impl TimeForm {
    pub const SECONDS: TimeForm = TimeForm { unit_ms: 1000, is_absolute: false };
    pub const MILLISECONDS: TimeForm = TimeForm { unit_ms: 1, is_absolute: false };
    pub const UNIX_SECONDS: TimeForm = TimeForm { unit_ms: 1000, is_absolute: true };
    pub const UNIX_MILLISECONDS: TimeForm = TimeForm { unit_ms: 1, is_absolute: true };

    fn base_ms(self, cx: &Context) -> u64 {
        self.at_ms(0, cx.now_ms)
    }

    fn at_ms(self, time: u64, now_ms: u64) -> u64 {
        time.saturating_mul(self.unit_ms).saturating_add(if self.is_absolute { 0 } else { now_ms })
    }

    /// The time in an argument, in milliseconds of Unix time. `None`: it is invalid.
    pub fn of_word(self, word: &[u8], now_ms: u64) -> Option<u64> {
        Some(self.at_ms(u64::try_from(parse_integer(word)?).ok()?, now_ms))
    }

    pub fn of_option(option: &[u8]) -> Option<TimeForm> {
        TimeForm::of_keyword(&Keyword::new(option))
    }

    #[inline]
    pub fn of_keyword(option: &Keyword) -> Option<TimeForm> {
        match &**option {
            b"ex" => Some(TimeForm::SECONDS),
            b"px" => Some(TimeForm::MILLISECONDS),
            b"exat" => Some(TimeForm::UNIX_SECONDS),
            b"pxat" => Some(TimeForm::UNIX_MILLISECONDS),
            _ => None,
        }
    }

    /// The time that a command gives to fields, in milliseconds of Unix time.
    fn parse(self, cx: &Context, word: &[u8], command: &str) -> Result<u64, String> {
        let time =
            u64::try_from(integer(word)?).map_err(|_| "ERR invalid expire time, must be >= 0")?;
        let at_ms = Some(self.at_ms(time, cx.now_ms)).filter(|at_ms| *at_ms <= EXPIRES_AT_MAX);
        at_ms.ok_or_else(|| format!("ERR invalid expire time in '{command}' command"))
    }

    /// The earliest time after an option such as `EX`. A field with such a name can only make it
    /// earlier.
    pub fn earliest_option(invocation: &Invocation<'_>, now_ms: u64) -> Option<u64> {
        let pairs = invocation.arguments().zip(invocation.arguments().skip(1));
        pairs.filter_map(|(option, time)| TimeForm::of_option(option)?.of_word(time, now_ms)).min()
    }

    /// The time in the argument after the key.
    fn of_second(self, invocation: &Invocation<'_>, now_ms: u64) -> Option<u64> {
        self.of_word(invocation.arguments().nth(1)?, now_ms)
    }
}

/// `FIELDS numfields field...`, and nothing else.
fn fields<'a>(args: &mut Args<'a>) -> Result<&'a [&'a [u8]], String> {
    if !args.accept("fields") {
        let error = "ERR Mandatory argument FIELDS is missing or not at the right position";
        return Err(error.to_owned());
    }
    let count = args.optional().unwrap_or_default();
    let count = integer_at_least(count, 1, "ERR Number of fields must be a positive integer")?;
    let error = "ERR The `numfields` parameter must match the number of arguments";
    Some(args.rest()).filter(|fields| fields.len() == count).ok_or_else(|| error.to_owned())
}

/// Like `fields`, but with a condition, which may come before the fields or after them.
fn fields_and_condition<'a>(
    cx: &Context,
    args: &mut Args<'a>,
) -> Result<(&'a [&'a [u8]], Option<&'static str>), String> {
    let (mut fields, mut condition, mut has_several) = (None, None, false);
    while !args.is_empty() {
        if let Some(name) = ["nx", "xx", "gt", "lt"].into_iter().find(|name| args.accept(name)) {
            has_several |= condition.replace(name).is_some_and(|other| other != name);
        } else if !args.accept("fields") {
            return Err(format!(
                "ERR unknown argument: {}",
                start_of(args.value()?, SHOWN_BYTES_MAX)
            ));
        } else if fields.is_some() {
            return Err("ERR FIELDS keyword specified multiple times".to_owned());
        } else {
            let count = args.optional().filter(|_| !args.is_empty());
            let count =
                count.ok_or("ERR FIELDS requires at least numfields and one field argument")?;
            let error = "ERR Parameter `numFields` should be greater than 0";
            let count = integer_at_least(count, 1, error)?;
            if cx.agreed_level >= BOUNDED_FIELD_COUNT && i32::try_from(count).is_err() {
                return Err(error.to_owned());
            }
            fields = Some(args.several(count).ok_or("ERR wrong number of arguments")?);
        }
    }
    let fields = fields.ok_or("ERR missing FIELDS argument")?;
    if has_several {
        Err("ERR Multiple condition flags specified".to_owned())
    } else {
        Ok((fields, condition))
    }
}

pub async fn expire(cx: &Context, mut args: Args<'_>, form: TimeForm) -> Done {
    let [key, time] = args.take()?;
    let mut hash = cx.edit(key, Type::Hash).await?;
    let at_ms = form.parse(cx, time, args.name)?;
    let (fields, condition) = fields_and_condition(cx, &mut args)?;
    let mut event = None;
    cx.array(fields.len());
    for field in fields {
        let bytes = hash.field(field).map(<[u8]>::len);
        let holds = match (condition, hash.field_deadline(field)) {
            (Some("nx"), Some(_)) | (Some("xx" | "gt"), None) => false,
            (Some("gt"), Some(current)) => at_ms > current,
            (Some("lt"), Some(current)) => at_ms < current,
            _ => true,
        };
        cx.integer(match bytes {
            None => NO_FIELD,
            Some(_) if !holds => NOT_SET,
            Some(_) if at_ms <= cx.now_ms => {
                hash.remove_field(field);
                event = Some("hdel");
                DELETED
            }
            Some(_) => {
                hash.expire_field(field, at_ms);
                event = Some("hexpire");
                SET
            }
        });
        hash.step(4 * field.len() + bytes.unwrap_or(0)).await;
    }
    event.into_iter().for_each(|event| hash.note(event));
    Ok(Replied)
}

pub async fn ttl(cx: &Context, mut args: Args<'_>, form: TimeForm) -> Done {
    let [key] = args.take()?;
    let hash = cx.read(key, Type::Hash).await?;
    let fields = fields(&mut args)?;
    cx.array(fields.len());
    for field in fields {
        cx.integer(match (hash.field(field), hash.field_deadline(field)) {
            (None, _) => NO_FIELD,
            (_, None) => NO_TIME,
            (_, Some(at_ms)) => {
                at_ms.saturating_sub(form.base_ms(cx)).div_ceil(form.unit_ms) as i64
            }
        });
        cx.search(field.len()).await;
    }
    Ok(Replied)
}

pub async fn persist(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let mut hash = cx.edit(key, Type::Hash).await?;
    let (fields, mut is_changed) = (fields(&mut args)?, false);
    cx.array(fields.len());
    for field in fields {
        let had_time = hash.persist_field(field);
        is_changed |= had_time;
        cx.integer(match hash.field(field) {
            None => NO_FIELD,
            Some(_) if had_time => SET,
            Some(_) => NO_TIME,
        });
        cx.step(field.len()).await;
    }
    hash.note_if(is_changed, "hpersist");
    Ok(Replied)
}

/// What `HGETEX` or `HSETEX` does to the expiry times of its fields.
#[derive(Clone, Copy, PartialEq)]
enum TimeChange {
    Keep,
    Persist,
    At(u64),
}

#[derive(Default)]
struct Options<'a> {
    /// For `HSETEX`, each with its value.
    fields: &'a [&'a [u8]],
    change: Option<TimeChange>,
    key_must_exist: Option<bool>,
    fields_must_exist: Option<bool>,
}

/// The arguments of `HGETEX`, or of `HSETEX` if it `sets`. Options come before the fields or after them.
fn options<'a>(cx: &Context, args: &mut Args<'a>, sets: bool) -> Result<Options<'a>, String> {
    const NOT_A_COUNT: &str = "ERR invalid number of fields";
    let (name, untimed) =
        if sets { ("KEEPTTL", TimeChange::Keep) } else { ("PERSIST", TimeChange::Persist) };
    let mut options = Options::default();
    while let Some(word) = args.optional() {
        let is_untimed = word.eq_ignore_ascii_case(name.as_bytes());
        match (&*Keyword::new(word), TimeForm::of_option(word)) {
            (b"fields", _) if !options.fields.is_empty() => {
                return Err("ERR FIELDS keyword specified multiple times".to_owned());
            }
            (b"fields", _) => {
                let [count] = args.take()?;
                let count = integer_at_least(count, 1, NOT_A_COUNT)?;
                i32::try_from(count).map_err(|_| NOT_A_COUNT)?;
                let words = args.several(if sets { 2 * count } else { count });
                options.fields = words.ok_or("ERR wrong number of arguments")?;
            }
            (_, form) if (is_untimed || form.is_some()) && options.change.is_some() => {
                return Err(format!(
                    "ERR Only one of EX, PX, EXAT, PXAT or {name} arguments can be specified"
                ));
            }
            _ if is_untimed => options.change = Some(untimed),
            (_, Some(form)) => {
                let time = args.optional().ok_or("ERR missing expire time")?;
                options.change = Some(TimeChange::At(form.parse(cx, time, args.name)?));
            }
            (option @ (b"fnx" | b"fxx"), _) if sets => {
                if options.fields_must_exist.replace(option == b"fxx").is_some() {
                    return Err("ERR Only one of FXX or FNX arguments can be specified".to_owned());
                }
            }
            (option @ (b"nx" | b"xx"), _) if sets => {
                if options.key_must_exist.replace(option == b"xx").is_some() {
                    return Err(syntax_error());
                }
            }
            _ => return Err(format!("ERR unknown argument: {}", start_of(word, SHOWN_BYTES_MAX))),
        }
    }
    if options.fields.is_empty() {
        Err("ERR missing FIELDS argument".to_owned())
    } else {
        Ok(options)
    }
}

async fn hgetex(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let mut hash = cx.edit(key, Type::Hash).await?;
    let Options { fields, change, .. } = options(cx, &mut args, false)?;
    let mut event = None;
    cx.array(fields.len());
    for field in fields {
        let value = hash.field(field);
        let exists = value.is_some();
        cx.value(value).await;
        let changed = match change.unwrap_or(TimeChange::Keep) {
            TimeChange::Keep => None,
            TimeChange::Persist => hash.persist_field(field).then_some("hpersist"),
            TimeChange::At(_) if !exists => None,
            TimeChange::At(at_ms) if at_ms <= cx.now_ms => {
                hash.remove_field(field).then_some("hdel")
            }
            TimeChange::At(at_ms) => {
                hash.expire_field(field, at_ms);
                Some("hexpire")
            }
        };
        event = event.or(changed);
        hash.search_step(4 * field.len()).await;
    }
    event.into_iter().for_each(|event| hash.note(event));
    Ok(Replied)
}

async fn hsetex(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let Options { fields, change, key_must_exist, fields_must_exist } =
        options(cx, &mut args, true)?;
    let (mut hash, (pairs, _)) = (cx.edit(key, Type::Hash).await?, fields.as_chunks());
    if key_must_exist == Some(hash.is_empty()) {
        return Ok(cx.flag(false));
    }
    for [field, _] in pairs.iter().filter(|_| fields_must_exist.is_some()) {
        if fields_must_exist == Some(hash.field(field).is_none()) {
            return Ok(cx.flag(false));
        }
        cx.search(field.len()).await;
    }
    let (mut event, is_new) = (None, hash.is_empty());
    for [field, value] in pairs {
        match change.unwrap_or(TimeChange::Persist) {
            TimeChange::At(at_ms) if at_ms <= cx.now_ms => {
                hash.remove_field(field);
                event = Some("hdel");
            }
            TimeChange::At(at_ms) => {
                hash.set_field(field, value);
                hash.expire_field(field, at_ms);
                event = Some("hexpire");
            }
            TimeChange::Persist => {
                hash.persist_field(field);
                hash.set_field(field, value);
            }
            TimeChange::Keep => {
                hash.set_field(field, value);
            }
        }
        hash.step(4 * field.len() + value.len()).await;
    }
    hash.note("hset");
    event.into_iter().for_each(|event| hash.note(event));
    // The edit tells of the end of a key only if that was there before.
    if is_new && hash.is_empty() {
        cx.change_in(cx.db, key, Change::Event(EventClass::Generic, "del"));
    }
    Ok(cx.flag(true))
}

async fn hgetdel(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let mut named = None;
    if cx.agreed_level >= REPLY_BEFORE_REMOVAL {
        // A reply that does not fit ends the command before its first change.
        let hash = cx.read(key, Type::Hash).await?;
        for field in *named.insert(fields(&mut args)?) {
            cx.build_member(hash.field(field).map_or(0, <[u8]>::len));
            cx.search(field.len()).await;
        }
    }
    let mut hash = cx.edit(key, Type::Hash).await?;
    let (fields, mut is_changed) = (named.map_or_else(|| fields(&mut args), Ok)?, false);
    cx.array(fields.len());
    for field in fields {
        cx.value(hash.field(field)).await;
        is_changed |= hash.remove_field(field);
        cx.search(field.len()).await;
    }
    hash.note_if(is_changed, "hdel");
    Ok(Replied)
}
